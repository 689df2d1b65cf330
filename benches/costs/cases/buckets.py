"""Requests, monitoring and idle time on a node with many buckets."""

import time

from ..run import Run
from ..work import SMALL, each, repeat


def buckets(run: Run, n: int) -> None:
    store = run.start(MINIO_PROMETHEUS_AUTH_TYPE="public")
    s3 = store.s3
    with run.meter("CreateBucket, n buckets", n):
        each(lambda i: s3.create_bucket(f"bucket-{i}"), range(n))
    with run.meter("ListBuckets, per bucket", 10 * n):
        repeat(lambda: s3.get("/"), 10, 1)
    with run.meter("PutBucketTagging among n buckets", 50):
        each(lambda i: s3.put_tags(f"/bucket-{i}", {"k": "v"}), range(50))
    each(lambda i: s3.put(f"/bucket-{i}/key", SMALL), range(n))
    with run.meter("mc admin info with n buckets", 3):
        repeat(lambda: store.mc("admin", "info", "a"), 3, 1)
    with run.meter("Prometheus scrape of the cluster with n buckets", 3):
        repeat(lambda: s3.get("/minio/v2/metrics/cluster", signing="none"), 3, 1)
    with run.meter("admin accountinfo with n buckets", 3):
        repeat(lambda: s3.get("/minio/admin/v3/accountinfo", signing="body"), 3, 1)
    with run.meter("an idle second with n buckets", 5):
        time.sleep(5)
    each(lambda i: s3.call("DELETE", f"/bucket-{i}/key"), range(50))
    with run.meter("DeleteBucket among n buckets", 50):
        each(lambda i: s3.call("DELETE", f"/bucket-{i}"), range(50))
