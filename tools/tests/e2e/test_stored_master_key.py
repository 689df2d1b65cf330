"""A deployment encrypts with a master key that lies in its data folders only if its operator has accepted that."""

import base64
import contextlib

import pytest

from bucketsd import BINARIES, run, wait_until
from errors import refused
from generations import Backup
from operator_shell import Shell
from programs import program
from server_command import ACCEPT_STORED_KEY, BODY, Server, give_urls
from test_old_disks import RAISED_LEVEL
from test_upgrade import binaries_of_0_4_0

DEFAULT = {ACCEPT_STORED_KEY: ""}
OWN_KEY = {**DEFAULT, "MINIO_KMS_SECRET_KEY": "main:" + base64.b64encode(b"Z" * 32).decode()}
AUTOMATIC = {**DEFAULT, "MINIO_KMS_AUTO_ENCRYPTION": "on"}
SSE_S3 = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
ADVICE = ["MINIO_KMS_SECRET_KEY", "--accept-stored-master-key"]


def restart(nodes, variables):
    for node in nodes:
        assert node.process is None or node.terminate() == 0
        node.variables = variables
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_ready(120)


def put_encrypted(node, key="object"):
    node.client(retries=3).put_object(Bucket="kept", Key=key, Body=BODY, ServerSideEncryption="AES256")


def is_refusal(done):
    return done.returncode == 1 and all(word in done.stderr for word in ADVICE)


def concerns(node):
    return [one["detail"] for one in node.info()["attention"] if "in the data folders" in one["title"]]


def salvages_plain_text(node, out):
    """Whether the folder of the stopped node is enough to read the object."""
    run("bucketsctl", "salvage", *node.folders, "--to", out)
    return any(file.read_bytes() == BODY for file in out.rglob("*") if file.is_file())


def test_encryption_is_refused_until_the_node_has_a_key_of_the_operator(tmp_path):
    with Server("data", **DEFAULT) as node:
        s3 = node.start().client()
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="plain", Body=b"plain")
        for request in (
            lambda: put_encrypted(node),
            lambda: s3.put_object(Bucket="kept", Key="kms", Body=BODY, ServerSideEncryption="aws:kms", SSEKMSKeyId="any"),
            lambda: s3.create_multipart_upload(Bucket="kept", Key="parts", ServerSideEncryption="AES256"),
            lambda: s3.copy_object(Bucket="kept", Key="copy", CopySource="kept/plain", ServerSideEncryption="AES256"),
            lambda: s3.put_bucket_encryption(Bucket="kept", ServerSideEncryptionConfiguration=SSE_S3),
        ):
            with refused(501) as seen:
                request()
            assert all(word in seen.answer["Error"]["Message"] for word in ADVICE)
        assert is_refusal(node.control("bucket", "default-encryption", "on"))
        assert node.control("info").returncode == 0 and not concerns(node)

        assert node.terminate() == 0
        node.variables = AUTOMATIC
        refusal = node.refusal()
        assert all(word in refusal for word in [*ADVICE, "MINIO_KMS_AUTO_ENCRYPTION"]), refusal

        # A setting from a time when the stored key was accepted.
        restart([node], {})
        node.client().put_bucket_encryption(Bucket="kept", ServerSideEncryptionConfiguration=SSE_S3)
        restart([node], DEFAULT)
        with refused(501):
            node.client().put_object(Bucket="kept", Key="automatic", Body=BODY)
        assert concerns(node)

        restart([node], OWN_KEY)
        put_encrypted(node)
        node.control("bucket", "default-encryption", "on", check=True)
        assert node.has_encrypted() and node.control("info").returncode == 0
        assert node.terminate() == 0 and not salvages_plain_text(node, tmp_path)


@pytest.mark.parametrize("count", [1, 3])
def test_automatic_encryption_with_a_stored_key_starts_only_if_the_deployment_has_encrypted(count):
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server("data")) for _ in range(count)]
        if count > 1:
            give_urls(nodes)
        restart(nodes, {})
        last = nodes[-1]
        assert last.terminate() == 0
        last.variables = AUTOMATIC
        assert "MINIO_KMS_AUTO_ENCRYPTION" in last.refusal()
        restart([last], {})
        last.store_encrypted()
        restart(nodes, AUTOMATIC)
        assert last.client(retries=3).put_object(Bucket="kept", Key="automatic", Body=BODY)["ServerSideEncryption"] == "AES256"


def test_a_stored_key_is_recognized_wherever_it_is_configured():
    with Server("data", **DEFAULT) as node:
        node.start().client().create_bucket(Bucket="kept")
        stored = (node.directory / "data/.buckets.sys/master.keys").read_text()
        restart([node], {**DEFAULT, "BUCKETS_MASTER_KEYS": stored + "5a" * 32})
        with refused(501):
            put_encrypted(node)
        key = OWN_KEY["MINIO_KMS_SECRET_KEY"]
        for variable, text in [("MINIO_KMS_SECRET_KEY_FILE", key), ("MINIO_CONFIG_ENV_FILE", f"MINIO_KMS_SECRET_KEY={key}")]:
            (file := node.directory / "data/own.txt").write_text(text + "\n")
            restart([node], {**DEFAULT, variable: str(file)})
            with refused(501):
                put_encrypted(node)
        (keys := node.directory / "data/own.keys").touch(0o600)
        keys.write_text("5a" * 32)
        node.arguments += ["--master-keys", keys]
        restart([node], DEFAULT)
        with refused(501):
            put_encrypted(node)
        node.arguments += ["--accept-stored-master-key"]
        restart([node], DEFAULT)
        put_encrypted(node)
        assert node.has_encrypted() and node.control("info").returncode == 0


def retire(nodes):
    """Follows the advice of `info` in a deployment that has encrypted with its stored key. Returns what the command has said."""
    first, last = nodes[0], nodes[-1]
    restart(nodes, DEFAULT)
    put_encrypted(last, "meanwhile")
    with refused(501):
        last.client().put_bucket_encryption(Bucket="kept", ServerSideEncryptionConfiguration=SSE_S3)
    (advice,) = concerns(first)
    assert "bucketsctl master-key retire-stored" in advice and first.control("info").returncode == 3
    assert "first restart all nodes" in first.control("master-key", "retire-stored", "--yes").stderr

    restart(nodes, OWN_KEY)
    assert last.has_encrypted() and concerns(last)
    assert "bucketsctl master-key retire-stored" in first.control("master-key", "drop-former", "--yes").stderr
    said = first.control("master-key", "retire-stored", "--yes", check=True).stdout
    assert "deployment key 2" in said
    assert not list(first.directory.rglob("master.keys*"))
    wait_until(lambda: last.control("info").returncode == 0, 60, last.info)
    last.client().put_bucket_encryption(Bucket="kept", ServerSideEncryptionConfiguration=SSE_S3)
    restart(nodes, OWN_KEY)
    assert last.has_encrypted() and not concerns(last)
    return said


@pytest.mark.parametrize("folders", ["data", "disk{1...4}"])
def test_one_command_retires_the_stored_key(folders, tmp_path):
    with Server(folders) as node:
        node.start().store_encrypted()
        assert node.terminate() == 0 and salvages_plain_text(node, tmp_path / "before")
        said = retire([node])
        assert "the master key protects the stored secrets" in Shell(node).follow(said, "bucketsctl secret renew")
        assert node.terminate() == 0 and not salvages_plain_text(node, tmp_path / "after")


def test_the_new_key_is_flushed_before_the_stored_key_is_deleted(tmp_path):
    """Otherwise, a power failure could bring back a key record that only the deleted key decrypts."""
    calls = tmp_path / "calls"
    with Server("data") as node:
        node.arguments += ["--flush", "background"]
        node.start().store_encrypted()
        node.wrapper = lambda: [program("strace"), "-Dfq", "--seccomp-bpf", "-e", "trace=sync,unlink,unlinkat", "-o", str(calls)]
        restart([node], OWN_KEY)
        before = len(calls.read_text())
        node.control("master-key", "retire-stored", "--yes", check=True)
        until_deletion, deletion, _ = calls.read_text()[before:].partition("/master.keys")
        assert deletion and " sync(" in until_deletion, calls.read_text()


def test_a_key_file_of_the_operator_is_moved_out_of_the_data_folder():
    with Server("data") as node:
        (node.directory / "data").mkdir()
        (inside := node.directory / "data/own.keys").touch(0o600)
        inside.write_text("5a" * 32)
        node.arguments += ["--master-keys", inside]
        node.start().store_encrypted()
        restart([node], DEFAULT)
        (advice,) = concerns(node)
        assert advice.startswith("move your key file") and "replace-deployment-key" in advice and "retire-stored" not in advice
        assert "only you can move it" in node.control("master-key", "retire-stored", "--yes").stderr

        node.arguments[-1] = outside = inside.rename(node.directory / "own.keys")
        restart([node], DEFAULT)
        outside.write_text("6b" * 32)
        node.control("master-key", "replace-deployment-key", "--yes", check=True)
        restart([node], DEFAULT)
        assert node.has_encrypted() and node.control("info").returncode == 0
        outside.write_text("5a" * 32)
        restart([node], DEFAULT)
        with refused(501):
            node.has_encrypted()


def test_the_secret_of_a_cluster_counts_as_a_stored_key():
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server()) for _ in range(3)]
        give_urls(nodes)
        restart(nodes, DEFAULT)
        with refused(501):
            nodes[0].store_encrypted()
        restart(nodes, {})
        put_encrypted(nodes[1])
        retire(nodes)
        restart(nodes, DEFAULT)
        with refused(501):
            nodes[0].has_encrypted()


def test_nothing_is_copied_to_a_deployment_that_refuses_to_encrypt(tmp_path):
    with Server("data", **OWN_KEY) as source, Server("data", **DEFAULT) as target:
        source.start().store_encrypted()
        target.start()
        backup = Backup(tmp_path)
        backup.make(source, "--init")
        (keys := tmp_path / "keys.toml").write_text(f'access_key = "{source.access_key}"\nsecret_key = "{source.secret_key}"\n')
        keys.chmod(0o600)
        (secret := tmp_path / "secret").write_text(target.secret_key)
        migrate = ["migrate", source.endpoint, "--source-credentials", keys]
        remote = ["--remote-access-key", target.access_key, "--remote-secret-file", secret]
        for done in (
            backup.restore(target, status=1),
            backup.restore(target, "--only", "kept", status=1),
            target.control(*migrate),
            target.control(*migrate, "--live"),
            source.control("site", "add", "west", target.endpoint, *remote, "--own-name", "east"),
            target.control("site", "add", "east", source.endpoint, *remote, "--own-name", "west"),
        ):
            assert is_refusal(done), done
        assert target.client().list_buckets()["Buckets"] == []

        restart([target], OWN_KEY)
        backup.restore(target)
        assert target.has_encrypted()


@pytest.mark.long
@pytest.mark.alone
def test_an_upgrade_is_finished_only_after_the_stored_key_is_retired():
    release = binaries_of_0_4_0()
    with Server("data", **DEFAULT) as node:
        node.binaries = release
        s3 = node.start().client()
        s3.create_bucket(Bucket="payroll")
        s3.put_bucket_encryption(Bucket="payroll", ServerSideEncryptionConfiguration=SSE_S3)
        assert "bucket payroll: if the master key lies in the data folders" in node.control("upgrade", check=True).stdout
        node.store_encrypted()
        assert "the encrypted objects, the default encryption of the bucket payroll:" in node.control("upgrade", check=True).stdout

        node.binaries = BINARIES
        restart([node], DEFAULT)
        node.client().put_object(Bucket="payroll", Key="new", Body=BODY)
        for more in ("--dry-run", "--yes"):
            assert "master key that lies in its data folders" in node.control("upgrade", "finish", more).stderr
        assert concerns(node) and node.info()["level"] == RAISED_LEVEL
        retire([node])

        node.binaries = release
        restart([node], OWN_KEY)
        assert node.has_encrypted()
        node.binaries = BINARIES
        restart([node], OWN_KEY)
        node.control("upgrade", "finish", "--yes", check=True)
        assert node.info()["level"] > RAISED_LEVEL and "encrypt" not in node.control("upgrade").stdout
