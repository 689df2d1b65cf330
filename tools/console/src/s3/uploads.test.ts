import assert from "node:assert/strict";
import { beforeEach, test, vi } from "vitest";
import { ServiceError } from "../aws/request";
import { currentSession, endSession, startSession } from "../session/session";
import { signOut } from "../shell/sign_out";
import { sessionOf } from "../test_browser";
import { persist } from "./transfer";
import { addUploads, endUploads, retryUploads } from "./uploads";
import { getVersioning } from "./versioning";

vi.mock("./versioning");

beforeEach(() => void vi.mocked(getVersioning).mockResolvedValue("off"));

/** Uploads that have been sent and wait for their answer. */
const open: SlowRequest[] = [];

class SlowRequest {
  status = 0;
  upload = {};
  signer?: string;
  url?: string;
  isConditional = false;
  responseText = "";
  onload?: () => void;
  open(_method: string, url: string) {
    this.url = url;
  }
  abort() {}
  getResponseHeader() {
    return null;
  }
  setRequestHeader(name: string, value: string) {
    if (name === "authorization") this.signer = value.match(/Credential=(\w+)/)?.[1];
    if (name === "if-none-match") this.isConditional = true;
  }
  send() {
    open.push(this);
  }
  succeed() {
    this.answer(200);
  }
  answer(status: number) {
    this.status = status;
    this.onload?.();
  }
}
Object.defineProperty(globalThis, "XMLHttpRequest", { value: SlowRequest });

const file = new Blob(["text"]) as File;
const files = ["a", "b", "c", "d", "e"].map(key => ({ key, file }));
const settled = () => new Promise(resolve => setTimeout(resolve));

test("an upload belongs to the session that started it", async () => {
  startSession(sessionOf("alice"));
  addUploads("photos", files);
  await settled();
  startSession(sessionOf("bob"));
  for (const sent of open.splice(0)) sent.succeed();
  await settled();
  assert.deepEqual(
    open.map(({ signer }) => signer),
    ["alice"],
  );
  for (const sent of open.splice(0)) sent.succeed();
  await settled();
});

test("what has failed can be tried again after more files were added", async () => {
  startSession(sessionOf("alice"));
  addUploads("photos", files.slice(0, 1));
  await settled();
  for (const sent of open.splice(0)) sent.answer(403);
  await settled();
  addUploads("photos", files.slice(1, 2));
  await settled();
  for (const sent of open.splice(0)) sent.succeed();
  await settled();
  retryUploads();
  await settled();
  assert.deepEqual(
    open.map(({ url }) => url),
    ["/photos/a"],
  );
  for (const sent of open.splice(0)) sent.succeed();
  await settled();
});

test.for([
  [404, [false]],
  [200, []],
  [403, []],
] as const)("if conditions are refused, only a free name is written (HEAD: %i)", async ([status, again]) => {
  startSession(sessionOf("alice"));
  vi.stubGlobal("fetch", async () => new Response(null, { status }));
  addUploads("gateway", [{ key: `name-${status}`, file }]);
  await settled();
  const [first] = open.splice(0);
  assert.ok(first?.isConditional);
  first.responseText = JSON.stringify({ code: "NotImplemented" });
  first.answer(501);
  await settled();
  assert.deepEqual(
    open.map(({ isConditional }) => isConditional),
    again,
  );
  for (const sent of open.splice(0)) sent.succeed();
  await settled();
  await endUploads();
  vi.unstubAllGlobals();
});

test.for([
  ["suspended", 200, 0],
  ["suspended", 403, 0],
  ["suspended", 404, 1],
  ["suspended", 405, 1],
  ["enabled", 200, 1],
] as const)("an upload spares the version null (versioning: %s, HEAD: %i)", async ([versioning, status, writes]) => {
  startSession(sessionOf("alice"));
  vi.stubGlobal(
    "fetch",
    async (url: string) => new Response(null, { status: url.endsWith("?versionId=null") ? status : 404 }),
  );
  vi.mocked(getVersioning).mockResolvedValue(versioning);
  addUploads("photos", [{ key: "deleted", file }]);
  await settled();
  assert.equal(open.length, writes);
  for (const sent of open.splice(0)) sent.succeed();
  await settled();
  await endUploads();
  vi.unstubAllGlobals();
});

test("a file that begins after versioning was suspended replaces nothing", async () => {
  startSession(sessionOf("alice"));
  vi.stubGlobal("fetch", async () => new Response(null, { status: 404 }));
  vi.mocked(getVersioning).mockResolvedValue("enabled");
  addUploads("photos", files);
  await settled();
  const first = open.splice(0);
  vi.mocked(getVersioning).mockResolvedValue("suspended");
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 5000);
  for (const sent of first) sent.succeed();
  await vi.waitFor(() => assert.equal(open.length, 1));
  assert.deepEqual(
    [...first, ...open].map(({ isConditional }) => isConditional),
    [false, false, false, false, true],
  );
  open.pop()?.succeed();
  await settled();
  clock.mockRestore();
  vi.unstubAllGlobals();
});

test("an upload survives minutes without a server, and a refusal ends it at once", async () => {
  const pauses: number[] = [];
  vi.stubGlobal("setTimeout", (next: () => void, ms: number) => {
    pauses.push(ms);
    queueMicrotask(next);
  });
  const { signal } = new AbortController();
  const attempt = async (error: Error) => {
    const work = vi.fn(() => Promise.reject(error));
    await assert.rejects(
      persist(work, signal, () => undefined),
      error,
    );
    return work.mock.calls.length;
  };
  assert.equal(await attempt(new Error("The connection was lost.")), 20);
  const minutes = pauses.reduce((sum, ms) => sum + ms, 0) / 60_000;
  assert.ok(minutes > 5 && Math.max(...pauses) === 30_000, `${minutes}`);
  assert.equal(await attempt(new ServiceError(503, "SlowDown", "")), 20);
  assert.equal(await attempt(new ServiceError(403, "AccessDenied", "")), 1);
  vi.unstubAllGlobals();
});

test("signing out cancels uploads first", async () => {
  startSession(sessionOf("alice"));
  addUploads("photos", files);
  await settled();
  const sent = open.splice(0);
  assert.equal(sent.length, 4);
  await signOut();
  assert.throws(currentSession);
  startSession(sessionOf("bob"));
  await settled();
  assert.equal(open.length, 0);
  endSession();
});
