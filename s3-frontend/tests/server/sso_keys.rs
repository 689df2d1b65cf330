//! Tests the permanent access keys of people who sign in through an identity provider.

use crate::access::{IDENTITIES, identities, policy_of, user};
use crate::client::{Reply, Request};
use crate::fixture::{Fixture, with_options};
use crate::senders::{Keys, sign_in, sign_in_with};
use crate::sites::world::World;
use crate::sts::{allow, trust};
use buckets_admin_api::{SECRET_KEY_PATH, SIGN_OUT_PATH, SSO_KEYS_PATH, SsoKeys};
use buckets_identity::claim_rules::{ClaimSources, TokenFacts};
use buckets_identity::{
    AuthorizationRequest, Credentials, IdentityProviders, ProviderSettings, SignInError, SignInMethods,
    SignInResult, SignedIn,
};
use buckets_s3_core::server::Options;
use serde_json::{Map, Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const ANNA: &str = "uid=anna,dc=org";
const OPENID: &str = "WebIdentity";
const LDAP: &str = "LDAPIdentity";
/// The server queries the directory again within this time.
const CHECKED: Duration = Duration::from_secs(80);

/// A fake LDAP directory and OpenID provider, because the simulator cannot reach real ones. A token is a
/// space-separated list of groups and of claims such as `sub:otto`.
#[derive(Debug)]
struct Providers {
    /// The directory's answer for Anna: her groups, `None` if she does not exist, or an error.
    groups: Mutex<Result<Option<Vec<String>>, SignInError>>,
}

impl Providers {
    fn new() -> Arc<Providers> {
        Arc::new(Providers { groups: Mutex::new(Ok(Some(vec!["writers".to_owned()]))) })
    }

    fn set(&self, groups: Result<Option<&str>, SignInError>) {
        let split = |groups: &str| groups.split(' ').map(str::to_owned).collect();
        *self.groups.lock().unwrap() = groups.map(|groups| groups.map(split));
    }

    fn anna(&self) -> Result<Option<SignedIn>, SignInError> {
        Ok(self.groups.lock().unwrap().clone()?.map(|groups| SignedIn {
            provider: "ldap".to_owned(),
            subject: "anna".to_owned(),
            groups: groups.into_iter().chain([ANNA.to_owned()]).collect(),
            claims: vec![("ldap:user".into(), ANNA.into()), ("ldap:username".into(), "anna".into())],
            ..SignedIn::default()
        }))
    }
}

/// The claims of a token that was issued at `time`, in Unix seconds.
fn claims_of_time(time: String) -> Vec<(String, String)> {
    let claims = Map::from_iter([("iat".to_owned(), time.parse::<u64>().unwrap().into())]);
    vec![TokenFacts::new(&claims, &ClaimSources::default()).to_pair(), ("iat".to_owned(), time)]
}

impl IdentityProviders for Providers {
    fn sign_in(&self, credentials: Credentials, answer: Box<dyn FnOnce(SignInResult) + Send>) {
        let Credentials::WebIdentityToken { token, .. } = credentials else {
            return answer(self.anna().map(Option::unwrap));
        };
        let claim = |name: &str| token.split(' ').find_map(|word| word.strip_prefix(name)).map(str::to_owned);
        answer(Ok(SignedIn {
            provider: "id.example.com".to_owned(),
            subject: claim("sub:").unwrap_or("anna".to_owned()),
            audience: claim("aud:").unwrap_or("store".to_owned()),
            groups: token.split(' ').map(str::to_owned).collect(),
            claims: vec![("jwt:preferred_username".into(), "anna".into())],
            token_claims: claim("iat:").map(claims_of_time).unwrap_or_default(),
            ..SignedIn::default()
        }));
    }

    fn describe_user(
        &self,
        _: String,
        answer: Box<dyn FnOnce(Result<Option<SignedIn>, SignInError>) + Send>,
    ) {
        answer(self.anna());
    }

    fn methods(&self) -> SignInMethods {
        SignInMethods { openid: Vec::new(), ldap: true }
    }

    fn settings(&self, _: &str) -> Vec<ProviderSettings> {
        Vec::new()
    }

    fn authorization_url(
        &self,
        _: AuthorizationRequest,
        answer: Box<dyn FnOnce(Result<String, SignInError>) + Send>,
    ) {
        answer(Err(SignInError::NotConfigured));
    }
}

/// Creates `/bucket/key`, and the groups `readers`, `writers` and `admins`.
async fn prepare(fixture: &Fixture) {
    fixture.client().await.put("/bucket", "").await.expect(200);
    fixture.client().await.put("/bucket/key", "").await.expect(200);
    for (group, policy) in [("readers", "readonly"), ("writers", "readwrite"), ("admins", "consoleAdmin")] {
        identities(fixture, json!({ "addToGroup": { "group": group, "users": [] } })).await;
        let attach = json!({ "name": policy, "to": { "group": group }, "isAttached": true });
        identities(fixture, json!({ "attachPolicy": attach })).await;
    }
}

fn with_people<F: Future<Output = ()>>(test: impl Fn(Fixture, Arc<Providers>) -> F) {
    let providers = Providers::new();
    let options = Options { identity_providers: Some(providers.clone()), ..Options::default() };
    with_options(0, options, async |fixture| {
        prepare(&fixture).await;
        test(fixture, providers.clone()).await;
    });
}

async fn session(fixture: &Fixture, way: &str, token: &str) -> Keys {
    Keys::of_reply(sign_in(fixture, way, token, None).await)
}

/// Returns the access that `keys` have to `/bucket/key`: `write`, `read`, or the error code of a failed read.
async fn may(fixture: &Fixture, keys: &Keys) -> String {
    let reply = keys.client(fixture).await.get("/bucket/key").await;
    if reply.status != 200 {
        return reply.element("Code").unwrap();
    }
    let status = keys.client(fixture).await.put("/bucket/key", "").await.status;
    if status == 200 { "write" } else { "read" }.to_owned()
}

async fn ask(fixture: &Fixture, keys: &Keys, request: Value) -> Reply {
    keys.client(fixture).await.post(IDENTITIES, request.to_string()).await
}

async fn administer(fixture: &Fixture, request: Value) -> Reply {
    fixture.client().await.post(SSO_KEYS_PATH, request.to_string()).await
}

async fn listed(fixture: &Fixture, keys: &Keys) -> Vec<String> {
    let reply = ask(fixture, keys, json!({ "listKeys": {} })).await.expect(200);
    let all: Vec<Value> = serde_json::from_slice(&reply.body).unwrap();
    all.iter().map(|key| key["accessKey"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn keys_follow_the_directory_and_outlast_its_errors() {
    with_people(|fixture, directory| async move {
        let key = session(&fixture, LDAP, "any").await.add_key(&fixture).await;
        assert_eq!(may(&fixture, &key).await, "write");
        for (said, expected) in [
            (Ok(Some("readers")), "read"),
            (Err(SignInError::Unavailable("away".to_owned())), "read"),
            (Ok(Some("unknown")), "AccessDenied"),
            (Ok(Some("writers")), "write"),
            (Ok(None), "InvalidAccessKeyId"),
            // The key stays disabled when Anna's DN reappears, because the DN may belong to somebody else.
            (Ok(Some("writers")), "InvalidAccessKeyId"),
        ] {
            directory.set(said);
            fixture.env.sleep(CHECKED).await;
            assert_eq!(may(&fixture, &key).await, expected);
        }
        let enable = json!({ "enableKey": { "accessKey": key.access, "isEnabled": true } });
        ask(&fixture, &session(&fixture, LDAP, "any").await, enable.clone()).await.expect(403);
        identities(&fixture, enable).await;
        assert_eq!(may(&fixture, &key).await, "write");
    });
}

#[test]
fn the_session_of_somebody_who_is_gone_creates_no_key() {
    with_people(|fixture, directory| async move {
        let anna = session(&fixture, LDAP, "any").await;
        for (said, status) in [(Ok(None), 404), (Err(SignInError::Unavailable("away".to_owned())), 400)] {
            directory.set(said);
            let reply = ask(&fixture, &anna, json!({ "addKey": {} })).await;
            assert!(reply.status >= status, "{}", reply.text());
        }
        assert!(listed(&fixture, &anna).await.is_empty());
    });
}

#[test]
fn only_a_newer_token_of_the_same_subject_and_client_changes_the_keys() {
    with_people(|fixture, _| async move {
        let now = fixture.env.unix_millis() / 1000;
        let old = format!("writers iat:{}", now - 20);
        let key = session(&fixture, OPENID, &old).await.add_key(&fixture).await;
        session(&fixture, OPENID, &format!("readers iat:{}", now - 10)).await;
        assert_eq!(may(&fixture, &key).await, "read");
        for token in [&old, "writers sub:otto", "writers aud:other"] {
            session(&fixture, OPENID, token).await.add_key(&fixture).await;
            assert_eq!(may(&fixture, &key).await, "read", "{token}");
        }
        // A token from a provider whose clock is ahead does not block later tokens.
        session(&fixture, OPENID, &format!("writers iat:{}", now + 999_999)).await;
        fixture.env.sleep(Duration::from_secs(5)).await;
        let nothing = format!("unknown iat:{}", fixture.env.unix_millis() / 1000);
        sign_in(&fixture, OPENID, &nothing, None).await.expect(403);
        let to_all = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*", "Principal": "*" });
        fixture.client().await.put("/bucket?policy", policy_of([to_all])).await.expect(204);
        assert_eq!(may(&fixture, &key).await, "AccessDenied");
    });
}

#[test]
fn groups_that_do_not_fit_into_the_record_leave_no_rights() {
    with_people(|fixture, directory| async move {
        let key = session(&fixture, LDAP, "any").await.add_key(&fixture).await;
        let many: String =
            (0..2000).map(|number| format!("cn=group-{number},ou=groups,dc=example,dc=org ")).collect();
        directory.set(Ok(Some(&format!("{many}writers"))));
        fixture.env.sleep(CHECKED).await;
        assert_eq!(may(&fixture, &key).await, "AccessDenied");
    });
}

#[test]
fn keys_lapse_without_a_sign_in() {
    with_people(|fixture, _| async move {
        let of_openid = session(&fixture, OPENID, "writers").await.add_key(&fixture).await;
        let of_ldap = session(&fixture, LDAP, "any").await.add_key(&fixture).await;
        administer(&fixture, json!({ "lapse": { "seconds": 300 } })).await.expect(204);
        for _ in 0..2 {
            fixture.env.sleep(Duration::from_secs(290)).await;
            assert_eq!(may(&fixture, &of_openid).await, "write");
            fixture.env.sleep(Duration::from_secs(20)).await;
            assert_eq!(may(&fixture, &of_openid).await, "InvalidAccessKeyId");
            assert_eq!(may(&fixture, &of_ldap).await, "write");
            session(&fixture, OPENID, "writers").await;
        }
    });
}

/// Returns how many seconds after her last sign-in the keys of the only person with keys lapse.
async fn lapse_seconds(fixture: &Fixture) -> Option<u64> {
    let reply = fixture.client().await.get(SSO_KEYS_PATH).await.expect(200);
    let SsoKeys { lapse_seconds, people, .. } = serde_json::from_slice(&reply.body).unwrap();
    assert_eq!(people[0].lapses_unix_ms, lapse_seconds.map(|after| people[0].updated_unix_ms + after * 1000));
    lapse_seconds
}

#[test]
fn keys_lapse_after_30_days_unless_the_operator_decides_otherwise() {
    for (level, by_default) in [(11, None), (12, Some(30 * 86_400))] {
        let mut world = World::at_level(0, 1, 100, level);
        world.restart_with(0, Providers::new());
        let fixture = &world.fixtures[0];
        world.machines[0].run(async {
            prepare(fixture).await;
            session(fixture, OPENID, "writers").await.add_key(fixture).await;
            assert_eq!(lapse_seconds(fixture).await, by_default);
            for seconds in [None, Some(300), None] {
                administer(fixture, json!({ "lapse": { "seconds": seconds } })).await.expect(204);
                assert_eq!(lapse_seconds(fixture).await, seconds);
            }
        });
    }
}

/// Creates the role `all`, which everybody may assume, and which may do everything.
async fn add_role(fixture: &Fixture) {
    let trust = trust("*").replace("sts:AssumeRole", "sts:*");
    let mut root = fixture.client().await;
    root.query("iam", "CreateRole", &[("RoleName", "all"), ("AssumeRolePolicyDocument", &trust)])
        .await
        .expect(200);
    let admin = ("PolicyArn", "arn:aws:iam::aws:policy/consoleAdmin");
    root.query("iam", "AttachRolePolicy", &[("RoleName", "all"), admin]).await.expect(200);
}

#[test]
fn a_revocation_ends_earlier_sessions_and_tokens_even_before_the_upgrade_is_finished() {
    for level in [11, 12] {
        let mut world = World::at_level(0, 1, 100, level);
        world.restart_with(0, Providers::new());
        let fixture = &world.fixtures[0];
        world.machines[0].run(async {
            prepare(fixture).await;
            add_role(fixture).await;
            let token = || format!("writers iat:{}", fixture.env.unix_millis() / 1000);
            let former = token();
            let anna = session(fixture, OPENID, &former).await;
            anna.add_key(fixture).await;
            let role = Keys::of_reply(sign_in(fixture, OPENID, &former, Some("all")).await);
            let chained = Keys::of_reply(role.assume(fixture, "all").await);
            let of_other_client = session(fixture, OPENID, &format!("{former} aud:other")).await;
            let others = [
                session(fixture, OPENID, &format!("{former} sub:otto")).await,
                session(fixture, LDAP, "any").await,
            ];
            let ended = [anna, role, chained, of_other_client];
            for keys in &ended {
                assert_eq!(may(fixture, keys).await, "write");
            }
            administer(fixture, json!({ "revoke": { "person": "id.example.com/anna" } })).await.expect(200);
            for role in [None, Some("all")] {
                let refusal = sign_in(fixture, OPENID, &former, role).await.expect(400);
                assert!(refusal.text().contains("was revoked"), "{}", refusal.text());
                let new = Keys::of_reply(sign_in(fixture, OPENID, &token(), role).await);
                assert_eq!(may(fixture, &new).await, "write");
            }
            for keys in &ended {
                assert_eq!(may(fixture, keys).await, "InvalidAccessKeyId");
            }
            for keys in &others {
                assert_eq!(may(fixture, keys).await, "write");
            }
        });
    }
}

#[test]
fn a_user_of_the_directory_without_keys_can_be_revoked() {
    with_people(|fixture, directory| async move {
        let revoke = async |name: &str| administer(&fixture, json!({ "revoke": { "person": name } })).await;
        let first = session(&fixture, LDAP, "any").await;
        revoke("anna").await.expect(200);
        let second = session(&fixture, LDAP, "any").await;
        assert_eq!(may(&fixture, &first).await, "InvalidAccessKeyId");
        assert_eq!(may(&fixture, &second).await, "write");
        directory.set(Ok(None));
        revoke("anna").await.expect(404);
        revoke("UID=Anna, DC=org").await.expect(200);
        assert_eq!(may(&fixture, &second).await, "InvalidAccessKeyId");
    });
}

#[test]
fn signing_out_ends_one_session_and_those_that_it_has_started() {
    with_people(|fixture, _| async move {
        add_role(&fixture).await;
        let sign_out = async |keys: &Keys| keys.client(&fixture).await.post(SIGN_OUT_PATH, "").await;
        let of_root =
            async || Keys::of_reply(fixture.client().await.query("sts", "GetSessionToken", &[]).await);
        let first = of_root().await;
        let other = of_root().await;
        let child = Keys::of_reply(first.assume(&fixture, "all").await);
        let grandchild = Keys::of_reply(child.assume(&fixture, "all").await);
        let anna = session(&fixture, OPENID, "writers").await;
        let key = anna.add_key(&fixture).await;
        for refused in [&child, &key] {
            sign_out(refused).await.expect(400);
            assert_eq!(may(&fixture, refused).await, "write");
        }
        for keys in [&first, &anna] {
            sign_out(keys).await.expect(204);
        }
        for keys in [&first, &child, &grandchild, &anna] {
            assert_eq!(may(&fixture, keys).await, "InvalidAccessKeyId");
        }
        for keys in [&other, &key, &session(&fixture, OPENID, "writers").await] {
            assert_eq!(may(&fixture, keys).await, "write");
        }
    });
}

#[test]
fn signing_out_stores_nothing_before_the_upgrade_is_finished() {
    let mut world = World::at_level(0, 1, 100, 11);
    world.restart_with(0, Providers::new());
    let fixture = &world.fixtures[0];
    world.machines[0].run(async {
        prepare(fixture).await;
        let anna = session(fixture, OPENID, "writers").await;
        let refusal = anna.client(fixture).await.post(SIGN_OUT_PATH, "").await;
        assert!(refusal.expect(409).text().contains("upgrade finish"));
        assert_eq!(may(fixture, &anna).await, "write");
    });
}

#[test]
fn keys_limited_sessions_and_roles_make_no_keys() {
    with_people(|fixture, _| async move {
        add_role(&fixture).await;
        let anna = session(&fixture, OPENID, "admins").await;
        let key = anna.add_key(&fixture).await;
        let policy = "&PolicyArns.member.1.arn=arn:aws:iam::aws:policy/consoleAdmin";
        let limited = Keys::of_reply(sign_in_with(&fixture, OPENID, "admins", policy).await);
        let role = Keys::of_reply(sign_in(&fixture, OPENID, "admins", Some("all")).await);
        let new_secret = json!({ "accessKey": key.access }).to_string();
        for other in [&key, &limited, &role] {
            ask(&fixture, other, json!({ "addKey": {} })).await.expect(403);
            other.client(&fixture).await.post(SECRET_KEY_PATH, new_secret.clone()).await.expect(403);
        }
        key.sts(&fixture, "GetSessionToken", &[]).await.expect(403);
        key.assume(&fixture, "all").await.expect(403);
        anna.client(&fixture).await.post(SECRET_KEY_PATH, new_secret).await.expect(200);
    });
}

#[test]
fn a_key_belongs_to_nobody_else_with_the_same_name() {
    with_people(|fixture, _| async move {
        let anna = session(&fixture, OPENID, "writers").await;
        let key = anna.add_key(&fixture).await;
        let reply = ask(&fixture, &anna, json!({ "addKey": { "policy": allow("s3:GetObject", "*") } })).await;
        let narrow = Keys::of_json(&serde_json::from_slice(&reply.expect(200).body).unwrap());
        assert_eq!(may(&fixture, &narrow).await, "read");
        let remove = json!({ "removeKey": { "accessKey": key.access } });
        for other in
            [session(&fixture, LDAP, "any").await, session(&fixture, OPENID, "writers sub:otto").await]
        {
            assert!(listed(&fixture, &other).await.is_empty());
            ask(&fixture, &other, remove.clone()).await.expect(403);
        }
        ask(&fixture, &narrow, remove.clone()).await.expect(403);
        for name in ["anna", "id.example.com/anna"] {
            let mut namesake = user(&fixture, name, &["readwrite"]).await;
            let parameters = [("AccessKeyId", key.access.as_str()), ("SelfService", "true")];
            if name == "anna" {
                namesake.query("iam", "DeleteAccessKey", &parameters).await.expect(404);
            }
            identities(&fixture, json!({ "removeUser": { "name": name } })).await;
        }
        assert_eq!(listed(&fixture, &key).await.len(), 2);
        ask(&fixture, &anna, remove).await.expect(204);
        assert_eq!(listed(&fixture, &anna).await, [narrow.access]);
    });
}

#[test]
fn a_revocation_removes_the_keys_of_one_person_and_outlasts_the_session() {
    with_people(|fixture, _| async move {
        let anna = session(&fixture, OPENID, "writers").await;
        let of_other_client = session(&fixture, OPENID, "writers aud:other").await.add_key(&fixture).await;
        let keys = [anna.add_key(&fixture).await, anna.add_key(&fixture).await, of_other_client];
        let of_otto = session(&fixture, OPENID, "writers sub:otto").await.add_key(&fixture).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        let revoke = json!({ "revoke": { "person": "id.example.com/anna" } });
        of_otto.client(&fixture).await.post(SSO_KEYS_PATH, revoke.to_string()).await.expect(403);
        administer(&fixture, revoke).await.expect(200);
        for key in &keys {
            assert_eq!(may(&fixture, key).await, "InvalidAccessKeyId");
        }
        assert_eq!(may(&fixture, &of_otto).await, "write");
        ask(&fixture, &anna, json!({ "addKey": {} })).await.expect(403);
        let anna = session(&fixture, OPENID, "writers").await;
        let key = anna.add_key(&fixture).await;

        administer(&fixture, json!({ "allow": { "isAllowed": false } })).await.expect(204);
        assert!(
            ask(&fixture, &anna, json!({ "addKey": {} })).await.expect(400).text().contains("key sso allow")
        );
        assert_eq!(may(&fixture, &key).await, "write");
    });
}

#[test]
fn keys_their_rights_and_their_revocation_reach_other_sites() {
    for seed in 0..3 {
        let mut world = World::joined(seed, 2, 100);
        (0..2).for_each(|site| world.restart_with(site, Providers::new()));
        let add_key = |site: usize, token: &str| {
            let fixture = &world.fixtures[site];
            let created = async { session(fixture, OPENID, token).await.add_key(fixture).await };
            world.simulation.node("client").run(0, |_| created)
        };
        let everywhere = |key: &Keys, expected: &str| {
            for fixture in &world.fixtures {
                assert_eq!(
                    world.simulation.node("client").run(0, |_| may(fixture, key)),
                    expected,
                    "seed {seed}"
                );
            }
        };
        world.machines[0].run(prepare(&world.fixtures[0]));
        world.settle(0..2);

        // Anna signs in at both sites for the first time while they are disconnected.
        world.isolate(0);
        let mut keys = vec![add_key(0, "writers"), add_key(1, "writers")];
        world.settle(0..2);
        keys.iter().for_each(|key| everywhere(key, "write"));
        keys.push(add_key(1, "readers"));
        world.settle(0..2);
        keys.iter().for_each(|key| everywhere(key, "read"));

        world.isolate(0);
        keys.push(add_key(1, "readers"));
        let signed_in = session(&world.fixtures[1], OPENID, "readers");
        let signed_in = world.simulation.node("client").run(0, |_| signed_in);
        world.wait(1000);
        let revoke = json!({ "revoke": { "person": "id.example.com/anna" } });
        world.send(0, Request::new("POST", SSO_KEYS_PATH).body(revoke.to_string())).expect(200);
        world.settle(0..2);
        keys.iter().for_each(|key| everywhere(key, "InvalidAccessKeyId"));
        let access = world.simulation.node("client").run(0, |_| may(&world.fixtures[1], &signed_in));
        assert_eq!(access, "InvalidAccessKeyId", "seed {seed}");
    }
}
