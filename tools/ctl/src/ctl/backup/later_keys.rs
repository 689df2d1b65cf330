//! Reports the access keys that exist in a restored deployment but not in its backup.

use super::post_encrypted;
use super::target::tell;
use crate::ctl::CtlError;
use buckets_admin_api::backup::{LATER_KEYS_PATH, LaterKey, LaterKeys, LaterKeysRequest};
use buckets_client::AdminClient;
use buckets_identity::access_key_record;
use buckets_s3_services::backup_format::Backup;

/// Prints and returns each enabled access key that is not in the backup. With `disables`, the server first
/// disables these keys, except for the key that `client` uses.
pub(super) fn review(
    client: &AdminClient,
    backup: &Backup,
    disables: bool,
) -> Result<Vec<LaterKey>, CtlError> {
    let prefix = access_key_record("");
    let known = backup.records.iter().filter_map(|record| record.name.strip_prefix(&prefix));
    let request = LaterKeysRequest { known: known.map(str::to_owned).collect(), disables };
    let later: LaterKeys = post_encrypted(client, LATER_KEYS_PATH, &request)?;
    for LaterKey { access_key, owner, is_disabled, .. } in &later.keys {
        let fate = match (is_disabled, disables) {
            (true, _) => "is disabled now",
            (false, true) => "stays valid, because this command uses it",
            (false, false) => "stays valid",
        };
        tell(&format!("the access key {access_key} of {owner} is not in the backup, and {fate}"));
    }
    if !disables && !later.keys.is_empty() {
        tell("to disable all these keys, repeat the command with --disable-later-keys");
    }
    Ok(later.keys)
}
