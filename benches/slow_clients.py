#!/usr/bin/env python3
"""Measures what thousands of paused or slow transfers cost a server with 2 GiB, and how they delay other requests of their caller.

    sudo ./benches/slow_clients.py target/dist [DIRECTORY] [--mode paused|GET|PUT] [--clients 5000] [--minio]

The server has one folder below DIRECTORY (default: /var/tmp). All requests are unsigned and come from one address, so they have
one caller. The clients connect at 200 a second. Each moves 50 KB a second of an object of 32 MiB, or nothing if it is paused.
Before and beside them, another process writes and reads 2 MiB. The sockets' memory is what their queues hold at the server's end.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import os
import pathlib
import resource
import socket
import statistics
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request

from comparison import memory, servers

MIB = 1 << 20
FILM_BYTES = 32 * MIB
BYTES_PER_SECOND = 50_000
CLIENTS_PER_SECOND = 200
ROUNDS = 30


def latencies(url: str) -> str:
    """Returns the median times of a PUT and a GET of 2 MiB, or the first error."""
    seconds = collections.defaultdict(list)
    for _ in range(ROUNDS):
        for method, body in (("PUT", bytes(2 * MIB)), ("GET", None)):
            began = time.monotonic()
            try:
                urllib.request.urlopen(urllib.request.Request(f"{url}/other", body, method=method), timeout=60).read()
            except OSError as error:
                return f"{method} fails: {error}"
            seconds[method].append(time.monotonic() - began)
        time.sleep(0.2)
    return ", ".join(f"{method} {statistics.median(times) * 1000:.1f} ms" for method, times in seconds.items())


def socket_bytes(port: int) -> int:
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return sum(int(queue, 16) for row in rows if row[1].endswith(f":{port:04X}") for queue in row[4].split(":"))


class SlowClients(contextlib.ExitStack):
    def __init__(self, port: int, mode: str) -> None:
        super().__init__()
        self.port = port
        self.mode = mode
        self.statuses: dict[socket.socket, str] = {}
        self.moved_bytes = 0

    def connect(self) -> None:
        client = self.enter_context(socket.socket())
        for buffer in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            client.setsockopt(socket.SOL_SOCKET, buffer, BYTES_PER_SECOND)
        client.connect(("127.0.0.1", self.port))
        request = f"PUT /slow/{len(self.statuses)}" if self.mode == "PUT" else "GET /slow/film"
        length = FILM_BYTES if self.mode == "PUT" else 0
        client.sendall(f"{request} HTTP/1.1\r\nHost: 127.0.0.1:{self.port}\r\nContent-Length: {length}\r\n\r\n".encode())
        client.setblocking(False)
        self.statuses[client] = "no answer yet"

    def move_for_a_second(self) -> None:
        began = time.monotonic()
        piece = bytes(BYTES_PER_SECOND)
        for number, (client, status) in enumerate(list(self.statuses.items())):
            with contextlib.suppress(OSError):
                self.moved_bytes += client.send(piece) if self.mode == "PUT" else 0
            with contextlib.suppress(OSError):
                received = client.recv(BYTES_PER_SECOND) if self.mode == "GET" else client.recv(12, socket.MSG_PEEK)
                self.moved_bytes += len(received) if self.mode == "GET" else 0
                if status == "no answer yet":
                    self.statuses[client] = received[9:12].decode() or "closed"
            if number % 50 == 0:
                time.sleep(max(0, began + number / len(self.statuses) - time.monotonic()))
        time.sleep(max(0, began + 1 - time.monotonic()))


def measure(running: servers.Running, home: pathlib.Path, mode: str, count: int) -> None:
    store = running.url.replace("://", f"://{running.access_key}:{running.secret_key}@")
    environment = {"HOME": str(home), "PATH": os.environ["PATH"], "MC_HOST_store": store, "MC_UPDATE": "off"}
    for words in (["mb"], ["anonymous", "set", "public"]):
        subprocess.run([servers.installed("mc"), *words, "store/slow"], env=environment, check=True, stdout=subprocess.DEVNULL)
    url = f"{running.url}/slow"
    port = urllib.parse.urlsplit(url).port or 80
    urllib.request.urlopen(urllib.request.Request(f"{url}/film", os.urandom(FILM_BYTES), method="PUT")).read()
    with concurrent.futures.ProcessPoolExecutor(1) as other, SlowClients(port, mode) as clients:
        print(f"  alone: {other.submit(latencies, url).result()}", flush=True)
        while missing := count - len(clients.statuses):
            for _ in range(min(missing, CLIENTS_PER_SECOND)):
                clients.connect()
            clients.move_for_a_second()
        for _ in range(5):
            clients.move_for_a_second()
        clients.moved_bytes = 0
        began = time.monotonic()
        beside = other.submit(latencies, url)
        while not beside.done():
            clients.move_for_a_second()
        print(f"  beside {count} clients ({mode}): {beside.result()}")
        rate = clients.moved_bytes / (time.monotonic() - began) / count / 1000
        print(f"  their answers: {dict(collections.Counter(clients.statuses.values()))}; {rate:.0f} KB/s each")
        status = dict(line.split(":", 1) for line in pathlib.Path(f"/proc/{running.pid}/status").read_text().splitlines())
        print(f"  memory: at most {int(status['VmHWM'].split()[0]) >> 10} MiB, and now {socket_bytes(port) // MIB} MiB in sockets")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default="/var/tmp")
    parser.add_argument("--mode", choices=["paused", "GET", "PUT"], default="paused")
    parser.add_argument("--clients", type=int, default=5000)
    parser.add_argument("--minio", action="store_true", help="measure MinIO instead")
    options = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    server = servers.minio() if options.minio else servers.buckets(options.binaries)
    print(server.name, server.version)
    with tempfile.TemporaryDirectory(dir=options.directory) as folder, memory.limited(2048) as group:
        home = pathlib.Path(folder)
        with server.run(home, servers.Setup(one_folder=True, control_group=group)) as running:
            measure(running, home, options.mode, options.clients)


if __name__ == "__main__":
    main()
