"""PUTs that are copied to a second server. The CPU time of both servers counts."""

import time

from ..run import Run
from ..s3 import Client
from ..work import MIB, each, fill, numbered_keys, random_bytes, wait_for


def replicate(run: Run, n: int, name: str, source: Client, target: Client) -> None:
    body = random_bytes(8 * MIB)
    large = max(1, n // 50)

    def wait_for_copies(prefix: str, count: int) -> None:
        # Listings cost CPU time, so the first one is sent when the copies have probably arrived.
        time.sleep(1)
        run.settle()
        wait_for("the copies", lambda: len(target.keys("one", prefix)) == count, 3)

    with run.meter(f"PUT of 1 KiB with {name}, both servers", n):
        fill(source, numbered_keys(n))
        wait_for_copies("d", n)
    with run.meter(f"PUT of 8 MiB with {name}, both servers, per MiB", 8 * large):
        each(lambda i: source.put(f"/one/large{i}", body), range(large), 1)
        wait_for_copies("large", large)


def replication(run: Run, n: int) -> None:
    source = run.start_with_bucket(versioned=True)
    target = run.start_with_bucket(versioned=True)
    # By default, mc also replicates permanent deletions, which Buckets allows only on request.
    source.mc("replicate", "add", "a/one", "--remote-bucket", "b/one", "--replicate", "delete-marker,existing-objects", other=target)
    replicate(run, n, "bucket replication", source.s3, target.s3)


def sites(run: Run, n: int) -> None:
    first = run.start()
    second = run.start()
    first.mc("admin", "replicate", "add", "a", "b", other=second)
    first.s3.create_bucket("one")
    wait_for("the bucket at the second site", lambda: b">one<" in second.s3.get("/"), 0.3)
    replicate(run, n, "a second site", first.s3, second.s3)
