"""Eight writers add 1 to a counter at the same time. Conditional writes ensure that no addition is lost.

Usage: conditional_write.py BUCKET KEY
"""

import sys
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.exceptions import ClientError

WRITERS = 8
s3 = boto3.client("s3")


def read(bucket: str, key: str) -> tuple[int, dict[str, str]]:
    """The counter, and the condition that nobody has written it since."""
    try:
        found = s3.get_object(Bucket=bucket, Key=key)
    except s3.exceptions.NoSuchKey:
        return 0, {"IfNoneMatch": "*"}
    return int(found["Body"].read()), {"IfMatch": found["ETag"]}


def increment(bucket: str, key: str) -> int:
    while True:
        count, condition = read(bucket, key)
        try:
            s3.put_object(Bucket=bucket, Key=key, Body=str(count + 1), **condition)
            return count + 1
        except ClientError as error:
            # With these two, another writer was faster, and nothing was written.
            if error.response["Error"]["Code"] not in ("PreconditionFailed", "ConditionalRequestConflict"):
                raise


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with ThreadPoolExecutor(WRITERS) as pool:
        for writer in [pool.submit(increment, *sys.argv[1:]) for _ in range(WRITERS)]:
            print(f"wrote {writer.result()}")
