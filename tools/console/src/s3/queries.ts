/** Answers of S3 that several pages show. */

import { useQuery } from "@tanstack/react-query";
import { listBuckets } from "./buckets";
import { getVersioning, type Versioning } from "./versioning";

/** Those that are listed for the user. */
export function useBuckets(isWanted = true) {
  return useQuery({ queryKey: ["buckets"], queryFn: listBuckets, enabled: isWanted });
}

export function useVersioning(bucket: string) {
  return useQuery({ queryKey: ["versioning", bucket], queryFn: () => getVersioning(bucket) });
}

/** The versioning that a dialog describes. `recheck` throws if the bucket has stopped keeping versions since it was shown. */
export function usePromisedVersioning(bucket: string): { data?: Versioning; recheck: () => Promise<void> } {
  const { data, refetch } = useVersioning(bucket);
  const recheck = async () => {
    if (data !== "enabled" || (await refetch({ throwOnError: true })).data === "enabled") return;
    throw new Error("Versioning has been suspended in the meantime, so this could not be undone. Nothing was changed.");
  };
  return { data, recheck };
}
