//! Asynchronous versions of the system calls that may block a core, on either back end (io_uring or epoll).
//!
//! What must hold:
//! - [`Reactor::wait`] is the only function here that blocks the core until an operation completes.
//! - An operation owns its memory and descriptors. If its future is dropped, the operation may still take
//!   place.

use super::backend::IoBackend;
use super::disk_call::{FileStatus, QueueId, ReadBuffer, failed_flush};
use super::disk_threads::DiskThreads;
use super::epoll::Epoll;
use super::location::Location;
use super::ring::Ring;
use crate::{AlignedBytes, WriteMode};
use rustix::fs::{self, AtFlags, FallocateFlags, Mode, OFlags};
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(super) enum Reactor {
    /// The threads only make the calls that io_uring does not support ([`Reactor::on_thread`]).
    Ring(Rc<Ring>, DiskThreads),
    Epoll(Epoll, DiskThreads),
}

impl Reactor {
    /// Creates the reactor of this thread. Writing to the eventfd `wake_up` interrupts the reactor's waits.
    pub(super) fn new(backend: IoBackend, wake_up: OwnedFd) -> io::Result<Reactor> {
        Ok(match backend {
            IoBackend::IoUring => Reactor::Ring(Ring::new(wake_up.try_clone()?)?, DiskThreads::new(wake_up)),
            IoBackend::Epoll => Reactor::Epoll(Epoll::new(&wake_up)?, DiskThreads::new(wake_up)),
        })
    }

    /// Starts the queued operations, and wakes the tasks whose operations have completed.
    pub(super) fn submit_and_reap(&self) {
        match self {
            Reactor::Ring(ring, disks) => {
                ring.submit_and_reap();
                if disks.is_busy() {
                    disks.submit();
                    disks.reap();
                }
            }
            Reactor::Epoll(epoll, disks) => {
                disks.submit();
                disks.reap();
                epoll.reap();
            }
        }
    }

    /// Like [`Reactor::submit_and_reap`], but blocks for up to `limit` until an operation completes or the
    /// core is woken.
    pub(super) fn wait(&self, limit: Duration) {
        match self {
            Reactor::Ring(ring, disks) if !disks.is_busy() => ring.wait(limit),
            Reactor::Ring(ring, disks) => {
                disks.submit();
                ring.wait(if disks.begin_sleep() { limit } else { Duration::ZERO });
                disks.reap();
            }
            Reactor::Epoll(epoll, disks) => {
                disks.submit();
                if disks.begin_sleep() {
                    epoll.sleep(limit);
                }
                disks.reap();
                epoll.reap();
            }
        }
    }

    /// Whether any disk operation is still outstanding.
    pub(super) fn is_busy(&self) -> bool {
        match self {
            Reactor::Ring(ring, _) => ring.is_busy(),
            Reactor::Epoll(_, disks) => disks.is_busy(),
        }
    }

    /// Makes a blocking call on one of this core's threads for operations on paths.
    pub(super) async fn on_thread<T: Send + 'static>(&self, call: impl Fn() -> T + Send + 'static) -> T {
        let (Reactor::Ring(_, disks) | Reactor::Epoll(_, disks)) = self;
        disks.run(QueueId::NAMES, call).await
    }

    /// Waits until a socket is ready for `events` (`libc::POLLIN`, `libc::POLLOUT`), has failed or is closed. Returns the events that occurred.
    pub(super) async fn ready(&self, socket: &Rc<OwnedFd>, events: i16) -> io::Result<i16> {
        match self {
            Reactor::Ring(ring, _) => ring.ready(socket, events).await,
            Reactor::Epoll(epoll, _) => epoll.ready(socket, events).await,
        }
    }

    /// Returns the operation queue of a device. `device` is a [`FileStatus::device`] value.
    pub(super) fn queue_of(&self, device: u64) -> QueueId {
        match self {
            Reactor::Ring(ring, _) => ring.queue_of(device),
            Reactor::Epoll(_, disks) => disks.queue_of(device),
        }
    }

    /// Returns the operation queue of a device, for a file that another core has opened. Unlike `queue_of`,
    /// this keeps no idle thread alive on the epoll back end.
    pub(super) fn queue_of_shared(&self, device: u64) -> QueueId {
        match self {
            Reactor::Ring(ring, _) => ring.queue_of(device),
            Reactor::Epoll(_, disks) => disks.queue_of_shared(device),
        }
    }

    /// Reads into `buffer[start..end]` from `offset`, and returns the number of bytes read.
    pub(super) async fn read(
        &self,
        queue: QueueId,
        file: &Arc<OwnedFd>,
        buffer: &Arc<ReadBuffer>,
        (start, end): (usize, usize),
        offset: u64,
    ) -> io::Result<usize> {
        match self {
            Reactor::Ring(ring, _) => ring.read(queue, file, buffer, (start, end), offset).await,
            Reactor::Epoll(_, disks) => {
                let buffer = buffer.clone();
                disks.on_file(queue, file, move |file| buffer.read(file, start..end, offset)).await
            }
        }
    }

    /// Writes `data` at `offset`, and returns the number of bytes written. With `WriteMode::Flushed`, a short
    /// write may not be durable yet. The follow-up write of the remaining bytes makes the whole file durable.
    pub(super) async fn write(
        &self,
        queue: QueueId,
        file: &Arc<OwnedFd>,
        data: AlignedBytes,
        offset: u64,
        mode: WriteMode,
    ) -> io::Result<usize> {
        match self {
            Reactor::Ring(ring, _) => ring.write(queue, file, data, offset, mode).await,
            Reactor::Epoll(_, disks) => {
                let write = move |file: &OwnedFd| {
                    let written = rustix::io::pwrite(file, &data, offset)?;
                    // Use a separate fdatasync instead of RWF_DSYNC, which sandboxes and emulators may not
                    // support.
                    if mode == WriteMode::Flushed && written == data.len() {
                        fs::fdatasync(file).map_err(|error| failed_flush(error.into()))?;
                    }
                    Ok(written)
                };
                disks.on_file(queue, file, write).await
            }
        }
    }

    /// Flushes the file's data with fdatasync.
    pub(super) async fn sync_data(&self, queue: QueueId, file: &Arc<OwnedFd>) -> io::Result<()> {
        match self {
            Reactor::Ring(ring, _) => ring.sync_data(queue, file).await,
            Reactor::Epoll(_, disks) => disks.on_file(queue, file, |file| Ok(fs::fdatasync(file)?)).await,
        }
    }

    /// Flushes with fsync. Directories need this, because their entries are not "data" in the sense of
    /// fdatasync.
    pub(super) async fn sync_all(&self, queue: QueueId, file: &Arc<OwnedFd>) -> io::Result<()> {
        match self {
            Reactor::Ring(ring, _) => ring.sync_all(queue, file).await,
            Reactor::Epoll(_, disks) => disks.on_file(queue, file, |file| Ok(fs::fsync(file)?)).await,
        }
    }

    /// Calls fallocate with `mode` (`libc::FALLOC_FL_*`).
    pub(super) async fn fallocate(
        &self,
        queue: QueueId,
        file: &Arc<OwnedFd>,
        offset: u64,
        len: u64,
        mode: i32,
    ) -> io::Result<()> {
        match self {
            Reactor::Ring(ring, _) => ring.fallocate(queue, file, offset, len, mode).await,
            Reactor::Epoll(_, disks) => {
                let mode = FallocateFlags::from_bits_retain(mode.cast_unsigned());
                disks.on_file(queue, file, move |file| Ok(fs::fallocate(file, mode, offset, len)?)).await
            }
        }
    }

    /// Size and device of an open file, from its descriptor.
    pub(super) async fn status(&self, queue: QueueId, file: &Arc<OwnedFd>) -> io::Result<FileStatus> {
        match self {
            Reactor::Ring(ring, _) => ring.status(queue, file).await,
            Reactor::Epoll(_, disks) => {
                let status = disks.on_file(queue, file, |file| Ok(fs::fstat(file)?)).await?;
                let size = status.st_size.cast_unsigned();
                let device = status.st_dev;
                Ok(FileStatus::new(size, fs::major(device), fs::minor(device)))
            }
        }
    }

    /// Opens a file with `flags` (`libc::O_*`) and mode 0600.
    pub(super) async fn open(&self, location: Location, flags: i32) -> io::Result<OwnedFd> {
        match self {
            Reactor::Ring(ring, _) => ring.open(location, flags).await,
            Reactor::Epoll(_, disks) => {
                let flags = OFlags::from_bits_retain(flags.cast_unsigned());
                disks.on_names(move || location.open(flags)).await
            }
        }
    }

    /// Closes a descriptor on another thread, without waiting for the result. The last close of a removed
    /// file frees the file's space, which may take milliseconds.
    pub(super) fn close(&self, file: OwnedFd) {
        match self {
            Reactor::Ring(ring, _) => ring.close(file),
            Reactor::Epoll(_, disks) => disks.close(file),
        }
    }

    /// Closes a descriptor that was opened but never used, if possible without waking another thread.
    pub(super) fn close_unused(&self, file: OwnedFd) {
        match self {
            Reactor::Ring(ring, _) => ring.close_unused(file),
            Reactor::Epoll(_, disks) => disks.close(file),
        }
    }

    pub(super) async fn rename(&self, from: Location, to: Location) -> io::Result<()> {
        match self {
            Reactor::Ring(ring, _) => ring.rename(from, to).await,
            Reactor::Epoll(_, disks) => {
                disks.on_names(move || fs::renameat(from.base(), &from.path, to.base(), &to.path)).await
            }
        }
    }

    /// Removes a file.
    pub(super) async fn unlink(&self, location: Location) -> io::Result<()> {
        match self {
            Reactor::Ring(ring, _) => ring.unlink(location).await,
            Reactor::Epoll(_, disks) => {
                disks.on_names(move || fs::unlinkat(location.base(), &location.path, AtFlags::empty())).await
            }
        }
    }

    /// Creates a directory with mode 0700.
    pub(super) async fn make_dir(&self, location: Location) -> io::Result<()> {
        match self {
            Reactor::Ring(ring, _) => ring.make_dir(location).await,
            Reactor::Epoll(_, disks) => {
                disks.on_names(move || fs::mkdirat(location.base(), &location.path, Mode::RWXU)).await
            }
        }
    }
}
