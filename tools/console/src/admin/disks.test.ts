import assert from "node:assert/strict";
import { test } from "vitest";
import { diskColor, diskState } from "./disks";
import type { DiskInfo } from "./types";

const disk = (differences: object) =>
  ({ condition: "ok", fullness: "has-space", health: { failing: false }, ...differences }) as DiskInfo;

test("a disk that will fail does not look like the others", () => {
  const table: [differences: object, color: string, state: string][] = [
    [{}, "green", "ok"],
    [{ health: { failing: true } }, "yellow", "ok, failing"],
    [{ slow: true, fullness: "nearly-full" }, "yellow", "ok, nearly full, slow"],
    [{ fullness: "full" }, "red", "ok, full"],
    [{ condition: "missing", lost: true }, "red", "missing, lost"],
    [{ draining: true }, "blue", "ok, being removed"],
    [{ condition: "missing", draining: true }, "red", "missing, being removed"],
  ];
  for (const [differences, color, state] of table) {
    assert.deepEqual([diskColor(disk(differences)), diskState(disk(differences))], [color, state]);
  }
});
