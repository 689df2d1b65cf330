/** Batch jobs that make objects what they were at a time. */

import { formatCount } from "../ui/format";
import type { BatchJob } from "./types";

/** `5 set back, 2 undeleted, 1 added since and kept`; empty for other jobs, and if nothing was counted. */
export function changesOf({ rewind, changes }: BatchJob): string {
  if (!rewind || !changes) return "";
  const expiring = changes.expiringNow + changes.expiringLater;
  const counts: [number, string][] = [
    [changes.replaced, "set back"],
    [changes.undeleted, "undeleted"],
    [changes.deleted, "deleted again"],
    [changes.added, `added since and ${rewind.hideAdded ? "hidden" : "kept"}`],
    // A node of 0.4.0 does not send this count.
    [changes.later ?? 0, "changed later and kept"],
    [changes.widerAccess, rewind.allowWiderAccess ? "with wider access" : "skipped because of wider access"],
    [
      expiring,
      `old ${expiring === 1 ? "version" : "versions"} ${rewind.allowExpiry ? "left to expire" : "saved from expiry by skipping"}`,
    ],
  ];
  return counts.flatMap(([count, what]) => (count > 0 ? [`${formatCount(count)} ${what}`] : [])).join(", ");
}
