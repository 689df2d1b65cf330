"""`bucketsctl migrate` carries over what changes in the settings and users of a real MinIO, and keeps what changes in Buckets."""

import html
import json
import types

import pytest
from botocore.exceptions import ClientError

from bucketsd import ACCESS_KEY, SECRET_KEY
from errors import refused
from other_stores import run_minio
from programs import program
from relay import Relay, error
from server_command import Server
from test_live_migration import migrate
from test_migrate import minio_admin, policy_of
from test_migrate_disks import client_of, mc

SECRET = "secret-of-everybody"
PUBLIC = json.dumps(policy_of(("Allow", "s3:GetObject", "data/*"), Principal="*"))
NARROW = json.dumps(policy_of(("Allow", "s3:GetObject", "data/open/*"), Principal="*"))


@pytest.fixture
def node():
    with Server("data") as node:
        yield node.start()


@pytest.fixture
def minio(tmp_path):
    with run_minio(program("minio"), tmp_path) as (url, _):
        s3 = client_of(url)
        s3.create_bucket(Bucket="data")
        s3.put_object(Bucket="data", Key="k", Body=b"x")
        yield types.SimpleNamespace(url=url, s3=s3, admin=minio_admin(url.removeprefix("http://")))


def admin_of(node):
    return minio_admin(node.endpoint.removeprefix("http://"), node.access_key, node.secret_key)


def expire(client, days):
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": days}}
    client.put_bucket_lifecycle_configuration(Bucket="data", LifecycleConfiguration={"Rules": [rule]})


def days(client):
    return client.get_bucket_lifecycle_configuration(Bucket="data")["Rules"][0]["Expiration"]["Days"]


def is_public(node):
    return "data/*" in json.dumps(json.loads(node.beside("export"))["buckets"]["data"]["settings"].get("policy"))


def readers(node, *names):
    """The access keys among `names` that can read the object."""

    def can_read(name):
        try:
            return node.client(name, SECRET).get_object(Bucket="data", Key="k")["Body"].read() == b"x"
        except ClientError as refusal:
            assert refusal.response["ResponseMetadata"]["HTTPStatusCode"] == 403
            return False

    return {name for name in names if can_read(name)}


def add_users(admin, *names):
    for name in names:
        admin.user_add(name, SECRET)
        admin.attach_policy(["readwrite"], user=name)


def test_a_migration_allows_no_more_origins_than_either_server(tmp_path):
    limit = {"MINIO_API_CORS_ALLOW_ORIGIN": "https://app.test"}
    with run_minio(program("minio"), tmp_path, **limit) as (url, _), Server("data") as node:
        client_of(url).create_bucket(Bucket="data")
        assert "MinIO allows only some origins" in migrate(node.start(), url).stderr
        assert "MINIO_API_CORS_ALLOW_ORIGIN" in migrate(node, url, "--finish", status=1).stderr
        assert node.terminate() == 0
        node.variables = limit
        assert migrate(node.start(), url, "--finish").stderr == ""
        with refused(404, "NoSuchCORSConfiguration"):
            node.client().get_bucket_cors(Bucket="data")


def test_every_run_names_what_the_last_run_would_refuse(node, minio, tmp_path):
    (tmp_path / "other").mkdir()
    with run_minio(program("minio"), tmp_path / "other") as (other, _):
        mc(other, tmp_path, "mb m/cold", "mb --with-versioning m/copies")
        mc(
            minio.url,
            tmp_path,
            "ilm rule add m/data --expire-days 3 --expire-all-object-versions",
            "mb --with-versioning m/moved m/replicated",
            f"ilm tier add minio m COLD --endpoint {other} --access-key {ACCESS_KEY} --secret-key {SECRET_KEY} --bucket cold",
            "ilm rule add m/moved --transition-days 30 --transition-tier COLD",
            f"replicate add m/replicated --remote-bucket {other.replace('//', f'//{ACCESS_KEY}:{SECRET_KEY}@')}/copies",
        )
        early = [migrate(node, minio.url, *flags).stderr.splitlines() for flags in (["--dry-run"], [])]
        last = migrate(node, minio.url, "--finish", status=1).stderr.splitlines()
    refusals = [html.unescape(line.rsplit(" (", 1)[0]) for line in last if "would fail" not in line]
    assert [line.split(": ")[1:3] for line in refusals] == [
        ["bucket data", "lifecycle"],
        ["bucket moved", "lifecycle"],
        ["bucket replicated", "replication"],
    ]
    for lines in early:
        assert [line.replace("--finish would fail: ", "").rstrip(".") for line in lines] == refusals


def test_settings_that_were_changed_here_stay(node, minio):
    ours = node.client()
    minio.s3.put_bucket_policy(Bucket="data", Policy=PUBLIC)
    migrate(node, minio.url)
    ours.put_bucket_policy(Bucket="data", Policy=NARROW)
    expire(ours, 400)
    minio.s3.put_bucket_tagging(Bucket="data", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    for flags in (["--dry-run"], [], ["--finish"]):
        said = migrate(node, minio.url, *flags).stderr
        assert all(f"bucket data: {name}: it differs from the source only by a change here" in said for name in ("policy", "lifecycle"))
    assert days(ours) == 400 and not is_public(node) and ours.get_bucket_tagging(Bucket="data")["TagSet"]


def test_a_change_on_both_sides_fails_the_last_run_until_it_is_resolved(node, minio):
    ours = node.client()
    migrate(node, minio.url)
    expire(ours, 400)
    expire(minio.s3, 7)
    assert "lifecycle: --finish would fail: it was changed both here and at the source" in migrate(node, minio.url).stderr
    migrate(node, minio.url, "--finish", status=1)
    assert days(ours) == 400
    ours.delete_bucket_lifecycle(Bucket="data")
    migrate(node, minio.url, "--finish")
    assert days(ours) == 7


def test_a_bucket_without_a_record_is_not_opened_and_gets_no_expiry(node, minio):
    ours = node.client()
    ours.create_bucket(Bucket="data")
    ours.put_object(Bucket="data", Key="own", Body=b"x")
    minio.s3.put_bucket_policy(Bucket="data", Policy=PUBLIC)
    expire(minio.s3, 7)
    said = migrate(node, minio.url, "--finish", status=1).stderr
    assert all(f"bucket data: {name}: it differs from the source, no run has recorded" in said for name in ("policy", "lifecycle"))
    assert not is_public(node)
    with refused(404, "NoSuchLifecycleConfiguration"):
        days(ours)
    ours.put_bucket_policy(Bucket="data", Policy=PUBLIC)
    expire(ours, 7)
    migrate(node, minio.url, "--finish")


def test_versions_are_not_copied_while_versioning_is_suspended_here(node, minio):
    def versioning(client, status):
        client.put_bucket_versioning(Bucket="data", VersioningConfiguration={"Status": status})

    versioning(minio.s3, "Enabled")
    migrate(node, minio.url)
    versioning(node.client(), "Suspended")
    assert "its versioning was suspended here" in migrate(node, minio.url, status=1).stderr
    versioning(node.client(), "Enabled")
    migrate(node, minio.url, "--finish")


@pytest.mark.long
def test_identities_that_were_changed_here_stay(node, minio):
    add_users(minio.admin, "removed", "disabled", "detached", "both")
    minio.admin.policy_add("team", policy=policy_of(("Allow", "s3:*", "*")))
    minio.admin.user_add("member", SECRET)
    minio.admin.attach_policy(["team"], user="member")
    for name in ("removed-key", "limited-key", "kept-key"):
        minio.admin.add_service_account(access_key=name, secret_key=SECRET)
    names = ("removed", "disabled", "detached", "both", "member", "removed-key", "limited-key", "kept-key")
    migrate(node, minio.url, "--users")
    assert readers(node, *names) == set(names)

    ours, little = admin_of(node), policy_of(("Allow", "s3:GetObject", "other/*"))
    ours.user_remove("removed")
    ours.user_disable("disabled")
    for name in ("detached", "both"):
        ours.detach_policy(["readwrite"], user=name)
    ours.policy_add("team", policy=little)
    ours.delete_service_account("removed-key")
    ours.update_service_account(access_key="limited-key", policy=little)
    done = migrate(node, minio.url, "--users")
    assert "changed" not in done.stdout and readers(node, *names) == {"kept-key"}
    for what in ("user removed", "user disabled: enabled", "policy team: document", "access key removed-key", "access key limited-key"):
        assert f"bucketsctl: {what}: " in done.stderr

    minio.admin.attach_policy(["readonly"], user="both")
    assert "user both: policies/readonly" in migrate(node, minio.url, "--users", "--finish", status=1).stderr
    minio.admin.detach_policy(["readonly"], user="both")
    migrate(node, minio.url, "--users", "--finish")
    assert readers(node, *names) == {"kept-key"}


@pytest.mark.long
@pytest.mark.parametrize("flags", [[], ["--live"]])
def test_what_minio_withdraws_is_withdrawn_here(node, minio, flags):
    add_users(minio.admin, "leaver", "detached", "stayer")
    minio.admin.user_add("member", SECRET)
    minio.admin.group_add("staff", ["member"])
    minio.admin.attach_policy(["readwrite"], group="staff")
    minio.admin.add_service_account(access_key="leaked", secret_key=SECRET)
    add_users(admin_of(node), "own")
    names = ("leaver", "detached", "stayer", "member", "leaked", "own")
    migrate(node, minio.url, "--users", *flags)
    minio.admin.user_remove("leaver")
    minio.admin.detach_policy(["readwrite"], user="detached")
    minio.admin.group_remove("staff", ["member"])
    minio.admin.delete_service_account("leaked")

    said = migrate(node, minio.url, "--finish", *flags, status=1).stderr
    assert "access key leaked: disable: this change in MinIO is not copied yet; add --users" in said
    assert readers(node, *names) == set(names)
    migrate(node, minio.url, "--users", "--finish", *flags)
    assert readers(node, *names) == {"stayer", "own"}


def test_a_user_that_the_operator_has_created_is_never_disabled(node, minio):
    ours = admin_of(node)
    add_users(minio.admin, "prepared", "replaced")
    add_users(ours, "prepared")
    migrate(node, minio.url, "--users")
    ours.user_remove("replaced")
    add_users(ours, "replaced")
    for name in ("prepared", "replaced"):
        minio.admin.user_remove(name)
    assert "user prepared: MinIO no longer has it" in migrate(node, minio.url, "--users", status=1).stderr
    assert readers(node, "prepared", "replaced") == {"prepared", "replaced"}


def test_a_new_secret_is_copied_after_the_advised_removal(node, minio):
    minio.admin.user_add("anna", "former-secret")
    minio.admin.attach_policy(["readwrite"], user="anna")
    for name in ("app", "revoked"):
        minio_admin(minio.url.removeprefix("http://"), "anna", "former-secret").add_service_account(access_key=name, secret_key=SECRET)
    migrate(node, minio.url, "--users")
    node.beside("key", "remove", "revoked")
    minio.admin.user_add("anna", SECRET)
    assert "`bucketsctl user remove`" in migrate(node, minio.url, "--users", status=1).stderr
    node.beside("user", "remove", "anna")
    migrate(node, minio.url, "--users")
    assert readers(node, "anna", "app", "revoked") == {"anna", "app"}


def test_split_and_translated_policies_are_no_differences(node, minio):
    folders = [("Allow", "s3:GetObject", f"data/{number:040}/*") for number in range(90)]
    minio.admin.policy_add("long", policy=policy_of(*folders, ("Deny", "s3:DeleteObject", "data/*")))
    minio.admin.user_add("anna", SECRET)
    minio.admin.attach_policy(["long", "readonly"], user="anna")
    assert "long-part2" in migrate(node, minio.url, "--users").stdout
    assert "changed" not in migrate(node, minio.url, "--users", "--finish").stdout


class LosesResults(Relay):
    """Lets a run record its intentions but not its results, which is what a run leaves behind if it is killed in between."""

    def respond(self, body):
        is_of_notes = self.command == "POST" and "migration-notes" in self.path
        if is_of_notes and not any("pending" in (change["next"] or {}) for change in json.loads(body)):
            return error(400, "InvalidRequest")
        return super().respond(body)


def test_the_changes_of_a_killed_run_are_not_taken_for_the_operators(node, minio):
    add_users(minio.admin, "leaver")
    minio.s3.put_bucket_policy(Bucket="data", Policy=PUBLIC)
    with LosesResults.before(node.endpoint) as relayed:
        behind = types.SimpleNamespace(
            directory=node.directory, endpoint=relayed, access_key=node.access_key, secret_key=node.secret_key, log_tail=node.log_tail
        )
        migrate(behind, minio.url, "--users", status=1)
        migrate(behind, minio.url, status=1)
    assert is_public(node)
    minio.admin.user_remove("leaver")
    minio.s3.delete_bucket_policy(Bucket="data")
    migrate(node, minio.url, "--users", "--finish")
    assert not is_public(node) and "leaver" in node.beside("user", "list") and not readers(node, "leaver")
