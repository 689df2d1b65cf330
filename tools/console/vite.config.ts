import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { defineConfig, type Plugin } from "vitest/config";

/** The node that `npm run dev` and `npm run preview` forward S3 and admin requests to. */
const node = process.env.BUCKETS_ENDPOINT ?? "http://127.0.0.1:9000";

/** As `bucketsd` sends it, so that `npm run preview` shows what the policy forbids. */
const contentSecurityPolicy = [
  "default-src 'self'",
  "img-src 'self' blob: data:",
  "media-src 'self' blob:",
  "frame-src 'self' blob:",
  "style-src 'self' 'unsafe-inline'",
  "object-src 'none'",
  "base-uri 'none'",
  "frame-ancestors 'none'",
].join("; ");

// The Host header stays as the browser sent it, because it is signed.
const proxy = { "^/(?!buckets/console/)|^/buckets/console/(sign-in|openid)": { target: node, changeOrigin: false } };

/** Writes a compressed copy of each file, which `bucketsd` sends to browsers as it is. */
const compress: Plugin = {
  name: "compress",
  apply: "build",
  writeBundle({ dir = "dist" }) {
    for (const name of readdirSync(dir, { recursive: true, encoding: "utf8" })) {
      if (/\.(html|js|css|svg)$/.test(name)) {
        const path = join(dir, name);
        writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
      }
    }
  },
};

export default defineConfig(({ command }) => ({
  // The files are served at /buckets/console/ by every node, and work below any other path.
  base: command === "serve" ? "/buckets/console/" : "./",
  plugins: [compress],
  build: {
    chunkSizeWarningLimit: 600,
    license: { fileName: "notices.txt" },
    // "use client" in Mantine's files is for servers that render React.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
  test: { setupFiles: "src/test_browser.ts" },
  server: { proxy },
  preview: { proxy, headers: { "Content-Security-Policy": contentSecurityPolicy } },
}));
