"""Runs the jobs of node.ini on servers in turn.

Only one server runs at a time, so that none pays for the background work of another. A job that had a failed request has no figures.
"""

import configparser
import dataclasses
import json
import pathlib
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Any

from bucketsd import clean_environment

from . import REPOSITORY
from .servers import Running, Server

SMALL = "4KiB"
PAGE_KEYS = 1000
# A short run says little about the rate, so the next one has at most so many times its requests.
GROWTH_MAX = 50
# Requests that begin in a warm-up count if they end after it. With so many for each client, that adds at most 5 %.
WARM_REQUESTS_MIN = 20


@dataclasses.dataclass(frozen=True)
class Job:
    name: str
    operation: str
    size: str
    clients: int
    # How many objects it reads.
    objects: int

    @property
    def title(self) -> str:
        what = f"{min(self.objects, PAGE_KEYS):,} keys" if self.operation == "list" else f"{self.size[:-3]} {self.size[-3:]}"
        return f"{self.operation.upper()} {what}, {self.clients} client{'s' if self.clients > 1 else ''}"

    @property
    def rank(self) -> tuple[bool, bool]:
        """Small objects come before large ones, and reads before the writes that would disturb them."""
        return self.size != SMALL, self.operation in ("put", "delete")

    @property
    def unit(self) -> str:
        return "requests/s" if self.size == SMALL else "MB/s"

    def flags(self, requests: int) -> dict[str, object]:
        flags: dict[str, object] = {"rw": self.operation, "size": self.size, "iodepth": self.clients, "ops": requests}
        if self.operation == "delete":
            return flags | {"objects": requests}
        if requests >= WARM_REQUESTS_MIN * self.clients:
            flags["warmup"] = "250ms"
        if self.operation != "put":
            return flags | {"objects": self.objects}
        if self.size == SMALL:
            return flags
        # Large PUTs are too few for a warm-up, but the first one of a bucket waits for SeaweedFS's volumes. "mixed" puts its keys before it
        # measures. It overwrites them with other bodies: Garage would not write the same one again.
        return flags | {"rw": "mixed", "mix": "put=100", "objects": self.clients}


@dataclasses.dataclass(frozen=True)
class Sample:
    # In the unit of the job.
    rate: float
    cpu_us: float


@dataclasses.dataclass
class Cell:
    """The rounds of one job on one server."""

    samples: list[Sample] = dataclasses.field(default_factory=list)
    failure: str | None = None
    # How many requests the next run sends, by the rate of the last one.
    requests: int = 0

    @property
    def rate(self) -> float:
        return statistics.median(sample.rate for sample in self.samples)

    @property
    def cpu_us(self) -> float:
        return statistics.median(sample.cpu_us for sample in self.samples)


# For each job, the cells by the name of the server.
Results = dict[Job, dict[str, Cell]]


def has_failures(results: Results) -> bool:
    return any(cell.failure for cells in results.values() for cell in cells.values())


class RequestsFailed(Exception):
    pass


def read_jobs(patterns: list[str], small_objects: int) -> list[Job]:
    """Those that have one of the patterns in their name."""
    file = configparser.ConfigParser(allow_no_value=True, default_section="global")
    file.read(REPOSITORY / "benches/node.ini")
    jobs = []
    for name in file.sections():
        if any(pattern in name for pattern in patterns):
            section = file[name]
            operation, size, clients = section["rw"], section.get("size", SMALL), section.getint("iodepth", 1)
            objects = small_objects if size == SMALL else int(section["objects"])
            jobs.append(Job(name, operation, size, clients, objects))
    if not jobs:
        raise SystemExit(f"No job has such a name. The jobs are: {', '.join(file.sections())}.")
    return jobs


@dataclasses.dataclass(frozen=True)
class Plan:
    servers: list[Server]
    jobs: list[Job]
    # The folder with bucketsbench.
    binaries: pathlib.Path
    # Where the servers keep their data.
    directory: pathlib.Path
    rounds: int
    seconds: float
    # Whether each job gets new servers. Its measurements are then closer in time, but SeaweedFS starts too slowly for that.
    short_turns: bool

    def turns(self) -> list[tuple[Server, list[Job]]]:
        """Each is a new server, and the jobs that it does. Every other round has the servers in reverse order."""
        jobs = sorted(self.jobs, key=lambda job: job.rank)
        groups = [[job] for job in jobs] if self.short_turns else [jobs]
        orders = [self.servers[:: -1 if number % 2 else 1] for number in range(self.rounds)]
        return [(server, group) for order in orders for group in groups for server in order]

    def send(self, server: Running, job: Job, requests: int) -> Any:
        """Runs bucketsbench, which first puts the objects that it needs. Returns its report."""
        # What a server has left in the page cache would be written during this run.
        subprocess.run(["sync", "--file-system", self.directory], check=True)
        # A new bucket: SeaweedFS says of an existing one that it belongs to somebody else. A new prefix: the bodies depend on it.
        run = f"run-{secrets.token_hex(4)}"
        target = {"endpoint": server.url, "server-pid": server.pid, "bucket": run, "prefix": f"{run}/"}
        flags = [f"--{name}={value}" for name, value in (target | job.flags(requests)).items()]
        command = [str(self.binaries.absolute() / "bucketsbench"), "--json", *flags]
        keys = {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key}
        done = subprocess.run(command, env=clean_environment() | keys, capture_output=True, text=True, check=False)
        if not done.stdout:
            raise RequestsFailed(done.stderr.strip().removeprefix("bucketsbench: "))
        (report,) = json.loads(done.stdout)["jobs"]
        if done.returncode:
            raise RequestsFailed(", ".join(f"{count} x {error}" for error, count in report["errors"].items()))
        return report

    def measure(self, server: Running, job: Job, cell: Cell) -> Sample:
        """Sends more and more requests, until they take long enough.

        A fixed time would cut off the requests in progress, which are most of them if they are slow.
        """
        while True:
            requests = max(cell.requests, 2 * job.clients)
            report = self.send(server, job, requests)
            cell.requests = min(requests * GROWTH_MAX, round(report["operations_per_second"] * self.seconds) + 1)
            if report["measured_seconds"] >= self.seconds * 2 / 3:
                rate = report["operations"][job.operation]["per_second" if job.size == SMALL else "mb_per_second"]
                return Sample(rate, report["servers"][0]["cpu_us_per_operation"])

    def run(self) -> Results:
        """Shows its progress on standard error."""
        program = self.binaries / "bucketsbench"
        if not program.exists():
            raise SystemExit(f"{program} is missing: `benches/build.sh` builds it.")
        self.directory.mkdir(parents=True, exist_ok=True)
        results = {job: {server.name: Cell() for server in self.servers} for job in self.jobs}
        turns, began = self.turns(), time.monotonic()
        for number, (server, jobs) in enumerate(turns, 1):
            with tempfile.TemporaryDirectory(dir=self.directory.absolute()) as home, server.start(pathlib.Path(home)) as running:
                for job in jobs:
                    cell = results[job][server.name]
                    try:
                        cell.samples.append(self.measure(running, job, cell))
                        outcome = f"{cell.samples[-1].rate:,.0f} {job.unit}"
                    except RequestsFailed as failure:
                        outcome = cell.failure = f"failed: {failure}"
                    progress = f"turn {number} of {len(turns)}, {time.monotonic() - began:.0f} s"
                    print(f"{progress}: {server.name}, {job.title}: {outcome}", file=sys.stderr, flush=True)
        return results
