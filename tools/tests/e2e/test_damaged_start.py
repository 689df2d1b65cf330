"""A start with a file that is missing or cut short destroys nothing: when the file is put back, so are all objects."""

import json
import pathlib
import random
import shutil
import subprocess

import pytest

from bucketsd import run, wait_until
from server_command import Server

OBJECTS = {f"key{number}": random.Random(number).randbytes(size) for number, size in enumerate([0, 100, 5000, 20_000, 1_200_000] * 2)}
REFUSALS = ("cannot open a disk", "disk is read-only")


def fill(node, end):
    """Half of the objects are in tables; with `kill`, the others are only in the log."""
    items = list(OBJECTS.items())
    node.start().store_encrypted()
    for key, body in items[:5]:
        node.client().put_object(Bucket="kept", Key=key, Body=body)
    node.terminate()
    s3 = node.start().client(retries=3)
    # Damage to the last write before a crash looks like a torn write.
    for key, body in [*items[5:], ("last", b"")]:
        s3.put_object(Bucket="kept", Key=key, Body=body)
    end()


def check_all(node):
    s3 = node.client(retries=3)
    assert node.has_encrypted()
    assert [key for key, body in OBJECTS.items() if s3.get_object(Bucket="kept", Key=key)["Body"].read() != body] == []


def try_to_start(node):
    """Returns what it has logged when it has ended, has refused all its disks, or is ready."""
    before = len(node.log())
    node.spawn()

    def has_decided():
        refusals = sum(map(node.log()[before:].count, REFUSALS))
        return node.process.poll() is not None or refusals >= len(node.folders) or node.ask("/ready")[0] == 200

    wait_until(has_decided, tell=node.log_tail)
    return node.log()[before:]


def stop(node):
    node.process.terminate()
    node.process.wait(60)
    node.process = None


def system(folder):
    return pathlib.Path(folder) / ".buckets.sys"


def newest_table(folder, index):
    return max(system(folder).glob(f"{index}/*.tbl"))


def snapshot(folder):
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in system(folder).glob("*/**/*") if path.is_file()}


# The bucket's id is random, so a given partition may have none of the few objects.
@pytest.mark.parametrize("index", ["chunks.0", "groups/0000000[1-9].0"])
def test_a_missing_table_is_named_and_nothing_is_changed(index):
    with Server("data") as node:
        fill(node, node.terminate)
        folder = node.folders[0]
        table = newest_table(folder, index)
        table.rename(late := node.directory / "late")
        # A large chunk table has no second copy.
        shutil.rmtree(system(folder) / "chunks.0.copy")
        before = snapshot(folder)
        assert str(table) in try_to_start(node)
        assert str(table) in "".join(node.beside("info", check=False).split())
        stop(node)
        checked = run("bucketsctl", "disk", "check", folder, "--json")
        assert checked.returncode == 4 and str(table) in json.loads(checked.stdout)["faults"][0], checked
        assert str(table) in run("bucketsctl", "verify", "--offline", "--disks", folder).stderr
        assert snapshot(folder) == before

        late.rename(table)
        run("bucketsctl", "disk", "check", folder, check=True)
        check_all(node.start())
        assert "in use" in run("bucketsctl", "disk", "check", folder).stderr


def test_the_operator_gives_up_the_end_of_a_space_file_and_keeps_the_rest():
    with Server("data") as node:
        fill(node, node.terminate)
        folder = node.folders[0]
        with open(system(folder) / "space/00000000.space", "r+b") as space:
            space.truncate(space.read().rindex(OBJECTS["key9"][-100:]) // 4096 * 4096)
        assert f"bucketsctl disk check {folder}" in try_to_start(node)
        stop(node)
        assert "--accept-loss" in run("bucketsctl", "disk", "check", folder).stdout
        run("bucketsctl", "disk", "check", folder, "--accept-loss", check=True)
        s3 = node.start().client()
        assert s3.get_object(Bucket="kept", Key="key4")["Body"].read() == OBJECTS["key4"]
        node.beside("scrub", "start")
        wait_until(lambda: "key9" in node.beside("verify", check=False), tell=node.log_tail)


@pytest.mark.parametrize("harm", ["missing", "overwritten"])
def test_a_stopped_folder_needs_neither_its_log_nor_the_first_copy_of_its_small_files(harm):
    with Server("data") as node:
        folder = node.folders[0]

        def end():
            wait_until((system(folder) / "master.keys.copy").exists)
            node.terminate()

        fill(node, end)
        small = [system(folder) / name for name in ("format.json", "topology.json", "superblock", "master.keys")]
        saved = [file.read_bytes() for file in small]
        tables = [*system(folder).glob("groups/00000000.0/*.tbl"), *system(folder).glob("chunks.0/*.tbl")]
        assert tables
        for file in [*small, *tables, system(folder) / "checkpoint", *system(folder).glob("wal/*"), *system(folder).rglob("root-a")]:
            file.unlink() if harm == "missing" else file.write_bytes(b"?" * file.stat().st_size)
        checked = json.loads(run("bucketsctl", "disk", "check", folder, "--json", check=True).stdout)
        assert checked["faults"] == [] and str(tables[0]) in " ".join(checked["harmlessFaults"])
        check_all(node.start())
        node.client().put_object(Bucket="kept", Key="later", Body=b"later")
        end()
        assert [file.read_bytes() for file in small] == saved
        assert all(file.with_name(f"{file.name}.copy").read_bytes() == file.read_bytes() for file in small)
        assert json.loads(run("bucketsctl", "disk", "check", folder, "--json", check=True).stdout)["harmlessFaults"] == []
        check_all(node.start())


def test_the_copy_of_a_table_stands_in_although_the_page_cache_hides_the_bad_sector():
    """Injected faults affect only direct reads."""
    with Server("data") as node:
        node.start().store_encrypted()
        node.terminate()
        table = newest_table(node.folders[0], "groups/00000000.0")
        (faults := node.directory / "faults.json").write_text(json.dumps({str(table): {"read_error_per_million": 1_000_000}}))
        node.arguments = ["--disk-faults", faults]
        assert f"{table} is missing or damaged" in try_to_start(node)


def test_info_advises_a_restart_for_a_table_that_has_a_copy():
    with Server("data") as node:
        node.start().store_encrypted()
        node.terminate()
        node.start()
        with newest_table(node.folders[0], "groups/00000000.0").open("r+b") as table:
            table.write(b"?" * 100)
        node.beside("scrub", "start")
        wait_until(lambda: "takes the second copy" in node.beside("info", "--json", check=False), tell=node.log_tail)
        node.terminate()
        assert node.start().has_encrypted()


def test_the_copy_of_the_master_key_follows_a_change_but_no_damage():
    with Server("data") as node:
        node.start().store_encrypted()
        keys, copied = (system(node.folders[0]) / name for name in ("master.keys", "master.keys.copy"))
        new = "ab" * 32 + "\n"
        for text in (keys.read_text() + new, new):
            wait_until(copied.exists)
            node.terminate()
            keys.write_text(text)
            assert node.start().has_encrypted()
            wait_until(copied.exists)
            assert copied.read_text() == text
        node.beside("master-key", "drop-former", "--yes")
        node.terminate()
        keys.write_text(f"b{new[1:]}")
        assert "remove the wrong one" in try_to_start(node)
        stop(node)
        keys.unlink()
        assert node.start().has_encrypted()


def test_damage_to_one_of_two_master_keys_does_not_reach_the_copy():
    with Server("data") as node:
        node.start().store_encrypted()
        keys, copied = (system(node.folders[0]) / name for name in ("master.keys", "master.keys.copy"))
        both = keys.read_text() + "ab" * 32 + "\n"
        for text in (both, both[:-2] + "c\n"):
            node.terminate()
            keys.write_text(text)
            assert node.start().has_encrypted()
            wait_until(copied.exists)
            assert copied.read_text() == both
        assert "remove the wrong one" in node.log()


def test_each_damaged_file_of_master_keys_is_kept():
    with Server("data") as node:
        node.start().store_encrypted()
        folder = system(node.folders[0])
        for text in ("first damage", "second damage"):
            wait_until((folder / "master.keys.copy").exists)
            node.terminate()
            (folder / "master.keys").write_text(text)
            assert node.start().has_encrypted()
        assert [path.read_text() for path in sorted(folder.glob("master.keys.damaged*"))] == ["first damage", "second damage"]


def test_a_spent_log_file_that_cannot_be_opened_is_named_and_can_be_moved_away():
    with Server("data") as node:
        fill(node, node.terminate)
        file = min(system(node.folders[0]).glob("wal/*"))
        file.unlink()
        file.mkdir()
        assert f"{file}: cannot read the log" in try_to_start(node)
        stop(node)
        file.rmdir()
        check_all(node.start())


@pytest.mark.long
def test_a_folder_that_is_killed_at_rest_does_not_need_its_log():
    with Server("data") as node:
        fill(node, lambda: None)
        mark = system(node.folders[0]) / "log-end"
        wait_until(lambda: mark.read_bytes()[32] == 1, 150, tell=node.log_tail)
        node.kill()
        shutil.rmtree(system(node.folders[0]) / "wal")
        check_all(node.start())


def test_the_check_exits_with_4_for_each_missing_part_that_costs_something():
    with Server("data") as node:
        fill(node, node.kill)
        folder = node.folders[0]
        for name in ("wal", "space", "groups", "superblock", "topology.json", "format.json"):
            paths = list(system(folder).glob(f"{name}*"))
            for path in paths:
                path.rename(node.directory / path.name)
            checked = run("bucketsctl", "disk", "check", folder)
            assert checked.returncode == 4 and name in checked.stdout, checked
            for path in paths:
                (node.directory / path.name).rename(path)
        check_all(node.start())


def copy(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


@pytest.mark.long
@pytest.mark.parametrize("harm", ["missing", "cut in half"])
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("folders", [["data"], ["d1", "d2", "d3", "d4"]])
def test_each_file_in_turn_is_harmed_in_all_folders_and_put_back(folders, is_killed, harm):
    with Server(*folders) as node:
        fill(node, node.kill if is_killed else node.terminate)
        for folder in node.folders:
            copy(system(folder), f"{folder}.saved")
        names = [path.relative_to(system(node.folders[0])) for path in system(node.folders[0]).rglob("*")]
        # Of the partitions, one is enough.
        names = sorted(name for name in names if name.parts[0] != "groups" or name.parts[1:2] <= ("00000001.0",))
        assert len(names) > 12
        for name in names:
            files = [(system(folder) / name, pathlib.Path(f"{folder}.saved") / name) for folder in node.folders]
            files = [(file, saved) for file, saved in files if file.exists()]
            if harm != "missing" and files[0][0].is_dir():
                continue
            print(name)
            for file, _ in files:
                if harm == "missing":
                    subprocess.run(["rm", "-r", file], check=True)
                else:
                    subprocess.run(["truncate", "-s", str(file.stat().st_size // 2), file], check=True)
            said = try_to_start(node)
            # A node that has started has written since, so that the former file would be outdated.
            is_refused = node.process.poll() is not None or any(refusal in said for refusal in REFUSALS)
            if not is_refused:
                s3 = node.client(retries=3)
                assert {entry["Key"] for entry in s3.list_objects_v2(Bucket="kept")["Contents"]} >= OBJECTS.keys()
            stop(node)
            for file, saved in files:
                if is_refused or name.parts[0] not in ("wal", "groups", "chunks.0", "space"):
                    subprocess.run(["rm", "-rf", file], check=True)
                    copy(saved, file)
            check_all(node.start())
            node.kill()
            for folder in node.folders:
                shutil.rmtree(system(folder))
                copy(f"{folder}.saved", system(folder))
