"""Stand-ins for the three clouds: MinIO, Azurite and fake-gcs-server. Each has one bucket, which tests also reach without Buckets."""

import base64
import contextlib
import hmac
import http.client
import json
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import NamedTuple
from xml.etree import ElementTree

import boto3
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from bucketsd import ACCESS_KEY, SECRET_KEY, TARGET, clean_environment, free_port
from other_stores import run_minio
from programs import Service, program, running

BUCKET = "there"
ACCOUNT = "tests"
ACCOUNT_KEY = b"the key of the account of the tests"


class Cloud(NamedTuple):
    name: str
    # For `bucketsctl tier add` and `bucketsctl gateway add`.
    location: list
    keys: list
    read: Callable[[str], bytes]
    write: Callable[[str, bytes], object]
    listed: Callable[[str], list[str]]


def secret_file(path, text):
    path.touch(0o600)
    path.write_text(text)
    return path


def send(method, url, body=None, headers=None):
    with urllib.request.urlopen(urllib.request.Request(url, body, headers or {}, method=method), timeout=60) as answer:
        return answer.read()


def installed(path):
    return path if path.exists() else pytest.skip(f"{path.name} is not installed")


@contextlib.contextmanager
def run_s3(directory):
    with run_minio(program("minio"), directory) as minio:
        s3 = boto3.client("s3", "us-east-1", endpoint_url=minio.url, aws_access_key_id=ACCESS_KEY, aws_secret_access_key=SECRET_KEY)
        s3.create_bucket(Bucket=BUCKET)
        yield Cloud(
            "s3",
            ["--remote-endpoint", minio.url],
            ["--remote-access-key", ACCESS_KEY, "--remote-secret-file", secret_file(directory / "secret", SECRET_KEY)],
            lambda key: s3.get_object(Bucket=BUCKET, Key=key)["Body"].read(),
            lambda key, body: s3.put_object(Bucket=BUCKET, Key=key, Body=body),
            lambda prefix: [entry["Key"] for entry in s3.list_objects_v2(Bucket=BUCKET, Prefix=prefix).get("Contents", [])],
        )


def shared_access_signature():
    """For the whole account."""
    fields = {"sp": "rwdlac", "ss": "b", "srt": "sco", "st": "", "se": "2999-01-01T00:00:00Z", "sip": "", "spr": "", "sv": "2019-12-12"}
    signature = hmac.digest(ACCOUNT_KEY, "\n".join([ACCOUNT, *fields.values(), ""]).encode(), "sha256")
    return urllib.parse.urlencode({name: value for name, value in fields.items() if value} | {"sig": base64.b64encode(signature)})


@contextlib.contextmanager
def run_azure(directory):
    port, key, signature = free_port(), base64.b64encode(ACCOUNT_KEY).decode(), shared_access_signature()
    command = [installed(TARGET / "azurite/node_modules/.bin/azurite-blob"), "--blobHost", "127.0.0.1", "--blobPort", port]
    command += ["--inMemoryPersistence", "--disableTelemetry", "--silent"]
    endpoint = f"http://127.0.0.1:{port}/{ACCOUNT}"

    def blob(name):
        return f"{endpoint}/{BUCKET}/{urllib.parse.quote(name)}?{signature}"

    def listed(prefix):
        page = send("GET", f"{endpoint}/{BUCKET}?restype=container&comp=list&prefix={prefix}&{signature}")
        return [name.text for name in ElementTree.fromstring(page).iter("Name")]

    with running(command, port, cwd=directory, env=clean_environment() | {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"}):
        send("PUT", f"{endpoint}/{BUCKET}?restype=container&{signature}")
        yield Cloud(
            "azure",
            ["--type", "azure", "--account", ACCOUNT, "--remote-endpoint", endpoint],
            ["--remote-secret-file", secret_file(directory / "secret", key)],
            lambda name: send("GET", blob(name)),
            lambda name, body: send("PUT", blob(name), body, {"x-ms-blob-type": "BlockBlob", "content-type": "text/plain"}),
            listed,
        )


class XmlApi(Service):
    """Adds what fake-gcs-server lacks of Google's XML API: a plain PUT with its ETag, and the codes of errors. It demands a token."""

    port = None

    def ask(self, method, path, body=None, headers=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, dict(answer.getheaders()), answer.read()

    def forward(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        bucket = urllib.parse.urlsplit(self.path).path.split("/")[1]
        if self.headers.get("authorization", "").count(".") != 2:
            return self.refuse(403, "AccessDenied")
        if self.ask("GET", f"/storage/v1/b/{bucket}")[0] == 404:
            return self.refuse(404, "NoSuchBucket")
        generation = self.headers.get("x-goog-if-generation-match")
        if generation and generation != self.ask("HEAD", self.path)[1].get("X-Goog-Generation", "0"):
            return self.refuse(412, "PreconditionFailed")
        is_put = self.command == "PUT"
        # With the header, fake-gcs-server would store the body decompressed.
        query = f"?X-Goog-Algorithm=1&contentEncoding={self.headers.get('content-encoding', '')}" if is_put else ""
        del self.headers["content-encoding"]
        status, headers, body = self.ask(self.command, self.path + query, body, self.headers)
        if status == 404:
            return self.refuse(404, "NoSuchKey")
        if is_put and status == 200:
            headers, body = {"ETag": f'"{json.loads(body)["etag"]}"', "Content-Length": "0"}, b""
        if "versions=true" in self.path:
            # Google's name for these entries.
            headers, body = {}, body.replace(b"Contents>", b"Version>")
        return self.answer(status, headers, body)

    def refuse(self, status, code):
        body = f"<Error><Code>{code}</Code></Error>".encode()
        self.answer(status, {"Content-Length": str(len(body))}, body)

    def answer(self, status, headers, body):
        self.send_response_only(status)
        for name, value in headers.items():
            if name != "Transfer-Encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_HEAD = do_PUT = do_DELETE = forward


@contextlib.contextmanager
def run_gcs(directory, has_versions=False):
    """`listed` names a key once for each of its generations."""
    port = free_port()
    command = [installed(TARGET / "fake-gcs/fake-gcs-server"), "-scheme", "http", "-host", "127.0.0.1", "-port", port]
    command += ["-backend", "memory", "-public-host", "127.0.0.1"]
    url = f"http://127.0.0.1:{port}"
    # A service account signs its own tokens, so no other server is asked.
    key = rsa.generate_private_key(65537, 2048).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    account = {"type": "service_account", "private_key": key, "private_key_id": "1", "client_email": "tests@buckets.test"}

    def listed(prefix):
        page = send("GET", f"{url}/storage/v1/b/{BUCKET}/o?versions=true&prefix={prefix}")
        return [entry["name"] for entry in json.loads(page).get("items", [])]

    with running(command, port, cwd=directory, env=clean_environment()), type("Api", (XmlApi,), {"port": port}).run() as endpoint:
        settings = {"name": BUCKET, "versioning": {"enabled": has_versions}}
        send("POST", f"{url}/storage/v1/b", json.dumps(settings).encode(), {"content-type": "application/json"})
        yield Cloud(
            "gcs",
            ["--type", "gcs", "--remote-endpoint", endpoint],
            ["--credentials-file", secret_file(directory / "account.json", json.dumps(account))],
            lambda name: send("GET", f"{url}/{BUCKET}/{urllib.parse.quote(name)}"),
            lambda name, body: send("POST", f"{url}/upload/storage/v1/b/{BUCKET}/o?uploadType=media&name={urllib.parse.quote(name)}", body),
            listed,
        )
