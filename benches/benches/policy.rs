//! Measures the cost of policies per request: evaluating a bucket policy of 50 statements in which the last
//! statement decides, and parsing that policy and policies of the maximum length.

#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on fails")]

use buckets_policy::{
    Action, Decision, Document, Effort, Identity, IdentityKind, Policies, PolicyKind, PolicyRef, Principal,
    Reason, Request, Resource, StatementRef, decide,
};
use criterion::{Criterion, criterion_group, criterion_main};
use std::hint::black_box;
use std::net::IpAddr;

const STATEMENTS: usize = 50;

/// Returns a bucket policy of `STATEMENTS` statements that all cover the same actions. `variable` is inserted
/// into each resource, and is either empty or a policy variable that depends on the sender.
fn bucket_policy(variable: &str) -> String {
    let statement = |number| {
        format!(
            r#"{{"Sid": "{number}", "Effect": "Allow", "Principal": {{"AWS": "arn:aws:iam::111122223333:user/alice"}},
                "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "arn:aws:s3:::photos/{variable}team-{number}/*.jpg",
                "Condition": {{"IpAddress": {{"aws:SourceIp": "192.0.2.0/24"}}, "Bool": {{"aws:SecureTransport": "true"}}}}}}"#
        )
    };
    let statements: Vec<_> = (1..=STATEMENTS).map(statement).collect();
    format!(r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#, statements.join(","))
}

/// Returns a bucket policy of nearly 20 KiB. `ITEMS` in `statement` is replaced with as many copies of `item`
/// as fit.
fn longest_policy(statement: &str, item: &str) -> String {
    let items = vec![item; 20_000 / (item.len() + 1)].join(",");
    let statement = statement.replace("ITEMS", &items);
    format!(
        r#"{{"Statement": {{"Effect": "Allow", "Principal": "*", "Resource": "arn:aws:s3:::photos/*", {statement}}}}}"#
    )
}

fn decisions(c: &mut Criterion) {
    let alice = Identity {
        kind: IdentityKind::User,
        account: "111122223333".to_owned(),
        canonical_id: "0".repeat(64),
        arn: "arn:aws:iam::111122223333:user/alice".to_owned(),
        source_arn: None,
        source_id: None,
        id: "AIDACKCEVSQ6C2EXAMPLE".to_owned(),
        user_name: Some("alice".to_owned()),
        tags: Vec::new(),
        keys: Vec::new(),
    };
    let mut group = c.benchmark_group("policy");
    for (name, variable, key) in [
        ("decide", "", "team-50/2024/07/01/IMG_0001.jpg"),
        ("decide_with_variables", "${aws:username}/", "alice/team-50/2024/07/01/IMG_0001.jpg"),
    ] {
        let document = Document::parse(&bucket_policy(variable), PolicyKind::Bucket("photos")).unwrap();
        let policies = Policies { resource: Some(&document), ..Policies::default() };
        let request = Request {
            principal: Principal::Identity(&alice),
            action: Action::GetObject,
            resource: Resource::Object { bucket: "photos", key },
            resource_account: "111122223333",
            time_millis: 1_719_828_000_000,
            source_ip: Some(IpAddr::from([192, 0, 2, 10])),
            is_tls: true,
            context: &(),
            effort: &Effort::default(),
        };
        let decide = || decide(&request, &policies);
        group.bench_function(name, |b| b.iter(|| black_box(decide())));
        let last = StatementRef { policy: PolicyRef::Resource, number: STATEMENTS };
        assert_eq!(decide(), Decision::Allowed { by: Reason::Statement(last) });
    }
    let with_arns = r#""Action": "*", "Condition": {"ArnLike": {"aws:SourceArn": [ITEMS]}}"#;
    for (name, text) in [
        ("parse", bucket_policy("")),
        ("parse_most_wildcards", longest_policy(r#""Action": [ITEMS]"#, r#""*:*e*t*e*t*""#)),
        ("parse_most_arns", longest_policy(with_arns, r#""*""#)),
    ] {
        group.bench_function(name, |b| {
            b.iter(|| Document::parse(black_box(&text), PolicyKind::Bucket("photos")).unwrap())
        });
    }
    group.finish();
}

criterion_group!(benches, decisions);
criterion_main!(benches);
