//! Checks the versions that `mc admin heal` selects, in bucket and key order, and triggers the repair of
//! their bad chunks.
//!
//! What must hold: a version counts as healed only after a later check has found its chunks. A bad chunk is
//! reported for repair only on the second check, because the first check may have raced with a data move.

use super::answer::MinioResult;
use buckets_engine::api::{
    BucketInfo, ListEntry, ListRequest, ListedVersion, ObjectError, ObjectSummary, VersionId,
};
use buckets_engine::object::get::health::{ChunkState, Health, HealthCheck};
use buckets_env::Instant;
use buckets_policy::Action;
use buckets_ring::id::GroupId;
use buckets_s3_core::server::call::Call;
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

/// A poll starts no further page once it has run for `STEP_TIME` or collected `STEP_ITEMS_MAX` items. `mc`
/// polls again one second after each response.
const STEP_TIME: Duration = Duration::from_secs(3);
const STEP_ITEMS_MAX: usize = 2000;
const PAGE_VERSIONS_MAX: usize = 256;
/// The number of versions that are checked concurrently. It is also the page size of a deep scan, which reads
/// the chunks.
const CHECKED_AT_ONCE: usize = 16;
/// How long a page of versions waits for its repairs. Repairs that take longer continue, but are not shown to
/// the client.
const REPAIR_WAIT: Duration = Duration::from_secs(15);
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The largest version that a deep scan reads. Larger versions are left to the scrub, so that the client does
/// not time out.
const READ_BYTES_MAX: u64 = 256 << 20;
const DEEP_SCAN: u8 = 2;
const SHOWN_PARITY_MAX: usize = 8;

/// The options of a heal request. MinIO's `remove` option is ignored, because unreadable objects are never
/// deleted.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Settings {
    pub(super) recursive: bool,
    pub(super) dry_run: bool,
    pub(super) recreate: bool,
    pub(super) update_parity: bool,
    scan_mode: u8,
}

impl Settings {
    pub(super) fn is_deep(self) -> bool {
        self.scan_mode == DEEP_SCAN
    }
}

/// The position at which a walk resumes on the next poll.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Position {
    bucket: String,
    /// The listing resumes after this key. `None` at the start of the bucket.
    after: Option<String>,
    after_version: Option<String>,
    /// The number of unreadable versions found so far.
    pub(super) unreadable: u64,
}

pub(super) struct Walk<'a, 'c> {
    pub(super) call: &'a Call<'c>,
    /// The bucket to check. Empty to check all buckets.
    pub(super) bucket: &'a str,
    pub(super) prefix: &'a str,
    pub(super) settings: Settings,
}

/// The health of a version at its first check and at its last check.
struct Checked {
    before: Health,
    after: Health,
}

impl Walk<'_, '_> {
    /// Advances the walk for one poll, and adds the results to `items`. Returns whether the walk is complete.
    pub(super) async fn advance(&self, position: &mut Position, items: &mut Vec<Value>) -> MinioResult<bool> {
        let call = self.call;
        let mut buckets = call.store.buckets().await?;
        buckets.retain(|bucket| {
            bucket.name >= position.bucket && (self.bucket.is_empty() || bucket.name == self.bucket)
        });
        buckets.sort_by(|one, other| one.name.cmp(&other.name));
        let began = call.env.now();
        for bucket in buckets {
            // Gateway buckets are skipped, because their objects are stored at another provider.
            if bucket.settings.gateway().is_some() || !call.is_admin_on(Action::Heal, &bucket.name).await? {
                continue;
            }
            if position.bucket != bucket.name {
                *position = Position {
                    bucket: bucket.name.clone(),
                    unreadable: position.unreadable,
                    ..Position::default()
                };
            }
            loop {
                if items.len() >= STEP_ITEMS_MAX || call.env.now().since(began) >= STEP_TIME {
                    return Ok(false);
                }
                self.page(&bucket, position, items).await?;
                if position.after.is_none() {
                    break;
                }
            }
        }
        Ok(true)
    }

    async fn page(
        &self,
        bucket: &BucketInfo,
        position: &mut Position,
        items: &mut Vec<Value>,
    ) -> MinioResult<()> {
        let store = &self.call.store;
        if position.after.is_none() {
            let drives = self.drives(&store.health_of_replicas(GroupId::ROOT));
            items.push(json!({ "type": "bucket", "bucket": bucket.name, "before": drives, "after": drives }));
        }
        let request = ListRequest {
            prefix: self.prefix.to_owned(),
            delimiter: (!self.settings.recursive).then(|| "/".to_owned()),
            after: position.after.take(),
            after_version: position.after_version.as_deref().and_then(VersionId::parse),
            versions: true,
            max_keys: if self.settings.is_deep() { CHECKED_AT_ONCE } else { PAGE_VERSIONS_MAX },
            ..ListRequest::default()
        };
        // Only the bucket's own versions are listed. Objects that a fork or a migration has not copied yet
        // are not stored in this bucket, so they are not repaired here.
        let page = store.list_own(&bucket.name, request).await?;
        let deadline = self.call.env.now().after(REPAIR_WAIT);
        let mut versions = Vec::new();
        for entry in &page.entries {
            if let ListEntry::Object(object) = entry {
                let version = object.version.as_ref().filter(|version| !version.is_delete_marker);
                versions.extend(version.map(|version| (object, ListedVersion::id(version))));
            }
        }
        let checks =
            versions.iter().map(|(object, version)| self.check(&bucket.name, object, *version, deadline));
        let checked: Vec<_> = stream::iter(checks).buffered(CHECKED_AT_ONCE).collect().await;
        for ((object, version), checked) in versions.into_iter().zip(checked) {
            let (mut item, is_readable) = match checked {
                Ok(checked) => (self.describe(&checked), checked.after.is_readable()),
                // The version was deleted after it was listed.
                Err(
                    ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. },
                ) => continue,
                Err(error) => (json!({ "detail": error.to_string() }), false),
            };
            position.unreadable = position.unreadable.saturating_add(u64::from(!is_readable));
            item["type"] = "object".into();
            item["bucket"] = bucket.name.as_str().into();
            item["object"] = object.key.to_string().into();
            item["versionId"] = version.to_string().into();
            item["objectSize"] = object.size.into();
            items.push(item);
        }
        position.after = page.next;
        position.after_version = page.next_version.as_ref().map(VersionId::marker_text);
        Ok(())
    }

    async fn check(
        &self,
        bucket: &str,
        object: &ObjectSummary,
        version: VersionId,
        deadline: Instant,
    ) -> Result<Checked, ObjectError> {
        let call = self.call;
        let mut check = HealthCheck {
            reads: self.settings.is_deep() && object.size <= READ_BYTES_MAX,
            ..HealthCheck::default()
        };
        let before = call.store.health(bucket, &object.key, version, check).await?;
        let mut after = before.clone();
        check.repairs = !self.settings.dry_run;
        let mut looks_again = check.repairs;
        while looks_again && after.count(ChunkState::Missing) + after.count(ChunkState::Damaged) > 0 {
            call.env.sleep(LOOK_INTERVAL).await;
            after = call.store.health(bucket, &object.key, version, check).await?;
            check.repairs = false;
            looks_again = after.chunks.len() > after.needed && call.env.now() < deadline;
        }
        Ok(Checked { before, after })
    }

    fn describe(&self, Checked { before, after }: &Checked) -> Value {
        // `mc` prints an error for a parity outside 1 to `SHOWN_PARITY_MAX`. So the closest erasure code with
        // the same total number of chunks is reported, which makes `mc` show a complete version as green.
        let parity = after.chunks.len().saturating_sub(after.needed).clamp(1, SHOWN_PARITY_MAX);
        let (data, detail) = if after.is_readable() {
            (after.chunks.len().saturating_sub(parity).min(after.count(ChunkState::Present)), "")
        } else {
            (after.needed, "too few of its chunks are intact")
        };
        json!({
            "dataBlocks": data, "parityBlocks": parity, "diskCount": after.chunks.len(), "detail": detail,
            "before": self.drives(before), "after": self.drives(after),
        })
    }

    fn drives(&self, health: &Health) -> Value {
        let drives = health.chunks.iter().map(|(disk, state)| {
            let state = match state {
                ChunkState::Present => "ok",
                ChunkState::Missing => "missing",
                ChunkState::Damaged => "corrupt",
                _ => "offline",
            };
            json!({ "endpoint": disk.map(|disk| self.call.store.disk_name(disk)), "state": state })
        });
        json!({ "drives": drives.collect::<Value>() })
    }
}
