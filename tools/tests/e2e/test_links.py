"""Lasting links with `bucketsctl` and in a browser. s3-frontend/tests/server/links.rs tests their permissions."""

import io
import json
import urllib.error
import urllib.request
import wave
import zipfile

import pytest
from playwright.sync_api import expect

import test_console
from server_command import Server
from test_console import go, sign_in

browser = test_console.browser
page = test_console.page


def read(url):
    with urllib.request.urlopen(url, timeout=10) as answer:
        return answer.read()


def test_a_folder_is_linked_listed_and_revoked(server, s3, bucket):
    def link(*arguments):
        return server.control("link", *arguments, check=True).stdout

    for key in ("docs/a b.txt", "docs/sub/c.txt", "docs2/d.txt"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    url = link("create", f"s3://{bucket}/docs/", "--expires", "never").strip()
    assert read(url + "a%20b.txt") == b"docs/a b.txt"
    with zipfile.ZipFile(io.BytesIO(read(url + "?zip"))) as archive:
        assert sorted(archive.read(name) for name in archive.namelist() if name.endswith(".txt")) == [b"docs/a b.txt", b"docs/sub/c.txt"]
    [listed] = json.loads(link("list", bucket, "--json"))
    assert (listed["url"], listed["key"], listed["expiresUnixMs"]) == (url, "docs/", None)
    assert listed["name"] in link("revoke", url)
    with pytest.raises(urllib.error.HTTPError, match="404"):
        read(url)


def test_the_list_says_which_links_no_longer_serve_their_file(server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="scan", Body=b"menu")
    fixed, following = (server.control("link", "create", f"{bucket}/scan", *flags, check=True) for flags in ([], ["--follow"]))
    assert "other content" in fixed.stderr and "content" not in following.stderr
    assert read(fixed.stdout) == b"menu"
    s3.put_object(Bucket=bucket, Key="scan", Body=b"payslip")
    assert read(following.stdout) == b"payslip"
    with pytest.raises(urllib.error.HTTPError, match="404"):
        read(fixed.stdout)
    _, first, second = server.control("link", "list", bucket, "--key", server.access_key, check=True).stdout.splitlines()
    assert "content changed" in first and "works" in second
    assert "no links" in server.control("link", "list", "--key", "another-key", check=True).stdout


def test_a_linked_page_runs_no_scripts_and_the_console_revokes_its_link(page, server, s3, bucket):
    script = "<p>untouched</p><script>document.body.textContent = 'touched'</script>"
    s3.put_object(Bucket=bucket, Key="page.html", Body=script.encode(), ContentType="text/html")
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    page.get_by_role("button", name="Link to folder").click()
    page.get_by_role("button", name="Create link").click()
    url = page.get_by_role("textbox", name="Link", exact=True).input_value()

    visitor = page.context.new_page()
    visitor.set_viewport_size({"width": 390, "height": 800})
    visitor.goto(url)
    assert visitor.evaluate("document.documentElement.scrollWidth") <= 390
    visitor.get_by_role("link", name="page.html").click()
    expect(visitor.locator("body")).to_have_text("untouched")
    # A page without an origin cannot read the storage in which the console keeps its session.
    assert visitor.evaluate("[window.origin, document.referrer]") == ["null", ""]
    visitor.close()

    page.get_by_role("dialog").get_by_role("link", name="Links").click()
    row = page.get_by_role("row").filter(has_text=bucket)
    expect(row).to_contain_text("Works")
    row.get_by_role("button", name="Revoke").click()
    page.get_by_role("dialog").get_by_role("button", name="Revoke").click()
    expect(row).to_have_count(0)
    with pytest.raises(urllib.error.HTTPError, match="404"):
        read(url)


def silence():
    """One second of sound, in a format that `<video>` plays without a codec."""
    file = io.BytesIO()
    with wave.open(file, "wb") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(16000))
    return file.getvalue()


def test_links_of_the_server_command_work_in_other_pages_and_on_a_phone(browser):
    with Server("data") as node, browser.new_context(viewport={"width": 320, "height": 640}) as context:
        s3 = node.start().client()
        s3.create_bucket(Bucket="shared")
        picture = b'<svg xmlns="http://www.w3.org/2000/svg" width="7" height="5"/>'
        telling = f'<meta name="referrer" content="unsafe-url"><img src="{node.endpoint}/health">'.encode()
        files = {"picture": (picture, "image/svg+xml"), "film": (silence(), "audio/wav"), "telling": (telling, "text/html")}
        for key, (body, kind) in files.items():
            s3.put_object(Bucket="shared", Key=key, Body=body, ContentType=kind)
        for number in range(201):
            s3.put_object(Bucket="shared", Key=f"many/{number:03}{'w' * 100}", Body=b"")
        url = {key: node.beside("link", "create", f"shared/{key}").strip() for key in (*files, "many/")}

        visitor = context.new_page()
        visitor.goto(f"{node.endpoint}/health")
        visitor.set_content(f'<img src="{url["picture"]}"><video preload="auto" src="{url["film"]}"></video>')
        expect(visitor.locator("img")).to_have_js_property("naturalWidth", 7)
        expect(visitor.locator("video")).to_have_js_property("duration", 1)

        # An uploaded page cannot send the link to its author by asking for a referrer.
        with visitor.expect_request("**/health") as loaded:
            visitor.goto(url["telling"])
        assert "_share" not in str(loaded.value.all_headers())

        visitor.goto(url["many/"])
        expect(visitor.get_by_role("listitem")).to_have_count(200)
        assert visitor.evaluate("document.documentElement.scrollWidth") <= 320
        visitor.get_by_role("link", name="Next page").click()
        expect(visitor.get_by_role("listitem")).to_have_count(1)
        expect(visitor.get_by_role("listitem")).to_contain_text("200w")
