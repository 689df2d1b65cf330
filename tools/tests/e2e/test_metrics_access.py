"""Metrics need a token on every port that also serves S3 or the console."""

import subprocess
import urllib.request

import httpx
import yaml

from bucketsd import free_port
from operator_shell import Shell
from programs import program
from server_command import Server

PATHS = ["/metrics", "/minio/prometheus/metrics", "/minio/metrics/v3"]
PATHS += [f"/minio/v2/metrics/{name}" for name in ("cluster", "node", "bucket", "resource")]


def statuses(port, headers=None):
    return {httpx.get(f"http://127.0.0.1:{port}{path}", headers=headers, timeout=60).status_code for path in PATHS}


def test_a_stranger_gets_metrics_only_where_the_operator_has_opened_them():
    console, own = free_port(), free_port()
    with Server("data", MINIO_CONSOLE_ADDRESS=f"127.0.0.1:{console}") as node:
        assert statuses(node.start().port) == statuses(console) == {403}
        assert node.terminate() == 0
        node.arguments = ["--metrics-listen", f"127.0.0.1:{own}"]
        assert statuses(node.start().port) == statuses(console) == {403} and statuses(own) == {200}
        assert node.terminate() == 0
        node.arguments, node.variables = [], {"MINIO_PROMETHEUS_AUTH_TYPE": "public"}
        assert statuses(node.start().port) == {200}


def test_the_printed_scrape_job_only_reads_metrics_until_its_key_is_removed(tmp_path):
    with Server("data") as node:
        node.start().client().create_bucket(Bucket="photos")
        shell = Shell(node)
        printed = shell.follow(node.ask("/metrics")[1], "bucketsctl prometheus")
        (tmp_path / "prometheus.yml").write_text(printed)
        subprocess.run([program("promtool"), "check", "config", tmp_path / "prometheus.yml"], check=True)
        (job,) = yaml.safe_load(printed)["scrape_configs"]
        (target,) = job["static_configs"][0]["targets"]
        headers = {"Authorization": f"Bearer {job['authorization']['credentials']}"}
        with urllib.request.urlopen(urllib.request.Request(f"{job['scheme']}://{target}{job['metrics_path']}", headers=headers)) as page:
            assert b'bucket="photos"' in page.read()
        assert statuses(node.port, headers) == {200}
        for path in ("/", "/photos", "/buckets/admin/v1/info", "/minio/admin/v3/info", "/_iceberg/v1/config?warehouse=photos"):
            assert node.ask(path, headers=headers)[0] in (400, 401, 403), path
        shell.follow(printed, "bucketsctl key remove")
        assert statuses(node.port, headers) == {403}
