//! Decides whether a panic aborts only the work for one request (the panic is *contained*) or the whole
//! process.
//!
//! What must hold: a panic in the storage engine is not contained, because the state that it leaves behind
//! may be shared with other requests or written to a disk. The only exceptions are the source paths in
//! `OF_ONE_REQUEST`.
//!
//! A panic of the engine is recognized by its source location. That fails if the engine calls a library that
//! panics, so the engine must wrap code that uses its disks and Raft groups in [`never_contain`]. Code that
//! only reads or encodes the body of one request is not wrapped.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::pin::pin;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

/// Path prefixes of the storage engine's source files. A panic in these files is fatal, except under the
/// paths in `OF_ONE_REQUEST`.
const ENGINE: [&str; 3] = ["engine/", "ring/", "rpc/"];
/// Paths within the storage engine whose code only touches one request or one connection, so that a panic
/// there may be contained.
const OF_ONE_REQUEST: [&str; 2] = ["engine/src/api", "engine/tls/"];
const THIS_FILE: &str = "engine/env/src/panics.rs";

static ENDS_PROCESS: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether the running code is within [`contain`].
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
    /// The panic that is unwinding, if it may be contained.
    static UNWINDING: Cell<Option<Panic>> = const { Cell::new(None) };
}

/// A panic that was contained.
#[derive(Debug)]
pub struct Panic {
    /// The file, line and column of the panic.
    pub location: String,
    /// The panic message, or `None` if it was formatted at run time. A formatted message may quote a request,
    /// and so leak a secret.
    pub message: Option<&'static str>,
}

/// Makes every later panic on any thread abort the process, unless the panic is contained. Call this from the
/// `main` of a program.
pub fn abort_unless_contained() {
    ENDS_PROCESS.store(true, Ordering::Relaxed);
    install_hook();
}

/// Runs `work`. If `work` panics outside the storage engine and outside `never_contain`, drops the future and
/// returns the panic as an error.
pub async fn contain<T>(work: impl Future<Output = T>) -> Result<T, Panic> {
    install_hook();
    let mut work = pin!(work);
    poll_fn(|cx| match panic::catch_unwind(AssertUnwindSafe(|| within(true, || work.as_mut().poll(cx)))) {
        Ok(polled) => polled.map(Ok),
        Err(payload) => Poll::Ready(Err(UNWINDING.take().unwrap_or_else(|| panic::resume_unwind(payload)))),
    })
    .await
}

/// Calls `work` in such a way that no enclosing [`contain`] catches its panics.
pub fn never_contain<T>(work: impl FnOnce() -> T) -> T {
    within(false, work)
}

fn within<T>(is_contained: bool, work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_CONTAINED.set(self.0);
        }
    }
    let _restore = Restore(IS_CONTAINED.replace(is_contained));
    work()
}

fn install_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let contained = contained(info);
            if contained.is_none() {
                print(info);
                if ENDS_PROCESS.load(Ordering::Relaxed) {
                    std::process::abort();
                }
            }
            // `try_with` fails only while the thread is exiting, so the error is ignored.
            let _ = UNWINDING.try_with(|unwinding| unwinding.set(contained));
        }));
    });
}

fn contained(info: &PanicHookInfo<'_>) -> Option<Panic> {
    let location = info.location().filter(|location| IS_CONTAINED.get() && !is_engine(location.file()))?;
    Some(Panic { location: location.to_string(), message: info.payload().downcast_ref().copied() })
}

/// Whether a panic in `file` counts as a panic of the storage engine. `file` is the source path as the
/// compiler reports it.
fn is_engine(file: &str) -> bool {
    let repository = file!().strip_suffix(THIS_FILE).unwrap_or_default();
    let is_in = |paths: &[&str]| {
        file.strip_prefix(repository).is_some_and(|file| paths.iter().any(|path| file.starts_with(path)))
    };
    is_in(&ENGINE) && !is_in(&OF_ONE_REQUEST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::process::Command;

    /// Panics in the source of a library.
    fn fail_in_library() {
        bytes::Bytes::new().slice(1..2).clear();
    }

    /// `None`: it was not contained.
    fn outcome(work: impl FnOnce()) -> Option<Result<(), Panic>> {
        panic::catch_unwind(AssertUnwindSafe(|| contain(async { work() }).now_or_never().unwrap())).ok()
    }

    #[test]
    fn only_panics_outside_the_engine_are_contained() {
        assert!(file!().ends_with(THIS_FILE));
        assert!(outcome(|| ()).unwrap().is_ok());
        let panic = outcome(fail_in_library).unwrap().unwrap_err();
        assert!(panic.location.contains("bytes.rs:") && panic.message.is_none(), "{panic:?}");
        assert!(outcome(|| panic!("in the engine")).is_none());
        assert!(outcome(|| never_contain(fail_in_library)).is_none());
        let after_the_engine = || {
            never_contain(|| ());
            fail_in_library();
        };
        assert!(outcome(after_the_engine).unwrap().is_err());
        assert!(!IS_CONTAINED.get());
    }

    #[test]
    fn the_engine_is_known_by_its_paths() {
        assert!(
            ["engine/src/object/put.rs", "engine/disk/src/lib.rs", "ring/src/key.rs"]
                .into_iter()
                .all(is_engine)
        );
        assert!(
            !["s3-frontend/core/src/lib.rs", "engine/src/api/etag.rs", "/crates/ring/src/lib.rs"]
                .into_iter()
                .any(is_engine)
        );
    }

    #[test]
    fn a_program_survives_only_contained_panics() {
        const IS_CHILD: &str = "BUCKETS_TEST_PANICS";
        if std::env::var_os(IS_CHILD).is_some() {
            abort_unless_contained();
            assert!(outcome(fail_in_library).unwrap().is_err());
            println!("survived");
            let _ = std::thread::spawn(fail_in_library).join();
            return;
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--nocapture", "a_program_survives_only_contained_panics"]).env(IS_CHILD, "1");
        let output = child.current_dir(std::env::temp_dir()).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("survived"));
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&output.status), Some(libc::SIGABRT));
    }
}
