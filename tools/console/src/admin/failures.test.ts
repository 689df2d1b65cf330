import assert from "node:assert/strict";
import { test } from "vitest";
import { toleratedText } from "./failures";

test("the largest group of nodes that may fail is named", () => {
  const text = toleratedText({ readsAndWrites: "node", reads: "rack", isLimitedBySpace: false });
  assert.equal(text, "Any node may fail without interruption. Any rack may fail: everything can be read.");
  const limited = toleratedText({ readsAndWrites: null, reads: null, isLimitedBySpace: true });
  assert.match(limited, /^The loss of one node can make data unavailable\. More would be possible/);
});
