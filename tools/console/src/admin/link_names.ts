import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";

/**
 * The name of the link whose URL is `text`, or else `text` itself. The name follows from the secret in the URL, as in
 * `name_of` of the crate s3-frontend/identity, so the links of others are found too.
 */
export function nameOfLink(text: string): string {
  const secret = text.match(/\/_share\/([0-9a-f]{32,})/i)?.[1];
  return secret ? secret.slice(0, 4) + bytesToHex(sha256(utf8ToBytes(secret))).slice(0, 12) : text;
}
