//! `bucketsctl secret`

use super::{Consent, CtlError, Output, ServerArgs};
use buckets_tools_node::verdict::Exit;

/// What an operator must know before the secret is replaced.
pub(super) const CONSEQUENCE: &str = "The nodes get a new secret, which needs all nodes. All sessions and temporary credentials end. \
                                      Gateways, and the copies of the cluster file that you have saved, need the new file.";
/// What an operator must do after the secret was replaced.
pub(super) const REPLACED: &str = "the secret is replaced: back up .buckets.sys/cluster.toml from a folder of any node, and give this file to the gateways";
/// What an operator must know before the stored secrets move to the deployment key.
pub(super) const CONSEQUENCE_OF_PROTECTION: &str = "The master key will encrypt the secret keys of users and all other stored secrets. From \
    then on, only root can sign in without that key, and every gateway needs it. All sessions and temporary credentials end, and so do \
    running batch jobs.";
/// What an operator must do after the stored secrets have moved to the deployment key.
pub(super) const PROTECTED: &str = "the master key protects the stored secrets, so keep a copy of it; `bucketsctl access secrets` lists the \
                                    older secrets, which the disks may still reveal";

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
    /// Re-encrypt the stored secret keys of users, with your master key if the disks would reveal them otherwise
    ///
    /// With `bucketsd server`, or without a cluster file, run it once all nodes and gateways have your master key. All sessions end then. With
    /// a cluster file of your own, run it when all nodes use the new secret, before you remove the old one: see "Replace the secret" in docs/reference/credentials.md.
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
        keys if renewed.is_protected => writeln!(out, "re-encrypted {keys} secret keys; {PROTECTED}"),
        0 => writeln!(
            out,
            "no secret key had to be re-encrypted: either there are none, or the nodes still use the old secret; only remove it if their \
             logs say that they use the new one. No master key protects the secret keys: see \"Secret keys of users\" in \
             docs/reference/encryption.md"
        ),
        keys => writeln!(out, "re-encrypted {keys} secret keys; the old secret can be removed now"),
    })
}
