#!/usr/bin/env python3
"""Compares io_uring, epoll and MinIO in the jobs of node.ini.

    ./benches/backends.py target/release [--minio PROGRAM] [--also OTHER/BUILD] [--jobs 'put 4KiB']

Each server has four directories, coded 2+2, and shares all CPUs with the client. They do each job in turns, so that other load affects all.
Prints the medians of the requests per second, and of the server's CPU time for one.
"""

import argparse
import configparser
import contextlib
import json
import os
import pathlib
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

ACCESS_KEY, SECRET_KEY = "root-user", "root-user-secret-key"
ENVIRONMENT = {
    **os.environ,
    "BUCKETS_ROOT_ACCESS_KEY": ACCESS_KEY,
    "BUCKETS_ROOT_SECRET_KEY": SECRET_KEY,
    "MINIO_ROOT_USER": ACCESS_KEY,
    "MINIO_ROOT_PASSWORD": SECRET_KEY,
    "MINIO_BROWSER": "off",
    "MINIO_UPDATE": "off",
    # Otherwise it refuses directories of the root file system.
    "MINIO_CI_CD": "1",
}
ROUNDS = 3
# Each turn of deletions has to put its objects first.
DELETED_OBJECTS = 1000


def jobs() -> Iterator[tuple[str, list[str]]]:
    """The name and the options of each job."""
    file = configparser.ConfigParser(allow_no_value=True, default_section="global")
    file.read(pathlib.Path(__file__).with_name("node.ini"))
    for name in file.sections():
        options = {key: value for key, value in file[name].items() if key not in ("runtime", "warmup", "cleanup")}
        if options["rw"] == "delete":
            options["objects"] = str(DELETED_OBJECTS)
        yield name, [f"--{key}={value}" for key, value in options.items()]


@contextlib.contextmanager
def running(command: list[str], directory: str) -> Iterator[list[str]]:
    """Starts a server on new disks. Yields the options with which bucketsbench measures it."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    with tempfile.TemporaryDirectory(dir=directory) as home, open(f"{home}/log", "w+") as log:
        command = [word.replace("@HOME", home) for word in command] + [address]
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log) as server:
            try:
                ask = ["curl", "--silent", "--fail", "--output", os.devnull, f"http://{address}/minio/health/cluster"]
                while subprocess.run(ask, check=False).returncode:
                    if server.poll() is not None:
                        raise SystemExit(pathlib.Path(log.name).read_text())
                    time.sleep(0.1)
                yield ["--endpoint", f"http://{address}", "--server-pid", str(server.pid)]
            finally:
                server.kill()


def measure(command: list[str]) -> tuple[float, float]:
    done = subprocess.run([*command, "--json"], env=ENVIRONMENT, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(done.stdout + done.stderr)
    (job,) = json.loads(done.stdout)["jobs"]
    return job["operations_per_second"], job["servers"][0]["cpu_us_per_operation"]


def compare(bench: list[str], targets: list[list[str]]) -> list[str]:
    """A cell of the table for each target."""
    if "--rw=delete" not in bench:
        for target in targets:
            measure([*bench, *target, "--runtime=500ms"])
        bench = [*bench, "--prepare=no"]
    rounds = [[measure([*bench, *target, "--runtime=1s"]) for target in targets] for _ in range(ROUNDS)]
    medians = [[statistics.median(values) for values in zip(*turns, strict=True)] for turns in zip(*rounds, strict=True)]
    return [f"{rate:,.0f} ({cpu:,.0f} us)" for rate, cpu in medians]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries")
    parser.add_argument("--minio", help="MinIO's server")
    parser.add_argument("--also", action="append", default=[], help="the folder of another build, which chooses its back end")
    parser.add_argument("--jobs", default="", help="only those with this in their name")
    parser.add_argument("--directory", default=".", help="where the disks are")
    arguments = parser.parse_args()
    node = ["--dev", "@HOME/data", "--listen"]
    servers = {io: [f"{arguments.binaries}/bucketsd", "--io", io, *node] for io in ("io_uring", "epoll")}
    servers |= {build: [f"{build}/bucketsd", *node] for build in arguments.also}
    if arguments.minio:
        servers["MinIO"] = [arguments.minio, "server", "@HOME/disk{1...4}", "--certs-dir", "@HOME/certs", "--address"]
    print("| job |", " | ".join(servers), "|\n" + "|---" * (len(servers) + 1) + "|")
    for name, options in jobs():
        if arguments.jobs in name:
            # New servers for each job: what an earlier one has written would cause work in the background.
            with contextlib.ExitStack() as stack:
                targets = [stack.enter_context(running(command, arguments.directory)) for command in servers.values()]
                cells = compare([f"{arguments.binaries}/bucketsbench", *options], targets)
            print("|", " | ".join([name, *cells]), "|", flush=True)


if __name__ == "__main__":
    main()
