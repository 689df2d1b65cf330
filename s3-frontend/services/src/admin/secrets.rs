//! The part of the admin API that is about the secrets and master keys of the deployment.

use super::{AdminResult, check_deployment};
use crate::admin::identity_change::change;
use crate::replication::stored_targets::StoredTarget;
use buckets_admin_api::{DeploymentKeyInfo, RenewedSecrets, ReplacedDeploymentKey};
use buckets_engine::api::{DeploymentKeyStatus, ReplacedKey};
use buckets_identity::keys_to_renew;
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;

/// Access keys that are changed at a time.
const KEYS_PER_CHANGE: usize = 500;

/// Encrypts what is stored with the deployment's current secret.
pub(super) async fn renew_secrets(call: &Call<'_>) -> AdminResult<RenewedSecrets> {
    check_deployment(call, Action::KMSCreateKey)?;
    let renew = |name: &str, sealed: &[u8]| call.store.renew_secret(name, sealed);
    call.store.check_same_secret().await?;
    call.store.add_master_keys().await?;
    change(call, |edit| edit.renew_session_secret(|name, sealed| renew(name, sealed).is_none())).await?;
    let outdated = keys_to_renew(&call.access.callers.records(), &renew);
    for keys in outdated.chunks(KEYS_PER_CHANGE) {
        change(call, |edit| keys.iter().try_for_each(|key| edit.renew_key(key, &renew))).await?;
    }
    call.store.renew_remote_keys().await?;
    StoredTarget::renew_all(call).await?;
    let renewed = RenewedSecrets { access_keys: outdated.len() };
    tracing::info!(by = call.caller_name(), keys = renewed.access_keys, "stored secrets were re-encrypted");
    Ok(renewed)
}

/// Removes the master keys that are not in use any more.
pub(super) async fn drop_former_master_keys(call: &Call<'_>) -> AdminResult<()> {
    check_deployment(call, Action::KMSCreateKey)?;
    call.store.drop_former_master_keys().await?;
    tracing::info!(by = call.caller_name(), "the old master keys were removed");
    Ok(())
}

/// Replaces the key that encrypts the data keys of new objects.
pub(super) async fn replace_deployment_key(call: &Call<'_>) -> AdminResult<ReplacedDeploymentKey> {
    check_deployment(call, Action::KMSCreateKey)?;
    let ReplacedKey { key, late_nodes } = call.store.replace_deployment_key().await?;
    let DeploymentKeyStatus { number, replaced_unix_ms, master_keys } = key;
    tracing::info!(by = call.caller_name(), number, "the deployment's key was replaced");
    Ok(ReplacedDeploymentKey { key: DeploymentKeyInfo { number, replaced_unix_ms, master_keys }, late_nodes })
}
