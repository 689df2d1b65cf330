/** The names that entries get when they are copied or moved. */

import { folderOf } from "../../s3/names";
import { keyOf } from "./arrange";
import type { Entry } from "./use_listing";

export interface NewNames {
  /** The beginning of the present names. */
  from: string;
  /** What takes its place. */
  to: string;
}

/** Why a text cannot be the new name of an entry; undefined if it can. */
export function nameProblem(name: string): string | undefined {
  if (!name.trim()) return "Enter a name.";
  return name.includes("/") ? "A name has no slash. “Copy or move” has a separate field for the folder." : undefined;
}

/** Splits the key of an entry into its folder and its own name, which has no slash. */
export function folderAndName(entry: Entry): { folder: string; name: string } {
  const path = keyOf(entry).replace(/\/$/, "");
  const folder = folderOf(path);
  return { folder, name: path.slice(folder.length) };
}

/** What somebody typed as a folder, as the beginning of names. Where the entries are now, it stays as it is. */
export function folderPrefix(typed: string, present: string): string {
  if (typed === present) return present;
  const folder = typed.trim().replace(/^\/+|\/+$/g, "");
  return folder && `${folder}/`;
}

/** `name` is that of a single entry. Several keep theirs. */
export function newNames(entries: Entry[], prefix: string, folder: string, name?: string): NewNames {
  const [entry] = entries;
  if (!entry || name === undefined) return { from: prefix, to: folder };
  return { from: keyOf(entry), to: `${folder}${name}${keyOf(entry).endsWith("/") ? "/" : ""}` };
}

/** Whether an entry has its new name already, or is a folder that would get into itself. */
export function leadsNowhere(entries: Entry[], { from, to }: NewNames): "same" | "inside" | undefined {
  const moved = entries.map(entry => [keyOf(entry), to + keyOf(entry).slice(from.length)] as const);
  if (moved.some(([key, target]) => key === target)) return "same";
  return moved.some(([key, target]) => key.endsWith("/") && target.startsWith(key)) ? "inside" : undefined;
}
