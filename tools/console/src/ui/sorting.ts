/** The order of the rows of a table. */

export interface Sorting<Name extends string> {
  by: Name;
  isDescending: boolean;
}

export function sortRows<Row, Name extends string>(
  rows: Row[],
  keys: Record<Name, (row: Row) => string | number>,
  { by, isDescending }: Sorting<Name>,
): Row[] {
  const key = keys[by];
  const compare = (a: Row, b: Row) => (key(a) < key(b) ? -1 : key(a) > key(b) ? 1 : 0);
  return [...rows].sort((a, b) => (isDescending ? compare(b, a) : compare(a, b)));
}
