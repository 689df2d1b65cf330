import assert from "node:assert/strict";
import { test } from "vitest";
import { guessInput } from "./select";

test("the name of an object says how to read it", () => {
  const csv = { format: "CSV", compression: "NONE", header: "USE", delimiter: "," };
  assert.deepEqual(guessInput("old.json/export"), csv);
  assert.deepEqual(guessInput("SALES.TSV.GZ"), { ...csv, compression: "GZIP", delimiter: "\t" });
  assert.deepEqual(guessInput("log.ndjson.zst"), { ...csv, compression: "ZSTD", format: "LINES" });
  assert.deepEqual(guessInput("all.json.bz2"), { ...csv, compression: "BZIP2", format: "DOCUMENT" });
  assert.deepEqual(guessInput("part-0.gz.parquet"), { ...csv, format: "Parquet" });
});
