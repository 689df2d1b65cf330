"""What operators can find out: why a request was slow, how fast the deployment is, and what belongs in a bug report."""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tarfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from bodies import KIB, MIB, body
from bucketsd import BINARIES, clean_environment, wait_until
from deployment import Deployment
from wire import Wire

BUCKET = "insight"
DELAY_MS = 200
WORKERS = 16


@pytest.fixture(scope="module")
def node():
    with Deployment(nodes=1, disks=4, ec="2+2", cores=2).format() as deployment:
        (server,) = deployment.nodes
        faults = deployment.directory / "faults.json"
        faults.write_text("{}")
        keys = deployment.directory / "master.keys"
        keys.touch(0o600)
        keys.write_text("02" * 32)
        server.arguments = ["--disk-faults", faults, "--master-keys", keys]
        server.start()
        with Wire(server) as wire:
            assert wire.request("PUT", f"/{BUCKET}").status == 200
        yield server


def delay(server, disks):
    """Delays each operation of these disks, and of no others."""
    described = json.dumps({str(disk): {"delay_ms": DELAY_MS} for disk in disks})
    before = server.log().count("injected disk faults have changed")
    new = server.deployment.directory / "faults.new"
    new.write_text(described)
    new.rename(server.deployment.directory / "faults.json")
    while server.log().count("injected disk faults have changed") == before:
        time.sleep(0.02)


def test_workers_are_listed_with_their_last_run(node):
    def workers(*arguments):
        listed = json.loads(node.control("worker", "list", "--json", *arguments).stdout)
        assert listed["unreported"] == []
        return {worker["name"]: worker for worker in listed["workers"]}

    wait_until(lambda: workers()["garbage"]["lastRunSeconds"] == 0, 30, workers)
    assert {"repair", "reconciler", "lifecycle", "access logs", "batch jobs"} <= workers().keys()
    assert workers("--node", node.info()["nodes"][0]["name"]).keys() == workers().keys()
    assert re.search(r"^old uploads +idle +not yet +0 +-$", node.control("worker", "list").stdout, re.M)
    unknown = node.control("worker", "list", "--node", "nowhere:1")
    assert unknown.returncode == 1 and "there is no node `nowhere:1`" in unknown.stderr
    assert 'worker="garbage"' in node.metrics()["buckets_worker_errors_total"]


def test_those_who_ask_often_share_an_answer(node):
    def age_ms(*query):
        # Each connection may belong to another core.
        with Wire(node) as wire:
            return json.loads(wire.request("GET", "/buckets/admin/v1/activity", query).body)["ageMs"]

    def assert_new_answer():
        began = time.monotonic()
        assert age_ms() <= (time.monotonic() - began) * 1000 + 1

    assert_new_answer()
    time.sleep(0.1)
    assert all(age_ms(("maxAgeMs", "60000")) >= 100 for _ in range(4))
    assert_new_answer()


def ask(server, method, objects):
    """Sends a request for each object. Returns their ids."""

    def work(first):
        ids = []
        with Wire(server, timeout=60) as wire:
            for key, size in objects[first::WORKERS]:
                answer = wire.put(BUCKET, key, body(size, key)) if method == "PUT" else wire.get(BUCKET, key)
                assert answer.status == 200, (key, answer)
                ids.append(answer.headers["x-amz-request-id"])
        return ids

    with ThreadPoolExecutor(WORKERS) as pool:
        return {id for ids in pool.map(work, range(WORKERS)) for id in ids}


@pytest.mark.alone
def test_a_slow_request_names_one_of_the_slow_disks(node):
    slow = node.disks[: node.m + 1]
    before = [(f"before/{number}", MIB) for number in range(48)]
    ask(node, "PUT", before)
    delay(node, slow)
    # Nobody has read them yet, so they are in no cache.
    read = ask(node, "GET", before)
    written = ask(node, "PUT", [(f"{number}/{size}", size) for number in range(48) for size in (4 * KIB, MIB)])
    delay(node, [])
    remembered = json.loads(node.control("why", "--json", check=True).stdout)
    # On a busy machine, PUTs leave out disks that seem slow. Then the one fast disk may have a whole body, and reading that is not slow.
    for ids, least in ((read, 1), (written, len(written) // 2)):
        requests = [one for one in remembered if one["requestId"] in ids and one["durationUs"] >= DELAY_MS * 1000]
        assert len(requests) >= least, (len(requests), len(ids))
        unnamed = [one for one in requests if not any(str(disk) in one["reason"] for disk in slow)]
        # One in a hundred, and some more on a busy machine, which is slow for other reasons, too.
        assert len(unnamed) <= len(requests) // 20, json.dumps([len(unnamed), len(requests), unnamed[:3]], indent=1)

    request = remembered[0]
    told = node.control("why", request["requestId"], check=True).stdout
    assert request["reason"] in told and "WAITED FOR" in told
    assert json.loads(node.control("why", request["requestId"], "--json", check=True).stdout)["reason"] == request["reason"]
    unknown = node.control("why", "0123456789ABCDEF")
    assert unknown.returncode == 1 and "no node remembers request 0123456789ABCDEF" in unknown.stderr


def profile_while_busy(node, out):
    """Returns the profile, and what a second one says that would take too long."""
    stop = threading.Event()

    def work(number):
        """Every request must succeed, although signals interrupt the cores all the time."""
        while not stop.is_set():
            ask(node, "PUT", [(f"busy/{number}/{size}", size) for size in (4 * KIB, MIB)])

    with ThreadPoolExecutor(2) as pool:
        working = [pool.submit(work, number) for number in range(2)]
        try:
            shown = node.control("profile", "--seconds", "3", "--out", out, "--json", check=True).stdout
            refused = node.control("profile", "--seconds", "61")
        finally:
            stop.set()
        for ended in working:
            ended.result()
    return json.loads(shown), refused


def test_a_profile_names_what_a_busy_node_does(node, tmp_path):
    profile, refused = profile_while_busy(node, tmp_path / "v1.0")
    assert {"core-0", "core-1"} <= {thread["name"] for thread in profile["threads"]}, profile["threads"]
    assert profile["samples"] > 20 and len(profile["functions"]) == 20, profile
    # Callers are found up to the function that runs a core.
    graph = pathlib.Path(profile["flameGraph"])
    assert graph == tmp_path / "v1.0.svg" and "run_core" in graph.read_text()
    assert b"run_core" in pathlib.Path(profile["pprof"]).read_bytes()
    assert refused.returncode == 2 and "from 1 to 60 seconds" in refused.stderr


@pytest.mark.long
def test_pprof_reads_a_profile(node, tmp_path):
    """Go compiles pprof first, which takes a minute of CPU time."""
    if not (go := shutil.which("go")):
        pytest.skip("Go is not installed")
    profile, _ = profile_while_busy(node, tmp_path / "busy")
    command = [go, "tool", "pprof", "-top", profile["pprof"]]
    pprof = subprocess.run(command, capture_output=True, text=True, env={**os.environ, "HOME": str(tmp_path)})
    assert "Type: cpu" in pprof.stdout and "run_core" in pprof.stdout, pprof


def buckets(node):
    return [bucket["Name"] for bucket in node.client().list_buckets()["Buckets"]]


def speedtest(seconds):
    return ["speedtest", "--seconds", seconds, "--size", "256KiB", "--connections", "4", "--disk-size", "8MiB"]


def test_a_speedtest_measures_requests_and_disks_and_leaves_nothing(node):
    report = json.loads(node.control(*speedtest("1"), "--json", check=True).stdout)
    steps = {(step["method"], step["objectBytes"]): step for step in report["steps"]}
    assert sorted(steps) == [("GET", 4 * KIB), ("GET", 256 * KIB), ("PUT", 4 * KIB), ("PUT", 256 * KIB)]
    assert all(step["requestsPerSecond"] > 0 and step["errors"] == 0 for step in steps.values()), report
    assert steps["PUT", 256 * KIB]["disksBytesPerSecond"] > 0 and steps["PUT", 256 * KIB]["nodesCpu"] > 0
    assert len(report["disks"]) == 4 and all(disk["flushMicros"] > 0 for disk in report["disks"])
    assert report["network"] == [], "there is only one node"
    assert buckets(node) == [BUCKET]


def test_an_interrupted_speedtest_leaves_nothing(node):
    environment = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
    command = [BINARIES / "bucketsctl", *speedtest("60"), "--endpoint", node.endpoint]
    with subprocess.Popen(command, env={**clean_environment(), **environment}, stderr=subprocess.PIPE, text=True) as test:
        while len(buckets(node)) == 1:
            assert test.poll() is None, test.stderr.read()
            time.sleep(0.05)
        time.sleep(0.3)
        test.send_signal(signal.SIGINT)
        assert test.wait(30) == 1
        assert "its bucket was removed" in test.stderr.read()
    assert buckets(node) == [BUCKET]


def test_a_diagnosis_has_no_secrets(node, tmp_path):
    cluster = node.deployment.file.read_text()
    config = tmp_path / "node.toml"
    config.write_text(
        f'listen = "{node.host}:{node.port}"\ncluster = "{node.deployment.file}"\n'
        '[audit]\nlog = "all"\nwebhook = "https://log.example/token-of-audit"\n'
    )
    user = json.loads(node.control("user", "add", "diag-user", "--json", check=True).stdout)
    # Earlier tests may have left chunks to repair, if a disk was late.
    node.control("info", "--wait=30", check=True)
    file = tmp_path / "diag.tar"
    shown = node.control("diag", "--config", config, "--out", file, check=True).stdout
    with tarfile.open(file) as archive:
        content = {member.name.removeprefix("buckets-diag/"): archive.extractfile(member).read().decode() for member in archive}
    assert all(name in shown for name in content) and "missing" not in shown
    assert json.loads(content["info.json"])["verdict"] == "safe"
    assert "injecting disk faults" in content["warnings.json"]
    assert "s3_requests_total" in content["metrics.txt"] and "MemTotal" in content["machine.txt"]
    assert json.loads(content["slow-requests.json"]) is not None
    assert f'listen = "{node.host}:{node.port}"' in content["node.toml"] and 'ec = "2+2"' in content["cluster.toml"]

    secrets = re.findall(r'^(?:secret|secret_key|access_key) = "(.*)"$', cluster, re.MULTILINE)
    assert len(secrets) == 3 and user["secretKey"]
    everything = file.read_bytes().decode(errors="replace")
    for secret in [*secrets, user["secretKey"], "02" * 32, "token-of-audit"]:
        assert secret not in everything, secret
