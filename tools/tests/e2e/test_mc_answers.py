"""What MinIO's `mc` is told about healing, logs, pools, backlogs and requests is true, and only administrators are told."""

import json
import random
import re

import httpx
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

import damage
from bucketsd import wait_until
from real_mc import Mc
from server_command import BODY, Server, give_urls
from test_minio_admin import admin_of

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]


def lines(mc, *words):
    return [json.loads(line) for line in mc.piped("--json", *words).splitlines()]


def flip_chunks(server, *disks):
    for disk in disks:
        assert damage.flip(server.directory / disk, 1, share=1, only=lambda path: path.suffix == ".space") > 0


def scrubs(server):
    return [disk["scrub"] for disk in server.info()["sets"][0]["disks"]]


@pytest.fixture
def node():
    with Server("d{1...4}") as server:
        server.start(120).client().create_bucket(Bucket="one")
        yield server


@pytest.fixture
def mc(node, tmp_path):
    return Mc(tmp_path, s=node.url_with_keys())


def test_heal_repairs_damage_and_fails_for_what_is_lost(node, mc):
    s3 = node.client()
    body = random.Random(1).randbytes(2 << 20)
    s3.put_object(Bucket="one", Key="original", Body=body)
    s3.copy_object(Bucket="one", Key="copy", CopySource="one/original")
    s3.put_object(Bucket="one", Key="small", Body=b"text")
    # The scrub must not be the first to find the damage.
    node.control("scrub", "pause", check=True)
    flip_chunks(node, "d2")
    deep = ("admin", "heal", "-r", "--scan", "deep", "s/one")

    def colors():
        return {item["name"]: item["after"]["color"] for item in lines(mc, *deep, "--dry-run") if item["type"] == "object"}

    assert colors() == colors() == {"one/copy": "yellow", "one/original": "yellow", "one/small": "green"}
    assert {scrub["state"] for scrub in scrubs(node)} == {"paused"}
    *items, summary = lines(mc, *deep)
    assert (summary["objects_scanned"], summary["size"]) == (3, 2 * len(body) + 4)
    assert summary["objects_healed"] == sum(item["before"]["corrupted"] - item["after"]["corrupted"] for item in items)
    wait_until(lambda: set(colors().values()) == {"green"})
    wait_until(lambda: all(scrub["completedUnixMs"] for scrub in scrubs(node)))
    (repaired,) = lines(mc, "admin", "heal", "s")[0]["HealInfo"]["mrf"].values()
    assert repaired["bytes_healed"] >= len(body) // 2

    flip_chunks(node, "d1", "d3", "d4")
    code, output = mc.run("admin heal -r --force --scan deep --remove s")
    assert code == 1 and "cannot be read: at least 2" in output, output
    assert s3.list_objects_v2(Bucket="one")["KeyCount"] == 3


def test_heal_of_a_prefix_repairs_its_chunks_without_the_scrub(node, mc):
    for key in ("in/large", "out/large"):
        node.client().put_object(Bucket="one", Key=key, Body=random.Random(key).randbytes(2 << 20))

    def heal(query="", body=b""):
        request = AWSRequest("POST", f"{node.endpoint}/minio/admin/v3/heal/one/in/{query}", data=body)
        S3SigV4Auth(Credentials(node.access_key, node.secret_key), "s3", "us-east-1").add_auth(request)
        return httpx.post(request.url, content=body, headers=dict(request.headers), timeout=120).json()

    def colors():
        return [item["after"]["color"] for item in lines(mc, "admin", "heal", "-r", "--scan", "deep", "--dry-run", "s/one")[1:-1]]

    # `mc` would poll at once, while the scrub that it has started still runs.
    token = heal(body=b'{"recursive": true, "scanMode": 2}')["clientToken"]
    node.control("scrub", "pause", check=True)
    wait_until(lambda: {scrub["state"] for scrub in scrubs(node)} == {"paused"})
    flip_chunks(node, "d2")
    assert colors() == ["yellow", "yellow"]
    assert heal(f"?clientToken={token}")["summary"] == "finished"
    wait_until(lambda: colors() == ["green", "yellow"], tell=colors)


def test_heal_in_a_single_folder_is_green_until_a_chunk_is_lost(tmp_path):
    with Server("data") as node:
        mc = Mc(tmp_path, s=node.start(120).url_with_keys())
        node.store_encrypted()
        node.client().put_object(Bucket="kept", Key="empty", Body=b"")
        items = lines(mc, "admin", "heal", "-r", "s/kept")[:-1]
        assert [(item["after"]["color"], item.get("error")) for item in items] == 3 * [("green", None)]
        flip_chunks(node, "data")
        code, output = mc.run("admin heal -r --force --scan deep s/kept")
        assert code == 1 and "cannot be read: at least 1" in output, output


def test_heal_of_a_bucket_fails_for_a_lost_pack(tmp_path):
    with Server("d{1...4}") as node:
        node.arguments = ["--pack-after", "1s"]
        mc = Mc(tmp_path, s=node.start(120).url_with_keys())
        s3 = node.client()
        s3.create_bucket(Bucket="one")
        for number in range(200):
            s3.put_object(Bucket="one", Key=str(number), Body=random.Random(number).randbytes(8000))
        wait_until(lambda: node.metric("buckets_bodies_packed_total") > 0)
        flip_chunks(node, "d1", "d2", "d3")
        node.control("scrub", "start", check=True)
        wait_until(lambda: node.info()["unreadable"], 120)
        code, output = mc.run("admin heal -r --force s/one")
        assert code == 1 and "Versions that cannot be read: at least" in output, output


def test_heal_shows_lost_disks_and_their_rebuild(node, mc):
    s3 = node.client()
    s3.put_object(Bucket="one", Key="large", Body=random.Random(1).randbytes(60 << 20))
    s3.put_object(Bucket="one", Key="small", Body=b"text")
    node.control("job", "throttle", "1MiB", check=True)
    disk = node.directory / "d3"
    damage.empty(disk)

    def colors():
        return [item["after"]["color"] for item in lines(mc, "admin", "heal", "-r", "--dry-run", "s/one")[1:-1]]

    wait_until(lambda: "1 offline disk" in mc.piped("admin", "heal", "s"))
    assert colors() == ["yellow", "yellow"]
    node.control("disk", "replace", disk, "--disks", node.folders[0], check=True)
    wait_until(lambda: re.search("d3 : HEALING.*Objects Healed", mc.piped("admin", "heal", "-v", "s"), re.S))
    assert colors()[0] == "yellow"
    assert "heal.Chunks" in mc.run("admin trace --call healing s", "heal.Chunks")[1]
    wait_until(lambda: colors() == ["green", "green"], 120)
    wait_until(lambda: "No active healing is detected for new disks." in mc.piped("admin", "heal", "s"), 120)


def test_heal_names_each_version_once_over_several_polls(node, mc):
    s3 = node.client()
    s3.create_bucket(Bucket="two")
    s3.put_object(Bucket="two", Key="last", Body=b"")
    mc.piped("version", "enable", "s/one")
    (mc.directory / "many").mkdir()
    for number in range(700):
        (mc.directory / f"many/ä {number}").write_text("text")
    for _ in range(3):
        mc.piped("cp", "-r", "many", "s/one")

    def names(*words):
        return [item["name"] for item in lines(mc, "admin", "heal", *words)[:-1]]

    assert names("-r", "s") == ["one/", *sorted(3 * [f"one/many/ä {number}" for number in range(700)]), "two/", "two/last"]
    assert names("-r", "s/one/many/ä 699") == ["one/", *3 * ["one/many/ä 699"]]
    assert names("s/one") == ["one/"]


def test_a_trace_shows_headers_and_parameters_but_no_secret(node, mc):
    s3 = node.client(signature_version="s3v4")
    url = s3.generate_presigned_url("list_objects_v2", {"Bucket": "one", "Prefix": "wanted"})
    hidden = ["Cookie", "X-Api-Key", "Proxy-Authorization", "X-Amz-Security-Token", "X-Amz-Server-Side-Encryption-Customer-Key"]
    hidden += ["X-Origin-Verify", "X-Amz-Mfa", "X-Amz-Meta-Passphrase"]
    headers = {"X-Forwarded-Proto": "https", "X-Original-Uri": url} | dict.fromkeys(hidden, "hush")
    values = ["Bearer hush", "eyJhbGc.hush.hush", "https://anna:hush@example.com/", "/blob?sig=hush"]
    headers |= {f"X-Plain-{number}": value for number, value in enumerate(values)}

    def send():
        httpx.get(url, headers=headers, timeout=60)
        httpx.post(f"{node.endpoint}/?Action=AssumeRoleWithLDAPIdentity&LDAPUsername=anna&LDAPPassword=hush", timeout=60)
        s3.head_bucket(Bucket="one")

    _, output = mc.run("admin trace -v --call s3,internal s", "prefix=wanted.*HeadBucket.*prefix=wanted", send)
    for shown in (f"Host: {node.host}:{node.port}", "X-Forwarded-Proto: https", "SignedHeaders=host;", "Username=anna", "Server: Buckets"):
        assert shown in output
    assert "hush" not in output and "TTFB 0s" not in output and not re.search("Signature=(?!REDACTED)....", output)
    for flag in ("--request-header 'X-Forwarded-Proto: https'", "--request-query prefix=wanted"):
        _, output = mc.run(f"admin trace {flag} s", "(prefix=wanted.*){2}", send)
        assert "prefix=wanted" in output and "HeadBucket" not in output


def test_the_backlog_has_what_the_target_lacks(node, tmp_path):
    with Server("data") as target:
        mc = Mc(tmp_path, s=node.url_with_keys(), t=target.start(120).url_with_keys())
        mc.piped("mb", "--with-versioning", "t/copy")
        mc.piped("version", "enable", "s/one")
        mc.piped("replicate", "add", "s/one", "--remote-bucket", "t/copy", "--replicate", "delete-marker,existing-objects")
        s3 = node.client()
        s3.put_object(Bucket="one", Key="copied", Body=b"text")
        wait_until(lambda: s3.head_object(Bucket="one", Key="copied")["ReplicationStatus"] == "COMPLETED")
        target.kill()
        version = s3.put_object(Bucket="one", Key="waits", Body=b"text")["VersionId"]
        assert [(line["object"], line["versionId"]) for line in lines(mc, "replicate", "backlog", "s/one")] == [("waits", version)]
        statuses = {line["object"]: line["rStatus"] for line in lines(mc, "replicate", "backlog", "--full", "-v", "s/one")}
        assert statuses == {"copied": "COMPLETED", "waits": "PENDING"}
        assert lines(mc, "replicate", "backlog", "--full", "s/one/cop") == []
        assert "one/waits" in mc.run("replicate backlog s/one", "one/waits")[1]
        target.start(120)
        wait_until(lambda: lines(mc, "replicate", "backlog", "s/one") == [], 180)


def test_a_pool_is_active_then_drains_and_is_then_complete(tmp_path):
    with Server("d{1...4}", "e{1...4}") as server:
        mc = Mc(tmp_path, s=server.start(120).url_with_keys())
        server.store_encrypted()

        def states():
            moves = [pool["status"] for pool in lines(mc, "admin", "rebalance", "status", "s")[0]["pools"]]
            return re.findall("Active|Draining|Complete", mc.piped("admin", "decommission", "status", "s")), moves

        assert states() == (["Active", "Active"], ["Completed", "Completed"])
        server.control("job", "pause", check=True)
        server.control("set", "remove", "1", check=True)
        assert states() == (["Active", "Draining"], ["Completed", "Stopped"])
        server.control("job", "resume", check=True)
        wait_until(lambda: "is complete" in mc.piped("admin", "decommission", "status", "s", server.folders[1]), 300)
        assert states() == (["Active", "Complete"], ["Completed"])


def test_one_node_tells_of_the_others_also_of_one_that_is_down(tmp_path):
    with Server() as first, Server() as second, Server() as third:
        nodes = [first, second, third]
        give_urls(nodes, disks=2)
        for node in nodes:
            node.secret_key = "a-secret-that-is-long-enough-for-a-cluster"
            node.spawn()
        for node in nodes:
            node.wait_ready(180)
        mc = Mc(tmp_path, s=first.url_with_keys())
        s3 = first.client(retries=5)
        s3.create_bucket(Bucket="one")
        s3.put_object(Bucket="one", Key="object", Body=BODY * 20)
        wait_until(lambda: mc.piped("admin", "info", "s").count("Network: 3/3 OK") == 3)
        (name,) = (node["name"] for node in third.info()["nodes"] if node["own"])
        with pytest.raises(ClientError):
            third.client(third.access_key, "wrong-secret").list_buckets()
        assert re.search(f"{name} +Error: .*signature", mc.run("admin logs s", "signature")[1])
        assert name in mc.run("admin logs s elsewhere")[1]

        third.kill()
        wait_until(lambda: f"{name}: OFFLINE" in mc.piped("admin", "heal", "-v", "s"), 120)
        assert "its log is missing" in mc.run(f"admin logs s {name}", "is missing")[1]
        s3.list_objects_v2(Bucket="one")
        _, item, _ = lines(mc, "admin", "heal", "-r", "s/one")
        assert (item["after"]["online"], item["after"]["offline"]) == (4, 2)

        admin = admin_of(first, first.access_key, first.secret_key)
        wait_until(lambda: json.loads(admin.account_info())["Buckets"][0]["objects"] == 1)


def test_what_sites_have_copied_is_not_counted_by_bucket(tmp_path):
    with Server("data") as east, Server("data") as west:
        mc = Mc(tmp_path, east=east.start(120).url_with_keys(), west=west.start(120).url_with_keys())
        east.client().create_bucket(Bucket="one")
        east.client().put_object(Bucket="one", Key="key", Body=b"text")
        mc.piped("admin", "replicate", "add", "east", "west")
        status = ("admin", "replicate", "status", "east")
        wait_until(lambda: "Replicated:    1 objects" in mc.piped(*status), 120)
        wait_until(lambda: mc.run("rb --force east/one")[0] == 0)
        assert "Replicated:    1 objects" in mc.piped(*status)


def test_each_answer_needs_its_action_and_the_default_account(node, mc):
    tenant = json.loads(node.control("account", "add", "tenant", "--json", check=True).stdout)
    mc.piped("alias", "set", "tenant", node.endpoint, tenant["accessKey"], tenant["secretKey"])
    mc.piped("admin", "user", "add", "s", "alice", "secret-of-alice")
    mc.piped("alias", "set", "alice", node.endpoint, "alice", "secret-of-alice")
    for command, action in {
        "admin heal ALIAS": "Heal",
        "admin heal -r --force ALIAS/one": "Heal",
        "admin logs ALIAS": "ConsoleLog",
        "admin trace --path one/* ALIAS": "ServerTrace",
        "admin scanner trace ALIAS": "ServerTrace",
        "admin scanner status ALIAS": "ServerInfo",
        "admin scanner status --bucket one ALIAS": "ServerInfo",
        "admin decommission status ALIAS": "ServerInfo",
        "admin rebalance status ALIAS": "Rebalance",
        "admin kms key list ALIAS": "KMSKeyStatus",
        "admin kms key status ALIAS": "KMSKeyStatus",
        "replicate backlog --json ALIAS/one": "ReplicationDiff",
    }.items():
        for alias, reason in (("tenant", "default account"), ("alice", f"admin:{action}")):
            code, output = mc.run(command.replace("ALIAS", alias))
            assert code == 1 and reason in output, (command, output)
