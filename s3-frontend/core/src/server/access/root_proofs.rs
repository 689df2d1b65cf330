//! The proofs with which a session or a link shows that root's secret key has not changed since its creation.
//!
//! A *plain* proof is the fingerprint of root's secret key, as a decimal number. Whoever has a plain proof can
//! test guesses of that key very quickly. A *hardened* proof is `SALT:HASH`, with a slow hash of the fingerprint.
//!
//! What must hold: a proof is hardened without root's secret key, so proofs of former keys are hardened, too.

use buckets_engine::object::store::Store;
use std::cell::RefCell;

/// The first format level at which all nodes understand hardened proofs.
const LEVEL: u16 = 13;

/// Computes the slow hash of a fingerprint with a salt. The function is slow only once for the same arguments.
pub type SlowHash = fn(fingerprint: u64, salt: &str) -> u64;

/// Hardens and checks proofs on one core.
pub struct RootProofs {
    store: Store,
    slow_hash: SlowHash,
    /// The last hardened proof that has matched, and its fingerprint. Each request of a session is checked.
    matched: RefCell<Option<(String, u64)>>,
}

impl RootProofs {
    pub(super) fn new(store: Store, slow_hash: SlowHash) -> RootProofs {
        RootProofs { store, slow_hash, matched: RefCell::default() }
    }

    /// Whether the format level allows hardened proofs.
    pub fn may_harden(&self) -> bool {
        self.store.topology().level >= LEVEL
    }

    /// Returns the hardened proof of `fingerprint`, or `None` while the format level is too low. The salt is the
    /// id of the deployment.
    pub fn harden(&self, fingerprint: u64) -> Option<String> {
        self.may_harden().then(|| self.with_salt(fingerprint, &self.store.deployment_id()))
    }

    /// Whether `proof`, which is plain or hardened, belongs to `fingerprint`. A proof from a backup has the salt
    /// of another deployment.
    pub fn matches(&self, proof: &str, fingerprint: u64) -> bool {
        let Some((salt, _)) = proof.split_once(':') else { return proof.parse() == Ok(fingerprint) };
        if self.matched.borrow().as_ref().is_some_and(|known| known.0 == proof && known.1 == fingerprint) {
            return true;
        }
        let is_match = self.with_salt(fingerprint, salt) == proof;
        if is_match {
            self.matched.replace(Some((proof.to_owned(), fingerprint)));
        }
        is_match
    }

    fn with_salt(&self, fingerprint: u64, salt: &str) -> String {
        format!("{salt}:{:016x}", (self.slow_hash)(fingerprint, salt))
    }
}
