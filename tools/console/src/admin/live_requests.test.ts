import assert from "node:assert/strict";
import { test } from "vitest";
import {
  addAnswer,
  callerName,
  filterJson,
  matches,
  NO_FILTER,
  REQUESTS_MAX,
  sampleOf,
  summarize,
  withoutRequests,
} from "./live_requests";
import type { LiveRequest } from "./types";

const START_MS = Date.UTC(2026, 0, 1);

const request = (endedMs: number, more: Partial<LiveRequest> = {}): LiveRequest => ({
  time: new Date(START_MS + endedMs - 1).toISOString(),
  node: "",
  requestId: "1",
  client: "10.0.0.7:5000",
  caller: "arn:aws:iam::000000000000:user/alice",
  operation: "GetObject",
  bucket: "photos",
  key: "2026/Cat.jpg",
  status: 200,
  error: null,
  receivedBytes: 0,
  sentBytes: 100,
  durationUs: 1000,
  ...more,
});
const answer = (...requests: LiveRequest[]) => ({ requests, position: "n1=7", lost: 0 });

test("the newest requests come first and the oldest are dropped", () => {
  const many = Array.from({ length: REQUESTS_MAX }, (_, index) => request(index));
  const watch = addAnswer(addAnswer(undefined, answer(...many), 0), answer(request(5000, { key: "last" })), 1000);
  assert.equal(watch.requests.length, REQUESTS_MAX);
  assert.equal(watch.requests[0]?.request.key, "last");
  assert.deepEqual(
    [watch.requests[0]?.number, watch.requests.at(-1)?.number, watch.positions[""]],
    [REQUESTS_MAX + 1, 2, "n1=7"],
  );
});

test("the rate is that of the last ten seconds without a gap", () => {
  const rateOf = (watch: ReturnType<typeof addAnswer>) => summarize(watch, watch.requests).perSecond;
  const first = addAnswer(undefined, answer(request(0), request(1)), 50_000);
  assert.equal(rateOf(first), null);
  const second = addAnswer(first, answer(request(1500), request(1700), request(1900)), 52_000);
  assert.equal(rateOf(second), 2, "with the last one of the first answer");
  assert.equal(rateOf(addAnswer(second, answer(), 61_500)), 0.3);
  assert.equal(rateOf(addAnswer(second, answer(request(90_000)), 90_000)), null);
  assert.equal(rateOf(addAnswer(withoutRequests(second), answer(request(3000)), 53_000)), 1);
});

test("while requests are missing, the rate is not known", () => {
  const first = addAnswer(undefined, answer(request(0)), 0);
  const second = addAnswer(first, { ...answer(request(1)), lost: 500 }, 1000);
  assert.deepEqual([second.lost, summarize(second, second.requests).perSecond], [500, null]);
  const third = addAnswer(second, answer(request(2000)), 2000);
  assert.deepEqual([third.lost, summarize(third, third.requests).perSecond], [500, 1.5]);
  assert.equal(withoutRequests(third).lost, 0);
});

test("the rate of a busy server is that of the requests that are kept", () => {
  const many = Array.from({ length: 2 * REQUESTS_MAX }, (_, index) => request(index / 4));
  const watch = addAnswer(addAnswer(undefined, answer(), 0), answer(...many), 1000);
  assert.ok(Math.abs((summarize(watch, watch.requests).perSecond ?? 0) - 4000) < 50);
});

test("errors and times are those of what is shown", () => {
  const requests = Array.from({ length: 100 }, (_, index) =>
    request(0, { durationUs: 1000 * (100 - index), status: index < 25 ? 404 : 200 }),
  );
  const watch = addAnswer(undefined, answer(...requests), 0);
  const { errorShare, medianMicros, p99Micros } = summarize(watch, watch.requests);
  assert.deepEqual([errorShare, medianMicros, p99Micros], [0.25, 50_000, 99_000]);
  assert.equal(summarize(watch, []).medianMicros, null);
});

test("filters", () => {
  const all = { text: "", onlyErrors: false, operation: null };
  const found = request(0);
  for (const text of ["", " photos/2026/cat", "ALICE", "10.0.0.7"]) assert.ok(matches(found, { ...all, text }), text);
  assert.ok(!matches(found, { ...all, text: "dog" }));
  assert.ok(!matches(found, { ...all, onlyErrors: true }));
  assert.ok(matches(request(0, { status: 503 }), { ...all, onlyErrors: true }));
  assert.ok(!matches(found, { ...all, slowerThanMs: 2 }) && matches(found, { ...all, slowerThanMs: 1 }));
  assert.ok(!matches(found, { ...all, operation: "PutObject" }) && matches(found, { ...all, operation: "GetObject" }));
  assert.ok(matches(request(0, { caller: null, client: null }), all));
});

test("a request is found by its whole id, or by a part of its error code", () => {
  const failed = request(0, { requestId: "18A5F00D4C3B2A19", status: 404, error: "NoSuchKey" });
  const finds = (text: string) => matches(failed, { text, onlyErrors: false, operation: null });
  assert.deepEqual([" 18a5f00d4c3b2a19", "suchkey", "f00d", "AccessDenied"].map(finds), [true, true, false, false]);
});

test("callers are named without their account", () => {
  const names = [request(0).caller, "arn:aws:iam::000000000000:root", null].map(caller =>
    callerName(request(0, { caller })),
  );
  assert.deepEqual(names, ["alice", "root", "anonymous"]);
});

test("a change of the filter neither drops nor repeats a request", () => {
  const [early, missed, late] = [request(0), request(1000), request(2000)];
  const filtered = addAnswer(addAnswer(undefined, answer(early), 0, "all"), answer(late), 2000, "errors");
  const watch = addAnswer(filtered, answer(missed, late), 3000, "all");
  assert.deepEqual(
    watch.requests.map(shown => shown.request),
    [late, missed, early],
  );
  assert.equal(new Set(watch.requests.map(shown => shown.number)).size, 3);
});

test("the time in which nothing was recorded is remembered until the list is cleared", () => {
  const first = addAnswer(addAnswer(undefined, answer(), 0), answer(), 9000);
  assert.equal(first.gap, undefined);
  const watch = addAnswer(addAnswer(first, answer(), 60_000), answer(), 61_000);
  assert.deepEqual(watch.gap, { fromUnixMs: 19_000, untilUnixMs: 60_000 });
  assert.equal(withoutRequests(watch).gap, undefined);
});

test("a key is found in either Unicode form", () => {
  const finds = (key: string, text: string) =>
    matches(request(0, { key }), { text, onlyErrors: false, operation: null });
  assert.ok(finds("cafe\u0301", "CAF\u00c9") && finds("caf\u00e9", "cafe\u0301"));
});

test("what only another filter has found does not count in the figures", () => {
  const errors = { ...NO_FILTER, onlyErrors: true };
  const [missed, failed] = [request(0, { status: 403 }), request(1000, { status: 403 })];
  const filtered = addAnswer(undefined, answer(missed, failed), 1000, filterJson(errors));
  assert.equal(sampleOf(filtered.requests, errors).length, 2);
  assert.equal(summarize(filtered, sampleOf(filtered.requests, NO_FILTER)).errorShare, null);
  const watch = addAnswer(filtered, answer(failed, request(2000)), 2000, filterJson(NO_FILTER));
  assert.equal(summarize(watch, sampleOf(watch.requests, NO_FILTER)).errorShare, 0.5);
});

test("a wrong secret and a key that was not deleted are errors, and are found by name and by status", () => {
  const wrongSecret = request(0, { caller: null, auth: "failed", accessKey: "backup", status: 403 });
  const denied = request(0, { key: "", failedKeys: [{ key: "backup.tar", status: 403, error: "AccessDenied" }] });
  assert.equal(callerName(wrongSecret), "backup");
  for (const text of ["backup", "403"]) {
    const found = [wrongSecret, denied, request(0)].map(one => matches(one, { ...NO_FILTER, text, onlyErrors: true }));
    assert.deepEqual(found, [true, true, false], text);
  }
});
