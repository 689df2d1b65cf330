#!/usr/bin/env python3
"""Measures how much more CPU time of the server a GB takes that clients read over HTTPS instead of HTTP.

    ./benches/https_reads.py target/dist

The server has CPU 0 and the client, curl, CPU 1. One cached object is read many times over one connection, in turns over HTTP and HTTPS.
"""

import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time

ROUNDS = 7
READS = 50
SIZE = 64 << 20
ENVIRONMENT = {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": "root-user", "BUCKETS_ROOT_SECRET_KEY": "root-user-secret-key"}
SIGNED = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "root-user:root-user-secret-key", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD")


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def curl(*arguments):
    subprocess.run(["taskset", "--cpu-list", "1", "curl", "--silent", "--show-error", "--fail", "--insecure", *SIGNED, *arguments], check=True)


def cpu_seconds(server):
    fields = pathlib.Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def per_gb(server, url):
    before = cpu_seconds(server)
    curl(*(["--output", os.devnull, url] * READS))
    return (cpu_seconds(server) - before) / (READS * SIZE / 1e9)


def main():
    binaries = pathlib.Path(sys.argv[1])
    http, https = free_port(), free_port()
    with tempfile.TemporaryDirectory() as home:
        subprocess.run([binaries / "bucketsctl", "tls", "self-signed", "localhost", "--out", home], check=True, stdout=subprocess.DEVNULL)
        command = ["taskset", "--cpu-list", "0", binaries / "bucketsd", "--dev", f"{home}/data", "--cores", "1", "--cache", "512MiB"]
        command += ["--listen", f"127.0.0.1:{http}", "--https-listen", f"127.0.0.1:{https}"]
        command += ["--https-certificate", f"{home}/certificate.pem", "--https-key", f"{home}/key.pem"]
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
            try:
                while subprocess.run(["curl", "--silent", "--fail", "--output", os.devnull, f"http://127.0.0.1:{http}/ready"]).returncode:
                    time.sleep(0.1)
                body = pathlib.Path(home, "body")
                body.write_bytes(os.urandom(SIZE))
                curl("--request", "PUT", f"http://127.0.0.1:{http}/bucket")
                curl("--upload-file", str(body), f"http://127.0.0.1:{http}/bucket/key")
                plain, encrypted = [], []
                for _ in range(ROUNDS):
                    plain.append(per_gb(server, f"http://127.0.0.1:{http}/bucket/key"))
                    encrypted.append(per_gb(server, f"https://localhost:{https}/bucket/key"))
            finally:
                server.terminate()
    more = statistics.median(two - one for one, two in zip(plain, encrypted, strict=True))
    print(f"CPU seconds per GB: HTTP {statistics.median(plain):.2f}, HTTPS {statistics.median(encrypted):.2f}, {more:.2f} more")


if __name__ == "__main__":
    main()
