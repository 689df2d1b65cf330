// Serves a form with which a browser uploads a file directly to a bucket. The browser never gets the secret key.
import { once } from "node:events";
import { createServer } from "node:http";
import { S3Client } from "@aws-sdk/client-s3";
import { createPresignedPost } from "@aws-sdk/s3-presigned-post";

if (process.argv.length !== 3) {
  console.error("Usage: browser_upload.js BUCKET");
  process.exit(1);
}
const Bucket = process.argv[2];
const FILE_BYTES_MAX = 10 * 2 ** 20;
const s3 = new S3Client({ forcePathStyle: true });

const escapeHtml = text => text.replace(/[&<>"]/g, char => `&#${char.charCodeAt(0)};`);

// It allows files of a limited size below uploads/, for ten minutes. A real application first checks who asks for it.
async function form(doneUrl) {
  const post = await createPresignedPost(s3, {
    Bucket,
    // biome-ignore lint/suspicious/noTemplateCurlyInString: the server puts in the name of the file
    Key: "uploads/${filename}",
    Fields: { success_action_redirect: doneUrl },
    Conditions: [["content-length-range", 0, FILE_BYTES_MAX]],
    Expires: 600,
  });
  const hidden = ([name, value]) => `<input type="hidden" name="${name}" value="${escapeHtml(value)}">`;
  // The file must be the last field.
  return `<form method="post" enctype="multipart/form-data" action="${escapeHtml(post.url)}">
    ${Object.entries(post.fields).map(hidden).join("")}
    <label>File <input type="file" name="file" required></label> <button>Upload</button></form>`;
}

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const url = `http://127.0.0.1:${server.address().port}`;
server.on("request", async (request, response) => {
  const body = request.url.startsWith("/done") ? "<p>Uploaded.</p>" : await form(`${url}/done`);
  response.writeHead(200, { "Content-Type": "text/html; charset=utf-8" });
  response.end(`<!doctype html><title>Upload</title>${body}`);
});
console.log(`open ${url}`);
