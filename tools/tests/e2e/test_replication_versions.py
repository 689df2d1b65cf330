"""Old versions, deletions of versions and `mc replicate status`, with Buckets and with a real MinIO as the target."""

import datetime
import json
import os
import subprocess
import urllib.request
import uuid

import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, clean_environment, wait_until
from other_stores import run_minio
from programs import program
from relay import Relay, error
from test_replication_targets import adding

KEY = "a b/ü+%.txt"


def with_keys(endpoint, keys=(ACCESS_KEY, SECRET_KEY)):
    return endpoint.replace("//", f"//{':'.join(keys)}@")


class Bucket:
    """All its objects have the same content, so that only their metadata tells them apart."""

    mc_keys = (ACCESS_KEY, SECRET_KEY)

    def __init__(self, node, endpoint, home):
        self.node, self.endpoint, self.home = node, endpoint, home
        self.s3, self.name = node.client(endpoint=endpoint), uuid.uuid4().hex
        self.s3.create_bucket(Bucket=self.name)
        # Only the document has versions and delete markers in one order.
        self.s3.meta.events.register(
            "after-call.s3.ListObjectVersions", lambda http_response, parsed, **_: parsed.update(Text=http_response.text)
        )

    def versioned(self):
        self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration={"Status": "Enabled"})
        return self

    def locked(self):
        self.s3.delete_bucket(Bucket=self.name)
        self.s3.create_bucket(Bucket=self.name, ObjectLockEnabledForBucket=True)
        return self

    def put(self, label, key=KEY, **more):
        return self.s3.put_object(Bucket=self.name, Key=key, Body=b"same", Metadata={"label": label}, **more).get("VersionId", "null")

    def put_in_parts(self, label):
        upload = {"Bucket": self.name, "Key": KEY}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload, Metadata={"label": label})["UploadId"]
        part = {"PartNumber": 1, "ETag": self.s3.upload_part(**upload, PartNumber=1, Body=b"same")["ETag"]}
        return self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})["VersionId"]

    def delete(self, key=KEY):
        return self.s3.delete_object(Bucket=self.name, Key=key)["VersionId"]

    def remove(self, version, key=KEY):
        self.s3.delete_object(Bucket=self.name, Key=key, VersionId=version)

    def versions(self, key=KEY):
        """The oldest first."""
        listed = self.s3.list_object_versions(Bucket=self.name, Prefix=key)
        found = [entry for entry in listed.get("Versions", []) + listed.get("DeleteMarkers", []) if entry["Key"] == key]
        return sorted(found, key=lambda entry: -listed["Text"].index(entry["VersionId"]))

    def expect(self, labels, key=KEY):
        """A delete marker is a `-`."""
        shape = [label != "-" for label in labels]

        def shape_there():
            return ["ETag" in entry for entry in self.versions(key)]

        wait_until(lambda: shape_there() == shape, tell=lambda: (labels, shape_there(), self.node.log_tail()))
        objects = [entry["VersionId"] for entry in self.versions(key) if "ETag" in entry]
        found = [self.s3.head_object(Bucket=self.name, Key=key, VersionId=version)["Metadata"] for version in objects]
        assert found == [{"label": label} for label in labels if label != "-"]

    def mc(self, command, *arguments):
        environment = clean_environment() | {"HOME": str(self.home), "MC_HOST_here": with_keys(self.endpoint, self.mc_keys)}
        line = [program("mc"), "replicate", *command.split(), f"here/{self.name}", *arguments]
        done = subprocess.run(line, env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def allow_permanent_deletes(self, endpoint, bucket):
        """Before mc adds its own target, as a script does it."""
        arguments = adding(uuid.uuid4().hex, endpoint, bucket, (ACCESS_KEY, SECRET_KEY), self.home)
        self.node.control(*arguments, "--source-bucket", self.name, "--allow-permanent-deletes", check=True)

    def replicate_to(self, other, what=None):
        self.allow_permanent_deletes(other.endpoint, other.name)
        self.mc(
            "add", "--id", "all", "--remote-bucket", f"{with_keys(other.endpoint)}/{other.name}", *(["--replicate", what] if what else [])
        )

    def figures(self):
        return json.loads(self.mc("status", "--json"))["replicationstats"]["currStats"]

    def expect_failures(self, count):
        wait_until(lambda: self.node.metric("buckets_events_waiting") == 0)
        assert [failed["count"] for failed in self.figures()["failed"].values()] == [count] * 3, self.node.log_tail()

    def run_job(self):
        done = self.node.control("batch", "replicate", self.name)
        return done.stdout + done.stderr


@pytest.fixture(scope="module")
def node():
    with Bucketsd() as node:
        yield node.format().start()


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio")) as (url, _):
        yield url


@pytest.fixture
def here(node, tmp_path):
    return Bucket(node, node.endpoint, tmp_path)


@pytest.fixture(params=["buckets", "minio"])
def there(request, node, minio, tmp_path):
    return Bucket(node, minio if request.param == "minio" else node.endpoint, tmp_path).versioned()


def test_the_history_is_copied_once_and_each_removal_hits_its_own_copy(here, there):
    ids = [here.put("0"), here.versioned().put("1"), here.delete(), here.put_in_parts("2"), here.put("3"), here.delete(), here.delete()]
    labels = list("01-23--")
    here.replicate_to(there)
    there.expect(labels)
    before = there.versions()
    assert "1 replicated" in here.run_job() and there.versions() == before
    (resync,) = json.loads(here.mc("resync status", "--json"))["resyncInfo"]["target"]
    assert (resync["resyncStatus"], resync["replicationCount"]) == ("Completed", 1)
    assert "4 objects (16 B)" in here.mc("status")

    tags = [{"Key": "old", "Value": "1"}]
    here.s3.put_object_tagging(Bucket=here.name, Key=KEY, VersionId=ids[1], Tagging={"TagSet": tags})
    wait_until(lambda: there.s3.get_object_tagging(Bucket=there.name, Key=KEY, VersionId=before[1]["VersionId"])["TagSet"] == tags)
    there.put("x")
    for at in (5, 1, 0, 3, 2, 0, 0):
        here.remove(ids.pop(at))
        del labels[at]
        there.expect([*labels, "x"])
    here.expect_failures(0)


def test_a_locked_copy_stays_and_holds_up_nothing(here, there):
    here.versioned().replicate_to(there.locked(), "delete")
    ids = [here.put("1"), here.put("2")]
    there.expect("12")
    held, retained = ({"Bucket": there.name, "Key": KEY, "VersionId": entry["VersionId"]} for entry in there.versions())
    there.s3.put_object_legal_hold(**held, LegalHold={"Status": "ON"})
    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    there.s3.put_object_retention(**retained, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": until})
    here.s3.delete_objects(Bucket=here.name, Delete={"Objects": [{"Key": KEY, "VersionId": version} for version in ids]})
    here.put("3")
    there.expect("123")
    here.expect_failures(2)


def test_nothing_is_removed_without_the_setting_or_without_a_proof(here, there):
    uncopied = here.versioned().put("0")
    there.put("x")
    here.replicate_to(there, "delete-marker")
    first, second = here.put("1"), here.put("2")
    there.expect("x12")
    here.remove(first)
    here.expect_failures(0)
    here.mc("update", "--id", "all", "--replicate", "delete,delete-marker")
    here.remove(uncopied)
    here.remove(second)
    there.expect("x1")
    # Only Buckets says that the others are not copies of the version.
    here.expect_failures(0 if there.endpoint == here.endpoint else 1)


def test_the_copy_of_the_null_version_of_another_bucket_stays(here, there, tmp_path):
    other = Bucket(here.node, here.endpoint, tmp_path)
    other.put("x")
    other.versioned().replicate_to(there)
    there.expect("x")
    here.put("0")
    here.versioned().replicate_to(there, "delete")
    here.remove("null")
    here.put("1")
    there.expect("x1")
    here.expect_failures(1)


@pytest.mark.long
def test_an_equal_copy_from_another_bucket_is_not_taken_for_a_lost_answer(here, minio, tmp_path):
    there, other = (Bucket(here.node, endpoint, tmp_path).versioned() for endpoint in (minio, here.endpoint))
    other.replicate_to(there, "delete")

    class Overtaken(Relay):
        def respond(self, body):
            if self.command != "PUT" or there.versions():
                return super().respond(body)
            other.put("x")
            there.expect("x")
            return error(503, "SlowDown")

    with Overtaken.before(minio) as url:
        here.allow_permanent_deletes(url, there.name)
        here.versioned().mc("add", "--remote-bucket", f"{with_keys(url)}/{there.name}", "--replicate", "delete")
        version = here.put("1")
        wait_until(lambda: here.s3.head_object(Bucket=here.name, Key=KEY)["ReplicationStatus"] != "PENDING")
        here.remove(version)
        here.put("2")
        there.expect("x2")


@pytest.mark.long
def test_a_deleted_object_reappears_only_under_a_rule_for_existing_objects(here, there):
    here.versioned().put("1")
    here.delete()
    here.replicate_to(there, "delete")
    assert "an older one would be current" in here.run_job()
    there.expect("")
    here.mc("update", "--id", "all", "--replicate", "existing-objects")
    there.expect("1")


@pytest.mark.long
def test_a_user_without_permissions_for_versions_copies_current_objects(here, there, tmp_path):
    actions = ["s3:GetObject", "s3:ListBucket", "s3:GetBucket*", "s3:*ReplicationConfiguration", "s3:InitiateReplication", "admin:*"]
    actions.append("s3:DeleteObject*")
    policy = tmp_path / "policy.json"
    policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}]}))
    here.node.control("policy", "put", here.name, policy, check=True)
    user = json.loads(here.node.control("user", "add", here.name, "--json", "--policy", here.name, check=True).stdout)
    here.mc_keys = (user["accessKey"], user["secretKey"])
    here.versioned().put("1")
    here.put("2")
    here.put("1", "deleted")
    here.delete("deleted")
    here.replicate_to(there)
    wait_until(lambda: "Completed" in here.mc("resync status", "--json"))
    there.expect("2")
    here.put("2", "deleted")
    there.expect("2", "deleted")

    there.remove(there.versions()[0]["VersionId"])
    here.run_job()
    there.expect("12")


def test_only_administrators_see_the_nodes_in_the_status(here, tmp_path):
    here.versioned().replicate_to(Bucket(here.node, here.endpoint, tmp_path).versioned(), "delete")
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:Get*", "Resource": f"arn:aws:s3:::{here.name}"}
    here.s3.delete_public_access_block(Bucket=here.name)
    here.s3.put_bucket_policy(Bucket=here.name, Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))
    with urllib.request.urlopen(f"{here.endpoint}/{here.name}?replication-metrics=2") as answer:
        assert json.load(answer)["queueStats"]["nodes"] == []
    assert "nodeName" in here.mc("status", "--json")


def test_removals_go_in_both_directions(here, node, tmp_path):
    there = Bucket(node, node.endpoint, tmp_path).versioned()
    here.versioned().replicate_to(there)
    there.replicate_to(here)
    here.put("1")
    here.put("2")
    here.delete()
    there.expect("12-")
    assert (there.figures()["replicaCount"], there.figures()["replicaSize"]) == (2, 8)
    for at, rest in ((2, "12"), (0, "2")):
        there.remove(there.versions()[at]["VersionId"])
        here.expect(rest)
    there.expect_failures(0)


@pytest.mark.long
def test_versions_that_are_removed_at_once_leave_no_copy(here, there):
    here.versioned().replicate_to(there)
    here.put("1")
    for _ in range(40):
        here.remove(here.put("2"))
        here.remove(here.delete())
    here.expect_failures(0)
    there.expect("1")


@pytest.mark.long
def test_a_long_history_survives_crashes_and_a_target_that_lost_it(here, there):
    labels = [str(number) for number in range(150)]
    here.versioned()
    for label in labels[:-1]:
        here.put(label)
    here.replicate_to(there)
    here.put(labels[-1])
    for count in (10, 40, 70):
        wait_until(lambda count=count: len(there.versions()) >= count)
        here.node.kill()
        here.node.start()
    there.expect(labels)
    for entry in there.versions()[100:]:
        there.remove(entry["VersionId"])
    assert "1 replicated" in here.run_job()
    there.expect(labels)


@pytest.mark.long
def test_no_older_version_becomes_current(here, there):
    here.locked().put("1")
    here.put("1", "refused")
    here.put("2", "refused", ObjectLockLegalHoldStatus="ON")
    here.replicate_to(there, "delete-marker")
    here.put("2")
    there.expect("2")
    for _ in range(2):
        shown = here.run_job()
        assert "1 skipped, 1 failed" in shown and "cannot put older ones below it" in shown, shown
        there.expect("2")
        there.expect("1-", "refused")


@pytest.mark.long
def test_the_status_shows_what_waits(here, tmp_path):
    with Bucketsd(name="other") as other:
        here.versioned().replicate_to(Bucket(other.format().start(), other.endpoint, tmp_path).versioned())
        other.kill()
        for number in range(5):
            here.s3.put_object(Bucket=here.name, Key=str(number), Body=os.urandom(100))
        wait_until(lambda: here.figures()["queued"]["curr"] == {"count": 5, "bytes": 500}, tell=here.figures)
        assert "offline" in here.mc("status")
        other.start()
        here.expect_failures(0)
        figures = here.figures()
        assert (figures["queued"]["curr"]["count"], figures["replicationCount"], figures["completedReplicationSize"]) == (0, 5, 500)
