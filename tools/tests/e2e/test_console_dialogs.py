"""The web console in Chromium: a dialog saves what was typed, loses nothing without a question, and reports what it did."""

import pytest
from playwright.sync_api import Page, expect

import test_console
from test_console_access import enter, show
from test_console_folders import button

browser = test_console.browser
page = test_console.page


def open_page(page: Page, server, path: str) -> None:
    enter(page, server)
    show(page, path)


def type_anew(page: Page, label: str, text: str) -> None:
    """Clears a field with Backspace, and then presses one key after another."""
    field = page.get_by_label(label)
    field.press("End")
    for _ in field.input_value():
        field.press("Backspace")
    field.press_sequentially(text)


def expect_refused_number(page: Page, label: str, text: str) -> None:
    type_anew(page, label, text)
    expect(page.get_by_text("Write a whole number from 1 to")).to_be_visible()
    page.get_by_label(label).blur()
    expect(page.get_by_label(label)).to_have_value(text)
    expect(button(page, "Save")).to_be_disabled()


def save(page: Page) -> None:
    button(page, "Save").click()
    expect(button(page, "Save")).to_be_hidden()


def test_a_retention_is_saved_as_typed(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 30}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    open_page(page, server, f"buckets/{bucket}/settings")
    for text in ("1.5", ""):
        expect_refused_number(page, "How long", text)
    type_anew(page, "How long", "7")
    save(page)
    assert s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]["Rule"]["DefaultRetention"]["Days"] == 7
    expect_refused_number(page, "Objects and old versions", "1.5M")


def test_the_days_of_a_lifecycle_rule_are_saved_as_typed(page, server, s3, bucket):
    expiry = {"NoncurrentDays": 30, "NewerNoncurrentVersions": 5}
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": ""}, "NoncurrentVersionExpiration": expiry}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    open_page(page, server, f"buckets/{bucket}/settings/lifecycle")
    for text in ("0", "0.5", "-3", "99999999999"):
        expect_refused_number(page, "Delete old versions after", text)
    type_anew(page, "Delete old versions after", "1,000")
    save(page)
    (saved,) = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert saved["NoncurrentVersionExpiration"] == expiry | {"NoncurrentDays": 1000}
