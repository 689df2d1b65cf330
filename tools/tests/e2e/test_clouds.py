"""Gateway buckets and tiers in front of MinIO, Azurite and fake-gcs-server."""

import base64
import gzip
import json
import shlex

import minio.crypto
import pytest

import clouds
from bodies import KIB, MIB, assert_same, body
from bucketsd import Bucketsd, wait_until
from errors import refused
from real_mc import Mc
from test_gateways import listing, read, upload
from test_tiers import set_rule
from wire import Wire

pytestmark = pytest.mark.long

LARGE = body(9 * MIB + 1, "clouds")


@pytest.fixture(scope="module")
def shared_server():
    with Bucketsd(name="clouds", k=1, m=1, arguments=["--cache", "64MiB", "--lifecycle-day", "1s"]).format() as server:
        yield server


@pytest.fixture(scope="module", params=["s3", "azure", "gcs"])
def cloud(request, tmp_path_factory):
    with getattr(clouds, f"run_{request.param}")(tmp_path_factory.mktemp(request.param)) as cloud:
        yield cloud


@pytest.fixture
def gateway(server, cloud, bucket_name):
    """A gateway bucket without a cache, for the folder with its name."""
    there = [*cloud.location, *cloud.keys, "--bucket", clouds.BUCKET, "--prefix", f"{bucket_name}/"]
    server.control("gateway", "add", bucket_name, *there, "--cache-size", "0", check=True)
    yield bucket_name
    server.control("gateway", "remove", bucket_name, check=True)


def test_objects_have_their_native_form(s3, cloud, gateway):
    headers = {"ContentType": "text/x-test", "CacheControl": "no-cache", "ContentLanguage": "de", "Metadata": {"one_name": "a value"}}
    for key, data in {"empty": b"", "a b+c%20&ü?#/d": b"short", "large": LARGE}.items():
        etag = s3.put_object(Bucket=gateway, Key=key, Body=data, **headers)["ETag"]
        assert_same(cloud.read(f"{gateway}/{key}"), data)
        assert_same(read(s3, gateway, key), data)
        head = s3.head_object(Bucket=gateway, Key=key)
        assert {name: head[name] for name in headers} == headers
        (listed,) = s3.list_objects_v2(Bucket=gateway, Prefix=key)["Contents"]
        assert (head["ETag"], listed["ETag"], listed["Key"], listed["Size"]) == (etag, etag, key, len(data))
    assert_same(read(s3, gateway, "large", Range=f"bytes={4 * MIB - 5}-{8 * MIB + 4}"), LARGE[4 * MIB - 5 : 8 * MIB + 5])
    for _ in range(2):
        s3.delete_object(Bucket=gateway, Key="large")
    assert f"{gateway}/large" not in cloud.listed(gateway)
    with refused(404, "NoSuchKey"):
        read(s3, gateway, "large")
    with refused(404):
        s3.head_object(Bucket=gateway, Key="large")


def test_a_compressed_object_is_returned_as_it_was_written(s3, gateway):
    packed = gzip.compress(b"text" * 1000)
    s3.put_object(Bucket=gateway, Key="packed", Body=packed, ContentEncoding="gzip")
    got = s3.get_object(Bucket=gateway, Key="packed")
    assert (got["ContentEncoding"], got["Body"].read()) == ("gzip", packed)


def test_uploads_arrive_with_their_headers(s3, cloud, gateway):
    if cloud.name == "gcs":
        pytest.skip("fake-gcs-server has no multipart uploads")
    parts = [body(5 * MIB, 1), body(6 * MIB, 2), b"end"]
    etag = upload(s3, gateway, "parts", parts, ContentType="text/x-test", Metadata={"name": "value"})["ETag"]
    assert_same(cloud.read(f"{gateway}/parts"), b"".join(parts))
    head = s3.head_object(Bucket=gateway, Key="parts")
    assert (head["ETag"], head["ContentType"], head["Metadata"]) == (etag, "text/x-test", {"name": "value"})
    s3.put_object(Bucket=gateway, Key="parts", Body=4 * LARGE, IfMatch=etag)
    assert_same(read(s3, gateway, "parts"), 4 * LARGE)


def test_names_of_metadata_are_signed_in_the_order_of_the_store(s3, cloud, gateway):
    metadata = dict.fromkeys(["file", "file1", "file_name", "file_1", "file__", "files", "_a", "a1_", "a_1", "a10"], "a_b:  1")
    s3.put_object(Bucket=gateway, Key="whole", Body=b"x", Metadata=metadata, ContentType="text/plain")
    assert s3.head_object(Bucket=gateway, Key="whole")["Metadata"] == metadata
    if cloud.name != "gcs":
        upload(s3, gateway, "parts", [LARGE, b"end"], Metadata=metadata)
        assert s3.head_object(Bucket=gateway, Key="parts")["Metadata"] == metadata


def test_listings_have_the_exact_keys(s3, cloud, gateway):
    keys = [" spaces ", "a+b", "dir/one", "dir/two", "name", "name2", "other/one", "z&<ü"]
    for key in keys:
        cloud.write(f"{gateway}/{key}", b"x")
    cloud.write(f"{gateway}-beside", b"x")
    assert listing(s3, gateway) == keys
    assert listing(s3, gateway, Delimiter="/") == [" spaces ", "a+b", "dir/", "name", "name2", "other/", "z&<ü"]
    assert listing(s3, gateway, Prefix="name") == ["name", "name2"]
    assert listing(s3, gateway, StartAfter="name") == keys[5:]


def test_listings_have_metadata_on_request(s3, wire, gateway):
    s3.put_object(Bucket=gateway, Key="key", Body=b"x", Metadata={"name": "value"})
    assert b"<X-Amz-Meta-Name>value<" in wire.request("GET", f"/{gateway}", [("list-type", "2"), ("metadata", "true")]).body


def test_writes_have_conditions(s3, gateway):
    etag = s3.put_object(Bucket=gateway, Key="key", Body=b"first", IfNoneMatch="*")["ETag"]
    with refused(412, "PreconditionFailed"):
        s3.put_object(Bucket=gateway, Key="key", Body=b"never", IfNoneMatch="*")
    s3.put_object(Bucket=gateway, Key="key", Body=b"second", IfMatch=etag)
    with refused(412, "PreconditionFailed"):
        s3.put_object(Bucket=gateway, Key="key", Body=b"never", IfMatch=etag)
    assert read(s3, gateway, "key") == b"second"


def test_what_a_service_cannot_do_is_refused_by_name(s3, cloud, gateway):
    of_both = [("slash", {"Key": "folder/"}), ("expires", {"Expires": "2030-01-01"}), ("storage-class", {"StorageClass": "STANDARD_IA"})]
    refusals = {
        "s3": [("..", {"Key": "a/../b"})],
        "azure": [*of_both, ("backslash", {"Key": "a\\b"}), ("x-amz-meta-a-b", {"Metadata": {"a-b": "c"}})],
        "gcs": [*of_both, ("conditions", {"Body": 4 * LARGE, "IfNoneMatch": "*"})],
    }
    for name, request in refusals[cloud.name]:
        with refused(501, "NotImplemented") as seen:
            s3.put_object(**{"Bucket": gateway, "Key": "key", "Body": b"x"} | request)
        assert name in seen.answer["Error"]["Message"]
    assert cloud.listed(f"{gateway}/") == []


@pytest.mark.parametrize("cloud", ["s3"], indirect=True)
def test_more_slashes_reach_no_other_key_of_minio(server, s3, cloud, bucket_name):
    server.control("gateway", "add", bucket_name, *cloud.location, *cloud.keys, "--bucket", clouds.BUCKET, check=True)
    cloud.write("folder/key", b"kept")
    for key in ("/folder/key", "folder//key"):
        with refused(404, "NoSuchKey"):
            read(s3, bucket_name, key)
        with refused(501, "NotImplemented"):
            s3.put_object(Bucket=bucket_name, Key=key, Body=b"never")
        s3.delete_object(Bucket=bucket_name, Key=key)
    assert cloud.read("folder/key") == b"kept"
    server.control("gateway", "remove", bucket_name, check=True)


def test_a_missing_bucket_and_missing_keys_are_named(server, cloud, bucket_name):
    missing = server.control("gateway", "add", bucket_name, *cloud.location, *cloud.keys, "--bucket", "missing")
    assert missing.returncode != 0 and "its bucket does not exist" in missing.stderr, missing.stderr
    unsigned = server.control("gateway", "add", bucket_name, *cloud.location, "--anonymous", "--bucket", clouds.BUCKET)
    assert unsigned.returncode != 0 and "it refuses the keys" in unsigned.stderr, unsigned.stderr


@pytest.mark.parametrize("cloud", ["azure"], indirect=True)
def test_azure_takes_a_shared_access_signature(server, s3, cloud, gateway, tmp_path):
    signature = clouds.secret_file(tmp_path / "sas", clouds.shared_access_signature())
    server.control("gateway", "keys", gateway, "--sas-file", signature, check=True)
    upload(s3, gateway, "key", [LARGE, b"end"])
    assert_same(read(s3, gateway, "key"), LARGE + b"end")
    s3.delete_object(Bucket=gateway, Key="key")
    assert listing(s3, gateway) == []


def test_objects_move_to_a_tier_and_leave_it_when_they_are_deleted(server, s3, cloud, bucket):
    tier, prefix = f"COLD_{cloud.name.upper()}", "tier/"
    server.control("tier", "add", tier, *cloud.location, *cloud.keys, "--bucket", clouds.BUCKET, "--prefix", prefix, check=True)
    objects = {"large": LARGE} | {f"small{number}": body(200 * KIB, number) for number in range(5)}
    for key, data in objects.items():
        s3.put_object(Bucket=bucket, Key=key, Body=data)
    rule = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 1, "StorageClass": tier}]}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})

    def has_all():
        (usage,) = [one["usage"] for one in json.loads(server.control("tier", "list", "--json").stdout) if one["name"] == tier]
        classes = {entry["StorageClass"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]}
        return usage and usage["bytes"] >= sum(map(len, objects.values())) and classes == {tier}

    def is_read_from_there():
        before = server.metric("buckets_remote_bytes_read_total")
        assert_same(read(s3, bucket, "large", Range=f"bytes={MIB}-{2 * MIB - 1}"), LARGE[MIB : 2 * MIB])
        return server.metric("buckets_remote_bytes_read_total") >= before + MIB

    wait_until(has_all, 120, server.log_tail)
    wait_until(is_read_from_there, 120, server.log_tail)
    assert not any(LARGE[:64] in cloud.read(key) for key in cloud.listed(prefix))
    for key, data in objects.items():
        assert_same(read(s3, bucket, key), data)
        s3.delete_object(Bucket=bucket, Key=key)
    wait_until(lambda: not cloud.listed(prefix), 180, lambda: cloud.listed(prefix))
    wait_until(lambda: server.control("tier", "remove", tier).returncode == 0, tell=server.log_tail)


def test_keys_that_minio_clients_give_a_tier_work_and_stay_secret(server, s3, cloud, bucket, tmp_path):
    if cloud.name == "s3":
        pytest.skip("test_minio_read_back.py has the keys of S3")
    endpoint, secret = cloud.location[-1], cloud.keys[-1].read_text()
    (tmp_path / "wrong.json").write_text("{}")
    if cloud.name == "azure":
        field, key_field, stored = "Azure", "AccountKey", {"AccountName": clouds.ACCOUNT, "AccountKey": secret}
        right, wrong = ["--account-key", secret], ["--account-key", base64.b64encode(b"another key").decode()]
    else:
        field, key_field, stored = "GCS", "Creds", {"Creds": base64.urlsafe_b64encode(secret.encode()).decode()}
        right, wrong = ["--credentials-file", str(cloud.keys[-1])], ["--credentials-file", "wrong.json"]
    name = f"OF-{cloud.name.upper()}"
    stored |= {"Endpoint": endpoint, "Bucket": clouds.BUCKET, "Prefix": bucket}
    mc = Mc(tmp_path, it=f"http://{server.access_key}:{server.secret_key}@{server.host}:{server.port}")
    with Wire(server) as wire:
        # The request of Terraform's provider. `mc` cannot name an endpoint for Google.
        tier = json.dumps({"Version": "v1", "Type": cloud.name, "Name": name, field: stored}).encode()
        added = wire.request("PUT", "/minio/admin/v3/tier", body=minio.crypto.encrypt(tier, server.secret_key))
        assert added.status == 204, added
        (listed,) = [tier for tier in json.loads(wire.request("GET", "/minio/admin/v3/tier").body) if tier["Name"] == name]
    assert listed["Type"] == cloud.name
    assert {name: value for name, value in listed[field].items() if value} == stored | {key_field: "REDACTED"}

    assert mc.run(shlex.join(["ilm", "tier", "update", "it", name, *wrong]))[0] == 1
    mc.piped("ilm", "tier", "check", "it", name)
    mc.piped("ilm", "tier", "update", "it", name, *right)
    s3.put_object(Bucket=bucket, Key="large", Body=LARGE)
    set_rule(s3, bucket, Transitions=[{"Days": 0, "StorageClass": name}])
    wait_until(lambda: cloud.listed(bucket), 120)
    assert server.terminate() == 0
    assert_same(read(server.start().client(), bucket, "large"), LARGE)
    assert stored[key_field] not in server.log_path.read_text()
