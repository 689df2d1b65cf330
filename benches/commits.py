#!/usr/bin/env python3
"""Compares the Iceberg catalog with SeaweedFS's: how many commits a server takes for a second of its CPU time.

    ./benches/commits.py target/dist [DIRECTORY] [COMMITS]

Buckets has four disks in DIRECTORY (default: here), coded 2+2, and flushes each commit. SeaweedFS keeps one copy, and flushes nothing.
Each case has a new server. Four clients sign their requests, and each commits to a table of its own; the other tables are only there. A
commit adds a snapshot and expires the oldest one, so that their number stays. After a warm-up that fills the log of metadata files,
COMMITS (default: 2000) are measured. The tables are checked at the end.
"""

import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from comparison import servers
from comparison.servers import Running
from remotes import cpu_seconds
from select_speed import client

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tools/tests/e2e"))
from bucketsd import free_port  # noqa: E402
from iceberg_rest import Rest, append  # noqa: E402
from other_stores import run_seaweedfs  # noqa: E402

BUCKET = "lake"
CLIENTS = 4
# The log of metadata files has 100 entries.
WARM_UP_COMMITS_MAX = 100
# What Spark says of an append, so that a snapshot has its usual size.
COUNTS = ["added-data-files", "added-records", "added-files-size", "changed-partition-count", "total-records", "total-files-size"]
COUNTS += ["total-data-files", "total-delete-files", "total-position-deletes", "total-equality-deletes"]
SUMMARY = {"operation": "append", "engine-name": "spark", "app-id": "local-1800000000000"} | dict.fromkeys(COUNTS, "123456")

# The process of a server, and what opens a connection to its catalog.
Catalog = tuple[int, Callable[[], Rest]]


@contextlib.contextmanager
def of_buckets(binaries: pathlib.Path, home: pathlib.Path) -> Iterator[Catalog]:
    with servers.buckets(binaries).start(home) as running, client(running) as wire:
        assert wire.request("PUT", f"/{BUCKET}").status == 200
        yield running.pid, lambda: Rest(client(running), BUCKET)


@contextlib.contextmanager
def of_seaweedfs(_: pathlib.Path, home: pathlib.Path) -> Iterator[Catalog]:
    port = free_port()
    with run_seaweedfs(servers.installed("weed"), home, servers.SEAWEEDFS_VOLUME_MB_DEFAULT, {"s3.port.iceberg": port}) as (url, pid):
        time.sleep(servers.SEAWEEDFS_WARM_UP_SECONDS)
        with client(Running(url, pid)) as wire:
            headers = {"x-amz-target": "S3Tables.CreateTableBucket", "content-type": "application/x-amz-json-1.1"}
            created = wire.request("POST", "/", headers=headers, body=json.dumps({"name": BUCKET}).encode())
            assert created.status == 200, created
        yield pid, lambda: Rest(client(Running(f"http://127.0.0.1:{port}", pid)), BUCKET, "/v1")


def commit(number: int, kept: int) -> dict[str, Any]:
    request = append(number)
    manifests = f"s3://{BUCKET}/sales/orders/metadata/snap-{number}-1-00000000-0000-0000-0000-000000000000.avro"
    request["updates"][0]["snapshot"] |= {"summary": SUMMARY, "manifest-list": manifests, "timestamp-ms": time.time_ns() // 10**6}
    if number > kept:
        request["updates"].append({"action": "remove-snapshots", "snapshot-ids": [number - kept]})
    return request


def measure(catalog: Catalog, tables: int, snapshots: int, commits: int) -> tuple[float, float]:
    """The commits for a CPU second of the server, and those in a second."""
    pid, connect = catalog
    each = max(1, commits // CLIENTS)
    measured_from = snapshots + 1 + min(each, WARM_UP_COMMITS_MAX)
    paths = [f"namespaces/sales/tables/t{table}" for table in range(CLIENTS)]
    rest = connect()
    with rest.wire:
        rest.ok("POST", "namespaces", {"namespace": ["sales"]})
        for table in range(tables):
            rest.create("sales", f"t{table}")
        for path in paths:
            added = [commit(number, snapshots)["updates"] for number in range(1, snapshots + 1)]
            rest.ok("POST", path, {"requirements": [], "updates": [*(updates[0] for updates in added), added[-1][1]]})

    def commit_all(numbers: range) -> None:
        def work(path: str) -> None:
            own = connect()
            with own.wire:
                for number in numbers:
                    answer = own.send("POST", path, commit(number, snapshots))
                    assert answer.status == 200, answer

        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(work, paths))

    commit_all(range(snapshots + 1, measured_from))
    began, used = time.monotonic(), cpu_seconds(pid)
    commit_all(range(measured_from, measured_from + each))
    # The kernel counts in hundredths.
    seconds, cpu = time.monotonic() - began, max(0.01, cpu_seconds(pid) - used)
    with rest.wire:
        for path in paths:
            metadata = rest.ok("GET", path)["metadata"]
            assert (metadata["current-snapshot-id"], len(metadata["snapshots"])) == (measured_from + each - 1, snapshots), path
    return each * CLIENTS / cpu, each * CLIENTS / seconds


def main() -> None:
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    binaries, directory = pathlib.Path(sys.argv[1]), sys.argv[2] if len(sys.argv) > 2 else "."
    commits = int(sys.argv[3]) if len(sys.argv) > 3 else 2000
    names = " / ".join(f"{server.name} {server.version}" for server in (servers.buckets(binaries), servers.seaweedfs()))
    print(f"{names}\n\n| tables | snapshots | commits per CPU second | commits per second |\n|---|---|---|---|")
    for tables, snapshots in itertools.product((10, 1000), repeat=2):
        results = []
        for start in (of_buckets, of_seaweedfs):
            with tempfile.TemporaryDirectory(dir=directory) as folder, start(binaries, pathlib.Path(folder).absolute()) as catalog:
                results.append(measure(catalog, tables, snapshots, commits))
        figures = (" / ".join(f"{figure:,.0f}" for figure in column) for column in zip(*results, strict=True))
        print(f"| {tables:,} | {snapshots:,} |", " | ".join(figures), "|", flush=True)


if __name__ == "__main__":
    main()
