"""IAM and STS with boto3 and the aws CLI, which only get the endpoint."""

import json
import subprocess
import sys
import urllib.request
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from bucketsd import BINARIES, DOMAIN, clean_environment
from wire import Wire


def check_required(shape, value, name):
    """Whether a response has everything that its model requires. SDKs for typed languages rely on it."""
    if shape.type_name == "structure":
        assert set(shape.required_members) <= value.keys(), f"{name}: {value}"
        for member in value.keys() & shape.members.keys():
            check_required(shape.members[member], value[member], f"{name}.{member}")
    elif shape.type_name == "list":
        for item in value:
            check_required(shape.member, item, name)


def check_response(http_response, parsed, model, **_):
    if http_response.status_code == 200 and model.output_shape:
        check_required(model.output_shape, parsed, model.name)


class Session:
    """Clients of all three services with the same credentials."""

    def __init__(self, server, access_key, secret_key, token=None):
        session = boto3.session.Session(access_key, secret_key, token, region_name="us-east-1")
        self.s3, self.iam, self.sts = (session.client(name, endpoint_url=server.endpoint) for name in ("s3", "iam", "sts"))
        for client in (self.iam, self.sts):
            client.meta.events.register("after-call", check_response)


@pytest.fixture
def root(server):
    return Session(server, server.access_key, server.secret_key)


@pytest.fixture
def name(bucket_name):
    """A name for a user or role that no other test uses."""
    return bucket_name


def allow(actions, resource):
    statement = {"Effect": "Allow", "Action": actions, "Resource": resource}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def refused(code, call, **arguments):
    with pytest.raises(ClientError) as error:
        call(**arguments)
    assert error.value.response["Error"]["Code"] == code, error.value


def of(server, credentials):
    return Session(server, credentials["AccessKeyId"], credentials["SecretAccessKey"], credentials.get("SessionToken"))


def test_a_user_from_the_first_key_to_the_last(server, root, bucket, name):
    user = root.iam.create_user(UserName=name, Path="/e2e/", Tags=[{"Key": "team", "Value": "a&b"}])["User"]
    assert user["Arn"] == f"arn:aws:iam::000000000000:user/e2e/{name}" and user["Tags"] == [{"Key": "team", "Value": "a&b"}]
    root.iam.get_waiter("user_exists").wait(UserName=name)
    policy = allow("s3:*", [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"])
    root.iam.put_user_policy(UserName=name, PolicyName="all", PolicyDocument=policy)
    # botocore decodes the document.
    assert root.iam.get_user_policy(UserName=name, PolicyName="all")["PolicyDocument"] == json.loads(policy)

    key = root.iam.create_access_key(UserName=name)["AccessKey"]
    holder = of(server, key)
    holder.s3.put_object(Bucket=bucket, Key="k", Body=b"x")
    assert [found["Name"] for found in holder.s3.list_buckets()["Buckets"]] == [bucket]
    refused("AccessDenied", holder.iam.create_user, UserName="another")
    assert holder.sts.get_caller_identity()["UserId"] == user["UserId"]
    pages = root.iam.get_paginator("list_users").paginate(PathPrefix="/e2e/", PaginationConfig={"PageSize": 1})
    assert name in [found["UserName"] for page in pages for found in page["Users"]]

    everybody = root.iam.get_paginator("get_account_authorization_details").paginate(Filter=["User"]).build_full_result()
    (details,) = (found for found in everybody["UserDetailList"] if found["UserName"] == name)
    assert details["UserPolicyList"] == [{"PolicyName": "all", "PolicyDocument": json.loads(policy)}]
    assert (details["GroupList"], details["AttachedManagedPolicies"], details["Tags"]) == ([], [], user["Tags"])
    assert everybody["GroupDetailList"] == everybody["RoleDetailList"] == everybody["Policies"] == []

    refused("DeleteConflict", root.iam.delete_user, UserName=name)
    root.iam.delete_access_key(UserName=name, AccessKeyId=key["AccessKeyId"])
    refused("InvalidAccessKeyId", holder.s3.get_object, Bucket=bucket, Key="k")
    root.iam.delete_user_policy(UserName=name, PolicyName="all")
    root.iam.delete_user(UserName=name)
    refused("NoSuchEntity", root.iam.get_user, UserName=name)


def test_apply_finds_the_order_of_roles_that_trust_each_other(server, root, name, tmp_path):
    def apply(trusted_by_role):
        roles = {}
        for role, trusted in trusted_by_role.items():
            principal = {"AWS": f"arn:aws:iam::000000000000:role/{name}-{trusted}"}
            statement = {"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}
            roles[f"{name}-{role}"] = {"trust": {"Version": "2012-10-17", "Statement": [statement]}}
        file = tmp_path / "roles.json"
        file.write_text(json.dumps({"roles": roles}))
        return server.control("apply", file)

    applied = apply({"a": "b", "b": "c", "c": "c"})
    assert applied.returncode == 0, applied.stderr
    assert "changed role" in applied.stdout and "changed role" not in apply({"a": "b", "b": "c", "c": "c"}).stdout
    circle = apply({"x": "y", "y": "x"})
    assert circle.returncode == 1 and "without one of these principals first" in circle.stderr, circle.stderr
    assert [apply(roles).returncode for roles in ({"x": "y", "y": "y"}, {"x": "y", "y": "x"})] == [0, 0]
    for role in "abcxy":
        root.iam.delete_role(RoleName=f"{name}-{role}")
    failed = apply({"a": "missing"})
    assert failed.returncode == 1 and f"role/{name}-missing" in failed.stderr, failed.stderr
    refused("NoSuchEntity", root.iam.get_role, RoleName=f"{name}-a")


def test_a_role_is_assumed_and_its_session_signs_urls(server, root, bucket, name):
    trust = {"Effect": "Allow", "Principal": {"AWS": "000000000000"}, "Action": "sts:AssumeRole"}
    trust = {"Version": "2012-10-17", "Statement": [trust]}
    role = root.iam.create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(trust), MaxSessionDuration=7200)["Role"]
    assert role["AssumeRolePolicyDocument"] == trust and role["MaxSessionDuration"] == 7200
    policy = root.iam.create_policy(PolicyName=name, PolicyDocument=allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*"))
    arn = policy["Policy"]["Arn"]
    root.iam.attach_role_policy(RoleName=name, PolicyArn=arn)
    assert root.iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"] == [{"PolicyName": name, "PolicyArn": arn}]

    assumed = root.sts.assume_role(RoleArn=role["Arn"], RoleSessionName="e2e", DurationSeconds=7200)
    assert assumed["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::000000000000:assumed-role/{name}/e2e"
    holder = of(server, assumed["Credentials"])
    root.s3.put_object(Bucket=bucket, Key="k", Body=b"content")
    assert holder.s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"content"
    refused("AccessDenied", holder.s3.put_object, Bucket=bucket, Key="k", Body=b"x")
    url = holder.s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "k"})
    with urllib.request.urlopen(url) as answer:
        assert answer.read() == b"content"

    # As Terraform changes a policy: the version that is in force is read back.
    root.iam.create_policy_version(PolicyArn=arn, PolicyDocument=allow("s3:PutObject", "*"), SetAsDefault=True)
    version = root.iam.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"]
    document = root.iam.get_policy_version(PolicyArn=arn, VersionId=version)["PolicyVersion"]["Document"]
    assert document["Statement"][0]["Action"] == "s3:PutObject"
    refused("AccessDenied", holder.s3.get_object, Bucket=bucket, Key="k")
    versions = root.iam.get_paginator("list_policy_versions").paginate(PolicyArn=arn).build_full_result()["Versions"]
    assert [(found["VersionId"], found["IsDefaultVersion"]) for found in versions] == [("v2", True), ("v1", False)]
    root.iam.detach_role_policy(RoleName=name, PolicyArn=arn)
    root.iam.delete_policy_version(PolicyArn=arn, VersionId="v1")
    root.iam.delete_policy(PolicyArn=arn)
    assert root.iam.list_instance_profiles_for_role(RoleName=name)["InstanceProfiles"] == []
    root.iam.delete_role(RoleName=name)


def test_policies_are_simulated(root, name):
    root.iam.create_group(GroupName=name)
    root.iam.put_group_policy(GroupName=name, PolicyName="read", PolicyDocument=allow("s3:GetObject", "arn:aws:s3:::b/*"))
    source = f"arn:aws:iam::000000000000:group/{name}"
    answer = root.iam.simulate_principal_policy(
        PolicySourceArn=source, ActionNames=["s3:GetObject", "s3:PutObject"], ResourceArns=["arn:aws:s3:::b/k"]
    )
    read, write = answer["EvaluationResults"]
    assert (read["EvalActionName"], read["EvalDecision"]) == ("s3:GetObject", "allowed")
    assert read["MatchedStatements"] == [{"SourcePolicyId": f"statement 1 of inline policy read of group {name}"}]
    assert (write["EvalDecision"], write["MatchedStatements"]) == ("implicitDeny", [])
    pages = root.iam.get_paginator("simulate_principal_policy").paginate(
        PolicySourceArn=source,
        ActionNames=["s3:GetObject", "s3:PutObject"],
        ResourceArns=["arn:aws:s3:::b/k"],
        PaginationConfig={"PageSize": 1},
    )
    assert [page["EvaluationResults"] for page in pages] == [[read], [write]]
    root.iam.delete_group_policy(GroupName=name, PolicyName="read")
    root.iam.delete_group(GroupName=name)


def test_an_export_restores_everybody_with_the_same_rights(server, root, name, tmp_path):
    trust = {"Effect": "Allow", "Principal": {"AWS": "000000000000"}, "Action": "sts:AssumeRole"}
    trust = json.dumps({"Version": "2012-10-17", "Statement": trust})
    tags = [{"Key": "team", "Value": "e2e"}]
    boundary = root.iam.create_policy(PolicyName=name, Path="/e2e/", PolicyDocument=allow("s3:Get*", "*"), Description="reads", Tags=tags)[
        "Policy"
    ]["Arn"]
    provider = root.iam.create_open_id_connect_provider(Url=f"https://{name}.example/", ClientIDList=["a"], Tags=tags)
    provider = {"OpenIDConnectProviderArn": provider["OpenIDConnectProviderArn"]}
    root.iam.create_group(GroupName=name, Path="/e2e/")
    root.iam.put_group_policy(GroupName=name, PolicyName="of-group", PolicyDocument=allow("s3:ListBucket", "*"))
    root.iam.create_user(UserName=name, PermissionsBoundary=boundary, Tags=tags)
    root.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=allow("s3:*", "*"))
    root.iam.add_user_to_group(UserName=name, GroupName=name)
    root.iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust, PermissionsBoundary=boundary, Tags=tags)
    root.iam.put_role_policy(RoleName=name, PolicyName="of-role", PolicyDocument=allow("s3:*", "*"))

    # Another account of the same name, with a bucket and a user.
    tenant = json.loads(server.control("account", "add", name, "--json", check=True).stdout)
    server.control("account", "quota", name, "--size", "1GiB", "--objects", "9", check=True)
    assert server.control("account", "quota", name, check=True).stdout == f"{name}: 0 B of 1 GiB used, 0 of 9 objects\n"
    server.control("user", "add", "bob", "--account", name, "--policy", "readonly", check=True)
    server.control("user", "quota", "bob", "--account", name, "--size", "1MiB", "--for-future-buckets", check=True)
    Session(server, tenant["accessKey"], tenant["secretKey"]).s3.create_bucket(Bucket=name)
    control = boto3.session.Session(tenant["accessKey"], tenant["secretKey"], region_name="us-east-1").client(
        "s3control", endpoint_url=f"http://{DOMAIN}:{server.port}", config=Config(proxies={"http": server.endpoint})
    )
    block = {"IgnorePublicAcls": True}
    control.put_public_access_block(AccountId=tenant["account"], PublicAccessBlockConfiguration=block)

    def remove_account(key):
        Session(server, key["accessKey"], key["secretKey"]).s3.delete_bucket(Bucket=name)
        server.control("user", "remove", "bob", "--account", name, check=True)
        server.control("account", "remove", name, check=True)

    def export():
        everything = json.loads(server.control("export", check=True).stdout)
        kinds = ("policies", "openIdProviders", "groups", "roles", "users", "accounts")
        own = {kind: {key: found for key, found in everything.get(kind, {}).items() if name in key} for kind in kinds}
        return {kind: found for kind, found in own.items() if found}

    exported = export()
    account = exported["accounts"][name]
    kinds = ("blockPublicAcls", "ignorePublicAcls", "blockPublicPolicy", "restrictPublicBuckets")
    block = {kind: kind == "ignorePublicAcls" for kind in kinds}
    settings = {"id": tenant["account"], "quotaBytes": 2**30, "quotaObjects": 9, "publicAccessBlock": block, "limits": {}}
    assert account["settings"] == settings
    assert account["buckets"].keys() == {name} and account["users"]["bob"]["policies"] == ["readonly"]
    assert account["users"]["bob"]["quota"] == {"bytes": 2**20} and "quota" not in exported["users"][name]
    assert exported["users"][name]["boundary"] == name and exported["users"][name]["policies"] == []
    assert exported["users"][name]["inlinePolicies"]["own"]["Statement"][0]["Action"] == "s3:*"
    assert exported["policies"][name]["path"] == "/e2e/" and exported["policies"][name]["description"] == "reads"
    assert exported["openIdProviders"] == {f"https://{name}.example/": {"clientIds": ["a"], "tags": {"team": "e2e"}}}
    server.control("user", "remove", name, check=True)
    server.control("group", "remove", name, check=True)
    root.iam.delete_role_policy(RoleName=name, PolicyName="of-role")
    root.iam.delete_role(RoleName=name)
    root.iam.delete_policy(PolicyArn=boundary)
    root.iam.delete_open_id_connect_provider(**provider)
    remove_account(tenant)
    assert export() == {}

    file = tmp_path / "export.json"
    file.write_text(json.dumps(exported))
    applied = json.loads(server.control("apply", file, "--json", check=True).stdout)
    assert applied["changes"][:10] == [
        f"account {name}: create",
        f"policy {name}: create",
        f"OpenID provider https://{name}.example/: create",
        f"group {name}: create",
        f"user {name}: create",
        f"account {name}: user bob: create",
        f"account {name}: quota",
        f"account {name}: public access",
        f"role {name}: create",
        f"account {name}: bucket {name}: create",
    ]
    assert [key["user"] for key in applied["keys"]] == [None, name, "bob"]
    assert export() == exported
    assert "nothing to change" in server.control("apply", file, check=True).stdout
    server.control("policy", "detach", "own", "--user", name, check=True)
    assert f"user {name}: inlinePolicies" in server.control("apply", file, "--dry-run", check=True).stdout
    root.iam.delete_open_id_connect_provider(**provider)
    remove_account(applied["keys"][0])


def test_sessions_without_a_role_as_clients_of_minio_ask_for_them(server, root, bucket):
    policy = allow("s3:PutObject", f"arn:aws:s3:::{bucket}/mine/*")
    assumed = root.sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="anything", Policy=policy)
    holder = of(server, assumed["Credentials"])
    holder.s3.put_object(Bucket=bucket, Key="mine/k", Body=b"x")
    refused("AccessDenied", holder.s3.put_object, Bucket=bucket, Key="k", Body=b"x")
    refused("AccessDenied", holder.s3.get_object, Bucket=bucket, Key="mine/k")
    federated = root.sts.get_federation_token(Name="guest", Policy=policy)
    assert federated["FederatedUser"]["Arn"] == "arn:aws:sts::000000000000:federated-user/guest"
    of(server, federated["Credentials"]).s3.put_object(Bucket=bucket, Key="mine/k", Body=b"y")
    token = root.sts.get_session_token()["Credentials"]
    assert of(server, token).sts.get_caller_identity()["Arn"] == "arn:aws:iam::000000000000:root"


def test_the_aws_cli_lists_and_explains(server):
    environment = {
        **clean_environment(),
        "AWS_ENDPOINT_URL": server.endpoint,
        "AWS_DEFAULT_REGION": "eu-central-1",
        "AWS_ACCESS_KEY_ID": server.access_key,
        "AWS_SECRET_ACCESS_KEY": server.secret_key,
    }

    def aws(*arguments):
        command = [Path(sys.executable).with_name("aws"), *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, env=environment)

    assert json.loads(aws("sts", "get-caller-identity").stdout)["Account"] == "000000000000"
    names = [policy["PolicyName"] for policy in json.loads(aws("iam", "list-policies").stdout)["Policies"]]
    assert {"readonly", "consoleAdmin"} <= set(names)
    assert json.loads(aws("iam", "get-account-summary").stdout)["SummaryMap"]["AccountMFAEnabled"] == 0
    missing = aws("iam", "get-role", "--role-name", "missing")
    assert missing.returncode != 0 and "(NoSuchEntity)" in missing.stderr


def test_who_may_change_a_secret_key(server, root, name):
    def create(*command):
        created = json.loads(server.control(*command, "--json", check=True).stdout)
        return created["accessKey"], created["secretKey"]

    def change(keys, access_key, token=None, **fields):
        with Wire(server, access_key=keys[0], secret_key=keys[1]) as wire:
            body = json.dumps({"accessKey": access_key, **fields}).encode()
            headers = {"x-amz-security-token": token} if token else None
            return wire.request("POST", "/buckets/admin/v1/keys/secret", headers=headers, body=body).status

    alice, bob = (create("user", "add", f"{name}-{who}", "--policy", "readwrite") for who in ("alice", "bob"))
    admin = create("user", "add", f"{name}-admin", "--policy", "consoleAdmin")
    program = create("key", "add", "--user", alice[0])
    expiring = create("key", "add", "--user", admin[0], "--expires", "1d")
    of_root, tenant = create("key", "add"), create("account", "add", name)
    temporary = Session(server, *alice).sts.get_session_token()["Credentials"]
    of_admin = Session(server, *admin).sts.get_session_token()["Credentials"]
    for keys, target in [
        (bob, alice),
        (bob, program),
        (program, alice),
        (expiring, alice),
        (tenant, alice),
        (admin, of_root),
        (admin, tenant),
    ]:
        assert change(keys, target[0]) == 403, (keys[0], target[0])
    for session in (temporary, of_admin):
        for target in (alice, program):
            assert change((session["AccessKeyId"], session["SecretAccessKey"]), target[0], session["SessionToken"]) == 403
    assert (change(bob, "nobody"), change(admin, "nobody"), change(alice, alice[0], secretKey="short")) == (403, 404, 400)
    as_bob = clean_environment() | {"BUCKETS_ROOT_ACCESS_KEY": bob[0], "BUCKETS_ROOT_SECRET_KEY": bob[1]}
    refusals = {
        subprocess.run(
            [BINARIES / "bucketsctl", "key", "secret", key, "--endpoint", server.endpoint], env=as_bob, capture_output=True, text=True
        ).stderr
        for key in ("nobody", alice[0], program[0])
    }
    assert len(refusals) == 1 and "admin:UpdateServiceAccount" in refusals.pop()
    assert "MINIO_ROOT_PASSWORD" in server.control("user", "password", server.access_key).stderr
    of(server, temporary).s3.list_buckets()

    # Her own password, without any permission for users.
    environment = clean_environment() | {"BUCKETS_ROOT_ACCESS_KEY": alice[0], "BUCKETS_ROOT_SECRET_KEY": alice[1]}
    command = [BINARIES / "bucketsctl", "user", "password", alice[0], "--secret-stdin", "--endpoint", server.endpoint]
    done = subprocess.run(command, input="her new password\n", env=environment, capture_output=True, text=True, check=True)
    assert "her new password" not in done.stdout + server.log()
    refused("SignatureDoesNotMatch", Session(server, *alice).s3.list_buckets)
    refused("InvalidAccessKeyId", of(server, temporary).s3.list_buckets)
    alice = (alice[0], "her new password")
    Session(server, *program).s3.list_buckets()
    assert change(alice, program[0]) == change(admin, bob[0]) == 200
    refused("SignatureDoesNotMatch", Session(server, *program).s3.list_buckets)
    Session(server, *create("key", "secret", program[0])).s3.list_buckets()

    denial = {"Effect": "Deny", "Action": "admin:CreateUser"}
    root.iam.put_user_policy(
        UserName=alice[0], PolicyName="fixed", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [denial]})
    )
    assert change(alice, alice[0]) == 403
    for command in [
        ("key", "remove", of_root[0]),
        ("account", "remove", name),
        *(("user", "remove", user[0]) for user in (alice, bob, admin)),
    ]:
        server.control(*command, check=True)


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        ([("Allow", "s3:Get*", "*")], [False, False, False]),
        ([("Allow", "s3:PutObject", "home/*")], [True, True, False]),
        ([("Allow", "s3:PutObject", "*.jpg")], [True, True, True]),
        ([("Allow", "s3:*", "*"), ("Deny", "s3:PutObject", "other/*")], [True, True, False]),
    ],
)
def test_the_console_is_told_where_an_upload_may_succeed(server, root, bucket, name, statements, expected):
    def document(statements, **more):
        listed = [
            {"Effect": effect, "Action": action, "Resource": f"arn:aws:s3:::{bucket}/{keys}"} | more for effect, action, keys in statements
        ]
        return json.dumps({"Version": "2012-10-17", "Statement": listed})

    keys = json.loads(server.control("user", "add", name, "--json", check=True).stdout)
    root.iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document(statements))
    root.s3.put_bucket_policy(
        Bucket=bucket, Policy=document([("Allow", "s3:PutObject", "*")], Principal={"Service": "logging.s3.amazonaws.com"})
    )
    with Wire(server, access_key=name, secret_key=keys["secretKey"]) as wire:
        asked = [[("bucket", bucket), ("prefix", prefix)] for prefix in ("", "home/a/", "other/")]
        rights = [json.loads(wire.request("GET", "/buckets/admin/v1/buckets/rights", query).body) for query in asked]
    assert [(one["mayUpload"], one["public"]) for one in rights] == [(may, None) for may in expected]
    server.control("user", "remove", name, check=True)


def test_the_console_offers_no_upload_to_the_administrator_of_another_account(server, bucket, name):
    tenant = json.loads(server.control("account", "add", name, "--json", check=True).stdout)
    iam = Session(server, tenant["accessKey"], tenant["secretKey"]).iam
    iam.create_user(UserName=name)
    everything = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
    iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=json.dumps(everything))
    keys = iam.create_access_key(UserName=name)["AccessKey"]
    with Wire(server, access_key=keys["AccessKeyId"], secret_key=keys["SecretAccessKey"]) as wire:
        rights = json.loads(wire.request("GET", "/buckets/admin/v1/buckets/rights", [("bucket", bucket)]).body)
    assert (rights["mayUpload"], rights["mayDelete"]) == (False, False)


def test_an_access_control_list_makes_a_bucket_public_too(server, root, bucket):
    def public(prefix=""):
        with Wire(server) as wire:
            return json.loads(wire.request("GET", "/buckets/admin/v1/buckets/rights", [("bucket", bucket), ("prefix", prefix)]).body)[
                "public"
            ]

    root.s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    for acl, expected in {"private": "none", "public-read": "read", "public-read-write": "write"}.items():
        root.s3.put_bucket_acl(Bucket=bucket, ACL=acl)
        assert public() == public("longer than any key" * 100) == expected
    root.s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True})
    assert public() == "none"
