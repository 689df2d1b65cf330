"""Whole folders in the web console: as they were at a time, searched with their subfolders, and saved as zip files."""

import concurrent.futures
import datetime
import gzip
import json
import pathlib
import random
import re
import time
import zipfile

import pytest
from playwright.sync_api import expect

import test_console
from bodies import MIB
from server_command import Server
from test_console import AXE, CONSOLE, WCAG, barriers, go, sign_in
from test_console_access import enter, show
from test_damaged_blocks import flip

browser = test_console.browser
page = test_console.page


@pytest.fixture
def versioned(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


def put(s3, bucket, objects):
    """`objects` has pairs of a key and a body."""
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda pair: s3.put_object(Bucket=bucket, Key=pair[0], Body=pair[1]), objects))


def contents(s3, bucket):
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def next_second():
    """Returns a whole second that is after all earlier writes, and before all later ones."""
    second = int(time.time()) + 1
    time.sleep(second + 0.05 - time.time())
    return second


def open_folder(page, server, bucket, query=""):
    sign_in(page, server.access_key, server.secret_key, server.endpoint)
    expect(page.get_by_role("navigation").get_by_role("link", name="Buckets").first).to_be_visible()
    page.goto(f"{server.endpoint}{CONSOLE}#/buckets/{bucket}?{query}")


def names(page):
    return page.get_by_role("table", name="Objects").get_by_role("link")


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def saved(page, name):
    with page.expect_download() as download:
        button(page, name).click()
    return download.value


def check_barriers(page):
    page.evaluate(AXE.read_text())
    assert barriers(page, "light", WCAG) == []


def make_a_mistake(s3, bucket):
    """Returns a time before the mistake, and what the bucket held then."""
    put(s3, bucket, [(key, b"good") for key in ("a/changed", "a/deleted", "a/revived", "a/same", "a/sub/x", "a/gone/x", "other")])
    for key in ("a/revived", "a/gone/x"):
        s3.delete_object(Bucket=bucket, Key=key)
    before, second = contents(s3, bucket), next_second()
    put(s3, bucket, [(key, b"bad") for key in ("a/changed", "a/revived", "a/added", "a/new/x", "other")])
    for key in ("a/deleted", "a/sub/x"):
        s3.delete_object(Bucket=bucket, Key=key)
    return second, before


def test_a_folder_is_shown_as_it_was(page, server, s3, versioned):
    second, _ = make_a_mistake(s3, versioned)
    page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Kolkata"})
    local = datetime.datetime.fromtimestamp(second, datetime.timezone(datetime.timedelta(hours=5, minutes=30)))
    open_folder(page, server, versioned, "prefix=a/")
    present = ["new", "added", "changed", "revived", "same"]
    expect(names(page)).to_have_text(present)
    button(page, "Rewind…").click()
    page.get_by_label("Date and time").fill("2999-01-01T00:00")
    expect(page.get_by_text("This time is in the future.")).to_be_visible()
    expect(button(page, "Show")).to_be_disabled()
    # The field leaves out seconds that are 0.
    page.get_by_label("Date and time").fill(local.strftime("%Y-%m-%dT%H:%M:%S").removesuffix(":00"))
    button(page, "Show").click()
    expect(names(page)).to_have_text(["sub", "changed", "deleted", "same"])
    assert f"at={second}000" in page.url
    check_barriers(page)

    page.get_by_label("Select changed").check()
    assert pathlib.Path(saved(page, "Download").path()).read_bytes() == b"good"
    for name in ("Delete", "Upload", "Save as zip"):
        expect(button(page, name)).to_have_count(0)
    page.get_by_label("Select sub").check()
    expect(button(page, "Download")).to_have_count(0)
    page.get_by_role("link", name="sub", exact=True).click()
    page.get_by_role("link", name="x", exact=True).click()
    button(page, "Show it as text").click()
    expect(page.get_by_role("dialog").get_by_text("good", exact=True)).to_be_visible()
    page.keyboard.press("Escape")
    page.get_by_role("navigation", name="Folders").get_by_role("link", name="a", exact=True).click()
    page.get_by_label("Search this folder").fill("x")
    button(page, "Search the subfolders").click()
    expect(names(page)).to_have_text(["sub/x"])
    page.get_by_label("Search this folder").fill("")
    page.set_viewport_size({"width": 390, "height": 800})
    expect(page.locator("html")).to_have_js_property("scrollWidth", 390)
    page.get_by_role("link", name="Back to the present").click()
    expect(names(page)).to_have_text(present)


@pytest.mark.full
def test_the_past_is_found_among_many_versions(page, server, s3, versioned):
    put(s3, versioned, [("busy", b"older")] * 1100)
    put(s3, versioned, [("busy", b"wanted"), ("quiet", b"")])
    second = next_second()
    put(s3, versioned, [("busy", b"newer")] * 1100)
    open_folder(page, server, versioned, f"at={second}000")
    expect(page.get_by_text("2 entries", exact=True)).to_be_visible()
    expect(names(page)).to_have_text(["busy", "quiet"])
    page.get_by_label("Select busy").check()
    assert pathlib.Path(saved(page, "Download").path()).read_bytes() == b"wanted"
    page.goto(f"{CONSOLE}#/buckets/{versioned}?at=1000")
    expect(page.get_by_text("Nothing was here at that time")).to_be_visible()


def test_rewind_is_only_offered_with_versions(page, server, s3, bucket):
    open_folder(page, server, bucket)
    expect(page.get_by_text("Nothing here yet")).to_be_visible()
    expect(button(page, "Rewind…")).to_have_count(0)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    page.reload()
    button(page, "Rewind…").click()
    button(page, "Show").click()
    expect(page.get_by_text("Versioning is not enabled, so the folder cannot be restored.")).to_be_visible()
    expect(button(page, "Restore this folder…")).to_have_count(0)


@pytest.mark.parametrize("hides_added", [False, True])
def test_a_folder_is_restored(page, server, s3, versioned, hides_added):
    second, before = make_a_mistake(s3, versioned)
    mistaken = contents(s3, versioned)
    open_folder(page, server, versioned, f"prefix=a/&at={second}000")
    button(page, "Restore this folder…").click()
    dialog = page.get_by_role("dialog", name="Restore this folder")
    expect(dialog.get_by_role("listitem")).to_contain_text(
        ["1 object will get", "2 deleted objects will return", "1 object will be deleted"]
    )
    expect(dialog.get_by_role("checkbox")).to_have_count(1)
    hide = dialog.get_by_label("Hide 2 objects")
    expect(hide).not_to_be_checked()
    hide.set_checked(hides_added)
    check_barriers(page)
    assert contents(s3, versioned) == mistaken
    # Nobody has agreed to undo a change that is made after the count.
    s3.put_object(Bucket=versioned, Key="a/same", Body=b"meanwhile")
    button(dialog, "Restore").click()
    button(dialog, "Show the present folder").click()
    added = {} if hides_added else {"a/added": b"bad", "a/new/x": b"bad"}
    assert contents(s3, versioned) == before | added | {"other": b"bad", "a/same": b"meanwhile"}
    expect(page.get_by_role("link", name="deleted", exact=True)).to_be_visible()

    go(page, "Background work")
    jobs = page.get_by_role("listitem").filter(has_text=f"restore {versioned}/a/ as it was on")
    expect(jobs.first).to_contain_text(f"2 undeleted, 1 deleted again, 2 added since and {'hidden' if hides_added else 'kept'}")
    expect(jobs.last).to_contain_text(re.compile(r"\(changes nothing\).*Planned changes: 1 set back"))


def test_expiry_and_wider_access_need_consent(page, server, s3, versioned):
    put(s3, versioned, [("logs/a", b"good")])
    s3.put_object(Bucket=versioned, Key="shared", Body=b"good", Tagging="public=yes")
    second = next_second()
    put(s3, versioned, [("logs/a", b"bad"), ("shared", b"bad")])
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{versioned}/*"}
    statement["Condition"] = {"StringEquals": {"s3:ExistingObjectTag/public": "yes"}}
    s3.put_bucket_policy(Bucket=versioned, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    expiration = {"NoncurrentDays": 30, "NewerNoncurrentVersions": 1}
    rule = {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, "NoncurrentVersionExpiration": expiration}
    s3.put_bucket_lifecycle_configuration(Bucket=versioned, LifecycleConfiguration={"Rules": [rule]})
    open_folder(page, server, versioned, f"at={second}000")

    def restore(consent):
        button(page, "Restore this folder…").click()
        page.get_by_label(consent).check()
        button(page, "Restore").click()
        expect(button(page, "Show the present folder")).to_be_enabled()
        page.keyboard.press("Escape")
        return contents(s3, versioned)

    assert restore("Restore 1 object with wider access") == {"logs/a": b"bad", "shared": b"good"}
    assert restore("Let lifecycle rules remove") == {"logs/a": b"good", "shared": b"good"}


def test_subfolders_are_searched(page, server, s3, bucket):
    put(s3, bucket, [(key, b"x") for key in ("a/Report.txt", "a/b/c/<b>report", "a/b/notes", "a/reports/1", "report")])
    open_folder(page, server, bucket, "prefix=a/")
    page.get_by_label("Search this folder").fill("REPORT")
    expect(names(page)).to_have_text(["reports", "Report.txt"])
    button(page, "Search the subfolders").click()
    expect(names(page)).to_have_text(["Report.txt", "b/c/<b>report", "reports/1"])
    expect(page.get_by_text("Searched all subfolders: 3 matches among 4 objects.")).to_be_visible()
    check_barriers(page)
    page.get_by_label("Select reports/1").check()
    button(page, "Delete").click()
    button(page.get_by_role("dialog"), "Delete").click()
    expect(names(page)).to_have_text(["Report.txt", "b/c/<b>report"])
    assert len(contents(s3, bucket)) == 4
    page.get_by_label("Search this folder").fill("absent")
    page.keyboard.press("Enter")
    expect(page.get_by_text("No name here or in the subfolders contains “absent”")).to_be_visible()


@pytest.mark.long
def test_a_search_is_stopped_and_keeps_few_matches(page, server, s3, bucket):
    put(s3, bucket, [(f"logs/{number:05}", b"") for number in range(10_500)])
    open_folder(page, server, bucket)
    held = []
    later_pages = re.compile("continuation-token")
    page.route(later_pages, lambda route: held.append(route))
    page.get_by_label("Search this folder").fill("logs/")
    with page.expect_request(later_pages):
        page.keyboard.press("Enter")
    expect(page.get_by_text("Searching: 1,000 matches among 1,000 objects.")).to_be_visible()
    with page.expect_event("requestfailed"):
        button(page, "Stop").click()
    expect(page.get_by_text("Stopped: 1,000 matches among 1,000 objects.")).to_be_visible()
    assert len(held) == 1

    page.unroute(later_pages)
    page.route(later_pages, lambda route: route.abort(), times=1)
    button(page, "Continue").click()
    button(page, "Try again").click()
    expect(page.get_by_text("The list is full: 10,000 matches among 10,000 objects.")).to_be_visible()
    button(page, "Show the next ones").click()
    expect(page.get_by_text("10,500 matches among 10,500 objects. The list has the last 500 matches.")).to_be_visible()
    expect(names(page).first).to_have_text("logs/10000")


def test_a_zip_file_has_the_name_of_its_folder(page, server, s3, bucket):
    files = {"empty": b"", "ä b.txt": b"text", "sub/large": random.Random(0).randbytes(3 * MIB + 1), "folder/": b""}
    put(s3, bucket, [(f"in/Grüße; 100%/{path}", body) for path, body in files.items()] + [("in/other", b"")])
    open_folder(page, server, bucket, "prefix=in/")
    page.get_by_role("link", name="Grüße; 100%").click()
    expect(page.get_by_role("link", name="empty")).to_be_visible()
    download = saved(page, "Save as zip")
    assert download.suggested_filename == "Grüße; 100%.zip"
    # The browser saves the server's answer. A file that the page has assembled in memory would have a `blob:` URL.
    assert download.url.startswith(f"{server.endpoint}/{bucket}?")
    with zipfile.ZipFile(download.path()) as archive:
        assert {name: archive.read(name) for name in archive.namelist()} == {f"Grüße; 100%/{path}": body for path, body in files.items()}


def test_a_zip_file_names_the_objects_that_it_leaves_out(page, server, s3, bucket):
    unsafe = ["../x", "b/../../x", "..\\x", "/x", "full/"]
    put(s3, bucket, [(f"a/{path}", b"x") for path in [*unsafe, "good"]])
    s3.put_object(Bucket=bucket, Key="a/secret", Body=b"x", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
    open_folder(page, server, bucket, "prefix=a/")
    download = saved(page, "Save as zip")
    expect(page.get_by_text("The zip file lacks 5 objects")).to_be_visible()
    with zipfile.ZipFile(download.path()) as archive:
        assert archive.namelist() == ["a/good", "a-MISSING.txt"]
        lines = archive.read("a-MISSING.txt").decode().splitlines()
    assert [json.loads(line.split(" is missing: ")[0]) for line in lines] == sorted([*unsafe, "secret"])


def test_a_zip_file_is_refused_if_one_object_may_not_be_read(page, server, s3, bucket):
    put(s3, bucket, [("a/open", b"x"), ("a/private", b"x")])
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/a/private"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    downloads = []
    page.on("download", lambda download: downloads.append(download))
    open_folder(page, server, bucket, "prefix=a/")
    button(page, "Save as zip").click()
    expect(page.get_by_role("alert")).to_contain_text(re.compile("s3:GetObject.*a/private"))
    assert not downloads


@pytest.mark.full
def test_a_damaged_object_fails_the_download_of_a_zip_file(page):
    with Server("data") as node:
        s3, body = node.start().client(retries=3), random.Random(0).randbytes(300_000)
        s3.create_bucket(Bucket="kept")
        put(s3, "kept", [("a", bytes(MIB)), ("b", body), ("c", b"last")])
        node.terminate()
        flip(node, "space/*.space", body[:100])
        open_folder(page, node.start(), "kept")
        assert saved(page, "Save as zip").failure() is not None


@pytest.mark.long
@pytest.mark.seconds(1200)
def test_a_zip_file_has_more_than_4_gib_and_65535_files(page, server, s3, bucket):
    part, parts, small = random.Random(0).randbytes(64 * MIB), 65, 66_000
    put(s3, bucket, [("part", part), *((f"all/small/{number:05}", str(number).encode()) for number in range(small))])
    upload = {"Bucket": bucket, "Key": "all/large"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    copied = [s3.upload_part_copy(**upload, PartNumber=number + 1, CopySource=f"{bucket}/part") for number in range(parts)]
    listed = [{"PartNumber": number + 1, "ETag": one["CopyPartResult"]["ETag"]} for number, one in enumerate(copied)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
    open_folder(page, server, bucket, "prefix=all/")
    with zipfile.ZipFile(saved(page, "Save as zip").path()) as archive:
        assert len(archive.namelist()) == small + 1
        assert all(archive.read(f"all/small/{number:05}") == str(number).encode() for number in range(small))
        with archive.open("all/large") as large:
            assert all(large.read(len(part)) == part for _ in range(parts))
            assert large.read() == b""


def test_a_search_finds_decomposed_names_and_opens_folders(page, server, s3, bucket):
    decomposed = "docs/reports/cafe\u0301.txt"
    put(s3, bucket, [(decomposed, b"text"), ("docs/reports/", b"")])
    open_folder(page, server, bucket, "find=caf\u00e9&below=yes")
    expect(names(page)).to_have_text([decomposed])
    page.goto(f"{CONSOLE}#/buckets/{bucket}?find=reports&below=yes")
    page.get_by_role("link", name="docs/reports", exact=True).click()
    expect(page.get_by_role("navigation", name="Folders").get_by_role("link")).to_have_text([bucket, "docs", "reports"])


def test_an_action_on_a_found_folder_covers_each_of_its_objects_once(page, server, s3, bucket):
    inside = {"": b"", "a": b"1", "old/": b"", "old/b": b"2"}
    put(s3, bucket, [("docs/other", b"3"), *((f"docs/reports/{key}", body) for key, body in inside.items())])
    open_folder(page, server, bucket, "find=reports&below=yes")
    expect(names(page)).to_have_count(4)
    page.get_by_label("Select all that are loaded").check()
    button(page, "Show the size").click()
    expect(page.get_by_text("4 selected, 4 objects in folders, 2 B")).to_be_visible()
    button(page, "Clear selection").click()
    page.get_by_label("Select docs/reports", exact=True).check()
    button(page, "Copy or move…").click()
    page.get_by_role("textbox", name="Name", exact=True).fill("reports-2027")
    button(page, "Move").click()
    expect(page.get_by_text("4 objects moved.", exact=True)).to_be_visible()
    assert contents(s3, bucket) == {"docs/other": b"3"} | {f"docs/reports-2027/{key}": body for key, body in inside.items()}
    page.get_by_label("Select docs/reports-2027", exact=True).check()
    button(page, "Delete").click()
    page.get_by_role("dialog", name="Delete 1 folder?").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert contents(s3, bucket) == {"docs/other": b"3"}


def test_a_phone_shows_the_ends_of_long_names(page, server, s3, bucket):
    put(s3, bucket, [(f"invoice-2026-customer-acme-{month}.pdf", b"") for month in ("january", "february")])
    page.set_viewport_size({"width": 390, "height": 800})
    enter(page, server)
    show(page, f"buckets/{bucket}")
    for month in ("january", "february"):
        expect(names(page).get_by_text(f"{month}.pdf")).to_be_in_viewport(ratio=0.99)


def test_a_file_that_is_dropped_below_the_list_is_uploaded(page, server, s3, bucket, tmp_path):
    put(s3, bucket, [("in/old", b"old")])
    (file := tmp_path / "new").write_bytes(b"new")
    open_folder(page, server, bucket)
    page.get_by_role("link", name="in", exact=True).click()
    expect(names(page)).to_have_text(["old"])
    devtools = page.context.new_cdp_session(page)
    drag = {"x": 700, "y": page.viewport_size["height"] - 10, "data": {"items": [], "files": [str(file)], "dragOperationsMask": 1}}
    for step in ("dragEnter", "dragOver", "drop"):
        devtools.send("Input.dispatchDragEvent", drag | {"type": step})
    expect(names(page)).to_have_text(["new", "old"])
    assert contents(s3, bucket) == {"in/new": b"new", "in/old": b"old"}


def test_a_preview_names_the_encoding_that_the_browser_cannot_decode(page, server, s3, bucket):
    bodies = {"plain.txt": b"This text is not compressed.", "table.parquet": gzip.compress(random.randbytes(MIB))}
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body, ContentEncoding="gzip")
    open_folder(page, server, bucket, "object=plain.txt")
    for key in bodies:
        page.goto(re.sub("object=.*", f"object={key}", page.url))
        expect(page.get_by_role("dialog")).to_contain_text(key)
        expect(page.get_by_role("dialog")).to_contain_text("has the Content-Encoding “gzip”", timeout=20_000)


def test_compressed_text_has_a_preview(page, server, s3, bucket):
    text = b"first line\n" + random.randbytes(MIB).hex("\n", 32).encode()
    s3.put_object(Bucket=bucket, Key="log.txt", Body=gzip.compress(text), ContentEncoding="gzip", ContentType="text/plain")
    open_folder(page, server, bucket, "object=log.txt")
    expect(page.get_by_role("dialog")).to_contain_text("The first 256 KiB of the decoded textfirst line")
