/** Batch jobs that make objects what they were at a time. */

import { formatCount } from "../ui/format";
import type { BatchJob } from "./types";

export interface Rewind {
  atUnixMs: number;
  /** Whether objects without a version as old as the time get a delete marker. */
  hideAdded: boolean;
  /** Whether keys are restored although a lifecycle rule then removes old versions. */
  allowExpiry: boolean;
  /** Whether a version is restored although its ACL or tags allow more than those of the newest version. */
  allowWiderAccess: boolean;
  /** Keys that changed after this time are skipped. */
  plannedUnixMs?: number;
}

/** What a job has changed so far. For a dry run: what it would change. */
export interface RewindChanges {
  replaced: number;
  undeleted: number;
  /** Objects that were deleted at the time, and get a delete marker again. */
  deleted: number;
  /** Objects without a version as old as the time. They are counted with or without `hideAdded`. */
  added: number;
  /** Keys that are skipped, because they were changed after `plannedUnixMs`. */
  later?: number;
  widerAccess: number;
  /** Old versions that a lifecycle rule removes at once because of the new versions. */
  expiringNow: number;
  expiringLater: number;
  /** Further old versions that a rule removes if the objects with wider access are restored, too. */
  expiringIfWider: number;
}

/** Only a job that goes back to a time has the two additional fields. */
export type RewindJob = BatchJob & { rewind?: Rewind; changes?: RewindChanges };

/** `5 set back, 2 undeleted, 1 added since and kept`; empty for other jobs, and if nothing was counted. */
export function changesOf({ rewind, changes }: RewindJob): string {
  if (!rewind || !changes) return "";
  const expiring = changes.expiringNow + changes.expiringLater;
  const counts: [number, string][] = [
    [changes.replaced, "set back"],
    [changes.undeleted, "undeleted"],
    [changes.deleted, "deleted again"],
    [changes.added, `added since and ${rewind.hideAdded ? "hidden" : "kept"}`],
    [changes.later ?? 0, "changed later and kept"],
    [changes.widerAccess, rewind.allowWiderAccess ? "with wider access" : "skipped because of wider access"],
    [
      expiring,
      `old ${expiring === 1 ? "version" : "versions"} ${rewind.allowExpiry ? "left to expire" : "saved from expiry by skipping"}`,
    ],
  ];
  return counts.flatMap(([count, what]) => (count > 0 ? [`${formatCount(count)} ${what}`] : [])).join(", ");
}
