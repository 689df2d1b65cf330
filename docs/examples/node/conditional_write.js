// Eight writers add 1 to a counter at the same time. Conditional writes ensure that no addition is lost.
import { GetObjectCommand, NoSuchKey, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";

if (process.argv.length !== 4) {
  console.error("Usage: conditional_write.js BUCKET KEY");
  process.exit(1);
}
const [Bucket, Key] = process.argv.slice(2);
const WRITERS = 8;
const s3 = new S3Client({ forcePathStyle: true });

// The counter, and the condition that nobody has written it since.
async function read() {
  try {
    const found = await s3.send(new GetObjectCommand({ Bucket, Key }));
    return [BigInt(await found.Body.transformToString()), { IfMatch: found.ETag }];
  } catch (error) {
    if (error instanceof NoSuchKey) return [0n, { IfNoneMatch: "*" }];
    throw error;
  }
}

async function increment() {
  for (;;) {
    const [count, condition] = await read();
    try {
      await s3.send(new PutObjectCommand({ Bucket, Key, Body: String(count + 1n), ...condition }));
      return count + 1n;
    } catch (error) {
      // With these two, another writer was faster, and nothing was written.
      if (!["PreconditionFailed", "ConditionalRequestConflict"].includes(error.name)) throw error;
    }
  }
}

for (const count of await Promise.all(Array.from({ length: WRITERS }, increment))) console.log(`wrote ${count}`);
