"""S3 Select of Parquet as Arrow writes it, and so pandas: its encodings, kinds of pages and nested types differ from DuckDB's."""

import datetime
import decimal
import io
import json
import struct

import pyarrow
import pyarrow.parquet
import pytest

from parquet_tables import by_arrow
from select_requests import PARQUET, stored

ROWS = 700
SMALL_PAGES = {"data_page_size": 300, "write_batch_size": 16, "row_group_size": 250}
NO_DICTIONARY = SMALL_PAGES | {"use_dictionary": False}
OPTIONS = {
    "defaults": {},
    "small pages": SMALL_PAGES,
    "a dictionary that gets full": SMALL_PAGES | {"dictionary_pagesize_limit": 200},
    "no dictionary": NO_DICTIONARY | {"compression": "none"},
    "format 1.0": SMALL_PAGES | {"version": "1.0", "compression": "gzip"},
    "pages of version 2": SMALL_PAGES | {"data_page_version": "2.0", "compression": "zstd"},
    "plain pages of version 2": NO_DICTIONARY | {"data_page_version": "2.0"},
    "deltas": NO_DICTIONARY | {"column_encoding": {"id": "DELTA_BINARY_PACKED", "text": "DELTA_LENGTH_BYTE_ARRAY"}},
    "split floats": NO_DICTIONARY | {"use_byte_stream_split": ["half"]},
    "as for Spark": SMALL_PAGES | {"flavor": "spark", "use_compliant_nested_type": False},
    "decimals as integers": SMALL_PAGES | {"store_decimal_as_integer": True},
    "checksums and an index": SMALL_PAGES | {"write_page_checksum": True, "write_page_index": True},
    "no statistics": SMALL_PAGES | {"write_statistics": False},
}
SCHEMA = pyarrow.schema(
    {
        "id": pyarrow.int64(),
        "text": pyarrow.string(),
        "kind": pyarrow.dictionary(pyarrow.int8(), pyarrow.string()),
        "half": pyarrow.float64(),
        "odd": pyarrow.bool_(),
        "price": pyarrow.decimal128(12, 2),
        "seen": pyarrow.timestamp("ms", "UTC"),
        "lists": pyarrow.list_(pyarrow.list_(pyarrow.int32())),
        "place": pyarrow.struct({"city": pyarrow.string(), "codes": pyarrow.list_(pyarrow.int16())}),
        "tags": pyarrow.map_(pyarrow.string(), pyarrow.int64()),
        "nothing": pyarrow.null(),
    }
)


def row(at):
    """Each column but the first is null in other rows."""
    values = {
        "text": f"größe {at:04}",
        "kind": "abc"[at % 3],
        "half": at - 100.5,
        "odd": at % 2 == 1,
        "price": decimal.Decimal(at * 37 - 999).scaleb(-2),
        "seen": datetime.datetime(1969, 12, 1, 1, 2, 3, 456000, datetime.UTC) + datetime.timedelta(days=at),
        "lists": [[at, None], [], None][: at % 4],
        "place": {"city": f"city {at % 5}" if at % 6 else None, "codes": [1, -2][: at % 3]},
        "tags": {f"key {key}": key or None for key in range(at % 3)},
        "nothing": None,
    }
    return {"id": at} | {name: value if at % (7 + place) else None for place, (name, value) in enumerate(values.items())}


def in_result(record):
    seen = record["seen"] and record["seen"].isoformat(timespec="milliseconds").replace("+00:00", "Z")
    return record | {"seen": seen, "half": json.loads(json.dumps(record["half"]), parse_float=decimal.Decimal)}


def written(s3, bucket, table, **options):
    file = io.BytesIO()
    pyarrow.parquet.write_table(table, file, **options)
    return stored(s3, bucket, file.getvalue(), PARQUET)


@pytest.mark.parametrize("name", [pytest.param(name, marks=[pytest.mark.long] if options else []) for name, options in OPTIONS.items()])
def test_all_values_come_back(s3, bucket, name):
    rows = [row(at) for at in range(ROWS)]
    queried = written(s3, bucket, pyarrow.Table.from_pylist(rows, SCHEMA), **OPTIONS[name])
    assert queried.records() == [in_result(record) for record in rows]
    for condition, holds in {
        "s.id BETWEEN 249 AND 250": lambda record: record["id"] in (249, 250),
        "s.text >= 'größe 0499'": lambda record: (record["text"] or "") >= "größe 0499",
        "s.price < 0": lambda record: (record["price"] or 0) < 0,
        "s.seen < TO_TIMESTAMP('1970T')": lambda record: record["seen"] and record["seen"].year < 1970,
    }.items():
        found = queried.records(f"SELECT s.id FROM S3Object s WHERE {condition}")
        assert found == [{"id": record["id"]} for record in rows if holds(record)], condition


def test_a_wrong_checksum_of_a_page_is_noticed(s3, bucket):
    file = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table({"a": ["lamp"]}), file, write_page_checksum=True)
    stored(s3, bucket, file.getvalue().replace(b"lamp", b"lump"), PARQUET).select().assert_failed("ParquetParsingError", "checksum")


def test_durations_that_are_stored_as_times_of_day(s3, bucket):
    """As fastparquet stores them. The texts of the smallest and the largest of a row group do not enclose the others."""
    hour = 3600 * 10**6
    texts = {hour: "01:00:00", 72 * hour: "72:00:00", 100 * hour: "100:00:00", -90_250_000: "-00:01:30.250", -(2**63): None}
    table = pyarrow.table({"a": pyarrow.array(list(texts), pyarrow.int64()).view(pyarrow.time64("us"))})
    queried = stored(s3, bucket, by_arrow(table, row_group_size=3), PARQUET)
    assert queried.select("SELECT COALESCE(a, 'None') FROM S3Object").text.split() == list(map(str, texts.values()))
    assert queried.select("SELECT a FROM S3Object WHERE a = '72:00:00'").text == "72:00:00\n"


@pytest.mark.parametrize(("micros", "text"), [(2**63 - 1, "+294247-01-10T04:00:54.775807Z"), (-(2**63), "-290308-12-21T19:59:05.224192Z")])
def test_the_first_and_the_last_timestamp_of_spark(s3, bucket, micros, text):
    epoch_day, micros_of_day = 2_440_588, 86_400 * 10**6
    wrapped = (micros + epoch_day * micros_of_day + 2**63) % 2**64 - 2**63
    days, rest = divmod(-wrapped, micros_of_day)
    table = pyarrow.table({"a": pyarrow.array([0], pyarrow.timestamp("us"))})
    data = by_arrow(table, use_deprecated_int96_timestamps=True, compression="none")
    data = data.replace(struct.pack("<qi", 0, epoch_day), struct.pack("<qi", -rest * 1000, -days))
    assert stored(s3, bucket, data, PARQUET).select().text == f"{text}\n"
