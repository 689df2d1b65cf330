//! Tests that a link shares only what its creator meant to share, and that its listed state is what visitors get.

use crate::access::{account, identities, policy_of, put_policy, user, user_with};
use crate::client::{Client, Request};
use crate::fixture::{ACCESS_KEY, Fixture};
use crate::links::{
    create, create_following, expect_ended, link_at_first_site, list, path, revoke, send, statement,
    status_at, try_create, visit, with_files,
};
use crate::sites::world::World;
use crate::sts::holder;
use buckets_admin_api::{ETAGS_PATH, LINKS_PATH, LinkInfo, LinkState, RESUME_LINK_PATH};
use buckets_engine::api::IdentityChange;
use buckets_identity::link::{Link, record_name};
use buckets_ring::plan::Change;
use buckets_s3_core::server::Options;
use serde_json::{Value, json};
use std::time::Duration;

/// Checks that root's listing shows `state` for a link, with `words` in the reason, and that a visitor agrees.
async fn expect_state(fixture: &Fixture, link: &LinkInfo, state: LinkState, words: &str) {
    let all = list(&mut fixture.client().await, "?all=true").await;
    let listed = all.into_iter().find(|listed| listed.name == link.name).unwrap();
    let reason = listed.reason.unwrap_or_default();
    assert!(listed.state == state && reason.contains(words), "{:?}: {reason}", listed.state);
    if state == LinkState::Works {
        visit(fixture, link, "").await.expect(200);
    } else {
        expect_ended(fixture, link).await;
    }
}

async fn add_key(fixture: &Fixture, access_key: &str, policy: Option<String>) -> Client {
    let key =
        json!({ "user": "alice", "accessKey": access_key, "secretKey": "secret-of-key", "policy": policy });
    identities(fixture, json!({ "addKey": key })).await;
    fixture.client_of(access_key, "secret-of-key").await
}

/// Gives the bucket a policy that denies `action` to everybody under `condition`.
async fn deny_when(root: &mut Client, action: &str, condition: Value) {
    let resources = ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"];
    let denial = json!({ "Effect": "Deny", "Principal": "*", "Action": action, "Resource": resources, "Condition": condition });
    root.put("/bucket?policy", policy_of([denial])).await.expect(204);
}

#[test]
fn the_other_keys_of_a_user_list_and_revoke_a_link_without_its_url() {
    with_files(Options::default(), |fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readonly"]).await;
        let mut job = add_key(&fixture, "night-job", None).await;
        let of_password = create(&mut alice, "top.txt", None).await;
        let of_job = create(&mut job, "top.txt", None).await;
        let mut session = holder(&fixture, job.query("sts", "GetSessionToken", &[]).await).await;
        let of_session = create(&mut session, "top.txt", None).await;
        let session_key = fixture.store.newer_identities(&Default::default()).unwrap();
        let session_key: Link = serde_json::from_slice(&session_key[&record_name(&of_session.name)]).unwrap();
        let mut namesake = add_key(&fixture, &session_key.access_key, None).await;

        for (client, own) in
            [(&mut alice, &of_password.name[..]), (&mut job, &of_job.name), (&mut namesake, "")]
        {
            let listed = list(client, "").await;
            assert_eq!(listed.len(), 3);
            assert!(listed.iter().all(|link| link.path.is_some() == (link.name == own)), "{own}");
        }
        for client in [&mut root, &mut alice] {
            let of_key = list(client, "?accessKey=night-job").await;
            assert_eq!(of_key.len(), 2);
            assert!(of_key.iter().all(|link| link.name != of_password.name && link.path.is_none()));
        }
        assert!(
            list(&mut user(&fixture, "bob", &["readwrite"]).await, "?accessKey=night-job").await.is_empty()
        );
        let policy = policy_of([statement("Allow", "s3:GetObject", "bucket/docs/*")]);
        let mut narrow = add_key(&fixture, "narrow", Some(policy)).await;
        assert!(list(&mut narrow, "").await.is_empty());
        revoke(&mut narrow, &of_job).await.expect(404);
        revoke(&mut alice, &of_job).await.expect(204);
        expect_ended(&fixture, &of_job).await;
    });
}

#[test]
fn a_tenant_does_not_learn_the_key_of_another_account_that_started_the_session_of_a_link() {
    with_files(Options::default(), |fixture, mut root| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/theirs", "").await.expect(200);
        tenant.put("/theirs/file", "").await.expect(200);
        let keys = identities(&fixture, json!({ "assumeRoot": { "account": "tenant" } })).await;
        let text = |field: &str| keys[field].as_str().unwrap().to_owned();
        let mut session = fixture.client_of(&text("accessKey"), &text("secretKey")).await;
        session.session_token = Some(text("sessionToken"));
        session.post(LINKS_PATH, json!({ "bucket": "theirs", "key": "file" }).to_string()).await.expect(200);
        assert_eq!(list(&mut tenant, "?all=true").await[0].access_key, None);
        assert_eq!(list(&mut root, "?all=true").await[0].access_key.as_deref(), Some(ACCESS_KEY));
    });
}

#[test]
fn a_link_to_a_file_shares_the_content_that_its_creator_saw() {
    with_files(Options::default(), |fixture, mut root| async move {
        let link = create(&mut root, "top.txt", None).await;
        let following = create_following(&mut root, "top.txt").await;
        assert!(link.shares_one_content && !following.shares_one_content);
        expect_state(&fixture, &link, LinkState::Works, "").await;

        root.delete("/bucket/top.txt").await.expect(204);
        expect_state(&fixture, &link, LinkState::ContentChanged, "deleted").await;
        expect_state(&fixture, &following, LinkState::Ended, "does not exist").await;

        root.put("/bucket/top.txt", "a payslip").await.expect(200);
        expect_state(&fixture, &link, LinkState::ContentChanged, "overwritten").await;
        for (method, headers) in
            [("HEAD", ""), ("GET", "If-None-Match: *\r\n"), ("GET", "Range: bytes=99-\r\n")]
        {
            assert_eq!(send(&fixture, method, path(&link), headers).await.expect(404).header("etag"), None);
        }
        assert_eq!(visit(&fixture, &following, "").await.expect(200).text(), "a payslip");

        fixture.env.sleep(Duration::from_secs(1)).await;
        root.put("/bucket/top.txt", "top.txt").await.expect(200);
        expect_state(&fixture, &link, LinkState::Works, "").await;
    });
}

#[test]
fn an_equal_crc_does_not_prove_that_the_content_is_the_same() {
    with_files(Options::default(), |fixture, mut root| async move {
        root.post(&format!("{ETAGS_PATH}?bucket=bucket"), r#""crc64nvme""#).await.expect(204);
        let first = root.put("/bucket/file", "content").await.expect(200);
        let link = create(&mut root, "file", None).await;
        expect_state(&fixture, &link, LinkState::Works, "").await;
        fixture.env.sleep(Duration::from_millis(5)).await;
        assert_eq!(
            root.put("/bucket/file", "content").await.expect(200).header("etag"),
            first.header("etag")
        );
        expect_state(&fixture, &link, LinkState::ContentChanged, "").await;
    });
}

#[test]
fn no_link_is_created_that_no_visitor_could_use() {
    with_files(Options::default(), |fixture, mut root| async move {
        assert!(
            try_create(&mut root, "doc/", None)
                .await
                .expect(404)
                .text()
                .contains("bucket/doc/ does not exist")
        );
        let earlier = create(&mut root, "top.txt", None).await;
        let only_headers = json!({ "StringNotEquals": { "s3:authType": "REST-HEADER" } });
        for (action, keys) in [
            ("s3:*", &["top.txt", "docs/"][..]),
            ("s3:ListBucket", &["docs/"]),
            ("buckets:CreateLink", &["top.txt", "docs/"]),
            ("s3:GetObject", &["top.txt", "docs/"]),
        ] {
            deny_when(&mut root, action, only_headers.clone()).await;
            for key in keys {
                let refusal = try_create(&mut root, key, None).await.expect(403).text();
                assert!(refusal.contains("denied by statement 1 of the bucket policy"), "{refusal}");
            }
        }
        expect_state(&fixture, &earlier, LinkState::Ended, "statement 1 of the bucket policy").await;

        deny_when(
            &mut root,
            "s3:GetObject",
            json!({ "NumericGreaterThan": { "s3:signatureAge": "600000" } }),
        )
        .await;
        assert!(try_create(&mut root, "top.txt", Some(601)).await.expect(403).text().contains("shorter"));
        expect_state(&fixture, &create(&mut root, "top.txt", Some(600)).await, LinkState::Works, "").await;

        // The sender of the listing would be refused, but another visitor is not.
        let elsewhere = json!({ "StringNotEquals": { "aws:Referer": "http://blog/" } });
        deny_when(&mut root, "s3:GetObject", elsewhere).await;
        let listed = list(&mut root, "").await.into_iter().find(|link| link.name == earlier.name).unwrap();
        assert!(listed.state == LinkState::Works && listed.reason.unwrap().contains("not for every visitor"));
        send(&fixture, "GET", path(&earlier), "Referer: http://blog/\r\n").await.expect(200);
    });
}

#[test]
fn a_folder_is_linked_only_by_a_user_who_can_read_something_there() {
    with_files(Options::default(), |fixture, mut root| async move {
        let lists = statement("Allow", "s3:ListBucket", "bucket");
        let links = statement("Allow", "buckets:CreateLink", "bucket/*");
        let reads = statement("Allow", "s3:GetObject", "bucket/docs/sub/*");
        let mut alice = user_with(&fixture, "alice", [&lists, &links, &reads]).await;
        let link = create(&mut alice, "docs/", None).await;
        expect_state(&fixture, &link, LinkState::Works, "").await;
        assert!(try_create(&mut alice, "docs2/", None).await.expect(403).text().contains("s3:GetObject"));

        put_policy(&fixture, "alice", [&lists, &links]).await;
        expect_state(&fixture, &link, LinkState::Works, "without any file").await;
        put_policy(&fixture, "alice", [&lists, &reads]).await;
        expect_state(&fixture, &link, LinkState::Ended, "buckets:CreateLink").await;
        identities(&fixture, json!({ "enableUser": { "name": "alice", "isEnabled": false } })).await;
        expect_state(&fixture, &link, LinkState::Ended, "disabled").await;

        let ownership = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
        root.put("/bucket?ownershipControls", ownership).await.expect(200);
        let mut bob = user_with(&fixture, "bob", [&lists, &links]).await;
        try_create(&mut bob, "docs2/", None).await.expect(403);
        root.send(Request::new("PUT", "/bucket/docs2/open").header("x-amz-acl", "public-read"))
            .await
            .expect(200);
        visit(&fixture, &create(&mut bob, "docs2/", None).await, "open").await.expect(200);
    });
}

/// Suspends a link as a restore does, and returns the stored record.
async fn suspend(fixture: &Fixture, link: &LinkInfo) -> Value {
    let name = record_name(&link.name);
    let present = fixture.store.newer_identities(&Default::default()).unwrap().get(&name).cloned();
    let link: Link = serde_json::from_slice(present.as_ref().unwrap()).unwrap();
    let record = json!(Link { is_suspended: true, ..link });
    let change =
        IdentityChange { name, present, next: Some(record.to_string().into()), needs_no_buckets_of: None };
    fixture.store.change_identities(vec![change]).await.unwrap();
    record
}

#[test]
fn a_suspended_link_works_at_no_site_until_an_administrator_resumes_it() {
    for level in [12, 13] {
        let world = World::at_level(0, 2, 1000, level);
        let link = link_at_first_site(&world);
        let record = world.node(0).run(0, |_| suspend(&world.fixtures[0], &link));
        // Version 0.5.0 reads this field as the name of a bucket, and no bucket has a colon in its name.
        assert!(record["bucket"].as_str().unwrap().contains(':'));
        assert!(world.add(0, [1]).status < 300);
        world.settle(0..2);
        world.wait(3000);
        world.settle(0..2);
        assert_eq!([0, 1].map(|site| status_at(&world, site, &link)), [404, 404]);
        assert!(world.get(1, &format!("{LINKS_PATH}?all=true")).text().contains(r#""state":"suspended""#));

        let resume = || Request::new("POST", &format!("{RESUME_LINK_PATH}?name={}", link.name));
        world.send_as(1, ("alice", "secret-of-alice"), resume()).expect(403);
        assert!(world.send(1, resume()).expect(200).text().contains(r#""state":"works""#));
        world.settle(0..2);
        assert_eq!([0, 1].map(|site| status_at(&world, site, &link)), [200, 200]);
    }
}

#[test]
fn new_links_follow_their_files_until_all_sites_have_finished_the_upgrade() {
    let world = World::at_level(0, 2, 1000, 12);
    world.add(0, [1]).expect(204);
    let mut links = vec![link_at_first_site(&world)];
    for site in 0..2 {
        let raise = Change::RaiseLevel { level: 13 };
        world.node(site).run(0, |_| world.fixtures[site].store.change_topology(raise)).unwrap();
        world.wait(5000);
        let new = json!({ "bucket": "bucket", "key": "file" }).to_string();
        let reply = world.send(0, Request::new("POST", LINKS_PATH).body(new)).expect(200);
        links.push(serde_json::from_slice(&reply.body).unwrap());
    }
    assert_eq!(Vec::from_iter(links.iter().map(|link| link.shares_one_content)), [false, false, true]);
    let statuses = || {
        world.settle(0..2);
        Vec::from_iter(links.iter().map(|link| status_at(&world, 1, link)))
    };
    assert_eq!(statuses(), [200, 200, 200]);
    world.put(0, "/bucket/file", "other content").expect(200);
    assert_eq!(statuses(), [200, 200, 404]);
}
