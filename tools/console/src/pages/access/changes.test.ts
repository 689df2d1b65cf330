import assert from "node:assert/strict";
import { test } from "vitest";
import { startSession } from "../../session/session";
import { sent, sessionOf } from "../../test_browser";
import { setPolicies } from "./changes";

test("a policy that may exist only here is not deleted without a question", async () => {
  startSession(sessionOf("alice"));
  Object.defineProperty(globalThis, "confirm", { value: () => false });
  const remove = (known?: string[]) => setPolicies({ user: "bob" }, ["reports"], [], known);
  const before = sent.length;
  for (const known of [["readonly"], undefined]) await assert.rejects(remove(known), /Nothing was changed/);
  assert.equal(sent.length, before);
  await remove(["reports"]);
  assert.match(String(sent.at(-1)?.body), /"isAttached":false/);
});
