"""Each test runs the commands that messages advise about buckets, declarations, exports, migrations and sites."""

import json
import re

import pytest
from botocore.exceptions import ClientError

import damage
from bucketsd import ACCESS_KEY, SECRET_KEY, free_port, wait_until
from operator_shell import Shell, advised
from server_command import Server
from site_deployments import deployments
from test_advice import DATA, bucket_names, quoted, read, store
from test_declared import declare
from test_live_migration import jobs, migrate
from test_minio_exports import Side
from test_minio_volume import minio
from test_replication import rules
from test_replication_targets import adding, versioned
from test_site_restores import back_up, restore, sites_with_a_tier
from test_tiers import new_node
from wire import Wire

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]


@pytest.fixture(scope="module")
def node():
    with new_node() as node:
        yield node.start()


@pytest.fixture(scope="module")
def remote():
    with new_node() as remote:
        yield remote.start()


@pytest.fixture
def like_minio():
    """A node of its own, with root keys that mc can take from a URL."""
    with Server("data") as node:
        yield node.start()


@pytest.fixture
def shell(node):
    return Shell(node)


def gateway_to(remote, bucket, tmp_path):
    """The arguments of `bucketsctl gateway add`."""
    store(remote, bucket, "key")
    (tmp_path / "secret").write_text(remote.secret_key)
    keys = ["--remote-access-key", remote.access_key, "--remote-secret-file", tmp_path / "secret"]
    return quoted(bucket, "--bucket", bucket, "--remote-endpoint", remote.endpoint, *keys)


def notify(node, bucket, target):
    rule = {"QueueArn": f"arn:minio:sqs::{target}:webhook", "Events": ["s3:ObjectCreated:*"]}
    node.client().put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [rule]})


def notifies(node, bucket):
    return "QueueConfigurations" in node.client().get_bucket_notification_configuration(Bucket=bucket)


def user_with(node, shell, name, *actions):
    """The keys of a new user who may do only these actions."""
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}]}
    file = node.directory / f"{name}.json"
    keys = [{"user": name, "accessKey": name, "secretKey": f"secret-of-{name}"}]
    file.write_text(json.dumps({"policies": {name: {"document": policy}}, "users": {name: {"policies": [name]}}, "keys": keys}))
    shell.run(quoted("bucketsctl", "apply", file))
    return name, f"secret-of-{name}"


# Buckets


def test_a_bucket_that_was_created_without_versioning_gets_it(node, shell):
    access_key, secret_key = user_with(node, shell, "creator", "s3:CreateBucket", "s3:ListBucket", "s3:GetBucketLocation")
    creator = Shell(node)
    creator.environment |= {"BUCKETS_ROOT_ACCESS_KEY": access_key, "BUCKETS_ROOT_SECRET_KEY": secret_key}
    shell.follow(creator.refusal("bucketsctl bucket add half-done --versioning"), "bucketsctl bucket versioning")
    assert node.client().get_bucket_versioning(Bucket="half-done")["Status"] == "Enabled"


def test_a_bucket_with_too_many_versions_for_a_forced_removal_is_emptied(node, shell):
    versioned("huge", node)
    s3 = node.client(retries=3)
    for first in range(0, 11_000, 1000):
        s3.delete_objects(Bucket="huge", Delete={"Objects": [{"Key": str(first + number)} for number in range(1000)], "Quiet": True})
    with Wire(node) as wire:
        refusal = wire.request("DELETE", "/huge", headers={"x-minio-force-delete": "true"})
    shell.follow(refusal.body.decode(), "bucketsctl batch delete", "huge")
    s3.delete_bucket(Bucket="huge")


def test_a_manifest_that_was_taken_for_a_list_of_keys_is_read_as_a_manifest(node, shell, tmp_path):
    s3 = store(node, "listed", "key", "other")
    s3.put_object(Bucket="listed", Key="manifest", Body=b"listed,key\n")
    done = shell.attempt("bucketsctl batch delete listed --keys-in listed/manifest --yes")
    flag = re.search(r"`bucketsctl batch` read manifests with (--[a-z]+)", done.stdout + done.stderr)
    assert flag, done
    (tmp_path / "manifest").write_text("listed,key\n")
    shell.run(f"bucketsctl batch delete listed {flag[1]} {tmp_path}/manifest --report listed/report")
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket="listed")["Contents"]][:2] == ["manifest", "other"]


def test_a_job_that_has_failed_goes_on_when_its_report_fits(node, shell):
    s3 = store(node, "cleared", "key")
    store(node, "reports", "earlier")
    shell.run("bucketsctl bucket quota reports --size 1KiB")
    show = advised(shell.run("bucketsctl batch delete cleared --report reports --yes --detach"), "bucketsctl job show")
    wait_until(lambda: "to continue" in shell.attempt(show).stdout, 120, lambda: shell.attempt(show))
    shell.run("bucketsctl bucket quota reports --unlimited")
    shell.follow(shell.attempt(show).stdout, "bucketsctl job resume")
    wait_until(lambda: s3.list_objects_v2(Bucket="reports")["KeyCount"] > 1, 120, lambda: shell.attempt(show))
    assert s3.list_objects_v2(Bucket="cleared")["KeyCount"] == 0


def test_replication_is_set_up_as_the_refusals_say(like_minio, remote, tmp_path):
    node = like_minio
    shell = Shell(node)
    versioned("copied", node, remote)
    node.client().put_object(Bucket="copied", Key="key", Body=DATA)
    arguments = adding("other", remote.endpoint, "copied", (remote.access_key, remote.secret_key), tmp_path)[3:]
    shell.follow(shell.run("bucketsctl replication target list"), "bucketsctl replication target add", quoted(*arguments))

    target = remote.endpoint.replace("//", f"//{remote.access_key}:{remote.secret_key}@")
    side = Side(node.endpoint, tmp_path, (node.access_key, node.secret_key))
    refusal = side.mc(f"replicate add s/copied --remote-bucket {target}/copied --bandwidth 1G", code=1)
    Shell(remote).follow(refusal, "bucketsctl bucket limit", "copied --bytes 100MiB")
    assert "100 MiB" in Shell(remote).run("bucketsctl bucket limit copied")

    # Jobs that wait for a target that does not answer take all places for jobs.
    with new_node() as silent:
        versioned("blocking", node, silent.start())
        node.control(*adding("silent", silent.endpoint, "blocking", (silent.access_key, silent.secret_key), tmp_path), check=True)
        node.client().put_bucket_replication(Bucket="blocking", ReplicationConfiguration=rules(target="silent"))
    node.client().put_object(Bucket="blocking", Key="key", Body=b"")
    started = shell.run("for _ in $(seq 100); do bucketsctl batch replicate blocking --detach; done")
    refusal = side.mc(f"replicate add s/copied --remote-bucket {target}/copied --replicate delete-marker,existing-objects", code=1)
    shell.run(advised(started, "bucketsctl job show").replace("show", "cancel"))
    shell.follow(refusal, "bucketsctl batch replicate")
    assert read(remote, "copied", "key") == DATA


def test_events_for_a_target_that_left_the_configuration_wait_until_it_is_added():
    with new_node().configure(f'[events.targets]\norders = "http://127.0.0.1:{free_port()}/"\n') as node:
        s3 = store(node.start(), "notifying")
        notify(node, "notifying", "orders")
        s3.put_object(Bucket="notifying", Key="key", Body=b"")
        assert node.terminate() == 0
        (node.directory / "node.toml").write_text("")
        node.start()
        wait_until(lambda: "event target add" in node.log() and node.metric("buckets_events_waiting"), 60, node.log_tail)
        Shell(node).follow(node.log(), "bucketsctl event target add", "orders --url discard:")
        wait_until(lambda: node.metric("buckets_events_waiting") == 0, 120, node.log_tail)
        assert node.metric("buckets_events_dropped_total") == 0


# Exports and declarations


@pytest.mark.parametrize("flags", ["", "--buckets-only"])
def test_an_exported_gateway_bucket_does_not_come_back_as_a_plain_bucket(node, remote, shell, tmp_path, flags):
    name = f"gate{len(flags)}"
    place = gateway_to(remote, name, tmp_path)
    shell.run(f"bucketsctl gateway add {place}")
    exported = shell.attempt(f"bucketsctl export {flags}")
    (tmp_path / "exported").write_text(exported.stdout)
    shell.run(f"bucketsctl gateway remove {name}")
    applied = shell.attempt(f"bucketsctl apply {tmp_path}/exported")
    assert name not in bucket_names(node)
    shell.follow(applied.stderr, "bucketsctl gateway add", place)
    if not flags:
        shell.follow(exported.stderr, "bucketsctl apply", f"{tmp_path}/exported")
    assert read(node, name, "key") == DATA


def test_what_a_start_does_not_declare_is_done_by_hand(remote, tmp_path):
    with new_node() as node:
        shell = Shell(node.start())
        store(node, "assets", "key")
        assert node.terminate() == 0
        file = declare(node, {"buckets": {"assets": {"settings": {"policy": "download"}}, "declared": {"gateway": True}}})
        node.start()
        advice = wait_until(lambda: "gateway add" in shell.concerns("") and shell.concerns(""), tell=node.info)
        shell.follow(advice, "bucketsctl gateway add", gateway_to(remote, "declared", tmp_path))
        assert "assets" in shell.follow(advice, "bucketsctl apply", FILE=str(file))
        shell.run(quoted("bucketsctl", "apply", file))
        assert node.terminate() == 0
        assert node.start().ask("/assets")[0] == 200 and "declar" not in shell.concerns("")
        assert read(node, "declared", "key") == DATA


def test_an_export_keeps_what_the_format_of_minio_cannot(tmp_path):
    (tmp_path / "passphrase").write_text("a passphrase that is long enough\n")
    file = quoted(tmp_path / "passphrase")
    with Server("data") as node, new_node() as empty:
        shell = Shell(node.start())
        side = Side(node.endpoint, tmp_path, (node.access_key, node.secret_key))
        side.iam.create_user(UserName="bounded", PermissionsBoundary="arn:aws:iam::aws:policy/readonly")
        refusal = side.mc("admin cluster iam export s --debug", code=1)
        shell.follow(refusal, "bucketsctl export", f"{file} --output {tmp_path}/export")

        # An editor has converted the line ends.
        (tmp_path / "converted").write_bytes((tmp_path / "export").read_bytes().replace(b"\n", b"\r\n"))
        other = Shell(empty.start())
        refusal = other.refusal(f"bucketsctl restore {tmp_path}/converted --passphrase-file {file}")
        shell.follow(refusal, "bucketsctl export", f"{file} --output {tmp_path}/again")
        other.run(f"bucketsctl restore {tmp_path}/again --passphrase-file {file}")
        assert "PermissionsBoundary" in Side(empty.endpoint, tmp_path).iam.get_user(UserName="bounded")["User"]


def test_settings_that_are_too_large_for_an_archive_are_exported(tmp_path):
    with Server("data") as node:
        s3 = node.start().client(retries=3)
        lifecycle = [
            {"ID": f"{number:0200}", "Status": "Enabled", "Filter": {"Prefix": f"{number:0700}"}, "Expiration": {"Days": 9}}
            for number in range(60)
        ]
        names = [f"large{number}" for number in range(290)]
        for name in names:
            s3.create_bucket(Bucket=name)
            s3.put_bucket_lifecycle_configuration(Bucket=name, LifecycleConfiguration={"Rules": lifecycle})
        refusal = Side(node.endpoint, tmp_path, (node.access_key, node.secret_key)).mc("admin cluster bucket export s --debug", code=1)
        exported = json.loads(Shell(node).attempt(advised(refusal, "bucketsctl export")).stdout)["buckets"]
        assert [len(exported[name]["settings"]["lifecycle"]["Rule"]) for name in names] == [60] * len(names)


# Migrations


def test_a_live_migration_is_finished_as_its_refusals_say(node, remote, shell):
    store(remote, "moving", "key")
    only = ["--bucket", "moving"]
    migrate(node, remote.endpoint, "--live", "--paused", *only)
    with pytest.raises(ClientError) as raised:
        node.client().put_bucket_versioning(Bucket="moving", VersioningConfiguration={"Status": "Enabled"})
    finish = advised(str(raised.value), "bucketsctl migrate").split()[2:]
    shell.follow(migrate(node, remote.endpoint, *finish, *only, status=1).stderr, "bucketsctl job resume")
    migrate(node, remote.endpoint, *finish, *only)
    node.client().put_bucket_versioning(Bucket="moving", VersioningConfiguration={"Status": "Enabled"})
    remote.client().delete_object(Bucket="moving", Key="key")
    assert read(node, "moving", "key") == DATA


def test_a_migration_that_may_no_longer_read_its_source_is_given_up(node, remote, shell, tmp_path):
    store(remote, "stalled", "key")
    access_key, secret_key = user_with(remote, Shell(remote), "mover", "s3:*", "admin:*")
    (keys := tmp_path / "keys.toml").touch(0o600)
    keys.write_text(f'access_key = "{access_key}"\nsecret_key = "{secret_key}"\n')
    only = ["--bucket", "stalled"]
    shell.run(quoted("bucketsctl", "migrate", remote.endpoint, "--source-credentials", keys, "--live", "--paused", *only))
    node.client().put_object(Bucket="stalled", Key="own", Body=DATA)
    # A key that a client has changed is known here, but its body is still at the source.
    shell.run("bucketsctl job pause")
    node.client().put_object_tagging(Bucket="stalled", Key="key", Tagging={"TagSet": []})
    Shell(remote).run("bucketsctl user disable mover")
    shell.run("bucketsctl job resume")
    shell.run(f"bucketsctl job resume {jobs(node)['stalled']['id']}")
    shell.follow(migrate(node, remote.endpoint, "--finish", *only, status=1).stderr, "bucketsctl job cancel")
    assert "finished the live migration" in migrate(node, remote.endpoint, "--finish", "--ignore-problems", *only, status=1).stdout
    assert read(node, "stalled", "own") == DATA


def test_a_migration_whose_changes_cannot_be_mirrored_is_ended():
    with new_node() as node, new_node() as source:
        shell = Shell(node.start())
        store(source.start(), "mirrored", "key")
        migrate(node, source.endpoint, "--live", "--mirror")
        wait_until(lambda: jobs(node)["mirrored"]["state"] != "running", 120, lambda: jobs(node))
        source.kill()
        node.client(retries=3).put_object(Bucket="mirrored", Key="own", Body=DATA)
        wait_until(lambda: "without these changes" in shell.concerns(""), 200, lambda: shell.concerns(""))
        flags = re.search("without these changes, repeat `bucketsctl migrate --live` with (.*)", shell.concerns(""))[1].split()
        assert "finished the live migration" in migrate(node, source.endpoint, "--live", *flags, status=1).stdout
        wait_until(lambda: "without these changes" not in shell.concerns(""), 120, lambda: shell.concerns(""))
        assert read(node, "mirrored", "own") == read(node, "mirrored", "key") == DATA


def test_a_migrated_rule_gets_its_target(node, remote, shell):
    Shell(remote).run("bucketsctl event target add orders --url discard:")
    store(remote, "notifying", "key")
    notify(remote, "notifying", "orders")
    advice = migrate(node, remote.endpoint, "--bucket", "notifying").stderr
    shell.follow(advice, "bucketsctl event target add", re.search("add a target `(.*?)`", advice)[1] + " --url discard:")
    migrate(node, remote.endpoint, "--bucket", "notifying", "--finish")
    assert notifies(node, "notifying") and read(node, "notifying", "key") == DATA


def test_users_that_no_archive_and_no_variable_bring_along_are_migrated(node, shell, tmp_path):
    keys = tmp_path / "keys.toml"
    keys.touch(0o600)
    keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
    with minio(tmp_path) as theirs, Server("data", MINIO_ETCD_ENDPOINTS=f"http://127.0.0.1:{free_port()}") as refusing:
        url = theirs.meta.endpoint_url
        theirs.create_bucket(Bucket="of-minio")
        theirs.put_object(Bucket="of-minio", Key="key", Body=DATA)
        Side(url, tmp_path).mc("admin user add s shop secret-of-shop", "admin policy attach s readonly --user shop")

        source = quoted(url, "--source-credentials", keys)
        shell.follow(refusing.refusal(), "bucketsctl migrate", source)
        assert node.client("shop", "secret-of-shop").get_object(Bucket="of-minio", Key="key")["Body"].read() == DATA

        Side(url, tmp_path).mc("admin user add s later secret-of-later", "admin policy attach s readonly --user later")
        ours = Side(node.endpoint, tmp_path, user_with(node, shell, "importer", "s3:*", "admin:*"))
        refusal = ours.import_files("iam", {"policies.json": {"long": [{}] * 200_000}}, code=1)
        shell.follow(refusal, "bucketsctl migrate", source)
        assert node.client("later", "secret-of-later").get_object(Bucket="of-minio", Key="key")["Body"].read() == DATA


# Sites


def site_arguments(site, own):
    keys = ["--remote-access-key", site.access_key, "--remote-secret-file", site.secret_file]
    return quoted(site.name, site.endpoint, *keys, "--own-name", own.name)


def status_with(site, words):
    """What `bucketsctl site status` prints, as soon as it has these words."""

    def status():
        return " ".join((site.control("site", "status").stdout + Shell(site).concerns("")).split())

    wait_until(lambda: words in status(), 120, status)
    return status()


def test_sites_are_joined_and_mended_as_their_messages_say():
    with deployments("east", "west", "north") as (east, west, north):
        shell = Shell(east)
        store(east, "kept", "key")
        add = shell.refusal(f"bucketsctl site update west --url {west.endpoint}")
        add = f"{advised(add, 'bucketsctl site add')} {site_arguments(west, east)}"
        assert "nothing was changed" in shell.refusal(f"{add} --own-url http://127.0.0.1:{free_port()}")
        # Before the sites share a key, west cannot tell east from another server that refuses its request.
        Shell(west).follow(shell.refusal(f"{add} --own-url {north.endpoint}"), "bucketsctl site update", NAME="east", URL=east.endpoint)
        store(west, "from-west", "key")
        west.wait_until_sent()
        assert east.keys("from-west") == west.keys("kept") == ["key"]

        shell.run("bucketsctl event target add orders --url discard:")
        notify(east, "kept", "orders")
        Shell(west).follow(status_with(west, "event target add"), "bucketsctl event target add", "orders --url discard:")
        wait_until(lambda: notifies(west, "kept"), 120)


def test_a_site_that_was_restored_from_before_another_joined_is_added_again():
    with deployments("east", "west", "north") as (east, west, north):
        east.add(west)
        west.wait_until_sent()
        back_up(west)
        west.start()
        east.add(north)
        store(west, "kept", "key")
        west.wait_until_sent()
        restore(west)
        west.start()
        advice = status_with(west, "does not know the site north")
        Shell(east).follow(advice, "bucketsctl site add", site_arguments(west, east).removeprefix("west "))
        store(west, "later", "key")
        wait_until(lambda: "later" in bucket_names(north) and north.keys("later"), 120, west.sites)
        assert read(west, "kept", "key") == DATA


def test_an_unconfirmed_site_gets_its_declaration_by_hand():
    with deployments("east", "west") as (east, west):
        east.add(west)
        west.wait_until_sent()
        east.kill()
        west.terminate()
        file = declare(west, {"buckets": {"assets": {}}})
        shell = Shell(west.start(120))
        advice = wait_until(lambda: "no other site has confirmed" in shell.concerns("") and shell.concerns(""), tell=west.info)
        shell.follow(advice.partition("no other site has confirmed")[2], "bucketsctl apply", str(file))
        assert bucket_names(west) == {"assets"}
        east.start()
        wait_until(lambda: bucket_names(east) == {"assets"}, 120, west.sites)


def test_a_restored_site_that_has_lost_objects_of_its_tier_is_filled_again():
    with sites_with_a_tier() as (east, west, remote):
        expected = read(east, "photos", "cold")
        back_up(west)
        west.start().control("tier", "empty", "COLD", check=True)
        wait_until(lambda: not remote.keys("tier"), 120)
        restore(west)
        advice = status_with(west.start(), "with empty disks")
        Shell(east).follow(advice, "bucketsctl site remove")
        west.kill()
        for disk in west.disks:
            damage.empty(disk)
        west.format().start()
        Shell(east).follow(advice, "bucketsctl site add", site_arguments(west, east))
        east.wait_until_sent()
        east.kill()
        assert read(west, "photos", "cold") == expected
