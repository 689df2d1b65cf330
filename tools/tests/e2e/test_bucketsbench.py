"""bucketsbench with the requests of SDKs, and in a bucket that it cannot create."""

import json

import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, run
from other_stores import run_seaweedfs
from programs import program
from test_migrate_disks import client_of


def bench(endpoint, bucket, access_key, secret_key):
    keys = {"BUCKETS_ROOT_ACCESS_KEY": access_key, "BUCKETS_ROOT_SECRET_KEY": secret_key}
    job = "--rw get --size 1KiB --objects 5 --ops 10 --verify --cleanup".split()
    return run("bucketsbench", "--endpoint", endpoint, "--bucket", bucket, *job, environment=keys)


def check_that_it_runs_and_keeps_other_objects(s3, bucket, *keys):
    others = ["bucketsbench/notes", "other"]
    for key in others:
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    done = bench(s3.meta.endpoint_url, bucket, *keys)
    assert done.returncode == 0, done.stdout + done.stderr
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]] == others


def test_keys_that_may_not_create_buckets_use_an_existing_one(server, s3, bucket):
    user = json.loads(server.control("user", "add", bucket, "--json", check=True).stdout)
    keys = user["accessKey"], user["secretKey"]
    denied = bench(server.endpoint, bucket, *keys)
    assert denied.returncode == 1 and "could not be created: 1 x 403 AccessDenied" in denied.stderr
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [allow]}))
    check_that_it_runs_and_keeps_other_objects(s3, bucket, *keys)
    server.control("user", "remove", bucket, check=True)


@pytest.mark.parametrize("how", ["--checksum=trailer", "--checksum=header --sign=payload", "--sign=head"])
@pytest.mark.parametrize(("size", "parts"), [("0", ""), ("4KiB", ""), ("7000001", "2")])
def test_checksums_and_parts_store_the_same_bytes(server, s3, bucket, how, size, parts):
    keys = {"BUCKETS_ROOT_ACCESS_KEY": server.access_key, "BUCKETS_ROOT_SECRET_KEY": server.secret_key}
    job = f"--rw get --size {size} --part-size 6MiB --objects 1 --ops 1 --verify {how}".split()
    done = run("bucketsbench", "--endpoint", server.endpoint, "--bucket", bucket, *job, environment=keys)
    assert done.returncode == 0, done.stdout + done.stderr
    (entry,) = s3.list_objects_v2(Bucket=bucket)["Contents"]
    assert entry["ETag"].strip('"').partition("-")[2] == parts
    assert ("ChecksumCRC32" in s3.head_object(Bucket=bucket, Key=entry["Key"], ChecksumMode="ENABLED")) == ("checksum" in how)


@pytest.mark.long
def test_an_existing_bucket_of_seaweedfs_is_used(tmp_path):
    with run_seaweedfs(program("weed"), tmp_path) as (url, _):
        s3 = client_of(url)
        s3.create_bucket(Bucket="existing")
        check_that_it_runs_and_keeps_other_objects(s3, "existing", ACCESS_KEY, SECRET_KEY)
