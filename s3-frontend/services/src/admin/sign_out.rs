//! Ends the session that signs the request, as the console does when its user signs out.

use super::identity_change::{change, with_newest_records};
use super::{AdminResult, Refused};
use buckets_engine::api::ObjectError;
use buckets_identity::sign_out::LEVEL;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;

/// No policy is consulted, because everybody may give up their own access.
pub(super) async fn end_session(call: &Call<'_>) -> AdminResult<()> {
    let Some(caller) = &call.caller else {
        return Err(Code::AccessDenied.with_message("Sign the request.").into());
    };
    let token = call.header("x-amz-security-token");
    let session = token.and_then(|token| call.access.callers.session_key()?.open(token));
    let session = session.filter(|session| session.access_key == caller.access_key).ok_or_else(|| {
        Code::InvalidRequest.with_message("Only a session can sign out, with its token in a header.")
    })?;
    if call.store.topology().level < LEVEL {
        return Err(ObjectError::Conflict(format!(
            "ending a session needs format level {LEVEL}: when all nodes run this version, run `bucketsctl upgrade finish`"
        ))
        .into());
    }
    let call = &with_newest_records::<Refused>(call).await?;
    change(call, |edit| edit.end_session(&session)).await?;
    tracing::info!(by = call.caller_name(), access_key = session.access_key, "a session has signed out");
    Ok(())
}
