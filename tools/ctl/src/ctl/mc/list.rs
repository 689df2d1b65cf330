//! `mc ls`

use super::alias::resolve;
use super::arguments::Arguments;
use super::remote::Remote;
use crate::ctl::CtlError;
use crate::ctl::listing::{Listing, Version};
use buckets_client::AdminClientError;
use serde_json::json;

pub(super) fn run(arguments: &Arguments) -> Result<(), CtlError> {
    arguments.for_each_operand(|operand| {
        let remote = resolve(arguments, operand)?;
        if remote.bucket.is_empty() {
            Ok(list_buckets(arguments, &remote)?)
        } else {
            Ok(list_objects(arguments, &remote, "")?)
        }
    })
}

fn list_buckets(arguments: &Arguments, server: &Remote) -> Result<(), AdminClientError> {
    for (name, created) in server.buckets()? {
        let folder = format!("{name}/");
        if arguments.has("recursive") {
            list_objects(arguments, &server.with_bucket(&folder), &folder)?;
        } else {
            show(arguments, &folder, &Version { last_modified: created, ..Version::default() });
        }
    }
    Ok(())
}

/// Lists objects. Each key is shown relative to the listed folder, with `shown_prefix` prepended.
fn list_objects(arguments: &Arguments, remote: &Remote, shown_prefix: &str) -> Result<(), AdminClientError> {
    let prefix = if remote.is_folder()? { remote.folder() } else { remote.key.clone() };
    let parent = prefix.trim_end_matches(|character: char| character != '/');
    let name = |key: &str| match key.strip_prefix(parent).unwrap_or(key) {
        "" => "/".to_owned(),
        relative => format!("{shown_prefix}{relative}"),
    };
    let now = jiff::Timestamp::now().to_string();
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
    // Only objects default to `STANDARD`. Folders have neither a size nor a storage class.
    let storage_class = storage_class.as_deref().or(entry.size.map(|_| "STANDARD")).unwrap_or_default();
    let columns =
        format!("[{}]{:>7} {storage_class}", shown_time(last_modified), shown_size(size).replace(' ', ""));
    let kind = if name.ends_with('/') { "folder" } else { "file" };
    let fields =
        json!({ "type": kind, "lastModified": last_modified, "size": size, "key": name, "etag": etag });
    arguments.show(&[format!("{} {name}", columns.trim_end())], fields);
}

/// Formats a timestamp from a listing as `2026-01-31 12:00:00 UTC`.
pub(super) fn shown_time(time: &str) -> String {
    time.split(['.', 'Z']).next().unwrap_or_default().replace('T', " ") + " UTC"
}

/// Formats a size, for example as `1.5 KiB` or `17 MiB`.
pub(super) fn shown_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = bytes.max(1).ilog(1024);
    let number = (bytes as f64 / 1024_u64.pow(power) as f64 * 10.0).round() / 10.0;
    let decimals = usize::from(power > 0 && number < 10.0);
    format!("{number:.decimals$} {}", UNITS[power as usize])
}
