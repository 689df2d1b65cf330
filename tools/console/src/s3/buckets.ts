/** Buckets themselves. Their settings are in `settings.ts`. */

import { unlessHidden } from "../aws/request";
import { childOf, childrenOf, parseXml, textAt } from "../aws/xml";
import { request } from "../session/session";
import { pathOfBucket } from "./names";

export interface Bucket {
  name: string;
  created: Date;
}

export async function listBuckets(): Promise<Bucket[]> {
  const root = parseXml(await (await request({ path: "/" })).text());
  return childrenOf(childOf(root, "Buckets"), "Bucket").map(found => ({
    name: textAt(found, "Name") ?? "",
    created: new Date(textAt(found, "CreationDate") ?? 0),
  }));
}

/** Whether a bucket exists that the user may open. This needs no right to list the buckets. */
export async function hasBucket(name: string): Promise<boolean> {
  return (await unlessHidden(request({ method: "HEAD", path: pathOfBucket(name) }))) !== undefined;
}

export async function createBucket(name: string, hasObjectLock: boolean): Promise<void> {
  const headers = { "x-amz-bucket-object-lock-enabled": hasObjectLock ? "true" : undefined };
  await request({ method: "PUT", path: pathOfBucket(name), headers });
}

export async function forkBucket(name: string, source: string, snapshot: string): Promise<void> {
  const headers = { "x-tigris-fork-source-bucket": source, "x-tigris-fork-source-bucket-snapshot": snapshot };
  await request({ method: "PUT", path: pathOfBucket(name), headers });
}

export async function deleteBucket(name: string): Promise<void> {
  await request({ method: "DELETE", path: pathOfBucket(name) });
}
