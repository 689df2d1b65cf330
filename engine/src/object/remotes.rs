//! Adds, changes and removes remote stores: tiers, the stores of gateway buckets, and migration sources.
//!
//! What must hold:
//! - A store is recorded only after it has answered, and a tier only after it has stored, returned and
//!   deleted a test object.
//! - A store's record is removed only when nothing needs it any more: no body, no pending erasure (row `E`),
//!   and no bucket.

use super::store::Store;
use super::{gateway, mirror, restore_expiry};
use crate::api::{
    BucketFeatures, BucketInfo, BucketRemote, BucketSettings, FeatureChange, Gateway, INTELLIGENT_TIERING,
    IdentityChange, IntelligentTiering, LABELLED_CLASSES, MigrationSource, NewBucket, ObjectError,
    REMOTES_MAX, RemoteAccess, RemoteId, RemoteRequest, RemoteStatus, RemoteUsage, RemoteWrite,
    SettingsChange,
};
use crate::chunk::lenders::has_set;
use crate::core::Core;
use crate::core::remotes::Remote;
use crate::net::message::root_op;
use crate::partition::classes::Location;
use crate::records::manifest::piece_key;
use crate::records::remote::{INTELLIGENT_RECORD, RemoteRecord};
use crate::times;
use buckets_ring::id::{BucketId, ObjectId};
use buckets_ring::topology::check_class_name;
use bytes::Bytes;
use futures::future::{join, join_all};
use futures::{StreamExt, stream};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of remote stores whose status is queried concurrently.
const ASKED_AT_ONCE: usize = 32;
/// How many times the removal of a gateway bucket tries to empty the cache. Reads in progress can refill the
/// cache.
const REMOVAL_ATTEMPTS: u32 = 5;

/// Starts the background work that remote stores need, apart from moving bodies.
pub(crate) fn maintain_remotes(core: &Rc<Core>) {
    let busy = mirror::Busy::default();
    let mut last = core.env.now();
    core.work_every("reads and mirrored changes", times::POLL, async move |core| {
        restore_expiry::record_reads(core).await;
        // Without remote stores, the only changes that wait to be mirrored are leftovers of finished
        // migrations, so look for them less often.
        if !core.known_remotes().stores.is_empty()
            || core.env.now().since(last) >= times::HOUSEKEEPING_INTERVAL
        {
            last = core.env.now();
            mirror::start_mirroring(core, &busy).await;
        }
    });
    core.work_every("remote stores", times::REMOTE_INTERVAL, async |core| {
        let known = core.known_remotes();
        let store = Store::new(core.clone());
        for remote in known.stores.values() {
            // The result is discarded. Calling `unfreed_space` regularly keeps its value up to date, so that
            // the value is ready when an operator requests it.
            remote.unfreed_space(core);
        }
        // Probe failing stores until they answer again, so that `bucketsctl info` keeps reporting them.
        // Probes that hang continue in the background.
        let failing = known
            .stores
            .values()
            .filter(|remote| remote.last_result().is_some_and(|(_, failure)| failure.is_some()));
        core.env
            .timeout(times::REMOTE_STATUS_TIMEOUT, join_all(failing.map(|remote| remote.probe(core))))
            .await;
        for remote in known.stores.values().filter(|remote| !remote.record.is_tier && store.leads_root()) {
            core.attempted(
                "trim a cache, or forget an unused remote store",
                &remote.record.name,
                store.tidy(remote).await,
            );
        }
    });
}

fn conflict<T>(why: String) -> Result<T, ObjectError> {
    Err(ObjectError::Conflict(why))
}

impl Store {
    /// Whether new objects may have this storage class, as far as this node knows.
    pub fn has_class(&self, class: &str) -> bool {
        LABELLED_CLASSES.contains(&class) || Location::of_class(&self.core, class).is_some()
    }

    /// Returns whether objects can be moved to the storage class `class`.
    pub fn has_place_for(&self, class: &str) -> bool {
        Location::of_class(&self.core, class).is_some()
            || class == INTELLIGENT_TIERING && self.intelligent_tiering().is_some()
    }

    /// Returns whether `class` is the name of a tier, including a tier that is being emptied.
    pub fn is_tier(&self, class: &str) -> bool {
        self.core.known_remotes().tier(class).is_some()
    }

    /// Returns the deployment's intelligent tiering setting, as far as this node knows.
    pub fn intelligent_tiering(&self) -> Option<IntelligentTiering> {
        self.core.known_remotes().intelligent.clone()
    }

    /// Changes the intelligent tiering setting. An object that was written while the setting was off moves to
    /// the colder class only after its next read, or after a transition to `INTELLIGENT_TIERING`.
    pub async fn set_intelligent_tiering(
        &self,
        setting: Option<IntelligentTiering>,
    ) -> Result<(), ObjectError> {
        self.core.refresh_root().await?;
        match &setting {
            Some(IntelligentTiering { days: 0, .. }) => {
                return conflict("objects must stay on the disks for at least one day".into());
            }
            Some(IntelligentTiering { class, .. }) if Location::of_class(&self.core, class).is_none() => {
                return conflict(format!("no set and no tier takes objects of the class {class}"));
            }
            _ => {}
        }
        self.change_record(
            INTELLIGENT_RECORD.to_owned(),
            None,
            setting.map(|setting| serde_json::to_vec(&setting).unwrap_or_default().into()),
        )
        .await
    }

    /// Sets the identity record `name` to `next`. `present` is the value that the caller expects to replace.
    /// If it is `None`, the value that this node currently knows is used.
    async fn change_record(
        &self,
        name: String,
        present: Option<Option<Bytes>>,
        next: Option<Bytes>,
    ) -> Result<(), ObjectError> {
        let present = present.unwrap_or_else(|| self.core.root.state.load().identities.get(&name).cloned());
        self.change_identities(vec![IdentityChange { name, present, next, needs_no_buckets_of: None }]).await
    }

    async fn replace_record(
        &self,
        present: &RemoteRecord,
        next: Option<RemoteRecord>,
    ) -> Result<(), ObjectError> {
        self.change_record(
            present.record_name(),
            Some(Some(present.encode())),
            next.as_ref().map(RemoteRecord::encode),
        )
        .await
    }

    /// Checks that the remote store works with the credentials `keys`, and then stores `record`, with those
    /// credentials encrypted in it, in place of `present`.
    async fn store_checked(
        &self,
        present: Option<&RemoteRecord>,
        mut record: RemoteRecord,
        keys: &str,
    ) -> Result<(), ObjectError> {
        let core = &self.core;
        let sealer = self.sealer().await;
        sealer.check()?;
        record.sealed_keys = sealer.encrypt(&record.secret_name(), keys).to_vec();
        let remote = core.new_remote(record.clone());
        let check = async {
            remote.probe(core).await?;
            if record.is_tier {
                let key = piece_key(core.map.deployment, ObjectId::from_random(core.env.random_id()), 0);
                let body = Bytes::from_static(b"check");
                let len = body.len() as u64;
                // Only a new tier is refused for a lifecycle rule. An existing tier must be able to get new
                // credentials, so that its data can be fetched before the rule deletes it.
                let must_not_expire = !self.is_tier(&record.name);
                remote
                    .ask(
                        core,
                        RemoteRequest::Write(
                            RemoteWrite { key: key.clone(), must_not_expire, ..RemoteWrite::default() },
                            body.clone(),
                        ),
                    )
                    .await?;
                let read = remote
                    .ask(
                        core,
                        RemoteRequest::Read { key: key.clone(), version: None, token: None, range: 0..len },
                    )
                    .await;
                remote.ask(core, RemoteRequest::Delete(key)).await?;
                if remote.bytes_of(read?, len)? != body {
                    return Err(remote.unavailable("it has returned other bytes than were written to it"));
                }
            }
            Ok(())
        };
        match check.await {
            Ok(()) => {
                if present.is_none() {
                    record.added_unix_ms = core.wall_unix_ms();
                }
                let name = record.record_name();
                let next = Some(record.encode());
                let present = present.map(RemoteRecord::encode);
                sealer.commit(vec![IdentityChange { name, present, next, needs_no_buckets_of: None }]).await
            }
            Err(ObjectError::Unavailable(why)) => conflict(why),
            Err(error) => conflict(format!("{remote}: {error}")),
        }
    }

    /// Checks that a remote store works, records it in the root group, and returns its id.
    pub(super) async fn add_remote(
        &self,
        name: &str,
        is_tier: bool,
        RemoteAccess { address, keys }: RemoteAccess,
    ) -> Result<RemoteId, ObjectError> {
        let core = &self.core;
        self.check_flushed("a tier, a gateway bucket or a live migration")?;
        core.refresh_root().await?;
        if core.known_remotes().stores.len() >= REMOTES_MAX {
            return conflict(format!(
                "there are {REMOTES_MAX} tiers, gateway buckets and live migrations, which is the maximum"
            ));
        }
        if is_tier && (self.is_tier(name) || has_set(&core.map.topology(), name)) {
            return conflict(format!("a tier or a set has the storage class {name} already"));
        }
        // The id is limited to 53 bits, which JSON numbers preserve in every language.
        let id = RemoteId((core.env.random_u64() >> 11).max(1));
        let record = RemoteRecord {
            id,
            name: name.to_owned(),
            is_tier,
            is_draining: false,
            is_abandoned: false,
            added_unix_ms: 0,
            address,
            sealed_keys: Vec::new(),
        };
        self.store_checked(None, record, &keys).await.map(|()| id)
    }

    /// Adds a tier, whose name is a storage class.
    pub async fn add_tier(&self, name: &str, access: RemoteAccess) -> Result<(), ObjectError> {
        check_class_name(name).or_else(conflict)?;
        self.add_remote(name, true, access).await.map(drop)
    }

    async fn tier(&self, name: &str) -> Result<Remote, ObjectError> {
        self.core.refresh_root().await?;
        self.core
            .known_remotes()
            .tier(name)
            .cloned()
            .map_or_else(|| conflict(format!("there is no tier {name}")), Ok)
    }

    /// The id and the address of a tier.
    pub async fn address_of_tier(&self, name: &str) -> Result<(RemoteId, String), ObjectError> {
        self.tier(name).await.map(|tier| (tier.id(), tier.record.address.clone()))
    }

    /// Returns the address and the credentials of a tier, as far as this node knows. The credentials are
    /// empty if this node cannot decrypt them.
    pub fn access_of_tier(&self, name: &str) -> Option<RemoteAccess> {
        let record = self.core.known_remotes().tier(name)?.record.clone();
        let keys = self.decrypt_secret(&record.secret_name(), &record.sealed_keys).unwrap_or_default();
        Some(RemoteAccess { address: record.address.clone(), keys })
    }

    /// The address of a store.
    pub async fn address_of(&self, id: RemoteId) -> Result<String, ObjectError> {
        self.core.remote(id).await.map(|remote| remote.record.address.clone())
    }

    /// Replaces the credentials of a remote store.
    pub async fn change_keys(&self, id: RemoteId, keys: &str) -> Result<(), ObjectError> {
        self.core.refresh_root().await?;
        let present = self.core.remote(id).await?.record;
        self.store_checked(Some(&present), RemoteRecord::clone(&present), keys).await
    }

    /// Replaces the address and the credentials of a remote store. The caller makes sure that the new address
    /// leads to the same objects.
    pub(super) async fn change_access(&self, id: RemoteId, access: RemoteAccess) -> Result<(), ObjectError> {
        self.core.refresh_root().await?;
        let present = self.core.remote(id).await?.record;
        let next = RemoteRecord { address: access.address, ..RemoteRecord::clone(&present) };
        self.store_checked(Some(&present), next, &access.keys).await
    }

    /// If `is_draining` is true, starts moving all bodies of a tier back to the disks. If it is false, lets
    /// the tier accept objects again.
    pub async fn drain_tier(&self, name: &str, is_draining: bool) -> Result<(), ObjectError> {
        let present = self.tier(name).await?.record;
        self.replace_record(
            &present,
            Some(RemoteRecord { is_draining, is_abandoned: false, ..RemoteRecord::clone(&present) }),
        )
        .await
    }

    /// Removes a tier. Fails with `Conflict` unless it is empty.
    pub async fn remove_tier(&self, name: &str) -> Result<(), ObjectError> {
        self.end_tier(name, false).await
    }

    /// Removes a tier without contacting its store, so the bytes of deleted objects may remain there. Fails
    /// with `Conflict` while any data in the tier is still needed.
    pub async fn abandon_tier(&self, name: &str) -> Result<(), ObjectError> {
        self.end_tier(name, true).await
    }

    async fn end_tier(&self, name: &str, is_abandoned: bool) -> Result<(), ObjectError> {
        let env = &self.core.env;
        let tier = self.tier(name).await?;
        if self.intelligent_tiering().is_some_and(|setting| setting.class == name) {
            return conflict(format!(
                "{INTELLIGENT_TIERING} moves objects to {name}; first change that with `bucketsctl tier intelligent`"
            ));
        }
        let usage = self.remote_usage(tier.id()).await?;
        if usage.bytes > 0 || !is_abandoned {
            check_empty(name, usage, is_abandoned)?;
        }
        // Once the tier is marked as draining, no new move to it starts.
        let draining = RemoteRecord { is_draining: true, is_abandoned, ..RemoteRecord::clone(&tier.record) };
        self.replace_record(&tier.record, Some(draining.clone())).await?;
        // When the tier is abandoned, wait for each partition to discard its pending erasures (rows `E`).
        // Only the partition can do that safely, because such a row may belong to a write that is about to be
        // committed.
        let end = env.now().after(if is_abandoned { times::TIER_ABANDONED_WITHIN } else { Duration::ZERO });
        let emptied = loop {
            match self.remote_usage(tier.id()).await {
                Ok(RemoteUsage { bodies: 1.., bytes: 0, .. }) if env.now() < end => {
                    env.sleep(times::POLL).await
                }
                usage => break usage.and_then(|usage| check_empty(name, usage, is_abandoned)),
            }
        };
        let as_before = RemoteRecord { is_abandoned: false, ..RemoteRecord::clone(&tier.record) };
        self.replace_record(&draining, emptied.is_err().then_some(as_before)).await.and(emptied)
    }

    /// Creates a gateway bucket. Fails like [`Store::add_bucket`].
    pub async fn add_gateway(
        &self,
        bucket: NewBucket,
        access: RemoteAccess,
        cache_bytes: u64,
        cache_seconds: u64,
    ) -> Result<(), ObjectError> {
        if self.bucket(&bucket.name).await.is_ok() {
            return Err(ObjectError::BucketExists);
        }
        let core = &self.core;
        let name = bucket.name.clone();
        let remote = Some(BucketRemote::Gateway(Gateway {
            remote: self.add_remote(&name, false, access).await?,
            cache_bytes,
            cache_seconds,
        }));
        let settings = BucketSettings {
            sharing: Some(Arc::new(BucketFeatures { remote, ..BucketFeatures::default() })),
            ..BucketSettings::default()
        };
        let id = BucketId::from_random(core.env.random_id());
        self.create_with(
            root_op::CreateFork { id, created_unix_ms: core.wall_unix_ms(), bucket, settings },
            name,
            id,
            false,
        )
        .await
    }

    pub(super) async fn change_remote(
        &self,
        bucket: &BucketInfo,
        to: Option<BucketRemote>,
    ) -> Result<(), ObjectError> {
        // First finish any change of settings that was interrupted.
        let newest = self.core.root.state.load().buckets.get(&bucket.name).cloned();
        if let Some(record) = newest {
            self.core.finish_settings_of(&record).await?;
        }
        self.change_settings(
            bucket,
            SettingsChange::Sharing(FeatureChange::Remote { from: bucket.settings.remote(), to }),
        )
        .await
    }

    /// Changes the size and the time to live of a gateway bucket's cache. A value of `None` keeps the current
    /// setting.
    pub async fn set_cache(
        &self,
        bucket: &BucketInfo,
        cache_bytes: Option<u64>,
        cache_seconds: Option<u64>,
    ) -> Result<(), ObjectError> {
        let present = gateway_of(bucket)?;
        let cache_bytes = cache_bytes.unwrap_or(present.cache_bytes);
        let cache_seconds = cache_seconds.unwrap_or(present.cache_seconds);
        self.change_remote(
            bucket,
            Some(BucketRemote::Gateway(Gateway { cache_bytes, cache_seconds, ..present })),
        )
        .await
    }

    /// Removes a gateway bucket and its cache. The objects at the remote store are kept.
    pub async fn remove_gateway(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        let remote = gateway_of(bucket)?.remote;
        let local = Store { is_local: true, ..self.only(bucket.id) };
        self.set_cache(bucket, Some(0), None).await?;
        for _ in 0..REMOVAL_ATTEMPTS {
            gateway::trim(&local, &bucket.name, 0, u64::MAX).await?;
            match local.delete_bucket(&bucket.name).await {
                Err(ObjectError::BucketNotEmpty) => self.core.env.sleep(times::POLL_FAST).await,
                Err(error) => return Err(error),
                Ok(()) => return self.remove_if_unused(remote).await.map(drop),
            }
        }
        Err(ObjectError::BucketNotEmpty)
    }

    /// Returns the bucket that uses a remote store, even if the change of settings that starts or ends this
    /// use is still in progress.
    fn user_of(&self, remote: &RemoteRecord) -> Option<(Arc<BucketInfo>, BucketRemote)> {
        let record = self.core.root.state.load().buckets.get(&remote.name)?.clone();
        let mut uses =
            [record.newest_settings(), &record.info.settings].into_iter().filter_map(BucketSettings::remote);
        uses.find(|used| used.remote() == remote.id).map(|used| (record.info.clone(), used))
    }

    /// Removes the record of a bucket's remote store if nothing needs the store any more. Returns whether the
    /// record is gone.
    pub(super) async fn remove_if_unused(&self, id: RemoteId) -> Result<bool, ObjectError> {
        self.core.refresh_root().await?;
        let Some(remote) = self.core.known_remotes().stores.get(&id).cloned() else { return Ok(true) };
        if self.core.root.state.load().is_partial
            || self.user_of(&remote.record).is_some()
            || self.remote_usage(id).await?.bodies > 0
        {
            return Ok(false);
        }
        self.replace_record(&remote.record, None).await.map(|()| true)
    }

    async fn tidy(&self, remote: &Remote) -> Result<(), ObjectError> {
        let now = self.core.wall_unix_ms();
        let day_ms = self.core.options.day_ms;
        match self.user_of(&remote.record) {
            Some((bucket, BucketRemote::Gateway(gateway))) => {
                let local = Store { is_local: true, ..self.only(bucket.id) };
                gateway::trim(
                    &local,
                    &bucket.name,
                    gateway.cache_bytes,
                    now.saturating_sub(day_ms.max(times::REMOTE_UNUSED_AFTER.as_millis() as u64)),
                )
                .await
            }
            None if now.saturating_sub(remote.record.added_unix_ms)
                > times::REMOTE_UNUSED_AFTER.as_millis() as u64 =>
            {
                self.remove_if_unused(remote.id()).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Returns the usage of a remote store, summed over all partitions.
    pub(super) async fn remote_usage(&self, id: RemoteId) -> Result<RemoteUsage, ObjectError> {
        let core = &self.core;
        let of = async |group, bucket| {
            core.sums_in(group, bucket).await.map(|mut sums| sums.pop().unwrap_or_default().1)
        };
        let all = core.in_all_partitions(usize::MAX, async |range| {
            let (bodies, changes) =
                join(of(range.group, id.bucket()), of(range.group, id.bucket_of_changes())).await;
            Ok((bodies?, changes?.0))
        });
        Ok(all.await?.into_iter().fold(RemoteUsage::default(), |sum, ((bodies, bytes), changes)| {
            RemoteUsage {
                bodies: sum.bodies.wrapping_add(bodies),
                bytes: sum.bytes.wrapping_add(bytes),
                changes: sum.changes.wrapping_add(changes),
            }
        }))
    }

    /// Returns the status of all remote stores in use, sorted by name, as far as this node knows. If `asks`
    /// is set, first probes the stores that this core has not contacted recently.
    pub async fn remote_statuses(&self, asks: bool) -> Vec<RemoteStatus> {
        let core = &self.core;
        let known = self.core.known_remotes();
        let statuses = stream::iter(known.stores.values()).map(async |remote| {
            let record = &remote.record;
            let user = if remote.record.is_tier { None } else { self.user_of(&remote.record) };
            let failure = async {
                if asks
                    && remote
                        .last_result()
                        .is_none_or(|(at, _)| core.env.now().since(at) > times::REMOTE_INTERVAL)
                {
                    let answer = core.env.timeout(times::REMOTE_STATUS_TIMEOUT, remote.probe(core)).await;
                    if answer.is_none() {
                        return Some(format!(
                            "it does not answer within {} seconds",
                            times::REMOTE_STATUS_TIMEOUT.as_secs()
                        ));
                    }
                }
                remote.last_result()?.1
            };
            let usage = async {
                match &user {
                    Some((bucket, BucketRemote::Gateway(_))) => self
                        .usage(&bucket.name)
                        .await
                        .map(|usage| RemoteUsage { bodies: usage.objects, bytes: usage.bytes, changes: 0 }),
                    _ => self.remote_usage(record.id).await,
                }
            };
            let (failure, usage) = join(failure, core.env.timeout(times::REMOTE_STATUS_TIMEOUT, usage)).await;
            let usage = usage.and_then(Result::ok);
            let of_bucket = user.map(|(_, used)| used);
            // A migration that was ended early has no bucket setting any more, but may still have bodies to
            // fetch. It is reported with this placeholder.
            let ended = BucketRemote::Origin(MigrationSource {
                remote: record.id,
                mirrors: false,
                has_all_keys: true,
            });
            let is_left =
                !record.is_tier && of_bucket.is_none() && usage.is_some_and(|usage| usage.bodies > 0);
            let of_bucket = of_bucket.or(is_left.then_some(ended));
            let name = record.name.clone();
            let address = record.address.clone();
            let status = RemoteStatus {
                id: record.id,
                name,
                of_bucket,
                address,
                is_draining: record.is_draining,
                failure,
                unfreed_space: remote.unfreed_space(core),
                usage,
            };
            (record.is_tier || of_bucket.is_some()).then_some(status)
        });
        let mut statuses: Vec<_> =
            statuses.buffer_unordered(ASKED_AT_ONCE).filter_map(std::future::ready).collect().await;
        statuses.sort_by(|one, other| one.name.cmp(&other.name));
        statuses
    }

    /// Re-encrypts the credentials of all remote stores with the current key.
    pub async fn renew_remote_keys(&self) -> Result<(), ObjectError> {
        self.core.refresh_root().await?;
        let sealer = self.sealer().await;
        sealer.check()?;
        for Remote { record, .. } in self.core.known_remotes().stores.values() {
            if let Some(sealed) = sealer.renew(&record.secret_name(), &record.sealed_keys) {
                self.replace_record(
                    record,
                    Some(RemoteRecord { sealed_keys: sealed.to_vec(), ..RemoteRecord::clone(record) }),
                )
                .await?;
            }
        }
        Ok(())
    }
}

/// Fails unless the tier is empty. The error explains what prevents its removal and what the operator can do.
fn check_empty(name: &str, usage: RemoteUsage, is_abandoned: bool) -> Result<(), ObjectError> {
    let force = format!("`bucketsctl tier remove {name} --force`");
    match usage {
        RemoteUsage { bodies: 0, .. } => Ok(()),
        RemoteUsage { bytes: bytes @ 1.., .. } => conflict(format!(
            "the tier {name} still holds data ({bytes} bytes); `bucketsctl tier empty {name}` brings it back to the disks; if its store is \
             gone for good, make sure that all other stores answer, delete only the objects and snapshots for which `bucketsctl verify` \
             blames a remote store, abort uploads that have copied from them, and a minute later run {force}"
        )),
        RemoteUsage { bodies, .. } if is_abandoned => conflict(format!(
            "{bodies} writes or deletions in the tier {name} have not ended yet; try again; all nodes must run a version that supports {force}"
        )),
        RemoteUsage { bodies, .. } => conflict(format!(
            "no object needs the tier {name}, but {bodies} bodies are still to be deleted there; `bucketsctl tier empty {name}` waits for \
             that; if its store is gone for good, {force} leaves them behind"
        )),
    }
}

fn gateway_of(bucket: &BucketInfo) -> Result<Gateway, ObjectError> {
    bucket.settings.gateway().map_or_else(|| conflict(format!("{} is not a gateway bucket", bucket.name)), Ok)
}
