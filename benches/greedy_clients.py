#!/usr/bin/env python3
"""Measures how much longer a client with one request at a time waits beside 256 greedy connections of another user, and what is
left for these. The client sends without a pause or at a fixed rate. In a third case, the greedy user has a limit, and ignores
SlowDown. That takes less than two minutes.

    sudo ./benches/greedy_clients.py target/dist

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
SECONDS = 1
GREEDY_LOAD = "--rw get --size 4KiB"
# The first one prepares the objects for the greedy user, too. After PUTs the server goes on working on their objects.
QUIET_LOADS = (GREEDY_LOAD, "--rw get --size 1MiB --objects 64 --prefix large/", "--rw put --size 4KiB --prefix new/")
# Options of the quiet client, and the limit of the greedy user.
CASES = (("", "--unlimited"), ("--rate 500", "--unlimited"), ("", "--requests 100"))
QUIET = ("root-user", "root-user-secret-key")
GREEDY = ("greedy-user", "greedy-user-secret-key")


def environment(user):
    access_key, secret_key = user
    return {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": access_key, "BUCKETS_ROOT_SECRET_KEY": secret_key}


def start(command, cpu, user, **options):
    return subprocess.Popen(["taskset", "--cpu-list", str(cpu), *map(str, command)], env=environment(user), **options)


def operations(client):
    output, _ = client.communicate()
    return json.loads(output)["jobs"][0]["operations"].values()


def p99(client):
    [operation] = operations(client)
    return operation["latency_us"]["p99"]


def rate(client):
    return sum(operation["per_second"] for operation in operations(client))


def measure(binaries):
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{probe.getsockname()[1]}"

    def load(options, user, connections, prepare=False):
        priority = ("chrt", "--rr", 20) if user == QUIET else ()
        command = [*priority, binaries / "bucketsbench", "--endpoint", endpoint, "--json", *options.split()]
        command += ["--iodepth", connections, "--warmup", "300ms", "--runtime", f"{SECONDS}s", f"--prepare={str(prepare).lower()}"]
        return start(command, 1, user, stdout=subprocess.PIPE, text=True)

    def alone_and_beside(options):
        alone = p99(load(options, QUIET, 1))
        # Both measure at the same time.
        quiet, greedy = load(options, QUIET, 1), load(GREEDY_LOAD, GREEDY, 256)
        return alone, p99(quiet), rate(greedy)

    with tempfile.TemporaryDirectory(dir="/dev/shm") as data:
        for disk in range(1, 5):
            pathlib.Path(data, f"disk{disk}").mkdir()
        disks = ("--disks", data + "/disk{1...4}")
        subprocess.run([binaries / "bucketsctl", "format", *disks, "--ec", "2+2"], check=True, stdout=subprocess.DEVNULL)
        command = [binaries / "bucketsd", *disks, "--cores", 1]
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
                    load(options, QUIET, 16, prepare=True).communicate()
                if options == GREEDY_LOAD:
                    alone = statistics.median(rate(load(GREEDY_LOAD, GREEDY, 256)) for _ in range(ROUNDS))
                    print(f"the greedy user alone gets {alone:.0f} per second", flush=True)
                for pace, limit in CASES:
                    command = [binaries / "bucketsctl", "user", "limit", GREEDY[0], *limit.split(), "--endpoint", endpoint]
                    subprocess.run(command, env=environment(QUIET), check=True, stdout=subprocess.DEVNULL)
                    quiet_load = f"{options} {pace}".strip()
                    rounds = [alone_and_beside(quiet_load) for _ in range(ROUNDS)]
                    alone, beside, greedy_rate = map(statistics.median, zip(*rounds, strict=True))
                    print(
                        f"{quiet_load}: p99 {alone:.0f} us alone, {beside:.0f} us ({beside / alone:.2f} times) "
                        f"beside the greedy user ({limit}), who gets {greedy_rate:.0f} per second",
                        flush=True,
                    )
        finally:
            server.terminate()
            server.wait()


measure(pathlib.Path(sys.argv[1]))
