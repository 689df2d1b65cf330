/**
 * Copies or moves objects and folders to other names.
 *
 * What must hold: no other object is replaced, and none is deleted before its copy is there. A transfer that was
 * interrupted can be repeated, because an equal object at the new name counts as the copy, unless it may be the source itself.
 */

import { getUsage } from "../admin/client";
import { IF_ABSENT, isNameTaken, ServiceError } from "../aws/request";
import { encodePath } from "../aws/sigv4";
import { request } from "../session/session";
import { plural } from "../ui/format";
import { copyTo, isCopyOf, type StoredObject } from "./copy";
import { type ObjectName, pathOf } from "./names";
import { deleteObject, hasNullVersion, listBelow, type ObjectEntry } from "./objects";
import { inParallel } from "./parallel";
import { isSuspended } from "./versioning";

export interface Transfer {
  /** Otherwise, objects are copied. */
  isMove: boolean;
  bucket: string;
  /** The beginning of the present names. */
  from: string;
  /** What the new names have instead. */
  to: { bucket: string; prefix: string };
  /** Called after each object. */
  onDone: () => void;
  isCancelled: () => boolean;
}

/**
 * Transfers the objects, and everything in the folders, whose names end with a slash. Objects whose new names are taken stay where they are,
 * and are reported in an error at the end.
 */
export async function transferAll(folders: string[], objects: ObjectEntry[], transfer: Transfer): Promise<void> {
  const selected = new Set(objects.map(({ key }) => key));
  const isSource = (key: string) =>
    transfer.to.bucket === transfer.bucket && (selected.has(key) || folders.some(folder => key.startsWith(folder)));
  // What gets a name in one of the folders, as when `a/a/` becomes `a/`, may be listed there later.
  const arrived = new Set<string>();
  const taken: string[] = [];
  const isTargetSuspended = await isSuspended(transfer.to.bucket);
  const mayTargetBeSource = transfer.isMove && (await mayShareObjects(transfer.bucket, transfer.to.bucket));
  const transferPage = async (listed: ObjectEntry[]) => {
    const originals = listed.filter(({ key }) => !arrived.has(key));
    await inParallel(originals.length, async number => {
      const object = originals[number - 1];
      if (!object || transfer.isCancelled()) return;
      const source = { bucket: transfer.bucket, key: object.key, size: object.size, etag: object.etag };
      const target = { bucket: transfer.to.bucket, key: newKey(object, transfer) };
      const step = { source, target, isTargetSuspended, mayTargetBeSource, isTargetSource: isSource(target.key) };
      if (!(await (transfer.isMove ? move(step) : copy(step)))) return void taken.push(target.key);
      if (step.isTargetSource) arrived.add(target.key);
      transfer.onDone();
    });
  };
  await transferPage(objects);
  for (const prefix of folders) {
    for await (const found of listBelow({ bucket: transfer.bucket, prefix })) {
      await transferPage(found);
      if (transfer.isCancelled()) return;
    }
  }
  if (taken.length > 0) throw new Error(describeTaken(taken, isTargetSuspended));
}

/** A gateway bucket may show the objects of the other bucket. A bucket whose kind cannot be read may be a gateway bucket. */
async function mayShareObjects(one: string, other: string): Promise<boolean> {
  if (one === other) return false;
  const usages = await Promise.all([one, other].map(bucket => getUsage(bucket).catch(() => undefined)));
  return usages.some(usage => usage?.isGateway ?? true);
}

function describeTaken([first, ...others]: string[], isTargetSuspended: boolean): string {
  const how = isTargetSuspended ? "already, perhaps as an old version," : "already,";
  const more = others.length > 0 ? ` This also applies to ${plural(others.length, "other name")}.` : "";
  const advice = isTargetSuspended ? " To keep old versions, switch on versioning for the target bucket." : "";
  return `“${first}” exists ${how} and is not replaced.${more}${advice}`;
}

/** Gives an object another key in its bucket. */
export async function renameObject(bucket: string, object: ObjectEntry, key: string): Promise<void> {
  const to = { bucket, prefix: key };
  await transferAll([], [object], {
    isMove: true,
    bucket,
    from: object.key,
    to,
    onDone: () => {},
    isCancelled: () => false,
  });
}

function newKey({ key }: ObjectEntry, { from, to }: Transfer): string {
  return to.prefix + key.slice(from.length);
}

interface Step {
  source: StoredObject;
  target: ObjectName;
  isTargetSuspended: boolean;
  /** Whether the transfer also takes objects from the new name. An object at that name is then no copy, even if it is equal. */
  isTargetSource: boolean;
  /** Whether an object at the new name may be the very object that a move deletes. It is then no copy either. */
  mayTargetBeSource: boolean;
}

/** Returns false if another object has the new name. */
async function copy({ source, target, isTargetSuspended, isTargetSource, mayTargetBeSource }: Step): Promise<boolean> {
  const isCopied = async () => !isTargetSource && !mayTargetBeSource && (await isCopyOf(source, target));
  // `If-None-Match` does not protect a version behind a delete marker.
  if (isTargetSuspended && (await hasNullVersion(target)) && !(await isCopied())) return false;
  try {
    // The write is also tried if an equal object is there, so that a target that takes no writes, such as a snapshot, is refused.
    await copyTo(source, target);
    return true;
  } catch (error) {
    if (!isNameTaken(error)) throw error;
    return isCopied();
  }
}

/** Returns false if another object has the new name. */
async function move(step: Step): Promise<boolean> {
  const { source, target } = step;
  if (source.bucket === target.bucket) {
    try {
      await rename(source, target);
      return true;
    } catch (error) {
      // Only in buckets that never had versions can objects get another name.
      const hasVersions = error instanceof ServiceError && error.code === "InvalidBucketState";
      if (isNameTaken(error)) return false;
      if (!hasVersions) throw error;
    }
  }
  if (!(await copy(step))) return false;
  await deleteObject({ bucket: source.bucket, key: source.key }, { etag: source.etag });
  return true;
}

/** Takes the same time for every size. */
async function rename(source: StoredObject, target: ObjectName): Promise<void> {
  const headers = {
    "x-amz-rename-source": encodePath(pathOf(source)),
    "x-amz-rename-source-if-match": `"${source.etag}"`,
    ...IF_ABSENT,
  };
  await request({ method: "PUT", path: pathOf(target), query: { renameObject: "" }, headers });
}
