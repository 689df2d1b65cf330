"""Copies each encrypted object of a bucket onto itself, so that the newest deployment key protects it.

A plain copy would lose the object's storage class, lock, access control list and KMS key, and a copy in parts also its metadata and tags.

Usage: encrypt_again.py BUCKET
"""

import sys
from datetime import datetime, timezone
from typing import Any
from urllib.parse import quote, urlencode

import boto3
from botocore.exceptions import ClientError

COPY_BYTES_MAX = 5 << 30
# What a copy has only if the request names it.
SETTINGS = ["ServerSideEncryption", "SSEKMSKeyId", "BucketKeyEnabled", "StorageClass", "WebsiteRedirectLocation"]
# What a copy in parts has only if the request names it.
METADATA = ["CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage", "ContentType", "Expires", "Metadata"]
GRANTS = {"FULL_CONTROL": "GrantFullControl", "READ": "GrantRead", "READ_ACP": "GrantReadACP", "WRITE_ACP": "GrantWriteACP"}
s3 = boto3.client("s3")


def settings_of(name: dict[str, str], head: dict[str, Any]) -> dict[str, Any]:
    settings = {field: head[field] for field in SETTINGS if field in head}
    if context := head["ResponseMetadata"]["HTTPHeaders"].get("x-amz-server-side-encryption-context"):
        settings["SSEKMSEncryptionContext"] = context
    if head.get("ObjectLockLegalHoldStatus") == "ON":
        settings["ObjectLockLegalHoldStatus"] = "ON"
    if "ObjectLockMode" in head and head["ObjectLockRetainUntilDate"] > datetime.now(timezone.utc):
        settings |= {field: head[field] for field in ("ObjectLockMode", "ObjectLockRetainUntilDate")}
    acl = s3.get_object_acl(**name)
    # A bucket without access control lists refuses even the owner's grant.
    if any(grant["Grantee"].get("ID", "") != acl["Owner"].get("ID", "") or "URI" in grant["Grantee"] for grant in acl["Grants"]):
        for permission, field in GRANTS.items():
            grantees = [grant["Grantee"] for grant in acl["Grants"] if grant["Permission"] == permission]
            if grantees:
                settings[field] = ", ".join(f'uri="{one["URI"]}"' if "URI" in one else f'id="{one["ID"]}"' for one in grantees)
    return settings


def copy_in_parts(name: dict[str, str], head: dict[str, Any], settings: dict[str, Any]) -> None:
    settings = settings | {field: head[field] for field in METADATA if field in head}
    if tags := s3.get_object_tagging(**name)["TagSet"]:
        settings["Tagging"] = urlencode({tag["Key"]: tag["Value"] for tag in tags}, quote_via=quote)
    upload = name | {"UploadId": s3.create_multipart_upload(**name, **settings)["UploadId"]}
    try:
        parts = []
        for number, start in enumerate(range(0, head["ContentLength"], COPY_BYTES_MAX), 1):
            last = min(start + COPY_BYTES_MAX, head["ContentLength"]) - 1
            source = {"CopySource": name, "CopySourceIfMatch": head["ETag"], "CopySourceRange": f"bytes={start}-{last}"}
            part = s3.upload_part_copy(**upload, **source, PartNumber=number)
            parts.append({"PartNumber": number, "ETag": part["CopyPartResult"]["ETag"]})
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, IfMatch=head["ETag"])
    except ClientError:
        s3.abort_multipart_upload(**upload)
        raise


def encrypt_again(name: dict[str, str]) -> None:
    head = s3.head_object(**name)
    if "ServerSideEncryption" not in head:
        return
    if head["ContentLength"] > COPY_BYTES_MAX:
        copy_in_parts(name, head, settings_of(name, head))
    else:
        s3.copy_object(**name, CopySource=name, CopySourceIfMatch=head["ETag"], **settings_of(name, head))


def main(bucket: str) -> int:
    status = 0
    for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket):
        for entry in page.get("Contents", []):
            try:
                encrypt_again({"Bucket": bucket, "Key": entry["Key"]})
            except ClientError as error:
                print(f"{entry['Key']!r} stays as it is: {error}", file=sys.stderr)
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]) if len(sys.argv) == 2 else __doc__)
