//! Each operation needs the permissions that S3 documents for it, and no others.

use crate::access::{policy_of, tags_of_bucket, user};
use crate::client::Request;
use crate::fixture::{metrics_request, with_options};
use crate::replication::{RULES, options_with_target};
use crate::sts::holder;
use buckets_s3_core::server::operation_actions;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;

/// Returns requests for each operation, with the S3 actions that they need according to AWS's documentation.
/// An operation's most common request comes first. Of several actions separated by `|`, any one is enough.
///
/// The requests expect their objects to exist. `uploadId=u` is a placeholder for the id of an upload.
fn requests() -> Vec<(&'static str, &'static str, Request)> {
    let request =
        |operation, actions, method, target: &str| (operation, actions, Request::new(method, target));
    let copy = |operation, actions, target, source| {
        (operation, actions, Request::new("PUT", target).header("x-amz-copy-source", source))
    };
    let delete = |actions, details: &str| {
        let document = format!("<Delete><Object><Key>key</Key>{details}</Object></Delete>");
        ("DeleteObjects", actions, Request::new("POST", "/bucket?delete").body(document))
    };
    let with_existing = RULES.replace("arn:aws:s3:::backup", "arn:minio:replication::backup:photos").replace(
        "</Rule>",
        "<ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication></Rule>",
    );
    let hold = "<LegalHold><Status>ON</Status></LegalHold>";
    let tagging = "<Tagging><TagSet/></Tagging>";
    let control = |actions, method, parameters: &str, body: &str| {
        ("S3Control", actions, tags_of_bucket(method, parameters).body(body))
    };
    let tags = "<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>";
    let part = "/bucket/key?partNumber=1&uploadId=u";
    let mut requests = vec![
        request("ListBuckets", "ListAllMyBuckets|ListBucket|GetBucketLocation", "GET", "/"),
        request("CreateBucket", "CreateBucket", "PUT", "/another"),
        ("CreateBucket", "CreateBucket", Request::new("PUT", "/another").header("x-amz-acl", "private")),
        ("CreateBucket", "CreateBucket TagResource", Request::new("PUT", "/another").body(tags)),
        (
            "CreateBucket",
            "admin:ManageSnapshots ListBucket",
            Request::new("PUT", "/shared").header("x-tigris-snapshot", "true"),
        ),
        (
            "CreateBucket",
            "CreateBucket admin:ForkBucket ListBucket GetObject",
            Request::new("PUT", "/fork").header("x-tigris-fork-source-bucket", "shared"),
        ),
        request("HeadBucket", "ListBucket", "HEAD", "/bucket"),
        request("DeleteBucket", "DeleteBucket", "DELETE", "/bucket"),
        (
            "DeleteBucket",
            "DeleteBucket ForceDeleteBucket ListBucket",
            Request::new("DELETE", "/empty").header("x-minio-force-delete", "true"),
        ),
        request("GetBucketLocation", "GetBucketLocation", "GET", "/bucket?location"),
        request("GetBucketVersioning", "GetBucketVersioning", "GET", "/bucket?versioning"),
        request("PutBucketVersioning", "PutBucketVersioning", "PUT", "/bucket?versioning"),
        request("GetBucketEncryption", "GetEncryptionConfiguration", "GET", "/bucket?encryption"),
        request("PutBucketEncryption", "PutEncryptionConfiguration", "PUT", "/bucket?encryption"),
        request("DeleteBucketEncryption", "PutEncryptionConfiguration", "DELETE", "/bucket?encryption"),
        request("GetBucketLifecycleConfiguration", "GetLifecycleConfiguration", "GET", "/bucket?lifecycle"),
        request("PutBucketLifecycleConfiguration", "PutLifecycleConfiguration", "PUT", "/bucket?lifecycle"),
        request("DeleteBucketLifecycle", "PutLifecycleConfiguration", "DELETE", "/bucket?lifecycle"),
        request("GetBucketTagging", "GetBucketTagging", "GET", "/bucket?tagging"),
        (
            "PutBucketTagging",
            "PutBucketTagging",
            Request::new("PUT", "/bucket?tagging").body("<Tagging><TagSet/></Tagging>"),
        ),
        request("DeleteBucketTagging", "PutBucketTagging", "DELETE", "/bucket?tagging"),
        control("ListTagsForResource", "GET", "", ""),
        control("TagResource", "POST", "", "<TagResourceRequest><Tags/></TagResourceRequest>"),
        control("UntagResource", "DELETE", "?tagKeys=a", ""),
        request("GetBucketAbac", "GetBucketAbac", "GET", "/bucket?abac"),
        request("PutBucketAbac", "PutBucketAbac", "PUT", "/bucket?abac"),
        request(
            "GetObjectLockConfiguration",
            "GetBucketObjectLockConfiguration",
            "GET",
            "/bucket?object-lock",
        ),
        request(
            "PutObjectLockConfiguration",
            "PutBucketObjectLockConfiguration",
            "PUT",
            "/bucket?object-lock",
        ),
        request("GetBucketPolicy", "GetBucketPolicy", "GET", "/bucket?policy"),
        request("PutBucketPolicy", "PutBucketPolicy", "PUT", "/bucket?policy"),
        request("DeleteBucketPolicy", "DeleteBucketPolicy", "DELETE", "/bucket?policy"),
        request("GetBucketPolicyStatus", "GetBucketPolicyStatus", "GET", "/bucket?policyStatus"),
        request("GetBucketAcl", "GetBucketAcl", "GET", "/bucket?acl"),
        request("PutBucketAcl", "PutBucketAcl", "PUT", "/bucket?acl"),
        request("GetBucketCors", "GetBucketCORS", "GET", "/bucket?cors"),
        request("PutBucketCors", "PutBucketCORS", "PUT", "/bucket?cors"),
        request("DeleteBucketCors", "PutBucketCORS", "DELETE", "/bucket?cors"),
        request(
            "GetBucketOwnershipControls",
            "GetBucketOwnershipControls",
            "GET",
            "/bucket?ownershipControls",
        ),
        request(
            "PutBucketOwnershipControls",
            "PutBucketOwnershipControls",
            "PUT",
            "/bucket?ownershipControls",
        ),
        request(
            "DeleteBucketOwnershipControls",
            "PutBucketOwnershipControls",
            "DELETE",
            "/shared?ownershipControls",
        ),
        request("GetPublicAccessBlock", "GetBucketPublicAccessBlock", "GET", "/bucket?publicAccessBlock"),
        request("PutPublicAccessBlock", "PutBucketPublicAccessBlock", "PUT", "/bucket?publicAccessBlock"),
        request(
            "DeletePublicAccessBlock",
            "PutBucketPublicAccessBlock",
            "DELETE",
            "/bucket?publicAccessBlock",
        ),
        request("GetBucketNotificationConfiguration", "GetBucketNotification", "GET", "/bucket?notification"),
        request("PutBucketNotificationConfiguration", "PutBucketNotification", "PUT", "/bucket?notification"),
        request("GetBucketArchive", "ListBucket GetObject", "GET", "/bucket?archive=tar"),
        request("GetBucketChanges", "ListBucketVersions", "GET", "/bucket?changes"),
        request("GetBucketWebsite", "GetBucketWebsite", "GET", "/bucket?website"),
        request("PutBucketWebsite", "PutBucketWebsite", "PUT", "/bucket?website"),
        request("DeleteBucketWebsite", "DeleteBucketWebsite", "DELETE", "/bucket?website"),
        request("GetBucketLogging", "GetBucketLogging", "GET", "/bucket?logging"),
        request("PutBucketLogging", "PutBucketLogging", "PUT", "/bucket?logging"),
        // The event name is invalid on purpose: with a valid name, the response would never end.
        request("ListenBucketNotification", "ListenBucketNotification", "GET", "/bucket?events=none"),
        request("GetBucketReplication", "GetReplicationConfiguration", "GET", "/bucket?replication"),
        request("PutBucketReplication", "PutReplicationConfiguration", "PUT", "/bucket?replication"),
        (
            "PutBucketReplication",
            "PutReplicationConfiguration GetObject DeleteObject admin:StartBatchJob admin:SetBucketTarget",
            Request::new("PUT", "/bucket?replication").body(with_existing),
        ),
        request("DeleteBucketReplication", "PutReplicationConfiguration", "DELETE", "/bucket?replication"),
        request("ListObjects", "ListBucket", "GET", "/bucket"),
        request("ListObjectsV2", "ListBucket", "GET", "/bucket?list-type=2"),
        request("ListObjectVersions", "ListBucketVersions", "GET", "/bucket?versions"),
        request("ListMultipartUploads", "ListBucketMultipartUploads", "GET", "/bucket?uploads"),
        delete("DeleteObject", ""),
        delete("DeleteObject GetObject", "<ETag>other</ETag>"),
        delete("DeleteObjectVersion", "<VersionId>null</VersionId>"),
        delete("DeleteObjectVersion GetObjectVersion", "<VersionId>null</VersionId><ETag>other</ETag>"),
        request("GetObject", "GetObject", "GET", "/bucket/key"),
        request("GetObject", "GetObjectVersion", "GET", "/bucket/key?versionId=null"),
        request("HeadObject", "GetObject", "HEAD", "/bucket/key"),
        request("HeadObject", "GetObjectVersion", "HEAD", "/bucket/key?versionId=null"),
        request("GetObjectAttributes", "GetObject GetObjectAttributes", "GET", "/bucket/key?attributes"),
        request(
            "GetObjectAttributes",
            "GetObjectVersion GetObjectVersionAttributes",
            "GET",
            "/bucket/key?attributes&versionId=null",
        ),
        request("GetObjectAcl", "GetObjectAcl", "GET", "/bucket/key?acl"),
        request("GetObjectAcl", "GetObjectVersionAcl", "GET", "/bucket/key?acl&versionId=null"),
        request("PutObjectAcl", "PutObjectAcl", "PUT", "/bucket/key?acl"),
        request("PutObjectAcl", "PutObjectVersionAcl", "PUT", "/bucket/key?acl&versionId=null"),
        request("ListObjectAnnotations", "ListObjectAnnotations", "GET", "/bucket/key?annotation"),
        request(
            "ListObjectAnnotations",
            "ListObjectVersionAnnotations",
            "GET",
            "/bucket/key?annotation&versionId=null",
        ),
        request(
            "GetObjectAnnotation",
            "GetObjectAnnotation",
            "GET",
            "/bucket/key?annotation&annotationName=a",
        ),
        request(
            "GetObjectAnnotation",
            "GetObjectVersionAnnotation",
            "GET",
            "/bucket/key?annotation&annotationName=a&versionId=null",
        ),
        request("GetObjectTorrent", "GetObjectTorrent", "GET", "/bucket/key?torrent"),
        request("GetObjectTorrent", "GetObjectVersionTorrent", "GET", "/bucket/key?torrent&versionId=null"),
        request("SelectObjectContent", "GetObject", "POST", "/bucket/key?select&select-type=2"),
        request(
            "SelectObjectContent",
            "GetObjectVersion",
            "POST",
            "/bucket/key?select&select-type=2&versionId=null",
        ),
        request("RestoreObject", "RestoreObject", "POST", "/bucket/key?restore"),
        request("GetObjectRetention", "GetObjectRetention", "GET", "/bucket/key?retention"),
        (
            "PutObjectRetention",
            "PutObjectRetention",
            Request::new("PUT", "/bucket/key?retention").body("<Retention/>"),
        ),
        request("GetObjectLegalHold", "GetObjectLegalHold", "GET", "/bucket/key?legal-hold"),
        (
            "PutObjectLegalHold",
            "PutObjectLegalHold",
            Request::new("PUT", "/bucket/key?legal-hold").body(hold),
        ),
        request("GetObjectTagging", "GetObjectTagging", "GET", "/bucket/key?tagging"),
        request("GetObjectTagging", "GetObjectVersionTagging", "GET", "/bucket/key?tagging&versionId=null"),
        ("PutObjectTagging", "PutObjectTagging", Request::new("PUT", "/bucket/key?tagging").body(tagging)),
        (
            "PutObjectTagging",
            "PutObjectVersionTagging",
            Request::new("PUT", "/bucket/key?tagging&versionId=null").body(tagging),
        ),
        request("DeleteObjectTagging", "DeleteObjectTagging", "DELETE", "/bucket/key?tagging"),
        request(
            "DeleteObjectTagging",
            "DeleteObjectVersionTagging",
            "DELETE",
            "/bucket/key?tagging&versionId=null",
        ),
        ("PutObject", "PutObject", Request::new("PUT", "/bucket/key").body("x")),
        copy("CopyObject", "PutObject GetObject", "/bucket/copy", "bucket/key"),
        copy("CopyObject", "PutObject GetObjectVersion", "/bucket/copy", "bucket/key?versionId=null"),
        copy(
            "CopyObject",
            "PutObject PutObjectTagging GetObject GetObjectTagging",
            "/bucket/copy",
            "bucket/tagged",
        ),
        copy(
            "CopyObject",
            "PutObject PutObjectTagging GetObjectVersion GetObjectVersionTagging",
            "/bucket/copy",
            "bucket/tagged?versionId=null",
        ),
        (
            "RenameObject",
            "PutObject GetObject DeleteObject",
            Request::new("PUT", "/bucket/new?renameObject").header("x-amz-rename-source", "key"),
        ),
        request("DeleteObject", "DeleteObject", "DELETE", "/bucket/key"),
        request("DeleteObject", "DeleteObjectVersion", "DELETE", "/bucket/key?versionId=null"),
        (
            "DeleteObject",
            "DeleteObjectVersion GetObjectVersion",
            Request::new("DELETE", "/bucket/key?versionId=null").header("if-match", "other"),
        ),
        request("CreateMultipartUpload", "PutObject", "POST", "/bucket/key?uploads"),
        ("UploadPart", "PutObject", Request::new("PUT", part).body("x")),
        copy("UploadPartCopy", "PutObject GetObject", part, "bucket/key"),
        copy("UploadPartCopy", "PutObject GetObjectVersion", part, "bucket/key?versionId=null"),
        request("CompleteMultipartUpload", "PutObject", "POST", "/bucket/key?uploadId=u"),
        request("AbortMultipartUpload", "AbortMultipartUpload", "DELETE", "/bucket/key?uploadId=u"),
        request("ListParts", "ListMultipartUploadParts", "GET", "/bucket/key?uploadId=u"),
        request("GetPart", "GetObject", "GET", "/bucket/key?part&partNumber=1&uploadId=u"),
    ];
    for (setting, get, put) in [
        ("accelerate", "GetAccelerateConfiguration", "PutAccelerateConfiguration"),
        ("analytics", "GetAnalyticsConfiguration", "PutAnalyticsConfiguration"),
        ("intelligent-tiering", "GetIntelligentTieringConfiguration", "PutIntelligentTieringConfiguration"),
        ("inventory", "GetInventoryConfiguration", "PutInventoryConfiguration"),
        ("metrics", "GetMetricsConfiguration", "PutMetricsConfiguration"),
        ("requestPayment", "GetBucketRequestPayment", "PutBucketRequestPayment"),
        ("default-storage-class", "GetBucketDefaultStorageClass", "PutBucketDefaultStorageClass"),
    ] {
        let target = format!("/bucket?{setting}");
        requests.extend([
            request("GetBucketSetting", get, "GET", &target),
            request("PutBucketSetting", put, "PUT", &target),
            request("DeleteBucketSetting", put, "DELETE", &target),
        ]);
    }
    requests
}

const NEW_OBJECT: &str = "PutObject CopyObject RenameObject CreateMultipartUpload";

/// Each row holds some operations, the name and value of a header, and the additional actions that these
/// operations need if the request has that header.
const HEADERS: &[(&str, &str, &str, &str)] = &[
    (NEW_OBJECT, "x-amz-tagging", "a=b", "PutObjectTagging"),
    (NEW_OBJECT, "x-amz-acl", "private", "PutObjectAcl"),
    ("PutObject", "x-amz-grant-full-control", "id=a", "PutObjectAcl"),
    ("PutObject", "x-amz-grant-read", "id=a", "PutObjectAcl"),
    ("PutObject", "x-amz-grant-read-acp", "id=a", "PutObjectAcl"),
    ("PutObject", "x-amz-grant-write", "id=a", "PutObjectAcl"),
    ("PutObject", "x-amz-grant-write-acp", "id=a", "PutObjectAcl"),
    (NEW_OBJECT, "x-amz-object-lock-mode", "GOVERNANCE", "PutObjectRetention"),
    (NEW_OBJECT, "x-amz-object-lock-legal-hold", "ON", "PutObjectLegalHold"),
    (NEW_OBJECT, "if-match", "other", "GetObject"),
    ("CompleteMultipartUpload DeleteObject", "if-match", "other", "GetObject"),
    ("DeleteObject", "x-amz-if-match-size", "1", "GetObject"),
    ("DeleteObject", "x-amz-if-match-last-modified-time", "Thu, 01 Jan 1970 00:00:00 GMT", "GetObject"),
    ("PutObject", "x-amz-write-offset-bytes", "7", "GetObject"),
    (NEW_OBJECT, "x-amz-replication-status", "REPLICA", "ReplicateObject"),
    ("PutObject CreateMultipartUpload", "x-buckets-migrated-from", "7/a", "ReplicateObject"),
    ("UploadPart UploadPartCopy", "x-amz-replication-status", "REPLICA", "ReplicateObject"),
    ("CompleteMultipartUpload", "x-amz-replication-status", "REPLICA", "ReplicateObject"),
    ("PutObjectTagging DeleteObjectTagging", "x-amz-replication-status", "REPLICA", "ReplicateTags"),
    ("DeleteObject", "x-amz-replication-status", "REPLICA", "ReplicateDelete"),
    ("DeleteObject DeleteObjects", "x-amz-bypass-governance-retention", "true", "BypassGovernanceRetention"),
    ("PutObjectRetention", "x-amz-bypass-governance-retention", "true", "BypassGovernanceRetention"),
    ("CreateBucket", "x-amz-acl", "authenticated-read", "PutBucketAcl"),
    ("CreateBucket", "x-amz-object-ownership", "ObjectWriter", "PutBucketOwnershipControls"),
    (
        "CreateBucket",
        "x-amz-bucket-object-lock-enabled",
        "true",
        "PutBucketObjectLockConfiguration PutBucketVersioning",
    ),
];

/// Returns all [`requests`], plus the first request of each operation repeated with each of its [`HEADERS`].
fn with_headers() -> Vec<(&'static str, String, Request)> {
    let plain = requests();
    let mut all = Vec::new();
    for (operations, name, value, added) in HEADERS {
        for operation in operations.split(' ') {
            let (_, actions, request) = plain.iter().find(|(known, ..)| *known == operation).unwrap();
            let mut request = request.clone().header(name, value);
            // ACL headers need a permission only in a bucket that has ACLs enabled, such as `/shared`.
            request.target = request.target.replace("/bucket", "/shared");
            all.push((operation, format!("{actions} {added}"), request));
        }
    }
    all.extend(
        plain.into_iter().map(|(operation, actions, request)| (operation, actions.to_owned(), request)),
    );
    all
}

#[test]
fn every_operation_needs_exactly_its_permissions() {
    with_options(0, options_with_target(), |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.send(Request::new("PUT", "/bucket/tagged").header("x-amz-tagging", "a=b")).await.expect(200);
        let shared = Request::new("PUT", "/shared").header("x-amz-object-ownership", "ObjectWriter");
        root.send(shared).await.expect(200);
        root.put("/empty", "").await.expect(200);
        // Another user creates the upload, because the creator of an upload has extra permissions on it.
        let mut other = user(&fixture, "other", &["readwrite"]).await;
        let upload = other.post("/bucket/key?uploads", "").await.expect(200).element("UploadId").unwrap();
        for (operation, actions, mut request) in with_headers() {
            request.target = request.target.replace("uploadId=u", &format!("uploadId={upload}"));
            let whole_name =
                |name: &str| if name.contains(':') { name.to_owned() } else { format!("s3:{name}") };
            let needed: Vec<Vec<String>> =
                actions.split(' ').map(|either| either.split('|').map(whole_name).collect()).collect();
            let first: Vec<&String> = needed.iter().map(|either| &either[0]).collect();
            let missing = needed.iter().map(|either| ("NotAction", json!(either), true));
            for (field, actions, is_refused) in missing.chain([("Action", json!(first), false)]) {
                root.put("/bucket/key", "content").await.expect(200);
                root.put("/shared/key", "content").await.expect(200);
                let statement = json!({ "Effect": "Allow", field: actions, "Resource": "*" });
                let policy = policy_of(statement);
                let session = root.query("sts", "AssumeRole", &[("Policy", &policy)]).await;
                let reply = holder(&fixture, session).await.send(request.clone()).await;
                let has_code = reply.element("Code").as_deref() == Some("AccessDenied");
                // DeleteObjects reports a denial per key with status 200, so the error code is checked
                // instead of the status. HEAD responses have only a status.
                let found = has_code || operation.starts_with("Head") && reply.status == 403;
                assert_eq!(found, is_refused, "{operation} with {policy}: {} {}", reply.status, reply.text());
            }
        }
        root.write(metrics_request()).await;
        let metrics = root.reply("GET").await.text();
        for (operation, _) in operation_actions() {
            let is_known = metrics.lines().any(|line| line.contains(&format!("operation=\"{operation}\"")));
            assert!(is_known, "{operation}: add a request for it to this test");
        }
    });
}

#[test]
fn every_permission_of_an_operation_is_tested() {
    let requests = with_headers();
    let mut tested = BTreeSet::new();
    for (operation, actions, _) in &requests {
        tested.extend(
            actions.split([' ', '|']).map(|action| (*operation, action.trim_start_matches("admin:"))),
        );
    }
    for (operation, action) in operation_actions() {
        assert!(tested.contains(&(operation, action)), "{operation}: add a request that needs {action}");
    }
    // Permissions that an operation checks in its own code are missing from `operation_actions`, so the test
    // searches the source for them.
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/core/src/server/op")).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        for rest in text.split("Action::").skip(1) {
            let action = rest.split(|sign: char| !sign.is_alphanumeric()).next().unwrap();
            assert!(tested.iter().any(|(_, known)| *known == action), "add a request that needs {action}");
        }
    }
}
