"""MinIO does not list `a/b` beside an object `a`. `migrate --finish` copies such keys, and `bucketsctl compare` names them."""

import contextlib
import json
import os
import shutil

import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, run, wait_until
from other_stores import run_minio
from programs import program
from server_command import Server
from test_migrate_disks import MIB, SSE_S3, STATIC_KEY, client_of, mc

LOSE = "--lose-unlisted-keys"
DIFFERS = 3
# The bodies of each key's versions, oldest first. `None` stands for a delete marker.
UNLISTED = {
    "report/page1": [b"1", os.urandom(MIB), b"3"],
    "report/page1/note": [b"below an unlisted key"],
    "report/a/b/c/d/e": [b"deep"],
    "report/gone": [b"gone", None],
    "report/folder/": [b""],
    "report/part.1": [b"like a part"],
    "report/x/xl.meta": [b"like metadata"],
    "deleted/child": [b"below a delete marker"],
    "odd/[a-/*": [b"bracket"],
    "odd/back\\slash/b\\c": [b"backslash"],
    "odd/**/?": [b"stars"],
    "odd/a..b/ü +%": [b"dots"],
    "marked__XLDIR__/x": [b"below a folder object"],
}
LISTED = {key: [key.encode()] for key in ("report", "report.txt", "report0/listed", "odd/[a-", "odd/back\\slash", "odd/**", "odd/a..b")}
LISTED |= {"deleted": [b"deleted", None], "marked/": [b""], "marked/listed": [b"listed"]}


class Sides:
    def __init__(self, directory, url, node):
        self.directory, self.url, self.node = directory, url, node
        self.theirs, self.ours = client_of(url), node.client()

    def ctl(self, command, bucket, *flags, status=0, keys=(ACCESS_KEY, SECRET_KEY)):
        """Returns the JSON output and the messages."""
        file = self.directory / "source.toml"
        file.touch(0o600)
        file.write_text('access_key = "{}"\nsecret_key = "{}"\n'.format(*keys))
        line = [command, self.url, "--source-credentials", file, "--bucket", bucket, "--json", *flags]
        done = run("bucketsctl", *line, environment=self.node.environment(), timeout=120)
        assert status in (None, done.returncode), (done.stdout, done.stderr)
        return json.loads(done.stdout), done.stderr

    def differences(self, bucket, *flags):
        verdict, _ = self.ctl("compare", bucket, *flags, status=DIFFERS)
        return {one["name"].removeprefix(f"{bucket}/").partition(", version ")[0] for one in verdict["differences"]}

    def fill(self, bucket, bodies_of_keys, versioned=True):
        self.theirs.create_bucket(Bucket=bucket)
        if versioned:
            self.theirs.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        write_histories(self.theirs, bucket, bodies_of_keys)


def write_histories(s3, bucket, bodies_of_keys):
    for key, bodies in bodies_of_keys.items():
        for body in bodies:
            if body is None:
                s3.delete_object(Bucket=bucket, Key=key)
            else:
                s3.put_object(Bucket=bucket, Key=key, Body=body)


def histories(s3, bucket):
    """The bodies of each key's versions, oldest first. `None` at the end stands for a delete marker."""
    listing = s3.list_object_versions(Bucket=bucket)
    found = {}
    for entry in reversed(listing["Versions"]):
        body = s3.get_object(Bucket=bucket, Key=entry["Key"], VersionId=entry["VersionId"])["Body"].read()
        found.setdefault(entry["Key"], []).append(body)
    for marker in listing.get("DeleteMarkers", []):
        assert marker["IsLatest"]
        found[marker["Key"]].append(None)
    return found


@contextlib.contextmanager
def running(directory, *pools):
    with Server("data") as node, run_minio(program("minio"), directory, *pools, MINIO_KMS_SECRET_KEY=STATIC_KEY) as minio:
        yield Sides(directory, minio.url, node.start())


@pytest.fixture(scope="module")
def sides(tmp_path_factory):
    with running(tmp_path_factory.mktemp("unlisted"), "d{1...4}") as sides:
        yield sides


def test_unlisted_keys_are_named_and_copied_with_all_versions(sides):
    sides.fill("all", UNLISTED | LISTED)
    assert "search" not in sides.ctl("migrate", "all")[0]
    assert histories(sides.ours, "all") == LISTED
    assert sides.differences("all") == set(UNLISTED)
    assert sides.differences("all", "--after", "all/report/gone") == {key for key in UNLISTED if key > "report/gone"}

    assert sides.ctl("migrate", "all", "--finish")[0]["search"]["unlistedKeys"] == len(UNLISTED)
    assert histories(sides.ours, "all") == UNLISTED | LISTED
    assert sides.ctl("compare", "all")[0]["agrees"]
    sides.theirs.put_object_tagging(Bucket="all", Key="report/page1", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    assert sides.differences("all") == {"report/page1"}


def test_copies_stay_when_their_originals_become_unlisted(sides):
    below = {"a/kept": [b"1", b"2"], "a/deleted": [b"1", None], "a/deleted-later": [b"1"]}
    sides.fill("later", below)
    sides.ctl("migrate", "later")
    write_histories(sides.theirs, "later", {"a": [b"a"], "a/deleted-later": [None]})
    destroy = ("--delete", "--delete-unrecorded", "--delete-versions")
    sides.ctl("migrate", "later", "--delete")
    sides.ctl("migrate", "later", *destroy)
    assert histories(sides.ours, "later") == below | {"a": [b"a"]}
    assert sides.ctl("migrate", "later", "--finish", *destroy)[0]["versions"] == 0
    assert histories(sides.ours, "later") == below | {"a": [b"a"], "a/deleted-later": [b"1", None]}


def test_encrypted_keys_have_the_same_identity_listed_and_unlisted(sides):
    sides.fill("sealed", {}, versioned=False)
    sides.theirs.put_object(Bucket="sealed", Key="a/s3", Body=b"s3", **SSE_S3)
    sides.theirs.put_object(Bucket="sealed", Key="a/kms", Body=b"kms", ServerSideEncryption="aws:kms")
    sides.ctl("migrate", "sealed")
    sides.theirs.put_object(Bucket="sealed", Key="a", Body=b"a")
    sides.theirs.put_object(Bucket="sealed", Key="a/new", Body=b"new", **SSE_S3)
    assert sides.ctl("migrate", "sealed", "--finish")[0]["versions"] == 2
    assert histories(sides.ours, "sealed") == {"a": [b"a"], "a/kms": [b"kms"], "a/new": [b"new"], "a/s3": [b"s3"]}


def test_a_key_counts_only_if_enough_drives_have_it(sides):
    sides.fill("few", {"a/leftover": [b"1"], "a/degraded": [b"2"], "a": [b"a"]}, versioned=False)
    for drive, key in (("d1", "leftover"), ("d2", "leftover"), ("d3", "leftover"), ("d1", "degraded")):
        shutil.rmtree(sides.directory / drive / "few/a" / key)
    sides.ctl("migrate", "few", "--finish")
    assert histories(sides.ours, "few") == {"a": [b"a"], "a/degraded": [b"2"]}


def test_many_folders_need_few_requests(sides):
    sides.fill("folders", {f"{number}/{name}": [b""] for number in range(40) for name in ("index.json", "parts/1")}, versioned=False)
    search = sides.ctl("migrate", "folders", "--finish", "--dry-run")[0]["search"]
    assert search["requests"] <= 6 and search["unlistedKeys"] == 0


def test_without_the_right_to_search_no_run_succeeds_unless_the_loss_is_accepted(sides):
    sides.fill("denied", {"a/b": [b"b"], "a": [b"a"]}, versioned=False)
    keys = ("mover", "secret-of-mover")
    mc(sides.url, sides.directory, "admin user add m {} {}".format(*keys), "admin policy attach m readwrite --user mover")
    for command, status, *flags in (("migrate", 1), ("migrate", 1, "--finish"), ("compare", DIFFERS)):
        _, messages = sides.ctl(command, "denied", *flags, status=status, keys=keys)
        assert all(words in messages for words in ("denied: cannot see all keys", "admin:InspectData", LOSE)), messages
    assert sides.ctl("compare", "denied", LOSE, keys=keys)[0]["agrees"]

    mc(sides.url, sides.directory, "admin policy attach m consoleAdmin --user mover")
    sides.ctl("migrate", "denied", "--finish", keys=keys)
    assert histories(sides.ours, "denied") == {"a": [b"a"], "a/b": [b"b"]}


@pytest.mark.long
def test_keys_are_found_in_all_sets_and_pools_but_not_while_a_drive_is_offline(tmp_path):
    with running(tmp_path, "a{1...4}", "b{1...4}") as sides:
        keys = {f"{name}/{number}": [b"1"] for name in "abcd" for number in range(8)} | {name: [b"1"] for name in "abcd"}
        sides.fill("pools", keys, versioned=False)
        # MinIO formats an empty folder again, but not a file.
        (tmp_path / "b2").rename(tmp_path / "away")
        (tmp_path / "b2").touch()
        assert "only 7 of MinIO's 8 drives" in sides.ctl("migrate", "pools", "--finish", status=1)[1]
        (tmp_path / "b2").unlink()
        (tmp_path / "away").rename(tmp_path / "b2")
        wait_until(lambda: "cannot see" not in sides.ctl("compare", "pools", status=None)[1], 120)
        sides.ctl("migrate", "pools", "--finish")
        assert histories(sides.ours, "pools") == keys


@pytest.mark.long
def test_more_unlisted_keys_than_fit_into_memory_are_found_across_batches(tmp_path):
    """Links on MinIO's drive multiply two keys faster than uploads would."""
    with running(tmp_path, "d1") as sides:
        sides.fill("many", {"small": [b""]})
        for _ in range(40):
            sides.theirs.put_object(Bucket="many", Key="large", Body=b"", Metadata={"filler": "x" * 1900})
        folder = tmp_path / "d1/many"
        assert (folder / "large/xl.meta").stat().st_size * 1000 > 80 * MIB
        unlisted = {f"k00007/{number}": "large" for number in range(1000)} | {f"k{number}/x": "small" for number in (19999, 20000, 20999)}
        for key, original in ({f"k{number:05}": "small" for number in range(21000)} | unlisted).items():
            (folder / key).mkdir()
            (folder / key / "xl.meta").hardlink_to(folder / original / "xl.meta")
        assert {key for key in sides.differences("many") if "/" in key} == set(unlisted)
