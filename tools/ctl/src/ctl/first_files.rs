//! Fetches the files that a node needs to start if all its disks are new, and stores the files on those disks
//! ([`buckets_tools_node::format::first_files`]).

use super::CtlError;
use buckets_admin_api::{NEW_DISK_SETTINGS_PATH, NewDiskSettings};
use buckets_client::{AdminClient, AdminClientError};
use buckets_ring::{Endpoint, TopologyJson};
use buckets_s3_services::decrypt_new_disk_settings;
use buckets_tools_node::format::first_files;

/// Fetches and decrypts the settings for new disks. Returns `None` if the client does not use the root
/// user's credentials.
pub(super) fn ask(client: &AdminClient) -> Result<Option<NewDiskSettings>, CtlError> {
    let answer = match client.send("GET", NEW_DISK_SETTINGS_PATH, &[], b"") {
        Err(AdminClientError::Refused { status: 403, .. }) => return Ok(None),
        answer => answer?,
    };
    let settings = decrypt_new_disk_settings(&answer, &client.credentials().secret_key);
    settings.map(Some).ok_or_else(|| CtlError::Answer("root's key does not decrypt it".to_owned()))
}

pub(super) fn store(
    disk: &Endpoint,
    topology: &TopologyJson,
    settings: Option<&NewDiskSettings>,
) -> Result<(), CtlError> {
    let cluster_file = settings.and_then(|settings| settings.cluster_file.as_deref());
    first_files::store(disk, topology, cluster_file).map_err(|error| {
        CtlError::Other(format!("{disk} is formatted, but the topology cannot be written to it: {error}"))
    })
}
