//! What a query may be and may take. docs/select.md lists the same.

/// Of the SQL, as at AWS.
pub const EXPRESSION_BYTES_MAX: usize = 256 << 10;
/// Words, numbers and signs in the SQL.
pub(crate) const TOKENS_MAX: usize = 20_000;
/// Operators among them: a chain of these is a tree of that depth.
pub(crate) const OPERATORS_MAX: usize = 1000;
/// Of expressions, of JSON values and of the types of Parquet.
pub(crate) const DEPTH_MAX: usize = 64;
/// Of a record in the input or in the result, as at AWS.
pub(crate) const RECORD_BYTES_MAX: usize = 1 << 20;
/// Of a record in CSV, and of a Parquet file.
pub(crate) const COLUMNS_MAX: usize = 20_000;
/// The work for one record, and after which a step ends. A unit is about the time that a byte of text takes.
pub(crate) const RECORD_WORK_MAX: u64 = 64 << 20;
pub(crate) const STEP_WORK: u64 = 4 << 20;
/// The work to change the case of a byte that may be outside of ASCII.
pub(crate) const WORK_OF_CASE: usize = 16;
/// A step also ends with so many bytes of results.
pub(crate) const STEP_OUTPUT_BYTES: usize = 256 << 10;
/// Compressed input may grow by this factor, which is more than gzip can, and by so many bytes more.
pub(crate) const EXPANSION_MAX: u64 = 1100;
const EXPANSION_BYTES: u64 = 16 << 20;
/// The window of Zstandard is at most 2 to the power of this.
pub(crate) const ZSTD_WINDOW_LOG_MAX: u32 = 25;
/// Of the footer of a Parquet file.
pub(crate) const FOOTER_BYTES_MAX: u64 = 8 << 20;
/// What a query of text holds beside the window of its decompression and what its SQL needs.
pub(crate) const TEXT_MEMORY_BYTES: u64 = 16 << 20;

/// What a query holds for SQL of this length. Seven bytes make a `MAX`, which keeps a text of 4 KiB.
pub(crate) fn sql_memory_bytes(length: usize) -> u64 {
    (length as u64 * 700).min(TOKENS_MAX as u64 * 1000)
}

/// What a query of a Parquet file with `size` bytes may hold: its footer, the needed columns of a row group, and the pages that are being
/// read.
pub(crate) fn parquet_memory_bytes(size: u64) -> u64 {
    size.saturating_mul(100).clamp(64 << 20, 256 << 20)
}

/// How many bytes of text, or records of Parquet, so many stored bytes may stand for.
pub(crate) fn expanded_max(bytes: u64) -> u64 {
    bytes.saturating_mul(EXPANSION_MAX).saturating_add(EXPANSION_BYTES)
}
