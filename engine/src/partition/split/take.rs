//! A half takes the rows of the partition that splits.
//!
//! What must hold:
//! - The requests are applied once each, in the order of their numbers.
//! - The usage of buckets and the rows `R` and `w` follow from the other rows, and change in the same batch as these.

use std::collections::BTreeMap;
use std::rc::Rc;

use buckets_index::WriteBatch;
use buckets_meta::{Sums, parse_sums};
use buckets_ring::id::{BucketId, GroupId};
use bytes::Bytes;

use crate::api::{ObjectError, RemoteId};
use crate::core::Core;
use crate::core::groups::advance_members;
use crate::net::message::{Answer, Refusal, Reply};
use crate::partition::scan::{read_record, read_row};
use crate::records::manifest::{Manifest, ManifestSummary, Part, PartRecord, decode_number, encode_number};
use crate::records::rows::{self, Queued};

/// Serves [`crate::net::message::PartitionOp::TakeRows`].
pub(in crate::partition) async fn take_rows(
    core: &Rc<Core>,
    group: GroupId,
    number: u64,
    taken: Vec<(Bytes, Option<Bytes>)>,
) -> Answer {
    let _latch = core.partitions.latches.lock(group, rows::taken_rows()).await;
    let lead = core.lead_any(group)?;
    let decode = |value: &[u8]| decode_number("taken rows", value);
    let last = read_record(core, &lead.view, group, &rows::taken_rows(), decode).await?.unwrap_or(0);
    if number <= last {
        return Ok(Reply::Done);
    }
    if core.map.topology().new_group(group).is_none() || !advance_members(core, group) {
        return Err(Refusal::NotLeader);
    }
    if number != last + 1 {
        return Err(ObjectError::Internal(format!("rows {number} of a split follow rows {last}")).into());
    }
    core.check_space(group)?;
    let (mut batch, mut all_sums) = (WriteBatch::new(), BTreeMap::<Bytes, Sums>::new());
    // A request may have a row twice.
    for (row, value) in BTreeMap::from_iter(taken) {
        if let (Some(kind @ (b'o' | b'v' | b'p' | b'z' | b'O' | b'E' | b'F')), Some(bucket)) =
            (row.first().copied(), rows::parse_bucket(&row))
        {
            let before = read_row(core, &lead.view, group, &row).await?;
            for (record, sign) in [(&before, -1), (&value, 1)] {
                for (sums_row, counted) in record.iter().flat_map(|record| sums_of(&row, bucket, record)) {
                    for (sum, counted) in all_sums.entry(sums_row).or_default().iter_mut().zip(counted) {
                        *sum = sum.wrapping_add_signed(sign * counted as i64);
                    }
                }
            }
            let version = |value: &Option<Bytes>| {
                ManifestSummary::decode(value.as_ref().filter(|_| kind == b'v')?).ok()
            };
            let key = rows::parse_version(&row).map(|(key, _)| key).unwrap_or_default();
            if let Some(old) = version(&before) {
                rows::orders_of(bucket, &key, old.object, old.order).for_each(|row| batch.delete(row));
            }
            if let Some(new) = version(&value) {
                for row in rows::orders_of(bucket, &key, new.object, new.order) {
                    batch.put(row, encode_number(new.order));
                }
            }
        }
        match value {
            Some(value) => batch.put(row, value),
            None => batch.delete(row),
        }
        core.env.yield_if_needed().await;
    }
    for (row, added) in all_sums {
        let before = read_row(core, &lead.view, group, &row).await?;
        let before = before.as_deref().and_then(parse_sums).unwrap_or_default();
        let sums =
            before.into_iter().zip(added).flat_map(|(sum, added)| sum.wrapping_add(added).to_le_bytes());
        batch.put(row, Bytes::from_iter(sums));
    }
    batch.put(rows::taken_rows(), encode_number(number));
    core.replicate(group, lead.term, batch, None).await?;
    Ok(Reply::Done)
}

/// What a record counts in rows with sums. One that is damaged counts no bytes: its bucket is counted again when it is deleted.
fn sums_of(row: &[u8], bucket: BucketId, record: &[u8]) -> impl Iterator<Item = (Bytes, Sums)> + use<> {
    let mut of_remote = None;
    let (size, borrowed, kept) = match row[0] {
        b'E' | b'F' => Ok(Default::default()),
        b'p' => PartRecord::decode(record)
            .map(|PartRecord { part, .. }| (part.body_len(), part.borrowed_len(), 0)),
        _ => Manifest::decode(record).map(|manifest| {
            let remote = RemoteId::of_bucket(bucket).zip(manifest.remote());
            of_remote =
                remote.map(|(remote, body)| (rows::remote_sums(remote), [1, body.stored_len(), 0, 0]));
            (manifest.size, manifest.parts().iter().map(Part::borrowed_len).sum(), manifest.kept_bytes())
        }),
    }
    .unwrap_or_default();
    let own = match row[0] {
        b'o' => Some((rows::usage(bucket), [1, 0, size, 0])),
        b'v' => Some((rows::usage(bucket), [0, 1, size, 0])),
        b'p' => Some((rows::usage(bucket), [0, 0, 0, size])),
        b'O' => rows::parse_preserved(row)
            .map(|(_, until)| (rows::preserved_sums(bucket, until), [1, size, 0, 0])),
        b'E' => Queued::parse(row)
            .and_then(|queued| queued.queue)
            .map(|remote| (rows::remote_sums(remote), [1, 0, 0, 0])),
        b'F' => decode_number("mirrored change", record)
            .ok()
            .map(|remote| (rows::mirror_sums(RemoteId(remote)), [1, 0, 0, 0])),
        _ => of_remote,
    };
    own.into_iter().chain((borrowed > 0 || kept > 0).then(|| (rows::shared_sums(), [borrowed, kept, 0, 0])))
}
