//! Progress reports for long-running commands. On a terminal, a line on standard error shows the work done,
//! the rate and, if known, the remaining time. Without a terminal, only the result and the reasons for long
//! waits are printed.

use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::escape;
use rustix::termios::tcgetwinsize;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// Returns to the beginning of the terminal's line and clears it.
const CLEAR_LINE: &str = "\r\x1b[K";
/// The width that is assumed if the terminal does not report one.
const COLUMNS_DEFAULT: usize = 80;

/// Replaces the progress line on standard error. An empty `text` removes the line. Does nothing if standard
/// error is not a terminal.
pub(super) fn show_progress(text: &str) {
    let mut stderr = io::stderr();
    if stderr.is_terminal() {
        let columns = tcgetwinsize(&stderr).map_or(0, |size| usize::from(size.ws_col));
        let columns = if columns == 0 { COLUMNS_DEFAULT } else { columns };
        // Truncate to the terminal's width, because a line that wraps could not be cleared.
        let line: String = escape::line(text).chars().take(columns - 1).collect();
        // Write errors are ignored: the terminal may have been closed, but the command still has to finish.
        let _ = write!(stderr, "{CLEAR_LINE}{line}");
    }
}

/// How long the reason for a wait must stay the same before it is printed without a terminal.
const REASON_PRINTED_AFTER: Duration = Duration::from_secs(5);

/// Prints why a command waits, if standard error is not a terminal and so has no progress line.
#[derive(Default)]
pub(super) struct Reasons {
    /// The present reason, and since when it applies.
    present: Option<(String, Instant)>,
    printed: String,
}

impl Reasons {
    /// Notes the present reason, or `None` if the work makes progress. A reason that lasts is printed once.
    pub(super) fn note(&mut self, reason: Option<&str>) {
        if reason != self.present.as_ref().map(|(known, _)| known.as_str()) {
            self.present = reason.map(|reason| (reason.to_owned(), Instant::now()));
        }
        if let Some((reason, since)) = &self.present
            && since.elapsed() >= REASON_PRINTED_AFTER
            && *reason != self.printed
            && !io::stderr().is_terminal()
        {
            let _ = writeln!(io::stderr(), "{}", escape::line(reason));
            self.printed.clone_from(reason);
        }
    }
}

/// Formats a rate and the remaining time, such as `64 MiB/s, done in about 1 min 30 s`.
pub(super) fn pace(per_second: impl Display, seconds_left: Option<u64>) -> String {
    format!("{per_second}/s{}", end(seconds_left))
}

/// Formats the remaining time, such as `, done in about 1 min 30 s`. Returns an empty string if the time is
/// unknown or zero.
pub(super) fn end(seconds_left: Option<u64>) -> String {
    match seconds_left {
        None | Some(0) => String::new(),
        Some(seconds) => format!(", done in about {}", duration(seconds)),
    }
}

/// Returns the seconds needed for the remaining work, or `None` if the rate is zero.
pub(super) fn seconds_left(left: u64, per_second: u64) -> Option<u64> {
    (per_second > 0).then(|| left.div_ceil(per_second))
}

/// Installs handlers for `signals`. The first signal that arrives only sets the returned flag. A second
/// signal terminates the process immediately.
pub(super) fn interruption(signals: &[i32]) -> io::Result<Arc<AtomicBool>> {
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in signals {
        signal_hook::flag::register_conditional_shutdown(*signal, 1, is_interrupted.clone())?;
        signal_hook::flag::register(*signal, is_interrupted.clone())?;
    }
    Ok(is_interrupted)
}
