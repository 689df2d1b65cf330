"""pyiceberg and DuckDB write tables through the catalog, and read each other's."""

import subprocess
import sys

import pyarrow
import pytest
from pyiceberg.table import StaticTable

from bucketsd import BINARIES, DATA, REPOSITORY
from iceberg_clients import duckdb, pyiceberg
from programs import program

ROWS = pyarrow.table({"id": [1, 2, 3], "city": ["Oslo", "Lima", "Pune"]})


def rows_of(table):
    return sorted(list(row.values()) for row in table.scan().to_arrow().to_pylist())


def test_each_reads_and_changes_what_the_other_has_written(server, lake, tmp_path):
    catalog = pyiceberg(server, lake)
    catalog.create_namespace("sales")
    catalog.create_table("sales.of_python", ROWS.schema).append(ROWS)
    results = duckdb(
        server,
        lake,
        tmp_path,
        "SELECT * FROM lake.sales.of_python ORDER BY id",
        "INSERT INTO lake.sales.of_python VALUES (4, 'Kyiv')",
        "DELETE FROM lake.sales.of_python WHERE id = 1",
        "CREATE SCHEMA lake.more",
        "CREATE TABLE lake.more.of_duckdb AS SELECT * FROM lake.sales.of_python WHERE id > 2",
    )
    assert results[0] == [[1, "Oslo"], [2, "Lima"], [3, "Pune"]]
    assert rows_of(catalog.load_table("sales.of_python")) == [[2, "Lima"], [3, "Pune"], [4, "Kyiv"]]
    table = catalog.load_table("more.of_duckdb")
    assert rows_of(table) == [[3, "Pune"], [4, "Kyiv"]]
    table.append(ROWS)
    results = duckdb(
        server,
        lake,
        tmp_path,
        "BEGIN; INSERT INTO lake.more.of_duckdb VALUES (5, 'Rome'); INSERT INTO lake.sales.of_python VALUES (5, 'Rome'); COMMIT",
        "SELECT count(*) FROM lake.more.of_duckdb",
        "DROP TABLE lake.more.of_duckdb",
    )
    assert results[1] == [[6]]
    assert (catalog.list_tables("more"), len(rows_of(catalog.load_table("sales.of_python")))) == ([], 4)


def test_duckdb_writes_format_3(server, lake, tmp_path):
    results = duckdb(
        server,
        lake,
        tmp_path,
        "CREATE SCHEMA lake.sales",
        "CREATE TABLE lake.sales.orders (id BIGINT) WITH ('format-version' = '3')",
        "INSERT INTO lake.sales.orders VALUES (1), (2), (3)",
        "DELETE FROM lake.sales.orders WHERE id = 2",
        "SELECT id FROM lake.sales.orders ORDER BY id",
    )
    assert results[-1] == [[1], [3]]
    table = pyiceberg(server, lake).load_table("sales.orders")
    assert (table.format_version, rows_of(table)) == (3, [[1], [3]])


@pytest.mark.parametrize(("service", "format_version"), [("s3tables", 1), ("s3", 2), ("execute-api", 2)])
def test_pyiceberg_signs_and_a_table_goes_through_its_life(server, s3, lake, service, format_version):
    catalog = pyiceberg(server, lake, service)
    namespace = ("all sales", "2027")
    name = (*namespace, "new orders")
    catalog.create_namespace(namespace)
    assert catalog.list_namespaces(namespace[:1]) == [namespace]
    with catalog.create_table_transaction(name, ROWS.schema, properties={"format-version": str(format_version)}) as staged:
        staged.append(ROWS)
        assert not catalog.table_exists(name)
    table = catalog.load_table(name)
    first = table.current_snapshot().snapshot_id
    table.update_spec().add_identity("city").commit()
    table.update_schema().rename_column("id", "number").commit()
    table.delete("number = 1")
    table.maintenance.expire_snapshots().by_id(first).commit()
    table = catalog.rename_table(name, ("all sales", "orders"))
    assert (table.format_version, len(table.snapshots()), rows_of(table)) == (format_version, 1, [[2, "Lima"], [3, "Pune"]])
    catalog.purge_table(("all sales", "orders"))
    catalog.drop_namespace(namespace)
    catalog.drop_namespace(namespace[:1])
    assert s3.list_objects_v2(Bucket=lake)["KeyCount"] == 0


@pytest.mark.long
@pytest.mark.seconds(900)
def test_the_benchmark_runs():
    # Without this, the benchmark would install it.
    program("weed")
    done = subprocess.run([sys.executable, REPOSITORY / "benches/commits.py", BINARIES, DATA, "12"], capture_output=True, text=True)
    assert done.returncode == 0 and done.stdout.count("\n| 1") == 4, done.stdout + done.stderr


def test_a_table_is_opened_in_a_fork_only_after_the_tag_that_the_refusal_names(server, s3, lake):
    catalog = pyiceberg(server, lake)
    catalog.create_namespace("sales")
    table = catalog.create_table("sales.orders", ROWS.schema)
    table.append(ROWS)
    fork = f"{lake}-fork"
    server.control("bucket", "fork", lake, fork, check=True)
    # Every catalog that registers or purges a table begins by loading its metadata file like this.
    in_fork = table.metadata_location.replace(f"s3://{lake}/", f"s3://{fork}/")
    # PyArrow receives an error's document into the buffer for the file. Whether it can parse the document, or reports only the status,
    # depends on what the rest of that buffer held before.
    with pytest.raises(OSError, match=f"HTTP status 400|shares-tables-with={lake}"):
        StaticTable.from_metadata(in_fork, catalog.properties)
    with pytest.raises(s3.exceptions.ClientError, match=f"shares-tables-with={lake}"):
        s3.get_object(Bucket=fork, Key=in_fork.removeprefix(f"s3://{fork}/"))
    s3.put_bucket_tagging(Bucket=fork, Tagging={"TagSet": [{"Key": "shares-tables-with", "Value": lake}]})
    assert rows_of(StaticTable.from_metadata(in_fork, catalog.properties)) == rows_of(table)
    server.control("bucket", "remove", fork, "--discard-fork", check=True)
