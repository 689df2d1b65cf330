import assert from "node:assert/strict";
import { test } from "vitest";
import { decodeText } from "./text";

test("a preview is the same however the file was saved", () => {
  for (const bytes of [
    [0xef, 0xbb, 0xbf, 0xc3, 0xbc, 13, 10, 98],
    [0xff, 0xfe, 0xfc, 0, 13, 0, 98, 0],
    [0xfe, 0xff, 0, 0xfc, 0, 10, 0, 98],
  ]) {
    assert.equal(decodeText(new Uint8Array(bytes).buffer), "ü\nb");
  }
});
