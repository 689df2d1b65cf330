import assert from "node:assert/strict";
import { test } from "vitest";
import { derivedSecret, encodePath, sha256Hex, signHeaders, signQuery } from "./sigv4";

// The examples of the S3 documentation, "Authenticating Requests (AWS Signature Version 4)".
const credentials = { accessKey: "AKIAIOSFODNN7EXAMPLE", secretKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY" };
const scope = { region: "us-east-1", service: "s3" } as const;
const now = new Date("2013-05-24T00:00:00Z");
const host = "examplebucket.s3.amazonaws.com";
const emptyHash = sha256Hex("");

function signature(headers: Record<string, string>) {
  return headers.authorization?.split("Signature=")[1];
}

test("GET of a range has the documented signature", () => {
  const request = { method: "GET", host, path: "/test.txt", query: [], headers: { Range: "bytes=0-9" } };
  const headers = signHeaders(request, emptyHash, credentials, scope, now);
  assert.equal(signature(headers), "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
  assert.match(headers.authorization ?? "", /SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,/);
});

test("PUT with an encoded key has the documented signature", () => {
  const request = {
    method: "PUT",
    host,
    path: encodePath("/test$file.text"),
    query: [],
    headers: { Date: "Fri, 24 May 2013 00:00:00 GMT", "x-amz-storage-class": "REDUCED_REDUNDANCY" },
  };
  const headers = signHeaders(request, sha256Hex("Welcome to Amazon S3."), credentials, scope, now);
  assert.equal(signature(headers), "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
});

test("queries have the documented signatures", () => {
  const sign = (query: [string, string][]) =>
    signature(signHeaders({ method: "GET", host, path: "/", query, headers: {} }, emptyHash, credentials, scope, now));
  assert.equal(sign([["lifecycle", ""]]), "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
  const list: [string, string][] = [
    ["prefix", "J"],
    ["max-keys", "2"],
  ];
  assert.equal(sign(list), "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
});

test("a presigned URL has the documented signature", () => {
  const request = { method: "GET", host, path: "/test.txt", query: [], headers: {} };
  const query = signQuery(request, 86400, credentials, scope, now);
  assert.deepEqual(query.at(-1), [
    "X-Amz-Signature",
    "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404",
  ]);
});

test("the secret key of a session is the one that the server computes", () => {
  const expected = "b2d711e3f9dc38a6262c937bf55f4a46191e8e001f844a16c7215c18aa8b04ab";
  assert.equal(derivedSecret("secret", "ASIA1"), expected);
});

test("a parameter is signed before one whose name begins with its own, as by botocore", () => {
  const query = Object.entries({ "select-type": "2", select: "" });
  const headers = signHeaders(
    { method: "GET", host, path: "/", query, headers: {} },
    emptyHash,
    credentials,
    scope,
    now,
  );
  assert.equal(signature(headers), "43a1851867f0f365393abe0c3290c33d4779d9ee15f6ab48338b853c9221b685");
});
