import { notifications } from "@mantine/notifications";
import { presignRequest, type ServiceRequest } from "../../aws/request";
import { type ObjectName, pathOf, pathOfBucket } from "../../s3/names";
import { listObjects } from "../../s3/objects";
import { currentSession, request } from "../../session/session";
import { baseName, plural } from "../../ui/format";

/** The server accepts a browser whose clock is up to 15 minutes slow. */
const LINK_SECONDS = 1200;

/** Lets the browser save an object, of any size. */
export function download(name: ObjectName) {
  const disposition = `attachment; filename*=UTF-8''${encodeURIComponent(baseName(name.key))}`;
  saveAnswer({
    path: pathOf(name),
    query: { versionId: name.versionId, "response-content-disposition": disposition },
  });
}

/** Lets the browser save everything below a prefix as one zip file, which the server generates. Fails if the server refuses. */
export async function downloadFolder(bucket: string, prefix: string): Promise<void> {
  const what = { path: pathOfBucket(bucket), query: { archive: "zip", prefix } };
  // The browser would not say why a download has failed.
  const { headers } = await request({ ...what, query: { ...what.query, "dry-run": "true" } });
  const { objects, next } = await listObjects({ bucket, prefix, maxKeys: 1 });
  if (objects.length === 0 && !next)
    throw new Error(`There is nothing to download: “${prefix || bucket}” is empty, or all its objects are deleted.`);
  saveAnswer(what);
  const leftOut = Number(headers.get("x-buckets-left-out"));
  if (leftOut > 0) {
    const message = `The zip file lacks ${plural(leftOut, "object")} whose name cannot be that of a file. The file in it that ends with “MISSING.txt” has the names.`;
    notifications.show({ message, color: "yellow", autoClose: false });
  }
}

function saveAnswer(what: ServiceRequest) {
  const link = document.createElement("a");
  link.href = presignRequest(currentSession(), what, LINK_SECONDS);
  link.download = "";
  link.click();
}
