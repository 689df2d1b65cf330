"""A rolling upgrade: nodes of the previous format level and of this build work together in one deployment, in any order of restarts.
Below the oldest level at which this build serves, a node waits, and names the step.

The older builds are made from the git history, unless BUCKETS_RELEASE_BINARIES (the last release, which has the previous level),
BUCKETS_0_4_0_BINARIES and BUCKETS_OLD_BINARIES (version 0.3.0) name folders with their bucketsd and bucketsctl.
"""

import datetime
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import time

import pytest

import bucketsd
import credential_kinds as kinds
import generations
import old_disks
import sigv4
from bodies import MIB, body
from bucketsd import BINARIES, REPOSITORY, TARGET, Bucketsd, wait_until
from clients import Clients
from deployment import Deployment
from old_cluster import make as make_cluster_archive
from operator_shell import Shell
from test_growing import check, fill
from test_old_disks import RAISED_LEVEL, are_lasting_keys_allowed, assert_contains, check_upgrade, opened
from test_openid_rights import issuer, section, token_of  # noqa: F401
from test_raising import check_whole, file_states, old_cluster, why_not_ready
from wire import Wire

RELEASE_LEVEL, RELEASE_COMMIT = 12, "533e7d2a"
OLD_LEVEL, OLD_COMMIT = 10, "b40172d8"
SIGN_OUT, EMPTY_SHA256 = "/buckets/admin/v1/sign-out", hashlib.sha256().hexdigest()

# Alone, because the build takes all CPUs for minutes.
pytestmark = [pytest.mark.long, pytest.mark.alone]


def binaries_of(commit, variable):
    if named := os.environ.get(variable):
        return pathlib.Path(named).absolute()
    source = TARGET / f"commit-{commit}"
    binaries = source / "target/debug"
    if not all((binaries / name).exists() for name in ("bucketsd", "bucketsctl")):
        files = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, capture_output=True, check=False)
        assert files.returncode == 0, f"fetch the whole git history, or set {variable}: {files.stderr.decode()}"
        (source / "tools/console/dist").mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "--extract"], input=files.stdout, cwd=source, check=True)
        environment = os.environ | {"CARGO_TARGET_DIR": str(source / "target"), "RUSTC_WORKSPACE_WRAPPER": ""}
        subprocess.run(["cargo", "build", "--locked", "--package", "buckets-programs"], cwd=source, env=environment, check=True)
    return binaries


@pytest.fixture(scope="module")
def release():
    return binaries_of(RELEASE_COMMIT, "BUCKETS_RELEASE_BINARIES")


def binaries_of_0_4_0():
    """The release whose format level is RAISED_LEVEL."""
    return binaries_of("bd55ecf2", "BUCKETS_0_4_0_BINARIES")


@pytest.fixture(scope="module")
def release_0_4_0():
    return binaries_of_0_4_0()


@pytest.fixture(scope="module")
def old_binaries():
    return binaries_of(OLD_COMMIT, "BUCKETS_OLD_BINARIES")


def restart_each(deployment, clients, binaries, after_each=lambda node: None):
    for node in deployment.nodes:
        time.sleep(0.5)
        deployment.wait_whole()
        with clients.without(node):
            time.sleep(0.5)
            assert node.terminate() == 0
            node.binaries = binaries
            node.start(60)
        # Until the others have noticed it, an older node sees even its own changes of users late.
        deployment.wait_whole()
        after_each(node)


@pytest.mark.seconds(600)
@pytest.mark.parametrize("cores", [1, 6])
def test_a_rolling_upgrade_and_the_way_back_fail_no_request(release, monkeypatch, cores):
    """With six cores, a node has partners, and replicas on cores without disks."""
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", release)
        deployment = Deployment(cores=cores)
        deployment.format()
    first, *_, last = deployment.nodes
    encrypted = []

    def exchange_secrets(node):
        """The cluster file's secret protects encrypted objects and the keys of users, whichever build has stored them."""
        name = f"user{len(encrypted)}"
        iam = old_disks.iam_of(node)
        iam.create_user(UserName=name)
        iam.attach_user_policy(UserName=name, PolicyArn="arn:aws:iam::aws:policy/readonly")
        key = iam.create_access_key(UserName=name)["AccessKey"]
        node.client().put_object(Bucket="secrets", Key=name, Body=name.encode(), ServerSideEncryption="AES256")
        encrypted.append((name, key["AccessKeyId"], key["SecretAccessKey"]))
        for reader in deployment.running():
            for name, *keys in {encrypted[0], *encrypted[-3:]}:
                assert reader.client(*keys).get_object(Bucket="secrets", Key=name)["Body"].read() == name.encode()

    def check_unfinished(node):
        exchange_secrets(node)
        if node is not last:
            early = first.control("upgrade", "finish", "--yes")
            assert early.returncode == 1 and "runs an older version" in early.stderr, early

    with deployment:
        deployment.start()
        first.client().create_bucket(Bucket="secrets")
        exchange_secrets(first)
        # Without retries.
        clients = Clients(deployment, tries=1)
        try:
            restart_each(deployment, clients, BINARIES, check_unfinished)
            restart_each(deployment, clients, release, exchange_secrets)
            restart_each(deployment, clients, BINARIES)
            assert [node.info()["level"] for node in deployment.nodes] == [RELEASE_LEVEL] * 3
            # Nodes learn each other's versions from heartbeats.
            wait_until(lambda: first.info()["canFinishUpgrade"])
            first.control("upgrade", "finish", "--yes", check=True)
            first.control("master-key", "replace-deployment-key", "--yes", check=True)
            exchange_secrets(last)
            time.sleep(1.5)
        finally:
            clients.stop()
        clients.check()
        assert not any(clients.failed.values()), clients.failed

        # Now there is no way back, and trying it does no harm.
        assert last.terminate() == 0
        last.binaries = release
        with pytest.raises(AssertionError, match=f"(?s)bucketsd ended with 1.*the deployment has format level {RELEASE_LEVEL + 1}"):
            last.start()
        with deployment.gateway() as gateway:
            gateway.binaries = release
            gateway.spawn()
            wait_until(lambda: "runs an older version" in gateway.log(), tell=gateway.log_tail)
            assert gateway.ask("/ready")[0] != 200
        last.binaries = BINARIES
        last.start(60)
        deployment.wait_whole()
        exchange_secrets(last)
        clients.check()
        first.control("verify", check=True)


def share_bodies(first, second, name):
    """Copies, renames, appends, versions, a snapshot and a fork, through two nodes in turn. Returns what their buckets must show."""
    one, other = first.client(), second.client()
    fork, versioned = f"{name}-fork", f"{name}-versions"
    large, small = body(2 * MIB, name), body(9000, name)
    one.create_bucket(Bucket=name)
    for key, data in {"draft": large, "changed": large, "deleted": small, "appended": small}.items():
        one.put_object(Bucket=name, Key=key, Body=data)
    other.rename_object(Bucket=name, Key="renamed", RenameSource="draft")
    other.copy_object(Bucket=name, Key="copy", CopySource=f"{name}/changed")
    before = {"renamed": large, "copy": large, "changed": large, "deleted": small, "appended": small}
    first.control("snapshot", "create", name, "before", check=True)
    second.control("bucket", "fork", name, fork, check=True)
    for s3, bucket in ((other, name), (one, fork)):
        s3.put_object(Bucket=bucket, Key="changed", Body=bucket.encode())
        s3.delete_object(Bucket=bucket, Key="deleted")
        s3.put_object(Bucket=bucket, Key="appended", Body=small, WriteOffsetBytes=len(small))
        s3.put_object_tagging(Bucket=bucket, Key="copy", Tagging={"TagSet": [{"Key": "in", "Value": bucket}]})
    after = {"renamed": large, "copy": large, "appended": 2 * small}

    other.create_bucket(Bucket=versioned)
    other.put_bucket_versioning(Bucket=versioned, VersioningConfiguration={"Status": "Enabled"})
    one.put_object(Bucket=versioned, Key="key", Body=small)
    for newer in (other.put_object(Bucket=versioned, Key="key", Body=large), one.delete_object(Bucket=versioned, Key="key")):
        other.delete_object(Bucket=versioned, Key="key", VersionId=newer["VersionId"])
    changed = {bucket: after | {"changed": bucket.encode()} for bucket in (name, fork)}
    return changed | {f"{name}--snapshot-before": before, versioned: {"key": small}}


@pytest.mark.seconds(3600)
def test_the_last_release_and_this_build_share_bodies_and_fail_no_request(release, monkeypatch):
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", release)
        deployment = Deployment()
        deployment.format()
    expected = {}

    def check_buckets(node, buckets):
        s3 = node.client()
        for bucket, objects in buckets.items():
            assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]] == sorted(objects), bucket
            assert [key for key, data in objects.items() if s3.get_object(Bucket=bucket, Key=key)["Body"].read() != data] == [], bucket

    def work_together(restarted):
        following = deployment.nodes[(deployment.nodes.index(restarted) + 1) % len(deployment.nodes)]
        buckets = share_bodies(restarted, following, f"shared{len(expected)}")
        expected.update(buckets)
        for node in deployment.nodes:
            check_buckets(node, buckets)

    with deployment:
        deployment.start()
        work_together(deployment.nodes[0])
        # Without retries.
        clients = Clients(deployment, tries=1)
        try:
            for binaries in (BINARIES, release, BINARIES):
                restart_each(deployment, clients, binaries, work_together)
                check_buckets(deployment.nodes[0], expected)
        finally:
            clients.stop()
        clients.check()
        assert not any(clients.failed.values()), clients.failed
        deployment.nodes[0].control("verify", check=True)


def in_seconds(state):
    """Cuts the times of listings to whole seconds, as earlier releases list them."""
    for listing in (value for value in state.values() if isinstance(value, dict)):
        for entry in (entry for kind in ("Contents", "Versions", "DeleteMarkers") for entry in listing.get(kind, [])):
            entry["LastModified"] = entry["LastModified"].replace(microsecond=0)
    return state


@pytest.mark.seconds(3600)
@pytest.mark.parametrize(("level", "build"), [(OLD_LEVEL, "old_binaries"), (RAISED_LEVEL, "release_0_4_0"), (RELEASE_LEVEL, "release")])
def test_a_backup_of_an_earlier_release_restores_and_is_continued(level, build, request, monkeypatch, tmp_path):
    backup = generations.Backup(tmp_path)
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", request.getfixturevalue(build))
        with generations.running(generations.new_server()) as (node,):
            assert node.info()["level"] == level
            tenant = generations.fill(node)
            backup.make(node, "--init")
            expected = [generations.seen(node), generations.seen(node, *tenant)]
    if level <= RAISED_LEVEL:
        # The fork's policy is a translation without its original, so it is shown as this build narrows it.
        of_fork = expected[0]["fork"][0]
        narrowed = of_fork["Policy"].replace('"aws:PrincipalAccount":["anonymous"],', "")
        of_fork["Policy"] = narrowed.replace("translated from MinIO:", "written for MinIO:")

    backup.check()
    with generations.running(generations.new_server()) as (node,):
        assert node.info()["level"] > RELEASE_LEVEL
        backup.restore(node)
        assert node.terminate() == 0
        generations.assert_same(in_seconds(generations.seen(node.start())), in_seconds(expected[0]))
        generations.assert_same(in_seconds(generations.seen(node, *tenant)), in_seconds(expected[1]))
        node.control("verify", check=True)
        backup.make(node)
    assert len(backup.generations()) == 2
    backup.check()


@pytest.mark.seconds(3600)
def test_a_new_node_among_nodes_before_0_4_0_waits_until_all_are_restarted(old_binaries, monkeypatch):
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", old_binaries)
        deployment = Deployment()
        deployment.format()
    first, *others = deployment.nodes
    with deployment:
        bodies = fill(deployment.start().nodes[0])
        assert first.terminate() == 0
        first.binaries, before = BINARIES, file_states(first)
        why_not_ready(first.spawn(), "a version before 0.4.0: stop all nodes")
        check(others[0], bodies)
        assert file_states(first) == before

        for node in deployment.nodes:
            assert node.terminate() == 0
            node.binaries = BINARIES
        deployment.start().wait_whole()
        assert first.info()["level"] == RAISED_LEVEL
        check(first, bodies)


@pytest.mark.seconds(3600)
def test_a_new_node_among_nodes_of_0_4_0_waits_until_their_upgrade_is_finished(release_0_4_0):
    with old_cluster() as (cluster, written):
        first, second, last = cluster.nodes
        for node in cluster.nodes:
            node.binaries = release_0_4_0
        cluster.start().wait_whole()
        assert last.terminate() == 0
        last.binaries, before = BINARIES, file_states(last)
        why = why_not_ready(last.spawn(), "runs version 0.4.0")
        assert f"node {first.name} " in why
        # The other nodes go on serving.
        second.client().put_object(Bucket="log-objects", Key="meanwhile", Body=body(MIB, "meanwhile"))
        second.client().delete_object(Bucket="log-objects", Key="meanwhile")
        assert file_states(last) == before and first.info()["level"] == written["level"]

        Shell(first).follow(why, "bucketsctl upgrade finish")
        last.wait_ready(60)
        cluster.wait_whole()
        check_whole(last, written)


@pytest.mark.seconds(3600)
def test_0_4_0_recovers_old_disks_without_a_majority_and_runs_on_raised_disks(release_0_4_0):
    with opened(old_disks.ARCHIVES / "level9.tar.xz") as (node, written, _):
        for disk in node.disks[:2]:
            shutil.rmtree(disk)
        why = why_not_ready(node.spawn(), "start version 0.4.0")
        assert node.terminate() == 0
        node.binaries = release_0_4_0
        Shell(node.start(), PATH=f"{release_0_4_0}:{os.environ['PATH']}").follow(why, "bucketsctl recover", "0 1")

        for binaries in (BINARIES, release_0_4_0):
            assert node.terminate() == 0
            node.binaries = binaries
            s3 = node.start().client()
            assert node.info()["level"] == RAISED_LEVEL and not are_lasting_keys_allowed(node)
            assert_contains(old_disks.as_json(old_disks.read_bucket(s3, "log-objects")), written["answers"]["buckets"]["log-objects"])


def test_signing_out_and_lapsing_keys_begin_when_the_upgrade_is_finished(release_0_4_0, issuer, monkeypatch):  # noqa: F811
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", release_0_4_0)
        node = Bucketsd().configure(section(issuer)).format()
    root = kinds.Keys(node.access_key, node.secret_key)

    def restart(binaries, days_ahead):
        assert node.terminate() == 0
        node.binaries, node.seconds_ahead = binaries, days_ahead * 86400
        node.start()

    def sign_in(subject):
        web_token = token_of(issuer, sub=subject, policy="readwrite", exp=int(time.time()) + 100 * 86400)
        return kinds.start_session(node, Action="AssumeRoleWithWebIdentity", WebIdentityToken=web_token)

    def works(keys):
        try:
            kinds.put(node, keys)
        except kinds.Refused:
            return False
        return True

    def sign_out(keys):
        with Wire(node) as wire:
            headers = {"host": wire.host, "x-amz-security-token": keys.session_token}
            moment = sigv4.now() + datetime.timedelta(seconds=node.seconds_ahead)
            signed = sigv4.Signer(keys.access_key, keys.secret_key).sign("POST", SIGN_OUT, (), headers, EMPTY_SHA256, moment)
            return wire.send("POST", SIGN_OUT, headers=signed, body=b"")

    def attention():
        return json.dumps(json.loads(kinds.send(node, "GET", "/buckets/admin/v1/info", root))["attention"])

    with node:
        node.start().client().create_bucket(Bucket=kinds.BUCKET)
        key, revoked = kinds.create_key(node, sign_in("anna")), sign_in("otto")

        # A revocation holds before the upgrade is finished, and 0.4.0 still starts afterwards.
        restart(BINARIES, 0)
        node.control("key", "sso", "revoke", issuer.removeprefix("http://") + "/otto", check=True)
        assert works(key) and not works(revoked)
        restart(release_0_4_0, 0)
        assert works(key)

        restart(BINARIES, 40)
        wait_until(lambda: "signing out of the console" in attention() and "keys of OpenID Connect" in attention(), tell=attention)
        session = kinds.start_session(node, root, Action="GetSessionToken")
        assert b"bucketsctl upgrade finish" in sign_out(session).body
        assert works(key) and works(session)

        kinds.send(node, "POST", "/buckets/admin/v1/topology", root, b'{"finishUpgrade": {}}')
        wait_until(lambda: "signing out" not in attention(), tell=attention)
        assert sign_out(session).status == 204
        assert works(key) and not works(session)
        restart(BINARIES, 40)
        assert not works(session)
        restart(BINARIES, 69)
        assert works(key)
        restart(BINARIES, 71)
        assert not works(key)
        sign_in("anna")
        assert works(key)


def test_the_script_for_old_disks_still_works(release, monkeypatch, tmp_path):
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", release)
        archive = old_disks.make(tmp_path)
    assert archive.name == f"level{RELEASE_LEVEL}.tar.xz"
    check_upgrade(archive)


def test_the_script_for_the_old_cluster_still_works(release_0_4_0, monkeypatch, tmp_path):
    with monkeypatch.context() as old:
        old.setattr(bucketsd, "BINARIES", release_0_4_0)
        archive = make_cluster_archive(tmp_path)
    with old_cluster(archive) as (cluster, written):
        check_whole(cluster.start().nodes[0], written)
