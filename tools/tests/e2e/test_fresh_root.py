"""The README's commands work on Debian testing, for a user with sudo, and with a space in the path."""

import os
import shutil
import subprocess

import pytest

from bucketsd import REPOSITORY, free_port

pytestmark = [
    pytest.mark.long,
    pytest.mark.alone,
    pytest.mark.seconds(3 * 3600),
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("micromamba"), reason="needs root and micromamba"),
]

RUN = """
. tools/build-packages.sh
install_packages awscli
rm -rf data
: >/tmp/run.log
./run.sh --listen "127.0.0.1:$0" >>/tmp/run.log 2>&1 &
trap 'cat /tmp/run.log' EXIT
until grep -q 'aws s3 ls' /tmp/run.log; do kill -0 $!; sleep 1; done
eval "$(grep -o 'export .*' /tmp/run.log)"
aws s3 mb s3://programs
aws s3 cp --no-progress target/release/bucketsd s3://programs/
aws s3 cp --no-progress s3://programs/bucketsd /tmp/returned
cmp target/release/bucketsd /tmp/returned
kill $!
wait $!
"""

# A small program with both libraries in C stands for bucketsd, which would be built a third time.
INSTALL = """
. tools/build-packages.sh
install_packages $BUILD_PACKAGES
work=$(mktemp -d "/tmp/with space.XXXXXX")
trap 'rm -rf "$work"' EXIT
git clone --quiet . "$work/source"
cd "$work/source"
cargo new --quiet small
cargo add --quiet --package small glommio isal-sys
echo 'use isal_sys as _;
unsafe extern "C" { safe fn gf_mul(a: u8, b: u8) -> u8; }
fn main() { println!("{}", glommio::LocalExecutor::default().run(async { gf_mul(2, 3) })) }' >small/src/main.rs
sed -i '/^.lints/,+1d' small/Cargo.toml
git add --all
git -c user.name=user -c user.email=user@buckets.invalid commit --quiet --message small
cd "$work"
cargo install --locked --debug --git "file://$work/source" small --root . --target-dir target
bin/small
"""


def in_fresh_root(*command):
    script = REPOSITORY / "tools/tests/fresh-root.sh"
    done = subprocess.run([script, *command], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert done.returncode == 0, f"{done.stderr[-5000:]}\n{done.stdout[-10000:]}"
    return done.stdout


def test_the_tests_pass():
    assert " passed, 0 failed" in in_fresh_root("./test.sh").splitlines()[-1]


def test_the_quick_start_stores_and_returns_a_file():
    assert "download: s3://programs/bucketsd" in in_fresh_root("sh", "-ec", RUN, str(free_port()))


def test_cargo_installs_from_a_git_url():
    assert in_fresh_root("sh", "-ec", INSTALL) == "6\n"
