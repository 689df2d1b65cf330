"""A deployment with policies that release 0.4.0 has translated is safe as soon as this build runs on it, and can still go back."""

import json

import pytest

from bucketsd import BINARIES
from real_mc import Mc
from server_command import Server
from test_policy_meaning import add_user, on, policy, put_policy, unsigned
from test_upgrade import binaries_of_0_4_0
from wire import Wire

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.seconds(3600)]

TEAM = [on("site/*", "Allow", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"), on("site", "Allow", "s3:ListBucket")]
PUBLIC = [on("site/*", "Allow", "s3:GetObject", Principal="*"), on("site/kept/*", "Deny", "s3:DeleteObject", Principal="*")]
INSIDE = on("site/*", "Allow", "s3:GetObject", Condition={"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}})


def allowed(node, keys):
    """The names of the requests that succeed."""
    root = node.client()
    root.put_object(Bucket="site", Key="kept/entry", Body=b"x")
    doomed = root.put_object(Bucket="site", Key="doomed", Body=b"x")["VersionId"]
    with Wire(node, 60, *keys) as user:
        answers = {
            "stranger reads": unsigned(node, "/site/index"),
            "stranger reads a version": unsigned(node, "/site/secret?versionId=null"),
            "stranger reads a snapshot": unsigned(node, "/site--snapshot-daily/secret"),
            "user reads a version": user.request("GET", "/site/secret", [("versionId", "null")]),
            "user deletes": user.delete("site", "other"),
            "user deletes what is kept": user.delete("site", "kept/entry"),
            "user destroys a version": user.request("DELETE", "/site/doomed", [("versionId", doomed)]),
        }
    assert {answer.status for answer in answers.values()} <= {200, 204, 403}, answers
    return {name for name, answer in answers.items() if answer.status != 403}


def restart(node, binaries):
    assert node.terminate() == 0
    node.binaries = binaries
    node.start()


def test_the_policies_of_0_4_0_are_narrowed_at_once_and_root_can_mend_them(tmp_path):
    release = binaries_of_0_4_0()
    with Server("data") as node:
        node.binaries = release
        root = node.start().client()
        root.create_bucket(Bucket="site")
        for key in ("index", "secret"):
            root.put_object(Bucket="site", Key=key, Body=b"x")
        root.put_bucket_versioning(Bucket="site", VersioningConfiguration={"Status": "Enabled"})
        node.control("snapshot", "create", "site", "daily", check=True)
        root.delete_object(Bucket="site", Key="secret")
        root.put_bucket_policy(Bucket="site", Policy=policy(*PUBLIC))
        assert put_policy(node, "team", *TEAM).returncode == put_policy(node, "office", INSIDE).returncode == 0
        (tmp_path / "key.json").write_text(policy(*TEAM))
        limited = json.loads(node.control("key", "add", "--policy-file", tmp_path / "key.json", "--json", check=True).stdout)["accessKey"]
        keys = add_user(node, "alice", "team")
        before = allowed(node, keys)
        assert len(before) == 7

        announced = node.control("upgrade", check=True).stdout
        for change in (
            "policy team no longer allows s3:DeleteObjectVersion",
            f"the policy of access key {limited} no longer allows s3:DeleteObjectVersion",
            "the policy of bucket site no longer allows s3:GetObjectVersion to everybody",
            "the policy of bucket site applies its Deny for * to signed requests too",
            "policy office tests aws:SourceIp",
            "bucket site: its snapshots",
        ):
            assert change in announced, announced

        safe = {"stranger reads", "user reads a version", "user deletes"}
        restart(node, BINARIES)
        assert node.info()["level"] == 11 and allowed(node, keys) == safe
        assert f"access key {limited} no longer" in node.control("upgrade", check=True).stdout
        assert json.loads(node.control("policy", "show", "team", check=True).stdout) == json.loads(policy(*TEAM))
        (tmp_path / "export.json").write_text(node.control("export", check=True).stdout)
        assert node.control("apply", tmp_path / "export.json", check=True).stdout == "nothing to change\n"

        restart(node, release)
        assert allowed(node, keys) == before
        restart(node, BINARIES)
        assert put_policy(node, "team", *TEAM, on("site/*", "Allow", "s3:DeleteObjectVersion")).returncode == 0
        Mc(tmp_path, it=node.url_with_keys()).piped("anonymous", "set", "none", "it/site")
        mended = {"user deletes", "user destroys a version"}
        assert allowed(node, keys) == mended
        restart(node, release)
        assert allowed(node, keys) <= before

        restart(node, BINARIES)
        node.control("upgrade", "finish", "--yes", check=True)
        assert allowed(node, keys) == mended and "policy" not in node.control("upgrade", check=True).stdout
