"""A file whose `stat` fails does not count as missing, so nothing is formatted or overwritten because of that."""

import subprocess

import pytest

import damage
from bucketsd import BINARIES, Bucketsd, run, wait_until
from server_command import Server

MARK = ".buckets-first-start"
LIBRARY = """
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int statx(int base, const char *path, int flags, unsigned mask, void *status) {
    const char *slash = path ? strrchr(path, '/') : NULL;
    if (slash && !strcmp(slash + 1, getenv("FAILING_NAME"))) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_statx, base, path, flags, mask, status);
}
"""


@pytest.fixture(scope="module")
def failing(tmp_path_factory):
    """Returns the variables with which each `stat` of a file with some name fails."""
    library = tmp_path_factory.mktemp("stat") / "failing.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", library, "-"], input=LIBRARY, text=True, check=True)
    return lambda name: {"LD_PRELOAD": str(library), "FAILING_NAME": name}


def try_to_start(node, arguments, environment):
    node.spawn(arguments, environment)
    wait_until(lambda: node.process.poll() is not None or node.ask("/ready")[0] == 200, tell=node.log_tail)
    node.process.kill()
    node.process.wait()
    node.process = None


def test_a_folder_that_has_served_is_not_formatted_again(failing):
    with Server("data", **failing(MARK)) as node:
        node.start().store_encrypted()
        node.terminate()
        node.variables = {}
        assert node.start().has_encrypted()


@pytest.mark.long
def test_a_disk_that_was_missing_at_the_start_loses_the_mark_that_allows_formatting():
    with Server("disk{1...4}") as node:
        node.start().terminate()
        (mark := node.disks[3] / MARK).touch()
        damage.take_away(node.disks[3])
        node.start()
        damage.bring_back(node.disks[3])
        wait_until(lambda: not mark.exists(), 30, node.log_tail)


@pytest.mark.parametrize("name", ["master.keys", ".buckets.sys"])
def test_the_master_key_and_the_disks_of_a_trial_stay(failing, name):
    with Bucketsd() as node:
        arguments = ["--dev", node.directory / "dev", "--listen", f"{node.host}:{node.port}", "--cores", "1"]
        try_to_start(node, arguments, {})
        files = [node.directory / "dev/master.keys", next(node.directory.glob("dev/*/.buckets.sys/format.json"))]
        before = [file.read_bytes() for file in files]
        try_to_start(node, arguments, failing(name))
        try_to_start(node, arguments, {})
        assert [file.read_bytes() for file in files] == before


def test_the_aliases_of_mc_stay(failing, tmp_path):
    (mc := tmp_path / "mc").symlink_to(BINARIES / "bucketsd")
    (config := tmp_path / "config.json").write_text('{"aliases": {"former": {}}}')
    with Server("data") as node:
        command = ["--config-dir", tmp_path, "alias", "set", "new", node.start().endpoint, node.access_key, node.secret_key]
        done = run(mc, *command, environment=failing(config.name))
    assert "former" in config.read_text() and "Input/output error" in done.stderr, done


def test_a_directory_that_may_exist_is_not_tortured(failing, tmp_path):
    done = run("bucketsctl", "local", "torture", "--dir", tmp_path, environment=failing(tmp_path.name))
    assert "Input/output error" in done.stderr and not list(tmp_path.iterdir()), done
