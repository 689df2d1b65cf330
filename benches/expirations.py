#!/usr/bin/env python3
"""Measures how much longer GETs take while a million objects expire, and how many expire per second.

    ./benches/expirations.py target/dist [OBJECTS]

One node with two disks in memory, coded 1+1. Server and clients share two CPUs. 32 or 4 clients send back to back, which takes all of the
CPU time, or 4 at a quarter of their rate.

Loops with the lowest priority keep both CPUs awake. A busy host can take milliseconds to wake a virtual CPU, which would hide what the server does.
"""

import json
import os
import pathlib
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time

from rebuild import ENVIRONMENT, scrape

OBJECTS = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
ROUNDS = 5
SECONDS = 1
# The server is idle if it takes less of a CPU.
IDLE_SHARE = 0.1
# Each partition stores its clock 288 times a day, so much shorter days would disturb the clients by themselves.
DAY_SECONDS = 30
KEEP_AWAKE = (sys.executable, "-c", "import os\nwhile True: os.sched_yield()")
SIGNED = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "root-user:root-user-secret-key", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
RULE = """<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>
<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>"""


def main():
    binaries = pathlib.Path(sys.argv[1])
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"

    def run(*command):
        command = ["taskset", "--cpu-list", "0,1", *map(str, command)]
        return subprocess.run(command, env=ENVIRONMENT, check=True, stdout=subprocess.PIPE, text=True).stdout

    def bench(*options):
        return json.loads(run(binaries / "bucketsbench", "--endpoint", f"http://{address}", "--json", *options))["jobs"][0]

    def expired():
        return int(re.search(r"^buckets_objects_expired_total (\d+)", scrape(f"http://{address}"), re.MULTILINE)[1])

    def gets(*options):
        """The p99 of GETs in microseconds, GETs per second, and expirations per second."""
        before, began = expired(), time.monotonic()
        load = ("--rw", "get", "--size", "4KiB", "--warmup", "200ms", "--runtime", f"{SECONDS}s", "--prepare=no")
        found = bench(*load, *options)["operations"]["get"]
        return found["latency_us"]["p99"], found["per_second"], (expired() - before) / (time.monotonic() - began)

    def medians(measured):
        return [statistics.median(values) for values in zip(*measured, strict=True)]

    def cpu_seconds():
        fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def settle():
        """Waits for packing and compactions, which would make the p99 of the clients alone look worse."""
        before = -1
        while (now := cpu_seconds()) - before > IDLE_SHARE:
            before = now
            time.sleep(1)

    with tempfile.TemporaryDirectory(dir="/dev/shm") as home:
        disks = f"{home}/disk{{1...2}}"
        for disk in (1, 2):
            pathlib.Path(home, f"disk{disk}").mkdir()
        run(binaries / "bucketsctl", "format", "--disks", disks, "--ec", "1+1")
        command = ["taskset", "--cpu-list", "0,1", binaries / "bucketsd", "--disks", disks, "--cores", "2", "--listen", address]
        command += ["--cache", "256MiB", "--lifecycle-day", f"{DAY_SECONDS}s"]
        with open(f"{home}/log", "wb") as log:
            server = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        awake = [subprocess.Popen(["chrt", "--idle", "0", "taskset", "--cpu-list", cpu, *KEEP_AWAKE]) for cpu in "01"]
        try:
            while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, f"http://{address}/ready"]).returncode:
                time.sleep(0.1)
            bench("--bucket", "due", "--rw", "head", "--objects", OBJECTS, "--size", "1KiB", "--iodepth", 128, "--runtime", "1s")
            # No object expires on the day on which it was written.
            next_day = (time.time() // DAY_SECONDS + 1) * DAY_SECONDS
            bench("--rw", "get", "--size", "4KiB", "--iodepth", 4, "--runtime", "1s")
            settle()
            loads = {"32 clients": ("--iodepth", 32), "4 clients": ("--iodepth", 4)}
            loads["4 paced clients"] = ("--iodepth", 4, "--rate", round(gets("--iodepth", 4)[1] / 4))
            alone = [[gets(*load) for load in loads.values()] for _ in range(ROUNDS)]
            time.sleep(max(0, next_day - time.time()))
            rule = pathlib.Path(home, "rule")
            rule.write_text(RULE)
            run("curl", "--silent", "--show-error", "--fail", *SIGNED, "--upload-file", rule, f"http://{address}/due?lifecycle=")
            # Each partition finds its objects before the first one expires.
            while expired() < OBJECTS // 10:
                time.sleep(0.1)
            beside = []
            while expired() < OBJECTS * 8 // 10:
                beside.append([gets(*load) for load in loads.values()])
            for at, name in enumerate(loads):
                (p99, rate, _), (p99_beside, rate_beside, expirations) = (medians(row[at] for row in rows) for rows in (alone, beside))
                print(f"{name}: alone {rate:,.0f} GETs per second, p99 {p99:.0f} us; beside {expirations:,.0f} expirations per second", end=" ")
                print(f"{rate_beside:,.0f}, p99 {p99_beside:.0f} us, {p99_beside / p99:.2f} times")
        finally:
            for loop in awake:
                loop.kill()
            server.terminate()
            server.wait()


main()
