#!/usr/bin/env python3
"""Runs the load from which the compiler learns what is executed often. deploy/build-optimized.sh uses it.

    ./benches/training.py BINARIES [DIRECTORY]

The compiler optimizes code that never runs here for size instead of speed. So this load should reach everything whose CPU time matters. The disks are
directories in DIRECTORY (default: here), and need about 10 GB. That takes three minutes.
"""

import argparse
import json
import pathlib
import secrets
import tempfile
import time

import policies
from rebuild import ENVIRONMENT, Node

SMALL = ("--size", "4KiB", "--iodepth", "32")
# Enough rows for compactions, and more than the cache holds.
TINY = ("--size", "64", "--scatter", "--iodepth", "64", "--bucket", "tiny")
TINY_OBJECTS = 400_000
CLUSTER_PORT = 29_000


class Load:
    """Runs jobs against one endpoint, with the credentials of an environment."""

    def __init__(self, node, endpoint, environment=ENVIRONMENT):
        self.node, self.endpoint, self.environment = node, endpoint, environment

    def run(self, operation, *options, objects=2000, seconds=2):
        print(f"  {operation} {' '.join(map(str, options))}", flush=True)
        size = ("--objects", str(objects))
        duration = ("--runtime", f"{int(1000 * seconds)}ms", "--warmup", "0s")
        command = ("bucketsbench", "--endpoint", self.endpoint, "--rw", operation, *size, *duration, *options)
        self.node.run(*command, environment=self.environment)

    def run_all_sizes(self, *options):
        self.run("put", *SMALL, "--prefix", "new/", *options, objects=10**7, seconds=4)
        self.run("put", "--size", "4KiB", "--prefix", "new/", *options, seconds=1)
        for operation in ("get", "head", "list"):
            self.run(operation, *SMALL, *options, objects=10_000)
        self.run("mixed", "--size", "1KiB-256KiB", "--iodepth", "16", "--sign", "payload", "--prefix", "mixed/", *options)
        self.run("delete", *SMALL, "--prefix", "deleted/", *options, objects=10_000)
        for operation in ("put", "get"):
            self.run(operation, "--size", "4MiB", "--iodepth", "16", "--prefix", "large/", *options, objects=32, seconds=1)


def use_features(node, load):
    alice = policies.add_user(node)
    policies.add_bucket(node)
    Load(node, node.endpoint, alice).run("mixed", *SMALL, "--bucket", policies.BUCKET)
    settings = {"versioning": ("on",), "etags": ("crc64nvme",), "compression": ("on", "--suffix", ",".join("0123456789"))}
    for setting, values in settings.items():
        node.control("bucket", "create", setting)
        node.control("bucket", setting, setting, *values)
        load.run("mixed", *SMALL, "--bucket", setting, seconds=1)
        for operation in ("put", "get"):
            load.run(operation, "--size", "16MiB", "--bucket", setting, "--prefix", "large/", objects=2, seconds=0.5)
    node.control("bucket", "default-encryption", "on")
    load.run("mixed", "--size", "1KiB-1MiB", "--iodepth", "8", "--bucket", "encrypted", objects=100)
    node.control("bucket", "default-encryption", "off")


def train_node(node):
    load = Load(node, node.endpoint)
    load.run_all_sizes()
    load.run("get", *TINY, objects=TINY_OBJECTS, seconds=4)
    for operation in ("head", "list", "delete"):
        load.run(operation, *TINY, "--prepare=no", objects=TINY_OBJECTS)
    use_features(node, load)
    print("  scrub and rebuild", flush=True)
    node.control("scrub", "start")
    time.sleep(2)
    node.lose_disk()
    load.run("get", "--size", "4MiB", "--prefix", "large/", "--prepare=no", objects=32, seconds=4)


def train_cluster(node):
    directory = ("--dir", node.home / "cluster")
    try:
        cluster = json.loads(node.run("bucketsctl", "local", "start", *directory, "--disks", "2", "--port", str(CLUSTER_PORT), "--json"))
        keys = {"BUCKETS_ROOT_ACCESS_KEY": cluster["accessKey"], "BUCKETS_ROOT_SECRET_KEY": cluster["secretKey"]}
        Load(node, cluster["endpoints"][0], {**ENVIRONMENT, **keys}).run_all_sizes()
    finally:
        node.run("bucketsctl", "local", "stop", *directory, may_fail=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=pathlib.Path)
    parser.add_argument("directory", nargs="?", default=".")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=arguments.directory) as directory:
        home = pathlib.Path(directory).absolute()
        print("one node", flush=True)
        keys = home / "master.keys"
        keys.touch(mode=0o600)
        keys.write_text(secrets.token_hex(32))
        node = Node(arguments.binaries.absolute(), home, "--cache", "64MiB", "--pack-after", "5s", "--master-keys", keys)
        try:
            train_node(node)
        finally:
            # A process writes its profile when it exits by itself.
            node.stop()
        print("three nodes", flush=True)
        train_cluster(node)


if __name__ == "__main__":
    main()
