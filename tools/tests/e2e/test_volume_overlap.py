"""MinIO runs on its volume beside a node, or after it. The node notices, and keeps the writes of both."""

import os
import shutil
import time

import pytest

from bucketsd import wait_until
from errors import refused
from other_stores import run_minio
from programs import program
from test_migrate_disks import MIB, client_of, mc
from test_minio_volume import FOUR, ONE, attention, body, keys_on_drives, listed, minio, node_on, stop_minio, volume, wait_converted
from test_volume_free import wait_for_info

pytestmark = pytest.mark.long


def put(client, bucket, **objects):
    for key, content in objects.items():
        client.put_object(Bucket=bucket, Key=key, Body=content)


def contents(client, bucket):
    return {key: body(client, bucket, key) for key in listed(client, bucket)}


@pytest.mark.parametrize("is_killed", [False, True], ids=["running", "killed"])
def test_the_first_start_waits_until_an_unseen_minio_is_gone(tmp_path, is_killed):
    # Under another name, its process is as hidden as in another container.
    hidden = shutil.copy(program("minio"), tmp_path / "hidden")
    with node_on(tmp_path) as node:
        with run_minio(str(hidden), tmp_path, ONE) as (url, pid):
            theirs = client_of(url)
            theirs.create_bucket(Bucket="docs")
            if not is_killed:
                node.spawn()
                wait_until(lambda: put(theirs, "docs", late=b"") or "waits until you stop it" in node.log(), 60, node.log_tail)
                assert not list(tmp_path.glob("d1/.buckets*"))
            put(theirs, "docs", late=b"late")
            if not is_killed:
                stop_minio(pid)
        if is_killed:
            node.spawn()
        node.wait_ready(120)
        assert contents(node.client(retries=3), "docs") == {"late": b"late"} and "drives are watched" in node.log()


@pytest.mark.parametrize("pattern", [ONE, FOUR], ids=["one", "four"])
def test_the_conversion_begins_anew_if_clients_have_only_read(tmp_path, pattern):
    with minio(tmp_path, pattern) as theirs:
        theirs.create_bucket(Bucket="docs")
        put(theirs, "docs", early=b"early", gone=b"gone")
    with node_on(tmp_path, pattern, MINIO_DEFAULT_BUCKETS="declared") as node:
        wait_converted(node.start())
        assert body(node.client(retries=3), "docs", "gone") == b"gone"
        with minio(tmp_path, pattern) as theirs:
            put(theirs, "docs", late=b"late")
            theirs.delete_object(Bucket="docs", Key="gone")
            wait_until(lambda: "MinIO has run beside this node" in attention(node))
        node.kill()
        assert contents(node.start().client(retries=3), "docs") == {"early": b"early", "late": b"late"}
        wait_until(lambda: ".buckets.sys-former-" in attention(node))


@pytest.mark.parametrize("change", ["user", "free", "new minio", "hidden files"])
def test_the_conversion_does_not_begin_anew_after_any_change(tmp_path, change):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        put(theirs, "docs", early=b"early")
    system = tmp_path / "d1/.minio.sys"
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        if change == "user":
            mc(node.endpoint, tmp_path, "admin user add m alice alice-secret")
        elif change == "free":
            volume(node, "free")
        node.kill()
        if change in ("new minio", "hidden files"):
            system.rename(tmp_path / "hidden")
            shutil.rmtree(tmp_path / "d1/docs")
        if change == "hidden files":
            put(node.start().client(retries=3), "docs", ours=b"ours")
            (tmp_path / "hidden").rename(system)
            node.kill()
        with minio(tmp_path):
            pass
        assert "BUCKETS_MINIO_VOLUME=merge" in node.refusal()


@pytest.mark.parametrize("is_converted", [True, False], ids=["converted", "paused"])
def test_a_merge_keeps_the_writes_of_both(tmp_path, is_converted):
    old, new = os.urandom(MIB), os.urandom(MIB)
    buckets = ("plain", "versioned")
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="plain")
        theirs.create_bucket(Bucket="versioned", ObjectLockEnabledForBucket=True)
        for bucket in buckets:
            put(theirs, bucket, tagged=old, replaced=old, deleted=old, both=old)
        put(theirs, "versioned", marked=old)
    # An object from the second of the import may be one of a client.
    time.sleep(1)
    with node_on(tmp_path) as node:
        ours = node.start().client(retries=3)
        if is_converted:
            wait_converted(node)
        else:
            node.beside("job", "pause")
        ours.create_bucket(Bucket="taken")
        for bucket in buckets:
            put(ours, bucket, ours=b"ours", both=b"ours")
            ours.delete_object(Bucket=bucket, Key="deleted")
        with minio(tmp_path) as theirs:
            theirs.create_bucket(Bucket="fresh")
            theirs.create_bucket(Bucket="taken")
            for bucket in (*buckets, "fresh", "taken"):
                put(theirs, bucket, theirs=new, replaced=new, both=new)
            theirs.delete_object(Bucket="versioned", Key="marked")
            theirs.put_object_tagging(Bucket="plain", Key="tagged", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
            mc(theirs.meta.endpoint_url, tmp_path, "admin user add m late late-secret")
        node.kill()
        assert "BUCKETS_MINIO_VOLUME=merge" in node.refusal()
        node.variables["BUCKETS_MINIO_VOLUME"] = "merge"
        node.spawn()
        wait_until(lambda: "merging MinIO's later writes" in node.log(), 60, node.log_tail)
        node.kill()
        said = attention(node.start(120))
        for bucket in buckets:
            assert contents(ours, bucket) == {"tagged": old, "replaced": new, "both": b"ours", "ours": b"ours", "theirs": new}
        assert len(ours.list_object_versions(Bucket="versioned", Prefix="replaced")["Versions"]) == 2
        assert body(ours, "fresh", "theirs") == new and listed(ours, "taken") == []
        assert [name for name in ("plain/both", "versioned/both", "plain/tagged", "bucket taken", "users/late") if name not in said] == []

        ours.delete_object(Bucket="plain", Key="theirs")
        node.beside("job", "resume")
        wait_converted(node)
        volume(node, "free", status=1)
        assert node.terminate() == 0
        with minio(tmp_path) as theirs:
            assert body(theirs, "plain", "both") == body(theirs, "versioned", "both") == new
            put(theirs, "fresh", again=b"again")
        node.start(120)
        assert body(ours, "fresh", "again") == b"again"
        with refused(404):
            body(ours, "plain", "theirs")


@pytest.mark.parametrize("has_records", [True, False], ids=["records", "earlier release"])
def test_merge_and_free_neither_destroy_nor_expose_anything(tmp_path, has_records):
    tags = [{"Key": "a", "Value": "b"}]
    with minio(tmp_path) as theirs:
        for bucket in ("docs", "again", "history"):
            theirs.create_bucket(Bucket=bucket)
        put(theirs, "docs", draft=b"only copy", tagged=b"")
        put(theirs, "history", key=b"first")
    time.sleep(1)
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        ours = node.client(retries=3)
        ours.rename_object(Bucket="docs", Key="final", RenameSource="draft")
        ours.delete_bucket(Bucket="again")
        time.sleep(1)
        ours.create_bucket(Bucket="again")
        node.kill()
        if not has_records:
            for name in ("minio-history.json", "minio-receipts-docs"):
                (tmp_path / "d1/.buckets.sys" / name).unlink()
        with minio(tmp_path) as theirs:
            put(theirs, "docs", final=b"theirs", late=b"late")
            put(theirs, "again", private=b"")
            theirs.put_object_tagging(Bucket="docs", Key="tagged", Tagging={"TagSet": tags})
            theirs.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Enabled"})
            theirs.delete_object(Bucket="history", Key="key")
        node.variables["BUCKETS_MINIO_VOLUME"] = "merge"
        said = attention(node.start(120))
        assert contents(ours, "docs") == {"final": b"only copy", "late": b"late", "tagged": b""}
        assert contents(ours, "history") == {"key": b"first"} and listed(ours, "again") == []
        assert all(f"{name}: " in said for name in ("docs/final", "history/key", "bucket again")), said
        assert "docs/tagged: not freed" in volume(node, "free", status=1).stderr
        volume(node, "free", "--remove-unrecorded", status=1)
        assert keys_on_drives(tmp_path) == {"docs/final", "docs/late", "again/private", "history/key"}


def test_a_merge_takes_over_the_new_keys_that_the_conversion_has_passed(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
    # The link stops the job at the end of the keys.
    (tmp_path / "d1/docs/link").symlink_to("nowhere")
    with node_on(tmp_path) as node:
        ours = node.start().client(retries=3)
        put(ours, "docs", ours=b"ours")
        job = wait_for_info(node, "cannot read some keys").split("job resume ")[1].split(";")[0]
        wait_until(lambda: "could not be taken over" in node.beside("job", "show", job, check=False))
        node.kill()
        with minio(tmp_path) as theirs:
            put(theirs, "docs", late=b"late")
        node.variables["BUCKETS_MINIO_VOLUME"] = "merge"
        volume(node.start(120), "abandon", "--bucket", "docs")
        assert contents(ours, "docs") == {"late": b"late", "ours": b"ours"}
