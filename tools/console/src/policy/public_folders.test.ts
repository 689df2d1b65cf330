import assert from "node:assert/strict";
import { test } from "vitest";
import { grantsOf, isDownloadable, withPrivateFolder, withPublicFolder } from "./public_folders";

const ARN = "arn:aws:s3:::site";
const READ = { Effect: "Allow", Principal: "*", Action: "s3:GetObject" };
const policy = (...Statement: object[]) => JSON.stringify({ Version: "2012-10-17", Statement });
const found = (statement: object, prefix: string) =>
  grantsOf(policy(statement), "site", prefix).map(({ abilities, reach }) => `${abilities} ${reach}`);

test("every statement that may open a folder is found", () => {
  for (const [Resource, expected] of [
    ["*", "whole"],
    [`${ARN}*`, "whole"],
    [`${ARN}/a*`, "whole"],
    [`${ARN}/a/b/*`, "whole"],
    [`${ARN}/a/b/c.txt`, "part"],
    [`${ARN}/*.jpg`, "unclear"],
    [`${ARN}/?/*`, "unclear"],
    ["arn:*:s3:::site/*", "unclear"],
    [`${ARN}/a/bc/*`, undefined],
    [`${ARN}/a`, undefined],
  ]) {
    assert.deepEqual(found({ ...READ, Resource }, "a/b/"), expected ? [`read ${expected}`] : [], Resource);
  }
  assert.deepEqual(found({ ...READ, NotResource: `${ARN}/x/*` }, "a/"), ["read unclear"]);
  assert.deepEqual(found({ ...READ, Resource: "*", Condition: { Bool: { "aws:SecureTransport": true } } }, "a/"), [
    "read unclear",
  ]);
  assert.deepEqual(found({ Effect: "Allow", Principal: { AWS: "*" }, NotAction: "s3:get*", Resource: "*" }, "a/"), [
    "write whole",
    "list whole",
  ]);
  assert.deepEqual(found({ ...READ, Principal: { AWS: "000000000000" }, Resource: "*" }, "a/"), []);
});

test("only s3:GetObject on the whole folder makes it downloadable", () => {
  for (const [Action, grant, expected] of [
    ["s3:GetObject", "read whole", true],
    ["s3:Get*", "read whole", true],
    ["s3:GetObjectVersion", "read whole", false],
    ["s3:GetObjectTagging", "inspect whole", false],
    ["s3:GetObjectAcl", "inspect whole", false],
    ["s3:GetObjectAttributes", "inspect whole", false],
  ] as const) {
    const statement = { ...READ, Action, Resource: `${ARN}/pub/*` };
    assert.deepEqual(found(statement, "pub/"), [grant], Action);
    assert.equal(isDownloadable(policy(statement), "site", "pub/"), expected, Action);
    assert.equal(withPrivateFolder(policy(statement), "site", "pub/"), undefined, Action);
  }
});

test("a rule with a condition or a pattern is reported, but leaves nothing to make private", () => {
  for (const statement of [
    { ...READ, Resource: `${ARN}/pub/*`, Condition: { Bool: { "aws:SecureTransport": true } } },
    { ...READ, Resource: `${ARN}/*/x` },
  ]) {
    assert.deepEqual(found(statement, "pub/"), ["read unclear"]);
    assert.equal(isDownloadable(policy(statement), "site", "pub/"), false);
    assert.equal(withPrivateFolder(policy(statement), "site", "pub/"), policy(statement));
  }
});

test("a policy of the old version cannot name a folder with a wildcard in its name", () => {
  const old = JSON.stringify({ Version: "2008-10-17", Statement: [{ ...READ, Resource: `${ARN}/x/*` }] });
  assert.throws(() => withPublicFolder(old, "site", "a*/"), /other folders/);
  assert.equal(JSON.parse(withPublicFolder(old, "site", "a/")).Version, "2008-10-17");
});

test("making a folder private keeps denials, conditions and other folders", () => {
  const Resource = `${ARN}/a/*`;
  const kept = [
    { ...READ, Effect: "Deny", Resource },
    { ...READ, Resource, Condition: { IpAddress: { "aws:SourceIp": "10.0.0.0/8" } } },
    { ...READ, Resource: `${ARN}/ab/*` },
  ];
  assert.equal(withPrivateFolder(policy(...kept, { ...READ, Resource }), "site", "a/"), policy(...kept));
  assert.equal(withPrivateFolder(policy(...kept), "site", "a/"), policy(...kept));
});
