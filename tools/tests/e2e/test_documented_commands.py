"""Runs the commands of the documentation: `./run.sh`, and those of the reference on a cluster of `bucketsctl local start`."""

import contextlib
import importlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import textwrap
import time

import pytest

from bucketsd import BINARIES, REPOSITORY, TARGET, clean_environment, free_port, run, scratch
from guide_pages import END_OF_WALK_THROUGH

# The page on testing is last, because it removes the cluster.
NAMES = ["backup", "monitoring", "quotas", "runbooks", "scaling", "upgrading", "testing"]
PAGES = ["docs/guide/cluster.md", *(f"docs/reference/{name}.md" for name in NAMES)]
# Shell commands: in a fence, indented after an empty line, or the first one in a row of a table.
COMMANDS = re.compile(
    r"^( *)```sh\n(?P<fenced>.*?)^\1```$"
    r"|(?<=\n\n)(?P<indented>(?: {4,}[^\n]+\n+)+)"
    r"|^\|[^\n]*?`(?P<row>bucketsctl [^`\n]+)`",
    re.MULTILINE | re.DOTALL,
)

# What does not run here, by a part of its text.
LEFT_OUT = {
    "local torture": "takes minutes; test_torture.py runs it",
    "mkfs.xfs /dev/nvme1n1": "needs a disk",
    "apt install ./buckets_*.deb": "test_debian_package.py installs the package",
    "topology new 'http://node{1...": "needs several machines",
    "bucketsd server 'http://node{1...": "needs several machines",
    "format --cluster /etc/buckets": "needs several machines",
    "node add": "needs another machine; test_growing.py adds nodes",
    "node4.disks": "needs another machine",
    "node*.disks": "needs another machine",
    "node remove node2": "needs more than three machines",
    "put-bucket-logging": "needs the settings of the aws CLI; test_client_boto3.py sends that request",
    "bucketsctl restore": "needs a new deployment; test_backup.py runs it",
    "or with --generation ID": "needs a new deployment; test_guide.py restores one",
    "--generation 1f0c22ab": "needs the generations of a replaced server; test_backup_history.py removes them",
    "pay/salaries.xls": "needs an audit log",
    "bucketsctl secret replace": "needs `bucketsd server`; test_secret_replacement.py has such nodes",
    "night-job": "needs a stolen key; test_stolen_key.py follows that runbook",
    "-of-thief": "needs a stolen key; test_stolen_key.py follows that runbook",
    "$attack_began": "needs a stolen key; test_stolen_key.py follows that runbook",
    "verify --offline": "needs stopped nodes; test_verify.py has them",
    "disk check": "needs a stopped node; test_damaged_start.py has one",
    "bucketsctl salvage": "needs a stopped node; test_salvage.py has one",
    "disk add /mnt/new --disks /mnt/old": "needs a single folder with a bad sector; test_bad_sectors.py has one",
    "node name node1": "needs a node without a cluster file; test_growing.py has one",
}
# What only the long run has time for.
LONG = ["bucketsctl speedtest", "bucketsctl profile", "disk replace '/mnt/disk{1...4}'", "disk add /mnt/disk5"]
# What the pages expect to have happened before.
BEFORE = {
    "passphrase --init": "for key in cat/1.jpg 2025/cat; do echo photo | rclone rcat buckets:photos/$key; done",
    "bucket fork fixtures": "bucketsctl bucket create fixtures",
    # Moved away, because the server could create files during a removal.
    "disk replace /mnt/disk3": "mv /mnt/disk3 $(mktemp -d -p .); mkdir /mnt/disk3",
    "chown -R buckets:": "bucketsctl local kill 3",
    "disk replace '/mnt/disk{1...4}'": "bucketsctl local kill 3; rm -r /mnt/disk{1..4}; mkdir /mnt/disk{1..4}",
    "disk add /mnt/disk5": "mkdir /mnt/disk5",
}
# From machines to processes and directories.
SUBSTITUTIONS = {
    # Left out: packages, disks and logs of the machine.
    r"(?m)^(apt|blkid|chown|dmesg|journalctl|mkfs\.xfs|systemctl daemon-reload|umount)\b": r"# \g<0>",
    r"systemctl enable --now bucketsd": "bucketsctl local start",
    r"systemctl restart bucketsd": "bucketsctl local restart 2",
    r"sleep 5": "true",
    r"/mnt/usb/buckets": "usb",
    # Twelve disks in memory would take a gigabyte each.
    r"bucketsctl speedtest": r"\g<0> --disk-size 16MiB",
    # With sudo, bucketsctl finds the node in this file.
    r"sudo (?:-u buckets )?(bucketsctl [^#|\n]*)": r"\1 --config /etc/buckets/node.toml ",
    r"/etc/buckets/node.toml": "node.toml",
    # They run until Ctrl-C.
    r"bucketsctl (?:trace|[^#\n]* --watch)": r"until_interrupted \g<0>",
}


def commands_of(page):
    text = (REPOSITORY / page).read_text()
    # test_guide.py follows the walk-through at the top of a page.
    for found in COMMANDS.finditer(text, max(text.find(END_OF_WALK_THROUGH), 0)):
        commands = textwrap.dedent(found["fenced"] or found["indented"] or found["row"]).strip()
        yield text.count("\n", 0, found.start()) + 1, commands


def cases():
    for page in PAGES:
        for line, commands in commands_of(page):
            if not any(part in commands for part in LEFT_OUT):
                marks = [pytest.mark.long] if any(part in commands for part in LONG) else []
                yield pytest.param(commands, id=f"{page}:{line}", marks=marks)


class Shell:
    """Runs commands in a directory of their own."""

    def __init__(self):
        self.directory = scratch("documented")
        self.substitutions = dict(SUBSTITUTIONS)
        programs = [BINARIES, pathlib.Path(sys.executable).parent, os.environ["PATH"]]
        self.environment = clean_environment() | {"PATH": os.pathsep.join(map(str, programs)), "HOME": str(self.directory)}

    def run(self, commands):
        for pattern, replacement in self.substitutions.items():
            commands = re.sub(pattern, replacement, commands)
        script = 'set -o pipefail; until_interrupted() { timeout 1 "$@" || test $? = 124; }\n' + commands
        done = subprocess.run(
            ["bash", "-exc", script],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert done.returncode == 0, f"exit code {done.returncode}\n{done.stdout}"


@pytest.fixture(scope="module")
def cluster():
    shell = Shell()
    try:
        started = run("bucketsctl", "local", "start", "--port", free_port(), "--json", cwd=shell.directory, check=True, timeout=200)
        prepare(shell, json.loads(started.stdout))
        yield shell
    finally:
        run("bucketsctl", "local", "remove", cwd=shell.directory, timeout=100)
        shutil.rmtree(shell.directory)


def prepare(shell, started):
    """Creates what the pages take for granted."""
    local = shell.directory / "buckets-local"
    for node in started["nodes"]:
        name = f"node{node['node']}"
        shell.substitutions |= {f"http://{name}:9000": node["endpoint"], rf"\b{name}\b(:9100)?": node["address"]}
    # The last node is the machine of those commands that need one.
    listen = node["endpoint"].removeprefix("http://")
    (shell.directory / "node.toml").write_text(f'listen = "{listen}"\ncluster = "{local}/cluster.toml"\nnode = "{node["address"]}"\n')
    shell.substitutions["/mnt/"] = f"{local}/{name}/"
    shell.environment |= {
        "BUCKETS_ENDPOINT": node["endpoint"],
        "BUCKETS_ROOT_ACCESS_KEY": started["accessKey"],
        "BUCKETS_ROOT_SECRET_KEY": started["secretKey"],
        "RCLONE_CONFIG_BUCKETS_TYPE": "s3",
        "RCLONE_CONFIG_BUCKETS_PROVIDER": "Other",
        "RCLONE_CONFIG_BUCKETS_ENDPOINT": node["endpoint"],
        "RCLONE_CONFIG_BUCKETS_ACCESS_KEY_ID": started["accessKey"],
        "RCLONE_CONFIG_BUCKETS_SECRET_ACCESS_KEY": started["secretKey"],
    }
    shell.run("""
        bucketsctl user add alice --policy readwrite
        bucketsctl account add tenant
        bucketsctl bucket create photos --versioning
        for version in 1 2; do echo $version | rclone rcat buckets:photos/cat.jpg; done
    """)


@pytest.mark.parametrize("commands", list(cases()))
def test_commands(cluster, commands):
    cluster.run("bucketsctl info --wait")
    for part, before in BEFORE.items():
        if part in commands:
            cluster.run(before)
    cluster.run(commands)


def test_what_is_named_above_is_on_the_pages():
    text = "\n".join(commands for page in PAGES for _, commands in commands_of(page))
    assert [part for part in [*LEFT_OUT, *LONG, *BEFORE] if part not in text] == []


def write_stand_ins(directory):
    """Programs in the place of npm and of Cargo, which delivers the programs that are tested."""
    directory.mkdir()
    (directory / "cargo").write_text(
        f'#!/bin/sh\nmkdir -p "$CARGO_TARGET_DIR/release" && ln -s "{BINARIES}/bucketsd" "$CARGO_TARGET_DIR/release"\n'
    )
    (directory / "npm").write_text("#!/bin/sh\n")
    for program in directory.iterdir():
        program.chmod(0o755)


@pytest.fixture
def with_memory(monkeypatch):
    """Returns the words in front of a command that limit its memory to so many MiB, or none if this user may not set a limit."""
    monkeypatch.syspath_prepend(REPOSITORY / "benches")
    memory = importlib.import_module("comparison.memory")
    with contextlib.ExitStack() as stack:

        def limit(mib):
            try:
                group = stack.enter_context(memory.limited(mib))
            except memory.NotAllowed:
                return []
            return ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', group]

        yield limit


def test_builds_are_refused_at_once_in_too_little_memory(with_memory, tmp_path):
    limited = with_memory(2048)
    if not limited:
        pytest.skip("needs the right to limit memory")
    environment = clean_environment() | {"CARGO_TARGET_DIR": str(tmp_path)}
    refused = subprocess.run([*limited, REPOSITORY / "run.sh"], env=environment, capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "needs 4 GB of memory, and this machine or container has 2048 MiB" in refused.stderr
    refused = subprocess.run([*limited, REPOSITORY / "deploy/release.sh"], env=environment, capture_output=True, text=True, timeout=60)
    assert refused.returncode == 1 and "needs 10 GB of memory" in refused.stderr


@pytest.mark.parametrize("builds", [False, pytest.param(True, marks=[pytest.mark.long, pytest.mark.seconds(7200)])])
def test_the_first_commands_of_the_readme(builds, with_memory):
    shell = Shell()
    start, use, *_ = [commands for _, commands in commands_of("README.md")]
    # test.sh builds in another way.
    of_tests = ("CARGO_INCREMENTAL", "CARGO_PROFILE_", "RUSTC_WORKSPACE_WRAPPER")
    environment = {name: value for name, value in clean_environment().items() if not name.startswith(of_tests)}
    environment |= {"BUCKETS_DATA": str(shell.directory / "data"), "CARGO_TARGET_DIR": str(TARGET)}
    if not builds:
        write_stand_ins(shell.directory / "bin")
        environment |= {"PATH": f"{shell.directory}/bin:{environment['PATH']}", "CARGO_TARGET_DIR": str(shell.directory / "target")}
    (shell.directory / "cat.jpg").write_bytes(b"cat")
    log = shell.directory / "log"
    with log.open("w") as output:
        # A machine with 4 GB has about so much left for programs.
        command = [*(with_memory(3500) if builds else []), *start.split(), "--listen", f"127.0.0.1:{free_port()}"]
        node = subprocess.Popen(command, cwd=REPOSITORY, env=environment, stdout=output, stderr=output, start_new_session=True)
    try:
        while "aws s3 ls" not in log.read_text():
            assert node.poll() is None, log.read_text()
            time.sleep(0.1)
        shell.run("\n".join([*re.findall("export .*", log.read_text()), use]))
        for name in ("bucketsctl", "bucketsbench"):
            program = pathlib.Path(environment["CARGO_TARGET_DIR"], "release", name)
            assert run(program, "--version", check=True).stdout.split()[0] == name
        node.send_signal(signal.SIGINT)
        assert node.wait(60) == 0, log.read_text()
    finally:
        if node.poll() is None:
            os.killpg(node.pid, signal.SIGKILL)
            node.wait()
        shutil.rmtree(shell.directory)
