"""The power fails under real file systems, which drop and tear unflushed writes. Every acknowledged write must be there afterwards.

A round records a start and some work. Then the devices are put back to some moments of it, each just before a flush ended, and for each the
server is started with another number of cores and read completely. The next round goes on from the last cut, so recoveries are cut, too.
BUCKETS_POWER_SEED chooses other requests and cuts.
"""

import concurrent.futures
import contextlib
import os
import random
import shutil
import threading
import time

import pytest

from block_devices import FATES, FileSystems
from bodies import KIB, MIB
from bucketsd import wait_until
from recorded_writes import PLAIN, USUAL_SIZES, RecordedWrites
from server_command import Server
from wire import Wire

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.seconds(900)]

KINDS = ["ext4", "xfs", "btrfs"]


class Node(Server):
    cores = 4

    def command(self):
        return ["server", "--cores", str(self.cores), *self.folders, *self.arguments]


class Deployment:
    """Nodes on file systems that can lose power, with the buckets of their clients."""

    def __init__(self, disks, nodes, writes):
        self.disks = disks
        self.nodes = nodes
        self.node = nodes[0]
        self.writes = writes
        self.draw = random.Random(os.environ.get("BUCKETS_POWER_SEED", "1"))
        self.start_seconds = 90
        self.cuts = 0
        self.unflushed_writes = 0
        self.faults = []

    def start(self, cores=4):
        for node in self.nodes:
            node.cores = cores
            node.log_path.unlink(missing_ok=True)
            node.spawn()
        for node in self.nodes:
            node.wait_ready(self.start_seconds)

    def kill(self):
        for node in self.nodes:
            if node.process is not None:
                node.kill()

    def stop(self):
        assert [node.terminate(90) for node in self.nodes] == [0] * len(self.nodes)

    def load(self, seconds):
        self.writes.load_for(self.node, seconds, self.draw)

    def round(self, *steps, cuts=2):
        """Cuts the start, and each of these steps, so many times."""
        self.disks.record()
        self.disks.mount()
        spans = []
        for step in (self.start, *steps):
            began = time.monotonic()
            # A step may return the parts of its time that matter.
            spans.append(step() or [(began, time.monotonic())])
        self.kill()
        flushes = self.disks.flush_times()
        moments = []
        for number, parts in enumerate(spans):
            inside = [when for when in flushes if any(first < when < last for first, last in parts)] + [parts[-1][1]]
            moments += self.draw.sample(inside, min(cuts if number else 1, len(inside)))
        for moment in sorted(moments):
            cut = (moment, self.draw.choice(FATES), self.draw.random())
            self.check(cut)
        self.disks.cut(*cut)
        self.writes.forget_after(moment)

    def check(self, cut):
        self.cuts += 1
        self.unflushed_writes += self.disks.cut(*cut)
        self.disks.mount()
        try:
            self.start(self.draw.choice((1, 2, 3)))
            faults = self.writes.check(self.node, cut[0])
        except (AssertionError, ConnectionError) as refusal:
            faults = [f"does not serve: {refusal}"]
        faults += [f"logged: {line}" for node in self.nodes for line in node.log().splitlines() if " ERROR " in line or "panic" in line]
        if self.cuts % 4 == 0 and (verified := self.node.control("verify")).returncode != 0:
            faults.append(f"verify: {verified.stdout}{verified.stderr}")
        self.faults += [f"{fault} (cut {self.cuts}, {cut[1]} of the unflushed writes kept)" for fault in faults]
        self.kill()


@contextlib.contextmanager
def deployment(kind="ext4", disks=1, nodes=1, arguments=(), settings="", sizes=USUAL_SIZES, is_durable=True, first_disks=None):
    with FileSystems(kind, disks) as systems, contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Node()) for _ in range(nodes)]
        folders = [str(folder / "data") for folder in systems.folders]
        if nodes > 1:
            folders = [server.endpoint + folder for server, folder in zip(servers, folders, strict=True)]
        for server in servers:
            server.folders = folders[:first_disks]
            server.arguments = list(arguments)
            server.configure(f'[limits]\npack_after = "1s"\n{settings}')
        made = Deployment(systems, servers, RecordedWrites(sizes))
        systems.mount()
        for folder in systems.folders[first_disks or disks :]:
            (folder / "data").mkdir()
        made.start()
        made.writes.create_buckets(made.node)
        made.stop()
        yield made
        print(f"{made.cuts} cuts with {made.unflushed_writes} unflushed writes after {dict(made.writes.counts)}")
        assert made.writes.counts["put"] > 0
        if is_durable:
            assert made.faults[:5] == []


@pytest.mark.parametrize("kind", KINDS)
def test_one_folder_keeps_every_acknowledged_write(kind):
    with deployment(kind) as one:
        for _ in range(2):
            one.round(lambda: one.load(4), cuts=4)
        one.round(lambda: one.load(1), one.stop, cuts=3)
        assert one.writes.refusals == []


def test_the_control_loses_writes_that_were_answered_before_their_flush():
    faults = []
    # Whether a cut loses a write depends on its moment and on the unflushed writes that it keeps, so one experiment may lose none.
    for experiment in range(4):
        with deployment(arguments=["--flush", "background"], is_durable=False) as one:
            # Some of these cuts leave files that the node refuses.
            one.start_seconds = 10 + 10 * experiment
            one.draw.seed(one.draw.random() + experiment)
            one.round(lambda: one.load(4), cuts=8)
        faults += one.faults
        assert not any(fault.startswith("wrong bytes") for fault in faults)
        if any(fault.startswith(("lost or outdated", "unreadable")) for fault in faults):
            return
    pytest.fail(f"no cut has lost a write: {faults}")


def test_a_cut_of_the_first_start_leaves_a_folder_that_starts():
    with FileSystems() as systems, Node() as node:
        node.folders = [str(systems.folders[0] / "data")]
        systems.record()
        systems.mount()
        began = time.monotonic()
        node.start(90).kill()
        draw = random.Random(os.environ.get("BUCKETS_POWER_SEED", "1"))
        for moment in sorted(draw.sample([when for when in systems.flush_times() if when > began], 12)):
            systems.cut(moment, draw.choice(FATES), draw.random())
            systems.mount()
            node.start(90).store_encrypted()
            assert node.has_encrypted()
            node.kill()


def test_a_log_that_turns_over_while_indexes_are_flushed_and_compacted():
    with deployment(settings='inline_bytes_max = "1MiB"', sizes={8 * KIB: 1, MIB: 2}) as one:
        for _ in range(2):
            one.round(lambda: one.load(6), cuts=4)


@pytest.mark.parametrize("kind", ["ext4", "btrfs"])
def test_a_cut_after_kill_9_keeps_what_the_next_process_has_read_from_the_cache(kind):
    with deployment(kind) as one:

        def kill_under_load():
            killer = threading.Timer(1, one.kill)
            killer.start()
            one.load(1.3)
            killer.join()

        for _ in range(2):
            one.round(kill_under_load, one.start, lambda: one.load(0.3))


def test_a_lone_put_is_durable_when_it_is_answered():
    with deployment() as one:

        def put():
            time.sleep(1)
            with Wire(one.node) as wire:
                one.writes.put(wire, f"/{PLAIN}/lone", one.draw.choice((KIB, 64 * KIB, 2 * MIB)), one.draw)
            answered = time.monotonic()
            return [(answered, answered)]

        one.round(*[put] * 6)


@pytest.mark.parametrize("kind", ["ext4", "btrfs"])
def test_a_disk_that_comes_to_rest_and_gives_back_space(kind):
    with deployment(kind) as one:

        def used():
            return shutil.disk_usage(one.disks.folders[0]).used

        peaks = []

        def fill_and_delete():
            with Wire(one.node) as wire:
                for number in range(60):
                    one.writes.put(wire, f"/{PLAIN}/bulk/{number}", 2 * MIB if number % 4 else 70 * KIB, one.draw)
                # On a slow machine, the first space is given back before the last object is deleted.
                peaks.append(used())
                for number in range(60):
                    if number % 4:
                        one.writes.delete(wire, f"/{PLAIN}/bulk/{number}")

        def rest():
            time.sleep(1)
            most = max(used(), *peaks)
            wait_until(lambda: used() < most - 60 * MIB, 500, lambda: f"{used()} of {most} bytes are still used")
            time.sleep(5)

        one.round(lambda: one.load(1), fill_and_delete, rest, lambda: one.load(2), cuts=4)


def test_four_folders_lose_their_power_together():
    with deployment("xfs", disks=4) as four:
        for _ in range(2):
            four.round(lambda: four.load(3), cuts=3)


def test_three_nodes_lose_their_power_together():
    with deployment(disks=3, nodes=3) as three:
        for _ in range(2):
            three.round(lambda: three.load(3))


def test_one_folder_becomes_four_and_gets_parity_under_load():
    with deployment(disks=4, first_disks=1) as growing:
        folders = [str(folder / "data") for folder in growing.disks.folders]
        growing.round(lambda: growing.load(3), cuts=1)

        def under_load(*command):
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                done = pool.submit(growing.node.beside, *command)
                growing.writes.load(growing.node, lambda: not done.done(), growing.draw, pause=0.5)
                done.result()
            growing.node.folders = folders

        growing.round(
            lambda: under_load("disk", "add", *folders[1:], "--disks", folders[0], "--wait"),
            lambda: under_load("set", "recode", "2+2", "--wait"),
            cuts=4,
        )
        # After a cut before the folders were added, the start names them, too.
        growing.faults = [fault for fault in growing.faults if not (fault.startswith("logged") and "a disk is not used" in fault)]
