/** Finds the deleted objects that can be brought back. */

import type { ObjectEntry } from "./objects";

/**
 * Yields, for each deleted object, the delete markers that hide its newest version, newest first. `pages` list
 * versions. A key that has only delete markers has nothing to bring back.
 */
export async function* hidingMarkers(pages: AsyncIterable<ObjectEntry[]>): AsyncGenerator<ObjectEntry[]> {
  let markers: ObjectEntry[] = [];
  for await (const page of pages) {
    for (const entry of page) {
      if (entry.key !== markers[0]?.key) markers = [];
      if (entry.isDeleteMarker) {
        if (entry.isLatest || markers.length > 0) markers.push(entry);
      } else if (markers.length > 0) {
        yield markers;
        markers = [];
      }
    }
  }
}
