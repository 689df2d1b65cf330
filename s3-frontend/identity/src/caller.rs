//! The sender of a request, and the policies that apply to the sender.
//!
//! What must hold: a caller is loaded with all of its policies, or is refused. Parsing does not yield to
//! other tasks, and large policies would stall the core. The total length of an identity's policies, and
//! separately of a session's policies, is therefore checked before these policies are parsed.

mod denials;
mod of_link;
mod of_person;

pub use of_link::LinkScope;

use crate::claim_rules::ConfiguredProviders;
use crate::error::IdentityError;
use crate::names::{DEFAULT_ACCOUNT, canonical_id, role_arn, user_arn};
use crate::permissions::Holder;
use crate::person::{self, DIRECTORY};
use crate::policy::policy_text;
use crate::record::{
    AccessKey, Account, Group, Permissions, Policy, RateLimits, Record, Records, Role, User, get, in_account,
    row,
};
use crate::session::{Session, SessionOf, SessionPolicies};
use crate::sign_out;
use crate::sites::{denial_record, is_key_of_site};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_policy::{
    ConditionKey, Decision, Document, Identity, IdentityKind, Policies, PolicyKind, PolicyRef, Reason,
};
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;
use std::sync::{Arc, Weak};

/// The placeholder access key of simulated callers, which send no requests.
const SIMULATION: &str = "simulation";
/// The maximum total size of the policies of a user or role, including those of the user's groups. The same
/// limit applies separately to the policies of a session and its ancestor sessions.
const POLICIES_BYTES_MAX: usize = 512 << 10;

/// The holder of an access key, as loaded from one state of the identity records.
#[derive(Clone, Debug, PartialEq)]
pub struct Caller {
    pub access_key: String,
    pub identity: Identity,
    /// When the session began, in Unix milliseconds; `None` for long-lived access keys.
    pub issued_unix_ms: Option<u64>,
    pub expires_unix_ms: Option<u64>,
    /// The expiry of the long-lived access key, which is either the caller's own key or the key that started
    /// the session.
    pub key_expires_unix_ms: Option<u64>,
    /// When the key of an OpenID Connect user lapses, provided that the deployment has reached
    /// [`person::LEVEL_OF_DEFAULT_LAPSE`] by then.
    pub lapses_unix_ms: Option<u64>,
    pub account_limits: RateLimits,
    /// The rate limits of the user whose ARN is `limited_user`.
    pub user_limits: RateLimits,
    /// The ARN that `user_limits` are charged to: the caller's identity, or the user whose access key started
    /// the session.
    pub limited_user: String,
    /// When the caller last sent a request.
    pub last_use: LastUse,
    /// The link to which the caller is confined, if the request came through a link.
    pub link: Option<Box<LinkScope>>,
    /// See [`Session::stands_for_key`].
    pub stands_for_key: bool,
    /// The identity's policies. The parallel list `sources` has a human-readable description of where each
    /// policy comes from.
    identity_policies: Vec<Arc<Document>>,
    sources: Vec<String>,
    boundary: Option<Arc<Document>>,
    /// The session policies that were passed when the session was requested.
    session_policies: Vec<Arc<Document>>,
    /// The policy of the access key, and the policies of this session's ancestor sessions. See
    /// [`Policies::limits`].
    limits: Vec<Vec<Arc<Document>>>,
    /// The state that sessions started by this caller inherit.
    lineage: Lineage,
}

/// When a caller last authenticated successfully. All values compare equal, so that this time does not affect
/// the equality of callers.
#[derive(Clone, Debug, Default)]
pub struct LastUse(Cell<u64>);

impl LastUse {
    pub fn note(&self, unix_ms: u64) {
        self.0.set(unix_ms);
    }

    /// Returns and clears the time of the last request, in Unix milliseconds. Returns `None` if there was no
    /// request since the previous call.
    pub fn take(&self) -> Option<u64> {
        Some(self.0.take()).filter(|unix_ms| *unix_ms > 0)
    }
}

impl PartialEq for LastUse {
    fn eq(&self, _: &LastUse) -> bool {
        true
    }
}

/// The state that a session inherits from the caller who requests it.
#[derive(Clone, Debug, PartialEq)]
struct Lineage {
    /// The long-lived access key from which the caller's credentials descend. See [`Session::parent_key`].
    parent_key: Option<String>,
    /// The `secret_version` of the parent access key. See [`Session::parent_version`].
    parent_version: Option<u64>,
    /// The fingerprint of the root secret key, if the caller descends from the root key in the configuration.
    /// See [`Session::root_secret`].
    root_secret: Option<u64>,
    /// The first session among the caller's own session and its ancestors. See [`Session::origin`].
    origin: Option<String>,
    /// The identity whose permissions the caller has.
    of: SessionOf,
    /// The session policies of the caller and of its ancestor sessions.
    policies: Vec<SessionPolicies>,
    /// The claims that an identity provider has made about the caller. See [`Caller::with_claims`].
    claims: Vec<(String, String)>,
}

/// Selects the identity whose permissions a new session gets.
#[derive(Clone, Copy, Debug)]
pub enum NewSession<'a> {
    /// The session gets the caller's permissions.
    OfCaller,
    /// The session gets the permissions of a role, which the caller must be allowed to assume.
    OfRole { account: &'a str, name: &'a str, id: &'a str, session: &'a str },
    /// The session gets the permissions of an account's root user. Only a root user may request such a
    /// session, and only the default account's root user may request it for another account.
    OfRoot { account: &'a str },
    /// The session gets those permissions of the caller that the session's policies also allow.
    OfFederatedUser {
        /// The name that the caller gives to the federated user.
        subject: &'a str,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallerError {
    /// There is no such key, or its user or role is gone.
    #[error("the access key does not exist")]
    Unknown,
    /// The key or its user is disabled, or the identity provider of its owner is not configured.
    #[error("the access key or its user is disabled")]
    Disabled,
    /// A policy cannot be read, so the caller is refused, because the policy might deny something.
    #[error("this version cannot read {0}")]
    Unreadable(String),
    /// The caller's policies exceed the size limit. No policy can be skipped, because it might deny
    /// something.
    #[error("its policies have more than {} KiB together", POLICIES_BYTES_MAX >> 10)]
    PoliciesTooLong,
    /// Loading the caller would parse more bytes of policies than the current budget allows. See
    /// [`parse_at_most`].
    #[error("its policies cannot be parsed now")]
    Postponed,
}

impl Caller {
    /// The root user of an account, who may do everything in it.
    pub fn root(account: &str, access_key: &str) -> Caller {
        let arn = format!("arn:aws:iam::{account}:root");
        let identity = new_identity(IdentityKind::Root, account, arn, account.to_owned());
        Caller::new(access_key, identity, SessionOf::Root {})
    }

    /// Returns the caller for the root access key from the configuration. `fingerprint` distinguishes its
    /// secret key from other secret keys.
    pub fn of_root_key(access_key: &str, fingerprint: u64) -> Caller {
        let mut caller = Caller::root(DEFAULT_ACCOUNT, access_key);
        caller.lineage.root_secret = Some(fingerprint);
        caller
    }

    fn new(access_key: &str, identity: Identity, of: SessionOf) -> Caller {
        Caller {
            access_key: access_key.to_owned(),
            limited_user: identity.arn.clone(),
            identity,
            issued_unix_ms: None,
            expires_unix_ms: None,
            key_expires_unix_ms: None,
            lapses_unix_ms: None,
            account_limits: RateLimits::default(),
            user_limits: RateLimits::default(),
            last_use: LastUse::default(),
            link: None,
            stands_for_key: false,
            identity_policies: Vec::new(),
            sources: Vec::new(),
            boundary: None,
            session_policies: Vec::new(),
            limits: Vec::new(),
            lineage: Lineage {
                parent_key: Some(access_key.to_owned()),
                parent_version: None,
                root_secret: None,
                origin: None,
                of,
                policies: Vec::new(),
                claims: Vec::new(),
            },
        }
    }

    /// Returns the unique id of the user whose permissions the caller has. Returns `None` for root users,
    /// roles and people from an identity provider.
    pub fn user_id(&self) -> Option<&str> {
        match &self.lineage.of {
            SessionOf::User { id, .. } | SessionOf::FederatedUser { user: Some((_, id)), .. } => Some(id),
            _ => None,
        }
    }

    /// Loads the holder of a stored access key, and returns it with the key's encrypted secret key.
    /// If `providers` is given, the key of a person from an identity provider gets the rights that the current
    /// provider configuration grants.
    pub fn of_key(
        records: &Records,
        access_key: &str,
        providers: Option<&ConfiguredProviders>,
    ) -> Result<(Caller, Vec<u8>), CallerError> {
        Caller::of_key_reusing(records, access_key, providers, None)
    }

    /// Works like [`Caller::of_key`]. `loaded_user` is an unchanged result of [`Caller::of_user`] for the same
    /// records. If the key belongs to that user, the user's policies are not read a second time.
    fn of_key_reusing(
        records: &Records,
        access_key: &str,
        providers: Option<&ConfiguredProviders>,
        loaded_user: Option<Caller>,
    ) -> Result<(Caller, Vec<u8>), CallerError> {
        let key: AccessKey = get(records, access_key).ok_or(CallerError::Unknown)?;
        if key.is_disabled {
            return Err(CallerError::Disabled);
        }
        if !is_key_of_site(access_key, &key) {
            check_not_denied::<AccessKey>(records, access_key)?;
            check_not_denied::<Account>(records, &key.account)?;
        }
        let mut caller = match (person::owner_of(&key), &key.user) {
            (Some(id), _) => Caller::of_person(records, id, access_key, &key, providers)?,
            (None, None) => Caller::root(&key.account, access_key).limited_to(&key)?,
            (None, Some((name, id))) => {
                let is_owner = |user: &Caller| {
                    user.identity.account == key.account
                        && user.own_user() == Some(name.as_str())
                        && user.user_id() == Some(id.as_str())
                };
                let mut user = match loaded_user.filter(is_owner) {
                    Some(user) => user,
                    None => Caller::of_user(records, &key.account, name, Some(id), access_key)?,
                };
                user.access_key = access_key.to_owned();
                user.lineage.parent_key = Some(access_key.to_owned());
                user.limited_to(&key)?
            }
        };
        caller.account_limits = account_limits(records, &key.account)?;
        caller.lineage.parent_version = Some(key.secret_version);
        let sealed = STANDARD.decode(&key.sealed_secret);
        Ok((caller, sealed.map_err(|_| CallerError::Unreadable("the secret key".to_owned()))?))
    }

    /// Applies the policy and the expiry time of an access key to the caller.
    fn limited_to(mut self, key: &AccessKey) -> Result<Caller, CallerError> {
        if let Some(policy) = &key.policy {
            self.limits.push(vec![parse(policy, "the policy of the access key", PolicyKind::Session)?]);
        }
        (self.expires_unix_ms, self.key_expires_unix_ms) = (key.expires_unix_ms, key.expires_unix_ms);
        Ok(self)
    }

    /// Loads a user, without the restrictions of any access key. If `id` is given, the user must have that
    /// unique id.
    fn of_user(
        records: &Records,
        account: &str,
        name: &str,
        id: Option<&str>,
        access_key: &str,
    ) -> Result<Caller, CallerError> {
        let user: User = get(records, &in_account(account, name)).ok_or(CallerError::Unknown)?;
        if id.is_some_and(|id| user.id != id) {
            return Err(CallerError::Unknown);
        }
        if user.is_disabled {
            return Err(CallerError::Disabled);
        }
        check_not_denied::<User>(records, &in_account(account, name))?;
        let arn = user_arn(account, &user.path, name);
        let identity = Identity {
            user_name: Some(name.to_owned()),
            tags: user.tags.into_iter().collect(),
            ..new_identity(IdentityKind::User, account, arn, user.id.clone())
        };
        let mut caller =
            Caller::new(access_key, identity, SessionOf::User { name: name.to_owned(), id: user.id });
        caller.user_limits = user.limits;
        let mut texts = PolicyTexts::collect(records, account, &user.permissions)?;
        for name in &user.groups {
            let group: Option<Group> = get(records, &in_account(account, name));
            let group = group.ok_or_else(|| CallerError::Unreadable(format!("the group {name}")))?;
            caller.add_group(&mut texts, name, &group)?;
        }
        caller.add_policies(texts)?;
        caller.set_boundary(records, account, user.boundary.as_deref())?;
        Ok(caller)
    }

    /// Returns a caller that has the policies of a user, group or role, for simulations.
    pub fn of_holder(records: &Records, account: &str, holder: Holder<'_>) -> Result<Caller, CallerError> {
        match holder {
            Holder::User(name) => Caller::of_user(records, account, name, None, SIMULATION),
            Holder::Group(name) => {
                let group: Option<Group> = get(records, &in_account(account, name));
                let mut caller = Caller::somebody(account);
                let mut texts = PolicyTexts::collect(records, account, &Permissions::default())?;
                caller.add_group(&mut texts, name, &group.ok_or(CallerError::Unknown)?)?;
                caller.add_policies(texts)?;
                Ok(caller)
            }
            Holder::Role(name) => {
                let role: Role = get(records, &in_account(account, name)).ok_or(CallerError::Unknown)?;
                Caller::of_role(records, account, name, &role.id, SIMULATION, SIMULATION)
            }
        }
    }

    /// Returns a caller without any policies, for simulations.
    pub fn somebody(account: &str) -> Caller {
        let name = "somebody";
        let arn = user_arn(account, "/", name);
        let identity = Identity {
            user_name: Some(name.to_owned()),
            ..new_identity(IdentityKind::User, account, arn, name.to_owned())
        };
        let of = SessionOf::User { name: name.to_owned(), id: name.to_owned() };
        Caller::new(SIMULATION, identity, of)
    }

    /// Adds a policy that is not stored, for simulations. `source` is the description of the policy that is
    /// shown to people.
    pub fn add_policy(&mut self, text: &str, source: &str) -> Result<(), IdentityError> {
        self.identity_policies.push(Arc::new(Document::parse(text, PolicyKind::Identity)?));
        self.sources.push(source.to_owned());
        Ok(())
    }

    /// Loads the holder of temporary credentials. `root_key` is the access key from the configuration, which
    /// has no record. This function does not check whether the session has expired, so the calling code must.
    pub fn of_session(records: &Records, session: &Session, root_key: &str) -> Result<Caller, CallerError> {
        let Session { access_key, account, .. } = session;
        let origin = session.origin.clone().unwrap_or_else(|| sign_out::path_of(session));
        if sign_out::has_ended(records, &origin) {
            return Err(CallerError::Unknown);
        }
        check_session_policies(records, session)?;
        // While this site refuses to apply another site's change to an account, the account's callers are
        // refused. Sessions started with the root key from the configuration skip that check, so that root
        // can still remove the buckets of such an account.
        if session.parent_key.as_deref() != Some(root_key) {
            check_not_denied::<Account>(records, account)?;
        }
        let mut caller = match &session.of {
            SessionOf::Root {} => Caller::root(account, access_key),
            SessionOf::User { name, id } => Caller::of_user(records, account, name, Some(id), access_key)?,
            SessionOf::Role { name, id, session } => {
                Caller::of_role(records, account, name, id, session, access_key)?
            }
            SessionOf::FederatedUser { user, subject } => {
                Caller::of_federated_user(records, session, user.as_ref(), subject)?
            }
            SessionOf::Federated { .. } => Caller::of_signed_in(records, account, access_key, &session.of)?,
        };
        let loaded_user = matches!(session.of, SessionOf::User { .. }).then(|| caller.clone());
        caller.session_policies = documents(records, &session.policies)?;
        caller.expires_unix_ms = Some(session.expires_unix_ms);
        let mut is_from_other_account = account != DEFAULT_ACCOUNT;
        if let Some(key) = session.parent_key.as_deref().filter(|key| *key != root_key) {
            let (parent, _) = Caller::of_key_reusing(records, key, None, loaded_user)?;
            if parent.lineage.parent_version != session.parent_version {
                // The session was started with a former secret key, or with another access key of the same
                // name.
                return Err(CallerError::Unknown);
            }
            is_from_other_account = parent.identity.account != *account;
            caller.key_expires_unix_ms = parent.key_expires_unix_ms;
            caller.limits = parent.limits;
            // The session keeps the rate limits of its parent key's user. Otherwise users could escape their
            // limits by assuming a role.
            (caller.user_limits, caller.limited_user) = (parent.user_limits, parent.limited_user);
            caller.expires_unix_ms = caller.expires_unix_ms.min(parent.expires_unix_ms.or(Some(u64::MAX)));
        }
        if caller.identity.kind == IdentityKind::Root && is_from_other_account {
            caller.identity.keys.extend(condition_keys([("aws:AssumedRoot", "true")]));
        }
        for policies in &session.inherited {
            caller.limits.push(documents(records, policies)?);
        }
        caller.issued_unix_ms = Some(session.issued_unix_ms);
        caller.stands_for_key = session.stands_for_key;
        caller.lineage.parent_key = session.parent_key.clone();
        caller.lineage.parent_version = session.parent_version;
        caller.lineage.root_secret = session.root_secret;
        caller.lineage.origin = Some(origin);
        let own = Some(&session.policies).filter(|policies| !policies.is_empty());
        caller.lineage.policies = session.inherited.iter().chain(own).cloned().collect();
        caller.account_limits = account_limits(records, account)?;
        Ok(caller)
    }

    /// Loads a caller who has signed in through an identity provider.
    fn of_signed_in(
        records: &Records,
        account: &str,
        access_key: &str,
        of: &SessionOf,
    ) -> Result<Caller, CallerError> {
        let SessionOf::Federated { provider, subject, policies, groups, claims } = of else {
            return Err(CallerError::Unknown);
        };
        // The name contains a slash, so that no user can obtain the same ARN from GetFederationToken.
        let name = format!("{provider}/{subject}");
        let mut caller = Caller::federated(account, access_key, of, &name);
        caller.identity.user_name = Some(subject.clone());
        caller.identity.keys =
            condition_keys(claims.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let attached = policies.iter().cloned().collect();
        let permissions = Permissions { attached, ..Permissions::default() };
        let mut texts = PolicyTexts::collect(records, account, &permissions)?;
        for (name, id) in groups {
            let group: Option<Group> = get(records, &in_account(account, name));
            let group = group.filter(|group| group.id == *id).ok_or(CallerError::Unknown)?;
            caller.add_group(&mut texts, name, &group)?;
            caller.add_membership(groups_key(provider), name, &group);
        }
        caller.add_policies(texts)?;
        Ok(caller)
    }

    /// Adds the claims that an identity provider has made about the session's holder, as pairs of condition
    /// key and value. A key with several values appears once per value.
    pub(crate) fn with_claims(mut self, claims: Vec<(String, String)>) -> Caller {
        self.identity
            .keys
            .extend(condition_keys(claims.iter().map(|(key, value)| (key.as_str(), value.as_str()))));
        self.lineage.claims = claims;
        self
    }

    /// Returns the claims that [`Caller::with_claims`] has added. Sessions that the caller starts must
    /// inherit these claims, or the sessions would escape `Deny` statements that depend on the claims.
    pub fn claims(&self) -> &[(String, String)] {
        &self.lineage.claims
    }

    /// Loads the holder of a GetFederationToken session. Without session policies, such a caller may only do
    /// what bucket policies allow.
    fn of_federated_user(
        records: &Records,
        session: &Session,
        user: Option<&(String, String)>,
        subject: &str,
    ) -> Result<Caller, CallerError> {
        let Session { access_key, account, .. } = session;
        let parent = match user {
            Some((name, id)) => Caller::of_user(records, account, name, Some(id), access_key)?,
            None => Caller::root(account, access_key),
        };
        let mut caller = Caller::federated(account, access_key, &session.of, subject);
        caller.identity.source_arn = Some(parent.identity.arn);
        caller.identity.source_id = Some(parent.identity.id);
        caller.identity.tags = parent.identity.tags;
        caller.identity.keys = parent.identity.keys;
        caller.boundary = parent.boundary;
        if user.is_none() {
            // The root user may do everything, so the session's policies alone decide.
            caller.identity_policies = documents(records, &session.policies)?;
            caller.sources = vec!["the policy of the session".to_owned(); caller.identity_policies.len()];
        } else {
            // Keep the user's policies, because their `Deny` statements apply even if the session has no
            // policies.
            caller.identity_policies = parent.identity_policies;
            caller.sources = parent.sources;
        }
        Ok(caller)
    }

    fn federated(account: &str, access_key: &str, of: &SessionOf, subject: &str) -> Caller {
        let id = format!("{account}:{subject}");
        let arn = format!("arn:aws:sts::{account}:federated-user/{subject}");
        let identity = new_identity(IdentityKind::FederatedUser, account, arn, id);
        Caller::new(access_key, identity, of.clone())
    }

    fn of_role(
        records: &Records,
        account: &str,
        name: &str,
        id: &str,
        session: &str,
        access_key: &str,
    ) -> Result<Caller, CallerError> {
        let role: Option<Role> = get(records, &in_account(account, name));
        let role = role.filter(|role| role.id == id).ok_or(CallerError::Unknown)?;
        check_not_denied::<Role>(records, &in_account(account, name))?;
        let arn = format!("arn:aws:sts::{account}:assumed-role/{name}/{session}");
        let identity = Identity {
            source_arn: Some(role_arn(account, &role.path, name)),
            source_id: Some(role.id.clone()),
            tags: role.tags.into_iter().collect(),
            ..new_identity(IdentityKind::AssumedRole, account, arn, format!("{}:{session}", role.id))
        };
        let of = SessionOf::Role { name: name.to_owned(), id: role.id, session: session.to_owned() };
        let mut caller = Caller::new(access_key, identity, of);
        caller.add_policies(PolicyTexts::collect(records, account, &role.permissions)?)?;
        caller.set_boundary(records, account, role.boundary.as_deref())?;
        Ok(caller)
    }

    fn add_policies(&mut self, texts: PolicyTexts<'_>) -> Result<(), CallerError> {
        for PolicyText { name, source, text } in texts.list {
            self.identity_policies.push(parse(&text, &name, PolicyKind::Identity)?);
            self.sources.push(source);
        }
        Ok(())
    }

    fn add_group(
        &mut self,
        texts: &mut PolicyTexts<'_>,
        name: &str,
        group: &Group,
    ) -> Result<(), CallerError> {
        check_not_denied::<Group>(texts.records, &in_account(texts.account, name))?;
        self.add_membership(GROUPS_KEY, name, group);
        if group.is_disabled {
            texts.add_denials(&group.permissions, &format!(" of the disabled group {name}"))
        } else {
            texts.add(&group.permissions, &format!(" of group {name}"))
        }
    }

    /// Adds the group `name` to the values of the condition key `key`.
    fn add_membership(&mut self, key: &str, name: &str, group: &Group) {
        let key = ConditionKey::parse(key)
            .map(|key| if group.is_disabled { key.of_disabled_groups() } else { key });
        self.identity.keys.extend(key.map(|key| (key, name.to_owned())));
    }

    fn set_boundary(
        &mut self,
        records: &Records,
        account: &str,
        name: Option<&str>,
    ) -> Result<(), CallerError> {
        self.boundary = name.map(|name| managed(records, account, name)).transpose()?;
        Ok(())
    }

    /// Returns the user's name if the caller is one of the account's users, or a session of such a user.
    /// Returns `None` for root users, roles, federated users and people from an identity provider.
    pub fn own_user(&self) -> Option<&str> {
        match &self.lineage.of {
            SessionOf::User { name, .. } => Some(name),
            _ => None,
        }
    }

    /// Returns the caller's access key if that key is long-lived, or else the long-lived key from which the caller's
    /// session descends. Returns `None` for a session that began at an identity provider.
    pub fn long_lived_key(&self) -> Option<&str> {
        self.lineage.parent_key.as_deref()
    }

    /// Whether two callers with the same access key also have the same secret key.
    pub fn has_same_secret_key(&self, other: &Caller) -> bool {
        self.lineage.parent_version == other.lineage.parent_version
            && self.lineage.root_secret == other.lineage.root_secret
    }

    /// Whether the caller is the default account's root user, or a session of any kind that was started with
    /// one of that user's keys.
    pub fn descends_from_default_root(&self) -> bool {
        let is_root = |arn: &str| {
            arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.strip_suffix(":root"))
                == Some(DEFAULT_ACCOUNT)
        };
        self.lineage.root_secret.is_some() || is_root(&self.identity.arn) || is_root(&self.limited_user)
    }

    /// Whether the caller is a root user who is not restricted by any access key policy or session policy.
    pub fn is_unlimited_root(&self) -> bool {
        self.identity.kind == IdentityKind::Root && !self.is_limited()
    }

    /// Whether an access key policy, a session policy or a link restricts the permissions of the caller's user or
    /// role.
    pub fn is_limited(&self) -> bool {
        !self.session_policies.is_empty() || !self.limits.is_empty() || self.link.is_some()
    }

    /// Whether the caller has temporary credentials of a kind that AWS can issue with or without multi-factor
    /// authentication.
    pub fn could_have_second_factor(&self) -> bool {
        let is_of_key = self.issued_unix_ms.is_some() && self.lineage.parent_key.is_some();
        is_of_key && self.identity.kind != IdentityKind::FederatedUser
    }

    /// Creates temporary credentials for this caller. They inherit all of the caller's restrictions, and
    /// expire no later than the caller's own credentials.
    ///
    /// Returns `None` if the caller is a federated user or a person from an identity provider, who may not
    /// pass on permissions. Also returns `None` if a federated user's session is requested with anything but
    /// a long-lived access key of a user or root user.
    pub fn start_session(
        &self,
        new: NewSession<'_>,
        policies: SessionPolicies,
        now_unix_ms: u64,
        seconds: u32,
        random: &dyn Fn() -> u64,
    ) -> Option<Session> {
        if self.identity.kind == IdentityKind::FederatedUser {
            return None;
        }
        let own_account = self.identity.account.as_str();
        let (account, of) = match new {
            NewSession::OfCaller => (own_account, self.lineage.of.clone()),
            NewSession::OfRole { account, name, id, session } => {
                let [name, id, session] = [name, id, session].map(str::to_owned);
                (account, SessionOf::Role { name, id, session })
            }
            NewSession::OfRoot { account } => (account, SessionOf::Root {}),
            NewSession::OfFederatedUser { subject } => {
                let user = match &self.lineage.of {
                    _ if self.issued_unix_ms.is_some() => return None,
                    SessionOf::User { name, id } => Some((name.clone(), id.clone())),
                    SessionOf::Root {} => None,
                    _ => return None,
                };
                (own_account, SessionOf::FederatedUser { user, subject: subject.to_owned() })
            }
        };
        let mut session = Session::new(account, of, policies, now_unix_ms, seconds, random);
        session.expires_unix_ms = session.expires_unix_ms.min(self.expires_unix_ms.unwrap_or(u64::MAX));
        session.parent_key = self.lineage.parent_key.clone();
        session.parent_version = self.lineage.parent_version;
        session.root_secret = self.lineage.root_secret;
        session.origin = self.lineage.origin.clone();
        session.inherited = self.lineage.policies.clone();
        Some(session)
    }

    /// Returns the policies that apply to the caller's requests, together with the policy of the `resource`.
    pub fn policies<'a>(&'a self, resource: Option<&'a Document>) -> Policies<'a> {
        Policies {
            identity: &self.identity_policies,
            resource,
            boundary: self.boundary.as_deref(),
            session: &self.session_policies,
            limits: &self.limits,
        }
    }

    /// Returns the size of the caller's policies as text, which is used to limit the cache of callers. The
    /// size of a policy that several callers share is divided among them.
    pub fn policy_bytes(&self) -> usize {
        self.all_policies().map(|policy| policy.text().len().div_ceil(Arc::strong_count(policy))).sum()
    }

    /// Like [`Caller::policy_bytes`], but policies that are shared with other callers count in full.
    pub fn full_policy_bytes(&self) -> usize {
        self.all_policies().map(|policy| policy.text().len()).sum()
    }

    fn all_policies(&self) -> impl Iterator<Item = &Arc<Document>> {
        let limits = self.limits.iter().flatten();
        let policies = self.identity_policies.iter().chain(&self.boundary).chain(&self.session_policies);
        policies.chain(limits)
    }

    /// Describes the reason for a decision in words, such as `statement 2 of policy readonly`.
    pub fn explain(&self, decision: &Decision) -> String {
        explain(decision, &self.sources)
    }
}

/// The policies of a user or role and of its groups, before they are parsed.
struct PolicyTexts<'a> {
    records: &'a Records,
    account: &'a str,
    list: Vec<PolicyText>,
    /// The names of the managed policies collected so far. A policy that several groups have is added only
    /// once.
    attached: HashSet<String>,
    /// The names of the managed policies of which only the denials were collected.
    only_denying: HashSet<String>,
    bytes: usize,
}

struct PolicyText {
    name: String,
    /// A human-readable description of where the policy comes from.
    source: String,
    text: String,
}

impl<'a> PolicyTexts<'a> {
    fn collect(
        records: &'a Records,
        account: &'a str,
        own: &Permissions,
    ) -> Result<PolicyTexts<'a>, CallerError> {
        let (attached, only_denying) = Default::default();
        let mut texts = PolicyTexts { records, account, list: Vec::new(), attached, only_denying, bytes: 0 };
        texts.add(own, "")?;
        Ok(texts)
    }

    fn add(&mut self, permissions: &Permissions, of: &str) -> Result<(), CallerError> {
        for name in &permissions.attached {
            if self.attached.insert(name.clone()) {
                let text = managed_text(self.records, self.account, name)?;
                self.push(PolicyText { name: name.clone(), source: format!("policy {name}{of}"), text })?;
            }
        }
        for (name, text) in &permissions.inline {
            let source = format!("inline policy {name}{of}");
            self.push(PolicyText { name: name.clone(), source, text: text.clone() })?;
        }
        Ok(())
    }

    fn push(&mut self, policy: PolicyText) -> Result<(), CallerError> {
        count_bytes(&mut self.bytes, &policy.text)?;
        self.list.push(policy);
        Ok(())
    }
}

/// Fails if the policies of a session and of its ancestor sessions together exceed the size limit.
fn check_session_policies(records: &Records, session: &Session) -> Result<(), CallerError> {
    let mut bytes = 0;
    for policies in session.inherited.iter().chain([&session.policies]) {
        count_bytes(&mut bytes, policies.text.as_deref().unwrap_or_default())?;
        for name in &policies.names {
            // A missing policy counts as empty here, and is reported later when the policies are parsed. The
            // session's user may have been removed too, and that error takes precedence.
            count_bytes(&mut bytes, &policy_text(records, &policies.account, name).unwrap_or_default())?;
        }
    }
    Ok(())
}

fn count_bytes(bytes: &mut usize, text: &str) -> Result<(), CallerError> {
    *bytes += text.len();
    if *bytes > POLICIES_BYTES_MAX { Err(CallerError::PoliciesTooLong) } else { Ok(()) }
}

/// Like [`Caller::explain`], for anonymous requests.
pub fn explain_anonymous(decision: &Decision) -> String {
    explain(decision, &[])
}

/// Describes the reason for a decision in words. `sources` describes where each identity policy comes from.
fn explain(decision: &Decision, sources: &[String]) -> String {
    let (Decision::Allowed { by } | Decision::Denied { by }) = decision;
    match by {
        Reason::RootUser => "the account's root user may do everything".to_owned(),
        Reason::NoAllow(kind) => format!("no statement of {} allows it", kind.name()),
        Reason::TooManyWildcards => {
            "it takes too long to compare the request with all wildcards of the policies".to_owned()
        }
        Reason::Statement(statement) => {
            let policy = match statement.policy {
                PolicyRef::Identity(index) => sources.get(index).map_or("a policy", String::as_str),
                PolicyRef::Resource => "the bucket policy",
                PolicyRef::Boundary => "the permissions boundary",
                PolicyRef::Session(_) => "the policy of the access key or session",
            };
            format!("statement {} of {policy}", statement.number)
        }
    }
}

/// Creates an identity with all optional fields empty.
fn new_identity(kind: IdentityKind, account: &str, arn: String, id: String) -> Identity {
    Identity {
        kind,
        account: account.to_owned(),
        canonical_id: canonical_id(account),
        arn,
        source_arn: None,
        source_id: None,
        id,
        user_name: None,
        tags: Vec::new(),
        keys: Vec::new(),
    }
}

/// The condition key of a user's groups.
const GROUPS_KEY: &str = "aws:groups";

/// Returns the condition key for the groups that `provider` reports.
fn groups_key(provider: &str) -> &'static str {
    if provider == DIRECTORY { "ldap:groups" } else { "jwt:groups" }
}

fn condition_keys<'a>(keys: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<(ConditionKey, String)> {
    keys.into_iter().filter_map(|(key, value)| Some((ConditionKey::parse(key)?, value.to_owned()))).collect()
}

/// Fails while this site refuses to apply another site's change to the identity record at `path`, because
/// this site then cannot know what the record currently allows.
fn check_not_denied<R: Record>(records: &Records, path: &str) -> Result<(), CallerError> {
    let name = row::<R>(path);
    if records.contains_key(&denial_record(&name)) {
        Err(CallerError::Unreadable(format!("another site's change of {name}: see `bucketsctl site status`")))
    } else {
        Ok(())
    }
}

/// Returns the rate limits of an account. Fails if the account no longer exists, which can happen if a key
/// was added while the account was being removed.
fn account_limits(records: &Records, account: &str) -> Result<RateLimits, CallerError> {
    match get::<Account>(records, account) {
        Some(account) => Ok(account.limits),
        None if account == DEFAULT_ACCOUNT => Ok(RateLimits::default()),
        None => Err(CallerError::Unknown),
    }
}

fn documents(records: &Records, policies: &SessionPolicies) -> Result<Vec<Arc<Document>>, CallerError> {
    let text = policies.text.iter().map(|text| parse(text, "the policy of the session", PolicyKind::Session));
    text.chain(policies.names.iter().map(|name| managed(records, &policies.account, name))).collect()
}

fn managed(records: &Records, account: &str, name: &str) -> Result<Arc<Document>, CallerError> {
    parse(&managed_text(records, account, name)?, name, PolicyKind::Identity)
}

fn managed_text(records: &Records, account: &str, name: &str) -> Result<String, CallerError> {
    check_not_denied::<Policy>(records, &in_account(account, name))?;
    policy_text(records, account, name).ok_or_else(|| CallerError::Unreadable(format!("the policy {name}")))
}

/// The parsed policies that are in use on this thread, keyed by a hash of their text. Many users have
/// identical policies, and can share them.
type ParsedPolicies = HashMap<u64, Weak<Document>>;

thread_local! {
    static PARSED: RefCell<ParsedPolicies> = RefCell::default();
    /// How many more bytes of policies this thread may parse for the caller that it is loading. See
    /// [`parse_at_most`].
    static BYTES_LEFT: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Runs `load`, which creates a caller, and returns its result with the number of bytes of policies that it
/// parsed. Policies that are already in use on this thread are not parsed again. If `load` would have to
/// parse more than `bytes_max`, it fails with [`CallerError::Postponed`].
pub fn parse_at_most<T>(bytes_max: usize, load: impl FnOnce() -> T) -> (T, usize) {
    BYTES_LEFT.set(bytes_max);
    let loaded = load();
    (loaded, bytes_max - BYTES_LEFT.replace(usize::MAX))
}

fn parse(text: &str, name: &str, kind: PolicyKind<'_>) -> Result<Arc<Document>, CallerError> {
    let unreadable = |_| CallerError::Unreadable(format!("the policy {name}"));
    PARSED.with_borrow_mut(|parsed| {
        let hash = parsed.hasher().hash_one(text);
        if let Some(known) = parsed.get(&hash).and_then(Weak::upgrade)
            && known.stored_text() == text
        {
            return Ok(known);
        }
        BYTES_LEFT.set(BYTES_LEFT.get().checked_sub(text.len()).ok_or(CallerError::Postponed)?);
        let document = Arc::new(Document::parse(text, kind).map_err(unreadable)?);
        if parsed.len() == parsed.capacity() {
            parsed.retain(|_, document| document.strong_count() > 0);
        }
        parsed.insert(hash, Arc::downgrade(&document));
        Ok(document)
    })
}
