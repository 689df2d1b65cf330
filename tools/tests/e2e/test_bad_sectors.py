"""One folder has a bad sector among its bodies. What the operator does next costs no object but those in that sector."""

import itertools
import json
import pathlib
import re

import pytest
from botocore.exceptions import ClientError

import damage
from bodies import KIB, MIB, body
from bucketsd import run, wait_until
from server_command import Server

BUCKET = "photos"
SMALL = {f"small-{number:03}": body(40 * KIB, number) for number in range(200)}
LARGE = body(3 * MIB, "large")
SECTOR = 4 * KIB
SLICE = 32 * KIB
DISK_NUMBERS = itertools.count()
pytestmark = pytest.mark.seconds(600)


def control(node, *arguments):
    return run("bucketsctl", *arguments, timeout=240, environment=node.environment())


def filled(node, objects, **bucket):
    (node.directory / "node.toml").write_text('[limits]\npack_after = "1s"\n')
    node.arguments += ["--config", str(node.directory / "node.toml")]
    s3 = node.start().client(retries=3)
    s3.create_bucket(Bucket=BUCKET, **bucket)
    for key, data in objects.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=data)
    if SMALL.keys() <= objects.keys():
        wait_until(lambda: node.metric("buckets_bodies_packed_total") >= 0.8 * len(SMALL), tell=node.log_tail)
    return s3


def space_files(folder):
    return sorted(pathlib.Path(folder).glob(".buckets.sys/space/*.space"))


def zero_sector(node, candidates):
    """Overwrites the sector with the first of these byte strings that the stopped node has in its chunks. Returns what undoes it."""
    for path in space_files(node.folders[0]):
        content = path.read_bytes()
        for found in (content.find(wanted) for wanted in candidates):
            if found >= 0:
                start = found // SECTOR * SECTOR

                def write(data, path=path, start=start):
                    with open(path, "r+b") as file:
                        file.seek(start)
                        file.write(data)

                write(bytes(SECTOR))
                return lambda write=write, saved=content[start : start + SECTOR]: write(saved)
    pytest.fail("no chunk has these bytes")


def middle_of(data):
    return data[len(data) // 2 :][:64]


def can_read(s3, key, data, start=0, end=None):
    end = end or len(data)
    try:
        assert s3.get_object(Bucket=BUCKET, Key=key, Range=f"bytes={start}-{end - 1}")["Body"].read() == data[start:end]
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error
        return False
    return True


def restart(node):
    """Empties the caches."""
    node.terminate()
    return node.start().client()


def failing_keys(node, objects):
    s3 = restart(node)
    return {key for key, data in objects.items() if not can_read(s3, key, data)}


def failing_slices(node):
    s3 = restart(node)
    return {start for start in range(0, len(LARGE), SLICE) if not can_read(s3, "large", LARGE, start, start + SLICE)}


def named_by_verify(node):
    listed = json.loads(control(node, "verify", "--json").stdout)["unreadableObjects"]
    return {entry["object"].removeprefix(f"{BUCKET}/").partition(",")[0] for entry in listed}


def add_disks(node, count):
    folders = [node.directory / f"new{next(DISK_NUMBERS)}" for _ in range(count)]
    for folder in folders:
        folder.mkdir()
    added = control(node, "disk", "add", *folders, "--disks", node.folders[0], "--wait")
    assert added.returncode == 0, (added, node.log_tail())
    node.folders += map(str, folders)


@pytest.mark.parametrize("place", ["body", pytest.param("directory", marks=pytest.mark.long)])
def test_only_the_objects_in_a_bad_sector_of_a_pack_are_named_and_the_disk_can_be_replaced(place):
    with Server("data") as node:
        filled(node, SMALL)
        node.terminate()
        zero_sector(node, [middle_of(data) if place == "body" else key.encode() for key, data in SMALL.items()])
        node.start()
        failing = failing_keys(node, SMALL)
        assert 1 <= len(failing) <= 2
        wait_until(lambda: named_by_verify(node) == failing, tell=lambda: named_by_verify(node))
        wait_until(lambda: {re.match(rf"{BUCKET}/([\w-]+),|", name)[1] for name in node.info()["unreadable"]} == failing, tell=node.info)
        for key in failing:
            node.client().put_object(Bucket=BUCKET, Key=key, Body=SMALL[key])
        add_disks(node, 1)
        removed = control(node, "disk", "remove", node.folders[0], "--wait")
        assert removed.returncode == 0, removed
        del node.folders[0]
        assert failing_keys(node, SMALL) == set()
        wait_until(lambda: control(node, "verify").returncode == 0, tell=lambda: control(node, "verify"))


@pytest.mark.long
@pytest.mark.parametrize("way_on", ["accept the loss", "upload again", "rescue the sector"])
def test_a_disk_with_the_remains_of_a_damaged_object_leaves_only_after_a_decision(way_on):
    with Server("data") as node:
        s3 = filled(node, {**SMALL, "large": LARGE})
        s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/large")
        node.terminate()
        undo_first = zero_sector(node, [LARGE[300 * KIB :][:64]])
        undo_second = zero_sector(node, [middle_of(LARGE)])
        node.start()
        lost = failing_slices(node)
        assert len(lost) == 2
        wait_until(lambda: {"large", "copy"} == named_by_verify(node), tell=lambda: named_by_verify(node))
        add_disks(node, 1)
        old = node.folders[0]
        held = control(node, "disk", "remove", old, "--wait")
        assert held.returncode == 1 and f"{BUCKET}/large" in held.stderr and "can be unplugged" not in held.stdout, held
        assert failing_slices(node) == lost
        if way_on == "accept the loss":
            # A rescue that saves only some sectors.
            node.terminate()
            undo_first()
            node.start()
            lost = {max(lost)}
            advice = re.search(r"bucketsctl (disk remove \d+ --accept-loss)", held.stderr)[1]
            accepted = control(node, *advice.split(), "--wait")
            assert accepted.returncode == 0, accepted
            # The next disk has only a copy with gaps, and needs no second decision.
            del node.folders[0]
            restart(node)
            add_disks(node, 1)
            assert control(node, "disk", "remove", node.folders[0], "--wait").returncode == 0
        elif way_on == "upload again":
            for key in ("large", "copy"):
                node.client().put_object(Bucket=BUCKET, Key=key, Body=LARGE)
        else:
            node.terminate()
            undo_first()
            undo_second()
            node.start()
        if way_on != "accept the loss":
            lost = set()
            wait_until(lambda: len(node.info()["sets"][0]["disks"]) == 1 or control(node, "disk", "remove", old, "--wait").returncode == 0)
        del node.folders[0]
        assert failing_slices(node) == lost
        assert failing_keys(node, SMALL) == set()
        assert node.metric("buckets_disk_blocks_damaged_total") == 0


@pytest.mark.long
def test_a_damaged_body_that_only_a_snapshot_has_is_named():
    with Server("data") as node:
        filled(node, SMALL)
        assert control(node, "snapshot", "create", BUCKET).returncode == 0
        node.terminate()
        zero_sector(node, map(middle_of, SMALL.values()))
        node.start()
        failing = failing_keys(node, SMALL)
        for key in failing:
            node.client().put_object(Bucket=BUCKET, Key=key, Body=SMALL[key])
        wait_until(lambda: named_by_verify(node) == failing, tell=lambda: control(node, "verify"))
        assert "snapshot" in control(node, "verify").stdout


@pytest.mark.long
def test_a_damaged_object_keeps_no_other_from_getting_parity():
    with Server("data") as node:
        filled(node, {**SMALL, "large": LARGE})
        node.terminate()
        zero_sector(node, [middle_of(LARGE)])
        zero_sector(node, map(middle_of, SMALL.values()))
        node.start()
        failing = failing_keys(node, SMALL)
        lost = failing_slices(node)
        add_disks(node, 3)
        ended = control(node, "set", "recode", "2+2", "--wait")
        assert ended.returncode == 0 and all(f"{BUCKET}/{key}," in ended.stdout for key in {*failing, "large"}), ended
        assert "all readable objects have the new code" in ended.stdout
        assert failing_slices(node) == lost
        assert failing_keys(node, SMALL) == failing
        for key, data in {**{key: SMALL[key] for key in failing}, "large": LARGE}.items():
            node.client().put_object(Bucket=BUCKET, Key=key, Body=data)
        wait_until(lambda: control(node, "info").returncode == 0, 120, lambda: control(node, "info"))
        assert failing_keys(node, {**SMALL, "large": LARGE}) == set()


@pytest.mark.long
def test_a_locked_damaged_version_holds_up_no_code_and_gets_parity_when_its_sector_is_rescued():
    with Server("data") as node:
        s3 = filled(node, {}, ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2099-01-01T00:00:00Z"}
        version = s3.put_object(Bucket=BUCKET, Key="large", Body=LARGE, **lock)["VersionId"]
        node.terminate()
        undo = zero_sector(node, [middle_of(LARGE)])
        node.start()
        lost = failing_slices(node)
        add_disks(node, 3)
        ended = control(node, "set", "recode", "2+2", "--wait")
        assert ended.returncode == 0 and f"{BUCKET}/large" in ended.stdout, ended
        assert failing_slices(node) == lost != set() and named_by_verify(node) == {"large"}
        with pytest.raises(ClientError, match="WORM|AccessDenied"):
            node.client().delete_object(Bucket=BUCKET, Key="large", VersionId=version)

        node.terminate()
        undo()
        node.start()
        wait_until(lambda: node.metric("buckets_bytes_recoded_total") >= len(LARGE), tell=node.log_tail)
        wait_until(lambda: control(node, "info").returncode == 0, tell=lambda: control(node, "info"))
        assert failing_slices(node) == set()


@pytest.mark.long
def test_an_object_that_damage_and_a_missing_disk_make_unreadable_is_at_risk():
    with Server("disk{1...6}", MINIO_STORAGE_CLASS_STANDARD="EC:2") as node:
        s3 = node.start().client()
        s3.create_bucket(Bucket=BUCKET)
        s3.put_object(Bucket=BUCKET, Key="large", Body=LARGE)
        assert node.terminate() == 0
        missing, *damaged = (node.directory / f"disk{number}" for number in (1, 2, 3))
        damage.take_away(missing)
        for disk in damaged:
            assert damage.flip(disk, 0, share=1, only=lambda path: "space" in path.parts)
        node.start()
        with pytest.raises(ClientError):
            s3.get_object(Bucket=BUCKET, Key="large")
        wait_until(lambda: node.info()["unreadable"], tell=node.info)
        said = control(node, "info")
        assert said.returncode == 4 and said.stdout.startswith("at risk: "), said
        assert f"{BUCKET}/large, version null: " in said.stdout and f"too few without {missing}" in said.stdout, said
        assert "disk replace" not in said.stdout

        assert node.terminate() == 0
        damage.bring_back(missing)
        assert node.start().client().get_object(Bucket=BUCKET, Key="large")["Body"].read() == LARGE
        assert not node.info()["unreadable"]
