//! `bucketsctl key sso`

use super::{date, decoded_line};
use crate::ctl::table::Table;
use crate::ctl::{Confirmation, CtlError, Output, ServerArgs};
use buckets_admin_api::{SsoKeyRequest, SsoKeys};
use buckets_tools_node::text::age::{AgeLimit, duration};
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::verdict::Exit;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, Write};

/// The length of a day in seconds.
const DAY: u64 = 86_400;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum SsoCommand {
    /// Show which OpenID Connect and LDAP users have access keys, and whether they may create new keys
    Status(ServerArgs),
    /// Let people who sign in with OpenID Connect or LDAP create long-lived access keys
    Allow(ServerArgs),
    /// Refuse new access keys for OpenID Connect and LDAP users; existing keys continue to work
    Forbid(ServerArgs),
    /// Suspend the access keys of OpenID Connect users who have not signed in for the given time
    Lapse {
        /// Such as 90d, or never (without this command: 30d); the next sign-in makes the keys work again
        #[arg(value_name = "AGE")]
        after: AgeLimit,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Remove all keys of a person, end their sessions, and refuse the tokens that they already have
    Revoke {
        /// As shown by `bucketsctl key sso status`, or ISSUER/SUBJECT, a DN or the name in the directory
        #[arg(value_name = "PERSON")]
        person: String,
        #[command(flatten)]
        server: ServerArgs,
    },
}

pub(super) fn run(command: SsoCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (server, request) = match command {
        SsoCommand::Status(server) => {
            let keys = server.connect()?.sso_keys()?;
            return out.show(&keys, |out| write_status(out, &keys));
        }
        SsoCommand::Revoke { person, server } => {
            let removed: Vec<String> =
                server.connect()?.change_sso_keys(&SsoKeyRequest::Revoke { person: person.clone() })?;
            return out.show(&removed, |out| {
                removed.iter().try_for_each(|access_key| writeln!(out, "removed {access_key}"))?;
                if removed.is_empty() {
                    writeln!(out, "{person} has no access keys")?;
                }
                writeln!(
                    out,
                    "the sessions and earlier tokens of {person} are refused; only the identity provider can prevent a new sign-in"
                )
            });
        }
        SsoCommand::Allow(server) => (server, SsoKeyRequest::Allow { is_allowed: true }),
        SsoCommand::Forbid(server) => (server, SsoKeyRequest::Allow { is_allowed: false }),
        SsoCommand::Lapse { after: AgeLimit(age), server } => {
            (server, SsoKeyRequest::Lapse { seconds: age.map(|age| age.as_secs()) })
        }
    };
    server.connect()?.change_sso_keys::<()>(&request)?;
    let done = match request {
        SsoKeyRequest::Allow { is_allowed } => allowed(is_allowed).to_owned(),
        SsoKeyRequest::Lapse { seconds } => lapse(seconds),
        _ => unreachable!("the other commands have returned"),
    };
    out.show(&Confirmation::Changed("sso"), |out| writeln!(out, "{done}"))
}

fn allowed(is_allowed: bool) -> &'static str {
    if is_allowed {
        "people who sign in with OpenID Connect or LDAP can create lasting access keys"
    } else {
        "new keys are refused; `bucketsctl key sso allow` allows them"
    }
}

fn lapse(seconds: Option<u64>) -> String {
    let text = |seconds| if seconds % DAY == 0 { format!("{} d", seconds / DAY) } else { duration(seconds) };
    match seconds.map(text) {
        Some(age) => format!("keys from OpenID Connect stop working {age} after their owner's last sign-in"),
        None => {
            "keys from OpenID Connect work until they are removed, even if their owner has left".to_owned()
        }
    }
}

fn write_status(out: &mut dyn Write, keys: &SsoKeys) -> io::Result<()> {
    writeln!(out, "{}", allowed(keys.is_allowed))?;
    writeln!(out, "{}", lapse(keys.lapse_seconds))?;
    if keys.people.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&["PERSON", "KNOWN AS", "KEYS", "RIGHTS FROM", "LAPSES"]);
    for person in &keys.people {
        table.row(vec![
            person.name.clone(),
            person.known_as.clone(),
            person.keys.len().to_string(),
            date(person.updated_unix_ms),
            person.lapses_unix_ms.map_or_else(|| "-".to_owned(), date),
        ]);
    }
    writeln!(out)?;
    table.write(out)
}

/// Reads a password as one line of standard input, with terminal echo turned off. Spaces are kept as part of
/// the password.
pub(super) fn read_password(user: &str) -> Result<String, CtlError> {
    let stdin = io::stdin();
    let terminal = tcgetattr(&stdin).ok();
    let read = || {
        if let Some(mut hidden) = terminal.clone() {
            hidden.local_modes.remove(LocalModes::ECHO);
            tcsetattr(&stdin, OptionalActions::Flush, &hidden)?;
            tell(format_args!("type the password of {user}, which is not shown:"));
        }
        decoded_line(&mut stdin.lock())
    };
    let password: io::Result<String> = read();
    if let Some(shown) = &terminal {
        // Restores the terminal's echo. The result is ignored, because a failure is unlikely: the same
        // function has just been called to turn the echo off.
        let _ = tcsetattr(&stdin, OptionalActions::Now, shown);
    }
    password
        .map_err(|error| CtlError::Other(format!("the password cannot be read from standard input: {error}")))
}
