//! The checksums that clients send and request.

/// Checksum algorithms of `x-amz-checksum-*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ChecksumAlgorithm {
    /// CRC-32 (ISO-HDLC), 4 bytes big-endian.
    Crc32,
    /// CRC-32C, 4 bytes big-endian.
    Crc32c,
    /// CRC-64/NVME, 8 bytes big-endian.
    Crc64Nvme,
    /// SHA-1, 20 bytes.
    Sha1,
    /// SHA-256, 32 bytes.
    Sha256,
    /// SHA-512, 64 bytes.
    Sha512,
    /// MD5, 16 bytes.
    Md5,
    /// XXH64 with seed 0, 8 bytes big-endian.
    Xxhash64,
    /// XXH3 of 64 bits, 8 bytes big-endian.
    Xxhash3,
    /// XXH3 of 128 bits, 16 bytes big-endian.
    Xxhash128,
}

impl ChecksumAlgorithm {
    /// The length of a checksum in bytes.
    pub fn value_bytes(self) -> usize {
        match self {
            ChecksumAlgorithm::Crc32 | ChecksumAlgorithm::Crc32c => 4,
            ChecksumAlgorithm::Crc64Nvme | ChecksumAlgorithm::Xxhash64 | ChecksumAlgorithm::Xxhash3 => 8,
            ChecksumAlgorithm::Md5 | ChecksumAlgorithm::Xxhash128 => 16,
            ChecksumAlgorithm::Sha1 => 20,
            ChecksumAlgorithm::Sha256 => 32,
            ChecksumAlgorithm::Sha512 => 64,
        }
    }

    /// Whether the checksum of a whole body can be computed from the checksums of its parts.
    pub fn is_crc(self) -> bool {
        matches!(self, ChecksumAlgorithm::Crc32 | ChecksumAlgorithm::Crc32c | ChecksumAlgorithm::Crc64Nvme)
    }

    /// Returns the number that identifies the algorithm in records and wire messages.
    pub(crate) fn code(self) -> u8 {
        match self {
            ChecksumAlgorithm::Crc32 => 1,
            ChecksumAlgorithm::Crc32c => 2,
            ChecksumAlgorithm::Crc64Nvme => 3,
            ChecksumAlgorithm::Sha1 => 4,
            ChecksumAlgorithm::Sha256 => 5,
            ChecksumAlgorithm::Sha512 => 6,
            ChecksumAlgorithm::Md5 => 7,
            ChecksumAlgorithm::Xxhash64 => 8,
            ChecksumAlgorithm::Xxhash3 => 9,
            ChecksumAlgorithm::Xxhash128 => 10,
        }
    }

    pub(crate) fn of_code(code: u8) -> Option<ChecksumAlgorithm> {
        Some(match code {
            1 => ChecksumAlgorithm::Crc32,
            2 => ChecksumAlgorithm::Crc32c,
            3 => ChecksumAlgorithm::Crc64Nvme,
            4 => ChecksumAlgorithm::Sha1,
            5 => ChecksumAlgorithm::Sha256,
            6 => ChecksumAlgorithm::Sha512,
            7 => ChecksumAlgorithm::Md5,
            8 => ChecksumAlgorithm::Xxhash64,
            9 => ChecksumAlgorithm::Xxhash3,
            10 => ChecksumAlgorithm::Xxhash128,
            _ => return None,
        })
    }
}

/// How the checksum of a multipart object is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChecksumKind {
    /// The checksum is computed over the bytes of the whole object.
    FullObject,
    /// The checksum is computed over the checksums of the parts, and shown as `value-N`.
    Composite,
}

impl ChecksumKind {
    /// Returns the number that identifies the kind in records and wire messages.
    pub(crate) fn code(self) -> u8 {
        match self {
            ChecksumKind::FullObject => 1,
            ChecksumKind::Composite => 2,
        }
    }

    pub(crate) fn of_code(code: u8) -> Option<ChecksumKind> {
        match code {
            1 => Some(ChecksumKind::FullObject),
            2 => Some(ChecksumKind::Composite),
            _ => None,
        }
    }
}

/// A stored checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum {
    /// The algorithm.
    pub algorithm: ChecksumAlgorithm,
    /// Whether the checksum covers the object's bytes or the checksums of its parts.
    pub kind: ChecksumKind,
    /// The raw value, big-endian where it is a number.
    pub value: Vec<u8>,
}
