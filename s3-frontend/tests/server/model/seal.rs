//! The deployment key encrypts the stored secrets if the disks reveal the deployment's secret.

use super::run::{Run, USER_SECRET, admin, json_of};
use super::secret::{connect, restart, send};
use crate::client::{Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use buckets_admin_api::{
    IDENTITIES_PATH, LINKS_PATH, LinkInfo, RENEW_SECRETS_PATH, REPLACE_DEPLOYMENT_KEY_PATH,
    REPLACE_SECRET_PATH, STORED_SECRETS_PATH, StoredSecrets, TOPOLOGY_PATH,
};
use buckets_engine::api::{IdentityChange, ObjectError, SealState};
use buckets_engine::encryption::{GivenMasterKeys, MasterKeys};
use buckets_engine::object::store::Store;
use buckets_env::sim::sweep;
use buckets_identity::link::Link;
use buckets_identity::{SessionKey, get};
use buckets_ring::plan::Change;
use buckets_s3_core::server::RootKey;
use bytes::Bytes;
use serde_json::json;
use std::sync::Arc;

const ROOT: (&str, &str) = (ACCESS_KEY, SECRET_KEY);
const ALL: [usize; 3] = [0, 1, 2];
const OWN_KEY: u8 = 9;

fn master_keys(byte: u8) -> MasterKeys {
    MasterKeys::new(vec![[byte; 32]]).unwrap()
}

fn start(seed: u64, level: u16) -> Run {
    let setup = format!("sites=1 nodes=3 disks=1 partitions=1 level={level} day=3600 buckets=plain");
    Run::start(seed, &setup.parse().unwrap(), false)
}

fn restart_with_key(run: &mut Run, nodes: &[usize], byte: u8) {
    run.sites[0].keep_secret_on_disks(Arc::new(master_keys(byte).into()));
    restart(run, nodes);
}

fn new_user(name: &str) -> Request {
    let user = json!({ "name": name, "secretKey": USER_SECRET, "policies": ["readwrite"] });
    admin(IDENTITIES_PATH, json!({ "addUser": user }))
}

/// Creates the user `old`, an object and a link of root, and returns the link.
fn fill(run: &Run) -> LinkInfo {
    send(run, 0, ROOT, &new_user("old")).expect(200);
    send(run, 0, ROOT, &Request::new("PUT", "/files")).expect(200);
    send(run, 0, ROOT, &Request::new("PUT", "/files/a").body("content")).expect(200);
    json_of(send(run, 1, ROOT, &admin(LINKS_PATH, json!({ "bucket": "files", "key": "a" }))))
}

fn visit(link: &LinkInfo) -> Request {
    Request::new("GET", link.path.as_deref().unwrap())
}

fn read() -> Request {
    Request::new("GET", "/files/a")
}

/// Unlike [`send`], also returns a status 503.
fn send_once(run: &Run, node: usize, keys: (&str, &str), request: Request) -> Reply {
    let mut client = connect(run, node, keys);
    run.simulation.node("client").run(0, |_| client.send(request))
}

fn start_session(run: &Run) -> [String; 3] {
    let mut client = connect(run, 0, ROOT);
    let reply =
        run.simulation.node("client").run(0, |_| client.query("sts", "GetSessionToken", &[])).expect(200);
    ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| reply.element(name).unwrap())
}

fn send_in_session(
    run: &Run,
    node: usize,
    [access_key, secret_key, token]: &[String; 3],
    request: Request,
) -> Reply {
    let mut client = connect(run, node, (access_key, secret_key));
    client.session_token = Some(token.clone());
    run.simulation.node("client").run(0, |_| client.send(request))
}

fn store(run: &Run, node: usize) -> Store {
    run.sites[0].nodes[node].store().unwrap()
}

fn record(run: &Run, name: &str) -> Option<Bytes> {
    store(run, 0).newer_identities(&Arc::default()).unwrap().get(name).cloned()
}

fn exposed(run: &Run) -> Vec<String> {
    let secrets: StoredSecrets = json_of(send(run, 0, ROOT, &Request::new("GET", STORED_SECRETS_PATH)));
    assert!(secrets.is_protected && secrets.lost.is_empty(), "{secrets:?}");
    secrets.exposed.into_iter().map(|secret| secret.name).collect()
}

#[test]
fn every_secret_survives_the_switch_although_commands_compete_and_nodes_crash() {
    let renew = Request::new("POST", RENEW_SECRETS_PATH);
    let replace_key = Request::new("POST", REPLACE_DEPLOYMENT_KEY_PATH);
    sweep(0..24, |seed| {
        let mut run = start(seed, 13);
        let link = fill(&run);
        let former_record = record(&run, "key/old");
        restart_with_key(&mut run, &ALL, OWN_KEY);
        assert_eq!(store(&run, 0).seal_state(), SealState::Due);
        let client = run.simulation.node("client");
        let env = client.env(0);
        let below = |limit: u64| env.random_u64() % limit;

        let mut users = vec!["old".to_owned()];
        for round in 0..4 {
            let mut connections = Vec::new();
            for turn in 0..6 {
                let request = match (turn, below(4)) {
                    (0, 0) if round > 0 => replace_key.clone(),
                    (0, _) | (_, 0) => renew.clone(),
                    _ => {
                        users.push(format!("user{round}{turn}"));
                        new_user(users.last().unwrap())
                    }
                };
                let mut sender = connect(&run, below(3) as usize, ROOT);
                let bytes = [sender.sign(&request).head, request.body].concat();
                client.run(0, async |_| sender.stream.write_all(&bytes).await.unwrap());
                connections.push(sender);
                run.wait(below(1 + 4 * (seed % 4)));
            }
            run.wait(below(1 + 20 * (seed % 3)));
            let crashed = 1 + below(7);
            restart(&mut run, &Vec::from_iter(ALL.into_iter().filter(|node| crashed & (1 << node) != 0)));
            // The commands that have survived the crash end in this time.
            run.wait(30_000);
            users.retain(|user| record(&run, &format!("key/{user}")).is_some());
            for node in ALL {
                send(&run, node, ROOT, &visit(&link)).expect(200);
                users
                    .iter()
                    .for_each(|user| drop(send(&run, node, (user, USER_SECRET), &read()).expect(200)));
            }
        }

        send(&run, below(3) as usize, ROOT, &renew).expect(200);
        restart(&mut run, &ALL);
        assert_eq!(store(&run, 0).seal_state(), SealState::UnderKey);
        let exposed = exposed(&run);
        assert!(exposed.contains(&"old".to_owned()) && exposed.contains(&link.name), "{exposed:?}");
        users.iter().for_each(|user| drop(send(&run, 1, (user, USER_SECRET), &read()).expect(200)));

        let name = "key/old".to_owned();
        let present = record(&run, "key/old");
        let change = IdentityChange { name, present, next: former_record, needs_no_buckets_of: None };
        run.call_node(0, 0, async |store| store.change_identities(vec![change]).await).unwrap();
        send(&run, 0, ("old", USER_SECRET), &read()).expect_error(403, "InvalidAccessKeyId");
    });
}

#[test]
fn a_secret_that_was_encrypted_before_the_switch_is_not_stored_after_it() {
    let mut run = start(0, 13);
    fill(&run);
    restart_with_key(&mut run, &ALL, OWN_KEY);
    let sealer = run.call_node(0, 1, async |store| Ok(store.sealer().await)).unwrap();
    let next = Some(sealer.encrypt("late", USER_SECRET));
    send(&run, 0, ROOT, &Request::new("POST", RENEW_SECRETS_PATH)).expect(200);
    let change = IdentityChange { name: "late".to_owned(), present: None, next, needs_no_buckets_of: None };
    let committed = run.call_node(0, 1, async |_| Ok(sealer.commit(vec![change]).await));
    assert_eq!(committed, Ok(Err(ObjectError::OperationAborted)));
}

#[test]
fn the_switch_waits_for_the_format_level_and_for_the_key_on_every_node() {
    let renew = Request::new("POST", RENEW_SECRETS_PATH);
    let mut run = start(0, 12);
    fill(&run);
    let session = start_session(&run);
    restart_with_key(&mut run, &ALL, OWN_KEY);
    send(&run, 0, ROOT, &renew).expect(200);
    assert_eq!((record(&run, "seal"), record(&run, "seal/only-secrets")), (None, None));

    run.call_node(0, 0, async |store| store.change_topology(Change::RaiseLevel { level: 13 }).await).unwrap();
    restart_with_key(&mut run, &[2], 1);
    let refusal = send(&run, 0, ROOT, &renew).expect(409).text();
    assert!(refusal.contains("node site0-node2:9100 does not have the master key"), "{refusal}");
    assert_eq!(record(&run, "seal"), None);
    send_in_session(&run, 2, &session, read()).expect(200);

    restart_with_key(&mut run, &[2], OWN_KEY);
    send(&run, 0, ROOT, &renew).expect(200);
    send_in_session(&run, 2, &session, read()).expect_error(400, "InvalidToken");
    assert_eq!(exposed(&run).len(), 2);
    let new_secret = json!({ "accessKey": "old" });
    send(&run, 0, ROOT, &admin("/buckets/admin/v1/keys/secret", new_secret)).expect(200);
    assert_eq!(exposed(&run).len(), 1);
}

#[test]
fn a_new_deployment_begins_with_the_key_and_a_node_without_it_recovers() {
    let mut run = start(0, 13);
    restart_with_key(&mut run, &ALL, OWN_KEY);
    let link = fill(&run);
    let session = start_session(&run);
    assert_eq!(exposed(&run), [""; 0]);
    assert!(!store(&run, 0).uses_encryption());

    let awaited = Arc::new(GivenMasterKeys::default());
    run.sites[0].keep_secret_on_disks(awaited.clone());
    restart(&mut run, &ALL);
    send(&run, 0, ROOT, &read()).expect(200);
    for refused in [
        send_once(&run, 0, ("old", USER_SECRET), read()),
        send_once(&run, 0, ROOT, new_user("new")),
        send_in_session(&run, 0, &session, read()),
    ] {
        let text = refused.expect(503).text();
        assert!(text.contains("until its key service provides the master key"), "{text}");
    }
    send_once(&run, 0, ROOT, visit(&link)).expect(503);
    assert_eq!(record(&run, "key/new"), None);

    awaited.set(master_keys(OWN_KEY));
    send_once(&run, 0, ("old", USER_SECRET), read()).expect(200);
    send_once(&run, 0, ROOT, visit(&link)).expect(200);
    send_in_session(&run, 0, &session, read()).expect(200);
    let encrypted = Request::new("PUT", "/files/b").header("x-amz-server-side-encryption", "AES256");
    send(&run, 1, ROOT, &encrypted).expect(200);
    assert!(store(&run, 0).uses_encryption());

    for path in [REPLACE_DEPLOYMENT_KEY_PATH, REPLACE_SECRET_PATH] {
        let session = start_session(&run);
        let before = record(&run, "key/old");
        send(&run, 1, ROOT, &Request::new("POST", path)).expect(200);
        assert_eq!(record(&run, "key/old") != before, path == REPLACE_DEPLOYMENT_KEY_PATH);
        send_in_session(&run, 0, &session, read()).expect_error(400, "InvalidToken");
        send(&run, 2, ("old", USER_SECRET), &read()).expect(200);
    }
    assert_eq!(exposed(&run), [""; 0]);
}

#[test]
fn no_quick_hash_of_roots_secret_key_stays_stored_after_the_upgrade() {
    let root = RootKey { access_key: ACCESS_KEY.to_owned(), secret_key: SECRET_KEY.to_owned() };
    let run = start(0, 12);
    let new_link = || admin(LINKS_PATH, json!({ "bucket": "files", "key": "a" }));
    let has_quick_hash = |token_or_proof: &str| {
        let store = store(&run, 0);
        let records = store.newer_identities(&Arc::default()).unwrap();
        let key = SessionKey::load(&records, |name, sealed| store.decrypt_secret(name, sealed)).unwrap();
        match key.open(token_or_proof) {
            Some(session) => session.root_secret.is_some(),
            None => token_or_proof.contains(&root.fingerprint().to_string()),
        }
    };
    let proof_of = |link: &LinkInfo| {
        let store = store(&run, 0);
        let stored: Link = get(&store.newer_identities(&Arc::default()).unwrap(), &link.name).unwrap();
        stored.secrets(&link.name, |name, sealed| store.decrypt_secret(name, sealed)).unwrap().proof
    };
    let mut links = vec![fill(&run)];
    let mut client = connect(&run, 0, ROOT);
    let policy =
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}"#;
    let limited = [("Policy", policy)];
    let reply =
        run.simulation.node("client").run(0, |_| client.query("sts", "AssumeRole", &limited)).expect(200);
    let session = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| reply.element(name).unwrap());
    links.push(json_of(send_in_session(&run, 0, &session, new_link())));
    // The last release has to understand these proofs.
    assert!(links.iter().all(|link| has_quick_hash(&proof_of(link))));

    run.call_node(0, 0, async |store| store.change_topology(Change::RaiseLevel { level: 13 }).await).unwrap();
    send(&run, 1, ROOT, &admin(TOPOLOGY_PATH, json!({ "finishUpgrade": {} }))).expect(200);
    links.push(json_of(send(&run, 0, ROOT, &new_link())));
    links.push(json_of(send_in_session(&run, 0, &session, new_link())));
    for link in &links {
        assert!(!has_quick_hash(&proof_of(link)), "{}", link.name);
        send(&run, 2, ROOT, &visit(link)).expect(200);
    }
    let session = start_session(&run);
    assert!(!has_quick_hash(&session[2]));
    send_in_session(&run, 2, &session, read()).expect(200);
}
