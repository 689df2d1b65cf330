//! Code shared by `bucketsctl user password` and `key secret`.

use super::read_secret;
use super::ways::{self, Ending};
use crate::ctl::{Confirmation, CtlError, Output, ServerArgs};
use buckets_admin_api::{SecretKeyChange, WayQuery};
use buckets_tools_node::verdict::Exit;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct NewSecret {
    /// Read the secret key from standard input, one line [default: generated]
    #[arg(long)]
    secret_stdin: bool,
    #[command(flatten)]
    server: ServerArgs,
}

/// Changes the secret key of `access_key`. Prints the new secret key only if it was generated.
pub(super) fn replace(access_key: String, new: NewSecret, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let given = if new.secret_stdin { Some(read_secret()?) } else { None };
    let client = new.server.connect()?;
    let subject = WayQuery { key: Some(&access_key), ..WayQuery::default() };
    ways::end(&client, subject, Ending::NewSecret, || {
        let key = client.change_secret_key(&SecretKeyChange::new(access_key.clone(), given))?;
        let done = format!(
            "{access_key}: the old secret key no longer works, nor do its sessions and presigned URLs"
        );
        if new.secret_stdin {
            return out.show(&Confirmation::Changed(&key.access_key), |out| writeln!(out, "{done}"));
        }
        out.show(&key, |out| {
            writeln!(out, "{done}")?;
            writeln!(out, "secret key: {}", key.secret_key)?;
            writeln!(out, "the secret key is not shown again")
        })
    })
}
