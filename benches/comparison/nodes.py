"""Deployments of Buckets on this machine, with any number of nodes, folders, partitions and cores."""

import contextlib
import dataclasses
import pathlib
import subprocess
from collections.abc import Iterator

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, free_port, on
from metrics_token import scrape
from other_stores import started, wait_for_answer

KEYS = {"BUCKETS_ROOT_ACCESS_KEY": ACCESS_KEY, "BUCKETS_ROOT_SECRET_KEY": SECRET_KEY}
FLUSHES = ("buckets_disk_wal_batches_total", "buckets_disk_data_flushes_total")


@dataclasses.dataclass(frozen=True)
class Layout:
    # Of each node.
    folders: int
    cores: int
    cpus: list[list[int]]
    # Of the deployment.
    coding: str
    partitions: int
    small_disks: bool


@dataclasses.dataclass(frozen=True)
class Node:
    url: str
    pid: int

    def total(self, metrics: tuple[str, ...]) -> float:
        """The sum of all values of these metrics."""
        lines = scrape(self.url, ACCESS_KEY, SECRET_KEY).splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(metrics))

    def flushes(self) -> float:
        return self.total(FLUSHES)


def run(program: pathlib.Path, *arguments: str) -> str:
    done = subprocess.run([program, *arguments], env=clean_environment() | KEYS, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"{program.name} {' '.join(arguments)} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def format_nodes(control: pathlib.Path, homes: list[pathlib.Path], layout: Layout) -> list[list[str]]:
    """Returns the flags with which each node finds its disks."""
    for home in homes:
        for number in range(1, layout.folders + 1):
            (home / f"disk{number}").mkdir(parents=True)
    pattern = f"disk{{1...{layout.folders}}}"
    flags = [f"--ec={layout.coding}", f"--partitions={layout.partitions}"]
    if len(homes) == 1:
        disks = f"--disks={homes[0] / pattern}"
        run(control, "format", disks, *flags, *(["--small-disks"] if layout.small_disks else []))
        return [[disks]]
    file = homes[0].parent / "cluster.toml"
    names = {f"127.0.0.1:{free_port()}": home for home in homes}
    run(control, "topology", "new", f"--out={file}", *flags, *(f"http://{name}{home / pattern}" for name, home in names.items()))
    if layout.small_disks:
        file.write_text("small_disks = true\n" + file.read_text())
    places = [[f"--cluster={file}", f"--node={name}"] for name in names]
    for place in places:
        run(control, "format", *place)
    return places


@contextlib.contextmanager
def deployed(binaries: pathlib.Path, directory: pathlib.Path, layout: Layout, *flags: str) -> Iterator[list[Node]]:
    """`flags` are given to each bucketsd."""
    homes = [directory / f"node{number}" for number in range(len(layout.cpus))]
    places = format_nodes(binaries / "bucketsctl", homes, layout)
    with contextlib.ExitStack() as stack:
        processes = {}
        for home, place, cpus in zip(homes, places, layout.cpus, strict=True):
            address = f"127.0.0.1:{free_port()}"
            command = [str(binaries / "bucketsd"), *place, f"--listen={address}", f"--cores={layout.cores}", *flags]
            with on(cpus):
                processes[f"http://{address}"] = stack.enter_context(started(command, home, KEYS))
        for home, (url, process) in zip(homes, processes.items(), strict=True):
            wait_for_answer(process, home, f"{url}/ready")
        yield [Node(url, process.pid) for url, process in processes.items()]
