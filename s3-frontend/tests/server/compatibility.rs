//! Tests the cases in which a server behaves like AWS by default, and like MinIO with `Compatibility::Minio`.

use crate::access::{anonymous, policy_of, put_policy, user};
use crate::browsers::{form, signed};
use crate::client::{Client, Reply, Request};
use crate::fixture::{DAY, Fixture, Machines, VERSIONED, with_options};
use crate::sites::world::World;
use buckets_env::sim::Simulation;
use buckets_policy::PolicyKind;
use buckets_policy::minio::translate_imported;
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use buckets_s3_core::server::{Compatibility, Options};
use serde_json::json;
use std::rc::Rc;

const BOTH: [Compatibility; 2] = [Compatibility::Aws, Compatibility::Minio];
const ENABLE_ACLS: &str =
    "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
const TO_EVERYBODY: [(&str, &str); 2] = [
    ("x-amz-acl", "public-read-write"),
    ("x-amz-grant-read", "uri=\"http://acs.amazonaws.com/groups/global/AllUsers\""),
];

/// Runs `test` with a client that has created `/bucket`.
fn with_compatibility<F: Future<Output = ()>>(
    compatibility: Compatibility,
    test: impl Fn(Fixture, Client) -> F,
) {
    with_options(0, Options { compatibility, ..Options::default() }, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        test(fixture, root).await;
    });
}

/// Sends PutObject for the key `put`, CopyObject to `copy` and CreateMultipartUpload for `parts`, each with
/// the given header. Returns the three replies.
async fn write_with(client: &mut Client, (name, value): (&str, &str)) -> [Reply; 3] {
    client.put("/bucket/source", "content").await.expect(200);
    let request = |method: &str, target: &str| Request::new(method, target).header(name, value);
    [
        client.send(request("PUT", "/bucket/put").body("content")).await,
        client.send(request("PUT", "/bucket/copy").header("x-amz-copy-source", "/bucket/source")).await,
        client.send(request("POST", "/bucket/parts?uploads")).await,
    ]
}

/// Uploads the object `form` as `public-read`.
async fn post_public_form(fixture: &Fixture) -> Reply {
    let conditions =
        r#"{"bucket":"bucket"},{"key":"form"},{"acl":"public-read"},["starts-with","$x-amz-credential",""]"#;
    let fields = signed(&[("key", "form"), ("acl", "public-read")], conditions);
    let mut browser = fixture.client().await;
    browser.write(form(&fields, "content")).await;
    browser.reply("POST").await
}

/// Starts a multipart upload for each key, and returns the upload ids.
async fn begin_uploads(client: &mut Client, keys: &[&str]) -> Vec<String> {
    let mut uploads = Vec::new();
    for key in keys {
        let reply = client.post(&format!("/bucket/{key}?uploads"), "").await.expect(200);
        uploads.push(reply.element("UploadId").unwrap());
    }
    uploads
}

/// Lists multipart uploads page by page. Returns the upload ids and the common prefixes of all pages.
async fn list_in_pages(client: &mut Client, parameters: &str) -> (Vec<String>, Vec<String>) {
    let mut uploads = Vec::new();
    let mut prefixes = Vec::new();
    let mut markers = String::new();
    for _ in 0..20 {
        let query = format!("{parameters}{markers}").replace('/', "%2F");
        let page = client.get(&format!("/bucket?uploads&{query}")).await.expect(200);
        uploads.extend(page.elements("UploadId"));
        prefixes.extend(page.elements("CommonPrefixes><Prefix"));
        if page.element("IsTruncated").unwrap() == "false" {
            return (uploads, prefixes);
        }
        let [key, upload] = ["NextKeyMarker", "NextUploadIdMarker"].map(|name| page.element(name).unwrap());
        markers = format!("&key-marker={key}&upload-id-marker={upload}");
    }
    panic!("the pages of {parameters} do not end");
}

#[test]
fn as_aws_grants_are_refused_where_lists_are_disabled() {
    with_compatibility(Compatibility::Aws, |fixture, mut root| async move {
        for header in TO_EVERYBODY {
            for reply in write_with(&mut root, header).await {
                reply.expect_error(400, "AccessControlListNotSupported");
            }
        }
        post_public_form(&fixture).await.expect_error(400, "AccessControlListNotSupported");
    });
}

#[test]
fn as_minio_grants_are_ignored_where_lists_are_disabled() {
    for header in TO_EVERYBODY {
        with_compatibility(Compatibility::Minio, |fixture, mut root| async move {
            let [_, _, begun] = write_with(&mut root, header).await.map(|reply| reply.expect(200));
            let upload = format!("/bucket/parts?uploadId={}", begun.element("UploadId").unwrap());
            let part = root.put(&format!("{upload}&partNumber=1"), "content").await.expect(200);
            let etag = part.header("etag").unwrap();
            let parts = format!(
                "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
            );
            root.post(&upload, parts).await.expect(200);
            post_public_form(&fixture).await.expect(204);

            // The objects are private, and stay private when ACLs are enabled.
            for _ in 0..2 {
                for target in ["/bucket/put", "/bucket/copy", "/bucket/parts", "/bucket/form"] {
                    let object = root.get(target).await.expect(200);
                    assert_eq!((object.text().as_str(), object.header(header.0)), ("content", None));
                    anonymous(&fixture, "GET", target, "").await.expect_error(403, "AccessDenied");
                    // MinIO's SDK for Go reports this ACL as `private`.
                    let acl = root.get(&format!("{target}?acl")).await.expect(200);
                    assert_eq!(acl.elements("Permission"), ["FULL_CONTROL"]);
                    assert_eq!(acl.element("URI"), None);
                }
                root.put("/bucket?ownershipControls", ENABLE_ACLS).await.expect(200);
            }
        });
    }
}

#[test]
fn as_minio_only_lists_of_new_objects_are_ignored_and_only_where_lists_are_disabled() {
    with_compatibility(Compatibility::Minio, |fixture, mut root| async move {
        let public = |target: &str| Request::new("PUT", target).header("x-amz-acl", "public-read");
        root.send(public("/bucket/key")).await.expect(200);
        for target in ["/bucket?acl", "/bucket/key?acl"] {
            root.send(public(target)).await.expect_error(501, "NotImplemented");
        }
        root.send(public("/other")).await.expect(200);
        root.put("/other?ownershipControls", ENABLE_ACLS).await.expect(200);
        anonymous(&fixture, "GET", "/other", "").await.expect_error(403, "AccessDenied");
        root.put("/bucket?ownershipControls", ENABLE_ACLS).await.expect(200);
        root.send(public("/bucket/key")).await.expect(200);
        anonymous(&fixture, "GET", "/bucket/key", "").await.expect(200);
    });
}

#[test]
fn as_minio_the_authorization_header_of_a_web_site_gives_and_takes_no_access() {
    for compatibility in BOTH {
        with_compatibility(compatibility, |fixture, mut root| async move {
            let public = json!({
                "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/public",
            });
            root.put("/bucket?policy", policy_of([public])).await.expect(204);
            root.put("/bucket/public", "x").await.expect(200);
            root.put("/bucket/private", "x").await.expect(200);
            let presigned = root.presign("GET", "/bucket/private", 600);
            let forged = presigned.replace("/private", "/public");
            let cases =
                [("/bucket/public", 200), (&*presigned, 200), ("/bucket/private", 403), (&*forged, 403)];
            for header in ["Basic YTpi", "Bearer eyJx.y.z", "Negotiate abc"] {
                for (target, status) in cases {
                    let mut browser = fixture.client().await;
                    let head = format!("Host: server:9000\r\nAuthorization: {header}\r\n\r\n");
                    browser.write(format!("GET {target} HTTP/1.1\r\n{head}")).await;
                    let expected = if compatibility == Compatibility::Minio { status } else { 400 };
                    browser.reply("GET").await.expect(expected);
                }
            }
        });
    }
}

/// Returns a policy of nearly `bytes` bytes, whose last statement allows reading `bucket/last`.
fn long_policy(bytes: usize, is_of_bucket: bool) -> String {
    let statement = |key: &str| {
        let resource = format!("arn:aws:s3:::bucket/{key}");
        let mut one = json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": resource });
        if is_of_bucket {
            one["Principal"] = "*".into();
        }
        one
    };
    let count = (bytes - 40) / (statement("last").to_string().len() + 1);
    let keys = (1..count).map(|number| format!("{number:04}")).chain(["last".to_owned()]);
    json!({ "Version": "2012-10-17", "Statement": keys.map(|key| statement(&key)).collect::<Vec<_>>() })
        .to_string()
}

#[test]
fn policies_that_the_last_release_cannot_read_wait_for_the_upgrade() {
    const ADD: &str = "/minio/admin/v3/add-canned-policy?name=long";
    for level in [12, 13] {
        let simulation = Rc::new(Simulation::new(0));
        let machines = Machines::at_level(&simulation, "server", Coding::new(1, 1).unwrap(), level);
        let fixture = machines.start(Options { compatibility: Compatibility::Minio, ..Options::default() });
        machines.run(async {
            let mut root = fixture.client().await;
            root.put("/bucket", "").await.expect(200);
            root.put("/bucket/last", "x").await.expect(200);
            let new_action =
                |effect| policy_of([json!({ "Effect": effect, "Action": "admin:ChangeMyPassword" })]);
            root.put(ADD, new_action("Allow")).await.expect(200);
            root.put(ADD, long_policy(6 << 10, false)).await.expect(200);
            root.put("/bucket?policy", long_policy(20 << 10, true)).await.expect(204);
            let shown = root.get("/bucket?policy").await.expect(200).text();
            root.put("/bucket?policy", shown.replace("bucket/0001", "bucket/edit")).await.expect(204);
            // An import limits each statement of a policy with a denial to unsigned requests.
            let written = long_policy(19 << 10, true).replacen("Allow", "Deny", 1);
            let imported = translate_imported(&written, PolicyKind::Bucket("bucket")).unwrap();
            let new = [
                ("/minio/admin/v3/add-canned-policy?name=fixed", new_action("Deny")),
                (ADD, long_policy(20 << 10, false)),
                ("/bucket?policy", imported.into_owned()),
            ];
            for (target, text) in new {
                let reply = root.put(target, text).await;
                let is_as_expected =
                    if level == 12 { reply.text().contains("upgrade finish") } else { reply.status < 300 };
                assert!(is_as_expected, "{target}: {}", reply.text());
            }
            for (target, is_of_bucket) in [(ADD, false), ("/bucket?policy", true)] {
                let refusal = root.put(target, long_policy(21 << 10, is_of_bucket)).await.text();
                assert!(refusal.contains("at most 20 KiB"), "{refusal}");
            }
            if level == 13 {
                anonymous(&fixture, "GET", "/bucket/last", "").await.expect(200);
                let shown = root.get("/minio/admin/v3/info-canned-policy?name=long").await.expect(200).text();
                root.put(ADD, shown).await.expect(200);
                root.delete("/bucket?policy").await.expect(204);
                let mut reader = user(&fixture, "reader", &["long", "fixed"]).await;
                reader.get("/bucket/last").await.expect(200);
                let change = json!({ "accessKey": "reader", "secretKey": "a-new-secret-key" });
                reader.post("/buckets/admin/v1/keys/secret", change.to_string()).await.expect(403);
            }
        });
    }
}

#[test]
fn policies_that_the_last_release_cannot_read_wait_for_the_upgrade_of_every_site() {
    let world = World::at_level(0, 2, 1000, 12);
    world.add(0, [1]).expect(204);
    world.put(0, "/bucket", "").expect(200);
    let denial =
        policy_of([json!({ "Effect": "Deny", "Action": "admin:ChangeMyPassword", "Resource": "*" })]);
    let written = long_policy(19 << 10, true).replacen("Allow", "Deny", 1);
    let imported = translate_imported(&written, PolicyKind::Bucket("bucket")).unwrap();
    let new = [("/minio/admin/v3/add-canned-policy?name=fixed", &*denial), ("/bucket?policy", &*imported)];
    for site in 0..2 {
        let raise = Change::RaiseLevel { level: 13 };
        world.node(site).run(0, |_| world.fixtures[site].store.change_topology(raise)).unwrap();
        world.wait(5000);
        for (target, text) in new {
            let reply = world.put(0, target, text);
            let is_as_expected =
                if site == 0 { reply.text().contains("every other site") } else { reply.status < 300 };
            assert!(is_as_expected, "{target}: {}", reply.text());
        }
    }
}

#[test]
fn as_minio_policies_see_the_ignored_headers() {
    with_compatibility(Compatibility::Minio, |fixture, mut root| async move {
        let objects = "arn:aws:s3:::bucket/*";
        let allow =
            json!({ "Effect": "Allow", "Action": ["s3:PutObject", "s3:GetObject"], "Resource": objects });
        put_policy(&fixture, "objects", [allow]).await;
        let mut writer = user(&fixture, "writer", &["objects"]).await;
        for (name, value) in TO_EVERYBODY {
            for reply in write_with(&mut writer, (name, value)).await {
                reply.expect(200);
            }
            let key = format!("s3:{name}");
            let deny = json!({
                "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": objects,
                "Condition": { "StringEquals": { key: value } },
            });
            let reply = root.put("/bucket?policy", policy_of([deny])).await;
            assert!(reply.status < 300, "{}", reply.text());
            for reply in write_with(&mut writer, (name, value)).await {
                reply.expect_error(403, "AccessDenied");
            }
        }
    });
}

#[test]
fn uploads_are_listed_as_aws_or_minio_lists_them() {
    for compatibility in BOTH {
        with_compatibility(compatibility, |_, mut root| async move {
            let uploads = begin_uploads(&mut root, &["dir/key", "dir/key"]).await;
            let target = "/bucket?uploads&prefix=dir%2Fkey&delimiter=%2F&encoding-type=url";
            let page = root.get(target).await.expect(200);
            assert_eq!(page.elements("UploadId"), uploads);
            assert_eq!(page.elements("Prefix"), ["dir/key"]);
            let is_as_minio = compatibility == Compatibility::Minio;
            for name in ["NextKeyMarker", "NextUploadIdMarker", "ID", "DisplayName", "StorageClass"] {
                let texts = page.elements(name);
                assert!(!texts.is_empty(), "{name}");
                assert!(texts.iter().all(|text| text.is_empty() == is_as_minio), "{name}: {texts:?}");
            }

            let page = root.get(&format!("{target}&key-marker=dir%2Fkey")).await.expect(200);
            assert_eq!(page.elements("UploadId"), if is_as_minio { uploads } else { Vec::new() });
            // A key marker that differs from the prefix is exclusive in both modes.
            let page = root.get("/bucket?uploads&key-marker=dir%2Fkey").await.expect(200);
            assert_eq!(page.element("UploadId"), None);
        });
    }
}

#[test]
fn pages_have_each_upload_once_with_either_compatibility() {
    for compatibility in BOTH {
        with_compatibility(compatibility, |_, mut root| async move {
            let all =
                begin_uploads(&mut root, &["a", "a", "a", "a/", "a/", "a/1", "a/b/1", "ab", "b/1", "c"])
                    .await;
            let cases: [(&str, &[usize], &[&str]); 6] = [
                ("prefix=", &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9], &[]),
                ("prefix=a", &[0, 1, 2, 3, 4, 5, 6, 7], &[]),
                ("prefix=a/", &[3, 4, 5, 6], &[]),
                ("delimiter=/", &[0, 1, 2, 7, 9], &["a/", "b/"]),
                ("delimiter=/&prefix=a", &[0, 1, 2, 7], &["a/"]),
                ("delimiter=/&prefix=a/", &[3, 4, 5], &["a/b/"]),
            ];
            for (parameters, positions, expected_prefixes) in cases {
                let expected: Vec<String> = positions.iter().map(|at| all[*at].clone()).collect();
                for max in [1, 2, 1000] {
                    let parameters = format!("{parameters}&max-uploads={max}");
                    let (uploads, prefixes) = list_in_pages(&mut root, &parameters).await;
                    assert_eq!(uploads, expected, "{parameters}");
                    assert_eq!(prefixes, expected_prefixes, "{parameters}");
                }
            }
        });
    }
}

/// Some versions of minio-go send lifecycle rules without a filter.
#[test]
fn only_as_minio_a_lifecycle_rule_needs_no_filter() {
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>\
        </LifecycleConfiguration>";
    with_compatibility(Compatibility::Aws, |_, mut root| async move {
        root.put("/bucket?lifecycle", rules).await.expect_error(400, "MalformedXML");
    });
    with_compatibility(Compatibility::Minio, |_, mut root| async move {
        root.put("/bucket?lifecycle", rules).await.expect(200);
        assert_eq!(root.get("/bucket?lifecycle").await.expect(200).element("Filter").as_deref(), Some(""));
    });
}

#[test]
fn as_minio_a_completion_evaluates_the_condition_that_the_creation_has_sent() {
    with_compatibility(Compatibility::Minio, |_, mut root| async move {
        let refused = root.put("/bucket/key", "refused").await.expect(200);
        for (meanwhile, status, body) in [("other", 200, "part"), ("refused", 412, "refused")] {
            root.put("/bucket/key", "first").await.expect(200);
            let create = Request::new("POST", "/bucket/key?uploads")
                .header("if-none-match", refused.header("etag").unwrap());
            let upload = root.send(create).await.expect(200).element("UploadId").unwrap();
            let part =
                root.put(&format!("/bucket/key?partNumber=1&uploadId={upload}"), "part").await.expect(200);
            let parts = crate::multipart::list(&[(1, part.header("etag").unwrap())]);
            root.put("/bucket/key", meanwhile).await.expect(200);
            root.post(&format!("/bucket/key?uploadId={upload}"), parts.as_str()).await.expect(status);
            assert_eq!(root.get("/bucket/key").await.expect(200).text(), body);
        }
    });
}

fn lifecycle_of(rule: &str) -> String {
    format!("<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>")
}

#[test]
fn only_as_minio_a_lifecycle_rule_keeps_the_newest_versions_without_days() {
    let rule = "<Filter/><NoncurrentVersionExpiration><NewerNoncurrentVersions>2</NewerNoncurrentVersions>\
        </NoncurrentVersionExpiration>";
    with_compatibility(Compatibility::Aws, |_, mut root| async move {
        root.put("/bucket?lifecycle", lifecycle_of(rule)).await.expect_error(400, "MalformedXML");
    });
    with_compatibility(Compatibility::Minio, |fixture, mut root| async move {
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        root.put("/bucket?lifecycle", lifecycle_of(rule)).await.expect(200);
        let shown = root.get("/bucket?lifecycle").await.expect(200);
        assert_eq!(shown.element("NoncurrentDays"), None);
        let stored = buckets_s3_core::parse_lifecycle_xml(&shown.body).unwrap().rules[0].noncurrent.unwrap();
        assert_eq!((stored.days, stored.newer_kept), (0, Some(2)));
        for size in 1..=5 {
            root.put("/bucket/key", vec![0; size]).await.expect(200);
        }
        fixture.env.sleep(2 * DAY).await;
        let versions = fixture.client().await.get("/bucket?versions").await.expect(200);
        assert_eq!(versions.elements("Size"), ["5", "4", "3"]);
    });
}

#[test]
fn lifecycle_actions_of_minio_are_refused_by_name() {
    for compatibility in BOTH {
        with_compatibility(compatibility, |_, mut root| async move {
            for (name, action) in [
                ("DelMarkerExpiration", "<DelMarkerExpiration><Days>2</Days></DelMarkerExpiration>"),
                ("AllVersionsExpiration", "<AllVersionsExpiration><Days>2</Days></AllVersionsExpiration>"),
                (
                    "ExpiredObjectAllVersions",
                    "<Expiration><Days>2</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>",
                ),
            ] {
                let refused =
                    root.put("/bucket?lifecycle", lifecycle_of(&format!("<Filter/>{action}"))).await;
                assert!(refused.expect_error(501, "NotImplemented").text().contains(name), "{name}");
            }
            root.get("/bucket?lifecycle").await.expect_error(404, "NoSuchLifecycleConfiguration");
        });
    }
}
