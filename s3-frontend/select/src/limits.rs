//! Limits on the size of a query and on its work and memory. docs/reference/select.md repeats the limits on
//! sizes and memory for users.

/// The maximum length of the SQL text, as at AWS.
pub(crate) const EXPRESSION_BYTES_MAX: usize = 256 << 10;
/// The maximum number of tokens (words, numbers and symbols) in the SQL.
pub(crate) const TOKENS_MAX: usize = 20_000;
/// The maximum number of operators in the SQL. A chain of operators is parsed into a tree as deep as the
/// chain is long.
pub(crate) const OPERATORS_MAX: usize = 1000;
/// The maximum nesting depth of expressions, JSON values and Parquet types.
pub(crate) const DEPTH_MAX: usize = 64;
/// The maximum size of a record in the input or in the result, as at AWS. In the MinIO dialect,
/// `MINIO_RECORD_BYTES_MAX` applies to CSV and JSON input instead.
pub(crate) const RECORD_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a CSV or JSON input record in the MinIO dialect. MinIO reads a document of up to this
/// size as one record.
pub(crate) const MINIO_RECORD_BYTES_MAX: usize = 10 << 20;
/// The maximum number of fields in a CSV record.
pub(crate) const COLUMNS_MAX: usize = 20_000;
/// The maximum work for one record. One unit of work is about the time needed to process one byte of text.
/// `STEP_WORK`, in the same unit, is the work after which a step ends.
pub(crate) const RECORD_WORK_MAX: u64 = 64 << 20;
pub(crate) const STEP_WORK: u64 = 4 << 20;
/// The work charged for changing the case of one byte that may be non-ASCII.
pub(crate) const WORK_OF_CASE: usize = 16;
/// A step ends once it has produced this many bytes of output, even if its work is still below `STEP_WORK`.
pub(crate) const STEP_OUTPUT_BYTES: usize = 256 << 10;
/// Compressed input may expand by this factor, plus `EXPANSION_BYTES`. The factor is higher than gzip can
/// achieve.
pub(crate) const EXPANSION_MAX: u64 = 1100;
const EXPANSION_BYTES: u64 = 16 << 20;
/// The base-2 logarithm of the largest accepted Zstandard window.
pub(crate) const ZSTD_WINDOW_LOG_MAX: u32 = 25;
/// The maximum size of the footer of a Parquet file.
pub(crate) const FOOTER_BYTES_MAX: u64 = 64 << 20;
/// The maximum number of columns and groups in the schema of a Parquet file.
pub(crate) const SCHEMA_FIELDS_MAX: u64 = 100_000;
/// The maximum number of records in a Parquet file per byte of the file. A limit is needed because a page of
/// nulls takes only a few bytes, however many records it covers.
pub(crate) const RECORDS_OF_BYTE_MAX: u64 = 1_000_000;
/// The maximum memory for a Parquet query. It is enough for all pages of a 512 MB row group, which is AWS's
/// limit, plus one compressed page.
pub(crate) const PARQUET_MEMORY_BYTES: u64 = 672 << 20;
/// The memory that an LZ4 or S2 decoder holds: one compressed block and one decompressed block.
pub(crate) const FRAMES_MEMORY_BYTES: u64 = 10 << 20;
/// The memory that a CSV or JSON query holds, excluding the decompression window, the memory for its SQL, and
/// the extra room for the longer records of the MinIO dialect.
pub(crate) const TEXT_MEMORY_BYTES: u64 = 16 << 20;

/// Estimates the memory that a query holds for SQL of `length` bytes. In the worst case, the SQL repeats the
/// seven bytes `MAX(a),`, and each such call keeps a text of 4 KiB.
pub(crate) fn sql_memory_bytes(length: usize) -> u64 {
    (length as u64 * 700).min(TOKENS_MAX as u64 * 1000)
}

/// Returns the maximum allowed decompressed size for `bytes` bytes of compressed input.
pub(crate) fn expanded_max(bytes: u64) -> u64 {
    bytes.saturating_mul(EXPANSION_MAX).saturating_add(EXPANSION_BYTES)
}
