//! A policy document.

use crate::action::{Action, ActionSet};
use crate::error::{PolicyError, Problem};
use crate::json::Json;
use crate::key::KeyName;
use crate::principal::PrincipalMatch;
use crate::request::{Request, Resource};
use crate::resource::Fingerprint;
use crate::statement::{PolicyKind, Statement};
use std::collections::BTreeMap;

/// A policy, compiled for decisions, and the text that it was read from.
#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    text: Box<str>,
    /// The stored text, if it differs from `text` because it is a translation of release 0.4.0.
    former_text: Option<Box<str>>,
    pub(crate) statements: Box<[Statement]>,
    /// The resource fingerprint of each statement. The fingerprints are stored contiguously, so that
    /// statements that they rule out are not even read from memory.
    fingerprints: Box<[Fingerprint]>,
    pub(crate) is_trust: bool,
    uses_existing_tags: bool,
    uses_new_object: bool,
    uses_bucket_tags: bool,
}

/// The result of evaluating one document for a request: the numbers of the denying and allowing statements,
/// starting at 1.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evaluation {
    pub(crate) deny: Option<usize>,
    pub(crate) allow: Option<(PrincipalMatch, usize)>,
}

impl Document {
    /// Checks and compiles exactly the statements of `json`. The caller limits the length of `json`.
    pub(crate) fn compile(json: &str, kind: PolicyKind<'_>) -> Result<Document, PolicyError> {
        let fields = Json::parse_object(json)?;
        let mut has_variables = false;
        let mut statements = None;
        for (index, (name, value)) in fields.iter().enumerate() {
            if fields[..index].iter().any(|(earlier, _)| earlier == name) {
                return Err(Problem::Duplicate(name.clone()).expected("the field once", "another one"));
            }
            match name.as_str() {
                "Version" => has_variables = parse_version(value)?,
                "Id" => drop(value.as_text().map_err(|error| error.in_field("Id"))?),
                "Statement" => statements = Some(value),
                _ => {
                    let expected = "Version, Id or Statement";
                    return Err(Problem::UnknownField(name.clone()).expected(expected, format!("{name:?}")));
                }
            }
        }
        let statements = match statements {
            None => return Err(Problem::Missing("Statement").expected("at least one statement", "nothing")),
            Some(Json::List(list)) if list.is_empty() => {
                return Err(Problem::NoStatement.expected("at least one statement", "an empty list"));
            }
            Some(Json::List(list)) => list.as_slice(),
            Some(single) => std::slice::from_ref(single),
        };
        let parse = |(index, json)| {
            Statement::parse(json, kind, has_variables)
                .map_err(|error| PolicyError { statement: Some(index + 1), ..error })
        };
        let statements: Box<[Statement]> =
            statements.iter().enumerate().map(parse).collect::<Result<_, _>>()?;
        if !matches!(kind, PolicyKind::Bucket(_)) {
            check_statement_ids(&statements)?;
        }
        let uses = |names: &[KeyName]| statements.iter().any(|statement| statement.uses(names));
        let uses_existing_tags = uses(&[KeyName::S3ExistingObjectTag]);
        let uses_new_object = uses(&KeyName::OF_NEW_OBJECT);
        let uses_bucket_tags = uses(&KeyName::OF_BUCKET_TAGS);
        Ok(Document {
            text: json.into(),
            former_text: None,
            fingerprints: statements.iter().map(Statement::fingerprint).collect(),
            statements,
            is_trust: kind == PolicyKind::Trust,
            uses_existing_tags,
            uses_new_object,
            uses_bucket_tags,
        })
    }

    /// Refuses conditions on claims that sessions never have, such as `jwt:gender`, because a denial based on
    /// them would deny nobody. This check runs when a policy is stored rather than parsed, because policies
    /// that are already stored must stay readable.
    pub fn check_provider_keys(&self) -> Result<(), PolicyError> {
        let conditions = self.statements.iter().flat_map(|statement| statement.conditions.iter());
        let unknown = conditions.map(|condition| &condition.key).find(|key| !key.is_known_to_providers());
        match unknown {
            Some(key) => Err(Problem::ConditionKey
                .expected("a key that sessions have, such as jwt:email", format!("{:?}", key.detail))
                .in_field("Condition")),
            None => Ok(()),
        }
    }

    pub(crate) fn stored_as(self, former_text: &str) -> Document {
        Document { former_text: Some(former_text.into()), ..self }
    }

    /// Returns the text by which the document decides. That is the text that was parsed, byte for byte,
    /// unless the document was narrowed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the text that was parsed, byte for byte.
    pub fn stored_text(&self) -> &str {
        self.former_text.as_deref().unwrap_or(&self.text)
    }

    /// Whether the document tests `aws:SourceIp` or `aws:SecureTransport`. Behind a proxy, these keys
    /// describe the client only if the proxy is trusted.
    pub fn tests_connection(&self) -> bool {
        self.statements.iter().any(|one| one.uses(&[KeyName::AwsSourceIp, KeyName::AwsSecureTransport]))
    }

    /// Returns the ARNs of the users, roles and sessions that the document names as principals.
    pub fn principal_arns(&self) -> impl Iterator<Item = &str> {
        let principals = self.statements.iter().filter_map(|statement| statement.principals.as_ref());
        principals.flat_map(|principals| principals.arns())
    }

    /// Returns the ids or canonical ids of the accounts that the document's principals are or belong to.
    pub fn principal_accounts(&self) -> impl Iterator<Item = &str> {
        let principals = self.statements.iter().filter_map(|statement| statement.principals.as_ref());
        principals.flat_map(|principals| principals.accounts())
    }

    /// Binds the principal ARNs in `ids` to the given unique ids, so that the document does not apply to
    /// identities that get these ARNs later.
    pub fn with_principal_ids(mut self, ids: &BTreeMap<String, String>) -> Document {
        let principals = self.statements.iter_mut().filter_map(|statement| statement.principals.as_mut());
        principals.for_each(|principals| principals.set_ids(ids));
        self
    }

    /// Whether a decision needs the tags of the object (`s3:ExistingObjectTag`).
    pub fn uses_existing_tags(&self) -> bool {
        self.uses_existing_tags
    }

    /// Whether the document may allow something for an object with the tags `tags` that it does not allow for
    /// an object with the tags `other_tags`. Both functions look up the value of a tag. The result errs towards
    /// true, because principals, resources and other conditions are not considered.
    pub fn may_allow_more_with<'t>(
        &self,
        tags: impl Fn(&str) -> Option<&'t str>,
        other_tags: impl Fn(&str) -> Option<&'t str>,
    ) -> bool {
        let may_favour = |one: &Statement| one.may_favour(KeyName::S3ExistingObjectTag, &tags, &other_tags);
        self.uses_existing_tags && self.statements.iter().any(may_favour)
    }

    /// Whether the document may allow more in a bucket once its grants no longer see the bucket's tags, which
    /// `tags` looks up. The result errs towards true, like the result of [`Document::may_allow_more_with`].
    pub fn may_allow_more_without_bucket_tags<'t>(&self, tags: impl Fn(&str) -> Option<&'t str>) -> bool {
        let mut grants = self.statements.iter().filter(|one| one.is_allow);
        grants
            .any(|one| KeyName::OF_BUCKET_TAGS.into_iter().any(|name| one.may_favour(name, |_| None, &tags)))
    }

    /// Whether a decision needs the tags of the bucket.
    pub(crate) fn uses_bucket_tags(&self) -> bool {
        self.uses_bucket_tags
    }

    /// Whether a decision needs the attributes of a new object ([`KeyName::OF_NEW_OBJECT`]).
    pub fn uses_new_object(&self) -> bool {
        self.uses_new_object
    }

    /// Whether the document has a denial that specifically targets signing in with `action`. Such a denial
    /// covers `action`, and either lists an `sts:` action or has a condition on `sts:DurationSeconds`. A
    /// blanket denial of `*` does not count.
    pub fn limits_sign_in(&self, action: Action) -> bool {
        self.statements.iter().any(|statement| statement.limits_sign_in(action))
    }

    /// Whether S3 regards this bucket policy as public, for GetBucketPolicyStatus and for the settings that
    /// block public access. A policy is public if it allows something without restricting it to specific
    /// accounts, users, roles, services, networks or sources.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(Statement::is_public)
    }

    /// Whether the policy is [public](Document::is_public) for some `s3:Put*` or `s3:Delete*` action.
    pub fn is_public_for_changes(&self) -> bool {
        let changes = ActionSet::matching("s3", "Put*").union(&ActionSet::matching("s3", "Delete*"));
        self.statements.iter().any(|one| one.is_public() && !one.actions.intersection(&changes).is_empty())
    }

    /// Evaluates the document for a request. `s3_arn` is the ARN of the request's resource, if that is an S3
    /// resource. If several statements allow the request, the one that names the principal most specifically
    /// is reported.
    pub(crate) fn evaluate(&self, s3_arn: Option<&[u8]>, request: &Request<'_>) -> Evaluation {
        let mut evaluation = Evaluation::default();
        let has_one_arn = !matches!(request.resource, Resource::AllObjects(_))
            && request.context.snapshot_names().is_empty();
        let whole_arn = if has_one_arn { s3_arn } else { None };
        let may_apply = |fingerprint: &Fingerprint| whole_arn.is_none_or(|arn| fingerprint.may_match(arn));
        let mut number = 0;
        while let Some(skipped) = self.fingerprints[number..].iter().position(may_apply) {
            number += skipped + 1;
            let statement = &self.statements[number - 1];
            let best = evaluation.allow.map(|(matched, _)| matched);
            if statement.is_allow && best == Some(PrincipalMatch::Direct) {
                continue;
            }
            let Some(matched) = statement.applies(s3_arn, request) else { continue };
            if !statement.is_allow {
                return Evaluation { deny: Some(number), ..evaluation };
            }
            if best < Some(matched) {
                evaluation.allow = Some((matched, number));
            }
        }
        evaluation
    }
}

/// Parses the `Version` field, and returns whether that version supports variables. A document without the
/// field has the old version, which does not.
fn parse_version(json: &Json) -> Result<bool, PolicyError> {
    match json {
        Json::Text(version) if version == "2012-10-17" => Ok(true),
        Json::Text(version) if version == "2008-10-17" => Ok(false),
        _ => Err(Problem::Version.expected("\"2012-10-17\" or \"2008-10-17\"", json)),
    }
}

fn check_statement_ids(statements: &[Statement]) -> Result<(), PolicyError> {
    for (index, statement) in statements.iter().enumerate() {
        let is_same = |earlier: &Statement| statement.id.is_some() && earlier.id == statement.id;
        if let Some(id) = statement.id.as_deref().filter(|id| !id.is_empty())
            && statements[..index].iter().any(is_same)
        {
            let error =
                Problem::DuplicateSid.expected("a different Sid for each statement", format!("{id:?}"));
            return Err(PolicyError { statement: Some(index + 1), ..error });
        }
    }
    Ok(())
}
