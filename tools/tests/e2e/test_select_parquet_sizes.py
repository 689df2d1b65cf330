"""S3 Select of Parquet files that are wide, have large row groups or pages, or are very compressible."""

import hashlib
import random
from concurrent.futures import ThreadPoolExecutor

import pyarrow as pa
import pytest

from parquet_tables import CODECS, by_arrow
from select_requests import ALL, COUNT, PARQUET, stored
from select_tables import database, parquet_of

MIB = 1 << 20
pytestmark = pytest.mark.seconds(900)


@pytest.mark.parametrize("limit", [1000, pytest.param(270_000, marks=pytest.mark.long)])
def test_many_full_dictionaries(s3, bucket, limit):
    """pandas writes its files with these defaults."""
    values = pa.array(range(270_024), pa.float32())
    table = pa.table({f"c{at}": values.slice(at, 270_000) for at in range(24)})
    lines = stored(s3, bucket, by_arrow(table), PARQUET).select(f"{ALL} LIMIT {limit}").text.splitlines()
    assert len(lines) == limit and all(line == ",".join(map(str, range(at, at + 24))) for at, line in enumerate(lines))


@pytest.mark.parametrize(("columns", "groups"), [(10_000, 1), pytest.param(30_000, 5, marks=pytest.mark.long)])
def test_wide_tables(s3, bucket, columns, groups):
    values = pa.array(range(columns + groups))
    table = pa.table({f"c{at}": values.slice(at, groups) for at in range(columns)})
    lines = stored(s3, bucket, by_arrow(table, row_group_size=1), PARQUET).select().text.splitlines()
    assert lines == [",".join(map(str, range(at, at + columns))) for at in range(groups)]


def test_queries_that_need_more_memory_late_send_each_record_once(s3, bucket):
    # The second row group has a page of 80 MB. Together, the queries need more than a user gets at a time.
    rows = 40_960
    query = f"SELECT range AS id, repeat('x', range // {rows} * 2000) AS text FROM range({2 * rows})"
    queried = stored(
        s3, bucket, parquet_of(database(), query, f"ROW_GROUP_SIZE {rows}, DICTIONARY_SIZE_LIMIT 0, COMPRESSION zstd"), PARQUET
    )
    sql = f"SELECT id, CHAR_LENGTH(text) FROM S3Object LIMIT {rows + 100}"
    with ThreadPoolExecutor(3) as pool:
        for result in pool.map(lambda _: queried.select(sql, RequestProgress={"Enabled": True}), range(3)):
            assert result.text.split() == [f"{at},{at // rows * 2000}" for at in range(rows + 100)]
            processed = [progress["BytesProcessed"] for progress in result.progress]
            assert processed == sorted(processed) and result.stats["BytesReturned"] == len(result.data)


@pytest.mark.long
def test_a_row_group_of_512_mb_in_small_pages(s3, bucket):
    chance = random.Random(0)
    texts = [chance.randbytes(500).hex() for _ in range(128_000)]
    queried = stored(s3, bucket, by_arrow(pa.table(dict.fromkeys("abcd", pa.array(texts)))), PARQUET)
    result = queried.select("SELECT COUNT(*), MAX(a) FROM S3Object WHERE a = b AND c = d")
    assert result.text == f"{len(texts)},{max(texts)}\n" and result.stats["BytesProcessed"] > 512_000_000


@pytest.mark.long
@pytest.mark.parametrize("codec", ["uncompressed", *CODECS])
def test_a_row_group_of_512_mb_in_one_page_for_each_column(s3, bucket, codec):
    columns = ", ".join(f"text AS {name}" for name in "abcdef")
    query = f"SELECT {columns} FROM (SELECT repeat(md5(range::VARCHAR), 256) AS text FROM range(10500))"
    queried = stored(s3, bucket, parquet_of(database(), query, f"COMPRESSION {codec}"), PARQUET)
    result = queried.select("SELECT COUNT(*), MAX(SUBSTRING(a, 1, 32)) FROM S3Object WHERE a = b AND c = d AND e = f")
    most = max(hashlib.md5(b"%d" % at).hexdigest() for at in range(10_500))
    assert result.text == f"10500,{most}\n" and result.stats["BytesProcessed"] > 512_000_000


@pytest.mark.long
def test_a_page_with_millions_of_items_of_lists(s3, bucket):
    queried = stored(s3, bucket, parquet_of(database(), "SELECT range(range, range + 768) AS a FROM range(12000)"), PARQUET)
    assert queried.select("SELECT SUM(s.a[767]) FROM S3Object s").text == f"{sum(range(767, 12_767))}\n"


@pytest.mark.long
def test_far_more_records_than_bytes(s3, bucket):
    count = 20_000_000
    data = by_arrow(pa.table({"a": pa.repeat(7, count)}), row_group_size=count, max_rows_per_page=count, data_page_size=100 * MIB)
    assert len(data) < 1000 and stored(s3, bucket, data, PARQUET).select(f"{COUNT} WHERE a = 7").text == f"{count}\n"
