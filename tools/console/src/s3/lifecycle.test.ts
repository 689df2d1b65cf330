import assert from "node:assert/strict";
import { test } from "vitest";
import { lacksVersionDays, NEW_RULE } from "./lifecycle";

test("the days of old versions can only be cleared together with the number that is kept", () => {
  const rule = { ...NEW_RULE, expireVersionsAfterDays: 30, keptVersions: 5 };
  const cleared = { ...rule, expireVersionsAfterDays: undefined };
  assert.ok(!lacksVersionDays(rule));
  assert.ok(lacksVersionDays(cleared));
  assert.ok(!lacksVersionDays({ ...cleared, keptVersions: undefined }));
});

test("a rule that is stored without days can be edited", () => {
  assert.ok(!lacksVersionDays({ ...NEW_RULE, id: "renamed", keptVersions: 7, isStoredWithoutDays: true }));
});
