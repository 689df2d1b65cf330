/**
 * Reads AWS's event stream. A message has its length, the length of its headers and a checksum (4 bytes each), then the headers,
 * the payload and another checksum. The checksums are not verified: the console does not verify other answers either.
 */

export interface StreamMessage {
  headers: Record<string, string>;
  payload: Uint8Array;
}

const PRELUDE_BYTES = 12;
const CHECKSUM_BYTES = 4;
/** The only type of header that S3 sends. */
const STRING_TYPE = 7;
const NOT_A_STREAM = "The answer of the server is not an event stream.";

/** The complete messages. What follows the last one is ignored. */
export async function* readMessages(body: ReadableStream<Uint8Array>): AsyncGenerator<StreamMessage> {
  const reader = body.getReader();
  let bytes = new Uint8Array();
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    const joined = new Uint8Array(bytes.length + read.value.length);
    joined.set(bytes);
    joined.set(read.value, bytes.length);
    bytes = joined;
    while (bytes.length >= PRELUDE_BYTES) {
      const prelude = new DataView(bytes.buffer, bytes.byteOffset);
      const [length, headersEnd] = [prelude.getUint32(0), PRELUDE_BYTES + prelude.getUint32(4)];
      if (length < headersEnd + CHECKSUM_BYTES) throw new Error(NOT_A_STREAM);
      if (bytes.length < length) break;
      yield {
        headers: readHeaders(bytes.subarray(PRELUDE_BYTES, headersEnd)),
        payload: bytes.subarray(headersEnd, length - CHECKSUM_BYTES),
      };
      bytes = bytes.subarray(length);
    }
  }
}

/** Each has the length of its name (1 byte), the name, a type (1 byte), the length of its value (2 bytes) and the value. */
function readHeaders(bytes: Uint8Array): Record<string, string> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = (start: number, end: number) => new TextDecoder().decode(bytes.subarray(start, end));
  const headers: Record<string, string> = {};
  for (let start = 0; start < bytes.length;) {
    const nameEnd = start + 1 + view.getUint8(start);
    if (bytes[nameEnd] !== STRING_TYPE) throw new Error(NOT_A_STREAM);
    const end = nameEnd + 3 + view.getUint16(nameEnd + 1);
    headers[text(start + 1, nameEnd)] = text(nameEnd + 3, end);
    start = end;
  }
  return headers;
}
