"""`bucketsctl migrate` takes nothing for absent that a listing lacks.

No MinIO from before August 2023 can be installed here, so a relay gives today's MinIO the listings of the older ones.
"""

import re
import types

import pytest

from other_stores import run_minio
from programs import program
from relay import Relay, error
from server_command import Server
from test_compare import compare
from test_live_migration import migrate, wait_for_job
from test_migrate import FAR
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
        migrate(sides.node, url, "--bucket", bucket, "--finish", *live)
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
