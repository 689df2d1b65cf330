"""`bucketsctl salvage --to-backup` and the `backup restore` that it prints make a working server, in which nobody has more access."""

import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess

import httpx
import pytest

from bodies import KIB, MIB, body
from bucketsd import BINARIES, run, wait_until
from damage import BLOCK
from deployment import Deployment
from errors import refused
from generations import PASSPHRASE, assert_same, fill, new_server, running, seen
from only_copy import exchange, signed
from server_command import Server
from site_deployments import deployments
from test_backup import back_up, iam_of
from test_catalog_copies import create, rest
from test_openid_tokens import TwoNames, token
from test_provider_groups import client as session_client
from test_replication_targets import new_keys, versioned
from test_salvage import bad_sector, state_of
from test_tiers import Tier, new_remote
from test_vault import get, vault  # noqa: F401

ROOT_TABLES = ".buckets.sys/groups/00000000.0*/*.tbl"
TABLES = ".buckets.sys/groups/*/*.tbl"


def salvage_arguments(folders, directory, target):
    (directory / "passphrase").write_text(PASSPHRASE + "\n")
    return ["salvage", *map(str, folders), "--to-backup", str(target), "--passphrase-file", str(directory / "passphrase")]


def restore(command, node, status):
    """Runs a printed command."""
    keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key, "BUCKETS_ENDPOINT": node.endpoint}
    done = run(*shlex.split(command), environment=keys, timeout=600)
    assert done.returncode == status, done


class Salvage:
    """One run with --json, to a new target."""

    def __init__(self, folders, directory, *more, status=0, target=None):
        target = target or directory / f"backup {len(list(directory.iterdir()))}"
        done = run("bucketsctl", *salvage_arguments(folders, directory, target), "--json", *more, timeout=600)
        assert done.returncode == status, done
        self.summary = json.loads(done.stdout)
        self.left_out = self.summary["leftOut"]
        with open(self.summary["leftOutFile"]) as file:
            assert [json.loads(line) for line in file] == self.left_out

    def names(self, state, kind):
        lines = [line for line in self.left_out if (line["state"], line["kind"]) == (state, kind)]
        return {"/".join(filter(None, (line["bucket"], line["name"]))) for line in lines}

    def restore(self, node, *flags, status=0):
        restore(" ".join([self.summary["restoreCommand"], *flags]), node, status)


def flip(folder, pattern, needle):
    """Flips a bit wherever these files have the bytes."""
    flips = 0
    for path in folder.glob(pattern):
        with path.open("r+b") as file:
            for found in re.finditer(re.escape(needle), path.read_bytes()):
                os.pwrite(file.fileno(), bytes([needle[0] ^ 1]), found.start())
                flips += 1
    assert flips > 0, needle


def read(node, bucket, key, *keys):
    return node.client(*keys).get_object(Bucket=bucket, Key=key)["Body"].read()


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def long_statement(mark, **fields):
    """A few of these fill a block of a table, and keep other records away from a damaged one."""
    return {"Sid": mark + "x" * 5000, "Action": "s3:GetObject", **fields}


def put_policy(node, name, statement):
    (node.directory / "policy.json").write_text(policy(statement))
    node.beside("policy", "put", name, node.directory / "policy.json")


def public_bucket(s3, bucket, *statements):
    s3.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter")
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="page", Body=b"page", ACL="public-read")
    if statements:
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(*statements))


def test_one_folder_comes_back_with_all_that_clients_see(tmp_path):
    with running(new_server(), new_server()) as (old, new):
        tenant, user = fill(old), new_keys(old, "shop")
        old.beside("snapshot", "create", "versions", "monday")
        old.client().create_multipart_upload(Bucket="plain", Key="unfinished")
        expected = seen(old), seen(old, *tenant)
        old.client().create_bucket(Bucket="lake")
        create(old, "lake", "events")
        assert old.terminate() == 0
        before = state_of(old.directory / "data")

        done = run("bucketsctl", *salvage_arguments(old.folders, tmp_path, tmp_path / "a backup"), check=True, timeout=600)
        assert "snapshot versions/monday" in done.stdout and "upload plain/unfinished" in done.stdout, done
        assert f"{tmp_path}/a backup/buckets.left-out.jsonl names all" in done.stdout
        assert state_of(old.directory / "data") == before
        restore(done.stdout.splitlines()[-1], new, status=0)
        # A server writes the copy of a catalog anew, so that bucket differs.
        assert_same({name: one for name, one in seen(new).items() if "lake" not in name}, expected[0])
        assert_same(seen(new, *tenant), expected[1])
        assert read(new, "site", "page", *user) == b"public"
        assert rest(new, "GET", "lake/namespaces/n/tables/events").status == 200
        # Only its tag keeps the draft private.
        assert (new.ask("/site/page")[0], new.ask("/site/draft")[0]) == (200, 403)
        run("bucketsctl", "backup", "check", tmp_path / "a backup", "--passphrase-file", tmp_path / "passphrase", check=True)

        for target, why in ((tmp_path / "a backup", "is not empty"), (old.directory / "data/backup", "is inside")):
            again = run("bucketsctl", *salvage_arguments(old.folders, tmp_path, target))
            assert again.returncode == 1 and why in again.stderr, again
        assert state_of(old.directory / "data") == before


def test_damaged_objects_are_named_and_no_older_version_takes_their_place(tmp_path):
    mark, large = "a header that only one row has", body(2 * MIB, "large")
    keys = [f"{number:04}" for number in range(1200)]
    with running(new_server(), new_server()) as (old, new):
        versioned("photos", old)
        s3 = old.client()
        list(exchange(old, [signed(old, "PUT", f"/photos/{key}") for key in keys]))
        s3.put_object(Bucket="photos", Key="0100", Metadata={"mark": mark})
        s3.put_object(Bucket="photos", Key="0900", Body=large)
        s3.put_object(Bucket="photos", Key="customer", Body=b"x", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        old.terminate()
        flip(old.directory / "data", TABLES, mark.encode())
        flip(old.directory / "data", ".buckets.sys/space/*.space", large[5000:5032])

        found = Salvage(old.folders, tmp_path, status=4)
        assert found.names("lost", "object") == {"photos/0900", "photos/customer"}
        assert found.names("held-back", "object") == {"photos/0900"} and "photos/0100" in found.names("outdated", "object")
        (gap,) = (line["reason"] for line in found.left_out if line["kind"] == "objects")
        first, last = re.match(r"objects(?: from (\d*))? to (\d+)", gap).groups("")
        found.restore(new, status=4)
        pages = new.client().get_paginator("list_objects_v2").paginate(Bucket="photos")
        missing = set(keys) - {entry["Key"] for page in pages for entry in page["Contents"]}
        assert {"0100", "0900"} <= missing and all(first <= key <= last for key in missing - {"0900"}) and len(missing) < 200


def test_lost_denials_close_buckets_and_disable_users(tmp_path):
    with running(new_server(), new_server()) as (old, new):
        s3 = old.client()
        secret = "arn:aws:s3:::closed/*"
        public_bucket(s3, "closed", long_statement("OfBucket", Effect="Deny", Principal="*", Resource=secret))
        s3.create_bucket(Bucket="data")
        s3.put_object(Bucket="data", Key="page", Body=b"page")
        for name in (*(f"{side}{number}" for side in "ae" for number in range(8)), "denial"):
            put_policy(old, name, long_statement(f"Of{name[0]}Policy", Effect="Deny", Resource="arn:aws:s3:::data/*"))
        keys = {name: new_keys(old, name) for name in ("direct", "member", "free")}
        iam = iam_of(old.endpoint, old.access_key, old.secret_key)
        denial = "arn:aws:iam::000000000000:policy/denial"
        iam.attach_user_policy(UserName="direct", PolicyArn=denial)
        iam.create_group(GroupName="limited")
        iam.attach_group_policy(GroupName="limited", PolicyArn=denial)
        iam.add_user_to_group(GroupName="limited", UserName="member")
        # These users are stored between the others and the documents of buckets.
        for number in range(20):
            iam.create_user(UserName=f"z{number}")
            filler = {"Sid": "x" * 1800, "Effect": "Deny", "Action": "s3:*", "Resource": "*"}
            iam.put_user_policy(UserName=f"z{number}", PolicyName="filler", PolicyDocument=policy(filler))
        old.terminate()
        for needle in (b"OfBucket", b"OfdPolicy"):
            flip(old.directory / "data", ROOT_TABLES, needle)

        # The flag brings back what is outdated, and must not open what is lost.
        found = Salvage(old.folders, tmp_path, "--include-outdated", status=4)
        assert found.names("restricted", "user") == {"direct", "member"}, found.left_out
        assert "closed" in found.names("restricted", "bucket") and "closed/policy" in found.names("lost", "setting")
        found.restore(new)
        assert read(new, "closed", "page") == b"page" and new.ask("/closed/page")[0] == 403
        assert read(new, "data", "page", *keys["free"]) == b"page"
        for name, bucket in (("direct", "data"), ("member", "data"), ("free", "closed")):
            with refused(403):
                read(new, bucket, "page", *keys[name])
        new.client().delete_bucket_policy(Bucket="closed")
        assert read(new, "closed", "page", *keys["free"]) == b"page" and new.ask("/closed/page")[0] == 403


def test_without_the_root_group_only_root_gets_the_objects(tmp_path):
    with running(new_server(), new_server()) as (old, new):
        public_bucket(old.client(), "site")
        versioned("photos", old)
        versions = [old.client().put_object(Bucket="photos", Key="page", Body=one)["VersionId"] for one in (b"old", b"page")]
        old.terminate()
        for table in (old.directory / "data").glob(ROOT_TABLES):
            table.unlink()
        found = Salvage(old.folders, tmp_path, status=4)
        found.restore(new)
        user, buckets = new_keys(new, "later"), found.names("restricted", "bucket")
        assert len(buckets) == 2 and found.names("restricted", "account") == {"000000000000"}
        ids = set()
        for bucket in buckets:
            assert read(new, bucket, "page") == b"page" and new.ask(f"/{bucket}/page")[0] == 403
            with refused(403):
                read(new, bucket, "page", *user)
            ids |= {version["VersionId"] for version in new.client().list_object_versions(Bucket=bucket)["Versions"]}
        assert ids == {"null", *versions}


def test_nobody_signs_in_until_a_lost_denial_is_created_again(tmp_path):
    with TwoNames.run() as provider:
        issuer = f"{provider}/realms/main"
        settings = {"CONFIG_URL": f"{issuer}/.well-known/openid-configuration", "CLIENT_ID": "buckets"}
        settings = {f"MINIO_IDENTITY_OPENID_{key}": value for key, value in settings.items()}
        form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15"}
        form["WebIdentityToken"] = token(iss=issuer, aud="buckets", policy="readwrite,denial")
        denial = {"Effect": "Deny", "Action": "s3:CreateBucket", "Resource": "*"}
        with running(new_server(), Server("data", **settings)) as (old, new):
            put_policy(old, "denial", denial)
            old.terminate()
            for table in (old.directory / "data").glob(ROOT_TABLES):
                table.unlink()
            found = Salvage(old.folders, tmp_path, "--include-outdated", status=4)
            assert found.names("restricted", "policy") == {"NoSignInsAfterSalvage"}
            found.restore(new)

            refusal = httpx.post(new.endpoint, data=form)
            assert refusal.status_code == 403, refusal.text
            put_policy(new, "denial", denial)
            new.beside(*re.search("`bucketsctl (.*?)`", refusal.text)[1].split())
            answer = httpx.post(new.endpoint, data=form).text
            keys = [re.search(f"<{name}>(.*?)<", answer)[1] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
            person = session_client(new.endpoint, *keys)
            person.list_buckets()
            with refused(403):
                person.create_bucket(Bucket="denied")


def test_what_a_gap_in_the_log_may_have_removed_returns_only_on_request(tmp_path):
    with running(new_server(), new_server(), new_server()) as (old, careful, new):
        s3, keys = old.client(), new_keys(old, "shop")
        public_bucket(s3, "site")
        old.beside("key", "disable", keys[0])
        s3.put_object(Bucket="site", Key="page", Body=b"private from now on")
        new_keys(old, "later")
        for key in ("later", "last"):
            s3.put_object(Bucket="site", Key=key, Body=key.encode())
        old.kill()
        with contextlib.ExitStack() as damage:
            for needle in (b'"isDisabled":true', b"private from now on"):
                (log,) = (log for log in (old.directory / "data").glob(".buckets.sys/wal/*.wal") if needle in log.read_bytes())
                at = log.read_bytes().find(needle)
                damage.enter_context(bad_sector(log, at - at % BLOCK))
            found = Salvage(old.folders, tmp_path, status=4)
            everything = Salvage(old.folders, tmp_path, "--include-outdated", status=4)
        assert keys[0] in found.names("outdated", "key") and found.names("outdated", "object") == {"site/page"}
        found.restore(careful, status=4)
        assert read(careful, "site", "last") == b"last" and careful.ask("/site/page")[0] == 403
        with refused(403):
            careful.client(*keys).list_buckets()
        with refused(404):
            read(careful, "site", "page")
        assert keys[0] in everything.names("outdated-included", "key")
        everything.restore(new, status=4)
        assert read(new, "site", "page", *keys) == b"page"


def test_an_unfinished_restore_is_named(tmp_path):
    with running(new_server(), new_server()) as (first, second):
        first.client().create_bucket(Bucket="photos")
        second.control(*back_up(first, tmp_path), check=True)
        second.terminate()
        (lost,) = Salvage(second.folders, tmp_path, status=4).left_out
        assert lost["kind"] == "restore" and "not finished" in lost["reason"]


@pytest.mark.long
def test_identities_that_a_site_denies_stay_without_access(tmp_path):
    with deployments("east", "west") as (east, west), running(new_server()) as (new,):
        east.client().create_bucket(Bucket="data")
        east.client().put_object(Bucket="data", Key="page", Body=b"page")
        keys = {name: new_keys(east, name) for name in ("direct", "member", "free")}
        iam = iam_of(east.endpoint, east.access_key, east.secret_key)
        iam.create_group(GroupName="team")
        iam.add_user_to_group(GroupName="team", UserName="member")
        east.add(west)
        east.wait_until_sent()
        # Each site gets an inline policy while the other site is down. No record has room for both policies.
        for site, other, effect in ((east, west, "Deny"), (west, east, "Allow")):
            other.terminate()
            if site is west:
                site.start()
            text = policy({"Effect": effect, "Action": "s3:*", "Resource": "*"}).replace(",", "," + "\n" * 17_000, 1)
            iam = iam_of(site.endpoint, site.access_key, site.secret_key)
            iam.put_user_policy(UserName="direct", PolicyName=effect, PolicyDocument=text)
            iam.put_group_policy(GroupName="team", PolicyName=effect, PolicyDocument=text)
        east.start()
        wait_until(lambda: all(f"{name} is denied here" in west.control("site", "status").stdout for name in ("direct", "team")))
        west.terminate()

        found = Salvage(west.disks, tmp_path, "--include-outdated", status=4)
        assert found.names("lost", "user") == {"direct"} and found.names("lost", "group") == {"team"}
        found.restore(new)
        assert read(new, "data", "page", *keys["free"]) == b"page"
        for name in ("direct", "member"):
            with refused(403):
                read(new, "data", "page", *keys[name])


@pytest.mark.long
def test_the_last_node_of_three_gives_everything_back_with_the_flag_that_it_names(tmp_path):
    with Deployment(disks=1, ec="1+2") as cluster, deployments("careful", "new") as (careful, new):
        left = cluster.format().start().nodes[0]
        left.beside = lambda *arguments: left.control(*arguments, check=True).stdout
        tenant, user = fill(left), new_keys(left, "shop")
        expected = seen(left), seen(left, *tenant)
        for node in cluster.nodes:
            node.kill()
        secret = "--cluster", cluster.file
        done = run("bucketsctl", *salvage_arguments(left.disks, tmp_path, tmp_path / "careful"), *secret, timeout=600)
        assert done.returncode == 4 and "repeat the salvage with --include-outdated" in done.stdout, done
        restore(done.stdout.splitlines()[-1], careful, status=4)
        assert careful.ask("/site/page")[0] == 403 and "Contents" not in careful.client().list_objects_v2(Bucket="site")

        without_secret = Salvage(left.disks, tmp_path, "--include-outdated", status=4)
        assert user[0] in without_secret.names("lost", "key") and "plain/sealed" in without_secret.names("lost", "object")
        found = Salvage(left.disks, tmp_path, "--include-outdated", *secret, status=4)
        assert not [line for line in found.left_out if line["state"] in ("restricted", "outdated")]
        found.restore(new, status=4)
        assert_same(seen(new), expected[0])
        assert_same(seen(new, *tenant), expected[1])
        assert read(new, "site", "page", *user) == b"public"


@pytest.mark.long
def test_several_folders_without_one_go_to_a_bucket(tmp_path):
    with running(Server("a", "b", "c", "d"), new_server(), new_server()) as (old, store, new):
        fill(old)
        list(exchange(old, [signed(old, "PUT", f"/plain/many/{number}", data=body(KIB, number)) for number in range(300)]))
        expected = seen(old)
        old.terminate()
        shutil.rmtree(old.folders[1])
        store.client().create_bucket(Bucket="backups")
        (tmp_path / "secret").write_text(store.secret_key)
        flags = "--remote-access-key", store.access_key, "--remote-secret-file", tmp_path / "secret"
        target = f"{store.endpoint}/backups/salvaged"
        found = Salvage(old.folders, tmp_path, *flags, target=target)
        os.remove(found.summary["leftOutFile"])
        assert "has a backup already" in run("bucketsctl", *salvage_arguments(old.folders, tmp_path, target), *flags).stderr
        found.restore(new)
        assert_same(seen(new), expected)


@pytest.mark.long
def test_bodies_in_a_tier_are_read_or_named(tmp_path):
    bodies = {"large": body(21 * MIB + 17, "large"), "small": body(200 * KIB, "small"), "sealed": body(MIB, "sealed")}
    with new_remote() as remote, running(new_server(), new_server()) as (old, new):
        tier = Tier(old, remote.start()).add()
        for key, data in bodies.items():
            tier.put(key, data, **({"ServerSideEncryption": "AES256"} if key == "sealed" else {}))
        old.terminate()
        Salvage(old.folders, tmp_path).restore(new, "--take-over")
        assert {key: read(new, tier.bucket, key) for key in bodies} == bodies
        remote.kill()
        assert Salvage(old.folders, tmp_path, status=4).names("lost", "object") == {f"{tier.bucket}/{key}" for key in bodies}


@pytest.mark.long
def test_keys_of_a_key_service_are_fetched_or_named(tmp_path, vault):  # noqa: F811
    (tmp_path / "token").write_text(vault.token())
    (tmp_path / "node.toml").write_text(f'[kms]\nvault = "{vault.url}"\ntoken_file = "token"\n')
    old = new_server()
    old.arguments += ["--config", tmp_path / "node.toml"]
    with running(old, new_server()) as (_, new):
        old.client().create_bucket(Bucket="bucket")
        vault.put(old.client(), "ledger")
        old.terminate()
        (lost,) = Salvage(old.folders, tmp_path, status=4).left_out
        assert lost["name"] == "ledger" and "--config" in lost["reason"]
        Salvage(old.folders, tmp_path, "--config", tmp_path / "node.toml").restore(new)
        get(new.client(), "ledger")


def test_the_advice_of_disk_check_leads_to_a_working_server_and_shows_progress(tmp_path):
    with running(new_server(), new_server()) as (old, new):
        old.client().create_bucket(Bucket="photos")
        keys = new_keys(old, "shop")
        old.client().put_object(Bucket="photos", Key="cat", Body=b"cat")
        old.terminate()
        for table in (old.directory / "data").glob(".buckets.sys/groups/*[1-9].0/*.tbl"):
            table.unlink()
        advice = run("bucketsctl", "disk", "check", *old.folders).stdout
        assert advice.index("bucketsctl salvage") < advice.index("bucketsctl backup restore") < advice.index("--accept-loss")
        (tmp_path / "FILE").write_text(PASSPHRASE)
        command = shlex.split(re.search(r"bucketsctl (salvage .*)", advice).group(1))
        ours, theirs = os.openpty()
        with open(ours, "rb", buffering=0) as terminal, open(theirs, "wb") as stderr:
            done = subprocess.run([BINARIES / "bucketsctl", *command], cwd=tmp_path, stdout=subprocess.PIPE, stderr=stderr, text=True)
            assert done.returncode == 4 and b"reading the logs" in terminal.read(4096), done
        restore(done.stdout.splitlines()[-1], new, status=4)
        new.client(*keys).put_object(Bucket="photos", Key="dog", Body=b"dog")
