"""What a client has written neither controls the terminal of an operator nor adds a line, in `mc` and in `bucketsctl`."""

import contextlib
import json
import re
import subprocess
import zipfile

import httpx
import pytest

from bucketsd import BINARIES, clean_environment, wait_until
from real_mc import Mc
from test_backup import document, new_node, variables
from test_minio_admin import admin_of
from test_replication import rules
from test_replication_targets import adding, versioned
from test_tiers import new_remote
from wire import Wire

pytestmark = pytest.mark.long
HOSTILE = "a\x1b[31m\x9b2J\u202e\r\nfalse-line"
# What a header can have of it.
IN_HEADER = "a\x9b2J\u202e\tfalse-line"


@pytest.fixture(scope="module")
def node():
    with new_node() as node:
        yield node.start()


@pytest.fixture
def mc(node, tmp_path):
    return Mc(tmp_path, s=node.endpoint.replace("//", f"//{node.access_key}:{node.secret_key}@"))


def assert_harmless(printed):
    assert "false-line" in printed and not re.search("\x1b\\[31m|[\x9b\u202e]|\nfalse-line", printed), repr(printed)
    # Programs print the values of JSON, too.
    assert not re.search(r"(?i)(?<!\\)\\u(001b|009b|202e)", printed), printed


def send_requests(node):
    quoted = "".join(f"%{byte:02X}" for byte in HOSTILE.encode())
    headers = {"user-agent": IN_HEADER.encode(), "x-amz-meta-note": IN_HEADER.encode()}
    signed = f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={quoted}"
    with httpx.Client(base_url=node.endpoint, headers=headers, trust_env=False) as client:
        for target in (f"/photos/{quoted}", f"/{quoted}", f"/photos?{quoted}={quoted}", f"/photos?{signed}", f"/minio/admin/v3/{quoted}"):
            assert client.get(target).status_code >= 400


@pytest.mark.parametrize("command", ["mc admin trace s", "mc admin trace -v -a s", "mc admin trace --json -v s", "bucketsctl trace"])
def test_traces(node, mc, tmp_path, command):
    program, *words = command.split()
    line = [mc.program, "--no-color", *words] if program == "mc" else [BINARIES / program, *words, "--endpoint", node.endpoint]
    environment = clean_environment() | mc.environment | variables(node.access_key, node.secret_key)
    output = tmp_path / "output"
    with output.open("wb") as file, subprocess.Popen(line, env=environment, stdout=file) as trace, contextlib.ExitStack() as end:
        end.callback(trace.kill)
        wait_until(lambda: send_requests(node) or output.read_bytes().count(b"false-line") > 10)
    assert_harmless(output.read_bytes().decode(errors="replace"))


def test_keys_in_heal_and_in_the_backlog(node, mc, tmp_path):
    with new_remote() as remote:
        versioned("photos", node, remote.start())
        node.control(*adding("other", remote.endpoint, "photos", (remote.access_key, remote.secret_key), tmp_path), check=True)
        node.client().put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules())
        remote.end()
        node.client().put_object(Bucket="photos", Key=HOSTILE, Body=b"x")
        assert_harmless(mc.piped("admin", "heal", "--json", "-r", "s/photos"))
        assert_harmless(mc.piped("replicate", "backlog", "--json", "s/photos"))


def test_the_description_of_a_key_is_exact_only_for_programs(node, mc):
    node.control("key", "add", "described", "--description", HOSTILE, check=True)
    assert_harmless(mc.piped("--no-color", "admin", "user", "svcacct", "info", "s", "described"))
    assert_harmless(node.control("key", "list", check=True).stdout)
    for name in ("mc.exe", "minio-client", "any-name"):
        renamed = mc.directory / name
        renamed.symlink_to(mc.program)
        mc.program = str(renamed)
        assert_harmless(mc.piped("--no-color", "admin", "user", "svcacct", "info", "s", "described"))
    assert json.loads(admin_of(node, node.access_key, node.secret_key).get_service_account("described"))["description"] == HOSTILE


def test_names_are_exact_only_for_programs(node, mc):
    user, group, policy, key = (f"{kind}\u202e" for kind in ("user", "group", "policy", "key"))
    (mc.directory / "policy.json").write_text(document({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::a/*"}))
    mc.piped("admin", "user", "add", "s", user, "secret-of-a-user")
    mc.piped("admin", "group", "add", "s", group, user)
    mc.piped("admin", "policy", "create", "s", policy, "policy.json")
    mc.piped("admin", "policy", "attach", "s", policy, "--user", user)
    mc.piped("admin", "user", "svcacct", "add", "s", user, "--access-key", key, "--secret-key", "secret-of-a-key")
    for command in ("user ls s", "group ls s", "policy ls s", "policy entities s", "accesskey ls s --all", f"user svcacct ls s {user}"):
        printed = mc.piped("--no-color", "admin", *command.split())
        assert "\\u{202e}" in printed and "\u202e" not in printed, command
    assert "s3:GetObject" in mc.piped("admin", "user", "policy", "s", user)
    admin = admin_of(node, node.access_key, node.secret_key)
    assert group in json.loads(admin.group_list())
    assert json.loads(admin.list_service_account(user))["accounts"][0]["accessKey"] == key


def test_policies_keep_their_meaning(node, mc):
    resource = f"arn:aws:s3:::photos/{HOSTILE}"
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": [resource]}]}
    (mc.directory / "policy.json").write_text(json.dumps(policy, ensure_ascii=False))
    mc.piped("admin", "policy", "create", "s", "hostile", "policy.json")
    mc.piped("admin", "user", "svcacct", "add", "s", node.access_key, "--access-key", "limited", "--policy", "policy.json")
    for command in ("policy info s hostile", "user svcacct info s limited --json"):
        printed = mc.piped("--no-color", "admin", *command.split())
        assert json.dumps(resource) in json.dumps(json.loads(printed)) and not re.search("[\x1b\x9b\u202e]", printed), (command, printed)


def test_errors_and_the_log(node, mc):
    with Wire(node) as wire:
        assert_harmless(wire.request("GET", "/minio/admin/v3/log", [("node", HOSTILE)]).body.decode())
    with zipfile.ZipFile(mc.directory / "archive.zip", "w") as archive:
        archive.writestr("svcaccts.json", json.dumps({HOSTILE: {"parent": "nobody"}}))
    mc.piped("admin", "cluster", "iam", "import", "s", "archive.zip")
    assert_harmless(mc.run("admin logs s", until="false-line")[1])
    assert_harmless(node.control("log", check=True).stdout)
