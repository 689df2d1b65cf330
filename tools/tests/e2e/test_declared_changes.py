"""A start applies what has changed in the declaration, and leaves alone what an operator has changed."""

import base64
import contextlib
import copy
import json
import re

import pytest
from botocore.exceptions import ClientError

import old_disks
from bucketsd import wait_until
from deployment import Deployment
from operator_shell import Shell
from server_command import ACCEPT_STORED_KEY, Server
from test_declared import SECRET, declaration, declare, names, policy, spawn_until
from test_old_disks import opened
from test_provider_groups import client

NEW_SECRET = "the-replacing-secret"


def restart(node, wanted):
    """Returns what `info` says afterwards."""
    assert node.process is None or node.terminate() == 0
    declare(node, wanted)
    return str(node.start().info().get("attention"))


def may_write(node, access_key="app", secret_key=SECRET):
    try:
        return bool(node.client(access_key, secret_key).put_object(Bucket="photos", Key="key"))
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
        return False


def exported(node):
    return json.loads(node.control("export", check=True).stdout)


def test_revoked_access_stays_revoked_even_at_a_node_with_the_old_file():
    old = declaration()
    old["users"]["leaver"] = {"policies": ["readwrite"]}
    old["buckets"]["gone"] = {}
    old["keys"] += [{"user": user, "accessKey": key, "secretKey": SECRET} for user, key in (("leaver", "leaver"), ("app", "leaked"))]
    new = copy.deepcopy(old)
    new["buckets"]["photos"]["settings"]["policy"] = "none"
    new["keys"][0]["secretKey"] = NEW_SECRET
    new["users"]["leaver"]["groups"] = ["apps"]
    with Server("data") as node:
        restart(node, old)
        assert node.ask("/photos")[0] == 200 and all(may_write(node, key) for key in ("app", "leaver", "leaked"))
        node.beside("user", "remove", "leaver")
        node.beside("key", "remove", "leaked")
        node.client().delete_bucket(Bucket="gone")
        for wanted in (new, old, old):
            info = restart(node, wanted)
            assert node.ask("/photos")[0] == 403 and not any(may_write(node, key) for key in ("app", "leaver", "leaked"))
            assert may_write(node, "app", NEW_SECRET) and names(node) == ["photos"]
            assert all(f"{what} is declared, but was removed" in info for what in ("user leaver", "access key leaked", "bucket gone"))
        assert "bucket photos: policy differs" in info and "bucketsctl apply" in info

        # After the operator has applied the former form, the narrower form is a change again.
        node.beside("apply", node.arguments[1])
        assert node.ask("/photos")[0] == 200
        restart(node, new)
        assert node.ask("/photos")[0] == 403
        assert node.terminate() == 0 and not any(node.has_on_disks(secret.encode()) for secret in (SECRET, NEW_SECRET))


def test_a_changed_part_is_applied_and_the_other_parts_keep_what_the_operator_did():
    wanted = declaration()
    wanted["groups"] |= {"by-hand": {}, "dropped": {}, "left": {}, "added": {}}
    wanted["users"]["app"]["groups"] += ["dropped", "left"]
    wanted["buckets"]["photos"]["settings"]["cors"] = {"CORSRule": [{"AllowedOrigin": ["*"], "AllowedMethod": ["GET"]}]}
    wanted["keys"].append({"user": "app", "accessKey": "disabled", "secretKey": SECRET})
    with Server("data", MINIO_DEFAULT_BUCKETS="assets:public") as node:
        restart(node, wanted)
        node.client().delete_bucket_policy(Bucket="photos")
        node.beside("key", "disable", "disabled")
        (file := node.directory / "by-hand.json").write_text(json.dumps({"users": {"app": {"groups": ["apps", "dropped", "by-hand"]}}}))
        node.beside("apply", file)
        before = exported(node)
        assert "user app differs" in restart(node, wanted) and exported(node) == before

        node.variables["MINIO_DEFAULT_BUCKETS"] = "assets"
        wanted["users"]["app"]["groups"] = ["apps", "left", "added"]
        wanted["policies"]["photos"]["document"] = policy(Action="s3:*", Resource="*")
        del wanted["buckets"]["photos"]["settings"]["cors"]
        wanted["buckets"]["photos"]["quota"] = {"bytes": 9000}
        wanted["keys"][0]["policy"] = policy(Action="s3:GetObject", Resource="*")
        wanted["keys"][1]["secretKey"] = NEW_SECRET
        wanted["settings"] = {"quotaBytes": 10000}
        restart(node, wanted)
        after = exported(node)
        assert after["users"]["app"]["groups"] == ["added", "apps", "by-hand"]
        assert after["policies"] == wanted["policies"] and after["settings"]["quotaBytes"] == 10000
        photos = after["buckets"]["photos"]
        assert photos["quota"]["bytes"] == 9000 and not {"cors", "policy"} & photos["settings"].keys()
        assert node.ask("/assets")[0] == 403 and not may_write(node) and not may_write(node, "disabled", NEW_SECRET)

        # The old file of a node takes away a right, but gives none back.
        wanted["policies"] = declaration()["policies"]
        del wanted["keys"][0]["policy"]
        restart(node, wanted)
        assert exported(node)["policies"] == wanted["policies"] and not may_write(node)


def test_the_previous_file_takes_back_what_an_interrupted_start_has_allowed():
    wanted = declaration()
    wanted["users"]["app"]["groups"] = []
    # The limit keeps the start from ending.
    wanted["buckets"]["photos"]["limits"] = {"requestsPerSecond": 1}
    wider = copy.deepcopy(wanted)
    wider["users"]["app"]["groups"] = ["apps"]
    wider["buckets"]["photos"]["settings"] |= {"policy": "public", "versioning": {"Status": "Suspended"}}
    with Server("data") as node:
        restart(node, wanted)
        assert node.terminate() == 0
        declare(node, wider)
        spawn_until(node, "declared: user app: groups")
        node.kill()
        declare(node, wanted)
        iam = client(node.start().endpoint, node.access_key, node.secret_key, service="iam")
        assert iam.list_groups_for_user(UserName="app")["Groups"] == []


@pytest.mark.long
def test_nodes_that_start_at_once_with_different_files_end_with_one_of_them():
    def variant(number):
        """Each variant lets another user write, and tags the buckets with its number."""
        wanted = declaration(10)
        wanted["users"] = {f"user{user}": {"policies": ["readwrite"] if user == number else []} for user in range(3)}
        wanted["keys"] = [{"user": name, "accessKey": name, "secretKey": SECRET} for name in wanted["users"]]
        for bucket in wanted["buckets"].values():
            bucket["settings"]["tagging"] = {"TagSet": {"Tag": {"Key": "file", "Value": str(number)}}}
        return wanted

    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server()) for _ in range(3)]
        for numbers in ([None] * 3, range(3)):
            for node, number in zip(nodes, numbers, strict=True):
                node.folders = [f"{other.endpoint}{other.disks[0]}" for other in nodes]
                declare(node, variant(number))
                node.spawn()
            for node in nodes:
                node.wait_ready(120)
            tags = {nodes[0].client().get_bucket_tagging(Bucket=name)["TagSet"][0]["Value"] for name in variant(0)["buckets"]}
            writers = {str(number) for number in range(3) if may_write(nodes[0], f"user{number}")}
            assert len(tags) == 1 and writers == tags - {"None"}
            for node in nodes:
                assert "without a part of its declaration" not in str(node.info().get("attention"))
            for node in nodes:
                node.kill()


def test_a_change_of_the_dialect_changes_the_meaning_of_unchanged_policies():
    reading = policy(Action="s3:GetObject", Resource="arn:aws:s3:::photos/*")
    wanted = declaration()
    wanted["policies"]["photos"]["document"] = reading
    wanted["users"]["writer"] = {"policies": ["readwrite"]}
    wanted["keys"].append({"user": "writer", "accessKey": "limited", "secretKey": SECRET, "policy": reading})
    with Server("data") as node:
        restart(node, wanted)
        version = node.client().put_object(Bucket="photos", Key="key")["VersionId"]

        def reads_version(access_key):
            try:
                return bool(node.client(access_key, SECRET).get_object(Bucket="photos", Key="key", VersionId=version))
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
                return False

        # In the last step, MinIO's dialect is a former form that allows more.
        for dialect, expected in (("minio", True), ("aws", False), ("minio", False)):
            restart(node, wanted | {"policyDialect": dialect})
            assert [reads_version(key) for key in ("app", "limited")] == [expected, expected], dialect
            for other in ("minio", "aws"):
                (file := node.directory / "other.json").write_text(json.dumps(wanted | {"policyDialect": other}))
                is_reported = "access key limited differs" in node.control("apply", file, "--dry-run").stderr
                assert is_reported == ((other == "minio") != expected), (dialect, other)


def check_the_rule_without_records(node):
    """`node` runs, and has no record of the items."""
    wanted = declaration()
    wanted["buckets"] |= {"private": {}, "omitted": declaration()["buckets"]["photos"]}
    wanted["users"]["app"]["policies"] = ["consoleAdmin"]
    node.control("apply", declare(node, wanted), check=True)
    wanted["buckets"]["photos"]["settings"]["policy"] = "none"
    wanted["buckets"]["private"] = {"settings": {"policy": "download"}}
    del wanted["buckets"]["omitted"]["settings"]["policy"]
    wanted["users"]["app"]["policies"] = []
    wanted["policies"]["photos"]["document"] = policy(Action="s3:*", Resource="*")
    wanted["keys"][0]["secretKey"] = NEW_SECRET
    for _ in range(2):
        info = restart(node, wanted)
        assert [node.ask(f"/{name}")[0] for name in ("photos", "private", "omitted")] == [403, 403, 200]
        found = exported(node)
        assert found["users"]["app"]["policies"] == [] and found["policies"]["photos"] == declaration()["policies"]["photos"]
        assert may_write(node) and all(f"{what} differs" in info for what in ("policy photos", "private: policy", "access key app"))
    return wanted


def test_an_item_without_a_record_only_loses_access():
    with Server("data") as node:
        check_the_rule_without_records(node.start())


@pytest.mark.long
def test_records_are_kept_only_after_the_upgrade_is_finished():
    with opened(old_disks.ARCHIVES / "level11.tar.xz") as (node, _, _):
        wanted = check_the_rule_without_records(node.start())
        shell = Shell(node)
        shell.follow(shell.concerns("does not apply all changes"), "bucketsctl upgrade finish")
        assert "does not apply all changes" not in restart(node, wanted)
        wanted["keys"][0]["secretKey"] = "a-third-secret"
        restart(node, wanted)
        assert may_write(node, "app", "a-third-secret") and not may_write(node)


def test_the_records_survive_a_new_secret_of_the_cluster():
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().nodes
        restart(node, wanted := declaration())
        node.control("key", "remove", "app", check=True)
        text = deployment.file.read_text()
        former = re.search(r'^secret = ".*"$', text, re.MULTILINE)[0]
        newer = f'secret = "{base64.b64encode(bytes(range(32))).decode()}"'
        deployment.file.write_text(text.replace(former, f"{newer}\nother_{former}"))
        restart(node, wanted)
        node.control("secret", "renew", check=True)
        deployment.file.write_text(text.replace(former, newer))
        assert "access key app is declared, but was removed" in restart(node, wanted) and not may_write(node)


@pytest.mark.long
def test_a_start_without_the_master_key_applies_the_declaration_when_the_key_arrives(tmp_path):
    (key_file := tmp_path / "key").write_text("5a" * 32)
    wanted = declaration()
    with Server("data", **{ACCEPT_STORED_KEY: ""}) as node:

        def start(timeout):
            declare(node, wanted)
            node.arguments += ["--master-keys-command", f"cat '{key_file}'"]
            node.spawn().wait_ready(timeout)

        start(30)
        assert node.terminate() == 0
        wanted["buckets"]["photos"]["settings"]["policy"] = "none"
        wanted["keys"][0]["secretKey"] = NEW_SECRET
        hidden = key_file.rename(tmp_path / "hidden")
        start(90)
        assert names(node) == ["photos"] and "cannot decrypt the stored secrets" in node.log()

        hidden.rename(key_file)
        wait_until(lambda: node.log().count("finished creating the declared") == 2, 120, node.log_tail)
        assert node.ask("/photos")[0] == 403 and may_write(node, "app", NEW_SECRET) and not may_write(node), node.log_tail()
        assert "declaration" not in str(node.info().get("attention"))
