//! Keeps plain [proofs of root's secret key](buckets_s3_core::server::access::root_proofs) out of everything that
//! is stored: the secrets of links, and the session tokens in links and batch jobs.
//!
//! What must hold: hardening a proof never changes whether its link or job works.

use crate::batch::record::{JobRecord, update};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_identity::link::{self, Link};
use buckets_identity::{Session, list};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::auth::signing::sha256;
use buckets_s3_core::server::Shared;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The cost of Argon2id, which is OWASP's recommendation for passwords. A core computes the hash itself, which
/// takes some tens of milliseconds once in the life of a process.
const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;
/// The number of hashes that a process remembers. Each root key needs one, and one more for each deployment
/// from whose backup links were restored.
const REMEMBERED_MAX: usize = 256;
/// The number of links in one change of identity records. A link can contain a session token.
const LINKS_PER_CHANGE: usize = 100;

/// See [`buckets_s3_core::server::access::root_proofs::SlowHash`].
pub(crate) fn slow_hash(fingerprint: u64, salt: &str) -> u64 {
    static REMEMBERED: Mutex<VecDeque<(u64, String, u64)>> = Mutex::new(VecDeque::new());
    // The lock is held during the computation, so that only one core at a time needs the memory.
    let mut remembered = REMEMBERED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((.., hash)) = remembered.iter().find(|known| known.0 == fingerprint && known.1 == salt) {
        return *hash;
    }
    let mut hash = [0; 8];
    let computed = Params::new(MEMORY_KIB, PASSES, 1, Some(hash.len())).and_then(|params| {
        let blocks = vec![Block::default(); params.block_count()];
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let salt = sha256(salt.as_bytes());
        argon2.hash_password_into_with_memory(&fingerprint.to_be_bytes(), salt.as_ref(), &mut hash, blocks)
    });
    assert!(computed.is_ok(), "the settings and all lengths are constant and valid");
    let hash = u64::from_be_bytes(hash);
    remembered.truncate(REMEMBERED_MAX - 1);
    remembered.push_front((fingerprint, salt.to_owned(), hash));
    hash
}

/// Returns `session` with a hardened proof, or `None` if it has no plain proof or the format level is too low.
pub(crate) fn hardened_session(shared: &Shared, session: &Session) -> Option<Session> {
    let root_proof = Some(shared.access.callers.root_proofs.harden(session.root_secret?)?);
    Some(Session { root_secret: None, root_proof, ..session.clone() })
}

/// Returns a token of the same session with a hardened proof. Returns `None` if [`hardened_session`] does.
fn hardened_token(shared: &Shared, token: &str) -> Option<String> {
    let key = shared.access.callers.session_key()?;
    let session = hardened_session(shared, &key.open(token)?)?;
    let [nonce @ .., _, _, _, _] = shared.env.random_id();
    Some(key.seal(&session, &key.claims(token)?, nonce))
}

/// Returns the form in which to store the [`link::LinkSecrets::proof`] of a link, or `None` if that is `proof`.
pub(crate) fn hardened_proof(shared: &Shared, proof: &str) -> Option<String> {
    match proof.parse() {
        Ok(fingerprint) => shared.access.callers.root_proofs.harden(fingerprint),
        Err(_) => hardened_token(shared, proof),
    }
}

/// Splits the decrypted secret `text` of the record `name` into the link's secret and proof. Returns `None` unless
/// the record is a link.
fn split_secret_of_link<'a>(name: &str, text: &'a str) -> Option<(&'a str, &'a str)> {
    if name.starts_with(link::PREFIX) { text.split_once(' ') } else { None }
}

/// Returns the form in which to store the decrypted secret `text` of the record `name`, or `None` if that is
/// `text`.
pub(crate) fn hardened_secret(shared: &Shared, name: &str, text: &str) -> Option<String> {
    let (secret, proof) = split_secret_of_link(name, text)?;
    Some(format!("{secret} {}", hardened_proof(shared, proof)?))
}

/// Returns the decrypted secret `text` of the record `name` for another site. The proof is sent in its plain
/// form, which every release understands, and the other site hardens it with its own salt.
pub(crate) fn secret_for_site(shared: &Shared, name: &str, text: String) -> String {
    let fingerprint = shared.options.root_key.load().fingerprint();
    match split_secret_of_link(name, &text) {
        Some((secret, proof)) if shared.access.callers.root_proofs.matches(proof, fingerprint) => {
            format!("{secret} {fingerprint}")
        }
        _ => text,
    }
}

/// Hardens the plain proofs that were stored before the format level allowed hardened proofs.
pub(crate) async fn harden_stored(shared: &Shared) -> Result<(), ObjectError> {
    if !shared.access.callers.root_proofs.may_harden() {
        return Ok(());
    }
    harden_links(shared).await?;
    harden_jobs(shared).await
}

async fn harden_links(shared: &Shared) -> Result<(), ObjectError> {
    if list::<Link>(&shared.access.callers.records()).next().is_none() {
        return Ok(());
    }
    let sealer = shared.store.sealer().await;
    let records = shared.access.callers.records();
    let mut changes = Vec::new();
    for (name, link) in list::<Link>(&records) {
        let name = link::record_name(name);
        let sealed = STANDARD.decode(&link.sealed_secret).unwrap_or_default();
        if let Some(sealed) =
            sealer.rewrite(&name, &sealed, |opened| hardened_secret(shared, &name, &opened.text))
        {
            let next = Some(to_json(&Link { sealed_secret: STANDARD.encode(sealed), ..link }).into());
            let present = records.get(&name).cloned();
            changes.push(IdentityChange { name, present, next, needs_no_buckets_of: None });
        }
        shared.env.yield_if_needed().await;
    }
    for some in changes.chunks(LINKS_PER_CHANGE) {
        sealer.commit(some.to_vec()).await?;
    }
    Ok(())
}

async fn harden_jobs(shared: &Shared) -> Result<(), ObjectError> {
    for id in shared.store.jobs().keys() {
        let harden =
            |job: &mut JobRecord| hardened_token(shared, &job.token).map(|token| job.token = token).is_some();
        match update(&shared.store, id, harden).await {
            // This version cannot read the record, so no earlier release has written a token into it.
            Ok(_) | Err(ObjectError::Conflict(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_hash_keeps_its_value_and_depends_on_the_salt() {
        assert_eq!(slow_hash(7, "salt"), 0xb24a_93a7_9685_9d2c);
        assert_ne!(slow_hash(7, "pepper"), slow_hash(7, "salt"));
    }
}
