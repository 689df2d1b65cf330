//! Runs the cases in `data/`. In the two files of examples and in `evaluation.txt`, a case is a line
//! `PRINCIPAL ACTION RESOURCE KEY=VALUE... => DECISION`. It is decided by the policies between the preceding
//! title (`==`) and that line. The other files explain their format at the top.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use buckets_policy::{
    Action, ConditionKey, Decision, Document, Effort, Identity, IdentityKind, Policies, PolicyKind,
    PolicyRef, PolicyType, Principal, Reason, Request, Resource, StatementRef, builtin_policy, decide,
};
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};
use std::fmt::Write;
use std::sync::Arc;

const HOME_ACCOUNT: &str = "111122223333";

/// Returns the lines that are neither empty nor comments, with their line numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(text.lines().map(str::trim_end));
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Splits `WHAT => EXPECTED`.
fn case(line: &str) -> (&str, &str) {
    let (what, expected) = line.rsplit_once(" => ").unwrap_or_else(|| panic!("no => in {line}"));
    (what.trim(), expected.trim())
}

/// Splits a line after the JSON that it begins with.
fn leading_json(line: &str) -> (&str, &str) {
    let mut values = serde_json::Deserializer::from_str(line).into_iter::<IgnoredAny>();
    values.next().unwrap().unwrap();
    line.split_at(values.byte_offset())
}

#[derive(Default)]
struct Case {
    identity: Vec<Arc<Document>>,
    resource: Option<Document>,
    boundary: Option<Document>,
    session: Vec<Arc<Document>>,
    /// The groups of limiting policies. Here each group has exactly one policy.
    limits: Vec<Vec<Arc<Document>>>,
}

impl Case {
    /// Adds the policy `text`. `head` is the beginning of its first line, such as `bucket photos` in
    /// `bucket photos {`.
    fn add(&mut self, head: &str, text: &str) {
        let (kind, name) = head.split_once(' ').unwrap_or((head, ""));
        let parse = |kind| Document::parse(text, kind).unwrap_or_else(|error| panic!("{head}: {error}"));
        match kind {
            "identity" => self.identity.push(Arc::new(parse(PolicyKind::Identity))),
            "session" => self.session.push(Arc::new(parse(PolicyKind::Session))),
            "limit" => self.limits.push(vec![Arc::new(parse(PolicyKind::Session))]),
            "boundary" => self.boundary = Some(parse(PolicyKind::Identity)),
            "bucket" => self.resource = Some(parse(PolicyKind::Bucket(name))),
            "trust" => self.resource = Some(parse(PolicyKind::Trust)),
            _ => panic!("{head}"),
        }
    }

    /// Decides `PRINCIPAL ACTION RESOURCE KEY=VALUE...`.
    fn decide(&self, line: &str) -> Decision {
        let mut words = line.split_ascii_whitespace();
        let mut next = || words.next().unwrap_or_else(|| panic!("too short: {line}"));
        let principal = next();
        let action = next();
        let resource = next();
        let mut keys = Vec::new();
        let mut tags = Vec::new();
        let mut source_ip = "192.0.2.10";
        let mut is_tls = true;
        let mut time = "2024-07-01T10:00:00Z";
        for word in words {
            match word.split_once('=').unwrap_or_else(|| panic!("no value: {line}")) {
                ("aws:SourceIp", value) => source_ip = value,
                ("aws:SecureTransport", value) => is_tls = value == "true",
                ("aws:CurrentTime", value) => time = value,
                (key, value) => match key.strip_prefix("aws:PrincipalTag/") {
                    Some(tag) => tags.push((tag.to_owned(), value.to_owned())),
                    None => keys.push((ConditionKey::parse(key).unwrap(), value.to_owned())),
                },
            }
        }
        let (account, name) = principal.split_once(':').unwrap_or((HOME_ACCOUNT, principal));
        let identity;
        let principal = match name.split_once('/') {
            None if name == "anonymous" => Principal::Anonymous,
            Some(("service", name)) => Principal::Service(name),
            Some(("idp", name)) => Principal::Federated(name),
            _ => {
                identity = identity_named(account, name, tags);
                Principal::Identity(&identity)
            }
        };
        let resource = match resource.split_once('/') {
            _ if resource == "-" => Resource::Account,
            _ if resource.starts_with("arn:") => Resource::Arn(resource),
            Some((bucket, key)) => Resource::Object { bucket, key },
            None => Resource::Bucket(resource),
        };
        let request = Request {
            principal,
            action: Action::from_name(action).unwrap_or_else(|| panic!("no such action: {line}")),
            resource,
            resource_account: if matches!(resource, Resource::Account) { account } else { HOME_ACCOUNT },
            time_millis: buckets_text::date::parse_rfc3339(time).unwrap(),
            source_ip: Some(source_ip.parse().unwrap()),
            is_tls,
            context: &keys,
            effort: &Effort::default(),
        };
        let policies = Policies {
            identity: &self.identity,
            resource: self.resource.as_ref(),
            boundary: self.boundary.as_ref(),
            session: &self.session,
            limits: &self.limits,
        };
        decide(&request, &policies)
    }
}

/// Returns the identity for a name such as `root`, `user/alice`, `role/dev/anna` or `federated-user/alice`.
fn identity_named(account: &str, name: &str, tags: Vec<(String, String)>) -> Identity {
    let (kind, own_name) = name.split_once('/').unwrap_or((name, ""));
    let (kind, arn, source, id) = match kind {
        "root" => (IdentityKind::Root, format!("arn:aws:iam::{account}:root"), None, account.to_owned()),
        "user" => {
            (IdentityKind::User, format!("arn:aws:iam::{account}:{name}"), None, format!("AIDA{own_name}"))
        }
        "role" => {
            let (role, session) = own_name.split_once('/').unwrap();
            let source = (format!("arn:aws:iam::{account}:role/{role}"), format!("AROA{role}"));
            let arn = format!("arn:aws:sts::{account}:assumed-role/{role}/{session}");
            (IdentityKind::AssumedRole, arn, Some(source), format!("AROA{role}:{session}"))
        }
        "federated-user" => {
            let source = (format!("arn:aws:iam::{account}:user/{own_name}"), format!("AIDA{own_name}"));
            let arn = format!("arn:aws:sts::{account}:{name}");
            (IdentityKind::FederatedUser, arn, Some(source), format!("{account}:{own_name}"))
        }
        _ => panic!("who is {name}?"),
    };
    let (source_arn, source_id) = source.unzip();
    Identity {
        kind,
        account: account.to_owned(),
        canonical_id: format!("{}0000", account.repeat(5)),
        arn,
        source_arn,
        source_id,
        id,
        user_name: (kind == IdentityKind::User).then(|| own_name.to_owned()),
        tags,
        keys: Vec::new(),
    }
}

/// Formats a decision as the data files write it, for example `allowed identity:1` or `denied no session`.
fn describe(decision: Decision) -> String {
    let (outcome, reason) = match decision {
        Decision::Allowed { by } => ("allowed", by),
        Decision::Denied { by } => ("denied", by),
    };
    let reason = match reason {
        Reason::RootUser => "root".to_owned(),
        Reason::TooManyWildcards => "too many wildcards".to_owned(),
        Reason::NoAllow(PolicyType::Identity) => "no identity".to_owned(),
        Reason::NoAllow(PolicyType::Resource) => "no resource".to_owned(),
        Reason::NoAllow(PolicyType::Boundary) => "no boundary".to_owned(),
        Reason::NoAllow(PolicyType::Session) => "no session".to_owned(),
        Reason::Statement(StatementRef { policy, number }) => {
            let name = |name: &str, index| {
                if index == 0 { name.to_owned() } else { format!("{name}-{}", index + 1) }
            };
            let policy = match policy {
                PolicyRef::Identity(index) => name("identity", index),
                PolicyRef::Session(index) => name("session", index),
                PolicyRef::Resource => "resource".to_owned(),
                PolicyRef::Boundary => "boundary".to_owned(),
            };
            format!("{policy}:{number}")
        }
    };
    format!("{outcome} {reason}")
}

/// Panics with the list of all cases that differ, unless the list is empty.
fn assert_none(differences: &str) {
    assert!(differences.is_empty(), "\n{differences}");
}

#[test]
fn requests_are_decided_as_documented() {
    let files = [
        ("bucket-policy-examples.txt", include_str!("data/bucket-policy-examples.txt")),
        ("identity-policy-examples.txt", include_str!("data/identity-policy-examples.txt")),
        ("evaluation.txt", include_str!("data/evaluation.txt")),
    ];
    let mut count = 0;
    let mut differences = String::new();
    for (file, text) in files {
        let mut policies = Case::default();
        let mut lines = lines(text);
        while let Some((number, line)) = lines.next() {
            if line.starts_with("== ") {
                policies = Case::default();
            } else if let Some(head) = line.strip_suffix(" {") {
                let mut json = "{\n".to_owned();
                for (_, line) in lines.by_ref().take_while(|(_, line)| *line != "}") {
                    json += line;
                    json.push('\n');
                }
                policies.add(head, &(json + "}"));
            } else if let Some(name) = line.strip_prefix("builtin ") {
                policies.identity.push(Arc::new(builtin_policy(name).unwrap()));
            } else {
                let (request, expected) = case(line);
                let expected = expected.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
                let decision = describe(policies.decide(request));
                count += 1;
                if decision != expected {
                    writeln!(differences, "{file}:{number}: {decision}, not {expected}: {request}").unwrap();
                }
            }
        }
    }
    assert_none(&differences);
    assert!(count > 200, "only {count} cases were found");
}

#[test]
fn conditions_hold_as_documented() {
    let mut differences = String::new();
    for (number, line) in lines(include_str!("data/conditions.txt")) {
        let (what, expected) = case(line);
        let (condition, keys) = leading_json(what);
        let mut policies = Case::default();
        let condition: Value = serde_json::from_str(condition).unwrap();
        let statement = json!({"Effect": "Allow", "Action": "s3:*", "Resource": "*", "Condition": condition});
        policies.add("identity", &json!({"Version": "2012-10-17", "Statement": statement}).to_string());
        let decision = policies.decide(&format!("user/alice s3:GetObject b/k {keys}"));
        if decision.is_allowed() != (expected == "holds") {
            writeln!(differences, "conditions.txt:{number}: not so: {line}").unwrap();
        }
    }
    assert_none(&differences);
}

/// Returns a document with one valid statement, modified by the JSON object `changes`. A `null` in `changes`
/// removes the field.
fn changed_document(kind: &str, changes: &str) -> String {
    let mut statement = match kind {
        "bucket" => json!({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::examplebucket/*"}),
        "identity" => json!({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}),
        "trust" => json!({"Effect": "Allow", "Principal": {"AWS": HOME_ACCOUNT}, "Action": "sts:AssumeRole"}),
        _ => panic!("{kind}"),
    };
    let changes: Map<String, Value> = serde_json::from_str(changes).unwrap();
    let fields = statement.as_object_mut().unwrap();
    fields.extend(changes);
    fields.retain(|_, value| !value.is_null());
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

#[test]
fn faults_are_told_with_their_place() {
    let mut differences = String::new();
    for (number, line) in lines(include_str!("data/refused.txt")) {
        let (what, expected) = case(line);
        let (kind, json) = what.split_once(' ').unwrap();
        let (kind, document) = match kind.strip_suffix("-text") {
            Some(kind) => (kind, json.trim().to_owned()),
            None => (kind, changed_document(kind, json.trim())),
        };
        let kind = match kind {
            "bucket" => PolicyKind::Bucket("examplebucket"),
            "identity" => PolicyKind::Identity,
            _ => PolicyKind::Trust,
        };
        let outcome = match Document::parse(&document, kind) {
            Ok(parsed) => {
                assert_eq!(parsed.text(), document);
                "taken".to_owned()
            }
            Err(error) => error.to_string(),
        };
        if outcome != expected {
            writeln!(differences, "refused.txt:{number}: {outcome}").unwrap();
        }
    }
    assert_none(&differences);
}

#[test]
fn public_policies_are_known_as_s3_knows_them() {
    let mut differences = String::new();
    for (number, line) in lines(include_str!("data/public.txt")) {
        let (changes, expected) = case(line);
        let document = changed_document("bucket", changes);
        let document = Document::parse(&document, PolicyKind::Bucket("examplebucket")).unwrap();
        if document.is_public() != (expected == "public") {
            writeln!(differences, "public.txt:{number}: not so: {line}").unwrap();
        }
    }
    assert_none(&differences);
}
