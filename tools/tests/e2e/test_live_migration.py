"""`bucketsctl migrate --live` from a real MinIO: applications use the deployment from the start, and never get a wrong answer."""

import datetime
import hashlib
import itertools
import json
import os
import random
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, run, wait_until
from deployment import Deployment
from errors import refused
from other_stores import run_minio
from programs import program
from test_modest import MIB, Server, mounted
from wire import Wire

FAR = datetime.datetime(2090, 1, 1, tzinfo=datetime.timezone.utc)
ENABLED = {"Status": "Enabled"}


@pytest.fixture
def minio(tmp_path):
    with run_minio(program("minio"), tmp_path) as store:
        yield store


@pytest.fixture
def node():
    with Bucketsd(name="live") as node:
        yield node.format().start()


def client_of(minio, node):
    return node.client(ACCESS_KEY, SECRET_KEY, endpoint=minio.url)


def migrate(node, source, *arguments, status=0):
    keys = node.directory / "source.toml"
    keys.touch(0o600)
    keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
    line = ["migrate", source, "--source-credentials", keys, "--endpoint", node.endpoint, *arguments]
    environment = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
    done = run("bucketsctl", *line, environment=environment, timeout=300)
    assert done.returncode == status, f"{done.stdout}\n{done.stderr}\n{node.log_tail()}"
    return done


def remote(node, minio, bucket):
    """The flags that name a bucket of MinIO as a remote store."""
    secret = node.directory / "secret"
    secret.touch(0o600)
    secret.write_text(SECRET_KEY)
    return ["--remote-endpoint", minio.url, "--bucket", bucket, "--remote-access-key", ACCESS_KEY, "--remote-secret-file", secret]


def jobs(node):
    """By bucket."""
    listed = json.loads(node.control("job", "list", "--json").stdout or "{}").get("batchJobs")
    return {job["task"]["objects"]["bucket"]: job for job in listed or []}


def wait_for_job(node, bucket, condition):
    def found():
        job = jobs(node).get(bucket)
        return job and condition(job) and job

    return wait_until(found, 120, lambda: f"{jobs(node)}\n{node.log_tail()}")


def listed(client, bucket, **more):
    """Keys with their ETags and sizes, and common prefixes."""
    pages = list(client.get_paginator("list_objects_v2").paginate(Bucket=bucket, **more))
    objects = [(one["Key"], one["ETag"], one["Size"]) for page in pages for one in page.get("Contents", [])]
    return objects, [one["Prefix"] for page in pages for one in page.get("CommonPrefixes", [])]


def versions(client, bucket, **more):
    """All versions, and all delete markers."""
    pages = list(client.get_paginator("list_object_versions").paginate(Bucket=bucket, **more))

    def row(one):
        # Only MinIO lists milliseconds.
        return *map(one.get, ("Key", "VersionId", "IsLatest", "ETag", "Size")), one["LastModified"].replace(microsecond=0)

    return [[row(one) for page in pages for one in page.get(kind, [])] for kind in ("Versions", "DeleteMarkers")]


def described(client, bucket, key, **version):
    found = client.get_object(Bucket=bucket, Key=key, **version)
    names = ["ContentType", "CacheControl", "ETag", "LastModified", "VersionId", "ObjectLockMode", "ObjectLockRetainUntilDate"]
    # MinIO capitalizes the names.
    metadata = {name.lower(): value for name, value in found["Metadata"].items()}
    tags = client.get_object_tagging(Bucket=bucket, Key=key, **version)["TagSet"]
    return hashlib.md5(found["Body"].read()).hexdigest(), metadata, tags, {name: found.get(name) for name in names}


def body_of(client, bucket, key):
    """None if there is no such object."""
    try:
        return client.get_object(Bucket=bucket, Key=key)["Body"].read()
    except ClientError as error:
        if error.response["Error"]["Code"] != "NoSuchKey":
            raise
        return None


def upload_in_parts(client, bucket, key):
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = client.create_multipart_upload(**upload)["UploadId"]
    parts = []
    for number, size in enumerate((5_300_000, 10), 1):
        part = client.upload_part(**upload, PartNumber=number, Body=os.urandom(size))
        parts.append({"PartNumber": number, "ETag": part["ETag"]})
    client.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def test_applications_use_the_buckets_from_the_start_and_can_go_back_until_the_end(node, minio):
    theirs, ours = client_of(minio, node), node.client()
    theirs.create_bucket(Bucket="plain")
    theirs.create_bucket(Bucket="kept", ObjectLockEnabledForBucket=True)
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 7}}
    theirs.put_bucket_lifecycle_configuration(Bucket="plain", LifecycleConfiguration={"Rules": [rule]})
    odd = "a b/ü+%&.txt"
    for bucket in ("plain", "kept"):
        more = {"Metadata": {"name": "value"}, "Tagging": "project=x%2Fy", "ContentType": "text/x", "CacheControl": "no-cache"}
        for size in (10, 400_000):
            theirs.put_object(Bucket=bucket, Key=odd, Body=os.urandom(size), **more)
        for key in ("deleted/here", "deleted/there", "replaced", "untouched/a", "untouched/b"):
            theirs.put_object(Bucket=bucket, Key=key, Body=os.urandom(300_000), **more)
        theirs.put_object(Bucket=bucket, Key="empty", Body=b"")
        theirs.delete_object(Bucket=bucket, Key="deleted/there")
    theirs.put_object(Bucket="kept", Key="locked", Body=b"x", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=FAR)
    upload_in_parts(theirs, "plain", "parts")

    assert "would begin the live migration of kept" in migrate(node, minio.url, "--live", "--dry-run").stdout
    assert ours.list_buckets()["Buckets"] == []
    assert "now point the applications" in migrate(node, minio.url, "--live", "--mirror", "--paused").stdout
    assert ours.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"] == [rule]
    # Not all applications were switched yet.
    theirs.put_object(Bucket="plain", Key="late", Body=b"late")
    for bucket in ("plain", "kept"):
        assert listed(ours, bucket) == listed(theirs, bucket)
        assert described(ours, bucket, odd) == described(theirs, bucket, odd)
        assert body_of(ours, bucket, "deleted/there") is None
        ours.delete_object(Bucket=bucket, Key="deleted/here")
        assert body_of(ours, bucket, "deleted/here") is None
        for key in ("new/a", "replaced"):
            ours.put_object(Bucket=bucket, Key=key, Body=b"written here", Metadata={"from": "here"}, Tagging="a=b")
        objects, prefixes = listed(ours, bucket, Delimiter="/", PaginationConfig={"PageSize": 2})
        assert prefixes == ["a b/", "new/", "untouched/"]
        assert [key for key, *_ in objects] == ["empty", *(["late", "parts"] if bucket == "plain" else ["locked"]), "replaced"]
    across_parts = {"Bucket": "plain", "Key": "parts", "Range": "bytes=5299990-5300004"}
    assert ours.get_object(**across_parts)["Body"].read() == theirs.get_object(**across_parts)["Body"].read()
    assert versions(ours, "kept", Prefix="a b/") == versions(theirs, "kept", Prefix="a b/")
    assert {job["state"] for job in jobs(node).values()} == {"paused"}
    assert "its job is paused" in migrate(node, minio.url, "--finish", status=1).stderr
    # That would bring back what was deleted.
    assert "it is in a live migration" in migrate(node, minio.url, status=1).stderr

    node.control("job", "cancel", jobs(node)["plain"]["id"], check=True)
    migrate(node, minio.url, "--live")
    ours.put_object(Bucket="plain", Key="last", Body=b"still mirrored")
    finished = json.loads(migrate(node, minio.url, "--finish", "--json").stdout)
    assert (finished["buckets"], finished["problems"]) == (["kept", "plain"], 0)
    assert {(job["state"], job["failed"], job["done"] == job["expected"]) for job in jobs(node).values()} == {("done", 0, True)}
    assert "migrate plain/" in node.control("job", "list").stdout
    for bucket in ("plain", "kept"):
        assert listed(ours, bucket) == listed(theirs, bucket)
        assert described(ours, bucket, "new/a")[:3] == described(theirs, bucket, "new/a")[:3]
    unchanged = [("plain", key, {}) for key in (odd, "empty", "late", "parts", "untouched/a")]
    of_kept = {prefix: versions(theirs, "kept", Prefix=prefix) for prefix in ("a b/", "deleted/there", "empty", "locked", "untouched/")}
    unchanged += [("kept", key, {"VersionId": version}) for objects, _ in of_kept.values() for key, version, *_ in objects]
    expected = [described(theirs, bucket, key, **version) for bucket, key, version in unchanged]

    ours.delete_object(Bucket="plain", Key="untouched/b")
    assert "nothing is left to do" in migrate(node, minio.url, "--finish").stdout
    assert body_of(theirs, "plain", "untouched/b") is not None
    os.kill(minio.pid, signal.SIGKILL)
    assert [described(ours, bucket, key, **version) for bucket, key, version in unchanged] == expected
    assert {prefix: versions(ours, "kept", Prefix=prefix) for prefix in of_kept} == of_kept
    assert [body_of(ours, "plain", key) for key in ("deleted/here", "untouched/b", "replaced")] == [None, None, b"written here"]
    assert SECRET_KEY not in node.log()


def test_what_would_lose_data_or_show_keys_is_refused(minio, tmp_path):
    audit = tmp_path / "audit.log"
    with Bucketsd(name="live").configure(f'[audit]\nlog = "all"\nfile = "{audit}"\n') as node:
        theirs, ours = client_of(minio, node.format().start()), node.client()
        for client in (theirs, ours):
            client.create_bucket(Bucket="used")
            client.create_bucket(Bucket="new")
        ours.put_object(Bucket="used", Key="own", Body=b"x")
        theirs.put_bucket_versioning(Bucket="used", VersioningConfiguration=ENABLED)
        assert "it has objects here already" in migrate(node, minio.url, "--live", "--bucket", "used", status=1).stderr
        assert "Status" not in ours.get_bucket_versioning(Bucket="used")
        assert "this deployment itself" in migrate(node, node.endpoint, "--live", "--bucket", "new", status=1).stderr
        assert "not in a live migration" in migrate(node, minio.url, "--live", "--finish", "--bucket", "new", status=1).stderr

        def post(path, request, **keys):
            with Wire(node, **keys) as wire:
                answer = wire.request("POST", f"/buckets/admin/v1/{path}", body=json.dumps(request).encode())
            assert b"wrong-secret" not in answer.body
            return answer.status

        assert post("batch-jobs", {"start": {"action": {"migrate": {}}, "objects": {"bucket": "new"}}}) == 400
        keys = {"kind": "accessKey", "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
        begin = {"bucket": "new", "location": {"service": "s3", "endpoint": minio.url, "bucket": "new"}, "keys": keys, "paused": True}
        user = json.loads(node.control("user", "add", "--json", "--policy", "readwrite", check=True).stdout)
        as_user = {"access_key": user["accessKey"], "secret_key": user["secretKey"]}
        assert post("migrations", {"begin": begin}, **as_user) == 403
        assert post("migrations", {"begin": begin | {"keys": "wrong-secret"}}) == 400
        assert post("migrations", {"begin": begin | {"keys": keys | {"secretKey": "wrong-secret"}}}) == 409
        assert post("migrations", {"begin": begin | {"bucket": "used"}}) == 409
        assert post("migrations", {"begin": begin}) == 204
        assert post("migrations", {"begin": begin | {"mirror": True}}) == 409
        assert post("migrations", {"finish": {"bucket": "new"}}) == 409
        for key in ("there", "here"):
            (theirs if key == "there" else ours).put_object(Bucket="new", Key=key, Body=b"x")
        with Wire(node) as wire:
            assert wire.request("DELETE", "/new", headers={"x-minio-force-delete": "true"}).status in (400, 409, 501)
        assert [key for key, *_ in listed(ours, "new")[0]] == ["here", "there"]
        assert "this deployment itself" in migrate(node, node.endpoint, "--live", "--finish", status=1).stderr
        assert post("migrations", {"finish": {"bucket": "new", "ignoreProblems": True}}, **as_user) == 403
        assert post("migrations", {"finish": {"bucket": "new", "ignoreProblems": True}}) == 204
        assert jobs(node)["new"]["state"] == "cancelled"
        wait_until(lambda: '"ignoreProblems":true' in audit.read_text(), tell=audit.read_text)
        logs = node.log() + audit.read_text()
        assert SECRET_KEY not in logs and "wrong-secret" not in logs
        node.kill()
        assert not node.has_on_disks(SECRET_KEY.encode())


@pytest.mark.long
def test_a_job_outlives_its_node_and_its_source_and_gives_up_keys_only_on_request(node):
    with Bucketsd(name="source", arguments=["--sse-c-over-http"]) as source:
        theirs, ours = source.format().start().client(), node.client()
        for bucket in ("photos", "papers"):
            theirs.create_bucket(Bucket=bucket)
            theirs.put_object(Bucket=bucket, Key="good", Body=b"x" * 400_000)
            theirs.put_object(Bucket=bucket, Key="secret", Body=b"x", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        migrate(node, source.endpoint, "--live", "--paused")
        source.kill()
        with refused(503):
            ours.get_object(Bucket="photos", Key="good")
        for job in jobs(node).values():
            node.control("job", "resume", job["id"], check=True)
        assert wait_for_job(node, "photos", lambda job: "why" in job)["state"] == "running"
        assert "; waits: the remote store of photos" in node.control("job", "list").stdout
        node.kill()
        node.start()
        source.start()
        for bucket in ("photos", "papers"):
            job = wait_for_job(node, bucket, lambda job: job["state"] != "running")
            assert (job["state"], job["done"], job["failed"], job["problems"][0]["key"]) == ("failed", 1, 1, "secret")
        assert "photos/secret" in migrate(node, source.endpoint, "--finish", status=1).stderr

        theirs.put_object(Bucket="papers", Key="secret", Body=b"readable")
        migrate(node, source.endpoint, "--live", "--bucket", "papers")
        migrate(node, source.endpoint, "--finish", "--bucket", "papers")
        assert (jobs(node)["papers"]["done"], jobs(node)["papers"]["failed"]) == (2, 0)
        source.kill()
        done = migrate(node, source.endpoint, "--live", "--finish", "--ignore-problems", status=1)
        assert "finished the live migration of photos" in done.stdout and "photos/secret" in done.stderr
        assert [body_of(ours, bucket, "secret") for bucket in ("photos", "papers")] == [None, b"readable"]
        assert body_of(ours, "photos", "good") == b"x" * 400_000


@pytest.mark.long
def test_a_migration_that_does_not_fit_warns_pauses_and_is_finished_on_more_disks(minio):
    with mounted("tmpfs", "size=400m") as small, mounted("tmpfs", "size=2g") as added, Server() as node:
        node.disks = [small]
        theirs, ours = client_of(minio, node.start()), node.client(retries=3)
        theirs.create_bucket(Bucket="films")
        film = os.urandom(8 * MIB)
        bodies = {f"film{number}": film[number:] for number in range(36)}
        for key, body in bodies.items():
            theirs.put_object(Bucket="films", Key=key, Body=body)

        foreseen = migrate(node, minio.url, "--live", "--dry-run", "--json", status=1)
        assert json.loads(foreseen.stdout)["lackingBytes"] > 50 * MIB
        begun = migrate(node, minio.url, "--live")
        assert "the source does not fit" in begun.stderr
        assert "now point the applications" not in begun.stdout and "bucketsctl disk add" in begun.stdout

        def pause():
            return next((line for line in node.info()["attention"] if "paused for lack of space" in line["title"]), None)

        assert "bucketsctl disk add" in wait_until(pause, 90, node.log_tail)["detail"]
        # The applications have switched in spite of the warning.
        ours.create_bucket(Bucket="orders")
        ours.put_object(Bucket="orders", Key="today", Body=film * 3)
        bodies |= {"film0": b"replaced", "film35": film[::-1], "new": film[:MIB], "film1": None}
        for key in ("film0", "film35", "new"):
            ours.put_object(Bucket="films", Key=key, Body=bodies[key])
        ours.delete_object(Bucket="films", Key="film1")
        assert all(body_of(ours, "films", key) == body for key, body in bodies.items())

        node.control("disk", "add", added, "--disks", small, "--wait", check=True)
        again = migrate(node, minio.url, "--live")
        assert "does not fit" not in again.stderr and "now point the applications" in again.stdout
        migrate(node, minio.url, "--live", "--finish")
        assert pause() is None
        for key in [f"film{number}" for number in range(36)]:
            theirs.delete_object(Bucket="films", Key=key)
        node.kill()
        node.start()
        assert all(body_of(ours, "films", key) == body for key, body in bodies.items())
        assert body_of(ours, "orders", "today") == film * 3


@pytest.mark.long
def test_rules_with_transitions_follow_once_their_class_exists(node, minio):
    def add_tier(server):
        server.control("tier", "add", "COLD", *remote(server, minio, "cold"), check=True)

    client_of(minio, node).create_bucket(Bucket="cold")
    with Bucketsd(name="source") as source:
        theirs = source.format().start().client()
        add_tier(source)
        theirs.create_bucket(Bucket="photos")
        rule = {"ID": "down", "Status": "Enabled", "Filter": {"Prefix": "a"}, "Transitions": [{"Days": 30, "StorageClass": "COLD"}]}
        theirs.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
        assert "has not begun, because it lacks settings" in migrate(node, source.endpoint, "--live", status=1).stderr
        assert "bucket photos: lifecycle" in migrate(node, source.endpoint, "--finish", status=1).stderr
        add_tier(node)
        migrate(node, source.endpoint, "--finish")
        assert node.client().get_bucket_lifecycle_configuration(Bucket="photos")["Rules"] == [rule]
        node.control("compare", source.endpoint, "--source-credentials", node.directory / "source.toml", check=True)


@pytest.mark.long
def test_long_listings_long_histories_and_rare_requests(node, minio):
    theirs, ours = client_of(minio, node), node.client()
    for bucket in ("many", "history", "suspended", "plain"):
        theirs.create_bucket(Bucket=bucket)

    def put(bucket, key, size=5):
        return theirs.put_object(Bucket=bucket, Key=key, Body=os.urandom(size)).get("VersionId")

    # These versions get the id `null`.
    put("history", "long")
    put("history", "old")
    for bucket in ("many", "history", "suspended"):
        theirs.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=ENABLED)
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda number: put("many", f"{number % 1100:04}"), range(1300)))
    for number in range(130):
        put("history", "long")
        if number % 50 == 0:
            theirs.delete_object(Bucket="history", Key="long")
    first, second = (put("history", "undone", 300_000) for _ in range(2))
    put("suspended", "key", 300_000)
    theirs.put_bucket_versioning(Bucket="suspended", VersioningConfiguration={"Status": "Suspended"})
    put("suspended", "key", 300_000)
    odd = ["folder/", "folder/a", "folder.txt", "folder-/a", "tab\tand\nline", "100%25", "q?a#b", " space ", "x" * 200]
    for key in odd:
        put("plain", key, 0 if key.endswith("/") else 5)
    for key in ("copied", "tagged", "batch/a", "batch/b"):
        put("plain", key, 300_000)
    put("plain", "large", 70_000_000)
    of_history, of_suspended, of_many = (versions(theirs, bucket) for bucket in ("history", "suspended", "many"))
    copied, large = body_of(theirs, "plain", "copied"), described(theirs, "plain", "large")
    undone = described(theirs, "history", "undone", VersionId=first)

    # Bodies stay at MinIO for now.
    node.control("job", "pause", check=True)
    migrate(node, minio.url, "--live", "--mirror", "--paused")
    for more, size in itertools.product(({}, {"Delimiter": "/"}, {"StartAfter": "folder.txt"}), (1, 2, 3, 4, 1000)):
        # MinIO's own order and its short pages are not those of S3.
        expected = tuple(sorted(part) for part in listed(theirs, "plain", **more))
        assert listed(ours, "plain", **more, PaginationConfig={"PageSize": size}) == expected, (more, size)
    assert listed(ours, "many") == listed(theirs, "many")
    assert versions(ours, "history", PaginationConfig={"PageSize": 40}) == of_history
    assert versions(ours, "suspended") == of_suspended
    ours.copy_object(Bucket="plain", Key="copy", CopySource="plain/copied")
    ours.put_object(Bucket="plain", Key="copied", Body=b"replaced")
    ours.put_object_tagging(Bucket="plain", Key="tagged", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    ours.delete_objects(Bucket="plain", Delete={"Objects": [{"Key": "batch/a"}, {"Key": "batch/b"}]})
    ours.delete_object(Bucket="history", Key="undone", VersionId=second)
    ours.put_object(Bucket="suspended", Key="key", Body=b"replaced")
    upload_in_parts(ours, "plain", "parts")
    with refused(409):
        ours.put_bucket_versioning(Bucket="plain", VersioningConfiguration=ENABLED)
    wait_until(lambda: body_of(theirs, "plain", "copied") == b"replaced")
    assert body_of(ours, "plain", "copy") == copied

    node.control("job", "resume", check=True)
    migrate(node, minio.url, "--live")
    for bucket in ("many", "history", "suspended", "plain"):
        assert wait_for_job(node, bucket, lambda job: job["state"] != "running")["state"] == "done"
    assert jobs(node)["many"]["done"] == 1100
    migrate(node, minio.url, "--finish")
    for bucket in ("history", "suspended", "plain"):
        assert listed(ours, bucket)[0] == sorted(listed(theirs, bucket)[0])
    assert described(ours, "plain", "tagged")[:3] == described(theirs, "plain", "tagged")[:3]
    os.kill(minio.pid, signal.SIGKILL)
    assert versions(ours, "many") == of_many
    assert (described(ours, "plain", "large"), described(ours, "history", "undone")) == (large, undone)
    older = {"Bucket": "suspended", "Key": "key", "VersionId": of_suspended[0][1][1]}
    assert len(ours.get_object(**older)["Body"].read()) == 300_000 and len(versions(ours, "suspended")[0]) == 2


@pytest.mark.long
@pytest.mark.parametrize("is_versioned", [False, True])
def test_keys_that_minio_treats_in_its_own_way(node, minio, is_versioned):
    theirs, ours = client_of(minio, node), node.client()
    theirs.create_bucket(Bucket="odd")
    if is_versioned:
        theirs.put_bucket_versioning(Bucket="odd", VersioningConfiguration=ENABLED)
    model = {key: key.encode() for key in ("folder/a", "folder.txt", "folder-/a", "folder0", "a", "a+b", "z")}
    model |= {"folder/": b"", "only/": b""}
    for key, body in [*model.items()] * 2:
        theirs.put_object(Bucket="odd", Key=key, Body=body)
    migrate(node, minio.url, "--live", "--paused")
    for key in ("a//b", "/z", "back\\slash", "a/below", "folder", "only"):
        assert body_of(ours, "odd", key) is None, key
        ours.put_object(Bucket="odd", Key=key, Body=b"here", IfNoneMatch="*")
        model[key] = b"here"
    for size in (1, 2, 3):
        pages = {"PaginationConfig": {"PageSize": size}}
        assert [key for key, *_ in listed(ours, "odd", **pages)[0]] == sorted(model)
        assert [key for key, _, is_latest, *_ in versions(ours, "odd", **pages)[0] if is_latest] == sorted(model)
    migrate(node, minio.url, "--live")
    migrate(node, minio.url, "--finish")
    os.kill(minio.pid, signal.SIGKILL)
    assert {key: body_of(ours, "odd", key) for key, *_ in listed(ours, "odd")[0]} == model


@pytest.mark.long
def test_a_body_that_never_arrives_is_named_and_can_be_given_up(node, minio):
    theirs, ours = client_of(minio, node), node.client()
    theirs.create_bucket(Bucket="photos")
    theirs.put_object(Bucket="photos", Key="changed", Body=os.urandom(400_000))
    node.control("job", "pause", check=True)
    migrate(node, minio.url, "--live")
    wait_for_job(node, "photos", lambda job: job["workedMs"] > 0)
    theirs.delete_object(Bucket="photos", Key="changed")
    node.control("job", "resume", check=True)
    assert "1 bodies are left" in wait_for_job(node, "photos", lambda job: "why" in job)["why"]
    with pytest.raises((ClientError, BotoCoreError)):
        body_of(ours, "photos", "changed")
    done = migrate(node, minio.url, "--finish", "--ignore-problems", status=1)
    assert "finished the live migration of photos" in done.stdout and "still fetched from the source" in done.stderr
    assert "photos/changed" in done.stderr


@pytest.mark.long
def test_a_job_that_deletes_in_a_gateway_bucket_is_refused(node, minio):
    client_of(minio, node).create_bucket(Bucket="there")
    node.control("gateway", "add", "gate", *remote(node, minio, "there"), check=True)
    assert "of the gateway bucket gate" in node.control("batch", "delete", "gate/a").stderr


def history(client):
    """All versions of the bucket `versioned`, without which ones are the latest."""
    return {(*version[:2], *version[3:]) for kind in versions(client, "versioned") for version in kind}


class Application:
    """Works on a folder of its own, so it knows what each answer has to be."""

    def __init__(self, number, bucket):
        self.bucket, self.folder, self.random = bucket, f"app{number}/", random.Random(number)
        self.keys = [f"{self.folder}{index % 20}/{index}" for index in range(60)]
        self.model = {}
        self.steps = 0

    def new_body(self):
        return self.random.randbytes(self.random.choice([0, 100, 100, 20_000, 150_000, 400_000]))

    def put(self, client, key, body):
        client.put_object(Bucket=self.bucket, Key=key, Body=body)
        self.model[key] = body

    def put_if_absent(self, client, key, body):
        try:
            client.put_object(Bucket=self.bucket, Key=key, Body=body, IfNoneMatch="*")
        except ClientError as error:
            if error.response["Error"]["Code"] != "PreconditionFailed":
                raise
            # An earlier attempt may have written it.
            assert body_of(client, self.bucket, key) == self.model.get(key, body), key
        else:
            assert key not in self.model, key
        self.model.setdefault(key, body)

    def delete(self, client, key, _body=None):
        client.delete_object(Bucket=self.bucket, Key=key)
        self.model.pop(key, None)

    def read(self, client, key, _body=None):
        assert body_of(client, self.bucket, key) == self.model.get(key), key

    def pages(self):
        return {"Prefix": self.folder, "PaginationConfig": {"PageSize": self.random.choice([7, 1000])}}

    def list_keys(self, client, *_):
        expected = [(key, f'"{hashlib.md5(body).hexdigest()}"', len(body)) for key, body in sorted(self.model.items())]
        assert listed(client, self.bucket, **self.pages()) == (expected, [])

    def list_folders(self, client, *_):
        expected = sorted({key.rsplit("/", 1)[0] + "/" for key in self.model})
        assert listed(client, self.bucket, Delimiter="/", **self.pages()) == ([], expected)

    def fill(self, client):
        for key in self.random.choices(self.keys, k=90):
            self.random.choice([self.put] * 5 + [self.delete])(client, key, self.new_body())
        # MinIO also lists a folder that has only deleted objects.
        for key in self.keys[:20]:
            self.put(client, key, self.new_body())

    def work(self, clients, is_stopped):
        while not is_stopped.is_set():
            step = self.random.choice([self.put, self.put_if_absent, self.list_keys, self.list_folders, *[self.delete, self.read] * 3])
            # The last keys are left to the job.
            self.repeat(step, clients, self.random.choice(self.keys[:45]), self.new_body())
            self.steps += 1

    def repeat(self, step, clients, key, body):
        """Until a node answers: the one that is asked may be dead, or wait for a new leader."""

        def is_answered():
            try:
                step(self.random.choice(clients), key, body)
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error.response
                return False
            except BotoCoreError:
                return False
            return True

        wait_until(is_answered, 120, lambda: f"no answer to {step.__name__} of {key}")

    def check(self, client):
        self.repeat(self.list_keys, [client], None, None)
        for key in self.keys:
            self.repeat(self.read, [client], key, None)


@pytest.mark.long
def test_clients_get_no_wrong_answer_while_a_node_is_killed_in_the_middle(minio):
    with Deployment() as deployment, ThreadPoolExecutor(4) as threads:
        nodes = deployment.format().start().nodes
        theirs, clients = client_of(minio, nodes[0]), [node.client() for node in nodes]
        for bucket in ("plain", "versioned"):
            theirs.create_bucket(Bucket=bucket)
        theirs.put_bucket_versioning(Bucket="versioned", VersioningConfiguration=ENABLED)
        applications = [Application(number, bucket) for number, bucket in enumerate(["plain", "versioned"] * 2)]
        list(threads.map(lambda application: application.fill(theirs), applications))
        originals = history(theirs)

        migrate(nodes[0], minio.url, "--live", "--mirror", "--paused")
        is_stopped = threading.Event()
        working = [threads.submit(application.work, clients, is_stopped) for application in applications]

        def let_all_work(steps):
            goals = [application.steps + steps for application in applications]

            def have_worked():
                assert not any(future.done() and future.result() for future in working)
                return all(application.steps >= goal for application, goal in zip(applications, goals, strict=True))

            wait_until(have_worked, 180, nodes[0].log_tail)

        try:
            let_all_work(25)
            # No body is fetched meanwhile, so the jobs cannot end before the node does.
            nodes[0].control("job", "pause", check=True)
            migrate(nodes[0], minio.url, "--live")
            assert wait_for_job(nodes[0], "plain", lambda job: job["workedMs"] > 0)["state"] == "running"
            nodes[0].control("job", "resume", check=True)
            nodes[0].kill()
            let_all_work(40)
            nodes[0].start(60)
            for bucket in ("plain", "versioned"):
                assert wait_for_job(nodes[1], bucket, lambda job: job["state"] != "running")["state"] == "done"
            let_all_work(15)
        finally:
            is_stopped.set()
        for future in working:
            future.result()

        migrate(nodes[1], minio.url, "--finish")
        list(threads.map(lambda application: application.check(theirs), applications))
        os.kill(minio.pid, signal.SIGKILL)
        list(threads.map(lambda application: application.check(clients[0]), applications))
        assert originals <= history(clients[1])
