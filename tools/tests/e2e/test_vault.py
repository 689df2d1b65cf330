"""A real Vault keeps the keys that clients name: its tokens end, it is sealed, and it has standbys."""

import base64
import contextlib
import json
import re
import time

import httpx
import pytest

from bucketsd import REPOSITORY, Bucketsd, free_port, wait_until
from errors import refused
from programs import Service, program, running
from real_mc import Mc


class Vault:
    """With a Transit engine, and the policy `buckets`."""

    def __init__(self, url):
        self.url, self.root = url, ""
        keys = self.post("sys/init", secret_shares=1, secret_threshold=1)
        self.root, (self.unseal_key,) = keys["root_token"], keys["keys"]
        self.unseal()
        self.post("sys/mounts/transit", type="transit")
        # Exactly the permissions that the documentation asks for.
        (policy,) = re.findall(r"```hcl\n(.*?)```", (REPOSITORY / "docs/reference/encryption.md").read_text(), re.DOTALL)
        self.post("sys/policies/acl/buckets", policy=policy + 'path "transit/datakey/wrapped/forbidden" { capabilities = ["deny"] }')

    def post(self, path, **document):
        answer = httpx.post(f"{self.url}/v1/{path}", json=document, headers={"x-vault-token": self.root}, timeout=60)
        assert answer.is_success, answer.text
        return json.loads(answer.content or "{}")

    def unseal(self):
        self.post("sys/unseal", key=self.unseal_key)
        wait_until(lambda: httpx.get(f"{self.url}/v1/sys/health", timeout=60).status_code == 200)

    def token(self, **options):
        return self.post("auth/token/create", policies=["buckets"], **options)["auth"]["client_token"]

    def put(self, s3, name):
        """Writes an object with a new key, which no node can remember."""
        self.post(f"transit/keys/{name}")
        put(s3, name)


def put(s3, name):
    s3.put_object(Bucket="bucket", Key=name, Body=name.encode(), ServerSideEncryption="aws:kms", SSEKMSKeyId=f"alias/{name}")


def get(s3, name):
    assert s3.get_object(Bucket="bucket", Key=name)["Body"].read() == name.encode()


@pytest.fixture(scope="module")
def vault(tmp_path_factory):
    home, port = tmp_path_factory.mktemp("vault"), free_port()
    listener = {"tcp": {"address": f"127.0.0.1:{port}", "tls_disable": True}}
    (home / "vault.json").write_text(json.dumps({"storage": {"inmem": {}}, "listener": listener, "disable_mlock": True}))
    with running([program("vault"), "server", "-config", home / "vault.json"], port, cwd=home):
        yield Vault(f"http://127.0.0.1:{port}")


@contextlib.contextmanager
def node_of(url, settings):
    with Bucketsd().configure(f'[kms]\nvault = "{url}"\n{settings}\n') as node:
        s3 = node.format().start().client()
        s3.create_bucket(Bucket="bucket")
        yield node, s3


def wait_for_failure(node, why):
    def is_shown():
        info = node.info()
        return info["verdict"] == "degraded" and any("key service" in one["title"] and why in one["detail"] for one in info["attention"])

    wait_until(is_shown, tell=node.info)
    assert node.metric("buckets_key_service_failing") == 1


def wait_for_recovery(node):
    wait_until(lambda: node.info()["verdict"] == "safe", tell=node.info)
    assert node.metric("buckets_key_service_failing") == 0


def test_vault_keeps_the_keys_and_its_failures_are_temporary(vault, tmp_path):
    token_file, token = tmp_path / "token", vault.token()
    token_file.write_text(f"{token}\n")
    with node_of(vault.url, f'token_file = "{token_file}"') as (node, s3):
        vault.put(s3, "reports")
        for name in ("typo", "forbidden", "a b", "a*b", ".."):
            with refused(400, "KMS.NotFoundException"):
                put(s3, name)
        assert "cannot be used" not in node.log()
        mc = Mc(tmp_path, s=f"http://{node.access_key}:{node.secret_key}@{node.host}:{node.port}")
        assert "Encryption ✔" in mc.piped("admin", "kms", "key", "status", "s", "reports")
        assert "Encryption ✗" in mc.piped("admin", "kms", "key", "status", "s", "typo")
        assert '["alias/aws/s3","reports"]' in mc.piped("admin", "kms", "key", "list", "--json", "s")
        vault.post("transit/keys/reports/rotate")
        vault.post("auth/token/revoke", token=token)
        # A node that has just started remembers no key. It needs no client to notice a failure.
        node.terminate()
        node.start()
        wait_for_failure(node, "does not accept the token")
        with refused(503, "ServiceUnavailable"):
            get(s3, "reports")
        # This one cannot look itself up.
        token_file.write_text(vault.token(no_default_policy=True))
        wait_for_recovery(node)
        vault.post("sys/seal")
        try:
            with refused(503, "ServiceUnavailable"):
                get(s3, "reports")
            wait_for_failure(node, "sealed")
        finally:
            vault.unseal()
        wait_for_recovery(node)
        get(s3, "reports")
        put(s3, "reports")
        assert token not in node.log()


@pytest.mark.long
def test_a_token_is_renewed_while_nobody_uses_it_also_through_a_standby(vault, tmp_path):
    class Standby(Service):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("content-length", 0)))
            self.send_response(307)
            self.send_header("location", vault.url + self.path)
            self.end_headers()

        do_GET = do_POST

    token_file = tmp_path / "token"
    with Standby.run() as url, node_of(url, f'token_file = "{token_file}"') as (node, s3):
        wait_for_failure(node, "kms.token_file")
        token = vault.token(ttl="9s")
        token_file.write_text(token)
        wait_until(lambda: "last_renewal_time" in vault.post("auth/token/lookup", token=token)["data"])
        vault.put(s3, "renewed")


class Kubernetes(Service):
    """The part of its API that Vault asks about the token of a service account."""

    def do_POST(self):
        user = {"username": "system:serviceaccount:storage:buckets", "uid": "1"}
        body = json.dumps({**self.document(), "status": {"authenticated": True, "user": user, "audiences": ["vault"]}}).encode()
        self.send_response(201)
        self.end_headers()
        self.wfile.write(body)


def revoke_all(vault, mount):
    vault.post(f"sys/leases/revoke-prefix/auth/{mount}/login", sync=True)


@pytest.mark.long
def test_a_node_signs_in_as_a_service_account_of_kubernetes(vault, tmp_path):
    account = {"namespace": "storage", "serviceaccount": {"name": "buckets", "uid": "1"}}
    times = {"iat": int(time.time()), "exp": int(time.time()) + 3600}
    claims = {"sub": "system:serviceaccount:storage:buckets", "aud": ["vault"], "kubernetes.io": account, **times}
    parts = (base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in ({"alg": "RS256"}, claims, "signature"))
    (tmp_path / "token").write_text(".".join(parts))
    with Kubernetes.run() as api:
        vault.post("sys/auth/clusters/one", type="kubernetes")
        vault.post("auth/clusters/one/config", kubernetes_host=api, disable_local_ca_jwt=True)
        bound = {"bound_service_account_names": "buckets", "bound_service_account_namespaces": "storage", "audience": "vault"}
        vault.post("auth/clusters/one/role/buckets", token_policies="buckets", **bound)
        settings = f'[kms.kubernetes]\nrole = "buckets"\nmount = "clusters/one"\ntoken_file = "{tmp_path}/token"'
        with node_of(vault.url, settings) as (_, s3):
            vault.put(s3, "of-pod")
            revoke_all(vault, "clusters/one")
            vault.put(s3, "of-pod-again")


@pytest.mark.long
def test_a_node_signs_in_with_approle_and_again_when_its_token_ends(vault, tmp_path):
    vault.post("sys/auth/approle", type="approle")
    vault.post("auth/approle/role/buckets", token_policies="buckets")
    vault.post("auth/approle/role/buckets/role-id", role_id="of-buckets")
    # Two wrong secret IDs lock the role.
    vault.post("sys/auth/approle/tune", user_lockout_config={"lockout_threshold": "2"})
    secret_file = tmp_path / "secret-id"
    secret_file.write_text("wrong")
    with node_of(vault.url, f'[kms.approle]\nrole_id = "of-buckets"\nsecret_id_file = "{secret_file}"') as (node, s3):
        wait_for_failure(node, "invalid role or secret ID")
        for _ in range(3):
            with refused(503, "ServiceUnavailable"):
                vault.put(s3, "early")
        secret_id = vault.post("auth/approle/role/buckets/secret-id")["data"]["secret_id"]
        (tmp_path / "new").write_text(secret_id)
        (tmp_path / "new").replace(secret_file)
        vault.put(s3, "of-role")
        revoke_all(vault, "approle")
        vault.put(s3, "of-role-again")
        assert secret_id not in node.log()


@pytest.mark.long
@pytest.mark.parametrize(("is_away", "why"), [(True, "refused"), (False, "no handler")], ids=["unreachable", "wrong mount"])
def test_a_vault_that_is_not_there_is_no_missing_key(vault, tmp_path, is_away, why):
    (tmp_path / "token").write_text(vault.root)
    url = f"http://127.0.0.1:{free_port()}" if is_away else vault.url
    with node_of(url, f'token_file = "{tmp_path}/token"\nmount = "typo"') as (node, s3):
        wait_for_failure(node, why)
        with refused(503, "ServiceUnavailable"):
            put(s3, "reports")
