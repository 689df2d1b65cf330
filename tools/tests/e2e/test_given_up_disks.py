"""Disks are lost for good. They are replaced, or an operator lets the deployment continue without them."""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import damage
from bodies import KIB, body
from bucketsd import Bucketsd, wait_until
from test_replaced_disks import BUCKET, check, conditions, fill, until
from wire import Wire


def put_at_last(server, key, data, seconds=60):
    deadline = time.monotonic() + seconds
    with Wire(server) as wire:
        while (answer := wire.put(BUCKET, key, data)).status != 200:
            assert time.monotonic() < deadline, (answer, server.log_tail())
            time.sleep(0.2)


@contextlib.contextmanager
def reading(server, bodies):
    """Reads these objects again and again meanwhile. No read may fail."""
    is_over = threading.Event()

    def read():
        while not is_over.is_set():
            check(server, bodies)

    with ThreadPoolExecutor(1) as pool:
        reads = pool.submit(read)
        try:
            yield
        finally:
            is_over.set()
        reads.result()


@pytest.mark.seconds(300)
def test_half_of_the_disks_is_lost_and_the_deployment_goes_on():
    with Bucketsd(name="recovered").format() as server:
        server.start()
        bodies = fill(server)
        server.settle()
        pattern = ",".join(str(disk) for disk in server.disks)
        lost = server.disks[1:3]
        for dry_run in ([], ["--dry-run"]):
            refused = server.control("recover", *lost, *dry_run)
            assert refused.returncode == 1 and "is in service" in refused.stderr, refused
        with reading(server, dict(bodies)):
            for disk in lost:
                damage.empty(disk)
                until(server, "missing", disk)
        check(server, bodies)
        with Wire(server) as wire:
            assert wire.put(BUCKET, "new", b"new").status == 503
        shown = server.control("info").stdout
        assert f"permanently lost: bucketsctl recover 1 2 --endpoint {server.endpoint}\n" in shown, shown
        assert "sudo bucketsctl disk replace" not in shown, shown
        # Still so after a restart with half of the disks.
        server.kill()
        server.start()
        check(server, bodies)
        with reading(server, dict(bodies)):
            told = server.control("recover", *lost, check=True).stdout
            # Also before there are new disks.
            bodies["on two disks"] = body(20 * KIB, "on two disks")
            put_at_last(server, "on two disks", bodies["on two disks"])
        assert "bucketsctl disk replace" in told, told
        assert ", lost" in server.control("disk", "list").stdout
        bodies["new"] = body(20 * KIB, "new")
        for disk in lost:
            server.control("disk", "replace", disk, "--disks", pattern, check=True)
        put_at_last(server, "new", bodies["new"])
        for disk in lost:
            until(server, "ok", disk)
        check(server, bodies)
        # The new disks are ok. Chunks that readers reported earlier are still being checked.
        wait_until(lambda: server.control("info").returncode == 0, tell=server.log_tail)
        # The new disks are sufficient without the old ones.
        damage.empty(server.disks[0])
        until(server, "missing", server.disks[0])
        put_at_last(server, "newer", b"newer")
        check(server, bodies)


@pytest.mark.seconds(300)
def test_a_lost_disk_is_healed_by_the_others():
    with Bucketsd(name="healed", k=2, m=1, arguments=["--cache", "64MiB", "--heal-after", "3s"]).format() as server:
        server.start()
        bodies = fill(server)
        spare = server.directory / "spare"
        spare.mkdir()
        pattern = ",".join(str(disk) for disk in server.disks)
        server.control("disk", "add", spare, "--disks", pattern, "--wait", check=True)
        lost = server.disks[0]
        damage.empty(lost)
        until(server, "missing", lost)
        wait_until(lambda: ", lost" in server.control("disk", "list").stdout and server.info()["moves"] == 0, 120, server.log_tail)
        check(server, bodies)
        # Another disk may fail now.
        damage.empty(server.disks[1])
        until(server, "missing", server.disks[1])
        check(server, bodies)
        put_at_last(server, "new", b"new")
        server.control("disk", "remove", lost, check=True)
        assert str(lost) not in conditions(server)


def test_what_moves_is_paused_and_goes_on():
    with Bucketsd(name="paused", k=2, m=1).format("--partitions", "12") as server:
        server.start()
        bodies = fill(server)
        spare = server.directory / "spare"
        spare.mkdir()
        pattern = ",".join(str(disk) for disk in server.disks)
        assert "has to be replaced; with 1 more disk" in server.control("info").stdout
        # It is on by default.
        assert "set 0 keeps nothing free" in server.control("set", "reserve", check=True).stdout
        assert "no space is kept free" in server.control("set", "reserve", "off", check=True).stdout
        assert "set 0 keeps nothing free" in server.control("set", "reserve", "on", check=True).stdout
        assert "moves are paused" in server.control("job", "pause", check=True).stdout
        shown = server.control("disk", "add", spare, "--disks", pattern, check=True).stdout
        # Twelve partitions can be shared out evenly, so the moves begin without splits.
        assert "add no space" in shown and "split" not in shown, shown
        time.sleep(8)
        told = server.control("job", "list").stdout
        assert "paused" in told and server.info()["moves"] > 0, told
        assert str(spare) in server.control("job", "show").stdout
        server.control("job", "throttle", "20MiB", check=True)
        assert "20 MiB/s" in server.control("job", "throttle", check=True).stdout
        server.control("job", "resume", check=True)
        wait_until(lambda: server.info()["moves"] == 0, tell=server.log_tail)
        check(server, bodies)
        told = server.control("info").stdout
        assert "its data is rebuilt on the others" in told and "or disks share a file system" in told, told
