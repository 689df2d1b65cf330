"""A node on a modest machine: one folder, no privileges, any file system, little memory."""

import contextlib
import json
import os
import pathlib
import random
import re
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest
import zstandard

import damage
from bucketsd import TARGET, Bucketsd, run, wait_until
from select_requests import COUNT, NO_HEADER, PARQUET, compressed, stored
from select_tables import database, parquet_of
from wire import Wire

MIB = 1 << 20
BUCKET = "modest"
NOBODY = 65534


class Server(Bucketsd):
    """`bucketsd server` on some folders."""

    def __init__(self, folders=1, directory=None):
        super().__init__(directory, k=folders, m=0, name="modest")
        self.through = []

    def wrapper(self):
        return self.through

    def spawn(self):
        return super().spawn(["server", *self.disks, "--address", f"{self.host}:{self.port}", *self.arguments])

    def first_line(self):
        return self.control("info", "--wait=30", check=True).stdout.splitlines()[0]

    def concessions(self):
        (machine,) = self.info()["machines"]
        assert self.metric("buckets_concessions") == len(machine["concessions"])
        shown = self.control("info").stdout
        assert all(f"limited: {text}" in shown for text in machine["concessions"]), shown
        return "\n".join(machine["concessions"])


def fill(node):
    sizes = [0, 20_000, 70_000, MIB + 1, *range(3000, 3040)]
    bodies = {f"k{size}": random.randbytes(size) for size in sizes}
    with Wire(node) as wire:
        assert wire.request("PUT", f"/{BUCKET}").status == 200
        for key, body in bodies.items():
            assert wire.put(BUCKET, key, body).status == 200
    return bodies


def check(node, bodies):
    with Wire(node) as wire:
        for key, body in bodies.items():
            answer = wire.get(BUCKET, key)
            assert answer.status == 200 and answer.body == body, (key, answer.status, node.log_tail())


def upload(s3, key, parts):
    names = {"Bucket": BUCKET, "Key": key}
    names["UploadId"] = s3.create_multipart_upload(**names)["UploadId"]
    done = [{"PartNumber": n, "ETag": s3.upload_part(**names, PartNumber=n, Body=part)["ETag"]} for n, part in enumerate(parts, 1)]
    s3.complete_multipart_upload(**names, MultipartUpload={"Parts": done})


def taken_bytes(node):
    return sum(path.stat().st_blocks * 512 for disk in node.disks for path in damage.files_of(disk))


@contextlib.contextmanager
def mounted(kind, options, device=None):
    """A new file system, at a path that any user may reach."""
    with tempfile.TemporaryDirectory() as place:
        done = subprocess.run(["mount", "-t", kind, "-o", options, device or kind, place], capture_output=True, text=True)
        if done.returncode != 0:
            pytest.skip(f"cannot mount {kind}: {done.stderr.strip()}")
        try:
            yield pathlib.Path(place)
        finally:
            subprocess.run(["umount", "-l", place], check=True)


@contextlib.contextmanager
def limited(node):
    """Lets the node start in new control groups below those of this process, with 256 MiB and half a CPU."""
    own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    own = {name: path for names, path in own.items() for name in names.split(",")}
    version_1 = {"memory": {"memory.limit_in_bytes": 256 * MIB}, "cpu": {"cpu.cfs_quota_us": 50_000}}
    version_2 = {"": {"memory.max": 256 * MIB, "cpu.max": "50000 100000"}}
    with contextlib.ExitStack() as stack:
        for controller, limits in (version_1 if "memory" in own else version_2).items():
            group = pathlib.Path(f"/sys/fs/cgroup/{controller}{own[controller]}") / node.directory.name
            try:
                group.mkdir()
                stack.callback(group.rmdir)
                for name, value in limits.items():
                    (group / name).write_text(str(value))
            except OSError as error:
                pytest.skip(f"cannot create a control group: {error}")
            node.through += ["sh", "-c", 'echo $$ > "$0" && exec "$@"', group / "cgroup.procs"]
        stack.callback(node.end)
        yield


@pytest.mark.parametrize(("folders", "why"), [(1, "1 disk ok, but objects are stored only once"), (4, "all 4 disks ok, but disks share")])
def test_a_new_node_takes_little_space_and_says_that_it_has_no_redundancy(folders, why):
    with Server(folders) as node:
        assert node.start().first_line().startswith(f"no redundancy: {why}")
        info = node.info()
        assert (info["verdict"], info["sets"][0]["noRedundancy"], info["sets"][0]["deviceFailuresTolerated"]) == ("safe", True, 0)
        assert (node.metric("buckets_verdict"), node.metric("buckets_set_no_redundancy")) == (0, 1)
        bodies = fill(node)
        node.kill()
        check(node.start(), bodies)
        assert taken_bytes(node) < 40 * MIB


@pytest.mark.parametrize(
    ("folders", "state", "advice"),
    [
        (1, "(1+0, 1 disk): no redundancy, each object is stored only once", "add disks"),
        (4, "(2+2, 4 disks): no redundancy, disks share a device, whose failure loses data", "put the disks"),
    ],
)
def test_info_of_a_new_node_promises_no_redundancy_and_says_how_to_get_it(folders, state, advice):
    with Server(folders) as node:
        shown = node.start().control("info", "--wait=30", check=True).stdout
    lines = shown.splitlines()
    assert f"set 0 {state}" in lines and "repairs: nothing to repair" in lines, shown
    assert lines[-1].startswith(f"  for redundancy, {advice}") and not re.search("(may|can) fail", shown), shown
    assert re.search(r"^space: 0 B stored; .+ available for new objects$", shown, re.MULTILINE), shown


@pytest.mark.parametrize(
    ("devices", "expected"),
    [
        ("abcd", "safe: all 4 disks ok, 2 disks can fail without data loss"),
        ("aabb", "safe: all 4 disks ok, 2 disks can fail without data loss; disks share devices, of which only 1 can fail"),
        ("abbb", "no redundancy: all 4 disks ok, but disks share a device, whose failure loses data"),
    ],
)
def test_folders_on_one_device_count_as_one(devices, expected):
    with contextlib.ExitStack() as stack, Server() as node:
        places = {device: stack.enter_context(mounted("tmpfs", "size=1g")) for device in set(devices)}
        node.disks = [places[device] / f"disk{number}" for number, device in enumerate(devices)]
        assert node.start().first_line() == expected


def test_only_a_single_disk_is_formatted_without_parity():
    with Server(2) as node:
        refused = run("bucketsctl", "format", "--disks", node.pattern, "--ec", "1+0")
        assert refused.returncode != 0 and "1+0 is for a single disk" in refused.stderr, refused


def test_damage_of_the_only_copy_is_reported_and_never_served():
    with Server() as node:
        bodies = fill(node.start())
        node.terminate()
        damage.flip(node.disks[0], seed=1, share=1, only=lambda path: path.suffix == ".space")
        node.start().control("scrub", "start", check=True)
        wait_until(lambda: len(node.info()["unreadable"]) == 2, tell=node.info)
        wait_until(lambda: ".space is damaged, and no other disk has its data" in node.control("info").stdout, tell=node.info)
        said = node.control("info").stdout
        assert said.startswith("at risk: ") and "some objects cannot be repaired" in said
        with Wire(node) as wire:
            for key in ("k70000", f"k{MIB + 1}"):
                assert wire.get(BUCKET, key).status in (500, 503)
                assert wire.put(BUCKET, key, bodies[key]).status == 200
        check(node, bodies)


@pytest.mark.long
def test_one_folder_gets_more_and_then_may_be_lost():
    with Server().configure('limits.pack_after = "1s"\n') as node:
        bodies = fill(node.start())
        parts = [random.randbytes(5 * MIB), b"end"]
        upload(node.client(), "parts", parts)
        bodies["parts"] = b"".join(parts)
        wait_until(lambda: node.metric("buckets_bodies_packed_total") > 0, tell=node.log_tail)
        node.kill()
        check(node.start(), bodies)
        new = [node.directory / f"disk{number}" for number in (2, 3, 4)]
        for disk in new:
            disk.mkdir()
        node.control("disk", "add", *new, "--disks", node.disks[0], "--wait", check=True)
        node.disks += new
        node.control("set", "recode", "2+2", check=True)
        wait_until(lambda: not node.info()["recoded"], 120, tell=node.info)
        assert "choose a code with parity" in node.control("set", "recode", "1+0").stderr
        assert json.loads(node.control("verify", "--json").stdout)["verdict"] == "safe"
        node.settle()
        node.kill()
        for disk in node.disks[:2]:
            damage.empty(disk)
        check(node.start(), bodies)


@pytest.mark.parametrize("kind", ["tmpfs", "overlay", "ramfs"])
def test_a_user_without_privileges_needs_only_one_writable_folder(kind):
    with Server() as node:
        layers = {name: tempfile.mkdtemp(dir=node.directory) for name in ("lowerdir", "upperdir", "workdir")}
        options = {"tmpfs": "size=512m", "ramfs": "rw", "overlay": ",".join(map("=".join, layers.items()))}
        with mounted(kind, options[kind]) as place:
            os.chown(place, NOBODY, NOBODY)
            node.disks = [place]
            # The program is opened first, because this user may not reach its folder.
            as_nobody = f'setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups /proc/self/fd/9 "$@" 9< "$0"'
            script = f"mount -o remount,bind,ro / && cd / && exec prlimit --memlock=65536 {as_nobody}"
            node.through = ["unshare", "--mount", "--propagation", "private", "sh", "-c", script]
            bodies = fill(node.start())
            node.kill()
            check(node.start(), bodies)
            assert node.first_line().startswith("no redundancy: 1 disk ok")
            assert node.metrics()["buckets_io_backend"] == {'backend="epoll"': 1}
            if kind == "ramfs":
                for lack in ("direct I/O", "fallocate"):
                    assert lack in node.concessions() and lack in node.log()
            assert node.terminate() == 0


@contextlib.contextmanager
def large_sectors(image, sector_bytes):
    """A file system that opens files with O_DIRECT and refuses writes of 4 KiB, as OpenZFS does on a machine with larger pages."""
    image.touch()
    os.truncate(image, 2048 * MIB)
    done = subprocess.run(["losetup", "--find", "--show", f"--sector-size={sector_bytes}", image], capture_output=True, text=True)
    if done.returncode != 0:
        pytest.skip(f"no loop device with such sectors: {done.stderr.strip()}")
    device = done.stdout.strip()
    try:
        subprocess.run(["mkfs.ext4", "-qF", "-b", str(sector_bytes), device], check=True, capture_output=True)
        with mounted("ext4", "rw", device) as place:
            yield place
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)
        image.unlink()


@pytest.mark.long
@pytest.mark.parametrize("sector_bytes", [16 << 10, 64 << 10])
def test_direct_io_in_larger_units_falls_back_to_the_page_cache(tmp_path, sector_bytes):
    with large_sectors(tmp_path / "image", sector_bytes) as place, Server() as node:
        node.disks = [place]
        bodies = fill(node.start())
        node.kill()
        check(node.start(), bodies)
        assert "direct I/O in units of 4 KiB" in node.concessions()


@pytest.mark.long
def test_a_disk_with_larger_units_joins_a_running_node(tmp_path):
    with large_sectors(tmp_path / "image", 16 << 10) as place, Server() as node:
        bodies = fill(node.start())
        node.control("disk", "add", place, "--disks", node.disks[0], "--wait", check=True)
        assert "2 disks ok" in node.first_line()
        check(node, bodies)


@pytest.mark.long
def test_a_small_volume_fills_up_and_is_used_again():
    with mounted("tmpfs", "size=400m") as place, Server() as node:
        node.disks = [place]
        bodies, large = fill(node.start()), random.randbytes(4 * MIB)

        def put(number):
            with Wire(node) as wire:
                return wire.put(BUCKET, str(number), large).status

        count = next(number for number in range(100) if put(number) != 200)
        assert count > 50 and put(count) == 507
        with Wire(node) as wire:
            assert all(wire.request("DELETE", f"/{BUCKET}/{number}").status == 204 for number in range(count))
        for number in range(count - 5):
            wait_until(lambda number=number: put(number) == 200, tell=node.log_tail)
        check(node, bodies | {"0": large})


def test_a_node_sizes_itself_by_its_control_group():
    with Server() as node, limited(node):
        check(node.start(), fill(node))
        assert node.metric("buckets_cores") == 1
        said = "with 256 MiB of memory, caches get 32 MiB"
        assert said in node.concessions() and said in node.log()
        # The limits of two cores together would exceed the memory.
        node.kill()
        node.arguments = [*node.arguments, "--cores", "2"]
        assert node.start().metric("buckets_cores") == 1
        assert "uses 1 of the 2 configured cores, because each needs 256 MiB" in node.concessions()


@pytest.mark.long
def test_queries_keep_within_256_mib():
    large = parquet_of(database(), f"SELECT repeat('x', {100 * MIB}) AS a, '{random.randbytes(2 * MIB).hex()}' AS b", "COMPRESSION zstd")
    # The whole window is used.
    window = zstandard.ZstdCompressionParameters(window_log=25)
    text = zstandard.ZstdCompressor(compression_params=window).compress((random.randbytes(100_000).hex() + "\n").encode() * 200)
    with Server() as node, limited(node):
        s3 = node.start().client(retries=10)
        s3.create_bucket(Bucket=BUCKET)
        stored(s3, BUCKET, large, PARQUET).select().assert_failed("OverMaxParquetBlockSize", "64 MiB")
        queried = stored(s3, BUCKET, text, compressed(NO_HEADER, "ZSTD"))
        with ThreadPoolExecutor(12) as pool:
            assert set(pool.map(lambda _: queried.select(COUNT).text, range(24))) == {"200\n"}
        node.check_alive()


@pytest.mark.long
@pytest.mark.seconds(600)
@pytest.mark.parametrize("folders", [1, 4])
def test_256_mib_are_enough_under_heavy_load(folders):
    # Not with the other disks of the tests: on tmpfs, the objects would count as memory of the node.
    with Server(folders, tempfile.mkdtemp(prefix="modest-", dir=TARGET)) as node, limited(node):
        bodies, s3, part = fill(node.start()), node.client(retries=10), random.randbytes(5 * MIB)

        def bench(name, job):
            access = ["--endpoint", node.endpoint, "--access-key", node.access_key, "--secret-key", node.secret_key]
            run("bucketsbench", *access, "--bucket", name, "--timeout", "120s", *job.split(), timeout=280, check=True)

        jobs = {
            "large-puts": "--rw put --size 8MiB --iodepth 48 --ops 96",
            "large-gets": "--rw get --size 8MiB --iodepth 48 --objects 16 --ops 200 --verify",
            "small-puts": "--rw put --size 1KiB-16KiB --iodepth 64 --ops 30000",
        }
        with ThreadPoolExecutor(16) as pool:
            work = [pool.submit(bench, *job) for job in jobs.items()]
            work += [pool.submit(upload, s3, f"parts{number}", [part] * 3) for number in range(12)]
        node.check_alive()
        for done in work:
            done.result()
        # A download that waits for memory holds none. Each of these would keep 1 MiB or more.
        bench("large-gets", "--rw get --size 8MiB --iodepth 190 --objects 16 --ops 300 --verify")
        status = dict(line.split(":", 1) for line in pathlib.Path(f"/proc/{node.process.pid}/status").read_text().splitlines())
        peak_kib, program_kib = (int(status[name].split()[0]) for name in ("VmHWM", "RssFile"))
        assert peak_kib - program_kib < 190 * 1024, status
        # Recovery has to fit, too.
        node.kill()
        check(node.start(60), bodies | {"parts0": part * 3})
