const PASSWORD_BYTES_MIN = 8;

/** The secret key that somebody has typed; undefined if the field is empty. Spaces at its ends were usually pasted by mistake. */
export function readPassword(typed: string): { secretKey?: string; problem?: string } {
  if (!typed) return {};
  const secretKey = typed.trim();
  const isTooShort = new TextEncoder().encode(secretKey).length < PASSWORD_BYTES_MIN;
  return { secretKey, problem: isTooShort ? `It needs at least ${PASSWORD_BYTES_MIN} characters.` : undefined };
}
