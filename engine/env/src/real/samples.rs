//! Samples the registers and stacks of this process's threads, for a CPU profile.
//!
//! What must hold:
//! - Sampling costs nothing while it is off: there is no timer, no extra thread, and no check in other
//!   threads.
//! - The signal handler may interrupt any code, including the allocator or the holder of a lock. The handler
//!   therefore only makes system calls: it sends its thread's registers and stack to a socket. The receiving
//!   thread unwinds the stack.
//! - A timer counts the CPU time of its thread, so its signals arrive while the thread is computing. They
//!   seldom interrupt a system call. If a call does return EINTR, its caller retries it, as for any other
//!   signal.
#![expect(unsafe_code, reason = "timers, signal handlers and their context have no safe wrapper")]

use std::ffi::{c_int, c_void};
use std::io;
use std::mem;
use std::os::fd::IntoRawFd;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::sync::{Mutex, TryLockError};
use std::time::{Duration, Instant};

/// Maximum number of stack bytes in one sample. If a stack is deeper, its outermost callers are missing from
/// the sample.
const STACK_BYTES_MAX: usize = 64 << 10;
const PAGE_BYTES: usize = 4096;
/// Requested size of the sample socket's send buffer. The kernel caps the size at `net.core.wmem_max`, which
/// is usually smaller.
const QUEUE_BYTES: usize = 4 << 20;
const HEAD_WORDS: usize = 5;
const WORD_BYTES: usize = size_of::<u64>();

/// The socket to which the signal handler sends samples. It is never closed, because a signal may arrive
/// late, and the descriptor number must not belong to another file by then.
static SENDER: AtomicI32 = AtomicI32::new(-1);
/// The socket that receives the samples, or `None` until sampling first starts. The sampling thread holds the
/// lock while it collects samples.
static RECEIVER: Mutex<Option<UnixDatagram>> = Mutex::new(None);
/// Number of samples that could not be sent, usually because the socket's buffer was full.
static LOST: AtomicU64 = AtomicU64::new(0);

/// The state of a thread at the moment when its sampling timer expired.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    /// The id of the thread.
    pub thread: i32,
    /// The thread's registers.
    pub registers: Registers,
    /// A copy of the thread's stack, starting at the stack pointer.
    pub stack: &'a [u8],
}

/// The registers that are needed to unwind a stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registers {
    /// The instruction pointer.
    pub instruction: u64,
    /// The stack pointer.
    pub stack: u64,
    /// The frame pointer.
    pub frame: u64,
    /// The link register, which holds the return address. It is 0 on CPUs that keep the return address on the
    /// stack.
    pub link: u64,
}

/// Samples every thread of this process except the caller for `duration`, and passes the samples to `take`. A
/// thread is sampled each time it has used `interval` of CPU time. Returns the number of lost samples. Fails
/// with `WouldBlock` if another thread is already sampling.
pub fn sample_threads(
    duration: Duration,
    interval: Duration,
    mut take: impl FnMut(Sample<'_>),
) -> io::Result<u64> {
    let mut receiver = match RECEIVER.try_lock() {
        Ok(receiver) => receiver,
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
    };
    let receiver = match &mut *receiver {
        Some(receiver) => receiver,
        none => none.insert(install_handler()?),
    };
    let mut message = vec![0; HEAD_WORDS * WORD_BYTES + STACK_BYTES_MAX];
    // Discard samples that arrived after the previous sampling run had finished.
    receiver.set_nonblocking(true)?;
    while receiver.recv(&mut message).is_ok() {}
    receiver.set_nonblocking(false)?;

    let lost_before = LOST.load(Ordering::Relaxed);
    let _timers = start_timers(interval)?;
    let end = Instant::now() + duration;
    loop {
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(LOST.load(Ordering::Relaxed) - lost_before);
        }
        receiver.set_read_timeout(Some(left))?;
        match receiver.recv(&mut message) {
            Ok(bytes) => Sample::read(&message[..bytes]).into_iter().for_each(&mut take),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
}

impl Sample<'_> {
    fn read(message: &[u8]) -> Option<Sample<'_>> {
        let (head, stack) = message.split_at_checked(HEAD_WORDS * WORD_BYTES)?;
        let word = |at: usize| {
            let mut word = [0; WORD_BYTES];
            word.copy_from_slice(&head[at * WORD_BYTES..][..WORD_BYTES]);
            u64::from_ne_bytes(word)
        };
        let registers = Registers { instruction: word(1), stack: word(2), frame: word(3), link: word(4) };
        Some(Sample { thread: word(0) as i32, registers, stack })
    }
}

/// Installs the SIGPROF handler, and returns the socket that receives the samples. The handler is never
/// removed, because without it a late signal would terminate the process.
fn install_handler() -> io::Result<UnixDatagram> {
    let (sender, receiver) = UnixDatagram::pair()?;
    rustix::net::sockopt::set_socket_send_buffer_size(&sender, QUEUE_BYTES)?;
    SENDER.store(sender.into_raw_fd(), Ordering::Relaxed);
    // SAFETY: all zeros is a valid `sigaction`, with no flags and no blocked signals.
    let mut action: libc::sigaction = unsafe { mem::zeroed() };
    action.sa_sigaction = on_timer as *const () as usize;
    action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
    // SAFETY: the handler has the signature that SA_SIGINFO demands, and only does what a signal handler may do.
    match unsafe { libc::sigaction(libc::SIGPROF, &raw const action, std::ptr::null_mut()) } {
        0 => Ok(receiver),
        _ => Err(io::Error::last_os_error()),
    }
}

extern "C" fn on_timer(_signal: c_int, _info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel passes a valid context of the interrupted code in `context`. `errno` is
    // thread-local.
    unsafe {
        let errno = libc::__errno_location();
        let of_interrupted = *errno;
        send_sample(registers(&(*context.cast::<libc::ucontext_t>()).uc_mcontext));
        *errno = of_interrupted;
    }
}

/// Called by the signal handler: must not allocate, lock or panic.
fn send_sample(registers: Registers) {
    let Registers { instruction, stack, frame, link } = registers;
    let thread = rustix::thread::gettid().as_raw_nonzero().get();
    let mut head: [u64; HEAD_WORDS] = [thread as u64, instruction, stack, frame, link];
    let mut parts = [
        libc::iovec { iov_base: head.as_mut_ptr().cast(), iov_len: size_of_val(&head) },
        libc::iovec { iov_base: stack as *mut c_void, iov_len: readable_bytes(stack as usize) },
    ];
    // SAFETY: all zeros is a valid `msghdr`, with no address and no control data.
    let mut message: libc::msghdr = unsafe { mem::zeroed() };
    message.msg_iov = parts.as_mut_ptr();
    message.msg_iovlen = parts.len() as _;
    // SAFETY: the kernel only copies from the two buffers in `parts`, which are valid during the call. If
    // some of the stack cannot be read, the call fails.
    let sent = unsafe {
        libc::sendmsg(
            SENDER.load(Ordering::Relaxed),
            &raw const message,
            libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL,
        )
    };
    if sent < 0 {
        LOST.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns how many bytes are readable from the stack pointer `start` upwards, at most [`STACK_BYTES_MAX`].
/// The range ends at a page boundary, so it may include memory beyond the stack.
fn readable_bytes(start: usize) -> usize {
    let mut end = (start | (PAGE_BYTES - 1)).wrapping_add(1);
    while end.wrapping_sub(start) <= STACK_BYTES_MAX - PAGE_BYTES && is_readable(end) {
        end = end.wrapping_add(PAGE_BYTES);
    }
    end.wrapping_sub(start)
}

fn is_readable(address: usize) -> bool {
    const NO_OPERATION: c_int = -1;
    // SAFETY: the kernel reads a signal set from `address` (EFAULT if it cannot), and then rejects the
    // invalid operation. The call changes nothing.
    let result = unsafe {
        libc::syscall(
            libc::SYS_rt_sigprocmask,
            NO_OPERATION,
            address,
            std::ptr::null_mut::<c_void>(),
            WORD_BYTES,
        )
    };
    // SAFETY: `errno` belongs to this thread.
    result == 0 || unsafe { *libc::__errno_location() } != libc::EFAULT
}

#[cfg(target_arch = "x86_64")]
fn registers(context: &libc::mcontext_t) -> Registers {
    let [instruction, stack, frame] =
        [libc::REG_RIP, libc::REG_RSP, libc::REG_RBP].map(|register| context.gregs[register as usize] as u64);
    Registers { instruction, stack, frame, link: 0 }
}

#[cfg(target_arch = "aarch64")]
fn registers(context: &libc::mcontext_t) -> Registers {
    let frame = context.regs[29];
    let link = context.regs[30];
    Registers { instruction: context.pc, stack: context.sp, frame, link }
}

/// A timer that sends SIGPROF to a thread each time the thread has used a fixed amount of CPU time. Dropping
/// the timer stops it.
struct Timer(libc::timer_t);

/// Starts a sampling timer for every thread except the caller. Threads that start later get no timer.
fn start_timers(interval: Duration) -> io::Result<Vec<Timer>> {
    let own = rustix::thread::gettid().as_raw_nonzero().get();
    let mut timers = Vec::new();
    for thread in std::fs::read_dir("/proc/self/task")? {
        let path = thread?.path();
        let Some(thread) = thread_id(&path).filter(|thread| *thread != own) else { continue };
        match Timer::start(thread, interval) {
            Ok(timer) => timers.push(timer),
            Err(error) if path.exists() => return Err(error),
            // The thread has exited in the meantime, so the error is ignored.
            Err(_) => {}
        }
    }
    Ok(timers)
}

fn thread_id(path: &Path) -> Option<i32> {
    path.file_name()?.to_str()?.parse().ok()
}

impl Timer {
    fn start(thread: i32, interval: Duration) -> io::Result<Timer> {
        /// The kernel's CPUCLOCK_PERTHREAD_MASK | CPUCLOCK_SCHED. The id of a thread's CPU clock is
        /// `!thread << 3` combined with these bits.
        const CPU_TIME_OF_THREAD: libc::clockid_t = 0b110;
        // SAFETY: all zeros is a valid `sigevent`.
        let mut event: libc::sigevent = unsafe { mem::zeroed() };
        event.sigev_notify = libc::SIGEV_THREAD_ID;
        event.sigev_signo = libc::SIGPROF;
        event.sigev_notify_thread_id = thread;
        let mut timer: libc::timer_t = std::ptr::null_mut();
        let clock = !thread << 3 | CPU_TIME_OF_THREAD;
        // SAFETY: both pointers are valid for the duration of the call.
        if unsafe { libc::timer_create(clock, &raw mut event, &raw mut timer) } != 0 {
            return Err(io::Error::last_os_error());
        }
        let timer = Timer(timer);
        let interval =
            libc::timespec { tv_sec: interval.as_secs() as _, tv_nsec: interval.subsec_nanos() as _ };
        let times = libc::itimerspec { it_interval: interval, it_value: interval };
        // SAFETY: the timer exists, and the pointer is valid for the duration of the call.
        match unsafe { libc::timer_settime(timer.0, 0, &raw const times, std::ptr::null_mut()) } {
            0 => Ok(timer),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // SAFETY: the timer still exists, because only this drop deletes it.
        unsafe { libc::timer_delete(self.0) };
    }
}
