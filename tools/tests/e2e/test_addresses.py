"""Nodes move to other addresses. Other ports stand for other hosts."""

import os
import shutil
import signal
import time

import pytest

import damage
from bucketsd import free_port, run, wait_until
from deployment import Node, three_nodes, wait_for_concern, wait_healthy
from server_command import NODE_PORT_OFFSET, Server, give_urls

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]
SOME_ANNOUNCEMENTS_SECONDS = 12
KINDS = ["server", "cluster file"]


def move(nodes, moving):
    """Stops some nodes, and gives them new ports in the configuration that the next starts read."""
    for node in moving:
        if node.process:
            node.kill()
        if isinstance(node, Server):
            with Server() as unused:
                node.port = unused.port
        else:
            node.peer_port = free_port()
    configure(nodes)


def configure(nodes):
    if isinstance(nodes[0], Server):
        give_urls(nodes, 2)
    else:
        file = nodes[0].deployment.file
        lines = "".join(f'"{node.name}" = "{node.host}:{node.peer_port}"\n' for node in nodes)
        file.write_text(file.read_text().partition("[addresses]")[0] + "[addresses]\n" + lines)


@pytest.mark.parametrize("kind", KINDS)
def test_one_node_moves_and_returns_while_the_others_serve(kind):
    with three_nodes(kind) as nodes:
        first, _, third = nodes
        port = "port" if kind == "server" else "peer_port"
        former = getattr(third, port)
        move(nodes, [third])
        Server.store_encrypted(first)
        third.spawn()
        wait_healthy(nodes)
        wait_for_concern(first, "has moved to")
        if kind == "server":
            assert first.terminate() == 0
            assert Server.has_encrypted(third)
            first.spawn()
        else:
            first.process.send_signal(signal.SIGHUP)
        wait_healthy(nodes)
        wait_until(lambda: "has moved to" not in first.control("info").stdout)

        third.kill()
        wait_for_concern(first, "is expected at")
        setattr(third, port, former)
        configure(nodes)
        third.spawn()
        # It might be the machine that was left behind.
        wait_until(lambda: third.ask("/health")[0] == 200, tell=third.log_tail)
        time.sleep(SOME_ANNOUNCEMENTS_SECONDS)
        assert "is expected at" in first.control("info").stdout
        assert first.terminate() == 0
        first.spawn()
        wait_healthy(nodes)
        assert Server.has_encrypted(third)


@pytest.mark.parametrize("kind", KINDS)
def test_all_nodes_move_after_a_mistake_and_one_loses_its_disks(kind):
    with three_nodes(kind) as nodes:
        first, second, third = nodes
        Server.store_encrypted(first)
        move(nodes, nodes)
        if kind == "server":
            give_urls([second, first, third], 2)
            assert "URLs of all nodes in this order" in first.refusal()
        else:
            second.peer_port = first.peer_port
            configure(nodes)
            assert first.spawn().process.wait(60) == 1 and "two nodes have the address" in first.log()
        move(nodes, [first, second])
        # This change is given up after the first node.
        first.spawn()
        wait_until(lambda: first.ask("/health")[0] == 200, tell=first.log_tail)
        move(nodes, nodes)
        for node in nodes:
            node.spawn()
        wait_healthy(nodes)
        assert Server.has_encrypted(second)

        move(nodes, [third])
        for disk in third.disks[:2]:
            damage.empty(disk)
        third.arguments = ["--admit-empty-disks"]
        third.spawn()
        wait_healthy(nodes)
        assert Server.has_encrypted(third)


def test_an_empty_node_does_not_replace_one_whose_url_has_slipped():
    with three_nodes("server") as nodes:
        first, second, third = nodes
        Server.store_encrypted(first)
        move(nodes, [second])
        for disk in second.disks[:2]:
            damage.empty(disk)
        second.arguments = ["--admit-empty-disks"]
        give_urls([first, third, second], 2)
        assert "this empty node would replace" in second.refusal()
        configure(nodes)
        second.spawn()
        wait_healthy(nodes)
        assert Server.has_encrypted(second)


@pytest.mark.parametrize("is_down", [False, True], ids=["running", "down"])
def test_nodes_restart_with_their_first_urls_after_one_was_added_and_another_removed(is_down):
    def name(node):
        return f"{node.host}:{node.port + NODE_PORT_OFFSET}"

    # A node that is down can leave only after its disks were declared lost.
    arguments = ["--heal-after", "20s"] if is_down else []
    with three_nodes("server", *arguments) as nodes, Server() as added:
        first, removed, third = nodes
        added.arguments += arguments
        first.store_encrypted()
        added.folders = [*first.folders, *(f"{added.endpoint}{disk}" for disk in added.disks[:2])]
        for disk in added.disks[:2]:
            disk.mkdir()
        file = first.disks[0] / ".buckets.sys/cluster.toml"
        place = ["--cluster", file, "--node", name(added), "--endpoint", first.endpoint]
        added.beside("node", "add", "--disks", added.directory / "disk{1...2}", *place)
        added.start(120)
        wait_until(first.has_shares, 300, first.info)
        if is_down:
            removed.kill()
            wait_until(lambda: "node remove" in first.beside("info", check=False), 120, first.info)
        run("bucketsctl", "node", "remove", name(removed), "--wait", check=True, timeout=300, environment=first.environment())
        if is_down:
            removed.spawn()
        said = "this node was removed from the deployment"
        wait_until(lambda: said in removed.log() and said in removed.beside("info", check=False), tell=removed.log_tail)
        assert removed.terminate() == 0

        left = [first, third, added]
        for node in left:
            node.kill()
        for node in left:
            node.spawn()
        wait_healthy(left)
        assert all(node.has_encrypted() and "has moved" not in node.log() for node in left)
        assert f"node {name(removed)} was removed from the deployment" in removed.refusal()


def test_a_new_node_does_not_get_the_first_address_of_a_moved_node(tmp_path):
    with three_nodes("cluster file") as nodes:
        first, _, third = nodes
        (new := tmp_path / "new").mkdir()
        # The command only compares this address, which is reserved for documentation, with the machine's own.
        (moved := tmp_path / "cluster.toml").write_text(
            f'{first.deployment.file.read_text()}\n[addresses]\n"{third.name}" = "192.0.2.1:9100"\n'
        )
        moved.chmod(0o600)
        prepared = run("bucketsctl", "disk", "prepare", new, "--cluster", moved, "--node", third.name)
        assert prepared.returncode == 1 and "has moved to 192.0.2.1:9100" in prepared.stderr

        # A cluster file from before the move does not name the new address. Without their identities, the disks of
        # the running node look as they do from another machine.
        for disk in third.disks:
            (disk / ".buckets.sys/format.json").rename(disk / ".buckets.sys/hidden")
        added = run(
            "bucketsctl", "disk", "add", new, "--cluster", first.deployment.file, "--node", third.name, "--endpoint", first.endpoint
        )
        assert added.returncode == 1 and "whose disks are not on this machine" in added.stderr
        assert list(new.iterdir()) == []


def test_a_clone_that_claims_to_have_moved_does_not_succeed_its_original():
    with three_nodes("cluster file") as nodes, Node(nodes[0].deployment, 4, free_port()) as clone:
        first, _, third = nodes
        file = clone.directory / "cluster.toml"
        file.write_text(first.deployment.file.read_text() + f'[addresses]\n"{third.name}" = "{clone.name}"\n')
        # In its own mount namespace, it has empty disks at the paths of the original.
        for disk in clone.disks:
            disk.mkdir()
        if os.geteuid() != 0 or not shutil.which("unshare"):
            pytest.skip("mount namespaces need root")
        clone.wrapper = lambda: ["unshare", "-m", "sh", "-c", f'mount --bind {clone.directory} {third.directory} && exec "$@"', "sh"]
        clone.spawn(["--cluster", file, "--node", clone.name, "--cores", "1", "--listen", f"{clone.host}:{clone.port}"])
        wait_until(lambda: clone.check_alive() or clone.log().count("node is unreachable") >= 2, tell=clone.log_tail)
        time.sleep(SOME_ANNOUNCEMENTS_SECONDS)
        third.kill()
        wait_for_concern(first, "does not answer")
        time.sleep(SOME_ANNOUNCEMENTS_SECONDS)
        assert "announced another address" not in first.log()
        third.start(120)
