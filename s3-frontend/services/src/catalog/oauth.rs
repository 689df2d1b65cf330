//! `oauth/tokens`, which exchanges an access key and its secret key for a bearer token, for clients that
//! cannot sign requests.
//!
//! What must hold: a token is only issued for a secret key, so a token cannot extend its one-hour lifetime by
//! renewing itself. The token is a session of that access key, and becomes invalid with the key.

use super::sign_in::{self, BEARER, JAVA_TOKEN_PREFIX};
use crate::AllServices;
use crate::admin::session_key::seal_bearer;
use crate::warehouse::error::{CatalogError, CatalogResult};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_identity::{Caller, NewSession, SessionPolicies};
use buckets_s3_core::protocol::http::target::Target;
use buckets_s3_core::protocol::limits::QUERY_BODY_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::admission::RequestPermit;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::services::catalog::{Request, is_same_secret};
use buckets_s3_core::server::socket::connection_table::TrackedConnection;
use serde_json::{Value, json};
use std::rc::Rc;

const TOKEN_SECONDS: u32 = 3600;
/// The accepted OAuth grant types. Token exchange is included because the Java library uses it to renew a
/// token.
const GRANTS: [&str; 2] = ["client_credentials", "urn:ietf:params:oauth:grant-type:token-exchange"];

/// Handles a token request. Errors use the format of RFC 6749.
pub(super) async fn serve<'a>(
    shared: &'a Shared,
    call: &mut Call<'_>,
    entry: &'a TrackedConnection,
    request: &Request<'_>,
    body: &mut RequestBody<'_>,
    permit: &mut Option<RequestPermit<'a>>,
) -> Response {
    let issue = async {
        let bodies = &AllServices::from_shared(shared).sign_in_bodies;
        let document = sign_in::read_unverified(shared, request, body, bodies, QUERY_BODY_BYTES_MAX).await?;
        let mut form = Target::default();
        form.parse(&[b"/?", &*document].concat())
            .map_err(|_| CatalogError::invalid("The body is not a form."))?;
        if !field(&form, "grant_type").is_some_and(|grant| GRANTS.contains(&grant)) {
            return Ok((
                400,
                failure("unsupported_grant_type", "The grant_type must be client_credentials."),
            ));
        }
        let caller =
            find_client(shared, request, &form).map_err(|error| sign_in::refused(shared, request, error))?;
        sign_in::accept(shared, request, &caller)?;
        call.caller = Some(caller.clone());
        call.signature = Some(BEARER);
        *permit = Some(request.admit(shared, entry, &caller).await?);
        Ok::<_, CatalogError>((200, token(call, &caller).await?))
    };
    let (status, answer) = match issue.await {
        Ok(answered) => answered,
        Err(error) if error.status >= 500 => return error.response(request.context),
        Err(error) if error.status == 400 => (400, failure("invalid_request", &error.message)),
        Err(error) => (401, failure("invalid_client", &error.message)),
    };
    let mut head = request.context.start_response(status);
    head.header("Cache-Control", "no-store");
    Response::document(head, "application/json", answer.to_string())
}

fn field<'a>(form: &'a Target, name: &str) -> Option<&'a str> {
    form.query_pairs().find(|(known, _)| *known == name).map(|(_, value)| value)
}

fn failure(error: &str, description: &str) -> Value {
    json!({ "error": error, "error_description": description })
}

/// Authenticates the client by the access key and secret key in the form, or in the HTTP Basic authentication
/// header.
fn find_client(shared: &Shared, request: &Request<'_>, form: &Target) -> S3Result<Rc<Caller>> {
    let basic = request.head.header("authorization").and_then(|header| header.strip_prefix("Basic "));
    let basic = basic.and_then(|text| String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok());
    let keys = field(form, "client_id").zip(field(form, "client_secret"));
    let Some((access_key, secret_key)) = keys.or_else(|| basic.as_deref()?.split_once(':')) else {
        return Err(Code::AccessDenied
            .with_message("Send an access key as client_id, and its secret key as client_secret."));
    };
    let (caller, known) = shared.access.callers.find(access_key, None, request.context.unix_ms)?;
    if is_same_secret(secret_key, &known) {
        Ok(caller)
    } else {
        Err(Code::SignatureDoesNotMatch
            .with_message("The client_secret is not the secret key of this access key.")
            .with_detail("AWSAccessKeyId", access_key))
    }
}

async fn token(call: &Call<'_>, caller: &Caller) -> CatalogResult<Value> {
    let now_ms = call.context.unix_ms;
    let random = || call.env.random_u64();
    let session = caller.start_session(
        NewSession::OfCaller,
        SessionPolicies::default(),
        now_ms,
        TOKEN_SECONDS,
        &random,
    );
    let session = session.ok_or_else(|| {
        CatalogError::invalid("This access key cannot start a session. Sign with it instead.")
    })?;
    call.note_details(|| json!({ "issued": { "accessKey": session.access_key } }));
    let mut token = seal_bearer(call, &session, caller.claims()).await?;
    let is_java =
        call.header("x-client-version").is_some_and(|version| version.starts_with("Apache Iceberg"));
    if is_java {
        token.insert_str(0, JAVA_TOKEN_PREFIX);
    }
    Ok(json!({
        "access_token": token,
        "token_type": "bearer",
        "expires_in": session.expires_unix_ms.saturating_sub(now_ms) / 1000,
        "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
    }))
}
