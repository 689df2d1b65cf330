//! The remote stores that a core knows, and its requests to them.
//!
//! What must hold:
//! - Requests to remote stores have their own memory budget, so no remote store holds up a local request. One
//!   store gets at most half of that budget.
//! - Senders get fair shares of that memory. Long reads only use memory that their account can spare, so that
//!   each of many slow clients holds little.
//! - While a store keeps failing, a core sends it one trial request at a time. During the trial, all other
//!   requests fail immediately, with the cause. A request with a streamed body does not count as a trial.
//! - Errors that a single client can cause do not count as failures of the store: a refusal that is passed on
//!   to the client, or a streamed body that breaks off.

use super::Core;
use super::budgets::budget::{Budget, Reservation};
use crate::api::{
    CopyForm, IdentityRecords, IntelligentTiering, ObjectError, RemoteAccess, RemoteEntry, RemoteId,
    RemoteListing, RemoteObject, RemoteReply, RemoteRequest, Remotes, ReservedSpace, S3Content, SourceVolume,
};
use crate::records::manifest::tier_folder;
use crate::records::remote::{RemoteRecord, intelligent_tiering};
use crate::stats::counters::count;
use crate::times;
use buckets_env::Instant;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The maximum memory of one core for requests to all remote stores, in bytes.
pub(crate) const REMOTE_BYTES_MAX: usize = 256 << 20;
/// The minimum memory that a request reserves until it is answered, in bytes. This limits the number of
/// concurrent requests.
pub(crate) const REQUEST_BYTES_MIN: u64 = 256 << 10;
/// The number of bytes that are read at once when there is no memory to spare. A slow client holds this
/// memory until it has received the bytes.
const SHORT_READ_BYTES: u64 = 64 << 10;
/// After this many consecutive failures, a core sends a store one trial request at a time. Requests with
/// streamed bodies do not count as trials.
const FAILURES_MAX: u32 = 3;

pub(crate) struct RemoteStores {
    client: Option<Arc<dyn Remotes>>,
    bytes_max: usize,
    memory: Budget,
    /// The identity records that were last parsed, and the remote stores that they define.
    known: RefCell<(Arc<IdentityRecords>, Rc<RemoteRegistry>)>,
}

/// The records of the root group about remote stores.
#[derive(Default)]
pub(crate) struct RemoteRegistry {
    pub(crate) stores: BTreeMap<RemoteId, Remote>,
    pub(crate) intelligent: Option<IntelligentTiering>,
}

impl RemoteRegistry {
    pub(crate) fn tier(&self, class: &str) -> Option<&Remote> {
        self.stores.values().find(|remote| remote.record.is_tier && remote.record.name == class)
    }
}

/// A remote store. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Remote {
    pub(crate) record: Rc<RemoteRecord>,
    state: Rc<State>,
    /// See [`Remote::passing_refusals_on`].
    passes_refusals_on: bool,
}

struct State {
    memory: Budget,
    /// Limits how much of `memory` requests may hold while they wait for their bodies.
    for_bodies: Budget,
    failures: Cell<u32>,
    /// When the last request finished, and its error if the store was unavailable. Failed streamed requests,
    /// and refusals that are passed on to a client, are not recorded.
    last: RefCell<Option<(Instant, Option<String>)>>,
    is_being_tried: Cell<bool>,
    /// Whether space for a copy was refused since the last call of `Remote::take_lacked_space`.
    lacked_space: Cell<bool>,
}

/// Memory for a request, and for its reply.
pub(crate) struct RequestMemory {
    /// One reservation in the budget of the store, and one in the budget that all stores share.
    memory: [Reservation; 2],
    _for_body: Option<Reservation>,
}

/// The future of a sent request. The request continues whether or not the future is polled.
pub(crate) type Sent = LocalBoxFuture<'static, Result<(RemoteReply, RequestMemory), ObjectError>>;

impl RemoteStores {
    pub(crate) fn new(client: Option<Arc<dyn Remotes>>, bytes_max: usize) -> RemoteStores {
        RemoteStores { client, bytes_max, memory: Budget::new(bytes_max), known: RefCell::default() }
    }

    pub(crate) fn volume(&self) -> Option<&dyn SourceVolume> {
        self.client.as_ref()?.volume()
    }
}

impl Core {
    /// Returns the remote stores according to this node's copy of the root state.
    pub(crate) fn known_remotes(&self) -> Rc<RemoteRegistry> {
        let root = self.root.state.load();
        let (of, known) = &mut *self.remotes.known.borrow_mut();
        if !Arc::ptr_eq(of, &root.identities) {
            let remote = |record: RemoteRecord| {
                // A store keeps its state, including its failure count, only while its credentials are
                // unchanged, because new credentials may succeed.
                let same = known
                    .stores
                    .get(&record.id)
                    .filter(|former| former.record.sealed_keys == record.sealed_keys);
                let state = same.map(|former| former.state.clone());
                let remote = self.new_remote(record);
                (remote.record.id, Remote { state: state.unwrap_or(remote.state), ..remote })
            };
            let stores = RemoteRecord::all(&root.identities).map(remote).collect();
            (*of, *known) = (
                root.identities.clone(),
                Rc::new(RemoteRegistry { stores, intelligent: intelligent_tiering(&root.identities) }),
            );
        }
        known.clone()
    }

    /// Returns the store with this id if it is a bucket of the source volume, which is a migration source on
    /// this node's file systems.
    pub(crate) fn remote_on_volume(&self, id: RemoteId) -> Option<Remote> {
        self.known_remotes().stores.get(&id).filter(|remote| remote.volume(self).is_some()).cloned()
    }

    /// Creates the handle of a remote store, whose record need not be stored in the root group yet.
    pub(crate) fn new_remote(&self, record: RemoteRecord) -> Remote {
        let memory = Budget::new(self.remotes.bytes_max / 2);
        let body_bytes = self.remotes.bytes_max / 8 * 3;
        let state = State {
            memory,
            // An account that already has a reservation must leave 1/5 of this budget to other accounts. That
            // is enough for the largest request of a typical upload.
            for_bodies: Budget::keeping(body_bytes, body_bytes / 5),
            failures: Cell::new(0),
            last: RefCell::default(),
            is_being_tried: Cell::new(false),
            lacked_space: Cell::new(false),
        };
        Remote { record: Rc::new(record), state: Rc::new(state), passes_refusals_on: false }
    }

    /// Returns the store that a record or a setting refers to. Refreshes the root state first if the id is
    /// unknown.
    pub(crate) async fn remote(self: &Rc<Self>, id: RemoteId) -> Result<Remote, ObjectError> {
        if !self.known_remotes().stores.contains_key(&id) {
            Box::pin(self.refresh_root()).await?;
        }
        let removed =
            || ObjectError::Unavailable("the remote store was removed meanwhile; retry the request".into());
        self.known_remotes().stores.get(&id).cloned().ok_or_else(removed)
    }
}

impl std::fmt::Display for Remote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let what = if self.record.is_tier { "the tier" } else { "the remote store of" };
        write!(f, "{what} {}", self.record.name)
    }
}

impl Remote {
    pub(crate) fn id(&self) -> RemoteId {
        self.record.id
    }

    /// Returns a handle to this store for the client of a gateway bucket. Requests through the handle can
    /// fail with `RemoteRefusal`, which must not be sent to another node.
    pub(crate) fn passing_refusals_on(self) -> Remote {
        Remote { passes_refusals_on: true, ..self }
    }

    /// Returns whether the store accepts [`RemoteRequest::S3`].
    pub(crate) fn is_s3(&self, core: &Core) -> bool {
        core.remotes.client.as_ref().is_some_and(|client| client.is_s3(&self.record.address))
    }

    /// See [`Remotes::may_have_false_etag`].
    pub(crate) fn may_have_false_etag(&self, core: &Core, etag: &[u8], modified_unix_ms: u64) -> bool {
        let client = core.remotes.client.as_ref();
        client.is_some_and(|client| client.may_have_false_etag(&self.record.address, etag, modified_unix_ms))
    }

    pub(crate) fn unavailable(&self, why: &str) -> ObjectError {
        ObjectError::Unavailable(format!("{self}: {why}"))
    }

    pub(crate) fn keeps_failing(&self) -> bool {
        self.state.failures.get() >= FAILURES_MAX
    }

    /// Returns the source volume (a migration source on this node's file systems), if this store is one of
    /// its buckets.
    pub(crate) fn volume<'a>(&self, core: &'a Core) -> Option<&'a dyn SourceVolume> {
        core.remotes.volume().filter(|volume| volume.has(&self.record.address))
    }

    /// Tells a source volume that `keys` were copied from it: see [`Remotes::note_taken_over`]. Failures are
    /// ignored: the only consequence is that the originals of the copied keys are not removed.
    pub(crate) async fn note_taken_over(&self, core: &Core, keys: Vec<RemoteEntry>) {
        if let (Some(client), Some(_)) = (&core.remotes.client, self.volume(core)) {
            let note = |done| client.note_taken_over(&self.record.address, keys, done);
            core.env.called_back(times::REMOTE_TIMEOUT, note).await;
        }
    }

    /// See [`Remotes::plan_copy`].
    pub(crate) async fn plan_copy(
        &self,
        core: &Core,
        key: String,
        version: Option<String>,
    ) -> Result<CopyForm, ObjectError> {
        let Some(client) = &core.remotes.client else { return Ok(CopyForm::Plain) };
        let ask = |answer| client.plan_copy(&self.record.address, key, version, answer);
        let answer = core.env.called_back(times::REMOTE_TIMEOUT, ask).await;
        answer.unwrap_or_else(|| Err(self.unavailable("it does not answer")))
    }

    /// Reserves disk space for copies from this store. Only a source volume can refuse here. For other
    /// migration sources, `placement::migration_room` checks the space.
    pub(crate) fn reserve_space(&self, core: &Core, bytes: u64) -> Option<ReservedSpace> {
        let Some(volume) = self.volume(core) else { return Some(Box::new(())) };
        let space = volume.reserve(bytes);
        if space.is_none() {
            self.note_lacked_space();
        }
        space
    }

    /// Notes that a copy from this store has to wait for space.
    pub(crate) fn note_lacked_space(&self) {
        self.state.lacked_space.set(true);
    }

    /// Whether space was refused since the last call.
    pub(crate) fn take_lacked_space(&self) -> bool {
        self.state.lacked_space.take()
    }

    /// Returns when the last request finished, and its error if the store was unavailable. Failed streamed
    /// requests, and refusals that are passed on to a client, do not count.
    pub(crate) fn last_result(&self) -> Option<(Instant, Option<String>)> {
        self.state.last.borrow().clone()
    }

    /// See [`Remotes::unfreed_space`].
    pub(crate) fn unfreed_space(&self, core: &Core) -> Option<String> {
        let record = &self.record;
        if !record.is_tier {
            return None;
        }
        let keys = core.decrypt_secret(&record.secret_name(), &record.sealed_keys)?;
        let access = RemoteAccess { address: record.address.clone(), keys };
        core.remotes.client.as_ref()?.unfreed_space(record.id, access, tier_folder(core.map.deployment))
    }

    fn check_may_send(&self) -> Result<(), ObjectError> {
        if self.keeps_failing() && self.state.is_being_tried.get() {
            Err(self.unavailable(&self.last_result().and_then(|(_, why)| why).unwrap_or_default()))
        } else {
            Ok(())
        }
    }

    /// Reserves memory for a request. `has_begun` selects a longer timeout, for a body that is already being
    /// transferred or for work that no client waits for.
    pub(crate) async fn reserve(
        &self,
        core: &Core,
        bytes: u64,
        has_begun: bool,
    ) -> Result<RequestMemory, ObjectError> {
        self.check_may_send()?;
        let bytes = bytes.max(REQUEST_BYTES_MIN) as usize;
        let both = async {
            [core.wait_for(&self.state.memory, bytes).await, core.wait_for(&core.remotes.memory, bytes).await]
        };
        let timeout =
            if has_begun { times::REMOTE_MEMORY_TIMEOUT } else { times::REMOTE_FIRST_MEMORY_TIMEOUT };
        let held =
            core.env.timeout(timeout, both).await.map(|memory| RequestMemory { memory, _for_body: None });
        held.ok_or_else(|| self.unavailable("too many requests wait for it"))
    }

    /// Like `reserve`, for a body that has yet to arrive from the client. Such bodies have a lower limit, so
    /// that slow clients leave some memory for other requests.
    pub(crate) async fn reserve_for_body(
        &self,
        core: &Core,
        bytes: u64,
        has_begun: bool,
    ) -> Result<RequestMemory, ObjectError> {
        self.check_may_send()?;
        let timeout =
            if has_begun { times::REMOTE_MEMORY_TIMEOUT } else { times::REMOTE_FIRST_MEMORY_TIMEOUT };
        let for_body = core
            .env
            .timeout(timeout, core.wait_for(&self.state.for_bodies, bytes.max(REQUEST_BYTES_MIN) as usize))
            .await;
        let for_body = for_body.ok_or_else(|| self.unavailable("too many writes wait for it"))?;
        Ok(RequestMemory { _for_body: Some(for_body), ..self.reserve(core, bytes, has_begun).await? })
    }

    /// Reserves memory to read at most the first `SHORT_READ_BYTES` of a range, and returns the shortened
    /// range.
    pub(crate) async fn reserve_short_read(
        &self,
        core: &Core,
        range: Range<u64>,
        has_begun: bool,
    ) -> Result<(Range<u64>, RequestMemory), ObjectError> {
        let end = range.end.min(range.start + SHORT_READ_BYTES);
        Ok((range.start..end, self.reserve(core, end - range.start, has_begun).await?))
    }

    /// Reserves memory for optional uses, such as long reads or writing ahead. Returns `None` if too little
    /// would be left for other requests, or if the store keeps failing.
    pub(crate) fn reserve_spare(&self, core: &Core, bytes: u64) -> Option<RequestMemory> {
        if self.keeps_failing() {
            return None;
        }
        let bytes = bytes.max(REQUEST_BYTES_MIN) as usize;
        let take = |budget: &Budget| budget.take_spare(core.current.sender(), bytes);
        Some(RequestMemory {
            memory: [take(&self.state.memory)?, take(&core.remotes.memory)?],
            _for_body: None,
        })
    }

    /// Like [`Remote::reserve_spare`], for a body that has yet to arrive.
    pub(crate) fn reserve_spare_for_body(&self, core: &Core, bytes: u64) -> Option<RequestMemory> {
        let counted = bytes.max(REQUEST_BYTES_MIN) as usize;
        let for_body = self.state.for_bodies.try_take_for(core.current.sender(), counted)?;
        Some(RequestMemory { _for_body: Some(for_body), ..self.reserve_spare(core, bytes)? })
    }

    /// Sends a request, for which `held` is the reserved memory. The memory stays reserved until the request
    /// has finished, even if nobody waits for it any more.
    pub(crate) fn send(&self, core: &Rc<Core>, request: RemoteRequest, mut held: RequestMemory) -> Sent {
        let (answer, answered) = oneshot::channel();
        let remote = self.clone();
        let core = core.clone();
        core.env.clone().spawn(async move {
            let reply = remote.exchange(&core, request).await;
            if let Ok(RemoteReply::Bytes(bytes)) = &reply {
                held.memory.iter_mut().for_each(|reservation| reservation.shrink_to(bytes.len()));
            }
            let _ = answer.send(reply.map(|reply| (reply, held)));
        });
        Box::pin(async { answered.await.unwrap_or(Err(ObjectError::SlowDown)) })
    }

    async fn exchange(&self, core: &Core, request: RemoteRequest) -> Result<RemoteReply, ObjectError> {
        self.check_may_send()?;
        let record = &self.record;
        let state = &self.state;
        if let RemoteRequest::Write(_, body) | RemoteRequest::WritePart { body, .. } = &request {
            count(&core.counters.remote_bytes_written, body.len() as u64);
        }
        if let Some(S3Content::Whole(body)) = request.s3_content() {
            count(&core.counters.remote_bytes_written, body.len() as u64);
        }
        let is_streamed = request.is_streamed();
        let timeout = if is_streamed { times::REMOTE_STREAM_TIMEOUT } else { times::REMOTE_TIMEOUT };
        let is_trial = self.keeps_failing() && !is_streamed && !state.is_being_tried.replace(true);
        let reply = match (
            &core.remotes.client,
            core.decrypt_secret(&record.secret_name(), &record.sealed_keys),
        ) {
            (Some(client), Some(keys)) => {
                let access = RemoteAccess { address: record.address.clone(), keys };
                let reply = core.env.called_back(timeout, |answer| match request {
                    // Only in a tier does a deletion erase the object's versions. The versions in other
                    // stores belong to the users of those stores.
                    RemoteRequest::Delete(key) if record.is_tier => {
                        client.erase(record.id, access, key, answer)
                    }
                    request => client.send(record.id, access, request, answer),
                });
                reply.await.unwrap_or_else(|| Err(ObjectError::Unavailable("it does not answer".into())))
            }
            (None, _) => Err(ObjectError::Unavailable("this node cannot reach remote stores".into())),
            (_, None) => core.check_seal().and(Err(ObjectError::Unavailable(
                "its keys were encrypted with another secret of the deployment, or with a lost master key; set them again".into(),
            ))),
        };
        state.is_being_tried.set(state.is_being_tried.get() && !is_trial);
        count(&core.counters.remote_requests, 1);
        let reply = match reply {
            // This refusal is not recorded in `state.last` as a success. Otherwise status checks would skip
            // their probe, and miss a store that refuses every request.
            Ok(RemoteReply::Refused { passed_on, .. }) if self.passes_refusals_on => {
                state.failures.set(0);
                return Err(passed_on);
            }
            Ok(RemoteReply::Refused { meaning, .. }) => Err(meaning),
            reply => reply,
        };
        let failure = if let Err(ObjectError::Unavailable(why)) = &reply { Some(why.clone()) } else { None };
        count(&core.counters.remote_requests_failed, failure.is_some().into());
        if is_streamed && let Some(why) = &failure {
            return Err(self.unavailable(why));
        }
        state.failures.set(failure.as_ref().map_or(0, |_| state.failures.get().saturating_add(1)));
        core.attempted("reach a remote store", &record.name, failure.as_ref().map_or(Ok(()), Err));
        state.last.replace(Some((core.env.now(), failure.clone())));
        match &reply {
            Ok(RemoteReply::Bytes(bytes)) => count(&core.counters.remote_bytes_read, bytes.len() as u64),
            Ok(RemoteReply::Object(object)) => {
                count(&core.counters.remote_bytes_read, object.body.as_ref().map_or(0, Bytes::len) as u64)
            }
            _ => {}
        }
        failure.map_or(reply, |why| Err(self.unavailable(&why)))
    }

    /// Sends a request whose body and reply are both small, and waits for the reply.
    pub(crate) async fn ask(
        &self,
        core: &Rc<Core>,
        request: RemoteRequest,
    ) -> Result<RemoteReply, ObjectError> {
        let held = self.reserve(core, 0, false).await?;
        Ok(self.send(core, request, held).await?.0)
    }

    /// See [`RemoteRequest::Describe`]. The request must not ask for a body of more than
    /// [`REQUEST_BYTES_MIN`] bytes, because only that much memory is reserved.
    pub(crate) async fn describe(
        &self,
        core: &Rc<Core>,
        describe: RemoteRequest,
    ) -> Result<RemoteObject, ObjectError> {
        match self.ask(core, describe).await? {
            RemoteReply::Object(object)
                if object.body.as_ref().is_none_or(|body| body.len() as u64 == object.size) =>
            {
                Ok(*object)
            }
            _ => Err(self.unavailable("it sent a body whose length differs from the object's size")),
        }
    }

    /// Returns one page of a listing, and whether more pages may follow.
    pub(crate) async fn list(
        &self,
        core: &Rc<Core>,
        listing: RemoteListing,
    ) -> Result<(Vec<RemoteEntry>, bool), ObjectError> {
        match self.ask(core, RemoteRequest::List(listing)).await? {
            RemoteReply::Page(entries, has_more) => Ok((entries, has_more)),
            _ => Err(ObjectError::Internal("unexpected reply to a remote listing".into())),
        }
    }

    /// Succeeds if the store can be listed.
    pub(crate) async fn probe(&self, core: &Rc<Core>) -> Result<(), ObjectError> {
        // A source volume would sort a whole folder to find its first key, so the listing of a volume is
        // restricted to one key.
        let is_one_key = self.volume(core).is_some();
        self.list(
            core,
            RemoteListing {
                is_one_key,
                max_keys: 1,
                delimiter: Some("/".into()),
                ..RemoteListing::default()
            },
        )
        .await
        .map(drop)
    }

    /// Returns the bytes in the reply to a read. Fails unless there are exactly `len` bytes.
    pub(crate) fn bytes_of(&self, reply: RemoteReply, len: u64) -> Result<Bytes, ObjectError> {
        match reply {
            RemoteReply::Bytes(bytes) if bytes.len() as u64 == len => Ok(bytes),
            _ => Err(self.unavailable("it sent a different number of bytes than was asked for")),
        }
    }
}
