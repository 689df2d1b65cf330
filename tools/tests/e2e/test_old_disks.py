"""Disks that the releases of each format level have written keep opening. old_disks.py makes them."""

import contextlib
import http.server
import json
import queue
import re
import shutil
import threading

import pytest

import old_disks
from bucketsd import scratch, wait_until
from errors import refused

pytestmark = pytest.mark.without_server

ARCHIVES = sorted(old_disks.ARCHIVES.glob("level*.tar.xz"), key=lambda archive: (len(archive.name), archive.name))
ROUNDS = ("packed", "tables", "log")
# Older disks are raised to this level when they are opened.
RAISED_LEVEL = 11
RELEASED_LEVEL = 12
NEWEST_LEVEL = 13
# From this level on, people from an identity provider can create lasting keys, unless a setting forbids that.
LEVEL_OF_LASTING_KEYS = 10


@contextlib.contextmanager
def opened(archive):
    """A node that is not started yet, what the archive says, and a queue with the buckets of the notifications that arrive."""
    notified = queue.Queue()

    class Hook(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            for record in json.loads(self.rfile.read(int(self.headers["content-length"]))).get("Records", []):
                notified.put(record["s3"]["bucket"]["name"])
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Hook) as hook, old_disks.node(scratch("old"), hook.server_port) as server:
        threading.Thread(target=hook.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server, old_disks.unpack(archive, server.directory), notified
        finally:
            hook.shutdown()


LINKS_STATEMENT = {"Effect": "Allow", "Action": ["buckets:CreateLink"], "Resource": ["*"]}


def assert_contains(found, expected, path=""):
    """Later builds may answer with more fields."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for name, value in expected.items():
            assert name in found, f"{path}/{name}"
            assert_contains(found[name], value, f"{path}/{name}")
    elif isinstance(expected, list) and isinstance(found, list):
        # The built-in policy `consoleAdmin` is not stored, and has this statement from level 12 on.
        if LINKS_STATEMENT not in expected:
            found = [one for one in found if one != LINKS_STATEMENT]
        assert len(found) == len(expected), path
        for number, (one, value) in enumerate(zip(found, expected, strict=True)):
            assert_contains(one, value, f"{path}/{number}")
    else:
        assert found == expected, path


def stored_levels(server):
    """The levels in the topology files of a node's disks."""
    return {int(re.search(r'"level": *(\d+)|$', (disk / ".buckets.sys/topology.json").read_text())[1] or 1) for disk in server.disks}


def are_lasting_keys_allowed(server):
    return json.loads(server.control("key", "sso", "status", "--json", check=True).stdout)["isAllowed"]


def check_verdict(server, versions):
    found = json.loads(server.control("verify", "--json", check=True).stdout)
    # Packs count as versions, too.
    assert found["verdict"] == "safe" and found["versions"] >= versions and found["chunks"] > 0, found


def write_more(s3, name):
    """Continues what the old build has begun. Returns the new bodies by key."""
    bucket, bodies = f"{name}-objects", {}
    for begun in s3.list_multipart_uploads(Bucket=bucket)["Uploads"]:
        where = {"Bucket": bucket, "Key": begun["Key"], "UploadId": begun["UploadId"]}
        (part,) = s3.list_parts(**where)["Parts"]
        s3.complete_multipart_upload(**where, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
        bodies[begun["Key"]] = old_disks.body(part["Size"], begun["Key"] + "1")
    for key, size in (("appended/plain", 9000), ("appended/sse-s3", 200)):
        s3.put_object(Bucket=bucket, Key=key, Body=b"more", WriteOffsetBytes=3 * size)
        bodies[key] = 3 * old_disks.body(size, key) + b"more"
    for key, size in (("renamed/plain", 1_100_000), ("renamed/sse-kms", 100)):
        s3.rename_object(Bucket=bucket, Key=f"{key}-again", RenameSource=key)
        bodies[f"{key}-again"] = old_disks.body(size, "draft")
    s3.put_object(Bucket=bucket, Key="new", Body=b"new", ServerSideEncryption="AES256")
    return bodies | {"new": b"new"}


def check_upgrade(archive):
    with opened(archive) as (server, written, notified):
        s3 = server.start().client()
        buckets = written["answers"]["buckets"]
        assert_contains(old_disks.read_all(server), written["answers"])
        assert sorted({notified.get(timeout=60) for _ in ROUNDS}) == sorted(f"{name}-settings" for name in ROUNDS)
        listings = [bucket["listing"] for bucket in buckets.values()]
        versions = sum(len(listing.get("Versions", [])) + len(listing.get("DeleteMarkers", [])) for listing in listings)
        assert versions > 80
        check_verdict(server, versions)
        for name in ROUNDS:
            user, key = server.client(*written["users"][name]), "inline/sse-s3"
            assert user.get_object(Bucket=f"{name}-objects", Key=key)["Body"].read() == old_disks.body(300, key)
            with refused(403, "AccessDenied"):
                user.get_object(Bucket=f"{name}-objects", Key="empty")
            assert server.ask(f"/{name}-settings/public") == (200, "for everybody")
            for locked in buckets[f"{name}-locked"]["listing"]["Versions"]:
                with refused(403, "AccessDenied"):
                    s3.delete_object(Bucket=f"{name}-locked", Key=locked["Key"], VersionId=locked["VersionId"])
        bodies = {name: write_more(s3, name) for name in ROUNDS}

        info, level = server.info(), max(written["level"], RAISED_LEVEL)
        assert (info["level"], info["canFinishUpgrade"]) == (level, level < NEWEST_LEVEL)
        wait_until(lambda: stored_levels(server) == {level})
        assert are_lasting_keys_allowed(server) == (written["level"] >= LEVEL_OF_LASTING_KEYS)
        server.control("upgrade", "finish", "--yes", check=True)
        server.control("master-key", "replace-deployment-key", "--yes", check=True)
        assert server.terminate() == 0
        s3 = server.start().client()
        info = server.info()
        assert info["level"] == NEWEST_LEVEL and not info["canFinishUpgrade"]
        assert are_lasting_keys_allowed(server) == (written["level"] >= LEVEL_OF_LASTING_KEYS)
        for name in ROUNDS:
            for key, body in bodies[name].items():
                assert s3.get_object(Bucket=f"{name}-objects", Key=key)["Body"].read() == body, (name, key)
            was = buckets[f"{name}-objects"]["versions"]
            unchanged = {key: version for key, version in was.items() if not key.startswith(("appended/", "renamed/"))}
            assert_contains(old_disks.as_json(old_disks.read_bucket(s3, f"{name}-objects"))["versions"], unchanged)
        check_verdict(server, versions + 3 * len(ROUNDS))
        assert " ERROR " not in server.log(), server.log_tail()


def test_each_earlier_level_has_an_archive(server):
    """The newest level gets its archive when it is released."""
    assert server.info()["level"] == NEWEST_LEVEL
    names = [f"level{level}.tar.xz" for level in range(1, RELEASED_LEVEL + 1)]
    assert [archive.name for archive in ARCHIVES] in (names, names[:-1])


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name)
def test_old_disks_are_read_written_and_upgraded(archive):
    check_upgrade(archive)


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name)
def test_old_parity_replaces_a_lost_disk(archive):
    with opened(archive) as (server, written, _):
        shutil.rmtree(server.disks[0])
        s3 = server.start().client()
        for name in ROUNDS:
            found = old_disks.as_json(old_disks.read_bucket(s3, f"{name}-objects"))
            assert_contains(found, written["answers"]["buckets"][f"{name}-objects"])
