"""`bucketsd server` on the folders of a real MinIO: it shows what MinIO showed, converts it, and frees only what it has."""

import contextlib
import hashlib
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from bucketsd import ACCESS_KEY, BINARIES, SECRET_KEY, clean_environment, run, wait_until
from errors import refused
from other_stores import run_minio
from programs import program
from server_command import Server
from test_migrate_disks import MIB, SETTINGS, SSE_S3, STATIC_KEY, client_of, mc, rot, write_bodies, write_history, write_settings
from test_modest import mounted
from wire import Wire

ONE, FOUR = "d1", "d{1...4}"
LEFT, WAITS = "buckets_minio_volume_buckets_left", "buckets_minio_volume_waits_for_space"
FIELDS = ["ETag", "LastModified", "ContentType", "CacheControl", "ExpiresString", "ServerSideEncryption", "SSEKMSKeyId"]
FIELDS += ["ObjectLockMode", "ObjectLockRetainUntilDate", "ObjectLockLegalHoldStatus"]


def stop_minio(pid):
    """After a kill, the node would first watch the drives."""
    os.kill(pid, signal.SIGTERM)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


@contextlib.contextmanager
def minio(directory, pattern=ONE, **settings):
    with run_minio(program("minio"), directory, pattern, **settings) as (url, pid):
        yield client_of(url)
        stop_minio(pid)


def node_on(directory, pattern=ONE, **variables):
    node = Server(str(directory / pattern), BUCKETS_MINIO_VOLUME="on", **variables)
    node.access_key, node.secret_key = ACCESS_KEY, SECRET_KEY
    return node


def volume(node, command, *arguments, status=0):
    done = run("bucketsctl", "volume", command, *node.folders, "--yes", *arguments, environment=node.environment(), timeout=600)
    assert status in (None, done.returncode), (done.stdout, done.stderr, node.log_tail())
    return done


def attention(node):
    return "\n".join(f"{one['title']}: {one['detail']}" for one in json.loads(node.beside("info", "--json", check=False))["attention"])


def wait_converted(node, left=0):
    wait_until(lambda: node.metric(LEFT) == left, 120, lambda: (attention(node), node.log_tail()))


def minio_files(directory):
    """What shows whether any file or folder of MinIO was changed."""
    tops = [top for top in directory.glob("d?/*") if not top.name.startswith(".buckets")]
    return {path: (path.lstat().st_size, path.lstat().st_mtime_ns) for top in tops for path in [top, *top.rglob("*")]}


def keys_on_drives(directory):
    return {"/".join(path.parent.relative_to(directory).parts[1:]) for path in directory.glob("d?/[!.]*/**/xl.meta*")}


def body(client, bucket, key, **more):
    return client.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def shown(client, bucket):
    """All that a client sees of each version."""
    seen = {}
    for page in client.get_paginator("list_object_versions").paginate(Bucket=bucket):
        for one in page.get("DeleteMarkers", []) + page.get("Versions", []):
            second = one["LastModified"].replace(microsecond=0)
            facts = seen[one["Key"], one["VersionId"]] = {"listed": (second, one["IsLatest"], one.get("Size"))}
            if "Size" in one:
                version = {"Bucket": bucket, "Key": one["Key"], "VersionId": one["VersionId"]}
                found = client.get_object(**version)
                facts |= {name: found.get(name) for name in FIELDS} | {"body": hashlib.md5(found["Body"].read()).hexdigest()}
                facts["metadata"] = {name.lower(): value for name, value in found["Metadata"].items()}
                facts["tags"] = found.get("TagCount") and sorted(map(str, client.get_object_tagging(**version)["TagSet"]))
    return seen


def listed(client, bucket, size=1000, **more):
    pages = client.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": size}, **more)
    entries = (page.get("Contents", []) + page.get("CommonPrefixes", []) for page in pages)
    return [name for page in entries for name in sorted(one.get("Key") or one["Prefix"] for one in page)]


def ranges(client):
    keys = ("folder/large", "folder.txt", "parts", "sealed/parts.txt", "sealed/large")
    wanted = itertools.product(keys, ("-70001", f"{MIB + 65_537}-{2 * MIB}", f"{MIB}-{MIB}", "65535-65536"))
    return {(key, part): hashlib.md5(body(client, "bodies", key, Range=f"bytes={part}")).digest() for key, part in wanted}


@pytest.fixture(scope="module", params=[ONE, pytest.param(FOUR, marks=pytest.mark.long)], ids=["one", "four"])
def written(request, tmp_path_factory):
    """Objects of all kinds, settings and users, and what MinIO showed."""
    directory = tmp_path_factory.mktemp("minio")
    with minio(directory, request.param, **SETTINGS | {"MINIO_STORAGE_CLASS_STANDARD": ""}) as client:
        write_bodies(client)
        client.put_object(Bucket="bodies", Key="sealed/large", Body=os.urandom(2 * MIB + 9), **SSE_S3)
        write_history(client, directory)
        client.create_bucket(Bucket="nested")
        write_settings(client.meta.endpoint_url, client, directory)
        buckets = {bucket: shown(client, bucket) for bucket in ("bodies", "history", "nested", "plain")}
        return SimpleNamespace(directory=directory, pattern=request.param, buckets=buckets, ranges=ranges(client))


@pytest.fixture
def node(written, tmp_path):
    """Is not started yet, and has a copy of these drives."""
    for drive in written.directory.glob("d?"):
        shutil.copytree(drive, tmp_path / drive.name)
    with node_on(tmp_path, written.pattern, MINIO_KMS_SECRET_KEY=STATIC_KEY) as node:
        yield node


def check_everything(node, written):
    ours = node.client(retries=3)
    assert ranges(ours) == written.ranges
    assert [bucket["Name"] for bucket in ours.list_buckets()["Buckets"]] == list(written.buckets)
    for bucket, expected in written.buckets.items():
        found = shown(ours, bucket)
        assert found.keys() == expected.keys()
        for version, facts in expected.items():
            assert found[version] == facts, version
    assert ours.get_bucket_lifecycle_configuration(Bucket="history")["Rules"] and ours.get_bucket_encryption(Bucket="nested")
    assert (node.ask("/bodies/small")[0], node.ask("/plain/tagged")[0]) == (200, 403)
    for name in ("alice", "limited", "of-root"):
        assert body(node.client(name, f"{name}-secret"), "plain", "tagged") == b"old"
    with refused(403):
        body(node.client("limited", "limited-secret"), "plain", "replaced")


def test_everything_is_served_before_and_after_it_is_freed(node, written, tmp_path):
    before = minio_files(tmp_path)
    node.variables["BUCKETS_MINIO_VOLUME"] = ""
    assert "BUCKETS_MINIO_VOLUME=on" in node.refusal() and not list(tmp_path.glob("d?/.buckets*"))
    node.variables["BUCKETS_MINIO_VOLUME"] = "on"
    node.start().beside("job", "pause")
    check_everything(node, written)
    assert minio_files(tmp_path) == before and "bucketsctl volume free" in attention(node)
    copied = run("bucketsctl", "migrate", "--from-disks", *node.folders, "--free-source", "--yes", environment=node.environment())
    assert copied.returncode == 1 and "in place" in copied.stderr
    deployment = json.loads((tmp_path / "d1/.minio.sys/format.json").read_text())["id"]
    assert node.info()["migrations"]["plain"]["source"]["deployment"] == deployment

    # The bodies that the pause holds up can be read back, but only from MinIO's files. If they were freed, the last check would fail.
    early = volume(node, "free", status=None)
    assert ("not converted yet" in early.stdout) == bool(early.returncode) == bool(keys_on_drives(tmp_path))
    node.beside("job", "resume")
    volume(node, "free")
    assert not list(tmp_path.glob("d?/[!.]*/*"))
    check_everything(node, written)
    assert "-secret" not in node.log() and STATIC_KEY[7:] not in node.log()


@pytest.mark.long
def test_a_first_start_that_is_killed_is_repeated_but_a_complete_one_is_not(node, written, tmp_path):
    before = minio_files(tmp_path)
    moments = [("initializing the data folders", pause) for pause in (0, 0.02)]
    for line, pause in moments + [("importing MinIO's buckets", pause) for pause in (0, 0.01, 0.03, 0.06, 0.1, 0.2)]:
        count = node.log().count(line) if node.process else 0
        node.spawn()
        while node.log().count(line) == count and "volume is imported" not in node.log():
            node.check_alive()
            time.sleep(0.002)
        time.sleep(pause)
        node.kill()
    node.spawn()
    answer = None
    while not answer:
        node.check_alive()
        with contextlib.suppress(BotoCoreError):
            answer = body(node.client("limited", "limited-secret", retries=2), "plain", "tagged")
    check_everything(node, written)

    wait_converted(node)
    ours = node.client(retries=3)
    for key in ("replaced", "tagged"):
        ours.delete_object(Bucket="plain", Key=key)
    ours.delete_bucket(Bucket="plain")
    ours.delete_bucket_policy(Bucket="bodies")
    mc(node.endpoint, tmp_path, "admin user remove m alice")
    node.kill()
    node.start()
    assert [bucket["Name"] for bucket in ours.list_buckets()["Buckets"]] == ["bodies", "history", "nested"]
    assert node.ask("/bodies/small")[0] == 403 and minio_files(tmp_path) == before
    with refused(403):
        body(node.client("alice", "alice-secret"), "bodies", "small")

    volume(node, "free")
    assert node.terminate() == 0 and not keys_on_drives(tmp_path)
    for folder in tmp_path.glob("d?/.minio.sys"):
        shutil.rmtree(folder)
    # Only the notes about imported policies still name MinIO.
    remaining = attention(node.start()).replace("gave at MinIO:", "").replace("differs from MinIO:", "")
    assert "MinIO" not in remaining and shown(ours, "bodies") == written.buckets["bodies"]


@pytest.mark.long
def test_minio_starts_again_with_its_old_state_and_then_the_node_refuses(node, written, tmp_path):
    ours = node.start().client(retries=3)
    ours.put_object(Bucket="plain", Key="ours", Body=b"ours")
    ours.delete_object(Bucket="plain", Key="tagged")
    wait_converted(node)
    assert node.terminate() == 0
    with minio(tmp_path, written.pattern, MINIO_KMS_SECRET_KEY=STATIC_KEY) as theirs:
        assert {bucket["Name"]: shown(theirs, bucket["Name"]) for bucket in theirs.list_buckets()["Buckets"]} == written.buckets
        theirs.put_object(Bucket="plain", Key="theirs", Body=b"theirs")
    assert "MinIO has written to" in node.refusal()
    volume(node, "accept")
    del node.variables["BUCKETS_MINIO_VOLUME"]
    node.start()
    assert listed(ours, "plain") == ["ours", "replaced"]
    assert "plain/theirs: not freed" in volume(node, "free", status=1).stderr and keys_on_drives(tmp_path) == {"plain/theirs"}


@pytest.mark.long
def test_a_forgotten_static_key_is_reported_and_can_be_given_later(node, written, tmp_path):
    del node.variables["MINIO_KMS_SECRET_KEY"]
    node.variables["BUCKETS_MINIO_LEAVE_OUT"] = "settings"
    with refused(501):
        body(node.start().client(), "bodies", "sealed/kms")
    wait_until(lambda: "cannot read some keys" in attention(node))
    assert "users were not imported" in attention(node)
    node.variables["MINIO_KMS_SECRET_KEY"] = STATIC_KEY
    volume(node, "free", status=1)
    assert "bodies/sealed/kms" in keys_on_drives(tmp_path) and node.terminate() == 0
    check_everything(node.start(), written)
    node.beside("job", "resume", attention(node).split("job resume ")[1].split(";")[0])
    wait_converted(node)


@pytest.mark.long
def test_wrong_folders_and_a_running_minio_are_refused(tmp_path):
    with node_on(tmp_path, FOUR) as node, node_on(tmp_path, "d{1...2}") as half, node_on(tmp_path, "other") as other:
        with minio(tmp_path, FOUR) as theirs:
            theirs.create_bucket(Bucket="kept")
            assert "only 2 of MinIO's 4 drives" in half.refusal() and not list(tmp_path.glob("d?/.buckets*"))
            assert "MinIO is running" in node.refusal()
            theirs.put_object(Bucket="kept", Key="late", Body=bytes(MIB))
        # It keeps the bucket in its conversion.
        (tmp_path / "d2/kept/link").symlink_to(tmp_path / "other")
        node.start().beside("job", "pause")
        other.start()
        assert "no node serves" in volume(other, "free", status=1).stderr
        assert "belongs to deployment" in volume(node, "free", "--endpoint", other.endpoint, status=1).stderr
        for gone in ("d1/.minio.sys", "d1/kept"):
            shutil.rmtree(tmp_path / gone)
        assert body(node.client(), "kept", "late") == bytes(MIB)
        with minio(tmp_path, FOUR), refused(503):
            listed(node.client(), "kept")


@pytest.mark.long
def test_what_cannot_be_read_is_reported_and_stays(tmp_path):
    (tmp_path / "tier").mkdir()
    with minio(tmp_path / "tier") as tier, minio(tmp_path) as theirs:
        tier.create_bucket(Bucket="cold")
        theirs.create_bucket(Bucket="mixed", ObjectLockEnabledForBucket=True)
        keys = f"--access-key {ACCESS_KEY} --secret-key {SECRET_KEY}"
        add_tier = f"ilm tier add minio m COLD --endpoint {tier.meta.endpoint_url} {keys} --bucket cold"
        mc(theirs.meta.endpoint_url, tmp_path, add_tier, "ilm rule add --tags cold=yes --transition-days 0 --transition-tier COLD m/mixed")
        old = {key: theirs.put_object(Bucket="mixed", Key=key, Body=b"old", Tagging="cold=yes")["VersionId"] for key in ("cold", "both")}
        wait_until(lambda: all(theirs.head_object(Bucket="mixed", Key=key).get("StorageClass") == "COLD" for key in old))
        new = {key: theirs.put_object(Bucket="mixed", Key=key, Body=bytes(MIB))["VersionId"] for key in ("both", "good", "meta", "shard")}
    rot(tmp_path / "d1/mixed/meta/xl.meta", 40)
    rot(next(tmp_path.glob("d1/mixed/shard/*/part.1")), 100)
    with node_on(tmp_path) as node:
        ours = node.start().client()
        wait_until(lambda: "cannot read some keys" in attention(node))
        assert "bucket mixed: lifecycle" in attention(node)
        assert listed(ours, "mixed") == ["both", "cold", "good", "meta", "shard"] and body(ours, "mixed", "both") == bytes(MIB)
        assert len(ours.list_object_versions(Bucket="mixed")["Versions"]) == 6
        for status, key, more in [(501, "cold", {}), (501, "meta", {}), (503, "shard", {}), (503, "both", {"VersionId": old["both"]})]:
            with refused(status):
                body(ours, "mixed", key, **more)
        messages = volume(node, "free", status=1).stderr
        unreadable = {f"mixed/{key}" for key in ("both", "cold", "meta", "shard")}
        assert keys_on_drives(tmp_path) == unreadable and all(f"{key}: not freed" in messages for key in unreadable)
        ours.delete_object(Bucket="mixed", Key="shard", VersionId=new["shard"])
        volume(node, "abandon", "--bucket", "mixed")
        assert listed(ours, "mixed") == ["both", "good"] and node.metric(LEFT) == 0
        assert "abandoned" in volume(node, "free", status=1).stderr and keys_on_drives(tmp_path) == unreadable


@pytest.mark.long
def test_listings_and_odd_keys_before_anything_is_converted(tmp_path):
    keys = ["a", "a-", "a.b/c", "a/", "a/b", "a/b/", "a/b/c", "a/c-d", "a0", "b/c/d/e", "c/", "ü/ü"]
    with mounted("tmpfs", "size=1g") as place:
        with minio(place) as theirs:
            theirs.create_bucket(Bucket="names")
            for key in keys:
                # Empty objects need no space, so only the last one holds up the conversion.
                theirs.put_object(Bucket="names", Key=key, Body=os.urandom(200 * MIB if key == keys[-1] else 0))
        for key in (many := [f"many/{number}" for number in range(1100)]):
            shutil.copytree(place / "d1/names/a0", place / "d1/names" / key)
        with node_on(place) as node:
            # Otherwise odd keys would not reach the drives.
            node.arguments = ["--config", tmp_path / "node.toml"]
            node.arguments[1].write_text('compatibility = "aws"')
            ours = node.start().client()
            with open(place / "filler", "wb") as filler:
                os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(place).free - 200 * MIB)
            prefixes, starts = ("", "a", "a/", "a/b", "c/", "many/10", "x/"), ("", "a", "a/b", "b/c/d", "many/1050")
            for prefix, delimiter, after in itertools.product(prefixes, ("", "/", "-"), starts):
                rests = [key.removeprefix(prefix) for key in keys + many if key.startswith(prefix)]
                expected = sorted({prefix + ("".join(rest.partition(delimiter)[:2]) if delimiter else rest) for rest in rests})
                found = listed(ours, "names", 1 + len(expected) // 8, Prefix=prefix, Delimiter=delimiter, StartAfter=after)
                assert found == [name for name in expected if name > after], (prefix, delimiter, after)
            for key in ("../.minio.sys/config/config.json", "a//b", "/a", "a/./b", "c__XLDIR__", "a/xl.meta", "x" * 300):
                with refused(404):
                    body(ours, "names", key)
                assert listed(ours, "names", Prefix=key) == []
            assert node.metric(LEFT) == 1


@pytest.mark.long
def test_null_versions_odd_metadata_and_a_policy_that_denies_are_converted_and_freed(tmp_path):
    (tmp_path / "file").write_text("text")
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="odd")
        for status in ("Enabled", "Suspended", "Enabled", "Suspended"):
            theirs.put_object(Bucket="odd", Key="versions", Body=os.urandom(300_000), StorageClass="REDUCED_REDUNDANCY")
            theirs.put_object(Bucket="odd", Key="deleted", ContentEncoding="gzip", Metadata={"empty": "", "word": "=?UTF-8?B?w7w=?="})
            theirs.put_bucket_versioning(Bucket="odd", VersioningConfiguration={"Status": status})
        theirs.delete_object(Bucket="odd", Key="deleted")
        mc(theirs.meta.endpoint_url, tmp_path, "cp --attr name=Grüße;Content-Disposition=größe file m/odd/umlauts")
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::odd", "arn:aws:s3:::odd/*"]}
        theirs.put_bucket_policy(Bucket="odd", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        expected = shown(theirs, "odd")
    with node_on(tmp_path) as node:
        volume(node.start(), "free")
        assert shown(node.client(retries=3), "odd") == expected and not keys_on_drives(tmp_path)


@pytest.mark.long
def test_more_buckets_than_jobs_are_converted(tmp_path):
    names = [f"bucket-{number}" for number in range(110)]
    with minio(tmp_path) as theirs:
        for name in names:
            theirs.create_bucket(Bucket=name)
            theirs.put_object(Bucket=name, Key="name", Body=name.encode())
    with node_on(tmp_path) as node:
        wait_converted(node.start(120))
        ours = node.client()
        assert [body(ours, name, "name").decode() for name in names] == names


class Model:
    """One client with its own keys. Each has a list of (version ID, MD5 or None for a delete marker), the newest last."""

    def __init__(self, bucket, number):
        self.bucket, self.prefix, self.chance = bucket, f"client-{number}/", random.Random(f"{bucket}{number}")
        self.keys = {f"{self.prefix}{key % 5}/{key}.": [] for key in range(60)}
        # The key of a write that was not answered, and its versions if that has happened.
        self.unanswered = None
        self.steps = 0

    def write(self, client, key):
        versions, name = self.keys[key], {"Bucket": self.bucket, "Key": key}
        kept = versions if self.bucket == "versioned" else []
        kind = self.chance.choice(["put", "put", "put", "delete", "remove", "copy"])
        source = self.chance.choice(list(self.keys))
        if kind == "remove" and kept:
            gone = self.chance.choice(versions)
            after, send, more = [one for one in versions if one != gone], client.delete_object, {"VersionId": gone[0]}
        elif kind == "delete" and self.current(key):
            after, send, more = kept and [*kept, (None, None)], client.delete_object, {}
        elif kind == "copy" and source != key and self.current(source):
            after, send, more = [*kept, (None, self.current(source))], client.copy_object, {"CopySource": f"{self.bucket}/{source}"}
        else:
            content = self.chance.randbytes(self.chance.choice((0, 10, 9000, 300_000, MIB + 1)))
            after, send, more = [*kept, (None, hashlib.md5(content).hexdigest())], client.put_object, {"Body": content}
        self.unanswered = key, after
        answer = send(**name, **more)
        self.keys[key] = [(version or answer.get("VersionId", "null"), digest) for version, digest in after]
        self.unanswered = None

    def current(self, key):
        return self.keys[key][-1][1] if self.keys[key] else None

    def check(self, client, key):
        page = client.list_object_versions(Bucket=self.bucket, Prefix=key)
        found = {one["VersionId"]: None for one in page.get("DeleteMarkers", [])}
        for version in (one["VersionId"] for one in page.get("Versions", [])):
            found[version] = hashlib.md5(body(client, self.bucket, key, VersionId=version)).hexdigest()
        if self.unanswered and found != dict(self.keys[key]):
            new = min(found.keys() - dict(self.keys[key]), default="null")
            self.keys[key] = [(version or new, digest) for version, digest in self.unanswered[1]]
        self.unanswered = None
        assert found == dict(self.keys[key]), key

    def step(self, client):
        key, kind = self.chance.choice(list(self.keys)), self.chance.randrange(4)
        if self.unanswered:
            self.check(client, self.unanswered[0])
        elif kind == 0:
            self.write(client, key)
        elif kind == 1:
            self.check(client, key)
        elif kind == 2:
            assert listed(client, self.bucket, 25, Prefix=self.prefix) == sorted(filter(self.current, self.keys))
        else:
            try:
                assert hashlib.md5(body(client, self.bucket, key)).hexdigest() == self.current(key), key
            except client.exceptions.NoSuchKey:
                assert not self.current(key), key
        self.steps += 1

    def work(self, client, stop):
        while not stop.is_set():
            try:
                self.step(client)
            except (BotoCoreError, ClientError) as error:
                if isinstance(error, ClientError) and error.response["ResponseMetadata"]["HTTPStatusCode"] != 503:
                    raise
                time.sleep(0.1)


@pytest.mark.long
@pytest.mark.parametrize("pattern", [ONE, FOUR], ids=["one", "four"])
def test_clients_see_what_a_model_says_through_kills_of_the_node_and_of_the_freeing(tmp_path, pattern):
    models = [Model(bucket, number) for bucket in ("plain", "versioned") for number in range(2)]
    with minio(tmp_path, pattern) as theirs:
        theirs.create_bucket(Bucket="plain")
        theirs.create_bucket(Bucket="versioned", ObjectLockEnabledForBucket=True)
        for model in models:
            # The first key has more versions than one batch takes.
            for key in model.chance.choices(list(model.keys), k=120) + [min(model.keys)] * 30:
                model.write(theirs, key)
    before, stop = minio_files(tmp_path), threading.Event()
    with node_on(tmp_path, pattern) as node, ThreadPoolExecutor(len(models)) as pool, contextlib.ExitStack() as stack:
        node.command = lambda: ["server", "--cores", "2", *node.folders]
        stack.callback(stop.set)
        clients = [pool.submit(model.work, node.client(), stop) for model in models]
        for seconds in (0.3, 0.9, 1.2, 1.5):
            node.start()
            time.sleep(seconds)
            assert node.metric(LEFT) == 2
            node.kill()
        assert minio_files(tmp_path) == before
        for seconds in (0.3, 0.6, 1.2, 2):
            node.start()
            command = [BINARIES / "bucketsctl", "volume", "free", *node.folders, "--yes"]
            with subprocess.Popen(command, env=clean_environment() | node.environment()) as freeing:
                time.sleep(seconds)
                node.kill()
                freeing.kill()
        volume(node.start(), "free")
        wait_converted(node)
        stop.set()
        assert [client.result() for client in clients] and not keys_on_drives(tmp_path)
        ours = node.client()
        for model in models:
            model.step(ours)
            assert model.steps > 20
            for key in model.keys:
                model.check(ours, key)
        node.beside("verify")


@pytest.mark.long
@pytest.mark.seconds(900)
@pytest.mark.parametrize(("pattern", "size"), [(ONE, "2g"), (FOUR, "3g")], ids=["one", "four"])
def test_a_volume_that_is_four_fifths_full_is_converted_while_clients_write(pattern, size):
    block, keys = os.urandom(8 * MIB), []
    with mounted("tmpfs", f"size={size}") as place:

        def put(client, key):
            client.put_object(Bucket="full", Key=key, Body=key.encode() + block)
            keys.append(key)

        with minio(place, pattern) as theirs:
            theirs.create_bucket(Bucket="full")
            while (usage := shutil.disk_usage(place)).used < usage.total * 4 / 5:
                put(theirs, f"old-{len(keys)}")
        before = minio_files(place)
        with node_on(place, pattern) as node:
            ours = node.start().client()
            wait_until(lambda: node.metric(WAITS) == 1, 120, lambda: attention(node))
            assert "paused for lack of space" in attention(node) and f"bucketsctl volume free '{place}/d1'" in attention(node)
            for number in range(2):
                put(ours, f"new-{number}")
            assert minio_files(place) == before
            with ThreadPoolExecutor(1) as pool:
                freeing = pool.submit(volume, node, "free")
                while not freeing.done():
                    ours.put_object(Bucket="full", Key="busy", Body=block[:200_000])
                    time.sleep(0.5)
                freeing.result()
            wait_converted(node)
            assert not keys_on_drives(place) and node.metric(WAITS) == 0
            assert all(body(ours, "full", key) == key.encode() + block for key in keys)


@pytest.mark.long
def test_files_that_arrive_after_the_conversion_are_not_taken_for_deleted(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="restored")
        for key in ("deleted", "early", "late"):
            theirs.put_object(Bucket="restored", Key=key, Body=b"body")
    (tmp_path / "d1/restored/late").rename(tmp_path / "backup")
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        node.client().delete_object(Bucket="restored", Key="deleted")
        shutil.copytree(tmp_path / "backup", tmp_path / "d1/restored/late")
        assert "restored/late: not freed" in volume(node, "free", status=1).stderr
        assert keys_on_drives(tmp_path) == {"restored/late"}


@pytest.mark.long
def test_files_that_are_moved_in_are_not_taken_for_deleted_by_any_run(tmp_path):
    folder, moved = tmp_path / "d1/restored", ["key", "tree", "old/key", "later"]
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="restored")
        for key in ("deleted", "old/kept", "other/deleted", "key", "tree/deep/key", "old/key", "later"):
            theirs.put_object(Bucket="restored", Key=key, Body=b"body")
    for number, name in enumerate(moved):
        (folder / name).rename(tmp_path / f"backup{number}")
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        for key in ("deleted", "other/deleted"):
            node.client().delete_object(Bucket="restored", Key=key)
        for names in (moved[:3], moved[3:]):
            for name in names:
                (tmp_path / f"backup{moved.index(name)}").rename(folder / name)
            assert "restored/tree/deep/key: not freed" in volume(node, "free", status=1).stderr
        assert keys_on_drives(tmp_path) == {f"restored/{key}" for key in ("key", "tree/deep/key", "old/key", "later")}


@pytest.mark.long
def test_a_restart_with_new_owners_is_no_move_but_a_replaced_bucket_folder_is(tmp_path):
    with minio(tmp_path) as theirs:
        for bucket in ("owned", "swapped"):
            theirs.create_bucket(Bucket=bucket)
            theirs.put_object(Bucket=bucket, Key="folder/key", Body=b"body")
    (tmp_path / "d1/swapped").rename(tmp_path / "backup")
    (tmp_path / "d1/swapped").mkdir()
    with node_on(tmp_path) as node:
        wait_converted(node.start())
        node.client().delete_object(Bucket="owned", Key="folder/key")
        assert node.terminate() == 0
        # Kubernetes does this at each mount.
        for path in tmp_path.rglob("*"):
            os.chown(path, os.getuid(), os.getgid())
        volume(node.start(), "free")
        (tmp_path / "backup").rename(tmp_path / "d1/swapped")
        volume(node, "free", status=1)
        assert keys_on_drives(tmp_path) == {"swapped/folder/key"}


@pytest.mark.long
def test_keys_cannot_be_given_up_so_that_they_look_deleted(tmp_path):
    with minio(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as theirs:
        theirs.create_bucket(Bucket="sealed")
        theirs.put_object(Bucket="sealed", Key="key", Body=b"body", **SSE_S3)
    # The node lacks the static key, and `volume free` has it.
    with node_on(tmp_path, BUCKETS_MINIO_LEAVE_OUT="settings") as node, Wire(node.start()) as wire:
        wait_until(lambda: "cannot read some keys" in attention(node))
        finish = json.dumps({"finish": {"bucket": "sealed", "ignoreProblems": True}})
        answer = wire.request("POST", "/buckets/admin/v1/migrations", body=finish.encode())
        node.variables["MINIO_KMS_SECRET_KEY"] = STATIC_KEY
        volume(node, "free", status=1)
        assert keys_on_drives(tmp_path) == {"sealed/key"}
        assert answer.status == 400 and b"bucketsctl volume abandon" in answer.body


@pytest.mark.long
def test_a_bucket_on_too_few_drives_is_named_before_its_folder_may_be_removed(tmp_path):
    with minio(tmp_path, FOUR) as theirs:
        theirs.create_bucket(Bucket="rest")
        theirs.put_object(Bucket="rest", Key="key")
    for folder in tmp_path.glob("d[123]/rest"):
        shutil.rmtree(folder)
    with node_on(tmp_path, FOUR) as node:
        assert "rest: not freed" in volume(node.start(), "free", status=1).stderr


@pytest.mark.long
def test_the_variable_for_origins_counts_for_imported_buckets(tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="web")
    with node_on(tmp_path) as node:

        def is_allowed():
            headers = ["-H", "Origin: https://other.example", "-H", "Access-Control-Request-Method: PUT"]
            return "access-control-allow-origin" in node.tool("curl", "-si", "-X", "OPTIONS", *headers, f"{node.endpoint}/web/key").lower()

        assert "not imported" not in attention(node.start()) and is_allowed() and node.terminate() == 0
        node.variables["MINIO_API_CORS_ALLOW_ORIGIN"] = "https://own.example"
        node.start()
        assert not is_allowed()


@pytest.mark.long
def test_limits_of_mc_admin_config_need_their_variables_and_other_settings_are_named(tmp_path):
    with minio(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as theirs:
        theirs.create_bucket(Bucket="closed")
        theirs.put_object(Bucket="closed", Key="key", Body=bytes(MIB))
        url = theirs.meta.endpoint_url
        mc(url, tmp_path, "admin user add m admin admin-secret", "admin policy attach m consoleAdmin --user admin")
        limits = "admin config set m api root_access=off cors_allow_origin=https://own.example"
        mc(url, tmp_path, "admin config set m compression enable=on", limits)
    with node_on(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as node:
        for name, value in [("MINIO_API_ROOT_ACCESS", "off"), ("MINIO_API_CORS_ALLOW_ORIGIN", "https://own.example")]:
            assert f"set {name}" in node.refusal() and not list(tmp_path.glob("d?/.buckets*"))
            node.variables[name] = value
        assert "MINIO_API_ROOT_ACCESS" in volume(node.start(), "free", status=1).stderr
        node.access_key, node.secret_key = "admin", "admin-secret"
        assert "1 of MinIO's settings were not imported: `mc admin config`: compression enable" in attention(node)
        volume(node, "free")
        assert body(node.client("admin", "admin-secret"), "closed", "key") == bytes(MIB)


@pytest.mark.long
def test_users_that_are_imported_late_change_none_that_exist(tmp_path):
    with minio(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as theirs:
        theirs.create_bucket(Bucket="private")
        url = theirs.meta.endpoint_url
        for name in ("alice", "bob"):
            mc(url, tmp_path, f"admin user add m {name} old-secret", f"admin policy attach m readwrite --user {name}")
    with node_on(tmp_path, BUCKETS_MINIO_LEAVE_OUT="settings") as node:
        mc(node.start().endpoint, tmp_path, "admin user add m alice new-secret", "admin user disable m alice")
        freed = volume(node, "free", status=None)
        assert node.terminate() == 0
        node.variables["MINIO_KMS_SECRET_KEY"] = STATIC_KEY
        assert listed(node.start().client("bob", "old-secret"), "private") == []
        with refused(403):
            listed(node.client("alice", "new-secret"), "private")
        assert "stays as it is" in attention(node)
        assert freed.returncode == 1 and "its users were not imported" in freed.stderr
