import assert from "node:assert/strict";
import { test } from "vitest";
import { checkUnchanged, currentDraft, hasUnreadableNumber } from "./draft";

test("a draft remembers what it began with, and follows the server without changes", () => {
  const edited = { value: ["read", "write"], start: ["read"] };
  assert.deepEqual(currentDraft(edited, []), edited);
  assert.deepEqual(currentDraft({ value: ["read"], start: ["read"] }, []), { value: [], start: [] });
  assert.deepEqual(currentDraft(undefined, ["read"]), { value: ["read"], start: ["read"] });
});

test("changes of others are not overwritten", () => {
  checkUnchanged([{ id: "a" }], [{ id: "a" }]);
  assert.throws(() => checkUnchanged([{ id: "a" }], []), /Somebody else/);
  assert.throws(() => checkUnchanged(undefined, "policy"), /Somebody else/);
});

test("values with a number that cannot be read are found", () => {
  assert.ok(hasUnreadableNumber([{ id: "a", largerThan: Number.NaN }]));
  assert.ok(hasUnreadableNumber(Number.NaN));
  assert.ok(!hasUnreadableNumber([{ id: "a", largerThan: undefined, tags: [], smallerThan: 0 }, null]));
});
