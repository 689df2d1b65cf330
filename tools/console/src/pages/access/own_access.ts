import { askIdentities } from "../../admin/client";
import type { PolicyInfo } from "../../admin/types";
import { unlessHidden } from "../../aws/request";
import { hasDenial, mayAllowLess } from "../../policy/statements";
import { currentSession } from "../../session/session";
import { requireConsent } from "../../ui/consent";

/** The users and the access key from which a change takes access away. */
interface Losers {
  users?: string[];
  accessKey?: string;
}

/** Asks before a change takes access away from the user who makes the change. Throws if the user declines. */
export function confirmOwnLoss({ users = [], accessKey }: Losers) {
  const { userName, signInKey } = currentSession();
  // A person from an identity provider is not the user with the same name.
  if (signInKey === undefined) return;
  if (accessKey !== signInKey && !users.includes(userName)) return;
  requireConsent(
    `You are signed in as ${userName}. This change takes access away from you, and you may be unable to undo it. Continue?`,
  );
}

/** Asks before the text of a policy is changed so that the user who changes it may lose access. Throws if the user declines. */
export async function confirmNarrowedPolicy(name: string, before: string, after: string): Promise<void> {
  if (!mayAllowLess(before, after)) return;
  const isOwn = await hasPolicy(name);
  if (isOwn === false) return;
  requireConsent(
    `You are signed in as ${currentSession().userName}, and ${isOwn ? "have" : "may have"} the policy ${name} yourself. This change can take access away from you, and you may be unable to undo it. Continue?`,
  );
}

/** Undefined if that cannot be known, as for a person from an identity provider. */
async function hasPolicy(name: string): Promise<boolean | undefined> {
  const { userName, signInKey } = currentSession();
  if (signInKey === undefined) return undefined;
  const [users, groups] = await Promise.all([
    unlessHidden(askIdentities("listUsers", {})),
    unlessHidden(askIdentities("listGroups", {})),
  ]);
  if (!users || !groups) return undefined;
  const holders = [
    ...users.filter(user => user.name === userName),
    ...groups.filter(group => group.users.includes(userName)),
  ];
  return holders.some(({ policies }) => policies.includes(name));
}

/** Whether one of the policies with these names denies something, so that getting it can take access away. */
export function deniesSomething(names: string[], known: PolicyInfo[] = []): boolean {
  return known.some(({ name, text }) => names.includes(name) && hasDenial(text));
}
