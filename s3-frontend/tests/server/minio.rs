//! Tests MinIO's admin protocol, using it as MinIO's clients do.

use crate::access::{identities, put_policy};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, Fixture, SECRET_KEY, metrics_request, with_options, with_server};
use crate::sts::holder;
use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use buckets_admin_api::Verdict;
use buckets_engine::api::BucketDocument;
use buckets_env::sim::DiskFaults;
use buckets_s3_core::server::{Options, Process, Serves};
use futures::future::join;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const ADMIN: &str = "/minio/admin/v3";
const IDENTITIES: &str = "/buckets/admin/v1/identities";

/// Derives the key that encrypts a request or response body from the secret key and the body's salt.
fn body_key(secret_key: &str, salt: &[u8]) -> LessSafeKey {
    let params = Params::new(64 << 10, 1, 4, Some(32)).unwrap();
    let mut key = [0; 32];
    let mut blocks = vec![Block::default(); params.block_count()];
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon2.hash_password_into_with_memory(secret_key.as_bytes(), salt, &mut key, &mut blocks).unwrap();
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap())
}

fn nonce(start: &[u8], number: u8) -> Nonce {
    Nonce::try_assume_unique_for_key(&[start, &[number, 0, 0, 0]].concat()).unwrap()
}

/// Returns the AEAD associated data for a text that is short enough to be encrypted as one package.
fn associated(key: &LessSafeKey, start: &[u8]) -> Vec<u8> {
    let tag = key.seal_in_place_separate_tag(nonce(start, 0), Aad::empty(), &mut []).unwrap();
    [&[0x80], tag.as_ref()].concat()
}

pub fn encrypt(secret_key: &str, text: &Value) -> Vec<u8> {
    let salt = [7; 32];
    let start = [9; 8];
    let key = body_key(secret_key, &salt);
    let mut package = text.to_string().into_bytes();
    let associated = Aad::from(associated(&key, &start));
    key.seal_in_place_append_tag(nonce(&start, 1), associated, &mut package).unwrap();
    [&salt[..], &[0], &start, &package].concat()
}

fn decrypt(secret_key: &str, body: &[u8]) -> Value {
    let salt = &body[..32];
    let start = &body[33..41];
    let mut package = body[41..].to_vec();
    assert_eq!(body[32], 0);
    let key = body_key(secret_key, salt);
    let associated = Aad::from(associated(&key, start));
    let text = key.open_in_place(nonce(start, 1), associated, &mut package).unwrap();
    serde_json::from_slice(text).unwrap()
}

/// An admin client.
struct Admin {
    client: Client,
    secret_key: String,
}

impl Admin {
    async fn new(fixture: &Fixture, access_key: &str, secret_key: &str) -> Admin {
        let mut client = fixture.client_of(access_key, secret_key).await;
        // MinIO's SDK for Python signs admin requests with an empty region.
        client.region = String::new();
        Admin { client, secret_key: secret_key.to_owned() }
    }

    async fn root(fixture: &Fixture) -> Admin {
        Admin::new(fixture, ACCESS_KEY, SECRET_KEY).await
    }

    async fn ask(&mut self, method: &str, request: &str) -> Reply {
        self.client.send(Request::new(method, &format!("{ADMIN}/{request}"))).await
    }

    async fn ask_with(&mut self, method: &str, request: &str, body: impl Into<Vec<u8>>) -> Reply {
        self.client.send(Request::new(method, &format!("{ADMIN}/{request}")).body(body)).await
    }

    async fn ask_encrypted(&mut self, method: &str, request: &str, body: Value) -> Reply {
        let body = encrypt(&self.secret_key, &body);
        self.ask_with(method, request, body).await
    }

    fn open(&self, reply: Reply) -> Value {
        decrypt(&self.secret_key, &reply.expect(200).body)
    }

    async fn add_user(&mut self, name: &str, policy: &str) {
        let user = json!({ "secretKey": format!("secret-of-{name}"), "status": "enabled", "policy": policy });
        self.ask_encrypted("PUT", &format!("add-user?accessKey={name}"), user).await.expect(200);
    }
}

async fn user(fixture: &Fixture, name: &str) -> Admin {
    Admin::new(fixture, name, &format!("secret-of-{name}")).await
}

fn json_of(reply: &Reply) -> Value {
    serde_json::from_slice(&reply.body).unwrap()
}

#[track_caller]
fn expect_error(reply: Reply, status: u16, code: &str) -> String {
    let reply = reply.expect(status);
    let error = json_of(&reply);
    assert_eq!(error["Code"], code, "{error}");
    assert_eq!(error["RequestId"].as_str(), reply.header("x-amz-request-id"));
    error["Message"].as_str().unwrap().to_owned()
}

#[test]
fn responses_share_a_derived_key_only_if_they_go_to_the_same_credentials() {
    /// Returns the salt and the nonce of an encrypted response, which must be readable.
    async fn salt_and_nonce(admin: &mut Admin) -> (Vec<u8>, Vec<u8>) {
        let body = admin.ask("GET", "list-users").await.expect(200).body;
        decrypt(&admin.secret_key, &body);
        (body[..32].to_vec(), body[33..41].to_vec())
    }

    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        let with_secret =
            |secret: &str| json!({ "secretKey": secret, "status": "enabled", "policy": "consoleAdmin" });
        for name in ["alice", "bob"] {
            let request = format!("add-user?accessKey={name}");
            root.ask_encrypted("PUT", &request, with_secret("same-secret")).await.expect(200);
        }
        let mut alice = Admin::new(&fixture, "alice", "same-secret").await;
        let (salt, nonce) = salt_and_nonce(&mut alice).await;
        let (next_salt, next_nonce) = salt_and_nonce(&mut alice).await;
        assert_eq!(next_salt, salt);
        assert_ne!(next_nonce, nonce);

        let mut bob = Admin::new(&fixture, "bob", "same-secret").await;
        let (salt_of_bob, _) = salt_and_nonce(&mut bob).await;
        assert_ne!(salt_of_bob, salt);
        root.ask_encrypted("PUT", "add-user?accessKey=bob", with_secret("another-secret")).await.expect(200);
        let mut bob = Admin::new(&fixture, "bob", "another-secret").await;
        assert_ne!(salt_and_nonce(&mut bob).await.0, salt_of_bob);
    });
}

#[test]
fn users_are_added_changed_and_removed() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "").await;
        let mut alice = user(&fixture, "alice").await;
        alice.client.region = "us-east-1".to_owned();
        alice.client.put("/bucket", "").await.expect_error(403, "AccessDenied");
        root.add_user("alice", "readwrite").await;
        alice.client.put("/bucket", "").await.expect(200);

        let info = json!({ "policyName": "readwrite", "status": "enabled", "memberOf": [] });
        assert_eq!(json_of(&root.ask("GET", "user-info?accessKey=alice").await.expect(200)), info);
        let listed = root.ask("GET", "list-users").await;
        assert_eq!(root.open(listed), json!({ "alice": info }));

        // Adding an existing user sets its secret key. The user's sessions become invalid only if that key
        // changes.
        let mut session = holder(&fixture, alice.client.query("sts", "GetSessionToken", &[]).await).await;
        root.add_user("alice", "readwrite").await;
        session.get("/bucket").await.expect(200);
        let changed = json!({ "secretKey": "another-secret", "status": "enabled" });
        root.ask_encrypted("PUT", "add-user?accessKey=alice", changed).await.expect(200);
        alice.client.get("/bucket").await.expect_error(403, "SignatureDoesNotMatch");
        session.get("/bucket").await.expect_error(403, "InvalidAccessKeyId");
        let mut alice = Admin::new(&fixture, "alice", "another-secret").await;
        root.ask("PUT", "set-user-status?accessKey=alice&status=disabled").await.expect(200);
        expect_error(alice.ask("GET", "accountinfo").await, 403, "InvalidAccessKeyId");
        root.ask("PUT", "set-user-status?accessKey=alice&status=enabled").await.expect(200);
        let mut alice = Admin::new(&fixture, "alice", "another-secret").await;
        let account = json_of(&alice.ask("GET", "accountinfo").await.expect(200));
        assert_eq!(
            (&account["AccountName"], &account["Buckets"][0]["name"]),
            (&json!("alice"), &json!("bucket"))
        );
        assert_eq!(account["Buckets"][0]["access"], json!({ "read": true, "write": true }));
        let details = json!({ "versioning": false, "versioningSuspended": false, "locking": false, "replication": false, "quota": null });
        assert_eq!(account["Buckets"][0]["details"], details);

        expect_error(
            root.ask("PUT", "set-user-status?accessKey=alice&status=asleep").await,
            400,
            "XMinioAdminInvalidArgument",
        );
        root.ask("DELETE", "remove-user?accessKey=alice").await.expect(200);
        for (method, request) in [
            ("DELETE", "remove-user?accessKey=alice"),
            ("GET", "user-info?accessKey=alice"),
            ("PUT", "set-user-status?accessKey=alice&status=enabled"),
        ] {
            expect_error(root.ask(method, request).await, 404, "XMinioAdminNoSuchUser");
        }
    });
}

#[test]
fn a_disabled_user_that_is_removed_and_added_at_once_stays_disabled() {
    with_options(0, Options::default(), |fixture| async move {
        let mut root = Admin::root(&fixture).await;
        let mut other = Admin::root(&fixture).await;
        let user = json!({ "secretKey": "the-first-secret", "status": "disabled" });
        root.ask_encrypted("PUT", "add-user?accessKey=alice", user).await.expect(200);
        let slow = DiskFaults { delay_ms: 200, ..DiskFaults::default() };
        fixture.disks().iter().for_each(|disk| disk.faults(slow));
        // The body of the `add-user` request takes 150 ms to decrypt. By that time the removal has begun, but
        // is not committed.
        let user = json!({ "secretKey": "another-secret", "status": "disabled" });
        let add = other.ask_encrypted("PUT", "add-user?accessKey=alice", user);
        let (removed, added) = join(root.ask("DELETE", "remove-user?accessKey=alice"), add).await;
        removed.expect(200);
        added.expect(200);
        let info = json_of(&root.ask("GET", "user-info?accessKey=alice").await.expect(200));
        assert_eq!(info["status"], "disabled");
    });
}

#[test]
fn policies_are_attached_to_users_and_groups() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "").await;
        root.client.region = "us-east-1".to_owned();
        root.client.put("/bucket", "").await.expect(200);
        let policy = json!({ "Version": "2012-10-17", "Statement": [{
            "Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": ["arn:aws:s3:::bucket"],
        }]});
        root.ask_with("PUT", "add-canned-policy?name=lister", policy.to_string()).await.expect(200);
        expect_error(
            root.ask_with("PUT", "add-canned-policy?name=x", "{}").await,
            400,
            "MalformedPolicyDocument",
        );
        assert_eq!(json_of(&root.ask("GET", "info-canned-policy?name=lister").await.expect(200)), policy);
        let dated = json_of(&root.ask("GET", "info-canned-policy?name=lister&v=2").await.expect(200));
        assert_eq!((&dated["PolicyName"], &dated["Policy"]), (&json!("lister"), &policy));
        let all = json_of(&root.ask("GET", "list-canned-policies").await.expect(200));
        assert_eq!(all["lister"], policy);
        assert!(all["consoleAdmin"].is_object());

        let members = json!({ "group": "staff", "members": ["alice"], "isRemove": false }).to_string();
        root.ask_with("PUT", "update-group-members", members).await.expect(200);
        let attach = json!({ "policies": ["lister"], "group": "staff" });
        let attached = root.ask_encrypted("POST", "idp/builtin/policy/attach", attach.clone()).await;
        assert_eq!(root.open(attached)["policiesAttached"], json!(["lister"]));
        let again = root.ask_encrypted("POST", "idp/builtin/policy/attach", attach.clone()).await;
        expect_error(again, 400, "XMinioAdminPolicyChangeAlreadyApplied");
        let mut alice = user(&fixture, "alice").await;
        alice.client.region = "us-east-1".to_owned();
        alice.client.get("/bucket").await.expect(200);

        let group = json!({ "name": "staff", "status": "enabled", "members": ["alice"], "policy": "lister" });
        assert_eq!(json_of(&root.ask("GET", "group?group=staff").await.expect(200)), group);
        assert_eq!(json_of(&root.ask("GET", "groups").await.expect(200)), json!(["staff"]));
        let entities = root.ask("GET", "idp/builtin/policy-entities?policy=lister").await;
        let entities = root.open(entities);
        assert_eq!(
            entities["policyMappings"],
            json!([{ "policy": "lister", "users": [], "groups": ["staff"] }])
        );
        assert_eq!(entities["groupMappings"], json!([]));
        root.ask("PUT", "set-group-status?group=staff&status=disabled").await.expect(200);
        alice.client.get("/bucket").await.expect_error(403, "AccessDenied");

        expect_error(
            root.ask("DELETE", "remove-canned-policy?name=lister").await,
            400,
            "XMinioIAMPolicyInUse",
        );
        let detached = root.ask_encrypted("POST", "idp/builtin/policy/detach", attach).await;
        assert_eq!(root.open(detached)["policiesDetached"], json!(["lister"]));
        root.ask("DELETE", "remove-canned-policy?name=lister").await.expect(200);
        expect_error(
            root.ask("DELETE", "remove-canned-policy?name=lister").await,
            404,
            "XMinioAdminNoSuchPolicy",
        );

        // Older clients replace all policies at once.
        let set = "set-user-or-group-policy?isGroup=false&userOrGroup=alice&policyName=";
        root.ask("PUT", &format!("{set}readonly%2Cdiagnostics")).await.expect(200);
        root.ask("PUT", &format!("{set}readwrite")).await.expect(200);
        let info = json_of(&root.ask("GET", "user-info?accessKey=alice").await.expect(200));
        assert_eq!(info["policyName"], "readwrite");
        expect_error(root.ask("PUT", &format!("{set}missing")).await, 404, "XMinioAdminNoSuchPolicy");
        // If two administrators set the policies concurrently, one request wins and the policies are not
        // merged.
        let mut other = Admin::root(&fixture).await;
        let [first, second] = ["readonly", "writeonly"].map(|policy| format!("{set}{policy}"));
        let (first, second) = join(root.ask("PUT", &first), other.ask("PUT", &second)).await;
        first.expect(200);
        second.expect(200);
        let info = json_of(&root.ask("GET", "user-info?accessKey=alice").await.expect(200));
        assert!(["readonly", "writeonly"].contains(&info["policyName"].as_str().unwrap()), "{info}");

        let remove =
            |members: Value| json!({ "group": "staff", "members": members, "isRemove": true }).to_string();
        let not_empty = root.ask_with("PUT", "update-group-members", remove(json!([]))).await;
        expect_error(not_empty, 400, "XMinioAdminGroupNotEmpty");
        root.ask_with("PUT", "update-group-members", remove(json!(["alice"]))).await.expect(200);
        root.ask_with("PUT", "update-group-members", remove(Value::Null)).await.expect(200);
        expect_error(root.ask("GET", "group?group=staff").await, 404, "XMinioAdminNoSuchGroup");
    });
}

#[test]
fn people_manage_their_own_service_accounts() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "readwrite").await;
        root.add_user("bob", "").await;
        let mut alice = user(&fixture, "alice").await;
        let policy = json!({ "Version": "2012-10-17", "Statement": [{
            "Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::bucket/*"],
        }]});
        let new = json!({
            "accessKey": "alice-app", "secretKey": "secret-of-alice-app", "policy": policy, "name": "app",
            "description": "reads", "expiration": "2100-01-01T00:00:00Z",
        });
        let added = alice.ask_encrypted("PUT", "add-service-account", new).await;
        assert_eq!(alice.open(added)["credentials"]["accessKey"], "alice-app");
        let listed = alice.ask("GET", "list-service-accounts").await;
        let mut expected = json!({
            "accessKey": "alice-app", "parentUser": "alice", "accountStatus": "on", "impliedPolicy": false,
            "name": "app", "description": "reads", "expiration": "2100-01-01T00:00:00.000Z",
        });
        assert_eq!(alice.open(listed), json!({ "accounts": [expected] }));
        let info = alice.ask("GET", "info-service-account?accessKey=alice-app").await;
        expected["policy"] = policy.to_string().into();
        assert_eq!(alice.open(info), expected);

        // An access key that is limited by a policy must not create an unlimited key or lift its own limit.
        let mut app = user(&fixture, "alice-app").await;
        expect_error(app.ask_encrypted("PUT", "add-service-account", json!({})).await, 403, "AccessDenied");
        let unlimited = json!({ "newPolicy": "" });
        let refused =
            app.ask_encrypted("POST", "update-service-account?accessKey=alice-app", unlimited).await;
        expect_error(refused, 403, "AccessDenied");
        // Other users need a permission to manage Alice's service accounts.
        let mut bob = user(&fixture, "bob").await;
        for (method, request) in [
            ("GET", "list-service-accounts?user=alice"),
            ("GET", "info-service-account?accessKey=alice-app"),
            ("DELETE", "delete-service-account?accessKey=alice-app"),
        ] {
            expect_error(bob.ask(method, request).await, 403, "AccessDenied");
        }
        // `mc admin accesskey ls` checks for this exact message, and then falls back to listing the user's
        // own keys.
        let all = bob.ask("GET", "list-access-keys-bulk?listType=all&all=true").await;
        assert_eq!(expect_error(all, 403, "AccessDenied"), "Access Denied.");
        let own = bob.ask("GET", "list-access-keys-bulk?listType=all").await;
        assert_eq!(bob.open(own), json!({ "bob": { "serviceAccounts": [], "stsKeys": [] } }));

        let update = json!({ "newStatus": "off", "newDescription": "rests" });
        alice.ask_encrypted("POST", "update-service-account?accessKey=alice-app", update).await.expect(204);
        expect_error(app.ask("GET", "accountinfo").await, 403, "InvalidAccessKeyId");
        let many = root.ask("GET", "list-access-keys-bulk?listType=all&all=true").await;
        let many = root.open(many);
        assert_eq!(many["alice"]["serviceAccounts"][0]["description"], "rests");
        assert_eq!(many["bob"], json!({ "serviceAccounts": [], "stsKeys": [] }));
        alice.ask("DELETE", "delete-service-account?accessKey=alice-app").await.expect(204);
        let missing = alice.ask("DELETE", "delete-service-account?accessKey=alice-app").await;
        expect_error(missing, 404, "XMinioInvalidIAMCredentials");
        // The user's own access key is not a service account.
        let own = alice.ask("DELETE", "delete-service-account?accessKey=alice").await;
        expect_error(own, 404, "XMinioInvalidIAMCredentials");
    });
}

#[test]
fn an_access_key_that_is_added_as_disabled_does_not_work() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        let new = json!({ "accessKey": "later", "secretKey": "secret-of-later", "status": "off" });
        root.ask_encrypted("PUT", "add-service-account", new).await.expect(200);
        let mut later = user(&fixture, "later").await;
        expect_error(later.ask("GET", "accountinfo").await, 403, "InvalidAccessKeyId");
    });
}

#[test]
fn who_is_denied_to_create_access_keys_gets_none_by_another_request() {
    with_server(|fixture| async move {
        let statements = json!([
            { "Effect": "Allow", "Action": "*", "Resource": "*" },
            { "Effect": "Deny", "Action": "iam:CreateAccessKey", "Resource": "*" },
        ]);
        put_policy(&fixture, "no-keys", statements).await;
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "no-keys").await;
        let app = json!({ "targetUser": "alice", "accessKey": "app", "secretKey": "secret-of-app" });
        root.ask_encrypted("PUT", "add-service-account", app).await.expect(200);

        let mut alice = user(&fixture, "alice").await;
        let update = "update-service-account?accessKey=app";
        let secret_key = json!({ "newSecretKey": "known-to-alice" });
        expect_error(alice.ask_encrypted("POST", update, secret_key).await, 403, "AccessDenied");
        alice.ask_encrypted("POST", update, json!({ "newDescription": "rests" })).await.expect(204);
        let mut alice = fixture.client_of("alice", "secret-of-alice").await;
        for request in [
            json!({ "define": { "name": "new", "definition": { "user": {} } } }),
            json!({ "addAccount": { "name": "tenant" } }),
        ] {
            alice.post(IDENTITIES, request.to_string()).await.expect(403);
        }
    });
}

#[test]
fn denied_changes_are_not_possible_by_enabling_or_disabling() {
    with_server(|fixture| async move {
        let statements = json!([
            { "Effect": "Allow", "Action": "*", "Resource": "*" },
            { "Effect": "Deny", "Action": ["iam:DetachGroupPolicy", "iam:UpdateAccessKey"], "Resource": "*" },
        ]);
        put_policy(&fixture, "guard", statements).await;
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "guard").await;
        root.add_user("bob", "readonly").await;
        root.ask("PUT", "set-user-status?accessKey=bob&status=disabled").await.expect(200);

        let mut alice = user(&fixture, "alice").await;
        let disabled = alice.ask("PUT", "set-group-status?group=any&status=disabled").await;
        expect_error(disabled, 403, "AccessDenied");
        let bob = json!({ "secretKey": "secret-of-bob", "status": "enabled" });
        expect_error(alice.ask_encrypted("PUT", "add-user?accessKey=bob", bob).await, 403, "AccessDenied");
        alice.add_user("carol", "").await;
    });
}

#[test]
fn administrators_do_not_get_keys_of_the_root_user() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("admin", "consoleAdmin").await;
        let added =
            root.ask_encrypted("PUT", "add-service-account", json!({ "accessKey": "root-app" })).await;
        assert_eq!(root.open(added)["credentials"]["accessKey"], "root-app");
        let mut admin = user(&fixture, "admin").await;
        let of_root = json!({ "targetUser": ACCESS_KEY });
        expect_error(admin.ask_encrypted("PUT", "add-service-account", of_root).await, 403, "AccessDenied");
        let secret_key = json!({ "newSecretKey": "known-to-the-admin" });
        let refused =
            admin.ask_encrypted("POST", "update-service-account?accessKey=root-app", secret_key).await;
        expect_error(refused, 403, "AccessDenied");
        let user = json!({ "secretKey": "known-to-the-admin", "status": "enabled" });
        for name in ["root-app", ACCESS_KEY] {
            let refused =
                admin.ask_encrypted("PUT", &format!("add-user?accessKey={name}"), user.clone()).await;
            expect_error(refused, 409, "EntityAlreadyExists");
        }
        // Administrators may not remove the root user's keys either, not even through the native admin API.
        let remove = json!({ "removeKey": { "accessKey": "root-app" } }).to_string();
        for (admin, status) in [(&mut admin, 403), (&mut root, 204)] {
            admin.client.region = "us-east-1".to_owned();
            admin.client.post(IDENTITIES, remove.clone()).await.expect(status);
        }
    });
}

#[test]
fn the_usage_is_reported_without_loading_the_settings_of_buckets() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.client.region = "us-east-1".to_owned();
        root.client.put("/bucket", "").await.expect(200);
        root.client.put("/bucket/key", "content").await.expect(200);
        // Every attempt to load this quota fails.
        let bucket = fixture.store.bucket("bucket").await.unwrap();
        fixture.store.set_document(&bucket, BucketDocument::Quota, Some("no JSON".into())).await.unwrap();
        let info = json_of(&root.ask("GET", "info").await.expect(200));
        assert_eq!(info["usage"]["size"], 7);
        let usage = json_of(&root.ask("GET", "datausageinfo").await.expect(200));
        assert_eq!(usage["bucketsSizes"]["bucket"], 7);
    });
}

#[test]
fn the_state_is_shown_to_administrators_of_the_default_account() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.client.region = "us-east-1".to_owned();
        root.client.put("/bucket", "").await.expect(200);
        root.client.put("/bucket/key", "content").await.expect(200);
        let info = json_of(&root.ask("GET", "info").await.expect(200));
        assert_eq!((&info["objects"]["count"], &info["usage"]["size"]), (&json!(1), &json!(7)));
        assert_eq!((&info["mode"], &info["buckets"]["count"]), (&json!("online"), &json!(1)));
        assert_eq!(info["servers"][0]["state"], "online");
        root.ask("GET", "storageinfo").await.expect(200);
        let usage = json_of(&root.ask("GET", "datausageinfo").await.expect(200));
        assert_eq!((&usage["bucketsCount"], &usage["bucketsSizes"]["bucket"]), (&json!(1), &json!(7)));
        let quota = json!({ "quota": 10, "size": 10, "quotatype": "hard" }).to_string();
        root.ask_with("PUT", "set-bucket-quota?bucket=bucket", quota).await.expect(200);
        let quota = json_of(&root.ask("GET", "get-bucket-quota?bucket=bucket").await.expect(200));
        assert_eq!((&quota["size"], &quota["quotatype"]), (&json!(10), &json!("hard")));
        root.client.put("/bucket/another", "content").await.expect_error(403, "QuotaExceeded");

        let account = json!({ "addAccount": { "name": "tenant" } }).to_string();
        let created = json_of(&root.client.post(IDENTITIES, account).await.expect(200));
        let text = |field: &str| created[field].as_str().unwrap().to_owned();
        let mut tenant = Admin::new(&fixture, &text("accessKey"), &text("secretKey")).await;
        for request in ["info", "storageinfo", "datausageinfo"] {
            expect_error(tenant.ask("GET", request).await, 403, "AccessDenied");
        }
        // A new user belongs to the account of the caller who adds it.
        tenant.add_user("carol", "").await;
        let theirs = tenant.ask("GET", "list-users").await;
        assert!(tenant.open(theirs)["carol"].is_object());
        let ours = root.ask("GET", "list-users").await;
        assert_eq!(root.open(ours), json!({}));
        expect_error(root.ask("GET", "user-info?accessKey=carol").await, 404, "XMinioAdminNoSuchUser");

        root.add_user("dave", "readwrite").await;
        let mut dave = user(&fixture, "dave").await;
        for request in ["info", "list-users", "groups", "list-canned-policies", "user-info?accessKey=x"] {
            expect_error(dave.ask("GET", request).await, 403, "AccessDenied");
        }
        dave.ask("GET", "user-info?accessKey=dave").await.expect(200);
    });
}

/// Counts the restarts of the node.
#[derive(Debug, Default)]
struct Restarts(AtomicU32);

impl Process for Restarts {
    fn restart(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn the_node_that_answers_restarts_while_the_data_is_safe() {
    const RESTART: &str = "service?action=restart&type=2";
    let restarts = Arc::new(Restarts::default());
    let options = Options { process: Some(restarts.clone()), ..Options::default() };
    with_options(0, options, async |fixture| {
        let count = || restarts.0.load(Ordering::Relaxed);
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "readwrite").await;
        let mut alice = user(&fixture, "alice").await;
        expect_error(alice.ask("POST", RESTART).await, 403, "AccessDenied");
        let tried = json_of(&root.ask("POST", &format!("{RESTART}&dry-run=true")).await.expect(200));
        assert_eq!((&tried["dryRun"], count()), (&json!(true), 0));
        let restarted = json_of(&root.ask("POST", RESTART).await.expect(200));
        assert_eq!((&restarted["results"], count()), (&json!([{ "host": "server:9000" }]), 1));

        let node = |name: &str, is_own: bool, condition: &str| {
            let node = json!({
                "name": name, "labels": {}, "own": is_own, "condition": condition, "slow": false,
                "disksInService": 2, "disksTotal": 2,
            });
            serde_json::from_value(node).unwrap()
        };
        let nodes = |other: &str| vec![node("n2:9100", false, other), node("n1:9100", true, "up")];
        *fixture.report.nodes.borrow_mut() = nodes("draining");
        expect_error(root.ask("POST", RESTART).await, 409, "OperationAborted");
        *fixture.report.nodes.borrow_mut() = nodes("up");
        // The other node is told to restart at the same time, so it appears as draining once this node is
        // drained.
        fixture.report.nodes_once_drained.replace(Some(nodes("draining")));
        expect_error(root.ask("POST", RESTART).await, 409, "OperationAborted");
        assert!(!fixture.report.draining.get() && count() == 1);
        // If an operator has drained the node, a refused restart leaves it drained.
        let drained = vec![node("n2:9100", false, "up"), node("n1:9100", true, "draining")];
        *fixture.report.nodes.borrow_mut() = drained;
        fixture.report.nodes_once_drained.replace(Some(nodes("draining")));
        expect_error(root.ask("POST", RESTART).await, 409, "OperationAborted");
        assert!(fixture.report.draining.replace(false) && count() == 1);
        *fixture.report.nodes.borrow_mut() = nodes("up");
        // If two restart requests arrive concurrently, one is refused.
        let mut second = Admin::root(&fixture).await;
        let answers = join(root.ask("POST", RESTART), second.ask("POST", RESTART)).await;
        let (restarted, refused) = if answers.0.status == 200 { answers } else { (answers.1, answers.0) };
        expect_error(refused, 409, "OperationAborted");
        let restarted = json_of(&restarted.expect(200));
        let [own, other] = [0_usize, 1].map(|index| &restarted["results"][index]);
        assert_eq!((own, &other["host"]), (&json!({ "host": "n1:9100" }), &json!("n2:9100")));
        assert!(other["err"].as_str().unwrap().starts_with("not restarted"));
        // The node stays drained, so that no other node restarts at the same time.
        assert!(fixture.report.draining.get());
        fixture.report.verdict.set(Some(Verdict::Degraded));
        expect_error(root.ask("POST", RESTART).await, 409, "OperationAborted");
        assert_eq!(count(), 2);
    });
}

#[test]
fn refusals_are_json_and_say_what_to_use_instead() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.client.get("/minio/admin/v4/groups").await.expect(200);
        for other in ["/minio/admin/v4/shuffle", "/minio/admin/v5/groups"] {
            expect_error(root.client.get(other).await, 426, "XMinioAdminVersionMismatch");
        }
        for (method, request, instead) in [
            ("POST", "service?action=stop&type=2", "systemctl stop"),
            ("POST", "rebalance/start", "bucketsctl rebalance start"),
            ("GET", "list-config-history-kv?count=10", "mc admin config set"),
            // Every `mc support` command sends this request first.
            ("GET", "get-config-kv?key=subnet", "bucketsctl diag"),
            ("GET", "shuffle", "shuffle"),
        ] {
            let message = expect_error(root.ask(method, request).await, 501, "NotImplemented");
            assert!(message.contains(instead), "{message}");
        }
        let target = &format!("{ADMIN}/add-user?accessKey=eve");
        let user = json!({ "secretKey": "secret-of-eve" });
        let unsigned =
            Request::new("PUT", target).body(encrypt(SECRET_KEY, &user)).payload("UNSIGNED-PAYLOAD");
        expect_error(root.client.send(unsigned).await, 403, "AccessDenied");
        let mut root = Admin::root(&fixture).await;
        let with_other_key = encrypt("another-secret", &user);
        let refused = root.ask_with("PUT", "add-user?accessKey=eve", with_other_key).await;
        expect_error(refused, 400, "XMinioAdminInvalidArgument");
        let mut stranger = Admin::new(&fixture, ACCESS_KEY, "wrong-secret").await;
        expect_error(stranger.ask("GET", "info").await, 403, "SignatureDoesNotMatch");
        let mut nobody = fixture.client().await;
        nobody.write(format!("GET {ADMIN}/info HTTP/1.1\r\nHost: h\r\n\r\n")).await;
        expect_error(nobody.reply("GET").await, 403, "AccessDenied");
        // The bucket name `minio` is reserved for MinIO's paths.
        fixture.client().await.put("/minio", "").await.expect_error(400, "InvalidBucketName");
    });
}

#[test]
fn load_balancers_and_prometheus_find_their_paths() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        let checks = ["health/live", "health/ready", "health/cluster", "health/cluster/read"];
        for (path, method) in checks.iter().flat_map(|path| [(path, "GET"), (path, "HEAD")]) {
            client.write(format!("{method} /minio/{path} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
            client.reply(method).await.expect(200);
        }
        *fixture.report.unready.borrow_mut() = Some("no quorum in set 0".to_owned());
        for (path, status) in checks.into_iter().zip([200, 503, 503, 503]) {
            client.write(format!("GET /minio/{path} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
            client.reply("GET").await.expect(status);
        }
        client.write(metrics_request().replace("/metrics", "/minio/v2/metrics/cluster")).await;
        assert!(client.reply("GET").await.expect(200).text().contains("buckets_disks 4"));
        client.write("GET /minio/health/cluster?maintenance=true HTTP/1.1\r\nHost: h\r\n\r\n").await;
        client.reply("GET").await.expect(501);
    });
    let ask = |serves, expected: [(&'static str, u16); 2]| {
        with_options(0, Options { serves, ..Options::default() }, |fixture| async move {
            for (path, status) in expected {
                let mut client = fixture.client().await;
                client.write(format!("GET /minio/{path} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
                client.reply("GET").await.expect(status);
            }
        });
    };
    ask(Serves::Everything, [("v2/metrics/node", 403), ("v2/metrics/bucket", 403)]);
    ask(Serves::Everything, [("v2/metrics/cluster", 403), ("v2/metrics/resource", 403)]);
    ask(Serves::Everything, [("prometheus/metrics", 403), ("health/live", 200)]);
    ask(Serves::AllButMetrics, [("v2/metrics/cluster", 403), ("health/live", 200)]);
    ask(Serves::Metrics, [("v2/metrics/cluster", 200), ("health/live", 404)]);
    ask(Serves::Everything, [("metrics/v3", 403), ("metrics/v3/system/drive", 403)]);
    ask(Serves::Metrics, [("metrics/v3", 200), ("metrics/v3/api/requests", 200)]);
    ask(Serves::Metrics, [("metrics/v3/../../x", 404), ("metrics/v3/./api", 404)]);
    ask(Serves::Metrics, [("metrics/v3/%2e%2e/%2E%2E/x", 404), ("metrics/v3/..%2f..%2fx", 404)]);
}

/// Builds the bearer token that `mc admin prometheus generate` produces.
fn metrics_token(access_key: &str, secret_key: &str, expires: u64) -> String {
    let encode = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
    let claims = json!({ "exp": expires, "sub": access_key, "iss": "prometheus" });
    let signed = format!("{}.{}", encode(json!({ "alg": "HS512", "typ": "JWT" })), encode(claims));
    let key = hmac::Key::new(hmac::HMAC_SHA512, secret_key.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes())))
}

#[test]
fn metrics_are_served_beside_s3_to_whoever_has_a_token() {
    const LATE: u64 = 10_000_000_000;
    let options = Options { serves: Serves::AllButMetrics, ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "readwrite").await;
        root.add_user("prometheus", "diagnostics").await;
        fixture.client().await.put("/bucket", "").await.expect(200);
        let unsigned = metrics_token(ACCESS_KEY, "", LATE);
        for (token, is_accepted) in [
            (metrics_token(ACCESS_KEY, SECRET_KEY, LATE), true),
            (metrics_token("prometheus", "secret-of-prometheus", LATE), true),
            (metrics_token("alice", "secret-of-alice", LATE), false),
            (metrics_token(ACCESS_KEY, SECRET_KEY, 1), false),
            (metrics_token(ACCESS_KEY, "another-secret", LATE), false),
            (metrics_token("nobody", "", LATE), false),
            (unsigned.trim_end_matches(|c| c != '.').to_owned(), false),
            ("token".to_owned(), false),
        ] {
            let mut client = fixture.client().await;
            let head = format!("Host: h\r\nAuthorization: Bearer {token}\r\n\r\n");
            client.write(format!("GET /minio/v2/metrics/bucket HTTP/1.1\r\n{head}")).await;
            let reply = client.reply("GET").await;
            assert_eq!(reply.status == 200, is_accepted, "{token}: {}", reply.text());
            assert_eq!(reply.text().contains("buckets_bucket_objects{bucket=\"bucket\"} 0"), is_accepted);
            if is_accepted {
                client.write(format!("GET /minio/metrics/v3/api HTTP/1.1\r\n{head}")).await;
                client.reply("GET").await.expect(200);
                // The token is valid only for metrics.
                client.write(format!("GET /bucket HTTP/1.1\r\n{head}")).await;
                client.reply("GET").await.expect_error(400, "InvalidArgument");
            }
        }
    });
}

#[test]
fn requests_are_traced_live() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "readwrite").await;
        let mut alice = user(&fixture, "alice").await;
        expect_error(alice.ask("GET", "trace?types=4").await, 403, "AccessDenied");
        for wrong in ["trace?types=1", "trace?s3=false&storage=true", "trace?threshold=soon"] {
            expect_error(root.ask("GET", wrong).await, 400, "XMinioAdminInvalidArgument");
        }
        let mut s3 = fixture.client().await;
        s3.put("/bucket", "").await.expect(200);
        let mut watchers = Vec::new();
        for query in ["err=false&threshold=0s&types=4", "err=true&s3=true&internal=true&threshold=0s"] {
            let mut watcher = Admin::root(&fixture).await.client;
            let signed = watcher.sign(&Request::new("GET", &format!("{ADMIN}/trace?{query}")));
            watcher.write(signed.head).await;
            watchers.push(watcher);
        }
        fixture.env.sleep(Duration::from_secs(2)).await;
        s3.put("/bucket/key", "content").await.expect(200);
        expect_error(root.ask("DELETE", "remove-user?accessKey=bob").await, 404, "XMinioAdminNoSuchUser");
        let missing = s3.get("/bucket/missing").await.expect(404);

        let mut traced = Vec::new();
        for mut watcher in watchers {
            let mut text = String::new();
            while !(text.contains("/bucket/missing") && text.ends_with('\n')) {
                let mut piece = vec![0; 64 << 10];
                let count = watcher.stream.read(&mut piece).await.unwrap();
                assert!(count > 0, "the stream has ended: {text}");
                text += std::str::from_utf8(&piece[..count]).unwrap();
            }
            let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            traced.push(lines.filter(Value::is_object).collect::<Vec<_>>());
        }
        let names = |of: &[Value]| -> Vec<String> {
            of.iter().map(|info| format!("{} {}", info["funcname"], info["path"])).collect()
        };
        let not_found = "\"s3.GetObject\" \"/bucket/missing\"";
        assert_eq!(names(&traced[0]), ["\"s3.PutObject\" \"/bucket/key\"", not_found]);
        let of_admin = "\"admin\" \"/minio/admin/v3/remove-user\"";
        assert_eq!(names(&traced[1]), [of_admin, not_found]);
        let info = &traced[0][1];
        assert_eq!((&info["type"], &info["nodename"]), (&json!(4), &json!("server:9000")));
        assert_eq!((&info["error"], traced[0][0]["dur"].as_u64() > Some(0)), (&json!("NoSuchKey"), true));
        let http = &info["http"];
        assert_eq!(
            (&http["request"]["method"], &http["response"]["statuscode"]),
            (&json!("GET"), &json!(404))
        );
        assert_eq!(http["request"]["client"], fixture.client_address());
        let id = http["response"]["headers"]["X-Amz-Request-Id"][0].as_str();
        assert_eq!(id, missing.header("x-amz-request-id"));
    });
}

#[test]
fn temporary_or_limited_credentials_make_no_lasting_ones() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "readwrite").await;
        let mut alice = user(&fixture, "alice").await;
        alice.client.region = "us-east-1".to_owned();
        let session = alice.client.query("sts", "GetSessionToken", &[]).await.expect(200);
        let text = |name: &str| session.element(name).unwrap();
        let mut session = Admin::new(&fixture, &text("AccessKeyId"), &text("SecretAccessKey")).await;
        session.client.session_token = Some(text("SessionToken"));
        let refused = session.ask_encrypted("PUT", "add-service-account", json!({})).await;
        expect_error(refused, 403, "AccessDenied");

        // An expiring access key can create only keys that expire with it, and cannot extend its own
        // lifetime.
        let end = "2100-01-01T00:00:00Z";
        let new = json!({ "accessKey": "ending", "secretKey": "secret-of-ending", "expiration": end });
        let mut alice = user(&fixture, "alice").await;
        alice.ask_encrypted("PUT", "add-service-account", new).await.expect(200);
        let mut ending = user(&fixture, "ending").await;
        let longer = json!({ "newExpiration": "1970-01-01T00:00:00Z" });
        let refused = ending.ask_encrypted("POST", "update-service-account?accessKey=ending", longer).await;
        expect_error(refused, 403, "AccessDenied");
        let added = ending.ask_encrypted("PUT", "add-service-account", json!({})).await;
        assert!(ending.open(added)["credentials"]["expiration"].as_str().unwrap().starts_with("2100-01-01"));
    });
}

#[test]
fn expired_keys_make_room_in_each_api() {
    with_server(|fixture| async move {
        let mut root = Admin::root(&fixture).await;
        root.add_user("alice", "").await;
        let end = fixture.env.unix_millis() + 60_000;
        for number in 1..100 {
            let key = json!({ "user": "alice", "accessKey": format!("old-{number}"), "expiresUnixMs": end + number });
            identities(&fixture, json!({ "addKey": key })).await;
        }
        let alice = [("UserName", "alice")];
        fixture
            .client()
            .await
            .query("iam", "CreateAccessKey", &alice)
            .await
            .expect_error(409, "LimitExceeded");
        fixture.env.sleep(Duration::from_secs(61)).await;

        let mut root = Admin::root(&fixture).await;
        let mut iam = fixture.client().await;
        iam.query("iam", "CreateAccessKey", &alice).await.expect(200);
        identities(&fixture, json!({ "addKey": { "user": "alice" } })).await;
        root.ask_encrypted("PUT", "add-service-account", json!({ "targetUser": "alice" })).await.expect(200);
        let keys = iam.query("iam", "ListAccessKeys", &alice).await.expect(200).elements("AccessKeyId");
        assert_eq!(keys.len(), 100);
        assert_eq!(
            [1, 2, 3, 4].map(|number| keys.contains(&format!("old-{number}"))),
            [false, false, false, true]
        );
    });
}

/// Clients send these requests once for each user, group or policy, so reading all users each time would take
/// quadratic time.
#[test]
fn questions_about_one_group_or_policy_do_not_read_all_users() {
    const USERS: u64 = 60;
    const ARN: (&str, &str) = ("PolicyArn", "arn:aws:iam::aws:policy/readonly");
    with_server(|fixture| async move {
        let mut iam = fixture.client().await;
        for number in 0..USERS {
            iam.query("iam", "CreateUser", &[("UserName", &format!("user-{number}"))]).await.expect(200);
            let policy = json!([{ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" }]);
            put_policy(&fixture, &format!("policy-{number}"), policy).await;
        }
        iam.query("iam", "CreateGroup", &[("GroupName", "staff")]).await.expect(200);
        let mut root = Admin::root(&fixture).await;
        // Each change shows in the next answer.
        for (actions, user, expected) in [
            (["AddUserToGroup", "AttachUserPolicy"], "user-7", &["user-7"][..]),
            (["AddUserToGroup", "AttachUserPolicy"], "user-3", &["user-3", "user-7"]),
            (["RemoveUserFromGroup", "DetachUserPolicy"], "user-7", &["user-3"]),
        ] {
            iam.query("iam", actions[0], &[("UserName", user), ("GroupName", "staff")]).await.expect(200);
            iam.query("iam", actions[1], &[("UserName", user), ARN]).await.expect(200);
            let mut decoded = 0;
            // The first round after a change reads all users once.
            for _ in 0..2 {
                let before = buckets_identity::records_decoded();
                let group = json_of(&root.ask("GET", "group?group=staff").await.expect(200));
                assert_eq!(group["members"], json!(expected));
                let group = iam.query("iam", "GetGroup", &[("GroupName", "staff")]).await.expect(200);
                assert_eq!(group.elements("UserName"), expected);
                let holders = iam.query("iam", "ListEntitiesForPolicy", &[ARN]).await.expect(200);
                assert_eq!(holders.elements("UserName"), expected);
                let policy = iam.query("iam", "GetPolicy", &[ARN]).await.expect(200);
                assert_eq!(policy.element("AttachmentCount"), Some(expected.len().to_string()));
                let path = format!("idp/builtin/policy-entities?policy=readonly&user={}", expected[0]);
                let entities = root.ask("GET", &path).await;
                let entities = root.open(entities);
                assert_eq!(entities["policyMappings"][0]["users"], json!(expected));
                assert_eq!(entities["userMappings"][0]["policies"], json!(["readonly"]));
                root.ask("GET", "info-canned-policy?name=policy-5").await.expect(200);
                decoded = buckets_identity::records_decoded() - before;
            }
            assert!(decoded < USERS / 2, "{decoded} records were read");
        }
    });
}
