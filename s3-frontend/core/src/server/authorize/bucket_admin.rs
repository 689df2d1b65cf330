//! Authorization of admin requests on buckets.
//!
//! What must hold:
//! - An admin action that names a bucket is decided with the bucket's ARN and tags, and with its owner as
//!   `aws:ResourceAccount`. Only callers from the default account administer the buckets of other accounts.
//! - An action that exposes or writes objects without authorizing each object needs the S3 permission for all
//!   objects of the bucket.

use super::{RequestKeys, access_denied, policies};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::tags::Tags;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::Call;
use buckets_engine::api::{BucketDocument, BucketInfo};
use buckets_identity::Caller;
use buckets_policy::{
    Action, Decision, PolicyType, Reason, Resource, ResourceType, decide, decide_without_owner,
};
use std::rc::Rc;

/// The admin actions that the policy simulator and the list of permissions decide for a named bucket.
pub const ACTIONS_ON_BUCKETS: [Action; 13] = [
    Action::CancelBatchJob,
    Action::ConfigUpdate,
    Action::DataUsageInfo,
    Action::ForkBucket,
    Action::GetBucketQuota,
    Action::GetBucketTarget,
    Action::ListBatchJobs,
    Action::ListTier,
    Action::ManageSnapshots,
    Action::SetBucketQuota,
    Action::SetBucketTarget,
    Action::SetTier,
    Action::StartBatchJob,
];

impl Call<'_> {
    /// Returns the bucket `name` if the caller may perform the admin action `action` on it.
    pub async fn administered_bucket(&self, action: Action, name: &str) -> S3Result<Rc<BucketAccess>> {
        let found = self.bucket_access(name).await;
        let decision = match &found {
            Ok(bucket) => self.decide_admin(action, &bucket.info, &bucket.tags),
            Err(_) => self.decide_by_identity(action, Resource::Bucket(name)),
        };
        self.note_decision(decision.into());
        if decision.is_allowed() { found } else { Err(self.denied_on(action, name, &decision)) }
    }

    /// Fails with `AccessDenied` unless the caller belongs to the default account and may perform this admin
    /// action on the bucket. The bucket need not exist.
    pub async fn check_deployment_admin_on(&self, action: Action, name: &str) -> S3Result<()> {
        self.check_deployment_admin()?;
        match self.administered_bucket(action, name).await {
            Err(error) if error.code != Code::NoSuchBucket => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether the caller may perform this admin action on the bucket `name`, which need not exist. Listings
    /// use this to filter their entries.
    pub async fn is_admin_on(&self, action: Action, name: &str) -> S3Result<bool> {
        self.env.yield_if_needed().await;
        let decision = match self.store.cached_bucket(name) {
            Some(info) if !self.depends_on_tags(&info) => self.decide_admin(action, &info, &Tags::default()),
            Some(_) => match self.bucket_access(name).await {
                Ok(bucket) => self.decide_admin(action, &bucket.info, &bucket.tags),
                Err(error) if error.code == Code::NoSuchBucket => return Ok(false),
                Err(error) => return Err(error),
            },
            None => self.decide_by_identity(action, Resource::Bucket(name)),
        };
        Ok(decision.is_allowed())
    }

    /// Whether a decision by the caller's own policies needs the tags of `bucket`. Listings load the tags only
    /// then, because loading the documents of all buckets would evict the cached documents that requests need.
    fn depends_on_tags(&self, bucket: &BucketInfo) -> bool {
        bucket.document(BucketDocument::Tagging).is_some()
            && policies(self.caller.as_deref(), None).uses_bucket_tags()
    }

    /// Whether the caller's own policies allow the S3 action `action` on `bucket`, which belongs to the caller's
    /// account. The bucket's policy is not considered.
    pub(crate) async fn is_allowed_by_identity(&self, action: Action, bucket: &BucketInfo) -> S3Result<bool> {
        if !self.depends_on_tags(bucket) {
            return Ok(self.decide_admin(action, bucket, &Tags::default()).is_allowed());
        }
        match self.bucket_access(&bucket.name).await {
            Ok(bucket) => Ok(self.decide_admin(action, &bucket.info, &bucket.tags).is_allowed()),
            Err(error) if error.code == Code::NoSuchBucket => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Fails with `AccessDenied` unless the caller may perform this admin action on every bucket. Used for
    /// responses with totals over all buckets, because a bucket that the caller may not see cannot be
    /// filtered out of a total.
    pub async fn check_admin_on_all(&self, action: Action) -> S3Result<()> {
        for bucket in self.store.buckets().await? {
            if !self.is_admin_on(action, &bucket.name).await? {
                return Err(Code::AccessDenied.with_message(format!("This needs {action} for all buckets.")));
            }
        }
        Ok(())
    }

    pub(super) fn decide_admin(&self, action: Action, bucket: &BucketInfo, tags: &Tags) -> Decision {
        let caller = self.caller.as_deref();
        let keys = RequestKeys::new(self, None, None).in_bucket(bucket, tags);
        let request =
            self.request(caller, action, Resource::Bucket(&bucket.name), bucket.owner.as_str(), &keys);
        match self.check_deployment_admin() {
            Ok(()) => decide_without_owner(&request, &policies(caller, None)),
            Err(_) => decide(&request, &policies(caller, None)),
        }
    }

    /// Fails with `AccessDenied` unless the caller may perform this S3 action on every object of a bucket
    /// that the caller administers.
    pub fn check_all_objects(&self, action: Action, bucket: &BucketAccess) -> S3Result<()> {
        let decision = self.decide_on_whole(action, bucket);
        self.note_decision(decision.into());
        if decision.is_allowed() { Ok(()) } else { Err(self.denied_on(action, &bucket.info.name, &decision)) }
    }

    /// Fails with `AccessDenied` if a policy denies this S3 action on the bucket, or on any of its objects.
    /// No policy has to allow the action.
    pub fn refuse_if_denied_on(&self, action: Action, bucket: &BucketAccess) -> S3Result<()> {
        if self.decide_on_whole(action, bucket).is_refused() {
            self.check_all_objects(action, bucket)
        } else {
            Ok(())
        }
    }

    fn decide_on_whole(&self, action: Action, bucket: &BucketAccess) -> Decision {
        let caller = self.caller.as_deref();
        let is_of_owner = self.is_of_owner(&bucket.info);
        // Two root users are always allowed: the root user of the owning account could remove the bucket
        // policy anyway, and the root user of the default account can act as the owner's root user.
        if caller.is_some_and(Caller::is_unlimited_root)
            && (is_of_owner || self.check_deployment_admin().is_ok())
        {
            return Decision::Allowed { by: Reason::RootUser };
        }
        let name = &bucket.info.name;
        let keys =
            RequestKeys::new(self, None, None).for_action(action).in_bucket(&bucket.info, &bucket.tags);
        let resource = match action.resource_type() {
            ResourceType::Object => Resource::AllObjects(name),
            _ => Resource::Bucket(name),
        };
        let request = self.request(caller, action, resource, bucket.info.owner.as_str(), &keys);
        if self.is_restricted(bucket) {
            Decision::Denied { by: Reason::NoAllow(PolicyType::Resource) }
        } else {
            decide(&request, &policies(caller, bucket.policy.as_ref()))
        }
    }

    fn denied_on(&self, action: Action, bucket: &str, decision: &Decision) -> S3Error {
        let Some(caller) = &self.caller else { return Code::AccessDenied.into() };
        let objects = if action.resource_type() == ResourceType::Object { "/*" } else { "" };
        self.naming_proxy(access_denied(
            caller,
            action,
            &format!("\"arn:aws:s3:::{bucket}{objects}\""),
            decision,
        ))
    }
}
