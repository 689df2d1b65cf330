#!/usr/bin/env python3
"""Measures how the cost of listings grows with the number of partitions, and whether heavy listing makes PUTs fail.

    ./benches/listing.py target/dist [DIRECTORY] [--partitions 4 256] [--objects 50000]

For each number of partitions there is one node with 2+2, whose disks are directories in DIRECTORY (default: here). All run at
the same time, and are measured in turn. The servers have CPU 0, and the clients have CPU 1. The figures are the medians of the server's
CPU time for a request.
"""

import argparse
import concurrent.futures
import contextlib
import json
import pathlib
import statistics
import tempfile
from typing import Any

from rebuild import Node

ROUNDS = 3
JOBS = {
    "a page of 100 keys from a random key": ("--rw", "list", "--page-keys", "100"),
    "a page of 1,000 keys from a random key": ("--rw", "list", "--page-keys", "1000"),
    "paging through the bucket, 1,000 keys a page": ("--rw", "walk", "--page-keys", "1000"),
}


def cpu_us(node: Any, objects: tuple[str, ...], job: tuple[str, ...]) -> float:
    result = node.bench(*objects, *job, "--prepare=no", "--iodepth", "8", "--runtime", "2s")
    return float(result["servers"][0]["cpu_us_per_operation"])


def puts_beside_listings(node: Any, objects: tuple[str, ...]) -> str:
    """What becomes of the PUTs of 4 clients while 256 others list."""

    def run(*job: str) -> Any:
        arguments = ("--endpoint", node.endpoint, "--json", *objects, "--prepare=no", "--runtime", "5s", *job)
        return json.loads(node.run("bucketsbench", *arguments, may_fail=True))["jobs"][0]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        listing = pool.submit(run, "--rw", "list", "--page-keys", "100", "--iodepth", "256")
        puts = run("--rw", "put", "--iodepth", "4")
        listing.result()
    succeeded = sum(operation["count"] for operation in puts["operations"].values())
    return f"{succeeded:,} succeed, {sum(puts['errors'].values()):,} fail"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default=".")
    parser.add_argument("--partitions", type=int, nargs="+", default=[4, 256])
    parser.add_argument("--objects", type=int, default=50_000)
    options = parser.parse_args()
    objects = ("--size", "0", "--objects", str(options.objects))
    with contextlib.ExitStack() as stack:
        nodes = []
        for partitions in options.partitions:
            home = stack.enter_context(tempfile.TemporaryDirectory(dir=options.directory))
            nodes.append(Node(options.binaries.resolve(), home, formatting=("--partitions", str(partitions))))
            stack.callback(nodes[-1].stop)
            nodes[-1].bench(*objects, "--rw", "put", "--ops", str(options.objects), "--iodepth", "128")
        print("| partitions |", " | ".join(map(str, options.partitions)), "|")
        print("|---" * (len(nodes) + 1) + "|")
        for name, job in JOBS.items():
            rounds = [[cpu_us(node, objects, job) for node in nodes] for _ in range(ROUNDS)]
            medians = [statistics.median(of_node) for of_node in zip(*rounds, strict=True)]
            print(f"| {name} |", " | ".join(f"{us:,.0f} us ({us / medians[0]:.1f})" for us in medians), "|", flush=True)
        print("| PUTs beside 256 clients that list |", " | ".join(puts_beside_listings(node, objects) for node in nodes), "|")


if __name__ == "__main__":
    main()
