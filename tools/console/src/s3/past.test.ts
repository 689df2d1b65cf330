import assert from "node:assert/strict";
import { test } from "vitest";
import { pageAt } from "./past";

const version = (key: string, unixMs: number, isDeleteMarker = false) => ({
  key,
  size: 1,
  etag: "",
  modified: new Date(unixMs),
  versionId: `${key}${unixMs}`,
  isDeleteMarker,
});

test("the version at a time is the first one that is older", () => {
  const objects = [
    ...[version("added", 11)],
    ...[version("changed", 11), version("changed", 10), version("changed", 9)],
    ...[version("deleted before", 12), version("deleted before", 8, true), version("deleted before", 7)],
    ...[version("deleted since", 11, true), version("deleted since", 5)],
  ];
  const found = pageAt({ folders: [], objects }, 10).objects.map(({ versionId }) => versionId);
  assert.deepEqual(found, ["changed9", "deleted since5"]);
});

test("the next page has the older versions of a key only if they are still needed", () => {
  const next = { "key-marker": "a", "version-id-marker": "a9" };
  const page = { folders: [], objects: [version("a", 11), version("a", 9, true)], next };
  assert.deepEqual(pageAt(page, 10).next, { "key-marker": "a" });
  assert.deepEqual(pageAt(page, 8).next, next);
});
