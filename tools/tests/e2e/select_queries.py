"""Seeded queries of the tables of select_tables.py, each in the SQL of S3 Select and in that of DuckDB.

A form is a text with holes such as `<int>`, or a pair of texts if DuckDB says it otherwise. The second text numbers the holes of the first.
"""

import csv
import datetime
import io
import itertools
import json
import math
import random
import re
from decimal import Decimal
from typing import NamedTuple

from select_requests import AS_CSV, AS_JSON
from select_tables import CITIES, FLAT, NESTED, WORDS, quoted, some_time

SCALARS = ["int", "decimal", "float", "text", "bool", "time"]
# The columns of each type.
COLUMNS = {"int": ["id", "amount"], "decimal": ["price"], "float": ["ratio"], "bool": ["flag"], "time": ["seen", "born"]}
COLUMNS |= {"big": ["big"], "wide": ["wide"]}
CASTS = {"int": "INT", "big": "INT", "decimal": "DECIMAL", "wide": "DECIMAL", "float": "FLOAT", "bool": "BOOL", "time": "TIMESTAMP"}
PATHS = {
    "int": ["s.owner.home.zip", ("s.scores.math", "s.scores['math']"), ("s.items[0].sizes[1]", "s.items[1].sizes[2]")],
    "text": ["s.owner.nick", ("s.tags[0]", "s.tags[1]"), ("s.items[1]['sku']", "s.items[2].sku")],
    "nested": [*(f"s.{name}" for name in NESTED), "s.owner.home", ("s.items[0]", "s.items[1]")],
}
FORMS = {
    "int": [
        "(<int> + <int>)",
        "(<int> - <int leaf> * <int leaf>)",
        "(- <int>)",
        ("(<int> / <divisor>)", "({0} // {1})"),
        "(<int> % <divisor>)",
        ("CHAR_LENGTH(<text>)", "length({0})"),
        "EXTRACT(<unit> FROM <time>)",
        ("DATE_DIFF(<fixed unit>, <time>, <time>)", "date_sub('{0}', {1}, {2})"),
        ("CAST(<decimal> AS INT)", "trunc({0})::BIGINT"),
        ("CAST(<float> AS INT)", "trunc({0})::BIGINT"),
        "CASE <int> WHEN <int> THEN <int> WHEN <int> THEN <int> END",
    ],
    "decimal": [
        "(<decimal> + <int>)",
        "(<decimal> - <decimal>)",
        ("(<decimal leaf> * <decimal leaf>)", "({0}::DECIMAL(12,2) * {1})"),
        "CAST(<decimal> AS DECIMAL(18,1))",
    ],
    "float": [
        "(<float> + <float>)",
        "(<float> * <int leaf>)",
        "(<float> / <divisor>)",
        "(<decimal leaf> / <divisor>)",
        ("CAST(<int> AS FLOAT)", "{0}::DOUBLE"),
    ],
    "text": [
        "LOWER(<text>)",
        "UPPER(<text>)",
        "(<text> || <text>)",
        "TRIM(<text>)",
        "TRIM(<side> 'a' FROM <text>)",
        "SUBSTRING(<text>, <position>)",
        "SUBSTRING(<text> FROM <position> FOR <position>)",
        ("CAST(<int> AS STRING)", "{0}::VARCHAR"),
        ("TO_STRING(<time>, 'yyyy/MM/dd HH:mm:ss MMM h a')", "strftime({0}, '%Y/%m/%d %H:%M:%S %b %-I %p')"),
    ],
    "time": [("DATE_ADD(<unit>, <int leaf>, <time>)", "({2} + {1} * INTERVAL 1 {0})")],
    "bool": [
        *(f"(<{kind}> <comparison> <{kind}>)" for kind in [*SCALARS, "big", "wide"]),
        *(f"(<{kind}> <not>BETWEEN <{kind}> AND <{kind}>)" for kind in ("int", "decimal", "text", "time")),
        *(f"(<{kind}> <not>IN (<{kind}>, <{kind}>, <{kind}>))" for kind in ("int", "text")),
        "(<int> <comparison> <decimal>)",
        "(<int> <comparison> <float>)",
        "(<scalar> IS <not>NULL)",
        "(<text> <not>LIKE <pattern>)",
        "(<text> LIKE <escaped pattern> ESCAPE '!')",
        "(NOT <bool>)",
        *["(<bool> AND <bool>)", "(<bool> OR <bool>)", "(<bool> OR NOT <bool> AND <bool>)", "<plain>"] * 3,
    ],
    # Columns without a cast, which is also what lets Parquet leave out row groups.
    "plain": [
        "(s.id <comparison> <row>)",
        "(<row> <comparison> s.id)",
        "(s.id <not>BETWEEN <row> AND <row>)",
        "(s.id <not>IN (<row>, <row>))",
        "(s.amount <comparison> <int constant>)",
        "(s.price <comparison> <decimal constant>)",
        "(s.wide <comparison> <wide constant>)",
        "(s.seen <comparison> <time constant>)",
        "(s.born <comparison> <time constant>)",
        "(s.flag = <bool constant>)",
    ],
    "aggregate": [
        "COUNT(*)",
        "COUNT(<scalar>)",
        *(f"{name}(<{kind}>)" for name in ("SUM", "AVG", "MIN", "MAX") for kind in ("int", "decimal", "float", "big", "wide")),
        *(f"{name}({what})" for name in ("MIN", "MAX") for what in ("<time>", "s.city", "s.price")),
        "SUM(s.amount)",
        "(MAX(<int>) - MIN(<int>))",
    ],
}
for kind in SCALARS:
    FORMS[kind] += [f"CASE WHEN <bool> THEN <{kind}> ELSE <{kind}> END", f"COALESCE(<{kind}>, <{kind}>)", f"NULLIF(<{kind}>, <{kind}>)"]
WORD_LISTS = {
    "comparison": ["=", "<>", "!=", "<", "<=", ">", ">="],
    "not": ["", "NOT "],
    "divisor": ["2", "3", "7", "(-4)"],
    "position": ["0", "1", "2", "3", "9"],
    "unit": ["year", "month", "day", "hour", "minute", "second"],
    # The two disagree about whether a month has passed between January 31 and February 29.
    "fixed unit": ["day", "hour", "minute", "second"],
    "side": ["LEADING", "TRAILING", "BOTH"],
    "pattern": ["'a%'", "'%a'", "'%a%b%'", "'_'", "'__%'", "'%'", "''", "'%é%'", "'_a%a'", "'O_lo'"],
    "escaped pattern": ["'%!%%'", "'%!_b'", "'a!%_'"],
}
HOLE = re.compile(r"<([a-z][a-z ]*)>")


class Query(NamedTuple):
    sql: str
    duckdb_sql: str
    names: list


class Queries:
    """`form` is csv, json or parquet."""

    def __init__(self, seed, form):
        self.chance, self.form = random.Random(f"queries {seed} {form}"), form

    def fill(self, form, depth):
        ours, theirs = (form, None) if isinstance(form, str) else form
        parts = [self.expression(kind, depth) for kind in HOLE.findall(ours)]
        ours = HOLE.sub("{}", ours)
        return ours.format(*(part[0] for part in parts)), (theirs or ours).format(*(part[1] for part in parts))

    def constant(self, kind):
        chance = self.chance
        if kind == "time":
            time = some_time(chance).isoformat()
            return chance.choice(["TO_TIMESTAMP('{}Z')", "CAST('{}Z' AS TIMESTAMP)"]).format(time), f"TIMESTAMP '{time}'"
        text, cast = {
            "int": (f"({chance.randint(-5, 60)})", "::BIGINT"),
            "big": (f"({chance.randint(-(2**62), 2**62)})", ""),
            "decimal": (f"({chance.randint(-500, 9000) / 100:.2f})", "::DECIMAL(9,2)"),
            "wide": (f"({chance.randint(-(10**18), 10**18)}.5)", ""),
            "float": (f"({chance.randint(-20, 200) / 4}e0)", ""),
            "text": (quoted(chance.choice([*WORDS, *CITIES, ""])), ""),
            "bool": (chance.choice(["TRUE", "FALSE"]), ""),
        }[kind]
        return text, text + cast

    def column(self, kind):
        if self.form != "csv" and kind in PATHS and (kind == "nested" or self.chance.random() < 0.3):
            return self.fill(self.chance.choice(PATHS[kind]), 0)
        if kind == "text":
            name = self.chance.choice(["s.name", "s.city"])
            # CSV cannot tell a null from an empty text.
            return name, f"COALESCE({name}, '')" if self.form == "csv" else name
        name = self.chance.choice(COLUMNS[kind])
        ours = self.chance.choice([f"s.{name}", name, f's."{name}"', f"S.{name.upper()}"])
        # JSON has no times, and its numbers are decimals.
        if self.form == "csv" or self.form == "json" and kind in ("time", "float"):
            ours = f"CAST({ours} AS {CASTS[kind]})"
        return ours, f"s.{name}" + {"time": "::TIMESTAMP", "int": "::BIGINT"}.get(kind, "")

    def expression(self, kind, depth):
        chance = self.chance
        if kind in WORD_LISTS or kind == "row":
            return (chance.choice(WORD_LISTS.get(kind) or ["0", "39", "40", "41", "79", "80", "119", "120"]),) * 2
        kind, _, only = (chance.choice(SCALARS) if kind == "scalar" else kind).partition(" ")
        if kind in ("plain", "aggregate") or kind in FORMS and not only and depth > 0 and chance.random() < 0.8:
            return self.fill(chance.choice(FORMS[kind]), depth - 1)
        return self.constant(kind) if only == "constant" or kind != "nested" and chance.random() < 0.3 else self.column(kind)

    def next(self):
        chance = self.chance
        kinds = ["aggregate"] if chance.random() < 0.3 else [*SCALARS, "big", "wide", *["nested"] * 2 * (self.form != "csv")]
        items = [self.expression(chance.choice(kinds), chance.randint(0, 3)) for _ in range(chance.randint(2, 4))]
        condition = self.fill(chance.choice(["", " WHERE <plain>", " WHERE <bool>", " WHERE <bool>"]), chance.randint(1, 3))
        limit = chance.choice(["", "", "", f" LIMIT {chance.randrange(60)}"])
        names = [f"c{at}" for at in range(len(items))]
        lists = [", ".join(f"{item[side]} AS {name}" for item, name in zip(items, names, strict=True)) for side in (0, 1)]
        return Query(f"SELECT {lists[0]} FROM S3Object s{condition[0]}{limit}", f"SELECT {lists[1]} FROM s{condition[1]}{limit}", names)


def whole_table():
    """For JSON and Parquet, which keep the types."""
    return Query("SELECT * FROM S3Object", "SELECT * FROM s", list(FLAT | NESTED))


def is_same(got, expected):
    """`got` is from JSON."""
    if isinstance(expected, datetime.date):
        time = datetime.datetime.fromisoformat(expected.isoformat())
        return (
            isinstance(got, str) and datetime.datetime.fromisoformat(got.removesuffix("T").removesuffix("-00:00").removesuffix("Z")) == time
        )
    if isinstance(expected, float):
        return type(got) in (int, Decimal) and math.isclose(got, expected, rel_tol=1e-11, abs_tol=1e-20)
    if isinstance(expected, dict):
        return isinstance(got, dict) and list(got) == list(expected) and is_same(list(got.values()), list(expected.values()))
    if isinstance(expected, list):
        return isinstance(got, list) and len(got) == len(expected) and all(map(is_same, got, expected, strict=True))
    return got == expected and isinstance(got, bool) == isinstance(expected, bool)


def is_same_field(got, expected):
    """`got` is from CSV."""
    if expected is None or isinstance(expected, str):
        return got == (expected or "")
    return got != "" and is_same(got if isinstance(expected, datetime.date) else json.loads(got, parse_float=Decimal), expected)


def difference(queried, table, query, as_csv=False):
    """How the server's answer differs from DuckDB's; `None` if it does not."""
    expected = table.duckdb.execute(query.duckdb_sql).fetchall()
    result = queried.select(query.sql, AS_CSV if as_csv else AS_JSON)
    if result.code:
        return f"{query.sql}\n  {result.code}: {result.message}"
    if as_csv:
        rows, same = list(csv.reader(io.StringIO(result.text, newline=""))), is_same_field
    else:
        rows, same = [[record.get(name) for name in query.names] for record in result.records], is_same
    for number, (got, wanted) in enumerate(itertools.zip_longest(rows, expected)):
        if got is None or wanted is None or len(got) != len(wanted) or not all(map(same, got, wanted, strict=True)):
            return f"{query.sql}\n  {query.duckdb_sql}\n  row {number}: got {got}, expected {wanted}"
    return None
