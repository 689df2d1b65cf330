#!/usr/bin/env python3
"""Measures how much longer GETs take while a million objects expire, and how many expire per second.

    ./benches/expirations.py target/release

One node with two disks in memory, coded 1+1. Server and clients share two CPUs.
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

OBJECTS = 1_000_000
ROUNDS = 5
SECONDS = 3
ENVIRONMENT = {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": "root-user", "BUCKETS_ROOT_SECRET_KEY": "root-user-secret-key"}
SIGNED = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "root-user:root-user-secret-key", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
RULE = """<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>
<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"""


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

    def gets():
        """The p99 of GETs in microseconds, GETs per second, and expirations per second."""
        before, began = expired(), time.monotonic()
        found = bench("--rw", "get", "--size", "4KiB", "--iodepth", 4, "--runtime", f"{SECONDS}s", "--prepare=no")["operations"]["get"]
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
        command += ["--cache", "256MiB", "--lifecycle-day", "1s"]
        with open(f"{home}/log", "wb") as log:
            server = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        try:
            while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, f"http://{address}/ready"]).returncode:
                time.sleep(0.1)
            bench("--bucket", "due", "--rw", "head", "--objects", OBJECTS, "--size", "1KiB", "--iodepth", 32, "--runtime", "1s")
            bench("--rw", "get", "--size", "4KiB", "--iodepth", 4, "--runtime", "1s")
            report("alone", [gets() for _ in range(ROUNDS)])
            rule = pathlib.Path(home, "rule")
            rule.write_text(RULE)
            run("curl", "--silent", "--show-error", "--fail", *SIGNED, "--upload-file", rule, f"http://{address}/due?lifecycle=")
            # Each partition finds its objects before the first one expires.
            while expired() < OBJECTS // 10:
                time.sleep(0.1)
            beside = []
            while expired() < OBJECTS * 8 // 10:
                beside.append(gets())
            report("while objects expire", beside)
        finally:
            server.terminate()
            server.wait()


main()
