"""What the restores from a backup, a snapshot and old versions select, what their dry runs show, and what they count."""

import json

import old_disks
import pytest

from bodies import KIB, MIB, body
from bucketsd import run
from generations import Backup, new_server, running, seen, upload
from operator_shell import Shell
from programs import Service
from test_backup import back_up
from test_generations import keys_of, read
from test_old_disks import opened
from test_replication_targets import versioned, wait_for_keys
from test_restore_promises import replicate
from test_rewind import moment

CAT, NEIGHBOURS = ["cat", "cat/1"], ["cat.jpg", "cat0", "cats", "cats/1"]
VERSIONED = {"Status": "Enabled"}


@pytest.fixture
def node():
    with running(new_server()) as (node,):
        yield node


def planned(output):
    return sorted(line for line in output.splitlines() if line.startswith("would ") and not line.startswith("would be"))


def counts(done):
    names = ["versions", "replaced", "present", "mended", "differing", "displaced", "leftMarkers", "missing", "failed"]
    result = json.loads(done.stdout)
    return {name: result[name] for name in names if result[name]}


@pytest.mark.parametrize("source", ["backup", "snapshot", "markers", "time"])
def test_a_path_is_one_key_and_its_folder_and_a_dry_run_names_them(node, tmp_path, source):
    s3, backup = node.client(), Backup(tmp_path)
    s3.create_bucket(Bucket="photos")
    if source in ("markers", "time"):
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration=VERSIONED)
    for key in CAT + NEIGHBOURS:
        s3.put_object(Bucket="photos", Key=key, Body=key)
    if source == "backup":
        backup.make(node, "--init")
    node.beside("snapshot", "create", "photos", "before")
    at = moment()
    for key in CAT + NEIGHBOURS:
        s3.delete_object(Bucket="photos", Key=key)

    def restore(place, *more, status=0):
        if source == "backup":
            return backup.restore(node, "--only", place, *more, status=status)
        command = {
            "snapshot": ["snapshot", "restore", place, "before", *([] if "--dry-run" in more else ["--yes"])],
            "markers": ["batch", "restore", place],
            "time": ["batch", "restore", place, "--at", at],
        }
        done = node.control(*command[source], *more)
        assert done.returncode == status, done
        return done

    assert planned(restore("photos/cat", "--dry-run").stdout) == ["would restore photos/cat", "would restore photos/cat/1"]
    assert "--prefix ca" in restore("photos/ca", status=int(source in ("backup", "snapshot"))).stderr
    assert "name only the bucket" in restore("photos/cat", "--prefix", "s", status=1).stderr
    assert keys_of(s3, "photos") == []
    restore("photos/cat")
    assert keys_of(s3, "photos") == CAT
    restore("photos", "--prefix", "cats")
    assert keys_of(s3, "photos") == [*CAT, "cats", "cats/1"]


def test_a_snapshot_restore_names_and_counts_each_kind_of_change(server, s3, bucket):
    for key in ("same", "changed", "deleted"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"old")
    server.control("snapshot", "create", bucket, "before", check=True)
    for key in ("changed", "added"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"new")
    s3.delete_object(Bucket=bucket, Key="deleted")

    def restore(*more):
        return server.control("snapshot", "restore", bucket, "before", *more, check=True).stdout

    changes = [f"would replace {bucket}/changed", f"would restore {bucket}/deleted"]
    assert planned(restore("--dry-run")) == [f"would delete {bucket}/added", *changes]
    assert planned(restore("--dry-run", "--keep-added")) == [f"would keep {bucket}/added", *changes]
    assert keys_of(s3, bucket) == ["added", "changed", "same"] and read(s3, bucket, "changed") == b"new"
    assert "2 objects restored, 0 deleted, 1 already as in the snapshot, 1 added since and kept" in restore("--keep-added", "--yes")
    server.control("snapshot", "remove", bucket, "before", check=True)


def test_a_batch_restore_counts_no_object_that_was_there_and_bounds_its_plan(server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=VERSIONED)
    deleted = [f"in/{number:03}" for number in range(103)]
    for key in [*deleted, "in/there"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in deleted]})
    shown = server.control("batch", "restore", f"{bucket}/in", "--dry-run", check=True).stdout
    assert len(planned(shown)) == 100 and shown.endswith("and 3 more; --report lists all of them\n103 would be restored\n")
    s3.put_object(Bucket=bucket, Key="list", Body=b"in/000\nin/there\n")
    done = server.control("batch", "restore", bucket, "--keys-in", f"{bucket}/list", check=True)
    assert done.stdout.startswith("1 restored") and "1 skipped" in done.stdout and "in/there: The object is not deleted" in done.stderr


@pytest.mark.parametrize("versioning", [None, "Enabled", "Suspended"])
def test_overwritten_objects_are_counted_and_replaced_only_on_request(node, tmp_path, versioning):
    s3, backup = node.client(), Backup(tmp_path)
    s3.create_bucket(Bucket="photos")
    if versioning:
        s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": versioning})
    s3.put_object(Bucket="photos", Key="small", Body=b"good", Tagging="a=b", ContentType="text/x-good")
    s3.put_object(Bucket="photos", Key="empty", Body=b"")
    s3.put_object(Bucket="photos", Key="sealed", Body=body(MIB, "sealed"), ServerSideEncryption="AES256")
    upload(s3, "photos", "parts", [5 * MIB, 100 * KIB], ServerSideEncryption="AES256")
    s3.put_object(Bucket="photos", Key="same", Body=b"same")
    ruined = ["empty", "parts", "sealed", "small"]

    def state():
        found = {key: s3.get_object(Bucket="photos", Key=key) for key in [*ruined, "same"]}
        names = ["ETag", "ContentType", "TagCount", "ServerSideEncryption"]
        return {key: [one["Body"].read(), *map(one.get, names)] for key, one in found.items()}

    good = state()
    backup.make(node, "--init")
    unchanged = backup.restore(node, "--only", "photos").stdout
    assert "versions: 0" in unchanged and "already there: 5" in unchanged and "--generation" in unchanged
    for key in [*ruined, "added"]:
        s3.put_object(Bucket="photos", Key=key, Body=b"garbage")
    before = seen(node)

    assert counts(backup.restore(node, "--only", "photos", "--json", status=3)) == {"present": 1, "differing": 4}
    assert "--replace" in backup.restore(node, "--only", "photos", status=3).stdout
    shown = backup.restore(node, "--only", "photos", "--replace", "--dry-run").stdout
    assert planned(shown) == [f"would replace photos/{key}" for key in ruined] and seen(node) == before
    assert counts(backup.restore(node, "--only", "photos", "--replace", "--json")) == {"versions": 4, "replaced": 4, "present": 1}
    assert counts(backup.restore(node, "--only", "photos", "--replace", "--json")) == {"present": 5}
    node.kill()
    node.spawn().wait_ready()
    assert state() == good and read(s3, "photos", "added") == b"garbage"
    assert len(s3.list_object_versions(Bucket="photos", Prefix="parts")["Versions"]) == (3 if versioning == "Enabled" else 1)
    node.control("verify", check=True)


def test_a_replacement_undeletes_gets_the_default_retention_and_publishes_nothing(node, tmp_path):
    s3, backup = node.client(), Backup(tmp_path)
    s3.create_bucket(Bucket="site", ObjectLockEnabledForBucket=True, ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(Bucket="site")
    s3.put_object(Bucket="site", Key="page", Body=b"public", ACL="public-read")
    s3.put_object(Bucket="site", Key="deleted", Body=b"deleted")
    backup.make(node, "--init")
    s3.put_object(Bucket="site", Key="page", Body=b"private")
    s3.delete_object(Bucket="site", Key="deleted")
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(Bucket="site", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})

    done = backup.restore(node, "--only", "site", "--replace", "--json", status=3)
    assert counts(done) == {"versions": 1, "replaced": 1, "differing": 1} and "--force" in done.stderr
    assert s3.head_object(Bucket="site", Key="deleted")["ObjectLockMode"] == "GOVERNANCE" and node.ask("/site/page")[0] == 403
    backup.restore(node, "--only", "site", "--replace", "--force")
    assert node.ask("/site/page")[0] == 200
    backup.restore(node, "--only", "site/page", "--to", "site/copy")
    assert read(s3, "site", "copy") == b"public" and node.ask("/site/copy")[0] == 403


def test_current_objects_are_copied_to_another_bucket_or_folder(node, tmp_path):
    s3, backup = node.client(), Backup(tmp_path)
    s3.create_bucket(Bucket="photos")
    s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration=VERSIONED)
    for key, data in [("2025/cat", b"older"), ("2025/cat", b"good"), ("2025/gone", b"gone")]:
        s3.put_object(Bucket="photos", Key=key, Body=data)
    s3.delete_object(Bucket="photos", Key="2025/gone")
    upload(s3, "photos", "2025/parts", [5 * MIB, KIB])
    parts = read(s3, "photos", "2025/parts")
    backup.make(node, "--init")
    s3.put_object(Bucket="photos", Key="2025/cat", Body=b"garbage")

    def restore(to, *more, status=0):
        return backup.restore(node, "--only", "photos/2025", "--to", to, *more, status=status)

    assert "there is no bucket scratch" in restore("scratch", status=1).stderr
    assert "leave out --to" in restore("photos", status=1).stderr
    s3.create_bucket(Bucket="scratch")
    assert planned(restore("scratch/old", "--dry-run").stdout) == ["would restore scratch/old/cat", "would restore scratch/old/parts"]
    assert counts(restore("scratch", "--json")) == {"versions": 2}
    assert {key: read(s3, "scratch", key) for key in keys_of(s3, "scratch")} == {"2025/cat": b"good", "2025/parts": parts}
    s3.put_object(Bucket="scratch", Key="2025/cat", Body=b"edited")
    assert counts(restore("scratch", "--json", status=3)) == {"present": 1, "differing": 1}
    assert counts(restore("scratch", "--json", "--replace")) == {"versions": 1, "replaced": 1, "present": 1}

    restore("photos/restored/")
    assert [read(s3, "photos", key) for key in ("2025/cat", "restored/2025/cat")] == [b"garbage", b"good"]
    s3.delete_public_access_block(Bucket="scratch")
    everybody = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::scratch/*"}
    s3.put_bucket_policy(Bucket="scratch", Policy=json.dumps({"Version": "2012-10-17", "Statement": [everybody]}))
    assert "has a policy" in restore("scratch/public", status=1).stderr and node.ask("/scratch/public/cat")[0] != 200
    node.control("verify", check=True)


def test_a_copy_from_the_backup_is_replicated(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server()) as (node, replica):
        versioned("photos", node, replica)
        replicate(node, replica, tmp_path)
        node.client().put_object(Bucket="photos", Key="cat", Body=b"cat")
        wait_for_keys(replica, "photos", ["cat"])
        backup.make(node, "--init")
        backup.restore(node, "--only", "photos/cat", "--to", "photos/copy")
        wait_for_keys(replica, "photos", ["cat", "copy"])


def test_a_dry_run_creates_no_bucket(node, tmp_path):
    s3, backup = node.client(), Backup(tmp_path)
    s3.create_bucket(Bucket="photos")
    s3.put_object(Bucket="photos", Key="cat", Body=b"cat")
    backup.make(node, "--init")
    s3.delete_object(Bucket="photos", Key="cat")
    s3.delete_bucket(Bucket="photos")
    done = backup.restore(node, "--only", "photos", "--dry-run")
    assert planned(done.stdout) == ["would restore photos/cat"] and "would be created" in done.stderr
    assert s3.list_buckets()["Buckets"] == []


def test_one_key_and_a_replacement_wait_for_the_upgrade(tmp_path):
    backup = Backup(tmp_path)
    with opened(old_disks.ARCHIVES / "level11.tar.xz") as (node, _, _):
        s3, shell = node.start().client(), Shell(node)
        versioned("choices", node)
        s3.put_object(Bucket="choices", Key="cat/1", Body=b"good")
        backup.run(node, "--init", status=3)
        s3.delete_object(Bucket="choices", Key="cat/1")
        assert "write choices/cat/" in shell.refusal("bucketsctl batch restore choices/cat")
        shell.run("bucketsctl batch restore choices/cat/")
        s3.put_object(Bucket="choices", Key="cat/1", Body=b"garbage")
        shell.follow(backup.restore(node, "--only", "choices", "--replace", status=1).stderr, "bucketsctl upgrade finish")
        backup.restore(node, "--only", "choices", "--replace")
        assert read(s3, "choices", "cat/1") == b"good"


def test_a_node_of_an_earlier_release_gets_no_restore(node, tmp_path):
    class WithoutRoutes(Service):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("content-length", 0)))
            self.send_response(405)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_GET = do_POST

    node.client().create_bucket(Bucket="photos")
    (tmp_path / "export").mkdir()
    backup = Backup(tmp_path)
    backup.make(node, "--init")
    with WithoutRoutes.run() as url:
        for arguments in [backup.arguments(["restore"], ["--only", "photos"]), back_up(node, tmp_path / "export")]:
            done = run("bucketsctl", *arguments, environment=backup.environment(node) | {"BUCKETS_ENDPOINT": url})
            assert done.returncode == 1 and "runs an earlier release" in done.stderr, done
