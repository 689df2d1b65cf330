import assert from "node:assert/strict";
import { test } from "vitest";
import { hidingMarkers } from "./deleted";
import type { ObjectEntry } from "./objects";

/** `a-1` is the newest version of the key `a`, and a delete marker. `a+2` is the next version, and an object. */
const entry = (versionId: string) =>
  ({
    key: versionId[0],
    versionId,
    isDeleteMarker: versionId[1] === "-",
    isLatest: versionId[2] === "1",
  }) as ObjectEntry;

test("only the markers above the newest version of a deleted object are found", async () => {
  async function* pages() {
    yield ["a-1", "b+1", "b-2", "b+3", "c-1"].map(entry);
    yield ["c-2", "c+3", "c-4", "c+5", "d-1"].map(entry);
  }
  const found = [];
  for await (const markers of hidingMarkers(pages())) found.push(markers);
  assert.deepEqual(
    found.map(markers => markers.map(marker => marker.versionId)),
    [["c-1", "c-2"]],
  );
});
