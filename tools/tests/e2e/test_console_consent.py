"""The web console in Chromium: it acts once and on what is true now, and asks before it widens access or destroys."""

import pytest
from playwright.sync_api import Page, expect

import test_console
import test_console_folders
from errors import refused
from test_console_access import add_user, enter, fill, for_everybody, policy_of, readable, show, show_folder
from test_console_dialogs import answer_question, open_page, open_transfer, save, upload
from test_console_folders import button, contents, put

browser = test_console.browser
page = test_console.page
versioned = test_console_folders.versioned


def suspend(s3, bucket: str) -> None:
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})


def test_a_restore_changes_only_what_its_preview_has_counted(page, server, s3, bucket):
    put(s3, bucket, [("in/changed", b"old"), ("in/same", b"old")])
    server.control("snapshot", "create", bucket, "before", check=True)
    put(s3, bucket, [("in/changed", b"new")])
    open_page(page, server, f"buckets/{bucket}/settings/snapshots")
    button(page, "Restore").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("to confirm").fill(bucket)
    expect(dialog.get_by_role("status")).to_contain_text("1 object would be restored, 0 would be deleted")
    put(s3, bucket, [("in/added", b"late"), ("in/same", b"late")])
    button(page, "Restore objects").click()
    expect(page.get_by_text("2 keys could not be restored, such as in/added")).to_contain_text("changed after the preview")
    assert contents(s3, bucket) == {"in/added": b"late", "in/changed": b"old", "in/same": b"late"}
    server.control("snapshot", "remove", bucket, "before", check=True)


def test_show_and_check_ask_the_server_again(page, server, s3, bucket, tmp_path):
    add_user(server, tmp_path, bucket, ["s3:ListAllMyBuckets"])
    open_page(page, server, f"access/reach/{bucket}")
    report = page.get_by_role("table", name=f"Who can reach {bucket}")
    expect(report).to_be_visible()
    page.get_by_role("combobox", name="User").click()
    page.get_by_role("option", name=bucket).click()
    page.get_by_role("combobox", name="Bucket, folder or object").fill(f"{bucket}/key")
    button(page, "Check").click()
    reading = page.get_by_role("row").filter(has_text="Read objects")
    expect(reading).to_contain_text("No")
    public = page.get_by_role("table", name="Open to strangers").get_by_role("link", name=bucket)
    expect(public).to_have_count(0)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(for_everybody("s3:GetObject", f"{bucket}/*")))
    # These limits are below the interval at which the page asks by itself.
    button(page, "Show").click()
    expect(public).to_be_visible(timeout=15_000)
    expect(report).to_contain_text("Anybody")
    button(page, "Check").click()
    expect(reading).to_contain_text("Yes", timeout=15_000)
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


def test_a_dialog_closes_when_the_history_leads_to_another_folder(page, server, s3, bucket):
    fill(s3, bucket, "outer/inner/")
    enter(page, server)
    show_folder(page, bucket, "outer/")
    for opener in ("Link to folder", "New folder", "Make public"):
        page.get_by_role("link", name="inner").click()
        expect(page.get_by_role("link", name="file")).to_be_visible()
        button(page, opener).click()
        expect(page.get_by_role("dialog")).to_be_visible()
        page.go_back()
        expect(page.get_by_role("link", name="inner")).to_be_visible()
        expect(page.get_by_role("dialog")).to_have_count(0)


def test_an_upload_and_a_deletion_notice_that_versioning_was_suspended(page, server, s3, bucket, tmp_path):
    s3.put_object(Bucket=bucket, Key="only", Body=b"old")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    open_page(page, server, f"buckets/{bucket}")
    page.get_by_label("Select only").check()
    button(page, "Delete").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Old versions are kept")
    suspend(s3, bucket)
    dialog.get_by_role("button", name="Delete").click()
    expect(dialog.get_by_role("alert")).to_contain_text("suspended in the meantime")
    expect(dialog).to_contain_text("This cannot be undone.")
    button(page, "Cancel").click()

    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    page.reload()
    expect(page.get_by_role("button", name="Rewind")).to_be_visible()
    suspend(s3, bucket)
    upload(page, tmp_path, {"only": b"new"})
    button(page, "Keep both").click()
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    assert contents(s3, bucket) == {"only": b"old", "only (2)": b"new"}


def test_a_double_click_deletes_once_and_a_renamed_file_leaves_the_selection(page, server, s3, versioned):
    put(s3, versioned, [("deleted", b""), ("renamed", b"")])
    open_page(page, server, f"buckets/{versioned}")
    page.get_by_label("Select deleted").check()
    button(page, "Delete").dblclick(delay=100)
    page.get_by_role("dialog").get_by_role("button", name="Delete").dblclick()
    expect(page.get_by_role("link", name="deleted")).to_have_count(0)

    page.get_by_label("Select renamed").check()
    page.get_by_role("link", name="renamed").click()
    button(page, "Rename").click()
    page.get_by_label("New name").fill("other")
    page.get_by_label("New name").press("Enter")
    expect(page.get_by_label("Select other")).not_to_be_checked()
    expect(button(page, "Clear selection")).to_have_count(0)
    assert [marker["Key"] for marker in s3.list_object_versions(Bucket=versioned)["DeleteMarkers"]] == ["deleted", "renamed"]


def test_a_move_to_or_from_a_public_or_linked_name_needs_consent(page, server, s3, bucket):
    fill(s3, bucket, "private/", "team/")
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(for_everybody("s3:GetObject", f"{bucket}/www/*")))
    server.control("link", "create", f"{bucket}/team/", check=True)
    open_page(page, server, f"buckets/{bucket}")
    expect(page.get_by_role("row").filter(has_text="has a link").get_by_role("link")).to_have_text(["team"])
    for folder, fields, warning in [
        ("private", {"Name": "www"}, f"{bucket}/www/ is public"),
        ("private", {"Folder": "team"}, f"{bucket}/team/ has a link"),
        ("team", {"Name": "group"}, f"The link to {bucket}/team/ stays with the former name"),
    ]:
        dialog = open_transfer(page, folder, "Move", fields)
        assert warning in answer_question(page, button(page, "Move").click, agrees=False)
        expect(button(page, "Move")).to_be_enabled()
        expect(dialog.get_by_role("alert")).to_have_count(0)
        button(page, "Cancel").click()
        button(page, "Clear selection").click()
    assert list(contents(s3, bucket)) == ["private/file", "team/file"]
    open_transfer(page, "private", "Move", {"Name": "www"})
    answer_question(page, button(page, "Move").click, agrees=True)
    expect(page.get_by_text("1 object moved.", exact=True)).to_be_visible()
    assert readable(server, bucket, "www/", "team/") == ["www/"]
    show_folder(page, bucket, "team/")
    expect(page.get_by_role("note")).to_contain_text("The folder team/ has a link")


def test_a_user_is_asked_before_a_move_into_a_folder_that_somebody_else_has_linked(page, server, s3, bucket, tmp_path):
    fill(s3, bucket, "private/", "team/")
    server.control("link", "create", f"{bucket}/team/", check=True)
    enter(page, server, bucket, add_user(server, tmp_path, bucket, ["s3:*"]))
    show_folder(page, bucket, "team/")
    expect(page.get_by_role("note").filter(has_text="The folder team/ has a link")).to_be_visible()
    show_folder(page, bucket, "private/")
    open_transfer(page, "file", "Move", {"Folder": "team/new"})
    assert f"{bucket}/team/ has a link" in answer_question(page, button(page, "Move").click, agrees=False)
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


def test_a_user_who_may_not_read_the_policy_is_asked_before_a_move_to_a_public_or_linked_name(page, server, s3, bucket, tmp_path):
    fill(s3, bucket, "private/", "team/")
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(for_everybody("s3:GetObject", f"{bucket}/www/*")))
    server.control("link", "create", f"{bucket}/team/file", "--follow", check=True)
    actions = ["s3:ListAllMyBuckets", "s3:ListBucket", "s3:GetBucketVersioning", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
    enter(page, server, bucket, add_user(server, tmp_path, bucket, actions))
    show_folder(page, bucket, "private/")
    for folder, warning in [("www", f"Parts of {bucket} are public"), ("team", f"{bucket}/team/file has a link")]:
        open_transfer(page, "file", "Move", {"Folder": folder})
        assert warning in answer_question(page, button(page, "Move").click, agrees=False)
        button(page, "Cancel").click()
        button(page, "Clear selection").click()
    assert list(contents(s3, bucket)) == ["private/file", "team/file"]
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


def test_a_cors_rule_allows_only_what_was_typed(page, server, s3, bucket):
    open_page(page, server, f"buckets/{bucket}/settings/cors")
    button(page, "Add a rule").click()
    expect(button(page, "Save")).to_be_disabled()
    for label, text in (("Web pages at", "https://app.test"), ("with the headers", "range")):
        page.get_by_role("combobox", name=label).fill(text)
        page.keyboard.press("Enter")
    save(page)
    (rule,) = s3.get_bucket_cors(Bucket=bucket)["CORSRules"]
    assert (rule["AllowedOrigins"], rule["AllowedHeaders"]) == (["https://app.test"], ["range"])


def test_a_job_removes_all_tags_only_after_a_question(page, server, s3, bucket):
    s3.put_object(Bucket=bucket, Key="key", Tagging="state=kept")
    open_page(page, server, "jobs")
    button(page, "Start a job…").click()
    page.get_by_role("combobox", name="Objects in the bucket").fill(bucket)
    page.get_by_label("whose names begin with").click()
    page.get_by_role("combobox", name="What to do").click()
    page.get_by_role("option", name="Replace their tags").click()
    button(page, "Remove tag 1").click()
    assert "Remove all tags" in answer_question(page, button(page, "Start").click, agrees=False)
    expect(button(page, "Start")).to_be_enabled()
    assert bucket not in server.control("job", "list", check=True).stdout


def edit_bucket_policy(page: Page, bucket: str, network: str) -> None:
    show(page, f"buckets/{bucket}/settings/access")
    button(page, "Only from one network").click()
    policy = page.get_by_role("textbox", name="Bucket policy")
    policy.fill(policy.input_value().replace("10.0.0.0/8", network))


@pytest.mark.parametrize("is_root", [True, False])
def test_a_policy_that_locks_out_its_author_needs_consent(page, server, s3, bucket, tmp_path, is_root):
    secret_key = add_user(server, tmp_path, bucket, ["s3:*", "admin:*"])
    enter(page, server, *(() if is_root else (bucket, secret_key)))
    edit_bucket_policy(page, bucket, "10.0.0.0/8")
    question = answer_question(page, button(page, "Save").click, agrees=False)
    assert "no longer list the objects, read objects" in question and ("change this policy" in question) != is_root
    with refused(404):
        s3.get_bucket_policy(Bucket=bucket)
    button(page, "Discard").click()
    # From here on, an unexpected question would be dismissed, and nothing would be saved.
    edit_bucket_policy(page, bucket, "127.0.0.0/8")
    save(page)

    show(page, f"access/policies/{bucket}")
    policy = page.get_by_label("Policy", exact=True)
    policy.fill(policy_of({"Effect": "Allow", "Action": "s3:*", "Resource": "*"}))
    if is_root:
        save(page)
    else:
        assert f"have the policy {bucket} yourself" in answer_question(page, button(page, "Save").click, agrees=False)
    assert ("admin:*" in server.control("policy", "show", bucket, check=True).stdout) != is_root
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


def test_default_encryption_is_switched_on_and_off(page, server, s3, bucket, tmp_path):
    enter(page, server)
    for name, option, algorithm in [("secret", "SSE-S3: keys of the deployment", "AES256"), ("plain", "None", None)]:
        show(page, f"buckets/{bucket}/settings")
        page.get_by_role("combobox", name="Encryption").click()
        page.get_by_role("option", name=option).click()
        save(page)
        show(page, f"buckets/{bucket}")
        upload(page, tmp_path, {name: b"text"})
        expect(page.get_by_role("link", name=name)).to_be_visible()
        assert s3.head_object(Bucket=bucket, Key=name).get("ServerSideEncryption") == algorithm
