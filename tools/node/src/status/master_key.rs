//! Reports which nodes are missing the master key, whether the disks reveal that key, and how to recover.
//!
//! Invariant: `bucketsctl master-key set-aside`, which continues with a new key, is advised only if every
//! node has reported that none of its master keys decrypts the deployment key.

use crate::status::concern_builder::concern;
use buckets_admin_api::{Concern, Severity};
use buckets_engine::api::SealState;
use buckets_engine::object::status::{NodeStatus, PeerStatus};
use buckets_engine::object::store::Store;
use buckets_engine::report::{NodeReport, work};
use std::path::Path;

pub(super) fn lacks_key(report: &NodeReport) -> bool {
    report.failing.contains_key(work::DECRYPT_KEY)
}

/// Returns a concern if any node is missing the master key. `bucketsctl master-key set-aside` appears in the
/// text and not in the `command` field, because nobody should run it without reading the explanation.
pub(super) fn of_missing_key(store: &Store, status: &NodeStatus) -> Option<Concern> {
    let users = match store.seal_state() {
        SealState::UnderKey | SealState::Unfinished => "all access keys except root's get status 503, and ",
        SealState::UnderSecret | SealState::Due => "",
    };
    let is_lacking = |node: &&PeerStatus| node.report.as_ref().is_some_and(lacks_key);
    let lacking: Vec<&str> = status.nodes.iter().filter(is_lacking).map(|node| node.name.as_str()).collect();
    let place = match lacking.len() {
        // A gateway is not listed in `status.nodes`, so check its own report separately.
        0 if lacks_key(&status.own) => "this gateway".to_owned(),
        0 => return None,
        count if count < status.nodes.len() => lacking.join(", "),
        _ => {
            let detail = "objects cannot be encrypted or decrypted; put the former master key or secret back, and reload the nodes, or restart \
                          them if the key is in a variable; then follow \"Change the master key\" in docs/reference/encryption.md; if the key is lost, go on \
                          with a new one, which keeps the old objects in case it turns up: bucketsctl master-key set-aside";
            return Some(concern(
                Severity::Critical,
                "no node has the master key of this deployment",
                format!("{users}{detail}"),
            ));
        }
    };
    let detail = "objects cannot be encrypted or decrypted there; configure the master keys of the other nodes there, and reload; if you \
                  are changing the master key, restart no further node, and finish with `bucketsctl master-key drop-former`";
    Some(concern(
        Severity::Critical,
        format!("the master key is missing on {place}"),
        format!("{users}{detail}"),
    ))
}

/// Returns a concern if root's keys lie in `file`, in a data folder, and so undo what the master key protects.
/// Without such a master key, the disks reveal all secrets anyway.
pub(super) fn of_root_keys(store: &Store, file: Option<&Path>) -> Option<Concern> {
    let file = file?;
    if !store.has_own_master_key() {
        return None;
    }
    let detail = format!(
        "whoever gets the disk can read {}, and sign in as root; restart the node with new keys in MINIO_ROOT_USER and MINIO_ROOT_PASSWORD, \
         or in BUCKETS_ROOT_ACCESS_KEY and BUCKETS_ROOT_SECRET_KEY",
        file.display()
    );
    Some(concern(Severity::Warning, "root's keys lie in a data folder", detail))
}

pub(super) fn of_keys_set_aside(count: usize) -> Option<Concern> {
    let detail = "objects that were encrypted before cannot be read; if you find the key, add it to the master keys of all nodes, and reload them";
    (count > 0).then(|| concern(Severity::Note, "a lost master key was set aside", detail))
}

/// Returns a concern if the deployment uses encryption although its disks reveal the master key, unless the
/// operator has accepted that. The command that retires the key is in the text, because a restart comes first.
pub(super) fn of_stored_key(store: &Store, status: &NodeStatus) -> Option<Concern> {
    let protects_secrets = matches!(store.seal_state(), SealState::UnderKey | SealState::Unfinished);
    if store.check_stored_key().is_ok() || !(store.uses_encryption() || protects_secrets) {
        return None;
    }
    let (restart, retire) = if store.stored_keys().has_file_of_operator {
        (
            "move your key file out of the data folder, and restart all nodes with its new path",
            "then put a new key into the file, because the disk may keep the former key, and run `bucketsctl master-key \
             replace-deployment-key`",
        )
    } else {
        (
            "restart all nodes with a key of your own in MINIO_KMS_SECRET_KEY, BUCKETS_MASTER_KEYS or master_keys",
            "then run `bucketsctl master-key retire-stored`",
        )
    };
    let new_key = if store.stored_keys().has_file_of_operator { ", and with a new key in it" } else { "" };
    let accept = "to encrypt with the stored key instead, restart all nodes with --accept-stored-master-key";
    Some(match status.deployment_key {
        Some(_) => concern(
            Severity::Warning,
            "a master key in the data folders decrypts the encrypted objects",
            format!("{restart}; {retire}; {accept}"),
        ),
        None => concern(
            Severity::Warning,
            "uploads that need encryption are refused, because the master key lies in the data folders",
            format!("{restart}{new_key}; {accept}"),
        ),
    })
}
