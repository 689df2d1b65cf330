"""Workload identity federation: a node exchanges a token of its own for one of Google.

Each node has GOOGLE_APPLICATION_CREDENTIALS and GOOGLE_BASE_URL, so it asks neither Google nor a metadata server.
"""

import gzip
import json
import types
import urllib.parse

import pytest

import clouds
from bucketsd import Bucketsd, wait_until
from relay import Relay, error
from test_gateways import listing, read

pytestmark = pytest.mark.long

AUDIENCE = "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/pool/providers/tests"
SCOPE = "https://www.googleapis.com/auth/cloud-platform"
JWT = "urn:ietf:params:oauth:token-type:jwt"


class Google(Relay):
    """An identity provider and Google's token services, beside the bucket. It compresses all tokens and listings."""

    state = None

    def respond(self, body):
        state, bearer = self.state, self.headers.get("authorization", "").removeprefix("Bearer ")
        state.paths.append(self.path)
        if self.path == "/subject?for=tests":
            is_valid, document = self.headers["metadata"] == "True", {"value": state.subject}
        elif self.path == "/v1/token":
            is_valid = dict(urllib.parse.parse_qsl(body.decode())) == {
                "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
                "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
                "audience": AUDIENCE,
                "scope": SCOPE,
                "subject_token_type": JWT,
                "subject_token": state.subject,
            }
            document = {"access_token": f"federated.for.{state.subject}", "expires_in": state.seconds}
        elif self.path == "/account:generateAccessToken":
            is_valid = bearer == f"federated.for.{state.subject}" and json.loads(body) == {"scope": [SCOPE], "lifetime": "2800s"}
            document = {"accessToken": "of.the.account", "expireTime": "2099-01-01T00:00:00Z"}
        else:
            state.bearers.add(bearer)
            answer = super().respond(body)
            return (200, {"content-encoding": "gzip"}, gzip.compress(answer[2])) if "list-type" in self.query() else answer
        return (200, {"content-encoding": "gzip"}, gzip.compress(json.dumps(document).encode())) if is_valid else error(400, "")


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with clouds.run_gcs(tmp_path_factory.mktemp("gcs")) as cloud:
        yield cloud


@pytest.fixture
def google(cloud, tmp_path):
    state = types.SimpleNamespace(subject="hidden+1=", seconds=3600, paths=[], bearers=set(), file=tmp_path / "credentials.json")
    state.token = clouds.secret_file(tmp_path / "token", f"{state.subject}\r\n")
    with Google.before(cloud.location[-1], state=state) as state.url:
        yield state


@pytest.fixture
def node(google):
    with Bucketsd(name="federation", k=1, m=1) as node:
        keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": node.secret_key}
        node.format().spawn(environment=keys | {"GOOGLE_APPLICATION_CREDENTIALS": str(google.file), "GOOGLE_BASE_URL": google.url})
        node.wait_ready()
        yield node
        assert "hidden" not in node.log()


def add(node, google, *flags, **fields):
    account = {"type": "external_account", "audience": AUDIENCE, "subject_token_type": JWT, "token_url": f"{google.url}/v1/token"}
    clouds.secret_file(google.file, "\ufeff" + json.dumps(account | {"credential_source": {"file": str(google.token)}} | fields))
    return node.control("gateway", "add", "through", "--type", "gcs", "--remote-endpoint", google.url, "--bucket", clouds.BUCKET, *flags)


def use(node):
    s3 = node.client()
    s3.put_object(Bucket="through", Key="key", Body=b"data")
    assert read(s3, "through", "key") == b"data" and listing(s3, "through") == ["key"]


def test_a_token_in_a_file_is_read_again(node, google):
    google.seconds = 2
    assert add(node, google).stderr == ""
    use(node)
    assert google.bearers == {"federated.for.hidden+1="}
    google.subject = "hidden2"
    google.token.write_text(google.subject)
    s3 = node.client()
    wait_until(lambda: listing(s3, "through") and "federated.for.hidden2" in google.bearers)


def test_a_token_from_a_url_impersonates_a_service_account(node, google):
    as_json = {"type": "json", "subject_token_field_name": "value"}
    fields = {
        "credential_source": {"url": f"{google.url}/subject?for=tests", "headers": {"Metadata": "True"}, "format": as_json},
        "service_account_impersonation_url": f"{google.url}/account:generateAccessToken",
        "service_account_impersonation": {"token_lifetime_seconds": 2800},
    }
    assert add(node, google, **fields).stderr == ""
    use(node)
    assert google.bearers == {"of.the.account"} and google.paths.count("/v1/token") == 1


def test_the_key_of_a_service_account_needs_no_exchange(node, google, cloud):
    assert add(node, google, **json.loads(cloud.keys[1].read_text())).stderr == ""
    use(node)
    assert "/v1/token" not in google.paths


def test_what_cannot_be_used_is_named(node, google):
    sent = add(node, google, "--credentials-file", google.file)
    assert sent.returncode != 0 and "GOOGLE_APPLICATION_CREDENTIALS on each node" in sent.stderr and google.paths == []
    for said, fields in {
        "uses AWS": {"credential_source": {"environment_id": "aws1", "url": google.url}},
        "uses an executable": {"credential_source": {"executable": {"command": "true"}}},
        "the type impersonated_service_account": {"type": "impersonated_service_account"},
        "needs a valid audience": {"audience": None},
        "credential_source has failed: entity not found": {"credential_source": {"file": f"{google.token}-missing"}},
        "token exchange has failed: HTTP 400": {"audience": "another"},
    }.items():
        done = add(node, google, **fields)
        assert done.returncode != 0 and said in done.stderr and "hidden" not in done.stderr, done.stderr
    assert not google.bearers
