"""Accounts, a public reader, temporary credentials and limited keys on a deployment of several nodes."""

import json
import os
import signal
import time

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from bucketsd import wait_until
from deployment import Deployment

READER = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::ours/a/*"}]}


def keys(node, *command):
    created = json.loads(node.control(*command, "--json", check=True).stdout)
    return created["accessKey"], created["secretKey"]


def read(s3, key="a/k", bucket="ours"):
    try:
        return s3.get_object(Bucket=bucket, Key=key)["Body"].read()
    except ClientError as error:
        return error.response["Error"]["Code"]


def anonymous(node):
    config = Config(signature_version=UNSIGNED, retries={"total_max_attempts": 1})
    return boto3.client("s3", endpoint_url=node.endpoint, region_name="us-east-1", config=config)


def session(node, access_key, secret_key):
    sts = boto3.client(
        "sts", endpoint_url=node.endpoint, region_name="us-east-1",
        aws_access_key_id=access_key, aws_secret_access_key=secret_key,
    )  # fmt: skip
    return sts.get_session_token()["Credentials"]


def wait_allowed(*clients):
    for s3 in clients:
        while read(s3) != b"x":
            time.sleep(0.05)


def wait_full(s3, bucket, body):
    """Waits until the bucket has no room for the body, without storing it. A node that does not know the usage yet accepts writes."""
    code = None
    while code != "QuotaExceeded":
        with pytest.raises(ClientError, match="NoSuchKey|QuotaExceeded") as refusal:
            s3.put_object(Bucket=bucket, Key="missing", Body=body, IfMatch="*")
        code = refusal.value.response["Error"]["Code"]


def check_refused_within_a_second(*clients):
    """No read that begins a second from now is allowed."""
    end = time.monotonic() + 1
    for s3 in clients:
        began = time.monotonic()
        while (answer := read(s3)) != "AccessDenied":
            assert answer != b"x" or began < end
            began = time.monotonic()


@pytest.mark.seconds(60)
def test_everybody_sees_what_is_theirs_on_every_node(tmp_path):
    with Deployment(nodes=3, disks=1, ec="2+1") as deployment, deployment.gateway() as gateway:
        first, second, third = deployment.format().start().nodes
        gateway.start()
        root = first.client()
        root.create_bucket(Bucket="ours")
        for key in ("a/k", "k"):
            root.put_object(Bucket="ours", Key=key, Body=b"x")

        # Another account owns its buckets, and sees nothing of ours.
        tenant = second.client(*keys(second, "account", "add", "tenant"))
        tenant.create_bucket(Bucket="theirs")
        assert [bucket["Name"] for bucket in tenant.list_buckets()["Buckets"]] == ["theirs"]
        assert [bucket["Name"] for bucket in third.client().list_buckets()["Buckets"]] == ["ours"]
        assert read(tenant) == "AccessDenied"
        with pytest.raises(ClientError, match="BucketAlreadyExists"):
            tenant.create_bucket(Bucket="ours")

        # A key that is limited to a part of what its user may do.
        alice = keys(first, "user", "add", "alice", "--policy", "readwrite")
        policy = tmp_path / "reader.json"
        policy.write_text(json.dumps(READER))
        limited = third.client(*keys(second, "key", "add", "--user", "alice", "--policy-file", policy))
        assert (read(limited), read(limited, "k")) == (b"x", "AccessDenied")

        # What is in the buckets that she creates counts for her.
        first.client(*alice).create_bucket(Bucket="hers")
        root.put_object(Bucket="hers", Key="k", Body=b"abc")
        assert first.control("user", "usage", check=True).stdout.splitlines()[1].split()[:5] == ["alice", "1", "1", "0", "3"]

        # Her quota holds on all nodes and gateways, for all her buckets together.
        first.client(*alice).create_bucket(Bucket="empty")
        second.control("user", "quota", "alice", "--size", "10", "--objects", "5", check=True)
        assert third.control("user", "quota", "alice", check=True).stdout == "alice: 3 B of 10 B used, 1 of 5 objects\n"
        assert third.control("user", "usage", check=True).stdout.rstrip().endswith("3 B of 10 B used, 1 of 5 objects")
        for node in [*deployment.nodes, gateway]:
            # A new key takes a moment to reach a gateway.
            wait_until(lambda node=node: read(node.client(*alice)) == b"x")
            wait_full(node.client(*alice), "empty", b"x" * 8)
        root.put_object(Bucket="ours", Key="large", Body=b"x" * 20)
        second.control("user", "quota", "alice", "--unlimited", check=True)
        second.client(*alice).put_object(Bucket="empty", Key="k", Body=b"x" * 20)

        # Temporary credentials do what their user may do, on all nodes and gateways, until the user may no longer.
        temporary = session(first, *alice)
        assert temporary["AccessKeyId"].startswith("ASIA")
        of_session = [
            node.client(temporary["AccessKeyId"], temporary["SecretAccessKey"], session_token=temporary["SessionToken"])
            for node in [*deployment.nodes, gateway]
        ]
        wait_allowed(*of_session, limited)
        second.control("policy", "detach", "readwrite", "--user", "alice", check=True)
        check_refused_within_a_second(*of_session, limited)

        # The public reads what a bucket policy shows, until public access is blocked.
        assert read(anonymous(third)) == "AccessDenied"
        statement = {**READER["Statement"][0], "Principal": "*"}
        root.put_bucket_policy(Bucket="ours", Policy=json.dumps({**READER, "Statement": [statement]}))
        assert (read(anonymous(third)), read(anonymous(second), "k")) == (b"x", "AccessDenied")
        first.control("account", "block-public", "default", check=True)
        assert read(anonymous(third)) == "AccessDenied"
        root.delete_bucket_policy(Bucket="ours")

        # A node that hangs while a permission is taken away knows it a second after it continues.
        second.control("policy", "attach", "readwrite", "--user", "alice", check=True)
        wait_allowed(limited)
        os.kill(third.process.pid, signal.SIGSTOP)
        second.control("policy", "detach", "readwrite", "--user", "alice", check=True)
        os.kill(third.process.pid, signal.SIGCONT)
        check_refused_within_a_second(limited)

        # The disks have names, but no secret keys.
        access_key, secret_key = (text.encode() for text in alice)
        first.kill()
        assert first.has_on_disks(access_key) and not first.has_on_disks(secret_key)
