//! Decides for many requests at once: for all keys of a bucket, and for all values of the condition keys that
//! a request chooses.
//!
//! What must hold:
//! - Every request that [`decide`](crate::decide()) allows lies within one of the [`openings`]. So in doubt an
//!   `Allow` applies, and a `Deny` is only an exception.
//! - The statements are combined by the code that decides real requests.
//! - An opening authorizes nothing.

use crate::action::ResourceType;
use crate::decide::{Decision, Policies, PolicyRef, Reason, StatementRef, decide_by};
use crate::document::{Document, Evaluation};
use crate::key::KeyName;
use crate::pattern::Outline;
use crate::principal::{PrincipalMatch, Principals};
use crate::request::{IdentityKind, Principal, Request, Resource};
use crate::resource::{Keys, Overlap};
use crate::senders::Senders;
use crate::statement::Statement;
use std::cell::RefCell;

/// The most exceptions that an opening lists. Leaving out an exception only makes the opening look wider.
const EXCEPTIONS_MAX: usize = 8;

/// A set of requests that the policies may allow for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opening {
    /// The reason. [`Reason::TooManyWildcards`] means that the policies were too long to examine.
    pub by: Reason,
    /// The bucket or its objects, as a pattern such as `photos/public/*`.
    pub resource: String,
    /// Whether the statement has a condition that only some of the requests satisfy.
    pub has_condition: bool,
    /// Whether the statement is for only some of the senders.
    pub is_for_some: bool,
    /// Whether the statement names accounts, users or roles, and is not for everybody.
    pub is_for_named: bool,
    /// The denials that may apply to some of the requests.
    pub exceptions: Vec<StatementRef>,
}

/// The part that access control lists have in a question.
#[derive(Clone, Copy, Debug)]
pub enum Acls<'a> {
    /// The bucket has no access control lists.
    Disabled,
    /// The bucket has access control lists, but the question is what the policies allow.
    Enabled,
    /// The question is what this list, in the form of a policy, allows in spite of the policies' denials.
    Granting(&'a Document),
}

/// A statement that may apply to some of the requests, if its resources do.
struct Relevant<'a> {
    at: StatementRef,
    statement: &'a Statement,
    matched: PrincipalMatch,
    has_condition: bool,
    is_for_some: bool,
}

/// The requests in question, and the statements that concern them.
struct Survey<'a> {
    request: &'a Request<'a>,
    policies: &'a Policies<'a>,
    acl: Option<&'a Document>,
    /// The condition keys that a variable in a resource cannot be resolved with.
    unknown: Vec<KeyName>,
    relevant: Vec<Relevant<'a>>,
    /// Whether the senders are outside the account that owns the bucket.
    is_foreign: bool,
}

/// Returns what the policies may allow `senders` to do with the action of `request`. If the action is one on
/// objects, a bucket as the resource stands for all its objects, and a key that is empty or ends with a slash
/// stands for all objects in that folder.
///
/// The work is bounded by the [`Effort`](crate::Effort) of `request`.
pub fn openings(
    request: &Request<'_>,
    policies: &Policies<'_>,
    senders: Senders,
    acls: Acls<'_>,
) -> Vec<Opening> {
    let Some(whole) = scope_of(request) else { return Vec::new() };
    let found = Survey::new(request, policies, senders, acls).find(&whole);
    if request.effort.is_used_up() { vec![Opening::new(Reason::TooManyWildcards, &whole)] } else { found }
}

/// Whether a `Deny` certainly applies to all the requests about which [`openings`] would ask.
pub fn denies_all(request: &Request<'_>, policies: &Policies<'_>, senders: Senders, acls: Acls<'_>) -> bool {
    let Some(whole) = scope_of(request) else { return false };
    let (decision, _) = Survey::new(request, policies, senders, acls).combine(None, &whole);
    decision.is_refused() && !request.effort.is_used_up()
}

/// Returns the bucket or the objects for which the resource of `request` stands.
fn scope_of(request: &Request<'_>) -> Option<Outline> {
    let (bucket, key) = match request.resource {
        Resource::Bucket(bucket) => (bucket, ""),
        Resource::Object { bucket, key } => (bucket, key),
        _ => return None,
    };
    if request.action.resource_type() != ResourceType::Object {
        return Some(Outline { start: bucket.to_owned(), rest: String::new() });
    }
    let rest = if key.is_empty() || key.ends_with('/') { "*" } else { "" };
    Some(Outline { start: format!("{bucket}/{key}"), rest: rest.to_owned() })
}

impl Opening {
    fn new(by: Reason, scope: &Outline) -> Opening {
        Opening {
            by,
            resource: format!("{}{}", scope.start, scope.rest),
            has_condition: false,
            is_for_some: false,
            is_for_named: false,
            exceptions: Vec::new(),
        }
    }
}

impl<'a> Survey<'a> {
    fn new(
        request: &'a Request<'a>,
        policies: &'a Policies<'a>,
        senders: Senders,
        acls: Acls<'a>,
    ) -> Survey<'a> {
        let mut unknown = senders.unknown_keys(&request.principal);
        unknown.retain(|name| !request.context.is_fixed(*name));
        if !matches!(acls, Acls::Disabled) {
            // An object can belong to another account than its bucket.
            unknown.extend([KeyName::AwsResourceAccount, KeyName::S3ResourceAccount]);
        }
        let acl = if let Acls::Granting(acl) = acls { Some(acl) } else { None };
        let mut relevant = Vec::new();
        let mut add = |policy: PolicyRef, document: &'a Document, has_grants: bool| {
            for (number, statement) in (1..).zip(document.statements.iter()) {
                if !statement.actions.contains(request.action) || (statement.is_allow && !has_grants) {
                    continue;
                }
                let named = match &statement.principals {
                    Some(principals) => {
                        principals.match_senders(&request.principal, senders, !statement.is_allow)
                    }
                    None => Some((PrincipalMatch::Direct, true)),
                };
                if let Some((matched, is_for_all)) = named
                    && statement.known_conditions_hold(request, &unknown)
                {
                    relevant.push(Relevant {
                        at: StatementRef { policy, number },
                        statement,
                        matched,
                        has_condition: statement.conditions.iter().any(|condition| condition.uses(&unknown)),
                        is_for_some: !is_for_all,
                    });
                }
            }
        };
        for (policy, document) in policies.numbered() {
            add(policy, document, policy != PolicyRef::Resource || acl.is_none());
        }
        if let Some(acl) = acl {
            add(PolicyRef::Resource, acl, true);
        }
        // Groups and the claims of providers can have several values, so their variables stand for no single text.
        unknown.extend([KeyName::AwsGroups, KeyName::Other]);
        if request.context.hides_bucket_tags() {
            // A denial is matched both with and without these tags.
            unknown.extend(KeyName::OF_BUCKET_TAGS);
        }
        let is_foreign =
            !matches!(request.principal, Principal::Identity(who) if who.account == request.resource_account);
        Survey { request, policies, acl, unknown, relevant, is_foreign }
    }

    fn keys<'s>(&'s self, scope: &'s Outline) -> Keys<'s> {
        Keys { scope, request: self.request, unknown: &self.unknown }
    }

    /// Tries each `Allow` that can give access by itself, with each of its resources.
    fn find(&self, whole: &Outline) -> Vec<Opening> {
        let is_of_acl = self.acl.is_some();
        let is_root =
            matches!(self.request.principal, Principal::Identity(who) if who.kind == IdentityKind::Root);
        if is_root && !self.is_foreign {
            return if is_of_acl { Vec::new() } else { Vec::from_iter(self.decide(None, whole)) };
        }
        let mut found = Vec::new();
        for candidate in self.relevant.iter().filter(|one| one.statement.is_allow) {
            let gives_access = match candidate.at.policy {
                PolicyRef::Resource => true,
                PolicyRef::Identity(_) => !self.is_foreign && !is_of_acl,
                PolicyRef::Boundary | PolicyRef::Session(_) => false,
            };
            if !gives_access {
                continue;
            }
            let scopes = match &candidate.statement.resources {
                Some(resources) => resources.scopes(&self.keys(whole)),
                None => vec![whole.clone()],
            };
            for scope in &scopes {
                if self.request.effort.is_used_up() {
                    return found;
                }
                found.extend(self.decide(Some(candidate), scope));
            }
        }
        found
    }

    /// Decides the requests for `scope` as if `candidate` were the only statement that can give access. Also
    /// returns the denials that may apply to some of these requests.
    fn combine(&self, candidate: Option<&Relevant<'_>>, scope: &Outline) -> (Decision, Vec<StatementRef>) {
        let exceptions = RefCell::new(Vec::new());
        let overlap = |one: &Relevant<'_>| match &one.statement.resources {
            Some(resources) => resources.overlap(&self.keys(scope)),
            None => Overlap::All,
        };
        let evaluate = |_: &Document, policy: PolicyRef| {
            self.request.effort.spend(1 + self.relevant.len() / 4);
            let mut evaluation = Evaluation::default();
            for one in self.relevant.iter().filter(|one| one.at.policy == policy) {
                if one.statement.is_allow {
                    let counts = match policy {
                        _ if candidate.is_some_and(|candidate| candidate.at == one.at) => true,
                        PolicyRef::Resource => false,
                        PolicyRef::Identity(_) if !self.is_foreign => false,
                        _ => overlap(one) != Overlap::Nothing,
                    };
                    if counts {
                        evaluation.allow = Some((one.matched, one.at.number));
                    }
                    continue;
                }
                match overlap(one) {
                    Overlap::All if !one.has_condition && !one.is_for_some => {
                        evaluation.deny = Some(one.at.number)
                    }
                    Overlap::All | Overlap::Part => exceptions.borrow_mut().push(one.at),
                    Overlap::Nothing => {}
                }
            }
            evaluation
        };
        // An access control list takes the place of the bucket policy, which need not exist.
        let policies = Policies { resource: self.policies.resource.or(self.acl), ..*self.policies };
        let decision = decide_by(self.request, &policies, evaluate);
        (decision, exceptions.into_inner())
    }

    /// Returns the opening that `candidate` makes for `scope`, if it makes one.
    fn decide(&self, candidate: Option<&Relevant<'_>>, scope: &Outline) -> Option<Opening> {
        let (decision, mut exceptions) = self.combine(candidate, scope);
        if !decision.is_allowed() {
            return None;
        }
        exceptions.truncate(EXCEPTIONS_MAX);
        Some(match candidate {
            Some(one) => Opening {
                has_condition: one.has_condition,
                is_for_some: one.is_for_some,
                is_for_named: is_for_named(one.statement),
                exceptions,
                ..Opening::new(Reason::Statement(one.at), scope)
            },
            None => Opening { exceptions, ..Opening::new(Reason::RootUser, scope) },
        })
    }
}

/// Whether the principals or the conditions of a statement limit it to accounts, users or roles that it names.
fn is_for_named(statement: &Statement) -> bool {
    let on_sender = [KeyName::AwsPrincipalAccount, KeyName::AwsPrincipalArn, KeyName::AwsUserId];
    statement.principals.as_ref().is_some_and(Principals::are_fixed)
        || statement
            .conditions
            .iter()
            .any(|one| on_sender.contains(&one.key.name) && one.limits_to_fixed_requesters())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Action;
    use crate::request::Effort;
    use crate::statement::PolicyKind;

    #[test]
    fn everything_is_called_open_when_the_effort_is_used_up() {
        let text = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/a/*"}}"#;
        let document = Document::parse(text, PolicyKind::Bucket("b")).unwrap();
        let policies = Policies { resource: Some(&document), ..Policies::default() };
        let effort = Effort::default();
        let request = Request {
            principal: Principal::Anonymous,
            action: Action::GetObject,
            resource: Resource::Bucket("b"),
            resource_account: "111122223333",
            time_millis: 0,
            source_ip: None,
            is_tls: false,
            context: &(),
            effort: &effort,
        };
        let open = || -> Vec<String> {
            openings(&request, &policies, Senders::Exact, Acls::Disabled)
                .into_iter()
                .map(|one| one.resource)
                .collect()
        };
        assert_eq!(open(), ["b/a/*"]);
        effort.spend(usize::MAX);
        assert_eq!(open(), ["b/*"]);
    }
}
