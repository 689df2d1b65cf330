#!/usr/bin/env python3
"""Measures how fast two cores rebuild a disk, idle and beside clients, move data to a new set and change the erasure code.

    ./benches/background_rates.py target/dist [DIRECTORY] [SMALL_OBJECTS] [--short 2+2|3+1] [--clients N]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2, with 3 GiB in objects of 16 MiB. With
SMALL_OBJECTS, it has so many packed objects of 4 KiB instead. The rebuild is measured again with 3+1, where the next failure would lose
data. The short form takes about a minute: it has 2 GiB, and measures only the rebuilds of one code.
"""

import argparse
import pathlib
import re
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from rebuild import Node, scrape

REPAIRED, RECODED = "buckets_bytes_repaired_total", "buckets_bytes_recoded_total"
CLIENTS = ("--rw", "mixed", "--mix", "get=70,put=30", "--size", "64KiB", "--objects", "500", "--prefix", "clients/")
# Work has ended when its counter has not changed for so many seconds.
QUIET_SECONDS = 4
# Clients do not write exactly as much to each disk.
NOISE_BYTES = 1 << 20


class Rate(NamedTuple):
    bytes_per_second: float
    cpu_seconds_per_gb: float
    seconds: float


def rebuilt_bytes(node: Any) -> float:
    """What the replaced disk has got more than the others, which clients write to as well. REPAIRED counts only whole parts."""
    series = re.findall(r'^buckets_disk_block_write_bytes_total\{.*/disk(\d)".* (\d+)$', scrape(node.endpoint), re.MULTILINE)
    written = {disk: int(value) for disk, value in series}
    return written.pop("3") - sum(written.values()) / len(written)


def rate(node: Any, progress: Callable[[Any], float], seconds_max: float = float("inf"), interval: float = 1) -> Rate:
    """Leaves out the end of the work, and its start if enough samples remain: a disk of real size takes hours.

    Looks rarely, because background work slows down for a moment after each request.
    """
    before = progress(node)
    deadline = time.monotonic() + 60
    while (done := progress(node)) == before and time.monotonic() < deadline:
        time.sleep(0.1)
    samples = [(done, time.monotonic(), node.cpu_seconds())]
    while time.monotonic() < min(samples[0][1] + seconds_max, samples[-1][1] + QUIET_SECONDS):
        time.sleep(interval)
        if (done := progress(node)) > samples[-1][0] + NOISE_BYTES:
            samples.append((done, time.monotonic(), node.cpu_seconds()))
    if len(samples) < 3:
        return Rate(float("nan"), float("nan"), 0)
    if len(samples) > 4:
        del samples[0]
    done, seconds, cpu = (last - first for first, last in zip(samples[0], samples[-2], strict=True))
    return Rate(done / seconds, cpu / done * 1e9, seconds)


def show(name: str, measured: Rate, remark: str = "") -> None:
    figures = f"{measured.bytes_per_second / 1e6:,.0f} | {measured.cpu_seconds_per_gb:.1f} | {remark}"
    print(f"| {name} | {figures if measured.seconds else '| | too few samples'} |", flush=True)


def settle(node: Any) -> None:
    while (info := node.info())["repairs"]["partsToRepair"] or info["moves"] or info["recoded"]:
        time.sleep(0.5)


def requests_per_second(node: Any, clients: int, seconds: int) -> float:
    job = node.bench(*CLIENTS, "--iodepth", str(clients), "--prepare=no", "--runtime", f"{seconds}s", "--warmup", "0s")
    return float(sum(operation["per_second"] for operation in job["operations"].values()))


def rebuild(node: Any, name: str, goal: float, clients: int, seconds: int) -> Rate:
    """Returns the idle rate."""
    node.lose_disk()
    idle = rate(node, rebuilt_bytes)
    show(f"rebuild, {name}: chunks written", idle)
    settle(node)
    alone = requests_per_second(node, clients, seconds)
    node.lose_disk()
    with ThreadPoolExecutor() as pool:
        load = pool.submit(requests_per_second, node, clients, seconds)
        # Only the time counts in which the clients surely run.
        time.sleep(0.3)
        beside = rate(node, rebuilt_bytes, seconds - 0.5, interval=0.2)
    kept = f"{beside.bytes_per_second / idle.bytes_per_second:.0%} of the idle rate (goal: {goal:.0%})"
    show(f"the same beside {clients} clients, with their CPU time", beside, f"{kept}; clients keep {load.result() / alone:.0%} of theirs")
    settle(node)
    return idle


def fill(node: Any, small_objects: int | None, is_short: bool) -> None:
    if small_objects:
        node.bench("--rw", "put", "--size", "4KiB", "--iodepth", "128", "--ops", str(small_objects))
        while node.metric("buckets_bodies_packed_total") < 0.99 * small_objects:
            time.sleep(1)
    else:
        node.bench("--rw", "put", "--size", "16MiB", "--iodepth", "8", "--ops", "128" if is_short else "192")
    node.bench(*CLIENTS, "--runtime", "1s", "--warmup", "0s")


def add_set(node: Any) -> None:
    for disk in range(5, 9):
        (node.home / f"disk{disk}").mkdir()
    node.control("set", "add", f"{node.home}/disk{{5...8}}", "--disks", node.disks)


def measure(node: Any, options: argparse.Namespace) -> None:
    seconds = 3 if options.short else 5
    fill(node, options.small_objects, bool(options.short))
    print("| | MB/s | CPU seconds for each GB | |\n|---|---|---|---|")
    if options.short != "3+1":
        idle = rebuild(node, "2+2", 0.25, options.clients, seconds)
        allowed = node.disks_allow()
        reached = f"the idle rebuild reaches {idle.bytes_per_second / allowed:.0%} (goal: 80%)"
        print(f"| what the disks allow for that | {allowed / 1e6:,.0f} | | {reached} |", flush=True)
    if not options.short:
        node.control("set", "recode", "3+1")
        show("recode to 3+1: bodies", rate(node, lambda node: node.metric(RECODED)))
        settle(node)
    if options.short != "2+2":
        rebuild(node, "3+1, no redundancy left", 0.5, options.clients, seconds)
    if not options.short:
        add_set(node)
        show("move to a new set: chunks written", rate(node, lambda node: node.metric(REPAIRED)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default=".")
    parser.add_argument("small_objects", nargs="?", type=int)
    parser.add_argument("--short", choices=("2+2", "3+1"))
    parser.add_argument("--clients", type=int, default=16)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.directory) as home:
        settings = ("--pack-after", "1s", "--scrub-every", "never")
        node = Node(options.binaries.absolute(), pathlib.Path(home).absolute(), *settings, coding=options.short or "2+2", cores=2)
        try:
            measure(node, options)
        finally:
            node.stop()


if __name__ == "__main__":
    main()
