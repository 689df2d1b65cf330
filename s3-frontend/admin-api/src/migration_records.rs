//! What a deployment records about the migrations into it, whichever way they copy.

use crate::false_etags::FalseETags;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// GET with the parameter `bucket`: [`BucketMigration`]. POST: [`MigrationRecordChange`].
pub const MIGRATION_RECORDS_PATH: &str = "/buckets/admin/v1/migration-records";
/// GET: [`Notes`]. POST: a list of [`NoteChange`]. The parameter `bucket` selects the notes about a bucket's
/// settings, and the parameter `source` selects the notes about the users from a [`SourceIdentity::name`].
pub const MIGRATION_NOTES_PATH: &str = "/buckets/admin/v1/migration-notes";
/// The maximum number of changes in one request to [`MIGRATION_NOTES_PATH`].
pub const NOTE_CHANGES_MAX: usize = 1000;
/// A GET of this path returns the id that [`SENDER_HEADER`] takes, as a JSON string. Every caller may ask.
pub const DEPLOYMENT_ID_PATH: &str = "/buckets/admin/v1/deployment-id";

/// Marks a request to the source of a migration. A deployment refuses the request with [`OWN_SOURCE_STATUS`] if
/// the value is the deployment's id, or the id of the remote store of the requested bucket, in 16 hexadecimal
/// digits. So a migration never takes an answer of its destination for an answer of its source. Replication
/// sends `DEPLOYMENT/BUCKET`, which only that bucket refuses.
pub const SENDER_HEADER: &str = "x-buckets-sender";
/// The status 421 Misdirected Request, which even a response to HEAD conveys.
pub const OWN_SOURCE_STATUS: u16 = 421;
/// The failure of a remote store whose address leads back to the deployment.
pub const LEADS_TO_ITSELF: &str = "its address leads to this deployment itself";
/// The failure of a migration's source whose address leads to a store with another identity.
pub const LEADS_TO_ANOTHER_STORE: &str = "its address leads to another store";

/// Returns the part of an error message that says that the address of a source leads somewhere else.
pub fn wrong_address_in(error: &str) -> Option<&'static str> {
    [LEADS_TO_ITSELF, LEADS_TO_ANOTHER_STORE].into_iter().find(|cause| error.contains(cause))
}

/// Everything by which a migration can recognize the store that a bucket comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase")]
pub struct SourceIdentity {
    /// The deployment id of MinIO or Buckets. A server tells its id only to administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    /// The `CreationDate` of the bucket at the source, as ListBuckets returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket_created: Option<String>,
    /// The URLs of the store, or the paths of its folders.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// The ETags of the store that a running live migration may take for false. It takes none by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(skip))]
    pub false_etags: Option<FalseETags>,
}

impl SourceIdentity {
    /// Returns whether `other` is known to be the same store. The strongest evidence that both identities
    /// have decides, because an address can be pointed at another store.
    pub fn is_same(&self, other: &SourceIdentity) -> bool {
        let equal = |one: &Option<String>, other: &Option<String>| Some(one.as_ref()? == other.as_ref()?);
        equal(&self.deployment, &other.deployment)
            .or_else(|| equal(&self.bucket_created, &other.bucket_created))
            .unwrap_or_else(|| self.addresses.iter().any(|address| other.addresses.contains(address)))
    }

    /// Adds the evidence that only `former`, an earlier identity of the same store, has.
    pub fn completed_by(self, former: &SourceIdentity) -> SourceIdentity {
        SourceIdentity {
            deployment: self.deployment.or_else(|| former.deployment.clone()),
            bucket_created: self.bucket_created.or_else(|| former.bucket_created.clone()),
            addresses: self.addresses,
            false_etags: self.false_etags,
        }
    }

    /// A name for the whole store, which is the same for all its buckets.
    pub fn name(&self) -> &str {
        self.deployment.as_ref().or(self.addresses.first()).map_or("", String::as_str)
    }
}

/// The record of the migration of one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct MigrationRecord {
    pub source: SourceIdentity,
    /// Whether the nodes copy the objects, as in a live migration and on MinIO's volume.
    pub is_live: bool,
    pub is_finished: bool,
    /// Whether the migration was finished and reopened, so that clients may have left objects in the bucket.
    #[serde(default)]
    pub was_rehearsed: bool,
    /// Whether the bucket may have copies from another store than `source`.
    #[serde(default)]
    pub had_other_source: bool,
}

/// What the deployment knows about the migration of a bucket, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BucketMigration {
    /// Whether the format level allows records of migrations.
    pub keeps_records: bool,
    pub bucket_exists: bool,
    /// For a live migration of an earlier release, the record is derived from the bucket and its job.
    pub record: Option<MigrationRecord>,
}

/// Sets the records of migrations that `bucketsctl` carries out by copying.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum MigrationRecordChange {
    /// Records an unfinished migration from `source`. Fails with 409 unless the bucket's record is `present`.
    Begin { bucket: String, source: SourceIdentity, present: Option<MigrationRecord> },
    /// Records that the migrations of these buckets have finished.
    Finish { buckets: Vec<String> },
}

/// What a migration wants to remember for its next run, by name. The deployment does not interpret the values.
pub type Notes = BTreeMap<String, Value>;

/// Sets or removes one note. The request fails with `OperationAborted` if the note is neither `present` nor
/// `next` already. A request with many changes may have made some of them when it fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoteChange {
    pub name: String,
    pub present: Option<Value>,
    pub next: Option<Value>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_strongest_shared_evidence_decides() {
        let identity = |text: &str| {
            let mut words = text.split(' ').map(|word| (word != "-").then(|| word.to_owned()));
            let deployment = words.next().unwrap();
            let bucket_created = words.next().unwrap();
            SourceIdentity {
                deployment,
                bucket_created,
                addresses: words.flatten().collect(),
                false_etags: None,
            }
        };
        for (one, other, is_same) in [
            ("a monday x", "a friday y", true),
            ("a monday x", "b monday x", false),
            ("a monday x", "- monday y", true),
            ("- monday x", "b friday x", false),
            ("a - x y", "- monday y", true),
            ("a - x", "- monday y", false),
            ("- -", "- -", false),
        ] {
            assert_eq!(identity(one).is_same(&identity(other)), is_same, "{one}, {other}");
        }
    }
}
