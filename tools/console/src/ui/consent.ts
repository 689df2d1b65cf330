/** Asks in the middle of an action, before its first change. Throws if the user declines. */
export function requireConsent(question: string) {
  if (!confirm(question)) throw new Error("Nothing was changed.");
}
