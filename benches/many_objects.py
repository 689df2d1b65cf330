#!/usr/bin/env python3
"""Measures how the cost of requests, the memory and the start after a crash grow with the number of objects on a node.

    ./benches/many_objects.py target/dist [DIRECTORY] [--objects 1e5 1e6 1e7] [--memory 1024] [--cache 256MiB] [--ec 1+1]

One node, whose disks are directories in DIRECTORY (default: here), is filled in steps with bodies of 64 bytes and scattered keys. Each object is a PUT
of its own. To make that fast, the server has all CPUs meanwhile, and the default code has only two voters. A disk needs about 300 bytes for each object.

After each step the server is killed. Requests are measured when all bodies are packed and all compactions have ended, with uniformly random keys. The
server then has CPU 0, and the clients have CPU 1. Scrubs are off. The memory includes memtables and logs, which are bounded, but vary by some tens
of megabytes: a figure for each object only says much from ten million objects on.
"""

import argparse
import collections
import contextlib
import os
import pathlib
import re
import socket
import statistics
import struct
import subprocess
import tempfile
import time

from comparison import memory, servers
from rebuild import ENVIRONMENT, Node, scrape

KEYS = ("--scatter", "--size", "64", "--prepare=no")
# If a request of the fill fails, so many are sent again.
SLICE_OBJECTS = 200_000
ATTEMPTS = 3
# The server is idle if nothing changes for so long. It looks for bodies to pack several times meanwhile.
SETTLE_SECONDS = 5
PACK_AFTER = "2s"
ROUNDS = 3
ROUND_SECONDS = 3
MEASURED_PUTS = 20_000
# Memory is measured with caches that even the first step fills.
SMALL_CACHE_BYTES = 8 << 20


class GrowingNode(Node):
    """A node that can be started again, with other options."""

    def __init__(self, binaries, home, coding, control_group):
        self.binaries, self.home = binaries, home
        self.program = servers.Setup(control_group=control_group).launcher(str(binaries / "bucketsd"), home)
        self.server, self.objects, self.seed = None, 0, 0
        disks = sum(map(int, coding.split("+")))
        self.disks = f"{home}/disk{{1...{disks}}}"
        for disk in range(1, disks + 1):
            (home / f"disk{disk}").mkdir()
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.address = f"127.0.0.1:{probe.getsockname()[1]}"
        self.endpoint = f"http://{self.address}"
        self.run("bucketsctl", "format", "--disks", self.disks, "--ec", coding)

    def restart(self, *options, all_cpus=False):
        """Returns the seconds from the kill to the first answer. That is a listing, which needs all partitions."""
        began = time.monotonic()
        self.kill()
        command = [self.program, "--disks", self.disks, "--listen", self.address, "--scrub-every", "never", *options]
        if not all_cpus:
            command = ["taskset", "--cpu-list", "0", *command, "--cores", "1"]
        with open(self.home / "log", "a") as log:
            self.server = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        user = f"{ENVIRONMENT['BUCKETS_ROOT_ACCESS_KEY']}:{ENVIRONMENT['BUCKETS_ROOT_SECRET_KEY']}"
        signed = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", user, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
        path = "/bucketsbench?max-keys=1" if self.objects else "/"
        while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, *signed, self.endpoint + path]).returncode:
            if self.server.poll() is not None:
                raise SystemExit((self.home / "log").read_text())
            time.sleep(0.05)
        return time.monotonic() - began

    def kill(self):
        if self.server:
            self.server.kill()
            self.server.wait()

    def put(self, count, clients):
        """Adds objects."""
        numbers = ("--first", str(self.objects), "--ops", str(count), "--objects", str(self.objects + count))
        for attempt in range(1, ATTEMPTS + 1):
            try:
                job = self.bench(*KEYS, "--rw", "put", *numbers, "--iodepth", str(clients))
                break
            except subprocess.CalledProcessError:
                if attempt == ATTEMPTS:
                    raise
        self.objects += count
        return job

    def read(self, operation):
        """For each request, the server's CPU time in microseconds and the bytes that it reads from the disks; and the rate."""
        # With the same seed, the same keys would be read again.
        self.seed += 1
        load = ("--iodepth", "32", "--runtime", f"{ROUND_SECONDS}s", "--warmup", "0s", "--seed", str(self.seed))
        job = self.bench(*KEYS, "--rw", operation, "--objects", str(self.objects), *load)
        (server,), count = job["servers"], job["operations"][operation]["count"]
        return server["cpu_us_per_operation"], server["storage_read_bytes"] / count, job["operations_per_second"]

    def warm_up(self, operation):
        """Reads until the caches get no better."""
        before, read = float("inf"), self.read(operation)[1]
        while 100 < read < 0.95 * before:
            before, read = read, self.read(operation)[1]

    def settle(self):
        """Waits until no body is packed and no table is written any more."""
        before = None
        while (now := self.progress()) != before:
            before = now
            time.sleep(SETTLE_SECONDS)

    def progress(self):
        packed = re.search(r"^buckets_bodies_packed_total (\d+)", scrape(self.endpoint), re.MULTILINE)[1]
        try:
            return packed, {table: table.stat().st_size for table in self.home.glob("disk*/.buckets.sys/groups/*/*.tbl")}
        except FileNotFoundError:
            return self.progress()

    def levels(self):
        """The number of tables in each level of the largest index. See docs/formats/index.md."""
        indexes = []
        for path in self.home.glob("disk1/.buckets.sys/groups/*/root-a"):
            payload = path.read_bytes()[32:]
            (count,) = struct.unpack_from("<Q", payload, 56)
            indexes.append(list(struct.iter_unpack("<16xI4xB7x", payload[64 : 64 + 32 * count])))
        largest = max(indexes, key=lambda tables: sum(pages for pages, _ in tables))
        return sorted(collections.Counter(level for _, level in largest).items())

    def resident_bytes(self):
        return int(pathlib.Path(f"/proc/{self.server.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class Report:
    """Prints figures, and compares them with those of the first step."""

    def __init__(self):
        self.first = {}

    def cpu(self, what, micros, remark=""):
        growth = micros / self.first.setdefault(what, micros) - 1
        print(f"  {what}: {micros:.1f} us of CPU ({growth:+.0%}){remark}", flush=True)

    def memory(self, resident, objects):
        first_resident, first_objects = self.first.setdefault("memory", (resident, objects))
        text = f"  memory beyond the caches: {resident / 1e6:.0f} MB, {resident / objects:.1f} bytes for each object"
        if objects > first_objects:
            text += f", {(resident - first_resident) / (objects - first_objects):.1f} for each one added since the first step"
        print(text, flush=True)


def fill(node, objects, cache, report):
    filling = (*cache, "--pack-after", PACK_AFTER)
    node.restart(*filling, all_cpus=True)
    added, began, cpu = objects - node.objects, time.monotonic(), node.cpu_seconds()
    while node.objects < objects:
        node.put(min(SLICE_OBJECTS, objects - node.objects), clients=256)
    print(f"{objects:,} objects, filled at {added / (time.monotonic() - began):,.0f} per second", flush=True)
    cpu = node.cpu_seconds() - cpu
    # The last PUT was answered a moment ago, so the logs have much that the tables do not.
    print(f"  first answer after kill -9: {node.restart(*filling, all_cpus=True):.1f} s", flush=True)
    cpu -= node.cpu_seconds()
    node.settle()
    report.cpu("PUT of the fill, with all packing and compactions", (cpu + node.cpu_seconds()) / added * 1e6)
    print("  tables of the largest index:", ", ".join(f"{count} in level {level}" for level, count in node.levels()) or "none", flush=True)


def measure(node, cache, report):
    node.restart("--cache", str(SMALL_CACHE_BYTES))
    for operation in ("list", "get"):
        node.read(operation)
    report.memory(node.resident_bytes() - SMALL_CACHE_BYTES, node.objects)
    node.restart(*cache)
    for operation in ("get", "head", "list"):
        node.warm_up(operation)
        micros, read, rate = map(statistics.median, zip(*(node.read(operation) for _ in range(ROUNDS)), strict=True))
        report.cpu(operation.upper(), micros, f", {read / 1024:.1f} KiB from the disks, {rate:,.0f} per second")
    job = node.put(MEASURED_PUTS, clients=32)
    report.cpu("PUT", job["servers"][0]["cpu_us_per_operation"], f", {job['operations_per_second']:,.0f} per second")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default=".")
    parser.add_argument("--objects", nargs="+", type=lambda text: int(float(text)), default=[10**5, 10**6, 10**7], help="at each step")
    parser.add_argument("--memory", type=int, metavar="MIB", help="of the server, page cache included; needs the right to create a control group")
    parser.add_argument("--cache", help="of the server; by default, its caches follow the available memory")
    parser.add_argument("--ec", default="1+1", help="the erasure code, and so the number of disks")
    arguments = parser.parse_args()
    steps = arguments.objects
    if any(after <= before + MEASURED_PUTS for before, after in zip(steps, steps[1:], strict=False)):
        parser.error(f"each step must add more than {MEASURED_PUTS} objects")
    cache = ("--cache", arguments.cache) if arguments.cache else ()
    limit = memory.limited(arguments.memory) if arguments.memory else contextlib.nullcontext()
    with limit as control_group, tempfile.TemporaryDirectory(dir=arguments.directory) as home:
        node, report = GrowingNode(arguments.binaries.absolute(), pathlib.Path(home).absolute(), arguments.ec, control_group), Report()
        try:
            for objects in steps:
                fill(node, objects, cache, report)
                measure(node, cache, report)
        finally:
            node.kill()


if __name__ == "__main__":
    try:
        main()
    except memory.NotAllowed as error:
        raise SystemExit(str(error)) from None
