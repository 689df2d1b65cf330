//! The decisions that a restore leaves to the operator: about outside stores, about the items of a deployment
//! that is in use, and about lifecycle rules.
//!
//! What must hold: a deployment other than the one that made the backup gets that deployment's outside stores
//! only with `--take-over`.

use super::notes::short_name;
use super::other;
use super::target::tell;
use crate::ctl::CtlError;
use buckets_client::AdminClient;
use buckets_identity::access_key_record;
use buckets_s3_services::backup_format::{Backup, bucket_item};
use std::collections::BTreeSet;

#[derive(Debug, clap::Args)]
pub(super) struct Choices {
    /// Try the restore while the original deployment is in use: this deployment gets no tiers, targets, gateway
    /// buckets, or rules for lifecycle, replication and events
    #[arg(long, conflicts_with_all = ["force", "take_over"])]
    trial: bool,
    /// The original deployment is gone, so this deployment may write to its tiers, replicas, gateway stores
    /// and event targets
    #[arg(long)]
    take_over: bool,
    /// With --force: enable this access key, which would otherwise come back disabled; can be repeated
    #[arg(long, value_name = "ACCESS_KEY", value_delimiter = ',', requires = "force")]
    enable_key: Vec<String>,
    /// With --force: make this item, such as user/alice or bucket/photos, as it is in the backup, even if that
    /// gives back access; can be repeated
    #[arg(long, value_name = "KIND/NAME", requires = "force")]
    revert: Vec<String>,
    /// Leave lifecycle rules enabled even if they expire restored versions at once
    #[arg(long)]
    pub(super) accept_expiry: bool,
}

impl Choices {
    /// Returns the backup as it is to be restored, which is without its outside stores in a trial.
    pub(super) fn apply(&self, client: &AdminClient, backup: Backup) -> Result<Backup, CtlError> {
        const ADVICE: &str = "start an empty server for the trial";
        if !self.trial {
            return Ok(backup);
        }
        if has_made(client, &backup)? {
            return other(format!("this deployment has made the backup; {ADVICE}"));
        }
        if let Some(remote) = client.remotes()?.remotes.first() {
            return other(format!("this deployment writes to the outside store {}; {ADVICE}", remote.name));
        }
        tell(
            "this is a trial: tiers, targets, gateway buckets, and the rules for lifecycle, replication and events are left out",
        );
        Ok(backup.for_trial())
    }

    /// Fails if restoring `backup` would make a second deployment write to the outside stores of the first,
    /// and the operator has not asked for that.
    pub(super) fn check_outside_stores(&self, client: &AdminClient, backup: &Backup) -> Result<(), CtlError> {
        let stores = backup.outside_stores().join(", ");
        if stores.is_empty() || has_made(client, backup)? {
            return Ok(());
        }
        if !self.take_over {
            return other(format!(
                "nothing was restored, because this deployment would write to what the original one uses: {stores}; add --trial to \
                 leave these out, or --take-over if the original deployment is gone"
            ));
        }
        tell(&format!("this deployment will write to {stores}"));
        Ok(())
    }

    /// Returns the full names of the items in `--enable-key` and `--revert`. Fails if the backup lacks one.
    pub(super) fn accepted(&self, backup: &Backup) -> Result<BTreeSet<String>, CtlError> {
        if let Some(key) = self.revert.iter().find_map(|item| item.strip_prefix(&access_key_record(""))) {
            return other(format!(
                "a restore never replaces an access key; if the key is missing, --enable-key {key} brings it back"
            ));
        }
        let find = |named: String| {
            let records = backup.records.iter().map(|record| record.name.clone());
            let mut items = records.chain(backup.buckets.iter().map(|bucket| bucket_item(&bucket.name)));
            let found = items.find(|item| *item == named || short_name(item) == named);
            found.ok_or_else(|| CtlError::Other(format!("the backup has no {named}")))
        };
        let keys = self.enable_key.iter().map(|key| access_key_record(key));
        keys.chain(self.revert.iter().cloned()).map(find).collect()
    }
}

fn has_made(client: &AdminClient, backup: &Backup) -> Result<bool, CtlError> {
    Ok(buckets_backup::buckets(client)?.deployment_id == backup.source.deployment)
}
