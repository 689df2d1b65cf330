"""Ordinary and sloppy requests, for a seed to choose their buckets, keys and order.

In a request, BUCKET, KEY, VERSION and UPLOAD stand for what was prepared for it. The names of the kinds are those in the table of
minio_answers.md.
"""

import base64
import hashlib
import hmac
import json
from typing import NamedTuple

import urllib3

import sigv4
from bucketsd import ACCESS_KEY, SECRET_KEY
from minio_requests import ALL, DAYS, ENABLED, ENCRYPTS, LOCK, RETAINS, element, etag, retention, tag, tagging

CONTENT = "0123456789"
PAST, FUTURE = "Sat, 01 Jan 2000 00:00:00 GMT", "Thu, 01 Jan 2099 00:00:00 GMT"


class Request(NamedTuple):
    line: str
    body: str
    headers: dict[str, str | None]
    signature: str = "right"


def request(line: str, body: str = "", **headers: str | None) -> Request:
    """`amz_acl` stands for `x-amz-acl`. A body has its `content_md5`, unless that is None."""
    return Request(line, body, {name.replace("_", "-").replace("amz-", "x-amz-"): value for name, value in headers.items()})


def md5(text: str) -> str:
    return base64.b64encode(hashlib.md5(text.encode()).digest()).decode()


def signed_form(policy, fields):
    """The headers and the body."""
    date = sigv4.amz_date(sigv4.now())
    credential = f"{ACCESS_KEY}/{date[:8]}/{sigv4.REGION}/s3/aws4_request"
    fields |= {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": credential, "x-amz-date": date}
    policy["conditions"] += [{name: value} for name, value in fields.items()]
    encoded = base64.b64encode(json.dumps(policy).encode())
    fields |= {"policy": encoded, "x-amz-signature": hmac.new(sigv4.signing_key(SECRET_KEY, date[:8]), encoded, "sha256").hexdigest()}
    body, content_type = urllib3.encode_multipart_formdata(fields | {"file": ("cat.jpg", CONTENT)})
    return {"content-type": content_type}, body


def get(query: str = "", **headers: str) -> Request:
    return request(f"GET /BUCKET/KEY?{query}", **headers)


def put(**headers: str) -> Request:
    return request("PUT /BUCKET/KEY", "new", **headers)


def copy(source: str = "/BUCKET/KEY", **headers: str) -> Request:
    return request("PUT /BUCKET/KEY.copy", amz_copy_source=source, **headers)


def copy_part(**headers: str) -> Request:
    return request("PUT /BUCKET/KEY?uploadId=UPLOAD&partNumber=3", amz_copy_source="/BUCKET/KEY", **headers)


def complete(*numbers: object, of_part: str = etag(CONTENT), upload: str = "UPLOAD") -> Request:
    parts = [element("Part", element("PartNumber", number), element("ETag", of_part)) for number in numbers]
    return request(f"POST /BUCKET/KEY?uploadId={upload}", element("CompleteMultipartUpload", *parts))


def delete(*inner: str, **headers: str | None) -> Request:
    return request("POST /BUCKET?delete", element("Delete", *inner), **headers)


def lifecycle(*rules: str) -> Request:
    return request("PUT /BUCKET?lifecycle", element("LifecycleConfiguration", *(element("Rule", rule) for rule in rules)))


def policy(**changed: object) -> Request:
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::BUCKET/public/*"} | changed
    return request("PUT /BUCKET?policy", json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def form(*conditions: object, expires_in: str = "2099", **fields: str) -> Request:
    """An upload of a browser, whose policy allows its fields. It is encoded when it is signed."""
    document = {"expiration": f"{expires_in}-01-01T00:00:00Z", "conditions": [{"bucket": "BUCKET"}, *conditions]}
    return Request("POST /BUCKET", json.dumps([document, fields]), {}, "form")


def grants(kind: str, grantee: str, permission: str) -> str:
    who = f'<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{kind}">{grantee}</Grantee>'
    return element("AccessControlPolicy", element("AccessControlList", element("Grant", who, element("Permission", permission))))


OBJECT = "<Object><Key>KEY</Key></Object>"
TAGS = tagging(tag("a", "b"))
HOLD = "<LegalHold><Status>ON</Status></LegalHold>"
PUBLIC = grants("Group", "<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>", "READ")
BOTH = ["/BUCKET", "/BUCKET/KEY"]
SETTINGS = ["versioning", "lifecycle", "tagging", "policy", "encryption", "object-lock", "notification", "replication"]
NOT_IN_MINIO = ["cors", "website", "logging", "accelerate", "requestPayment", "publicAccessBlock", "ownershipControls"]
CORS = element("CORSConfiguration", element("CORSRule", "<AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"))
LISTINGS = ["list-type=1", "list-type=2", "versions", "uploads"]
BAD_TAGS = [[("a", "1"), ("a", "2")], [("", "1")], [("k" * 129, "1")], [("a", "v" * 257)], [("a*", "1")], [("aws:a", "1")], [("a", "é")]]
BAD_TAGS += [[(f"k{number}", "v") for number in range(count)] for count in (11, 51)]

# These also meet keys and buckets that do not exist.
ORDINARY = {
    "reading an object": [
        get(),
        get("response-content-type=text/plain"),
        get("partNumber=1"),
        get("versionId=null"),
        get("versionId=VERSION"),
        request("HEAD /BUCKET/KEY"),
        request("HEAD /BUCKET/KEY?versionId=VERSION"),
        *(get(range=f"bytes={span}") for span in ("0-0", "2-", "-3", "5-99", "10-")),
        *(get(**{name: value}) for name in ("if_match", "if_none_match") for value in (etag(CONTENT), etag("other"), "*")),
        *(get(**{name: value}) for name in ("if_modified_since", "if_unmodified_since") for value in (PAST, FUTURE)),
        get("attributes", amz_object_attributes="ETag,ObjectSize"),
    ],
    "writing an object": [
        put(),
        put(if_none_match="*"),
        put(amz_acl="public-read", amz_tagging="a=b", amz_meta_color="red", content_type="image/png"),
        put(amz_server_side_encryption="AES256"),
        put(amz_storage_class="REDUCED_REDUNDANCY"),
        request("POST /BUCKET/KEY?uploads"),
    ],
    "`If-Match` on a write": [put(if_match=etag(CONTENT)), put(if_match=etag("other"))],
    "copying": [
        copy(),
        copy("/BUCKET/KEY?versionId=VERSION"),
        copy(amz_metadata_directive="REPLACE"),
        copy(amz_copy_source_if_match=etag("other")),
        copy(amz_copy_source_if_none_match=etag(CONTENT)),
        request("PUT /BUCKET/KEY", amz_copy_source="BUCKET/KEY"),
    ],
    "deleting": [request("DELETE /BUCKET/KEY"), request("DELETE /BUCKET/KEY?versionId=VERSION"), delete(OBJECT)],
    "tags of an object": [get("tagging"), request("PUT /BUCKET/KEY?tagging", TAGS), request("DELETE /BUCKET/KEY?tagging")],
    "locks of an object": [
        get("retention"),
        get("legal-hold"),
        request("PUT /BUCKET/KEY?retention", retention(2098)),
        request("PUT /BUCKET/KEY?legal-hold", HOLD),
        put(amz_object_lock_mode="GOVERNANCE", amz_object_lock_retain_until_date="2099-01-01T00:00:00Z"),
    ],
    "ACLs": [
        *(request(f"GET {path}?acl") for path in BOTH),
        *(request(f"PUT {path}?acl", amz_acl=name) for path in BOTH for name in ("private", "public-read", "authenticated-read")),
        *(request(f"PUT {path}?acl", PUBLIC) for path in BOTH),
    ],
    "reading a bucket": [
        request("HEAD /BUCKET"),
        *(request(f"GET /BUCKET?{kind}&prefix=KEY&delimiter=/") for kind in LISTINGS),
        *(request(f"GET /BUCKET?{name}") for name in [*SETTINGS, "location", "policyStatus"]),
    ],
    "changing a bucket": [
        request("PUT /BUCKET"),
        request("DELETE /BUCKET"),
        *(request(f"DELETE /BUCKET?{name}") for name in ("lifecycle", "tagging", "policy", "encryption", "replication")),
        request("PUT /BUCKET?tagging", TAGS),
        request("PUT /BUCKET?versioning", element("VersioningConfiguration", "<Status>Suspended</Status>")),
        request("PUT /BUCKET?encryption", element("ServerSideEncryptionConfiguration", ENCRYPTS)),
        request("PUT /BUCKET?object-lock", LOCK.format(RETAINS)),
        lifecycle(ENABLED + ALL + DAYS),
        policy(),
    ],
    "no signature": [one._replace(signature="none") for one in (get(), put(), request("GET /BUCKET"), request("GET /"))],
}

# These meet an object that exists.
SLOPPY = {
    "a wrong signature": [
        one._replace(signature=fault)
        for one in (get(), put())
        for fault in ("secret", "key", "late", "early", "service", "hash", "garbled", "link", "expired link", "long link", "early link")
    ],
    "an odd signature": [
        one._replace(signature=fault)
        for one in (get(), put(amz_meta_color="red"), request("GET /BUCKET"))
        for fault in ("region", "no region", "unsigned body", "no hash", "link")
    ],
    "an odd form": [
        form(key="KEY"),
        form(),
        *(form(key="KEY", acl=name) for name in ("public-read", "")),
        *(form(key="KEY", success_action_status=status) for status in ("201", "299")),
        *(form(condition, key="KEY") for condition in (["content-length-range", 0, 1], ["content-length-range", 99, 999], {"key": "a"})),
        form(["content-length-range", "0", "99"], key="KEY"),
        form(["starts-with", "$content-type", ""], key="KEY"),
        form(["starts-with", "$content-type", "image/"], key="KEY"),
        form(["like", "$key", ""], key="KEY"),
        *(form(key="KEY", expires_in=year) for year in ("2000", "soon")),
    ],
    "an odd document": [
        one._replace(body=body)
        for one in (delete(OBJECT), complete(1), request("PUT /BUCKET/KEY?tagging", TAGS), lifecycle(ENABLED + ALL + DAYS))
        for body in (
            "\ufeff" + one.body,
            '\n<?xml version="1.0" encoding="utf-8"?>' + one.body.replace("><", ">\n <").replace("<Prefix>\n ", "<Prefix>") + "\n",
            one.body.replace(">", ' xmlns="urn:other"><!-- note -->', 1),
            one.body.replace(">", "><Unknown/>", 1),
            one.body[:-3],
        )
    ],
    "a wrong session token": [get(amz_security_token="wrong")],
    "an odd range or condition": [
        *(get(range=text) for text in ("bytes=5-2", "bytes=-0", "bytes=a-b", "0-1", "bytes=0-1,3-4", "bytes=", "bytes=-", "bytes= 0-1")),
        *(get(f"partNumber={number}") for number in ("0", "2", "-1", "x", "", "10001")),
        get("partNumber=1", range="bytes=0-1"),
        get(if_modified_since="yesterday"),
        get(if_match=etag(CONTENT).strip('"')),
        get(if_none_match="W/" + etag(CONTENT)),
        get(if_match=etag(CONTENT), if_unmodified_since=PAST),
        get(if_none_match=etag("other"), if_modified_since=FUTURE),
        get(range="bytes=0-1", if_range=etag("other")),
    ],
    "an odd version": [
        request(f"{method} /BUCKET/KEY?versionId={version}")
        for method in ("GET", "HEAD", "DELETE")
        for version in ("", "undefined", "6f1c2a9e-3b5d-4c7e-8f90-1a2b3c4d5e6f")
    ],
    "a wrong checksum": [
        *(put(content_md5=value) for value in (md5("other"), "wrong", "", etag("new").strip('"'))),
        *(put(amz_checksum_crc32=value) for value in ("AAAAAA==", "wrong", "")),
        put(amz_sdk_checksum_algorithm="CRC32"),
        request("POST /BUCKET/KEY?uploads", amz_checksum_algorithm="CRC16"),
        request("PUT /BUCKET/KEY?tagging", TAGS, content_md5=md5("other")),
        delete(OBJECT, content_md5=md5("other")),
    ],
    "a document without a checksum": [
        one._replace(headers={"content-md5": None})
        for one in (delete(OBJECT), lifecycle(ENABLED + ALL + DAYS), policy(), request("PUT /BUCKET/KEY?tagging", TAGS))
    ],
    "an odd header": [
        *(put(amz_storage_class=name) for name in ("standard", "STANDARD_IA", "GLACIER", "FAST", "")),
        *(put(amz_meta_long="x" * length) for length in (1900, 2100, 9000)),
        put(amz_acl="public"),
        put(expires="never", content_type="", cache_control=""),
        put(amz_website_redirect_location="page.html"),
        put(amz_metadata_directive="REPLACE", amz_request_payer="requester"),
        put(content_encoding="aws-chunked"),
        get(amz_checksum_mode="yes"),
        get("attributes"),
        get("attributes", amz_object_attributes="Color"),
    ],
    "another expected owner": [get(amz_expected_bucket_owner="123456789012")],
    "odd encryption": [
        *(put(amz_server_side_encryption=name) for name in ("aes256", "none", "", "aws:kms")),
        put(amz_server_side_encryption_customer_algorithm="AES256"),
        put(amz_server_side_encryption_aws_kms_key_id="key"),
        get(amz_server_side_encryption="AES256"),
    ],
    "an odd key": [
        request(f"{method} /BUCKET/{key}")
        for method in ("PUT", "GET")
        for key in ("/KEY", "KEY//a", "KEY/../a", "./KEY", "KEY.d/", "KEY\\a", "KEY ", "KEY" + "k" * 300, "long/" * 210)
    ],
    "an odd bucket name": [
        request(line.format(name))
        for line in ("PUT /{}", "GET /{}", "HEAD /{}", "GET /{}/key", "PUT /{}/key", "DELETE /{}")
        for name in ("ab", "Upper", "under_score", "a..b", "b" * 64, "192.0.2.1")
    ],
    "an odd new bucket": [
        *(request("PUT /BUCKET-new", amz_acl=name) for name in ("private", "public-read", "public")),
        *(
            request("PUT /BUCKET-new", element("CreateBucketConfiguration", element("LocationConstraint", region)))
            for region in ("", "us-east-1", "eu-west-1", "auto")
        ),
        request("PUT /BUCKET-new", "<CreateBucketConfiguration/>"),
        request("PUT /BUCKET-new", "{}"),
        request("PUT /BUCKET-new", amz_bucket_object_lock_enabled="yes"),
    ],
    "an odd ACL": [
        *(request(f"PUT {path}?acl", amz_acl=name) for path in BOTH for name in ("public", "bucket-owner-full-control", "")),
        *(request(f"PUT {path}?acl", grants("CanonicalUser", "<ID>other</ID>", to)) for path in BOTH for to in ("READ", "FULL_CONTROL")),
        request("PUT /BUCKET/KEY?acl", amz_grant_read='uri="http://acs.amazonaws.com/groups/global/AllUsers"'),
    ],
    "an odd copy": [
        *map(copy, ("BUCKET", "/BUCKET/", "/missing/KEY", "/BUCKET/KEY?versionId=wrong", "/BUCKET/KEY?versionId=", "/BUCKET/100%", "")),
        *(copy(**{name: value}) for name in ("amz_metadata_directive", "amz_tagging_directive") for value in ("replace", "MERGE")),
        copy(amz_copy_source_range="bytes=0-1"),
        copy()._replace(body="body"),
        *(copy_part(amz_copy_source_range=text) for text in ("bytes=0-1", "bytes=0-99", "bytes=50-99", "bytes=2-", "0-1", "bytes=5-2")),
    ],
    "an odd listing": [
        *(request(f"GET /BUCKET?list-type=2&max-keys={count}") for count in ("", "0", "-1", "x", "5000", "99999999999", "1.0")),
        *(request(f"GET /BUCKET?{kind}&{odd}") for kind in LISTINGS for odd in ("encoding-type=", "encoding-type=URL", "encoding-type=x")),
        *(request(f"GET /BUCKET?list-type=2&{odd}") for odd in ("continuation-token=", "continuation-token=x", "fetch-owner=x")),
        *(request(f"GET /BUCKET?{odd}") for odd in ("prefix=/", "prefix=a//b", "prefix=../", "prefix=a&marker=b", "delimiter=ab")),
        *(request(f"GET /BUCKET?versions&{odd}") for odd in ("version-id-marker=null", "key-marker=&version-id-marker=", "max-keys=")),
        *(request(f"GET /BUCKET?uploads&max-uploads={count}") for count in ("", "0", "-1", "x")),
        *(get(f"uploadId=UPLOAD&{name}={count}") for name in ("max-parts", "part-number-marker") for count in ("", "0", "-1", "x")),
    ],
    "an odd multipart upload": [
        *(request(f"PUT /BUCKET/KEY?uploadId=UPLOAD&partNumber={number}", "part") for number in ("3", "0", "-1", "10001", "x", "")),
        *(request(f"{method} /BUCKET/KEY?uploadId={upload}") for method in ("GET", "DELETE") for upload in ("UPLOAD", "undefined", "")),
        request("PUT /BUCKET/KEY?uploadId=undefined&partNumber=1", "part"),
        request("PUT /BUCKET/KEY.other?uploadId=UPLOAD&partNumber=1", "part"),
        *(complete(*numbers) for numbers in ([1], [2], [], [1, 2], [2, 1], [1, 1], [3], [0], ["x"])),
        *(complete(1, of_part=text) for text in (etag("other"), etag(CONTENT).strip('"'), "", f'"{etag(CONTENT)}"')),
        complete(1, upload="undefined"),
        *(request("POST /BUCKET/KEY?uploadId=UPLOAD", body) for body in ("", "{}")),
    ],
    "a part without its number or upload": [request(f"PUT /BUCKET/KEY?{half}", "part") for half in ("uploadId=UPLOAD", "partNumber=1")],
    "an odd DeleteObjects": [
        delete(),
        delete(OBJECT, OBJECT),
        delete(OBJECT * 1001),
        delete("<Object><Key></Key></Object>"),
        *(delete(OBJECT, element("Quiet", text)) for text in ("True", "1", "", "yes")),
        *(delete(element("Object", "<Key>KEY</Key>", element("VersionId", version))) for version in ("", "undefined")),
        request("POST /BUCKET?delete"),
    ],
    "odd tags": [
        *(request(f"PUT {path}?tagging", tagging(*(tag(*pair) for pair in tags))) for path in BOTH for tags in [[], *BAD_TAGS]),
        *(put(amz_tagging=text) for text in ("a", "a=1&a=2", "a=b c", "a=b&", "=b", "a=b=c", "a=%", "a=1,b=2")),
    ],
    "an odd lock": [
        put(amz_object_lock_mode="GOVERNANCE"),
        *(put(amz_object_lock_legal_hold=text) for text in ("on", "OFF", "yes")),
        *(put(amz_object_lock_mode=mode, amz_object_lock_retain_until_date="2099-01-01T00:00:00Z") for mode in ("governance", "STRICT")),
        *(put(amz_object_lock_mode="GOVERNANCE", amz_object_lock_retain_until_date=date) for date in ("2000-01-01T00:00:00Z", "2099")),
        request("PUT /BUCKET/KEY?retention", retention(2000)),
        request("PUT /BUCKET/KEY?legal-hold", HOLD.replace("ON", "yes")),
        request("PUT /BUCKET?object-lock", LOCK.format(RETAINS.replace("1", "0"))),
    ],
    "an invalid setting": [
        *(request(f"PUT /BUCKET?{name}", body) for name in SETTINGS for body in ("", "text", "<Other/>")),
        *(request("PUT /BUCKET/KEY?tagging", body) for body in ("", "text", "<Tagging/>")),
        request("PUT /BUCKET?versioning", element("VersioningConfiguration", "<Status>enabled</Status>")),
        lifecycle(),
        lifecycle(ENABLED + ALL),
        lifecycle(ALL + DAYS),
        lifecycle(ENABLED + ALL + DAYS.replace("2", "-1")),
        lifecycle(ENABLED + ALL + "<Expiration><Date>2099-01-01T12:00:00Z</Date></Expiration>"),
        lifecycle(*["<ID>same</ID>" + ENABLED + ALL + DAYS] * 2),
        policy(Effect="allow"),
        policy(Action="s3:Read"),
        policy(Action="s3:ListBucket"),
        policy(Resource="arn:aws:s3:::other/*"),
        policy(Resource="*"),
        policy(Condition={"Equals": {"a": "b"}}),
    ],
    "a setting that MinIO lacks, such as CORS": [
        *(request(f"GET /BUCKET?{name}") for name in NOT_IN_MINIO),
        *(request(f"DELETE /BUCKET?{name}") for name in ("cors", "website", "publicAccessBlock")),
        request("PUT /BUCKET?cors", CORS),
    ],
    "a wrong method": [
        *map(request, ("POST /BUCKET/KEY", "PATCH /BUCKET/KEY", "POST /BUCKET", "PUT /", "DELETE /", "HEAD /", "POST /")),
        *map(request, ("DELETE /BUCKET/KEY?acl", "DELETE /BUCKET?versioning", "GET /BUCKET/KEY?uploads", "HEAD /BUCKET/KEY?tagging")),
        *map(request, ("GET /BUCKET/KEY?location", "GET /BUCKET/KEY?torrent", "POST /BUCKET?uploads")),
    ],
}
