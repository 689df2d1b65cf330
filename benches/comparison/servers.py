"""How each server is installed and started. All listen only on loopback, and none checks for updates or sends telemetry."""

import contextlib
import dataclasses
import os
import pathlib
import re
import secrets
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, free_port
from other_stores import MINIO_ENVIRONMENT, run_seaweedfs, serving, started, wait_for_answer

from . import TARGET

INSTALLED = TARGET / "compared-servers"
# The package of conda-forge that has each program.
PACKAGES = {"minio": "minio-server", "mc": "minio-client", "weed": "seaweedfs", "garage": "garage", "aws": "awscli"}
PACKAGES |= {"rclone": "rclone", "restic": "restic"}
SEAWEEDFS_VOLUME_MB_DEFAULT = 30_000
# For three heartbeats of 5 s after its election, the master holds up PUTs.
SEAWEEDFS_WARM_UP_SECONDS = 16
# A node that is ready may not be connected to the others yet. It then leaves out their disks, and misses objects that lie there.
MINIO_CONNECTING_SECONDS = 16
# Buckets packs small bodies between this age and twice that. With the default of minutes, that work would come after the measurement.
PACK_AFTER_SECONDS = 5


@dataclasses.dataclass(frozen=True)
class Setup:
    """How a group of jobs needs its servers."""

    nodes: int = 1
    # Whether servers that could use several folders get only one on each node.
    one_folder: bool = False
    # For HTTPS: a folder with public.crt and private.key.
    certificates: pathlib.Path | None = None
    control_group: pathlib.Path | None = None
    # Whether work that is usually put off for minutes should be done within seconds.
    defers_little: bool = False
    # Further flags and environment variables for `minio server` and `bucketsd server`.
    flags: tuple[str, ...] = ()
    variables: dict[str, str] = dataclasses.field(default_factory=dict)

    @property
    def certificate(self) -> pathlib.Path | None:
        return self.certificates / "public.crt" if self.certificates else None

    def launcher(self, program: str, home: pathlib.Path) -> str:
        """The program, or a script that enters the control group first: memory that was taken before would not count."""
        if not self.control_group:
            return program
        script = home / "limited.sh"
        processes = shlex.quote(str(self.control_group / "cgroup.procs"))
        script.write_text(f'#!/bin/sh\necho $$ >{processes} && exec {shlex.quote(program)} "$@"\n')
        script.chmod(0o755)
        return str(script)


@dataclasses.dataclass(frozen=True)
class Running:
    url: str
    pid: int
    access_key: str = ACCESS_KEY
    secret_key: str = SECRET_KEY
    # What clients must trust, if it serves HTTPS.
    ca: pathlib.Path | None = None
    other_nodes: tuple["Running", ...] = ()
    # How long it may be idle although work is left.
    defers_seconds: float = 0


@dataclasses.dataclass(frozen=True)
class Server:
    name: str
    version: str
    redundancy: str
    # What is on the disk when a PUT is answered. README.md says how this is known.
    flushes: str
    # Runs it with its data in an empty folder.
    run: Callable[[pathlib.Path, Setup], contextlib.AbstractContextManager[Running]]
    # Whether it is also compared with several nodes.
    has_cluster: bool = False
    has_tls: bool = True

    def start(self, home: pathlib.Path) -> contextlib.AbstractContextManager[Running]:
        """One node with HTTP."""
        return self.run(home, Setup())


def find(program: str) -> str | None:
    folders = [os.environ.get("PATH", ""), TARGET / "conda-forge/bin", INSTALLED / "bin"]
    return shutil.which(program, path=os.pathsep.join(map(str, folders)))


def installed(program: str) -> str:
    """The path of a program, which is installed first if it is missing."""
    if path := find(program):
        return os.path.abspath(path)
    advice = f"Put `{program}` on the PATH, or leave it out with --servers or --groups."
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
    """What the program says, or else its package: Garage and mc of conda-forge name no version."""
    path = pathlib.Path(program).resolve()
    said = subprocess.run([program, flag], capture_output=True, text=True, check=True).stdout.partition("\n")[0]
    packages = [file.name for file in path.parent.parent.glob(f"conda-meta/{PACKAGES.get(path.name, path.name)}-*.json")]
    found = re.search(r"\d{4}-\d\d-\d\d|\d+(\.\d+)+", " ".join([said, *packages]))
    return found[0] if found else said


@contextlib.contextmanager
def run_like_minio(command: list[str], home: pathlib.Path, setup: Setup, ready_path: str) -> Iterator[Running]:
    """One node has one folder or four, and each of several nodes one or two. Several folders have two parity chunks.

    Buckets takes the same command line as MinIO.
    """
    scheme = "https" if setup.certificates else "http"
    homes = {f"127.0.0.1:{free_port()}": home / f"node{number}" for number in range(setup.nodes)}
    names = ["disk1"] if setup.one_folder else ["disk1", "disk2"]
    urls = [f"{scheme}://{address}{folder}/{name}" for address, folder in homes.items() for name in names]
    disks = urls if setup.nodes > 1 else [str(home / ("data" if setup.one_folder else "disk{1...4}"))]
    flags = [*setup.flags, *([f"--certs-dir={setup.certificates}"] if setup.certificates else [])]
    parity = "EC:0" if setup.one_folder and setup.nodes == 1 else "EC:2"
    environment = MINIO_ENVIRONMENT | {"MINIO_BROWSER": "off", "MINIO_STORAGE_CLASS_STANDARD": parity} | setup.variables
    with contextlib.ExitStack() as stack:
        processes = {}
        for address, folder in homes.items():
            folder.mkdir(exist_ok=True)
            # In a container, MinIO must be told which of the loopback addresses is its own.
            own = environment | {"_MINIO_SERVER_LOCAL": address}
            processes[address] = stack.enter_context(started([*command, f"--address={address}", *flags, *disks], folder, own))
        for address, process in processes.items():
            wait_for_answer(process, homes[address], f"{scheme}://{address}{ready_path}", setup.certificate)
        first, *others = (Running(f"{scheme}://{address}", process.pid, ca=setup.certificate) for address, process in processes.items())
        yield dataclasses.replace(first, other_nodes=tuple(others))


def buckets(binaries: pathlib.Path, name: str = "Buckets", *flags: str) -> Server:
    program = str(binaries.absolute() / "bucketsd")
    if not os.access(program, os.X_OK):
        raise SystemExit(f"{program} is missing: `benches/build.sh` builds it.")

    @contextlib.contextmanager
    def start(home: pathlib.Path, setup: Setup) -> Iterator[Running]:
        if setup.nodes > 1 or setup.one_folder:
            with run_like_minio([setup.launcher(program, home), "server", *flags], home, setup, "/ready") as running:
                yield running
            return
        address = f"127.0.0.1:{free_port()}"
        url = f"http://{address}"
        command = [setup.launcher(program, home), "--dev", str(home / "data"), "--listen", address, *flags]
        if setup.certificates:
            secure = f"127.0.0.1:{free_port()}"
            url = f"https://{secure}"
            key = setup.certificates / "private.key"
            command += [f"--https-listen={secure}", f"--https-certificate={setup.certificate}", f"--https-key={key}"]
        if setup.defers_little:
            command.append(f"--pack-after={PACK_AFTER_SECONDS}s")
        keys = {"BUCKETS_ROOT_ACCESS_KEY": ACCESS_KEY, "BUCKETS_ROOT_SECRET_KEY": SECRET_KEY}
        with serving(command, home, f"http://{address}/ready", keys) as pid:
            yield Running(url, pid, ca=setup.certificate, defers_seconds=2 * PACK_AFTER_SECONDS)

    return Server(name, version(program), "2+2", "data and metadata", start, has_cluster=True)


def minio(path: str | None = None) -> Server:
    program = os.path.abspath(shutil.which(path) or path) if path else installed("minio")

    @contextlib.contextmanager
    def start(home: pathlib.Path, setup: Setup) -> Iterator[Running]:
        # With `maintenance`, a node answers only when the cluster could lose it.
        query = "?maintenance=true" if setup.nodes > 1 else ""
        with run_like_minio([setup.launcher(program, home), "server"], home, setup, f"/minio/health/cluster{query}") as running:
            if running.other_nodes:
                time.sleep(MINIO_CONNECTING_SECONDS)
            yield running

    return Server("MinIO", version(program), "2+2", "files, but not their renames", start, has_cluster=True)


def seaweedfs() -> Server:
    program = installed("weed")

    @contextlib.contextmanager
    def start(home: pathlib.Path, setup: Setup) -> Iterator[Running]:
        tls: dict[str, object] = {}
        if setup.certificates:
            tls = {"s3.port.https": free_port(), "s3.cert.file": setup.certificate, "s3.key.file": setup.certificates / "private.key"}
        with run_seaweedfs(setup.launcher(program, home), home, SEAWEEDFS_VOLUME_MB_DEFAULT, tls) as (url, pid):
            time.sleep(SEAWEEDFS_WARM_UP_SECONDS)
            yield Running(f"https://127.0.0.1:{tls['s3.port.https']}" if tls else url, pid, ca=setup.certificate)

    return Server("SeaweedFS", version(program, "version"), "1 copy", "nothing", start)


def garage() -> Server:
    program = installed("garage")

    @contextlib.contextmanager
    def start(home: pathlib.Path, setup: Setup) -> Iterator[Running]:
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
        command = [setup.launcher(program, home), "--config", "garage.toml"]

        def control(*words: str) -> str:
            done = subprocess.run([*command, *words], cwd=home, env=clean_environment(), capture_output=True, text=True, check=False)
            if done.returncode:
                raise ChildProcessError(f"garage {words[0]} {words[1]} failed: {done.stderr}")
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

    return Server("Garage", version(program), "1 copy", "nothing", start, has_tls=False)
