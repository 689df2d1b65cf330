"""What `bucketsctl migrate` does not take over from a real MinIO is named by every run, and holds up nothing else."""

import json
import os

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from bucketsd import ACCESS_KEY, SECRET_KEY, run, wait_until
from other_stores import run_minio
from programs import program
from server_command import Server
from test_live_migration import migrate, wait_for_job
from test_migrate import minio_admin, policy_of
from test_migrate_disks import FREE, STATIC_KEY, client_of, files, foreseen_and_done, from_disks, mc

SIZE = 300_000


@pytest.fixture
def node():
    with Server("data") as node:
        yield node.start()


def named(done):
    return sorted(line.split(": ")[1] for line in done.stderr.splitlines())


def test_no_problem_with_a_key_disappears_by_running_again(node, tmp_path):
    with run_minio(program("minio"), tmp_path) as (url, _):
        admin = minio_admin(url.removeprefix("http://"))
        admin.user_add("refused", "s" * 5000)
        for name in ("other-secret", "other-user"):
            admin.user_add(name, "as-at-minio")
        admin.user_disable("other-secret")
        policy = policy_of(("Allow", "s3:*", "*"), ("Deny", "s3:GetObject", "kept/k"))
        admin.add_service_account(access_key="app", secret_key="as-at-minio", policy=policy)
        node.beside("user", "add", "other-secret")
        node.beside("key", "add", "other-user")
        expected = [f"access key {name}" for name in ("other-secret", "other-user", "refused")]
        for arguments in (["--dry-run"], [], []):
            done = migrate(node, url, "--users", *arguments, status=1)
            reports = ("differs from MinIO", "is changed to keep the access that it gave at MinIO")
            of_key = [f"the policy of access key app {report}" for report in reports]
            assert named(done) == [*expected, *of_key] and "as-at-minio" not in done.stderr
        assert "refused" not in node.beside("user", "list")

        admin.user_add("refused", "as-at-minio")
        node.beside("user", "remove", "other-secret")
        node.beside("key", "remove", "other-user")
        migrate(node, url, "--users")
        assert "done;" in migrate(node, url, "--users", "--finish").stdout


@pytest.mark.long
@pytest.mark.parametrize("way", ["url", "live", "drives"])
def test_quotas_and_kms_keys_are_kept_and_excluded_prefixes_are_named(node, tmp_path, way):
    with run_minio(program("minio"), tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as (url, _):
        theirs = client_of(url)
        mc(url, tmp_path, "mb m/full m/sealed", "version enable m/full --excluded-prefixes tmp/,cache/ --exclude-folders")
        for key in ("kms", "tmp/a"):
            theirs.put_object(Bucket="full", Key=key, Body=bytes(SIZE), ServerSideEncryption="aws:kms", SSEKMSKeyId="static")
        mc(url, tmp_path, "quota set m/full --size 1KiB", "encrypt set sse-kms static m/sealed")
        key_id = theirs.head_object(Bucket="full", Key="kms")["SSEKMSKeyId"]
        if way == "url":
            assert "its quota is set after the objects" in migrate(node, url).stderr
            migrate(node, url, "--finish")
            migrate(node, url, "--reopen")
            again = migrate(node, url, "--finish")
            assert "quota" not in again.stdout
            said = again.stderr
        elif way == "live":
            said = migrate(node, url, "--live").stderr
            migrate(node, url, "--live", "--finish")
    if way == "drives":
        environment = node.environment() | {"MINIO_KMS_SECRET_KEY": STATIC_KEY}
        said = run("bucketsctl", "migrate", "--from-disks", tmp_path / "minio", "--finish", environment=environment, check=True).stderr
    assert "the excluded prefixes tmp/, cache/ get versions" in said and "folders are not excluded" in said
    for key in ("kms", "tmp/a"):
        copy = node.client().get_object(Bucket="full", Key=key)
        assert (copy["ServerSideEncryption"], copy["SSEKMSKeyId"], copy["Body"].read()) == ("aws:kms", key_id, bytes(SIZE))
    buckets = json.loads(node.beside("export"))["buckets"]
    assert (buckets["full"]["quota"], buckets["sealed"]["quota"]) == ({"bytes": 1024}, {})
    assert buckets["sealed"]["settings"]["encryption"]["Rule"]["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"] == "static"


@pytest.mark.long
def test_a_dry_run_names_lifecycle_rules_that_only_minio_has(node, tmp_path):
    with run_minio(program("minio"), tmp_path) as (url, _):
        mc(url, tmp_path, "mb m/logs", "ilm rule add m/logs --expire-days 3 --expire-all-object-versions")
        for arguments in (["--dry-run"], [], []):
            assert "ExpiredObjectAllVersions" in migrate(node, url, "--finish", *arguments, status=1).stderr


class Archive:
    """A MinIO whose key `history/k` has an old version in a tier, and a current one on its drive."""

    def __init__(self, tier, directory):
        self.tier, self.directory = client_of(tier), directory
        self.old, self.new = os.urandom(SIZE), os.urandom(SIZE)
        self.tier.create_bucket(Bucket="cold")
        with self.running() as (url, _):
            client = client_of(url)
            add = f"ilm tier add minio m COLD --endpoint {tier} --access-key {ACCESS_KEY} --secret-key {SECRET_KEY} --bucket cold"
            mc(url, directory, "mb --with-versioning m/history", add, "ilm rule add --transition-days 0 --transition-tier COLD m/history")
            self.version = client.put_object(Bucket="history", Key="k", Body=self.old)["VersionId"]
            wait_until(lambda: client.head_object(Bucket="history", Key="k").get("StorageClass") == "COLD", 120)
            client.delete_bucket_lifecycle(Bucket="history")
            client.put_object(Bucket="history", Key="k", Body=self.new)
        [self.body] = (one["Key"] for one in self.tier.list_objects_v2(Bucket="cold")["Contents"])
        self.tier.delete_object(Bucket="cold", Key=self.body)

    def running(self):
        return run_minio(program("minio"), self.directory, "d1")

    def restore(self):
        """Until then, MinIO cannot read the old version."""
        self.tier.put_object(Bucket="cold", Key=self.body, Body=self.old)


@pytest.fixture
def archive(tmp_path):
    (tmp_path / "tier").mkdir()
    with run_minio(program("minio"), tmp_path / "tier") as (tier, _):
        yield Archive(tier, tmp_path)


def bodies(node):
    ours = node.client()
    listed = ours.list_object_versions(Bucket="history")["Versions"]
    return [ours.get_object(Bucket="history", Key="k", VersionId=one["VersionId"])["Body"].read() for one in listed]


@pytest.mark.long
def test_an_archived_version_is_passed_over_and_reported_until_it_is_copied(node, archive, tmp_path):
    before = files(tmp_path)
    for _ in range(2):
        summary, messages = foreseen_and_done(tmp_path, node, *FREE, patterns=["d1"], status=1)
        assert summary["problems"] == 1 and "remote tier" in messages["history/k"]
        assert bodies(node) == [archive.new] and files(tmp_path) == before
    with archive.running() as (url, _):
        assert named(migrate(node, url, status=1)) == [f"history/k, version {archive.version}"]
        archive.restore()
        for _ in range(2):
            assert "the storage classes of 1 versions" in migrate(node, url).stdout
            assert bodies(node) == [archive.new, archive.old, archive.new]
    assert from_disks(tmp_path, node, patterns=["d1"])[0]["versions"] == 0


@pytest.mark.long
def test_a_live_migration_serves_a_key_while_its_archived_version_waits(node, archive):
    ours = node.client()
    with archive.running() as (url, _):
        migrate(node, url, "--live")
        assert ours.get_object(Bucket="history", Key="k")["Body"].read() == archive.new
        ours.put_object(Bucket="history", Key="k", Body=b"newest")
        with pytest.raises((ClientError, BotoCoreError)) as failed:
            ours.get_object(Bucket="history", Key="k", VersionId=archive.version)["Body"].read()
        assert "NoSuch" not in str(failed.value)
        wait_for_job(node, "history", lambda job: "1 bodies are left" in job.get("why", ""))
        archive.restore()
        migrate(node, url, "--live", "--finish")
    assert bodies(node) == [b"newest", archive.new, archive.old]
