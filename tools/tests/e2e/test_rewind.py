"""`bucketsctl batch restore --at` makes each key what it was at a time, and only adds versions and delete markers."""

import datetime
import json
import os
import time

import pytest
from bucketsd import Bucketsd, run, wait_until
from test_batch import keys, outcomes, put_each
from wire import Wire

CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"k" * 32}


@pytest.fixture
def work(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


def moment():
    """A time after all earlier writes, and before all later ones."""
    time.sleep(0.02)
    now = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    time.sleep(0.02)
    return now


def rewind(server, place, at, *flags, expected=0):
    done = server.control("batch", "restore", place, "--at", at, "--json", *flags)
    assert done.returncode == expected, done
    return json.loads(done.stdout)


def changes(job):
    return {name: count for name, count in job["changes"].items() if count}


def history(s3, bucket):
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket)
    return {(entry["Key"], entry["VersionId"]) for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])}


def contents(s3, bucket):
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys(s3, bucket)}


def test_a_folder_goes_back_and_the_rewind_is_undone(server, s3, work):
    put_each(server, work, ["in/same", "in/overwritten", "in/deleted", "in/gone", "in/revived", "in/ä &<", "other"])
    for key in ("in/gone", "in/revived"):
        s3.delete_object(Bucket=work, Key=key)
    good, at = contents(s3, work), moment()
    for key in ("in/overwritten", "in/overwritten", "in/revived", "in/new", "in/brief", "in/ä &<", "other"):
        s3.put_object(Bucket=work, Key=key, Body=b"ruined")
    for key in ("in/deleted", "in/brief"):
        s3.delete_object(Bucket=work, Key=key)
    ruined, before, undo = contents(s3, work), history(s3, work), moment()

    root = {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key, "TZ": "IST-5:30"}
    arguments = ["batch", "restore", f"{work}/in/", "--at", at, "--endpoint", server.endpoint]
    tried = run("bucketsctl", *arguments, "--dry-run", environment=root, check=True).stdout
    assert " UTC (" in tried and "+05:30 local time" in tried and tried.endswith("5 would be changed\n"), tried
    assert "2 to be restored: changed since then" in tried and "1 to be hidden: they have no version of that time" in tried, tried
    asked = run("bucketsctl", *arguments, environment=root)
    assert asked.returncode == 1 and "--keep-added" in asked.stderr and "--yes" in asked.stderr, asked
    assert history(s3, work) == before

    job = rewind(server, f"{work}/in/", at, "--keep-added", "--report", f"{work}/reports/")
    assert changes(job) == {"replaced": 2, "undeleted": 1, "deleted": 1, "added": 1}
    reported = {line["key"]: line.get("change") for line in outcomes(s3, work, job["id"])}
    assert (reported["in/deleted"], reported["in/revived"], reported["in/new"], reported["in/brief"]) == (
        "undeleted",
        "deleted",
        "kept",
        None,
    )
    assert "in/new" in keys(s3, work)
    assert f"restore {work}/in/ to 20" in server.control("job", "show", job["id"]).stdout
    assert changes(rewind(server, f"{work}/in/", at, "--yes")) == {"added": 1}
    after = history(s3, work)
    assert {key: body for key, body in contents(s3, work).items() if "reports/" not in key} == good | {"other": b"ruined"}
    assert changes(rewind(server, f"{work}/in/", at)) == {} and history(s3, work) == after > before
    rewind(server, work, undo, "--yes")
    assert contents(s3, work) == ruined


def test_each_kind_of_object_returns_as_it_was_and_large_bodies_are_not_written(tmp_path):
    master_keys = tmp_path / "master.keys"
    master_keys.touch(0o600)
    master_keys.write_text("01" * 32)
    with Bucketsd(tmp_path / "node", k=1, m=0, arguments=["--sse-c-over-http", "--master-keys", master_keys]) as server:
        server.format()
        server.start()
        s3, large = server.client(), os.urandom(3 << 20)
        s3.create_bucket(Bucket="work")
        s3.put_object(Bucket="work", Key="null", Body=b"before versioning")
        s3.put_bucket_versioning(Bucket="work", VersioningConfiguration={"Status": "Enabled"})
        extras = {"Tagging": "team=blue", "Metadata": {"a": "b"}, "ContentType": "text/x-good", "ChecksumAlgorithm": "SHA256"}
        kinds = {
            "plain": {},
            "s3": {"ServerSideEncryption": "AES256"},
            "kms": {"ServerSideEncryption": "aws:kms"},
            "customer": CUSTOMER_KEY,
        }
        for kind, encryption in kinds.items():
            for size, body in {"empty": b"", "small": b"good", "large": large}.items():
                s3.put_object(Bucket="work", Key=f"{kind}-{size}", Body=body, **extras, **encryption)
        upload = {"Bucket": "work", "Key": "parts"}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"a part")["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})

        def state():
            found = {}
            for key in keys(s3, "work"):
                got = s3.get_object(Bucket="work", Key=key, ChecksumMode="ENABLED", **(CUSTOMER_KEY if "customer" in key else {}))
                names = ("ETag", "Metadata", "ContentType", "ServerSideEncryption", "ChecksumSHA256")
                found[key] = (got["Body"].read(), s3.get_object_tagging(Bucket="work", Key=key)["TagSet"], *map(got.get, names))
            return found

        good, at = state(), moment()
        for key, (body, *_) in good.items():
            s3.put_object(Bucket="work", Key=key, Body=b"x" * len(body))
        written = server.metric("bytes_written_total")
        assert changes(rewind(server, "work", at)) == {"replaced": len(good)}
        assert server.metric("bytes_written_total") - written < 1000
        assert changes(rewind(server, "work", at)) == {}
        # The restored versions do not depend on the versions that they came from.
        for entry in s3.list_object_versions(Bucket="work")["Versions"]:
            if not entry["IsLatest"]:
                s3.delete_object(Bucket="work", Key=entry["Key"], VersionId=entry["VersionId"])
        server.kill()
        server.start()
        assert state() == good


def test_a_version_is_restored_once_into_a_bucket_that_encrypts_by_now(server, s3, work):
    bodies = {"small": b"good", "large": os.urandom(2 << 20)}
    for key, body in bodies.items():
        s3.put_object(Bucket=work, Key=key, Body=body)
    at = moment()
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}}
    s3.put_bucket_encryption(Bucket=work, ServerSideEncryptionConfiguration={"Rules": [rule]})
    for key, body in bodies.items():
        s3.put_object(Bucket=work, Key=key, Body=b"x" * len(body))
    assert changes(rewind(server, work, at)) == {"replaced": 2}
    assert contents(s3, work) == bodies and s3.head_object(Bucket=work, Key="large")["ServerSideEncryption"] == "aws:kms"
    assert changes(rewind(server, work, at)) == {}


def test_a_version_that_would_allow_more_needs_a_flag(server, s3, work):
    s3.put_bucket_ownership_controls(Bucket=work, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    s3.delete_public_access_block(Bucket=work)

    def statement(effect, tag):
        condition = {"StringEquals": {f"s3:ExistingObjectTag/{tag}": "yes"}}
        return {"Effect": effect, "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{work}/*", "Condition": condition}

    anybody = [statement("Allow", "open") | {"Principal": "*"}]
    s3.put_bucket_policy(Bucket=work, Policy=json.dumps({"Version": "2012-10-17", "Statement": anybody}))
    with Wire(server) as wire:
        document = json.dumps({"Version": "2012-10-17", "Statement": [statement("Deny", "secret")]})
        change = json.dumps({"putPolicy": {"name": work, "text": document}}).encode()
        assert wire.request("POST", "/buckets/admin/v1/identities", body=change).status == 204
    former_and_newest = {
        "wider-acl": ({"ACL": "public-read"}, {}),
        "wider-bucket-policy": ({"Tagging": "open=yes"}, {"Tagging": "open=no"}),
        "wider-user-policy": ({}, {"Tagging": "secret=yes"}),
        "narrower-acl": ({}, {"ACL": "public-read"}),
        "narrower-tags": ({"Tagging": "secret=yes"}, {"Tagging": "open=yes"}),
        "unused-tag": ({"Tagging": "team=blue"}, {}),
        "same-acl": ({"ACL": "public-read"}, {"ACL": "public-read"}),
    }
    for key, (former, _) in former_and_newest.items():
        s3.put_object(Bucket=work, Key=key, Body=b"good", **former)
    at = moment()
    for key, (_, newest) in former_and_newest.items():
        s3.put_object(Bucket=work, Key=key, Body=b"bad", **newest)
    # A delete marker on top does not hide that the object was made private.
    s3.delete_object(Bucket=work, Key="wider-acl")
    job = rewind(server, work, at)
    assert changes(job) == {"replaced": 4, "widerAccess": 3}
    assert {problem["key"] for problem in job["problems"]} == {key for key in former_and_newest if "wider" in key}
    assert [server.ask(f"/{work}/{key}")[0] for key in ("wider-acl", "wider-bucket-policy", "narrower-acl", "same-acl")] == [
        403,
        403,
        403,
        200,
    ]
    assert changes(rewind(server, work, at, "--allow-wider-access")) == {"replaced": 2, "undeleted": 1, "widerAccess": 3}
    assert server.ask(f"/{work}/wider-acl") == (200, "good")


def test_versions_that_a_rule_would_remove_are_counted_first(server, s3, work):
    for body in (b"oldest", b"good"):
        s3.put_object(Bucket=work, Key="key", Body=body)
    at = moment()
    s3.put_object(Bucket=work, Key="key", Body=b"bad")
    server.control("version", "keep", work, "--newest", "3", "--days", "30", check=True)
    assert changes(rewind(server, work, at, "--dry-run")) == {"replaced": 1}
    s3.put_object(Bucket=work, Key="key", Body=b"worse")
    before = history(s3, work)
    asked = server.control("batch", "restore", work, "--at", at)
    assert asked.returncode == 1 and "1 old versions become due later" in asked.stdout and "cannot be undone" in asked.stderr, asked
    assert history(s3, work) == before
    assert changes(rewind(server, work, at, "--yes")) == {"replaced": 1, "expiringLater": 1}


def test_a_second_run_keeps_the_restored_version_after_the_former_one_is_gone(server, s3, work):
    s3.put_object(Bucket=work, Key="with-older", Body=b"stale")
    former = {key: s3.put_object(Bucket=work, Key=key, Body=b"good")["VersionId"] for key in ("alone", "with-older")}
    at = moment()
    put_each(server, work, former)
    assert changes(rewind(server, work, at)) == {"replaced": 2}
    for key, version in former.items():
        s3.delete_object(Bucket=work, Key=key, VersionId=version)
    assert changes(rewind(server, work, at, "--yes")) == {} and set(contents(s3, work).values()) == {b"good"}

    # A client can neither set the mark that makes this work, nor copy it to another key.
    mark = s3.head_object(Bucket=work, Key="alone")["ResponseMetadata"]["HTTPHeaders"]["x-buckets-restored-for"]
    with Wire(server) as wire:
        assert wire.request("PUT", f"/{work}/forged", headers={"x-buckets-restored-for": mark}, body=b"evil").status == 200
    s3.copy_object(Bucket=work, Key="copied", CopySource=f"{work}/alone")
    assert changes(rewind(server, work, at, "--yes")) == {"added": 2}


def test_the_plan_names_what_will_fail(server, s3, work):
    s3.put_object(Bucket=work, Key="large", Body=bytes(100_000))
    at = moment()
    put_each(server, work, ["large", "new"])
    server.control("bucket", "quota", work, "--size", "100KiB", check=True)
    wait_until(lambda: "1 cannot be changed" in server.control("batch", "restore", work, "--at", at).stdout)
    early = server.control("batch", "restore", work, "--at", at, "--report", f"{work}/reports/")
    assert "among the objects" in early.stderr and early.stdout == "", early


def test_long_histories_and_lists_of_keys(server, s3, work, tmp_path):
    put_each(server, work, ["a", "b", "b/longer", "c"])
    at = moment()
    with Wire(server) as wire:
        for key in ["a", *["b"] * 450, "b/longer", "c"]:
            assert wire.put(work, key, b"ruined").status == 200
    listed = tmp_path / "keys"
    listed.write_text("b\nc\nmissing\n")
    job = rewind(server, work, at, "--keys", listed, "--report", f"{work}/reports/", expected=1)
    assert (changes(job), job["missing"]) == ({"replaced": 2}, 1)
    found = contents(s3, work)
    assert [found[key] for key in ("a", "b", "b/longer", "c")] == [b"ruined", b"b", b"ruined", b"c"]


def test_what_cannot_work_is_refused(server, s3, bucket):
    def refusal(*arguments):
        done = server.control("batch", "restore", bucket, *arguments)
        assert done.returncode != 0, done
        return done.stderr

    assert "versioning is not enabled" in refusal("--at", "10m")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    assert "versioning is not enabled" in refusal("--at", "10m")
    assert "in the future" in refusal("--at", "2999-01-01")
    assert "write an age such as 10m" in refusal("--at", "1/2/2026")
    assert "--at <TIME>" in refusal("--keep-added")


def test_a_key_that_was_changed_after_the_end_time_stays(server, s3, work):
    put_each(server, work, ["ruined", "deleted", "repaired", "edited", "erased"])
    good, at = contents(s3, work), moment()
    for key in ("ruined", "repaired", "erased", "planted"):
        s3.put_object(Bucket=work, Key=key, Body=b"garbage")
    s3.delete_object(Bucket=work, Key="deleted")
    until = moment()
    later = dict.fromkeys(["repaired", "edited", "new"], b"later")
    for key, data in later.items():
        s3.put_object(Bucket=work, Key=key, Body=data)
    s3.delete_object(Bucket=work, Key="erased")

    swapped = server.control("batch", "restore", work, "--at", until, "--until", at)
    assert swapped.returncode == 1 and "must be later" in swapped.stderr, swapped
    assert "4 kept: written or deleted after" in server.control("batch", "restore", work, "--at", at, "--until", until, "--dry-run").stdout
    assert changes(rewind(server, work, at, "--until", until, "--yes")) == {"replaced": 1, "undeleted": 1, "added": 1, "later": 4}
    assert changes(rewind(server, work, at, "--until", until)) == {"later": 4}
    assert contents(s3, work) == {"ruined": good["ruined"], "deleted": good["deleted"], **later}
