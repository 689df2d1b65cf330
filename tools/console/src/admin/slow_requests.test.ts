import assert from "node:assert/strict";
import { test } from "vitest";
import { frequentCauses, hasOverlap, ofLastHour, phasesOf, shortReason } from "./slow_requests";
import type { SlowRequest } from "./types";

const upload: SlowRequest = {
  reason: "198 ms of 203 ms: disk node2:9100/mnt/disk3 wrote its chunk late",
  time: "2026-12-21T15:00:00.000Z",
  node: "node1:9100",
  requestId: "00000000000000FF",
  operation: "PutObject",
  bucket: "photos",
  key: "cat.jpg",
  status: 200,
  receivedBytes: 1 << 20,
  sentBytes: 0,
  durationUs: 203_000,
  waits: [
    { for: "writeChunks", us: 150_000 },
    { for: "commit", us: 50_000 },
  ],
  disks: [
    { disk: "node3:9100/mnt/disk1", writes: false, count: 1, totalUs: 199_000, longestUs: 199_000 },
    { disk: "node2:9100/mnt/disk3", writes: true, count: 1, totalUs: 198_000, longestUs: 198_000 },
  ],
  slowestPartition: {
    partition: "17",
    leader: "node3:9100/mnt/disk1",
    writes: true,
    us: 4000,
    leaderlessUs: 0,
    lastFlush: null,
  },
};

test("each phase has its share and the partition that it waited for", () => {
  const phases = phasesOf(upload).map(({ label, share, where }) => [label, share, where]);
  assert.deepEqual(phases, [
    ["Write chunks", 75, undefined],
    ["Commit", 25, "partition 17, led by node3:9100/mnt/disk1"],
  ]);
  const later = { ...upload, waits: [{ for: "newKind" as "other", us: 1 }] };
  assert.equal(phasesOf(later)[0]?.label, "Everything else");
});

test("waits at the same time are longer than the request", () => {
  assert.equal(hasOverlap(upload), false);
  assert.equal(hasOverlap({ ...upload, durationUs: 150_000 }), true);
});

test("the disk that most requests waited for comes first", () => {
  const slow = (kind: "commit" | "receive") => ({ ...upload, waits: [{ for: kind, us: 1 }] });
  assert.deepEqual(frequentCauses([slow("receive"), upload, slow("commit"), upload]), [
    { name: "disk node2:9100/mnt/disk3", requests: 2 },
    { name: "client sends the body", requests: 1 },
    { name: "disk node3:9100/mnt/disk1", requests: 1 },
  ]);
});

test("what cannot be named is rarely the cause", () => {
  const cause = (other: number) => {
    const waits = [{ for: "other" as const, us: other }, ...upload.waits];
    return frequentCauses([{ ...upload, waits }])[0]?.name;
  };
  assert.equal(cause(200_000), "disk node2:9100/mnt/disk3");
  assert.equal(cause(400_000), "the node was busy, or had a lot to compute");
});

test("lists have the cause without the times", () => {
  assert.equal(shortReason(upload), "disk node2:9100/mnt/disk3 wrote its chunk late");
  assert.equal(shortReason({ ...upload, reason: "no part of it took long" }), "no part of it took long");
});

test("older requests are left out", () => {
  const now = Date.parse(upload.time);
  assert.equal(ofLastHour([upload], now + 3_599_000).length, 1);
  assert.equal(ofLastHour([upload], now + 3_601_000).length, 0);
});
