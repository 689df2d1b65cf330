/** The uploads in parts of a bucket that were neither completed nor aborted, whoever has begun them. */

import { childrenOf, numberAt, parseXml, textAt } from "../aws/xml";
import { request } from "../session/session";
import { pathOf, pathOfBucket } from "./names";

export interface BucketUpload {
  bucket: string;
  key: string;
  uploadId: string;
  begun: Date;
}

/** The first thousand, by name. */
export async function listUploads(bucket: string): Promise<{ uploads: BucketUpload[]; hasMore: boolean }> {
  const query = { uploads: "", "encoding-type": "url" };
  const root = parseXml(await (await request({ path: pathOfBucket(bucket), query })).text());
  const uploads = childrenOf(root, "Upload").map(found => ({
    bucket,
    key: decodeURIComponent(textAt(found, "Key") ?? ""),
    uploadId: textAt(found, "UploadId") ?? "",
    begun: new Date(textAt(found, "Initiated") ?? 0),
  }));
  return { uploads, hasMore: textAt(root, "IsTruncated") === "true" };
}

/** The size of its parts, and when the newest one arrived. */
export async function measureUpload(upload: BucketUpload): Promise<{ bytes: number; changed: Date }> {
  let bytes = 0;
  let changedMs = upload.begun.getTime();
  let marker: string | undefined;
  do {
    const query = { uploadId: upload.uploadId, "part-number-marker": marker };
    const root = parseXml(await (await request({ path: pathOf(upload), query })).text());
    for (const part of childrenOf(root, "Part")) {
      bytes += numberAt(part, "Size") ?? 0;
      changedMs = Math.max(changedMs, Date.parse(textAt(part, "LastModified") ?? "") || 0);
    }
    marker = textAt(root, "IsTruncated") === "true" ? textAt(root, "NextPartNumberMarker") : undefined;
  } while (marker);
  return { bytes, changed: new Date(changedMs) };
}

export async function abortBucketUpload(upload: BucketUpload): Promise<void> {
  await request({ method: "DELETE", path: pathOf(upload), query: { uploadId: upload.uploadId } });
}
