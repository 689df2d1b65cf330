//! Limits that tests shrink, so that a little data is enough to produce several pages, full queues and full
//! caches.
//!
//! What must hold: every build uses [`Limits::USUAL`] unless it is given other limits. Nodes with different
//! limits can read each other's data.

/// The limits of a node.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Changes of many rows are split into Raft proposals of about this size. Even with the largest single
    /// row (10,000 parts), a proposal stays below the maximum size of a log entry.
    pub(crate) proposal_bytes: usize,
    /// The number of rows or parts that a scan reads per page. Even if the last row has 10,000 parts, a reply
    /// that lists all chunks of the page still fits into one message between nodes.
    pub(crate) page_rows_max: usize,
    /// The number of rows read per page when filling the repair and garbage queues.
    pub(crate) queued_page_rows_max: usize,
    /// The number of versions that are verified, or chunks that are listed, per page.
    pub(crate) long_page_rows_max: usize,
    /// The minimum number of chunks that the search for unreferenced chunks checks in one pass. Each pass
    /// reads all records of the disk's partitions.
    pub(crate) section_chunks_min: usize,
    /// A page of a listing ends once the headers of its entries exceed this size, because the page must fit
    /// into one message between nodes.
    pub(crate) listed_headers_bytes_max: usize,
    /// A pack is not worth writing if it would have fewer bytes than this per disk. Each of its chunks ends
    /// with a partly filled page, which wastes too much space in a small chunk.
    pub(crate) pack_chunk_bytes_min: usize,
    /// The size of a full block in a pack. A read of a small body reads and verifies a whole block.
    pub(crate) pack_block_bytes: u32,
    /// In a deployment with a single disk, a body above the usual inline limit is still stored inline if no
    /// other PUT of similar size is in progress. This is the maximum size of such a body.
    pub(crate) lone_inline_bytes_max: u64,
    /// The number of `Released` rows that are read per page. These rows record the data that a pack need not
    /// keep.
    pub(crate) released_rows_max: usize,
    /// Renames and copies can refer to a body longer than this instead of copying its bytes, and only parts
    /// longer than this are deduplicated. Sharing shorter bodies does not pay, because each read of a shared
    /// body must query another partition for the location of the bytes.
    pub(crate) rename_copied_bytes_max: u64,
    /// A PUT body of at least this length is spread over the deployment like the parts of a multipart upload.
    pub spread_bytes_min: u64,
    /// A PUT body that is longer than this is stored as a multipart upload. The limit is at least 25 MiB and
    /// at most 5 GiB.
    pub one_part_bytes_max: u64,
    /// How long a completed rename is remembered, so that a retry of it is recognized.
    pub(crate) rename_remembered_ms: u64,
    /// The maximum number of notifications that wait in memory, either behind earlier notifications of the
    /// same key or, if they are large, behind other large notifications.
    pub(crate) waiting_notifications_max: usize,
    /// The capacity of the repair queue. Parts that do not fit are found later by scans.
    pub(crate) queued_repairs_max: usize,
    /// The memory for sorting a hard disk's next blocks by position, during a scrub or a rebuild. Each batch
    /// requires a scan of the disk's whole chunk table.
    pub(crate) sorted_blocks_bytes_max: usize,
    /// The size of a hard disk's read-ahead buffer while its partitions are rebuilt or moved.
    pub(crate) read_ahead_bytes_max: usize,
    /// Once this many bad parts are tracked, further parts that a disk fails to read are not tracked. The
    /// limit is needed because the failed reads of all tracked parts may be retried at the same moment, into
    /// memory that has not been reserved.
    pub(crate) unread_parts_max: usize,
    /// The maximum number of entries in a core's block cache. A larger table would take too long to grow.
    pub(crate) cached_blocks_max: usize,
    /// The maximum total size of the blocks in a core's block cache that were read only once. With more than
    /// two cores, each core gets less.
    pub(crate) recent_blocks_bytes_max: usize,
    /// The maximum size of a core's cached lifecycle rules, measured as text.
    pub(crate) cached_rules_bytes_max: usize,
    /// A partition splits when it has more versions than this, because a new voter has to copy all rows, and
    /// scans read all rows.
    pub(crate) partition_versions_max: u64,
    /// With at most this many other nodes, a node always sends heartbeats to all of them. In a larger
    /// cluster, it only sends heartbeats to the nodes that are relevant to it.
    pub watched_nodes_max: usize,
    /// Whether partitions split until new disks can get an even share of them. Tests of moves turn this off,
    /// so that the moves begin at once.
    pub splits_for_new_disks: bool,
    /// A node with at most this many cores receives each message directly on the destination core. A node
    /// with more cores forwards messages between its cores.
    pub(crate) direct_cores_max: usize,
    /// A topology with at most this many partitions is written to all disks on every change.
    pub(crate) small_topology_partitions_max: usize,
    /// Whether to compute the SHA-256 of signed bodies in parallel lanes even where that is not faster, so
    /// that a simulation behaves the same on every CPU.
    pub(crate) always_uses_sha256_lanes: bool,
}

impl Limits {
    /// The limits used in production.
    pub const USUAL: Limits = Limits {
        proposal_bytes: 1 << 20,
        page_rows_max: 1024,
        queued_page_rows_max: 1024,
        long_page_rows_max: 4096,
        section_chunks_min: 1 << 18,
        listed_headers_bytes_max: 1 << 20,
        pack_chunk_bytes_min: 32 << 10,
        pack_block_bytes: 32 << 10,
        lone_inline_bytes_max: 64 << 10,
        released_rows_max: 1024,
        rename_copied_bytes_max: 1 << 20,
        spread_bytes_min: 64 << 20,
        one_part_bytes_max: 5 << 30,
        rename_remembered_ms: 24 * 3600 * 1000,
        waiting_notifications_max: 1000,
        queued_repairs_max: 65_536,
        sorted_blocks_bytes_max: 32 << 20,
        read_ahead_bytes_max: 64 << 20,
        unread_parts_max: 256,
        cached_blocks_max: 1_000_000,
        recent_blocks_bytes_max: 32 << 20,
        cached_rules_bytes_max: 16 << 20,
        partition_versions_max: 20_000_000,
        watched_nodes_max: 128,
        splits_for_new_disks: true,
        direct_cores_max: 4,
        small_topology_partitions_max: 512,
        always_uses_sha256_lanes: false,
    };

    /// The limits used by the simulator's tests.
    pub const SMALL: Limits = Limits {
        proposal_bytes: 4 << 10,
        page_rows_max: 16,
        queued_page_rows_max: 64,
        long_page_rows_max: 16,
        section_chunks_min: 64,
        listed_headers_bytes_max: 16 << 10,
        pack_chunk_bytes_min: 0,
        pack_block_bytes: 8 << 10,
        lone_inline_bytes_max: 10 << 10,
        released_rows_max: 8,
        rename_copied_bytes_max: 64 << 10,
        spread_bytes_min: 64 << 20,
        one_part_bytes_max: 5 << 30,
        rename_remembered_ms: 600 * 1000,
        waiting_notifications_max: 100,
        queued_repairs_max: 256,
        sorted_blocks_bytes_max: 8 << 10,
        read_ahead_bytes_max: 8 << 20,
        unread_parts_max: 16,
        cached_blocks_max: 10_000,
        recent_blocks_bytes_max: 2 << 20,
        cached_rules_bytes_max: 512 << 10,
        partition_versions_max: 3000,
        watched_nodes_max: 128,
        splits_for_new_disks: true,
        direct_cores_max: 2,
        small_topology_partitions_max: 8,
        always_uses_sha256_lanes: true,
    };
}

const _: () = assert!(Limits::SMALL.pack_block_bytes <= Limits::USUAL.pack_block_bytes);
