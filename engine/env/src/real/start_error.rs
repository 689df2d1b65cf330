//! Why a node cannot start.
//!
//! What must hold: every error is one sentence that says what is wrong and what to do.

use std::io;
use std::path::PathBuf;

/// The minimum amount of locked memory that glommio needs, in bytes.
pub(super) const MEMLOCK_BYTES_MIN: u64 = 512 << 10;

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A seccomp filter (in a container) or a security policy blocks io_uring, or the kernel was built
    /// without it.
    #[error(
        "io_uring is forbidden here ({error}): in a container allow the io_uring_setup, io_uring_enter and io_uring_register \
         system calls in its seccomp profile, on a host look for a security policy that denies them"
    )]
    IoUringForbidden {
        /// The kernel's error.
        error: io::Error,
    },
    /// The sysctl `kernel.io_uring_disabled` is set. The message suggests a file because a file survives
    /// reboots, and the `zz-` prefix makes that file override the other sysctl files.
    #[error(
        "io_uring is switched off on this machine: put `kernel.io_uring_disabled = 0` into /etc/sysctl.d/zz-buckets.conf and run \
         `sysctl --system`"
    )]
    IoUringDisabled,
    /// The kernel lacks a needed operation.
    #[error("this kernel is too old ({missing} is missing from its io_uring): Linux 5.15 or newer is needed")]
    KernelTooOld {
        /// The missing operation.
        missing: &'static str,
    },
    /// io_uring failed for another reason.
    #[error("io_uring cannot be set up ({error}): see the kernel's log for the reason")]
    IoUring {
        /// The kernel's error.
        error: io::Error,
    },
    /// RLIMIT_MEMLOCK is too low, even after it was raised as far as allowed.
    #[error(
        "only {bytes} bytes of memory may be locked, but {MEMLOCK_BYTES_MIN} are needed: set LimitMEMLOCK=infinity in the \
         systemd unit, or run `ulimit -l unlimited` before the start"
    )]
    MemoryLock {
        /// The limit on locked memory, in bytes.
        bytes: u64,
    },
    /// The environment variable `BUCKETS_IO` does not name a valid I/O back end.
    #[error("BUCKETS_IO: {0}")]
    IoVariable(String),
    /// A process limit could not be read or raised.
    #[error("the process limit {limit} cannot be raised ({error}): set it in the systemd unit")]
    Limit {
        /// The name of the limit in a systemd unit, such as `LimitNOFILE`.
        limit: &'static str,
        /// The kernel's error.
        error: io::Error,
    },
    /// The directory of a disk cannot be written to.
    #[error("the disk {} cannot be used ({error}): check that it is mounted there and writable by this user", path.display())]
    Disk {
        /// The directory of the disk.
        path: PathBuf,
        /// The kernel's error.
        error: io::Error,
    },
}
