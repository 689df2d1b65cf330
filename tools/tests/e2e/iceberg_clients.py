"""pyiceberg and DuckDB as clients of the Iceberg catalog."""

import json
import pathlib
import platform
import subprocess
import sys
from typing import Any

import pytest

from bucketsd import TARGET, Bucketsd, clean_environment

INSTALLED = TARGET / "iceberg"
DUCKDB_SCRIPT = """
import json, sys, duckdb
connection = duckdb.connect(config={"autoinstall_known_extensions": False})
print(json.dumps([connection.execute(statement).fetchall() for statement in json.load(sys.stdin)], default=str))
"""


def pyiceberg(server: Bucketsd, bucket: str, signing_name: str | None = None) -> Any:
    """Without a name of a service to sign for, it gets a token."""
    from pyiceberg.catalog.rest import RestCatalog

    settings = {"uri": f"{server.endpoint}/_iceberg", "warehouse": bucket, "s3.endpoint": server.endpoint, "s3.region": "us-east-1"}
    settings |= {"client.access-key-id": server.access_key, "client.secret-access-key": server.secret_key, "client.region": "us-east-1"}
    if signing_name:
        settings |= {"rest.sigv4-enabled": "true", "rest.signing-name": signing_name, "rest.signing-region": "us-east-1"}
    else:
        settings |= {"credential": f"{server.access_key}:{server.secret_key}", "oauth2-server-uri": f"{settings['uri']}/v1/oauth/tokens"}
    return RestCatalog("buckets", **settings)


def with_duckdb(home: pathlib.Path) -> dict[str, str]:
    """Installs DuckDB's extensions in a home folder, so that it downloads none. Returns the environment that has this DuckDB."""
    extensions = list(INSTALLED.glob("duckdb/*/extensions/*/*.duckdb_extension")) or pytest.skip("DuckDB's extensions are not installed")
    system = {"x86_64": "linux_amd64", "aarch64": "linux_arm64"}[platform.machine()]
    for extension in extensions:
        link = home / ".duckdb/extensions" / extension.parent.name / system / extension.name
        link.parent.mkdir(parents=True, exist_ok=True)
        if not link.exists():
            link.symlink_to(extension)
    return {**clean_environment(), "HOME": str(home), "PYTHONPATH": str(INSTALLED / "duckdb"), "AWS_EC2_METADATA_DISABLED": "true"}


def duckdb(server: Bucketsd, bucket: str, home: pathlib.Path, *statements: str) -> list[Any]:
    """The rows of each statement. The warehouse is `lake`, and its files are reached with vended credentials."""
    keys = f"CLIENT_ID '{server.access_key}', CLIENT_SECRET '{server.secret_key}'"
    first = [
        "SET enable_progress_bar = false; LOAD httpfs; LOAD avro; LOAD iceberg",
        f"SET s3_endpoint = '{server.host}:{server.port}'",
        f"ATTACH '{bucket}' AS lake (TYPE iceberg, ENDPOINT '{server.endpoint}/_iceberg', {keys})",
    ]
    script = json.dumps([*first, *statements])
    done = subprocess.run([sys.executable, "-c", DUCKDB_SCRIPT], input=script, env=with_duckdb(home), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return list(json.loads(done.stdout)[len(first) :])
