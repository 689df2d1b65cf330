//! Tiers, gateway buckets, and the servers that buckets are migrated from.

use crate::remote_location::{RemoteKeys, RemoteLocation};
use serde::{Deserialize, Serialize};

/// GET: [`Remotes`]. POST: a [`RemoteChange`].
pub const REMOTES_PATH: &str = "/buckets/admin/v1/remotes";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Remotes {
    /// The remote stores, ordered by name.
    pub remotes: Vec<RemoteInfo>,
    /// The settings of intelligent tiering. If `null`, the storage class `INTELLIGENT_TIERING` is only a
    /// label.
    pub intelligent_tiering: Option<IntelligentTiering>,
}

/// A remote store, as the responding node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct RemoteInfo {
    /// The storage class of a tier, or the bucket that uses the store.
    pub name: String,
    pub kind: RemoteKind,
    /// The location of the store. Always `null` within [`crate::ServerInfo`].
    pub location: Option<RemoteLocation>,
    /// Whether the store is a tier that accepts no more data, and whose data is being moved back to the
    /// disks.
    pub is_being_emptied: bool,
    /// Why the store cannot be used; `null` if it responds.
    pub failure: Option<String>,
    /// For a tier, a description of the deleted data that its store still retains, and why; `null` if no such
    /// data is known.
    pub unfreed_space: Option<String>,
    /// The usage of the remote store; `null` if a partition does not respond.
    pub usage: Option<RemoteUsage>,
    /// The cache settings, if this is a gateway bucket.
    pub cache: Option<GatewayCache>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "kebab-case")]
pub enum RemoteKind {
    Tier,
    Gateway,
    /// The server that a bucket is being migrated from.
    Migration,
    #[serde(other)]
    Unknown,
}

impl RemoteKind {
    /// Returns the name of the kind, as it appears in JSON.
    pub fn name(self) -> &'static str {
        match self {
            RemoteKind::Tier => "tier",
            RemoteKind::Gateway => "gateway",
            RemoteKind::Migration => "migration",
            RemoteKind::Unknown => "unknown",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct RemoteUsage {
    /// For a tier, the number of bodies and packs stored in it. For a gateway bucket, the number of cache
    /// entries. For a migration, the number of bodies still to be fetched.
    pub bodies: u64,
    /// The total size of the items counted in `bodies`.
    pub bytes: u64,
    /// Changes that wait to be mirrored.
    pub changes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewayCache {
    /// The size of the cache; 0 disables caching.
    pub bytes: u64,
    /// How long a cached object is served without checking whether it has changed in the remote store.
    pub seconds: u64,
}

/// Objects of the class `INTELLIGENT_TIERING` move to `class` after `days` without a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IntelligentTiering {
    pub class: String,
    pub days: u32,
}

/// A change to tiers or gateway buckets. Locations and credentials are tested before they are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum RemoteChange {
    /// Adds a tier. The name of the tier is its storage class.
    AddTier {
        name: String,
        location: RemoteLocation,
        keys: RemoteKeys,
    },
    SetTierKeys {
        name: String,
        keys: RemoteKeys,
    },
    /// Starts moving the tier's data back to the disks.
    EmptyTier {
        name: String,
    },
    /// Stops emptying the tier, which then accepts objects again.
    StopEmptyingTier {
        name: String,
    },
    /// Removes a tier. Refused unless the tier is empty.
    RemoveTier {
        name: String,
    },
    /// Removes a tier without contacting its store, so the bytes of deleted objects may remain there. Refused
    /// while anything still needs data in the tier.
    AbandonTier {
        name: String,
    },
    /// Configures intelligent tiering. `null` turns it off.
    SetIntelligentTiering(Option<IntelligentTiering>),
    /// Creates a gateway bucket.
    AddGateway {
        bucket: String,
        location: RemoteLocation,
        keys: RemoteKeys,
        cache: GatewayCache,
    },
    SetGatewayKeys {
        bucket: String,
        keys: RemoteKeys,
    },
    /// Changes the cache settings of a gateway bucket. A field that is `null` keeps its value.
    SetGatewayCache {
        bucket: String,
        bytes: Option<u64>,
        seconds: Option<u64>,
    },
    /// Removes the bucket and its cache. The remote store keeps its objects.
    RemoveGateway {
        bucket: String,
    },
}
