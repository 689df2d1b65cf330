/**
 * Who is signed in: temporary credentials, which end with the last tab or when they expire. The secret key of the user is never stored.
 *
 * What must hold: credentials are only in `sessionStorage`. `localStorage` has a mark that changes with each sign-out, and a session with
 * another mark is not used. So a sign-out also reaches tabs that the browser has put to sleep, or opens again later. A tab
 * that had a session of its own then ends that session at the server.
 */

import { useSyncExternalStore } from "react";
import { ServiceError, type ServiceRequest, type Signer, send } from "../aws/request";

export interface Session extends Signer {
  /** The name of the user, or `root`. */
  userName: string;
  account: string;
  /** The access key that the user signed in with, if it was one. */
  signInKey?: string;
  expiresUnixMs: number;
  /** The mark of the last sign-out before it began. */
  signOutMark?: string;
}

const STORAGE_KEY = "buckets-session";
const SIGN_OUT_KEY = "buckets-sign-out";
const SIGN_OUT_PATH = "/buckets/admin/v1/sign-out";
const SIGN_OUT_MS_MAX = 10_000;
/** Codes of answers after which no further request with these credentials can succeed. */
const ENDED = ["ExpiredToken", "InvalidToken", "InvalidTokenId", "InvalidAccessKeyId", "InvalidClientTokenId"];

let session = load();
let endMessage: string | undefined;
const listeners = new Set<() => void>();

function load(): Session | undefined {
  const stored = sessionStorage.getItem(STORAGE_KEY);
  const found: Session | undefined = stored ? JSON.parse(stored) : undefined;
  if (found && isValid(found)) return found;
  if (found) endAfterOtherTab(found);
  sessionStorage.removeItem(STORAGE_KEY);
  return undefined;
}

function signOutMark(): string | undefined {
  return localStorage.getItem(SIGN_OUT_KEY) ?? undefined;
}

function isValid(found: Session): boolean {
  return found.expiresUnixMs > Date.now() && found.signOutMark === signOutMark();
}

function change(next: Session | undefined, message?: string) {
  session = next;
  endMessage = message;
  if (next) sessionStorage.setItem(STORAGE_KEY, JSON.stringify(next));
  else sessionStorage.removeItem(STORAGE_KEY);
  for (const listener of listeners) listener();
}

export function startSession(started: Session) {
  change({ ...started, signOutMark: signOutMark() });
}

/** The session of this tab, for another one. */
export function sessionToShare(): Session | undefined {
  return session && isValid(session) ? session : undefined;
}

/** Continues the session of another tab, unless this one has its own. */
export function joinSession(shared: Session) {
  if (!session && isValid(shared)) change(shared);
}

/** Ends the sessions of all tabs, whoever has signed in there. */
export function endAllSessions(message?: string) {
  const mark = [...crypto.getRandomValues(new Uint32Array(2)), session?.credentials.accessKey].join("-");
  endSession(message);
  localStorage.setItem(SIGN_OUT_KEY, mark);
}

/** Makes all nodes refuse the session. Rejects if the session may still work. */
export async function endAtServer(ended: Session): Promise<void> {
  try {
    await send(ended, { method: "POST", path: SIGN_OUT_PATH, signal: AbortSignal.timeout(SIGN_OUT_MS_MAX) });
  } catch (error) {
    if (!(error instanceof ServiceError)) throw error;
    if (error.region && error.region !== ended.region) return endAtServer({ ...ended, region: error.region });
    if (!ENDED.includes(error.code)) throw error;
  }
}

/** The mark ends with the access key of the session that has signed out, which needs no second request. */
function endAfterOtherTab(own: Session) {
  if (own.expiresUnixMs <= Date.now() || signOutMark()?.endsWith(`-${own.credentials.accessKey}`)) return;
  // The tab forgets the session even if the server cannot be told.
  endAtServer(own).catch(() => {});
}

export function noticeSignOut() {
  if (!session || session.signOutMark === signOutMark()) return;
  endAfterOtherTab(session);
  endSession("You have signed out in another tab.");
}

/** `message` says why, if the user did not ask for it. */
export function endSession(message?: string) {
  change(undefined, message);
}

/** Shows `message` on the sign-in page, unless somebody has signed in again. */
export function explainSignOut(message: string) {
  if (!session) change(undefined, message);
}

export function useSessionEndMessage(): string | undefined {
  return useSyncExternalStore(subscribe, () => endMessage);
}

export function currentSession(): Session {
  if (!session) throw new Error("Nobody is signed in.");
  return session;
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function useSession(): Session | undefined {
  return useSyncExternalStore(subscribe, () => session);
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
