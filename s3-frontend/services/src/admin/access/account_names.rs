//! The names of accounts in the reports and in the list of ways.

use buckets_engine::api::AccountId;
use buckets_identity::DEFAULT_ACCOUNT;
use buckets_s3_core::server::call::Call;

/// Returns the name of the account with the id `account`. Returns `None` if no such account exists, or if the
/// sender belongs neither to that account nor to the default account.
pub(super) fn name_of(call: &Call<'_>, account: &str) -> Option<String> {
    let id = AccountId::parse(account)?;
    if id != call.account() && call.check_deployment_admin().is_err() {
        return None;
    }
    let record = call.access.callers.account(id);
    let name = if account == DEFAULT_ACCOUNT { "default" } else { record.name.as_str() };
    (!name.is_empty()).then(|| name.to_owned())
}

/// Returns ` of the account NAME (ID)`, or an empty string for the sender's own account.
pub(super) fn of_account(call: &Call<'_>, account: &str) -> String {
    match name_of(call, account) {
        _ if account == call.account().as_str() => String::new(),
        Some(name) => format!(" of the account {name} ({account})"),
        None => format!(" of the account {account}"),
    }
}
