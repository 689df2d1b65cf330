/** Errors in words, for people. */

import { ServiceError } from "../aws/request";

/** Errors that AWS words for programs. People only know their keys. */
const MESSAGES: Record<string, string> = {
  SignatureDoesNotMatch: "The secret key is wrong, or a proxy does not pass on the Host header.",
  BucketAlreadyOwnedByYou: "There is already a bucket with this name.",
  PreconditionFailed: "Somebody else has changed the object in the meantime.",
};

/** The sentence of an error, for people. */
export function messageOf(error: unknown): string {
  // Chrome, Firefox and Safari have different words for it.
  const isUnreachable = error instanceof TypeError && /fetch|network|load failed/i.test(error.message);
  if (isUnreachable || isTimeout(error)) return "The server does not answer.";
  // With any other message, the server has said why it refuses the key.
  if (error instanceof ServiceError && error.code === "InvalidClientTokenId" && /security token/.test(error.message))
    return "There is no such access key, or it is disabled.";
  const known = error instanceof ServiceError ? MESSAGES[error.code] : undefined;
  return known ?? (error instanceof Error ? error.message : String(error));
}

/** Why there is no answer, for the place where it would be. Undefined if it is there, or still expected. */
export function problemOf({ data, error }: { data?: unknown; error: unknown }): string | undefined {
  return data === undefined && error ? messageOf(error) : undefined;
}

export function isTimeout(error: unknown): boolean {
  return error instanceof DOMException && error.name === "TimeoutError";
}

export function isDenied(error: unknown): boolean {
  return error instanceof ServiceError && error.code === "AccessDenied";
}
