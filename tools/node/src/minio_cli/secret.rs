//! The key with which the nodes recognize each other at the first start. It is derived from root's keys, and is
//! never stored.

use crate::cluster::SECRET_BYTES;
use crate::keys::credentials::Credentials;
use argon2::{Algorithm, Argon2, Block, Params, Version};
use sha2::{Digest, Sha256};

/// Argon2 memory cost. The first messages let an eavesdropper test passwords, so each test has to be expensive. This
/// amount fits into a 256 MiB container, because no core is running yet.
const MEMORY_KIB: u32 = 64 << 10;
const PASSES: u32 = 3;

/// Derives the key from root's keys with Argon2id. `layout` contains everything else that the
/// nodes must agree on, and goes into the salt.
pub(super) fn derive(root: &Credentials, layout: &str) -> [u8; SECRET_BYTES] {
    let salt = Sha256::digest(format!("buckets: secret between nodes\n{}\n{layout}", root.access_key));
    let mut secret = [0; SECRET_BYTES];
    let derived = Params::new(MEMORY_KIB, PASSES, 1, Some(SECRET_BYTES)).and_then(|params| {
        let blocks = vec![Block::default(); params.block_count()];
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        argon2.hash_password_into_with_memory(root.secret_key.as_bytes(), &salt, &mut secret, blocks)
    });
    assert!(derived.is_ok(), "the settings are valid, and no password has 4 GiB");
    secret
}
