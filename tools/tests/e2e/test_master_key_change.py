"""The master key is changed while the nodes run."""

import base64
import contextlib
import os
import re
import signal
import subprocess

import pytest
from botocore.exceptions import ClientError

from bucketsd import BINARIES, REPOSITORY, clean_environment, wait_until
from deployment import Deployment, wait_for_concern
from errors import refused
from server_command import ACCEPT_STORED_KEY, BODY, Server

FORMER, NEW = "ab" * 32 + "\n", "cd" * 32 + "\n"


def key_file(node):
    return node.directory / "master.keys"


def give_key_file(node):
    key_file(node).touch(0o600)
    key_file(node).write_text(FORMER)
    node.arguments += ["--master-keys", key_file(node)]
    return node


def has_object(node):
    return node.client(retries=3).get_object(Bucket="kept", Key="object")["Body"].read() == BODY


def restart(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_ready(60)


def reload(node, logged):
    before = node.log().count(logged)
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: node.log().count(logged) > before, 20, node.log_tail)


@contextlib.contextmanager
def three_nodes():
    with Deployment() as deployment:
        for node in deployment.nodes:
            give_key_file(node)
        s3 = deployment.format().start().nodes[0].client(retries=3)
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="object", Body=BODY, ServerSideEncryption="AES256")
        yield deployment


def test_the_manual_changes_the_key_of_three_nodes_with_three_commands():
    section = (REPOSITORY / "docs/reference/encryption.md").read_text().split("## Change the master key\n")[1].split("\n## ")[0]
    commands = [line for block in re.findall(r"```sh\n(.*?)```", section, re.DOTALL) for line in block.splitlines()]
    assert len(commands) <= 3, commands
    with three_nodes() as deployment:
        first = deployment.nodes[0]
        # The machines of the manual are the folders node1 to node3, and the user of the test runs the nodes.
        script = "\n".join(['ssh() { (cd "$1" && shift 2 && "$@"); }', *commands]).replace("/etc/buckets/", "")
        script = script.replace("-o buckets -g buckets ", "").replace("drop-former", f"drop-former --yes --endpoint {first.endpoint}")
        root = {"BUCKETS_ROOT_ACCESS_KEY": first.access_key, "BUCKETS_ROOT_SECRET_KEY": first.secret_key}
        environment = {**clean_environment(), **root, "PATH": f"{BINARIES}{os.pathsep}{os.environ['PATH']}"}
        subprocess.run(["bash", "-ec", script], cwd=deployment.directory, env=environment, check=True, timeout=60)
        for node in deployment.nodes:
            assert has_object(node) and node.info()["deploymentKey"]["masterKeys"] == 1
            assert node.log().count("serving S3") == 1 and key_file(node).read_text() != FORMER
        restart(deployment.nodes)
        assert all(map(has_object, deployment.nodes))

        for node in deployment.nodes:
            (node.directory / "master.keys.~1~").replace(key_file(node))
        restart(deployment.nodes)
        with refused(501):
            has_object(first)


def test_a_node_that_restarts_with_only_the_new_key_is_helped_by_the_others():
    with three_nodes() as deployment:
        first, _, last = deployment.nodes
        for node in deployment.nodes:
            key_file(node).write_text(NEW)
        restart([last])
        wait_until(lambda: "bucketsctl master-key drop-former" in last.control("info").stdout, 30, last.info)
        key_file(first).write_text("half a ke")
        assert f"node {first.name} cannot read its master keys" in last.control("master-key", "drop-former", "--yes").stderr
        assert last.info()["deploymentKey"]["masterKeys"] == 2
        key_file(first).write_text(NEW)
        last.control("master-key", "drop-former", "--yes", check=True)
        assert has_object(last) and last.info()["deploymentKey"]["masterKeys"] == 1


@pytest.mark.parametrize("source", ["--master-keys", "--master-keys-command", "MINIO_KMS_SECRET_KEY_FILE", "MINIO_CONFIG_ENV_FILE"])
def test_a_reload_takes_a_new_key_and_keeps_the_former_one_if_it_fails(source):
    with Server("data", **{ACCEPT_STORED_KEY: ""}) as node:
        (file := key_file(node)).touch(0o600)

        def write(key):
            of_minio = "main:" + base64.b64encode(bytes.fromhex(key)).decode()
            texts = {"MINIO_KMS_SECRET_KEY_FILE": of_minio, "MINIO_CONFIG_ENV_FILE": f"MINIO_KMS_SECRET_KEY={of_minio}"}
            file.write_text(texts.get(source, key))

        if source.startswith("MINIO"):
            node.variables[source] = str(file)
        else:
            node.arguments += [source, f"cat {file}" if source.endswith("command") else file]
        write(FORMER)
        node.start().store_encrypted()
        file.write_text("")
        reload(node, "the former master keys stay in use")
        assert node.has_encrypted()
        write(NEW)
        reload(node, "the node has new master keys")
        wait_until(lambda: node.info()["deploymentKey"]["masterKeys"] == 2, 20, node.log_tail)
        restart([node])
        assert node.has_encrypted() and NEW[:8] not in node.log()


def test_a_reload_takes_no_key_from_a_data_folder():
    with Server("data", **{ACCEPT_STORED_KEY: ""}) as node:
        give_key_file(node).start().store_encrypted()
        (stored := node.directory / "data/own.keys").touch(0o600)
        stored.write_text(NEW)
        key_file(node).unlink()
        key_file(node).symlink_to(stored)
        reload(node, "lies in a data folder")
        assert node.control("master-key", "drop-former", "--yes").returncode == 1
        assert node.has_encrypted() and node.info()["deploymentKey"]["masterKeys"] == 1


def test_the_advice_for_a_key_that_was_replaced_too_early_finishes_the_change():
    with Server("data") as node:
        give_key_file(node).start().store_encrypted()
        node.kill()
        key_file(node).write_text(NEW)
        node.start()
        assert "put the former master key or secret back" in wait_for_concern(node, "no node has the master key")["detail"]
        assert "put the former key back in place of the new key" in node.control("master-key", "drop-former", "--yes").stderr
        with pytest.raises(ClientError, match="put the former key back"):
            has_object(node)
        key_file(node).write_text(FORMER)
        reload(node, "the node has new master keys")
        wait_until(lambda: "no node has the master key" not in node.control("info").stdout, 30, node.info)
        assert node.has_encrypted()
        key_file(node).write_text(NEW)
        node.control("master-key", "drop-former", "--yes", check=True)
        restart([node])
        assert node.has_encrypted()
