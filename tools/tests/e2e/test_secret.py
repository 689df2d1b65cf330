"""Secrets are replaced while the nodes run, and nothing that they protect is lost."""

import base64
import json
import os
import re
import signal
import threading

import pytest

from bucketsd import Bucketsd, wait_until
from deployment import Deployment
from errors import refused


def change_file(deployment, old, new):
    """Writes the cluster file and waits until every node has read it again."""
    text = deployment.file.read_text()
    assert old in text
    read = [node.log().count("the new secret from the cluster file") for node in deployment.nodes]
    deployment.file.write_text(text.replace(old, new, 1))
    for node in deployment.nodes:
        node.process.send_signal(signal.SIGHUP)
    for node, before in zip(deployment.nodes, read):
        wait_until(lambda: node.log().count("the new secret from the cluster file") > before, 20, node.log_tail)


@pytest.mark.seconds(120)
def test_the_secret_is_replaced_while_clients_write():
    with Deployment() as deployment:
        deployment.format().start()
        first = deployment.nodes[0]
        root = first.client()
        root.create_bucket(Bucket="bucket")
        first.control("user", "add", "alice", "--policy", "readwrite", "--json", check=True)
        key = json.loads(first.control("key", "add", "--user", "alice", "--json", check=True).stdout)
        root.put_object(Bucket="bucket", Key="encrypted", Body=b"hidden", ServerSideEncryption="AES256")

        written, errors, is_over = [], [], threading.Event()

        def write():
            alice = deployment.nodes[1].client(key["accessKey"], key["secretKey"])
            while not is_over.is_set():
                try:
                    alice.put_object(Bucket="bucket", Key=f"{len(written):05}", Body=b"x")
                    written.append(f"{len(written):05}")
                except Exception as error:  # noqa: BLE001: all of them count
                    errors.append(error)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            former = re.search(r'^secret = "(.*)"$', deployment.file.read_text(), re.MULTILINE)[1]
            newer = base64.b64encode(os.urandom(32)).decode()
            change_file(deployment, f'secret = "{former}"', f'secret = "{former}"\nother_secret = "{newer}"')
            change_file(
                deployment,
                f'secret = "{former}"\nother_secret = "{newer}"',
                f'secret = "{newer}"\nother_secret = "{former}"',
            )
            # New connections use it: this node makes all of its own.
            deployment.nodes[2].terminate()
            deployment.nodes[2].start(60)
            renewed = json.loads(first.control("secret", "renew", "--json", check=True).stdout)
            assert renewed == {"accessKeys": 2, "isProtected": False}
            assert json.loads(first.control("secret", "renew", "--json", check=True).stdout)["accessKeys"] == 0
            change_file(deployment, f'\nother_secret = "{former}"', "")
            first.control("master-key", "drop-former", "--yes", check=True)
        finally:
            is_over.set()
            writer.join()
        assert errors == [] and len(written) > 10
        # From here on nothing knows the former secret.
        for node in deployment.nodes:
            node.terminate()
            node.start(60)
        alice = first.client(key["accessKey"], key["secretKey"])
        assert alice.get_object(Bucket="bucket", Key="encrypted")["Body"].read() == b"hidden"
        listed = [entry["Key"] for page in alice.get_paginator("list_objects_v2").paginate(Bucket="bucket") for entry in page["Contents"]]
        assert listed == [*written, "encrypted"]


def test_what_a_lost_secret_has_protected_is_named_and_kept():
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().start().nodes
        node.client().create_bucket(Bucket="bucket")
        node.client().put_object(Bucket="bucket", Key="old", Body=b"old", ServerSideEncryption="AES256")
        key = json.loads(node.control("user", "add", "alice", "--policy", "readwrite", "--json", check=True).stdout)
        text = deployment.file.read_text()
        former = re.search(r'^secret = ".*"$', text, re.MULTILINE)[0]
        newer = f'secret = "{base64.b64encode(os.urandom(32)).decode()}"'

        def info_with(secrets):
            node.terminate()
            deployment.file.write_text(text.replace(former, secrets))
            return node.start(60).control("info").stdout

        said = info_with(newer)
        assert "access keys cannot be decrypted" in said and "no node has the master key" in said, said
        node.control("master-key", "set-aside", "--yes", check=True)
        node.control("secret", "renew", check=True)
        assert "cannot be decrypted" not in info_with(f"{newer}\nother_{former}")
        assert node.client(key["accessKey"], key["secretKey"]).get_object(Bucket="bucket", Key="old")["Body"].read() == b"old"


def test_root_gets_new_keys_from_the_configuration_of_the_node():
    with Bucketsd() as node:
        settings = f'[credentials]\naccess_key = "{node.access_key}"\nsecret_key = "{node.secret_key}"\n'
        node.configure(settings).format().spawn(environment={}).wait_ready()
        former = node.client()
        former.list_buckets()
        (node.directory / "node.toml").write_text(settings.replace(node.secret_key, "another-secret-key-of-root"))
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "root has new keys" in node.log(), 20, node.log_tail)
        with refused(403, "SignatureDoesNotMatch"):
            former.list_buckets()
        node.client(secret_key="another-secret-key-of-root").list_buckets()


def test_root_gets_new_keys_while_the_node_runs():
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().start().nodes
        former = node.client()
        former.list_buckets()
        deployment.file.write_text(deployment.file.read_text().replace(node.secret_key, "another-secret-key-of-root"))
        node.process.send_signal(signal.SIGHUP)
        wait_until(lambda: "root has new keys" in node.log(), 20, node.log_tail)
        with refused(403, "SignatureDoesNotMatch"):
            former.list_buckets()
        node.client(secret_key="another-secret-key-of-root").list_buckets()


@pytest.mark.long
@pytest.mark.seconds(200)
def test_the_key_is_not_set_aside_while_another_node_has_it_in_memory():
    with Deployment() as deployment:
        first = deployment.format().start().nodes[0]
        first.client().create_bucket(Bucket="bucket")
        for node in deployment.nodes:
            node.client().put_object(Bucket="bucket", Key="old", Body=b"old", ServerSideEncryption="AES256")
        former = re.search(r'^secret = ".*"$', deployment.file.read_text(), re.MULTILINE)[0]
        newer = f'secret = "{base64.b64encode(os.urandom(32)).decode()}"'
        change_file(deployment, former, newer)
        restarted = deployment.nodes[2]
        restarted.terminate()
        asked = restarted.start(60).control("master-key", "set-aside", "--yes")
        assert asked.returncode != 0 and "can still decrypt objects" in asked.stderr, asked
