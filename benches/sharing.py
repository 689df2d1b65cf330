#!/usr/bin/env python3
"""Measures copies by reference, snapshots, forks and deduplication.

    ./benches/sharing.py target/dist [DIRECTORY] [KEYS]

One node with two cores and four disks, which are directories in DIRECTORY (default: here), coded 2+2. The bucket of the snapshots gets
KEYS empty objects (default: a million). Times are those that curl sees, medians of five.
"""

import functools
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

from large_reads import running
from rebuild import ENVIRONMENT

ROUNDS = 5
UPLOADS = 10
SIZES_MIB = (2, 128, 1024)
FORK = "x-tigris-fork-source-bucket"


def send(node: Any, path: str, *options: str) -> float:
    """Returns the milliseconds that a request of root takes."""
    user = f"{ENVIRONMENT['BUCKETS_ROOT_ACCESS_KEY']}:{ENVIRONMENT['BUCKETS_ROOT_SECRET_KEY']}"
    signed = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", user, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
    command = ["curl", "--silent", "--show-error", "--fail", "--output", os.devnull, "--write-out", "%{time_total}", *signed, *options]
    return 1000 * float(subprocess.run([*command, node.endpoint + path], check=True, capture_output=True).stdout)


def get(node: Any, path: str, _: int) -> float:
    return send(node, path)


def put(node: Any, path: str, header: str) -> float:
    return send(node, path, "--request", "PUT", "--header", header)


def show(what: str, measure: Callable[[int], float]) -> None:
    print(f"| {what} | {statistics.median(measure(number) for number in range(ROUNDS)):.1f} |", flush=True)


def copies(node: Any, mib: int) -> None:
    (node.home / "body").write_bytes(b"".join(os.urandom(1 << 20) for _ in range(mib)))
    send(node, f"/copies/{mib}", "--upload-file", str(node.home / "body"))
    show(f"CopyObject of {mib:,} MiB", lambda number: put(node, f"/copies/{mib}-{number}", f"x-amz-copy-source: copies/{mib}"))


def snapshots(node: Any, keys: int) -> None:
    node.bench("--bucket", "depth0", "--rw", "put", "--size", "0", "--iodepth", "128", "--ops", str(keys))
    show(f"a snapshot of {keys:,} keys", lambda _: put(node, "/depth0", "x-tigris-snapshot: true"))
    show("a fork of them", lambda number: put(node, f"/fork{number}", f"{FORK}: depth0"))
    put(node, "/depth0/copy", f"x-amz-copy-source: copies/{SIZES_MIB[0]}")
    for depth in range(8):
        put(node, f"/depth{depth + 1}", f"{FORK}: depth{depth}")
    for what, path in (("the original", f"/copies/{SIZES_MIB[0]}"), ("a copy", "/depth0/copy"), ("that through 8 forks", "/depth8/copy")):
        show(f"GET of {SIZES_MIB[0]} MiB: {what}", functools.partial(get, node, path))


def deduplication(node: Any) -> None:
    """Of the file that the last copy has left."""

    def stored() -> float:
        return float(sum(one["space"]["storedBytes"] for one in node.info()["sets"]))

    node.control("bucket", "create", "equal")
    node.control("bucket", "deduplication", "equal", "on")
    size, before = (node.home / "body").stat().st_size, stored()
    for number in range(UPLOADS):
        send(node, f"/equal/{number}", "--upload-file", str(node.home / "body"))
    began, cpu = time.monotonic(), node.cpu_seconds()
    while node.metric("buckets_bytes_deduplicated_total") < (UPLOADS - 1) * size:
        time.sleep(1)
    seconds, cpu = time.monotonic() - began, node.cpu_seconds() - cpu
    # Replaced chunks are freed after a while.
    time.sleep(30)
    times = (stored() - before) / (2 * size)
    print(f"\n{UPLOADS} equal uploads take {times:.2f} times the space of one, {seconds:.0f} s ({cpu:.0f} s of CPU) after the last")


def main() -> None:
    with running("--scrub-every", "never", cores=2) as node:
        node.control("bucket", "create", "copies")
        print("| | ms |\n|---|---|")
        for mib in SIZES_MIB:
            copies(node, mib)
        snapshots(node, int(sys.argv[3]) if len(sys.argv) > 3 else 1_000_000)
        deduplication(node)


if __name__ == "__main__":
    main()
