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
