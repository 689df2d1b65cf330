/** Ends an action whose question the user has declined. It is not shown as an error. */
export class Declined extends Error {
  constructor() {
    super("Nothing was changed.");
  }
}

/** Asks in the middle of an action, before its first change. Throws `Declined` if the user declines. */
export function requireConsent(question: string) {
  if (!confirm(question)) throw new Declined();
}
