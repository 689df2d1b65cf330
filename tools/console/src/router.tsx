/** Pages are named by the part of the URL after `#`, such as `#/buckets/photos?prefix=2026/`. */

import { type ComponentProps, useMemo, useSyncExternalStore } from "react";
import { confirmLeaving, hasUnsavedEdits } from "./ui/unsaved";

export interface Route {
  /** Decoded. */
  segments: string[];
  query: URLSearchParams;
}

export function parseRoute(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  return { segments: path.split("/").filter(Boolean).map(decode), query: new URLSearchParams(query) };
}

/** A link may have been cut off within a character. */
function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

/** The link to a page, for example `pageLink(["buckets", name], { prefix })`. Empty parameters are left out. */
export function pageLink(segments: string[], query: Record<string, string | undefined> = {}): string {
  const present = Object.entries(query).filter((entry): entry is [string, string] => Boolean(entry[1]));
  const search = new URLSearchParams(present).toString();
  return `#/${segments.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** The address of the page that is shown. While that page has unsaved edits, it stays until the user agrees to leave. */
let shownHash = "";

function currentHash(): string {
  if (!hasUnsavedEdits()) shownHash = location.hash;
  return shownHash;
}

function subscribe(listener: () => void) {
  const follow = () => {
    if (location.hash === shownHash || confirmLeaving()) shownHash = location.hash;
    else history.pushState(null, "", shownHash);
    listener();
  };
  addEventListener("hashchange", follow);
  return () => removeEventListener("hashchange", follow);
}

/** The address of the page that is shown. */
export function useAddress(): string {
  return useSyncExternalStore(subscribe, currentHash);
}

export function useRoute(): Route {
  const hash = useAddress();
  return useMemo(() => parseRoute(hash), [hash]);
}

export function goTo(link: string) {
  location.hash = link;
}

/** As `goTo`, without a new entry in the history. */
export function replaceRoute(link: string) {
  history.replaceState(null, "", link);
  dispatchEvent(new HashChangeEvent("hashchange"));
}

export function TextLink(props: ComponentProps<"a">) {
  return <a {...props} className={`text-link ${props.className ?? ""}`} />;
}
