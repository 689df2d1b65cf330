import assert from "node:assert/strict";
import { test } from "vitest";
import { logLines } from "./log_lines";

test("the newest lines of all nodes come first", () => {
  const lines = logLines([
    { node: "n1", text: "2026-03-01T09:30:12.041Z WARN buckets_s3::server: a signature was refused code=X" },
    { node: "n2", text: "2026-03-02T09:30:12.041Z ERROR buckets_engine::core: disk is out of service\nreason=full" },
    { node: "n1", text: "another form" },
  ]);
  assert.deepEqual(
    lines.map(({ node, time, isError, text }) => [node, time?.getUTCDate(), isError, text]),
    [
      ["n1", undefined, false, "another form"],
      ["n2", 2, true, "disk is out of service\nreason=full"],
      ["n1", 1, false, "a signature was refused code=X"],
    ],
  );
});
