import assert from "node:assert/strict";
import { test } from "vitest";
import { canChangeStatements, hasStatement, mayAllowLess, toggleStatement } from "./statements";

const READ = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::site/*" };
const DENIAL = { ...READ, Effect: "Deny" };

test("a statement is added and removed, and the rest of the policy stays", () => {
  const added = toggleStatement(JSON.stringify({ Id: "ours", Statement: DENIAL }), READ);
  assert.deepEqual(JSON.parse(added), { Id: "ours", Statement: [DENIAL, READ] });
  assert.deepEqual(JSON.parse(toggleStatement(added, READ)), { Id: "ours", Statement: [DENIAL] });
  assert.equal(toggleStatement(toggleStatement("", READ), READ), "");
});

test("a statement is recognized in another spelling, but not with a condition", () => {
  const policy = (changes: object) => JSON.stringify({ Statement: [{ ...READ, ...changes }] });
  assert.ok(hasStatement(policy({ Sid: "Public", Principal: { AWS: ["*"] }, Action: ["s3:GetObject"] }), READ));
  assert.ok(!hasStatement(policy({ Condition: { Bool: { "aws:SecureTransport": "true" } } }), READ));
});

test("a text that is no policy is left alone", () => {
  for (const text of ['{"Statement": [', "[]"]) {
    assert.ok(!canChangeStatements(text));
    assert.equal(toggleStatement(text, READ), text);
  }
});

test("only a policy that keeps its permissions and adds no denial is known to allow as much", () => {
  const policy = (...statements: object[]) => JSON.stringify({ Statement: statements });
  const allow = (...Action: string[]) => ({ Effect: "Allow", Action, Resource: "*" });
  const [both, denial] = [allow("s3:*", "admin:*"), { ...allow("admin:*"), Effect: "Deny" }];
  assert.ok(mayAllowLess(policy(both), policy(allow("s3:*"))));
  assert.ok(mayAllowLess(policy(both), policy(both, denial)));
  assert.ok(!mayAllowLess(policy(both, denial), policy(allow("kms:*"), allow("admin:*", "s3:*"))));
});
