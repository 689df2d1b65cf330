"""Lifecycle rules through boto3. A day of this server takes 3 s."""

import datetime
import email.utils
import json
import re
import time

import pytest

from bucketsd import Bucketsd, run
from conftest import new_bucket
from errors import refused
from machine import slowness

DAY = 3
# Rules take effect up to one day late, and the scan needs some time.
TIMEOUT_SECONDS = 20


@pytest.fixture(scope="module")
def short_days():
    with Bucketsd(name="lifecycle", k=1, m=1, arguments=["--cache", "64MiB", "--lifecycle-day", f"{DAY}s"]).format() as server:
        yield server.start()


@pytest.fixture
def client(short_days):
    return short_days.client()


@pytest.fixture
def ruled(client):
    return new_bucket(client)


def rule(name, prefix="", **actions):
    return {"ID": name, "Status": "Enabled", "Filter": {"Prefix": prefix}, **actions}


def set_rules(client, bucket, *rules):
    client.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": list(rules)})


def wait_until(what, becomes):
    deadline = time.monotonic() + TIMEOUT_SECONDS * slowness()
    while (found := what()) != becomes:
        assert time.monotonic() < deadline, f"still {found}, not {becomes}"
        time.sleep(0.1)


def keys(client, bucket):
    return [line["Key"] for line in client.list_objects_v2(Bucket=bucket).get("Contents", [])]


def versions(client, bucket):
    page = client.list_object_versions(Bucket=bucket)
    return [line["VersionId"] for line in page.get("Versions", []) + page.get("DeleteMarkers", [])]


def test_a_configuration_is_shown_as_it_was_set(s3, bucket):
    with refused(404, "NoSuchLifecycleConfiguration"):
        s3.get_bucket_lifecycle_configuration(Bucket=bucket)
    tag, other_tag = {"Key": "class", "Value": "tmp + more"}, {"Key": "a", "Value": "1"}
    rules = [
        rule("first", "logs/", Expiration={"Days": 30}, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 3}),
        rule("second", NoncurrentVersionExpiration={"NoncurrentDays": 7, "NewerNoncurrentVersions": 5}),
        rule("third", Expiration={"ExpiredObjectDeleteMarker": True}),
        {**rule("fourth", Expiration={"Days": 1}), "Status": "Disabled", "Filter": {"Tag": tag}},
        {
            **rule("fifth", Expiration={"Days": 1}),
            "Filter": {"And": {"Prefix": "a", "Tags": [tag, other_tag], "ObjectSizeGreaterThan": 5, "ObjectSizeLessThan": 500}},
        },
    ]
    set_rules(s3, bucket, *rules)
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    with refused(400, "InvalidArgument"):
        set_rules(s3, bucket, rule("same", Expiration={"Days": 1}), rule("same", Expiration={"Days": 2}))
    with refused(400, "InvalidStorageClass"):
        set_rules(s3, bucket, rule("cold", Transitions=[{"Days": 1, "StorageClass": "GLACIER"}]))
    assert len(s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]) == 5
    # Terraform waits until it reads back what it wrote.
    for size in ("varies_by_storage_class", "all_storage_classes_128K"):
        written = s3.put_bucket_lifecycle_configuration(
            Bucket=bucket, LifecycleConfiguration={"Rules": rules}, TransitionDefaultMinimumObjectSize=size
        )
        for answer in (written, s3.get_bucket_lifecycle_configuration(Bucket=bucket)):
            assert answer["TransitionDefaultMinimumObjectSize"] == size
    s3.delete_bucket_lifecycle(Bucket=bucket)
    with refused(404, "NoSuchLifecycleConfiguration"):
        s3.get_bucket_lifecycle_configuration(Bucket=bucket)


def in_days(date):
    expires = email.utils.parsedate_to_datetime(date) if isinstance(date, str) else date
    assert expires.timestamp() % 86_400 == 0
    return (expires.timestamp() - time.time()) / 86_400


def test_objects_tell_when_they_expire(s3, bucket):
    tagged = {"And": {"Prefix": "logs/", "Tags": [{"Key": "class", "Value": "tmp"}]}}
    set_rules(
        s3,
        bucket,
        rule("a rule", "logs/", Expiration={"Days": 2}),
        {**rule("tagged", Expiration={"Days": 1}), "Filter": tagged},
    )
    answers = [
        s3.put_object(Bucket=bucket, Key="logs/1", Body=b"x"),
        s3.head_object(Bucket=bucket, Key="logs/1"),
        s3.get_object(Bucket=bucket, Key="logs/1"),
        s3.copy_object(Bucket=bucket, Key="logs/2", CopySource={"Bucket": bucket, "Key": "logs/1"}),
    ]
    for answer in answers:
        date, name = re.fullmatch(r'expiry-date="(.+)", rule-id="(.+)"', answer["Expiration"]).groups()
        assert name == "a%20rule" and 2 <= in_days(date) <= 3
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="data", Body=b"x")
    # The tags given at the start of the upload count.
    upload = {"Bucket": bucket, "Key": "logs/3"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, Tagging="class=tmp")["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    completed = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert 'rule-id="tagged"' in completed["Expiration"]
    # An append leaves them as they are.
    appended = s3.put_object(Bucket=bucket, Key="logs/3", Body=b"x", WriteOffsetBytes=1)
    assert 'rule-id="tagged"' in appended["Expiration"]


def test_uploads_tell_when_they_are_aborted(s3, bucket):
    set_rules(s3, bucket, rule("a rule", "logs/", AbortIncompleteMultipartUpload={"DaysAfterInitiation": 3}))
    begun = s3.create_multipart_upload(Bucket=bucket, Key="logs/1")
    listed = s3.list_parts(Bucket=bucket, Key="logs/1", UploadId=begun["UploadId"])
    for answer in (begun, listed):
        assert answer["AbortRuleId"] == "a%20rule" and 3 <= in_days(answer["AbortDate"]) <= 4
    assert "AbortDate" not in s3.create_multipart_upload(Bucket=bucket, Key="data")


def test_objects_and_uploads_end(client, ruled):
    for key in ("logs/before", "data"):
        client.put_object(Bucket=ruled, Key=key, Body=b"x")
    client.put_object(Bucket=ruled, Key="tagged", Body=b"x", Tagging="class=tmp")
    client.create_multipart_upload(Bucket=ruled, Key="never completed")
    set_rules(
        client,
        ruled,
        rule("logs", "logs/", Expiration={"Days": 1}),
        rule("uploads", AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}),
        {**rule("tagged", Expiration={"Days": 1}), "Filter": {"Tag": {"Key": "class", "Value": "tmp"}}},
    )
    began = time.monotonic()
    client.put_object(Bucket=ruled, Key="logs/after", Body=b"x")
    assert "logs/after" in keys(client, ruled) or time.monotonic() - began >= DAY
    wait_until(lambda: keys(client, ruled), ["data"])
    wait_until(lambda: len(client.list_multipart_uploads(Bucket=ruled).get("Uploads", [])), 0)
    # Tags that are set later count, too.
    client.put_object_tagging(Bucket=ruled, Key="data", Tagging={"TagSet": [{"Key": "class", "Value": "tmp"}]})
    wait_until(lambda: keys(client, ruled), [])


def test_objects_end_by_their_size_and_on_a_date(client, ruled):
    sizes = {"And": {"Prefix": "size/", "ObjectSizeGreaterThan": 5, "ObjectSizeLessThan": 10}}
    set_rules(
        client,
        ruled,
        {**rule("size", Expiration={"Days": 1}), "Filter": sizes},
        rule("past", "past/", Expiration={"Date": datetime.datetime(2020, 1, 1)}),
        rule("future", "future/", Expiration={"Date": datetime.datetime(2100, 1, 1)}),
    )
    for size in (5, 6, 9, 10):
        client.put_object(Bucket=ruled, Key=f"size/{size}", Body=b"x" * size)
    for key in ("future/k", "past/k", "size/grown"):
        client.put_object(Bucket=ruled, Key=key, Body=b"xxx")
    client.put_object(Bucket=ruled, Key="size/grown", Body=b"xxx", WriteOffsetBytes=3)
    kept = ["future/k", "size/10", "size/5"]
    wait_until(lambda: keys(client, ruled), kept)
    time.sleep(DAY)
    assert keys(client, ruled) == kept


@pytest.mark.long
def test_old_versions_end_but_for_the_newest(client, ruled, short_days):
    with pytest.raises(AssertionError, match="enable versioning first"):
        short_days.control("version", "keep", ruled, "--newest", "2", check=True)
    assert "no versions" in short_days.control("bucket", "versioning", ruled, check=True).stdout
    assert "are kept" in short_days.control("bucket", "versioning", ruled, "on", check=True).stdout
    set_rules(client, ruled, rule("other", "nothing/", Expiration={"Days": 1}))
    written = [client.put_object(Bucket=ruled, Key="k", Body=b"x")["VersionId"] for _ in range(6)]
    short_days.control("version", "keep", ruled, "--newest", "2", "--yes", check=True)
    wait_until(lambda: versions(client, ruled), written[:2:-1])
    time.sleep(2 * DAY)
    assert versions(client, ruled) == written[:2:-1]
    # Delete markers do not count as newer noncurrent versions.
    marker = [client.delete_object(Bucket=ruled, Key="k")["VersionId"] for _ in range(4)][-1]
    wait_until(lambda: versions(client, ruled), [*written[:3:-1], marker])
    time.sleep(2 * DAY)
    assert versions(client, ruled) == [*written[:3:-1], marker]
    # If old versions expire, a deleted object is removed completely.
    client.delete_object(Bucket=ruled, Key="k")
    short_days.control("version", "keep", ruled, "--days", "1", "--yes", check=True)
    wait_until(lambda: versions(client, ruled), [])
    short_days.control("version", "keep", ruled, "--all", check=True)
    rules = client.get_bucket_lifecycle_configuration(Bucket=ruled)["Rules"]
    assert [rule["ID"] for rule in rules] == ["other"]


def test_a_snapshot_keeps_what_expires(short_days, client, ruled):
    client.put_object(Bucket=ruled, Key="old", Body=b"kept" * 100_000)
    short_days.control("snapshot", "create", ruled, "all", check=True)
    set_rules(client, ruled, rule("soon", Expiration={"Days": 1}))
    wait_until(lambda: keys(client, ruled), [])
    assert client.get_object(Bucket=f"{ruled}--snapshot-all", Key="old")["Body"].read() == b"kept" * 100_000


def test_after_kill_nine_nothing_expires_early_and_nothing_that_is_locked():
    with Bucketsd(name="expiring", k=1, m=1, arguments=["--cache", "64MiB", "--lifecycle-day", "1s"]).format() as server:
        client = server.start().client()
        client.create_bucket(Bucket="bucket", ObjectLockEnabledForBucket=True)
        set_rules(
            client,
            "bucket",
            rule("soon", "soon/", Expiration={"Days": 1}, NoncurrentVersionExpiration={"NoncurrentDays": 1}),
            rule("later", "later/", Expiration={"Days": 3600}),
        )
        tomorrow = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)
        locks = {
            "soon/held": {"ObjectLockLegalHoldStatus": "ON"},
            "soon/retained": {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": tomorrow},
            "later/plain": {},
        }
        kept = {}
        for turn in range(4):
            for number in range(20):
                client.put_object(Bucket="bucket", Key=f"soon/{turn}-{number}", Body=b"x")
            for name, lock in locks.items():
                key = f"{name}-{turn}"
                kept[key] = client.put_object(Bucket="bucket", Key=key, Body=key.encode(), **lock)["VersionId"]
            # At another time of the day in each turn.
            time.sleep(0.4 + 0.3 * turn)
            server.kill()
            server.start()

        def stored():
            return {line["Key"]: line["VersionId"] for line in client.list_object_versions(Bucket="bucket").get("Versions", [])}

        wait_until(stored, kept)
        # As on AWS, locked versions get delete markers, but stay.
        wait_until(lambda: keys(client, "bucket"), sorted(key for key in kept if key.startswith("later/")))
        time.sleep(3)
        for key, version in kept.items():
            assert client.get_object(Bucket="bucket", Key=key, VersionId=version)["Body"].read() == key.encode()
        server.control("verify", check=True)


def test_the_history_of_a_bucket_shows_how_it_grew(short_days, client):
    """With such short days there is a sample every second."""
    bucket = new_bucket(client)

    def history(*name):
        shown = short_days.control("bucket", "history", *name, "--json", check=True).stdout
        return [(sample["objects"], sample["bytes"]) for sample in json.loads(shown)]

    for number in range(1, 3):
        client.put_object(Bucket=bucket, Key=f"k{number}", Body=b"x" * 1000)
        assert history(bucket)[-1] == (number, number * 1000)
        wait_until(lambda: history(bucket)[-2:-1], [(number, number * 1000)])
    assert (1, 1000) in history(bucket)
    assert history()[-1][1] >= 2000
    lines = short_days.control("bucket", "history", bucket, check=True).stdout.splitlines()
    assert lines[0].split() == ["TIME", "OBJECTS", "OLD", "VERSIONS", "SIZE"]
    assert any(line.endswith("#" * 40) for line in lines) and any(line.endswith(" " + "#" * 20) for line in lines)

    # Another account sees neither this bucket nor the sum.
    created = json.loads(short_days.control("account", "add", "tenant", "--json", check=True).stdout)
    keys = {"BUCKETS_ROOT_ACCESS_KEY": created["accessKey"], "BUCKETS_ROOT_SECRET_KEY": created["secretKey"]}
    for name in ([bucket], []):
        denied = run("bucketsctl", "bucket", "history", *name, "--endpoint", short_days.endpoint, environment=keys)
        assert denied.returncode == 1 and "AccessDenied" in denied.stderr, denied
    assert "NoSuchBucket" in short_days.control("bucket", "history", "missing").stderr
