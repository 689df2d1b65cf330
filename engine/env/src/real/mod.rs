//! The real environment: each core has an `executor` for its tasks, and a `reactor` for disks, sockets and
//! sleeping.
//!
//! | `backend` | tasks | disks | sockets and sleeping |
//! |---|---|---|---|
//! | io_uring | glommio | `ring` | `ring` |
//! | epoll | a queue | `disk_threads` | `epoll` |
//!
//! Each problem of glommio 0.9 is solved in one place:
//!
//! | problem | solved in |
//! |---|---|
//! | every turn of its reactor sets two timers with three system calls; a sleep and a wake-up take eight | `core::drive`: tasks run without turns |
//! | it checks no socket or timer while tasks are runnable | `core::drive` |
//! | it sleeps while tasks are runnable | `executor`: a long preempt timer; `watchdog` wakes it from outside |
//! | it reads the online CPUs, not the affinity, and panics on unusual topologies | `core`: pins the thread itself |
//! | `spawn_local` runs the task at once, inside its caller | `executor` |
//! | it wakes another core only if that one sleeps | `waker`: our own eventfd, and a check in many calls of `Env` |
//! | it panics or exits where io_uring is blocked; it needs 512 KiB of memlock | `backend`, before any executor |
//! | a dropped `accept` leaks its socket; a listener shared by executors blocks | not used: `tcp` |
//! | its disk files (see below) | not used |
//!
//! Disk I/O uses our own ring (`ring`, with the crate `io-uring`), because glommio's files have these
//! problems:
//! - They tie a buffer to its core (`DmaBuffer` is `!Send`), so a stripe filled on one core would have to be
//!   copied before another core could write it.
//! - They do not support RWF_DSYNC, so every small durable write would take two round trips: a write and a
//!   flush.
//! - They decide whether polling works from the first file opened on a device. If that file is empty, the
//!   decision is wrong, and all reads of the device fail with EOPNOTSUPP.
//! - They look up the device in sysfs when a file is opened, synchronously and always as minor 0, and panic
//!   if the device is a partition.
//! - They sometimes report short writes as success, use paths for stat, and rename and remove files in a pool
//!   with a single thread.

mod backend;
mod core;
mod cpus;
mod direct_io;
mod disk_call;
mod disk_health;
mod disk_threads;
mod env;
mod epoll;
mod executor;
mod faults;
mod file;
mod file_fallbacks;
mod file_lock;
mod kernel;
mod location;
mod long_slices;
mod mandatory_locks;
mod memory;
mod preflight;
mod reactor;
mod recent_io;
mod ring;
mod samples;
mod start_error;
mod tcp;
mod timers;
mod turns;
mod waker;
mod watchdog;
mod worker;

pub use self::core::{CoreHandle, CoreOptions, run_core};
pub use backend::{IoSetting, choose_io, io_report};
pub use cpus::{pool_threads, set_core_count, usable_cpus};
pub use env::{RealEnv, boot_id};
pub use faults::set_disk_faults;
pub(crate) use file::SharedRealFile;
pub use file::{RealFile, file_flushes};
pub use file_lock::try_lock;
pub(crate) use location::PinnedDirectories;
pub use memory::memory_limit;
pub use preflight::{Warning, preflight, preflight_disk};
pub use samples::{Registers, Sample, sample_threads};
pub use start_error::StartError;
pub use tcp::{RealListener, RealReadHalf, RealStream, RealWriteHalf, limit_socket_buffers};
pub use waker::CoreWaker;
pub use watchdog::on_stall;
