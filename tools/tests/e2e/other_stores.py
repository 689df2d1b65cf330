"""Real servers of S3 that objects are copied from and to. All have the root keys of the tests.

The benchmarks start them too, so this needs only the standard library.
"""

import contextlib
import json
import pathlib
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, free_port, wait_until

# Without MINIO_CI_CD it refuses the disk of the system.
MINIO_ENVIRONMENT = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_CI_CD": "1", "MINIO_UPDATE": "off"}


class Store(NamedTuple):
    url: str
    pid: int


@contextlib.contextmanager
def started(command: list[str], directory: pathlib.Path, environment: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    with open(directory / "server.log", "w") as log:
        environment = clean_environment() | {"HOME": str(directory)} | environment
        process = subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def wait_for_answer(process: subprocess.Popen[bytes], directory: pathlib.Path, url: str, ca: pathlib.Path | None = None) -> None:
    log_path = directory / "server.log"
    context = ssl.create_default_context(cafile=ca) if ca else None

    def is_ready() -> bool:
        assert process.poll() is None, log_path.read_text()
        with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=5, context=context):
            return True
        return False

    wait_until(is_ready, 120, log_path.read_text)


@contextlib.contextmanager
def serving(command: list[str], directory: pathlib.Path, ready_url: str, environment: dict[str, str]) -> Iterator[int]:
    """Returns the id of the process when `ready_url` answers."""
    with started(command, directory, environment) as process:
        wait_for_answer(process, directory, ready_url)
        yield process.pid


@contextlib.contextmanager
def run_minio(
    program: str, directory: pathlib.Path, disks: str = "minio", *pools: str, flags: Sequence[str] = (), **settings: str
) -> Iterator[Store]:
    """`disks` is a folder or a pattern of folders, like each further pool. `settings` are further variables of its environment."""
    address = f"127.0.0.1:{free_port()}"
    folders = [str(directory / pattern) for pattern in (disks, *pools)]
    command = [program, *flags, "server", *folders, "--address", address, "--console-address", f"127.0.0.1:{free_port()}"]
    with serving(command, directory, f"http://{address}/minio/health/cluster", MINIO_ENVIRONMENT | settings) as pid:
        yield Store(f"http://{address}", pid)


@contextlib.contextmanager
def run_seaweedfs(program: str, directory: pathlib.Path, volume_mb: int = 64, more: dict[str, object] | None = None) -> Iterator[Store]:
    keys = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
    identities = directory / "identities.json"
    identities.write_text(json.dumps({"identities": [{"name": "root", "credentials": [keys], "actions": ["Admin"]}]}))
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    flags: dict[str, object] = {"dir": directory, "ip": "127.0.0.1", "s3": "true", "s3.config": identities, "s3.port.iceberg": 0, **ports}
    flags |= {"master.telemetry": "false", "master.electionTimeout": "300ms", "master.volumeSizeLimitMB": volume_mb, "volume.max": 1000}
    # Relative, because the path of a socket has at most 107 bytes.
    flags |= {"filer.localSocket": "f.sock", "s3.localSocket": "s.sock", **(more or {})}
    url = f"http://127.0.0.1:{ports['s3.port']}"
    with serving([program, "server", *(f"-{name}={value}" for name, value in flags.items())], directory, f"{url}/status", {}) as pid:
        yield Store(url, pid)
