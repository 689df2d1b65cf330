//! The operations of a partition, which run on the core of its leader.
//!
//! What must hold:
//! - A write is checked against the current version while the key's latch is held, on a leader that has
//!   applied all entries from before its own term. The resulting proposal is an unconditional batch that
//!   every replica applies identically. If the leader changes in the meantime, the proposal is rejected or
//!   lost: it cannot be applied after a write of a newer leader.
//! - All consequences of changing a key, such as its garbage rows, are written in the same batch: see
//!   [`transition`].
//! - A result that needs no proposal (a failed condition, a delete of a missing key) is returned only after
//!   the leader has confirmed that no other replica has been leader since the decision.

mod abandoned_parts;
pub(crate) mod borrowing;
mod bucket;
mod cached_bodies;
pub(crate) mod classes;
mod cleanup;
mod clock_jumps;
mod commit_wait;
mod damaged_rows;
mod event_retries;
mod events;
mod holders;
mod in_flight;
mod lifecycle;
mod lock;
mod lock_clock;
mod lost_bodies;
pub(crate) mod mirrored;
mod moves;
mod next_check;
mod ops;
mod proposal;
mod references;
mod refound;
mod repair;
pub(crate) mod retain_reads;
mod rewrite;
mod scan;
mod set_aside_events;
mod split;
mod transition;
mod upload_clock;
mod usage;
mod version;
mod write_lags;

use crate::api::ChangeableHeader;
use crate::core::Core;
use crate::core::led_partitions::latches::KeyLatch;
use crate::core::raft::splits::Stage;
use crate::in_place::pin_in_place;
use crate::map::{DiskIndex, DiskOpening};
use crate::net::message::results::Membership;
use crate::net::message::{Answer, PartitionOp, ReadFrom, Refusal, TypedRequest, answer, partition_op};
use crate::records::manifest::BodyPart;
use crate::times;
use buckets_ring::id::GroupId;
use bytes::Bytes;
pub(crate) use cleanup::bucket_scans::tidy_shared_bodies;
pub(crate) use cleanup::garbage::{collect_garbage, notice_stops, rescan_garbage};
pub(crate) use cleanup::stale_uploads::expire_uploads;
pub(crate) use clock_jumps::store_clock_jumps;
pub(crate) use damaged_rows::report_damaged_rows;
pub(crate) use events::{add_waiting_copies, count_events, deliver_events, maintain_events, waiting_events};
pub(crate) use lifecycle::{apply_rules, measure_expirations};
pub(crate) use lock_clock::{are_ages_known, lock_clock_lag_ms, maintain_lock_clocks, store_lock_clocks};
pub(crate) use lost_bodies::list_lost_bodies;
pub(crate) use moves::{check_generation, have_writers_ended, record_generation};
pub(crate) use ops::damaged_renames::is_always_copied;
pub(crate) use ops::forks::{as_inherited, find_in_layers, inherited_id};
pub(crate) use ops::get::get;
use ops::header_change::set_header;
pub(crate) use ops::list_together::list_together;
pub(crate) use ops::rename::{end_renames, forget_renames, rescan_renames};
pub(crate) use ops::sites::restored;
use proposal::Proposal;
pub(crate) use refound::{list_replica, open_refounded};
pub(crate) use repair::lost_chunks::find_lost_chunks;
pub(crate) use repair::order::{ask_leader_among_voters, ask_replica, serve_on_replica};
pub(crate) use repair::paged_scan::PagedScan;
pub(crate) use repair::replicas::digest_rows;
pub(crate) use repair::verify::damaged_records;
pub(crate) use repair::{find_repairs, repair_chunks, rescan_repairs};
pub(crate) use rewrite::deduplication::deduplicate;
pub(crate) use rewrite::joining::join_parts;
pub(crate) use rewrite::packing::{pack_bodies, pack_new_bodies};
pub(crate) use rewrite::recode::recode_parts;
pub(crate) use rewrite::relocation::relocate_bodies;
pub(crate) use split::split_partitions;
use std::rc::Rc;
use transition::NewVersion;
pub(crate) use usage::correct_usages;

/// Executes an operation on the partition's leader. A read may instead be served by another replica, as
/// specified by `from`.
///
/// `lazy_record` is set only for a `Put` whose chunk record may not be durable yet: see
/// [`crate::chunk::shared_flush`].
pub(crate) async fn serve(
    core: &Rc<Core>,
    group: GroupId,
    op: PartitionOp,
    from: &ReadFrom,
    lazy_record: Option<DiskOpening>,
) -> Answer {
    match op {
        PartitionOp::Get { bucket, key, version, body } => {
            let view = core.read_view(group, from).await?;
            partition_op::Get::answer(get(core, group, &view, bucket, &key, version, body).await)
        }
        // Boxed to keep the future of a `Get` small.
        op if op.is_read() => pin_in_place(|| serve_other(core, group, op, from, None)).await,
        PartitionOp::TakeRows { number, rows } => {
            partition_op::TakeRows::answer(Box::pin(split::take::take_rows(core, group, number, rows)).await)
        }
        _ if core.splits.stage(group) >= Some(Stage::Draining) => Err(Refusal::NotLeader),
        _ if core.host.is_out_of_space(group) => Err(Refusal::NoSpace),
        mut op => {
            let term = core.leader_term(group).ok_or(Refusal::NotLeader)?;
            // The new parts may have been placed before a partition split. Both halves had the same places at
            // the time of the split, so only the partition number has to be updated.
            op.new_parts()
                .iter_mut()
                .filter_map(BodyPart::own_mut)
                .for_each(|part| part.placement.partition = group.as_partition().unwrap_or_default());
            let answer = pin_in_place(|| async move {
                ops::overlay::before_write(core, group, &op).await?;
                serve_other(core, group, op, from, lazy_record).await
            })
            .await;
            // Clients treat an error as final, but a leader that was deposed without knowing it has not seen
            // later writes. Leadership is therefore confirmed before an error is returned.
            if matches!(answer, Err(Refusal::Object(_))) {
                Box::pin(core.confirm_leader(group, term)).await?;
            }
            answer
        }
    }
}

/// Executes any operation except `Get` and `TakeRows`.
async fn serve_other(
    core: &Rc<Core>,
    group: GroupId,
    op: PartitionOp,
    from: &ReadFrom,
    lazy_record: Option<DiskOpening>,
) -> Answer {
    answer! { match op: PartitionOp in partition_op {
        ReleaseFromPacks { rows } => rewrite::packing::take_released(core, group, rows).await,
        LeavePack { pack, manifest } => {
            Box::pin(rewrite::packing::leave_pack(core, group, pack, manifest)).await
        },
        List { bucket, request } => ops::list::run(core, group, bucket, &request, from).await,
        GetUpload { bucket, key, upload } => {
            ops::multipart::get(core, group, bucket, &key, upload, from).await
        },
        ListParts { bucket, key, upload, after, max } => {
            ops::multipart::list_parts(core, group, bucket, &key, upload, after, max, from).await
        },
        ListUploads { bucket, request } => {
            ops::multipart::list_uploads(core, group, bucket, &request, from).await
        },
        AbandonIfUnreferenced { owner, object } => {
            abandoned_parts::abandon_if_unreferenced(core, group, &owner, object).await
        },
        Put { bucket, key, manifest, inline, condition, created_by, requester } => {
            core.check_space(group)?;
            let new = NewVersion { manifest: *manifest, inline };
            let proposal = Proposal::requested_by(requester);
            let event = created_by.into();
            ops::put::put(core, group, bucket, &key, new, lazy_record, event, &condition, proposal).await
        },
        BeginRename { bucket, rename } => {
            core.check_space(group)?;
            Box::pin(ops::rename::begin(core, group, bucket, &rename)).await
        },
        PutRenamed { bucket, rename, manifest, inline, condition } => {
            core.check_space(group)?;
            let new = NewVersion { manifest: *manifest, inline };
            Box::pin(ops::rename::put(core, group, bucket, &rename, new, &condition)).await
        },
        EndRename { bucket, rename, has_happened } => {
            Box::pin(ops::rename::end(core, group, bucket, &rename, has_happened)).await
        },
        DecideRename { bucket, rename } => {
            ops::rename::decide(core, group, bucket, &rename).await
        },
        FindRename { bucket, rename } => {
            ops::rename::find(core, group, bucket, &rename, from).await
        },
        ListRenames { from, max } => Box::pin(ops::rename::list(core, group, from, max)).await,
        GetKept { owner } => {
            Box::pin(ops::loans::get_lent(core, group, &owner, &[], from)).await
        },
        GetLent { lender, ids } => {
            Box::pin(ops::loans::get_lent(core, group, &lender, &ids, from)).await
        },
        Lend { lender, id, loan } => {
            Box::pin(ops::loans::lend(core, group, &lender, id, &loan)).await
        },
        LendNew { lender, manifest, id, loan } => {
            core.check_space(group)?;
            Box::pin(ops::loans::lend_new(core, group, &lender, &manifest, id, &loan)).await
        },
        EndLoans { lender, ids } => Box::pin(ops::loans::end(core, group, &lender, &ids)).await,
        FindEqual { key, digest } => {
            Box::pin(ops::loans::find_equal(core, group, &key, &digest, from)).await
        },
        GetAt { bucket, key, epoch, body } => {
            Box::pin(ops::get::get_at(core, group, (bucket, &key), epoch.into(), body, from)).await
        },
        ListLayer { bucket, rows, request } => {
            Box::pin(ops::list_layer::run(core, group, (bucket, rows), &request, from)).await
        },
        BeginCut { bucket, number, settings } => {
            Box::pin(ops::snapshot_barrier::begin(core, group, bucket, number, settings)).await
        },
        EndCut { bucket, number } => ops::snapshot_barrier::end(core, group, bucket, number).await,
        GetSums { bucket } => Box::pin(ops::snapshot_barrier::sums(core, group, bucket, from)).await,
        Relocate { owner, queue, due_unix_ms } => {
            core.check_space(group)?;
            Box::pin(ops::restore_expiry::relocate(core, group, &owner, queue, due_unix_ms)).await
        },
        KeepWarm { owner, until_unix_ms } => {
            core.check_space(group)?;
            Box::pin(ops::restore_expiry::keep_warm(core, group, &owner, until_unix_ms)).await
        },
        TakeOver { bucket, key, listed } => {
            core.check_space(group)?;
            Box::pin(ops::copy_up::take_over(core, group, (bucket, &key), listed, false)).await
        },
        CatchUp { bucket, key, unlisted, clock_offset_ms } => {
            core.check_space(group)?;
            Box::pin(ops::catch_up::catch_up(core, group, (bucket, &key), unlisted, clock_offset_ms.cast_signed())).await
        },
        MirrorAgain { bucket, key } => {
            Box::pin(mirrored::mirror_again(core, group, bucket, &key)).await
        },
        ReleaseKept { owner } => Box::pin(ops::rename::release_kept(core, group, &owner)).await,
        Delete { bucket, deletions, requester } => {
            ops::delete::delete(core, group, bucket, &deletions, Proposal::requested_by(requester)).await
        },
        SetHeader { bucket, key, version, header, value, condition, requester } => {
            // Replication must set the `ReplicationTo` header before it can remove the version's entry from
            // its queue. The queue has to drain even when the disks are nearly full, so the space check is
            // skipped for that header.
            if !matches!(header, ChangeableHeader::ReplicationTo(_)) {
                core.check_space(group)?;
            }
            let header = (header, value);
            let proposal = Proposal::requested_by(requester);
            Box::pin(set_header(core, group, bucket, (&key, version), header, &condition, proposal)).await
        },
        SetLock { bucket, key, version, change } => {
            core.check_space(group)?;
            Box::pin(ops::lock_change::set_lock(core, group, bucket, &key, version, change)).await
        },
        SetSettings { bucket, number, settings } => {
            bucket::set_settings(core, group, bucket, number, settings).await
        },
        CreateUpload { bucket, key, upload, record } => {
            core.check_space(group)?;
            ops::multipart::create(core, group, bucket, &key, upload, record).await
        },
        EncryptUpload { bucket, key, upload, data_key } => {
            core.check_space(group)?;
            Box::pin(ops::multipart::encrypt(core, group, bucket, &key, upload, *data_key)).await
        },
        PutPart { bucket, key, upload, record, late_key } => {
            core.check_space(group)?;
            let late_key = late_key.as_deref();
            Box::pin(ops::multipart::put_part(core, group, bucket, &key, upload, &record, late_key)).await
        },
        Append { bucket, key, object, offset, record, condition, requester } => {
            core.check_space(group)?;
            let proposal = Proposal::requested_by(requester);
            let appended =
                ops::append::append(core, group, bucket, &key, object, offset, *record, &condition, proposal);
            Box::pin(appended).await
        },
        CompleteUpload { .. } => Box::pin(ops::multipart::complete(core, group, op)).await,
        AbortUpload { bucket, key, upload } => {
            Box::pin(ops::multipart::abort(core, group, bucket, &key, upload)).await
        },
        GetUsages { only, after } => bucket::usages(core, group, only, after, from).await,
        GetFeed { bucket, feed, after, max } => {
            events::read_feed(core, group, (bucket, feed), after, max, from).await
        },
        ReleaseEvents { target, how, until } => {
            Box::pin(count_events(core, group)).await?;
            Box::pin(set_aside_events::release(core, group, &target, how, until)).await
        },
        Seal { bucket, attempt } => bucket::seal(core, group, bucket, attempt).await,
        Unseal { bucket, attempt } => bucket::unseal(core, group, bucket, attempt).await,
        EnqueueRepairs { disk, before, from } => {
            let has_source = |from: Option<DiskIndex>| from.is_some_and(|from| core.map.is_readable(from));
            let is_lost = before.is_none()
                || core.map.incoming_moves(disk).iter().any(|place| !has_source(place.moving.from));
            core.check_space_for_repair(group, is_lost)?;
            repair::rebuild::enqueue_repairs(core, group, disk, before, from).await
        },
        FindOwners { disk, objects, from } => {
            repair::needed_chunks::find_owners(core, group, disk, objects, from).await
        },
        FindNeeded { disk, generation, objects, from } => {
            repair::needed_chunks::find_needed(core, group, disk, generation, objects, from).await
        },
        Verify { from, referenced_to } => {
            repair::verify::verify(core, group, from, referenced_to).await
        },
        DropMovedChunks { disk, place, before, from } => {
            moves::drop_moved(core, group, disk, place, before, from).await
        },
        HasReplica { disk } => has_replica(core, group, disk).await,
        RepairsPending { disk, from } => {
            repair::rebuild::are_repairs_pending(core, group, disk, from).await
        },
        RetainVersions { versions } => {
            let lead = core.lead(group)?;
            core.partitions.garbage.retain(group, versions, core.env.now());
            // The retained versions are tracked only in this leader's memory, so the request must fail if
            // there is a new leader.
            core.confirm_leader(group, lead.term).await?;
            Ok(())
        },
        ReportBadChunk { owner, object, chunks } => {
            core.check_space_for_repair(group, true)?;
            repair::report_bad_chunk(core, group, owner, object, chunks).await
        },
    } else {
        PartitionOp::Get { .. } | PartitionOp::TakeRows { .. } => unreachable!("handled by the caller"),
        PartitionOp::Site { bucket, op } => Box::pin(ops::sites::serve(core, group, bucket, *op, from)).await,
    } }
}

/// Whether a disk is, or should become, a member of the group.
async fn has_replica(core: &Rc<Core>, group: GroupId, disk: DiskIndex) -> Result<Membership, Refusal> {
    let lead = core.lead(group)?;
    let is_wanted = core.map.replicas(group).any(|of_group| of_group == disk);
    let is_member = core.map.uuid_of(disk).is_some_and(|uuid| core.host.is_member(group, uuid));
    core.confirm_leader(group, lead.term).await?;
    Ok(if is_wanted || is_member { Membership::Member } else { Membership::Removed })
}

/// Acquires the latch of a key or an upload for a client request. Fails with `NotLeader` if the leader
/// changes during the wait, because the caller would otherwise read from the former leader's disk, which may
/// hang.
async fn latch(core: &Rc<Core>, group: GroupId, row: Bytes) -> Result<KeyLatch, Refusal> {
    let term = core.leader_term(group);
    let latch = core.partitions.latches.lock(group, row);
    let latch = core.env.timeout(times::LATCH_TIMEOUT, latch).await.ok_or(Refusal::Overloaded)?;
    if core.leader_term(group) == term { Ok(latch) } else { Err(Refusal::NotLeader) }
}
