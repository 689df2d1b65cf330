// Runs a test on a fork of a bucket, whose name it gets in TEST_BUCKET. What it changes there does not reach the bucket.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { CreateBucketCommand, DeleteBucketCommand, S3Client } from "@aws-sdk/client-s3";

if (process.argv.length < 4) {
  console.error("Usage: fork_for_test.js BUCKET COMMAND...");
  process.exit(1);
}
const [bucket, program, ...programArguments] = process.argv.slice(2);
const s3 = new S3Client({ forcePathStyle: true });

// The SDK has no parameters for these headers. They must be signed, which happens after the step "build".
function sendWithHeader(command, name, value) {
  const addHeader = next => call => {
    call.request.headers[name] = value;
    return next(call);
  };
  command.middlewareStack.add(addHeader, { step: "build" });
  return s3.send(command);
}

// Copies nothing, whatever the size of the bucket.
const fork = `test-${randomUUID()}`;
await sendWithHeader(new CreateBucketCommand({ Bucket: fork }), "x-tigris-fork-source-bucket", bucket);
try {
  const test = spawn(program, programArguments, { stdio: "inherit", env: { ...process.env, TEST_BUCKET: fork } });
  const [status] = await once(test, "exit");
  process.exitCode = status ?? 1;
} finally {
  // The header removes a bucket with all that is in it.
  await sendWithHeader(new DeleteBucketCommand({ Bucket: fork }), "x-minio-force-delete", "true");
}
