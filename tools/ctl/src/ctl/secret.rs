//! `bucketsctl secret`

use super::{CtlError, Output, ServerArgs};
use buckets_tools_node::verdict::Exit;

#[derive(Debug, clap::Subcommand)]
pub(super) enum SecretCommand {
    /// Re-encrypt the stored secret keys of users with the current secret of the cluster file
    ///
    /// Run it when all nodes use the new secret, before you remove the old one: see "Replace the secret" in docs/reference/credentials.md.
    Renew(ServerArgs),
}

pub(super) fn run(command: SecretCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let SecretCommand::Renew(server) = command;
    let renewed = server.connect()?.renew_secrets()?;
    out.show(&renewed, |out| match renewed.access_keys {
        0 => writeln!(
            out,
            "no secret key had to be re-encrypted: either there are none, or the nodes still use the old secret; only remove it if their \
             logs say that they use the new one"
        ),
        keys => writeln!(out, "re-encrypted {keys} secret keys; the old secret can be removed now"),
    })
}
