#!/usr/bin/env python3
"""Measures how fast one client uploads large objects, and what CPU time this costs the server.

    ./benches/large_uploads.py target/dist [DIRECTORY]

The disks are four directories below DIRECTORY (default: /dev/shm). Each object has 64 MiB. The client sends it as it is, or as SDKs do: in
aws-chunked chunks with a checksum in the trailer.

New pages of /dev/shm cost four times as much CPU time as used ones. So the first uploads are not measured, and each measurement waits until the
space of the objects before it is free again.
"""

import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import zlib
from base64 import b64encode

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "tools/tests/e2e"))
import sigv4  # noqa: E402

SIZE = 64 << 20
UPLOADS = 12
CORES = 2
SECONDS_UNTIL_FREE = 12
USER = ("root-user", "root-user-secret-key")
ENVIRONMENT = {**os.environ, "BUCKETS_ROOT_ACCESS_KEY": USER[0], "BUCKETS_ROOT_SECRET_KEY": USER[1]}


class Client:
    def __init__(self, address):
        self.host = "{}:{}".format(*address)
        self.socket = socket.create_connection(address)
        self.signer = sigv4.Signer(*USER)

    def put(self, path, body=b"", payload=sigv4.UNSIGNED, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers = self.signer.sign("PUT", path, [], {"host": self.host, **headers}, payload)
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.socket.sendall(f"PUT {path} HTTP/1.1\r\ncontent-length: {len(body)}\r\n{head}\r\n".encode())
        self.socket.sendall(body)
        answer = b""
        while b"\r\n\r\n" not in answer:
            received = self.socket.recv(65536)
            assert received, "the server has closed the connection"
            answer += received
        assert answer.startswith(b"HTTP/1.1 200"), answer
        lines = [line.split(": ", 1) for line in answer.decode().split("\r\n")[1:] if line]
        return {name.lower(): value for name, value in lines}


def cpu_seconds(process):
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(") ", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure(name, server, upload):
    time.sleep(SECONDS_UNTIL_FREE)
    upload()
    start, cpu = time.monotonic(), cpu_seconds(server)
    for _ in range(UPLOADS):
        upload()
    gigabytes = UPLOADS * SIZE / 1e9
    seconds, cpu = time.monotonic() - start, cpu_seconds(server) - cpu
    print(f"{name}: {1000 * gigabytes / seconds:,.0f} MB/s, {cpu / gigabytes:.2f} s of CPU per GB", flush=True)


def main():
    binaries, directory = pathlib.Path(sys.argv[1]), (sys.argv[2:] or ["/dev/shm"])[0]
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = probe.getsockname()
    endpoint = "{}:{}".format(*address)
    with tempfile.TemporaryDirectory(dir=directory) as data, open(data + "/log", "wb") as log:
        command = [binaries / "bucketsd", "--dev", data + "/disks", "--cores", str(CORES), "--listen", endpoint]
        server = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)
        try:
            time.sleep(3)
            client = Client(address)
            body = os.urandom(SIZE)
            client.put("/md5")
            client.put("/crc64nvme")
            command = [binaries / "bucketsctl", "bucket", "etags", "crc64nvme", "crc64nvme", "--endpoint", "http://" + endpoint]
            subprocess.run(command, env=ENVIRONMENT, check=True, stdout=subprocess.DEVNULL)
            for _ in range(UPLOADS + 2):
                crc64 = client.put("/md5/key", body)["x-amz-checksum-crc64nvme"]
            crc32 = b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()
            for bucket in ("md5", "crc64nvme"):
                path = f"/{bucket}/key"
                measure(f"ETags of {bucket}, plain body", server, lambda: client.put(path, body))
                for checksum, value, chunk_bytes in [("crc64nvme", crc64, 1 << 20), ("crc32", crc32, 64 << 10)]:
                    trailer = "x-amz-checksum-" + checksum
                    chunks = (body[at : at + chunk_bytes] for at in range(0, SIZE, chunk_bytes))
                    chunked = sigv4.unsigned_chunked(chunks, {trailer: value})
                    headers = {
                        "content-encoding": "aws-chunked",
                        "x-amz-decoded-content-length": str(SIZE),
                        "x-amz-trailer": trailer,
                    }
                    name = f"ETags of {bucket}, chunks of {chunk_bytes >> 10} KiB, {checksum}"
                    upload = lambda: client.put(path, chunked, "STREAMING-UNSIGNED-PAYLOAD-TRAILER", **headers)  # noqa: E731, B023
                    measure(name, server, upload)
        finally:
            server.terminate()
            server.wait()


main()
