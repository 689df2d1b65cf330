"""What `bucketsctl backup` copies, and what `bucketsctl backup restore` brings back."""

import json
import os
import random
import threading
import time

import pytest

from bodies import KIB, MIB, body
from bucketsd import wait_until
from damage import BLOCK, written_blocks
from deployment import Deployment
from errors import refused
from generations import Backup, assert_same, fill, in_days, new_server, running, seen
from only_copy import exchange, signed
from test_tiers import Tier, new_remote

SEED = os.environ.get("BUCKETS_BACKUP_SEED", "1")


def read(s3, bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def keys_of(s3, bucket):
    return [entry["Key"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket) for entry in page.get("Contents", [])]


def kill_at(process, seconds):
    time.sleep(seconds)
    process.kill()
    process.communicate()


def test_everything_comes_back_after_killed_runs(tmp_path):
    backup, draw = Backup(tmp_path), random.Random(SEED)
    with running(new_server()) as (old,):
        backup.make(old, "--init")
        tenant = fill(old)
        for _ in range(3):
            kill_at(backup.spawn(old), draw.uniform(0.5, 2.5))
        backup.make(old)
        # Neither changes a body.
        old.client().put_object_tagging(Bucket="plain", Key="parts", Tagging={"TagSet": [{"Key": "later", "Value": "yes"}]})
        old.client().put_object_retention(Bucket="locked", Key="strict", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": in_days(50)})
        last = backup.make(old)
        assert last["bytesRead"] == 0 and last["bytesWritten"] < 100 * KIB
        expected = [seen(old), seen(old, *tenant)]
        assert [expected[0]["site", key, "null"]["anonymous"] for key in ("draft", "page")] == [403, 200]
        assert old.info()["lastBackup"]["generation"] == last["generation"]["id"][:8]
        assert abs(old.metric("buckets_backup_timestamp_seconds") - last["generation"]["unixMs"] / 1000) < 1
        assert "backup: the last whole one is" in old.control("info").stdout

    with running(new_server()) as (new,):
        kill_at(backup.spawn(new, command=["restore"]), draw.uniform(1, 3))
        backup.restore(new)
        assert_same(seen(new), expected[0])
        assert_same(seen(new, *tenant), expected[1])
        assert "not finished" not in new.control("info").stdout and new.info()["lastBackup"] is None
        new.control("verify", check=True)
        strict = new.client().head_object(Bucket="locked", Key="strict")["VersionId"]
        with refused(400):
            new.client().delete_object(Bucket="locked", Key="strict", VersionId=strict, BypassGovernanceRetention=True)

    assert "no damage" in backup.check()
    backup.restic("check", "--read-data")
    backup.restic("restore", "latest", "--tag", "whole", "--target", tmp_path / "files")
    assert (tmp_path / "files/objects/plain/sizes/3145728").read_bytes() == body(3 * MIB, 3 * MIB)
    lines = [json.loads(line) for file in (tmp_path / "files/versions").rglob("*.jsonl") for line in file.read_text().splitlines()]
    assert len(lines) == last["generation"]["versions"]
    assert all((tmp_path / "files" / line["file"]).stat().st_size == line["size"] for line in lines if "file" in line)
    assert not any(b"only in the fork" in file.read_bytes() for file in backup.target.rglob("*") if file.is_file())


def test_the_day_before_is_restored_after_all_was_deleted_and_backed_up(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        s3 = node.client()
        for bucket in ("photos", "gone"):
            s3.create_bucket(Bucket=bucket)
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        rule = {"ID": "old", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 9}}
        s3.put_bucket_lifecycle_configuration(Bucket="gone", LifecycleConfiguration={"Rules": [rule]})
        for number, key in enumerate(["cat", "cat", "2025/dog", "2025/fox"]):
            s3.put_object(Bucket="photos", Key=key, Body=body(1000, number))
        s3.put_object(Bucket="gone", Key="letter", Body=body(500 * KIB, "letter"))
        expected = seen(node)
        good = backup.make(node, "--init")["generation"]["id"][:8]

        for version in s3.list_object_versions(Bucket="photos")["Versions"]:
            s3.delete_object(Bucket="photos", Key=version["Key"], VersionId=version["VersionId"])
        s3.delete_object(Bucket="gone", Key="letter")
        s3.delete_bucket(Bucket="gone")
        assert [backup.make(node)["generation"]["versions"] for _ in range(2)] == [0, 0]

        for place in ("photos/2025/", "gone"):
            assert f"repeat with --generation {good}" in backup.restore(node, "--only", place, status=1).stderr
        assert "--generation" not in backup.restore(node, "--only", "photos/2052/", status=1).stderr
        backup.restore(node, "--generation", good, "--only", "photos/2025/")
        assert keys_of(s3, "photos") == ["2025/dog", "2025/fox"]
        for bucket in ("photos", "gone", "gone"):
            assert "lifecycle" not in backup.restore(node, "--generation", good, "--only", bucket).stderr
        assert_same(seen(node), expected)
        assert "it has made this backup" in backup.restore(node, "--generation", good, status=1).stderr


def test_a_restore_into_a_bucket_in_use_changes_hides_and_publishes_nothing(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        s3 = node.client()
        for bucket in ("plain", "versions"):
            s3.create_bucket(Bucket=bucket)
        s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
        for key in ("replaced", "tagged", "deleted"):
            s3.put_object(Bucket="plain", Key=key, Body=b"old")
        ids = [s3.put_object(Bucket="versions", Key="anew", Body=b"old")["VersionId"] for _ in range(3)]
        backup.make(node, "--init")
        s3.put_object(Bucket="plain", Key="replaced", Body=b"new")
        s3.put_object_tagging(Bucket="plain", Key="tagged", Tagging={"TagSet": [{"Key": "private", "Value": "yes"}]})
        s3.delete_object(Bucket="plain", Key="deleted")
        for version in ids:
            s3.delete_object(Bucket="versions", Key="anew", VersionId=version)
        s3.put_object(Bucket="versions", Key="anew", Body=b"new")
        s3.delete_public_access_block(Bucket="plain")
        everybody = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::plain/*"}
        s3.put_bucket_policy(Bucket="plain", Policy=json.dumps({"Version": "2012-10-17", "Statement": [everybody]}))

        refusal = backup.restore(node, "--only", "plain", status=1).stderr
        assert "policy" in refusal and "--force" in refusal and node.ask("/plain/deleted")[0] == 404
        assert "plain/replaced" in backup.restore(node, "--only", "plain", "--force", status=3).stderr
        assert [read(s3, "plain", key) for key in ("replaced", "deleted")] == [b"new", b"old"]
        assert s3.get_object_tagging(Bucket="plain", Key="tagged")["TagSet"] and s3.get_bucket_policy(Bucket="plain")
        backup.restore(node, "--only", "versions", status=3)
        assert read(s3, "versions", "anew") == b"new"


def test_a_restored_delete_marker_does_not_delete_an_object_again(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        s3 = node.client()
        s3.create_bucket(Bucket="photos")
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="photos", Key="cat", Body=b"cat")
        marker = s3.delete_object(Bucket="photos", Key="cat")["VersionId"]
        backup.make(node, "--init")
        s3.delete_object(Bucket="photos", Key="cat", VersionId=marker)
        done = backup.restore(node, "--only", "photos", "--replace")
        assert f"left out: photos/cat, delete marker {marker}" in done.stderr
        assert "delete markers that are left out: 1" in done.stdout and "not restored" not in done.stdout + done.stderr
        assert read(s3, "photos", "cat") == b"cat"


def test_what_cannot_be_copied_is_named_and_revives_no_older_version(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server()) as (old, new):
        s3 = old.client()
        s3.create_bucket(Bucket="photos")
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        for key in ("cat", "dog"):
            s3.put_object(Bucket="photos", Key=key, Body=b"plain")
        s3.put_object(Bucket="photos", Key="cat", Body=b"secret", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        old.beside("snapshot", "create", "photos", "monday")
        named = backup.run(old, "--init", status=3).stderr
        assert "photos/cat" in named and "SSE-C" in named and "snapshots of the bucket photos" in named
        assert old.info()["lastBackup"]["leftOut"] == 1
        assert backup.restore(new, status=4).stderr.count("not restored: photos/cat") == 2
        assert keys_of(new.client(), "photos") == ["dog"]


def test_only_root_reads_and_restores_objects(tmp_path):
    with running(new_server()) as (node,):
        node.client().create_bucket(Bucket="photos")
        for creation in [("user", "add", "admin", "--policy", "consoleAdmin"), ("account", "add", "tenant")]:
            keys = json.loads(node.beside(*creation, "--json"))
            other = type("Keys", (), {"access_key": keys["accessKey"], "secret_key": keys["secretKey"]})
            routes = {"GET": ["buckets", "versions", "body", "newest", "renames"], "PUT": ["version"], "POST": ["bucket", "last"]}
            requests = [signed(other, method, f"/buckets/admin/v1/backup/{name}") for method, names in routes.items() for name in names]
            assert {status for _, status, _ in exchange(node, requests)} == {403}
        assert [status for _, status, _ in exchange(node, [signed(node, "GET", "/buckets/admin/v1/backup/buckets")])] == [200]


def test_keys_that_clients_keep_replacing_are_in_the_generation(tmp_path):
    backup, keys, stop = Backup(tmp_path), [f"hot/{number}" for number in range(8)], threading.Event()
    with running(new_server(), new_server()) as (old, new):
        s3 = old.client()
        s3.create_bucket(Bucket="busy")

        def write(turn):
            requests = [signed(old, "PUT", f"/busy/{key}", data=body(100 + turn % 50, turn)) for key in keys]
            requests += [signed(old, "PUT", f"/busy/short/{turn}"), signed(old, "DELETE", f"/busy/short/{turn - 1}")]
            assert all(status < 300 for _, status, _ in exchange(old, requests))

        def keep_writing():
            for turn in range(1, 100_000):
                if stop.is_set():
                    return
                write(turn)

        write(0)
        writer = threading.Thread(target=keep_writing)
        writer.start()
        try:
            assert backup.make(old, "--init")["generation"]["state"] == "whole"
        finally:
            stop.set()
            writer.join()
        backup.restore(new)
        assert set(keys) <= set(keys_of(new.client(), "busy"))


def test_generations_go_by_age_and_only_after_a_whole_run(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server()) as (node, other):
        foreign = backup.make(other, "--init")["generation"]["id"]
        s3 = node.client()
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="first", Body=body(4 * MIB, "first"))
        backup.make(node)
        s3.delete_object(Bucket="photos", Key="first")
        second = backup.make(node)["generation"]["id"]
        time.sleep(1)

        # A body that cannot be read.
        lost = body(MIB, "lost")
        s3.put_object(Bucket="photos", Key="lost", Body=lost)
        node.terminate()
        for path in (node.directory / "data/.buckets.sys").rglob("*"):
            with open(path, "r+b") if path.is_file() else open(os.devnull, "r+b") as file:
                for offset in written_blocks(path) if path.is_file() else []:
                    if lost[5000:5032] in os.pread(file.fileno(), BLOCK, offset):
                        os.pwrite(file.fileno(), bytes(BLOCK), offset)
        node.start()
        assert "missing: photos/lost" in backup.run(node, "--keep", "1s", status=4).stderr
        assert [one["state"] for one in backup.generations()] == ["whole", "whole", "whole", "incomplete"]
        assert node.info()["lastBackup"]["generation"] == second[:8]

        s3.delete_object(Bucket="photos", Key="lost")
        assert backup.make(node, "--keep", "1s")["removedGenerations"] == 1
        assert [one["id"] for one in backup.generations()][:2] == [foreign, second]
        assert sum(file.stat().st_size for file in backup.target.rglob("*") if file.is_file()) < MIB
        assert "several deployments" in backup.restore(other, status=1).stderr


def test_a_shorter_keep_first_says_which_generations_go(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        backup.make(node, "--init")
        backup.make(node)
        assert "removes" not in backup.run(node).stderr
        time.sleep(1.1)
        done = backup.run(node, "--keep", "1s")
        assert "at its end, this run removes 2 generations, from 20" in done.stderr
        assert len(backup.generations()) == 2
    backup.restic("check", "--read-data")


@pytest.mark.long
@pytest.mark.seconds(900)
def test_a_huge_folder_is_continued_after_a_kill_and_restored_on_three_nodes(tmp_path):
    backup, count = Backup(tmp_path), 40_000
    with running(new_server()) as (old,):
        old.client().create_bucket(Bucket="flat")
        requests = (signed(old, "PUT", f"/flat/{number:06}", data=b"%1000d" % number) for number in range(count))
        assert all(status == 200 for _, status, _ in exchange(old, requests))
        process = backup.spawn(old, "--init")
        wait_until(lambda: len(list(backup.target.glob("snapshots/*"))) >= 2, 120)
        kill_at(process, 0)
        assert backup.generations() == [] and 0 < backup.make(old)["bytesRead"] < count * 1000
        old.client().put_object(Bucket="flat", Key="020000 new", Body=body(MIB, "new"))
        again = backup.make(old)
        assert again["bytesRead"] == MIB and again["bytesWritten"] < 3 * MIB
    backup.restic("check", "--read-data")
    with Deployment(nodes=3, disks=1, ec="2+1").format() as deployment:
        deployment.start()
        first, _, third = deployment.nodes
        backup.restore(first)
        assert len(keys_of(third.client(), "flat")) == count + 1 and read(third.client(), "flat", "039999") == b"%1000d" % 39999
        assert backup.make(third)["generation"]["versions"] == count + 1


@pytest.mark.long
def test_a_body_in_a_tier_is_restored_without_that_tier(tmp_path):
    backup = Backup(tmp_path)
    with running(new_remote(), new_server(), new_server()) as (remote, old, new):
        tier = Tier(old, remote).add()
        tier.put("cold", body(MIB, "cold"))
        backup.make(old, "--init")
        remote.kill()
        backup.restore(new, "--take-over")
        assert read(new.client(), tier.bucket, "cold") == body(MIB, "cold")
