//! Issues temporary credentials to people who sign in through an identity provider. These requests are not
//! signed.
//!
//! What must hold: a claim about a person is trusted only after the provider has confirmed it, or the
//! provider's signature has been verified.

use super::answer;
use super::error::{QueryError, QueryResult};
use super::parameters::Parameters;
use super::sts::{
    FoundRole, ROLE_SECONDS_MAX, account_of_role, assumed_role_user, assumed_seconds, check_not_denied,
    check_supported, credentials, find_role, keys_of_session, session_name, session_policies,
};
use crate::admin::{claims, people};
use buckets_identity::directory::is_dn;
use buckets_identity::{
    Caller, Credentials, DEFAULT_ACCOUNT, OpenIdProvider, Session, SessionOf, SignInError, SignedIn,
    list_of_account, openid_provider_arn, policy_text,
};
use buckets_policy::{Action, Decision};
use buckets_s3_core::protocol::s3::xml::writer::XmlWriter;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::console::sign_in::{PROVIDER_TIMEOUT, is_console};
use buckets_s3_core::server::telemetry::log_limit::Line;

const WEB_IDENTITY: &str = "AssumeRoleWithWebIdentity";
/// MinIO's variant of AssumeRoleWithWebIdentity, which takes the access token of an application.
const CLIENT_GRANTS: &str = "AssumeRoleWithClientGrants";
const LDAP_IDENTITY: &str = "AssumeRoleWithLDAPIdentity";

pub(super) fn is_sign_in(action: &str) -> bool {
    [WEB_IDENTITY, CLIENT_GRANTS, LDAP_IDENTITY].contains(&action)
}

pub(super) async fn perform(
    call: &Call<'_>,
    action: &str,
    parameters: &Parameters,
) -> QueryResult<answer::Result> {
    check_supported(parameters)?;
    let seconds = assumed_seconds(call, parameters)?;
    let mut xml = XmlWriter::part();
    if action == LDAP_IDENTITY {
        let [user, password] =
            ["LDAPUsername", "LDAPPassword"].map(|name| parameters.required(name).map(str::to_owned));
        let who = sign_in(call, Credentials::LdapPassword { user: user?, password: password? }).await?;
        // The LDAP directory is not queried again during a session, so a person who is removed from it keeps
        // access until the session expires. The duration is therefore capped.
        let session = session_of_policies(call, &who, parameters, seconds.min(ROLE_SECONDS_MAX))?;
        issue(call, &who, &session, &[Action::AssumeRoleWithLDAPIdentity], &mut xml).await?;
        return Ok(xml);
    }
    let actions: &[Action] = match action {
        CLIENT_GRANTS => &[Action::AssumeRoleWithWebIdentity, Action::AssumeRoleWithClientGrants],
        _ => &[Action::AssumeRoleWithWebIdentity],
    };
    let who = sign_in(call, web_identity(call, action, parameters)?).await?;
    let holder = match session_of_role(call, &who, actions, parameters, seconds)? {
        // Only the trust policy decides who may assume a role, so no actions are passed for checking against
        // the session's own policies.
        Some(session) => issue(call, &who, &session, &[], &mut xml).await?,
        None => {
            let session = session_of_policies(call, &who, parameters, seconds)?;
            issue(call, &who, &session, actions, &mut xml).await?
        }
    };
    let subject = if action == CLIENT_GRANTS { "SubjectFromToken" } else { "SubjectFromWebIdentityToken" };
    xml.text(subject, &who.subject);
    xml.text("Audience", &who.audience);
    xml.text("Provider", &who.provider);
    assumed_role_user(&mut xml, &holder);
    Ok(xml)
}

/// Writes the credentials of a session to `xml`, and returns the caller that they authenticate. As in MinIO,
/// the sign-in fails if that caller's own policies specifically deny one of `actions`. A blanket denial that
/// does not target sign-ins is not enough.
async fn issue(
    call: &Call<'_>,
    who: &SignedIn,
    session: &Session,
    actions: &[Action],
    xml: &mut XmlWriter,
) -> QueryResult<Caller> {
    let records = call.access.callers.records();
    let root_key = call.options.root_key.load_full();
    let load = || Caller::of_session(&records, session, &root_key.access_key);
    let Ok(holder) = call.access.callers.within_limit(&session.account, load)? else {
        // The session's policies cannot be loaded. `credentials` fails for the same reason, and returns the
        // error that explains it.
        return credentials(call, session, &claims::all(who, session), xml).await;
    };
    let seconds =
        u32::try_from((session.expires_unix_ms - session.issued_unix_ms) / 1000).unwrap_or(u32::MAX);
    let claims = claims::for_token(who, session, &holder, &records);
    let load =
        || Caller::of_session_with_providers(&records, session, &root_key.access_key, claims.clone(), None);
    let holder = call.access.callers.within_limit(&session.account, load)?;
    let holder = holder.map_err(|error| QueryError::denied(format!("The session is refused: {error}.")))?;
    for &action in actions {
        if holder.policies(None).identity.iter().any(|policy| policy.limits_sign_in(action)) {
            check_not_denied(call, &holder, action, &keys_of_session(seconds))?;
        }
    }
    credentials(call, session, holder.claims(), xml).await
}

/// Reads the credentials of a web identity sign-in: either a token, or an authorization code that the console
/// sends to be exchanged for a token.
fn web_identity(call: &Call<'_>, action: &str, parameters: &Parameters) -> QueryResult<Credentials> {
    let required = |name| parameters.required(name).map(str::to_owned);
    if parameters.text("AuthorizationCode").is_none() {
        let records = call.access.callers.records();
        let registered = list_of_account::<OpenIdProvider>(&records, DEFAULT_ACCOUNT);
        let registered = registered.map(|(_, provider)| provider).collect();
        let token = required(if action == CLIENT_GRANTS { "Token" } else { "WebIdentityToken" })?;
        let access_token = parameters.text("WebIdentityAccessToken").map(str::to_owned);
        return Ok(Credentials::WebIdentityToken { token, access_token, registered });
    }
    let redirect_uri = required("RedirectUri")?;
    if !is_console(&call.options.minio.console, call.head, &redirect_uri) {
        return Err(QueryError::invalid("RedirectUri is not the address of this console.".to_owned()));
    }
    Ok(Credentials::AuthorizationCode {
        provider: parameters.text("ProviderId").unwrap_or_default().to_owned(),
        issuer: parameters.text("Issuer").map(str::to_owned),
        code: required("AuthorizationCode")?,
        verifier: required("CodeVerifier")?,
        redirect_uri,
    })
}

async fn sign_in(call: &Call<'_>, given: Credentials) -> QueryResult<SignedIn> {
    let is_token = !matches!(given, Credentials::LdapPassword { .. });
    let result = match &call.options.identity_providers {
        None => Err(SignInError::NotConfigured),
        Some(providers) => {
            let ask = |answer| providers.sign_in(given, answer);
            let answer = call.env.called_back(PROVIDER_TIMEOUT, ask);
            answer.await.unwrap_or_else(|| Err(SignInError::Unavailable("it does not answer".to_owned())))
        }
    };
    let result = result.and_then(|who| people::sign_in::unless_revoked(call, who));
    let result = result.map(|who| who.with_former_claims(&call.access.callers.records()));
    if let Ok(who) = &result {
        Box::pin(people::sign_in::record_claims(call, who)).await;
        Box::pin(people::sign_in::update_keys(call, who)).await;
    }
    result.map_err(|error| {
        if let Some(Line { suppressed }) = call.access.refused_sign_ins.line(call.env.now()) {
            let client = call.context.client.map(tracing::field::display);
            tracing::warn!(client, %error, suppressed, "a sign-in was refused");
        }
        let (status, code) = match &error {
            SignInError::NotConfigured => (501, "NotImplemented"),
            SignInError::Rejected(_) if is_token => (400, "InvalidIdentityToken"),
            SignInError::Rejected(_) => (403, "AccessDenied"),
            SignInError::Expired => (400, "ExpiredTokenException"),
            SignInError::Unavailable(_) => (400, "IDPCommunicationError"),
        };
        QueryError::new(status, code, format!("Sign-in failed: {error}."))
    })
}

/// Creates a session for the role in `RoleArn`. Fails if the role does not exist, or if its trust policy does
/// not allow the identity provider. Returns `None` if `RoleArn` is missing or `account_of_role` finds no
/// account for it.
fn session_of_role(
    call: &Call<'_>,
    who: &SignedIn,
    actions: &[Action],
    parameters: &Parameters,
    seconds: u32,
) -> QueryResult<Option<Session>> {
    let records = call.access.callers.records();
    let arn = parameters.text("RoleArn").unwrap_or_default();
    let Some(account) = account_of_role(call, &records, arn) else { return Ok(None) };
    let name_of_session = session_name(parameters, "RoleSessionName", 64)?;
    let mut keys = keys_of_session(seconds);
    for (key, value) in claims::for_trust(who, account) {
        keys.add(&key, &value);
    }
    keys.add("sts:RoleSessionName", name_of_session);
    let provider = openid_provider_arn(account, &who.provider);
    let found = find_role(call, account, arn, seconds, keys, |entity, keys| {
        let decide = |action| call.decide_for_federated(&provider, action, entity, keys);
        let denial = actions.iter().copied().map(decide).find(Decision::is_refused);
        denial.unwrap_or_else(|| decide(Action::AssumeRoleWithWebIdentity))
    })?;
    let Some(FoundRole { account, name, role }) = found else {
        return Err(QueryError::denied(format!(
            "Not authorized to perform {}",
            Action::AssumeRoleWithWebIdentity
        )));
    };
    let policies = session_policies(call, &records, account, parameters)?;
    let session = name_of_session.to_owned();
    let of = SessionOf::Role { name: name.to_owned(), id: role.id, session };
    Ok(Some(Session::new(account, of, policies, call.context.unix_ms, seconds, &|| call.env.random_u64())))
}

/// A session with the policies and groups that the provider names, in the default account.
fn session_of_policies(
    call: &Call<'_>,
    who: &SignedIn,
    parameters: &Parameters,
    seconds: u32,
) -> QueryResult<Session> {
    let records = call.access.callers.records();
    if policy_text(&records, DEFAULT_ACCOUNT, people::NO_SIGN_INS_POLICY).is_some() {
        return Err(QueryError::denied(format!(
            "People from an identity provider cannot sign in, because this deployment was restored from a salvage. An administrator must {}.",
            people::how_to_allow_sign_ins()
        )));
    }
    let policies = session_policies(call, &records, DEFAULT_ACCOUNT, parameters)?;
    let of = who.permissions(&records, DEFAULT_ACCOUNT).ok_or_else(|| {
        let SignedIn { subject, policies, groups, .. } = who;
        let groups: Vec<_> = groups.iter().filter(|name| who.provider != "ldap" || !is_dn(name)).collect();
        let message = format!(
            "{subject} has no permissions: the identity provider names the policies {policies:?} and groups {groups:?}, but none of them \
             exists here."
        );
        QueryError::denied(message)
    })?;
    let stands_for_key = policies.is_empty() && super::sts::wants_lasting_links(parameters);
    let session =
        Session::new(DEFAULT_ACCOUNT, of, policies, call.context.unix_ms, seconds, &|| call.env.random_u64());
    Ok(Session { stands_for_key, ..session })
}
