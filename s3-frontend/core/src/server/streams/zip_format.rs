//! The records of a zip file, as section 4.3 of PKWARE's APPNOTE.TXT defines them.
//!
//! The checksum of a file follows its content, so the content is only read once. A program that reads the
//! archive as a stream, such as Java's `ZipInputStream`, can then only find the end of deflated content. So
//! files have the format of Deflate, but with uncompressed blocks. The ZIP64 forms are only used for values
//! that need them, because old programs lack ZIP64.
//!
//! The `zip` crate is not used here, because it writes the central directory of all files in one blocking
//! call, and also completes an archive that is dropped after an error.

use crate::protocol::date;

const LOCAL_HEADER: u32 = 0x0403_4b50;
const DATA_DESCRIPTOR: u32 = 0x0807_4b50;
const CENTRAL_HEADER: u32 = 0x0201_4b50;
const ZIP64_END: u32 = 0x0606_4b50;
const ZIP64_END_LOCATOR: u32 = 0x0706_4b50;
const END: u32 = 0x0605_4b50;

const ZIP64_FIELD: u16 = 0x0001;
/// Info-ZIP's extra field with a Unix time. The time in the header itself has no time zone.
const TIMESTAMP_FIELD: u16 = 0x5455;

/// Bit 3 says that a data descriptor follows the content. Bit 11 says that the name is UTF-8.
const FLAGS: u16 = (1 << 3) | (1 << 11);
const METHOD_DEFLATE: u16 = 8;
/// The maximum length of an uncompressed block of Deflate (RFC 1951, section 3.2.4).
const BLOCK_BYTES: usize = u16::MAX as usize;
const BLOCK_HEADER_BYTES: u64 = 5;
const VERSION_PLAIN: u16 = 20;
const VERSION_ZIP64: u16 = 45;
/// The upper byte says that the attributes of files are Unix modes.
const MADE_BY: u16 = (3 << 8) | VERSION_ZIP64;
const FILE_ATTRIBUTES: u32 = 0o100_644 << 16;
/// The lowest byte has the attribute of MS-DOS for a folder.
const FOLDER_ATTRIBUTES: u32 = (0o040_755 << 16) | 0x10;

/// In a field of 32 bits, this value says that the true value is in a ZIP64 record.
const IN_ZIP64: u32 = u32::MAX;
/// 1980-01-01, the earliest date that a header can have.
const EARLIEST_UNIX_S: u32 = 315_532_800;

/// What the records say about a file or a folder, besides the name. The name of a folder ends with a slash.
#[derive(Clone, Copy, Default)]
pub(super) struct Member {
    /// The position of the local header in the archive.
    pub(super) offset: u64,
    pub(super) size: u64,
    pub(super) crc32: u32,
    pub(super) modified_unix_s: u32,
}

impl Member {
    /// Appends the record that precedes the content. `size` must be known, but `crc32` is not used.
    pub(super) fn write_local_header(&self, name: &str, out: &mut Vec<u8>) {
        // The ZIP64 field tells readers that the sizes in the data descriptor have 64 bits.
        let (size, extra) =
            if self.is_large() { (IN_ZIP64, self.extra(&[0, 0])) } else { (0, self.extra(&[])) };
        put32(out, &[LOCAL_HEADER]);
        put16(out, &[self.version_needed(), FLAGS, METHOD_DEFLATE]);
        put16(out, &self.dos_time_and_date());
        put32(out, &[0, size, size]);
        put16(out, &[name.len() as u16, extra.len() as u16]);
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(&extra);
    }

    /// Appends the record that follows the content.
    pub(super) fn write_data_descriptor(&self, out: &mut Vec<u8>) {
        put32(out, &[DATA_DESCRIPTOR, self.crc32]);
        if self.is_large() {
            put64(out, &[self.deflated_size(), self.size]);
        } else {
            put32(out, &[field32(self.deflated_size()), field32(self.size)]);
        }
    }

    /// Appends the member's record in the central directory.
    pub(super) fn write_central_header(&self, name: &str, out: &mut Vec<u8>) {
        // All three values move to the ZIP64 field together. Info-ZIP's `unzip` misreads a field that has only
        // the offset if the preceding file has exactly 2^32 - 1 bytes.
        let values = [self.size, self.deflated_size(), self.offset];
        let ([size, deflated_size, offset], extra) = if self.needs_zip64() {
            ([IN_ZIP64; 3], self.extra(&values))
        } else {
            (values.map(field32), self.extra(&[]))
        };
        put32(out, &[CENTRAL_HEADER]);
        put16(out, &[MADE_BY, self.version_needed(), FLAGS, METHOD_DEFLATE]);
        put16(out, &self.dos_time_and_date());
        put32(out, &[self.crc32, deflated_size, size]);
        // The zeros are the length of the comment, the number of the disk and the internal attributes.
        put16(out, &[name.len() as u16, extra.len() as u16, 0, 0, 0]);
        put32(out, &[if name.ends_with('/') { FOLDER_ATTRIBUTES } else { FILE_ATTRIBUTES }, offset]);
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(&extra);
    }

    /// Returns the number of bytes that [`Blocks`] writes for the content.
    fn deflated_size(&self) -> u64 {
        self.size + BLOCK_HEADER_BYTES * (self.size / BLOCK_BYTES as u64 + 1)
    }

    fn is_large(&self) -> bool {
        field32(self.deflated_size()) == IN_ZIP64
    }

    fn needs_zip64(&self) -> bool {
        self.is_large() || field32(self.offset) == IN_ZIP64
    }

    fn version_needed(&self) -> u16 {
        if self.needs_zip64() { VERSION_ZIP64 } else { VERSION_PLAIN }
    }

    /// Returns the extra fields of a header: the ZIP64 field unless `wide_values` is empty, and the time.
    fn extra(&self, wide_values: &[u64]) -> Vec<u8> {
        let mut extra = Vec::new();
        if !wide_values.is_empty() {
            put16(&mut extra, &[ZIP64_FIELD, size_of_val(wide_values) as u16]);
            put64(&mut extra, wide_values);
        }
        put16(&mut extra, &[TIMESTAMP_FIELD, 5]);
        // This flag says that only the modification time follows.
        extra.push(1);
        put32(&mut extra, &[self.modified_unix_s]);
        extra
    }

    fn dos_time_and_date(&self) -> [u16; 2] {
        let seconds = i64::from(self.modified_unix_s.max(EARLIEST_UNIX_S));
        let at = date::from_unix(seconds);
        let years = u16::try_from(at.year() - 1980).unwrap_or(0);
        [
            ((at.hour() as u16) << 11) | ((at.minute() as u16) << 5) | (at.second() as u16 / 2),
            (years << 9) | ((at.month() as u16) << 5) | at.day() as u16,
        ]
    }
}

/// Divides the content of a file into uncompressed blocks of Deflate. Only the last block is not full, so the
/// length of the result follows from the size of the file.
#[derive(Default)]
pub(super) struct Blocks {
    /// The content that does not fill a block yet.
    pending: Vec<u8>,
}

impl Blocks {
    /// Takes the next bytes of the content, and appends the blocks that are full to `out`.
    pub(super) fn write(&mut self, mut content: &[u8], out: &mut Vec<u8>) {
        let full_blocks = (self.pending.len() + content.len()) / BLOCK_BYTES;
        out.reserve(full_blocks * (BLOCK_BYTES + BLOCK_HEADER_BYTES as usize));
        while let Some((end, rest)) = content.split_at_checked(BLOCK_BYTES - self.pending.len()) {
            self.write_block(false, end, out);
            content = rest;
        }
        self.pending.extend_from_slice(content);
    }

    /// Appends the last block of the file, which may be empty. The next file can then begin.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        self.write_block(true, &[], out);
    }

    /// Appends a block with the pending content, followed by `end`.
    fn write_block(&mut self, is_last: bool, end: &[u8], out: &mut Vec<u8>) {
        let length = (self.pending.len() + end.len()) as u16;
        out.push(u8::from(is_last));
        put16(out, &[length, !length]);
        out.append(&mut self.pending);
        out.extend_from_slice(end);
    }
}

/// Appends the records that end an archive of `members` files and folders. `directory` has the positions of
/// the central directory, which these records must follow at once.
pub(super) fn write_end(members: u64, directory: std::ops::Range<u64>, out: &mut Vec<u8>) {
    let directory_bytes = directory.end - directory.start;
    let short_count = u16::try_from(members).unwrap_or(u16::MAX);
    if short_count == u16::MAX || field32(directory.end) == IN_ZIP64 {
        put32(out, &[ZIP64_END]);
        // The length of the rest of this record.
        put64(out, &[44]);
        put16(out, &[MADE_BY, VERSION_ZIP64]);
        put32(out, &[0, 0]);
        put64(out, &[members, members, directory_bytes, directory.start]);
        put32(out, &[ZIP64_END_LOCATOR, 0]);
        put64(out, &[directory.end]);
        // The number of disks.
        put32(out, &[1]);
    }
    put32(out, &[END]);
    put16(out, &[0, 0, short_count, short_count]);
    put32(out, &[field32(directory_bytes), field32(directory.start)]);
    // The length of the comment.
    put16(out, &[0]);
}

/// Returns `value` for a field of 32 bits, or `IN_ZIP64` if `value` is too large.
fn field32(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(IN_ZIP64)
}

fn put16(out: &mut Vec<u8>, values: &[u16]) {
    out.extend(values.iter().flat_map(|value| value.to_le_bytes()));
}

fn put32(out: &mut Vec<u8>, values: &[u32]) {
    out.extend(values.iter().flat_map(|value| value.to_le_bytes()));
}

fn put64(out: &mut Vec<u8>, values: &[u64]) {
    out.extend(values.iter().flat_map(|value| value.to_le_bytes()));
}
