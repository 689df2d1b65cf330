/** What a policy allows, in a line. */

import type { PolicyInfo } from "../admin/types";

const BUILT_IN: Record<string, string> = {
  readonly: "Download from all buckets, but not list or browse them",
  readwrite: "Do everything with all buckets and objects",
  writeonly: "Upload to all buckets, but not list or download",
  diagnostics: "See the server's state, logs, metrics and traces, but no objects",
  consoleAdmin: "Administer everything, including users and all data",
  AdministratorAccess: "Administer everything, like consoleAdmin",
  AmazonS3FullAccess: "Do everything with all buckets and objects, like readwrite",
  AmazonS3ReadOnlyAccess: "List, browse and download from all buckets",
  IAMFullAccess: "Manage users, groups and policies, and so give oneself any permission",
  IAMReadOnlyAccess: "See users, groups and policies",
};
const NAMES_SHOWN = 3;

export function describePolicy({ name, text, isBuiltin }: PolicyInfo): string {
  return (isBuiltin && BUILT_IN[name]) || summarize(text);
}

/** The first statement, and how many follow. */
function summarize(text: string): string {
  let statements: Record<string, unknown>[];
  try {
    statements = [JSON.parse(text).Statement ?? []].flat();
  } catch {
    return "";
  }
  const [first] = statements;
  if (!first) return "Allows nothing";
  const actions = namesOf(first.Action) ?? `everything but ${namesOf(first.NotAction)}`;
  const excluded = namesOf(first.NotResource);
  const resources = excluded ? `everything but ${excluded}` : namesOf(first.Resource);
  const more = statements.length - 1;
  return [
    `${first.Effect === "Deny" ? "Denies" : "Allows"} ${actions}`,
    resources ? ` on ${resources}` : "",
    first.Condition ? ", under conditions" : "",
    more ? `; ${more} more ${more === 1 ? "statement" : "statements"}` : "",
  ].join("");
}

function namesOf(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  const names = [value].flat().map(name => String(name).replace("arn:aws:s3:::", ""));
  const more = names.length - NAMES_SHOWN;
  return names.slice(0, NAMES_SHOWN).join(", ") + (more > 0 ? ` and ${more} more` : "");
}
