//! Tests plus signs in paths, which stand for spaces in the links that AWS shows.

use crate::client::{Reply, Request};
use crate::fixture::{Fixture, with_bucket};

const PUBLIC: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",
    "Action":["s3:GetObject","s3:DeleteObject"],"Resource":"arn:aws:s3:::bucket/open*"}]}"#;

async fn unsigned(fixture: &Fixture, method: &str, target: &str) -> Reply {
    let mut client = fixture.client().await;
    let host = client.host.clone();
    client.write(format!("{method} {target} HTTP/1.1\r\nHost: {host}\r\n\r\n")).await;
    client.reply(method).await
}

#[test]
fn an_unsigned_read_takes_a_plus_for_a_space_if_it_would_fail_otherwise() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket?policy", PUBLIC).await.expect(204);
        for key in ["open%20a%2Bb", "open%20b", "open%2Bb", "secret%20a"] {
            root.put(&format!("/bucket/{key}"), key).await.expect(200);
        }
        assert_eq!(unsigned(&fixture, "GET", "/bucket/open+a%2Bb").await.text(), "open%20a%2Bb");
        assert_eq!(unsigned(&fixture, "GET", "/bucket/open+b").await.text(), "open%2Bb");
        for target in ["/bucket/open%2Ba%2Bb", "/bucket/secret+a", "/bucket/secret+b"] {
            unsigned(&fixture, "GET", target).await.expect_error(403, "AccessDenied");
        }
        for _ in 0..2 {
            unsigned(&fixture, "DELETE", "/bucket/open+b").await.expect(204);
        }
        root.get("/bucket/open%20b").await.expect(200);

        let website = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";
        root.put("/bucket?website", website).await.expect(200);
        let mut browser = fixture.client_on(fixture.connect_to_websites().await);
        browser.write("GET /open+b?% HTTP/1.1\r\nHost: bucket\r\n\r\n").await;
        assert_eq!(browser.reply("GET").await.text(), "open%20b");
    });
}

#[test]
fn the_signature_decides_what_a_plus_means() {
    with_bucket(|fixture, mut root| async move {
        for key in ["a%20b", "a%2Bb"] {
            let head = root.sign(&Request::new("PUT", &format!("/bucket/{key}")).body(key)).head;
            root.write(String::from_utf8(head).unwrap().replacen(key, "a+b", 1) + key).await;
            root.reply("PUT").await.expect(200);
            assert_eq!(root.get(&format!("/bucket/{key}")).await.text(), key);
            let link = root.presign("GET", &format!("/bucket/{key}"), 60);
            assert_eq!(unsigned(&fixture, "GET", &link.replacen(key, "a+b", 1)).await.text(), key);
            let other = link.replacen(key, "a+c", 1);
            unsigned(&fixture, "GET", &other).await.expect_error(403, "SignatureDoesNotMatch");
        }
    });
}
