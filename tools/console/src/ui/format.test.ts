import assert from "node:assert/strict";
import { test } from "vitest";
import {
  baseName,
  formatAge,
  formatBytes,
  formatDuration,
  formatExactBytes,
  formatMicros,
  parseBytes,
  parseCount,
  plural,
} from "./format";

test("sizes have three digits at most", () => {
  const table: [number, string][] = [
    [0, "0 B"],
    [999, "999 B"],
    [1000, "0.98 KiB"],
    [1536, "1.5 KiB"],
    [1023 * 1024, "1 MiB"],
    [25276174336, "23.5 GiB"],
    [5 * 2 ** 40, "5 TiB"],
  ];
  for (const [bytes, text] of table) assert.equal(formatBytes(bytes), text);
});

test("sizes are read in the usual ways of writing", () => {
  const table: [string, number | undefined][] = [
    ["4096", 4096],
    ["10 GiB", 10 * 2 ** 30],
    ["500M", 500 * 2 ** 20],
    ["1.5kb", 1500],
    ["10,000", 10_000],
    ["1,000 GB", 10 ** 12],
    [" ", undefined],
  ];
  for (const [text, bytes] of table) assert.equal(parseBytes(text), bytes, text);
});

test("text that is not a size is not taken for an empty field", () => {
  for (const text of ["ten", "10 GiBs", "1,5 GB", "10,00", "1000,000", "-1", "1.5.2"])
    assert.equal(parseBytes(text), Number.NaN, text);
});

test("durations and times are short", () => {
  assert.deepEqual([59, 61, 3700, 90_000].map(formatDuration), ["59 s", "1 min 1 s", "1 h 1 min", "1 d 1 h"]);
  assert.deepEqual([250, 1500, 2_000_000].map(formatMicros), ["250 µs", "1.5 ms", "2 s"]);
  const now = Date.UTC(2026, 0, 10);
  assert.equal(formatAge(new Date(now - 3 * 86_400_000), now), "3 days ago");
});

test("names", () => {
  assert.equal(plural(1, "disk") + plural(1200, "disk"), "1 disk1,200 disks");
  assert.deepEqual(["a/b/c.txt", "a/b/", "x", "/"].map(baseName), ["c.txt", "b", "x", "/"]);
});

test("a count is read as it was written, or not at all", () => {
  assert.deepEqual(["7", " 1,000,000 ", "0", " "].map(parseCount), [7, 1_000_000, 0, undefined]);
  for (const text of ["1.5", "0,5", "0,500", "1.000", "1.5M", "1e3", "-3", "7 8", "0x10"]) {
    assert.equal(parseCount(text), Number.NaN, text);
  }
});

test("a size has no fraction of a byte", () => {
  assert.deepEqual(["1.5", "0.5 B", "0.5 KiB"].map(parseBytes), [Number.NaN, Number.NaN, 512]);
});

test("a decimal comma in a size is not read as a separator of thousands", () => {
  assert.deepEqual(["0,500 TiB", "1,024 KiB"].map(parseBytes), [Number.NaN, 2 ** 20]);
});

test("a field shows the size that is saved, without rounding it", () => {
  const shown = [0, 1.5 * 2 ** 30, 10 ** 12, 250e9, 1_234_567].map(formatExactBytes);
  assert.deepEqual(shown, ["0 B", "1.5 GiB", "1 TB", "250 GB", "1,234,567 B"]);
});
