#!/usr/bin/env python3
"""Compares the speed of two builds.

    ./benches/builds.py OLD/target/dist target/dist [DIRECTORY]

Each build runs a node with four disks, which are directories in DIRECTORY (default: here), coded 2+2. They do the same jobs in turns, so that other
load affects both. The servers have CPU 0 and the client, which is that of the second build, has CPU 1. That takes a quarter of an hour.
"""

import contextlib
import functools
import pathlib
import statistics
import sys
import tempfile

from rebuild import Node

ROUNDS = 7
TURN_SECONDS = 2
# In short turns, compactions of the index mostly happen while the other build is measured.
LONG_TURN_SECONDS = 12
JOBS = {
    "PUT 4 KiB, 1 client": ("--rw", "put"),
    "PUT 4 KiB, 1 client, long turns": ("--rw", "put"),
    "PUT 4 KiB, 32 clients": ("--rw", "put", "--iodepth", "32"),
    "PUT 4 KiB, 32 clients, long turns": ("--rw", "put", "--iodepth", "32"),
    "GET 4 KiB, 32 clients": ("--rw", "get", "--iodepth", "32"),
    "HEAD, 32 clients": ("--rw", "head", "--iodepth", "32"),
    "LIST, pages of 1,000 keys, 32 clients": ("--rw", "list", "--iodepth", "32"),
    "PUT 1 MiB, 32 clients": ("--rw", "put", "--size", "1MiB", "--objects", "512", "--iodepth", "32"),
    "GET 1 MiB, 32 clients": ("--rw", "get", "--size", "1MiB", "--objects", "64", "--iodepth", "32"),
}


def start(binaries, home):
    home.mkdir()
    return Node(pathlib.Path(binaries).absolute(), home)


def figures(job):
    """Requests per second, the server's CPU time for each, and the p99."""
    (operation,) = job["operations"].values()
    return job["operations_per_second"], job["servers"][0]["cpu_us_per_operation"], operation["latency_us"]["p99"]


def compare(name, options, old, new):
    """Runs a job in turns with two functions like `Node.bench`, and prints the medians of the ratios."""
    # Also puts the objects.
    for bench in (old, new):
        bench(*options, "--runtime", "1s")
    pairs = []
    runtime = f"{LONG_TURN_SECONDS if name.endswith('long turns') else TURN_SECONDS}s"
    for turn in range(ROUNDS):
        order = (old, new) if turn % 2 == 0 else (new, old)
        measured = {bench: figures(bench(*options, "--runtime", runtime, "--prepare=no")) for bench in order}
        pairs.append((measured[old], measured[new]))
    rate, cpu, p99 = (statistics.median(after[which] / before[which] for before, after in pairs) for which in range(3))
    micros = statistics.median(after[1] for _, after in pairs)
    print(f"{name}: {rate:.2f} of the requests per second, {cpu:.2f} of the CPU time ({micros:.1f} us), p99 {p99:.2f} times as long", flush=True)


def main():
    for name, options in JOBS.items():
        # New nodes for each job: what an earlier one has written would cause work in the background.
        with tempfile.TemporaryDirectory(dir=sys.argv[3] if len(sys.argv) > 3 else ".") as home, contextlib.ExitStack() as stack:
            nodes = []
            for folder, binaries in zip(("old", "new"), sys.argv[1:3], strict=True):
                nodes.append(start(binaries, pathlib.Path(home).absolute() / folder))
                stack.callback(nodes[-1].stop)
            old, new = nodes
            compare(name, options, functools.partial(new.bench, node=old), new.bench)


if __name__ == "__main__":
    main()
