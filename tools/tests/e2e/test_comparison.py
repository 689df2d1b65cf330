"""benches/compare.py and benches/backends.py, with real servers and measurements that are too short to mean anything."""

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
SVG = "{http://www.w3.org/2000/svg}"


def run_script(name, *arguments, status=0):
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
    return run_script("compare.py", "--binaries", BINARIES, "--rounds=1", "--seconds=0.01", "--objects=100", *arguments, status=status)


def rows(text):
    """The cells of a table, by the first one of their row."""
    return {first.strip(): [cell.strip() for cell in rest.split("|")] for first, rest in re.findall(r"^\|( .*?)\|(.*)\|$", text, re.M)}


def split(page):
    """The text before, between and after the markers."""
    return re.split(r"<!-- benches/compare.py: \w+ -->", page.read_text())


def rate(cell):
    return float(re.fullmatch(r"([\d,.]+) \([\d,.]+ us\)", cell.replace("**", ""))[1].replace(",", ""))


@pytest.fixture
def output(tmp_path):
    (tmp_path / "benches").mkdir()
    for page in PAGES:
        shutil.copy(REPOSITORY / page, tmp_path / page)
    return tmp_path


@pytest.mark.long
@pytest.mark.seconds(900)
def test_all_servers_are_in_the_tables_and_the_chart(output):
    for name in ("minio", "weed", "garage"):
        program(name)
    compare("--output", output)

    for page in PAGES:
        before, section, after = split(output / page)
        assert [before, after] == split(REPOSITORY / page)[::2]
        assert re.search(r"Measured on \d{4}-\d\d-\d\d, commit \w+.* cores of .*Linux", section)
        assert (output / page).parent.joinpath(re.search(r"!\[.*\]\((.*)\)", section)[1]).exists()
    front, full = (split(output / page)[1] for page in PAGES)
    table = rows(full)
    assert list(table) == ["", "version", "redundancy", "flushed before a PUT is answered", *JOBS]
    assert table[""] == SERVERS
    assert all(re.fullmatch(r"\d+([.-]\d+)+", version) for version in table["version"]), table["version"]
    assert len(rows(front)) == 9 and all(table[name] == cells for name, cells in rows(front).items())

    panels = ElementTree.parse(output / "docs/images/comparison.svg").findall(f"{SVG}g")
    (verdict,) = re.findall(r"^Buckets (?:is behind|has the highest).*", full, re.M)
    assert verdict in front
    for job, panel in zip(JOBS, panels, strict=True):
        rates = [rate(cell) for cell in table[job]]
        (best,) = (index for index, cell in enumerate(table[job]) if cell.startswith("**"))
        assert rates[best] == max(rates) and min(rates) > 0
        assert (job.rpartition(",")[0] in verdict) == (SERVERS[best] != "Buckets")
        title, *labels = (text.text for text in panel.findall(f"{SVG}text"))
        assert (title, labels[::2]) == (job, SERVERS)
        widths = [float(bar.get("width")) for bar in panel.findall(f"{SVG}rect")]
        assert [width / max(widths) for width in widths] == pytest.approx([one / max(rates) for one in rates], abs=0.1)


@pytest.mark.long
def test_failed_requests_leave_no_figure(output):
    """This server has other keys than the client."""
    build = output / "build"
    build.mkdir()
    (build / "bucketsbench").symlink_to(BINARIES / "bucketsbench")
    (build / "bucketsd").write_text(f'#!/bin/sh\nBUCKETS_ROOT_SECRET_KEY=another-secret-key exec "{BINARIES}/bucketsd" "$@"\n')
    (build / "bucketsd").chmod(0o755)
    compare("--binaries", build, "--servers=buckets", "--jobs=get 4KiB x32", "--output", output, status=3)
    section = split(output / "README.md")[1]
    (cell,) = rows(section)["GET 4 KiB, 32 clients, requests/s"]
    assert cell.startswith("failed: ") and "SignatureDoesNotMatch" in cell
    assert "Buckets is behind in 1 of 1 jobs" in section
    assert "requests failed" in (output / "docs/images/comparison.svg").read_text()


@pytest.mark.long
def test_two_builds_alternate_and_give_ratios():
    table, progress = compare("--against", BINARIES, "--rounds=2", "--jobs=head x32")
    assert re.findall(r"s: (\w+), HEAD", progress) == ["new", "old", "old", "new"]
    median, least, most = map(float, re.fullmatch(r"(\S+) \((\S+) to (\S+)\)", rows(table)["HEAD 4 KiB, 32 clients"][0]).groups())
    assert 0 < least <= median <= most


@pytest.mark.long
def test_the_back_ends_are_compared():
    table = rows(run_script("backends.py", BINARIES, "--jobs=put 4KiB x1")[0])
    assert table[""] == ["io_uring", "epoll"]
    assert min(map(rate, table["PUT 4 KiB, 1 client, requests/s"])) > 0


def test_a_page_without_markers_is_refused_before_measuring(output):
    (output / "README.md").write_text("# Buckets\n")
    _, message = compare("--output", output, status=1)
    assert "README.md must have the lines" in message and "turn 1" not in message
