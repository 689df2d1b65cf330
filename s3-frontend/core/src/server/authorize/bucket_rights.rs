//! The permissions from which the console decides which actions to offer in a bucket, and whether to mark the
//! bucket as public.
//!
//! What must hold: this module authorizes no request, and hides no action that a policy may allow.

use super::{RequestKeys, Subject, policies};
use crate::protocol::s3::error::S3Result;
use crate::server::access::acl::Acl;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::Call;
use buckets_admin_api::{BucketRights, PublicAccess};
use buckets_policy::{Action, Document, Resource};

impl Call<'_> {
    /// Returns what the caller may do with the keys that begin with `prefix`. If the caller may know it, the
    /// result also includes what public access the bucket allows.
    pub async fn bucket_rights(&self, name: &str, prefix: &str) -> S3Result<BucketRights> {
        let bucket = self.bucket_access(name).await?;
        let mut rights = BucketRights {
            may_upload: self.may_below(Action::PutObject, &bucket, prefix).await?,
            may_delete: self.may_below(Action::DeleteObject, &bucket, prefix).await?
                || self.may_below(Action::DeleteObjectVersion, &bucket, prefix).await?,
            ..BucketRights::default()
        };
        let whole = Subject { bucket: name, key: "", version: None, is_new: false };
        let may_know =
            self.decide(&bucket, Action::GetBucketPolicyStatus, whole).await?.decision.is_allowed()
                || self.decide_admin(Action::DataUsageInfo, &bucket.info, &bucket.tags).is_allowed();
        rights.public = may_know.then(|| self.public_access(&bucket));
        let may_read_cors = self.decide(&bucket, Action::GetBucketCORS, whole).await?.decision.is_allowed();
        rights.default_origins = may_read_cors.then(|| self.options.minio.cors_origins.clone());
        Ok(rights)
    }

    /// Whether the bucket's policy may let somebody without a key read an object that begins with `prefix`.
    pub fn may_be_public_below(&self, bucket: &BucketAccess, prefix: &str) -> bool {
        let stranger = self.as_sent_by(None);
        let may = |action| stranger.policies_may_allow_below(action, bucket, prefix);
        !stranger.is_restricted(bucket) && (may(Action::GetObject) || may(Action::GetObjectVersion))
    }

    /// Returns false only if the caller may perform `action` on no key that begins with `prefix`.
    pub async fn may_below(&self, action: Action, bucket: &BucketAccess, prefix: &str) -> S3Result<bool> {
        let name = bucket.info.name.as_str();
        // Tries a full decision on a sample key first, because root users and ACLs give access without any
        // policy.
        let key = format!("{prefix}any-object");
        let subject = Subject { bucket: name, key: &key, version: None, is_new: true };
        if self.decide(bucket, action, subject).await?.decision.is_allowed() {
            return Ok(true);
        }
        Ok(self.policies_may_allow_below(action, bucket, prefix))
    }

    fn policies_may_allow_below(&self, action: Action, bucket: &BucketAccess, prefix: &str) -> bool {
        let name = bucket.info.name.as_str();
        let caller = self.caller.as_deref();
        let keys =
            RequestKeys::new(self, None, None).for_action(action).in_bucket(&bucket.info, &bucket.tags);
        let resource = Resource::Object { bucket: name, key: prefix };
        let request = self.request(caller, action, resource, bucket.info.owner.as_str(), &keys);
        policies(caller, bucket.policy.as_ref()).may_allow_below(&request)
    }

    fn public_access(&self, bucket: &BucketAccess) -> PublicAccess {
        let block = self.public_access_block(bucket);
        let policy = if block.restrict_public_buckets { None } else { bucket.policy.as_ref() };
        let acl = if bucket.has_acls() && !block.ignore_public_acls { bucket.acl.as_ref() } else { None };
        if policy.is_some_and(Document::is_public_for_changes) || acl.is_some_and(Acl::is_public_for_changes)
        {
            PublicAccess::Write
        } else if policy.is_some_and(Document::is_public) || acl.is_some_and(Acl::is_public) {
            PublicAccess::Read
        } else {
            PublicAccess::None
        }
    }
}
