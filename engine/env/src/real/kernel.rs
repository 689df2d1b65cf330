//! Wrappers for system calls that std does not provide.
//!
//! What must hold: this module contains only the calls and their error handling. Every pointer refers to the
//! stack or to a borrowed argument for the whole call.
#![expect(unsafe_code, reason = "system calls without a safe wrapper in std")]

use crate::DiskSpace;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Creates an eventfd: a counter whose changes a reactor can wait for.
pub(super) fn eventfd() -> io::Result<OwnedFd> {
    Ok(rustix::event::eventfd(0, rustix::event::EventfdFlags::CLOEXEC)?)
}

/// Creates a timerfd. A read of the timerfd blocks until the timer expires.
pub(super) fn timer() -> io::Result<OwnedFd> {
    Ok(timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?)
}

/// Arms a [`timer`] to expire once, after `pause`. This replaces any earlier expiry time.
pub(super) fn set_timer(timer: &OwnedFd, pause: Duration) {
    // Zero would stop the timer.
    let pause = pause.max(Duration::from_nanos(1));
    let it_value = Timespec { tv_sec: pause.as_secs().cast_signed(), tv_nsec: pause.subsec_nanos().into() };
    let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
    if let Err(error) = timerfd_settime(timer, TimerfdTimerFlags::empty(), &once) {
        unreachable!("a timerfd accepts every valid time: {error}");
    }
}

/// Free and total space of the file system of `file`.
pub(super) fn space(file: &OwnedFd) -> io::Result<DiskSpace> {
    let mut space = MaybeUninit::<libc::statvfs>::zeroed();
    // SAFETY: the pointer is valid for the duration of the call.
    check(unsafe { libc::fstatvfs(file.as_raw_fd(), space.as_mut_ptr()) })?;
    // SAFETY: the struct consists of integers, which were zeroed and then filled in by `fstatvfs`.
    let space = unsafe { space.assume_init() };
    Ok(DiskSpace {
        free_bytes: space.f_bavail.saturating_mul(space.f_frsize),
        total_bytes: space.f_blocks.saturating_mul(space.f_frsize),
    })
}

/// Blocks all blockable signals on this thread, so that they are delivered to other threads.
pub(super) fn block_signals() {
    let mut all = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: the signal set is valid during both calls, which cannot fail with these arguments.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_BLOCK, all.as_ptr(), std::ptr::null_mut());
    }
}

/// The size of a page of memory.
pub(super) fn page_bytes() -> usize {
    // SAFETY: `sysconf` takes no pointers.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(0)
}

/// Returns the physical memory of the machine, in bytes.
pub(super) fn memory_bytes() -> u64 {
    // SAFETY: `sysconf` takes no pointers.
    let [pages, page_bytes] =
        [libc::_SC_PHYS_PAGES, libc::_SC_PAGESIZE].map(|name| unsafe { libc::sysconf(name) });
    u64::try_from(pages.saturating_mul(page_bytes)).unwrap_or(0)
}

/// Makes a TCP socket drop packets that arrive with a smaller time to live (IPv6: hop limit) than `least`; 0 keeps all.
pub(super) fn set_time_to_live_min(socket: &OwnedFd, is_ipv6: bool, least: u8) -> io::Result<()> {
    let least = libc::c_int::from(least);
    let set = |level, name| {
        let length = size_of::<libc::c_int>() as libc::socklen_t;
        // SAFETY: the option value is valid during the call, which copies it, and `length` is the size of its
        // type.
        check(unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const least).cast(), length) })
    };
    // Set the IPv4 option in every case, because an IPv6 socket also receives IPv4 packets.
    set(libc::IPPROTO_IP, libc::IP_MINTTL)?;
    if is_ipv6 {
        set(libc::IPPROTO_IPV6, libc::IPV6_MINHOPCOUNT)?;
    }
    Ok(())
}

/// Sets `SO_RCVLOWAT`: the TCP socket becomes readable only when at least `bytes` bytes have arrived, the
/// stream has ended, or the receive buffer is full. The default is 1.
pub(super) fn set_receive_low_water(socket: &OwnedFd, bytes: u32) -> io::Result<()> {
    set_socket_option(socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, bytes)
}

/// Sets `TCP_NOTSENT_LOWAT`: the socket accepts no more data while it holds `bytes` bytes that it has not sent
/// yet. Bytes that were sent and wait for their acknowledgement do not count. 0 selects the machine's default.
pub(super) fn set_unsent_bytes_max(socket: &OwnedFd, bytes: u32) -> io::Result<()> {
    set_socket_option(socket, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, bytes)
}

fn set_socket_option(socket: &OwnedFd, level: libc::c_int, name: libc::c_int, number: u32) -> io::Result<()> {
    let length = size_of::<u32>() as libc::socklen_t;
    let value = (&raw const number).cast();
    // SAFETY: the option value is valid during the call, which copies it, and `length` is the size of its
    // type.
    check(unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, value, length) })?;
    Ok(())
}

/// Raises the soft value of a process limit (`libc::RLIMIT_*`) to the hard value, and returns the resulting
/// limit.
pub(super) fn raise_limit(resource: libc::__rlimit_resource_t) -> io::Result<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is valid for the duration of the call.
    check(unsafe { libc::getrlimit(resource, &raw mut limit) })?;
    if limit.rlim_cur < limit.rlim_max {
        limit.rlim_cur = limit.rlim_max;
        // SAFETY: the pointer is valid for the duration of the call.
        check(unsafe { libc::setrlimit(resource, &raw const limit) })?;
    }
    Ok(limit.rlim_cur)
}

fn check(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// The wall clock, in milliseconds since 1970.
pub(super) fn unix_millis() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

/// The CPU time of this thread.
pub(super) fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}
