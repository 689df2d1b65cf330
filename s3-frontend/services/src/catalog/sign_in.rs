//! Authenticates a catalog request, either by its Signature Version 4 or by a bearer token from
//! [`super::oauth`].
//!
//! What must hold:
//! - A signed request is not executed until its body has been verified against the signed hash.
//! - A body is read before its sender is authenticated only if no header contains that hash, and then only
//!   within the limits of [`ReadingBodies`].

use crate::AllServices;
use crate::admin::aws_query::ReadingBodies;
use crate::warehouse::error::{CatalogError, CatalogResult};
use buckets_identity::Caller;
use buckets_s3_core::protocol::http::head::Framing;
use buckets_s3_core::protocol::s3::auth::SignatureScheme;
use buckets_s3_core::protocol::s3::auth::signing::sha256;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::call::{SignatureInfo, SignaturePlace};
use buckets_s3_core::server::logs::refused_signatures;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::services::catalog::{Document, Request};
use futures::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;

/// The maximum size of a body that must be read before the signature can be verified, because no header
/// contains its hash. Anybody who knows an access key id can send such a body.
const UNVERIFIED_BYTES_MAX: usize = 1 << 20;

/// The first two parts of a JWT, `{"alg":"none"}` and `{"exp":1}`, which are prepended to tokens for the
/// Iceberg Java library so that they look like expired JWTs.
///
/// That library renews an expired JWT directly with the secret key. For any other token, it first tries six
/// times to renew with the token itself. The library renews a prefixed token immediately, and follows
/// `expires_in` from then on.
pub(super) const JAVA_TOKEN_PREFIX: &str = "eyJhbGciOiJub25lIn0.eyJleHAiOjF9.";

/// The signature details that policy conditions see for a request that is authenticated by a bearer token or
/// a secret key.
pub(super) const BEARER: SignatureInfo =
    SignatureInfo { place: SignaturePlace::Header, scheme: SignatureScheme::Bearer, age_ms: None };

/// The authenticated sender of a request, and the data for the checks that remain once the body has arrived.
pub(super) struct Proof<'a> {
    pub(super) caller: Rc<Caller>,
    pub(super) signature: SignatureInfo,
    /// The body, if the signature could not be verified without it.
    pub(super) body: Option<Document<'a>>,
    /// The hash that the body must have.
    body_hash: Option<[u8; 32]>,
    session_token: Option<String>,
}

impl Proof<'_> {
    /// Verifies the body's hash, and returns the caller. The caller is looked up again, because receiving the
    /// body may have taken a long time.
    pub(super) fn confirm(&self, shared: &Shared, body: &[u8]) -> CatalogResult<Rc<Caller>> {
        if self.body_hash.is_some_and(|hash| hash != sha256(body).as_ref()) {
            return Err(CatalogError::invalid("The body does not have the hash in x-amz-content-sha256."));
        }
        let token = self.session_token.as_deref();
        let found = shared.access.callers.find_again(&self.caller, token, shared.env.unix_millis());
        Ok(found.map_err(CatalogError::unauthorized)?.0)
    }
}

pub(super) async fn authenticate<'a>(
    shared: &Shared,
    request: &Request<'_>,
    body: &mut RequestBody<'a>,
) -> CatalogResult<Proof<'a>> {
    let proof = match request.head.header("authorization").and_then(|header| header.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => of_token(shared, request, token),
        Some(_) => of_signature(shared, request, body).await,
        None => Err(Code::AccessDenied
            .with_message("Sign the request, or send a token of /_iceberg/v1/oauth/tokens.")),
    };
    let proof = proof.map_err(|error| refused(shared, request, error))?;
    accept(shared, request, &proof.caller)?;
    Ok(proof)
}

/// Records a successful authentication in the metrics and as the key's last use. Fails if the caller is the
/// root user and root access is turned off.
pub(super) fn accept(shared: &Shared, request: &Request<'_>, caller: &Caller) -> S3Result<()> {
    shared.counters().authenticated(true);
    shared.options.minio.check_root_access(caller)?;
    caller.last_use.note(request.context.unix_ms);
    Ok(())
}

/// Counts and logs a failed authentication, and converts the error for the client.
pub(super) fn refused(shared: &Shared, request: &Request<'_>, error: S3Error) -> CatalogError {
    if error.code == Code::MaxMessageLengthExceeded {
        return error.into();
    }
    shared.counters().count_authentication(Some(&error));
    refused_signatures::log(&shared.refused_signatures, shared.env.now(), request.context.client, &error);
    CatalogError::unauthorized(error)
}

fn of_token(shared: &Shared, request: &Request<'_>, token: &str) -> S3Result<Proof<'static>> {
    let callers = &shared.access.callers;
    callers.check_loaded()?;
    let key = callers.key_of_tokens()?;
    let token = token.trim();
    let token =
        key.open_bearer(token.strip_prefix(JAVA_TOKEN_PREFIX).unwrap_or(token)).ok_or(Code::InvalidToken)?;
    let session = key.open(&token).ok_or(Code::InvalidToken)?;
    let (caller, _) = callers.find(&session.access_key, Some(&token), request.context.unix_ms)?;
    Ok(Proof { caller, signature: BEARER, body: None, body_hash: None, session_token: Some(token) })
}

async fn of_signature<'a>(
    shared: &Shared,
    request: &Request<'_>,
    body: &mut RequestBody<'a>,
) -> S3Result<Proof<'a>> {
    let unverified = request.signature(shared)?;
    let body_hash = unverified.announced_hash();
    let (body, (caller, signature)) = match body_hash {
        Some(hash) => (None, unverified.verify(shared, &hash)?),
        None => {
            let bodies = &AllServices::from_shared(shared).query_bodies;
            let body = read_unverified(shared, request, body, bodies, UNVERIFIED_BYTES_MAX).await?;
            let verified = unverified.verify(shared, sha256(&body).as_ref())?;
            (Some(body), verified)
        }
    };
    let session_token = request.head.header("x-amz-security-token").map(str::to_owned);
    Ok(Proof { caller, signature, body, body_hash, session_token })
}

/// Reads the body of a request whose sender is not authenticated yet.
pub(super) async fn read_unverified<'a>(
    shared: &Shared,
    request: &Request<'_>,
    body: &mut RequestBody<'a>,
    bodies: &ReadingBodies,
    bytes_max: usize,
) -> S3Result<Document<'a>> {
    let read = request.read_unverified(shared, body, bytes_max);
    if request.head.framing() == Framing::None {
        return read.await;
    }
    match select(pin!(read), bodies.begin(request.context.client)?).await {
        Either::Left((document, _)) => document,
        Either::Right(_) => Err(Code::SlowDown.into()),
    }
}
