"""Versions of objects, as SDKs use them."""

import json

import pytest
from botocore.exceptions import ClientError

from bodies import KIB, MIB, assert_same, body
from errors import refused

SIZES = [3, 200 * KIB]


@pytest.fixture
def versioned(s3, bucket):
    version(s3, bucket, "Enabled")
    return bucket


def version(s3, bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == status


def put(s3, bucket, key, data):
    return s3.put_object(Bucket=bucket, Key=key, Body=data)["VersionId"]


def listed(s3, bucket, **asked):
    """Versions and delete markers as (key, version) pairs, in the order of the pages."""
    shown = []
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket, **asked):
        for line in page.get("Versions", []) + page.get("DeleteMarkers", []):
            shown.append((line["Key"], line["VersionId"], line["IsLatest"]))
    return shown


def test_every_write_makes_a_version(s3, versioned):
    bodies = [body(size, number) for number, size in enumerate(SIZES * 3)]
    versions = [put(s3, versioned, "k", data) for data in bodies]
    assert len(set(versions)) == len(versions)
    for data, name in zip(bodies, versions):
        got = s3.get_object(Bucket=versioned, Key="k", VersionId=name)
        assert got["VersionId"] == name
        assert_same(got["Body"].read(), data)
        assert s3.head_object(Bucket=versioned, Key="k", VersionId=name)["ContentLength"] == len(data)
    assert s3.get_object(Bucket=versioned, Key="k")["VersionId"] == versions[-1]
    lines = s3.list_object_versions(Bucket=versioned)["Versions"]
    assert [line["VersionId"] for line in lines] == versions[::-1]
    assert [line["IsLatest"] for line in lines] == [True] + [False] * 5
    assert [line["Size"] for line in lines] == [len(data) for data in bodies[::-1]]
    assert s3.list_objects_v2(Bucket=versioned)["KeyCount"] == 1


def test_a_deletion_is_a_version_that_can_be_taken_back(s3, wire, versioned):
    first = put(s3, versioned, "k", b"one")
    deleted = s3.delete_object(Bucket=versioned, Key="k")
    marker = deleted["VersionId"]
    assert deleted["DeleteMarker"] and marker != first
    answer = wire.get(versioned, "k")
    assert (answer.status, answer.code) == (404, "NoSuchKey")
    assert (answer.headers["x-amz-delete-marker"], answer.headers["x-amz-version-id"]) == ("true", marker)
    answer = wire.request("GET", f"/{versioned}/k", [("versionId", marker)])
    assert (answer.status, answer.code) == (405, "MethodNotAllowed")
    assert answer.headers["x-amz-delete-marker"] == "true" and answer.headers["allow"] == "DELETE"
    assert "Contents" not in s3.list_objects_v2(Bucket=versioned)
    markers = s3.list_object_versions(Bucket=versioned)["DeleteMarkers"]
    assert [(line["VersionId"], line["IsLatest"]) for line in markers] == [(marker, True)]
    assert s3.get_object(Bucket=versioned, Key="k", VersionId=first)["Body"].read() == b"one"

    removed = s3.delete_object(Bucket=versioned, Key="k", VersionId=marker)
    assert (removed["DeleteMarker"], removed["VersionId"]) == (True, marker)
    assert s3.get_object(Bucket=versioned, Key="k")["Body"].read() == b"one"
    # A key that never existed gets a delete marker, too.
    assert s3.delete_object(Bucket=versioned, Key="never")["DeleteMarker"]


def test_the_version_before_comes_back_when_the_newest_is_removed(s3, versioned):
    versions = [put(s3, versioned, "k", str(number).encode()) for number in range(4)]
    for left in (3, 2, 1):
        removed = s3.delete_object(Bucket=versioned, Key="k", VersionId=versions[left])
        assert removed["VersionId"] == versions[left] and "DeleteMarker" not in removed
        assert s3.get_object(Bucket=versioned, Key="k")["Body"].read() == str(left - 1).encode()
    s3.delete_object(Bucket=versioned, Key="k", VersionId=versions[0])
    with refused(404, "NoSuchKey"):
        s3.get_object(Bucket=versioned, Key="k")
    with refused(404, "NoSuchVersion"):
        s3.get_object(Bucket=versioned, Key="k", VersionId=versions[0])
    with refused(400, "InvalidArgument"):
        s3.get_object(Bucket=versioned, Key="k", VersionId="x")
    # Removing a missing version succeeds.
    s3.delete_object(Bucket=versioned, Key="k", VersionId=versions[0])


def test_a_bucket_that_stops_keeping_versions(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"before")
    assert "VersionId" not in s3.get_object(Bucket=bucket, Key="k")
    version(s3, bucket, "Enabled")
    assert s3.get_object(Bucket=bucket, Key="k")["VersionId"] == "null"
    kept = put(s3, bucket, "k", b"kept")
    assert s3.get_object(Bucket=bucket, Key="k", VersionId="null")["Body"].read() == b"before"
    version(s3, bucket, "Suspended")
    for data in (b"null", b"null again"):
        assert "VersionId" not in s3.put_object(Bucket=bucket, Key="k", Body=data)
    assert s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/k")["VersionId"] == "null"
    s3.delete_object(Bucket=bucket, Key="copy", VersionId="null")
    assert [(name, latest) for _, name, latest in listed(s3, bucket)] == [("null", True), (kept, False)]
    assert s3.get_object(Bucket=bucket, Key="k", VersionId="null")["Body"].read() == b"null again"
    # The delete marker replaces the version `null`.
    assert s3.delete_object(Bucket=bucket, Key="k")["VersionId"] == "null"
    assert [(name, latest) for _, name, latest in listed(s3, bucket)] == [(kept, False), ("null", True)]
    s3.delete_object(Bucket=bucket, Key="k", VersionId="null")
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"kept"


def test_copies_uploads_and_tags_of_versions(s3, versioned):
    old = put(s3, versioned, "k", body(6 * MIB, "old"))
    new = put(s3, versioned, "k", b"new")
    source = {"Bucket": versioned, "Key": "k", "VersionId": old}
    # Copying an old version restores it.
    copy = s3.copy_object(Bucket=versioned, Key="k", CopySource=source)
    assert copy["CopySourceVersionId"] == old and copy["VersionId"] not in (old, new)
    assert_same(s3.get_object(Bucket=versioned, Key="k")["Body"].read(), body(6 * MIB, "old"))

    upload = s3.create_multipart_upload(Bucket=versioned, Key="k")["UploadId"]
    part = s3.upload_part_copy(Bucket=versioned, Key="k", UploadId=upload, PartNumber=1, CopySource=source)
    assert part["CopySourceVersionId"] == old
    parts = {"Parts": [{"ETag": part["CopyPartResult"]["ETag"], "PartNumber": 1}]}
    done = s3.complete_multipart_upload(Bucket=versioned, Key="k", UploadId=upload, MultipartUpload=parts)
    assert s3.get_object(Bucket=versioned, Key="k")["VersionId"] == done["VersionId"]

    tag = {"TagSet": [{"Key": "a", "Value": "b"}]}
    s3.put_object_tagging(Bucket=versioned, Key="k", VersionId=new, Tagging=tag)
    assert s3.get_object_tagging(Bucket=versioned, Key="k", VersionId=new)["TagSet"] == tag["TagSet"]
    assert s3.get_object_tagging(Bucket=versioned, Key="k")["TagSet"] == []
    current = s3.head_object(Bucket=versioned, Key="k")["VersionId"]
    assert s3.put_object_tagging(Bucket=versioned, Key="k", Tagging=tag)["VersionId"] == current
    assert s3.delete_object_tagging(Bucket=versioned, Key="k")["VersionId"] == current
    asked = s3.get_object_attributes(Bucket=versioned, Key="k", VersionId=new, ObjectAttributes=["ObjectSize"])
    assert (asked["VersionId"], asked["ObjectSize"]) == (new, 3)


def test_conditions_are_of_the_newest_version(s3, versioned):
    etag = s3.put_object(Bucket=versioned, Key="k", Body=b"1", IfNoneMatch="*")["ETag"]
    with refused(412, "PreconditionFailed"):
        s3.put_object(Bucket=versioned, Key="k", Body=b"2", IfNoneMatch="*")
    s3.put_object(Bucket=versioned, Key="k", Body=b"2", IfMatch=etag)
    with refused(412, "PreconditionFailed"):
        s3.put_object(Bucket=versioned, Key="k", Body=b"3", IfMatch=etag)
    s3.delete_object(Bucket=versioned, Key="k")
    s3.put_object(Bucket=versioned, Key="k", Body=b"3", IfNoneMatch="*")
    assert len(listed(s3, versioned)) == 4


@pytest.mark.parametrize("page", [1, 2, 5, 1000])
def test_listings_of_versions_in_pages(s3, versioned, page):
    keys = ["a", "a/b", "a/c", "b", "ü"]
    versions = {key: [] for key in keys}
    for number in range(3):
        for key in keys:
            versions[key].insert(0, put(s3, versioned, key, b"%d" % number))
    versions["b"].insert(0, s3.delete_object(Bucket=versioned, Key="b")["VersionId"])
    expected = [(key, name, at == 0) for key in keys for at, name in enumerate(versions[key])]
    paging = {"PaginationConfig": {"PageSize": page}}
    assert sorted(listed(s3, versioned, **paging)) == sorted(expected)
    below = [line for line in expected if line[0].startswith("a/")]
    assert listed(s3, versioned, Prefix="a/", **paging) == below
    rolled_up = s3.get_paginator("list_object_versions").paginate(Bucket=versioned, Delimiter="/", **paging)
    prefixes = [prefix["Prefix"] for shown in rolled_up for prefix in shown.get("CommonPrefixes", [])]
    assert prefixes == ["a/"]


def test_a_bucket_is_emptied_as_sdks_do_it(server, s3, versioned):
    for number in range(7):
        put(s3, versioned, f"k{number % 2}", body(SIZES[number % 2], number))
    s3.delete_object(Bucket=versioned, Key="k0")
    with refused(409, "BucketNotEmpty"):
        s3.delete_bucket(Bucket=versioned)
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=versioned, PaginationConfig={"PageSize": 3})
    for page in pages:
        found = page.get("Versions", []) + page.get("DeleteMarkers", [])
        objects = [{"Key": line["Key"], "VersionId": line["VersionId"]} for line in found]
        deleted = s3.delete_objects(Bucket=versioned, Delete={"Objects": objects})
        assert "Errors" not in deleted and len(deleted["Deleted"]) == len(objects)
    assert listed(s3, versioned) == []
    s3.delete_bucket(Bucket=versioned)
    s3.create_bucket(Bucket=versioned)


def test_many_versions_of_one_key_go_at_once(s3, versioned):
    names = [put(s3, versioned, "k", b"x") for _ in range(80)]
    kept = names.pop(33)
    objects = [{"Key": "k", "VersionId": name} for name in [*names, names[5]]]
    answer = s3.delete_objects(Bucket=versioned, Delete={"Objects": objects})
    assert "Errors" not in answer and len(answer["Deleted"]) == len(objects)
    assert s3.head_object(Bucket=versioned, Key="k")["VersionId"] == kept
    assert len(s3.list_object_versions(Bucket=versioned)["Versions"]) == 1


def test_many_deletions_at_once_make_markers(s3, versioned):
    name = put(s3, versioned, "a", b"1")
    put(s3, versioned, "a", b"2")
    objects = [{"Key": "a"}, {"Key": "a", "VersionId": name}, {"Key": "b", "VersionId": "no version"}]
    answer = s3.delete_objects(Bucket=versioned, Delete={"Objects": objects})
    assert [error["Code"] for error in answer["Errors"]] == ["NoSuchVersion"]
    markers = [line["DeleteMarkerVersionId"] for line in answer["Deleted"] if line.get("DeleteMarker")]
    assert [line["VersionId"] for line in s3.list_object_versions(Bucket=versioned)["DeleteMarkers"]] == markers
    assert len(s3.list_object_versions(Bucket=versioned)["Versions"]) == 1


def test_a_status_that_is_none_is_refused(s3, wire, bucket):
    with pytest.raises(ClientError):
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "On"})
    answer = wire.request("PUT", f"/{bucket}", [("versioning", "")], body=b"<VersioningConfiguration/>")
    assert (answer.status, answer.code) == (400, "IllegalVersioningConfigurationException")
    assert "Status" not in s3.get_bucket_versioning(Bucket=bucket)


def test_an_old_version_comes_back_with_one_command(server, s3, versioned):
    def control(*arguments):
        done = server.control("version", *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    key = "a b/ü+1"
    first = put(s3, versioned, key, b"1")
    put(s3, versioned, key, b"2")
    put(s3, versioned, key + "2", b"another key")
    control("restore", versioned, key)
    assert s3.get_object(Bucket=versioned, Key=key)["Body"].read() == b"1"
    s3.delete_object(Bucket=versioned, Key=key)
    listed = json.loads(control("list", versioned, key, "--json"))
    assert [line.get("size") for line in listed] == [None, 1, 1, 1]
    assert "deleted" in control("list", versioned, key)
    refused = server.control("version", "restore", versioned, key, listed[0]["versionId"])
    assert refused.returncode == 1 and "that can be restored" in refused.stderr
    control("restore", versioned, key, first)
    assert s3.get_object(Bucket=versioned, Key=key)["Body"].read() == b"1"
    refused = server.control("version", "restore", versioned, key + "2")
    assert refused.returncode == 1 and "no old version to restore" in refused.stderr


def test_a_deletion_is_undone_while_versioning_is_suspended(server, s3, versioned):
    old = put(s3, versioned, "k", b"old")
    version(s3, versioned, "Suspended")
    s3.delete_object(Bucket=versioned, Key="k")
    server.control("version", "restore", versioned, "k", check=True)
    assert s3.head_object(Bucket=versioned, Key="k")["VersionId"] == old


def test_restoring_a_version_destroys_no_other(server, s3, versioned):
    put(s3, versioned, "k", b"old")
    version(s3, versioned, "Suspended")
    s3.put_object(Bucket=versioned, Key="k", Body=b"new")
    done = server.control("version", "restore", versioned, "k")
    assert done.returncode == 1 and "versioning is suspended" in done.stderr
    version(s3, versioned, "Enabled")
    server.control("version", "restore", versioned, "k", check=True)
    assert s3.get_object(Bucket=versioned, Key="k")["Body"].read() == b"old"
    assert s3.get_object(Bucket=versioned, Key="k", VersionId="null")["Body"].read() == b"new"
