"""Commit 30c5c399 was the first release: its JSON fields still work, and a script copies the objects from its disks."""

import contextlib
import json
import os
import socket
import subprocess

import pytest

import bucketsd
from bucketsd import BINARIES, REPOSITORY, TARGET, Bucketsd, clean_environment, free_port, run
from deployment import Deployment
from errors import refused
from test_migrate import upload_in_parts
from wire import Wire

SCRIPT = [REPOSITORY / "tools/migrate-from-30c5c399.sh", "--debug", "--bucketsctl", BINARIES / "bucketsctl"]
OLD = TARGET / "30c5c399/debug"


@pytest.fixture(scope="module")
def node():
    with Bucketsd() as node:
        yield node.format().start()


def test_the_route_for_users_is_served(node):
    path = "/buckets/admin/v1/users"
    with Wire(node) as wire:
        created = json.loads(wire.request("POST", path, body=b'{"accessKey": "alice"}').body)
        alice = node.client(created["accessKey"], created["secretKey"])
        alice.create_bucket(Bucket="of-alice")
        [user] = json.loads(wire.request("GET", path).body)["users"]
        assert user["accessKey"] == "alice" and user["createdUnixMs"] > 0
        assert wire.request("POST", path, body=b'{"acessKey": "typo"}').status == 400
        assert wire.request("DELETE", path, [("accessKey", "alice")]).status == 204
    with refused(403, "InvalidAccessKeyId"):
        alice.list_buckets()
    assert node.ask(path)[0] == 403


def test_json_fields_keep_their_names(node, tmp_path):
    info = node.info()
    assert info["damage"] == {"corruptBlocks": 0, "reconstructedBlocks": 0, "repairedChunks": 0, "corruptMetadata": 0}
    assert [(disk["slot"], disk["corruptions"]) for disk in info["sets"][0]["disks"]] == [(slot, 0) for slot in range(4)]
    shown = json.loads(run("bucketsctl", "topology", "show", "--disks", node.pattern, "--json").stdout)
    assert [disk["slot"] for disk in shown["sets"][0]["disks"]] == [0, 1, 2, 3] and shown["sets"][0]["partitions"] == shown["partitions"]
    plan = ["topology", "new", "http://node{1...3}:9100/d{1...2}", "--ec", "4+2", "--out", tmp_path / "cluster.toml", "--json"]
    assert json.loads(run("bucketsctl", *plan, check=True).stdout)["nodes"][0]["disksOfSets"] == [{"set": 0, "disks": 2}]


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """The script builds the old commit if that is needed, and then fails to start it on disks that do not exist."""
    arguments = ["--serve", "--port", str(free_port()), "--", "--disks", tmp_path_factory.mktemp("none") / "disk"]
    done = subprocess.run([*SCRIPT, *arguments], env=clean_environment(), capture_output=True, text=True, check=False)
    assert done.returncode == 1 and "the old bucketsd has ended" in done.stderr, done.stderr


@contextlib.contextmanager
def old_programs():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bucketsd, "BINARIES", OLD)
        yield


def fill(node, bucket):
    """Returns what a client sees of each object."""
    client = node.client(retries=5)
    client.create_bucket(Bucket=bucket)
    objects = {"empty": b"", "a b/ü+%&.txt": b"x", "large": os.urandom(3_000_000)} | {f"many/{n}": b"%d" % n for n in range(1010)}
    for key, body in objects.items():
        client.put_object(Bucket=bucket, Key=key, Body=body, ContentType="text/x", Metadata={"name": "value"})
    upload_in_parts(client, bucket, "parts")
    node.control("user", "add", "alice", check=True)
    return seen(client, bucket)


def seen(client, bucket):
    keys = [one["Key"] for page in client.get_paginator("list_objects_v2").paginate(Bucket=bucket) for one in page["Contents"]]
    found = ((key, client.get_object(Bucket=bucket, Key=key)) for key in keys)
    return {key: (one["Body"].read(), one["ETag"], one["ContentType"], one["Metadata"]) for key, one in found}


def copy(destination, *old_arguments):
    keys = {"BUCKETS_ROOT_ACCESS_KEY": destination.access_key, "BUCKETS_ROOT_SECRET_KEY": destination.secret_key}
    command = [*SCRIPT, "--endpoint", destination.endpoint, "--port", str(free_port()), "--", *old_arguments]
    return subprocess.run(command, env=clean_environment() | keys, capture_output=True, text=True, check=False)


@pytest.mark.long
@pytest.mark.seconds(3600)
def test_the_disks_of_one_node_are_refused_and_migrated(built, node):
    with Bucketsd(name="old", small_disks=False) as old:
        old.binaries = OLD
        with old_programs():
            expected = fill(old.format().start(), "of-one")
        old.kill()
        refusal = run("bucketsd", "--disks", old.pattern, "--listen", f"127.0.0.1:{old.port}", environment={"HOME": str(old.directory)})
        assert refusal.returncode == 1 and "commit 30c5c399" in refusal.stderr and SCRIPT[0].name in refusal.stderr, refusal.stderr
        arguments = ["--disks", old.pattern, "--cores", "1", "--listen", f"127.0.0.1:{old.port}"]
        done = copy(node, *arguments)
        assert done.returncode == 0 and f"done: {len(expected)} objects" in done.stdout and "user add alice" in done.stdout, done
        assert seen(node.client(), "of-one") == expected

        node.client().put_object(Bucket="of-one", Key="large", Body=b"another")
        differing = copy(node, *arguments)
        assert differing.returncode == 1 and "of-one/large" in differing.stderr and "done" not in differing.stdout, differing


@pytest.mark.long
@pytest.mark.seconds(3600)
def test_the_disks_of_a_cluster_are_migrated(built):
    with contextlib.ExitStack() as stack:
        with old_programs():
            old = stack.enter_context(Deployment())
            for member in old.nodes:
                member.binaries = OLD
            expected = fill(old.format().start().nodes[0], "of-cluster")
        assert [member.terminate() for member in old.nodes] == [0, 0, 0]
        new = stack.enter_context(Deployment()).format().start()
        first, *others = (["--cluster", old.file, "--node", member.name, "--cores", "1"] for member in old.nodes)
        ports = [free_port() for _ in others]
        for port, arguments in zip(ports, others, strict=True):
            serving = subprocess.Popen([*SCRIPT, "--serve", "--port", str(port), "--", *arguments], env=clean_environment())
            stack.callback(serving.wait, 60)
            stack.callback(serving.terminate)
        done = copy(new.nodes[0], *first)
        assert done.returncode == 0 and f"done: {len(expected)} objects" in done.stdout, done
        assert seen(new.nodes[1].client(), "of-cluster") == expected
    # Each script has stopped its node.
    for port in ports:
        with socket.socket() as probe:
            assert probe.connect_ex(("127.0.0.1", port)) != 0
