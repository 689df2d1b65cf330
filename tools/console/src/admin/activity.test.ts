import assert from "node:assert/strict";
import { test } from "vitest";
import { addSample, HISTORY_MS, type History, pointBetween, quantile } from "./activity";
import type { NodeActivity } from "./types";

const node = (name: string, uptimeSeconds: number, requests: number): NodeActivity => ({
  node: name,
  uptimeSeconds,
  cpuMicros: null,
  cores: null,
  requests,
  clientErrors: 0,
  serverErrors: 0,
  bytesReceived: 0,
  bytesSent: requests * 100,
  latencyMicros: [
    { upTo: 1000, count: requests },
    { upTo: null, count: 0 },
  ],
});

test("rates are summed over the nodes that answered twice", () => {
  const before = { unixMs: 0, activity: { ageMs: 0, silentNodes: [], nodes: [node("a", 10, 100), node("b", 10, 50)] } };
  const after = {
    unixMs: 2000,
    activity: { ageMs: 0, silentNodes: [], nodes: [node("a", 12, 140), node("b", 12, 60), node("c", 12, 999)] },
  };
  const point = pointBetween(before, after);
  assert.equal(point.requestsPerSecond, 25);
  assert.equal(point.sentPerSecond, 2500);
  assert.equal(point.medianMicros, 500);
});

test("a node that was restarted counts from zero", () => {
  const before = { unixMs: 0, activity: { ageMs: 0, silentNodes: [], nodes: [node("a", 500, 1000)] } };
  const after = { unixMs: 2000, activity: { ageMs: 0, silentNodes: [], nodes: [node("a", 1, 10)] } };
  assert.equal(pointBetween(before, after).requestsPerSecond, 5);
});

test("a history has one point for each new answer, and forgets old ones", () => {
  const sample = (unixMs: number) => ({
    unixMs,
    activity: { ageMs: 0, silentNodes: [], nodes: [node("a", 10 + unixMs, unixMs)] },
  });
  const add = (history: History | undefined, unixMs: number) => addSample(history, sample(unixMs));
  const history = [0, 3000, 3100, 6000].reduce<History | undefined>(add, undefined);
  assert.deepEqual(
    history?.points.map(point => point.unixMs),
    [3000, 6000],
  );
  assert.equal(add(history, 6000 + HISTORY_MS).points.length, 1);
});

test("quantiles are interpolated, and unknown without requests", () => {
  const latencies = [
    { upTo: 100, count: 50 },
    { upTo: 200, count: 50 },
    { upTo: null, count: 0 },
  ];
  assert.deepEqual(
    [0.5, 0.75, 0.99].map(share => quantile(latencies, share)),
    [100, 150, 198],
  );
  assert.equal(quantile([{ upTo: null, count: 0 }], 0.5), null);
});
