//! The clients with which `bucketsctl salvage` reaches the tiers and the key service of a stopped node.

use crate::config::ConfigFile;
use buckets_engine::salvage::Outside;
use buckets_integrations::{RemoteClients, Vault};
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

/// Starts the clients for tiers and for the key service. `config` is the node's configuration file, which
/// specifies where the key service is.
pub fn start(config: Option<&Path>) -> Result<Outside, Box<dyn Error>> {
    let mut outside = Outside { remotes: Some(Arc::new(RemoteClients::start()?)), ..Outside::default() };
    if let Some(kms) = config.map(ConfigFile::load).transpose()?.and_then(|file| file.kms) {
        outside.key_service = Some(Arc::new(Vault::start(&kms)?));
    }
    Ok(outside)
}
