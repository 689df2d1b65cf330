"""The web console in Chromium: its figures and results are true, and no page is a dead end."""

import json
import re

import httpx
import pytest
from playwright.sync_api import Page, expect

import damage
import test_console
import test_console_folders
from bucketsd import wait_until
from server_command import Server
from test_console import go, sign_in
from test_console_access import for_everybody, policy_of, show
from test_console_dialogs import delete_all_shown, open_page, save, upload
from test_console_folders import button, check_barriers, contents, put
from test_console_verdicts import section
from test_printed_replacement import Operator

browser = test_console.browser
page = test_console.page
versioned = test_console_folders.versioned

UNITS = {"B": 0, "KiB": 1, "MiB": 2, "GiB": 3, "TiB": 4}


def size_in(text: str, pattern: str) -> float:
    found = re.search(pattern.replace("SIZE", r"([\d.]+) (\w+)"), text)
    assert found, text
    return float(found[1]) * 1024 ** UNITS[found[2]]


@pytest.mark.long
def test_the_room_and_the_advice_stay_true_while_folders_come_and_go(page: Page) -> None:
    with Server("disk{1...4}") as node:
        s3 = node.start().client(retries=3)
        s3.create_bucket(Bucket="small")
        put(s3, "small", [(str(number), bytes(5120)) for number in range(20)])
        open_page(page, node, "")
        expect(section(page, "Capacity")).to_contain_text("100 KiB stored")
        shown = node.beside("info")
        assert "\nspace: 100 KiB stored; " in shown, shown
        free = size_in(shown, "SIZE available")

        fifth = node.directory / "fifth disk"
        fifth.mkdir()
        go(page, "Nodes and disks")
        button(page, "Add disks").click()
        page.get_by_label("Prepared disks").fill(node.beside("disk", "prepare", fifth, "--disks", node.disks[0]))
        button(page, "Show what would move").click()
        outcome = page.get_by_text("of objects fit on all disks").inner_text()
        assert size_in(outcome, "Afterwards: SIZE") <= size_in(outcome, "now SIZE"), outcome
        button(page, "Cancel").click()

        damage.empty(node.disks[0])
        go(page, "Overview")
        concern = page.get_by_role("listitem").filter(has_text=f"disk replace {node.disks[0]} ")
        expect(concern).to_contain_text("first export MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")
        in_new_shell = Operator(node, {}).shell(concern.locator("code").last.inner_text())
        assert "root's present keys" in in_new_shell.stderr and "--accept-loss" not in in_new_shell.stderr, in_new_shell
        concern.get_by_role("link", name="Show the disk").click()
        button(page, "Remove disk…").click()
        refusal = page.get_by_role("dialog").get_by_role("alert").inner_text()
        advised = re.search("`(bucketsctl disk replace .*?)`", refusal)
        assert advised and "disk add" not in refusal, refusal
        done = Operator(node, node.environment()).shell(advised[1])
        assert done.returncode == 0, done
        wait_until(lambda: "all 4 disks ok" in node.beside("info", check=False))

        for disk in node.disks[1:]:
            damage.empty(disk)
        wait_until(lambda: "3 disks did not report" in node.beside("info", check=False))
        assert size_in(node.beside("info", check=False), "SIZE available") < 1.5 * free


def test_nothing_is_called_stored_until_the_buckets_are_counted(page, server):
    held = []
    page.route("**/sharing*", lambda route: held.append(route))
    with page.expect_request("**/sharing*"):
        open_page(page, server, "")
    capacity = section(page, "Capacity")
    expect(capacity).to_contain_text("counting…")
    for route in held:
        route.continue_()
    expect(capacity).to_contain_text("B stored")


def test_refused_requests_are_found_and_a_filter_does_not_distort_the_figures(page, server, s3, bucket):
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(for_everybody("s3:DeleteObject", f"{bucket}/kept", effect="Deny")))
    open_page(page, server, "requests")
    with page.expect_response(lambda answer: "403" in answer.url):
        page.get_by_label("error or request id").fill("403")
    with pytest.raises(s3.exceptions.ClientError):
        server.client(server.access_key, "wrong-secret").list_objects_v2(Bucket=bucket)
    assert s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "kept"}]})["Errors"]
    rows = page.get_by_role("table", name="Requests").get_by_role("row")
    expect(rows.filter(has_text="SignatureDoesNotMatch")).to_contain_text(server.access_key)
    expect(rows.filter(has_text="DeleteObjects")).to_contain_text(f"403AccessDeniedDeleteObjects{bucket}/kept")
    s3.delete_bucket_policy(Bucket=bucket)
    button(page, "Pause").click()
    page.get_by_label("error or request id").fill("")
    expect(page.get_by_text("100 %", exact=True)).to_have_count(0)


def test_a_protected_file_does_not_keep_the_next_folder_which_can_be_restored(page, server, s3, versioned):
    put(s3, versioned, [(key, key.encode()) for key in ("first/protected", "second/a", "second/b/c")])
    denial = for_everybody("s3:DeleteObject", f"{versioned}/first/protected", effect="Deny")
    s3.put_bucket_policy(Bucket=versioned, Policy=policy_of(denial))
    before = contents(s3, versioned)
    open_page(page, server, f"buckets/{versioned}")
    delete_all_shown(page, 2)
    expect(page.get_by_text("1 object could not be deleted. first/protected")).to_be_visible()
    assert list(contents(s3, versioned)) == ["first/protected"]
    s3.delete_bucket_policy(Bucket=versioned)
    s3.delete_object(Bucket=versioned, Key="second/a")

    show(page, f"buckets/{versioned}?versions=yes")
    page.get_by_label("Select second").check()
    button(page, "Download").click()
    expect(page.get_by_text("There is nothing to download")).to_be_visible()
    button(page, "Restore").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("status")).to_contain_text("2 objects come back")
    check_barriers(page)
    dialog.get_by_role("button", name="Restore").click()
    expect(page.get_by_text("2 objects restored.", exact=True)).to_be_visible()
    assert contents(s3, versioned) == before


def test_a_file_is_copied_out_of_a_snapshot(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="gone", Body=b"old")
    snapshot = json.loads(server.control("snapshot", "create", bucket, "before", "--json", check=True).stdout)
    s3.delete_object(Bucket=bucket, Key="gone")
    open_page(page, server, f"buckets/{bucket}--snapshot-{snapshot['version']}")
    page.get_by_role("link", name="gone").click()
    expect(button(page, "Copy")).to_be_visible()
    page.go_back()
    page.get_by_label("Select gone").check()
    button(page, "Copy…").click()
    button(page, "Copy").click()
    expect(page.get_by_text("1 object copied.", exact=True)).to_be_visible()
    assert contents(s3, bucket) == {"gone": b"old"}
    server.control("snapshot", "remove", bucket, "before", check=True)


def test_a_long_table_says_where_it_ends_and_its_panel_hides_no_question(page, server, s3, bucket, tmp_path):
    s3.put_object(Bucket=bucket, Key="rows.csv", Body="".join(f"{row},a\n" for row in range(500)))
    open_page(page, server, f"buckets/{bucket}?object=rows.csv")
    expect(page.get_by_text("Only the first 200 rows are shown.")).to_be_visible()
    upload(page, tmp_path, {"rows.csv": b"new"})
    button(page, "Skip").click()
    expect(page.get_by_text("0 files uploaded, 1 skipped")).to_be_attached()


def test_settings_are_saved_as_typed_or_refused_with_a_reason(page, server, s3, bucket):
    open_page(page, server, f"buckets/{bucket}/settings")
    page.get_by_label("Size", exact=True).fill("1000 GB")
    save(page)
    expect(page.get_by_label("Size", exact=True)).to_have_value("1 TB")
    assert "1000000000000" in server.control("bucket", "list", "--json", check=True).stdout

    rule = {"ID": "markers", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"ExpiredObjectDeleteMarker": True}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    show(page, f"buckets/{bucket}/settings/lifecycle")
    page.get_by_label("Delete objects after").fill("7")
    expect(page.get_by_text("One rule cannot both delete objects and remove delete markers.")).to_be_visible()
    expect(button(page, "Save")).to_be_disabled()


def test_a_pasted_url_finds_its_link(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="file", Body=b"text")
    links = [json.loads(server.control("link", "create", f"{bucket}/file", "--json", check=True).stdout) for _ in range(2)]
    s3.delete_object(Bucket=bucket, Key="file")
    assert httpx.get(links[0]["url"], trust_env=False).status_code == 404
    open_page(page, server, "access/links")
    rows = page.get_by_role("row").filter(has_text=f"{bucket}/file")
    expect(rows).to_have_count(2)
    page.get_by_label("Search the links").fill(links[0]["url"])
    expect(rows).to_have_text([re.compile(f"{links[0]['name']}, created .*its file was deleted")])
    for link in links:
        server.control("link", "revoke", link["name"], check=True)


@pytest.mark.long
def test_disabled_users_and_groups_and_expired_keys_are_named_as_such(page: Page) -> None:
    with Server("data") as node:
        node.start().client().create_bucket(Bucket="ledger")
        key = json.loads(node.beside("key", "add", "--expires", "1s", "--json"))
        node.tool("mc", "alias", "set", "it", node.endpoint, node.access_key, node.secret_key)
        for command in ("user add it anna anna-secret", "group add it team anna", "group disable it team", "user disable it anna"):
            node.tool("mc", "admin", *command.split())
        wait_until(lambda: " expired " in node.beside("key", "list"))
        sign_in(page, key["accessKey"], key["secretKey"], node.endpoint)
        expect(page.get_by_role("alert")).to_contain_text("The access key has expired.")

        open_page(page, node, "access/keys")
        expect(page.get_by_role("row").filter(has_text="anna")).to_contain_text("user disabled")
        assert re.search(r"^anna +anna +user disabled ", node.beside("key", "list"), re.MULTILINE)
        show(page, "access/groups")
        button(page, "Enable").click()
        button(page, "Enable group").click()
        expect(page.get_by_role("row").filter(has_text="team")).not_to_contain_text("disabled")
        show(page, "access/policies")
        button(page, "Create policy").click()
        expect(page.get_by_role("dialog").get_by_label("Policy", exact=True)).to_have_value(re.compile("arn:aws:s3:::ledger/"))
