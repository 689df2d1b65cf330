//! `bucketsctl master-key`

use super::stored_secrets::write_lost;
use super::{Confirmation, Consent, CtlError, Output, ServerArgs};
use buckets_admin_api::{DeploymentKeyInfo, ReplacedDeploymentKey};
use buckets_tools_node::text::age::duration;
use buckets_tools_node::verdict::Exit;
use std::io::{self, Write};

#[derive(Debug, clap::Subcommand)]
pub(super) enum MasterKeyCommand {
    /// Switch to new master keys; afterwards, only the current keys of the nodes can decrypt objects
    ///
    /// Put the new key into the key file of every node and gateway first. The command makes all nodes read their master keys again, without
    /// a restart. It refuses if a node has a different key or does not respond. See "Change the master key" in docs/reference/encryption.md.
    DropFormer(ChangeArgs),
    /// Replace the deployment's key, which the master keys protect; new objects are encrypted with the new one
    ///
    /// Run it if somebody may have had a master key together with a disk, or the memory of a node. Give the nodes a new master key first: whoever has
    /// it can also decrypt the new key. Existing objects stay readable, and keep the former key until they are copied. The command refuses if
    /// a node has different master keys or does not respond. See "Replace the deployment key" in docs/reference/encryption.md.
    ReplaceDeploymentKey(ChangeArgs),
    /// Retire the master key that lies in the data folders, and replace the deployment's key; afterwards, only your own key can
    /// decrypt objects
    ///
    /// Restart every node and gateway with a master key of your own first, and keep a copy of that key. The command deletes the files
    /// master.keys and master.keys.copy from the data folders. Existing objects stay readable. The command refuses if a node has different
    /// master keys or does not respond. See "Retire a stored key" in docs/reference/encryption.md.
    RetireStored(ChangeArgs),
    /// Make it possible to encrypt new objects after the master key was lost; existing objects are kept in
    /// case the lost key is found
    ///
    /// Give all nodes the same new master key first. The command refuses if a node can decrypt the deployment's key, still waits for
    /// its keys, or does not respond. It deletes nothing, and lists the secret keys of users that were lost with the key. See "If the master key is lost" in docs/reference/encryption.md.
    SetAside(ChangeArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) fn run(command: MasterKeyCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        MasterKeyCommand::DropFormer(args) => drop_former(args, out),
        MasterKeyCommand::ReplaceDeploymentKey(args) => replace_deployment_key(args, out),
        MasterKeyCommand::RetireStored(args) => retire_stored(args, out),
        MasterKeyCommand::SetAside(args) => set_aside(args, out),
    }
}

fn drop_former(args: ChangeArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    args.consent.ask("Only the current master keys of the nodes will be able to decrypt objects.")?;
    args.server.connect()?.drop_former_master_keys()?;
    out.show(&Confirmation::Dropped(true), |out| {
        writeln!(out, "only the current master keys can decrypt objects now; keep copies of them")
    })
}

fn replace_deployment_key(args: ChangeArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    args.consent.ask(
        "New objects will be encrypted with a new key, and only the current master keys of the nodes will be able to decrypt objects. \
         If the master key protects the stored secrets, all sessions and running batch jobs end.",
    )?;
    let replaced = args.server.connect()?.replace_deployment_key()?;
    out.show(&replaced, |out| write_replaced(out, &replaced))?;
    Ok(if replaced.late_nodes.is_empty() { Exit::Ok } else { Exit::Degraded })
}

fn retire_stored(args: ChangeArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    args.consent.ask(
        "The master key in the data folders will be deleted or no longer work. Only your own master key will be able to decrypt objects.",
    )?;
    let replaced = args.server.connect()?.retire_stored_master_keys()?;
    out.show(&replaced, |out| {
        writeln!(out, "the stored master key is retired; keep a copy of your own key")?;
        write_replaced(out, &replaced)?;
        if replaced.protects_secrets {
            return Ok(());
        }
        writeln!(out, "to protect the secret keys of users with your key, too, run `bucketsctl secret renew`")
    })?;
    Ok(if replaced.late_nodes.is_empty() { Exit::Ok } else { Exit::Degraded })
}

fn set_aside(args: ChangeArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    args.consent.ask("New objects will be encrypted with a new key. Existing encrypted objects stay unreadable until the lost master key is found, and so do the secret keys of users, if that key has protected them.")?;
    let replaced = args.server.connect()?.set_aside_deployment_key()?;
    out.show(&replaced, |out| {
        writeln!(out, "new objects are now encrypted with deployment key {}; keep a copy of the new master key", replaced.key.number)?;
        for node in &replaced.late_nodes {
            writeln!(out, "node {node} has not confirmed that: it cannot encrypt until it reaches the other nodes again")?;
        }
        writeln!(out, "older objects are kept: if you find the lost master key, add it beside the new one, and reload the nodes")?;
        write_lost(out, &replaced.lost_secrets)
    })?;
    Ok(if replaced.late_nodes.is_empty() { Exit::Ok } else { Exit::Degraded })
}

fn write_replaced(out: &mut dyn Write, replaced: &ReplacedDeploymentKey) -> io::Result<()> {
    let DeploymentKeyInfo { number, master_keys, .. } = replaced.key;
    writeln!(
        out,
        "new objects are now encrypted with deployment key {number}; gateways follow within seconds"
    )?;
    for node in &replaced.late_nodes {
        writeln!(
            out,
            "node {node} has not confirmed the new key: it may use the former key until it reaches the other nodes again"
        )?;
    }
    if master_keys > 1 {
        writeln!(
            out,
            "{master_keys} master keys can decrypt the new key: if one of them has leaked, remove it from all nodes and run this command again"
        )?;
    }
    writeln!(
        out,
        "former keys still protect all existing versions, even if they are renamed or appended to, and the uploads that are in progress"
    )?;
    writeln!(
        out,
        "to give the objects of a bucket the new key, run this in the source of Buckets, and then delete their former versions:"
    )?;
    writeln!(out, "      python3 docs/examples/python/encrypt_again.py BUCKET")?;
    writeln!(
        out,
        "the script keeps their metadata, tags and locks; see \"Replace the deployment key\" in docs/reference/encryption.md"
    )?;
    if replaced.protects_secrets {
        writeln!(
            out,
            "the secret keys of users and the other stored secrets are re-encrypted, and all sessions have ended"
        )?;
        return writeln!(
            out,
            "this key does not protect SSE-C, or keys in a key service ([kms]): they are unchanged"
        );
    }
    writeln!(
        out,
        "this key does not protect SSE-C, keys in a key service ([kms]), secret keys of users or sessions: they are unchanged"
    )
}

/// Describes the deployment key for a line of `bucketsctl info`.
pub(super) fn describe(key: &DeploymentKeyInfo, now_unix_ms: u64) -> String {
    let masters = match key.master_keys {
        1 => "1 master key".to_owned(),
        keys => format!("{keys} master keys"),
    };
    let history = key.replaced_unix_ms.map_or(String::new(), |unix_ms| {
        let age = duration(now_unix_ms.saturating_sub(unix_ms) / 1000);
        format!("; what was written until {age} ago is encrypted with former keys")
    });
    format!("deployment key {}, protected by {masters}{history}", key.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_limits_a_replacement_is_said() {
        let text = |master_keys, late_nodes: &[&str]| {
            let key = DeploymentKeyInfo { number: 2, replaced_unix_ms: Some(1), master_keys };
            let late_nodes = late_nodes.iter().map(|node| (*node).to_owned()).collect();
            let mut text = Vec::new();
            write_replaced(
                &mut text,
                &ReplacedDeploymentKey { key, late_nodes, protects_secrets: false, lost_secrets: Vec::new() },
            )
            .unwrap();
            String::from_utf8(text).unwrap()
        };
        let plain = text(1, &[]);
        let limited = text(2, &["n3:9100"]);
        for warning in ["node n3:9100 has not confirmed", "2 master keys can decrypt"] {
            assert!(limited.contains(warning), "{limited}");
        }
        assert!(!plain.contains("confirmed") && !plain.contains("leaked"), "{plain}");
    }
}
