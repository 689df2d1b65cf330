import assert from "node:assert/strict";
import { test } from "vitest";
import { parseCsv } from "./csv";

test("quoted fields may have separators, quotes and line breaks", () => {
  const text = 'name,note\r\n"a, b","say ""hi""\nthere"\nlast,';
  assert.deepEqual(parseCsv(text, 10), [
    ["name", "note"],
    ["a, b", 'say "hi"\nthere'],
    ["last", ""],
  ]);
});

test("other separators are recognized, and the number of rows is limited", () => {
  assert.deepEqual(parseCsv("a;b;c,d\n1;2;3\n4;5;6\n", 2), [
    ["a", "b", "c,d"],
    ["1", "2", "3"],
  ]);
});
