//! Changes of accounts, users, policies and access keys.

use super::unique_arns;
use crate::sites;
use buckets_engine::api::{AccountId, IdentityChange, ObjectError};
use buckets_identity::{Edit, IdentityError, Problem, RecordChange, Records, account_of_record};
use buckets_s3_core::protocol::s3::error::S3Error;
use buckets_s3_core::server::call::Call;
use bytes::Bytes;

/// The maximum number of attempts to make a change while other requests change the same records.
pub(super) const ATTEMPTS_MAX: usize = 20;

/// Why a change of identity records failed.
#[derive(Debug)]
pub(crate) enum ChangeError {
    Refused(IdentityError),
    Store(ObjectError),
}

/// Rejects a change that grows the identity records when their space, which all accounts share, is nearly
/// full. The last tenth is reserved for the default account, so that other accounts cannot block its changes.
fn check_space(call: &Call<'_>, changes: &[RecordChange]) -> Result<(), ChangeError> {
    let bytes = |record: &Option<Bytes>| record.as_ref().map_or(0, Bytes::len);
    let added: usize = changes.iter().map(|change| bytes(&change.next)).sum();
    let removed: usize = changes.iter().map(|change| bytes(&change.present)).sum();
    let is_of_operator = call.account() == AccountId::DEFAULT;
    if is_of_operator || added <= removed || !call.store.is_nearly_full_of_identities() {
        return Ok(());
    }
    let message = "This deployment has almost no space left for users, policies and access keys.".to_owned();
    Err(ChangeError::Refused(IdentityError { problem: Problem::LimitExceeded, message }))
}

/// Returns `call` with its caller reloaded, after this node has fetched all acknowledged changes. A node may
/// miss changes if it has just started or was disconnected.
///
/// A request that changes identity records must call this function once its body has arrived. The root group
/// verifies that the records read by a change are current, but checks neither the caller's records nor
/// records that led to a refusal.
pub(crate) async fn with_newest_records<'a, E>(call: &Call<'a>) -> Result<Call<'a>, E>
where
    E: From<ObjectError> + From<S3Error>,
{
    if call.caller.is_some() {
        Box::pin(call.store.refresh()).await?;
    }
    Ok(call.with_newest_caller()?)
}

/// Changes identity records. `decide` runs again if the records that it read have changed in the meantime.
pub(crate) async fn change<T>(
    call: &Call<'_>,
    decide: impl Fn(&mut Edit<'_>) -> Result<T, IdentityError>,
) -> Result<T, ChangeError> {
    change_with_others(call, |edit, _| Ok((decide(edit).map_err(ChangeError::Refused)?, Vec::new()))).await
}

/// Like [`change`], but `decide` may also return changes of records that [`Edit`] does not know. These
/// changes are made in the same step.
pub(super) async fn change_with_others<T>(
    call: &Call<'_>,
    decide: impl Fn(&mut Edit<'_>, &Records) -> Result<(T, Vec<IdentityChange>), ChangeError>,
) -> Result<T, ChangeError> {
    let root = call.options.root_key.load().access_key.clone();
    let random = || call.env.random_u64();
    // Changes by the default account take priority, so that no tenant can keep the operator waiting.
    let turn = call.store.identity_turn(call.account() == AccountId::DEFAULT);
    for _ in 0..ATTEMPTS_MAX {
        let sealer = call.store.sealer().await;
        let seal = |name: &str, secret: &str| sealer.encrypt(name, secret);
        let records = call.access.callers.records();
        let mut edit = Edit::new(&records, call.context.unix_ms, &random, &seal, &root)
            .at_level(sites::lowest_level(call));
        let (decided, others) = decide(&mut edit, &records)?;
        let ineffective = edit.take_ineffective();
        let replaced_keys = edit.take_replaced_keys();
        let changes = edit.into_changes().map_err(ChangeError::Refused)?;
        unique_arns::check(&records, &changes).map_err(ChangeError::Refused)?;
        check_space(call, &changes)?;
        let changes = changes.into_iter().map(|RecordChange { name, present, next }| {
            // A change that removes an account must fail if the account still owns buckets. A missing `next`
            // means a removal only if the record existed before, because the default account can exist
            // without a record.
            let removed = if present.is_some() && next.is_none() { account_of_record(&name) } else { None };
            let needs_no_buckets_of = removed.and_then(AccountId::parse);
            IdentityChange { name, present, next, needs_no_buckets_of }
        });
        match sealer.commit(changes.chain(others).chain([turn.clone()]).collect()).await {
            Ok(()) => {
                for statement in ineffective {
                    tracing::warn!(
                        statement,
                        "a policy was stored with a restriction that cannot take effect"
                    );
                }
                for access_key in replaced_keys {
                    tracing::info!(
                        access_key,
                        "an expired access key was removed to make room for a new one"
                    );
                }
                return Ok(decided);
            }
            // The conflicting change may have revoked the caller's permission. Stop retrying, so that the
            // client resends the request and it is authorized again.
            Err(ObjectError::OperationAborted) if has_caller_changed(call) => break,
            Err(ObjectError::OperationAborted) => {}
            Err(error) => return Err(ChangeError::Store(error)),
        }
    }
    Err(ChangeError::Store(ObjectError::SlowDown))
}

fn has_caller_changed(call: &Call<'_>) -> bool {
    !call.with_newest_caller().is_ok_and(|newest| newest.caller == call.caller)
}
