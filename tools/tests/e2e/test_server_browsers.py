"""What browsers and proxies get from `bucketsd server`."""

import os
import pathlib

import httpx
import pytest
from playwright.sync_api import expect, sync_playwright

from bucketsd import ACCESS_KEY, SECRET_KEY, TARGET, free_port, wait_until
from other_stores import run_minio
from programs import Service, launch_browser, program, running
from server_command import Server
from test_deploy import NGINX
from test_sign_in import Provider
from wire import Wire

ORIGINS = "https://*.shop.test:*,http://app?.test,http://localhost:3000"
ALLOWED = ["https://a.b.shop.test:8443", "http://app1.test", "http://localhost:3000"]
OTHERS = ["https://shop.test:1", "https://a.shop.test.other.test:1", "http://app12.test", "http://localhost:30001", "null"]
BROWSER = {"User-Agent": "Mozilla/5.0", "Accept": "text/html"}
web = httpx.Client(timeout=60, trust_env=False, headers={"Connection": "close"})


def preflight(url, origin):
    question = {"Origin": origin, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
    answer = web.options(url, headers=question)
    return {name: value for name, value in answer.headers.items() if answer.is_success and name.startswith("access-control-allow")}


def check_origins(endpoint):
    for path in ("/", "/missing/key", "/minio/health/live"):
        for origin in ALLOWED:
            expected = {"origin": origin, "credentials": "true", "methods": "PUT", "headers": "content-type"}
            assert preflight(endpoint + path, origin) == {f"access-control-allow-{name}": value for name, value in expected.items()}
            headers = web.get(endpoint + path, headers={"Origin": origin}).headers
            assert headers["access-control-allow-origin"] == origin and "etag" in headers["access-control-expose-headers"].lower()
        for origin in OTHERS:
            assert not preflight(endpoint + path, origin)
            assert "access-control-allow-origin" not in web.get(endpoint + path, headers={"Origin": origin}).headers
        assert "Origin" in web.get(endpoint + path).headers["vary"]


@pytest.mark.long
def test_minio_allows_the_same_origins_and_a_migration_adds_none(tmp_path):
    with run_minio(program("minio"), tmp_path, MINIO_API_CORS_ALLOW_ORIGIN=ORIGINS) as minio, Server("data") as node:
        check_origins(minio.url)
        node.variables = {"MINIO_API_CORS_ALLOW_ORIGIN": ORIGINS}
        node.start().client(ACCESS_KEY, SECRET_KEY, endpoint=minio.url).create_bucket(Bucket="photos")
        (keys := tmp_path / "minio.toml").write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
        keys.chmod(0o600)
        node.beside("migrate", minio.url, "--source-credentials", keys)
        node.client().head_bucket(Bucket="photos")
        assert preflight(f"{node.endpoint}/photos/key", ALLOWED[0]) and not preflight(f"{node.endpoint}/photos/key", OTHERS[0])


def test_listed_origins_and_a_console_below_a_path():
    with Server("data", MINIO_API_CORS_ALLOW_ORIGIN=ORIGINS, MINIO_BROWSER_REDIRECT_URL="https://proxy.test/minio/ui") as node:
        node.arguments = ["--console-address", console := f"127.0.0.1:{free_port()}"]
        check_origins(node.start().endpoint)
        assert web.get(node.endpoint, headers=BROWSER).headers["location"] == "https://proxy.test/minio/ui/"
        for kept in ("", "/minio/ui"):
            assert web.get(f"http://{console}{kept}/", headers=BROWSER).headers["location"] == "/minio/ui/buckets/console/"
            assert web.get(f"http://{console}{kept}/buckets/console/sign-in").json() == {"openid": [], "ldap": False}
        # The proxy gives objects the console's origin.
        s3 = node.client()
        s3.create_bucket(Bucket="pages")
        s3.put_object(Bucket="pages", Key="page", ContentType="text/html")
        assert "sandbox" in s3.get_object(Bucket="pages", Key="page")["ResponseMetadata"]["HTTPHeaders"]["content-security-policy"]


def test_snapshots_and_forks_follow_the_rules_of_their_bucket():
    with Server("data", MINIO_DEFAULT_BUCKETS="intranet:download", MINIO_DOMAIN="s3.test") as node:
        s3 = node.start().client()
        s3.put_object(Bucket="intranet", Key="plan")
        own, other = "https://app.test", "https://other.test"
        rule = {"AllowedOrigins": [own], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["*"]}
        s3.put_bucket_cors(Bucket="intranet", CORSConfiguration={"CORSRules": [rule]})
        node.beside("snapshot", "create", "intranet", "daily")
        node.beside("bucket", "fork", "intranet", "fork")
        for name in ("intranet", "intranet--snapshot-daily", "intranet--snapshot-missing", "fork"):
            url = f"{node.endpoint}/{name}/plan"
            assert preflight(url, own) and not preflight(url, other)
            for target, headers in ((url, {}), (url, {"Authorization": "wrong"}), (f"{node.endpoint}/plan", {"Host": f"{name}.s3.test"})):
                for origin, expected in ((own, [own]), (other, [])):
                    answer = web.get(target, headers={"Origin": origin, **headers})
                    assert answer.headers.get_list("access-control-allow-origin") == expected, (name, headers)


def test_the_defaults_and_a_bucket_with_its_own_rules():
    with Server("data") as node:
        node.arguments = ["--console-address", console := f"127.0.0.1:{free_port()}"]
        s3 = node.start().client()
        assert web.get(node.endpoint, headers=BROWSER).headers["location"] == f"http://{console}/"
        assert web.get(node.endpoint).status_code == 403
        for path in ("/", "/login", "/browser/photos"):
            assert web.get(f"http://{console}{path}").headers["location"] == "/buckets/console/"
        assert "access-control-allow-origin" not in web.get(f"{node.endpoint}/metrics", headers={"Origin": "http://any.test"}).headers

        s3.create_bucket(Bucket="photos")
        form = s3.generate_presigned_post("photos", "key")
        proxied = {"Origin": "http://any.test", "X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.1"}
        headers = web.post(form["url"], data=form["fields"], files={"file": b"x"}, headers=proxied).headers
        assert headers["access-control-allow-origin"] == "http://any.test" and headers["location"].startswith("https://")
        assert "trusted_proxies" in node.log()

        rule = {"AllowedOrigins": ["http://own.test"], "AllowedMethods": ["PUT"], "AllowedHeaders": ["*"]}
        s3.put_bucket_cors(Bucket="photos", CORSConfiguration={"CORSRules": [rule]})
        assert preflight(f"{node.endpoint}/photos/key", "http://own.test")["access-control-allow-origin"] == "http://own.test"
        assert not preflight(f"{node.endpoint}/photos/key", "http://any.test")
        assert "access-control-allow-origin" not in web.get(f"{node.endpoint}/photos/key", headers=proxied).headers


@pytest.mark.long
def test_a_browser_signs_in_with_openid_through_a_proxy():
    console, openid = f"127.0.0.1:{free_port()}", free_port()

    class Proxy(Service):
        def do_GET(self):
            url = f"http://{console}{self.path[3:]}" if self.path.startswith("/ui/") else node.endpoint + self.path
            body = self.rfile.read(int(self.headers["content-length"] or 0))
            with web.stream(self.command, url, headers=self.headers.items(), content=body) as answer:
                self.send_response_only(answer.status_code)
                for name, value in answer.headers.items():
                    if name not in ("connection", "transfer-encoding"):
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.writelines(answer.iter_raw())

        do_POST = do_HEAD = do_GET

    with Proxy.run() as proxy, running(["node", TARGET / "openid/provider.mjs", openid], openid), Server("data") as node:
        Provider(openid).set_claims("anna")
        settings = {"CLIENT_ID": "buckets", "CLIENT_SECRET": "any", "ROLE_POLICY": "readwrite"}
        settings["CONFIG_URL"] = f"http://127.0.0.1:{openid}/.well-known/openid-configuration"
        node.variables = {f"MINIO_IDENTITY_OPENID_{key}": value for key, value in settings.items()}
        node.variables |= {"MINIO_BROWSER_REDIRECT_URL": f"{proxy}/ui/", "MINIO_CONSOLE_ADDRESS": console, "MINIO_REGION": "home-1"}
        node.start().store_encrypted()
        with sync_playwright() as playwright, launch_browser(playwright) as browser:
            page = browser.new_page()
            page.goto(proxy)
            page.get_by_role("button", name="Sign in with your organisation").click()
            page.get_by_placeholder("Enter any login").fill("anna")
            page.get_by_placeholder("and password").fill("any")
            page.get_by_role("button", name="Sign-in").click()
            page.get_by_role("button", name="Continue").click()
            page.get_by_role("link", name="kept").click()
            expect(page.get_by_role("link", name="object", exact=True)).to_be_visible(timeout=30_000)
            assert page.url.startswith(f"{proxy}/ui/")


def test_a_signature_for_the_public_host_counts_behind_a_proxy():
    with Server("data", MINIO_BROWSER_REDIRECT_URL="https://Console.test:443", MINIO_DOMAIN="s3.test") as node:
        node.start().client().create_bucket(Bucket="photos")
        for signed, sent, expected in [
            ("console.test", "upstream:9000", 200),
            ("upstream:9000", "upstream:9000", 200),
            ("other.test", "upstream:9000", 403),
            ("console.test", "photos.s3.test", 403),
        ]:
            with Wire(node) as wire:
                headers = wire.signer.sign("GET", "/", [], {"host": signed}) | {"host": sent}
                assert wire.send("GET", "/", headers=headers).status == expected, (signed, sent)
        for host, is_console in (("console.test", True), ("console.test.other.test", False)):
            answer = web.get(f"{node.endpoint}/buckets/console/openid", params={"redirect_uri": f"https://{host}/buckets/console/"})
            assert ("not the address of this console" not in answer.text) == is_console


@pytest.mark.long
@pytest.mark.parametrize("directive", ["", "proxy_set_header Host $host;"])
def test_the_console_works_behind_nginx_without_its_host(tmp_path, directive):
    port, console = free_port(), f"127.0.0.1:{free_port()}"
    public = f"http://127.0.0.1:{port}"
    site = f"server {{ listen 127.0.0.1:{port}; {directive} location / {{ proxy_pass http://{console}; }} }}"
    (tmp_path / "buckets.conf").write_text(site)
    # Its workers may not write temporary files here.
    (tmp_path / "nginx.conf").write_text(NGINX.format(tmp_path).replace("access_log off;", "access_log off; proxy_max_temp_file_size 0;"))
    (note := tmp_path / "my note.txt").write_text("through the proxy")
    libraries = {"LD_LIBRARY_PATH": os.pathsep.join(map(str, (TARGET / "nginx").glob("usr/lib/*-linux-gnu")))}
    nginx = running([program("nginx"), "-p", tmp_path, "-c", tmp_path / "nginx.conf"], port, env=libraries)
    with nginx, Server("data", MINIO_BROWSER_REDIRECT_URL=public, MINIO_CONSOLE_ADDRESS=console) as node:
        node.start().client().create_bucket(Bucket="notes")
        with sync_playwright() as playwright, launch_browser(playwright) as browser:
            page = browser.new_page()
            page.set_default_timeout(90_000)
            page.goto(public)
            page.get_by_label("Access key").fill(node.access_key)
            page.get_by_role("textbox", name="Secret key").fill(node.secret_key)
            page.get_by_role("button", name="Sign in").click()
            page.get_by_role("navigation").get_by_role("link", name="Buckets").click()
            page.get_by_role("link", name="notes").click()
            page.get_by_label("Files", exact=True).set_input_files(note)
            page.get_by_role("link", name=note.name).click()
            with page.expect_download() as saved:
                page.get_by_role("dialog", name=note.name).get_by_text("Download", exact=True).click()
            assert pathlib.Path(saved.value.path()).read_text() == "through the proxy"


def test_an_origin_that_was_copied_from_a_browser_is_allowed_and_a_useless_one_is_named():
    with Server("data", MINIO_API_CORS_ALLOW_ORIGIN="https://App.test:443/,shop.test,https://wiki.test/start") as node:
        s3 = node.start().client()
        assert preflight(node.endpoint, "https://app.test") and not preflight(node.endpoint, "https://wiki.test")
        named = [line for line in node.log().splitlines() if "MINIO_API_CORS_ALLOW_ORIGIN" in line]
        assert len(named) == 2 and "shop.test" in named[0] and "wiki.test/start" in named[1]
        s3.create_bucket(Bucket="photos")
        rule = {"AllowedOrigins": ["https://own.test/"], "AllowedMethods": ["PUT"], "AllowedHeaders": ["*"]}
        s3.put_bucket_cors(Bucket="photos", CORSConfiguration={"CORSRules": [rule]})
        assert preflight(f"{node.endpoint}/photos/key", "https://own.test")


def test_a_node_without_a_port_for_websites_says_so():
    with Server("data", MINIO_DEFAULT_BUCKETS="blog") as node:
        node.start().client().put_bucket_website(Bucket="blog", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        wait_until(lambda: "no port for websites" in node.log(), tell=node.log_tail)
