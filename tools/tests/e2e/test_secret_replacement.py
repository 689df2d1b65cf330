"""The nodes of `bucketsd server` have a random secret, and one command replaces it."""

import contextlib
import json
import shutil
import signal
import threading
import tomllib
from concurrent.futures import ThreadPoolExecutor

import pytest

from bucketsd import BINARIES, Bucketsd, wait_until
from deployment import Deployment
from server_command import BODY, Server, give_urls
from test_old_disks import NEWEST_LEVEL
from test_upgrade import binaries_of_0_4_0

ALICE = ("alice", "her-password")


@contextlib.contextmanager
def cluster(count, disks=1):
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server()) for _ in range(count)]
        give_urls(nodes, disks)
        yield nodes


def restart(nodes):
    for node in nodes:
        if node.process is not None:
            node.kill()
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_ready(120)


def files(nodes):
    return [file for node in nodes for disk in node.disks if (file := disk / ".buckets.sys/cluster.toml").exists()]


def only_secret(nodes):
    (text,) = {file.read_text() for file in files(nodes)}
    (secret,) = [value for name, value in tomllib.loads(text).items() if name.endswith("secret")]
    return secret


def advice(node):
    return [(one["command"] or "").split(" --endpoint ")[0] for one in node.info()["attention"] if "secret" in one["title"]]


def fill(node):
    node.store_encrypted()
    node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
    node.tool("mc", "admin", "user", "add", "it", *ALICE)
    node.tool("mc", "admin", "policy", "attach", "it", "readwrite", "--user", "alice")


def start_gateway(gateway, nodes):
    saved = gateway.directory / "cluster.toml"
    shutil.copy(files(nodes)[0], saved)
    gateway.access_key, gateway.secret_key = nodes[0].access_key, nodes[0].secret_key
    gateway.spawn(["--cores", "1", "--gateway", "--cluster", str(saved), "--listen", f"{gateway.host}:{gateway.port}"]).wait_ready()
    return saved


def test_the_first_root_password_does_not_give_the_secret():
    with cluster(2) as nodes:
        restart(nodes)
        first = only_secret(nodes)
        assert advice(nodes[0]) == []
        for node in nodes:
            node.kill()
            assert [entry.name for entry in node.disks[0].iterdir()] == [".buckets.sys"]
            shutil.rmtree(node.disks[0] / ".buckets.sys")
        restart(nodes)
        assert only_secret(nodes) != first


@pytest.mark.seconds(150)
def test_one_command_replaces_the_secret_while_clients_write():
    with cluster(3, disks=2) as nodes, Bucketsd() as gateway:
        restart(nodes)
        fill(nodes[0])
        former = only_secret(nodes)
        outdated = files(nodes)[0].read_text()
        saved = start_gateway(gateway, nodes)
        gateway.client(*ALICE).head_object(Bucket="kept", Key="object")

        is_over = threading.Event()

        def write(node):
            s3, count = node.client(*ALICE), 0
            while not is_over.is_set():
                s3.put_object(Bucket="kept", Key=f"{node.port}/{count}", Body=BODY, ServerSideEncryption="AES256")
                count += 1
            return [f"{node.port}/{number}" for number in range(count)]

        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(write, node) for node in nodes]
            try:
                said = nodes[1].control("secret", "replace", "--yes", check=True).stdout
            finally:
                is_over.set()
        written = [key for writer in writers for key in writer.result()]
        assert only_secret(nodes) != former and "back up .buckets.sys/cluster.toml" in said and advice(nodes[0]) == []
        assert nodes[0].info()["deploymentKey"]["number"] == 2

        # The gateway was connected with the former secret. It is shut out until it gets the new file.
        wait_until(lambda: "do not have the same secret" in gateway.log(), 30, gateway.log_tail)
        assert saved.read_text() == outdated
        shutil.copy(files(nodes)[0], saved)
        gateway.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "the new secret from the cluster file" in gateway.log(), 20, gateway.log_tail)
        wait_until(lambda: json.loads(gateway.control("info", "--json").stdout or "{}").get("verdict") == "safe", 30, gateway.log_tail)
        assert gateway.client(*ALICE, retries=10).get_object(Bucket="kept", Key="object")["Body"].read() == BODY

        # The first disk of a node has missed the replacement.
        newest = files(nodes)[0].read_text()
        files(nodes)[0].write_text(outdated)
        restart(nodes)
        wait_until(lambda: files(nodes)[0].read_text() == newest)
        assert all(node.has_encrypted(*ALICE) for node in nodes)
        s3 = nodes[0].client(retries=3)
        assert len(written) > 3 and all(s3.get_object(Bucket="kept", Key=key)["Body"].read() == BODY for key in written)


@pytest.mark.seconds(150)
def test_an_interrupted_replacement_is_named_and_continued():
    with cluster(3) as nodes:
        restart(nodes)
        fill(nodes[0])
        former = only_secret(nodes)
        with ThreadPoolExecutor() as pool:
            command = pool.submit(nodes[0].control, "secret", "replace", "--yes")
            wait_until(lambda: tomllib.loads(files(nodes)[2].read_text()).get("other_secret") == former)
            restart(nodes)
        assert command.result().returncode != 0
        assert all(node.has_encrypted(*ALICE) for node in nodes)
        assert advice(nodes[2]) == ["bucketsctl secret replace"]
        halfway = files(nodes)[2].read_text()
        nodes[2].control("secret", "replace", "--yes", check=True)
        assert only_secret(nodes) not in halfway and advice(nodes[2]) == []
        restart(nodes)
        assert all(node.has_encrypted(*ALICE) for node in nodes)


def test_a_cluster_file_of_the_operator_is_never_written():
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().start().nodes
        text = deployment.file.read_text()
        assert "which Buckets never writes" in node.control("secret", "replace", "--yes").stderr
        assert deployment.file.read_text() == text and advice(node) == []
    with Server("data") as node:
        assert "there is no secret to replace" in node.start().control("secret", "replace", "--yes").stderr


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.seconds(300)
def test_finishing_the_upgrade_replaces_the_secret_of_0_4_0():
    release = binaries_of_0_4_0()
    with cluster(3) as nodes:
        for node in nodes:
            node.binaries = release
            node.variables = {"BUCKETS_ACCEPT_STORED_MASTER_KEY": ""}
        restart(nodes)
        fill(nodes[0])
        derived, outdated = only_secret(nodes), files(nodes)[0].read_text()
        for node in nodes:
            node.binaries, node.variables = BINARIES, {}
        restart(nodes)
        assert advice(nodes[0]) == ["bucketsctl upgrade finish"]
        assert "needs format level 12" in nodes[0].control("secret", "replace", "--yes").stderr
        said = nodes[0].control("upgrade", "finish", "--dry-run", check=True).stdout
        assert "sessions" in said and "Gateways" in said and only_secret(nodes) == derived

        with Bucketsd() as gateway:
            start_gateway(gateway, nodes)
            done = gateway.control("upgrade", "finish", "--yes")
            assert done.returncode == 1 and "send the command to a node with disks" in done.stderr, done
            assert advice(gateway) == ["bucketsctl upgrade finish"]
        finished = json.loads(nodes[0].control("upgrade", "finish", "--yes", "--json", check=True).stdout)
        assert finished == {"level": NEWEST_LEVEL, "raised": False, "replacedSecret": True, "protectedSecrets": False}
        assert only_secret(nodes) != derived and advice(nodes[0]) == []
        assert nodes[0].info()["deploymentKey"]["number"] == 2
        assert "nothing to finish" in nodes[0].control("upgrade", "finish", check=True).stdout

        # The only disk of a node has missed the replacement.
        nodes[2].kill()
        files(nodes)[2].write_text(outdated)
        nodes[2].spawn()
        wait_until(lambda: "do not have the same secret" in nodes[2].log(), 30, nodes[2].log_tail)
        shutil.copy(files(nodes)[0], files(nodes)[2])
        restart(nodes)
        assert all(node.has_encrypted(*ALICE) for node in nodes)
