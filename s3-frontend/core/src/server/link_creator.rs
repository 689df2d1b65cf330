//! Loads the creator of a link, as the caller of the requests through that link.
//!
//! What must hold: the creator is looked up like the sender of a signed request. So a link ends with everything
//! that ends its creator's access key or session, including a new secret key.

use crate::protocol::s3::error::{Code, S3Result};
use crate::server::Shared;
use buckets_engine::api::BucketInfo;
use buckets_identity::link::{Link, hash_of, record_name};
use buckets_identity::sites::denial_record;
use buckets_identity::{Caller, LinkScope, get};
use std::rc::Rc;
use std::sync::Arc;

/// Returns the caller of the link `name`. The code that calls this function must compare the link's secret.
pub(super) fn find(shared: &Shared, name: &str, unix_ms: u64) -> S3Result<Rc<Caller>> {
    let callers = &shared.access.callers;
    callers.find_link(name, unix_ms, || {
        let link: Link = get(&callers.records(), name).ok_or(Code::AccessDenied)?;
        load(shared, name, &link, unix_ms)
    })
}

/// Builds the caller of the link `name`. Fails if the link is suspended or has expired, or has lost its creator or
/// its bucket.
pub fn load(shared: &Shared, name: &str, link: &Link, unix_ms: u64) -> S3Result<Caller> {
    // The visitor learns only whether another attempt may help.
    match examine(shared, name, link, unix_ms).map_err(|error| error.code)? {
        Ok(caller) if !link.is_suspended => Ok(caller),
        _ => Err(Code::AccessDenied.into()),
    }
}

/// Builds the caller of the link `name`, even if the link is suspended, or says why the link has ended. The outer
/// error means that this cannot be found out now.
pub fn examine(
    shared: &Shared,
    name: &str,
    link: &Link,
    unix_ms: u64,
) -> S3Result<Result<Caller, &'static str>> {
    const OTHER_ROOT_KEYS: &str = "it was made with other root keys";
    if link.is_expired(unix_ms) {
        return Ok(Err("it has expired"));
    }
    // A change that this site has refused from another site may be the link's revocation.
    if shared.access.callers.records().contains_key(&denial_record(&record_name(name))) {
        return Ok(Err("this site has refused another site's change of it"));
    }
    let Some(bucket) = bucket_of(shared, link) else { return Ok(Err("its bucket is gone")) };
    let Some(secrets) = link.secrets(name, |name, sealed| shared.store.decrypt_secret(name, sealed)) else {
        shared.store.check_seal()?;
        return Ok(Err("its secret cannot be decrypted"));
    };
    let token = link.is_of_session.then_some(secrets.proof.as_str());
    let is_of_root_key = !link.is_of_session && !secrets.proof.is_empty();
    let creator = match shared.access.callers.find(&link.access_key, token, unix_ms) {
        Ok((creator, _)) => creator,
        Err(error) if error.code.status() >= 500 => return Err(error),
        Err(_) if is_of_root_key => return Ok(Err(OTHER_ROOT_KEYS)),
        Err(_) if link.is_of_session => return Ok(Err("its session has ended, or is one of another site")),
        Err(_) => return Ok(Err("its access key or user is disabled or gone")),
    };
    let has_same_secret_key = creator.key_version() == link.key_version
        && (link.is_of_session || has_root_proof(shared, &creator, &secrets.proof));
    if !has_same_secret_key {
        return Ok(Err(if is_of_root_key {
            OTHER_ROOT_KEYS
        } else {
            "its access key has another secret key"
        }));
    }
    if shared.options.minio.check_root_access(&creator).is_err() {
        return Ok(Err("the root user is disabled"));
    }
    let scope = LinkScope::new(name, hash_of(&secrets.secret), link, *bucket.id.as_bytes());
    Ok(Ok(creator.confined_to(link, scope)))
}

/// Whether the `proof` of a link fits its creator. The proof is empty unless the creator is root's key.
fn has_root_proof(shared: &Shared, creator: &Caller, proof: &str) -> bool {
    match creator.root_proof().parse() {
        Ok(fingerprint) => shared.access.callers.root_proofs.matches(proof, fingerprint),
        Err(_) => proof.is_empty(),
    }
}

/// Returns the bucket for which `link` was created, or that bucket's copy at this site. A later bucket with the
/// same name does not count.
pub fn bucket_of(shared: &Shared, link: &Link) -> Option<Arc<BucketInfo>> {
    shared.store.cached_bucket(&link.bucket).filter(|bucket| {
        bucket.id.to_string() == link.bucket_id
            || shared.services.birth_of_bucket(shared, bucket).is_some_and(|birth| birth == link.bucket_birth)
    })
}

/// Looks up the sender of a running request again, so that recent changes to its credentials and policies apply.
/// `token` is the request's session token.
pub(super) fn newest(shared: &Shared, caller: &Caller, token: Option<&str>) -> S3Result<Rc<Caller>> {
    let unix_ms = shared.env.unix_millis();
    match &caller.link {
        Some(scope) => find(shared, &scope.name, unix_ms),
        None => Ok(shared.access.callers.find_again(caller, token, unix_ms)?.0),
    }
}
