#!/usr/bin/env python3
"""Measures what clients lose while all data is verified, and while all objects get another erasure code.

    ./benches/background.py target/dist [DIRECTORY]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2. The server has CPU 0 and the clients have CPU 1. The
background work runs and pauses in turns. That takes six minutes.
"""

import pathlib
import statistics
import sys
import tempfile

from rebuild import Node

FILL_SECONDS = 30
ROUNDS = 7
# More objects than the cache can hold, so that reads need the disks, too.
CACHE = "64MiB"
LOAD = ("--rw", "mixed", "--mix", "get=70,put=30", "--size", "64KiB", "--objects", "8000", "--iodepth", "16", "--runtime", "5s")

# What is measured: which command pauses and resumes it, and what begins it.
WORK = {
    # As much as the schedule needs for 10 TB on each disk.
    "a scrub with 8 MiB/s of each disk": ("scrub", [["job", "throttle", "32MiB"], ["scrub", "start"]]),
    "a scrub that was started by hand": ("scrub", [["job", "throttle", "none"], ["scrub", "start"]]),
    "another erasure code": ("job", [["set", "recode", "3+1"]]),
}


def measure(node, *options):
    """Requests per second, and the p99 of each kind in milliseconds."""
    operations = node.bench(*LOAD, *options)["operations"]
    rate = sum(operation["per_second"] for operation in operations.values())
    return rate, *(operations[name]["latency_us"]["p99"] / 1000 for name in ("get", "put"))


def main():
    binaries = pathlib.Path(sys.argv[1]).absolute()
    with tempfile.TemporaryDirectory(dir=sys.argv[2] if len(sys.argv) > 2 else ".") as home:
        node = Node(binaries, pathlib.Path(home).absolute(), "--cache", CACHE, "--scrub-every", "never")
        try:
            node.bench("--rw", "put", "--size", "4MiB", "--iodepth", "8", "--runtime", f"{FILL_SECONDS}s")
            measure(node)
            for name, (work, begin) in WORK.items():
                for command in [*begin, [work, "pause"]]:
                    node.control(*command)
                # The disk gets slower as it fills, so neighbouring runs are compared, in both orders.
                measured = {"pause": [], "resume": []}
                for turn in range(ROUNDS):
                    for change in ("pause", "resume") if turn % 2 == 0 else ("resume", "pause"):
                        node.control(work, change)
                        measured[change].append(measure(node, "--prepare=no"))
                node.control(work, "pause")
                pairs = zip(measured["pause"], measured["resume"], strict=True)
                ratios = [[beside / without for without, beside in zip(*pair, strict=True)] for pair in pairs]
                rate, get, put = map(statistics.median, zip(*ratios, strict=True))
                print(f"{name}: {rate:.2f} of the requests, p99 of GET {get:.2f} and of PUT {put:.2f} times as long", flush=True)
        finally:
            node.stop()


if __name__ == "__main__":
    main()
