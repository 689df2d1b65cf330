"""`bucketsd server` follows each variable of MinIO, names it in the log, or refuses to start."""

import base64
import io

import boto3
import httpx
import pytest
from minio import Minio
from minio.credentials import AssumeRoleProvider

from bucketsd import Bucketsd, free_port, run, wait_until
from errors import refused
from server_command import Server

KEY = "main:" + base64.b64encode(b"Z" * 32).decode()
TEXT = b"the salaries of this year"
PREFLIGHT = {"Origin": "http://shop.test", "Access-Control-Request-Method": "PUT"}
PRESETS = {
    "MINIO_ROOT_USER_FILE": "access_key",
    "MINIO_ROOT_PASSWORD_FILE": "secret_key",
    "MINIO_KMS_SECRET_KEY_FILE": "kms_master_key",
    "MINIO_CONFIG_ENV_FILE": "config.env",
}


def restart(node, **variables):
    assert node.process is None or node.terminate() == 0
    node.variables = variables
    return node.start()


def test_a_region_public_metrics_compression_and_presets_without_files():
    variables = {"MINIO_REGION": "home_1", "MINIO_PROMETHEUS_AUTH_TYPE": '"public"', "MINIO_COMPRESSION_ENABLE": "on", **PRESETS}
    ignored = {"MINIO_DOMAIN": "http://minio:9000", "MINIO_NOTIFY_REDIS_ENABLE": "on", "MINIO_WORM": "off"}
    with Server("disk1", **variables, **ignored) as node:
        node.start()

        def sdk():
            return Minio(f"{node.host}:{node.port}", node.access_key, node.secret_key, secure=False)

        sdk().make_bucket("photos")
        assert [bucket.name for bucket in sdk().list_buckets()] == ["photos"]
        sdk().make_bucket("located", location="home_1")
        for key in ("a.log", "a.png"):
            body = key.encode() * 50_000
            sdk().put_object("photos", key, io.BytesIO(body), len(body))
            assert sdk().get_object("photos", key).read() == body
        with pytest.raises(AssertionError, match="MINIO_COMPRESSION_ENABLE"):
            node.beside("bucket", "compression", "photos", "off")
        for path in ("v2/metrics/bucket", "metrics/v3/api/requests", "prometheus/metrics"):
            assert 'bucket="photos"' in node.ask(f"/minio/{path}")[1]
        assert {name for name in variables | ignored if f"{name} is ignored" in node.log()} == set(ignored)
        assert node.terminate() == 0 and node.has_on_disks(b"a.png" * 50) and not node.has_on_disks(b"a.log" * 50)


def test_a_bucket_without_object_lock_says_so_in_the_words_of_minio():
    with Server("disk1") as node:
        node.start().store_encrypted()
        s3 = node.client()
        hold = {"LegalHold": {"Status": "ON"}}
        for call, more in [(s3.get_object_legal_hold, {}), (s3.get_object_retention, {}), (s3.put_object_legal_hold, hold)]:
            with pytest.raises(s3.exceptions.ClientError, match="InvalidRequest.*Bucket is missing ObjectLockConfiguration$"):
                call(Bucket="kept", Key="object", **more)


def test_auto_encryption_uses_a_key_that_is_not_on_the_disks():
    with Server("disk1", MINIO_KMS_SECRET_KEY=KEY, MINIO_KMS_AUTO_ENCRYPTION="on") as node:
        node.start().store_encrypted()
        s3 = node.client()
        assert s3.put_object(Bucket="kept", Key="put", Body=TEXT)["ServerSideEncryption"] == "AES256"
        assert s3.copy_object(Bucket="kept", Key="copy", CopySource="kept/put")["ServerSideEncryption"] == "AES256"
        assert s3.create_multipart_upload(Bucket="kept", Key="parts")["ServerSideEncryption"] == "AES256"
        assert "MINIO_KMS_AUTO_ENCRYPTION" in node.control("bucket", "default-encryption", "off").stderr
        assert node.terminate() == 0 and not node.has_on_disks(TEXT) and not list(node.directory.rglob("master.keys"))
        with refused(501):
            restart(node).has_encrypted()
        (file := node.directory / "key").write_text(f"\ufeff{KEY}\r\n")
        assert restart(node, MINIO_KMS_SECRET_KEY_FILE=str(file)).has_encrypted()
        assert restart(node, BUCKETS_MASTER_KEYS="5a" * 32).has_encrypted()
        assert KEY[5:] not in node.log()


def test_a_stored_master_key_stays_usable_until_it_is_removed():
    with Server("disk1") as node:
        node.start().store_encrypted()
        assert restart(node, MINIO_KMS_SECRET_KEY=KEY).has_encrypted()
        assert restart(node).has_encrypted()
        wait_until((node.disks[0] / ".buckets.sys/master.keys.copy").exists)
        (stored := node.disks[0] / ".buckets.sys/master.keys").unlink()
        assert restart(node, MINIO_KMS_SECRET_KEY=KEY).has_encrypted()
        assert not stored.exists()


def test_without_root_access_only_users_get_in():
    with Server("disk1") as node:
        node.start().store_encrypted()
        node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
        node.tool("mc", "admin", "user", "add", "it", "operator", "its-password")
        node.tool("mc", "admin", "policy", "attach", "it", "consoleAdmin", "--user", "operator")
        node.tool("mc", "admin", "user", "svcacct", "add", "it", node.access_key, "--access-key", "of-root", "--secret-key", "12345678")
        session = AssumeRoleProvider(sts_endpoint=node.endpoint, access_key=node.access_key, secret_key=node.secret_key).retrieve()
        federated = []
        for keys in ((node.access_key, node.secret_key), ("of-root", "12345678")):
            sts = boto3.Session(*keys).client("sts", "us-east-1", endpoint_url=node.endpoint)
            token = sts.get_federation_token(Name="guest")["Credentials"]
            federated.append(node.client(token["AccessKeyId"], token["SecretAccessKey"], session_token=token["SessionToken"]))

        restart(node, MINIO_API_ROOT_ACCESS="off", MINIO_PROMETHEUS_AUTH_TYPE="jwt")
        assert node.has_encrypted("operator", "its-password")
        of_session = node.client(session.access_key, session.secret_key, session_token=session.session_token)
        for client in (node.client(), node.client("of-root", "12345678"), of_session, *federated):
            with refused(403, "InvalidAccessKeyId"):
                client.list_buckets()
        form = node.client().generate_presigned_post("kept", "form")
        assert "ROOT_ACCESS" in httpx.post(form["url"], data=form["fields"], files={"file": b"x"}, timeout=60).text
        with pytest.raises(ValueError, match="403"):
            AssumeRoleProvider(sts_endpoint=node.endpoint, access_key=node.access_key, secret_key=node.secret_key).retrieve()
        assert node.control("info").returncode != 0
        assert all(node.ask(path)[0] in (403, 404) for path in ("/metrics", "/minio/v2/metrics/cluster", "/minio/prometheus/metrics"))


@pytest.mark.parametrize(
    "variable",
    [
        "KMS_KES_ENDPOINT=https://127.0.0.1/hidden",
        "KMS_SECRET_KEY=main:hidden",
        "KMS_SECRET_KEY_FILE=hidden",
        "KMS_AUTO_ENCRYPTION=maybe",
        "POLICY_PLUGIN_URL=http://127.0.0.1/hidden",
        "IDENTITY_TLS_ENABLE=on",
        "IDENTITY_OPENID_CONFIG_URL=hidden",
        "AUDIT_KAFKA_ENABLE_MAIN=on",
        "API_ROOT_ACCESS=never",
        "API_STALE_UPLOADS_EXPIRY=24",
        "BROWSER_REDIRECT_URL=console.test",
        "BROWSER_SESSION_DURATION=1h30m",
        "PROMETHEUS_AUTH_TYPE=basic",
        "SCHEME=https",
        "DISTRIBUTED_MODE_ENABLED=yes",
    ],
)
def test_what_cannot_be_followed_stops_the_first_start(variable):
    name, value = f"MINIO_{variable}".split("=")
    with Server("disk1", **{name: value}) as node:
        why = node.refusal()
        assert f"{name}: " in why and "hidden" not in why and not node.disks[0].exists()


def allows_origin(node):
    return httpx.options(f"{node.endpoint}/kept/object", headers=PREFLIGHT, timeout=60).status_code == 204


def test_a_deployment_without_a_mark_carries_out_what_protects_and_allows_no_origin():
    with Server("disk1") as node:
        node.start().store_encrypted()
        assert allows_origin(node) and node.terminate() == 0
        node.make_older(mark=None).variables = {"MINIO_IDENTITY_TLS_ENABLE": "on"}
        assert "MINIO_IDENTITY_TLS_ENABLE: " in node.refusal()
        with refused(403, "InvalidAccessKeyId"):
            restart(node, MINIO_API_ROOT_ACCESS="off", MINIO_DEFAULT_BUCKETS="private").client().list_buckets()
        assert not allows_origin(node)
        # The node has started once, so the operator has set this variable on purpose.
        assert restart(node, MINIO_API_CORS_ALLOW_ORIGIN="*", MINIO_KMS_SECRET_KEY=KEY).has_encrypted() and allows_origin(node)


def test_a_formerly_ignored_variable_allows_more_only_after_one_confirmation():
    wider = {"MINIO_DEFAULT_BUCKETS": "late:public", "MINIO_API_CORS_ALLOW_ORIGIN": "*", "MINIO_PROMETHEUS_AUTH_TYPE": "public"}
    wider["MINIO_NOTIFY_WEBHOOK_ENABLE"] = "on"
    with Server("disk1") as node:
        node.make_older(mark=None).variables = wider | {"MINIO_NOTIFY_WEBHOOK_ENDPOINT": f"http://127.0.0.1:{free_port()}/"}
        assert node.confirm_variables(*wider).start().ask("/late")[0] == 200 and allows_origin(node)
        # With a mark, version 0.4.0 would allow more after a rollback.
        assert not (node.disks[0] / ".buckets.sys/defaults").exists()


def test_an_added_node_follows_the_same_variables_as_the_first():
    variables = {"MINIO_KMS_SECRET_KEY": KEY, "MINIO_KMS_AUTO_ENCRYPTION": "on", "MINIO_DEFAULT_BUCKETS": "kept:download"}
    with Server("disk1", **variables) as first, Server("disk1", **variables) as second:
        file = first.directory / "cluster.toml"
        names = {node: f"{node.host}:{free_port()}" for node in (first, second)}
        first.start().beside("node", "name", names[first], "--disks", first.disks[0], "--out", file)
        assert first.terminate() == 0
        for node, name in names.items():
            node.arguments = ["--cluster", file, "--node", name]
        first.start()
        second.disks[0].mkdir()
        first.beside("node", "add", "--disks", second.disks[0], "--cluster", file, "--node", names[second])
        stored = second.start().client(retries=5).put_object(Bucket="kept", Key="object", Body=TEXT)
        assert stored["ServerSideEncryption"] == "AES256" and allows_origin(second)


def test_a_node_without_server_carries_out_or_refuses_what_protects():
    with Bucketsd() as node:
        node.format()
        for name, value in {"MINIO_KMS_SECRET_KEY": KEY, "MINIO_WORM": "on", "MINIO_STS_DURATION": "15m"}.items():
            done = run("bucketsd", "--disks", node.pattern, "--listen", f"{node.host}:{node.port}", environment={name: value})
            assert done.returncode == 1 and f"{name}: " in done.stderr
        keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
        node.spawn(environment=keys | {"MINIO_API_ROOT_ACCESS": "off"}).wait_ready()
        with refused(403, "InvalidAccessKeyId"):
            node.client().list_buckets()


@pytest.mark.long
def test_an_added_folder_gets_the_mark():
    with Server("disk1") as node:
        node.start()
        node.disks[1].mkdir()
        node.beside("disk", "add", node.disks[1], "--disks", node.disks[0], "--wait")
        wait_until((node.disks[1] / ".buckets.sys/defaults").exists)
        assert (node.disks[1] / ".buckets.sys/defaults").read_text() == (node.disks[0] / ".buckets.sys/defaults").read_text()


def test_a_site_without_root_access_gets_the_changes_of_another():
    with Server("disk1") as east, Server("disk1") as west:
        east.start(), west.start()
        (secret := east.directory / "secret").write_text(west.secret_key)
        keys = ("--remote-access-key", west.access_key, "--remote-secret-file", secret)
        east.control("site", "add", "west", west.endpoint, *keys, "--own-name", "east", check=True)
        with refused(403):
            restart(west, MINIO_API_ROOT_ACCESS="off").client().list_buckets()
        east.client().create_bucket(Bucket="photos")
        east.client().put_object(Bucket="photos", Key="key", Body=TEXT)
        east.control("site", "status", "--wait=40", check=True)
        assert east.terminate() == 0
        assert restart(west).client().get_object(Bucket="photos", Key="key")["Body"].read() == TEXT
