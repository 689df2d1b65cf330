#!/usr/bin/env python3
"""Measures how much longer GETs take while a million objects expire, and how many expire per second.

    ./benches/expirations.py target/release [OBJECTS]

One node with two disks in memory, coded 1+1. Server and clients share two CPUs. The clients either send back to back, which takes all of
the CPU time, or at a quarter of that rate.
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
import urllib.request

OBJECTS = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
ROUNDS = 5
SECONDS = 1.5
# Each partition stores its clock 288 times a day, so much shorter days would disturb the clients by themselves.
DAY_SECONDS = 30
ENVIRONMENT = {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": "root-user", "BUCKETS_ROOT_SECRET_KEY": "root-user-secret-key"}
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
        with urllib.request.urlopen(f"http://{address}/metrics") as metrics:
            return int(re.search(r"^buckets_objects_expired_total (\d+)", metrics.read().decode(), re.MULTILINE)[1])

    def gets(*options):
        """The p99 of GETs in microseconds, GETs per second, and expirations per second."""
        before, began = expired(), time.monotonic()
        load = ("--rw", "get", "--size", "4KiB", "--iodepth", 4, "--warmup", "200ms", "--runtime", f"{SECONDS}s", "--prepare=no")
        found = bench(*load, *options)["operations"]["get"]
        return found["latency_us"]["p99"], found["per_second"], (expired() - before) / (time.monotonic() - began)

    def report(what, measured):
        p99, rate, expirations = map(statistics.median, zip(*measured, strict=True))
        print(f"{what}: p99 {p99:.0f} us, {rate:.0f} GETs and {expirations:.0f} expirations per second", flush=True)

    with tempfile.TemporaryDirectory(dir="/dev/shm") as home:
        disks = f"{home}/disk{{1...2}}"
        for disk in (1, 2):
            pathlib.Path(home, f"disk{disk}").mkdir()
        run(binaries / "bucketsctl", "format", "--disks", disks, "--ec", "1+1")
        command = ["taskset", "--cpu-list", "0,1", binaries / "bucketsd", "--disks", disks, "--cores", "2", "--listen", address]
        command += ["--cache", "256MiB", "--lifecycle-day", f"{DAY_SECONDS}s"]
        with open(f"{home}/log", "wb") as log:
            server = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        try:
            while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, f"http://{address}/ready"]).returncode:
                time.sleep(0.1)
            bench("--bucket", "due", "--rw", "head", "--objects", OBJECTS, "--size", "1KiB", "--iodepth", 32, "--runtime", "1s")
            # No object expires on the day on which it was written.
            next_day = (time.time() // DAY_SECONDS + 1) * DAY_SECONDS
            bench("--rw", "get", "--size", "4KiB", "--iodepth", 4, "--runtime", "1s")
            alone = [gets() for _ in range(ROUNDS)]
            report("back to back, alone", alone)
            pace = ("--rate", round(statistics.median(rate for _, rate, _ in alone) / 4))
            report("paced, alone", [gets(*pace) for _ in range(ROUNDS)])
            time.sleep(max(0, next_day - time.time()))
            rule = pathlib.Path(home, "rule")
            rule.write_text(RULE)
            run("curl", "--silent", "--show-error", "--fail", *SIGNED, "--upload-file", rule, f"http://{address}/due?lifecycle=")
            # Each partition finds its objects before the first one expires.
            while expired() < OBJECTS // 10:
                time.sleep(0.1)
            beside, paced = [], []
            while expired() < OBJECTS * 8 // 10:
                beside.append(gets())
                paced.append(gets(*pace))
            report("back to back, while objects expire", beside)
            report("paced, while objects expire", paced)
        finally:
            server.terminate()
            server.wait()


main()
