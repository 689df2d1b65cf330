#!/usr/bin/env python3
"""Measures `bucketsctl compare` between MinIO and Buckets, beside `mc diff` between the same servers.

    ./benches/migration_proof.py target/dist [DIRECTORY] [--objects 1000000] [--runs 3]

Each server has one folder below DIRECTORY (default: /var/tmp). MinIO gets objects of 1 KiB in folders of 1,000, and
`bucketsctl migrate` copies them. The commands then run in turns, and the medians are printed.
"""

import argparse
import contextlib
import os
import pathlib
import statistics
import subprocess
import tempfile
import time

from comparison import commands, servers
from comparison.threads import CpuTimes

BUCKET = "compared"
FOLDER_OBJECTS = 1000


def fill(drive: pathlib.Path, objects: int) -> None:
    """Multiplies the object `first` on MinIO's drive, which is far quicker than uploading. Its file does not contain its key."""
    content = (drive / BUCKET / "first/xl.meta").read_bytes()
    for number in range(objects - 1):
        folder = drive / BUCKET / f"{number // FOLDER_OBJECTS:05}/{number:08}"
        folder.mkdir(parents=True)
        (folder / "xl.meta").write_bytes(content)


def measure(command: list[object], environment: dict[str, str], pids: list[int]) -> list[float]:
    """Returns the seconds, the CPU seconds of the command and of each server, and the command's peak memory in MiB."""
    before = [CpuTimes.read(pid) for pid in pids]
    began = time.monotonic()
    process = subprocess.Popen(list(map(str, command)), env=environment, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    seconds = time.monotonic() - began
    assert status == 0, command
    of_servers = [CpuTimes.read(pid).since(earlier).process / 1e6 for pid, earlier in zip(pids, before, strict=True)]
    return [seconds, usage.ru_utime + usage.ru_stime, *of_servers, usage.ru_maxrss / 1024]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default="/var/tmp")
    parser.add_argument("--objects", type=int, default=1_000_000)
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    mc, control = servers.installed("mc"), options.binaries.absolute() / "bucketsctl"
    with contextlib.ExitStack() as stack:
        homes = [pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.directory))) for _ in range(2)]
        setup = servers.Setup(one_folder=True)
        old = stack.enter_context(servers.minio().run(homes[0], setup))
        new = stack.enter_context(servers.buckets(options.binaries).run(homes[1], setup))
        environment = commands.environment(homes[1], new, old=old, new=new)
        source = commands.source_arguments(homes[1], old)

        measure([mc, "mb", f"old/{BUCKET}"], environment, [])
        (homes[1] / "first").write_bytes(os.urandom(1024))
        measure([mc, "cp", homes[1] / "first", f"old/{BUCKET}/"], environment, [])
        fill(next(homes[0].glob(f"**/{BUCKET}/first")).parent.parent, options.objects)
        measure([control, "migrate", *source], environment, [])

        compared: dict[str, list[object]] = {
            "mc diff": [mc, "diff", f"old/{BUCKET}", f"new/{BUCKET}"],
            "bucketsctl compare": [control, "compare", *source],
            "the same without the search for keys that MinIO does not list": [control, "compare", *source, "--lose-unlisted-keys"],
        }
        runs = [[measure(command, environment, [old.pid, new.pid]) for command in compared.values()] for _ in range(options.runs)]
    for name, figures in zip(compared, zip(*runs, strict=True), strict=True):
        seconds, client, minio, buckets, memory = map(statistics.median, zip(*figures, strict=True))
        print(f"{name}: {seconds:.1f} s, {memory:.0f} MiB; CPU time {client:.1f} s, of MinIO {minio:.1f} s, of Buckets {buckets:.1f} s")


if __name__ == "__main__":
    main()
