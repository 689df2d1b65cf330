//! Lets a node that is about to stop wait for the uploads that would fail without it.
//!
//! A disk forgets its unfinished chunks when its node restarts. An upload survives that as long as K of its
//! chunks are left, so a long upload may survive the restart of one node, but not the restart of the next.
//! Only the core that writes the upload knows which chunks are left. That core therefore tells each node how
//! many of its uploads need the node.
//!
//! What must hold:
//! - A chunk counts as gone once its disk was interrupted, even if the upload has written nothing since.
//! - Uploads that have lost no chunk cause no message, unless a node is drained or cannot be done without.
//! - A drain waits for repairs too, and a part is queued for repair when its manifest is committed. So a part
//!   that lacks chunks needs its nodes until that commit is over.
//! - A node believes a core for `times::NEED_OF_UPLOADS_EXPIRY`, so a core that has failed holds up no stop.

use crate::core::Core;
use crate::map::{DiskIndex, NodeIndex, NodeMap, NodeState};
use crate::net::message::request;
use crate::records::format_level::LEVEL_OF_NEEDED_NODES;
use crate::times;
use buckets_env::Instant;
use futures::future::join_all;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The maximum number of cores of other nodes and of gateways whose needs a node remembers.
const SENDERS_MAX: usize = 1 << 16;

/// The uploads that this core writes, and on core 0, the uploads elsewhere that need this node.
#[derive(Default)]
pub(crate) struct OpenUploads {
    own: RefCell<BTreeMap<u64, Upload>>,
    next_number: Cell<u64>,
    /// Whether the task [`announce_needs`] is running.
    is_announcing: Cell<bool>,
    /// The random id that this core sends in its messages.
    sender: OnceCell<u64>,
    /// The last message of each sender, with the time of its arrival.
    of_others: RefCell<BTreeMap<u64, (Need, Instant)>>,
}

/// A part that is being written.
struct Upload {
    began: Instant,
    /// Whether this node was already drained when the upload began.
    began_drained: bool,
    /// The number of chunks without which the upload fails.
    k: usize,
    /// The disks whose chunks have not failed, each with its count of interruptions when its chunk began. The
    /// list is empty until the first stripe has arrived.
    disks: Vec<(DiskIndex, u64)>,
    /// The disks whose chunks have failed, each with the same count.
    failed: Vec<(DiskIndex, u64)>,
}

/// The uploads of one core that need one node.
#[derive(Clone, Copy)]
struct Need {
    uploads: u32,
    /// When the oldest of the uploads began.
    oldest: Instant,
}

/// Counts an upload as open until the value is dropped.
pub(crate) struct OpenUpload {
    core: Rc<Core>,
    number: u64,
}

impl Upload {
    /// Returns the nodes without which fewer than K chunks would be left. Drained nodes count as gone,
    /// because they may stop at any time.
    fn needed_nodes(&self, map: &NodeMap) -> BTreeSet<NodeIndex> {
        let node_of = |(disk, _): &(DiskIndex, u64)| map.disk(*disk).node;
        let stays = |chunk: &&(DiskIndex, u64)| {
            map.disk(chunk.0).interruptions() == chunk.1 && !map.node(node_of(chunk)).is_draining()
        };
        let left: Vec<NodeIndex> = self.disks.iter().filter(stays).map(node_of).collect();
        let left_without = |node: NodeIndex| left.iter().filter(|other| **other != node).count();
        self.disks.iter().map(node_of).filter(|node| left_without(*node) < self.k).collect()
    }
}

impl OpenUpload {
    /// Notes that the upload begins to write chunks to `disks`, and needs `k` of these chunks.
    pub(crate) fn begin_chunks(&self, k: usize, disks: impl Iterator<Item = DiskIndex>) {
        if let Some(upload) = self.core.open_uploads.own.borrow_mut().get_mut(&self.number) {
            upload.k = k;
            upload.disks = disks.map(|disk| (disk, self.core.map.disk(disk).interruptions())).collect();
        }
    }

    /// Notes that the chunk on `disk` has failed.
    pub(crate) fn note_failed(&self, disk: DiskIndex) {
        if let Some(upload) = self.core.open_uploads.own.borrow_mut().get_mut(&self.number) {
            upload.failed.extend(upload.disks.extract_if(.., |(other, _)| *other == disk));
        }
    }

    /// Returns the disks that have lost their chunks in an interruption, and are in service again.
    pub(crate) fn returned_disks(&self) -> Vec<DiskIndex> {
        let map = &self.core.map;
        let own = self.core.open_uploads.own.borrow();
        let failed = own.get(&self.number).into_iter().flat_map(|upload| &upload.failed);
        let returned =
            failed.filter(|(disk, count)| map.in_service(*disk) && map.disk(*disk).interruptions() != *count);
        returned.map(|(disk, _)| *disk).collect()
    }

    /// Whether the part has lost chunks in a restart that is over, and could not be read during the restart of
    /// the next node. That node may stop as soon as the upload has ended, before any repair.
    pub(crate) fn is_exposed_to_next_restart(&self) -> bool {
        !self.returned_disks().is_empty() && self.needs_node_after_failure()
    }

    /// Ends the upload, whose part is about to be committed. If the part lacks chunks and cannot do without
    /// some node, the upload counts as open for as long as the commit may take.
    pub(crate) fn end_after_commit(self) {
        if self.needs_node_after_failure() {
            let env = self.core.env.clone();
            env.clone().spawn(async move {
                env.sleep(times::REQUEST_TIMEOUT).await;
                drop(self);
            });
        }
    }

    fn needs_node_after_failure(&self) -> bool {
        let own = self.core.open_uploads.own.borrow();
        let upload = own.get(&self.number);
        upload.is_some_and(|upload| {
            !upload.failed.is_empty() && !upload.needed_nodes(&self.core.map).is_empty()
        })
    }
}

impl Drop for OpenUpload {
    fn drop(&mut self) {
        self.core.open_uploads.own.borrow_mut().remove(&self.number);
    }
}

impl Core {
    /// Notes that an upload begins. Returns `None` if the deployment has no other node, so that no rolling
    /// restart is possible.
    pub(crate) fn open_upload(self: &Rc<Self>) -> Option<OpenUpload> {
        if !self.map.has_others() {
            return None;
        }
        let open = &self.open_uploads;
        let number = open.next_number.replace(open.next_number.get() + 1);
        let upload = Upload {
            began: self.env.now(),
            began_drained: self.map.own_node().is_draining(),
            k: 0,
            disks: Vec::new(),
            failed: Vec::new(),
        };
        open.own.borrow_mut().insert(number, upload);
        if !open.is_announcing.replace(true) {
            self.env.spawn(announce_needs(self.clone()));
        }
        Some(OpenUpload { core: self.clone(), number })
    }

    /// Returns the number of uploads that this core knows of, and for which a drain of this node waits. The
    /// core's own uploads count only if they began before the drain, because a drained node still serves the
    /// clients that do not use a load balancer, and the drain would never end.
    pub(crate) fn uploads_that_delay_drain(&self) -> u64 {
        let is_drained = self.map.own_node().is_draining();
        let own = self.open_uploads.own.borrow();
        let awaited = own.values().filter(|upload| is_drained && !upload.began_drained);
        awaited.count() as u64 + self.uploads_that_need_node(self.env.now())
    }

    /// Records that `uploads` uploads of the core `sender` need this node. Runs on core 0.
    pub(crate) fn note_needed_by(&self, sender: u64, uploads: u32, oldest_age: Duration) {
        let now = self.env.now();
        let mut of_others = self.open_uploads.of_others.borrow_mut();
        if of_others.remove(&sender).is_none() {
            of_others.retain(|_, (_, arrived)| now.since(*arrived) < times::NEED_OF_UPLOADS_EXPIRY);
        }
        if uploads > 0 && of_others.len() < SENDERS_MAX {
            let oldest =
                Instant(now.0.saturating_sub(u64::try_from(oldest_age.as_nanos()).unwrap_or(u64::MAX)));
            of_others.insert(sender, (Need { uploads, oldest }, now));
        }
    }

    /// Returns the number of uploads on other nodes and gateways that would fail without this node. A sender
    /// is left out if all its uploads began after `began_by`. Only core 0 knows of these uploads.
    fn uploads_that_need_node(&self, began_by: Instant) -> u64 {
        let now = self.env.now();
        let of_others = self.open_uploads.of_others.borrow();
        let needs = of_others.values().filter(|(need, arrived)| {
            need.oldest <= began_by && now.since(*arrived) < times::NEED_OF_UPLOADS_EXPIRY
        });
        needs.map(|(need, _)| u64::from(need.uploads)).sum()
    }

    /// Waits for the uploads that would fail without this node, for at most `limit`. Uploads that begin
    /// meanwhile are not awaited, because in a deployment that cannot do without this node they never end.
    pub(crate) async fn wait_for_uploads(&self, limit: Duration) {
        let began = self.env.now();
        let uploads = self.uploads_that_need_node(began);
        if uploads == 0 {
            return;
        }
        tracing::info!(
            uploads,
            seconds_max = limit.as_secs(),
            "waiting for uploads through other nodes, which would fail without this node"
        );
        while let uploads @ 1.. = self.uploads_that_need_node(began) {
            if self.env.now().since(began) >= limit {
                tracing::warn!(
                    uploads,
                    "uploads through other nodes will fail, because they have not ended within shutdown_seconds_max"
                );
                return;
            }
            self.env.sleep(times::POLL_FAST).await;
        }
    }
}

/// Tells the other nodes repeatedly how many uploads of this core need them. Ends when the core has no open
/// upload.
async fn announce_needs(core: Rc<Core>) {
    let open = &core.open_uploads;
    let mut told = BTreeSet::new();
    while !open.own.borrow().is_empty() || !told.is_empty() {
        core.env.sleep(times::NEED_OF_UPLOADS_INTERVAL).await;
        let now = core.env.now();
        let none = Need { uploads: 0, oldest: now };
        // The nodes that were needed last time also learn that they no longer are.
        let mut needs: BTreeMap<NodeIndex, Need> = told.iter().map(|node| (*node, none)).collect();
        for upload in open.own.borrow().values() {
            if core.has_many_nodes() {
                // Only heartbeats reveal a restart while the upload writes nothing, and only used nodes get them.
                upload.disks.iter().for_each(|(disk, _)| core.map.note_use(core.map.disk(*disk).node, now));
            }
            for node in upload.needed_nodes(&core.map) {
                let need = needs.entry(node).or_insert(none);
                *need = Need { uploads: need.uploads + 1, oldest: need.oldest.min(upload.began) };
            }
        }
        needs.retain(|node, _| {
            let mapped = core.map.node(*node);
            core.map.is_other_node(*node)
                && mapped.state() == NodeState::Up
                && mapped.newest_level() >= LEVEL_OF_NEEDED_NODES
        });
        told = needs.iter().filter(|(_, need)| need.uploads > 0).map(|(node, _)| *node).collect();
        let messages = needs.into_iter().map(|(node, Need { uploads, oldest })| {
            let sender = *open.sender.get_or_init(|| core.env.random_u64());
            let message = request::UploadsNeedNode { sender, uploads, oldest_age: now.since(oldest) };
            core.nodes.ask_node(node, message, times::HEARTBEAT_TIMEOUT)
        });
        // Failures are ignored, because the next round repeats a need, and a need that has ended expires.
        join_all(messages).await;
    }
    open.is_announcing.set(false);
}
