//! How bodies are encrypted.

use super::DefaultEncryption;

/// How a body is to be encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Encryption {
    /// SSE-S3: the body's data key is encrypted under the deployment key.
    S3,
    /// SSE-KMS: like SSE-S3, but the body's data key is bound to a key id. A key from an external key service
    /// may be used instead of the deployment key.
    Kms {
        /// The KMS key id, or an empty string for the default key.
        key_id: String,
        /// See [`EncryptionScheme::Kms`].
        context: String,
        /// Whether the client wants S3 Bucket Keys. `None` uses the bucket's setting. See
        /// [`DefaultEncryption::bucket_key`].
        bucket_key: Option<bool>,
        /// See [`EncryptionScheme::Kms`].
        has_two_layers: bool,
    },
    /// SSE-C: encrypted under a key that only the client has.
    Customer(CustomerKey),
}

impl Encryption {
    /// Returns the part of these settings that is stored with the object.
    pub fn scheme(&self) -> EncryptionScheme {
        match self {
            Encryption::S3 => EncryptionScheme::S3,
            Encryption::Kms { key_id, context, bucket_key, has_two_layers } => EncryptionScheme::Kms {
                key_id: key_id.clone(),
                context: context.clone(),
                // AWS does not support bucket keys with dual-layer encryption.
                bucket_key: bucket_key.unwrap_or(false) && !has_two_layers,
                has_two_layers: *has_two_layers,
            },
            Encryption::Customer(key) => EncryptionScheme::Customer { key_md5: key.md5 },
        }
    }

    /// Whether a body that was encrypted with `scheme` satisfies this requested encryption. If the request
    /// names no KMS key or no context, any key or context matches.
    pub(crate) fn is_met_by(&self, scheme: &EncryptionScheme) -> bool {
        let is_right = |asked: &str, known: &str| asked.is_empty() || asked == known;
        match (self, scheme) {
            (Encryption::S3, EncryptionScheme::S3) => true,
            (
                Encryption::Kms {
                    key_id: asked_key,
                    context: asked_context,
                    has_two_layers: asks_for_two,
                    ..
                },
                EncryptionScheme::Kms { key_id, context, has_two_layers, .. },
            ) => {
                asks_for_two == has_two_layers
                    && is_right(asked_key, key_id)
                    && is_right(asked_context, context)
            }
            (Encryption::Customer(key), EncryptionScheme::Customer { key_md5 }) => key.md5 == *key_md5,
            _ => false,
        }
    }
}

impl From<&DefaultEncryption> for Encryption {
    fn from(default: &DefaultEncryption) -> Encryption {
        match &default.kms_key_id {
            Some(key_id) => Encryption::Kms {
                key_id: key_id.clone(),
                context: String::new(),
                bucket_key: Some(default.bucket_key),
                has_two_layers: default.has_two_layers,
            },
            None => Encryption::S3,
        }
    }
}

/// How a body was encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EncryptionScheme {
    /// See [`Encryption::S3`].
    S3,
    /// See [`Encryption::Kms`].
    Kms {
        /// The KMS key id, or an empty string for the default key.
        key_id: String,
        /// The encryption context that the client specified, as JSON. The data key can only be decrypted with
        /// the same context.
        context: String,
        /// Only stored and returned, without any effect, like [`DefaultEncryption::bucket_key`].
        bucket_key: bool,
        /// The body is encrypted twice, each time with a key of its own (DSSE-KMS).
        has_two_layers: bool,
    },
    /// See [`Encryption::Customer`].
    Customer {
        /// MD5 of the key.
        key_md5: [u8; 16],
    },
}

/// A key that a client sends with each request (SSE-C).
#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey {
    key: [u8; 32],
    /// MD5 of the key.
    pub md5: [u8; 16],
}

impl CustomerKey {
    /// Wraps a key, and computes its MD5.
    pub fn new(key: [u8; 32]) -> CustomerKey {
        use md5::Digest;
        CustomerKey { key, md5: md5::Md5::digest(key).into() }
    }

    pub(crate) fn key(&self) -> &[u8; 32] {
        &self.key
    }
}

impl std::fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CustomerKey")
    }
}

/// Which key of the deployment encrypts new data keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeploymentKeyStatus {
    /// The key's sequence number. The first key has number 1, and each replacement adds one.
    pub number: u16,
    /// When this key replaced the previous key, or `None` for the first key.
    pub replaced_unix_ms: Option<u64>,
    /// The number of master keys that can decrypt this key.
    pub master_keys: usize,
}

/// Whether the deployment's secret has to be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretState {
    /// Nothing has to be done.
    Settled,
    /// An earlier release has derived the secret from the first root password.
    FromPassword,
    /// A replacement is in progress, or was interrupted.
    BeingReplaced,
}

/// Which key encrypts the stored secrets, such as the secret keys of users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealState {
    /// The deployment's secret or id does, and the deployment key would not protect them better.
    UnderSecret,
    /// The deployment's secret or id does, although the disks reveal it and do not reveal the master key.
    Due,
    /// The deployment key does, but some secrets may still be encrypted with a former key.
    Unfinished,
    /// The current deployment key does.
    UnderKey,
}

/// The result of replacing the deployment's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedKey {
    /// The new key.
    pub key: DeploymentKeyStatus,
    /// The nodes that have not confirmed the new key. They may keep using the previous key until they can
    /// reach the other nodes again.
    pub late_nodes: Vec<String>,
}
