"""Measures jobs on one running server with bucketsbench. A job that had a failed request has no figures."""

import contextlib
import dataclasses
import json
import os
import pathlib
import secrets
import signal
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from bucketsd import clean_environment

from .jobs import LARGE_PUTS_PER_SECOND, SMALL, Job
from .results import HELD_SHARE, Sample
from .servers import Running

# A short run says little about the rate, so the next one has at most so many times its requests.
GROWTH_MAX = 50
# Requests that begin in a warm-up count if they end after it. With so many for each client, that adds at most 5 %.
WARM_REQUESTS_MIN = 20
# A run is given up when it takes so much longer than expected.
PATIENCE_SECONDS = 90
# For a server to take PUTs after its start, or after the loss of a node.
RECOVERY_SECONDS = 30
# For the other nodes to notice that one is down.
DETECTION_SECONDS = 5
# A server is idle when it has used less than this share of a core for so many seconds.
IDLE_CORES = 0.05
IDLE_SECONDS = 2


class RequestsFailed(Exception):
    pass


class ServerStuck(Exception):
    """Further jobs on this server would only take time."""


def report_of(client: subprocess.Popen[str], seconds: float) -> Any:
    """Waits for a run of bucketsbench that should take so long."""
    try:
        output, message = client.communicate(timeout=seconds + PATIENCE_SECONDS)
    except subprocess.TimeoutExpired as error:
        raise ServerStuck(f"a run did not end within {error.timeout:.0f} s") from None
    if not output:
        raise RequestsFailed(message.strip().removeprefix("bucketsbench: "))
    (report,) = json.loads(output)["jobs"]
    if errors := [f"{count} x {error}" for error, count in report["errors"].items()] + report["wrong_answer_examples"]:
        raise RequestsFailed(", ".join(errors))
    return report


def sample_of(job: Job, report: Any, note: str = "") -> Sample:
    if not report["operations"]:
        raise RequestsFailed("no answer in the measured time")
    figures = report["operations"][job.operation]
    return Sample(
        rate=round(figures["per_second" if job.size == SMALL else "mb_per_second"], 3),
        p50_ms=round(figures["latency_us"]["p50"] / 1000, 3),
        p99_ms=round(figures["latency_us"]["p99"] / 1000, 3),
        cpu_us=round(sum(node["cpu_us_per_operation"] for node in report["servers"]), 2),
        requests=figures["count"],
        note=note,
    )


def keys_of(job: Job) -> tuple[str, ...]:
    """The flags that name its objects. Jobs that read the same number and size of objects share them."""
    if not job.objects:
        return f"--size={job.size}", f"--prefix=run-{secrets.token_hex(4)}/"
    prefix = f"{'written' if job.is_write else 'read'}-{job.objects}/"
    return f"--size={job.size}", f"--prefix={prefix}", f"--objects={job.objects}", "--prepare=no"


class Load:
    def __init__(self, program: pathlib.Path, server: Running, home: pathlib.Path, has_memory_limit: bool) -> None:
        self.program = program
        self.server = server
        self.home = home
        self.has_memory_limit = has_memory_limit
        # The nodes that are up.
        self.nodes = [server, *server.other_nodes]
        self.prepared: set[tuple[str, ...]] = set()

    @contextlib.contextmanager
    def sending(self, *flags: str) -> Iterator[subprocess.Popen[str]]:
        command = [str(self.program), "--json", f"--endpoint={','.join(node.url for node in self.nodes)}", *flags]
        command += [f"--server-pid={node.pid}" for node in self.nodes]
        # Each run reads in another order and writes other bodies: Garage would not store the same one again.
        command.append(f"--seed={secrets.randbits(32)}")
        if self.server.ca:
            command.append(f"--ca={self.server.ca}")
        keys = {"BUCKETS_ROOT_ACCESS_KEY": self.server.access_key, "BUCKETS_ROOT_SECRET_KEY": self.server.secret_key}
        with subprocess.Popen(command, env=clean_environment() | keys, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as client:
            try:
                yield client
            finally:
                client.kill()

    def send(self, *flags: str, seconds: float = 0) -> Any:
        with self.sending(*flags) as client:
            return report_of(client, seconds)

    def send_job(self, job: Job, *flags: str) -> Any:
        # "mixed" overwrites with other bodies, and no two clients write the same key.
        operation = ["--rw=mixed", "--mix=put=100"] if job.is_write and job.objects else [f"--rw={job.operation}"]
        return self.send(*operation, *keys_of(job), f"--iodepth={job.clients}", *job.flags, *flags, seconds=job.seconds)

    def sync(self) -> None:
        """Writes what the server has left in the page cache, which would disturb the next run."""
        subprocess.run(["sync", "--file-system", self.home], check=True)

    def wait_for_puts(self) -> None:
        """Also creates the bucket, and SeaweedFS's volumes for it."""
        deadline = time.monotonic() + RECOVERY_SECONDS
        while True:
            try:
                self.send("--rw=put", "--iodepth=6", "--ops=24")
                return
            except RequestsFailed as failure:
                # Waiting does not help against wrong keys.
                if time.monotonic() > deadline or "SignatureDoesNotMatch" in str(failure):
                    raise ServerStuck(str(failure)) from None
                time.sleep(1)

    def prepare(self, job: Job) -> None:
        """Puts its objects unless they exist, and warms the caches."""
        keys = keys_of(job)
        if not job.objects or keys in self.prepared:
            return
        # Few large PUTs at once, so that no server exceeds a limit of its memory.
        clients = f"--iodepth={32 if job.size == SMALL else 4}"
        puts = ["--rw=put", *keys, clients, f"--ops={job.objects}"]
        seconds = job.objects / (100 if job.size == SMALL else 10)
        try:
            self.send(*puts, seconds=seconds)
        except RequestsFailed:
            # These PUTs are not measured, so one failure should not cost the server its row.
            self.send(*puts, seconds=seconds)
        if job.size != SMALL and not job.is_write:
            reads = -(-job.objects // 3) if self.has_memory_limit else 3 * job.objects
            self.send("--rw=get", *keys, clients, "--access=sequential", f"--ops={reads}", seconds=reads / 10)
        self.prepared.add(keys)

    def lose_node(self, jobs: list[Job]) -> None:
        """Kills the last node, unless it is down. The objects of the jobs are put first, so that they lose chunks."""
        if self.server.other_nodes[-1] not in self.nodes:
            return
        for job in jobs:
            self.prepare(job)
        os.kill(self.nodes.pop().pid, signal.SIGKILL)
        time.sleep(DETECTION_SECONDS)
        self.wait_for_puts()

    def measure(self, job: Job, earlier: list[Sample]) -> Sample:
        self.prepare(job)
        self.sync()
        if job.is_lasting:
            return self.with_work_left(job)
        if job.rate:
            return self.at_fixed_rate(job)
        return self.at_full_rate(job, earlier[-1].requests if earlier else 2 * job.clients)

    def at_full_rate(self, job: Job, requests: int) -> Sample:
        """Sends more and more requests, until they take long enough.

        A fixed time would cut off the requests in progress, which are most of them if they are slow.
        """
        while True:
            flags = [f"--ops={requests}"]
            if job.operation == "delete":
                flags.append(f"--objects={requests}")
            elif requests >= WARM_REQUESTS_MIN * job.clients:
                flags.append("--warmup=250ms")
            report = self.send_job(job, *flags)
            if report["measured_seconds"] >= job.seconds * 2 / 3:
                break
            requests = min(requests * GROWTH_MAX, round(report["operations_per_second"] * job.seconds) + 1)
            self.sync()
        # Only root may see what bucketsd reads.
        read = [node["storage_read_bytes"] for node in report["servers"] if "storage_read_bytes" in node]
        if self.has_memory_limit and read:
            return sample_of(job, report, f"the disk read {sum(read) / report['operations'][job.operation]['bytes']:.1f} times as much")
        return sample_of(job, report)

    def at_fixed_rate(self, job: Job) -> Sample:
        flags = [f"--rate={job.rate}", f"--runtime={job.seconds}", "--warmup=500ms"]
        notes = []
        if job.beside_large_puts:
            seconds = job.seconds + 1
            large = ["--rw=put", "--size=16MiB", "--iodepth=4", f"--rate={LARGE_PUTS_PER_SECOND}", f"--runtime={seconds}", "--warmup=0"]
            with self.sending(*large) as other:
                report = self.send_job(job, *flags)
                # The PUTs of the last second may be in progress.
                if round(report_of(other, seconds)["operations_per_second"] * seconds) < LARGE_PUTS_PER_SECOND * job.seconds:
                    notes.append("the large PUTs fell behind")
        else:
            report = self.send_job(job, *flags)
        if report["operations_per_second"] < job.rate * HELD_SHARE:
            notes.append("did not hold the rate")
        return sample_of(job, report, ", ".join(notes))

    def cpu_seconds(self) -> float:
        fields = pathlib.Path(f"/proc/{self.server.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def with_work_left(self, job: Job) -> Sample:
        """The CPU time counts until the server is idle and its data is on the disk, but at most for half of the job's time more."""
        before = self.cpu_seconds()
        report = self.send_job(job, f"--runtime={job.seconds}", "--warmup=0")
        ended = time.monotonic()
        self.sync()
        busy_until = time.monotonic()
        used = self.cpu_seconds()
        limit = ended + job.seconds / 2
        while busy_until < limit and time.monotonic() < max(busy_until, ended + self.server.defers_seconds) + IDLE_SECONDS:
            earlier = self.cpu_seconds()
            time.sleep(1)
            if self.cpu_seconds() - earlier > IDLE_CORES:
                busy_until = time.monotonic()
                used = self.cpu_seconds()
        sample = sample_of(job, report, f"{'idle' if busy_until < limit else 'still busy'} after {busy_until - ended:.0f} s")
        return dataclasses.replace(sample, cpu_us=round((used - before) * 1e6 / sample.requests, 2))
