#!/usr/bin/env python3
"""Measures what one pass over a body leaves in memory, and what listings of a fork pay for deleted keys.

    ./benches/first_reads.py target/dist [DIRECTORY] [MIB] [KEYS]

One node with two cores and four disks, which are directories in DIRECTORY (default: here), coded 2+2. Each kind of pass reads a new body
of MIB MiB (default: 512). The source of the fork has KEYS keys (default: 20,000), of which all but the last are deleted.
"""

import base64
import hashlib
import pathlib
import statistics
import sys
from typing import Any

from large_reads import running
from sharing import FORK, put, send

RANGE_BYTES = 5_000_000
DELETED_AT_ONCE = 1000
QUERY = (
    "<SelectObjectContentRequest><Expression>select count(*) from s3object</Expression><ExpressionType>SQL</ExpressionType>"
    "<InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization></SelectObjectContentRequest>"
)


def resident_bytes(node: Any) -> int:
    return 1024 * int(pathlib.Path(f"/proc/{node.server.pid}/status").read_text().split("VmRSS:")[1].split()[0])


def passes(node: Any, mib: int) -> None:
    size = mib << 20
    body = node.home / "body"
    body.write_bytes((b"x" * 1023 + b"\n") * (mib << 10))
    node.control("bucket", "create", "bodies")
    for key in ("whole", "ranges", "query"):
        send(node, f"/bodies/{key}", "--upload-file", str(body))
    whole = [["/bodies/whole"]]
    kinds = {
        "GET": whole,
        "ranges of 5 MB": [["/bodies/ranges", "--range", f"{at}-{at + RANGE_BYTES - 1}"] for at in range(0, size, RANGE_BYTES)],
        "Select": [["/bodies/query?select=&select-type=2", "--data-binary", QUERY]],
        "the GET again": whole,
        "the GET a third time": whole,
    }
    print(f"| {mib} MiB | times read from the disks | growth of the memory, MiB |\n|---|---|---|")
    for kind, requests in kinds.items():
        read = node.metric("buckets_disk_block_read_bytes_total")
        resident = resident_bytes(node)
        for request in requests:
            send(node, *request)
        read = node.metric("buckets_disk_block_read_bytes_total") - read
        print(f"| {kind} | {read / size:.2f} | {(resident_bytes(node) - resident) >> 20} |", flush=True)


def listings(node: Any, count: int) -> None:
    node.control("bucket", "create", "plain")
    # curl sends a request for each number of the range.
    send(node, f"/plain/[{count}-{2 * count - 1}]", "--request", "PUT", "--data-binary", "", "--parallel", "--write-out", "0")
    put(node, "/fork", f"{FORK}: plain")
    deleted = sorted(map(str, range(count, 2 * count)))[:-1]
    print(f"\n| one key after {len(deleted):,} deleted ones | first listing, ms | later ones, ms |\n|---|---|---|")
    for bucket in ("fork", "plain"):
        for start in range(0, len(deleted), DELETED_AT_ONCE):
            objects = "".join(f"<Object><Key>{key}</Key></Object>" for key in deleted[start : start + DELETED_AT_ONCE])
            document = f"<Delete>{objects}</Delete>"
            digest = base64.b64encode(hashlib.md5(document.encode()).digest()).decode()
            send(node, f"/{bucket}?delete=", "--data-binary", document, "--header", f"Content-MD5: {digest}")
        first, *later = (send(node, f"/{bucket}?list-type=2&max-keys=1") for _ in range(10))
        print(f"| {bucket} | {first:.1f} | {statistics.median(later):.1f} |", flush=True)


def main() -> None:
    with running("--scrub-every", "never", cores=2) as node:
        passes(node, int(sys.argv[3]) if len(sys.argv) > 3 else 512)
        listings(node, int(sys.argv[4]) if len(sys.argv) > 4 else 20_000)


if __name__ == "__main__":
    main()
