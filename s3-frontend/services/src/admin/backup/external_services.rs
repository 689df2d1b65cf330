//! Lists the external stores and services that a backup refers to, and removes them from the backup for a
//! trial restore.
//!
//! What must hold: a trial restore gets no record and no rule that refers to a tier, a replication or
//! notification target, or the remote store of a gateway bucket. The restored deployment therefore does not
//! need to remember that it is a trial: it has nothing that makes it write to these systems, even after a
//! restart.

use super::format::Backup;
use crate::sites::bucket_settings::field_of;
use buckets_engine::api::BucketDocument;

const TIER: &str = "remote";
const REPLICATION_TARGET: &str = "replication-target";
const NOTIFICATION_TARGET: &str = "notification-target";
/// The record that chooses the tier of the storage class `INTELLIGENT_TIERING`.
const INTELLIGENT_TIERING: &str = "intelligent-tiering";

impl Backup {
    /// Returns human-readable descriptions of the external systems to which a deployment restored from this
    /// backup will write.
    pub fn outside_stores(&self) -> Vec<String> {
        let mut stores = Vec::new();
        for record in &self.records {
            if let Some((TIER, name)) = record.name.split_once('/') {
                stores.push(format!("the tier {name}"));
            }
        }
        for bucket in &self.buckets {
            let name = &bucket.name;
            for target in bucket.replication.iter().flat_map(|rules| rules.targets()) {
                stores.push(format!("the replication target {target} of the bucket {name}"));
            }
            if bucket.sends_events() {
                stores.push(format!("the event targets of the bucket {name}"));
            }
            if let Some(gateway) = &bucket.gateway {
                stores.push(format!("the store of the gateway bucket {name} ({})", gateway.address));
            }
        }
        stores
    }

    /// The backup without its tiers, targets and gateway buckets, and without the rules that could use them.
    #[must_use]
    pub fn for_trial(mut self) -> Backup {
        // The source is renamed so that a trial restore cannot resume a real restore, or vice versa.
        self.source.deployment.push_str(" (trial)");
        self.records.retain(|record| {
            let kind = record.name.split('/').next();
            !matches!(kind, Some(TIER | REPLICATION_TARGET | NOTIFICATION_TARGET | INTELLIGENT_TIERING))
        });
        self.buckets.retain(|bucket| bucket.gateway.is_none());
        for bucket in &mut self.buckets {
            // The rules must be removed too, because their targets may be defined in the configuration file
            // of the node that runs the trial.
            bucket.replication = None;
            bucket.settings.remove(&field_of(BucketDocument::Notification));
            bucket.settings.remove(&field_of(BucketDocument::Lifecycle));
        }
        self
    }
}
