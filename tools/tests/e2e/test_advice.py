"""Each test causes a state in which a message advises a command, runs the printed command, and checks that the problem is gone."""

import contextlib
import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import urllib.request

import pytest
from botocore.exceptions import ClientError

import damage
import old_disks
from bodies import MIB, body
from bucketsd import Bucketsd, free_port, scratch, wait_until
from deployment import Deployment, Node
from operator_shell import Shell, advised
from real_mc import Mc
from server_command import Server
from site_deployments import deployments
from test_live_migration import migrate
from test_migrate_disks import SSE_S3, STATIC_KEY
from test_minio_volume import keys_on_drives, minio, node_on, wait_converted
from test_modest import mounted
from test_replication import rules
from test_splits import new_disks
from test_tiers import Tier, new_node, new_remote

# A shell would split this name, and take the apostrophe for a quote.
AWKWARD = "ann's data"
DATA = body(MIB, "advice")


@pytest.fixture(scope="module")
def node():
    # Nobody answers at the target of replication.
    with new_node().configure(f'[replication.targets]\nbackup = "http://access:secret@127.0.0.1:{free_port()}/backup"\n') as node:
        yield node.start()


@pytest.fixture
def shell(node):
    return Shell(node)


@pytest.fixture
def folder():
    """A folder whose path needs quotes."""
    parent = scratch("advice")
    (parent / AWKWARD).mkdir()
    yield parent / AWKWARD
    shutil.rmtree(parent)


def quoted(*words):
    return shlex.join(map(str, words))


def read(node, bucket, key):
    return node.client(retries=3).get_object(Bucket=bucket, Key=key)["Body"].read()


def store(node, bucket, *keys):
    s3 = node.client(retries=3)
    s3.create_bucket(Bucket=bucket)
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key, Body=DATA)
    return s3


def bucket_names(node):
    return {bucket["Name"] for bucket in node.client().list_buckets()["Buckets"]}


@contextlib.contextmanager
def started(command):
    """Runs a printed command that starts a node, on a free port."""
    with Bucketsd(name="printed") as node:
        line = f"exec {command} --cores 1 --listen {node.host}:{node.port}"
        with node.log_path.open("ab") as log:
            node.process = subprocess.Popen(["sh", "-c", line], env=Shell(node).environment, stdout=log, stderr=log)
        node.wait_ready()
        yield node


# Users and keys


def test_advice_for_a_user_of_an_account_leaves_its_namesake_alone(node, shell):
    def policies(*account):
        users = json.loads(node.control("user", "list", *account, "--json", check=True).stdout)
        return next(user["policies"] for user in users if user["name"] == "ann")

    shell.run("bucketsctl account add tenant && bucketsctl user add ann")
    shell.follow(shell.run("bucketsctl user add ann --account tenant"), "bucketsctl policy attach")
    assert policies() == [] and len(policies("--account", "tenant")) == 1

    key = json.loads(shell.follow(shell.refusal("bucketsctl key add ann --account tenant"), "bucketsctl key add", "--json"))
    assert key["accessKey"] in shell.run("bucketsctl key list --account tenant")
    node.client(key["accessKey"], key["secretKey"]).create_bucket(Bucket="of-tenant")


def test_advice_for_a_user_quotes_its_name(node, shell):
    shell.follow(shell.run(quoted("bucketsctl", "user", "add", AWKWARD)), "bucketsctl policy attach")
    key = json.loads(shell.follow(shell.refusal(quoted("bucketsctl", "key", "add", AWKWARD)), "bucketsctl key add", "--json"))
    node.client(key["accessKey"], key["secretKey"]).create_bucket(Bucket="of-ann")


def test_a_key_that_differs_from_its_declaration_is_replaced(node, shell, tmp_path):
    def apply(secret):
        declared = {"users": {"app": {"policies": ["readwrite"]}}, "keys": [{"user": "app", "accessKey": "of-app", "secretKey": secret}]}
        (tmp_path / "declared.json").write_text(json.dumps(declared))
        done = node.control("apply", tmp_path / "declared.json")
        return done.stdout + done.stderr

    apply("the-first-secret")
    shell.follow(apply("the-second-secret"), "bucketsctl key remove")
    assert "key remove" not in apply("the-second-secret")
    node.client("of-app", "the-second-secret").list_buckets()


def test_each_kind_of_export_is_sent_to_the_command_that_reads_it(node, shell, tmp_path):
    store(node, "exported")
    plain, encrypted, passphrase = tmp_path / "plain", tmp_path / "encrypted", tmp_path / "passphrase"
    passphrase.write_text("a passphrase that is long enough\n")
    plain.write_text(shell.attempt("bucketsctl export --buckets-only").stdout)
    shell.run(f"bucketsctl export --passphrase-file {passphrase} --output {encrypted} && bucketsctl bucket remove exported")
    shell.follow(shell.refusal(f"bucketsctl restore {plain} --passphrase-file {passphrase}"), "bucketsctl apply", str(plain))
    assert "exported" in bucket_names(node)
    with new_node() as empty:
        other = Shell(empty.start())
        other.follow(other.refusal(f"bucketsctl apply {encrypted}"), "bucketsctl restore", f"{encrypted} --passphrase-file {passphrase}")
        assert "exported" in bucket_names(empty)


def test_keys_for_people_are_allowed_again(shell):
    shell.run("bucketsctl key sso forbid")
    shell.follow(shell.run("bucketsctl key sso status"), "bucketsctl key sso allow")
    assert json.loads(shell.run("bucketsctl key sso status --json"))["isAllowed"]


# Buckets


def test_a_bucket_with_objects_a_snapshot_and_a_fork_is_removed(node, shell):
    s3 = store(node, "crowded", "key")
    shell.follow(shell.run("bucketsctl snapshot list crowded"), "bucketsctl snapshot create", "first")
    shell.run("bucketsctl bucket fork crowded forked --snapshot first")
    assert "first" in shell.follow(shell.refusal("bucketsctl bucket remove crowded"), "bucketsctl snapshot list")
    shell.follow(shell.refusal("bucketsctl bucket remove forked"), "bucketsctl bucket remove")
    assert read(node, "crowded", "key") == DATA

    s3.delete_object(Bucket="crowded", Key="key")
    with pytest.raises(ClientError) as raised:
        s3.delete_bucket(Bucket="crowded")
    shell.follow(str(raised.value), "bucketsctl snapshot remove", "crowded first")

    s3.put_object(Bucket="crowded", Key="later", Body=b"")
    wait_until(lambda: "batch delete" in shell.refusal("bucketsctl bucket remove crowded"))
    shell.follow(shell.refusal("bucketsctl bucket remove crowded"), "bucketsctl batch delete")
    shell.run("bucketsctl bucket remove crowded")
    assert not {"crowded", "forked"} & bucket_names(node)


def test_commands_that_need_versioning_say_how_to_enable_it(node, shell):
    s3 = store(node, "history")
    keep = "bucketsctl version keep history --newest 5"
    shell.follow(shell.refusal(keep), "bucketsctl bucket versioning")
    shell.run(keep)

    s3.put_object(Bucket="history", Key="key", Body=b"old")
    s3.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Suspended"})
    s3.put_object(Bucket="history", Key="key", Body=b"new")
    restore = "bucketsctl version restore history key"
    shell.follow(shell.refusal(restore), "bucketsctl bucket versioning")
    shell.run(restore)
    assert read(node, "history", "key") == b"old"
    assert s3.get_object(Bucket="history", Key="key", VersionId="null")["Body"].read() == b"new"


@pytest.mark.long
def test_mc_accepts_what_is_advised_in_place_of_a_refused_command(node, shell, tmp_path):
    mc = Mc(tmp_path, s=node.endpoint.replace("//", f"//{node.access_key}:{node.secret_key}@"))

    def follow(refused_line, beginning, target, **placeholders):
        status, said = mc.run(refused_line)
        assert status == 1, said
        command = advised(said, beginning).rstrip(".")
        for name, value in placeholders.items():
            command = command.replace(name, value)
        mc.piped(*command.split()[1:], *target.split())

    s3 = store(node, "with-mc")
    follow("version enable s/with-mc --excluded-prefixes logs/", "mc ilm rule add", "s/with-mc", PREFIX="logs/")
    follow("ilm rule add s/with-mc --expire-days 7 --expire-all-object-versions", "mc ilm rule add", "s/with-mc", DAYS="7")
    stored = s3.get_bucket_lifecycle_configuration(Bucket="with-mc")["Rules"]
    assert sorted(rule["NoncurrentVersionExpiration"]["NoncurrentDays"] for rule in stored) == [1, 7]

    shell.follow(shell.run("bucketsctl event target list"), "bucketsctl event target add", "of-mc --url discard:")
    rule = "s/with-mc arn:minio:sqs::of-mc:webhook"
    follow(f"event add {rule} --event put,get", "mc event add --event put,delete", rule)
    follow("admin config reset s notify_webhook:of-mc", "mc event rm", f"{rule} --event put,delete")
    shell.run("bucketsctl event target remove of-mc")


# Work in the background


def test_a_paused_scrub_goes_on(shell):
    shell.follow(shell.run("bucketsctl scrub pause"), "bucketsctl scrub start")
    shell.wait_until_gone("scrubs are paused")
    shell.run("bucketsctl scrub pause")
    shell.follow(shell.wait_for("scrubs are paused"), "bucketsctl scrub resume")
    shell.wait_until_gone("scrubs are paused")


def test_a_paused_batch_job_is_resumed_or_ended(node, shell):
    s3 = store(node, "copied", "key")
    shell.run("bucketsctl bucket versioning copied on")
    s3.put_bucket_replication(Bucket="copied", ReplicationConfiguration=rules(target="backup"))
    show = advised(shell.run("bucketsctl batch replicate copied --detach"), "bucketsctl job show")
    job = show.split()[-1]
    for command, state in (("bucketsctl job resume", "running"), ("bucketsctl job cancel", "cancelled")):
        shell.run(f"bucketsctl job pause {job}")
        shell.follow(shell.wait_for(f"job {job} is paused"), command)
        assert json.loads(shell.attempt(f"{show} --json").stdout)["state"] == state
    shell.wait_until_gone(job)


def test_the_upgrade_is_finished_as_info_advises(tmp_path):
    old_disks.unpack(old_disks.ARCHIVES / "level11.tar.xz", tmp_path)
    with old_disks.node(tmp_path, free_port()) as node:
        shell = Shell(node.start())
        shell.follow(shell.wait_for("an upgrade can be finished"), "bucketsctl upgrade finish")
        shell.wait_until_gone("an upgrade can be finished")


# Paths that need quotes


def test_a_formatted_node_starts_with_a_new_certificate(folder):
    shell = Shell()
    for name in ("disk1", "disk2"):
        (folder / name).mkdir()
    disks = quoted("--disks", folder / "disk{1...2}")
    keys = "BUCKETS_ROOT_ACCESS_KEY=root-of-the-test BUCKETS_ROOT_SECRET_KEY=secret-of-the-test"
    start = f"{keys} bucketsd {disks} --listen 127.0.0.1:0"
    formatted = shell.follow(shell.refusal(start), "bucketsctl format", f"{disks} --ec 1+1 --small-disks")
    refusal = shell.refusal(f"{start} --https-listen 127.0.0.1:0")
    signed = shell.follow(refusal, "bucketsctl tls self-signed", quoted("127.0.0.1", "--out", folder))
    address = f"127.0.0.1:{free_port()}"
    flags = advised(signed, "--https-listen").replace(":9443", address)
    with started(f"{advised(formatted, 'bucketsd --disks')} {flags}"):
        trusted = ssl.create_default_context(cafile=shlex.split(advised(signed, "--cacert"))[1])
        assert urllib.request.urlopen(f"https://{address}/ready", context=trusted).status == 200


def test_a_new_cluster_file_leads_to_a_running_node_with_private_files(folder):
    shell = Shell()
    file = folder / "cluster.toml"
    disks = folder.parent / "disk{1...2}"
    for name in ("disk1", "disk2"):
        (folder.parent / name).mkdir()
    planned = shell.run(quoted("bucketsctl", "topology", "new", "--ec", "1+1", "--out", file, f"http://127.0.0.1:{free_port()}{disks}"))
    file.write_text(file.read_text().replace("\nec = ", "\nsmall_disks = true\nec = "))
    file.chmod(0o644)
    formatted = shell.follow(planned, "bucketsctl format")
    shell.follow(formatted, "chmod 600")
    assert file.stat().st_mode & 0o777 == 0o600

    (start,) = {advised(text, "bucketsd --cluster") for text in (planned, formatted)}
    keys = folder / "master.keys"
    keys.write_text("01" * 32)
    keys.chmod(0o644)
    start += " " + quoted("--master-keys", keys)
    shell.follow(shell.refusal(f"{start} --cores 1 --listen 127.0.0.1:0"), "chmod 600")
    with started(start) as node:
        assert "chmod" not in node.log()


@pytest.mark.long
def test_advice_for_a_local_cluster_names_its_directory():
    shell = Shell()
    parent = scratch("advice")
    place = quoted("--dir", parent / "cluster")
    try:
        shell.run(f"bucketsctl local start {place} --nodes 3 --disks 1 --cores 1 --port {free_port()}")
        shell.run(f"bucketsctl local kill 2 {place}")
        shell.follow(shell.refusal(f"bucketsctl local pause 2 {place}"), "bucketsctl local restart")
        status = f"bucketsctl local status {place}"
        wait_until(lambda: shell.attempt(status).returncode == 0, tell=lambda: shell.attempt(status))

        shell.attempt(f"bucketsctl local kill 2 {place}")
        shutil.rmtree(parent / "cluster/node2/disk1")
        shell.follow(shell.attempt(status).stdout, "mkdir -p")
        shell.run(f"bucketsctl local restart 2 {place}")
        wait_until(lambda: shell.attempt(status).returncode == 0, tell=lambda: shell.attempt(status))
    finally:
        shell.run(f"bucketsctl local remove {place}")
        shutil.rmtree(parent)


# Disks, sets and nodes


def codes(node):
    return [one["erasure"] for one in node.info()["sets"]]


def add_set(node, shell, count):
    shell.run(quoted("bucketsctl", "set", "add", *new_disks(node, count), "--disks", node.pattern, "--wait"))


@pytest.mark.long
@pytest.mark.seconds(600)
def test_the_way_back_to_the_old_code_changes_only_that_set():
    with Bucketsd(name="advice", k=2, m=1).format() as node:
        shell = Shell(node.start())
        add_set(node, shell, 3)
        shell.run("bucketsctl set recode 1+2 --set 1 --wait")
        keys = [f"key{number}" for number in range(8)]
        store(node, "kept", *keys)
        before = codes(node)
        recode = "bucketsctl set recode 1+1 --set 0"
        shell.run("bucketsctl job pause")
        shell.run(recode)
        shell.follow(shell.refusal("bucketsctl set recode 1+2 --set 0"), "bucketsctl set recode")
        assert codes(node) == before

        shell.run(recode)
        shell.follow(shell.wait_for("the change of the erasure code is paused"), "bucketsctl job resume")
        wait_until(lambda: not node.info()["recoded"], 240, node.info)
        shell.follow(shell.refusal("bucketsctl set remove 0"), "bucketsctl set recode", "--wait", SET="0")
        shell.run("bucketsctl set remove 0 --wait")
        assert all(read(node, "kept", key) == DATA for key in keys)


@pytest.mark.long
def test_refused_changes_of_disks_say_what_comes_first():
    with new_node() as node:
        shell = Shell(node.start())
        store(node, "kept", "key")

        def new(count):
            return quoted(*new_disks(node, count), "--disks", node.pattern)

        shell.follow(shell.refusal("bucketsctl set recode 2+1"), "bucketsctl disk add", f"{new(1)} --wait")
        shell.run("bucketsctl set recode 2+1 --dry-run")

        shell.follow(shell.refusal("bucketsctl job throttle 0"), "bucketsctl job pause")
        planned = shell.run("bucketsctl disk remove 0 --dry-run")
        shell.run("bucketsctl disk remove 0")
        shell.follow(shell.refusal("bucketsctl set recode 1+2"), "bucketsctl job cancel")
        shell.follow(planned, "bucketsctl job resume")
        wait_until(lambda: node.info()["moves"] == 0, tell=node.info)
        shell.run("bucketsctl set recode 1+2 --dry-run")

        shell.follow(shell.refusal("bucketsctl set remove 0"), "bucketsctl set add", new(2))
        wait_until(node.has_shares, 120, node.info)
        shell.run("bucketsctl set remove 0 --wait")
        assert read(node, "kept", "key") == DATA


@pytest.mark.long
def test_a_full_set_gives_its_reserve_to_clients():
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(Bucketsd(name="advice", k=1, m=1))
        volumes = [stack.enter_context(mounted("tmpfs", "size=1400m")) for _ in range(3)]
        node.disks = volumes[:2]
        node.pattern = ",".join(map(str, node.disks))
        shell = Shell(node.format().start())
        shell.run(quoted("bucketsctl", "disk", "add", volumes[2], "--disks", node.pattern, "--wait"))
        shell.run("bucketsctl set reserve off")
        shell.follow(shell.attempt("bucketsctl info").stdout.replace("\n ", ""), "bucketsctl set reserve on")
        s3 = store(node, "filled")
        with pytest.raises(ClientError) as raised:
            for number in range(200):
                s3.put_object(Bucket="filled", Key=str(number), Body=os.urandom(4 * MIB))
        assert raised.value.response["ResponseMetadata"]["HTTPStatusCode"] == 507
        shell.follow(shell.wait_for("set 0 is full"), "bucketsctl set reserve off")
        shell.wait_until_gone("set 0 is full")
        node.client(retries=5).put_object(Bucket="filled", Key="more", Body=DATA)


@pytest.mark.long
@pytest.mark.seconds(600)
def test_a_drained_node_that_never_returns_is_removed():
    with Deployment(nodes=3, disks=1, ec="2+1") as deployment:
        first = deployment.format().nodes[0]
        last = Node(deployment, 4, free_port())
        last.access_key, last.secret_key = first.access_key, first.secret_key
        last.disks[0].mkdir()
        last.arguments = ["--disks", last.disks[0]]
        for node in (*deployment.nodes, last):
            node.arguments += ["--heal-after", "10s"]
        deployment.start().nodes.append(last)
        first.control("node", "add", "--cluster", deployment.file, *last.place(), "--disks", last.disks[0], check=True)
        last.start(60)
        wait_until(first.has_shares, 240, first.info)
        shell = Shell(first)
        store(first, "kept", "key")
        deployment.wait_whole()

        @contextlib.contextmanager
        def recorded():
            """The topology records a moment later whether a node is drained."""
            before = first.info()["generation"]
            yield
            wait_until(lambda: first.info()["generation"] > before, tell=first.info)

        with recorded():
            drained = shell.run(f"bucketsctl node drain {last.name}")
        with recorded():
            shell.follow(drained, "bucketsctl node undrain")
        shell.wait_until_gone("drained")

        deployment.wait_whole()
        with recorded():
            shell.run(f"bucketsctl node drain {last.name}")
        assert last.terminate() == 0

        def wait_for_advice(command):
            wait_until(lambda: command in shell.concerns("does not answer"), 120, first.info)
            return shell.concerns("does not answer")

        shell.follow(wait_for_advice("node undrain"), "bucketsctl node undrain")
        shell.follow(wait_for_advice("node remove"), "bucketsctl node remove", "--wait")
        wait_until(lambda: first.control("info").returncode == 0, 120, first.info)
        assert read(first, "kept", "key") == DATA


def lose_last_disk_during(node, shell, change):
    """Begins a change while moves are paused, and lets it go on after the last disk has vanished."""
    store(node, "kept", "key")
    shell.run("bucketsctl job pause")
    shell.run(change)
    assert node.terminate() == 0
    damage.take_away(node.disks[-1])
    node.start()
    shell.run("bucketsctl job resume")


@pytest.mark.long
def test_moves_that_wait_for_a_missing_disk_are_reverted():
    with Bucketsd(name="advice", k=2, m=1).format() as node:
        shell = Shell(node.start())
        shell.run(quoted("bucketsctl", "disk", "add", *new_disks(node, 1), "--disks", node.pattern, "--wait"))
        lose_last_disk_during(node, shell, "bucketsctl disk remove 0")
        shell.follow(shell.wait_for("moves between disks wait for disks"), "bucketsctl job cancel")
        assert not any(disk["draining"] for disk in node.info()["sets"][0]["disks"])

        advice = shell.wait_for("moves between disks wait for disks")
        assert "a reverted change may have to wait" in advice
        node.disks[-1].mkdir()
        shell.follow(advice, "bucketsctl disk replace", quoted(node.disks[-1], "--disks", node.pattern))
        wait_until(lambda: node.info()["moves"] == 0 and node.control("info").returncode == 0, 180, node.info)
        assert read(node, "kept", "key") == DATA


@pytest.mark.long
def test_a_change_of_the_code_that_waits_for_a_missing_disk_ends():
    with Bucketsd(name="advice", k=2, m=2).format() as node:
        shell = Shell(node.start())
        before = codes(node)
        lose_last_disk_during(node, shell, "bucketsctl set recode 3+1")
        shell.follow(shell.wait_for("the change of the erasure code waits"), "bucketsctl set recode")
        assert codes(node) == before

        # The old code uses the missing disk, too.
        advice = shell.wait_for("the change of the erasure code waits")
        assert "only helps if the old code does not use these disks" in advice
        node.disks[-1].mkdir()
        shell.follow(advice, "bucketsctl disk replace", quoted(node.disks[-1], "--disks", node.pattern))
        wait_until(lambda: not node.info()["recoded"], 180, node.info)
        assert read(node, "kept", "key") == DATA


@pytest.mark.long
def test_an_emptied_disk_is_replaced_and_then_scrubbed():
    with Bucketsd(name="advice", k=2, m=1).format() as node:
        shell = Shell(node.start())
        store(node, "kept", "key")
        node.settle()
        assert node.terminate() == 0
        offline = shell.run(quoted("bucketsctl", "verify", "--offline", "--disks", node.pattern))
        damage.empty(node.disks[0])
        node.start()
        wait_until(lambda: "mount that disk, or replace it" in node.log(), tell=node.log_tail)
        shell.follow(node.log(), "bucketsctl disk replace", quoted(node.disks[0], "--disks", node.pattern))
        wait_until(lambda: node.control("info").returncode == 0, 120, node.info)
        shell.follow(offline, "bucketsctl scrub start")
        wait_until(lambda: "not been read in full" not in shell.run("bucketsctl verify"), 120)
        assert read(node, "kept", "key") == DATA


@pytest.mark.long
def test_the_code_follows_a_changed_variable_of_minio():
    with Server("disk{1...4}") as node:
        store(node.start(), "kept", "key")
        assert node.terminate() == 0
        node.variables["MINIO_STORAGE_CLASS_STANDARD"] = "EC:1"
        Shell(node.start()).follow(node.log(), "bucketsctl set recode", "3+1 --wait")
        assert node.terminate() == 0
        node.log_path.unlink()
        assert "the code stays" not in node.start().log() and read(node, "kept", "key") == DATA


# Other stores that are gone for good


@pytest.mark.long
@pytest.mark.seconds(600)
def test_a_migration_whose_source_is_gone_is_ended():
    with new_node() as node, new_node() as source:
        shell = Shell(node.start())
        store(source.start(), "moving", "left-behind")
        shell.run("bucketsctl job pause")
        migrate(node, source.endpoint, "--live")
        node.client(retries=3).put_object(Bucket="moving", Key="written-here", Body=DATA)
        wait_until(lambda: "bodies wait until moves are resumed" in shell.concerns("is paused"), tell=node.info)
        source.kill()
        shell.follow(shell.concerns("is paused"), "bucketsctl job resume")
        advice = shell.wait_for("the former server of the bucket moving cannot be used")
        flags = re.search("migrate --live` with ([^,]+),", advice)[1].split()
        ended = migrate(node, source.endpoint, "--live", *flags, status=1)
        assert "finished the live migration of moving" in ended.stdout, ended
        verified = shell.attempt(advised(advice, "bucketsctl verify")).stdout
        assert re.findall(r"moving/([\w-]+).*remote store", verified) == ["left-behind"], verified
        node.client().delete_object(Bucket="moving", Key="left-behind")
        shell.wait_until_gone("cannot be used")
        assert read(node, "moving", "written-here") == DATA


@pytest.mark.long
def test_folders_of_minio_that_a_node_refuses_are_copied(node, shell, tmp_path):
    with minio(tmp_path) as theirs:
        theirs.create_bucket(Bucket="of-minio")
        theirs.put_object(Bucket="of-minio", Key="key", Body=DATA, ContentType="image/png", Metadata={"by": "ann"}, Tagging="a=b")
    with Server(str(tmp_path / "d1")) as refusing:
        shell.follow(refusing.refusal(), "bucketsctl migrate --from-disks", str(tmp_path / "d1"))
    copy = node.client().get_object(Bucket="of-minio", Key="key")
    assert (copy["Body"].read(), copy["ContentType"], copy["Metadata"], copy["TagCount"]) == (DATA, "image/png", {"by": "ann"}, 1)


@pytest.mark.long
def test_a_lost_tier_is_given_up_with_only_its_own_objects():
    with new_node() as node, new_remote() as remote:
        shell = Shell(node.start())
        tier = Tier(node, remote.start())
        shell.follow(shell.run("bucketsctl tier list"), "bucketsctl tier add", quoted(tier.name, *tier.flags()))
        tier.put("cold", DATA)
        tier.s3.put_object(Bucket=tier.bucket, Key="local", Body=DATA)
        remote.kill()
        with pytest.raises(ClientError):
            tier.read("cold")
        advice = shell.wait_for(f"the tier {tier.name} cannot be used")
        for text in (advice, shell.refusal(f"bucketsctl tier remove {tier.name}")):
            assert "delete only the objects" in text and "blames a remote store" in text, text
        verified = shell.attempt(advised(advice, "bucketsctl verify")).stdout
        assert re.findall(rf"{tier.bucket}/(\w+).*remote store", verified) == ["cold"], verified
        tier.s3.delete_object(Bucket=tier.bucket, Key="cold")
        remove = advised(advice, "bucketsctl tier remove")
        wait_until(lambda: shell.attempt(remove).returncode == 0, 150, lambda: shell.attempt(remove))
        shell.wait_until_gone(tier.name)
        assert tier.read("local") == DATA


@pytest.mark.long
def test_a_gateway_bucket_is_added_and_removed_with_or_without_its_store(tmp_path):
    with new_node() as node, new_remote() as remote:
        shell = Shell(node.start())
        store(remote.start(), "far", "key")
        (tmp_path / "secret").write_text(remote.secret_key)
        place = f"far --bucket far --remote-endpoint {remote.endpoint} --remote-access-key {remote.access_key}"
        place += f" --remote-secret-file {tmp_path}/secret"
        shell.follow(shell.run("bucketsctl gateway list"), "bucketsctl gateway add", place)
        (tmp_path / "exported").write_text(shell.attempt("bucketsctl export").stdout)
        shell.follow(shell.refusal("bucketsctl bucket remove far"), "bucketsctl gateway remove", "far")
        applied = node.control("apply", tmp_path / "exported")
        shell.follow(applied.stdout + applied.stderr, "bucketsctl gateway add", place)
        assert read(node, "far", "key") == DATA
        remote.kill()
        with pytest.raises(ClientError):
            node.client().list_objects_v2(Bucket="far")
        shell.follow(shell.wait_for("far cannot be used"), "bucketsctl gateway remove")
        shell.wait_until_gone("far cannot be used")


@pytest.mark.long
def test_a_site_that_is_gone_is_removed():
    with deployments("east", "west") as (east, west):
        shell = Shell(east)
        store(east, "kept", "key")
        keys = f"--remote-access-key {west.access_key} --remote-secret-file {west.secret_file}"
        added = shell.follow(shell.run("bucketsctl site status"), "bucketsctl site add", f"west {west.endpoint} {keys} --own-name east")
        shell.follow(added, "bucketsctl site status")
        assert west.keys("kept") == ["key"]
        west.kill()
        shell.follow(shell.wait_for("the site west has not answered"), "bucketsctl site remove")
        shell.wait_until_gone("west")
        assert read(east, "kept", "key") == DATA

        # The removed site comes back after all, and still takes itself for a site.
        add = f"bucketsctl site add west {west.start().endpoint} {keys} --own-name east"
        Shell(west).follow(shell.refusal(add), "bucketsctl site remove", "east")
        assert "both have bucket/kept" in shell.refusal(add)
        Shell(west).run("bucketsctl batch delete kept --all-versions --yes && bucketsctl bucket remove kept")
        shell.run(add)
        east.wait_until_sent()
        assert west.keys("kept") == ["key"]


@pytest.mark.long
def test_keys_of_minio_that_cannot_be_read_are_given_up_and_keep_their_files(tmp_path):
    with minio(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as theirs:
        theirs.create_bucket(Bucket="mixed")
        theirs.put_object(Bucket="mixed", Key="plain", Body=DATA)
        theirs.put_object(Bucket="mixed", Key="sealed", Body=DATA, **SSE_S3)
    # The node lacks MinIO's key.
    with node_on(tmp_path, BUCKETS_MINIO_LEAVE_OUT="settings") as node:
        shell = Shell(node.start(), **node.environment())
        advice = shell.wait_for("cannot read some keys")
        assert "sealed" in shell.attempt(advised(advice, "bucketsctl job show")).stdout
        shell.follow(advice, "bucketsctl volume abandon", FOLDERS=quoted(*node.folders))
        wait_converted(node)
        shell.wait_until_gone("cannot read some keys")
        shell.attempt(advised(shell.wait_for("volume"), "bucketsctl volume free") + " --yes")
        assert read(node, "mixed", "plain") == DATA and "mixed/sealed" in keys_on_drives(tmp_path)
