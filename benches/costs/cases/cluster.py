"""Four nodes with one folder each, coded 2+2. bucketsbench sends to all nodes, and the CPU time of all nodes counts."""

import dataclasses
import time

from comparison.load import Load

from ..run import Run

# The nodes first finish the work of their start for this long, and are then measured at rest for as long.
IDLE_SECONDS = 8
# Heartbeats can keep the nodes from ever seeming quiet, so each row includes this fixed time after its last request.
SETTLE_SECONDS = 1


def cluster(run: Run, n: int) -> None:
    store = run.start_with(dataclasses.replace(run.setup(), nodes=4))
    load = Load(store.binaries / "bucketsbench", store.running, store.home, has_memory_limit=False)
    store.s3.create_bucket("bucketsbench")
    run.settle_seconds = SETTLE_SECONDS
    time.sleep(IDLE_SECONDS)
    with run.meter("four nodes: an idle second", IDLE_SECONDS):
        time.sleep(IDLE_SECONDS - SETTLE_SECONDS)

    def measure(title: str, clients: int, requests: int, *flags: str) -> None:
        with run.meter(f"four nodes: {title}, {clients} client{'s' if clients > 1 else ''}", requests):
            load.send(*flags, f"--iodepth={clients}", f"--ops={requests}", "--prepare=no", "--timeout=120s", seconds=requests / 10)

    def put_and_get(size: str, clients: int, objects: int, access: str, prefix: str) -> None:
        keys = [f"--size={size.replace(' ', '')}", f"--objects={objects}", f"--prefix={prefix}"]
        measure(f"PUT {size}", clients, objects, "--rw=put", *keys)
        measure(f"GET {size}", clients, objects, "--rw=get", f"--access={access}", *keys)

    few = max(1, n * 12 // 1000)
    put_and_get("4 KiB", 32, n, "random", "small/")
    listing = ["--rw=list", "--size=4KiB", f"--objects={n}", "--prefix=small/"]
    measure("LIST 1,000 keys", 4, few, *listing)
    measure("LIST 10 keys", 4, max(1, n // 20), *listing, "--page-keys=10")
    put_and_get("4 KiB", 1, n * 3 // 20, "random", "lone/")
    put_and_get("128 KiB", 8, n // 5, "sequential", "medium/")
    put_and_get("16 MiB", 4, few, "sequential", "large/")
    measure("PUT 16 MiB", 32, 2 * few, "--rw=put", "--size=16MiB", f"--objects={2 * few}", "--prefix=crowd/")
