//! The effects of `compatibility = "minio"` on policies and authorization.
//!
//! What must hold:
//! - The setting selects how a policy is interpreted at the time it is stored. It never changes the meaning
//!   of a stored policy. Only MinIO's own API extends a policy; every other way of saving gives it the meaning
//!   that it has at AWS.
//! - In authorization, the setting only waives permissions that MinIO does not require. If a statement
//!   explicitly denies a permission that a write needs, that permission is never waived.
//!
//! Therefore, switching the setting off never allows a request that was denied before.

use super::Subject;
use crate::protocol::s3::object_headers::{is_replica, write_offset};
use crate::protocol::s3::route::Operation;
use crate::server::call::Call;
use crate::server::options::Compatibility;
use buckets_identity::{Caller, IdentityError};
use buckets_policy::{Action, BUILTIN_POLICIES, Document, PolicyKind, minio};
use std::borrow::Cow;
use std::sync::Arc;

const READ_VERSIONS: &str =
    r#"{"Statement": {"Effect": "Allow", "Action": "s3:GetObjectVersion", "Resource": "*"}}"#;

impl Call<'_> {
    pub fn is_minio_compatible(&self) -> bool {
        self.options.compatibility == Compatibility::Minio
    }

    /// Whether the request transfers a policy in its stored form, without translation. `bucketsctl` uses this
    /// to move bucket policies between deployments, whose `compatibility` settings may differ.
    pub(crate) fn wants_stored_policy(&self) -> bool {
        self.header("x-buckets-policy-form") == Some("stored")
    }

    /// Returns the text to validate and store for a policy that has the meaning of AWS. In MinIO
    /// compatibility mode, MinIO's loose syntax is accepted.
    pub fn policy_to_store<'t>(
        &self,
        text: &'t str,
        kind: PolicyKind<'_>,
    ) -> Result<Cow<'t, str>, IdentityError> {
        Ok(if self.reads_policies_of_minio() { minio::normalize(text, kind)? } else { text.into() })
    }

    /// Returns the text to validate and store for a policy that MinIO's admin API has received. In MinIO
    /// compatibility mode, the policy is translated.
    pub fn minio_policy_to_store<'t>(
        &self,
        text: &'t str,
        kind: PolicyKind<'_>,
    ) -> Result<Cow<'t, str>, IdentityError> {
        Ok(if self.reads_policies_of_minio() { minio::translate(text, kind)? } else { text.into() })
    }

    fn reads_policies_of_minio(&self) -> bool {
        self.is_minio_compatible() && !self.wants_stored_policy()
    }

    /// Returns a stored policy as its author wrote it, unless the request asks for the stored form.
    pub fn policy_as_written(&self, stored: &str, kind: PolicyKind<'_>) -> String {
        if self.wants_stored_policy() {
            stored.to_owned()
        } else {
            minio::original(stored, kind).into_owned()
        }
    }

    /// Like [`Call::policy_as_written`], but in MinIO's notation in MinIO compatibility mode. Terraform's
    /// provider for MinIO compares what it reads with that notation.
    pub fn policy_to_show(&self, stored: &str, kind: PolicyKind<'_>) -> String {
        if self.reads_policies_of_minio() {
            minio::as_minio_returns(stored, kind)
        } else {
            self.policy_as_written(stored, kind)
        }
    }

    /// Whether `action` is an additional permission of a write that MinIO does not require, and is therefore
    /// waived in MinIO compatibility mode.
    pub(super) fn is_waived(&self, action: Action, subject: Subject<'_>) -> bool {
        let is_waived = match (action, self.operation) {
            // A replication request needs `s3:ReplicateTags` anyway. The replication policy that MinIO
            // publishes contains no other action for tags.
            (Action::PutObjectTagging | Action::PutObjectVersionTagging, Operation::PutObjectTagging) => {
                is_replica(self.head)
            }
            (Action::PutObjectTagging, _) => subject.is_new,
            (Action::GetObjectTagging | Action::GetObjectVersionTagging, Operation::CopyObject) => true,
            // Waives the read permission that `If-Match` needs. Appends still need it, because MinIO has no
            // appends.
            (Action::GetObject, Operation::PutObject | Operation::CompleteMultipartUpload) => {
                self.header("if-none-match").is_none() && matches!(write_offset(self.head), Ok(None))
            }
            _ => false,
        };
        is_waived && self.is_minio_compatible()
    }

    /// Returns the caller with a further policy that allows reading versions, if the caller has the built-in
    /// policy `readonly` in MinIO compatibility mode. Built-in policies are not translated, and `readonly` is
    /// the only one whose meaning differs at MinIO.
    pub(super) fn as_reader_of_versions(&self) -> Option<Caller> {
        let caller = self.caller.as_deref()?;
        let is_readonly = |policy: &Arc<Document>| BUILTIN_POLICIES.contains(&("readonly", policy.text()));
        if !self.is_minio_compatible() || !caller.policies(None).identity.iter().any(is_readonly) {
            return None;
        }
        let mut reader = caller.clone();
        reader.add_policy(READ_VERSIONS, "policy readonly").ok()?;
        Some(reader)
    }
}
