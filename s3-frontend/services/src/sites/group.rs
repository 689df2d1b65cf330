//! The record that describes the group of sites to which this deployment belongs.

use buckets_admin_api::SiteAddress;
use buckets_engine::api::{BucketSites, IdentityChange, IdentityRecords, ObjectError, SITE_NUMBERS_RECORD};
use buckets_identity::access_key_record;
use buckets_identity::sites::key_of_site;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::Shared;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub(super) const RECORD: &str = "sites";
/// Maximum number of attempts for an update that conflicts with concurrent changes to the same records.
pub(super) const ATTEMPTS_MAX: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Group {
    /// The id of the group, which is the same at all its sites.
    pub(super) id: String,
    pub(super) own: Site,
    /// The other sites of the group. Empty while this deployment cleans up after leaving the group.
    pub(super) others: Vec<Site>,
    /// The numbers of removed sites, which are never reused.
    pub(super) removed: BTreeSet<u8>,
    /// Removals before this time are forgotten. See [`BucketSites::forgets_before_unix_ms`].
    pub(super) forgets_before_unix_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Site {
    pub(super) number: u8,
    pub(super) address: SiteAddress,
    /// The access key that the described site shares with the local site, and with no other.
    pub(super) access_key: String,
    pub(super) bytes_per_second_max: Option<u64>,
    /// When this deployment learned of the site, or 0 if an older release wrote the record.
    #[serde(default)]
    pub(super) joined_unix_ms: u64,
}

pub(super) fn record_change(records: &IdentityRecords, name: &str, next: Option<Bytes>) -> IdentityChange {
    IdentityChange {
        name: name.to_owned(),
        present: records.get(name).cloned(),
        next,
        needs_no_buckets_of: None,
    }
}

impl Group {
    /// Returns the stored group, even if this deployment has left it.
    pub(super) fn stored(records: &IdentityRecords) -> Option<Group> {
        serde_json::from_slice(records.get(RECORD)?).ok()
    }

    /// Returns this deployment's group, or `None` if the deployment has no other sites.
    pub(super) fn from_shared(shared: &Shared) -> Option<Group> {
        Group::stored(&shared.access.callers.records()).filter(|group| !group.others.is_empty())
    }

    pub(super) fn other(&self, number: u8) -> Option<&Site> {
        self.others.iter().find(|site| site.number == number)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Site> {
        [&self.own].into_iter().chain(&self.others)
    }

    /// Returns the site numbers that every shared bucket should have in its settings, or `None` if there are
    /// no other sites.
    pub(super) fn numbers(&self) -> Option<BucketSites> {
        let others: Vec<u8> = self.others.iter().map(|site| site.number).collect();
        let forgets_before_unix_ms = self.forgets_before_unix_ms;
        (!others.is_empty()).then_some(BucketSites { own: self.own.number, others, forgets_before_unix_ms })
    }

    /// Removes sites from the group. If this site is among them, it leaves the group, and `others` becomes
    /// empty.
    pub(super) fn remove(&mut self, numbers: &BTreeSet<u8>) {
        self.removed.extend(numbers);
        let has_left = self.removed.contains(&self.own.number);
        self.others.retain(|site| !has_left && !self.removed.contains(&site.number));
    }
}

/// Applies `change` to the group record, starting from an empty group if there is none. Removes the access
/// keys that no site uses any more, and adds the access keys of the sites in `keys`, with their secret keys.
pub(super) async fn update(
    shared: &Shared,
    keys: &[(&Site, &String)],
    change: impl Fn(&mut Group) -> Result<(), ObjectError>,
) -> Result<(), ObjectError> {
    for _ in 0..ATTEMPTS_MAX {
        let records = shared.access.callers.records();
        let before = Group::stored(&records).unwrap_or_default();
        let mut group = before.clone();
        change(&mut group)?;
        if group == before && keys.is_empty() {
            return Ok(());
        }
        let mut changes = vec![
            record_change(&records, RECORD, Some(to_json(&group).into())),
            record_change(
                &records,
                SITE_NUMBERS_RECORD,
                group.numbers().map(|numbers| to_json(&numbers).into()),
            ),
        ];
        let is_unused = |former: &&Site| group.others.iter().all(|site| site.access_key != former.access_key);
        let unused = before.others.iter().filter(is_unused).map(|former| (&former.access_key, None));
        let sealer = shared.store.sealer().await;
        let of_keys = unused.chain(keys.iter().map(|(site, secret)| {
            let sealed = sealer.encrypt(&site.access_key, secret);
            let record =
                key_of_site(&site.address.name, &sealed, shared.env.random_u64(), shared.env.unix_millis());
            (&site.access_key, Some(record))
        }));
        changes.extend(of_keys.map(|(name, next)| record_change(&records, &access_key_record(name), next)));
        match sealer.commit(changes).await {
            Err(ObjectError::OperationAborted) => {}
            result => return result,
        }
    }
    Err(ObjectError::SlowDown)
}
