import assert from "node:assert/strict";
import { test } from "vitest";
import { bucketOfSnapshot, numberedKey, pathOf, pathOfBucket, snapshotOfBucket } from "./names";

test("paths are those of objects and buckets, never of the admin API", () => {
  assert.equal(pathOf({ bucket: "photos", key: "2026/a b.jpg" }), "/photos/2026/a b.jpg");
  assert.equal(pathOfBucket("photos"), "/photos");
  const refused = [
    { bucket: "buckets", key: "admin/v1/master-keys/former" },
    { bucket: "minio", key: "admin/v3/info" },
    { bucket: "buckets/admin", key: "v1/info" },
    { bucket: "photos\n", key: "a" },
    { bucket: "", key: "buckets/admin/v1/info" },
    { bucket: "photos", key: "" },
  ];
  for (const name of refused) assert.throws(() => pathOf(name), JSON.stringify(name));
  for (const bucket of ["buckets", "buckets/admin/v1/info", "photos?delete", ""])
    assert.throws(() => pathOfBucket(bucket), bucket);
});

test("a snapshot is read as a bucket, unless that name is too long", () => {
  const name = bucketOfSnapshot("photos", "1798620117522000040");
  assert.equal(name, "photos--snapshot-1798620117522000040");
  assert.deepEqual(snapshotOfBucket(name), { bucket: "photos", taken: new Date(1798620117522) });
  assert.equal(snapshotOfBucket("photos--snapshot-2026"), undefined);
  assert.equal(bucketOfSnapshot("a".repeat(34), "1798620117522000040"), undefined);
});

test("a number is put before the extension of a name", () => {
  assert.deepEqual(
    ["in/a.txt", "v1.2/notes", "in/.env", "a.b.tar.gz"].map(key => numberedKey(key, 2)),
    ["in/a (2).txt", "v1.2/notes (2)", "in/.env (2)", "a.b (2).tar.gz"],
  );
});
