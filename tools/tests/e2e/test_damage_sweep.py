"""Each file of the only folder is damaged in turn, in each way. Damage must stay small, be reported, and end when it is undone.

BUCKETS_DAMAGE_SEED chooses other objects and sectors. With BUCKETS_DAMAGE_FILES=all, every file has its turn, not only the largest of each
kind; any other value is a regular expression for the names of the files.
"""

import concurrent.futures
import contextlib
import dataclasses
import math
import os
import pathlib
import random
import re
import subprocess
import time

import pytest

from block_devices import FileSystems
from bucketsd import wait_until
from damage import BLOCK, files_of, written_blocks
from only_copy import Objects
from server_command import Server

SEED = os.environ.get("BUCKETS_DAMAGE_SEED", "1")
FILES = os.environ.get("BUCKETS_DAMAGE_FILES")
SHARE_MIN = 0.98
ENDS = ["stopped", "killed"]
START_SECONDS = 6


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    harm: str
    offset: int | None = None

    def __str__(self):
        return f"{self.name} {self.harm}" + ("" if self.offset is None else f" at {self.offset}")


def kind_of(name):
    """The root group is a kind of its own."""
    return re.sub(r"[0-9a-f]{8,}", lambda number: "N" if int(number[0], 16) or not name.startswith("groups/") else "root", name)


def cases_of(system, harms, sector_harm, seeded):
    largest_first = sorted(files_of(system), key=lambda path: (-len(written_blocks(path)), path))
    names = [str(path.relative_to(system)) for path in largest_first]
    if FILES is None:
        names = list({kind_of(name): name for name in reversed(names)}.values())
    elif FILES != "all":
        names = [name for name in names if re.search(FILES, name)]
    cases = []
    for name in sorted(names):
        blocks = written_blocks(system / name) or [0]
        chosen = random.Random(f"{SEED} {name} {sector_harm}").sample(blocks, min(seeded, len(blocks)))
        cases += [Case(name, harm) for harm in harms]
        cases += [Case(name, sector_harm, offset) for offset in sorted({blocks[0], blocks[-1], *chosen})]
    return cases


def copy(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def fill(node, count, end):
    objects = Objects(count, SEED)
    objects.fill(node.configure('limits.pack_after = "1s"'))
    if end == "killed":
        # Damage to the last batch before a crash looks like a torn write.
        node.client().create_bucket(Bucket="last")
        node.kill()
    else:
        node.terminate()
    return objects


def identity(path):
    return path.exists() and (path.stat().st_ino, path.stat().st_size, path.stat().st_mtime_ns)


@contextlib.contextmanager
def damaged(path, saved, case):
    """Afterwards undoes the damage, unless the server has written the file or the sector anew."""
    if case.offset is None:
        path.unlink() if case.harm == "missing" else os.truncate(path, 0 if case.harm == "empty" else path.stat().st_size // 2)
        before = identity(path)
        yield
        if identity(path) == before and path.parent.exists():
            copy(saved, path)
        return
    with open(path, "r+b", buffering=0) as file:
        good = os.pread(file.fileno(), BLOCK, case.offset)
        # Disks return zeroes for lost writes, and other bytes for misdirected ones.
        bad = bytes(len(good)) if random.Random(f"{SEED} {case}").random() < 0.3 else random.Random(str(case)).randbytes(len(good))
        os.pwrite(file.fileno(), bad, case.offset)
        yield
        if os.pread(file.fileno(), BLOCK, case.offset) == bad:
            os.pwrite(file.fileno(), good, case.offset)


def try_to_start(node, seconds):
    """Returns when it is ready, has ended, or has refused its disk."""
    node.spawn()
    began = time.monotonic()

    def has_decided():
        has_refused = "cannot open a disk" in node.log() and time.monotonic() > began + 1
        return node.process.poll() is not None or node.ask("/ready")[0] == 200 or has_refused or time.monotonic() > began + seconds

    wait_until(has_decided, seconds + 30)


def examine(node, objects, case):
    """Returns the shares of the objects that the server and the salvage return, and the faults. The salvage runs only if it is needed."""
    # Each page of an unreadable log is tried by itself.
    try_to_start(node, 120 if case.harm == "unreadable" and case.name.endswith(".wal") else START_SECONDS)
    right, errors, faults = objects.ask_server(node)
    served = right / objects.present
    if node.process.poll() is None:
        if right > 0:
            faults += objects.wrong_listings(node)
        elif node.ask("/ready")[0] == 200:
            faults.append("it is ready, and serves nothing")
        if errors or served < 1:
            faults += wrong_reports(node, case)
        node.process.terminate()
    node.process.wait(90)
    node.process = None
    faults += [line for line in node.log().splitlines() if "panicked" in line]
    if served >= SHARE_MIN:
        return served, None, faults
    salvaged, wrong = objects.salvage(node.folders[0], node.directory / "salvaged")
    if case.offset is not None and salvaged / objects.present < SHARE_MIN:
        wrong.append(f"the server returns {served:.1%}, and the salvage {salvaged / objects.present:.1%}")
    return served, salvaged / objects.present, faults + wrong


def wrong_reports(node, case):
    """`info` must fail and name the file, or the folder in which a file is missing."""
    path = pathlib.Path(case.name)
    wanted = [str(path.parent)] if case.harm in ("missing", "empty") and "/" in case.name else path.parts
    for _ in range(10):
        done = node.control("info")
        if done.returncode != 0 and all(part in "".join((done.stdout + done.stderr).split()) for part in wanted):
            return []
        time.sleep(0.5)
    return [f"info exits with {done.returncode}, and says: {done.stdout}{done.stderr}"]


def after_undoing(node, objects):
    try:
        right, errors, wrong = objects.ask_server(node.start(60))
    except AssertionError as error:
        return [f"after it is undone: {error}"]
    if (right, errors) != (objects.present, 0):
        wrong.append(f"after it is undone, {right} of {objects.present} objects are read")
    node.kill()
    return wrong


def show(case, served, salvaged, faults):
    salvage = "" if salvaged is None else f", salvage {salvaged:.2%}"
    print(f"{case}: server {served:.2%}{salvage}", *[fault[:600] for fault in faults[:2]], sep="\n    ", flush=True)
    return served, salvaged, faults


def report(results):
    """Prints the worst share after one bad sector."""
    shares = [(max(served, salvaged or 0), str(case)) for case, (served, salvaged, _) in results.items() if case.offset is not None]
    worst = min(shares, default=(1, "there was none"))
    assert results
    print(f"{len(results)} cases; the worst bad sector leaves {worst[0]:.2%}: {worst[1]}")
    faults = [f"{case}: {len(faults)} faults, the first: {faults[0]}" for case, (_, _, faults) in results.items() if faults]
    assert not faults, "\n".join(faults)


def sweep(count, end, choose=lambda cases: cases):
    with Server("data") as original:
        objects = fill(original, count, end)
        saved = pathlib.Path(original.folders[0]) / ".buckets.sys"

        def run_case(case):
            with Server("data") as node:
                copy(original.folders[0], node.folders[0])
                with damaged(node.directory / "data/.buckets.sys" / case.name, saved / case.name, case):
                    served, salvaged, faults = examine(node, objects, case)
                return show(case, served, salvaged, faults + after_undoing(node, objects))

        cases = choose(cases_of(saved, ("missing", "empty", "cut in half"), "has a bad sector", seeded=2))
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            report(dict(zip(cases, pool.map(run_case, cases), strict=True)))


@pytest.mark.seconds(900)
def test_a_few_seeded_cases():
    """With fewer objects, one sector could cost more than 2 %."""
    sweep(20_000, "killed", lambda cases: random.Random(SEED + "killed").sample([case for case in cases if "/" in case.name], 3))


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.seconds(7200)
@pytest.mark.parametrize("end", ENDS)
def test_each_file_is_missing_empty_cut_in_half_or_has_a_bad_sector(end):
    sweep(20_000, end)


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.seconds(7200)
@pytest.mark.parametrize("end", ENDS)
def test_each_file_is_unreadable_or_has_an_unreadable_sector(end):
    with FileSystems() as disks, Server("data") as original:
        objects = fill(original, 20_000, end)
        cases = cases_of(pathlib.Path(original.folders[0]) / ".buckets.sys", ["unreadable"], "has an unreadable sector", seeded=1)
        disks.mount()
        copy(original.folders[0], folder := disks.folders[0] / "data")
        disks.record()
        results = {}
        for case in cases:
            disks.cut(-math.inf)
            disks.mount()
            path = folder / ".buckets.sys" / case.name
            disks.make_unreadable(path, range(0, path.stat().st_size, BLOCK) if case.offset is None else [case.offset])
            with Server(folder) as node:
                served, salvaged, faults = examine(node, objects, case)
                disks.make_readable()
                results[case] = show(case, served, salvaged, faults + after_undoing(node, objects))
        report(results)
