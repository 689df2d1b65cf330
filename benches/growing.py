#!/usr/bin/env python3
"""Measures how long requests take while data moves to a new set.

    ./benches/growing.py target/dist [DIRECTORY]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2, gets four more. The server has CPU 0 and the clients have
CPU 1. Ends with an error if a request fails.
"""

import pathlib
import sys
import tempfile
import time

from rebuild import FILL_SECONDS, Node

# Requests that are due while all connections are busy wait, too. There is no warm-up, so that no request is left out.
LOAD = ("--rw", "mixed", "--mix", "get=70,put=30", "--size", "64KiB", "--objects", "8000", "--iodepth", "16", "--rate", "200")
LOAD += ("--runtime", "5s", "--warmup", "0s")


def show(when, jobs):
    texts = []
    for name in ("put", "get"):
        latencies = [job["operations"][name]["latency_us"] for job in jobs]
        p99, longest = (max(latency[which] for latency in latencies) / 1000 for which in ("p99", "max"))
        texts.append(f"{name} p99 {p99:.1f} ms, longest {longest:.0f} ms")
    print(f"{when}: {'; '.join(texts)}", flush=True)


def main():
    binaries = pathlib.Path(sys.argv[1]).absolute()
    with tempfile.TemporaryDirectory(dir=sys.argv[2] if len(sys.argv) > 2 else ".") as home:
        node = Node(binaries, pathlib.Path(home).absolute())
        try:
            node.bench("--rw", "put", "--size", "4MiB", "--iodepth", "8", "--runtime", f"{FILL_SECONDS}s")
            node.bench(*LOAD)
            show("before", [node.bench(*LOAD, "--prepare=no") for _ in range(3)])
            for disk in range(5, 9):
                (node.home / f"disk{disk}").mkdir()
            began = time.monotonic()
            node.control("set", "add", f"{node.home}/disk{{5...8}}", "--disks", node.disks)
            moving = []
            while node.info()["moves"]:
                moving.append(node.bench(*LOAD, "--prepare=no"))
            # Opening a disk reads its log. Clients only wait for that where the disks share a device.
            show("while the new disks are opened", moving[:1])
            show(f"while data moves, for {time.monotonic() - began:.0f} s", moving[1:] or moving)
            show("afterwards", [node.bench(*LOAD, "--prepare=no") for _ in range(3)])
        finally:
            node.stop()


if __name__ == "__main__":
    main()
