"""`bucketsctl backup` and `backup restore` with a deployment whose only copy is damaged."""

import json

from bodies import KIB, body
from generations import Backup, new_server, running
from only_copy import exchange, signed
from test_replication_targets import versioned

CHUNKS = ".buckets.sys/space/*.space"
TABLES = ".buckets.sys/groups/*/*.tbl"


def damage(node, pattern, *needles):
    """Restarts the node with one flipped bit wherever its files have these bytes."""
    node.stop()
    for needle in needles:
        flips = 0
        for path in (node.directory / "data").glob(pattern):
            content, at = path.read_bytes(), -1
            with path.open("r+b") as file:
                while (at := content.find(needle, at + 1)) >= 0:
                    file.seek(at)
                    file.write(bytes([content[at] ^ 1]))
                    flips += 1
        assert flips > 0
    node.spawn().wait_ready()


def read(node, bucket, key, **more):
    return node.client().get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def readable_keys(node, keys):
    s3, found = node.client(), set()
    for key in keys:
        try:
            s3.head_object(Bucket="photos", Key=key)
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


def test_a_damaged_body_stays_in_whole_generations_when_its_key_changes(tmp_path):
    backup = Backup(tmp_path)
    bodies = {key: body(300 * KIB, key) for key in ("replaced", "deleted", "renamed")}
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
