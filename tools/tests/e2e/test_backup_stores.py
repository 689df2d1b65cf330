"""`bucketsctl backup` with a target in an S3 store that has its own region, quota and keys."""

import itertools
import ssl
import time

import pytest

from bodies import KIB, MIB, body
from bucketsd import run
from certificates import Authority
from generations import Backup, new_server, running
from relay import Relay, error

REGION = "eu-central-1"


@pytest.fixture(scope="module")
def source():
    with running(new_server()) as (node,):
        node.client().create_bucket(Bucket="photos")
        node.client().put_object(Bucket="photos", Key="cat", Body=body(300 * KIB, "cat"))
        yield node


@pytest.fixture(scope="module")
def store():
    server = new_server()
    server.access_key, server.secret_key = "store-key", "store-password"
    server.variables["MINIO_SITE_REGION"] = REGION
    with running(server) as (node,):
        yield node


def new_backup(store, folder, bucket, endpoint=None, **variables):
    store.beside("bucket", "create", bucket)
    keys = {"AWS_ACCESS_KEY_ID": store.access_key, "AWS_SECRET_ACCESS_KEY": store.secret_key}
    return Backup(folder, f"{endpoint or store.endpoint}/{bucket}", **keys, **variables)


def assert_restores(backup, node):
    node.client().delete_object(Bucket="photos", Key="cat")
    backup.restore(node, "--only", "photos/cat")
    assert node.client().get_object(Bucket="photos", Key="cat")["Body"].read() == body(300 * KIB, "cat")


def test_the_region_that_the_store_names_is_used(source, store, tmp_path):
    backup = new_backup(store, tmp_path, "named", AWS_DEFAULT_REGION="us-west-2")
    backup.make(source, "--init")
    assert_restores(backup, source)


class HidingItsRegion(Relay):
    def respond(self, body):
        if f"/{REGION}/" not in self.headers["authorization"]:
            return error(400, "AuthorizationHeaderMalformed")
        return super().respond(body)


def test_a_region_that_the_store_does_not_name_is_asked_for(source, store, tmp_path):
    with HidingItsRegion.before(store.endpoint) as endpoint:
        backup = new_backup(store, tmp_path, "hidden", endpoint)
        assert "--remote-region" in backup.run(source, "--init", status=1).stderr
        backup.make(source, "--init", "--remote-region", REGION)
        backup.variables["AWS_REGION"] = REGION
        assert len(backup.generations()) == 1


def test_a_full_store_says_so_and_takes_the_backup_with_a_higher_quota(source, store, tmp_path):
    backup = new_backup(store, tmp_path, "small")
    backup.make(source, "--init")
    store.beside("bucket", "quota", "small", "--size", "1MiB")
    source.client().put_object(Bucket="photos", Key="film", Body=body(24 * MIB, "film"))
    try:
        said = backup.run(source, status=1).stderr
        assert "QuotaExceeded" in said and "raise its quota" in said, said
        assert_restores(backup, source)
        store.beside("bucket", "quota", "small", "--size", "1GiB")
        backup.make(source)
        assert "each generation (2)" in backup.check()
    finally:
        source.client().delete_object(Bucket="photos", Key="film")


def test_the_store_and_the_deployment_each_get_their_own_keys(source, store, tmp_path):
    backup = new_backup(store, tmp_path, "keys")

    def in_container(variables, *more, command=()):
        return run("bucketsctl", *backup.arguments(command, more), environment=source.environment() | variables)

    assert "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY" in in_container({}, "--init").stderr
    done = in_container(backup.variables, "--init")
    assert done.returncode == 0, done
    source.client().delete_object(Bucket="photos", Key="cat")
    done = in_container(backup.variables | {"AWS_ENDPOINT_URL": store.endpoint}, "--only", "photos/cat", command=["restore"])
    assert done.returncode == 0, done
    assert source.client().head_object(Bucket="photos", Key="cat")["ContentLength"] == 300 * KIB

    # An error is about the keys of the deployment.
    wrong = backup.variables | {"MINIO_ROOT_PASSWORD": "a wrong password"}
    assert "MINIO_ROOT_USER" in in_container(wrong, "--endpoint", source.endpoint).stderr
    missing = backup.variables | {"MINIO_ROOT_USER": "", "MINIO_ROOT_PASSWORD": ""}
    assert "set BUCKETS_ROOT_ACCESS_KEY" in in_container(missing, "--endpoint", source.endpoint).stderr


def test_one_pair_of_keys_can_serve_the_store_and_the_deployment(source, tmp_path):
    with running(new_server()) as (store,):
        assert (store.access_key, store.secret_key) == (source.access_key, source.secret_key)
        backup = new_backup(store, tmp_path, "shared", HOME=str(tmp_path), XDG_CONFIG_HOME="")
        of_another_server = {"MINIO_ROOT_USER": "another", "MINIO_ROOT_PASSWORD": "another-password", "MINIO_ADDRESS": f":{store.port}"}
        for name in ("BUCKETS_ENDPOINT", "AWS_ENDPOINT_URL"):
            variables = backup.variables | of_another_server | {name: source.endpoint}
            run("bucketsctl", *backup.arguments((), ["--init"]), environment=variables, check=True)


def test_a_failure_of_a_proxy_is_retried_even_at_the_first_request(source, store, tmp_path):
    numbers = itertools.count()

    class Flaky(Relay):
        def respond(self, body):
            return (520, {}, b"") if next(numbers) in (0, 12) else super().respond(body)

    with Flaky.before(store.endpoint) as endpoint:
        assert new_backup(store, tmp_path, "flaky", endpoint).make(source, "--init")["generation"]["state"] == "whole"
    assert next(numbers) > 12


def test_an_unknown_certificate_of_the_store_asks_for_the_flag_of_the_store(source, store, tmp_path):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue("store"))

    class Secured(Relay):
        def setup(self):
            self.request = context.wrap_socket(self.request, server_side=True)
            super().setup()

    with Secured.before(store.endpoint) as endpoint:
        other_ca = Authority(tmp_path, "other").pem
        backup = new_backup(store, tmp_path, "private", endpoint.replace("http:", "https:"), SSL_CERT_FILE=str(other_ca))
        assert "with --remote-ca" in backup.run(source, "--init", status=1).stderr
        assert "--remote-ca /" in backup.run(source, "--init", "--remote-ca", tmp_path / "none", status=1).stderr


def test_a_target_with_versioning_is_not_said_to_be_freed(source, store, tmp_path):
    backup = new_backup(store, tmp_path, "versioned")
    store.beside("bucket", "versioning", "versioned", "on")
    for flags in (["--init", "--keep", "1s"], []):
        backup.make(source, *flags)
        time.sleep(1.1)
    said = backup.run(source, status=3).stdout
    assert "generations hidden: 1; no space is freed" in said and "NoncurrentVersionExpiration" in said and "removed" not in said
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": ""}, "NoncurrentVersionExpiration": {"NoncurrentDays": 30}}
    store.client().put_bucket_lifecycle_configuration(Bucket="versioned", LifecycleConfiguration={"Rules": [rule]})
    assert backup.make(source)["deletedData"] == "expiring"
