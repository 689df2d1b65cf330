import assert from "node:assert/strict";
import { test } from "vitest";
import { readMessages } from "./event_stream";

function message(type: string, payload: string): Buffer {
  const headers = Buffer.from(`\x0b:event-type\x07\x00${String.fromCharCode(type.length)}${type}`);
  const bytes = Buffer.concat([Buffer.alloc(12), headers, Buffer.from(payload), Buffer.alloc(4)]);
  bytes.writeUInt32BE(bytes.length, 0);
  bytes.writeUInt32BE(headers.length, 4);
  return bytes;
}

async function read(...pieces: Uint8Array[]) {
  const body = new ReadableStream<Uint8Array>({
    start(stream) {
      for (const piece of pieces) stream.enqueue(piece);
      stream.close();
    },
  });
  const found = [];
  for await (const { headers, payload } of readMessages(body))
    found.push([headers[":event-type"], Buffer.from(payload).toString()]);
  return found;
}

test("messages are the same wherever the network splits them", async () => {
  const bytes = Buffer.concat([message("Records", "Zürich\n"), message("End", "")]);
  const expected = [
    ["Records", "Zürich\n"],
    ["End", ""],
  ];
  for (let at = 0; at <= bytes.length; at += 1)
    assert.deepEqual(await read(bytes.subarray(0, at), bytes.subarray(at)), expected);
  assert.deepEqual(await read(bytes.subarray(0, -1)), expected.slice(0, 1));
});

test("a message that is shorter than its headers is refused", () =>
  assert.rejects(read(Buffer.alloc(16)), /not an event stream/));
