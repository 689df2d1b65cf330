//! Lists buckets and keys, one page at a time.

use super::exchange::{Client, Request, invalid};
use super::objects::FileInfo;
use crate::failure::Outcome;
use buckets_client_protocol::listing;
use buckets_s3_core::protocol::date::parse_iso8601_millis;
use serde::Deserialize;

#[derive(Clone, Copy)]
pub(crate) enum Entry {
    File(FileInfo),
    Folder,
}

#[derive(Default)]
pub(crate) struct Page {
    /// The entries with their names. A name is the part of the key between the prefix and the next slash, and
    /// may be empty.
    pub(crate) entries: Vec<(String, Entry)>,
    /// The token for the next page.
    pub(crate) next: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BucketList {
    buckets: Buckets,
    continuation_token: Option<String>,
}

#[derive(Deserialize)]
struct Buckets {
    #[serde(rename = "Bucket", default)]
    all: Vec<Bucket>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Bucket {
    name: String,
}

impl Client {
    pub(crate) async fn list_buckets(&self, entries_max: usize, token: Option<&str>) -> Outcome<Page> {
        let entries_max = entries_max.to_string();
        let mut query = vec![("max-buckets", entries_max.as_str())];
        query.extend(token.map(|token| ("continuation-token", token)));
        let request = Request { method: "GET", path: "/", query: &query, ..Request::default() };
        let list: BucketList = self.send(request).await?.document()?;
        let entries = list.buckets.all.into_iter().map(|bucket| (bucket.name, Entry::Folder)).collect();
        Ok(Page { entries, next: list.continuation_token })
    }

    pub(crate) async fn list(
        &self,
        bucket: &str,
        prefix: &str,
        entries_max: usize,
        token: Option<&str>,
    ) -> Outcome<Page> {
        let entries_max = entries_max.to_string();
        let mut query = vec![
            ("list-type", "2"),
            ("prefix", prefix),
            ("delimiter", "/"),
            // Request URL-encoded keys, because XML cannot represent every character.
            ("encoding-type", "url"),
            ("max-keys", entries_max.as_str()),
        ];
        query.extend(token.map(|token| ("continuation-token", token)));
        let path = format!("/{bucket}");
        let request = Request { method: "GET", path: &path, query: &query, ..Request::default() };
        let list = listing::Page::read_after(&self.send(request).await?.body, None).map_err(invalid)?;
        let mut entries = Vec::new();
        for folder in &list.folders {
            entries.push((name_below(prefix, folder)?, Entry::Folder));
        }
        for file in &list.entries {
            let modified_unix_seconds = parse_iso8601_millis(&file.last_modified).unwrap_or_default() / 1000;
            let size = file.size.unwrap_or_default();
            entries.push((
                name_below(prefix, &file.key)?,
                Entry::File(FileInfo { size, modified_unix_seconds }),
            ));
        }
        Ok(Page { entries, next: list.next.map(|next| next.token) })
    }
}

fn name_below(prefix: &str, key: &str) -> Outcome<String> {
    let name =
        key.strip_prefix(prefix).ok_or_else(|| invalid("a key has a different prefix than was requested"))?;
    Ok(name.strip_suffix('/').unwrap_or(name).to_owned())
}
