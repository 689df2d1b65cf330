import assert from "node:assert/strict";
import { test } from "vitest";
import { growthPerDay } from "./growth";

const HOUR_MS = 3600_000;
const sample = (hour: number, bytes: number) => ({ unixMs: hour * HOUR_MS, objects: 1, noncurrentVersions: 0, bytes });

test("the growth is that of the last month, and unknown on the first day", () => {
  assert.equal(growthPerDay([]), undefined);
  assert.equal(growthPerDay([sample(0, 1), sample(23, 2)]), undefined);
  assert.equal(growthPerDay([sample(0, 10), sample(48, 30)]), 10);
  assert.equal(growthPerDay([sample(0, 1000), sample(24 * 30, 0), sample(24 * 60, 60)]), 2);
});
