//! `bucketsctl secret`

use super::{Consent, CtlError, Output, ServerArgs};
use buckets_tools_node::verdict::Exit;

/// What an operator must know before the secret is replaced.
pub(super) const CONSEQUENCE: &str = "The nodes get a new secret, which needs all nodes. All sessions and temporary credentials end. \
                                      Gateways, and the copies of the cluster file that you have saved, need the new file.";
/// What an operator must do after the secret was replaced.
pub(super) const REPLACED: &str = "the secret is replaced: back up .buckets.sys/cluster.toml from a folder of any node, and give this file to the gateways";

#[derive(Debug, clap::Subcommand)]
pub(super) enum SecretCommand {
    /// Replace the secret between the nodes of `bucketsd server`, without a restart
    ///
    /// The command writes a new secret into the cluster file in the folders of all nodes, and re-encrypts everything that the former secret
    /// has protected. Repeat the command if it was interrupted.
    Replace {
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Re-encrypt the stored secret keys of users with the current secret of a cluster file of your own
    ///
    /// Run it when all nodes use the new secret, before you remove the old one: see "Replace the secret" in docs/reference/credentials.md.
    Renew(ServerArgs),
}

pub(super) fn run(command: SecretCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        SecretCommand::Replace { consent, server } => {
            let client = server.connect()?;
            consent.ask(CONSEQUENCE)?;
            out.show(&client.replace_secret()?, |out| writeln!(out, "{REPLACED}"))
        }
        SecretCommand::Renew(server) => renew(server, out),
    }
}

fn renew(server: ServerArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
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
