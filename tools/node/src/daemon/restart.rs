//! Re-executes this program in the same process, so that the parent process does not notice the restart.

use super::shown_settings::Entry;
use buckets_s3_core::server::Process;
use signal_hook::iterator::Handle;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// The path of this program's executable. It is determined at startup, because an upgrade may later replace
/// the file at that path.
#[derive(Debug)]
pub(crate) struct Program(io::Result<PathBuf>);

impl Program {
    pub(crate) fn running() -> Program {
        Program(std::env::current_exe())
    }

    /// Replaces the process with a new run of the program, with the same arguments. Returns only on failure.
    pub(crate) fn execute(self) -> io::Error {
        match self.0 {
            Ok(path) => Command::new(path).args(std::env::args_os().skip(1)).exec(),
            Err(error) => error,
        }
    }
}

/// The `Process` implementation of the daemon. It restarts the node by closing `signals`, which ends the main
/// thread's wait without a signal.
#[derive(Debug)]
pub(crate) struct Signalled {
    pub(crate) signals: Handle,
    pub(crate) settings: Vec<Entry>,
    pub(crate) default_key_name: Option<String>,
}

impl Process for Signalled {
    fn restart(&self) {
        self.signals.close();
    }

    fn settings(&self) -> Vec<Entry> {
        self.settings.clone()
    }

    fn default_key_name(&self) -> Option<&str> {
        self.default_key_name.as_deref()
    }
}
