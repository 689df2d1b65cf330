"""Settings whose change removes data later: bucketsctl and the console say so first, and schedules keep their promises."""

import json
import os
import re
import shlex
import subprocess
import time

import pytest
from playwright.sync_api import expect

import test_console
from bucketsd import BINARIES, Bucketsd, clean_environment, wait_until
from conftest import new_bucket
from test_console import CONSOLE, sign_in
from test_console_dialogs import answer_question

browser = test_console.browser
page = test_console.page
# In seconds.
DAY = 1
YEAR = 365


@pytest.fixture(scope="module")
def shared_server():
    with Bucketsd(name="removal-notices", k=1, m=1, arguments=["--cache", "64MiB", "--lifecycle-day", f"{DAY}s"]).format() as server:
        yield server


@pytest.fixture
def bucket(s3):
    """Not removed afterwards, because the server is."""
    return new_bucket(s3)


@pytest.fixture
def versioned(s3, bucket):
    """A bucket with four old versions of `plan`, which were replaced more than a day ago."""
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for _ in range(5):
        s3.put_object(Bucket=bucket, Key="plan", Body=b"12345")
    s3.put_object(Bucket=bucket, Key="tagged", Body=b"1", Tagging="state=old")
    time.sleep(2 * DAY + 0.1)
    return bucket


def version_count(s3, bucket):
    return len(s3.list_object_versions(Bucket=bucket)["Versions"])


def rule(name, rule_filter, **actions):
    return {"ID": name, "Status": "Enabled", "Filter": rule_filter, **actions}


def snapshots(server, bucket):
    return {one["version"]: one["name"] for one in json.loads(server.control("snapshot", "list", bucket, "--json", check=True).stdout)}


def test_version_keep_says_what_it_removes_and_needs_consent_to_remove_at_once(server, s3, versioned):
    keep = ["version", "keep", versioned, "--newest", "1"]
    tried = server.control(*keep, "--dry-run", check=True)
    assert "removes at once: 3 old versions, 15 B in all, for example of the key plan" in tried.stderr
    assert "would keep" in tried.stdout
    later = json.loads(server.control(*keep, "--days", YEAR, "--json", check=True).stdout)["removes"]
    assert (later["atOnce"]["oldVersions"], later["later"]["oldVersions"]) == (0, 3)
    assert server.control(*keep, "--days", 2 * YEAR, check=True).stderr == ""
    assert version_count(s3, versioned) == 6

    rules = s3.get_bucket_lifecycle_configuration(Bucket=versioned)["Rules"]
    refused = server.control(*keep)
    assert refused.returncode == 1 and refused.stderr.startswith(tried.stderr) and "add --yes" in refused.stderr
    assert s3.get_bucket_lifecycle_configuration(Bucket=versioned)["Rules"] == rules
    assert server.control(*keep, "--yes", check=True).stderr == tried.stderr
    wait_until(lambda: version_count(s3, versioned) == 3)


def test_a_person_at_a_terminal_is_asked(server, s3, versioned):
    keys = {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key}
    command = [BINARIES / "bucketsctl", "version", "keep", versioned, "--days", "1", "--endpoint", server.endpoint]

    def status_after(answer):
        ours, theirs = os.openpty()
        with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=clean_environment() | keys) as process:
            os.close(theirs)
            shown = b""
            while b"[y/N]" not in shown:
                shown += os.read(ours, 1000)
            os.write(ours, answer)
        os.close(ours)
        assert b"at once: 4 old versions" in shown
        return process.returncode

    assert status_after(b"\n") == 1
    with pytest.raises(s3.exceptions.ClientError, match="NoSuchLifecycleConfiguration"):
        s3.get_bucket_lifecycle_configuration(Bucket=versioned)
    assert status_after(b"y\n") == 0
    wait_until(lambda: version_count(s3, versioned) == 2)


def test_a_user_who_may_not_list_versions_learns_nothing_and_can_still_set_a_limit(server, s3, versioned, tmp_path):
    actions = ["s3:GetBucketVersioning", "s3:GetLifecycleConfiguration", "s3:PutLifecycleConfiguration"]
    file = tmp_path / "policy.json"
    file.write_text(json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}]}))
    server.control("policy", "put", "only-rules", file, check=True)
    user = json.loads(server.control("user", "add", "--policy", "only-rules", "--json", check=True).stdout)
    keys = {"BUCKETS_ROOT_ACCESS_KEY": user["accessKey"], "BUCKETS_ROOT_SECRET_KEY": user["secretKey"]}
    command = [BINARIES / "bucketsctl", "version", "keep", versioned, "--days", "1", "--endpoint", server.endpoint]
    for flags, status in (([], 1), (["--yes"], 0)):
        done = subprocess.run(
            command + flags, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=clean_environment() | keys, check=False
        )
        assert done.returncode == status and "cannot be counted" in done.stderr and "plan" not in done.stderr
    wait_until(lambda: version_count(s3, versioned) == 2)


def test_apply_says_what_rules_and_suspended_versioning_remove(server, s3, versioned, tmp_path):
    s3.create_multipart_upload(Bucket=versioned, Key="uploads/one")
    rules = [
        rule("by-tag", {"Tag": {"Key": "state", "Value": "old"}}, Expiration={"Days": "1"}),
        rule("uploads", {"Prefix": "uploads/"}, AbortIncompleteMultipartUpload={"DaysAfterInitiation": str(YEAR)}),
    ]
    file = tmp_path / "buckets.json"
    settings = {"versioning": {"Status": "Enabled"}, "lifecycle": {"Rule": rules}}
    file.write_text(json.dumps({"buckets": {"applied-first": {}, versioned: {"settings": settings}}}))
    said = server.control("apply", file, "--dry-run", check=True).stderr
    assert "at once: 1 object (kept as old versions), 1 B in all, for example of the key tagged" in said
    assert "when they are old enough: 1 incomplete upload" in said
    refused = server.control("apply", file)
    assert (refused.returncode, refused.stdout) == (1, "") and "add --yes" in refused.stderr
    assert "applied-first" not in [one["Name"] for one in s3.list_buckets()["Buckets"]]
    assert server.control("apply", file, "--yes", check=True).stderr == said
    wait_until(lambda: [one["Key"] for one in s3.list_objects_v2(Bucket=versioned)["Contents"]] == ["plan"])

    suspend = ["bucket", "versioning", versioned, "off"]
    assert "add --yes" in server.control(*suspend).stderr
    assert s3.get_bucket_versioning(Bucket=versioned)["Status"] == "Enabled"
    assert re.search("delete objects for good.*: by-tag$", server.control(*suspend, "--yes", check=True).stderr)
    assert server.control(*suspend, check=True).stderr == ""
    server.control("bucket", "versioning", versioned, "on", check=True)
    file.write_text(json.dumps({"buckets": {versioned: {"settings": {"lifecycle": {"Rule": rules}}}}}))
    assert "delete objects for good" in server.control("apply", file, "--yes", check=True).stderr

    # The rules of the file count, not the rules that it replaces.
    server.control("bucket", "versioning", versioned, "on", check=True)
    s3.delete_bucket_lifecycle(Bucket=versioned)
    file.write_text(json.dumps({"buckets": {versioned: {"settings": {"lifecycle": {"Rule": rules[:1]}}}}}))
    assert "delete objects for good" in server.control("apply", file).stderr
    assert s3.get_bucket_versioning(Bucket=versioned)["Status"] == "Enabled"


def test_the_console_asks_before_rules_remove_something(page, server, s3, versioned):
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{versioned}/settings/lifecycle")
    page.get_by_role("button", name="Add a rule").click()
    page.get_by_label("Delete old versions after").fill("1")
    page.get_by_label("Delete objects after").fill(str(YEAR))
    save = page.get_by_role("button", name="Save")
    questions = []
    questions.append(answer_question(page, save.click, agrees=False))
    expect(save).to_be_enabled()
    expect(page.get_by_role("alert").filter(has_text="Nothing was changed")).to_have_count(0)
    assert "at once: 4 old versions" in questions[0] and "old enough: 2 objects (kept as old versions)" in questions[0]
    assert version_count(s3, versioned) == 6
    page.once("dialog", lambda dialog: dialog.accept())
    save.click()
    expect(save).to_be_hidden()
    wait_until(lambda: version_count(s3, versioned) == 2)

    page.get_by_role("tab", name="General").click()
    page.get_by_role("switch", name="Versions are kept").click()
    questions.append(answer_question(page, save.click, agrees=False))
    expect(save).to_be_enabled()
    assert "delete objects for good" in questions[1]
    assert s3.get_bucket_versioning(Bucket=versioned)["Status"] == "Enabled"


@pytest.mark.long
def test_a_shorter_schedule_removes_snapshots_only_when_that_is_confirmed(page, server, s3, tmp_path):
    buckets = by_command, by_file, after_pause, by_console = [new_bucket(s3) for _ in range(4)]
    for bucket in buckets:
        s3.put_object(Bucket=bucket, Key="plan", Body=b"the only copy")
        assert server.control("snapshot", "schedule", bucket, "--every", "1m", "--keep", "48", check=True).stderr == ""
    first = {bucket: min(wait_until(lambda bucket=bucket: snapshots(server, bucket))) for bucket in buckets}
    for bucket in buckets:
        s3.delete_object(Bucket=bucket, Key="plan")

    advice = server.control("snapshot", "schedule", by_command, "--every", "1m", "--keep", "1", check=True).stderr
    file = tmp_path / "buckets.json"
    file.write_text(json.dumps({"buckets": {by_file: {"snapshotSchedule": {"everySeconds": 60, "keep": 1}}}}))
    assert "as long as their schedule had promised" in server.control("apply", file, check=True).stderr
    server.control("snapshot", "schedule", after_pause, "--off", check=True)
    server.control("snapshot", "schedule", after_pause, "--every", "1m", "--keep", "1", check=True)
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{by_console}/settings/snapshots")
    page.get_by_label("Snapshots to keep").fill("1")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("cell", name=re.compile("kept for another 0d 0h 4.m")).first).to_be_visible()

    server.terminate()
    server.start()
    wait_until(lambda: all("" in snapshots(server, bucket).values() for bucket in buckets), seconds=100)
    # The schedules are followed every 10 seconds.
    time.sleep(12)
    for bucket in buckets:
        assert s3.get_object(Bucket=f"{bucket}--snapshot-{first[bucket]}", Key="plan")["Body"].read() == b"the only copy"

    confirmed = server.control(*shlex.split(advice.split("now: bucketsctl ")[1]), check=True)
    assert f"removes snapshot {first[by_command]}" in confirmed.stderr
    page.reload()
    page.get_by_role("button", name="Keep only the newest 1").click()
    expect(page.get_by_role("dialog")).to_contain_text(re.compile(r"This removes \d snapshot"))
    page.get_by_role("button", name="Remove older snapshots").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    for bucket in (by_command, by_console):
        wait_until(lambda bucket=bucket: re.search(f"a snapshot was removed.*{bucket}.*{first[bucket]}", server.log()))
        assert first[bucket] not in snapshots(server, bucket)
    assert first[by_file] in snapshots(server, by_file)
