//! The encryption keys of a core. `root::deployment_key` describes how they are used.

use crate::body::encryption::{DeploymentKeys, GivenMasterKeys, NodeMasterKeys};
use crate::body::key_service::{KeyService, ServiceKeys};
use crate::body::secrets::Secrets;
use buckets_peer::SharedSecrets;
use buckets_ring::id::DeploymentId;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

const MASTER_KEY_LABEL: &[u8] = b"buckets: master key of bodies";

pub(crate) struct Keys {
    /// Encrypts and decrypts the secret keys of users.
    pub(crate) secrets: Secrets,
    /// The master keys, which encrypt the deployment key.
    pub(crate) master: NodeMasterKeys,
    /// The keys that are kept by a key service, if one is configured.
    pub(crate) service: Option<ServiceKeys>,
    /// The deployment keys, as this core last decrypted them.
    pub(crate) deployment: RefCell<Option<Rc<DeploymentKeys>>>,
}

impl Keys {
    /// `secrets` are the secrets of the deployment, if it has any. `master` contains the configured master
    /// keys. If none are configured, they are derived from the secrets.
    pub(crate) fn new(
        deployment: DeploymentId,
        secrets: Option<SharedSecrets>,
        master: Option<Arc<GivenMasterKeys>>,
        service: Option<Arc<dyn KeyService>>,
    ) -> Keys {
        let of_users = Secrets::new(secrets.clone(), deployment);
        // The default master keys are derived from the secrets in the cluster file, so a stolen data disk
        // does not reveal them.
        let derive = move || match &secrets {
            Some(secrets) => {
                secrets.load().iter().map(|secret| *secret.derive_key(MASTER_KEY_LABEL)).collect()
            }
            None => Vec::new(),
        };
        Keys {
            secrets: of_users,
            master: NodeMasterKeys::new(master, Box::new(derive)),
            service: service.map(ServiceKeys::new),
            deployment: RefCell::new(None),
        }
    }
}
