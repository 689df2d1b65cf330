"""Listings, and keys with many versions."""

from ..run import Run
from ..work import each, fill, repeat


def versions(run: Run, n: int) -> None:
    s3 = run.start_with_bucket(versioned=True).s3
    with run.meter("PUT of a further version of one key", n):
        ids = repeat(lambda: s3.put("/one/key", b"x").headers["x-amz-version-id"], n, 1)
    with run.meter("ListObjectVersions of one key, per version", 3 * n):
        assert repeat(lambda: s3.pages("/one", {"versions": ""}).count(b"<Version>"), 3, 1) == [n] * 3
    with run.meter("LIST of one key with n versions", 30):
        repeat(lambda: s3.keys("one"), 30, 1)
    with run.meter("GET of an old version among n", 50):
        each(lambda version: s3.get("/one/key", {"versionId": version}), ids[:50])
    with run.meter("DELETE of the newest version among n", 50):
        each(lambda version: s3.call("DELETE", "/one/key", {"versionId": version}), reversed(ids[-50:]), 1)


def listings(run: Run, n: int) -> None:
    s3 = run.start_with_bucket(versioned=True).s3
    keys = [f"top{number % 4}/p{number:07}/k" for number in range(n)]
    fill(s3, keys)

    def folders(prefix: str) -> int:
        return s3.pages("/one", {"list-type": 2, "delimiter": "/", "prefix": prefix}).count(b"<CommonPrefixes>")

    with run.meter("LIST with delimiter, per prefix", 3 * n):
        assert sum(each(lambda i: folders(f"top{i % 4}/"), range(12), 1)) == 3 * n
    with run.meter("LIST with delimiter, 4 prefixes over n keys", 30):
        repeat(lambda: folders(""), 30, 1)
    with run.meter("DeleteObjects, versioned, per key", n):
        s3.delete_all("one", keys)
    with run.meter("LIST over n delete markers", 5):
        assert not any(repeat(lambda: s3.keys("one"), 5, 1))
    with run.meter("LIST with delimiter over n delete markers", 5):
        repeat(lambda: folders(""), 5, 1)
