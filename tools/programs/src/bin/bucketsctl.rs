//! Administers a deployment; see `buckets_tools_ctl::ctl`.

use buckets_tools_ctl::ctl::Cli;
use std::io;
use std::process::ExitCode;

fn main() -> ExitCode {
    buckets_env::panics::abort_unless_contained();
    buckets_env::release::set_commit(env!("SOURCE_COMMIT"));
    Cli::of_process().run(&mut io::stdout().lock()).into()
}
