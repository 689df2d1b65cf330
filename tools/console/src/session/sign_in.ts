/** Ways to get a session. Each ends in `startSession` with temporary credentials. */

import { sha256 } from "@noble/hashes/sha2.js";
import { prefixed } from "../aws/endpoint";
import { queryRequest } from "../aws/query_api";
import { errorOf, ServiceError, type Signer, send } from "../aws/request";
import { type Credentials, derivedSecret } from "../aws/sigv4";
import { parseXml, textAt } from "../aws/xml";
import { type Session, startSession } from "./session";

/** The longest that the server allows for every way to sign in. */
const SESSION_SECONDS = 12 * 3600;
/** The links that are made in the console belong to an access key, and outlive the session. */
const SESSION_PARAMETERS = { DurationSeconds: `${SESSION_SECONDS}`, LastingLinks: "true" };
/** Servers accept smaller differences. */
const CLOCK_ERROR_MS = 60_000;

/** Spaces at the ends of a secret key were usually pasted by mistake, but they can be a part of it. */
async function withTypedSecret<T>(typed: string, attempt: (secretKey: string) => Promise<T>): Promise<T> {
  try {
    return await attempt(typed.trim());
  } catch (error) {
    const isWrong = error instanceof ServiceError && error.code === "SignatureDoesNotMatch";
    if (!isWrong || typed === typed.trim()) throw error;
    return attempt(typed);
  }
}

export function signInWithKeys(accessKey: string, typed: string): Promise<void> {
  return withTypedSecret(typed, secretKey => startWithKeys(accessKey, secretKey));
}

async function startWithKeys(accessKey: string, secretKey: string): Promise<void> {
  const own: Signer = { credentials: { accessKey, secretKey }, region: "us-east-1", clockOffsetMs: 0 };
  // Both sides compute the secret key of the session, so that nobody can read it where the connection is not encrypted.
  const parameters = { ...SESSION_PARAMETERS, SecretAccessKey: "derived" };
  const { answer, signer } = await adaptClock(own, signer => callSts(signer, "GetSessionToken", parameters));
  const found = parseXml(answer).getElementsByTagName("Credentials")[0];
  const credentials = credentialsOf(found, sessionKey => derivedSecret(secretKey, sessionKey));
  await startWith({ ...signer, credentials }, accessKey, textAt(found, "Expiration"));
}

/** How people without an access key can sign in. */
export interface SignInMethods {
  /** The names of the OpenID Connect providers; one may be empty. */
  openid: string[];
  /** With the password of an LDAP directory. */
  ldap: boolean;
}

export async function findSignInMethods(): Promise<SignInMethods> {
  const response = await fetch("sign-in", { cache: "no-store", credentials: "omit" });
  if (!response.ok) throw new Error(`The node answered with status ${response.status}.`);
  return response.json();
}

export async function signInWithLdap(user: string, password: string): Promise<void> {
  const given = { LDAPUsername: user, LDAPPassword: password };
  await startWithIdentity("AssumeRoleWithLDAPIdentity", given);
}

/** What a sign-in at the OpenID Connect provider began with, until the browser is back. */
interface PendingSignIn {
  provider: string;
  state: string;
  verifier: string;
  /** The page that was open. */
  hash: string;
}

const PENDING_KEY = "buckets-openid";

/** Leaves this page for the one of the provider, which sends the browser back. */
export function goToProvider(provider: string) {
  const pending: PendingSignIn = { provider, state: randomText(), verifier: randomText(), hash: location.hash };
  sessionStorage.setItem(PENDING_KEY, JSON.stringify(pending));
  const query = new URLSearchParams({
    provider,
    redirect_uri: redirectUri(provider),
    state: pending.state,
    code_challenge: base64Url(sha256(new TextEncoder().encode(pending.verifier))),
  });
  location.assign(`openid?${query}`);
}

/** Whether the provider has just sent the browser back. */
export function isBackFromProvider(): boolean {
  const query = new URLSearchParams(location.search);
  return query.has("state") && (query.has("code") || query.has("error"));
}

export async function signInWithProvider(): Promise<void> {
  const query = new URLSearchParams(location.search);
  const stored = sessionStorage.getItem(PENDING_KEY);
  const pending: PendingSignIn | undefined = stored ? JSON.parse(stored) : undefined;
  sessionStorage.removeItem(PENDING_KEY);
  // A code is good for one sign-in, so it does not stay in the address.
  history.replaceState(null, "", location.pathname + (pending?.hash ?? ""));
  // A link of somebody else would sign the user in as them.
  if (!pending || query.get("state") !== pending.state) throw new Error("This sign-in did not begin in this tab.");
  // The one that was chosen would get the code, and could sign in with it at the other one.
  if ((query.get("provider") ?? "") !== pending.provider) throw new Error("Another identity provider has answered.");
  const code = query.get("code");
  if (!code) throw new Error(`The identity provider refused: ${query.get("error_description") ?? query.get("error")}`);
  await startWithIdentity("AssumeRoleWithWebIdentity", {
    ProviderId: pending.provider,
    Issuer: query.get("iss") ?? "",
    AuthorizationCode: code,
    CodeVerifier: pending.verifier,
    RedirectUri: redirectUri(pending.provider),
  });
}

/** Each provider sends browsers back to another address, and accepts no other one. So it is known whose code they bring. */
function redirectUri(provider: string): string {
  const address = location.origin + location.pathname;
  return provider ? `${address}?${new URLSearchParams({ provider })}` : address;
}

/** 256 random bits. */
function randomText(): string {
  return base64Url(crypto.getRandomValues(new Uint8Array(32)));
}

function base64Url(bytes: Uint8Array): string {
  return btoa(String.fromCharCode(...bytes))
    .replace(/\+/g, "-")
    .replace(/\//g, "_")
    .replace(/=+$/, "");
}

/** Asks STS without a signature: what is given says who somebody is. */
async function startWithIdentity(action: string, given: Record<string, string>) {
  const parameters = { Action: action, Version: "2011-06-15", ...SESSION_PARAMETERS, ...given };
  const response = await fetch(prefixed("/"), {
    method: "POST",
    body: new URLSearchParams(parameters),
    cache: "no-store",
    credentials: "omit",
  });
  const [text, date] = [await response.text(), response.headers.get("date")];
  if (!response.ok) throw errorOf(response.status, text, date);
  const found = parseXml(text).getElementsByTagName("Credentials")[0];
  const own = { credentials: credentialsOf(found), region: "us-east-1", clockOffsetMs: 0 };
  const { signer } = await adaptClock(own, signer => callSts(signer, "GetCallerIdentity", {}));
  await startWith(signer, undefined, textAt(found, "Expiration"));
}

/** The permanent credentials of the user who is signed in, for what has to last longer than the session. */
export function ownKeys(session: Session, accessKey: string, typed: string): Promise<Signer> {
  const { region, clockOffsetMs } = session;
  return withTypedSecret(typed, async secretKey => {
    const signer = { region, clockOffsetMs, credentials: { accessKey, secretKey } };
    // Fails if the secret key is wrong.
    await callSts(signer, "GetCallerIdentity", {});
    return signer;
  });
}

/** Starts a session with temporary credentials, of whatever origin. */
async function startWith(signer: Signer, signInKey?: string, expiration = "") {
  const identity = parseXml(await callSts(signer, "GetCallerIdentity", {}));
  const find = (name: string) => identity.getElementsByTagName(name)[0]?.textContent ?? "";
  const arn = find("Arn");
  // The name of a user can have slashes and colons itself.
  const userName = signInKey && arn.endsWith(`:user/${signInKey}`) ? signInKey : (arn.split(/[/:]/).at(-1) ?? "");
  startSession({
    ...signer,
    userName,
    account: find("Account"),
    signInKey,
    expiresUnixMs: Date.parse(expiration) - signer.clockOffsetMs,
  });
}

/** `derive` returns the secret key of an access key if the answer does not have it. */
function credentialsOf(found: Element | undefined, derive?: (accessKey: string) => string): Credentials {
  const [accessKey = "", sent, sessionToken] = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(name =>
    textAt(found, name),
  );
  const secretKey = sent ?? derive?.(accessKey);
  if (!accessKey || !secretKey) throw new Error("The server answered without credentials.");
  return { accessKey, secretKey, sessionToken };
}

async function callSts(signer: Signer, action: string, parameters: Record<string, string>): Promise<string> {
  return (await send(signer, queryRequest("sts", action, parameters))).text();
}

/** If the request was refused because the clock of this browser is wrong, repeats it with the time of the server. */
async function adaptClock(
  signer: Signer,
  call: (signer: Signer) => Promise<string>,
): Promise<{ answer: string; signer: Signer }> {
  try {
    return { answer: await call(signer), signer };
  } catch (error) {
    const serverDate = error instanceof ServiceError ? error.serverDate : undefined;
    const clockOffsetMs = serverDate ? serverDate.getTime() - Date.now() : 0;
    if (Math.abs(clockOffsetMs) < CLOCK_ERROR_MS) throw error;
    const adapted = { ...signer, clockOffsetMs };
    return { answer: await call(adapted), signer: adapted };
  }
}
