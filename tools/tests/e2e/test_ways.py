"""Each kind of `bucketsctl access list`, crossed with each way to end or copy access. Real requests decide, and the reports must agree."""

import contextlib
import json
import pathlib
import sys
import time

import boto3
import pytest
from botocore.exceptions import ClientError

from bucketsd import free_port, wait_until
from generations import Backup, running
from operator_shell import Shell, advised
from server_command import Server
from test_backup import ask, document, iam_of, keys_in, variables
from test_notification_targets import webhook
from test_replication import rules
from test_replication_targets import adding, versioned
from test_salvage_backup import salvage_arguments
from test_stolen_key import ALL, client_of_role, trusting
from test_websites import browse

# Each kind has a bucket with its name, in lower case, and an object `file` there.
OF_KEY = {"session", "link", "batchJob"}
OF_USER = OF_KEY | {"key"}
OF_BUCKETS = {"bucketPolicy", "acl", "website", "accessLog", "replication", "notification"}
KINDS = OF_USER | OF_BUCKETS | {"role", "tier", "site"}
# These kinds deliver something later, so a request is known to have failed only after a wait.
DELIVERING = {"batchJob", "accessLog", "replication", "notification", "tier", "site"}


def new_server():
    server = Server("data")
    server.website_port = free_port()
    websites = f'[websites]\nlisten = "127.0.0.1:{server.website_port}"\ndomains = ["localhost"]\n'
    return server.configure(f'[limits]\naccess_log_every = "1s"\n{websites}')


def shell_of(node, keys=None):
    access_key, secret_key = keys or (node.access_key, node.secret_key)
    shell = Shell(node, AWS_ACCESS_KEY_ID=access_key, AWS_SECRET_ACCESS_KEY=secret_key, AWS_ENDPOINT_URL=node.endpoint)
    shell.environment |= variables(access_key, secret_key) | {"AWS_DEFAULT_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}
    shell.environment["PATH"] += f":{pathlib.Path(sys.executable).parent}"
    return shell


def succeeds(request):
    try:
        request()
    except ClientError:
        return False
    return True


def names_in(node, bucket):
    return [entry["Key"] for entry in node.client().list_objects_v2(Bucket=bucket).get("Contents", [])]


class Scene:
    """A deployment in which the administrator `maker` has made one way of each kind."""

    def __init__(self, stack, folder):
        self.stack, self.folder = stack, folder
        self.node, self.store, self.peer = stack.enter_context(running(new_server(), new_server(), new_server()))
        url, self.events = stack.enter_context(webhook())
        node, store = self.node, self.store
        keys = keys_in(ask(node, "user", "add", "maker", "--policy", "consoleAdmin,AdministratorAccess"))
        self.guest = keys_in(ask(node, "user", "add", "guest"))
        s3, iam, maker = node.client(*keys), iam_of(node.endpoint, *keys), shell_of(node, keys)
        versioned("replication", node, store)
        store.client().create_bucket(Bucket="tier")
        for name in {kind.lower() for kind in KINDS - {"replication"}} | {"logs", "reports", "copies"}:
            s3.create_bucket(Bucket=name, **({"ObjectOwnership": "ObjectWriter"} if name == "acl" else {}))
        for kind in KINDS:
            s3.put_object(Bucket=kind.lower(), Key="file", Body=b"content", **({"ACL": "public-read"} if kind == "acl" else {}))

        def make(command):
            done = maker.attempt(f"bucketsctl {command} --json")
            assert done.returncode == 0, done
            return json.loads(done.stdout)

        self.spare = keys_in(make("key add spare"))
        sts = boto3.client("sts", "us-east-1", endpoint_url=node.endpoint, aws_access_key_id=keys[0], aws_secret_access_key=keys[1])
        self.session = sts.get_session_token()["Credentials"]
        self.link = make("link create link/file --expires never")["path"]
        trust = trusting("arn:aws:iam::000000000000:user/guest")
        self.role = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        iam.put_role_policy(RoleName="reader", PolicyName="all", PolicyDocument=document(ALL))
        for bucket in ("bucketpolicy", "website"):
            public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
            s3.put_bucket_policy(Bucket=bucket, Policy=document(public))
        s3.put_bucket_website(Bucket="website", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        s3.put_bucket_logging(Bucket="accesslog", BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": ""}})
        make(" ".join(map(str, adding("elsewhere", store.endpoint, "replication", (store.access_key, store.secret_key), folder))))
        s3.put_bucket_replication(Bucket="replication", ReplicationConfiguration=rules(target="elsewhere"))
        make(f"event target add hook --url {url}")
        self.peer.control("event", "target", "add", "hook", "--url", url, check=True)
        rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
        s3.put_bucket_notification_configuration(Bucket="notification", NotificationConfiguration={"QueueConfigurations": [rule]})
        remote = f"--remote-access-key {store.access_key} --remote-secret-file {folder / 'secret'}"
        make(f"tier add COLD --remote-endpoint {store.endpoint} --bucket tier {remote}")
        # The job stops, because it cannot write its report, and can be resumed.
        node.control("bucket", "quota", "reports", "--objects", "0", check=True)
        self.job = make("batch copy batchjob --to copies --report reports/ --detach")["id"]
        wait_until(lambda: ask(node, "job", "list") and names_in(node, "copies"))
        node.control("job", "pause", self.job)
        node.client().delete_object(Bucket="copies", Key="file")
        node.control("bucket", "quota", "reports", "--unlimited", check=True)
        node.control("site", "add", "peer", self.peer.endpoint, *remote.split(), "--own-name", "home", check=True)
        node.control("site", "status", "--wait=50", check=True)

    def new_node(self):
        return self.stack.enter_context(new_server()).start()

    def working(self, node, expected, suffix):
        """The kinds through which a real request gets an object or its name. `suffix` is that of the buckets' names."""
        s3, name = node.client(), f"new-{time.time_ns()}"
        bucket = {kind: kind.lower() + suffix for kind in KINDS}
        fields = {"access_key": "AccessKeyId", "secret_key": "SecretAccessKey", "session_token": "SessionToken"}
        session = {parameter: self.session[field] for parameter, field in fields.items()}
        other_site = self.node if node is self.peer else self.peer
        in_tier = set(names_in(self.store, "tier"))

        def reads(client, kind):
            return succeeds(lambda: client().get_object(Bucket=bucket[kind], Key="file"))

        def logged():
            logs = (s3.get_object(Bucket="logs", Key=key)["Body"].read() for key in names_in(node, "logs"))
            return any(name.encode() in log for log in logs)

        def is_copied():
            return not suffix and "file" in names_in(node, "copies")

        for kind in DELIVERING - {"batchJob"}:
            more = {"StorageClass": "COLD"} if kind == "tier" else {}
            succeeds(lambda kind=kind, more=more: s3.put_object(Bucket=bucket[kind], Key=name, Body=bytes(200_000), **more))
        node.control("job", "resume", self.job)
        requests = {
            "key": lambda: reads(lambda: node.client(*self.spare), "key"),
            "session": lambda: reads(lambda: node.client(**session), "session"),
            # A link names no bucket, so it can only lead to a fork if it no longer leads to the source.
            "link": lambda: node.ask(self.link)[0] == 200 and not suffix,
            "role": lambda: reads(lambda: client_of_role(node, self.guest, self.role), "role"),
            "batchJob": is_copied,
            "bucketPolicy": lambda: node.ask(f"/{bucket['bucketPolicy']}/file")[0] == 200,
            "acl": lambda: node.ask(f"/{bucket['acl']}/file")[0] == 200,
            "website": lambda: browse(node.website_port, "/file", f"{bucket['website']}.localhost")[0] == 200,
            "accessLog": logged,
            "replication": lambda: name in names_in(self.store, "replication"),
            "notification": lambda: any(key.endswith(name) for _, _, key in self.events),
            "tier": lambda: bool(set(names_in(self.store, "tier")) - in_tier),
            "site": lambda: succeeds(lambda: names_in(other_site, bucket["site"])) and name in names_in(other_site, bucket["site"]),
        }

        def found():
            return {kind for kind, request in requests.items() if request()}

        wait_until(lambda: expected <= found(), 30, lambda: f"these do not work: {expected - found()}")
        if DELIVERING - expected:
            time.sleep(3)
        return found()


def is_scenes(way):
    return way["name"] == "spare" if way["kind"] == "key" else way["bucket"] in (None, way["kind"].lower(), f"{way['kind'].lower()}-fork")


def reported(node, suffix):
    """The kinds that the list calls open in their buckets, and the kinds that the reports of these buckets show."""
    in_list, in_reports = set(), set()
    for kind in KINDS:
        bucket = kind.lower() + suffix
        listed, report = ask(node, "access", "list", "--bucket", bucket)["ways"], ask(node, "access", "bucket", bucket)
        in_list |= {kind for way in listed if way["kind"] == kind and is_scenes(way) and way["closedBecause"] is None}
        holder = {"link": "link", "role": "role", "bucketPolicy": "anybody", "acl": "anybody", "website": "anybody"}.get(kind)
        entries = [entry for entry in report["entries"] if entry["kind"] == holder and (entry["isWebsite"] or kind != "website")]
        if entries or any(way["kind"] == kind and is_scenes(way) for way in report["ways"]):
            in_reports.add(kind)
    return in_list, in_reports


def with_command(*command, tells=()):
    def change(scene):
        told = scene.node.control(*command, check=True).stderr
        assert all(words in told for words in tells), told
        return scene.node

    return change


def revoke(scene):
    """Runs the commands that the list names. The keys go last, so that the other commands have something to end."""
    ways = [way for way in ask(scene.node, "access", "list", "--key", "maker")["ways"] if is_scenes(way)]
    assert {way["kind"] for way in ways} == KINDS
    assert {way["kind"] for way in ways if way["endsWithSubject"]} == OF_KEY
    assert {way["kind"] for way in ways if way["creatorKey"] == "maker"} == OF_KEY - {"session"}
    for way in reversed(ways):
        for command in way["endCommands"]:
            shell_of(scene.node).run(command)
    return scene.node


def fork(scene):
    for kind in KINDS:
        scene.node.control("bucket", "fork", kind.lower(), f"{kind.lower()}-fork", check=True)
    return scene.node


def restore_into_new(scene):
    backup = Backup(scene.folder)
    backup.make(scene.node, "--init")
    assert scene.node.terminate() == 0
    node = scene.new_node()
    assert "suspended" in backup.restore(node, "--take-over", status=3).stderr
    return node


def restore_into_used(scene):
    backup = Backup(scene.folder)
    backup.make(scene.node, "--init")
    revoke(scene)
    backup.restore(scene.node, "--force", "--take-over", status=3)
    return scene.node


def restore_removed_buckets(scene):
    backup = Backup(scene.folder)
    backup.make(scene.node, "--init")
    scene.node.control("site", "remove", "peer", "--yes", check=True)
    for kind in OF_BUCKETS - {"accessLog"}:
        scene.node.tool("mc", "alias", "set", "here", scene.node.endpoint, scene.node.access_key, scene.node.secret_key)
        scene.node.tool("mc", "rb", "--force", f"here/{kind.lower()}")
    told = backup.restore(scene.node, "--force", "--take-over", status=3).stderr
    for kind in OF_BUCKETS - {"accessLog"}:
        assert f"not restored: bucket/{kind.lower()}," in told
        scene.node.client().create_bucket(Bucket=kind.lower())
    return scene.node


def salvage(scene):
    assert scene.node.terminate() == 0
    done = Shell().attempt(" ".join(["bucketsctl", *salvage_arguments(scene.node.folders, scene.folder, scene.folder / "salvaged")]))
    node = scene.new_node()
    restored = shell_of(node).attempt(advised(done.stdout + done.stderr, "bucketsctl backup restore") + " --take-over")
    assert restored.returncode == 3 and "suspended" in restored.stderr, restored
    return node


COUNTED = ("1 link of maker has stopped working", "1 batch job of maker has stopped working")
RESTORED = KINDS - OF_KEY - {"site"}
# Each row has the change, which returns the node to ask, and the kinds that give access there afterwards.
TABLE = {
    "nothing": (lambda scene: scene.node, KINDS),
    "revoking": (revoke, set()),
    "disabling the key": (with_command("key", "disable", "maker", tells=COUNTED), KINDS - OF_KEY),
    "removing the key": (with_command("key", "remove", "maker", tells=COUNTED), KINDS - OF_KEY),
    "a new secret": (with_command("key", "secret", "maker", tells=COUNTED), KINDS - OF_KEY),
    "disabling the user": (with_command("user", "disable", "maker", tells=COUNTED), KINDS - OF_USER),
    "removing the user": (with_command("user", "remove", "maker", tells=(*COUNTED, "elsewhere", "hook", "COLD", "peer")), KINDS - OF_USER),
    "a fork": (fork, {"key", "session", "role", "acl", "tier"}),
    "a restore into a new deployment": (restore_into_new, RESTORED),
    "a restore into a used deployment": (restore_into_used, {"tier"}),
    "a restore of removed buckets": (restore_removed_buckets, KINDS - OF_BUCKETS - {"site"} | {"accessLog"}),
    "a salvage": (salvage, RESTORED),
    "another site": (lambda scene: scene.peer, KINDS - {"session", "batchJob", "replication", "tier"}),
}


@pytest.mark.long
@pytest.mark.parametrize("name", TABLE)
def test_the_reports_agree_with_real_requests_after(name, tmp_path):
    change, expected = TABLE[name]
    suffix = "-fork" if change is fork else ""
    with contextlib.ExitStack() as stack:
        scene = Scene(stack, tmp_path)
        node = change(scene)
        # A job that has ended gives no more access, so the reports are asked before the job is resumed.
        in_list, in_reports = reported(node, suffix)
        assert scene.working(node, expected, suffix) == expected
        # Sessions are not stored, so every report says that there may be some.
        assert in_list == in_reports == expected | {"session"}
