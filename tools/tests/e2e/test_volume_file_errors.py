"""Each file operation of a conversion, and of the commands that free MinIO's files, fails in turn. No object is lost or left out."""

import itertools
import os
import pathlib
import re
import shutil
import subprocess
import time

import pytest

from bucketsd import run, wait_until
from test_minio_volume import LEFT, attention, body, keys_on_drives, minio, node_on, volume, wait_converted

pytestmark = [pytest.mark.long, pytest.mark.seconds(900)]
# MinIO keeps the first in xl.meta, and the second in a file of its own.
SHORT, LONG = b"short", os.urandom(140_000)


@pytest.fixture
def failing(tmp_path):
    """The variables for failing_files.c."""
    library = tmp_path / "failing_files.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("failing_files.c"), "-ldl"], check=True)
    (tmp_path / "failed").touch()
    return {"LD_PRELOAD": str(library), "FAIL_BELOW": str(tmp_path / "d"), "FAIL_LOG": str(tmp_path / "failed")}


def failed_operations(directory):
    return [line.split()[0] for line in (directory / "failed").read_text().splitlines()]


def test_a_conversion_takes_over_everything_whichever_operation_fails(tmp_path, failing):
    buckets = [f"fail-{number}" for number in range(1, 91)]
    with minio(tmp_path) as theirs:
        for bucket in buckets:
            theirs.create_bucket(Bucket=bucket)
            theirs.put_object(Bucket=bucket, Key="key", Body=LONG)
    with node_on(tmp_path) as node:
        node.variables |= failing
        # An error during the import would only end the start.
        (tmp_path / "failed").unlink()
        node.start(600)
        (tmp_path / "failed").touch()
        del node.variables["LD_PRELOAD"]
        wait_until(lambda: time.sleep(1) or node.metric(LEFT) == 0, 600, lambda: attention(node))
        volume(node, "free")
        failed = failed_operations(tmp_path)
        assert set(failed) >= {"statx", "opendir", "readdir64", "open64", "read", "pread64", "pwrite64"}
        hit = set(re.findall(r"fail-\d+", (tmp_path / "failed").read_text()))
        assert hit < set(buckets), "there are more operations than buckets"
        ours = node.client(retries=3)
        assert [bucket for bucket in buckets if body(ours, bucket, "key") != LONG] == [] and not keys_on_drives(tmp_path)


def test_freeing_keeps_what_was_missed_whichever_operation_fails(tmp_path, failing):
    folder = tmp_path / "d1/docs"
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        for key, content in {"copied": LONG, "deleted": SHORT, "missed": SHORT}.items():
            theirs.put_object(Bucket="docs", Key=key, Body=content)
    shutil.copytree(folder, tmp_path / "backup")
    shutil.rmtree(folder / "missed")
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        node.client().delete_object(Bucket="docs", Key="deleted")
        # Keys are freed side by side, so only the operations of one key have a fixed order.
        for below in (folder / "copied", folder / "deleted", folder.parent):
            before = len(failed_operations(tmp_path))
            for number in itertools.count(1):
                shutil.copytree(tmp_path / "backup", folder, dirs_exist_ok=True)
                environment = node.environment() | failing | {"FAIL_AT": str(number), "FAIL_BELOW": str(below)}
                done = run("bucketsctl", "volume", "free", *node.folders, "--yes", environment=environment)
                assert done.returncode == 1, (number, done)
                if keys_on_drives(tmp_path) != {"docs/missed"}:
                    volume(node, "free", status=1)
                assert [path for path in folder.rglob("*") if path.is_file()] == [folder / "missed/xl.meta"], (number, done)
                if len(failed_operations(tmp_path)) < before + number:
                    break
        assert set(failed_operations(tmp_path)) >= {"statx", "readdir64", "read", "pread64", "rename", "fsync", "unlink", "rmdir"}
        assert body(node.client(), "docs", "copied") == LONG, attention(node)


def test_migrate_reports_success_only_if_it_has_moved_the_key_whichever_operation_fails(tmp_path, failing):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        theirs.put_object(Bucket="docs", Key="key", Body=LONG)
    shutil.copytree(tmp_path / "d1/docs", tmp_path / "backup")
    command = ["bucketsctl", "migrate", "--from-disks", tmp_path / "d1", "--free-source", "--yes", "--parallel", "1"]
    with node_on(tmp_path, "other") as node:
        ours = node.start().client(retries=3)
        for number in itertools.count(1):
            done = run(*command, environment=node.environment() | failing | {"FAIL_AT": str(number)})
            if done.returncode != 0:
                run(*command, environment=node.environment(), check=True)
            assert body(ours, "docs", "key") == LONG and not keys_on_drives(tmp_path), (number, done)
            if len(failed_operations(tmp_path)) < number:
                break
            ours.delete_object(Bucket="docs", Key="key")
            shutil.copytree(tmp_path / "backup", tmp_path / "d1/docs", dirs_exist_ok=True)
        assert set(failed_operations(tmp_path)) >= {"statx", "pread64", "rename", "unlink"}
