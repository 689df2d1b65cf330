"""The command that `bucketsctl info` prints replaces a disk or a whole node, however the deployment began."""

import contextlib
import json
import os
import re
import shutil
import subprocess

import pytest

import damage
from bucketsd import BINARIES, Bucketsd, clean_environment, run, wait_until
from deployment import Deployment
from server_command import NODE_PORT_OFFSET, Server
from test_modest import mounted


class Operator:
    """Runs bucketsctl at one node, with the same variables and flags each time."""

    def __init__(self, node, environment, *flags):
        self.node, self.flags = node, [*flags, "--endpoint", node.endpoint]
        self.environment = {"HOME": str(node.directory / "home"), **environment}

    def run(self, *arguments):
        return run("bucketsctl", *arguments, *self.flags, environment=self.environment)

    def disks(self):
        return {disk["path"]: disk for disk in json.loads(self.run("disk", "list", "--json").stdout)["disks"]}

    def printed(self, disk):
        def command():
            return re.search(rf"^ +(.*bucketsctl disk replace (?:/\S+ )*{disk} .*)$", self.run("info").stdout, re.M)

        return wait_until(command, tell=lambda: self.run("info"))[1]

    def shell(self, command, **variables):
        environment = clean_environment() | self.environment | variables | {"PATH": f"{BINARIES}:{os.environ['PATH']}"}
        return subprocess.run(["sh", "-c", command], cwd="/", env=environment, capture_output=True, text=True, timeout=60)

    def replace(self, node, disks, stop=None):
        """Loses disks and replaces them. `stop`: whether the node is stopped "before" they are lost, or "after" the command was printed."""
        before = self.disks()
        if stop == "before":
            node.kill()
        for disk in disks:
            damage.empty(disk)
        command = self.printed(disks[0])
        if stop == "after":
            assert node.terminate() == 0
        done = self.shell(command)
        assert done.returncode == 0, done
        if stop:
            node.start(60)

        def are_replaced():
            now = self.disks()
            new = {path for path in now if now[path]["uuid"] != before[path]["uuid"]}
            return new == set(map(str, disks)) and self.run("info").returncode == 0

        wait_until(are_replaced, 120, lambda: (self.run("info").stdout, node.log_tail()))


def name_of(node):
    return f"{node.host}:{node.port + NODE_PORT_OFFSET}"


class Dev(Bucketsd):
    def spawn(self):
        return super().spawn(["--dev", self.directory, "--cores", "1", "--listen", f"{self.host}:{self.port}"], {})


@contextlib.contextmanager
def single_node(kind):
    if kind == "dev":
        with Dev() as node:
            yield node.start(), Operator(node, {}, "--credentials", node.directory / "credentials.toml")
    elif kind == "server":
        with Server("disk{1...4}") as node:
            yield node.start(), Operator(node, node.environment())
    else:
        with Bucketsd().format() as node:
            yield node.start(), Operator(node, {"AWS_ACCESS_KEY_ID": node.access_key, "AWS_SECRET_ACCESS_KEY": node.secret_key})


def test_a_folder_of_a_server_that_runs():
    with single_node("server") as (node, operator):
        operator.replace(node, node.disks[:1])


@pytest.mark.long
@pytest.mark.parametrize("kind", ["server", "dev", "format"])
def test_disks_of_a_single_node(kind):
    with single_node(kind) as (node, operator):
        operator.replace(node, node.disks[:1])
        operator.replace(node, node.disks[1:2], stop="after")


@pytest.mark.long
def test_a_small_volume_replaces_a_formatted_disk():
    with single_node("format") as (node, operator), mounted("tmpfs", "size=1g") as volume:
        assert node.terminate() == 0
        shutil.rmtree(node.disks[0])
        node.disks[0].symlink_to(volume)
        node.start()
        operator.replace(node, node.disks[:1])
        assert operator.disks()[str(node.disks[0])]["freeBytes"] > 512 << 20


@pytest.mark.long
@pytest.mark.seconds(300)
def test_nodes_of_a_cluster_file():
    with Deployment() as deployment:
        first, second, third = deployment.format().start().nodes
        deployment.wait_whole()
        (config := deployment.directory / "node.toml").write_text(f'cluster = "{deployment.file}"\nnode = "{first.name}"\n')
        operator = Operator(first, {}, "--config", config)
        operator.replace(second, second.disks[:1])
        operator.replace(second, second.disks[1:], stop="before")
        operator = Operator(first, {"BUCKETS_ROOT_ACCESS_KEY": first.access_key, "BUCKETS_ROOT_SECRET_KEY": first.secret_key})
        operator.replace(third, third.disks, stop="before")
        assert not list(deployment.directory.glob("node*/disk*/.buckets.sys/cluster.toml")), "its secret is the master key"


def change_password(nodes):
    for node in nodes:
        assert node.terminate() == 0
        node.secret_key = "a-new-password"
        node.start(60)


@pytest.mark.long
@pytest.mark.seconds(300)
def test_nodes_with_the_urls_of_minio():
    with Server() as first, Server() as second, Server() as third:
        nodes = [first, second, third]
        for node in nodes:
            node.folders = [f"{other.endpoint}{other.disks[0]}" for other in nodes]
            node.spawn()
        for node in nodes:
            node.wait_ready()
        first.store_encrypted()
        change_password(nodes)
        operator = Operator(second, second.environment())
        operator.replace(first, first.disks[:1], stop="before")
        operator.replace(third, third.disks[:1])
        assert third.terminate() == 0
        assert third.start().has_encrypted() and first.has_encrypted()

        # The cluster file is only for root, and is encrypted.
        def ask(key, secret):
            signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{key}:{secret}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
            url = f"{second.endpoint}/buckets/admin/v1/topology/new-disks"
            return second.tool("curl", *signed, "-o", answer, "-w", "%{http_code}", url)

        answer = second.directory / "answer"
        assert ask(second.access_key, second.secret_key) == "200" and b"secret" not in answer.read_bytes()
        admin = json.loads(operator.run("key", "add", "--json").stdout)
        assert ask(admin["accessKey"], admin["secretKey"]) == "403"


@pytest.mark.long
@pytest.mark.seconds(600)
def test_nodes_that_grew_from_one_folder():
    with mounted("tmpfs", "size=1g") as volume, contextlib.ExitStack() as stack:
        first, second, third, fourth = (stack.enter_context(Server("disk1")) for _ in range(4))
        small = volume / "data"
        third.folders, third.disks = [str(small)], [small]
        file = first.directory / "cluster.toml"
        first.start().store_encrypted()
        user = json.loads(first.beside("user", "add", "ann", "--policy", "readonly", "--json"))
        first.beside("node", "name", name_of(first), "--disks", first.disks[0], "--out", file)
        assert first.terminate() == 0
        for node in (first, second, third, fourth):
            node.arguments = ["--cluster", file, "--node", name_of(node)]
        first.start()

        def add(node, running):
            node.disks[0].mkdir(exist_ok=True)
            node.beside("node", "add", "--disks", node.disks[0], *node.arguments, "--endpoint", running.endpoint)
            node.start(60)

        add(second, first)
        add(third, first)
        wait_until(first.has_shares, 240, first.log_tail)
        run("bucketsctl", "set", "recode", "2+1", "--wait", check=True, timeout=300, environment=first.environment())
        change_password([first, second, third])
        fourth.secret_key = first.secret_key
        operator = Operator(second, second.environment())
        assert operator.run("info", "--wait=50").returncode == 0

        # The smallest disk still counts while its node is down.
        def free():
            return second.info()["sets"][0]["space"]["freeBytes"]

        before = free()
        third.kill()
        operator.printed(small)
        assert 0.8 * before < free() < 1.2 * before
        third.start(60)
        assert operator.run("info", "--wait=50").returncode == 0

        operator.replace(third, [small], stop="before")
        operator.replace(first, first.disks[:1], stop="before")
        assert first.has_encrypted() and first.has_encrypted(user["accessKey"], user["secretKey"])
        operator.replace(second, second.disks[:1])

        # Nothing is formatted without the check, or under the former id.
        first.kill()
        damage.empty(first.disks[0])
        assert "shows the command that replaces them" in first.refusal()
        assert "was in service there" in run("bucketsctl", "format", *first.arguments, "--force").stderr
        command = operator.printed(first.disks[0])
        for more in ("", f"--cluster {file}"):
            refused = operator.shell(f"{command.partition('#')[0]} {more}", MINIO_ROOT_PASSWORD="not the password")
            assert refused.returncode == 1 and "403" in refused.stderr and not os.listdir(first.disks[0]), refused
        # With the former password in the file.
        first.beside("disk", "replace", first.disks[0], *first.arguments, "--endpoint", second.endpoint)
        # As an earlier version has left the disk.
        (first.disks[0] / ".buckets.sys/topology.json").unlink()
        assert "name another node" in first.refusal()
        assert operator.shell(command).returncode == 0
        first.start(60)
        wait_until(lambda: operator.run("info").returncode == 0, 120, first.log_tail)

        # The only node in the cluster file is not needed to find the others.
        first.kill()
        add(fourth, second)
        assert fourth.has_encrypted()


def test_present_keys_count_if_the_cluster_file_has_former_ones():
    with single_node("server") as (node, operator):
        file, lost = node.directory / "cluster.toml", node.disks[0]
        node.beside("node", "name", name_of(node), "--disks", node.folders[0], "--out", file)
        node.arguments = ["--cluster", file, "--node", name_of(node)]
        change_password([node])
        damage.empty(lost)

        def replace(user, password):
            keys = {user: node.access_key, password: node.secret_key}
            return Operator(node, keys).run("disk", "replace", lost, *node.arguments, "--dry-run")

        refused = replace("UNUSED_USER", "UNUSED_PASSWORD")
        assert refused.returncode == 1 and "403" in refused.stderr, refused
        for names in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"):
            done = replace(*names)
            assert done.returncode == 0, done
