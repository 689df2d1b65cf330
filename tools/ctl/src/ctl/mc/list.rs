//! `mc ls`

use super::alias::resolve;
use super::arguments::Arguments;
use super::remote::Remote;
use crate::ctl::CtlError;
use crate::ctl::listing::{Listing, Version};
use buckets_client::{AdminClientError, element};
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(super) fn run(arguments: &Arguments) -> Result<(), CtlError> {
    arguments.for_each_operand(|operand| {
        let remote = resolve(arguments, operand)?;
        match remote.bucket.is_empty() {
            true => Ok(list_buckets(arguments, &remote)?),
            false => Ok(list_objects(arguments, &remote, "")?),
        }
    })
}

fn list_buckets(arguments: &Arguments, server: &Remote) -> Result<(), AdminClientError> {
    let document = server.send("GET", &[], b"")?;
    let document = String::from_utf8_lossy(&document);
    if !document.contains("<ListAllMyBucketsResult") {
        return Err(server.client.answer("it is no list of buckets".to_owned()));
    }
    for bucket in document.split("<Bucket>").skip(1) {
        let field = |name: &str| element(bucket.as_bytes(), name).unwrap_or_default();
        let folder = format!("{}/", field("Name"));
        if arguments.has("recursive") {
            list_objects(arguments, &server.with_bucket(&folder), &folder)?;
        } else {
            show(arguments, &folder, &Version { last_modified: field("CreationDate"), ..Version::default() });
        }
    }
    Ok(())
}

/// Shows keys relative to the listed folder, with `shown_prefix` before them.
fn list_objects(arguments: &Arguments, remote: &Remote, shown_prefix: &str) -> Result<(), AdminClientError> {
    let prefix = if remote.is_folder()? { remote.folder() } else { remote.key.clone() };
    let parent = prefix.trim_end_matches(|character: char| character != '/');
    let name = |key: &str| match key.strip_prefix(parent).unwrap_or(key) {
        "" => "/".to_owned(),
        relative => format!("{shown_prefix}{relative}"),
    };
    let now = OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default();
    let folder = Version { last_modified: now, ..Version::default() };
    let listing = Listing { is_shallow: !arguments.has("recursive"), ..remote.listing(&prefix) };
    remote.for_each_page(&listing, |page| {
        page.versions.iter().for_each(|object| show(arguments, &name(&object.key), object));
        page.folders.iter().for_each(|key| show(arguments, &name(key), &folder));
    })
}

fn show(arguments: &Arguments, name: &str, entry: &Version) {
    let Version { last_modified, etag, storage_class, .. } = entry;
    let size = entry.size.unwrap_or(0);
    // Folders have neither a size nor a class.
    let storage_class = storage_class.as_deref().or(entry.size.map(|_| "STANDARD")).unwrap_or_default();
    let time = last_modified.split(['.', 'Z']).next().unwrap_or_default().replace('T', " ");
    let columns = format!("[{time} UTC]{:>7} {storage_class}", short_size(size));
    let kind = if name.ends_with('/') { "folder" } else { "file" };
    let fields =
        json!({ "type": kind, "lastModified": last_modified, "size": size, "key": name, "etag": etag });
    arguments.show(&[format!("{} {name}", columns.trim_end())], fields);
}

/// A size as one word, such as `1.5KiB` or `17MiB`.
fn short_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = bytes.max(1).ilog(1024);
    let number = (bytes as f64 / 1024_u64.pow(power) as f64 * 10.0).round() / 10.0;
    let decimals = usize::from(power > 0 && number < 10.0);
    format!("{number:.decimals$}{}", UNITS[power as usize])
}
