//! Enumerates the objects of a batch job in processing order.

use super::job::Job;
use super::record::{NamedKeys, Position};
use buckets_admin_api::{BatchAction, ObjectName};
use buckets_engine::api::{ListEntry, ListPage, ListRequest, ObjectSummary};
use buckets_s3_core::protocol::limits::KEY_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_text::text_file::{HEAD_BYTES, Layout, Line, MARK};
use std::ops::Range;

/// The maximum number of objects that one call of `find` returns.
pub(super) const FOUND_MAX: usize = 5000;
/// The number of bytes that are read at a time from the key list, the object that names the job's keys.
const KEYS_BYTES: u64 = 256 << 10;

/// One batch of objects for a job to process.
pub(super) struct Found {
    pub(super) items: Vec<Item>,
    /// The position at which the next batch begins.
    pub(super) end: Position,
    pub(super) is_last: bool,
}

/// An object to process.
pub(super) struct Item {
    pub(super) key: String,
    /// Why `key` is not a valid object key, if it is invalid.
    pub(super) fault: Option<&'static str>,
    /// The position at which the job resumes after this object.
    pub(super) next: Position,
    /// For a rewind, all versions of the key, newest first. Empty if they have yet to be listed.
    pub(super) versions: Vec<ObjectSummary>,
}

impl Job<'_> {
    pub(super) async fn find(&self, position: &Position) -> S3Result<Found> {
        match (&self.task().keys, &self.record.keys, self.record.rewind) {
            (Some(name), Some(keys), _) => self.read_keys(name, keys, position.offset).await,
            (_, _, Some(rewind)) => self.find_changed_keys(position, rewind.settings.at_unix_ms).await,
            _ if self.is_migration() => self.find_at_former_server(position).await,
            _ => self.list(position).await,
        }
    }

    pub(super) async fn list_page(&self, request: &ListRequest) -> S3Result<ListPage> {
        self.repeat(async |sender| sender.list(&self.task().objects.bucket, request.clone()).await).await
    }

    /// Lists a page of the job's prefix, without the keys that the job does not select.
    pub(super) async fn list_selected(&self, request: &ListRequest) -> S3Result<ListPage> {
        let selection = self.task().selection();
        let mut page = self.list_page(request).await?;
        page.entries
            .retain(|entry| matches!(entry, ListEntry::Object(found) if selection.contains(&found.key)));
        page.next.take_if(|next| !selection.continues_after(next));
        Ok(page)
    }

    async fn list(&self, position: &Position) -> S3Result<Found> {
        let action = &self.task().action;
        let is_restore = matches!(action, BatchAction::Restore { .. });
        let request = ListRequest {
            prefix: self.task().objects.prefix.clone(),
            after: position.after.clone(),
            versions: is_restore
                || matches!(action, BatchAction::Delete { all_versions: true } | BatchAction::Replicate {}),
            max_keys: FOUND_MAX,
            ..ListRequest::default()
        };
        let page = match self.list_selected(&request).await {
            // If the user may not list versions, the job falls back to replicating only the keys that have a
            // current object.
            Err(error) if error.code == Code::AccessDenied && matches!(action, BatchAction::Replicate {}) => {
                Box::pin(self.list_page(&ListRequest { versions: false, ..request.clone() })).await?
            }
            page => page?,
        };
        let mut objects: Vec<ObjectSummary> = page.entries.into_iter().filter_map(object).collect();
        // Each key is processed once, so only its newest version is kept.
        objects.dedup_by(|next, first| next.key == first.key);
        if is_restore {
            objects.retain(|object| object.version.is_some_and(|version| version.is_delete_marker));
        }
        let items = objects.into_iter().map(|ObjectSummary { key, .. }| {
            let key = String::from(key);
            let next = Position { after: Some(key.clone()), ..Position::default() };
            Item { key, fault: None, next, versions: Vec::new() }
        });
        Ok(Found {
            items: items.collect(),
            is_last: page.next.is_none(),
            end: Position { after: page.next, ..Position::default() },
        })
    }

    /// Reads the next batch of keys from the job's key list, which is stored in the object `name`.
    async fn read_keys(&self, name: &ObjectName, keys: &NamedKeys, offset: u64) -> S3Result<Found> {
        let text = self.read_part(name, keys, offset..offset + KEYS_BYTES).await?;
        let layout = match offset {
            0 => Layout::of(&text),
            _ => Layout::of(&self.read_part(name, keys, 0..HEAD_BYTES as u64).await?),
        };
        let layout = layout.map_err(|why| {
            Code::InvalidRequest
                .with_message(format!("The object with the keys of the job cannot be used: {why}."))
        })?;
        let (items, end) = items_in(&layout, &text, offset, keys.bytes);
        if end == offset && end < keys.bytes {
            let why = format!("Line after byte {end} of the object with the keys: it is too long for a key.");
            return Err(Code::InvalidRequest.with_message(why));
        }
        Ok(Found { items, end: Position { offset: end, ..Position::default() }, is_last: end == keys.bytes })
    }

    /// Reads a byte range of the job's key list, clamped to its size. Fails if that object has changed since
    /// the job started.
    async fn read_part(&self, name: &ObjectName, keys: &NamedKeys, range: Range<u64>) -> S3Result<Vec<u8>> {
        self.repeat(async |sender| {
            let object = sender.open(&name.bucket, &name.key).await?;
            if NamedKeys::from_object(object.info()) != *keys {
                let why = "The object with the keys has changed since the job was started.";
                return Err(Code::PreconditionFailed.with_message(why));
            }
            Ok(object.read(range.start.min(keys.bytes)..range.end.min(keys.bytes)).into_vec().await?)
        })
        .await
    }
}

/// Returns the object in a listing entry, or `None` for a common prefix, which a listing without a delimiter
/// never contains.
pub(super) fn object(entry: ListEntry) -> Option<ObjectSummary> {
    match entry {
        ListEntry::Object(object) => Some(object),
        ListEntry::Prefix(_) => None,
    }
}

/// Parses the complete lines in `text`, the part of a key list that starts at `offset`. Returns their keys
/// and the offset of the first unparsed line. `size` is the size of the whole list. A line that cannot be a
/// key becomes an item with a `fault`.
fn items_in(layout: &Layout, text: &[u8], mut offset: u64, size: u64) -> (Vec<Item>, u64) {
    let mut items = Vec::new();
    for Line { text: mut key, is_valid, bytes, has_end } in layout.lines(text, offset == 0) {
        let end = offset + bytes as u64;
        if items.len() == FOUND_MAX || !has_end && end < size {
            break;
        }
        offset = end;
        let fault = match key.len() {
            0 => continue,
            _ if !is_valid => Some("The line is neither UTF-8 nor UTF-16."),
            length if length > KEY_BYTES_MAX => Some("The line is too long for a key."),
            _ => None,
        };
        while key.len() > KEY_BYTES_MAX {
            key.pop();
        }
        items.push(Item {
            key,
            fault,
            next: Position { offset, ..Position::default() },
            versions: Vec::new(),
        });
    }
    (items, offset)
}

/// For a line of a key list that matches no object, explains why the line is probably not the intended key.
/// Returns `None` if the line looks normal.
pub(super) fn suspicion(line: &str, bucket: &str) -> Option<&'static str> {
    let after_bucket =
        line.trim_start_matches('"').strip_prefix(bucket).map(|rest| rest.trim_start_matches('"'));
    if after_bucket.is_some_and(|rest| rest.starts_with([',', ';', '\t'])) {
        Some(
            "The line looks like BUCKET,KEY, but is taken for a key. The commands of `bucketsctl batch` read manifests with --keys.",
        )
    } else if line.split([',', ';', '\t']).skip(1).any(|field| field.trim().trim_matches('"') == bucket) {
        Some(
            "The line has several columns, but is taken for a key. A manifest begins with the bucket and the key.",
        )
    } else if line.starts_with("s3://") || after_bucket.is_some_and(|rest| rest.starts_with('/')) {
        Some("The line begins with a bucket, which is taken for a part of the key.")
    } else if line.contains(['\r', '\n']) {
        Some("The list mixes several kinds of line ends. Save it with one kind.")
    } else if line.contains([MARK, '\0']) {
        Some(
            "The line has a byte order mark or a zero byte, as where files were joined. Save the list as UTF-8.",
        )
    } else if line.trim() != line {
        Some("The line begins or ends with white space, which is taken for a part of the key.")
    } else if line.starts_with('"') {
        Some("The line has quotes, which are taken for a part of the key.")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys of a text that is read in parts, and the faults of its lines.
    fn read(text: &[u8]) -> Vec<(String, Option<&'static str>)> {
        let mut found = Vec::new();
        let mut at = 0;
        let size = text.len() as u64;
        while at < size {
            let end = size.min(at + KEYS_BYTES);
            let (items, next) =
                items_in(&Layout::of(text).unwrap(), &text[at as usize..end as usize], at, size);
            assert!(next > at);
            for item in &items {
                // After any of them, the next step can go on with the rest.
                assert!(item.next.offset > at && item.next.offset <= next);
            }
            found.extend(items.into_iter().map(|item| (item.key, item.fault)));
            at = next;
        }
        found
    }

    #[test]
    fn each_line_is_a_key_or_fails_alone() {
        let long = "x".repeat(KEY_BYTES_MAX + 1);
        let text = [&b"a\r\n\n\xff\n"[..], long.as_bytes(), b"\nb c\n", long.as_bytes()].concat();
        let found = read(&text);
        let faults: Vec<_> = found.iter().map(|(key, fault)| (key.len(), fault.is_some())).collect();
        let cut = (KEY_BYTES_MAX, true);
        assert_eq!(faults, [(1, false), ("\u{fffd}".len(), true), cut, (3, false), cut]);
        let many: Vec<String> = (0..60_000).map(|number| format!("key/{number}")).collect();
        let found = read(many.join("\n").as_bytes());
        assert!(found.iter().map(|(key, _)| key).eq(&many));
        let utf16: Vec<u8> =
            format!("\u{feff}{}", many.join("\r")).encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(read(&utf16).iter().map(|(key, _)| key).eq(&many));
        assert!(read(b"").is_empty());
    }
}
