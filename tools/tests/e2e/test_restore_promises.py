"""What `bucketsctl backup restore` does beyond its objects: outside stores, later keys, skipped buckets, space and replicas."""

import json

from bodies import KIB, MIB, body
from bucketsd import wait_until
from errors import refused
from generations import Backup, in_days, new_server, running
from test_backup import ask, keys_in
from test_notification_targets import webhook
from test_replication import rules
from test_replication_targets import adding, new_keys, versioned, wait_for_keys
from test_tiers import Tier, new_remote, set_rule


def replicate(node, replica, tmp_path):
    node.control(*adding("other", replica.endpoint, "photos", (replica.access_key, replica.secret_key), tmp_path), check=True)
    node.client().put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules())


def test_outside_stores_need_the_choice_between_a_trial_and_taking_over(tmp_path):
    backup = Backup(tmp_path)
    with running(new_remote(), new_server(), new_server(), new_server()) as (remote, live, trial, real), webhook() as (url, events):
        s3 = live.client()
        tier = Tier(live, remote).add()
        s3.put_object(Bucket=tier.bucket, Key="cold", Body=body(100 * KIB, "cold"), StorageClass=tier.name)
        set_rule(s3, tier.bucket, Transitions=[{"Days": 30, "StorageClass": tier.name}])
        live.control("gateway", "add", "far", *tier.flags(prefix="far"), check=True)
        versioned("photos", live, remote)
        replicate(live, remote, tmp_path)
        s3.put_object(Bucket="photos", Key="cat", Body=b"cat")
        wait_for_keys(remote, "photos", ["cat"])
        live.control("event", "target", "add", "hook", "--url", url, check=True)
        rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectRemoved:*"]}
        s3.put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration={"QueueConfigurations": [rule]})
        backup.make(live, "--init")
        assert "has made the backup" in backup.restore(live, "--trial", status=1).stderr

        for only in ([], ["--only", "photos"]):
            refusal = backup.restore(trial, *only, status=1).stderr
            assert all(text in refusal for text in ("replication target other", "--trial", "--take-over")), refusal
        assert trial.client().list_buckets()["Buckets"] == []
        assert "cannot be used with" in backup.restore(trial, "--trial", "--take-over", status=2).stderr
        assert "will write to" not in backup.restore(trial, "--trial").stderr
        assert "not new" in backup.restore(trial, "--take-over", status=1).stderr
        trial.terminate()
        trial.spawn().wait_ready()
        s3 = trial.client()
        for version in s3.list_object_versions(Bucket="photos")["Versions"]:
            s3.delete_object(Bucket="photos", Key="cat", VersionId=version["VersionId"])
        s3.delete_bucket(Bucket="photos")
        backup.restore(trial, "--trial", "--only", "photos")
        s3.delete_object(Bucket="photos", Key="cat")
        cold = s3.get_object(Bucket=tier.bucket, Key="cold")
        assert cold["Body"].read() == body(100 * KIB, "cold") and "StorageClass" not in cold
        assert {bucket["Name"] for bucket in s3.list_buckets()["Buckets"]} == {"photos", tier.bucket}
        assert ask(trial, "tier", "list") == ask(trial, "replication", "target", "list") == []
        assert "QueueConfigurations" not in s3.get_bucket_notification_configuration(Bucket="photos")
        with refused(404):
            s3.get_bucket_replication(Bucket="photos")

        told = backup.restore(real, "--take-over").stderr
        for store in (
            f"tier {tier.name}",
            "replication target other",
            "event targets of the bucket photos",
            "gateway bucket far",
        ):
            assert store in told
        assert "outside store" in backup.restore(real, "--trial", status=1).stderr
        wait_for_keys(remote, "photos", ["cat"])
        assert not events


def test_a_change_feed_is_no_outside_store(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server()) as (old, new):
        versioned("photos", old)
        old.client().put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration={"EventBridgeConfiguration": {}})
        backup.make(old, "--init")
        assert "write to" not in backup.restore(new).stderr


def test_keys_that_the_backup_lacks_are_named_and_can_be_disabled(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server()) as (node,):
        old = new_keys(node, "billing")
        backup.make(node, "--init")
        additions = [("key", "add", "--user", "billing"), ("key", "add"), ("account", "add", "tenant")]
        later = [new_keys(node, "intruder"), *(keys_in(ask(node, *addition)) for addition in additions)]

        done = backup.restore(node, "--force", "--json")
        assert {key["accessKey"] for key in json.loads(done.stdout)["laterKeys"]} == {keys[0] for keys in later}
        assert "--disable-later-keys" in done.stderr
        for keys in later:
            assert keys[0] in done.stderr
            node.client(*keys).list_buckets()

        backup.restore(node, "--force", "--disable-later-keys")
        node.client(*old).list_buckets()
        for keys in later:
            with refused(403):
                node.client(*keys).list_buckets()
        assert "is not in the backup" not in backup.restore(node, "--force").stderr


def test_a_repeated_restore_names_the_buckets_that_were_skipped(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server()) as (old, new):
        versioned("photos", old)
        old.client().put_object(Bucket="photos", Key="cat", Body=b"cat")
        backup.make(old, "--init")
        for _ in range(2):
            backup.restore(new, "--skip", "photos")
        assert "--only photos" in backup.restore(new, status=3).stderr
        backup.restore(new, "--only", "photos")
        wait_for_keys(new, "photos", ["cat"])
        assert "nothing has changed" in backup.restore(new).stdout


def test_a_restore_says_first_how_much_space_copies_and_forks_need(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server()) as (old, new):
        s3 = old.client()
        s3.create_bucket(Bucket="models")
        s3.put_object(Bucket="models", Key="base", Body=body(MIB, "base"))
        s3.copy_object(Bucket="models", Key="copy", CopySource="models/base")
        old.beside("bucket", "fork", "models", "fork")
        backup.make(old, "--init")
        assert "needs up to 4" in backup.restore(new).stderr


def history(node):
    listing = node.client().list_object_versions(Bucket="photos")
    return [[entry["Key"] for entry in listing.get(kind, [])] for kind in ("Versions", "DeleteMarkers")]


def test_restored_versions_know_their_replicas(tmp_path):
    backup = Backup(tmp_path)
    with running(new_server(), new_server(), new_server()) as (replica, old, new):
        for node in (replica, old):
            node.client().create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True)
        replicate(old, replica, tmp_path)
        s3 = old.client()
        s3.put_object(Bucket="photos", Key="deleted", Body=b"deleted")
        s3.delete_object(Bucket="photos", Key="deleted")
        s3.put_object(Bucket="photos", Key="locked", Body=b"locked", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=in_days(1))
        wait_until(
            lambda: history(replica) == history(old) and s3.head_object(Bucket="photos", Key="locked")["ReplicationStatus"] == "COMPLETED"
        )
        replica.terminate()
        s3.put_object(Bucket="photos", Key="waiting", Body=b"waiting")
        backup.make(old, "--init")
        old.kill()
        replica.spawn().wait_ready()

        assert "bucketsctl batch replicate photos" in backup.restore(new, "--take-over").stderr
        until = in_days(9)
        new.client().put_object_retention(Bucket="photos", Key="locked", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": until})
        wait_until(lambda: replica.client().head_object(Bucket="photos", Key="locked")["ObjectLockRetainUntilDate"] == until)
        new.control("batch", "replicate", "photos", check=True)
        assert history(replica) == history(new) == [["deleted", "locked", "waiting"], ["deleted"]]
