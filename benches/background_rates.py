#!/usr/bin/env python3
"""Measures how fast two cores rebuild a disk, move data to a new set and change the erasure code, and what clients lose in a rebuild.

    ./benches/background_rates.py target/dist [DIRECTORY] [SMALL_OBJECTS]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2, with 3 GiB in objects of 16 MiB. With
SMALL_OBJECTS, it has so many packed objects of 4 KiB instead. A rate leaves out the first and the last second.
"""

import sys
import time
from collections.abc import Callable
from typing import Any

from large_reads import running

REPAIRED, RECODED = "buckets_bytes_repaired_total", "buckets_bytes_recoded_total"
CLIENTS = ("--rw", "mixed", "--mix", "get=70,put=30", "--size", "64KiB", "--objects", "500", "--iodepth", "16", "--prefix", "clients/")
# Work has ended when its counter has not changed for so many seconds.
QUIET_SECONDS = 4


def rate(node: Any, metric: str, begin: Callable[[], object]) -> str:
    """Looks only once a second: background work slows down for a moment after each request."""
    samples = [(node.metric(metric), time.monotonic(), node.cpu_seconds())]
    begin()
    while len(samples) == 1 or time.monotonic() < samples[-1][1] + QUIET_SECONDS:
        time.sleep(1)
        if (done := node.metric(metric)) > samples[-1][0]:
            samples.append((done, time.monotonic(), node.cpu_seconds()))
    if len(samples) < 4:
        return "too fast for so little data | |"
    done, seconds, cpu = (last - first for first, last in zip(samples[1], samples[-2], strict=True))
    return f"{done / seconds / 1e6:,.0f} | {cpu / done * 1e9:.1f} |"


def settle(node: Any) -> None:
    while node.repairs()["partsToRepair"] or node.info()["moves"]:
        time.sleep(0.5)


def clients(node: Any) -> float:
    operations = node.bench(*CLIENTS, "--prepare=no", "--runtime", "3s", "--warmup", "0s")["operations"]
    return float(sum(operation["per_second"] for operation in operations.values()))


def rebuild_beside_clients(node: Any) -> str:
    node.bench(*CLIENTS, "--runtime", "1s")
    before = clients(node)
    node.lose_disk()
    first, began = node.metric(REPAIRED), time.monotonic()
    beside = clients(node)
    rebuilt = (node.metric(REPAIRED) - first) / (time.monotonic() - began) / 1e6
    settle(node)
    return f"{rebuilt:,.0f} MB/s, and they keep {2 * beside / (before + clients(node)):.0%} of their rate"


def add_set(node: Any) -> None:
    for disk in range(5, 9):
        (node.home / f"disk{disk}").mkdir()
    node.control("set", "add", f"{node.home}/disk{{5...8}}", "--disks", node.disks)


def main() -> None:
    small = sys.argv[3] if len(sys.argv) > 3 else None
    with running("--pack-after", "1s", "--scrub-every", "never", cores=2) as node:
        if small:
            node.bench("--rw", "put", "--size", "4KiB", "--iodepth", "128", "--ops", small)
            while node.metric("buckets_bodies_packed_total") < 0.99 * int(small):
                time.sleep(1)
        else:
            node.bench("--rw", "put", "--size", "16MiB", "--iodepth", "8", "--ops", "192")
        print("| | MB/s | CPU seconds for each GB |\n|---|---|---|")
        print("| rebuild: chunks written |", rate(node, REPAIRED, node.lose_disk), flush=True)
        settle(node)
        print(f"| what the disks allow for that | {node.disks_allow() / 1e6:,.0f} | |", flush=True)
        beside = rebuild_beside_clients(node)
        print("| recode to 3+1: bodies |", rate(node, RECODED, lambda: node.control("set", "recode", "3+1")), flush=True)
        while node.info()["recoded"]:
            time.sleep(0.5)
        print("| move to a new set: chunks written |", rate(node, REPAIRED, lambda: add_set(node)))
        print(f"\nA rebuild beside 16 clients: {beside}")


if __name__ == "__main__":
    main()
