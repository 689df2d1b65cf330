"""`--flush background`: a node that answers writes before it flushes them. The simulator has the power failures."""

import json
import random
import re

import pytest

from bucketsd import Bucketsd, free_port, run, wait_until
from wire import Wire

BUCKET = "scratch"
BACKGROUND = ("--flush", "background")
REFUSED = "not possible while the deployment flushes in the background: restart its node with `--flush always`"
AFTER_CRASH = "the machine has crashed or restarted"


def keys(node):
    return {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}


def as_server(node, *more):
    return ["server", node.disks[0], "--address", f"{node.host}:{node.port}", "--cores", "2", *more]


def start(node, arguments, **variables):
    node.spawn(arguments, keys(node) | variables).wait_ready()


def refusal(node, arguments, **variables):
    done = run("bucketsd", *arguments, environment=keys(node) | variables)
    assert done.returncode == 1, done
    return done.stderr.splitlines()[-1]


def mode(node):
    flush = node.info()["flush"]
    assert node.metrics()["buckets_flush_background"] == {"": flush == "background"}
    return flush


def fill(node, count=20):
    bodies = {f"k{number}": random.randbytes(random.choice([100, 50_000])) for number in range(count)}
    with Wire(node) as wire:
        assert wire.request("PUT", f"/{BUCKET}").status == 200
        for key, body in bodies.items():
            assert wire.put(BUCKET, key, body).status == 200
    return bodies


def check(node, bodies):
    with Wire(node) as wire:
        assert {key: wire.get(BUCKET, key).body for key in bodies} == bodies


def record(disk):
    return disk / ".buckets.sys/background-flush"


@pytest.fixture
def node():
    with Bucketsd(k=1, m=0, name="flush") as node:
        yield node


@pytest.mark.parametrize("io", ["auto", "epoll"])
def test_writes_wait_for_no_flush_and_outlive_kill_nine(node, io):
    start(node, as_server(node, *BACKGROUND, "--io", io))
    before = node.metric("buckets_file_flushes_total")
    bodies = fill(node, 100)
    # Otherwise each has at least one.
    assert node.metric("buckets_file_flushes_total") - before < 50
    node.kill()
    start(node, as_server(node, "--io", io))
    check(node, bodies)
    assert mode(node) == "background" and AFTER_CRASH not in node.log()


@pytest.mark.parametrize("io", ["auto", "epoll"])
def test_a_flush_follows_by_itself_and_its_failure_fences_the_disk(node, io):
    faults = node.directory / "faults.json"
    faults.write_text("{}")
    start(node, as_server(node, *BACKGROUND, "--io", io, "--disk-faults", faults))
    fill(node, 1)
    faults.write_text(json.dumps({str(node.disks[0] / ".buckets.sys/space"): {"flush_error_per_million": 1_000_000}}))
    wait_until(lambda: "injected disk faults have changed" in node.log())
    with Wire(node) as wire:
        wire.put(BUCKET, "in-chunks", bytes(50_000))
    wait_until(lambda: "flush in the background" in node.log() and node.metric("buckets_disk_in_service") == 0, tell=node.log_tail)
    assert node.control("info").returncode == 4


def test_info_never_calls_it_safe():
    with Bucketsd(name="flush").format(*BACKGROUND).configure('cores = 2\nflush = "background"\n').start() as node:
        shown = node.control("info", "--wait=30", check=True).stdout
        assert shown.startswith("not durable: a power failure can lose or damage anything; all 4 disks ok"), shown
        assert "--flush always" in shown and not re.search(r"safe|degraded", shown), shown
        info = node.info()
        assert (info["verdict"], info["sets"][0]["verdict"], info["lacksOnlyFlushes"]) == ("degraded", "degraded", True)
        assert mode(node) == "background"
        assert node.terminate() == 0
        node.disks[3].rename(node.directory / "away")
        done = node.start().control("info")
        assert done.returncode == 3 and done.stdout.startswith("degraded: a power failure"), done


def test_dev_takes_it_from_the_variable(node):
    arguments = ["--dev", node.directory / "dev", "--listen", f"{node.host}:{node.port}", "--cores", "1"]
    assert "BUCKETS_FLUSH: expected always or background" in refusal(node, arguments, BUCKETS_FLUSH="never")
    start(node, arguments, BUCKETS_FLUSH="background")
    assert mode(node) == "background" and "writes are answered before they are flushed" in node.log()


def test_errors_in_the_configuration_keep_their_lines(node):
    file = node.directory / "node.toml"
    for text, line in (('cores = 1\nflush = "sometimes"\n', 2), ('cores = 1\nflush = "always" # why\nflash = 1\n', 3)):
        file.write_text(text)
        assert f"line {line}" in refusal(node, ["--config", file])


def test_it_cannot_be_switched_on(node):
    start(node, as_server(node))
    assert mode(node) == "always" and node.terminate() == 0
    assert "can only be chosen when one is created" in refusal(node, as_server(node, *BACKGROUND))
    assert not record(node.disks[0]).exists()


def test_it_is_switched_off_for_good_although_a_disk_is_away():
    with Bucketsd(name="flush").format(*BACKGROUND).start() as node:
        bodies = fill(node)
        node.kill()
        away = node.disks[3].rename(node.directory / "away")
        node.arguments = ["--flush", "always"]
        assert mode(node.start()) == "always"
        assert node.terminate() == 0
        away.rename(node.disks[3])
        assert record(node.disks[3]).exists()
        assert "can only be chosen when one is created" in refusal(node, ["--disks", node.pattern, *BACKGROUND])
        node.arguments = []
        assert mode(node.start()) == "always" and not any(record(disk).exists() for disk in node.disks)
        check(node, bodies)


def test_a_start_after_a_crash_of_the_machine_says_what_may_have_happened(node):
    start(node, as_server(node, *BACKGROUND))
    node.kill()
    assert record(node.disks[0]).read_text()
    record(node.disks[0]).write_text("the id of an earlier boot")
    start(node, as_server(node))
    assert AFTER_CRASH in node.log()
    assert re.search(f"^! {AFTER_CRASH}.*may be missing, outdated or unreadable", node.control("info").stdout, re.MULTILINE)
    assert node.terminate() == 0 and record(node.disks[0]).read_text() == ""
    start(node, as_server(node))
    assert AFTER_CRASH not in node.control("info").stdout


def test_a_first_start_refuses_other_nodes_replication_and_minio(node):
    urls = [f"http://{node.host}:{port}{node.directory}/of{port}" for port in (node.port, free_port())]
    assert "not possible with other nodes" in refusal(node, ["server", *urls, "--address", f"{node.host}:{node.port}", *BACKGROUND])
    file = node.directory / "node.toml"
    file.write_text(f'[replication]\ntargets = {{ backup = "http://key:secret@{node.host}:{node.port}/backup" }}\n')
    assert "not possible with targets of replication" in refusal(node, as_server(node, *BACKGROUND, "--config", file))
    (node.disks[0] / ".minio.sys").mkdir(parents=True)
    assert "not possible with MinIO's data" in refusal(node, as_server(node, *BACKGROUND), BUCKETS_MINIO_VOLUME="on")
    assert "not possible with a cluster file" in run("bucketsctl", "format", "--cluster", file, *BACKGROUND).stderr
    assert not list(node.directory.rglob(".buckets*"))


def test_what_comes_later_is_refused_until_it_is_switched_off(node, server):
    start(node, as_server(node, *BACKGROUND))
    fill(node, 0)
    secret, source = node.directory / "secret", node.directory / "source.toml"
    source.write_text(f'access_key = "{server.access_key}"\nsecret_key = "{server.secret_key}"\n')
    secret.write_text(server.secret_key)
    for file in (secret, source):
        file.chmod(0o600)
    remote = ("--remote-access-key", server.access_key, "--remote-secret-file", secret)
    store = ("--remote-endpoint", server.endpoint, "--bucket", "other", *remote)
    name = ("node", "name", f"{node.host}:{free_port()}", "--disks", node.disks[0], "--out", node.directory / "cluster.toml", "--dry-run")
    for command in (
        name,
        ("site", "add", "west", server.endpoint, "--own-name", "east", "--own-url", node.endpoint, *remote),
        ("tier", "add", "COLD", *store),
        ("gateway", "add", "gateway", *store),
        ("replication", "target", "add", "backup", *store),
        ("migrate", server.endpoint, "--source-credentials", source),
        ("migrate", server.endpoint, "--source-credentials", source, "--live"),
    ):
        done = node.control(*command)
        assert done.returncode == 1 and REFUSED in done.stderr, done
    # From the other side. The shared server could not become a site anyway: other tests leave catalogs in it.
    secret.write_text(node.secret_key)
    remote = ("--remote-access-key", node.access_key, "--remote-secret-file", secret)
    with Bucketsd(k=1, m=0, name="west") as west:
        start(west, as_server(west))
        done = west.control("site", "add", "east", node.endpoint, "--own-name", "west", "--own-url", west.endpoint, *remote)
    assert done.returncode == 1 and REFUSED in done.stderr, done
    with Wire(node) as wire:
        # An older `bucketsctl migrate` does not ask for the mode, and some keys may not.
        for headers in ({"x-amz-replication-status": "REPLICA"}, {"x-buckets-migrated-from": "original"}):
            answer = wire.request("PUT", f"/{BUCKET}/copy", headers=headers, body=b"copy")
            assert answer.status == 400 and b"flushes in the background" in answer.body, answer
    assert node.terminate() == 0
    file = node.directory / "node.toml"
    file.write_text(f'[replication]\ntargets = {{ backup = "http://key:secret@{server.host}:{server.port}/backup" }}\n')
    assert "not possible with targets of replication" in refusal(node, as_server(node, "--config", file))
    start(node, as_server(node, "--config", file, "--flush", "always"))
    node.control(*name, check=True)
