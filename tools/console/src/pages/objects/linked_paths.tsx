/** Shows which files and folders have a link. */

import { Alert } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { getExposure, listLinksTo } from "../../admin/client";
import { useMay } from "../../admin/queries";
import { leadsTo } from "../../policy/exposure";
import { snapshotOfBucket } from "../../s3/names";
import { Share2 } from "../../ui/icons";
import { unlessRefused } from "../../ui/queries";

/** The server looks at all links for an answer. */
const INTERVAL_MS = 120_000;

/** The keys and folders of the links that the user may list, and of those that lead to their uploads in `prefix`. */
export function useLinkedPaths(bucket: string, prefix: string): ReadonlySet<string> {
  const wantsAll = useMay()?.("ListServiceAccounts");
  const enabled = wantsAll !== undefined && !snapshotOfBucket(bucket);
  const refetchInterval = unlessRefused(INTERVAL_MS);
  const { data: links = [] } = useQuery({
    queryKey: ["links", wantsAll, bucket],
    queryFn: () => listLinksTo(bucket, wantsAll ?? false),
    enabled,
    refetchInterval,
  });
  const { data: exposure } = useQuery({
    queryKey: ["exposure", bucket, prefix],
    queryFn: () => getExposure(bucket, prefix),
    enabled: enabled && !wantsAll,
    refetchInterval,
  });
  return new Set([...links.map(({ key }) => key), ...(exposure?.linkedPaths ?? [])]);
}

export function LinkedFolderNote({ linked, prefix }: { linked: ReadonlySet<string>; prefix: string }) {
  const folder = [...linked].find(path => leadsTo(path, prefix));
  if (folder === undefined) return null;
  return (
    <Alert color="yellow" icon={<Share2 size={18} />} role="note" p="sm" style={{ overflowWrap: "anywhere" }}>
      {folder ? `The folder ${folder}` : "The whole bucket"} has a link. While the link works, everybody who has it can
      read what is stored here.
    </Alert>
  );
}
