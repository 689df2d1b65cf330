"""Each way of docs/reference/install.md gives programs that serve outside of the checkout. The other architecture runs in qemu-user."""

import json
import re
import subprocess
import sys
import zipfile

import pytest

import releases
from bucketsd import REPOSITORY
from releases import CPUS, FOREIGN, NATIVE, check_installation, emulator, output_of, released

pytestmark = releases.MARKS


def test_each_file_has_a_checksum():
    checked = output_of("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=releases.folder())
    names = {released(architecture, extension).name for architecture in CPUS for extension in ("tar.gz", "deb", "oci.tar")}
    names |= {releases.released_wheel(architecture).name for architecture in CPUS}
    assert {line.partition(":")[0] for line in checked.splitlines()} == names


@pytest.mark.parametrize("architecture", CPUS)
def test_the_tarball_serves(architecture, tmp_path):
    check_installation(releases.unpack_tarball(architecture, tmp_path), emulator(architecture))
    instructions = (tmp_path / "systemd/bucketsd.service").read_text().partition("[Unit]")[0]
    named = re.findall(r" ((?:bin|systemd|target|deploy)/\S+|node\.toml)", instructions)
    assert named and [name for name in named if not list(tmp_path.glob(name))] == []


@pytest.mark.parametrize("architecture", CPUS)
def test_the_debian_package_serves(architecture, tmp_path):
    """test_debian_package.py runs its installation scripts."""
    package = released(architecture, "deb")
    assert output_of("dpkg-deb", "--field", package, "Architecture").strip() == architecture
    output_of("dpkg-deb", "--extract", package, tmp_path)
    assert "bucketsctl disk replace" in output_of("zcat", tmp_path / "usr/share/man/man1/bucketsctl.1.gz")
    check_installation(tmp_path / "usr/bin", emulator(architecture))


def test_the_wheel_installs_the_programs_of_the_tarball_and_no_module(tmp_path):
    venv = tmp_path / "with space"
    output_of(sys.executable, "-m", "venv", venv)
    pip = [venv / "bin/python", "-m", "pip", "--disable-pip-version-check"]
    before = set(venv.rglob("*"))
    output_of(*pip, "install", "--no-index", releases.released_wheel(NATIVE))
    added = {path.name for path in set(venv.rglob("*")) - before if ".dist-info" not in str(path)}
    assert added == {"bucketsd", "bucketsctl", "bucketsbench"}
    assert (venv / "bin/bucketsd").read_bytes() == (releases.unpack_tarball(NATIVE, tmp_path) / "bucketsd").read_bytes()
    check_installation(venv / "bin", [])
    # pipx and uv link to the programs from another folder.
    (tmp_path / "link").symlink_to(venv / "bin/bucketsctl")
    assert output_of(tmp_path / "link", "--version").split()[0] == "bucketsctl"

    foreign = subprocess.run([*pip, "install", "--no-index", releases.released_wheel(FOREIGN)], capture_output=True, text=True)
    assert "not a supported wheel on this platform" in foreign.stderr
    with zipfile.ZipFile(releases.released_wheel(FOREIGN)) as wheel:
        (program,) = [name for name in wheel.namelist() if name.endswith("/scripts/bucketsd")]
        assert wheel.read(program) == (releases.unpack_tarball(FOREIGN, tmp_path) / "bucketsd").read_bytes()


def test_packing_again_replaces_only_untagged_builds_of_the_same_version_and_architecture(tmp_path):
    programs, out = releases.unpack_tarball(NATIVE, tmp_path), tmp_path / "with space"
    number = output_of(programs / "bucketsd", "--version").split()[1].partition("+")[0]

    def untagged(version, architecture):
        archives = {f"buckets-{version}-git1-linux-{architecture}.{extension}" for extension in ("tar.gz", "oci.tar")}
        wheel = f"bucketsd-{version}.dev1-py3-none-manylinux_2_28_{CPUS[architecture]}.whl"
        return archives | {wheel, f"buckets_{version}~git1_{architecture}.deb"}

    replaced = untagged(number, NATIVE)
    kept = untagged(number, FOREIGN) | untagged("0.1.0", NATIVE) | {f"buckets-0.1.0-linux-{NATIVE}.tar.gz", "notes.txt"}
    out.mkdir()
    for name in replaced | kept:
        (out / name).touch()
    output_of(REPOSITORY / "deploy/release.sh", "--binaries", programs, "--out", out, env=releases.build_environment())
    present = {path.name for path in out.iterdir()}
    assert kept <= present and not replaced & present
    assert sorted(name.rpartition(".")[2] for name in present - kept) == ["SHA256SUMS", "deb", "gz", "tar", "whl"]


def unpack_image(architecture, tmp_path):
    """Returns the root folder of the image."""

    def blob(descriptor):
        return tmp_path / "blobs" / descriptor["digest"].replace(":", "/")

    output_of("tar", "--extract", "--file", released(architecture, "oci.tar"), "--directory", tmp_path)
    (descriptor,) = json.loads((tmp_path / "index.json").read_text())["manifests"]
    manifest, root = json.loads(blob(descriptor).read_text()), tmp_path / "root"
    assert json.loads(blob(manifest["config"]).read_text())["architecture"] == architecture
    root.mkdir()
    for layer in manifest["layers"]:
        output_of("tar", "--extract", "--file", blob(layer), "--directory", root)
    return root


@pytest.mark.parametrize("architecture", CPUS)
def test_the_image_has_each_library_that_its_files_need(architecture, tmp_path):
    files = [path for path in (unpack_image(architecture, tmp_path) / "usr").rglob("*") if path.is_file()]
    binaries = [path for path in files if not path.is_symlink() and path.read_bytes().startswith(b"\x7fELF")]
    needed = set(re.findall(r"Shared library: \[(.*)\]", output_of("readelf", "--dynamic", *binaries)))
    assert "libcurl.so.4" in needed and needed - {path.name for path in files} == set()


def test_the_files_of_the_foreign_image_serve(tmp_path):
    """test_image.py runs the native one in containers."""
    root = unpack_image(FOREIGN, tmp_path)
    for name in ("sh", "curl"):
        assert CPUS[FOREIGN] in output_of(*emulator(FOREIGN, root), root / "bin" / name, "--version")
    check_installation(root / "usr/local/bin", emulator(FOREIGN, root))


def test_a_build_without_npm_fails_unless_the_console_is_declined(tmp_path):
    clone, script = tmp_path / "clone", tmp_path / "build"
    output_of("git", "clone", REPOSITORY, clone)
    output_of("rustc", "--edition=2024", REPOSITORY / "tools/node/build.rs", "-o", script)

    def build(**variables):
        environment = {"PATH": "/nowhere", "OUT_DIR": str(tmp_path), **variables}
        return subprocess.run([script], cwd=clone / "tools/node", env=environment, capture_output=True, text=True)

    refused = build(PROFILE="release")
    assert refused.returncode == 1 and "Node.js" in refused.stderr and "BUCKETS_WITHOUT_CONSOLE=1" in refused.stderr
    assert build(PROFILE="release", BUCKETS_WITHOUT_CONSOLE="1").returncode == 0
    assert build(PROFILE="debug").returncode == 0
