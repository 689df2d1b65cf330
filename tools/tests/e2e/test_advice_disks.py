"""Each test runs the commands that messages advise while disks, sets and nodes are added or removed."""

import contextlib
import os
import re
import shutil
import signal
import subprocess

import pytest

import damage
from bodies import MIB
from bucketsd import REPOSITORY, Bucketsd, free_port, scratch, wait_until
from deployment import Deployment, three_nodes, wait_healthy
from operator_shell import Shell, advised
from server_command import Server, give_urls
from test_addresses import configure, move
from test_advice import DATA, quoted, read, started, store
from test_advice_accidents import ALERTS, wait_until_safe
from test_full_disks import leave, loop_mounted
from test_growing import NewNode
from test_modest import mounted
from test_rebalance import uneven_set  # noqa: F401
from test_splits import new_disks
from test_tiers import new_node, with_free_space

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]

GIB = 1024 * MIB
CONSOLE = REPOSITORY / "tools/console/src/pages"


def test_a_rebalancing_says_that_an_earlier_change_is_paused():
    with new_node() as node:
        shell = Shell(node.start())
        store(node, "kept", "key")
        shell.run("bucketsctl job pause")
        shell.run(quoted("bucketsctl", "disk", "add", *new_disks(node, 1), "--disks", node.pattern))
        wait_until(lambda: node.info()["moves"], 120, node.info)
        shell.follow(shell.refusal("bucketsctl rebalance start"), "bucketsctl job resume")
        wait_until(node.has_shares, 120, node.info)
        shell.run("bucketsctl rebalance start --wait")

        shell.run("bucketsctl job pause && bucketsctl disk remove 0")
        advice = shell.run("bucketsctl rebalance schedule never")
        shell.follow(advice, "bucketsctl job pause")
        assert node.info()["throttle"]["paused"]
        shell.follow(advice, "bucketsctl job cancel")
        shell.run("bucketsctl job resume")
        wait_until(node.has_shares, 120, node.info)
        assert not any(disk["draining"] for disk in node.info()["sets"][0]["disks"])
        assert read(node, "kept", "key") == DATA


def test_a_disk_that_fails_during_a_change_is_declared_lost_and_removed():
    with new_node() as node:
        shell = Shell(node.start())
        store(node, "kept", "key")
        shell.run("bucketsctl job pause")
        shell.run(quoted("bucketsctl", "disk", "add", *new_disks(node, 1), "--disks", node.pattern))
        wait_until(lambda: node.info()["moves"], 120, node.info)
        damage.empty(node.disks[0])
        wait_until(lambda: node.info()["sets"][0]["disks"][0]["condition"] == "missing", 120, node.info)
        shell.run("bucketsctl job resume")
        shell.follow(shell.refusal("bucketsctl disk remove 0"), "bucketsctl recover")
        wait_until(lambda: shell.attempt("bucketsctl disk remove 0").returncode == 0, 120, node.info)
        wait_until(lambda: node.info()["verdict"] == "safe", 120, node.info)
        assert read(node, "kept", "key") == DATA


def test_the_schedule_that_a_reverted_rebalancing_has_ended_is_set_again(uneven_set):  # noqa: F811
    node = uneven_set
    shell = Shell(node)
    schedule = shell.run("bucketsctl rebalance schedule 22:00-06:00")
    shell.run("bucketsctl job pause")
    wait_until(lambda: "nothing has to move" not in shell.run("bucketsctl rebalance start"))
    shell.follow(shell.run("bucketsctl job cancel"), "bucketsctl rebalance schedule")
    assert shell.run("bucketsctl rebalance schedule") == schedule


def test_the_commands_of_the_console_and_of_the_alert_for_slow_scrubs_work():
    with new_node() as node, with_free_space(new_disks(node, 4)) as disks:
        shell = Shell(node.start())
        here = quoted("--disks", node.pattern)
        prepare = re.search("`(bucketsctl disk prepare '.*?)`", (CONSOLE / "nodes/add_disks.tsx").read_text())[1]
        prepare = prepare.replace("'/mnt/disk{5...8}'", quoted(*disks[:2])).replace("${deployment}", here)
        tokens = shell.attempt(prepare).stdout.split()
        shell.run(quoted("bucketsctl", "disk", "add", *tokens, "--wait"))

        add = re.search("“(bucketsctl set add[^”]*)”", (CONSOLE / "bucket_settings/transitions_editor.tsx").read_text())[1]
        shell.run(f"{add} HDD {quoted(*disks[2:])} {here} --wait")
        store(node, "kept").put_object(Bucket="kept", Key="key", Body=DATA, StorageClass="HDD")
        assert read(node, "kept", "key") == DATA

        def verified():
            return min(node.metrics()["buckets_disk_scrub_completed_timestamp_seconds"].values())

        wait_until_safe(node)
        shell.run("bucketsctl scrub pause")
        before = max(node.metrics()["buckets_disk_scrub_completed_timestamp_seconds"].values())
        shell.follow(ALERTS, "bucketsctl scrub start")
        wait_until(lambda: verified() > before, 120, lambda: shell.run("bucketsctl scrub status"))


def test_a_change_that_needs_the_reserve_gets_it():
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(Bucketsd(name="advice", k=2, m=1))
        *node.disks, fourth = [stack.enter_context(mounted("tmpfs", "size=1400m")) for _ in range(4)]
        node.pattern = ",".join(map(str, node.disks))
        shell = Shell(node.format().start())
        shell.run(quoted("bucketsctl", "disk", "add", fourth, "--disks", node.pattern, "--wait"))
        s3 = store(node, "kept", "key")
        for number in range(40):
            s3.put_object(Bucket="kept", Key=str(number), Body=os.urandom(8 * MIB))
        recode = "bucketsctl set recode 1+2 --dry-run"
        wait_until(lambda: shell.attempt(recode).returncode != 0)
        shell.follow(shell.refusal(recode), "bucketsctl set reserve off")
        shell.run(recode)
        assert read(node, "kept", "key") == DATA


def test_changes_that_the_disks_have_no_room_for_get_more_disks():
    node = Bucketsd(name="advice", k=2, m=1)
    small = list(node.disks)
    large = [node.directory / f"large{number}" for number in range(4)]
    with node, loop_mounted(node.directory, small), loop_mounted(node.directory, large, 60 * GIB):
        here = quoted("--disks", node.pattern, "--wait")
        shell = Shell(node.format().start())
        shell.run("bucketsctl set reserve off")
        s3 = store(node, "kept", "key")
        for number in range(40):
            s3.put_object(Bucket="kept", Key=str(number), Body=os.urandom(4 * MIB))

        def fill(free_bytes):
            """Fills the small disks with another file, until `free_bytes` are left for objects."""
            node.settle()
            for disk in node.info()["sets"][0]["disks"][:3]:
                if disk["freeBytes"] > free_bytes:
                    with open(f"{disk['path']}/ballast", "ab") as ballast:
                        os.posix_fallocate(ballast.fileno(), ballast.tell(), disk["freeBytes"] - free_bytes)

        def refusal(command, free_bytes):
            # The space of chunks that have moved away is freed a while later, so the disks may have to be filled again.
            def is_refused():
                if shell.attempt(command).returncode != 0:
                    return True
                fill(free_bytes)
                node.settle()
                return False

            wait_until(is_refused, 90, lambda: shell.attempt("bucketsctl disk list"))
            return shell.refusal(command)

        recode = "bucketsctl set recode 1+2 --dry-run"
        shell.follow(refusal(recode, 30 * MIB), "bucketsctl disk add", f"{quoted(*large[:2])} {here}")
        wait_until(lambda: shell.attempt(recode).returncode == 0, 60, lambda: shell.attempt(recode))

        remove = f"bucketsctl disk remove {large[0]} --dry-run"
        shell.follow(refusal(remove, 5 * MIB), "bucketsctl disk add", f"{quoted(*large[2:])} {here}")
        shell.run(remove)
        assert read(node, "kept", "key") == DATA


def test_moves_that_wait_for_space_get_a_new_disk():
    node = Bucketsd(name="advice", k=1, m=1)
    third, fourth = node.directory / "disk3", node.directory / "disk4"
    with node, loop_mounted(node.directory, [*node.disks, third, fourth], 20 * GIB):
        here = quoted("--disks", node.pattern)
        shell = Shell(node.format().start())
        shell.run(f"bucketsctl disk add {third} {here} --wait")
        keys = [str(number) for number in range(24)]
        store(node, "kept", *keys)
        shell.run("bucketsctl job pause && bucketsctl disk remove 0")
        leave(third, 800 * MIB)
        wait_until(lambda: "the disk is full" in node.log(), tell=node.log_tail)
        shell.run("bucketsctl job resume")
        shell.follow(shell.wait_for("moves between disks wait for space", 90), "bucketsctl disk add", f"{fourth} {here}")
        wait_until(node.has_shares, 180, lambda: shell.attempt("bucketsctl info").stdout)
        assert all(read(node, "kept", key) == DATA for key in keys)


def test_a_new_node_is_added_and_one_with_a_whole_set_is_removed():
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (first,) = deployment.format().start().nodes
        shell = Shell(first)
        store(first, "kept", "key")
        second = NewNode(deployment)
        deployment.nodes.append(second)
        place = quoted("--cluster", deployment.file, *second.place())
        # Started without the cluster file, the node does not know that there is a deployment.
        advice = shell.refusal(quoted("bucketsd", "--disks", second.pattern, "--cores", 1, "--listen", "127.0.0.1:0"))
        shell.follow(advice, "bucketsctl node add", f"{place} --new-set")
        second.start(120)
        wait_until(first.has_shares, 240, first.info)
        (third,) = new_disks(second, 1)
        shell.run(f"bucketsctl disk add {quoted(third)} {place} --set 0 --wait")

        remove = f"bucketsctl node remove {second.name} --wait"
        shell.follow(shell.refusal(remove), "bucketsctl set remove")
        shell.run(remove)
        wait_until_safe(first)
        assert len(first.info()["nodes"]) == 1 and read(first, "kept", "key") == DATA


def test_a_silent_node_is_removed_for_the_end_of_an_upgrade():
    with Deployment(nodes=3, disks=1, ec="1+2") as deployment:
        for node in deployment.nodes:
            node.arguments += ["--heal-after", "10s"]
        first = deployment.format().start().nodes[0]
        shell = Shell(first)
        last = NewNode(deployment)
        deployment.nodes.append(last)
        shell.run(quoted("bucketsctl", "node", "add", "--cluster", deployment.file, *last.place()))
        last.start(120)
        wait_until(first.has_shares, 240, first.info)
        store(first, "kept", "key")
        deployment.wait_whole()
        last.kill()
        wait_until(lambda: ", lost" in first.control("disk", "list").stdout, 120, first.info)
        advice = wait_until(lambda: shell.attempt("bucketsctl upgrade finish --yes").stderr, 60)
        shell.follow(advice, "bucketsctl node remove", f"{last.name} --wait")
        shell.run("bucketsctl upgrade finish")
        assert read(first, "kept", "key") == DATA


def test_an_empty_node_with_a_new_address_replaces_the_lost_one():
    with three_nodes("server") as nodes:
        first, second, third = nodes
        store(first, "kept", "key")
        first.settle()
        move(nodes, [second])
        for disk in second.disks[:2]:
            damage.empty(disk)
        give_urls([first, third, second], 2)
        advice = second.refusal()
        assert "this empty node would replace" in advice
        configure(nodes)
        Shell(first, **second.environment()).follow(advice, "bucketsctl disk replace", quoted(*second.disks[:2]))
        second.spawn()
        wait_healthy(nodes)
        assert read(second, "kept", "key") == DATA


# Servers for trying things out


def test_a_server_is_started_as_its_refusals_say():
    shell = Shell()
    with mounted("tmpfs", "size=500m") as volume, Server() as server:
        advice = shell.refusal(f"bucketsctl format --disks {volume} --ec 1+0")
        with started(f"{advised(advice, 'bucketsd --dev')} {server.directory}/dev") as node:
            assert node.ask("/ready")[0] == 200

        words = advised(server.refusal(), "bucketsd server").replace("/data", str(server.directory / "data")).split()
        server.spawn([*words[1:], "--cores", "1"]).wait_ready()
        store(server, "new", "key")


def test_the_cluster_of_a_failed_torture_is_inspected_removed_and_tortured_again():
    shell = Shell()
    parent = scratch("advice")
    place = quoted("--dir", parent / "cluster")
    port = free_port()
    torture = f"exec bucketsctl local torture --disks 1 --seed 7 --faults pause --minutes 0.3 --port {port} {place}"
    try:
        with subprocess.Popen(["sh", "-c", torture], env=shell.environment, stdout=subprocess.PIPE, text=True) as process:
            # The test takes a node away, which the torture reports as a failure.
            status = f"bucketsctl local status {place}"
            wait_until(lambda: shell.attempt(status).returncode == 0, 120, lambda: shell.attempt(status))
            keys = dict(re.findall(r'(?m)^(access|secret)_key = "(.*)"', (parent / "cluster/cluster.toml").read_text()))
            root = Shell(BUCKETS_ROOT_ACCESS_KEY=keys["access"], BUCKETS_ROOT_SECRET_KEY=keys["secret"])

            def objects():
                listed = root.attempt(f"bucketsctl bucket list --json --endpoint http://127.0.0.1:{port}").stdout
                return sum(map(int, re.findall(r'"objects": ?(\d+)', listed)))

            wait_until(lambda: objects() > 3, 120)
            shell.run(f"bucketsctl local kill 2 {place}")
            process.send_signal(signal.SIGINT)
            report = process.communicate(timeout=240)[0]

        shell.follow(report, "bucketsctl local start")
        wait_until(lambda: objects() > 3, 120)
        shell.follow(report, "bucketsctl local remove")
        assert not (parent / "cluster").exists()
        assert "nothing was lost" in shell.follow(report, "bucketsctl local torture", place)
    finally:
        shell.attempt(f"bucketsctl local remove {place} --yes")
        shutil.rmtree(parent)
