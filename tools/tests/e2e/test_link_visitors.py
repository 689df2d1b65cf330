"""Links behind a proxy and at a public address. s3-frontend/tests/server/link_visits.rs tests what the pages show."""

import http.client
import io
import urllib.request
import zipfile

import pytest

import test_console
from bucketsd import free_port
from server_command import Server
from test_console import go, sign_in
from test_proxies import start_nginx

browser = test_console.browser


def test_the_zip_passes_nginx_with_http_1_0_and_a_broken_zip_fails(tmp_path):
    port = free_port()
    with Server("data", MINIO_SERVER_URL=f"http://127.0.0.1:{port}/") as node:
        s3 = node.start().client()
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="party/small/1.txt", Body=b"picture")
        s3.put_object(Bucket="photos", Key="party/film", Body=bytes(48 << 20))
        url = node.beside("link", "create", "photos/party/").strip()
        assert url.startswith(f"http://127.0.0.1:{port}/_share/") and "MINIO_SERVER_URL" not in node.log()
        # Without temporary files, nginx reads only as fast as the visitor does.
        proxy = f"proxy_pass {node.endpoint}; proxy_http_version 1.0; proxy_max_temp_file_size 0;"
        with start_nginx(tmp_path, port, f"server {{ listen 127.0.0.1:{port}; location / {{ {proxy} }} }}"):
            with urllib.request.urlopen(url.removesuffix("/"), timeout=10) as page:
                assert page.url == url and b"./small/" in page.read()
            with urllib.request.urlopen(f"{url}small?zip", timeout=10) as whole:
                assert zipfile.ZipFile(io.BytesIO(whole.read())).read("small/1.txt") == b"picture"
            with urllib.request.urlopen(f"{url}?zip", timeout=10) as broken:
                assert broken.read(2) == b"PK"
                node.kill()
                with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
                    broken.read()


def test_the_console_shows_a_link_with_the_public_address_and_the_path_prefix(browser):
    variables = {"BUCKETS_PUBLIC_URL": "https://files.test", "MINIO_SERVER_URL": "https://ignored.test", "BUCKETS_PATH_PREFIX": "/s3"}
    with Server("data", **variables) as node, browser.new_context() as context:
        node.start().client().create_bucket(Bucket="photos")
        node.client().put_object(Bucket="photos", Key="a", Body=b"")
        page = context.new_page()
        sign_in(page, node.access_key, node.secret_key, f"{node.endpoint}/s3")
        go(page, "Buckets")
        page.get_by_role("link", name="photos").click()
        page.get_by_role("button", name="Link to folder").click()
        page.get_by_role("button", name="Create link").click()
        url = page.get_by_role("textbox", name="Link", exact=True).input_value()
        assert url.startswith("https://files.test/s3/_share/") and url in node.beside("link", "list")
