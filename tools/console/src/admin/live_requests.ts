/** The requests of clients as they come: the newest are kept, filtered and summed up. */

import { fold } from "../ui/format";
import type { LiveRequest, LiveRequests, TraceFilter } from "./types";

export const REQUESTS_MAX = 1000;
/** The server stops writing requests down when nobody has asked for so long. */
const WATCHED_MS = 10_000;
const RATE_MS = 10_000;

export interface ShownRequest {
  /** Counts up. The server's ids may repeat. */
  number: number;
  /** When it ended, by the clock of this browser: exact within an answer, and up to the time between two answers too late. */
  endedUnixMs: number;
  request: LiveRequest;
  /** The filters, as JSON, with which the nodes have reported it. */
  foundBy: string[];
}

export interface Watch {
  /** The position for the next poll, for each filter as JSON. The nodes keep a separate log for each filter. */
  positions: Record<string, string>;
  /** The filter of the last poll, as JSON. */
  filter: string;
  /** The last time in which the page did not poll, and the nodes recorded nothing. */
  gap?: { fromUnixMs: number; untilUnixMs: number };
  /** Since when there was no gap and no change of the filter. */
  sinceUnixMs: number;
  /** Requests that are missing in the list, because there were too many. */
  lost: number;
  /** Whether some are missing since the answer before the last one. */
  isLosing: boolean;
  answeredUnixMs: number;
  /** The newest first, whichever filter has found them. */
  requests: ShownRequest[];
}

const endOf = (request: LiveRequest) => Date.parse(request.time) + request.durationUs / 1000;
const idOf = ({ node, requestId, time }: LiveRequest) => `${node} ${requestId} ${time}`;

export function addAnswer(before: Watch | undefined, answer: LiveRequests, unixMs: number, filter = ""): Watch {
  const hasGap = before !== undefined && unixMs - before.answeredUnixMs > WATCHED_MS;
  // The logs of several filters can have the same request.
  const answered = new Set(answer.requests.map(idOf));
  const known = (before?.requests ?? []).map(shown =>
    answered.has(idOf(shown.request)) ? { ...shown, foundBy: [...shown.foundBy, filter] } : shown,
  );
  const knownIds = new Set(known.map(({ request }) => idOf(request)));
  const next = Math.max(0, ...known.map(({ number }) => number)) + 1;
  const last = answer.requests.reduce((end, request) => Math.max(end, endOf(request)), 0);
  const added = answer.requests
    .filter(request => !knownIds.has(idOf(request)))
    .map((request, index) => ({
      number: next + index,
      endedUnixMs: unixMs - (last - endOf(request)),
      request,
      foundBy: [filter],
    }));
  const all = [...added.reverse(), ...known].sort((one, other) => endOf(other.request) - endOf(one.request));
  return {
    positions: { ...before?.positions, [filter]: answer.position },
    filter,
    gap: hasGap ? { fromUnixMs: before.answeredUnixMs + WATCHED_MS, untilUnixMs: unixMs } : before?.gap,
    sinceUnixMs: !hasGap && before?.filter === filter ? before.sinceUnixMs : unixMs,
    lost: (before?.lost ?? 0) + answer.lost,
    isLosing: answer.lost > 0,
    answeredUnixMs: unixMs,
    requests: all.slice(0, REQUESTS_MAX),
  };
}

export function withoutRequests(watch: Watch): Watch {
  return { ...watch, sinceUnixMs: watch.answeredUnixMs, gap: undefined, lost: 0, requests: [] };
}

export interface RequestFilter {
  /** In the bucket with the key, the caller, the access key, the client or the error code; or a whole request id or status. */
  text: string;
  onlyErrors: boolean;
  slowerThanMs?: number;
  operation: string | null;
}

export const NO_FILTER: RequestFilter = { text: "", onlyErrors: false, operation: null };

/** For the nodes, so that rare requests are seen on busy ones, too. */
export function traceFilter({ text, onlyErrors, slowerThanMs, operation }: RequestFilter): Partial<TraceFilter> {
  return { errors: onlyErrors, slowMs: slowerThanMs || undefined, operation: operation ?? undefined, text };
}

/** The name of a filter in a `Watch`. */
export const filterJson = (filter: RequestFilter) => JSON.stringify(traceFilter(filter));

/**
 * Those of `shown` that are a fair sample of the requests that match `filter`. While another filter was on, the nodes
 * recorded only what that one matches: of “only errors”, all are errors.
 */
export function sampleOf(shown: ShownRequest[], filter: RequestFilter): ShownRequest[] {
  const fair = [filterJson(filter), filterJson(NO_FILTER)];
  return shown.filter(({ foundBy }) => foundBy.some(json => fair.includes(json)));
}

type FailedKey = { key: string; status: number; error: string };

/** The first keys that DeleteObjects could not delete. The request itself has the status 200. */
export function failedKeysOf({ failedKeys }: LiveRequest): FailedKey[] {
  return Array.isArray(failedKeys) ? (failedKeys as FailedKey[]) : [];
}

export function isError(request: LiveRequest): boolean {
  return request.status >= 400 || failedKeysOf(request).length > 0;
}

/** Undefined if the request has succeeded, or its node runs version 0.4.0. */
export function errorMessageOf({ errorMessage }: LiveRequest): string | undefined {
  return typeof errorMessage === "string" ? errorMessage : undefined;
}

export function matches(request: LiveRequest, filter: RequestFilter): boolean {
  const { requestId, bucket, caller, client, operation, durationUs } = request;
  const text = fold(filter.text.trim());
  const contains = (part?: string | null) => fold(part ?? "").includes(text);
  const isFound = ({ key, status, error }: Pick<LiveRequest, keyof FailedKey>) =>
    String(status) === text || [`${bucket}/${key}`, error].some(contains);
  return (
    (!filter.onlyErrors || isError(request)) &&
    (!filter.slowerThanMs || durationUs >= filter.slowerThanMs * 1000) &&
    (!filter.operation || operation === filter.operation) &&
    (requestId.toLowerCase() === text ||
      [caller, accessKeyOf(request), client].some(contains) ||
      [request, ...failedKeysOf(request)].some(isFound))
  );
}

export interface RequestSummary {
  /** In the last ten seconds; `null` after the first answer, and while some are missing. */
  perSecond: number | null;
  /** `null` without requests, as the times below. */
  errorShare: number | null;
  medianMicros: number | null;
  p99Micros: number | null;
}

/** `shown` is the `sampleOf` those of the watch that match the filter. */
export function summarize(watch: Watch, shown: ShownRequest[]): RequestSummary {
  // Of a busy server, less than ten seconds are kept.
  const oldest = watch.requests.length === REQUESTS_MAX ? watch.requests.at(-1) : undefined;
  const from = Math.max(watch.answeredUnixMs - RATE_MS, watch.sinceUnixMs, oldest?.endedUnixMs ?? 0);
  const recent = shown.filter(({ endedUnixMs }) => endedUnixMs >= from).length;
  const durations = shown.map(({ request }) => request.durationUs).sort((one, other) => one - other);
  const quantile = (share: number) => durations[Math.ceil(share * durations.length) - 1] ?? null;
  return {
    perSecond: watch.answeredUnixMs > from && !watch.isLosing ? (recent * 1000) / (watch.answeredUnixMs - from) : null,
    errorShare: shown.length ? shown.filter(({ request }) => isError(request)).length / shown.length : null,
    medianMicros: quantile(0.5),
    p99Micros: quantile(0.99),
  };
}

/** Of a refused signature, the nodes tell the key only if it exists. */
function accessKeyOf({ accessKey }: LiveRequest): string | undefined {
  return typeof accessKey === "string" ? accessKey : undefined;
}

/** The name at the end of the ARN, or the key of a signature that was refused. */
export function callerName(request: LiveRequest): string {
  if (request.auth === "failed" && !request.caller) return accessKeyOf(request) ?? "unknown";
  return request.caller?.split(/[/:]/).at(-1) ?? "anonymous";
}
