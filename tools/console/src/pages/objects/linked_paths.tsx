/** Shows which files and folders have a link. */

import { Alert } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { listLinks } from "../../admin/client";
import { useMay } from "../../admin/queries";
import { leadsTo } from "../../policy/exposure";
import { snapshotOfBucket } from "../../s3/names";
import { Share2 } from "../../ui/icons";

/** The keys and folders of the links that the user may list: administrators see those of all users. */
export function useLinkedPaths(bucket: string): ReadonlySet<string> {
  const wantsAll = useMay()?.("ListServiceAccounts");
  const { data } = useQuery({
    queryKey: ["links", wantsAll, bucket],
    queryFn: () => listLinks(wantsAll ?? false, bucket),
    enabled: wantsAll !== undefined && !snapshotOfBucket(bucket),
  });
  return new Set(data?.filter(({ state }) => state !== "contentChanged").map(({ key }) => key));
}

export function LinkedFolderNote({ linked, prefix }: { linked: ReadonlySet<string>; prefix: string }) {
  const folder = [...linked].find(path => leadsTo(path, prefix));
  if (folder === undefined) return null;
  return (
    <Alert color="yellow" icon={<Share2 size={18} />} role="note" p="sm" style={{ overflowWrap: "anywhere" }}>
      {folder ? `The folder ${folder}` : "The whole bucket"} has a link. Everybody who has the link can read what is
      stored here, now or later.
    </Alert>
  );
}
