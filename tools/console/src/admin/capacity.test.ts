import assert from "node:assert/strict";
import { test } from "vitest";
import { capacityOf } from "./capacity";
import type { SetInfo } from "./types";

test("the capacity is without parity", () => {
  const space = { storedBytes: 160, freeBytes: 120, unknownDisks: 0 };
  const set = { erasure: { data: 2, parity: 2 }, space } as SetInfo;
  assert.deepEqual(capacityOf([set]), { storedBytes: 80, freeBytes: 120, unknownDisks: 0 });
});
