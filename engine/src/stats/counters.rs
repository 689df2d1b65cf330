//! Per-core counters, which are summed over all cores on request.

use buckets_disk::CounterValues;
use buckets_peer::HandshakeError;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;

macro_rules! counters {
    (counted { $(#[doc = $help:literal] $name:ident),* $(,)? } measured { $(#[doc = $gauge_help:literal] $gauge:ident),* $(,)? }) => {
        /// The live counters of one core.
        #[derive(Default)]
        pub(crate) struct LiveCounters { $(#[doc = $help] pub(crate) $name: Cell<u64>,)* }

        /// The counters at one moment.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
        #[serde(default)]
        pub struct CoreCounters {
            $(#[doc = $help] pub $name: u64,)*
            $(#[doc = $gauge_help] pub $gauge: u64,)*
            /// The counters of each disk of this core, keyed by the disk's number in the node map.
            pub disks: BTreeMap<u16, CounterValues>,
        }

        impl LiveCounters {
            pub(crate) fn read(&self) -> CoreCounters {
                CoreCounters { $($name: self.$name.get(),)* ..CoreCounters::default() }
            }
        }

        impl CoreCounters {
            /// Adds the counters of another core.
            pub fn add(&mut self, other: CoreCounters) {
                $(self.$name += other.$name;)*
                $(self.$gauge += other.$gauge;)*
                self.disks.extend(other.disks);
            }

            /// Returns the help text of a counter or gauge, or an empty string for an unknown name.
            pub fn help(name: &str) -> &'static str {
                match name {
                    $(stringify!($name) => $help.trim_ascii(),)*
                    $(stringify!($gauge) => $gauge_help.trim_ascii(),)*
                    _ => "",
                }
            }

            /// Names and values of all counters.
            pub fn values(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), self.$name),)*]
            }

            /// Names and values of all gauges.
            pub fn gauges(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($gauge), self.$gauge),)*]
            }
        }
    };
}

counters! {
    counted {
        /// Body bytes written by clients.
        bytes_written,
        /// Body bytes read by clients.
        bytes_read,
        /// Damaged, missing or unreadable blocks that were reconstructed for a reader.
        blocks_reconstructed,
        /// Blocks with a wrong checksum.
        blocks_damaged,
        /// Damaged rows and tables of partition replicas; another replica took over, if there is one.
        rows_damaged,
        /// Missing or damaged chunks that were reconstructed.
        chunks_repaired,
        /// Bytes of reconstructed chunks.
        bytes_repaired,
        /// Times that a repair, a move or a scrub waited, because a disk had enough background I/O in flight.
        background_io_waits,
        /// Bytes of parts that were rewritten with another erasure code.
        bytes_recoded,
        /// Bytes that copies have got by a reference, without reading or writing them.
        bytes_copied_by_reference,
        /// Bytes of parts that deduplication has replaced by a reference to an equal one.
        bytes_deduplicated,
        /// Bytes that have moved to a remote tier.
        bytes_moved_to_tiers,
        /// Bytes that have moved to disks: to a set of their storage class, back from a tier, or from a former server.
        bytes_moved_to_disks,
        /// Bodies that a live migration has read twice, because their ETags look like an MD5 but do not match them.
        migrated_false_etags,
        /// Versions that lifecycle rules have given another storage class.
        versions_transitioned,
        /// Requests to tiers, to the stores behind gateway buckets, and to former servers.
        remote_requests,
        /// Requests to tiers, gateway stores and former servers that the remote store could not serve.
        remote_requests_failed,
        /// Bytes of bodies that were read from tiers, gateway stores and former servers.
        remote_bytes_read,
        /// Bytes of bodies that were sent to tiers, gateway stores and former servers.
        remote_bytes_written,
        /// Bytes that clients of gateway buckets have got from the cache.
        gateway_cached_bytes_read,
        /// References to bodies that were removed because no object uses them: of failed copies, and of objects that were lost.
        unused_references_removed,
        /// Snapshots of buckets that were taken.
        snapshots_taken,
        /// New parts that were copied to other disks because too many disks failed while they were written.
        parts_copied,
        /// Chunks of new parts that were abandoned because they took too long and enough others were written.
        chunks_abandoned,
        /// Chunks that a manifest names but that are not on their disk.
        chunks_missing,
        /// Chunks that a write could not store; the object has less redundancy until they are repaired.
        chunks_unplaced,
        /// Slow disks that got no chunk of a write; the object has fewer data chunks instead, with the same parity.
        slow_disks_left_out,
        /// Reads that were also sent to another disk, because one was slow.
        reads_hedged,
        /// Blocks that a client got from a read that was under way for another one, instead of a read of its own.
        block_reads_coalesced,
        /// Chunks removed after deletes and overwrites.
        chunks_freed,
        /// Chunks that no object refers to, found and removed: of failed writes, and on disks that have returned.
        unreferenced_chunks_removed,
        /// Small bodies that were moved from the index to packs.
        bodies_packed,
        /// Packs removed because their bodies were deleted or moved to other packs.
        packs_removed,
        /// Events that have left their queue, not counting those that were set aside.
        events_delivered,
        /// Events that were dropped: events of reads that their target did not take in time, and others if too many waited and the node is set to drop events.
        events_dropped,
        /// Objects deleted by a lifecycle rule.
        objects_expired,
        /// Noncurrent versions and delete markers removed by a lifecycle rule.
        versions_expired,
        /// Incomplete uploads removed by a lifecycle rule.
        uploads_expired,
        /// Lookups of an object whose manifest was in the cache.
        manifest_cache_hits,
        /// Lookups of an object whose manifest was not in the cache.
        manifest_cache_misses,
        /// Searches in the index of a partition for a page of a listing. Later pages of a listing need few.
        listing_searches,
        /// Inherited keys that listings of forks have read although they were deleted or replaced. Later listings skip long ranges of them.
        fork_hidden_keys_read,
        /// Requests to a group's leader that were repeated because the leader had changed.
        leader_requests_retried,
        /// Reads served without a majority.
        quorum_loss_reads,
        /// Writes that were refused because they would have violated an invariant of the stored records. Each is a bug.
        invariant_violations_refused,
        /// Violations of an invariant that writes have found in stored records. The log names the keys.
        invariant_violations_stored,
    }
    measured {
        /// Parts with missing or damaged chunks, in the partitions that this node leads.
        parts_to_repair,
        /// Parts in the repair queue that have no missing chunks and only move to other disks.
        parts_to_move,
        /// Parts that cannot be repaired, because too few chunks are left although all their disks are there.
        parts_unrepairable,
        /// Cores that have more parts to repair than they track, so that the reported number of parts is too low.
        repairs_uncounted,
        /// Partitions that this node leads and whose parts to repair are known. A new leader must first read the list of these parts.
        partitions_counted,
        /// Places on disks of this node for which not all missing chunks are known yet, so that more has to be repaired than is counted.
        places_unlisted,
        /// Unlisted places that lack no chunks, because they only move between healthy disks.
        places_only_moving,
        /// Bytes of the missing or damaged chunks, as far as known.
        bytes_to_repair,
        /// Bytes of chunks written per second by repairs, averaged over half a minute.
        repair_bytes_per_second,
        /// Bytes of objects that may have to be rewritten with another erasure code.
        bytes_to_recode,
        /// Bytes of parts rewritten per second with another erasure code, averaged over half a minute.
        recode_bytes_per_second,
        /// Partitions whose objects have the new erasure code, and that wait for uploads that may have begun with the former code.
        recodes_awaiting_uploads,
        /// Partitions whose objects have the new erasure code, and that keep the former chunks for downloads that may still read them.
        recodes_awaiting_readers,
        /// Moves to another disk that have copied all chunks, and wait for uploads that began before the move.
        moves_awaiting_uploads,
        /// Objects that lifecycle rules have to check now, because they may have expired.
        objects_due,
        /// Objects, versions and uploads removed per second by lifecycle rules, averaged over the last minute.
        expirations_per_second,
        /// Bytes of bodies in the caches in memory.
        block_cache_bytes,
        /// Raft groups that this node leads and whose writes it slows down, so that a follower can catch up after a snapshot. Clients may get SlowDown.
        groups_slowed_down,
    }
}

/// Adds to a counter.
pub(crate) fn count(counter: &Cell<u64>, by: u64) {
    counter.set(counter.get().wrapping_add(by));
}

/// Counts of connections between nodes that were refused or closed before authentication, indexed by
/// [`HandshakeError::kind`]. Other releases may know more or fewer reasons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct RefusedConnections(pub(crate) Vec<u64>);

impl RefusedConnections {
    /// Adds the counts in `other`, reason by reason.
    pub(crate) fn add(&mut self, other: &RefusedConnections) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(sum, count)| *sum += count);
    }

    /// Returns the name and the count of each reason for refusing a connection.
    pub fn values(&self) -> Vec<(&'static str, u64)> {
        let counts = self.0.iter().copied().chain(std::iter::repeat(0));
        (0..HandshakeError::KINDS).map(HandshakeError::kind_name).zip(counts).collect()
    }
}
