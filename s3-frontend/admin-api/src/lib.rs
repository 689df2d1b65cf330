//! The admin API: JSON over HTTP under `/buckets/admin/v1/`, with one type for each request and answer.
//!
//! Invariants: a value that is not known is `null` or `unknown`, never zero. Fields are only added; their meaning never changes.
//! A field of an answer has a default only if the last release does not send it, or if it is also stored.
//!
//! ```text
//! GET    info?maxAgeMs=N                       -> ServerInfo; a client that polls may get a cached answer of up to N ms ago
//! GET    activity?maxAgeMs=N                   -> Activity: the S3 traffic of each node that answers
//! GET    requests?after=POSITION&filter=JSON   -> LiveRequests: the client requests after POSITION that match a TraceFilter
//! GET    stalls                                -> Stalls: slow event loop iterations and slow log flushes, by cause
//! GET    requests/slow?request=ID              -> [SlowRequest]: what that request waited for; without an id, the slowest recent requests
//! GET    warnings                              -> [LogWarning]: the newest warnings in the logs of all nodes
//! POST   disks/speed?bytes=N                   -> [DiskSpeed]: measures all disks
//! POST   network/speed                         -> [NetworkSpeed]: measures the network between the nodes
//! POST   nodes/profile?node=NAME&seconds=N     -> CpuProfile: what uses the CPU time of a node; 409 if another profile is being taken
//! GET    buckets?bucket=NAME                   -> [BucketUsage]: that bucket; without a name, the buckets of the sender's account (all buckets for the default account)
//! GET    buckets/history?bucket=NAME           -> [UsageSample]: what a bucket held in the past; without a name all buckets together
//! GET    buckets/rights?bucket=NAME&prefix=P   -> BucketRights: what the sender and the public may do there
//! POST   buckets?bucket=NAME    Quota          -> 204: replaces the quota of a bucket
//! POST   buckets/compression?bucket=NAME Compression -> 204: sets the compression of a bucket's new objects and of responses
//! POST   buckets/etags?bucket=NAME ETags       -> 204: sets the digest for the ETags of a bucket's new objects
//! POST   buckets/deduplication?bucket=NAME bool -> 204: sets whether equal parts of a bucket's objects are stored once
//! GET    buckets/snapshots?bucket=NAME         -> Snapshots
//! POST   buckets/snapshots?bucket=NAME SnapshotRequest -> see SnapshotRequest; a schedule may have &removeOlder=true
//! POST   buckets/lifecycle-preview?bucket=NAME XML -> LifecyclePreview: what these lifecycle rules would remove
//! GET    buckets/sharing                       -> SharingInfo: what copies and deduplication save, and what snapshots hold
//! GET    buckets/default-encryption            -> bool: whether new objects of buckets without a default encryption are encrypted
//! POST   buckets/default-encryption            -> 204: new objects of buckets without a default encryption are encrypted, too; DELETE ends that
//! GET    catalogs                              -> [CatalogUsage]: the buckets that have an Iceberg catalog
//! POST   catalogs/drop?bucket=NAME             CatalogDrop -> DroppedNames: drops names, and deletes no file
//! GET    catalogs/contents?bucket=NAME         -> CatalogContents: the tables and views that the sender may read
//! GET    catalogs/table?bucket=NAME&metadataFile=KEY -> TableDetails: the schema and the snapshots of a table
//! POST   catalogs?bucket=NAME   CatalogRestore -> RestoredCatalog; 409 if it is impossible
//! GET    remotes                               -> Remotes: tiers, gateway buckets, and the sources of live migrations
//! POST   remotes                RemoteChange   -> 204; 409 if it is impossible, or the remote store does not work
//! GET    notification/targets                  -> [NotificationTargetInfo]
//! POST   notification/targets NotificationTargetChange -> 204; 409 if it is impossible
//! POST   notification/set-aside ReleaseEvents  -> the number of events
//! GET    replication/targets                   -> [ReplicationTargetInfo]
//! POST   replication/targets ReplicationTargetRequest -> 204; 409 if it is impossible, or the target does not work
//! GET    sites                                 -> Sites
//! POST   sites                  SiteRequest    -> 204; 409 if it is impossible
//! GET    permissions                           -> [String]: the actions of `admin:` that the sender may do, such as `admin:ServerInfo`
//! POST   identities             IdentityRequest -> see IdentityRequest
//! POST   keys/secret            SecretKeyChange -> CreatedKey: replaces a secret key, such as the password of a user
//! GET    keys/sso[?own]         SsoKeys: the lasting access keys of people who sign in with OpenID Connect or LDAP
//! POST   keys/sso               SsoKeyRequest
//! POST   sign-out                              -> 204: ends the session that signs the request; 409 before the upgrade is finished
//! POST   nodes/admit?node=NAME                 -> 204; 409 if the node has no empty disks, or if objects need its former disks
//! POST   nodes/drain?node=NAME                 -> 204; 409 if there is no such node, 503 if it does not answer
//! DELETE nodes/drain?node=NAME                 -> 204, also if the node is away; 409 if there is no such node
//! GET    nodes/drain?node=NAME                 -> StopCheck: whether the node may be stopped; 409 if there is no such node
//! GET    topology                              -> TopologyMoves: what has yet to move
//! GET    topology/file                         -> the present `topology.json`, as the disks have it
//! GET    topology/dispensable?disks=1,2        -> 204; 409 if objects need these disks, 503 if that is not known
//! GET    topology/new-disks                    -> NewDiskSettings, encrypted; only for root
//! POST   topology               TopologyChange -> TopologyMoves: what moves because of the change; 409 if it is impossible
//! POST   topology?dryRun=true   TopologyChange -> TopologyMoves: what would move; nothing is changed
//! GET    partitions/lost                       -> [GroupId]: the partitions that are lost with the disks that were declared lost
//! GET    partitions/lost/objects?group=N&after=POSITION -> LostObjects: a page of the keys of a lost partition; `null` if no replica is left
//! GET    partitions/lost/objects?group=N&lostBodies=true&after=POSITION -> LostObjects: keys of an intact partition whose bodies were given up
//! POST   partitions/lost        GiveUpPartitions -> PartitionsGivenUp: their objects are gone for good; 409 if a partition is not lost
//! GET    batch-jobs                            -> [BatchJob]
//! POST   batch-jobs     BatchRequest           -> BatchJob: starts, pauses, resumes or cancels a job
//! POST   batch-jobs     RewindRequest          -> BatchJob: starts a job that goes back to a time
//! GET    migrations                            -> [LiveMigration]
//! GET    migrated-version?bucket&key&version   -> MigratedVersion
//! POST   migrations     MigrationRequest       -> 204: begins or finishes the live migration of a bucket; 409 if that is impossible
//! POST   migrations/catch-up CatchUpRequest    -> CatchUp: copies what only the former server has changed in a key
//! GET    migration-records?bucket              -> BucketMigration
//! POST   migration-records  MigrationRecordChange -> 204: records that copying has begun or finished
//! GET    migration-notes?bucket or ?source     -> Notes
//! POST   migration-notes?bucket or ?source  [NoteChange] -> 204
//! GET    deployment-id                         -> the id of the deployment, as a string
//! POST   scrub          ScrubChange            -> ScrubChanged: starts, pauses or resumes a scrub of all disks
//! POST   verify         VerifyRequest          -> one step of a verification: see VerifyRequest
//! DELETE master-keys/former                    -> 204
//! GET    master-keys/stored                    -> 204; 501 if encryption is refused because the master key is in a data folder
//! DELETE master-keys/stored                    -> ReplacedDeploymentKey: retires that key; 409 if it is impossible now
//! POST   deployment-key/replace                -> ReplacedDeploymentKey; 409 if it is impossible now
//! POST   secrets/renew                         -> RenewedSecrets
//! GET    secrets/replace                       -> true if the secret is derived from a password, or is partly replaced
//! POST   secrets/replace                       -> RenewedSecrets: replaces the secret on all nodes; 409 if that is impossible now
//! GET    presign?bucket=B&key=K&method=PUT&expires=SECONDS -> PresignedUrl: the sender's permission to send that request
//! any error                                    -> AdminError, status 4xx or 5xx
//! ```
//!
//! Requests are signed like those of S3 (AWS Signature Version 4, service `s3`). The policies of the sender must allow them: `admin:*`.
//! A POST or DELETE with a parameter that is not listed for it is refused.

#![allow(missing_docs, reason = "names that say everything need no comment")]

mod advice;
pub mod backup;
mod batch;
mod bucket_rights;
pub mod catalogs;
mod event_targets;
mod identity;
mod key_selection;
mod lifecycle;
mod measurements;
mod migration;
mod migration_records;
mod new_disks;
mod notification_targets;
mod partitions;
mod placements;
mod quota_usage;
mod remote_location;
mod remotes;
mod replication_targets;
mod requests;
mod rewind;
mod secret_keys;
mod sites;
mod snapshots;
mod sso_keys;
mod stalls;
mod state;
mod verify;
mod workers;

pub use advice::{Concern, DrainState, FailingWork, Severity, StopCheck};
pub use batch::{
    BATCH_JOBS_PATH, BatchAction, BatchJob, BatchOutcome, BatchRequest, BatchResult, BatchState, BatchTask,
    ObjectName, Objects, RewindRequest,
};
pub use bucket_rights::{BUCKET_RIGHTS_PATH, BucketRights, PublicAccess};
pub use event_targets::{EVENT_TARGETS_PATH, EventTarget};
pub use identity::{
    AccountInfo, AccountUsage, CreatedKey, Definition, GroupDefinition, GroupInfo, Identities,
    IdentityRequest, KeyInfo, LimitHolder, OpenIdProviderDefinition, PolicyDefinition, PolicyDraft,
    PolicyHolder, PolicyInfo, PublicAccessBlock, Quota, RateLimits, RoleDefinition, SessionCredentials,
    Simulation, UserDefinition, UserInfo, UserUsage,
};
pub use key_selection::{KeySelection, PlannedChange, PlannedKey};
pub use lifecycle::{LIFECYCLE_PREVIEW_PATH, LifecyclePreview, LifecycleRemovals};
pub use measurements::{
    BYTES_PARAMETER, CpuProfile, DISK_SPEED_PATH, DiskSpeed, FunctionTime, LogWarning, NETWORK_SPEED_PATH,
    NetworkSpeed, PROFILE_PATH, PROFILE_SECONDS, PROFILE_SECONDS_MAX, SECONDS_PARAMETER, ThreadTime,
    WARNINGS_PATH,
};
pub use migration::{
    CATCH_UP_PATH, CatchUp, CatchUpRequest, FORMER_VERSIONS_MAX, FormerServer, FormerVersion, LeftToMigrate,
    LiveMigration, MIGRATED_VERSION_PATH, MIGRATION_LACKS_SPACE, MIGRATIONS_PATH, MigratedVersion,
    MigrationRequest,
};
pub use migration_records::{
    BucketMigration, DEPLOYMENT_ID_PATH, LEADS_TO_ANOTHER_STORE, LEADS_TO_ITSELF, MIGRATION_NOTES_PATH,
    MIGRATION_RECORDS_PATH, MigrationRecord, MigrationRecordChange, NOTE_CHANGES_MAX, NoteChange, Notes,
    OWN_SOURCE_STATUS, SENDER_HEADER, SourceIdentity, wrong_address_in,
};
pub use new_disks::{ADMIT_PATH, DISKS_PARAMETER, DISPENSABLE_PATH, NEW_DISK_SETTINGS_PATH, NewDiskSettings};
pub use notification_targets::{
    NOTIFICATION_TARGETS_PATH, NotificationTargetChange, NotificationTargetInfo, ReleaseEvents,
    SET_ASIDE_EVENTS_PATH,
};
pub use partitions::{
    GROUP_PARAMETER, GiveUpPartitions, LOST_BODIES_PARAMETER, LOST_OBJECTS_PATH, LOST_PARTITIONS_PATH,
    LostObject, LostObjects, PartitionsGivenUp, PartitionsInfo,
};
pub use placements::{FormerCode, PlaceInfo, Placements};
pub use quota_usage::QuotaUsage;
pub use remote_location::{RemoteKeys, RemoteLocation, RemoteService};
pub use remotes::{
    GatewayCache, IntelligentTiering, REMOTES_PATH, RemoteChange, RemoteInfo, RemoteKind, RemoteUsage,
    Remotes,
};
pub use replication_targets::{
    REPLICATION_TARGETS_PATH, ReplicationTargetChange, ReplicationTargetInfo, ReplicationTargetRequest,
    STATED_RULES_HEADER,
};
pub use requests::{
    AFTER_PARAMETER, DiskTime, FILTER_PARAMETER, LIVE_REQUESTS_MAX, LiveRequest, LiveRequests, PartitionTime,
    REQUEST_PARAMETER, REQUESTS_PATH, SLOW_REQUESTS_PATH, SlowRequest, TraceFilter, Wait, WaitKind,
};
pub use rewind::{Rewind, RewindChanges};
pub use secret_keys::{SECRET_KEY_PATH, SIGN_OUT_PATH, SecretKeyChange};
pub use sites::{
    NewSite, OtherSite, SITE_CONFIRMATION_PATH, SITES_PATH, SiteAddress, SiteComparison, SiteRequest, Sites,
};
pub use snapshots::{
    ChangedKey, DEDUPLICATION_PATH, ForkSource, KeyChange, REMOVE_OLDER_PARAMETER, SHARING_PATH,
    SNAPSHOTS_PATH, SharingInfo, SnapshotChanges, SnapshotInfo, SnapshotKind, SnapshotRange, SnapshotRequest,
    SnapshotSchedule, Snapshots,
};
pub use sso_keys::{OWN_PARAMETER, SSO_KEYS_PATH, SsoKeyRequest, SsoKeys, SsoPerson};
pub use stalls::{STALLS_PATH, Stall, StallCause, StallKind, Stalls};
pub use state::{FlushMode, SftpInfo};
pub use verify::{
    BadObject, ChunkId, ListedChunks, ListedDisk, PlacedPart, VERIFIED_GROUPS_MAX, VERIFY_PATH,
    VerifiedRecords, VerifyPlan, VerifyPosition, VerifyRequest, VersionSums, WrongUsage,
};
pub use workers::{WORKERS_PATH, Worker, WorkerError, WorkerState, Workers};

use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::topology::{FailureDomain, NodeLabels, Throttle};
use buckets_ring::{Coding, MemberState, TimesOfDay};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// GET: [`ServerInfo`].
pub const INFO_PATH: &str = "/buckets/admin/v1/info";
/// A simplified form of [`IDENTITIES_PATH`] for managing users who may read and write all buckets. GET lists
/// the users. POST adds a user, with an optional `accessKey` and `secretKey`. DELETE removes a user.
pub const USERS_PATH: &str = "/buckets/admin/v1/users";
/// Query parameter of DELETE on [`USERS_PATH`]: the user to remove.
pub const ACCESS_KEY_PARAMETER: &str = "accessKey";
/// GET: [`Activity`].
pub const ACTIVITY_PATH: &str = "/buckets/admin/v1/activity";
/// Query parameter of [`INFO_PATH`] and [`ACTIVITY_PATH`]: the maximum age of a cached response, in
/// milliseconds. Without the parameter, all nodes are queried.
pub const AGE_MAX_PARAMETER: &str = "maxAgeMs";
/// GET: a list of [`BucketUsage`]. The parameter `bucket` restricts the list to one bucket.
/// POST: sets a new [`Quota`] for the bucket named by `bucket`.
pub const BUCKETS_PATH: &str = "/buckets/admin/v1/buckets";
/// GET: a list of [`UsageSample`], oldest first, of all buckets or of the one that the parameter `bucket` names.
pub const USAGE_HISTORY_PATH: &str = "/buckets/admin/v1/buckets/history";
/// POST: a new [`Compression`] for the bucket that the parameter `bucket` names.
pub const COMPRESSION_PATH: &str = "/buckets/admin/v1/buckets/compression";
/// Query parameter of POST on [`COMPRESSION_PATH`]: the part of the settings to leave unchanged, regardless
/// of the request body. Either `objects` (the suffixes and types) or `gzip`.
pub const KEEP_PARAMETER: &str = "keep";
/// POST: new [`ETags`] for the bucket that the parameter `bucket` names.
pub const ETAGS_PATH: &str = "/buckets/admin/v1/buckets/etags";
/// GET: whether new objects are encrypted (SSE-S3) even in buckets without a default encryption. POST enables
/// this setting, and DELETE disables it.
pub const DEFAULT_ENCRYPTION_PATH: &str = "/buckets/admin/v1/buckets/default-encryption";
/// GET: a list of the admin actions that the caller may perform, such as `admin:ServerInfo`.
pub const PERMISSIONS_PATH: &str = "/buckets/admin/v1/permissions";
/// POST: [`IdentityRequest`].
pub const IDENTITIES_PATH: &str = "/buckets/admin/v1/identities";
/// GET: [`StopCheck`]. POST: drains a node. DELETE: cancels the drain.
pub const DRAIN_PATH: &str = "/buckets/admin/v1/nodes/drain";
/// Query parameter of [`DRAIN_PATH`] and [`PROFILE_PATH`]: [`NodeInfo::name`].
pub const NODE_PARAMETER: &str = "node";
/// GET: the remaining [`TopologyMoves`]. POST: applies a [`TopologyChange`].
pub const TOPOLOGY_PATH: &str = "/buckets/admin/v1/topology";
/// GET: the current `topology.json`.
pub const TOPOLOGY_FILE_PATH: &str = "/buckets/admin/v1/topology/file";
/// Query parameter of POST on [`TOPOLOGY_PATH`]: with `true`, the change is planned but not applied. Values
/// other than `true` and `false` are refused.
pub const DRY_RUN_PARAMETER: &str = "dryRun";
/// POST: a [`ScrubChange`]; returns [`ScrubChanged`].
pub const SCRUB_PATH: &str = "/buckets/admin/v1/scrub";
/// DELETE: removes the master keys that were replaced.
pub const FORMER_MASTER_KEYS_PATH: &str = "/buckets/admin/v1/master-keys/former";
/// GET: fails with 501 if encryption is refused because the master key lies in a data folder. DELETE: retires
/// that key, and returns [`ReplacedDeploymentKey`].
pub const STORED_MASTER_KEYS_PATH: &str = "/buckets/admin/v1/master-keys/stored";
/// POST: replaces the key that encrypts the data keys of objects, and returns [`ReplacedDeploymentKey`].
pub const REPLACE_DEPLOYMENT_KEY_PATH: &str = "/buckets/admin/v1/deployment-key/replace";
/// POST: creates a new deployment key after the master keys of the current one were lost, and returns
/// [`ReplacedDeploymentKey`]. The old key stays stored, in case a lost master key is found again.
pub const SET_ASIDE_DEPLOYMENT_KEY_PATH: &str = "/buckets/admin/v1/deployment-key/set-aside";

/// The key of the deployment that encrypts the data keys of new objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeploymentKeyInfo {
    /// 1 for the first key; each replacement adds one.
    pub number: u16,
    /// When this key replaced the previous key; `null` for the first key.
    pub replaced_unix_ms: Option<u64>,
    /// The number of master keys that can decrypt this key.
    pub master_keys: usize,
}

/// The result of replacing the deployment's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplacedDeploymentKey {
    /// The new key.
    pub key: DeploymentKeyInfo,
    /// The nodes that have not confirmed the new key. They may use the former key until they can reach the
    /// other nodes again.
    pub late_nodes: Vec<String>,
}

/// POST: re-encrypts the stored secrets with the current secret of the cluster file, and returns
/// [`RenewedSecrets`].
pub const RENEW_SECRETS_PATH: &str = "/buckets/admin/v1/secrets/renew";

/// POST: replaces the secret in the cluster files that the nodes keep in their folders, and returns
/// [`RenewedSecrets`]. GET: whether the secret has to be replaced.
pub const REPLACE_SECRET_PATH: &str = "/buckets/admin/v1/secrets/replace";

/// The result of re-encrypting the stored secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenewedSecrets {
    /// The number of access keys whose secret keys had been encrypted with an earlier cluster secret.
    pub access_keys: usize,
}

/// GET: [`PresignedUrl`]. Parameters: `bucket`, `key`, `method` (default: GET), and `expires` in seconds
/// (default: 3600). Other parameters are added to the URL, unless their names begin with `X-Amz-`.
pub const PRESIGN_PATH: &str = "/buckets/admin/v1/presign";

/// A URL for one request, for clients that cannot sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresignedUrl {
    /// The presigned URL. Its host is the one to which the presign request was sent.
    pub url: String,
}

/// The state of a deployment, as seen by the node that answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServerInfo {
    /// Version of `bucketsd`.
    pub version: String,
    pub deployment_id: DeploymentId,
    /// Version of the topology.
    pub generation: u64,
    /// The format level. Every release that supports this level can read the stored data. `null` if not
    /// known.
    pub level: Option<u16>,
    /// Whether all nodes support a format level newer than the current one, so that an upgrade can be
    /// finished.
    pub can_finish_upgrade: bool,
    /// The key for encrypted objects, as this node knows it; `null` until one is needed.
    pub deployment_key: Option<DeploymentKeyInfo>,
    /// Seconds since this node started.
    pub uptime_seconds: u64,
    /// How safe the data is. This verdict is never better than the worst verdict of any set. Other problems
    /// can make it worse, such as unreadable objects, nodes that do not report, or a failing key service.
    pub verdict: Verdict,
    /// The reason for the verdict, as one sentence to be shown after the verdict.
    pub summary: String,
    /// Problems that need attention, the most urgent first.
    pub attention: Vec<Concern>,
    /// Why load balancers should avoid the responding node, as reported by its `/ready` endpoint; `null` if
    /// the node is ready.
    pub not_ready: Option<String>,
    /// All nodes; empty if the deployment has local disks only.
    pub nodes: Vec<NodeInfo>,
    /// How each responding node uses its machine. Present even if the deployment has local disks only.
    pub machines: Vec<MachineInfo>,
    /// All sets that are not removed.
    pub sets: Vec<SetInfo>,
    /// The progress of splits and the unavailable partitions.
    pub partitions: PartitionsInfo,
    /// The number of partition places that are moving between disks, for example because disks were added,
    /// lost or rebalanced, or are being removed.
    pub moves: u64,
    /// The number of new disks that are waiting for their share of the data. They normally get it when the
    /// current moves and partition splits have finished, and when there is space for all data of lost disks.
    pub waiting_disks: u64,
    /// Endpoints of the disks that are out of service and that the current data moves are waiting for.
    pub moves_wait_for: Vec<String>,
    /// Endpoints of the target disks of the current data moves that are full, or too full for the rebuild of
    /// a lost disk. Data destined for these disks is waiting for space.
    pub moves_lack_space_on: Vec<String>,
    /// The time of day in UTC at which automatic moves resume; `null` if no automatic move is waiting.
    pub moves_wait_until: Option<String>,
    /// The sets whose objects are being re-encoded with another erasure code.
    pub recoded: Vec<RecodedSet>,
    /// Endpoints of the disks that are out of service and that the re-encoding of objects is waiting for.
    pub recoding_waits_for: Vec<String>,
    /// Limits for moves and repairs.
    pub throttle: Throttle,
    /// Whether uploads are refused before they use up the space that is needed to rebuild a lost node. See
    /// [`AfterLoss`].
    pub keeps_reserve: bool,
    /// The damage that the nodes have found and repaired since they started.
    pub damage: DamageInfo,
    /// Progress of repairs; `null` if not known.
    pub repairs: Option<RepairInfo>,
    /// A sample of the objects that cannot be repaired, because too few of their chunks are left or their
    /// record is damaged. Each entry contains the bucket, key, version and problem.
    pub unreadable: Vec<String>,
    /// The nodes that cannot obtain keys from the key service (`[kms]`).
    pub key_service_failures: Vec<KeyServiceFailure>,
    /// Events that the nodes have dropped since they started.
    pub events_dropped: u64,
    /// Targets for which events have been waiting for more than a minute.
    pub late_targets: Vec<LateTarget>,
    /// The number of events that are set aside, by the name of the target that could not store them.
    #[serde(default)]
    pub set_aside_events: BTreeMap<String, u64>,
    /// Background work that has been failing for more than a minute, or that has repeatedly failed with an
    /// error that cannot resolve by itself.
    pub failing_work: Vec<FailingWork>,
    /// The pending work of lifecycle rules; `null` if nothing is due.
    pub expirations: Option<ExpirationInfo>,
    /// The kinds of background work that are behind.
    pub backlogs: Vec<BacklogInfo>,
    /// Bytes of bodies that the nodes keep in memory.
    pub cached_bytes: u64,
    /// Tiers, gateway buckets and the sources of live migrations, without their locations. They do not change the verdict.
    pub remotes: Vec<RemoteInfo>,
    /// The other sites, without their URLs. They do not change the verdict.
    pub sites: Vec<OtherSite>,
    pub flush: FlushMode,
    /// Whether the verdict would be `safe` if it were not for the `flush` mode.
    pub lacks_only_flushes: bool,
    pub last_backup: Option<backup::LastBackup>,
    /// The SFTP server of the responding node; `null` if that node does not serve SFTP.
    pub sftp: Option<SftpInfo>,
    /// Whether the responding node follows MinIO where MinIO and AWS differ; `null` from a node of 0.4.0.
    pub is_as_minio: Option<bool>,
    /// The records of migrations, by bucket. Only a caller with `admin:ListTier` for a bucket sees its record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrations: BTreeMap<String, MigrationRecord>,
}

impl ServerInfo {
    /// The disks of all sets.
    pub fn disks(&self) -> impl Iterator<Item = &DiskInfo> {
        self.sets.iter().flat_map(|set| &set.disks)
    }

    /// Whether any set has [`SetInfo::no_redundancy`].
    pub fn no_redundancy(&self) -> bool {
        self.sets.iter().any(|set| set.no_redundancy)
    }

    /// Sets `flush` to [`FlushMode::Background`], and lowers every `safe` verdict to `degraded`.
    pub fn mark_background_flush(&mut self) {
        self.flush = FlushMode::Background;
        self.lacks_only_flushes = self.verdict == Verdict::Safe;
        let of_sets = self.sets.iter_mut().map(|set| &mut set.verdict);
        for verdict in of_sets.chain([&mut self.verdict]) {
            *verdict = Verdict::Degraded.max(*verdict);
        }
        self.summary = format!("a power failure can lose or damage anything; {}", self.summary);
    }

    /// Returns the verdict without regard to the `flush` mode, which is the operator's choice rather than a
    /// failure.
    pub fn health(&self) -> Verdict {
        if self.lacks_only_flushes { Verdict::Safe } else { self.verdict }
    }
}

/// How a node uses its machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MachineInfo {
    /// [`NodeInfo::name`]; `null` if the deployment has local disks only.
    pub node: Option<String>,
    /// The I/O back end: `io_uring` or `epoll`.
    pub io: String,
    /// Why the I/O back end was chosen.
    pub io_reason: String,
    /// The compromises that the node makes because of its resource limits and file systems, as sentences for
    /// operators.
    pub concessions: Vec<String>,
}

/// A node that cannot use the key service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyServiceFailure {
    /// The name of the node; empty if the deployment has no cluster file.
    pub node: String,
    pub why: String,
}

/// Counts of damage, summed over the nodes that responded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DamageInfo {
    /// Blocks with a wrong checksum, and missing chunks.
    pub corrupt_blocks: u64,
    /// Blocks that were reconstructed for a reader.
    pub reconstructed_blocks: u64,
    /// Missing or damaged chunks that were rebuilt.
    pub repaired_chunks: u64,
    /// Damage in logs and tables.
    pub corrupt_metadata: u64,
}

/// A target that rejects events about objects, or accepts them too slowly. The target is a webhook, a message
/// broker or a bucket of another deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LateTarget {
    /// The target's name in the configuration, prefixed with `replication/` for a replication target. Empty
    /// for events whose targets are not known yet.
    pub name: String,
    /// The number of events waiting for this target.
    pub waiting: u64,
    /// How long the oldest event has been waiting.
    pub oldest_seconds: u64,
    /// Why the events are waiting; `null` if not known.
    pub why: Option<String>,
}

/// A kind of background work, on the core where it is furthest behind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BacklogInfo {
    /// The name of the kind of work, as used in metrics.
    pub work: String,
    /// From 0 (on time) to 100 (far behind).
    pub backlog_percent: u8,
    /// The percentage of CPU and disk time that the work may use at this backlog while it competes with
    /// clients.
    pub share_percent: u8,
}

/// Progress of lifecycle rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExpirationInfo {
    /// The number of objects that lifecycle rules are due to examine, because the objects may have expired.
    pub objects_due: u64,
    /// Objects, versions and uploads that are removed per second, on average in the last minute.
    pub per_second: u64,
}

/// Counters of the requests of S3 clients, excluding the requests of operators and monitoring. To compute
/// rates, query the counters twice and take the difference.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Activity {
    /// How long ago the nodes reported these counters.
    pub age_ms: u64,
    /// The counters of the nodes that responded.
    pub nodes: Vec<NodeActivity>,
    /// The names of the nodes that did not respond.
    pub silent_nodes: Vec<String>,
}

/// The request counters of one node, counted since the node started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeActivity {
    /// [`NodeInfo::name`]; `null` if the deployment has local disks only.
    pub node: Option<String>,
    /// Seconds since the node started.
    pub uptime_seconds: u64,
    /// CPU time used since the node started; `null` if not known.
    pub cpu_micros: Option<u64>,
    /// The number of the node's cores that serve requests; `null` if not known.
    pub cores: Option<u16>,
    /// The number of finished requests.
    pub requests: u64,
    /// The number of requests with a status from 400 to 499.
    pub client_errors: u64,
    /// The number of requests with a status of 500 or above.
    pub server_errors: u64,
    /// Bytes of request bodies.
    pub bytes_received: u64,
    /// Bytes of response bodies.
    pub bytes_sent: u64,
    /// A histogram of request latency, measured from the request head to the last byte sent.
    pub latency_micros: Vec<LatencyCount>,
}

/// One bucket of a latency histogram: the requests that took longer than the previous bucket's bound, and at
/// most `up_to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LatencyCount {
    /// The upper bound in microseconds; `null` for the last bucket, which has no bound.
    pub up_to: Option<u64>,
    /// The number of requests in this histogram bucket.
    pub count: u64,
}

/// A bucket with its usage and settings. Incomplete multipart uploads are not counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BucketUsage {
    pub name: String,
    /// The account that owns the bucket.
    pub account: String,
    pub created_unix_ms: u64,
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all objects and versions.
    pub bytes: u64,
    pub quota: Quota,
    pub compression: Compression,
    /// How the ETags of new objects are computed.
    pub etags: ETags,
    /// Whether identical parts of the bucket's objects are stored only once.
    pub deduplication: bool,
    /// The number of snapshots of the bucket.
    pub snapshots: usize,
    pub snapshot_schedule: Option<SnapshotSchedule>,
    /// The source of the bucket, if it is a fork. The usage of a fork counts only the data written to the
    /// fork itself.
    pub fork_of: Option<ForkSource>,
    /// Whether the bucket is a caching proxy for a bucket of another store. If so, the usage counts only its
    /// cache.
    pub is_gateway: bool,
    /// The usage that counts towards the quota; absent if not known. A list of all buckets includes it only
    /// where a quota applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_usage: Option<QuotaUsage>,
}

/// The usage of one bucket, or of all buckets, at one point in time. Samples are kept for every hour of the
/// last week, and for the start of each of the last 400 days.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UsageSample {
    pub unix_ms: u64,
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all objects and versions.
    pub bytes: u64,
}

/// Selects the new objects of a bucket that are compressed: objects that match one of `suffixes` or one of
/// `types`. If both lists are empty, no object is compressed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Compression {
    /// Key suffixes, such as `.log`.
    pub suffixes: Vec<String>,
    /// Content types, such as `application/json`. `text/*` means all that begin with `text/`, and `*` all objects.
    pub types: Vec<String>,
    /// Whether the S3 API sends objects and listings with gzip to clients that accept it, regardless of how
    /// the objects are stored.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gzip: bool,
}

/// How the ETags of a bucket's new objects are computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ETags {
    /// The MD5 of the object.
    #[default]
    Md5,
    /// The CRC64NVME of the object, unless the request contains an MD5. A CRC-based ETag ends with `-1`.
    #[serde(rename = "crc64nvme")]
    Crc64Nvme,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// All disks are healthy and nothing needs repair.
    Safe,
    /// Disks are missing or damaged, or objects may be missing chunks. A further disk can still fail without
    /// loss of data.
    Degraded,
    /// The next failure may lose data, or some data cannot be read now.
    AtRisk,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Safe => "safe",
            Verdict::Degraded => "degraded",
            Verdict::AtRisk => "at risk",
        })
    }
}

/// Whether a node is responding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeCondition {
    /// The node is responding.
    Up,
    /// The node is responding, and is handing over the leadership of all its Raft groups so that it can be
    /// stopped.
    Draining,
    /// The node has not responded since the reporting node started.
    Awaited,
    /// The node has stopped responding.
    Unreachable,
    /// A state that this version does not know.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for NodeCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            NodeCondition::Up => "up",
            NodeCondition::Draining => "draining",
            NodeCondition::Awaited => "awaited",
            NodeCondition::Unreachable => "unreachable",
            NodeCondition::Unknown => "unknown",
        })
    }
}

/// Why the data of an unresponsive node is rebuilt on other disks only after six times `heal_after`, which is
/// later than usual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealDelay {
    /// The node was drained.
    Drained,
    /// More than one node and more than a third of all nodes are unresponsive, so the network is probably the
    /// cause.
    ManyNodesGone,
    /// A reason that this version does not know.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeInfo {
    /// `host:port`, as in the cluster file.
    pub name: String,
    pub labels: NodeLabels,
    /// Whether this is the node that answers the request.
    pub own: bool,
    /// Whether the node is responding.
    pub condition: NodeCondition,
    /// Why the rebuild of the node's data on other disks is delayed; `null` if the node is responding or
    /// there is no extra delay.
    pub heal_delay: Option<HealDelay>,
    /// Whether the node responds much more slowly than it used to, or than other nodes do. Other nodes are
    /// then preferred as leaders of Raft groups.
    pub slow: bool,
    /// How far the node's clock is ahead of most other nodes' clocks (negative if behind). 0 if the clocks
    /// agree; `null` if not known.
    pub clock_error_seconds: Option<i64>,
    /// The number of Raft groups that the node leads, including the root group; `null` if not known.
    pub leads: Option<u64>,
    /// The number of the node's cores; `null` if not known.
    pub cores: Option<u16>,
    /// The newest format level that the node supports; `null` if the node does not respond.
    pub newest_level: Option<u16>,
    /// The version of `bucketsd` on the node; `null` if the node does not respond.
    pub version: Option<String>,
    /// How long the node has been running; `null` if it does not respond.
    pub uptime_seconds: Option<u64>,
    /// The number of the node's disks that are in service.
    pub disks_in_service: u32,
    /// The total number of the node's disks.
    pub disks_total: u32,
    /// The smoothed round-trip time to the node, in microseconds.
    pub round_trip_micros: Option<u64>,
    /// Connections from the reporting node to this node; `null` for the reporting node itself.
    pub connections: Option<ConnectionsInfo>,
    /// The connections that the node has refused since it started, counted by reason. Reasons that did not
    /// occur are omitted.
    pub refused: Option<BTreeMap<String, u64>>,
    /// Repairs in the partitions that the node leads.
    pub repairs: Option<RepairInfo>,
}

/// Counters of the connections from one node to another since the connecting node started, summed over all
/// cores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConnectionsInfo {
    pub made: u64,
    pub lost: u64,
    /// Connection attempts that got no response.
    pub unreachable: u64,
    /// Refused attempts, by reason; reasons that did not occur are left out.
    pub refused: BTreeMap<String, u64>,
}

/// Progress of repairs: writing lost or damaged chunks again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RepairInfo {
    /// Parts of objects whose chunks have to be written to a disk.
    pub parts_to_repair: u64,
    /// How many of `parts_to_repair` are missing no chunks and only have to move to other disks.
    pub parts_to_move: u64,
    /// Whether there may be more parts to repair than were counted. Nodes count a limited number of parts,
    /// starting with the parts that are missing the most chunks. Also true while `places_unlisted` is not 0.
    pub more_parts: bool,
    /// The number of places on new disks whose parts have not all been listed yet. The unlisted parts are
    /// missing from the counts of parts and of bytes.
    pub places_unlisted: u64,
    /// How many of `places_unlisted` are missing no chunks, because they are only moving between healthy
    /// disks.
    pub places_only_moving: u64,
    /// The size of the chunks to be written, including the chunks of parts beyond the counting limit.
    pub bytes_to_repair: u64,
    /// Bytes of chunks written per second, averaged over the last 30 seconds.
    pub bytes_per_second: u64,
    /// Chunks repaired since the nodes started.
    pub chunks_repaired: u64,
    /// The total size of the chunks repaired since the nodes started.
    pub bytes_repaired: u64,
    /// Bytes of objects that might still need to be rewritten with another erasure code.
    pub bytes_to_recode: u64,
    /// Bytes of parts that were written again with another erasure code since the nodes started.
    pub bytes_recoded: u64,
    /// Bytes re-encoded with another erasure code per second, averaged over the last 30 seconds.
    pub recoded_bytes_per_second: u64,
    /// The number of Raft log entries by which disks lag behind their leaders. The small normal lag of
    /// healthy disks is not counted.
    pub entries_behind: u64,
    /// Nodes that did not report; their repairs are missing in these sums.
    pub nodes_unknown: u32,
    /// The number of partitions that have no leader, or whose new leader does not yet know what needs repair.
    /// Their repairs are missing from these sums.
    pub partitions_unknown: u32,
}

impl RepairInfo {
    /// Whether the sums cover all nodes and partitions.
    pub fn is_complete(&self) -> bool {
        self.nodes_unknown == 0 && self.partitions_unknown == 0
    }

    /// Returns the number of places that may be missing chunks of parts that have not been counted yet.
    pub fn places_in_doubt(&self) -> u64 {
        self.places_unlisted.saturating_sub(self.places_only_moving)
    }

    /// Returns the number of parts that are known to be missing chunks.
    pub fn parts_lacking(&self) -> u64 {
        self.parts_to_repair.saturating_sub(self.parts_to_move)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SetInfo {
    /// The number of the set.
    pub set: u16,
    /// The set's erasure code, K+M.
    pub erasure: Coding,
    /// The storage class of the objects that the set stores; `null` for an ordinary set, which is not
    /// dedicated to a storage class.
    pub class: Option<String>,
    /// Active or draining.
    pub state: MemberState,
    pub verdict: Verdict,
    /// How many more disks may fail while everything stays readable; `null` if some data is not readable now.
    pub failures_tolerated: Option<u8>,
    /// Like `failures_tolerated`, but counts devices: disks that are directories of one file system fail
    /// together.
    pub device_failures_tolerated: Option<u8>,
    /// Whether the failure of one device loses data even while all disks are healthy, because the code is 1+0
    /// or too many disks share a file system. This does not affect the verdict.
    pub no_redundancy: bool,
    pub writable: bool,
    /// Whether the set keeps space free for the chunks of a lost node. Even with
    /// [`ServerInfo::keeps_reserve`], the set keeps no reserve if it has too few disks, if the reserve would
    /// take half of its space or more, or if its disks share a file system.
    pub keeps_reserve: bool,
    /// Whether uploads are refused because only the set's reserve is still free.
    pub full: bool,
    /// 0 if it is known that no object of the set is missing chunks, and `null` otherwise. The server does
    /// not count such objects.
    pub degraded_objects: Option<u64>,
    /// The disks of the set, ordered by number.
    pub disks: Vec<DiskInfo>,
    /// The disks on which the set's partitions are placed.
    pub placements: Placements,
    /// The former erasure codes of objects that still have to be written again.
    pub former_codes: Vec<FormerCode>,
    /// The used and free space of the set.
    pub space: SpaceInfo,
    /// Whether the set can be rebuilt after the loss of a node (or of a disk, if all disks are local).
    pub after_loss: AfterLoss,
    /// Which nodes may fail at the same time while all disks are in service; `null` if there is only one
    /// node.
    pub tolerates: Option<DomainFailures>,
}

impl SetInfo {
    /// Returns the lost disks whose chunks cannot be rebuilt, because the remaining disks are too few or have
    /// too little space.
    pub fn lost_disks_to_replace(&self) -> impl Iterator<Item = &DiskInfo> {
        let has_places =
            move |disk: &&DiskInfo| self.placements.iter().flatten().any(|place| place.disk == disk.number);
        self.disks.iter().filter(|disk| disk.lost).filter(has_places)
    }
}

/// The used and free space of a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SpaceInfo {
    /// Bytes of chunks, parity included.
    pub stored_bytes: u64,
    /// The estimated bytes of new objects for which all K+M chunks still fit. Objects are spread over all
    /// sets of their storage class, so a full disk in another of these sets also lowers this value.
    pub free_bytes: u64,
    /// The number of disks that did not report. They are left out of the other fields.
    pub unknown_disks: u32,
}

/// Whether the remaining disks of a set can store the chunks of a lost node (or of a lost disk, if all disks
/// are local), in the worst case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "rebuild", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum AfterLoss {
    /// The chunks fit on the remaining disks.
    Possible {
        /// An estimate of how many more bytes of objects can be stored before the chunks of a lost node no
        /// longer fit.
        free_bytes: u64,
    },
    /// Not all chunks fit.
    TooLittleSpace {
        /// Missing space, estimated.
        lacking_bytes: u64,
    },
    /// Fewer than K+M disks remain.
    TooFewDisks {
        /// How many disks are missing.
        disks_to_add: usize,
    },
    /// Not known, or a case that this version does not know.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskCondition {
    /// The disk is in service and has all of its chunks.
    Ok,
    /// A write or flush failed. The disk is not used until it has been reopened.
    Fenced,
    /// The disk's metadata is damaged. Its chunks are still read, but nothing is written to it. The disk has
    /// to be replaced.
    Damaged,
    /// The disk is in service, but some of its chunks have yet to be rebuilt. Until the rebuild ends, the
    /// disk counts as missing in the set's fault tolerance for reads.
    Rebuilding,
    /// Not found, not readable, or not formatted.
    Missing,
    /// Not known yet, or a state that this version does not know.
    #[serde(other)]
    Unknown,
}

impl DiskCondition {
    /// Whether the disk accepts reads and writes.
    pub fn is_in_service(self) -> bool {
        matches!(self, DiskCondition::Ok | DiskCondition::Rebuilding)
    }
}

impl fmt::Display for DiskCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            DiskCondition::Ok => "ok",
            DiskCondition::Fenced => "fenced",
            DiskCondition::Damaged => "damaged",
            DiskCondition::Rebuilding => "rebuilding",
            DiskCondition::Missing => "missing",
            DiskCondition::Unknown => "unknown",
        })
    }
}

/// How full a disk is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FullnessInfo {
    /// At least 10% of the disk is free for objects.
    HasSpace,
    /// Less than 10% of the disk is free for objects.
    NearlyFull,
    /// Almost nothing is free: uploads are refused.
    Full,
    /// The disk's node did not report a value, or this version does not know the value.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskInfo {
    /// The number of the disk in the deployment.
    pub number: u16,
    /// The position of the disk among the disks of its set.
    pub slot: usize,
    /// Whether the disk's chunks are being moved away so that the disk can be removed.
    pub draining: bool,
    /// Whether the disk was declared lost, either by an operator or because it was missing for too long.
    pub lost: bool,
    pub uuid: DiskUuid,
    /// The disk's directory. In a cluster, the name of the node precedes it.
    pub endpoint: String,
    /// The [`NodeInfo::name`] of the disk's node; `null` if the deployment has local disks only.
    pub node: Option<String>,
    pub path: String,
    pub condition: DiskCondition,
    /// Whether the disk's chunk table was damaged. If so, any of its chunks may be missing until they have
    /// been rebuilt.
    pub table_damaged: bool,
    /// Whether the disk is much slower than the other disks.
    pub slow: bool,
    pub latency: LatencyInfo,
    /// What happened to the disk and what to do, if `condition` is not `ok`.
    pub reason: Option<String>,
    /// The size of the disk's file system, in bytes. If several disks share a file system, as in a trial
    /// setup, its size and free space are divided among them.
    pub total_bytes: Option<u64>,
    /// Bytes free for objects. This excludes the node's own reserve, and includes the space that deleted
    /// objects have left inside the disk's files.
    pub free_bytes: Option<u64>,
    /// Bytes that chunks occupy on the disk.
    pub stored_bytes: Option<u64>,
    /// The health data that the drive reports about itself.
    pub health: HealthInfo,
    /// Whether uploads are refused for lack of space, or soon will be.
    pub fullness: FullnessInfo,
    /// Damaged blocks and records found on the disk since its node started.
    pub damage_found: Option<u64>,
    /// A copy of `damage_found` under its former name.
    pub corruptions: Option<u64>,
    /// The number of Raft log entries by which the disk's replicas lag behind their leaders.
    pub entries_behind: u64,
    /// The progress of the disk's scrub; `null` if not known.
    pub scrub: Option<ScrubInfo>,
}

/// The health data that a drive reports about itself. A field is `null` if the drive does not report it, or
/// if the node cannot query it. All fields except the temperature require the service `buckets-smart` to run
/// on the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthInfo {
    /// In degrees Celsius.
    pub temperature: Option<u64>,
    /// Whether the drive has partly failed, or predicts that it will fail soon.
    pub failing: Option<bool>,
    /// The percentage of the drive's rated write endurance that is used up. May exceed 100.
    pub wear_percent: Option<u64>,
    /// The percentage of the drive's spare blocks that is left.
    pub spare_percent: Option<u64>,
    /// How often the drive has failed to read or retain data over its lifetime.
    pub media_errors: Option<u64>,
}

/// The average latency of a disk's recent operations in microseconds, as measured by the requesting nodes. A
/// field is `null` if there was no such operation in the last five minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LatencyInfo {
    /// The latency of reading blocks of objects.
    pub read_micros: Option<u64>,
    /// The latency of writing blocks of objects.
    pub write_micros: Option<u64>,
    /// The latency of flushing a metadata change.
    pub flush_micros: Option<u64>,
}

/// The progress of a disk's scrub, which reads the data and compares it with its checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScrubInfo {
    /// Whether the scrub is off, paused, scheduled or started by an operator.
    pub state: ScrubState,
    /// The fraction of the disk's data that the current pass has verified, from 0 to 1.
    pub verified: f64,
    /// When the current pass began, in Unix milliseconds.
    pub began_unix_ms: u64,
    /// When the last full pass ended, in Unix milliseconds; `null` if there was none.
    pub completed_unix_ms: Option<u64>,
    /// Bytes verified since the disk was opened.
    pub verified_bytes: u64,
    /// Damaged blocks found since the disk was opened.
    pub damaged_blocks: u64,
    /// Damaged chunks repaired since the disk was opened.
    pub repaired_chunks: u64,
    /// Damaged chunks that are not repaired yet.
    pub damaged_chunks: u64,
    /// On how many of the last 30 days the disk had errors: it returned damaged data, or failed to read or write.
    pub error_days: u64,
}

/// Whether the data of a disk is being verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScrubState {
    /// There is no schedule, so a scrub runs only if an operator starts it.
    Off,
    /// Paused by an operator.
    Paused,
    /// The scrub runs on schedule, spread evenly over the configured period.
    Scheduled,
    /// An operator started the scrub, which runs as fast as the limits permit.
    Running,
    /// A state that this version does not know.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for ScrubState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            ScrubState::Off => "off",
            ScrubState::Paused => "paused",
            ScrubState::Scheduled => "scheduled",
            ScrubState::Running => "running",
            ScrubState::Unknown => "unknown",
        })
    }
}

/// What to do with the scrubs of all disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScrubChange {
    /// Verify all data now.
    Start,
    /// Pause all scrubs until they are started or resumed.
    Pause,
    /// Resume paused scrubs.
    Resume,
}

/// The answer to a [`ScrubChange`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScrubChanged {
    /// Endpoints of the disks that are not in service or did not respond. The change was not applied to these
    /// disks.
    pub unreached: Vec<String>,
}

/// A change of the topology, for example `{"removeSet":{"set":0}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum TopologyChange {
    /// Adds a set of at least K+M disks.
    AddSet { disks: Vec<AddedDisk> },
    /// Adds a set that stores only the bodies of objects with the given storage class.
    AddClassSet {
        disks: Vec<AddedDisk>,
        class: String,
        /// The erasure code of the new set. Defaults to the code of the newest set with this class, or else
        /// of the newest set without a class.
        #[serde(skip_serializing_if = "Option::is_none")]
        erasure: Option<Coding>,
    },
    /// Adds disks to a set.
    AddDisks { set: u16, disks: Vec<AddedDisk> },
    /// Removes disks, after their data was moved to other disks.
    RemoveDisks {
        /// The numbers of the disks to remove.
        disks: Vec<u16>,
        /// Remove the disks even if too few would be left to read some objects.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accept_loss: bool,
    },
    /// Removes a set, after its data was moved to other sets.
    RemoveSet { set: u16 },
    /// Switches new objects to another erasure code, and re-encodes the existing objects.
    Recode {
        /// The set to re-encode. If omitted, all active sets without a storage class are re-encoded.
        #[serde(skip_serializing_if = "Option::is_none")]
        set: Option<u16>,
        erasure: Coding,
    },
    /// Limits moves and repairs.
    SetThrottle(ThrottleChange),
    /// Sets whether uploads are refused before they use up the space that is needed to rebuild a lost node.
    KeepReserve(bool),
    /// Sets the rack and zone of a node. The chunks of an object are spread over zones and racks if there are enough of them.
    LabelNode {
        /// The [`NodeInfo::name`] of the node. The node may also be one that will be added later.
        node: String,
        /// The new labels, which replace the node's former labels.
        #[serde(deserialize_with = "requested_labels")]
        labels: NodeLabels,
    },
    /// Gives the machine of a deployment with local disks a node name, so that other nodes can join.
    NameNode {
        /// The new node name, as `host:port`.
        node: String,
    },
    /// Moves data from fuller disks to emptier ones.
    Rebalance {},
    /// Reverts the moves in progress: disks that are being removed stay, and disks that were just added are
    /// removed again. If the moves were part of a rebalancing, the rebalancing schedule is set to `never`.
    CancelMoves {},
    /// Raises the format level to the newest one that all nodes understand. Nodes and gateways of older versions are refused from then on.
    FinishUpgrade {},
    /// Declares disks lost, so that the deployment continues without them. The disks stay in the topology,
    /// and can still return until they are removed or replaced.
    LoseDisks {
        /// The numbers of the lost disks.
        disks: Vec<u16>,
        /// Declare the disks lost even if too few would be left to read some objects.
        #[serde(default)]
        accept_loss: bool,
    },
}

/// Deserializes the labels of a request, rejecting unknown fields, because a misspelt label would remove the
/// current label. In responses, [`NodeLabels`] still accepts unknown fields.
fn requested_labels<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeLabels, D::Error> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Labels {
        zone: Option<String>,
        rack: Option<String>,
    }
    let Labels { zone, rack } = Labels::deserialize(deserializer)?;
    Ok(NodeLabels { zone, rack })
}

/// New limits for moves and repairs. An omitted field keeps its value, so a concurrent change by another
/// operator is not overwritten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct ThrottleChange {
    /// Whether moves of intact chunks are paused. See [`Throttle::paused`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The new [`Throttle::bytes_per_second`]; 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The times of day at which automatic rebalancing may move data. See [`Throttle::rebalance`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<TimesOfDay>,
}

impl ThrottleChange {
    /// The limits after this change.
    #[must_use]
    pub fn apply(self, present: Throttle) -> Throttle {
        Throttle {
            paused: self.paused.unwrap_or(present.paused),
            bytes_per_second: self.bytes_per_second.or(present.bytes_per_second).filter(|bytes| *bytes > 0),
            rebalance: self.rebalance.unwrap_or(present.rebalance),
        }
    }
}

/// A formatted disk that belongs to no set yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AddedDisk {
    pub uuid: DiskUuid,
    /// The disk's directory or, in a cluster, its URL, such as `http://node4:9100/mnt/disk1`.
    pub endpoint: String,
    /// The size of the disk's file system; 0 if not known.
    #[serde(default)]
    pub capacity_bytes: u64,
}

/// Data that moves between disks. A partition has K+M places, each on its own disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopologyMoves {
    /// A generation of the topology that contains the moves. When waiting for the moves to finish, ignore
    /// responses from nodes with an older generation.
    pub generation: u64,
    /// Partitions with at least one place that moves.
    pub partitions: u64,
    /// The moves, grouped by source and target disk.
    pub moves: Vec<DiskMoves>,
    /// The sets whose objects are being re-encoded with another erasure code.
    pub recoded: Vec<RecodedSet>,
    /// How many nodes may fail while data moves, in addition to the nodes that are already down. Present only
    /// in the response to a topology change that moves data, and only if there are several nodes.
    pub nodes_may_fail: Option<NodeFailures>,
    /// The effect of the change once all moves have finished. Present only if disks are added or removed or
    /// nodes get labels, and if the moves begin immediately or after splits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// The number of partitions after the splits that precede these moves. Present only if there are such
    /// splits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions_after_splits: Option<u64>,
}

/// The effect of a change of disks on capacity and fault tolerance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// Bytes of objects that fit on all disks now; `null` if the size of a disk is not known.
    pub capacity_before: Option<u64>,
    /// Bytes of objects that fit on all disks after the change; `null` if the size of a disk is not known.
    pub capacity_after: Option<u64>,
    /// Which nodes may fail at the same time after the change, in the worst set; `null` if there is only one
    /// node.
    pub tolerates: Option<DomainFailures>,
}

/// Which nodes may fail at the same time: all nodes of any one zone, all nodes of any one rack, or any one
/// node. `null` means that not even one node may fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DomainFailures {
    /// The largest kind of failure domain that may fail while reads and writes continue.
    pub reads_and_writes: Option<FailureDomain>,
    /// The largest kind of failure domain that may fail while all data stays readable.
    pub reads: Option<FailureDomain>,
    /// Whether more failures could be tolerated, but only by filling the smallest nodes, racks or zones
    /// before the others.
    pub is_limited_by_space: bool,
}

/// A set whose objects are being re-encoded with another erasure code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecodedSet {
    /// The number of the set.
    pub set: u16,
    /// The former code.
    pub from: Coding,
    /// The code of new objects.
    pub to: Coding,
    /// Partitions in which objects may still have the former code.
    pub partitions: u64,
    /// How many nodes may fail once all objects have the new code. Present only in the response to the
    /// topology change, and only if there are several nodes.
    pub nodes_may_fail: Option<NodeFailures>,
}

/// How many arbitrary nodes may fail at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeFailures {
    /// How many nodes may fail while reads and writes continue.
    pub reads_and_writes: usize,
    /// How many nodes may fail while all data stays readable.
    pub reads: usize,
}

/// The data that moves from one disk to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskMoves {
    /// The endpoint of the source disk; `null` if that disk was replaced or removed, so that its chunks are
    /// reconstructed instead of copied.
    pub from: Option<String>,
    /// Target endpoint.
    pub to: String,
    /// The number of partition places that move.
    pub places: u64,
    /// The estimated number of bytes to move; `null` if not known. The estimate is based on the space that
    /// chunks occupy on the source disk or, if that is unknown, on the other disks of the same partitions.
    pub bytes_at_most: Option<u64>,
}

/// The body of every error response. Errors of MinIO's admin protocol have the same fields, with capitalized
/// names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminError {
    /// An S3 error code, such as `AccessDenied`.
    #[serde(alias = "Code")]
    pub code: String,
    /// What went wrong, in one sentence.
    #[serde(alias = "Message")]
    pub message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_states_of_newer_servers_are_accepted() {
        assert_eq!(serde_json::from_str::<DiskCondition>("\"healing\"").unwrap(), DiskCondition::Unknown);
        assert_eq!(serde_json::to_string(&DiskCondition::Fenced).unwrap(), "\"fenced\"");
        assert_eq!(serde_json::from_str::<NodeCondition>("\"leaving\"").unwrap(), NodeCondition::Unknown);
        assert_eq!(serde_json::to_string(&NodeCondition::Up).unwrap(), "\"up\"");
        assert_eq!(serde_json::to_string(&Verdict::AtRisk).unwrap(), "\"at-risk\"");
    }

    #[test]
    fn topology_changes_have_their_documented_form() {
        let disk = r#"{"uuid":"381f6ae1-344d-5652-97c3-9c084dd2b74e","endpoint":"/d1","capacityBytes":7}"#;
        for text in [
            format!(r#"{{"addSet":{{"disks":[{disk}]}}}}"#),
            format!(r#"{{"addDisks":{{"set":1,"disks":[{disk}]}}}}"#),
            r#"{"removeDisks":{"disks":[3,4]}}"#.to_owned(),
            r#"{"removeSet":{"set":0}}"#.to_owned(),
            r#"{"recode":{"erasure":{"data":4,"parity":2}}}"#.to_owned(),
        ] {
            let change: TopologyChange = serde_json::from_str(&text).unwrap();
            assert_eq!(serde_json::to_string(&change).unwrap(), text);
        }
        assert!(serde_json::from_str::<TopologyChange>(r#"{"removeSet":{"sets":0}}"#).is_err());
    }

    #[test]
    fn unknown_labels_are_refused_in_requests_only() {
        let request = |labels: &str| format!(r#"{{"labelNode":{{"node":"n1:9100","labels":{labels}}}}}"#);
        for text in ["{}", r#"{"rack":"r1"}"#, r#"{"zone":"a","rack":"r1"}"#].map(request) {
            let change: TopologyChange = serde_json::from_str(&text).unwrap();
            assert_eq!(serde_json::to_string(&change).unwrap(), text);
        }
        let misspelt = r#"{"Rack":"r1"}"#;
        assert!(serde_json::from_str::<TopologyChange>(&request(misspelt)).is_err());
        assert_eq!(serde_json::from_str::<NodeLabels>(misspelt).unwrap(), NodeLabels::default());
    }

    #[test]
    fn requests_about_identities_have_their_documented_form() {
        let text = r#"{"addUser":{"name":"alice","policies":["readwrite"]}}"#;
        let request: IdentityRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
        assert!(serde_json::from_str::<IdentityRequest>(r#"{"addUser":{"nmae":"typo"}}"#).is_err());
    }
}
