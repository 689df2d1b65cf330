"""Conditions on the groups of an OpenID provider or a directory decide as at a real MinIO."""

import json
import re
import subprocess

import boto3
import botocore.exceptions
import httpx
import pytest

from bucketsd import ACCESS_KEY, SECRET_KEY, Bucketsd, clean_environment
from other_stores import run_minio
from programs import program
from server_command import Server
from test_minio_ldap import ANNA, STAFF, directory, mc, sign_in  # noqa: F401
from test_openid_tokens import TwoNames, token

pytestmark = [pytest.mark.long, pytest.mark.seconds(600)]


def client(url, access_key, secret_key, session_token=None, service="s3"):
    keys = {"aws_access_key_id": access_key, "aws_secret_access_key": secret_key, "aws_session_token": session_token}
    return boto3.client(service, endpoint_url=url, region_name="us-east-1", **keys)


def exchange(url, web_token, **more):
    """The temporary keys with their token, or nothing."""
    form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": web_token, **more}
    answer = httpx.post(url, data=form, timeout=60).text
    return [value for name in ("AccessKeyId", "SecretAccessKey", "SessionToken") for value in re.findall(f"<{name}>(.*?)<", answer)]


def prepare(url, keys, cases, folder):
    """Stores an object for each case, and the policy `cases`. Each case is an effect, an operator, a key and a value."""
    root = client(url, *keys)
    root.create_bucket(Bucket="data")
    statements = []
    for number, (effect, operator, key, value) in enumerate(cases):
        root.put_object(Bucket="data", Key=str(number), Body=b"")
        reading = {"Action": ["s3:GetObject"], "Resource": [f"arn:aws:s3:::data/{number}"]}
        statements.append({"Effect": effect, **reading, "Condition": {operator: {key: [value]}}})
        statements += [{"Effect": "Allow", **reading}] * (effect == "Deny")
    (folder / "cases.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    environment = clean_environment() | {"HOME": str(folder), "MC_HOST_store": url.replace("//", f"//{':'.join(keys)}@")}
    subprocess.run([program("mc"), "admin", "policy", "create", "store", "cases", folder / "cases.json"], env=environment, check=True)


def readable(url, keys, cases):
    """The cases whose objects these keys can read."""
    reader, found = client(url, *keys), set()
    for number, case in enumerate(cases):
        try:
            reader.get_object(Bucket="data", Key=str(number))
            found.add(case)
        except botocore.exceptions.ClientError as error:
            assert error.response["Error"]["Code"] == "AccessDenied"
    return found


def test_the_claims_of_a_token(tmp_path):
    operators = ["StringEquals", "StringNotEquals", "ForAnyValue:StringEquals", "ForAllValues:StringEquals", "ForAnyValue:StringLike"]
    cases = [(effect, operator, "jwt:groups", "/guests") for effect in ("Allow", "Deny") for operator in operators]
    cases += [("Deny", "ForAnyValue:StringEquals", "aws:groups", "/guests")]
    names = ["sub", "email", "name", "preferred_username", "upn", "client_id"]
    cases += [(effect, "StringEquals", f"jwt:{name}", f"her-{name}") for effect in ("Allow", "Deny") for name in names]
    people = [{"groups": groups} for groups in (["/guests"], ["staff", "/guests"], ["staff"], "/guests")]
    people += [{name: f"her-{name}" for name in names}]
    with TwoNames.run() as provider:
        issuer = f"{provider}/realms/main"
        settings = {"CONFIG_URL": f"{issuer}/.well-known/openid-configuration", "CLIENT_ID": "buckets"}
        settings = {f"MINIO_IDENTITY_OPENID_{key}": value for key, value in settings.items()}
        tokens = [token(iss=issuer, aud="buckets", policy="cases", **claims) for claims in people]
        with run_minio(program("minio"), tmp_path, **settings) as minio, Server("data", **settings) as node:
            node.start()
            seen = []
            for url, keys in [(minio.url, (ACCESS_KEY, SECRET_KEY)), (node.endpoint, (node.access_key, node.secret_key))]:
                prepare(url, keys, cases, tmp_path)
                seen.append([readable(url, exchange(url, one), cases) for one in tokens])
    assert seen[1] == seen[0]
    assert cases[0] in seen[1][0] and cases[0] not in seen[1][2]


def test_the_groups_of_a_directory(directory, tmp_path):  # noqa: F811
    values = [("ldap:groups", STAFF), ("ldap:groups", "cn=other,ou=groups,dc=org")]
    values += [("ldap:user", ANNA), ("ldap:username", "anna")]
    cases = [(effect, "ForAnyValue:StringEquals", key, value) for effect in ("Allow", "Deny") for key, value in values]
    with run_minio(program("minio"), tmp_path, **directory) as minio, Server("data", **directory) as node:
        node.start()
        seen = []
        for url, keys in [(minio.url, (ACCESS_KEY, SECRET_KEY)), (node.endpoint, (node.access_key, node.secret_key))]:
            prepare(url, keys, cases, tmp_path)
            mc(node, "policy attach", "cases", "--user", ANNA, url=url, keys=keys)
            seen.append(readable(url, sign_in(node, "anna", url), cases))
    assert seen[1] == seen[0]
    assert cases[0] in seen[1]


def test_a_trust_policy_sees_claims_that_are_not_text():
    with TwoNames.run() as provider:
        issuer = f"{provider}/realms/main"
        name = issuer.removeprefix("http://")
        statement = {"Principal": {"Federated": f"arn:aws:iam::000000000000:oidc-provider/{name}"}, "Action": "sts:*"}
        unverified = {"Effect": "Deny", **statement, "Condition": {"Bool": {f"{name}:email_verified": False}}}
        trust = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}, unverified]})
        with Bucketsd().configure(f'[openid]\nissuer = "{issuer}"\naudience = "buckets"\n').format() as node:
            iam = client(node.start().endpoint, ACCESS_KEY, SECRET_KEY, service="iam")
            role = iam.create_role(RoleName="verified", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
            for is_verified in (True, False):
                web_token = token(iss=issuer, aud="buckets", email_verified=is_verified)
                assert bool(exchange(node.endpoint, web_token, RoleArn=role, RoleSessionName="session")) == is_verified


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def on_groups(effect, value, operator="StringEquals", key="jwt:groups"):
    return {"Effect": effect, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*", "Condition": {operator: {key: value}}}


EVERYTHING = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}


def prepare_staff(node):
    """Stores `data/0`. Returns a function that replaces the policy of the group `staff`."""
    root, iam = node.client(), client(node.endpoint, ACCESS_KEY, SECRET_KEY, service="iam")
    root.create_bucket(Bucket="data")
    root.put_object(Bucket="data", Key="0", Body=b"")
    for name in ("staff", "guests"):
        iam.create_group(GroupName=name)
    return lambda *statements: iam.put_group_policy(GroupName="staff", PolicyName="own", PolicyDocument=policy(*statements))


def reads(node, keys):
    assert keys
    return bool(readable(node.endpoint, keys, ["0"]))


def test_claims_that_are_not_trusted_give_no_access():
    with TwoNames.run() as provider:
        issuer = f"{provider}/realms/main"
        settings = f'compatibility = "aws"\n[openid]\nissuer = "{issuer}"\naudience = "buckets"\ngroup_claim = "roles"\n'
        with Bucketsd().configure(settings).format() as node:
            set_policy = prepare_staff(node.start())
            claims = {"roles": ["staff"], "groups": ["admins"], "jwt:groups": ["admins"], "preferred_username": "0"}
            web_token = token(iss=issuer, aud="buckets", policy="", **claims)
            person = exchange(node.endpoint, web_token)
            for statements, expected in [
                ([on_groups("Allow", "admins")], False),
                ([on_groups("Allow", "staff")], True),
                ([EVERYTHING, on_groups("Deny", "admins")], False),
                ([EVERYTHING], True),
            ]:
                set_policy(*statements)
                assert reads(node, person) == expected, statements

            iam = client(node.endpoint, ACCESS_KEY, SECRET_KEY, service="iam")
            trusted = {"Federated": f"arn:aws:iam::000000000000:oidc-provider/{issuer.removeprefix('http://')}"}
            trust = policy({"Effect": "Allow", "Principal": trusted, "Action": "sts:*"})
            arn = iam.create_role(RoleName="partner", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
            role = exchange(node.endpoint, web_token, RoleArn=arn, RoleSessionName="session")
            everybody, home = {"Principal": "*", "Action": "s3:GetObject"}, "arn:aws:s3:::data/${jwt:preferred_username}"
            public = {"Effect": "Allow", **everybody, "Resource": ["arn:aws:s3:::data/0", home]}
            node.client().put_bucket_policy(Bucket="data", Policy=policy(public))
            assert reads(node, role)
            node.client().put_bucket_policy(Bucket="data", Policy=policy(public, {"Effect": "Deny", **everybody, "NotResource": home}))
            assert reads(node, person) and not reads(node, role)


def test_many_groups_leave_no_doubt_about_those_that_exist_here():
    with TwoNames.run() as provider:
        issuer = f"{provider}/realms/main"
        with Bucketsd().configure(f'compatibility = "aws"\n[openid]\nissuer = "{issuer}"\naudience = "buckets"\n').format() as node:
            set_policy = prepare_staff(node.start())
            groups = ["staff", *(f"{number:036}" for number in range(100))]
            person = exchange(node.endpoint, token(iss=issuer, aud="buckets", policy="", groups=groups))
            denial = on_groups("Deny", "interns", key="aws:groups") | {"Principal": "*"}
            node.client().put_bucket_policy(Bucket="data", Policy=policy(denial))
            for statements, expected in [
                ([on_groups("Allow", "staf*", "StringLike")], True),
                ([on_groups("Allow", "staff")], True),
                ([EVERYTHING, on_groups("Deny", "guests")], True),
                ([EVERYTHING, on_groups("Deny", "staf*", "StringNotLike")], True),
                ([EVERYTHING, on_groups("Deny", groups[-1])], False),
                ([on_groups("Allow", "staff", "ForAllValues:StringEquals")], False),
            ]:
                set_policy(*statements)
                assert reads(node, person) == expected, statements
