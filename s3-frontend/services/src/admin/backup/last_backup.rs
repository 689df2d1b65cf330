//! The record of the last complete backup, which `bucketsctl info`, the console and a metric report.

use super::records;
use crate::admin::identity_change::with_newest_records;
use crate::admin::{AdminResult, Refused, read_json};
use buckets_admin_api::backup::{LAST_BACKUP_RECORD, LastBackup};
use buckets_identity::RecordChange;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;

const RECORD_BYTES_MAX: usize = 1024;

pub(in crate::admin) fn last_backup(call: &Call<'_>) -> Option<LastBackup> {
    serde_json::from_slice(call.access.callers.records().get(LAST_BACKUP_RECORD)?).ok()
}

pub(super) async fn record(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<LastBackup> {
    let mut last: LastBackup = read_json(body, RECORD_BYTES_MAX).await?;
    // The time is capped at the present, because a time in the future would postpone the alert about an
    // overdue backup.
    last.unix_ms = last.unix_ms.min(call.context.unix_ms);
    let call = &with_newest_records::<Refused>(call).await?;
    let present = call.access.callers.records().get(LAST_BACKUP_RECORD).cloned();
    let next = Some(to_json(&last).into());
    records::write(call, vec![RecordChange { name: LAST_BACKUP_RECORD.to_owned(), present, next }]).await?;
    Ok(last)
}
