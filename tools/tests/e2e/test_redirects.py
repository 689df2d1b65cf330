"""Large downloads are redirected to the node that has their data. The new URL allows nothing that the old one does not."""

import datetime
import http.client
import json
import ssl
import subprocess
from urllib.parse import parse_qsl, urlsplit

import pytest
from botocore.exceptions import ClientError

import sigv4
from bodies import MIB, assert_same, body
from bucketsd import DOMAIN, clean_environment, free_port, run, wait_until
from certificates import Authority
from deployment import Deployment
from programs import program
from wire import Answer, Wire

BUCKET = "redirects"
KEY = "a b+ü/large"
DATA = body(MIB + 1, "redirects")
MARK = "x-buckets-redirected"


@pytest.fixture(scope="module")
def deployment():
    """With 1+2, one node has all data of an object. The gateway redirects all kinds of requests, and the nodes only the default one."""
    with Deployment(nodes=3, disks=1, ec="1+2", partitions=3) as deployment, deployment.gateway() as gateway:
        urls = "".join(f'"{node.name}" = "{node.endpoint}"\n' for node in deployment.nodes)
        settings = f'domains = ["{DOMAIN}"]\nsse_c_over_http = true\n[redirects.urls]\n{urls}'
        settings += '[redirects]\nallow_http = true\nbytes_min = "1MiB"\n'
        for node in deployment.nodes:
            node.configure(settings)
        deployment.format().start()
        deployment.authority = Authority(deployment.directory)
        certificate, key = deployment.authority.issue("gateway")
        gateway.https_port, gateway.website_port = free_port(), free_port()
        gateway.arguments += ["--https-listen", f"127.0.0.1:{gateway.https_port}"]
        gateway.arguments += ["--https-certificate", certificate, "--https-key", key]
        settings += f'requests = ["presigned", "anonymous", "signed"]\n[websites]\nlisten = "127.0.0.1:{gateway.website_port}"\n'
        deployment.front = gateway.configure(settings).start(60)
        deployment.wait_whole()
        s3 = deployment.nodes[0].client()
        s3.create_bucket(Bucket=BUCKET)
        for name in (KEY, "public", "a/../b"):
            s3.put_object(Bucket=BUCKET, Key=name, Body=DATA)
        allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/public"}
        s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [allow]}))
        s3.put_bucket_website(Bucket=BUCKET, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        deployment.wait_whole()
        wait_until(lambda: all(get(presigned(gateway, name)).status == 307 for name in (KEY, "public")))
        yield deployment


def get(url, headers=None, method="GET", port=None, context=None):
    """Does not follow redirects. `port`: where to connect, if not to that of the URL."""
    parts = urlsplit(url)
    address = ("127.0.0.1", port or parts.port)
    connection = http.client.HTTPSConnection(*address, context=context) if context else http.client.HTTPConnection(*address)
    try:
        connection.request(method, f"{parts.path}?{parts.query}".rstrip("?"), headers={"host": parts.netloc, **(headers or {})})
        response = connection.getresponse()
        return Answer(response.status, response.headers, response.read())
    finally:
        connection.close()


def presigned(node, key=KEY, version="s3v4", expires=600, method="get_object", keys=(), **parameters):
    client = node.client(*keys[:2], session_token=keys[2] if keys else None, signature_version=version)
    return client.generate_presigned_url(method, {"Bucket": BUCKET, "Key": key, **parameters}, expires)


def location(answer):
    assert (answer.status, answer.code) == (307, "TemporaryRedirect"), answer
    return answer.headers["location"]


def holder(deployment):
    url = location(get(presigned(deployment.front)))
    return next(node for node in deployment.nodes if url.startswith(node.endpoint + "/"))


@pytest.mark.parametrize("version", ["s3v4", "s3"])
def test_a_presigned_url_leads_to_the_node_that_has_the_data(deployment, version):
    near = holder(deployment)
    for node in [deployment.front, *deployment.nodes]:
        before = node.metric("s3_redirects_total")
        answer = get(presigned(node, version=version, ResponseContentType="a/b; c"))
        if node is not near:
            assert location(answer).startswith(near.endpoint + "/")
            answer = get(location(answer))
        assert (answer.status, answer.headers["content-type"]) == (200, "a/b; c"), answer
        assert_same(answer.body, DATA)
        assert node.metric("s3_redirects_total") - before == (node is not near)


def test_a_bucket_in_the_host_moves_to_the_path(deployment):
    front = deployment.front
    for version in ("s3v4", "s3"):
        client = front.client(endpoint=f"http://{DOMAIN}:{front.port}", signature_version=version, s3={"addressing_style": "virtual"})
        url = client.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": KEY})
        assert url.startswith(f"http://{BUCKET}.{DOMAIN}")
        assert_same(get(location(get(url))).body, DATA)
    # Other clients may take only the host from a redirect, and would lose the bucket.
    assert get(f"http://{BUCKET}.{DOMAIN}:{front.port}/public").status == 200
    with Wire(front) as wire:
        assert wire.request("GET", f"/{KEY}", headers={"host": f"{BUCKET}.{DOMAIN}"}).status == 200
    assert_same(get(location(get(f"{front.endpoint}/{BUCKET}/public"))).body, DATA)


def test_the_new_url_allows_no_more_than_the_old_one(deployment):
    front = deployment.front
    host, path = f"{front.host}:{front.port}", sigv4.encode_path(f"/{BUCKET}/{KEY}")
    earlier = sigv4.now() - datetime.timedelta(seconds=100)
    query = sigv4.Signer(front.access_key, front.secret_key).presign("GET", path, host, 600, moment=earlier)
    new = location(get(f"{front.endpoint}{path}?{query}"))
    old_parameters, parameters = dict(parse_qsl(query)), dict(parse_qsl(urlsplit(new).query))
    signature = parameters.pop("X-Amz-Signature")
    assert signature != old_parameters.pop("X-Amz-Signature")
    assert parameters == {**old_parameters, MARK: "1"}
    assert get(new).status == 200
    for changed in (new.replace("Expires=600", "Expires=601"), new.replace("large", "other"), new.replace(f"{MARK}=1", "acl")):
        assert get(changed).code == "SignatureDoesNotMatch"
    assert get(new, method="DELETE").code == "SignatureDoesNotMatch"
    # At a node that lacks the data, it is not redirected again.
    assert get(new, port=front.port).status == 200
    assert not any(signature in node.log() for node in [front, *deployment.nodes])
    # What is refused learns nothing about the nodes.
    for refused in (f"{front.endpoint}{path}", f"{front.endpoint}{path}?{query.replace('Expires=600', 'Expires=601')}"):
        assert get(refused).status == 403


def test_a_url_of_a_session_stays_one_of_that_session(deployment):
    import boto3

    front = deployment.front
    keys = {"aws_access_key_id": front.access_key, "aws_secret_access_key": front.secret_key}
    sts = boto3.client("sts", endpoint_url=front.endpoint, region_name="us-east-1", **keys)
    session = sts.get_session_token()["Credentials"]
    new = location(get(presigned(front, keys=[session[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")])))
    assert dict(parse_qsl(urlsplit(new).query))["X-Amz-Security-Token"] == session["SessionToken"]
    assert_same(get(new).body, DATA)


def test_some_requests_are_never_redirected(deployment):
    front = deployment.front
    url, before = presigned(front), front.metric("s3_redirects_total")
    head = get(presigned(front, method="head_object"), method="HEAD")
    assert head.status == 200
    for headers, status in [
        ({"range": f"bytes=0-{MIB - 2}"}, 206),
        ({"if-none-match": head.headers["etag"]}, 304),
        ({"if-match": '"other"'}, 412),
        ({"origin": "http://example.com"}, 200),
        ({"user-agent": "Mozilla/5.0", "sec-fetch-dest": "video"}, 200),
        ({"x-forwarded-proto": "https"}, 200),
    ]:
        assert get(url, headers).status == status, headers
    context = ssl.create_default_context(cafile=deployment.authority.pem)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    assert get(url, port=front.https_port, context=context).status == 200
    assert get(presigned(front, Range="bytes=1-"), {"range": "bytes=1-"}).status == 206
    assert get(presigned(front, "a/../b")).status == 200
    for version in ("s3v4", "s3"):
        assert get(presigned(front, version=version, expires=9)).status == 200
    assert get(f"http://{BUCKET}:{front.website_port}/public").status == 200
    s3, secret = front.client(), {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    s3.put_object(Bucket=BUCKET, Key="secret", Body=DATA, **secret)
    assert_same(s3.get_object(Bucket=BUCKET, Key="secret", **secret)["Body"].read(), DATA)
    assert front.metric("s3_redirects_total") == before
    # A link that a browser opens is redirected, and so is a large range.
    assert get(url, {"user-agent": "Mozilla/5.0", "sec-fetch-dest": "document"}).status == 307
    assert_same(get(location(get(url, {"range": "bytes=1-"})), {"range": "bytes=1-"}).body, DATA[1:])


def test_other_kinds_of_requests_are_only_redirected_on_demand(deployment):
    for node in deployment.nodes:
        assert get(f"{node.endpoint}/{BUCKET}/public").status == 200
        with Wire(node) as wire:
            assert wire.request("GET", f"/{BUCKET}/{KEY}", headers={"host": DOMAIN}).status == 200
    with Wire(deployment.front) as wire:
        new = location(wire.get(BUCKET, KEY))
    assert urlsplit(new).query == f"{MARK}=1"
    assert get(new).status == 403


def test_clients_follow_as_documented(deployment, tmp_path):
    front, file = deployment.front, tmp_path / "file"
    host = f"{front.host}:{front.port}"
    s3cmd = [program("s3cmd"), "--no-ssl", f"--host={host}", f"--host-bucket={host}", "--region=us-east-1"]
    s3cmd += [f"--access_key={front.access_key}", f"--secret_key={front.secret_key}"]
    for command in (["curl", "-sSfL", presigned(front), "-o"], [*s3cmd, "get", "--force", f"s3://{BUCKET}/{KEY}"]):
        before = front.metric("s3_redirects_total")
        file.unlink(missing_ok=True)
        subprocess.run([*command, file], check=True, env={**clean_environment(), "HOME": str(tmp_path)}, timeout=60)
        assert_same(file.read_bytes(), DATA)
        assert front.metric("s3_redirects_total") == before + 1
    with pytest.raises(ClientError, match="TemporaryRedirect"):
        front.client().get_object(Bucket=BUCKET, Key=KEY)


def test_nobody_is_sent_to_a_node_that_is_drained_or_down(deployment):
    near, url = holder(deployment), presigned(deployment.front)
    deployment.wait_whole()
    near.control("node", "drain", near.name, check=True)
    wait_until(lambda: get(url).status == 200)
    near.control("node", "undrain", near.name, check=True)
    wait_until(lambda: get(url).status == 307)
    near.kill()
    wait_until(lambda: get(url).status == 200)
    assert_same(get(url).body, DATA)
    near.start(60)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("", "with `url` or `urls`"),
        ('url = "http://127.0.0.1:9000"', "must contain {host}"),
        ('url = "http://{host}"', "allow_http"),
        ('url = "http://{host}/path"', "a URL without a path"),
        ('url = "http://{host}"\nbytes_min = "4KiB"', "at least 1MiB"),
        ('url = "http://{host}"\nrequests = ["all"]', "presigned"),
    ],
)
def test_wrong_settings_are_refused(tmp_path, settings, message):
    file = tmp_path / "node.toml"
    file.write_text(f'disks = ["{tmp_path}/disk"]\n[redirects]\n{settings}\n')
    done = run("bucketsd", "--config", file)
    assert done.returncode != 0 and message in done.stderr, done.stderr
