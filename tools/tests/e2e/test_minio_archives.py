"""Tar archives that the server extracts, and what `mc` says about the extensions of MinIO that are refused."""

import bz2
import contextlib
import gzip
import io
import json
import random
import subprocess
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor

import cramjam
import httpx
import lz4.frame
import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, wait_until
from errors import refused
from other_stores import run_minio
from programs import program
from seeded_requests import md5
from server_command import Server
from test_accounts import keys
from test_notification_targets import audit_log
from wire import Wire

METADATA = {"snowball-auto-extract": "true"}
EXTRACT = {"x-amz-meta-snowball-auto-extract": "true"}
FILES = {f"in/{number}": b"x" * number for number in range(40)} | {"large": random.Random(1).randbytes(600_000), "grüße/" * 30 + "a": b"a"}
COMPRESSIONS = {
    "none": bytes,
    "gzip": gzip.compress,
    "bzip2": bz2.compress,
    "zstd": cramjam.zstd.compress,
    "lz4": lz4.frame.compress,
    "snappy": cramjam.snappy.compress,
}


@pytest.fixture(scope="module")
def audit():
    with audit_log() as running:
        yield running


@pytest.fixture(scope="module")
def node(audit):
    with Server("data", **audit[0]) as node:
        yield node.start()


def member(name, content=b"", **fields):
    info = tarfile.TarInfo(name)
    for field, value in {"size": len(content), **fields}.items():
        setattr(info, field, value)
    return info, io.BytesIO(content)


def archive(*members, form=tarfile.PAX_FORMAT):
    with tarfile.open(fileobj=(out := io.BytesIO()), mode="w", format=form) as writer:
        for one in members:
            writer.addfile(*one)
    return out.getvalue()


def contents(s3, bucket):
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


@pytest.mark.parametrize("name", COMPRESSIONS)
def test_each_file_becomes_an_object(node, name):
    s3 = node.client()
    s3.create_bucket(Bucket=name)
    members = [member("in/3", b"earlier"), member("large", b"earlier"), *(member(*file) for file in FILES.items())]
    body = bytes(COMPRESSIONS[name](archive(*members, form=tarfile.GNU_FORMAT if name == "gzip" else tarfile.PAX_FORMAT)))
    s3.put_object(Bucket=name, Key="up/files.tar", Body=body, Metadata=METADATA, ServerSideEncryption="AES256")
    assert contents(s3, name) == FILES
    assert s3.head_object(Bucket=name, Key="in/1")["ServerSideEncryption"] == "AES256"


def test_nothing_of_a_refused_archive_is_stored(node):
    s3 = node.client()
    s3.create_bucket(Bucket="refused")
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::refused/in/*"}
    s3.put_bucket_policy(Bucket="refused", Policy=json.dumps({"Version": "2012-10-17", "Statement": [allow]}))

    def ending_with(*last, **fields):
        return archive(member("in/first", FILES["large"]), member(*last, **fields))

    good = ending_with("in/last", b"x" * 50_000)
    for body, headers, code in [
        (good[:-30_000], {}, "InvalidRequest"),
        (gzip.compress(good)[:-8] + bytes(8), {}, "InvalidRequest"),
        (good.replace(b"in/last", b"in/lost"), {}, "InvalidRequest"),
        (b"no archive", {}, "InvalidRequest"),
        (ending_with("../last"), {}, "InvalidRequest"),
        (ending_with("link", type=tarfile.LNKTYPE, linkname="in/first"), {}, "InvalidRequest"),
        (ending_with("last", pax_headers={"minio.versionId": "1"}), {}, "InvalidRequest"),
        (ending_with("k" * 1025), {}, "KeyTooLongError"),
        (good, {"content-md5": md5("other")}, "BadDigest"),
        (b"", {"if-none-match": "*"}, "NotImplemented"),
        (b"", {"content-length": str(1 << 30)}, "EntityTooLarge"),
    ]:
        with Wire(node) as wire:
            assert wire.put("refused", "files.tar", body, **EXTRACT, **headers).code == code
    url = f"{node.endpoint}/refused/in/files.tar"
    assert httpx.put(url, content=ending_with("outside"), headers=EXTRACT, timeout=60).status_code == 403
    link = s3.generate_presigned_url("put_object", {"Bucket": "refused", "Key": "files.tar", "Metadata": METADATA})
    assert "Authorization header" in httpx.put(link, content=archive(member("a")), headers=EXTRACT, timeout=60).text
    assert not contents(s3, "refused")
    assert httpx.put(url, content=good, headers=EXTRACT, timeout=60).status_code == 200
    assert list(contents(s3, "refused")) == ["in/first", "in/last"]


def test_an_extended_attribute_may_have_newlines(node):
    s3 = node.client()
    s3.create_bucket(Bucket="attributes")
    body = archive(member("grüße", b"a", pax_headers={"SCHILY.xattr.user.note": "a\n\n14 path=other\n"}))
    s3.put_object(Bucket="attributes", Key="files.tar", Body=body, Metadata=METADATA)
    assert contents(s3, "attributes") == {"grüße": b"a"}


def test_the_audit_log_names_the_extracted_keys(node, audit):
    s3 = node.client()
    s3.create_bucket(Bucket="audited")
    s3.put_object(Bucket="audited", Key="files.tar", Body=archive(member("a"), member("b")), Metadata=METADATA)
    wait_until(lambda: {"extractedFiles": 2, "extractedKeys": ["a", "b"]} in [entry.get("details") for entry in audit[1]])
    assert {entry["key"] for entry in audit[1] if entry.get("bucket") == "audited" and "partOf" in entry} == {"a", "b"}


@pytest.mark.long
@pytest.mark.parametrize(("name", "limit"), [("size", "100000"), ("objects", "10")])
def test_all_files_together_must_fit_the_quota(node, name, limit):
    s3 = node.client()
    s3.create_bucket(Bucket=name)
    node.control("bucket", "quota", name, f"--{name}", limit, check=True)

    def send(count):
        body = gzip.compress(archive(*(member(str(number), bytes(9000)) for number in range(count))))
        s3.put_object(Bucket=name, Key="files.tar", Body=body, Metadata=METADATA)

    with refused(403, "QuotaExceeded"):
        send(30)
    assert not contents(s3, name)
    send(10)
    assert len(contents(s3, name)) == 10


@pytest.mark.long
def test_slow_archives_give_their_memory_to_another_user(node):
    s3 = node.client()
    s3.create_bucket(Bucket="slow")
    # An account gets 16 places for queries and archives.
    users = [keys(node, "user", "add", f"slow{number}", "--policy", "readwrite") for number in range(16)]
    started, ended = [], []

    def trickle():
        started.append(True)
        while not ended:
            yield b"\0"
            time.sleep(1)
        raise ConnectionAbortedError

    def send_slowly(user):
        with Wire(node, 60, *user) as wire, contextlib.suppress(OSError):
            wire.request("PUT", "/slow/files.tar", (), EXTRACT | {"content-length": "10240"}, trickle(), "UNSIGNED-PAYLOAD")

    with ThreadPoolExecutor(len(users)) as threads:
        slow = threads.map(send_slowly, users)
        try:
            wait_until(lambda: len(started) == len(users))
            for _ in range(3):
                s3.put_object(Bucket="slow", Key="files.tar", Body=archive(member("a")), Metadata=METADATA)
        finally:
            ended.append(True)
        list(slow)
    assert contents(s3, "slow") == {"a": b""}


@pytest.mark.long
def test_minio_extracts_the_same_objects(node, tmp_path):
    described = {"minio.metadata.Content-Type": "image/png", "minio.metadata.X-Amz-Meta-Album": "pets"}
    members = [member("./empty", type=tarfile.DIRTYPE), member("/in//a", b"a"), member("link", type=tarfile.SYMTYPE, linkname="cat")]
    body = archive(*members, member("./cat", b"c" * 512, pax_headers=described)).rstrip(b"\0")

    def extracted(s3):
        s3.create_bucket(Bucket="same")
        for more in ({"of": "archive"}, {"minio-snowball-prefix": "below", "minio-snowball-ignore-dirs": "true"}):
            s3.put_object(Bucket="same", Key="up/files.tar", Body=body, Metadata=METADATA | more)
        cat = s3.head_object(Bucket="same", Key="cat")
        return contents(s3, "same"), cat["ContentType"], cat["Metadata"], cat["ETag"]

    with run_minio(program("minio"), tmp_path) as minio:
        assert extracted(node.client()) == extracted(node.client(ACCESS_KEY, SECRET_KEY, endpoint=minio.url))


@pytest.mark.long
def test_mc_shows_what_to_do_instead(node, tmp_path):
    s3 = node.client()
    s3.create_bucket(Bucket="instead")
    s3.put_object(Bucket="instead", Key="files.zip")
    url = f"http://{node.access_key}:{node.secret_key}@{node.host}:{node.port}"
    environment = clean_environment() | {"HOME": str(tmp_path), "MC_HOST_ours": url}

    def mc(words):
        return subprocess.run([program("mc"), *words.split()], env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=120)

    for words, advice in [
        ("ls --zip ours/instead/files.zip/", "without --zip"),
        ("cat --zip ours/instead/files.zip/a", "without --zip"),
        ("cp --zip ours/instead/files.zip/a a", "without --zip"),
        ("version enable ours/instead --excluded-prefixes tmp/", "--noncurrent-expire-days"),
        ("version enable ours/instead --exclude-folders", "--noncurrent-expire-days"),
        ("ilm rule add ours/instead --expire-days 2 --expire-all-object-versions", "--noncurrent-expire-days"),
    ]:
        done = mc(words)
        assert done.returncode and advice in done.stderr, done
    for flags in ("--prefix tmp/ --noncurrent-expire-days 1 --expire-delete-marker", "--expire-days 2 --noncurrent-expire-days 2"):
        assert mc(f"ilm rule add ours/instead {flags}").returncode == 0
