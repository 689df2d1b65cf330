import { useMemo, useRef, useState } from "react";
import { idOf } from "./entry_row";
import type { Entry } from "./use_listing";

const NONE: ReadonlySet<string> = new Set();

/**
 * The selected ones of `entries`. An entry that leaves the list also leaves the selection, so nobody acts on what is
 * not shown. `view` names what the list shows, and another view begins without a selection.
 */
export function useSelection(entries: Entry[], isLoading: boolean, view: string) {
  const [chosen, setChosen] = useState({ view, ids: NONE });
  const ids = chosen.view === view ? chosen.ids : NONE;
  const choose = (next: Iterable<string>) => setChosen({ view, ids: new Set(next) });
  // biome-ignore lint/correctness/useExhaustiveDependencies: pages are added to the same array, so its length says that it has changed
  const selected = useMemo(
    () => (ids.size > 0 ? entries.filter(entry => ids.has(idOf(entry))) : []),
    [entries, entries.length, ids],
  );
  // A name that returns to the list later must not be selected again.
  if (chosen.view !== view || (!isLoading && selected.length < ids.size)) choose(selected.map(idOf));
  const lastToggled = useRef<string>(undefined);
  /** `isRange`: with all entries from the one that was toggled last. */
  const toggle = (entry: Entry, isRange: boolean) => {
    const isAdded = !ids.has(idOf(entry));
    const from = isRange ? entries.findIndex(one => idOf(one) === lastToggled.current) : -1;
    const to = entries.indexOf(entry);
    const changed = from >= 0 ? entries.slice(Math.min(from, to), Math.max(from, to) + 1) : [entry];
    const next = new Set(ids);
    for (const one of changed) {
      if (isAdded) next.add(idOf(one));
      else next.delete(idOf(one));
    }
    choose(next);
    lastToggled.current = idOf(entry);
  };
  const isAll = entries.length > 0 && selected.length === entries.length;
  return {
    selected,
    isAll,
    has: (entry: Entry) => ids.has(idOf(entry)),
    toggle,
    toggleAll: () => choose(isAll ? NONE : entries.map(idOf)),
    clear: () => choose(NONE),
  };
}
