/** Adds one statement to the text of a policy, or removes it. All other statements stay as they are. */

import { isJson, isRecord, listOf } from "./check";

/** An empty text is a policy without statements. Returns `undefined` for a text that is no policy. */
function parse(text: string): Record<string, unknown> | undefined {
  if (!text.trim()) return { Version: "2012-10-17" };
  const policy: unknown = isJson(text) ? JSON.parse(text) : undefined;
  return isRecord(policy) ? policy : undefined;
}

/** The same text for all spellings of a value: in any order, and with or without brackets around a single item. */
function canonical(value: unknown): string {
  if (Array.isArray(value)) return value.map(canonical).sort().join();
  if (!isRecord(value)) return JSON.stringify(value);
  const fields = Object.entries(value).map(([name, field]) => `${JSON.stringify(name)}:${canonical(field)}`);
  return `{${fields.sort().join()}}`;
}

function isSame(one: unknown, other: unknown): boolean {
  const meaning = (statement: unknown) => {
    if (!isRecord(statement)) return canonical(statement);
    const Principal = statement.Principal === "*" ? { AWS: "*" } : statement.Principal;
    return canonical({ ...statement, Sid: "", Principal });
  };
  return meaning(one) === meaning(other);
}

export function canChangeStatements(text: string): boolean {
  return parse(text) !== undefined;
}

export function hasStatement(text: string, statement: object): boolean {
  return listOf(parse(text)?.Statement).some(present => isSame(present, statement));
}

export function hasDenial(text: string): boolean {
  return listOf(parse(text)?.Statement).some(statement => isRecord(statement) && statement.Effect === "Deny");
}

/** Whether the policy `after` has a denial that the policy `before` lacks. */
export function addsDenial(before: string, after: string): boolean {
  return lacking(before, after, "Deny");
}

/** Whether the policy `after` may allow less than the policy `before`. */
export function mayAllowLess(before: string, after: string): boolean {
  return addsDenial(before, after) || lacking(after, before, "Allow");
}

/** Whether `text` lacks a statement with this effect that `other` has. */
function lacking(text: string, other: string, effect: string): boolean {
  const statements = listOf(parse(other)?.Statement).filter(isRecord);
  return statements.some(statement => statement.Effect === effect && !hasStatement(text, statement));
}

/** Removes the statement if the policy has it, and else adds it. A policy without statements becomes an empty text. */
export function toggleStatement(text: string, statement: object): string {
  const policy = parse(text);
  if (!policy) return text;
  const others = listOf(policy.Statement).filter(present => !isSame(present, statement));
  const statements = hasStatement(text, statement) ? others : [...others, statement];
  return statements.length ? JSON.stringify({ ...policy, Statement: statements }, undefined, 2) : "";
}
