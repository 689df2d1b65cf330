//! Fetches the cluster file for a node with empty folders, which has lost its own copy. The file is requested
//! from a running node, at the S3 port and with root's keys.

use super::layout::Layout;
use crate::cluster::ClusterFile;
use crate::keys::credentials::Credentials;
use buckets_admin_api::NEW_DISK_SETTINGS_PATH;
use buckets_client::{AdminClient, Trust};
use buckets_ring::TopologyJson;
use buckets_ring::endpoint::NodeAddress;
use buckets_s3_services::decrypt_new_disk_settings;
use std::error::Error;
use std::path::{Path, PathBuf};

/// The cluster file and topology that a running node has sent. Does not implement `Debug`, because `text`
/// contains the deployment's secret.
pub(crate) struct Fetched {
    pub(super) file: ClusterFile,
    pub(crate) text: String,
    pub(crate) topology: TopologyJson,
}

pub(super) struct RunningNodes<'a> {
    pub(super) layout: &'a Layout,
    pub(super) own: &'a NodeAddress,
    pub(super) root: &'a Credentials,
    pub(super) region: &'a str,
    /// For HTTPS: folders and files with the certificates to trust.
    pub(super) trusted: Option<&'a [PathBuf]>,
}

impl RunningNodes<'_> {
    /// Fetches the cluster file and topology from the first other node that answers. `path` is where the
    /// cluster file belongs locally. The error lists why each node failed.
    pub(super) fn fetch(&self, path: &Path) -> Result<Fetched, String> {
        let mut errors = Vec::new();
        for node in self.layout.nodes().into_iter().filter(|node| *node != self.own) {
            for trust in self.trusts() {
                match self.fetch_from(node, trust, path) {
                    Ok(fetched) => return Ok(fetched),
                    Err(error) => errors.push(error.to_string()),
                }
            }
        }
        errors.dedup();
        Err(errors.join("; "))
    }

    /// Returns the trust settings to try, in order. `None` means plain HTTP.
    fn trusts(&self) -> Vec<Option<Trust>> {
        let Some(trusted) = self.trusted else { return vec![None] };
        let folders = trusted
            .iter()
            .filter_map(|path| if path.is_file() { path.parent() } else { Some(path.as_path()) });
        folders.map(|folder| Some(Trust::Folder(folder.to_owned()))).collect()
    }

    fn fetch_from(
        &self,
        node: &NodeAddress,
        trust: Option<Trust>,
        path: &Path,
    ) -> Result<Fetched, Box<dyn Error>> {
        let authority = NodeAddress { port: node.port - self.layout.port_offset, ..node.clone() }.name();
        // The node's own certificate is passed as a CA, because otherwise no client could be created on a
        // machine that trusts no CA.
        let own_certificate = self.trusted.into_iter().flatten().find(|path| path.is_file());
        let client = match trust {
            Some(trust) => AdminClient::with_ca(
                &format!("https://{authority}"),
                self.root.clone(),
                self.region,
                own_certificate.map(PathBuf::as_path),
            )?
            .with_trust(&trust)?,
            None => AdminClient::new(&authority, self.root.clone(), self.region)?,
        };
        let answer = client.send("GET", NEW_DISK_SETTINGS_PATH, &[], b"")?;
        let text = decrypt_new_disk_settings(&answer, &self.root.secret_key)
            .and_then(|settings| settings.cluster_file)
            .ok_or_else(|| {
                format!("{authority} has no cluster file in its folders, so name one with --cluster")
            })?;
        let file = ClusterFile::parse(path, &text)?;
        let topology = client.topology()?;
        if topology.founding != file.topology().founding {
            return Err(format!("{authority} has answered for two deployments").into());
        }
        Ok(Fetched { file, text, topology })
    }
}
