"""`bucketsctl migrate` takes nothing for absent that a listing lacks, and no ETag for an MD5 that only looks like one.

No MinIO from before August 2023 can be installed here, so a relay gives today's MinIO the listings of the older ones.
"""

import hashlib
import json
import os
import re
import threading
import time
import types

import pytest

from bucketsd import run, wait_until
from other_stores import run_minio
from programs import program
from relay import Relay, error
from server_command import Server
from test_compare import compare
from test_live_migration import body_of, jobs, migrate, wait_for_job
from test_migrate import FAR, upload_in_parts
from test_migrate_disks import client_of
from test_migrate_last_writes import tag


@pytest.fixture(scope="module")
def sides(tmp_path_factory):
    """The MinIO at `random` makes up the ETags of uploads without Content-MD5."""
    with (
        run_minio(program("minio"), tmp_path_factory.mktemp("minio")) as (url, _),
        run_minio(program("minio"), tmp_path_factory.mktemp("random"), flags=["--no-compat"]) as (random, _),
        Server("data") as node,
    ):
        yield types.SimpleNamespace(url=url, random=random, node=node.start(), theirs=client_of(url), ours=node.client())


class Editing(Relay):
    """Applies `edits`, pairs of a pattern and its replacement, to listings, and denies the subresources in `denied`."""

    edits, denied = (), ()

    def respond(self, body):
        if self.query().keys() & self.denied and self.path.count("/") > 1:
            return error(403, "AccessDenied")
        status, headers, body = super().respond(body)
        if self.query().keys() & {"list-type", "versions"}:
            for pattern, replacement in self.edits:
                body = re.sub(pattern, replacement, body)
            headers["content-length"] = str(len(body))
        return status, headers, body


NO_TAGS = (rb"<UserTags>.*?</UserTags>", b"")
BEFORE_2023 = [NO_TAGS, (rb"<Internal>.*?</Internal>", b"")]


def tags_of(client, bucket, keys):
    return {key: [one["Value"] for one in client.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]] for key in keys}


@pytest.mark.parametrize("way", ["copy", "live"])
def test_tags_that_the_listing_lacks_are_kept_and_compared(sides, way):
    bucket, live = f"tags-{way}", ["--live"] if way == "live" else []
    expected = {"kept": ["private"], "added": ["private"], "removed": [], "bare": []}
    sides.theirs.create_bucket(Bucket=bucket)
    for key in expected:
        sides.theirs.put_object(Bucket=bucket, Key=key, Body=b"x", Tagging="class=private" if key in ("kept", "removed") else "")
    with Editing.before(sides.url, edits=BEFORE_2023) as url:
        migrate(sides.node, url, "--bucket", bucket, *live)
        if live:
            wait_for_job(sides.node, bucket, lambda job: job["state"] == "done")
        else:
            migrate(sides.node, url, "--bucket", bucket)
        assert tags_of(sides.ours, bucket, ["kept"]) == {"kept": ["private"]}
        tag(sides.theirs, bucket, "added", "private")
        sides.theirs.delete_object_tagging(Bucket=bucket, Key="removed")
        assert "compared 4 keys with 4 versions" in migrate(sides.node, url, "--bucket", bucket, "--finish", *live).stdout
    assert tags_of(sides.ours, bucket, expected) == expected


def test_tags_and_locks_that_the_keys_may_not_read_are_not_taken_for_absent(sides):
    sides.theirs.create_bucket(Bucket="hidden", ObjectLockEnabledForBucket=True)
    sides.theirs.put_object(Bucket="hidden", Key="kept", Body=b"x", Tagging="class=private")
    sides.theirs.put_object(Bucket="hidden", Key="added", Body=b"x", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=FAR)
    migrate(sides.node, sides.url, "--bucket", "hidden")
    tag(sides.theirs, "hidden", "added", "private")
    with Editing.before(sides.url, edits=[NO_TAGS], denied={"tagging", "retention"}) as url:
        said = migrate(sides.node, url, "--bucket", "hidden", "--finish", status=1).stderr
    assert all(text in said for text in ("hidden/kept", "hidden/added", "s3:GetObjectRetention")), said
    assert tags_of(sides.ours, "hidden", ["kept"]) == {"kept": ["private"]}


def test_untagged_objects_of_a_recent_minio_cost_one_request_together(sides):
    sides.theirs.create_bucket(Bucket="bare")
    for number in range(5):
        sides.theirs.put_object(Bucket="bare", Key=str(number), Body=b"x", Metadata={"a": "b"}, Expires=FAR, ContentEncoding="gzip")
    migrate(sides.node, sides.url, "--bucket", "bare")
    paths = []

    class Noting(Relay):
        def respond(self, body):
            paths.append(self.path)
            return super().respond(body)

    with Noting.before(sides.url) as url:
        compare(sides.node, url, "--bucket", "bare", status=0)
    assert len([path for path in paths if path.startswith("/bare/")]) == 1, paths


def test_a_name_of_metadata_that_breaks_the_listing_holds_up_nothing(sides):
    sides.theirs.create_bucket(Bucket="forms")
    for key in ("a", "b"):
        sides.theirs.put_object(Bucket="forms", Key=key, Body=b"x", Metadata={"odd": "1"}, Tagging="class=private")
    with Editing.before(sides.url, edits=[(rb"Meta-Odd>", b"Meta-Odd name>")]) as url:
        migrate(sides.node, url, "--bucket", "forms", "--finish")
    assert tags_of(sides.ours, "forms", "ab") == {"a": ["private"], "b": ["private"]}


@pytest.mark.parametrize("way", ["copy", "live"])
def test_metadata_that_changes_without_a_new_time_is_noticed(sides, way):
    bucket, live = f"types-{way}", ["--live"] if way == "live" else []
    sides.theirs.create_bucket(Bucket=bucket)
    sides.theirs.put_object(Bucket=bucket, Key="k", Body=b"x", ContentType="text/wrong")

    class FsMode(Editing):
        refuses_body = False

        def respond(self, body):
            if self.refuses_body and (self.command, self.path.split("?")[0]) == ("GET", f"/{bucket}/k") and "tagging" not in self.query():
                return error(403, "AccessDenied")
            status, headers, body = super().respond(body)
            return status, {name: value.replace("text/wrong", "text/right") for name, value in headers.items()}, body

    migrate(sides.node, sides.url, "--bucket", bucket, *live)
    if live:
        wait_for_job(sides.node, bucket, lambda job: job["state"] == "done")
    else:
        with FsMode.before(sides.url, edits=[(rb"text/wrong", b"text/right")], refuses_body=True) as url:
            assert f"{bucket}/k" in migrate(sides.node, url, "--bucket", bucket, status=1).stderr
    with FsMode.before(sides.url, edits=[(rb"text/wrong", b"text/right")]) as url:
        if live:
            assert "replaced its metadata" in migrate(sides.node, url, "--bucket", bucket, "--finish", *live, status=1).stderr
            sides.theirs.put_object(Bucket=bucket, Key="k", Body=b"x", ContentType="text/right")
        else:
            assert compare(sides.node, url, "--bucket", bucket, status=3)[1] == {f"{bucket}/k": "it has other metadata here"}
        migrate(sides.node, url, "--bucket", bucket, "--finish", *live)
    assert sides.ours.head_object(Bucket=bucket, Key="k")["ContentType"] == "text/right"


def put_without_md5(client, bucket, bodies):
    """Uploads without a checksum, so that only the ETag could confirm the bodies."""
    client.create_bucket(Bucket=bucket)

    def drop_checksums(request, **_):
        for name in [name for name in request.headers if re.search("(?i)md5|checksum", name)]:
            del request.headers[name]

    client.meta.events.register("before-sign.s3.PutObject", drop_checksums)
    for key, body in bodies.items():
        etag = client.put_object(Bucket=bucket, Key=key, Body=body)["ETag"].strip('"')
        assert len(etag) == 32 and etag != hashlib.md5(body).hexdigest()


BODIES = {"empty": b"", "small": b"small", "large": os.urandom(400_000)}


@pytest.mark.parametrize("way", ["copy", pytest.param("live", marks=pytest.mark.long)])
def test_bodies_with_random_etags_are_read_twice_and_counted(sides, way):
    bucket = f"random-{way}"
    put_without_md5(client_of(sides.random), bucket, BODIES)
    if way == "live":
        before = sides.node.metric("buckets_migrated_false_etags_total")
        for flags in ([], ["--finish"]):
            migrate(sides.node, sides.random, "--bucket", bucket, "--live", *flags)
        assert sides.node.metric("buckets_migrated_false_etags_total") == before + 2
    else:
        for flags in (["--dry-run"], ["--finish"]):
            summary = json.loads(migrate(sides.node, sides.random, "--bucket", bucket, "--json", *flags).stdout)
            assert summary["falseEtags"] == 3
        assert summary["compared"]["uncheckedBodies"] == 3
    assert {key: body_of(sides.ours, bucket, key) for key in BODIES} == BODIES


@pytest.mark.parametrize("way", ["copy", pytest.param("live", marks=pytest.mark.long)])
def test_a_body_with_a_random_etag_that_is_damaged_on_its_way_is_not_kept(sides, way):
    bucket, live, needle = f"flipped-{way}", ["--live"] if way == "live" else [], os.urandom(8)
    body = os.urandom(300_000) + needle * 8
    put_without_md5(client_of(sides.random), bucket, {"k": body})
    # The first two reads are damaged in different places.

    class Twice(Relay):
        reads = []

        def respond(self, sent):
            status, headers, answer = super().respond(sent)
            if answer.endswith(needle) and len(self.reads) < 2:
                self.reads.append(self.path)
                answer = answer[:-1] + bytes([answer[-1] ^ len(self.reads)])
            return status, headers, answer

    with Twice.before(sides.random) as url:
        migrate(sides.node, url, "--bucket", bucket, *live, status=0 if live else 1)
        migrate(sides.node, url, "--bucket", bucket, "--finish", *live)
    assert len(Twice.reads) == 2 and body_of(sides.ours, bucket, "k") == body


class Rotten(Relay):
    """Changes the same bit of each body in every read, and edits what the server says about itself."""

    edits = ()

    def respond(self, body):
        status, headers, body = super().respond(body)
        if self.path.startswith("/minio/admin/v3/info"):
            for pattern, replacement in self.edits:
                body = re.sub(pattern, replacement, body)
            headers["content-length"] = str(len(body))
        elif "inspect-data" in self.path and self.edits == FS_MODE:
            return error(400, "XMinioAdminVersionMismatch")
        return status, headers, body.replace(b"intact", b"intacu")


FS_MODE = [(rb'"Erasure"', b'"FS"')]


def test_a_rotten_body_is_told_from_a_false_etag(sides):
    """The MD5 of `intact` does not have the form of a UUID, but a random ETag does."""
    sides.theirs.create_bucket(Bucket="rotten")
    sides.theirs.put_object(Bucket="rotten", Key="k", Body=b"intact")
    put_without_md5(client_of(sides.random), "unchecked", {"k": b"intact"})
    with Rotten.before(sides.url) as url:
        for flags in (["--dry-run"], ["--finish"]):
            assert "--accept-etag-mismatch" in migrate(sides.node, url, "--bucket", "rotten", *flags, status=1).stderr
    with Rotten.before(sides.url, edits=[(rb'"version":"2025', b'"version":"2020')]) as url:
        assert json.loads(migrate(sides.node, url, "--bucket", "rotten", "--dry-run", "--json").stdout)["falseEtags"] == 1
    with Rotten.before(sides.random, edits=FS_MODE) as url:
        assert "--accept-etag-mismatch" in migrate(sides.node, url, "--bucket", "unchecked", "--finish", status=1).stderr
        assert not any(sides.ours.list_objects_v2(Bucket=bucket)["KeyCount"] for bucket in ("rotten", "unchecked"))
        said = migrate(sides.node, url, "--bucket", "unchecked", "--finish", "--accept-etag-mismatch").stdout
    assert "read 1 versions twice" in said and body_of(sides.ours, "unchecked", "k") == b"intacu"


@pytest.mark.long
def test_a_live_migration_keeps_a_rotten_body_only_on_request(sides):
    sides.theirs.create_bucket(Bucket="rotten-live")
    sides.theirs.put_object(Bucket="rotten-live", Key="k", Body=b"intact")
    live = ["--bucket", "rotten-live", "--live"]
    with Rotten.before(sides.url, edits=FS_MODE) as url:
        migrate(sides.node, url, *live)
        wait_until(lambda: "--accept-etag-mismatch" in sides.node.control("worker", "list").stdout, 60)
        assert "instead of --finish" in migrate(sides.node, url, *live, "--accept-etag-mismatch", "--finish", status=1).stderr
        for flags in ([], ["--finish"]):
            migrate(sides.node, url, *live, "--accept-etag-mismatch", *flags)
    assert body_of(sides.ours, "rotten-live", "k") == b"intacu"


@pytest.mark.long
def test_a_live_migration_neither_begins_nor_ends_while_uploads_are_open(sides):
    def begin(key):
        return {"Bucket": "busy", "Key": key, "UploadId": sides.theirs.create_multipart_upload(Bucket="busy", Key=key)["UploadId"]}

    def run_live(*flags, status=0):
        return migrate(sides.node, sides.url, "--bucket", "busy", "--live", *flags, status=status)

    sides.theirs.create_bucket(Bucket="busy")
    upload = begin("dump")
    refused = run_live(status=1)
    assert "cannot continue here: dump" in refused.stderr and "--break-open-uploads" in refused.stderr
    assert "now point" not in refused.stdout and "busy" not in jobs(sides.node)
    assert "now point" in run_live("--break-open-uploads").stdout
    assert "its migration goes on" in run_live("--finish", status=1).stderr
    part = {"PartNumber": 1, "ETag": sides.theirs.upload_part(**upload, PartNumber=1, Body=b"late")["ETag"]}
    sides.theirs.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    run_live("--finish")
    assert body_of(sides.ours, "busy", "dump") == b"late"


@pytest.mark.long
def test_the_end_of_a_live_migration_waits_for_the_uploads_of_the_mirror(sides):
    is_held, is_listed = threading.Event(), threading.Event()

    class Slow(Relay):
        def respond(self, body):
            if self.command == "PUT" and self.query().get("partNumber") == "1":
                is_held.set()
                is_listed.wait(60)
                time.sleep(7)
            elif self.command == "GET" and "uploads" in self.query() and is_held.is_set():
                is_listed.set()
            return super().respond(body)

    sides.theirs.create_bucket(Bucket="mirrored")
    live = ["--bucket", "mirrored", "--live", "--mirror"]
    with Slow.before(sides.url) as url:
        migrate(sides.node, url, *live)
        upload_in_parts(sides.ours, "mirrored", "parts")
        assert is_held.wait(60)
        migrate(sides.node, url, *live, "--finish")
    assert is_listed.is_set() and body_of(sides.theirs, "mirrored", "parts") == body_of(sides.ours, "mirrored", "parts")


@pytest.mark.long
def test_drives_with_random_etags_and_plain_files_are_freed_of_their_objects_only(tmp_path):
    with run_minio(program("minio"), tmp_path, "d{1...4}", flags=["--no-compat"]) as (url, _):
        theirs = client_of(url)
        put_without_md5(theirs, "mixed", BODIES)
        theirs.meta.events.register("before-sign.s3.UploadPart", lambda request, **_: request.headers.__delitem__("Content-MD5"))
        upload_in_parts(theirs, "mixed", "parts")
        expected = BODIES | {"parts": body_of(theirs, "mixed", "parts")}
    plain = tmp_path / "d1/mixed/2021/contract.pdf"
    orphan = tmp_path / "d2/mixed/lost/0b7c1a52-7c0e-4b6a-9d27-5e4c1b0a9f33/part.1"
    for path in (plain, orphan):
        path.parent.mkdir(parents=True)
        path.write_text("text")
    with Server("data") as node:
        environment = node.start().environment()
        line = ["bucketsctl", "migrate", "--from-disks", tmp_path / "d{1...4}", "--free-source", "--yes", "--finish"]
        done = run(*line, environment=environment)
        assert done.returncode == 1 and f"{plain}: it is a plain file" in done.stderr and "part.1" not in done.stderr, done
        assert not list(tmp_path.glob("d?/mixed/**/xl.meta")), done
        (tmp_path / "files").mkdir()
        plain.parent.rename(tmp_path / "files/2021")
        run(*line, environment=environment, check=True)
        advised = ["--from-disks", tmp_path / "files", "--into", "old-files", "--finish"]
        run("bucketsctl", "migrate", *advised, environment=environment, check=True)
        assert {key: body_of(node.client(), "mixed", key) for key in expected} == expected
        assert body_of(node.client(), "old-files", "2021/contract.pdf") == b"text"
