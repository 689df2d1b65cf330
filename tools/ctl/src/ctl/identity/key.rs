//! `bucketsctl key`

use super::secret_key::{self, NewSecret};
use super::sso::{self, SsoCommand};
use super::ways::{self, Ending};
use super::{IdentityArgs, change, create_key, date, read_policy, read_secret, remove, user_flags};
use crate::ctl::table::Table;
use crate::ctl::{CtlError, Output, ServerArgs};
use buckets_admin_api::{IdentityRequest, KeyInfo, UserInfo, WayQuery};
use buckets_client::AdminClientError;
use buckets_tools_node::keys::credentials::{Credentials, hmac};
use buckets_tools_node::text::age::{AgeLimit, unix_ms};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::Write;
use std::path::PathBuf;

#[derive(Debug, clap::Subcommand)]
pub(in crate::ctl) enum KeyCommand {
    /// Create another access key for a user; the older ones stay valid until they are removed
    Add(AddArgs),
    /// List access keys without their secret keys
    List(ListArgs),
    /// Change the secret key of an access key; the old one stops working at once
    Secret(SecretArgs),
    /// Remove an access key
    Remove(NamedArgs),
    /// Refuse requests with an access key until it is enabled again
    Disable(NamedArgs),
    /// Accept requests with a disabled access key again
    Enable(NamedArgs),
    /// Print the bearer token of the access key that this command uses
    Token(ServerArgs),
    /// Manage the keys of people who sign in with OpenID Connect or LDAP
    #[command(subcommand)]
    Sso(SsoCommand),
}

#[derive(Serialize)]
struct BearerToken {
    token: String,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct AddArgs {
    /// The access key [default: generated]
    #[arg(value_name = "ACCESS_KEY")]
    access_key: Option<String>,
    /// The user who gets the key [default: the one whose credentials this command uses]
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Sign in to the server's LDAP directory with this name, and create a key of your own; the password is
    /// read from standard input
    #[arg(long, value_name = "NAME", conflicts_with_all = ["user", "account", "secret_stdin"])]
    ldap_user: Option<String>,
    /// A policy that limits the key to some of its user's permissions (- for standard input)
    #[arg(long, value_name = "FILE", conflicts_with = "secret_stdin")]
    policy_file: Option<PathBuf>,
    /// When the key expires, such as 30d or 12h [default: never]
    #[arg(long, value_name = "AGE")]
    expires: Option<AgeLimit>,
    /// What the key is for
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    description: String,
    /// Read the secret key from standard input, one line [default: generated]
    #[arg(long)]
    secret_stdin: bool,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ListArgs {
    /// Only the keys of this user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    #[command(flatten)]
    common: IdentityArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NamedArgs {
    /// The access key, as shown by `bucketsctl key list`; it is unique among all accounts
    #[arg(value_name = "ACCESS_KEY")]
    access_key: String,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct SecretArgs {
    /// The access key, as shown by `bucketsctl key list`
    #[arg(value_name = "ACCESS_KEY")]
    access_key: String,
    #[command(flatten)]
    new: NewSecret,
}

pub(in crate::ctl) fn run(command: KeyCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        KeyCommand::Add(args) => {
            let policy = args.policy_file.as_deref().map(read_policy).transpose()?;
            let secret_key = if args.secret_stdin { Some(read_secret()?) } else { None };
            let (account, client) = match &args.ldap_user {
                Some(name) => (None, args.common.server.sign_in(name, &sso::read_password(name)?)?),
                None => args.common.connect()?,
            };
            if let (None, Some(name)) = (&args.user, &args.access_key) {
                // Catches a user name that was given as the new access key by mistake. The check is skipped
                // if the caller may not list users.
                let users = IdentityRequest::ListUsers { account: account.clone() };
                let users: Vec<UserInfo> = match client.identities(&users) {
                    Err(AdminClientError::Refused { status: 403, .. }) => Vec::new(),
                    users => users?,
                };
                if users.iter().any(|user| user.name == *name) {
                    return Err(CtlError::Other(format!(
                        "{name} is a user; for another key of this user: bucketsctl key add {}",
                        user_flags(name, account.as_deref())
                    )));
                }
            }
            let is_own = args.user.is_none() && args.ldap_user.is_none() && policy.is_none();
            let request = IdentityRequest::AddKey {
                account,
                user: args.user,
                access_key: args.access_key,
                secret_key,
                policy,
                expires_unix_ms: args
                    .expires
                    .and_then(|AgeLimit(age)| age)
                    .map(|age| unix_ms().saturating_add(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))),
                description: args.description,
            };
            create_key(out, &client, &request)?;
            if is_own && !out.is_json {
                writeln!(
                    out,
                    "the key has all of your permissions; --user NAME creates a key for another user"
                )?;
            }
            Ok(Exit::Ok)
        }
        KeyCommand::List(ListArgs { user, common }) => {
            let (account, client) = common.connect()?;
            let keys: Vec<KeyInfo> = client.identities(&IdentityRequest::ListKeys { account, user })?;
            out.show(&keys, |out| table(&keys).write(out))
        }
        KeyCommand::Remove(NamedArgs { access_key, server }) => {
            let client = server.connect()?;
            let request = IdentityRequest::RemoveKey { access_key: access_key.clone() };
            let subject = WayQuery { key: Some(&access_key), ..WayQuery::default() };
            ways::end(&client, subject, Ending::RemovingKey, || remove(out, &client, &request, &access_key))
        }
        KeyCommand::Secret(SecretArgs { access_key, new }) => secret_key::replace(access_key, new, out),
        KeyCommand::Disable(args) => enable(args, false, out),
        KeyCommand::Enable(args) => enable(args, true, out),
        KeyCommand::Sso(command) => sso::run(command, out),
        KeyCommand::Token(server) => {
            let client = server.connect()?;
            let Credentials { access_key, secret_key } = client.credentials();
            let token = hex::encode(hmac(secret_key.as_bytes(), b"buckets-bearer-token"));
            let shown = BearerToken { token: format!("{access_key}:{token}") };
            out.show(&shown, |out| writeln!(out, "{}", shown.token))
        }
    }
}

fn state_of(key: &KeyInfo) -> &'static str {
    if key.is_expired {
        "expired"
    } else if key.is_enabled && key.is_user_disabled {
        "user disabled"
    } else if key.is_enabled {
        "enabled"
    } else {
        "disabled"
    }
}

fn table(keys: &[KeyInfo]) -> Table {
    let columns = ["ACCESS KEY", "USER", "STATE", "LIMITED", "EXPIRES", "CREATED", "LAST USED", "FOR"];
    let mut table = Table::new(&columns);
    for key in keys {
        table.row(vec![
            key.access_key.clone(),
            key.user.clone().unwrap_or_else(|| "root".to_owned()),
            state_of(key).to_owned(),
            if key.policy.is_some() { "by a policy" } else { "no" }.to_owned(),
            key.expires_unix_ms.map_or_else(|| "never".to_owned(), date),
            date(key.created_unix_ms),
            key.last_used_unix_ms.map_or_else(|| "-".to_owned(), date),
            key.description.clone(),
        ]);
    }
    table
}

fn enable(
    NamedArgs { access_key, server }: NamedArgs,
    is_enabled: bool,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let client = server.connect()?;
    let request = IdentityRequest::EnableKey { access_key: access_key.clone(), is_enabled };
    let done = format!("{} {access_key}", if is_enabled { "enabled" } else { "disabled" });
    let mut send = || change(out, &client, &request, &access_key, &done);
    let subject = WayQuery { key: Some(&access_key), ..WayQuery::default() };
    if is_enabled { send() } else { ways::end(&client, subject, Ending::Disabling, send) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::written;

    #[test]
    fn no_description_hides_a_key() {
        let key = KeyInfo {
            access_key: "AKIA1".to_owned(),
            user: Some("alice".to_owned()),
            created_unix_ms: 0,
            last_used_unix_ms: None,
            expires_unix_ms: None,
            is_expired: false,
            is_enabled: true,
            is_user_disabled: false,
            policy: None,
            description: "Anna's\r\u{1b}[2Klaptop".to_owned(),
        };
        let text = written(|out| table(&[key]).write(out));
        assert!(text.ends_with("  Anna's\\r\\u{1b}[2Klaptop\n"), "{text:?}");
    }
}
