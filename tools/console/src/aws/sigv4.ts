/**
 * AWS Signature Version 4, in headers and in URLs.
 *
 * `crypto.subtle` does not exist on pages that were loaded over plain HTTP, so the hashes are computed in JavaScript.
 */

import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";

export interface Credentials {
  accessKey: string;
  secretKey: string;
  sessionToken?: string;
}

/** What a signature is valid for. */
export interface Scope {
  region: string;
  service: "s3" | "sts" | "iam";
}

export interface RequestToSign {
  method: string;
  host: string;
  /** Encoded, as it is sent. */
  path: string;
  /** Not encoded. */
  query: [string, string][];
  headers: Record<string, string>;
}

export const UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD";

const ALGORITHM = "AWS4-HMAC-SHA256";

export function sha256Hex(data: string | Uint8Array): string {
  return bytesToHex(sha256(typeof data === "string" ? utf8ToBytes(data) : data));
}

/** Percent-encodes everything but letters, digits and `-._~`. */
export function uriEncode(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, char => `%${char.charCodeAt(0).toString(16).toUpperCase()}`);
}

export function encodePath(path: string): string {
  return path.split("/").map(uriEncode).join("/");
}

export function encodeQuery(query: [string, string][]): string {
  return query.map(([name, value]) => `${uriEncode(name)}=${uriEncode(value)}`).join("&");
}

/** Returns the headers to send: those of the request and those of the signature. */
export function signHeaders(
  request: RequestToSign,
  payloadHash: string,
  credentials: Credentials,
  scope: Scope,
  now: Date,
): Record<string, string> {
  const headers: Record<string, string> = {
    ...request.headers,
    "x-amz-date": timestamp(now),
    "x-amz-content-sha256": payloadHash,
  };
  if (credentials.sessionToken) headers["x-amz-security-token"] = credentials.sessionToken;
  const signed = { ...headers, host: request.host };
  const signature = sign({ ...request, headers: signed }, payloadHash, credentials, scope, now);
  // Browsers send each character of a header as one byte, and the server reads UTF-8.
  const accessKey = String.fromCharCode(...utf8ToBytes(credentials.accessKey));
  headers.authorization =
    `${ALGORITHM} Credential=${accessKey}/${scopeText(scope, now)}, ` +
    `SignedHeaders=${headerNames(signed).join(";")}, Signature=${signature}`;
  return headers;
}

/** Returns the query of a URL that allows this request until it expires. */
export function signQuery(
  request: RequestToSign,
  expiresSeconds: number,
  credentials: Credentials,
  scope: Scope,
  now: Date,
): [string, string][] {
  const headers = { ...request.headers, host: request.host };
  const query: [string, string][] = [
    ...request.query,
    ["X-Amz-Algorithm", ALGORITHM],
    ["X-Amz-Credential", `${credentials.accessKey}/${scopeText(scope, now)}`],
    ["X-Amz-Date", timestamp(now)],
    ["X-Amz-Expires", String(expiresSeconds)],
    ["X-Amz-SignedHeaders", headerNames(headers).join(";")],
  ];
  if (credentials.sessionToken) query.push(["X-Amz-Security-Token", credentials.sessionToken]);
  const signature = sign({ ...request, headers, query }, UNSIGNED_PAYLOAD, credentials, scope, now);
  return [...query, ["X-Amz-Signature", signature]];
}

function mac(key: Uint8Array, message: string): Uint8Array {
  return hmac(sha256, key, utf8ToBytes(message));
}

/** The secret key of a session, from the one of its user. The server computes it in the same way. */
export function derivedSecret(secretKey: string, sessionAccessKey: string): string {
  return bytesToHex(mac(mac(utf8ToBytes(`AWS4${secretKey}`), "session"), sessionAccessKey));
}

function sign(request: RequestToSign, payloadHash: string, credentials: Credentials, scope: Scope, now: Date): string {
  const text = [ALGORITHM, timestamp(now), scopeText(scope, now), sha256Hex(canonical(request, payloadHash))].join(
    "\n",
  );
  const dateKey = mac(utf8ToBytes(`AWS4${credentials.secretKey}`), timestamp(now).slice(0, 8));
  const signingKey = mac(mac(mac(dateKey, scope.region), scope.service), "aws4_request");
  return bytesToHex(mac(signingKey, text));
}

function canonical({ method, path, query, headers }: RequestToSign, payloadHash: string): string {
  const lower = Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));
  const names = headerNames(headers);
  const lines = names.map(name => `${name}:${(lower[name] ?? "").trim().replace(/ +/g, " ")}\n`);
  // Sorted by name first: `select` is before `select-type`. A space is less than all encoded characters, and "=" is not.
  const sorted = query.map(([name, value]) => `${uriEncode(name)} ${uriEncode(value)}`).sort();
  const encoded = sorted.map(pair => pair.replace(" ", "="));
  return [method, path, encoded.join("&"), lines.join(""), names.join(";"), payloadHash].join("\n");
}

function headerNames(headers: Record<string, string>): string[] {
  return Object.keys(headers)
    .map(name => name.toLowerCase())
    .sort();
}

function scopeText(scope: Scope, now: Date): string {
  return `${timestamp(now).slice(0, 8)}/${scope.region}/${scope.service}/aws4_request`;
}

/** `20130524T000000Z` */
function timestamp(now: Date): string {
  return now.toISOString().replace(/[-:]|\.\d{3}/g, "");
}
