"""Buckets whose ETags are not the MD5 of the object: what clients notice, and that they go on as always."""

import json

import pytest
from botocore.exceptions import ClientError

from bodies import LARGE_SIZE, MIB, assert_same, body, md5
from client_tree import NAMES, assert_trees_equal
from test_client_aws import aws  # noqa: F401
from test_client_rclone import rclone  # noqa: F401
from test_client_s3cmd import s3cmd  # noqa: F401


@pytest.fixture
def fast(server, bucket):
    """A bucket with ETags of CRC64NVME."""
    assert "CRC64NVME" in server.control("bucket", "etags", bucket, "crc64nvme", check=True).stdout
    return bucket


def test_boto3_uploads_copies_and_appends(s3, fast):
    data = body(20 * MIB, "etags")
    etag = s3.put_object(Bucket=fast, Key="whole", Body=data)["ETag"]
    assert etag.endswith('-1"') and md5(data) not in etag
    assert s3.copy_object(Bucket=fast, Key="copy", CopySource=f"{fast}/whole")["CopyObjectResult"]["ETag"] == etag
    listed = s3.list_objects_v2(Bucket=fast)["Contents"]
    assert {entry["ETag"] for entry in listed} == {etag}
    with pytest.raises(ClientError, match="PreconditionFailed"):
        s3.put_object(Bucket=fast, Key="whole", Body=b"", IfMatch=f'"{md5(data)}"')
    assert_same(s3.get_object(Bucket=fast, Key="whole", IfMatch=etag)["Body"].read(), data)

    upload = s3.create_multipart_upload(Bucket=fast, Key="parts")["UploadId"]
    parts = []
    for number in range(1, 5):
        piece = data[(number - 1) * 5 * MIB : number * 5 * MIB]
        part = s3.upload_part(Bucket=fast, Key="parts", UploadId=upload, PartNumber=number, Body=piece)
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    done = s3.complete_multipart_upload(Bucket=fast, Key="parts", UploadId=upload, MultipartUpload={"Parts": parts})
    assert done["ETag"].endswith('-4"')
    s3.put_object(Bucket=fast, Key="parts", Body=b"more", WriteOffsetBytes=len(data), IfMatch=done["ETag"])
    assert_same(s3.get_object(Bucket=fast, Key="parts")["Body"].read(), data + b"more")


@pytest.mark.parametrize("client", ["aws", "rclone", "s3cmd"])
@pytest.mark.long
def test_clients_synchronise(request, client, tree, tmp_path, fast):
    run = request.getfixturevalue(client)
    back = tmp_path / "back"
    back.mkdir()
    if client == "rclone":
        run("copy", tree, f"b:{fast}/tree")
        # It has sent MD5s, so it can compare them.
        run("check", tree, f"b:{fast}/tree")
        run("copyto", "--s3-upload-cutoff", "5M", tree / NAMES[LARGE_SIZE], f"b:{fast}/parts")
        run("sync", f"b:{fast}/tree", back)
    else:
        sync = ["s3", "sync", "--no-progress"] if client == "aws" else ["sync"]
        run(*sync, f"{tree}/", f"s3://{fast}/tree/")
        assert "upload:" not in str(run(*sync, f"{tree}/", f"s3://{fast}/tree/"))
        run(*sync, f"s3://{fast}/tree/", f"{back}/")
    assert_trees_equal(back, tree)


def test_the_setting_is_exported_and_applied(server, fast, tmp_path):
    found = json.loads(server.control("export", check=True).stdout)["buckets"][fast]
    assert found["etags"] == "crc64nvme"
    file = tmp_path / "buckets.json"
    file.write_text(json.dumps({"buckets": {fast: found}}))
    assert "nothing to change" in server.control("apply", file, check=True).stdout
    server.control("bucket", "etags", fast, "md5", check=True)
    assert f"bucket {fast}: etags" in server.control("apply", file, check=True).stdout
    assert json.loads(server.control("bucket", "etags", fast, "--json", check=True).stdout) == found["etags"]
