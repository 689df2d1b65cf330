//! Enables and disables access keys, for all APIs that can do so.

use buckets_identity::{AccessKey, Edit, IdentityError, KeyChange};
use buckets_policy::{Action, Resource};
use buckets_s3_core::server::call::Call;

/// Enables or disables an access key for the sender of `call`, who must already be authorized to change the key.
///
/// The key's owner counts as an administrator only with `admin:UpdateServiceAccount`. The IAM action for access
/// keys is not enough, because policies commonly allow that action to every user for the user's own keys.
pub(super) fn set_disabled(
    call: &Call<'_>,
    edit: &mut Edit<'_>,
    access_key: &str,
    is_disabled: bool,
) -> Result<(), IdentityError> {
    let key: AccessKey = edit.access_key(access_key)?;
    let is_by_owner = call.caller.as_ref().is_some_and(|caller| caller.link_owner() == key.owner())
        && !call.decide_by_identity(Action::UpdateServiceAccount, Resource::Account).is_allowed();
    edit.change_key(
        access_key,
        KeyChange { is_disabled: Some(is_disabled), is_by_owner, ..KeyChange::default() },
    )
}
