import assert from "node:assert/strict";
import { beforeEach, test, vi } from "vitest";
import { getUsage } from "../admin/client";
import type { BucketUsage } from "../admin/types";
import { ServiceError } from "../aws/request";
import { request } from "../session/session";
import { transferAll } from "./move";
import { getTags } from "./tags";
import { isSuspended } from "./versioning";

vi.mock("../admin/client");
vi.mock("../session/session");
vi.mock("./tags");
vi.mock("./versioning");

const DENIED = new ServiceError(403, "AccessDenied", "Access Denied");
const TAKEN = new ServiceError(412, "PreconditionFailed", "", undefined, undefined, "If-None-Match");
const EQUAL = { etag: '"1"', "content-length": "4" };

let deleted: string[];

beforeEach(() => {
  deleted = [];
  vi.mocked(getUsage).mockResolvedValue({ isGateway: false } as BucketUsage);
  vi.mocked(getTags).mockResolvedValue([]);
  vi.mocked(isSuspended).mockResolvedValue(false);
});

/** Moves an object to a name that is taken. `target` is the answer to reads of that name, and `refusal` is the answer to writes. */
function moveOnto(target: Record<string, string> | ServiceError, refusal = TAKEN): Promise<void> {
  vi.mocked(request).mockImplementation(async ({ method, path }) => {
    if (method === "PUT") throw refusal;
    if (method === "DELETE") deleted.push(path);
    const headers = path === "/target/a" ? target : EQUAL;
    if (headers instanceof ServiceError) throw headers;
    return new Response(null, { headers });
  });
  return transferAll([], [{ key: "a", size: 4, etag: "1", modified: new Date() }], {
    isMove: true,
    bucket: "source",
    from: "",
    to: { bucket: "target", prefix: "" },
    onDone: () => {},
    isCancelled: () => false,
  });
}

test.for([false, true])("a move deletes an object that has an equal copy (suspended: %s)", async suspended => {
  vi.mocked(isSuspended).mockResolvedValue(suspended);
  await moveOnto(EQUAL);
  assert.deepEqual(deleted, ["/source/a"]);
});

test("an object whose tags the user may not read is no copy", async () => {
  vi.mocked(getTags).mockRejectedValue(DENIED);
  await assert.rejects(moveOnto(EQUAL), /exists already/);
  assert.deepEqual(deleted, []);
});

test("a replica and an object with SSE-C are no copies", async () => {
  await assert.rejects(moveOnto({ ...EQUAL, "x-amz-replication-status": "REPLICA" }), /exists already/);
  await assert.rejects(moveOnto(new ServiceError(400, "InvalidRequest", "The key is missing.")), /exists already/);
  assert.deepEqual(deleted, []);
});

test("a move to a bucket that takes no writes deletes nothing, also if versioning is suspended there", async () => {
  vi.mocked(isSuspended).mockResolvedValue(true);
  await assert.rejects(moveOnto(EQUAL, DENIED), DENIED);
  assert.deepEqual(deleted, []);
});

test.for(["source", "target"])("a move finds no copy if the %s is or may be a gateway bucket", async gateway => {
  for (const isKnown of [true, false]) {
    vi.mocked(getUsage).mockImplementation(async bucket => {
      if (bucket === gateway && !isKnown) throw DENIED;
      return { isGateway: bucket === gateway } as BucketUsage;
    });
    await assert.rejects(moveOnto(EQUAL), /exists already/);
  }
  assert.deepEqual(deleted, []);
});
