import assert from "node:assert/strict";
import { test } from "vitest";
import "../test_browser";
import { rangeOfPart } from "./copy";
import { headersForCopy } from "./objects";
import { protectedUntil } from "./protection";

test("a copy keeps the encryption, the storage class, the redirect and the lock", () => {
  const until = "2030-01-01T00:00:00.000Z";
  const kept = {
    "x-amz-server-side-encryption": "aws:kms",
    "x-amz-server-side-encryption-aws-kms-key-id": "orders",
    "x-amz-server-side-encryption-bucket-key-enabled": "true",
    "x-amz-storage-class": "STANDARD_IA",
    "x-amz-website-redirect-location": "/new",
    "x-amz-object-lock-legal-hold": "ON",
  };
  const retention = { "x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": until };
  const head = { ...kept, ...retention, etag: "1", "x-amz-version-id": "2" };
  assert.deepEqual(headersForCopy(head, Date.parse(until) - 1000), { ...kept, ...retention });
  // The server refuses a retention that has ended.
  assert.deepEqual(headersForCopy(head, Date.parse(until) + 1000), kept);
  // The bucket protects the copy for longer by itself.
  const before = Date.parse("2029-12-31T00:00:00.000Z");
  for (const [days, expected] of [
    [1, kept],
    [0.5, { ...kept, ...retention }],
  ] as const) {
    const byDefault = { mode: "GOVERNANCE", count: days, unit: "Days" } as const;
    assert.deepEqual(headersForCopy(head, protectedUntil(byDefault, before)), expected);
  }
});

test("the parts of a large copy cover the object", () => {
  const size = 6 * 2 ** 30 + 5;
  const ranges = [1, 2, 7].map(number => rangeOfPart(number, size));
  assert.deepEqual(ranges, ["bytes=0-1073741823", "bytes=1073741824-2147483647", "bytes=6442450944-6442450948"]);
});
