"""Iceberg's own tests of catalogs pass, and Spark shares tables with pyiceberg and DuckDB."""

import json
import os
import pathlib
import subprocess
import sys
import xml.etree.ElementTree as tree

import pyarrow
import pytest

from bucketsd import clean_environment
from iceberg_clients import INSTALLED, duckdb, pyiceberg
from iceberg_relay import TOKEN_SECONDS, Relay
from programs import program

pytestmark = [pytest.mark.long, pytest.mark.seconds(900)]
SOURCES = pathlib.Path(__file__).parent / "iceberg"
# Spark 4.1 runs only on Java 17 and 21.
SPARK_JAVA = INSTALLED / "spark-java/lib/jvm"
# These programs run for too short a time to gain from the second compiler.
JAVA_OPTIONS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
WITHOUT_LEVELS = "it is skipped, because the REST protocol has no path for a namespace without levels"
# The tests that do not pass, and why.
EXCEPTIONS = {
    "testLoadTableWithMissingMetadataFile(Path)": "it takes the location for a local file; test_iceberg.py deletes the object instead",
    "createAndDropEmptyNamespace()": WITHOUT_LEVELS,
    "listNamespacesWithEmptyNamespace()": WITHOUT_LEVELS,
    "listTablesInEmptyNamespace()": WITHOUT_LEVELS,
    "listViewsInEmptyNamespace()": WITHOUT_LEVELS,
    "namespacePropertiesOnEmptyNamespace()": WITHOUT_LEVELS,
}
SPARK_SCRIPT = """
import json, sys
from pyspark.sql import SparkSession
settings, statements = json.load(sys.stdin)
spark = SparkSession.builder.config(map=settings).getOrCreate()
print(json.dumps([[list(row) for row in spark.sql(statement).collect()] for statement in statements], default=str))
"""


def libraries(pattern):
    return [str(path) for path in sorted(INSTALLED.glob(f"libraries/{pattern}"))] or pytest.skip("Iceberg's libraries are not installed")


def environment(server):
    keys = {"AWS_ACCESS_KEY_ID": server.access_key, "AWS_SECRET_ACCESS_KEY": server.secret_key, "AWS_ENDPOINT_URL": server.endpoint}
    return clean_environment() | keys | {"AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}


def test_icebergs_own_tests_pass(server, tmp_path):
    path = os.pathsep.join([str(tmp_path), *(jar for jar in libraries("*.jar") if "spark" not in pathlib.Path(jar).name)])
    subprocess.run([program("javac"), "-proc:none", "-cp", path, "-d", tmp_path, *SOURCES.glob("*.java")], check=True)
    properties = [f"-Dendpoint={server.endpoint}", f"-DaccessKey={server.access_key}", f"-DsecretKey={server.secret_key}"]
    command = [program("java"), *JAVA_OPTIONS, *properties, "-cp", path, "org.junit.platform.console.ConsoleLauncher", "execute"]
    selection = ["--select-class=TablesTest", "--select-class=ViewsTest", f"--reports-dir={tmp_path}"]
    done = subprocess.run([*command, *selection], env=environment(server), capture_output=True, text=True)
    report = tmp_path / "TEST-junit-jupiter.xml"
    assert report.exists(), done.stdout + done.stderr
    cases = tree.parse(report).findall("testcase")
    others = {case.get("name"): (part.text or "")[:1000] for case in cases for part in case if part.tag in ("failure", "error", "skipped")}
    assert others.keys() == EXCEPTIONS.keys(), "\n".join(f"{name}: {text}" for name, text in others.items() if name not in EXCEPTIONS)
    assert len(cases) >= 154


def spark(server, bucket, home, *statements, relay=None):
    """The rows of each statement. The warehouse is `lake`. Spark gets a token, and vended credentials."""
    if not SPARK_JAVA.exists():
        pytest.skip("the Java for Spark is not installed")
    catalog = {
        "": "org.apache.iceberg.spark.SparkCatalog",
        ".type": "rest",
        ".uri": f"{(relay or server).endpoint}/_iceberg",
        ".warehouse": bucket,
        ".credential": f"{server.access_key}:{server.secret_key}",
        ".header.X-Iceberg-Access-Delegation": "vended-credentials",
        ".s3.endpoint": server.endpoint,
    }
    settings = {f"spark.sql.catalog.lake{name}": value for name, value in catalog.items()} | {
        "spark.master": "local[1]",
        "spark.ui.enabled": "false",
        "spark.sql.shuffle.partitions": "1",
        "spark.driver.extraJavaOptions": " ".join(JAVA_OPTIONS),
        "spark.driver.extraClassPath": os.pathsep.join(libraries("iceberg-spark-*.jar") + libraries("iceberg-aws-bundle-*.jar")),
        "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
    }
    # With keys that nobody has, only vended credentials reach the files.
    variables = {"AWS_ACCESS_KEY_ID": "nobody", "PYTHONPATH": str(INSTALLED / "spark"), "PYSPARK_PYTHON": sys.executable}
    variables |= {"SPARK_HOME": str(INSTALLED / "spark/pyspark"), "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_DIRS": str(home)}
    variables["JAVA_HOME"] = str(SPARK_JAVA)
    done = subprocess.run(
        [sys.executable, "-c", SPARK_SCRIPT],
        input=json.dumps([settings, statements]),
        cwd=home,
        env=environment(server) | variables,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr[-6000:]
    return json.loads(done.stdout.splitlines()[-1])


@pytest.fixture
def relay(server):
    with Relay(server) as relay:
        yield relay


def test_spark_shares_tables_with_the_others(server, s3, bucket_name, tmp_path):
    s3.create_bucket(Bucket=bucket_name)
    catalog = pyiceberg(server, bucket_name)
    catalog.create_namespace("sales")
    rows = pyarrow.table({"id": [1, 2]})
    catalog.create_table("sales.of_python", rows.schema).append(rows)
    duckdb(server, bucket_name, tmp_path, "CREATE TABLE lake.sales.of_duckdb AS SELECT 3::BIGINT AS id")
    results = spark(
        server,
        bucket_name,
        tmp_path,
        "CREATE VIEW lake.sales.both AS SELECT * FROM lake.sales.of_python UNION ALL SELECT * FROM lake.sales.of_duckdb",
        "CREATE TABLE lake.sales.of_spark PARTITIONED BY (bucket(2, id)) AS SELECT * FROM lake.sales.both",
        "INSERT INTO lake.sales.of_python VALUES (4)",
        "ALTER TABLE lake.sales.of_spark SET TBLPROPERTIES ('format-version' = '3', 'write.delete.mode' = 'merge-on-read')",
        "INSERT INTO lake.sales.of_spark VALUES (5), (6), (7)",
        "DELETE FROM lake.sales.of_spark WHERE id % 3 = 0",
        "CALL lake.system.expire_snapshots(table => 'sales.of_python', older_than => TIMESTAMP '2100-01-01 00:00:00')",
        "SELECT id FROM lake.sales.both ORDER BY id",
    )
    assert results[-1] == [[1], [2], [3], [4]]
    assert len(catalog.load_table("sales.of_python").snapshots()) == 1
    assert sorted(catalog.load_table("sales.of_spark").scan().to_arrow()["id"].to_pylist()) == [1, 2, 5, 7]
    assert duckdb(server, bucket_name, tmp_path, "SELECT id FROM lake.sales.of_spark ORDER BY id") == [[[1], [2], [5], [7]]]


def test_spark_reads_a_moved_table_and_neither_its_reports_nor_its_renewals_are_refused(server, relay, s3, lake, tmp_path):
    results = spark(
        server,
        lake,
        tmp_path,
        "CREATE NAMESPACE lake.sales",
        "CREATE TABLE lake.sales.orders AS SELECT 1 AS id",
        f"ALTER TABLE lake.sales.orders SET LOCATION 's3://{lake}/moved'",
        "REFRESH TABLE lake.sales.orders",
        "INSERT INTO lake.sales.orders VALUES (2)",
        f"ALTER TABLE lake.sales.orders SET TBLPROPERTIES ('write.data.path' = 's3://{lake}/data')",
        "REFRESH TABLE lake.sales.orders",
        "INSERT INTO lake.sales.orders VALUES (3)",
        # This statement gives the client the time to renew its token twice.
        f"SELECT reflect('java.lang.Thread', 'sleep', {2000 * TOKEN_SECONDS}L)",
        "REFRESH TABLE lake.sales.orders",
        "SELECT id FROM lake.sales.orders ORDER BY id",
        relay=relay,
    )
    assert results[-1] == [[1], [2], [3]]
    data_files = [found["Key"] for found in s3.list_objects_v2(Bucket=lake)["Contents"] if found["Key"].endswith(".parquet")]
    assert [key.split("/")[0] for key in data_files] == ["data", "moved", "sales"]
    assert set(relay.statuses("/metrics")) == {204}
    assert len(relay.statuses("/oauth/tokens")) >= 4
    assert relay.refusals() == []
