//! Buckets: their settings and documents, and how they are created and removed.

use super::catalogs::record_of_catalogs;
use super::store::{Kind, Store};
use crate::api::{
    BucketDocument, BucketInfo, BucketSettings, DefaultEncryption, DocumentId, Encryption, FeatureChange,
    Gateway, IdentityChange, Layer, ListRequest, NewBucket, ObjectError, SettingsChange, Versioning,
};
use crate::in_place::pin_in_place;
use crate::net::message::{Refusal, RootOp, TypedRequest, root_op};
use crate::records::lifecycle_rules::{Calendar, Lifecycle, Subject};
use crate::records::remote::DEFAULT_ENCRYPTION_RECORD;
use crate::records::root_state::records::BucketRecord;
use buckets_index::VALUE_BYTES_MAX;
use buckets_ring::id::{BucketId, UploadId};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::rc::Rc;
use std::sync::Arc;

/// Fails if a document is too long for one row of the index. The stored form can be several times as long as
/// what the client sent.
fn check_length(text: Option<&Bytes>) -> Result<(), ObjectError> {
    match text.map_or(0, Bytes::len) {
        0..=VALUE_BYTES_MAX => Ok(()),
        bytes => Err(ObjectError::Conflict(format!(
            "The setting is too long: it takes {bytes} bytes when it is stored, and at most {VALUE_BYTES_MAX} are allowed."
        ))),
    }
}

impl Store {
    /// A bucket by name. Fails with `NoSuchBucket`.
    pub async fn bucket(&self, name: &str) -> Result<Arc<BucketInfo>, ObjectError> {
        self.find_bucket(name, |record| record.info.clone()).await
    }

    /// Returns whether [`Store::bucket`] would still return this same `bucket`. Avoids touching the reference
    /// count of the `Arc`, which all cores share.
    pub async fn is_unchanged(&self, bucket: &Arc<BucketInfo>) -> Result<bool, ObjectError> {
        self.find_bucket(&bucket.name, |record| Arc::ptr_eq(&record.info, bucket)).await
    }

    /// A bucket, if this node knows it. Sends no requests.
    pub fn cached_bucket(&self, name: &str) -> Option<Arc<BucketInfo>> {
        self.core.root.state.load().buckets.get(name).map(|record| record.info.clone())
    }

    /// Calls `look` on a bucket, if this node knows the bucket. Sends no requests, and avoids touching the
    /// reference count of an `Arc` that all cores share.
    pub fn look_at_bucket<T>(&self, name: &str, look: impl FnOnce(&BucketInfo) -> T) -> Option<T> {
        self.core.root.state.load().buckets.get(name).map(|record| look(&record.info))
    }

    /// Returns whether event notifications are enabled for a bucket, or are being enabled. Sends no requests.
    pub fn has_notifications(&self, name: &str) -> bool {
        let root = self.core.root.state.load();
        root.buckets.get(name).is_some_and(|record| {
            let next = record.changing.as_ref().map(|(_, settings)| settings);
            [Some(&record.info.settings), next]
                .into_iter()
                .flatten()
                .any(|known| known.notification.is_some())
        })
    }

    /// Returns the bucket with this id, or `None` if there is none. Fails if this node cannot determine
    /// whether the bucket exists.
    pub async fn bucket_with_id(&self, id: BucketId) -> Result<Option<Arc<BucketInfo>>, ObjectError> {
        self.refresh().await?;
        let root = self.core.root.state.load();
        match root.buckets.values().find(|record| record.info.id == id) {
            None if root.is_partial => Err(unknown_bucket()),
            found => Ok(found.map(|record| record.info.clone())),
        }
    }

    /// Creates a bucket of the default account.
    pub async fn create_bucket(&self, name: &str, location: &str) -> Result<(), ObjectError> {
        let name = name.to_owned();
        let location = location.to_owned();
        self.add_bucket(NewBucket { name, location, ..NewBucket::default() }).await
    }

    /// Creates a bucket. Fails with `BucketExists`.
    pub async fn add_bucket(&self, bucket: NewBucket) -> Result<(), ObjectError> {
        self.add_bucket_boxed(bucket).await
    }

    fn add_bucket_boxed(&self, bucket: NewBucket) -> LocalBoxFuture<'_, Result<(), ObjectError>> {
        pin_in_place(|| async move {
            let name = bucket.name.clone();
            let has_lock = bucket.has_lock;
            let id = BucketId::from_random(self.core.env.random_id());
            let op = root_op::CreateBucket { id, created_unix_ms: self.core.wall_unix_ms(), bucket };
            self.create_with(op, name.clone(), id, has_lock).await?;
            if let Some(sites) = self.site_numbers() {
                let change = SettingsChange::Sharing(FeatureChange::Sites(Some(sites)));
                // The bucket already exists, so a failure is ignored here. The site replication worker
                // retries the change.
                drop(self.core.change_settings(&name, id, change).await);
            }
            Ok(())
        })
    }

    /// Sends the operation that creates a bucket.
    pub(super) async fn create_with(
        &self,
        op: impl TypedRequest<Message = RootOp, Result = ()>,
        name: String,
        id: BucketId,
        has_lock: bool,
    ) -> Result<(), ObjectError> {
        let core = &self.core;
        match core.ask_root(op).await {
            Err(Refusal::Object(ObjectError::BucketExists)) => {
                // The client will write to the existing bucket at once, but the bucket's creator may have
                // crashed before versioning was enabled. Finish any pending change of settings first.
                core.refresh_root().await?;
                let record = core.root.state.load().buckets.get(&name).cloned();
                if let Some(record) = record {
                    core.finish_settings_of(&record).await?;
                }
                Err(ObjectError::BucketExists)
            }
            // Enabling versioning also applies the Object Lock setting that was recorded with the bucket. The
            // lock is not set again, because that would overwrite a default retention that a client may have
            // added meanwhile.
            Ok(_) if has_lock => {
                core.change_settings(&name, id, SettingsChange::Versioning(Versioning::Enabled)).await
            }
            answer => Ok(answer?),
        }
    }

    /// Removes an empty bucket. Fails with `BucketNotEmpty` or `NoSuchBucket`.
    ///
    /// First the root group records the attempt. Then every partition starts to refuse writes to the bucket's
    /// id, and confirms that it has no objects of the bucket. Only then does the root group remove the
    /// bucket. A concurrent PUT is therefore either found by a partition, in which case the bucket stays, or
    /// refused.
    pub async fn delete_bucket(&self, name: &str) -> Result<(), ObjectError> {
        if !self.is_local {
            self.look_at_bucket(name, |bucket| bucket.settings.check_has_no_remote()).transpose()?;
        }
        // Check for objects first. Otherwise a non-empty bucket would refuse writes until the removal attempt
        // has failed.
        let any = ListRequest { versions: true, max_keys: 1, ..ListRequest::default() };
        if !self.list(name, any).await?.entries.is_empty() {
            return Err(ObjectError::BucketNotEmpty);
        }
        self.delete_without_own_objects(name).await
    }

    /// Removes a bucket that has no objects of its own. Unlike `delete_bucket`, this also removes a fork that
    /// still shows objects of its source.
    pub async fn delete_without_own_objects(&self, name: &str) -> Result<(), ObjectError> {
        let source = self.find_bucket(name, |record| record.info.settings.lower().first().copied()).await?;
        let removal = self.core.begin_removal(name, self.known_bucket(name).await?).await?;
        match self.core.seal_everywhere(&removal).await {
            Ok(()) => self.core.ask_root(root_op::RemoveBucket(removal)).await?,
            Err(error) => {
                self.core.reopen_bucket(removal).await?;
                return Err(error);
            }
        }
        if let Some(source) = source {
            self.remove_snapshot_of_fork(source).await;
        }
        Ok(())
    }

    /// A document of a bucket. Fails with `NoSuchBucket`.
    pub async fn document(
        &self,
        bucket: &str,
        document: BucketDocument,
    ) -> Result<Option<Bytes>, ObjectError> {
        self.read_bucket(bucket, async |id, _| self.core.get_document(bucket, id, document).await).await
    }

    /// Sets or removes a document of a bucket. Fails with `Unavailable` if the bucket was removed, because
    /// another bucket may have its name by now.
    pub async fn set_document(
        &self,
        bucket: &BucketInfo,
        document: BucketDocument,
        text: Option<Bytes>,
    ) -> Result<(), ObjectError> {
        check_length(text.as_ref())?;
        if document == BucketDocument::Quota && text.is_some() && bucket.settings.gateway().is_some() {
            return Err(ObjectError::not_of_gateways("a quota"));
        }
        let name = bucket.name.clone();
        let id = bucket.id;
        self.change_document(root_op::SetDocument { name, id, document, text }).await
    }

    /// Like `set_document`, for a document that was derived from the current document, whose id is
    /// `replaces`. Also fails with `OperationAborted` if the current document has changed in the meantime.
    pub async fn replace_document(
        &self,
        bucket: &BucketInfo,
        document: BucketDocument,
        replaces: Option<DocumentId>,
        text: Option<Bytes>,
    ) -> Result<(), ObjectError> {
        check_length(text.as_ref())?;
        let name = bucket.name.clone();
        let id = bucket.id;
        self.change_document(root_op::ReplaceDocument { name, id, document, replaces, text }).await
    }

    async fn change_document(
        &self,
        op: impl TypedRequest<Message = RootOp, Result = ()>,
    ) -> Result<(), ObjectError> {
        match self.core.ask_root(op).await {
            Err(Refusal::Object(ObjectError::NoSuchBucket)) => Err(self.core.removed_meanwhile().await),
            answer => Ok(answer?),
        }
    }

    /// Changes the settings of a bucket. Fails with `InvalidBucketState` if the bucket does not allow the
    /// change. Like [`Store::set_document`], fails with `Unavailable` if the bucket was removed.
    pub async fn change_settings(
        &self,
        bucket: &BucketInfo,
        change: SettingsChange,
    ) -> Result<(), ObjectError> {
        if let SettingsChange::Lifecycle(rules)
        | SettingsChange::Notification { rules, .. }
        | SettingsChange::Replication { rules, .. } = &change
        {
            check_length(rules.as_ref())?;
        }
        match &change {
            SettingsChange::Replication { .. } => self.check_flushed("replication")?,
            SettingsChange::Encryption(Some(default))
                if bucket.settings.encryption.as_ref() != Some(default)
                    && !self.core.is_key_of_service(default.kms_key_id.as_deref()) =>
            {
                self.core.check_stored_key()?
            }
            _ => {}
        }
        match self.core.change_settings(&bucket.name, bucket.id, change).await {
            Err(ObjectError::NoSuchBucket) => Err(self.core.removed_meanwhile().await),
            changed => changed,
        }
    }

    /// Returns when a current object expires under its bucket's lifecycle rules, in Unix milliseconds, and
    /// the id of the rule. `tagging` is the value of the stored tagging header. Returns `None` if no rule
    /// applies, or if the rules cannot be loaded quickly.
    pub async fn expiration(
        &self,
        bucket: &str,
        key: &str,
        size: u64,
        tagging: Option<&str>,
        modified_unix_ms: u64,
    ) -> Option<(u64, String)> {
        let rules = self.rules_with_timeout(bucket).await?;
        let (at, rule) = rules.expires(
            &Subject { key, size, tagging, modified_unix_ms },
            Calendar::new(self.core.options.day_ms),
        )?;
        Some((at, rule.id.clone()))
    }

    /// Returns when an upload in progress is aborted under its bucket's lifecycle rules, in Unix
    /// milliseconds, and the id of the rule. Returns `None` in the same cases as [`Store::expiration`].
    pub async fn upload_expiration(
        &self,
        bucket: &str,
        key: &str,
        upload: UploadId,
    ) -> Option<(u64, String)> {
        let rules = self.rules_with_timeout(bucket).await?;
        let (at, rule) =
            rules.upload_expires(key, upload.unix_ms(), Calendar::new(self.core.options.day_ms))?;
        Some((at, rule.id.clone()))
    }

    async fn rules_with_timeout(&self, bucket: &str) -> Option<Rc<Lifecycle>> {
        let (bucket, id) = {
            let root = self.core.root.state.load();
            let info = &root.buckets.get(bucket)?.info;
            (info.id, info.settings.lifecycle?)
        };
        self.core.rules_with_timeout(bucket, id).await
    }

    /// Sets whether the deployment encrypts new objects (SSE-S3) in buckets that have no default encryption.
    /// Fails with `NoMasterKey`, or with `OperationAborted` if the setting is changed concurrently. Turning
    /// it off fails with `Conflict` on a node that is configured to always encrypt.
    pub async fn encrypt_by_default(&self, is_on: bool) -> Result<(), ObjectError> {
        if is_on {
            if !self.encrypts_by_default() {
                self.core.check_stored_key()?;
            }
            // Make sure that the deployment key is available. Without it, enabling encryption would make
            // every write fail.
            self.core.deployment_key().await?;
        } else if self.core.options.always_encrypts {
            let why = "this node encrypts all new objects: restart it without MINIO_KMS_AUTO_ENCRYPTION";
            return Err(ObjectError::Conflict(why.to_owned()));
        }
        self.core.refresh_root().await?;
        let name = DEFAULT_ENCRYPTION_RECORD.to_owned();
        let present = self.core.root.state.load().identities.get(&name).cloned();
        let next = is_on.then(|| Bytes::from_static(b"AES256"));
        self.change_identities(vec![IdentityChange { name, present, next, needs_no_buckets_of: None }]).await
    }

    /// Returns whether new objects are encrypted by default, as far as this node knows.
    pub fn encrypts_by_default(&self) -> bool {
        self.core.options.always_encrypts
            || self.core.root.state.load().identities.contains_key(DEFAULT_ENCRYPTION_RECORD)
    }

    /// Returns the encryption for new objects whose request specifies none, in a bucket with these settings.
    /// Uses this node's view of the deployment's default.
    pub fn default_encryption(&self, bucket: &BucketSettings) -> Option<DefaultEncryption> {
        bucket.encryption.clone().or_else(|| self.encrypts_by_default().then(DefaultEncryption::default))
    }

    /// Returns the encryption of a new object. Anything that the client did not specify comes from the
    /// bucket's default, as far as this node knows it.
    pub(crate) fn encryption_for(&self, bucket: &str, asked: Option<Encryption>) -> Option<Encryption> {
        let default = || {
            let root = self.core.root.state.load();
            self.default_encryption(&root.buckets.get(bucket)?.info.settings)
        };
        match asked {
            Some(Encryption::Kms { key_id, context, bucket_key: None, has_two_layers }) => {
                let bucket_key = default().is_some_and(|default| default.bucket_key);
                Some(Encryption::Kms { key_id, context, bucket_key: Some(bucket_key), has_two_layers })
            }
            asked => asked.or_else(|| default().as_ref().map(Encryption::from)),
        }
    }

    /// Returns the id of a bucket, for operations that are not allowed on a snapshot. Fails if this `Store`
    /// is a view of a snapshot.
    pub(crate) async fn known_bucket(&self, name: &str) -> Result<BucketId, ObjectError> {
        let (Kind::Own(id) | Kind::Gateway(id, _)) = self.kind_of(name).await?;
        Ok(id)
    }

    /// Returns the id of a bucket, and whether its objects are stored here or at a gateway's remote store.
    /// Fails if this `Store` is a view of a snapshot.
    pub(super) async fn kind_of(&self, name: &str) -> Result<Kind, ObjectError> {
        if self.epoch.is_some() {
            return Err(ObjectError::InvalidBucketState("A snapshot can only be listed and read.".into()));
        }
        let kind = |BucketRecord { info, .. }: &BucketRecord| match info.settings.gateway() {
            Some(gateway) if !self.is_local => Kind::Gateway(info.id, gateway),
            _ => Kind::Own(info.id),
        };
        self.find_bucket(name, kind).await
    }

    /// Returns the id of a bucket, for operations that are allowed neither on a snapshot nor on a gateway
    /// bucket. `what` names the operation in the error.
    pub(super) async fn own_bucket(&self, name: &str, what: &str) -> Result<BucketId, ObjectError> {
        match self.kind_of(name).await? {
            Kind::Own(id) => Ok(id),
            Kind::Gateway(..) => Err(ObjectError::not_of_gateways(what)),
        }
    }

    /// Returns the id and the settings of a gateway bucket, for reads. Returns `None` for any other bucket.
    pub(super) async fn as_gateway(&self, name: &str) -> Result<Option<(BucketId, Gateway)>, ObjectError> {
        self.find_bucket(
            name,
            |BucketRecord { info, .. }| {
                if self.is_local { None } else { Some((info.id, info.settings.gateway()?)) }
            },
        )
        .await
    }

    /// Returns the lower layers (source snapshots) of a bucket that was just looked up. The list is empty
    /// unless the bucket is a fork.
    pub(super) fn lower_of(&self, name: &str, id: BucketId) -> Result<Vec<Layer>, ObjectError> {
        let lower =
            self.look_at_bucket(name, |bucket| (bucket.id == id).then(|| bucket.settings.lower().to_vec()));
        lower.flatten().ok_or(ObjectError::NoSuchBucket)
    }

    /// Looks up a bucket and returns what `of` extracts from its record. A bucket that is being removed is
    /// still found, because it may turn out to have objects.
    pub(super) async fn find_bucket<T>(
        &self,
        name: &str,
        of: impl Fn(&BucketRecord) -> T,
    ) -> Result<T, ObjectError> {
        if self.is_of_catalogs {
            return Ok(of(&record_of_catalogs()));
        }
        let find = || {
            let root = self.core.root.state.load();
            let record = root.buckets.get(name)?;
            self.only.is_none_or(|only| only == record.info.id).then(|| of(record))
        };
        self.core.check_root()?;
        if let Some(found) = find() {
            return Ok(found);
        }
        // Refresh the root state, because this node may have been cut off or paused when the bucket was
        // created. The future is boxed because this path is rare.
        Box::pin(self.core.refresh_root()).await?;
        find().ok_or_else(|| {
            if self.core.root.state.load().is_partial { unknown_bucket() } else { ObjectError::NoSuchBucket }
        })
    }

    /// Runs `read` on a bucket. If a partition reports that the bucket was removed, refreshes the root state
    /// and retries, because a new bucket may have taken the name. A request that was authorized only for the
    /// old bucket fails with `Unavailable` instead.
    pub(crate) async fn read_bucket<T>(
        &self,
        name: &str,
        read: impl AsyncFn(BucketId, Versioning) -> Result<T, ObjectError>,
    ) -> Result<T, ObjectError> {
        let known = |record: &BucketRecord| (record.info.id, record.info.settings.versioning);
        let (bucket, versioning) = self.find_bucket(name, known).await?;
        match read(bucket, versioning).await {
            Err(ObjectError::NoSuchBucket) => {}
            answer => return answer,
        }
        Box::pin(self.core.refresh_root()).await?;
        if self.only.is_some() && self.look_at_bucket(name, |now| now.id != bucket) == Some(true) {
            return Err(Box::pin(self.core.removed_meanwhile()).await);
        }
        let (bucket, versioning) = self.find_bucket(name, known).await?;
        read(bucket, versioning).await
    }
}

fn unknown_bucket() -> ObjectError {
    let why = "the root group has no majority, so this node cannot know whether the bucket exists";
    ObjectError::Unavailable(why.into())
}
