//! The flags of `bucketsd server`: MinIO's flags and the ordinary flags of `bucketsd`.

use super::error::ServerError;
use super::ignored_flags::IgnoredFlags;
use crate::config::NodeArgs;
use clap::{Arg, CommandFactory, Parser};
use std::ffi::OsString;
use std::path::PathBuf;

const AFTER_HELP: &str = "Examples:
  bucketsd server /data                                 one folder, without redundancy
  bucketsd server '/mnt/disk{1...4}'                    four disks, coded 2+2
  bucketsd server 'http://node{1...4}/mnt/disk{1...4}'  the same command on four nodes

Root's keys are MINIO_ROOT_USER and MINIO_ROOT_PASSWORD; without them, a single node generates keys.
docs/reference/server.md lists the other variables.";

/// Runs a node with MinIO's command line and variables, and with --compatibility minio. The first start formats the folders.
#[derive(Debug, Parser)]
#[command(
    name = "bucketsd",
    bin_name = "bucketsd server",
    version = buckets_env::release::version(),
    no_binary_name = true,
    args_override_self = true
)]
#[command(max_term_width = 100, after_help = AFTER_HELP)]
#[command(mut_arg("dev", |flag| flag.hide(true)), mut_arg("gateway", |flag| flag.hide(true)))]
pub(super) struct ServerArgs {
    /// Folders for the data, or the URLs of the folders of all nodes; MINIO_VOLUMES overrides these arguments
    #[arg(value_name = "DIR", conflicts_with = "disks")]
    pub(super) folders: Vec<String>,
    /// Address and port for S3 clients [default: MINIO_ADDRESS, or :9000]
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "listen")]
    pub(super) address: Option<String>,
    /// Address and port of the web console [default: MINIO_CONSOLE_ADDRESS, or the same as for S3]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) console_address: Option<String>,
    /// Folder with public.crt and private.key; with them, both addresses serve HTTPS [default: ~/.minio/certs]
    #[arg(long, short = 'S', value_name = "DIR")]
    pub(super) certs_dir: Option<PathBuf>,
    /// The same as --certs-dir DIR/certs
    #[arg(long, short = 'C', value_name = "DIR")]
    pub(super) config_dir: Option<PathBuf>,
    /// Nodes reach each other at the port of their URL plus N; all nodes need the same offset
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) node_port_offset: u16,
    /// Carry out MinIO's variables that an earlier release ignored in this deployment, although they allow
    /// more or check less; needed for one start only
    #[arg(long)]
    pub(super) confirm_variables: bool,
    #[command(flatten)]
    pub(super) ignored: IgnoredFlags,
    /// Log only warnings and errors, and print no addresses at the start
    #[arg(long)]
    pub(super) quiet: bool,
    /// The same as --log-format json
    #[arg(long)]
    pub(super) json: bool,
    /// Has no effect: logs never contain secret keys, but they may name buckets and hosts
    #[arg(long)]
    pub(super) anonymous: bool,
    #[arg(long, hide = true)]
    ftp: Vec<String>,
    #[command(flatten, next_help_heading = "Further options")]
    pub(super) node: NodeArgs,
}

/// Returns the arguments for [`crate::daemon::run_server`] if the command is `server`. `arguments` must not
/// include the program name.
pub fn server_arguments(arguments: impl IntoIterator<Item = OsString>) -> Option<Vec<OsString>> {
    // MinIO's image also accepts `minio server` as its command.
    let mut words: Vec<OsString> = arguments.into_iter().skip_while(|word| word == "minio").collect();
    let command = ServerArgs::command();
    let has_value = |word: &str| {
        let needs_word = |flag: &&Arg| flag.get_action().takes_values() && !flag.is_require_equals_set();
        command.get_arguments().filter(needs_word).any(|flag| {
            flag.get_long().is_some_and(|long| word == format!("--{long}"))
                || flag.get_short().is_some_and(|short| word == format!("-{short}"))
        })
    };
    // Skip the flags that precede the command, together with their values, because a value may also be
    // `server`.
    let mut at = 0;
    while let Some(flag) = words.get(at)?.to_str().filter(|word| word.starts_with('-')) {
        at += 1 + usize::from(has_value(flag));
    }
    (words.remove(at) == "server").then_some(words)
}

impl ServerArgs {
    /// Parses `options`, the words of MINIO_OPTS, followed by `arguments`, which override them.
    pub(super) fn from_arguments(
        options: Vec<String>,
        arguments: Vec<OsString>,
    ) -> Result<ServerArgs, ServerError> {
        let mut words: Vec<OsString> = options.into_iter().map(OsString::from).collect();
        // MinIO's systemd unit also passes MINIO_OPTS as arguments, so do not apply the options twice.
        if !words.is_empty() && arguments.windows(words.len()).any(|given| given == words) {
            words.clear();
        }
        words.extend(arguments);
        let args = ServerArgs::try_parse_from(words)?;
        // As in MinIO, a lone `help` argument requests the help text and is not a folder name.
        if args.folders == ["help"] {
            return Ok(ServerArgs::try_parse_from(["--help"])?);
        }
        if !args.ftp.is_empty() {
            let what = "FTP is not served; use SFTP with --sftp (see docs/reference/sftp.md)";
            return Err(ServerError::setting("--ftp", what));
        }
        for (flag, is_given) in [("--dev", args.node.dev.is_some()), ("--gateway", args.node.gateway)] {
            if is_given {
                return Err(ServerError::setting(
                    flag,
                    "it cannot be used with `server`; remove one of them",
                ));
            }
        }
        Ok(args)
    }
}
