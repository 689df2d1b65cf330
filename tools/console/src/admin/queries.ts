/** Answers of the admin API that several pages show. Nothing is asked while the tab is hidden. */

import { queryOptions, useQuery } from "@tanstack/react-query";
import { snapshotOfBucket } from "../s3/names";
import { INTERVAL_MS, queryClient, unlessRefused } from "../ui/queries";
import {
  askIdentities,
  getAllUsage,
  getBatchJobs,
  getBucketRights,
  getInfo,
  getPermissions,
  getSharing,
  getUsage,
  getUsageHistory,
} from "./client";
import type { BucketRights, ServerInfo } from "./types";

const INFO = queryOptions({
  queryKey: ["info"],
  // After a change, an answer from before would look as if it had failed.
  queryFn: ({ client, queryKey }) => getInfo(client.getQueryState(queryKey)?.isInvalidated ?? false),
  // With hundreds of disks, each answer differs, and comparing them would take longer than drawing the page.
  structuralSharing: false,
});

export function useInfo() {
  return useQuery({ ...INFO, refetchInterval: unlessRefused(3000) });
}

/** For pages that are about something else, so it is rarely asked. Undefined if the user may not see it. */
function usePartOfInfo<T>(select: (info: ServerInfo) => T): T | undefined {
  const enabled = useMay()?.("ServerInfo") ?? false;
  return useQuery({ ...INFO, select, refetchInterval: unlessRefused(30_000), enabled }).data;
}

/** How many things need attention, without mere notes. */
export function useConcernCount(): number {
  return usePartOfInfo(({ attention }) => attention.filter(({ severity }) => severity !== "note").length) ?? 0;
}

export function useStandingOfSet(number: number) {
  return usePartOfInfo(({ judgement }) => judgement.sets.find(({ set }) => set === number)?.standing);
}

export function useRemoteStores() {
  return usePartOfInfo(({ remotes }) => remotes);
}

/** Those of the sets and tiers that take objects. */
export function useStorageClasses() {
  return usePartOfInfo(({ sets, remotes }) => [
    ...new Set(sets.flatMap(set => (set.state === "active" && set.class) || [])),
    ...remotes.filter(({ kind, isBeingEmptied }) => kind === "tier" && !isBeingEmptied).map(({ name }) => name),
  ]);
}

const usageIntervalMs = (buckets: unknown[] = []) => (buckets.length < 1000 ? 10_000 : 120_000);

/** Of all buckets. With thousands of them, all partitions have a lot to add up, so they are rarely asked. */
export function useAllUsage() {
  return useQuery({
    queryKey: ["usage"],
    queryFn: getAllUsage,
    refetchInterval: query => unlessRefused(usageIntervalMs(query.state.data))(query),
  });
}

/** Of the whole deployment. It takes the usage of all buckets, so with thousands of them it is rarely asked. */
export function useSharing() {
  const enabled = useMay()?.("DataUsageInfo") ?? false;
  const intervalMs = usageIntervalMs(useAllUsage().data);
  return useQuery({ queryKey: ["sharing"], queryFn: getSharing, refetchInterval: unlessRefused(intervalMs), enabled });
}

export function useUsage(bucket: string, isWanted = true) {
  return useQuery({ queryKey: ["usage", bucket], queryFn: () => getUsage(bucket), enabled: isWanted });
}

/** Of a bucket, or of all of them. There is a new sample every hour. */
export function useUsageHistory(bucket?: string) {
  return useQuery({
    queryKey: ["usage history", bucket],
    queryFn: () => getUsageHistory(bucket),
    refetchInterval: unlessRefused(600_000),
    staleTime: 60_000,
  });
}

/**
 * Whether the user may do something with the admin API, such as `ServerInfo`. Undefined until it is known. Pass the bucket that the
 * action concerns, because a policy can allow or deny an action for some buckets only.
 */
export function useMay(bucket?: string): ((action: string) => boolean) | undefined {
  const { data } = useQuery({
    queryKey: ["permissions", bucket],
    // If the server never said it, everything is shown, and it refuses what is not allowed.
    queryFn: ({ client, queryKey }) =>
      getPermissions(bucket).catch(() => client.getQueryData<string[] | null>(queryKey) ?? null),
    staleTime: 60_000,
  });
  if (data === undefined) return undefined;
  return action => data?.includes(`admin:${action}`) ?? true;
}

/**
 * What is offered in a folder, and whether the bucket is public. Until the server has said it, everything is offered, and the server refuses
 * what is not allowed.
 */
export function useBucketRights(bucket: string, prefix = "", intervalMs = INTERVAL_MS): BucketRights {
  const enabled = !snapshotOfBucket(bucket);
  const { data } = useQuery({
    queryKey: ["bucket rights", bucket, prefix],
    queryFn: () => getBucketRights(bucket, prefix),
    // Buttons must not come and go with each folder.
    placeholderData: previous => previous,
    refetchInterval: unlessRefused(intervalMs),
    enabled,
  });
  return (enabled && data) || { mayUpload: enabled, mayDelete: enabled, public: null, defaultOrigins: null };
}

export const ACCESS_REPORT = "access report";

/** Takes the reports of access off the page and asks for them again, so that no old report stands beside a new answer. */
export function forgetAccessReports(): Promise<void> {
  return queryClient.resetQueries({ queryKey: [ACCESS_REPORT] });
}

export function useBatchJobs() {
  return useQuery({ queryKey: ["batch jobs"], queryFn: getBatchJobs, refetchInterval: unlessRefused(3000) });
}

export function useUsers(isWanted = true) {
  return useQuery({ queryKey: ["users"], queryFn: () => askIdentities("listUsers", {}), enabled: isWanted });
}

/** Users who have created no bucket are missing. */
export function useUserUsages(isWanted: boolean) {
  return useQuery({ queryKey: ["user usages"], queryFn: () => askIdentities("listUserUsages", {}), enabled: isWanted });
}

export function useAccounts() {
  return useQuery({ queryKey: ["accounts"], queryFn: () => askIdentities("listAccounts", {}) });
}

export function useGroups() {
  return useQuery({ queryKey: ["groups"], queryFn: () => askIdentities("listGroups", {}) });
}

export function usePolicies() {
  return useQuery({ queryKey: ["policies"], queryFn: () => askIdentities("listPolicies", {}) });
}

export function useKeys() {
  return useQuery({ queryKey: ["keys"], queryFn: () => askIdentities("listKeys", {}) });
}
