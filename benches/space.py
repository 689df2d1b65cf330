#!/usr/bin/env python3
"""Measures how many bytes the disks write and store for each byte that clients put.

    ./benches/space.py target/dist [DIRECTORY] [--codes 2+2] [--sizes 4KiB,20KiB]

Each cell of the table is a new node with K+M disks, which are directories in DIRECTORY (default: here). 32 clients put new keys, in one node after the
other. Then all nodes pack and compact at the same time, and are stopped, so that all rows are in tables. The server has CPU 0 and the clients have CPU 1.

Written is what the kernel has counted for the server since the load began: the log, chunks, and the rest, which is tables and their roots. Stored are the
pages in use by chunks, and the files of all tables. The files of the log are in neither: they are filled with zeroes once, and then reused, so what
they cost does not depend on the number of objects.
"""

import argparse
import collections
import contextlib
import os
import pathlib
import shutil
import tempfile
import time

from rebuild import Node, scrape

UNITS = {"KiB": 1 << 10, "MiB": 1 << 20}
# Bodies of up to this size go through the log.
INLINE_BYTES_MAX = 8 << 10
# The load of a cell, and its most objects if they are in chunks. With less, the few bodies that are not worth a pack would count too much.
CLIENT_BYTES = 160 << 20
CHUNKED_OBJECTS_MAX = 3000


def bytes_of(size):
    return int(size[:-3]) * UNITS[size[-3:]]


class Cell:
    def __init__(self, binaries, home, coding, size, pack_after):
        self.coding, self.size, self.is_inline = coding, size, bytes_of(size) <= INLINE_BYTES_MAX
        # Full disks take 1.3 GiB each, but a short log would force flushes of the bodies in it.
        formatting = () if self.is_inline else ("--small-disks",)
        self.node = Node(binaries, home, "--pack-after", pack_after, "--scrub-every", "never", coding=coding, formatting=formatting)

    def file_bytes(self, pattern):
        return sum(file.stat().st_size for file in self.node.home.glob(f"disk*/.buckets.sys/{pattern}"))

    def metrics(self):
        """Each metric, summed over its labels."""
        sums = collections.Counter()
        for line in scrape(self.node.endpoint).splitlines():
            if line.startswith("buckets_"):
                sums[line.split()[0].partition("{")[0]] += float(line.split()[-1])
        return sums

    def chunk_bytes(self):
        """What chunks use of the space files, plus a constant. The free space of the disks is the rest of these files, and that of the file system."""
        while True:
            free = shutil.disk_usage(self.node.home).free
            used = self.file_bytes("space/*.space") + free - self.metrics()["buckets_disk_free_bytes"]
            if shutil.disk_usage(self.node.home).free == free:
                return used

    def counts(self):
        metrics = self.metrics()
        return {
            "log": metrics["buckets_disk_wal_bytes_total"],
            "records": metrics["buckets_disk_wal_payload_bytes_total"],
            "chunks": metrics["buckets_disk_block_write_bytes_total"],
            "used": self.chunk_bytes(),
            "segments": self.file_bytes("wal/*.wal"),
        }

    def kernel_bytes(self):
        lines = pathlib.Path(f"/proc/{self.node.server.pid}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)["write_bytes"])

    def load(self, objects):
        self.before, self.kernel_before = self.counts(), self.kernel_bytes()
        if not objects:
            objects = max(1, CLIENT_BYTES // bytes_of(self.size))
            objects = objects if self.is_inline else min(objects, CHUNKED_OBJECTS_MAX)
        self.node.bench("--rw", "put", "--size", self.size, "--iodepth", "32", "--ops", str(objects))
        self.client_bytes = objects * bytes_of(self.size)

    def finish(self):
        """Stops the node. Returns its row of the table."""
        added = {name: count - self.before[name] for name, count in self.counts().items()}
        self.node.server.terminate()
        # The kernel's counters stay until the process is waited for.
        os.waitid(os.P_PID, self.node.server.pid, os.WEXITED | os.WNOWAIT)
        written = self.kernel_bytes() - self.kernel_before - added["segments"]
        tables = self.file_bytes("groups/*/*.tbl") + self.file_bytes("chunks.*/*.tbl")
        k, m = map(int, self.coding.split("+"))
        ratios = [written, added["records"], added["log"] - added["records"], added["chunks"], written - added["log"] - added["chunks"]]
        ratios += [added["used"] + tables, added["used"], tables]
        texts = [f"{count / self.client_bytes:.2f}" for count in ratios]
        return [self.coding, self.size, *texts, f"{1.3 * (k + m) / k:.2f}", f"{self.file_bytes('wal/*.wal') / (k + m) / (1 << 20):.0f}"]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", type=pathlib.Path, nargs="?", default=pathlib.Path())
    parser.add_argument("--codes", default="2+2,8+4", help="default: %(default)s")
    parser.add_argument("--sizes", default="4KiB,16KiB,20KiB,64KiB,1MiB", help="default: %(default)s")
    parser.add_argument("--objects", type=int, help="in each cell (default: depends on the size)")
    parser.add_argument("--pack-after", default="3s", help="of the servers (default: %(default)s)")
    parser.add_argument("--settle", type=float, default=45, help="seconds to wait after the last load (default: %(default)s)")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        cells = []
        for coding in arguments.codes.split(","):
            for size in arguments.sizes.split(","):
                home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.directory))).absolute()
                cells.append(Cell(arguments.binaries.absolute(), home, coding, size, arguments.pack_after))
                stack.callback(cells[-1].node.stop)
                cells[-1].load(arguments.objects)
        time.sleep(arguments.settle)
        heads = ["code", "size", "written", "log records", "log padding", "chunks", "tables", "stored", "chunks", "tables", "goal", "log of a disk, MiB"]
        for row in [heads, ["---"] * len(heads), *(cell.finish() for cell in cells)]:
            print(f"| {' | '.join(row)} |")


if __name__ == "__main__":
    main()
