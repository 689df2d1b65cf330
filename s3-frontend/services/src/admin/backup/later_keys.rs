//! Lists the access keys that are not in a backup, and disables them on request. A restore removes no keys,
//! so keys that an intruder created would otherwise stay valid.

use super::{read_encrypted, records};
use crate::admin::AdminResult;
use buckets_admin_api::backup::{LaterKey, LaterKeys, LaterKeysRequest};
use buckets_identity::sites::is_local;
use buckets_identity::{AccessKey, RecordChange, access_key_record, get};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;
use std::collections::BTreeSet;

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<LaterKeys> {
    let request: LaterKeysRequest = read_encrypted(call, body).await?;
    let known: BTreeSet<&str> = request.known.iter().map(String::as_str).collect();
    let stored = call.access.callers.records();
    let prefix = access_key_record("");
    let mut later = LaterKeys::default();
    let mut changes = Vec::new();
    for (name, record) in stored.range(prefix.clone()..) {
        call.env.yield_if_needed().await;
        let Some(access_key) = name.strip_prefix(&prefix) else { break };
        let Some(key) = get::<AccessKey>(&stored, access_key) else { continue };
        if key.is_disabled_by_administrator() || known.contains(access_key) || is_local(name, record) {
            continue;
        }
        let is_of_sender = call.caller.as_ref().is_some_and(|caller| caller.access_key == access_key);
        let mut found = LaterKey::default();
        access_key.clone_into(&mut found.access_key);
        found.owner = owner_of(&key);
        found.is_disabled = request.disables && !is_of_sender;
        if found.is_disabled {
            let next = Some(to_json(&key.disabled_by_administrator()).into());
            changes.push(RecordChange { name: name.clone(), present: Some(record.clone()), next });
        }
        later.keys.push(found);
    }
    if !changes.is_empty() {
        let disabled = later.keys.iter().filter(|key| key.is_disabled);
        let disabled: Vec<&str> = disabled.map(|key| key.access_key.as_str()).collect();
        call.note_details(|| json!({ "disableLaterKeys": { "accessKeys": disabled } }));
        records::write(call, changes).await?;
        tracing::warn!(
            by = call.caller_name(),
            access_keys = disabled.join(", "),
            "a restore has disabled the access keys that are not in its backup"
        );
    }
    Ok(later)
}

fn owner_of(key: &AccessKey) -> String {
    let account = &key.account;
    match &key.user {
        None => format!("the root user of the account {account}"),
        Some((name, _)) if name.is_empty() => {
            format!("a person with single sign-on in the account {account}")
        }
        Some((name, _)) => format!("the user {name} of the account {account}"),
    }
}
