#!/usr/bin/env python3
"""Prints the CPU time of many features of Buckets and of MinIO, at a size N and at 10 N.

    ./benches/features.py target/dist                                     all cases on single nodes
    ./benches/features.py target/dist cluster --sizes 10                  four nodes with 2+2
    ./benches/features.py target/dist tier --servers buckets --perf out   one case, with a profile of each row

Each case and size gets new servers with one folder. A figure is the CPU time of the servers, until they are quiet again, divided by the
units of work. Rows with "+ client" also count the command that the user runs. The table shows the largest size, and growth is that figure
divided by the figure at the smallest size. Figures below about 300 us are noisy. Only root sees the bytes that Buckets writes.

Missing programs (minio, mc, rclone, restic) are installed as by compare.py. The case `sftp` needs OpenSSH, `select` the Python package
pyarrow, `bodies` the package xxhash, and `huge_objects` the right to create a control group. A case that fails is reported, and the
others go on. The exit code is then 3.
"""

import argparse
import dataclasses
import json
import pathlib
import signal
import sys
import time

from comparison import TARGET, servers
from comparison.measurement import tell
from costs import table
from costs.cases import CASES
from costs.run import Places, Row, Run

SERVERS = ["buckets", "minio"]
EXIT_FAILED_CASES = 3


def server_names(text: str) -> list[str]:
    names = text.split(",")
    if not set(names) <= set(SERVERS):
        raise argparse.ArgumentTypeError(f"the servers are {' and '.join(SERVERS)}")
    return names


def sizes(text: str) -> list[int]:
    numbers = [int(number) for number in text.split(",")]
    if min(numbers) < 1:
        raise argparse.ArgumentTypeError("a size must be positive")
    return numbers


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("binaries", type=pathlib.Path, help="the folder of the programs of Buckets")
    add("cases", nargs="*", choices=CASES, metavar="CASE", help=f"{', '.join(CASES)} (default: all but cluster)")
    add("--servers", type=server_names, default=SERVERS, help="separated by commas (default: buckets,minio)")
    add("--scale", type=float, default=1, help="multiplies N, down to the least that a case needs (default: 1)")
    add("--sizes", type=sizes, default=[1, 10], help="the multiples of N, separated by commas (default: 1,10)")
    add("--directory", type=pathlib.Path, metavar="FOLDER", default=TARGET, help="on the disk to measure (default: target)")
    add("--perf", type=pathlib.Path, metavar="FOLDER", help="gets a profile of each row; profiling adds to the figures")
    add("--results", type=pathlib.Path, metavar="FILE", help="collects the rows of several runs, as lines of JSON")
    add("--table", action="store_true", help="measure nothing, and print the rows in --results")
    arguments = parser.parse_intermixed_args()
    if arguments.table and not (arguments.results and arguments.results.is_file()):
        parser.error("--table needs an existing file in --results")
    return arguments


def planned_runs(arguments: argparse.Namespace, names: list[str]) -> list[Run]:
    places = Places(arguments.binaries.absolute(), arguments.directory.absolute(), arguments.perf)
    for folder in filter(None, [places.directory, places.profiles]):
        folder.mkdir(parents=True, exist_ok=True)
    compared = {name: servers.minio() if name == "minio" else servers.buckets(places.binaries) for name in arguments.servers}
    if "minio" in compared:
        # An installation during a row would count as the client's CPU time.
        servers.installed("mc")
    return [
        Run(name, server, size, CASES[name].count(arguments.scale, size), places)
        for name in names
        for kind, server in compared.items()
        if CASES[name].has_peer or kind == "buckets"
        for size in arguments.sizes
    ]


def measure(runs: list[Run], results: pathlib.Path | None) -> list[str]:
    """Returns a line for each run that has failed. Such a run keeps the rows that it has finished."""
    failures = []
    began = time.monotonic()
    for run in runs:
        title = f"{run.case}, {run.server.name}, n = {run.n}"
        tell(f"{time.monotonic() - began:5.0f} s: {title}")
        try:
            with run:
                CASES[run.case].measure(run, run.n)
        # `servers.installed` exits if it cannot install a program.
        except (Exception, SystemExit) as error:
            failures.append(f"Failed: {title}, row {len(run.rows) + 1}: {type(error).__name__}: {' '.join(str(error).split())[-1000:]}")
            tell(failures[-1])
        if results:
            with results.open("a") as file:
                file.writelines(f"{json.dumps(dataclasses.asdict(row))}\n" for row in run.rows)
    return failures


def main() -> int:
    arguments = parse()
    # As with Ctrl-C, the running servers are ended and their data removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    names = arguments.cases or [name for name, case in CASES.items() if case.is_default]
    if arguments.table:
        failures = []
        saved = [Row(**json.loads(line)) for line in arguments.results.read_text().splitlines()]
        rows = [row for name in names for row in saved if row.case == name]
    else:
        runs = planned_runs(arguments, names)
        failures = measure(runs, arguments.results)
        rows = [row for run in runs for row in run.rows]
    print(table.table(rows), *failures, table.counts(rows), sep="\n\n")
    return EXIT_FAILED_CASES if failures else 0


if __name__ == "__main__":
    sys.exit(main())
