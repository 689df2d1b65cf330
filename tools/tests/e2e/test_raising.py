"""Disks below the format level of 0.4.0 are raised to that level when they are opened. old_cluster.py makes the cluster."""

import contextlib
import itertools
import json
import shutil
import socket
import time

import pytest

import old_disks
from bucketsd import run, wait_until
from generations import Backup, new_server, running
from old_cluster import ARCHIVE, LEVEL, Cluster
from operator_shell import Shell, advised
from test_advice import quoted
from test_growing import wait_until_freed
from test_growing_in_steps import topology
from test_old_disks import RAISED_LEVEL, are_lasting_keys_allowed, assert_contains, check_verdict, opened, stored_levels, write_more
from test_splits import here, new_disks


@contextlib.contextmanager
def old_cluster(archive=ARCHIVE):
    """The stopped cluster of the archive, and what the archive says."""
    with socket.socket() as target:
        # Nobody else gets this port, and connections to it are refused.
        target.bind(("127.0.0.1", 0))
        with Cluster(target.getsockname()[1]) as cluster:
            yield cluster, cluster.unpack(archive)


def file_states(node):
    """The size of each file on the disks of a node, and the time of its last change."""
    files = [path for disk in node.disks for path in disk.rglob("*") if path.is_file()]
    assert files
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in files}


def why_not_ready(node, words):
    """Waits until the node's health check has these words, and checks that its log and `info` say the same. Returns the text."""
    wait_until(lambda: node.check_alive() or words in node.ask("/ready")[1], tell=lambda: (node.ask("/ready"), node.log_tail()))
    (concern,) = node.info()["attention"]
    assert concern["severity"] == "critical" and words in concern["detail"], concern
    wait_until(lambda: concern["detail"] in node.log(), tell=node.log_tail)
    assert node.ask("/health")[0] == 200 and node.ask("/log-settings/public")[0] == 503
    return concern["detail"]


def check_whole(node, written):
    """Checks that the raised cluster has all its content, and gives no more access than before."""
    assert node.info()["level"] == RAISED_LEVEL and not are_lasting_keys_allowed(node)
    assert_contains(old_disks.read_all(node), written["answers"])
    for name, keys in written["users"].items():
        found = node.client(*keys).get_object(Bucket=f"{name}-objects", Key="inline/sse-s3")
        assert found["Body"].read() == old_disks.body(300, "inline/sse-s3")


@pytest.mark.long
@pytest.mark.seconds(600)
def test_an_old_cluster_opens_without_one_node_which_is_raised_when_it_returns():
    with old_cluster() as (cluster, written):
        down, first, second = cluster.nodes
        before = file_states(first)
        why = why_not_ready(first.spawn(), "start the missing nodes")
        assert why in first.control("upgrade", "finish", "--yes").stderr
        assert file_states(first) == before

        second.start(60)
        first.wait_ready(60)
        check_whole(first, written)
        bodies = write_more(second.client(), "log")
        assert stored_levels(down) == {LEVEL}

        down.start(60)
        cluster.wait_whole()
        assert [stored_levels(node) for node in cluster.nodes] == [{RAISED_LEVEL}] * 3
        with cluster.gateway() as gateway:
            gateway.arguments += ["--master-keys", cluster.directory / "master.keys"]
            for reader in (down, gateway.start(60)):
                s3 = reader.client()
                assert {key: s3.get_object(Bucket="log-objects", Key=key)["Body"].read() for key in bodies} == bodies
        check_verdict(down, 50)
        down.control("upgrade", "finish", "--yes", check=True)
        assert down.info()["level"] > RAISED_LEVEL and not are_lasting_keys_allowed(down)
        assert [node.log_tail() for node in cluster.nodes if " ERROR " in node.log()] == []


@pytest.mark.long
@pytest.mark.seconds(600)
def test_an_old_cluster_is_whole_after_kills_while_it_is_raised_and_then_grows_with_splits():
    with old_cluster() as (cluster, written):
        # Each life is a fifth longer. The last life ends as soon as the first node knows the new level.
        for life in itertools.count(1):
            for node in cluster.nodes:
                node.spawn()
            deadline, is_raised = time.monotonic() + 0.05 * 1.2**life, False
            while not is_raised and time.monotonic() < deadline:
                time.sleep(0.002)
                is_raised = any("the format level is raised" in node.log() for node in cluster.nodes)
            for node in cluster.nodes:
                node.check_alive()
                node.kill()
            if is_raised:
                break
        cluster.start().wait_whole()
        first, _, last = cluster.nodes
        check_whole(first, written)

        founded = len(topology(first)["partitions"])
        for node in cluster.nodes:
            # The command looks for the node's other disks, whose paths lead into the working directory.
            with contextlib.chdir(node.directory):
                node.control("disk", "add", *new_disks(node, 1), *here(node), check=True)
            wait_until(node.has_shares, 600, node.info)
        assert len(topology(first)["partitions"]) > founded
        check_whole(last, written)
        wait_until_freed(first, 600)


@pytest.mark.long
@pytest.mark.seconds(600)
def test_old_disks_without_a_majority_stay_unchanged_and_are_salvaged(tmp_path):
    with opened(old_disks.ARCHIVES / "level9.tar.xz") as (node, _, _), running(new_server()) as (new,):
        for disk in node.disks[:2]:
            shutil.rmtree(disk)
        before = file_states(node)
        why = why_not_ready(node.spawn(), "put the missing disks back")
        assert why in node.control("recover", 0, 1).stderr
        assert node.terminate() == 0
        assert file_states(node) == before

        backup = Backup(tmp_path)
        salvage = advised(why, "bucketsctl salvage").replace("TARGET", quoted(backup.target)).replace("FILE", quoted(backup.passphrase))
        saved = Shell().attempt(salvage.replace("FOLDER...", quoted(*node.disks[2:], "--master-keys", node.directory / "master.keys")))
        # The exit codes 3 and 4 are for what a restore leaves out, such as the objects with keys of clients.
        assert saved.returncode in (0, 4), saved
        restored = Shell(new).attempt(advised(saved.stdout.splitlines()[-1], "bucketsctl backup restore") + " --trial")
        assert restored.returncode in (0, 3, 4), restored
        assert new.client().get_object(Bucket="log-objects", Key="chunked/plain")["Body"].read() == old_disks.body(
            1_200_000, "chunked/plain"
        )


def test_verifying_old_disks_does_not_raise_them():
    with opened(old_disks.ARCHIVES / "level3.tar.xz") as (node, _, _):
        found = json.loads(run("bucketsctl", "verify", "--offline", "--disks", node.pattern, "--json", check=True).stdout)
        assert found["verdict"] == "safe" and found["versions"] > 80, found
        assert stored_levels(node) == {3}
