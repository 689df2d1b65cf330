"""No restore brings back a link that works, and `bucketsctl link resume` lets the restored links work again."""

import json
import shlex

import pytest
from playwright.sync_api import expect

import test_console
from bucketsd import run
from generations import PASSPHRASE
from server_command import Server
from test_console import go, sign_in
from test_replication_targets import new_keys

browser = test_console.browser
pytestmark = pytest.mark.long


def attempt(node, *arguments, keys=None):
    keys = {"MINIO_ROOT_USER": keys[0], "MINIO_ROOT_PASSWORD": keys[1]} if keys else {}
    return run("bucketsctl", *arguments, environment=node.environment() | keys, timeout=300)


def statuses(node, links):
    return {name: node.ask(link["path"])[0] for name, link in links.items()}


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """A server, its links, and the arguments of each kind of restore. The link `leaked` was revoked after the backups."""
    folder = tmp_path_factory.mktemp("links")
    (folder / "passphrase").write_text(PASSPHRASE + "\n")
    passphrase = ["--passphrase-file", folder / "passphrase"]
    with Server("data") as old:
        s3 = old.start().client()
        shop = new_keys(old, "shop")
        for bucket in ("kept", "replaced"):
            s3.create_bucket(Bucket=bucket)
            s3.put_object(Bucket=bucket, Key="file", Body=b"old")
        made = {"leaked": ("kept", shop), "wanted": ("kept", shop), "root": ("kept", None), "replaced": ("replaced", shop)}
        links = {
            name: json.loads(attempt(old, "link", "create", f"{bucket}/file", "--json", keys=keys).stdout)
            for name, (bucket, keys) in made.items()
        }
        s3.delete_object(Bucket="replaced", Key="file")
        s3.delete_bucket(Bucket="replaced")
        s3.create_bucket(Bucket="replaced")
        s3.put_object(Bucket="replaced", Key="file", Body=b"old")
        old.beside("backup", folder / "backup", *passphrase, "--init")
        old.beside("export", "--output", folder / "export", *passphrase)
        assert old.terminate() == 0
        salvaged = json.loads(run("bucketsctl", "salvage", *old.folders, "--to-backup", folder / "salvage", *passphrase, "--json").stdout)
        old.start().beside("link", "revoke", links["leaked"]["name"])
        restores = {
            "backup": ["backup", "restore", folder / "backup", *passphrase],
            "export": ["restore", folder / "export", *passphrase],
            "salvage": shlex.split(salvaged["restoreCommand"])[1:],
        }
        yield old, links, restores


@pytest.mark.parametrize("kind", ["backup", "export", "salvage"])
def test_restored_links_are_suspended_until_they_are_resumed(source, kind):
    _, links, restores = source
    with Server("data") as new:
        done = attempt(new.start(), *restores[kind])
        if kind == "export":
            for bucket in ("kept", "replaced"):
                new.client().put_object(Bucket=bucket, Key="file", Body=b"old")
            done = attempt(new, *restores[kind], "--finish")
        assert done.returncode == 3 and "restored but suspended: 3" in done.stdout and "bucketsctl link resume --all" in done.stderr, done
        assert {name for name, link in links.items() if link["name"] in done.stderr} == {"leaked", "wanted", "root"}
        assert set(statuses(new, links).values()) == {404}

        assert attempt(new, "link", "resume", links["wanted"]["name"], "no-such-link").returncode == 1
        assert set(statuses(new, links).values()) == {404}
        new.beside("link", "resume", links["wanted"]["name"])
        assert statuses(new, links) == {"leaked": 404, "wanted": 200, "root": 404, "replaced": 404}
        new.beside("link", "revoke", links["leaked"]["name"])
        new.beside("link", "resume", "--all")
        assert statuses(new, links) == {"leaked": 404, "wanted": 200, "root": 200, "replaced": 404}


def test_a_restore_names_the_links_that_end_with_other_root_keys(source):
    _, links, restores = source
    with Server("data") as new:
        new.secret_key = "another-password"
        done = attempt(new.start(), *restores["backup"])
        [line] = (line for line in done.stderr.splitlines() if links["root"]["name"] in line)
        assert done.returncode == 3 and "has ended" in line and "other root keys" in line, done
        resumed = attempt(new, "link", "resume", "--all")
        assert resumed.returncode == 3 and f"not resumed: the link {links['root']['name']}" in resumed.stdout, resumed
        assert statuses(new, links) == {"leaked": 200, "wanted": 200, "root": 404, "replaced": 404}


def test_a_deployment_in_use_keeps_its_links_and_gets_a_revoked_one_back_suspended(source, browser):
    old, links, restores = source
    done = attempt(old, *restores["backup"], "--force", "--json")
    assert done.returncode == 3, done
    assert [link["name"] for link in json.loads(done.stdout)["notes"]["links"]["suspended"]] == [links["leaked"]["name"]]
    assert "_share" not in done.stdout
    assert statuses(old, links) == {"leaked": 404, "wanted": 200, "root": 200, "replaced": 404}

    with browser.new_context() as context:
        page = context.new_page()
        sign_in(page, old.access_key, old.secret_key, old.endpoint)
        go(page, "Users and access")
        page.get_by_role("tab", name="Links").click()
        row = page.get_by_role("row").filter(has_text=links["leaked"]["name"])
        expect(row).to_contain_text("Suspended")
        row.get_by_role("button", name="Resume").click()
        page.get_by_role("dialog").get_by_role("button", name="Resume").click()
        expect(row).to_contain_text("Works")
    assert statuses(old, links)["leaked"] == 200
