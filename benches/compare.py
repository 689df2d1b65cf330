#!/usr/bin/env python3
"""Compares Buckets with MinIO, SeaweedFS and Garage, or with another build of Buckets.

    ./benches/compare.py                                             writes both READMEs and docs/images/comparison.svg
    ./benches/compare.py --servers buckets minio --jobs 'put 4KiB'   only prints the table
    ./benches/compare.py --against OLD/target/dist --rounds 7        prints the ratios of new to old

Servers that are missing are installed from conda-forge below the target folder, with micromamba. benches/README.md has the method.
The exit code is 3 if requests failed; the results are written all the same.
"""

import argparse
import pathlib
import signal
import sys

from comparison import REPOSITORY, TARGET, measurement, pages, servers, tables

OTHERS = {"minio": servers.minio, "seaweedfs": servers.seaweedfs, "garage": servers.garage}
SERVERS = ["buckets", *OTHERS]
JOBS = ["put 4KiB x1", "x32", "x8"]
EXIT_FAILED_REQUESTS = 3


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add, folder = parser.add_argument, pathlib.Path
    add("--binaries", type=folder, metavar="FOLDER", default=TARGET / "dist", help="of Buckets (default: target/dist)")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--servers", nargs="+", choices=SERVERS, help="only these")
    which.add_argument("--against", type=folder, metavar="FOLDER", help="another build of Buckets, in place of the other servers")
    add("--jobs", nargs="+", metavar="TEXT", help="the jobs of node.ini with one of these in their name")
    add("--rounds", type=int, default=3, help="how often each job is measured (default: 3)")
    add("--seconds", type=float, default=1.5, help="about how long one measurement takes (default: 1.5)")
    add("--objects", type=int, default=1000, help="how many small objects are read and listed (default: 1000)")
    add("--directory", type=folder, metavar="FOLDER", default=TARGET, help="on the disk to measure (default: target)")
    add("--output", type=folder, metavar="FOLDER", help="has the READMEs (default: this repository, but none with --servers or --jobs)")
    arguments = parser.parse_args()
    if min(arguments.rounds, arguments.seconds, arguments.objects) <= 0:
        parser.error("--rounds, --seconds and --objects must be positive")
    if arguments.against and arguments.output:
        parser.error("--against only prints, so it takes no --output")
    if not (arguments.output or arguments.against or arguments.servers or arguments.jobs):
        arguments.output = REPOSITORY
    return arguments


def chosen_servers(arguments: argparse.Namespace) -> list[servers.Server]:
    if arguments.against:
        return [servers.buckets(arguments.binaries, "new"), servers.buckets(arguments.against, "old")]
    names = [name for name in SERVERS if name in (arguments.servers or SERVERS)]
    return [OTHERS[name]() if name in OTHERS else servers.buckets(arguments.binaries) for name in names]


def main() -> int:
    arguments = parse()
    # As with Ctrl-C, the running server is ended and its data removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if arguments.output:
        pages.check(arguments.output)
    jobs = measurement.read_jobs(arguments.jobs or JOBS, arguments.objects)
    plan = measurement.Plan(
        servers=chosen_servers(arguments),
        jobs=jobs,
        binaries=arguments.binaries,
        directory=arguments.directory,
        rounds=arguments.rounds,
        seconds=arguments.seconds,
        short_turns=bool(arguments.against),
    )
    measured_on = pages.origin(arguments.binaries)
    results = plan.run()
    print(tables.ratios(results) if arguments.against else tables.table(plan.servers, results))
    if arguments.output:
        pages.write(arguments.output, plan, results, measured_on)
    return EXIT_FAILED_REQUESTS if measurement.has_failures(results) else 0


if __name__ == "__main__":
    sys.exit(main())
