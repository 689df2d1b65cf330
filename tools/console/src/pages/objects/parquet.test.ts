import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "vitest";
import { readParquet } from "./parquet";

test("the first rows of a Parquet file are read, with the types of its columns", async () => {
  // Written by Arrow with zstd.
  const file = new Blob([readFileSync("src/pages/objects/two_rows.parquet")]);
  const table = await readParquet({
    byteLength: file.size,
    slice: (start, end) => file.slice(start, end).arrayBuffer(),
  });
  assert.deepEqual(table, {
    rowCount: 2,
    columnCount: 2,
    columns: [
      { name: "name", type: "string" },
      { name: "count", type: "int64" },
    ],
    rows: [
      ["red", "3"],
      ["green", "5"],
    ],
  });
});
