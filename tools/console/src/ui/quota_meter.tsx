import { Anchor, Progress, Text } from "@mantine/core";
import type { ReactNode } from "react";
import type { Quota, QuotaUsage } from "../admin/types";
import { formatBytes, formatCount, plural } from "./format";

/** What counts for a quota although no list of objects shows it, such as `20 MiB in unfinished uploads`. */
export function unlistedUsage({ uploadBytes, snapshotBytes }: QuotaUsage): string {
  return [
    uploadBytes ? `${formatBytes(uploadBytes)} in unfinished uploads` : [],
    snapshotBytes ? `${formatBytes(snapshotBytes)} in snapshots` : [],
  ]
    .flat()
    .join(", ");
}

interface QuotaMeterProps {
  quota: Quota;
  usage?: QuotaUsage;
  /** The page that lists the unfinished uploads. */
  uploadsLink?: string;
}

/** Below a size: how much of each limit is used. Nothing without a quota. */
export function QuotaMeter({ quota, usage, uploadsLink }: QuotaMeterProps) {
  const { bytes, objects } = quota;
  if (!usage) return null;
  const unlisted = unlistedUsage(usage);
  return (
    <>
      {bytes !== undefined && (
        <Meter used={usage.bytes} limit={bytes}>
          {formatBytes(usage.bytes)} of {formatBytes(bytes)}
          {unlisted && <br />}
          {uploadsLink && usage.uploadBytes ? (
            <Anchor href={uploadsLink} inherit underline="always">
              {unlisted}
            </Anchor>
          ) : (
            unlisted
          )}
        </Meter>
      )}
      {objects !== undefined && (
        <Meter used={usage.objects} limit={objects}>
          {`${formatCount(usage.objects)} of ${plural(objects, "object")}`}
        </Meter>
      )}
    </>
  );
}

function Meter({ used, limit, children }: { used: number; limit: number; children: ReactNode }) {
  const share = limit ? (100 * used) / limit : 100;
  const color = share >= 100 ? "red" : share >= 85 ? "yellow" : "blue";
  return (
    <>
      <Text size="xs" c="dimmed" mt={4} style={{ whiteSpace: "normal" }}>
        {share >= 100 ? "Quota reached" : "Quota"}: {children}
      </Text>
      <Progress value={share} color={color} size={4} mt={4} aria-label={`${Math.round(share)} % of the quota`} />
    </>
  );
}
