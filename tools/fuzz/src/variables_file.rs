//! Fuzz target for the parser of the variables file that `MINIO_CONFIG_ENV_FILE` names.

use buckets_text::text_file::{self, variables};

/// Checks that every parsed value occurs in the file. Also checks that the value parses unambiguously when it
/// is put in single quotes, as the error messages recommend.
pub(crate) fn run(data: &[u8]) {
    let Ok(text) = text_file::decode(data) else { return };
    let Ok(read) = variables::parse(&text) else { return };
    for value in read.values.values() {
        assert!(text.contains(value));
        if !value.contains('\'') {
            let again = variables::parse(&format!("export\tMINIO_SECRET='{value}' # it's MINIO_B=c"));
            assert!(again.is_ok_and(|again| again.unclear.is_empty() && again.values.values().eq([value])));
        }
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "\u{feff}# Root\r\nexport\tMINIO_ROOT_USER=\"a b\" # c\r\nMINIO_ROOT_PASSWORD='p#$\u{e4}'\r\n",
        "MINIO_OPTS=--address :9000 # port\nMINIO_A=${B:-c};\nset MINIO_D=\u{201c}e\u{201d}\nMINIO_F=\"g\\\"",
    ];
    texts.map(Vec::from).into()
}
