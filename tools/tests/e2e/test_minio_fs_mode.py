"""`bucketsctl migrate --from-disks` copies a volume in MinIO's FS mode, and only reads the volume. fs_mode.py builds the volumes."""

import base64
import json
import os

import boto3
import pytest

from bucketsd import ACCESS_KEY, run
from checksums import checksum
from errors import refused
from fs_mode import convert, empty_volume, put, write
from guide_pages import steps_of
from operator_shell import Shell
from other_stores import run_minio
from programs import program
from server_command import Server
from test_migrate_disks import MIB, SETTINGS, SSE_S3, STATIC_KEY, client_of, mc, put_parts, shown, text
from test_plain_files import NAMES, migrate, objects_of, state_of

COMPRESSED = {"X-Minio-Internal-compression": "klauspost/compress/s2", "X-Minio-Internal-actual-size": "5000"}
SEALED = {"X-Minio-Internal-Server-Side-Encryption-S3-Sealed-Key": "a2V5", "X-Minio-Internal-Server-Side-Encryption-Iv": "aXY="}
SSE_C = {"X-Minio-Internal-Server-Side-Encryption-Sealed-Key": "a2V5", "X-Minio-Internal-Server-Side-Encryption-Iv": "aXY="}


@pytest.fixture
def node():
    with Server("data") as server:
        yield server.start()


def test_a_volume_that_a_node_refuses_is_copied_as_the_refusal_advises(node, tmp_path):
    volume = empty_volume(tmp_path / "my volume")
    objects = {name: name.encode() for name in [*NAMES, "fs.json", "policy", ".buckets.sys/backup"]} | {"empty": b""}
    for key, data in objects.items():
        put(volume, f"photos/{key}", data, {"content-type": "text/x-own", "X-Amz-Meta-Owner": "ann", "X-Amz-Tagging": "kind=pet"})
    put(volume, "photos/no-md5", b"no md5", {"etag": "0" * 32 + "-1", "content-encoding": "gzip"})
    (volume / "photos/empty-folder").mkdir()
    (volume / "unused").mkdir()
    write(volume / "dropped/by/hand.txt", b"by hand")
    write(volume / "README", b"in no bucket")
    # Until May 2020, each setting had its own file.
    statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::dropped/*"]}
    write(volume / ".minio.sys/buckets/dropped/policy.json", json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode())
    before = state_of(volume)

    freeing = run("bucketsctl", "migrate", "--from-disks", volume, "--free-source", "--yes", environment=node.environment())
    assert freeing.returncode == 1 and "leave out --free-source" in freeing.stderr
    with Server(str(volume)) as on_volume:
        refusal = on_volume.refusal()
        on_volume.variables["BUCKETS_MINIO_VOLUME"] = "on"
        assert on_volume.refusal() == refusal and '"Volumes in FS mode" in docs/reference/minio-volume.md' in refusal
    assert "README: left out" in Shell(node).follow(refusal, "bucketsctl migrate")

    s3 = node.client()
    expected = {"photos": objects | {"no-md5": b"no md5", "empty-folder/": b""}, "unused": {}, "dropped": {"by/hand.txt": b"by hand"}}
    assert {bucket["Name"]: objects_of(s3, bucket["Name"]) for bucket in s3.list_buckets()["Buckets"]} == expected
    head = s3.head_object(Bucket="photos", Key="a")
    assert (head["ContentType"], head["Metadata"]) == ("text/x-own", {"owner": "ann"})
    assert s3.get_object_tagging(Bucket="photos", Key="a")["TagSet"] == [{"Key": "kind", "Value": "pet"}]
    assert s3.head_object(Bucket="photos", Key="no-md5")["ContentEncoding"] == "gzip"
    head = s3.head_object(Bucket="dropped", Key="by/hand.txt")
    assert (head["ContentType"], list(head["Metadata"])) == ("text/plain", ["mtime"])
    assert "dropped/*" in s3.get_bucket_policy(Bucket="dropped")["Policy"]
    with refused(404, "NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket="photos")
    assert state_of(volume) == before


def test_each_object_that_cannot_be_decoded_is_named_and_not_copied(node, tmp_path):
    volume = empty_volume(tmp_path / "volume")
    marks = {"compressed": COMPRESSED, "sealed": SEALED, "of-client": SSE_C, "rotten": {"etag": "0" * 32}, "damaged": {}, "emptied": {}}
    marks["unknown"] = COMPRESSED | {"X-Minio-Internal-compression": "other"}
    for key, meta in (marks | {"good": {}}).items():
        put(volume, f"photos/{key}", bytes(100), meta)
    put(volume, "photos/short", b"short", {"etag": "0" * 32 + "-1"}, [{"number": 1, "size": 6, "actualSize": 6}])
    write(volume / ".minio.sys/buckets/photos/damaged/fs.json", b'{"version":"1.0.2","meta":{')
    write(volume / ".minio.sys/buckets/photos/emptied/fs.json", b"")
    write(tmp_path / "outside/secret", b"secret")
    (volume / "photos/link").symlink_to(tmp_path / "outside/secret")
    (volume / "linked").symlink_to(tmp_path / "outside")
    for bucket in ("unmounted", "missing"):
        put(volume, f"{bucket}/key", b"key", {})
        (volume / bucket / "key").unlink()
    (volume / "missing").rmdir()

    _, messages = migrate(node, volume, "--finish", status=1)
    reasons = {"compressed": "compressed", "sealed": "MINIO_KMS_SECRET_KEY", "of-client": "SSE-C", "rotten": "checksum", "link": "link"}
    reasons |= {"damaged": "fs.json is damaged", "emptied": "fs.json is damaged", "unknown": "compressed", "short": "size"}
    assert all(f"photos/{key}" in messages for key in reasons), messages
    assert "link" in messages["linked"] and "is empty" in messages["unmounted"] and "is missing" in messages["missing"]
    _, messages = migrate(node, volume, "--bucket", "photos", status=1)
    assert all(why in messages[f"photos/{key}"] for key, why in reasons.items()), messages
    assert objects_of(node.client(), "photos") == {"good": bytes(100)}


def s2_stream(data):
    """One frame that stores `data` without compressing it."""
    crc = int.from_bytes(base64.b64decode(checksum("CRC32C", data)))
    masked = ((crc >> 15 | crc << 17) + 0xA282EAD8) % 2**32
    return b"\xff\x06\0\0S2sTwO\x01" + (len(data) + 4).to_bytes(3, "little") + masked.to_bytes(4, "little") + data


def test_a_compressed_file_is_checked_without_its_etag_and_never_becomes_the_object(node, tmp_path):
    volume, data = empty_volume(tmp_path / "volume"), b"12345" * 1000
    # Until February 2021, the ETag was the MD5 of the stream.
    put(volume, "logs/old", s2_stream(data), COMPRESSED)
    put(volume, "logs/rotten", s2_stream(data)[:-1] + b"!", COMPRESSED)
    for name in ("undescribed", "by-hand.s2"):
        write(volume / "logs" / name, s2_stream(data))
    write(volume / "logs/sealed", b"\x20\0\x09\0" + bytes(12 + 10 + 16))
    summary, messages = migrate(node, volume, status=1)
    assert summary["falseEtags"] == 1 and set(messages) == {"logs/rotten", "logs/undescribed", "logs/sealed"}, messages
    assert objects_of(node.client(), "logs") == {"old": data, "by-hand.s2": s2_stream(data)}


def test_metadata_that_has_changed_alone_is_copied(node, tmp_path):
    volume = empty_volume(tmp_path / "volume")
    before = {"content-type": "text/old", "X-Amz-Meta-Owner": "ann", "X-Amz-Meta-Odd name": "1"}
    for key in ("typed", "disowned", "same"):
        put(volume, f"docs/{key}", b"x", before)
    migrate(node, volume)
    for key, old, new in (("typed", "text/old", "text/new"), ("disowned", "X-Amz-Meta-Owner", "other")):
        described = volume / f".minio.sys/buckets/docs/{key}/fs.json"
        described.write_text(described.read_text().replace(old, new))
    assert migrate(node, volume, "--finish")[0]["versions"] == 2
    heads = [node.client().head_object(Bucket="docs", Key=key) for key in ("typed", "disowned")]
    assert [(head["ContentType"], head["Metadata"]) for head in heads] == [("text/new", {"owner": "ann"}), ("text/old", {})]


def test_a_bucket_with_capitals_is_copied_under_another_name(node, tmp_path):
    volume = empty_volume(tmp_path / "volume")
    for bucket, resource in (("Scans", "Scans/*"), ("Wild", "Wi*"), ("other", "other/*")):
        put(volume, f"{bucket}/2020/letter.pdf", bucket.encode(), {"content-type": "text/x-own"})
        statement = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": [f"arn:aws:s3:::{resource}"]}
        write(volume / f".minio.sys/buckets/{bucket}/policy.json", json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode())
    assert "--bucket Scans --into NAME" in migrate(node, volume, status=1)[1]["Scans"]
    for flags in (["Scans", "--into", "other"], ["Gone", "--into", "scans"], ["Scans,Wild", "--into", "scans"]):
        assert migrate(node, volume, "--bucket", *flags, status=1)[0] is None
    migrate(node, volume, "--bucket", "Scans", "--into", "scans", "--finish")
    assert "policy is left out" in migrate(node, volume, "--bucket", "Wild", "--into", "wild", status=1)[1]["wild"]
    migrate(node, volume, "--bucket", "other", "--finish")
    run("bucketsctl", "compare", "--from-disks", volume, "--bucket", "Scans", "--into", "scans", environment=node.environment(), check=True)
    s3 = node.client()
    assert objects_of(s3, "scans") == {"2020/letter.pdf": b"Scans"} and "scans/*" in s3.get_bucket_policy(Bucket="scans")["Policy"]
    assert s3.head_object(Bucket="scans", Key="2020/letter.pdf")["ContentType"] == "text/x-own"


@pytest.mark.long
def test_the_command_of_the_page_copies_what_minio_showed(node, tmp_path):
    settings = {name: value for name, value in SETTINGS.items() if "STORAGE_CLASS" not in name}
    with run_minio(program("minio"), tmp_path, "drive", **settings) as (url, _):
        theirs = client_of(url)
        theirs.create_bucket(Bucket="bodies")
        for key, body, more in [
            ("small", b"hello", {"Tagging": "a=b c", "Metadata": {"x": "y z"}, "CacheControl": "no-cache"}),
            ("compressed.txt", text(2 * MIB + 1), {}),
            ("sealed/plain", os.urandom(200_000), SSE_S3),
            ("sealed/compressed.txt", text(100_000), SSE_S3),
            ("sealed/kms", b"kms", {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "static"}),
        ]:
            theirs.put_object(Bucket="bodies", Key=key, Body=body, **more)
        put_parts(theirs, "bodies", "parts", [os.urandom(5 * MIB + 1), b"end"])
        put_parts(theirs, "bodies", "sealed/parts.txt", [text(5 * MIB), text(70_000)], **SSE_S3)
        theirs.put_bucket_tagging(Bucket="bodies", Tagging={"TagSet": [{"Key": "team", "Value": "a"}]})
        users = ["admin user add m alice alice-secret", "admin policy attach m readonly --user alice"]
        mc(url, tmp_path, *users, "ilm rule add --expire-days 300 m/bodies")
        expected = shown(theirs, "bodies")
    volume = convert(tmp_path / "drive", tmp_path / "volume")
    before = state_of(volume)

    (step,) = [step for step in steps_of("reference/minio-volume") if step.heading == "Volumes in FS mode"]
    Shell(node, MINIO_KMS_SECRET_KEY=STATIC_KEY, MINIO_ROOT_USER=ACCESS_KEY).run(step.commands.replace("/data", str(volume)))

    node.kill()
    s3 = node.start().client(retries=3)
    assert shown(s3, "bodies") == expected
    assert s3.get_bucket_tagging(Bucket="bodies")["TagSet"] == [{"Key": "team", "Value": "a"}]
    assert s3.get_bucket_lifecycle_configuration(Bucket="bodies")["Rules"][0]["Expiration"]["Days"] == 300
    keys = {"aws_access_key_id": "alice", "aws_secret_access_key": "alice-secret"}
    alice = boto3.client("s3", endpoint_url=node.endpoint, region_name="us-east-1", **keys)
    assert alice.get_object(Bucket="bodies", Key="small")["Body"].read() == b"hello"
    with refused(403, "AccessDenied"):
        alice.put_object(Bucket="bodies", Key="small", Body=b"")
    assert state_of(volume) == before
