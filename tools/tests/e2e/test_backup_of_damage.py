"""`bucketsctl backup` and `backup restore` with a deployment whose only copy is damaged."""

import json

import pytest

from bodies import KIB, MIB, body
from bucketsd import wait_until
from damage import flip
from errors import refused
from generations import Backup, assert_same, in_days, new_server, running, seen, upload
from only_copy import exchange, signed
from test_replication_targets import versioned

CHUNKS = ".buckets.sys/space/*.space"
TABLES = ".buckets.sys/groups/*/*.tbl"


def damage(node, pattern, *needles):
    """Restarts the node with one flipped bit wherever its files have these bytes."""
    node.terminate()
    for needle in needles:
        flips = 0
        for path in (node.directory / "data").glob(pattern):
            content, at = path.read_bytes(), -1
            with path.open("r+b") as file:
                while (at := content.find(needle, at + 1)) >= 0:
                    file.seek(at)
                    file.write(bytes([content[at] ^ 1]))
                    flips += 1
        assert flips > 0, needles.index(needle)
    node.spawn().wait_ready()


def read(node, bucket, key, **more):
    return node.client().get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def readable_keys(node, keys):
    s3, found = node.client(), set()
    for key in keys:
        try:
            s3.get_object(Bucket="photos", Key=key)["Body"].read()
            found.add(key)
        except s3.exceptions.ClientError:
            pass
    return found


def test_a_backup_goes_on_behind_damaged_metadata_and_revives_nothing(tmp_path):
    backup, mark = Backup(tmp_path), "a header that only one row has"
    keys = [f"{number:04}" for number in range(1200)]
    with running(new_server(), new_server()) as (old, new):
        versioned("photos", old)
        list(exchange(old, [signed(old, "PUT", f"/photos/{key}") for key in keys]))
        # The newest version of this key is damaged, and its older version is intact.
        old.client().put_object(Bucket="photos", Key="0100", Metadata={"mark": mark})
        damage(old, TABLES, mark.encode())
        served = readable_keys(old, keys)
        assert "0100" not in served and len(served) > 1000

        done = backup.run(old, "--init", "--json", status=4)
        assert "missing: photos/0100" in done.stderr
        backup.restore(new, "--generation", json.loads(done.stdout)["generation"]["id"], status=4)
        pages = new.client().get_paginator("list_objects_v2").paginate(Bucket="photos")
        assert {entry["Key"] for page in pages for entry in page["Contents"]} == served


@pytest.mark.long
@pytest.mark.parametrize("damaged", ["source", "photos"])
def test_a_backup_goes_on_behind_damaged_metadata_of_a_fork(tmp_path, damaged):
    backup, mark = Backup(tmp_path), "a header that only one row has"
    keys = [f"{number:04}" for number in range(1200)]
    with running(new_server(), new_server()) as (old, new):
        s3 = old.client()
        s3.create_bucket(Bucket="source")
        list(exchange(old, [signed(old, "PUT", f"/source/{key}") for key in keys]))
        s3.put_object(Bucket="source", Key="0100", Metadata={"mark": mark} if damaged == "source" else {})
        old.beside("bucket", "fork", "source", "photos")
        list(exchange(old, [signed(old, "PUT", f"/photos/{key}", data=b"own") for key in keys[1::2]]))
        list(exchange(old, [signed(old, "DELETE", f"/photos/{key}") for key in keys[6::12]]))
        # The fork still sees this key of its source.
        s3.delete_object(Bucket="source", Key="1100")
        if damaged == "photos":
            s3.put_object(Bucket="photos", Key="0100", Metadata={"mark": mark})
        damage(old, TABLES, mark.encode())
        served = readable_keys(old, keys)
        assert "0100" not in served and len(served) > 400

        done = backup.run(old, "--init", "--json", status=4)
        backup.restore(new, "--generation", json.loads(done.stdout)["generation"]["id"], status=4)
        pages = new.client().get_paginator("list_objects_v2").paginate(Bucket="photos")
        sizes = {entry["Key"]: entry["Size"] for page in pages for entry in page["Contents"]}
        assert sizes == {key: 3 * (int(key) % 2) for key in served}


def test_a_damaged_body_stays_in_whole_generations_when_its_key_changes(tmp_path):
    backup = Backup(tmp_path)
    bodies = {key: body(2 * MIB, key) for key in ("replaced", "deleted", "renamed")}
    with running(new_server(), new_server()) as (old, new):
        versioned("photos", old)
        s3 = old.client()
        s3.create_bucket(Bucket="plain")
        ids = {key: s3.put_object(Bucket="photos", Key=key, Body=bodies[key])["VersionId"] for key in ("replaced", "deleted")}
        s3.put_object(Bucket="plain", Key="renamed", Body=bodies["renamed"])
        backup.make(old, "--init")
        damage(old, CHUNKS, *(data[5000:5032] for data in bodies.values()))
        s3 = old.client()
        s3.put_object(Bucket="photos", Key="replaced", Body=b"new")
        s3.delete_object(Bucket="photos", Key="deleted")
        s3.rename_object(Bucket="plain", Key="new name", RenameSource="renamed")

        assert backup.run(old).stderr.count("taken from an earlier generation") == 3
        assert backup.make(old)["bytesRead"] == 0
        backup.restore(new)
        assert read(new, "plain", "new name") == bodies["renamed"]
        for key, version in ids.items():
            assert read(new, "photos", key, VersionId=version) == bodies[key]


def test_a_restore_mends_unreadable_versions_in_place(tmp_path):
    backup = Backup(tmp_path)
    bodies = {
        key: body(size, key) for key, size in [("locked", 300 * KIB), ("small", 130 * KIB), ("original", 2 * MIB), ("renamed", 2 * MIB)]
    }
    with running(new_server()) as (node,):
        s3 = node.client()
        s3.create_bucket(Bucket="ledger", ObjectLockEnabledForBucket=True)
        s3.create_bucket(Bucket="plain")
        s3.put_object(
            Bucket="ledger", Key="locked", Body=bodies["locked"], ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=in_days(5)
        )
        for key in ("small", "original", "renamed"):
            s3.put_object(Bucket="plain", Key=key, Body=bodies[key], Tagging="a=b")
        s3.rename_object(Bucket="plain", Key="new name", RenameSource="renamed")
        s3.put_object(Bucket="plain", Key="intact", Body=body(MIB, "intact"))
        upload(s3, "plain", "parts", [5 * MIB, 100 * KIB])
        backup.make(node, "--init")
        # The backup lacks this copy, which borrows the bytes of its original.
        s3.copy_object(Bucket="ledger", Key="copy", CopySource="plain/original")
        expected = seen(node)
        damage(node, CHUNKS, *(data[5000:5032] for data in [*bodies.values(), body(100 * KIB, "parts 2")]))
        with refused(503):
            read(node, "ledger", "locked")

        for bucket, mended in [("ledger", 1), ("plain", 4), ("plain", 0)]:
            assert json.loads(backup.restore(node, "--only", bucket, "--json").stdout)["mended"] == mended
        node.kill()
        node.spawn().wait_ready()
        assert_same(seen(node), expected)
        node.control("verify", check=True)


def test_one_restore_mends_several_places_and_brings_back_nothing_else(tmp_path):
    backup = Backup(tmp_path)
    bodies = {bucket: body(MIB, bucket) for bucket in ("photos", "videos")}
    with running(new_server()) as (node,):
        s3 = node.client()
        for bucket, data in bodies.items():
            s3.create_bucket(Bucket=bucket)
            s3.put_object(Bucket=bucket, Key="cat", Body=data)
        s3.put_object(Bucket="photos", Key="deleted", Body=b"deleted on purpose")
        backup.make(node, "--init")
        s3.delete_object(Bucket="photos", Key="deleted")
        damage(node, CHUNKS, *(data[5000:5032] for data in bodies.values()))

        refusal = backup.restore(node, "--only", "photos/cat", "--only", "sounds", status=1).stderr
        assert "has no bucket sounds" in refusal and "mended" not in refusal
        assert "would repair photos/cat" in backup.restore(node, "--only", "photos/cat", "--dry-run").stdout
        done = backup.restore(node, "--only", "photos/cat", "--only", "photos/later", "--only", "videos/cat", "--json", status=4)
        assert "no object in the key or folder photos/later" in done.stderr and json.loads(done.stdout)["mended"] == 2
        assert {bucket: read(node, bucket, "cat") for bucket in bodies} == bodies
        with refused(404):
            read(node, "photos", "deleted")


def test_a_restore_mends_joined_appends_and_keeps_the_readable_parts(tmp_path):
    backup, node = Backup(tmp_path), new_server()
    node.arguments += ["--pack-after", "1s"]
    with running(node):
        s3 = node.client()
        s3.create_bucket(Bucket="plain")
        upload(s3, "plain", "log", [5 * MIB, MIB], ChecksumAlgorithm="SHA256")
        pieces = [body(20 * KIB, number) for number in range(6)]
        for number, piece in enumerate(pieces):
            s3.put_object(Bucket="plain", Key="log", Body=piece, WriteOffsetBytes=6 * MIB + number * len(piece))
        joint = pieces[2][-16:] + pieces[3][:16]
        wait_until(lambda: any(joint in path.read_bytes() for path in (node.directory / "data").glob(CHUNKS)))
        backup.make(node, "--init")
        expected = seen(node)
        damage(node, CHUNKS, pieces[3][5000:5032], body(MIB, "log 2")[5000:5032])
        with refused(503):
            read(node, "plain", "log", Range=f"bytes={6 * MIB + 60 * KIB}-")

        assert json.loads(backup.restore(node, "--only", "plain", "--json").stdout)["mended"] == 1
        assert_same(seen(node), expected)


def test_a_restore_mends_bodies_with_sse_kms_if_their_bytes_can_be_proven(tmp_path):
    backup = Backup(tmp_path)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": in_days(5)}
    bodies = {key: body(300 * KIB, key) for key in ("free", "locked")}
    with running(new_server(), new_server()) as (old, new):
        old.client().create_bucket(Bucket="ledger", ObjectLockEnabledForBucket=True)
        for key, more in [("free", {}), ("locked", lock)]:
            old.client().put_object(Bucket="ledger", Key=key, Body=bodies[key], ServerSideEncryption="aws:kms", **more)
        backup.make(old, "--init")
        backup.restore(new)
        for node in (old, new):
            node.terminate()
            flip(node.directory / "data", seed=1, share=0.5, only=lambda path: path.suffix == ".space")
            node.spawn().wait_ready()

        assert json.loads(backup.restore(old, "--only", "ledger", "--json").stdout)["mended"] == 2
        assert {key: read(old, "ledger", key) for key in bodies} == bodies
        # The restored versions have new data keys, so their ETags prove nothing. A checksum alone is not enough under a lock.
        told = backup.restore(new, "--only", "ledger", status=1).stderr
        assert "mended: ledger/free" in told and "ledger/locked" in told and "nothing proves these bytes" in told
        assert read(new, "ledger", "free") == bodies["free"]


@pytest.mark.long
def test_a_restore_mends_packed_encrypted_and_compressed_bodies(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        s3 = node.client()
        s3.create_bucket(Bucket="plain")
        node.beside("bucket", "compression", "plain", "on", "--suffix", ".log")
        small = {f"small/{number}": body(7 * KIB, number) for number in range(2000)}
        list(exchange(node, [signed(node, "PUT", f"/plain/{key}", data=data) for key, data in small.items()]))
        bodies = {"AES256": body(3 * MIB, "sealed"), "text.log": body(3 * MIB, "text").hex().encode()}
        for key, data in bodies.items():
            s3.put_object(Bucket="plain", Key=key, Body=data, **({"ServerSideEncryption": key} if key == "AES256" else {}))
        upload(s3, "plain", "sealed parts", [5 * MIB, 200 * KIB], ServerSideEncryption="AES256")
        bodies["sealed parts"] = read(node, "plain", "sealed parts")
        wait_until(lambda: node.metric("buckets_bodies_packed_total") > 100)
        backup.make(node, "--init")
        node.terminate()
        flip(node.directory / "data", seed=1, share=0.02, only=lambda path: path.suffix == ".space")
        node.spawn().wait_ready()

        told = backup.restore(node, "--only", "plain").stderr
        for key in ("small/", "AES256", "text.log", "sealed parts"):
            assert f"mended: plain/{key}" in told
        answers = exchange(node, [signed(node, "GET", f"/plain/{key}") for key in small])
        assert {path.removeprefix("/plain/"): data for path, _, data in answers} == small
        for key, data in bodies.items():
            assert read(node, "plain", key) == data, key
