"""`bucketsctl salvage` copies the objects of a stopped node to plain files, whatever is damaged."""

import contextlib
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import stat
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import old_disks
from bodies import MIB, body
from bucketsd import BINARIES, Bucketsd, clean_environment, run, scratch, wait_until
from damage import BLOCK, written_blocks
from server_command import Server
from wire import Wire

ARCHIVES = sorted(old_disks.ARCHIVES.glob("level*.tar.xz"), key=lambda archive: (len(archive.name), archive.name))
UNSAFE_KEYS = ["../../outside", "a//b", "trailing/", "dot/./dot", "nul\0", "n" * 300]
CLASHING_KEYS = ["clash", "clash/below"]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount")


class Salvage:
    """One run. Its files are read and removed at once."""

    def __init__(self, *arguments, **options):
        directory = scratch("salvaged")
        try:
            self.done = run("bucketsctl", "salvage", *arguments, "--to", directory / "to", "--json", timeout=600, **options)
            assert self.done.returncode in (0, 3, 4), self.done
            self.summary = json.loads(self.done.stdout)
            lines = [json.loads(line) for line in (directory / "to/objects.jsonl").read_bytes().splitlines()]
            self.ranges = [line for line in lines if line["key"] is None]
            self.lines = [line for line in lines if line["key"] is not None]
            self.read_files(directory)
        finally:
            shutil.rmtree(directory)
        self.current = {(line["bucket"], line["key"]): line for line in self.lines if line["isCurrent"]}
        assert len(self.current) == sum(line["isCurrent"] for line in self.lines)

    def read_files(self, directory):
        files = {directory / "to/objects.jsonl"}
        for line in self.lines:
            assert (line["file"] is None) == (line["state"] == "lost" or line["isDeleteMarker"]), line
            line["body"] = None
            if line["file"]:
                file = directory / "to" / line["file"]
                files.add(file)
                line["body"], line["mtime"] = file.read_bytes(), file.stat().st_mtime
        assert {path for path in directory.rglob("*") if not path.is_dir()} == files
        assert all(stat.S_IMODE(path.stat().st_mode) & 0o077 == 0 for path in directory.rglob("*"))

    def bodies(self):
        return {name: line["body"] for name, line in self.current.items() if line["file"]}

    def assert_whole(self, expected):
        assert self.done.returncode == 0, self.summary
        found = self.bodies()
        assert [name for name in expected.keys() | found.keys() if expected.get(name) != found.get(name)] == []

    def share_of(self, expected):
        """The share of the objects that came back. What is wrong or missing must be marked."""
        right = 0
        for (_, key), line in self.current.items():
            is_right = line["body"] is not None and line["body"] == expected.get(key)
            assert is_right or line["state"] != "whole", line["key"]
            right += is_right
        for key in expected.keys() - {key for _, key in self.current}:
            assert any((line["fromKey"] or "") <= key <= (line["toKey"] or key) for line in self.ranges), (key, self.ranges)
        assert right == len(expected) or self.done.returncode == 4
        return right / len(expected)


def state_of(*folders):
    """The hash and the time of each file."""
    found = {}
    for path in (path for folder in folders for path in [folder, *folder.rglob("*")]):
        digest = hashlib.sha256()
        if path.is_file():
            with path.open("rb") as file:
                for offset in written_blocks(path):
                    digest.update(b"%d" % offset + os.pread(file.fileno(), BLOCK, offset))
        found[path] = (digest.hexdigest(), path.stat().st_size, path.stat().st_mtime_ns)
    return found


@contextlib.contextmanager
def bad_sector(path, offset):
    with path.open("r+b", buffering=0) as file:
        before = os.pread(file.fileno(), BLOCK, offset)
        os.pwrite(file.fileno(), random.Random(offset).randbytes(len(before)), offset)
        try:
            yield
        finally:
            os.pwrite(file.fileno(), before, offset)


@contextlib.contextmanager
def missing(*paths):
    for path in paths:
        path.rename(path.with_name(f"away-{path.name}-"))
    try:
        yield
    finally:
        for path in paths:
            path.with_name(f"away-{path.name}-").rename(path)


def read_buckets(s3):
    found = {}
    for bucket in (bucket["Name"] for bucket in s3.list_buckets()["Buckets"]):
        for listed in s3.list_objects_v2(Bucket=bucket).get("Contents", []):
            found[bucket, listed["Key"]] = s3.get_object(Bucket=bucket, Key=listed["Key"])["Body"].read()
    return found


def write_shared(server, s3):
    """Copies, a snapshot, forks and deduplicated parts. Their sources are replaced afterwards."""
    s3.create_bucket(Bucket="shared")
    server.control("bucket", "deduplication", "shared", "on", check=True)
    for key in ("twin-1", "twin-2"):
        s3.put_object(Bucket="shared", Key=key, Body=body(2 * MIB, 1))
    for key, size in (("large", 2 * MIB), ("small", 100), ("deleted", 30_000), ("kept", 200)):
        s3.put_object(Bucket="shared", Key=key, Body=body(size, size), ServerSideEncryption="AES256")
    s3.copy_object(Bucket="shared", Key="copy", CopySource="shared/large", ServerSideEncryption="AES256")
    server.control("snapshot", "create", "shared", "before", check=True)
    server.control("bucket", "fork", "shared", "fork", "--snapshot", "before", check=True)
    s3.delete_object(Bucket="fork", Key="deleted")
    s3.put_object(Bucket="fork", Key="kept", Body=b"of the fork")
    server.control("bucket", "fork", "fork", "fork-of-fork", check=True)
    s3.delete_object(Bucket="fork", Key="twin-1")
    for key in ("large", "small"):
        s3.put_object(Bucket="shared", Key=key, Body=b"replaced")


def test_all_kinds_of_objects_come_out_after_a_kill():
    with Server("data") as server:
        folder = server.directory / "data"
        s3 = server.start().client()
        s3.create_bucket(Bucket="kinds", ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": old_disks.FAR_FUTURE}
        described = {"ContentType": "text/plain", "Metadata": {"colour": "green"}, "Tagging": "a=b%20c&d=", **lock}
        first = s3.put_object(Bucket="kinds", Key="file", Body=b"first")["VersionId"]
        etag = s3.put_object(Bucket="kinds", Key="file", Body=b"second", **described)["ETag"]
        modified = s3.head_object(Bucket="kinds", Key="file")["LastModified"].timestamp()
        s3.put_object(Bucket="kinds", Key="deleted", Body=b"deleted")
        s3.delete_object(Bucket="kinds", Key="deleted")
        write_shared(server, s3)
        s3.put_object(Bucket="kinds", Key="empty", Body=b"")
        server.control("bucket", "compression", "kinds", "on", "--suffix", ".log", check=True)
        old_disks.upload(s3, "kinds", "parts.log", [5 * MIB, 1000], ServerSideEncryption="AES256")
        expected = read_buckets(s3)
        for key in UNSAFE_KEYS + CLASHING_KEYS:
            expected["kinds", key] = key.encode()
            s3.put_object(Bucket="kinds", Key=key, Body=key.encode())

        refused = run("bucketsctl", "salvage", folder, "--to", server.directory / "early")
        assert refused.returncode == 1 and "in use by another process" in refused.stderr, refused
        assert not (server.directory / "early").exists()
        server.kill()
        before = state_of(folder)

        found = Salvage(folder, "--versions")
        found.assert_whole(expected)
        line = found.current["kinds", "file"]
        assert (line["file"], line["size"], f'"{line["etag"]}"', int(line["mtime"])) == ("objects/kinds/file", 6, etag, modified)
        assert (line["metadata"], line["tags"]) == ({"colour": "green"}, {"a": "b c", "d": ""})
        assert line["headers"]["content-type"] == "text/plain"
        assert line["lock"] == {"mode": "GOVERNANCE", "retainUntil": "2120-01-01T00:00:00Z", "legalHold": False}
        renamed = {line["key"] for line in found.lines if (line["file"] or "").startswith("other/")}
        assert renamed in [{*UNSAFE_KEYS, key} for key in CLASHING_KEYS]
        old = {line["file"]: line["body"] for line in found.lines if not line["isCurrent"]}
        assert old[f"versions/kinds/file/{first}"] == b"first" and b"deleted" in old.values()
        assert old["snapshots/shared/before/large"] == body(2 * MIB, 2 * MIB) and old["snapshots/shared/before/small"] == body(100, 100)
        assert state_of(folder) == before

        with missing(*folder.glob(".buckets.sys/master.keys*")):
            without_key = Salvage(folder)
            assert without_key.done.returncode == 4 and all(line["isCurrent"] for line in without_key.lines)
            assert "--master-keys" in without_key.current["shared", "copy"]["reason"]
            assert without_key.current["kinds", "file"]["state"] == "whole"

        (server.directory / "link").symlink_to(folder)
        for to, why in ((folder / "out", "is inside"), (server.directory / "link/out", "is inside"), (server.directory, "not empty")):
            refused = run("bucketsctl", "salvage", folder, "--to", to)
            assert refused.returncode == 1 and why in refused.stderr and not (folder / "out").exists(), refused


@pytest.mark.parametrize(
    "archive", [*(pytest.param(old, marks=pytest.mark.long) for old in ARCHIVES[:-1]), ARCHIVES[-1]], ids=lambda path: path.name
)
def test_old_disks_come_out_also_without_two_of_four(archive):
    directory = scratch("old")
    try:
        buckets = old_disks.unpack(archive, directory)["answers"]["buckets"]
        expected = {(name, key): one["Body"] for name, bucket in buckets.items() for key, one in bucket["versions"].items()}
        for gone in ([], [directory / "disk1", directory / "disk3"]):
            with missing(*gone):
                found = Salvage(directory / "disk{1...4}", "--versions", "--master-keys", directory / "master.keys")
            assert found.ranges == [] and len(found.summary["faults"]) == len(gone), found.summary
            lines = {(line["bucket"], f"{line['key']} {line['version']}"): line for line in found.lines if not line["isDeleteMarker"]}
            assert lines.keys() == expected.keys()
            for name, line in lines.items():
                if line["key"].endswith("sse-c"):
                    assert line["state"] == "lost" and "SSE-C" in line["reason"]
                else:
                    assert line["state"] == "whole" and hashlib.sha256(line["body"]).hexdigest() == expected[name], name
    finally:
        shutil.rmtree(directory)


def put_all(server, bodies):
    def put(keys):
        with Wire(server) as wire:
            for key in keys:
                assert wire.put("many", key, bodies[key]).status == 200

    keys = list(bodies)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(put, [keys[start::8] for start in range(8)]))


def test_the_newest_replica_counts_and_too_few_are_marked():
    with Bucketsd(k=2, m=1).format() as server:
        server.start().client().create_bucket(Bucket="many")
        put_all(server, {f"key-{number}": b"old" for number in range(20)})
        assert server.terminate() == 0
        with missing(server.disks[0]):
            bodies = {f"key-{number}": b"new" for number in range(20)}
            server.start()
            put_all(server, bodies)
            server.kill()
        for disks in (server.disks, server.disks[:2]):
            Salvage(*disks).assert_whole({("many", key): new for key, new in bodies.items()})
        outdated = Salvage(server.disks[0])
        assert outdated.share_of(bodies) == 0 and outdated.summary["maybeOutdated"] == 20


@contextlib.contextmanager
def packed_folder(count, is_killed):
    """A stopped node whose objects are mostly in packs. Some were replaced or deleted. Returns the folder, and the bodies by key."""
    with Server("data") as server:
        server.arguments += ["--pack-after", "1s"]
        s3 = server.start().client()
        s3.create_bucket(Bucket="many")
        sizes = random.Random(count).choices([40, 700, 3000, 9000], [4, 4, 2, 1], k=count)
        bodies = {f"d{number % 7}/{number:06}": body(size + number % 50, number) for number, size in enumerate(sizes)}
        put_all(server, bodies)
        wait_until(lambda: server.metric("buckets_bodies_packed_total") >= count * 0.8, seconds=200, tell=server.log_tail)
        keys = list(bodies)
        replaced = {key: b"replaced " + key.encode() for key in keys[::40]}
        put_all(server, replaced)
        s3.delete_objects(Bucket="many", Delete={"Objects": [{"Key": key} for key in keys[1::200]]})
        s3.put_object(Bucket="many", Key="encrypted", Body=b"secret", ServerSideEncryption="AES256")
        bodies = {key: one for key, one in (bodies | replaced).items() if key not in keys[1::200]} | {"encrypted": b"secret"}
        time.sleep(0.3)
        if is_killed:
            server.kill()
        else:
            assert server.terminate() == 0
        yield server.directory / "data", bodies


@pytest.fixture(scope="module")
def stopped():
    with packed_folder(800, is_killed=False) as found:
        yield found


def tables(folder, index):
    found = sorted(folder.glob(f".buckets.sys/{index}/*.tbl"))
    assert found, index
    return found


@pytest.mark.parametrize("name", ["format.json", "superblock", "topology.json", "groups/00000001.0/root-a", "wal", "checkpoint"])
def test_a_small_file_is_not_needed(stopped, name):
    """Nor is its second copy, which earlier format levels do not have."""
    folder, bodies = stopped
    with missing(*folder.glob(f".buckets.sys/{name}*")):
        Salvage(folder).assert_whole({("many", key): one for key, one in bodies.items()})


def test_the_index_the_filter_and_the_tail_of_a_table_are_not_needed(stopped):
    folder, bodies = stopped
    table = tables(folder, "groups/00000001.0")[-1]
    for pages in (1, 2, 3):
        with bad_sector(table, table.stat().st_size - pages * BLOCK):
            assert Salvage(folder).share_of(bodies) == 1


def test_without_roots_all_may_be_outdated(stopped):
    folder, bodies = stopped
    with missing(*folder.glob(".buckets.sys/groups/00000001.0/root-*")):
        found = Salvage(folder)
    assert found.share_of(bodies) > 0.9 and found.done.returncode == 4


def test_second_copies_stand_in(stopped):
    folder, bodies = stopped
    lost = tables(folder, "groups/00000000.0")
    with missing(*lost, folder / ".buckets.sys/master.keys"):
        found = Salvage(folder)
    found.assert_whole({("many", key): one for key, one in bodies.items()})
    assert f"{lost[0]} is missing or damaged" in found.summary["faults"]


def test_a_missing_index_is_named(stopped):
    folder, bodies = stopped
    with missing(index := folder / ".buckets.sys/groups/00000001.0", folder / ".buckets.sys/wal"):
        found = Salvage(folder)
    assert found.share_of(bodies) < 1 and f"{index} is missing or empty" in found.summary["faults"]


def test_a_terminal_shows_the_progress(stopped, tmp_path):
    ours, theirs = os.openpty()
    with open(ours, "rb", buffering=0) as terminal, open(theirs, "wb") as stderr:
        subprocess.run([BINARIES / "bucketsctl", "salvage", stopped[0], "--to", tmp_path], stderr=stderr, check=True, timeout=600)
        assert re.search(rb"\d+ objects, .* 0 lost", terminal.read(4096))


def test_a_bucket_without_a_name_has_its_id(stopped):
    folder, bodies = stopped
    with missing(*tables(folder, "groups/00000000.0*")):
        found = Salvage(folder)
    assert found.share_of(bodies) > 0.99 and found.summary["withoutBucketName"] == len(bodies) - 1
    assert all(re.fullmatch(r"[0-9a-f-]{36}", bucket) for bucket, _ in found.current)


def test_packs_are_read_without_their_manifests(stopped):
    folder, bodies = stopped
    with contextlib.ExitStack() as damage:
        for table in tables(folder, "groups/00000001.0"):
            if (at := table.read_bytes().find(b"o" + bytes(16))) >= 0:
                damage.enter_context(bad_sector(table, at - at % BLOCK))
        found = Salvage(folder)
    assert 0.7 < found.share_of(bodies) < 1 and found.ranges


def test_packs_are_found_without_the_chunk_table_and_the_log(stopped):
    folder, bodies = stopped
    with missing(*tables(folder, "chunks.0"), *folder.glob(".buckets.sys/chunks.0.copy/*"), folder / ".buckets.sys/wal"):
        assert Salvage(folder).share_of(bodies) > 0.9


def test_a_bad_sector_of_a_pack_costs_only_the_bodies_in_it(stopped):
    folder, bodies = stopped
    (space,) = folder.glob(".buckets.sys/space/*.space")
    at = space.read_bytes().rfind(next(one for one in bodies.values() if 3000 <= len(one) < 4000))
    assert at >= 0
    sector = space.read_bytes()[at - at % BLOCK - 40 : at - at % BLOCK + BLOCK + 40]
    with bad_sector(space, at - at % BLOCK):
        found = Salvage(folder)
    assert found.share_of(bodies) < 1 and any(str(space) in fault for fault in found.summary["faults"])
    lost = [bodies[line["key"]] for line in found.lines if line["state"] == "lost"]
    assert all(one[:40] in sector or one[-40:] in sector for one in lost)


def test_an_old_copy_of_the_fast_device_has_nothing_whole():
    with Server("data") as node:
        (fast := node.directory / "ssd").mkdir()
        node.arguments = ["--fast-device", fast, "--fast-device-is-mirrored"]
        node.start().store_encrypted()
        node.terminate()
        subprocess.run(["cp", "-a", fast, old := node.directory / "old"], check=True)
        node.start().client(retries=3).put_object(Bucket="kept", Key="object", Body=b"new")
        node.terminate()
        Salvage(*node.folders).assert_whole({("kept", "object"): b"new"})
        shutil.rmtree(fast)
        old.rename(fast)
        found = Salvage(*node.folders)
        assert (found.done.returncode, found.summary["whole"]) == (4, 0), found.summary
        assert "is an old copy" in " ".join(found.summary["faults"])


def test_the_log_is_read_behind_a_gap():
    with Server("data") as server:
        folder = server.directory / "data"
        s3 = server.start().client()
        s3.create_bucket(Bucket="many")
        for key, one in (("key", b"old body"), ("key", b"body in the gap"), ("later", b"later"), ("last", b"last")):
            s3.put_object(Bucket="many", Key=key, Body=one)
        server.kill()
        (log,) = (log for log in folder.glob(".buckets.sys/wal/*.wal") if b"body in the gap" in log.read_bytes())
        at = log.read_bytes().find(b"body in the gap")
        with bad_sector(log, at - at % BLOCK):
            found = Salvage(folder)
            text = run("bucketsctl", "salvage", folder, "--to", server.directory / "to")
        states = {key: (line["state"], line["body"]) for (_, key), line in found.current.items()}
        assert states == {"key": ("maybe-outdated", b"old body"), "later": ("whole", b"later"), "last": ("whole", b"last")}
        assert found.ranges and text.returncode == 4 and "has lost records" in text.stdout, text


@pytest.mark.long
@pytest.mark.seconds(1800)
@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
def test_no_bad_sector_of_the_metadata_costs_more_than_two_percent(is_killed):
    """The first block of each table of chunks, the largest batches of the log, which move bodies to packs, and seeded places."""
    with packed_folder(20_000, is_killed) as (folder, bodies):
        seeded, places = random.Random(1), []
        for file in [*folder.rglob("*.tbl"), *folder.rglob("*.wal")]:
            content, written = file.read_bytes(), written_blocks(file)
            is_batch = [content.startswith(b"BKTWAL", at) for at in written]
            long_batches = [at for at, *starts in zip(written, is_batch, is_batch[1:], is_batch[2:], strict=False) if not any(starts)]
            for offsets in (written, long_batches if file.suffix == ".wal" else written[:1]):
                places += [(file, at) for at in seeded.sample(offsets, min(2, len(offsets)))]
        for file, at in places:
            with bad_sector(file, at):
                share = Salvage(folder).share_of(bodies)
            print(file.relative_to(folder), at, share)
            assert share >= 0.98, (file, at)


@pytest.mark.long
def test_split_partitions_come_out():
    with Bucketsd().format() as server:
        server.start().client().create_bucket(Bucket="many")
        bodies = {f"key-{number}": body(100 * number, number) for number in range(300)}
        put_all(server, bodies)
        new = [server.directory / f"disk{number}" for number in range(5, 13)]
        for disk in new:
            disk.mkdir()
        server.control("set", "add", *new, "--disks", server.pattern, check=True)
        topology = server.disks[0] / ".buckets.sys/topology.json"
        wait_until(lambda: json.loads(topology.read_text()).get("splits", {}).get("done"), seconds=200, tell=server.log_tail)
        later = {f"key-{number}": b"later" for number in range(0, 400, 3)}
        put_all(server, later)
        server.kill()
        Salvage(*server.disks, *new).assert_whole({("many", key): one for key, one in (bodies | later).items()})


@pytest.mark.long
@needs_root
def test_a_read_only_mount_is_read_and_a_full_target_is_named(stopped):
    folder, bodies = stopped
    source, small = (folder.parent / name for name in ("read-only", "small"))
    for directory in (source, small):
        directory.mkdir()
    script = f"""mount --bind {folder} {source} && mount -o remount,bind,ro {source} && mount -t tmpfs -o size=1m tmpfs {small} || exit 9
        {BINARIES}/bucketsctl salvage {source} --to {folder.parent}/to || exit 9
        {BINARIES}/bucketsctl salvage {source} --to {small}; code=$?; ls {small}; exit $code"""
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script], env=clean_environment(), capture_output=True, text=True)
    assert done.returncode == 1 and f"{small} is full" in done.stderr and "incomplete" not in done.stdout, done
    assert all((folder.parent / "to/objects/many" / key).read_bytes() == one for key, one in bodies.items())


def peak_bytes(folder):
    arguments = [BINARIES / "bucketsctl", "salvage", folder, "--to", folder.parent / "to"]
    with subprocess.Popen(arguments, env=clean_environment(), stdout=subprocess.DEVNULL) as process:
        peak = 0
        while process.poll() is None:
            found = re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())
            peak = int(found[1]) << 10 if found else peak
            time.sleep(0.02)
    assert process.returncode == 0
    return peak


@pytest.mark.long
@pytest.mark.seconds(1800)
def test_memory_does_not_grow_with_the_objects():
    peaks = []
    for count in (30_000, 90_000):
        with packed_folder(count, is_killed=False) as (folder, _):
            peaks.append(peak_bytes(folder))
    print(peaks)
    assert peaks[1] < peaks[0] + 8 * MIB, peaks
