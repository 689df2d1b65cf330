"""MinIO's SDK for Python administers users, groups, policies and access keys, reads the state, and listens to events."""

import json
import threading
import urllib.request

import pytest
from minio import Minio
from minio.credentials import StaticProvider
from minio.error import MinioAdminException
from minio.minioadmin import MinioAdmin

from bucketsd import Bucketsd, wait_until

SECRET = "secret-of-a-user"
POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": ["arn:aws:s3:::*"]}],
}


def admin_of(server, access_key, secret_key):
    return MinioAdmin(
        endpoint=f"{server.host}:{server.port}", credentials=StaticProvider(access_key, secret_key), secure=False
    )


@pytest.fixture
def admin(server):
    return admin_of(server, server.access_key, server.secret_key)


@pytest.fixture
def user(admin, bucket_name):
    """A user without permissions."""
    name = f"user-{bucket_name}"
    admin.user_add(name, SECRET)
    yield name
    admin.user_remove(name)


def refusal(error):
    return json.loads(error.value._body)


def can_list(server, access_key, bucket, secret_key=SECRET):
    client = Minio(f"{server.host}:{server.port}", access_key, secret_key, secure=False, region="us-east-1")
    try:
        list(client.list_objects(bucket))
    except Exception as error:
        assert error.code in ("AccessDenied", "InvalidAccessKeyId"), error
        return False
    return True


def test_a_client_listens_to_the_events_of_a_bucket(server, s3, bucket):
    feed = {"EventBridgeConfiguration": {}}
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=feed)
    client = Minio(f"{server.host}:{server.port}", server.access_key, server.secret_key, secure=False)
    has_heard = threading.Event()

    def write():
        while not has_heard.wait(0.2):
            s3.put_object(Bucket=bucket, Key="a.jpg", Body=b"x")
            s3.put_object(Bucket=bucket, Key="a.txt", Body=b"x")

    writer = threading.Thread(target=write)
    writer.start()
    with client.listen_bucket_notification(bucket, suffix=".txt") as events:
        event = next(events)
    has_heard.set()
    writer.join()
    assert event["Records"][0]["eventName"] == "s3:ObjectCreated:Put"
    assert event["Records"][0]["s3"]["object"]["key"] == "a.txt"


def test_users_and_policies(server, admin, user, bucket):
    assert json.loads(admin.user_list())[user] == {"policyName": "", "status": "enabled", "memberOf": []}
    assert not can_list(server, user, bucket)
    policy = f"policy-{user}"
    admin.policy_add(policy, policy=POLICY)
    assert json.loads(admin.policy_info(policy)) == POLICY and policy in json.loads(admin.policy_list())
    assert json.loads(admin.attach_policy([policy], user=user))["policiesAttached"] == [policy]
    assert can_list(server, user, bucket)
    with pytest.raises(MinioAdminException) as error:
        admin.attach_policy([policy], user=user)
    assert refusal(error)["Code"] == "XMinioAdminPolicyChangeAlreadyApplied"
    (entity,) = json.loads(admin.get_policy_entities([], [], [policy]))["policyMappings"]
    assert entity["users"] == [user]

    admin.user_disable(user)
    assert not can_list(server, user, bucket)
    admin.user_enable(user)
    admin.detach_policy([policy], user=user)
    assert not can_list(server, user, bucket)
    admin.policy_set(policy, user=user)
    assert json.loads(admin.user_info(user))["policyName"] == policy
    admin.policy_unset(policy, user=user)
    admin.policy_remove(policy)


def test_groups(server, admin, user, bucket):
    group = f"group-{user}"
    admin.group_add(group, [user])
    admin.policy_set("readwrite", group=group)
    assert can_list(server, user, bucket)
    info = {"name": group, "status": "enabled", "members": [user], "policy": "readwrite"}
    assert json.loads(admin.group_info(group)) == info and group in json.loads(admin.group_list())
    admin.group_disable(group)
    assert not can_list(server, user, bucket)
    admin.group_enable(group)
    admin.group_remove(group, [user])
    admin.group_remove(group)
    with pytest.raises(MinioAdminException) as error:
        admin.group_info(group)
    assert refusal(error)["Code"] == "XMinioAdminNoSuchGroup"


def test_service_accounts(server, admin, user, bucket):
    admin.attach_policy(["readwrite"], user=user)
    of_user = admin_of(server, user, SECRET)
    nothing = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "s3:*", "Resource": "*"}]}
    created = json.loads(of_user.add_service_account(name="app", policy=nothing))["credentials"]
    key = created["accessKey"]
    assert not can_list(server, key, bucket, created["secretKey"])
    of_user.update_service_account(access_key=key, policy=POLICY, secret_key="another-secret", description="lists")
    assert can_list(server, key, bucket, "another-secret")
    info = json.loads(of_user.get_service_account(key))
    assert (info["parentUser"], info["description"], json.loads(info["policy"])) == (user, "lists", POLICY)
    assert [one["accessKey"] for one in json.loads(admin.list_service_account(user))["accounts"]] == [key]
    of_user.delete_service_account(key)
    assert not can_list(server, key, bucket, "another-secret")


def test_state(server, admin, s3, bucket):
    s3.put_object(Bucket=bucket, Key="key", Body=b"text")
    info = json.loads(admin.info())
    (node,) = info["servers"]
    assert node["state"] == "online" and node["version"]
    assert [drive["state"] for drive in node["drives"]] == ["ok"] * 4
    assert all(drive["totalspace"] > drive["availspace"] > 0 for drive in node["drives"])
    assert (info["backend"]["onlineDisks"], info["backend"]["standardSCParity"]) == (4, 2)
    admin.bucket_quota_set(bucket, 1 << 20)
    assert json.loads(admin.bucket_quota_get(bucket))["quota"] == 1 << 20
    admin.bucket_quota_clear(bucket)
    usage = json.loads(admin.get_data_usage_info())
    assert usage["bucketsCount"] == info["buckets"]["count"] >= 1 and usage["capacity"] > 0
    account = json.loads(admin.account_info())
    assert account["AccountName"] == server.access_key
    assert [(one["objects"], one["size"]) for one in account["Buckets"] if one["name"] == bucket] == [(1, 4)]
    for path in ("health/live", "health/ready", "health/cluster"):
        assert urllib.request.urlopen(f"{server.endpoint}/minio/{path}").status == 200
    assert server.scrape("/minio/v2/metrics/cluster")[0] == 200


def test_a_node_restarts_in_the_same_process():
    with Bucketsd() as node:
        node.format().start()
        node.client().create_bucket(Bucket="bucket")
        answer = json.loads(admin_of(node, node.access_key, node.secret_key).service_restart())
        assert answer["results"] == [{"host": f"{node.host}:{node.port}"}]
        wait_until(lambda: node.log().count(" serving S3 ") == 2, 30, node.log_tail)
        node.wait_ready()
        assert [bucket["Name"] for bucket in node.client().list_buckets()["Buckets"]] == ["bucket"]


def test_what_is_not_served_names_what_to_use(admin):
    for ask, instead in (
        (admin.service_stop, "systemctl stop bucketsd"),
        (admin.top_locks, "bucketsctl info"),
    ):
        with pytest.raises(MinioAdminException) as error:
            ask()
        assert instead in refusal(error)["Message"]
