"""Seeded requests get the same status and code from `bucketsd server` as from a real MinIO, except those in minio_answers.md."""

import base64
import collections
import datetime
import hashlib
import itertools
import json
import os
import pathlib
import random
import re
import types
from urllib.parse import parse_qsl, quote
from xml.sax.saxutils import escape

import pytest

import sigv4
from bucketsd import ACCESS_KEY, SECRET_KEY
from minio_requests import ENABLED, element, retention
from other_stores import run_minio
from programs import program
from seeded_requests import CONTENT, ORDINARY, SLOPPY, md5, request, signed_form
from server_command import Server
from wire import Wire

pytestmark = [pytest.mark.long, pytest.mark.seconds(900)]

DIFFERENCES = pathlib.Path(__file__).with_name("minio_answers.md")
SEED = int(os.environ.get("BUCKETS_E2E_SEED", "1"))
KMS = {"MINIO_KMS_SECRET_KEY": "key:" + base64.b64encode(b"1" * 32).decode()}
NAMES = ["cat.jpg", "in/my cat", "a+b", "grüße", "100%", "a&b=c", "what?", "(1)#~", "日本/語"]
NOISE = {"user-agent": "app/1.0", "accept": "*/*", "x-amz-user-agent": "sdk", "x-request-id": "1", "origin": "http://app.test"}
# The kind of the bucket, and what its key has.
EXISTING = [("plain", "object"), ("versioned", "object"), ("locked", "object")]
OTHERS = [("plain", None), ("versioned", "marker"), ("locked", None), ("locked", "retained"), ("missing", None)]


def sign(wire, fault, method, path, query, headers, body):
    """The query and the headers, with a signature that has this fault."""
    if fault in ("none", "garbled"):
        return query, headers | ({"authorization": "AWS4-HMAC-SHA256 wrong"} if fault == "garbled" else {})
    keys = "unknown" if fault == "key" else ACCESS_KEY, "wrong" if fault == "secret" else SECRET_KEY
    signer = sigv4.Signer(*keys, {"region": "auto", "no region": ""}.get(fault, sigv4.REGION), "ec2" if fault == "service" else "s3")
    moment = sigv4.now() + datetime.timedelta(hours={"late": -1, "expired link": -1, "early": 1, "early link": 1}.get(fault, 0))
    if fault.endswith("link"):
        return parse_qsl(signer.presign(method, path, wire.host, 10**7 if fault == "long link" else 600, query, moment)), headers
    digest = hashlib.sha256(b"other" if fault == "hash" else body).hexdigest()
    digest = {"unsigned body": sigv4.UNSIGNED, "no hash": ""}.get(fault, digest)
    return query, signer.sign(method, path, query, headers | {"host": wire.host}, digest, moment)


def send(server, one, names):
    def filled(text, encode=str):
        return re.sub("|".join(names), lambda found: encode(names[found[0]]), text)

    method, target = one.line.split(" ", 1)
    path, _, query = target.partition("?")
    path, body = sigv4.encode_path(filled(path)), filled(one.body, escape)
    query = [(name, filled(value)) for name, value in parse_qsl(query, keep_blank_values=True)]
    headers = ({"content-md5": md5(body)} if body else {}) | one.headers
    headers = {name: filled(value, quote) for name, value in headers.items() if value is not None}
    with Wire(server) as wire:
        if one.signature == "form":
            return wire.send(method, path, query, *signed_form(*json.loads(filled(one.body))))
        return wire.send(method, path, *sign(wire, one.signature, method, path, query, headers, body.encode()), body.encode())


def prepare(server, one, state, number, name):
    """Each request has its own key, and its own bucket if it may change that. So one difference causes no others."""
    kind, holds = state
    changes_bucket = re.match(r"(PUT|DELETE) /BUCKET(?!/)", one.line)
    names = {"BUCKET": f"{kind}-{number}" if changes_bucket else kind, "KEY": f"{number}-{name}", "VERSION": "null"}

    def must(*arguments, **headers):
        answer = send(server, request(*arguments, **headers), names)
        assert answer.status < 300, answer
        names["VERSION"] = answer.headers.get("x-amz-version-id", names["VERSION"])
        return answer

    if kind != "missing" and names["BUCKET"] not in server.buckets:
        server.buckets.add(names["BUCKET"])
        must("PUT /BUCKET", amz_bucket_object_lock_enabled="true" if kind == "locked" else None)
        if kind == "versioned":
            must("PUT /BUCKET?versioning", element("VersioningConfiguration", ENABLED))
    if holds:
        must("PUT /BUCKET/KEY", CONTENT)
    if holds == "marker":
        must("DELETE /BUCKET/KEY")
    if holds == "retained":
        must("PUT /BUCKET/KEY?retention", retention(2099))
    if "UPLOAD" in one.line:
        names["UPLOAD"] = re.search(b"<UploadId>(.+?)<", must("POST /BUCKET/KEY?uploads").body)[1].decode()
        for part in (1, 2):
            must(f"PUT /BUCKET/KEY?uploadId=UPLOAD&partNumber={part}", CONTENT)
    return names


def exchanges(*servers):
    """The kind of each request, the request, its state, and the answers."""
    chance = random.Random(SEED)
    cases = [
        (kind, one, state)
        for table, states in ((ORDINARY, EXISTING + OTHERS), (SLOPPY, EXISTING))
        for kind, requests in table.items()
        for one, state in itertools.product(requests, states)
    ]
    chance.shuffle(cases)
    for number, (kind, one, state) in enumerate(cases):
        name = chance.choice(NAMES)
        noise = dict(chance.sample(sorted(NOISE.items()), chance.randrange(3))) if one.signature == "right" else {}
        noisy = one._replace(headers=noise | one.headers)
        yield kind, one, state, [send(server, noisy, prepare(server, one, state, number, name)) for server in servers]


def outcome(answer):
    return f"{answer.status} {answer.code}" if answer.status >= 400 and answer.body.startswith(b"<") else str(answer.status)


def listed():
    """Each kind of request in the table, with an answer of MinIO and the answer of Buckets in its place."""
    rows = [line.strip("| ").split(" | ") for line in DIFFERENCES.read_text().splitlines() if line.startswith("| ")][1:]
    return {(kind.split(":")[0], *pair.replace("`", "").split(" → ")) for kind, pairs in rows for pair in pairs.split(", ")}


@pytest.fixture
def servers(tmp_path):
    with run_minio(program("minio"), tmp_path, MINIO_BROWSER="off", **KMS) as minio, Server("data", **KMS) as node:
        node.access_key, node.secret_key = ACCESS_KEY, SECRET_KEY
        same = {"host": "127.0.0.1", "access_key": ACCESS_KEY, "secret_key": SECRET_KEY, "seconds_ahead": 0}
        yield [types.SimpleNamespace(port=port, buckets=set(), **same) for port in (int(minio.url.split(":")[2]), node.start().port)]


def test_the_table_lists_exactly_the_answers_that_differ(servers):
    found = collections.defaultdict(list)
    for kind, one, state, answers in exchanges(*servers):
        theirs, ours = map(outcome, answers)
        # MinIO fails on many documents that it cannot parse.
        if theirs != ours and (theirs != "500 InternalError" or answers[1].status >= 500):
            found["a missing bucket" if state[0] == "missing" else kind, theirs, ours].append(f"{state} {one}"[:300])
    unlisted = [f"{difference}: {found[difference][0]}" for difference in sorted(found.keys() - listed())]
    assert not unlisted, "\n".join([f"BUCKETS_E2E_SEED={SEED}", *unlisted])
    assert not listed() - found.keys(), "these no longer differ"
