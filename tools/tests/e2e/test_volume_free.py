"""What `volume free` and `migrate` take as proof before they remove something, and what `info` says about the rest."""

import io
import os
import shutil
import subprocess
import time
import uuid
import zlib

import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, run, wait_until
from test_migrate_disks import FREE, MIB, SETTINGS, SSE_S3, STATIC_KEY, from_disks, rot
from test_minio_volume import FOUR, attention, body, keys_on_drives, listed, minio, minio_files, node_on, volume, wait_converted
from test_modest import mounted

pytestmark = pytest.mark.long


def wait_for_info(node, text):
    return wait_until(lambda: text in (said := attention(node)) and said, 120, lambda: attention(node))


def test_without_receipts_only_the_flag_removes_what_has_no_copy(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="old", ObjectLockEnabledForBucket=True)
        ids = {key: theirs.put_object(Bucket="old", Key=key, Body=b"body")["VersionId"] for key in ("copied", "marked", "removed")}
        theirs.delete_object(Bucket="old", Key="marked")
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        node.client().delete_object(Bucket="old", Key="removed", VersionId=ids["removed"])
        wait_for_info(node, "volume is converted:")
        # Earlier releases wrote none.
        (tmp_path / "d1/.buckets.sys/minio-receipts-old").unlink()
        wait_for_info(node, "except for 1 keys or files: old/removed")
        assert "--remove-unrecorded" in volume(node, "free", status=1).stderr and keys_on_drives(tmp_path) == {"old/removed"}
        volume(node, "free", "--remove-unrecorded")
        wait_for_info(node, "volume is converted:")
        assert not keys_on_drives(tmp_path)


def test_freeing_is_not_done_before_the_conversion_has_ended(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        theirs.put_object(Bucket="docs", Key="key", Body=b"body")
    # The link makes the job fail. Once the link is gone, no file is left to free or to name.
    (link := tmp_path / "d1/docs/link").symlink_to("nowhere")
    with node_on(tmp_path) as node:
        job = wait_for_info(node.start(), "cannot read some keys").split("job resume ")[1].split(";")[0]
        wait_until(lambda: "could not be taken over" in node.beside("job", "show", job, check=False))
        link.unlink()
        said = volume(node, "free", status=1).stdout
        assert "has not ended" in said and "done" not in said and not keys_on_drives(tmp_path)
        node.beside("job", "resume", job)
        assert "done" in volume(node, "free").stdout and "being converted" not in attention(node)


def test_a_version_that_appears_after_its_key_was_taken_over_stays(tmp_path):
    meta = tmp_path / "d1/history/key/xl.meta"
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="history", ObjectLockEnabledForBucket=True)
        theirs.put_object(Bucket="history", Key="key", Body=b"first")
        with_one = meta.read_bytes()
        second = theirs.put_object(Bucket="history", Key="key", Body=b"second")["VersionId"]
    with_both = meta.read_bytes()
    meta.write_bytes(with_one)
    # The link makes the job fail, so that it goes through the keys once more.
    (link := tmp_path / "d1/history/link").symlink_to("nowhere")
    with node_on(tmp_path) as node:
        job = wait_for_info(node.start(), "cannot read some keys").split("job resume ")[1].split(";")[0]
        wait_until(lambda: "could not be taken over" in node.beside("job", "show", job, check=False))
        meta.write_bytes(with_both)
        link.unlink()
        node.beside("job", "resume", job)
        wait_converted(node)
        assert "history/key: not freed" in volume(node, "free", status=1).stderr and meta.read_bytes() == with_both
        wait_for_info(node, f"history/key (version {second}")


def test_files_of_no_object_are_named_also_after_a_restart(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        theirs.put_object(Bucket="docs", Key="folder/key", Body=bytes(MIB))
        theirs.create_multipart_upload(Bucket="docs", Key="unfinished")
    in_bucket = [tmp_path / "d1/docs" / name for name in ("plain.txt", "folder/key/note", f"lost/{uuid.uuid4()}/part.1")]
    strays = [*in_bucket, tmp_path / "d1/dump.sql"]
    for path in strays:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("text")
    with node_on(tmp_path) as node:
        wait_for_info(node.start(), "except for 5 keys or files")
        messages = volume(node, "free", status=1).stderr
        assert all(f"{path}: not freed" in messages for path in in_bucket) and not keys_on_drives(tmp_path)
        assert node.terminate() == 0
        said = wait_for_info(node.start(), "except for 5 keys or files")
        assert all(str(path) in said and path.exists() for path in strays) and "uploads that were never completed" in said


def test_objects_with_the_etags_of_other_servers_are_converted_and_freed(tmp_path):
    digits = "0123456789abcdef" * 2
    objects = {f"{size}/{etag}": os.urandom(size) for size in (0, 10, 300_000) for etag in (digits, f"{digits}-3", "0x8D4BCC2E4835CD0")}
    with minio(tmp_path, FOUR) as theirs:
        theirs.create_bucket(Bucket="replica")

        def name_etag(request, **_):
            request.headers.add_header("x-minio-source-etag", request.url.rpartition("/")[2])

        theirs.meta.events.register("before-sign.s3.PutObject", name_etag)
        for key, content in objects.items():
            theirs.put_object(Bucket="replica", Key=key, Body=content)
    with node_on(tmp_path, FOUR) as node:
        volume(node.start(), "free")
        ours = node.client(retries=3)
        assert all(body(ours, "replica", key) == content for key, content in objects.items()) and not keys_on_drives(tmp_path)
        assert all(key.endswith(ours.head_object(Bucket="replica", Key=key)["ETag"].strip('"')) for key in objects if digits in key)


def test_a_misplaced_shard_is_not_taken_for_a_foreign_etag(tmp_path):
    with minio(tmp_path, FOUR) as theirs:
        theirs.create_bucket(Bucket="docs")
        theirs.put_object(Bucket="docs", Key="key", Body=os.urandom(MIB))
    first = zlib.crc32(b"docs/key") + 1
    shards = {(first + drive) % 4: next(tmp_path.glob(f"d{drive + 1}/docs/key/*/part.1")) for drive in range(4)}
    shutil.copy(shards[3], shards[2])
    for shard in (0, 3):
        rot(shards[shard], 1000)
    with node_on(tmp_path, FOUR) as node:
        assert "does not match its ETag" in volume(node.start(), "free", status=1).stderr
        assert all(path.exists() for path in shards.values())


def test_compressed_bodies_fit_although_one_is_larger_than_the_volume():
    # The start alone would not be worth compressing.
    log = os.urandom(200_000) + b"the request was served, status 200\n" * (9 * MIB)
    with mounted("tmpfs", "size=1g") as place:
        with minio(place, **SETTINGS | {"MINIO_STORAGE_CLASS_STANDARD": ""}) as theirs:
            theirs.create_bucket(Bucket="logs")
            theirs.put_object(Bucket="logs", Key="large.txt", Body=log)
            theirs.put_object(Bucket="logs", Key="sealed.txt", Body=log[:MIB], **SSE_S3)
            theirs.put_object(Bucket="logs", Key="random.txt", Body=log[:20_000])
        resize(place, 300 * MIB)
        with node_on(place, MINIO_KMS_SECRET_KEY=STATIC_KEY) as node:
            volume(node.start(), "free")
            ours = node.client(retries=3)
            assert not keys_on_drives(place) and body(ours, "logs", "random.txt") == log[:20_000]
            for key in ("large.txt", "sealed.txt"):
                assert body(ours, "logs", key, Range="bytes=100000-899999") == log[100_000:900_000]


def resize(place, size):
    subprocess.run(["mount", "-o", f"remount,size={size}", place], check=True)


def test_nothing_is_freed_until_the_rest_will_fit():
    with mounted("tmpfs", "size=1g") as place:
        with minio(place) as theirs:
            theirs.create_bucket(Bucket="full")
            for key, size in (("small", MIB), ("large", 250 * MIB)):
                theirs.put_object(Bucket="full", Key=key, Body=bytes(size))
        resize(place, 520 * MIB)
        before = minio_files(place)
        with node_on(place) as node:
            wait_for_info(node.start(), "lack of space")
            assert "the rest would not fit" in volume(node, "free", status=1).stderr and minio_files(place) == before
            node.client(retries=3).delete_object(Bucket="full", Key="large")
            volume(node, "free")
            assert not keys_on_drives(place) and body(node.client(), "full", "small") == bytes(MIB)


def test_migrate_neither_deletes_nor_replaces_what_was_moved_or_renamed(tmp_path):
    keys = tmp_path / "source.toml"
    keys.touch(0o600)
    keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        theirs.put_object(Bucket="docs", Key="moved", Body=b"only copy")
    with node_on(tmp_path, "other") as node:
        ours = node.start().client(retries=3)
        from_disks(tmp_path, node, *FREE, patterns=["d1"])
        with minio(tmp_path) as theirs:

            def migrate():
                arguments = [theirs.meta.endpoint_url, "--source-credentials", keys, "--delete"]
                return run("bucketsctl", "migrate", *arguments, environment=node.environment())

            for key in ("deleted", "draft"):
                theirs.put_object(Bucket="docs", Key=key, Body=b"body")
            assert migrate().returncode == 0
            ours.rename_object(Bucket="docs", Key="renamed", RenameSource="draft")
            for key in ("deleted", "draft"):
                theirs.delete_object(Bucket="docs", Key=key)
            assert migrate().returncode == 0 and listed(ours, "docs") == ["moved", "renamed"]
            theirs.put_object(Bucket="docs", Key="moved", Body=b"another object")
            assert "may be the only copy" in migrate().stderr and body(ours, "docs", "moved") == b"only copy"


def migrate_with_delete(theirs, node, folder, *flags):
    """Returns the keys that it has named."""
    keys = folder / "source.toml"
    keys.touch(0o600)
    keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
    arguments = [theirs.meta.endpoint_url, "--source-credentials", keys, "--delete", *flags]
    # It repeats a failed request for a minute.
    done = run("bucketsctl", "migrate", *arguments, environment=node.environment(), timeout=180)
    named = sorted(line.split(": ")[1] for line in done.stderr.splitlines())
    assert done.returncode == bool(named), done
    return named


def test_migrate_keeps_earlier_copies_whose_originals_were_freed(tmp_path):
    buckets, large = ("plain", "versioned"), os.urandom(9 * MIB)
    with node_on(tmp_path, "other") as node:
        ours = node.start().client(retries=3)
        with minio(tmp_path) as theirs:
            for bucket in buckets:
                theirs.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "versioned")
                theirs.put_object(Bucket=bucket, Key="small", Body=b"only copy")
                theirs.upload_fileobj(io.BytesIO(large), bucket, "large", {"Tagging": "keep=yes"})
            assert migrate_with_delete(theirs, node, tmp_path) == []
        from_disks(tmp_path, node, *FREE, patterns=["d1"])
        assert not keys_on_drives(tmp_path)
        with minio(tmp_path) as theirs:
            for bucket in buckets:
                theirs.put_object(Bucket=bucket, Key="deleted", Body=b"body")
            migrate_with_delete(theirs, node, tmp_path)
            for bucket in buckets:
                theirs.delete_object(Bucket=bucket, Key="deleted")
            assert migrate_with_delete(theirs, node, tmp_path) == ["versioned/large", "versioned/small"]
            for bucket in buckets:
                assert listed(ours, bucket) == ["large", "small"] and body(ours, bucket, "large") == large
                assert ours.get_object_tagging(Bucket=bucket, Key="large")["TagSet"] == [{"Key": "keep", "Value": "yes"}]
            assert migrate_with_delete(theirs, node, tmp_path, "--delete-unrecorded") == []
            assert [listed(ours, bucket) for bucket in buckets] == [["large", "small"], []]


@pytest.mark.seconds(400)
def test_migrate_destroys_nothing_for_a_source_on_an_empty_damaged_or_outdated_drive(tmp_path):
    with node_on(tmp_path, "other") as node:
        ours = node.start().client(retries=3)
        with minio(tmp_path, "outdated") as theirs:
            theirs.create_bucket(Bucket="docs")
            theirs.put_object(Bucket="docs", Key="report", Body=b"older")
        with minio(tmp_path) as theirs:
            theirs.create_bucket(Bucket="docs")
            theirs.put_object(Bucket="docs", Key="report", Body=b"newer")
            assert migrate_with_delete(theirs, node, tmp_path) == []
        # Times are compared in whole seconds.
        time.sleep(1)
        with minio(tmp_path, "unmounted") as theirs:
            theirs.create_bucket(Bucket="docs")
            assert migrate_with_delete(theirs, node, tmp_path, "--replace-source") == ["docs/report"]
        with minio(tmp_path, "outdated") as theirs:
            assert migrate_with_delete(theirs, node, tmp_path, "--replace-source") == ["docs/report"]
        assert body(ours, "docs", "report") == b"newer"

        with minio(tmp_path) as theirs:
            theirs.put_object(Bucket="docs", Key="second", Body=b"body")
            assert migrate_with_delete(theirs, node, tmp_path, "--replace-source") == []
        (tmp_path / "d1/docs/second/xl.meta").write_bytes(b"damaged")
        with minio(tmp_path) as theirs:
            assert migrate_with_delete(theirs, node, tmp_path) == ["docs/second"]
        for key in ("report", "second"):
            shutil.rmtree(tmp_path / "d1/docs" / key)
        with minio(tmp_path) as theirs:
            assert migrate_with_delete(theirs, node, tmp_path) == ["docs/report", "docs/second"]
        assert listed(ours, "docs") == ["report", "second"]


def test_migrate_keeps_a_copy_of_an_earlier_release_whose_original_is_gone(tmp_path):
    header = "x-buckets-migrated-from"
    with node_on(tmp_path, "other") as node, minio(tmp_path) as theirs:
        ours = node.start().client(retries=3)
        theirs.create_bucket(Bucket="docs")
        for key in ("old", "stays"):
            theirs.put_object(Bucket="docs", Key=key, Body=b"body")
        assert migrate_with_delete(theirs, node, tmp_path) == []
        name = ours.head_object(Bucket="docs", Key="old")["ResponseMetadata"]["HTTPHeaders"][header].replace("/copied/", "/")
        ours.meta.events.register("before-sign.s3.PutObject", lambda request, **_: request.headers.add_header(header, name))
        ours.put_object(Bucket="docs", Key="old", Body=b"body")
        assert migrate_with_delete(theirs, node, tmp_path) == []
        theirs.delete_object(Bucket="docs", Key="old")
        assert migrate_with_delete(theirs, node, tmp_path) == ["docs/old"] and listed(ours, "docs") == ["old", "stays"]
        assert migrate_with_delete(theirs, node, tmp_path, "--delete-unrecorded") == [] and listed(ours, "docs") == ["stays"]
