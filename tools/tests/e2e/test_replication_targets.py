"""Targets of replication that are added while the nodes run, with `bucketsctl` and with `mc`."""

import base64
import json
import subprocess
import urllib.parse

import pytest

from bucketsd import Bucketsd, clean_environment, run, wait_until
from deployment import Deployment
from errors import refused
from programs import program
from test_replication import rules
from test_secret import change_file
from wire import Wire


@pytest.fixture(scope="module")
def sides():
    with Deployment(disks=1, ec="2+1") as deployment, Bucketsd(name="other") as other:
        yield deployment.format().start(), other.format().start()


def versioned(name, *nodes):
    for node in nodes:
        node.client().create_bucket(Bucket=name)
        node.client().put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})


def new_keys(node, name):
    added = json.loads(node.control("user", "add", name, "--json", "--policy", "readwrite", check=True).stdout)
    return added["accessKey"], added["secretKey"]


def adding(name, endpoint, bucket, keys, tmp_path):
    """The arguments of `bucketsctl`."""
    (tmp_path / "secret").write_text(keys[1] + "\n")
    place = "--remote-endpoint", endpoint, "--bucket", bucket
    return "replication", "target", "add", name, *place, "--remote-access-key", keys[0], "--remote-secret-file", tmp_path / "secret"


def targets(node):
    return {target["name"]: target for target in json.loads(node.control("replication", "target", "list", "--json", check=True).stdout)}


def wait_for_keys(node, bucket, expected):
    def keys():
        return {entry["Key"] for entry in node.client().list_objects_v2(Bucket=bucket).get("Contents", [])}

    wait_until(lambda: keys() == set(expected), tell=keys)


def test_all_nodes_use_a_new_target_and_its_new_keys(sides, tmp_path):
    deployment, other = sides
    first, second, third = deployment.nodes
    versioned("photos", first, other)
    former, newer = new_keys(other, "former"), new_keys(other, "newer")
    first.control(*adding("backup", other.endpoint, "photos", former, tmp_path), check=True)
    wait_until(lambda: "backup" in targets(second))
    second.client().put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules(target="backup"))
    keys = [str(number) for number in range(12)]
    for key in keys:
        third.client().put_object(Bucket="photos", Key=key, Body=b"x")
    wait_for_keys(other, "photos", keys)

    other.control("user", "disable", "former", check=True)
    wait_until(lambda: "InvalidAccessKeyId" in targets(first)["backup"]["failure"])
    third.client().put_object(Bucket="photos", Key="later", Body=b"x")
    first.control(*adding("backup", other.endpoint, "photos", newer, tmp_path), check=True)
    wait_for_keys(other, "photos", [*keys, "later"])
    wait_until(lambda: targets(first)["backup"]["failure"] is None)
    listed = targets(first)["backup"]
    assert (listed["location"]["endpoint"], listed["isConfigured"]) == (other.endpoint, False)
    assert not any(secret in node.log() for node in deployment.nodes for _, secret in (former, newer))

    assert "the bucket photos names the target" in first.control("replication", "target", "remove", "backup").stderr
    first.client().delete_bucket_replication(Bucket="photos")
    first.control("replication", "target", "remove", "backup", check=True)
    assert "backup" not in targets(first)
    with refused(400, "InvalidRequest"):
        first.client().put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules(target="backup"))


def test_only_the_buckets_that_a_target_names_get_rules_for_it(sides, tmp_path):
    deployment, other = sides
    node = deployment.nodes[0]
    versioned("payroll", node, other)
    versioned("private", node)
    add = adding("named", other.endpoint, "payroll", new_keys(other, "named"), tmp_path)
    assert "exact name" in node.control(*add, "--source-bucket", "pay*").stderr
    node.control(*add, "--source-bucket", "payroll", check=True)
    node.control(*add, check=True)
    assert targets(node)["named"]["sourceBuckets"] == ["payroll"]
    user = node.client(*new_keys(node, "ann"))
    user.put_bucket_replication(Bucket="payroll", ReplicationConfiguration=rules(target="named"))
    for client in (user, node.client()):
        with refused(403, "AccessDenied"):
            client.put_bucket_replication(Bucket="private", ReplicationConfiguration=rules(target="named"))

    # A rule that exists keeps working.
    node.control(*add, "--source-bucket", "private", check=True)
    for bucket in ("payroll", "private"):
        user.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=rules(target="named"))
        user.put_object(Bucket=bucket, Key=bucket)
    wait_for_keys(other, "payroll", ["payroll", "private"])


def test_keys_are_stored_encrypted_and_outlast_the_secret(sides, tmp_path):
    _, other = sides
    keys = new_keys(other, "lasting")
    versioned("lasting", other)
    with Deployment(nodes=1, disks=2, ec="1+1") as deployment:
        (node,) = deployment.format().start().nodes
        node.control(*adding("backup", other.endpoint, "lasting", keys, tmp_path), check=True)
        former, newer = deployment.root(deployment.file.read_text(), "secret"), base64.b64encode(b"n" * 32).decode()
        change_file(deployment, f'secret = "{former}"', f'secret = "{former}"\nother_secret = "{newer}"')
        change_file(deployment, f'secret = "{former}"\nother_secret = "{newer}"', f'secret = "{newer}"\nother_secret = "{former}"')
        node.control("secret", "renew", check=True)
        change_file(deployment, f'\nother_secret = "{former}"', "")
        node.terminate()
        assert node.has_on_disks(b"replication-target/backup") and not node.has_on_disks(keys[1].encode())
        node.start()
        wait_until(lambda: targets(node)["backup"]["failure"] is None, tell=lambda: targets(node))


def test_what_cannot_work_is_refused(sides, tmp_path):
    deployment, other = sides
    node, keys = deployment.nodes[0], new_keys(other, "careless")
    for bucket in ("one", "two"):
        versioned(bucket, other)
    other.client().create_bucket(Bucket="unversioned")
    node.control(*adding("taken", other.endpoint, "one", keys, tmp_path), check=True)
    for name, endpoint, bucket, secret, expected in [
        ("new", other.endpoint, "one", "a-wrong-secret", "SignatureDoesNotMatch"),
        ("new", other.endpoint, "missing", keys[1], "NoSuchBucket"),
        ("new", other.endpoint, "unversioned", keys[1], "has no versioning"),
        ("new", other.endpoint + "/one", "one", keys[1], "without a path"),
        ("a/b", other.endpoint, "one", keys[1], "The name of a target"),
        ("taken", other.endpoint, "two", keys[1], "choose another name"),
    ]:
        done = node.control(*adding(name, endpoint, bucket, (keys[0], secret), tmp_path))
        assert done.returncode != 0 and expected in done.stderr and secret not in done.stderr, done
    assert "There is no target" in node.control("replication", "target", "remove", "new").stderr

    user = dict(zip(("BUCKETS_ROOT_ACCESS_KEY", "BUCKETS_ROOT_SECRET_KEY"), new_keys(node, "writer"), strict=True))
    target = "replication", "target"
    for command in (adding("new", other.endpoint, "one", keys, tmp_path), (*target, "list"), (*target, "remove", "taken")):
        done = run("bucketsctl", *command, "--endpoint", node.endpoint, environment=user)
        assert done.returncode != 0 and "BucketTarget" in done.stderr, done
    assert "new" not in targets(node) and "taken" in targets(node)


def test_mc_sets_up_changes_and_ends_replication(sides, tmp_path):
    deployment, other = sides
    node = deployment.nodes[0]

    def url(of, access_key, secret_key):
        return of.endpoint.replace("//", f"//{access_key}:{urllib.parse.quote(secret_key, safe='+/=')}@")

    environment = clean_environment() | {"HOME": str(tmp_path), "MC_HOST_here": url(node, node.access_key, node.secret_key)}

    def mc(*arguments, works=True):
        command = [program("mc"), "--json", "replicate", *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
        assert (done.returncode == 0) == works, done.stdout + done.stderr
        return [json.loads(line) for line in done.stdout.splitlines()] if works else done.stdout

    def added():
        return [name for name, target in targets(node).items() if target["location"]["bucket"].startswith("logs")]

    versioned("logs", node, other)
    versioned("logs-too", other)
    node.client().put_object(Bucket="logs", Key="old", Body=b"x")
    remote = url(other, *new_keys(other, "mc-former"))
    assert "never synchronous" in mc("add", "here/logs", "--remote-bucket", f"{remote}/logs", "--sync", works=False)
    # By default, mc asks to destroy the copies of deleted versions.
    refusal = mc("add", "here/logs", "--remote-bucket", f"{remote}/logs", "--id", "all", works=False)
    (name,) = added()
    assert f"target add {name} --allow-permanent-deletes" in refusal and "--replicate delete-marker,existing-objects" in refusal
    add_again = adding(name, other.endpoint, "logs", (other.access_key, other.secret_key), tmp_path)
    node.control(*add_again, "--allow-permanent-deletes", check=True)
    mc("add", "here/logs", "--remote-bucket", f"{remote}/logs", "--id", "all")
    node.client().put_object(Bucket="logs", Key="new", Body=b"x")
    wait_for_keys(other, "logs", ["old", "new"])
    (rule,) = (shown["rule"] for shown in mc("ls", "here/logs"))
    statuses = [rule[name]["Status"] for name in ("DeleteMarkerReplication", "ExistingObjectReplication", "DeleteReplication")]
    assert statuses == ["Enabled", "Enabled", "Enabled"]

    # A rule that exists can be saved again without the flag.
    node.control(*add_again, check=True)
    remote = url(other, *new_keys(other, "mc-newer"))
    mc("update", "here/logs", "--id", "all", "--remote-bucket", f"{remote}/logs")
    other.control("user", "disable", "mc-former", check=True)
    version = other.client().head_object(Bucket="logs", Key="old")["VersionId"]
    other.client().delete_object(Bucket="logs", Key="old", VersionId=version)
    mc("resync", "start", "here/logs", "--remote-bucket", rule["Destination"]["Bucket"])
    wait_for_keys(other, "logs", ["old", "new"])
    # Each node counts for the partitions that it leads.
    wait_until(lambda: mc("status", "here/logs")[0]["replicationstats"]["currStats"]["replicationCount"] == 3)

    mc("add", "here/logs", "--remote-bucket", f"{remote}/logs-too", "--id", "too", "--priority", "1", "--replicate", "delete-marker")
    assert len(added()) == 2
    mc("rm", "here/logs", "--id", "too")
    assert added() == [rule["Destination"]["Bucket"].split(":")[4]]
    # The rules of other buckets are looked at, too.
    versioned("unrelated", node, other)
    mc("add", "here/unrelated", "--remote-bucket", f"{remote}/unrelated", "--replicate", "delete-marker,existing-objects")
    mc("rm", "here/logs", "--all", "--force")
    assert added() == []


def test_a_rule_of_a_file_or_a_migration_may_replicate_permanent_deletions(sides, tmp_path):
    _, other = sides
    with Bucketsd() as node:
        node.format().start()
        versioned("stated", node, other)
        node.control(*adding("stated", other.endpoint, "stated", (other.access_key, other.secret_key), tmp_path), check=True)
        node.client().put_bucket_replication(Bucket="stated", ReplicationConfiguration=rules(target="stated"))
        exported = node.control("export", check=True).stdout
        deleting = '"DeleteReplication": {"Status": "Enabled"}, "DeleteMarkerReplication":'
        (tmp_path / "file.json").write_text(exported.replace('"DeleteMarkerReplication":', deleting))
        node.control("apply", tmp_path / "file.json", check=True)
        assert "DeleteReplication" in node.control("export", check=True).stdout


def test_the_header_of_apply_allows_no_permanent_deletions_without_the_right_to_change_targets(sides, tmp_path):
    _, other = sides
    with Bucketsd() as node:
        node.format().start()
        versioned("guarded", node, other)
        add = adding("guarded", other.endpoint, "guarded", (other.access_key, other.secret_key), tmp_path)
        node.control(*add, "--source-bucket", "guarded", check=True)
        (tmp_path / "policy.json").write_text(
            json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]})
        )
        node.control("policy", "put", "all-of-s3", tmp_path / "policy.json", check=True)
        user = json.loads(node.control("user", "add", "owner", "--json", "--policy", "all-of-s3", check=True).stdout)
        body = (
            b"<ReplicationConfiguration><Rule><Priority>1</Priority><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>"
            b"<DeleteReplication><Status>Enabled</Status></DeleteReplication>"
            b"<Destination><Bucket>arn:aws:s3:::guarded</Bucket></Destination></Rule></ReplicationConfiguration>"
        )

        def put(**keys):
            with Wire(node, **keys) as wire:
                return wire.request("PUT", "/guarded", [("replication", "")], {"x-buckets-stated-rules": "true"}, body)

        refusal = put(access_key=user["accessKey"], secret_key=user["secretKey"])
        assert refusal.status == 400 and b"--allow-permanent-deletes" in refusal.body, refusal
        assert put().status == 200
