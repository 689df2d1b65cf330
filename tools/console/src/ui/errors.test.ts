import assert from "node:assert/strict";
import { test } from "vitest";
import { messageOf } from "./errors";

test("every browser says that the server does not answer", () => {
  for (const words of ["Failed to fetch", "NetworkError when attempting to fetch resource.", "Load failed"])
    assert.equal(messageOf(new TypeError(words)), "The server does not answer.");
  const mistake = "Cannot read properties of undefined (reading 'name')";
  assert.equal(messageOf(new TypeError(mistake)), mistake);
});
