"""A deployment with objects of every kind, all that clients see of it, and `bucketsctl backup`."""

import contextlib
import datetime
import hashlib
import json
import subprocess
import urllib.parse

from botocore.exceptions import ClientError

from bodies import KIB, MIB, body
from bucketsd import BINARIES, clean_environment, run
from server_command import Server

PASSPHRASE = "grüne Äpfel im Mai"
ODD_KEYS = ["a", "a.txt", "a/b", "a//b", "/a", "a/", "a/../b", ".", "..", 'say "hi"\\', "50%%", "tab\there", "é" * 200, "d/" * 100 + "end"]
PRIVATE = {"StringEquals": {"s3:ExistingObjectTag/private": "yes"}}


def new_server():
    server = Server("data")
    server.arguments += ["--sse-c-over-http"]
    return server


class Backup:
    """A target and its passphrase."""

    def __init__(self, folder, target=None, passphrase=PASSPHRASE, **variables):
        self.target = target or folder / "backup"
        self.passphrase = folder / "passphrase"
        self.passphrase.write_text(passphrase + "\n")
        self.variables = variables

    def arguments(self, command, more):
        return ["backup", *command, self.target, "--passphrase-file", self.passphrase, *more]

    def environment(self, node):
        keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key} if node else {}
        return {**keys, **({"BUCKETS_ENDPOINT": node.endpoint} if node else {}), **self.variables}

    def run(self, node, *more, command=(), status=0):
        done = run("bucketsctl", *self.arguments(command, more), environment=self.environment(node), timeout=600)
        assert done.returncode == status, done
        return done

    def spawn(self, node, *more, command=()):
        arguments = [BINARIES / "bucketsctl", *map(str, self.arguments(command, more))]
        environment = {**clean_environment(), **self.environment(node)}
        return subprocess.Popen(arguments, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)

    def make(self, node, *more, status=0):
        return json.loads(self.run(node, "--json", *more, status=status).stdout)

    def restore(self, node, *more, status=0):
        return self.run(node, *more, command=["restore"], status=status)

    def check(self, status=0):
        return self.run(None, command=["check"], status=status).stdout

    def generations(self):
        return json.loads(self.run(None, "--json", command=["list"]).stdout)["generations"]

    def restic(self, *arguments):
        target = f"s3:{self.target}" if str(self.target).startswith("http") else self.target
        command = ["restic", "--no-cache", "--repo", target, "--password-file", self.passphrase, *arguments]
        done = subprocess.run(command, env={**clean_environment(), **self.variables}, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done
        return done.stdout


def in_days(days):
    return datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(days=days)


def upload(s3, bucket, key, sizes, **more):
    where = {"Bucket": bucket, "Key": key}
    where["UploadId"] = s3.create_multipart_upload(**where, **more)["UploadId"]
    algorithm = {name: value for name, value in more.items() if name == "ChecksumAlgorithm"}
    parts = []
    for number, size in enumerate(sizes, 1):
        answer = s3.upload_part(**where, PartNumber=number, Body=body(size, f"{key} {number}"), **algorithm)
        kept = ["ETag", *(f"Checksum{name}" for name in algorithm.values())]
        parts.append({"PartNumber": number, **{name: answer[name] for name in kept}})
    s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})


def fill(node):
    """Returns the keys of a second account."""
    s3 = node.client(retries=3)
    s3.create_bucket(Bucket="plain", ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(Bucket="plain")
    node.beside("bucket", "compression", "plain", "on", "--suffix", ".log")
    for size in (0, 1, 8 * KIB, 8 * KIB + 1, 300 * KIB, 3 * MIB):
        s3.put_object(Bucket="plain", Key=f"sizes/{size}", Body=body(size, size))
    for key in ODD_KEYS:
        s3.put_object(Bucket="plain", Key=key, Body=key.encode())
    headers = {"ContentType": "text/x-odd", "CacheControl": "no-cache", "ContentDisposition": "inline", "Metadata": {"colour": "blue"}}
    for key, more in {
        "folder/": {"Body": b""},
        "headers": {**headers, "StorageClass": "STANDARD_IA", "Tagging": "a=1&b=two%20words", "ChecksumAlgorithm": "SHA256"},
        "public": {"ACL": "public-read"},
        "sealed": {"ServerSideEncryption": "AES256"},
        "kms": {"ServerSideEncryption": "aws:kms", "Body": body(100 * KIB, "kms")},
        "text.log": {"Body": b"a line\n" * 50_000},
    }.items():
        s3.put_object(Bucket="plain", Key=key, **{"Body": key.encode(), **more})
    upload(s3, "plain", "parts", [5 * MIB, 1000], ChecksumAlgorithm="CRC32", Tagging="kind=parts")
    upload(s3, "plain", "sealed parts", [5 * MIB, 1], ServerSideEncryption="AES256")
    upload(s3, "plain", "one part", [1000])
    for at in range(0, 30_000, 10_000):
        s3.put_object(Bucket="plain", Key="appended", Body=body(10_000, at), WriteOffsetBytes=at)
    s3.copy_object(Bucket="plain", Key="copy", CopySource="plain/sizes/3145728")
    s3.copy_object(Bucket="plain", Key="to rename", CopySource="plain/parts")
    s3.rename_object(Bucket="plain", Key="renamed", RenameSource="to rename")
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 9}}
    s3.put_bucket_lifecycle_configuration(Bucket="plain", LifecycleConfiguration={"Rules": [rule]})

    s3.create_bucket(Bucket="site")
    s3.delete_public_access_block(Bucket="site")
    s3.put_object(Bucket="site", Key="draft", Body=b"private", Tagging="private=yes")
    s3.put_object(Bucket="site", Key="page", Body=b"public")
    read = {"Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/*"}
    anonymous = {"StringEquals": {**PRIVATE["StringEquals"], "aws:PrincipalType": "Anonymous"}}
    statements = [{**read, "Effect": "Allow"}, {**read, "Effect": "Deny", "Condition": anonymous}]
    s3.put_bucket_policy(Bucket="site", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))
    node.beside("bucket", "fork", "site", "fork")
    s3.put_object(Bucket="fork", Key="own", Body=b"only in the fork")

    s3.create_bucket(Bucket="versions")
    s3.put_object(Bucket="versions", Key="before", Body=b"null")
    for status, keys in (("Enabled", ["before", "twice", "twice", "deleted", "suspended"]), ("Suspended", ["suspended"]), ("Enabled", [])):
        s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": status})
        for number, key in enumerate(keys):
            s3.put_object(Bucket="versions", Key=key, Body=body(20 * KIB, f"{status} {number}"), Tagging=f"number={number}")
    s3.delete_object(Bucket="versions", Key="deleted")
    s3.delete_object(Bucket="versions", Key="only a marker")
    upload(s3, "versions", "twice", [5 * MIB, 5])

    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket="locked", Key="free", Body=b"before the default")
    retention = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=retention)
    s3.put_object(Bucket="locked", Key="default", Body=b"default")
    s3.put_object(Bucket="locked", Key="strict", Body=b"strict", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=in_days(5))
    s3.put_object(Bucket="locked", Key="held", Body=b"held", ObjectLockLegalHoldStatus="ON")

    account = json.loads(node.beside("account", "add", "tenant", "--json"))
    keys = account["accessKey"], account["secretKey"]
    node.client(*keys).create_bucket(Bucket="theirs")
    node.client(*keys).put_object(Bucket="theirs", Key="secret", Body=body(50 * KIB, "theirs"))
    return keys


def answer_of(request, **arguments):
    """Without what differs between two requests."""
    try:
        answer = request(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    headers = answer.pop("ResponseMetadata")["HTTPHeaders"]
    if "Body" in answer:
        answer["Body"] = hashlib.md5(answer["Body"].read()).hexdigest()
        answer["headers"] = {name: value for name, value in headers.items() if name not in ("date", "x-amz-request-id", "x-amz-id-2")}
    return answer


def seen(node, *keys):
    """All that an account sees of its buckets, and what everybody gets."""
    s3, state = node.client(*keys, retries=3), {}
    for bucket in (entry["Name"] for entry in s3.list_buckets()["Buckets"]):
        settings = (s3.get_bucket_policy, s3.get_bucket_acl, s3.get_bucket_versioning, s3.get_object_lock_configuration)
        state[bucket] = [answer_of(get, Bucket=bucket) for get in (*settings, s3.get_bucket_lifecycle_configuration)]
        state[bucket, "current"] = answer_of(s3.list_objects_v2, Bucket=bucket)
        state[bucket, "versions"] = listing = answer_of(s3.list_object_versions, Bucket=bucket)
        for version in listing.get("Versions", []):
            where = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
            state[tuple(where.values())] = {
                "object": answer_of(s3.get_object, **where, ChecksumMode="ENABLED"),
                "parts": answer_of(s3.get_object_attributes, **where, ObjectAttributes=["ObjectParts", "Checksum", "ETag"]),
                "tags": answer_of(s3.get_object_tagging, **where),
                "acl": answer_of(s3.get_object_acl, **where),
                "anonymous": node.ask(f"/{bucket}/{urllib.parse.quote(version['Key'])}")[0] if version["Size"] < 1000 else None,
            }
    return state


def assert_same(found, expected):
    for name in {**expected, **found}:
        assert found.get(name) == expected.get(name), name


@contextlib.contextmanager
def running(*servers):
    with contextlib.ExitStack() as stack:
        for server in servers:
            stack.enter_context(server).spawn()
        for server in servers:
            server.wait_ready()
        yield servers
