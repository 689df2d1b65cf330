//! The information that `bucketsctl info` shows about the SFTP server of the answering node.

use super::concern_builder::{concern, count};
use buckets_admin_api::{Concern, Severity, SftpInfo};
use buckets_sftp::Status;

pub(super) fn info(status: &Status) -> SftpInfo {
    SftpInfo {
        address: status.address().to_string(),
        host_key: status.host_key().to_owned(),
        sessions: status.sessions(),
    }
}

pub(super) fn concerns(status: &Status) -> Vec<Concern> {
    let mut all = Vec::new();
    if let waiting @ 1.. = status.waiting_opens() {
        let title = format!("SFTP has no memory now to open {}", count(waiting, "file"));
        let detail = "clients wait until other clients close their files: let them transfer fewer files at once, or give the node more memory";
        all.push(concern(Severity::Warning, title, detail));
    }
    for problem in status.key_file_problems() {
        all.push(concern(Severity::Warning, "some keys for SFTP logins cannot be used", problem));
    }
    all
}
