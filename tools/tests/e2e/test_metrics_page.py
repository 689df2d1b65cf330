"""docs/reference/metrics.md lists all metrics.

To write its tables again after a change of the metrics:

    BUCKETS_WRITE_DOCS=1 target/e2e-venv/bin/python -m pytest tools/tests/e2e/test_metrics_page.py
"""

import os
import re
import urllib.request

from bucketsd import REPOSITORY, free_port
from deployment import Deployment
from sftp_clients import Sftp

PAGE = REPOSITORY / "docs/reference/metrics.md"
MARKER = "<!-- Everything below is written by tools/tests/e2e/test_metrics_page.py, which says how. -->\n"

# Section titles and the beginnings of the names; a metric belongs to the first section that fits.
SECTIONS = {
    "Requests of clients": ("s3_",),
    "Buckets": ("buckets_bucket_", "buckets_account_", "buckets_user_"),
    "Disks": ("buckets_disk_",),
    "Remote stores": ("buckets_remote_", "buckets_gateway_"),
    "Sites": ("buckets_site_",),
    "SFTP": ("buckets_sftp_",),
    "Nodes and data": ("buckets_",),
}
# These may have no samples in a new deployment; with their labels.
WITHOUT_SAMPLES = {
    "buckets_user_objects": ["account", "user"],
    "buckets_user_noncurrent_versions": ["account", "user"],
    "buckets_user_bytes": ["account", "user"],
    "buckets_bucket_catalog_bytes": ["bucket"],
    "buckets_bucket_snapshots": ["bucket"],
    "buckets_bucket_snapshot_bytes": ["bucket"],
    "buckets_bucket_quota_objects": ["bucket"],
    "buckets_bucket_quota_bytes": ["bucket"],
    "buckets_account_quota_objects": ["account"],
    "buckets_account_quota_bytes": ["account"],
    "buckets_user_quota_objects": ["account", "user"],
    "buckets_user_quota_bytes": ["account", "user"],
    **{
        f"buckets_{holder}_quota_used_{unit}": labels
        for holder, labels in {"bucket": ["bucket"], "account": ["account"], "user": ["account", "user"]}.items()
        for unit in ("objects", "bytes")
    },
    "buckets_tls_certificate_expiry_timestamp_seconds": [],
    "buckets_https_certificate_expiry_timestamp_seconds": [],
    "buckets_disk_temperature_celsius": ["disk", "path"],
    "buckets_disk_failing": ["disk", "path"],
    "buckets_disk_wear_ratio": ["disk", "path"],
    "buckets_disk_spare_ratio": ["disk", "path"],
    "buckets_disk_media_errors_total": ["disk", "path"],
    "buckets_disk_read_latency_seconds": ["disk", "path"],
    "buckets_disk_write_latency_seconds": ["disk", "path"],
    "buckets_disk_flush_latency_seconds": ["disk", "path"],
    "buckets_disk_wal_flush_stalls_total": ["disk", "path", "cause"],
    "buckets_disk_wal_flush_stall_seconds_total": ["disk", "path", "cause"],
    "buckets_core_turn_stalls_total": ["cause"],
    "buckets_core_turn_stall_seconds_total": ["cause"],
    "buckets_disk_slow": ["disk", "path"],
    "buckets_work_failing_seconds": ["work"],
    "buckets_backup_timestamp_seconds": [],
    "buckets_damaged_files": ["file"],
    "buckets_minio_volume_buckets_left": [],
    "buckets_minio_volume_waits_for_space": [],
    "buckets_remote_up": ["kind", "name"],
    "buckets_remote_keeps_deleted_data": ["kind", "name"],
    "buckets_remote_bodies": ["kind", "name"],
    "buckets_remote_bytes": ["kind", "name"],
    "buckets_remote_changes_waiting": ["kind", "name"],
    "buckets_site_up": ["site"],
    "buckets_site_behind_seconds": ["site"],
    "buckets_site_behind_changes": ["site"],
    "buckets_site_behind_bytes": ["site"],
    "buckets_site_comparing": ["site"],
    "buckets_site_problems": ["site"],
}


def metrics_of(text):
    """{name: (type, labels, meaning)} from the text format of Prometheus."""
    meanings = dict(re.findall(r"^# HELP (\S+) (.+)$", text, re.M))
    types = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M))
    assert meanings.keys() == types.keys()
    labels = {}
    for name, inner in re.findall(r"^([a-z]\w*)(?:\{(.*)\})? \S+$", text, re.M):
        family = name if name in types else re.sub(r"_(bucket|sum|count)$", "", name)
        found = re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', inner)
        labels.setdefault(family, []).extend(label for label in found if label not in labels.get(family, ()))
    assert types.keys() - labels.keys() <= WITHOUT_SAMPLES.keys()
    labels = WITHOUT_SAMPLES | labels
    return {name: (types[name], labels[name], meanings[name]) for name in types}


def tables(metrics):
    """One table for each section. Within it, metrics are in the order of /metrics."""
    left, text = dict(metrics), {}
    for title, prefixes in SECTIONS.items():
        rows = ["| metric | type | labels | meaning |", "|---|---|---|---|"]
        for name in [name for name in left if name.startswith(prefixes)]:
            kind, labels, meaning = left.pop(name)
            rows.append(f"| `{name}` | {kind} | {', '.join(f'`{label}`' for label in labels)} | {meaning} |")
        text[title] = "\n".join(rows)
    assert not left, f"{left.keys()} belong to no section"
    return "".join(f"\n## {title}\n\n{rows}\n" for title, rows in text.items())


def test_the_page_lists_all_metrics():
    with Deployment(nodes=2, disks=2, ec="2+2") as deployment:
        first = deployment.nodes[0]
        port = free_port()
        first.configure(f'metrics_listen = "127.0.0.1:{port}"\n[audit]\nlog = "all"\nfile = "audit.log"\n')
        Sftp(first)
        deployment.format().start()
        first.client().create_bucket(Bucket="metrics")
        assert first.ask("/metrics/nothing")[0] == 403
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as answer:
            text = answer.read().decode()
    written, marker, found = PAGE.read_text().partition(MARKER)
    assert marker
    expected = tables(metrics_of(text))
    if os.environ.get("BUCKETS_WRITE_DOCS"):
        PAGE.write_text(written + marker + expected)
    else:
        assert found == expected, f"{PAGE} is out of date: see the beginning of {__file__}"
