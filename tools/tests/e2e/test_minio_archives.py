"""Tar archives that the server extracts, and what `mc` says about the extensions of MinIO that are refused."""

import bz2
import gzip
import io
import json
import random
import subprocess
import tarfile

import cramjam
import httpx
import lz4.frame
import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment
from other_stores import run_minio
from programs import program
from seeded_requests import md5
from server_command import Server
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
def node():
    with Server("data") as node:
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
