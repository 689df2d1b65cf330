import assert from "node:assert/strict";
import { test } from "vitest";
import { COLUMNS_MAX, QueryResult, ROWS_MAX } from "./query_result";

function resultOf(...records: string[]): QueryResult {
  const result = new QueryResult();
  for (const record of records) result.add(record);
  return result;
}

test("values and their order are those that the server wrote", () => {
  const { columns, rows } = resultOf(
    String.raw`{"id":9007199254740993,"2024":1.50,"a\":,":"\\\"},\u00fc\\","id":null,"in":{"b":[1,{"c":"]"}]}}`,
  );
  assert.deepEqual(columns, ["id", "2024", 'a":,', "id", "in"]);
  assert.deepEqual(rows, [["9007199254740993", "1.50", '\\"},ü\\', null, '{"b":[1,{"c":"]"}]}']]);
});

test("records with different fields share their columns", () => {
  const { columns, rows } = resultOf('{"a":1}', "{}", '{"b":true,"a":""}');
  assert.deepEqual(columns, ["a", "b"]);
  assert.deepEqual(rows, [["1"], [], ["", "true"]]);
});

test("a result says what it leaves out", () => {
  const wide = (count: number) => `{${Array.from({ length: count }, (_, index) => `"_${index}":0`)}}`;
  const full = resultOf(...Array(ROWS_MAX - 1).fill("{}"), wide(COLUMNS_MAX));
  assert.deepEqual([full.hasMoreRows, full.hasMoreColumns], [false, false]);
  full.add("{}");
  assert.deepEqual([full.hasMoreRows, full.rows.length], [true, ROWS_MAX]);
  const cut = resultOf(wide(COLUMNS_MAX + 1));
  assert.deepEqual([cut.hasMoreColumns, cut.columns.length], [true, COLUMNS_MAX]);
  assert.equal(resultOf(`{"a":"${"x".repeat(1001)}"}`).rows[0]?.[0], `${"x".repeat(1000)}…`);
});
