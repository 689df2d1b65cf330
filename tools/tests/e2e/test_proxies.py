"""nginx, Caddy and Traefik work with the settings in docs/reference/proxies.md, and errors point to a proxy that has other settings."""

import contextlib
import gzip
import http.client
import os
import pathlib
import re
import ssl
import subprocess
import time
import urllib.request

import boto3
import pytest
from botocore.config import Config
from playwright.sync_api import sync_playwright

import sigv4
from bodies import MIB, assert_same, body
from bucketsd import REPOSITORY, TARGET, Bucketsd, clean_environment, free_port, run, wait_until
from programs import launch_browser, program, running
from test_deploy import NGINX
from wire import Wire

pytestmark = pytest.mark.long

PAGE = (REPOSITORY / "docs/reference/proxies.md").read_text()
(BELOW_A_PATH,) = re.findall(r"^## Serve below a path\n.*?(?=^## )", PAGE, re.MULTILINE | re.DOTALL)
(WITHOUT_ADMIN,) = re.findall(r"^## Keep the admin API off the proxy\n.*?(?=^## )", PAGE, re.MULTILINE | re.DOTALL)
AT_THE_ROOT = PAGE.partition("\n## Redirect large downloads\n")[0].replace(BELOW_A_PATH, "").replace(WITHOUT_ADMIN, "")
KEYS = ["a//b", "/a", "a/", "a/../b", "a/./b", "../a", "a%2Fb", "a+b", "a b", "100%", "a?b#c;d\\e", "grüße/日本", "k" * 1024]


def blocks(language, text=AT_THE_ROOT):
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def start_nginx(folder, port, site):
    (folder / "buckets.conf").write_text(site)
    # One process runs as the user of the test, and so may read and write in the folder.
    (folder / "nginx.conf").write_text("master_process off;" + NGINX.format(folder))
    libraries = {"LD_LIBRARY_PATH": os.pathsep.join(map(str, (TARGET / "nginx").glob("usr/lib/*-linux-gnu")))}
    return running([program("nginx"), "-p", folder, "-c", folder / "nginx.conf"], port, env=libraries)


def start_proxy(name, folder, port, node, changes=()):
    """Starts a proxy with the settings of the page. Only addresses, files and `changes` differ. It contacts nobody but the node."""

    def here(text):
        for old, new in changes:
            assert old in text
            text = text.replace(old, new)
        text = text.replace("/etc/ssl/s3.example.com", str(folder / "tls")).replace("/etc/traefik", str(folder))
        return text.replace("127.0.0.1:9000", f"127.0.0.1:{node.port}").replace("s3.example.com", "localhost")

    if name == "nginx":
        return start_nginx(folder, port, here(*blocks("nginx")).replace("listen 443", f"listen 127.0.0.1:{port}"))
    if name == "caddy":
        site = here(*blocks("caddyfile")).replace("localhost {", f"localhost:{port} {{")
        (folder / "Caddyfile").write_text("{\nadmin off\nauto_https off\ndefault_bind 127.0.0.1\n}\n" + site)
        return running([program("caddy"), "run", "--config", folder / "Caddyfile"], port, env={"HOME": str(folder)})
    static, dynamic = map(here, blocks("yaml"))
    offline = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
    (folder / "traefik.yml").write_text(static.replace(":443", f"127.0.0.1:{port}") + offline)
    (folder / "buckets.yml").write_text(dynamic)
    return running([program("traefik"), "--configFile", folder / "traefik.yml"], port, env={"HOME": str(folder)})


class Proxy:
    """A node behind a proxy."""

    def __init__(self, name, node, port, certificate, prefix):
        self.name = name
        self.node = node
        self.host = f"localhost:{port}"
        self.prefix = prefix
        self.url = f"https://{self.host}{prefix}"
        self.certificate = str(certificate)

    def client(self, service="s3", **config):
        keys = {"aws_access_key_id": self.node.access_key, "aws_secret_access_key": self.node.secret_key}
        config = Config(retries={"total_max_attempts": 1}, proxies={}, **config)
        return boto3.client(service, "us-east-1", endpoint_url=self.url, verify=self.certificate, config=config, **keys)

    def connect(self):
        return http.client.HTTPSConnection(self.host, timeout=60, context=ssl.create_default_context(cafile=self.certificate))

    def wire(self, **keys):
        wire = Wire(self.node, **keys)
        wire.host = self.host
        wire.connection = self.connect()
        return wire

    def is_ready(self):
        with contextlib.suppress(OSError), self.wire() as wire:
            return wire.send("GET", self.prefix.rstrip("/") + "/ready").status == 200


@pytest.fixture(scope="module")
def node():
    (settings,) = blocks("toml")
    with Bucketsd().format() as node:
        node.metrics_port = free_port()
        node.configure(f'{settings}metrics_listen = "127.0.0.1:{node.metrics_port}"\n')
        node.start().client().create_bucket(Bucket="files")
        yield node


@contextlib.contextmanager
def proxy_before(node, name, folder, changes=(), prefix=""):
    port = free_port()
    certificate = "req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.pem -subj /CN=localhost -addext subjectAltName=DNS:localhost"
    command = ["openssl", *certificate.split(), "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    with start_proxy(name, folder, port, node, changes):
        proxy = Proxy(name, node, port, folder / "tls.pem", prefix)
        wait_until(proxy.is_ready)
        yield proxy


@pytest.fixture(scope="module", params=["nginx", "caddy", "traefik"])
def proxy(request, node, tmp_path_factory):
    with proxy_before(node, request.param, tmp_path_factory.mktemp(request.param)) as proxy:
        yield proxy


def stored(node, key):
    return node.client().get_object(Bucket="files", Key=key)["Body"].read()


def test_unusual_keys_arrive_unchanged(proxy):
    s3 = proxy.client()
    for key in KEYS:
        content = f"{proxy.name} {key}".encode()
        s3.put_object(Bucket="files", Key=key, Body=content)
        assert stored(proxy.node, key) == content
        assert s3.get_object(Bucket="files", Key=key)["Body"].read() == content
        assert key in [found["Key"] for found in s3.list_objects_v2(Bucket="files", Prefix=key)["Contents"]]
    with proxy.wire() as wire:
        # Some clients encode the slashes of a key.
        signed = wire.signer.sign("GET", "/files/a//b", [], {"host": wire.host}, sigv4.EMPTY_SHA256, sigv4.now())
        assert wire.send("GET", "/files/a%2F%2Fb", headers=signed).body == f"{proxy.name} a//b".encode()
        assert wire.put("files", "../../a", b"above").status == (400 if proxy.name == "nginx" else 200)


@pytest.mark.parametrize("version", ["s3v4", "s3"])
def test_presigned_urls_work(proxy, version):
    s3 = proxy.client(signature_version=version)
    for key in KEYS:
        content = f"{proxy.name} {version} {key}".encode()
        for operation, method, sent, expected in (("put_object", "PUT", content, b""), ("get_object", "GET", b"", content)):
            url = s3.generate_presigned_url(operation, {"Bucket": "files", "Key": key})
            with proxy.wire() as wire:
                answer = wire.send(method, url.removeprefix(proxy.url), body=sent)
            assert (answer.status, answer.body) == (200, expected), key
        assert stored(proxy.node, key) == content


def test_large_objects_pass_whole_and_in_parts(proxy, tmp_path):
    s3 = proxy.client()
    content = body(64 * MIB, proxy.name)
    (file := tmp_path / "large").write_bytes(content)
    s3.put_object(Bucket="files", Key="whole", Body=content)
    s3.upload_file(str(file), "files", "parts")
    for key in ("whole", "parts"):
        assert_same(s3.get_object(Bucket="files", Key=key)["Body"].read(), content)
        s3.delete_object(Bucket="files", Key=key)


def test_metadata_and_compressed_objects_pass(proxy):
    s3 = proxy.client()
    packed = gzip.compress(b"text" * 1000)
    metadata = {"with_underscore": "1", "with.dot": "2", "long": "x" * 1900}
    s3.put_object(Bucket="files", Key="packed", Body=packed, ContentEncoding="gzip", Metadata=metadata)
    assert proxy.node.client().head_object(Bucket="files", Key="packed")["Metadata"] == metadata
    shown = metadata if proxy.name == "nginx" else {name.capitalize(): value for name, value in metadata.items()}
    assert s3.head_object(Bucket="files", Key="packed")["Metadata"] == shown
    with proxy.wire() as wire:
        # This request has no Accept-Encoding.
        assert wire.get("files", "packed").body == packed
        assert wire.request("GET", "/files/packed", headers={"accept-encoding": "gzip"}).body == packed


def begin_upload(proxy, key, size):
    """Sends the head of a PUT, and returns the connection."""
    url = proxy.client(signature_version="s3v4").generate_presigned_url("put_object", {"Bucket": "files", "Key": key})
    connection = proxy.connect()
    connection.putrequest("PUT", url.removeprefix(proxy.url))
    connection.putheader("Content-Length", size)
    connection.endheaders()
    return contextlib.closing(connection)


def test_an_upload_reaches_the_node_before_its_end(proxy):
    def requests_in_flight():
        with urllib.request.urlopen(f"http://127.0.0.1:{proxy.node.metrics_port}/metrics", timeout=10) as answer:
            return sum(map(float, re.findall(r"^s3_requests_in_flight\S* (\S+)$", answer.read().decode(), re.MULTILINE)))

    half = body(4 * MIB, proxy.name)
    wait_until(lambda: requests_in_flight() == 0)
    with begin_upload(proxy, "streamed", 2 * len(half)) as connection:
        connection.send(half)
        wait_until(lambda: requests_in_flight() == 1)
        connection.send(half)
        assert connection.getresponse().status == 200
    assert_same(stored(proxy.node, "streamed"), half * 2)


def test_an_upload_may_take_more_than_a_minute(proxy):
    piece = body(MIB // 4, proxy.name)
    with begin_upload(proxy, "slow", 65 * len(piece)) as connection:
        for _ in range(65):
            connection.send(piece)
            time.sleep(1)
        assert connection.getresponse().status == 200
    assert_same(stored(proxy.node, "slow"), piece * 65)


def test_events_arrive_while_their_response_goes_on(proxy):
    proxy.client().put_bucket_notification_configuration(Bucket="files", NotificationConfiguration={"EventBridgeConfiguration": {}})
    query = [("events", "s3:ObjectCreated:*"), ("ping", "1")]
    with proxy.wire() as wire:
        signed = wire.signer.sign("GET", "/files", query, {"host": wire.host}, sigv4.EMPTY_SHA256, sigv4.now())
        wire.connection.request("GET", "/files?" + sigv4.encode_query(query), headers=signed)
        events = wire.connection.getresponse()
        assert events.status == 200
        received = bytearray()

        def has_event():
            proxy.node.client().put_object(Bucket="files", Key="announced", Body=b"")
            received.extend(events.read1())
            return b"announced" in received

        wait_until(has_event)


def test_the_node_sees_https_and_hides_its_metrics(proxy):
    s3 = proxy.client()
    statement = '{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::files/secure","Condition":%s}'
    s3.put_bucket_policy(Bucket="files", Policy='{"Statement":[%s]}' % (statement % '{"Bool":{"aws:SecureTransport":"true"}}'))
    s3.put_object(Bucket="files", Key="secure", Body=b"secure")
    assert proxy.node.ask("/files/secure")[0] == 403
    with proxy.wire() as wire:
        assert wire.send("GET", "/files/secure").body == b"secure"
        assert wire.send("GET", "/metrics").status in (403, 404)


def test_the_console_and_its_links_work(proxy, tmp_path):
    content = body(20 * MIB, proxy.name)
    (file := tmp_path / f"{proxy.name} a+b.bin").write_bytes(content)
    proxy.node.client().create_bucket(Bucket=f"behind-{proxy.name}")
    with sync_playwright() as playwright, launch_browser(playwright) as browser:
        page = browser.new_page(ignore_https_errors=True)
        page.set_default_timeout(90_000)
        page.goto(proxy.url)
        page.get_by_label("Access key").fill(proxy.node.access_key)
        page.get_by_role("textbox", name="Secret key").fill(proxy.node.secret_key)
        page.get_by_role("button", name="Sign in").click()
        page.get_by_role("navigation").get_by_role("link", name="Buckets").click()
        page.get_by_role("link", name=f"behind-{proxy.name}").click()
        page.get_by_label("Files", exact=True).set_input_files(file)
        page.get_by_role("link", name=file.name).click()
        with page.expect_download() as saved:
            page.get_by_role("dialog", name=file.name).get_by_text("Download", exact=True).click()
        assert_same(pathlib.Path(saved.value.path()).read_bytes(), content)

        page.keyboard.press("Escape")
        page.get_by_role("button", name="Link to folder").click()
        page.get_by_role("button", name="Create link").click()
        link = page.get_by_role("textbox", name="Link", exact=True).input_value()
        assert link.startswith(f"https://{proxy.host}/_share/")
        visitor = browser.new_page(ignore_https_errors=True)
        visitor.goto(link)
        with visitor.expect_download() as saved:
            visitor.get_by_role("link", name=file.name).click()
        assert saved.value.url.startswith(link)
        assert_same(pathlib.Path(saved.value.path()).read_bytes(), content)


def list_buckets(node, *arguments, secret_key=None):
    keys = {"BUCKETS_ROOT_ACCESS_KEY": node.access_key, "BUCKETS_ROOT_SECRET_KEY": secret_key or node.secret_key}
    return run("bucketsctl", "bucket", "list", *arguments, environment=keys)


def test_a_wrong_secret_is_not_blamed_on_a_proxy_with_these_settings(proxy):
    flags = ["--endpoint", proxy.url, "--ca", proxy.certificate]
    assert "files" in list_buckets(proxy.node, *flags).stdout
    told = list_buckets(proxy.node, *flags, secret_key="a-wrong-secret").stderr
    assert f"saw the host '{proxy.host}'" in told and "check the secret key" in told, told
    assert "probably changed" not in told and "has changed" not in told, told


def test_clients_and_the_log_point_to_nginx_with_a_plain_proxy_pass(node, tmp_path):
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    (expected,) = [text.strip().replace(":9000", f":{node.port}") for text in blocks("text")]
    environment = clean_environment() | {
        "HOME": str(tmp_path),
        "AWS_ACCESS_KEY_ID": node.access_key,
        "AWS_SECRET_ACCESS_KEY": node.secret_key,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "MC_HOST_store": f"http://{node.access_key}:{node.secret_key}@127.0.0.1:{port}",
    }
    # HTTP/1.0 is the default before nginx 1.29.7.
    site = f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass {node.endpoint}; proxy_http_version 1.0; }} }}"
    with start_nginx(tmp_path, port, site):
        for command in ([program("aws"), "--endpoint-url", url, "s3", "ls"], [program("mc"), "ls", "store"]):
            done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
            assert done.returncode != 0 and expected in done.stderr, done
        told = list_buckets(node, "--endpoint", url).stderr
    assert f"This client sent the host '127.0.0.1:{port}', so a proxy has changed the Host header" in told, told
    assert re.search(rf'a signature was refused.* host="127.0.0.1:{node.port}" path="/" hint=".*HTTP/1.0', node.log()), node.log_tail()


def test_bucketsctl_recognizes_a_proxy_that_leaves_no_sign(node, tmp_path):
    port = free_port()
    site = f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass {node.endpoint}; proxy_http_version 1.1; }} }}"
    with start_nginx(tmp_path, port, site):
        told = list_buckets(node, "--endpoint", f"http://127.0.0.1:{port}").stderr
    assert "a proxy has changed the Host header" in told and "seems" not in told, told
