//! The authorization decision, evaluated in the same order as in AWS:
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html>.

use crate::action::Action;
use crate::condition::Condition;
use crate::document::{Document, Evaluation};
use crate::principal::PrincipalMatch;
use crate::request::{Identity, IdentityKind, Principal, Request, Resource, S3_ARN_BYTES_MAX};
use std::sync::Arc;

/// The policies that apply to a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Policies<'a> {
    /// The policies of the user and of the user's groups, or the policies of the role.
    pub identity: &'a [Arc<Document>],
    /// The bucket policy, or the trust policy of the role that is to be assumed.
    pub resource: Option<&'a Document>,
    /// The permissions boundary of the user or role.
    pub boundary: Option<&'a Document>,
    /// The policies that were passed when the session was requested. If there are none, the session has all
    /// permissions of its user or role, unless it was requested with GetFederationToken.
    pub session: &'a [Arc<Document>],
    /// Further restrictions: the policy of the caller's access key or of the key that started the session,
    /// and the policies of ancestor sessions. In each inner list, at least one policy has to allow the
    /// request, regardless of what else allows it.
    pub limits: &'a [Vec<Arc<Document>>],
}

impl Policies<'_> {
    /// Whether a decision needs the tags of the object.
    pub fn uses_existing_tags(&self) -> bool {
        self.all().any(Document::uses_existing_tags)
    }

    /// Whether a decision needs the attributes of a new object, such as its tags, ACL or encryption.
    pub fn uses_new_object(&self) -> bool {
        self.all().any(Document::uses_new_object)
    }

    /// Whether a decision needs the tags of the bucket.
    pub fn uses_bucket_tags(&self) -> bool {
        self.all().any(Document::uses_bucket_tags)
    }

    /// Whether a statement denies `action`, for whichever principals, resources and conditions.
    pub fn may_deny(&self, action: Action) -> bool {
        let mut statements = self.all().flat_map(|document| &document.statements);
        statements.any(|one| !one.is_allow && one.actions.contains(action))
    }

    /// Whether any of the policies [tests the connection](Document::tests_connection).
    pub fn test_connection(&self) -> bool {
        self.all().any(Document::tests_connection)
    }

    /// Whether the policies might allow the request for some object whose key begins with the request's key.
    /// Returns true when in doubt, so the result only indicates what is worth offering to a user, and
    /// authorizes nothing.
    pub fn may_allow_below(&self, request: &Request<'_>) -> bool {
        let mut buffer = [0; S3_ARN_BYTES_MAX];
        let Some(arn) = request.resource.s3_arn(&mut buffer) else { return false };
        let has = |document: &Document, is_allow: bool| {
            document.statements.iter().any(|one| one.is_allow == is_allow && one.decides_below(arn, request))
        };
        let one_allows = |documents: &[Arc<Document>]| documents.iter().any(|document| has(document, true));
        let by_resource = self.resource.is_some_and(|document| has(document, true));
        let is_owner = matches!(request.principal, Principal::Identity(identity) if identity.account == request.resource_account);
        (by_resource || (is_owner && one_allows(self.identity)))
            && self.boundary.is_none_or(|document| has(document, true))
            && (self.session.is_empty() || one_allows(self.session))
            && self.limits.iter().all(|limit| one_allows(limit))
            && !self.all().any(|document| has(document, false))
    }

    /// Returns the groups that the policies' conditions name literally, without wildcards or variables.
    pub fn named_groups(&self) -> impl Iterator<Item = &str> {
        let statements = self.all().flat_map(|document| &document.statements);
        let conditions = statements.flat_map(|statement| &statement.conditions);
        conditions.filter(|condition| condition.key.is_of_groups()).flat_map(Condition::texts).flatten()
    }

    /// Returns each policy with the position by which a [`StatementRef`] refers to it.
    pub fn numbered(&self) -> impl Iterator<Item = (PolicyRef, &Document)> {
        let identity =
            self.identity.iter().enumerate().map(|(index, one)| (PolicyRef::Identity(index), &**one));
        let session = self.session.iter().chain(self.limits.iter().flatten()).enumerate();
        identity
            .chain(session.map(|(index, one)| (PolicyRef::Session(index), &**one)))
            .chain(self.resource.map(|one| (PolicyRef::Resource, one)))
            .chain(self.boundary.map(|one| (PolicyRef::Boundary, one)))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Document> {
        let limits = self.limits.iter().flatten();
        let shared = self.identity.iter().chain(self.session).chain(limits).map(|policy| &**policy);
        shared.chain(self.resource).chain(self.boundary)
    }
}

/// The position of a policy within [`Policies`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyRef {
    /// The identity policy with this zero-based index.
    Identity(usize),
    /// The policy of the bucket or role.
    Resource,
    /// The permissions boundary.
    Boundary,
    /// The session policy with this zero-based index. The indexes after the session policies refer to the
    /// policies in `limits`.
    Session(usize),
}

/// A reference to one statement of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatementRef {
    /// The policy that contains the statement.
    pub policy: PolicyRef,
    /// The number of the statement within the policy, starting at 1.
    pub number: usize,
}

/// The kinds of policies that have to allow a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyType {
    /// Identity policies.
    Identity,
    /// The policy of the bucket or role.
    Resource,
    /// The permissions boundary.
    Boundary,
    /// Session policies.
    Session,
}

impl PolicyType {
    /// Returns a human-readable name for messages, such as `the identity's policies`.
    pub fn name(self) -> &'static str {
        match self {
            PolicyType::Identity => "the identity's policies",
            PolicyType::Resource => "the policy of the bucket or role",
            PolicyType::Boundary => "the permissions boundary",
            PolicyType::Session => "the policies of the access key or session",
        }
    }
}

/// The reason for an authorization decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A statement allows or denies the request.
    Statement(StatementRef),
    /// The account's root user may do everything with what the account owns.
    RootUser,
    /// The request is denied because no statement in the policies of this type allows the request.
    NoAllow(PolicyType),
    /// Denied because it takes too long to compare the request with all wildcards of the policies.
    TooManyWildcards,
}

/// Whether a request is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The request is allowed.
    Allowed {
        /// The reason why the request is allowed.
        by: Reason,
    },
    /// The request is denied.
    Denied {
        /// The reason why the request is denied.
        by: Reason,
    },
}

impl Decision {
    /// Whether the request is allowed.
    pub fn is_allowed(&self) -> bool {
        matches!(self, Decision::Allowed { .. })
    }

    /// Whether the request is denied definitively, so that no other grant can allow it. False if it is denied
    /// only because no statement allows it.
    pub fn is_refused(&self) -> bool {
        !matches!(self, Decision::Allowed { .. } | Decision::Denied { by: Reason::NoAllow(_) })
    }
}

/// Decides a request.
pub fn decide(request: &Request<'_>, policies: &Policies<'_>) -> Decision {
    decide_with(request, policies, |allows| allows.decide(request, policies))
}

/// Decides a request that needs no consent from the account that owns the resource. Only the identity's own
/// policies can allow it.
pub fn decide_without_owner(request: &Request<'_>, policies: &Policies<'_>) -> Decision {
    decide_with(request, policies, |allows| match request.principal {
        Principal::Identity(_) if !allows.is_within_limits => {
            Decision::Denied { by: Reason::NoAllow(PolicyType::Session) }
        }
        Principal::Identity(identity) => allows.by_identity(identity, policies),
        _ => Decision::Denied { by: Reason::NoAllow(PolicyType::Identity) },
    })
}

/// Like [`decide`], but `evaluate` determines which statements of each policy apply.
pub(crate) fn decide_by(
    request: &Request<'_>,
    policies: &Policies<'_>,
    evaluate: impl Fn(&Document, PolicyRef) -> Evaluation,
) -> Decision {
    match evaluate_all(request, policies, evaluate) {
        Ok(allows) => allows.decide(request, policies),
        Err(statement) => Decision::Denied { by: Reason::Statement(statement) },
    }
}

/// Evaluates all policies, and lets `conclude` make the decision if no statement denies the request.
fn decide_with(
    request: &Request<'_>,
    policies: &Policies<'_>,
    conclude: impl FnOnce(Allows) -> Decision,
) -> Decision {
    let mut buffer = [0; S3_ARN_BYTES_MAX];
    let s3_arn = request.resource.s3_arn(&mut buffer);
    if s3_arn.is_none() && !matches!(request.resource, Resource::Arn(_)) {
        return Decision::Denied { by: Reason::NoAllow(PolicyType::Resource) };
    }
    request.effort.begin_decision();
    let evaluated = evaluate_all(request, policies, |document, _| document.evaluate(s3_arn, request));
    if request.effort.is_used_up() {
        return Decision::Denied { by: Reason::TooManyWildcards };
    }
    match evaluated {
        Ok(allows) => conclude(allows),
        Err(statement) => Decision::Denied { by: Reason::Statement(statement) },
    }
}

/// The statements that allow the request, by policy type.
struct Allows {
    identity: Option<StatementRef>,
    resource: Option<(PrincipalMatch, StatementRef)>,
    boundary: Option<StatementRef>,
    session: Option<StatementRef>,
    is_within_limits: bool,
}

/// Evaluates all policies. Returns the allowing statements, or as the error a statement that denies the
/// request, which overrides every grant.
fn evaluate_all(
    request: &Request<'_>,
    policies: &Policies<'_>,
    evaluate_one: impl Fn(&Document, PolicyRef) -> Evaluation,
) -> Result<Allows, StatementRef> {
    let evaluate = |document: &Document, policy: PolicyRef| match evaluate_one(document, policy) {
        Evaluation { deny: Some(number), .. } => Err(StatementRef { policy, number }),
        Evaluation { allow, .. } => {
            Ok(allow.map(|(matched, number)| (matched, StatementRef { policy, number })))
        }
    };
    let evaluate_each = |documents: &[Arc<Document>], policy: fn(usize) -> PolicyRef| {
        let mut allow = None;
        for (index, document) in documents.iter().enumerate() {
            let found = evaluate(document, policy(index))?;
            allow = allow.or(found.map(|(_, statement)| statement));
        }
        Ok(allow)
    };
    let resource = match policies.resource {
        Some(document) if !can_always_change_policy(request) => evaluate(document, PolicyRef::Resource)?,
        _ => None,
    };
    // Only the policies of buckets and roles apply to a principal without an access key.
    let Principal::Identity(identity) = request.principal else {
        return Ok(Allows {
            identity: None,
            resource,
            boundary: None,
            session: None,
            is_within_limits: true,
        });
    };
    let mut is_within_limits = true;
    let mut limits_before = policies.session.len();
    for group in policies.limits {
        let mut is_allowed = false;
        for (index, document) in (limits_before..).zip(group) {
            is_allowed |= evaluate(document, PolicyRef::Session(index))?.is_some();
        }
        is_within_limits &= is_allowed;
        limits_before += group.len();
    }
    let own_policies = if identity.kind == IdentityKind::Root { &[] } else { policies.identity };
    Ok(Allows {
        identity: evaluate_each(own_policies, PolicyRef::Identity)?,
        resource,
        boundary: match policies.boundary {
            Some(document) => evaluate(document, PolicyRef::Boundary)?.map(|(_, statement)| statement),
            None => None,
        },
        session: evaluate_each(policies.session, PolicyRef::Session)?,
        is_within_limits,
    })
}

/// Whether the request is one to read, replace or remove a bucket policy, sent by the root user of the
/// account that owns the bucket. The bucket policy is ignored for such a request, so that it cannot lock that
/// user out.
fn can_always_change_policy(request: &Request<'_>) -> bool {
    let is_owner = matches!(request.principal, Principal::Identity(identity)
        if identity.kind == IdentityKind::Root && identity.account == request.resource_account);
    let is_about_policy = matches!(
        request.action,
        Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy
    );
    is_owner && is_about_policy
}

impl Allows {
    /// Makes the decision, given that no statement denies the request.
    fn decide(&self, request: &Request<'_>, policies: &Policies<'_>) -> Decision {
        let by_resource = match self.resource {
            Some((_, statement)) => Decision::Allowed { by: Reason::Statement(statement) },
            None => Decision::Denied { by: Reason::NoAllow(PolicyType::Resource) },
        };
        let Principal::Identity(identity) = request.principal else { return by_resource };
        if !self.is_within_limits {
            return Decision::Denied { by: Reason::NoAllow(PolicyType::Session) };
        }
        let matched = self.resource.map(|(matched, _)| matched);
        let by_identity = self.by_identity(identity, policies);
        if identity.account != request.resource_account {
            // For a cross-account request, both the caller's account and the resource's account have to allow
            // it.
            return if by_identity.is_allowed() { by_resource } else { by_identity };
        }
        // A session without a `source_arn` acts under the ARN of its user or person. So its session policies
        // restrict even a grant that names the caller directly. A role's session and a GetFederationToken
        // session have ARNs of their own, and their session policies do not restrict a grant that names
        // exactly that session.
        let is_limited_key = identity.source_arn.is_none() && !policies.session.is_empty();
        // Without a session policy, a federated user has none of the permissions of the user who requested
        // the session.
        let has_nothing_of_source =
            identity.kind == IdentityKind::FederatedUser && policies.session.is_empty();
        match matched {
            Some(PrincipalMatch::Direct) if !is_limited_key => by_resource,
            Some(PrincipalMatch::Source) if has_nothing_of_source => {
                Decision::Denied { by: Reason::NoAllow(PolicyType::Session) }
            }
            Some(PrincipalMatch::Direct | PrincipalMatch::Source) => match self.missing_limit(policies) {
                Some(missing) => Decision::Denied { by: Reason::NoAllow(missing) },
                None => by_resource,
            },
            // A role can be assumed only by the principals that its trust policy names.
            None if policies.resource.is_some_and(|document| document.is_trust) => by_resource,
            Some(PrincipalMatch::Account) | None => by_identity,
        }
    }

    /// Decides the request from the identity's own policies, ignoring the resource policy.
    fn by_identity(&self, identity: &Identity, policies: &Policies<'_>) -> Decision {
        // Only a GetFederationToken session needs a session policy to use its user's permissions. People from
        // an identity provider are also of the kind `FederatedUser`, but have no `source_arn`.
        let is_of_user = identity.kind == IdentityKind::FederatedUser && identity.source_arn.is_some();
        let allow = match self.identity {
            _ if identity.kind == IdentityKind::Root => Reason::RootUser,
            Some(_) if is_of_user && policies.session.is_empty() => {
                return Decision::Denied { by: Reason::NoAllow(PolicyType::Session) };
            }
            Some(statement) => Reason::Statement(statement),
            None => return Decision::Denied { by: Reason::NoAllow(PolicyType::Identity) },
        };
        match self.missing_limit(policies) {
            Some(missing) => Decision::Denied { by: Reason::NoAllow(missing) },
            None => Decision::Allowed { by: allow },
        }
    }

    /// Returns `PolicyType::Boundary` or `PolicyType::Session` if a permissions boundary or session policies
    /// exist and do not allow the request. Such policies grant nothing by themselves, and only restrict other
    /// grants.
    fn missing_limit(&self, policies: &Policies<'_>) -> Option<PolicyType> {
        if policies.boundary.is_some() && self.boundary.is_none() {
            Some(PolicyType::Boundary)
        } else if !policies.session.is_empty() && self.session.is_none() {
            Some(PolicyType::Session)
        } else {
            None
        }
    }
}
