//! Enables, disables and removes access keys, for all APIs that can do so. The sender must already be authorized
//! to change the key.
//!
//! What must hold: only an administrator undoes an administrator's disabling. So the owner cannot remove such a
//! key either, because the owner could then create a key with the same name and secret.

use buckets_identity::{AccessKey, Edit, IdentityError, KeyChange, Problem};
use buckets_policy::{Action, Resource};
use buckets_s3_core::server::call::Call;

/// Whether the sender owns `key`, and is not allowed the admin action `action`. The IAM actions for access keys
/// make no administrator, because policies commonly allow them to every user for the user's own keys.
fn is_only_owner(call: &Call<'_>, key: &AccessKey, action: Action) -> bool {
    call.caller.as_ref().is_some_and(|caller| caller.link_owner() == key.owner())
        && !call.decide_by_identity(action, Resource::Account).is_allowed()
}

pub(super) fn set_disabled(
    call: &Call<'_>,
    edit: &mut Edit<'_>,
    access_key: &str,
    is_disabled: bool,
) -> Result<(), IdentityError> {
    let is_by_owner = is_only_owner(call, &edit.access_key(access_key)?, Action::UpdateServiceAccount);
    edit.change_key(
        access_key,
        KeyChange { is_disabled: Some(is_disabled), is_by_owner, ..KeyChange::default() },
    )
}

pub(super) fn remove(call: &Call<'_>, edit: &mut Edit<'_>, access_key: &str) -> Result<(), IdentityError> {
    let key = edit.access_key(access_key)?;
    if key.is_disabled_by_administrator() && is_only_owner(call, &key, Action::RemoveServiceAccount) {
        let message = format!(
            "An administrator has disabled the access key {access_key}, so only an administrator can remove it."
        );
        return Err(IdentityError { problem: Problem::AccessDenied, message });
    }
    edit.delete_key(access_key)
}
