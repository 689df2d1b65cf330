"""The runbook "A key was stolen" undoes an attack, and `bucketsctl role` finds and removes roles."""

import json
import re
import shutil
import textwrap

import boto3
import pytest

from bucketsd import REPOSITORY, run, wait_until
from errors import refused
from generations import running
from test_backup import ask, document, iam_of, keys_in, new_node, variables
from test_documented_commands import COMMANDS, Shell
from test_notification_targets import webhook
from test_replication import rules
from test_replication_targets import adding, new_keys, versioned
from test_rewind import contents, moment
from test_tiers import error_of, set_rule

ALL = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}


def trusting(principal):
    return document({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "sts:AssumeRole"})


def client_of_role(node, keys, arn):
    sts = boto3.client("sts", "us-east-1", endpoint_url=node.endpoint, aws_access_key_id=keys[0], aws_secret_access_key=keys[1])
    session = sts.assume_role(RoleArn=arn, RoleSessionName="session")["Credentials"]
    names = {"aws_access_key_id": "AccessKeyId", "aws_secret_access_key": "SecretAccessKey", "aws_session_token": "SessionToken"}
    return boto3.client("s3", "us-east-1", endpoint_url=node.endpoint, **{name: session[field] for name, field in names.items()})


def steps():
    """The commands of the runbook, by the headings of its steps."""
    runbook = (REPOSITORY / "docs/reference/runbooks.md").read_text().partition("\n## A key was stolen\n")[2].partition("\n## ")[0]
    sections = (section.partition("\n") for section in runbook.split("\n### ")[1:])
    return {
        heading: "".join(textwrap.dedent(found["indented"]) for found in COMMANDS.finditer(f"\n{text}\n")) for heading, _, text in sections
    }


def path_of_new_link(node, keys):
    made = run("bucketsctl", "link", "create", "photos/untouched", "--endpoint", node.endpoint, environment=variables(*keys), check=True)
    return made.stdout.strip().removeprefix(node.endpoint)


def attack(node, stolen, store, url, tmp_path):
    """Returns the clients and the paths of URLs that the thief has prepared or learnt for the time after the end of the stolen key."""

    def control(*arguments):
        done = run("bucketsctl", *arguments, "--json", "--endpoint", node.endpoint, environment=variables(*stolen), check=True)
        return json.loads(done.stdout)

    s3, iam = node.client(*stolen), iam_of(node.endpoint, *stolen)
    spare = keys_in(control("key", "add", "spare-of-thief", "--user", "shop"))
    user = keys_in(control("user", "add", "thief", "--policy", "readwrite"))
    policy = iam.create_policy(PolicyName="policy-of-thief", PolicyDocument=document(ALL))["Policy"]["Arn"]
    role = iam.create_role(RoleName="role-of-thief", AssumeRolePolicyDocument=trusting("*"))["Role"]["Arn"]
    iam.attach_role_policy(RoleName="role-of-thief", PolicyArn=policy)
    for key in ("overwritten", "corrected", "ransom"):
        s3.put_object(Bucket="photos", Key=key, Body=b"pay us")
    node.client(*user).delete_object(Bucket="photos", Key="deleted")
    set_rule(s3, "photos", NoncurrentVersionExpiration={"NoncurrentDays": 1})
    s3.put_bucket_policy(Bucket="photos", Policy=document(ALL | {"Principal": "*", "Resource": "arn:aws:s3:::photos/*"}))
    control(*adding("store-of-thief", store.endpoint, "photos", (store.access_key, store.secret_key), tmp_path))
    s3.put_bucket_replication(Bucket="photos", ReplicationConfiguration=rules(prefix="later", target="store-of-thief"))
    control("event", "target", "add", "hook-of-thief", "--url", url)
    rule = {"QueueArn": "arn:minio:sqs::hook-of-thief:webhook", "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket="photos", NotificationConfiguration={"QueueConfigurations": [rule]})
    sts = boto3.client("sts", "us-east-1", endpoint_url=node.endpoint, aws_access_key_id=stolen[0], aws_secret_access_key=stolen[1])
    session = sts.get_session_token()["Credentials"]
    of_session = node.client(session["AccessKeyId"], session["SecretAccessKey"], session_token=session["SessionToken"])
    paths = [path_of_new_link(node, keys) for keys in (stolen, spare, user)]
    paths += [link["path"] for link in control("link", "list", "--all") if link["path"]]
    paths.append(s3.generate_presigned_url("get_object", {"Bucket": "photos", "Key": "untouched"}).removeprefix(node.endpoint))
    return [s3, of_session, node.client(*spare), node.client(*user), client_of_role(node, user, role)], paths


@pytest.mark.long
def test_the_runbook_ends_the_access_of_a_thief_and_undoes_the_writes(tmp_path, request):
    audited = new_node().configure('[audit]\nlog = "changes"\nfile = "audit.log"\n')
    with running(audited, new_node()) as (node, store), webhook() as (url, events):
        s3, shop = node.client(), new_keys(node, "shop")
        stolen = keys_in(ask(node, "user", "add", "night-job", "--policy", "AdministratorAccess"))
        versioned("photos", node, store)
        s3.delete_public_access_block(Bucket="photos")
        for key in ("overwritten", "corrected", "deleted", "untouched"):
            s3.put_object(Bucket="photos", Key=key, Body=key.encode())
        good, settings, began = contents(s3, "photos"), ask(node, "export"), moment()
        # The user's other key has a link, which the thief must not learn, and which outlives the runbook.
        link = path_of_new_link(node, keys_in(ask(node, "key", "add", "day-job", "--user", "night-job")))
        clients, paths = attack(node, stolen, store, url, tmp_path)
        assert [node.ask(path)[0] for path in paths] == [200] * len(paths)
        assert all(client.head_object(Bucket="photos", Key="untouched") for client in clients)
        wait_until(lambda: "PutBucketNotification" in (node.directory / "audit.log").read_text())

        shell, runbook = Shell(), steps()
        request.addfinalizer(lambda: shutil.rmtree(shell.directory))
        shell.substitutions["/var/log/buckets"] = str(node.directory)
        shell.environment |= variables(node.access_key, node.secret_key) | {"BUCKETS_ENDPOINT": node.endpoint}
        shell.environment |= {"AWS_ACCESS_KEY_ID": node.access_key, "AWS_SECRET_ACCESS_KEY": node.secret_key}
        shell.environment |= {"AWS_ENDPOINT_URL": node.endpoint, "AWS_DEFAULT_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}

        def follow(heading):
            shell.run(f"exec > output\n{runbook.pop(heading)}")
            return (shell.directory / "output").read_text()

        follow("End the key")
        audit, lists = re.split(r"(?m)^These end with night-job:", follow("Find what the key has made"), maxsplit=1)
        lists += (shell.directory / "now.json").read_text()
        for name in ("spare", "role", "policy", "store", "hook"):
            assert f"{name}-of-thief" in audit and f"{name}-of-thief" in lists, name
        assert re.search(r"(?m)^thief ", lists) and "ransom" in audit
        exported = json.loads((shell.directory / "now.json").read_text())["buckets"]["photos"]["settings"]
        assert {"lifecycle", "policy", "replication", "notification"} <= set(exported)

        follow("Remove what the key has made")
        shell.environment |= {"attack_began": began, "attack_ended": moment()}
        later = {"corrected": b"corrected by its owner", "later": b"later"}
        for key, body in later.items():
            node.client(*shop).put_object(Bucket="photos", Key=key, Body=body)
        follow("Undo the key's writes")
        secret = re.search(r"secret key: (\S+)", follow("Give the application a new secret"))[1]

        assert runbook == {} and ask(node, "export") == settings
        assert contents(node.client("night-job", secret), "photos") == good | later
        for client in clients:
            with refused(403):
                client.head_object(Bucket="photos", Key="untouched")
        assert {node.ask(path)[0] for path in paths} <= {403, 404}
        assert node.ask(link)[0] == 200
        assert node.ask("/photos/untouched")[0] == 403 and not events and contents(store.client(), "photos") == {}


def test_a_role_is_listed_shown_and_removed_with_its_sessions():
    with new_node() as node:
        keys = new_keys(node.start(), "shop")
        tenant = keys_in(ask(node, "account", "add", "tenant"))
        iam, shop = iam_of(node.endpoint, node.access_key, node.secret_key), "arn:aws:iam::000000000000:user/shop"
        arn = iam.create_role(RoleName="deploy", AssumeRolePolicyDocument=trusting(shop))["Role"]["Arn"]
        iam.put_role_policy(RoleName="deploy", PolicyName="own", PolicyDocument=document(ALL))
        iam.attach_role_policy(RoleName="deploy", PolicyArn="arn:aws:iam::aws:policy/readonly")
        iam_of(node.endpoint, *tenant).create_role(RoleName="theirs", AssumeRolePolicyDocument=trusting(shop))
        session = client_of_role(node, keys, arn)
        session.list_buckets()

        assert node.control("role", "list", check=True).stdout.splitlines()[1].split() == ["deploy", "readonly", "own", shop]
        assert [role["name"] for role in ask(node, "role", "list", "--account", "tenant")] == ["theirs"]
        assert ask(node, "role", "show", "deploy")["trust"] == json.loads(trusting(shop))
        for command in ("show", "remove"):
            assert "theirs" in error_of(node, "role", command, "theirs")
        for others, flags in [(keys, []), (tenant, ["--account", "default"])]:
            done = run("bucketsctl", "role", "remove", "deploy", *flags, "--endpoint", node.endpoint, environment=variables(*others))
            assert done.returncode == 1 and session.list_buckets(), done

        node.control("role", "remove", "theirs", "--account", "tenant", check=True)
        node.control("role", "remove", "deploy", check=True)
        assert ask(node, "role", "list") == ask(node, "role", "list", "--account", "tenant") == []
        with refused(403):
            session.list_buckets()
