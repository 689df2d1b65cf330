"""Nothing that clients do to declared things stops a later start, or makes it open a bucket."""

import boto3
import pytest

from bucketsd import run
from server_command import Server
from test_declared import SECRET, VERSIONING, declare, names, policy

PUBLIC = {"settings": {"versioning": VERSIONING, "policy": "download"}}


def restart(node):
    """Returns what `info` says afterwards."""
    assert node.terminate() == 0
    return node.start().beside("info", "--json", check=False)


def test_no_client_can_mark_a_bucket_as_unfinished():
    with Server("data", MINIO_DEFAULT_BUCKETS="tagged:download,again:download") as node:
        s3 = node.start().client()
        s3.delete_bucket_policy(Bucket="tagged")
        s3.put_bucket_tagging(Bucket="tagged", Tagging={"TagSet": [{"Key": "buckets:unfinished", "Value": "true"}]})
        s3.delete_bucket(Bucket="again")
        s3.meta.events.register("before-sign.s3", lambda request, **_: request.headers.add_header("x-buckets-unfinished", "true"))
        s3.create_bucket(Bucket="again")
        restart(node)
        assert node.ask("/tagged")[0] == node.ask("/again")[0] == 403


@pytest.mark.long
def test_an_unfinished_bucket_that_a_client_has_made_private_stays_so():
    with Server("data") as node:
        wrong = {"settings": {"versioning": {"Status": "On"}, "policy": "download"}}
        declare(node, {"buckets": {"closed": wrong, "untouched": wrong}})
        assert "versioning" in node.refusal()
        node.arguments = []
        node.start().client().delete_bucket_policy(Bucket="closed")
        declare(node, {"buckets": {"closed": PUBLIC, "untouched": PUBLIC, "wrong": wrong}})
        assert "bucket wrong: versioning" in restart(node)
        assert [node.ask(f"/{name}")[0] for name in ("closed", "untouched", "wrong")] == [403, 200, 403]


@pytest.mark.long
def test_what_a_tenant_prevents_is_named_and_the_rest_is_created():
    denial = policy(Effect="Deny", Principal="*", Action="s3:*", Resource="arn:aws:s3:::sealed")
    acme = {
        "buckets": {"sealed": {"settings": {"policy": denial}}},
        "groups": {"apps": {}},
        "users": {"boss": {"policies": ["consoleAdmin"]}, "app": {}, "cased": {"groups": ["apps"]}},
        "keys": [{"user": name, "accessKey": name, "secretKey": SECRET} for name in ("boss", "app", "cased")],
    }
    wanted = {"buckets": {}, "accounts": {"acme": acme}}
    with Server("data") as node:
        declare(node, wanted)
        boss = node.start().client("boss", SECRET)
        iam = boto3.client("iam", "us-east-1", endpoint_url=node.endpoint, aws_access_key_id="boss", aws_secret_access_key=SECRET)
        keys = {"BUCKETS_ENDPOINT": node.endpoint, "BUCKETS_ROOT_ACCESS_KEY": "boss", "BUCKETS_ROOT_SECRET_KEY": SECRET}
        iam.update_user(UserName="app", NewUserName="shop")
        iam.update_user(UserName="cased", NewUserName="Cased")
        iam.update_group(GroupName="apps", NewGroupName="Apps")
        run("bucketsctl", "account", "block-public", "acme", check=True, environment=keys)
        boss.create_bucket(Bucket="uploads")
        wanted["buckets"] = {"uploads": PUBLIC, "videos": PUBLIC}
        acme["buckets"]["website"] = PUBLIC
        declare(node, wanted)

        info = restart(node)
        for named in ("access key app", "access key cased", "bucket website: policy", "bucket uploads: create"):
            assert named in info, node.log_tail()
        assert names(node) == ["videos"] and node.ask("/videos")[0] == 200
        assert node.client("boss", SECRET).get_bucket_versioning(Bucket="website")["Status"] == "Enabled"

        file = node.directory / "unblock.json"
        file.write_text('{"accounts": {"acme": {"settings": {}}}}')
        assert "public access" in node.beside("apply", file)
        assert "bucket website: policy differs" in restart(node)
        assert node.ask("/website")[0] == node.ask("/uploads")[0] == 403
