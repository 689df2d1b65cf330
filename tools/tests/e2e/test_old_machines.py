"""The packages run with an old C library, on a system without a compiler, and on CPUs without AVX."""

import hashlib
import os
import pathlib
import random
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import checksums
import releases
from bucketsd import REPOSITORY, TARGET, Bucketsd, clean_environment
from releases import CPUS, NATIVE, check_installation, output_of, use_programs

pytestmark = releases.MARKS

FIRST_TEST = """
import subprocess

def test_an_object_is_stored(s3):
    s3.create_bucket(Bucket="first")
    s3.put_object(Bucket="first", Key="cat", Body=b"meow" * 500_000)
    assert s3.get_object(Bucket="first", Key="cat")["Body"].read() == b"meow" * 500_000
    assert subprocess.check_output(["bucketsctl", "--version"]).startswith(b"bucketsctl ")
"""
# The mounts and the processes end with the command.
IN_ROOT = 'mount -t proc proc "$0/proc"; mount --rbind /sys "$0/sys"; mount --rbind /dev "$0/dev"; chroot "$0" "$@" || exit'


@pytest.fixture(scope="module")
def oldest_libraries():
    """The folder with glibc 2.28 for each architecture, and with a libgcc_s that needs no newer one."""
    folder = TARGET / "oldest-libraries"
    script = ". tools/build-packages.sh; . deploy/architectures.sh; . deploy/old-glibc.sh; install_old_glibc \"$0\""
    output_of("sh", "-ec", script, folder, cwd=REPOSITORY)
    roots = {}
    for architecture, cpu in CPUS.items():
        roots[architecture] = folder / f"files/{cpu}-conda-linux-gnu/sysroot"
        if not (roots[architecture] / "lib64/libgcc_s.so.1").exists():
            platform = {"amd64": "linux-64", "arm64": "linux-aarch64"}[architecture]
            places = ["--root-prefix", folder / "downloads", "--prefix", folder / cpu, "--platform", platform]
            output_of("micromamba", "create", "--yes", *places, "--override-channels", "-c", "conda-forge", "libgcc")
            shutil.copy(folder / cpu / "lib/libgcc_s.so.1", roots[architecture] / "lib64")
    return roots


@pytest.mark.parametrize("architecture", CPUS)
def test_the_tarball_serves_with_the_oldest_glibc(architecture, oldest_libraries, tmp_path):
    programs, libraries = releases.unpack_tarball(architecture, tmp_path), oldest_libraries[architecture] / "lib64"
    loader = [*releases.emulator(architecture), str(libraries / "ld-2.28.so"), "--library-path", str(libraries)]
    loaded = re.findall(r"=> (/.*) \(0x", output_of(*loader, "--list", programs / "bucketsd"))
    assert loaded and {pathlib.Path(path).parent for path in loaded} == {libraries}
    check_installation(programs, loader)


@pytest.fixture(scope="module")
def debian_11():
    """A system with Python, pytest and boto3, as debootstrap makes it."""
    if os.geteuid() != 0:
        pytest.skip("only root can make the system and enter it")
    root = TARGET / "debian-11"
    if not (root / "finished").exists():
        shutil.rmtree(root, ignore_errors=True)
        packages = "--include=python3-venv,python3-pytest,python3-boto3"
        output_of("unshare", "--mount", "debootstrap", "--variant=minbase", packages, "bullseye", root)
        (root / "finished").touch()
    assert not list(root.glob("usr/bin/*cc"))
    return root


@pytest.mark.parametrize("way", ["Tarball", "Python wheel"])
def test_the_manual_leads_to_a_first_put_on_debian_11(debian_11, way):
    page = (REPOSITORY / "docs/reference/install.md").read_text()
    *installation, start = re.search(rf"^## {way}\n.*?```sh\n(.*?)```", page, re.M | re.S)[1].splitlines()
    assert start == "bucketsd server ./data"
    home = debian_11 / "tmp/user"
    for folder in (home, debian_11 / "usr/local/bin"):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
    (home / "conftest.py").write_text(re.search(r"```python\n(.*?)```", page, re.S)[1])
    (home / "test_first.py").write_text(FIRST_TEST)
    for file in (releases.released(NATIVE, "tar.gz"), releases.released_wheel(NATIVE)):
        shutil.copy(file, home)
    commands = "\n".join(installation).replace("sudo ", "").replace("amd64", NATIVE).replace("x86_64", CPUS[NATIVE])
    if way == "Python wheel":
        commands = f"python3 -m venv --system-site-packages venv\n. venv/bin/activate\n{commands}"
    script = f"cd /tmp/user\n{commands}\npython3 -m pytest"
    environment = {"PATH": "/usr/local/bin:/usr/bin:/bin:/usr/sbin", "HOME": "/tmp/user", "PIP_NO_INDEX": "1"}
    in_root = ["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", IN_ROOT, debian_11]
    began = time.monotonic()
    printed = output_of(*in_root, "sh", "-ec", script, env=environment)
    print(f"{way}: installed, started, tested and stopped in {time.monotonic() - began:.1f} s")
    assert " 1 passed" in printed


# The default of virtual machines has only SSE3. The Atoms of small NAS boxes have SSE4.2, and the newer ones instructions for AES and SHA.
@pytest.mark.parametrize("model", ["qemu64", "Nehalem", "Snowridge"])
def test_a_cpu_without_avx_stores_what_others_read(model, tmp_path):
    programs = releases.unpack_tarball("amd64", tmp_path)
    wrapper = [*(releases.emulator("amd64") or ["qemu-x86_64"]), "-cpu", model]
    bodies = {f"plain/{number}": random.randbytes(1_000_000 + number) for number in range(16)}
    algorithms = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"]
    (tmp_path / "master.keys").touch(0o600)
    (tmp_path / "master.keys").write_text("01" * 32)
    with use_programs(Bucketsd(arguments=["--master-keys", tmp_path / "master.keys"]), programs, wrapper) as node:
        releases.format_with_own_programs(node)
        s3 = node.start(120).client()
        s3.create_bucket(Bucket="old")
        # Bodies that arrive together are hashed by other code than a single body.
        with ThreadPoolExecutor(len(bodies)) as pool:
            etags = pool.map(lambda key: s3.put_object(Bucket="old", Key=key, Body=bodies[key])["ETag"], bodies)
            assert list(etags) == [f'"{hashlib.md5(body).hexdigest()}"' for body in bodies.values()]
        text = random.randbytes(150_000).hex().encode()
        settings = {name: {checksums.field(name): checksums.checksum(name, text)} for name in algorithms}
        settings |= {"sealed": {"ServerSideEncryption": "AES256"}, "text.log": {}}
        node.control("bucket", "compression", "old", "on", "--suffix", ".log", check=True)
        for key, more in settings.items():
            bodies[key] = text
            s3.put_object(Bucket="old", Key=key, Body=text, **more)
        keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
        output_of(*wrapper, programs / "bucketsctl", "verify", "--endpoint", node.endpoint, env=clean_environment() | keys)
        node.settle()
        assert node.terminate() == 0

        # Without two disks, each reader has to decode the parity that the old CPU has computed.
        for disk in node.disks[:2]:
            shutil.rmtree(disk)
        for reader in (wrapper, releases.emulator("amd64")):
            s3 = use_programs(node, programs, reader).start(120).client()
            assert [key for key, body in bodies.items() if s3.get_object(Bucket="old", Key=key)["Body"].read() != body] == []
            assert node.terminate() == 0
