#!/usr/bin/env python3
"""Measures what an upload and a download over SFTP cost the server, beside MinIO.

    ./benches/sftp.py target/dist [DIRECTORY] [--megabytes 100] [--rounds 3]

Each server has four folders below DIRECTORY (default: /dev/shm), coded 2+2. The client is OpenSSH's `sftp` with its defaults, and the login
is included. The figures are medians. Memory is how far the peak of the process has risen above that after a first, small file.
After a download, that includes the node's cache of objects.
"""

import argparse
import filecmp
import os
import pathlib
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "tools/tests/e2e"))
from bucketsd import ACCESS_KEY, SECRET_KEY, TARGET, free_port, wait_until  # noqa: E402
from other_stores import MINIO_ENVIRONMENT, serving  # noqa: E402


def cpu_seconds(pid: int) -> float:
    """From the clock that clock_getcpuclockid(3) names."""
    return time.clock_gettime(~pid << 3 | 2)


def peak_megabytes(pid: int) -> float:
    status = dict(line.split(":", 1) for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(status["VmHWM"].split()[0]) * 1024 / 1e6


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def run_sftp(home: pathlib.Path, port: int, commands: str) -> None:
    settings = {"BatchMode": "no", "PreferredAuthentications": "password", "StrictHostKeyChecking": "accept-new", "LogLevel": "error"}
    options = [f"-o{name}={value}" for name, value in {**settings, "UserKnownHostsFile": home / "known_hosts", "Port": port}.items()]
    environment = {**os.environ, "SSH_ASKPASS": str(home / "password"), "SSH_ASKPASS_REQUIRE": "force"}
    command = ["sftp", "-F", "/dev/null", *options, "-b", "-", f"{ACCESS_KEY}@127.0.0.1"]
    subprocess.run(command, input=commands, text=True, cwd=home, env=environment, stdout=subprocess.DEVNULL, check=True)


def measure(name: str, program: str, home: pathlib.Path, rounds: int) -> None:
    directory = home / name
    directory.mkdir()
    address = f"127.0.0.1:{free_port()}"
    port = free_port()
    command = [program, "server", f"{directory}/disk{{1...4}}", "--address", address, "--console-address", f"127.0.0.1:{free_port()}"]
    command += [f"--sftp=address=127.0.0.1:{port}", f"--sftp=ssh-private-key={home}/host_key"]
    with serving(command, directory, f"http://{address}/minio/health/cluster", MINIO_ENVIRONMENT) as pid:
        wait_until(lambda: is_open(port))
        # MinIO takes a missing file for a folder, so the uploads name only the bucket.
        run_sftp(home, port, "mkdir /bench\nput host_key.pub /bench/\nget /bench/host_key.pub back")
        peak = peak_megabytes(pid)
        for step, commands in (("upload", "put file /bench/"), ("download", "get /bench/file back")):
            seconds, cpu = [], []
            for _ in range(rounds):
                began, used = time.monotonic(), cpu_seconds(pid)
                run_sftp(home, port, commands)
                seconds.append(time.monotonic() - began)
                cpu.append(cpu_seconds(pid) - used)
            times = f"{statistics.median(seconds):.2f} s, {statistics.median(cpu):.2f} s of CPU"
            print(f"{name}, {step}: {times}, {peak_megabytes(pid) - peak:.0f} MB more memory", flush=True)
        assert filecmp.cmp(home / "file", home / "back", shallow=False)
    shutil.rmtree(directory)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default="/dev/shm")
    parser.add_argument("--megabytes", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    minio = shutil.which("minio", path=f"{TARGET}/conda-forge/bin:{os.environ['PATH']}")
    with tempfile.TemporaryDirectory(dir=arguments.directory) as name:
        home = pathlib.Path(name).absolute()
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / "host_key"], check=True)
        (home / "password").write_text(f"#!/bin/sh\necho '{SECRET_KEY}'\n")
        (home / "password").chmod(0o700)
        with open(home / "file", "wb") as file:
            file.writelines(os.urandom(1_000_000) for _ in range(arguments.megabytes))
        measure("Buckets", str(arguments.binaries.absolute() / "bucketsd"), home, arguments.rounds)
        if minio is None:
            sys.exit("minio is not installed: ./test.sh full installs it")
        measure("MinIO", minio, home, arguments.rounds)


if __name__ == "__main__":
    main()
