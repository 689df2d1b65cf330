#!/usr/bin/env python3
"""Compares transitions to a tier and reads of a gateway bucket with rclone, and cached reads with local ones.

    ./benches/remotes.py target/dist [DIRECTORY] [MIB]

One node with two cores and four disks, coded 2+2, and one MinIO, all in DIRECTORY (default: here). The object has MIB MiB (default: 2048),
and needs up to eight times that space. Reads are medians of three, in turns. CPU time and memory are those of the node or of rclone.
Needs MinIO, which ./test.sh installs, and rclone.
"""

import contextlib
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from large_reads import running
from rebuild import ENVIRONMENT

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tools/tests/e2e"))
from bucketsd import ACCESS_KEY, SECRET_KEY, TARGET, clean_environment, free_port, wait_until  # noqa: E402
from other_stores import run_minio, serving  # noqa: E402

ROUNDS = 3
ROOT = (ENVIRONMENT["BUCKETS_ROOT_ACCESS_KEY"], ENVIRONMENT["BUCKETS_ROOT_SECRET_KEY"])
RULE = "<Rule><Status>Enabled</Status><Filter/><Transition><Days>1</Days><StorageClass>COLD</StorageClass></Transition></Rule>"


class Cost(NamedTuple):
    seconds: float
    cpu_seconds: float
    peak_mib: float


def cpu_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cost_for(pid: int, work: Callable[[], object]) -> Cost:
    """What a server needs meanwhile."""
    # This resets the peak.
    pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")
    began, cpu = time.monotonic(), cpu_seconds(pid)
    work()
    peak_kib = re.findall(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[0]
    return Cost(time.monotonic() - began, cpu_seconds(pid) - cpu, int(peak_kib) / 1024)


def stores(**urls_and_keys: tuple[str, str, str]) -> dict[str, str]:
    """The variables that name servers of S3 to rclone."""
    found = {"RCLONE_CONFIG": os.devnull, "RCLONE_S3_FORCE_PATH_STYLE": "true"}
    for name, (url, access_key, secret_key) in urls_and_keys.items():
        settings = {"TYPE": "s3", "PROVIDER": "Minio", "ENDPOINT": url, "ACCESS_KEY_ID": access_key, "SECRET_ACCESS_KEY": secret_key}
        found |= {f"RCLONE_CONFIG_{name.upper()}_{setting}": value for setting, value in settings.items()}
    return found


def rclone(environment: dict[str, str], *arguments: str) -> Cost:
    began = time.monotonic()
    pid = os.posix_spawnp("rclone", ["rclone", "--quiet", *arguments], clean_environment() | environment)
    _, status, usage = os.wait4(pid, 0)
    assert status == 0, f"rclone {arguments[0]} has failed"
    return Cost(time.monotonic() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


def download(pid: int, url: str, size: int, is_signed: bool = True) -> Cost:
    signed = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(ROOT), "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD")
    command = ["curl", "--silent", "--show-error", "--fail", "--output", os.devnull, "--write-out", "%{size_download}", url]

    def work() -> None:
        assert int(subprocess.check_output([*command, *(signed if is_signed else ())])) == size

    return cost_for(pid, work)


def compare(size: int, measures: dict[str, Callable[[], Cost]], rounds: int = ROUNDS) -> None:
    costs = [[measure() for measure in measures.values()] for _ in range(rounds)]
    for name, own in zip(measures, zip(*costs, strict=True), strict=True):
        seconds, cpu, _ = map(statistics.median, zip(*own, strict=True))
        peak = max(cost.peak_mib for cost in own)
        print(f"| {name} | {size / seconds / 1e6:,.0f} | {cpu / size * 1e9:.2f} | {peak:,.0f} |", flush=True)


def transition(node: Any, size: int) -> Cost:
    """From the first request to the tier until the last part refers to it."""

    def wait_for(metric: str, least: float, pause: float) -> None:
        while node.metric(f"buckets_{metric}_total") < least:
            time.sleep(pause)

    written = node.metric("buckets_remote_bytes_written_total")
    node.send("PUT", "/local?lifecycle=", f"<LifecycleConfiguration>{RULE}</LifecycleConfiguration>")
    wait_for("remote_bytes_written", written + 1, 0.02)
    # Each look costs the node CPU time.
    return cost_for(node.server.pid, lambda: wait_for("bytes_moved_to_tiers", size, 0.5))


def fill_cache(node: Any, size: int) -> bool:
    """Returns whether all of the object was there already."""
    before = node.metric("buckets_gateway_cached_bytes_read_total")
    download(node.server.pid, f"{node.endpoint}/gateway/body", size)
    return bool(node.metric("buckets_gateway_cached_bytes_read_total") - before == size)


@contextlib.contextmanager
def rclone_server(directory: pathlib.Path, environment: dict[str, str]) -> Iterator[tuple[int, str]]:
    address = f"127.0.0.1:{free_port()}"
    directory.mkdir()
    with serving(["rclone", "serve", "http", "minio:there", "--addr", address], directory, f"http://{address}", environment) as pid:
        yield pid, f"http://{address}/body"


def measure(node: Any, minio: str, mib: int) -> None:
    size, file, pid = mib << 20, node.home / "body", node.server.pid
    environment = stores(minio=(minio, ACCESS_KEY, SECRET_KEY), node=(node.endpoint, *ROOT))
    with file.open("wb") as opened:
        opened.writelines(os.urandom(1 << 20) for _ in range(mib))
    rclone(environment, "copyto", "--s3-chunk-size", "64M", str(file), "node:local/body")
    file.unlink()
    for bucket in ("there", "tier"):
        rclone(environment, "mkdir", f"minio:{bucket}")
    secret = node.home / "secret"
    secret.write_text(SECRET_KEY)
    there = ("--remote-endpoint", minio, "--remote-access-key", ACCESS_KEY, "--remote-secret-file", secret)
    node.control("tier", "add", "COLD", *there, "--bucket", "tier")
    node.control("gateway", "add", "gateway", *there, "--bucket", "there", "--cache-size", "0", "--cache-age", "1d")

    def get(bucket: str) -> Callable[[], Cost]:
        return lambda: download(pid, f"{node.endpoint}/{bucket}/body", size)

    print(f"| {mib:,} MiB | MB/s | CPU, s per GB | peak memory, MiB |\n|---|---|---|---|")
    compare(size, {"`rclone copyto`, node to MinIO": lambda: rclone(environment, "copyto", "node:local/body", "minio:there/body")}, 1)
    with rclone_server(node.home / "rclone", environment) as (other, url):
        theirs = {
            "GET from `rclone serve http`": lambda: download(other, url, size, is_signed=False),
            "`rclone cat`": lambda: rclone(environment, "cat", "--discard", "minio:there/body"),
        }
        compare(size, {"GET from a gateway bucket without a cache": get("gateway"), **theirs})
    node.control("gateway", "cache", "gateway", "--cache-size", f"{3 * mib}MiB")
    wait_until(lambda: fill_cache(node, size), 24 * 3600)
    compare(size, {"GET from its cache": get("gateway"), "GET of a local object": get("local")})
    compare(size, {"transition to a tier": lambda: transition(node, size)}, 1)
    compare(size, {"GET from the tier": get("local")})


def main() -> None:
    program = shutil.which("minio", path=f"{TARGET / 'conda-forge/bin'}:{os.environ['PATH']}") or sys.exit("MinIO is not installed")
    options = ("--scrub-every", "never", "--cache", "64MiB", "--lifecycle-day", "1s")
    with running(*options, cores=2) as node, run_minio(program, node.home) as minio:
        measure(node, minio.url, int(sys.argv[3]) if len(sys.argv) > 3 else 2048)


if __name__ == "__main__":
    main()
