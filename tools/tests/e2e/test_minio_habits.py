"""What applications that were written for MinIO rely on, with the defaults of `bucketsd server`."""

import datetime
import hashlib
import itertools
import json

import httpx
import pytest

from bucketsd import wait_until
from event_stores import Mosquitto
from server_command import Server
from test_event_stores import notifying, variables
from wire import Wire

MIB = 1 << 20


@pytest.fixture(scope="module")
def shared_server():
    with Server("data") as node:
        yield node.start()


def test_listings_tell_two_writes_of_one_second_apart(s3, bucket):
    def write():
        s3.put_object(Bucket=bucket, Key="counter", Body=b"1")
        (listed,) = s3.list_objects_v2(Bucket=bucket)["Contents"]
        assert s3.list_object_versions(Bucket=bucket)["Versions"][0]["LastModified"] == listed["LastModified"]
        return listed["LastModified"]

    times = [write() for _ in range(10)]
    assert any(datetime.timedelta() < later - earlier < datetime.timedelta(seconds=1) for earlier, later in itertools.pairwise(times))
    copied = s3.copy_object(Bucket=bucket, Key="a", CopySource=f"{bucket}/counter")["CopyObjectResult"]
    assert copied["LastModified"] == s3.list_objects_v2(Bucket=bucket)["Contents"][0]["LastModified"]


@pytest.mark.parametrize(
    ("stored", "for_minio"), [("0", None), ("-1", None), ("2033-12-01T16:00:00Z", "Thu, 01 Dec 2033 16:00:00 GMT")]
)
def test_clients_of_minio_get_expires_only_as_an_http_date(server, bucket, stored, for_minio):
    with Wire(server) as wire:
        assert wire.put(bucket, "invoice", b"text", expires=stored).status == 200
        agent = {"user-agent": "MinIO (linux; amd64) minio-go/v7.0.80"}
        assert wire.get(bucket, "invoice", **agent).headers.get("expires") == for_minio
        assert wire.get(bucket, "invoice").headers["expires"] == stored


def test_a_form_without_a_type_gets_the_type_of_its_key_unless_that_runs_scripts(s3, bucket):
    unknown = "application/octet-stream"
    for key, fields, expected in [
        ("a/lease.PDF", {}, "application/pdf"),
        ("lease.pdf", {"Content-Type": "text/plain"}, "text/plain"),
        *((key, {}, unknown) for key in ("lease", "page.html", "page.xhtml", "image.svg", "feed.xml")),
    ]:
        form = s3.generate_presigned_post(bucket, key, Fields=fields, Conditions=[fields] if fields else [])
        assert httpx.post(form["url"], data=form["fields"], files={"file": b"x"}, trust_env=False).status_code == 204
        assert s3.head_object(Bucket=bucket, Key=key)["ContentType"] == expected, key


def reading(*buckets):
    resources = [f"arn:aws:s3:::{name}/*" for name in buckets]
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": resources}]}


def test_a_user_has_up_to_500_policies_and_groups(server, s3, bucket, tmp_path):
    names = [f"project-{number:03}" for number in range(501)]
    policies = {name: {"document": reading(bucket if name == names[499] else name)} for name in names}
    key = {"user": "analyst", "accessKey": "analyst", "secretKey": "analyst-secret"}
    user = {"policies": names[:500], "groups": names[:500]}
    declared = {"policies": policies, "groups": {name: {} for name in names[:500]}, "users": {"analyst": user}, "keys": [key]}
    (file := tmp_path / "declared.json").write_text(json.dumps(declared))
    server.beside("apply", file)
    s3.put_object(Bucket=bucket, Key="report")
    server.client("analyst", "analyst-secret").get_object(Bucket=bucket, Key="report")
    refused = server.control("policy", "attach", names[500], "--user", "analyst")
    assert "at most 500 attached policies" in refused.stderr


def test_a_managed_policy_can_have_20_kib(server, tmp_path):
    for count, is_accepted in [(200, True), (520, True), (530, False)]:
        (file := tmp_path / "policy.json").write_text(json.dumps(reading(*(f"bucket-{number:014}" for number in range(count)))))
        done = server.control("policy", "put", "long", file)
        assert (done.returncode == 0) == is_accepted, done
    assert "at most 20 KiB" in done.stderr


@pytest.mark.long
def test_the_url_of_an_mqtt_broker_may_have_the_password(tmp_path):
    broker = Mosquitto(tmp_path)
    keys = broker.keys("uploads")
    password = "".join(f"%{byte:02X}" for byte in keys.pop("password").encode())
    keys["broker"] = keys["broker"].replace("://", f"://{keys.pop('username')}:{password}@")
    with broker.run(), Server("data", **variables(broker, {"uploads": keys})) as node:
        notifying(node.start().client(), broker, ["uploads"]).put_object(Bucket="bucket", Key="reading")
        wait_until(lambda: broker.receive() or broker.received, tell=node.log_tail)
        assert password not in node.log() + node.beside("event", "target", "list")


@pytest.mark.long
@pytest.mark.seconds(900)
def test_a_put_and_a_copy_may_have_more_than_5_gib_and_need_no_more_memory():
    block, count = hashlib.shake_128(b"dump").digest(MIB), 5 * 1024 + 1

    with Server("data") as node, Wire(node, timeout=300) as wire:
        s3 = node.start().client()
        s3.create_bucket(Bucket="dumps")

        def put(key, blocks):
            headers = {"content-length": str(blocks * MIB)}
            answer = wire.request("PUT", f"/dumps/{key}", (), headers, itertools.repeat(block, blocks), "UNSIGNED-PAYLOAD")
            assert answer.status == 200, answer
            with open(f"/proc/{node.process.pid}/status") as status:
                return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM"))

        usual = put("small", 256)
        assert put("dump", count) < usual + 64 * MIB
        s3.copy_object(Bucket="dumps", Key="copy", CopySource="dumps/dump")
        body = s3.get_object(Bucket="dumps", Key="copy")["Body"]
        assert sum(chunk == block for chunk in body.iter_chunks(MIB)) == count
