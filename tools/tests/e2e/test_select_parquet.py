"""S3 Select of Parquet: its types, what is read of a file, and files that are damaged or too large."""

import itertools
import random
import struct

import pytest

from select_requests import ALL, COUNT, PARQUET, stored
from select_tables import Table, database, parquet_of

MIB = 1 << 20
GROUPS, GROUP_ROWS = 4, 2048
# A value in DuckDB, and its text in the result.
TYPES = {
    "(-128)::TINYINT": "-128",
    "255::UTINYINT": "255",
    "4294967295::UINTEGER": "4294967295",
    "18446744073709551615::UBIGINT": "18446744073709551615",
    "1.1::FLOAT": "1.1",
    "(-0.5)::DECIMAL(4,3)": "-0.500",
    "(-12345678901234.5678)::DECIMAL(18,4)": "-12345678901234.5678",
    f"'-{'9' * 36}.99'::DECIMAL(38,2)": f"-{'9' * 36}.99",
    "DATE '1969-12-31'": "1969-12-31T",
    "TIMESTAMP_MS '1969-12-31 23:59:59.999'": "1969-12-31T23:59:59.999Z",
    "TIMESTAMP_NS '2024-02-29 01:02:03.123456789'": "2024-02-29T01:02:03.123456789Z",
    "TIMESTAMPTZ '2024-02-29 01:02:03+02'": "2024-02-28T23:02:03Z",
    "UUID '00112233-4455-6677-8899-aabbccddeeff'": "00112233-4455-6677-8899-aabbccddeeff",
    "'b'::ENUM('a', 'b')": "b",
}


@pytest.fixture
def written(s3, bucket):
    """Stores the result of a query of DuckDB."""
    return lambda query, options="": stored(s3, bucket, parquet_of(database(), query, options), PARQUET)


@pytest.fixture(scope="module")
def wide():
    """Nearly all of its bytes are in the column `text`."""
    query = f"SELECT range AS id, repeat(md5(range::VARCHAR), 4) AS text, range % 7 AS day FROM range({GROUPS * GROUP_ROWS})"
    return parquet_of(database(), query, f"COMPRESSION uncompressed, ROW_GROUP_SIZE {GROUP_ROWS}")


def test_types(written):
    queried = written("SELECT " + ", ".join(f"{value} AS c{at}" for at, value in enumerate(TYPES)))
    assert queried.select().text[:-1].split(",") == list(TYPES.values())


def test_a_file_without_rows(written):
    queried = written("SELECT 1 AS a WHERE false")
    assert (queried.select().text, queried.select(COUNT).text) == ("", "0\n")


def test_only_the_needed_columns_and_row_groups_are_read(s3, bucket, wide):
    queried = stored(s3, bucket, wide, PARQUET)
    for query, answer, least, most in [
        ("SELECT COUNT(text) FROM S3Object", 8192, 0.9, 1),
        ("SELECT MAX(id) FROM S3Object WHERE day = 0", 8190, 0.01, 0.1),
        (COUNT, 8192, 0, 0.01),
        ("SELECT COUNT(text) FROM S3Object WHERE id BETWEEN 2048 AND 4095", 2048, 0.2, 0.3),
        ("SELECT COUNT(text) FROM S3Object WHERE id IN (2047, 2048)", 2, 0.45, 0.55),
        ("SELECT COUNT(text) FROM S3Object WHERE id > 8191 OR text = 'z'", 0, 0, 0.01),
        ("SELECT CHAR_LENGTH(text) FROM S3Object LIMIT 1", 128, 0.2, 0.3),
    ]:
        result = queried.select(query)
        assert result.text == f"{answer}\n" and least < result.stats["BytesScanned"] / len(wide) <= most, (query, result, len(wide))


def test_row_groups_with_unusual_statistics_are_not_left_out(written):
    rows = "(1::UINTEGER, '10', -1.5::DECIMAL(30,2), 'NaN'::DOUBLE, 'a'), (4000000000, '9', 2, 1, 'é')"
    queried = written(f"FROM (VALUES {rows}) AS t(count, digits, price, ratio, word)")
    for condition in ("s.count > 3000000000", "s.count < 2", "digits = 9", "digits > 9", "price < 0", "ratio = 1", "word > 'z'"):
        assert queried.select(f"{COUNT} s WHERE {condition}").text == "1\n", condition


def test_scan_ranges_add_up(s3, bucket, wide):
    queried = stored(s3, bucket, wide, PARQUET)
    cuts = [len(wide) * part // 7 for part in range(8)]
    parts = [{"Start": start, "End": end - 1} for start, end in itertools.pairwise(cuts)]
    pieces = [queried.select("SELECT id FROM S3Object", ScanRange=part).text.split() for part in parts]
    assert sum(pieces, []) == [str(number) for number in range(GROUPS * GROUP_ROWS)]
    assert {len(piece) for piece in pieces} == {0, GROUP_ROWS}


@pytest.mark.parametrize("codec", ["brotli", "lz4"])
def test_other_codecs_are_refused(written, codec):
    written("SELECT 1 AS a", f"COMPRESSION {codec}").select().assert_failed("ParquetUnsupportedCompressionCodec")


def test_a_column_of_another_type_matters_only_if_it_is_named(written):
    queried = written("SELECT 1 AS a, INTERVAL 1 DAY AS pause, '\\xFF'::BLOB AS bytes")
    assert queried.select("SELECT a FROM S3Object").text == "1\n"
    for name in ("pause", "bytes"):
        queried.select(f"SELECT {name} FROM S3Object").assert_failed("UnsupportedParquetType", name)


def test_delta_byte_array_is_refused(s3, bucket):
    data = parquet_of(database(), "SELECT 'text' || range AS a FROM range(50)", "PARQUET_VERSION v2, COMPRESSION uncompressed")
    # DuckDB cannot write it. In the header of the page, 50 values of DELTA_LENGTH_BYTE_ARRAY (6) become those of the encoding 7.
    changed = data.replace(b"\x15\x64\x15\x0c", b"\x15\x64\x15\x0e", 1)
    stored(s3, bucket, changed, PARQUET).select().assert_failed("UnsupportedParquetType", "DELTA_BYTE_ARRAY")


def test_a_page_that_ends_within_the_length_of_a_text_is_refused(s3, bucket):
    data = parquet_of(database(), "SELECT 'abc' || range AS a FROM range(2)", "COMPRESSION uncompressed")
    # The decoder of the library does not check this.
    changed = data.replace(b"\4\0\0\0abc0", b"\x09\0\0\0abc0", 1)
    stored(s3, bucket, changed, PARQUET).select().assert_failed("ParquetParsingError")


def test_other_files_are_refused(s3, bucket, wide):
    for data in (b"", b"PAR1", b"a,b\n1,2\n3,4\n", wide[:-1], wide[-2000:], b"PAR1" + bytes(4) + b"PAR1", b"PAR1\xff\xff\xff\xffPAR1"):
        stored(s3, bucket, data, PARQUET).select().assert_failed("ParquetParsingError")


def test_limits(s3, bucket, written):
    def with_footer(footer):
        return stored(s3, bucket, b"PAR1" + footer + struct.pack("<I", len(footer)) + b"PAR1", PARQUET)

    def schema(*elements):
        """In Thrift: a version, and a list of 20,001 elements."""
        return b"\x15\x02\x19\xfc\xa1\x9c\x01" + b"".join(elements) + b"\0"

    group, leaf = b"\x48\x01g\x15\x02\0", b"\x15\x02\x25\x00\x18\x01a\0"
    with_footer(bytes(8 * MIB + 1)).select().assert_failed("OverMaxParquetBlockSize", "footer")
    with_footer(schema(group * 20_000, leaf)).select().assert_failed("OverMaxColumn", "nested")
    with_footer(schema(b"\x48\x01g\x15\xc0\xb8\x02\0", leaf * 20_000)).select().assert_failed("OverMaxColumn", "columns")
    written(f"SELECT {'{a: ' * 70}1{'}' * 70} AS a").select().assert_failed("OverMaxColumn", "nested")
    written(f"SELECT repeat('x', {MIB + 1}) AS a").select().assert_failed("OverMaxRecordSize")


@pytest.mark.long
@pytest.mark.parametrize("codec", ["zstd", "gzip"])
def test_small_files_that_need_much_memory_are_refused(written, codec):
    written(f"SELECT repeat('x', {70 * MIB}) AS a", f"COMPRESSION {codec}").select().assert_failed("OverMaxParquetBlockSize")
    result = written("SELECT list(NULL::INT) AS a FROM range(5000000)", f"COMPRESSION {codec}").select()
    assert result.code in ("OverMaxParquetBlockSize", "OverMaxRecordSize"), result


@pytest.mark.parametrize("count", [10, pytest.param(700, marks=[pytest.mark.long, pytest.mark.seconds(900)])])
def test_damaged_bytes_give_an_error_or_records(s3, bucket, count):
    """Pages have no checksums here, so damage may also give other values. The fixture checks that nothing has panicked."""
    table, chance, codes = Table(count, 50), random.Random(count), []
    for options in ("COMPRESSION uncompressed", "COMPRESSION uncompressed, PARQUET_VERSION v2", "COMPRESSION snappy"):
        whole = table.parquet(options)
        for _ in range(count):
            data = bytearray(whole)
            for _ in range(chance.choice([1, 1, 3, 10])):
                data[chance.randrange(len(data))] = chance.choice([0, 1, 0x7F, 0x80, 0xFF, chance.randrange(256)])
            codes.append(stored(s3, bucket, bytes(data), PARQUET).select(f"{ALL} LIMIT 1000").code)
    assert "ParquetParsingError" in codes
    assert all(code is None or "Parquet" in code or code.startswith("OverMax") for code in codes), set(codes)
