//! Implements the commands of MinIO's client `mc` that set-up jobs use. The container image provides this
//! program under the name `mc`.
//!
//! What must hold:
//! - A command has the same exit code and effect as in the real `mc`, except where
//!   docs/reference/minio-differences.md says otherwise. Every error exits with code 1.
//! - Unsupported commands and flags are rejected with an error that names them, before anything is changed.
//! - No secret key is printed, except for a new service account.

mod admin;
mod alias;
pub(super) mod anonymous;
mod arguments;
mod bucket;
mod copy;
mod data_folder;
mod list;
mod migrated;
mod remote;
mod remove;
mod stat;
mod upload;

use super::CtlError;
use arguments::{Arguments, Command, print, print_json};
use buckets_client::AdminClientError;
use buckets_tools_node::text::escape::tell;
use serde_json::json;
use signal_hook::consts::{SIGINT, SIGTERM};
use std::process::ExitCode;
use std::sync::Arc;

const MANY: usize = usize::MAX;

const COMMANDS: &[Command] = &[
    Command {
        name: "alias set",
        usage: "ALIAS URL [ACCESS_KEY SECRET_KEY]",
        operands: 2..=4,
        flags: "api= path=",
        run: alias::set,
    },
    Command {
        name: "config host add",
        usage: "ALIAS URL [ACCESS_KEY SECRET_KEY [API]]",
        operands: 2..=5,
        flags: "api= path,lookup=",
        run: alias::add_host,
    },
    Command {
        name: "ready",
        usage: "ALIAS",
        operands: 1..=1,
        flags: "cluster-read",
        run: alias::wait_until_ready,
    },
    Command {
        name: "mb",
        usage: "ALIAS/BUCKET[/FOLDER]...",
        operands: 1..=MANY,
        flags: "ignore-existing,p with-lock,l with-versioning region=",
        run: bucket::make,
    },
    Command {
        name: "rb",
        usage: "ALIAS/BUCKET...",
        operands: 1..=MANY,
        flags: "force dangerous",
        run: bucket::remove,
    },
    Command {
        name: "ls",
        usage: "ALIAS[/BUCKET[/PREFIX]]...",
        operands: 1..=MANY,
        flags: "recursive,r",
        run: list::run,
    },
    Command {
        name: "stat",
        usage: "ALIAS[/BUCKET[/PREFIX]]...",
        operands: 1..=MANY,
        flags: "recursive,r no-list",
        run: stat::run,
    },
    Command {
        name: "rm",
        usage: "ALIAS/BUCKET[/KEY]...",
        operands: 1..=MANY,
        flags: "recursive,r prefix force dangerous versions older-than= newer-than= dry-run,fake",
        run: remove::run,
    },
    Command {
        name: "cp",
        usage: "FILE... ALIAS/BUCKET[/KEY]",
        operands: 2..=MANY,
        flags: "recursive,r attr= tags= storage-class,sc= preserve,a md5",
        run: copy::copy,
    },
    Command {
        name: "mirror",
        usage: "FOLDER ALIAS[/BUCKET[/FOLDER]]",
        operands: 2..=2,
        flags: "overwrite remove exclude= attr= storage-class,sc= preserve,a md5",
        run: copy::mirror,
    },
    Command {
        name: "anonymous set",
        usage: anonymous::USAGE,
        operands: 2..=2,
        flags: "recursive,r prefix",
        run: anonymous::set,
    },
    Command {
        name: "policy set",
        usage: anonymous::USAGE,
        operands: 2..=2,
        flags: "recursive,r prefix",
        run: anonymous::set_by_former_name,
    },
    Command {
        name: "version enable",
        usage: "ALIAS/BUCKET",
        operands: 1..=1,
        flags: "",
        run: bucket::enable_versioning,
    },
    Command {
        name: "admin user add",
        usage: "ALIAS [USER SECRET_KEY]",
        operands: 1..=3,
        flags: "",
        run: admin::add_user,
    },
    Command {
        name: "admin user info",
        usage: "ALIAS USER",
        operands: 2..=2,
        flags: "",
        run: admin::show_user,
    },
    Command {
        name: "admin user svcacct add",
        usage: "ALIAS USER",
        operands: 2..=2,
        flags: "access-key= secret-key= policy= name= description,comment= expiry=",
        run: admin::add_service_account,
    },
    Command {
        name: "admin policy create",
        usage: "ALIAS POLICY FILE",
        operands: 3..=3,
        flags: "",
        run: admin::create_policy,
    },
    Command {
        name: "admin policy attach",
        usage: "ALIAS POLICY...",
        operands: 2..=MANY,
        flags: "user,u= group,g=",
        run: admin::attach_policies,
    },
];

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    // Register handlers for SIGINT and SIGTERM, because the first process of a container receives only the
    // signals for which it has a handler. A failure to register a handler is ignored, because stopping the
    // container then only takes longer.
    for signal in [SIGINT, SIGTERM] {
        let _ = signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, Arc::new(true.into()));
    }
    let mut arguments = Arguments::default();
    let message = match run(&mut arguments) {
        Ok(()) => return ExitCode::SUCCESS,
        Err(error) => explain(&error),
    };
    if arguments.has("json") {
        print_json(&json!({ "status": "error", "error": { "message": message } }))
    } else {
        tell(format_args!("mc: <ERROR> {message}"))
    }
    ExitCode::FAILURE
}

fn run(arguments: &mut Arguments) -> Result<(), CtlError> {
    let words: Result<Vec<_>, _> = std::env::args_os().skip(1).map(|word| word.into_string()).collect();
    let words = words.map_err(|_| refused("an argument is not UTF-8"))?;
    match arguments.parse(COMMANDS, words)? {
        None if arguments.has("version") => {
            print(format!("mc version {} of Buckets", buckets_env::release::version()))
        }
        None if arguments.has("help") => {
            print(
                "The commands of MinIO's client that set-up jobs use. For everything else, use bucketsctl.",
            );
            COMMANDS.iter().for_each(print);
        }
        None => return Err(refused("the command is missing or incomplete; see `mc --help`")),
        Some(command) if arguments.has("help") => print(command),
        Some(command) if command.operands.contains(&arguments.operands.len()) => (command.run)(arguments)?,
        Some(command) => return Err(refused(format!("wrong number of arguments; write {command}"))),
    }
    Ok(())
}

fn refused(why: impl Into<String>) -> CtlError {
    CtlError::Other(why.into())
}

/// Formats an error for `mc`. TLS errors get their own message, because the client library's message
/// recommends a `bucketsctl` flag.
fn explain(error: &CtlError) -> String {
    match error {
        CtlError::Client(AdminClientError::Tls { authority, error, .. }) => format!(
            "no HTTPS connection to {authority}: {error}{}",
            buckets_client::tls_advice(
                error,
                "put the certificate into certs/CAs in mc's configuration folder"
            )
        ),
        error => error.to_string(),
    }
}
