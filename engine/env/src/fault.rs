//! Injected disk faults: in the simulator, and on the disks of a real node in a test ([`crate::real::set_disk_faults`]).

/// A fault of a disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A read fails with EIO.
    Read,
    /// A write fails with EIO. Some of the data may have reached the disk.
    Write,
    /// A flush, or a write with `WriteMode::Flushed`, fails with EIO. The data may be lost, and a later flush
    /// does not report the loss again. Alternatively, the data stays in the disk's cache and remains readable
    /// until the power fails.
    Flush,
    /// One bit flips in the range that is read. The simulator flips the stored bit permanently. On a real
    /// node, only the returned data is affected.
    BitRot,
    /// A write is acknowledged but does not happen.
    LostWrite,
    /// A write is acknowledged but happens elsewhere in the file.
    MisdirectedWrite,
}

/// Random faults and slowness of one disk. Probabilities are in millionths for each operation that the fault can affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DiskFaults {
    /// Probability of [`Fault::Read`].
    pub read_error_per_million: u32,
    /// Probability of [`Fault::Write`].
    pub write_error_per_million: u32,
    /// Probability of [`Fault::Flush`].
    pub flush_error_per_million: u32,
    /// Probability of [`Fault::BitRot`].
    pub bit_rot_per_million: u32,
    /// Probability of [`Fault::LostWrite`].
    pub lost_write_per_million: u32,
    /// Probability of [`Fault::MisdirectedWrite`].
    pub misdirected_write_per_million: u32,
    /// How many times longer than usual each operation takes. 1 is normal.
    pub slow_factor: u32,
    /// How many milliseconds longer than usual each operation takes.
    pub delay_ms: u32,
    /// How many milliseconds longer than usual each flush and each flushed write takes.
    pub flush_delay_ms: u32,
    /// Whether no space is left: no file can grow.
    pub full: bool,
}

impl Default for DiskFaults {
    fn default() -> Self {
        DiskFaults {
            read_error_per_million: 0,
            write_error_per_million: 0,
            flush_error_per_million: 0,
            bit_rot_per_million: 0,
            lost_write_per_million: 0,
            misdirected_write_per_million: 0,
            slow_factor: 1,
            delay_ms: 0,
            flush_delay_ms: 0,
            full: false,
        }
    }
}

impl DiskFaults {
    pub(crate) fn per_million(&self, fault: Fault) -> u32 {
        match fault {
            Fault::Read => self.read_error_per_million,
            Fault::Write => self.write_error_per_million,
            Fault::Flush => self.flush_error_per_million,
            Fault::BitRot => self.bit_rot_per_million,
            Fault::LostWrite => self.lost_write_per_million,
            Fault::MisdirectedWrite => self.misdirected_write_per_million,
        }
    }
}
