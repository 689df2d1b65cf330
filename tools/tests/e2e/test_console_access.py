"""The web console in Chromium: public folders, limited access keys, phones, limited users, and a proxy's limit on uploads."""

import datetime
import json
import re
import os
import pathlib
import urllib.parse
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Locator, Page, expect

import test_console
from bodies import MIB
from bucketsd import BINARIES, TARGET, free_port
from errors import refused
from programs import program, running
from server_command import Server
from test_console import confirm, go, sign_in
from test_deploy import NGINX
from test_mc import Job

browser = test_console.browser
page = test_console.page

PHONE = {"width": 390, "height": 844}


@pytest.fixture(scope="module")
def minio_like() -> Iterator[Server]:
    """A node that accepts MinIO's syntax in policies, and returns policies in MinIO's notation."""
    with Server("data") as node:
        yield node.start()


def policy_of(*statements: dict) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def for_everybody(actions: str | list[str], *paths: str, effect: str = "Allow") -> dict:
    return {"Effect": effect, "Principal": "*", "Action": actions, "Resource": [f"arn:aws:s3:::{path}" for path in paths]}


def fill(s3, bucket: str, *folders: str) -> None:
    for folder in folders:
        s3.put_object(Bucket=bucket, Key=f"{folder}file", Body=b"text")


def readable(server, bucket: str, *folders: str) -> list[str]:
    """The folders whose file can be downloaded without a signature."""
    status = {folder: httpx.get(f"{server.endpoint}/{bucket}/{urllib.parse.quote(folder)}file").status_code for folder in folders}
    assert set(status.values()) <= {200, 403}, status
    return [folder for folder in folders if status[folder] == 200]


def enter(page: Page, server, access_key: str | None = None, secret_key: str | None = None) -> None:
    sign_in(page, access_key or server.access_key, secret_key or server.secret_key, server.endpoint)
    expect(page.get_by_role("button", name="Sign in")).to_be_hidden()


def show(page: Page, path: str) -> None:
    page.evaluate("path => location.hash = `#/${path}`", path)


def show_folder(page: Page, bucket: str, folder: str) -> None:
    show(page, f"buckets/{bucket}?prefix={urllib.parse.quote(folder, safe='')}")
    expect(page.get_by_role("navigation", name="Folders").get_by_role("link").last).to_have_text(f"{bucket}/{folder}".split("/")[-2])


def ask(page: Page, action: str) -> Locator:
    page.get_by_role("button", name=action).click()
    return page.get_by_role("dialog")


def perform(page: Page, action: str) -> None:
    ask(page, action).get_by_role("button", name=action).click()
    expect(page.get_by_role("dialog")).to_be_hidden()


def note(page: Page) -> Locator:
    return page.get_by_role("region", name="Public access")


def add_user(server, tmp_path: pathlib.Path, name: str, actions: list[str], paths: tuple[str, ...] = ("*",)) -> str:
    """Returns the secret key."""
    resources = [f"arn:aws:s3:::{path}" for path in paths]
    (file := tmp_path / "policy.json").write_text(policy_of({"Effect": "Allow", "Action": actions, "Resource": resources}))
    server.control("policy", "put", name, file, check=True)
    return json.loads(server.control("user", "add", name, "--policy", name, "--json", check=True).stdout)["secretKey"]


@pytest.fixture
def user(server, bucket, tmp_path) -> Iterator[tuple[str, str]]:
    """The keys of a user who may work with objects, and read one setting."""
    actions = ["s3:ListAllMyBuckets", "s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:GetBucketVersioning"]
    yield bucket, add_user(server, tmp_path, bucket, actions)
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


@pytest.mark.without_server
def test_a_folder_is_made_public_and_private_and_other_statements_stay(page, server, s3, bucket):
    folders = ["open/", "open/below/", "opener/", "other/", ""]
    fill(s3, bucket, *folders)
    enter(page, server)
    show_folder(page, bucket, "open/")
    dialog = ask(page, "Make public")
    # Somebody else changes the policy while the dialog is open.
    others = [for_everybody("s3:GetObject", f"{bucket}/other/*"), for_everybody("s3:PutObject", f"{bucket}/open/*", effect="Deny")]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(*others))
    dialog.get_by_role("button", name="Make public").click()
    expect(note(page)).to_contain_text("Anybody can download the objects in this folder.")
    assert readable(server, bucket, *folders) == ["open/", "open/below/", "other/"]
    assert httpx.get(f"{server.endpoint}/{bucket}?prefix=open/").status_code == 403

    show_folder(page, bucket, "")
    expect(note(page).get_by_role("link")).to_have_text(["open/", "other/"])
    show_folder(page, bucket, "open/below/")
    expect(note(page)).to_contain_text("in this folder, as in open/.")
    expect(page.get_by_role("button", name="Make p")).to_have_count(0)
    note(page).get_by_role("link", name="open/").click()
    perform(page, "Make private")
    expect(note(page)).to_be_hidden()
    assert readable(server, bucket, *folders) == ["other/"]
    assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"] == others


@pytest.mark.parametrize("is_like_minio", [False, True])
def test_special_characters_in_a_name_open_no_other_folder(page, server, bucket, request, is_like_minio):
    node = request.getfixturevalue("minio_like") if is_like_minio else server
    s3 = node.client()
    if is_like_minio:
        s3.create_bucket(Bucket=bucket)
    special = ["*/", "a?/", "${aws:PrincipalType}/", "${*}$*/", 'ü "$&:\\/']
    folders = [*special, "ab/", "Anonymous/", "*$*/"]
    fill(s3, bucket, *folders)
    enter(page, node)
    for folder in special:
        show_folder(page, bucket, folder)
        perform(page, "Make public")
        expect(note(page)).to_contain_text("the objects in this folder.")
        assert readable(node, bucket, *folders) == [folder]
        perform(page, "Make private")
        expect(note(page)).to_be_hidden()
    with refused(404, "NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=bucket)


@pytest.mark.parametrize("client", ["minio", "buckets"])
def test_what_mc_has_opened_is_shown_and_closed(page, minio_like, bucket_name, tmp_path, client):
    s3, bucket = minio_like.client(), bucket_name
    s3.create_bucket(Bucket=bucket)
    folders = ["photos/", "photos-old/", "inbox/", "docs/"]
    fill(s3, bucket, *folders)
    job = Job(tmp_path / "job", minio_like.endpoint, program("mc") if client == "minio" else BINARIES / "bucketsd")
    job.environment["MC_HOST_s"] = minio_like.url_with_keys()
    (tmp_path / "mc").symlink_to(BINARIES / "bucketsd")
    job(f"{tmp_path}/mc anonymous set --prefix download s/{bucket}/photos && mc anonymous set public s/{bucket}/inbox/")
    enter(page, minio_like)
    show_folder(page, bucket, "inbox/")
    expect(note(page)).to_contain_text("Anybody can download, list and change the objects in this folder.")
    perform(page, "Make private")
    assert readable(minio_like, bucket, *folders) == ["photos/", "photos-old/"]
    for query in ("prefix=inbox/", "uploads"):
        assert httpx.get(f"{minio_like.endpoint}/{bucket}?{query}").status_code == 403

    show_folder(page, bucket, "photos/")
    dialog = ask(page, "Make private")
    expect(dialog).to_contain_text("all other paths that begin with “photos”")
    dialog.get_by_role("button", name="Make private").click()
    expect(note(page)).to_be_hidden()
    with refused(404, "NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=bucket)

    show_folder(page, bucket, "docs/")
    perform(page, "Make public")
    job(f"mc anonymous set none s/{bucket}/docs/")
    assert readable(minio_like, bucket, *folders) == []


def test_a_folder_that_other_rules_keep_open_is_not_called_private(page, server, s3, bucket):
    fill(s3, bucket, "a/")
    both = for_everybody(["s3:GetObject", "s3:ListBucket"], bucket, f"{bucket}/a/*")
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(both, for_everybody("s3:Get*", f"{bucket}/*le")))
    enter(page, server)
    show_folder(page, bucket, "a/")
    dialog = ask(page, "Make private")
    expect(dialog.get_by_role("alert")).to_contain_text("will not be private")
    dialog.get_by_role("button", name="Make private").click()
    expect(page.get_by_role("button", name="Make public")).to_be_visible()
    expect(note(page)).to_contain_text("Anybody can list the objects in this folder, as in the whole bucket.")
    expect(note(page)).to_contain_text("anybody may be able to download objects here")
    assert readable(server, bucket, "a/") == ["a/"]


@pytest.mark.parametrize("setting", ["BlockPublicPolicy", "RestrictPublicBuckets"])
@pytest.mark.without_server
def test_a_block_of_public_access_is_named_and_stays(page, server, s3, bucket, setting):
    fill(s3, bucket, "a/", "b/")
    before = policy_of(for_everybody("s3:GetObject", f"{bucket}/b/*"))
    s3.put_bucket_policy(Bucket=bucket, Policy=before)
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={setting: True})
    enter(page, server)
    show_folder(page, bucket, "a/")
    dialog = ask(page, "Make public")
    dialog.get_by_role("button", name="Make public").click()
    expect(dialog.get_by_role("alert")).to_contain_text("Public access is blocked")
    assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"]) == json.loads(before)
    dialog.get_by_role("button", name="Cancel").click()
    show_folder(page, bucket, "b/")
    expect(note(page)).to_contain_text("Anybody can download")
    expect(note(page).get_by_text("is blocked")).to_have_count(0 if readable(server, bucket, "b/") else 1)
    perform(page, "Make private")
    with refused(404, "NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=bucket)


def test_the_console_and_bucketsctl_show_who_can_reach_what(page, minio_like, bucket_name):
    node, bucket = minio_like, bucket_name
    s3 = node.client()
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(for_everybody("s3:GetObject", f"{bucket}/open/*")))
    node.control("user", "add", bucket, "--policy", "readwrite", check=True)
    opened = f"{bucket}: anybody\n  read     {bucket}/open/* by statement 1 of the bucket policy (s3:GetObject)\n"
    assert opened in node.control("access", "public", check=True).stdout
    entries = json.loads(node.control("access", "bucket", bucket, "--json", check=True).stdout)["entries"]
    (of_user,) = (entry for entry in entries if (entry["kind"], entry["name"]) == ("user", bucket))
    assert {grant["ability"] for grant in of_user["grants"]} == {"read", "list", "write", "destroy", "manage"}
    for start in ("", "s3://", "arn:aws:s3:::"):
        checked = node.control("access", "check", bucket, "s3:PutObject", f"{start}{bucket}/key", check=True)
        assert checked.stdout == "allowed: statement 1 of policy readwrite\n"
    partly = f"depends: only these requests may be allowed\n  {bucket}/open/* by statement 1 of the bucket policy\n"
    checked = node.control("access", "check", "-", "s3:GetObject", bucket)
    assert (checked.returncode, checked.stdout) == (3, partly)
    for key, code, answer in [("open/", 0, "yes"), ("/open/a", 0, "yes"), ("closed", 0, "no"), ("", 3, "depends")]:
        checked = node.control("access", "check", "-", "s3:GetObject", f"{bucket}/{key}", "--json")
        found = json.loads(checked.stdout)
        assert (checked.returncode, found["answer"], found["isAllowed"]) == (code, answer, answer == "yes"), key

    sign_in(page, node.access_key, node.secret_key, node.endpoint)
    page.get_by_role("heading", name="Overview").wait_for()
    page.goto(f"{node.endpoint}{test_console.CONSOLE}#/access/reach")
    public = page.get_by_role("table", name="Open to strangers")
    expect(public).to_contain_text(f"Read {bucket}/open/*")
    page.set_viewport_size({"width": 390, "height": 400})
    public.get_by_role("link", name=bucket, exact=True).click()
    expect(page.get_by_role("table", name=f"Who can reach {bucket}")).to_be_in_viewport()
    row = page.get_by_role("table", name=f"Who can reach {bucket}").get_by_role("row").filter(has_text=f"User {bucket}")
    expect(row).to_contain_text("Destroy versions")
    expect(page.get_by_role("heading", name="May this user do that?")).to_be_visible()

    denial = for_everybody("s3:GetObject", f"{bucket}/hr/*") | {"Effect": "Deny"}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy_of(denial))
    page.get_by_role("combobox", name="User").click()
    page.get_by_role("option", name=bucket, exact=True).click()
    page.get_by_role("combobox", name="Bucket, folder or object").fill(f"{bucket}/")
    page.get_by_role("button", name="Check").click()
    answers = page.get_by_role("table", name=f"What {bucket} may do").get_by_role("row")
    expect(answers.filter(has_text="Read objects")).to_contain_text(re.compile(f"Depends.*unless .*{bucket}/hr/"))
    expect(answers.filter(has_text="Delete objects")).to_contain_text("Yes")


def test_a_block_that_the_user_cannot_read_leaves_no_statement_behind(page, server, s3, bucket, tmp_path):
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
    enter(page, server, bucket, add_user(server, tmp_path, bucket, ["s3:ListBucket", "s3:*BucketPolicy*"]))
    show_folder(page, bucket, "a/")
    ask(page, "Make public").get_by_role("button", name="Make public").click()
    expect(page.get_by_role("alert")).to_contain_text("Public access is blocked")
    with refused(404, "NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=bucket)
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


def test_a_user_gives_a_key_a_name_an_end_and_a_policy(page, server, s3, bucket, user):
    fill(s3, bucket, "a/")
    enter(page, server, *user)
    go(page, "Users and access")
    dialog = ask(page, "Create access key")
    dialog.get_by_role("textbox", name="Name", exact=True).fill("<b>Backup</b> & more")
    dialog.get_by_role("switch", name="Limit it with a policy").click()
    policy = dialog.get_by_role("textbox", name="Policy", exact=True)
    policy.fill(policy_of({"Effect": "Allow", "Action": ["s3:GetObject", "s3:DeleteObject"], "Resource": f"arn:aws:s3:::{bucket}/*"}))
    dialog.get_by_label("Ends").fill("2020-01-02T03:04")
    confirm(page, user[1], "Create")
    expect(dialog.get_by_role("alert")).to_contain_text("must be in the future")
    dialog.get_by_label("Ends").fill("2099-01-02T03:04")
    confirm(page, user[1], "Create")
    access_key, secret_key = (dialog.locator("code").nth(line).inner_text() for line in (0, 1))
    page.get_by_role("button", name="Done").click()

    limited = server.client(access_key, secret_key)
    assert limited.get_object(Bucket=bucket, Key="a/file")["Body"].read() == b"text"
    # The key's policy does not allow the first request, and the user's policy does not allow the second.
    for request in (limited.put_object, limited.delete_object):
        with refused(403, "AccessDenied"):
            request(Bucket=bucket, Key="a/file")
    (key,) = (key for key in json.loads(server.control("key", "list", "--json", check=True).stdout) if key["accessKey"] == access_key)
    assert key["description"] == "<b>Backup</b> & more"
    assert key["expiresUnixMs"] == 1000 * datetime.datetime(2099, 1, 2, 3, 4).timestamp()
    row = page.get_by_role("row").filter(has_text="<b>Backup</b> & more")
    expect(row).to_contain_text("Ends Jan 2, 2099")
    page.set_viewport_size(PHONE)
    expect(row.get_by_role("button", name="Delete")).to_be_in_viewport(ratio=1)
    row.get_by_role("button", name="Limited by a policy").click()
    assert "s3:DeleteObject" in policy.input_value()


def test_a_phone_shows_the_dates_of_versions_and_the_buttons_of_snapshots(page, server, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    key = f"{'long' * 12}.txt"
    for body in (b"first", b"second"):
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    s3.delete_object(Bucket=bucket, Key=key)
    page.set_viewport_size(PHONE)
    enter(page, server)
    show(page, f"buckets/{bucket}?versions=yes")
    year = f", {datetime.date.today().year}"
    for row in range(3):
        expect(page.get_by_role("cell", name=year).nth(row)).to_be_in_viewport(ratio=1)
    page.get_by_role("link", name=key).last.click()
    page.get_by_role("tab", name="Versions").click()
    oldest = page.get_by_role("dialog").get_by_role("row").last
    expect(oldest.get_by_role("cell", name=year)).to_be_in_viewport(ratio=1)
    expect(oldest.get_by_role("button", name="Delete this version")).to_be_in_viewport(ratio=1)

    server.control("snapshot", "create", bucket, "before-the-upgrade", check=True)
    show(page, f"buckets/{bucket}/settings/snapshots")
    snapshots = page.get_by_role("table", name="Snapshots")
    for action in ("Browse", "Restore", "Fork", "Remove"):
        expect(snapshots.get_by_text(action, exact=True)).to_be_in_viewport(ratio=1)
    snapshots.get_by_role("button", name="Remove").click()
    page.get_by_role("dialog").get_by_role("button", name="Remove").click()
    expect(page.get_by_text("There are no snapshots.")).to_be_visible()


def test_a_limited_user_sees_the_settings_that_they_may_read(page, server, bucket, user):
    enter(page, server, *user)
    show(page, f"buckets/{bucket}/settings")
    expect(page.get_by_role("heading", level=2)).to_have_text(["Versioning"])
    expect(page.get_by_role("note")).to_contain_text("Tags (s3:GetBucketTagging)")
    for tab in ("Access", "Lifecycle", "Snapshots", "Notifications", "Replication", "CORS", "Website"):
        page.get_by_role("tab", name=tab).click()
        expect(page.get_by_role("tabpanel", name=tab).get_by_role("note")).to_contain_text("Not shown")
        expect(page.get_by_role("heading", level=2)).to_have_count(0)


def test_the_administrator_of_one_bucket_gets_its_controls(page, server, bucket, tmp_path):
    enter(page, server, bucket, add_user(server, tmp_path, bucket, ["s3:*", "admin:*"], (bucket, f"{bucket}/*")))
    show(page, f"buckets/{bucket}/settings")
    for label in ("Objects and old versions", "Requests per second"):
        page.get_by_label(label).fill("700")
        save = page.get_by_role("button", name="Save")
        save.click()
        expect(save).to_have_count(0)
    page.reload()
    for label in ("Objects and old versions", "Requests per second"):
        expect(page.get_by_label(label)).to_have_value("700")
    page.get_by_role("tab", name="Snapshots").click()
    ask(page, "Take snapshot").get_by_role("button", name="Take").click()
    expect(page.get_by_role("table", name="Snapshots").get_by_role("button")).to_have_text(["Restore", "Fork", "Remove"])
    ask(page, "Remove").get_by_role("button", name="Remove").click()
    expect(page.get_by_text("There are no snapshots.")).to_be_visible()
    server.control("user", "remove", bucket, check=True)
    server.control("policy", "remove", bucket, check=True)


@pytest.mark.long
def test_the_limit_of_a_proxy_is_explained(page, server, s3, bucket, tmp_path):
    port = free_port()
    libraries = {"LD_LIBRARY_PATH": os.pathsep.join(map(str, (TARGET / "nginx").glob("usr/lib/*-linux-gnu")))}
    (tmp_path / "nginx.conf").write_text(NGINX.format(tmp_path))

    def nginx(directive: str):
        # The workers of nginx may not write temporary files here, so they buffer nothing.
        (tmp_path / "buckets.conf").write_text(
            f"server {{ listen 127.0.0.1:{port}; {directive} proxy_set_header Host $http_host; proxy_max_temp_file_size 0;"
            f" proxy_request_buffering off; location / {{ proxy_pass {server.endpoint}; }} }}"
        )
        return running([program("nginx"), "-p", tmp_path, "-c", tmp_path / "nginx.conf"], port, env=libraries)

    # The second file is sent in parts.
    sizes = {"photo.jpg": 2 * MIB, "video.mp4": 40 * MIB}
    for name, size in sizes.items():
        (tmp_path / name).write_bytes(bytes(size))
    uploads = page.get_by_role("region", name="Uploads")
    with nginx(""):
        sign_in(page, server.access_key, server.secret_key, f"http://127.0.0.1:{port}")
        go(page, "Buckets")
        page.get_by_role("link", name=bucket).click()
        page.get_by_label("Files", exact=True).set_input_files([tmp_path / name for name in sizes])
        for name in sizes:
            expect(uploads).to_contain_text(f"{name}: A proxy in front of the server refused the request as too large")
    with nginx(uploads.inner_text().split("“")[1].split("”")[0]):
        uploads.get_by_role("button", name="Try again").click()
        expect(uploads).to_contain_text("2 files uploaded")
    assert {entry["Key"]: entry["Size"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]} == sizes
