"""The recipes of the manual that change data or write a key do no harm, also when they run twice. They run as the pages print them."""

import base64
import importlib.util
import os
import shutil

import pytest

from bodies import MIB
from bucketsd import REPOSITORY
from test_backup import new_node
from test_documented_commands import Shell, commands_of
from test_migrate import FAR

ALL_USERS = 'uri="http://acs.amazonaws.com/groups/global/AllUsers"'


def recipe(page, text):
    (found,) = [commands for _, commands in commands_of(f"docs/{page}.md") if text in commands]
    return found


@pytest.fixture(scope="module")
def node():
    with new_node() as node:
        keys = node.directory / "master.keys"
        keys.touch(0o600)
        keys.write_text("ab" * 32)
        yield node.configure(f'master_keys = "{keys}"\n').start()


@pytest.fixture
def shell():
    shell = Shell()
    # The machine has neither this user nor this folder.
    shell.substitutions = {"sudo ": "", " -o buckets -g buckets": "", "/etc/buckets/": "etc/", "docs/": f"{REPOSITORY}/docs/"}
    (shell.directory / "etc").mkdir()
    yield shell
    shutil.rmtree(shell.directory)


@pytest.fixture
def client(shell, node):
    """The shell, with the variables of the node."""
    shell.environment |= {
        "AWS_ENDPOINT_URL": node.endpoint,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": node.access_key,
        "AWS_SECRET_ACCESS_KEY": node.secret_key,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return shell


@pytest.mark.parametrize(
    ("page", "text", "file"),
    [
        ("reference/encryption", "test -e /etc/buckets/master.keys", "etc/master.keys"),
        ("reference/tls", "-keyout ca.key", "ca.key"),
        ("reference/backup", "openssl rand", "passphrase"),
    ],
)
def test_a_key_is_created_once(shell, page, text, file):
    # The backups that follow their passphrase need a server.
    commands = "\n".join(line for line in recipe(page, text).splitlines() if "bucketsctl backup" not in line)
    shell.run(commands)
    key = (shell.directory / file).read_bytes()
    shell.run(commands)
    assert len(key) > 32 and (shell.directory / file).read_bytes() == key
    assert (shell.directory / file).stat().st_mode & 0o077 == 0


def write_objects(s3, bucket, **lock):
    """Returns their keys."""
    described = {"ContentType": "application/pdf", "CacheControl": "no-store", "Metadata": {"owner": "alice"}, "Expires": FAR}
    described |= {"Tagging": "keep=yes&with=a%20b%2B", "StorageClass": "STANDARD_IA", "WebsiteRedirectLocation": "/other"}
    kms = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "mine", "SSEKMSEncryptionContext": base64.b64encode(b'{"a":"b"}').decode()}
    objects = {
        "large": {"Body": os.urandom(9 * MIB), "ServerSideEncryption": "AES256", "GrantRead": ALL_USERS, **described, **lock},
        "a b/ü+%?": {"Body": b"small", **kms, **described, **lock},
        "bare": {"Body": b"", "ServerSideEncryption": "AES256"},
        "plain": {"Body": b"not encrypted"},
    }
    for key, fields in objects.items():
        s3.put_object(Bucket=bucket, Key=key, **fields)
    return list(objects)


def seen(s3, bucket, key):
    """All that a client sees of an object, but for its time, version and ETag."""
    name = {"Bucket": bucket, "Key": key}
    found = s3.get_object(**name)
    varying = ("date", "etag", "last-modified", "x-amz-checksum", "x-amz-id-2", "x-amz-request-id", "x-amz-version-id", "x-amz-mp-")
    headers = {name: value for name, value in found["ResponseMetadata"]["HTTPHeaders"].items() if not name.startswith(varying)}
    return headers, hash(found["Body"].read()), s3.get_object_tagging(**name)["TagSet"], s3.get_object_acl(**name)["Grants"]


@pytest.mark.long
def test_objects_get_a_new_key_and_keep_everything_else(node, client):
    s3 = node.client()
    s3.create_bucket(Bucket="photos", ObjectLockEnabledForBucket=True, ObjectOwnership="BucketOwnerPreferred")
    keys = write_objects(s3, "photos", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=FAR, ObjectLockLegalHoldStatus="ON")
    before = [seen(s3, "photos", key) for key in keys]
    said = node.control("master-key", "replace-deployment-key", "--yes", check=True).stdout
    printed = "\n".join(line.replace("BUCKET", "photos") for line in said.splitlines() if line.startswith(" "))
    documented = next(commands for _, commands in commands_of("docs/reference/encryption.md") if "photos" in commands)
    for runs, commands in enumerate((printed, documented), 1):
        shared = node.metric("buckets_bytes_copied_by_reference_total")
        client.run(commands)
        assert [seen(s3, "photos", key) for key in keys] == before
        assert len(s3.list_object_versions(Bucket="photos")["Versions"]) == 4 + 3 * runs
        # A copy that shares its body has the data key of its original.
        assert runs == 2 or node.metric("buckets_bytes_copied_by_reference_total") == shared


@pytest.mark.long
def test_an_object_too_large_for_one_copy_keeps_everything_too(node, client, monkeypatch):
    s3 = node.client()
    s3.create_bucket(Bucket="huge", ObjectOwnership="BucketOwnerPreferred")
    keys = write_objects(s3, "huge")
    before = [seen(s3, "huge", key) for key in keys]
    monkeypatch.setattr("boto3.client", lambda _: s3)
    spec = importlib.util.spec_from_file_location("script", REPOSITORY / "docs/examples/python/encrypt_again.py")
    spec.loader.exec_module(script := importlib.util.module_from_spec(spec))
    script.COPY_BYTES_MAX = 5 * MIB
    assert script.main("huge") == 0 and s3.head_object(Bucket="huge", Key="large")["ETag"].endswith('-2"')
    assert [seen(s3, "huge", key) for key in keys] == before


@pytest.mark.long
def test_notifications_and_the_change_feed_keep_each_other(node, client):
    s3 = node.client()
    s3.create_bucket(Bucket="events")
    client.substitutions["photos"] = "events"
    # No event is ever sent there.
    node.control("event", "target", "add", "orders", "--url", "discard:", check=True)
    feed = "\n".join(line for line in recipe("reference/extensions", "EventBridge").splitlines() if "s3curl" not in line)
    rule = recipe("reference/notifications", "QueueConfigurations")

    def rules():
        found = s3.get_bucket_notification_configuration(Bucket="events")
        return "EventBridgeConfiguration" in found, sorted(one["Events"][0] for one in found.get("QueueConfigurations", []))

    client.run(rule)
    client.run(feed)
    assert rules() == (True, ["s3:ObjectCreated:*"])
    other = {"QueueArn": "arn:minio:sqs::orders:webhook", "Events": ["s3:ObjectRemoved:*"]}
    s3.put_bucket_notification_configuration(Bucket="events", NotificationConfiguration={"QueueConfigurations": [other]})
    for commands in (feed, rule, rule):
        client.run(commands)
    assert rules() == (True, ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"])
