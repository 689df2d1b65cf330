"""`mc admin cluster iam|bucket export|import`, between Buckets and a real MinIO."""

import json
import re
import subprocess
import urllib.error
import urllib.request
import zipfile

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from bucketsd import ACCESS_KEY, SECRET_KEY, clean_environment, run, wait_until
from other_stores import run_minio
from programs import program
from server_command import Server
from test_backup import document, iam_of, new_node
from test_migrate import command
from test_notification_targets import webhook
from test_tiers import set_rule

pytestmark = pytest.mark.long
SECRET = "secret-of-a-user"


def statement(effect, action, resource="*", **more):
    return {"Effect": effect, "Action": action, "Resource": f"arn:aws:s3:::{resource}", **more}


class Side:
    """A server, which `mc` knows as `s`."""

    def __init__(self, url, folder, keys=(ACCESS_KEY, SECRET_KEY)):
        self.url, self.folder, self.keys = url, folder, keys
        self.s3, self.iam = self.client(*keys), iam_of(url, *keys)

    def client(self, access_key, secret_key=SECRET):
        return boto3.client("s3", "us-east-1", endpoint_url=self.url, aws_access_key_id=access_key, aws_secret_access_key=secret_key)

    def mc(self, *lines, code=0):
        host = self.url.replace("//", f"//{':'.join(self.keys)}@")
        environment = clean_environment() | {"MC_CONFIG_DIR": str(self.folder / "mc"), "MC_HOST_s": host}
        for line in lines:
            done = subprocess.run([program("mc"), *line.split()], env=environment, cwd=self.folder, capture_output=True, text=True)
            assert done.returncode == code, done
        return done.stdout + done.stderr

    def send_to(self, other):
        self.mc("admin cluster iam export s", "admin cluster bucket export s")
        assert json.loads(other.mc("admin cluster iam import s s-iam-info.zip --json"))["failed"] == {}
        assert "error" not in other.mc("admin cluster bucket import s s-bucket-metadata.zip --json")

    def import_files(self, kind, files, code=0):
        with zipfile.ZipFile(self.folder / "edited.zip", "w", zipfile.ZIP_DEFLATED) as archive:
            for name, content in files.items():
                archive.writestr(name, json.dumps(content) if isinstance(content, dict) else content)
        return self.mc(f"admin cluster {kind} import s edited.zip --json", code=code)

    def rights(self, *keys):
        """What a key may do in the bucket `data`."""
        version = self.s3.put_object(Bucket="data", Key="open", Body=b"x")["VersionId"]
        self.s3.put_object(Bucket="data", Key="private", Body=b"x")
        s3, allowed = self.client(*keys), set()
        for name, request, more in [
            ("list", s3.list_objects_v2, {}),
            ("read", s3.get_object, {"Key": "open"}),
            ("private", s3.get_object, {"Key": "private"}),
            ("version", s3.get_object, {"Key": "open", "VersionId": version}),
            ("write", s3.put_object, {"Key": "new", "Body": b"x"}),
            ("delete", s3.delete_object, {"Key": "open"}),
            ("destroy", s3.delete_object, {"Key": "open", "VersionId": version}),
        ]:
            try:
                request(Bucket="data", **more)
                allowed.add(name)
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return allowed

    def is_public(self, key):
        self.s3.put_object(Bucket="data", Key=key, Body=b"x")
        try:
            with urllib.request.urlopen(f"{self.url}/data/{key}"):
                return True
        except urllib.error.HTTPError:
            return False


@pytest.fixture
def node():
    with new_node() as node:
        yield node.start()


@pytest.fixture
def ours(node, tmp_path):
    return Side(node.endpoint, tmp_path)


@pytest.fixture
def minio(tmp_path):
    with run_minio(program("minio"), tmp_path) as store:
        yield Side(store.url, tmp_path)


def test_from_minio_and_back(minio, ours, tmp_path):
    (tmp_path / "deny.json").write_text(document(statement("Deny", "s3:Get*", "data/private")))
    (tmp_path / "read.json").write_text(document(statement("Allow", "s3:GetObject")))
    minio.mc(
        *(f"admin user add s {name} {SECRET}" for name in ("shop", "gone")),
        *(f"admin policy attach s readwrite --user {name}" for name in ("shop", "gone")),
        "admin policy create s deny deny.json",
        "admin group add s staff shop",
        "admin policy attach s deny --group staff",
        f"admin user svcacct add s shop --access-key reader --secret-key {SECRET} --policy read.json",
        f"admin user svcacct add s shop --access-key off --secret-key {SECRET}",
        f"admin user svcacct add s gone --access-key of-gone --secret-key {SECRET}",
        f"admin user svcacct add s {ACCESS_KEY} --access-key of-root --secret-key {SECRET}",
        "admin user svcacct disable s off",
        "admin user disable s gone",
        "mb s/plain",
        "mb --with-versioning s/data",
        "mb --with-lock s/ledger",
        "retention set --default governance 1d s/ledger",
        "anonymous set download s/data/open",
        "tag set s/data team=shop",
        "quota set s/data --size 1GiB",
        "ilm rule add --expire-days 3 --prefix old/ s/data",
    )

    def state(side):
        (rule,) = side.s3.get_bucket_lifecycle_configuration(Bucket="data")["Rules"]
        return [
            {key: side.rights(key) for key in ("shop", "gone", "reader", "off", "of-gone", "of-root")},
            [bucket["Name"] for bucket in side.s3.list_buckets()["Buckets"]],
            [side.is_public("open"), side.is_public("private"), rule["Filter"], rule["Expiration"]],
            side.s3.get_object_lock_configuration(Bucket="ledger")["ObjectLockConfiguration"],
            side.s3.get_bucket_tagging(Bucket="data")["TagSet"],
            side.mc("quota info s/data"),
        ]

    expected = state(minio)
    assert expected[0]["reader"] == {"read", "version"}
    for _ in range(2):
        minio.send_to(ours)
        assert state(ours) == expected
    with run_minio(program("minio"), tmp_path, "second") as store:
        second = Side(store.url, tmp_path)
        ours.send_to(second)
        assert state(second) == expected


def test_policies_of_aws_allow_no_more_at_minio(ours, minio):
    ours.mc("mb --with-versioning s/data")
    set_rule(ours.s3, "data", Expiration={"Days": 9})
    ours.s3.put_bucket_cors(Bucket="data", CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
    ours.s3.put_bucket_policy(Bucket="data", Policy=document(statement("Allow", "s3:GetObject", "data/open", Principal="*")))
    everything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    ours.iam.create_group(GroupName="former")
    keys = {}
    for name, statements in {
        "objects": [statement("Allow", "s3:*", "data/*")],
        "current": [statement("Allow", ["s3:getobject", "s3:DeleteObject", "s3:PutObjectAcl", "s3:GetObjectTagging"], "data/*")],
        "excepted": [everything, {"Effect": "Deny", "NotAction": "s3:Get*", "Resource": "*"}],
        "only-iam": [everything | {"Action": "iam:GetUser"}],
    }.items():
        ours.iam.create_user(UserName=name)
        ours.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(*statements))
        ours.iam.add_user_to_group(UserName=name, GroupName="former")
        key = ours.iam.create_access_key(UserName=name)["AccessKey"]
        keys[name] = key["AccessKeyId"], key["SecretAccessKey"]
    ours.mc("admin policy attach s readwrite --group former", "admin group disable s former")
    ours.send_to(minio)
    assert minio.is_public("open") and not minio.is_public("private")
    ours.s3.delete_bucket_policy(Bucket="data")
    expected = {name: ours.rights(*key) for name, key in keys.items()}
    assert expected["current"] == {"read", "private", "delete"}
    assert {name: minio.rights(*key) for name, key in keys.items()} == expected
    ours.send_to(ours)
    assert [ours.iam.list_attached_user_policies(UserName=name)["AttachedPolicies"] for name in keys] == [[]] * len(keys)
    assert {name: ours.rights(*key) for name, key in keys.items()} == expected


def test_what_minio_reads_more_widely_is_narrowed(ours, minio, tmp_path):
    ours.mc("mb --with-versioning s/data")
    everything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    policies = {
        "old-versions": [statement("Allow", "s3:GetObjectVersion")],
        "not-reading": [{"Effect": "Allow", "NotAction": "s3:GetObject", "Resource": "*"}],
        "excepted": [everything, {"Effect": "Deny", "NotAction": "s3:GetObjectVersion", "Resource": "*"}],
        "longer-names": [statement("Allow", "s3:*", "data?*")],
        "elsewhere": [statement("Allow", "s3:DeleteObject", "data/*"), statement("Allow", "s3:*", "other/*")],
        "not-data": [everything, statement("Deny", "*", "data")],
        "not-users": [everything, {"Effect": "Deny", "Action": "*", "Resource": "arn:aws:iam::*:user/*"}],
    }
    for name, statements in policies.items():
        ours.mc(f"admin user add s {name} {SECRET}")
        ours.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(*statements))
    ours.s3.put_bucket_policy(Bucket="data", Policy=document(statement("Allow", "s3:DeleteObject", "data/kept", Principal="*")))
    ours.send_to(minio)
    assert [name for name in policies if minio.rights(name) - ours.rights(name)] == []
    for side in (ours, minio):
        version = {"Key": "kept", "VersionId": side.s3.put_object(Bucket="data", Key="kept", Body=b"x")["VersionId"]}
        anonymous = boto3.client("s3", "us-east-1", endpoint_url=side.url, config=Config(signature_version=UNSIGNED))
        for s3 in (side.client("elsewhere"), anonymous):
            assert s3.delete_objects(Bucket="data", Delete={"Objects": [version]})["Errors"][0]["Code"] == "AccessDenied"
        Side(side.url, tmp_path, ("not-data", SECRET)).mc("quota info s/data", code=1)
        Side(side.url, tmp_path, ("not-users", SECRET)).mc("admin user rm s excepted", code=1)


def test_a_limit_that_minio_lacks_is_refused_by_name(ours):
    limits = {
        "of-account": statement("Allow", "s3:*", Condition={"StringEquals": {"aws:ResourceAccount": "123456789012"}}),
        "one-quota": statement("Allow", "admin:SetBucketQuota", "data"),
        "no-lists": statement("Deny", "s3:PutObjectAcl"),
        "by-tag": statement("Deny", "s3:*", "data/${aws:PrincipalTag/team}"),
        "of-objects": statement("Allow", "admin:*", "*/*"),
        "only-current": {"Effect": "Deny", "NotAction": "s3:GetObject", "Resource": "*"},
        "not-own": {"Effect": "Allow", "Action": "s3:*", "NotResource": "arn:aws:s3:::${jwt:sub}/*"},
        "other-name": statement("Allow", "s3:*", Condition={"StringNotEquals": {"aws:username": "${jwt:sub}"}}),
        "sent-tag": statement("Allow", "s3:*", Condition={"StringEquals": {"s3:RequestObjectTag/a": "b"}}),
        "stored-tag": statement("Deny", "s3:*", Condition={"StringEquals": {"s3:ExistingObjectTag/a": "b"}}),
        "no-referer": statement("Deny", "s3:*", Condition={"Null": {"aws:Referer": "true"}}),
        "no-users": statement("Deny", "s3:*", Condition={"StringEquals": {"aws:principaltype": "User"}}),
        "no-versions": statement("Deny", "s3:*", Condition={"StringLike": {"s3:versionid": "?*"}}),
        "no-copies": statement("Deny", "s3:*", Condition={"StringLike": {"s3:x-amz-copy-source": "data/*"}}),
        "short-pages": statement("Deny", "s3:*", Condition={"NumericGreaterThan": {"s3:max-keys": "10"}}),
    }
    for name, limit in limits.items():
        ours.iam.create_policy(PolicyName=name, PolicyDocument=document(limit))
    ours.iam.create_user(UserName="bounded", PermissionsBoundary="arn:aws:iam::aws:policy/readonly")
    ours.mc("mb s/data s/plain")
    ours.s3.put_bucket_policy(Bucket="data", Policy=document(statement("Deny", "s3:DeleteObject", "data/*", Principal="*")))
    public = document(statement("Allow", "s3:GetObject", "data/*", Principal="*"))
    assert "Remove it first" in ours.import_files("bucket", {"data/policy.json": public}, code=1)
    ours.mc("admin cluster bucket export s/plain")
    error = ours.mc("admin cluster iam export s --debug", code=1)
    assert all(name in error for name in [*limits, "bounded"]), error
    assert "the policy of bucket data" in ours.mc("admin cluster bucket export s --debug", code=1)


def test_an_export_that_would_lift_the_denials_for_a_disabled_group_is_refused(ours):
    ours.mc("mb s/data", f"admin user add s robin {SECRET}", "admin policy attach s readwrite --user robin")
    ours.mc("admin group add s interns robin", "admin group disable s interns", "admin cluster iam export s")
    ours.iam.put_group_policy(GroupName="interns", PolicyName="own", PolicyDocument=document(statement("Deny", "s3:GetObject", "data/*")))
    assert "group interns is disabled, and its policies deny" in ours.mc("admin cluster iam export s --debug", code=1)
    ours.iam.delete_group_policy(GroupName="interns", PolicyName="own")

    denial = statement("Deny", "s3:GetObject", "data/*", Condition={"ForAnyValue:StringEquals": {"aws:groups": "interns"}})
    ours.iam.put_user_policy(UserName="robin", PolicyName="own", PolicyDocument=document(denial))
    assert "the disabled group interns has members" in ours.mc("admin cluster iam export s --debug", code=1)
    ours.mc("admin group enable s interns", "admin cluster iam export s")


def test_secrets_are_for_those_who_could_replace_them(ours, tmp_path):
    ours.mc(f"admin user add s admin {SECRET}")
    ours.iam.put_user_policy(UserName="admin", PolicyName="own", PolicyDocument=document(statement("Allow", "admin:ExportIAM")))
    admin = Side(ours.url, tmp_path, ("admin", SECRET))
    without_rights = admin.mc("admin cluster iam export s --debug", code=1)
    assert "admin:ImportIAM" in admin.import_files("iam", {"users.json": {}}, code=1)
    ours.mc("admin policy attach s consoleAdmin --user admin")
    admin.mc("admin cluster iam export s")
    of_root = {"svcaccts.json": {"of-root": {"parent": ACCESS_KEY, "secretKey": SECRET}}}
    assert "Only a root user" in admin.import_files("iam", of_root, code=1)
    ours.import_files("iam", of_root)
    assert "Only a root user" in admin.mc("admin cluster iam export s --debug", code=1)
    assert "admin:CreateUser" in without_rights


def test_archives_that_people_have_edited(ours):
    users, mappings = {"shop": {"secretKey": SECRET}}, {"shop": {"policy": "readwrite"}}
    ours.iam.create_group(GroupName="staff", Path="/shop/")
    for files, message in [
        ({"notes.txt": "hello"}, "none of the files"),
        ({"a/users.json": users, "b/users.json": users}, "twice"),
        ({"users.json": json.dumps(users)[:-1]}, "line 1"),
        ({"users.json": " " * (17 << 20)}, "more than 16 MiB"),
        ({"policies.json": {"long": [{}] * 200_000}}, "too many entries"),
        ({"users.json": users, "user_mappings.json": {"shop": {"policy": "readwrite,deny"}}}, "deny does not exist"),
        ({"users.json": users, "svcaccts.json": {"key": {"parent": "shop", "expiration": "tomorrow"}}}, "not a time"),
        ({"groups.json": {"first": {}, "shop/staff": {}}}, "Nothing was imported"),
    ]:
        error = ours.import_files("iam", files, code=1)
        assert message in error and SECRET not in error
    assert ours.iam.list_users()["Users"] == []

    versioning = "<VersioningConfiguration>\r\n <Status>Enabled</Status>\r\n</VersioningConfiguration>".encode("utf-8-sig")
    ours.import_files("bucket", {"export/": "", "export/data/versioning.xml": versioning, "__MACOSX/data/._versioning.xml": b"\0"})
    edited = {"export\\iam-assets\\users.json": json.dumps(users).encode("utf-16"), "./user_mappings.json": mappings, ".DS_Store": b"\0"}
    ours.import_files("iam", edited)
    rights = ours.rights("shop")
    assert "write" in rights

    arn = ours.iam.create_policy(PolicyName="deny", PolicyDocument=document(statement("Deny", "s3:PutObject")))["Policy"]["Arn"]
    ours.iam.attach_user_policy(UserName="shop", PolicyArn=arn)
    ours.import_files("iam", edited)
    assert ours.rights("shop") == rights - {"write"}
    ours.mc("admin user disable s shop")
    ours.import_files("iam", edited)
    assert ours.rights("shop") == set()


@pytest.mark.parametrize(
    "prefix, expected", [("<Prefix><![CDATA[a&b/]]></Prefix>", "a&b/"), ("<Prefix xml:space='preserve'>a/</Prefix>", "old/")]
)
def test_an_imported_rule_never_loses_its_prefix(ours, prefix, expected):
    for condition in ("<Prefix>old/</Prefix>", prefix):
        rule = f"<Rule><ID>a</ID><Status>Enabled</Status><Filter>{condition}</Filter><Expiration><Days>1</Days></Expiration></Rule>"
        files = {"data/lifecycle.xml": f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>"}
        printed = ours.import_files("bucket", files, code=int(condition == prefix and expected == "old/"))
    (stored,) = ours.s3.get_bucket_lifecycle_configuration(Bucket="data")["Rules"]
    assert stored["Filter"] == {"Prefix": expected}
    assert ("cannot be read" in printed) == (expected == "old/")


def test_the_policies_of_a_directory_survive_both_ways(ours):
    users = {"uid=anna,dc=org": {"policy": "readonly"}, "uid=anna, DC=org": {"policy": "writeonly"}}
    ours.import_files("iam", {"stsuser_mappings.json": users, "group_mappings.json": {"cn=staff,dc=org": {"policy": "readwrite"}}})
    ours.mc("admin cluster iam export s")
    with zipfile.ZipFile(ours.folder / "s-iam-info.zip") as archive:
        found = [json.loads(archive.read(f"iam-assets/{name}.json")) for name in ("stsuser_mappings", "group_mappings", "groups")]
    policies = [{name: entry["policy"] for name, entry in entries.items()} for entries in found]
    assert policies == [{"uid=anna,dc=org": "readonly,writeonly"}, {"cn=staff,dc=org": "readwrite"}, {}]


def test_rules_find_their_target_and_encryption_stays_on(tmp_path):
    with webhook() as (url, events), Server("data") as node:
        settings = {"MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": url}
        settings["MINIO_KMS_SECRET_KEY"] = f"key:{'A' * 43}="
        with run_minio(program("minio"), tmp_path, **settings) as store:
            ours, minio = Side(node.start().endpoint, tmp_path, (node.access_key, node.secret_key)), Side(store.url, tmp_path)
            ours.mc(f"admin config set s notify_webhook:hook endpoint={url}")
            for name, source, destination in [("out", ours, minio), ("back", minio, ours)]:
                source.mc(f"mb s/{name}", f"encrypt set sse-s3 s/{name}", f"event add s/{name} arn:minio:sqs::hook:webhook --event put")
                source.send_to(destination)
                assert destination.s3.put_object(Bucket=name, Key="new", Body=b"x")["ServerSideEncryption"] == "AES256"
        # MinIO follows imported rules from its next start on.
        with run_minio(program("minio"), tmp_path, **settings) as store:
            Side(store.url, tmp_path).s3.put_object(Bucket="out", Key="new", Body=b"x")
            wait_until(lambda: {key for _, _, key in events} == {"out/new", "back/new"}, tell=lambda: events)


def test_an_older_archive_gives_nothing_back_that_was_taken_away(ours, tmp_path):
    everything, denial = statement("Allow", "s3:*"), statement("Deny", "s3:GetObject", "data/private")
    for name, statements in {"all": [everything], "deny": [everything, denial], "read": [statement("Allow", "s3:GetObject")]}.items():
        (tmp_path / f"{name}.json").write_text(document(*statements))
    ours.mc(
        "mb --with-versioning s/data",
        "admin policy create s staff all.json",
        *(f"admin user add s {name} {SECRET}" for name in ("anna", "bert")),
        "admin policy attach s staff --user anna",
        "admin group add s team bert",
        "admin policy attach s readwrite --group team",
        f"admin user svcacct add s anna --access-key app --secret-key {SECRET} --policy all.json --expiry 2090-01-01",
        "admin cluster iam export s",
    )
    importing = "admin cluster iam import s s-iam-info.zip"
    for change, undo, named in [
        ("policy create s staff deny.json", "policy create s staff all.json", "staff: .*lift a denial"),
        ("policy create s staff read.json", "policy create s staff all.json", "staff: .*allow more"),
        ("policy detach s staff --user anna", "policy attach s staff --user anna", "anna: .*attach the policy staff"),
        ("policy detach s readwrite --group team", "policy attach s readwrite --group team", "team: .*attach the policy readwrite"),
        ("group remove s team bert", "group add s team bert", "bert: .*the group team"),
        ("user svcacct edit s app --policy deny.json", "user svcacct edit s app --policy all.json", "app: .*lift a denial"),
        ("user svcacct edit s app --expiry 2080-01-01", "user svcacct edit s app --expiry 2090-01-01", "app: .*expire later"),
    ]:
        ours.mc(f"admin {change}")
        assert re.search(named, ours.mc(importing, code=1)), change
        ours.mc(f"admin {undo}")

    ours.mc(
        "admin user add s anna another-secret", "admin user svcacct edit s app --secret-key another-secret", "admin user disable s bert"
    )
    assert json.loads(ours.mc(f"{importing} --json"))["skipped"] == {"users": ["anna"], "serviceAccounts": ["app"]}
    assert [ours.rights(key) for key in ("anna", "app", "bert")] == [set()] * 3

    # An archive may still take something away.
    rights = ours.rights("anna", "another-secret")
    ours.import_files("iam", {"policies.json": {"staff": json.loads(document(everything, denial))}})
    assert "private" in rights and ours.rights("anna", "another-secret") == rights - {"private"}


def test_an_own_archive_brings_back_what_was_removed_only_on_request(ours, tmp_path):
    (tmp_path / "all.json").write_text(document(statement("Allow", "s3:*")))
    ours.mc(
        "mb --with-versioning s/data",
        "admin policy create s staff all.json",
        f"admin user add s anna {SECRET}",
        "admin policy attach s staff --user anna",
        "admin group add s team anna",
        f"admin user svcacct add s anna --access-key app --secret-key {SECRET}",
        "admin cluster iam export s",
        "admin user rm s anna",
        "admin group rm s team",
        "admin policy rm s staff",
    )
    refusal = ours.mc("admin cluster iam import s s-iam-info.zip", code=1)
    assert "policy staff; group team; user anna; access key app" in refusal and "delete iam-assets/origin.json" in refusal
    assert ours.rights("anna") == ours.rights("app") == set()
    with zipfile.ZipFile(tmp_path / "s-iam-info.zip") as archive:
        ours.import_files("iam", {name: archive.read(name) for name in archive.namelist() if name != "iam-assets/origin.json"})
    assert "read" in ours.rights("anna") & ours.rights("app")


def test_an_older_archive_changes_no_tag_that_a_denial_can_test(ours):
    ours.mc("mb s/data", "tag set s/data class=open", "admin cluster bucket export s", "tag set s/data class=secret")
    importing = "admin cluster bucket import s s-bucket-metadata.zip --json"
    assert "mc tag set" in ours.mc(importing, code=1)
    assert ours.s3.get_bucket_tagging(Bucket="data")["TagSet"] == [{"Key": "class", "Value": "secret"}]
    ours.s3.delete_bucket_tagging(Bucket="data")
    assert "error" not in ours.mc(importing)
    assert ours.s3.get_bucket_tagging(Bucket="data")["TagSet"] == [{"Key": "class", "Value": "open"}]


def test_an_older_archive_opens_no_bucket_again(ours):
    ours.mc("mb s/data", "anonymous set download s/data", "tag set s/data open=yes", "admin cluster bucket export s")
    ours.s3.put_bucket_abac(Bucket="data", AbacStatus={"Status": "Enabled"})
    importing = "admin cluster bucket import s s-bucket-metadata.zip --json"
    assert "error" not in ours.mc(importing)
    ours.mc("anonymous set none s/data", "tag set s/data open=no")
    assert "allow more" in ours.mc(importing, code=1) and not ours.is_public("open")
    assert ours.s3.get_bucket_tagging(Bucket="data")["TagSet"] == [{"Key": "open", "Value": "no"}]

    ours.mc("anonymous set download s/data/open*")
    assert "allow more" in ours.mc(importing, code=1) and ours.is_public("open") and not ours.is_public("private")

    public = statement("Allow", "s3:GetObject", "data/*", Principal={"AWS": ["*"]})
    ours.s3.put_bucket_policy(Bucket="data", Policy=document(public | {"Action": "s3:*"}))
    denial = public | {"Effect": "Deny", "Resource": "arn:aws:s3:::data/private"}
    assert "error" not in ours.import_files("bucket", {"data/policy.json": document(public, denial)})
    assert "lift a denial" in ours.import_files("bucket", {"data/policy.json": document(public)}, code=1)
    assert ours.is_public("open") and not ours.is_public("private")


def test_the_log_names_all_that_an_import_creates(node, ours):
    keys = {f"key-{number}": {"parent": "anna", "secretKey": SECRET} for number in range(45)}
    files = {
        "users.json": {"anna": {"secretKey": SECRET}},
        "groups.json": {"staff": {}},
        "policies.json": {"old": json.loads(document(statement("Allow", "s3:GetObject")))},
        "svcaccts.json": keys,
    }

    def created():
        ours.import_files("iam", files)
        lines = re.findall('an import creates identities.* names="(.*)"', node.control("log", check=True).stdout)
        return sorted(name for line in lines for name in line.split("; "))

    first = ["user anna", "group staff", "policy old", *(f"access key {key}" for key in keys)]
    assert created() == sorted(first)
    ours.mc("admin group rm s staff", "admin policy rm s old")
    assert created() == sorted([*first, "group staff", "policy old"])


def test_a_removed_secret_of_a_user_stays_removed(node, ours):
    ours.mc("mb --with-versioning s/data")
    files = {"users.json": {"anna": {"secretKey": SECRET}}, "user_mappings.json": {"anna": {"policy": "readwrite"}}}
    for _ in range(2):
        assert not json.loads(ours.import_files("iam", files))["skipped"]
        assert "read" in ours.rights("anna")
    node.control("key", "remove", "anna", check=True)
    assert json.loads(ours.import_files("iam", files))["skipped"] == {"users": ["anna"]}
    assert ours.rights("anna") == set()


def test_an_expired_key_that_makes_room_does_not_come_back_without_its_end(ours):
    def import_keys(keys, code=0):
        return ours.import_files("iam", {"users.json": {"anna": {"secretKey": SECRET}}, "svcaccts.json": keys}, code)

    def present():
        return {key["AccessKeyId"] for key in ours.iam.list_access_keys(UserName="anna")["AccessKeyMetadata"]}

    lasting = {"parent": "anna", "secretKey": SECRET}
    import_keys({f"key-{number}": lasting for number in range(98)} | {"old": lasting | {"expiration": "2020-01-01T00:00:00Z"}})
    before = present()
    assert len(before) == 100
    assert "remove the expired access key old and create it again" in import_keys({"new": lasting, "old": lasting}, code=1)
    assert present() == before
    import_keys({"new": lasting})
    assert present() == before - {"old"} | {"new"}


def test_an_older_archive_weakens_no_bucket(node, ours):
    def lock(mode, period):
        rule = f"<Rule><DefaultRetention><Mode>{mode}</Mode>{period}</DefaultRetention></Rule>" if mode else ""
        rule = f"<ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}"
        return {"locked/object-lock.xml": f"<ObjectLockConfiguration>{rule}</ObjectLockConfiguration>"}

    def versioning(status):
        return {"data/versioning.xml": f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"}

    def encryption(algorithm, key="", blocked="SSE-C"):
        default = f"<SSEAlgorithm>{algorithm}</SSEAlgorithm><KMSMasterKeyID>{key}</KMSMasterKeyID>"
        rule = f"<ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault>"
        rule += f"<BlockedEncryptionTypes><EncryptionType>{blocked}</EncryptionType></BlockedEncryptionTypes>"
        return {"data/bucket-encryption.xml": f"<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>"}

    def lifecycle(days):
        rule = f"<Rule><ID>a</ID><Status>Enabled</Status><Expiration><Days>{days}</Days></Expiration></Rule>"
        return {"data/lifecycle.xml": f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>"}

    def replaced():
        return re.findall('replaced a setting.* bucket="(.*)" setting="(.*)"', node.control("log", check=True).stdout)

    ours.mc("mb --with-lock s/locked")
    strong = lock("COMPLIANCE", "<Years>1</Years>") | versioning("Enabled") | encryption("aws:kms", "first") | lifecycle(9)
    for _ in range(2):
        assert "error" not in ours.import_files("bucket", strong)
    before = node.control("export", check=True).stdout
    for files, named in [
        (lock("GOVERNANCE", "<Years>2</Years>"), "compliance mode"),
        (lock(None, None), "compliance mode"),
        (lock("COMPLIANCE", "<Days>364</Days>"), "shorten the default retention"),
        (versioning("Suspended"), "suspend versioning"),
        (encryption("AES256"), "weaken the default encryption"),
        (encryption("aws:kms", "second"), "replace the default KMS key"),
        (encryption("aws:kms", "first", "NONE"), "allow SSE-C"),
    ]:
        assert named in ours.import_files("bucket", files, code=1)
    assert node.control("export", check=True).stdout == before
    assert replaced() == [("locked", "object-lock.xml")]
    assert "error" not in ours.import_files("bucket", lock("COMPLIANCE", "<Days>366</Days>") | lifecycle(1))
    assert replaced()[1:] == [("data", "lifecycle.xml"), ("locked", "object-lock.xml")]


def test_migrate_keeps_what_was_narrowed_and_apply_names_what_allows_more(node, ours, minio, tmp_path):
    everything, denial = statement("Allow", "s3:*"), statement("Deny", "s3:GetObject", "data/private")
    (tmp_path / "all.json").write_text(document(everything))
    (tmp_path / "deny.json").write_text(document(everything, denial))
    minio.mc(
        "mb s/data",
        "anonymous set download s/data",
        "admin policy create s staff all.json",
        f"admin user add s anna {SECRET}",
        "admin policy attach s staff --user anna",
        f"admin user svcacct add s anna --access-key app --secret-key {SECRET}",
    )
    line, environment = command(minio.url, node, "--users")

    def migrate():
        notes = run("bucketsctl", *line, environment=environment, check=True).stderr
        return set(re.findall("bucketsctl: (.*): it differs from the source only by a change here", notes))

    assert migrate() == set()
    (tmp_path / "wide.json").write_text(node.control("export", check=True).stdout)
    ours.mc("admin policy create s staff deny.json", "admin policy detach s staff --user anna", "anonymous set none s/data")
    (tmp_path / "narrow.json").write_text(node.control("export", check=True).stdout)
    ours.mc("admin user svcacct edit s app --policy deny.json")
    wider = {"policy staff: document", "user anna: policies", "bucket data: policy"}
    assert migrate() == {"policy staff: document", "user anna: policies/staff", "bucket data: policy", "access key app: policy"}
    assert node.control("export", check=True).stdout == (tmp_path / "narrow.json").read_text()

    node.control("apply", tmp_path / "wide.json", check=True)
    narrowed = node.control("apply", tmp_path / "narrow.json", check=True).stdout
    assert "changed policy staff: document" in narrowed and "allows more" not in narrowed
    assert set(json.loads(node.control("apply", tmp_path / "wide.json", "--dry-run", "--json").stdout)["allowingMore"]) == wider
    printed = node.control("apply", tmp_path / "wide.json", check=True).stdout
    assert set(printed.splitlines()) == {f"changed {what} (allows more)" for what in wider}
