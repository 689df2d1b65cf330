import assert from "node:assert/strict";
import { test } from "vitest";
import { describePolicy } from "./describe";

test("a policy of one's own is described by its first statement", () => {
  const describe = (Statement: unknown) =>
    describePolicy({ name: "readonly", text: JSON.stringify({ Statement }), attachments: 0, isBuiltin: false });
  const read = { Effect: "Allow", Action: "s3:GetObject", Resource: ["arn:aws:s3:::photos/*"] };
  assert.equal(describe(read), "Allows s3:GetObject on photos/*");
  assert.equal(
    describe([{ Effect: "Deny", NotAction: ["a", "b", "c", "d"], Condition: {} }, read]),
    "Denies everything but a, b, c and 1 more, under conditions; 1 more statement",
  );
});
