"""`bucketsctl migrate` takes nothing for absent that a listing lacks, and no ETag for an MD5 that only looks like one.

No MinIO from before August 2023 can be installed here, so a relay gives today's MinIO the listings of the older ones.
"""

import hashlib
import json
import os
import re
import types

import pytest

from bucketsd import run
from other_stores import run_minio
from programs import program
from relay import Relay, error
from server_command import Server
from test_compare import compare
from test_live_migration import body_of, migrate, wait_for_job
from test_migrate import FAR, upload_in_parts
from test_migrate_disks import client_of
from test_migrate_last_writes import tag


@pytest.fixture(scope="module")
def sides(tmp_path_factory):
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio")) as (url, _), Server("data") as node:
        yield types.SimpleNamespace(url=url, node=node.start(), theirs=client_of(url), ours=node.client())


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


@pytest.mark.parametrize("way", ["copy", "live"])
def test_bodies_with_random_etags_are_read_twice_and_counted(sides, way):
    bucket = f"random-{way}"
    put_without_md5(client_of(sides.url), bucket, BODIES)
    if way == "live":
        before = sides.node.metric("buckets_migrated_false_etags_total")
        for flags in ([], ["--finish"]):
            migrate(sides.node, sides.url, "--bucket", bucket, "--live", *flags)
        assert sides.node.metric("buckets_migrated_false_etags_total") == before + 2
    else:
        for flags in (["--dry-run"], ["--finish"]):
            summary = json.loads(migrate(sides.node, sides.url, "--bucket", bucket, "--json", *flags).stdout)
            assert summary["falseEtags"] == 3
        assert summary["compared"]["uncheckedBodies"] == 3
    assert {key: body_of(sides.ours, bucket, key) for key in BODIES} == BODIES


@pytest.mark.parametrize("way", ["copy", "live"])
def test_a_body_with_a_random_etag_that_is_damaged_on_its_way_is_not_kept(sides, way):
    bucket, live, needle = f"flipped-{way}", ["--live"] if way == "live" else [], os.urandom(8)
    body = os.urandom(300_000) + needle * 8
    put_without_md5(client_of(sides.url), bucket, {"k": body})
    # The first two reads are damaged in different places.

    class Twice(Relay):
        reads = []

        def respond(self, sent):
            status, headers, answer = super().respond(sent)
            if answer.endswith(needle) and len(self.reads) < 2:
                self.reads.append(self.path)
                answer = answer[:-1] + bytes([answer[-1] ^ len(self.reads)])
            return status, headers, answer

    with Twice.before(sides.url) as url:
        migrate(sides.node, url, "--bucket", bucket, *live, status=0 if live else 1)
        migrate(sides.node, url, "--bucket", bucket, "--finish", *live)
    assert len(Twice.reads) == 2 and body_of(sides.ours, bucket, "k") == body


def test_open_uploads_are_named_before_the_switch(sides):
    sides.theirs.create_bucket(Bucket="busy")
    sides.theirs.create_multipart_upload(Bucket="busy", Key="dump")
    begun = migrate(sides.node, sides.url, "--bucket", "busy", "--live", "--paused")
    assert "are open at the source, and cannot continue here: dump" in begun.stderr
    assert begun.stdout.index("multipart uploads") < begun.stdout.index("now point the applications")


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
