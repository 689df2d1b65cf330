//! Authorization of lasting links, when they are created and at each use.
//!
//! What must hold:
//! - A link is allowed only what its creator is allowed now, and only to read or list the current objects to which
//!   the link leads.
//! - A denial of `buckets:CreateLink` ends a link. A link to a folder, and a link for more than seven days, also
//!   end when no policy allows that action any more.
//! - A link that shares one content is compared with the very object that the response describes.
//! - A bucket that blocks public policies has no links.

use super::Subject;
use crate::protocol::s3::error::{Code, S3Result};
use crate::server::access::bucket::BucketAccess;
use crate::server::call::{Call, Decided};
use buckets_engine::api::{ObjectHeaders, ObjectInfo};
use buckets_identity::LinkScope;
use buckets_identity::link::is_folder;
use buckets_policy::{Action, Decision, PolicyType, Reason};

impl Call<'_> {
    /// Returns the link through which the request came, if any.
    pub(crate) fn link(&self) -> Option<&LinkScope> {
        self.caller.as_ref()?.link.as_deref()
    }

    /// Whether the request came through a link that shares other content than that of `found`.
    pub fn has_link_to_other_content(&self, found: &ObjectInfo) -> bool {
        let content = self.link().and_then(|link| link.content.as_ref());
        content.is_some_and(|content| !content.matches(&found.etag, found.modified_unix_ms))
    }

    /// Fails unless the caller may link the object or folder `key`. `needs_grant` is true if a policy has to allow
    /// `buckets:CreateLink`. Returns whether a policy allows that action.
    pub async fn check_may_link(
        &self,
        bucket: &BucketAccess,
        key: &str,
        needs_grant: bool,
    ) -> S3Result<bool> {
        let subject = Subject { bucket: &bucket.info.name, key, version: None, is_new: false };
        if is_folder(key) {
            self.may_list_key(subject).await?;
        } else {
            self.check(Action::GetObject, subject).await?;
        }
        if self.blocks_links(bucket) {
            let message = "The bucket or its account blocks public access, so the bucket cannot have links.";
            return Err(Code::AccessDenied.with_message(message));
        }
        let decided = self.decide_linking(bucket, subject).await?;
        if !permits_link(&decided, needs_grant) {
            self.note_decision(decided);
            return Err(self.denied(Action::CreateLink, subject, &decided.decision));
        }
        if let Some((source, denial)) = self.link_denial_in_source(bucket, subject).await? {
            self.note_decision(denial);
            let subject = Subject { bucket: &source.info.name, ..subject };
            return Err(self.denied(Action::CreateLink, subject, &denial.decision));
        }
        Ok(decided.decision.is_allowed())
    }

    /// Decides whether a request through `link` may perform `action` on `subject`.
    pub(super) async fn decide_for_link(
        &self,
        link: &LinkScope,
        bucket: &BucketAccess,
        action: Action,
        subject: Subject<'_>,
    ) -> S3Result<Decided> {
        let key = match action {
            Action::GetObject => Some(subject.key),
            Action::ListBucket if link.is_folder() => {
                self.new_values.listed_key.as_deref().or(self.query("prefix"))
            }
            _ => None,
        };
        let is_reachable = subject.version.is_none()
            && self.decided_snapshot().is_none()
            && *bucket.info.id.as_bytes() == link.bucket_id
            && !self.blocks_links(bucket);
        let Some(key) = key.filter(|key| is_reachable && link.covers(key)) else {
            return Ok(Decision::Denied { by: Reason::NoAllow(PolicyType::Session) }.into());
        };
        let linking = self.decide_linking(bucket, Subject { key, ..subject }).await?;
        if !permits_link(&linking, link.needs_grant) {
            return Ok(linking);
        }
        if let Some((_, denial)) = self.link_denial_in_source(bucket, Subject { key, ..subject }).await? {
            return Ok(denial);
        }
        self.decide_on_one(bucket, action, subject).await
    }

    /// Decides `buckets:CreateLink` for an object or a folder.
    pub(super) async fn decide_linking(
        &self,
        bucket: &BucketAccess,
        subject: Subject<'_>,
    ) -> S3Result<Decided> {
        // A folder has neither tags nor an access control list.
        let of_folder = ObjectHeaders::new();
        let found = if is_folder(subject.key) { self.found.or(Some(&of_folder)) } else { self.found };
        let call = Call { caller: self.caller.clone(), found, ..*self };
        call.decide_on_one(bucket, Action::CreateLink, subject).await
    }

    pub(super) fn blocks_links(&self, bucket: &BucketAccess) -> bool {
        let block = self.public_access_block(bucket);
        block.block_public_policy || block.restrict_public_buckets
    }
}

/// Whether a decision on `buckets:CreateLink` permits a link.
pub(super) fn permits_link(linking: &Decided, needs_grant: bool) -> bool {
    if needs_grant { linking.decision.is_allowed() } else { !linking.decision.is_refused() }
}
