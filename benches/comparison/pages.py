"""Writes the chart, and replaces the text between the markers of the two READMEs."""

import datetime
import os
import pathlib
import platform
import re
import subprocess

from . import REPOSITORY
from .chart import chart
from .measurement import Plan, Results
from .tables import losses, table

BEGIN, END = "<!-- benches/compare.py: begin -->", "<!-- benches/compare.py: end -->"
FRONT_PAGE, FULL_PAGE, CHART = "README.md", "benches/README.md", "docs/images/comparison.svg"
HEADLINE_JOBS = ["put 4KiB x32", "get 4KiB x32", "list x32", "put 16MiB x8", "get 16MiB x8"]


def around_markers(page: pathlib.Path) -> tuple[str, str]:
    """The text up to the first marker, and from the second one on."""
    found = re.fullmatch(f"(.*?{BEGIN}).*({END}.*)", page.read_text() if page.exists() else "", re.DOTALL)
    if not found:
        raise SystemExit(f"{page} must have the lines {BEGIN} and {END}.")
    return found[1], found[2]


def check(folder: pathlib.Path) -> None:
    for page in (FRONT_PAGE, FULL_PAGE):
        around_markers(folder / page)


def origin(binaries: pathlib.Path) -> str:
    """The date, the commit of this checkout, the build and the machine."""
    git = subprocess.run(["git", "describe", "--always", "--dirty", "--exclude=*"], cwd=REPOSITORY, capture_output=True, text=True)
    model = re.search(r"^model name\s*: (.+)", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    cpu = re.sub(r"\((R|TM)\)| Processor", "", model[1]) if model else platform.machine()
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    build = f"commit {git.stdout.strip() or 'unknown'}, {binaries.resolve().name} build"
    machine = f"{len(os.sched_getaffinity(0))} cores of {cpu}, {memory_gib:.0f} GiB, Linux {platform.release().partition('-')[0]}"
    return f"{datetime.date.today()}, {build}; {machine}"


def write(folder: pathlib.Path, plan: Plan, results: Results, measured_on: str) -> None:
    (folder / CHART).parent.mkdir(parents=True, exist_ok=True)
    (folder / CHART).write_text(chart(plan.servers, results, measured_on))
    legend = (
        f"Measured on {measured_on}. Client and server share the cores, and all data is on one disk. Each cell has the rate, and in "
        f"brackets the server's CPU time for a request: medians of {plan.rounds} rounds. The best are bold."
    )
    verdict = losses("Buckets", results) if "Buckets" in (server.name for server in plan.servers) else ""
    headlines = {job: cells for job, cells in results.items() if job.name in HEADLINE_JOBS}
    link = f"`benches/compare.py` writes this section: [method and all figures]({FULL_PAGE}#one-node-compared-with-other-servers)."
    image = "![The rate of each server in each job]"
    paragraphs = {
        FRONT_PAGE: [legend, table(plan.servers, headlines), f"{verdict} {link}".strip(), f"{image}({CHART})"],
        FULL_PAGE: [legend, table(plan.servers, results), verdict, f"{image}(../{CHART})"],
    }
    for page, new in paragraphs.items():
        before, after = around_markers(folder / page)
        (folder / page).write_text("\n\n".join([before, *filter(None, new), after]))
