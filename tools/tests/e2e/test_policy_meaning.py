"""On a node that `bucketsd server` has started, access is no wider than the author of a policy wrote."""

import json
import urllib.parse

import pytest

from errors import refused
from real_mc import Mc
from server_command import Server
from wire import Wire

FORWARDED = {"X-Forwarded-For": "203.0.113.7"}


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def on(resource, effect, *actions, **more):
    return {"Effect": effect, "Action": actions, "Resource": f"arn:aws:s3:::{resource}", **more}


def put_policy(node, name, *statements):
    (node.directory / "policy.json").write_text(policy(*statements))
    return node.control("policy", "put", name, node.directory / "policy.json")


def add_user(node, name, *policies):
    created = json.loads(node.control("user", "add", name, *(f"--policy={one}" for one in policies), "--json", check=True).stdout)
    return created["accessKey"], created["secretKey"]


def unsigned(node, path, headers=None):
    with Wire(node) as wire:
        return wire.send("GET", path, headers=headers)


@pytest.fixture
def node():
    with Server("data") as node:
        s3 = node.start().client()
        s3.create_bucket(Bucket="ledger")
        s3.put_object(Bucket="ledger", Key="entry", Body=b"x")
        yield node


def test_a_denial_for_everybody_stops_users_and_root_who_can_remove_it(node):
    root, user = node.client(), node.client(*add_user(node, "webapp", "readwrite"))
    written = policy(on("ledger/*", "Deny", "s3:DeleteObject", Principal="*"))
    root.put_bucket_policy(Bucket="ledger", Policy=written)
    for s3 in (user, root):
        with refused(403) as refusal:
            s3.delete_object(Bucket="ledger", Key="entry")
        assert "statement 1 of the bucket policy" in refusal.answer["Error"]["Message"]
    root.delete_bucket_policy(Bucket="ledger")
    user.delete_object(Bucket="ledger", Key="entry")


def test_a_policy_from_mc_is_shown_as_written_and_an_edit_keeps_the_reach_of_its_denial(node, tmp_path):
    root, mc = node.client(), Mc(tmp_path, it=node.url_with_keys())
    root.put_bucket_versioning(Bucket="ledger", VersioningConfiguration={"Status": "Enabled"})
    denial = on("ledger/*", "Deny", "s3:DeleteObject")
    written = policy(on("ledger/*", "Allow", "s3:GetObject", "s3:Delete*"), denial)
    (tmp_path / "team.json").write_text(written)
    mc.piped("admin", "policy", "create", "it", "team", "team.json")
    assert json.loads(node.control("policy", "show", "team", check=True).stdout) == json.loads(written)
    user = node.client(*add_user(node, "alice", "team"))
    user.get_object(Bucket="ledger", Key="entry", VersionId="null")

    assert put_policy(node, "team", on("ledger/*", "Allow", "s3:Delete*"), denial).returncode == 0
    for request in (user.get_object, user.delete_object):
        for version in ({}, {"VersionId": "null"}):
            with refused(403):
                request(Bucket="ledger", Key="entry", **version)


def test_mc_is_told_that_destroying_a_version_needs_its_own_action(node, tmp_path):
    node.client().put_bucket_versioning(Bucket="ledger", VersioningConfiguration={"Status": "Enabled"})
    (tmp_path / "team.json").write_text(policy(on("ledger/*", "Allow", "s3:ListBucket", "s3:GetObject", "s3:DeleteObject")))
    Mc(tmp_path, it=node.url_with_keys()).piped("admin", "policy", "create", "it", "team", "team.json")
    access_key, secret_key = add_user(node, "alice", "team")
    with Wire(node, 60, access_key, secret_key) as wire:
        agent = {"user-agent": "MinIO (linux; amd64) minio-go/v7"}
        answer = wire.request("DELETE", "/ledger/entry", [("versionId", "null")], agent)
    assert answer.status == 403 and b"s3:DeleteObjectVersion" in answer.body.split(b"</Message>")[0], answer


@pytest.mark.parametrize(
    ("statement", "named"),
    [
        (on("media/*", "Allow", "s3:GetObjects"), "s3:GetObjects"),
        (on(" payroll/*", "Deny", "s3:*"), " payroll/*"),
        (on("payroll", "Deny", "s3:GetObject"), "BUCKET/*"),
    ],
)
def test_a_statement_that_can_have_no_effect_is_refused(node, statement, named):
    done = put_policy(node, "staff", statement)
    assert done.returncode == 1 and named in done.stderr, done


@pytest.mark.parametrize("way", ["flag", "variable"])
def test_the_address_behind_a_proxy_is_unknown_until_the_proxy_is_trusted(node, way):
    def allow_from(network):
        inside = {"IpAddress": {"aws:SourceIp": network}}
        grant = on("ledger/*", "Allow", "s3:GetObject", Principal="*", Condition=inside)
        node.client().put_bucket_policy(Bucket="ledger", Policy=policy(grant))

    allow_from(["127.0.0.0/8", "203.0.113.0/24"])
    assert unsigned(node, "/ledger/entry").status == 200
    for header in (FORWARDED, {"X-Real-IP": "203.0.113.7"}, {"Forwarded": "for=203.0.113.7"}):
        answer = unsigned(node, "/ledger/entry", header)
        assert answer.status == 403 and b"forwarded by 127.0.0.1" in answer.body and b"trusted_proxies" in answer.body, answer
    assert "--trusted-proxies" in node.log()

    assert node.terminate() == 0
    if way == "flag":
        node.arguments += ["--trusted-proxies", "10.0.0.0/8,127.0.0.1"]
    else:
        node.variables["BUCKETS_TRUSTED_PROXIES"] = "10.0.0.0/8, 127.0.0.1"
    node.start()
    assert unsigned(node, "/ledger/entry", FORWARDED).status == 200
    allow_from("127.0.0.0/8")
    assert unsigned(node, "/ledger/entry", FORWARDED).status == 403


@pytest.mark.parametrize(
    "condition",
    [{"IpAddress": {"aws:SourceIp": "198.51.100.0/24"}}, {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}],
)
def test_a_denial_by_address_holds_behind_an_untrusted_proxy(node, condition):
    denial = on("ledger/*", "Deny", "s3:GetObject", Principal="*", Condition=condition)
    node.client().put_bucket_policy(Bucket="ledger", Policy=policy(denial))
    with Wire(node) as wire:
        assert wire.get("ledger", "entry").status == 200
        answer = wire.request("GET", "/ledger/entry", headers={"x-forwarded-for": "203.0.113.7"})
    assert answer.status == 403 and b"statement 1 of the bucket policy" in answer.body and b"trusted_proxies" in answer.body, answer


@pytest.mark.parametrize("operation", ["list_objects", "list_objects_v2", "list_object_versions", "list_multipart_uploads"])
def test_a_presigned_listing_needs_version_4(node, operation):
    def fetch(version):
        url = node.client(signature_version=version).generate_presigned_url(operation, {"Bucket": "ledger", "Prefix": "anna/"})
        return unsigned(node, urllib.parse.urlsplit(url)._replace(scheme="", netloc="").geturl())

    answer = fetch("s3")
    assert answer.status == 403 and b"version 4" in answer.body and b"s3v4" in answer.body, answer
    assert fetch("s3v4").status == 200
