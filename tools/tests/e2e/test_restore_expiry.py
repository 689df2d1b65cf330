"""A restore disables the lifecycle rules that would expire the restored versions at once, and no other rules."""

import datetime
import json
import time

import pytest

from bucketsd import wait_until
from generations import Backup, new_server, running
from only_copy import exchange, signed
from test_backup import back_up
from test_lifecycle import rule, set_rules
from test_replication_targets import versioned
from test_rewind import moment

# With days of one second, a rule for one day is due after this time.
DUE_SECONDS = 2.1
SOON, LATE = {"Expiration": {"Days": 1}}, {"Expiration": {"Days": 9000}}
OLD_VERSIONS = {"NoncurrentVersionExpiration": {"NoncurrentDays": 1}}


def with_short_days():
    server = new_server()
    server.arguments += ["--lifecycle-day", "1s"]
    return server


def disabled_rules(node, bucket):
    rules = node.client().get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    return {found["ID"] for found in rules if found["Status"] == "Disabled"}


def named_rules(done):
    rules = json.loads(done.stdout)["notes"]["disabledRules"]
    assert all(f"rule {found['id']} of the bucket {found['bucket']}" in done.stderr for found in rules), done
    return {found["id"] for found in rules}


def versions(node, bucket):
    return sorted(version["Key"] for version in node.client().list_object_versions(Bucket=bucket).get("Versions", []))


def test_rules_from_the_backup_are_set_disabled_unless_the_expiry_is_accepted(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), with_short_days(), with_short_days(), with_short_days()) as (old, whole, only, accepting):
        s3 = old.client()
        versioned("logs", old)
        for key in ("current/a", "twice/a", "twice/a", "once/a"):
            s3.put_object(Bucket="logs", Key=key, Body=b"line", Tagging="kind=plain")
        tagged = [rule(value, **SOON) | {"Filter": {"Tag": {"Key": "kind", "Value": value}}} for value in ("plain", "other")]
        harmless = [rule("late", **LATE), rule("empty", "empty/", **SOON), rule("no old versions", "once/", **OLD_VERSIONS)]
        set_rules(s3, "logs", rule("current", "current/", **SOON), rule("old", "twice/", **OLD_VERSIONS), *tagged, *harmless)
        written = time.monotonic()
        backup.make(old, "--init")
        time.sleep(max(0, written + DUE_SECONDS - time.monotonic()))

        planned = backup.restore(only, "--only", "logs", "--dry-run", "--json", status=3)
        assert named_rules(planned) == {"current", "old", "plain"}
        for node, flags in [(whole, []), (only, ["--only", "logs"])]:
            done = backup.restore(node, "--json", *flags, status=3)
            assert named_rules(done) == disabled_rules(node, "logs") == {"current", "old", "plain"}
        backup.restore(accepting, "--accept-expiry")
        assert disabled_rules(accepting, "logs") == set()
        wait_until(lambda: versions(accepting, "logs").count("twice/a") < 2)
        assert versions(whole, "logs") == versions(only, "logs") == versions(old, "logs")


def test_a_present_rule_is_disabled_before_the_versions_that_it_has_removed_come_back(tmp_path):
    backup = Backup(tmp_path)
    with running(with_short_days()) as (node,):
        s3 = node.client()
        versioned("photos", node)
        s3.create_bucket(Bucket="plain")
        for bucket, key in [("photos", "deleted"), ("photos", "intact"), ("plain", "expired")]:
            s3.put_object(Bucket=bucket, Key=key, Body=b"photo")
        backup.make(node, "--init")
        s3.delete_object(Bucket="photos", Key="deleted")
        set_rules(s3, "photos", rule("old", **OLD_VERSIONS), rule("late", **LATE))
        set_rules(s3, "plain", rule("soon", **SOON))
        wait_until(lambda: versions(node, "photos") == ["intact"] and versions(node, "plain") == [])

        backup.restore(node, "--only", "photos/intact")
        assert named_rules(backup.restore(node, "--only", "photos", "--dry-run", "--json", status=3)) == {"old"}
        assert disabled_rules(node, "photos") == set()
        assert named_rules(backup.restore(node, "--only", "photos", "--json", status=3)) == disabled_rules(node, "photos") == {"old"}
        assert named_rules(backup.restore(node, "--force", "--json", status=3)) == disabled_rules(node, "plain") == {"soon"}
        time.sleep(DUE_SECONDS)
        assert versions(node, "photos") == ["deleted", "intact"] and versions(node, "plain") == ["expired"]


def test_a_rule_with_a_past_date_is_named_by_every_kind_of_restore(tmp_path):
    backup = Backup(tmp_path)
    with running(with_short_days()) as (node,):
        s3 = node.client()
        versioned("photos", node)
        s3.create_bucket(Bucket="plain")
        for bucket in ("photos", "plain"):
            s3.put_object(Bucket=bucket, Key="old/cat", Body=b"photo")
        backup.make(node, "--init")
        node.control("snapshot", "create", "plain", "before", check=True)
        before = moment()
        past = rule("past", "old/", Expiration={"Date": datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)})
        for bucket in ("photos", "plain"):
            set_rules(s3, bucket, past)
            wait_until(lambda bucket=bucket: s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0)

        undelete = ("batch", "restore", "photos")
        for command in [undelete, (*undelete, "--at", before, "--yes"), ("snapshot", "restore", "plain", "before", "--yes")]:
            done = node.control(*command)
            assert done.returncode != 0 and "lifecycle rule past would expire" in done.stderr + done.stdout, done
        backup.restore(node, "--only", "photos/old", "--to", "plain/elsewhere")
        assert named_rules(backup.restore(node, "--only", "photos", "--to", "plain", "--json", status=3)) == {"past"}
        set_rules(s3, "photos", past | {"Status": "Disabled"})
        node.control(*undelete, check=True)
        time.sleep(DUE_SECONDS)
        assert all(s3.head_object(Bucket=bucket, Key="old/cat") for bucket in ("photos", "plain"))


def test_the_end_of_the_restore_of_an_export_spares_the_copied_objects(tmp_path):
    with running(new_server(), with_short_days()) as (old, new):
        old.client().create_bucket(Bucket="logs")
        set_rules(old.client(), "logs", rule("soon", **SOON), rule("late", **LATE))
        restore = back_up(old, tmp_path)
        new.control(*restore, check=True)
        new.client().put_object(Bucket="logs", Key="copied", Body=b"line")
        time.sleep(DUE_SECONDS)
        done = new.control(*restore, "--finish", "--json")
        assert done.returncode == 3 and named_rules(done) == disabled_rules(new, "logs") == {"soon"}


@pytest.mark.long
def test_the_last_key_of_a_bucket_that_takes_several_requests_is_examined(tmp_path):
    with running(new_server(), with_short_days()) as (old, new):
        old.client().create_bucket(Bucket="logs")
        set_rules(old.client(), "logs", rule("last", "z", **SOON), rule("late", **LATE))
        restore = back_up(old, tmp_path)
        new.control(*restore, check=True)
        requests = (signed(new, "PUT", f"/logs/{key}", data=b"line") for key in ["z", *range(20_100)])
        assert all(status == 200 for _, status, _ in exchange(new, requests))
        time.sleep(DUE_SECONDS)
        assert named_rules(new.control(*restore, "--finish", "--json")) == disabled_rules(new, "logs") == {"last"}
