//! Whose access keys a request is about. At MinIO, a user's name is its access key.

use super::answer::MinioResult;
use buckets_identity::{Caller, DEFAULT_ACCOUNT};
use buckets_policy::{Action, IdentityKind};
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;

/// Who has an access key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    /// The root user of the account.
    Root,
    /// The user of this name.
    User(String),
}

impl Owner {
    /// The sender; `None` for roles and for people of an identity provider, who have no lasting access keys.
    pub(super) fn sender(call: &Call<'_>) -> Option<Owner> {
        let identity = &call.caller.as_ref()?.identity;
        match (identity.kind, &identity.user_name) {
            (IdentityKind::Root, _) => Some(Owner::Root),
            (IdentityKind::User, Some(name)) => Some(Owner::User(name.clone())),
            _ => None,
        }
    }

    /// The owner that a client names. The root user has the name of its access key.
    pub(super) fn named(call: &Call<'_>, name: &str) -> Owner {
        let is_sender = call.caller.as_ref().is_some_and(|caller| caller.access_key == name);
        match Owner::sender(call) {
            Some(Owner::Root) if is_sender => Owner::Root,
            _ if name == root_name(call) => Owner::Root,
            _ => Owner::User(name.to_owned()),
        }
    }

    pub(super) fn name(&self, call: &Call<'_>) -> String {
        match self {
            Owner::Root => root_name(call),
            Owner::User(name) => name.clone(),
        }
    }

    pub(super) fn user(&self) -> Option<&str> {
        match self {
            Owner::Root => None,
            Owner::User(name) => Some(name),
        }
    }

    /// Fails unless the sender may see these access keys. Their own people see without a permission, unless a policy denies it.
    pub(super) fn check_read(&self, call: &Call<'_>, action: Action) -> MinioResult<()> {
        match &call.caller {
            Some(caller) if self.is_sender_without_limits(call, caller) => Ok(call.refuse_if_denied(action)?),
            _ => Ok(call.check_admin(action)?),
        }
    }

    /// Fails unless the sender may change these access keys. Only the root user changes its own: whoever has one of them may do everything.
    pub(super) fn check_change(&self, call: &Call<'_>, action: Action) -> MinioResult<()> {
        let is_root = call.caller.as_ref().is_some_and(|caller| caller.is_unlimited_root());
        if *self == Owner::Root && !is_root {
            let message = "Only the root user can change the access keys of the root user.";
            return Err(Code::AccessDenied.with_message(message).into());
        }
        self.check_read(call, action)
    }

    /// An access key that is limited to a part of what its user may do must not create one that is not.
    fn is_sender_without_limits(&self, call: &Call<'_>, caller: &Caller) -> bool {
        Owner::sender(call).as_ref() == Some(self) && !caller.is_limited()
    }
}

/// The access key of the configuration belongs to the default account. The root users of others are named like their account.
fn root_name(call: &Call<'_>) -> String {
    let account = call.account();
    match account.as_str() {
        DEFAULT_ACCOUNT => call.options.root_key.load().access_key.clone(),
        account => account.to_owned(),
    }
}
