/**
 * The access keys of the user who is signed in, through IAM, as programs for AWS manage them.
 *
 * What must hold: a session only reads them. A change is signed with a lasting key, so that nobody who gets hold of a session keeps access.
 */

import { queryRequest } from "../aws/query_api";
import { type Signer, send } from "../aws/request";
import { childOf, childrenOf, parseXml, textAt } from "../aws/xml";
import { request } from "./session";

export interface KeyDetails {
  /** Empty if the key has none. The server stores it as the description, which administrators see. */
  name: string;
  expires?: Date;
  /** Limits the key. */
  policy?: string;
}

export interface OwnKey extends KeyDetails {
  accessKey: string;
  isEnabled: boolean;
  isExpired: boolean;
  created: Date;
}

/** With `SelfService`, users need no permission for their own keys, as with `mc`. */
function ownRequest(action: string, parameters: Record<string, string> = {}) {
  return queryRequest("iam", action, { ...parameters, SelfService: "true" });
}

export async function listOwnKeys(): Promise<OwnKey[]> {
  const root = parseXml(await (await request(ownRequest("ListAccessKeys"))).text());
  const keys = childOf(childOf(root, "ListAccessKeysResult"), "AccessKeyMetadata");
  return childrenOf(keys, "member").map(key => {
    const expires = textAt(key, "Expiration");
    return {
      accessKey: textAt(key, "AccessKeyId") ?? "",
      isEnabled: textAt(key, "Status") !== "Inactive",
      isExpired: textAt(key, "Status") === "Expired",
      created: new Date(textAt(key, "CreateDate") ?? Number.NaN),
      // Keys from `mc` may have both.
      name: [textAt(key, "Name"), textAt(key, "Description")].filter(Boolean).join(": "),
      expires: expires ? new Date(expires) : undefined,
      policy: textAt(key, "PolicyDocument"),
    };
  });
}

/** `null` if no use is known. */
export async function lastUseOfOwnKey(accessKey: string): Promise<Date | null> {
  const answer = await request(ownRequest("GetAccessKeyLastUsed", { AccessKeyId: accessKey }));
  const date = textAt(parseXml(await answer.text()), "GetAccessKeyLastUsedResult/AccessKeyLastUsed/LastUsedDate");
  return date ? new Date(date) : null;
}

export async function createOwnKey(
  signer: Signer,
  { name, expires, policy }: KeyDetails,
): Promise<{ accessKey: string; secretKey: string }> {
  const details = { Description: name, Expiration: expires?.toISOString() ?? "", PolicyDocument: policy ?? "" };
  const root = parseXml(await (await send(signer, ownRequest("CreateAccessKey", details))).text());
  const at = (name: string) => textAt(root, `CreateAccessKeyResult/AccessKey/${name}`) ?? "";
  return { accessKey: at("AccessKeyId"), secretKey: at("SecretAccessKey") };
}

export async function enableOwnKey(signer: Signer, accessKey: string, isEnabled: boolean): Promise<void> {
  const parameters = { AccessKeyId: accessKey, Status: isEnabled ? "Active" : "Inactive" };
  await send(signer, ownRequest("UpdateAccessKey", parameters));
}

export async function removeOwnKey(signer: Signer, accessKey: string): Promise<void> {
  await send(signer, ownRequest("DeleteAccessKey", { AccessKeyId: accessKey }));
}
