"""One node that is switched off now and then, and idle for most of the day."""

import pathlib
import re
import time

import pytest

from bucketsd import Bucketsd, wait_until
from conftest import new_bucket
from deployment import wait_for_concern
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
@pytest.mark.seconds(400)
def test_an_idle_node_leaves_its_disks_alone_while_it_is_watched():
    with Bucketsd(name="idle", k=1, m=1, arguments=["--cache", "64MiB"]).format() as server:
        client = server.start().client()
        bucket = new_bucket(client)
        set_rules(client, bucket, rule("later", Expiration={"Days": 30}))
        for number in range(50):
            client.put_object(Bucket=bucket, Key=str(number), Body=bytes(4000 * number))

        def watch(seconds):
            """Returns the bytes that the process has read from devices, and written to them."""
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                for path in ("/ready", "/metrics", "/minio/health/live", "/minio/health/cluster"):
                    assert server.ask(path)[0] == 200, path
                assert server.info()["verdict"] == "safe"
                time.sleep(2)
            return re.findall(r"^(?:read|write)_bytes: \d+", pathlib.Path(f"/proc/{server.process.pid}/io").read_text(), re.M)

        before = watch(150)
        assert watch(70) == before
        assert client.get_object(Bucket=bucket, Key="49")["Body"].read() == bytes(4000 * 49)
        assert watch(1) != before
