/** Deletes many objects, a thousand at a time. */

import { plural } from "../ui/format";
import type { ObjectName } from "./names";
import { type DeleteMarker, deleteObjects, hasNullVersion, listBelow, type ObjectEntry } from "./objects";

const KEYS_AT_ONCE = 1000;

export interface DeletionProgress {
  /** Called after each request, also if only some of its objects were deleted. */
  onDeleted: (count: number, markers: DeleteMarker[]) => void;
  /** With it, the deletion goes on after objects that cannot be deleted. `errors` name them. */
  onFailed?: (errors: string[]) => void;
  isCancelled: () => boolean;
}

export function failureText(count: number, example = ""): string {
  return `${plural(count, "object")} could not be deleted. ${example}`;
}

/** Deletes objects, or versions if they have their ids. Without `onFailed`, throws after the first request in which a deletion has failed. */
export async function deleteMany(
  bucket: string,
  objects: { key: string; versionId?: string }[],
  progress?: DeletionProgress,
): Promise<void> {
  for (let start = 0; start < objects.length && !progress?.isCancelled(); start += KEYS_AT_ONCE) {
    const some = objects.slice(start, start + KEYS_AT_ONCE);
    const { markers, errors } = await deleteObjects(bucket, some);
    progress?.onDeleted(some.length - errors.length, markers);
    if (errors.length === 0) continue;
    if (!progress?.onFailed) throw new Error(failureText(errors.length, errors[0]));
    progress.onFailed(errors);
  }
}

/** An upload may have replaced a delete marker with the id `null` since it was listed, and would be deleted instead. */
export async function isMarkerReplaced(marker: ObjectName): Promise<boolean> {
  return marker.versionId === "null" && (await hasNullVersion(marker));
}

/** What is still to be deleted of listed versions: see `isMarkerReplaced`. */
export async function withoutReplacedMarkers(bucket: string, listed: ObjectEntry[]): Promise<ObjectEntry[]> {
  const remaining = [];
  for (const entry of listed) {
    const { key, versionId, isDeleteMarker } = entry;
    if (!isDeleteMarker || !(await isMarkerReplaced({ bucket, key, versionId }))) remaining.push(entry);
  }
  return remaining;
}

interface DeleteAll {
  bucket: string;
  prefix: string;
  /** With all versions. Otherwise objects of a versioned bucket can be restored. */
  withVersions: boolean;
}

/** Deletes everything below a prefix. */
export async function deleteAll(what: DeleteAll, progress: DeletionProgress): Promise<void> {
  for await (const objects of listBelow(what)) {
    await deleteMany(what.bucket, what.withVersions ? objects : objects.map(({ key }) => ({ key })), progress);
    if (progress.isCancelled()) return;
  }
}
