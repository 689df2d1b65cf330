//! Authorization of requests.
//!
//! What must hold:
//! - An operation runs only after every action that it needs has been allowed ([`permissions`]).
//! - Decisions use the policies, access control lists and Block Public Access settings that this node knows.
//!   A change to any of these is acknowledged when all reachable nodes know it.
//! - If a decision depends on the tags or the access control list of an object, the operation reads or
//!   changes exactly that object.

mod acl_policy;
pub mod bucket_admin;
mod bucket_rights;
mod check;
mod context;
mod denial;
mod document;
pub mod finding;
mod fork;
mod grant_text;
pub mod identity;
mod link;
pub mod link_visitors;
mod minio;
pub(crate) mod permissions;
pub mod reach;
mod snapshot;

pub use denial::access_denied;

use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::object_headers::header_of;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::upload_id::parse_upload_id;
use crate::server::access::acl::{Acl, AclOf};
use crate::server::access::bucket::BucketAccess;
use crate::server::access::initiator::Initiator;
use crate::server::call::{Call, Decided, Grant, NewValues};
use crate::server::link_creator;
use buckets_engine::api::{
    ACL, AccountId, ObjectError, ObjectHeaders, ObjectInfo, ObjectSummary, ReadNeeds, TAGGING, VersionId,
};
use buckets_engine::object::store::Store;
use buckets_identity::{Caller, DEFAULT_ACCOUNT, PublicAccessBlock};
use buckets_policy::{
    Action, Context, Decision, Document, Policies, PolicyType, Principal, Reason, Request, Resource,
    ResourceType, decide, decide_without_owner,
};
use context::{ContinuedUpload, RequestKeys};
use std::rc::Rc;

/// The bucket or object on which an action is performed.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    /// The version of the object, or `None` for the current version.
    pub version: Option<VersionId>,
    /// Whether the request writes the object, so that an existing object with this key does not matter.
    pub is_new: bool,
}

impl<'a> Call<'a> {
    /// Authorizes a request before its body is read. If the required permissions depend on the body, the
    /// operation is authorized after reading it, with [`Call::authorize`].
    pub(crate) async fn authorize_head(&self) -> S3Result<()> {
        let is_anonymous = self.caller.is_none();
        match self.operation {
            Operation::Preflight => return Ok(()),
            Operation::ListBuckets | Operation::CreateBucket if is_anonymous => {
                return Err(Code::AccessDenied.into());
            }
            Operation::ListBuckets | Operation::CreateBucket => return Ok(()),
            // Without a bucket, only the account-level permission is checked here. The operation later
            // authorizes each bucket separately.
            Operation::ListenBucketNotification if self.bucket().is_empty() => {
                return if is_anonymous {
                    Err(Code::AccessDenied.into())
                } else {
                    self.check_in_account(Action::ListenNotification)
                };
            }
            _ => {}
        }
        if !permissions::depend_on_body(self.operation) {
            return self.authorize().await;
        }
        let bucket = self.bucket_access(self.bucket()).await?;
        self.check_expected_owner("x-amz-expected-bucket-owner", &bucket)?;
        // An anonymous request that no policy or ACL could allow is refused before its body is read. POST
        // forms are exempt, because their signature is in the body.
        let is_closed = bucket.policy.is_none() && !bucket.has_acls();
        if is_anonymous && is_closed && self.operation != Operation::PostObject {
            Err(Code::AccessDenied.into())
        } else {
            Ok(())
        }
    }

    /// Fails with `AccessDenied` if the caller may not perform the operation, and with `NoSuchBucket` if the
    /// bucket does not exist.
    pub async fn authorize(&self) -> S3Result<()> {
        let bucket = self.bucket_access(self.bucket()).await?;
        self.check_expected_owner("x-amz-expected-bucket-owner", &bucket)?;
        self.decisions.bucket_seen.replace(Some(bucket.clone()));
        if self.may_do_everything(&bucket) {
            self.note_decision(Decision::Allowed { by: Reason::RootUser }.into());
            return Ok(());
        }
        if permissions::is_for_owner(self.operation) && !self.is_of_owner(&bucket.info) {
            // Other accounts may not manage the bucket policy, because anyone who can set it could lock out
            // the owner.
            let is_about_policy = matches!(
                self.operation,
                Operation::GetBucketPolicy | Operation::PutBucketPolicy | Operation::DeleteBucketPolicy
            );
            let is_known = self.caller.is_some() && is_about_policy;
            return Err(if is_known {
                self.denied_to_outsider(self.bucket(), Code::MethodNotAllowed)
                    .with_detail("ResourceType", "BUCKETPOLICY")
            } else {
                self.denied_to_outsider(self.bucket(), Code::AccessDenied)
            });
        }
        let subject = Subject {
            bucket: self.bucket(),
            key: self.key(),
            version: self.version()?,
            is_new: permissions::writes_object(self.operation),
        };
        for action in permissions::needed(self.operation, &|feature| feature.is_in(self)) {
            if action == Action::PutObjectAcl && subject.is_new && !bucket.has_acls() {
                // ACLs are disabled in this bucket, so ACL headers either have no effect or are refused, and
                // need no permission.
                continue;
            }
            self.check_in(&bucket, action, subject).await?;
        }
        if let Some(action) = permissions::only_denied(self.operation) {
            // Boxed to keep the future small, since this path is rare.
            Box::pin(self.check_not_denied(&bucket, action, subject)).await?;
        }
        Ok(())
    }

    /// Returns a copy of the call whose authorization decisions use the object `found`, instead of whichever
    /// object has the key at that time.
    pub fn about<'b>(&'b self, found: &'b ObjectHeaders) -> Call<'b> {
        Call { caller: self.caller.clone(), found: Some(found), ..*self }
    }

    /// Returns a copy of the call with `new_values`, the values that the request body sets.
    pub fn with_values<'b>(&'b self, new_values: &'b NewValues) -> Call<'b> {
        Call { caller: self.caller.clone(), new_values, ..*self }
    }

    /// Returns the store for reading the requested object. In a gateway bucket, the store is told which
    /// details to request from the remote store.
    pub(crate) fn store_for_read(&self) -> S3Result<Store> {
        let store = self.allowed_store()?;
        if self.allowed_bucket()?.info.settings.gateway().is_none() {
            return Ok(store);
        }
        let wants_attributes = self.query("attributes").is_some();
        Ok(store.needing(ReadNeeds {
            checksum: wants_attributes || self.header("x-amz-checksum-mode").is_some(),
            parts: wants_attributes || self.query("partNumber").is_some(),
            current: false,
            etags: self.header("if-match").or(self.header("if-none-match")).map(str::to_owned),
        }))
    }

    /// Reads the metadata of the requested object, and makes sure that the request is authorized for exactly
    /// that object.
    pub(crate) async fn allowed_object(&self) -> S3Result<ObjectInfo> {
        let version = self.version()?;
        let found = self.store_for_read()?.head(self.bucket(), self.key(), version).await;
        let found = found.map_err(|error| error_of_object(self.key(), version, error))?;
        self.authorize_found(&found).await?;
        Ok(found)
    }

    /// If the permission depends on the existing object, returns the object that the request was authorized
    /// for, and the request must not change any other object. Returns `None` if the permission does not
    /// depend on the object.
    pub(crate) async fn object_to_change(&self) -> S3Result<Option<ObjectInfo>> {
        if self.decisions.depend_on_object.get() {
            Ok(Some(Box::pin(self.allowed_object()).await?))
        } else {
            Ok(None)
        }
    }

    /// Authorizes the request again for the object `found`, if the decision depends on the object. Also fails if
    /// the request came through a link that shares other content.
    pub async fn authorize_found(&self, found: &ObjectInfo) -> S3Result<()> {
        if self.has_link_to_other_content(found) {
            return Err(Code::AccessDenied.into());
        }
        if self.decisions.depend_on_object.get() {
            // Boxed to keep the future small, since this path is rare.
            Box::pin(self.about(&found.headers).authorize()).await
        } else {
            Ok(())
        }
    }

    /// Checks `action` again for the object `found`, if decisions depend on the object. `found` need not be
    /// the object that the request names.
    pub(crate) async fn check_found(
        &self,
        action: Action,
        subject: Subject<'_>,
        found: &ObjectInfo,
    ) -> S3Result<()> {
        if self.decisions.depend_on_object.get() {
            Box::pin(self.about(&found.headers).check(action, subject)).await
        } else {
            Ok(())
        }
    }

    /// Authorizes the request again after its body has been read. Reading may have taken a long time, during
    /// which the caller may have lost the permission, or the bucket may have changed its owner.
    pub(crate) async fn authorize_again(&self) -> S3Result<()> {
        self.with_newest_caller()?.authorize().await
    }

    /// Returns a copy of the call with the caller looked up again, so that recent changes to its credentials
    /// and policies apply.
    pub fn with_newest_caller(&self) -> S3Result<Call<'a>> {
        let newest = match &self.caller {
            Some(caller) => {
                Some(link_creator::newest(self.shared, caller, self.header("x-amz-security-token"))?)
            }
            None => None,
        };
        Ok(Call { caller: newest, ..*self })
    }

    /// Fails with `AccessDenied` if the caller may not learn whether the requested key exists. Except in
    /// MinIO mode, a caller that may not list a bucket must not find out which keys are missing either.
    pub(crate) async fn may_know_keys(&self) -> S3Result<()> {
        let subject = Subject { bucket: self.bucket(), key: self.key(), version: None, is_new: false };
        self.may_know_key(subject).await
    }

    /// Fails with `AccessDenied` if the caller may not learn whether the key of `subject` exists, such as the
    /// source of a copy.
    pub(crate) async fn may_know_key(&self, subject: Subject<'_>) -> S3Result<()> {
        // MinIO reveals that a key is missing to every caller whose request was allowed.
        if self.is_minio_compatible() { Ok(()) } else { self.may_list_key(subject).await }
    }

    pub async fn may_list_key(&self, subject: Subject<'_>) -> S3Result<()> {
        let source_snapshot = self.new_values.source_snapshot;
        let values =
            NewValues { listed_key: Some(subject.key.to_owned()), source_snapshot, ..NewValues::default() };
        self.with_values(&values).check(Action::ListBucket, Subject { version: None, ..subject }).await
    }

    /// Returns a bucket with its configuration documents, such as its policy.
    pub async fn bucket_access(&self, name: &str) -> S3Result<Rc<BucketAccess>> {
        let access = self.access.buckets.get(name).await;
        access.map_err(|error| match S3Error::from(error) {
            error if error.code == Code::NoSuchBucket => error.with_detail("BucketName", name),
            error => error,
        })
    }

    /// Returns the combined Block Public Access settings of the bucket and its account.
    pub(crate) fn public_access_block(&self, bucket: &BucketAccess) -> PublicAccessBlock {
        let of_account = self.access.callers.public_access_block(bucket.info.owner);
        bucket.public_access_block.unwrap_or_default().or(of_account)
    }

    /// Fails with `AccessDenied` if `header` names an account other than the bucket's owner. Clients send the
    /// expected owner so that their data does not go to a bucket that somebody else has created meanwhile.
    pub fn check_expected_owner(&self, header: &str, bucket: &BucketAccess) -> S3Result<()> {
        match self.header(header) {
            Some(expected) if expected != bucket.info.owner.as_str() => Err(Code::AccessDenied.into()),
            _ => Ok(()),
        }
    }

    /// Whether authorization can be skipped: the caller is the unrestricted root user of the bucket's
    /// account, and the bucket has neither a policy, which could deny something, nor ACLs, with which objects
    /// could have other owners.
    fn may_do_everything(&self, bucket: &BucketAccess) -> bool {
        let is_owner = self.caller.as_ref().is_some_and(|caller| {
            caller.is_unlimited_root() && caller.identity.account == bucket.info.owner.as_str()
        });
        is_owner && bucket.policy.is_none() && !bucket.has_acls()
    }

    /// Fails with `AccessDenied` if the caller may not perform `action` on `subject`.
    pub async fn check(&self, action: Action, subject: Subject<'_>) -> S3Result<()> {
        let bucket = self.bucket_access(subject.bucket).await?;
        if self.may_do_everything(&bucket) {
            return Ok(());
        }
        self.check_in(&bucket, action, subject).await
    }

    async fn check_in(&self, bucket: &BucketAccess, action: Action, subject: Subject<'_>) -> S3Result<()> {
        let decided = self.decide(bucket, action, subject).await?;
        let lacks_grant = matches!(decided.decision, Decision::Denied { by: Reason::NoAllow(_) });
        if lacks_grant && self.is_waived(action, subject) {
            return Ok(());
        }
        self.note_decision(decided);
        match decided.decision {
            Decision::Allowed { .. } => Ok(()),
            decision @ Decision::Denied { .. } => {
                let is_of_snapshot = lacks_grant && self.decided_snapshot().is_some();
                let named = if is_of_snapshot { snapshot::needed_for(action) } else { action };
                let denied = self.denied(named, subject, &decision);
                let is_read = matches!(action, Action::GetObject | Action::GetObjectVersion);
                match (is_read && bucket.has_acls(), decision) {
                    // A missing object has no ACL that could allow the read, so the denial may really mean
                    // that the object does not exist.
                    (true, Decision::Denied { by: Reason::NoAllow(_) }) => {
                        Err(Box::pin(self.missing(subject)).await.unwrap_or(denied))
                    }
                    _ => Err(denied),
                }
            }
        }
    }

    /// Returns the not-found error for `subject` if the object does not exist and the caller may know that.
    async fn missing(&self, subject: Subject<'_>) -> Option<S3Error> {
        let store = self.store.clone().at(self.decisions.snapshot.get());
        let found = store.head(subject.bucket, subject.key, subject.version).await;
        let is_missing = matches!(
            found,
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. })
        );
        if is_missing && self.may_list_key(subject).await.is_ok() {
            Some(error_of_object(subject.key, subject.version, found.err()?))
        } else {
            None
        }
    }

    /// Returns a copy of the call as if `caller` had sent the request. `None` makes the request anonymous.
    pub fn as_sent_by(&self, caller: Option<Rc<Caller>>) -> Call<'a> {
        let signature = if caller.is_some() { self.signature } else { None };
        Call { caller, signature, ..*self }
    }

    /// Decides whether the caller could perform `action` in `bucket`, or in the caller's account if `bucket`
    /// is `None`.
    pub async fn simulate(
        &self,
        action: Action,
        subject: Subject<'_>,
        bucket: Option<&BucketAccess>,
    ) -> S3Result<Decided> {
        match bucket {
            Some(bucket) if bucket_admin::ACTIONS_ON_BUCKETS.contains(&action) => {
                Ok(self.decide_admin(action, &bucket.info, &bucket.tags).into())
            }
            Some(bucket) => self.decide(bucket, action, subject).await,
            None => Ok(self.decide_by_identity(action, Resource::Account).into()),
        }
    }

    /// Whether permissions to read objects can depend on their tags or access control lists.
    pub(crate) fn depends_on_objects(&self, bucket: &BucketAccess) -> bool {
        bucket.has_acls() || policies(self.caller.as_deref(), bucket.policy.as_ref()).uses_existing_tags()
    }

    /// Returns the epoch of the snapshot that authorization decisions apply to, if any.
    fn decided_snapshot(&self) -> Option<u64> {
        self.new_values.source_snapshot.or(self.decisions.snapshot.get())
    }

    /// Decides whether the caller may perform `action` on `subject`.
    async fn decide(&self, bucket: &BucketAccess, action: Action, subject: Subject<'_>) -> S3Result<Decided> {
        if let Some(link) = self.link() {
            // Boxed to keep the future small for all other requests.
            return Box::pin(self.decide_for_link(link, bucket, action, subject)).await;
        }
        match self.decided_snapshot() {
            // Boxed to keep the future small, since this path is rare.
            Some(epoch) => Box::pin(self.decide_in_snapshot(bucket, action, subject, epoch)).await,
            None => self.decide_on_object(bucket, action, subject).await,
        }
    }

    /// Decides for a single object, with the meaning that the built-in policy `readonly` has in this mode.
    async fn decide_on_object(
        &self,
        bucket: &BucketAccess,
        action: Action,
        subject: Subject<'_>,
    ) -> S3Result<Decided> {
        let decided = self.decide_on_one(bucket, action, subject).await?;
        if action == Action::GetObjectVersion
            && matches!(decided.decision, Decision::Denied { by: Reason::NoAllow(_) })
        {
            // Boxed to keep the future small, since this path is rare.
            return Ok(Box::pin(self.decide_by_readonly(bucket, subject)).await?.unwrap_or(decided));
        }
        Ok(decided)
    }

    /// Decides `s3:GetObjectVersion` as if the policy `readonly` allowed that action. Returns `None` unless the
    /// caller [reads versions with that policy](Call::as_reader_of_versions).
    async fn decide_by_readonly(
        &self,
        bucket: &BucketAccess,
        subject: Subject<'_>,
    ) -> S3Result<Option<Decided>> {
        let Some(reader) = self.as_reader_of_versions() else { return Ok(None) };
        let of_current = self.decide_on_one(bucket, Action::GetObject, subject).await?;
        if !of_current.decision.is_allowed() {
            return Ok(Some(of_current));
        }
        let call = self.as_sent_by(Some(Rc::new(reader)));
        let of_version = call.decide_on_one(bucket, Action::GetObjectVersion, subject).await?;
        Ok(of_version.decision.is_allowed().then_some(of_current))
    }

    /// Whether the bucket has a public policy and `RestrictPublicBuckets` therefore shuts out the caller, who
    /// is outside the owner's account.
    fn is_restricted(&self, bucket: &BucketAccess) -> bool {
        !self.is_of_owner(&bucket.info)
            && bucket.policy.as_ref().is_some_and(|policy| {
                self.public_access_block(bucket).restrict_public_buckets && policy.is_public()
            })
    }

    /// Decides whether the caller may perform `action`, using the tags and the ACL of a single object.
    async fn decide_on_one(
        &self,
        bucket: &BucketAccess,
        action: Action,
        subject: Subject<'_>,
    ) -> S3Result<Decided> {
        let is_delete = matches!(action, Action::DeleteObject | Action::DeleteObjectVersion);
        let is_about_existing = is_about_existing_object(action, subject.is_new);
        let needs_acl = bucket.has_acls() && (is_about_existing || is_delete);
        let needs_tags = is_about_existing
            && policies(self.caller.as_deref(), bucket.policy.as_ref()).uses_existing_tags();
        let read;
        let object = match self.found {
            _ if !needs_acl && !needs_tags => None,
            Some(found) => Some(found),
            None => {
                self.decisions.depend_on_object.set(true);
                // Boxed to keep the future small, since this path is rare.
                read = Box::pin(self.existing_object(bucket, subject)).await?;
                read.as_ref().map(|info| &info.headers)
            }
        };
        let resource = match action.resource_type() {
            ResourceType::Object => Resource::Object { bucket: subject.bucket, key: subject.key },
            ResourceType::Bucket => Resource::Bucket(subject.bucket),
            ResourceType::Account => Resource::Account,
        };
        let caller = self.caller.as_deref();
        let policy = bucket.policy.as_ref();
        let upload = if action == Action::PutObject && policies(caller, policy).uses_new_object() {
            Box::pin(self.continued_upload()).await?
        } else {
            ContinuedUpload::None
        };
        let object_acl = if bucket.has_acls() { object.and_then(stored_acl) } else { None };
        // With ACLs, an object can belong to the account that uploaded it instead of the bucket's owner.
        let object_owner = object_acl.as_ref().map_or(bucket.info.owner.as_str(), |acl| acl.owner.as_str());
        let owner = if is_about_existing { object_owner } else { bucket.info.owner.as_str() };
        let keys = RequestKeys::new(self, subject.version, object)
            .for_action(action)
            .with_hidden_tags(needs_tags && bucket.info.settings.gateway().is_some())
            .of_upload(&upload)
            .in_bucket(&bucket.info, &bucket.tags);
        let request = self.request(caller, action, resource, owner, &keys);

        let block = || self.public_access_block(bucket);
        let account = caller.map(|caller| caller.identity.account.as_str());
        let nobody_allows = Decision::Denied { by: Reason::NoAllow(PolicyType::Resource) };
        let mut decision = decide(&request, &policies(caller, policy));
        if decision.is_allowed() && owner != bucket.info.owner.as_str() {
            // A bucket policy cannot grant access to objects that other accounts own, so the decision is
            // repeated without it.
            decision = decide(&request, &policies(caller, None));
        }
        // `RestrictPublicBuckets` overrides everything that would allow the request, including access control
        // lists.
        if self.is_restricted(bucket) && !decision.is_refused() {
            return Ok(nobody_allows.into());
        }
        if decision.is_allowed() || decision.is_refused() {
            return Ok(decision.into());
        }
        // No policy allows or denies the action. It may still be allowed to the initiator of the upload, or
        // by an ACL.
        if matches!(action, Action::AbortMultipartUpload | Action::ListMultipartUploadParts) {
            let is_allowed = Box::pin(self.may_add_to_own_upload(bucket, subject)).await?;
            let allowed = Decided {
                decision: Decision::Allowed { by: Reason::RootUser },
                grant: Some(Grant::Initiator),
            };
            return Ok(if is_allowed { allowed } else { decision.into() });
        }
        if !bucket.has_acls() {
            return Ok(decision.into());
        }
        let (acl, of) = if is_about_existing {
            (object_acl.as_ref(), AclOf::Object)
        } else {
            (bucket.acl.as_ref(), AclOf::Bucket { owns_object: account == Some(object_owner) })
        };
        let granted = acl.and_then(|acl| acl.policy(subject.bucket, of, block().ignore_public_acls));
        Ok(match granted {
            Some(granted) => {
                let decision = decide(&request, &policies(caller, Some(&granted)));
                Decided { decision, grant: decision.is_allowed().then_some(Grant::AccessControlList) }
            }
            None => decision.into(),
        })
    }

    /// Whether the caller created the multipart upload and may still write the object. Such a caller may also
    /// list the upload's parts and abort it.
    async fn may_add_to_own_upload(&self, bucket: &BucketAccess, subject: Subject<'_>) -> S3Result<bool> {
        let ContinuedUpload::Present(upload) = self.continued_upload().await? else { return Ok(false) };
        let initiator = Initiator::from_stored(&upload.initiator);
        if self.caller.as_ref().is_none_or(|caller| !initiator.is(&caller.identity)) {
            return Ok(false);
        }
        let decided = self.decide(bucket, Action::PutObject, subject).await?;
        Ok(decided.decision.is_allowed())
    }

    /// Reads the object that a decision depends on. Returns `None` if it does not exist.
    pub async fn existing_object(
        &self,
        bucket: &BucketAccess,
        subject: Subject<'_>,
    ) -> S3Result<Option<ObjectInfo>> {
        head_if_present(&self.store_of(&bucket.info), subject).await
    }

    async fn continued_upload(&self) -> S3Result<ContinuedUpload> {
        if let Some(restored) = &self.new_values.restored {
            return Ok(ContinuedUpload::Present(restored.clone()));
        }
        let continues_upload = matches!(
            self.operation,
            Operation::UploadPart
                | Operation::UploadPartCopy
                | Operation::CompleteMultipartUpload
                | Operation::AbortMultipartUpload
                | Operation::ListParts
        );
        let upload = if continues_upload { self.query("uploadId").and_then(parse_upload_id) } else { None };
        let Some(upload) = upload else { return Ok(ContinuedUpload::None) };
        match self.store.upload_settings(self.bucket(), self.key(), upload).await {
            Ok(settings) => Ok(ContinuedUpload::Present(settings)),
            Err(ObjectError::NoSuchUpload) => Ok(ContinuedUpload::Ended),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns which details of an object (retention, legal hold and tags) the caller may see besides its
    /// content.
    pub(crate) async fn visible_details(&self, info: &ObjectInfo) -> S3Result<VisibleDetails> {
        let has_tags = header_of(&info.headers, TAGGING).is_some();
        if has_tags || info.lock.retention.is_some() || info.lock.legal_hold.is_some() {
            // Boxed to keep the future small, since most objects have no tags, retention or legal hold.
            Box::pin(self.decide_about_details(info, has_tags)).await
        } else {
            Ok(VisibleDetails { retention: false, legal_hold: false, tags: false })
        }
    }

    async fn decide_about_details(&self, info: &ObjectInfo, has_tags: bool) -> S3Result<VisibleDetails> {
        let bucket = self.allowed_bucket()?;
        if self.may_do_everything(&bucket) {
            return Ok(VisibleDetails { retention: true, legal_hold: true, tags: true });
        }
        let subject =
            Subject { bucket: self.bucket(), key: self.key(), version: self.version()?, is_new: false };
        let call = self.about(&info.headers);
        let may = async |is_there: bool, action| {
            if is_there {
                let decision = call.decide(&bucket, action, subject).await;
                decision.map(|decided| decided.decision.is_allowed())
            } else {
                Ok(false)
            }
        };
        Ok(VisibleDetails {
            retention: may(info.lock.retention.is_some(), Action::GetObjectRetention).await?,
            legal_hold: may(info.lock.legal_hold.is_some(), Action::GetObjectLegalHold).await?,
            tags: may(has_tags, Action::GetObjectTagging).await?,
        })
    }

    /// Whether the caller may perform `action` on an object from a listing. The listing must include all
    /// headers of the object.
    pub(crate) async fn is_allowed_on_listed(
        &self,
        action: Action,
        bucket: &BucketAccess,
        object: &ObjectSummary,
    ) -> S3Result<bool> {
        if self.may_do_everything(bucket) {
            return Ok(true);
        }
        let version = object.version.map(|version| version.id());
        let subject = Subject { bucket: self.bucket(), key: &object.key, version, is_new: false };
        let decided = self.about(&object.headers).decide(bucket, action, subject).await?;
        Ok(decided.decision.is_allowed())
    }

    /// Fails with `AccessDenied` unless the caller may perform an account-level action.
    pub fn check_in_account(&self, action: Action) -> S3Result<()> {
        match self.decide_in_account(action) {
            Decision::Allowed { .. } => Ok(()),
            decision => {
                let subject = Subject { bucket: self.bucket(), key: "", version: None, is_new: true };
                Err(self.denied(action, subject, &decision))
            }
        }
    }

    /// Decides whether the caller may perform an account-level action.
    pub fn decide_in_account(&self, action: Action) -> Decision {
        let resource = match action.resource_type() {
            ResourceType::Bucket => Resource::Bucket(self.bucket()),
            _ => Resource::Account,
        };
        let decision = self.decide_by_identity(action, resource);
        self.note_decision(decision.into());
        decision
    }

    /// Decides, using only the caller's own policies, whether `action` is allowed on a resource of the
    /// caller's account.
    pub fn decide_by_identity(&self, action: Action, resource: Resource<'_>) -> Decision {
        let caller = self.caller.as_deref();
        let account = self.account();
        let keys = RequestKeys::new(self, None, None);
        let request = self.request(caller, action, resource, account.as_str(), &keys);
        decide(&request, &policies(caller, None))
    }

    /// Whether a policy of the caller or of `bucket` has a denial of `action`, under whichever conditions.
    pub(crate) fn may_be_denied(&self, action: Action, bucket: &BucketAccess) -> bool {
        policies(self.caller.as_deref(), bucket.policy.as_ref()).may_deny(action)
    }

    /// Fails with `AccessDenied` if a policy denies `action` on `subject`. No policy has to allow the action.
    pub(crate) async fn check_not_denied(
        &self,
        bucket: &BucketAccess,
        action: Action,
        subject: Subject<'_>,
    ) -> S3Result<()> {
        let decided = self.decide(bucket, action, subject).await?;
        if decided.decision.is_refused() {
            self.note_decision(decided);
            return Err(self.denied(action, subject, &decided.decision));
        }
        Ok(())
    }

    /// Returns the caller's account, or the default account for an anonymous request.
    pub fn account(&self) -> AccountId {
        let account = self.caller.as_ref().and_then(|caller| AccountId::parse(&caller.identity.account));
        account.unwrap_or_default()
    }

    /// Fails with `AccessDenied` unless the caller may perform this admin action. Admin actions have the same
    /// names as for `mc admin`.
    pub fn check_admin(&self, action: Action) -> S3Result<()> {
        self.check_in_account(action)
    }

    /// Fails with `AccessDenied` if one of the caller's own policies denies `action`. No policy has to allow
    /// the action, because the caller is entitled to it for another reason.
    pub fn refuse_if_denied(&self, action: Action) -> S3Result<()> {
        if self.decide_by_identity(action, Resource::Account).is_refused() {
            self.check_admin(action)
        } else {
            Ok(())
        }
    }

    /// Like [`Call::refuse_if_denied`], but repeats the check with `account` as `aws:ResourceAccount`, so
    /// that a denial which applies only to that account also takes effect.
    pub fn refuse_if_denied_in(&self, account: &str, action: Action) -> S3Result<()> {
        self.refuse_if_denied(action)?;
        match self.denial_in(account, action) {
            Some(decision) if decision.is_refused() => self.check_admin_in(account, action),
            _ => Ok(()),
        }
    }

    /// Fails with `AccessDenied` unless the caller may also administer the resources of `account`. If
    /// `account` is not the caller's own, the caller must belong to the default account, and its policies
    /// must allow `action` with `account` as `aws:ResourceAccount`.
    pub fn check_admin_in(&self, account: &str, action: Action) -> S3Result<()> {
        if account == self.account().as_str() {
            return Ok(());
        }
        self.check_deployment_admin()?;
        let Some(decision) = self.denial_in(account, action) else { return Ok(()) };
        self.note_decision(decision.into());
        Err(self.denied(
            action,
            Subject { bucket: self.bucket(), key: "", version: None, is_new: true },
            &decision,
        ))
    }

    /// Whether [`Call::check_admin_in`] would succeed. Listings use this to omit the resources of accounts
    /// that the caller may not administer.
    pub fn is_admin_in(&self, account: &str, action: Action) -> bool {
        account == self.account().as_str()
            || self.check_deployment_admin().is_ok() && self.denial_in(account, action).is_none()
    }

    /// Returns the denial if the caller's own policies do not allow `action` in another account, or `None` if
    /// they allow it.
    fn denial_in(&self, account: &str, action: Action) -> Option<Decision> {
        let caller = self.caller.as_deref();
        let keys = RequestKeys::new(self, None, None);
        let request = self.request(caller, action, Resource::Account, account, &keys);
        let decision = decide_without_owner(&request, &policies(caller, None));
        (!decision.is_allowed()).then_some(decision)
    }

    /// Fails with `AccessDenied` unless the caller belongs to the default account. Only that account
    /// administers nodes, disks and accounts.
    pub fn check_deployment_admin(&self) -> S3Result<()> {
        match &self.caller {
            Some(caller) if caller.identity.account == DEFAULT_ACCOUNT => Ok(()),
            _ => Err(Code::AccessDenied.with_message("This is for administrators of the default account.")),
        }
    }

    fn request<'b>(
        &'b self,
        caller: Option<&'b Caller>,
        action: Action,
        resource: Resource<'b>,
        resource_account: &'b str,
        context: &'b dyn Context,
    ) -> Request<'b> {
        Request {
            principal: match caller {
                Some(caller) => Principal::Identity(&caller.identity),
                None => Principal::Anonymous,
            },
            action,
            resource,
            resource_account,
            time_millis: i64::try_from(self.context.unix_ms).unwrap_or(i64::MAX),
            source_ip: self.context.known_client().map(|client| client.ip()),
            is_tls: self.context.is_encrypted,
            context,
            effort: &self.decisions.effort,
        }
    }
}

fn policies<'a>(caller: Option<&'a Caller>, resource: Option<&'a Document>) -> Policies<'a> {
    match caller {
        Some(caller) => caller.policies(resource),
        None => Policies { resource, ..Policies::default() },
    }
}

/// Whether `action` is decided with the tags, ACL and owner of the existing object. Uploads and deletes are
/// not: the bucket's owner controls them. `is_new` is true if the request writes the object.
fn is_about_existing_object(action: Action, is_new: bool) -> bool {
    let is_about_new = matches!(
        action,
        Action::PutObject
            | Action::DeleteObject
            | Action::DeleteObjectVersion
            | Action::AbortMultipartUpload
            | Action::ListMultipartUploadParts
            | Action::BypassGovernanceRetention
    );
    // `GetObject` applies to the existing object even in a write, because a conditional write compares
    // against that object.
    action.resource_type() == ResourceType::Object
        && !is_about_new
        && (!is_new || action == Action::GetObject)
}

/// The details of an object that a caller may see.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VisibleDetails {
    pub(crate) retention: bool,
    pub(crate) legal_hold: bool,
    pub(crate) tags: bool,
}

async fn head_if_present(store: &Store, subject: Subject<'_>) -> S3Result<Option<ObjectInfo>> {
    match store.head(subject.bucket, subject.key, subject.version).await {
        Ok(info) => Ok(Some(info)),
        Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

fn stored_acl(headers: &ObjectHeaders) -> Option<Acl> {
    Acl::from_stored(header_of(headers, ACL)?)
}
