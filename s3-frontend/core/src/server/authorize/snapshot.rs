//! Decides a read from a snapshot.
//!
//! What must hold:
//! - A snapshot is old versions. Reading one needs the rights to versions, and is never open to unsigned
//!   requests or other accounts.
//! - Tags and access control lists in a snapshot cannot be changed, so access could never be revoked if only
//!   they counted. A read must therefore also be allowed with the tags and ACL of the key's current object,
//!   and with the tags and ACL that the snapshot's version has in the live bucket.

use super::{Subject, head_if_present, is_about_existing_object, stored_acl};
use crate::protocol::s3::error::S3Result;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::{Call, Decided};
use buckets_engine::api::ObjectHeaders;
use buckets_policy::{Action, Decision, PolicyType, Reason};

/// Returns the action that must be allowed for a request that performs `action` in a snapshot.
pub(super) fn needed_for(action: Action) -> Action {
    match action {
        Action::GetObject => Action::GetObjectVersion,
        Action::GetObjectAcl => Action::GetObjectVersionAcl,
        Action::GetObjectAnnotation => Action::GetObjectVersionAnnotation,
        Action::GetObjectAttributes => Action::GetObjectVersionAttributes,
        Action::GetObjectTagging => Action::GetObjectVersionTagging,
        Action::ListBucket => Action::ListBucketVersions,
        Action::ListObjectAnnotations => Action::ListObjectVersionAnnotations,
        other => other,
    }
}

impl Call<'_> {
    /// Decides whether the caller may perform `action` on `subject` in the snapshot with this `epoch`.
    pub(super) async fn decide_in_snapshot(
        &self,
        bucket: &BucketAccess,
        action: Action,
        subject: Subject<'_>,
        epoch: u64,
    ) -> S3Result<Decided> {
        if !self.is_of_owner(&bucket.info) {
            return Ok(Decision::Denied { by: Reason::NoAllow(PolicyType::Resource) }.into());
        }
        let decided = self.decide_as_version(bucket, action, subject).await?;
        if decided.decision.is_allowed()
            && is_about_existing_object(action, subject.is_new)
            && self.depends_on_objects(bucket)
        {
            for headers in &self.live_headers(bucket, subject, epoch).await? {
                let of_live = self.about(headers).decide_as_version(bucket, action, subject).await?;
                if !of_live.decision.is_allowed() {
                    return Ok(of_live);
                }
            }
        }
        Ok(decided)
    }

    /// Decides the counterpart of `action` for versions. A denial of `action` itself also applies.
    async fn decide_as_version(
        &self,
        bucket: &BucketAccess,
        action: Action,
        subject: Subject<'_>,
    ) -> S3Result<Decided> {
        let decided = self.decide_on_object(bucket, action, subject).await?;
        let needed = needed_for(action);
        if needed == action || decided.decision.is_refused() {
            return Ok(decided);
        }
        self.decide_on_object(bucket, needed, subject).await
    }

    async fn live_headers(
        &self,
        bucket: &BucketAccess,
        subject: Subject<'_>,
        epoch: u64,
    ) -> S3Result<Vec<ObjectHeaders>> {
        let store = self.store.only(bucket.info.id);
        let mut live = Vec::from_iter(head_if_present(&store, Subject { version: None, ..subject }).await?);
        let past = head_if_present(&store.clone().at(Some(epoch)), subject).await?;
        let version = past.as_ref().and_then(|past| past.version);
        if version.is_some() && live.iter().all(|current| current.version != version) {
            live.extend(head_if_present(&store, Subject { version, ..subject }).await?);
        }
        let mut live: Vec<ObjectHeaders> = live.into_iter().map(|object| object.headers).collect();
        let past_owner = owner_of(bucket, &past.map(|past| past.headers).unwrap_or_default());
        // Live objects with a different owner are ignored: an account that overwrites a key must not keep the
        // bucket's owner from restoring the old object.
        live.retain(|headers| owner_of(bucket, headers) == past_owner);
        Ok(live)
    }
}

/// The account that owns an object.
fn owner_of(bucket: &BucketAccess, headers: &ObjectHeaders) -> String {
    match stored_acl(headers) {
        Some(acl) if bucket.has_acls() => acl.owner.as_str().to_owned(),
        _ => bucket.info.owner.as_str().to_owned(),
    }
}
