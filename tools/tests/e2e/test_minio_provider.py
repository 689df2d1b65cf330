"""The calls of MinIO's provider for Terraform, made with its libraries: Buckets returns what was written, and what a real MinIO returns.

The provider itself is not run. tools/tests/clients/madmin has the calls.
"""

import base64
import json
import pathlib
import re
import shutil
import subprocess

import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd
from deployment import Deployment
from other_stores import run_minio
from programs import Service, program

pytestmark = [pytest.mark.long, pytest.mark.seconds(900)]

SOURCES = pathlib.Path(__file__).parents[1] / "clients" / "madmin"

# Refused here, as docs/reference/minio-differences.md says. The step after each reads what was there before.
REFUSED = {"versioning: {} exclusions": "NotImplemented"}
# MinIO does not return what was written.
LOST_AT_MINIO = {"lifecycle: read uploads", "policy: read a principal"}
# Only MinIO's meaning of policies, lifecycle rules and events allows these.
NOT_AT_AWS = {
    "notification: {} reads": "InvalidArgument",
    "bucket policy: {} actions of the account": "MalformedPolicy",
    "bucket policy: {} a user's name": "MalformedPolicy",
    "lifecycle: {} only kept versions": "MalformedXML",
    "policy: {} a principal": "MalformedPolicyDocument",
}


class Webhook(Service):
    def do_POST(self):
        self.send_response(200)
        self.end_headers()


@pytest.fixture(scope="module")
def webhook():
    with Webhook.run() as url:
        yield url


@pytest.fixture(scope="module")
def calls(tmp_path_factory):
    """Makes all calls to a server, and returns the steps by their names."""
    folder = shutil.copytree(SOURCES, tmp_path_factory.mktemp("madmin") / "sources")
    subprocess.run([program("go"), "build", "-mod=mod", "-o", "calls", "."], cwd=folder, check=True)

    def make(url, version, keys=(ACCESS_KEY, SECRET_KEY)):
        with Bucketsd(name="tier") as tier:
            tier.format().start().client().create_bucket(Bucket="cold")
            command = [folder / "calls", url.removeprefix("http://"), *keys, version, tier.endpoint, ACCESS_KEY, SECRET_KEY, "cold"]
            done = subprocess.run(command, capture_output=True)
        assert done.returncode == 0, done.stderr.decode()
        lines = done.stdout.splitlines()
        steps = {step.pop("name"): step for step in map(json.loads, lines)}
        assert len(steps) == len(lines), "two steps have the same name"
        return steps

    return make


@pytest.fixture(scope="module")
def theirs(calls, webhook, tmp_path_factory):
    settings = {
        "MINIO_KMS_SECRET_KEY": "key:" + base64.b64encode(b"1" * 32).decode(),
        "MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on",
        "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": webhook,
    }
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio"), **settings) as (url, _):
        return calls(url, "v3")


def meaning(value, is_in_policy=False):
    """Policies are compared as the provider does it: lists are sets, a text is a list of one, and an empty `Sid` is none."""
    if isinstance(value, dict):
        is_in_policy |= "Statement" in value
        value = {name: {"AWS": "*"} if (name, inner) == ("Principal", "*") else inner for name, inner in value.items()}
        return {name: meaning(inner, is_in_policy) for name, inner in value.items() if (name, inner) != ("Sid", "")}
    if isinstance(value, list):
        inner = [meaning(item, is_in_policy) for item in value]
        if not is_in_policy:
            return inner
        return inner[0] if len(inner) == 1 else sorted(inner, key=lambda item: json.dumps(item, sort_keys=True))
    return value


def outcome(step):
    """The provider learns from the first sentence of a message that something is gone."""
    says_gone = re.match(r"[^.(]*(does not exist|not found)", step.get("message", ""))
    return step.get("code"), says_gone and says_gone[0], meaning(step.get("read"))


def compare(ours, theirs, refused):
    ours, theirs = dict(ours), dict(theirs)
    for name, code in refused.items():
        assert ours[name.format("write")]["code"] == code, name
        for steps in (ours, theirs):
            del steps[name.format("write")], steps[name.format("read")]
    written = {name: meaning(step["wrote"]) for name, step in ours.items() if "wrote" in step}
    assert len(written) > 80
    assert {name: meaning(ours[name].get("read")) for name in written} == written
    assert [(name, step) for name, step in ours.items() if name.startswith("together") and "code" in step] == []
    compared = theirs.keys() - LOST_AT_MINIO
    assert {name: outcome(ours[name]) for name in compared} == {name: outcome(theirs[name]) for name in compared}


def configure(node, webhook, compatibility):
    keys = node.directory / "master.keys"
    keys.touch(0o600)
    keys.write_text("01" * 32)
    node.arguments += ["--master-keys", keys, "--compatibility", compatibility]
    return node.configure(f'[events.targets]\nhook = "{webhook}"\n')


def test_three_nodes_answer_version_4_as_minio_answers_version_3(calls, webhook, theirs):
    with Deployment() as deployment:
        for node in deployment.nodes:
            configure(node, webhook, "minio")
        node = deployment.format().start().nodes[0]
        deployment.wait_whole()
        compare(calls(node.endpoint, "v4", (node.access_key, node.secret_key)), theirs, REFUSED)


def test_one_node_answers_version_3_as_minio_does(calls, webhook, theirs):
    with Bucketsd() as node:
        compare(calls(configure(node, webhook, "minio").format().start().endpoint, "v3"), theirs, REFUSED)


def test_the_default_compatibility_refuses_only_what_aws_refuses(calls, webhook, theirs):
    with Bucketsd() as node:
        ours = calls(configure(node, webhook, "aws").format().start().endpoint, "v3")
    assert ours["group: remove a member again"]["code"] == "XMinioAdminNoSuchUser"
    assert ours["key: add no statements"]["code"] == "MalformedPolicyDocument"

    def without_those(steps):
        return {name: step for name, step in steps.items() if not name.endswith(("remove a member again", "no statements", "key: listed"))}

    compare(without_those(ours), without_those(theirs), REFUSED | NOT_AT_AWS)
