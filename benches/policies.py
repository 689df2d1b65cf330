#!/usr/bin/env python3
"""Measures what policies cost: requests of root, compared with those of a user with 25 statements to a bucket with 25 more.

    ./benches/policies.py target/dist [DIRECTORY [OLD/target/dist]]

Two nodes with four disks each, which are directories in DIRECTORY (default: here), coded 2+2. The servers have CPU 0 and the clients have CPU 1.
One serves root while the other serves the user, and they change places in each round. They run at the same time, because the speed of the machine
and the work in the background change by more than policies cost. With an old build, that one always serves root.
"""

import contextlib
import json
import pathlib
import statistics
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from builds import JOBS, figures, start
from rebuild import ENVIRONMENT

# In half of them, each node serves the user.
ROUNDS = 12
BUCKET = "guarded"
# With a longer name, signatures could take another block of SHA-256.
BUCKET_OF_ROOT = "private"
ACTIONS = ["s3:GetObject", "s3:PutObject"]


def policy(statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def add_user(node):
    """Returns the environment with her keys. Only the last statement of her policy applies."""
    others = [{"Effect": "Allow", "Action": ACTIONS, "Resource": f"arn:aws:s3:::team-{team}/*"} for team in range(24)]
    own = {"Effect": "Allow", "Action": "s3:*", "Resource": [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]}
    file = node.home / "policy.json"
    file.write_text(policy([*others, own]))
    node.control("policy", "put", "teams", file)
    node.control("user", "add", "alice", "--policy", "teams")
    key = json.loads(node.control("key", "add", "--user", "alice", "--json"))
    return {**ENVIRONMENT, "BUCKETS_ROOT_ACCESS_KEY": key["accessKey"], "BUCKETS_ROOT_SECRET_KEY": key["secretKey"]}


def add_bucket(node):
    deny = {"Effect": "Deny", "Principal": "*", "Action": ACTIONS}
    folders = [{**deny, "Resource": f"arn:aws:s3:::{BUCKET}/private-{folder}/*"} for folder in range(24)]
    outside = {**deny, "Resource": f"arn:aws:s3:::{BUCKET}/*", "Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}}
    node.send("PUT", f"/{BUCKET}")
    node.send("PUT", f"/{BUCKET}?policy=", policy([*folders, outside]))


def run_round(of_root, of_user, keys, options):
    """The servers' CPU time for a request of root, and for one of the user."""
    with ThreadPoolExecutor() as pool:
        jobs = [
            pool.submit(of_root.bench, "--bucket", BUCKET_OF_ROOT, *options),
            pool.submit(of_user.bench, "--bucket", BUCKET, *options, environment=keys[of_user]),
        ]
    return [figures(job.result())[1] for job in jobs]


def compare(name, nodes, keys):
    orders = [order for order in (nodes, nodes[::-1]) if order[1] in keys]
    # Also puts the objects.
    for order in orders:
        run_round(*order, keys, (*JOBS[name], "--runtime", "1s", "--warmup", "0s"))
    rounds = [run_round(*orders[number % len(orders)], keys, (*JOBS[name], "--runtime", "2s", "--prepare=no")) for number in range(ROUNDS)]
    ratios = [of_user / of_root for of_root, of_user in rounds]
    micros = statistics.median(of_user for _, of_user in rounds)
    spread = f"rounds from {min(ratios):.3f} to {max(ratios):.3f}"
    print(f"{name}: {statistics.median(ratios):.3f} of the CPU time ({micros:.1f} us), {spread}", flush=True)


def main():
    with tempfile.TemporaryDirectory(dir=sys.argv[2] if len(sys.argv) > 2 else ".") as home, contextlib.ExitStack() as stack:
        old = sys.argv[3] if len(sys.argv) > 3 else None
        nodes, keys = [], {}
        for folder, binaries in (("first", old or sys.argv[1]), ("second", sys.argv[1])):
            nodes.append(start(binaries, pathlib.Path(home).absolute() / folder))
            stack.callback(nodes[-1].stop)
        # The same client for both.
        nodes[0].binaries = nodes[1].binaries
        for node in nodes[1:] if old else nodes:
            add_bucket(node)
            keys[node] = add_user(node)
        for name in ("GET 4 KiB, 32 clients", "PUT 4 KiB, 32 clients"):
            compare(name, nodes, keys)


if __name__ == "__main__":
    main()
