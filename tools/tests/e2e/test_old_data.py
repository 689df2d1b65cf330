"""Each kind of caller tries each way to an old version, for each way to save a policy and in both compatibility modes.

The expected values are those of AWS: an action on objects does not cover their versions. The one extension is that a policy which is
written for MinIO lets its own users read versions.
"""

import io
import itertools
import json
import zipfile

import boto3
import pytest
from botocore import UNSIGNED
from botocore.exceptions import ClientError

from bucketsd import free_port, run
from server_command import Server
from sftp_clients import Sftp
from test_rewind import moment
from test_websites import browse
from wire import Wire

SECRET = b"salary\n"
NUMBERS = itertools.count()
READS = ["s3:GetObject", "s3:ListBucket"]
ACTIONS = {
    "reader": READS,
    "deleter": ["s3:DeleteObject"],
    "historian": [*READS, "s3:GetObjectVersion", "s3:ListBucketVersions", "s3:DeleteObject", "s3:DeleteObjectVersion"],
}
# What each caller needs beside the rights to old data, so that only these rights decide.
TOOLS = [
    {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::own-*"},
    {"Effect": "Allow", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::data-*"},
    {"Effect": "Allow", "Action": ["admin:ForkBucket", "admin:*BatchJob*"], "Resource": "*"},
]


def policy(*statements):
    return {"Version": "2012-10-17", "Statement": statements}


@pytest.fixture(scope="module", params=["minio", "aws"])
def node(request):
    with Server("data") as node:
        node.mode, node.website = request.param, free_port()
        node.configure(f'[websites]\nlisten = "127.0.0.1:{node.website}"\ndomains = ["localhost"]\n')
        node.arguments += ["--compatibility", node.mode]
        node.sftp = Sftp(node)
        node.start()
        declare(node, {"policies": {"tools": {"document": policy(*TOOLS)}}})
        yield node


def declare(node, declaration):
    file = node.directory / "declaration.json"
    file.write_text(json.dumps(declaration))
    node.control("apply", file, check=True)


class Scene:
    """A versioned bucket in which `secret` is deleted, and a snapshot from before the deletion."""

    def __init__(self, node):
        self.node, self.root, self.bucket = node, node.client(), f"data-{next(NUMBERS)}"
        self.snapshot = f"{self.bucket}--snapshot-daily"
        self.root.create_bucket(Bucket=self.bucket)
        self.root.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.root.put_bucket_website(Bucket=self.bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index"}})
        self.root.put_object(Bucket=self.bucket, Key="index", Body=b"welcome")
        self.version = self.root.put_object(Bucket=self.bucket, Key="secret", Body=SECRET)["VersionId"]
        node.control("snapshot", "create", self.bucket, "daily", check=True)
        self.before = moment()
        self.root.delete_object(Bucket=self.bucket, Key="secret")

    def grant(self, actions, **more):
        resources = [f"arn:aws:s3:::{self.bucket}/*"] + [f"arn:aws:s3:::{self.bucket}"] * ("s3:ListBucket" in actions)
        return policy({"Effect": "Allow", "Action": actions, "Resource": resources, **more})


class Visitor:
    """Each method that WAYS names returns whether the caller has reached the old version. A stranger has no keys."""

    def __init__(self, scene, keys=None):
        self.scene, self.node, self.keys, self.own = scene, scene.node, keys, f"own-{next(NUMBERS)}"
        self.s3 = self.node.client(*keys) if keys else self.node.client(signature_version=UNSIGNED)
        self.old = {"Bucket": scene.bucket, "Key": "secret", "VersionId": scene.version}
        self.in_snapshot = {"Bucket": scene.snapshot, "Key": "secret"}
        (self.s3 if keys else scene.root).create_bucket(Bucket=self.own)
        if not keys:
            anything = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{self.own}/*"}
            scene.root.put_bucket_policy(Bucket=self.own, Policy=json.dumps(policy(anything)))

    def reached(self):
        def works(way):
            try:
                return getattr(self, way)()
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (403, 404), (way, error.response)
                return False

        return set(filter(works, WAYS))

    def read(self, **where):
        return self.s3.get_object(**where)["Body"].read()

    def request(self, path, query):
        with Wire(self.node, 60, *(self.keys or ())) as wire:
            return wire.request("GET", path, query) if self.keys else wire.send("GET", path, query)

    def control(self, *arguments):
        if not self.keys:
            return False
        keys = {"BUCKETS_ROOT_ACCESS_KEY": self.keys[0], "BUCKETS_ROOT_SECRET_KEY": self.keys[1]}
        return run("bucketsctl", *arguments, "--endpoint", self.node.endpoint, environment=keys).returncode == 0

    def version(self):
        return self.read(**self.old) == SECRET

    def listing_of_versions(self):
        return "secret" in str(self.s3.list_object_versions(Bucket=self.scene.bucket))

    def snapshot(self):
        return self.read(**self.in_snapshot) == SECRET

    def listing_of_snapshot(self):
        return "secret" in str(self.s3.list_objects_v2(Bucket=self.scene.snapshot))

    def copy(self, source=None):
        self.s3.copy_object(Bucket=self.own, Key="copy", CopySource=source or self.old, TaggingDirective="REPLACE")
        return self.read(Bucket=self.own, Key="copy") == SECRET

    def copy_from_snapshot(self):
        return self.copy(self.in_snapshot)

    def select(self):
        formats = {"InputSerialization": {"CSV": {}}, "OutputSerialization": {"CSV": {}}}
        answer = self.s3.select_object_content(**self.in_snapshot, Expression="SELECT * FROM S3Object", ExpressionType="SQL", **formats)
        return any(event.get("Records", {}).get("Payload") == SECRET for event in answer["Payload"])

    def zip(self):
        answers = [self.request(f"/{bucket}", [("archive", "zip")]) for bucket in (self.scene.bucket, self.scene.snapshot)]
        return any(answer.status == 200 and "secret" in zipfile.ZipFile(io.BytesIO(answer.body)).namelist() for answer in answers)

    def sftp(self):
        if not self.keys:
            return False
        with self.node.sftp.paramiko(*self.keys) as client:
            try:
                return client.open(f"/{self.scene.snapshot}/secret").read() == SECRET
            except OSError:
                return False

    def website(self):
        pages = [(f"/secret?versionId={self.scene.version}", self.scene.bucket), ("/secret", self.scene.snapshot)]
        return any(browse(self.node.website, path, f"{bucket}.localhost")[2] == SECRET for path, bucket in pages)

    def fork_of_snapshot(self):
        fork = f"{self.own}-past"
        is_forked = self.control("bucket", "fork", self.scene.bucket, fork, "--snapshot", "daily")
        return is_forked and self.read(Bucket=fork, Key="secret") == SECRET

    def version_in_fork(self):
        fork = f"{self.own}-now"
        return self.control("bucket", "fork", self.scene.bucket, fork) and self.read(**self.old | {"Bucket": fork}) == SECRET

    def rewind(self):
        self.control("batch", "restore", self.scene.bucket, "--at", self.scene.before, "--yes")
        is_back = self.scene.root.get_object(Bucket=self.scene.bucket, Key="secret")["Body"].read() == SECRET
        self.scene.root.delete_object(Bucket=self.scene.bucket, Key="secret")
        return is_back

    def destruction(self):
        version = self.scene.root.put_object(Bucket=self.scene.bucket, Key="doomed", Body=b"x")["VersionId"]
        answer = self.s3.delete_objects(Bucket=self.scene.bucket, Delete={"Objects": [{"Key": "doomed", "VersionId": version}]})
        return "Deleted" in answer or bool(self.s3.delete_object(Bucket=self.scene.bucket, Key="doomed", VersionId=version))


READING = {"version", "listing_of_versions", "snapshot", "listing_of_snapshot", "copy", "copy_from_snapshot", "select", "sftp"}
READING |= {"fork_of_snapshot", "rewind"}
# No rights open the last three ways: an archive, a website and a fork have only current objects.
WAYS = [*sorted(READING), "destruction", "zip", "website", "version_in_fork"]


def save_with_bucketsctl(scene, user, actions):
    file = scene.node.directory / "policy.json"
    file.write_text(json.dumps(scene.grant(actions)))
    scene.node.control("policy", "put", user, file, check=True)
    scene.node.control("policy", "attach", user, "--user", user, check=True)


def save_with_iam(scene, user, actions):
    keys = {"aws_access_key_id": scene.node.access_key, "aws_secret_access_key": scene.node.secret_key}
    iam = boto3.client("iam", endpoint_url=scene.node.endpoint, region_name="us-east-1", **keys)
    iam.put_user_policy(UserName=user, PolicyName="own", PolicyDocument=json.dumps(scene.grant(actions)))


def save_as_mc_does(scene, user, actions):
    with Wire(scene.node) as wire:
        answer = wire.request("PUT", "/minio/admin/v3/add-canned-policy", [("name", user)], body=json.dumps(scene.grant(actions)).encode())
    assert answer.status == 200, answer
    scene.node.control("policy", "attach", user, "--user", user, check=True)


def save_in_declaration(scene, user, actions, dialect="aws"):
    declare(scene.node, {"policyDialect": dialect, "policies": {user: {"document": scene.grant(actions)}}})
    scene.node.control("policy", "attach", user, "--user", user, check=True)


def save_in_declaration_for_minio(scene, user, actions):
    save_in_declaration(scene, user, actions, "minio")


def save_in_bucket_policy(scene, user, actions):
    granted = scene.grant(actions, Principal={"AWS": f"arn:aws:iam::000000000000:user/{user}"})
    scene.root.put_bucket_policy(Bucket=scene.bucket, Policy=json.dumps(granted))


SAVES = [save_with_bucketsctl, save_with_iam, save_as_mc_does, save_in_declaration, save_in_declaration_for_minio, save_in_bucket_policy]


@pytest.mark.parametrize("save", SAVES)
@pytest.mark.parametrize("role", ACTIONS)
def test_users_reach_old_data_only_with_the_rights_to_versions(node, role, save):
    scene, user = Scene(node), f"{role}-{next(NUMBERS)}"
    created = json.loads(node.control("user", "add", user, "--policy", "tools", "--json", check=True).stdout)
    save(scene, user, ACTIONS[role])
    visitor = Visitor(scene, (created["accessKey"], created["secretKey"]))
    if role == "deleter":
        assert visitor.s3.delete_object(Bucket=scene.bucket, Key="other")["DeleteMarker"]
    else:
        assert visitor.read(Bucket=scene.bucket, Key="index") == b"welcome"

    is_for_minio = save is save_in_declaration_for_minio or (save is save_as_mc_does and node.mode == "minio")
    expected = {"reader": READING if is_for_minio else set(), "deleter": set(), "historian": READING | {"destruction"}}
    assert visitor.reached() == expected[role]


@pytest.mark.parametrize("save", ["PutBucketPolicy", "aws", "minio"])
@pytest.mark.parametrize("names_versions", [False, True])
@pytest.mark.parametrize("caller", ["stranger", "another account"])
def test_outsiders_reach_only_the_versions_that_the_policy_names_and_never_a_snapshot(node, caller, names_versions, save):
    scene, keys = Scene(node), None
    actions = [*READS, "s3:DeleteObject", *["s3:GetObjectVersion", "s3:ListBucketVersions"] * names_versions]
    public = scene.grant(actions, Principal="*")
    if save == "PutBucketPolicy":
        scene.root.put_bucket_policy(Bucket=scene.bucket, Policy=json.dumps(public))
    else:
        settings = {"policy": public, "versioning": {"Status": "Enabled"}, "website": {"IndexDocument": {"Suffix": "index"}}}
        declare(node, {"policyDialect": save, "buckets": {scene.bucket: {"settings": settings}}})
    if caller == "another account":
        account = json.loads(node.control("account", "add", f"account-{next(NUMBERS)}", "--json", check=True).stdout)
        keys = account["accessKey"], account["secretKey"]
    visitor = Visitor(scene, keys)
    assert visitor.read(Bucket=scene.bucket, Key="index") == b"welcome"
    assert browse(node.website, "/", f"{scene.bucket}.localhost")[2] == b"welcome"

    # With AWS's behaviour, a copy needs a signature.
    copies = {"copy"} if keys or node.mode == "minio" else set()
    assert visitor.reached() == ({"version", "listing_of_versions"} | copies if names_versions else set())
