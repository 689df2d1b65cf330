#!/usr/bin/env python3
"""Compares io_uring, epoll and MinIO in the jobs of node.ini, with the method of compare.py.

    ./benches/backends.py target/dist [--minio PROGRAM] [--also OTHER/BUILD] [--jobs 'put 4KiB']

Prints the medians of the rate, of the p99 latency, and of the server's CPU time for a request.
"""

import argparse
import pathlib
import signal

from comparison import jobs, measurement, results, servers, tables


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("--minio", help="MinIO's server")
    parser.add_argument("--also", action="append", default=[], help="the folder of another build, which chooses its back end")
    parser.add_argument("--jobs", default="", help="only those with this in their name")
    parser.add_argument("--directory", type=pathlib.Path, default=".", help="where the disks are")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    compared = [servers.buckets(arguments.binaries, io, "--io", io) for io in ("io_uring", "epoll")]
    compared += [servers.buckets(pathlib.Path(build), build) for build in arguments.also]
    if arguments.minio:
        compared.append(servers.minio(arguments.minio))
    groups = jobs.choose([jobs.burst(seconds=1, small_objects=1000)], [arguments.jobs])
    measured = measurement.Plan(compared, groups, arguments.binaries, arguments.directory, rounds=3, short_turns=True).run()
    print(tables.sections(measured))
    return 1 if results.has_failures(measured) else 0


if __name__ == "__main__":
    raise SystemExit(main())
