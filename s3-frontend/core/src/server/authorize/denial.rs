//! The errors that tell a caller why a request is denied.

use super::{Subject, policies};
use crate::protocol::s3::error::{Cause, Code, S3Error};
use crate::server::call::Call;
use buckets_identity::Caller;
use buckets_policy::{Action, Decision, Reason, ResourceType};

impl Call<'_> {
    /// Builds the `AccessDenied` error. As at AWS, the message includes the reason, unless the caller is
    /// anonymous or the bucket belongs to another account.
    pub(crate) fn denied(&self, action: Action, subject: Subject<'_>, decision: &Decision) -> S3Error {
        let owner = self.store.cached_bucket(subject.bucket).map(|bucket| bucket.owner);
        let is_of_owner =
            |caller: &&Caller| owner.is_none_or(|owner| owner.as_str() == caller.identity.account);
        let Some(caller) = self.caller.as_deref().filter(is_of_owner) else {
            return self.naming_proxy(self.denied_to_outsider(subject.bucket, Code::AccessDenied));
        };
        let resource = match (action.resource_type(), subject) {
            (ResourceType::Object, Subject { bucket, key, .. }) => format!("arn:aws:s3:::{bucket}/{key}"),
            (ResourceType::Bucket, Subject { bucket, .. }) => format!("arn:aws:s3:::{bucket}"),
            (ResourceType::Account, _) => "*".to_owned(),
        };
        self.naming_proxy(access_denied(caller, action, &format!("\"{resource}\""), decision))
    }

    /// Builds the error with `code` for a caller who is not in the account that owns `bucket`. The root user of the
    /// default account sees all accounts anyway, so that user is told the reason and the way on. Nobody else is told
    /// anything.
    pub(crate) fn denied_to_outsider(&self, bucket: &str, code: Code) -> S3Error {
        let is_operator = self.caller.as_deref().is_some_and(Caller::is_unlimited_root)
            && self.check_deployment_admin().is_ok();
        let owner =
            if is_operator { self.store.cached_bucket(bucket).map(|bucket| bucket.owner) } else { None };
        let Some(owner) = owner.filter(|owner| *owner != self.account()) else { return code.into() };
        let name = &self.access.callers.account(owner).name;
        let message = format!(
            "The bucket {bucket} belongs to the account {name} ({owner}), and root's keys are of the default account. \
             Send the request with a key of {name}, which `bucketsctl key add --account {name}` creates. A batch job \
             cannot use that key, and needs a bucket policy that allows the default account"
        );
        code.with_message(message).caused_by(Cause::DeniedUnlikeMinio)
    }

    /// Adds to the message of a denial that the request came through a proxy that is not trusted, if a policy
    /// tests the client's address or whether the client uses TLS.
    pub(super) fn naming_proxy(&self, error: S3Error) -> S3Error {
        let Some(proxy) = self.context.untrusted_proxy else { return error };
        let bucket = self.decisions.bucket_seen.borrow();
        let of_bucket = bucket.as_ref().and_then(|bucket| bucket.policy.as_ref());
        if !policies(self.caller.as_deref(), of_bucket).test_connection() {
            return error;
        }
        let advice = format!(
            "A policy tests aws:SourceIp or aws:SecureTransport, and the request was forwarded by {}, which is not in \
             the server's trusted_proxies.",
            proxy.to_canonical()
        );
        let message = if error.cause.is_some() { format!("{}. {advice}", error.message) } else { advice };
        Code::AccessDenied.with_message(message).caused_by(Cause::DeniedUnlikeMinio)
    }
}

/// Builds the `AccessDenied` error for `action`, with a message that explains the denial.
pub fn access_denied(caller: &Caller, action: Action, resource: &str, decision: &Decision) -> S3Error {
    let is_explicit = matches!(decision, Decision::Denied { by: Reason::Statement(_) });
    let why = if is_explicit { "with an explicit deny in" } else { "because" };
    let who = &caller.identity.arn;
    let reason = caller.explain(decision);
    let message =
        format!("User: {who} is not authorized to perform: {action} on resource: {resource} {why} {reason}");
    let is_unlike_minio = action == Action::DeleteObjectVersion && !is_explicit;
    let cause = if is_unlike_minio { Cause::DeniedUnlikeMinio } else { Cause::Denied };
    Code::AccessDenied.with_message(message).caused_by(cause)
}
