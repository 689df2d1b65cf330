//! Fuzz targets for S3 Select: its SQL, and the formats of the objects that it reads.

use buckets_select::{Dialect, Error, Next, RequestReader, Select};

type Options<'a> = &'a [(&'a str, &'a str)];

const CSV: (&str, &str) = ("InputSerialization/CSV/FileHeaderInfo", "USE");
const LINES: (&str, &str) = ("InputSerialization/JSON/Type", "LINES");
const ALL: &str = "SELECT * FROM S3Object";
const TABLE: &str = "a,b,c\r\n1,\"x,\"\"y\"\"\nz\",2020-02-29T01:02:03.5+02:00\n# note\n-2.5e3,größe\n";
const RECORDS: &str = "{\"a\": 1, \"b\": \"x\\u00e9\", \"c\": \"2020-02-29T\", \"d\": [{\"e\": null}, true]}\n{\"a\": -2.5e3}\n";
/// Limit on the evaluation steps of a query. A small file may hold millions of records, and processing all of
/// them would test nothing new.
const STEPS_MAX: usize = 2;

/// Runs a query for at most `STEPS_MAX` steps and returns the output so far. The object is fed in pieces of
/// at most `piece_bytes` bytes.
fn run(
    sql: &str,
    options: Options<'_>,
    dialect: Dialect,
    object: &[u8],
    piece_bytes: usize,
) -> Result<Vec<u8>, Error> {
    let mut request = RequestReader::default();
    for (path, text) in [("Expression", sql), ("ExpressionType", "SQL"), ("OutputSerialization/JSON", "")]
        .iter()
        .chain(options)
    {
        request.add(path, text);
    }
    let mut select = Select::new(request.finish(dialect)?, object.len() as u64, 0)?;
    let mut result = Vec::new();
    let mut steps = 0;
    while steps < STEPS_MAX {
        match select.step(&mut result)? {
            Next::Read(range) => {
                let wanted = &object[range.start as usize..range.end as usize];
                assert!(!wanted.is_empty());
                select.feed(wanted[..piece_bytes.min(wanted.len())].to_vec().into());
            }
            Next::Step => steps += 1,
            Next::Done => break,
        }
    }
    Ok(result)
}

fn dialect_for(data: &[u8]) -> Dialect {
    if data.len().is_multiple_of(2) { Dialect::Aws } else { Dialect::Minio }
}

/// Checks that an object gives the same result whether it is fed whole or in small pieces.
fn read_text(options: Options<'_>, data: &[u8]) {
    let [whole, in_pieces] =
        [usize::MAX, 7].map(|bytes| run(ALL, options, dialect_for(data), data, bytes).ok());
    assert_eq!(whole, in_pieces);
}

pub(crate) fn sql(data: &[u8]) {
    let sql = String::from_utf8_lossy(data);
    for (format, object) in [(CSV, TABLE), (LINES, RECORDS)] {
        let _ = run(&sql, &[format], dialect_for(data), object.as_bytes(), usize::MAX);
    }
}

pub(crate) fn sql_seeds() -> Vec<Vec<u8>> {
    [
        "s.a * 2 % 7 - 1 / 0.5 AS x, s.\"b\" || 'y' FROM S3Object s WHERE a BETWEEN 0 AND 9 LIMIT 3",
        "COUNT(*), SUM(a), AVG(a), MIN(b) FROM S3Object WHERE b LIKE '%x_!%' ESCAPE '!' OR a IN (1, 2)",
        "DATE_ADD(month, 13, TO_TIMESTAMP(c)), DATE_DIFF(day, UTCNOW(), TO_TIMESTAMP(c)) FROM S3Object",
        "TO_STRING(TO_TIMESTAMP('2020-02-29T01:02Z'), 'y MMM d hh:mm:ss.SSS a XXX') FROM S3Object",
        "SUBSTRING(b, 2, 3), TRIM(LEADING 'x' FROM b), CAST(a AS DECIMAL(9, 2)) FROM S3Object",
        "CASE WHEN s.d[0].e IS NULL THEN COALESCE(s.d[*].e, 1) ELSE NULLIF(1, 2) END FROM S3Object[*] s",
    ]
    .map(|rest| format!("SELECT {rest}").into_bytes())
    .into()
}

pub(crate) fn csv(data: &[u8]) {
    read_text(&[CSV], data);
    read_text(
        &[
            ("InputSerialization/CSV/FieldDelimiter", "::"),
            ("InputSerialization/CSV/QuoteEscapeCharacter", "\\"),
        ],
        data,
    );
}

pub(crate) fn csv_seeds() -> Vec<Vec<u8>> {
    vec![TABLE.into(), "\u{feff}sep=,\na, b\r1, 2".into(), "a::\"b\\\"::\"\n:::c\n".into()]
}

pub(crate) fn json(data: &[u8]) {
    read_text(&[LINES], data);
    let document = [("InputSerialization/JSON/Type", "DOCUMENT")];
    let _ = run("SELECT r.e FROM S3Object[*].d[*] r", &document, dialect_for(data), data, 7);
}

pub(crate) fn json_seeds() -> Vec<Vec<u8>> {
    vec![RECORDS.into()]
}

pub(crate) fn parquet(data: &[u8]) {
    let sql = "SELECT * FROM S3Object WHERE a > 0 LIMIT 100";
    let _ = run(sql, &[("InputSerialization/Parquet", "")], dialect_for(data), data, usize::MAX);
}

/// Returns one valid Parquet file. The corpus contains more files, with other encodings, codecs and types.
pub(crate) fn parquet_seeds() -> Vec<Vec<u8>> {
    vec![include_bytes!("../corpus/parquet/nested").into()]
}

pub(crate) fn s2(data: &[u8]) {
    let _ = run(ALL, &[CSV, ("InputSerialization/CompressionType", "S2")], Dialect::Aws, data, 7);
}

pub(crate) fn s2_seeds() -> Vec<Vec<u8>> {
    vec![include_bytes!("../corpus/s2/table").into()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_have_results() {
        let check = |sql: &str, options: Options<'_>, object: &[u8]| {
            let result = run(sql, options, Dialect::Aws, object, usize::MAX);
            assert!(result.as_ref().is_ok_and(|result| !result.is_empty()), "{sql}: {result:?}");
        };
        for sql in sql_seeds() {
            check(str::from_utf8(&sql).unwrap(), &[LINES], RECORDS.as_bytes());
        }
        check(ALL, &[CSV], TABLE.as_bytes());
        check(ALL, &[("InputSerialization/Parquet", "")], &parquet_seeds()[0]);
        check(ALL, &[CSV, ("InputSerialization/CompressionType", "S2")], &s2_seeds()[0]);
    }
}
