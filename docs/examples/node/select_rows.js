// Queries a CSV object whose first line names the columns, and prints the result as JSON lines.
import { once } from "node:events";
import { S3Client, SelectObjectContentCommand } from "@aws-sdk/client-s3";

if (process.argv.length !== 5) {
  console.error("Usage: select_rows.js BUCKET KEY SQL");
  process.exit(1);
}
const [Bucket, Key, Expression] = process.argv.slice(2);

const answer = await new S3Client({ forcePathStyle: true }).send(
  new SelectObjectContentCommand({
    Bucket,
    Key,
    Expression,
    ExpressionType: "SQL",
    InputSerialization: { CSV: { FileHeaderInfo: "USE" } },
    OutputSerialization: { JSON: {} },
  }),
);
let isComplete = false;
for await (const event of answer.Payload) {
  // An event may end within a record, even within a character.
  if (event.Records && !process.stdout.write(event.Records.Payload)) await once(process.stdout, "drain");
  if (event.Stats) console.error(`scanned ${event.Stats.Details.BytesScanned} bytes`);
  if (event.End) isComplete = true;
}
if (!isComplete) throw new Error("the result is incomplete");
