"""The answer to every operation of S3 agrees with docs/reference/s3.md."""

import datetime
import re

import pytest
from botocore.exceptions import ClientError

from bucketsd import REPOSITORY

# Operations that SDKs send to other endpoints.
ELSEWHERE = {"CreateSession", "ListDirectoryBuckets", "WriteGetObjectResponse"}


def documented():
    """The answer to each operation according to docs/reference/s3.md."""
    text = (REPOSITORY / "docs/reference" / "s3.md").read_text()
    rows = re.findall(r"^\| ([^|]+) \| ((?:[A-Z]\w+(?:, )?)+) \|$", text, re.MULTILINE)
    return {operation: answer for answer, operations in rows for operation in operations.split(", ")}


def smallest(shape, names, name=""):
    """The smallest argument that the SDK accepts."""
    if name in names:
        return names[name]
    if shape.type_name == "structure":
        members = shape.required_members or (list(shape.members)[:1] if shape.is_tagged_union else [])
        return {member: smallest(shape.members[member], names, member) for member in members}
    if shape.type_name == "list":
        return [smallest(shape.member, names)]
    if shape.type_name == "string":
        return shape.enum[0] if getattr(shape, "enum", None) else "x" * max(1, shape.metadata.get("min", 1))
    values = {"integer": 1, "long": 1, "boolean": True, "timestamp": datetime.datetime(2030, 1, 1), "blob": b"x"}
    return values[shape.type_name]


@pytest.fixture
def sdk(server):
    return server.client(inject_host_prefix=False)


def test_every_operation_answers_as_documented(sdk, bucket):
    table, model = documented(), sdk.meta.service_model
    assert sorted(table) == sorted(model.operation_names)
    names = {"Bucket": bucket, "Key": "k", "CopySource": f"{bucket}/k"}
    methods = {operation: method for method, operation in sdk.meta.method_to_api_mapping.items()}
    for operation in sorted(set(table) - ELSEWHERE):
        sdk.put_object(Bucket=bucket, Key="k", Body=b"x")
        shape = model.operation_model(operation).input_shape
        arguments = smallest(shape, names) if shape else {}
        try:
            getattr(sdk, methods[operation])(**arguments)
            answer = "done"
        except ClientError as error:
            answer = error.response["Error"]["Code"]
        is_refused = answer in ("NotImplemented", "501")
        assert is_refused == table[operation].startswith("501"), f"{operation}: {answer}"
