/** Changes of lists: the server adds and removes single names, so that what others change at the same time stays. */

import { askIdentities } from "../../admin/client";
import type { PolicyHolder } from "../../admin/types";
import { ServiceError } from "../../aws/request";
import { requireConsent } from "../../ui/consent";

export function difference(before: string[], after: string[]) {
  return {
    added: after.filter(name => !before.includes(name)),
    removed: before.filter(name => !after.includes(name)),
  };
}

/** It is no error if somebody else has removed the name already. */
async function removal(request: Promise<unknown>): Promise<void> {
  try {
    await request;
  } catch (error) {
    if (!(error instanceof ServiceError && error.code === "NoSuchEntity")) throw error;
  }
}

/**
 * `known`: the policies of the account, if the server has listed them. Others exist only here (`aws iam put-user-policy`), and are deleted
 * when they are removed.
 */
export async function setPolicies(
  to: PolicyHolder,
  before: string[],
  after: string[],
  known?: string[],
): Promise<void> {
  const { added, removed } = difference(before, after);
  const own = removed.filter(name => !known?.includes(name));
  const exists = known ? "exists" : "may exist";
  if (own.length) requireConsent(`${own.join(", ")} ${exists} only here. Delete it permanently?`);
  for (const name of added) await askIdentities("attachPolicy", { name, to, isAttached: true });
  for (const name of removed) await removal(askIdentities("attachPolicy", { name, to, isAttached: false }));
}

export async function setGroupsOfUser(user: string, before: string[], after: string[]): Promise<void> {
  const { added, removed } = difference(before, after);
  for (const group of added) await askIdentities("addToGroup", { group, users: [user] });
  for (const group of removed) await removal(askIdentities("removeFromGroup", { group, users: [user] }));
}

export async function setUsersOfGroup(group: string, before: string[], after: string[]): Promise<void> {
  const { added, removed } = difference(before, after);
  if (added.length) await askIdentities("addToGroup", { group, users: added });
  for (const user of removed) await removal(askIdentities("removeFromGroup", { group, users: [user] }));
}
