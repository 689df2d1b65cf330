"""A gateway bucket answers as the real MinIO behind it does."""

import contextlib
import json
import os
import types
import urllib.parse

import boto3
import pytest

import sigv4
from bodies import MIB, assert_same, body, md5
from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, run
from checksums import checksum
from clouds import secret_file
from errors import refused
from gateway_requests import Run
from other_stores import run_minio
from programs import program
from relay import Relay, error
from test_gateways import read, status, upload, wait_cached
from wire import Wire

long = pytest.mark.long
STREAMED = body(16 * MIB + 1, "streamed")


@pytest.fixture(scope="module")
def shared_server():
    with Bucketsd(name="answers", k=1, m=1, arguments=["--cache", "64MiB", "--compatibility", "minio"]).format() as server:
        yield server


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio")) as minio:
        yield minio


@pytest.fixture(scope="module")
def there(minio):
    return boto3.client("s3", "us-east-1", endpoint_url=minio.url, aws_access_key_id=ACCESS_KEY, aws_secret_access_key=SECRET_KEY)


class Lacking(Relay):
    """`refusal` is the answer to each request with this header and this text in its path."""

    header = ""
    in_path = ""
    refusal = None

    def respond(self, body):
        if self.in_path in self.path and any(name.startswith(self.header) for name in self.headers):
            return self.refusal
        return super().respond(body)


@pytest.fixture
def endpoint(request, minio):
    """MinIO's, or with a parameter that of a store that is `Lacking`."""
    lack = getattr(request, "param", None)
    with Lacking.before(minio.url, **lack) if lack else contextlib.nullcontext(minio.url) as url:
        yield url


def lacking(header, *refusals, in_path=""):
    stores = [{"header": header, "in_path": in_path, "refusal": refusal} for refusal in refusals]
    return pytest.mark.parametrize("endpoint", stores, indirect=True)


@pytest.fixture
def gateway(server, endpoint, there, bucket_name, tmp_path):
    """For the folder `in/` of the bucket with the same name."""
    there.create_bucket(Bucket=bucket_name)
    keys = ["--remote-access-key", ACCESS_KEY, "--remote-secret-file", secret_file(tmp_path / "secret", SECRET_KEY)]
    location = ["--remote-endpoint", endpoint, "--bucket", bucket_name, "--prefix", "in/"]
    server.control("gateway", "add", bucket_name, *location, *keys, "--cache-age", "1h", "--cache-size", "64MiB", check=True)
    yield bucket_name
    server.control("gateway", "remove", bucket_name, check=True)


@pytest.mark.parametrize(
    ("seed", "steps", "large_share"), [(0, 150, 0), *(pytest.param(seed, 300, 0.08, marks=long) for seed in range(1, 4))]
)
def test_seeded_requests_get_the_same_answers(server, wire, minio, there, gateway, seed, steps, large_share):
    if seed % 3:
        server.control("gateway", "cache", gateway, ["--cache-size=0", "--cache-age=0s"][seed % 3 - 1], check=True)
    there.create_bucket(Bucket=f"direct-{seed}")
    url = urllib.parse.urlsplit(minio.url)
    address = types.SimpleNamespace(host=url.hostname, port=url.port, seconds_ahead=0)
    with Wire(address, access_key=ACCESS_KEY, secret_key=SECRET_KEY) as to_minio:
        direct = Run(to_minio, f"direct-{seed}", seed, large_share)
        through = Run(wire, gateway, seed, large_share)
        differences = []
        for step in range(steps):
            through.random.setstate(direct.random.getstate())
            expected, actual = direct.step(), through.step()
            if actual != expected:
                one, other = next(pair for pair in zip([*expected, None], [*actual, None], strict=False) if pair[0] != pair[1])
                differences.append(f"step {step}: {expected[0]}\n  MinIO:   {one}\n  gateway: {other}")
    if differences:
        pytest.fail("\n".join(differences), pytrace=False)


def test_a_streamed_body_is_one_put_and_is_committed_only_if_it_is_valid(server, wire, there, gateway):
    path = f"/{gateway}/key"
    crc = checksum("CRC32", STREAMED)
    answer = wire.request("PUT", path, headers={"x-amz-checksum-crc32": crc}, body=STREAMED)
    assert (answer.headers["etag"], answer.headers["x-amz-checksum-crc32"]) == (f'"{md5(STREAMED)}"', crc)
    other = STREAMED[::-1]
    # The store cannot notice these two.
    assert wire.request("PUT", path, body=other, payload_hash=sigv4.EMPTY_SHA256).code == "XAmzContentSHA256Mismatch"
    wire.close()
    chunked = sigv4.unsigned_chunked([other, other], {"x-amz-checksum-crc32": crc})
    headers = {"x-amz-trailer": "x-amz-checksum-crc32", "x-amz-decoded-content-length": str(2 * len(other))}
    assert wire.request("PUT", path, (), headers, chunked, "STREAMING-UNSIGNED-PAYLOAD-TRAILER").status == 400
    head = there.head_object(Bucket=gateway, Key="in/key", ChecksumMode="ENABLED")
    assert (head["ETag"], head["ChecksumCRC32"]) == (f'"{md5(STREAMED)}"', crc)
    assert status(server, gateway)["failure"] is None
    assert "Uploads" not in there.list_multipart_uploads(Bucket=gateway, Prefix="in/key")


@long
@lacking("x-amz-checksum-", error(400, "InvalidArgument"), error(400, "BadRequest"), error(501, "NotImplemented"))
def test_a_store_without_checksums_takes_puts_of_any_size(s3, gateway):
    for data in (STREAMED, b"short"):
        written = s3.put_object(Bucket=gateway, Key="key", Body=data)
        assert (written["ETag"], written["ChecksumCRC32"]) == (f'"{md5(data)}"', checksum("CRC32", data))
        assert_same(read(s3, gateway, "key"), data)


@long
@lacking("x-amz-checksum-", error(501, "NotImplemented"), in_path="partNumber")
def test_a_store_without_checksums_of_parts_takes_uploads(s3, there, gateway, tmp_path):
    (tmp_path / "file").write_bytes(STREAMED)
    s3.upload_file(str(tmp_path / "file"), gateway, "key")
    assert_same(read(there, gateway, "in/key"), STREAMED)
    assert "Uploads" not in there.list_multipart_uploads(Bucket=gateway, Prefix="in/key")


@long
@lacking("x-amz-copy-source", error(412, "PreconditionFailed"), error(405, "MethodNotAllowed"))
def test_a_copy_that_the_store_refuses_is_read_and_written(s3, there, gateway):
    s3.put_object(Bucket=gateway, Key="key", Body=b"data")
    s3.copy_object(Bucket=gateway, Key="copy", CopySource=f"{gateway}/key")
    assert read(there, gateway, "in/copy") == b"data"


@long
@lacking("x-amz-object-attributes", error(403, "AccessDenied"), (200, {}, STREAMED))
def test_the_parts_are_counted_at_a_store_that_gives_no_attributes(server, s3, gateway):
    upload(s3, gateway, "key", [b"data"])
    found = s3.get_object_attributes(Bucket=gateway, Key="key", ObjectAttributes=["ObjectSize", "ObjectParts"])
    assert (found["ObjectSize"], found["ObjectParts"]["TotalPartsCount"]) == (4, 1)
    assert status(server, gateway)["failure"] is None


@long
@pytest.mark.parametrize("size", [0, 5, len(STREAMED)])
def test_a_body_of_unknown_length_is_one_put(wire, there, gateway, size):
    data = STREAMED[:size]
    chunked = sigv4.unsigned_chunked([data] if data else [], {})
    answer = wire.request("PUT", f"/{gateway}/key", (), {"transfer-encoding": "chunked"}, chunked, sigv4.UNSIGNED)
    assert answer.headers["etag"] == f'"{md5(data)}"', answer
    assert_same(read(there, gateway, "in/key"), data)


@long
@pytest.mark.parametrize("sizes", [[33 * MIB, 5 * MIB, 1], [5 * MIB, 0], [0]])
def test_parts_of_any_size_are_kept(s3, there, gateway, sizes):
    parts = [body(size, size) for size in sizes]
    assert upload(s3, gateway, "key", parts)["ETag"] == upload(there, gateway, "direct", parts)["ETag"]
    # MinIO refuses to read an empty part.
    for number, part in enumerate(filter(None, parts), 1):
        assert_same(read(s3, gateway, "key", PartNumber=number), part)


def test_a_condition_that_contradicts_the_cache_renews_it(server, s3, there, gateway):
    def make_stale():
        old = s3.put_object(Bucket=gateway, Key="key", Body=b"old")["ETag"]
        wait_cached(server, s3, gateway, "key", b"old")
        return old, there.put_object(Bucket=gateway, Key="in/key", Body=b"new")["ETag"]

    old, new = make_stale()
    with refused(412):
        s3.put_object(Bucket=gateway, Key="key", IfMatch=old)
    assert read(s3, gateway, "key") == b"new"
    make_stale()
    assert read(s3, gateway, "key", IfMatch=new) == read(s3, gateway, "key") == b"new"
    make_stale()
    assert s3.copy_object(Bucket=gateway, Key="copy", CopySource=f"{gateway}/key")["CopyObjectResult"]["ETag"] == new
    make_stale()
    there.delete_object(Bucket=gateway, Key="in/key")
    with refused(404):
        s3.put_object(Bucket=gateway, Key="key", IfMatch=old)
    with refused(404):
        read(s3, gateway, "key")


def test_the_refusal_of_one_key_is_passed_on_and_is_no_failure(server, s3, there, gateway):
    arn = f"arn:aws:s3:::{gateway}"
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": [arn, f"{arn}/in/open"]}
    there.put_bucket_policy(Bucket=gateway, Policy=json.dumps({"Version": "2012-10-17", "Statement": [allow]}))
    there.put_object(Bucket=gateway, Key="in/secret", Body=b"theirs")
    server.control("gateway", "keys", gateway, "--anonymous", check=True)
    s3.put_object(Bucket=gateway, Key="open", Body=b"ours")
    secret = {"Bucket": gateway, "Key": "secret"}
    failed = server.metric("buckets_remote_requests_failed_total")
    for request in (
        lambda: s3.get_object(**secret),
        lambda: s3.put_object(**secret),
        lambda: s3.put_object(**secret, Body=STREAMED),
        lambda: s3.delete_object(**secret),
        lambda: s3.copy_object(**secret, CopySource=f"{gateway}/open"),
        lambda: upload(s3, gateway, "secret", [b"x"]),
    ):
        with refused(403, "AccessDenied"):
            request()
    with refused(403):
        s3.head_object(**secret)
    assert (status(server, gateway)["failure"], server.metric("buckets_remote_requests_failed_total")) == (None, failed)
    deleted = s3.delete_objects(Bucket=gateway, Delete={"Objects": [{"Key": "secret"}, {"Key": "open"}]})
    assert (deleted["Errors"][0]["Code"], deleted["Deleted"]) == ("AccessDenied", [{"Key": "open"}])


@long
def test_rclone_compares_checksums(server, there, gateway, tmp_path):
    def rclone(*arguments):
        remote = {"ENDPOINT": server.endpoint, "ACCESS_KEY_ID": server.access_key, "SECRET_ACCESS_KEY": server.secret_key}
        environment = {f"RCLONE_S3_{name}": value for name, value in remote.items()}
        flags = ["--config", os.devnull, "--retries=1", "--s3-no-check-bucket", "--s3-provider=Minio"]
        run(program("rclone"), *flags, *arguments, environment=environment, check=True, timeout=300)

    file = tmp_path / "files/file"
    file.parent.mkdir()
    for data in (STREAMED, STREAMED[::-1]):
        file.write_bytes(data)
        rclone("sync", "--checksum", file.parent, f":s3:{gateway}")
        assert_same(read(there, gateway, "in/file"), data)
    file.write_bytes(5 * STREAMED)
    rclone("copyto", "--s3-upload-cutoff=64M", "--s3-chunk-size=64M", file, f":s3:{gateway}/parts")
    assert there.head_object(Bucket=gateway, Key="in/parts")["ETag"].endswith('-2"')
