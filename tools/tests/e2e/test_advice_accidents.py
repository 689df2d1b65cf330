"""After an accident, each test runs the commands that a message advises, until there is a working server with all that was intact."""

import re
import shutil

import pytest
from botocore.exceptions import ClientError

import damage
from bodies import KIB, body
from bucketsd import REPOSITORY, Bucketsd, run, scratch, wait_until
from deployment import Deployment, wait_healthy
from generations import Backup, new_server, running
from operator_shell import Shell, advised
from server_command import Server
from test_advice import AWKWARD, DATA, bucket_names, quoted, read, store
from test_catalog_copies import COPY, rest
from test_damaged_blocks import flip
from test_damaged_start import stop, try_to_start
from test_dead_ends import wait_until_missing
from test_growing import LocalDisks
from test_needed_disks import unmount, write_without
from test_replaced_disks import BUCKET
from test_splits import new_disks
from test_tiers import new_node

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]

ALERTS = (REPOSITORY / "deploy/prometheus/alerts.yml").read_text()


@pytest.fixture
def backup(tmp_path):
    return Backup(tmp_path)


def salvage_and_restore(advice, backup, new, folders=()):
    """Runs the salvage that `advice` names, and the restore that the salvage prints. Returns what the salvage has printed."""
    salvage = advised(advice, "bucketsctl salvage").replace("FOLDER...", quoted(*folders))
    done = Shell().attempt(salvage.replace("TARGET", quoted(backup.target)).replace("FILE", quoted(backup.passphrase)))
    # The code 4 says that something is missing.
    assert done.returncode in (0, 4), done
    restored = Shell(new).attempt(advised(done.stdout.splitlines()[-1], "bucketsctl backup restore"))
    assert restored.returncode in (0, 4), restored
    store(new, "afterwards", "key")
    return done.stdout + done.stderr


def wait_until_safe(node):
    wait_until(lambda: node.control("info").returncode == 0, 240, lambda: node.control("info"))


# The only copy is damaged


def test_a_damaged_block_costs_only_its_object(backup, tmp_path):
    doomed = body(300 * KIB, "doomed")
    with running(Server(AWKWARD), new_server()) as (old, new):
        store(old, "kept", "key").put_object(Bucket="kept", Key="doomed", Body=doomed)
        old.terminate()
        flip(old, "space/*.space", doomed[:100])
        shell = Shell(old.start(), **old.environment())
        with pytest.raises(ClientError):
            old.client().get_object(Bucket="kept", Key="doomed")
        advice = shell.wait_for("the only copy of some data is damaged")
        old.terminate()

        plain = advised(ALERTS, "bucketsctl salvage").replace("FOLDER...", quoted(*old.folders)).replace("DIR", quoted(tmp_path / "plain"))
        assert shell.attempt(plain).returncode == 4
        assert [path.read_bytes() for path in (tmp_path / "plain").rglob("key")] == [DATA]

        assert "doomed" in salvage_and_restore(advice, backup, new)
        assert read(new, "kept", "key") == DATA


def test_a_catalog_that_the_salvage_cannot_read_comes_back_from_its_copy(backup):
    marks = [body(25 * KIB, number).hex() for number in range(8)]
    with running(new_server(), new_server()) as (old, new):
        s3 = store(old, "lake")
        # A large catalog is stored in the space file.
        for number, mark in enumerate(marks):
            assert rest(old, "POST", "lake/namespaces", {"namespace": [f"n{number}"], "properties": {"mark": mark}}).status == 200
        wait_until(lambda: s3.list_objects_v2(Bucket="lake")["KeyCount"] and mark.encode() in read(old, "lake", COPY))
        old.terminate()
        # The catalog was written before its copy.
        flip(old, "space/*.space", mark[:100].encode())
        salvage = "bucketsctl salvage FOLDER... --to-backup TARGET --passphrase-file FILE"
        Shell(new).follow(salvage_and_restore(salvage, backup, new, old.folders), "bucketsctl catalog restore", "lake")
        assert mark.encode() in rest(new, "GET", "lake/namespaces/n7").body


def test_a_folder_with_a_cut_file_is_checked_salvaged_and_restored(backup):
    doomed = body(300 * KIB, "doomed")
    with running(Server("my data"), new_server()) as (old, new):
        store(old, "kept", "key").put_object(Bucket="kept", Key="doomed", Body=doomed)
        old.terminate()
        with open(f"{old.folders[0]}/.buckets.sys/space/00000000.space", "r+b") as space:
            space.truncate(space.read().rindex(doomed[-100:]) // 4096 * 4096)
        advice = try_to_start(old)
        stop(old)
        assert "00000000.space" in Shell().attempt(advised(advice, "bucketsctl disk check")).stdout
        salvage_and_restore(advice, backup, new, old.folders)
        assert read(new, "kept", "key") == DATA


def test_a_disk_without_its_identity_is_salvaged_before_it_is_formatted(backup):
    with new_node() as old, new_server() as new:
        store(old.start(), "kept", "key")
        old.terminate()
        (old.disks[0] / ".buckets.sys/format.json").unlink()
        advice = Shell(old).refusal(quoted("bucketsctl", "disk", "prepare", old.disks[0], "--disks", old.pattern))
        assert "whose format.json cannot be used" in advice
        salvage_and_restore(advice, backup, new.start(), old.disks)
        assert read(new, "kept", "key") == DATA


def test_info_names_the_salvage_if_all_partitions_are_lost(backup):
    with Bucketsd(name="advice", k=1, m=2).format() as old, new_server() as new:
        store(old.start(), "kept", "key")
        old.settle()
        for disk in old.disks[1:]:
            damage.empty(disk)
        advice = Shell(old).wait_for("all partitions are unavailable")
        old.terminate()
        salvage_and_restore(advice, backup, new.start(), old.disks[:1])
        assert read(new, "kept", "key") == DATA


# Disks are lost


def test_half_of_the_disks_is_recovered_from_and_removed():
    with Bucketsd(name="advice").format() as node:
        shell = Shell(node.start())
        store(node, "kept", "key")
        node.settle()
        lost = node.disks[2:]
        for disk in lost:
            damage.empty(disk)
        wait_until_missing(node, 2)
        here = ["--disks", node.pattern]
        spare = new_disks(node, 4)
        recovered = shell.follow(shell.refusal(quoted("bucketsctl", "set", "add", *spare, *here)), "bucketsctl recover")
        shell.run(quoted("bucketsctl", "disk", "add", *spare[:2], *here))
        remove = f"{advised(recovered, 'bucketsctl disk remove')} 2 3 --wait"
        wait_until(lambda: shell.attempt(remove).returncode == 0, 240, lambda: shell.attempt(remove))
        wait_until_safe(node)
        assert read(node, "kept", "key") == DATA


def test_an_emptied_disk_is_replaced_or_removed_instead_of_added():
    parent = scratch("advice")
    with Bucketsd(parent / AWKWARD, k=2, m=1, arguments=["--heal-after", "10s"]).format() as node:
        shell = Shell(node.start())
        store(node, "kept", "key")
        node.settle()
        here = quoted("--disks", node.pattern)
        add = f"bucketsctl disk add {quoted(node.disks[0])} {here}"

        # The listed folder is no disk yet.
        assert node.terminate() == 0
        (fourth,) = new_disks(node, 1)
        node.arguments += ["--disks", fourth]
        node.start()
        shell.follow(node.log(), "bucketsctl disk add", f"{quoted(fourth)} {here} --wait")

        damage.empty(node.disks[0])
        wait_until_missing(node, 1)
        shell.follow(shell.refusal(add), "bucketsctl disk replace", here)
        wait_until_safe(node)

        damage.empty(node.disks[0])
        wait_until(lambda: ", lost" in shell.attempt("bucketsctl disk list").stdout and not node.info()["moves"], 120, node.info)
        shell.follow(shell.refusal(add), "bucketsctl disk remove", f"{quoted(node.disks[0])} --wait")
        shell.run(f"{add} --wait")
        wait_until_safe(node)

        damage.empty(fourth)
        wait_until_missing(node, 1)
        shell.follow(node.log().rpartition("is not a formatted disk")[2], "bucketsctl disk replace", f"{quoted(fourth)} {here}")
        wait_until_safe(node)
        assert read(node, "kept", "key") == DATA
    parent.rmdir()


def test_a_lost_disk_with_a_fast_device_is_replaced_instead_of_formatted():
    with Deployment(nodes=3, disks=1, ec="2+1") as deployment:
        first, second, third = deployment.nodes
        fast = third.directory / "ssd"
        for folder in (*third.disks, fast):
            folder.mkdir()
        place = quoted("--cluster", deployment.file, *third.place(), "--fast-device", fast)
        shell = Shell(first.format())
        second.format()
        shell.run(f"bucketsctl format {place}")
        deployment.start().wait_whole()
        store(first, "kept", "key")
        first.settle()
        assert third.terminate() == 0
        damage.empty(third.disks[0])
        advice = shell.refusal(f"bucketsctl format {place}")
        assert "has the log and the indexes" in advice
        shell.follow(advice, "bucketsctl disk replace", f"{quoted(third.disks[0])} {place}")
        third.start(120)
        wait_until_safe(first)
        assert read(third, "kept", "key") == DATA


def test_a_lost_disk_that_was_formatted_by_mistake_is_replaced():
    with Deployment(nodes=1, disks=3, ec="2+1") as deployment:
        (node,) = deployment.format().start().nodes
        shell = Shell(node)
        store(node, "kept", "key")
        node.settle()
        assert node.terminate() == 0
        damage.empty(node.disks[0])
        place = quoted("--cluster", deployment.file, *node.place())
        advice = shell.run(f"bucketsctl format {place} --force")
        shutil.rmtree(node.disks[0] / ".buckets.sys")
        node.start()
        shell.follow(advice, "bucketsctl disk replace", f"{quoted(node.disks[0])} {place}")
        wait_until_safe(node)
        assert read(node, "kept", "key") == DATA


def test_a_node_whose_chunks_are_needed_is_replaced_with_a_loss():
    with Deployment(nodes=3, disks=2, ec="4+2") as deployment:
        first, _, third = deployment.format().start().nodes
        deployment.wait_whole()
        store(first, "kept", "key")
        first.settle()
        write_without(first, first.disks[0])
        third.kill()
        unmount(third.disks)
        first.terminate()
        damage.bring_back(first.disks[0])
        first.spawn()
        third.spawn()
        first.wait_ready(120)
        shell = Shell(first)
        admit = f"bucketsctl node admit {third.name}"
        wait_until(lambda: "disk replace --accept-loss" in shell.attempt(admit).stderr, 120, lambda: shell.attempt(admit))
        shell.follow(shell.refusal(admit), "bucketsctl disk replace", quoted(*third.disks, "--cluster", deployment.file, *third.place()))

        advice = shell.wait_for("cannot be repaired")
        third.terminate()
        for disk in third.disks:
            shell.follow(advice, "bucketsctl disk check", quoted(disk))
        third.start(120)
        # The check names no file to bring back, so the advice is to upload the object again.
        first.client(retries=5).put_object(Bucket=BUCKET, Key="key", Body=DATA)
        wait_until_safe(first)
        assert read(first, "kept", "key") == read(first, BUCKET, "key") == DATA


# The first start


def test_a_node_that_is_lost_before_the_first_start_ends_is_formatted_again():
    with Deployment(nodes=3, disks=1, ec="2+1") as deployment:
        first, second, third = deployment.nodes
        first.format().spawn()
        second.format().spawn()
        third.disks[0].mkdir()
        shell = Shell(first)
        wait_until(lambda: "before the deployment was ever ready" in shell.attempt("bucketsctl info --json").stdout, 90, first.log_tail)
        advice = shell.attempt("bucketsctl info --json").stdout
        command, flag = re.search(r"repeat `(bucketsctl format)` with (--force)", advice).groups()
        shell.run(f"{command} {flag} {quoted('--cluster', deployment.file, *third.place())}")
        third.spawn()
        wait_healthy(deployment.nodes)
        store(third, "new", "key")


def test_a_node_of_a_new_deployment_that_was_started_too_early_is_formatted():
    with Deployment(nodes=2, disks=1, ec="1+1") as deployment:
        first, second = deployment.nodes
        first.disks[0].mkdir()
        first.spawn()
        wait_until(lambda: "only for a new deployment" in first.log(), tell=first.log_tail)
        Shell().follow(first.log(), "bucketsctl format", quoted("--cluster", deployment.file, *first.place()))
        second.format().spawn()
        wait_healthy(deployment.nodes)
        store(first, "new", "key")


def test_a_cluster_file_whose_node_has_no_name_on_the_disks_yet_is_named():
    with LocalDisks(disks=4) as deployment:
        node = deployment.start()
        store(node, "kept", "key")
        node.terminate()
        # The copy has the disks as they were before the command reached them.
        for disk in node.disks:
            shutil.copytree(disk, disk.with_suffix(".before"))
        arguments = quoted(node.name, "--out", deployment.file, "--small-disks", "--disks", node.pattern)
        shell = Shell(deployment.start())
        shell.run(f"bucketsctl node name {arguments}")
        node.terminate()
        for disk in node.disks:
            shutil.rmtree(disk)
            disk.with_suffix(".before").rename(disk)

        advice = run("bucketsd", "--cluster", deployment.file, *node.place(), "--cores", 1, "--listen", "127.0.0.1:0").stderr
        deployment.start()
        shell.follow(advice, "bucketsctl node name", arguments)
        node.terminate()
        assert read(node.start(), "kept", "key") == DATA


# Backups


def test_a_restore_goes_on_as_its_messages_say(backup, tmp_path):
    with running(new_server(), new_server()) as (old, new):
        s3 = store(old, "photos")
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="photos", Key="key", Body=DATA)
        store(new, "far", "key")
        (tmp_path / "secret").write_text(new.secret_key)
        gateway = f"gate --bucket far --remote-endpoint {new.endpoint} --remote-access-key {new.access_key}"
        gateway += f" --remote-secret-file {tmp_path}/secret"
        shell = Shell(old)
        shell.run(f"bucketsctl gateway add {gateway}")
        target = quoted(backup.target, "--passphrase-file", backup.passphrase)
        shell.follow(shell.attempt("bucketsctl info").stdout, "bucketsctl backup", f"{target} --init")
        wait_until(lambda: "none was made" not in shell.attempt("bucketsctl info").stdout)

        s3.delete_object(Bucket="photos", Key="key")
        assert "with --replace" in shell.attempt(f"bucketsctl backup restore {target} --only photos").stdout
        shell.run(f"bucketsctl backup restore {target} --only photos --replace")
        assert read(old, "photos", "key") == DATA

        with new_server() as empty:
            shell = Shell(empty.start())
            target += " --take-over"
            restore = f"bucketsctl backup restore {target}"
            # The restore of the objects fails, after users and buckets are there.
            pack = max(backup.target.glob("data/*/*"), key=lambda path: path.stat().st_size)
            pack.rename(tmp_path / "pack")
            shell.refusal(restore)
            advice = shell.wait_for("the restore of a backup is not finished", 30)
            (tmp_path / "pack").rename(pack)
            shell.follow(advice, "bucketsctl backup restore", target)
            shell.wait_until_gone("the restore of a backup is not finished")
            assert read(empty, "photos", "key") == DATA

            shell.run("bucketsctl gateway remove gate")
            shell.follow(shell.refusal(restore), "bucketsctl gateway add", gateway)
            assert bucket_names(empty) == {"photos", "gate"} and read(empty, "gate", "key") == DATA


def test_a_snapshot_from_a_wrong_clock_is_removed():
    with new_node() as node:
        node.seconds_ahead = 600
        shell = Shell(node.start())
        store(node, "kept", "key")
        shell.run("bucketsctl snapshot create kept early")
        assert node.terminate() == 0
        node.seconds_ahead = -600
        node.start()
        advice = shell.wait_for("dated in the future", 60)
        assert "early" in shell.follow(advice, "bucketsctl snapshot list", "kept")
        shell.follow(advice, "bucketsctl snapshot remove", "kept early")
        shell.wait_until_gone("dated in the future")
        assert read(node, "kept", "key") == DATA
