//! `mc stat`. Jobs mostly use its exit code, to find out whether a bucket or an object exists.
//!
//! What must hold: a property of a bucket that the caller may not read is left out.

use super::alias::resolve;
use super::arguments::Arguments;
use super::list::{shown_size, shown_time};
use super::refused;
use super::remote::Remote;
use crate::ctl::CtlError;
use crate::ctl::listing::Listing;
use buckets_client::{AdminClientError, Response};
use buckets_client_protocol::element;
use jiff::fmt::rfc2822;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Name prefixes of the response headers that are shown as metadata.
const METADATA: [&str; 10] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "x-amz-meta-",
    "x-amz-object-lock-",
    "x-amz-server-side-encryption",
    "x-amz-storage-class",
    "x-amz-tagging-count",
];

pub(super) fn run(arguments: &Arguments) -> Result<(), CtlError> {
    let is_recursive = arguments.has("recursive");
    if is_recursive && arguments.has("no-list") {
        return Err(refused("give either --recursive or --no-list"));
    }
    arguments.for_each_operand(|operand| {
        let remote = resolve(arguments, operand)?;
        let is_found = if remote.bucket.is_empty() && !is_recursive {
            let buckets = remote.buckets()?;
            buckets.iter().for_each(|(name, _)| show_folder(arguments, &format!("{name}/")));
            !buckets.is_empty()
        } else if remote.key.is_empty() && !is_recursive && !operand.ends_with('/') {
            return show_bucket(arguments, &remote);
        } else if arguments.has("no-list") {
            let name = remote.key.rsplit('/').next().unwrap_or_default();
            remote.head(&remote.key)?.inspect(|head| show_object(arguments, name, head)).is_some()
        } else {
            show_listed(arguments, &remote.require_bucket()?, operand)?
        };
        if is_found { Ok(()) } else { Err(refused("Object does not exist")) }
    })
}

/// Shows all objects and folders whose names begin with the key. Returns whether any were found.
fn show_listed(arguments: &Arguments, remote: &Remote, operand: &str) -> Result<bool, AdminClientError> {
    // Names are relative to the last slash of the operand.
    let parent = operand.trim_end_matches(|character: char| character != '/');
    let name = |key: &str| {
        let path = format!("{}/{}/{key}", remote.alias, remote.bucket);
        path.strip_prefix(parent).unwrap_or(key).to_owned()
    };
    let mut is_found = false;
    let listing = Listing { is_shallow: !arguments.has("recursive"), ..remote.listing(&remote.key) };
    remote.try_each_page(&listing, |page| {
        is_found |= !page.versions.is_empty() || !page.folders.is_empty();
        for object in &page.versions {
            if object.key.ends_with('/') {
                show_folder(arguments, &name(&object.key));
            } else if let Some(head) = remote.head(&object.key)? {
                show_object(arguments, &name(&object.key), &head);
            }
        }
        page.folders.iter().for_each(|folder| show_folder(arguments, &name(folder)));
        Ok(())
    })?;
    Ok(is_found)
}

/// Formats one labelled output line, including the trailing spaces that the real `mc` prints.
fn line(label: &str, value: &str) -> String {
    match label {
        "Name" => format!("{label:<10}: {value}"),
        "Size" => format!("{label:<10}: {value:<6} "),
        _ => format!("{label:<10}: {value} "),
    }
}

fn show_folder(arguments: &Arguments, name: &str) {
    let lines = [line("Name", name), line("Type", "folder"), String::new()];
    arguments.show(&lines, json!({ "name": name, "type": "folder", "size": 0 }));
}

fn show_object(arguments: &Arguments, name: &str, head: &Response) {
    let modified = head.header("last-modified").and_then(|text| rfc2822::parse(text).ok());
    let modified = modified.map(|time| time.timestamp().to_string()).unwrap_or_default();
    let etag = head.header("etag").unwrap_or_default().trim_matches('"');
    let headers =
        head.headers.iter().filter(|(name, _)| METADATA.iter().any(|start| name.starts_with(start)));
    let metadata: BTreeMap<String, &String> =
        headers.map(|(name, value)| (capitalized(name), value)).collect();
    let mut fields = json!({
        "name": name, "lastModified": modified, "size": head.length, "etag": etag, "type": "file", "metadata": metadata,
    });
    let mut lines = vec![
        line("Name", name),
        line("Date", &shown_time(&modified)),
        line("Size", &shown_size(head.length)),
        line("ETag", etag),
    ];
    if let Some(version) = head.header("x-amz-version-id") {
        lines.push(line("VersionID", version));
        fields["versionID"] = version.into();
    }
    lines.extend([line("Type", "file"), "Metadata  :".to_owned()]);
    let width = metadata.keys().map(String::len).max().unwrap_or(0);
    lines.extend(metadata.iter().map(|(name, value)| format!("  {name:width$}: {value} ")));
    lines.push(String::new());
    arguments.show(&lines, fields);
}

/// Capitalizes a header name, so that `content-type` becomes `Content-Type`.
fn capitalized(header: &str) -> String {
    let words = header.split_inclusive('-').flat_map(str::char_indices);
    words.map(|(at, letter)| if at == 0 { letter.to_ascii_uppercase() } else { letter }).collect()
}

fn show_bucket(arguments: &Arguments, remote: &Remote) -> Result<(), CtlError> {
    let name = &remote.bucket;
    if remote.head("")?.is_none() {
        return Err(refused(format!("Bucket `{name}` does not exist")));
    }
    let mut lines = vec![line("Name", name)];
    let mut fields = json!({ "name": format!("{name}/"), "size": 0 });
    if let Some((_, created)) = remote.buckets().into_iter().flatten().find(|(listed, _)| listed == name) {
        lines.push(line("Date", &shown_time(&created)));
        fields["lastModified"] = created.into();
    }
    lines.extend([line("Size", "N/A"), line("Type", "folder"), String::new(), "Properties:".to_owned()]);
    let setting = |query: &str, name: &str| {
        remote.send("GET", &[(query, "")], b"").map(|document| element(&document, name).unwrap_or_default())
    };
    if let Ok(status) = setting("versioning", "Status") {
        lines.push(format!("  Versioning: {}", if status.is_empty() { "Un-versioned" } else { &status }));
        fields["Versioning"] = json!({ "status": status });
    }
    if let Ok(enabled) = setting("object-lock", "ObjectLockEnabled") {
        fields["ObjectLock"] = json!({ "enabled": enabled });
    }
    if let Some(location) = location(remote) {
        lines.push(format!("  Location: {location}"));
        fields["location"] = location.into();
    }
    for (label, query, code) in
        [("Anonymous", "policy", "NoSuchBucketPolicy"), ("ILM", "lifecycle", "NoSuchLifecycleConfiguration")]
    {
        if let Ok(document) = remote.send_unless(code, "GET", &[(query, "")], b"") {
            lines.push(format!("  {label}: {}", if document.is_some() { "Enabled" } else { "Disabled" }));
        }
    }
    if let Some(usage) = usage(remote) {
        lines.extend([String::new(), "Usage:".to_owned()]);
        lines.extend(usage["size"].as_u64().map(|size| format!("      Total size: {}", shown_size(size))));
        lines.push(format!("   Objects count: {}", usage["objectsCount"]));
        lines.push(format!("  Versions count: {}", usage["versionsCount"]));
        fields["Usage"] = usage;
    }
    arguments.show(&lines, fields);
    Ok(())
}

fn location(remote: &Remote) -> Option<String> {
    let document = remote.send("GET", &[("location", "")], b"").ok()?;
    let location = element(&document, "LocationConstraint")?;
    let location = location.trim();
    Some(if location.is_empty() { "us-east-1" } else { location }.to_owned())
}

fn usage(remote: &Remote) -> Option<Value> {
    let answer = remote.client.send("GET", "/minio/admin/v3/datausageinfo", &[], b"").ok()?;
    serde_json::from_slice::<Value>(&answer).ok()?["bucketsUsageInfo"].get(&remote.bucket).cloned()
}
