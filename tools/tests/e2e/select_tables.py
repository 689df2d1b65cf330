"""Seeded tables: in DuckDB, as CSV and JSON lines written by Python, and as Parquet written by DuckDB."""

import csv
import datetime
import io
import json
import pathlib
import random
import tempfile
from decimal import Decimal

import duckdb

FLAT = {
    "id": "BIGINT",
    "amount": "INTEGER",
    "big": "BIGINT",
    "price": "DECIMAL(9,2)",
    "wide": "DECIMAL(30,6)",
    "ratio": "DOUBLE",
    "name": "VARCHAR",
    "city": "VARCHAR",
    "flag": "BOOLEAN",
    "born": "DATE",
    "seen": "TIMESTAMP",
}
# CSV has none of these.
NESTED = {
    "owner": "STRUCT(nick VARCHAR, home STRUCT(zip BIGINT))",
    "tags": "VARCHAR[]",
    "scores": "MAP(VARCHAR, BIGINT)",
    "items": "STRUCT(sku VARCHAR, sizes BIGINT[])[]",
}
CITIES = ["Oslo", "Lima", "Zürich", "São Paulo", "kyiv", "東京", "Ålesund"]
# None looks like a number.
WORDS = ["apple", "Banana", "a", "ab", " padded ", "a,b", 'say "hi"', "it's", "two\nlines", "a%b", "a_b", "back\\slash", "é", "🙂", "#x"]
GROUP_ROWS = 40


def database():
    """It downloads nothing, and keeps the order of rows."""
    return duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "autoload_known_extensions": False})


def parquet_of(connection, query, options=""):
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder, "file.parquet")
        connection.execute(f"COPY ({query}) TO '{path}' (FORMAT parquet{options and ', '}{options})")
        connection.execute(f"CREATE OR REPLACE TABLE chunks AS FROM parquet_metadata('{path}')")
        return path.read_bytes()


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


def some_time(chance):
    """Often at the end of a month or of a day."""
    day = datetime.datetime(chance.choice([1969, 1999, 2020, 2023, 2024]), chance.randint(1, 12), 1)
    day += datetime.timedelta(days=chance.choice([-1, 0, 27, 28, chance.randrange(30)]))
    seconds, micros = chance.choice([0, 86_399, chance.randrange(86_400)]), chance.choice([0, 0, 250_000, 123_456])
    return day + datetime.timedelta(seconds=seconds, microseconds=micros)


def some_row(chance, number, nulls):
    def maybe(value):
        return None if chance.random() < nulls else value

    def few(make):
        return maybe([maybe(make()) for _ in range(chance.randrange(4))])

    def word():
        return chance.choice(WORDS)

    return {
        "id": number,
        "amount": maybe(chance.randint(-20, 100)),
        "big": maybe(chance.randint(-(2**62), 2**62)),
        "price": maybe(Decimal(chance.randint(-2000, 10_000)).scaleb(-2)),
        "wide": maybe(Decimal(chance.randint(-(10**24), 10**24)).scaleb(-6)),
        "ratio": maybe(chance.choice([chance.uniform(-50, 100), chance.randint(-8, 80) / 4, chance.random() / 1e9])),
        "name": maybe("".join(word() for _ in range(chance.randrange(3)))),
        "city": maybe(chance.choice(CITIES)),
        "flag": maybe(chance.random() < 0.5),
        "born": maybe(some_time(chance).date()),
        "seen": maybe(some_time(chance)),
        "owner": maybe({"nick": maybe(word()), "home": maybe({"zip": maybe(chance.randrange(100))})}),
        "tags": few(word),
        "scores": maybe({key: maybe(chance.randrange(100)) for key in chance.sample(["art", "math", "sport"], chance.randrange(4))}),
        "items": few(lambda: {"sku": maybe(word()), "sizes": few(lambda: chance.randrange(50))}),
    }


def literal(value, is_map=False):
    if isinstance(value, dict):
        return "MAP " * is_map + "{" + ", ".join(f"{quoted(key)}: {literal(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(literal, value))}]"
    return "NULL" if value is None else quoted(str(value))


def as_text(value):
    if isinstance(value, datetime.date):
        return value.isoformat() + ("Z" if isinstance(value, datetime.datetime) else "T")
    return "" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


class Table:
    """In DuckDB it is called `s`. `nulls` is their share among the values."""

    def __init__(self, seed, count=3 * GROUP_ROWS, nulls=0.15):
        self.chance = random.Random(f"table {seed}")
        self.rows = [some_row(self.chance, number, nulls) for number in range(count)]
        self.duckdb, types = database(), FLAT | NESTED
        self.duckdb.execute(f"CREATE TABLE s ({', '.join(f'{name} {kind}' for name, kind in types.items())})")
        rows = (", ".join(f"{literal(row[name], name == 'scores')}::{kind}" for name, kind in types.items()) for row in self.rows)
        self.duckdb.execute("INSERT INTO s VALUES " + ", ".join(f"({row})" for row in rows))

    def csv(self):
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerows([FLAT, *([as_text(row[name]) for name in FLAT] for row in self.rows)])
        return text.getvalue().encode()

    def json_lines(self):
        """Half of the nulls are left out, and half of the texts have escapes."""

        def member(name, value):
            digits = isinstance(value, Decimal)
            return f'"{name}": {value if digits else json.dumps(value, default=as_text, ensure_ascii=self.chance.random() < 0.5)}'

        lines = (", ".join(member(*item) for item in row.items() if item[1] is not None or self.chance.random() < 0.5) for row in self.rows)
        return "".join(f"{{{line}}}\n" for line in lines).encode()

    def parquet(self, options):
        # DuckDB ends a row group only between two batches of rows, and each part of a union is a batch.
        starts = range(0, len(self.rows), GROUP_ROWS)
        parts = " UNION ALL ".join(f"SELECT * FROM s WHERE id >= {start} AND id < {start + GROUP_ROWS}" for start in starts)
        data = parquet_of(self.duckdb, parts, f"ROW_GROUP_SIZE {GROUP_ROWS // 2}, {options}")
        assert self.duckdb.execute("SELECT COUNT(DISTINCT row_group_id) FROM chunks").fetchall() == [(len(starts),)]
        return data
