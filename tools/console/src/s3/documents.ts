/** The settings of a bucket are documents at `/BUCKET?NAME`. */

import { ServiceError } from "../aws/request";
import { parseXml } from "../aws/xml";
import { request } from "../session/session";
import { pathOfBucket } from "./names";

export type DocumentName =
  | "cors"
  | "encryption"
  | "lifecycle"
  | "notification"
  | "object-lock"
  | "policy"
  | "publicAccessBlock"
  | "replication"
  | "website";

/** `undefined` if the bucket has no such setting. */
export async function getText(bucket: string, name: DocumentName): Promise<string | undefined> {
  try {
    return await (await request({ path: pathOfBucket(bucket), query: { [name]: "" } })).text();
  } catch (error) {
    if (error instanceof ServiceError && error.status === 404 && error.code !== "NoSuchBucket") return undefined;
    throw error;
  }
}

export async function getDocument(bucket: string, name: DocumentName): Promise<Element | undefined> {
  const text = await getText(bucket, name);
  return text === undefined ? undefined : parseXml(text);
}

/** Replaces a setting; `undefined` removes it. */
export async function putDocument(bucket: string, name: DocumentName, body: string | undefined): Promise<void> {
  const method = body === undefined ? "DELETE" : "PUT";
  await request({ method, path: pathOfBucket(bucket), query: { [name]: "" }, body });
}
