"""The folder or bucket of `bucketsctl backup`: locked, full, unplugged or damaged, it gets a clear error and loses no generation."""

import contextlib
import fcntl
import json
import os
import pathlib
import shutil
import signal
import subprocess
import time
import unicodedata

import pytest

from bodies import KIB, MIB, body
from bucketsd import clean_environment, wait_until, wrong_clock
from generations import PASSPHRASE, Backup, new_server, running

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount")


@pytest.fixture(scope="module")
def source():
    with running(new_server()) as (node,):
        node.client().create_bucket(Bucket="photos")
        node.client().put_object(Bucket="photos", Key="cat", Body=body(300 * KIB, "cat"))
        yield node


@pytest.fixture(scope="module")
def first(source, tmp_path_factory):
    backup = Backup(tmp_path_factory.mktemp("first"))
    backup.make(source, "--init")
    return backup


@pytest.fixture
def backup(first, tmp_path):
    copy = Backup(tmp_path)
    shutil.copytree(first.target, copy.target)
    return copy


@contextlib.contextmanager
def with_object(node, key, data):
    node.client().put_object(Bucket="photos", Key=key, Body=data)
    yield
    node.client().delete_object(Bucket="photos", Key=key)


def assert_restores(backup, node, *more):
    node.client().delete_object(Bucket="photos", Key="cat")
    backup.restore(node, "--only", "photos/cat", *more)
    assert node.client().get_object(Bucket="photos", Key="cat")["Body"].read() == body(300 * KIB, "cat")


def flip(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def test_wrong_places_and_passphrases_change_nothing(source, backup, tmp_path):
    files = sorted(backup.target.rglob("*"))
    (tmp_path / "mount point").mkdir()
    assert "--init" in Backup(tmp_path, tmp_path / "mount point").run(source, status=1).stderr
    assert "cannot be created" in Backup(tmp_path, tmp_path / "no/such").run(source, "--init", status=1).stderr
    assert "folder of a server" in Backup(tmp_path, source.directory / "data/backup").run(source, "--init", status=1).stderr
    assert "at least 8" in Backup(tmp_path, tmp_path / "mount point", "short").run(source, "--init", status=1).stderr
    assert not list((tmp_path / "mount point").iterdir())
    assert "passphrase is wrong" in Backup(tmp_path, passphrase="another one").run(source, "--init", status=1).stderr
    assert "more than 4096 bytes" in Backup(tmp_path, passphrase="x" * MIB).run(source, status=1).stderr
    assert len(Backup(tmp_path, passphrase=unicodedata.normalize("NFD", PASSPHRASE)).generations()) == 1
    with open(backup.target / "buckets.lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another `bucketsctl backup`" in backup.run(source, status=1).stderr
    assert sorted(backup.target.rglob("*")) == files
    (backup.target / "config").unlink()
    (backup.target / "buckets.spares/config").unlink()
    assert "`config`" in backup.run(source, "--init", status=1).stderr


def test_an_export_opens_with_both_forms_of_its_passphrase(source, tmp_path):
    for form in ("NFC", "NFD"):
        (tmp_path / form).write_text(unicodedata.normalize(form, PASSPHRASE))
    for written, read in (("NFC", "NFD"), ("NFD", "NFC")):
        source.control("export", "--passphrase-file", tmp_path / written, "--output", tmp_path / "file", check=True)
        assert "it has made this backup" in source.control("restore", tmp_path / "file", "--passphrase-file", tmp_path / read).stderr


def test_an_oversized_or_damaged_file_is_named_and_costs_only_itself(source, backup):
    (generation,) = backup.generations()
    with open(huge := backup.target / "snapshots" / ("ab" * 32), "wb") as file:
        file.truncate(50 << 30)
    for index in (indexes := list((backup.target / "index").iterdir())):
        flip(index)
    report = backup.check(status=4)
    assert f"{huge} has more than" in report and all(f"{index} is damaged" in report for index in indexes)
    assert "--generation" in backup.restore(source, "--only", "photos", status=1).stderr
    assert_restores(backup, source, "--generation", generation["id"])
    backup.make(source)
    for file in (huge, *indexes):
        file.unlink()
    assert "no damage" in backup.check()


def test_a_damaged_pack_is_found_and_lost_ones_are_copied_again(source, backup):
    backup.make(source)
    packs = sorted(backup.target.glob("data/*/*"), key=lambda pack: pack.stat().st_size)
    flip(packs[-1])
    assert f"{packs[-1]} is damaged" in backup.check(status=4)
    packs[-1].unlink()
    assert backup.make(source)["bytesRead"] == 300 * KIB
    assert_restores(backup, source)
    for pack in backup.target.glob("data/*/*"):
        pack.unlink()
    backup.make(source)
    assert_restores(backup, source)


def test_a_damaged_folder_is_named(source, backup):
    """Folders are in the smaller packs."""
    backup.make(source)
    *packs, _ = sorted(backup.target.glob("data/*/*"), key=lambda pack: pack.stat().st_size)
    for pack in packs:
        pack.write_bytes(bytes(64) + pack.read_bytes()[64:])
    report = backup.check(status=4)
    assert all(f"{pack} is damaged" in report for pack in packs) and "a folder of generation" in report
    assert "bucketsctl backup check" in backup.run(source, status=1).stderr
    for pack in packs:
        pack.unlink()
    backup.make(source)
    assert_restores(backup, source)


def test_a_generation_that_may_not_be_the_last_must_be_named(source, backup, tmp_path):
    backup.make(source)
    # As if release 0.3.0, which records no order, had made the generations while the clocks were ahead.
    backup.restic("tag", "--set", f"buckets,whole,deployment={backup.generations()[0]['deployment']}")
    later = backup.generations()[-1]["id"]
    early = Backup(tmp_path, **wrong_clock(-86400))
    assert "is in the future" in early.restore(source, "--only", "photos", status=1).stderr
    backup.restic("tag", "--remove", "whole", "--add", "incomplete", later)
    assert "older than an incomplete one" in backup.restore(source, "--only", "photos", status=1).stderr
    assert_restores(backup, source, "--generation", backup.generations()[-1]["id"])


@needs_root
def test_a_full_or_unplugged_disk_keeps_its_generations(source, first, tmp_path):
    disk, plug = tmp_path / "disk", tmp_path / "usb"
    for folder in (disk, plug):
        folder.mkdir()
    with contextlib.ExitStack() as stack:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", disk], check=True)
        stack.callback(subprocess.run, ["umount", disk], check=True)
        shutil.copytree(first.target, disk, dirs_exist_ok=True)
        stack.enter_context(with_object(source, "large", body(4 * MIB, "large")))
        assert f"{disk} is full" in Backup(tmp_path, disk).run(source, status=1).stderr
        assert not list((disk / "buckets.unfinished").iterdir())

        subprocess.run(["mount", "-o", "remount,size=20m", disk], check=True)
        subprocess.run(["mount", "--bind", disk, plug], check=True)
        process = Backup(tmp_path, plug).spawn(source)
        try:
            wait_until(lambda: f":{(disk / 'buckets.lock').stat().st_ino} " in open("/proc/locks").read())
        finally:
            subprocess.run(["umount", "--lazy", plug], check=True)
        assert str(plug) in process.communicate(timeout=60)[1] and process.returncode == 1
        assert not list(plug.iterdir())
        assert "each generation (1)" in Backup(tmp_path, disk).check()


@needs_root
def test_a_disk_that_generations_have_filled_takes_a_backup_after_restic_has_removed_one(source, first, tmp_path):
    (disk := tmp_path / "disk").mkdir()
    backup = Backup(tmp_path, disk)
    with contextlib.ExitStack() as stack:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", disk], check=True)
        stack.callback(subprocess.run, ["umount", disk], check=True)
        shutil.copytree(first.target, disk, dirs_exist_ok=True)
        with with_object(source, "large", body(2 * MIB, "old")):
            old = backup.make(source)["generation"]["id"]
        stack.enter_context(with_object(source, "large", body(2 * MIB, "new")))
        assert "is full" in backup.run(source, status=1).stderr
        backup.restic("forget", "--prune", "--max-repack-size", "0", old)
        backup.make(source)
        assert "each generation (2)" in backup.check()


def test_a_bucket_of_another_store_holds_a_backup(source, tmp_path):
    with running(new_server()) as (store,):
        keys = {"AWS_ACCESS_KEY_ID": store.access_key, "AWS_SECRET_ACCESS_KEY": store.secret_key}
        backup = Backup(tmp_path, f"{store.endpoint}/vault/from home", **keys)
        assert "NoSuchBucket" in backup.run(source, "--init", status=1).stderr
        s3 = store.client()
        s3.create_bucket(Bucket="vault")
        assert "is in the deployment" in backup.run(store, "--init", status=1).stderr

        def locks():
            return [entry["Key"] for entry in s3.list_objects_v2(Bucket="vault", Prefix="from home/buckets.locks/").get("Contents", [])]

        # The lock of a run that was killed on this machine ends with it, and that of another machine counts.
        process = backup.spawn(source)
        wait_until(locks)
        process.kill()
        process.communicate()
        backup.make(source)
        s3.put_object(Bucket="vault", Key="from home/buckets.locks/far", Body=json.dumps({"machine": "another", "pid": process.pid}))
        assert "another `bucketsctl backup`" in backup.run(source, status=1).stderr
        assert locks() == ["from home/buckets.locks/far"]

        assert_restores(backup, source)
        assert "no damage" in backup.check()
        backup.restic("check", "--read-data")


def stop_with_lock(backup, process):
    """Pauses a program as soon as it has stored its lock."""
    while not any(len(lock.name) == 64 for lock in (backup.target / "locks").iterdir()):
        assert process.poll() is None
        time.sleep(0.001)
    process.send_signal(signal.SIGSTOP)


def start_restic(backup, *arguments):
    command = ["restic", "--no-cache", "--repo", backup.target, "--password-file", backup.passphrase, *arguments]
    return subprocess.Popen(command, env=clean_environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


@contextlib.contextmanager
def paused(backup, process):
    with process:
        try:
            stop_with_lock(backup, process)
            yield
        finally:
            process.kill()


def test_a_run_respects_the_locks_of_restic(source, backup):
    backup.make(source)
    time.sleep(1.1)
    with paused(backup, start_restic(backup, "dump", "latest", "/objects/photos/cat")):
        assert "restic is using" in backup.run(source, "--keep", "1s", status=3).stderr
    assert len(backup.generations()) == 3
    backup.restic("unlock")
    with paused(backup, start_restic(backup, "prune")):
        assert "restic is using" in backup.run(source, status=1).stderr
        assert "restic is using" in backup.run(None, command=["check"], status=1).stderr
    # The lock of the killed restic is stale.
    assert backup.make(source, "--keep", "1s")["removedGenerations"] >= 1


def test_restic_respects_the_lock_of_a_run(source, backup):
    with paused(backup, backup.spawn(source)):
        assert "already locked" in start_restic(backup, "prune").communicate(timeout=60)[0]
    backup.make(source)
    assert not list((backup.target / "locks").iterdir())


def test_the_append_only_key_of_the_manual_stores_generations_and_removes_nothing(source, tmp_path):
    manual = (pathlib.Path(__file__).parents[3] / "docs/reference/backup.md").read_text()
    (tmp_path / "policy").write_text(manual.split("```json")[1].split("```")[0])
    with running(new_server()) as (store,):
        s3 = store.client()
        s3.create_bucket(Bucket="vault")
        s3.put_bucket_versioning(Bucket="vault", VersioningConfiguration={"Status": "Enabled"})
        store.beside("policy", "put", "append", tmp_path / "policy")
        user = json.loads(store.beside("user", "add", "daily", "--policy", "append", "--json"))
        target = f"{store.endpoint}/vault/daily"
        daily = Backup(tmp_path, target, AWS_ACCESS_KEY_ID=user["accessKey"], AWS_SECRET_ACCESS_KEY=user["secretKey"])

        def count(folder):
            return s3.list_objects_v2(Bucket="vault", Prefix=f"daily/{folder}/")["KeyCount"]

        daily.make(source, "--init")
        # A run has to replace the indexes that name lost packs.
        for pack in s3.list_objects_v2(Bucket="vault", Prefix="daily/data/")["Contents"]:
            s3.delete_object(Bucket="vault", Key=pack["Key"])
        daily.make(source)
        time.sleep(1.1)
        told = daily.run(source, "--keep", "1s").stderr
        assert "may not delete: 1" in told and "this run removes" not in told
        assert (count("snapshots"), count("locks")) == (3, 0)
        assert_restores(daily, source)

        owner = Backup(tmp_path, target, AWS_ACCESS_KEY_ID=store.access_key, AWS_SECRET_ACCESS_KEY=store.secret_key)
        assert owner.make(source, "--keep", "1s", status=3)["removedGenerations"] >= 1
        assert count("buckets.locks") == 0 and "no damage" in daily.check()


def follow_advice_of_check(backup, node, repair_status):
    assert "`bucketsctl backup repair`" in backup.check(status=4)
    backup.run(None, command=["repair"], status=repair_status)
    return backup.make(node)


def largest_pack(backup):
    return max(backup.target.glob("data/*/*"), key=lambda pack: pack.stat().st_size)


def test_a_repair_and_a_run_mend_the_older_generations(source, backup):
    flip(largest_pack(backup))
    for index in (backup.target / "index").iterdir():
        flip(index)
    assert follow_advice_of_check(backup, source, repair_status=4)["bytesRead"] == 300 * KIB
    assert [one["state"] for one in backup.generations()] == ["whole", "whole"]
    assert "no damage" in backup.check()
    backup.restic("check", "--read-data")
    assert_restores(backup, source, "--generation", backup.generations()[0]["id"])


@pytest.mark.parametrize("damage", ["flipped", "truncated"])
def test_a_damaged_pack_loses_only_its_damaged_blocks(tmp_path, damage):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        s3 = node.client()
        s3.create_bucket(Bucket="mail")
        for number in range(11):
            s3.put_object(Bucket="mail", Key=f"letter{number}", Body=body(20 * KIB, number))
        first = backup.make(node, "--init")["generation"]["id"]
        for number in range(11):
            s3.delete_object(Bucket="mail", Key=f"letter{number}")
        pack = largest_pack(backup)
        if damage == "flipped":
            flip(pack)
        else:
            os.truncate(pack, pack.stat().st_size - 10 * KIB)
            assert "were intact and are kept" in backup.run(node).stderr
        follow_advice_of_check(backup, node, repair_status=4)
        report = backup.check(status=4)
        assert f"generation {first[:8]} has lost: 1 (objects/mail/letter" in report and "no file needs a repair" in report
        assert backup.generations()[0]["state"] == "incomplete"
        backup.restore(node, "--only", "mail", "--generation", first, "--accept-loss", status=4)
        assert s3.list_objects_v2(Bucket="mail")["KeyCount"] == 10
        backup.restic("forget", first)
        assert "no damage" in backup.check()


def test_generations_do_not_share_the_files_that_each_restore_needs(source, backup):
    backup.make(source)
    blocks = []
    for generation in backup.generations():
        tree = json.loads(backup.restic("cat", "snapshot", generation["id"]))["tree"]
        blocks += [block for node in json.loads(backup.restic("cat", "blob", tree))["nodes"] for block in node.get("content") or []]
    assert len(set(blocks)) == len(blocks) == 4


def test_a_lost_config_is_replaced_by_its_spare(source, backup):
    (backup.target / "config").unlink()
    assert_restores(backup, source)
    assert "config is damaged" in backup.check(status=4)
    backup.run(None, command=["repair"])
    backup.restic("check")


def test_the_advice_for_lost_folders_of_the_index_and_the_keys_leads_to_a_restore(source, backup):
    for folder in ("index", "keys"):
        shutil.rmtree(backup.target / folder)
    assert "is missing; run `bucketsctl backup repair`" in backup.run(None, command=["check"], status=1).stderr
    assert "copy these into `keys`" in backup.run(None, command=["repair"], status=1).stderr
    (spare_key,) = (backup.target / "buckets.spares").glob("?" * 64)
    shutil.copy(spare_key, backup.target / "keys")
    backup.run(None, command=["repair"])
    backup.check()
    assert_restores(backup, source)


def test_a_damaged_config_or_key_is_replaced_by_its_spare(source, backup):
    damaged = [backup.target / "config", *(backup.target / "keys").iterdir()]
    for file in damaged:
        flip(file)
    assert_restores(backup, source)
    report = backup.check(status=4)
    assert all(f"{file} is damaged" in report for file in damaged)
    backup.run(None, command=["repair"])
    backup.restic("check")
