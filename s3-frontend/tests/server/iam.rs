//! Tests IAM: the lifecycle of users, groups, roles and policies, and that nobody can escalate their own
//! privileges.

use crate::access::{account, identities, policy_of, user};
use crate::client::{Client, amz_date};
use crate::fixture::{with_bucket, with_options, with_server};
use crate::sts::{allow, arn, holder, trust};
use buckets_s3_core::server::{Limits, Options};
use serde_json::json;
use std::time::Duration;

/// Sends each IAM action through `client`, and asserts that it succeeds.
async fn all(client: &mut Client, actions: &[(&str, &[(&str, &str)])]) {
    for (action, parameters) in actions {
        let reply = client.query("iam", action, parameters).await;
        assert_eq!(reply.status, 200, "{action}: {}", reply.text());
        assert!(
            reply
                .text()
                .contains(&format!("<{action}Response xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\">"))
        );
    }
}

#[test]
fn users_live_as_at_aws() {
    with_bucket(|fixture, mut root| async move {
        let create = [
            ("UserName", "alice"),
            ("Path", "/team/"),
            ("Tags.member.1.Key", "cost"),
            ("Tags.member.1.Value", "a & b"),
        ];
        let created = root.query("iam", "CreateUser", &create).await.expect(200);
        assert_eq!(created.element("Arn").as_deref(), Some("arn:aws:iam::000000000000:user/team/alice"));
        root.query("iam", "CreateUser", &create).await.expect_error(409, "EntityAlreadyExists");
        for action in ["GetUser", "GetLoginProfile", "ListMFADevices", "ListSSHPublicKeys"] {
            root.query("iam", action, &[("UserName", "bob")]).await.expect_error(404, "NoSuchEntity");
        }
        root.query("iam", "CreateUser", &[("UserName", "a/b")]).await.expect_error(400, "ValidationError");
        root.query("iam", "CreateUser", &[]).await.expect_error(400, "ValidationError");
        root.query("iam", "createUser", &create).await.expect_error(400, "InvalidAction");

        let alice = ("UserName", "alice");
        let key = root.query("iam", "CreateAccessKey", &[alice]).await.expect(200);
        let text = |name: &str| key.element(name).unwrap();
        let access_key = text("AccessKeyId");
        let mut holder = fixture.client_of(&access_key, &text("SecretAccessKey")).await;
        holder.get("/bucket").await.expect_error(403, "AccessDenied");
        holder.query("iam", "GetUser", &[]).await.expect_error(403, "AccessDenied");
        let policy = allow("s3:ListBucket", "*");
        let named = ("PolicyName", "list");
        all(
            &mut root,
            &[
                ("PutUserPolicy", &[alice, named, ("PolicyDocument", &policy)]),
                ("CreateGroup", &[("GroupName", "staff")]),
                (
                    "AttachGroupPolicy",
                    &[("GroupName", "staff"), ("PolicyArn", "arn:aws:iam::aws:policy/writeonly")],
                ),
                ("AddUserToGroup", &[("GroupName", "staff"), alice]),
            ],
        )
        .await;
        holder.get("/bucket").await.expect(200);
        holder.put("/bucket/key", "x").await.expect(200);
        let inline = root.query("iam", "GetUserPolicy", &[alice, named]).await.expect(200);
        assert!(inline.element("PolicyDocument").unwrap().starts_with("%7B%22Statement%22%3A"));
        let groups = root.query("iam", "ListGroupsForUser", &[alice]).await.expect(200);
        assert_eq!(groups.elements("GroupName"), ["staff"]);
        let staff = root.query("iam", "GetGroup", &[("GroupName", "staff")]).await.expect(200);
        assert_eq!(staff.elements("UserName"), ["alice"]);

        let disable = [alice, ("AccessKeyId", access_key.as_str()), ("Status", "Inactive")];
        all(&mut root, &[("UpdateAccessKey", &disable)]).await;
        holder.get("/bucket").await.expect_error(403, "InvalidAccessKeyId");
        let keys = root.query("iam", "ListAccessKeys", &[alice]).await.expect(200);
        assert_eq!(
            (keys.elements("AccessKeyId"), keys.elements("Status")),
            (vec![access_key.clone()], vec!["Inactive".to_owned()])
        );

        // A user cannot be deleted while the user has an access key, a group or an inline policy.
        for (action, parameters) in [
            ("DeleteAccessKey", vec![alice, ("AccessKeyId", access_key.as_str())]),
            ("RemoveUserFromGroup", vec![alice, ("GroupName", "staff")]),
            ("DeleteUserPolicy", vec![alice, named]),
        ] {
            root.query("iam", "DeleteUser", &[alice]).await.expect_error(409, "DeleteConflict");
            all(&mut root, &[(action, &parameters)]).await;
        }
        all(
            &mut root,
            &[
                ("TagUser", &[alice, ("Tags.member.1.Key", "b"), ("Tags.member.1.Value", "")]),
                ("UntagUser", &[alice, ("TagKeys.member.1", "cost")]),
            ],
        )
        .await;
        assert_eq!(root.query("iam", "ListUserTags", &[alice]).await.expect(200).elements("Key"), ["b"]);
        all(&mut root, &[("DeleteUser", &[alice])]).await;
        root.query("iam", "DeleteGroup", &[("GroupName", "staff")]).await.expect_error(409, "DeleteConflict");
        let summary = root.query("iam", "GetAccountSummary", &[]).await.expect(200).text();
        assert!(summary.contains("<key>Groups</key><value>1</value>"));
    });
}

#[test]
fn the_last_use_of_an_access_key_is_recorded() {
    const EVERY: Duration = Duration::from_secs(60);
    let limits = Limits { last_uses_every: EVERY, ..Limits::default() };
    with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
        let last_use = async |access_key: &str| {
            let key = [("AccessKeyId", access_key)];
            let found = fixture.client().await.query("iam", "GetAccessKeyLastUsed", &key).await.expect(200);
            let date = found.element("LastUsedDate").map(|date| date.replace(['-', ':'], ""));
            (date, found.element("ServiceName").unwrap(), found.element("Region").unwrap())
        };
        let unused = (None::<String>, "N/A".to_owned(), "N/A".to_owned());
        let mut alice = user(&fixture, "alice", &["consoleAdmin"]).await;
        let sent_unix_s = fixture.env.unix_millis() / 1000;
        alice.get("/").await.expect(200);
        // This change makes the server reload its identities, which must not lose Alice's last use.
        user(&fixture, "bob", &[]).await;
        // A request with a wrong signature does not count as a use, because anybody could send one.
        fixture.client_of("bob", "wrong").await.get("/").await.expect_error(403, "SignatureDoesNotMatch");
        fixture.env.sleep(EVERY + Duration::from_secs(1)).await;
        let (date, service, region) = last_use("alice").await;
        let expected = [sent_unix_s, sent_unix_s + 1].map(|at| Some(amz_date(at).replace('Z', ".000Z")));
        assert!(expected.contains(&date), "{date:?} instead of {expected:?}");
        assert_eq!([service, region], ["s3", "us-east-1"]);
        assert_eq!(last_use("bob").await, unused);
        let keys = identities(&fixture, json!({ "listKeys": {} })).await;
        let recorded = keys[0]["lastUsedUnixMs"].as_u64().unwrap();
        assert!(recorded / 1000 - sent_unix_s < 2 && keys[1]["lastUsedUnixMs"].is_null(), "{keys}");

        // A server that drains stores the last uses that it has not yet reported.
        let mut alice = fixture.client_of("alice", "secret-of-user").await;
        alice.get("/").await.expect(200);
        assert!(fixture.server.drain(Duration::from_secs(60)).await);
        let last = fixture.store.last_uses(&["key/alice".to_owned()]).await.unwrap();
        assert!(last[0] > Some(recorded + 60_000), "{last:?} after {recorded}");
    });
}

#[test]
fn an_access_key_that_has_expired_is_not_active() {
    with_server(|fixture| async move {
        let mut alice = user(&fixture, "alice", &["consoleAdmin"]).await;
        let end = fixture.env.unix_millis() + 1000;
        let key = identities(&fixture, json!({ "addKey": { "user": "alice", "expiresUnixMs": end } })).await;
        fixture.env.sleep(Duration::from_secs(2)).await;
        let keys = alice.query("iam", "ListAccessKeys", &[]).await.expect(200);
        // The active key is the one that was created together with the user and has the user's name.
        assert_eq!(keys.elements("Status"), ["Expired", "Active"]);
        let listed = identities(&fixture, json!({ "listKeys": { "user": "alice" } })).await;
        assert_eq!([&listed[0]["isExpired"], &listed[1]["isExpired"]], [&json!(true), &json!(false)]);
        let [access_key, secret_key] = ["accessKey", "secretKey"].map(|name| key[name].as_str().unwrap());
        let refused =
            fixture.client_of(access_key, secret_key).await.query("sts", "GetSessionToken", &[]).await;
        let message = refused.expect_error(403, "InvalidClientTokenId").element("Message");
        assert_eq!(message.as_deref(), Some("The access key has expired."));
    });
}

#[test]
fn policies_have_up_to_five_versions() {
    with_bucket(|fixture, mut root| async move {
        let read = allow("s3:GetObject", "*");
        let write = allow("s3:PutObject", "*");
        let create = [("PolicyName", "work"), ("PolicyDocument", read.as_str())];
        let created = root.query("iam", "CreatePolicy", &create).await.expect(200);
        let arn = created.element("Arn").unwrap();
        assert_eq!(arn, "arn:aws:iam::000000000000:policy/work");
        let mut alice = user(&fixture, "alice", &["work"]).await;
        root.put("/bucket/key", "x").await.expect(200);

        let policy = ("PolicyArn", arn.as_str());
        let version = |id| [policy, ("VersionId", id)];
        let versions = async |root: &mut Client| {
            let listed = root.query("iam", "ListPolicyVersions", &[policy]).await.expect(200);
            listed.elements("VersionId").join(" ")
        };
        let new = [policy, ("PolicyDocument", write.as_str()), ("SetAsDefault", "true")];
        // Terraform can wait before it makes a version the default one.
        let second = root.query("iam", "CreatePolicyVersion", &new[..2]).await.expect(200);
        assert_eq!(second.element("VersionId").as_deref(), Some("v2"));
        assert_eq!(second.element("IsDefaultVersion").as_deref(), Some("false"));
        alice.get("/bucket/key").await.expect(200);
        root.query("iam", "SetDefaultPolicyVersion", &version("v2")).await.expect(200);
        alice.get("/bucket/key").await.expect_error(403, "AccessDenied");
        alice.put("/bucket/key", "y").await.expect(200);
        let current = root.query("iam", "GetPolicy", &[policy]).await.expect(200);
        assert_eq!(current.element("DefaultVersionId").as_deref(), Some("v2"));
        for (id, action, is_default) in [("v1", "GetObject", "false"), ("v2", "PutObject", "true")] {
            let found = root.query("iam", "GetPolicyVersion", &version(id)).await.expect(200);
            assert!(found.element("Document").unwrap().contains(action), "{id}");
            assert_eq!(found.element("IsDefaultVersion").as_deref(), Some(is_default), "{id}");
        }

        for _ in 0..3 {
            root.query("iam", "CreatePolicyVersion", &new).await.expect(200);
        }
        root.query("iam", "CreatePolicyVersion", &new).await.expect_error(409, "LimitExceeded");
        assert_eq!(versions(&mut root).await, "v5 v4 v3 v2 v1");
        root.query("iam", "DeletePolicyVersion", &version("v5")).await.expect_error(409, "DeleteConflict");
        all(
            &mut root,
            &[("SetDefaultPolicyVersion", &version("v1")), ("DeletePolicyVersion", &version("v5"))],
        )
        .await;
        alice.get("/bucket/key").await.expect(200);
        for action in ["GetPolicyVersion", "SetDefaultPolicyVersion", "DeletePolicyVersion"] {
            root.query("iam", action, &version("v5")).await.expect_error(404, "NoSuchEntity");
        }
        // The number of a deleted version is not reused. `putPolicy` of the admin API has no notion of
        // versions, and replaces the default version.
        root.query("iam", "CreatePolicyVersion", &new).await.expect(200);
        assert_eq!(versions(&mut root).await, "v6 v4 v3 v2 v1");
        identities(&fixture, json!({ "putPolicy": { "name": "work", "text": read } })).await;
        assert_eq!(versions(&mut root).await, "v7 v4 v3 v2 v1");
        alice.get("/bucket/key").await.expect(200);
        let malformed = [("PolicyName", "bad"), ("PolicyDocument", "{}")];
        root.query("iam", "CreatePolicy", &malformed).await.expect_error(400, "MalformedPolicyDocument");

        let entities = root.query("iam", "ListEntitiesForPolicy", &[policy]).await.expect(200);
        assert_eq!(entities.elements("UserName"), ["alice"]);
        let mut delete = ["v1", "v2", "v3", "v4"].map(|id| ("DeletePolicyVersion", version(id))).to_vec();
        delete.push(("DetachUserPolicy", [("UserName", "alice"), policy]));
        for (action, parameters) in delete {
            root.query("iam", "DeletePolicy", &[policy]).await.expect_error(409, "DeleteConflict");
            all(&mut root, &[(action, &parameters)]).await;
        }
        all(&mut root, &[("DeletePolicy", &[policy])]).await;
        let own = root.query("iam", "ListPolicies", &[("Scope", "Local")]).await.expect(200);
        assert!(own.elements("PolicyName").is_empty());
        // An ARN identifies one policy, and does not match another policy of the same name.
        for arn in
            ["arn:aws:iam::111111111111:policy/readonly", "arn:aws:iam::aws:policy/a/readonly", "readonly"]
        {
            let attach = [("UserName", "alice"), ("PolicyArn", arn)];
            root.query("iam", "AttachUserPolicy", &attach).await.expect_error(404, "NoSuchEntity");
        }
    });
}

#[test]
fn it_is_known_who_has_a_policy_and_how() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let document = allow("s3:*", "*");
        for name in ["limit", "unused", "work"] {
            all(&mut root, &[("CreatePolicy", &[("PolicyName", name), ("PolicyDocument", &document)])]).await;
        }
        let [limit, work] = ["limit", "work"].map(|name| format!("arn:aws:iam::000000000000:policy/{name}"));
        let limit = limit.as_str();
        let work = work.as_str();
        let built_in = "arn:aws:iam::aws:policy/readonly";
        for name in ["a", "b"] {
            let user = ("UserName", name);
            let boundary = ("PermissionsBoundary", limit);
            all(
                &mut root,
                &[
                    ("CreateUser", &[user, ("Path", "/team/"), boundary]),
                    ("AttachUserPolicy", &[user, ("PolicyArn", work)]),
                ],
            )
            .await;
        }
        let group = ("GroupName", "g");
        all(
            &mut root,
            &[
                ("CreateGroup", &[group]),
                ("AttachGroupPolicy", &[group, ("PolicyArn", work)]),
                ("AttachGroupPolicy", &[group, ("PolicyArn", built_in)]),
            ],
        )
        .await;

        let usage = "PolicyUsageFilter";
        let only_attached = ("OnlyAttached", "true");
        for (parameters, expected) in [
            ([only_attached, ("Scope", "All")], "limit readonly work"),
            ([only_attached, (usage, "PermissionsPolicy")], "readonly work"),
            ([("Scope", "Local"), (usage, "PermissionsPolicy")], "unused work"),
            ([("Scope", "All"), (usage, "PermissionsBoundary")], "limit"),
            ([("Scope", "Local"), ("PathPrefix", "/")], "limit unused work"),
            ([("Scope", "Local"), ("PathPrefix", "/team/")], ""),
        ] {
            let listed = root.query("iam", "ListPolicies", &parameters).await.expect(200);
            assert_eq!(listed.elements("PolicyName").join(" "), expected, "{parameters:?}");
        }
        for (arn, attachments, boundaries) in [(work, "3", "0"), (limit, "0", "2"), (built_in, "1", "0")] {
            let policy = root.query("iam", "GetPolicy", &[("PolicyArn", arn)]).await.expect(200);
            assert_eq!(policy.element("AttachmentCount").as_deref(), Some(attachments), "{arn}");
            assert_eq!(policy.element("PermissionsBoundaryUsageCount").as_deref(), Some(boundaries), "{arn}");
        }
        for (arn, filter, expected) in [
            (limit, ("MaxItems", "3"), "a b"),
            (limit, (usage, "PermissionsPolicy"), ""),
            (work, (usage, "PermissionsPolicy"), "g a b"),
            (work, ("PathPrefix", "/team/"), "a b"),
            (work, ("EntityFilter", "Group"), "g"),
            (work, ("MaxItems", "2"), "g a"),
            (work, ("Marker", "PolicyUsers/a"), "b"),
        ] {
            let found = root.query("iam", "ListEntitiesForPolicy", &[("PolicyArn", arn), filter]).await;
            let found = found.expect(200);
            let names = [found.elements("GroupName"), found.elements("UserName")].concat();
            assert_eq!(names.join(" "), expected, "{arn} {filter:?}");
            let next = (filter == ("MaxItems", "2")).then(|| "PolicyUsers/a".to_owned());
            assert_eq!(found.element("Marker"), next);
        }

        // Reads all authorization details of the account, in pages of two entries.
        let mut found = Vec::new();
        let mut marker = String::new();
        while found.is_empty() || !marker.is_empty() {
            let page = [("MaxItems", "2"), ("Marker", marker.as_str())];
            let page = root.query("iam", "GetAccountAuthorizationDetails", &page).await.expect(200);
            found.extend(page.elements("Arn"));
            marker = page.element("Marker").unwrap_or_default();
        }
        let people = ["user/team/a", "user/team/b", "group/g"];
        assert_eq!(found[..3], people.map(|name| format!("arn:aws:iam::000000000000:{name}")));
        let policies = root.query("iam", "ListPolicies", &[]).await.expect(200);
        assert_eq!(found[3..], policies.elements("Arn"));
    });
}

#[test]
fn long_lists_come_in_pages() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        for name in ["a", "b", "c"] {
            all(&mut root, &[("CreateUser", &[("UserName", name)])]).await;
        }
        let first = root.query("iam", "ListUsers", &[("MaxItems", "2")]).await.expect(200);
        assert_eq!(
            (first.elements("UserName").join(""), first.element("IsTruncated")),
            ("ab".into(), Some("true".into()))
        );
        let marker = first.element("Marker").unwrap();
        let rest =
            root.query("iam", "ListUsers", &[("MaxItems", "2"), ("Marker", &marker)]).await.expect(200);
        assert_eq!(
            (rest.elements("UserName").join(""), rest.element("IsTruncated")),
            ("c".into(), Some("false".into()))
        );
        assert_eq!(rest.element("Marker"), None);
    });
}

#[test]
fn every_action_needs_its_permission_on_what_it_changes() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let mut alice = user(&fixture, "alice", &[]).await;
        user(&fixture, "bob", &["consoleAdmin"]).await;
        let own = allow("iam:*AccessKey*", "arn:aws:iam::*:user/${aws:username}");
        let put = [("UserName", "alice"), ("PolicyName", "own"), ("PolicyDocument", own.as_str())];
        all(&mut root, &[("PutUserPolicy", &put)]).await;
        alice.query("iam", "CreateAccessKey", &[]).await.expect(200);
        alice.query("iam", "CreateAccessKey", &[("UserName", "alice")]).await.expect(200);
        alice.query("iam", "CreateAccessKey", &[("UserName", "bob")]).await.expect_error(403, "AccessDenied");
        // Alice cannot reach Bob's access key by sending it together with her own user name.
        let bobs = [("UserName", "alice"), ("AccessKeyId", "bob"), ("Status", "Inactive")];
        alice.query("iam", "UpdateAccessKey", &bobs).await.expect_error(404, "NoSuchEntity");
        alice.query("iam", "DeleteAccessKey", &bobs[..2]).await.expect_error(404, "NoSuchEntity");
        alice.query("iam", "GetAccessKeyLastUsed", &bobs[1..2]).await.expect_error(403, "AccessDenied");
        alice.query("iam", "PutUserPolicy", &put).await.expect_error(403, "AccessDenied");

        // A user who may attach only one policy cannot satisfy the condition with parameters that the action
        // ignores.
        let statement = json!([{
            "Effect": "Allow", "Action": "iam:*", "Resource": "*",
            "Condition": { "ArnEquals": { "iam:PolicyARN": "arn:aws:iam::aws:policy/readonly" } },
        }, {
            "Effect": "Allow", "Action": "iam:*", "Resource": "*",
            "Condition": { "StringEquals": { "iam:PermissionsBoundary": "arn:aws:iam::aws:policy/readonly" } },
        }]);
        let document = policy_of(statement);
        let put = [("UserName", "alice"), ("PolicyName", "own"), ("PolicyDocument", document.as_str())];
        all(&mut root, &[("PutUserPolicy", &put)]).await;
        let name = ("UserName", "alice");
        let boundary = ("PermissionsBoundary", "arn:aws:iam::aws:policy/readonly");
        let policy = |name| ("PolicyArn", name);
        let allowed = policy("arn:aws:iam::aws:policy/readonly");
        let other = policy("arn:aws:iam::aws:policy/consoleAdmin");
        alice.query("iam", "AttachUserPolicy", &[name, allowed]).await.expect(200);
        alice
            .query("iam", "AttachUserPolicy", &[name, other, boundary])
            .await
            .expect_error(403, "AccessDenied");
        let inline = [name, ("PolicyName", "x"), ("PolicyDocument", &allow("*", "*")), allowed, boundary];
        alice.query("iam", "PutUserPolicy", &inline).await.expect_error(403, "AccessDenied");
        let new = [("UserName", "new"), boundary];
        alice.query("iam", "CreateUser", &new[..1]).await.expect_error(403, "AccessDenied");
        alice.query("iam", "CreateUser", &new).await.expect(200);
        alice.query("iam", "AttachUserPolicy", &[new[0], other]).await.expect(200);
        alice.query("iam", "DeleteUser", &new).await.expect_error(409, "DeleteConflict");

        // Renaming a user needs the permission for the new name too.
        let own = allow("iam:UpdateUser", "arn:aws:iam::*:user/alice");
        let put = [("UserName", "alice"), ("PolicyName", "own"), ("PolicyDocument", own.as_str())];
        all(&mut root, &[("PutUserPolicy", &put)]).await;
        let rename = [name, ("NewUserName", "admin"), ("NewPath", "/a/")];
        alice.query("iam", "UpdateUser", &rename).await.expect_error(403, "AccessDenied");
        all(&mut root, &[("UpdateUser", &rename)]).await;
        assert_eq!(arn(&mut alice).await, "arn:aws:iam::000000000000:user/a/admin");
    });
}

#[test]
fn names_are_the_same_in_upper_and_lower_case() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let trust = trust("000000000000");
        let document = allow("iam:GetUser", "arn:aws:iam::*:user/anna");
        for (action, name, other) in [
            ("CreateUser", "UserName", None),
            ("CreateGroup", "GroupName", None),
            ("CreateRole", "RoleName", Some(("AssumeRolePolicyDocument", trust.as_str()))),
            ("CreatePolicy", "PolicyName", Some(("PolicyDocument", document.as_str()))),
        ] {
            let create = |value| [Some((name, value)), other].into_iter().flatten().collect::<Vec<_>>();
            all(&mut root, &[(action, &create("Anna"))]).await;
            root.query("iam", action, &create("anna")).await.expect_error(409, "EntityAlreadyExists");
        }
        let name = async |client: &mut Client, name: &str| {
            let found = client.query("iam", "GetUser", &[("UserName", name)]).await;
            found.element("UserName").ok_or(found.status)
        };
        assert_eq!(name(&mut root, "anna").await.as_deref(), Ok("Anna"));
        // Bob's policy allows `user/anna`, but the name resolves to `Anna`, whose ARN is different.
        let mut bob = user(&fixture, "bob", &["Anna"]).await;
        assert_eq!(name(&mut bob, "anna").await, Err(403));
        let rename = |to| [("UserName", "anna"), ("NewUserName", to)];
        root.query("iam", "UpdateUser", &rename("BOB")).await.expect_error(409, "EntityAlreadyExists");
        all(&mut root, &[("UpdateUser", &rename("ANNA"))]).await;
        assert_eq!(name(&mut root, "Anna").await.as_deref(), Ok("ANNA"));

        // The admin API allows names that differ only in case, because programs written for MinIO distinguish
        // them.
        user(&fixture, "anna", &[]).await;
        assert_eq!(name(&mut bob, "anna").await.as_deref(), Ok("anna"));
        assert_eq!(name(&mut root, "ANNA").await.as_deref(), Ok("ANNA"));
        assert_eq!(name(&mut root, "Anna").await, Err(404));
    });
}

#[test]
fn tags_are_only_added_or_only_removed() {
    with_options(0, Options::default(), |fixture| async move {
        let mut root = fixture.client().await;
        let trust = trust("000000000000");
        let document = allow("*", "*");
        let role = [("RoleName", "x"), ("AssumeRolePolicyDocument", trust.as_str())];
        let policy = [("PolicyName", "x"), ("PolicyDocument", document.as_str())];
        all(
            &mut root,
            &[("CreateUser", &[("UserName", "x")]), ("CreateRole", &role), ("CreatePolicy", &policy)],
        )
        .await;
        for (kind, name) in [
            ("User", ("UserName", "x")),
            ("Role", ("RoleName", "x")),
            ("Policy", ("PolicyArn", "arn:aws:iam::000000000000:policy/x")),
        ] {
            let [tag, untag] = ["Tag", "Untag"].map(|action| format!("{action}{kind}"));
            let new = |key| [name, ("Tags.member.1.Key", key), ("Tags.member.1.Value", "1")];
            let former = |key| ("TagKeys.member.1", key);
            // A tag action ignores the parameters of the untag action and vice versa, because its permission
            // does not cover them.
            let both = [&new("b")[..], &[former("a")]].concat();
            let other = [&new("c")[..], &[former("b")]].concat();
            all(&mut root, &[(&tag, &new("a")), (&tag, &both), (&untag, &other)]).await;
            let tags = root.query("iam", &format!("List{kind}Tags"), &[name]).await.expect(200);
            assert_eq!(tags.elements("Key"), ["a"], "{kind}");
        }
        let described = [("RoleName", "x"), ("Description", "for tests")];
        let role = root.query("iam", "UpdateRoleDescription", &described).await.expect(200);
        assert_eq!(role.element("Description").as_deref(), Some("for tests"));
        let updated = root.query("iam", "UpdateRole", &described).await.expect(200);
        assert!(updated.text().contains("<UpdateRoleResult>"), "{}", updated.text());
    });
}

#[test]
fn nobody_sets_tags_without_the_permission() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let mut alice = user(&fixture, "alice", &[]).await;
        let own = allow("iam:CreateUser", "*");
        let put = [("UserName", "alice"), ("PolicyName", "own"), ("PolicyDocument", own.as_str())];
        all(&mut root, &[("PutUserPolicy", &put)]).await;
        let tag = |key| [("UserName", "new"), ("Tags.member.1.Key", key), ("Tags.member.1.Value", key)];
        alice.query("iam", "CreateUser", &tag("team")).await.expect_error(403, "AccessDenied");
        alice.query("iam", "CreateUser", &tag("team")[..1]).await.expect(200);
        // A new tag replaces an existing tag whose key differs only in case.
        all(&mut root, &[("TagUser", &tag("Team")), ("TagUser", &tag("team"))]).await;
        let tags = root.query("iam", "ListUserTags", &tag("x")[..1]).await.expect(200);
        assert_eq!(tags.elements("Key"), ["team"]);
        let both = [&tag("a")[..], &[("Tags.member.2.Key", "A"), ("Tags.member.2.Value", "")]].concat();
        root.query("iam", "TagUser", &both).await.expect_error(400, "ValidationError");
    });
}

#[test]
fn simulations_say_what_policies_allow() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let anna = ("UserName", "anna");
        let read = ("PolicyArn", "arn:aws:iam::aws:policy/readonly");
        all(&mut root, &[("CreateUser", &[anna, ("Path", "/team/")]), ("AttachUserPolicy", &[anna, read])])
            .await;
        let source = ("PolicySourceArn", "arn:aws:iam::000000000000:user/team/anna");
        let statements = json!([
            { "Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::secret/*" },
            { "Effect": "Allow", "Action": "s3:PutObject", "Resource": "*",
              "Condition": { "IpAddress": { "aws:SourceIp": "10.1.0.0/16" } } },
        ]);
        let policy = policy_of(statements);
        // Neither bucket exists.
        let question = [
            source,
            ("ActionNames.member.1", "s3:GetObject"),
            ("ActionNames.member.2", "s3:PutObject"),
            ("ResourceArns.member.1", "arn:aws:s3:::photos/cat"),
            ("ResourceArns.member.2", "arn:aws:s3:::secret/key"),
            ("PolicyInputList.member.1", policy.as_str()),
            ("ContextEntries.member.1.ContextKeyName", "aws:SourceIp"),
            ("ContextEntries.member.1.ContextKeyValues.member.1", "10.1.2.3"),
        ];
        let answer = root.query("iam", "SimulatePrincipalPolicy", &question).await.expect(200);
        assert_eq!(answer.elements("EvalDecision"), ["explicitDeny", "allowed"]);
        let of_resources = ["allowed", "explicitDeny", "allowed", "allowed"];
        assert_eq!(answer.elements("EvalResourceDecision"), of_resources);
        let statements = answer.elements("SourcePolicyId");
        // The deciding statement for the whole action comes first, followed by the statement for the resource
        // in `photos`.
        assert_eq!(statements[0], "statement 1 of PolicyInputList.1");
        assert_eq!(statements[1], "statement 1 of policy readonly");
        let without_policy = root.query("iam", "SimulatePrincipalPolicy", &question[..5]).await.expect(200);
        assert_eq!(without_policy.elements("EvalDecision"), ["allowed", "implicitDeny"]);
        let custom = root.query("iam", "SimulateCustomPolicy", &question[1..6]).await.expect(200);
        assert_eq!(custom.elements("EvalDecision"), ["explicitDeny", "implicitDeny"]);

        let other = [("PolicySourceArn", "arn:aws:iam::000000000000:user/anna"), question[1]];
        root.query("iam", "SimulatePrincipalPolicy", &other).await.expect_error(404, "NoSuchEntity");
        let long_arn = format!("arn:{}", "a".repeat(2045));
        let too_long = [source, question[1], ("ResourceArns.member.1", long_arn.as_str())];
        root.query("iam", "SimulatePrincipalPolicy", &too_long).await.expect_error(400, "ValidationError");
        let long_policy = allow("s3:GetObject", &format!("arn:aws:s3:::b/{}", "k".repeat(10_240)));
        let too_long = [question[1], ("PolicyInputList.member.1", long_policy.as_str())];
        root.query("iam", "SimulateCustomPolicy", &too_long).await.expect_error(409, "LimitExceeded");
        let of_organization =
            "OrderedOrganizationPolicyInputList.member.1.ServiceControlPolicyInputList.member.1";
        for other in ["ResourcePolicy", of_organization] {
            let question = [source, question[1], question[5], (other, policy.as_str())];
            for action in ["SimulatePrincipalPolicy", "SimulateCustomPolicy"] {
                root.query("iam", action, &question).await.expect_error(400, "ValidationError");
            }
        }
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let denied = alice.query("iam", "SimulatePrincipalPolicy", &question).await;
        denied.expect_error(403, "AccessDenied");
    });
}

#[test]
fn long_simulations_come_in_pages() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let policy = allow("s3:GetObject", "*");
        let names: Vec<String> = (1..=30).map(|number| format!("ActionNames.member.{number}")).collect();
        let actions: Vec<String> = (1..=30).map(|number| format!("other:Action{number}")).collect();
        let mut ask = async |resource: &str, items_max: &str, marker: &str| {
            let mut question = vec![
                ("PolicyInputList.member.1", policy.as_str()),
                ("ResourceArns.member.1", resource),
                ("MaxItems", items_max),
                ("Marker", marker),
            ];
            question.extend(names.iter().map(String::as_str).zip(actions.iter().map(String::as_str)));
            root.query("iam", "SimulateCustomPolicy", &question).await
        };
        // This ARN is 2,048 bytes long. Once escaped, it adds 20 KB to the response for each action.
        let longest_arn = format!("arn:aws:s3:::b/{}", "&".repeat(2033));
        for (resource, items_max, lengths) in
            [("*", "10", [10, 10, 10]), (&*longest_arn, "1000", [13, 13, 4])]
        {
            let mut pages = Vec::new();
            let mut marker = Some(String::new());
            while let Some(after) = marker {
                let page = ask(resource, items_max, &after).await.expect(200);
                marker = page.element("Marker");
                assert_eq!(page.element("IsTruncated"), Some(marker.is_some().to_string()));
                pages.push(page.elements("EvalActionName"));
            }
            assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), lengths);
            assert_eq!(pages.concat(), actions);
        }
        let too_long = format!("{longest_arn}k");
        for (resource, items_max, marker) in
            [("*", "1", "30"), ("*", "1", "x"), ("*", "0", ""), (&*too_long, "1", "")]
        {
            ask(resource, items_max, marker).await.expect_error(400, "ValidationError");
        }
    });
}

#[test]
fn the_root_user_of_an_account_keeps_a_key() {
    with_server(|fixture| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        let created = tenant.query("iam", "CreateAccessKey", &[]).await.expect(200);
        let second = created.element("AccessKeyId").unwrap();
        let keys = tenant.query("iam", "ListAccessKeys", &[]).await.expect(200).elements("AccessKeyId");
        let first = keys.into_iter().find(|key| *key != second).unwrap();
        let disable = |key| [("AccessKeyId", key), ("Status", "Inactive")];
        tenant.query("iam", "UpdateAccessKey", &disable(&second)).await.expect(200);
        tenant.query("iam", "UpdateAccessKey", &disable(&first)).await.expect_error(409, "DeleteConflict");
        let first = [("AccessKeyId", first.as_str())];
        tenant.query("iam", "DeleteAccessKey", &first).await.expect_error(409, "DeleteConflict");
        tenant.query("iam", "ListUsers", &[]).await.expect(200);
    });
}

#[test]
fn temporary_and_other_credentials_create_no_lasting_ones_of_root() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        // Without `UserName`, the key is created for the root user.
        let key = root.query("iam", "CreateAccessKey", &[]).await.expect(200);
        let text = |name: &str| key.element(name).unwrap();
        let mut second = fixture.client_of(&text("AccessKeyId"), &text("SecretAccessKey")).await;
        second.put("/bucket", "").await.expect(200);

        let mut session = holder(&fixture, root.query("sts", "GetSessionToken", &[]).await).await;
        session.query("iam", "ListUsers", &[]).await.expect(200);
        for action in ["CreateAccessKey", "CreateUser"] {
            session.query("iam", action, &[("UserName", "x")]).await.expect_error(403, "AccessDenied");
        }
        session.query("iam", "CreateAccessKey", &[]).await.expect_error(403, "AccessDenied");
        let for_root = json!({ "addKey": {} }).to_string();
        session.post("/buckets/admin/v1/identities", for_root.clone()).await.expect(403);

        // A role is an identity of its own, which may be an administrator, but not root.
        let mut admin = user(&fixture, "admin", &["consoleAdmin"]).await;
        let role = [("RoleName", "admins"), ("AssumeRolePolicyDocument", &trust("000000000000"))];
        let attach = [("RoleName", "admins"), ("PolicyArn", "arn:aws:iam::aws:policy/consoleAdmin")];
        all(&mut admin, &[("CreateRole", &role), ("AttachRolePolicy", &attach)]).await;
        let assume = [("RoleArn", "arn:aws:iam::000000000000:role/admins"), ("RoleSessionName", "me")];
        admin.query("sts", "AssumeRole", &assume).await.expect_error(403, "AccessDenied");
        let mut of_role = holder(&fixture, root.query("sts", "AssumeRole", &assume).await).await;
        of_role.query("iam", "CreateUser", &[("UserName", "x")]).await.expect(200);
        of_role.query("iam", "CreateAccessKey", &[("UserName", "x")]).await.expect(200);
        of_role.query("iam", "CreateAccessKey", &[]).await.expect_error(400, "ValidationError");
        of_role.post("/buckets/admin/v1/identities", for_root).await.expect(403);
    });
}

#[test]
fn identities_belong_to_the_account_of_the_caller() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        user(&fixture, "alice", &[]).await;
        let (id, mut tenant) = account(&fixture, "tenant").await;
        assert!(tenant.query("iam", "ListUsers", &[]).await.expect(200).elements("UserName").is_empty());
        tenant.query("iam", "GetUser", &[("UserName", "alice")]).await.expect_error(404, "NoSuchEntity");
        let created = tenant.query("iam", "CreateUser", &[("UserName", "alice")]).await.expect(200);
        assert_eq!(created.element("Arn"), Some(format!("arn:aws:iam::{id}:user/alice")));
        let key = [("AccessKeyId", "alice"), ("UserName", "alice")];
        tenant.query("iam", "DeleteAccessKey", &key).await.expect_error(404, "NoSuchEntity");
        tenant.query("iam", "GetAccessKeyLastUsed", &key).await.expect_error(404, "NoSuchEntity");
        tenant.query("iam", "DeleteUser", &[("UserName", "alice")]).await.expect(200);
        root.query("iam", "GetUser", &[("UserName", "alice")]).await.expect(200);
        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
    });
}

#[test]
fn openid_connect_providers_are_registered_as_terraform_does_it() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        // Terraform recreates the provider on every run if the responses omit the trailing slash.
        let create = [
            ("Url", "https://id.example.com/realms/main/"),
            ("ClientIDList.member.1", "backup"),
            ("Tags.member.1.Key", "team"),
            ("Tags.member.1.Value", "storage"),
        ];
        let created = root.query("iam", "CreateOpenIDConnectProvider", &create).await.expect(200);
        let arn = created.element("OpenIDConnectProviderArn").unwrap();
        assert_eq!(arn, "arn:aws:iam::000000000000:oidc-provider/id.example.com/realms/main/");
        root.query("iam", "CreateOpenIDConnectProvider", &create)
            .await
            .expect_error(409, "EntityAlreadyExists");
        let unsafe_url = [("Url", "http://id.example.com")];
        root.query("iam", "CreateOpenIDConnectProvider", &unsafe_url)
            .await
            .expect_error(400, "ValidationError");

        let provider = ("OpenIDConnectProviderArn", arn.as_str());
        all(
            &mut root,
            &[
                ("AddClientIDToOpenIDConnectProvider", &[provider, ("ClientID", "ci")]),
                ("RemoveClientIDFromOpenIDConnectProvider", &[provider, ("ClientID", "backup")]),
                ("UpdateOpenIDConnectProviderThumbprint", &[provider, ("ThumbprintList.member.1", "ab12")]),
                (
                    "TagOpenIDConnectProvider",
                    &[provider, ("Tags.member.1.Key", "b"), ("Tags.member.1.Value", "")],
                ),
                ("UntagOpenIDConnectProvider", &[provider, ("TagKeys.member.1", "team")]),
            ],
        )
        .await;
        let found = root.query("iam", "GetOpenIDConnectProvider", &[provider]).await.expect(200);
        assert_eq!(found.element("Url").as_deref(), Some("id.example.com/realms/main/"));
        assert_eq!((found.elements("member").len(), found.elements("Key")), (3, vec!["b".to_owned()]));
        assert!(found.text().contains("<ClientIDList><member>ci</member></ClientIDList>"));
        let listed = root.query("iam", "ListOpenIDConnectProviders", &[]).await.expect(200);
        assert_eq!(listed.elements("Arn"), [arn.as_str()]);

        // Nodes fetch a provider's signing keys from its URL, whatever the address is. Only the default
        // account may therefore register providers.
        let (_, mut tenant) = account(&fixture, "tenant").await;
        for action in ["CreateOpenIDConnectProvider", "ListOpenIDConnectProviders"] {
            tenant.query("iam", action, &create).await.expect_error(403, "AccessDenied");
        }
        all(&mut root, &[("DeleteOpenIDConnectProvider", &[provider])]).await;
        root.query("iam", "GetOpenIDConnectProvider", &[provider]).await.expect_error(404, "NoSuchEntity");
    });
}

#[test]
fn aws_policies_allow_what_their_names_say() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        for (policy, read, write, list_users) in [
            ("AmazonS3ReadOnlyAccess", 200, 403, 403),
            ("AmazonS3FullAccess", 200, 200, 403),
            ("IAMReadOnlyAccess", 403, 403, 200),
            ("AdministratorAccess", 200, 200, 200),
        ] {
            let mut caller = user(&fixture, policy, &[]).await;
            let arn = format!("arn:aws:iam::aws:policy/{policy}");
            all(&mut root, &[("AttachUserPolicy", &[("UserName", policy), ("PolicyArn", &arn)])]).await;
            caller.get("/bucket/key").await.expect(read);
            caller.put("/bucket/key", "content").await.expect(write);
            caller.query("iam", "ListUsers", &[]).await.expect(list_users);
        }
    });
}
