#!/usr/bin/env python3
"""Compares the CPU time of `bucketsctl migrate --from-disks` with that of `rclone copy`, for a folder of plain files.

    ./benches/plain_files.py target/dist [--directory /dev/shm] [--small-files 100000] [--large-files 4] [--large-mib 256]

Each copy goes to a new `bucketsd server` with one folder, and the times of the client and the server are added. rclone must be on the PATH,
and has its default settings. The migration runs with `--finish`, so its time includes the comparison.
"""

import argparse
import os
import pathlib
import subprocess
import tempfile

from comparison import commands, servers
from comparison.threads import CpuTimes

SMALL_BYTES = 4 << 10
FILES_PER_FOLDER = 1000


def fill(folder: pathlib.Path, files: int, size: int) -> None:
    for number in range(files):
        path = folder / f"{number // FILES_PER_FOLDER:03}" / f"{number}.jpg"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(size))


def measure(server: servers.Server, directory: str, command: list[str]) -> tuple[float, float]:
    """Returns the CPU seconds of the client and of the server."""
    with tempfile.TemporaryDirectory(dir=directory) as folder:
        home = pathlib.Path(folder).absolute()
        with server.run(home, servers.Setup(one_folder=True)) as running:
            client_before = commands.cpu_seconds()
            server_before = CpuTimes.read(running.pid)
            subprocess.run(command, env=commands.environment(home, running, new=running), stdout=subprocess.DEVNULL, check=True)
            return commands.cpu_seconds() - client_before, CpuTimes.read(running.pid).since(server_before).process / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("--directory", default="/dev/shm")
    parser.add_argument("--small-files", type=int, default=100_000)
    parser.add_argument("--large-files", type=int, default=4)
    parser.add_argument("--large-mib", type=int, default=256)
    arguments = parser.parse_args()
    buckets = servers.buckets(arguments.programs)
    for files, size in [(arguments.small_files, SMALL_BYTES), (arguments.large_files, arguments.large_mib << 20)]:
        with tempfile.TemporaryDirectory(dir=arguments.directory) as folder:
            fill(pathlib.Path(folder), files, size)
            copies = {
                "migrate": [str(arguments.programs / "bucketsctl"), "migrate", "--from-disks", folder, "--into", "files", "--finish"],
                "rclone": ["rclone", "copy", "--quiet", folder, "new:files"],
            }
            print(f"{files:,} files of {size >> 10:,} KiB")
            totals = {}
            for name, command in copies.items():
                client, server = measure(buckets, arguments.directory, command)
                totals[name] = client + server
                print(f"  {name}: {client + server:.2f} s of CPU time (client {client:.2f} s, server {server:.2f} s)", flush=True)
            print(f"  ratio: {totals['migrate'] / totals['rclone']:.2f}")


if __name__ == "__main__":
    main()
