//! Lists the stored secrets that an operator should replace: those that the disks have revealed, and those that
//! were lost with a master key.

use super::backup::records::secret_of;
use super::identity_change::with_newest_records;
use super::{AdminResult, Refused, check_deployment};
use crate::terminal_text::shell_word;
use buckets_admin_api::{StoredSecret, StoredSecrets};
use buckets_engine::api::SealState;
use buckets_engine::object::sealer::OpenedSecret;
use buckets_identity::sites::is_local;
use buckets_identity::{Account, DEFAULT_ACCOUNT, Records, get};
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;
use serde_json::{Map, Value};

pub(super) async fn report(call: &Call<'_>) -> AdminResult<StoredSecrets> {
    let call = &with_newest_records::<Refused>(call).await?;
    check_deployment(call, Action::KMSCreateKey)?;
    call.store.check_seal()?;
    let is_protected = matches!(call.store.seal_state(), SealState::UnderKey | SealState::Unfinished);
    let exposed =
        select(call, |opened| is_protected && opened.is_some_and(|opened| opened.was_exposed)).await;
    Ok(StoredSecrets { is_protected, exposed, lost: lost(call).await })
}

/// Returns the secrets that this node cannot decrypt.
pub(super) async fn lost(call: &Call<'_>) -> Vec<StoredSecret> {
    select(call, |opened| opened.is_none()).await
}

/// Returns the secrets that only a former key decrypts.
pub(super) async fn outdated(call: &Call<'_>) -> Vec<StoredSecret> {
    select(call, |opened| opened.is_some_and(|opened| !opened.is_current)).await
}

/// Returns the secrets for whose decrypted form `is_wanted` returns true.
async fn select(call: &Call<'_>, is_wanted: impl Fn(Option<OpenedSecret>) -> bool) -> Vec<StoredSecret> {
    let records = call.access.callers.records();
    let mut selected = Vec::new();
    for (name, stored) in records.iter() {
        if let Some((fields, secret_name, sealed)) = secret_of(name, stored)
            && is_wanted(call.store.open_secret(&secret_name, &sealed))
        {
            selected.push(describe(call, &records, name, stored, &fields));
        }
        call.env.yield_if_needed().await;
    }
    selected
}

fn describe(
    call: &Call<'_>,
    records: &Records,
    record_name: &str,
    stored: &[u8],
    fields: &Map<String, Value>,
) -> StoredSecret {
    let field = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
    let (prefix, name) = record_name.split_once('/').unwrap_or_default();
    let (kind, name, command) = match prefix {
        "key" if is_local(record_name, stored) => ("key of a site", name, "site add"),
        "key" => ("access key", name, "key secret"),
        "link" => ("link", name, "link revoke"),
        "replication-target" => ("replication target", name, "replication target add"),
        "notification-target" => ("notification target", name, "event target add"),
        _ if fields.get("isTier") == Some(&Value::Bool(true)) => ("tier", field("name"), "tier keys"),
        _ if call
            .store
            .cached_bucket(field("name"))
            .is_some_and(|bucket| bucket.settings.gateway().is_some()) =>
        {
            ("gateway bucket", field("name"), "gateway keys")
        }
        _ => ("live migration", field("name"), "migrate"),
    };
    let account = Some(field("account")).filter(|id| !id.is_empty() && *id != DEFAULT_ACCOUNT);
    StoredSecret {
        kind: kind.to_owned(),
        name: name.to_owned(),
        account: account
            .map(|id| get::<Account>(records, id).map_or_else(|| id.to_owned(), |account| account.name)),
        command: if matches!(kind, "access key" | "link") {
            format!("bucketsctl {command} {}", shell_word(name))
        } else {
            format!("bucketsctl {command}")
        },
    }
}
