"""Sends queries of S3 Select with boto3, and reads their streams of events."""

import dataclasses
import decimal
import json

from botocore.exceptions import EventStreamError

CSV = {"CSV": {"FileHeaderInfo": "USE"}}
NO_HEADER = {"CSV": {}}
LINES = {"JSON": {"Type": "LINES"}}
DOCUMENT = {"JSON": {"Type": "DOCUMENT"}}
PARQUET = {"Parquet": {}}
AS_CSV = {"CSV": {}}
AS_JSON = {"JSON": {}}
ALL = "SELECT * FROM S3Object"
COUNT = "SELECT COUNT(*) FROM S3Object"


def csv_with(**options):
    return {"CSV": CSV["CSV"] | options}


def compressed(form, compression):
    return form | {"CompressionType": compression}


@dataclasses.dataclass
class Result:
    """All that a stream had. It ends either with an error, or with its statistics and `End`."""

    data: bytes = b""
    kinds: list = dataclasses.field(default_factory=list)
    progress: list = dataclasses.field(default_factory=list)
    stats: dict | None = None
    code: str | None = None
    message: str = ""

    @property
    def text(self):
        assert self.code is None, f"{self.code}: {self.message}"
        return self.data.decode()

    @property
    def records(self):
        """Of a result in JSON. Numbers keep their digits."""
        return [json.loads(line, parse_float=decimal.Decimal) for line in self.text.split("\n")[:-1]]

    def assert_failed(self, code, *words):
        assert self.code == code and all(word in self.message for word in words), (self.code, self.message, self.data[:200])


def read_events(stream):
    result, pieces = Result(), []
    try:
        for event in stream:
            ((kind, content),) = event.items()
            result.kinds.append(kind)
            if kind == "Records":
                pieces.append(content["Payload"])
            elif kind == "Progress":
                result.progress.append(content["Details"])
            elif kind == "Stats":
                result.stats = content["Details"]
        assert result.kinds[-2:] == ["Stats", "End"], result.kinds
    except EventStreamError as error:
        result.code, result.message = error.response["Error"]["Code"], error.response["Error"]["Message"]
        assert "End" not in result.kinds
    result.data = b"".join(pieces)
    return result


@dataclasses.dataclass
class Queried:
    """An object, and the format in which it is read."""

    s3: object
    bucket: str
    key: str
    form: dict

    def begin(self, sql, output=AS_CSV, **more):
        """Returns the stream. An error of the request is raised."""
        request = {"Expression": sql, "ExpressionType": "SQL", "InputSerialization": self.form, "OutputSerialization": output}
        return self.s3.select_object_content(Bucket=self.bucket, Key=self.key, **request | more)["Payload"]

    def select(self, sql=ALL, output=AS_CSV, **more):
        return read_events(self.begin(sql, output, **more))

    def records(self, sql=ALL, **more):
        return self.select(sql, AS_JSON, **more).records


def stored(s3, bucket, data, form=CSV, key="queried", **more):
    s3.put_object(Bucket=bucket, Key=key, Body=data, **more)
    return Queried(s3, bucket, key, form)
