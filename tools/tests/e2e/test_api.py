"""Programs in Rust that were written against the last release still compile."""

import io
import shutil
import subprocess
import tarfile

import pytest

from bucketsd import REPOSITORY, TARGET
from releases import MARKS, build_environment, output_of
from rust_signatures import broken, signatures
from test_upgrade import RELEASE_COMMIT

pytestmark = MARKS
WORK = TARGET / "api"
# The same as cargo-semver-checks uses. The JSON of rustdoc is not stable yet.
FLAGS = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow"
ENVIRONMENT = build_environment() | {"RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": FLAGS, "CARGO_TARGET_DIR": str(WORK / "build")}


def describe(tree, name):
    """Returns a folder with the JSON of each library. All trees are built at one path, and so share their dependencies."""
    source, described = WORK / "source", WORK / name
    for folder in (source, described, WORK / "build/doc"):
        shutil.rmtree(folder, ignore_errors=True)
    source.mkdir(parents=True)
    subprocess.run(["tar", "--extract", "--touch"], input=tree, cwd=source, check=True)
    output_of("cargo", "doc", "--locked", "--workspace", "--lib", "--no-deps", "--all-features", cwd=source, env=ENVIRONMENT)
    return (WORK / "build/doc").rename(described)


@pytest.fixture(scope="module")
def released():
    name = f"{RELEASE_COMMIT}-{output_of('rustc', '--version').split()[1]}"
    if (WORK / name).exists():
        return WORK / name
    return describe(subprocess.check_output(["git", "archive", RELEASE_COMMIT], cwd=REPOSITORY), name)


@pytest.fixture(scope="module")
def current():
    tree = io.BytesIO()
    with tarfile.open(fileobj=tree, mode="w") as archive:
        for name in output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=REPOSITORY).split("\0"):
            if (REPOSITORY / name).is_file():
                archive.add(REPOSITORY / name, name)
    return describe(tree.getvalue(), "current")


def test_every_public_item_keeps_its_path_and_signature(released, current):
    before = signatures(released)
    assert "buckets_s3::server::Limits::connections_max (struct_field)" in before
    assert broken(before, signatures(current)) == []


def test_cargo_semver_checks_finds_no_break(released, current):
    # Without the type of the release, a step from 0.1 to 0.2 would allow anything.
    check = [TARGET / "cargo-tools/bin/cargo-semver-checks", "semver-checks", "--release-type=minor"]
    commands = [[*check, "--baseline-rustdoc", file, "--current-rustdoc", current / file.name] for file in released.glob("*.json")]
    results = [subprocess.run(command, capture_output=True, text=True) for command in commands]
    failures = [done.stdout + done.stderr for done in results if done.returncode != 0]
    assert results and not failures, "\n".join(failures)


@pytest.mark.parametrize(
    ("before", "now", "expected"),
    [
        ("pub struct A { pub b: u8 }", "pub struct A { pub b: u16 }", ["lib::A::b (struct_field)"]),
        ("pub struct A { pub b: u8 }", "pub struct A { pub b: u8, c: u8 }", ["lib::A (struct)"]),
        ("pub enum A { B(Vec<u8>) }", "pub enum A { B(Vec<i8>), C }", ["lib::A (enum)", "lib::A::B::0 (struct_field)"]),
        ("pub struct A; impl A { pub fn b(&self) {} }", "pub struct A; impl A { pub fn b(&mut self) {} }", ["lib::A::b (function)"]),
        ("pub trait A {}", "pub trait A { fn b(); }", ["lib::A (trait)"]),
        ("pub struct A(u8); pub fn b(c: A) {}", "mod m { pub struct A(i8); } pub use m::A; pub fn b(d: m::A) {} pub fn e() {}", []),
        ("#[non_exhaustive] pub enum A { B }", "#[non_exhaustive] pub enum A { B, C }", []),
    ],
)
def test_the_comparison_sees_changed_types(before, now, expected, tmp_path):
    def of(source):
        (tmp_path / "lib.rs").write_text(source)
        output_of("rustdoc", "--edition=2024", "--crate-type=lib", *FLAGS.split(), "lib.rs", cwd=tmp_path, env=ENVIRONMENT)
        return signatures(tmp_path / "doc")

    assert broken(of(before), of(now)) == expected
