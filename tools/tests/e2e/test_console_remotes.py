"""Tiers and targets are added in the console, and then receive objects or events."""

import contextlib
import json
import os
import re

import pytest
from playwright.sync_api import expect

import clouds
import test_console
from bodies import MIB
from bucketsd import Bucketsd, free_port, wait_until
from guide_pages import END_OF_WALK_THROUGH, MANUAL, PRINTED_PORTS, Terminal, steps_of
from site_deployments import deployments
from test_console import AXE, CONSOLE, WCAG, barriers, go, sign_in
from test_notification_targets import webhook

pytestmark = pytest.mark.long
browser = test_console.browser
page = test_console.page


@pytest.fixture(scope="module")
def shared_server():
    with Bucketsd(name="console-remotes", k=1, m=1).format() as server:
        yield server


def open_dialog(page, server, bucket, tab, button):
    sign_in(page, server.access_key, server.secret_key)
    page.goto(f"{CONSOLE}#/buckets/{bucket}/settings/{tab}")
    page.get_by_role("button", name=button).click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("button", name="Add")).to_be_disabled()
    page.evaluate(AXE.read_text())
    assert barriers(page, "light", WCAG) == []
    return dialog


def submit(dialog, fields):
    for label, text in fields.items():
        dialog.get_by_role("textbox", name=label).fill(text)
    dialog.get_by_role("button", name="Add").click()


def expect_refusals(dialog, right, mistakes):
    for wrong, message in mistakes:
        submit(dialog, right | wrong)
        expect(dialog.get_by_role("alert")).to_contain_text(message)


@pytest.mark.parametrize(
    ("store", "run_store", "secret_label", "more"),
    [
        ("MinIO", clouds.run_s3, "Secret key", {"Access key": clouds.ACCESS_KEY}),
        ("Amazon", clouds.run_s3, "Secret key", {"Access key": clouds.ACCESS_KEY, "Region": "us-east-1"}),
        ("Azure", clouds.run_azure, "Account key", {"Storage account": clouds.ACCOUNT}),
        ("Google", clouds.run_gcs, "Key of a service account", {}),
    ],
)
def test_a_new_tier_receives_objects(page, server, s3, bucket, tmp_path, store, run_store, secret_label, more):
    name = store.upper()
    with run_store(tmp_path) as cloud:
        dialog = open_dialog(page, server, bucket, "lifecycle", "Add a tier")
        dialog.get_by_role("combobox", name="Kind of store").click()
        page.get_by_role("option", name=store).click()
        right = {"Name": name, "URL": cloud.location[-1], "Existing": clouds.BUCKET, "Prefix": "old photos"}
        right |= {secret_label: f" {cloud.keys[-1].read_text()} "} | more
        mistakes = [({"Name": "cold"}, "capital letters"), ({"Existing": "missing"}, "404"), ({"URL": "127.0.0.1"}, "begin with https://")]
        expect_refusals(dialog, right, mistakes)
        submit(dialog, right)
        expect(dialog).to_be_hidden()
        tier = page.get_by_role("listitem").filter(has_text=name)
        expect(tier).to_contain_text("ok")

        body = os.urandom(2 * MIB)
        s3.put_object(Bucket=bucket, Key="old", Body=body, StorageClass=name)
        wait_until(lambda: any(name in line and "MiB" in line for line in server.control("tier", "list").stdout.splitlines()))
        assert any(key.startswith("old photos/") for key in cloud.listed("old"))
        assert s3.get_object(Bucket=bucket, Key="old")["Body"].read() == body


def test_a_new_target_receives_objects(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    with deployments("other") as (other,):
        other.control("bucket", "create", "copies", "--versioning", check=True)
        other.control("bucket", "create", "plain", check=True)
        dialog = open_dialog(page, server, bucket, "replication", "Add a target")
        right = {
            "Name": "offsite",
            "URL": other.endpoint,
            "Existing": "copies",
            "Access key": other.access_key,
            "Secret key": other.secret_key,
        }
        mistakes = [
            ({"Name": "Off site"}, "small letters"),
            ({"URL": f"http://127.0.0.1:{free_port()}"}, "cannot be used"),
            ({"Existing": "plain"}, "has no versioning"),
            ({"Secret key": "wrong-secret"}, "SignatureDoesNotMatch"),
        ]
        expect_refusals(dialog, right, mistakes)
        submit(dialog, right)
        expect(dialog).to_be_hidden()
        expect(page.get_by_role("listitem").filter(has_text="offsite")).to_contain_text(f"copies at {other.endpoint}")

        page.get_by_role("button", name="Add a rule").click()
        page.get_by_label("Name of the target").fill("offsite")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("button", name="Save")).to_be_hidden()
        s3.put_object(Bucket=bucket, Key="new", Body=b"new")
        wait_until(lambda: other.keys("copies") == ["new"])

        page.get_by_role("button", name="Remove offsite").click()
        dialog.get_by_role("button", name="Remove").click()
        expect(dialog.get_by_role("alert")).to_contain_text(bucket)
        s3.delete_bucket_replication(Bucket=bucket)
        dialog.get_by_role("button", name="Remove").click()
        expect(page.get_by_role("listitem").filter(has_text="offsite")).to_have_count(0)


def test_a_target_of_notifications_is_added_changed_and_removed(page, server, s3, bucket):
    with webhook() as (url, received):
        dialog = open_dialog(page, server, bucket, "notifications", "Add a target")
        right = {"Name": "orders", "URL": f"{url}/down", "Token": "hidden"}
        expect_refusals(dialog, right, [({"Name": "a b"}, "letters"), ({"URL": "orders"}, "needs a URL")])
        submit(dialog, right)
        expect(dialog).to_be_hidden()
        page.get_by_role("button", name="Add a rule").click()
        page.get_by_label("Name of the target").select_option("orders")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("button", name="Save")).to_be_hidden()
        s3.put_object(Bucket=bucket, Key="new")
        wait_until(lambda: "503" in server.control("event", "target", "list").stdout)
        page.reload()
        expect(page.get_by_role("listitem").filter(has_text=url)).to_contain_text("status 503")

        page.get_by_role("button", name="Change orders").click()
        dialog.get_by_role("textbox", name="URL").fill(f"{url}/up")
        dialog.get_by_role("textbox", name="Token").fill("other")
        dialog.get_by_role("button", name="Change").click()
        expect(dialog).to_be_hidden()
        wait_until(lambda: ("/up", "Bearer other", f"{bucket}/new") in received)

        page.get_by_role("button", name="Remove orders").click()
        dialog.get_by_role("button", name="Remove").click()
        expect(dialog.get_by_role("alert")).to_contain_text("names the target")
        s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={})
        dialog.get_by_role("button", name="Remove").click()
        expect(page.get_by_text("There is no target yet.")).to_be_visible()


def test_only_administrators_are_offered_tiers_and_targets(page, server, bucket):
    user = json.loads(server.control("user", "add", "writer", "--policy", "readwrite", "--json", check=True).stdout)
    sign_in(page, user["accessKey"], user["secretKey"])
    expect(page.get_by_role("heading", name="Your buckets")).to_be_visible()
    for tab, heading, button in [("lifecycle", "Lifecycle rules", "Add a tier"), ("replication", "Replication", "Add a target")]:
        page.goto(f"{CONSOLE}#/buckets/{bucket}/settings/{tab}")
        expect(page.get_by_role("heading", name=heading)).to_be_visible()
        expect(page.get_by_role("button", name=button)).to_have_count(0)


@pytest.mark.seconds(600)
def test_the_forms_of_the_guide(page):
    """Enters the values that the tables of docs/guide/console.md have."""

    def choose(*buttons):
        for name in buttons:
            page.get_by_role("button", name=name, exact=True).click()

    def save():
        choose("Save")
        expect(page.get_by_role("button", name="Save")).to_be_hidden()

    with contextlib.closing(Terminal()) as terminal:
        for step in [*steps_of("guide/start"), *steps_of("guide/console")]:
            if step.heading != "Clean up":
                terminal.follow(step)
        text = (MANUAL / "guide/console.md").read_text().partition(END_OF_WALK_THROUGH)[0].replace(PRINTED_PORTS, terminal.ports)
        tier, target = (dict(re.findall(r"^\| (.+) \| `(.+)` \|$", table, re.M)) for table in text.split("| field | value |")[1:])
        page.goto(f"http://{terminal.ports}000{CONSOLE}")
        page.get_by_label("Access key").fill("admin")
        page.get_by_role("textbox", name="Secret key").fill("choose-a-password")
        choose("Sign in")
        go(page, "Buckets")
        page.get_by_role("link", name="photos").click()
        page.get_by_role("link", name="Settings").click()

        page.get_by_role("tab", name="Lifecycle").click()
        choose("Add a tier")
        submit(page.get_by_role("dialog"), tier)
        choose("Add a rule", "More conditions and actions", "Move objects")
        page.get_by_label("to the storage class").fill("COLD")
        save()

        page.get_by_role("tab", name="Replication").click()
        choose("Add a target")
        submit(page.get_by_role("dialog"), target)
        choose("Add a rule")
        page.get_by_label("Name of the target").fill("photos-backup")
        save()
        choose("Copy existing objects…", "Copy")
        wait_until(lambda: "hello.txt" in terminal.run("at_remote aws s3 ls s3://copies/")[0])

        for tab, heading in [("Replication", "Targets"), ("Lifecycle", "Tiers")]:
            page.get_by_role("tab", name=tab).click()
            expect(page.get_by_role("heading", name=heading)).to_be_visible()
            choose("Remove rule 1")
            save()
        output, failures = terminal.run("\n".join(re.findall(r"`(bucketsctl .+?)`", text.partition("## Clean up")[2])))
        assert not failures and output.count("removed") == 2, output
