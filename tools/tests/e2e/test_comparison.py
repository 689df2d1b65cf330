"""The benchmarks that use benches/comparison, with real servers and measurements that are too short to mean anything."""

import json
import os
import re
import shutil
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from bucketsd import BINARIES, DATA, REPOSITORY
from programs import program

PAGES = ["README.md", "benches/README.md"]
SERVERS = ["Buckets", "MinIO", "SeaweedFS", "Garage"]
JOBS = [
    "PUT 4 KiB, 1 client, requests/s",
    *(f"{what}, 32 clients, requests/s" for what in ("PUT 4 KiB", "GET 4 KiB", "HEAD 4 KiB", "LIST 100 keys", "DELETE 4 KiB")),
    *(f"{operation} {load}, MB/s" for load in ("1 MiB, 32 clients", "16 MiB, 8 clients") for operation in ("PUT", "GET")),
]
CLIENT_JOBS = [
    f"{command}, {way} of {files}, MB/s"
    for command, files in (("aws s3 cp", "9 MiB"), ("aws s3 cp", "9 MiB, HTTPS"), ("mc cp", "9 MiB"), ("mc mirror", "4 photos"))
    for way in ("upload", "download")
]
RESULTS = "benches/comparison/results.json"
FACTS = ["", "version", "redundancy", "flushed before a PUT is answered"]
SVG = "{http://www.w3.org/2000/svg}"


def run_script(name, *arguments, status=0):
    DATA.mkdir(parents=True, exist_ok=True)
    command = [sys.executable, REPOSITORY / "benches" / name, "--directory", DATA, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            output, progress = process.communicate()
        finally:
            # Unlike a kill, this lets it end its server.
            process.terminate()
    assert process.returncode == status, output + progress
    return output, progress


def compare(*arguments, status=0):
    tiny = ["--rounds=1", "--seconds=0.01", "--objects=100", "--data=16", "--file=9"]
    return run_script("compare.py", "--binaries", BINARIES, *tiny, *arguments, status=status)


def rows(text):
    """The cells of a table, by the first one of their row."""
    return {first.strip(): [cell.strip() for cell in rest.split("|")] for first, rest in re.findall(r"^\|( .*?)\|(.*)\|$", text, re.M)}


def split(page):
    """The text before, between and after the markers."""
    return re.split(r"<!-- benches/compare.py: \w+ -->", page.read_text())


def rate(cell):
    figures = re.fullmatch(r"([\d,.]+) \([\d,.]+ ms(, [\d,.]+ us| of CPU time)\)(; .+)?", cell.replace("**", ""))
    return float(figures[1].replace(",", ""))


def build_with(folder, script):
    """A build whose server runs these commands first."""
    build = folder / "build"
    build.mkdir()
    (build / "bucketsbench").symlink_to(BINARIES / "bucketsbench")
    (build / "bucketsd").write_text(f'#!/bin/sh\n[ "$1" = --version ] || {script}\nexec "{BINARIES}/bucketsd" "$@"\n')
    (build / "bucketsd").chmod(0o755)
    return build


def save_results(output, group, *jobs):
    """A job is a title, its fixed rate, and the rate, p99 and CPU time of Buckets and of MinIO."""

    def cell(rate, p99, cpu):
        return {"samples": [{"rate": rate, "p50_ms": 1, "p99_ms": p99, "cpu_us": cpu, "requests": 100}], "failure": None}

    table = {"name": group, "label": "Saved", "about": "saved jobs", "origin": "an earlier day", "rows": []}
    table["servers"] = {name: ["1.0", "2+2", "all"] for name in SERVERS[:2]}
    for title, fixed_rate, ours, theirs in jobs:
        cells = {"Buckets": cell(*ours), "MinIO": cell(*theirs)}
        table["rows"].append({"name": title, "title": title, "unit": "requests/s", "fixed_rate": fixed_rate, "cells": cells})
    (output / RESULTS).parent.mkdir()
    (output / RESULTS).write_text(json.dumps([table]))


@pytest.fixture
def output(tmp_path):
    (tmp_path / "benches").mkdir()
    for page in PAGES:
        shutil.copy(REPOSITORY / page, tmp_path / page)
    return tmp_path


@pytest.fixture
def clients(tmp_path, monkeypatch):
    """A folder at the start of the PATH with the clients of the tests, so that the comparison installs none."""
    folder = tmp_path / "clients"
    folder.mkdir()
    for name in ("aws", "mc"):
        (folder / name).symlink_to(program(name))
    monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
    return folder


@pytest.mark.long
@pytest.mark.seconds(1500)
def test_all_servers_are_in_the_tables_and_the_chart(output, clients):
    for name in ("minio", "weed", "garage"):
        program(name)
    _, progress = compare("--output", output)

    for page in PAGES:
        before, section, after = split(output / page)
        assert [before, after] == split(REPOSITORY / page)[::2]
        assert re.search(r"Measured on \d{4}-\d\d-\d\d, commit \w+.* cores of .*Linux", section)
    front, full = (split(output / page)[1] for page in PAGES)
    assert (output / "benches" / re.search(r"!\[.*\]\((.*)\)", full)[1]).exists()
    tables = {label: rows(text) for label, text in re.findall(r"^\*\*(.+?)\*\*: .*\n\n((?:\|.*\n)+)", full, re.M)}
    counts = {"Bursts": 10, "One folder": 6, "Three nodes": 8, "HTTPS": 6, "Fixed rates": 4, "Beyond memory": 2, "Lasting load": 1}
    counts["Real clients"] = len(CLIENT_JOBS)
    if "memory cannot be limited" in progress:
        del counts["Beyond memory"]
    assert {label: len(table.keys() - FACTS) for label, table in tables.items()} == counts
    assert list(tables["Bursts"]) == FACTS + JOBS
    assert all(re.fullmatch(r"\d+([.-]\d+)+", version) for version in tables["Bursts"]["version"])
    assert all(table[""] == (SERVERS[:2] if label == "Three nodes" else SERVERS) for label, table in tables.items())
    jobs = {f"{label}, {job}": table[job] for label, table in tables.items() for job in table.keys() - FACTS}
    for job, cells in jobs.items():
        if job.endswith("HTTPS, MB/s"):
            assert cells.pop() == "not measured"
        assert min(map(rate, cells)) > 0
        assert ["without TLS" in cell for cell in cells] == [False] * (len(cells) - 1) + [job.startswith("HTTPS")]
        if not job.startswith("Fixed rates"):
            is_best_in_all = cells[0].count("**") == (4 if job.startswith("Real clients") else 6)
            assert (f"- {job.rpartition(',')[0]}: " in full) != is_best_in_all
    rates_in_front = {job: cells for job, cells in rows(front).items() if job in jobs}
    assert len(rates_in_front) == 5
    for job, cells in rates_in_front.items():
        assert [cell.split()[0] for cell in cells] == [cell.split()[0] for cell in jobs[job]]

    panels = ElementTree.parse(output / "docs/images/comparison.svg").findall(f"{SVG}g")
    assert len(panels) >= len(counts)
    for panel in panels:
        job, *labels = (text.text for text in panel.findall(f"{SVG}text"))
        rates = [rate(cell) for cell in jobs[job]]
        assert labels[::2] == SERVERS[: len(rates)]
        widths = [float(bar.get("width")) for bar in panel.findall(f"{SVG}rect")]
        assert [width / max(widths) for width in widths] == pytest.approx([one / max(rates) for one in rates], abs=0.1)


def test_losses_are_counted_in_both_pages_and_named_in_the_full_one(output):
    won = ("won", 0, (200, 10, 10), (100, 20, 20))
    slow = ("slow", 0, (100, 10, 30), (200, 20, 20))
    held = ("held", 50, (49, 30, 10), (50, 20, 20))
    dropped = ("dropped", 50, (40, 10, 10), (50, 20, 20))
    tied = ("tied", 0, (104.6, 20.2, 20.1), (105.4, 20, 20))
    save_results(output, "latency", won, slow, held, dropped, tied)
    compare("--rewrite", "--output", output)
    front, full = (rows(split(output / page)[1]) for page in PAGES)
    assert full["slow, requests/s"] == ["100 (**10** ms, 30 us)", "**200** (20 ms, **20** us)"]
    assert front["Saved, slow, requests/s"] == ["100", "**200**"]
    assert front["Saved, held, p99 in ms"] == ["30", "**20**"]
    assert front["Saved, tied, requests/s"] == ["**105**", "**105**"]
    front, full = (split(output / page)[1] for page in PAGES)
    assert "Buckets is behind in 3 of 5 jobs. [" in front and "Buckets is behind in 3 of 5 jobs:" in full
    assert re.findall("^- Saved, (.*)", full, re.M) == [
        "slow: rate 100 requests/s against 200 of MinIO; CPU time 30 us against 20 of MinIO.",
        "held: p99 30 ms against 20 of MinIO.",
        "dropped: rate 40 requests/s against 50 of MinIO.",
    ]


def test_losses_with_real_clients_have_no_p99(output):
    won = ("won", 0, (200, None, 1000), (100, None, 2000))
    costly = ("costly", 0, (200, None, 450_000), (100, None, 300_000))
    save_results(output, "clients", won, costly)
    compare("--rewrite", "--output", output)
    full = split(output / "benches/README.md")[1]
    assert rows(full)["costly, requests/s"] == ["**200** (450 ms of CPU time)", "100 (**300** ms of CPU time)"]
    assert re.findall("^- Saved, (.*)", full, re.M) == ["costly: CPU time 450 ms against 300 of MinIO."]


@pytest.mark.long
def test_real_clients_upload_and_download(clients):
    text, _ = compare("--servers=buckets", "--groups=clients")
    assert re.search(r"^\*\*Real clients\*\*: .*, with aws \d[\d.]+ and mc \d[\d.-]+\. One round", text, re.M)
    table = rows(text)
    assert list(table) == FACTS + CLIENT_JOBS
    assert all(rate(table[job][0]) > 0 for job in CLIENT_JOBS)


@pytest.mark.long
@pytest.mark.parametrize(
    ("damage", "failure"),
    [
        ('printf 0123456789 | dd of="$target/file1" conv=notrunc', "the download of file1 differs from its upload"),
        ('rm "$target/file1"', "the download has other files than the upload"),
    ],
)
def test_a_wrong_download_leaves_no_figure(clients, damage, failure):
    """This mc damages the local folder into which it has copied."""
    mc = clients / "mc"
    real = mc.readlink()
    mc.unlink()
    mc.write_text(f'#!/bin/sh\n"{real}" "$@" || exit\nfor target; do :; done\nif [ -d "$target" ]; then {damage}; fi\n')
    mc.chmod(0o755)
    text, _ = compare("--servers=buckets", "--groups=clients", "--jobs=mirror download", status=3)
    assert rows(text)["mc mirror, download of 4 photos, MB/s"] == [f"failed: {failure}"]


@pytest.mark.long
def test_one_group_is_measured_again_and_the_others_stay(output):
    save_results(output, "lasting", ("kept", 0, (200, 10, 10), (100, 20, 20)))
    compare("--servers=buckets", "--groups=burst", "--jobs=head x32", "--rounds=3", "--minutes=0.001", "--output", output)
    section = split(output / "benches/README.md")[1]
    assert rate(rows(section)["kept, requests/s"][0]) == 200 and rate(rows(section)["HEAD 4 KiB, 32 clients, requests/s"][0]) > 0
    assert "(Saved: an earlier day)" in section and "Medians" not in section


@pytest.mark.long
def test_the_run_goes_on_after_a_server_that_does_not_start(tmp_path):
    program("minio")
    table, _ = compare("--binaries", build_with(tmp_path, "exit 1"), "--servers", "buckets", "minio", "--jobs=put 4KiB x1", status=3)
    ours, theirs = rows(table)["PUT 4 KiB, 1 client, requests/s"]
    assert ours == "failed: it did not start" and rate(theirs) > 0


@pytest.mark.long
def test_failed_requests_leave_no_figure(output):
    """This server has other keys than the client."""
    build = build_with(output, "export BUCKETS_ROOT_SECRET_KEY=another-secret-key")
    compare("--binaries", build, "--servers=buckets", "--jobs=get 4KiB x32", "--output", output, status=3)
    section = split(output / "README.md")[1]
    (cell,) = rows(section)["Bursts, GET 4 KiB, 32 clients, requests/s"]
    assert cell.startswith("failed: ") and "SignatureDoesNotMatch" in cell
    assert "Buckets is behind in 1 of 1 jobs" in section
    assert "requests failed" in (output / "docs/images/comparison.svg").read_text()


@pytest.mark.long
@pytest.mark.parametrize(
    ("group", "job", "title"),
    [("burst", "head x32", "HEAD 4 KiB, 32 clients"), ("sdk", "4KiB trailer", "PUT 4 KiB, CRC32 trailer, 32 clients")],
)
def test_two_builds_alternate_and_give_ratios(group, job, title):
    table, progress = compare("--against", BINARIES, "--rounds=2", "--groups", group, "--jobs", job)
    assert re.findall(rf"s: (\w+), {title}", progress) == ["new", "old", "old", "new"]
    median, least, most = map(float, re.fullmatch(r"(\S+) \((\S+) to (\S+)\)", rows(table)[title][0]).groups())
    assert 0 < least <= median <= most


@pytest.mark.long
def test_the_back_ends_are_compared():
    table = rows(run_script("backends.py", BINARIES, "--jobs=put 4KiB x1")[0])
    assert table[""] == ["io_uring", "epoll"]
    assert min(map(rate, table["PUT 4 KiB, 1 client, requests/s"])) > 0


@pytest.mark.long
def test_https_and_three_nodes_alternate_with_one_plain_node():
    output, progress = run_script("pairs.py", BINARIES, "--rounds=2", "--seconds=0.01", "--jobs=put 4KiB x32")
    order = re.findall(r"s: ([\w ]+), PUT 4 KiB", progress)
    assert order == ["HTTPS", "HTTP", "HTTP", "HTTPS", "three nodes", "one node", "one node", "three nodes"]
    assert progress.count("without TLS") == 2
    assert len(re.findall(r"^\| PUT 4 KiB, 32 clients \| [\d.]+ \(", output, re.M)) == 2


@pytest.mark.long
def test_pinned_and_unpinned_cores_alternate_with_and_without_neighbours():
    output, progress = run_script("pinning.py", BINARIES, "--rounds=2", "--seconds=0.01", "--neighbours=1", "--jobs=put 4KiB")
    assert re.findall(r"^(\w+), PUT 4 KiB", progress, re.M) == ["unpinned", "pinned", "pinned", "unpinned"] * 2
    assert re.findall(r"beside (\d+) busy processes", output) == ["0", "1"]
    assert len(re.findall(r"^\| PUT 4 KiB, 32 clients \| [\d.]+ \(", output, re.M)) == 2


def test_a_page_without_markers_is_refused_before_measuring(output):
    (output / "README.md").write_text("# Buckets\n")
    _, message = compare("--output", output, status=1)
    assert "README.md must have the lines" in message and "round 1" not in message


def usable_cores(*arguments):
    """The rows of benches/cores.py."""
    output, _ = run_script("cores.py", BINARIES, "--small-disks", "--seconds=2", "--objects=100", "--data=8", *arguments)
    names, *rows = (line[2:-2].split(" | ") for line in output.splitlines() if line.startswith("| "))
    rows = [dict(zip(names, row, strict=True)) for row in rows]
    for row in rows:
        assert 1 <= float(row["usable cores"]) <= int(row["cores"]), row
        assert float(row["flushes"]) > 0 or not row["job"].startswith("PUT"), row
    return rows


@pytest.mark.long
def test_usable_cores_are_measured_for_all_jobs():
    rows = usable_cores("--cores", "1")
    assert len({row["job"] for row in rows}) == 6
    assert all((row["requests/s"] != "-") == (len(os.sched_getaffinity(0)) > 1) for row in rows)


@pytest.mark.long
def test_usable_cores_are_counted_for_each_node_and_build():
    rows = usable_cores("--against", BINARIES, "--nodes=3", "--cores=2", "--partitions=3", "--jobs=put-4k")
    assert [(row["build"], row["node"]) for row in rows] == [(build, node) for build in ("old", "new") for node in "123"]


@pytest.mark.long
def test_round_trips_and_operations_are_counted():
    output, _ = run_script("round_trips.py", BINARIES, "--ec=2+1", "--mib=9", "--delay=20", "--requests=5")
    streams, small = (re.findall(r"^\| 2\+1 \| (.*) \|$", table, re.M) for table in output.split("Operations"))
    ((size, *rates),) = (row.split(" | ") for row in streams)
    assert size == "9 MiB" and len(rates) == 3 and all(float(rate) <= 9 for rate in rates)
    counts = {size: [float(cell) for cell in cells] for size, *cells in (row.split(" | ") for row in small)}
    writes, flushes, reads = counts["64 KiB"]
    assert (writes, reads) == (3, 2) and flushes >= 8


def features(binaries, *arguments, status=0):
    return run_script("features.py", binaries, "--scale=0.001", *arguments, status=status)[0]


def test_features_are_measured_after_a_case_that_fails(tmp_path):
    """The first server of this build does not start. Saved rows stand in for MinIO."""
    build = build_with(tmp_path, f'! mkdir "{tmp_path}/failed" 2>/dev/null || exit 1')
    results = tmp_path / "results.jsonl"
    text = features(build, "versions", "rules", "archives", "--servers=buckets", "--sizes=1", "--results", results, status=3)
    assert re.findall(r"^Failed: (\w+)", text, re.M) == ["versions"]
    ours = [json.loads(line) for line in results.read_text().splitlines()]
    assert [row["case"] for row in ours] == ["rules", "rules", "archives"]
    assert list(rows(text))[1:] == [row["label"] for row in ours]

    with results.open("a") as file:
        for row, factor in zip(ours, (4, 1.25, 0.5), strict=True):
            print(json.dumps(row | {"server": "MinIO", "cpu_us": row["cpu_us"] * factor}), file=file)
    text = features(build, "--results", results, "--table")
    assert [cells[3] for cells in rows(text).values()] == ["ratio", "0.25", "0.80", "2.00"]
    assert text.endswith("Of 3 rows with a peer, Buckets is twice as cheap in 1, and dearer in 1.\n")


@pytest.mark.long
@pytest.mark.seconds(900)
@pytest.mark.parametrize(("cases", "rows_with_peer"), [([], 102), (["cluster"], 12)], ids=["single nodes", "cluster"])
def test_all_features_are_measured(cases, rows_with_peer, monkeypatch):
    for name in ("minio", "mc", "rclone", "restic", "sftp"):
        monkeypatch.setenv("PATH", os.path.dirname(program(name)), prepend=os.pathsep)
    assert f"Of {rows_with_peer} rows with a peer" in features(BINARIES, *cases, "--sizes=1")
