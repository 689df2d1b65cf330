"""An S3 client that costs little CPU time, and that sends a small body in one packet with its head.

`http.client` sends the body separately, which would wake the server twice for each small PUT.
"""

import base64
import dataclasses
import hashlib
import hmac
import io
import json
import re
import socket
import time
from collections.abc import Mapping, Sequence
from typing import Literal

import sigv4

type Fields = Mapping[str, str | int]
# What the signature covers, and where it is. A body is signed only with "body".
type Signing = Literal["headers", "body", "query", "none"]

ANSWER_SECONDS_MAX = 120
# A server may have closed a connection that has been idle for longer.
IDLE_SECONDS_MAX = 10
SMALL_BODY_BYTES = 64 << 10
# The query parameters that continue a listing, and the elements of the previous page that have their values.
MARKERS = {
    "continuation-token": "NextContinuationToken",
    "key-marker": "NextKeyMarker",
    "version-id-marker": "NextVersionIdMarker",
    "upload-id-marker": "NextUploadIdMarker",
    "part-number-marker": "NextPartNumberMarker",
}


class Refused(Exception):
    pass


@dataclasses.dataclass(frozen=True)
class Answer:
    status: int
    headers: dict[str, str]
    body: bytes


def texts(element: str, xml: bytes) -> list[str]:
    return [text.decode() for text in re.findall(f"<{element}>(.*?)</{element}>".encode(), xml, re.S)]


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), ANSWER_SECONDS_MAX)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = io.BufferedReader(socket.SocketIO(self.socket, "rb"), SMALL_BODY_BYTES)
        self.used_at = time.monotonic()

    def exchange(self, head: bytes, body: bytes) -> Answer:
        for piece in [head + body] if len(body) < SMALL_BODY_BYTES else [head, body]:
            self.socket.sendall(piece)
        if not (line := self.reader.readline()):
            raise ConnectionResetError("the server closed the connection without an answer")
        status = int(line[9:12])
        headers = {}
        while (line := self.reader.readline()).strip():
            name, _, value = line.decode().partition(":")
            headers[name.lower()] = value.strip()
        answer = Answer(status, headers, b"" if head.startswith(b"HEAD ") or status == 204 else self.read_body(headers))
        self.used_at = time.monotonic()
        return answer

    def read_body(self, headers: dict[str, str]) -> bytes:
        if "content-length" in headers:
            body = self.reader.read(int(headers["content-length"]))
            if len(body) < int(headers["content-length"]):
                raise ConnectionResetError("the body of the answer is cut short")
            return body
        chunks = []
        while size := int(self.reader.readline(), 16):
            chunks.append(self.reader.read(size))
            self.reader.readline()
        while self.reader.readline().strip():
            pass
        return b"".join(chunks)


@dataclasses.dataclass(frozen=True)
class Client:
    """Keeps its connections open, and may be used by several threads. Every error of the server raises `Refused`."""

    port: int
    access_key: str
    secret_key: str
    token: str = ""
    service: str = "s3"
    # Copies that `dataclasses.replace` makes of a client share these connections.
    idle: list[Connection] = dataclasses.field(default_factory=list)

    def head(self, method: str, path: str, query: Fields, headers: Fields, body: bytes, signing: Signing) -> bytes:
        signer = sigv4.Signer(self.access_key, self.secret_key, service=self.service)
        path = sigv4.encode_path(path)
        pairs = [(name, str(value)) for name, value in query.items()]
        sent = {name: str(value) for name, value in headers.items()} | {"host": f"127.0.0.1:{self.port}"}
        if self.token:
            sent["x-amz-security-token"] = self.token
        if signing in ("headers", "body"):
            sent = signer.sign(method, path, pairs, sent, hashlib.sha256(body).hexdigest() if signing == "body" else sigv4.UNSIGNED)
        if method in ("PUT", "POST"):
            sent["content-length"] = str(len(body))
        encoded = signer.presign(method, path, sent["host"], 600, pairs) if signing == "query" else sigv4.encode_query(pairs)
        lines = "".join(f"{name}: {value}\r\n" for name, value in sent.items())
        return f"{method} {path}{'?' if encoded else ''}{encoded} HTTP/1.1\r\n{lines}\r\n".encode()

    def connection(self) -> Connection:
        try:
            connection = self.idle.pop()
        except IndexError:
            return Connection(self.port)
        return connection if time.monotonic() - connection.used_at < IDLE_SECONDS_MAX else Connection(self.port)

    def call(
        self,
        method: str,
        path: str,
        query: Fields | None = None,
        headers: Fields | None = None,
        body: bytes = b"",
        signing: Signing = "headers",
    ) -> Answer:
        connection = self.connection()
        answer = connection.exchange(self.head(method, path, query or {}, headers or {}, body, signing), body)
        # A copy or a completion can fail after its status 200.
        if answer.status >= 300 or (method != "GET" and re.match(rb"(<\?xml[^>]*>)?\s*<Error>", answer.body)):
            raise Refused(f"{method} {path}: {answer.status} {answer.body[:400]!r}")
        if answer.headers.get("connection") != "close":
            self.idle.append(connection)
        return answer

    def put(self, path: str, body: bytes = b"", headers: Fields | None = None, signing: Signing = "headers") -> Answer:
        return self.call("PUT", path, None, headers, body, signing)

    def get(self, path: str, query: Fields | None = None, signing: Signing = "headers") -> bytes:
        return self.call("GET", path, query, signing=signing).body

    def get_range(self, path: str, first: int, length: int) -> bytes:
        return self.call("GET", path, headers={"range": f"bytes={first}-{first + length - 1}"}).body

    def document(self, method: str, path: str, subresource: str, text: str, query: Fields | None = None) -> bytes:
        """Sends XML or JSON with the signature and the MD5 that some operations require."""
        body = text.encode()
        md5 = base64.b64encode(hashlib.md5(body).digest()).decode()
        return self.call(method, path, {subresource: "", **(query or {})}, {"content-md5": md5}, body, "body").body

    def post_form(self, bucket: str, key: str, body: bytes) -> None:
        """Uploads as a browser does."""
        now = sigv4.now()
        day = f"{now:%Y%m%d}"
        fields = {"key": key, "x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-date": sigv4.amz_date(now)}
        fields["x-amz-credential"] = f"{self.access_key}/{day}/{sigv4.REGION}/s3/aws4_request"
        expiration = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(time.time() + 600))
        conditions = [{"bucket": bucket}, *({name: value} for name, value in fields.items())]
        policy = base64.b64encode(json.dumps({"expiration": expiration, "conditions": conditions}).encode())
        signature = hmac.digest(sigv4.signing_key(self.secret_key, day), policy, "sha256").hex()
        fields |= {"policy": policy.decode(), "x-amz-signature": signature}
        boundary = "----FormBoundary7MA4YWxkTrZu0gW"
        opening = f"--{boundary}\r\nContent-Disposition: form-data; name="
        form = "".join(f'{opening}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()) + f'{opening}"file"; filename="f"\r\n\r\n'
        whole = form.encode() + body + f"\r\n--{boundary}--\r\n".encode()
        self.call("POST", f"/{bucket}", None, {"content-type": f"multipart/form-data; boundary={boundary}"}, whole, "none")

    def create_bucket(self, name: str, versioned: bool = False) -> None:
        self.put(f"/{name}")
        if versioned:
            self.document("PUT", f"/{name}", "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")

    def put_tags(self, path: str, tags: Fields) -> None:
        elements = "".join(f"<Tag><Key>{key}</Key><Value>{value}</Value></Tag>" for key, value in tags.items())
        self.document("PUT", path, "tagging", f"<Tagging><TagSet>{elements}</TagSet></Tagging>")

    def delete_all(self, bucket: str, keys: Sequence[str]) -> None:
        for first in range(0, len(keys), 1000):
            objects = "".join(f"<Object><Key>{key}</Key></Object>" for key in keys[first : first + 1000])
            answer = self.document("POST", f"/{bucket}", "delete", f"<Delete><Quiet>true</Quiet>{objects}</Delete>")
            if b"<Error>" in answer:
                raise Refused(f"DeleteObjects: {answer[:400]!r}")

    def begin_upload(self, path: str, headers: Fields | None = None) -> str:
        return texts("UploadId", self.call("POST", path, {"uploads": ""}, headers).body)[0]

    def put_part(self, path: str, upload: str, number: int, body: bytes = b"", headers: Fields | None = None) -> str:
        """Returns the ETag."""
        answer = self.call("PUT", path, {"uploadId": upload, "partNumber": number}, headers, body)
        return texts("ETag", answer.body)[0] if answer.body else answer.headers["etag"]

    def complete_upload(self, path: str, upload: str, etags: Sequence[str], checksum_xml: str = "") -> None:
        numbered = enumerate(etags, 1)
        parts = "".join(f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag>{checksum_xml}</Part>" for number, etag in numbered)
        self.call("POST", path, {"uploadId": upload}, body=f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode())

    def pages(self, path: str, query: Fields) -> bytes:
        """Returns all pages of any kind of listing."""
        pages = [self.get(path, query)]
        while b"<IsTruncated>true" in pages[-1]:
            markers = {name: value for name, element in MARKERS.items() for value in texts(element, pages[-1]) if value}
            if not markers:
                raise Refused(f"a truncated listing of {path} has no marker")
            pages.append(self.get(path, {**query, **markers}))
        return b"".join(pages)

    def keys(self, bucket: str, prefix: str = "") -> list[str]:
        return texts("Key", self.pages(f"/{bucket}", {"list-type": 2, "prefix": prefix}))
