/** Who is signed in: temporary credentials, which end with the tab or when they expire. The secret key of the user is never stored. */

import { useSyncExternalStore } from "react";
import { ServiceError, type ServiceRequest, type Signer, send } from "../aws/request";

export interface Session extends Signer {
  /** The name of the user, or `root`. */
  userName: string;
  account: string;
  /** The access key that the user signed in with, if it was one. */
  signInKey?: string;
  expiresUnixMs: number;
}

const STORAGE_KEY = "buckets-session";
/** Codes of answers after which no further request with these credentials can succeed. */
const ENDED = ["ExpiredToken", "InvalidToken", "InvalidTokenId", "InvalidAccessKeyId", "InvalidClientTokenId"];

let session = load();
let endMessage: string | undefined;
const listeners = new Set<() => void>();

function load(): Session | undefined {
  const stored = sessionStorage.getItem(STORAGE_KEY);
  const found: Session | undefined = stored ? JSON.parse(stored) : undefined;
  return found && found.expiresUnixMs > Date.now() ? found : undefined;
}

function change(next: Session | undefined, message?: string) {
  session = next;
  endMessage = message;
  if (next) sessionStorage.setItem(STORAGE_KEY, JSON.stringify(next));
  else sessionStorage.removeItem(STORAGE_KEY);
  for (const listener of listeners) listener();
}

export function startSession(started: Session) {
  change(started);
}

/** `message` says why, if the user did not ask for it. */
export function endSession(message?: string) {
  change(undefined, message);
}

export function sessionEndMessage(): string | undefined {
  return endMessage;
}

export function currentSession(): Session {
  if (!session) throw new Error("Nobody is signed in.");
  return session;
}

export function useSession(): Session | undefined {
  return useSyncExternalStore(
    listener => {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    () => session,
  );
}

/** Sends a request as the user who is signed in. */
export async function request(what: ServiceRequest): Promise<Response> {
  const used = currentSession();
  try {
    return await send(used, what);
  } catch (error) {
    if (!(error instanceof ServiceError)) throw error;
    // Somebody else may have signed in since.
    if (session?.credentials !== used.credentials) throw error;
    // STS accepts every region, so the one of the server is only known from here on.
    if (error.region && error.region !== used.region) {
      change({ ...used, region: error.region });
      return request(what);
    }
    if (ENDED.includes(error.code)) endSession("Your session has ended. Sign in again.");
    throw error;
  }
}
