import assert from "node:assert/strict";
import { test } from "vitest";
import { questionsAbout } from "./questions";

const resourceOf = (where: string, action: string) =>
  questionsAbout(where).find(question => question.action === action)?.resource;

test("actions on objects are asked for the bucket, folder or object, and the others for the bucket", () => {
  assert.equal(resourceOf("photos", "s3:GetObject"), "photos/");
  assert.equal(resourceOf("photos/2026/", "s3:PutObject"), "photos/2026/");
  assert.equal(resourceOf("photos/2026/cat.jpg", "s3:DeleteObject"), "photos/2026/cat.jpg");
  assert.equal(resourceOf("photos/2026/cat.jpg", "s3:ListBucket"), "photos");
});

test("a listing is asked for the folder", () => {
  assert.equal(resourceOf("photos/2026/", "s3:ListBucket"), "photos/2026/");
});
