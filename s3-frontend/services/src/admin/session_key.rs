//! Makes session tokens.

use super::identity_change::{ChangeError, change};
use crate::root_proofs::hardened_session;
use buckets_engine::api::ObjectError;
use buckets_identity::{Session, SessionKey};
use buckets_s3_core::server::call::Call;
use std::rc::Rc;

/// Creates the token of a session. `claims` are the claims that an identity provider has made about the
/// session's holder.
pub(crate) async fn seal_session(
    call: &Call<'_>,
    session: &Session,
    claims: &[(String, String)],
) -> Result<String, ChangeError> {
    let hardened = hardened_session(call, session);
    Ok(session_key(call).await?.seal(hardened.as_ref().unwrap_or(session), claims, nonce(call)))
}

/// Creates the OAuth bearer token of a session.
pub(crate) async fn seal_bearer(
    call: &Call<'_>,
    session: &Session,
    claims: &[(String, String)],
) -> Result<String, ChangeError> {
    let token = seal_session(call, session, claims).await?;
    Ok(session_key(call).await?.seal_bearer(&token, nonce(call)))
}

fn nonce(call: &Call<'_>) -> [u8; 12] {
    let mut nonce = [0; 12];
    nonce.copy_from_slice(&call.env.random_id()[..12]);
    nonce
}

/// Returns the key that encrypts session tokens, and creates it on first use. A stored key that this node
/// cannot decrypt is replaced: the deployment's secret has changed, which has already invalidated all tokens. A
/// node that only lacks the master key replaces nothing, because it cannot encrypt a new key either.
pub(crate) async fn session_key(call: &Call<'_>) -> Result<Rc<SessionKey>, ChangeError> {
    let callers = &call.access.callers;
    if let Some(key) = callers.session_key() {
        return Ok(key);
    }
    change(call, |edit| {
        let known = SessionKey::load(edit.records(), |name, sealed| call.store.decrypt_secret(name, sealed));
        edit.create_session_secret(known.is_none())
    })
    .await?;
    let missing = || ObjectError::Unavailable("the key for session tokens is not known yet".into());
    callers.session_key().ok_or_else(|| ChangeError::Store(missing()))
}
