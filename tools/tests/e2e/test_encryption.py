"""SSE-S3, SSE-C and the default encryption of buckets. The disks contain no plain text."""

import base64
import contextlib
import hashlib
import json
import shlex
import subprocess

import pytest

from bodies import KIB, MIB, assert_same, body
from bucketsd import Bucketsd
from errors import refused
from wire import Wire

SIZES = [0, 5, 3 * KIB, 64 * KIB, 200_001, 3 * MIB]
KEY, OTHER_KEY = b"k" * 32, b"o" * 32
SSE_C = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": KEY}
OTHER_SSE_C = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": OTHER_KEY}
SOURCE_SSE_C = {"CopySourceSSECustomerAlgorithm": "AES256", "CopySourceSSECustomerKey": KEY}
WAYS = {
    "AES256": {"ServerSideEncryption": "AES256"},
    "aws:kms": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "reports"},
    "aws:kms:dsse": {"ServerSideEncryption": "aws:kms:dsse", "SSEKMSKeyId": "reports"},
    "customer": SSE_C,
}


def read(s3, bucket, key, way=None, **more):
    return s3.get_object(Bucket=bucket, Key=key, **(SSE_C if way == "customer" else {}), **more)


def encryption_of(answer):
    names = ("ServerSideEncryption", "SSEKMSKeyId", "BucketKeyEnabled", "SSECustomerAlgorithm", "SSECustomerKeyMD5")
    return {name: answer[name] for name in names if name in answer}


@pytest.mark.parametrize("way", WAYS)
def test_bodies_of_every_size_come_back(s3, bucket, way):
    for size in SIZES:
        data = body(size, way)
        put = s3.put_object(Bucket=bucket, Key="k", Body=data, **WAYS[way])
        got = read(s3, bucket, "k", way)
        assert_same(got["Body"].read(), data)
        assert got["ETag"] == put["ETag"] and got["ContentLength"] == size
        # As on AWS, the ETag is the MD5 of the body only with SSE-S3.
        assert (put["ETag"] == f'"{hashlib.md5(data).hexdigest()}"') == (way == "AES256")
        for answer in (put, got, s3.head_object(Bucket=bucket, Key="k", **(SSE_C if way == "customer" else {}))):
            if way == "customer":
                assert answer["SSECustomerAlgorithm"] == "AES256" and answer["SSECustomerKeyMD5"]
            else:
                assert answer["ServerSideEncryption"] == way
        if size > 100:
            for first, last in ((0, 0), (size // 2, size // 2 + 1), (65_530, 65_540), (size - 7, size - 1)):
                if last < size:
                    got = read(s3, bucket, "k", way, Range=f"bytes={first}-{last}")
                    assert_same(got["Body"].read(), data[first : last + 1])
    assert s3.list_objects_v2(Bucket=bucket)["Contents"][0]["Size"] == SIZES[-1]


@pytest.mark.parametrize("way", WAYS)
def test_uploads_in_parts(s3, bucket, way):
    bodies = [body(5 * MIB + 1, 1), body(5 * MIB, 2), body(777, 3)]
    created = s3.create_multipart_upload(Bucket=bucket, Key="k", **WAYS[way])
    upload = created["UploadId"]
    key = SSE_C if way == "customer" else {}
    parts = []
    for number, data in enumerate(bodies, 1):
        # The second body replaces the first.
        for sent in (data[::-1], data):
            part = s3.upload_part(Bucket=bucket, Key="k", UploadId=upload, PartNumber=number, Body=sent, **key)
            assert (part["ETag"] == f'"{hashlib.md5(sent).hexdigest()}"') == (way == "AES256")
        assert encryption_of(part) == encryption_of(created) != {}
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    if way == "customer":
        with refused(400):
            s3.upload_part(Bucket=bucket, Key="k", UploadId=upload, PartNumber=4, Body=b"x")
        with refused(400):
            s3.upload_part(Bucket=bucket, Key="k", UploadId=upload, PartNumber=4, Body=b"x", **OTHER_SSE_C)
        with refused(400, "InvalidRequest"):
            s3.complete_multipart_upload(Bucket=bucket, Key="k", UploadId=upload, MultipartUpload={"Parts": parts}, **OTHER_SSE_C)
    else:
        with refused(400):
            s3.upload_part(Bucket=bucket, Key="k", UploadId=upload, PartNumber=4, Body=b"x", **SSE_C)
    listed = s3.list_parts(Bucket=bucket, Key="k", UploadId=upload)["Parts"]
    assert [part["Size"] for part in listed] == [len(data) for data in bodies]
    assert [part["ETag"] for part in listed] == [part["ETag"] for part in parts]
    done = s3.complete_multipart_upload(Bucket=bucket, Key="k", UploadId=upload, MultipartUpload={"Parts": parts})
    whole = b"".join(bodies)
    assert_same(read(s3, bucket, "k", way, IfMatch=done["ETag"])["Body"].read(), whole)
    edge = len(bodies[0])
    got = read(s3, bucket, "k", way, Range=f"bytes={edge - 70_000}-{edge + 70_000}")
    assert_same(got["Body"].read(), whole[edge - 70_000 : edge + 70_001])
    assert_same(read(s3, bucket, "k", way, PartNumber=2)["Body"].read(), bodies[1])


def test_the_key_of_a_client_is_needed_each_time(s3, wire, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"secret", **SSE_C)
    s3.put_object(Bucket=bucket, Key="plain", Body=b"plain")
    for key, given, status in (("k", {}, 400), ("k", OTHER_SSE_C, 403), ("plain", SSE_C, 400)):
        for asked in (s3.get_object, s3.head_object):
            with refused(status):
                asked(Bucket=bucket, Key=key, **given)
    with refused(400, "InvalidArgument"):
        s3.put_object(Bucket=bucket, Key="k", Body=b"x", ServerSideEncryption="AES256", **SSE_C)
    answer = wire.put(bucket, "k", b"x", **{"x-amz-server-side-encryption-customer-algorithm": "AES256"})
    assert (answer.status, answer.code) == (400, "InvalidArgument")
    answer = wire.put(bucket, "k", b"x", **{"x-amz-server-side-encryption": "DES"})
    assert (answer.status, answer.code) == (400, "InvalidArgument")


def test_copies_from_one_way_to_every_other(s3, bucket):
    data = body(200_001, "copy")
    for way, asked in {**WAYS, "plain": {}}.items():
        s3.put_object(Bucket=bucket, Key=way, Body=data, **asked)
        for target, wanted in {**WAYS, "plain": {}}.items():
            source = SOURCE_SSE_C if way == "customer" else {}
            copy = s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/{way}", **source, **wanted)
            assert_same(read(s3, bucket, "copy", target)["Body"].read(), data)
            if target == "plain":
                # Copies of objects that the deployment encrypts are encrypted, too.
                assert copy.get("ServerSideEncryption") == (None if way in ("customer", "plain") else "AES256")


@pytest.mark.parametrize("way", ["AES256", "aws:kms"])
def test_a_multipart_copy_does_not_lose_the_encryption_of_its_source(s3, bucket, way):
    # Like `aws s3 cp`, boto3 copies in parts from 8 MiB on.
    data, source = body(9 * MIB, seed=9), {"Bucket": bucket, "Key": "source"}
    s3.put_object(**source, Body=data, **WAYS[way])
    s3.copy(source, bucket, "not-asked")
    s3.copy(source, bucket, "asked", WAYS["AES256"])
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    s3.copy(source, bucket, "by-default")
    assert [found["Key"] for found in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["asked", "by-default", "not-asked", "source"]
    for key in ("asked", "by-default", "not-asked"):
        copy = s3.get_object(Bucket=bucket, Key=key)
        assert copy["ServerSideEncryption"] == "AES256"
        assert_same(copy["Body"].read(), data)


@pytest.mark.parametrize("asked", [{}, {"ChecksumAlgorithm": "CRC32"}], ids=["no algorithm", "CRC32"])
def test_the_result_of_a_copied_part_completes_an_upload_with_the_key_of_a_client(s3, bucket, asked):
    s3.put_object(Bucket=bucket, Key="source", Body=b"text")
    where = {"Bucket": bucket, "Key": "copy"}
    where["UploadId"] = s3.create_multipart_upload(**where, **SSE_C, **asked)["UploadId"]
    result = s3.upload_part_copy(**where, PartNumber=1, CopySource=f"{bucket}/source", **SSE_C)["CopyPartResult"]
    # Like minio-go, repeat the checksums of the result, but send the key again only if checksums were asked for.
    part = {name: value for name, value in result.items() if name != "LastModified"}
    assert ("ChecksumCRC32" in part) == bool(asked)
    s3.complete_multipart_upload(**where, MultipartUpload={"Parts": [{"PartNumber": 1, **part}]}, **(SSE_C if asked else {}))
    assert read(s3, bucket, "copy", "customer")["Body"].read() == b"text"


def test_a_bucket_encrypts_by_default(s3, bucket):
    with refused(404, "ServerSideEncryptionConfigurationNotFoundError"):
        s3.get_bucket_encryption(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="before", Body=b"x")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "k"}, "BucketKeyEnabled": True}
    configuration = {"Rules": [rule]}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=configuration)
    assert s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"] == configuration
    put = s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    default = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "k", "BucketKeyEnabled": True}
    assert encryption_of(put) == default
    created = s3.create_multipart_upload(Bucket=bucket, Key="parts")
    part = {"Bucket": bucket, "Key": "parts", "UploadId": created["UploadId"], "PartNumber": 1}
    for answer in (created, s3.upload_part(**part, Body=b"x"), s3.upload_part_copy(**part, CopySource=f"{bucket}/before")):
        assert encryption_of(answer) == default
    assert s3.put_object(Bucket=bucket, Key="k", Body=b"x", ServerSideEncryption="AES256")["ServerSideEncryption"] == "AES256"
    # An object may differ from its bucket.
    for own, enabled in [({}, True), ({"BucketKeyEnabled": False}, False)]:
        s3.put_object(Bucket=bucket, Key="own", Body=b"x", ServerSideEncryption="aws:kms", **own)
        assert s3.head_object(Bucket=bucket, Key="own").get("BucketKeyEnabled", False) == enabled
    assert "ServerSideEncryption" not in s3.get_object(Bucket=bucket, Key="before")
    s3.delete_bucket_encryption(Bucket=bucket)
    assert "ServerSideEncryption" not in s3.put_object(Bucket=bucket, Key="k", Body=b"x")


def test_a_bucket_encrypts_in_two_layers(s3, bucket):
    default = {"SSEAlgorithm": "aws:kms:dsse", "KMSMasterKeyID": "k"}
    configuration = {"Rules": [{"ApplyServerSideEncryptionByDefault": default, "BucketKeyEnabled": True}]}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=configuration)
    assert s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"] == configuration
    s3.put_object(Bucket=bucket, Key="k", Body=b"one")
    s3.put_object(Bucket=bucket, Key="k", Body=b", two", WriteOffsetBytes=3)
    s3.rename_object(Bucket=bucket, Key="renamed", RenameSource=f"/{bucket}/k")
    got = s3.get_object(Bucket=bucket, Key="renamed")
    assert got["Body"].read() == b"one, two"
    # As at AWS, without a bucket key.
    assert encryption_of(got) == {"ServerSideEncryption": "aws:kms:dsse", "SSEKMSKeyId": "k"}


def test_what_is_appended_is_encrypted_like_new_objects(s3, bucket):
    data = body(MIB, 1)
    for key in ("asked", "default"):
        s3.put_object(Bucket=bucket, Key=key, Body=data)
    answer = s3.put_object(Bucket=bucket, Key="asked", Body=b"1", WriteOffsetBytes=MIB, ServerSideEncryption="AES256")
    assert encryption_of(answer) == {"ServerSideEncryption": "AES256"}
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    s3.put_object(Bucket=bucket, Key="default", Body=b"1", WriteOffsetBytes=MIB)
    for key in ("asked", "default"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"2", WriteOffsetBytes=MIB + 1)
        got = s3.get_object(Bucket=bucket, Key=key)
        assert encryption_of(got) == {"ServerSideEncryption": "AES256"}
        assert_same(got["Body"].read(), data + b"12")
    # Nobody may believe that it took effect.
    with refused(400, "EncryptionTypeMismatch"):
        s3.put_object(Bucket=bucket, Key="asked", Body=b"3", WriteOffsetBytes=MIB + 2, ServerSideEncryption="aws:kms")


def test_a_bucket_refuses_the_keys_of_clients(s3, bucket):
    def set_rule(**rule):
        s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
        assert s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"] == [rule]

    upload = {"Bucket": bucket, "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **SSE_C)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x", **SSE_C)["ETag"]}
    set_rule(BlockedEncryptionTypes={"EncryptionType": ["SSE-C"]})
    with refused(403, "AccessDenied"):
        s3.put_object(Bucket=bucket, Key="k", Body=b"x", **SSE_C)
    with refused(403, "AccessDenied"):
        s3.create_multipart_upload(Bucket=bucket, Key="k", **SSE_C)
    with refused(403, "AccessDenied"):
        s3.upload_part(**upload, PartNumber=2, Body=b"x", **SSE_C)
    with refused(403, "AccessDenied"):
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    s3.put_object(Bucket=bucket, Key="k", Body=b"x", ServerSideEncryption="AES256")
    default = {"SSEAlgorithm": "AES256"}
    # Clients that do not know of the block keep it.
    rule = {"ApplyServerSideEncryptionByDefault": default}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    with refused(403, "AccessDenied"):
        s3.put_object(Bucket=bucket, Key="k", Body=b"x", **SSE_C)
    set_rule(ApplyServerSideEncryptionByDefault=default, BucketKeyEnabled=False, BlockedEncryptionTypes={"EncryptionType": ["NONE"]})
    s3.put_object(Bucket=bucket, Key="k", Body=b"x", **SSE_C)
    assert not any(name.startswith("Checksum") for name in s3.list_parts(**upload)["Parts"][0])
    # For this operation, boto3 does not encode the key.
    key = SSE_C["SSECustomerKey"]
    encoded = {"SSECustomerKey": base64.b64encode(key).decode(), "SSECustomerKeyMD5": base64.b64encode(hashlib.md5(key).digest()).decode()}
    assert any(name.startswith("Checksum") for name in s3.list_parts(**upload, **SSE_C | encoded)["Parts"][0])
    assert "ChecksumCRC64NVME" not in s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    # Whoever only blocks something keeps the default.
    rule = {"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert s3.put_object(Bucket=bucket, Key="k", Body=b"x")["ServerSideEncryption"] == "AES256"
    s3.delete_bucket_encryption(Bucket=bucket)
    with refused(404, "ServerSideEncryptionConfigurationNotFoundError"):
        s3.get_bucket_encryption(Bucket=bucket)


def test_apply_replaces_the_default_encryption_by_a_rule_that_only_blocks(server, s3, bucket, tmp_path):
    def apply(blocked):
        file = tmp_path / "buckets.json"
        rule = {"BlockedEncryptionTypes": {"EncryptionType": blocked}}
        file.write_text(json.dumps({"buckets": {bucket: {"settings": {"encryption": {"Rule": rule}}}}}))
        return server.control("apply", file)

    def rules():
        return s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"]

    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [default]})
    before = rules()
    # Nothing is removed for a rule that the server refuses.
    failed = apply("SSE-X")
    assert failed.returncode != 0 and "MalformedXML" in failed.stderr, failed
    assert rules() == before
    assert apply("SSE-C").returncode == 0
    assert rules() == [{"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}]
    assert "nothing to change" in apply("SSE-C").stdout


def test_a_policy_that_demands_encryption_accepts_uploads_in_parts(server, s3, bucket):
    demands = {"Null": {"s3:x-amz-server-side-encryption": "true"}}
    objects = f"arn:aws:s3:::{bucket}/*"
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": objects, "Condition": demands}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    with refused(403, "AccessDenied"):
        s3.create_multipart_upload(Bucket=bucket, Key="k")
    created = s3.create_multipart_upload(Bucket=bucket, Key="k", ServerSideEncryption="AES256")
    upload = {"Bucket": bucket, "Key": "k", "UploadId": created["UploadId"]}
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    assert s3.head_object(Bucket=bucket, Key="k")["ServerSideEncryption"] == "AES256"
    # It may say so for the operation that makes the object.
    demands = {"StringNotEquals": {"s3:x-amz-server-side-encryption": "aws:kms"}, "Bool": {"s3:ObjectCreationOperation": "true"}}
    statement["Condition"] = demands
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    for asked, is_accepted in (("AES256", False), ("aws:kms", True)):
        created = s3.create_multipart_upload(Bucket=bucket, Key="k", ServerSideEncryption=asked)
        upload = {"Bucket": bucket, "Key": "k", "UploadId": created["UploadId"]}
        parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]}
        with contextlib.nullcontext() if is_accepted else refused(403, "AccessDenied"):
            s3.complete_multipart_upload(**upload, MultipartUpload=parts)


def test_an_encryption_context_is_kept_with_the_object(s3, bucket):
    def encoded(text):
        return base64.b64encode(text.encode()).decode()

    context = encoded('{"department": "Büro", "case": "4711"}')
    way = {"ServerSideEncryption": "aws:kms", "SSEKMSEncryptionContext": context}
    upload = s3.create_multipart_upload(Bucket=bucket, Key="parts", **way)
    put = s3.put_object(Bucket=bucket, Key="k", Body=b"secret", **way)
    copy = s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/k", **way)
    assert [answer.get("SSEKMSEncryptionContext") for answer in (upload, put, copy)] == [context] * 3
    for key in ("k", "copy"):
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == b"secret"
    s3.put_object(Bucket=bucket, Key="k", Body=b"s", WriteOffsetBytes=6, **way)
    with refused(400, "EncryptionTypeMismatch"):
        other = {"SSEKMSEncryptionContext": encoded('{"case": "4712"}')}
        s3.put_object(Bucket=bucket, Key="k", Body=b"s", WriteOffsetBytes=7, **way | other)
    for wrong in ("text", encoded("text"), encoded('{"a": 1}'), encoded("[]"), encoded(json.dumps({"a": "b" * 8192}))):
        with refused(400, "InvalidArgument"):
            s3.put_object(Bucket=bucket, Key="k", Body=b"x", **way | {"SSEKMSEncryptionContext": wrong})
    with refused(400, "InvalidArgument"):
        s3.put_object(Bucket=bucket, Key="k", Body=b"x", **way | {"ServerSideEncryption": "AES256"})


def test_nothing_readable_is_on_the_disks_and_the_master_key_is_needed():
    with Bucketsd(name="encrypted").format() as server:
        keys = server.directory / "master.keys"
        keys.touch(0o600)
        keys.write_text("ab" * 32 + "\n")
        server.arguments += ["--master-keys", keys]
        s3 = server.start().client()
        s3.create_bucket(Bucket="bucket")
        # Only the shared server accepts the keys of clients without HTTPS.
        with refused(400, "InvalidRequest"):
            s3.put_object(Bucket="bucket", Key="k", Body=b"x", **SSE_C)
        for key, size in (("small", 40), ("large", 40_000)):
            s3.put_object(Bucket="bucket", Key=key, Body=b"unencrypted " * size)
            s3.put_object(Bucket="bucket", Key="e-" + key, Body=b"confidential " * size, ServerSideEncryption="AES256")
        assert server.terminate() == 0
        assert server.has_on_disks(b"unencrypted unencrypted") and not server.has_on_disks(b"confidential")

        # A new first key. Objects under the old key can still be read.
        keys.write_text("cd" * 32 + "\n" + "ab" * 32 + "\n")
        s3 = server.start().client()
        assert s3.get_object(Bucket="bucket", Key="e-large")["Body"].read() == b"confidential " * 40_000
        assert server.terminate() == 0
        # From now on the new key is sufficient. A command provides it, here OpenSSL, which decrypts a file.
        cipher = ["openssl", "enc", "-aes-256-cbc", "-pbkdf2", "-pass", "pass:x", "-in", str(keys)]
        keys.write_text("cd" * 32 + "\n")
        sealed = server.directory / "keys.enc"
        subprocess.run([*cipher, "-out", sealed], check=True)
        keys.unlink()
        server.arguments = ["--master-keys-command", shlex.join([*cipher[:-1], str(sealed), "-d"])]
        s3 = server.start().client()
        assert s3.get_object(Bucket="bucket", Key="e-large")["Body"].read() == b"confidential " * 40_000
        # Until now the former key could be used for decryption, too.
        asked = server.control("master-key", "drop-former")
        assert asked.returncode == 1 and "--yes" in asked.stderr, asked
        server.control("master-key", "drop-former", "--yes", check=True)
        # As at AWS, if the operator wants it.
        server.control("bucket", "default-encryption", "on", check=True)
        assert server.control("bucket", "default-encryption", check=True).stdout == "all new objects are encrypted\n"
        assert s3.put_object(Bucket="bucket", Key="plain", Body=b"x")["ServerSideEncryption"] == "AES256"
        # An export restores this setting, too.
        exported = server.directory / "exported.json"
        # Without the buckets: they report the default of the deployment as their own, and would keep it.
        exported.write_text(json.dumps(json.loads(server.control("export", check=True).stdout) | {"buckets": {}}))
        server.control("bucket", "default-encryption", "off", check=True)
        assert server.control("apply", str(exported), check=True).stdout == "changed default encryption\n"
        assert server.control("apply", str(exported), check=True).stdout == "nothing to change\n"
        assert s3.put_object(Bucket="bucket", Key="plain", Body=b"x")["ServerSideEncryption"] == "AES256"
        server.control("bucket", "default-encryption", "off", check=True)
        assert "ServerSideEncryption" not in s3.put_object(Bucket="bucket", Key="plain", Body=b"x")
        assert server.terminate() == 0
        keys.touch(0o600)
        keys.write_text("ab" * 32 + "\n")
        server.arguments = ["--master-keys", keys]
        with refused(501, "NotImplemented"):
            server.start().client().get_object(Bucket="bucket", Key="e-small")
        assert server.terminate() == 0
        server.arguments = []
        s3 = server.start().client()
        with refused(501, "NotImplemented") as seen:
            s3.put_object(Bucket="bucket", Key="k", Body=b"x", ServerSideEncryption="AES256")
        assert "BUCKETS_MASTER_KEYS" in seen.answer["Error"]["Message"]
        with refused(501, "NotImplemented"):
            s3.get_object(Bucket="bucket", Key="e-small")
        assert s3.get_object(Bucket="bucket", Key="small")["Body"].read() == b"unencrypted " * 40
        assert server.terminate() == 0
        # Where the environment has root's keys, it can have the master key, too.
        root = {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key}
        server.spawn(environment={**root, "BUCKETS_MASTER_KEYS": "cd" * 32}).wait_ready()
        assert server.client().get_object(Bucket="bucket", Key="e-small")["Body"].read() == b"confidential " * 40
        assert "cdcd" not in server.log()


def test_a_lost_master_key_is_named_and_set_aside_until_it_turns_up():
    with Bucketsd(name="lost-key").format() as server:

        def start(*keys):
            server.arguments = ["--master-keys-command", "; ".join(f"echo {key * 32}" for key in keys)]
            return server.start().client()

        s3 = start("ab")
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="old", Body=b"old", **WAYS["AES256"])
        alice = json.loads(server.control("user", "add", "alice", "--policy", "readwrite", "--json", check=True).stdout)
        assert server.terminate() == 0

        start("cd")
        info = server.control("info")
        assert info.returncode == 3 and "bucketsctl master-key set-aside" in info.stdout, info
        assert server.metric("buckets_master_key_missing") == 1
        assert "--yes" in server.control("master-key", "set-aside").stderr
        with Wire(server, access_key=alice["accessKey"], secret_key=alice["secretKey"]) as wire:
            assert wire.request("POST", "/buckets/admin/v1/deployment-key/set-aside").status == 503
        server.control("master-key", "set-aside", "--yes", check=True)
        assert server.metric("buckets_master_key_missing") == 0
        assert "a lost master key was set aside" in server.control("info").stdout
        alice = json.loads(server.control("key", "secret", alice["accessKey"], "--json", check=True).stdout)
        with Wire(server, access_key=alice["accessKey"], secret_key=alice["secretKey"]) as wire:
            assert wire.request("POST", "/buckets/admin/v1/deployment-key/set-aside").status == 403
        s3 = server.client(alice["accessKey"], alice["secretKey"])
        s3.put_object(Bucket="bucket", Key="new", Body=b"new", **WAYS["AES256"])
        with refused(501, "NotImplemented"):
            read(s3, "bucket", "old")
        assert server.terminate() == 0

        s3 = start("cd", "ab")
        assert [read(s3, "bucket", key)["Body"].read() for key in ("old", "new")] == [b"old", b"new"]


@pytest.mark.long
def test_a_key_service_that_is_down_is_no_lost_master_key():
    with Bucketsd(name="awaited-key", arguments=["--master-keys-command", "echo " + "ab" * 32]).format() as server:
        server.start().control("bucket", "default-encryption", "on", check=True)
        assert server.terminate() == 0
        server.arguments = ["--master-keys-command", "false"]
        assert "set-aside" not in server.start(60).control("info").stdout
        asked = server.control("master-key", "set-aside", "--yes")
        assert asked.returncode != 0 and "cannot read its master keys" in asked.stderr, asked


def test_the_deployments_key_is_replaced_and_objects_are_copied_to_the_new_one():
    with Bucketsd(name="replaced").format() as server:
        keys = server.directory / "master.keys"
        keys.touch(0o600)
        keys.write_text("ab" * 32 + "\n")
        server.arguments += ["--master-keys", keys]
        s3 = server.start().client()
        assert server.info()["deploymentKey"] is None
        for bucket in ("old", "new"):
            s3.create_bucket(Bucket=bucket)
        for key in ("kept", "copied", "moved"):
            s3.put_object(Bucket="old", Key=key, Body=key.encode(), ServerSideEncryption="AES256")
        assert server.info()["deploymentKey"] == {"number": 1, "replacedUnixMs": None, "masterKeys": 1}
        asked = server.control("master-key", "replace-deployment-key")
        assert asked.returncode == 1 and "--yes" in asked.stderr, asked
        alice = json.loads(server.control("user", "add", "alice", "--policy", "readwrite", "--json", check=True).stdout)
        with Wire(server, access_key=alice["accessKey"], secret_key=alice["secretKey"]) as wire:
            assert wire.request("POST", "/buckets/admin/v1/deployment-key/replace").status == 403
        with Wire(server) as wire:
            assert wire.request("POST", "/buckets/admin/v1/deployment-key/replace", [("dryRun", "true")]).status == 400
            assert wire.request("POST", "/buckets/admin/v1/deployment-key/replace", body=b'{"dryRun": true}').status == 400
        assert server.metric("buckets_deployment_key_number") == 1
        said = server.control("master-key", "replace-deployment-key", "--yes", check=True).stdout
        assert "with deployment key 2" in said and "former keys still protect all existing versions" in said
        assert "encrypted objects: deployment key 2, protected by 1 master key; what was written until" in server.control("info").stdout
        assert server.metric("buckets_deployment_key_number") == 2
        s3.copy_object(Bucket="old", Key="copied", CopySource="old/copied", ServerSideEncryption="AES256")
        server.control("batch", "move", "old/moved", "--to", "new/moved", check=True)
        server.kill()
        s3 = server.start().client()
        for bucket, key in (("old", "kept"), ("old", "copied"), ("new", "moved")):
            found = s3.get_object(Bucket=bucket, Key=key)
            assert (found["Body"].read(), found["ServerSideEncryption"]) == (key.encode(), "AES256")
