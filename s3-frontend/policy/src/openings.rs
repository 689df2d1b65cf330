//! Decides for many requests at once: for all keys of a bucket, and for all values of the condition keys that
//! a request chooses.
//!
//! What must hold:
//! - Every request that [`decide`](crate::decide()) allows lies within one of the [`openings`]. So in doubt an
//!   `Allow` applies, and a `Deny` is only an exception.
//! - The decision of every request lies between the [`bounds`].
//! - The statements are combined by the code that decides real requests.
//! - An opening authorizes nothing.

use crate::action::ResourceType;
use crate::decide::{Decision, Policies, PolicyRef, Reason, StatementRef, decide_by};
use crate::document::{Document, Evaluation};
use crate::key::KeyName;
use crate::pattern::Outline;
use crate::principal::{PrincipalMatch, Principals};
use crate::request::{IdentityKind, Principal, Request, Resource, S3_ARN_START};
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

/// The decisions of the most and the least fortunate of many requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// If this is a denial, every request is denied.
    pub best: Decision,
    /// If this is a grant, every request is allowed.
    pub worst: Decision,
    /// The denials that may apply to some of the requests.
    pub exceptions: Vec<StatementRef>,
    /// Whether a statement that may apply depends on a condition key whose value differs between the requests.
    pub depends_on_values: bool,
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
/// stands for all objects in that folder. A bucket without a name stands for all buckets, and an ARN for all users,
/// groups, roles and policies.
///
/// The work is bounded by the [`Effort`](crate::Effort) of `request`.
pub fn openings(
    request: &Request<'_>,
    policies: &Policies<'_>,
    senders: Senders,
    acls: Acls<'_>,
) -> Vec<Opening> {
    let whole = scope_of(request);
    let found = Survey::new(request, policies, senders, acls).find(&whole);
    if request.effort.is_used_up() { vec![Opening::new(Reason::TooManyWildcards, &whole)] } else { found }
}

/// Whether a `Deny` certainly applies to all the requests about which [`openings`] would ask.
pub fn denies_all(request: &Request<'_>, policies: &Policies<'_>, senders: Senders, acls: Acls<'_>) -> bool {
    bounds(request, policies, senders, acls).best.is_refused()
}

/// Returns the bounds for the decisions of all the requests about which [`openings`] would ask.
pub fn bounds(request: &Request<'_>, policies: &Policies<'_>, senders: Senders, acls: Acls<'_>) -> Bounds {
    let found = Survey::new(request, policies, senders, acls).bounds(&scope_of(request));
    if request.effort.is_used_up() {
        let by = Reason::TooManyWildcards;
        let best = Decision::Allowed { by };
        let worst = Decision::Denied { by };
        return Bounds { best, worst, exceptions: Vec::new(), depends_on_values: true };
    }
    found
}

/// Returns the names for which the resource of `request` stands.
fn scope_of(request: &Request<'_>) -> Outline {
    let outline = |start: &str, rest: &str| Outline { start: start.to_owned(), rest: rest.to_owned() };
    let (bucket, key) = match request.resource {
        // The ARN of the account ends with an asterisk, which is no wildcard there.
        Resource::Account => return outline("*", ""),
        Resource::Arn(_) | Resource::Bucket("") => return outline("", "*"),
        Resource::Bucket(bucket) | Resource::AllObjects(bucket) => (bucket, ""),
        Resource::Object { bucket, key } => (bucket, key),
    };
    if request.action.resource_type() != ResourceType::Object {
        return outline(bucket, "");
    }
    outline(&format!("{bucket}/{key}"), if key.is_empty() || key.ends_with('/') { "*" } else { "" })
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
        if matches!(request.resource, Resource::Arn(_) | Resource::Bucket("")) {
            // These keys describe the resource, which is not known.
            unknown.extend(KeyName::OF_BUCKET_TAGS);
            unknown.extend([KeyName::AwsResourceAccount, KeyName::Other]);
        }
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

    /// Returns how much of `scope` the resources of a statement include.
    fn overlap(&self, one: &Relevant<'_>, scope: &Outline) -> Overlap {
        if matches!(self.request.resource, Resource::Account) {
            let arn = format!("{S3_ARN_START}{}", scope.start);
            let is_about = one.statement.is_about_resource(Some(arn.as_bytes()), self.request);
            return if is_about { Overlap::All } else { Overlap::Nothing };
        }
        let resources = one.statement.resources.as_ref();
        resources
            .map_or(Overlap::All, |resources| resources.overlap(&self.keys(scope), !one.statement.is_allow))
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
            let scopes = match (self.overlap(candidate, whole), &candidate.statement.resources) {
                (Overlap::Nothing, _) => continue,
                (Overlap::Part, Some(resources)) => resources.scopes(&self.keys(whole)),
                _ => vec![whole.clone()],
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
        let overlap = |one: &Relevant<'_>| self.overlap(one, scope);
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
        let decision = self.decide_by(evaluate);
        (decision, exceptions.into_inner())
    }

    fn decide_by(&self, evaluate: impl Fn(&Document, PolicyRef) -> Evaluation) -> Decision {
        // An access control list takes the place of the bucket policy, which need not exist.
        let policies = Policies { resource: self.policies.resource.or(self.acl), ..*self.policies };
        decide_by(self.request, &policies, evaluate)
    }

    /// Decides the requests for `scope` twice: once with every doubt resolved in their favour, and once against them.
    fn bounds(&self, scope: &Outline) -> Bounds {
        // The statements that may apply, and whether each certainly applies to all the requests.
        let mut meeting = Vec::new();
        for one in &self.relevant {
            match self.overlap(one, scope) {
                Overlap::Nothing => {}
                overlap => {
                    meeting.push((one, overlap == Overlap::All && !one.has_condition && !one.is_for_some))
                }
            }
        }
        let decide = |is_best: bool| {
            self.decide_by(|_, policy| {
                let mut evaluation = Evaluation::default();
                for &(one, is_certain) in meeting.iter().filter(|(one, _)| one.at.policy == policy) {
                    // If the question is what an access control list allows, the identity's own grants do not count.
                    let is_left_out = one.statement.is_allow
                        && self.acl.is_some()
                        && !self.is_foreign
                        && matches!(policy, PolicyRef::Identity(_));
                    if is_left_out || (!is_certain && one.statement.is_allow != is_best) {
                        continue;
                    }
                    if !one.statement.is_allow {
                        evaluation.deny.get_or_insert(one.at.number);
                    } else if evaluation.allow.is_none_or(|(matched, _)| matched < one.matched) {
                        evaluation.allow = Some((one.matched, one.at.number));
                    }
                }
                evaluation
            })
        };
        let denials = meeting.iter().filter(|(one, _)| !one.statement.is_allow);
        let has_variable =
            |one: &Relevant<'_>| one.statement.resources.as_ref().is_some_and(|all| all.uses(&self.unknown));
        Bounds {
            best: decide(true),
            worst: decide(false),
            exceptions: denials.map(|(one, _)| one.at).take(EXCEPTIONS_MAX).collect(),
            depends_on_values: meeting.iter().any(|(one, _)| one.has_condition || has_variable(one)),
        }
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
