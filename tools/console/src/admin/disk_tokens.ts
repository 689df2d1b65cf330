import type { AddedDisk } from "./types";

/**
 * Reads the output of `bucketsctl disk prepare`: `UUID,BYTES@ENDPOINT` for each disk, and a line with the next step.
 * Returns `undefined` if the text is something else, or names no disk.
 */
export function parseDiskTokens(text: string): AddedDisk[] | undefined {
  const tokens = text
    .replace(/^\s*next: .*/gm, "")
    // A path can have spaces.
    .split(/\n|\s(?=[0-9a-f-]{36},)/i)
    .map(token => token.trim())
    .filter(Boolean);
  const disks = tokens.flatMap((token): AddedDisk[] => {
    const [, uuid, bytes, endpoint] = token.match(/^([0-9a-f-]{36}),(\d+)@(.+)$/i) ?? [];
    return uuid && bytes && endpoint ? [{ uuid, endpoint, capacityBytes: Number(bytes) }] : [];
  });
  return disks.length > 0 && disks.length === tokens.length ? disks : undefined;
}
