#!/usr/bin/env python3
"""Measures how fast a replaced disk is rebuilt, what bounds that, and how much longer clients wait meanwhile.

    ./benches/rebuild.py target/dist [DIRECTORY]

One node with four disks, which are directories in DIRECTORY (default: here), coded 2+2. The server has CPU 0 and the clients have CPU 1.
"""

import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tools/tests/e2e"))
import metrics_token

ENVIRONMENT = {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": "root-user", "BUCKETS_ROOT_SECRET_KEY": "root-user-secret-key"}
FILL_SECONDS = 15
LOAD = ("--rw", "mixed", "--size", "64KiB", "--iodepth", "4", "--runtime", "8s")


def scrape(endpoint: str) -> str:
    """The metrics of a node that has the root keys of ENVIRONMENT."""
    return metrics_token.scrape(endpoint, ENVIRONMENT["BUCKETS_ROOT_ACCESS_KEY"], ENVIRONMENT["BUCKETS_ROOT_SECRET_KEY"])


class Node:
    def __init__(self, binaries, home, *options, coding="2+2", formatting=(), cores=1):
        self.binaries, self.home = binaries, pathlib.Path(home)
        count = sum(map(int, coding.split("+")))
        self.disks = f"{home}/disk{{1...{count}}}"
        for disk in range(1, count + 1):
            (self.home / f"disk{disk}").mkdir()
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{probe.getsockname()[1]}"
        self.endpoint = f"http://{address}"
        self.run("bucketsctl", "format", "--disks", self.disks, "--ec", coding, *formatting)
        command = ["taskset", "--cpu-list", f"0-{cores - 1}", binaries / "bucketsd", "--disks", self.disks, "--cores", str(cores)]
        command += ["--listen", address, *options]
        with open(self.home / "log", "w") as log:
            self.server = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, self.endpoint + "/ready"]).returncode:
            time.sleep(0.1)

    def run(self, program, *arguments, may_fail=False, environment=ENVIRONMENT):
        command = ["taskset", "--cpu-list", "1", self.binaries / program, *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True)
        if done.returncode and not may_fail:
            print(done.stdout, done.stderr, file=sys.stderr)
            done.check_returncode()
        return done.stdout

    def bench(self, *arguments, node=None, environment=ENVIRONMENT):
        """Measures this node, or another one with the client of this one."""
        node = node or self
        target = ("--endpoint", node.endpoint, "--server-pid", str(node.server.pid))
        return json.loads(self.run("bucketsbench", *target, "--json", *arguments, environment=environment))["jobs"][0]

    def send(self, method, path, document=""):
        """A signed request of root."""
        user = f"{ENVIRONMENT['BUCKETS_ROOT_ACCESS_KEY']}:{ENVIRONMENT['BUCKETS_ROOT_SECRET_KEY']}"
        signed = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", user, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
        command = ["curl", "--silent", "--show-error", "--fail-with-body", *signed, "--request", method, "--data-binary", document]
        subprocess.run([*command, self.endpoint + path], check=True)

    def stop(self):
        self.server.terminate()
        self.server.wait()

    def control(self, *arguments):
        return self.run("bucketsctl", *arguments, "--endpoint", self.endpoint)

    def cpu_seconds(self):
        fields = pathlib.Path(f"/proc/{self.server.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def disks_allow(self):
        """How many bytes per second could be rebuilt if only the disks mattered: for each chunk that is written, two are read."""
        disks = json.loads(self.control("speedtest", "--json", "--seconds", "1"))["disks"]
        read, written = (sum(disk[rate] for disk in disks) for rate in ("readPerSecond", "writtenPerSecond"))
        return 1 / (2 / read + 1 / written)

    def info(self):
        # It also fails while objects miss chunks.
        return json.loads(self.run("bucketsctl", "info", "--json", "--endpoint", self.endpoint, may_fail=True))

    def metric(self, name):
        """The sum of all series of a metric."""
        samples = [line.rsplit(" ", 1) for line in scrape(self.endpoint).splitlines() if not line.startswith("#")]
        return sum(float(value) for series, value in samples if series.partition("{")[0] == name)

    def repairs(self):
        return self.info()["repairs"]

    def lose_disk(self):
        """Empties a disk and replaces it. Returns once chunks are rebuilt."""
        repaired = self.repairs()["bytesRepaired"]
        lost = self.home / "disk3"
        shutil.rmtree(lost)
        lost.mkdir()
        self.control("disk", "replace", "--disks", self.disks, lost)
        while self.repairs()["bytesRepaired"] == repaired:
            time.sleep(0.1)


def show(when, job):
    waits = ", ".join(f"{name} {job['operations'][name]['latency_us']['p99'] / 1000:.1f} ms" for name in ("put", "get"))
    print(f"p99 {when}: {waits}", flush=True)


def main():
    binaries = pathlib.Path(sys.argv[1]).absolute()
    with tempfile.TemporaryDirectory(dir=sys.argv[2] if len(sys.argv) > 2 else ".") as home:
        node = Node(binaries, pathlib.Path(home).absolute())
        try:
            filled = node.bench("--rw", "put", "--size", "4MiB", "--iodepth", "8", "--runtime", f"{FILL_SECONDS}s")
            print(f"clients write {filled['operations']['put']['mb_per_second']:.0f} MB/s")
            show("before", node.bench(*LOAD))
            for when, load in (("with clients", True), ("without clients", False)):
                node.lose_disk()
                began, first, cpu = time.monotonic(), node.repairs()["bytesRepaired"], node.cpu_seconds()
                if load:
                    show("during the rebuild", node.bench(*LOAD))
                else:
                    time.sleep(4)
                seconds = time.monotonic() - began
                rate, cpu = (node.repairs()["bytesRepaired"] - first) / seconds / 1e6, (node.cpu_seconds() - cpu) / seconds
                print(f"a disk is rebuilt {when}: {rate:.0f} MB/s, with {cpu:.0%} of the server's CPU", flush=True)
                while node.repairs()["partsToRepair"] or node.info()["moves"]:
                    time.sleep(1)
            allowed = node.disks_allow() / 1e6
            bounds = "CPU" if cpu > rate / allowed else "disks"
            share = max(cpu, rate / allowed)
            print(f"the disks would allow {allowed:.0f} MB/s; without clients the rebuild reaches {share:.0%} of its bound, the {bounds}")
        finally:
            node.stop()


if __name__ == "__main__":
    main()
