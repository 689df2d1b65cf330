/** Restores objects from a snapshot page by page, and counts them as `bucketsctl snapshot restore` does. */

import { formatCount, plural } from "../ui/format";
import { restoreSnapshot } from "./client";
import type { ChangedKey } from "./types";

const KEYS_KEPT_MAX = 100;

export interface Restored {
  restored: number;
  deleted: number;
  unchanged: number;
  failed: number;
  /** The first keys that were changed. */
  changes: ChangedKey[];
  firstFailure?: ChangedKey;
  /** Whether the totals include the last page. */
  isComplete: boolean;
  /** The pages of a dry run. */
  pages: PlannedPage[];
}

/** Where a page begins, and the server's record of what the dry run has counted there. */
interface PlannedPage {
  after: string | null;
  plan?: string;
}

/**
 * Yields the totals after each page, and stops when the caller asks for no further page. Without `dryRun`, this is the
 * dry run. With it, the server changes nothing that this dry run has not counted.
 */
export async function* restorePages(
  bucket: string,
  range: { snapshot: string; prefix: string },
  dryRun?: Restored,
): AsyncGenerator<Restored> {
  let sum: Restored = { restored: 0, deleted: 0, unchanged: 0, failed: 0, changes: [], isComplete: false, pages: [] };
  const starts: PlannedPage[] = dryRun?.pages ?? [{ after: null }];
  for (const start of starts) {
    let { after } = start;
    do {
      const page = await restoreSnapshot(bucket, { ...range, dryRun: !dryRun, after, plan: start.plan });
      const done = page.changes.filter(({ error }) => !error);
      const deleted = done.filter(({ change }) => change === "added").length;
      // A node that is too old to return a plan also refuses the empty one.
      if (!dryRun) sum.pages.push({ after, plan: page.plan ?? "" });
      sum = {
        restored: sum.restored + done.length - deleted,
        deleted: sum.deleted + deleted,
        unchanged: sum.unchanged + page.unchanged,
        failed: sum.failed + page.changes.length - done.length,
        changes: [...sum.changes, ...done].slice(0, KEYS_KEPT_MAX),
        firstFailure: sum.firstFailure ?? page.changes.find(({ error }) => error),
        isComplete: page.next === null && start === starts.at(-1),
        pages: sum.pages,
      };
      yield sum;
      after = page.next;
    } while (after !== null);
  }
}

export function describeRestored(sum: Restored, isDryRun: boolean): string {
  const { restored, deleted, unchanged, failed, firstFailure } = sum;
  const would = isDryRun ? "would be " : "";
  const counts = `${plural(restored, "object")} ${would}restored, ${formatCount(deleted)} ${would}deleted, ${formatCount(unchanged)} already as in the snapshot.`;
  if (!firstFailure) return counts;
  return `${counts} ${plural(failed, "key")} ${isDryRun ? "cannot" : "could not"} be restored, such as ${firstFailure.key}: ${firstFailure.error}`;
}
