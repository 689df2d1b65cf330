//! Translations of MinIO's policies. An end-to-end test compares their decisions with those of a real server.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use buckets_policy::minio::{
    as_minio_returns, differences, export, import_changes, is_blank, keep_restrictions, narrow, normalize,
    original, translate, translate_imported,
};
use buckets_policy::{Document, PolicyKind, Problem, check_managed_policy_size};
use serde_json::{Value, json};

const BUCKET: PolicyKind<'_> = PolicyKind::Bucket("b");

fn policy(statement: &Value) -> String {
    json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
}

/// Returns a statement that allows reading the objects in `b`, with `fields` overriding its own fields.
fn reading(fields: &Value) -> Value {
    let mut statement =
        json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*" });
    for (name, value) in fields.as_object().unwrap() {
        statement[name] = value.clone();
    }
    statement
}

/// Translates `text` and returns the resulting statements. Checks that the translation is valid, that
/// translating it again changes nothing, and that MinIO clients see the original.
fn translated(text: &str, kind: PolicyKind<'_>) -> Value {
    let stored = translate(text, kind).unwrap();
    Document::parse(&stored, kind).unwrap_or_else(|error| panic!("{stored}: {error}"));
    assert_eq!(translate(&stored, kind).unwrap(), stored);
    assert_eq!(as_minio_returns(&stored, kind), as_minio_returns(text, kind));
    serde_json::from_str::<Value>(&stored).unwrap()["Statement"].take()
}

#[test]
fn lists_get_what_their_entries_stand_for() {
    for (effect, field, present, added) in [
        ("Allow", "Action", "s3:GetObject", &["s3:GetObjectVersion"][..]),
        ("Allow", "Action", "s3:GetObjectVersion", &["s3:GetObject"]),
        ("Allow", "Action", "s3:DeleteObject", &[]),
        ("Deny", "Action", "s3:DeleteObject", &["s3:DeleteObjectVersion"]),
        ("Allow", "Action", "s3:PutBucketPolicy", &["s3:PutBucketAcl"]),
        ("Deny", "Action", "s3:PutBucketPolicy", &["s3:PutBucketAcl", "s3:PutBucketOwnershipControls"]),
        ("Deny", "Action", "s3:*Obj?ct", &["s3:GetObjectVersion", "s3:DeleteObjectVersion"]),
        ("Allow", "Action", "admin:UpdatePolicyAssociation", &["admin:AttachUserOrGroupPolicy"]),
        ("Deny", "Action", "s3:Get*", &[]),
        ("Allow", "NotAction", "s3:DeleteObject", &["s3:DeleteObjectVersion"]),
        ("Deny", "NotAction", "s3:DeleteObject", &[]),
        ("Allow", "Resource", "arn:aws:s3:::b/*", &["arn:aws:s3:::b"]),
        ("Allow", "Resource", "arn:aws:s3:::b/", &["arn:aws:s3:::b"]),
        ("Allow", "Resource", "arn:aws:s3:::b-*/*", &["arn:aws:s3:::b-*"]),
        ("Allow", "Resource", "arn:aws:s3:::b/folder/*", &[]),
        ("Allow", "NotResource", "arn:aws:s3:::b/*", &["arn:aws:s3:::b"]),
        // Adding `arn:aws:s3:::*-b` would also exempt the object `other/a-b`.
        ("Deny", "NotResource", "arn:aws:s3:::*-b/*", &[]),
    ] {
        let other = if field.ends_with("Action") { "Resource" } else { "Action" };
        let text = policy(&json!({ "Effect": effect, field: [present], other: "*" }));
        let expected = [&[present], added].concat();
        assert_eq!(translated(&text, PolicyKind::Identity)[0][field], json!(expected), "{text}");
    }
}

#[test]
fn conditions_are_rewritten() {
    for (written, expected) in [
        (
            json!({ "StringEquals": { "aws:userid": "anna", "s3:prefix": "${aws:userid}/${x}" } }),
            json!({ "StringEquals": { "aws:username": ["anna"], "s3:prefix": ["${aws:username}/${$}{x}"] } }),
        ),
        (
            json!({ "StringLike": { "aws:Referer": "*" } }),
            json!({ "StringLikeIfExists": { "aws:Referer": ["*"] } }),
        ),
        (
            json!({ "StringNotEquals": { "aws:Referer": "" } }),
            json!({ "StringNotEquals": { "aws:Referer": [""] }, "Null": { "aws:Referer": ["false"] } }),
        ),
        (
            json!({ "NumericNotEquals": { "s3:signatureAge": 1 } }),
            json!({ "NumericNotEquals": { "s3:signatureAge": [1] }, "Null": { "s3:signatureAge": ["false"] } }),
        ),
        (
            json!({ "ForAnyValue:StringNotEquals": { "aws:groups": "a" } }),
            json!({ "ForAllValues:StringNotEquals": { "aws:groups": ["a"] } }),
        ),
        (
            json!({ "StringEquals": { "s3:RequestObjectTagKeys": "a" } }),
            json!({ "ForAnyValue:StringEquals": { "s3:RequestObjectTagKeys": ["a"] } }),
        ),
        (
            json!({ "Bool": { "aws:SecureTransport": "1" } }),
            json!({ "Bool": { "aws:SecureTransport": ["true"] } }),
        ),
        (json!({ "Bool": {} }), Value::Null),
    ] {
        let text = policy(&reading(&json!({ "Condition": written })));
        assert_eq!(translated(&text, PolicyKind::Identity)[0]["Condition"], expected);
    }
}

#[test]
fn what_minio_accepts_is_accepted() {
    let all = reading(&json!({ "Principal": "*", "Sid": "same" }));
    let lower = json!({ "effect": "Allow", "PRINCIPAL": { "aws": "*" }, "action": "s3:*", "resource": "*" });
    let mut texts = vec![
        json!({ "ID": "one", "Version": "", "Comment": "x", "Statement": [all, all] }).to_string(),
        format!("\n {}", json!({ "version": "2012-10-17", "statement": [lower] })),
        json!({ "Version": "2012-10-17", "Statement": null }).to_string(),
    ];
    for fields in [
        json!({ "Description": "x", "NotAction": [], "Condition": null }),
        json!({ "Resource": [], "NotResource": ["arn:aws:s3:::b/x"] }),
        json!({ "Principal": { "AWS": ["anna"] } }),
        json!({ "Action": ["s3:CreateBucket", "s3:ListAllMyBuckets"], "Resource": "arn:aws:s3:::*" }),
        json!({ "Condition": { "StringEquals": { "s3:versionid": "" } } }),
    ] {
        let mut statement = reading(&fields);
        statement.as_object_mut().unwrap().entry("Principal").or_insert("*".into());
        texts.push(policy(&statement));
    }
    for text in texts {
        for kind in [PolicyKind::Identity, BUCKET] {
            assert!(translated(&text, kind).is_array());
        }
    }
}

#[test]
fn what_would_be_lost_is_refused() {
    let with = |fields: Value| policy(&reading(&fields));
    let twice = r#"{"Statement": {"Effect": "Deny", "Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
    for (text, problem) in [
        (with(json!({ "Conditions": { "Bool": {} } })), Problem::UnknownField("Conditions".into())),
        (with(json!({ "NotResources": "*" })), Problem::UnknownField("NotResources".into())),
        (with(json!({ "effect": "Deny" })), Problem::Duplicate("Effect".into())),
        (twice.to_owned(), Problem::Duplicate("Effect".into())),
        (with(json!({ "Resource": ["*", 1] })), Problem::Syntax),
        ("[]".to_owned(), Problem::Syntax),
        ("{".to_owned(), Problem::InvalidJson),
    ] {
        assert_eq!(translate(&text, PolicyKind::Identity).unwrap_err().problem, problem, "{text}");
    }
}

#[test]
fn wildcards_in_a_bucket_policy_stay_in_the_bucket() {
    for (pattern, expected) in [
        ("*", &["b", "b/*"][..]),
        ("b*", &["b", "b/*"]),
        ("*/a/*", &["b/*/a/*", "b/a/*"]),
        ("?/*.jpg", &["b/*.jpg"]),
        ("?/${aws:username}", &["b/${aws:username}"]),
    ] {
        let arn = |name: &str| format!("arn:aws:s3:::{name}");
        let text = policy(&reading(&json!({ "Principal": "*", "Resource": arn(pattern) })));
        assert_eq!(
            translated(&text, BUCKET)[0]["Resource"],
            expected.iter().map(|name| arn(name)).collect::<Value>()
        );
        assert!(Document::parse(&translate(&text, BUCKET).unwrap(), BUCKET).unwrap().is_public());
    }
    let other = policy(&reading(&json!({ "Principal": "*", "Resource": "arn:aws:s3:::c*" })));
    assert_eq!(
        Document::parse(&translate(&other, BUCKET).unwrap(), BUCKET).unwrap_err().problem,
        Problem::Resource
    );
}

#[test]
fn actions_of_a_bucket_policy_lose_the_conditions_on_keys_that_they_cannot_have() {
    let key = "s3:x-amz-server-side-encryption";
    let statements = |condition: Value| {
        let fields =
            json!({ "Principal": "*", "Action": ["s3:PutObject", "s3:GetObject"], "Condition": condition });
        translated(&policy(&reading(&fields)), BUCKET).as_array().unwrap().clone()
    };
    let [write, read] = &statements(json!({ "Null": { key: true } }))[..] else { panic!("not two") };
    assert_eq!(
        (&write["Action"], &write["Condition"]["Null"]),
        (&json!(["s3:PutObject"]), &json!({ key: [true] }))
    );
    assert_eq!((&read["Action"], &read["Condition"]), (&json!(["s3:GetObject"]), &Value::Null));
    let [only] = &statements(json!({ "Null": { key: false } }))[..] else { panic!("not one") };
    assert_eq!(only["Action"], json!(["s3:PutObject"]));
}

#[test]
fn a_new_denial_that_no_bucket_policy_can_have_is_refused_instead_of_dropped() {
    for fields in [
        json!({ "Effect": "Deny", "Principal": { "AWS": "anna" } }),
        json!({ "Effect": "Deny", "Principal": "*", "Condition": { "StringEquals": { "jwt:sub": "anna" } } }),
    ] {
        let text = policy(&reading(&fields));
        for stored in [normalize(&text, BUCKET), translate(&text, BUCKET)] {
            assert!(Document::parse(&stored.unwrap(), BUCKET).is_err(), "{text}");
        }
    }
}

#[test]
fn loose_syntax_does_not_change_the_meaning() {
    let deny = json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject" });
    let valid = policy(&reading(&deny));
    assert_eq!(normalize(&valid, BUCKET).unwrap(), valid);
    let loose = valid.replace("Effect", "effect").replace(":::b/*", ":::*/*");
    let stored = normalize(&loose, BUCKET).unwrap();
    let expected = json!([{
        "Effect": "Deny", "Principal": { "AWS": ["*"] }, "Action": ["s3:DeleteObject"], "Resource": ["arn:aws:s3:::b/*"],
    }]);
    assert_eq!(statements(&stored), expected);
    assert!(original(&stored, BUCKET).contains(":::*/*"));
}

#[test]
fn a_denial_of_old_versions_in_the_syntax_of_minio_is_not_lost() {
    let old = json!({ "StringNotEquals": { "s3:versionid": "" } });
    let text = policy(&reading(&json!({ "Effect": "Deny", "Principal": "*", "Condition": old })));
    assert_eq!(statements(&normalize(&text, BUCKET).unwrap())[0]["Action"], json!(["s3:GetObjectVersion"]));
}

fn statements(text: &str) -> Value {
    serde_json::from_str::<Value>(text).unwrap()["Statement"].take()
}

#[test]
fn an_import_writes_out_what_applications_had_and_gives_strangers_no_versions() {
    let team = policy(&reading(&json!({ "Action": "s3:DeleteObject" })));
    let imported = translate_imported(&team, PolicyKind::Identity).unwrap();
    assert_eq!(statements(&imported)[0]["Action"], json!(["s3:DeleteObject", "s3:DeleteObjectVersion"]));
    assert_eq!(original(&imported, PolicyKind::Identity), imported);
    assert!(import_changes(&team, PolicyKind::Identity).unwrap().ends_with("name s3:DeleteObjectVersion"));

    let public = reading(&json!({ "Principal": "*" }));
    assert_eq!(translate_imported(&policy(&public), BUCKET).unwrap(), policy(&public));
    assert_eq!(import_changes(&policy(&public), BUCKET), None);
    assert!(differences(&policy(&public), BUCKET).concat().contains("need s3:GetObjectVersion"));

    // If only the denial were limited to unsigned requests, the grant would open `private/` to every user.
    let private =
        reading(&json!({ "Principal": "*", "Effect": "Deny", "Resource": "arn:aws:s3:::b/private/*" }));
    let both = json!({ "Version": "2012-10-17", "Statement": [public, private] }).to_string();
    let imported = translate_imported(&both, BUCKET).unwrap();
    let found = statements(&imported);
    assert_eq!([&found[0]["Condition"], &found[1]["Condition"]], [&unsigned(), &unsigned()]);
    assert_eq!(found[0]["Action"], json!(["s3:GetObject"]));
    let exported = export(&imported, BUCKET).unwrap().document.unwrap();
    assert!(!exported.to_string().contains("anonymous") && exported.to_string().contains("Deny"));
}

fn unsigned() -> Value {
    json!({ "StringEquals": { "aws:PrincipalAccount": ["anonymous"] } })
}

/// Returns a translation as release 0.4.0 has stored it. `written` is null if the original is not embedded.
fn former(written: &Value, stored: &Value) -> String {
    let original = json!({ "Version": "2012-10-17", "Statement": written }).to_string();
    let id = format!("translated from MinIO:{}", if written.is_null() { "" } else { &original });
    json!({ "Id": id, "Version": "2012-10-17", "Statement": stored }).to_string()
}

fn on(key: &str, effect: &str, actions: &[&str]) -> Value {
    json!({ "Effect": effect, "Action": actions, "Resource": [format!("arn:aws:s3:::b/{key}")] })
}

#[test]
fn a_former_translation_keeps_only_the_deletion_of_versions_that_its_author_named() {
    let kind = PolicyKind::Identity;
    let both = ["s3:DeleteObject", "s3:DeleteObjectVersion"];
    let written = json!([on("a", "Allow", &both[..1]), on("b", "Allow", &both), on("c", "Deny", &both[..1])]);
    let stored = json!([on("a", "Allow", &both), on("b", "Allow", &both), on("c", "Deny", &both)]);
    let text = former(&written, &stored);
    let document = Document::parse(&text, kind).unwrap();
    let expected = json!([on("a", "Allow", &both[..1]), on("b", "Allow", &both), on("c", "Deny", &both)]);
    assert_eq!((statements(document.text()), document.stored_text()), (expected, &*text));
    assert_eq!(statements(&original(&text, kind)), written);
    assert!(narrow(document.text(), kind).unwrap().is_none());

    // Without the original, nobody knows who has named the action. A wildcard is always the author's.
    let stored = json!([on("b", "Allow", &both), on("c", "Allow", &both[1..]), on("d", "Allow", &["s3:*"])]);
    let narrowed = narrow(&former(&Value::Null, &stored), kind).unwrap().unwrap();
    assert_eq!(
        statements(&narrowed.text),
        json!([on("b", "Allow", &both[..1]), on("d", "Allow", &["s3:*"])])
    );
    assert_eq!(Vec::from_iter(narrowed.changes), ["no longer allows s3:DeleteObjectVersion"]);
}

#[test]
fn a_former_translation_that_an_operator_has_narrowed_gains_nothing_from_its_original() {
    let stored = json!([on("a", "Allow", &["s3:PutObject"])]);
    let text = former(&json!([on("*", "Allow", &["s3:*"])]), &stored);
    assert_eq!(statements(&original(&text, PolicyKind::Identity)), stored);
}

#[test]
fn a_former_bucket_policy_denies_everybody_and_shows_strangers_no_versions() {
    let public = |mut statement: Value, condition: Value| {
        statement["Principal"] = json!({ "AWS": ["*"] });
        if !condition.is_null() {
            statement["Condition"] = condition;
        }
        statement
    };
    let but = |actions: &[&str]| json!({ "Effect": "Deny", "NotAction": actions, "Resource": ["arn:aws:s3:::b/c"] });
    let reads = ["s3:GetObject", "s3:GetObjectVersion"];
    let own_limit = public(on("d", "Deny", &reads[..1]), unsigned());
    let [written, stored] = [(&reads[..1], Value::Null), (&reads[..], unsigned())].map(|(actions, limit)| {
        let translated = [on("a", "Allow", actions), on("b", "Deny", actions), but(actions)];
        let translated = translated.map(|statement| public(statement, limit.clone()));
        Value::from([&translated[..], std::slice::from_ref(&own_limit)].concat())
    });
    let expected = json!([
        public(on("a", "Allow", &reads[..1]), unsigned()),
        public(on("b", "Deny", &reads), Value::Null),
        public(but(&reads[..1]), Value::Null),
        own_limit,
    ]);
    assert_eq!(statements(Document::parse(&former(&written, &stored), BUCKET).unwrap().text()), expected);
}

#[test]
fn an_edit_keeps_the_reach_of_a_denial_until_that_reach_is_written_out() {
    let kind = PolicyKind::Identity;
    let text = policy(&on("a", "Deny", &["s3:DeleteObject"]));
    let stored = translate(&text, kind).unwrap();
    let kept = keep_restrictions(&text, Some(&stored), kind);
    assert_eq!(statements(&kept), statements(&stored));
    assert_eq!(original(&kept, kind), kept);
    assert_eq!(keep_restrictions(&text, Some(&kept), kind), text);
}

#[test]
fn what_only_aws_has_is_stored_as_it_is() {
    let on_account = json!({ "StringEquals": { "aws:PrincipalAccount": "111122223333" } });
    for text in [
        policy(&reading(&json!({ "Principal": { "AWS": "111122223333" } }))),
        policy(&reading(&json!({ "Principal": "*", "Condition": on_account }))),
        policy(&reading(&json!({ "Principal": "*" }))).replace("2012", "2008"),
    ] {
        assert_eq!(translate(&text, BUCKET).unwrap(), text);
    }
}

#[test]
fn an_original_hides_no_permissions() {
    let text = policy(&reading(&json!({})));
    let stored = translate(&text, PolicyKind::Identity).unwrap();
    assert_eq!(original(&stored, PolicyKind::Identity), text);
    let widened = stored.replace("s3:GetObjectVersion", "s3:*");
    assert_eq!(original(&widened, PolicyKind::Identity), widened);
}

#[test]
fn a_long_policy_is_stored_without_its_original() {
    let resources: Vec<String> = (0..200).map(|number| format!("arn:aws:s3:::b/{number:020}")).collect();
    let text = policy(&reading(&json!({ "Resource": resources })));
    assert_eq!(check_managed_policy_size(&text), Ok(()));
    let stored = translate(&text, PolicyKind::Identity).unwrap();
    assert!(
        check_managed_policy_size(&stored).is_ok() && Document::parse(&stored, PolicyKind::Identity).is_ok()
    );
    assert_eq!(original(&stored, PolicyKind::Identity), stored);
}

#[test]
fn only_a_policy_without_a_version_is_blank() {
    assert!(is_blank("{}") && is_blank(r#"{"Version": "", "Statement": null}"#));
    assert!(!is_blank(r#"{"Version": "2012-10-17", "Statement": []}"#) && !is_blank("{"));
}

#[test]
fn differences_are_named() {
    let public = policy(&reading(&json!({ "Principal": "*", "Action": "s3:*" })));
    assert!(
        differences(&public, BUCKET).concat().starts_with("copies and uploads in parts need a signature")
    );
    for (fields, expected) in [
        (json!({}), &[][..]),
        (json!({ "Action": "s3:*" }), &[]),
        (
            json!({ "Action": "s3:PutObject" }),
            &["uploads with If-Match", "uploads with tags", "whoever has begun"],
        ),
        (json!({ "Action": "*", "Resource": "arn:aws:s3:::*" }), &["MinIO also allows administration"]),
        (json!({ "Action": "s3:Delete*Version" }), &["s3:DeleteObjectVersion is allowed"]),
        (json!({ "Action": "s3:*", "Resource": "arn:aws:s3:::*-b" }), &["arn:aws:s3:::*-b matches buckets"]),
        (json!({ "Effect": "Deny", "Action": "s3:ListBucketVersions" }), &["listings of versions"]),
        (json!({ "Effect": "Deny", "Action": "s3:ListAllMyBuckets" }), &["whoever is denied"]),
        (json!({ "Condition": { "Null": { "aws:Referer": true } } }), &["aws:Referer can be missing"]),
        (json!({ "Resource": "arn:aws:s3:::b/${ldap:username}" }), &["${ldap:username} is not"]),
    ] {
        let found = differences(&policy(&reading(&fields)), PolicyKind::Identity);
        assert_eq!(found.len(), expected.len(), "{found:?}");
        assert!(found.iter().zip(expected).all(|(text, start)| text.starts_with(start)), "{found:?}");
    }
}

#[test]
fn an_export_keeps_the_reach_of_denials_that_minio_reads_more_narrowly() {
    let exported = |statement: Value| {
        export(
            &json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string(),
            PolicyKind::Identity,
        )
    };
    let of_groups =
        json!({ "Effect": "Deny", "Action": "s3:GetObject*", "Resource": "arn:aws:s3:::b/${jwt:groups}/*" });
    assert!(exported(of_groups).is_err_and(|why| why.contains("variable jwt:groups")));
    let attaching = exported(json!({ "Effect": "Deny", "Action": "admin:UpdatePolicyAssociation" }));
    assert!(attaching.unwrap().document.unwrap().to_string().contains("admin:AttachUserOrGroupPolicy"));
}

#[test]
fn an_export_lets_nobody_destroy_versions_who_cannot_do_that_here() {
    let text = policy(&on("*", "Allow", &["s3:GetObject", "s3:DeleteObject"]));
    let exported = export(&translate(&text, PolicyKind::Identity).unwrap(), PolicyKind::Identity).unwrap();
    let denial = on("*", "Deny", &["s3:DeleteObjectVersion"]);
    assert!(exported.document.unwrap()["Statement"].as_array().unwrap().contains(&denial));
}
