#!/usr/bin/env python3
"""Measures what lifecycle rules, change feeds, quotas and CORS rules cost a node that gets no requests.

    ./benches/idle.py target/dist [DIRECTORY]

Two nodes run at the same time, each with 100 buckets with an object. Only the buckets of the second one have these settings.
"""

import contextlib
import pathlib
import sys
import tempfile
import time

from builds import start

BUCKETS = 100
# The lock clock of each partition is stored once in this time.
SECONDS = 300
SETTINGS = {
    "lifecycle": "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>30</Days></Expiration></Rule>"
    "</LifecycleConfiguration>",
    "notification": "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>",
    "cors": "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
}


def cpu_seconds(node):
    """From the clock that clock_getcpuclockid(3) names. It includes threads that have ended, and the ticks in /proc/PID/stat are too coarse."""
    return time.clock_gettime(~node.server.pid << 3 | 2)


def main():
    with tempfile.TemporaryDirectory(dir=sys.argv[2] if len(sys.argv) > 2 else ".") as home, contextlib.ExitStack() as stack:
        nodes = {}
        for name in ("without", "with"):
            node = nodes[name] = start(sys.argv[1], pathlib.Path(home).absolute() / name)
            stack.callback(node.stop)
            for bucket in (f"bucket-{number}" for number in range(BUCKETS)):
                node.send("PUT", f"/{bucket}")
                if name == "with":
                    node.control("bucket", "quota", bucket, "--size", "1TiB")
                    for setting, document in SETTINGS.items():
                        node.send("PUT", f"/{bucket}?{setting}=", document)
                node.send("PUT", f"/{bucket}/key", "body")
        # Within a minute, new rules are applied to what is there. That happens once.
        time.sleep(70)
        before = {name: cpu_seconds(node) for name, node in nodes.items()}
        time.sleep(SECONDS)
        for name, node in nodes.items():
            print(f"{name} the settings: {(cpu_seconds(node) - before[name]) / SECONDS:.2%} of a core")


if __name__ == "__main__":
    main()
