//! This node's copy of the root group's state, and how changes reach every node.

use super::Core;
use super::identity_turns::IdentityTurns;
use crate::api::{BucketDocument, ObjectError, SITE_NUMBERS_RECORD};
use crate::map::{CoreId, NodeState};
use crate::net::message::results::Document;
use crate::net::message::{Refusal, TypedRequest, request, root_op};
use crate::records::root_state::{CatchUp, RootQuery, RootState, RootUpdate};
use crate::times;
use arc_swap::ArcSwap;
use buckets_env::FairLock;
use buckets_ring::id::{BucketId, GroupId};
use buckets_ring::topology::LEVEL_OLDEST;
use bytes::Bytes;
use futures::future::join_all;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// This node's copy of the root group's state, and the locks that serialize changes to it.
pub(crate) struct RootView {
    /// Buckets and users, shared by the cores of this node. The state may have been read without a majority.
    pub(crate) state: Arc<ArcSwap<RootState>>,
    /// If this core leads the root group: the term, and the state with every committed change.
    pub(crate) of_leader: RefCell<Option<(u64, Arc<RootState>)>>,
    /// Held during an operation on the root group, so that only one operation runs at a time.
    pub(crate) operation_lock: FairLock,
    /// Orders competing changes of identity records, if this core leads the root group.
    pub(crate) identity_turns: IdentityTurns,
    /// Held while a partition's new era is recorded in the root group. An era begins when the partition is
    /// recovered after it has lost voters.
    pub(super) era_lock: FairLock,
    /// Held while `state` is fetched because a heartbeat has reported a newer version, so that heartbeats
    /// from several nodes cause only one fetch.
    pub(crate) fetch_lock: FairLock,
    /// The newest version of the state that this core has discarded because its format level is too old.
    discarded_version: Cell<Option<u64>>,
    /// The sequence number of the last refresh that [`Core::refresh_root`] has started.
    refreshes: Cell<u64>,
    /// The sequence number and the result of the last completed refresh.
    refreshed: RefCell<(u64, Result<(), ObjectError>)>,
    /// Held during `Core::refresh_root`, so that only one refresh is in flight.
    refresh_lock: FairLock,
}

impl RootView {
    pub(super) fn new(state: Arc<ArcSwap<RootState>>) -> RootView {
        RootView {
            state,
            of_leader: RefCell::default(),
            operation_lock: FairLock::default(),
            identity_turns: IdentityTurns::default(),
            era_lock: FairLock::default(),
            fetch_lock: FairLock::default(),
            discarded_version: Cell::new(None),
            refreshes: Cell::new(0),
            refreshed: RefCell::new((0, Ok(()))),
            refresh_lock: FairLock::default(),
        }
    }

    /// Returns the version of this node's copy of the root state, or `None` if no state has been loaded yet.
    pub(crate) fn version(&self) -> Option<u64> {
        Some(self.state.load().version).filter(|version| *version > 0)
    }

    /// Returns the root state with every committed change, if this core holds it as the leader in `term`.
    pub(crate) fn leader_state(&self, term: u64) -> Option<Arc<RootState>> {
        let of_leader = self.of_leader.borrow();
        of_leader.as_ref().filter(|(of_term, _)| *of_term == term).map(|(_, state)| state.clone())
    }
}

impl Core {
    /// Returns whether this version of the root state is newer than the versions that were already fetched.
    pub(crate) fn lacks_root_version(&self, version: Option<u64>) -> bool {
        let discarded = if self.map.awaits_raised_level() { self.root.discarded_version.get() } else { None };
        version > self.root.version().max(discarded)
    }

    /// Sends a change of the root group's state to every node that is up. A node that does not reply in time fetches
    /// the change later.
    pub(crate) async fn publish_root_update(self: &Rc<Self>, update: RootUpdate) {
        let request = request::RootChanged(update).into_message();
        let up = self.map.other_nodes().filter(|node| self.map.node(*node).state() == NodeState::Up);
        let requests = up.map(|node| {
            let core = self;
            let request = &request;
            async move {
                let to = CoreId { node, core: 0 };
                if let Err(refusal) = core.nodes.send_request(to, request, times::QUESTION_TIMEOUT).await {
                    tracing::debug!(node = core.map.node(node).name, %refusal, "root state push failed, the node will fetch it");
                }
            }
        });
        join_all(requests.collect::<Vec<_>>()).await;
    }

    /// Updates this node's copy of the root state with every change that was acknowledged before this call.
    /// If the root group has no leader or no majority, the voter with the newest log answers on a best-effort
    /// basis. Each core has only one refresh in flight, and all waiting callers share the next refresh.
    /// Fails while this node waits until the format level is raised.
    pub(crate) async fn refresh_root(self: &Rc<Self>) -> Result<(), ObjectError> {
        // A request that is already in flight may return a state older than this call, so the caller needs
        // the next request.
        let wanted = self.root.refreshes.get() + 1;
        let _one_at_a_time = self.root.refresh_lock.lock().await;
        if self.root.refreshed.borrow().0 < wanted {
            let number = self.root.refreshes.get() + 1;
            self.root.refreshes.set(number);
            let answered = self.get_newer_root().await;
            *self.root.refreshed.borrow_mut() = (number, answered);
        }
        self.root.refreshed.borrow().1.clone()
    }

    async fn get_newer_root(self: &Rc<Self>) -> Result<(), ObjectError> {
        let ask = async |query: RootQuery| {
            self.read_root(|without_majority| root_op::GetNewer { query: query.clone(), without_majority })
                .await
        };
        catch_up(self, ask).await?;
        // `set_root` has discarded a state of an old format level. After a success, the caller would conclude
        // from the empty state that the deployment has no buckets, users or keys.
        if self.map.awaits_raised_level() {
            return Err(ObjectError::Unavailable("the format level has to be raised first".into()));
        }
        Ok(())
    }

    pub(crate) async fn get_document(
        self: &Rc<Self>,
        name: &str,
        id: BucketId,
        document: BucketDocument,
    ) -> Result<Option<Bytes>, ObjectError> {
        let get =
            |without_majority| root_op::GetDocument { name: name.to_owned(), id, document, without_majority };
        let Document(text) = self.read_root(get).await?;
        Ok(text)
    }

    /// Fetches the root group's state from the node of its leader.
    pub(super) async fn fetch_root(self: &Rc<Self>) {
        let leader = self.leaders.borrow().get(&GroupId::ROOT).map(|known| known.disk);
        let Some(disk) = leader else { return };
        let ask = async |query| self.ask_owner(disk, request::GetRoot(query)).await;
        self.attempted("fetch changes of buckets and users", "", catch_up(self, ask).await);
    }

    /// Replaces this node's copy of the root group's state, for all cores, unless `RootState::is_better_than`
    /// prefers the current copy.
    pub(crate) fn set_root(&self, state: Arc<RootState>) {
        let generation = state.topology.as_ref().map_or(0, |topology| topology.generation);
        if generation < self.map.topology().groups.refounded.generation {
            // The state comes from returning voters of a former root group, which has been replaced, so it is
            // ignored.
            return;
        }
        // A node that waits for the format level keeps only the topology. Without buckets and users, the node
        // serves no client, and runs no job.
        let is_raised = state.topology.as_ref().is_some_and(|topology| topology.level >= LEVEL_OLDEST);
        if is_raised || !self.map.awaits_raised_level() {
            self.map.start.note_root(&state, self.env.unix_millis());
            self.root.state.rcu(|held| {
                if state.is_better_than(held.version, held.is_partial) { state.clone() } else { held.clone() }
            });
        } else {
            self.root.discarded_version.update(|discarded| discarded.max(Some(state.version)));
        }
        if let Some(topology) = &state.topology {
            self.map.apply_topology(topology);
        }
    }

    /// Returns whether this deployment is a site that may have been started from a backup and is not
    /// confirmed yet. Until the site is confirmed, lifecycle rules and deletions in remote stores are
    /// postponed.
    pub(crate) fn is_unconfirmed_site(&self) -> bool {
        self.root.state.load().identities.contains_key(SITE_NUMBERS_RECORD)
            && !self.hooks.is_site_confirmed.borrow().as_ref().is_some_and(|is_confirmed| is_confirmed())
    }

    /// Fails if this node does not know the root group's state yet, or if its copy may be outdated.
    pub(crate) fn check_root(&self) -> Result<(), ObjectError> {
        if let Some(reason) = self.map.why_fenced() {
            return Err(ObjectError::Unavailable(reason));
        }
        if self.root.version().is_none() {
            return Err(ObjectError::Unavailable(
                "the node has not loaded the buckets yet; if this persists, `bucketsctl info` says why"
                    .into(),
            ));
        }
        if self.map.is_founding_root() {
            return Err(ObjectError::Unavailable(
                "the root group is being founded again; if `bucketsctl recover` was interrupted, repeat it"
                    .into(),
            ));
        }
        if !self.map.has_others() {
            return Ok(());
        }
        // The copy may be outdated if the voters that this node cannot reach form a majority, because they
        // can commit changes that it does not see.
        let voters = self.map.reachable_voters(GroupId::ROOT);
        if voters.are_majority() || voters.intersects_every_quorum() {
            Ok(())
        } else {
            Err(voters.too_few(GroupId::ROOT))
        }
    }
}

/// Updates this node's copy of the root state from a node that has a newer copy.
pub(crate) async fn catch_up(
    core: &Core,
    ask: impl AsyncFn(RootQuery) -> Result<Option<Box<RootUpdate>>, Refusal>,
) -> Result<(), Refusal> {
    let mut catch_up = CatchUp::new(&core.root.state.load());
    while let Some(update) = ask(catch_up.query()).await? {
        if catch_up.take(&update) {
            break;
        }
    }
    core.set_root(Arc::new(catch_up.into_state()));
    Ok(())
}
