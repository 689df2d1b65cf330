"""Deployments that grow, shrink and lose disks several times in a row, while clients write and read.

No request of these clients may fail. The tests themselves wait for states of the topology, and repeat their own requests while the answer is
503: the machine may be busy.
"""

import collections
import contextlib
import http.client
import json
import os
import shutil
import subprocess
import time

import pytest

import damage
from bodies import KIB, MIB, assert_same, body
from bucketsd import wait_until
from clients import Clients
from deployment import Deployment
from test_full_disks import DISK_BYTES, loop_mounted
from test_growing import NewNode, check_emptied, wait_until_freed
from wire import Wire

BUCKET = "steps"
SIZES = [0, 100, 20 * KIB, 300 * KIB, 2 * MIB]
# For a single step. A machine that is not busy takes less than a minute.
SECONDS_MAX = 600


class Steps:
    """A deployment with objects, whose clients must not notice any step."""

    def __init__(self, deployment):
        self.deployment = deployment
        (self.node,) = deployment.format().start().nodes
        self.bodies = {f"k{number:03}": body(SIZES[number % len(SIZES)], number) for number in range(40)}
        with Wire(self.node) as wire:
            # 409: the bucket was created, but the answer was 503.
            assert ask(lambda: wire.request("PUT", f"/{BUCKET}")).status in (200, 409)
            for key, data in self.bodies.items():
                assert ask(lambda: wire.put(BUCKET, key, data)).status == 200

    def check(self, node):
        """All objects can be read through a node."""
        with Wire(node) as wire:
            for key, data in self.bodies.items():
                answer = ask(lambda: wire.get(BUCKET, key))
                assert answer.status == 200, (key, answer, node.log_tail())
                assert_same(answer.body, data, key)

    @contextlib.contextmanager
    def under_load(self):
        clients = Clients(self.deployment, count=2, tries=1)
        try:
            yield clients
        finally:
            clients.stop()
        clients.check()
        assert not any(clients.failed.values()), clients.failed


def ask(request):
    """The answer to a request, which is repeated as long as it is 503."""
    deadline = time.monotonic() + SECONDS_MAX
    while (answer := request()).status == 503 and time.monotonic() < deadline:
        time.sleep(0.2)
    return answer


def topology(node):
    """The topology as the node knows it; None if it does not answer in time."""
    with contextlib.suppress(OSError, http.client.HTTPException), Wire(node) as wire:
        answer = wire.request("GET", "/buckets/admin/v1/topology/file")
        if answer.status == 200:
            return json.loads(answer.body)
    return None


def reach(node, is_so):
    """Waits until this is so of the topology."""
    wait_until(lambda: (known := topology(node)) and is_so(known), SECONDS_MAX, lambda: (topology(node), node.log_tail()))


def change(node, *command, has_begun):
    """Repeats a command until the topology shows that it was accepted. The first attempt may succeed without an answer in time."""
    deadline = time.monotonic() + SECONDS_MAX
    while True:
        done = None
        with contextlib.suppress(subprocess.TimeoutExpired):
            done = node.control(*command)
        if (known := topology(node)) and has_begun(known):
            return
        assert time.monotonic() < deadline, (done, node.log_tail())
        time.sleep(1)


def add_disks(node, disks):
    """Adds directories to the set of the founding disks, and waits until they have their share."""
    count = len(node.disks) + len(disks)
    here = ["--cluster", node.deployment.file, "--node", node.name]
    change(node, "disk", "add", *disks, *here, has_begun=lambda known: len(known["sets"][0]["disks"]) == count)
    reach(node, lambda known: not known["moves"] and len(places_of_disks(known)) == count)


def places_of_disks(known):
    """How many partitions have a place on each disk, by its number."""
    return collections.Counter(disk for partition in known["partitions"] for disk in partition["disks"])


def partitions_of_sets(known):
    """How many partitions each set has."""
    set_of = {disk["number"]: number for number, of_set in enumerate(known["sets"]) for disk in of_set["disks"]}
    count = collections.Counter(set_of[partition["disks"][0]] for partition in known["partitions"])
    return [count[number] for number in range(len(known["sets"]))]


@pytest.mark.long
@pytest.mark.seconds(3600)
def test_one_set_becomes_three_and_one_again():
    with Deployment(nodes=1, disks=4, ec="2+2", partitions=12) as deployment:
        steps = Steps(deployment)
        with steps.under_load() as clients:
            for sets in (2, 3):
                new = NewNode(deployment)
                clients.take_away(new)
                deployment.nodes.append(new)
                disks = new.prepare()
                new.spawn()
                change(steps.node, "set", "add", *disks, has_begun=lambda known: len(known["sets"]) == sets)
                new.wait_ready(SECONDS_MAX)
                clients.give_back(new)
                # The sizes of file systems may differ a little.
                reach(new, lambda known: not known["moves"] and min(partitions_of_sets(known)) >= 12 // sets - 1)
                steps.check(new)
            wait_until_freed(steps.node, SECONDS_MAX)
            *leaving, last = deployment.nodes
            for number, node in enumerate(leaving):
                change(last, "set", "remove", number, has_begun=lambda known: known["sets"][number]["state"] != "active")
                reach(last, lambda known: not known["moves"] and known["sets"][number]["state"] == "removed")
                check_emptied(node, node.disks, SECONDS_MAX)
                clients.take_away(node)
                assert node.terminate(timeout=SECONDS_MAX) == 0
                for disk in node.disks:
                    shutil.rmtree(disk)
                steps.check(last)


@pytest.mark.long
@pytest.mark.seconds(3600)
def test_disks_of_double_size_store_twice_as_much():
    if os.geteuid() != 0 or not shutil.which("mkfs.ext4"):
        pytest.skip("mounting takes root and e2fsprogs")
    deployment = Deployment(nodes=1, disks=4, ec="2+2", partitions=24)
    (node,) = deployment.nodes
    large = [node.directory / f"large{number}" for number in (1, 2)]
    with deployment, loop_mounted(node.directory, node.disks), loop_mounted(node.directory, large, 2 * DISK_BYTES):
        steps = Steps(deployment)
        # Before that, all disks count alike.
        reach(node, lambda known: all(disk["capacity"] > 0 for disk in known["sets"][0]["disks"]))
        with steps.under_load():
            add_disks(node, large)
            reach(node, are_in_proportion)
            steps.check(node)
        wait_until_freed(node, SECONDS_MAX)
        # What was deleted is removed a little later.
        wait_until(lambda: 1.5 < stored_ratio(node, large) < 2.5, SECONDS_MAX, lambda: node.control("disk", "list").stdout)
        assert node.terminate(timeout=SECONDS_MAX) == 0


def are_in_proportion(known):
    """Whether each of the last two of six disks has about a quarter of all places, and the others an eighth."""
    places, eighth = places_of_disks(known), len(known["partitions"]) / 2
    return all(abs(places[disk] / (eighth if disk < 4 else 2 * eighth) - 1) < 0.09 for disk in range(6))


def stored_ratio(node, large):
    """How much more these disks store than the others, on average; 0 if the node does not answer in time."""
    stored = {True: [], False: []}
    with contextlib.suppress(ValueError, subprocess.TimeoutExpired):
        for disk in node.info()["sets"][0]["disks"]:
            stored[disk["path"] in map(str, large)].append(disk["storedBytes"] or 0)
    of_large, of_small = (sum(stored[is_large]) / max(1, len(stored[is_large])) for is_large in (True, False))
    return of_large / max(1, of_small)


@pytest.mark.long
@pytest.mark.seconds(3600)
def test_more_disks_are_lost_one_after_the_other_than_may_fail_at_once():
    with Deployment(nodes=1, disks=4, ec="2+2", partitions=12) as deployment:
        usage = shutil.disk_usage(deployment.directory)
        if usage.free < usage.total / 15:
            pytest.skip("the other disks only take over what leaves a twentieth of them free")
        (node,) = deployment.nodes
        node.arguments += ["--heal-after", "3s"]
        steps = Steps(deployment)
        spares = [node.directory / f"spare{number}" for number in (1, 2, 3)]
        for spare in spares:
            spare.mkdir()
        add_disks(node, spares)
        with steps.under_load():
            for lost, disk in enumerate(node.disks[:3]):
                damage.empty(disk)
                # What it had stays listed until it is removed or returns. Nothing else is left to do.
                reach(node, lambda known: lost not in places_of_disks(known) and not is_copying(known))
                steps.check(node)
        # Only the disks that are left are needed.
        node.kill()
        node.start(SECONDS_MAX)
        steps.check(node)


def is_copying(known):
    """Whether a disk still lacks chunks of a place that it has taken over."""
    return any(moving["phase"] == "copying" for moving in known["moves"])
