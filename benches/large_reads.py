#!/usr/bin/env python3
"""Measures how often the disks read an object that many clients ask for at once, and what large GETs cost.

    ./benches/large_reads.py target/dist [DIRECTORY]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2. It has two cores for the first figure. For the
others it has CPU 0, and the clients have CPU 1. Needs fio.
"""

import contextlib
import json
import pathlib
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

from rebuild import Node

ROUNDS = 3
HOT_BYTES = 4 << 20
LARGE = ("--rw", "get", "--size", "16MiB", "--runtime", "2s", "--warmup", "500ms")


@contextlib.contextmanager
def running(*options: str, cores: int = 1, directory: str | None = None) -> Iterator[Any]:
    """A node with the programs and in the directory of the command line."""
    with tempfile.TemporaryDirectory(dir=directory or (sys.argv[2] if len(sys.argv) > 2 else ".")) as home:
        node = Node(pathlib.Path(sys.argv[1]).absolute(), pathlib.Path(home).absolute(), *options, cores=cores)
        try:
            yield node
        finally:
            node.stop()


def times_read(node: Any, prefix: str, *job: str) -> float:
    """How often the disks read a new object for 64 clients."""
    one = ("--size", str(HOT_BYTES), "--objects", "1", "--prefix", prefix)
    node.bench(*one, "--rw", "put", "--ops", "1")
    before = node.metric("buckets_disk_block_read_bytes_total")
    node.bench(*one, "--rw", "get", "--prepare=no", "--iodepth", "64", "--ops", "64", *job)
    return float(node.metric("buckets_disk_block_read_bytes_total") - before) / HOT_BYTES


def get(node: Any, *job: str) -> tuple[float, float]:
    """MB per second, and CPU seconds for each GB."""
    result = node.bench(*LARGE, "--prepare=no", *job)
    return result["operations"]["get"]["mb_per_second"], result["servers"][0]["cpu_us_per_operation"] * 1e3 / (16 << 20)


def fio(node: Any, depth: int) -> tuple[float]:
    command = ["fio", "--name=fio", f"--directory={node.home}", "--rw=read", "--bs=1M", "--size=1G", "--direct=1", "--ioengine=io_uring"]
    command += [f"--iodepth={depth}", "--runtime=2", "--time_based", "--output-format=json"]
    done = subprocess.run(command, capture_output=True, check=True)
    return (json.loads(done.stdout)["jobs"][0]["read"]["bw_bytes"] / 1e6,)


def show(name: str, rounds: list[tuple[float, ...]]) -> None:
    rate, *cpu = map(statistics.median, zip(*rounds, strict=True))
    print(f"| {name} | {rate:,.0f} | {''.join(f'{seconds:.2f}' for seconds in cpu)} |", flush=True)


def main() -> None:
    with running("--scrub-every", "never", cores=2) as node:
        whole = max(times_read(node, f"whole{turn}/") for turn in range(ROUNDS))
        ranges = max(times_read(node, f"ranges{turn}/", "--range", "1MiB") for turn in range(ROUNDS))
        print(f"64 clients make the disks read 4 MiB at most {whole:.2f} times, and {ranges:.2f} times with random ranges of 1 MiB\n")
    print("| | MB/s | CPU seconds for each GB |\n|---|---|---|")
    with running() as node:
        node.bench("--rw", "put", "--size", "16MiB", "--objects", "6", "--ops", "6")
        show("from the cache, 8 clients", [get(node, "--objects", "6", "--iodepth", "8") for _ in range(ROUNDS)])
    with running("--cache", "16MiB") as node:
        node.bench("--rw", "put", "--size", "16MiB", "--objects", "64", "--ops", "64", "--iodepth", "8")
        for clients in (8, 1):
            rounds = [(get(node, "--objects", "64", "--iodepth", str(clients)), fio(node, 2 * clients)) for _ in range(ROUNDS)]
            show(f"from the disks, {clients} at a time", [ours for ours, _ in rounds])
            show(f"fio, {2 * clients} reads of 1 MiB at a time", [theirs for _, theirs in rounds])


if __name__ == "__main__":
    main()
