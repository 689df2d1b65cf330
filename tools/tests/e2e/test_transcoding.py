"""Objects keep their stored bytes, although their store compresses or decompresses them according to `Accept-Encoding`."""

import gzip
import random

import pytest

from bodies import MIB, assert_same
from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd
from errors import refused
from other_stores import Store, run_minio
from programs import program
from relay import Relay, error
from test_gateways import listing, read, upload
from test_live_migration import migrate, remote

pytestmark = pytest.mark.long

TEXT = b"some text\n" * 1000
LARGE = gzip.compress(random.Random(1).randbytes(6 * MIB), 1)
# The stored bytes, and their encoding.
OBJECTS = {
    "empty": (b"", None),
    "file.gz": (gzip.compress(TEXT), None),
    "packed": (gzip.compress(TEXT), "gzip"),
    "packed-parts": (LARGE, "gzip"),
    "text": (TEXT, None),
    "text-parts": (600 * TEXT, None),
}


class Transcoder(Relay):
    """`style` says how it shows a change: as Cloudflare, as Google, or only by the length."""

    style = None

    def respond(self, body):
        if "accept-encoding" in self.headers["authorization"]:
            return error(403, "SignatureDoesNotMatch")
        accepts = "gzip" in self.headers.get("accept-encoding", "")
        del self.headers["accept-encoding"]
        status, headers, body = super().respond(body)
        if self.command not in ("GET", "HEAD"):
            return status, headers, body
        is_object, encoding = status < 300 and "etag" in headers, headers.get("content-encoding")
        if is_object and self.style == "google":
            size = headers.get("content-range", headers["content-length"]).split("/")[-1]
            headers |= {"x-goog-stored-content-encoding": encoding or "identity", "x-goog-stored-content-length": size}
            if encoding and accepts:
                del headers["content-length"]
        if is_object and encoding and not accepts:
            headers = {name: value for name, value in headers.items() if name not in ("content-encoding", "content-range")}
            return self.changed(200, headers, gzip.decompress(OBJECTS[self.path.split("?")[0].split("/")[-1]][0]))
        if accepts and not encoding and status != 206 and not (is_object and self.style == "google"):
            return self.changed(status, headers | {"content-encoding": "gzip"}, gzip.compress(body, 1))
        return status, headers, body

    def changed(self, status, headers, body):
        headers.pop("content-length", None)
        if self.style == "length" and self.command == "GET":
            headers["content-length"] = str(len(body))
        if self.style == "cloudflare" and "etag" in headers:
            headers["etag"] = f"W/{headers['etag']}"
        return status, headers, body


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio")) as store:
        yield store


@pytest.fixture(scope="module")
def node():
    with Bucketsd(name="transcoding", k=1, m=1) as node:
        yield node.format().start()


@pytest.fixture(params=["cloudflare", "google", "length", "minio"])
def source(request, minio):
    with Transcoder.before(minio.url, style=request.param) as url:
        yield minio if request.param == "minio" else Store(url, minio.pid)


@pytest.fixture
def etags(node, minio, bucket_name):
    """Fills a bucket of MinIO."""
    theirs = node.client(ACCESS_KEY, SECRET_KEY, endpoint=minio.url)
    theirs.create_bucket(Bucket=bucket_name)
    for key, (data, encoding) in OBJECTS.items():
        headers = {"ContentType": "text/plain"} | ({"ContentEncoding": encoding} if encoding else {})
        if key.endswith("parts"):
            upload(theirs, bucket_name, key, [data[: 5 * MIB], data[5 * MIB :]], **headers)
        else:
            theirs.put_object(Bucket=bucket_name, Key=key, Body=data, **headers)
    return {entry["Key"]: entry["ETag"] for entry in theirs.list_objects_v2(Bucket=bucket_name)["Contents"]}


def check(s3, bucket, etags):
    for key, (data, encoding) in OBJECTS.items():
        head = s3.head_object(Bucket=bucket, Key=key)
        assert (head["ContentLength"], head.get("ContentEncoding"), head["ETag"]) == (len(data), encoding, etags[key])
        assert_same(read(s3, bucket, key), data)
        assert not data or read(s3, bucket, key, Range="bytes=5-20") == data[5:21]
    assert listing(s3, bucket) == list(OBJECTS)
    with refused(404, "NoSuchKey"):
        read(s3, bucket, "missing")


def test_a_gateway(node, source, etags, bucket_name):
    node.control("gateway", "add", bucket_name, *remote(node, source, bucket_name), "--cache-size", "0", check=True)
    s3 = node.client()
    check(s3, bucket_name, etags)
    for key, (data, encoding) in OBJECTS.items():
        if key.endswith("parts"):
            assert_same(read(s3, bucket_name, key, PartNumber=2), data[5 * MIB :])
        s3.copy_object(Bucket=bucket_name, Key=f"copy/{key}", CopySource=f"{bucket_name}/{key}")
        copy = s3.get_object(Bucket=bucket_name, Key=f"copy/{key}")
        assert copy.get("ContentEncoding") == encoding
        assert_same(copy["Body"].read(), data)
    node.control("gateway", "remove", bucket_name, check=True)


def test_a_migration(node, source, etags, bucket_name):
    migrate(node, source.url, "--bucket", bucket_name)
    check(node.client(), bucket_name, etags)


def test_a_live_migration(node, source, etags, bucket_name):
    migrate(node, source.url, "--bucket", bucket_name, "--live")
    check(node.client(), bucket_name, etags)
    migrate(node, source.url, "--bucket", bucket_name, "--live", "--finish")
    check(node.client(), bucket_name, etags)
