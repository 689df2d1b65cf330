"""What `bucketsctl backup restore` does beyond its objects: outside stores, later keys, skipped buckets, space and replicas."""

import json

import pytest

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


def test_a_trial_gets_no_outside_store_and_a_real_restore_names_them(tmp_path):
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

        assert "will write to" not in backup.restore(trial, "--trial").stderr
        assert "not new" in backup.restore(trial, status=1).stderr
        trial.stop()
        trial.spawn().wait_ready()
        s3 = trial.client()
        s3.delete_object(Bucket="photos", Key="cat")
        cold = s3.get_object(Bucket=tier.bucket, Key="cold")
        assert cold["Body"].read() == body(100 * KIB, "cold") and "StorageClass" not in cold
        assert {bucket["Name"] for bucket in s3.list_buckets()["Buckets"]} == {"photos", tier.bucket}
        assert ask(trial, "tier", "list") == ask(trial, "replication", "target", "list") == []
        assert "QueueConfigurations" not in s3.get_bucket_notification_configuration(Bucket="photos")
        with refused(404):
            s3.get_bucket_replication(Bucket="photos")

        told = backup.restore(real).stderr
        for store in (f"tier {tier.name}", "replication target other", "event targets of the bucket photos", "gateway bucket far", "--trial"):
            assert store in told
        assert "outside store" in backup.restore(real, "--trial", status=1).stderr
        wait_for_keys(remote, "photos", ["cat"])
        assert not events
