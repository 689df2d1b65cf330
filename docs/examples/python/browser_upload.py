"""Serves a form with which a browser uploads a file directly to a bucket. The browser never gets the secret key.

Usage: browser_upload.py BUCKET
"""

import html
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import boto3
from botocore.config import Config

FILE_BYTES_MAX = 10 * 2**20


def form(bucket: str, done_url: str) -> str:
    """It allows files of a limited size below uploads/, for ten minutes. A real application first checks who asks for it."""
    post = boto3.client("s3", config=Config(signature_version="s3v4")).generate_presigned_post(
        bucket,
        "uploads/${filename}",
        Fields={"success_action_redirect": done_url},
        Conditions=[{"success_action_redirect": done_url}, ["content-length-range", 0, FILE_BYTES_MAX]],
        ExpiresIn=600,
    )
    fields = "".join(f'<input type="hidden" name="{name}" value="{html.escape(value)}">' for name, value in post["fields"].items())
    # The file must be the last field.
    return f"""<form method="post" enctype="multipart/form-data" action="{html.escape(post["url"])}">
        {fields}<label>File <input type="file" name="file" required></label> <button>Upload</button></form>"""


def serve(bucket: str) -> None:
    class Pages(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = "<p>Uploaded.</p>" if self.path.startswith("/done") else form(bucket, f"{url}/done")
            self.send_response(200)
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.end_headers()
            self.wfile.write(f"<!doctype html><title>Upload</title>{body}".encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Pages) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        print(f"open {url}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    serve(sys.argv[1])
