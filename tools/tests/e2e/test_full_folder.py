"""The only folder is on a real file system that another program fills, or that copies on write."""

import contextlib
import itertools
import os
import shutil
import subprocess

import pytest

from bodies import KIB, MIB, assert_same, body
from bucketsd import wait_until
from iceberg_rest import Rest, append
from server_command import Server
from wire import Wire

BUCKET = "files"
pytestmark = [pytest.mark.long, pytest.mark.seconds(300)]


@contextlib.contextmanager
def server_on(kind):
    if os.geteuid() != 0 or not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"this takes root and mkfs.{kind}")
    with Server("volume/data") as server:
        image, volume = server.directory / "image", server.directory / "volume"
        volume.mkdir()
        with open(image, "wb") as file:
            file.truncate(700 * MIB)
        subprocess.run([f"mkfs.{kind}", "-q", image], check=True, capture_output=True)
        if subprocess.run(["mount", "-o", "loop", image, volume], capture_output=True, check=False).returncode != 0:
            pytest.skip(f"cannot mount {kind} here")
        try:
            with Wire(server.start()) as wire:
                assert wire.request("PUT", f"/{BUCKET}").status == 200
            yield server, volume
        finally:
            subprocess.run(["umount", "--lazy", volume], check=True)


def fill(volume):
    for _ in range(3):
        with contextlib.suppress(OSError), open(volume / "other", "ab", buffering=0) as file:
            while True:
                file.write(bytes(MIB))
        subprocess.run(["sync", "-f", volume], check=False)


def used_bytes(volume):
    subprocess.run(["sync", "-f", volume], check=True)
    space = os.statvfs(volume)
    return (space.f_blocks - space.f_bfree) * space.f_frsize


def put_all(wire, keys, data):
    assert {wire.put(BUCKET, key, data).status for key in keys} == {200}


def delete_all(wire, keys):
    assert {wire.delete(BUCKET, key).status for key in keys} == {204}


def read_all(server, keys, data):
    with Wire(server) as wire:
        assert {key for key, *_ in wire.list_all(BUCKET)} >= set(keys)
        for key in keys:
            assert_same(wire.get(BUCKET, key).body, data)


@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs"])
def test_deletes_end_a_file_system_that_another_program_has_filled(kind):
    data, keys = body(MIB, kind), [str(number) for number in range(280)]
    kept = keys[::4]
    with server_on(kind) as (server, volume):
        with Wire(server) as wire:
            put_all(wire, keys, data)
            fill(volume)
            wait_until(lambda: "is full" in server.control("info").stdout)
            assert wire.put(BUCKET, "new", data).status == 507
            delete_all(wire, set(keys) - set(kept))
            wait_until(lambda: wire.put(BUCKET, "new", data).status == 200, seconds=90)
        server.kill()
        read_all(server.start(), [*kept, "new"], data)


def test_deleting_some_small_objects_of_each_pack_frees_their_space_on_a_full_disk():
    data = body(60 * KIB, "thumbnail")
    with server_on("ext4") as (server, _):
        (server.directory / "node.toml").write_text('[limits]\npack_after = "2s"\n')
        server.arguments += ["--config", str(server.directory / "node.toml")]
        server.terminate()
        with Wire(server.start()) as wire:
            keys = list(itertools.takewhile(lambda key: wire.put(BUCKET, key, data).status == 200, map(str, itertools.count())))
            deleted = keys[::4]
            delete_all(wire, deleted)
            for key in deleted[: len(deleted) // 2]:
                wait_until(lambda key=key: wire.put(BUCKET, key, data).status == 200, seconds=120, tell=server.log_tail)
        server.terminate()
        read_all(server.start(), set(keys) - set(deleted), data)


def test_a_catalog_refuses_commits_until_deletes_have_made_room():
    with server_on("ext4") as (server, volume), Wire(server) as wire:
        rest = Rest(wire, BUCKET)
        rest.ok("POST", "namespaces", {"namespace": ["n"]})
        kept = rest.create("n", "kept")["metadata-location"]
        folder = rest.create("n", "large")["metadata"]["location"].removeprefix(f"s3://{BUCKET}/")
        put_all(wire, [f"{folder}/data/{number}" for number in range(250)], body(MIB, "rows"))
        fill(volume)
        wait_until(lambda: wire.put(BUCKET, "probe", b"").status == 507)
        assert rest.error("POST", "namespaces/n/tables/kept", append(1))[0] == 507
        assert rest.error("DELETE", "namespaces/n/tables/large?purgeRequested=true")[0] == 507
        assert rest.ok("GET", "namespaces/n/tables/kept")["metadata-location"] == kept
        files = [key for key, *_ in wire.list_all(BUCKET) if key.startswith(folder)]
        assert len(files) == 251
        delete_all(wire, files)
        wait_until(lambda: rest.send("DELETE", "namespaces/n/tables/large").status == 204, seconds=90)
        committed = rest.ok("POST", "namespaces/n/tables/kept", append(1))["metadata-location"]
        server.kill()
        with Wire(server.start()) as again:
            rest = Rest(again, BUCKET)
            assert [table["name"] for table in rest.ok("GET", "namespaces/n/tables")["identifiers"]] == ["kept"]
            assert rest.ok("GET", "namespaces/n/tables/kept")["metadata-location"] == committed


def test_lone_bodies_leave_the_room_of_the_index_to_deletes():
    data = body(64 * KIB, "lone")
    with server_on("ext4") as (server, volume), Wire(server) as wire:
        put_all(wire, ["inline"], data)
        assert server.metric("buckets_disk_chunks_finished_total") == 0
        # Less than a tenth is left for chunks.
        space = os.statvfs(volume)
        with open(volume / "other", "wb") as file:
            os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - 160 * MIB)
        wait_until(lambda: "full: uploads are refused" in server.log())
        put_all(wire, ["chunked"], data)
        wait_until(lambda: server.metric("buckets_disk_chunks_finished_total") == 1, seconds=10)


def test_btrfs_without_a_free_byte_is_read_also_after_a_restart():
    data, keys = body(100 * KIB, "kept"), [str(number) for number in range(20)]
    with server_on("btrfs") as (server, volume):
        with Wire(server) as wire:
            put_all(wire, keys, data)
        for stop in (server.kill, server.terminate):
            stop()
            # The snapshot keeps all space that the node may free.
            subprocess.run(["btrfs", "subvolume", "snapshot", volume, volume / stop.__name__], check=False, capture_output=True)
            fill(volume)
            read_all(server.start(), keys, data)
            with Wire(server) as wire:
                wait_until(lambda wire=wire: wire.put(BUCKET, "new", data).status == 507)
            read_all(server, keys, data)
            assert server.info()["sets"][0]["disks"][0]["condition"] == "ok"


def test_constant_data_takes_constant_space_on_btrfs_which_keeps_its_checksums():
    data, keys = body(500 * KIB, "constant"), [f"0-{number}" for number in range(120)]
    with server_on("btrfs") as (server, volume), Wire(server) as wire:
        put_all(wire, keys, data)
        for turn in range(1, 4):
            gone = keys[turn - 1 :: 3]
            limit = used_bytes(volume) - len(gone) * len(data) // 2
            delete_all(wire, gone)
            wait_until(lambda limit=limit: used_bytes(volume) < limit)
            keys[turn - 1 :: 3] = [f"{turn}-{number}" for number in range(len(gone))]
            put_all(wire, keys[turn - 1 :: 3], data)
        read_all(server, keys, data)
        (space,) = volume.rglob("*.space")
        assert "C" not in subprocess.check_output(["lsattr", space], text=True).split()[0]
