"""Runs a test on a fork of a bucket, whose name it gets in TEST_BUCKET. What it changes there does not reach the bucket.

Usage: fork_for_test.py BUCKET COMMAND...
"""

import contextlib
import os
import subprocess
import sys
import uuid
from collections.abc import Iterator
from typing import Any

import boto3


def client_with_header(name: str, value: str) -> Any:
    """boto3 has no parameters for these headers, and they must be signed."""
    s3 = boto3.client("s3")
    s3.meta.events.register("before-sign.s3", lambda request, **_: request.headers.add_header(name, value))
    return s3


@contextlib.contextmanager
def fork_of(bucket: str) -> Iterator[str]:
    """Copies nothing, whatever the size of the bucket."""
    fork = f"test-{uuid.uuid4()}"
    client_with_header("X-Tigris-Fork-Source-Bucket", bucket).create_bucket(Bucket=fork)
    try:
        yield fork
    finally:
        # The header removes a bucket with all that is in it.
        client_with_header("X-Minio-Force-Delete", "true").delete_bucket(Bucket=fork)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    with fork_of(sys.argv[1]) as name:
        sys.exit(subprocess.call(sys.argv[2:], env=os.environ | {"TEST_BUCKET": name}))
