//! What each row adds to the rows with sums. A half that takes rows counts them with this.

use super::{
    Counted, Queued, mirror_sums, parse_bucket, parse_preserved, preserved_sums, remote_sums, shared_sums,
    usage,
};
use crate::api::RemoteId;
use crate::records::manifest::{BodyPart, Manifest, PartRecord, decode_number};
use buckets_meta::Sums;
use bytes::Bytes;

/// The rows with sums in which a row counts, each with what it adds.
///
/// A damaged record counts no bytes: its bucket is counted again when it is deleted.
pub(crate) fn sums_of(
    counted: Counted,
    row: &[u8],
    record: &[u8],
) -> impl Iterator<Item = (Bytes, Sums)> + use<> {
    let (own, shared) = own_and_shared(counted, row, record).unwrap_or_default();
    own.into_iter().chain((shared != Sums::default()).then(|| (shared_sums(), shared)))
}

/// What a row adds to the sums of its kind, and to the borrowed and kept bytes of the partition.
fn own_and_shared(counted: Counted, row: &[u8], record: &[u8]) -> Option<(Option<(Bytes, Sums)>, Sums)> {
    let bucket = parse_bucket(row)?;
    let version = || {
        let manifest = Manifest::decode(record).ok();
        let shared = manifest.as_ref().map_or(Sums::default(), |manifest| {
            [manifest.parts().iter().map(BodyPart::borrowed_len).sum(), manifest.kept_bytes(), 0, 0]
        });
        (manifest.as_ref().map_or(0, |manifest| manifest.size), shared, manifest)
    };
    Some(match counted {
        Counted::Object => {
            let (size, shared, _) = version();
            (Some((usage(bucket), [1, 0, size, 0])), shared)
        }
        Counted::NoncurrentVersion => {
            let (size, shared, _) = version();
            (Some((usage(bucket), [0, 1, size, 0])), shared)
        }
        Counted::Preserved => {
            let (size, shared, _) = version();
            (parse_preserved(row).map(|(_, until)| (preserved_sums(bucket, until), [1, size, 0, 0])), shared)
        }
        Counted::KeptBody => {
            let (_, shared, manifest) = version();
            let remote = RemoteId::of_bucket(bucket).zip(manifest.as_ref().and_then(Manifest::remote));
            (remote.map(|(remote, body)| (remote_sums(remote), [1, body.stored_len(), 0, 0])), shared)
        }
        Counted::UploadPart => {
            let lens =
                PartRecord::decode(record).map(|record| (record.part.body_len(), record.part.borrowed_len()));
            let (size, borrowed) = lens.unwrap_or_default();
            (Some((usage(bucket), [0, 0, 0, size])), [borrowed, 0, 0, 0])
        }
        Counted::ToErase => (Some((remote_sums(Queued::parse(row)?.queue?), [1, 0, 0, 0])), Sums::default()),
        Counted::ToMirror => {
            let source = RemoteId(decode_number("mirrored change", record).ok()?);
            (Some((mirror_sums(source), [1, 0, 0, 0])), Sums::default())
        }
    })
}
