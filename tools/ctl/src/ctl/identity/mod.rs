//! The commands that manage accounts, users, groups, roles, policies and access keys.

pub(super) mod access;
mod access_check;
pub(super) mod account;
pub(super) mod bucket;
pub(super) mod group;
pub(super) mod key;
mod limit;
pub(super) mod policy;
mod quota;
pub(super) mod role;
mod secret_key;
mod sso;
pub(super) mod user;
pub(super) mod ways;

use super::{Confirmation, CtlError, Output, ServerArgs, or_unknown, read_text};
use buckets_admin_api::{CreatedKey, IdentityRequest};
use buckets_client::AdminClient;
use buckets_text::text_file;
use buckets_tools_node::text::escape::shell_word;
use buckets_tools_node::verdict::Exit;
use std::io::{self, BufRead};
use std::path::Path;

/// The arguments shared by the identity commands.
#[derive(Debug, clap::Args)]
pub(super) struct IdentityArgs {
    /// Name or id of the account [default: the account that the credentials belong to]
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    #[command(flatten)]
    server: ServerArgs,
}

impl IdentityArgs {
    /// Returns the selected account, if any, and a client for the server.
    fn connect(self) -> Result<(Option<String>, AdminClient), CtlError> {
        Ok((self.account, self.server.connect()?))
    }
}

/// Returns the flags that identify a user in a suggested command. Without `--account`, the command would
/// refer to a user of the same name in the caller's account.
fn user_flags(user: &str, account: Option<&str>) -> String {
    let account_flag =
        account.map_or_else(String::new, |account| format!(" --account {}", shell_word(account)));
    format!("--user {}{account_flag}", shell_word(user))
}

/// Sends a request that changes an identity, and prints a confirmation. `done` is the human-readable
/// description of what was done.
fn change(
    out: &mut Output<'_>,
    client: &AdminClient,
    request: &IdentityRequest,
    name: &str,
    done: &str,
) -> Result<Exit, CtlError> {
    client.change_identities(request)?;
    out.show(&Confirmation::Changed(name), |out| writeln!(out, "{done}"))
}

/// Sends a removal request, and prints a confirmation that `name` was removed.
fn remove(
    out: &mut Output<'_>,
    client: &AdminClient,
    request: &IdentityRequest,
    name: &str,
) -> Result<Exit, CtlError> {
    client.change_identities(request)?;
    out.show(&Confirmation::Removed(name), |out| writeln!(out, "removed {name}"))
}

/// Creates an access key and shows it.
fn create_key(
    out: &mut Output<'_>,
    client: &AdminClient,
    request: &IdentityRequest,
) -> Result<CreatedKey, CtlError> {
    let key: CreatedKey = client.identities(request)?;
    out.show(&key, |out| {
        writeln!(out, "access key: {}", key.access_key)?;
        writeln!(out, "secret key: {}", key.secret_key)?;
        writeln!(out, "the secret key is not shown again")
    })?;
    Ok(key)
}

/// Reads a secret key as one line from standard input. A command-line argument would expose the key in the
/// process list and in the shell's history.
fn read_secret() -> Result<String, CtlError> {
    first_line(&mut io::stdin().lock()).map_err(|error| {
        CtlError::Other(format!("the secret key cannot be read from standard input: {error}"))
    })
}

fn first_line(input: &mut dyn BufRead) -> io::Result<String> {
    // Trim whitespace, because `echo` on Windows appends a space.
    Ok(decoded_line(input)?.trim().to_owned())
}

/// Reads and decodes one line. It does not read to the end of the input, because input from a terminal does
/// not end by itself.
fn decoded_line(input: &mut dyn BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    input.read_until(b'\n', &mut line)?;
    // In little-endian UTF-16, the line feed byte is followed by a zero byte that has not been read yet, so
    // it is appended here.
    if line.starts_with(&[0xff, 0xfe]) && line.len() % 2 == 1 {
        line.push(0);
    }
    Ok(text_file::decode(&line)?.lines().next().unwrap_or_default().to_owned())
}

/// Reads a policy from a file, or from standard input for `-`.
fn read_policy(path: &Path) -> Result<String, CtlError> {
    let failed =
        |why: String| CtlError::Other(format!("the policy cannot be read from {}: {why}", path.display()));
    let text = read_text(path).map_err(|error| failed(error.to_string()))?;
    let policy = text.trim_start();
    // Parse the text locally if it does not look like plain JSON. If the user named the wrong file, the
    // server's error would quote the beginning of that file. The local parser also gives a better error for
    // characters that a word processor has changed.
    if !policy.starts_with('{') || !policy.is_ascii() {
        text_file::json::parse::<serde_json::Map<_, _>>(&text).map_err(failed)?;
    }
    Ok(policy.to_owned())
}

/// Joins names with commas. Returns `-` for an empty list.
fn joined(names: &[String]) -> String {
    if names.is_empty() { "-".to_owned() } else { names.join(", ") }
}

pub(super) fn date(unix_ms: u64) -> String {
    or_unknown(buckets_text::date::utc(unix_ms).map(|date| date.strftime("%F %T UTC").to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_utc_and_impossible_ones_are_unknown() {
        assert_eq!(date(1_700_000_000_000), "2023-11-14 22:13:20 UTC");
        assert_eq!(date(u64::MAX), "?");
    }

    #[test]
    fn a_secret_is_the_same_from_every_shell() {
        for text in ["secret", "secret \n", "\u{feff}secret\r\n\r\n", "secret\rmore\r"] {
            let marked = format!("\u{feff}{text}");
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for mut input in [text.as_bytes(), &little, &big] {
                assert_eq!(first_line(&mut input).unwrap(), "secret", "{text:?}");
            }
        }
    }
}
