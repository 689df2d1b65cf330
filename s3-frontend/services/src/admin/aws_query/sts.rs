//! The STS actions, which report the caller's identity and issue temporary credentials.
//! <https://docs.aws.amazon.com/STS/latest/APIReference/>
//!
//! What must hold: issued credentials never allow more than the caller's own permissions, or those of a role
//! that the caller may assume ([`Caller::start_session`] preserves all restrictions).

use super::error::{QueryError, QueryResult};
use super::parameters::Parameters;
use super::{Service, answer};
use crate::admin::session_key::seal_session;
use crate::sites;
use buckets_identity::{
    Account, Caller, CallerError, DEFAULT_ACCOUNT, IdentityError, NewSession, Records, Role, Session,
    SessionPolicies, check_new_policy, find_policy, get, get_of_account, list_of_account, role_arn,
};
use buckets_policy::{
    Action, Decision, Document, IdentityKind, PolicyKind, PolicyRef, Reason, minio, policy_chars,
};
use buckets_s3_core::protocol::limits::SESSION_TOKEN_BYTES_MAX;
use buckets_s3_core::protocol::s3::auth::signing::SigningKey;
use buckets_s3_core::protocol::s3::xml::writer::XmlWriter;
use buckets_s3_core::server::authorize::access_denied;
use buckets_s3_core::server::authorize::identity::{Entity, EntityKeys};
use buckets_s3_core::server::call::{Call, Decided, Grant};
use serde_json::{Value, json};

const SECONDS_MIN: u32 = 900;
const ROLE_SECONDS_DEFAULT: u32 = 3600;
pub(super) const ROLE_SECONDS_MAX: u32 = 43_200;
const MINIO_SECONDS_MAX: u32 = 365 * 86_400;
const USER_SECONDS_DEFAULT: u32 = 43_200;
const USER_SECONDS_MAX: u32 = 129_600;
/// The maximum length of an inline session policy, in characters.
const POLICY_CHARS_MAX: usize = 2048;
const POLICY_ARNS_MAX: usize = 10;

/// STS parameters that are not implemented. They are rejected instead of ignored, because they would affect
/// the issued credentials.
const UNSUPPORTED: [&str; 6] =
    ["Tags", "TransitiveTagKeys", "ProvidedContexts", "SourceIdentity", "SerialNumber", "TokenCode"];

pub(super) async fn perform(
    call: &Call<'_>,
    action: &str,
    parameters: &Parameters,
) -> QueryResult<answer::Result> {
    let caller = call.caller.as_deref().ok_or_else(QueryError::unsigned)?;
    check_supported(parameters)?;
    let mut xml = XmlWriter::part();
    match action {
        "GetCallerIdentity" => {
            xml.text("Arn", &caller.identity.arn);
            xml.text("UserId", &caller.identity.id);
            xml.text("Account", &caller.identity.account);
        }
        "AssumeRole" => assume_role(call, caller, parameters, &mut xml).await?,
        "GetSessionToken" => get_session_token(call, caller, parameters, &mut xml).await?,
        "GetFederationToken" => get_federation_token(call, caller, parameters, &mut xml).await?,
        _ => return Err(QueryError::unknown_action(action, Service::Sts.version())),
    }
    Ok(xml)
}

pub(super) fn check_supported(parameters: &Parameters) -> QueryResult<()> {
    parameters.refuse(&UNSUPPORTED)
}

/// A role to be assumed.
pub(super) struct FoundRole<'a> {
    pub(super) account: &'a str,
    pub(super) name: &'a str,
    pub(super) role: Role,
}

async fn assume_role(
    call: &Call<'_>,
    caller: &Caller,
    parameters: &Parameters,
    xml: &mut XmlWriter,
) -> QueryResult<()> {
    let records = call.access.callers.records();
    let arn = parameters.text("RoleArn").unwrap_or_default();
    let seconds = assumed_seconds(call, parameters)?;
    let found;
    let (new, account) = match account_of_role(call, &records, arn) {
        // MinIO has no roles, so its clients send no role ARN or an arbitrary one. They get a session with
        // the caller's own permissions.
        None => {
            let mut keys = keys_of_session(seconds);
            for (key, parameter) in
                [("sts:RoleSessionName", "RoleSessionName"), ("sts:ExternalId", "ExternalId")]
            {
                parameters.text(parameter).into_iter().for_each(|value| keys.add(key, value));
            }
            check_not_denied(call, caller, Action::AssumeRole, &keys)?;
            (NewSession::OfCaller, caller.identity.account.as_str())
        }
        Some(account) => {
            let session = session_name(parameters, "RoleSessionName", 64)?;
            let mut keys = keys_of_session(seconds);
            keys.add("sts:RoleSessionName", session);
            if let Some(id) = parameters.text("ExternalId") {
                keys.add("sts:ExternalId", id);
            }
            let role = find_role(call, account, arn, seconds, keys, |entity, keys| {
                call.decide_for_entity(caller, Action::AssumeRole, entity, keys)
            })?;
            found = role.ok_or_else(|| {
                let who = &caller.identity.arn;
                QueryError::denied(format!(
                    "User: {who} is not authorized to perform: sts:AssumeRole on resource: {arn}"
                ))
            })?;
            (NewSession::OfRole { account, name: found.name, id: &found.role.id, session }, account)
        }
    };
    let policies = session_policies(call, &records, account, parameters)?;
    let session = start(call, caller, new, policies, seconds)?;
    let who = credentials(call, &session, caller.claims(), xml).await?;
    assumed_role_user(xml, &who);
    Ok(())
}

pub(super) fn assumed_role_user(xml: &mut XmlWriter, who: &Caller) {
    xml.open("AssumedRoleUser");
    xml.text("AssumedRoleId", &who.identity.id);
    xml.text("Arn", &who.identity.arn);
    xml.close("AssumedRoleUser");
}

/// Returns the account in a role's ARN, if that account exists in this deployment. MinIO clients make up
/// ARNs, so in MinIO-compatible mode an account without roles also yields `None`.
///
/// After `None`, the client gets a session with all its own permissions. The role's name is therefore not
/// checked here: a client that misspells the name must get an error instead of such a session.
pub(super) fn account_of_role<'a>(call: &Call<'_>, records: &Records, arn: &'a str) -> Option<&'a str> {
    let account = arn.split(':').nth(4)?;
    if call.is_minio_compatible() && list_of_account::<Role>(records, account).next().is_none() {
        return None;
    }
    (account == DEFAULT_ACCOUNT || get::<Account>(records, account).is_some()).then_some(account)
}

/// Returns the role `arn` if the caller may assume it. Fails if `seconds` exceeds the role's maximum session
/// duration. `keys` are the condition keys of the request.
///
/// Returns `None` both if access is denied and if the role does not exist, so that unauthorized clients
/// cannot discover which roles exist.
pub(super) fn find_role<'a>(
    call: &Call<'_>,
    account: &'a str,
    arn: &'a str,
    seconds: u32,
    mut keys: EntityKeys,
    decide: impl FnOnce(&Entity<'_>, &EntityKeys) -> Decision,
) -> QueryResult<Option<FoundRole<'a>>> {
    let name = arn.rsplit('/').next().unwrap_or_default();
    let role: Option<Role> = get_of_account(&call.access.callers.records(), account, name);
    let Some(role) = role.filter(|role| role_arn(account, &role.path, name) == arn) else { return Ok(None) };
    let Ok(trust) = role.trust.document(PolicyKind::Trust) else {
        tracing::error!(arn, "the role cannot be assumed, because its trust policy cannot be read");
        return Ok(None);
    };
    keys.add_tags(&role.tags);
    let decision = decide(&Entity { arn, account, trust: Some(&trust) }, &keys);
    call.note_decision(decided_for_role(decision));
    if !decision.is_allowed() {
        return Ok(None);
    }
    if seconds > role.session_seconds_max {
        let message = "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.";
        return Err(QueryError::invalid(message));
    }
    Ok(Some(FoundRole { account, name, role }))
}

/// Converts the decision on whether a role may be assumed into the form that the audit log records.
fn decided_for_role(decision: Decision) -> Decided {
    let (Decision::Allowed { by } | Decision::Denied { by }) = decision;
    let is_by_trust = matches!(by, Reason::Statement(statement) if statement.policy == PolicyRef::Resource);
    Decided { decision, grant: is_by_trust.then_some(Grant::TrustPolicy) }
}

async fn get_session_token(
    call: &Call<'_>,
    caller: &Caller,
    parameters: &Parameters,
    xml: &mut XmlWriter,
) -> QueryResult<()> {
    check_is_lasting(caller, "GetSessionToken")?;
    let seconds = seconds(parameters, USER_SECONDS_DEFAULT, USER_SECONDS_MAX)?;
    check_not_denied(call, caller, Action::GetSessionToken, &keys_of_session(seconds))?;
    let mut session = start(call, caller, NewSession::OfCaller, SessionPolicies::default(), seconds)?;
    session.stands_for_key = wants_lasting_links(parameters);
    if parameters.text("SecretAccessKey") != Some("derived") {
        credentials(call, &session, &[], xml).await?;
        return Ok(());
    }
    // The console requests a derived secret key, which is left out of the response. An eavesdropper on plain
    // HTTP therefore cannot use the session.
    let (_, secret_key) = call.access.callers.find(&caller.access_key, None, call.context.unix_ms)?;
    session.secret_key = derived_secret(&secret_key, &session.access_key);
    write_credentials(call, &session, &[], None, xml).await?;
    Ok(())
}

/// Whether the holder of a key or of a provider's token asks for a session that [stands for a long-lived
/// key](Session::stands_for_key), as the console does.
pub(super) fn wants_lasting_links(parameters: &Parameters) -> bool {
    parameters.is_true("LastingLinks")
}

/// Derives a session's secret key from its user's secret key. The client and the server can each compute it,
/// so it need not be transmitted.
fn derived_secret(secret_key: &str, access_key: &str) -> String {
    let secret = SigningKey::derive(secret_key, "session").sign(&[access_key.as_bytes()]);
    String::from_utf8_lossy(&secret).into_owned()
}

async fn get_federation_token(
    call: &Call<'_>,
    caller: &Caller,
    parameters: &Parameters,
    xml: &mut XmlWriter,
) -> QueryResult<()> {
    check_is_lasting(caller, "GetFederationToken")?;
    let subject = session_name(parameters, "Name", 32)?;
    let account = caller.identity.account.as_str();
    let arn = format!("arn:aws:sts::{account}:federated-user/{subject}");
    let entity = Entity { arn: &arn, account, trust: None };
    let seconds = seconds(parameters, USER_SECONDS_DEFAULT, USER_SECONDS_MAX)?;
    call.check_for_entity(caller, Action::GetFederationToken, &entity, &keys_of_session(seconds))?;
    let policies = session_policies(call, &call.access.callers.records(), account, parameters)?;
    let session = start(call, caller, NewSession::OfFederatedUser { subject }, policies, seconds)?;
    let who = credentials(call, &session, &[], xml).await?;
    xml.open("FederatedUser");
    xml.text("FederatedUserId", &who.identity.id);
    xml.text("Arn", &who.identity.arn);
    xml.close("FederatedUser");
    Ok(())
}

fn check_is_lasting(caller: &Caller, action: &str) -> QueryResult<()> {
    match caller.issued_unix_ms {
        None => Ok(()),
        Some(_) => Err(QueryError::denied(format!("Cannot call {action} with session credentials"))),
    }
}

/// Fails if a policy denies `action` to the caller. Callers need no permission to start a session as
/// themselves, but a policy can forbid it.
pub(super) fn check_not_denied(
    call: &Call<'_>,
    caller: &Caller,
    action: Action,
    keys: &EntityKeys,
) -> QueryResult<()> {
    let arn = caller.identity.arn.as_str();
    let account = caller.identity.account.as_str();
    let entity = Entity { arn, account, trust: None };
    match call.decide_for_entity(caller, action, &entity, keys) {
        decision if decision.is_refused() => {
            call.note_decision(decision.into());
            Err(access_denied(caller, action, arn, &decision).into())
        }
        _ => Ok(()),
    }
}

/// Returns the condition key `sts:DurationSeconds`, with which MinIO-style policies can limit the duration of
/// sessions.
pub(super) fn keys_of_session(seconds: u32) -> EntityKeys {
    let mut keys = EntityKeys::default();
    keys.add("sts:DurationSeconds", &seconds.to_string());
    keys
}

/// Returns the requested session duration for AssumeRole or a sign-in, in seconds. A role's own maximum is
/// checked separately.
pub(super) fn assumed_seconds(call: &Call<'_>, parameters: &Parameters) -> QueryResult<u32> {
    let max = if call.is_minio_compatible() { MINIO_SECONDS_MAX } else { ROLE_SECONDS_MAX };
    seconds(parameters, ROLE_SECONDS_DEFAULT, max)
}

fn seconds(parameters: &Parameters, default: u32, max: u32) -> QueryResult<u32> {
    let seconds = parameters.number("DurationSeconds")?.unwrap_or(default);
    if (SECONDS_MIN..=max).contains(&seconds) {
        return Ok(seconds);
    }
    let message = format!("DurationSeconds must be from {SECONDS_MIN} to {max} (found {seconds}).");
    Err(QueryError::invalid(message))
}

/// Reads and validates a session name. The name becomes part of an ARN, so it must not contain a slash.
pub(super) fn session_name<'a>(
    parameters: &'a Parameters,
    parameter: &str,
    chars_max: usize,
) -> QueryResult<&'a str> {
    let name = parameters.required(parameter)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    if (2..=chars_max).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(name);
    }
    let message = format!(
        "{parameter} has 2 to {chars_max} letters, digits and characters of _+=,.@- (found {name:?})."
    );
    Err(QueryError::invalid(message))
}

/// Reads the session policies that restrict a new session. Managed policies are looked up in `account`, the
/// account of the session.
pub(super) fn session_policies(
    call: &Call<'_>,
    records: &Records,
    account: &str,
    parameters: &Parameters,
) -> QueryResult<SessionPolicies> {
    let text = parameters.text("Policy").map(|text| own_policy(call, text)).transpose()?;
    let arns = parameters.members("PolicyArns", ".arn");
    if arns.len() > POLICY_ARNS_MAX {
        return Err(too_large());
    }
    let name = |arn: &str| match find_policy(records, account, arn) {
        Some((name, _)) => Ok(name.to_owned()),
        None => Err(QueryError::invalid(format!("The managed policy {arn} does not exist."))),
    };
    let names = arns.into_iter().map(name).collect::<QueryResult<_>>()?;
    Ok(SessionPolicies { account: account.to_owned(), text, names })
}

fn own_policy(call: &Call<'_>, text: &str) -> QueryResult<String> {
    // MinIO does not count white space toward the length limit, so the MinIO-compatible mode does not count
    // it either.
    let chars = if call.is_minio_compatible() { policy_chars(text) } else { text.chars().count() };
    if chars > POLICY_CHARS_MAX {
        return Err(too_large());
    }
    let text = if call.is_minio_compatible() {
        minio::translate_for_session(text).map_err(IdentityError::from)?
    } else {
        text.to_owned()
    };
    check_new_policy(&text, PolicyKind::Session)?;
    let checked = Document::parse(&text, PolicyKind::Session).and_then(|policy| {
        policy.check_level(PolicyKind::Session, sites::lowest_level(call))?;
        policy.check_new(None)
    });
    checked.map_err(IdentityError::from)?;
    Ok(text)
}

fn too_large() -> QueryError {
    let message = "The session policies are too long, including those of the parent sessions.";
    QueryError::new(400, "PackedPolicyTooLarge", message)
}

fn start(
    call: &Call<'_>,
    caller: &Caller,
    new: NewSession<'_>,
    policies: SessionPolicies,
    seconds: u32,
) -> QueryResult<Session> {
    let random = || call.env.random_u64();
    caller.start_session(new, policies, call.context.unix_ms, seconds, &random).ok_or_else(|| {
        let kind =
            if caller.identity.kind == IdentityKind::FederatedUser { "federated users" } else { "roles" };
        QueryError::denied(format!("The credentials of {kind} cannot be used for this."))
    })
}

/// Writes the credentials of a session to `xml`, and returns the caller that they authenticate.
pub(super) async fn credentials(
    call: &Call<'_>,
    session: &Session,
    claims: &[(String, String)],
    xml: &mut XmlWriter,
) -> QueryResult<Caller> {
    write_credentials(call, session, claims, Some(&session.secret_key), xml).await
}

async fn write_credentials(
    call: &Call<'_>,
    session: &Session,
    claims: &[(String, String)],
    secret_key: Option<&str>,
    xml: &mut XmlWriter,
) -> QueryResult<Caller> {
    let token = seal_session(call, session, claims).await?;
    if token.len() > SESSION_TOKEN_BYTES_MAX {
        return Err(too_large());
    }
    let root_key = call.options.root_key.load();
    let records = call.access.callers.records();
    let load = || Caller::of_session(&records, session, &root_key.access_key);
    let who = call.access.callers.within_limit(&session.account, load)?.map_err(|error| match error {
        CallerError::PoliciesTooLong => QueryError::invalid(format!("The session is refused: {error}.")),
        _ => QueryError::new(500, "ServiceFailure", error.to_string()),
    })?;
    xml.open("Credentials");
    xml.text("AccessKeyId", &session.access_key);
    if let Some(secret_key) = secret_key {
        xml.text("SecretAccessKey", secret_key);
    }
    xml.text("SessionToken", &token);
    xml.date("Expiration", session.expires_unix_ms);
    xml.close("Credentials");
    tracing::info!(
        by = call.caller_name(),
        client = call.context.client.map(tracing::field::display),
        arn = who.identity.arn,
        access_key = session.access_key,
        "temporary credentials were issued"
    );
    note_issued(call, &who);
    Ok(who)
}

/// Adds the ARN and access key of the issued credentials to the audit entry, so that it can be matched with
/// the entries of later requests that use them.
fn note_issued(call: &Call<'_>, who: &Caller) {
    if let Some(Value::Object(details)) = &mut *call.notes.details.borrow_mut() {
        let issued = json!({ "caller": who.identity.arn, "accessKey": who.access_key });
        details.insert("issued".to_owned(), issued);
    }
}
