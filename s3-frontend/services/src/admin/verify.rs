//! The part of the admin API that verifies that all stored data is still present.

use super::{AdminResult, CHANGE_BYTES_MAX, Refused, check_deployment, read_json};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{
    BadObject, ChunkId, ListedChunks, ListedDisk, PlacedPart, VERIFIED_GROUPS_MAX, VerifiedRecords,
    VerifyPlan, VerifyPosition, VerifyRequest, VersionSums, WrongUsage,
};
use buckets_engine::api::Usage;
use buckets_engine::message;
use buckets_engine::object::store::Store;
use buckets_engine::verified::{Verified, VerifyFrom};
use buckets_policy::Action;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use futures::future::join_all;
use std::time::Duration;

/// The time that one request spends verifying records.
const RECORDS_TIME: Duration = Duration::from_millis(500);
/// Maximum number of chunks whose sizes one request asks for.
const SIZES_MAX: usize = 10_000;

/// Serves one request of a verification in a process that serves no clients. Returns the JSON of the
/// response, or the reason why the request was refused.
pub async fn answer_verification(store: &Store, request: VerifyRequest) -> Result<Vec<u8>, String> {
    serve(store, request).await.map_err(Refused::message)
}

/// Serves one request of a verification, and returns the JSON of the response.
pub(super) async fn step(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<Vec<u8>> {
    check_deployment(call, Action::Heal)?;
    call.notes.only_reads.set(Some(true));
    let request = read_json(body, CHANGE_BYTES_MAX).await?;
    check_deployment(&call.with_newest_caller()?, Action::Heal)?;
    serve(&call.store, request).await
}

async fn serve(store: &Store, request: VerifyRequest) -> AdminResult<Vec<u8>> {
    let too_many = |what: &str| Code::InvalidRequest.with_message(format!("Too many {what} in one request."));
    Ok(match request {
        VerifyRequest::Plan {} => {
            let disks = store.readable_disks().into_iter();
            // The usage is optional: if a partition does not respond, everything else can still be verified.
            let usages = store.usage_of_all().await.ok();
            to_json(&VerifyPlan {
                groups: store.groups(),
                disks: disks.map(|disk| ListedDisk { disk, name: store.disk_name(disk) }).collect(),
                absent_disks: store.absent_disks(),
                versions: usages.map(|usages| {
                    usages.values().map(|usage| usage.objects + usage.noncurrent_versions).sum()
                }),
            })
        }
        VerifyRequest::ListChunks { disk, after } => {
            let listed = store.list_chunks(disk, after.map(name)).await;
            let listed = listed.map(|(chunks, next)| ListedChunks {
                chunks: chunks.into_iter().map(id).collect(),
                next: next.map(id),
            });
            to_json(&listed.map_err(|error| error.to_string()))
        }
        VerifyRequest::Records { groups, referenced_to } => {
            if groups.len() > VERIFIED_GROUPS_MAX {
                return Err(too_many("partitions").into());
            }
            let count = store.topology().partitions.len();
            // Check only that the group's partition exists, and not that the group is current. A verification
            // that started earlier may name a former Raft group of the partition.
            let is_known = |group: GroupId| {
                group
                    .as_partition()
                    .map_or(group == GroupId::ROOT, |partition| usize::from(partition) < count)
            };
            if groups.iter().any(|at| !is_known(at.group)) {
                return Err(Code::InvalidRequest.with_message("There is no such partition.").into());
            }
            let verified = groups.into_iter().map(|position| records(store, position, referenced_to));
            to_json(&join_all(verified).await.into_iter().collect::<AdminResult<Vec<VerifiedRecords>>>()?)
        }
        VerifyRequest::ChunkSizes { disk, chunks } => {
            if chunks.len() > SIZES_MAX {
                return Err(too_many("chunks").into());
            }
            let names: Vec<message::ChunkId> = chunks.into_iter().map(name).collect();
            to_json(&store.chunk_sizes(disk, &names).await.map_err(|error| error.to_string()))
        }
    })
}

fn name(ChunkId(object, number): ChunkId) -> message::ChunkId {
    message::ChunkId { object, number }
}

fn id(message::ChunkId { object, number }: message::ChunkId) -> ChunkId {
    ChunkId(object, number)
}

async fn records(
    store: &Store,
    VerifyPosition { group, from }: VerifyPosition,
    referenced_to: Option<ObjectId>,
) -> AdminResult<VerifiedRecords> {
    let unknown = || Code::InvalidRequest.with_message("The position in the partition is not valid.");
    let from = from.map(|from| read_position(&from).ok_or_else(unknown)).transpose()?;
    if !store.topology().is_current(group) {
        let error = Some("it has split meanwhile, or was given up".to_owned());
        return Ok(VerifiedRecords { error, ..VerifiedRecords::default() });
    }
    Ok(match store.verify(group, from, referenced_to, RECORDS_TIME).await {
        Ok(verified) => answer(store, verified),
        Err(error) => VerifiedRecords { error: Some(error.to_string()), ..VerifiedRecords::default() },
    })
}

fn answer(store: &Store, verified: Verified) -> VerifiedRecords {
    let of_parts = verified.bad_parts.iter().map(|part| part.bucket);
    let of_records = verified.damaged_records.iter().map(|record| record.bucket);
    let of_usages = verified.wrong_usages.iter().map(|usage| usage.bucket);
    let buckets =
        of_parts.chain(of_records).chain(of_usages).chain(verified.uncounted_buckets.iter().copied());
    let names = store.bucket_names(&buckets.collect());
    let bucket_name = |bucket: &BucketId| names.get(bucket).cloned().unwrap_or_else(|| bucket.to_string());
    let disk_names = |disks: Vec<u16>| disks.into_iter().map(|disk| store.disk_name(disk)).collect();
    VerifiedRecords {
        error: None,
        versions: verified.versions,
        upload_parts: verified.upload_parts,
        chunks: verified.chunks,
        missing_chunks: verified.missing_chunks,
        repairing_chunks: verified.repairing_chunks,
        unreachable_chunks: verified.silent_chunks,
        bad_objects: verified
            .bad_parts
            .iter()
            .map(|part| BadObject {
                object: format!("{}/{}", bucket_name(&part.bucket), part.what),
                needed_chunks: part.needed,
                present_chunks: part.present,
                unreachable_chunks: part.silent,
            })
            .collect(),
        damaged_records: verified
            .damaged_records
            .iter()
            .map(|record| format!("{}/{}", bucket_name(&record.bucket), record.what))
            .collect(),
        wrong_usages: verified
            .wrong_usages
            .iter()
            .map(|usage| WrongUsage {
                bucket: bucket_name(&usage.bucket),
                recorded: sums(usage.stored),
                counted: sums(usage.counted),
            })
            .collect(),
        uncounted_buckets: verified.uncounted_buckets.iter().map(bucket_name).collect(),
        referenced: verified
            .referenced
            .into_iter()
            .map(|part| PlacedPart { object: part.object, chunks: part.chunks })
            .collect(),
        differing_replicas: disk_names(verified.differing_replicas),
        silent_replicas: disk_names(verified.silent_replicas),
        next: verified.next.as_ref().map(write_position),
    }
}

fn sums(Usage { objects, noncurrent_versions, bytes, upload_bytes }: Usage) -> VersionSums {
    VersionSums { objects, noncurrent_versions, bytes, upload_bytes }
}

/// Formats a verification's position as comma-separated text: the row in Base64, followed by the objects,
/// noncurrent versions and bytes counted so far.
fn write_position(VerifyFrom { row, counted }: &VerifyFrom) -> String {
    let Usage { objects, noncurrent_versions, bytes, .. } = counted;
    format!("{},{objects},{noncurrent_versions},{bytes}", STANDARD.encode(row))
}

fn read_position(text: &str) -> Option<VerifyFrom> {
    let (row, counted) = text.split_once(',')?;
    let counted: Vec<u64> = counted.split(',').map(str::parse).collect::<Result<_, _>>().ok()?;
    let [objects, noncurrent_versions, bytes]: [u64; 3] = counted.try_into().ok()?;
    let counted = Usage { objects, noncurrent_versions, bytes, upload_bytes: 0 };
    Some(VerifyFrom { row: STANDARD.decode(row).ok()?.into(), counted })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_as_it_was_written() {
        let counted = Usage { objects: 1, noncurrent_versions: 2, bytes: u64::MAX, upload_bytes: 0 };
        let position = VerifyFrom { row: b"v\0row,".as_slice().into(), counted };
        assert_eq!(read_position(&write_position(&position)), Some(position));
        for bad in ["", "dg==", "dg==,1,2", "dg==,1,2,3,4", "?,1,2,3", "dg==,1,2,x"] {
            assert_eq!(read_position(bad), None, "{bad}");
        }
    }
}
