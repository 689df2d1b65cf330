"""Buckets, users and policies that a node creates at its start."""

import contextlib
import json
import re
import signal
import time

import pytest
from botocore.exceptions import ClientError

from bucketsd import Bucketsd, wait_until
from certificates import Authority
from server_command import Server

SECRET = "secret-of-the-app"
VERSIONING = {"Status": "Enabled"}


def policy(**statement):
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]}


def declaration(count=1):
    names = [f"photos{number or ''}" for number in range(count)]
    return {
        "buckets": {name: {"settings": {"versioning": VERSIONING, "policy": "download"}} for name in names},
        "policies": {"photos": {"document": policy(Action="s3:*", Resource="arn:aws:s3:::photos*")}},
        "groups": {"apps": {"policies": ["photos"]}},
        "users": {"app": {"groups": ["apps"]}},
        "keys": [{"user": "app", "accessKey": "app", "secretKey": SECRET}],
    }


def declare(node, wanted):
    file = node.directory / "declared.json"
    file.write_text(json.dumps(wanted, indent=1), encoding="utf-8-sig", newline="\r\n")
    node.arguments = ["--apply", file]
    return file


def names(node):
    return [bucket["Name"] for bucket in node.client(retries=3).list_buckets()["Buckets"]]


def check_complete(node, wanted):
    s3 = node.client("app", SECRET, retries=3)
    for name in wanted["buckets"]:
        assert s3.get_bucket_versioning(Bucket=name)["Status"] == "Enabled"
        assert "s3:GetObject" in s3.get_bucket_policy(Bucket=name)["Policy"]
        with pytest.raises(ClientError, match="NoSuchTagSet"):
            s3.get_bucket_tagging(Bucket=name)


def test_the_first_answer_comes_after_everything_exists():
    with Server("data", READER_SECRET="secret-of-the-reader") as node:
        wanted, reading = declaration(), policy(Action="s3:GetObject", Resource="*")
        (node.directory / "secret").write_text(f"\ufeff{SECRET}\r\n")
        wanted["keys"][0]["secretKey"] = {"file": "secret"}
        wanted["keys"].append({"user": "app", "accessKey": "reader", "secretKey": {"variable": "READER_SECRET"}, "policy": reading})
        wanted["keys"].append({"user": node.access_key, "accessKey": "of-root", "secretKey": SECRET})
        node.variables["BUCKETS_APPLY"] = str(declare(node, wanted))
        node.arguments = []
        node.spawn()
        while not (status := node.ask("/photos")[0]):
            node.check_alive()
            time.sleep(0.002)
        assert status == 200
        check_complete(node, wanted)
        node.client("of-root", SECRET).put_object(Bucket="photos", Key="cat", Body=b"cat")
        reader = node.client("reader", "secret-of-the-reader")
        assert reader.get_object(Bucket="photos", Key="cat")["Body"].read() == b"cat"
        with pytest.raises(ClientError, match="AccessDenied"):
            reader.delete_object(Bucket="photos", Key="cat")
        assert node.beside("apply", node.variables["BUCKETS_APPLY"]) == "nothing to change\n"
        assert "secret-of-the" not in node.log() + node.beside("export")


@pytest.mark.long
def test_neither_an_unchanged_nor_an_applied_declaration_is_named():
    settings = {
        "lifecycle": {"Rule": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 30}}]},
        "publicAccessBlock": {"BlockPublicAcls": True},
        "encryption": {"Rule": {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}},
        "cors": {"CORSRule": [{"AllowedOrigin": ["*"], "AllowedMethod": ["GET"]}]},
    }
    wanted = declaration()
    wanted["buckets"]["logs"] = {"settings": settings, "quota": {"bytes": 9}}
    wanted["keys"][0]["policy"] = policy(Action=["s3:GetObject", "s3:PutObject"], Resource="*")
    with Server("data", MINIO_DEFAULT_BUCKETS="assets:public") as node:
        former = declare(node, wanted).read_text()
        assert node.start().terminate() == 0
        assert "declar" not in node.start().beside("info", check=False)
        assert node.terminate() == 0
        node.variables["MINIO_DEFAULT_BUCKETS"] = "assets"
        wanted["buckets"]["photos"]["settings"]["policy"] = "private"
        wanted["buckets"]["logs"]["quota"]["bytes"] = 1
        del settings["cors"]
        wanted["keys"][0] |= {"policy": policy(Action="s3:GetObject", Resource="*"), "secretKey": "another-secret"}
        file = declare(node, wanted)
        assert "declar" not in node.start().beside("info", check=False)
        assert node.terminate() == 0
        node.variables["MINIO_DEFAULT_BUCKETS"] = "assets:public"
        file.write_text(former)
        info = node.start().beside("info", "--json", check=False)
        for named in ("assets: policy", "photos: policy", "logs: quota", "logs: cors", "access key app"):
            assert f"{named} differs" in info and f"{named} differs" in node.log()
        (kept,) = json.loads(node.beside("apply", file, "--json"))["kept"]
        assert "keeps its policy and secret key" in kept


def test_the_variable_and_the_empty_folders_of_a_new_volume():
    with Server("disk{1...2}", MINIO_DEFAULT_BUCKETS="plain, assets:download;typo:pubic Wrong_Name,a/b,minio,buckets,") as node:
        for folder in ("disk1/uploads", "disk1/assets", "disk2/nested/inner", "disk1/lost+found", "disk1/No_Name", "disk2/full"):
            (node.directory / folder).mkdir(parents=True)
        (node.disks[1] / "full/file").write_text("mine")
        assert names(node.start()) == ["assets", "nested", "plain", "typo", "uploads"]
        assert [node.ask(f"/{name}")[0] for name in ("assets", "plain", "typo")] == [200, 403, 403]
        for named in ("Wrong_Name", "a/b", "pubic", "No_Name", "bucket minio:", "bucket buckets:", "such as full:"):
            assert [line for line in node.log().splitlines() if "WARN" in line and named in line], node.log()
        node.client().delete_bucket(Bucket="uploads")
        assert node.terminate() == 0
        (node.disks[0] / "later").mkdir()
        assert names(node.start()) == ["assets", "nested", "plain", "typo"]


def test_a_bucket_whose_setting_was_refused_is_completed_by_the_next_start():
    with Server("disk1") as node:
        (node.disks[0] / "uploads").mkdir(parents=True)
        declare(node, {"buckets": {"photos": {"settings": {"versioning": {"Status": "On"}}}}})
        for _ in range(2):
            assert "bucket photos: versioning" in node.refusal()
        declare(node, declaration())
        check_complete(node.start(), declaration())
        assert names(node) == ["photos", "uploads"]


@pytest.mark.long
def test_a_wrong_file_stops_the_start():
    key = declaration()["keys"][0]
    with Server("disk1") as node:
        (node.disks[0] / "uploads").mkdir(parents=True)
        for wanted, expected in [
            ({"bukets": {}}, "unknown field `bukets`"),
            ({"buckets": {"photos": {"settings": {"policy": "all"}}}}, "there is no policy `all`"),
            ({"keys": [{**key, "secretKey": {"variable": SECRET}}]}, "secret key of app: its variable is not set"),
            ({"keys": [{**key, "secretKey": {"file": SECRET}}]}, "secret key of app: its file cannot be read"),
            ({"keys": [{**key, "secretKey": {"value": SECRET}}]}, "either `file` or `variable`"),
            ({"keys": [key, key]}, "given twice"),
            ({"keys": [key]}, "access key app: create"),
            ({"users": {"app": {"policies": ["absent"]}}}, "absent"),
            ({"buckets": {"Photos": {}}}, "InvalidBucketName"),
        ]:
            declare(node, wanted)
            assert expected in (refusal := node.refusal()) and SECRET not in refusal
        node.arguments = []
        assert names(node.start()) == ["uploads"]


@pytest.mark.long
def test_the_named_policies_are_those_of_mc():
    kinds = ("download", "upload", "public")
    with Server("data", MINIO_DEFAULT_BUCKETS=",".join(f"{kind}:{kind}" for kind in kinds)) as node:
        s3 = node.start().client()
        node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
        for kind in kinds:
            declared = s3.get_bucket_policy(Bucket=kind)["Policy"]
            s3.delete_bucket_policy(Bucket=kind)
            node.tool("mc", "anonymous", "set", kind, f"it/{kind}")
            assert json.loads(declared) == json.loads(s3.get_bucket_policy(Bucket=kind)["Policy"])


@pytest.mark.long
def test_apply_gives_keys_and_its_export_can_be_declared():
    settings = {"tagging": {"TagSet": {"Tag": {"Key": "team", "Value": "a"}}}, "publicAccessBlock": {"BlockPublicPolicy": "true"}}
    tenant = {
        "settings": {"quotaBytes": 1000, "publicAccessBlock": {"blockPublicAcls": True, "ignorePublicAcls": True}},
        "buckets": {"locked": {"objectLock": True, "quota": {"bytes": 5}, "settings": settings}},
        "users": {"anna": {"policies": ["readwrite"]}},
        "keys": [{"user": "anna", "accessKey": "of-anna", "secretKey": SECRET}],
    }
    with Server("data") as first, Bucketsd() as second:
        file = declare(first.start(), {**declaration(), "accounts": {"tenant": tenant}})
        assert "would change access key of-anna" in first.beside("apply", file, "--dry-run")
        assert SECRET not in first.beside("apply", file)
        check_complete(first, declaration())
        first.client("of-anna", SECRET).head_bucket(Bucket="locked")
        exported = json.loads(first.beside("export"))
        declare(second, exported)
        second.format()
        assert json.loads(second.start().control("export", check=True).stdout) == exported


@pytest.mark.long
def test_https_and_policies_that_deny_requests():
    def bucket(name, condition):
        denial = policy(Effect="Deny", Principal="*", Action="s3:*", Resource=f"arn:aws:s3:::{name}", Condition=condition)
        return {name: {"quota": {"bytes": 5}, "settings": {"versioning": VERSIONING, "policy": denial}}}

    with Server("data", MINIO_REGION="eu-west-7") as node:
        authority = Authority(node.directory)
        (certs := node.directory / "certs").mkdir()
        for file, name in zip(authority.issue("node", "DNS:localhost"), ["public.crt", "private.key"], strict=True):
            file.rename(certs / name)
        secure = bucket("secure", {"Bool": {"aws:SecureTransport": "false"}})
        declare(node, {"buckets": secure | bucket("office", {"NotIpAddress": {"aws:SourceIp": "192.0.2.0/24"}})})
        node.arguments += ["--certs-dir", certs]
        signed = ["--cacert", authority.pem, "--aws-sigv4", "aws:amz:eu-west-7:s3", "--user", f"{node.access_key}:{node.secret_key}"]
        signed += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        for starts in (1, 2):
            node.spawn()
            wait_until(lambda starts=starts: node.check_alive() or node.log().count("serves S3 at https") == starts)
            for setting, expected in (("versioning", "Enabled"), ("policy", "SecureTransport"), ("tagging", "NoSuchTagSet")):
                assert expected in node.tool("curl", *signed, f"https://localhost:{node.port}/secure?{setting}=")
            assert node.terminate() == 0
        assert "bucket office cannot be compared" in node.log() and "cannot be applied" not in node.log()


def spawn_until(node, text):
    node.spawn()
    while text not in node.log():
        node.check_alive()
        time.sleep(0.001)


@pytest.mark.long
def test_starts_that_are_killed_halfway():
    with Server("data") as node:
        declare(node, wanted := declaration(80))
        for text in ("user app: create", "photos1: create", "photos1: versioning", "photos3: policy"):
            spawn_until(node, text)
            node.kill()
        assert "finished creating" not in node.log()
        spawn_until(node, "photos6: versioning")
        assert node.terminate() == 0
        check_complete(node.start(), wanted)


@pytest.mark.long
def test_several_nodes_start_at_once_and_one_alone_says_what_it_waits_for():
    with contextlib.ExitStack() as stack:
        nodes, wanted = [stack.enter_context(Server()) for _ in range(3)], declaration(20)
        for node in nodes:
            node.folders = [f"{other.endpoint}{other.disks[0]}" for other in nodes]
            declare(node, wanted)
            node.spawn()
        for node in nodes:
            node.wait_ready(120)
            check_complete(node, wanted)
        for node in nodes:
            node.kill()
        alone = nodes[0]
        declare(alone, wanted := declaration(22))
        alone.spawn()
        wait_until(lambda: alone.ask("/health")[0] == 200, tell=alone.log_tail)
        assert alone.ask("/ready")[0] == 503 and "wait for the deployment" in alone.log()
        nodes[1].spawn()
        alone.wait_ready(120)
        check_complete(alone, wanted)


@pytest.mark.long
def test_the_port_of_the_set_up_takes_neither_roots_password_nor_forwarded_addresses():
    office = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
    listing = policy(Principal="*", Action="s3:ListBucket", Resource="arn:aws:s3:::office", Condition=office)
    # Their limit keeps the set-up running.
    slow = {f"slow{number}": {"limits": {"requestsPerSecond": 1}, "settings": {"policy": "download"}} for number in range(60)}
    with Server("data", MINIO_API_ROOT_ACCESS="off") as node:
        declare(node, {"buckets": {"office": {"settings": {"policy": listing}}, **slow}})
        spawn_until(node, "bucket office: policy")
        url = re.search(r"the set-up begins.*(https://[\d.:]+)", node.log())[1]
        signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{node.access_key}:{node.secret_key}"]
        signed += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        assert "SignatureDoesNotMatch" in node.tool("curl", "--insecure", *signed, f"{url}/office")
        assert "AccessDenied" in node.tool("curl", "--insecure", "--header", "X-Forwarded-For: 192.0.2.1", f"{url}/office")
        assert "# TYPE" not in node.tool("curl", "--insecure", f"{url}/metrics")


@pytest.mark.long
def test_declared_limits_do_not_keep_the_start_from_ending():
    limits = {"requestsPerSecond": 1}
    bucket = {"limits": limits, "settings": {"policy": "download"}}
    tenant = {"settings": {"limits": limits}, "buckets": {"theirs": bucket}}
    with Server("data") as node:
        declare(node, {"buckets": {"slow": bucket}, "accounts": {"tenant": tenant}})
        node.start(timeout=60)
        wait_until(lambda: node.ask("/slow")[0] == 200)
        wait_until(lambda: node.ask("/theirs")[0] == 200)


@pytest.mark.long
def test_a_port_that_another_node_takes_meanwhile_is_not_shared():
    with Server("data") as slow, Server("data") as fast:
        declare(slow, declaration(80))
        spawn_until(slow, "user app: create")
        slow.process.send_signal(signal.SIGSTOP)
        fast.port = slow.port
        fast.start()
        slow.process.send_signal(signal.SIGCONT)
        with pytest.raises(AssertionError, match="Address already in use"):
            wait_until(slow.check_alive)
