import assert from "node:assert/strict";
import { test } from "vitest";
import { signOut } from "../shell/sign_out";
import { sent, sessionOf } from "../test_browser";
import { currentSession, noticeSignOut, startSession } from "./session";

/** The access keys that have asked the server to end their session since the last call. */
async function signedOut() {
  await new Promise(resolve => setTimeout(resolve));
  const requests = sent.splice(0).filter(request => request.url.endsWith("/sign-out"));
  return requests.map(request => request.headers.authorization?.match(/Credential=(\w+)/)?.[1]);
}

test("signing out ends the session at the server", async () => {
  startSession(sessionOf("alice"));
  await signOut();
  assert.throws(currentSession);
  assert.deepEqual(await signedOut(), ["alice"]);
});

test("a sign-out in another tab ends this tab's session at the server, unless it is the same session", async () => {
  for (const [own, expected] of [
    ["alice", []],
    ["bob", ["bob"]],
  ] as const) {
    startSession(sessionOf(own));
    localStorage.setItem("buckets-sign-out", `${own.length}-alice`);
    noticeSignOut();
    assert.throws(currentSession);
    assert.deepEqual(await signedOut(), expected);
  }
});
