/** The table for the records of a query. */

export const ROWS_MAX = 1000;
export const COLUMNS_MAX = 50;
const VALUE_CHARS_MAX = 1000;

export class QueryResult {
  /** In the order in which they first appeared. Records need not have the same fields. */
  readonly columns: string[] = [];
  /** A value is `undefined` where the record has no such field. */
  readonly rows: (string | null | undefined)[][] = [];
  hasMoreColumns = false;
  hasMoreRows = false;

  /** Adds a JSON object. */
  add(record: string) {
    if (this.rows.length === ROWS_MAX) {
      this.hasMoreRows = true;
      return;
    }
    const row: (string | null | undefined)[] = [];
    for (const [name, json] of fieldsOf(record)) {
      // Several columns may have one name.
      let column = this.columns.findIndex((known, index) => known === name && row[index] === undefined);
      if (column < 0 && this.columns.length < COLUMNS_MAX) column = this.columns.push(name) - 1;
      if (column < 0) this.hasMoreColumns = true;
      else row[column] = textOf(json);
    }
    this.rows.push(row);
  }
}

/** The names, and the values as JSON. `JSON.parse` would round large numbers, and reorder names such as "2024". */
function* fieldsOf(record: string): Generator<[name: string, json: string]> {
  let [depth, start, colon] = [0, 0, 0];
  let isQuoted = false;
  for (let index = 0; index < record.length; index += 1) {
    const char = record[index];
    if (char === "\\") index += 1;
    else if (char === '"') isQuoted = !isQuoted;
    else if (isQuoted) continue;
    else if (depth === 1 && char === ":") colon = index;
    else if (depth === 1 && (char === "," || char === "}")) {
      if (colon > start) yield [JSON.parse(record.slice(start + 1, colon)), record.slice(colon + 1, index).trim()];
      start = index;
    } else if (char === "{" || char === "[") depth += 1;
    else if (char === "}" || char === "]") depth -= 1;
  }
}

function textOf(json: string): string | null {
  if (json === "null") return null;
  const text: string = json.startsWith('"') ? JSON.parse(json) : json;
  return text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)}…` : text;
}
