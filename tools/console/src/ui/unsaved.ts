/** Edits that are not saved. Whatever would remove their form from the page calls `confirmLeaving` first. */

import { useLayoutEffect, useState } from "react";

const forms = new Set<object>();

export function hasUnsavedEdits(): boolean {
  return forms.size > 0;
}

/** Whether nothing is unsaved, or the user agrees to lose it. A form stays protected for as long as it is on the page. */
export function confirmLeaving(): boolean {
  return !hasUnsavedEdits() || confirm("You have changes that are not saved. Discard them?");
}

/** Protects a form while it is edited. Returns a function that ends the protection at once. */
export function useUnsaved(isEdited: boolean): () => void {
  const [form] = useState({});
  useLayoutEffect(() => {
    if (!isEdited) return;
    const warn = (event: BeforeUnloadEvent) => event.preventDefault();
    forms.add(form);
    addEventListener("beforeunload", warn);
    return () => {
      forms.delete(form);
      removeEventListener("beforeunload", warn);
    };
  }, [form, isEdited]);
  return () => void forms.delete(form);
}
