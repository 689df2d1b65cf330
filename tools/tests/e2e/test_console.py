"""The web console in Chromium, as users see it.

BUCKETS_CONSOLE_DIST names a folder with a built console (`npm run build` in tools/console), which is then shown instead of
the one in bucketsd. Everything else comes from the node.
"""

import gzip
import http.client
import json
import os
import pathlib
import random
import re
import time
import urllib.error
import urllib.request
import zipfile

import boto3
import pytest
from playwright.sync_api import expect, sync_playwright

import damage
from bodies import MIB
from bucketsd import REPOSITORY, Bucketsd, wait_until
from conftest import empty_bucket
from errors import refused
from large_deployment import LargeDeployment
from machine import slowness
from programs import launch_browser
from server_command import Server
from site_deployments import deployments
from test_damaged_blocks import flip
from test_migrate import minio_admin
from test_replaced_disks import until

CONSOLE = "/buckets/console/"
DIST = os.environ.get("BUCKETS_CONSOLE_DIST")
POLICY = (
    "default-src 'self'; img-src 'self' blob: data:; media-src 'self' blob:; frame-src 'self' blob:; "
    "style-src 'self' 'unsafe-inline'; object-src 'none'; base-uri 'none'; frame-ancestors 'none'"
)
# What a browser loads until the overview is there.
FIRST_PAGE_BYTES_MAX = 300_000
# CPU time of a page. The first is for what is there at once, the second for drawing 1,000 disks, the third for showing a new answer.
# They are multiplied by `slowness`.
FIRST_PAGE_SECONDS_MAX = 0.1
LARGE_PAGE_SECONDS_MAX = 1.0
LARGE_UPDATE_SECONDS_MAX = 0.05
# Other tests keep the machine busy, and may leave the browser a tenth of a CPU. Tests of speed measure CPU time.
WAIT_MS_MAX = 60_000
WCAG = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]
AXE = REPOSITORY / "tools/console/node_modules/axe-core/axe.min.js"
TEXT = "Meeting at nine.\nBring the <b>numbers</b>.\n"


def check_build():
    """A debug build of bucketsd serves the files of the last `npm run build`, which may be older than what the tests expect."""
    if os.environ.get("BUCKETS_BINARIES") and not DIST:
        return
    built = pathlib.Path(DIST or REPOSITORY / "tools/console/dist") / "index.html"
    # Not folders: where a file was only removed, the test command builds nothing.
    changed = max(file.stat().st_mtime for file in (REPOSITORY / "tools/console/src").rglob("*") if file.is_file())
    if not built.exists() or built.stat().st_mtime < changed:
        pytest.fail(f"{built.parent} is older than the source of the console: run `npm run build` in tools/console", pytrace=False)


@pytest.fixture(scope="module")
def browser():
    check_build()
    expect.set_options(timeout=WAIT_MS_MAX)
    with sync_playwright() as playwright:
        browser = launch_browser(playwright)
        yield browser
        browser.close()


@pytest.fixture
def page(browser, server):
    """A page whose test fails if a script fails or the content security policy forbids something."""
    # A click can miss a button in a panel that is still opening.
    context = browser.new_context(base_url=server.endpoint, locale="en-US", reduced_motion="reduce")
    context.set_default_timeout(WAIT_MS_MAX)
    if DIST:
        context.route(f"http://*{CONSOLE}**", serve_dist)
    page = context.new_page()
    problems = []
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("console", lambda said: "Content Security Policy" in said.text and problems.append(said.text))
    yield page
    context.close()
    assert not problems, problems


def serve_dist(route):
    path = route.request.url.split("?")[0].split(CONSOLE)[1] or "index.html"
    file = pathlib.Path(DIST) / path
    if file.exists():
        route.fulfill(path=file, headers={"Content-Security-Policy": POLICY} | type_of(path))
    else:
        # How to sign in, which the node tells.
        route.continue_()


def type_of(path):
    types = {".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}
    return {"Content-Type": types[pathlib.Path(path).suffix]}


def sign_in(page, access_key, secret_key, endpoint=""):
    page.goto(endpoint + CONSOLE)
    page.get_by_label("Access key").fill(access_key)
    page.get_by_role("textbox", name="Secret key").fill(secret_key)
    page.get_by_role("button", name="Sign in").click()


def go(page, name):
    page.get_by_role("navigation").get_by_role("link", name=name).click()


def sign_out(page, name):
    page.get_by_role("button", name=name).click()
    page.get_by_role("menuitem", name="Sign out").click()


def refuse(route):
    """Answers in place of the server. The console understands the errors of both APIs everywhere."""
    route.fulfill(status=403, json={"code": "AccessDenied", "message": "Not for you."})


def cpu_meter(page):
    """Returns what tells the CPU time of the page since now. Other processes do not count."""
    devtools = page.context.new_cdp_session(page)
    devtools.send("Performance.enable", {"timeDomain": "threadTicks"})

    def cpu_seconds():
        metrics = {metric["name"]: metric["value"] for metric in devtools.send("Performance.getMetrics")["metrics"]}
        return sum(metrics[name] for name in ("ScriptDuration", "LayoutDuration", "RecalcStyleDuration"))

    return cpu_seconds


def compressed_bytes(url):
    path = url.split("?")[0].split(CONSOLE)[1] or "index.html"
    if DIST:
        files = [pathlib.Path(DIST) / (path + ending) for ending in (".gz", "")]
        return next((file.stat().st_size for file in files if file.exists()), 0)
    with urllib.request.urlopen(urllib.request.Request(url, headers={"Accept-Encoding": "gzip"}), timeout=10) as answer:
        return len(answer.read())


def test_the_first_page_is_small(page, server):
    urls = set()
    page.on("request", lambda request: CONSOLE in request.url and urls.add(request.url))
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_text("Latency")).to_be_visible()
    sizes = {url: compressed_bytes(url) for url in urls}
    assert len(sizes) > 3 and sum(sizes.values()) < FIRST_PAGE_BYTES_MAX, sizes


@pytest.mark.full
@pytest.mark.alone
def test_the_first_page_is_there_at_once(page, server):
    cpu_seconds = cpu_meter(page)

    def seconds_of_page():
        page.goto("about:blank")
        before = cpu_seconds()
        page.goto(CONSOLE)
        expect(page.get_by_role("button", name="Sign in")).to_be_visible()
        return cpu_seconds() - before

    times = [seconds_of_page() for _ in range(3)]
    assert min(times) < FIRST_PAGE_SECONDS_MAX * slowness(), times


@pytest.mark.long
def test_an_open_page_costs_a_node_little(page, server):
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_role("heading", name="Activity")).to_be_visible()
    with_page = server.cpu_share(20)
    page.goto("about:blank")
    without = server.cpu_share(20)
    print(f"of a core: {with_page:.4f} with the overview open, {without:.4f} without")
    assert with_page - without < 0.01 * slowness()


@pytest.mark.long
def test_what_uses_the_cpu_of_a_node(page, server, s3, bucket):
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Nodes and disks")
    page.get_by_role("button", name=server.name, exact=True).click()
    page.get_by_role("button", name="Profile the CPU").click()
    # An idle node may give no sample in the five seconds.
    end = time.monotonic() + 5
    while time.monotonic() < end:
        s3.put_object(Bucket=bucket, Key="busy", Body=bytes(MIB))
        page.wait_for_timeout(20)
    busiest = page.get_by_role("table", name="Busiest functions")
    expect(busiest).to_be_visible()
    with page.expect_download() as saved:
        page.get_by_role("button", name="Save the flame graph").click()
    assert "<svg" in pathlib.Path(saved.value.path()).read_text()

    page.route("**/profile?*", lambda route: route.fulfill(json={"threads": [], "functions": [], "flameGraph": ""}))
    page.get_by_role("button", name="Profile the CPU").click()
    expect(page.get_by_text("The node was idle")).to_be_visible()
    expect(busiest).to_have_count(0)


def test_the_log_tells_who_could_not_sign_in(page, server):
    sign_in(page, server.access_key, "wrong")
    expect(page.get_by_role("alert")).to_contain_text("The secret key is wrong")
    sign_in(page, server.access_key, server.secret_key)
    # As after an upgrade, when this version of the page is gone.
    page.route("**/assets/logs-*.js", lambda route: route.fulfill(status=404))
    go(page, "Logs")
    expect(page.get_by_role("alert")).to_contain_text("The server was updated")
    page.unroute("**/assets/logs-*.js")
    page.get_by_role("button", name="Try again").click()
    page.get_by_label("Search the logs").fill("SIGNATURE")
    refused = page.get_by_role("listitem").filter(has_text="a signature was refused")
    expect(refused.first).to_be_visible()
    page.get_by_label("Search the logs").fill("nobody has logged this")
    expect(refused).to_have_count(0)


def test_a_disk_shows_how_long_it_takes(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="in-chunks", Body=bytes(MIB))
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Nodes and disks")
    page.get_by_role("button", name="disk1").click()
    expect(page.get_by_role("dialog").get_by_role("row", name="Latency")).to_contain_text(re.compile(r"writes [\d.]+ (µs|ms)"))


def test_from_the_first_bucket_to_a_shared_link(page, server, s3, bucket_name, tmp_path):
    sign_in(page, server.access_key, "wrong")
    expect(page.get_by_role("alert")).to_contain_text("The secret key is wrong")
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_role("status").filter(has_text="Your data has no redundancy")).to_contain_text("disks share a device")
    expect(page.get_by_role("region", name="State")).to_contain_text("No backup was made")

    go(page, "Buckets")
    page.get_by_role("button", name="Create bucket").click()
    page.get_by_role("textbox", name="Name", exact=True).fill(bucket_name)
    page.get_by_role("switch", name=re.compile("^Versioning")).click()
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.get_by_role("heading", name=bucket_name)).to_be_visible()

    note = tmp_path / "notes & more.txt"
    note.write_text(TEXT)
    page.get_by_label("Files", exact=True).set_input_files(note)
    page.get_by_role("link", name=note.name).click()
    details = page.get_by_role("dialog", name=note.name)
    expect(details.get_by_text("Bring the <b>numbers</b>.")).to_be_visible()
    assert s3.get_object(Bucket=bucket_name, Key=note.name)["Body"].read().decode() == TEXT

    details.get_by_role("button", name="Share").click()
    page.get_by_label("Also share later content").check()
    page.get_by_role("button", name="Create link").click()
    url = page.get_by_role("textbox", name="Link", exact=True).input_value()
    with urllib.request.urlopen(url, timeout=10) as answer:
        assert answer.read().decode() == TEXT
    with pytest.raises(urllib.error.HTTPError):
        urllib.request.urlopen(url.replace("notes", "other"), timeout=10)
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(1)
    details.get_by_role("button", name="Share").click()
    page.get_by_role("button", name="Use a presigned URL").click()
    page.get_by_role("button", name="Create link").click()
    presigned = page.get_by_role("textbox", name="Link", exact=True).input_value()
    with urllib.request.urlopen(presigned, timeout=10) as answer:
        assert answer.read().decode() == TEXT
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(1)
    note.write_text("Cancelled")
    page.get_by_label("Files", exact=True).set_input_files(note)
    expect(details.get_by_text("Cancelled")).to_be_visible()
    page.keyboard.press("Escape")
    expect(details).to_be_hidden()

    with page.expect_response("**/sign-out") as signed_out:
        sign_out(page, "root")
    assert signed_out.value.status == 204
    # The session has signed the presigned URL, and ends at the server too. The link belongs to the access key.
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(presigned, timeout=10)
    with urllib.request.urlopen(url, timeout=10) as answer:
        assert answer.read() == b"Cancelled"
    expect(page.get_by_role("button", name="Sign in")).to_be_visible()
    assert page.evaluate("sessionStorage.length") == 0
    page.reload()
    expect(page.get_by_role("button", name="Sign in")).to_be_visible()
    empty_bucket(s3, bucket_name)
    s3.delete_bucket(Bucket=bucket_name)


def test_nobody_else_uses_the_session(page, server, s3, bucket):
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_text("Latency")).to_be_visible()
    assert page.evaluate("sessionStorage.length") > 0
    # Browsers would send cookies for other websites, too.
    assert page.context.cookies() == []
    # A page in a bucket has the address of the console.
    script = b"<script>try { document.title = sessionStorage.length } catch { document.title = 'refused' }</script>"
    s3.put_object(Bucket=bucket, Key="page", Body=script, ContentType="text/html")
    page.goto(s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "page"}))
    expect(page).to_have_title("refused")


def test_tabs_share_a_session_until_one_signs_out(page, server, s3, bucket):
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_text("Latency")).to_be_visible()
    second, away = page.context.new_page(), page.context.new_page()
    for tab in (second, away):
        tab.goto(f"{CONSOLE}#/buckets/{bucket}")
        expect(tab.get_by_role("heading", name=bucket)).to_be_visible()
    assert "secretKey" not in page.evaluate("JSON.stringify(localStorage)")

    # A page in a bucket asks like a new tab. It has an answer by the time a tab that asks later has one.
    script = "const tabs = new BroadcastChannel('buckets-session');"
    script += "tabs.onmessage = () => document.title = 'got it'; tabs.postMessage({id: '1'})"
    s3.put_object(Bucket=bucket, Key="page", Body=f"<title>nothing</title><script>{script}</script>", ContentType="text/html")
    away.goto(s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "page"}))
    second.evaluate("sessionStorage.clear()")
    second.reload()
    expect(second.get_by_role("heading", name=bucket)).to_be_visible()
    assert away.title() == "nothing"

    sign_out(page, "root")
    expect(second.get_by_text("signed out in another tab")).to_be_visible()
    # This tab was not told, and still has the credentials.
    away.goto(CONSOLE)
    expect(away.get_by_role("button", name="Sign in")).to_be_visible()
    assert [tab.evaluate("sessionStorage.length") for tab in (page, second, away)] == [0, 0, 0]


@pytest.mark.full
def test_a_password_is_changed_by_an_administrator_and_by_its_user(page, server, bucket_name):
    name, dialog = f"user-{bucket_name}", page.get_by_role("dialog").last
    server.control("user", "add", name, check=True)
    sign_in(page, server.access_key, server.secret_key)
    page.get_by_role("button", name="root").click()
    page.get_by_role("menuitem", name="Change password").click()
    expect(dialog).to_contain_text("MINIO_ROOT_PASSWORD")
    page.keyboard.press("Escape")
    page.goto(f"{CONSOLE}#/access/users/{name}")
    page.get_by_role("button", name="Change password").click()
    confirm(page, server.secret_key, "Change")
    generated = page.get_by_role("dialog", name="The new password").locator("code").nth(1).inner_text()
    page.get_by_role("button", name="Done").click()
    page.keyboard.press("Escape")
    sign_out(page, "root")

    sign_in(page, name, generated)
    page.get_by_role("button", name=name).click()
    page.get_by_role("menuitem", name="Change password").click()
    for label, text in {
        "Current password": "a wrong one",
        "New password": "my own choice",
        "Repeat the new password": "my own choice",
    }.items():
        dialog.get_by_role("textbox", name=label, exact=True).fill(text)
    dialog.get_by_role("button", name="Change", exact=True).click()
    expect(dialog.get_by_role("alert")).to_contain_text("is wrong")
    dialog.get_by_role("textbox", name="Current password").fill(generated)
    dialog.get_by_role("button", name="Change", exact=True).click()
    expect(page.get_by_text("Your password was changed")).to_be_visible()
    sign_in(page, name, "my own choice")
    expect(page.get_by_role("button", name=name)).to_be_visible()
    server.control("user", "remove", name, check=True)


@pytest.mark.full
def test_an_abandoned_upload_is_shown_with_the_quota_and_aborted(page, server, s3, bucket):
    upload = {"Bucket": bucket, "Key": "a film+1"}
    s3.upload_part(**upload, UploadId=s3.create_multipart_upload(**upload)["UploadId"], PartNumber=1, Body=bytes(2 * MIB))
    server.control("bucket", "quota", bucket, "--size", "1MiB", check=True)
    assert "2 MiB of 1 MiB used (2 MiB in unfinished uploads)" in server.control("bucket", "list", check=True).stdout
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    expect(page.get_by_role("row").filter(has_text=bucket)).to_contain_text("Quota reached: 2 MiB of 1 MiB")
    page.get_by_role("link", name="in unfinished uploads").click()
    expect(page.get_by_text("Now 2 MiB")).to_be_visible()
    expect(page.get_by_role("row").filter(has_text="a film+1")).to_contain_text("2 MiB")
    page.get_by_role("button", name="Abort a film+1").click()
    page.get_by_role("button", name="Abort upload").click()
    expect(page.get_by_text("Now 0 B")).to_be_visible()
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket)


@pytest.mark.full
def test_public_buckets_are_marked_and_objects_have_a_url(page, server, s3, bucket):
    def publish(*actions):
        statement = {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": f"arn:aws:s3:::{bucket}/open/*"}
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    s3.put_object(Bucket=bucket, Key="open/a b+ä?#.txt", Body=TEXT.encode())
    publish("s3:GetObject")
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    row = page.get_by_role("row").filter(has_text=bucket)
    expect(row.get_by_text("public", exact=True)).to_be_visible()
    publish("s3:GetObject", "s3:PutObject")
    page.reload()
    expect(row.get_by_text("public write")).to_be_visible()
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=open/")
    page.get_by_role("link", name=".txt").click()
    page.get_by_role("tab", name="Properties").click()
    with urllib.request.urlopen(page.locator("code").filter(has_text="http://").inner_text(), timeout=10) as answer:
        assert answer.read().decode() == TEXT

    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
    with page.expect_response("**/buckets/rights?*") as answer:
        page.reload()
    assert answer.value.json()["public"] == "none"


@pytest.mark.full
@pytest.mark.parametrize("versioning", [None, "Enabled", "Suspended"])
def test_a_rename_replaces_nothing(page, server, s3, bucket, versioning):
    def bodies():
        versions = s3.list_object_versions(Bucket=bucket)["Versions"]
        return {(one["Key"], s3.get_object(Bucket=bucket, Key=one["Key"], VersionId=one["VersionId"])["Body"].read()) for one in versions}

    def rename(name):
        page.get_by_label("New name").fill(name)
        dialog.get_by_role("button", name="Rename").click()

    for key in ("in/a", "in/taken"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    if versioning:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket=bucket, Key="in/a", Body=b"newer")
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": versioning})
    before, dialog = bodies(), page.get_by_role("dialog", name="Rename a")
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=in/&object=in/a")
    page.get_by_role("button", name="Rename").click()
    # With suspended versioning, the delete marker would take the place of the oldest version.
    rename("b" if versioning == "Suspended" else "taken")
    expect(dialog.get_by_role("alert")).to_contain_text("another version" if versioning == "Suspended" else "exists already")
    assert bodies() == before
    if versioning != "Suspended":
        rename("b")
        expect(page.get_by_label("Select b", exact=True)).to_be_visible()
        assert bodies() == (before | {("in/b", b"newer")} if versioning else {("in/b", b"in/a"), ("in/taken", b"in/taken")})
        assert [one["Key"] for one in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["in/b", "in/taken"]


@pytest.mark.full
def test_damage_in_the_only_folder_is_shown_with_its_command(page):
    with Server("data") as node:
        s3, body = node.start().client(retries=3), random.Random(0).randbytes(300_000)
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="large", Body=body)
        node.terminate()
        path, _ = flip(node, "space/*.space", body[:100])
        with refused(503):
            node.start().client().get_object(Bucket="kept", Key="large")
        sign_in(page, node.access_key, node.secret_key, node.endpoint)
        salvage = f"bucketsctl salvage {node.folders[0]} --to-backup TARGET --passphrase-file FILE"
        expect(page.locator(".copyable").filter(has_text="salvage")).to_have_text(salvage)
        page.goto(f"{node.endpoint}{CONSOLE}#/nodes?disk=0")
        expect(page.get_by_role("dialog")).to_contain_text(str(path))
        expect(page.get_by_role("dialog").get_by_text("has damaged data", exact=True)).to_be_visible()
        expect(page.get_by_role("button", name="Remove disk")).to_have_count(0)


def test_half_of_the_disks_are_declared_lost_together(page):
    with Bucketsd(name="half-lost").format() as node:
        node.start().settle()
        sign_in(page, node.access_key, node.secret_key, node.endpoint)
        go(page, "Nodes and disks")
        for disk in node.disks[1:3]:
            damage.empty(disk)
            until(node, "missing", disk)
        page.goto(f"{node.endpoint}{CONSOLE}#/nodes?disk=1")
        expect(page.get_by_role("dialog").get_by_role("alert")).not_to_contain_text("`")
        page.get_by_role("button", name="Declare 2 disks lost…").click()
        page.get_by_role("button", name="Declare lost", exact=True).click()
        wait_until(lambda: node.info()["sets"][0]["writable"], 60, node.info)
        assert [disk["lost"] for disk in node.info()["sets"][0]["disks"]] == [False, True, True, False]


def test_data_that_is_flushed_in_the_background_is_not_called_safe(page, server):
    info = server.info() | {"verdict": "degraded", "flush": "background", "lacksOnlyFlushes": True}
    info["judgement"] |= {"standing": "not-durable", "sets": [{"set": 0, "standing": "not-durable"}]}
    info["lastBackup"] = {"generation": "d4a0997c", "unixMs": int((time.time() - 3.5 * 86400) * 1000), "leftOut": 2}
    info["sftp"] = {"address": "[::]:8022", "hostKey": "SHA256:abc", "sessions": 0}
    page.route("**/admin/v1/info*", lambda route: route.fulfill(json=info))
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_text("This node serves SFTP at [::]:8022, with the host key SHA256:abc.")).to_be_visible()
    expect(page.get_by_text("Last whole backup: 3 days ago. It lacks 2 versions with SSE-C.")).to_be_visible()
    expect(page.get_by_role("region", name="State").get_by_role("status")).to_contain_text("Your data is not durable")
    go(page, "Nodes and disks")
    expect(page.get_by_text("not durable", exact=True)).to_be_visible()


def test_the_overview_names_the_objects_that_cannot_be_read(page, server):
    info = server.info() | {"verdict": "at-risk", "unreadable": ["photos/cat.jpg, version null: too many chunks are damaged"]}
    info["judgement"]["standing"] = "at-risk"
    page.route("**/admin/v1/info*", lambda route: route.fulfill(json=info))
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_role("region", name="State").get_by_role("status")).to_contain_text("Your data is at risk")
    expect(page.get_by_text("photos/cat.jpg, version null")).to_be_visible()


def test_the_first_sentence_says_what_is_urgent(page, server):
    note = {"detail": "look at it", "command": None, "node": None, "disk": None, "isJob": False}
    concerns = [note | {"severity": "critical", "title": "3 disks are full"}]
    concerns += [note | {"severity": "warning", "title": f"disk {number} is slow"} for number in range(20)]
    info = server.info() | {"verdict": "safe", "attention": concerns}
    info["judgement"]["standing"] = "safe"
    page.route("**/admin/v1/info*", lambda route: route.fulfill(json=info))
    page.route("**/buckets/history", lambda route: route.fulfill(status=409, json={"code": "", "message": "No history yet."}))
    sign_in(page, server.access_key, server.secret_key)
    state = page.get_by_role("region", name="State").get_by_role("status")
    expect(state).to_contain_text("Your data is safe, but 3 disks are full")
    page.get_by_role("button", name="Show more of 21 things").click()
    expect(page.get_by_text("Disk 19 is slow")).to_be_visible()
    concerns.clear()
    expect(state).to_contain_text("You do not have to do anything")
    expect(page.get_by_role("alert")).to_contain_text("No history yet.")
    page.route("**/admin/v1/info*", lambda route: route.fulfill(status=409, json={"code": "", "message": "It is being stopped."}))
    expect(state).to_contain_text("It is being stopped.")

    # All charts have the values of the time under the pointer.
    charts = page.locator("figure")
    expect(charts.filter(has_text="Requests")).to_contain_text(re.compile(r"\d/s"))
    charts.filter(has_text="Requests").locator(".u-over").hover()
    expect(charts.filter(has_text="Latency")).to_contain_text(re.compile(r"\d\d:\d\d:\d\d"))


def test_the_keyboard_stays_where_it_is_used(page, server, bucket_name):
    server.control("user", "add", bucket_name, check=True)
    sign_in(page, server.access_key, server.secret_key)
    page.get_by_role("navigation").get_by_role("link", name="Users and access").press("Enter")
    expect(page.get_by_role("main")).to_be_focused()
    page.get_by_role("tab", name="Users", exact=True).press("ArrowRight")
    expect(page.get_by_role("button", name="Create group")).to_be_visible()
    expect(page.get_by_role("tab", name="Groups")).to_be_focused()
    page.keyboard.press("ArrowLeft")

    search = page.get_by_label("Search the users")
    search.fill(bucket_name)
    user = page.get_by_role("link", name=bucket_name)
    user.press("Enter")
    expect(page.get_by_role("dialog", name=bucket_name)).to_be_visible()
    page.keyboard.press("Escape")
    expect(user).to_be_focused()
    expect(search).to_have_value(bucket_name)
    server.control("user", "remove", bucket_name, check=True)


def test_a_page_that_loads_late_leaves_the_keyboard_in_the_navigation(page, server):
    held = []
    page.route("**/assets/overview-*.js", lambda route: held.append(route))
    with page.expect_request("**/assets/overview-*.js"):
        sign_in(page, server.access_key, server.secret_key)
    link = page.get_by_role("navigation").get_by_role("link", name="Users and access")
    link.focus()
    while not held:
        page.wait_for_timeout(10)
    held[0].fallback()
    # The page sets the title after it has decided about the keyboard.
    expect(page).to_have_title(re.compile("^Overview"))
    page.keyboard.press("Enter")
    expect(page.get_by_role("tab", name="Users", exact=True)).to_be_visible()
    expect(page.get_by_role("main")).to_be_focused()


@pytest.mark.long
def test_ten_thousand_buckets_are_listed_and_chosen(page, server):
    names = [f"bucket-{number:05}" for number in range(10_000)]
    usage = {"createdUnixMs": 0, "objects": 1, "bytes": 1, "quota": {}, "compression": {"suffixes": [], "types": []}}
    usages = [usage | {"name": name} for name in names]
    listed = "".join(f"<Bucket><Name>{name}</Name></Bucket>" for name in names)
    listing = f"<ListAllMyBucketsResult><Buckets>{listed}</Buckets></ListAllMyBucketsResult>"
    page.route("**/admin/v1/buckets", lambda route: route.fulfill(json=usages))
    # The same address answers those who sign in.
    page.route(f"{server.endpoint}/", lambda route: route.fulfill(body=listing) if route.request.method == "GET" else route.continue_())
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    expect(page.get_by_role("button", name="Show more of 10,000 buckets")).to_be_visible()
    page.get_by_label("Search by name").fill("9999")
    expect(page.get_by_role("link", name="bucket-09999")).to_be_visible()
    go(page, "Background work")
    expect(page.get_by_role("table", name="Workers").get_by_role("row", name="garbage")).to_contain_text("just now")
    page.get_by_role("button", name="Start a job…").click()
    page.get_by_role("combobox", name="Objects in the bucket").click()
    expect(page.get_by_role("option")).to_have_count(100)

    # Somebody may see what buckets hold, but not list them.
    page.route(f"{server.endpoint}/", refuse)
    page.reload()
    go(page, "Buckets")
    expect(page.get_by_role("note")).to_contain_text("Not for you.")
    expect(page.get_by_role("button", name="Show more of 10,000 buckets")).to_be_visible()


def test_open_pages_follow_what_others_change(page, server, s3, bucket):
    page.clock.install()
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}")
    expect(page.get_by_text("Nothing here yet")).to_be_visible()
    s3.put_object(Bucket=bucket, Key="of-others")
    page.clock.fast_forward(30_000)
    page.get_by_role("link", name="of-others", exact=True).click()

    # What is shown stays if there is no newer answer: somebody may have opened a dialog of it, or typed something.
    for tab, query, button in (("Versions", "versions", "Delete this version"), ("Properties", "tagging", "Add a tag")):
        page.get_by_role("tab", name=tab).click()
        expect(page.get_by_role("button", name=button)).to_be_visible()
        page.route(re.compile(rf"\?{query}="), refuse)
        page.clock.fast_forward(30_000)
        expect(page.get_by_role("note")).to_contain_text("Not for you.")
        expect(page.get_by_role("button", name=button)).to_be_visible()
    page.keyboard.press("Escape")

    go(page, "Users and access")
    expect(page.get_by_role("button", name="Create user")).to_be_visible()
    server.control("user", "add", f"user-{bucket}", check=True)
    page.clock.fast_forward(30_000)
    expect(page.get_by_role("link", name=f"user-{bucket}")).to_be_visible()

    # Nobody answers. The console waits for ten seconds, and here for a moment.
    page.evaluate("() => { const timeout = AbortSignal.timeout.bind(AbortSignal); AbortSignal.timeout = () => timeout(100); }")
    page.route("**/admin/v1/identities", lambda route: None)
    page.clock.fast_forward(30_000)
    expect(page.get_by_role("alert")).to_contain_text(re.compile("Could not see the users.*The server does not answer"))
    expect(page.get_by_role("link", name=f"user-{bucket}")).to_be_visible()
    server.control("user", "remove", f"user-{bucket}", check=True)


def test_a_new_user_gets_the_chosen_password(page, server, bucket_name):
    name = f"user-{bucket_name}"
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Users and access")
    dialog = page.get_by_role("dialog")
    create = dialog.get_by_role("button", name="Create", exact=True)

    def begin(password):
        page.get_by_role("button", name="Create user").click()
        for label, text in {"Name": name, "Password": password, "Your secret key": server.secret_key}.items():
            dialog.get_by_role("textbox", name=label).fill(text)

    begin("short    ")
    expect(dialog).to_contain_text("at least 8 characters")
    expect(create).to_be_disabled()
    dialog.get_by_role("textbox", name="Password").fill(" grüne Wiese 7 ")
    create.click()
    expect(page.get_by_role("link", name=name)).to_be_visible()
    expect(dialog).to_have_count(0)

    begin("must not replace the first")
    create.click()
    expect(dialog.get_by_role("alert")).to_contain_text("already")
    dialog.get_by_role("button", name="Cancel").click()
    sign_out(page, "root")
    sign_in(page, name, "grüne Wiese 7")
    expect(page.get_by_role("button", name=name)).to_be_visible()
    server.control("user", "remove", name, check=True)


def test_a_new_user_sees_what_it_may_do(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="folder/report.csv", Body=b"name,count\nred,3\n")
    name = f"reader-{bucket}"
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Users and access")
    page.get_by_role("button", name="Create user").click()
    page.get_by_role("textbox", name="Name", exact=True).fill(name)
    page.get_by_role("combobox", name="Policies").click()
    page.get_by_role("option", name="AmazonS3ReadOnlyAccess").filter(has_text="browse and download").click()
    page.keyboard.press("Escape")
    confirm(page, server.secret_key, "Create")
    secret_key = page.get_by_role("dialog").locator("code").nth(1).inner_text()
    # It is shown only once.
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Done").click()

    page.get_by_role("link", name=name).click()
    page.get_by_role("combobox", name="Bucket, folder or object").fill(f"{bucket}/folder/report.csv")
    page.get_by_role("button", name="Check").click()
    answers = page.get_by_role("table", name=f"What {name} may do")
    expect(answers.get_by_role("row").filter(has_text="Read objects")).to_contain_text("Yes")
    expect(answers.get_by_role("row").filter(has_text="Delete objects")).to_contain_text("No")
    page.keyboard.press("Escape")
    sign_out(page, "root")

    sign_in(page, name, secret_key)
    expect(page.get_by_role("heading", name="Your buckets")).to_be_visible()
    expect(page.get_by_role("navigation").get_by_role("link")).to_have_text(["Overview", "Buckets", "Users and access"])
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    page.get_by_role("link", name="Settings").click()
    expect(page.get_by_role("switch", name="Versions are not kept")).to_be_visible()
    expect(page.get_by_role("heading", name="Quota")).to_have_count(0)
    page.get_by_role("link", name="Objects").click()
    page.get_by_role("link", name="folder").click()
    page.get_by_role("link", name="report.csv").click()
    expect(page.get_by_role("cell", name="red")).to_be_visible()
    expect(page.locator("button").filter(has_text=re.compile("^(Upload|New folder|Rename|Delete)$"))).to_have_count(0)
    # Without this answer everything is offered, and the server refuses it.
    page.route("**/buckets/rights?*", refuse)
    page.reload()
    page.get_by_role("button", name="Delete", exact=True).click()
    page.get_by_role("dialog", name="Delete report.csv?").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("note")).to_contain_text("s3:DeleteObject")
    assert s3.head_object(Bucket=bucket, Key="folder/report.csv")
    server.control("user", "remove", name, check=True)


@pytest.mark.parametrize("is_changed", [False, True])
@pytest.mark.long
def test_an_interrupted_upload_goes_on_where_it_was(page, server, s3, bucket, tmp_path, is_changed):
    video = tmp_path / "video.mp4"
    video.write_bytes(os.urandom(MIB) * 33)
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    last = "**/video.mp4?partNumber=2&*"
    page.route(last, lambda route: route.fulfill(status=403, body="<Error><Code>AccessDenied</Code><Message>No.</Message></Error>"))
    page.get_by_label("Files", exact=True).set_input_files(video)
    expect(page.get_by_text("1 file could not be uploaded")).to_be_visible()
    page.unroute(last)
    # Also if the page was loaded again. Another file may have the same name, size and time.
    page.reload()
    if is_changed:
        modified_ns = video.stat().st_mtime_ns
        video.write_bytes(os.urandom(MIB) * 33)
        os.utime(video, ns=(modified_ns, modified_ns))
    parts = []
    page.on("request", lambda request: "partNumber" in request.url and parts.append(request.url))
    page.get_by_label("Files", exact=True).set_input_files(video)
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    sent = sorted(re.search(r"partNumber=(\d+)", url)[1] for url in parts)
    assert sent == (["1", "2"] if is_changed else ["2"]), parts
    assert s3.get_object(Bucket=bucket, Key="video.mp4")["Body"].read() == video.read_bytes()


def test_one_of_two_uploads_is_cancelled(page, server, s3, bucket, tmp_path):
    files = [tmp_path / "sent.txt", tmp_path / "stuck.txt"]
    for file in files:
        file.write_text(TEXT)
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}")
    # Nobody answers.
    page.route("**/stuck.txt", lambda route: None)
    page.get_by_label("Files", exact=True).set_input_files(files)
    page.get_by_role("button", name="Cancel stuck.txt").click()
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["sent.txt"]


def test_policies_are_tried_while_they_are_typed(page, server, bucket):
    sign_in(page, server.access_key, server.secret_key)
    sent = []
    page.on("request", lambda request: sent.append(request.post_data or ""))
    page.goto(f"{CONSOLE}#/access/policies")
    page.get_by_role("button", name="Create policy").click()
    dialog = page.get_by_role("dialog", name="Create a policy")
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}]}
    text = dialog.get_by_label("Policy", exact=True)
    text.fill(json.dumps(policy))
    dialog.get_by_label("Bucket, folder or object").fill(bucket)
    dialog.get_by_role("button", name="Check").click()
    deletion = dialog.get_by_role("row").filter(has_text="Delete objects")
    expect(deletion).to_contain_text("No")
    text.fill(json.dumps(policy).replace("GetObject", "*"))
    expect(deletion).to_contain_text("Yes")
    text.fill(json.dumps(policy).replace("Allow", "Permit"))
    expect(dialog.get_by_role("alert")).to_contain_text("Effect")
    # The policy is not about one of the users.
    assert any('"check"' in body for body in sent) and not any("listUsers" in body for body in sent), sent


@pytest.mark.without_server
def test_a_button_changes_only_its_own_statement_of_a_bucket_policy(page, server, s3, bucket):
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/private/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
    for key in ("index", "private/salaries"):
        s3.put_object(Bucket=bucket, Key=key)
    sign_in(page, server.access_key, server.secret_key)
    page.get_by_role("heading", name="Overview").wait_for()
    page.goto(f"{CONSOLE}#/buckets/{bucket}/settings")
    page.locator("main").get_by_text("Access", exact=True).first.click()
    everybody, save = (page.get_by_role("button", name=name) for name in ("Everybody may read", "Save"))
    for is_public in (True, False):
        everybody.click()
        save.click()
        expect(save).to_be_hidden()
        expect(everybody).to_have_attribute("aria-pressed", str(is_public).lower())
        assert [server.ask(f"/{bucket}/{key}")[0] for key in ("index", "private/salaries")] == [200 if is_public else 403, 403]
    assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"] == [denial]

    page.get_by_role("button", name="No policy").click()
    page.get_by_role("dialog", name="Remove the whole policy?").get_by_role("button", name="Remove all statements").click()
    save.click()
    expect(save).to_be_hidden()
    with refused(404):
        s3.get_bucket_policy(Bucket=bucket)


@pytest.mark.long
def test_background_work_is_shown_and_started(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="old/a")
    # The job does not have the key.
    s3.put_object(Bucket=bucket, Key="old/secret", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Background work")
    expect(page.get_by_role("table", name="Workers").get_by_role("row", name="garbage")).to_contain_text("just now")
    page.get_by_role("button", name="Start a job…").click()
    dialog = page.get_by_role("dialog", name="Start a batch job")
    dialog.get_by_label("Objects in the bucket").fill(bucket)
    dialog.get_by_label("whose names begin with").fill("old/")
    dialog.get_by_role("combobox", name="What to do").click()
    page.get_by_role("option", name="Move them").click()
    dialog.get_by_label("To the bucket").fill(bucket)
    dialog.get_by_label("where their names begin with").fill("new/")
    dialog.get_by_role("button", name="Start", exact=True).click()
    job = page.get_by_role("listitem").filter(has_text=f"move {bucket}/old/ to {bucket}/new/")
    expect(job).to_contain_text("1 done, 1 failed")
    job.get_by_role("button", name="The last problems").click()
    expect(job.get_by_text("old/secret failed")).to_be_visible()
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["new/a", "old/secret"]

    # Times at which disks are made evenly full.
    page.get_by_text("At some times").click()
    page.get_by_label("to (UTC)").fill("05:00")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("button", name="Save")).to_be_hidden()
    assert server.info()["throttle"]["rebalance"] == "22:00-05:00"
    page.get_by_text("Always", exact=True).click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("button", name="Save")).to_be_hidden()

    # Open pages share what the nodes report, but not from before a change.
    with page.expect_request("**/admin/v1/info?maxAgeMs=*"), page.expect_request("**/admin/v1/info?reachedAt=*"):
        page.get_by_role("button", name="Scrub now").click()
    verified = page.locator("section").filter(has=page.get_by_role("heading", name="Scrub"))
    expect(verified).to_contain_text("just now")

    page.route("**/admin/v1/info*", refuse)
    page.reload()
    expect(page.get_by_role("note")).to_contain_text("Not for you.")
    expect(job).to_be_visible()


@pytest.mark.long
def test_everybody_can_use_the_pages(page, server, s3, bucket):
    """As far as a program can tell, which is for example contrast, and names for screen readers."""
    s3.put_object(Bucket=bucket, Key="folder/notes.txt", Body=TEXT.encode())
    sign_in(page, server.access_key, server.secret_key)
    page.evaluate(AXE.read_text())
    found = {
        name: barriers(page, "light", WCAG) + barriers(page, "dark", ["color-contrast"]) for name in pages(page, bucket, "folder/notes.txt")
    }
    sign_out(page, "root")
    found["sign in"] = barriers(page, "light", WCAG)
    assert not any(found.values()), json.dumps(found, indent=1)


@pytest.mark.long
def test_no_page_is_wider_than_a_phone(page, server, s3, bucket_name):
    bucket, key = f"{bucket_name}-{'long' * 10}", f"folder/{'long' * 20}.txt"
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key=key, Body=TEXT.encode())
    page.set_viewport_size({"width": 390, "height": 844})
    sign_in(page, server.access_key, server.secret_key)
    # What sticks out of a section is cut off.
    too_wide = (
        "() => [...document.querySelectorAll('html, .section')].filter(it => it.scrollWidth > it.clientWidth).map(it => it.innerText)"
    )
    found = {name: page.evaluate(too_wide) for name in pages(page, bucket, key)}
    assert not any(found.values()), json.dumps(found, indent=1)
    empty_bucket(s3, bucket)
    s3.delete_bucket(Bucket=bucket)


def pages(page, bucket, key):
    """Opens one page after the other, and yields its name when everything on it is there."""
    objects = f"buckets/{bucket}"
    details = f"{objects}?prefix=folder/&object={key}"
    for name in (
        "",
        "buckets",
        objects,
        details,
        f"{objects}/settings",
        f"{objects}/settings/access",
        "nodes",
        "jobs",
        "sites",
        "requests/slow",
        "requests",
        "logs",
        "access/policies",
        "access/reach",
        "access",
    ):
        page.evaluate("name => location.hash = `#/${name}`", name)
        # Until then the former page is shown.
        page.evaluate("() => new Promise(requestAnimationFrame)")
        expect(page.get_by_role("heading", level=1, include_hidden=True)).to_be_attached()
        expect(page.locator(".mantine-Skeleton-root")).to_have_count(0)
        yield name


def barriers(page, theme, rules):
    page.emulate_media(color_scheme=theme, reduced_motion="reduce")
    expect(page.locator("html")).to_have_attribute("data-mantine-color-scheme", theme)
    # Some colors fade into those of the new theme.
    page.evaluate("document.getAnimations().filter(one => one instanceof CSSTransition).forEach(one => one.finish())")
    violations = page.evaluate("runOnly => axe.run({ runOnly, resultTypes: ['violations'] })", rules)["violations"]
    return [f"{one['id']} ({theme}): {node['html'][:200]}" for one in violations for node in one["nodes"]]


def test_an_iceberg_table_shows_its_schema_and_snapshots(page, server, wire, lake):
    def post(path, body):
        answer = wire.request("POST", f"/_iceberg/v1/{lake}/namespaces{path}", body=json.dumps(body).encode())
        assert answer.status == 200, answer

    # JavaScript would round it.
    number = 2**62 + 1
    summary = {"operation": "append", "total-records": "1234"}
    snapshot = {
        "snapshot-id": number,
        "sequence-number": 1,
        "timestamp-ms": int(1000 * time.time()),
        "manifest-list": "x",
        "summary": summary,
    }
    main = {"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": number}
    column = {"id": 1, "name": "<b>price", "type": "decimal(9, 2)", "required": True}
    post("", {"namespace": ["shop"]})
    post("/shop/tables", {"name": "orders", "schema": {"type": "struct", "fields": [column]}})
    post("/shop/tables/orders", {"requirements": [], "updates": [{"action": "add-snapshot", "snapshot": snapshot}, main]})
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=lake).click()
    page.get_by_role("link", name="Settings").click()
    page.get_by_role("tab", name="Tables").click()
    page.get_by_role("button", name="shop.orders").click()
    expect(page.get_by_role("table", name="Columns")).to_contain_text("<b>pricedecimal(9, 2)Yes")
    expect(page.get_by_role("table", name="Snapshots")).to_contain_text(f"{number} (current)append1,234")


def test_a_snapshot_is_taken_restored_forked_and_removed(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="kept", Body=b"old")
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    page.get_by_role("link", name="Settings").click()
    page.get_by_role("tab", name="Snapshots").click()
    dialog = page.get_by_role("dialog")

    def act(button, fields, confirm):
        page.get_by_role("button", name=button, exact=True).click()
        for label, text in fields.items():
            dialog.get_by_label(label).fill(text)
        dialog.get_by_role("button", name=confirm, exact=True).click()
        expect(dialog).to_be_hidden()

    act("Take snapshot", {"Name": "before"}, "Take")
    s3.delete_object(Bucket=bucket, Key="kept")
    page.get_by_role("link", name="Browse").click()
    expect(page.get_by_role("link", name="kept")).to_be_visible()
    page.get_by_role("link", name=f"snapshot of {bucket}").click()
    act("Restore", {"to confirm": bucket}, "Restore objects")
    assert s3.get_object(Bucket=bucket, Key="kept")["Body"].read() == b"old"
    act("Fork", {"Name of the new bucket": f"{bucket}-fork"}, "Create fork")
    expect(page.get_by_role("cell", name=f"{bucket}-fork")).to_be_visible()
    server.control("bucket", "remove", f"{bucket}-fork", "--discard-fork", check=True)
    act("Remove", {}, "Remove snapshot")
    expect(page.get_by_text("There are no snapshots.")).to_be_visible()


def test_settings_keep_what_others_changed(page, server, s3, bucket):
    feed = {"EventBridgeConfiguration": {}}
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=feed)
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("button", name="Create bucket").click()
    page.get_by_role("textbox", name="Name", exact=True).fill(bucket)
    page.get_by_role("button", name="Create", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text("There is already a bucket with this name.")
    page.get_by_role("button", name="Cancel").click()
    page.get_by_role("link", name=bucket).click()
    page.get_by_role("link", name="Settings").click()
    page.get_by_role("switch", name="Compress new objects").click()
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("button", name="Save")).to_be_hidden()
    page.get_by_role("tab", name="Notifications").click()
    expect(page.get_by_role("switch", name="Change feed")).to_be_checked()

    page.get_by_role("tab", name="Lifecycle").click()
    page.get_by_role("button", name="Add a rule").click()
    page.get_by_label("Delete objects after").fill("30")
    page.get_by_role("button", name="More conditions and actions").click()
    save = page.get_by_role("button", name="Save")
    larger = page.get_by_label("Only objects larger than")
    larger.fill("1O GiB")
    expect(save).to_be_disabled()
    larger.fill("10 GiB")
    expect(save).to_be_enabled()

    rule = {"ID": "other", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    save.click()
    expect(page.get_by_role("alert").filter(has_text="Somebody else has changed this")).to_be_visible()
    page.get_by_role("button", name="Discard").click()
    expect(page.get_by_label("Objects whose names begin with")).to_have_value("tmp/")
    page.get_by_label("Delete objects after").fill("2")
    save.click()
    expect(save).to_be_hidden()
    (saved,) = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert (saved["ID"], saved["Expiration"]["Days"]) == ("other", 2)
    buckets = json.loads(server.control("bucket", "list", "--json", check=True).stdout)
    (compression,) = [found["compression"] for found in buckets if found["name"] == bucket]
    assert ".log" in compression["suffixes"]


def test_replication_rules_keep_what_is_not_shown(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    rule = {
        "ID": "all",
        "Priority": 3,
        "Status": "Enabled",
        "Filter": {"Prefix": "2026/"},
        "SourceSelectionCriteria": {"SseKmsEncryptedObjects": {"Status": "Enabled"}},
        "DeleteMarkerReplication": {"Status": "Enabled"},
        "Destination": {"Bucket": "arn:aws:s3:::backup"},
    }
    s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration={"Role": "any", "Rules": [rule]})
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}/settings/replication")
    page.get_by_label("Objects whose names begin with").fill("")
    page.get_by_role("checkbox", name="Also delete objects there").uncheck()
    target = page.get_by_label("Name of the target")
    target.fill("unknown")
    save = page.get_by_role("button", name="Save")
    save.click()
    expect(page.get_by_role("alert")).to_contain_text("the name of a target")
    target.fill("backup")
    save.click()
    expect(save).to_be_hidden()
    rule |= {"Filter": {"Prefix": ""}, "DeleteMarkerReplication": {"Status": "Disabled"}}
    assert s3.get_bucket_replication(Bucket=bucket)["ReplicationConfiguration"] == {"Role": "any", "Rules": [rule]}
    removals = page.get_by_role("checkbox", name="Also delete versions there")
    expect(removals).not_to_be_checked()
    for change in (removals.check, lambda: page.get_by_label("Objects whose names begin with").fill("a/")):
        change()
        save.click()
        expect(save).to_be_hidden()
        page.reload()
        expect(removals).to_be_checked()


def test_folders_are_downloaded_and_links_do_not_reach_the_admin_api(page, server, s3, bucket):
    for key in ("folder/a", "folder/b/c", "other"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    expect(page.get_by_text("Anybody can read from this bucket")).to_be_visible()
    page.get_by_label("Select folder").check()
    page.get_by_role("button", name="Show the size").click()
    expect(page.get_by_text("1 selected, 2 objects in folders, 18 B")).to_be_visible()
    # For the size, the whole folder was listed. An upload elsewhere must not repeat that.
    listed = []
    page.on("request", lambda request: "prefix=folder" in request.url and listed.append(request.url))
    page.get_by_label("Files", exact=True).set_input_files({"name": "new", "mimeType": "text/plain", "buffer": b"new"})
    expect(page.get_by_role("link", name="new", exact=True)).to_be_visible()
    assert not listed
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    with zipfile.ZipFile(download.value.path()) as archive:
        assert archive.namelist() == ["folder/a", "folder/b/c"]

    page.goto(f"{CONSOLE}#/buckets/{bucket}?object=")
    expect(page.get_by_role("link", name="other")).to_be_visible()
    expect(page.get_by_role("dialog")).to_be_hidden()
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=folder")
    expect(page.get_by_role("table", name="Objects").get_by_role("link")).to_have_text(["b", "a"])
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=scratch/&object=folder/a")
    page.get_by_role("dialog", name="a", exact=True).get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_role("dialog", name="Delete a?")).to_contain_text(f"{bucket}/folder/a")
    page.goto(f"{CONSOLE}#/buckets/{bucket}?object=other")
    expect(page.get_by_role("dialog", name="other", exact=True)).to_be_visible()
    expect(page.get_by_role("dialog", name="Delete other?")).to_be_hidden()
    page.goto(f"{CONSOLE}#/buckets/buckets?object=admin/v1/master-keys/former")
    expect(page.get_by_text("There is no such page")).to_be_visible()


def test_a_folder_is_searched_and_sorted(page, server, s3, bucket):
    for key, size in {"annual report.pdf": 3, "b": 9, "c": 5}.items():
        s3.put_object(Bucket=bucket, Key=key, Body=bytes(size))
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}")
    names = page.get_by_role("table", name="Objects").get_by_role("link")
    expect(names).to_have_text(["annual report.pdf", "b", "c"])
    page.get_by_role("button", name="Size").click()
    expect(names).to_have_text(["b", "c", "annual report.pdf"])
    page.get_by_label("Select b", exact=True).check()
    page.get_by_label("Select annual report.pdf").click(modifiers=["Shift"])
    expect(page.get_by_text("3 selected, 17 B")).to_be_visible()
    page.get_by_label("Search this folder").fill("REPORT")
    expect(names).to_have_text(["annual report.pdf"])
    page.get_by_label("Search this folder").fill("")
    names.filter(has_text=re.compile("^b$")).click()
    page.get_by_role("dialog", name="b").get_by_role("button", name="Next object").click()
    expect(page.get_by_role("dialog", name="c").get_by_role("button", name="Previous object")).to_be_enabled()


def test_objects_are_moved_and_copied_but_never_replaced(page, server, s3, bucket):
    for key in ("in/old/a", "in/old/b/c", "in/x", "out/x"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=in/")

    def transfer(entry, how, **fields):
        page.get_by_label(f"Select {entry}", exact=True).check()
        page.get_by_role("button", name="Copy or move…").click()
        dialog = page.get_by_role("dialog", name=f"Copy or move {entry}")
        dialog.get_by_text(how, exact=True).first.click()
        for label, value in fields.items():
            dialog.get_by_label(label, exact=True).fill(value)
        dialog.get_by_role("button", name=how, exact=True).click()
        return dialog

    def contents():
        keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]]
        return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read().decode() for key in keys}

    transfer("old", "Move", Name="new")
    expect(page.get_by_label("Select new")).to_be_visible()
    expected = {"in/new/a": "in/old/a", "in/new/b/c": "in/old/b/c", "in/x": "in/x", "out/x": "out/x"}
    assert contents() == expected
    expect(transfer("x", "Copy", Folder="out").get_by_role("alert")).to_contain_text("exists already")
    page.keyboard.press("Escape")
    assert contents() == expected

    # Here objects cannot be renamed, so they are copied and deleted.
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    transfer("x", "Move", Folder="/moved/here", Name="y")
    expect(page.get_by_label("Select x")).to_be_hidden()
    expected["moved/here/y"] = expected.pop("in/x")
    assert contents() == expected
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=in/&versions=yes")
    page.get_by_label("Select x", exact=True).first.check()
    page.get_by_role("button", name="Restore").click()
    expect(page.get_by_text("1 object restored")).to_be_visible()
    expected["in/x"] = "in/x"
    assert contents() == expected

    page.goto(f"{CONSOLE}#/buckets/{bucket}")
    page.get_by_label("Select in", exact=True).check()
    page.get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    page.get_by_role("button", name="Undo").click()
    expect(page.get_by_text("3 objects restored")).to_be_visible()
    assert contents() == expected


def test_what_is_moved_into_a_selected_folder_is_not_moved_again(page, server, s3, bucket):
    for key in ("data/data/img/1", "data/img/2"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}?prefix=data/")
    for name in ("data", "img"):
        page.get_by_label(f"Select {name}", exact=True).check()
    page.get_by_role("button", name="Copy or move").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Folder", exact=True).fill("")
    dialog.get_by_role("button", name="Move", exact=True).click()
    expect(dialog).to_be_hidden()
    assert [one["Key"] for one in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["data/img/1", "img/2"]


def test_a_move_warns_of_the_versions_that_it_destroys(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"old")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="k", Body=b"new")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}")
    page.get_by_label("Select k", exact=True).check()
    page.get_by_role("button", name="Copy or move").click()
    expect(page.get_by_role("dialog")).to_contain_text("deleted permanently")
    expect(page.get_by_role("dialog")).not_to_contain_text("Old versions stay")


@pytest.mark.parametrize("how", ["Copy", "Move"])
def test_a_copy_or_move_replaces_no_old_version(page, server, s3, bucket, how):
    s3.put_object(Bucket=bucket, Key="deleted", Body=b"old")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.delete_object(Bucket=bucket, Key="deleted")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    s3.put_object(Bucket=bucket, Key="k", Body=b"new")
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}")
    page.get_by_label("Select k", exact=True).check()
    page.get_by_role("button", name="Copy or move").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_text(how, exact=True).first.click()
    dialog.get_by_label("Name", exact=True).fill("deleted")
    dialog.get_by_role("button", name=how, exact=True).click()
    expect(dialog.get_by_role("alert")).to_contain_text("as an old version")
    assert s3.get_object(Bucket=bucket, Key="deleted", VersionId="null")["Body"].read() == b"old"

    dialog.get_by_label("Name", exact=True).fill("unused")
    dialog.get_by_role("button", name=how, exact=True).click()
    expect(dialog).to_be_hidden()
    assert s3.get_object(Bucket=bucket, Key="unused")["Body"].read() == b"new"


def test_restoring_a_version_destroys_no_other(page, server, s3, bucket):
    for status in ("Enabled", "Suspended"):
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})
        s3.put_object(Bucket=bucket, Key="k", Body=status.encode())
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}?object=k")
    page.get_by_role("tab", name="Versions").click()
    page.get_by_role("button", name="Restore").click()
    expect(page.get_by_text("would permanently replace another version")).to_be_visible()
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"Suspended"


def test_saving_properties_destroys_no_old_version(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", Body=b"old")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="k", Body=b"new")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}?object=k")
    page.get_by_role("tab", name="Properties").click()
    page.get_by_label("Content type").fill("text/html")
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text("would permanently replace another version")).to_be_visible()
    assert s3.get_object(Bucket=bucket, Key="k", VersionId="null")["Body"].read() == b"old"


def test_restoring_a_deleted_object_deletes_no_newer_one(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    s3.put_object(Bucket=bucket, Key="k", Body=b"old")
    s3.delete_object(Bucket=bucket, Key="k")
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}?versions=yes")
    page.get_by_label("Select k", exact=True).check()
    s3.put_object(Bucket=bucket, Key="k", Body=b"new")
    page.get_by_role("button", name="Restore").click()
    expect(page.get_by_text("1 object restored")).to_be_visible()
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"new"


@pytest.mark.parametrize("is_selected", [True, False])
def test_deleting_a_delete_marker_deletes_no_newer_object(page, server, s3, bucket, is_selected):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    s3.put_object(Bucket=bucket, Key="k", Body=b"old")
    if is_selected:
        s3.delete_object(Bucket=bucket, Key="k")
    sign_in(page, server.access_key, server.secret_key)
    if is_selected:
        page.goto(f"{CONSOLE}#/buckets/{bucket}?versions=yes")
        page.get_by_label("Select k", exact=True).check()
        page.get_by_role("button", name="Delete", exact=True).click()
    else:
        page.goto(f"{CONSOLE}#/buckets/{bucket}?object=k")
        tab = page.get_by_role("tab", name="Versions")
        expect(tab).to_be_visible()
        s3.delete_object(Bucket=bucket, Key="k")
        tab.click()
        page.get_by_role("button", name="Delete this version").click()
    dialog = page.get_by_role("dialog").filter(has_text="the newest remaining version is shown again")
    expect(dialog).to_be_visible()
    s3.put_object(Bucket=bucket, Key="k", Body=b"new")
    dialog.get_by_role("button", name="Delete", exact=True).click()
    expect(dialog).to_be_hidden()
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"new"


def test_a_copy_keeps_its_encryption_and_a_link_its_version(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    kept = {"ServerSideEncryption": "AES256", "StorageClass": "STANDARD_IA", "WebsiteRedirectLocation": "/new"}
    s3.put_object(Bucket=bucket, Key="page", Body=b"one", **kept)
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    page.get_by_role("link", name="page").click()
    page.get_by_role("tab", name="Properties").click()
    page.get_by_label("Content type").fill("text/html")
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_role("button", name="Save", exact=True)).to_be_hidden()
    head = s3.head_object(Bucket=bucket, Key="page")
    expected = {"ContentType": "text/html", **kept}
    assert {name: head.get(name) for name in expected} == expected

    page.get_by_role("button", name="Share").click()
    page.get_by_role("button", name="Use a presigned URL").click()
    page.get_by_role("button", name="Create link").click()
    url = page.get_by_role("textbox", name="Link", exact=True).input_value()
    s3.put_object(Bucket=bucket, Key="page", Body=b"two")
    with urllib.request.urlopen(url, timeout=10) as answer:
        assert answer.read() == b"one"


def test_leaving_the_page_stops_a_deletion(page, server, s3, bucket):
    for number in range(3):
        s3.put_object(Bucket=bucket, Key=f"folder-{number}/a")
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    page.get_by_label("Select all that are loaded").check()
    page.get_by_role("button", name="Delete").click()

    def leave_and_go_on(route):
        page.evaluate("location.hash = '#/'")
        route.continue_()

    page.route("**/*?delete=*", leave_and_go_on)
    # The console lists the last folder when it has finished with the others.
    with page.expect_response(lambda response: "prefix=folder-2" in response.url):
        page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("heading", name=bucket)).to_be_hidden()
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 2


def test_users_manage_their_own_access_keys(page, server, s3, bucket):
    # As `mc` and the migration make them.
    name, own = f"Łukasz of/{bucket}", "grüne wiese "
    admin = minio_admin(server.endpoint.removeprefix("http://"), server.access_key, server.secret_key)
    admin.user_add(name, own)
    admin.attach_policy(["readonly"], user=name)
    sign_in(page, name, own)
    go(page, "Users and access")
    # Who may see no users begins with their own keys.
    expect(page.get_by_role("row", name="You signed in with it")).to_contain_text(name)
    iam = boto3.client(
        "iam",
        endpoint_url=server.endpoint,
        region_name="us-east-1",
        aws_access_key_id=server.access_key,
        aws_secret_access_key=server.secret_key,
    )

    page.clock.install()
    page.reload()
    last_use = page.get_by_role("row", name="You signed in with it").get_by_role("cell").nth(3)
    expect(last_use).not_to_be_empty()
    sent = []
    page.on("request", lambda request: sent.append(request.post_data or ""))
    with page.expect_request(lambda request: "ListAccessKeys" in (request.post_data or "")):
        page.clock.fast_forward(30_000)
    page.get_by_role("button", name="Create access key").click()
    create = page.get_by_role("button", name="Create", exact=True)
    expect(create).to_be_disabled()
    # There may be hundreds of keys, and nodes report once an hour when they were used.
    assert not any("GetAccessKeyLastUsed" in body for body in sent), sent
    confirm(page, "wrong", "Create")
    expect(page.get_by_role("alert")).to_contain_text("The secret key is wrong")
    confirm(page, own, "Create")
    access_key, secret_key = (page.get_by_role("dialog").locator("code").nth(line).inner_text() for line in (0, 1))
    page.get_by_role("button", name="Done").click()
    other = server.client(access_key, secret_key)
    other.list_buckets()

    page.get_by_role("button", name=f"Disable {access_key}").click()
    confirm(page, own, "Disable")
    expect(page.get_by_role("button", name=f"Enable {access_key}")).to_be_visible()
    with pytest.raises(other.exceptions.ClientError, match="InvalidAccessKeyId"):
        other.list_buckets()
    page.get_by_role("button", name=f"Delete {access_key}").click()
    confirm(page, own, "Delete")
    expect(page.get_by_text(access_key, exact=True)).to_be_hidden()
    assert [key["AccessKeyId"] for key in iam.list_access_keys(UserName=name)["AccessKeyMetadata"]] == [name]
    server.control("user", "remove", name, check=True)


@pytest.mark.long
def test_an_administrator_who_is_not_root_creates_users(page, server, bucket):
    admin, name = f"admin-{bucket}", f"user-{bucket}"
    created = server.control("user", "add", admin, "--policy", "consoleAdmin", "--json", check=True)
    sign_in(page, admin, json.loads(created.stdout)["secretKey"])
    go(page, "Users and access")
    page.get_by_role("button", name="Create user").click()
    page.get_by_role("textbox", name="Name", exact=True).fill(name)
    # The server makes no lasting access keys for a session of a user.
    confirm(page, json.loads(created.stdout)["secretKey"], "Create")
    page.get_by_role("button", name="Done").click()
    expect(page.get_by_role("link", name=name)).to_be_visible()
    # A program that moves here keeps its keys.
    page.get_by_role("link", name=name).click()
    page.get_by_role("button", name="Create access key").click()
    dialog = page.get_by_role("dialog", name="Create an access key")
    dialog.get_by_role("switch", name="Use keys from another system").click()
    dialog.get_by_role("textbox", name="Access key", exact=True).fill(f"app-{bucket}")
    dialog.get_by_role("textbox", name="Secret key", exact=True).fill("its-former-secret-key-0001")
    confirm(page, json.loads(created.stdout)["secretKey"], "Create")
    page.get_by_role("button", name="Done").click()
    program = server.client(f"app-{bucket}", "its-former-secret-key-0001")
    # The key is valid, but its user has no policy yet.
    with pytest.raises(program.exceptions.ClientError, match="AccessDenied"):
        program.list_buckets()

    # Somebody may see users, but not groups.
    page.route("**/identities", lambda route: refuse(route) if "listGroups" in route.request.post_data else route.continue_())
    page.goto(f"{CONSOLE}#/access/policies/consoleAdmin")
    page.reload()
    policy = page.get_by_role("dialog", name="consoleAdmin")
    expect(policy.get_by_role("row", name="Users")).to_contain_text(admin)
    expect(policy.get_by_role("row", name="Groups")).to_contain_text("Not for you.")
    page.goto(f"{CONSOLE}#/access/users/{name}")
    expect(page.get_by_role("dialog", name=name)).to_contain_text("Not for you.")
    for user in (name, admin):
        server.control("user", "remove", user, check=True)


def test_an_account_gets_limits(page, server, bucket_name):
    server.control("account", "add", bucket_name, check=True)
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/access/accounts")
    row = page.get_by_role("row").filter(has_text=bucket_name)
    row.get_by_role("button", name="Limits…").click()
    dialog = page.get_by_role("dialog", name=f"Limits of {bucket_name}")
    dialog.get_by_label("Size of all buckets together").fill("1 TiB")
    dialog.get_by_label("Objects and old versions").fill("9")
    dialog.get_by_label("Requests per second").fill("50")
    dialog.get_by_role("button", name="Save").click()
    expect(row).to_contain_text("0 B of 1 TiB")
    accounts = json.loads(server.control("account", "list", "--json", check=True).stdout)
    (account,) = [account for account in accounts if account["name"] == bucket_name]
    assert (account["quotaBytes"], account["quotaObjects"], account["limits"]) == (2**40, 9, {"requestsPerSecond": 50})
    server.control("account", "remove", bucket_name, check=True)


def test_a_user_gets_a_quota(page, server, bucket_name):
    server.control("user", "add", bucket_name, check=True)
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/access/users/{bucket_name}")
    dialog = page.get_by_role("dialog", name=bucket_name)
    expect(dialog).to_contain_text("Now 0 B")
    dialog.get_by_label("Size", exact=True).fill("1 TiB")
    dialog.get_by_label("Objects and old versions").fill("9")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_role("button", name="Save")).to_be_hidden()
    assert server.control("user", "quota", bucket_name, check=True).stdout == f"{bucket_name}: 0 B of 1 TiB used, 0 of 9 objects\n"
    server.control("user", "remove", bucket_name, check=True)


def confirm(page, secret_key, action):
    page.get_by_role("dialog").get_by_role("textbox", name="Your secret key").fill(secret_key)
    page.get_by_role("dialog").get_by_role("button", name=action, exact=True).click()


@pytest.mark.long
def test_a_slow_request_is_explained(page, server, s3, bucket):
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Live requests")
    expect(page.get_by_text("No requests yet").or_(page.get_by_role("table", name="Requests"))).to_be_visible()
    request_id = upload_slowly(s3.generate_presigned_url("put_object", Params={"Bucket": bucket, "Key": "slow"}))
    # From now on the nodes only tell what the filter wants.
    expect(page.get_by_role("button", name="PutObject").first).to_be_visible()
    page.get_by_label("Bucket, key, user").fill(f"{bucket}/slow")
    page.get_by_role("button", name="PutObject").click()
    details = page.get_by_role("dialog", name="PutObject")
    expect(details.get_by_text("the client sent the body slowly")).to_be_visible()
    expect(details.get_by_role("listitem").filter(has_text="Client sends the body")).to_contain_text("ms")
    page.keyboard.press("Escape")

    page.get_by_role("tab", name="Slowest of the last hour").click()
    page.get_by_label("Request id").fill(request_id)
    page.get_by_role("button", name="Explain").click()
    expect(details.get_by_text("the client sent the body slowly")).to_be_visible()
    page.keyboard.press("Escape")
    page.get_by_label("Request id").fill("123")
    page.get_by_role("button", name="Explain").click()
    expect(page.get_by_role("dialog")).to_contain_text("No node remembers this request")


def upload_slowly(url):
    """Returns the id of the request."""
    host, path = url.removeprefix("http://").split("/", 1)
    connection = http.client.HTTPConnection(host, timeout=10)
    connection.putrequest("PUT", f"/{path}")
    connection.putheader("Content-Length", "4")
    connection.endheaders(b"ab")
    time.sleep(0.5)
    connection.send(b"cd")
    answer = connection.getresponse()
    assert answer.status == 200, answer.read()
    connection.close()
    return answer.headers["x-amz-request-id"]


@pytest.mark.long
def test_parquet_files_are_shown(page, server, s3, bucket):
    content = (REPOSITORY / "tools/console/src/pages/objects/two_rows.parquet").read_bytes()
    s3.put_object(Bucket=bucket, Key="colors.parquet", Body=content)
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Buckets")
    page.get_by_role("link", name=bucket).click()
    page.get_by_role("link", name="colors.parquet").click()
    expect(page.get_by_text("2 rows, 2 columns")).to_be_visible()
    expect(page.get_by_role("row", name="green 5")).to_be_visible()


def open_query(page, bucket, key, version=None):
    page.evaluate("name => location.hash = name", f"#/buckets/{bucket}?object={key}" + (f"&version={version}" if version else ""))
    details = page.get_by_role("dialog", name=key)
    details.get_by_role("tab", name="Query").click()
    expect(details.get_by_label("SQL")).to_have_value("SELECT * FROM S3Object s LIMIT 100")
    return details


def run_query(details, sql=None):
    if sql:
        details.get_by_label("SQL").fill(sql)
    details.get_by_role("button", name="Run").click()


def test_a_query_shows_a_table(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    content = gzip.compress('city\t2024\n<b>Zürich</b>\t7\n#1, Bern\t"two\nlines"\n'.encode())
    old = s3.put_object(Bucket=bucket, Key="cities.tsv.gz", Body=content)["VersionId"]
    s3.put_object(Bucket=bucket, Key="cities.tsv.gz", Body=gzip.compress(b"city\nnewer\n"))
    s3.put_object(Bucket=bucket, Key="events", Body=b'{"id": 9007199254740993, "at": {"x": [1]}}\n{"id": null}\n')
    s3.upload_file(REPOSITORY / "tools/console/src/pages/objects/two_rows.parquet", bucket, "colors.parquet")
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_role("navigation")).to_be_visible()

    details = open_query(page, bucket, "cities.tsv.gz", old)
    run_query(details)
    expect(details.locator("th, td")).to_have_text(["city", "2024", "<b>Zürich</b>", "7", "#1, Bern", "two lines"])
    expect(details.get_by_role("status")).to_have_text(f"2 rows. Scanned {len(content)} B of {len(content)} B.")
    details.get_by_role("combobox", name="First line").click()
    page.get_by_role("option", name="Data").click()
    details.get_by_label("SQL").fill("SELECT _2 FROM S3Object WHERE _1 < 'd' AND _1 > 'b'")
    page.keyboard.press("Control+Enter")
    expect(details.locator("th, td")).to_have_text(["_2", "2024"])

    details = open_query(page, bucket, "events")
    details.get_by_role("combobox", name="Format").click()
    page.get_by_role("option", name="JSON lines").click()
    run_query(details)
    expect(details.locator("th, td")).to_have_text(["id", "at", "9007199254740993", '{"x":[1]}', "null", ""])

    details = open_query(page, bucket, "colors.parquet")
    run_query(details)
    expect(details.get_by_role("row", name="green 5")).to_be_visible()


@pytest.mark.long
def test_a_query_that_does_not_complete_says_why(page, server, s3, bucket):
    # The server has sent results before it reads the last row.
    numbers = b"".join(b"%d,%b\n" % (number, b"x" * 900) for number in range(6000))
    s3.put_object(Bucket=bucket, Key="numbers.csv", Body=b"n,text\n" + numbers + b"many,\n")
    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_role("navigation")).to_be_visible()
    details = open_query(page, bucket, "numbers.csv")
    status, rows = details.get_by_role("status"), details.locator("tbody tr")

    with page.expect_response("**/numbers.csv?select*") as answer:
        run_query(details, "SELECT * FROM S3Object WHERE")
    assert answer.value.status == 400
    with pytest.raises(s3.exceptions.ClientError) as refused:
        formats = {"ExpressionType": "SQL", "InputSerialization": {"CSV": {}}, "OutputSerialization": {"JSON": {}}}
        s3.select_object_content(Bucket=bucket, Key="numbers.csv", Expression="SELECT * FROM S3Object WHERE", **formats)
    expect(details.get_by_role("alert")).to_contain_text(refused.value.response["Error"]["Message"])

    with page.expect_response("**/numbers.csv?select*") as answer:
        run_query(details, "SELECT * FROM S3Object WHERE CAST(n AS INT) < 500")
    assert answer.value.status == 200
    expect(details.get_by_role("alert")).to_contain_text("many")
    expect(status).to_contain_text("Failed after 500 rows.")

    run_query(details, "SELECT n FROM S3Object")
    expect(status).to_contain_text("The first 1,000 rows. There are more")
    expect(rows).to_have_count(1000)

    # The request gets no answer.
    page.route("**/numbers.csv?select*", lambda route: None)
    with page.expect_request("**/numbers.csv?select*"):
        run_query(details)
    expect(details.get_by_role("progressbar")).to_be_attached()
    with page.expect_event("requestfailed", lambda request: "?select" in request.url):
        details.get_by_role("button", name="Cancel").click()
    expect(status).to_have_text("Cancelled after 0 rows.")
    with page.expect_request("**/numbers.csv?select*"):
        run_query(details)
    with page.expect_event("requestfailed", lambda request: "?select" in request.url):
        details.get_by_role("tab", name="Versions").click()
    details.get_by_role("tab", name="Query").click()
    page.unroute("**/numbers.csv?select*")

    page.route("**/numbers.csv?select*", lambda route: route.fulfill(body=""))
    run_query(details)
    expect(details.get_by_role("alert")).to_contain_text("The answer ended before the query did.")


@pytest.mark.without_server
def test_a_node_that_is_needed_is_only_drained_anyway(page, server):
    sign_in(page, server.access_key, server.secret_key)
    go(page, "Nodes and disks")
    page.get_by_role("button", name=server.name, exact=True).click()
    page.get_by_role("button", name="Drain…").click()
    dialog = page.get_by_role("dialog", name="Drain ")
    expect(dialog).to_contain_text("Without it set 0 (2+2) could not be read")
    expect(dialog.get_by_role("button", name="Drain it anyway")).to_be_enabled()
    page.go_back()
    expect(dialog).to_be_hidden()
    page.get_by_role("button", name=server.name, exact=True).click()
    expect(page.get_by_role("button", name="Drain…")).to_be_visible()
    expect(dialog).to_be_hidden()


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.without_server
def test_a_deployment_of_1000_disks_stays_smooth(page, server):
    large = LargeDeployment(server.info())
    large.lose(777)
    answers = []

    def answer(route):
        route.fulfill(json=large.answer())
        answers.append(route)

    page.route("**/admin/v1/info*", answer)
    page.route("**/admin/v1/activity*", lambda route: route.fulfill(json=large.activity(route.fetch().json())))
    cpu_seconds = cpu_meter(page)

    def seconds_of_update():
        count, before = len(answers), cpu_seconds()
        while len(answers) == count:
            page.wait_for_timeout(20)
        page.wait_for_timeout(300)
        return cpu_seconds() - before

    sign_in(page, server.access_key, server.secret_key)
    expect(page.get_by_role("status").filter(has_text="1 of 1000 disks not ok")).to_be_visible()
    overview = min(seconds_of_update() for _ in range(2))

    before = cpu_seconds()
    go(page, "Nodes and disks")
    expect(page.get_by_role("button", name="disk8 missing")).to_be_visible()
    drawn = cpu_seconds() - before
    nodes = min(seconds_of_update() for _ in range(2))
    assert max(drawn / LARGE_PAGE_SECONDS_MAX, max(overview, nodes) / LARGE_UPDATE_SECONDS_MAX) < slowness(), (drawn, overview, nodes)

    page.get_by_label("Node or directory of a disk").fill("node042")
    expect(page.get_by_role("button", name="node042")).to_have_count(11)
    page.get_by_role("button", name="node042.storage.example:9100", exact=True).click()
    expect(page.get_by_role("dialog", name="node042")).to_contain_text("10 of 10")


@pytest.mark.long
def test_a_site_is_added_limited_and_removed(page):
    with deployments("east", "west") as (east, west):
        page.goto(f"{east.endpoint}{CONSOLE}")
        page.get_by_label("Access key").fill(east.access_key)
        page.get_by_role("textbox", name="Secret key").fill(east.secret_key)
        page.get_by_role("button", name="Sign in").click()
        go(page, "Sites")
        expect(page.get_by_text("No other sites")).to_be_visible()

        def act(button, fields, confirm):
            page.get_by_role("button", name=button).click()
            dialog = page.get_by_role("dialog")
            for label, text in fields.items():
                dialog.get_by_role("textbox", name=label).fill(text)
            dialog.get_by_role("button", name=confirm).click()
            expect(dialog).to_be_hidden()

        other = {"Name of the other": "west", "URL of the other": west.endpoint, "Access key": west.access_key}
        act("Add a site", other | {"Secret key": west.secret_key}, "Add")
        expect(page.get_by_text("up to date")).to_be_visible()
        assert west.others()["main"]["address"]["url"] == east.endpoint
        act("Change", {"Limit per second": "50 MiB"}, "Save")
        expect(page.get_by_text("/s from each node")).to_be_visible()
        assert east.others()["west"]["bytesPerSecondMax"] == 50 * MIB
        west.kill()
        expect(page.get_by_text("away for")).to_be_visible()
        expect(page.get_by_role("note").first).to_be_visible()
        page.evaluate(AXE.read_text())
        assert barriers(page, "light", WCAG) == []
        act("Remove", {"to confirm": "west"}, "Remove")
        expect(page.get_by_text("No other sites")).to_be_visible()


def add_gateway(server, name, store):
    store.client().create_bucket(Bucket="theirs")
    keys = ("--remote-access-key", store.access_key, "--remote-secret-file", store.secret_file)
    server.control("gateway", "add", name, "--remote-endpoint", store.endpoint, "--bucket", "theirs", *keys, check=True)


@pytest.mark.long
def test_a_gateway_bucket_is_offered_only_what_it_can_have(page, server, bucket_name):
    with deployments("store") as (store,):
        add_gateway(server, bucket_name, store)
        sign_in(page, server.access_key, server.secret_key)
        go(page, "Buckets")
        page.goto(f"{page.url}/{bucket_name}/settings/lifecycle")
        expect(page.get_by_role("tab")).to_have_text(["General", "Access", "CORS", "Website"])
        expect(page.get_by_role("heading", name="Request limits")).to_be_visible()
        expect(page.get_by_role("heading", name=re.compile("Versioning|Object lock|Quota|encryption|Deduplication"))).to_have_count(0)
        server.control("gateway", "remove", bucket_name, check=True)


@pytest.mark.long
def test_a_bucket_is_only_emptied_if_it_can_be_deleted(page, server, s3, bucket):
    fork, gateway = f"{bucket}-fork", f"{bucket}-gateway"
    with deployments("store") as (store,):
        add_gateway(server, gateway, store)
        store.client().put_object(Bucket="theirs", Key="kept", Body=b"theirs")
        s3.put_object(Bucket=bucket, Key="kept", Body=b"ours")
        server.control("bucket", "fork", bucket, fork, check=True)
        sign_in(page, server.access_key, server.secret_key)
        go(page, "Buckets")
        page.get_by_label("Search by name").fill(bucket)
        for name, kind in ((fork, "fork"), (gateway, "gateway")):
            expect(page.get_by_role("row").filter(has_text=name).get_by_text(kind, exact=True)).to_be_visible()
        dialog = page.get_by_role("dialog")

        def delete(name, refusal=None):
            page.get_by_role("button", name=f"Actions for {name}", exact=True).click()
            page.get_by_role("menuitem", name="Delete").click()
            dialog.get_by_label("Delete all objects").check()
            dialog.get_by_label("to confirm").fill(name)
            dialog.get_by_role("button", name="Delete bucket").click()
            if refusal:
                expect(dialog.get_by_role("alert")).to_contain_text(refusal)
                dialog.get_by_role("button", name="Cancel").click()
            expect(dialog).to_be_hidden()

        delete(gateway, "bucketsctl gateway remove")
        assert store.keys("theirs") == ["kept"]
        server.control("gateway", "remove", gateway, check=True)
    delete(bucket, "The bucket has snapshots")
    delete(fork)
    assert fork not in [found["Name"] for found in s3.list_buckets()["Buckets"]]
    assert s3.get_object(Bucket=bucket, Key="kept")["Body"].read() == b"ours"
