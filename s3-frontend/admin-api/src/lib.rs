//! The admin API: JSON over HTTP under `/buckets/admin/v1/`, with one type for each request and answer.
//!
//! Invariants: a value that is not known is `null` or `unknown`, never zero. Fields are only added; their meaning never changes.
//! A field of an answer has a default only if the last release does not send it, or if it is also stored.
//!
//! ```text
//! GET    info?maxAgeMs=N&reachedAt=URL         -> ServerInfo; a client that polls may get a cached answer of up to N ms ago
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
//! POST   buckets/folder-usage FolderUsageRequest -> FolderUsage: one step of finding what takes the space in a folder
//! GET    buckets/rights?bucket=NAME&prefix=P   -> BucketRights: what the sender and the public may do there
//!                       With exposure=true, also how strangers could read the sender's uploads.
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
//! GET    permissions?bucket=NAME               -> [String]: the actions of `admin:` that the sender may do, such as `admin:ServerInfo`
//! GET    access/public?from=NEXT               -> AccessReport: a page of what strangers can reach
//! GET    access/bucket?bucket=NAME&from=NEXT   -> AccessReport: a page of who can reach that bucket
//! GET    access/ways?account=&user=&key=&bucket=&kinds=&from=NEXT -> Ways: a page of everything that gives access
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
//! GET    secrets/stored                        -> StoredSecrets
//! GET    secrets/renew                         -> true if the secrets have yet to move to the deployment key; 409 if they cannot
//! POST   secrets/renew                         -> RenewedSecrets
//! GET    secrets/replace                       -> true if the secret is derived from a password, or is partly replaced
//! POST   secrets/replace                       -> RenewedSecrets: replaces the secret on all nodes; 409 if that is impossible now
//! GET    links?bucket=B&all=true&accessKey=K&after=NAME -> Links: the sender's links, or all that the sender administers
//!                       With examine=false, ended links are left out, and the state of the others is unknown.
//! POST   links NewLink -> LinkInfo
//! POST   links/resume?name=NAME -> LinkInfo: ends the suspension of a restored link
//! DELETE links?name=NAME: revokes a link
//! GET    presign?bucket=B&key=K&method=PUT&expires=SECONDS -> PresignedUrl: the sender's permission to send that request
//! any error                                    -> AdminError, status 4xx or 5xx
//! ```
//!
//! Requests are signed like those of S3 (AWS Signature Version 4, service `s3`). The policies of the sender must allow them: `admin:*`.
//! A POST or DELETE with a parameter that is not listed for it is refused. [`IF_ABSENT_PARAMETER`] names the requests that accept it.

#![allow(missing_docs, reason = "names that say everything need no comment")]

mod access;
mod access_check;
mod activity;
mod advice;
mod background_work;
pub mod backup;
mod batch;
mod bucket_rights;
mod buckets;
pub mod catalogs;
mod disks;
mod encryption_keys;
mod error;
mod event_targets;
mod false_etags;
mod folder_usage;
mod identity;
mod info;
mod judgement;
mod key_selection;
mod lifecycle;
mod links;
mod measurements;
mod migration;
mod migration_records;
mod new_disks;
mod nodes;
mod notification_targets;
mod partitions;
mod placements;
mod presign;
mod quota_usage;
mod remote_location;
mod remotes;
mod replication_targets;
mod requests;
mod rewind;
mod scrub;
mod secret_keys;
mod sets;
mod sites;
mod snapshots;
mod sso_keys;
mod stalls;
mod topology;
#[cfg(test)]
mod typescript;
mod verify;
mod ways;
mod workers;

pub use access::{
    Ability, AccessEntry, AccessGrant, AccessHolder, AccessLink, AccessReport, BUCKET_ACCESS_PATH,
    FROM_PARAMETER, PUBLIC_ACCESS_PATH,
};
pub use access_check::{AccessAnswer, AccessCase, AccessCheck, AccessQuestion, PolicyDraft, Simulation};
pub use activity::{ACTIVITY_PATH, Activity, LatencyCount, NodeActivity};
pub use advice::{Concern, DrainState, FailingWork, Severity, StopCheck};
pub use background_work::{BacklogInfo, ExpirationInfo, LateTarget, RepairInfo};
pub use batch::{
    BATCH_JOBS_PATH, BatchAction, BatchJob, BatchOutcome, BatchRequest, BatchResult, BatchState, BatchTally,
    BatchTask, ObjectName, Objects, RewindRequest,
};
pub use bucket_rights::{BUCKET_RIGHTS_PATH, BucketRights, PublicAccess};
pub use buckets::{
    BUCKETS_PATH, BucketUsage, COMPRESSION_PATH, Compression, DEFAULT_ENCRYPTION_PATH, ETAGS_PATH, ETags,
    KEEP_PARAMETER, USAGE_HISTORY_PATH, UsageSample,
};
pub use disks::{DiskCondition, DiskInfo, FullnessInfo, HealthInfo, LatencyInfo};
pub use encryption_keys::{
    DeploymentKeyInfo, FORMER_MASTER_KEYS_PATH, RENEW_SECRETS_PATH, REPLACE_DEPLOYMENT_KEY_PATH,
    REPLACE_SECRET_PATH, RenewedSecrets, ReplacedDeploymentKey, SET_ASIDE_DEPLOYMENT_KEY_PATH,
    STORED_MASTER_KEYS_PATH, STORED_SECRETS_PATH, StoredSecret, StoredSecrets,
};
pub use error::AdminError;
pub use event_targets::{EVENT_TARGETS_PATH, EventTarget};
pub use false_etags::FalseETags;
pub use folder_usage::{
    FOLDER_USAGE_PATH, FolderContents, FolderUsage, FolderUsageRequest, SubfolderUsage, TOP_SUBFOLDERS_MAX,
};
pub use identity::{
    ACCESS_KEY_PARAMETER, AccountInfo, AccountUsage, CreatedKey, Definition, GroupDefinition, GroupInfo,
    IDENTITIES_PATH, Identities, IdentityRequest, KeyInfo, LimitHolder, OpenIdProviderDefinition,
    PERMISSIONS_PATH, PolicyDefinition, PolicyHolder, PolicyInfo, PublicAccessBlock, Quota, RateLimits,
    RoleDefinition, SessionCredentials, USERS_PATH, UserDefinition, UserInfo, UserUsage,
};
pub use info::{
    AGE_MAX_PARAMETER, DamageInfo, FlushMode, INFO_PATH, KeyServiceFailure, MachineInfo,
    REACHED_AT_PARAMETER, ServerInfo, SftpInfo, Verdict,
};
pub use judgement::{Capacity, Judgement, ScrubSummary, SetStanding, Standing, WorkState, WorkStatus};
pub use key_selection::{KeySelection, PlannedChange, PlannedKey};
pub use lifecycle::{LIFECYCLE_PREVIEW_PATH, LifecyclePreview, LifecycleRemovals};
pub use links::{LINKS_PATH, LinkInfo, LinkState, Links, NewLink, RESUME_LINK_PATH};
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
pub use nodes::{ConnectionsInfo, DRAIN_PATH, HealDelay, NODE_PARAMETER, NodeCondition, NodeInfo};
pub use notification_targets::{
    NOTIFICATION_TARGETS_PATH, NotificationTargetChange, NotificationTargetInfo, ReleaseEvents,
    SET_ASIDE_EVENTS_PATH,
};
pub use partitions::{
    GROUP_PARAMETER, GiveUpPartitions, LOST_BODIES_PARAMETER, LOST_OBJECTS_PATH, LOST_PARTITIONS_PATH,
    LostObject, LostObjects, PartitionsGivenUp, PartitionsInfo,
};
pub use placements::{FormerCode, PlaceInfo, Placements};
pub use presign::{PRESIGN_PATH, PresignedUrl};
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
pub use scrub::{SCRUB_PATH, ScrubChange, ScrubChanged, ScrubInfo, ScrubState};
pub use secret_keys::{KEEP_INEFFECTIVE_HEADER, SECRET_KEY_PATH, SIGN_OUT_PATH, SecretKeyChange};
pub use sets::{AfterLoss, DomainFailures, NodeFailures, SetInfo, SpaceInfo};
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
pub use topology::{
    AddedDisk, DRY_RUN_PARAMETER, DiskMoves, Outcome, RecodedSet, TOPOLOGY_FILE_PATH, TOPOLOGY_PATH,
    ThrottleChange, TopologyChange, TopologyMoves,
};
pub use verify::{
    BadObject, ChunkId, ListedChunks, ListedDisk, PlacedPart, VERIFIED_GROUPS_MAX, VERIFY_PATH,
    VerifiedRecords, VerifyPlan, VerifyPosition, VerifyRequest, VersionSums, WrongUsage,
};
pub use ways::{WAYS_PATH, Way, WayKind, WayQuery, Ways};
pub use workers::{WORKERS_PATH, Worker, WorkerError, WorkerState, Workers};

/// Query parameter of the requests that add to a group, put a policy, add a target of notifications or
/// replication, or take a snapshot. With the value `true`, the request fails with status 409 if the name is
/// taken, and changes nothing.
pub const IF_ABSENT_PARAMETER: &str = "ifAbsent";

/// Lets a count be left out of the JSON while it is 0.
fn is_zero(count: &u64) -> bool {
    *count == 0
}
