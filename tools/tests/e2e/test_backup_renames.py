"""A generation has the objects that clients rename while the backup runs."""

import json

import pytest

from generations import Backup, new_server, running
from relay import Relay

VERSIONS, NEWEST, RENAMES = (f"/buckets/admin/v1/backup/{name}" for name in ("versions", "newest", "renames"))


def contents(node):
    s3 = node.client()
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket="files").get("Contents", [])]
    return {key: s3.get_object(Bucket="files", Key=key)["Body"].read().decode() for key in keys}


@pytest.fixture
def live():
    with running(new_server()) as (node,):
        node.client().create_bucket(Bucket="files")
        yield node


def fill(node, *keys):
    for key in keys:
        node.client().put_object(Bucket="files", Key=key, Body=key.encode())


def back_up(node, backup, meddle, status=0):
    """Calls `meddle` with the path of each request, between the server's answer and its arrival."""

    class Meddling(Relay):
        def respond(self, body):
            answer = super().respond(body)
            meddle(self.path.split("?")[0])
            return answer

    with Meddling.before(node.endpoint) as endpoint:
        return backup.run(node, "--json", "--init", "--endpoint", endpoint, status=status)


def test_renamed_objects_are_stored_under_their_new_keys(live, tmp_path):
    s3, backup = live.client(), Backup(tmp_path)
    fill(live, "folder/kept", "replaced", "z/moved", "z/newer", "z/onto a folder", "z/wandering")
    renames = {
        VERSIONS: {"z/moved": "a/moved", "z/newer": "replaced", "z/onto a folder": "folder", "z/wandering": "a/first"},
        NEWEST: {"a/first": "a/second"},
    }

    def meddle(path):
        for old, new in renames.pop(path, {}).items():
            s3.rename_object(Bucket="files", Key=new, RenameSource=old.replace(" ", "%20"))

    generation = json.loads(back_up(live, backup, meddle).stdout)["generation"]
    assert (renames, generation["state"], generation["versions"]) == ({}, "whole", 5)
    with running(new_server()) as (new,):
        backup.restore(new)
        assert contents(new) == contents(live)
    assert "no damage" in backup.check()
    backup.restic("check", "--read-data")


def test_an_object_that_a_rename_has_overwritten_after_its_copy_is_replaced(live, tmp_path):
    s3, backup, polls = live.client(), Backup(tmp_path), []
    fill(live, "log", "log.1", "other")

    class Rotating(Relay):
        def respond(self, body):
            polls.extend([self.path] if self.path.startswith(RENAMES) else [])
            # The first poll precedes the listing, and the second one follows the last body.
            if self.path.startswith(RENAMES) and len(polls) == 2:
                s3.rename_object(Bucket="files", Key="log.2", RenameSource="log.1")
                s3.rename_object(Bucket="files", Key="log.1", RenameSource="log")
            return super().respond(body)

    with Rotating.before(live.endpoint) as endpoint:
        assert backup.make(live, "--init", "--endpoint", endpoint)["generation"]["versions"] == 4
    with running(new_server()) as (new,):
        backup.restore(new)
        assert contents(new) == {"log": "log", "log.1": "log", "log.2": "log.1", "other": "other"}


def test_a_generation_is_not_whole_if_an_object_is_never_caught(live, tmp_path):
    s3, names = live.client(), ["0"]
    fill(live, "0")

    def meddle(path):
        if path in (VERSIONS, RENAMES):
            names.append(str(len(names)))
            s3.rename_object(Bucket="files", Key=names[-1], RenameSource=names[-2])

    assert "clients keep renaming" in back_up(live, Backup(tmp_path), meddle, status=4).stderr
