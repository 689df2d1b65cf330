//! The part of the admin API that is about the secrets and master keys of the deployment.

use super::{AdminResult, Refused, check_deployment, declared, stored_secrets};
use crate::admin::identity_change::{change, with_newest_records};
use crate::notification_targets;
use crate::replication::stored_targets::StoredTarget;
use buckets_admin_api::{
    Concern, DeploymentKeyInfo, RenewedSecrets, ReplacedDeploymentKey, Severity, StoredSecret,
};
use buckets_engine::api::{DeploymentKeyStatus, ObjectError, ReplacedKey, SealState, SecretState};
use buckets_identity::sites::sealed_secret;
use buckets_identity::{access_key_record, keys_to_renew, links_to_renew};
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;

/// The number of access keys that are re-encrypted in one change of identity records.
const KEYS_PER_CHANGE: usize = 500;
/// The number of links that are re-encrypted in one change. A link can contain a session token.
const LINKS_PER_CHANGE: usize = 100;
/// The number of secrets that an error message names.
const NAMED_MAX: usize = 5;
/// The format level from which the deployment key can encrypt the stored secrets.
const LEVEL_OF_KEYED_SEAL: u16 = 13;
/// The number of access keys that `bucketsctl info` tries to decrypt. Losing the deployment's secret affects
/// all keys that existed at the time, so a sample is enough to detect the loss.
const KEYS_TRIED_MAX: usize = 200;

/// Returns `call` with its caller reloaded from the newest records. Fails unless the caller may change the
/// deployment's encryption keys.
async fn authorized<'a>(call: &Call<'a>) -> AdminResult<Call<'a>> {
    let call = with_newest_records::<Refused>(call).await?;
    check_deployment(&call, Action::KMSCreateKey)?;
    Ok(call)
}

pub(super) async fn must_replace_secret(call: &Call<'_>) -> AdminResult<bool> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(concern_of_secret(call).is_some())
}

/// Fails if encryption is refused because the master key lies in a data folder.
pub(super) async fn check_stored_key(call: &Call<'_>) -> AdminResult<()> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(call.store.check_stored_key()?)
}

/// Returns whether [`renew_secrets`] would move the stored secrets to the deployment key, once the format level
/// allows that. Fails if the move is due, but impossible now.
pub(super) async fn must_renew_secrets(call: &Call<'_>) -> AdminResult<bool> {
    check_deployment(call, Action::ServerInfo)?;
    if call.store.is_seal_switch_due().await? {
        check_none_is_lost(call).await?;
        return Ok(true);
    }
    Ok(call.store.seal_state() == SealState::Unfinished)
}

/// Re-encrypts the stored secrets with the deployment's current secret, or with the deployment key if that
/// protects them better. An outdated key for session tokens is replaced instead.
pub(super) async fn renew_secrets(call: &Call<'_>) -> AdminResult<RenewedSecrets> {
    let call = &authorized(call).await?;
    call.store.check_same_secret().await?;
    let switches = call.store.topology().level >= LEVEL_OF_KEYED_SEAL && must_renew_secrets(call).await?;
    call.store.check_seal()?;
    call.store.add_master_keys().await?;
    encrypt_again(call, switches).await
}

/// Fails if a secret cannot be decrypted. Before the switch to the deployment key, the right cluster file would
/// bring that secret back, and afterwards nothing would.
async fn check_none_is_lost(call: &Call<'_>) -> Result<(), ObjectError> {
    let lost = stored_secrets::lost(call).await;
    if lost.is_empty() {
        return Ok(());
    }
    Err(ObjectError::Conflict(format!(
        "the stored secrets cannot be encrypted with the master key yet, because some cannot be decrypted ({}): put back the secret of \
         the cluster file that they were stored with, or replace those that `bucketsctl access secrets` lists",
        name_some(&lost)
    )))
}

fn name_some(secrets: &[StoredSecret]) -> String {
    let names = secrets.iter().take(NAMED_MAX).map(|secret| format!("{} {}", secret.kind, secret.name));
    Vec::from_iter(names.chain((secrets.len() > NAMED_MAX).then(|| "and others".to_owned()))).join(", ")
}

/// Replaces the secret in the cluster files of all nodes. A replacement that was interrupted is finished first.
pub(super) async fn replace_secret(call: &Call<'_>) -> AdminResult<RenewedSecrets> {
    loop {
        let switched = authorized(call).await?.store.switch_secret().await?;
        let is_resumed = switched.is_resumed;
        // The records are fetched again, because the nodes have stored keys with the former secret until now.
        let newest = &authorized(call).await?;
        let renewed = encrypt_again(newest, false).await?;
        if renewed.is_protected {
            // The key for session tokens does not depend on the secret then, so it has not been replaced.
            change(newest, |edit| edit.create_session_secret(true)).await?;
        }
        call.store.drop_former_secret(switched).await?;
        if !is_resumed {
            tracing::info!(by = call.caller_name(), "the deployment's secret was replaced");
            return Ok(renewed);
        }
    }
}

/// Re-encrypts all stored secrets with the current key. If `switches` is true, that key becomes the deployment
/// key.
async fn encrypt_again(call: &Call<'_>, switches: bool) -> AdminResult<RenewedSecrets> {
    let pass = call.store.begin_seal_pass(switches).await?;
    let sealer = &call.store.sealer().await;
    sealer.check()?;
    let renew = |name: &str, sealed: &[u8]| sealer.renew(name, sealed);
    change(call, |edit| edit.renew_session_secret(|name, sealed| renew(name, sealed).is_none())).await?;
    let outdated = keys_to_renew(&call.access.callers.records(), &renew);
    for keys in outdated.chunks(KEYS_PER_CHANGE) {
        change(call, |edit| keys.iter().try_for_each(|key| edit.renew_key(key, &renew))).await?;
    }
    for links in links_to_renew(&call.access.callers.records(), &renew).chunks(LINKS_PER_CHANGE) {
        change(call, |edit| links.iter().try_for_each(|name| edit.renew_link(name, &renew))).await?;
    }
    call.store.renew_remote_keys().await?;
    declared::renew_key(call, sealer).await?;
    StoredTarget::renew_all(call, sealer).await?;
    notification_targets::stored::StoredTarget::renew_all(call, sealer).await?;
    if let Some(pass) = pass {
        let left = stored_secrets::outdated(call).await;
        if !left.is_empty() {
            let left = name_some(&left);
            let why = format!("some secrets still use a former key ({left}): run `bucketsctl secret renew`");
            return Err(ObjectError::Conflict(why).into());
        }
        call.store.finish_seal_pass(pass).await?;
    }
    let renewed = RenewedSecrets { access_keys: outdated.len(), is_protected: is_protected(call) };
    tracing::info!(by = call.caller_name(), keys = renewed.access_keys, "stored secrets were re-encrypted");
    Ok(renewed)
}

/// Whether the deployment key encrypts new secrets.
fn is_protected(call: &Call<'_>) -> bool {
    matches!(call.store.seal_state(), SealState::UnderKey | SealState::Unfinished)
}

/// Removes the copies of the deployment key that were encrypted with master keys that this node does not
/// have.
pub(super) async fn drop_former_master_keys(call: &Call<'_>) -> AdminResult<()> {
    let call = &authorized(call).await?;
    call.store.drop_former_master_keys().await?;
    tracing::info!(by = call.caller_name(), "the old master keys were removed");
    Ok(())
}

/// Replaces the key that encrypts the data keys of new objects.
pub(super) async fn replace_deployment_key(call: &Call<'_>) -> AdminResult<ReplacedDeploymentKey> {
    let call = &authorized(call).await?;
    let replaced = call.store.replace_deployment_key().await?;
    tracing::info!(
        by = call.caller_name(),
        number = replaced.key.number,
        "the deployment's key was replaced"
    );
    follow_new_key(call, replaced).await
}

/// Replaces the deployment key with a key that the master keys in the data folders do not decrypt, and then
/// deletes the files of those master keys.
pub(super) async fn retire_stored_keys(call: &Call<'_>) -> AdminResult<ReplacedDeploymentKey> {
    let call = &authorized(call).await?;
    let replaced = call.store.retire_stored_keys().await?;
    tracing::info!(
        by = call.caller_name(),
        number = replaced.key.number,
        "the stored master key was retired"
    );
    call.node_admin.remove_stored_keys().await?;
    follow_new_key(call, replaced).await
}

/// Sets aside the deployment key, which cannot be decrypted after its master keys were lost, and continues
/// with a new deployment key.
pub(super) async fn set_aside_deployment_key(call: &Call<'_>) -> AdminResult<ReplacedDeploymentKey> {
    let call = &authorized(call).await?;
    let replaced = call.store.set_aside_deployment_key().await?;
    tracing::warn!(
        by = call.caller_name(),
        number = replaced.key.number,
        "the deployment's key was set aside for a new one"
    );
    let replaced = follow_new_key(call, replaced).await?;
    let lost_secrets = if replaced.protects_secrets { stored_secrets::lost(call).await } else { Vec::new() };
    Ok(ReplacedDeploymentKey { lost_secrets, ..replaced })
}

/// Re-encrypts the stored secrets if the replaced deployment key has encrypted them.
async fn follow_new_key(call: &Call<'_>, replaced: ReplacedKey) -> AdminResult<ReplacedDeploymentKey> {
    let protects_secrets = is_protected(call);
    if protects_secrets {
        encrypt_again(call, false).await.map_err(|mut refused| {
            refused.error.message = format!(
                "the deployment has a new key, but `bucketsctl secret renew` still has to re-encrypt the stored secrets: {}",
                refused.error.message
            );
            refused
        })?;
    }
    let ReplacedKey { key: DeploymentKeyStatus { number, replaced_unix_ms, master_keys }, late_nodes } =
        replaced;
    let key = DeploymentKeyInfo { number, replaced_unix_ms, master_keys };
    Ok(ReplacedDeploymentKey { key, late_nodes, protects_secrets, lost_secrets: Vec::new() })
}

/// Returns a concern if the deployment's secret has to be replaced.
pub(super) fn concern_of_secret(call: &Call<'_>) -> Option<Concern> {
    let (title, detail, command) = match call.store.secret_state() {
        SecretState::Settled => return None,
        SecretState::BeingReplaced => (
            "the replacement of the secret is not finished",
            "the nodes still know the former secret",
            "bucketsctl secret replace",
        ),
        SecretState::FromPassword => (
            "the secret between the nodes follows from the first root password",
            "anybody who knows that password can join as a node; finishing the upgrade replaces the secret",
            "bucketsctl upgrade finish",
        ),
    };
    Some(concern(Severity::Warning, title, detail, Some(command)))
}

/// Returns a concern if the master key does not protect the stored secrets although it could, or if this node
/// waits for that key. The node's own report names a master key that is missing for another reason.
pub(super) fn concern_of_seal(call: &Call<'_>) -> Option<Concern> {
    let store = &call.store;
    if store.check_seal().is_err() {
        let title = "this node waits for the master key of the stored secrets";
        let detail = "until the command for the master keys succeeds, only root's keys and unsigned requests work here, and other requests \
                      get status 503; the node's log says why the command fails";
        return (!store.lacks_key_of_secrets()).then(|| concern(Severity::Critical, title, detail, None));
    }
    let (title, detail) = match store.seal_state() {
        SealState::UnderSecret | SealState::UnderKey => return None,
        SealState::Due if store.topology().level < LEVEL_OF_KEYED_SEAL => return None,
        SealState::Due => (
            "the disks reveal the secret keys of users",
            "the master key can protect them, once all nodes and gateways have that key; all sessions end then",
        ),
        SealState::Unfinished => (
            "the re-encryption of the stored secrets is not finished",
            "all secrets work, but a former key still decrypts some of them",
        ),
    };
    Some(concern(Severity::Warning, title, detail, Some("bucketsctl secret renew")))
}

fn concern(severity: Severity, title: &str, detail: &str, command: Option<&str>) -> Concern {
    Concern {
        severity,
        title: title.to_owned(),
        detail: detail.to_owned(),
        command: command.map(str::to_owned),
        node: None,
        disk: None,
        is_job: false,
    }
}

/// Returns a concern if some access keys were encrypted with a different secret of the deployment. The keys
/// are not named, because a caller who may see `bucketsctl info` is not necessarily allowed to see them.
pub(super) fn concern_of_access_keys(call: &Call<'_>) -> Option<Concern> {
    call.store.check_seal().ok()?;
    let records = call.access.callers.records();
    let prefix = access_key_record("");
    let keys = records
        .range(prefix.clone()..)
        .map_while(|(name, record)| Some((name.strip_prefix(prefix.as_str())?, record)));
    let is_any_lost = keys.take(KEYS_TRIED_MAX).any(|(access_key, record)| {
        sealed_secret(record).is_some_and(|sealed| call.store.decrypt_secret(access_key, &sealed).is_none())
    });
    let detail = if is_protected(call) {
        "they were stored under a master key that was set aside, so their requests are refused; give them new secret keys, as `bucketsctl \
         access secrets` shows"
    } else {
        "they were stored with another secret of the cluster file, so their requests are refused; put that secret back; if it is lost, \
         remove these keys and add them again"
    };
    is_any_lost.then(|| concern(Severity::Critical, "some access keys cannot be decrypted", detail, None))
}
