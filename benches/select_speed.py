#!/usr/bin/env python3
"""Compares S3 Select with MinIO's: how many bytes a server queries in a second of its CPU time, and how much memory it needs.

    ./benches/select_speed.py target/dist [DIRECTORY] [MEGABYTES]

One node with four disks, coded 2+2, in DIRECTORY (default: here). One object of CSV and one of JSON lines, each of MEGABYTES (default:
1000). A filter returns one record in a hundred, and a sum adds up a column. Both answers are checked. Each figure is the median of three
rounds, and the memory is their peak. The server starts anew for each query, so that it holds no memory of earlier work.
"""

import dataclasses
import json
import pathlib
import random
import re
import statistics
import struct
import sys
import tempfile
import time
import types
from collections.abc import Iterator

from comparison import servers
from comparison.servers import Running
from remotes import cpu_seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tools/tests/e2e"))
from wire import Wire  # noqa: E402

BUCKET = "queried"
ROUNDS = 3
# An object repeats one block of so many records.
BLOCK_RECORDS = 10_000
PART_BYTES = 16 << 20
ANSWER_SECONDS_MAX = 3600
FORMATS = {"CSV": "<CSV><FileHeaderInfo>USE</FileHeaderInfo></CSV>", "JSON lines": "<JSON><Type>LINES</Type></JSON>"}
QUERIES = {
    "filter": "SELECT s.id, s.customer FROM S3Object s WHERE s.city = 'City 7'",
    "sum": "SELECT SUM(CAST(s.amount AS INT)) FROM S3Object s",
}


@dataclasses.dataclass(frozen=True)
class Table:
    header: bytes
    block: bytes
    repeats: int
    # To each of QUERIES.
    answers: dict[str, bytes]

    @property
    def size(self) -> int:
        return len(self.header) + len(self.block) * self.repeats

    def parts(self) -> Iterator[bytes]:
        step = PART_BYTES // len(self.block)
        for done in range(0, self.repeats, step):
            yield (b"" if done else self.header) + self.block * min(step, self.repeats - done)


def orders(form: str, size: float) -> Table:
    chance, names = random.Random(0), ["id", "customer", "city", "amount", "price", "ordered", "note"]
    lines, found, total = [], [], 0
    for number in range(BLOCK_RECORDS):
        customer, city, amount = f"customer-{chance.randrange(10**6)}", f"City {chance.randrange(100)}", chance.randrange(1000)
        ordered = f"2026-{chance.randint(1, 12):02}-{chance.randint(1, 28):02}T12:00:00Z"
        values = [number, customer, city, amount, chance.randrange(10**5) / 100, ordered, chance.randbytes(16).hex()]
        lines.append(
            ",".join(map(str, values)) if form == "CSV" else json.dumps(dict(zip(names, values, strict=True)), separators=(",", ":"))
        )
        found += [f"{number},{customer}\n"] if city == "City 7" else []
        total += amount
    block = "\n".join([*lines, ""]).encode()
    repeats = max(1, round(size / len(block)))
    header = f"{','.join(names)}\n".encode() if form == "CSV" else b""
    return Table(header, block, repeats, {"filter": "".join(found).encode() * repeats, "sum": f"{total * repeats}\n".encode()})


def client(server: Running) -> Wire:
    address = types.SimpleNamespace(host="127.0.0.1", port=int(server.url.rpartition(":")[2]), seconds_ahead=0)
    return Wire(address, ANSWER_SECONDS_MAX, server.access_key, server.secret_key)


def upload(wire: Wire, path: str, table: Table) -> None:
    created = wire.request("POST", path, [("uploads", "")])
    assert created.status == 200, created
    query, parts = [("uploadId", re.findall(r"<UploadId>(.*?)<", created.body.decode())[0])], ""
    for number, body in enumerate(table.parts(), 1):
        part = wire.request("PUT", path, [("partNumber", str(number)), *query], body=body)
        assert part.status == 200, part
        parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    completed = wire.request("POST", path, query, body=f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode())
    assert completed.status == 200 and b"<Error>" not in completed.body, completed


def select(wire: Wire, form: str, sql: str) -> bytes:
    """The records of the answer."""
    request = f"<Expression>{sql}</Expression><ExpressionType>SQL</ExpressionType><InputSerialization>{FORMATS[form]}</InputSerialization>"
    request = f"<SelectObjectContentRequest>{request}<OutputSerialization><CSV/></OutputSerialization></SelectObjectContentRequest>"
    answer = wire.request("POST", f"/{BUCKET}/{form}", [("select", ""), ("select-type", "2")], body=request.encode())
    assert answer.status == 200, answer
    records, at, headers = [], 0, b""
    # An event has two lengths and a checksum, its headers, its payload, and another checksum.
    while at < len(answer.body):
        length, headers_length = struct.unpack_from(">II", answer.body, at)
        payload_at = at + 12 + headers_length
        headers = answer.body[at + 12 : payload_at]
        records += [answer.body[payload_at : at + length - 4]] if b"Records" in headers else []
        at += length
    assert b"End" in headers, headers
    return b"".join(records)


def memory_megabytes(pid: int, name: str) -> float:
    return int(re.findall(rf"{name}:\s*(\d+) kB", pathlib.Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6


def cost(server: Running, form: str, table: Table, query: str) -> dict[str, str]:
    # This resets the peak.
    pathlib.Path(f"/proc/{server.pid}/clear_refs").write_text("5")
    before, seconds, cpu = memory_megabytes(server.pid, "VmRSS"), [], []
    for _ in range(ROUNDS):
        with client(server) as wire:
            began, used = time.monotonic(), cpu_seconds(server.pid)
            answer = select(wire, form, QUERIES[query])
        seconds.append(time.monotonic() - began)
        # The kernel counts in hundredths.
        cpu.append(max(0.01, cpu_seconds(server.pid) - used))
        expected = table.answers[query]
        # MinIO writes a sum with an exponent.
        is_right = float(answer) == float(expected) if query == "sum" else answer == expected
        assert is_right, f"{form}, {query}: the answer begins with {answer[:100]!r}"
    return {
        f"{form}, {query}: MB per CPU second": f"{table.size / 1e6 / statistics.median(cpu):,.0f}",
        f"{form}, {query}: MB per second": f"{table.size / 1e6 / statistics.median(seconds):,.0f}",
        f"{form}, {query}: memory in MB, before / peak": f"{before:,.0f} / {memory_megabytes(server.pid, 'VmHWM'):,.0f}",
    }


def measure(server: servers.Server, directory: str, tables: dict[str, Table]) -> dict[str, str]:
    figures: dict[str, str] = {}
    with tempfile.TemporaryDirectory(dir=directory) as folder:
        home = pathlib.Path(folder).absolute()
        with server.start(home) as running, client(running) as wire:
            assert wire.request("PUT", f"/{BUCKET}").status == 200
            for form, table in tables.items():
                upload(wire, f"/{BUCKET}/{form}", table)
        for form, table in tables.items():
            for query in QUERIES:
                with server.start(home) as running:
                    figures |= cost(running, form, table, query)
    return figures


def main() -> None:
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    binaries, directory = pathlib.Path(sys.argv[1]), sys.argv[2] if len(sys.argv) > 2 else "."
    size = (float(sys.argv[3]) if len(sys.argv) > 3 else 1000) * 1e6
    compared, tables = [servers.buckets(binaries), servers.minio()], {form: orders(form, size) for form in FORMATS}
    results = [measure(server, directory, tables) for server in compared]
    print("| |", " | ".join(f"{server.name} {server.version}" for server in compared), "|\n|---|---|---|")
    for name in results[0]:
        print(f"| {name} |", " | ".join(figures[name] for figures in results), "|")


if __name__ == "__main__":
    main()
