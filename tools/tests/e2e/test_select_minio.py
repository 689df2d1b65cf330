"""S3 Select beside a real MinIO's: the answers are the same but for the listed differences, and `mc sql` prints the same."""

import csv
import gzip
import io
import itertools
import json
import subprocess
import sys

import pytest
from botocore.exceptions import ClientError

from bucketsd import ACCESS_KEY, BINARIES, DATA, REPOSITORY, SECRET_KEY, Bucketsd, clean_environment
from errors import refused
from other_stores import run_minio
from programs import program
from select_constructs import DIFFERENT, REFUSED, SAME
from select_requests import AS_JSON, COUNT, CSV, DOCUMENT, LINES, NO_HEADER, PARQUET, compressed, stored
from select_tables import Table, database, parquet_of
from test_select_files import CLEAN, CLEAN_LINES, PEOPLE, QUERY, READABLE

pytestmark = pytest.mark.long

FORMS = {"csv": CSV, "json": LINES, "parquet": PARQUET}
# Of a table without nulls, on which MinIO fails in most operations.
QUERIES = [
    "SELECT s.id, s.name, s.city FROM S3Object s",
    "SELECT s.id FROM S3Object s LIMIT 5",
    'SELECT s."city" AS place FROM S3Object s WHERE s.id < 10',
    "SELECT s.id FROM S3Object s WHERE s.city = 'Zürich' OR s.amount > 90",
    "SELECT s.id FROM S3Object s WHERE NOT s.city != 'Oslo' AND s.ratio >= 20.5",
    "SELECT s.id FROM S3Object s WHERE s.amount BETWEEN 10 AND 40",
    "SELECT s.id FROM S3Object s WHERE s.amount NOT BETWEEN 10 AND 40",
    "SELECT s.id FROM S3Object s WHERE s.city IN ('Lima', 'kyiv')",
    "SELECT s.id FROM S3Object s WHERE s.city LIKE '_s%'",
    "SELECT s.id FROM S3Object s WHERE s.city IS NOT NULL",
    "SELECT s.id FROM S3Object s WHERE CAST(s.flag AS BOOL) = TRUE",
    "SELECT CAST(s.amount AS INT) * 2 + 1, CAST(s.id AS INT) % 7, CAST(s.id AS INT) / 7 FROM S3Object s",
    "SELECT CAST(s.ratio AS FLOAT) / 4 FROM S3Object s",
    "SELECT CAST(s.id AS STRING) FROM S3Object s",
    "SELECT UPPER(s.city), LOWER(s.name), CHAR_LENGTH(s.city) FROM S3Object s",
    "SELECT TRIM(s.name), TRIM(LEADING 'a' FROM s.name), SUBSTRING(s.city, 2, 3), SUBSTRING(s.city FROM 2) FROM S3Object s",
    "SELECT COALESCE(s.city, 'none') FROM S3Object s",
    "SELECT COUNT(*), COUNT(s.city), SUM(s.amount), MIN(s.amount), MAX(s.amount), AVG(s.amount) FROM S3Object s",
    "SELECT COUNT(*), SUM(s.amount) FROM S3Object s WHERE s.id > 1000",
]
TIME = "CAST(s.seen AS TIMESTAMP)"
# What MinIO does instead, and in which formats. For all of these, test_select_answers.py compares our answers with DuckDB's.
DIFFERENCES = {
    f"SELECT EXTRACT(YEAR FROM {TIME}), EXTRACT(HOUR FROM {TIME}) FROM S3Object s": ("takes the times for integers", ["parquet"]),
    f"SELECT DATE_DIFF(hour, CAST('1960T' AS TIMESTAMP), {TIME}) FROM S3Object s": ("takes the times for integers", ["parquet"]),
    f"SELECT s.id FROM S3Object s WHERE {TIME} > CAST('2020-06-01T' AS TIMESTAMP)": ("takes the times for integers", ["parquet"]),
    "SELECT s.price FROM S3Object s": ("drops the point of decimals", ["parquet"]),
    "SELECT s.big FROM S3Object s": ("rounds large integers", ["json", "parquet"]),
    "SELECT SUM(s.price) FROM S3Object s": ("adds decimals as floats", FORMS),
    "SELECT NULLIF(s.city, 'Oslo') FROM S3Object s": ("keeps the equal text", FORMS),
    "SELECT s.id FROM S3Object s WHERE s.name LIKE '%!%%' ESCAPE '!'": ("finds nothing", FORMS),
    "SELECT MIN(s.city) FROM S3Object s": ("refuses", FORMS),
    "SELECT s.id FROM S3Object s WHERE s.city <> 'Oslo'": ("refuses", FORMS),
    "SELECT s.id FROM S3Object s WHERE s.city NOT IN ('Lima', 'kyiv')": ("refuses", FORMS),
    "SELECT s.city || '!' FROM S3Object s": ("refuses", FORMS),
    "SELECT CASE WHEN s.amount > 50 THEN 'much' ELSE 'little' END FROM S3Object s": ("refuses", FORMS),
    "SELECT CAST(s.price AS DECIMAL) FROM S3Object s": ("refuses", FORMS),
    f"SELECT TO_STRING({TIME}, 'yyyy') FROM S3Object s": ("refuses", FORMS),
}
# MinIO refuses these files.
UNREADABLE_FOR_MINIO = {
    "byte order mark",
    "byte order mark before a quote",
    "CR",
    "empty lines",
    "lines of spaces",
    "lines of spaces between long delimiters",
    "comments",
    "other comments",
    "capital header",
    "delimiter named for Excel",
    "spaces after commas",
    "spaces in the header",
    "spaces around quotes",
    "no-break space in the header",
    "lines with a byte order mark",
    "indented values",
}


@pytest.fixture(scope="module")
def minio_url(tmp_path_factory):
    with run_minio(program("minio"), tmp_path_factory.mktemp("minio"), MINIO_API_SELECT_PARQUET="on") as (url, _):
        yield url


@pytest.fixture(scope="module")
def shared_server():
    with Bucketsd(arguments=["--compatibility", "minio"]) as node:
        yield node.format().start()


@pytest.fixture
def both(server, s3, bucket, minio_url):
    """Stores an object here and at MinIO."""
    minio = server.client(ACCESS_KEY, SECRET_KEY, endpoint=minio_url)
    minio.create_bucket(Bucket=bucket)
    return lambda data, form, key="queried": [stored(client, bucket, data, form, key) for client in (s3, minio)]


def answer(queried, sql):
    """The records, or `None` for a refusal."""
    try:
        result = queried.select(sql, AS_JSON)
    except ClientError:
        return None
    return None if result.code else result.records


@pytest.mark.parametrize("form", FORMS)
def test_queries(both, form):
    table = Table(0, nulls=0)
    ours, theirs = both({"csv": table.csv(), "json": table.json_lines(), "parquet": table.parquet("COMPRESSION snappy")}[form], FORMS[form])
    differing = {sql for sql in [*QUERIES, *DIFFERENCES] if ours.records(sql) != answer(theirs, sql)}
    assert differing == {sql for sql, (_, forms) in DIFFERENCES.items() if form in forms}


def text_of(queried, case):
    try:
        result = queried.select(case.sql, case.output)
    except ClientError:
        return None
    return None if result.code else result.text


def texts(both, cases):
    """Each case with our answer and MinIO's."""
    for (data, form), group in itertools.groupby(cases, lambda case: (case.data, case.form)):
        ours, theirs = both(data, form)
        yield from ((case, text_of(ours, case), text_of(theirs, case)) for case in group)


@pytest.mark.parametrize("kind", SAME)
def test_constructs_get_the_same_bytes(both, kind):
    differing = [
        f"{case.data[:40]!r} {case.form} {case.sql} {case.output}: {ours!r}, MinIO: {theirs!r}"
        for case, ours, theirs in texts(both, SAME[kind])
        if ours is None or ours != theirs
    ]
    assert not differing, "\n".join(differing)


def test_mistakes_are_refused_by_both(both):
    assert [(case.sql, *answers) for case, *answers in texts(both, REFUSED) if answers != [None, None]] == []


def test_wrong_answers_are_not_copied(both):
    found = [(case, theirs, ours) for case, ours, theirs in texts(both, [case for case, _, _ in DIFFERENT])]
    assert [one for one in found if one not in DIFFERENT] == []


def test_large_records_have_limits(s3, bucket):
    for form, around in [(CSV, "a\n{}\n"), (LINES, '"{}"\n'), (DOCUMENT, '"{}"')]:
        within = stored(s3, bucket, around.format("x" * ((10 << 20) - 2)), form)
        assert within.select(COUNT).text == "1\n"
        within.select().assert_failed("OverMaxRecordSize", "in the result")
        stored(s3, bucket, around.format("x" * ((10 << 20) + 1)), form).select(COUNT).assert_failed("OverMaxRecordSize", "10 MiB")
    many = stored(s3, bucket, '{"a":[' + "0," * 600_000 + "7]}", DOCUMENT)
    assert many.select("SELECT s.a[600000] FROM S3Object s").text == "7\n"
    many.select("SELECT 7 IN s.a FROM S3Object s").assert_failed("OverMaxRecordSize", "parts")
    deep = stored(s3, bucket, "[" * 50 + f'"{"x" * 5_000_000}"' + "]" * 50, DOCUMENT)
    for item in ("*", "s" + "[0]" * 50):
        deep.select(f"SELECT {item} FROM S3Object s").assert_failed("UnsupportedSqlOperation", "too much work")


def test_text_after_a_closing_quote_stays_in_its_record(s3, bucket):
    text = '1,"a" \r\n"Big" Joe,"",7\n"x ""y""" ,"b,c" ,d\n' * 7000 + '"last" one'
    found = [list(record.values()) for record in stored(s3, bucket, text, NO_HEADER).records()]
    assert found == list(csv.reader(io.StringIO(text)))
    stored(s3, bucket, '"a "b" c\nd\n', NO_HEADER).select().assert_failed("CSVParsingError", "not closed")


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ('\ufeffa,b\r\n1,"x\n2,y"\n#"\n3,z\n"4\n"', {"AllowQuotedRecordDelimiter": True}),
        ('a,b\n1,"x\n2,y"\n3,z\n', {"AllowQuotedRecordDelimiter": True, "FileHeaderInfo": "USE"}),
        ("a|||b||||c", {"RecordDelimiter": "||"}),
    ],
)
def test_scan_ranges_of_csv_that_must_be_read_from_its_start(s3, bucket, text, options):
    queried = stored(s3, bucket, text, {"CSV": options})
    whole = queried.records()
    for cut in range(1, len(text.encode())):
        assert queried.records(ScanRange={"Start": 0, "End": cut - 1}) + queried.records(ScanRange={"Start": cut}) == whole, cut


def test_a_scan_range_may_cover_any_whole_object(both):
    for data, form in [(gzip.compress(b"a\n" + b"1\n" * 99), compressed(CSV, "GZIP")), (b'{"a":\n1}', DOCUMENT)]:
        ours, theirs = both(data, form)
        for whole in ({"Start": 0}, {"Start": 0, "End": len(data) - 1}):
            assert ours.records(ScanRange=whole) == theirs.records(ScanRange=whole) == ours.records()
        with refused(400, "UnsupportedScanRangeInput"):
            ours.records(ScanRange={"Start": 1})


def test_dates_of_parquet_are_also_text(both):
    ours, theirs = both(
        parquet_of(database(), "SELECT DATE '2020-01-01' + range::INT * 20 AS d FROM range(4)", "COMPRESSION snappy"), PARQUET
    )
    sql = "SELECT d, SUBSTRING(d, 1, 7), CHAR_LENGTH(d), LOWER(d), UPPER(d), TRIM(TRAILING 'T' FROM d) FROM S3Object"
    assert ours.records(sql) == theirs.records(sql)


def test_saved_files(both):
    answers = {name: [answer(queried, QUERY) for queried in both(text, form)] for name, (text, form) in READABLE.items()}
    assert answers == {name: [PEOPLE, None if name in UNREADABLE_FOR_MINIO else PEOPLE] for name in READABLE}


def test_mc_sql(server, bucket, both, minio_url, tmp_path):
    files = {"people.csv": CLEAN, "people.csv.gz": gzip.compress(CLEAN.encode()), "people.json": CLEAN_LINES}
    files |= {"semicolons.csv": CLEAN.replace(",", ";"), "table.parquet": Table(0, nulls=0).parquet("COMPRESSION snappy")}
    files |= {"signs.csv": CLEAN.replace(",", "§").replace("\n", "~|"), "array.json": json.dumps(PEOPLE, indent=2)}
    for key, data in files.items():
        both(data, None, key)
    environment = clean_environment() | {"HOME": str(tmp_path), "MC_HOST_minio": minio_url.replace("//", f"//{ACCESS_KEY}:{SECRET_KEY}@")}
    environment["MC_HOST_ours"] = server.endpoint.replace("//", f"//{server.access_key}:{server.secret_key}@")

    def sql(alias, key, query, *flags):
        command = [program("mc"), "sql", "--query", query, *flags, f"{alias}/{bucket}/{key}"]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
        # MinIO compresses its answer, and the gzip reader of mc sometimes panics after the last record.
        is_known_panic = alias == "minio" and done.stderr.startswith("panic:") and "klauspost/compress" in done.stderr
        return done.stdout if is_known_panic else done.stdout + done.stderr

    adults = "SELECT s.name, s.city FROM S3Object s WHERE s.age > 17"
    for arguments, printed in [
        (("people.csv", adults), "Ada,Zürich\n"),
        (("people.csv.gz", adults), "Ada,Zürich\n"),
        (("people.csv", adults, "--json-output", "rd=\\n"), '{"name":"Ada","city":"Zürich"}\n'),
        (("semicolons.csv", adults, "--csv-input", "fd=;,fh=USE", "--csv-output", "fd=|"), "Ada|Zürich\n"),
        (("people.json", adults), '{"name":"Ada","city":"Zürich"}\n'),
        (("signs.csv", adults, "--csv-input", "fd=§,rd=~|,fh=USE", "--csv-output", "qf=ALWAYS,qc=',rd=;"), "'Ada','Zürich';"),
        (("people.csv", adults, "--csv-output", "fd=\\t", "--csv-output-header", "who,where"), "who,where\nAda\tZürich\n"),
        (("array.json", "SELECT s.age FROM S3Object[*]._1[*] s", "--json-input", "type=document"), '{"age":36}\n{"age":7}\n'),
        (("table.parquet", "SELECT COUNT(*) FROM S3Object"), "120\n"),
    ]:
        assert [sql(alias, *arguments) for alias in ("ours", "minio")] == [printed] * 2, arguments
    assert "no function SQRT" in sql("ours", "people.csv", "SELECT SQRT(age) FROM S3Object")
    assert "'Ada' is no number" in sql("ours", "people.csv", "SELECT SUM(name) FROM S3Object")


def test_the_benchmark_runs():
    """It checks the answers of both servers."""
    # Without this, the benchmark would install it.
    program("minio")
    done = subprocess.run([sys.executable, REPOSITORY / "benches/select_speed.py", BINARIES, DATA, "1"], capture_output=True, text=True)
    assert done.returncode == 0 and done.stdout.count("MB per CPU second") == 4, done.stdout + done.stderr
