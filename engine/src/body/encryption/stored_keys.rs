//! The master keys that anybody who has one of a node's disks can read or derive.

use super::{Key, KeyRecord, MasterKeys, NodeMasterKeys};

/// The master keys that lie in the data folders of a node, or follow from a file there.
#[derive(Clone, Debug, Default)]
pub struct StoredKeys {
    /// The keys of each key file in the folders. They decrypt even if other master keys are configured.
    pub files: Vec<MasterKeys>,
    /// Whether the folders contain the deployment's secret, from which master keys are derived.
    pub has_secret: bool,
    /// Whether the deployment has no secret, so that its id, which is on every disk, takes the secret's place.
    pub has_only_id: bool,
    /// Whether the operator has put one of the `files` there. Buckets never deletes such a file.
    pub has_file_of_operator: bool,
    /// Whether the operator accepts that these keys protect encrypted objects.
    pub are_accepted: bool,
}

impl StoredKeys {
    pub(super) fn keys_of_files(&self) -> impl Iterator<Item = Key> {
        self.files.iter().flat_map(|file| file.keys.iter().copied())
    }

    /// Whether each key of `file` is in one of [`StoredKeys::files`].
    pub fn includes(&self, file: &MasterKeys) -> bool {
        file.keys.iter().all(|key| self.keys_of_files().any(|stored| stored == *key))
    }
}

impl NodeMasterKeys {
    pub(crate) fn with_stored(self, stored: StoredKeys) -> NodeMasterKeys {
        NodeMasterKeys { stored, ..self }
    }

    pub(crate) fn with_former_secret(self, derive_former: Box<dyn Fn() -> Option<Key>>) -> NodeMasterKeys {
        NodeMasterKeys { derive_former, ..self }
    }

    /// Whether the master key that follows from the former secret decrypts the current key of the key record
    /// `sealed`.
    pub(crate) fn former_secret_opens(&self, sealed: &[u8]) -> bool {
        MasterKeys::new(Vec::from_iter((self.derive_former)()))
            .zip(KeyRecord::parse(sealed))
            .is_some_and(|(keys, record)| record.open(&keys).is_some())
    }

    /// Returns all keys that a disk of this node reveals, or `None` if there are none.
    fn on_disks(&self) -> Option<MasterKeys> {
        let derived = if self.stored.has_secret { (self.derive)() } else { Vec::new() };
        MasterKeys::new(self.stored.keys_of_files().chain(derived).collect())
    }

    /// Whether this node encrypts the deployment's key with a stored key.
    pub(crate) fn encrypts_with_stored(&self) -> bool {
        let (Some(stored), Ok(masters)) = (self.on_disks(), self.get()) else { return false };
        masters.keys.iter().any(|key| stored.keys.contains(key))
    }

    /// Whether this node has, or waits for, configured master keys, and encrypts with no stored key.
    pub(crate) fn are_of_operator(&self) -> bool {
        self.given.is_some() && !self.encrypts_with_stored()
    }

    /// Whether a stored key decrypts the current key of the key record `sealed`.
    pub(crate) fn stored_key_opens(&self, sealed: &[u8]) -> bool {
        self.on_disks()
            .zip(KeyRecord::parse(sealed))
            .is_some_and(|(keys, record)| record.open(&keys).is_some())
    }
}
