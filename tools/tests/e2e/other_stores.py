"""Real servers of S3 that objects are copied from and to. All have the root keys of the tests.

The benchmarks start them too, so this needs only the standard library.
"""

import contextlib
import json
import pathlib
import subprocess
import urllib.request
from collections.abc import Iterator
from typing import NamedTuple

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, free_port, wait_until


class Store(NamedTuple):
    url: str
    pid: int


@contextlib.contextmanager
def serving(command: list[str], directory: pathlib.Path, ready_url: str, environment: dict[str, str]) -> Iterator[int]:
    """Returns the id of the process when `ready_url` answers."""
    log_path = directory / "server.log"

    def is_ready() -> bool:
        assert process.poll() is None, log_path.read_text()
        with contextlib.suppress(OSError), urllib.request.urlopen(ready_url, timeout=5):
            return True
        return False

    with open(log_path, "w") as log:
        environment = clean_environment() | {"HOME": str(directory)} | environment
        process = subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log)
    try:
        wait_until(is_ready, 120, log_path.read_text)
        yield process.pid
    finally:
        process.kill()
        process.wait()


@contextlib.contextmanager
def run_minio(program: str, directory: pathlib.Path, disks: str = "minio", *pools: str, **settings: str) -> Iterator[Store]:
    """`disks` is a folder or a pattern of folders, like each further pool. `settings` are further variables of its environment."""
    address = f"127.0.0.1:{free_port()}"
    folders = [str(directory / pattern) for pattern in (disks, *pools)]
    command = [program, "server", *folders, "--address", address, "--console-address", f"127.0.0.1:{free_port()}"]
    # Without MINIO_CI_CD it refuses the disk of the system.
    environment = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_CI_CD": "1", "MINIO_UPDATE": "off"}
    with serving(command, directory, f"http://{address}/minio/health/cluster", environment | settings) as pid:
        yield Store(f"http://{address}", pid)


@contextlib.contextmanager
def run_seaweedfs(program: str, directory: pathlib.Path, volume_mb: int = 64) -> Iterator[Store]:
    keys = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
    identities = directory / "identities.json"
    identities.write_text(json.dumps({"identities": [{"name": "root", "credentials": [keys], "actions": ["Admin"]}]}))
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    flags: dict[str, object] = {"dir": directory, "ip": "127.0.0.1", "s3": "true", "s3.config": identities, "s3.port.iceberg": 0, **ports}
    flags |= {"master.telemetry": "false", "master.electionTimeout": "300ms", "master.volumeSizeLimitMB": volume_mb, "volume.max": 1000}
    # Relative, because the path of a socket has at most 107 bytes.
    flags |= {"filer.localSocket": "f.sock", "s3.localSocket": "s.sock"}
    url = f"http://127.0.0.1:{ports['s3.port']}"
    with serving([program, "server", *(f"-{name}={value}" for name, value in flags.items())], directory, f"{url}/status", {}) as pid:
        yield Store(url, pid)
