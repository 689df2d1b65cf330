"""Disks that keep their logs and indexes on a faster device."""

import json
import os

import damage
from bucketsd import Bucketsd, run, wait_until
from server_command import Server

BODY = os.urandom(9 << 20)


def disks_of(node):
    return [disk for each in node.info()["sets"] for disk in each["disks"]]


def are_ok(node, count):
    return [disk["condition"] for disk in disks_of(node)] == ["ok"] * count


def test_disks_are_formatted_replaced_and_added_with_a_fast_device():
    with Bucketsd() as node:
        fast = node.directory / "ssd"
        for disk in node.disks:
            disk.mkdir()
        command = ["format", "--disks", node.pattern, "--ec", "2+2", "--small-disks", "--fast-device", fast]
        assert "is no directory" in run("bucketsctl", *command).stderr and not os.listdir(node.disks[0])
        fast.mkdir()
        assert "--fast-device-is-mirrored" in run("bucketsctl", *command).stderr and not os.listdir(fast)
        run("bucketsctl", *command, "--fast-device-is-mirrored", check=True)
        s3 = node.start().client(retries=3)
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="object", Body=BODY)
        assert sorted(os.listdir(fast)) == sorted(disk["uuid"] for disk in disks_of(node))
        assert not list(node.directory.glob("disk*/.buckets.sys/wal"))

        # Not mounted at the start.
        assert node.terminate() == 0
        fast.rename(away := node.directory / "away")
        fast.mkdir()
        node.spawn()
        wait_until(lambda: node.log().count("mount the right fast device") >= 4, tell=node.log_tail)
        (new := node.directory / "disk5").mkdir()
        refused = run("bucketsctl", "disk", "prepare", new, "--disks", node.pattern, "--fast-device", fast)
        assert "lacks the log and the indexes" in refused.stderr and not os.listdir(fast), refused
        away.rename(fast)
        node.wait_ready()
        wait_until(lambda: are_ok(node, 4), tell=node.log_tail)

        (config := node.directory / "node.toml").write_text(f'disks = ["{node.pattern}"]\nfast_device = "ssd"\n')
        damage.empty(node.disks[0])
        assert "belongs to the lost disk" in node.control("disk", "replace", node.disks[0], "--config", config, check=True).stderr
        wait_until(lambda: are_ok(node, 4), tell=node.log_tail)
        node.control("disk", "add", new, "--config", config, check=True)
        wait_until(lambda: are_ok(node, 5), tell=node.log_tail)
        assert {disk["uuid"] for disk in disks_of(node)} < set(os.listdir(fast))
        assert s3.get_object(Bucket="kept", Key="object")["Body"].read() == BODY


def test_the_server_command_formats_with_a_fast_device_and_needs_the_flag_only_once():
    with Server("disk{1...4}") as node:
        (fast := node.directory / "ssd").mkdir()
        node.arguments = ["--fast-device", fast]
        assert "--fast-device-is-mirrored" in node.refusal()
        node.arguments.append("--fast-device-is-mirrored")
        node.start().store_encrypted()
        assert node.terminate() == 0
        assert json.loads((node.disks[0] / ".buckets.sys/format.json").read_text())["fastDevice"] == str(fast)
        node.arguments = []
        assert node.start().has_encrypted()
