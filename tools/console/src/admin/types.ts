/** The types of the admin API, as `s3-frontend/admin-api` documents them. They have its names, because a test compares them; what is not used here is left out. */

export type Verdict = "safe" | "degraded" | "at-risk";
export type NodeCondition = "up" | "draining" | "awaited" | "unreachable" | "unknown";
export type DiskCondition = "ok" | "fenced" | "damaged" | "rebuilding" | "missing" | "unknown";
export type FullnessInfo = "has-space" | "nearly-full" | "full" | "unknown";
export type MemberState = "active" | "draining" | "removed";
export type ScrubState = "off" | "paused" | "scheduled" | "running" | "unknown";
export type Severity = "critical" | "warning" | "note";

/** An erasure code. */
export interface Coding {
  data: number;
  parity: number;
}

/** The key of the deployment that encrypts the data keys of new objects. */
export interface DeploymentKeyInfo {
  number: number;
  replacedUnixMs: number | null;
  masterKeys: number;
}

export interface ServerInfo {
  version: string;
  level: number | null;
  canFinishUpgrade: boolean;
  deploymentKey: DeploymentKeyInfo | null;
  uptimeSeconds: number;
  verdict: Verdict;
  /** The reason for the verdict. */
  summary: string;
  /** The most urgent first. */
  attention: Concern[];
  nodes: NodeInfo[];
  machines: MachineInfo[];
  sets: SetInfo[];
  partitions: PartitionsInfo;
  /** Places of partitions that still have to move. */
  moves: number;
  /** New disks that have yet to get their share. */
  waitingDisks: number;
  movesWaitFor: string[];
  /** Disks that moves fill up: what belongs there waits for space. */
  movesLackSpaceOn: string[];
  /** Time of day in UTC. */
  movesWaitUntil: string | null;
  recoded: RecodedSet[];
  recodingWaitsFor: string[];
  throttle: Throttle;
  repairs: RepairInfo | null;
  unreadable: string[];
  /** What lifecycle rules have to do; `null` if nothing is due. */
  expirations: ExpirationInfo | null;
  backlogs: BacklogInfo[];
  cachedBytes: number;
  remotes: RemoteInfo[];
}

export type FlushMode = "always" | "background";

/** The whole answer of the server. */
export type ServerState = ServerInfo & {
  flush: FlushMode;
  /** Nothing but `flush` keeps the verdict from being safe. */
  lacksOnlyFlushes: boolean;
  lastBackup: LastBackup | null;
  sftp: SftpInfo | null;
};

/** The SFTP server of the node that answers. */
export interface SftpInfo {
  address: string;
  /** Its fingerprint, as OpenSSH shows it. */
  hostKey: string;
  sessions: number;
}

/** The last whole generation of `bucketsctl backup`. */
export interface LastBackup {
  generation: string;
  /** When it was begun. */
  unixMs: number;
  /** The versions that it lacks because they use SSE-C. */
  leftOut: number;
}

export type RemoteKind = "tier" | "gateway" | "migration" | "unknown";

/** A tier, the store of a gateway bucket, or the server that a bucket is migrated from. */
export interface RemoteInfo {
  name: string;
  kind: RemoteKind;
  isBeingEmptied: boolean;
  /** Why it cannot be used. */
  failure: string | null;
  usage: RemoteUsage | null;
  cache: GatewayCache | null;
}

export interface RemoteUsage {
  bytes: number;
  /** They wait to be mirrored. */
  changes: number;
}

export interface GatewayCache {
  bytes: number;
}

export interface PartitionsInfo {
  count: number;
  /** Each adds a partition. */
  splitsLeft: number;
  /** Otherwise the splits wait. */
  isSplitting: boolean;
}

/** How a node uses its machine. */
export interface MachineInfo {
  node: string | null;
  io: string;
  ioReason: string;
  /** What the node gives up because of its limits and file systems. */
  concessions: string[];
}

/** Something that needs attention. Its texts begin without a capital letter. */
export interface Concern {
  severity: Severity;
  title: string;
  /** What it means, and what to do. */
  detail: string;
  /** What to run on the machine that has the problem. */
  command: string | null;
  /** The name of the node that it is about. */
  node: string | null;
  /** The number of the disk that it is about. */
  disk: number | null;
  /** Whether it is about background work. */
  isJob: boolean;
}

/** Whether a node may be stopped, and what happens then. */
export interface StopCheck {
  /** Whether reads or writes would fail without it. */
  isNeeded: boolean;
  effect: string;
}

/** A set whose objects are written again with another erasure code. */
export interface RecodedSet {
  set: number;
  from: Coding;
  to: Coding;
  /** Those in which objects may still have the former code. */
  partitions: number;
}

export interface Throttle {
  paused: boolean;
  bytesPerSecond?: number;
  /** When disks are made evenly full: `never`, or times such as `22:00-06:00` in UTC. Missing: always. */
  rebalance?: string;
}

export interface NodeLabels {
  zone?: string;
  rack?: string;
}

export interface NodeInfo {
  name: string;
  labels: NodeLabels;
  own: boolean;
  condition: NodeCondition;
  slow: boolean;
  clockErrorSeconds: number | null;
  leads: number | null;
  cores: number | null;
  version: string | null;
  uptimeSeconds: number | null;
  disksInService: number;
  disksTotal: number;
  roundTripMicros: number | null;
  connections: ConnectionsInfo | null;
  refused: Record<string, number> | null;
  repairs: RepairInfo | null;
}

export interface ConnectionsInfo {
  made: number;
  lost: number;
}

export interface CpuProfile {
  node: string;
  seconds: number;
  samples: number;
  threads: ThreadTime[];
  functions: FunctionTime[];
  /** An SVG. */
  flameGraph: string;
}

export interface ThreadTime {
  name: string;
  /** Part of a CPU, 0 to 1. */
  cpu: number;
}

/** Parts of the CPU time, 0 to 1. */
export interface FunctionTime {
  name: string;
  /** What it did itself. */
  own: number;
  /** The same with all that it called. */
  total: number;
}

export interface RepairInfo {
  partsToRepair: number;
  /** Those of them that lack no chunks: these only move to other disks. */
  partsToMove: number;
  /** Whether there are more parts than these. */
  moreParts: boolean;
  /** Not all parts are known yet that new disks lack in these places. */
  placesUnlisted: number;
  /** Unlisted places that lack no chunks, because they only move between healthy disks. */
  placesOnlyMoving: number;
  bytesToRepair: number;
  /** In the last half a minute. */
  bytesPerSecond: number;
  chunksRepaired: number;
  bytesRepaired: number;
  bytesToRecode: number;
  bytesRecoded: number;
  entriesBehind: number;
  nodesUnknown: number;
}

export interface SetInfo {
  set: number;
  erasure: Coding;
  /** The storage class of the objects that it takes; `null` if it takes all others. */
  class: string | null;
  state: MemberState;
  verdict: Verdict;
  /** `null` if some data is not readable now. */
  failuresTolerated: number | null;
  /** Disks that are directories of one file system fail together. */
  deviceFailuresTolerated: number | null;
  /** Whether the failure of one device loses data even while all disks are well. */
  noRedundancy: boolean;
  writable: boolean;
  /** Whether uploads are refused before a lost node could no longer be rebuilt. */
  keepsReserve: boolean;
  disks: DiskInfo[];
  space: SpaceInfo;
  afterLoss: AfterLoss;
  /** With all disks in service. `null`: there is only one node. */
  tolerates: DomainFailures | null;
}

export type FailureDomain = "zone" | "rack" | "node";

/** Any one of these may fail. `null`: not even one node. */
export interface DomainFailures {
  readsAndWrites: FailureDomain | null;
  reads: FailureDomain | null;
  /** More could be tolerated if all nodes, racks and zones had about as much space. */
  isLimitedBySpace: boolean;
}

export interface SpaceInfo {
  /** Of chunks, parity included. */
  storedBytes: number;
  /** Of objects for which all chunks find space. */
  freeBytes: number;
  unknownDisks: number;
}

export type AfterLoss =
  | { rebuild: "possible"; freeBytes: number }
  | { rebuild: "tooLittleSpace"; lackingBytes: number }
  | { rebuild: "tooFewDisks"; disksToAdd: number }
  | { rebuild: "unknown" };

export interface DiskInfo {
  number: number;
  draining: boolean;
  lost: boolean;
  uuid: string;
  endpoint: string;
  node: string | null;
  path: string;
  condition: DiskCondition;
  slow: boolean;
  /** Averages of the last operations. `null`: there was none in the last five minutes. */
  latency: LatencyInfo;
  reason: string | null;
  totalBytes: number | null;
  freeBytes: number | null;
  health: HealthInfo;
  fullness: FullnessInfo;
  damageFound: number | null;
  entriesBehind: number;
  scrub: ScrubInfo | null;
}

/** What a disk says about itself. `null`: it does not say that, or its node cannot ask. */
export interface HealthInfo {
  /** In degrees Celsius. */
  temperature: number | null;
  failing: boolean | null;
  /** May exceed 100. */
  wearPercent: number | null;
  sparePercent: number | null;
  mediaErrors: number | null;
}

export interface ScrubInfo {
  state: ScrubState;
  /** From 0 to 1. */
  verified: number;
  completedUnixMs: number | null;
  damagedChunks: number;
  /** Of the last 30. */
  errorDays: number;
}

export interface AddedDisk {
  uuid: string;
  endpoint: string;
  capacityBytes: number;
}

export type TopologyChange =
  | { addSet: { disks: AddedDisk[] } }
  | { addDisks: { set: number; disks: AddedDisk[] } }
  | { removeDisks: { disks: number[] } }
  | { removeSet: { set: number } }
  // What is left out stays. A limit of 0 is none.
  | { setThrottle: Partial<Throttle> }
  | { labelNode: { node: string; labels: NodeLabels } }
  | { rebalance: Record<string, never> }
  | { cancelMoves: Record<string, never> }
  | { finishUpgrade: Record<string, never> }
  | { loseDisks: { disks: number[] } };

export interface TopologyMoves {
  moves: DiskMoves[];
  /** While data moves. Only where the change is made, and there are several nodes. */
  nodesMayFail: NodeFailures | null;
  outcome?: Outcome;
  /** Only if partitions split before the moves begin. */
  partitionsAfterSplits?: number;
}

/** When nothing moves any more. */
export interface Outcome {
  /** How much fits on all disks together. `null`: the size of a disk is not known. */
  capacityBefore: number | null;
  capacityAfter: number | null;
  tolerates: DomainFailures | null;
}

export interface DiskMoves {
  from: string | null;
  to: string;
  places: number;
  bytesAtMost: number | null;
}

export interface NodeFailures {
  readsAndWrites: number;
  reads: number;
}

export interface Quota {
  bytes?: number;
  objects?: number;
}

/** What counts for a quota. */
export interface QuotaUsage {
  /** With old versions, delete markers and what only snapshots hold. */
  objects: number;
  /** With the next two. */
  bytes: number;
  uploadBytes: number;
  snapshotBytes: number;
}

/** Lists of buckets and of accounts only have it where a quota applies. */
export type WithQuotaUsage<T> = T & { quotaUsage?: QuotaUsage };

export type PublicAccess = "none" | "read" | "write";

export interface BucketRights {
  mayUpload: boolean;
  mayDelete: boolean;
  /** `null` if the user may not know it. */
  public: PublicAccess | null;
}

/** Which new objects are compressed; without both lists none. */
export interface Compression {
  suffixes: string[];
  types: string[];
  /** Whether clients that accept gzip get compressed answers. */
  gzip?: boolean;
}

export interface BucketUsage {
  name: string;
  createdUnixMs: number;
  objects: number;
  noncurrentVersions: number;
  bytes: number;
  quota: Quota;
  compression: Compression;
  deduplication: boolean;
  forkOf: ForkSource | null;
  isGateway: boolean;
}

/** A bucket of another server that replication rules can name. */
export type RemoteService = "s3" | "azure" | "gcs" | "volume";

/** In a request, an empty text counts as `null`. */
export interface RemoteLocation {
  service: RemoteService;
  /** `null`: the public cloud. */
  endpoint: string | null;
  region: string | null;
  /** The storage account of Azure. */
  account: string | null;
  bucket: string;
  prefix: string;
}

export type RemoteKeys =
  | { kind: "accessKey"; accessKey: string; secretKey: string }
  | { kind: "accountKey"; key: string }
  | { kind: "serviceAccount"; json: string };

/** A tier or a target of replication. */
export type NewRemote = { name: string; location: Partial<RemoteLocation>; keys: RemoteKeys };

/** A webhook or a message broker that notification rules can name. */
export interface NotificationTargetInfo {
  name: string;
  /** Without its secrets. */
  url: string | null;
  isShared: boolean;
  isConfigured: boolean;
  waiting: number;
  setAside: number;
  failure: string | null;
}

export type NotificationTargetChange =
  { add: { name: string; url: string; token: string | null; isShared: boolean } } | { remove: { name: string } };

export interface ReplicationTargetInfo {
  name: string;
  location: RemoteLocation;
  /** Why it cannot be used. */
  failure: string | null;
}

export interface ForkSource {
  bucket: string;
  snapshot: string;
}

/** What new lifecycle rules remove earlier than the present rules. */
export interface LifecyclePreview {
  atOnce: LifecycleRemovals;
  later: LifecycleRemovals;
  isPartial: boolean;
  isVersioned: boolean;
}

export interface LifecycleRemovals {
  objects: number;
  oldVersions: number;
  uploads: number;
  bytes: number;
  exampleKey: string | null;
}

export interface Snapshots {
  /** The oldest first. */
  snapshots: SnapshotInfo[];
  schedule: SnapshotSchedule | null;
}

export type SnapshotKind = "manual" | "scheduled" | "of-fork" | "unknown";

export interface SnapshotInfo {
  version: string;
  /** A scheduled snapshot has a name only while a former schedule keeps it. */
  name: string;
  kind: SnapshotKind;
  createdUnixMs: number;
  /** Of what was replaced or deleted after it and before the next one. */
  heldBytes: number;
  forks: string[];
}

export interface SnapshotSchedule {
  everySeconds: number;
  keep: number;
}

/** What has changed since a snapshot, among about a thousand keys. */
export interface SnapshotChanges {
  changes: ChangedKey[];
  next: string | null;
}

export interface ChangedKey {
  key: string;
  error: string | null;
}

export interface SharingInfo {
  usedBytes: number;
  storedBytes: number;
}

/** What a bucket, or all of them, held at one time. */
export interface UsageSample {
  unixMs: number;
  bytes: number;
}

/** Counters of each node since its start. */
export interface Activity {
  /** How long ago the nodes reported this. */
  ageMs: number;
  nodes: NodeActivity[];
}

export interface NodeActivity {
  node: string | null;
  uptimeSeconds: number;
  requests: number;
  clientErrors: number;
  serverErrors: number;
  bytesReceived: number;
  bytesSent: number;
  latencyMicros: LatencyCount[];
}

/** How many requests took at most this long, each in the first interval that fits. */
export interface LatencyCount {
  upTo: number | null;
  count: number;
}

/** Requests are only written down while somebody asks, at least every ten seconds. */
export interface LiveRequests {
  /** Ordered by time. */
  requests: LiveRequest[];
  position: string;
  /** Requests since the last poll that are missing: nodes keep only some until somebody asks. */
  lost: number;
}

/** The nodes write down no other requests than those for which all of this is true. */
export interface TraceFilter {
  errors?: boolean;
  slowMs?: number;
  operation?: string;
  /** In the bucket with the key, the caller or the client. */
  text?: string;
}

/** A request, as in the audit log. */
export interface LiveRequest {
  time: string;
  /** Empty if there is only one. */
  node: string;
  requestId: string;
  /** Address and port. */
  client: string | null;
  /** The ARN of the sender; `null` if nobody signed it. */
  caller: string | null;
  operation: string;
  /** Empty if it was about none, as the key. */
  bucket: string;
  key: string;
  status: number;
  error: string | null;
  receivedBytes: number;
  sentBytes: number;
  durationUs: number;
  /** Only of slow requests. */
  longestWait?: Wait;
  /** The longest first. They may overlap. */
  waits?: Wait[];
  /** What else the audit log says. */
  [other: string]: unknown;
}

/** What a request can wait for. Later versions may know more. */
export type WaitKind =
  "rateLimit" | "memory" | "receive" | "send" | "metadata" | "commit" | "readChunks" | "writeChunks" | "other";

export interface Wait {
  for: WaitKind;
  us: number;
}

/** A slow request that a node remembers. */
export interface SlowRequest {
  /** What took the time, in a sentence. */
  reason: string;
  time: string;
  node: string;
  requestId: string;
  operation: string;
  bucket: string;
  key: string;
  status: number;
  receivedBytes: number;
  sentBytes: number;
  durationUs: number;
  /** The longest first. They may overlap: while a block is written, the next one is received. */
  waits: Wait[];
  /** The slowest first. */
  disks: DiskTime[];
  slowestPartition: PartitionTime | null;
}

/** The operations of one disk for a request. */
export interface DiskTime {
  disk: string;
  /** Otherwise it read chunks. */
  writes: boolean;
  /** How many took a millisecond or more. */
  count: number;
  totalUs: number;
  longestUs: number;
}

/** The answer of a partition's leader. */
export interface PartitionTime {
  partition: string;
  leader: string | null;
  writes: boolean;
  us: number;
  /** The disk whose flush the write waited for last. */
  lastFlush: string | null;
}

export interface RateLimits {
  requestsPerSecond?: number;
  concurrentRequests?: number;
  bytesPerSecond?: number;
}

export interface PublicAccessBlock {
  blockPublicAcls: boolean;
  ignorePublicAcls: boolean;
  blockPublicPolicy: boolean;
  restrictPublicBuckets: boolean;
}

export interface AccountInfo {
  id: string;
  name: string;
  users: number;
  buckets: number;
  /** `null` if not known. */
  usage: AccountUsage | null;
  quotaBytes?: number;
  quotaObjects?: number;
  publicAccessBlock: PublicAccessBlock;
  /** Of all its users together. */
  limits: RateLimits;
}

/** What the buckets of an account hold. */
export interface AccountUsage {
  bytes: number;
}

export interface UserInfo {
  name: string;
  arn: string;
  createdUnixMs: number;
  isEnabled: boolean;
  policies: string[];
  groups: string[];
  accessKeys: string[];
  limits: RateLimits;
  /** Of the buckets that it has created, together. */
  quota: Quota;
}

/** What the buckets hold that a user has created. */
export interface UserUsage {
  name: string;
}

export interface KeyInfo {
  accessKey: string;
  /** `null`: the root user. */
  user: string | null;
  createdUnixMs: number;
  /** `null`: no use is known. */
  lastUsedUnixMs: number | null;
  expiresUnixMs: number | null;
  isEnabled: boolean;
  policy: string | null;
  description: string;
}

export interface SsoKeys {
  isAllowed: boolean;
  lapseSeconds: number | null;
  people: SsoPerson[];
}

/** Somebody from OpenID Connect or LDAP who has lasting access keys. */
export interface SsoPerson {
  name: string;
  knownAs: string;
  updatedUnixMs: number;
  lapsesUnixMs: number | null;
  keys: KeyInfo[];
}

export interface CreatedKey {
  account: string;
  user: string | null;
  accessKey: string;
  secretKey: string;
}

export interface GroupInfo {
  name: string;
  users: string[];
  policies: string[];
  isEnabled: boolean;
}

export interface PolicyInfo {
  name: string;
  text: string;
  attachments: number;
  isBuiltin: boolean;
}

export interface Simulation {
  isAllowed: boolean;
  reason: string;
}

/** A policy that is not saved yet: one for users, or in place of the bucket's. */
export type PolicyDraft = { identity: string } | { bucket: string };

export type PolicyHolder = { user: string } | { group: string };

/** Each request about identities, with the type of its answer. */
export interface IdentityRequests {
  listAccounts: [Record<string, never>, WithQuotaUsage<AccountInfo>[]];
  addAccount: [{ name: string }, CreatedKey];
  removeAccount: [{ account: string }, undefined];
  setAccountQuota: [{ account: string; bytes?: number; objects?: number }, undefined];
  blockPublicAccess: [{ account: string; block: PublicAccessBlock }, undefined];
  listUsers: [Record<string, never>, UserInfo[]];
  listUserUsages: [Record<string, never>, WithQuotaUsage<UserUsage>[]];
  setUserQuota: [{ name: string; quota: Quota }, undefined];
  addUser: [{ name?: string; secretKey?: string; policies?: string[]; groups?: string[] }, CreatedKey];
  removeUser: [{ name: string }, undefined];
  enableUser: [{ name: string; isEnabled: boolean }, undefined];
  listKeys: [{ user?: string }, KeyInfo[]];
  addKey: [
    {
      user?: string;
      accessKey?: string;
      secretKey?: string;
      policy?: string;
      expiresUnixMs?: number;
      description?: string;
    },
    CreatedKey,
  ];
  removeKey: [{ accessKey: string }, undefined];
  enableKey: [{ accessKey: string; isEnabled: boolean }, undefined];
  listGroups: [Record<string, never>, GroupInfo[]];
  addToGroup: [{ group: string; users: string[] }, undefined];
  removeFromGroup: [{ group: string; users: string[] }, undefined];
  removeGroup: [{ group: string }, undefined];
  listPolicies: [Record<string, never>, PolicyInfo[]];
  putPolicy: [{ name: string; text: string }, undefined];
  removePolicy: [{ name: string }, undefined];
  attachPolicy: [{ name: string; to: PolicyHolder; isAttached: boolean }, undefined];
  limit: [{ of: { user: string } | { account: string } | { bucket: string }; limits?: RateLimits }, RateLimits];
  simulate: [
    {
      user?: string;
      action: string;
      resource: string;
      draft?: PolicyDraft;
      conditions?: Record<string, string[]>;
    },
    Simulation,
  ];
}

/** A line of time, level, module and text. */
export interface LogWarning {
  /** Empty if there is only one. */
  node: string;
  text: string;
}

export type BatchState = "running" | "paused" | "done" | "cancelled" | "failed" | "unknown";

export interface BatchTask {
  action: BatchAction;
  objects: Objects;
  dryRun: boolean;
}

/** Its name is the only field. */
export type BatchAction = Record<string, unknown>;

/** Those whose keys begin with the prefix. */
export interface Objects {
  bucket: string;
  prefix: string;
}

/** The deployment does the same for many objects. */
export interface BatchJob {
  id: string;
  task: BatchTask;
  startedUnixMs: number;
  endedUnixMs?: number;
  state: BatchState;
  /** Why it cannot go on. */
  why?: string;
  done: number;
  skipped: number;
  failed: number;
  /** Objects that do not exist: among the skipped ones if the job deletes or replicates, else among the failed ones. */
  missing: number;
  /** `null` if not known. */
  expected: number | null;
  workedMs: number;
  /** The last objects that were skipped or have failed. */
  problems?: BatchOutcome[];
}

export type BatchResult = "done" | "skipped" | "failed";

/** What became of one object. */
export interface BatchOutcome {
  key: string;
  result: BatchResult;
  missing?: boolean;
  why?: string;
}

/** A kind of background work that is behind. */
export interface BacklogInfo {
  work: string;
  backlogPercent: number;
  sharePercent: number;
}

/** What lifecycle rules have to look at. */
export interface ExpirationInfo {
  objectsDue: number;
  perSecond: number;
}

/** Recent averages; `null` if nothing was done. */
export interface LatencyInfo {
  readMicros: number | null;
  writeMicros: number | null;
  flushMicros: number | null;
}

export interface Workers {
  workers: Worker[];
  unreported: string[];
}

export interface Worker {
  name: string;
  state: WorkerState;
  lastRunSeconds: number | null;
  errors: number;
  lastError: WorkerError | null;
}

export type WorkerState = "busy" | "idle";

export interface WorkerError {
  node: string;
  seconds: number;
  text: string;
}

export interface Sites {
  /** `null` unless this deployment is a site. */
  own: SiteAddress | null;
  others: OtherSite[];
  /** Buckets that are not copied. */
  localBuckets: string[];
  /** Settings that name a tier or a bucket which this site lacks. */
  ineffectiveSettings?: string[];
}

export interface SiteAddress {
  name: string;
  url: string;
}

export interface OtherSite {
  address: SiteAddress;
  bytesPerSecondMax: number | null;
  /** `null` if it answers. */
  awaySeconds: number | null;
  behindSeconds: number;
  behindChanges: number;
  behindBytes: number;
  hasSameSettings: boolean;
  comparison: SiteComparison | null;
  comparedUnixMs: number | null;
  problems: string[];
  /** What needs attention although everything is copied. */
  warnings?: string[];
}

export interface SiteComparison {
  /** Empty before it begins. */
  bucket: string;
  keys: number;
  sentKeys: number;
  sentBytes: number;
  failedKeys: number;
}

export interface NewSite {
  name: string;
  url: string;
  accessKey: string;
  secretKey: string;
}

export type SiteRequest =
  | { add: { own: [name: string, url: string] | null; sites: NewSite[] } }
  | { remove: { names: string[] } }
  | { update: { name: string; url?: string; bytesPerSecondMax?: number } }
  | { compare: { name: string } };

export interface Stalls {
  causes: StallCause[];
  unreported: string[];
}

export type StallKind = "turn" | "flush";

export interface StallCause {
  node: string;
  kind: StallKind;
  cause: string;
  count: number;
  totalUs: number;
  longest: Stall;
}

export interface Stall {
  us: number;
  location: string;
  details: string;
}

export interface CatalogContents {
  tables: CatalogTable[];
  namespaces: string[][];
}

export interface CatalogTable {
  namespace: string[];
  name: string;
  isView: boolean;
  folder: string;
  metadataFile: string;
}

export interface TableDetails {
  formatVersion: number;
  columns: TableColumn[];
  snapshots: TableSnapshot[];
}

export interface TableColumn {
  name: string;
  typeName: string;
  isRequired: boolean;
}

export interface TableSnapshot {
  id: string;
  unixMs: number;
  operation: string;
  rows: number | null;
  isCurrent: boolean;
}
