"""Reads the metrics of a node at its port for S3, where they need a token."""

import base64
import hmac
import json
import urllib.request

# Unlike /metrics, this path also takes a token at earlier releases. It has the same series.
PATH = "/minio/prometheus/metrics"


def authorization(access_key: str, secret_key: str) -> dict[str, str]:
    """The header with the token that `mc admin prometheus generate` prints for these keys."""

    def encode(part: bytes) -> bytes:
        return base64.urlsafe_b64encode(part).rstrip(b"=")

    signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS512"}, {"sub": access_key, "exp": 10**10}))
    return {"Authorization": f"Bearer {signed.decode()}.{encode(hmac.digest(secret_key.encode(), signed, 'sha512')).decode()}"}


def scrape(endpoint: str, access_key: str, secret_key: str) -> str:
    request = urllib.request.Request(endpoint + PATH, headers=authorization(access_key, secret_key))
    with urllib.request.urlopen(request, timeout=60) as page:
        return str(page.read().decode())
