"""A copy takes the path of a disk while its node runs."""

import contextlib
import signal
import subprocess
import time

import botocore.exceptions
import pytest

from bucketsd import wait_until
from server_command import Server


@contextlib.contextmanager
def by_rename(path, copy):
    original = path.rename(path.with_name("original"))
    path.symlink_to(copy)
    yield
    path.unlink()
    original.rename(path)


@contextlib.contextmanager
def by_mount(path, copy):
    if subprocess.run(["mount", "--bind", copy, path], capture_output=True).returncode:
        pytest.skip("mounting needs root")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", path], check=True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("swap", "name", "variables"),
    [(by_rename, "data", {}), (by_mount, "data", {"BUCKETS_IO": "epoll"}), (by_mount, "ssd", {})],
)
def test_the_disk_is_out_of_service_until_the_original_is_back(swap, name, variables):
    with Server("data", **variables) as node:
        path, copy, witness = (node.directory / each for each in (name, "copy", "witness"))
        if name == "ssd":
            path.mkdir()
            node.arguments = ["--fast-device", path]
        node.start().store_encrypted()
        node.process.send_signal(signal.SIGSTOP)
        subprocess.run(["cp", "-a", path, copy], check=True)
        node.process.send_signal(signal.SIGCONT)
        subprocess.run(["cp", "-a", copy, witness], check=True)
        node.client(retries=3).put_object(Bucket="kept", Key="later", Body=b"later")

        with swap(path, copy):
            wait_until(lambda: "put the original back" in node.beside("info", check=False), tell=node.log_tail)
            # The node looks for the disk every two seconds.
            time.sleep(3)
            with pytest.raises(botocore.exceptions.ClientError):
                node.client().put_object(Bucket="kept", Key="refused")
        wait_until(lambda: "found the disk again" in node.log(), tell=node.log_tail)
        assert node.terminate() == 0
        subprocess.run(["diff", "-r", copy, witness], check=True)
        assert node.start().has_encrypted()
        assert node.client().get_object(Bucket="kept", Key="later")["Body"].read() == b"later"
