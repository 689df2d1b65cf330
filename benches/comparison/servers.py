"""How each server is installed and started. All listen only on loopback, and none checks for updates or sends telemetry."""

import contextlib
import dataclasses
import os
import pathlib
import re
import secrets
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, free_port
from other_stores import run_minio, run_seaweedfs, serving

from . import TARGET

INSTALLED = TARGET / "compared-servers"
# The package of conda-forge that has each program.
PACKAGES = {"minio": "minio-server", "mc": "minio-client", "weed": "seaweedfs", "garage": "garage"}
SEAWEEDFS_VOLUME_MB_DEFAULT = 30_000
# For three heartbeats of 5 s after its election, the master holds up PUTs.
SEAWEEDFS_WARM_UP_SECONDS = 16


@dataclasses.dataclass(frozen=True)
class Running:
    url: str
    pid: int
    access_key: str = ACCESS_KEY
    secret_key: str = SECRET_KEY


@dataclasses.dataclass(frozen=True)
class Server:
    name: str
    version: str
    redundancy: str
    # What is on the disk when a PUT is answered. README.md says how this is known.
    flushes: str
    # Runs it with its data in an empty folder.
    start: Callable[[pathlib.Path], contextlib.AbstractContextManager[Running]]


def find(program: str) -> str | None:
    folders = [os.environ.get("PATH", ""), TARGET / "conda-forge/bin", INSTALLED / "bin"]
    return shutil.which(program, path=os.pathsep.join(map(str, folders)))


def installed(program: str) -> str:
    """The path of a program, which is installed first if it is missing."""
    if path := find(program):
        return os.path.abspath(path)
    advice = f"Put `{program}` on the PATH, or leave it out with --servers."
    if not shutil.which("micromamba"):
        raise SystemExit(f"{program} is missing, and so is micromamba, which would install it from conda-forge. {advice}")
    print(f"installing {PACKAGES[program]} from conda-forge in {INSTALLED}", flush=True)
    action = "install" if (INSTALLED / "conda-meta").exists() else "create"
    folders = [f"--root-prefix={INSTALLED}-cache", f"--prefix={INSTALLED}"]
    command = ["micromamba", action, "--quiet", "--yes", *folders, "--override-channels", "--channel=conda-forge", PACKAGES[program]]
    if subprocess.run(command, check=False).returncode:
        raise SystemExit(f"micromamba cannot install {PACKAGES[program]}. {advice}")
    return str(INSTALLED / "bin" / program)


def version(program: str, flag: str = "--version") -> str:
    """What the program says, or else its package: Garage of conda-forge names only a commit."""
    path = pathlib.Path(program).resolve()
    said = subprocess.run([program, flag], capture_output=True, text=True, check=True).stdout.partition("\n")[0]
    packages = [file.name for file in path.parent.parent.glob(f"conda-meta/{path.name}-*.json")]
    found = re.search(r"\d{4}-\d\d-\d\d|\d+(\.\d+)+", " ".join([said, *packages]))
    return found[0] if found else said


def buckets(binaries: pathlib.Path, name: str = "Buckets", *flags: str) -> Server:
    program = str(binaries.absolute() / "bucketsd")
    if not os.access(program, os.X_OK):
        raise SystemExit(f"{program} is missing: `benches/build.sh` builds it.")

    @contextlib.contextmanager
    def start(home: pathlib.Path) -> Iterator[Running]:
        address = f"127.0.0.1:{free_port()}"
        keys = {"BUCKETS_ROOT_ACCESS_KEY": ACCESS_KEY, "BUCKETS_ROOT_SECRET_KEY": SECRET_KEY}
        with serving([program, "--dev", str(home / "data"), "--listen", address, *flags], home, f"http://{address}/ready", keys) as pid:
            yield Running(f"http://{address}", pid)

    return Server(name, version(program), "2+2", "data and metadata", start)


def minio(path: str | None = None) -> Server:
    program = os.path.abspath(shutil.which(path) or path) if path else installed("minio")

    @contextlib.contextmanager
    def start(home: pathlib.Path) -> Iterator[Running]:
        with run_minio(program, home, "disk{1...4}", MINIO_BROWSER="off") as (url, pid):
            yield Running(url, pid)

    return Server("MinIO", version(program), "2+2", "files, but not their renames", start)


def seaweedfs() -> Server:
    program = installed("weed")

    @contextlib.contextmanager
    def start(home: pathlib.Path) -> Iterator[Running]:
        with run_seaweedfs(program, home, SEAWEEDFS_VOLUME_MB_DEFAULT) as (url, pid):
            time.sleep(SEAWEEDFS_WARM_UP_SECONDS)
            yield Running(url, pid)

    return Server("SeaweedFS", version(program, "version"), "1 copy", "nothing", start)


def garage() -> Server:
    program = installed("garage")

    @contextlib.contextmanager
    def start(home: pathlib.Path) -> Iterator[Running]:
        s3, rpc, admin = (f"127.0.0.1:{free_port()}" for _ in range(3))
        (home / "garage.toml").write_text(f"""
            metadata_dir = "meta"
            data_dir = "data"
            replication_factor = 1
            # The bodies of bucketsbench repeat a pattern, so it would write only a part of them.
            compression_level = "none"
            rpc_bind_addr = "{rpc}"
            rpc_public_addr = "{rpc}"
            rpc_secret = "{secrets.token_hex(32)}"
            s3_api = {{ api_bind_addr = "{s3}", s3_region = "us-east-1" }}
            admin = {{ api_bind_addr = "{admin}" }}
        """)
        command = [program, "--config", "garage.toml"]

        def control(*words: str) -> str:
            done = subprocess.run([*command, *words], cwd=home, env=clean_environment(), capture_output=True, text=True, check=False)
            if done.returncode:
                raise SystemExit(f"garage {words[0]} {words[1]} failed: {done.stderr}")
            return done.stdout

        # By default it logs each request, which the others do not.
        with serving([*command, "server"], home, f"http://{admin}/metrics", {"RUST_LOG": "warn"}) as pid:
            control("layout", "assign", "--zone=one", "--capacity=1TB", control("node", "id", "--quiet").partition("@")[0])
            control("layout", "apply", "--version=1")
            # It takes only keys of this form.
            access_key, secret_key = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
            control("key", "import", "--yes", access_key, secret_key)
            control("key", "allow", "--create-bucket", access_key)
            yield Running(f"http://{s3}", pid, access_key, secret_key)

    return Server("Garage", version(program), "1 copy", "nothing", start)
