"""Seeded tables of all types, what S3 Select must make of them, and the options with which real programs write them as Parquet."""

import dataclasses
import datetime
import io
import itertools
import json
import math
import random
import struct
import uuid
from collections.abc import Callable
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet

from select_tables import database, parquet_of

NANOS = {"s": 10**9, "ms": 10**6, "us": 1000, "ns": 1}
EPOCH = datetime.datetime(1970, 1, 1)


@dataclasses.dataclass
class Kind:
    """A type of Arrow, what makes a random value of it, and what that value is in a result in JSON."""

    type: pa.DataType
    make: Callable
    show: Callable = lambda value: value

    def some(self, chance):
        return None if chance.random() < 0.1 else self.make(chance)

    def shown(self, value):
        return None if value is None else self.show(value)


@dataclasses.dataclass
class Float:
    """Equals the numbers that are rounded to the same float of this format."""

    value: float
    format: str

    def __eq__(self, other):
        return isinstance(other, int | Decimal) and rounded(float(other), self.format) == self.value


def rounded(value, format):
    return struct.unpack(format, struct.pack(format, value))[0]


def between(least, most):
    return lambda chance: chance.choice([least, most, 0, chance.randint(least, most), chance.randint(least, most) // 50])


def floats(type, format):
    def make(chance):
        return rounded(chance.choice([math.nan, math.inf, -math.inf, -0.0, 1e-7, *[chance.uniform(-1000, 1000)] * 25]), format)

    return Kind(type, make, lambda value: Float(value, format) if math.isfinite(value) else None)


def decimals(type):
    digits = between(1 - 10**type.precision, 10**type.precision - 1)
    limit = Decimal(f"{2**127}e-{type.scale}")
    return Kind(
        type, lambda chance: Decimal(f"{digits(chance)}e-{type.scale}"), lambda value: value if abs(value) < limit else f"{value:f}"
    )


def iso(nanos):
    seconds, rest = divmod(nanos, 10**9)
    fraction = f".{rest:09}".removesuffix("000").removesuffix("000") if rest else ""
    return (EPOCH + datetime.timedelta(seconds=seconds)).isoformat() + fraction


def timestamps(unit, zone=None):
    most = 9 * 10**18 // NANOS[unit]
    return Kind(pa.timestamp(unit, zone), between(-most, most), lambda count: iso(count * NANOS[unit]) + "Z")


def times(type):
    return Kind(type, between(0, 86_400 * 10**9 // NANOS[type.unit] - 1), lambda count: iso(count * NANOS[type.unit])[11:])


def some_text(chance):
    return "".join(chance.choices(["lamp", "a", "Z", "é", "😀", '"', "\n", "größe " * 12], k=chance.randrange(4)))


def show_bytes(value):
    try:
        return value.decode()
    except UnicodeDecodeError:
        return "\\x" + value.hex()


def lists(item):
    return Kind(
        pa.list_(item.type),
        lambda chance: [item.some(chance) for _ in range(chance.choice([0, 1, 2, 5]))],
        lambda items: [item.shown(one) for one in items],
    )


def structs(**fields):
    return Kind(
        pa.struct({name: kind.type for name, kind in fields.items()}),
        lambda chance: {name: kind.some(chance) for name, kind in fields.items()},
        lambda values: {name: kind.shown(values[name]) for name, kind in fields.items()},
    )


def maps(key, item):
    def name(value):
        shown = key.show(value)
        return shown if isinstance(shown, str) else json.dumps(shown, separators=",:", ensure_ascii=False)

    def make(chance):
        keys = [key.make(chance) for _ in range(chance.randrange(3))]
        return list({name(one): (one, item.some(chance)) for one in keys}.values())

    return Kind(pa.map_(key.type, item.type), make, lambda pairs: {name(one): item.shown(value) for one, value in pairs})


# All writers keep these, also within nested types.
COMMON = {
    **{f"int{bits}": Kind(pa.type_for_alias(f"int{bits}"), between(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)) for bits in (8, 16, 32, 64)},
    **{f"uint{bits}": Kind(pa.type_for_alias(f"uint{bits}"), between(0, 2**bits - 1)) for bits in (8, 16, 32, 64)},
    **{f"decimal{digits}": decimals(pa.decimal128(digits, digits // 3)) for digits in (2, 9, 18, 38)},
    **{f"timestamp_{unit}": timestamps(unit) for unit in NANOS},
    "zoned": timestamps("us", "UTC"),
    "date": Kind(pa.date32(), between(-719_162, 2_932_896), lambda days: iso(days * 86_400 * 10**9)[:10]),
    "time_ms": times(pa.time32("ms")),
    "time_us": times(pa.time64("us")),
    "time_ns": times(pa.time64("ns")),
    "bool": Kind(pa.bool_(), lambda chance: chance.random() < 0.3),
    "float32": floats(pa.float32(), "f"),
    "float64": floats(pa.float64(), "d"),
    "text": Kind(pa.string(), some_text),
    "binary": Kind(pa.binary(), lambda chance: chance.randbytes(chance.randrange(4)), show_bytes),
}
FLAT = COMMON | {
    "fixed": Kind(pa.binary(3), lambda chance: chance.randbytes(3), show_bytes),
    "category": Kind(pa.dictionary(pa.int16(), pa.string()), some_text),
    "null": Kind(pa.null(), lambda chance: None),
    "float16": floats(pa.float16(), "e"),
    "decimal76": decimals(pa.decimal256(76, 40)),
    "duration": Kind(pa.duration("us"), between(-(10**15), 10**15)),
    "uuid": Kind(pa.uuid(), lambda chance: chance.randbytes(16), lambda value: str(uuid.UUID(bytes=value))),
    "json": Kind(pa.json_(), lambda chance: json.dumps([some_text(chance)])),
}
KEYS = [COMMON[name] for name in ("text", "int64", "bool", "date", "binary")] + [lists(COMMON["int8"]), structs(a=COMMON["text"])]


def nested(chance, depth):
    def inner():
        return nested(chance, chance.randrange(depth))

    if depth == 0:
        return chance.choice(list(COMMON.values()))
    return chance.choice([lambda: lists(inner()), lambda: structs(a=inner(), b=inner()), lambda: maps(chance.choice(KEYS), inner())])()


def by_arrow(table, encoding=None, **options):
    def written():
        file = io.BytesIO()
        pyarrow.parquet.write_table(table, file, **options)
        return file

    if encoding:
        columns = pyarrow.parquet.read_metadata(written()).schema
        options["use_dictionary"] = False
        options["column_encoding"] = {column.path: encoding for column in columns if column.physical_type in ENCODINGS[encoding]}
    return written().getvalue()


def by_polars(table, **options):
    # It takes long to load, and few tests need it.
    import polars

    file = io.BytesIO()
    polars.from_arrow(table).write_parquet(file, **options)
    return file.getvalue()


def by_duckdb(table, **options):
    connection = database()
    connection.register("arrow", table)
    return parquet_of(connection, "FROM arrow", ", ".join(f"{name} {value}" for name, value in options.items()))


ENCODINGS = {
    "PLAIN": ["BOOLEAN"],
    "RLE": ["BOOLEAN"],
    "DELTA_BINARY_PACKED": ["INT32", "INT64"],
    "DELTA_LENGTH_BYTE_ARRAY": ["BYTE_ARRAY"],
    "DELTA_BYTE_ARRAY": ["BYTE_ARRAY", "FIXED_LEN_BYTE_ARRAY"],
    "BYTE_STREAM_SPLIT": ["INT32", "INT64", "FLOAT", "DOUBLE", "FIXED_LEN_BYTE_ARRAY"],
}
CODECS = ["snappy", "gzip", "zstd", "brotli", "lz4"]


@dataclasses.dataclass
class Writer:
    write: Callable
    # The types that it refuses, or turns into others.
    lacks: list
    options: dict

    def table(self, chance, rows):
        """Returns a table of Arrow, and its records in a result. Some columns are sorted, so that their statistics rule out row groups."""
        kinds = {name: kind for name, kind in FLAT.items() if name not in self.lacks} | {
            f"nested{at}": nested(chance, 3) for at in range(4)
        }
        fields, columns, shown = [pa.field("id", pa.int32(), False)], [range(rows)], {"id": range(rows)}
        for name, kind in kinds.items():
            values = [kind.make(chance) for _ in range(rows)]
            if name in FLAT and name != "null" and chance.random() < 0.6:
                values.sort(reverse=chance.random() < 0.5)
            nulls = chance.choice([0, 0.1, 0.1, 0.97])
            columns.append([None if chance.random() < nulls else value for value in values])
            fields.append(pa.field(name, kind.type, nulls > 0 or name == "null"))
            shown[name] = map(kind.shown, columns[-1])
        table = pa.table([pa.array(values, field.type) for values, field in zip(columns, fields, strict=True)], schema=pa.schema(fields))
        return table, [dict(zip(shown, values, strict=True)) for values in zip(*shown.values(), strict=True)]

    def pairwise(self, chance: random.Random):
        """Sets of options that together have every pair of values of two options."""
        choices = [(name, value) for name, values in self.options.items() for value in values]
        left = {(one, other) for one, other in itertools.combinations(choices, 2) if one[0] != other[0]}
        while left:
            candidates = [[(name, chance.choice(values)) for name, values in self.options.items()] for _ in range(40)]
            best = max(candidates, key=lambda options: len(left.intersection(itertools.combinations(options, 2))))
            left.difference_update(itertools.combinations(best, 2))
            yield dict(best)


BOTH = [False, True]
WRITERS = {
    "pyarrow": Writer(
        by_arrow,
        [],
        {
            "compression": ["none", *CODECS],
            "encoding": [None, *ENCODINGS],
            "data_page_version": ["1.0", "2.0"],
            "data_page_size": [None, 100],
            "write_batch_size": [None, 7],
            "row_group_size": [None, 33, 130],
            "dictionary_pagesize_limit": [None, 60],
            "use_deprecated_int96_timestamps": BOTH,
            "use_compliant_nested_type": BOTH,
            "store_decimal_as_integer": BOTH,
            "write_statistics": BOTH,
            "write_page_index": BOTH,
            "write_page_checksum": BOTH,
        },
    ),
    "polars": Writer(
        by_polars,
        ["decimal76", "uuid"],
        {
            "compression": ["uncompressed", *CODECS],
            "statistics": BOTH,
            "row_group_size": [None, 33, 130],
            "data_page_size": [None, 100],
        },
    ),
    "duckdb": Writer(
        by_duckdb,
        ["decimal76", "float16", "duration"],
        {
            "COMPRESSION": ["uncompressed", *CODECS],
            "PARQUET_VERSION": ["v1", "v2"],
            "DICTIONARY_SIZE_LIMIT": [0, 20, 1000],
            "WRITE_BLOOM_FILTER": BOTH,
        },
    ),
}
