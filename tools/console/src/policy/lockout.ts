/** Finds out whether a bucket policy would lock out the user who saves it. */

import { askIdentities } from "../admin/client";
import { getText } from "../s3/documents";
import { addsDenial } from "./statements";

/** In words, as an action, and what follows the bucket's name in the resource. */
const NEEDS = [
  ["list the objects", "s3:ListBucket", ""],
  ["read objects", "s3:GetObject", "/object"],
  ["upload objects", "s3:PutObject", "/object"],
  ["change this policy again", "s3:PutBucketPolicy", ""],
] as const;

/** Says what the user could no longer do from this browser's address. Undefined if they lose nothing. */
export async function describeLockout(bucket: string, policy: string): Promise<string | undefined> {
  if (!policy.trim()) return undefined;
  const draft = { bucket: policy };
  const isLost = async ([, action, path]: (typeof NEEDS)[number]) => {
    const question = { isSender: true, action, resource: bucket + path };
    if ((await askIdentities("simulate", { ...question, draft })).isAllowed) return false;
    return (await askIdentities("simulate", question)).isAllowed;
  };
  try {
    const answers = await Promise.all(NEEDS.map(isLost));
    const lost = NEEDS.filter((_, index) => answers[index]).map(([words]) => words);
    if (lost.length === 0) return undefined;
    return `This policy locks you out: you can then no longer ${new Intl.ListFormat("en-GB", { type: "disjunction" }).format(lost)}.`;
  } catch {
    // The user may not ask, or the node cannot answer. Neither may keep a policy from being saved.
    const isNarrower = addsDenial((await getText(bucket, "policy")) ?? "", policy);
    return isNarrower ? "This policy has a new denial. If it applies to you, you may be unable to undo it." : undefined;
  }
}
