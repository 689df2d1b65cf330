#!/usr/bin/env python3
"""Measures `bucketsctl backup` to a folder, beside `rclone copy` of the same bucket.

    ./benches/backups.py target/release [DIRECTORY] [--objects 1e5 1e6] [--size 1KiB] [--rclone-objects-max 1e6]

One node with one folder in DIRECTORY (default: here) is filled in steps, under scattered keys. After each step, both programs copy all
of it to an empty folder, and the time includes a flush of that file system. Then one object of 1 MiB is added, and the backup runs again.
"""

import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import time

from rebuild import ENVIRONMENT, scrape

BUCKET = "bucketsbench"
SLICE_OBJECTS = 200_000


@dataclasses.dataclass
class Cost:
    seconds: float
    cpu_seconds: float
    server_cpu_seconds: float
    requests: int
    memory_bytes: int
    output: str

    def __str__(self) -> str:
        cpu = f"CPU {self.cpu_seconds:.1f} s and {self.server_cpu_seconds:.1f} s of the server"
        return f"{self.seconds:.1f} s, {cpu}, {self.requests:,} requests, {self.memory_bytes >> 20} MiB of memory"


class Node:
    def __init__(self, binaries: pathlib.Path, home: pathlib.Path) -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{probe.getsockname()[1]}"
        self.binaries, self.endpoint, self.objects = binaries, f"http://{address}", 0
        keys = ENVIRONMENT["BUCKETS_ROOT_ACCESS_KEY"], ENVIRONMENT["BUCKETS_ROOT_SECRET_KEY"]
        remote = {"TYPE": "s3", "PROVIDER": "Minio", "ENDPOINT": self.endpoint, "ACCESS_KEY_ID": keys[0], "SECRET_ACCESS_KEY": keys[1]}
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home), "BUCKETS_ENDPOINT": self.endpoint}
        self.environment |= {"BUCKETS_ROOT_ACCESS_KEY": keys[0], "BUCKETS_ROOT_SECRET_KEY": keys[1]}
        self.environment |= {f"RCLONE_CONFIG_SOURCE_{name}": value for name, value in remote.items()}
        (home / "data").mkdir()
        self.run(binaries / "bucketsctl", "format", "--disks", home / "data", "--ec", "1+0")
        command = [str(binaries / "bucketsd"), "--disks", str(home / "data"), "--listen", address, "--scrub-every", "never"]
        with open(home / "log", "w") as log:
            self.server = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)
        while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, self.endpoint + "/ready"]).returncode:
            if self.server.poll() is not None:
                raise SystemExit((home / "log").read_text())
            time.sleep(0.1)

    def run(self, *command: object) -> None:
        subprocess.run(list(map(str, command)), env=self.environment, stdout=subprocess.DEVNULL, check=True)

    def put(self, count: int, size: str) -> None:
        numbers = ("--first", self.objects, "--ops", count, "--objects", self.objects + count)
        load = ("--rw", "put", "--scatter", "--prepare=no", "--size", size, "--iodepth", 256)
        self.run(self.binaries / "bucketsbench", "--endpoint", self.endpoint, *load, *numbers)
        self.objects += count

    def cpu_seconds(self) -> float:
        fields = pathlib.Path(f"/proc/{self.server.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def requests(self) -> int:
        lines = scrape(self.endpoint).splitlines()
        return sum(int(float(line.split()[-1])) for line in lines if line.startswith("s3_requests_total{"))

    def settle(self) -> None:
        """Waits until bodies are packed and indexes compacted."""
        before = -1.0
        while (now := self.cpu_seconds()) - before > 0.2:
            before = now
            time.sleep(3)

    def measure(self, target: pathlib.Path, *command: object) -> Cost:
        began, server_cpu, requests = time.monotonic(), self.cpu_seconds(), self.requests()
        with tempfile.TemporaryFile("w+") as output:
            process = subprocess.Popen(list(map(str, command)), env=self.environment, stdout=output)
            _, status, usage = os.wait4(process.pid, 0)
            if status:
                raise SystemExit(f"{command[0]} has failed")
            self.run("sync", "--file-system", target)
            output.seek(0)
            cpu = usage.ru_utime + usage.ru_stime, self.cpu_seconds() - server_cpu
            return Cost(time.monotonic() - began, *cpu, self.requests() - requests, usage.ru_maxrss << 10, output.read())


def compare(node: Node, home: pathlib.Path, with_rclone: bool) -> None:
    target, passphrase = home / "target", home / "passphrase"
    passphrase.write_text("a passphrase for a benchmark\n")
    backup = (node.binaries / "bucketsctl", "backup", target, "--passphrase-file", passphrase, "--init", "--json")
    print(f"{node.objects:,} objects", flush=True)
    for name in ("the first backup", "after one new object"):
        if name != "the first backup":
            node.put(1, "1MiB")
        cost = node.measure(target, *backup)
        print(f"  {name}: {cost}, {json.loads(cost.output)['bytesWritten'] / 2**20:.1f} MiB written", flush=True)
    shutil.rmtree(target)
    if with_rclone:
        print(f"  rclone: {node.measure(target, 'rclone', '--quiet', 'copy', f'source:{BUCKET}', target)}", flush=True)
        shutil.rmtree(target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default=".")
    parser.add_argument("--objects", type=float, nargs="+", default=[1e5, 1e6])
    parser.add_argument("--size", default="1KiB")
    parser.add_argument("--rclone-objects-max", type=float, default=1e6)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.directory) as directory:
        home = pathlib.Path(directory).resolve()
        node = Node(options.binaries.resolve(), home)
        try:
            for objects in map(int, options.objects):
                while node.objects < objects:
                    node.put(min(SLICE_OBJECTS, objects - node.objects), options.size)
                node.settle()
                compare(node, home, objects <= options.rclone_objects_max)
        finally:
            node.server.terminate()
            node.server.wait()


if __name__ == "__main__":
    main()
