"""Uploads a file and shows the progress. boto3 sends a large file in parts, several at a time.

Usage: upload_with_progress.py FILE BUCKET KEY
"""

import os
import sys
import threading

import boto3


def upload(path: str, bucket: str, key: str) -> None:
    size = os.path.getsize(path)
    sent = 0
    lock = threading.Lock()

    def show(more_bytes: int) -> None:
        nonlocal sent
        # Each part has its own thread.
        with lock:
            sent += more_bytes
            print(f"\r{sent} of {size} bytes", end="", flush=True)

    boto3.client("s3").upload_file(path, bucket, key, Callback=show)
    print(f"\nuploaded s3://{bucket}/{key}")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    upload(*sys.argv[1:])
