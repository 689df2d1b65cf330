//! Tests of whole queries. The end-to-end tests compare many more queries with other programs.

mod parquet_writer;
mod steps;

use super::*;
use std::io::Write;

const CSV: &[(&str, &str)] = &[("InputSerialization/CSV/FileHeaderInfo", "USE")];
const LINES: &[(&str, &str)] = &[("InputSerialization/JSON/Type", "LINES")];
const DOCUMENT: &[(&str, &str)] = &[("InputSerialization/JSON/Type", "DOCUMENT")];

/// Runs a query and returns its result as CSV. The object is fed in pieces of `piece` bytes.
fn run_in_pieces(sql: &str, options: &[(&str, &str)], object: &[u8], piece: usize) -> Result<String, Error> {
    run_counting_steps(sql, options, object, piece).0
}

/// Like `run_in_pieces`, but also returns how many steps ended because they reached their limit of work.
fn run_counting_steps(
    sql: &str,
    options: &[(&str, &str)],
    object: &[u8],
    piece: usize,
) -> (Result<String, Error>, usize) {
    let mut steps = 0;
    (run_with(sql, options, object, piece, &mut steps), steps)
}

fn run_with(
    sql: &str,
    options: &[(&str, &str)],
    object: &[u8],
    piece: usize,
    steps: &mut usize,
) -> Result<String, Error> {
    let mut request = RequestReader::default();
    for (path, text) in [("Expression", sql), ("ExpressionType", "SQL"), ("OutputSerialization/CSV", "")]
        .iter()
        .chain(options)
    {
        request.add(path, text);
    }
    let mut select = Select::new(request.finish(Dialect::Aws)?, object.len() as u64, 0)?;
    let mut out = Vec::new();
    loop {
        match select.step(&mut out)? {
            Next::Read(range) => {
                let rest = &object[range.start as usize..range.end as usize];
                select.feed(Bytes::copy_from_slice(&rest[..piece.min(rest.len())]));
            }
            Next::Step => *steps += 1,
            Next::Done => return Ok(String::from_utf8(out).unwrap()),
        }
    }
}

/// Runs a query with several piece sizes, and checks that the result does not depend on where the pieces end.
fn run(sql: &str, options: &[(&str, &str)], object: &[u8]) -> Result<String, Code> {
    let [whole, others @ ..] = [usize::MAX, 1, 2, 7].map(|piece| run_in_pieces(sql, options, object, piece));
    assert!(others.iter().all(|other| *other == whole), "{sql}: {whole:?} {others:?}");
    whole.map_err(|error| error.code)
}

#[test]
fn expressions_have_their_values() {
    for (expr, expected) in [
        ("1 + 2 * 3 - -4", "11"),
        ("7 / 2, -7 % 4, 0.1 + 0.2", "3,-3,0.3"),
        ("NULL AND FALSE, NULL OR TRUE, NOT NULL IS NULL", "false,true,false"),
        ("(2 IN (1, NULL)) IS NULL", "true"),
        ("2 NOT IN (1, 3), 2 NOT BETWEEN 1 AND 3", "true,false"),
        ("'a_%' LIKE '_!_!%' ESCAPE '!', 'abcbd' LIKE 'a%b_'", "true,true"),
        ("s.no IS MISSING, s.nothing IS MISSING, s.nothing IS NULL", "true,false,true"),
        ("s.list[1].deep, s['list'][0]", "x,1"),
        ("SUBSTRING('äbcd', 0, 3), SUBSTRING('abcd' FROM 3), CHAR_LENGTH('äb')", "äb,cd,2"),
        ("TRIM(LEADING '0' FROM '0100'), UPPER('ä') || LOWER('B')", "100,Äb"),
        ("CASE WHEN 1 > 2 THEN 'a' ELSE 'b' END, COALESCE(s.no, 5), NULLIF(1, 1)", "b,5,"),
        ("CAST('12' AS INT) + 1, CAST(2.9 AS INT), CAST('' AS INT) IS NULL", "13,2,true"),
        ("DATE_DIFF(day, TO_TIMESTAMP('2024-02-01T'), TO_TIMESTAMP('2024-03-01T'))", "29"),
        ("EXTRACT(MONTH FROM DATE_ADD(month, 13, TO_TIMESTAMP('2020-01-31T')))", "2"),
        ("TO_STRING(TO_TIMESTAMP('1969-07-20T20:18Z'), 'd MMM yyyy h:mm a')", "20 Jul 1969 8:18 PM"),
    ] {
        let found = run(
            &format!("SELECT {expr} FROM S3Object s"),
            LINES,
            br#"{"nothing":null,"list":[1,{"deep":"x"}]}"#,
        );
        assert_eq!(found, Ok(format!("{expected}\n")), "{expr}");
    }
}

#[test]
fn saved_files_give_the_answer_of_the_clean_one() {
    for object in
        ["a,b\n1,\"x\ny\"\n2,z\n", "\u{feff}a,b\r\n1,\"x\ny\"\r\n\r\n2,z", "a,b\r1,\"x\ny\"\r#c\r\"2\",\"z\""]
    {
        assert_eq!(
            run("SELECT b, a FROM S3Object", CSV, object.as_bytes()).unwrap(),
            "\"x\ny\",1\nz,2\n",
            "{object:?}"
        );
    }
    assert_eq!(run("SELECT * FROM S3Object", CSV, b"a\n\"open\n"), Err(Code::CSVParsingError));
    assert_eq!(run("SELECT * FROM S3Object", CSV, b"\xff\xfea\0\n\0"), Err(Code::InvalidTextEncoding));
}

#[test]
fn signs_of_several_bytes_may_arrive_in_pieces() {
    let options = [
        CSV[0],
        ("InputSerialization/CSV/FieldDelimiter", "§§"),
        ("InputSerialization/CSV/RecordDelimiter", "~|"),
        ("InputSerialization/CSV/QuoteCharacter", "°"),
        ("InputSerialization/CSV/QuoteEscapeCharacter", "¬"),
        ("InputSerialization/CSV/Comments", "//"),
    ];
    let object = "a§§ °b°~|//c~|/§~§§ °§§~|°°¬°°~|x§§y~";
    assert_eq!(run("SELECT a, b FROM S3Object", &options, object.as_bytes()).unwrap(), "/§~,§§~|°°\nx,y~\n");
}

/// Records that arrive whole are handled by the splitter, and records that arrive in pieces by the parser.
#[test]
fn the_splitter_and_the_parser_agree() {
    let options = [CSV[0], ("InputSerialization/CSV/QuoteEscapeCharacter", "!")];
    for number in 0..5_usize.pow(5) {
        let line =
            String::from_iter((0..5).map(|at| ['a', ',', '"', '!', '\n'][number / 5_usize.pow(at) % 5]));
        let object = format!("one,other\n{line}\n");
        let [whole, pieces] = [usize::MAX, 1]
            .map(|piece| run_in_pieces("SELECT * FROM S3Object", &options, object.as_bytes(), piece));
        assert_eq!(whole, pieces, "{line:?}");
    }
}

#[test]
fn fields_are_the_same_whatever_follows_them() {
    let object = b"a,b,c,d\n1,2,3,4,5\n6,7\n8\n";
    assert_eq!(run("SELECT b, a FROM S3Object", CSV, object).unwrap(), "2,1\n7,6\n,8\n");
    assert_eq!(run("SELECT * FROM S3Object WHERE a = 1", CSV, object).unwrap(), "1,2,3,4,5\n");
    assert_eq!(run("SELECT COUNT(*) FROM S3Object", CSV, object).unwrap(), "3\n");
    assert_eq!(run("SELECT a FROM S3Object", CSV, b"a,b\n1,\xe4\n"), Err(Code::InvalidTextEncoding));
}

#[test]
fn case_matters_only_in_quoted_names() {
    // In UTF-8, the capital sharp s is one byte longer than the lowercase sharp s.
    let record = r#"{"City": 1, "GRÖẞE": 2}"#.as_bytes();
    let sql = r#"SELECT s.city, s."City", s."city", s.größe, s."größe" FROM S3Object s"#;
    assert_eq!(run(sql, LINES, record).unwrap(), "1,1,,2,\n");
}

#[test]
fn a_sum_of_integers_may_need_more_than_64_bits() {
    let object = format!("a\n{}\n+1\n 2 \n", i64::MAX);
    let sum = run("SELECT SUM(CAST(a AS INT)) FROM S3Object", CSV, object.as_bytes());
    assert_eq!(sum.unwrap(), "9223372036854775810\n");
}

#[test]
fn a_path_finds_the_records_of_a_document() {
    let document =
        br#" {"skip": [{"rows": "]}\""}], "rows": [{"n": 1}, {"n": 20}, {}]} {"rows": [{"n": 300}]}"#;
    assert_eq!(
        run("SELECT SUM(r.n), COUNT(*) FROM S3Object[*].rows[*] r", DOCUMENT, document).unwrap(),
        "321,4\n"
    );
    assert_eq!(
        run("SELECT * FROM S3Object[*].rows[*]", DOCUMENT, &document[..50]),
        Err(Code::JSONParsingError)
    );
}

#[test]
fn only_fields_of_csv_are_taken_for_numbers_by_max() {
    assert_eq!(
        run("SELECT MAX(a), MAX(CAST(a AS STRING)) FROM S3Object", CSV, b"a\n9\n10\n").unwrap(),
        "10,9\n"
    );
    assert_eq!(
        run("SELECT MIN(s.a) FROM S3Object s", LINES, b"{\"a\":\"9\"}\n{\"a\":\"010\"}").unwrap(),
        "010\n"
    );
}

#[test]
fn scan_ranges_have_each_record_once() {
    for (options, object) in [
        (CSV, "\u{feff}a\r\n1\r\n22\r\n\r\n333"),
        (&[CSV[0], ("InputSerialization/CSV/RecordDelimiter", "~¶")], "\u{feff}#~~¶a~¶1~¶22~¶~¶#c~¶333"),
        (LINES, "\u{feff}{\"a\":1}\r\n\n{\"a\":22}\n{\"a\":333}\n"),
    ] {
        for cut in 0..object.len() {
            let last = cut.to_string();
            let next = (cut + 1).to_string();
            let part = |range: &[(&str, &str)]| {
                run("SELECT s.a FROM S3Object s", &[options, range].concat(), object.as_bytes()).unwrap()
            };
            let parts = part(&[("ScanRange/Start", "0"), ("ScanRange/End", &last)])
                + &part(&[("ScanRange/Start", &next)]);
            assert_eq!(parts, "1\n22\n333\n", "{object:?} at {cut}");
        }
    }
}

#[test]
fn compressed_text_is_whole_or_an_error() {
    let gzip = |text: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    };
    let bzip2 = |text: &[u8]| {
        let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    };
    let zstd = |text: &[u8]| zstd::encode_all(text, 1).unwrap();
    for (name, [first, second]) in [("GZIP", gzip as fn(&[u8]) -> Vec<u8>), ("BZIP2", bzip2), ("ZSTD", zstd)]
        .map(|(name, compress)| (name, [compress(b"a\n1\n2"), compress(b"0\n")]))
    {
        let options = [CSV, &[("InputSerialization/CompressionType", name)]].concat();
        let object = [&first[..], &second].concat();
        assert_eq!(run("SELECT SUM(a) FROM S3Object", &options, &object).unwrap(), "21\n", "{name}");
        for length in (1..object.len()).filter(|length| *length != first.len()) {
            assert!(
                run_in_pieces("SELECT SUM(a) FROM S3Object", &options, &object[..length], 3).is_err(),
                "{name} {length}"
            );
        }
    }
}

/// The test runs with a quarter of the stack size of the thread that runs queries.
#[test]
fn deep_and_long_sql_is_refused_without_using_up_the_stack() {
    std::thread::Builder::new().stack_size(8 << 20).spawn(try_deep_sql).unwrap().join().unwrap();
}

fn try_deep_sql() {
    let query = |expr: String| {
        run_in_pieces(&format!("SELECT {expr} FROM S3Object"), CSV, b"a\n1\n", 100)
            .map_err(|error| error.code)
    };
    assert_eq!(query(format!("a = 0{} OR a = 1", " OR a = 0".repeat(450))).unwrap(), "true\n");
    assert_eq!(query(format!("{}a{}", "LOWER(".repeat(50), ")".repeat(50))).unwrap(), "1\n");
    for count in [70, 990, 5000] {
        for (before, after) in [
            ("(", ")"),
            ("NOT ", ""),
            ("- ", ""),
            ("", " + 1"),
            ("", " IS NULL"),
            ("", " NOT LIKE 'a'"),
            ("LOWER(", ")"),
            ("CASE WHEN ", " THEN 1 END"),
            ("", " BETWEEN 1 AND 2"),
        ] {
            assert_eq!(
                query(format!("{}a{}", before.repeat(count), after.repeat(count))),
                Err(Code::ExpressionTooLong),
                "{before}a{after} {count}"
            );
        }
    }
}

#[test]
fn parsing_a_member_again_counts_as_work() {
    let sql = format!("SELECT 1 IN (a{}) FROM S3Object", ", a".repeat(5000));
    let record = format!("{{\"a\":[{}]}}", " ".repeat(20_000));
    let error = run_in_pieces(&sql, LINES, record.as_bytes(), usize::MAX).unwrap_err();
    assert_eq!(error.code, Code::UnsupportedSqlOperation);
}
