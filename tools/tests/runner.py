#!/usr/bin/env python3
"""Cargo's runner for test.sh: starts a test program with the tests and the number of seeds for its package.

BUCKETS_RUST_TESTS, from changed.py, has parts of the names of tests by package. If Cargo itself were told the packages, it would build
their dependencies again with other features. BUCKETS_RUST_SKIPPED names packages whose tests are left out.
"""

import json
import os
import sys

# Simulations run one in so many of their seeds, and all that have ever failed. Those of whole nodes take most of the time.
PART_OF_SEEDS = {"buckets-engine": 8, "buckets-s3": 8}
PART_DEFAULT = 2


def main(command: list[str]) -> None:
    package = os.environ["CARGO_PKG_NAME"]
    if package in os.environ.get("BUCKETS_RUST_SKIPPED", "").split():
        return
    os.environ.setdefault("BUCKETS_SIM_PART", str(PART_OF_SEEDS.get(package, PART_DEFAULT)))
    selection = os.environ.get("BUCKETS_RUST_TESTS")
    if names := json.loads(selection).get(package) if selection else [""]:
        os.execv(command[0], command if "" in names else [*command, *names])


if __name__ == "__main__":
    main(sys.argv[1:])
