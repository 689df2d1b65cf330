#!/usr/bin/env python3
"""Measures how much longer a client with one request at a time waits beside 256 greedy connections of another user: with the
defaults, with a fixed limit for that user, and with the lowest adaptive limit. The greedy connections ignore SlowDown.

    sudo ./benches/greedy_clients.py target/release

The server has CPU 0, and the clients share CPU 1. There the quiet client has a real-time priority: the greedy ones must not take
the CPU with which it measures.
"""

import json
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time

ROUNDS = 3
SECONDS = 2
LIMIT = ("--requests", "100")
UNLIMITED = ("--unlimited",)
GREEDY_LOAD = "--rw get --size 4KiB"
# The first one prepares the objects for the greedy user, too. After PUTs the server goes on working on their objects.
QUIET_LOADS = (GREEDY_LOAD, "--rw get --size 1MiB --objects 64", "--rw put --size 4KiB")
QUIET = ("root-user", "root-user-secret-key")
GREEDY = ("greedy-user", "greedy-user-secret-key")


def environment(user):
    access_key, secret_key = user
    return {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": access_key, "BUCKETS_ROOT_SECRET_KEY": secret_key}


def start(command, cpu, user, **options):
    return subprocess.Popen(["taskset", "--cpu-list", str(cpu), *map(str, command)], env=environment(user), **options)


def measure(binaries, percent_min, limits):
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{probe.getsockname()[1]}"

    def load(options, user, connections, seconds, prepare=False):
        priority = ("chrt", "--rr", 20) if user == QUIET else ()
        command = [*priority, binaries / "bucketsbench", "--endpoint", endpoint, "--json", *options.split()]
        command += ["--iodepth", connections, "--runtime", f"{seconds}s", f"--prepare={str(prepare).lower()}"]
        return start(command, 1, user, stdout=subprocess.PIPE, text=True)

    def p99(client):
        output, _ = client.communicate()
        [operation] = json.loads(output)["jobs"][0]["operations"].values()
        return operation["latency_us"]["p99"]

    def alone_and_beside(options):
        alone = p99(load(options, QUIET, 1, SECONDS))
        greedy = load(f"{GREEDY_LOAD} --warmup 0s", GREEDY, 256, SECONDS + 4)
        time.sleep(1)
        # The adaptive limit takes up to a second to fall.
        beside = p99(load(f"{options} --warmup 2s", QUIET, 1, SECONDS))
        greedy.communicate()
        return alone, beside

    with tempfile.TemporaryDirectory(dir="/dev/shm") as data:
        config = pathlib.Path(data, "node.toml")
        config.write_text(f"[limits]\nbusy_caller_percent_min = {percent_min}\n")
        for disk in range(1, 5):
            pathlib.Path(data, f"disk{disk}").mkdir()
        disks = ("--disks", data + "/disk{1...4}")
        subprocess.run([binaries / "bucketsctl", "format", *disks, "--ec", "2+2"], check=True, stdout=subprocess.DEVNULL)
        command = [binaries / "bucketsd", "--config", config, *disks, "--cores", 1]
        command += ["--listen", endpoint.removeprefix("http://")]
        with open(data + "/log", "wb") as log:
            # With a real-time priority, its core would keep the kernel's workers for its writes waiting for 100 ms at a time.
            server = start(command, 0, QUIET, stdout=log, stderr=log)
        try:
            time.sleep(3)
            add = [binaries / "bucketsctl", "user", "add", GREEDY[0], "--policy", "readwrite", "--secret-stdin", "--endpoint", endpoint]
            subprocess.run(add, env=environment(QUIET), input=GREEDY[1] + "\n", text=True, check=True, stdout=subprocess.DEVNULL)
            for options in QUIET_LOADS:
                if "get" in options:
                    load(options, QUIET, 16, 1, prepare=True).communicate()
                for limit in limits:
                    command = [binaries / "bucketsctl", "user", "limit", GREEDY[0], *limit, "--endpoint", endpoint]
                    subprocess.run(command, env=environment(QUIET), check=True, stdout=subprocess.DEVNULL)
                    pairs = [alone_and_beside(options) for _ in range(ROUNDS)]
                    alone, beside = map(statistics.median, zip(*pairs, strict=True))
                    case = f"{options}, at least {percent_min} %, {' '.join(limit)}"
                    print(f"{case}: p99 {alone:.0f} us alone, {beside:.0f} us beside the greedy user", flush=True)
        finally:
            server.terminate()
            server.wait()


measure(pathlib.Path(sys.argv[1]), 80, (UNLIMITED, LIMIT))
measure(pathlib.Path(sys.argv[1]), 1, (UNLIMITED,))
