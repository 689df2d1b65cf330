"""The programs in docs/examples do what they say."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest
from playwright.sync_api import expect, sync_playwright

from bodies import MIB
from bucketsd import REPOSITORY, clean_environment
from programs import launch_browser

EXAMPLES = REPOSITORY / "docs/examples"
WAIT_SECONDS_MAX = 120
# Stands for the test of an application, and fails.
TEST_OF_A_FORK = """
import os, sys, boto3
s3, fork = boto3.client("s3"), os.environ["TEST_BUCKET"]
print(fork, s3.get_object(Bucket=fork, Key="kept")["Body"].read().decode())
s3.delete_object(Bucket=fork, Key="kept")
s3.put_object(Bucket=fork, Key="added", Body=b"by the test")
sys.exit(7)
"""


@pytest.fixture(scope="module", params=["python", pytest.param("node", marks=pytest.mark.long)])
def command_of(request, tmp_path_factory):
    """What starts the example with a name. Those for Node.js get their packages as the README says, but in a copy of their folder."""
    if request.param == "python":
        return lambda name: [sys.executable, EXAMPLES / f"python/{name}.py"]
    copy = shutil.copytree(EXAMPLES / "node", tmp_path_factory.mktemp("examples") / "node", ignore=shutil.ignore_patterns("node_modules"))
    subprocess.run(["npm", "ci", "--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"], cwd=copy, check=True)
    return lambda name: ["node", copy / f"{name}.js"]


@pytest.fixture
def environment(server):
    return clean_environment() | {
        "AWS_ENDPOINT_URL": server.endpoint,
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": server.access_key,
        "AWS_SECRET_ACCESS_KEY": server.secret_key,
        # Nothing else of this machine counts.
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AWS_EC2_METADATA_DISABLED": "true",
    }


@pytest.fixture
def example(command_of, environment):
    def run(name, *arguments, status=0):
        command = [*command_of(name), *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, encoding="utf-8", timeout=WAIT_SECONDS_MAX)
        assert done.returncode == status, done.stdout + done.stderr
        return done

    return run


def keys(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def test_an_upload_shows_its_progress(example, s3, bucket, tmp_path):
    content = os.urandom(11 * MIB)
    (tmp_path / "large").write_bytes(content)
    shown = example("upload_with_progress", tmp_path / "large", bucket, "a b/large").stdout
    sent = [int(count) for count in re.findall(rf"(\d+) of {len(content)} bytes", shown)]
    assert sent[0] < sent[-1] == len(content), shown
    stored = s3.get_object(Bucket=bucket, Key="a b/large")
    assert stored["Body"].read() == content and "-" in stored["ETag"]


@pytest.mark.long
def test_a_browser_uploads_what_the_form_allows(command_of, environment, server, s3, bucket, tmp_path):
    allowed, too_large = tmp_path / "Grüße & more.txt", tmp_path / "too large"
    allowed.write_bytes(b"from a browser")
    too_large.write_bytes(bytes(10 * MIB + 1))
    with (
        subprocess.Popen([*command_of("browser_upload"), bucket], env=environment, stdout=subprocess.PIPE, text=True) as application,
        sync_playwright() as playwright,
    ):
        try:
            url = application.stdout.readline().split()[-1]
            page = launch_browser(playwright).new_page()
            page.set_default_timeout(WAIT_SECONDS_MAX * 1000)
            for file, answer in ((allowed, "Uploaded."), (too_large, "EntityTooLarge")):
                assert server.secret_key not in page.goto(url).text()
                page.get_by_label("File").set_input_files(file)
                page.get_by_role("button", name="Upload", exact=True).click()
                expect(page.locator(":root")).to_contain_text(answer, timeout=WAIT_SECONDS_MAX * 1000)
        finally:
            application.kill()
    assert keys(s3, bucket) == [f"uploads/{allowed.name}"]
    assert s3.get_object(Bucket=bucket, Key=f"uploads/{allowed.name}")["Body"].read() == b"from a browser"


def test_conditional_writes_lose_no_addition(example, s3, bucket):
    written = example("conditional_write", bucket, "counter").stdout
    assert sorted(written.splitlines()) == [f"wrote {count}" for count in range(1, 9)]
    assert s3.get_object(Bucket=bucket, Key="counter")["Body"].read() == b"8"


def test_select_prints_the_rows_or_fails(example, s3, bucket):
    # The result takes several events.
    content = "city,people\n" + "".join(f"Zürich {number},{number}\n" for number in range(40_000))
    s3.put_object(Bucket=bucket, Key="cities.csv", Body=content.encode())
    done = example("select_rows", bucket, "cities.csv", "SELECT city FROM S3Object WHERE CAST(people AS INT) >= 10")
    assert [json.loads(line) for line in done.stdout.splitlines()] == [{"city": f"Zürich {number}"} for number in range(10, 40_000)]
    assert f"scanned {len(content.encode())} bytes" in done.stderr

    s3.put_object(Bucket=bucket, Key="cities.csv", Body=f"{content}Bern,many\n".encode())
    failed = example("select_rows", bucket, "cities.csv", "SELECT city, CAST(people AS INT) FROM S3Object", status=1)
    assert "CastFailed" in failed.stderr


def test_a_test_changes_only_its_fork(example, s3, bucket):
    s3.put_object(Bucket=bucket, Key="kept", Body=b"original")
    fork, seen = example("fork_for_test", bucket, sys.executable, "-c", TEST_OF_A_FORK, status=7).stdout.split()
    assert seen == "original" and keys(s3, bucket) == ["kept"]
    assert fork not in [entry["Name"] for entry in s3.list_buckets()["Buckets"]]
