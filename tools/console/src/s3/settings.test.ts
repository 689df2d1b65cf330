import assert from "node:assert/strict";
import { test } from "vitest";
import { startSession } from "../session/session";
import { sent, sessionOf } from "../test_browser";
import { setNotifications } from "./notifications";
import { setEncryption } from "./protection";

test("saving notifications keeps the change feed", async () => {
  startSession(sessionOf("alice"));
  for (const hasFeed of [true, false]) {
    await setNotifications("photos", { rules: [], hasFeed });
    assert.equal(String(sent.pop()?.body).includes("<EventBridgeConfiguration></EventBridgeConfiguration>"), hasFeed);
  }
});

test("saving the default encryption keeps the key and the bucket key", async () => {
  startSession(sessionOf("alice"));
  for (const algorithm of ["aws:kms", "aws:kms:dsse"] as const) {
    await setEncryption("photos", { algorithm, keyId: "orders", hasBucketKey: true });
    const expected = /ID>orders<\/KMSMasterKeyID><\/ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</;
    assert.match(String(sent.pop()?.body), expected);
  }
});
