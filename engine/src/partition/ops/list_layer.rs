//! Lists one partition's part of a layer. A layer is either the objects that a snapshot contains, or the keys
//! for which a fork, or a bucket that is being migrated, has whiteouts.
//!
//! What must hold: the invariants of [`super::list`], except that the cost also grows with the number of rows
//! that are not visible in the requested snapshot epoch. Such rows are skipped one by one.

use super::get::check_snapshot;
use super::list::{entry, start_of, summary};
use crate::api::{Epoch, ListEntry, ListRequest, ListedVersion, ObjectError, rolled_up};
use crate::core::{Core, View};
use crate::net::message::results::Listed;
use crate::net::message::{LayerRows, ReadFrom, Refusal};
use crate::partition::bucket::{bucket_exists, state_of};
use crate::partition::scan::{decoded, next_row};
use crate::records::manifest::{Manifest, ManifestSummary, Whiteout};
use crate::records::rows::{self, RowKind};
use buckets_meta::ViewScan;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use std::ops::Bound;
use std::rc::Rc;

/// Serves [`crate::net::message::PartitionOp::ListLayer`].
pub(in crate::partition) async fn run(
    core: &Rc<Core>,
    group: GroupId,
    (bucket, shown): (BucketId, LayerRows),
    request: &ListRequest,
    from: &ReadFrom,
) -> Result<Listed, Refusal> {
    let view = core.read_view(group, from).await?;
    let listed = list(core, group, &view, (bucket, shown), request, View::scan).await?;
    if let LayerRows::Snapshot(epoch) = shown {
        check_snapshot(core, group, &view, bucket, Epoch::from(epoch)).await?;
    } else {
        // Whiteouts are deleted once a migration has finished, so the listing is valid only if the bucket
        // still has a lower layer.
        let settings = state_of(core, &view, group, bucket).await?.settings;
        if settings.lower().is_empty() && settings.migration_source().is_none() {
            bucket_exists(core, group, &view, bucket).await?;
            return Err(ObjectError::Unavailable(
                "the migration of the bucket has just ended; retry the request".into(),
            )
            .into());
        }
    }
    Ok(listed)
}

/// Serves [`crate::net::message::Request::ListIntact`] for a layer of a fork. The listing continues
/// past damaged rows, so the backup has to confirm each entry with a read.
pub(in crate::partition) async fn run_intact(
    core: &Rc<Core>,
    group: GroupId,
    layer: (BucketId, LayerRows),
    after: Option<String>,
    max_keys: usize,
) -> Result<Listed, Refusal> {
    let view = core.read_view(group, &ReadFrom::Leader(Vec::new())).await?;
    let request =
        ListRequest { after, max_keys, versions: true, with_metadata: true, ..ListRequest::default() };
    list(core, group, &view, layer, &request, View::scan_intact).await
}

async fn list(
    core: &Rc<Core>,
    group: GroupId,
    view: &View,
    (bucket, shown): (BucketId, LayerRows),
    request: &ListRequest,
    open_scan: fn(&View, Bound<Bytes>, Bound<Bytes>) -> ViewScan,
) -> Result<Listed, Refusal> {
    let key_of = |row: &[u8]| rows::parse_object(row).unwrap_or_default().to_vec();
    let first = match start_of(bucket, request, request.after.as_deref()) {
        Some(Bound::Included(row)) => key_of(&row),
        Some(Bound::Excluded(row)) => [key_of(&row), vec![0]].concat(),
        Some(Bound::Unbounded) | None => return Ok(Listed { entries: Vec::new(), more: false }),
    };
    let (kinds, epoch): (&[RowKind], _) = match shown {
        LayerRows::Snapshot(epoch) => (&[RowKind::Object, RowKind::Preserved], Epoch::from(epoch)),
        LayerRows::Covered(epoch) => (&[RowKind::Whiteout], Epoch::from(epoch)),
    };
    // All scans see the same state of the index, because nothing is awaited between their creation.
    let open = |kind: &RowKind| {
        let end = rows::starting_with(row_from(*kind, bucket, request.prefix.as_bytes())).end;
        let scan = open_scan(view, Bound::Included(row_from(*kind, bucket, &first)), Bound::Excluded(end));
        Rows { kind: *kind, scan, next: None }
    };
    let mut sources: Vec<Rows> = kinds.iter().map(open).collect();
    let mut entries = Vec::new();
    let mut header_bytes = 0;
    let header_bytes_max = request.header_bytes_max(core.limits.listed_headers_bytes_max);
    let more = loop {
        for source in &mut sources {
            source.fill(core, group).await?;
        }
        core.env.yield_if_needed().await;
        let least =
            sources.iter_mut().filter(|source| source.next.is_some()).min_by(|a, b| a.key().cmp(&b.key()));
        let Some((kind, Row { key, until, record })) =
            least.and_then(|least| Some((least.kind, least.next.take()?)))
        else {
            break false;
        };
        let since = match kind {
            RowKind::Whiteout => decoded(Whiteout::decode(&record))?.since,
            _ => decoded(ManifestSummary::decode(&record))?.epoch(),
        };
        let Some(key) = String::from_utf8(key).ok() else {
            continue;
        };
        if !epoch.sees(since, until) {
            continue;
        }
        if entries.len() == request.max_keys || header_bytes > header_bytes_max {
            break true;
        }
        if let Some(prefix) = rolled_up(&key, &request.prefix, request.delimiter.as_deref()) {
            let after = rows::after_prefix(prefix.as_bytes()).unwrap_or_default();
            sources.iter_mut().for_each(|source| source.seek(bucket, &after));
            entries.push(ListEntry::Prefix(prefix.to_owned()));
            continue;
        }
        // Only the key of a whiteout matters, so a placeholder serves as its record.
        let record = if kind == RowKind::Whiteout {
            Manifest::delete_marker(ObjectId::from_bytes([0; 16]), 0).encode()
        } else {
            record
        };
        let (summary, headers) = summary(request, &record)?;
        let ManifestSummary { object, order, is_null, is_delete_marker, .. } = summary;
        let version = request.versions.then_some(ListedVersion {
            object,
            order,
            is_null,
            is_latest: true,
            is_delete_marker,
        });
        let listed = entry(key.into(), summary, version, headers);
        header_bytes += listed.header_bytes();
        entries.push(listed);
    };
    Ok(Listed { entries, more })
}

/// Returns the first row of this kind for `key` and later keys. This row is also a prefix of the rows of all
/// keys that begin with `key`.
fn row_from(kind: RowKind, bucket: BucketId, key: &[u8]) -> Bytes {
    match kind {
        RowKind::Object => rows::object(bucket, key),
        RowKind::Preserved => rows::preserved_from(bucket, key),
        _ => rows::whiteout(bucket, key),
    }
}

/// A scan of the rows of one kind, with the next row read ahead.
struct Rows {
    kind: RowKind,
    scan: ViewScan,
    next: Option<Row>,
}

struct Row {
    key: Vec<u8>,
    /// The last snapshot epoch in which this row was valid.
    until: Epoch,
    record: Bytes,
}

impl Rows {
    fn key(&self) -> Option<&[u8]> {
        self.next.as_ref().map(|next| &next.key[..])
    }

    async fn fill(&mut self, core: &Core, group: GroupId) -> Result<(), Refusal> {
        while self.next.is_none()
            && let Some((row, record)) = next_row(core, group, &mut self.scan).await?
        {
            let parsed = match self.kind {
                RowKind::Preserved => rows::parse_preserved(&row),
                _ => rows::parse_object(&row).map(|key| (key.to_vec(), Epoch::PRESENT)),
            };
            self.next = parsed.map(|(key, until)| Row { key, until, record });
        }
        Ok(())
    }

    fn seek(&mut self, bucket: BucketId, key: &[u8]) {
        self.next.take_if(|next| next.key[..] < *key);
        self.scan.seek(&row_from(self.kind, bucket, key));
    }
}
