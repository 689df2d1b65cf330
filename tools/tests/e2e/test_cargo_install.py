"""`cargo install` builds working programs from the last commit."""

import shutil
import subprocess
import tempfile

import pytest

import releases
from bucketsd import REPOSITORY, TARGET
from releases import check_installation

pytestmark = releases.MARKS


@pytest.fixture
def target_with_dependencies():
    """Cargo takes the files of `--git` for unchanged, and would use our crates as any other commit has left them."""
    with tempfile.TemporaryDirectory(prefix="install-", dir=TARGET) as target:
        if (TARGET / "release").exists():
            shutil.copytree(TARGET / "release", f"{target}/release", symlinks=True, ignore=shutil.ignore_patterns("*buckets*"))
        yield target


def test_cargo_installs_the_last_commit_with_the_console(tmp_path, target_with_dependencies):
    command = ["cargo", "install", "--locked", "--git", REPOSITORY.as_uri(), "buckets-programs", "bucketsbench", "--root", tmp_path]
    environment = releases.build_environment() | {"CARGO_TARGET_DIR": target_with_dependencies, "CARGO_TERM_COLOR": "never"}
    built = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr[-5000:]
    assert "Compiling buckets-engine " in built.stderr and "Compiling buckets-tools-ctl " in built.stderr
    check_installation(tmp_path / "bin", [])
