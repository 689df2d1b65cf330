"""`bucketsd server` with the same URLs on several nodes."""

import contextlib
import os
import shutil

import pytest

from bucketsd import wait_until
from certificates import Authority
from server_command import NODE_PORT_OFFSET, Server


@pytest.fixture
def nodes():
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server()) for _ in range(3)]
        for node in nodes:
            node.folders = [f"{other.endpoint}{other.disks[0]}" for other in nodes]
        yield nodes


def start(nodes):
    for node in nodes:
        if node.process is None:
            node.spawn()
    for node in nodes:
        node.wait_ready()


def wait_for_log(node, text):
    wait_until(lambda: node.check_alive() or text in node.log(), tell=node.log_tail)


def wipe(node):
    node.kill()
    shutil.rmtree(node.disks[0] / ".buckets.sys")


def test_several_nodes_need_root_keys(nodes):
    nodes[0].access_key = nodes[0].secret_key = ""
    assert "set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD on all" in nodes[0].refusal()
    assert not nodes[0].disks[0].exists()


def test_a_wrong_password_a_new_password_and_a_wiped_node(nodes):
    first, second, third = nodes
    wait_for_log(third.spawn(), "the first start needs all nodes")
    second.variables = {"MINIO_ROOT_PASSWORD": "mistyped"}
    first.spawn()
    wait_for_log(second.spawn(), "has other root keys")
    wait_for_log(first, "has other root keys")
    assert second.terminate() == 0 and not any(os.listdir(node.disks[0]) for node in nodes)
    second.variables = {}
    start(nodes)
    first.store_encrypted()
    first.tool("mc", "alias", "set", "it", first.endpoint, first.access_key, first.secret_key)
    first.tool("mc", "admin", "user", "add", "it", "application", "its-password")
    first.tool("mc", "admin", "policy", "attach", "it", "readonly", "--user", "application")

    for node in nodes:
        assert node.terminate() == 0
        node.access_key, node.secret_key = "other", "new-password"
        node.start()
    assert second.has_encrypted() and third.has_encrypted("application", "its-password")

    wipe(first)
    wait_for_log(first.spawn(), "bucketsctl node admit")
    assert not os.listdir(first.disks[0]) and second.has_encrypted()

    # The URLs of a deployment that has grown need not suit its parity.
    first.kill()
    first.log_path.unlink()
    first.disks[0].rmdir()
    first.variables = {"MINIO_STORAGE_CLASS_STANDARD": "EC:2"}
    wait_for_log(first.spawn(), "bucketsctl node admit")
    assert not os.listdir(first.disks[0])
    for node in nodes:
        node.kill()
    refusal = first.refusal()
    assert "EC:2 is not possible in sets of 3 disks" in refusal and "has lost its disks" in refusal


@pytest.mark.long
def test_a_node_that_is_killed_during_the_first_start_joins(nodes):
    for node in nodes:
        node.spawn()
    wait_until(lambda: list(nodes[1].disks[0].glob(".buckets*")), tell=nodes[1].log_tail)
    nodes[1].kill()
    start(nodes)
    nodes[1].store_encrypted()
    assert nodes[0].has_encrypted()


@pytest.mark.long
def test_wiped_nodes_found_nothing_while_the_last_one_is_down(nodes):
    start(nodes)
    nodes[2].kill()
    for node in nodes[:2]:
        wipe(node)
        node.log_path.unlink()
    for node in nodes[:2]:
        wait_for_log(node.spawn(), "the first start needs all nodes")
    nodes[2].spawn()
    for node in nodes[:2]:
        wait_for_log(node, "bucketsctl node admit")
        assert not os.listdir(node.disks[0])


@pytest.mark.long
def test_a_wiped_node_is_replaced_and_a_new_one_added(nodes):
    first, second, lost = nodes
    start(nodes)
    first.store_encrypted()
    file = first.disks[0] / ".buckets.sys/cluster.toml"

    def join(node, *command):
        name = f"{node.host}:{node.port + NODE_PORT_OFFSET}"
        node.beside(*command, node.disks[0], "--cluster", file, "--node", name, "--endpoint", first.endpoint)
        start([node])
        wait_until(lambda: {disk["condition"] for one in first.info()["sets"] for disk in one["disks"]} == {"ok"}, tell=first.info)
        assert node.has_encrypted()
        assert "server defaults 3" in (node.disks[0] / ".buckets.sys/cluster.toml").read_text()

    wipe(lost)
    join(lost, "disk", "replace")
    with Server() as new:
        new.folders = [*first.folders, f"{new.endpoint}{new.disks[0]}"]
        wait_for_log(new.spawn(), "bucketsctl node add")
        join(new, "disk", "add")
        assert second.terminate() == 0
        # These URLs list neither the first nor the present nodes, so they state no move.
        second.arguments, second.folders = ["--node-port-offset", "5000"], second.folders[:2]
        assert "has no node" in second.refusal()


@pytest.mark.long
def test_urls_with_https_encrypt_between_nodes(nodes):
    (certs := nodes[0].directory / "certs/CAs").mkdir(parents=True)
    authority = Authority(nodes[0].directory)
    shutil.copy(authority.pem, certs)
    for file, name in zip(authority.issue("node"), ["public.crt", "private.key"], strict=True):
        file.rename(certs.parent / name)
    for node in nodes:
        node.folders = [url.replace("http:", "https:") for url in node.folders]
        node.arguments = ["-S", certs.parent]
        node.spawn()
    for node in nodes:
        wait_for_log(node, "node_tls=true")
        ready = f"https://{node.host}:{node.port}/minio/health/cluster"
        node.tool("curl", "-f", "--retry", "5", "--cacert", authority.pem, ready)
    wipe(nodes[0])
    wait_for_log(nodes[0].spawn(), "bucketsctl node admit")
