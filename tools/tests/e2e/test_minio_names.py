"""Names and secrets that MinIO accepts work here, and users manage their own keys."""

import json

import boto3
import pytest
import urllib3
from botocore.config import Config
from minio.error import MinioAdminException

from bucketsd import ACCESS_KEY, SECRET_KEY, run
from errors import refused
from other_stores import run_minio
from programs import program
from server_command import Server
from test_migrate import minio_admin, policy_of

USERS = {
    "kim": "three plain words",
    "jörg müller": "grüne-wiese",
    "team/app": " spaces at the ends ",
    'a:b#*?$"\\<': "line\tand break\n",
    "x" * 200: "z" * 3000,
}


@pytest.fixture
def node():
    with Server("data") as node:
        yield node.start()


def client(url, name, secret, service="s3", version="v4"):
    config = Config(signature_version="s3v4" if (service, version) == ("s3", "v4") else version)
    return boto3.client(service, "us-east-1", endpoint_url=url, aws_access_key_id=name, aws_secret_access_key=secret, config=config)


def admin_of(node):
    return minio_admin(node.endpoint.removeprefix("http://"), node.access_key, node.secret_key)


def add_users(admin):
    """Each gets its permission through a group and a policy with its own name."""
    for name, secret in USERS.items():
        admin.user_add(name, secret)
        admin.group_add(name, [name])
        admin.policy_add(name, policy=policy_of(("Allow", "s3:*", "*")))
        admin.attach_policy([name], group=name)
    admin.add_service_account(access_key="für a=b/c", secret_key="grüne wiese")


def check_users(url):
    for name, secret in (USERS | {"für a=b/c": "grüne wiese"}).items():
        own = client(url, name, secret)
        own.list_buckets()
        assert urllib3.request("GET", own.generate_presigned_url("list_buckets")).status == 200
        with refused(403, "SignatureDoesNotMatch"):
            client(url, name, secret[:-1]).list_buckets()


def test_names_of_minio_work_in_every_api(node):
    add_users(admin_of(node))
    check_users(node.endpoint)
    iam = client(node.endpoint, node.access_key, node.secret_key, "iam")
    node.client().create_bucket(Bucket="shared")
    for name, secret in USERS.items():
        client(node.endpoint, name, secret, version="s3").list_buckets()
        arn = client(node.endpoint, name, secret, "sts").get_caller_identity()["Arn"]
        [policy] = iam.list_attached_group_policies(GroupName=name)["AttachedPolicies"]
        assert iam.get_policy(PolicyArn=policy["PolicyArn"])["Policy"]["PolicyName"] == name
        [result] = iam.simulate_principal_policy(PolicySourceArn=arn, ActionNames=["s3:ListAllMyBuckets"])["EvaluationResults"]
        assert result["EvalDecision"] == "allowed"
        own = client(node.endpoint, name, secret)
        upload = own.create_multipart_upload(Bucket="shared", Key="k")["UploadId"]
        assert own.list_parts(Bucket="shared", Key="k", UploadId=upload)["UploadId"] == upload
    denial = policy_of(("Deny", "s3:ListBucket", "shared"), Principal={"AWS": iam.get_user(UserName="team/app")["User"]["Arn"]})
    node.client().put_bucket_policy(Bucket="shared", Policy=json.dumps(denial))
    with refused(403, "AccessDenied"):
        client(node.endpoint, "team/app", USERS["team/app"]).list_objects_v2(Bucket="shared")
    with refused(409, "EntityAlreadyExists"):
        iam.create_user(UserName="app", Path="/team/")
    with refused(400):
        iam.create_user(UserName="not at AWS")


def test_no_two_policies_or_groups_have_the_same_arn(node):
    admin, iam = admin_of(node), client(node.endpoint, node.access_key, node.secret_key, "iam")
    little, everything = policy_of(("Allow", "s3:GetObject", "photos/*")), json.dumps(policy_of(("Allow", "s3:*", "*")))
    admin.policy_add("team/read", policy=little)
    admin.group_add("team/staff", [])
    iam.create_group(GroupName="staff", Path="/other/")
    for second in (
        lambda: iam.create_policy(PolicyName="read", Path="/team/", PolicyDocument=everything),
        lambda: iam.update_group(GroupName="staff", NewPath="/team/"),
    ):
        with refused(409, "EntityAlreadyExists"):
            second()
    iam.create_policy(PolicyName="read", Path="/other/", PolicyDocument=everything)
    with pytest.raises(MinioAdminException, match="already has the ARN"):
        admin.policy_add("other/read", policy=little)
    # A group may keep its own ARN under a new name.
    iam.delete_group(GroupName="staff")
    iam.update_group(GroupName="team/staff", NewGroupName="staff", NewPath="/team/")


@pytest.mark.long
@pytest.mark.parametrize("way", ["url", "drives"])
def test_they_are_migrated(node, tmp_path, way):
    keys = tmp_path / "keys.toml"
    keys.touch(0o600)
    keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
    root = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key, "MINIO_ROOT_USER": ACCESS_KEY}

    def migrate(*source):
        line = ["migrate", *source, "--users", "--endpoint", node.endpoint]
        first, second = (run("bucketsctl", *line, environment=root, check=True) for _ in range(2))
        assert "changed" not in second.stdout and not first.stderr + second.stderr

    with run_minio(program("minio"), tmp_path) as (url, _):
        add_users(minio_admin(url.removeprefix("http://")))
        check_users(url)
        if way == "url":
            migrate(url, "--source-credentials", keys)
    if way == "drives":
        migrate("--from-disks", tmp_path / "minio")
    check_users(node.endpoint)


@pytest.mark.long
def test_root_keeps_its_name_and_migrates_with_it(tmp_path):
    name, secret = "jörg m/root", "grüne wiese"
    with Server("data") as node, run_minio(program("minio"), tmp_path, MINIO_ROOT_USER=name, MINIO_ROOT_PASSWORD=secret) as (url, _):
        node.access_key, node.secret_key = name, secret
        node.start()
        client(url, name, secret).create_bucket(Bucket="photos")
        client(url, name, secret).put_object(Bucket="photos", Key="k", Body=b"x")
        keys = tmp_path / "keys.toml"
        keys.touch(0o600)
        keys.write_text(f'access_key = "{name}"\nsecret_key = "{secret}"\n')
        node.beside("migrate", url, "--source-credentials", keys, "--live")
        assert node.client().get_object(Bucket="photos", Key="k")["Body"].read() == b"x"
        assert "photos" in run("bucketsctl", "bucket", "list", "--credentials", keys, "--endpoint", node.endpoint, check=True).stdout


def test_self_service_allows_no_more_than_mc(node):
    def as_console(name, secret):
        iam = client(node.endpoint, name, secret, "iam")
        iam.meta.events.register("before-call.iam.*", lambda params, **_: params["body"].update(SelfService="true"))
        return iam

    # The SDK refuses shorter access keys.
    name, other = "user-without-policies", "somebody-else-entirely"
    for user in (name, other):
        admin_of(node).user_add(user, "password")
    own = as_console(name, "password")
    key = own.create_access_key()["AccessKey"]["AccessKeyId"]
    own.update_access_key(AccessKeyId=key, Status="Inactive")
    own.delete_access_key(AccessKeyId=key)
    assert [key["AccessKeyId"] for key in own.list_access_keys()["AccessKeyMetadata"]] == [name]

    as_user = minio_admin(node.endpoint.removeprefix("http://"), name, "password")
    as_user.add_service_account(access_key="limited", secret_key="password", policy=policy_of(("Allow", "s3:GetObject", "*")))
    for denied in (
        client(node.endpoint, name, "password", "iam").list_access_keys,
        as_console("limited", "password").list_access_keys,
        lambda: own.create_access_key(UserName=other),
        lambda: own.get_access_key_last_used(AccessKeyId=other),
        lambda: own.delete_access_key(AccessKeyId=name),
    ):
        with refused(403, "AccessDenied"):
            denied()
    with refused(404, "NoSuchEntity"):
        own.delete_access_key(AccessKeyId=other)
    root = client(node.endpoint, node.access_key, node.secret_key, "iam")
    for action in ("iam:CreateAccessKey", "admin:CreateServiceAccount"):
        denial = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": action, "Resource": "*"}]}
        root.put_user_policy(UserName=name, PolicyName="deny", PolicyDocument=json.dumps(denial))
        with refused(403, "AccessDenied"):
            own.create_access_key()
