//! Tests static website hosting from buckets.

use crate::client::{Client, Reply, Request};
use crate::fixture::{small_limits, with_options, with_server};
use buckets_s3_core::server::{Options, Serves};
use std::io::Read;
use std::time::Duration;

const PUBLIC: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
    "Resource":"arn:aws:s3:::photos/*"}]}"#;
const WEBSITE: &str = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>\
    <ErrorDocument><Key>error.html</Key></ErrorDocument><RoutingRules><RoutingRule>\
    <Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition>\
    <Redirect><ReplaceKeyPrefixWith>new/</ReplaceKeyPrefixWith></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>";

async fn browse(client: &mut Client, method: &str, host: &str, path: &str) -> Reply {
    browse_with(client, method, host, path, "").await
}

/// Sends an unsigned request. `headers` holds complete header lines, each ending in CRLF.
async fn browse_with(client: &mut Client, method: &str, host: &str, path: &str, headers: &str) -> Reply {
    client.write(format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n")).await;
    client.reply(method).await
}

#[test]
fn a_bucket_is_a_website_if_everybody_may_read_it() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        for bucket in ["/photos", "/www.photos.org"] {
            root.put(bucket, "").await.expect(200);
        }
        for (key, content) in
            [("index.html", "home"), ("a/index.html", "a"), ("b", "b"), ("error.html", "sorry")]
        {
            root.put(&format!("/photos/{key}"), content).await.expect(200);
        }
        let moved =
            Request::new("PUT", "/photos/moved").header("x-amz-website-redirect-location", "https://c.org/d");
        root.send(moved).await.expect(200);
        let stored = root.get("/photos/moved").await.expect(200);
        assert_eq!(stored.header("x-amz-website-redirect-location"), Some("https://c.org/d"));

        let mut browser = fixture.client_on(fixture.connect_to_websites().await);
        let host = "photos.web.org:9080";
        browse(&mut browser, "GET", host, "/").await.expect(404);
        root.get("/photos?website").await.expect_error(404, "NoSuchWebsiteConfiguration");
        root.put("/photos?website", WEBSITE).await.expect(200);
        assert_eq!(root.get("/photos?website").await.expect(200).elements("Suffix"), ["index.html"]);
        // Without a public policy the page is refused. Root's permissions on the S3 port do not apply to
        // websites.
        browse(&mut browser, "GET", host, "/").await.expect(403);
        root.put("/photos?policy", PUBLIC).await.expect(204);

        for (path, status, shown) in [
            ("/", 200, "home"),
            ("/a/", 200, "a"),
            ("/b?versionId=x&acl&q=100%", 200, "b"),
            // A visitor who may not list the bucket gets 403 instead of 404, and so does not learn which keys
            // exist.
            ("/none", 403, "sorry"),
        ] {
            assert_eq!(browse(&mut browser, "GET", host, path).await.expect(status).text(), shown, "{path}");
        }
        for (path, status, location) in
            [("/a", 302, "/a/"), ("/old/x%20y", 301, "/new/x%20y"), ("/moved", 301, "https://c.org/d")]
        {
            let reply = browse(&mut browser, "GET", host, path).await.expect(status);
            assert_eq!(reply.header("location"), Some(location), "{path}");
        }
        browse(&mut browser, "HEAD", host, "/").await.expect(200);
        browse(&mut browser, "DELETE", host, "/b").await.expect(405);
        root.get("/photos/b").await.expect(200);

        // A bucket that is named like a host serves the website of that host.
        let elsewhere = "<WebsiteConfiguration><RedirectAllRequestsTo><HostName>photos.web.org</HostName></RedirectAllRequestsTo></WebsiteConfiguration>";
        root.put("/www.photos.org?website", elsewhere).await.expect(200);
        let reply = browse(&mut browser, "GET", "www.photos.org", "/b").await.expect(301);
        assert_eq!(reply.header("location"), Some("//photos.web.org/b"));
        root.delete("/photos?website").await.expect(204);
        let reply = browse(&mut browser, "GET", host, "/").await.expect(404);
        assert!(reply.text().contains("NoSuchWebsiteConfiguration"), "{}", reply.text());
    });
}

#[test]
fn a_website_answers_preflight_requests_by_the_cors_rules_of_its_bucket() {
    const CORS: &str = "<CORSConfiguration><CORSRule><AllowedOrigin>https://app.org</AllowedOrigin>\
        <AllowedMethod>GET</AllowedMethod><AllowedHeader>*</AllowedHeader></CORSRule></CORSConfiguration>";
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        root.put("/photos", "").await.expect(200);
        root.put("/photos?website", WEBSITE).await.expect(200);
        let mut browser = fixture.client_on(fixture.connect_to_websites().await);
        let mut ask = async |path: &str, origin: &str| {
            let headers = format!(
                "Origin: {origin}\r\nAccess-Control-Request-Method: GET\r\nAccess-Control-Request-Headers: x-app\r\n"
            );
            browse_with(&mut browser, "OPTIONS", "photos.web.org:9080", path, &headers).await
        };
        ask("/data.json", "https://app.org").await.expect(403);

        root.put("/photos?cors", CORS).await.expect(200);
        // The preflight succeeds even for the last path, which a routing rule redirects.
        for path in ["/", "/data.json", "/old/data.json"] {
            let reply = ask(path, "https://app.org").await.expect(200);
            assert_eq!(reply.header("access-control-allow-origin"), Some("https://app.org"), "{path}");
            assert_eq!(reply.header("access-control-allow-headers"), Some("x-app"), "{path}");
        }
        let reply = ask("/data.json", "https://other.org").await.expect(403);
        assert_eq!(reply.header("access-control-allow-origin"), None);
    });
}

#[test]
fn whoever_reads_pages_keeps_the_connection_longer_than_who_does_not() {
    let options = Options { serves: Serves::Websites, limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut reader = fixture.client().await;
        let mut silent = Vec::new();
        for _ in 0..3 {
            fixture.env.sleep(Duration::from_millis(100)).await;
            silent.push(fixture.client().await);
        }
        fixture.env.sleep(Duration::from_millis(100)).await;
        browse(&mut reader, "GET", "photos.org", "/").await.expect(404);
        // This connection exceeds the limit by one, so the server has to close another connection.
        let mut other = fixture.client().await;
        browse(&mut other, "GET", "photos.org", "/").await.expect(404);
        browse(&mut reader, "GET", "photos.org", "/").await.expect(404);
    });
}

#[test]
fn browsers_get_pages_compressed_and_others_as_they_are() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        root.put("/photos", "").await.expect(200);
        root.put("/photos?website", WEBSITE).await.expect(200);
        root.put("/photos?policy", PUBLIC).await.expect(204);
        let page: String = (0..40_000).map(|line| format!("<p>line {line}</p>\n")).collect();
        for (key, content_type) in [("page.html", "text/html"), ("page.png", "image/png")] {
            let put = Request::new("PUT", &format!("/photos/{key}")).header("content-type", content_type);
            root.send(put.body(page.as_str())).await.expect(200);
        }
        let mut browser = fixture.client_on(fixture.connect_to_websites().await);
        let host = "photos.web.org:9080";
        const GZIP: &str = "Accept-Encoding: br, gzip\r\n";

        let plain = browse(&mut browser, "GET", host, "/page.html").await.expect(200);
        assert!(plain.text() == page && plain.header("content-encoding").is_none());
        assert_eq!(plain.header("vary"), Some("Accept-Encoding"));
        let etag = plain.header("etag").unwrap();

        let reply = browse_with(&mut browser, "GET", host, "/page.html", GZIP).await.expect(200);
        assert_eq!(reply.header("content-encoding"), Some("gzip"));
        assert_eq!(reply.header("vary"), Some("Accept-Encoding"));
        assert_eq!((reply.header("content-length"), reply.header("accept-ranges")), (None, None));
        assert!(reply.body.len() < page.len() / 4, "{}", reply.body.len());
        let mut unpacked = String::new();
        flate2::read::GzDecoder::new(&reply.body[..]).read_to_string(&mut unpacked).unwrap();
        assert!(unpacked == page);
        // The compressed bytes differ from the stored bytes, so the ETag must be weak.
        let weak = format!("W/{etag}");
        assert_eq!(reply.header("etag"), Some(weak.as_str()));
        let known = format!("{GZIP}If-None-Match: {weak}\r\n");
        let reply = browse_with(&mut browser, "GET", host, "/page.html", &known).await.expect(304);
        assert_eq!(reply.header("etag"), Some(weak.as_str()));

        let head = browse_with(&mut browser, "HEAD", host, "/page.html", GZIP).await.expect(200);
        assert_eq!((head.header("content-encoding"), head.header("content-length")), (Some("gzip"), None));

        let part = format!("{GZIP}Range: bytes=3-9\r\n");
        let reply = browse_with(&mut browser, "GET", host, "/page.html", &part).await.expect(206);
        assert_eq!(reply.text(), page[3..10]);
        let reply = browse_with(&mut browser, "GET", host, "/page.png", GZIP).await.expect(200);
        assert!(reply.text() == page && reply.header("content-encoding").is_none());
        // S3 clients get the stored bytes, even if their HTTP library requests gzip.
        let reply =
            root.send(Request::new("GET", "/photos/page.html").header("accept-encoding", "gzip")).await;
        assert!(reply.text() == page && reply.header("content-encoding").is_none());
        assert_eq!(reply.header("etag"), Some(etag));
    });
}

#[test]
fn folders_and_the_error_page_are_found_if_the_policy_asks_for_a_referer() {
    const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
        "Resource":"arn:aws:s3:::photos/*","Condition":{"StringEquals":{"aws:Referer":"proxy"}}}]}"#;
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        // With access control lists, the permission is checked again for the object that was read.
        let create = Request::new("PUT", "/photos").header("x-amz-object-ownership", "ObjectWriter");
        root.send(create).await.expect(200);
        root.put("/photos?website", WEBSITE).await.expect(200);
        root.put("/photos?policy", POLICY).await.expect(204);
        root.put("/photos/a/index.html", "a").await.expect(200);
        root.put("/photos/error.html", "sorry").await.expect(200);
        let mut browser = fixture.client_on(fixture.connect_to_websites().await);
        let host = "photos.web.org:9080";
        let referer = "Referer: proxy\r\n";
        browse_with(&mut browser, "GET", host, "/a", referer).await.expect(302);
        assert_eq!(
            browse_with(&mut browser, "GET", host, "/none", referer).await.expect(403).text(),
            "sorry"
        );
        assert_ne!(browse(&mut browser, "GET", host, "/none").await.expect(403).text(), "sorry");
    });
}

#[test]
fn a_redirect_by_a_rule_keeps_the_query() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        root.put("/photos", "").await.expect(200);
        root.put("/photos?website", WEBSITE).await.expect(200);
        let mut browser = fixture.client_on(fixture.connect_to_websites().await);
        let reply = browse(&mut browser, "GET", "photos.web.org:9080", "/old/a?q=b%20c&d").await.expect(301);
        assert_eq!(reply.header("location"), Some("/new/a?q=b%20c&d"));
    });
}
