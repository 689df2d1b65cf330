"""MinIO's names at MinIO's paths for metrics: on one node, on three, and in a real Prometheus beside a real MinIO."""

import contextlib
import fnmatch
import json
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
import yaml
from botocore.exceptions import ClientError

import damage
from bucketsd import ACCESS_KEY, REPOSITORY, SECRET_KEY, wait_until
from other_stores import run_minio
from programs import program
from server_command import BODY, Server, give_urls
from test_prometheus import Prometheus

CLUSTER, NODE, BUCKET, RESOURCE = (f"v2/metrics/{name}" for name in ("cluster", "node", "bucket", "resource"))
# The arguments of `mc admin prometheus` for each path.
KINDS = {name: [name] for name in ("cluster", "node", "bucket", "resource")} | {
    "v3": ["--api-version", "v3"],
    "v3-bucket": ["api", "--api-version", "v3", "--bucket", "plain"],
}
# Series that have the same values at both servers. The others depend on the machine, on time, or on the text of errors.
EQUAL = re.compile(
    r"minio_(cluster_(bucket|drive|nodes|health|usage|write|erasure|config)|bucket_(usage|quota)|(node|system)_drive_(o|count|total$)"
    r"|(s3_requests|api_requests|bucket_requests|bucket_api)_(total|4xx|errors))(?!.*(capacity|last_))"
)


class Scrape:
    def __init__(self, node, path):
        status, self.text = node.scrape(f"/minio/{path}", timeout=60)
        assert status == 200, self.text
        found = re.findall(r"^minio_(\w+)(\{.*\})? (\S+)$", self.text, re.MULTILINE)
        assert len({(name, labels) for name, labels, _ in found}) == len(found), "a series is repeated"
        self.samples = [(name, dict(re.findall(r'(\w+)="(.*?)"', labels)), float(value)) for name, labels, value in found]

    def __call__(self, name, **wanted):
        return [value for known, labels, value in self.samples if known == name and wanted.items() <= labels.items()]


def wait_for(node, path, **expected):
    """The first scrape in which these metrics have these values, in any order."""
    scrapes = []

    def values():
        scrapes[:] = [Scrape(node, path)]
        return {name: sorted(scrapes[0](name)) for name in expected}

    wait_until(lambda: values() == expected, 120, values)
    return scrapes[0]


def use(s3):
    for bucket in ("plain", "versioned"):
        s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    for bucket in ("plain", "versioned", "versioned"):
        s3.put_object(Bucket=bucket, Key="key", Body=BODY)
    s3.get_object(Bucket="plain", Key="key")["Body"].read()
    upload = {"Bucket": "plain", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    s3.upload_part(**upload, PartNumber=1, Body=b"part")
    s3.list_parts(**upload)
    s3.abort_multipart_upload(**upload)
    s3.list_objects(Bucket="plain")
    for bucket in ("plain", "missing"):
        with pytest.raises(ClientError):
            s3.head_object(Bucket=bucket, Key="missing")


def test_one_node_counts_requests_and_tells_only_whoever_has_a_token():
    with Server("disk{1...4}") as node:
        use(node.start().client())
        found = wait_for(node, CLUSTER, cluster_usage_total_bytes=[3 * len(BODY)], cluster_drive_online_total=[4])
        assert found("cluster_usage_object_total") == found("cluster_usage_version_total") == [2]
        assert found("s3_requests_total", api="putobject", server=f"127.0.0.1:{node.port}") == [3]
        assert found("s3_requests_4xx_errors_total", api="headobject") == [2]
        assert found("s3_requests_ttfb_seconds_distribution", api="putobject", le="+Inf") == [3]
        assert found("heal_time_last_activity_nano_seconds") == []
        assert "buckets_uptime_seconds" in found.text and not any(name.startswith("minio_") for name in node.metrics())
        assert {node.ask(f"/minio/{path}")[0] for path in (CLUSTER, NODE, RESOURCE, BUCKET, "metrics/v3/bucket/api/plain")} == {403}


@pytest.mark.long
def test_each_of_many_scrapes_at_once_is_complete():
    with Server("data") as node, ThreadPoolExecutor(60) as pool:
        for found in pool.map(Scrape, 180 * [node.start()], 180 * [CLUSTER]):
            assert found("cluster_drive_total") == [1]


@pytest.mark.long
def test_an_open_download_and_a_deleted_bucket():
    with Server("data", MINIO_PROMETHEUS_AUTH_TYPE="public") as node:
        s3 = node.start().client()
        s3.create_bucket(Bucket="plain")
        s3.put_object(Bucket="plain", Key="key", Body=BODY * 200)
        target = s3.generate_presigned_url("get_object", {"Bucket": "plain", "Key": "key"}).removeprefix(node.endpoint)
        with socket.create_connection((node.host, node.port)) as reader:
            reader.sendall(f"GET {target} HTTP/1.1\r\nHost: {node.host}:{node.port}\r\n\r\n".encode())
            assert reader.recv(12) == b"HTTP/1.1 200"
            assert Scrape(node, NODE)("s3_requests_inflight_total", api="getobject") == [1]
        wait_for(node, NODE, s3_requests_inflight_total=[0, 0, 0], s3_requests_canceled_total=[0, 0, 1])
        assert Scrape(node, BUCKET)("bucket_traffic_received_bytes", bucket="plain") == [200 * len(BODY)]
        names = {name for name, _, _ in Scrape(node, "metrics/v3/cluster/erasure-set").samples}
        assert names and all(name.startswith("cluster_erasure_set_") for name in names)
        s3.delete_object(Bucket="plain", Key="key")
        s3.delete_bucket(Bucket="plain")
        wait_for(node, BUCKET, bucket_requests_total=[], bucket_usage_total_bytes=[])


@pytest.mark.long
@pytest.mark.seconds(600)
def test_one_scrape_covers_all_nodes_and_leaves_out_what_is_unknown():
    with contextlib.ExitStack() as stack:
        first, second, third = nodes = [stack.enter_context(Server(MINIO_PROMETHEUS_AUTH_TYPE="public")) for _ in range(3)]
        give_urls(nodes, disks=2)
        for node in [node.spawn() for node in nodes]:
            node.wait_ready(120)
        wait_for(second, CLUSTER, cluster_drive_online_total=[6])
        use(second.client(retries=5))
        server = f"127.0.0.1:{second.port}"
        whole = wait_for(first, CLUSTER, cluster_nodes_online_total=[3], software_version_info=[0] * 3, cluster_bucket_total=[2])
        assert whole("s3_requests_total", api="getobject", server=server) == [1]
        assert whole("inter_node_traffic_sent_bytes", server=server) > [len(BODY)]
        assert Scrape(first, BUCKET)("bucket_requests_total", api="getobject", bucket="plain", server=server) == [1]
        assert len(Scrape(first, RESOURCE)("node_drive_total_bytes")) == 6
        wait_for(first, NODE, s3_requests_total=[], node_drive_total=[2])

        third.kill()
        found = wait_for(first, CLUSTER, cluster_nodes_offline_total=[1], cluster_drive_offline_total=[2], software_version_info=[0] * 2)
        assert found("cluster_health_status") == [1]
        assert found("cluster_capacity_usable_free_bytes") > [0]

        second.kill()
        wait_for(first, CLUSTER, cluster_nodes_offline_total=[2], cluster_health_erasure_set_status=[0], cluster_usage_total_bytes=[])

        second.spawn()
        third.spawn()
        wait_for(first, CLUSTER, cluster_drive_offline_total=[0], cluster_health_status=[1])
        first.client(retries=10).put_object(Bucket="plain", Key="large", Body=BODY * 10)
        damage.flip(first.disks[0], 1, share=1.0, only=lambda path: path.suffix == ".space")
        first.beside("scrub", "start")
        wait_until(lambda: sum(Scrape(first, CLUSTER)("heal_objects_heal_total")) > 0, 120)
        assert Scrape(first, CLUSTER)("heal_time_last_activity_nano_seconds")


def without_counterpart():
    """The patterns in the manual's table."""
    table = (REPOSITORY / "docs/reference/monitoring.md").read_text().split("| no counterpart")[1].split("\n\n")[0]
    return [f"minio_{pattern}" for row in table.splitlines()[2:] for pattern in re.findall("`(.*?)`", row.split("|")[2])]


def series(prometheus, store):
    """The values by path, name and labels. A drive is known by its last character."""
    found = {}
    for one in prometheus.ask("query", query=f'{{__name__=~"minio_.*",job=~"{store}/.*"}}')["result"]:
        labels = one["metric"]
        kind, name, instance = labels.pop("job").split("/")[1], labels.pop("__name__"), labels.pop("instance")
        assert labels.get("server", instance) == instance
        labels |= {label: labels[label][-1] for label in labels.keys() & {"drive"}}
        labels |= dict.fromkeys(labels.keys() & {"server", "version", *(["api"] if "latency" in name else [])}, "")
        found[kind, name, tuple(sorted(labels.items()))] = float(one["value"][1])
    return found


def differences(prometheus):
    real, ours = series(prometheus, "real"), series(prometheus, "ours")
    patterns = without_counterpart()

    def is_listed(name):
        return any(fnmatch.fnmatch(name, pattern) for pattern in patterns)

    found = [f"{key} is listed, but served" for key in ours if is_listed(key[1])]
    found += [f"{key} is missing" for key in real.keys() - ours.keys() if not is_listed(key[1])]
    # MinIO leaves out many zeros.
    found += [f"{key}: {ours[key]}, not {real.get(key)}" for key in ours if EQUAL.match(key[1]) and ours[key] != real.get(key, 0)]
    return sorted(found) + [f"no {kind}" for kind in KINDS.keys() - {key[0] for key in real}]


@pytest.mark.long
@pytest.mark.seconds(600)
def test_prometheus_gets_the_series_and_the_alerts_that_it_gets_from_minio(tmp_path):
    with run_minio(program("minio"), tmp_path, "disk{1...4}", MINIO_SCANNER_SPEED="fastest") as minio, Server("disk{1...4}") as node:
        node.access_key, node.secret_key = ACCESS_KEY, SECRET_KEY
        jobs = []
        for store, url in {"real": minio.url, "ours": node.start().endpoint}.items():
            use(boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id=ACCESS_KEY, aws_secret_access_key=SECRET_KEY))
            node.tool("mc", "alias", "set", store, url, ACCESS_KEY, SECRET_KEY, "--api", "S3v4")
            node.tool("mc", "quota", "set", f"{store}/plain", "--size", "1GB")
            for kind, arguments in KINDS.items():
                (job,) = yaml.safe_load(node.tool("mc", "admin", "prometheus", "generate", store, *arguments))["scrape_configs"]
                jobs.append(job | {"job_name": f"{store}/{kind}"})
        for arguments in KINDS.values():
            printed = json.loads(node.tool("mc", "--json", "admin", "prometheus", "metrics", "ours", *arguments))
            assert any(metric["name"].startswith("minio_") for metric in printed), arguments

        prometheus = Prometheus(tmp_path, [])
        intervals = {"scrape_interval": "5s", "evaluation_interval": "1s"}
        (tmp_path / "prometheus.yml").write_text(json.dumps({"global": intervals, "rule_files": ["alerts.yml"], "scrape_configs": jobs}))
        conditions = {
            "Drives": "minio_cluster_drive_offline_total == 2",
            "Quorum": "minio_cluster_health_erasure_set_status < 1",
            "Nodes": "minio_cluster_nodes_offline_total > 0",
        }
        prometheus.write_rules(
            {"groups": [{"name": "minio", "rules": [{"alert": name, "expr": when} for name, when in conditions.items()]}]}
        )

        def is_up():
            with contextlib.suppress(OSError):
                return len(prometheus.ask("query", query="up == 1")["result"]) == len(jobs)

        def alerts():
            return {(alert["labels"]["alertname"], alert["labels"]["job"]) for alert in prometheus.ask("alerts")["alerts"]}

        with prometheus:
            wait_until(is_up, 120)
            # MinIO keeps some answers for a minute.
            wait_until(lambda: time.sleep(2) or not differences(prometheus), 100, lambda: "\n".join(differences(prometheus)))
            usable = "minio_cluster_capacity_usable_total_bytes / minio_cluster_capacity_raw_total_bytes"
            assert [float(one["value"][1]) for one in prometheus.ask("query", query=usable)["result"]] == pytest.approx([0.5, 0.5])
            assert not alerts()
            for disk in (folder / name for folder in (tmp_path, node.directory) for name in ("disk1", "disk2")):
                damage.take_away(disk)
                # MinIO would create the folder again.
                disk.touch()
            expected = {(name, f"{store}/cluster") for name in ("Drives", "Quorum") for store in ("real", "ours")}
            wait_until(lambda: alerts() == expected, 180, alerts)
