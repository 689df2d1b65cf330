//! The timeouts and intervals of the engine, apart from a few that are local to their modules. They are the
//! same in every build: the simulator has a virtual clock, so its tests do not need shorter values.
//!
//! What must hold: the relations asserted at the end of this file. Durations that operators can set are in
//! [`crate::node::NodeOptions`].

use std::time::Duration;

// ---- Pauses and timeouts that many tasks share ----

/// The polling interval for conditions that a starting disk waits for.
pub(crate) const POLL_DISK_START: Duration = Duration::from_millis(10);
/// The polling interval for conditions that a request, or work in progress, waits for.
pub(crate) const POLL_FAST: Duration = Duration::from_millis(100);
/// The polling interval for conditions that an operator waits for.
pub(crate) const POLL_FOR_OPERATORS: Duration = Duration::from_millis(250);
/// How often a worker looks for work, or checks whether its disk is still open.
pub(crate) const POLL: Duration = Duration::from_secs(1);
/// The workers of an idle core all wake up together, at multiples of this interval.
pub(crate) const IDLE_STEP_INTERVAL: Duration = Duration::from_secs(1);
/// During this period after a core has started, its workers keep their exact pauses, instead of waking up
/// together at multiples of `IDLE_STEP_INTERVAL`.
pub(crate) const START_PERIOD: Duration = Duration::from_secs(2);
/// How often a worker scans for leftovers whose cleanup is not urgent.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum pause between two rounds of a worker whose interval is derived from a setting.
pub(crate) const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The pause before failed background work is retried.
pub(crate) const RETRY: Duration = Duration::from_secs(5);
/// The pause before failed background work is retried, if that work scans whole partitions.
pub(crate) const RETRY_LATE: Duration = Duration::from_secs(60);
/// The maximum pause before failed background work is retried. The pause grows with the duration of the
/// failed attempt.
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(600);
/// The timeout for each query when several nodes or partitions are queried, so that an unresponsive one does
/// not delay the rest.
pub(crate) const QUESTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a query to a disk that may hang, if the work can proceed without the answer.
pub(crate) const DISK_QUESTION_TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum pause between two pages of a scan, so that client requests take priority.
pub(crate) const PAGE_PAUSE: Duration = Duration::from_millis(20);
/// How often a long scan persists its position. After a crash, the scan resumes from the stored position.
pub(crate) const POSITION_STORE_INTERVAL: Duration = Duration::from_secs(60);

// ---- Requests ----

/// Timeout of a request to another core, on this node or another one, and of reads and writes on this core's own disks.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for earlier requests that change the same key. It is shorter than
/// `REQUEST_TIMEOUT`, because a request whose sender has already timed out would only delay other requests.
pub(crate) const LATCH_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a request to a partition searches for the partition's leader.
pub(crate) const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(8);
/// The initial pause between two attempts to find the leader. The pause is cut short when this core learns of
/// a new leader. Otherwise the next pause is twice as long.
pub(crate) const LEADER_SEARCH_PAUSE: Duration = Duration::from_millis(5);
pub(crate) const LEADER_SEARCH_PAUSE_MAX: Duration = Duration::from_millis(20);
/// After this long without a leader, a read assumes that the Raft group has no majority, and also tries to
/// read without a leader.
pub(crate) const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for the reply to a write after the leader to which it was sent has been deposed.
pub(crate) const DEPOSED_LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// A deposed leader is not waited for if its node has not replied for this long.
pub(crate) const SILENT_LEADER_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a write waits for a rename of its key to finish. A rename begun by a failed node is resolved
/// sooner than this.
pub(crate) const RENAME_TIMEOUT: Duration = Duration::from_secs(6);
/// The maximum pause between the retries of a write that waits for a rename. Each retry resends the whole
/// write.
pub(crate) const RENAME_PAUSE_MAX: Duration = Duration::from_millis(100);
/// If a rename is still unfinished after this time, the node that began it has probably failed. The partition
/// then resolves the rename itself, within twice this time.
pub(crate) const UNFINISHED_RENAME_AFTER: Duration = Duration::from_secs(2);
/// How long a request waits for memory for its body.
pub(crate) const BODY_MEMORY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for more memory once the transfer of its body has begun. After a timeout, the
/// client would have to transfer the body again from the start.
pub(crate) const MORE_MEMORY_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload is slow if its next stripe takes longer than this to arrive.
pub(crate) const SLOW_STRIPE_AFTER: Duration = Duration::from_millis(100);
/// A new upload is slow if its first bytes take longer than this. A distant client needs several round trips
/// for them.
pub(crate) const SLOW_START_AFTER: Duration = Duration::from_millis(500);
/// If the budgets for slow uploads are full, an upload is refused when it has held up other requests for this long
/// while it waits for one stripe.
pub(crate) const SLOW_STRIPE_GRACE: Duration = Duration::from_secs(2);
/// The maximum time that the bytes of a body wait to be hashed together with those of other bodies. The
/// hasher also does not wait for another body whose client has sent nothing for this time.
pub(crate) const HASH_LAG_MAX: Duration = Duration::from_millis(250);
/// The period over which a core measures how busy its hasher is.
pub(crate) const HASH_LOAD_WINDOW: Duration = Duration::from_millis(200);
/// After a core's hasher has been nearly saturated, the hashing of bodies is spread over the cores for this
/// period, instead of being concentrated on one core.
pub(crate) const HASH_SPREAD: Duration = Duration::from_secs(1);
/// How long a change of identity records waits for earlier changes of the same records, and how long its
/// place in line is reserved for its next attempt.
pub(crate) const IDENTITY_TURN: Duration = Duration::from_secs(1);
/// How long a reply to a client waits for the bucket's lifecycle rules to load.
pub(crate) const RULES_WAIT_MAX: Duration = Duration::from_millis(200);
/// A cached manifest is read again after this time, which limits the effect of unknown bugs.
pub(crate) const CACHED_MANIFEST_AGE_MAX: Duration = Duration::from_secs(300);
/// How long a core caches a key from the key service before requesting it again.
pub(crate) const SERVICE_KEY_KEPT: Duration = Duration::from_secs(300);
/// The timeout of a request to the key service.
pub(crate) const KEY_SERVICE_TIMEOUT: Duration = Duration::from_secs(10);
/// A core counts as idle once it has not worked on a request for this time.
pub(crate) const IDLE_AFTER: Duration = Duration::from_millis(100);

// ---- Reading and writing chunks ----

/// The minimum time that a read waits for a disk before it also reads from other disks (a hedged read).
pub(crate) const HEDGE_AFTER: Duration = Duration::from_millis(20);
/// The minimum time that a read waits for a hard disk before it also reads from other disks. A hard disk
/// takes 30 ms for each large read in its queue.
pub(crate) const HEDGE_HARD_DISK_AFTER: Duration = Duration::from_millis(400);
/// The delay before a read is hedged by also reading from other disks, on a core that has not measured any
/// read latency yet.
pub(crate) const FIRST_HEDGE_AFTER: Duration = Duration::from_millis(500);
/// The upper limit of the delay before a read is hedged by also reading from other disks, however high the
/// measured latency is.
pub(crate) const HEDGE_AFTER_MAX: Duration = Duration::from_secs(1);
/// How long a write of chunks waits for the last disks once enough other disks have replied.
pub(crate) const LATE_CHUNK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a write waits for the last hard disks once enough others have replied. It is longer than
/// `LATE_CHUNK_TIMEOUT`: the disks that replied may only have buffered their blocks, while the last disk is
/// writing its blocks behind large reads.
pub(crate) const LATE_HARD_DISK_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a write waits for a slow disk that is being probed to see whether it has recovered.
pub(crate) const TRIAL_TIMEOUT: Duration = Duration::from_millis(100);
/// A pack leaves out a slow disk only if that disk's writes take longer than this. The threshold is high
/// because no client waits for a pack, and a pack with fewer data chunks would permanently take more space.
/// It is not higher because packing must keep up with the clients' writes.
pub(crate) const PACK_WRITE_MAX: Duration = Duration::from_millis(200);
/// An upload treats a disk as fast while the disk's writes take at most this long, or at most twice as long
/// as its quickest write. Slower writes indicate a queue. The limit is low because a long queue of stripes
/// would delay other requests, and would make a disk that is slightly slower than the others count as slow
/// ([`crate::health::slow_disks`]).
pub(crate) const FAST_WRITE_MAX: Duration = Duration::from_millis(10);
/// If a core has not written to a disk for this time, it measures the disk's unqueued write latency anew.
pub(crate) const DISK_UNUSED_AFTER: Duration = Duration::from_secs(1);
/// How often a writer that waits for its next stripe tells the disks of its unfinished chunks that it is alive.
/// `WRITE_IDLE_MAX` is three times as long, so a lost message does no harm.
pub(crate) const KEEP_CHUNKS_OPEN_INTERVAL: Duration = Duration::from_secs(20);
/// When a disk reports its oldest write in progress, a writer that has sent nothing for this long is
/// considered dead and is ignored.
pub(crate) const WRITE_IDLE_MAX: Duration = Duration::from_secs(60);
/// When a chunk without a manifest reaches this age, its disk checks whether the chunk belongs to an object.
/// A write that is still running by then has finished its chunks, and is only missing its manifest.
pub(crate) const PENDING_CHUNK_AGE_MIN: Duration = Duration::from_secs(300);
/// The pause before retrying the message that confirms to a disk that a chunk has a manifest.
pub(crate) const CONFIRM_RETRY: Duration = Duration::from_secs(3);

// ---- Keeping replaced chunks for readers ----

/// The minimum time for which replaced chunks are retained for readers. Each retention request of a reader
/// restarts this period.
pub(crate) const GARBAGE_RETENTION: Duration = Duration::from_secs(10);
/// A read that is shorter than this does not need to request retention of its chunks.
pub(crate) const LONG_READ: Duration = Duration::from_millis(500);
/// How often leaders are asked to retain the chunks that are being read.
pub(crate) const RETAIN_INTERVAL: Duration = Duration::from_secs(3);
/// If a core has not run for this long, its node counts as having been suspended. Readers could not request
/// retention of their chunks meanwhile, so the retention period of replaced chunks starts again.
pub(crate) const STOPPED_MIN: Duration = Duration::from_secs(2);
/// How often a core records that it is running.
pub(crate) const RUNNING_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between two rounds of chunk removal, unless there are too many chunks for one round. Each
/// round costs two log writes per partition, which delay the writes of clients.
pub(crate) const GARBAGE_ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How long the finding holds that the objects of a part with a waiting repair can or cannot be read.
pub(crate) const UNAVAILABLE_PART_RECHECK: Duration = Duration::from_secs(60);
/// The pause before garbage that could not be removed is tried again.
pub(crate) const GARBAGE_RETRY: Duration = Duration::from_secs(30);

// ---- Nodes ----

/// The interval between two heartbeats to a node, in small deployments.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(300);
/// The upper limit of the heartbeat interval, which grows with the number of nodes.
pub(crate) const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// Returns the heartbeat interval. It grows with the number of `nodes`, so that a node's total heartbeat rate
/// stays bounded for up to `watched_max` nodes: at most 64 per second with the usual limits.
pub(crate) fn heartbeat_interval(nodes: usize, watched_max: usize) -> Duration {
    let interval = HEARTBEAT_INTERVAL_MAX * nodes as u32 / watched_max.max(1) as u32;
    interval.clamp(HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL_MAX)
}
/// In a large deployment, how often this node asks a watched node that sends it no heartbeats whether that
/// node has tried to reach it.
pub(crate) const QUIET_NODE_ASKED_EVERY: Duration = Duration::from_secs(30);
/// In a large deployment, the first heartbeats to different nodes are spaced by this pause, because each
/// needs a new connection.
pub(crate) const FIRST_HEARTBEAT_PAUSE: Duration = Duration::from_millis(1);
/// After a request to a node, that node is watched with heartbeats for about this time.
pub(crate) const USED_NODE_WATCHED_FOR: Duration = Duration::from_secs(30);
/// Within this time after heartbeats to a previously unwatched node begin, the node has either replied or
/// counts as unreachable.
pub(crate) const WATCHED_AFTER_MAX: Duration = Duration::from_secs(3);
/// Connections to a node that is not watched with heartbeats are closed after being idle for this time.
pub(crate) const UNWATCHED_CONNECTION_MAX: Duration = Duration::from_secs(5);
/// How long a handshake with an unknown process waits for a probe. The process claims to be a certain node,
/// and the probe checks which process answers at that node's address. The wait is short enough that the first
/// heartbeat does not time out meanwhile.
pub(crate) const VERDICT_WAIT_MAX: Duration = Duration::from_millis(600);
/// The minimum polling interval while a handshake waits for the probe of a node's address.
pub(crate) const POLL_PROBE_MIN: Duration = Duration::from_millis(1);
/// How long another node's report that it cannot reach this process stays valid. The report does not expire
/// while the reporting node is known to be up.
pub(crate) const VERDICT_EXPIRES_AFTER: Duration = Duration::from_secs(5);
/// A clone, which is a second process with the identity of a node, counts as switched off if it has not
/// connected for this long.
pub(crate) const CLONE_FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
/// Timeout of a heartbeat.
pub(crate) const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1000);
/// A node is unreachable if connecting to it has failed for this long.
pub(crate) const UNREACHABLE_AFTER: Duration = Duration::from_millis(300);
/// A node is unreachable if it accepts connections but has not replied for this long.
pub(crate) const SILENT_AFTER: Duration = Duration::from_millis(1700);
/// Connections for requests are closed after being idle for this time, because each core may have one to each
/// node. Connections for heartbeats and Raft messages stay open, because the first messages of an election
/// must not wait for a connection.
pub(crate) const UNUSED_CONNECTION_MAX: Duration = Duration::from_secs(300);
/// A connection for heartbeats and Raft messages is replaced if it has been silent for this time and the
/// other node counts as unreachable. After a network outage, TCP may wait as long as the outage lasted before
/// it retransmits.
pub(crate) const CONTROL_SILENCE_MAX: Duration = Duration::from_secs(2);
/// The maximum pause between attempts to connect for heartbeats and Raft messages. It is short because Raft
/// groups without a leader are waiting for these messages.
pub(crate) const CONTROL_RETRY_AFTER_MAX: Duration = Duration::from_millis(500);
/// A node that is slower than the others counts as distant if even its fastest round trip takes longer than
/// this, which load alone does not cause. The node stops counting as distant at half of the threshold.
pub(crate) const DISTANT_MIN: Duration = Duration::from_millis(3);
/// A node that is slower than the others counts as overloaded if its round trips, ignoring the fastest few,
/// take longer than this. A core that is merely busy takes a few milliseconds. The node stops counting as
/// overloaded at 1/4 of the threshold.
pub(crate) const OVERLOADED_MIN: Duration = Duration::from_millis(10);
/// Round trips shorter than this are not reported to the other node.
pub(crate) const ROUND_TRIP_REPORTED_MIN: Duration = Duration::from_millis(2);
/// How long a command waits for all nodes to respond. A node may have just started, or may only fetch the
/// state that it missed after its next heartbeat.
pub(crate) const NODE_FOUND_AFTER_MAX: Duration = Duration::from_secs(10);
/// How long a node waits for its master keys when it reads them again. `bucketsctl` waits 30 s for a reply.
pub(crate) const KEY_RELOAD_MAX: Duration = Duration::from_secs(20);
/// A gateway no longer counts as connected after this time without a request. The time is shorter than
/// [`NODE_FOUND_AFTER_MAX`], so that a command outwaits a gateway that has just stopped.
pub(crate) const GATEWAY_GONE_AFTER: Duration = Duration::from_secs(5);
/// How often a node reads its master keys again while they do not decrypt the deployment key.
pub(crate) const KEY_RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// How long a replacement of the secret leaves the nodes to open new connections, before it closes the
/// connections of the former secret. A connection in use has had a reply or a ping by then.
pub(crate) const RECONNECT_WITH_NEW_SECRET: Duration = Duration::from_secs(2);
/// How long a node waits for its cluster file to be rewritten. It is shorter than `REQUEST_TIMEOUT`.
pub(crate) const SECRET_FILE_TIMEOUT: Duration = Duration::from_secs(8);
/// The interval between attempts to collect the reports of all nodes, while some node has not responded.
pub(crate) const REPORT_RETRY_INTERVAL: Duration = Duration::from_millis(500);

// ---- Starting and stopping ----

/// How often a core asks for the root group's state until it is known.
pub(crate) const ROOT_RETRY: Duration = Duration::from_millis(50);
/// The initial pause before a new leader retries the work that it must do at the start of its term.
pub(crate) const LEADER_WORK_RETRY: Duration = Duration::from_millis(2);
pub(crate) const LEADER_WORK_RETRY_MAX: Duration = Duration::from_millis(500);
/// How long a stopping node waits until its leaderships are handed over.
pub(crate) const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a stopping node checks whether its leaderships have been handed over.
pub(crate) const HAND_OVER_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often a core tells other nodes that its uploads would fail without them.
pub(crate) const NEED_OF_UPLOADS_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node counts as needed by the uploads of a core that has fallen silent.
pub(crate) const NEED_OF_UPLOADS_EXPIRY: Duration = Duration::from_secs(5);
/// How long a stopping node waits for in-flight requests from other nodes that began before the leadership
/// hand-over was complete.
pub(crate) const FINISH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping node stays up to refuse the requests that other nodes still send to it as the former
/// leader.
pub(crate) const LAST_REQUESTS: Duration = Duration::from_millis(100);

// ---- Disks ----

/// How often a core checks its disks.
pub(crate) const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node checks whether it is safe to put its empty disks into service. The check also pauses for
/// this time, which is longer than the heartbeat interval, to notice if another node has begun to admit its
/// disks at the same moment.
pub(crate) const ADMISSION_INTERVAL: Duration = Duration::from_secs(3);
/// How long a node may take to answer the command that puts its empty disks into service. It is long because
/// all queued repairs are examined first.
pub(crate) const ADMISSION_TIMEOUT: Duration = Duration::from_secs(300);
/// How often a node announces its address to the nodes that do not answer it. The first announcement also
/// waits this long, so that those nodes have missed a heartbeat from the announcing node's previous process.
pub(crate) const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(3);
/// If a disk has not answered for this long, each Raft leader on the disk writes an empty entry, to find out
/// whether the disks of other voters are faster.
pub(crate) const DISK_LATE_AFTER: Duration = Duration::from_secs(1);
/// A core that is starting or stopping does not wait for a disk that has not answered for this long.
pub(crate) const DISK_UNRESPONSIVE_AFTER: Duration = Duration::from_secs(10);
/// In a single-node deployment, the disks may go to sleep after they have been unused for this long.
pub(crate) const DISKS_REST_AFTER: Duration = Duration::from_secs(60);
/// In a single-node deployment, the cores run their periodic work less often after the disks have been unused
/// for this long. The time of the last use is stored in whole seconds, so the rest may begin a second sooner.
pub(crate) const CORES_REST_AFTER: Duration = Duration::from_secs(3);
/// A disk that has not answered for this long is out of service.
pub(crate) const DISK_HANGING_AFTER: Duration = Duration::from_secs(60);
/// If a disk cannot read an index, or one of its tables, for this time, the index counts as lost. A
/// controller reset takes less time.
pub(crate) const UNREADABLE_FOR: Duration = Duration::from_secs(60);
/// How long a disk stays fenced after a failed write or flush before it is reopened. The pause doubles after
/// each failure.
pub(crate) const REOPEN_FIRST: Duration = Duration::from_secs(5);
/// The maximum pause before a fenced disk is reopened.
pub(crate) const REOPEN_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Once a disk has worked for this time, the pause before reopening it after a failure is reset to
/// `REOPEN_FIRST`.
pub(crate) const DISK_WORKS_AFTER: Duration = Duration::from_secs(600);
/// A disk that turns out to be an outdated copy is formatted once the other disks have been able to rebuild
/// all its data for this time. The delay lets this node learn of any disks that failed at the same time.
pub(crate) const OLD_COPY_FORMAT_AFTER: Duration = Duration::from_secs(10);
/// A disk is slow if its reads take longer than this on average, and also much longer than those of the
/// fastest disk. The threshold is higher for hard disks. A slow disk is read last.
pub(crate) const SLOW_READ: Duration = Duration::from_millis(10);
/// A slow disk that has not been read for this long is tried again.
pub(crate) const SLOW_READ_RETRY_AFTER: Duration = Duration::from_secs(2);
/// A disk is slow if its writes take longer than this on average, and also much longer than those of the
/// fastest disk. The threshold is higher for hard disks. New parts leave out a slow disk if enough other
/// disks remain.
pub(crate) const SLOW_WRITE: Duration = Duration::from_millis(20);
/// A slow disk that has not been written to for this long is probed again. Only the writes that probe the
/// disk may wait for it.
pub(crate) const SLOW_WRITE_RETRY_AFTER: Duration = Duration::from_secs(30);
/// After a disk has rejected a chunk because it is full, repairs skip the disk for this time. Otherwise all
/// parts that wait for the disk would be read over and over.
pub(crate) const FULL_FOR: Duration = Duration::from_secs(30);
/// After a disk has rejected a chunk because it is full, new parts skip the disk for this time. It is long
/// because each part that tries the full disk may lack one chunk until there is space.
pub(crate) const FULL_FOR_WRITES: Duration = Duration::from_secs(600);

// ---- Repairs and scrubs ----

/// How often the repair queue is checked. Throttled repairs also poll at this interval, so they may run ahead
/// of the throttle by one interval.
pub(crate) const REPAIR_INTERVAL: Duration = Duration::from_millis(500);
/// The pause before a repair is retried is this time multiplied by the number of queued parts, but at least
/// `RETRY`.
pub(crate) const REPAIR_RETRY_EACH: Duration = Duration::from_millis(1);
/// How long a partition's repair queue waits for a hard disk to specify the next parts to repair, in on-disk
/// order. After this time, parts are repaired in any order.
pub(crate) const REPAIR_ORDER_LEASE: Duration = Duration::from_secs(15);
/// During a rebuild, a hard disk has parts repaired in its on-disk order. It starts doing so this long after
/// the new disk has entered service, by which time the new disk has begun to list its missing chunks.
pub(crate) const REPAIR_ORDER_DELAY: Duration = Duration::from_secs(2);
/// A bad chunk is reported again after this long.
pub(crate) const BAD_CHUNK_REPORT_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// A bad chunk is reported again after this time if its partition did not accept the report.
pub(crate) const BAD_CHUNK_REPORT_RETRY: Duration = Duration::from_secs(10);
/// Blocks that a disk has failed to read are read again after this long.
pub(crate) const READ_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// A scrub accumulates pauses that are shorter than this, instead of sleeping for each.
pub(crate) const SCRUB_PAUSE_MIN: Duration = Duration::from_millis(1);
/// A scrub's read that starts late by at most this time does not delay the next read. An idle core wakes from
/// long sleeps up to 50 ms late.
pub(crate) const SCRUB_LATE_MAX: Duration = Duration::from_millis(60);
/// After a failed search for the owners of damaged chunks, the pause before the next search is at most this
/// time or the search's duration, whichever is longer. The usual pause is a multiple of the duration, but the
/// search may have been slow only because partitions had no leader, for example after a power failure.
pub(crate) const DAMAGE_SEARCH_RETRY: Duration = Duration::from_secs(60);
/// The initial pause before checking whether damage has been repaired. It doubles each time, up to
/// [`RETRY_LATE`].
pub(crate) const REPAIR_CHECK_FIRST: Duration = Duration::from_secs(1);
/// The longest pause after a page of a search for chunks.
pub(crate) const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A search for lost chunks stores its position no more often than this.
pub(crate) const SEARCH_STORE_INTERVAL_MIN: Duration = Duration::from_secs(4);
/// How often a search for unreferenced chunks checks whether it can run. It requires that no data is moving,
/// and that the disks of all partitions are in service and complete.
pub(crate) const REST_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before a verification looks for missing chunks again.
pub(crate) const SECOND_LOOK_AFTER: Duration = Duration::from_millis(100);
/// The maximum time for recounting a bucket's usage in one index snapshot. It is shorter than the timeout of
/// the request.
pub(crate) const COUNT_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a verification waits for a remote store or a key service. The same time also limits the check of
/// one page of preserved versions.
pub(crate) const VERIFY_SERVICE_TIMEOUT: Duration = Duration::from_secs(4);
/// One step of a verification reads damaged parts for at most this long. A page has three such steps, and
/// must finish within [`REQUEST_TIMEOUT`].
pub(crate) const VERIFY_DAMAGE_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a replica may take to apply the log entries that another replica has already applied.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const APPLY_CHECK_INTERVAL: Duration = Duration::from_millis(5);

// ---- Changes of the topology ----

/// The maximum interval between two comparisons of the topology with the actual state of the disks.
pub(crate) const RECONCILE_INTERVAL: Duration = Duration::from_secs(5);
/// The time within which all reachable nodes are assumed to learn of a new topology.
pub(crate) const TOPOLOGY_KNOWN_AFTER: Duration = Duration::from_secs(2);
/// How often a large topology is written to the disks that are not affected by its changes.
pub(crate) const TOPOLOGY_FILE_INTERVAL: Duration = Duration::from_secs(600);
/// How long a disk keeps chunks that have moved to another disk. Other nodes learn of the move within a
/// second, and read from the old disk until then.
pub(crate) const MOVED_CHUNKS_KEPT: Duration = Duration::from_secs(5);
/// The time that a change of the erasure code allows for writes in progress to send the first stripe of their
/// part. The wait is needed because no disk knows of a write before its first stripe arrives.
pub(crate) const FIRST_STRIPE_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of two steps in a change of voters: checking that this node's topology is recent enough, and
/// recording the change in the root group. It is short because the core changes the members of no other Raft
/// group meanwhile.
pub(crate) const MEMBERS_RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// If a disk fails while it is being emptied, and is unavailable this long after its first failure, the moves
/// from that disk finish without waiting for it any longer.
pub(crate) const DRAINED_DISK_UNAVAILABLE_MAX: Duration = Duration::from_secs(600);
/// If no move has completed for this time because disks are full, a partition is diverted, which means that
/// it moves to another erasure set. Repairs retry a full disk sooner than this.
pub(crate) const DIVERT_AFTER: Duration = Duration::from_secs(45);
/// After a place has moved, rebalancing leaves it on its new disk for this time.
pub(crate) const REBALANCE_REST: Duration = Duration::from_secs(7 * 86_400);
/// The pause after rebalancing moves, which gives the disks time to free the space.
pub(crate) const REBALANCE_SETTLE_PAUSE: Duration = Duration::from_secs(5);
/// The interval between checks for full sets. Even clients that write as fast as the disks allow fill less
/// than 1% of a set in this time.
pub(crate) const RESERVE_INTERVAL: Duration = Duration::from_secs(10);
/// A check for full sets requests a report from every node. In a large cluster, the interval between checks
/// is this time multiplied by the number of nodes, so that the cost stays constant.
pub(crate) const RESERVE_INTERVAL_PER_NODE: Duration = Duration::from_secs(1);
/// A measurement of the free space for live migrations is reused for this time multiplied by the number of
/// cores that may take measurements, but at least for `POLL`.
pub(crate) const MIGRATION_ROOM_AGE_PER_CORE: Duration = Duration::from_millis(100);
/// How long the root group may take to elect a leader after a recovery.
pub(crate) const ROOT_LEADER_TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const RECOVERY_RETRY: Duration = Duration::from_millis(200);
/// How often a disk's copy of the root group's state is brought up to date.
pub(crate) const ROOT_COPY_INTERVAL: Duration = Duration::from_secs(2);
/// How often a disk's copy of the root group's state is read to detect damage. The check is postponed while
/// the disks are allowed to sleep.
pub(crate) const ROOT_COPY_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// How long one request looks for objects whose bodies were in a lost partition.
pub(crate) const LOST_BODIES_PAGE_TIME: Duration = Duration::from_secs(1);
/// Throttled writes may run ahead of their rate limit by this time, because timers are not exact.
pub(crate) const THROTTLE_BURST: Duration = Duration::from_millis(100);
/// The time in which the backlog of a kind of background work falls from its maximum to zero. For work that
/// does not report its own backlog, the backlog reaches the maximum after the work has run for this time
/// without a break.
pub(crate) const BACKLOG_PERIOD: Duration = Duration::from_secs(60);
/// A read or write that takes longer than this stops counting against the budget of its disk.
pub(crate) const DISK_BUDGET_HELD_MAX: Duration = Duration::from_millis(250);
/// The maximum pause between writing one pack of new bodies and beginning the next pack that is due. The
/// pause keeps all partitions from being packed in one burst.
pub(crate) const PACK_GAP_MAX: Duration = Duration::from_millis(250);
/// The pause between two writes of a pack, which lets client writes go first. It is long enough for a few log
/// flushes.
pub(crate) const PACK_WRITE_PAUSE: Duration = Duration::from_millis(2);
/// The maximum pause of a move after each part. It is limited because other parts, whose chunks are
/// unfinished, wait during the pause.
pub(crate) const MOVE_PART_PAUSE_MAX: Duration = Duration::from_secs(1);
pub(crate) const MOVE_STRIPE_PAUSE_MAX: Duration = Duration::from_millis(100);

// ---- Buckets, packs and uploads ----

/// The maximum time for which writes to a bucket are blocked while a snapshot is taken. If the snapshot takes
/// longer, it is retried.
pub(crate) const WRITE_BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often snapshot schedules are checked, and leftovers of snapshots and loans are cleaned up.
pub(crate) const SHARING_INTERVAL: Duration = Duration::from_secs(10);
/// A last-resort timeout for a request to a remote store. The remote store's client has its own timeouts,
/// which depend on the request's length and expire much earlier.
pub(crate) const REMOTE_TIMEOUT: Duration = Duration::from_secs(1800);
/// A last-resort timeout for a request to a remote store whose body is streamed at a pace that a client sets.
pub(crate) const REMOTE_STREAM_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// How long the bytes of a slow client are buffered before they are forwarded to a remote store. S3 closes a
/// connection that is silent for 20 seconds.
pub(crate) const REMOTE_PIECE_DELAY: Duration = Duration::from_secs(1);
/// The pause before a part is resent to a remote store. It grows by this amount with each attempt.
pub(crate) const REMOTE_PART_PAUSE: Duration = Duration::from_millis(250);
/// How long a client's request waits for the memory needed to call a remote store. SDKs time out after a
/// minute.
pub(crate) const REMOTE_FIRST_MEMORY_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a call to a remote store waits for memory, if its body transfer has already begun or it is
/// background work.
pub(crate) const REMOTE_MEMORY_TIMEOUT: Duration = Duration::from_secs(60);
/// How often failing remote stores are probed and caches are trimmed. For the same time, a store's last
/// result counts as its current status.
pub(crate) const REMOTE_INTERVAL: Duration = Duration::from_secs(5);
/// How long an operator waits to learn whether a remote store answers.
pub(crate) const REMOTE_STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the forced removal of a tier waits for all partitions to abandon their pending deletions in that
/// tier.
pub(crate) const TIER_ABANDONED_WITHIN: Duration = Duration::from_secs(20);
/// A remote store that no bucket has begun to use within this time after it was added counts as abandoned,
/// and is removed.
pub(crate) const REMOTE_UNUSED_AFTER: Duration = Duration::from_secs(600);
/// After this time, the lender of a new loan checks that the borrower's record exists. If the record has not
/// been written by then, the loan is released and the borrower's write fails.
pub(crate) const LOAN_ASKED_AFTER: Duration = Duration::from_secs(60);
/// A bucket removal that has not finished after this time is stuck. It normally takes seconds.
pub(crate) const BUCKET_REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum time that the removal of a bucket waits for the clock to pass the timestamps of the bucket's
/// deletions. If a longer wait would be needed, the removal fails at once.
pub(crate) const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);
/// The maximum difference between the clocks of two nodes that are both considered correct.
pub(crate) const NODE_CLOCK_SKEW_MAX: Duration = Duration::from_secs(2 * 60);
/// After the wall clock jumps, snapshot retention ignores the jump for this time.
pub(crate) const CLOCK_JUMP_DOUBTED_FOR: Duration = Duration::from_secs(3600);
/// Sites whose clocks differ by more than this reject each other's signatures.
pub(crate) const SITE_CLOCK_SKEW_MAX: Duration = Duration::from_secs(15 * 60);
/// The maximum interval between the rounds that rewrite and remove packs, and join parts.
pub(crate) const REWRITE_INTERVAL_MAX: Duration = Duration::from_secs(180);
/// The upper limit of the interval between searches for bodies to pack, which otherwise equals the configured
/// packing age. For a very high packing age, the limit is a fraction of that age instead.
pub(crate) const PACK_SEARCH_INTERVAL: Duration = Duration::from_secs(3600);
/// The maximum interval between searches for old uploads.
pub(crate) const OLD_UPLOADS_INTERVAL_MAX: Duration = Duration::from_secs(600);

// ---- Events ----

/// How long an event waits for further events, so that they can be processed as a batch.
pub(crate) const EVENTS_GATHER_TIME: Duration = Duration::from_millis(20);
/// How often to look for new notifications while others are being sent or have to wait.
pub(crate) const EVENTS_LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// The notifications that a target has accepted are recorded at least this often.
pub(crate) const EVENTS_RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// How often to look for partitions whose new leader has not yet counted their queued events, and for old
/// entries of change feeds.
pub(crate) const EVENTS_UPKEEP_INTERVAL: Duration = Duration::from_secs(30);
/// A notification that does not fit into memory is skipped. This is the pause before it is read again.
pub(crate) const EVENTS_READ_AGAIN_PAUSE: Duration = Duration::from_secs(5);
/// The pause after a failed delivery. It doubles with each further failure.
pub(crate) const EVENTS_RETRY_MIN: Duration = Duration::from_secs(1);
pub(crate) const EVENTS_RETRY_MAX: Duration = Duration::from_secs(30);
/// The maximum pause for a target that seems to reject every notification. It is short because the target may
/// only be rejecting certain keys, possibly forever, and the other keys must not wait long.
pub(crate) const TARGET_AWAY_MAX: Duration = Duration::from_secs(5);
/// How long the removal of a bucket waits for the notifications of its last events.
pub(crate) const LAST_EVENTS_TIMEOUT: Duration = Duration::from_secs(5);
/// The event of a read is dropped if the rules of its bucket cannot be read for this long.
pub(crate) const READ_EVENT_ROUTING_MAX: Duration = Duration::from_secs(60);
/// The event of a read is dropped if its target still refuses it after this time.
pub(crate) const READ_EVENT_DELIVERY_MAX: Duration = Duration::from_secs(3600);
/// How long a stopping node waits for the events of its last reads to reach targets that work.
pub(crate) const LAST_READ_EVENTS_TIMEOUT: Duration = Duration::from_secs(3);

// ---- What operators see ----

/// A failure is reported once it has recurred for this time, which is longer than a restart of a node takes.
/// An error that cannot resolve by itself is reported as soon as it repeats.
pub(crate) const FAILURE_REPORTED_AFTER: Duration = Duration::from_secs(60);
/// Failed work counts as abandoned only after it has not been retried for at least this time.
pub(crate) const FAILURE_ENDED_AFTER_MIN: Duration = Duration::from_secs(30);
/// A core logs no more than one failure of the same target in this time, however many partitions have events for it.
pub(crate) const TARGET_FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(600);
/// How long a damaged record stays reported after a scan has encountered it. A record that blocks some work
/// from finishing is encountered repeatedly, and so stays reported.
pub(crate) const DAMAGE_REPORTED_FOR: Duration = Duration::from_secs(3600);
/// The minimum interval between log lines about errors that prevent objects from getting a new erasure code.
pub(crate) const RECODE_FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(3600);
/// The average latency of a disk is reported for this long after it last changed.
pub(crate) const LATENCY_REPORTED_FOR: Duration = Duration::from_secs(300);
/// How long a disk is reported as slow after its last slow flush. The report must expire, because a Raft
/// group without writes never learns that the disk is fast again.
pub(crate) const SLOW_FLUSH_REPORTED_FOR: Duration = Duration::from_secs(30);
/// How long a disk may take to report its space. If a disk hangs, the report is made without that disk's
/// figures.
pub(crate) const SPACE_TIMEOUT: Duration = Duration::from_millis(300);
/// The rates of repairs and expirations are averages over this time.
pub(crate) const RATE_WINDOW: Duration = Duration::from_secs(30);
/// Commits that are faster than this are not recorded as slow.
pub(crate) const SLOW_COMMIT_AFTER: Duration = Duration::from_millis(10);
/// Disk operations that are faster than this are not recorded in a request's timings.
pub(crate) const SLOW_DISK_AFTER: Duration = Duration::from_millis(1);
/// How long a node may take to resolve the function names in a profile.
pub(crate) const PROFILE_REPORT_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum duration of the write phase of a disk speed test, and also of its read phase.
pub(crate) const DISK_TEST_TIME_MAX: Duration = Duration::from_secs(1);
pub(crate) const DISK_TEST_FLUSHES_TIME_MAX: Duration = Duration::from_millis(300);
/// The maximum time for which a network speed test sends requests.
pub(crate) const NETWORK_TEST_TIME_MAX: Duration = Duration::from_secs(5);
/// In a network speed test, a node that takes longer than this for one reply gets no further requests.
pub(crate) const NETWORK_TEST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

// ---- Relations ----

const fn is_less(time: Duration, than: Duration) -> bool {
    time.as_nanos() < than.as_nanos()
}

// A request must time out on the receiving side before its sender times out.
const _: () = assert!(is_less(WRITE_BARRIER_TIMEOUT, LATCH_TIMEOUT));
const _: () = assert!(is_less(LATCH_TIMEOUT, REQUEST_TIMEOUT) && is_less(COUNT_TIME_MAX, REQUEST_TIMEOUT));
const _: () =
    assert!(is_less(NETWORK_TEST_TIME_MAX.saturating_add(NETWORK_TEST_ANSWER_TIMEOUT), REQUEST_TIMEOUT));
// Reads without a majority must begin while the request still looks for a leader.
const _: () = assert!(is_less(NO_LEADER_TIMEOUT, LEADER_SEARCH_TIMEOUT));
// A write must still have time to find the leader after it has waited for a rename.
const _: () = assert!(is_less(RENAME_TIMEOUT, LEADER_SEARCH_TIMEOUT));
// A write must wait long enough for the unfinished rename of a failed node to be resolved.
const _: () = assert!(is_less(UNFINISHED_RENAME_AFTER.saturating_mul(2), RENAME_TIMEOUT));
// A reader must have two chances to request retention before its chunks are freed.
const _: () =
    assert!(is_less(RETAIN_INTERVAL.saturating_add(QUESTION_TIMEOUT).saturating_mul(2), GARBAGE_RETENTION));
// A running core must not be mistaken for a suspended one.
const _: () = assert!(is_less(RUNNING_INTERVAL, STOPPED_MIN));
// One late heartbeat must not make a node unreachable.
const _: () = assert!(is_less(HEARTBEAT_INTERVAL.saturating_add(HEARTBEAT_TIMEOUT), SILENT_AFTER));
// A node must be watched with heartbeats until the requests to it have finished.
const _: () = assert!(is_less(REQUEST_TIMEOUT.saturating_add(POLL), USED_NODE_WATCHED_FOR));
// Moved chunks must be kept until all readers have switched to the new location.
const _: () = assert!(is_less(TOPOLOGY_KNOWN_AFTER, MOVED_CHUNKS_KEPT));
// Repairs must try a full disk again before the moves to that disk count as blocked.
const _: () = assert!(is_less(FULL_FOR, DIVERT_AFTER));
