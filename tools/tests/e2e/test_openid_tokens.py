"""Tokens of a provider that behaves like the API server of Kubernetes, signed by OpenSSL with each algorithm."""

import base64
import http.server
import json
import ssl
import threading
import time

import httpx
import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils

from bucketsd import Bucketsd
from certificates import Authority
from programs import Service
from server_command import Server

# Nodes outside of the cluster cannot reach it by this name, and never try.
ISSUER = "https://localhost/cluster"
RSA = rsa.generate_private_key(65537, 2048)
CURVES = {"ES256": ec.SECP256R1(), "ES384": ec.SECP384R1(), "ES512": ec.SECP521R1()}
KEYS = {f"{scheme}{bits}": RSA for scheme in ("RS", "PS") for bits in (256, 384, 512)}
KEYS |= {algorithm: ec.generate_private_key(curve) for algorithm, curve in CURVES.items()}


def encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def number(value, bits):
    return value.to_bytes((bits + 7) // 8, "big")


def published(algorithm, key):
    public, bits = key.public_key().public_numbers(), key.key_size
    if key is RSA:
        return {"kid": algorithm, "kty": "RSA", "n": encoded(number(public.n, bits)), "e": "AQAB"}
    return {"kid": algorithm, "kty": "EC", "crv": f"P-{bits}", "x": encoded(number(public.x, bits)), "y": encoded(number(public.y, bits))}


def token(algorithm="RS256", **claims):
    claims = {"iss": ISSUER, "sub": "system:serviceaccount:backup:default", "exp": int(time.time()) + 600, "policy": "readonly", **claims}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": algorithm, "kid": algorithm}, claims))
    key, digest = KEYS[algorithm], getattr(hashes, f"SHA{algorithm[2:]}")()
    if key is RSA:
        scheme = padding.PKCS1v15() if algorithm[0] == "R" else padding.PSS(padding.MGF1(digest), digest.digest_size)
        return f"{signed}.{encoded(key.sign(signed.encode(), scheme, digest))}"
    halves = utils.decode_dss_signature(key.sign(signed.encode(), ec.ECDSA(digest)))
    return f"{signed}.{encoded(b''.join(number(half, key.key_size) for half in halves))}"


class ApiServer(Service):
    """Its discovery document has no endpoints for people, and only service accounts may read it."""

    asked_without_token = set()

    def do_GET(self):
        if self.headers["authorization"] is None:
            self.asked_without_token.add(self.path)
        assert self.path in self.asked_without_token, "the token is sent only where it is asked for"
        keys = [{"kty": "AKP", "alg": "ML-DSA-44"}, *(published(*key) for key in KEYS.items())]
        discovery = {"issuer": ISSUER, "jwks_uri": f"https://127.0.0.1:{self.server.server_port}/openid/v1/jwks"}
        document = {"/.well-known/openid-configuration": discovery, "/openid/v1/jwks": {"keys": keys}}[self.path]
        body = json.dumps(document).encode() if self.headers["authorization"] == "Bearer of-node" else b""
        self.send_response(200 if body else 401)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kubernetes")
    (folder / "token").write_text("of-node\n")
    authority, context = Authority(folder), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("api"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), ApiServer) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        common = f'[[openid]]\nissuer = "{ISSUER}"\nca_file = "{authority.pem}"\ntoken_file = "{folder}/token"\nconsole = false\n'
        first = f'{common}audience = "buckets"\ndiscovery_url = "{url}/.well-known/openid-configuration"\n'
        second = f'{common}name = "second"\naudience = "second"\nkeys_url = "{url}/openid/v1/jwks"\n'
        with Bucketsd().configure(first + second) as node:
            yield node.format().start()
        server.shutdown()


def sign_in(node, token):
    form = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "WebIdentityToken": token}
    return httpx.post(node.endpoint, data=form, timeout=60).text


@pytest.mark.parametrize("algorithm", KEYS)
def test_each_algorithm_is_verified(node, algorithm):
    valid = token(algorithm, aud=["buckets"])
    assert "<Audience>buckets<" in sign_in(node, valid)
    other = token(algorithm, aud=["buckets"], policy="consoleAdmin").rpartition(".")[0]
    assert "InvalidIdentityToken" in sign_in(node, f"{other}.{valid.rpartition('.')[2]}")


@pytest.mark.parametrize(
    ("claims", "expected"),
    [
        ({"aud": "second"}, "<Audience>second<"),
        ({"aud": "account", "azp": "buckets"}, "<Audience>buckets<"),
        ({"azp": "second"}, "<Audience>second<"),
        ({"aud": "buckets", "azp": "second"}, "<Audience>buckets<"),
        ({"aud": "account", "azp": "other"}, "InvalidIdentityToken"),
        ({}, "InvalidIdentityToken"),
        ({"aud": "buckets", "sub": None}, "InvalidIdentityToken"),
        ({"aud": "buckets", "exp": 1}, "ExpiredTokenException"),
    ],
)
def test_a_token_names_its_client_as_audience_or_as_authorized_party(node, claims, expected):
    assert expected in sign_in(node, token(**claims))


class TwoNames(Service):
    """Like Keycloak without a fixed host name, it calls itself by the name under which it is asked."""

    def do_GET(self):
        own = f"http://{self.headers['host']}/realms/main"
        discovery = {"issuer": own, "jwks_uri": f"{own}/certs", "authorization_endpoint": f"{own}/auth"}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"keys": [published("RS256", RSA)]} if self.path.endswith("/certs") else discovery).encode())


@pytest.mark.parametrize("named_by", ["setting", "variable"])
def test_a_provider_with_two_names(named_by):
    with TwoNames.run() as url:
        internal, public = f"{url}/realms/main", f"{url}/realms/main".replace("http://127.0.0.1", "https://localhost")
        discovery = f"{internal}/.well-known/openid-configuration"
        if named_by == "setting":
            node = Bucketsd().configure(f'[openid]\nissuer = "{public}"\naudience = "buckets"\ndiscovery_url = "{discovery}"\n').format()
        else:
            settings = {"ISSUER": public, "CLIENT_ID": "buckets", "CONFIG_URL": discovery}
            node = Server("data", **{f"MINIO_IDENTITY_OPENID_{key}": value for key, value in settings.items()})
        with node:
            node.start()
            for issuer in (internal, public):
                assert f"<Provider>{public.removeprefix('https://')}<" in sign_in(node, token(iss=issuer, aud="buckets"))
            assert "MINIO_IDENTITY_OPENID_ISSUER" in sign_in(node, token(iss=f"{url}/realms/other", aud="buckets"))
            console = f"{node.endpoint}/buckets/console/"
            answer = httpx.get(f"{console}openid", params={"redirect_uri": console}, timeout=60)
            assert answer.headers["location"].startswith(f"{public}/auth?")
            assert "is ignored" not in node.log()
