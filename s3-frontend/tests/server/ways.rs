//! The list of everything that gives access: who may see what, and the reports that read the list.
//! tools/tests/e2e/test_ways.py compares each kind of the list with real requests.

use crate::access::{account, identities, policy_of, user, user_with};
use crate::client::Client;
use crate::fixture::with_bucket;
use buckets_admin_api::{
    AccessReport, BUCKET_ACCESS_PATH, LINKS_PATH, PUBLIC_ACCESS_PATH, WAYS_PATH, WayKind, Ways,
};
use serde_json::json;

/// Returns all pages of the list for `query`, and their number.
async fn list(client: &mut Client, query: &str) -> (Ways, usize) {
    let mut all = Ways { next: Some(String::new()), ..Ways::default() };
    let mut pages = 0;
    while let Some(from) = all.next {
        let target = format!("{WAYS_PATH}?from={}&{query}", from.replace('/', "%2F"));
        let page: Ways = serde_json::from_slice(&client.get(&target).await.expect(200).body).unwrap();
        all.ways.extend(page.ways);
        all.notes.extend(page.notes);
        all.next = page.next;
        pages += 1;
    }
    (all, pages)
}

fn names(all: &Ways, kind: WayKind) -> Vec<&str> {
    all.ways.iter().filter(|way| way.kind == kind).map(|way| way.name.as_str()).collect()
}

async fn link(client: &mut Client) {
    client.post(LINKS_PATH, json!({ "bucket": "bucket", "key": "key" }).to_string()).await.expect(200);
}

async fn add_public_role(client: &mut Client, name: &str) {
    let trust =
        policy_of([json!({ "Effect": "Allow", "Principal": { "AWS": "*" }, "Action": "sts:AssumeRole" })]);
    client
        .query("iam", "CreateRole", &[("RoleName", name), ("AssumeRolePolicyDocument", &trust)])
        .await
        .expect(200);
}

async fn report(client: &mut Client, target: &str) -> AccessReport {
    serde_json::from_slice(&client.get(target).await.expect(200).body).unwrap()
}

#[test]
fn the_list_of_a_key_has_its_links_and_all_whose_creator_is_unknown() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let add =
            json!({ "addKey": { "user": "alice", "accessKey": "-job's", "secretKey": "secret-of-key" } });
        identities(&fixture, add).await;
        link(&mut alice).await;
        link(&mut root).await;
        let session = alice.query("sts", "GetSessionToken", &[]).await.expect(200);
        let [access_key, secret_key] =
            ["AccessKeyId", "SecretAccessKey"].map(|name| session.element(name).unwrap());
        let mut of_session = fixture.client_of(&access_key, &secret_key).await;
        of_session.session_token = session.element("SessionToken");
        link(&mut of_session).await;
        add_public_role(&mut root, "open").await;

        for query in ["key=alice", "user=alice"] {
            let (all, _) = list(&mut root, query).await;
            let links = all.ways.iter().filter(|way| way.kind == WayKind::Link);
            let creators = links.map(|link| (link.creator_key.as_deref(), link.ends_with_subject));
            assert_eq!(Vec::from_iter(creators), [(Some("alice"), true); 2]);
            assert_eq!(names(&all, WayKind::Role), ["open"]);
            let other = all.ways.iter().find(|way| way.name == "-job's").unwrap();
            assert_eq!((&other.creator, other.ends_with_subject), (&None, query == "user=alice"));
            assert_eq!(other.end_commands, [r"bucketsctl key remove -- '-job'\''s'"]);
        }
        identities(&fixture, json!({ "enableKey": { "accessKey": "alice", "isEnabled": false } })).await;
        let (all, _) = list(&mut root, "key=alice&kinds=link").await;
        assert!(all.ways.len() == 2 && all.ways.iter().all(|link| !link.is_open()));
    });
}

#[test]
fn users_and_tenants_see_only_their_own_ways() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        user(&fixture, "bob", &["readwrite"]).await;
        link(&mut alice).await;
        link(&mut root).await;
        add_public_role(&mut root, "of-operator").await;
        let (id, mut tenant) = account(&fixture, "tenant").await;
        add_public_role(&mut tenant, "of-tenant").await;

        for query in ["", "user=bob", "key=bob", "key=missing", "bucket=bucket", "account=tenant"] {
            alice.get(&format!("{WAYS_PATH}?{query}")).await.expect(403);
        }
        let (own, _) = list(&mut alice, "key=alice").await;
        assert_eq!(
            Vec::from_iter(own.ways.iter().map(|way| way.kind)),
            [WayKind::Key, WayKind::Session, WayKind::Link]
        );
        assert_eq!(own.notes.len(), 2, "{:?}", own.notes);

        for (query, status) in
            [("key=bob", 404), ("key=missing", 404), ("bucket=bucket", 403), ("account=default", 403)]
        {
            tenant.get(&format!("{WAYS_PATH}?{query}")).await.expect(status);
        }
        let (of_tenant, _) = list(&mut tenant, "").await;
        assert!(of_tenant.notes.is_empty() && names(&of_tenant, WayKind::Link).is_empty());
        assert_eq!(
            (names(&of_tenant, WayKind::Role), names(&of_tenant, WayKind::Key).len()),
            (vec!["of-tenant"], 1)
        );
        let (of_operator, _) = list(&mut root, "account=tenant").await;
        for kind in WayKind::ALL {
            assert_eq!(names(&of_operator, *kind), names(&of_tenant, *kind));
        }
        assert!(of_operator.ways[0].reaches.contains(&format!("of the account tenant ({id})")));

        let notes = report(&mut root, PUBLIC_ACCESS_PATH).await.notes.join("\n");
        assert!(
            notes.contains(&format!("assume the role of-tenant of the account tenant ({id}),")),
            "{notes}"
        );
        tenant.put("/theirs", "").await.expect(200);
        let entries = report(&mut root, &format!("{BUCKET_ACCESS_PATH}?bucket=theirs")).await.entries;
        assert_eq!((&entries[0].name, entries[0].account_name.as_deref()), (&id, Some("tenant")));
        assert!(!report(&mut tenant, PUBLIC_ACCESS_PATH).await.notes.join("\n").contains("of-operator"));
    });
}

#[test]
fn a_key_with_a_policy_does_not_learn_the_other_keys_of_its_user() {
    with_bucket(|fixture, _| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let policy = policy_of([json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" })]);
        let key =
            json!({ "user": "alice", "accessKey": "narrow", "secretKey": "secret-of-key", "policy": policy });
        identities(&fixture, json!({ "addKey": key })).await;
        assert_eq!(names(&list(&mut alice, "user=alice").await.0, WayKind::Key), ["alice", "narrow"]);
        let mut narrow = fixture.client_of("narrow", "secret-of-key").await;
        narrow.get(&format!("{WAYS_PATH}?user=alice")).await.expect(403);
    });
}

#[test]
fn the_report_of_a_bucket_names_the_keys_that_can_have_signed_urls() {
    with_bucket(|fixture, mut root| async move {
        let elsewhere = json!([{ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::other/*" }]);
        user_with(&fixture, "outsider", elsewhere).await;
        for name in ["disabled", "reader"] {
            user(&fixture, name, &["readonly"]).await;
        }
        identities(&fixture, json!({ "enableUser": { "name": "disabled", "isEnabled": false } })).await;
        let check =
            json!({ "check": { "user": "disabled", "action": "s3:GetObject", "resource": "bucket/key" } });
        assert_eq!(identities(&fixture, check).await["answer"], "no");
        let ways = report(&mut root, &format!("{BUCKET_ACCESS_PATH}?bucket=bucket")).await.ways;
        let found = Vec::from_iter(ways.iter().map(|way| (way.kind, way.name.as_str())));
        assert_eq!(found, [(WayKind::Key, "reader"), (WayKind::Session, "")]);
    });
}

#[test]
fn pages_have_each_way_once() {
    with_bucket(|_, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        for _ in 0..260 {
            link(&mut root).await;
        }
        add_public_role(&mut root, "last").await;
        let (all, pages) = list(&mut root, "").await;
        let links = names(&all, WayKind::Link);
        assert!(pages > 1 && links.len() == 260 && links.is_sorted_by(|one, next| one < next));
        assert_eq!(names(&all, WayKind::Role), ["last"]);
    });
}
