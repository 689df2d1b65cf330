#!/usr/bin/env python3
"""Compares the CPU time of `bucketsctl migrate --from-disks` with that of `rclone copy`, for a folder of plain files.

    ./benches/plain_files.py target/dist [--directory /dev/shm] [--small-files 100000] [--large-files 4] [--large-mib 256]

Each copy goes to a new `bucketsd server` with one folder, and the times of the client and the server are added. rclone must be on the PATH,
and has its default settings. The migration runs with `--finish`, so its time includes the comparison.
"""

import argparse
import os
import pathlib
import resource
import socket
import subprocess
import tempfile
import time

SMALL_BYTES = 4 << 10
FILES_PER_FOLDER = 1000
USER, PASSWORD = "root-user", "root-user-secret-key"


def fill(folder: pathlib.Path, files: int, size: int) -> None:
    for number in range(files):
        path = folder / f"{number // FILES_PER_FOLDER:03}" / f"{number}.jpg"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(size))


def seconds_of_server(server: subprocess.Popen[bytes]) -> float:
    fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rsplit(") ", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def seconds_of_clients() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(programs: pathlib.Path, directory: str, command: list[str]) -> tuple[float, float]:
    """Returns the CPU seconds of the client and of the server."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = "{}:{}".format(*probe.getsockname())
    with tempfile.TemporaryDirectory(dir=directory) as home:
        remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": f"http://{address}", "ACCESS_KEY_ID": USER, "SECRET_ACCESS_KEY": PASSWORD}
        environment = {f"RCLONE_CONFIG_NEW_{name}": value for name, value in remote.items()}
        environment |= {"PATH": os.environ["PATH"], "HOME": home, "MINIO_ADDRESS": address}
        environment |= {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
        quiet = subprocess.DEVNULL
        server = subprocess.Popen([programs / "bucketsd", "server", f"{home}/data"], env=environment, stdout=quiet, stderr=quiet)
        try:
            while subprocess.run([programs / "bucketsctl", "bucket", "list"], env=environment, stdout=quiet, stderr=quiet).returncode:
                assert server.poll() is None, "the server has stopped"
                time.sleep(0.2)
            client_before, server_before = seconds_of_clients(), seconds_of_server(server)
            subprocess.run(command, env=environment, stdout=quiet, check=True)
            return seconds_of_clients() - client_before, seconds_of_server(server) - server_before
        finally:
            server.terminate()
            server.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("--directory", default="/dev/shm")
    parser.add_argument("--small-files", type=int, default=100_000)
    parser.add_argument("--large-files", type=int, default=4)
    parser.add_argument("--large-mib", type=int, default=256)
    arguments = parser.parse_args()
    for files, size in [(arguments.small_files, SMALL_BYTES), (arguments.large_files, arguments.large_mib << 20)]:
        with tempfile.TemporaryDirectory(dir=arguments.directory) as folder:
            fill(pathlib.Path(folder), files, size)
            commands = {
                "migrate": [str(arguments.programs / "bucketsctl"), "migrate", "--from-disks", folder, "--into", "files", "--finish"],
                "rclone": ["rclone", "copy", "--quiet", folder, "new:files"],
            }
            print(f"{files:,} files of {size >> 10:,} KiB")
            totals = {}
            for name, command in commands.items():
                client, server = measure(arguments.programs, arguments.directory, command)
                totals[name] = client + server
                print(f"  {name}: {client + server:.2f} s of CPU time (client {client:.2f} s, server {server:.2f} s)", flush=True)
            print(f"  ratio: {totals['migrate'] / totals['rclone']:.2f}")


main()
