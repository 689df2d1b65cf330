"""One run of a case, on one kind of server and at one size. The run owns the case's servers, and measures its rows."""

import contextlib
import dataclasses
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator

from comparison import commands, servers
from comparison.threads import CpuTimes

from .store import Store

# Buckets would size its cache by the memory of the machine.
CACHE_FLAG = "--cache=256MiB"
# The servers are quiet when each has used less than this share of a core during one interval.
QUIET_CORES = 0.02
QUIET_INTERVAL_SECONDS = 0.2
QUIET_INTERVALS_MAX = 50
# perf does not say when it has begun to record.
PERF_START_SECONDS = 1


@dataclasses.dataclass(frozen=True)
class Row:
    case: str
    label: str
    server: str
    # The multiple of the case's N, and the resulting count of objects, parts or users.
    size: int
    n: int
    # For each unit of work. `cpu_us` includes `client_us`.
    cpu_us: float
    client_us: float = 0
    written_bytes: int | None = None
    # For the whole row.
    seconds: float = 0
    peak_memory_mib: int = 0


@dataclasses.dataclass(frozen=True)
class Places:
    binaries: pathlib.Path
    # Where the servers keep their data.
    directory: pathlib.Path
    profiles: pathlib.Path | None


class Run(contextlib.ExitStack):
    def __init__(self, case: str, server: servers.Server, size: int, n: int, places: Places) -> None:
        super().__init__()
        self.case = case
        self.server = server
        self.size = size
        self.n = n
        self.places = places
        self.is_buckets = server.name == "Buckets"
        # The stores whose CPU time counts.
        self.stores: list[Store] = []
        self.rows: list[Row] = []
        # If this is set, `settle` waits for exactly this long.
        self.settle_seconds: float | None = None

    def folder(self) -> pathlib.Path:
        return pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(dir=self.places.directory)))

    def start_with(self, setup: servers.Setup) -> Store:
        store = Store(self.server, setup, self.folder(), self.places.binaries)
        self.callback(store.kill)
        store.start()
        self.stores.append(store)
        return store

    def setup(self, *flags: str, **variables: str) -> servers.Setup:
        """One node with one folder."""
        return servers.Setup(one_folder=True, flags=(*flags, CACHE_FLAG) if self.is_buckets else flags, variables=variables)

    def start(self, *flags: str, **variables: str) -> Store:
        return self.start_with(self.setup(*flags, **variables))

    def start_with_bucket(self, *, versioned: bool = False, variables: dict[str, str] | None = None) -> Store:
        """The bucket is named `one`."""
        store = self.start(**variables or {})
        store.s3.create_bucket("one", versioned)
        return store

    @property
    def pids(self) -> list[int]:
        return [pid for store in self.stores for pid in store.pids]

    def cpu_us(self) -> float:
        return sum(CpuTimes.read(pid).process for pid in self.pids)

    def total(self, file: str, field: str) -> int:
        """Adds up a field of a file in /proc over all servers."""
        return sum(int(re.findall(rf"^{field}:\s*(\d+)", pathlib.Path(f"/proc/{pid}/{file}").read_text(), re.M)[0]) for pid in self.pids)

    def written_bytes(self) -> int | None:
        try:
            return self.total("io", "write_bytes")
        except PermissionError:
            # Only root may see what bucketsd writes.
            return None

    def settle(self) -> float:
        """Waits until the servers are quiet, and returns their CPU time when they became quiet."""
        if self.settle_seconds is not None:
            time.sleep(self.settle_seconds)
            return self.cpu_us()
        for _ in range(QUIET_INTERVALS_MAX):
            before = self.cpu_us()
            time.sleep(QUIET_INTERVAL_SECONDS)
            if self.cpu_us() - before <= QUIET_CORES * QUIET_INTERVAL_SECONDS * 1e6 * len(self.pids):
                return before
        return self.cpu_us()

    @contextlib.contextmanager
    def profiled(self, label: str, with_client: bool) -> Iterator[None]:
        if not self.places.profiles:
            yield
            return
        file = self.places.profiles / f"{self.case}-{self.server.name}-{self.n}-{'_'.join(re.findall(r'\w+', label))}.data"
        # The commands are children of this process, and perf follows children.
        pids = ",".join(map(str, [*self.pids, os.getpid()] if with_client else self.pids))
        with subprocess.Popen(["perf", "record", "-q", "-N", "-e", "cpu-clock", "-F", "2000", "-p", pids, "-o", file]) as perf:
            try:
                time.sleep(PERF_START_SECONDS)
                yield
            finally:
                perf.send_signal(signal.SIGINT)

    def row(self, label: str, cpu_us: float) -> Row:
        return Row(self.case, label, self.server.name, self.size, self.n, cpu_us)

    @contextlib.contextmanager
    def meter(self, label: str, units: float, with_client: bool = False) -> Iterator[None]:
        """Adds a row with the CPU time of the servers from the start of the block until they are quiet again, divided by `units`.

        `with_client` adds the CPU time of the commands that the block runs. No server may start or end in the block.
        """
        self.settle()
        with self.profiled(label, with_client):
            written_before = self.written_bytes()
            began = time.monotonic()
            commands_before = commands.cpu_seconds()
            servers_before = self.cpu_us()
            yield
            seconds = time.monotonic() - began
            servers_us = self.settle() - servers_before
            client_us = (commands.cpu_seconds() - commands_before) * 1e6 if with_client else 0
        written = self.written_bytes()
        row = dataclasses.replace(
            self.row(f"{label} + client" if with_client else label, (servers_us + client_us) / units),
            client_us=client_us / units,
            written_bytes=None if written is None or written_before is None else int((written - written_before) / units),
            seconds=seconds,
            peak_memory_mib=self.total("status", "VmHWM") >> 10,
        )
        self.rows.append(row)
