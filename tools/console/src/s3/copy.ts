/** Copies of objects on the server: a restored version, an object with other metadata, or one with another name. */

import { IF_ABSENT, lateAnswer, ServiceError, unlessHidden } from "../aws/request";
import { encodePath, encodeQuery } from "../aws/sigv4";
import { textAt } from "../aws/xml";
import { currentSession, request } from "../session/session";
import { isSame } from "../ui/draft";
import { abortUpload, completeUpload, createUpload } from "./multipart";
import { type ObjectName, pathOf } from "./names";
import { hasNullVersion, headersForCopy, headObject, type ObjectHead } from "./objects";
import { inParallel } from "./parallel";
import { getDefaultRetention, protectedUntil } from "./protection";
import { getTags } from "./tags";
import { isSuspended } from "./versioning";

/** More is not copied by one request, as in AWS. */
export const COPY_BYTES_MAX = 5 * 2 ** 30;
const PART_BYTES = 2 ** 30;
const PARTS_MAX = 10_000;

/** Makes an older version the current one, by copying it. */
export async function restoreVersion(version: ObjectName): Promise<void> {
  await refuseToReplaceOtherVersion(version, "Restoring");
  await copy(version, await headObject(version));
}

/** Throws if a write at the key of this version would replace another one. */
async function refuseToReplaceOtherVersion(version: ObjectName, action: string): Promise<void> {
  if ((version.versionId ?? "null") === "null") return;
  if ((await isSuspended(version.bucket)) && (await hasNullVersion(version))) {
    throw new Error(`${action} would permanently replace another version. Switch on versioning for this bucket first.`);
  }
}

/** Replaces the content type and the metadata, by copying the object over itself. `head` is what it has now. */
export async function replaceMetadata(
  { bucket, key }: ObjectName,
  head: ObjectHead,
  contentType: string,
  pairs: [name: string, value: string][],
): Promise<void> {
  await refuseToReplaceOtherVersion({ bucket, key, versionId: head.versionId }, "Saving");
  await copy({ bucket, key }, head, { ...head, contentType, metadata: Object.fromEntries(pairs) });
}

/** An object as it is known from a listing. */
export interface StoredObject extends ObjectName {
  size: number;
  etag: string;
}

/** Copies an object to a name that no other object has. The copy has its metadata and tags, but not its lock, as with CopyObject. */
export async function copyTo(source: StoredObject, target: ObjectName): Promise<void> {
  const from = copySource(source, source.etag);
  if (source.size > COPY_BYTES_MAX) {
    const head = await headObject(source);
    const encryption = Object.entries(head.copyHeaders).filter(([name]) => name.startsWith("x-amz-server-side-"));
    const headers = headersOf({ ...head, copyHeaders: Object.fromEntries(encryption) });
    return copyInParts({ source, target, size: head.size, headers, from, condition: IF_ABSENT });
  }
  const headers = { ...from, ...IF_ABSENT };
  lateAnswer(await (await request({ method: "PUT", path: pathOf(target), headers })).text());
}

/**
 * Whether the object at `target` has the content, the metadata and the tags that `copyTo` would give it. False if the user cannot read
 * all of them.
 */
export async function isCopyOf(source: StoredObject, target: ObjectName): Promise<boolean> {
  const describe = async (name: ObjectName) => {
    const head = await unlessHidden(headObject(name)).catch(error => {
      // An object with SSE-C cannot be read without its key.
      if (error instanceof ServiceError && error.status === 400) return undefined;
      throw error;
    });
    if (head?.etag !== source.etag || head.size !== source.size) return undefined;
    // The deletion of the source may be replicated to its replica.
    if (name === target && head.replication === "REPLICA") return undefined;
    const tags = await unlessHidden(getTags(pathOf(name)));
    return tags && [head.contentType, head.contentHeaders, head.metadata, tags.sort()];
  };
  const found = await describe(target);
  return found !== undefined && isSame(found, await describe(source));
}

/** All that a new object does not take over from another one by itself. */
function headersOf({ contentType, metadata, contentHeaders, copyHeaders }: ObjectHead): Record<string, string> {
  const ofMetadata = Object.entries(metadata).map(([name, value]) => [`x-amz-meta-${name}`, value]);
  return { "content-type": contentType, ...contentHeaders, ...copyHeaders, ...Object.fromEntries(ofMetadata) };
}

function copySource(source: ObjectName, etag: string): Record<string, string> {
  const version = source.versionId ? `?versionId=${source.versionId}` : "";
  return {
    "x-amz-copy-source": encodePath(pathOf(source)) + version,
    "x-amz-copy-source-if-match": `"${etag}"`,
  };
}

/** Copies an object over itself. `changed`: what the copy has instead of `head`, which is that of the source. */
async function copy(source: ObjectName, head: ObjectHead, changed?: ObjectHead): Promise<void> {
  const from = copySource(source, head.etag);
  const copyHeaders = await headersOfNewVersion(source.bucket, head);
  if (head.size > COPY_BYTES_MAX) {
    const headers = headersOf({ ...(changed ?? head), copyHeaders });
    return copyInParts({ source, target: source, size: head.size, headers, from });
  }
  const headers = changed
    ? { "x-amz-metadata-directive": "REPLACE", ...headersOf({ ...changed, copyHeaders }) }
    : copyHeaders;
  const answer = await request({ method: "PUT", path: pathOf(source), headers: { ...headers, ...from } });
  lateAnswer(await answer.text());
}

/** The bucket may protect new versions for longer than what is left of the retention of an old one. */
async function headersOfNewVersion(bucket: string, head: ObjectHead): Promise<Record<string, string>> {
  if (!head.retention) return head.copyHeaders;
  const byDefault = (await unlessHidden(getDefaultRetention(bucket))) ?? null;
  return headersForCopy(head.copyHeaders, protectedUntil(byDefault, Date.now()));
}

interface CopyInParts {
  source: ObjectName;
  target: ObjectName;
  size: number;
  /** Those of the new object. */
  headers: Record<string, string>;
  /** Those that name the source. */
  from: Record<string, string>;
  /** On what has the name of the target until then. */
  condition?: Record<string, string>;
}

async function copyInParts({ source, target, size, headers, from, condition }: CopyInParts): Promise<void> {
  const path = pathOf(target);
  const session = currentSession();
  const tags = await getTags(pathOf(source), source.versionId);
  const tagging = tags.length ? encodeQuery(tags) : undefined;
  const upload = await createUpload(session, path, { ...headers, "x-amz-tagging": tagging });
  try {
    const etags = await inParallel(Math.ceil(size / partBytesOf(size)), async number => {
      const range = { "x-amz-copy-source-range": rangeOfPart(number, size) };
      const query = { partNumber: number, uploadId: upload.uploadId };
      const answer = await request({ method: "PUT", path, query, headers: { ...from, ...range } });
      return textAt(lateAnswer(await answer.text()), "ETag") ?? "";
    });
    await completeUpload(session, upload, etags, condition);
  } catch (error) {
    await abortUpload(session, upload);
    throw error;
  }
}

function partBytesOf(size: number): number {
  return Math.max(PART_BYTES, Math.ceil(size / PARTS_MAX));
}

/** The first and the last byte of a part: `bytes=0-1073741823` */
export function rangeOfPart(number: number, size: number): string {
  const bytes = partBytesOf(size);
  return `bytes=${(number - 1) * bytes}-${Math.min(number * bytes, size) - 1}`;
}
