// Uploads a file and shows the progress. The SDK sends a large file in parts, several at a time.
import { createReadStream, statSync } from "node:fs";
import { S3Client } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";

if (process.argv.length !== 5) {
  console.error("Usage: upload_with_progress.js FILE BUCKET KEY");
  process.exit(1);
}
const [path, Bucket, Key] = process.argv.slice(2);
const { size } = statSync(path);

const client = new S3Client({ forcePathStyle: true });
const upload = new Upload({ client, params: { Bucket, Key, Body: createReadStream(path) } });
upload.on("httpUploadProgress", ({ loaded }) => process.stdout.write(`\r${loaded} of ${size} bytes`));
await upload.done();
console.log(`\nuploaded s3://${Bucket}/${Key}`);
