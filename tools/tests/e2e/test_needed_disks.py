"""An object lacks a chunk, so it needs more disks than the code says. No command gives them up, and the runbook's way back works."""

import time

import pytest

import damage
from bodies import MIB, body
from bucketsd import Bucketsd, wait_until
from deployment import Deployment, wait_for_concern, wait_healthy
from test_replaced_disks import BUCKET, check, until
from wire import Wire

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]
BODIES = {"key": body(4 * MIB, "key")}


def write_without(server, disk):
    """The disk goes away in the middle of the upload."""
    data = BODIES["key"]

    def pieces():
        yield data[: 3 * MIB]
        time.sleep(2)
        damage.take_away(disk)
        until(server, "missing", disk)
        yield data[3 * MIB :]

    with Wire(server) as wire:
        assert wire.request("PUT", f"/{BUCKET}").status == 200
        headers = {"content-length": str(len(data))}
        assert wire.request("PUT", f"/{BUCKET}/key", headers=headers, body=pieces(), payload_hash="UNSIGNED-PAYLOAD").status == 200


def unmount(disks):
    for disk in disks:
        damage.take_away(disk)
        disk.mkdir()


def mount(disks):
    for disk in disks:
        # This fails if the directory was formatted.
        disk.rmdir()
        damage.bring_back(disk)


def expect_refusal(server, *command):
    def is_refused():
        done = server.control(*command)
        assert done.returncode == 1, done
        return "of their chunks left" in done.stderr and "--accept-loss" in done.stderr

    # Right after a start, the refusal has other reasons.
    wait_until(is_refused, 60, lambda: server.control(*command))


def test_a_node_whose_chunks_are_needed_is_neither_admitted_nor_replaced():
    with Deployment(nodes=3, disks=2, ec="4+2") as deployment:
        first, second, third = deployment.format().start().nodes
        deployment.wait_whole()
        write_without(first, second.disks[0])
        third.kill()
        unmount(third.disks)
        damage.bring_back(second.disks[0])
        third.spawn()
        wait_for_concern(first, "waits with 2 empty disks")
        expect_refusal(first, "node", "admit", third.name)
        expect_refusal(first, "disk", "replace", *third.disks, "--cluster", deployment.file, *third.place())
        expect_refusal(first, "recover", *third.disks)
        expect_refusal(first, "node", "remove", third.name)
        wait_until(lambda: "loses these objects" in wait_for_concern(first, "waits with")["detail"], tell=first.info)
        wait_until(lambda: not any(concern.get("command") for concern in first.info()["attention"]), tell=first.info)
        third.kill()
        mount(third.disks)
        third.spawn()
        wait_healthy(deployment.nodes)
        check(first, BODIES)


def test_needed_disks_of_the_only_node_are_not_replaced_and_are_used_again_after_they_were_declared_lost():
    with Bucketsd(name="needed").format() as server:
        server.start()
        write_without(server, server.disks[0])
        server.terminate()
        needed = server.disks[2:]
        unmount(needed)
        damage.bring_back(server.disks[0])
        replace = ["disk", "replace", *needed, "--disks", ",".join(map(str, server.disks))]
        expect_refusal(server, *replace)
        server.start()
        expect_refusal(server, *replace)
        expect_refusal(server, "recover", *needed)
        server.control("recover", *needed, "--accept-loss", check=True)
        expect_refusal(server, *replace)
        expect_refusal(server, "disk", "remove", *needed)
        server.control(*replace, "--accept-loss", "--dry-run", check=True)
        mount(needed)
        wait_healthy([server])
        check(server, BODIES)
