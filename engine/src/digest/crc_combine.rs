//! Computes the CRC of a body from the CRCs of its parts.
//!
//! The method is zlib's `crc32_combine_op`: appending `n` bytes multiplies the CRC so far by x^(8n), modulo
//! the CRC's polynomial. `crc_fast::checksum_combine` builds a matrix for every call instead, which would
//! block a core for seconds with 10,000 parts.
//!
//! What must hold: the CRC is reflected, and its initial value equals its final XOR value. S3's CRCs are of
//! this kind.

use crate::api::ChecksumAlgorithm;

/// The polynomial of a reflected CRC. The highest bit of a value is the coefficient of x^0.
#[derive(Clone, Copy)]
pub(super) struct Polynomial {
    reflected: u64,
    bits: u32,
}

impl Polynomial {
    /// Returns the polynomial of `algorithm`, or `None` if the algorithm is not a CRC.
    pub(super) fn from_algorithm(algorithm: ChecksumAlgorithm) -> Option<Polynomial> {
        match algorithm {
            ChecksumAlgorithm::Crc32 => Some(Polynomial { reflected: 0xedb8_8320, bits: 32 }),
            ChecksumAlgorithm::Crc32c => Some(Polynomial { reflected: 0x82f6_3b78, bits: 32 }),
            ChecksumAlgorithm::Crc64Nvme => Some(Polynomial { reflected: 0x9a6c_9329_ac4b_c9b5, bits: 64 }),
            _ => None,
        }
    }

    /// Returns the CRC of the concatenation of `parts`. Each part is a pair of its CRC and its size in bytes.
    pub(super) fn combine(self, parts: &[(u64, u64)]) -> u64 {
        let mut whole = 0;
        // The parts of an upload usually have the same size, so they share one factor.
        for run in parts.chunk_by(|left, right| left.1 == right.1) {
            let factor = self.factor_for(run[0].1);
            for &(crc, _) in run {
                whole = self.multiply(whole, factor) ^ crc;
            }
        }
        whole
    }

    /// Returns x^(8 * `bytes`) modulo the polynomial.
    fn factor_for(self, mut bytes: u64) -> u64 {
        let mut factor = 1_u64 << (self.bits - 1);
        let mut square = factor >> 8;
        while bytes > 0 {
            if bytes & 1 == 1 {
                factor = self.multiply(factor, square);
            }
            square = self.multiply(square, square);
            bytes >>= 1;
        }
        factor
    }

    /// Returns the product of two values modulo the polynomial.
    fn multiply(self, left: u64, mut right: u64) -> u64 {
        let mut product = 0;
        for bit in (0..self.bits).rev() {
            product ^= right * ((left >> bit) & 1);
            right = (right >> 1) ^ (self.reflected * (right & 1));
        }
        product
    }
}

#[cfg(test)]
mod tests {
    use super::Polynomial;
    use crate::api::ChecksumAlgorithm;
    use crc_fast::CrcAlgorithm;

    #[test]
    fn the_result_equals_that_of_the_library_for_even_uneven_and_huge_parts() {
        let sizes: [u64; 9] = [5 << 20, 5 << 20, 5 << 20, 1, 1, 5 << 30, (8 << 20) + 13, 5 << 20, 255];
        for (algorithm, of_library) in [
            (ChecksumAlgorithm::Crc32, CrcAlgorithm::Crc32IsoHdlc),
            (ChecksumAlgorithm::Crc32c, CrcAlgorithm::Crc32Iscsi),
            (ChecksumAlgorithm::Crc64Nvme, CrcAlgorithm::Crc64Nvme),
        ] {
            let polynomial = Polynomial::from_algorithm(algorithm).unwrap();
            let mut parts = Vec::new();
            let mut expected = 0;
            for (number, size) in (0_u8..).zip(sizes) {
                let crc = crc_fast::checksum(of_library, &[number]);
                parts.push((crc, size));
                expected = crc_fast::checksum_combine(of_library, expected, crc, size);
                assert_eq!(polynomial.combine(&parts), expected, "{algorithm:?} {number}");
            }
        }
    }
}
