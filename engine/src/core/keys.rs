//! The encryption keys of a core. `root::deployment_key` describes how they are used.

use crate::body::encryption::{DeploymentKeys, GivenMasterKeys, NodeMasterKeys};
use crate::body::key_service::{KeyService, ServiceKeys};
use crate::body::secrets::Secrets;
use crate::net::peers::SecretFile;
use buckets_peer::SharedSecrets;
use buckets_ring::id::DeploymentId;
use buckets_rpc::secret_transfer::TransferKey;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

const MASTER_KEY_LABEL: &[u8] = b"buckets: master key of bodies";

pub(crate) struct Keys {
    /// The keys that encrypt and decrypt the secret keys of users.
    pub(crate) secrets: Secrets,
    /// The cluster file, if this node may write a new secret into it.
    pub(crate) secret_file: Option<Arc<dyn SecretFile>>,
    /// The key for which another node is about to encrypt a new secret.
    pub(crate) transfer: Cell<Option<TransferKey>>,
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
        let all = secrets.clone();
        let derive_former = move || Some(*all.as_ref()?.load().former.as_ref()?.derive_key(MASTER_KEY_LABEL));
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
            secret_file: None,
            transfer: Cell::new(None),
            master: NodeMasterKeys::new(master, Box::new(derive)).with_former_secret(Box::new(derive_former)),
            service: service.map(ServiceKeys::new),
            deployment: RefCell::new(None),
        }
    }
}
