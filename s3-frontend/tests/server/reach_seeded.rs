//! The reports of access and `access check` agree with real requests, under random policies, tags, ACLs and links.

use crate::access::{IDENTITIES, account, identities, policy_of, put_policy, user};
use crate::access_check::check;
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, VERSIONED, with_options};
use crate::reach::{covers, report};
use crate::sts::trust;
use buckets_admin_api::{AccessAnswer, AccessEntry, AccessHolder, LINKS_PATH, LinkInfo};
use buckets_s3_core::server::Options;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;

const OWN: &str = "000000000000";
const KEYS: [&str; 5] = ["a/1", "a/2.jpg", "b/1", "home/alice/1", "home/bob/1"];
const FOLDERS: [&str; 3] = ["", "a/", "home/"];
const REFERERS: [&str; 2] = ["a", "b"];
const ROUNDS: usize = 5;

/// Somebody who sends real requests.
#[derive(Debug)]
struct Sender {
    /// The access key, the secret key and the session token. `None` for unsigned requests.
    keys: Option<(String, String, Option<String>)>,
    /// The entries of a report that must account for the sender's requests, besides the entry for anybody.
    entries: Vec<(AccessHolder, String)>,
    /// The entry whose grants without limits the sender certainly has.
    own_entry: Option<AccessHolder>,
    /// The account and the name by which `access check` knows the sender. It knows no roles.
    user: Option<(String, &'static str)>,
}

impl Sender {
    async fn send(&self, fixture: &Fixture, method: &str, target: &str, referer: &str, body: &str) -> Reply {
        let Some((access_key, secret_key, token)) = &self.keys else {
            let mut client = fixture.client().await;
            let head = format!(
                "{method} {target} HTTP/1.1\r\nHost: h\r\nReferer: {referer}\r\nContent-Length: 0\r\n\r\n"
            );
            client.write(head).await;
            return client.reply(method).await;
        };
        let mut client = fixture.client_of(access_key, secret_key).await;
        client.session_token = token.clone();
        client.send(Request::new(method, target).header("referer", referer).body(body.to_owned())).await
    }

    fn is_foreign(&self) -> bool {
        self.keys.is_none() || self.entries.iter().any(|(kind, _)| *kind == AccessHolder::Account)
    }
}

/// A real request, and whether it was allowed.
#[derive(Debug)]
struct Outcome {
    /// The key of the object, or the prefix of the listing.
    key: &'static str,
    referer: &'static str,
    is_allowed: bool,
}

fn pick<'a, T>(fixture: &Fixture, choices: &'a [T]) -> &'a T {
    &choices[(fixture.env.random_u64() % choices.len() as u64) as usize]
}

/// Returns a random policy: for the bucket if there are `principals` to choose from, and otherwise for an identity.
fn random_policy(fixture: &Fixture, principals: &[Value]) -> String {
    let actions = [
        json!("s3:*"),
        json!("s3:GetObject"),
        json!(["s3:Get*", "s3:ListBucket"]),
        json!(["s3:PutObject", "s3:DeleteObjectVersion"]),
        json!("s3:Put*"),
        json!("*"),
        json!(["s3:GetObject", "s3:ListBucket", "buckets:CreateLink"]),
        json!("buckets:CreateLink"),
    ];
    let keys = [
        "*",
        "*",
        "a/*",
        "a/1",
        "?/1",
        "*.jpg",
        "home/*",
        "home/${aws:username}/*",
        "${aws:Referer}/*",
        "${s3:BucketTag/class}/*",
    ];
    let conditions = [
        json!({ "StringEquals": { "aws:Referer": "a" } }),
        json!({ "StringNotEquals": { "aws:Referer": "a" } }),
        json!({ "StringEquals": { "aws:username": "alice" } }),
        json!({ "StringNotEquals": { "aws:PrincipalAccount": OWN } }),
        json!({ "StringEquals": { "aws:PrincipalType": "User" } }),
        json!({ "StringLike": { "aws:userid": "*:me" } }),
        json!({ "Null": { "aws:PrincipalArn": "true" } }),
        json!({ "StringEquals": { "aws:ResourceTag/class": "a" } }),
        json!({ "StringNotEquals": { "s3:BucketTag/class": "a" } }),
        json!({ "StringEquals": { "s3:ExistingObjectTag/class": "a" } }),
        json!({ "StringLikeIfExists": { "s3:prefix": "a/*" } }),
    ];
    let mut statements = Vec::new();
    for number in 0..*pick(fixture, &[1, 2, 3, 5]) {
        let effect = if number == 0 { "Allow" } else { *pick(fixture, &["Allow", "Deny"]) };
        let mut statement = json!({ "Effect": effect });
        let element = |name: &str| format!("{}{name}", pick(fixture, &["", "", "", "Not"]));
        statement[element("Action")] = pick(fixture, &actions).clone();
        let buckets: &[&str] =
            if principals.is_empty() { &["bucket", "bucket", "buck*", "*", "other"] } else { &["bucket"] };
        let bucket = format!("arn:aws:s3:::{}", pick(fixture, buckets));
        let mut resources = vec![format!("{bucket}/{}", pick(fixture, &keys))];
        if *pick(fixture, &[true, true, false]) {
            resources.push(bucket);
        }
        if principals.is_empty() && *pick(fixture, &[true, false, false, false, false]) {
            resources = vec![(*pick(fixture, &["*", "arn:aws:s3:*:*:bucket/a/*"])).to_owned()];
        }
        statement[element("Resource")] = json!(resources);
        if !principals.is_empty() {
            let name = if effect == "Deny" { element("Principal") } else { "Principal".to_owned() };
            statement[name] = pick(fixture, principals).clone();
        }
        if *pick(fixture, &[true, false, false]) {
            statement["Condition"] = pick(fixture, &conditions).clone();
        }
        statements.push(statement);
    }
    policy_of(statements)
}

/// Creates the role `worker` with the policy `policy_arn`, and returns the keys of its session `me`.
async fn role_session(
    root: &mut Client,
    account: &str,
    policy_arn: &str,
) -> (String, String, Option<String>) {
    let create = [("RoleName", "worker"), ("AssumeRolePolicyDocument", &trust(account))];
    root.query("iam", "CreateRole", &create).await.expect(200);
    root.query("iam", "AttachRolePolicy", &[("RoleName", "worker"), ("PolicyArn", policy_arn)])
        .await
        .expect(200);
    let role = format!("arn:aws:iam::{account}:role/worker");
    let session =
        root.query("sts", "AssumeRole", &[("RoleArn", &role), ("RoleSessionName", "me")]).await.expect(200);
    let element = |name: &str| session.element(name).unwrap();
    (element("AccessKeyId"), element("SecretAccessKey"), Some(element("SessionToken")))
}

/// A deployment with two users, a group and a role, and another account with a user and a role.
struct World {
    fixture: Fixture,
    has_acls: bool,
    tenant: String,
    /// The first sender signs nothing.
    senders: Vec<Sender>,
    /// The principals that bucket policies can name.
    principals: Vec<Value>,
    /// What the present round has drawn, for the message of a failure.
    drawn: Vec<String>,
    /// The links of this round and the previous one.
    links: Vec<LinkInfo>,
    /// The kinds of results that have occurred.
    seen: BTreeSet<String>,
}

impl World {
    async fn new(fixture: Fixture, has_acls: bool) -> World {
        let mut root = fixture.client().await;
        let ownership = if has_acls { "ObjectWriter" } else { "BucketOwnerEnforced" };
        root.send(Request::new("PUT", "/bucket").header("x-amz-object-ownership", ownership))
            .await
            .expect(200);
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        for key in KEYS {
            root.put(&format!("/bucket/{key}"), "").await.expect(200);
        }
        let reading = json!([{ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" }]);
        for name in ["alice", "staff", "worker"] {
            put_policy(&fixture, name, &reading).await;
        }
        user(&fixture, "alice", &["alice"]).await;
        user(&fixture, "bob", &[]).await;
        identities(&fixture, json!({ "addToGroup": { "group": "staff", "users": ["bob"] } })).await;
        let arn = |name: &str| format!("arn:aws:iam::{OWN}:{name}");
        let attach = [("GroupName", "staff"), ("PolicyArn", &arn("policy/staff"))];
        root.query("iam", "AttachGroupPolicy", &attach).await.expect(200);
        let worker = role_session(&mut root, OWN, &arn("policy/worker")).await;

        let (tenant, mut of_tenant) = account(&fixture, "tenant").await;
        let put = json!({ "putPolicy": { "account": tenant, "name": "carol", "text": policy_of(&reading) } });
        identities(&fixture, put).await;
        let add = json!({ "addUser": { "account": tenant, "name": "carol", "policies": ["carol"] } });
        let carol = identities(&fixture, add).await;
        let of_carol = |name: &str| carol[name].as_str().unwrap().to_owned();
        let foreign_worker =
            role_session(&mut of_tenant, &tenant, "arn:aws:iam::aws:policy/AmazonS3FullAccess").await;

        let own_user = |name: &'static str| Sender {
            keys: Some((name.to_owned(), "secret-of-user".to_owned(), None)),
            entries: vec![(AccessHolder::User, name.to_owned())],
            own_entry: Some(AccessHolder::User),
            user: Some((OWN.to_owned(), name)),
        };
        let foreign =
            vec![(AccessHolder::AnyAccount, String::new()), (AccessHolder::Account, tenant.clone())];
        let senders = vec![
            Sender {
                keys: None,
                entries: vec![(AccessHolder::Anybody, String::new())],
                own_entry: Some(AccessHolder::Anybody),
                user: Some((OWN.to_owned(), "")),
            },
            own_user("alice"),
            own_user("bob"),
            Sender {
                keys: Some(worker),
                entries: vec![(AccessHolder::Role, "worker".to_owned())],
                own_entry: Some(AccessHolder::Role),
                user: None,
            },
            Sender {
                keys: Some((of_carol("accessKey"), of_carol("secretKey"), None)),
                entries: foreign.clone(),
                own_entry: None,
                user: Some((tenant.clone(), "carol")),
            },
            Sender {
                keys: Some(foreign_worker),
                entries: foreign,
                own_entry: Some(AccessHolder::Account),
                user: None,
            },
        ];
        let named = [
            "*".to_owned(),
            "*".to_owned(),
            OWN.to_owned(),
            arn("user/alice"),
            arn("role/worker"),
            format!("arn:aws:sts::{OWN}:assumed-role/worker/me"),
            format!("arn:aws:iam::{tenant}:user/carol"),
            format!("arn:aws:iam::{tenant}:role/worker"),
            tenant.clone(),
        ];
        let principals = named.iter().map(|name| json!({ "AWS": name })).collect();
        let (drawn, links, seen) = Default::default();
        World { fixture, has_acls, tenant, senders, principals, drawn, links, seen }
    }

    /// Draws the tags, the access control lists and the policies of a round.
    async fn draw(&mut self) {
        let fixture = &self.fixture;
        let mut root = fixture.client().await;
        self.drawn.clear();
        // The policy of the previous round may deny these changes.
        root.delete("/bucket?policy").await.expect(204);
        let class = *pick(fixture, &["a", "b"]);
        let tagging =
            format!("<Tagging><TagSet><Tag><Key>class</Key><Value>{class}</Value></Tag></TagSet></Tagging>");
        root.put("/bucket?tagging", tagging).await.expect(204);
        self.drawn.push(format!("the bucket has the class {class}"));
        let acls = ["private", "public-read", "public-read-write", "authenticated-read"];
        for key in KEYS {
            let class = *pick(fixture, &["a", "b"]);
            let acl = if self.has_acls { *pick(fixture, &acls) } else { "private" };
            // With ACLs, an object that stays may belong to the other account, which has uploaded it.
            if *pick(fixture, &[true, false]) {
                let put = Request::new("PUT", &format!("/bucket/{key}")).header("x-amz-acl", acl);
                root.send(put.header("x-amz-tagging", &format!("class={class}"))).await.expect(200);
                self.drawn.push(format!("{key}: {acl}, class {class}"));
            }
        }
        if self.has_acls {
            let acl = *pick(fixture, &acls);
            root.send(Request::new("PUT", "/bucket?acl").header("x-amz-acl", acl)).await.expect(200);
            self.drawn.push(format!("the bucket is {acl}"));
        }
        // The server refuses some random policies, such as those with a restriction that has no effect.
        for name in ["alice", "staff", "worker", "carol", "bucket"] {
            loop {
                let is_of_bucket = name == "bucket";
                let text =
                    random_policy(fixture, if is_of_bucket { self.principals.as_slice() } else { &[] });
                let reply = if is_of_bucket {
                    root.put("/bucket?policy", text.as_str()).await
                } else {
                    let account = if name == "carol" { self.tenant.as_str() } else { OWN };
                    let put = json!({ "putPolicy": { "account": account, "name": name, "text": text } });
                    root.post(IDENTITIES, put.to_string()).await
                };
                if reply.status < 300 {
                    self.drawn.push(format!("{name}: {text}"));
                    break;
                }
                assert_eq!(reply.status, 400, "{}", reply.text());
            }
        }
    }

    /// Sends the requests with `action` of one sender: for each key or prefix, and with each referer.
    async fn try_all(&self, sender: &Sender, action: &str) -> Vec<Outcome> {
        let keys: &[&str] = match action {
            "s3:ListBucket" => &FOLDERS,
            "s3:PutLifecycleConfiguration" => &[""],
            _ => &KEYS,
        };
        let mut outcomes = Vec::new();
        for &key in keys {
            let (method, target) = match action {
                "s3:ListBucket" => ("GET", format!("/bucket?prefix={}", key.replace('/', "%2F"))),
                "s3:PutLifecycleConfiguration" => ("DELETE", "/bucket?lifecycle".to_owned()),
                "s3:GetObject" => ("GET", format!("/bucket/{key}")),
                "s3:GetObjectTagging" => ("GET", format!("/bucket/{key}?tagging")),
                "s3:DeleteObjectVersion" => ("DELETE", format!("/bucket/{key}?versionId=null")),
                _ => ("PUT", format!("/bucket/{key}")),
            };
            for referer in REFERERS {
                let reply = sender.send(&self.fixture, method, &target, referer, "").await;
                assert!(reply.status < 300 || reply.status == 403, "{method} {target}: {}", reply.text());
                outcomes.push(Outcome { key, referer, is_allowed: reply.status < 300 });
            }
        }
        outcomes
    }

    /// Every allowed request lies within a grant. A grant without limits in the sender's own entry is allowed.
    fn compare_report(&self, entries: &[AccessEntry], sender: &Sender, action: &str, outcomes: &[Outcome]) {
        // Within the bucket's account, a report leaves out minor actions.
        if action == "s3:GetObjectTagging" && !sender.is_foreign() {
            return;
        }
        for outcome in outcomes {
            let resource =
                if KEYS.contains(&outcome.key) { format!("bucket/{}", outcome.key) } else { "bucket".into() };
            let mut is_possible = false;
            let mut is_certain = false;
            for entry in entries {
                let is_named = sender.entries.contains(&(entry.kind, entry.name.clone()));
                for grant in entry.grants.iter().filter(|grant| covers(grant, action, &resource)) {
                    is_possible |= is_named || entry.kind == AccessHolder::Anybody;
                    // With ACLs, a bucket policy does not hold for the objects of other accounts.
                    is_certain |= is_named
                        && sender.own_entry == Some(entry.kind)
                        && !self.has_acls
                        && grant.limits.is_empty()
                        && !grant.resource.contains('$');
                }
            }
            assert!(
                if outcome.is_allowed { is_possible } else { !is_certain },
                "{sender:?} {action} {outcome:?}\n{:#?}\n{entries:#?}",
                self.drawn
            );
        }
    }

    /// Asks `access check` about the bucket, its folders and its objects, and returns the kinds of its answers.
    /// After a no, none of the `outcomes` in question is allowed, and after a yes each is.
    async fn compare_check(&self, sender: &Sender, action: &str, outcomes: &[Outcome]) -> Vec<String> {
        let Some((account, user)) = &sender.user else { return Vec::new() };
        let mut root = self.fixture.client().await;
        let mut seen = Vec::new();
        for key in FOLDERS.into_iter().chain(KEYS) {
            let referer = *pick(&self.fixture, &[None, Some("a"), Some("b")]);
            let is_inside = |other: &str| other == key || (FOLDERS.contains(&key) && other.starts_with(key));
            let meant: Vec<&Outcome> = outcomes
                .iter()
                .filter(|one| is_inside(one.key) && referer.is_none_or(|referer| referer == one.referer))
                .collect();
            if meant.is_empty() {
                continue;
            }
            let conditions = referer.map_or(json!({}), |referer| json!({ "aws:Referer": [referer] }));
            let resource = format!("bucket/{key}");
            let question = json!({ "account": account, "user": user, "action": action, "resource": resource, "conditions": conditions });
            let found = check(&mut root, &question).await;
            let is_true = match found.answer {
                AccessAnswer::Yes => meant.iter().all(|one| one.is_allowed),
                AccessAnswer::No => meant.iter().all(|one| !one.is_allowed),
                // A signed read of one object with a known referer leaves only a few of the drawn elements open.
                AccessAnswer::Depends
                    if action == "s3:GetObject" && KEYS.contains(&key) && referer.is_some() =>
                {
                    let open = ["s3:prefix", "${s3:BucketTag", "links", "NotResource"];
                    let texts = format!("{:?} {found:?}", self.drawn);
                    open.iter().any(|element| texts.contains(element))
                }
                AccessAnswer::Depends => !found.cases.is_empty(),
            };
            assert!(is_true, "{question}\n{found:#?}\n{meant:?}\n{:#?}", self.drawn);
            seen.push(format!("{action} {:?}", found.answer));
        }
        seen
    }

    /// Lets each sender try to create a link, and compares the result with `access check`.
    async fn add_links(&mut self) {
        for sender in &self.senders[1..] {
            let key = *pick(&self.fixture, &["a/1", "home/alice/1", "a/"]);
            let seconds = *pick(&self.fixture, &[0, 3600]);
            let referer = *pick(&self.fixture, &REFERERS);
            let new = json!({ "bucket": "bucket", "key": key, "expiresSeconds": seconds }).to_string();
            let reply = sender.send(&self.fixture, "POST", LINKS_PATH, referer, &new).await;
            assert!(reply.status < 500, "{new}: {}", reply.text());
            let is_allowed = reply.status == 200;
            if is_allowed {
                self.links.push(serde_json::from_slice(&reply.body).unwrap());
            }
            let outcomes = [Outcome { key, referer, is_allowed }];
            let seen = self.compare_check(sender, "buckets:CreateLink", &outcomes).await;
            self.seen.extend(seen);
        }
    }

    /// Visits each link. What a visitor gets lies within a grant of that link in both `reports`, and `access check`
    /// does not call it closed to unsigned requests.
    async fn visit_links(&mut self, reports: [&[AccessEntry]; 2]) {
        let mut root = self.fixture.client().await;
        for link in &self.links {
            let mut visits = vec![("s3:GetObject", link.key.as_str(), "")];
            if link.key == "a/" {
                visits = vec![("s3:ListBucket", "a/", ""), ("s3:GetObject", "a/2.jpg", "2.jpg")];
            }
            for ((action, key, more), referer) in
                visits.into_iter().flat_map(|visit| REFERERS.map(|one| (visit, one)))
            {
                let target = format!("{}{more}", link.path.as_deref().unwrap());
                let works =
                    self.senders[0].send(&self.fixture, "GET", &target, referer, "").await.status == 200;
                self.seen.insert(format!("a link works: {works}"));
                if !works {
                    continue;
                }
                let resource = format!("bucket/{key}");
                for entries in reports {
                    let mut grants = entries
                        .iter()
                        .filter(|entry| entry.name == link.name)
                        .flat_map(|entry| &entry.grants);
                    let is_reported = grants.any(|grant| covers(grant, action, &resource));
                    assert!(is_reported, "{target} {action} {key}\n{:#?}\n{entries:#?}", self.drawn);
                }
                let found = check(&mut root, &json!({ "action": action, "resource": resource })).await;
                assert_ne!(found.answer, AccessAnswer::No, "{target} {action} {key}\n{:#?}", self.drawn);
            }
        }
    }

    async fn run_round(&mut self) {
        self.draw().await;
        let former_links = self.links.len();
        self.add_links().await;
        let mut root = self.fixture.client().await;
        let entries = report(&mut root, Some("bucket")).await;
        let public = report(&mut root, None).await;
        let of_anybody =
            |entries: &[AccessEntry]| entries.iter().find(|one| one.kind == AccessHolder::Anybody).cloned();
        assert_eq!(of_anybody(&public), of_anybody(&entries), "{:#?}", self.drawn);
        self.visit_links([&entries, &public]).await;
        // Uploads come last, because they change the tags, the ACLs and the owners of the objects.
        for action in [
            "s3:GetObject",
            "s3:GetObjectTagging",
            "s3:ListBucket",
            "s3:PutLifecycleConfiguration",
            "s3:DeleteObjectVersion",
            "s3:PutObject",
        ] {
            for sender in &self.senders {
                let outcomes = self.try_all(sender, action).await;
                self.compare_report(&entries, sender, action, &outcomes);
                let seen = self.compare_check(sender, action, &outcomes).await;
                self.seen.extend(seen);
                self.seen
                    .extend(outcomes.iter().map(|one| format!("{:?} {}", sender.own_entry, one.is_allowed)));
            }
        }
        for link in self.links.drain(..former_links) {
            assert!(root.delete(&format!("{LINKS_PATH}?name={}", link.name)).await.status < 300);
        }
    }
}

/// To run more seeds, set `BUCKETS_SIM_SEEDS`.
#[test]
fn reports_and_checks_agree_with_real_requests() {
    let seen = &RefCell::new(String::new());
    let seeds = std::env::var("BUCKETS_SIM_SEEDS").map_or(4, |seeds| seeds.parse::<u64>().unwrap().max(4));
    for seed in 0..seeds {
        println!("seed {seed}");
        with_options(seed, Options::default(), |fixture| async move {
            let mut world = World::new(fixture, seed % 4 == 3).await;
            if seed % 2 == 0 {
                let abac = "<AbacStatus><Status>Enabled</Status></AbacStatus>";
                world.fixture.client().await.put("/bucket?abac", abac).await.expect(200);
            }
            for _ in 0..ROUNDS {
                world.run_round().await;
                seen.borrow_mut().push_str(&world.drawn.concat());
            }
            seen.borrow_mut().push_str(&format!("{:?}", world.seen));
        });
    }
    let drawn =
        ["Condition", "NotAction", "NotResource", "${aws:", "BucketTag", "ExistingObjectTag", "role/worker"];
    let answers = [
        "s3:GetObject Yes",
        "s3:GetObject No",
        "s3:GetObject Depends",
        "CreateLink No",
        "CreateLink Depends",
    ];
    let results =
        ["a link works: true", "a link works: false", "(Role) true", "(Account) true", "(Anybody) true"];
    for part in drawn.iter().chain(&answers).chain(&results) {
        assert!(seen.borrow().contains(part), "no round had {part}");
    }
}
