"""A restore into a deployment that is in use gives nobody access that the operator has not named."""

import json

import pytest

import old_disks
from errors import refused
from generations import Backup, new_server, running
from server_command import Server
from test_backup import ask, back_up, document, iam_of, keys_in
from test_old_disks import opened
from test_replication_targets import new_keys
from test_tiers import error_of, set_rule

READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::payroll/*"}
NARROW = READ | {"Resource": "arn:aws:s3:::payroll/public/*"}
TRUST = document({"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::000000000000:root"}, "Action": "sts:AssumeRole"})


@pytest.fixture
def node():
    with running(new_server()) as (node,):
        node.client().create_bucket(Bucket="payroll")
        node.client().put_object(Bucket="payroll", Key="salaries", Body=b"secret")
        yield node


def iam_of_root(node):
    return iam_of(node.endpoint, node.access_key, node.secret_key)


def may_read(node, keys):
    s3 = node.client(*keys)
    try:
        s3.head_object(Bucket="payroll", Key="salaries")
    except s3.exceptions.ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
        return False
    return True


def fates(done):
    """What the command has done about each item. Checks that the messages name the items, too."""
    found = {note["item"]: note["fate"] for note in json.loads(done.stdout)["notes"]["items"]}
    assert all(item in done.stderr for item in found), done
    return found


def test_no_key_works_again_unless_it_is_named(node, tmp_path):
    backup = Backup(tmp_path)
    rotated, disabled, removed, same = (new_keys(node, name) for name in ("rotated", "disabled", "removed", "same"))
    service, of_root = keys_in(ask(node, "key", "add", "service", "--user", "same")), keys_in(ask(node, "key", "add", "of-root"))
    backup.make(node, "--init")
    new = keys_in(ask(node, "key", "secret", "rotated"))
    for change in ["key disable disabled", "user remove removed", "key remove service", "key remove of-root"]:
        node.control(*change.split(), check=True)

    assert fates(backup.restore(node, "--force", "--json", status=3)) == {
        "key/rotated": "kept",
        "key/disabled": "kept",
        "user/removed": "restored",
        "key/removed": "disabled",
        "key/service": "disabled",
        "key/of-root": "disabled",
    }
    assert not any(may_read(node, keys) for keys in (rotated, disabled, removed, service, of_root))
    assert may_read(node, new) and may_read(node, same)

    assert "never replaces" in backup.restore(node, "--force", "--revert", "key/rotated", status=1).stderr
    assert "the backup has no key/typo" in backup.restore(node, "--force", "--enable-key", "typo", status=1).stderr
    node.control("key", "remove", "service", check=True)
    backup.restore(node, "--force", "--enable-key", "removed,service", "--enable-key", "rotated", status=3)
    assert all(may_read(node, keys) for keys in (removed, service, new))
    assert not any(may_read(node, keys) for keys in (rotated, disabled, of_root))


def test_narrowed_rights_stay_narrow_until_they_are_reverted(node, tmp_path):
    backup, iam = Backup(tmp_path), iam_of_root(node)
    arn = iam.create_policy(PolicyName="reading", PolicyDocument=document(READ))["Policy"]["Arn"]
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=document(READ | {"Sid": "second"}))
    for group in ("staff", "former"):
        node.control("group", "add", group, check=True)
        node.control("policy", "attach", "readonly", "--group", group, check=True)
    iam.create_role(RoleName="auditor", AssumeRolePolicyDocument=TRUST)
    rights = {"narrowed": "--policy=reading", "detached": "--policy=readonly", "left": "--group=former", "member": "--group=staff"}
    users = [keys_in(ask(node, "user", "add", name, right)) for name, right in rights.items()]
    backup.make(node, "--init")
    iam.create_policy_version(PolicyArn=arn, PolicyDocument=document(NARROW), SetAsDefault=True)
    iam.delete_policy_version(PolicyArn=arn, VersionId="v2")
    for change in [
        "policy detach readonly --user detached",
        "policy detach readonly --group staff",
        "group remove former left",
        "group remove former",
        "role remove auditor",
    ]:
        node.control(*change.split(), check=True)

    expected = dict.fromkeys(["policy/reading", "user/detached", "user/left", "group/staff"], "kept")
    expected |= {"role/auditor": "leftOut"}
    assert fates(backup.restore(node, "--force", "--json", status=3)) == expected | {"group/former": "restored"}
    assert not any(may_read(node, keys) for keys in users) and ask(node, "role", "list") == []
    assert {version["VersionId"] for version in iam.list_policy_versions(PolicyArn=arn)["Versions"]} == {"v1", "v3"}

    backup.restore(node, "--force", *(f"--revert={item}" for item in expected))
    assert all(may_read(node, keys) for keys in users) and iam.get_role(RoleName="auditor")
    assert fates(backup.restore(node, "--force", "--json")) == {}


def test_a_sign_in_gets_no_removed_group_or_policy(tmp_path):
    backup = Backup(tmp_path)
    (tmp_path / "policy").write_text(document(READ))
    with Server("data") as node:
        # Nobody signs in, so the directory's address is that of the node itself.
        directory = {"SERVER_ADDR": f"{node.host}:{node.port}", "SERVER_INSECURE": "on", "USER_DN_SEARCH_BASE_DN": "dc=org"}
        directory |= {"USER_DN_SEARCH_FILTER": "(uid=%s)", "LOOKUP_BIND_DN": "cn=reader,dc=org", "LOOKUP_BIND_PASSWORD": "password"}
        node.variables |= {f"MINIO_IDENTITY_LDAP_{name}": value for name, value in directory.items()}
        node.start().control("policy", "put", "reading", tmp_path / "policy", check=True)
        node.control("group", "add", "staff", check=True)
        backup.make(node, "--init")
        node.control("policy", "remove", "reading", check=True)
        node.control("group", "remove", "staff", check=True)
        assert fates(backup.restore(node, "--force", "--json", status=3)) == {"policy/reading": "leftOut", "group/staff": "leftOut"}
        assert ask(node, "group", "list") == []


def test_a_renamed_user_and_a_namesake_keep_their_keys(node, tmp_path):
    backup = Backup(tmp_path)
    renamed, _ = new_keys(node, "anna"), new_keys(node, "shop")
    node.control("key", "add", "of-former-shop", "--user", "shop", check=True)
    backup.make(node, "--init")
    iam_of_root(node).update_user(UserName="anna", NewUserName="anne")
    node.control("user", "remove", "shop", check=True)
    namesake = new_keys(node, "shop")

    found = fates(backup.restore(node, "--force", "--json", "--revert", "user/shop", status=3))
    assert {item for item, fate in found.items() if fate == "displaced"} == {"user/anna", "user/shop", "key/of-former-shop"}
    assert [user["name"] for user in ask(node, "user", "list")] == ["anne", "shop"]
    assert may_read(node, renamed) and may_read(node, namesake)


def test_a_bucket_keeps_its_settings_and_gets_no_objects_under_other_access(node, tmp_path):
    backup, s3 = Backup(tmp_path), node.client()
    s3.delete_public_access_block(Bucket="payroll")
    s3.put_bucket_policy(Bucket="payroll", Policy=document(READ | {"Principal": "*"}))
    for bucket in ("gone", "logs"):
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="page", Body=b"page")
        set_rule(s3, bucket, Expiration={"Days": 9})
    s3.put_object(Bucket="payroll", Key="deleted", Body=b"deleted")
    backup.make(node, "--init")
    s3.put_bucket_policy(Bucket="payroll", Policy=document(NARROW | {"Principal": "*"}))
    s3.delete_bucket_lifecycle(Bucket="logs")
    for bucket, key in [("gone", "page"), ("logs", "page"), ("payroll", "deleted")]:
        s3.delete_object(Bucket=bucket, Key=key)
    s3.delete_bucket(Bucket="gone")

    done = backup.restore(node, "--force", "--json", status=3)
    assert fates(done) == {"bucket/gone": "restored", "bucket/logs": "kept", "bucket/payroll": "kept"}
    assert json.loads(done.stdout)["notes"]["withheldBuckets"] == ["payroll"]
    assert node.ask("/payroll/salaries")[0] == 403
    assert s3.head_object(Bucket="logs", Key="page") and s3.get_bucket_lifecycle_configuration(Bucket="gone")["Rules"]
    with refused(404):
        s3.get_bucket_lifecycle_configuration(Bucket="logs")
    with refused(404):
        s3.head_object(Bucket="payroll", Key="deleted")

    s3.delete_bucket_lifecycle(Bucket="gone")
    backup.restore(node, "--force", "--revert", "bucket/payroll", "--revert", "bucket/logs", status=3)
    assert node.ask("/payroll/deleted")[0] == 200 and s3.get_bucket_lifecycle_configuration(Bucket="logs")["Rules"]
    with refused(404):
        s3.get_bucket_lifecycle_configuration(Bucket="gone")


def test_a_removed_public_bucket_comes_back_only_if_it_is_named(node, tmp_path):
    backup, s3 = Backup(tmp_path), node.client()
    s3.create_bucket(Bucket="by-policy")
    s3.create_bucket(Bucket="by-acl", ObjectOwnership="ObjectWriter")
    for bucket, more in [("by-policy", {}), ("by-acl", {"ACL": "public-read"})]:
        s3.delete_public_access_block(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="page", Body=b"page", **more)
    s3.put_bucket_policy(Bucket="by-policy", Policy=document(READ | {"Principal": "*", "Resource": "arn:aws:s3:::by-policy/*"}))
    backup.make(node, "--init")
    for bucket in ("by-policy", "by-acl"):
        assert node.ask(f"/{bucket}/page")[0] == 200
        s3.delete_object(Bucket=bucket, Key="page")
        s3.delete_bucket(Bucket=bucket)

    done = backup.restore(node, "--force", "--json", status=3)
    assert fates(done) == {"bucket/by-policy": "leftOut", "bucket/by-acl": "leftOut"} and "--revert bucket/by-acl" in done.stderr
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["payroll"]
    backup.restore(node, "--force", "--revert", "bucket/by-policy", "--revert", "bucket/by-acl")
    assert node.ask("/by-policy/page")[0] == node.ask("/by-acl/page")[0] == 200


def test_the_two_runs_for_an_export_remember_that_the_deployment_is_in_use(node, tmp_path):
    s3, keys = node.client(), new_keys(node, "shop")
    s3.create_bucket(Bucket="gone")
    s3.delete_public_access_block(Bucket="gone")
    s3.put_bucket_policy(Bucket="gone", Policy=document(READ | {"Principal": "*", "Resource": "arn:aws:s3:::gone/*"}))
    for bucket in ("gone", "payroll"):
        set_rule(s3, bucket, Expiration={"Days": 9})
    restore = back_up(node, tmp_path)
    node.control("user", "remove", "shop", check=True)
    s3.delete_bucket(Bucket="gone")
    s3.delete_bucket_lifecycle(Bucket="payroll")

    assert "--force" in error_of(node, *restore)
    assert node.control(*restore, "--force", "--revert", "bucket/gone").returncode == 3
    s3.delete_bucket_policy(Bucket="gone")
    node.kill()
    assert node.start().control(*restore, "--force").returncode == 3
    node.control(*restore, "--finish", check=True)
    s3 = node.client()
    assert not may_read(node, keys) and s3.get_bucket_lifecycle_configuration(Bucket="gone")["Rules"]
    with refused(404):
        s3.get_bucket_policy(Bucket="gone")
    with refused(404):
        s3.get_bucket_lifecycle_configuration(Bucket="payroll")


def test_force_changes_nothing_for_a_new_deployment(node, tmp_path):
    keys = new_keys(node, "shop")
    set_rule(node.client(), "payroll", Expiration={"Days": 9})
    restore = back_up(node, tmp_path)
    with running(new_server()) as (new,):
        new.control(*restore, "--force", check=True)
        new.client(*keys).put_object(Bucket="payroll", Key="salaries", Body=b"copied")
        rotated = keys_in(ask(new, "key", "secret", "shop"))
        new.control(*restore, "--force", check=True)
        new.control(*restore, "--finish", check=True)
        assert may_read(new, rotated) and new.client().get_bucket_lifecycle_configuration(Bucket="payroll")["Rules"]


def test_a_failed_restore_that_clients_have_used_is_repeated_as_one_into_a_deployment_in_use(node, tmp_path):
    stolen = new_keys(node, "shop")
    node.client().create_bucket(Bucket="taken")
    set_rule(node.client(), "payroll", Expiration={"Days": 9})
    restore = back_up(node, tmp_path)
    with running(new_server()) as (new,):
        new.client(*keys_in(ask(new, "account", "add", "tenant"))).create_bucket(Bucket="taken")
        assert "--skip BUCKET" in error_of(new, *restore)
        new.client(*stolen).put_object(Bucket="payroll", Key="salaries", Body=b"copied")
        rotated = keys_in(ask(new, "key", "secret", "shop"))
        assert fates(new.control(*restore, "--skip", "taken", "--json")) == {"key/shop": "kept"}
        new.control(*restore, "--skip", "taken", "--finish", check=True)
        assert may_read(new, rotated) and new.client().get_bucket_lifecycle_configuration(Bucket="payroll")["Rules"]


def test_a_deployment_in_use_is_restored_only_after_the_upgrade(tmp_path):
    with opened(old_disks.ARCHIVES / "level11.tar.xz") as (node, _, _):
        restore = back_up(node.start(), tmp_path)
        assert "bucketsctl upgrade finish" in error_of(node, *restore, "--force")
        node.control("upgrade", "finish", "--yes", check=True)
        assert fates(node.control(*restore, "--force", "--json", check=True)) == {}
