"""The choice between io_uring and epoll. `./test.sh epoll` runs all other tests without io_uring."""

import ctypes
import errno
import os
import subprocess
import sys

import pytest

from bucketsd import BINARIES, REPOSITORY, Bucketsd, clean_environment, run
from deployment import Deployment

FORBIDDEN = [sys.executable, REPOSITORY / "tools/tests/without_io_uring.py"]
BODIES = {f"of-{size}": os.urandom(size) for size in (0, 1000, 100_000, 5_000_000)}


def allows_io_uring():
    ctypes.CDLL(None, use_errno=True).syscall(425, 1, None)  # io_uring_setup, without its parameters
    return ctypes.get_errno() == errno.EFAULT


needs_io_uring = pytest.mark.skipif(not allows_io_uring(), reason="io_uring is forbidden")


@pytest.fixture
def node():
    with Bucketsd().format() as node:
        yield node


def write(node, bucket):
    s3 = node.client()
    s3.create_bucket(Bucket=bucket)
    for key, body in BODIES.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)


def check(node, bucket):
    s3 = node.client()
    assert {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in BODIES} == BODIES


def first_line(node):
    return node.log().splitlines()[0]


@needs_io_uring
def test_each_back_end_opens_what_the_other_left_in_a_crash(node):
    write(node.start(), "first")
    assert "starting with io_uring, because the kernel allows it" in first_line(node)
    node.kill()
    node.log_path.unlink()

    node.wrapper = lambda: FORBIDDEN
    check(node.start(), "first")
    assert "starting with epoll, because io_uring is forbidden by a seccomp profile" in first_line(node)
    shown = node.control("info", check=True).stdout
    assert "epoll" in shown and "seccomp" in shown, shown
    write(node, "second")
    node.kill()

    node.wrapper = list
    check(node.start(), "second")


@pytest.mark.parametrize("by", ["flag", "file", "variable"])
def test_epoll_that_is_asked_for_never_tries_io_uring(node, by):
    variable = "BUCKETS_IO=epoll" if by == "variable" else "BUCKETS_IO=io_uring"
    node.wrapper = lambda: [*FORBIDDEN, "--kill", "env", variable]
    if by == "flag":
        node.arguments += ["--io", "epoll"]
    if by == "file":
        node.configure('io = "epoll"')
    write(node.start(), "bucket")
    assert "starting with epoll, because it was asked for" in first_line(node)
    assert node.terminate() == 0


def test_a_back_end_that_cannot_be_had_is_refused(node):
    arguments = ["--disks", node.pattern, "--listen", f"127.0.0.1:{node.port}"]
    command = [*FORBIDDEN, BINARIES / "bucketsd", *arguments, "--io", "io_uring"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, env=clean_environment(), check=False)
    assert done.returncode == 1 and "io_uring is forbidden here" in done.stderr, done.stderr
    done = run("bucketsd", *arguments, environment={"BUCKETS_IO": "kqueue"})
    assert done.returncode == 1 and "BUCKETS_IO" in done.stderr and "auto, io_uring or epoll" in done.stderr, done.stderr


@needs_io_uring
def test_nodes_of_both_back_ends_form_a_cluster():
    with Deployment(nodes=3, disks=1, ec="2+1").format() as deployment:
        deployment.wrapper = lambda number: FORBIDDEN if number > 1 else []
        with_ring, with_epoll, other = deployment.start().nodes
        write(with_ring, "first")
        write(with_epoll, "second")
        deployment.wait_whole()
        assert sorted(machine["io"] for machine in with_ring.info()["machines"]) == ["epoll", "epoll", "io_uring"]
        assert other.terminate() == 0
        check(with_epoll, "first")
        check(with_ring, "second")
