//! Tests the rules that apply to every XML request body: its limits, the accepted spellings, and that no
//! element is ignored.

use crate::client::{Client, Request};
use crate::fixture::with_options;
use buckets_s3_core::server::{
    HttpClient, HttpRequest, HttpResponse, Options, Replication, ReplicationTarget,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An HTTP client for which every replication target is unreachable.
#[derive(Debug)]
struct Away;

impl HttpClient for Away {
    fn send(&self, _: HttpRequest, answer: Box<dyn FnOnce(Result<HttpResponse, String>) + Send>) {
        answer(Err("it is away".to_owned()));
    }
}

/// Runs `test` with `/bucket/key`, in a bucket with object lock and access control lists, and with the replication target `backup`.
fn with_object<F: Future<Output = ()>>(test: impl Fn(Client) -> F) {
    let target = ReplicationTarget {
        scheme: "https://".to_owned(),
        host: "other".to_owned(),
        bucket: "photos".to_owned(),
        access_key: "key".to_owned(),
        secret_key: "secret".to_owned(),
        region: "us-east-1".to_owned(),
        allows_permanent_deletes: true,
    };
    let replication =
        Replication { targets: BTreeMap::from([("backup".to_owned(), target)]), http: Arc::new(Away) };
    let options =
        Options { replication: Some(replication), new_buckets_have_acls: true, ..Options::default() };
    with_options(0, options, async |fixture| {
        let mut client = fixture.client().await;
        let create = Request::new("PUT", "/bucket").header("x-amz-bucket-object-lock-enabled", "true");
        client.send(create).await.expect(200);
        client.put("/bucket/key", "content").await.expect(200);
        test(client).await;
    });
}

/// Expands an outline into an XML document: `A(B=1 C())` becomes `<A><B>1</B><C></C></A>`.
fn xml(outline: &str) -> String {
    let mut document = String::new();
    let mut open = Vec::new();
    for piece in outline.split_inclusive(['(', ')', ' ']) {
        let word = piece.trim_end_matches(['(', ')', ' ']);
        if let Some((name, text)) = word.split_once('=') {
            document += &format!("<{name}>{text}</{name}>");
        } else if piece.ends_with('(') {
            document += &format!("<{word}>");
            open.push(word);
        }
        if piece.ends_with(')') {
            document += &format!("</{}>", open.pop().unwrap());
        }
    }
    document
}

/// Starts a multipart upload with one part. Returns the request target of the upload, and the outline of the
/// part's elements.
async fn upload(client: &mut Client) -> (String, String) {
    let id = client.post("/bucket/parts?uploads", "").await.expect(200).element("UploadId").unwrap();
    let target = format!("/bucket/parts?uploadId={id}");
    let part = client.put(&format!("{target}&partNumber=1"), "part").await.expect(200);
    (target, format!("PartNumber=1 ETag={}", part.header("etag").unwrap()))
}

fn replication_rule(prefix: &str) -> String {
    format!("Rule(Status=Enabled Filter(Prefix={prefix}) Destination(Bucket=arn:aws:s3:::backup))")
}

#[test]
fn no_document_may_have_an_unknown_or_repeated_element_or_stray_text() {
    with_object(|mut client| async move {
        let owner = client.get("/bucket?acl").await.expect(200).element("ID").unwrap();
        let acl = format!(
            "AccessControlPolicy(Owner(ID={owner}) AccessControlList(Grant(Grantee(ID={owner}) Permission=FULL_CONTROL)))"
        );
        let (upload, part) = upload(&mut client).await;
        let settings = [
            ("/other", "CreateBucketConfiguration(LocationConstraint=eu Tags(Tag(Key=a Value=b)))"),
            ("/bucket?abac", "AbacStatus(Status=Enabled)"),
            ("/bucket?accelerate", "AccelerateConfiguration(Status=Suspended)"),
            ("/bucket?acl", &acl),
            (
                "/bucket?cors",
                "CORSConfiguration(CORSRule(ID=a AllowedOrigin=* AllowedMethod=GET MaxAgeSeconds=1))",
            ),
            (
                "/bucket?encryption",
                "ServerSideEncryptionConfiguration(Rule(BlockedEncryptionTypes(EncryptionType=SSE-C)))",
            ),
            (
                "/bucket?lifecycle",
                "LifecycleConfiguration(Rule(Status=Enabled Filter(Prefix=a) Expiration(Days=1)))",
            ),
            ("/bucket?logging", "BucketLoggingStatus(LoggingEnabled(TargetBucket=other TargetPrefix=a))"),
            ("/bucket?notification", "NotificationConfiguration()"),
            (
                "/bucket?object-lock",
                "ObjectLockConfiguration(ObjectLockEnabled=Enabled Rule(DefaultRetention(Mode=GOVERNANCE Days=1)))",
            ),
            ("/bucket?ownershipControls", "OwnershipControls(Rule(ObjectOwnership=ObjectWriter))"),
            ("/bucket?publicAccessBlock", "PublicAccessBlockConfiguration(BlockPublicAcls=true)"),
            ("/bucket?requestPayment", "RequestPaymentConfiguration(Payer=BucketOwner)"),
            ("/bucket?tagging", "Tagging(TagSet(Tag(Key=a Value=b)))"),
            ("/bucket?versioning", "VersioningConfiguration(Status=Enabled)"),
            (
                "/bucket?website",
                "WebsiteConfiguration(IndexDocument(Suffix=a) RoutingRules(RoutingRule(Redirect(HostName=h))))",
            ),
            ("/bucket/key?legal-hold", "LegalHold(Status=ON)"),
            ("/bucket/key?retention", "Retention(Mode=GOVERNANCE RetainUntilDate=2999-01-01T00:00:00Z)"),
            ("/bucket?replication", &format!("ReplicationConfiguration(Role=r {})", replication_rule("a"))),
        ];
        let complete = format!("CompleteMultipartUpload(Part({part}))");
        let others =
            [(upload.as_str(), complete.as_str()), ("/bucket?delete", "Delete(Object(Key=a) Quiet=true)")];
        let requests =
            settings.map(|setting| ("PUT", setting)).into_iter().chain(others.map(|other| ("POST", other)));
        for (method, (target, outline)) in requests {
            let document = xml(outline);
            let mut wrong = Vec::new();
            for (at, _) in document.match_indices("</") {
                let (before, after) = document.split_at(at);
                wrong.push(format!("{before}<Unknown>1</Unknown>{after}"));
                if before.ends_with('>') {
                    wrong.push(format!("{before}text{after}"));
                }
            }
            let is_single = |word: &&str| word.contains('=') && !word.starts_with("Allowed");
            for element in outline.split(['(', ')', ' ']).filter(is_single).map(xml) {
                wrong.push(document.replacen(&element, &element.repeat(2), 1));
            }
            for document in wrong {
                let reply = client.send(Request::new(method, target).body(document.clone())).await;
                assert!(matches!(reply.status, 400 | 501), "{document}: {}", reply.status);
            }
            let reply = client.send(Request::new(method, target).body(document.clone())).await;
            assert!(reply.status < 300, "{document}: {}", reply.text());
        }
    });
}

#[test]
fn root_elements_may_have_the_names_that_sdks_have_sent() {
    with_object(|mut client| async move {
        for (target, outline, element, expected) in [
            ("/bucket/key?legal-hold", "ObjectLockLegalHold(Status=ON)", "Status", "ON"),
            (
                "/bucket/key?retention",
                "ObjectLockRetention(Mode=GOVERNANCE RetainUntilDate=2999-01-01T00:00:00Z)",
                "Mode",
                "GOVERNANCE",
            ),
            (
                "/bucket?lifecycle",
                "BucketLifecycleConfiguration(Rule(Status=Enabled Filter() Expiration(Days=7)))",
                "Days",
                "7",
            ),
        ] {
            client.put(target, xml(outline)).await.expect(200);
            assert_eq!(client.get(target).await.expect(200).element(element).unwrap(), expected);
        }
        client.put("/other", xml("CreateBucketConstraint(LocationConstraint=EU)")).await.expect(200);
        assert!(client.get("/other?location").await.text().contains(">EU<"));
        for root in ["CompletedMultipartUpload", "MultipartUpload", "CompleteMultipartUploadRequest"] {
            let (target, part) = upload(&mut client).await;
            client
                .post(&target, xml(&format!("{root}(Part({part} Size=4 ChecksumSHA1()))")))
                .await
                .expect(200);
            assert_eq!(client.get("/bucket/parts").await.text(), "part");
            client.delete("/bucket/parts").await.expect(204);
        }
        // A misspelled root element is refused, because accepting it would remove all rules.
        let reply = client.put("/bucket?notification", "<NotificationConfigurations/>").await;
        reply.expect_error(400, "MalformedXML");
    });
}

#[test]
fn booleans_have_the_spellings_of_xml_schema_in_any_case() {
    with_object(|mut client| async move {
        for (sent, meant) in [("True", "true"), ("0", "false"), ("1", "true"), ("FALSE", "false")] {
            for (target, element, outline) in [
                ("/bucket?publicAccessBlock", "IgnorePublicAcls", "PublicAccessBlockConfiguration(?)"),
                (
                    "/bucket?lifecycle",
                    "ExpiredObjectDeleteMarker",
                    "LifecycleConfiguration(Rule(Status=Enabled Filter() Expiration(?)))",
                ),
                (
                    "/bucket?encryption",
                    "BucketKeyEnabled",
                    "ServerSideEncryptionConfiguration(Rule(ApplyServerSideEncryptionByDefault(SSEAlgorithm=AES256 KMSMasterKeyID()) ?))",
                ),
            ] {
                let with = |value: &str| xml(&outline.replace('?', &format!("{element}={value}")));
                client.put(target, with(sent)).await.expect(200);
                client.put(target, with("yes")).await.expect_error(400, "MalformedXML");
                assert_eq!(client.get(target).await.element(element).unwrap(), meant, "{element}={sent}");
            }
            let reply =
                client.post("/bucket?delete", xml(&format!("Delete(Quiet={sent} Object(Key=a))"))).await;
            assert_eq!(reply.expect(200).element("Deleted").is_none(), meant == "true");
        }
    });
}

#[test]
fn the_error_names_the_limit_and_the_element() {
    with_object(|mut client| async move {
        let long = "N".repeat(8000);
        for (target, document, expected) in [
            (
                "/bucket?replication",
                xml(&format!("ReplicationConfiguration(Rule({long}({})))", "Status=Enabled ".repeat(100))),
                "a name of more than 128 bytes at /ReplicationConfiguration/Rule",
            ),
            (
                "/bucket?lifecycle",
                xml(&format!("LifecycleConfiguration({})", "Rule()".repeat(1001))),
                "more than 1000 of this element at /LifecycleConfiguration/Rule",
            ),
            ("/bucket?tagging", xml("Tagging(Tags())"), "invalid element at /Tagging/Tags"),
        ] {
            let message =
                client.put(target, document).await.expect_error(400, "MalformedXML").element("Message");
            assert!(message.as_ref().unwrap().ends_with(expected), "{message:?}");
        }
    });
}

#[test]
fn rules_that_are_too_long_to_store_are_refused_and_the_present_ones_stay() {
    with_object(|mut client| async move {
        let rules = |prefix: &str, count| {
            xml(&format!("ReplicationConfiguration({})", replication_rule(prefix).repeat(count)))
        };
        client.put("/bucket?replication", rules("a", 10)).await.expect(200);
        // Each `"` takes two bytes in the stored JSON, which makes the rules too long.
        let reply = client.put("/bucket?replication", rules(&"\"".repeat(800), 1000)).await;
        assert!(reply.expect_error(400, "InvalidRequest").text().contains("too long"));
        assert_eq!(client.get("/bucket?replication").await.expect(200).elements("Prefix"), ["a"; 10]);
    });
}
