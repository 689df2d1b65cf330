"""With a master key of the operator, the disks do not reveal the secrets of users, and the loss of that key locks nobody out."""

import base64
import json
import shutil

import pytest

import credential_kinds as kinds
from bucketsd import run, wait_until
from errors import refused
from generations import Backup
from operator_shell import Shell, advised
from server_command import ACCEPT_STORED_KEY, BODY, Server

NO_KEY = {ACCEPT_STORED_KEY: ""}
OWN_KEY, OTHER_KEY = ({**NO_KEY, "MINIO_KMS_SECRET_KEY": "main:" + base64.b64encode(byte * 32).decode()} for byte in (b"Z", b"Y"))


def restart(node, variables):
    assert node.process is None or node.terminate() == 0
    node.variables = variables
    return node.start()


def control(node, *arguments):
    return json.loads(node.control(*arguments, "--json", check=True).stdout)


def add_user(node, name):
    key = control(node, "user", "add", name, "--policy", "readwrite")
    return key["accessKey"], key["secretKey"]


def fill(node):
    """Returns the keys of a user, and the path of a link of root."""
    s3 = node.client(retries=3)
    s3.create_bucket(Bucket="kept")
    s3.put_object(Bucket="kept", Key="object", Body=BODY)
    s3.put_object(Bucket="kept", Key="note", Body=b"shared")
    return add_user(node, "alice"), control(node, "link", "create", "kept/note", "--expires", "never")["path"]


def reads(node, *keys):
    return node.client(*keys).get_object(Bucket="kept", Key="object")["Body"].read() == BODY


def listed(node, which):
    return {(secret["kind"], secret["name"]) for secret in control(node, "access", "secrets")[which]}


def add_site(node, other, tmp_path):
    (secret := tmp_path / "secret").write_text(other.secret_key)
    remote = ["--remote-access-key", other.access_key, "--remote-secret-file", secret]
    node.control("site", "add", "west", other.endpoint, *remote, "--own-name", "east", check=True)


def test_a_copy_of_the_disk_gives_no_secret_without_the_master_key(tmp_path):
    with Server("data", **OWN_KEY) as node, Server("data", **NO_KEY) as copy:
        alice, link = fill(node.start())
        assert listed(node, "exposed") == set() and node.info()["attention"] == []
        assert node.terminate() == 0
        shutil.copytree(node.folders[0], copy.folders[0])

        copy.secret_key = "any-password"
        assert reads(copy.start())
        assert [entry["path"] for entry in control(copy, "link", "list")] == [None]
        for request in (("GET", "/minio/admin/v3/export-iam"), ("GET", "/buckets/admin/v1/secrets/stored")):
            with pytest.raises(kinds.Refused, match="lacks the master key"):
                kinds.send(copy, *request, kinds.Keys(copy.access_key, copy.secret_key), refusals=(503,))
        with refused(503) as seen:
            reads(copy, *alice)
        assert "lacks the master key" in seen.answer["Error"]["Message"]
        assert copy.ask(link)[0] == 503
        assert "all access keys except root's get status 503" in Shell(copy).concerns("no node has the master key")

        # A salvage saves the objects without the key, and the users, too, with the key.
        (key_file := tmp_path / "master.key").write_text(OWN_KEY["MINIO_KMS_SECRET_KEY"])
        for name, variables in (("without", {}), ("with", {"MINIO_KMS_SECRET_KEY_FILE": str(key_file)})):
            backup = Backup(tmp_path, tmp_path / name)
            saved = ["salvage", *node.folders, "--to-backup", backup.target, "--passphrase-file", backup.passphrase]
            said = run("bucketsctl", *saved, environment=variables).stdout
            with Server("data", **OTHER_KEY) as new:
                done = Shell(new.start()).attempt(advised(said, "bucketsctl backup restore"))
                assert done.returncode in (0, 3) and reads(new), done
                assert [key["accessKey"] for key in control(new, "key", "list")] == ([alice[0]] if variables else [])
                assert not variables or reads(new, *alice)


def test_an_existing_deployment_switches_as_info_advises_and_names_the_older_secrets():
    with Server("data", **NO_KEY) as node:
        alice, link = fill(node.start())
        assert "no master key protects" in node.control("access", "secrets", check=True).stdout
        shell = Shell(restart(node, OWN_KEY))
        session = kinds.start_session(node, kinds.Keys(*alice), Action="GetSessionToken")
        said = shell.follow(shell.concerns("the disks reveal the secret keys"), "bucketsctl secret renew")
        bob = add_user(node, "bob")
        assert node.info()["attention"] == [] and reads(node, *alice) and node.ask(link) == (200, "shared")
        with pytest.raises(kinds.Refused):
            kinds.put(node, session, "/kept/new")

        older = shell.follow(said, "bucketsctl access secrets")
        assert alice[0] in older and bob[0] not in older
        shell.follow(older, "bucketsctl link revoke")
        shell.follow(older, "bucketsctl key secret")
        assert listed(node, "exposed") == set()
        with refused(503):
            reads(restart(node, NO_KEY), *bob)


def test_users_get_new_secrets_after_the_master_key_is_lost(tmp_path):
    (declared := tmp_path / "declared.json").write_text(json.dumps({"buckets": {"declared": {}}}))
    with Server("data", **OWN_KEY) as node:
        node.arguments += ["--apply", declared]
        alice, _ = fill(node.start())
        bob = add_user(node, "bob")
        node.arguments.clear()
        shell = Shell(restart(node, OTHER_KEY))
        assert "lacks the master key" in node.control("user", "add", "carol").stderr
        said = shell.follow(shell.concerns("no node has the master key"), "bucketsctl master-key set-aside", "--yes")
        assert alice[0] in said and bob[0] in said
        with refused(403):
            reads(node, *alice)
        assert alice[0] in shell.follow(shell.concerns("some access keys cannot be decrypted"), "bucketsctl access secrets")
        assert reads(node, alice[0], control(node, "key", "secret", alice[0])["secretKey"])
        assert reads(node, *add_user(node, "carol"))

        declared.write_text(json.dumps({"buckets": {"declared": {}, "later": {}}}))
        node.arguments += ["--apply", declared]
        # Without its record, a start cannot tell a new part of the declaration from a part that was removed.
        with refused(404):
            restart(node, OTHER_KEY).client().head_bucket(Bucket="later")
        shell.follow(shell.wait_for("declar"), "bucketsctl apply", FILE=str(declared))
        node.client().head_bucket(Bucket="later")

        # The lost key turns up.
        restart(node, {**NO_KEY, "BUCKETS_MASTER_KEYS": f"{'59' * 32}\n{'5a' * 32}"})
        assert reads(node, *bob) and listed(node, "lost") == set()


def test_a_backup_and_a_site_get_the_secrets_with_another_master_key_or_none(tmp_path):
    with Server("data", **OWN_KEY) as node, Server("data", **OTHER_KEY) as restored, Server("data", **NO_KEY) as site:
        alice, link = fill(node.start())
        backup = Backup(tmp_path)
        backup.make(node, "--init")
        backup.restore(restored.start(), status=3)
        restored.control("link", "resume", "--all", check=True)
        assert restored.ask(link) == (200, "shared")
        assert reads(restored, *alice) and listed(restored, "exposed") == set()

        # No object is encrypted, so the other site needs no master key.
        add_site(node, site.start(), tmp_path)
        wait_until(lambda: site.ask(link) == (200, "shared"), tell=site.log_tail)
        bob = add_user(site, "bob")
        wait_until(lambda: len(control(node, "key", "list")) == len(control(site, "key", "list")) >= 2)
        wait_until(lambda: site.client().list_objects_v2(Bucket="kept")["KeyCount"] == 2)
        assert reads(site, *alice) and reads(node, *bob)


def test_the_links_and_sessions_of_root_end_with_its_password():
    with Server("data", **NO_KEY) as node:
        _, link = fill(node.start())
        session = kinds.start_session(node, kinds.Keys(node.access_key, node.secret_key), Action="GetSessionToken")
        restart(node, NO_KEY)
        kinds.put(node, session, "/kept/new")
        assert node.ask(link)[0] == 200
        node.secret_key = "another-password"
        assert restart(node, NO_KEY).ask(link)[0] == 404
        with pytest.raises(kinds.Refused, match="ExpiredToken"):
            kinds.put(node, session, "/kept/new")


def test_root_keys_that_were_generated_into_the_folder_are_named():
    with Server("data") as node:
        node.variables = {**OWN_KEY, "MINIO_ROOT_USER": "", "MINIO_ROOT_PASSWORD": ""}
        node.start()
        file = node.directory / "data/.buckets.sys/credentials.toml"
        shown = run("bucketsctl", "info", "--endpoint", node.endpoint, "--credentials", file).stdout
        assert "root's keys lie in a data folder" in shown and str(file) in shown
        assert restart(node, OWN_KEY).info()["attention"] == []
