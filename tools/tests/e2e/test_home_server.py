"""One node that is switched off now and then, and idle for most of the day."""

import os
import pathlib
import time

import pytest

from bucketsd import Bucketsd, wait_until
from conftest import new_bucket
from deployment import wait_for_concern
from server_command import Server
from test_full_folder import server_on
from test_lifecycle import keys, rule, set_rules


def test_downtime_is_shown_and_does_not_delay_the_rules_of_later_objects():
    with Bucketsd(name="downtime", k=1, m=1, arguments=["--cache", "64MiB", "--lifecycle-day", "1s"]).format() as server:
        client = server.start().client()
        bucket = new_bucket(client)
        set_rules(client, bucket, rule("soon", Expiration={"Days": 1}))
        assert not any("behind" in one["title"] for one in server.info().get("attention", []))
        server.terminate()
        time.sleep(20)
        client = server.start().client()
        assert "explicit dates" in wait_for_concern(server, "the clock of locks and lifecycle rules is")["detail"]
        assert server.metric("buckets_lock_clock_lag_seconds") >= 15
        client.put_object(Bucket=bucket, Key="new", Body=b"x")
        # A wall clock that is steady for seven days would count as right.
        for _ in range(6):
            time.sleep(1)
            server.terminate()
            client = server.start().client()
        wait_until(lambda: not keys(client, bucket), 3)


@pytest.mark.long
@pytest.mark.seconds(500)
def test_an_idle_node_leaves_its_disks_alone_while_it_is_watched():
    # A device of its own: the counters of the process include the pages of the program, and leave out tmpfs.
    with server_on("ext4") as (server, volume):
        device = volume.stat().st_dev
        counters = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        client = server.client()
        bucket = new_bucket(client)
        set_rules(client, bucket, rule("later", Expiration={"Days": 30}))
        for number in range(50):
            client.put_object(Bucket=bucket, Key=str(number), Body=bytes(4000 * number))

        def watch():
            """Returns the reads and the writes of the device."""
            for path in ("/ready", "/minio/health/live", "/minio/health/cluster"):
                assert server.ask(path)[0] == 200, path
            assert server.scrape("/metrics")[0] == 200
            server.control("info", check=True)
            time.sleep(2)
            return counters.read_text().split()[0:5:4]

        # The clock of rules is stored after pauses that double, and each time the disk is watched for a minute.
        began = changed = time.monotonic()
        last = watch()
        while time.monotonic() < changed + 70:
            assert changed < began + 330
            if (now := watch()) != last:
                last, changed = now, time.monotonic()
        assert client.get_object(Bucket=bucket, Key="49")["Body"].read() == bytes(4000 * 49)
        assert watch() != last


@pytest.mark.long
@pytest.mark.seconds(300)
def test_a_resting_node_hardly_wakes_up_and_still_watches_its_folder() -> None:
    with Server("data") as server:
        client = server.start().client()
        bucket = new_bucket(client)
        client.put_object(Bucket=bucket, Key="photo", Body=bytes(200_000))
        # The usual figure is below 5 with io_uring. With epoll, each check of the folder wakes another thread. Load adds no wake-ups.
        wake_ups_max = 30 if 'backend="epoll"' in str(server.scrape()[1]) else 10
        wait_until(lambda: sum(server.wake_ups_of_threads(5)) < wake_ups_max, 150)

        # Neither a rename nor a health check ends the rest.
        (server.directory / "data").rename(server.directory / "moved")
        wait_until(lambda: server.ask("/ready")[0] != 200, 30)
        (server.directory / "moved").rename(server.directory / "data")
        wait_until(lambda: server.ask("/ready")[0] == 200, 30)
        (server.directory / "data" / "new-folder").mkdir()
        wait_until(lambda: "new-folder" in [one["Name"] for one in client.list_buckets()["Buckets"]], 30)
        assert client.get_object(Bucket=bucket, Key="photo")["Body"].read() == bytes(200_000)
