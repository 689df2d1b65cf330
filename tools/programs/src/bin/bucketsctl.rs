//! Administers a deployment; see `buckets_tools::ctl`.

use buckets_tools::ctl::Cli;
use std::io;
use std::process::ExitCode;

fn main() -> ExitCode {
    Cli::of_process().run(&mut io::stdout().lock()).into()
}
