"""The sessions and lasting keys of people from OpenID Connect follow today's settings, revocations, and what a token leaves out."""

import json
import time

import pytest
from botocore.exceptions import ClientError

from programs import Service
from server_command import Server
from test_minio_volume import STATIC_KEY, mc, minio, node_on
from test_openid_tokens import RSA, published, sign_in, token
from test_provider_groups import client, exchange
from test_sso_keys import control, pair

READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
ELSEWHERE = [{"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "/groups"}}}, {"hasgroups": True}]


class Provider(Service):
    """Its access tokens are the JSON that its UserInfo endpoint answers with."""

    def do_GET(self):
        own = f"http://{self.headers['host']}"
        discovery = {"issuer": own, "jwks_uri": f"{own}/keys", "userinfo_endpoint": f"{own}/userinfo", "token_endpoint": f"{own}/token"}
        body = json.dumps({"keys": [published("RS256", RSA)]} if self.path == "/keys" else discovery)
        if self.path == "/userinfo":
            body = self.headers["authorization"].removeprefix("Bearer ")
        self.send_response(200 if body.startswith("{") else 401)
        self.end_headers()
        self.wfile.write(body.encode())


@pytest.fixture(scope="module")
def issuer():
    with Provider.run() as url:
        yield url


def variables(issuer, **more):
    settings = {"CONFIG_URL": f"{issuer}/.well-known/openid-configuration", "CLIENT_ID": "buckets", **more}
    return {f"MINIO_IDENTITY_OPENID_{key}": value for key, value in settings.items()}


def token_of(issuer, **claims):
    return token(**{"iss": issuer, "aud": "buckets", "sub": "anna", "iat": int(time.time()), **claims})


def start(node):
    root = node.start().client()
    root.create_bucket(Bucket="data")
    root.put_object(Bucket="data", Key="key")
    return node


def restart(node, new_variables, settings=""):
    node.terminate()
    (node.directory / "settings.toml").write_text(settings)
    node.variables, node.arguments = new_variables, ["--config", str(node.directory / "settings.toml")]
    return node.start()


def section(issuer, more=""):
    return f'compatibility = "aws"\n[openid]\nissuer = "{issuer}"\naudience = "buckets"\n{more}'


def may(node, keys):
    """`write`, `read`, or the code of the error."""
    s3, allowed = client(node.endpoint, *keys), None
    try:
        s3.get_object(Bucket="data", Key="key")["Body"].read()
        allowed = "read"
        s3.put_object(Bucket="data", Key="written")
    except ClientError as error:
        return allowed or error.response["Error"]["Code"]
    return "write"


def session_and_key(node, web_token, **more):
    session = exchange(node.endpoint, web_token, **more)
    return session, pair(control(node, "key", "add", keys=session))


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def add_group(node, name, *statements):
    iam = client(node.endpoint, node.access_key, node.secret_key, service="iam")
    iam.create_group(GroupName=name)
    iam.put_group_policy(GroupName=name, PolicyName="own", PolicyDocument=document(*statements))
    return iam


def test_sessions_and_keys_follow_the_settings_of_their_provider(issuer):
    with Server("data", **variables(issuer, ROLE_POLICY="readwrite")) as node:
        credentials = session_and_key(start(node), token_of(issuer, policy="readonly", roles=["readwrite"], groups=["staff"]))
        add_group(node, "staff", {"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
        assert [may(node, keys) for keys in credentials] == ["write"] * 2
        for changed, settings, expected in [
            (variables(issuer, ROLE_POLICY="readonly"), "", "read"),
            (variables(issuer), "", "read"),
            (variables(issuer, CLAIM_NAME="roles"), "", "write"),
            ({}, section(issuer, 'policy_claim = ""\ngroup_claim = ""\n'), "AccessDenied"),
            # The group in the token would allow writes, but claims do not count beside a role policy.
            ({}, section(issuer, 'role_policy = "readonly"\npolicy_claim = "roles"\n'), "read"),
            (variables(issuer, ROLE_POLICY="readwrite", CLIENT_ID="other"), "", "InvalidAccessKeyId"),
            ({}, "", "InvalidAccessKeyId"),
            ({}, section(issuer), "write"),
        ]:
            restart(node, changed, settings)
            assert [may(node, keys) for keys in credentials] == [expected] * 2, (changed, settings)
            is_reported = "identity provider is not configured: 1" in node.beside("info", check=False)
            assert is_reported == (expected == "InvalidAccessKeyId")


def test_changing_a_claim_lifts_no_denial(issuer):
    no_writes = {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*"}
    people = {
        "in-a-group": {"roles": ["/interns"]},
        "named-by-jwt-groups": {"roles": "guests,other"},
        "named-by-aws-groups": {"roles": ["visitors"]},
        "with-a-policy": {"policy": ["staff", "no-writes"]},
        "with-unknown-groups": {"_claim_names": {"roles": "src1"}},
        "unrestricted": {"roles": ["engineers"], "groups": ["interns"]},
    }
    expected = dict.fromkeys(people, {"read"}) | {"unrestricted": {"write"}}

    def sign_in_all(suffix):
        claims = {name: {"sub": name + suffix, "policy": "staff", **own} for name, own in people.items()}
        return {name: session_and_key(node, token_of(issuer, **claims[name])) for name in people}

    def rights(credentials):
        return {name: {may(node, keys) for keys in both} for name, both in credentials.items()}

    with Server("data") as node:
        restart(start(node), {}, section(issuer, 'group_claim = ""'))
        add_group(node, "visitors", READ)
        iam = add_group(node, "interns", no_writes)
        conditions = [{"jwt:groups": "guests"}, {"aws:groups": "visitors"}]
        denials = [no_writes | {"Condition": {"ForAnyValue:StringEquals": condition}} for condition in conditions]
        iam.create_policy(PolicyName="staff", PolicyDocument=document(READ | {"Action": "s3:*"}, *denials))
        iam.create_policy(PolicyName="no-writes", PolicyDocument=document(no_writes))
        # A claim that has never named the groups has no effect.
        assert may(node, exchange(node.endpoint, token_of(issuer, policy="staff", roles=["interns"], groups=["interns"]))) == "write"

        restart(node, {}, section(issuer, 'group_claim = "roles"'))
        earlier = sign_in_all("")
        assert rights(earlier) == expected
        for number, settings in enumerate(('group_claim = ""', 'group_claim = "teams"', 'role_policy = "staff"')):
            restart(node, {}, section(issuer, settings))
            assert rights(earlier) == rights(sign_in_all(str(number))) == expected, settings
        assert may(node, exchange(node.endpoint, token_of(issuer, sub="in-a-group", policy="staff"))) == "write"


@pytest.mark.parametrize("has_key", [True, False])
def test_a_revocation_ends_the_sessions_and_tokens_from_before(issuer, has_key):
    with Server("data", **variables(issuer)) as node:
        start(node)
        former = token_of(issuer)
        session, bystander = exchange(node.endpoint, former), exchange(node.endpoint, token_of(issuer, sub="otto"))
        ended = [session, pair(control(node, "key", "add", keys=session))] if has_key else [session]
        assert {may(node, keys) for keys in ended} == {"read"}
        assert "Nobody is called" in control(node, "key", "sso", "revoke", "elsewhere/anna", keys=(node.access_key, node.secret_key))
        node.beside("key", "sso", "revoke", issuer.removeprefix("http://") + "/anna")
        later = token_of(issuer)
        assert {may(node, keys) for keys in ended} == {"InvalidAccessKeyId"}
        assert [exchange(node.endpoint, refused) for refused in (former, token_of(issuer, iat=None))] == [[], []]
        assert [may(node, keys) for keys in (bystander, *session_and_key(node, later))] == ["read"] * 3


def test_groups_that_a_token_leaves_out_escape_no_denial(issuer):
    with Server("data") as node:
        restart(start(node), {}, section(issuer))

        def set_policy(*statements):
            (node.directory / "staff.json").write_text(document(*statements))
            node.beside("policy", "put", "staff", node.directory / "staff.json")

        set_policy(READ)
        people = [{}, {"groups": ["engineers"]}, *ELSEWHERE]
        tokens = [token_of(issuer, sub=f"person-{number}", policy="staff", **claims) for number, claims in enumerate(people)]
        credentials = [session_and_key(node, one) for one in tokens]

        def check(expected):
            assert [{may(node, keys) for keys in both} for both in credentials] == [{"read"}, {"read"}, {expected}, {expected}]

        check("read")
        for key in ("jwt:groups", "aws:groups"):
            set_policy(READ, READ | {"Effect": "Deny", "Condition": {"ForAnyValue:StringEquals": {key: "contractors"}}})
            check("AccessDenied")
        set_policy(READ)
        add_group(node, "writers", READ | {"Action": "s3:*"}, READ | {"Effect": "Deny", "Action": "s3:DeleteObject"})
        check("read")
        iam = add_group(node, "contractors", READ | {"Effect": "Deny"})
        check("AccessDenied")

        name = issuer.removeprefix("http://")
        trusted = {"Principal": {"Federated": f"arn:aws:iam::000000000000:oidc-provider/{name}"}, "Action": "sts:*"}
        for number, key in enumerate(("jwt:groups", f"{name}:groups")):
            denial = {"Effect": "Deny", **trusted, "Condition": {"ForAnyValue:StringEquals": {key: "contractors"}}}
            role = iam.create_role(RoleName=f"role-{number}", AssumeRolePolicyDocument=document({"Effect": "Allow", **trusted}, denial))
            assumed = [bool(exchange(node.endpoint, one, RoleArn=role["Role"]["Arn"], RoleSessionName="any")) for one in tokens]
            assert assumed == [True, True, False, False], key


def test_groups_that_a_session_has_no_room_for_escape_no_denial(issuer):
    groups = [f"{number:036}" for number in range(100)]
    with Server("data") as node:
        restart(start(node), {}, section(issuer))
        session = exchange(node.endpoint, token_of(issuer, groups=groups))
        for group, expected in [(groups[-1], "AccessDenied"), ("interns", "read")]:
            denial = READ | {"Effect": "Deny", "Principal": "*", "Resource": "arn:aws:s3:::data/*"}
            denial["Condition"] = {"ForAnyValue:StringEquals": {"aws:groups": group}}
            node.client().put_bucket_policy(Bucket="data", Policy=document(denial))
            assert may(node, session) == expected


def test_claims_come_from_the_user_information(issuer):
    def access(**claims):
        return {"WebIdentityAccessToken": json.dumps({"sub": "anna", **claims})}

    settings = variables(issuer, CLAIM_NAME="groups", CLAIM_USERINFO="on")
    with Server("data", **settings) as node:
        start(node)
        credentials = session_and_key(node, token_of(issuer), **access(groups=["readwrite"]))
        assert [may(node, keys) for keys in credentials] == ["write"] * 2
        own = token_of(issuer, groups=["readonly"])
        assert may(node, exchange(node.endpoint, own, **access(groups=["readwrite"]))) == "read"
        assert "WebIdentityAccessToken" in sign_in(node, own)
        for refused in (access(sub="otto"), {"WebIdentityAccessToken": "expired"}):
            assert not exchange(node.endpoint, own, **refused)
    with Server("data", **settings) as older:
        start(older.make_older().confirm_variables("MINIO_IDENTITY_OPENID_CLAIM_USERINFO"))
        assert may(older, exchange(older.endpoint, token_of(issuer), **access(groups=["readwrite"]))) == "write"


@pytest.mark.parametrize(("name", "value"), [("MINIO_IDENTITY_OPENID_VENDOR", "keycloak"), ("MINIO_STS_DURATION", "15m")])
def test_an_unsupported_protection_stops_every_deployment(issuer, name, value):
    with Server("data", **variables(issuer), **{name: value}) as node:
        assert f"{name}: it protects data or access" in node.refusal()
        del node.variables[name]
        node.make_older().variables[name] = value
        assert f"{name}: it protects data or access" in node.refusal()


def test_settings_that_minio_has_stored_stop_the_start_on_its_drives(issuer, tmp_path):
    stored = {"config_url": f"{issuer}/.well-known/openid-configuration", "client_id": "buckets", "role_policy": "readonly"}
    stored |= {"client_secret": "any", "claim_userinfo": "on"}
    stored |= {"vendor": "keycloak", "keycloak_realm": "main", "keycloak_admin_url": f"{issuer}/admin"}
    with minio(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY) as theirs:
        pairs = " ".join(f"{key}={value}" for key, value in stored.items())
        mc(theirs.meta.endpoint_url, tmp_path, f"admin config set m identity_openid {pairs}")
    with node_on(tmp_path, MINIO_KMS_SECRET_KEY=STATIC_KEY, **variables(issuer)) as node:
        why = node.refusal()
        assert all(f"set MINIO_IDENTITY_OPENID_{key}" in why for key in ("ROLE_POLICY", "CLAIM_USERINFO")) and "key sso lapse" in why
        node.variables |= variables(issuer, ROLE_POLICY="readonly", CLAIM_USERINFO="on")
        node.variables["BUCKETS_MINIO_LEAVE_OUT"] = "identity_openid.vendor"
        node.start()
