//! The daemon of a node; see `buckets_tools_node::daemon`.
//!
//! When this executable is invoked as `bucketsctl`, `bucketsbench` or `mc`, it acts as that program. The
//! programs share most of their code, so a release builds and ships a single file.

use buckets_tools_ctl::ctl;
use buckets_tools_node::config::NodeArgs;
use buckets_tools_node::daemon;
use buckets_tools_node::minio_cli::server_arguments;
use buckets_tools_node::text::escape::tell;
use clap::Parser;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use std::path::PathBuf;
use std::process::ExitCode;

// Use mimalloc, because a 4 KiB PUT would spend 8 % of its time in the C library's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EXAMPLES: &str = "Examples:
  bucketsd server ./data                    as MinIO; see `bucketsd server --help`
  bucketsd --dev ./data                     to try it out, on four directories
  bucketsd --disks '/mnt/disk{1...4}'       a single node
  bucketsd --cluster cluster.toml           a node of a cluster
  bucketsd --config /etc/buckets/node.toml  a node with its settings in a file";

/// Buckets: an S3-compatible object store, from one folder to a cluster of many disks.
///
/// `bucketsd server` serves S3 from the folders that you name, as MinIO does. Without that command, the node
/// uses formatted disks (see `bucketsctl format`), or four directories that it creates itself (--dev).
/// Root credentials come from BUCKETS_ROOT_ACCESS_KEY and BUCKETS_ROOT_SECRET_KEY or the configuration; if there are none, they
/// are generated and stored with mode 0600; a terminal shows them once. After SIGTERM or SIGINT the node finishes requests in progress, flushes
/// its disks and exits with 0.
#[derive(Parser)]
#[command(name = "bucketsd", version = buckets_env::release::version(), max_term_width = 100, after_help = EXAMPLES)]
struct Cli {
    #[command(flatten)]
    node: NodeArgs,
    /// Do not start a node, but make the running node with this process ID reload its keys and certificates.
    /// The exit code is 0 only if everything in the node's files has taken effect
    #[arg(long, value_name = "PID", exclusive = true)]
    reload: Option<i32>,
}

fn main() -> ExitCode {
    buckets_env::panics::abort_unless_contained();
    buckets_env::release::set_commit(env!("SOURCE_COMMIT"));
    let called = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    // The name of the executable selects the program. Prefixes are matched because a copy may have a version
    // appended to its name.
    match called.file_name().unwrap_or_default().to_string_lossy() {
        name if name.starts_with("bucketsctl") => {
            ctl::Cli::of_process().run(&mut std::io::stdout().lock()).into()
        }
        name if name.starts_with("bucketsbench") => bucketsbench::main(),
        name if name == "mc" => ctl::mc::main(),
        _ => run_node(),
    }
}

fn run_node() -> ExitCode {
    // The memory contains keys and user data, which must not end up in core dumps.
    if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tell(format_args!("bucketsd: core dumps cannot be disabled: {error}"));
    }
    // Disable transparent huge pages, which the allocator requests. Its memory is accessed sparsely, and a
    // core waits while the kernel clears 2 MiB on each first access. If this call fails, the only cost is
    // that waiting time. Large buffers still get huge pages (engine/env/src/huge_pages.rs).
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let ended = match server_arguments(std::env::args_os().skip(1)) {
        Some(arguments) => daemon::run_server(arguments, ctl::set_up::plan),
        None => match Cli::parse() {
            Cli { reload: Some(pid), .. } => daemon::request_reload(pid),
            Cli { node, .. } => daemon::run(node, ctl::set_up::plan),
        },
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tell(format_args!("bucketsd: {error}"));
            ExitCode::FAILURE
        }
    }
}
