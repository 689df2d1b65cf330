import { unlessHidden } from "../aws/request";
import { parseXml, s3Document, textAt } from "../aws/xml";
import { request } from "../session/session";
import { pathOfBucket } from "./names";

/** A bucket that never had versions is `off`; one that had some can only be `suspended`. */
export type Versioning = "off" | "enabled" | "suspended";

export async function getVersioning(bucket: string, ask = request): Promise<Versioning> {
  const root = parseXml(await (await ask({ path: pathOfBucket(bucket), query: { versioning: "" } })).text());
  const status = textAt(root, "Status");
  return status === "Enabled" ? "enabled" : status === "Suspended" ? "suspended" : "off";
}

/** While versioning is suspended, each write replaces the version `null`, even if that is not the current one. */
export async function isSuspended(bucket: string, ask = request): Promise<boolean> {
  return (await unlessHidden(getVersioning(bucket, ask))) === "suspended";
}

export async function setVersioning(bucket: string, isEnabled: boolean): Promise<void> {
  const body = s3Document("VersioningConfiguration", [["Status", isEnabled ? "Enabled" : "Suspended"]]);
  await request({ method: "PUT", path: pathOfBucket(bucket), query: { versioning: "" }, body });
}
