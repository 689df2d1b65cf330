//! Tests what the visitor of a link gets: the pages and the zip file of a folder, and the type of a file.

use crate::access::{anonymous, identities, user, user_with};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, with_options};
use buckets_admin_api::{LINKS_PATH, LinkInfo};
use buckets_s3_core::server::Options;
use serde_json::{Value, json};
use std::time::Duration;

/// Runs `test` with a client of root, who has stored empty objects with these keys.
fn with_keys<F: Future<Output = ()>>(keys: &[impl AsRef<str>], test: impl Fn(Fixture, Client) -> F) {
    with_options(0, Options::default(), async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        for key in keys {
            root.put(&format!("/bucket/{}", key.as_ref()), "").await.expect(200);
        }
        test(fixture, root).await;
    });
}

/// Creates a link to `key` in `/bucket`, and returns the link's path.
pub async fn link_to(client: &mut Client, key: &str) -> String {
    let reply = client.post(LINKS_PATH, json!({ "bucket": "bucket", "key": key }).to_string()).await;
    serde_json::from_slice::<LinkInfo>(&reply.expect(200).body).unwrap().path.unwrap()
}

/// Returns the path of a link to `team/` by a user who may do everything, except what `denials` say.
async fn link_despite(fixture: &Fixture, denials: &[Value]) -> String {
    let allow = json!({ "Effect": "Allow", "Action": ["s3:*", "buckets:CreateLink"], "Resource": "*" });
    link_to(&mut user_with(fixture, "alice", [&[allow], denials].concat()).await, "team/").await
}

fn deny_reading(pattern: &str) -> Value {
    json!({ "Effect": "Deny", "Action": "s3:GetObject", "Resource": format!("arn:aws:s3:::bucket/{pattern}") })
}

async fn get(fixture: &Fixture, target: &str) -> Reply {
    anonymous(fixture, "GET", target, "").await
}

/// Follows all subfolders and next pages from the page at `start`. Returns the paths of the files that were
/// offered, and the text of all pages.
async fn browse(fixture: &Fixture, start: &str) -> (Vec<String>, String) {
    let mut files = Vec::new();
    let mut text = String::new();
    let mut pages = vec![(String::new(), String::new())];
    while let Some((folder, query)) = pages.pop() {
        let page = get(fixture, &format!("{start}{folder}{query}")).await.expect(200).text();
        for url in page.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next()) {
            match url.strip_prefix("./") {
                Some(name) if name.ends_with('/') => pages.push((format!("{folder}{name}"), String::new())),
                Some(name) => files.push(format!("{folder}{name}")),
                None if url.starts_with("?after=") => pages.push((folder.clone(), url.to_owned())),
                None => {}
            }
        }
        text.push_str(&page);
    }
    files.sort();
    (files, text)
}

/// Returns the names in the central directory of a zip file, without the archive's own folder.
fn names_in(zip: &[u8]) -> Vec<String> {
    let names = memchr::memmem::find_iter(zip, b"PK\x01\x02").map(|at| {
        let length = usize::from(u16::from_le_bytes([zip[at + 28], zip[at + 29]]));
        let name = str::from_utf8(&zip[at + 46..][..length]).unwrap();
        name.split_once('/').map_or(name, |(_, path)| path).to_owned()
    });
    names.collect()
}

#[test]
fn the_pages_and_the_zip_have_the_same_files_and_name_nothing_else() {
    let keys = [
        "team/a.txt",
        "team/hidden-by-name.secret",
        "team/hidden-content/hidden-too/letter",
        "team/hidden-listing/readable",
        "team/hidden-secrets/only.secret",
        "team/open/b.txt",
        "team/open/hidden-listing/readable",
        "team/open/hidden.secret",
        "team/open/z/c.txt",
    ];
    with_keys(&keys, |fixture, mut root| async move {
        let tagged =
            Request::new("PUT", "/bucket/team/hidden-by-tag").header("x-amz-tagging", "class=secret");
        root.send(tagged).await.expect(200);
        let denials = [
            deny_reading("*.secret"),
            deny_reading("team/hidden-content/*"),
            json!({ "Effect": "Deny", "Action": "s3:ListBucket", "Resource": "*",
                    "Condition": { "StringLike": { "s3:prefix": "*/hidden-listing/" } } }),
            json!({ "Effect": "Deny", "Action": "s3:ListBucket", "Resource": "*",
                    "Condition": { "StringEquals": { "s3:prefix": "team/open/z/", "s3:delimiter": "/" } } }),
            json!({ "Effect": "Deny", "Action": "s3:GetObject", "Resource": "*",
                    "Condition": { "StringEquals": { "s3:ExistingObjectTag/class": "secret" } } }),
        ];
        let link = link_despite(&fixture, &denials).await;
        let (files, text) = browse(&fixture, &link).await;
        assert_eq!(files, ["a.txt", "open/b.txt"]);
        assert!(!text.contains("hidden"), "{text}");
        let zip = get(&fixture, &format!("{link}?zip")).await.expect(200).body;
        assert_eq!(names_in(&zip), files);
        get(&fixture, &format!("{link}open/z/?zip")).await.expect(404);

        // A visitor who guesses the name of a folder cannot tell that the folder exists.
        for (end, status) in [("/", 200), ("", 404)] {
            let hidden = get(&fixture, &format!("{link}hidden-content{end}")).await.expect(status).text();
            let missing = get(&fixture, &format!("{link}missing{end}")).await.expect(status).text();
            assert_eq!(hidden.replace("hidden-content", "missing"), missing);
        }
    });
}

#[test]
fn the_url_of_the_next_page_names_no_hidden_file() {
    let files = (0..199).map(|number| format!("a{number:03}"));
    // The first page ends with a subfolder that has more keys than one request of the listing returns.
    let in_folder = (0..150).map(|number| format!("c/{number:03}"));
    let visible: Vec<String> = files.chain(in_folder).chain(["c0".to_owned(), "e/f".to_owned()]).collect();
    let hidden = (0..300).map(|number| format!("{}-hidden{number}.secret", ["b", "d", "z"][number % 3]));
    let keys: Vec<String> =
        visible.iter().cloned().chain(hidden).map(|path| format!("team/{path}")).collect();
    let visible = &visible;
    with_keys(&keys, |fixture, _| async move {
        let link = link_despite(&fixture, &[deny_reading("*.secret")]).await;
        let (files, text) = browse(&fixture, &link).await;
        assert_eq!(&files, visible);
        assert!(!text.contains("hidden"), "{text}");
        assert_eq!((text.matches("?after=").count(), text.matches("?after=c%2F\"").count()), (1, 1));
        assert_eq!(&names_in(&get(&fixture, &format!("{link}?zip")).await.expect(200).body), visible);
    });
}

#[test]
fn skipping_a_large_closed_folder_loses_no_other_file() {
    // Each folder has more hidden keys than the first request of a listing returns.
    let hidden = (0..70).flat_map(|number| [format!("a/hr/{number:02}"), format!("b/{number:02}.secret")]);
    let visible = ["a/hr0", "b/last", "c"];
    let keys: Vec<String> =
        hidden.chain(visible.map(str::to_owned)).map(|path| format!("team/{path}")).collect();
    with_keys(&keys, |fixture, _| async move {
        let link = link_despite(&fixture, &[deny_reading("team/a/hr/*"), deny_reading("*.secret")]).await;
        assert_eq!(browse(&fixture, &link).await.0, visible);
        assert_eq!(names_in(&get(&fixture, &format!("{link}?zip")).await.expect(200).body), visible);
        assert!(browse(&fixture, &format!("{link}a/hr/")).await.0.is_empty());
    });
}

#[test]
fn a_folder_without_its_last_slash_is_redirected() {
    with_keys(&["team/a%20b/c", "team/both", "team/both/d"], |fixture, mut root| async move {
        let link = link_to(&mut root, "team/").await;
        let bare = link.trim_end_matches('/');
        let secret = bare.rsplit('/').next().unwrap();
        let mut watcher = user(&fixture, "watcher", &["consoleAdmin"]).await;
        watcher.write(watcher.sign(&Request::new("GET", "/minio/admin/v3/trace?s3=true")).head).await;
        fixture.env.sleep(Duration::from_secs(2)).await;
        for (target, location) in [
            (bare.to_owned(), format!("./{secret}/")),
            (format!("{link}a%20b"), "./a%20b/".to_owned()),
            (format!("{link}a%20b?zip"), "./a%20b/?zip".to_owned()),
        ] {
            assert_eq!(get(&fixture, &target).await.expect(302).header("location"), Some(&*location));
        }
        fixture.env.sleep(Duration::from_secs(3)).await;
        // The trace ends when its user is removed.
        identities(&fixture, json!({ "removeUser": { "name": "watcher" } })).await;
        let traced = watcher.reply("GET").await.expect(200).text().to_lowercase();
        assert!(traced.contains("location") && !traced.contains(secret), "{traced}");
        assert_eq!(
            names_in(&get(&fixture, &format!("{bare}?zip")).await.expect(200).body),
            ["a b/c", "both/d", "team-MISSING.txt"]
        );
        get(&fixture, &format!("{link}both")).await.expect(200);
        get(&fixture, &format!("/_share/{}", "0".repeat(secret.len()))).await.expect(404);
    });
}

#[test]
fn text_in_utf8_gets_its_charset_and_other_files_keep_their_type() {
    with_keys(&["team/"], |fixture, mut root| async move {
        let link = link_to(&mut root, "team/").await;
        let greeting = "Grüße".as_bytes();
        // The examined part of this text ends in the middle of a character.
        let long = "€".repeat(20_000);
        for (content_type, body, gets_charset) in [
            ("text/plain", greeting, true),
            ("text/csv; header=present", long.as_bytes(), true),
            ("application/json", greeting, true),
            ("text/html", greeting, true),
            ("text/html", &b"<meta charset=\"windows-1252\">"[..], false),
            ("text/plain", &b"Gr\xfc\xdfe in Latin-1"[..], false),
            ("text/plain; Charset=Shift_JIS", &b"text"[..], false),
            ("image/png", greeting, false),
        ] {
            let put =
                Request::new("PUT", "/bucket/team/file").header("content-type", content_type).body(body);
            root.send(put).await.expect(200);
            let expected = format!("{content_type}{}", if gets_charset { "; charset=utf-8" } else { "" });
            let reply = get(&fixture, &format!("{link}file")).await.expect(200);
            assert_eq!(reply.header("content-type"), Some(&*expected));
            assert_eq!(root.get("/bucket/team/file").await.header("content-type"), Some(content_type));
        }
    });
}
