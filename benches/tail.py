#!/usr/bin/env python3
"""Measures the latencies of small requests that arrive at half of the highest rate, while a scrub, packing and compactions run.

    ./benches/tail.py target/dist [DIRECTORY]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2. The server has CPU 0 and the clients have CPU 1.
A request that waits for one of the 32 connections counts from the time at which it was due.
"""

from typing import Any

from large_reads import running

SMALL = ("--size", "4KiB", "--iodepth", "32")


def measure(node: Any, kind: str, *job: str) -> None:
    highest = node.bench(*SMALL, "--rw", kind, *job, "--runtime", "5s", "--prefix", f"{kind}/")["operations"][kind]["per_second"]
    node.control("scrub", "start")
    packed = node.metric("buckets_bodies_packed_total")
    paced = ("--rate", str(int(highest / 2)), "--runtime", "10s", "--prefix", f"{kind}/", "--first", "10000000" if kind == "put" else "0")
    took = node.bench(*SMALL, "--rw", kind, *job, *paced)["operations"][kind]["latency_us"]
    p50, p99, p999 = (took[name] / 1000 for name in ("p50", "p99", "p99_9"))
    packed = node.metric("buckets_bodies_packed_total") - packed
    print(f"| {kind.upper()} | {highest / 2:,.0f} | {p50:.2f} | {p99:.1f} ({p99 / p50:.0f} times) | {p999:.1f} | {packed:,.0f} |")


def main() -> None:
    print("| 4 KiB | per second | p50, ms | p99 | p99.9 | bodies packed meanwhile |\n|---|---|---|---|---|---|")
    with running("--pack-after", "2s") as node:
        node.bench("--rw", "put", "--size", "4MiB", "--iodepth", "8", "--ops", "256", "--prefix", "large/")
        measure(node, "put")
        measure(node, "get", "--objects", "10000")


if __name__ == "__main__":
    main()
