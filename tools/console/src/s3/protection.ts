/** Default encryption, default retention, and the block of public access. */

import { childOf, numberAt, s3Document, textAt, type XmlNode } from "../aws/xml";
import { getDocument, putDocument } from "./documents";

export interface DefaultEncryption {
  algorithm: "none" | "AES256" | "aws:kms" | "aws:kms:dsse";
  keyId: string;
  /** Has no effect here; kept for other S3 clients. */
  hasBucketKey: boolean;
  /** The kind of encryption that new objects may not have. */
  blocked?: string;
}

export async function getEncryption(bucket: string): Promise<DefaultEncryption> {
  const rule = childOf(await getDocument(bucket, "encryption"), "Rule");
  const at = (name: string) => textAt(rule, `ApplyServerSideEncryptionByDefault/${name}`);
  return {
    algorithm: (at("SSEAlgorithm") as DefaultEncryption["algorithm"]) ?? "none",
    keyId: at("KMSMasterKeyID") ?? "",
    hasBucketKey: textAt(rule, "BucketKeyEnabled") === "true",
    blocked: textAt(rule, "BlockedEncryptionTypes/EncryptionType"),
  };
}

export async function setEncryption(bucket: string, encryption: DefaultEncryption): Promise<void> {
  const { algorithm, keyId, hasBucketKey, blocked } = encryption;
  const isOn = algorithm !== "none";
  // A rule that only blocks something would keep the default encryption.
  if (!isOn) await putDocument(bucket, "encryption", undefined);
  if (!isOn && !blocked) return;
  const byDefault: XmlNode[] = [
    ["SSEAlgorithm", algorithm],
    ["KMSMasterKeyID", algorithm.startsWith("aws:kms") && keyId ? keyId : undefined],
  ];
  const rule: XmlNode = [
    "Rule",
    [
      ["ApplyServerSideEncryptionByDefault", isOn ? byDefault : undefined],
      ["BucketKeyEnabled", isOn ? hasBucketKey : undefined],
      ["BlockedEncryptionTypes", blocked ? [["EncryptionType", blocked]] : undefined],
    ],
  ];
  return putDocument(bucket, "encryption", s3Document("ServerSideEncryptionConfiguration", [rule]));
}

export interface DefaultRetention {
  mode: "none" | "GOVERNANCE" | "COMPLIANCE";
  count: number;
  unit: "Days" | "Years";
}

/** `null` if the bucket has no object lock. */
export async function getDefaultRetention(bucket: string): Promise<DefaultRetention | null> {
  const root = await getDocument(bucket, "object-lock");
  if (textAt(root, "ObjectLockEnabled") !== "Enabled") return null;
  const rule = childOf(childOf(root, "Rule"), "DefaultRetention");
  const mode = (textAt(rule, "Mode") as DefaultRetention["mode"] | undefined) ?? "none";
  const years = numberAt(rule, "Years");
  return { mode, count: years ?? numberAt(rule, "Days") ?? 30, unit: years === undefined ? "Days" : "Years" };
}

const DAY_MS = 24 * 3_600_000;

/** Until when the bucket protects a new version whose request names no retention, in Unix milliseconds; `nowUnixMs` if it does not. */
export function protectedUntil(byDefault: DefaultRetention | null, nowUnixMs: number): number {
  if (!byDefault || byDefault.mode === "none") return nowUnixMs;
  return nowUnixMs + byDefault.count * (byDefault.unit === "Years" ? 365 : 1) * DAY_MS;
}

/** Also enables object lock in a versioned bucket that does not have it. */
export function setDefaultRetention(bucket: string, { mode, count, unit }: DefaultRetention): Promise<void> {
  const retention: XmlNode = [
    "DefaultRetention",
    [
      ["Mode", mode],
      [unit, count],
    ],
  ];
  const body = s3Document("ObjectLockConfiguration", [
    ["ObjectLockEnabled", "Enabled"],
    ["Rule", mode === "none" ? undefined : [retention]],
  ]);
  return putDocument(bucket, "object-lock", body);
}

const PUBLIC_ACCESS = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];

/** Whether all public access is blocked. `some`: only a part of the four settings of AWS is on. */
export async function getPublicBlock(bucket: string): Promise<"all" | "some" | "none"> {
  const root = await getDocument(bucket, "publicAccessBlock");
  const blocked = PUBLIC_ACCESS.filter(name => textAt(root, name) === "true").length;
  return blocked === PUBLIC_ACCESS.length ? "all" : blocked ? "some" : "none";
}

export function setPublicBlock(bucket: string, isBlocked: boolean): Promise<void> {
  const body = s3Document(
    "PublicAccessBlockConfiguration",
    PUBLIC_ACCESS.map((name): XmlNode => [name, true]),
  );
  return putDocument(bucket, "publicAccessBlock", isBlocked ? body : undefined);
}
