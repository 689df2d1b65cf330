"""`bucketsctl migrate` from servers that do not behave as Buckets does."""

import hashlib
import itertools
import json
import os
import queue
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, run
from other_stores import run_minio, run_seaweedfs
from programs import Service, program
from test_migrate import command, migrate, upload_in_parts


class Hook(Service):
    """Its path and its `Authorization` header are noted for each event."""

    calls = queue.Queue()

    def do_POST(self):
        self.document()
        self.calls.put((self.path, self.headers["authorization"]))
        self.do_HEAD()

    def do_HEAD(self):
        self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()


@pytest.fixture(scope="module")
def hook():
    with Hook.run() as url:
        yield url


@pytest.fixture(scope="module")
def destination(hook):
    with Bucketsd(name="destination") as node:
        targets = f'orders = "discard:"\norders-webhook = "{hook}/orders"\nlogs = "nats://127.0.0.1:{node.port}/logs"'
        node.configure(f'[events.targets]\n{targets}\n[events.tokens]\norders-webhook = "secret"\n').format().start()
        yield node


@pytest.fixture(scope="module")
def seaweedfs(tmp_path_factory):
    with run_seaweedfs(program("weed"), tmp_path_factory.mktemp("weed")) as (url, _):
        yield url


def contents(client, bucket):
    pages = client.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    keys = [one["Key"] for page in pages for one in page.get("Contents", [])]
    return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


@pytest.mark.parametrize("bucket", ["weed-plain", "weed-versions"])
@pytest.mark.long
def test_seaweedfs_is_copied(destination, seaweedfs, bucket):
    theirs, ours = destination.client(endpoint=seaweedfs, retries=5), destination.client()
    theirs.create_bucket(Bucket=bucket)
    if bucket == "weed-versions":
        theirs.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    objects = {key: key.encode() for key in ("a/b", "a.txt", "a-1/x", "a b+c%ü", " spaces ", "gone")} | {"folder/": b""}
    for key, body in objects.items():
        theirs.put_object(Bucket=bucket, Key=key, Body=body, Tagging="x=y", Metadata={"m": "n"})
    upload_in_parts(theirs, bucket, "parts")
    objects["parts"] = theirs.get_object(Bucket=bucket, Key="parts")["Body"].read()
    assert migrate(seaweedfs, destination, "--bucket", bucket)["versions"] == len(objects)
    assert contents(ours, bucket) == objects
    assert ours.get_object_tagging(Bucket=bucket, Key="a.txt")["TagSet"] == [{"Key": "x", "Value": "y"}]
    assert ours.head_object(Bucket=bucket, Key="a.txt")["Metadata"] == {"m": "n"}

    theirs.delete_object(Bucket=bucket, Key="gone")
    del objects["gone"]
    summary = migrate(seaweedfs, destination, "--bucket", bucket, "--delete", "--finish")
    assert (summary["versions"], summary["deleted"]) == (0, 1) and contents(ours, bucket) == objects


@pytest.mark.long
@pytest.mark.parametrize("bucket", ["pages-plain", "pages-versions"])
def test_no_key_is_lost_between_the_pages_of_seaweedfs(destination, seaweedfs, bucket):
    """It lists `a.txt` after the first page, and in a listing of versions not at all."""
    theirs = destination.client(endpoint=seaweedfs, retries=5)
    theirs.create_bucket(Bucket=bucket)
    if bucket == "pages-versions":
        theirs.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    objects = {key: key.encode() for key in ["a.txt", "a-1/x", "b", *(f"a/{number}" for number in range(1100))]}
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda key: theirs.put_object(Bucket=bucket, Key=key, Body=objects[key]), objects))
    for expected in (len(objects), 0):
        summary = migrate(seaweedfs, destination, "--bucket", bucket, "--delete")
        assert (summary["versions"], summary["deleted"]) == (expected, 0)
    assert contents(destination.client(), bucket) == objects


class Odd(Service):
    """Lists everything backwards and one at a time, answers in chunks, is busy now and then, and has its buckets in another region."""

    protocol_version = "HTTP/1.1"
    buckets = {}
    denied = ()
    # The status and the host of a redirect.
    moved = None
    # What it says about a missing key.
    missing = "NoSuchKey"
    seen = set()

    def answer(self, status, body, **headers):
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in {"transfer-encoding": "chunked", **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        if self.command != "HEAD":
            chunks = [body[at : at + 70_000] for at in range(0, len(body), 70_000)] + [b""]
            self.wfile.write(b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks))

    def error(self, status, code, more="", **headers):
        self.answer(status, f"<Error><Code>{code}</Code>{more}</Error>", **headers)

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        bucket, _, key = urllib.parse.unquote(url.path[1:]).partition("/")
        if bucket and self.moved and self.headers["host"] != self.moved[1]:
            status, host = self.moved
            location = {"location": f"http://{host}{self.path}"} if status == 307 else {}
            return self.error(status, "Redirect", f"<Endpoint>{host}</Endpoint>", x_amz_bucket_region="eu-west-1", **location)
        if bucket and "/eu-west-1/" not in self.headers["authorization"]:
            return self.error(400, "AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>")
        if self.path not in self.seen and (key or not bucket or query.keys() & {"versioning", "list-type"}):
            self.seen.add(self.path)
            return self.error(*((503, "SlowDown") if len(self.seen) % 2 else (500, "InternalError")))
        if key:
            body = self.buckets[bucket].get(key)
            return self.error(404, self.missing) if body is None else self.answer(200, body, etag=f'"{hashlib.md5(body).hexdigest()}"')
        if bucket and "list-type" not in query:
            return self.error(403, "AccessDenied") if query.keys() & self.denied else self.error(501, "NotImplemented")
        names = sorted((name for name in self.buckets.get(bucket, self.buckets) if name.startswith(query.get("prefix", ""))), reverse=True)
        at = int(query.get("continuation-token", 0))
        token = at + 1 if at + 1 < len(names) else ""
        if not bucket:
            page = f"<Buckets><Bucket><Name>{names[at]}</Name></Bucket></Buckets><ContinuationToken>{token}</ContinuationToken>"
            return self.answer(200, f"<ListAllMyBucketsResult>{page}</ListAllMyBucketsResult>")
        body = self.buckets[bucket][names[at]]
        page = f"<Contents><Key>{names[at]}</Key><Size>{len(body)}</Size><ETag>{hashlib.md5(body).hexdigest()}</ETag></Contents>"
        page += f"<IsTruncated>{bool(token)}</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>"
        return self.answer(200, f"<ListBucketResult>{page}</ListBucketResult>")

    do_HEAD = do_GET


NUMBERS = itertools.count()


def odd_source(**more):
    objects = {"a": b"", "b": os.urandom(600_000), "c": b"c", "d": b"d", "e": b"e"}
    buckets = {f"odd-{next(NUMBERS)}": dict(objects) for _ in range(2)}
    return type("Source", (Odd,), {"buckets": buckets, "seen": set(), **more})


@pytest.mark.parametrize("status", [301, 307, 400])
def test_buckets_in_another_region_are_found(destination, status):
    source = odd_source()
    with source.run() as first, source.run() as second:
        source.moved = status != 400 and (status, second.removeprefix("http://"))
        assert migrate(first, destination)["versions"] == 10
    assert {bucket: contents(destination.client(), bucket) for bucket in source.buckets} == source.buckets


def test_a_listing_in_another_order_deletes_only_what_is_gone(destination):
    source = odd_source()
    bucket, objects = next(iter(source.buckets.items()))
    with source.run() as url:
        migrate(url, destination, "--bucket", bucket)
        del objects["c"]
        objects["a"] = b"new"
        source.missing = "NoSuchBucket"
        assert migrate(url, destination, "--bucket", bucket, "--delete", problems=[f"{bucket}/c"])["deleted"] == 0
        source.missing = "NoSuchKey"
        migrate(url, destination, "--bucket", bucket, "--dry-run", problems=[f"{bucket}/c"])
        summary = migrate(url, destination, "--bucket", bucket, "--delete")
    assert (summary["versions"], summary["deleted"]) == (0, 1) and contents(destination.client(), bucket) == objects


@pytest.mark.parametrize(("setting", "copied"), [("logging", 10), ("versioning", 0)])
def test_a_setting_that_cannot_be_read_is_reported(destination, setting, copied):
    source = odd_source(denied=(setting,))
    with source.run() as url:
        assert migrate(url, destination, problems=source.buckets)["versions"] == copied


@pytest.fixture(scope="module")
def minio(tmp_path_factory, hook):
    settings = {"MINIO_SITE_REGION": "eu-west-1"}
    for name in ("orders", "logs"):
        settings |= {f"MINIO_NOTIFY_WEBHOOK_ENABLE_{name}": "on", f"MINIO_NOTIFY_WEBHOOK_ENDPOINT_{name}": hook}
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio"), **settings) as (url, _):
        keys = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
        yield url, lambda service: boto3.client(service, endpoint_url=url, region_name="eu-west-1", **keys)


def test_temporary_keys_are_used_with_their_token(destination, minio):
    url, client = minio
    client("s3").create_bucket(Bucket="temporary")
    client("s3").put_object(Bucket="temporary", Key="k", Body=b"x", Tagging="a=b")
    keys = client("sts").assume_role(RoleArn="arn:minio:iam:::role/any", RoleSessionName="migrate")["Credentials"]
    line, environment = command(url, destination, "--bucket", "temporary")
    fields = {"access_key": "AccessKeyId", "secret_key": "SecretAccessKey", "session_token": "SessionToken"}
    (destination.directory / "source.toml").write_text("".join(f'{name} = "{keys[field]}"\n' for name, field in fields.items()))
    assert json.loads(run("bucketsctl", *line, environment=environment, check=True).stdout)["versions"] == 1
    assert contents(destination.client(), "temporary") == {"k": b"x"}


def test_notifications_go_to_a_target_of_the_same_type_with_its_token(destination, minio):
    (url, client), ours = minio, destination.client()
    for name in ("orders", "logs"):
        client("s3").create_bucket(Bucket=name)
        rule = {"QueueArn": f"arn:minio:sqs:eu-west-1:{name}:webhook", "Events": ["s3:ObjectCreated:*"]}
        client("s3").put_bucket_notification_configuration(Bucket=name, NotificationConfiguration={"QueueConfigurations": [rule]})
    # The target `logs` is no webhook here. The first run says so already.
    line, environment = command(url, destination, "--bucket", "logs")
    assert "add a target `logs-webhook`" in run("bucketsctl", *line, environment=environment, check=True).stderr
    line, environment = command(url, destination, "--bucket", "orders,logs", "--finish")
    finished = run("bucketsctl", *line, environment=environment)
    assert (finished.returncode, json.loads(finished.stdout)["problems"]) == (1, 1) and "bucket orders" not in finished.stderr
    assert "QueueConfigurations" not in ours.get_bucket_notification_configuration(Bucket="logs")
    ours.put_object(Bucket="orders", Key="k", Body=b"x")
    assert Hook.calls.get(timeout=30) == ("/orders", "Bearer secret")


def test_nothing_is_copied_while_the_search_for_live_migrations_is_throttled(destination):
    statuses = [429, 404]

    class Throttling(Service):
        def do_GET(self):
            body = b'"id"' if self.path.endswith("/deployment-id") else b""
            self.send_response(statuses.pop(0) if self.path.endswith("/migrations") else 200 if body else 404)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with Throttling.run() as url:
        line, environment = command(url, destination)
        run("bucketsctl", *(url if word == destination.endpoint else word for word in line), environment=environment)
    assert not statuses, "429 was taken for the answer of a version without live migrations"
