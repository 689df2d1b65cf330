"""The files of deploy/release.sh, made once for all tests that install them. BUCKETS_PACKAGES names a folder that has them already."""

import functools
import hashlib
import os
import pathlib
import platform
import random
import re
import shutil
import subprocess

import pytest

from bucketsd import REPOSITORY, TARGET, Bucketsd, clean_environment

CPUS = {"amd64": "x86_64", "arm64": "aarch64"}
(NATIVE,) = [name for name, cpu in CPUS.items() if cpu == platform.machine()]
(FOREIGN,) = CPUS.keys() - {NATIVE}
# Alone: the builds take all cores, and the tests of one process share them.
MARKS = [pytest.mark.long, pytest.mark.alone, pytest.mark.seconds(3600)]


def output_of(*command, **options):
    done = subprocess.run([*map(str, command)], stdin=subprocess.DEVNULL, capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{command} exited {done.returncode}\n{done.stdout[-5000:]}\n{done.stderr[-5000:]}"
    return done.stdout


def build_environment():
    """That of a user, without the settings of test.sh. All builds share one target folder, and so their dependencies."""
    of_tests = ("CARGO_INCREMENTAL", "CARGO_PROFILE_", "RUSTC_WORKSPACE_WRAPPER")
    return {name: value for name, value in clean_environment().items() if not name.startswith(of_tests)} | {"CARGO_TARGET_DIR": str(TARGET)}


@functools.cache
def folder():
    if given := os.environ.get("BUCKETS_PACKAGES"):
        return pathlib.Path(given).absolute()
    out = TARGET / "test-packages"
    shutil.rmtree(out, ignore_errors=True)
    assert output_of(REPOSITORY / "deploy/release.sh", "--profile", "release", "--out", out, env=build_environment()) == f"{out}\n"
    return out


def released(architecture, extension):
    (file,) = folder().glob(f"buckets*{architecture}.{extension}")
    return file


def released_wheel(architecture):
    (file,) = folder().glob(f"bucketsd-*-manylinux_2_28_{CPUS[architecture]}.whl")
    return file


def unpack_tarball(architecture, directory):
    """Returns the folder of the programs."""
    output_of("tar", "--extract", "--strip-components=1", "--file", released(architecture, "tar.gz"), "--directory", directory)
    return directory / "bin"


def emulator(architecture, libraries=None):
    cpu = CPUS[architecture]
    return [] if architecture == NATIVE else [f"qemu-{cpu}", "-L", libraries or f"/usr/{cpu}-linux-gnu"]


def use_programs(node, programs, wrapper):
    """For the next start of the node."""
    node.binaries, node.wrapper = programs, lambda: wrapper
    return node


def format_with_own_programs(node):
    for disk in node.disks:
        disk.mkdir()
    output_of(*node.wrapper(), node.binaries / "bucketsctl", "format", "--disks", node.pattern, "--ec", "2+2", "--small-disks")


def check_installation(programs, wrapper):
    """All three programs run, and a node serves a PUT, a GET and the console."""
    for name in ("bucketsd", "bucketsctl", "bucketsbench"):
        assert output_of(*wrapper, programs / name, "--version").split()[0] == name
    with use_programs(Bucketsd(), programs, wrapper) as node:
        format_with_own_programs(node)
        s3, body = node.start(120).client(), random.randbytes(3_000_001)
        s3.create_bucket(Bucket="first")
        assert s3.put_object(Bucket="first", Key="cat", Body=body)["ETag"] == f'"{hashlib.md5(body).hexdigest()}"'
        assert s3.get_object(Bucket="first", Key="cat")["Body"].read() == body
        status, page = node.ask("/buckets/console/")
        assert status == 200, page
        script = re.search(r'src="\./(assets/[^"]+\.js)"', page)[1]
        assert node.ask(f"/buckets/console/{script}")[0] == 200
        assert node.terminate() == 0
        assert script.encode() in (programs / "bucketsd").read_bytes(), "the console is read from a folder"
