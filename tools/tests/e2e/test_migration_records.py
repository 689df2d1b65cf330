"""The deployment knows the source of each migration, and whether it has finished. A source is a store, not an address."""

import contextlib
import json
import urllib.parse

import pytest

import old_disks
from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, run, wait_until
from errors import refused
from other_stores import run_minio
from programs import program
from relay import Relay
from test_live_migration import body_of, client_of, jobs, migrate, wait_for_job
from test_old_disks import opened
from wire import Wire

PUBLIC = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::rerun/*"}],
}


@pytest.fixture(scope="module")
def minios(tmp_path_factory):
    """Two MinIOs with the same keys."""
    with (
        run_minio(program("minio"), tmp_path_factory.mktemp("one")) as one,
        run_minio(program("minio"), tmp_path_factory.mktemp("two")) as two,
    ):
        yield one, two


@pytest.fixture(scope="module")
def node():
    with Bucketsd(name="records") as node:
        yield node.format().start()


def fill(client, bucket, body=b"first"):
    client.create_bucket(Bucket=bucket)
    for key in "abcd":
        client.put_object(Bucket=bucket, Key=key, Body=body)
    return "--bucket", bucket


@contextlib.contextmanager
def balancer(url):
    """Yields an address in front of `url`, and a function that points the address elsewhere. With None, the address fails."""
    targets = [url]

    class Balancer(Relay):
        def respond(self, body):
            if targets[-1] is None:
                return 502, {}, b""
            self.target = urllib.parse.urlsplit(targets[-1]).netloc
            return super().respond(body)

    with Balancer.run() as address:
        yield address, targets.append


def admin(node, method, path, request=None, **keys):
    path, _, query = path.partition("?")
    with Wire(node, **keys) as wire:
        answer = wire.request(
            method,
            f"/buckets/admin/v1/{path}",
            urllib.parse.parse_qsl(query),
            body=b"" if request is None else json.dumps(request).encode(),
        )
    return answer.status, json.loads(answer.body or "null")


def new_user(node, name):
    user = json.loads(node.control("user", "add", name, "--json", "--policy", "readwrite", check=True).stdout)
    return {"access_key": user["accessKey"], "secret_key": user["secretKey"]}


def as_user(node, user, url, *arguments):
    """Runs `migrate` with other keys for the destination. An earlier run has written the keys for the source."""
    environment = {"BUCKETS_ROOT_ACCESS_KEY": user["access_key"], "BUCKETS_ROOT_SECRET_KEY": user["secret_key"]}
    line = ["migrate", url, "--source-credentials", node.directory / "source.toml", "--endpoint", node.endpoint, *arguments]
    return run("bucketsctl", *line, environment=environment)


def test_a_run_after_the_end_is_refused_for_as_long_as_the_bucket_exists(node, minios):
    url, theirs, ours = minios[0].url, client_of(minios[0], node), node.client()
    only = fill(theirs, "rerun")
    theirs.put_bucket_policy(Bucket="rerun", Policy=json.dumps(PUBLIC))
    migrate(node, url, *only)
    assert node.info()["migrations"]["rerun"]["isFinished"] is False
    migrate(node, url, *only, "--finish")
    assert node.info()["migrations"]["rerun"]["source"]["addresses"] == [url]
    assert "migrations of buckets: " in node.control("info").stdout
    node.control("compare", url, "--source-credentials", node.directory / "source.toml", *only, check=True)

    ours.delete_object(Bucket="rerun", Key="a")
    ours.delete_bucket_policy(Bucket="rerun")
    node.kill()
    node.start()
    for arguments in ([], ["--finish"], ["--dry-run"], ["--live"], ["--replace-source"], ["--reopen", "--finish"]):
        said = migrate(node, url, *only, *arguments, status=1).stderr
        assert "rerun: its migration was finished" in said and "--reopen" in said, arguments
    without_admin_rights = as_user(node, new_user(node, "timer"), url, *only)
    assert without_admin_rights.returncode == 1 and "its migration was finished" in without_admin_rights.stderr
    assert body_of(ours, "rerun", "a") is None
    with refused(404, "NoSuchBucketPolicy"):
        ours.get_bucket_policy(Bucket="rerun")

    migrate(node, url, *only, "--reopen")
    assert body_of(ours, "rerun", "a") == b"first"
    migrate(node, url, *only, "--finish")
    migrate(node, url, *only, status=1)
    for key in "abcd":
        ours.delete_object(Bucket="rerun", Key=key)
    migrate(node, url, *only, status=1)
    ours.delete_bucket(Bucket="rerun")
    migrate(node, url, *only)


def test_no_caller_copies_into_a_bucket_that_is_or_was_migrated_live(node, minios):
    url, ours = minios[0].url, node.client()
    only = fill(client_of(minios[0], node), "served")
    user = new_user(node, "copier")
    migrate(node, url, *only, "--live")
    assert "it is in a live migration" in as_user(node, user, url, *only).stderr
    migrate(node, url, *only, "--live", "--finish")
    ours.delete_object(Bucket="served", Key="a")
    assert "its migration was finished" in as_user(node, user, url, *only).stderr
    for arguments in ([], ["--live"]):
        assert "--reopen" in migrate(node, url, *only, *arguments, status=1).stderr
    assert body_of(ours, "served", "a") is None and node.info()["migrations"]["served"]["isFinished"]


def test_a_second_source_is_refused_even_at_the_same_address(node, minios):
    for minio, body in zip(minios, (b"first", b"second"), strict=True):
        only = fill(client_of(minio, node), "shared", body)
    with balancer(minios[0].url) as (address, point_at):
        migrate(node, address, *only)
        migrate(node, minios[0].url, *only)
        point_at(minios[1].url)
        for url in (address, minios[1].url):
            said = migrate(node, url, *only, status=1).stderr
            assert f"its source is {minios[0].url}" in said and url in said and "--replace-source" in said
    assert body_of(node.client(), "shared", "a") == b"first"
    migrate(node, minios[1].url, *only, "--replace-source")
    assert body_of(node.client(), "shared", "a") == b"second"
    migrate(node, minios[0].url, *only, status=1)


def test_the_drives_and_the_url_are_one_source_even_without_admin_rights_there(node, tmp_path):
    class WithoutAdmin(Relay):
        def respond(self, body):
            return (403, {}, b"") if self.path.startswith("/minio/admin") else super().respond(body)

    with run_minio(program("minio"), tmp_path) as minio, WithoutAdmin.before(minio.url) as url:
        migrate(node, minio.url, *fill(client_of(minio, node), "by-id"))
        migrate(node, url, *fill(client_of(minio, node), "by-time"), "--lose-unlisted-keys")
    before = node.info()["migrations"]
    assert "deployment" in before["by-id"]["source"] and "deployment" not in before["by-time"]["source"]
    node.control("migrate", "--from-disks", tmp_path / "minio", "--finish", check=True)
    assert all(node.info()["migrations"][bucket]["isFinished"] for bucket in ("by-id", "by-time"))


@pytest.mark.long
def test_a_live_migration_uses_another_address_of_its_store_and_no_other_store(node, minios):
    ours = node.client()
    for minio, body in zip(minios, (b"first", b"second"), strict=True):
        live = *fill(client_of(minio, node), "moving", body), "--live", "--paused"
    with balancer(minios[0].url) as (one, point_one), balancer(minios[0].url) as (two, point_two):
        said = migrate(node, one, *live, "--source-address", minios[1].url, status=1).stderr
        assert f"{minios[1].url} is not known to lead to the same store" in said
        migrate(node, one, *live, "--source-address", two)
        # A run that names no further addresses keeps them.
        migrate(node, one, *live)
        point_one(None)
        assert body_of(ours, "moving", "a") == b"first"
        point_two(None)
        with refused(503):
            ours.get_object(Bucket="moving", Key="b")
    assert "is not known to be the same store" in migrate(node, minios[1].url, *live, status=1).stderr
    migrate(node, minios[0].url, *live[:-1])
    migrate(node, minios[0].url, *live[:-1], "--finish")
    assert [body_of(ours, "moving", key) for key in "abcd"] == [b"first"] * 4


@pytest.mark.parametrize("wrong", ["this deployment itself", pytest.param("another store", marks=pytest.mark.long)])
def test_an_address_that_is_pointed_elsewhere_is_named_and_never_believed(node, minios, wrong):
    ours, bucket = node.client(), wrong.replace(" ", "-")
    live = *fill(client_of(minios[0], node), bucket), "--live"
    client_of(minios[1], node).create_bucket(Bucket=bucket)

    def concern():
        return next((one for one in node.info()["attention"] if bucket in one["title"] and wrong in one["detail"]), None)

    with balancer(minios[0].url) as (address, point_at):
        migrate(node, address, *live, "--paused")
        point_at(minios[1].url if wrong == "another store" else node.endpoint)
        if wrong == "another store":
            wait_until(concern, 60, node.info)
        for ask in (lambda: ours.get_object(Bucket=bucket, Key="a"), lambda: ours.list_objects_v2(Bucket=bucket)):
            with refused(503):
                ask()
        node.control("job", "resume", jobs(node)[bucket]["id"], check=True)
        wait_for_job(node, bucket, lambda job: wrong in job.get("why", ""))
        assert "repeat `bucketsctl migrate --live` with an address" in wait_until(concern, 60, node.info)["detail"]
        assert not any("--ignore-problems" in one["detail"] for one in node.info()["attention"] if bucket in one["title"])
        for arguments in (live, (*live, "--finish", "--ignore-problems"), live[:2]):
            said = migrate(node, address, *arguments, status=1).stderr
            assert wrong == "another store" or f"{address} leads to this deployment itself" in said
    migrate(node, minios[0].url, *live)
    migrate(node, minios[0].url, *live, "--finish")
    assert concern() is None and [body_of(ours, bucket, key) for key in "abcd"] == [b"first"] * 4


def test_a_comparison_with_the_deployment_itself_is_refused(node, tmp_path):
    (keys := tmp_path / "keys.toml").touch(0o600)
    for secret in (SECRET_KEY, "not-known-here"):
        keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{secret}"\n')
        done = node.control("compare", node.endpoint, "--source-credentials", keys)
        assert done.returncode == 1 and "leads to this deployment itself" in done.stderr, done


def test_notes_change_only_from_their_present_value_and_end_with_their_bucket(node):
    ours, path = node.client(), "migration-notes?bucket=noted"
    ours.create_bucket(Bucket="noted")
    for present, following, status in ((None, 1, 204), (None, 1, 204), (None, 2, 409), (1, "x" * 5000, 400)):
        assert admin(node, "POST", path, [{"name": "policy", "present": present, "next": following}])[0] == status
    assert admin(node, "GET", path) == (200, {"policy": 1})
    ours.delete_bucket(Bucket="noted")
    ours.create_bucket(Bucket="noted")
    assert admin(node, "GET", path) == (200, {})

    users = {f"key/{number}": "x" * 100 for number in range(1000)}
    assert admin(node, "POST", "migration-notes?source=one", [{"name": name, "next": note} for name, note in users.items()])[0] == 204
    assert [admin(node, "GET", f"migration-notes?source={source}")[1] for source in ("one", "two")] == [users, {}]
    assert admin(node, "GET", "migration-notes?source=one", **new_user(node, "curious"))[0] == 403


def test_migrations_of_an_earlier_release_can_finish_but_no_new_one_begins(minios):
    url = minios[0].url
    with opened(old_disks.ARCHIVES / "level11.tar.xz") as (node, _, _):
        theirs, ours = client_of(minios[0], node.start()), node.client()
        new, copied, served = (fill(theirs, bucket) for bucket in ("old-new", "old-copied", "old-served"))
        for arguments in ([], ["--live"]):
            assert "bucketsctl upgrade finish" in migrate(node, url, *new, *arguments, status=1).stderr

        # What an earlier release has begun.
        for bucket in ("old-copied", "old-served"):
            ours.create_bucket(Bucket=bucket)
        with Wire(node) as wire:
            assert wire.request("PUT", "/old-copied/earlier", body=b"first", headers={"x-buckets-migrated-from": "copy"}).status == 200
        keys = {"kind": "accessKey", "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
        begin = {
            "bucket": "old-served",
            "location": {"service": "s3", "endpoint": url, "bucket": "old-served"},
            "keys": keys,
            "paused": True,
        }
        assert admin(node, "POST", "migrations", {"begin": begin})[0] == 204

        assert "--reopen" in migrate(node, url, *copied, status=1).stderr
        migrate(node, url, *copied, "--reopen")
        assert body_of(ours, "old-copied", "b") == b"first"
        assert "bucketsctl upgrade finish" in migrate(node, url, *served, "--live", "--accept-etag-mismatch", status=1).stderr
        migrate(node, url, *served, "--live")
        migrate(node, url, *served, "--live", "--finish")
        assert "migrations" not in node.info()

        node.control("upgrade", "finish", "--yes", check=True)
        migrate(node, url, *new)
        for only in (copied, served):
            assert "--reopen" in migrate(node, url, *only, status=1).stderr
