#!/usr/bin/env python3
"""Compares site replication with MinIO's: how soon a small object is at the other site, and how many arrive in a second.

    ./benches/sites.py target/dist [DIRECTORY] [SCALE]

Two deployments of one node with four disks, coded 2+2, in DIRECTORY (default: here), joined by `mc admin replicate add`. They reach each
other through a proxy that adds 100 ms to each round trip; clients reach them directly. The bucket has versioning. SCALE (default: 1)
multiplies the numbers of objects. Arrivals are seen in listings, because a GET of a missing object is answered by the other site.
"""

import asyncio
import contextlib
import multiprocessing
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import types
import xml.etree.ElementTree as tree
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from comparison import servers
from comparison.servers import Running
from remotes import cpu_seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tools/tests/e2e"))
from bucketsd import clean_environment, free_port, wait_until  # noqa: E402
from wire import NAMESPACE, Wire  # noqa: E402

ROUND_TRIP_SECONDS = 0.1
BUCKET = "copied"
# The objects whose delays are measured, and how many are written in a second.
SPACED_OBJECTS, SPACED_PER_SECOND = 1000, 20
# The size and the number of the objects that are written as fast as possible.
LOADS = {"4KiB": 20_000, "1MiB": 1000}
CONNECTIONS = 32
# A server to which nothing arrives for so long is given up.
STALL_SECONDS_MAX = 300


async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Passes on each piece half a round trip after it has arrived."""
    # The limit stands for TCP's window.
    pieces: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(256)

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while piece := await reader.read(1 << 20):
                await pieces.put((time.monotonic() + ROUND_TRIP_SECONDS / 2, piece))
        await pieces.put((0, b""))

    receiving = asyncio.create_task(receive())
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while (due := await pieces.get())[1]:
            await asyncio.sleep(due[0] - time.monotonic())
            writer.write(due[1])
            await writer.drain()
    receiving.cancel()


def serve_delayed(port: int, server_port: int) -> None:
    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # TCP's handshake.
        await asyncio.sleep(ROUND_TRIP_SECONDS)
        with contextlib.suppress(OSError), contextlib.closing(writer):
            answers, requests = await asyncio.open_connection("127.0.0.1", server_port, limit=1 << 20)
            await asyncio.gather(forward(reader, requests), forward(answers, writer))

    async def serve() -> None:
        await (await asyncio.start_server(connect, "127.0.0.1", port, limit=1 << 20, backlog=1024)).serve_forever()

    asyncio.run(serve())


def port_of(site: Running) -> int:
    return int(site.url.rpartition(":")[2])


@contextlib.contextmanager
def far_away(site: Running) -> Iterator[str]:
    """Returns the site's URL for mc, behind a proxy."""
    port = free_port()
    proxy = multiprocessing.Process(target=serve_delayed, args=(port, port_of(site)))
    proxy.start()
    try:
        wait_until(lambda: listens(port))
        yield f"http://{site.access_key}:{site.secret_key}@127.0.0.1:{port}"
    finally:
        proxy.kill()
        proxy.join()


def listens(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


def client(site: Running) -> Wire:
    server = types.SimpleNamespace(host="127.0.0.1", port=port_of(site), seconds_ahead=0)
    return Wire(server, STALL_SECONDS_MAX, site.access_key, site.secret_key)


def arrivals(site: Running, prefix: str, count: int, pause: float) -> dict[int, float]:
    """When each object was first listed. Keys end with numbers of ten digits. A listing begins at the first missing one."""
    seen: dict[int, float] = {}
    complete, after, last_arrival = 0, "", time.monotonic()
    with client(site) as wire:
        while complete < count:
            answer = wire.request("GET", f"/{BUCKET}", [("list-type", "2"), ("prefix", prefix), ("start-after", after or prefix)])
            assert answer.status == 200, answer
            now, before = time.monotonic(), complete
            for key in (element.text or "" for element in tree.fromstring(answer.body).iter(f"{NAMESPACE}Key")):
                number = int(key[-10:])
                seen.setdefault(number, now)
                if number == complete:
                    complete, after, last_arrival = complete + 1, key, now
            assert now - last_arrival < STALL_SECONDS_MAX, f"object {complete} of {count} does not arrive"
            if complete - before < 1000 and complete < count:
                time.sleep(pause)
    return seen


def delays(east: Running, west: Running, count: int) -> str:
    """From the answer to a PUT of 4 KiB until the other site lists the object."""
    with ThreadPoolExecutor() as pool, client(east) as wire:
        watching, began, written = pool.submit(arrivals, west, "spaced/", count, 0.02), time.monotonic(), []
        for number in range(count):
            time.sleep(max(0, began + number / SPACED_PER_SECOND - time.monotonic()))
            answer = wire.request("PUT", f"/{BUCKET}/spaced/{number:010}", body=os.urandom(4096))
            assert answer.status == 200, answer
            written.append(time.monotonic())
        seconds = [at - written[number] for number, at in watching.result().items()]
    percentiles = statistics.quantiles(seconds, n=100, method="inclusive")
    return f"{percentiles[49] * 1000:,.0f} / {percentiles[98] * 1000:,.0f}"


def rate(binaries: pathlib.Path, east: Running, west: Running, size: str, count: int) -> dict[str, str]:
    """From the first PUT until the other site lists all objects. The CPU time includes that of the PUTs."""
    prefix = f"{size}/"
    load = ["--rw", "put", "--size", size, "--ops", count, "--iodepth", CONNECTIONS, "--bucket", BUCKET, "--prefix", prefix]
    keys = {"BUCKETS_ROOT_ACCESS_KEY": east.access_key, "BUCKETS_ROOT_SECRET_KEY": east.secret_key}
    began, cpu = time.monotonic(), [cpu_seconds(site.pid) for site in (east, west)]
    command = [str(binaries / "bucketsbench"), "--endpoint", east.url, "--timeout", "5m", *map(str, load)]
    subprocess.run(command, env=clean_environment() | keys, stdout=subprocess.DEVNULL, check=True)
    written = time.monotonic()
    arrived = max(arrivals(west, prefix, count, 0.25).values())
    used = [(cpu_seconds(site.pid) - before) / count * 1000 for site, before in zip((east, west), cpu, strict=True)]
    return {
        f"{size}: objects written per second": f"{count / (written - began):,.0f}",
        f"{size}: objects at the other site per second": f"{count / (arrived - began):,.0f}",
        f"{size}: CPU seconds for 1,000 objects, sender / receiver": f"{used[0]:.2f} / {used[1]:.2f}",
    }


def measure(server: servers.Server, binaries: pathlib.Path, directory: str, scale: float) -> dict[str, str]:
    with contextlib.ExitStack() as stack:
        homes = [pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory))).absolute() for _ in range(2)]
        east, west = (stack.enter_context(server.start(home)) for home in homes)
        aliases = {f"MC_HOST_{name}": stack.enter_context(far_away(site)) for name, site in (("east", east), ("west", west))}
        mc = [servers.installed("mc"), "--config-dir", str(homes[0] / "mc")]
        for command in ("admin replicate add east west", f"mb east/{BUCKET}", f"version enable east/{BUCKET}"):
            subprocess.run([*mc, *command.split()], env=clean_environment() | aliases, stdout=subprocess.DEVNULL, check=True)
        with client(west) as wire:
            wait_until(lambda: b"Enabled" in wire.request("GET", f"/{BUCKET}", [("versioning", "")]).body)
        figures = {"4KiB: delay in ms, median / p99": delays(east, west, max(2, int(SPACED_OBJECTS * scale)))}
        for size, count in LOADS.items():
            figures |= rate(binaries, east, west, size, max(1, int(count * scale)))
        return figures


def main() -> None:
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    binaries, directory = pathlib.Path(sys.argv[1]), sys.argv[2] if len(sys.argv) > 2 else "."
    scale = float(sys.argv[3]) if len(sys.argv) > 3 else 1
    compared = [servers.buckets(binaries), servers.minio()]
    results = [measure(server, binaries, directory, scale) for server in compared]
    print("| |", " | ".join(f"{server.name} {server.version}" for server in compared), "|\n|---|---|---|")
    for name in results[0]:
        print(f"| {name} |", " | ".join(figures[name] for figures in results), "|")


if __name__ == "__main__":
    main()
