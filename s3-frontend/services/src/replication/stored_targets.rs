//! Replication targets that were added at run time. They are stored among the identity records, so every node
//! has them.
//!
//! What must hold: the credentials are stored only encrypted, and the encryption is bound to the target's
//! name and address. So somebody who changes only the address cannot make a node use the credentials with
//! another server.

use buckets_admin_api::{RemoteKeys, RemoteLocation};
use buckets_engine::api::REPLICATION_TARGET_PREFIX as PREFIX;
use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_engine::object::sealer::Sealer;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::Shared;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Bound;

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// The target's location, in the format of [`RemoteLocation::to_address`].
    address: String,
    /// The credentials in the format of [`RemoteKeys::to_text`], encrypted and bound to [`secret_name`].
    sealed_keys: Vec<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source_bucket: Option<String>,
    /// The buckets that may use the target, in addition to `source_bucket`. Earlier builds ignore this field.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    source_buckets: BTreeSet<String>,
    /// The settings as a MinIO client submitted them. Earlier builds ignore this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_written: Option<TargetAsWritten>,
    /// Whether a new rule may replicate permanent deletions to the target. Earlier builds ignore this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    allows_permanent_deletes: bool,
}

/// Which rules may name a target.
pub(crate) struct TargetUse {
    /// The buckets whose rules may name the target.
    pub(crate) source_buckets: BTreeSet<String>,
    pub(crate) allows_permanent_deletes: bool,
}

/// A target's settings as a MinIO client submitted them. They have no effect, but Terraform updates a target
/// whose settings read back differently.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct TargetAsWritten {
    /// The host, and perhaps a port.
    pub(crate) endpoint: String,
    pub(crate) region: String,
    /// The client's setting for path-style addressing: `auto`, `on` or `off`. It is only reported back to
    /// clients, and has no effect.
    pub(crate) path: String,
    /// The client's setting for the interval between health checks, in nanoseconds. It is only reported back
    /// to clients, and has no effect.
    pub(crate) health_check_duration: i64,
    pub(crate) disable_proxy: bool,
}

/// A stored replication target as it was when it was read.
pub(crate) struct StoredTarget {
    pub(crate) name: String,
    pub(crate) location: RemoteLocation,
    record: Record,
    encoded: Bytes,
}

fn secret_name(name: &str, address: &str) -> String {
    format!("{PREFIX}{name}/{address}")
}

impl StoredTarget {
    fn decode(name: &str, encoded: &Bytes) -> Option<StoredTarget> {
        let record: Record = serde_json::from_slice(encoded).ok()?;
        let location = RemoteLocation::from_address(&record.address)?;
        Some(StoredTarget { name: name.to_owned(), location, record, encoded: encoded.clone() })
    }

    pub(crate) fn find(shared: &Shared, name: &str) -> Option<StoredTarget> {
        StoredTarget::decode(name, shared.access.callers.records().get(&format!("{PREFIX}{name}"))?)
    }

    /// Returns all stored targets, sorted by name.
    pub(crate) fn all(shared: &Shared) -> Vec<StoredTarget> {
        let records = shared.access.callers.records();
        let from = records.range((Bound::Included(PREFIX.to_owned()), Bound::Unbounded));
        let named = from.map_while(|(name, encoded)| Some((name.strip_prefix(PREFIX)?, encoded)));
        named.filter_map(|(name, encoded)| StoredTarget::decode(name, encoded)).collect()
    }

    /// Returns the bucket for which `mc` added the target. In MinIO's protocol, each bucket has its own
    /// targets.
    pub(crate) fn source_bucket(&self) -> Option<&str> {
        self.record.source_bucket.as_deref()
    }

    /// Returns all buckets that the target names as allowed sources.
    pub(crate) fn source_buckets(&self) -> BTreeSet<String> {
        self.record.source_buckets.iter().chain(&self.record.source_bucket).cloned().collect()
    }

    pub(crate) fn allows_permanent_deletes(&self) -> bool {
        self.record.allows_permanent_deletes
    }

    pub(crate) fn as_written(&self) -> Option<TargetAsWritten> {
        self.record.as_written.clone()
    }

    /// Decrypts the target's credentials. Returns `None` if this node does not have the secret with which
    /// they were encrypted.
    pub(crate) fn keys(&self, shared: &Shared) -> Option<RemoteKeys> {
        let name = secret_name(&self.name, &self.record.address);
        RemoteKeys::from_text(&shared.store.decrypt_secret(&name, &self.record.sealed_keys)?)
    }

    /// Stores a target. Like `remove` and `renew_all`, fails with `OperationAborted` if somebody else has
    /// changed the target since it was read.
    pub(crate) async fn put(
        shared: &Shared,
        name: &str,
        (location, keys): (&RemoteLocation, &RemoteKeys),
        source_bucket: Option<&str>,
        TargetUse { source_buckets, allows_permanent_deletes }: TargetUse,
        as_written: Option<TargetAsWritten>,
        present: Option<&StoredTarget>,
    ) -> Result<(), ObjectError> {
        let address = location.to_address();
        let sealer = shared.store.sealer().await;
        let sealed_keys = sealer.encrypt(&secret_name(name, &address), &keys.to_text()).to_vec();
        let record = Record {
            address,
            sealed_keys,
            source_bucket: source_bucket.map(str::to_owned),
            source_buckets,
            as_written,
            allows_permanent_deletes,
        };
        sealer.commit(replacement(name, present, Some(&record))).await
    }

    pub(crate) async fn remove(&self, shared: &Shared) -> Result<(), ObjectError> {
        shared.store.change_identities(replacement(&self.name, Some(self), None)).await
    }

    /// Re-encrypts the credentials of all targets with the current key.
    pub(crate) async fn renew_all(shared: &Shared, sealer: &Sealer) -> Result<(), ObjectError> {
        for target in StoredTarget::all(shared) {
            let name = secret_name(&target.name, &target.record.address);
            if let Some(sealed) = sealer.renew(&name, &target.record.sealed_keys) {
                let record = Record { sealed_keys: sealed.to_vec(), ..target.record.clone() };
                sealer.commit(replacement(&target.name, Some(&target), Some(&record))).await?;
            }
        }
        Ok(())
    }
}

fn replacement(name: &str, present: Option<&StoredTarget>, next: Option<&Record>) -> Vec<IdentityChange> {
    let change = IdentityChange {
        name: format!("{PREFIX}{name}"),
        present: present.map(|present| present.encoded.clone()),
        next: next.map(|next| to_json(next).into()),
        needs_no_buckets_of: None,
    };
    vec![change]
}
