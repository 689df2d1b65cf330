/** Requests of the admin API. */

import { endpointUrl } from "../aws/endpoint";
import { type ServiceRequest, type Signer, send } from "../aws/request";
import { request } from "../session/session";
import type {
  AccessCheck,
  AccessReport,
  AccountInfo,
  Activity,
  BatchJob,
  BatchTask,
  BucketRights,
  BucketUsage,
  CatalogContents,
  Compression,
  CpuProfile,
  CreatedKey,
  FolderUsage,
  GroupInfo,
  IdentityRequest,
  KeyInfo,
  LifecyclePreview,
  LinkInfo,
  Links,
  LiveRequests,
  LogWarning,
  NewLink,
  NotificationTargetChange,
  NotificationTargetInfo,
  Objects,
  PolicyInfo,
  Quota,
  RateLimits,
  RemoteKeys,
  RemoteLocation,
  ReplicationTargetInfo,
  Rewind,
  ScrubChange,
  ScrubChanged,
  ServerInfo,
  SharingInfo,
  Simulation,
  SiteRequest,
  Sites,
  SlowRequest,
  SnapshotChanges,
  SnapshotSchedule,
  Snapshots,
  SsoKeys,
  Stalls,
  StopCheck,
  TableDetails,
  TopologyChange,
  TopologyMoves,
  TraceFilter,
  UsageSample,
  UserInfo,
  UserUsage,
  Way,
  Ways,
  Workers,
} from "./types";

const ADMIN_PATH = "/buckets/admin/v1/";
/** Of reads. Changes may take longer. */
const ANSWER_MS_MAX = 10_000;
/** Each new answer is a request to all nodes, so open pages share those that are younger. */
const SHARED_MS = 1000;
/** The number of keys that a job restores at the same time. */
const REWIND_PARALLEL = 64;

/** Makes the server refuse a name that is taken. Without this query, the same request would change what has the name. */
const IF_ABSENT = { ifAbsent: "true" };

/** As the user who is signed in; with a signer, with the lasting key of that user. */
async function call<T>(path: string, options: Omit<ServiceRequest, "path"> = {}, signer?: Signer): Promise<T> {
  // A node that hangs must not look like one that is well.
  const signal = options.method ? undefined : AbortSignal.timeout(ANSWER_MS_MAX);
  const what = { signal, ...options, path: ADMIN_PATH + path };
  const text = await (signer ? await send(signer, what) : await request(what)).text();
  return (text ? JSON.parse(text) : undefined) as T;
}

/** `isNew`: others must not have got the answer before. */
export async function getInfo(isNew: boolean): Promise<ServerInfo> {
  const query = { maxAgeMs: isNew ? undefined : SHARED_MS, reachedAt: endpointUrl() };
  const info = await call<ServerInfo>("info", { query });
  // During an upgrade, a load balancer may choose a node that has not been upgraded yet.
  if (!info.judgement) throw new Error(`The node that answered still runs version ${info.version}.`);
  return info;
}

export const getActivity = () => call<Activity>("activity", { query: { maxAgeMs: SHARED_MS } });
export const getWorkers = () => call<Workers>("workers", { query: { maxAgeMs: SHARED_MS } });
/** Of all buckets, which may be thousands. */
export const getAllUsage = () => call<BucketUsage[]>("buckets");

export async function getUsage(bucket: string): Promise<BucketUsage> {
  const [usage] = await call<[BucketUsage]>("buckets", { query: { bucket } });
  return usage;
}

/** Oldest first. Without a bucket: all of them together. */
export const getUsageHistory = (bucket?: string) => call<UsageSample[]>("buckets/history", { query: { bucket } });

/** Changes nothing. `after` is the `next` of the step before. */
export function measureFolderStep(
  step: { bucket: string; prefix: string; top: number; after: string | null },
  signal: AbortSignal,
): Promise<FolderUsage> {
  return call("buckets/folder-usage", { method: "POST", signal, body: JSON.stringify(step) });
}

export const getMoves = () => call<TopologyMoves>("topology");

export const getPermissions = (bucket?: string) => call<string[]>("permissions", { query: { bucket } });
export const getBucketRights = (bucket: string, prefix: string) =>
  call<BucketRights>("buckets/rights", { query: { bucket, prefix } });
/** A page of who can reach a bucket. Without a bucket: of what strangers can reach. */
export const getAccessReport = (bucket?: string, from?: string) =>
  call<AccessReport>(bucket ? "access/bucket" : "access/public", { query: { bucket, from } });
/** All links that the user or access key has made, and that have not expired. */
export async function getLinksOf(subject: { user?: string; key?: string }): Promise<Way[]> {
  const all: Way[] = [];
  for (let from: string | null = ""; from !== null;) {
    const page: Ways = await call<Ways>("access/ways", { query: { ...subject, kinds: "link", from } });
    all.push(...page.ways);
    from = page.next;
  }
  return all;
}
export const getBatchJobs = () => call<BatchJob[]>("batch-jobs");

/** The newest ones of each node. */
export const getWarnings = () => call<LogWarning[]>("warnings");

/** `after` is the position of the answer before with this filter. */
export const getLiveRequests = (filter: Partial<TraceFilter>, after?: string) =>
  call<LiveRequests>("requests", { query: { after, filter: JSON.stringify(filter) } });

/** The slowest ones that the nodes remember, the slowest first. */
export const getSlowRequests = () => call<SlowRequest[]>("requests/slow");

export const getStalls = () => call<Stalls>("stalls");

/** A slow request that a node remembers; `null` if none does. */
export async function getSlowRequest(requestId: string): Promise<SlowRequest | null> {
  const found = await call<SlowRequest[]>("requests/slow", { query: { request: requestId } });
  return found[0] ?? null;
}

export function changeTopology(change: TopologyChange, isDryRun: boolean): Promise<TopologyMoves> {
  const query = { dryRun: isDryRun ? "true" : undefined };
  return call("topology", { method: "POST", query, body: JSON.stringify(change) });
}

export const getStopCheck = (node: string) => call<StopCheck>("nodes/drain", { query: { node } });

export function drainNode(node: string, isDraining: boolean): Promise<void> {
  return call("nodes/drain", { method: isDraining ? "POST" : "DELETE", query: { node } });
}

export function changeScrubs(change: ScrubChange): Promise<ScrubChanged> {
  return call("scrub", { method: "POST", body: JSON.stringify(change) });
}

export const getNotificationTargets = () => call<NotificationTargetInfo[]>("notification/targets");

export function changeNotificationTarget(change: NotificationTargetChange, isNew = false): Promise<void> {
  return call("notification/targets", { method: "POST", query: isNew ? IF_ABSENT : {}, body: JSON.stringify(change) });
}

export const getReplicationTargets = () => call<ReplicationTargetInfo[]>("replication/targets");

/** A tier or a target of replication. */
export type NewRemote = { name: string; location: Partial<RemoteLocation>; keys: RemoteKeys };

export function putReplicationTarget(
  target: NewRemote & { allowsPermanentDeletes: boolean },
  isNew: boolean,
): Promise<void> {
  return call("replication/targets", {
    method: "POST",
    query: isNew ? IF_ABSENT : {},
    body: JSON.stringify({ add: target }),
  });
}

export function removeReplicationTarget(name: string): Promise<void> {
  return call("replication/targets", { method: "POST", body: JSON.stringify({ remove: { name } }) });
}

export function addTier(tier: NewRemote): Promise<void> {
  return call("remotes", { method: "POST", body: JSON.stringify({ addTier: tier }) });
}

export const getSites = () => call<Sites>("sites");

export function changeSites(change: SiteRequest): Promise<void> {
  return call("sites", { method: "POST", body: JSON.stringify(change) });
}

export function startBatchJob(start: Omit<BatchTask, "parallel">): Promise<BatchJob> {
  return call("batch-jobs", { method: "POST", body: JSON.stringify({ start }) });
}

/** Restores what `listObjectsAt` shows for `rewind.atUnixMs`: the versions from before that time. The job would also accept that very millisecond. */
export function startRewind(objects: Objects, dryRun: boolean, rewind: Rewind): Promise<BatchJob> {
  const start = { action: { restore: { isPath: true } }, objects, dryRun, parallel: REWIND_PARALLEL };
  return call("batch-jobs", {
    method: "POST",
    body: JSON.stringify({ start, rewind: { ...rewind, atUnixMs: rewind.atUnixMs - 1 } }),
  });
}

export function changeBatchJob(change: "pause" | "resume" | "cancel", job: string): Promise<BatchJob> {
  return call("batch-jobs", { method: "POST", body: JSON.stringify({ [change]: { job } }) });
}

/** Takes as many seconds. Without a node: the one that answers. */
export function profileCpu(node: string | undefined, seconds: number): Promise<CpuProfile> {
  return call("nodes/profile", { method: "POST", query: { node, seconds: String(seconds) } });
}

export function setQuota(bucket: string, quota: Quota): Promise<void> {
  return call("buckets", { method: "POST", query: { bucket }, body: JSON.stringify(quota) });
}

export function setCompression(bucket: string, compression: Compression): Promise<void> {
  return call("buckets/compression", { method: "POST", query: { bucket }, body: JSON.stringify(compression) });
}

export function setDeduplication(bucket: string, isOn: boolean): Promise<void> {
  return call("buckets/deduplication", { method: "POST", query: { bucket }, body: JSON.stringify(isOn) });
}

export const getSharing = () => call<SharingInfo>("buckets/sharing");
export const getCatalogContents = (bucket: string) => call<CatalogContents>("catalogs/contents", { query: { bucket } });
export const getTableDetails = (bucket: string, metadataFile: string) =>
  call<TableDetails>("catalogs/table", { query: { bucket, metadataFile } });
export const getSnapshots = (bucket: string) => call<Snapshots>("buckets/snapshots", { query: { bucket } });

function askSnapshots<T>(bucket: string, request: object, query = {}): Promise<T> {
  return call("buckets/snapshots", { method: "POST", query: { bucket, ...query }, body: JSON.stringify(request) });
}

export const takeSnapshot = (bucket: string, name: string) => askSnapshots(bucket, { take: { name } }, IF_ABSENT);
export const removeSnapshot = (bucket: string, snapshot: string) => askSnapshots(bucket, { remove: { snapshot } });

export function scheduleSnapshots(bucket: string, schedule: SnapshotSchedule | null): Promise<void> {
  return askSnapshots(bucket, { schedule });
}

/** Sets the schedule, and lets it remove the snapshots that former schedules had promised to keep. */
export function removeOlderSnapshots(bucket: string, schedule: SnapshotSchedule): Promise<void> {
  return askSnapshots(bucket, { schedule }, { removeOlder: "true" });
}

/** Changes nothing. `rules` is a lifecycle configuration in S3's XML. */
export function previewLifecycle(bucket: string, rules: string): Promise<LifecyclePreview> {
  return call("buckets/lifecycle-preview", { method: "POST", query: { bucket }, body: rules });
}

/** Restores the next keys. `prefix` names one key and the folder with that name, or is empty for all keys. */
export function restoreSnapshot(
  bucket: string,
  range: { snapshot: string; prefix: string; dryRun: boolean; after: string | null; plan?: string },
): Promise<SnapshotChanges> {
  return askSnapshots(bucket, { restore: { ...range, isPath: true } });
}

/** Without a secret key, one is generated. */
export function changeSecretKey(accessKey: string, secretKey?: string, signer?: Signer): Promise<CreatedKey> {
  return call("keys/secret", { method: "POST", body: JSON.stringify({ accessKey, secretKey }) }, signer);
}

export const createLink = (link: NewLink) => call<LinkInfo>("links", { method: "POST", body: JSON.stringify(link) });
export const revokeLink = (name: string) => call<void>("links", { method: "DELETE", query: { name } });
export const resumeLink = (name: string) => call<LinkInfo>("links/resume", { method: "POST", query: { name } });
/** Only the access key that made a link gets its URL. */
export const urlOfLink = (link: LinkInfo) => (link.path ? (link.publicUrl ?? endpointUrl()) + link.path : undefined);

/** The newest first. `wantsAll` adds the links of the users whom this user administers. */
export async function listLinks(wantsAll: boolean, only?: { bucket: string; examine: "false" }): Promise<LinkInfo[]> {
  const links: LinkInfo[] = [];
  let after: string | undefined;
  do {
    const page: Links = await call("links", { query: { all: String(wantsAll), ...only, after } });
    links.push(...page.links);
    after = page.next ?? undefined;
  } while (after);
  return links.sort((one, other) => other.createdUnixMs - one.createdUnixMs);
}

/** The links to a bucket that have not ended. The server reads no object for them, so their state is unknown. */
export const listLinksTo = (bucket: string, wantsAll: boolean) => listLinks(wantsAll, { bucket, examine: "false" });

/** Also says how strangers could read an upload into `folder`. Everybody who may upload there learns that. */
export const getExposure = (bucket: string, folder: string) =>
  call<BucketRights>("buckets/rights", { query: { bucket, prefix: folder, exposure: "true" } });

export const getSsoKeys = () => call<SsoKeys>("keys/sso");
export const getOwnSsoKeys = () => call<SsoKeys>("keys/sso", { query: { own: "true" } });
export const revokeSsoKeys = (person: string) =>
  call<string[]>("keys/sso", { method: "POST", body: JSON.stringify({ revoke: { person } }) });

/** The answers to the requests about identities. A request that is not listed has no answer. */
interface IdentityAnswers {
  listAccounts: AccountInfo[];
  addAccount: CreatedKey;
  listUsers: UserInfo[];
  listUserUsages: UserUsage[];
  addUser: CreatedKey;
  listKeys: KeyInfo[];
  addKey: CreatedKey;
  listGroups: GroupInfo[];
  listPolicies: PolicyInfo[];
  limit: RateLimits;
  check: AccessCheck;
  simulate: Simulation;
}

/** The parameters of each request about identities, by the name of the request. */
type IdentityParameters = { [Request in IdentityRequest as keyof Request]: Request[keyof Request] };

/** For example `askIdentities("addUser", { name: "alice" })`. */
export function askIdentities<Name extends keyof IdentityParameters>(
  name: Name,
  parameters: IdentityParameters[Name],
  signer?: Signer,
): Promise<Name extends keyof IdentityAnswers ? IdentityAnswers[Name] : undefined> {
  // All of these requests are a POST, but some only read.
  const signal = /^(list|check|simulate)/.test(name) ? AbortSignal.timeout(ANSWER_MS_MAX) : undefined;
  return call("identities", { method: "POST", signal, body: JSON.stringify({ [name]: parameters }) }, signer);
}

/** Creates a group or a policy, and fails if its name is taken. The requests that add users, keys and accounts always do so. */
export function createIdentity<Name extends "addToGroup" | "putPolicy">(
  name: Name,
  parameters: IdentityParameters[Name],
): Promise<void> {
  return call("identities", { method: "POST", query: IF_ABSENT, body: JSON.stringify({ [name]: parameters }) });
}
