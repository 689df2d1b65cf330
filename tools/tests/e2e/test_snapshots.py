"""Copies by reference, deduplication, snapshots and forks, through boto3 and bucketsctl."""

import json
import os
import re
import subprocess

import pytest
from botocore.exceptions import ClientError

from bodies import MIB, assert_same, body, md5
from bucketsd import BINARIES, REPOSITORY, clean_environment, wait_until
from conftest import empty_bucket
from deployment import Deployment
from errors import refused

LARGE = body(3 * MIB, "snapshots")
KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"k" * 32}
SOURCE_KEY = {f"CopySource{name}": value for name, value in KEY.items()}


@pytest.fixture
def ctl(server):
    return lambda *arguments: server.control(*arguments, check=True).stdout


@pytest.fixture
def source(ctl, s3, bucket):
    """A bucket with three objects. Its forks and snapshots are removed afterwards."""
    for key in ("changed", "deleted", "folder/same"):
        s3.put_object(Bucket=bucket, Key=key, Body=LARGE, Tagging="state=old")
    yield bucket
    for snapshot in json.loads(ctl("snapshot", "list", bucket, "--json")):
        for fork in snapshot["forks"]:
            ctl("bucket", "remove", fork, "--discard-fork")
        if snapshot["kind"] != "of-fork":
            ctl("snapshot", "remove", bucket, snapshot["version"])


def sending(server, **headers):
    """A client that adds X-Tigris headers, as the examples of Tigris do."""
    client = server.client()
    named = {"X-Tigris-" + name.title().replace("_", "-"): value for name, value in headers.items()}

    def add(request, **_):
        for name, value in named.items():
            request.headers[name] = value

    client.meta.events.register("before-sign.s3", add)
    return client


def read(s3, bucket, key, **more):
    return s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def keys(s3, bucket):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 2})
    return [entry["Key"] for page in pages for entry in page.get("Contents", [])]


def change(s3, bucket):
    s3.put_object(Bucket=bucket, Key="added", Body=b"new")
    s3.put_object(Bucket=bucket, Key="changed", Body=b"new")
    s3.delete_object(Bucket=bucket, Key="deleted")


def upload(s3, bucket, key, send, count):
    upload_id = s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
    where = {"Bucket": bucket, "Key": key, "UploadId": upload_id}
    parts = [{"PartNumber": number, "ETag": send(number, PartNumber=number, **where)} for number in range(1, count + 1)]
    return s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **where)["ETag"]


def test_copies_of_objects_and_of_their_parts_write_no_bytes(server, s3, bucket):
    data = body(12 * MIB, "parts")
    ranges = {1: (0, 5 * MIB), 2: (5 * MIB, 10 * MIB), 3: (10 * MIB, 12 * MIB)}
    etag = upload(s3, bucket, "source", lambda n, **to: s3.upload_part(Body=data[slice(*ranges[n])], **to)["ETag"], 3)
    before = server.metric("buckets_bytes_copied_by_reference_total")

    def copy_part(number, **to):
        start, end = ranges[number]
        copied = s3.upload_part_copy(CopySource=f"{bucket}/copy", CopySourceRange=f"bytes={start}-{end - 1}", **to)
        assert md5(data[start:end]) in copied["CopyPartResult"]["ETag"]
        return copied["CopyPartResult"]["ETag"]

    assert s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/source")["CopyObjectResult"]["ETag"] == etag
    s3.delete_object(Bucket=bucket, Key="source")
    assert upload(s3, bucket, "in parts", copy_part, 3) == etag
    assert server.metric("buckets_bytes_copied_by_reference_total") - before == 2 * len(data)
    for key in ("copy", "in parts"):
        assert_same(read(s3, bucket, key, ChecksumMode="ENABLED"), data)
        assert_same(read(s3, bucket, key, PartNumber=2), data[5 * MIB : 10 * MIB])
        assert read(s3, bucket, key, Range=f"bytes={5 * MIB - 3}-{5 * MIB + 2}") == data[5 * MIB - 3 : 5 * MIB + 3]
    s3.put_object(Bucket=bucket, Key="copy", Body=b"more", WriteOffsetBytes=len(data))
    assert_same(read(s3, bucket, "copy"), data + b"more")


def test_batch_copies_and_the_restore_of_a_huge_version_write_no_bytes(server, ctl, s3, bucket):
    data, count = body(32 * MIB, "huge"), 161
    s3.put_object(Bucket=bucket, Key="from/part", Body=data)
    before = server.metric("buckets_bytes_copied_by_reference_total")
    ctl("batch", "copy", f"{bucket}/from/", "--to", f"{bucket}/to/")
    upload(s3, bucket, "huge", lambda _, **to: s3.upload_part_copy(CopySource=f"{bucket}/to/part", **to)["CopyPartResult"]["ETag"], count)
    s3.put_object(Bucket=bucket, Key="huge", Body=b"end", WriteOffsetBytes=count * len(data))
    assert server.metric("buckets_bytes_copied_by_reference_total") - before == (1 + count) * len(data)
    assert read(s3, bucket, "huge", Range="bytes=-5") == data[-2:] + b"end"

    ctl("bucket", "versioning", bucket, "on")
    upload(s3, bucket, "huge", lambda _, **to: s3.upload_part_copy(CopySource=f"{bucket}/to/part", **to)["CopyPartResult"]["ETag"], count)
    s3.put_object(Bucket=bucket, Key="huge", Body=b"")
    ctl("version", "restore", bucket, "huge")
    assert server.metric("buckets_bytes_copied_by_reference_total") - before == (1 + 3 * count) * len(data)
    assert_same(read(s3, bucket, "huge", PartNumber=count), data)


def test_a_copy_needs_the_key_of_its_source_and_gets_the_encryption_that_it_asks_for(s3, bucket):
    s3.put_object(Bucket=bucket, Key="source", Body=LARGE, **KEY)
    copy = {"Bucket": bucket, "Key": "copy", "CopySource": f"{bucket}/source"}
    other = {**KEY, "SSECustomerKey": b"o" * 32}
    with refused(400):
        s3.copy_object(**copy, **KEY)
    for written, asked in [(KEY, KEY), (other, other), ({"ServerSideEncryption": "AES256"}, {})]:
        s3.copy_object(**copy, **SOURCE_KEY, **written)
        assert_same(read(s3, bucket, "copy", **asked), LARGE)


def test_a_snapshot_is_read_compared_and_restored(ctl, s3, source):
    past = f"{source}--snapshot-before"
    assert past in ctl("snapshot", "create", source, "before")
    change(s3, source)
    s3.put_object_tagging(Bucket=source, Key="folder/same", Tagging={"TagSet": [{"Key": "state", "Value": "new"}]})
    assert keys(s3, past) == ["changed", "deleted", "folder/same"]
    assert_same(read(s3, past, "deleted"), LARGE)
    assert s3.get_object_tagging(Bucket=past, Key="folder/same")["TagSet"] == [{"Key": "state", "Value": "old"}]
    for write in (s3.put_object, s3.delete_object):
        with refused(400, "InvalidRequest"):
            write(Bucket=past, Key="changed")
    with refused(404, "NoSuchSnapshot"):
        keys(s3, f"{source}--snapshot-other")
    assert ctl("snapshot", "diff", source, "before").splitlines() == ["+ added", "~ changed", "- deleted", "~ folder/same"]
    (listed,) = [one for one in json.loads(ctl("info", "--json"))["sharing"]["snapshots"] if one["bucket"] == source]
    assert (listed["heldObjects"], listed["heldBytes"]) == (3, 3 * len(LARGE))
    assert listed["version"] in ctl("info")

    assert "1 objects restored, 0 deleted" in ctl("snapshot", "restore", source, "before", "--prefix", "del", "--yes")
    assert "2 objects restored, 1 deleted" in ctl("snapshot", "restore", source, "before", "--yes")
    assert ctl("snapshot", "diff", source, "before") == ""
    ctl("snapshot", "remove", source, "before")
    for key in keys(s3, source):
        assert_same(read(s3, source, key), LARGE)


def test_the_headers_of_tigris(server, s3, source):
    taken = sending(server, snapshot="true; name=first one").create_bucket(Bucket=source)
    version = taken["ResponseMetadata"]["HTTPHeaders"]["x-tigris-snapshot-version"]
    change(s3, source)
    assert [one["Name"] for one in sending(server, snapshot=source).list_buckets()["Buckets"]] == [f"{version}; name=first one"]
    past = sending(server, snapshot_version=version)
    assert keys(past, source) == ["changed", "deleted", "folder/same"]
    assert_same(read(past, source, "changed"), LARGE)

    fork = f"{source}-fork"
    sending(server, fork_source_bucket=source, fork_source_bucket_snapshot=version).create_bucket(Bucket=fork)
    assert s3.head_bucket(Bucket=fork)["ResponseMetadata"]["HTTPHeaders"]["x-tigris-fork-source-bucket"] == source
    assert keys(s3, fork) == ["changed", "deleted", "folder/same"]
    with refused(409):
        past.delete_bucket(Bucket=source)
    empty_bucket(s3, fork)
    s3.delete_bucket(Bucket=fork)
    past.delete_bucket(Bucket=source)
    assert sending(server, snapshot=source).list_buckets()["Buckets"] == []
    assert keys(s3, source) == ["added", "changed", "folder/same"]


def test_headers_of_tigris_that_are_not_carried_out_are_refused_by_name(s3, wire, bucket):
    wire.put(bucket, "k", b"x")
    for method, path, name, value, status in [
        *(("PUT", bucket, "Merge-Source-Bucket", fork, 501) for fork in ("fork", "global", "")),
        ("PUT", bucket, "Rebase", "true", 501),
        ("PUT", bucket, "Regions", "fra", 501),
        ("GET", bucket, "List-Source", "shadow", 501),
        ("GET", bucket, "List-Source", "tigris", 200),
        ("GET", bucket, "Namespace", "organization", 200),
        ("PUT", f"{bucket}/k", "Storage-Class", "GLACIER", 501),
        ("PUT", f"{bucket}/k", "Storage-Class", "STANDARD", 200),
        ("GET", "", "Fork", bucket, 501),
        ("GET", bucket, "Query", "size > 1", 501),
        ("PUT", f"{bucket}/new", "Rename", "true", 501),
        ("DELETE", f"{bucket}/k", "Soft-Delete", "true", 501),
        ("DELETE", f"{bucket}/k", "Not-Invented-Yet", "1", 501),
        ("DELETE", f"{bucket}/k", "Fork-Source-Bucket", bucket, 400),
        ("PUT", f"{bucket}/new", "Snapshot", "true", 400),
        *(("GET", f"{bucket}/k", name, "true", 200) for name in ("Consistent", "CAS", "Prefetch", "Enable-Snapshot")),
    ]:
        field = {f"X-Tigris-{name}": value}
        presigned = wire.signer.presign(method, f"/{path}", wire.host, query=field.items())
        answers = [wire.request(method, f"/{path}", headers=field), wire.request(method, f"/{path}", field.items())]
        for answer in [*answers, wire.send(method, f"/{path}?{presigned}")]:
            assert answer.status == status and (status == 200 or f"x-tigris-{name.lower()}".encode() in answer.body), (name, answer)
    assert wire.request("PUT", f"/{bucket}", headers={"x-tigris-snapshot": "true", "x-tigris-fork-source-bucket": bucket}).status == 400
    assert wire.request("PUT", f"/{bucket}", headers={"x-tigris-fork-source-bucket": bucket}).status == 409
    assert keys(s3, bucket) == ["k"]


@pytest.mark.parametrize("name", ["Tigris-Force-Delete", "X-Tigris-Force-Delete"])
def test_the_forced_deletion_of_tigris_removes_only_an_empty_bucket(s3, wire, bucket_name, name):
    s3.create_bucket(Bucket=bucket_name)
    wire.put(bucket_name, "k", b"x")
    assert wire.request("DELETE", f"/{bucket_name}", headers={name: "true"}).status == 409
    s3.delete_object(Bucket=bucket_name, Key="k")
    assert wire.request("DELETE", f"/{bucket_name}", headers={name: "true"}).status == 204


def test_a_presigned_url_reads_only_the_snapshot_that_it_has_signed(server, ctl, s3, wire, source):
    ctl("snapshot", "create", source, "past")
    change(s3, source)
    path, name = f"/{source}/changed", "x-tigris-snapshot-version"
    past = f"{path}?{wire.signer.presign('GET', path, wire.host, query=[(name, 'past')])}"
    assert_same(wire.send("GET", past).body, LARGE)
    assert wire.send("GET", past, headers={name: "other"}).status == 403
    for version in ("s3", "s3v4"):
        url = server.client(signature_version=version).generate_presigned_url("get_object", {"Bucket": source, "Key": "changed"})
        present = url.removeprefix(server.endpoint)
        assert wire.send("GET", present).body == b"new"
        assert wire.send("GET", f"{present}&{name}=past").status == wire.send("GET", present, headers={name: "past"}).status == 403


def test_the_header_names_the_snapshot_of_the_source_of_a_copy(server, ctl, s3, source, bucket_name):
    ctl("snapshot", "create", source, "past")
    change(s3, source)
    past = sending(server, snapshot_version="past")
    s3.create_bucket(Bucket=bucket_name)
    past.copy_object(Bucket=source, Key="changed", CopySource=f"{source}/changed")
    past.copy_object(Bucket=bucket_name, Key="whole", CopySource=f"{source}/deleted")
    part = {"CopySource": f"{source}/deleted", "CopySourceRange": "bytes=5-9"}
    upload(s3, bucket_name, "part", lambda _, **to: past.upload_part_copy(**part, **to)["CopyPartResult"]["ETag"], 1)
    assert read(s3, source, "changed") == read(s3, bucket_name, "whole") == LARGE and read(s3, bucket_name, "part") == LARGE[5:10]
    for target, copied, status, code in [
        (source, f"{source}/added", 404, "NoSuchKey"),
        (source, f"{bucket_name}/whole", 404, "NoSuchSnapshot"),
        (source, f"{source}--snapshot-past/changed", 400, "InvalidArgument"),
        (f"{source}--snapshot-past", f"{source}/changed", 400, "InvalidRequest"),
    ]:
        with refused(status, code):
            past.copy_object(Bucket=target, Key="copy", CopySource=copied)

    # The tags in the snapshot count, and so do the present ones.
    s3.put_object(Bucket=source, Key="changed", Tagging="state=new")
    for state in ("old", "new"):
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{source}/*"}
        deny["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/state": state}}
        s3.put_bucket_policy(Bucket=source, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        with refused(403, "AccessDenied"):
            past.copy_object(Bucket=bucket_name, Key="copy", CopySource=f"{source}/changed")
        with refused(403, "AccessDenied"):
            upload(s3, bucket_name, "copy", lambda _, **to: past.upload_part_copy(CopySource=f"{source}/changed", **to), 1)
    empty_bucket(s3, bucket_name)
    s3.delete_bucket(Bucket=bucket_name)


def test_the_keys_in_the_manual_reach_only_the_fork(server, ctl, s3, source, tmp_path, monkeypatch):
    section = (REPOSITORY / "docs/reference/snapshots.md").read_text().split("### Tables in a fork")[1]
    policy, commands = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    monkeypatch.chdir(tmp_path)
    (tmp_path / "only-fork.json").write_text(policy)
    fork = "photos-test"
    ctl("bucket", "fork", source, fork)
    created = json.loads([ctl(*line.split()[1:], "--json") for line in commands.splitlines()][-1])
    user = server.client(created["accessKey"], created["secretKey"])
    everybody = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{source}/*"}
    s3.put_bucket_policy(Bucket=source, Policy=json.dumps({"Version": "2012-10-17", "Statement": [everybody]}))

    change(user, fork)
    assert keys(user, fork) == ["added", "changed", "folder/same"] and read(user, fork, "folder/same") == LARGE
    for operation in (user.get_object, user.put_object, user.delete_object, user.create_multipart_upload):
        with refused(403, "AccessDenied"):
            operation(Bucket=source, Key="changed")
    assert user.delete_objects(Bucket=source, Delete={"Objects": [{"Key": "changed"}]})["Errors"][0]["Code"] == "AccessDenied"
    assert keys(s3, source) == ["changed", "deleted", "folder/same"]
    ctl("user", "remove", "fork-tester")
    ctl("policy", "remove", "only-fork")


def test_a_fork_is_written_and_discarded(server, ctl, s3, source):
    fork = f"{source}-fork"
    s3.put_object(Bucket=source, Key="secret", Body=LARGE, ServerSideEncryption="AES256")
    ctl("bucket", "fork", source, fork)
    change(s3, fork)
    s3.delete_object(Bucket=source, Key="secret")
    assert (keys(s3, source), read(s3, fork, "changed")) == (["changed", "deleted", "folder/same"], b"new")
    s3.put_object_tagging(Bucket=fork, Key="secret", Tagging={"TagSet": []})
    assert_same(read(s3, fork, "secret"), LARGE)
    assert "--discard-fork" in server.control("bucket", "remove", fork).stderr
    assert "is no fork" in server.control("bucket", "remove", source, "--discard-fork").stderr
    ctl("bucket", "remove", fork, "--discard-fork")
    assert json.loads(ctl("snapshot", "list", source, "--json")) == []
    assert_same(read(s3, source, "changed"), LARGE)


def test_a_refused_removal_names_the_snapshots_before_the_bucket_is_emptied(server, ctl, s3, source):
    assert "batch delete" in server.control("bucket", "remove", source).stderr
    ctl("bucket", "fork", source, f"{source}-fork")
    with refused(409, "BucketNotEmpty") as refusal:
        s3.delete_bucket(Bucket=source)
    assert "has snapshots" in refusal.answer["Error"]["Message"]
    advice = server.control("bucket", "remove", source).stderr
    assert f"snapshot list {source}" in advice and "batch delete" not in advice


def test_the_policy_of_a_bucket_applies_to_its_snapshots(server, ctl, s3, source):
    ctl("snapshot", "create", source, "all")
    created = json.loads(ctl("user", "add", source, "--policy", "readwrite", "--json"))
    user = server.client(created["accessKey"], created["secretKey"])
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{source}/deleted"}
    s3.put_bucket_policy(Bucket=source, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    past = f"{source}--snapshot-all"
    assert_same(read(user, past, "changed"), LARGE)
    with refused(403, "AccessDenied"):
        read(user, past, "deleted")
    with refused(403, "AccessDenied"):
        user.copy_object(Bucket=source, Key="copy", CopySource=f"{past}/deleted")
    by_source = {"StringLike": {"s3:x-amz-copy-source": f"{source}/changed"}}
    no_copy = {**deny, "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{source}/*", "Condition": by_source}
    s3.put_bucket_policy(Bucket=source, Policy=json.dumps({"Version": "2012-10-17", "Statement": [no_copy]}))
    with refused(403, "AccessDenied"):
        user.copy_object(Bucket=source, Key="copy", CopySource=f"{past}/changed")
    for name, value in [("X-Tigris-Fork-Source-Bucket", source), ("X-Tigris-Snapshot", "true")]:
        client = server.client(created["accessKey"], created["secretKey"])
        client.meta.events.register("before-sign.s3", lambda request, n=name, v=value, **_: request.headers.add_header(n, v))
        with refused(403, "AccessDenied"):
            client.create_bucket(Bucket=f"{source}-fork" if "Fork" in name else source)
    ctl("user", "remove", source)


@pytest.mark.long
def test_equal_uploads_end_as_one(tmp_path):
    # Its own deployment, because `info` shows the sums of all buckets.
    with Deployment(nodes=1, disks=4, ec="2+2") as deployment:
        (server,) = deployment.format().start().nodes
        s3 = server.client()
        s3.create_bucket(Bucket="equal")
        file = tmp_path / "buckets.json"
        file.write_text(json.dumps({"buckets": {"equal": {"deduplication": True}}}))
        server.control("apply", file, check=True)
        for number in range(10):
            s3.put_object(Bucket="equal", Key=str(number), Body=LARGE)
        wait_until(lambda: server.metric("buckets_bytes_deduplicated_total") == 9 * len(LARGE), seconds=100)
        assert_same(read(s3, "equal", "7"), LARGE)
        wait_until(lambda: "counting shared data once" in server.control("info").stdout)


def test_the_settings_of_sharing_are_exported(ctl, bucket, tmp_path):
    file = tmp_path / "buckets.json"
    settings = {"deduplication": True, "snapshotSchedule": {"everySeconds": 10**10, "keep": 3}}
    file.write_text(json.dumps({"buckets": {bucket: settings}}))
    ctl("apply", file)
    assert json.loads(ctl("export"))["buckets"][bucket].items() >= settings.items()
    ctl("snapshot", "schedule", bucket, "--off")
    for snapshot in json.loads(ctl("snapshot", "list", bucket, "--json")):
        ctl("snapshot", "remove", bucket, snapshot["version"])


def test_what_snapshots_hold_counts_for_the_quota(ctl, s3, source):
    ctl("snapshot", "create", source)
    empty_bucket(s3, source)
    ctl("bucket", "quota", source, "--size", "10MiB")
    with pytest.raises(ClientError, match="QuotaExceeded"):
        s3.put_object(Bucket=source, Key="more", Body=LARGE)
    assert "MiB in snapshots)" in ctl("bucket", "quota", source)


def test_neither_a_restore_nor_a_fork_gets_around_a_block_of_public_access(server, ctl, s3, source):
    s3.put_bucket_ownership_controls(Bucket=source, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    s3.put_object_acl(Bucket=source, Key="changed", ACL="public-read")
    ctl("snapshot", "create", source, "public")
    s3.put_object_acl(Bucket=source, Key="changed", ACL="private")
    s3.put_public_access_block(Bucket=source, PublicAccessBlockConfiguration={"BlockPublicAcls": True, "IgnorePublicAcls": True})
    assert "BlockPublicAcls" in server.control("snapshot", "restore", source, "public", "--yes").stdout
    ctl("bucket", "fork", source, f"{source}-fork", "--snapshot", "public")
    assert [server.ask(f"/{name}/changed")[0] for name in (source, f"{source}-fork", f"{source}--snapshot-public")] == [403] * 3


def test_a_restore_changes_only_what_its_question_has_counted(server, ctl, s3, source):
    ctl("snapshot", "create", source, "before")
    change(s3, source)
    environment = clean_environment() | {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key}
    command = [BINARIES / "bucketsctl", "snapshot", "restore", source, "before", "--endpoint", server.endpoint]
    ours, theirs = os.openpty()
    with subprocess.Popen(command, stdin=theirs, stdout=subprocess.PIPE, stderr=theirs, env=environment, text=True) as process:
        os.close(theirs)
        shown = b""
        while b"[y/N]" not in shown:
            shown += os.read(ours, 1000)
        for key in ("deleted", "folder/late", "folder/same"):
            s3.put_object(Bucket=source, Key=key, Body=b"late")
        os.write(ours, b"y\n")
        result = process.stdout.read()
    os.close(ours)
    assert b"2 objects return to their state in snapshot before, and 1 that were added since are deleted" in shown
    assert process.returncode == 1 and "1 objects restored, 1 deleted" in result and result.count("changed after the preview") == 3
    assert [key for key in keys(s3, source) if read(s3, source, key) == b"late"] == ["deleted", "folder/late", "folder/same"]
    assert keys(s3, source)[0] == "changed"
