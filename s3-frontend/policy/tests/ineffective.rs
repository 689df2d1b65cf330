//! Restrictions that could never take effect. A new policy with such a restriction is refused, but a stored
//! policy with one can still be read.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use buckets_policy::{BUILTIN_POLICIES, Document, PolicyKind, minio};
use serde_json::{Value, json};

const PROVIDER: &str = "arn:aws:iam::000000000000:oidc-provider/id.example.com";

#[test]
fn a_restriction_without_effect_is_refused_by_name() {
    let identity = PolicyKind::Identity;
    let bucket = PolicyKind::Bucket("b");
    let trust = PolicyKind::Trust;
    let when = |operator: &str, key: &str| json!({ "Condition": { operator: { key: "x" } } });
    let with = |mut statement: Value, field: &str, value: &str| {
        statement[field] = value.into();
        statement
    };
    let allowed = |statement| with(statement, "Effect", "Allow");
    // Each row has the kind of policy, the fields that differ from a plain denial (of reading, or of assuming
    // a role), and the text that the refusal must contain. `None` means that the policy is accepted.
    for (kind, changes, named) in [
        (identity, when("StringEquals", "aws:SourceVpce"), None),
        (identity, when("StringEquals", "aws:MultiFactorAuthAge"), None),
        (identity, when("StringEquals", "jtw:email"), Some("jtw:email")),
        (identity, when("StringNotEquals", "jtw:email"), None),
        (identity, when("StringEquals", "localhost:8080:email"), None),
        (identity, when("StringEquals", "sts:DurationSeconds"), None),
        (identity, when("StringNotEquals", "aws:SourceVpce"), None),
        (identity, allowed(when("StringEquals", "aws:SourceArn")), None),
        (identity, allowed(when("StringNotEquals", "jtw:groups")), Some("jtw:groups")),
        (identity, allowed(when("StringEquals", "id.example.com:team")), None),
        (identity, with(when("StringEquals", "ec2:Region"), "Action", "ec2:*"), None),
        (identity, when("StringEquals", "sts:RoleSessionName"), Some("sts:RoleSessionName")),
        (identity, when("StringEquals", "s3:prefix"), Some("s3:prefix")),
        (identity, when("StringEquals", "s3:ExistingObjectTag/a"), None),
        (
            identity,
            with(when("StringEquals", "s3:ExistingObjectTag/a"), "Action", "s3:DeleteObject"),
            Some("Tag/a"),
        ),
        (identity, allowed(json!({ "Resource": "arn:aws:s3:::b/${jwt:nickname}" })), None),
        (identity, json!({ "Resource": "arn:aws:s3:::b/${jwt:nickname}" }), Some("jwt:nickname")),
        (identity, json!({ "Resource": "arn:aws:s3:::b/${aws:SourceIdentity, 'a'}" }), None),
        (identity, json!({ "Resource": "arn:aws:s3:us-east-1::b/*" }), Some("us-east-1")),
        (identity, json!({ "Resource": ["arn:aws:s3:::a/*", "arn:aws-cn:s3:::b/*"] }), Some("aws-cn")),
        (identity, json!({ "Resource": "arn:aws:s3:us-east-1:000000000000:accesspoint/a" }), None),
        (identity, allowed(json!({ "Action": "s3:GetObjetc" })), Some("resembles s3:GetObject")),
        (identity, allowed(json!({ "Action": "s3:listbuckt" })), Some("resembles s3:ListBucket")),
        (identity, allowed(json!({ "Action": "s3:PutObjet*" })), Some("resembles s3:PutObject")),
        (identity, allowed(json!({ "Action": "admin:ListUser" })), Some("resembles admin:ListUsers")),
        (identity, allowed(json!({ "Action": ["admin:ReadAuditLogs", "sts:NextYear", "s3:Frob*"] })), None),
        (identity, json!({ "Action": ["sts:GetCertificate", "admin:KMSBackup"], "Resource": "*" }), None),
        (trust, allowed(json!({ "Action": "sts:SetWebIdentityTokenScope" })), None),
        (identity, json!({ "Action": "kms:Decrypt" }), Some("kms:Decrypt")),
        (bucket, json!({ "Principal": { "Federated": PROVIDER } }), Some("id.example.com")),
        (bucket, json!({ "Principal": { "Service": "logging.s3.amazonaws.com" } }), Some("logging")),
        (bucket, allowed(json!({ "Principal": { "Service": "logging.s3.amazonaws.com" } })), None),
        (trust, when("StringEquals", "id.example.com:team"), None),
        (trust, when("StringEquals", "other.example.com:sub"), Some("other.example.com:sub")),
        (trust, when("StringEquals", "jwt:gender"), Some("jwt:gender")),
        (trust, json!({ "Principal": { "Federated": "id.example.com" } }), Some("id.example.com")),
    ] {
        let mut statement =
            json!({ "Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*" });
        match kind {
            PolicyKind::Bucket(_) => statement["Principal"] = "*".into(),
            PolicyKind::Trust => {
                statement =
                    json!({ "Effect": "Deny", "Action": "sts:*", "Principal": { "Federated": PROVIDER } })
            }
            PolicyKind::Identity | PolicyKind::Session => {}
        }
        for (field, value) in changes.as_object().unwrap() {
            statement[field] = value.clone();
        }
        let text = json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
        let refusal =
            Document::parse(&text, kind).unwrap().check_new(None).err().map(|error| error.to_string());
        assert_eq!(refusal.is_some(), named.is_some(), "{text}: {refusal:?}");
        assert!(refusal.zip(named).is_none_or(|(refusal, named)| refusal.contains(named)), "{text}");
    }
}

fn denials(denials: &[(&[&str], &str)]) -> Document {
    let statement = |(actions, key): &(&[&str], &str)| json!({ "Effect": "Deny", "Action": actions, "Resource": "*", "Condition": { "StringEquals": { *key: "x" } } });
    let statements: Vec<_> = denials.iter().map(statement).collect();
    let text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    Document::parse(&minio::translate(&text, PolicyKind::Identity).unwrap(), PolicyKind::Identity).unwrap()
}

#[test]
fn each_denied_action_has_to_support_the_key() {
    let rows: &[(&[&str], &str, bool)] = &[
        (&["s3:DeleteObject"], "s3:RequestObjectTag/a", false),
        (&["s3:DeleteObject"], "s3:object-lock-legal-hold", false),
        (&["s3:GetObject"], "s3:x-amz-storage-class", false),
        (&["s3:GetObject", "s3:DeleteObject"], "s3:ExistingObjectTag/a", false),
        (&["s3:DeleteBucket"], "s3:prefix", false),
        (&["s3:*"], "s3:prefix", true),
        (&["s3:*"], "s3:ExistingObjectTag/a", true),
        (&["s3:DeleteObject"], "s3:versionid", true),
        (&["s3:GetObject", "s3:PutObject"], "s3:x-amz-server-side-encryption", true),
        (&["s3:ListBucket", "s3:ListBucketMultipartUploads", "ec2:*"], "s3:prefix", true),
        (&["s3:PutObjectTagging"], "s3:RequestObjectTag/a", true),
        (&["s3:BypassGovernanceRetention"], "s3:object-lock-mode", true),
    ];
    for &(actions, key, is_accepted) in rows {
        assert_eq!(denials(&[(actions, key)]).check_new(None).is_ok(), is_accepted, "{actions:?} {key}");
    }
}

#[test]
fn a_statement_that_is_stored_already_is_not_refused() {
    let old: (&[&str], _) = (&["s3:GetObject", "s3:DeleteObject"], "s3:prefix");
    let stored = denials(&[old]);
    let reordered = denials(&[(&["s3:*"], "s3:prefix"), (&["s3:DeleteObject", "s3:GetObject"], "s3:prefix")]);
    assert_eq!(reordered.check_new(Some(&stored)), Ok(()));
    let refusal = denials(&[old, (&["s3:PutObject"], "s3:prefix")]).check_new(Some(&stored)).unwrap_err();
    assert_eq!(refusal.statement, Some(2));
}

#[test]
fn built_in_policies_could_be_saved() {
    for (name, text) in BUILTIN_POLICIES {
        assert_eq!(Document::parse(text, PolicyKind::Identity).unwrap().check_new(None), Ok(()), "{name}");
    }
}

#[test]
fn a_bucket_policy_cannot_name_snapshots() {
    for resource in ["arn:aws:s3:::b--snapshot-*", "arn:aws:s3:::*--snapshot-*/*"] {
        let denial =
            json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": resource });
        let text = json!({ "Version": "2012-10-17", "Statement": [denial] }).to_string();
        let kind = PolicyKind::Bucket("b");
        assert!(Document::parse(&text, kind).is_err(), "{resource}");
        assert!(Document::parse(&minio::translate(&text, kind).unwrap(), kind).is_err(), "{resource}");
    }
}
