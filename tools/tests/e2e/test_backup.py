"""The encrypted backup of `bucketsctl export`, and `bucketsctl restore`."""

import contextlib
import json
import secrets
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest

from bucketsd import BINARIES, Bucketsd, clean_environment, run, wait_until
from deployment import Deployment
from errors import refused
from site_deployments import deployments
from test_documented_commands import Shell, commands_of
from test_notification_targets import webhook
from test_replication import rules
from test_replication_targets import adding, new_keys, versioned, wait_for_keys
from test_tiers import Tier, error_of, new_remote, set_rule

PASSPHRASE = "grüne Äpfel im Mai"
UNFINISHED = "the restore of a backup is not finished"


def new_node():
    return Bucketsd(name="backup", k=1, m=1, arguments=["--cache", "64MiB"]).format()


def ask(node, *arguments):
    return json.loads(node.control(*arguments, "--json", check=True).stdout)


def variables(access_key, secret_key):
    return {"BUCKETS_ROOT_ACCESS_KEY": access_key, "BUCKETS_ROOT_SECRET_KEY": secret_key}


def keys_in(answer):
    return answer["accessKey"], answer["secretKey"]


def iam_of(endpoint, access_key, secret_key):
    return boto3.client("iam", "us-east-1", endpoint_url=endpoint, aws_access_key_id=access_key, aws_secret_access_key=secret_key)


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def back_up(node, folder):
    """Returns the arguments that restore it."""
    (folder / "passphrase").write_text(PASSPHRASE + "\n")
    node.control("export", "--passphrase-file", folder / "passphrase", "--output", folder / "file", check=True)
    return "restore", folder / "file", "--passphrase-file", folder / "passphrase"


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    with new_node().configure('[audit]\nlog = "changes"\nfile = "audit.log"\n') as node:
        node.start().client().create_bucket(Bucket="photos")
        node.client().put_object(Bucket="photos", Key="cat", Body=b"cat")
        set_rule(node.client(), "photos", Expiration={"Days": 9})
        yield node, new_keys(node, "shop"), back_up(node, tmp_path_factory.mktemp("backup"))


def test_keys_come_back_at_once_and_rules_at_the_end(source):
    _, keys, restore = source
    assert keys[1].encode() not in restore[1].read_bytes() and restore[1].stat().st_mode & 0o077 == 0
    with new_node() as node:
        # As a declaration creates them.
        s3 = node.start().client()
        s3.create_bucket(Bucket="photos")
        set_rule(s3, "photos", Expiration={"Days": 1})
        new_keys(node, "shop")
        early, _ = keys_in(ask(node, "key", "add", "--user", "shop"))
        assert "without --finish" in error_of(node, *restore, "--finish")

        assert ask(node, *restore)["stage"] == "prepared"
        # The name of a replaced key is free again.
        new_keys(node, early)
        node.client(*keys).put_object(Bucket="photos", Key="cat", Body=b"cat")
        with refused(404):
            s3.get_bucket_lifecycle_configuration(Bucket="photos")
        assert UNFINISHED in node.control("info").stdout
        assert "--finish" in error_of(node, "export", *restore[2:])

        node.control("user", "disable", "shop", check=True)
        assert ask(node, *restore, "--finish")["changed"] and not ask(node, *restore)["changed"]
        assert s3.get_bucket_lifecycle_configuration(Bucket="photos")["Rules"][0]["Expiration"] == {"Days": 9}
        assert UNFINISHED not in node.control("info").stdout
        with refused(403):
            node.client(*keys).list_buckets()
        node.control(*restore, "--force", "--revert", "user/shop", check=True)
        node.client(*keys).list_buckets()


def test_a_restore_gives_back_no_rights_in_silence(source, tmp_path):
    with new_node() as node:
        node.start().client().create_bucket(Bucket="photos")
        keys = new_keys(node, "shop")
        restore = back_up(node, tmp_path)
        node.control("user", "disable", "shop", check=True)
        denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
        node.client().put_bucket_policy(Bucket="photos", Policy=document(denial))
        assert "it has made this backup" in error_of(node, *restore)
        with refused(403):
            node.client(*keys).list_buckets()
        kept = node.control(*restore, "--force")
        assert kept.returncode == 3 and "--revert user/shop" in kept.stderr and "--revert bucket/photos" in kept.stderr, kept
        with refused(403):
            node.client(*keys).list_buckets()
        node.control(*restore, "--force", "--revert", "user/shop", "--revert", "bucket/photos", check=True)
        node.client(*keys).list_buckets()
        log = node.control("log").stdout
        assert "/shop" in log and "photos" in log, log
        node.control(*restore, "--finish", check=True)
        assert "restored from another backup" in error_of(node, *source[2])


def test_a_restore_without_its_file_can_be_abandoned(source, tmp_path):
    _, keys, restore = source
    with new_node() as node:
        assert "no unfinished restore" in error_of(node.start(), "restore", "--abandon")
        node.control(*restore, check=True)
        assert node.control("restore").returncode != 0
        assert "root user" in run("bucketsctl", "restore", "--abandon", "--endpoint", node.endpoint, environment=variables(*keys)).stderr
        node.control("restore", "--abandon", check=True)
        back_up(node, tmp_path)
        node.client(*keys).head_bucket(Bucket="photos")


def test_each_kind_of_secret_is_restored_as_its_owner_stores_it(tmp_path):
    """The backup repeats the names for which secrets are encrypted, and the encoding of a tier."""
    with new_remote() as remote, new_node() as old, new_node() as new, webhook() as (url, _):
        tier = Tier(old.start(), remote.start()).add()
        old.control("gateway", "add", "far", *tier.flags(prefix="far"), check=True)
        versioned("photos", remote)
        old.control(*adding("other", remote.endpoint, "photos", (remote.access_key, remote.secret_key), tmp_path), check=True)
        old.control("event", "target", "add", "hook", "--url", url, check=True)
        restore = back_up(old, tmp_path)
        assert "--take-over" in error_of(new.start(), *restore) and new.client().list_buckets()["Buckets"] == []
        # It names all that the export could not decrypt, or does not know.
        assert "not in the backup" not in new.control(*restore, "--take-over", check=True).stderr
        new.client().list_objects_v2(Bucket="far")
        new.control("tier", "keys", tier.name, *tier.keys(), check=True)


@pytest.mark.long
def test_a_site_with_several_pages_of_records_is_restored_on_three_nodes(tmp_path):
    with deployments("east", "west") as (east, west):
        versioned("photos", east)
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "mine"}}
        east.client().put_bucket_encryption(Bucket="photos", ServerSideEncryptionConfiguration={"Rules": [rule]})
        east.add(west)
        keys = new_keys(west, "shop")
        west.wait_until_sent()
        iam = iam_of(east.endpoint, east.access_key, east.secret_key)
        policy = document({"Effect": "Allow", "Action": "s3:*", "Resource": "*", "Sid": "x" * 5900})
        for number in range(360):
            iam.create_policy(PolicyName=f"long{number}", PolicyDocument=policy)
        restore, state = back_up(east, tmp_path), state_of(east)
        assert restore[1].stat().st_size > 2 << 20 and "is a site" in error_of(east, *restore)
    master_keys = tmp_path / "master.keys"
    master_keys.touch(0o600)
    master_keys.write_text(secrets.token_hex(32))
    with Deployment() as deployment:
        first, second, third = (node.configure(f'master_keys = "{master_keys}"\n') for node in deployment.nodes)
        deployment.format().start()
        first.control(*restore, check=True)
        assert second.client(*keys, retries=5).put_object(Bucket="photos", Key="cat", Body=b"cat")["SSEKMSKeyId"] == "mine"
        third.control(*restore, "--finish", check=True)
        assert state_of(second) == state and "no other sites" in second.control("site", "status").stdout


@pytest.mark.parametrize(
    ("content", "message"),
    [
        # These two open the file, and the deployment refuses it because it has objects.
        ((PASSPHRASE + "\r\n").encode("utf-8-sig"), "this deployment is not new"),
        ((PASSPHRASE + " \r\n").encode("utf-16"), "this deployment is not new"),
        (b"another passphrase", "the passphrase is wrong"),
        (b"\n", "it is empty"),
        (b"one\ntwo\n", "several lines"),
        (b"x" * 5000, "more than 4096 bytes"),
    ],
    ids=range(6),
)
def test_files_with_a_passphrase(source, tmp_path, content, message):
    node, _, restore = source
    (tmp_path / "passphrase").write_bytes(content)
    assert message in error_of(node, *restore[:3], tmp_path / "passphrase")


def test_a_bad_backup_is_told_from_a_wrong_passphrase(source, tmp_path):
    node, _, restore = source
    good = restore[1].read_bytes()
    cut = [(good[:length], "cut short") for length in (0, 9, 30, 70, len(good) - 1)]
    for content, message in [*cut, (good[:-1] + bytes([good[-1] ^ 1]), "damaged"), (b"{}", "bucketsctl apply"), (b"text", "no backup")]:
        (tmp_path / "bad").write_bytes(content)
        assert message in error_of(node, "restore", tmp_path / "bad", *restore[2:])
    assert "bucketsctl restore" in error_of(node, "apply", restore[1])
    assert "its own passphrase" in error_of(node, "export", *restore[2:], "--output", restore[3])


def test_only_root_exports_secrets_and_each_attempt_is_audited(source, tmp_path):
    node, keys, restore = source
    before = restore[1].read_bytes()
    (tmp_path / "all").write_text(document({"Effect": "Allow", "Action": "*", "Resource": "*"}))
    for creation in [
        ("user", "add", "admin", "--policy", "AdministratorAccess"),
        ("account", "add", "tenant"),
        ("key", "add", "--expires", "1d"),
        ("key", "add", "--policy-file", tmp_path / "all"),
    ]:
        environment = variables(*keys_in(ask(node, *creation)))
        for command in [("export", *restore[2:], "--output", restore[1]), restore]:
            done = run("bucketsctl", *command, "--endpoint", node.endpoint, environment=environment)
            assert done.returncode == 1 and "the deployment's root user" in done.stderr, done
    assert restore[1].read_bytes() == before

    audit = node.directory / "audit.log"
    wait_until(lambda: audit.read_text().count("exportSecrets") == 5, tell=audit.read_text)
    assert keys[1] not in audit.read_text() + node.log()


@contextlib.contextmanager
def manual():
    """Yields a function that runs, against a node, the first command of the manual that contains a text."""
    shell = Shell()
    lines = [line for _, commands in commands_of("docs/reference/backup.md") for line in commands.splitlines()]
    # The manual leaves it to the reader how the objects of an export are copied.
    lines += ["rclone copy --metadata buckets: backup:", "rclone copy --metadata --ignore-existing backup: buckets:"]

    def follow(node, text, flags=""):
        remotes = {
            "BUCKETS_TYPE": "s3",
            "BUCKETS_PROVIDER": "Other",
            "BUCKETS_ENDPOINT": node.endpoint,
            "BUCKETS_ACCESS_KEY_ID": node.access_key,
            "BUCKETS_SECRET_ACCESS_KEY": node.secret_key,
            "BACKUP_TYPE": "alias",
            "BACKUP_REMOTE": str(shell.directory / "backup"),
        }
        shell.environment |= {f"RCLONE_CONFIG_{name}": value for name, value in remotes.items()}
        shell.environment |= variables(node.access_key, node.secret_key) | {"BUCKETS_ENDPOINT": node.endpoint, "RCLONE_EXCLUDE": "/far/**"}
        shell.run(next(line for line in lines if text in line).partition(" #")[0] + flags)

    try:
        yield follow
    finally:
        shutil.rmtree(shell.directory)


def state_of(node):
    identities = iam_of(node.endpoint, node.access_key, node.secret_key).get_account_authorization_details()
    del identities["ResponseMetadata"]
    return ask(node, "export"), identities, ask(node, "replication", "target", "list")


@pytest.mark.long
def test_a_lost_deployment_is_restored_by_the_manual(tmp_path):
    with new_remote() as remote, new_node() as old, new_node() as new, manual() as follow, webhook() as (url, events):
        for node in (old, new, remote):
            master_keys = node.directory / "master.keys"
            master_keys.touch(0o600)
            master_keys.write_text(secrets.token_hex(32))
            node.configure(f'master_keys = "{master_keys}"\n')
        theirs, s3 = remote.start().client(), old.start().client()
        shop, intern = new_keys(old, "shop"), new_keys(old, "intern")
        tenant = keys_in(ask(old, "account", "add", "tenant"))
        old.client(*tenant).create_bucket(Bucket="of-tenant")
        old.client(*shop).create_bucket(Bucket="of-shop")
        versioned("photos", old, remote)
        s3.create_bucket(Bucket="ledger", ObjectLockEnabledForBucket=True)
        for holder in [("account", "quota", "tenant"), ("user", "quota", "shop"), ("bucket", "quota", "photos")]:
            old.control(*holder, "--size", "1MiB", check=True)
        old.control("snapshot", "schedule", "ledger", "--every", "1h", "--keep", "2", check=True)
        old.control("bucket", "default-encryption", "on", check=True)
        denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
        s3.put_bucket_policy(Bucket="photos", Policy=document(denial | {"Principal": {"AWS": "arn:aws:iam::000000000000:user/intern"}}))
        iam = iam_of(old.endpoint, old.access_key, old.secret_key)
        iam.update_user(UserName="intern", NewUserName="renamed")
        arn = iam.create_policy(PolicyName="twice", PolicyDocument=document(denial))["Policy"]["Arn"]
        iam.create_policy_version(PolicyArn=arn, PolicyDocument=document(denial | {"Sid": "second"}))

        tier = Tier(old, remote).add()
        tier.put("cold", b"cold" * 5000)
        set_rule(s3, tier.bucket, Transitions=[{"Days": 30, "StorageClass": tier.name}])
        theirs.create_bucket(Bucket="far")
        theirs.put_object(Bucket="far", Key="page", Body=b"newer")
        old.control("gateway", "add", "far", "--remote-endpoint", remote.endpoint, "--bucket", "far", *tier.keys(), check=True)
        old.control(*adding("other", remote.endpoint, "photos", (remote.access_key, remote.secret_key), tmp_path), check=True)
        s3.put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules())
        s3.put_object(Bucket="photos", Key="cat", Body=b"cat")
        wait_for_keys(remote, "photos", ["cat"])
        (tmp_path / "token").write_text("token")
        old.control("event", "target", "add", "hook", "--url", f"{url}/hook", "--token-file", tmp_path / "token", check=True)
        rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
        s3.put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration={"QueueConfigurations": [rule]})

        for command in ("openssl", "buckets: backup:", "bucketsctl export"):
            follow(old, command)
        state, pieces, copies = state_of(old), tier.pieces(), theirs.list_object_versions(Bucket="photos")["Versions"]
        old.end()

        new.access_key, new.secret_key = "another-root", "another-password"
        s3 = new.start().client()
        follow(new, "bucketsctl restore", " --take-over")
        with refused(403):
            s3.put_object(Bucket="far", Key="page", Body=b"older")
        with refused(403):
            s3.delete_object(Bucket="far", Key="page")
        follow(new, "backup: buckets:")
        new.kill()
        new.start()
        s3 = new.client()
        follow(new, "--finish")

        assert state_of(new) == state
        cat = new.client(*shop).get_object(Bucket="photos", Key="cat")
        assert (cat["Body"].read(), cat["ServerSideEncryption"]) == (b"cat", "AES256")
        with refused(403, "AccessDenied"):
            new.client(*intern).get_object(Bucket="photos", Key="cat")
        assert [bucket["Name"] for bucket in new.client(*tenant).list_buckets()["Buckets"]] == ["of-tenant"]
        assert s3.get_object(Bucket="far", Key="page")["Body"].read() == b"newer"
        s3.put_object(Bucket="far", Key="later", Body=b"x")
        s3.delete_object(Bucket="photos", Key="cat", VersionId=cat["VersionId"])
        s3.put_object(Bucket="photos", Key="dog", Body=b"dog")
        wait_for_keys(remote, "photos", ["cat", "dog"])
        assert theirs.list_object_versions(Bucket="photos", Prefix="cat")["Versions"] == copies
        wait_until(lambda: events)
        assert set(events) == {("/hook", "Bearer token", "photos/dog")}

        tier.node, tier.s3 = new, s3
        tier.put("cold", tier.read("cold"))
        assert set(tier.pieces()) > set(pieces)
        s3.delete_object(Bucket=tier.bucket, Key="cold")
        wait_until(lambda: (tier.state()["usage"] or {}).get("bodies") == 0, 180, tier.state)
        new.control("tier", "remove", tier.name, check=True)
        assert tier.pieces() == pieces


@pytest.mark.long
def test_both_runs_go_on_after_a_crash(tmp_path):
    with new_node() as old, new_node() as new:
        s3 = old.start().client()
        names = [f"bucket-{number:03}" for number in range(210)]
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda name: s3.create_bucket(Bucket=name), names))
        for name in names[::10]:
            set_rule(s3, name, Expiration={"Days": 9})
        keys = new_keys(old, "shop")
        restore = back_up(old, tmp_path)
        s3 = new.start().client(retries=3)

        def has_rules(name=names[0]):
            with contextlib.suppress(s3.exceptions.ClientError):
                return s3.get_bucket_lifecycle_configuration(Bucket=name)
            return None

        for flags, has_begun in [([], lambda: s3.list_buckets()["Buckets"]), (["--finish"], has_rules)]:
            command = [BINARIES / "bucketsctl", *restore, *flags, "--endpoint", new.endpoint]
            with subprocess.Popen(command, env=clean_environment() | variables(new.access_key, new.secret_key)):
                wait_until(has_begun)
                new.kill()
            new.start().control(*restore, *flags, check=True)
        assert [bucket["Name"] for bucket in new.client(*keys).list_buckets()["Buckets"]] == names
        assert list(filter(has_rules, names)) == names[::10]


@pytest.mark.long
def test_stores_that_are_lost_too_hold_up_nothing_else(tmp_path):
    with new_remote() as remote, new_node() as old, new_node() as new:
        tier = Tier(old.start(), remote.start()).add()
        old.control("gateway", "add", "far", *tier.flags(prefix="far"), check=True)
        keys = new_keys(old, "shop")
        restore = (*back_up(old, tmp_path), "--take-over")
        remote.end()
        assert "bucket far: " in error_of(new.start(), *restore)
        new.client(*keys).put_object(Bucket=tier.bucket, Key="early", Body=b"x")
        new.control(*restore, "--skip", "far", check=True)
        assert ask(new, *restore, "--skip", "far", "--finish")["stage"] == "finished"
        assert [found["name"] for found in ask(new, "tier", "list")] == [tier.name]
