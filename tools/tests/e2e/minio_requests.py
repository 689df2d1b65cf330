"""Requests that MinIO and a node with `compatibility = "minio"` both get, in this order, and where their answers may differ."""

import hashlib
from dataclasses import dataclass, field


@dataclass
class Row:
    """`line` is a method and a target that is not percent-encoded. `ours`: status and code, where Buckets differs on purpose."""

    line: str
    body: str = ""
    headers: dict = field(default_factory=dict)
    ours: str | None = None


def etag(body):
    return f'"{hashlib.md5(body.encode()).hexdigest()}"'


def element(name, *inner):
    return f"<{name}>{''.join(map(str, inner))}</{name}>"


def tag(key, value):
    return element("Tag", element("Key", key), element("Value", value))


def tagging(*tags):
    return element("Tagging", element("TagSet", *tags))


def setting(target, body, ours=None):
    """Writes a setting, and reads it back unless Buckets refuses it."""
    return [Row(f"PUT {target}", body, ours=ours)] + [Row(f"GET {target}")] * (ours is None)


def lifecycle(*inner, ours=None):
    rule = element("Rule", "<ID>r</ID><Status>Enabled</Status>", *inner)
    return [Row("DELETE /versions?lifecycle"), *setting("/versions?lifecycle", element("LifecycleConfiguration", rule), ours)]


def versioning(*inner, ours=None):
    return setting("/versions?versioning", element("VersioningConfiguration", *inner), ours)


def notification(event="s3:ObjectCreated:*", arn="arn:minio:sqs::hook:webhook", ours=None, **filters):
    rules = [element("FilterRule", element("Name", name), element("Value", value)) for name, value in filters.items()]
    inner = element("Id", "n"), element("Event", event), element("Filter", element("S3Key", *rules)), element("Queue", arn)
    return setting("/versions?notification", element("NotificationConfiguration", element("QueueConfiguration", *inner)), ours)


def noncurrent(*inner):
    return element("NoncurrentVersionExpiration", *inner)


def retention(year):
    return element("Retention", "<Mode>GOVERNANCE</Mode>", element("RetainUntilDate", f"{year}-01-01T00:00:00Z"))


def complete(part, headers):
    body = element("CompleteMultipartUpload", element("Part", "<PartNumber>1</PartNumber>", element("ETag", etag(part))))
    return Row("POST /plain/key?uploadId={upload}", body, headers)


def put_if(key, body, **conditions):
    headers = {name.replace("_", "-"): value for name, value in conditions.items()}
    return [Row(f"PUT /plain/{key}", body, headers), Row(f"GET /plain/{key}")]


UNSUPPORTED = "501 NotImplemented"
INVALID = "400 InvalidArgument"
ENABLED = "<Status>Enabled</Status>"
ALL = "<Filter><Prefix></Prefix></Filter>"
DAYS = "<Expiration><Days>2</Days></Expiration>"
SETTINGS = """versioning lifecycle tagging policy policyStatus encryption object-lock notification replication cors website location
    logging accelerate requestPayment acl"""
LOCK = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{}</ObjectLockConfiguration>"
RETAINS = "<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
ENCRYPTS = element("Rule", element("ApplyServerSideEncryptionByDefault", element("SSEAlgorithm", "AES256")))
DESCRIBED = {"content-type": "image/png", "x-amz-meta-album": "pets", "x-amz-tagging": "a=b", "cache-control": "no-cache"}

ROWS = [
    Row("HEAD /plain"),
    Row("GET /plain"),
    Row("DELETE /plain"),
    Row("GET /plain/key"),
    Row("PUT /plain"),
    Row("PUT /plain"),
    Row("PUT /Not_Valid"),
    Row("HEAD /plain"),
    Row("PUT /versions"),
    Row("PUT /locked", headers={"x-amz-bucket-object-lock-enabled": "true"}),
    Row("GET /"),
    *[Row(f"GET /plain?{name}") for name in SETTINGS.split()],
    *[Row(f"DELETE /plain?{name}") for name in ("lifecycle", "tagging", "policy", "encryption")],
    Row("DELETE /plain?replication", ours="204"),
    *setting("/plain?tagging", tagging(tag("a", "b c"))),
    Row("PUT /plain?tagging", tagging()),
    Row("GET /plain?tagging", ours="404 NoSuchTagSet"),
    Row("PUT /plain?tagging", tagging(tag("a", "1"), tag("a", "2"))),
    *setting("/plain?encryption", element("ServerSideEncryptionConfiguration", ENCRYPTS)),
    Row("DELETE /plain?encryption"),
    *setting("/plain?object-lock", LOCK.format(RETAINS)),
    Row("GET /locked?object-lock"),
    Row("GET /locked?versioning"),
    Row("PUT /locked?versioning", element("VersioningConfiguration", "<Status>Suspended</Status>")),
    Row("PUT /locked/key", "x"),
    Row("GET /locked/key?retention"),
    Row("GET /locked/key?legal-hold"),
    *setting("/locked/key?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>"),
    *setting("/locked/key?retention", retention(2099)),
    Row("HEAD /locked/key"),
    Row("DELETE /locked/key?versionId={version}"),
    Row("PUT /locked/key?retention", retention(2098)),
    Row("PUT /locked/key?retention", "<Retention></Retention>", {"x-amz-bypass-governance-retention": "true"}),
    *setting("/locked?object-lock", LOCK.format(RETAINS)),
    *setting("/locked?object-lock", LOCK.format("")),
    *versioning("<Status>Suspended</Status>"),
    *versioning(ENABLED, "<ExcludeFolders>false</ExcludeFolders>"),
    *versioning(ENABLED, "<ExcludeFolders>true</ExcludeFolders>", ours=UNSUPPORTED),
    *versioning(ENABLED, "<ExcludedPrefixes><Prefix>tmp/</Prefix></ExcludedPrefixes>", ours=UNSUPPORTED),
    *versioning(ENABLED, "<MfaDelete></MfaDelete>"),
    *versioning(ENABLED),
    *versioning("<Status>Off</Status>"),
    *versioning(),
    *lifecycle(DAYS),
    *lifecycle(ALL, DAYS),
    *lifecycle("<Prefix>a/</Prefix>", DAYS),
    *lifecycle(ALL, "<Prefix>a/</Prefix>", DAYS, ours=INVALID),
    *lifecycle("<Filter></Filter><Prefix>a/</Prefix>", DAYS),
    *lifecycle("<Filter><Prefix>a/</Prefix></Filter><Prefix></Prefix>", DAYS, ours=INVALID),
    *lifecycle("<Filter><Prefix>a/</Prefix></Filter><Prefix>b/</Prefix>", DAYS, ours=INVALID),
    *lifecycle("<Filter><Prefix>a/</Prefix><And></And><Tag></Tag></Filter>", DAYS),
    *lifecycle("<Filter><Prefix>a/</Prefix><And></And></Filter>", DAYS),
    *lifecycle("<Filter><And><Prefix>a/</Prefix></And></Filter>", DAYS, ours=INVALID),
    *lifecycle(f"<Filter><And>{tag('a', 'b')}</And></Filter>", DAYS, ours=INVALID),
    *lifecycle(f"<Filter><And><Prefix></Prefix>{tag('a', 'b')}</And></Filter>", DAYS),
    *lifecycle(f"<Filter><Prefix></Prefix>{tag('a', 'b')}</Filter>", DAYS, ours=INVALID),
    *lifecycle("<Filter><Tag><Key>a</Key></Tag></Filter>", DAYS),
    *lifecycle("<Filter><ObjectSizeLessThan>5</ObjectSizeLessThan></Filter>", DAYS),
    *lifecycle(ALL, "<Expiration><Date>2099-01-01T00:00:00Z</Date></Expiration>"),
    *lifecycle(ALL, "<Expiration><Days>0</Days></Expiration>"),
    *lifecycle(ALL, "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"),
    *lifecycle(ALL, "<Expiration><Days>2</Days><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>", ours=INVALID),
    *lifecycle(ALL, "<Expiration><Days>2</Days><ExpiredObjectAllVersions>false</ExpiredObjectAllVersions></Expiration>"),
    *lifecycle(ALL, "<Expiration><Days>2</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>", ours=UNSUPPORTED),
    *lifecycle(ALL, "<DelMarkerExpiration><Days>2</Days></DelMarkerExpiration>", ours=UNSUPPORTED),
    *lifecycle(ALL, "<Expiration></Expiration>", noncurrent("<NoncurrentDays>2</NoncurrentDays>"), ours=INVALID),
    *lifecycle(ALL, DAYS, noncurrent(), ours=INVALID),
    *lifecycle(ALL, noncurrent("<NewerNoncurrentVersions>3</NewerNoncurrentVersions>")),
    *lifecycle(ALL, noncurrent("<MaxNoncurrentVersions>3</MaxNoncurrentVersions>")),
    *lifecycle(ALL, noncurrent("<NewerNoncurrentVersions>500</NewerNoncurrentVersions>")),
    *lifecycle(ALL, noncurrent("<NewerNoncurrentVersions>0</NewerNoncurrentVersions>")),
    *lifecycle(ALL, noncurrent("<NoncurrentDays>0</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions>")),
    *lifecycle(ALL, noncurrent("<NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>0</NewerNoncurrentVersions>")),
    *lifecycle(ALL, "<Transition><Days>1</Days><StorageClass>WARM</StorageClass></Transition>"),
    *lifecycle(ALL),
    *notification(prefix="in/", suffix=".jpg"),
    *notification(prefix="users/*/in/", suffix="*.jpg"),
    *notification(prefix="a*b*c"),
    *notification(prefix="a" * 1025),
    *notification(other="a"),
    *notification(),
    *notification(event="s3:Anything"),
    *notification(arn="arn:minio:sqs::other:webhook"),
    *notification(event="s3:ObjectAccessed:*"),
    *setting("/versions?notification", "<NotificationConfiguration/>"),
    Row("GET /plain?events=s3:Anything"),
    Row("GET /plain?events="),
    Row("GET /missing?events=s3:ObjectCreated:*"),
    Row("GET /plain/key"),
    Row("HEAD /plain/key"),
    Row("DELETE /plain/key"),
    Row("GET /plain/key?tagging"),
    Row("PUT /plain/key", "one"),
    Row("GET /plain/key"),
    Row("GET /plain/key?tagging"),
    Row("GET /plain/key?acl"),
    Row("GET /plain/key?retention"),
    Row("GET /plain/key?legal-hold"),
    Row("GET /plain/key?versionId=null"),
    Row("GET /plain/key?versionId=wrong"),
    Row("GET /plain/key?partNumber=1"),
    Row("GET /plain/key?partNumber=2"),
    Row("GET /plain/key?attributes", headers={"x-amz-object-attributes": "ETag,ObjectSize,StorageClass"}),
    Row("GET /plain/key", headers={"range": "bytes=1-"}),
    Row("GET /plain/key", headers={"range": "bytes=9-"}),
    Row("GET /plain/key", headers={"if-none-match": etag("one")}),
    Row("GET /plain/key", headers={"if-match": etag("two")}),
    Row("PUT /plain/a b+ü", "x", DESCRIBED),
    Row("HEAD /plain/a b+ü"),
    Row("GET /plain/a b+ü?tagging"),
    Row("PUT /plain/key?tagging", tagging(tag("a", "b"))),
    Row("DELETE /plain/key?tagging"),
    Row("PUT /plain/in/copy", headers={"x-amz-copy-source": "/plain/key"}),
    Row("PUT /plain/key", headers={"x-amz-copy-source": "/plain/key"}),
    Row("PUT /plain/in/copy", headers={"x-amz-copy-source": "/plain/missing"}),
    Row("PUT /plain/100% sure", "x"),
    Row("PUT /plain/in/copy", headers={"x-amz-copy-source": "/plain/100% sure"}),
    Row("PUT /plain/folder/"),
    Row("HEAD /plain/folder/"),
    Row("PUT /plain/locked", "x", {"x-amz-object-lock-legal-hold": "ON"}),
    Row("GET /plain"),
    Row("GET /plain?list-type=2&delimiter=/&fetch-owner=true"),
    Row("GET /plain?list-type=2&metadata=true&prefix=a"),
    Row("GET /plain?list-type=2&max-keys=0"),
    Row("GET /plain?versions&prefix=a"),
    Row("GET /plain?versions&prefix=a&metadata=true"),
    Row("DELETE /plain"),
    *put_if("key", "two", if_none_match=etag("one")),
    *put_if("key", "two", if_none_match=etag("one").strip('"')),
    *put_if("key", "two", if_none_match="*"),
    *put_if("key", "two", if_none_match=etag("two")),
    *put_if("new", "one", if_none_match=etag("one")),
    *put_if("key", "three", if_match=etag("one")),
    *put_if("key", "three", if_match=etag("two"), if_none_match=etag("two")),
    *put_if("key", "three", if_match=etag("one"), if_none_match=etag("one")),
    *put_if("key", "three", if_match=etag("two"), if_none_match=etag("one")),
    *put_if("key", "four", if_match=""),
    *put_if("key", "five", if_none_match=""),
    *put_if("key", "six", if_match="*"),
    Row("POST /plain/key?uploads", headers={"if-none-match": etag("six")}),
    Row("POST /plain/key?uploads", headers={"if-none-match": etag("one")}),
    Row("PUT /plain/key?partNumber=1&uploadId={upload}", "part"),
    Row("GET /plain/key?uploadId={upload}"),
    Row("GET /plain?uploads&prefix=key"),
    complete("other", {}),
    complete("part", {"if-none-match": etag("six")}),
    complete("part", {"if-none-match": etag("one")}),
    Row("HEAD /plain/key"),
    Row("GET /plain/key?uploadId={upload}"),
    Row("POST /plain?delete", element("Delete", element("Object", "<Key>new</Key>"), element("Object", "<Key>missing</Key>"))),
    Row("PUT /versions/key", "one"),
    Row("DELETE /versions/key"),
    Row("GET /versions/key"),
    Row("HEAD /versions/key"),
    Row("GET /versions/key?tagging"),
    Row("GET /versions/key?versionId={version}"),
    Row("HEAD /versions/key?versionId={version}"),
    Row("GET /versions?versions"),
    Row("DELETE /versions/key?versionId={version}"),
    Row("GET /versions/key?versionId={version}"),
    Row("DELETE /versions/key?versionId={version}"),
]
