"""S3 Select and the Iceberg catalog."""

import gzip
import io
import json
import time

# Only one case should depend on this package.
lazy import pyarrow.parquet

from ..run import Run
from ..work import each, repeat

CSV = "<CSV><FileHeaderInfo>USE</FileHeaderInfo></CSV>"
QUERY = "<Expression>SELECT s.id, s.note FROM S3Object s WHERE s.city = 'city7'</Expression><ExpressionType>SQL</ExpressionType>"
NAMESPACES = "/_iceberg/v1/one/namespaces"


def select(run: Run, n: int) -> None:
    s3 = run.start_with_bucket(variables={"MINIO_API_SELECT_PARQUET": "on"}).s3
    records = [{"id": i, "city": f"city{i * 7919 % 100}", "amount": i * 31 % 1000, "note": f"note {i * 104729 % 99991}"} for i in range(n)]
    csv = ("id,city,amount,note\n" + "".join(",".join(map(str, record.values())) + "\n" for record in records)).encode()
    parquet = io.BytesIO()
    table = pyarrow.Table.from_pylist(records)
    pyarrow.parquet.write_table(table, parquet, version="1.0", use_dictionary=False, store_schema=False, write_statistics=False)
    inputs = {
        "CSV": (csv, CSV),
        "CSV in gzip": (gzip.compress(csv, 1), f"{CSV}<CompressionType>GZIP</CompressionType>"),
        "JSON": ("\n".join(map(json.dumps, records)).encode(), "<JSON><Type>LINES</Type></JSON>"),
        "Parquet": (parquet.getvalue(), "<Parquet/>"),
    }

    def query(serialization: str) -> None:
        formats = f"<InputSerialization>{serialization}</InputSerialization><OutputSerialization><CSV/></OutputSerialization>"
        request = f"<SelectObjectContentRequest>{QUERY}{formats}</SelectObjectContentRequest>"
        answer = s3.document("POST", "/one/table", "select", request, {"select-type": 2})
        assert b"End" in answer[-100:], answer[-300:]

    for name, (body, serialization) in inputs.items():
        s3.put("/one/table", body)
        with run.meter(f"S3 Select of {name}, per 1,000 rows", n / 1000):
            query(serialization)
    s3.put("/one/table", csv[: csv.index(b"\n", 1000) + 1])
    with run.meter("S3 Select of 1 KiB", 50):
        repeat(lambda: query(CSV), 50)


def commit(number: int) -> dict[str, object]:
    snapshot = {
        "snapshot-id": number,
        "sequence-number": number,
        "timestamp-ms": int(time.time() * 1000),
        "summary": {"operation": "append"},
        "manifest-list": f"s3://one/sales/snap-{number}.avro",
    }
    branch = {"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": number}
    return {"requirements": [], "updates": [{"action": "add-snapshot", "snapshot": snapshot}, branch]}


def iceberg(run: Run, n: int) -> None:
    s3 = run.start_with_bucket().s3
    schema = {"type": "struct", "fields": [{"id": 1, "name": "id", "required": False, "type": "long"}]}

    def send(path: str, document: object) -> None:
        s3.call("POST", path, body=json.dumps(document).encode(), signing="body")

    send(NAMESPACES, {"namespace": ["sales"]})
    with run.meter("Iceberg: create a table, n tables", n):
        each(lambda i: send(f"{NAMESPACES}/sales/tables", {"name": f"t{i}", "schema": schema}), range(n), 1)
    with run.meter("Iceberg: commit among n tables", 50):
        each(lambda i: send(f"{NAMESPACES}/sales/tables/t0", commit(i + 1)), range(50), 1)
    with run.meter("Iceberg: load a table among n", 50):
        repeat(lambda: s3.get(f"{NAMESPACES}/sales/tables/t1", signing="body"), 50, 1)
