import assert from "node:assert/strict";
import { test } from "vitest";
import { lacksVersionDays, mixesExpirations, NEW_RULE } from "./lifecycle";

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

test("a rule cannot both delete objects and remove delete markers", () => {
  const rule = { ...NEW_RULE, removesDeleteMarkers: true };
  const rules = [rule, { ...rule, expireAfterDays: 7 }, { ...rule, expireAt: "2030-01-01T00:00:00Z" }];
  assert.deepEqual(rules.map(mixesExpirations), [false, true, true]);
});
