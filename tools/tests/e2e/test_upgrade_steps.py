"""Follows the steps of the changelog for 0.5.0, in their order, on deployments of `bucketsd server` that 0.4.0 has written.

The buckets and users exist twice. The steps are taken only for the twin `mended`, so the twin `left` shows that they are needed.
"""

import base64
import json
import shlex
import urllib.parse

import pytest
import yaml

from bucketsd import BINARIES, REPOSITORY, run, wait_until
from programs import Service
from real_mc import Mc
from server_command import ACCEPT_STORED_KEY, BODY
from test_old_disks import NEWEST_LEVEL, RAISED_LEVEL
from test_policy_meaning import on, policy, put_policy, unsigned
from test_secret_replacement import cluster, only_secret, restart
from test_upgrade import binaries_of_0_4_0
from wire import Wire

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.seconds(3600)]

STEPS = (REPOSITORY / "CHANGELOG.md").read_text().partition("\n## 0.5.0\n")[2].partition("\n## ")[0]
TWINS = ("mended", "left")
PASSWORD = "a-long-password"
OWN_KEY = "main:" + base64.b64encode(b"Z" * 32).decode()
SSE_S3 = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
# The tests connect from the loopback address, which is both the office's address and that of its proxy.
FROM_OFFICE = {"IpAddress": {"aws:SourceIp": ["127.0.0.0/8", "10.0.0.0/8"]}}


def quoted(text):
    """Returns `text`, which the changelog must have between backquotes."""
    assert f"`{text}`" in STEPS, text
    return text


def follow(node, command, *more):
    """Runs a command of `bucketsctl` that the changelog names."""
    return node.control(*shlex.split(quoted(command))[1:], *more, check=True)


class Applications:
    """A bucket with versioning, a second bucket that is declared, and their users. All names begin with `name`."""

    def __init__(self, name, node, mc):
        self.name, self.node, self.mc = name, node, mc

    def keys(self, role):
        return f"{self.name}-{role}", PASSWORD

    def save_with_mc(self, role, *statements):
        (self.mc.directory / "policy.json").write_text(policy(*statements))
        self.mc.piped("admin", "policy", "create", "it", f"{self.name}-{role}", "policy.json")

    def save_bucket_policy(self, public_actions, **denial):
        public = on(f"{self.name}/public/*", "Allow", *public_actions, Principal="*")
        private = on(f"{self.name}/public/draft", "Deny", "s3:GetObject", Principal="*", **denial)
        self.node.client().put_bucket_policy(Bucket=self.name, Policy=policy(public, private))

    def create(self):
        name, node, s3, objects = self.name, self.node, self.node.client(), f"{self.name}/*"
        s3.create_bucket(Bucket=name)
        s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
        self.old_version = s3.put_object(Bucket=name, Key="public/index", Body=b"old")["VersionId"]
        for key in ("public/index", "public/draft", "report"):
            s3.put_object(Bucket=name, Key=key, Body=BODY, ServerSideEncryption="AES256")
        s3.put_object(Bucket=f"{name}-declared", Key="logo", Body=b"x")
        node.control("snapshot", "create", name, "daily", check=True)
        self.save_bucket_policy(["s3:GetObject"])
        self.mc.piped("anonymous", "set", "download", f"it/{name}-declared")
        self.mc.piped("event", "add", f"it/{name}", "arn:minio:sqs::PRIMARY:webhook", "--event", "put", "--prefix", "notified/")

        self.save_with_mc("cleaner", on(objects, "Allow", "s3:GetObject", "s3:ListBucket", "s3:DeleteObject"))
        self.save_with_mc("member", on(objects, "Allow", "s3:GetObject"))
        self.save_with_mc("frozen", on(objects, "Deny", "s3:GetObject"))
        self.save_with_mc("office", on(objects, "Allow", "s3:GetObject", Condition=FROM_OFFICE))
        self.save_with_mc("sharer", on(objects, "Allow", "s3:GetObject"))
        for role in ("cleaner", "member", "office", "sharer"):
            self.mc.piped("admin", "user", "add", "it", *self.keys(role))
            self.mc.piped("admin", "policy", "attach", "it", f"{name}-{role}", "--user", f"{name}-{role}")
        self.mc.piped("admin", "group", "add", "it", f"{name}-frozen", f"{name}-member")
        self.mc.piped("admin", "policy", "attach", "it", f"{name}-frozen", "--group", f"{name}-frozen")
        self.mc.piped("admin", "group", "disable", "it", f"{name}-frozen")
        self.signature_version, self.metrics_path, self.scrape_headers = "s3", "/metrics", {}
        return self

    def take_steps(self):
        name, objects = self.name, f"{self.name}/*"
        self.save_with_mc(
            "cleaner", on(objects, "Allow", "s3:GetObject", "s3:ListBucket", "s3:DeleteObject", quoted("s3:DeleteObjectVersion"))
        )
        for_strangers = json.loads("{" + quoted('"StringEquals": {"aws:PrincipalAccount": "anonymous"}') + "}")
        self.save_bucket_policy(["s3:GetObject", quoted("s3:GetObjectVersion")], Condition=for_strangers)
        self.node.control("group", "remove", f"{name}-frozen", f"{name}-member", check=True)
        self.signature_version = quoted('signature_version="s3v4"').split('"')[1]
        (job,) = yaml.safe_load(follow(self.node, "bucketsctl prometheus").stdout)["scrape_configs"]
        self.metrics_path = quoted("/minio/prometheus/metrics")
        self.scrape_headers = {"Authorization": f"Bearer {job['authorization']['credentials']}"}

    def forbid_links(self):
        reading = on(f"{self.name}/*", "Allow", "s3:GetObject")
        saved = put_policy(self.node, f"{self.name}-sharer", reading, on("*", "Deny", quoted("buckets:CreateLink")))
        assert saved.returncode == 0, saved

    def failures(self, node):
        """The names of the requests that `node` refuses."""
        name = self.name
        doomed = node.client().put_object(Bucket=name, Key="doomed", Body=b"x")["VersionId"]
        presigner = node.client(signature_version=self.signature_version, s3={"addressing_style": "path"})
        listing = urllib.parse.urlsplit(presigner.generate_presigned_url("list_objects", {"Bucket": name}))

        def as_user(role, *request, **more):
            with Wire(node, 60, *self.keys(role)) as wire:
                return wire.request(*request, **more).status

        statuses = {
            "stranger reads": unsigned(node, f"/{name}/public/index").status,
            "stranger reads a version": unsigned(node, f"/{name}/public/index?versionId={self.old_version}").status,
            "stranger reads the declared bucket": unsigned(node, f"/{name}-declared/logo").status,
            "user reads what is denied to *": as_user("cleaner", "GET", f"/{name}/public/draft"),
            "user reads a snapshot": as_user("cleaner", "GET", f"/{name}--snapshot-daily/report"),
            "user destroys a version": as_user("cleaner", "DELETE", f"/{name}/doomed", [("versionId", doomed)]),
            "member of a disabled group reads": as_user("member", "GET", f"/{name}/report"),
            "presigned listing": unsigned(node, f"{listing.path}?{listing.query}").status,
            "scrape": node.ask(self.metrics_path, headers=self.scrape_headers)[0],
        }
        assert unsigned(node, f"/{name}/public/draft").status == unsigned(node, f"/{name}/report").status == 403
        assert max(statuses.values()) < 500, statuses
        return {request for request, status in statuses.items() if status >= 300}

    def office_reads_through_proxy(self, node):
        with Wire(node, 60, *self.keys("office")) as wire:
            return wire.request("GET", f"/{self.name}/report", headers={"x-forwarded-for": "10.1.2.3"}).status == 200

    def create_link(self):
        keys = dict(zip(("BUCKETS_ROOT_ACCESS_KEY", "BUCKETS_ROOT_SECRET_KEY"), self.keys("sharer"), strict=True))
        return run("bucketsctl", "link", "create", f"{self.name}/report", "--endpoint", self.node.endpoint, environment=keys)


def wait_until_safe(node):
    wait_until(lambda: node.control("info").returncode == 0, 120, lambda: node.control("info").stdout)


def restart_each(nodes, binaries, after_each=lambda: None):
    for node in nodes:
        wait_until_safe(node)
        assert node.terminate() == 0
        node.binaries = binaries
        node.start(120)
        wait_until_safe(node)
        after_each()


@pytest.mark.parametrize("count", [1, 3], ids=["one folder", "three nodes"])
def test_applications_keep_working_if_the_steps_are_taken(count, tmp_path):
    release, notified = binaries_of_0_4_0(), set()

    class Hook(Service):
        def do_POST(self):
            notified.update(record["s3"]["object"]["key"] for record in self.document().get("Records", []))
            self.send_response(204)
            self.end_headers()

    with Hook.run() as hook, cluster(count, disks=2) as nodes:
        first = nodes[0]
        variables = {
            ACCEPT_STORED_KEY: "",
            "MINIO_DEFAULT_BUCKETS": "mended-declared:none,left-declared:none",
            "MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY": "on",
            "MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY": hook,
        }
        for node in nodes:
            node.binaries, node.variables = release, variables
        if count == 1:
            first.folders = [str(first.directory / "data")]
        restart(nodes)
        mc = Mc(tmp_path, it=first.url_with_keys())
        mended, left = (Applications(name, first, mc).create() for name in TWINS)
        assert mended.failures(first) == left.failures(first) == set()
        assert left.office_reads_through_proxy(first)
        written = []

        def check_mended():
            for node in nodes:
                assert mended.failures(node) == set() and mended.office_reads_through_proxy(node)
                written.append(f"notified/{len(written)}")
                s3 = node.client()
                s3.put_object(Bucket="mended", Key=written[-1], Body=BODY, ServerSideEncryption="AES256")
                assert all(s3.get_object(Bucket="mended", Key=key)["Body"].read() == BODY for key in (written[0], written[-1]))
            wait_until(lambda: set(written) <= set(map(urllib.parse.unquote, notified)), tell=lambda: notified)

        # Step 1 lists what will change.
        announced = follow(first, "bucketsctl upgrade").stdout
        for change in (
            "policy mended-cleaner no longer allows s3:DeleteObjectVersion",
            "the policy of bucket mended no longer allows s3:GetObjectVersion to everybody",
            "the policy of bucket mended applies its Deny for * to signed requests too",
            "policy mended-office tests aws:SourceIp",
            "group mended-frozen is disabled",
            "bucket mended: its snapshots",
            "the encrypted objects",
        ):
            assert change in announced, announced

        # Step 2 is taken while 0.4.0 still runs.
        mended.take_steps()
        variables["MINIO_DEFAULT_BUCKETS"] = "mended-declared:download,left-declared:none"
        variables[ACCEPT_STORED_KEY] = quoted(f"{ACCEPT_STORED_KEY}=on").partition("=")[2]
        for node in nodes:
            node.configure(f'{quoted("trusted_proxies")} = ["127.0.0.1"]')
        check_mended()
        mended.forbid_links()

        # Step 3, with the way back.
        restart_each(nodes, BINARIES, check_mended)
        assert left.failures(first) == {
            "stranger reads a version",
            "stranger reads the declared bucket",
            "user reads what is denied to *",
            "user destroys a version",
            "member of a disabled group reads",
            "presigned listing",
            "scrape",
        }
        restart_each(nodes, release, check_mended)
        restart_each(nodes, BINARIES)
        follow(first, "bucketsctl key sso lapse never")
        assert "policy differs from its declaration" in first.control("info").stdout
        mc.piped(*quoted("mc anonymous set download").split()[1:], "it/mended-declared")
        assert first.info()["level"] == RAISED_LEVEL and left.create_link().returncode == 1

        # The rest of the step for encryption.
        variables[quoted("MINIO_KMS_SECRET_KEY")] = OWN_KEY
        restart_each(nodes, BINARIES, check_mended)
        follow(first, "bucketsctl master-key retire-stored", "--yes")
        variables[ACCEPT_STORED_KEY] = ""
        restart_each(nodes, BINARIES, check_mended)

        # Step 4.
        derived = only_secret(nodes) if count > 1 else None
        follow(first, "bucketsctl upgrade finish", "--yes")
        assert count == 1 or only_secret(nodes) != derived
        restart_each(nodes[:1], BINARIES, check_mended)
        info = first.info()
        assert (info["level"], info["attention"]) == (NEWEST_LEVEL, [])
        assert "work until they are removed" in first.control("key", "sso", "status", check=True).stdout
        first.client().put_bucket_encryption(Bucket="mended", ServerSideEncryptionConfiguration=SSE_S3)
        assert left.create_link().returncode == 0 and mended.create_link().returncode == 1
        first.control("verify", check=True)
        for node in nodes:
            assert " ERROR " not in node.log(), node.log()
