"""The end of a live migration and of the conversion of a volume: nothing that the source has is missing or damaged."""

import contextlib
import datetime
import json
import os
import socket
import socketserver
import threading

import pytest

from bucketsd import run, wait_until
from other_stores import run_minio
from programs import program
from server_command import Server
from test_live_migration import ENABLED, FAR, body_of, described, migrate, versions, wait_for_job
from test_migrate import minio_admin
from test_migrate_disks import MIB, client_of, mc
from test_minio_volume import minio, node_on, wait_converted

pytestmark = pytest.mark.long

SOON = FAR - datetime.timedelta(days=1000)


@pytest.fixture
def node():
    with Server("data") as node:
        yield node.start()


@pytest.fixture
def url(tmp_path):
    with run_minio(program("minio"), tmp_path) as store:
        yield store.url


def begin(node, url, bucket, *flags):
    migrate(node, url, "--live", *flags)
    wait_for_job(node, bucket, lambda job: job["state"] == "done")


def named(done, bucket):
    """The keys that a command has reported."""
    return {line.split(": ")[1].removeprefix(f"{bucket}/") for line in done.stderr.splitlines() if f": {bucket}/" in line}


def tag(client, bucket, key, value):
    client.put_object_tagging(Bucket=bucket, Key=key, Tagging={"TagSet": [{"Key": "class", "Value": value}]})


@pytest.mark.parametrize("mirror", [[], ["--mirror"]])
@pytest.mark.parametrize("is_versioned", [False, True])
def test_what_only_one_side_has_changed_is_no_problem(node, url, is_versioned, mirror):
    theirs, ours = client_of(url), node.client()
    theirs.create_bucket(Bucket="orders")
    if is_versioned:
        theirs.put_bucket_versioning(Bucket="orders", VersioningConfiguration=ENABLED)
    of_source, of_clients = ["tried", "replaced", "tagged"], ["early", "early-deleted", "written", "deleted", "tagged-here"]
    for key in of_source + of_clients:
        theirs.put_object(Bucket="orders", Key=key, Body=os.urandom(300_000), Tagging="class=public")
    # The bodies stay at MinIO, which then loses two of them in a bucket without versions.
    node.control("job", "pause", check=True)
    migrate(node, url, "--live", "--paused", *mirror)
    assert body_of(ours, "orders", "tried")
    theirs.put_object(Bucket="orders", Key="tried", Body=b"late")
    ours.put_object(Bucket="orders", Key="early", Body=b"here")
    ours.delete_object(Bucket="orders", Key="early-deleted")
    migrate(node, url, "--live")
    wait_for_job(node, "orders", lambda job: job["workedMs"] > 0)
    theirs.put_object(Bucket="orders", Key="replaced", Body=os.urandom(300_000))
    theirs.put_object(Bucket="orders", Key="new", Body=b"late")
    tag(theirs, "orders", "tagged", "private")
    node.control("job", "resume", check=True)
    expected = {key: described(theirs, "orders", key) for key in [*of_source, "new"]}
    ours.put_object(Bucket="orders", Key="written", Body=b"here")
    ours.delete_object(Bucket="orders", Key="deleted")
    tag(ours, "orders", "tagged-here", "top secret/1")

    is_finished = threading.Event()

    def keep_working():
        while not is_finished.wait(0.3):
            ours.put_object(Bucket="orders", Key="busy", Body=os.urandom(8))
            ours.delete_object(Bucket="orders", Key="busy")

    (application := threading.Thread(target=keep_working)).start()
    try:
        done = migrate(node, url, "--live", "--finish")
    finally:
        is_finished.set()
        application.join()
    assert "keys that reached the source late" in done.stdout and "done" in done.stdout
    assert {key: described(ours, "orders", key) for key in expected} == expected
    assert [body_of(ours, "orders", key) for key in of_clients[:4]] == [b"here", None, b"here", None]
    assert described(ours, "orders", "tagged-here")[2] == [{"Key": "class", "Value": "top secret/1"}]


@pytest.mark.parametrize("mirror", [[], ["--mirror"]])
def test_what_both_sides_have_changed_is_named_and_stays(node, url, mirror):
    theirs, ours = client_of(url), node.client()
    theirs.create_bucket(Bucket="orders")
    for key in ("written", "deleted", "gone"):
        theirs.put_object(Bucket="orders", Key=key, Body=b"first")
    begin(node, url, "orders", *mirror)
    ours.put_object(Bucket="orders", Key="written", Body=b"here")
    ours.delete_object(Bucket="orders", Key="deleted")
    if mirror:
        wait_until(lambda: [body_of(theirs, "orders", key) for key in ("written", "deleted")] == [b"here", None])
    for key in ("written", "deleted"):
        theirs.put_object(Bucket="orders", Key=key, Body=b"there")
    theirs.delete_object(Bucket="orders", Key="gone")
    failed = migrate(node, url, "--live", "--finish", status=1)
    assert named(failed, "orders") == {"written", "deleted", "gone"} and "finished" not in failed.stdout
    assert [body_of(ours, "orders", key) for key in ("written", "deleted", "gone")] == [b"here", None, b"first"]

    assert "needs --finish" in migrate(node, url, "--live", "--delete", status=1).stderr
    ours.put_object(Bucket="orders", Key="written", Body=b"there")
    assert named(migrate(node, url, "--live", "--finish", "--delete", status=1), "orders") == {"deleted"}
    assert "finished the live migration" in migrate(node, url, "--live", "--finish", "--ignore-problems", status=1).stdout
    assert [body_of(ours, "orders", key) for key in ("written", "deleted", "gone")] == [b"there", None, None]


def test_late_versions_markers_and_locks_arrive_and_no_lock_is_shortened(node, url):
    theirs, ours = client_of(url), node.client()
    theirs.create_bucket(Bucket="kept", ObjectLockEnabledForBucket=True)
    for key in ("history", "marked", "held", "extended", "shortened"):
        lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": SOON} if key.endswith(("ded", "ned")) else {}
        theirs.put_object(Bucket="kept", Key=key, Body=b"first", **lock)
    begin(node, url, "kept")
    for body in (b"second", b"third"):
        theirs.put_object(Bucket="kept", Key="history", Body=body)
    theirs.delete_object(Bucket="kept", Key="marked")
    theirs.put_object_legal_hold(Bucket="kept", Key="held", LegalHold={"Status": "ON"})
    for key, until in {"extended": FAR, "shortened": SOON - datetime.timedelta(days=1)}.items():
        retention = {"Mode": "GOVERNANCE", "RetainUntilDate": until}
        theirs.put_object_retention(Bucket="kept", Key=key, Retention=retention, BypassGovernanceRetention=True)
    migrate(node, url, "--live", "--finish")
    assert versions(ours, "kept") == versions(theirs, "kept")
    assert ours.head_object(Bucket="kept", Key="held")["ObjectLockLegalHoldStatus"] == "ON"
    assert [ours.head_object(Bucket="kept", Key=key)["ObjectLockRetainUntilDate"] for key in ("extended", "shortened")] == [FAR, SOON]


def test_settings_and_users_that_have_changed_at_the_source_are_named(node, url):
    theirs = client_of(url)
    theirs.create_bucket(Bucket="orders")
    minio_admin(url.removeprefix("http://")).user_add("early", "early-secret")
    begin(node, url, "orders", "--users")
    theirs.put_bucket_tagging(Bucket="orders", Tagging={"TagSet": [{"Key": "team", "Value": "sales"}]})
    assert "differs from the source" in migrate(node, url, "--live", "--finish", status=1).stderr
    migrate(node, url, "--live")
    minio_admin(url.removeprefix("http://")).user_add("late", "late-secret")
    assert "the users differ" in migrate(node, url, "--live", "--finish", status=1).stderr
    said = migrate(node, url, "--live", "--finish", "--users").stdout
    assert "access key late" in said and "finished the live migration" in said


@contextlib.contextmanager
def flipping(url, needles):
    """Passes everything on, but changes one bit the first time that each of `needles` comes by."""

    def forward(source, sink):
        with contextlib.suppress(OSError):
            while block := source.recv(1 << 16):
                for needle in [needle for needle in needles if needle in block]:
                    needles.remove(needle)
                    block = block.replace(needle, bytes([needle[0] ^ 1]) + needle[1:], 1)
                sink.sendall(block)
            sink.shutdown(socket.SHUT_WR)

    class Proxy(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2]))) as behind:
                threading.Thread(target=forward, args=(self.request, behind), daemon=True).start()
                forward(behind, self.request)

    class Listener(socketserver.ThreadingTCPServer):
        daemon_threads, request_queue_size = True, 128

    with Listener(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()


@pytest.mark.parametrize("flags", [[], ["--no-compat"]])
def test_a_body_that_is_damaged_on_its_way_is_fetched_again(node, tmp_path, flags):
    sizes = {"uneven": [6 * MIB, 5 * MIB, 7 * MIB, 64], "many": [5 * MIB + 64 * (number % 3) for number in range(17)], "tiny": [64]}
    with run_minio(program("minio"), tmp_path, flags=flags) as (url, _):
        theirs, bodies, needles = client_of(url), {}, []
        theirs.create_bucket(Bucket="films")
        for key, lengths in sizes.items():
            upload = {"Bucket": "films", "Key": key}
            upload["UploadId"] = theirs.create_multipart_upload(**upload)["UploadId"]
            parts = [os.urandom(length) for length in lengths]
            # The needle is repeated, because it is not found where it spans two blocks.
            needles.append(os.urandom(8))
            parts[-1] = needles[-1] * 8 + parts[-1][64:]
            etags = [theirs.upload_part(**upload, PartNumber=number, Body=part)["ETag"] for number, part in enumerate(parts, 1)]
            listed = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(etags, 1)]
            theirs.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
            bodies[key] = b"".join(parts)
        with flipping(url, needles) as front:
            migrate(node, front, "--live")
            migrate(node, front, "--live", "--finish")
    ours = node.client()
    assert not needles and all(body_of(ours, "films", key) == body for key, body in bodies.items())
    for key, lengths in sizes.items():
        assert [ours.head_object(Bucket="films", Key=key, PartNumber=at + 1)["ContentLength"] for at in range(len(lengths))] == lengths


def test_a_converted_volume_is_compared(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="docs")
        for key in ("same", "replaced", "deleted", "tagged"):
            theirs.put_object(Bucket="docs", Key=key, Body=os.urandom(300_000), Tagging="class=public")

    def differences(status):
        done = run("bucketsctl", "compare", "--from-disks", *node.folders, "--json", environment=node.environment())
        assert done.returncode == status, done
        return {one["name"].split(", version")[0] for one in json.loads(done.stdout)["differences"]}

    with node_on(tmp_path) as node:
        wait_converted(node.start())
        ours = node.client()
        ours.put_object(Bucket="docs", Key="replaced", Body=b"here")
        ours.delete_object(Bucket="docs", Key="deleted")
        tag(ours, "docs", "tagged", "private")
        assert differences(0) == set()
        # Without receipts, nothing shows that these keys were ever converted.
        (tmp_path / "d1/.buckets.sys/minio-receipts-docs").unlink()
        assert differences(3) == {"docs/replaced", "docs/deleted", "docs/tagged"}


def test_freeing_a_volume_ends_with_the_comparison_of_settings_and_users(tmp_path):
    with minio(tmp_path) as theirs:
        for bucket in ("docs", "changed", "removed"):
            theirs.create_bucket(Bucket=bucket)
            theirs.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": "sales"}]})
        theirs.put_object(Bucket="docs", Key="a", Body=b"a")
        minio_admin(theirs.meta.endpoint_url.removeprefix("http://")).user_add("leaver", "leaver-secret")
        mc(theirs.meta.endpoint_url, tmp_path, "ilm rule add m/docs --expire-days 3 --expire-all-object-versions")
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        ours = node.client()
        ours.delete_bucket_tagging(Bucket="changed")
        ours.delete_bucket(Bucket="removed")
        node.control("key", "remove", "leaver", check=True)
        done = run("bucketsctl", "volume", "free", *node.folders, "--yes", environment=node.environment())
        assert done.returncode == 1 and "removed 1 keys" in done.stdout and "done" not in done.stdout, done
        assert "1 settings or users differ" in done.stdout and "ExpiredObjectAllVersions" in done.stderr, done
