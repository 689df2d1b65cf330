"""Queries a CSV object whose first line names the columns, and prints the result as JSON lines.

Usage: select_rows.py BUCKET KEY SQL
"""

import sys

import boto3


def select(bucket: str, key: str, sql: str) -> None:
    answer = boto3.client("s3").select_object_content(
        Bucket=bucket,
        Key=key,
        Expression=sql,
        ExpressionType="SQL",
        InputSerialization={"CSV": {"FileHeaderInfo": "USE"}},
        OutputSerialization={"JSON": {}},
    )
    for event in answer["Payload"]:
        if "Records" in event:
            # An event may end within a record, even within a character.
            sys.stdout.buffer.write(event["Records"]["Payload"])
        elif "Stats" in event:
            print(f"scanned {event['Stats']['Details']['BytesScanned']} bytes", file=sys.stderr)
        elif "End" in event:
            return
    raise ConnectionError("the result is incomplete")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    select(*sys.argv[1:])
