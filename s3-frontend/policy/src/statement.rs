//! Parses, validates and evaluates one statement of a policy.

use crate::action::{Action, ActionSet, COMPLETE_SERVICES, ResourceType};
use crate::bucket_tags::WithBucketTags;
use crate::claims::OtherClaims;
use crate::condition::Condition;
use crate::disabled_groups::WithDisabledGroups;
use crate::error::{PolicyError, Problem};
use crate::group_conditions;
use crate::groups;
use crate::json::Json;
use crate::key::{ConditionKey, KeyName};
use crate::principal::{PrincipalMatch, Principals};
use crate::request::{self, IdentityKind, Principal, Request, Resource};
use crate::resource::{Fingerprint, Resources};
use std::collections::HashSet;

/// The kind of entity to which a policy is attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind<'a> {
    /// A policy of a user, group or role, including a permissions boundary.
    Identity,
    /// A policy of a session or an access key.
    Session,
    /// The policy of the named bucket.
    Bucket(&'a str),
    /// The trust policy of a role, which specifies who may assume the role.
    Trust,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Statement {
    pub(crate) id: Option<Box<str>>,
    pub(crate) is_allow: bool,
    /// `None` in an identity or session policy, which applies to the identity to which it is attached.
    pub(crate) principals: Option<Principals>,
    pub(crate) actions: ActionSet,
    /// `None` in a trust policy, which applies to its own role, and in a statement without S3 actions that
    /// omits `Resource`.
    pub(crate) resources: Option<Resources>,
    pub(crate) conditions: Box<[Condition]>,
    /// Whether the statement is a `Deny` that contains a policy variable without a default value.
    denies_by_variable: bool,
    /// Whether an entry of `Action` begins with `sts:`.
    names_sts: bool,
    /// Whether the statement may use claims from an identity provider, or `aws:groups`.
    uses_claims: bool,
    /// Whether the statement is a `Deny` that tests the tags of a bucket, or has such a tag as a variable.
    denies_by_bucket_tag: bool,
    /// Whether the statement forbids links to objects that it does not forbid to read. A fork shows the same
    /// objects under another name, so such a statement also holds for the forks of the buckets that it names.
    forbids_links_in_forks: bool,
}

/// The value of a field such as `Action` or of its `Not...` form, and whether it is the `Not...` form. A
/// statement has at most one of the two.
type Choice<'a> = Option<(&'a Json, bool)>;

/// An entry of `Action`, and the actions that the entry matches.
struct ActionEntry<'a> {
    text: &'a str,
    actions: ActionSet,
}

impl ActionEntry<'_> {
    /// Whether the entry begins with the name of `service`.
    fn is_of(&self, service: &str) -> bool {
        self.text.split(':').next().is_some_and(|named| named.eq_ignore_ascii_case(service))
    }

    /// Whether the entry is one of MinIO's names for the operations that `admin:KMSKeyStatus` allows.
    fn names_status_of_keys(&self) -> bool {
        ["kms:*", "kms:KeyStatus", "kms:ListKeys", "kms:Status"]
            .iter()
            .any(|name| name.eq_ignore_ascii_case(self.text))
    }
}

impl Statement {
    pub(crate) fn parse(
        json: &Json,
        kind: PolicyKind<'_>,
        has_variables: bool,
    ) -> Result<Statement, PolicyError> {
        let [mut id, mut effect, mut condition] = [None; 3];
        let [mut principal, mut action, mut resource] = [Choice::None; 3];
        for (name, value) in json.as_object()? {
            match name.as_str() {
                "Sid" => set_once(&mut id, value, name)?,
                "Effect" => set_once(&mut effect, value, name)?,
                "Condition" => set_once(&mut condition, value, name)?,
                "Principal" | "NotPrincipal" => {
                    set_once(&mut principal, (value, name != "Principal"), "Principal")?
                }
                "Action" | "NotAction" => set_once(&mut action, (value, name != "Action"), "Action")?,
                "Resource" | "NotResource" => {
                    set_once(&mut resource, (value, name != "Resource"), "Resource")?
                }
                _ => return Err(Problem::UnknownField(name.clone()).expected(FIELDS, format!("{name:?}"))),
            }
        }
        let id = id.map(Json::as_text).transpose().map_err(|error| error.in_field("Sid"))?;
        let is_allow = parse_effect(effect).map_err(|error| error.in_field("Effect"))?;
        let principals =
            parse_principals(principal, kind, is_allow).map_err(|error| error.in_field("Principal"))?;
        let (entries, mut actions) =
            parse_actions(action, kind, is_allow).map_err(|error| error.in_field("Action"))?;
        let resources = parse_resources(resource, kind, &entries, has_variables)
            .map_err(|error| error.in_field("Resource"))?;
        // At AWS, `"Action": "*"` on all buckets allows nothing outside S3. So a grant whose resources all
        // name a specific service includes only the `admin:` actions that it lists explicitly. The listed
        // actions are kept because MinIO's administrator policies combine `admin:` actions with bucket
        // resources.
        if is_allow && resources.as_ref().is_some_and(Resources::name_services) {
            let naming = entries.iter().filter(|entry| entry.is_of("admin"));
            let unnamed =
                naming.fold(ActionSet::matching("admin", "*"), |rest, entry| rest.without(&entry.actions));
            actions = actions.without(&unnamed);
            // Such a grant was written for S3, and must not let its holders publish objects for good.
            if !entries.iter().any(|entry| entry.is_of("buckets")) {
                actions = actions.without(&ActionSet::matching("buckets", "*"));
            }
        }
        let conditions = match condition {
            Some(json) => Condition::parse_all(json, has_variables),
            None => Ok(Vec::new()),
        };
        let conditions = conditions
            .and_then(|conditions| check_conditions(conditions, kind, &entries))
            .map_err(|error| error.in_field("Condition"))?;
        let mut statement = Statement {
            id: id.map(Into::into),
            is_allow,
            principals,
            actions,
            resources,
            conditions: conditions.into(),
            denies_by_variable: false,
            names_sts: entries.iter().any(|entry| entry.is_of("sts")),
            uses_claims: false,
            denies_by_bucket_tag: false,
            forbids_links_in_forks: false,
        };
        statement.denies_by_bucket_tag = !is_allow && statement.uses(&KeyName::OF_BUCKET_TAGS);
        // The `NotResource` of an identity policy covers a fork by itself, unless its author has exempted the fork.
        let covers_forks =
            statement.principals.is_none() && statement.resources.as_ref().is_some_and(Resources::is_not);
        statement.forbids_links_in_forks = !is_allow
            && !covers_forks
            && actions.contains(Action::CreateLink)
            && !actions.contains(Action::GetObject);
        statement.uses_claims = statement.uses(&[KeyName::Other, KeyName::AwsGroups]);
        statement.denies_by_variable = !is_allow && statement.variables().next().is_some();
        Ok(statement)
    }

    /// Returns how specifically the statement names the requester, or `None` if the statement does not apply
    /// to the request.
    ///
    /// A `NotResource` or a negated condition with a variable that the request does not have never grants
    /// access: an `Allow` statement does not apply, and a `Deny` statement does.
    pub(crate) fn applies(&self, s3_arn: Option<&[u8]>, request: &Request<'_>) -> Option<PrincipalMatch> {
        if !self.actions.contains(request.action) {
            return None;
        }
        if request.action == Action::CreateLink
            && !self.forbids_links_in_forks
            && request.context.is_for_fork()
        {
            return None;
        }
        let matched = self.applies_as_seen(s3_arn, request);
        if matched.is_none() && self.denies_by_bucket_tag && request.context.hides_bucket_tags() {
            let context = WithBucketTags(request.context);
            return self.applies_as_seen(s3_arn, &Request { context: &context, ..request.clone() });
        }
        matched
    }

    /// Like [`Statement::applies`], but ignores the action, and the bucket tags that the request's context hides.
    fn applies_as_seen(&self, s3_arn: Option<&[u8]>, request: &Request<'_>) -> Option<PrincipalMatch> {
        let matched = match &self.principals {
            Some(principals) => principals.match_principal(&request.principal)?,
            None => PrincipalMatch::Direct,
        };
        let is_meant = |request: &Request<'_>| {
            self.is_about(s3_arn, request)
                || self.denies_by_variable && self.is_about_some_value(s3_arn, request)
        };
        if !self.uses_claims {
            return is_meant(request).then_some(matched);
        }
        // A role may trust an identity provider that the bucket's owner does not trust. So for a role's
        // session, a bucket policy is also evaluated without the provider's claims.
        let is_role =
            matches!(request.principal, Principal::Identity(who) if who.kind == IdentityKind::AssumedRole);
        let is_of_bucket = self.principals.is_some() && self.resources.is_some();
        let distrusts = is_role && is_of_bucket;
        let holds_in = |request: &Request<'_>| {
            let others =
                [distrusts.then(|| OtherClaims::none(request)), OtherClaims::with_untrusted_groups(request)];
            let with_others = others
                .iter()
                .flatten()
                .map(|claims| is_meant(&Request { context: claims, ..request.clone() }));
            let mut answers = std::iter::once(is_meant(request)).chain(with_others);
            if self.is_allow { answers.all(|is| is) } else { answers.any(|is| is) }
        };
        let mut applies = holds_in(request);
        // The caller's disabled groups can only stop an `Allow`, or make a `Deny` apply.
        if applies == self.is_allow
            && let Some(groups) = WithDisabledGroups::new(request)
        {
            applies = holds_in(&Request { context: &groups, ..request.clone() });
        }
        applies.then_some(matched)
    }

    /// For an `Allow`, returns whether the statement may allow the request for some object whose ARN begins
    /// with `s3_arn`. For a `Deny`, returns whether it certainly denies the request for all such objects.
    pub(crate) fn decides_below(&self, s3_arn: &[u8], request: &Request<'_>) -> bool {
        let Some(resources) = &self.resources else { return false };
        let names_sender = |principals: &Principals| principals.match_principal(&request.principal).is_some();
        self.actions.contains(request.action)
            && self.principals.as_ref().is_none_or(names_sender)
            && if self.is_allow {
                resources.have_some_below(s3_arn)
            } else {
                self.conditions.is_empty() && resources.have_all_below(s3_arn, request)
            }
    }

    /// Whether the request satisfies those conditions of the statement that use none of the `unknown` keys.
    pub(crate) fn known_conditions_hold(&self, request: &Request<'_>, unknown: &[KeyName]) -> bool {
        let known = Statement {
            id: None,
            principals: None,
            resources: None,
            conditions: self
                .conditions
                .iter()
                .filter(|condition| !condition.uses(unknown))
                .cloned()
                .collect(),
            ..*self
        };
        known.applies(None, request).is_some()
    }

    /// Whether the statement matches the request when a multi-valued policy variable is replaced by any one
    /// of its values.
    fn is_about_some_value(&self, s3_arn: Option<&[u8]>, request: &Request<'_>) -> bool {
        self.variables().any(|key| {
            let has_several = request.effort.step() && request.value(key, 1).is_some();
            let exists =
                |nth: &usize| has_several && request.effort.step() && request.value(key, *nth).is_some();
            let is_about = |nth| {
                // Looking up value number `nth` scans from the first value, so it costs `nth` steps.
                request.effort.spend(nth);
                let choice = request::Choice { context: request.context, key, nth };
                self.is_about(s3_arn, &Request { context: &choice, ..request.clone() })
            };
            groups::are_incomplete(key, request) || (0..).take_while(exists).any(is_about)
        })
    }

    /// Whether the statement's resources and conditions match the request.
    fn is_about(&self, s3_arn: Option<&[u8]>, request: &Request<'_>) -> bool {
        let holds = |condition: &Condition| {
            // Admin API requests carry neither the tags of users and policies nor the `iam:` condition keys.
            // A condition on such a key holds for a `Deny` and fails for an `Allow`.
            if request.action.mirrors_iam() && condition.key.describes_iam_request() {
                return !self.is_allow;
            }
            // In a request for all objects of a bucket, and in a gateway bucket, the objects' tags are
            // unknown. So a condition on `s3:ExistingObjectTag` holds for a `Deny` and fails for an `Allow`.
            if (matches!(request.resource, Resource::AllObjects(_)) || request.context.hides_existing_tags())
                && condition.uses(&[KeyName::S3ExistingObjectTag])
            {
                return !self.is_allow;
            }
            if condition.key.is_of_groups() || groups::are_incomplete(&condition.key, request) {
                group_conditions::holds(condition, request, !self.is_allow)
            } else {
                condition.holds(request, !self.is_allow)
            }
        };
        self.is_about_resource(s3_arn, request) && self.conditions.iter().all(holds)
    }

    /// Whether the statement's resources match the request.
    pub(crate) fn is_about_resource(&self, s3_arn: Option<&[u8]>, request: &Request<'_>) -> bool {
        let Some(resources) = &self.resources else { return true };
        // Admin API requests carry no user or policy ARN to compare with the resources. An unknown resource grants
        // no access: a `Deny` applies, and an `Allow` does not.
        if (!self.is_allow || resources.is_not()) && resources.concern_admin_api(request.action) {
            return !self.is_allow;
        }
        resources.contain(s3_arn, request, !self.is_allow)
    }

    /// Returns the keys of the statement's policy variables that have no default value.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &ConditionKey> {
        let of_resources = self.resources.iter().flat_map(Resources::variables);
        of_resources.chain(self.conditions.iter().flat_map(Condition::variables))
    }

    /// Whether the statement denies the STS action `action`, and either has an `Action` entry that begins
    /// with `sts:` or a condition on the session's duration.
    pub(crate) fn limits_sign_in(&self, action: Action) -> bool {
        let is_duration =
            |condition: &Condition| condition.key.detail.eq_ignore_ascii_case("sts:DurationSeconds");
        !self.is_allow
            && self.actions.contains(action)
            && (self.names_sts || self.conditions.iter().any(is_duration))
    }

    /// Whether the statement may be more favourable to the requester if the condition key `name` has the values
    /// `tags` than if it has the values `other_tags`.
    pub(crate) fn may_favour<'t>(
        &self,
        name: KeyName,
        tags: impl Fn(&str) -> Option<&'t str>,
        other_tags: impl Fn(&str) -> Option<&'t str>,
    ) -> bool {
        // The effect of a tag that is used as a variable depends on the request.
        let is_variable = self.resources.as_ref().is_some_and(|resources| resources.uses(&[name]))
            || self.conditions.iter().any(|condition| condition.has_variable_of(&[name]));
        is_variable
            || self.conditions.iter().filter(|condition| condition.key.name == name).any(|condition| {
                let value = tags(&condition.key.detail);
                let other_value = other_tags(&condition.key.detail);
                // A condition favours the requester if it holds in an Allow, or fails in a Deny.
                let favours = |value| condition.holds_for_text(value).map(|holds| holds == self.is_allow);
                value != other_value && favours(value) != Some(false) && favours(other_value) != Some(true)
            })
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        self.resources.as_ref().map(Resources::fingerprint).unwrap_or_default()
    }

    /// Whether a condition or policy variable of the statement uses one of the keys in `names`.
    pub(crate) fn uses(&self, names: &[KeyName]) -> bool {
        self.conditions.iter().any(|condition| condition.uses(names))
            || self.resources.as_ref().is_some_and(|resources| resources.uses(names))
    }

    /// Whether S3 considers the statement to grant public access:
    /// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-control-block-public-access.html>.
    pub(crate) fn is_public(&self) -> bool {
        self.is_allow
            && !self.principals.as_ref().is_some_and(Principals::are_fixed)
            && !self.conditions.iter().any(Condition::limits_to_fixed_requesters)
    }
}

const FIELDS: &str =
    "Sid, Principal, NotPrincipal, Effect, Action, NotAction, Resource, NotResource or Condition";

fn set_once<T>(field: &mut Option<T>, value: T, name: &str) -> Result<(), PolicyError> {
    match field.replace(value) {
        None => Ok(()),
        Some(_) => Err(Problem::Duplicate(name.to_owned()).expected("the field once", "another one")),
    }
}

fn parse_effect(json: Option<&Json>) -> Result<bool, PolicyError> {
    const EXPECTED: &str = "Allow or Deny";
    match json.ok_or_else(|| Problem::Missing("Effect").expected(EXPECTED, "nothing"))?.as_text()? {
        "Allow" => Ok(true),
        "Deny" => Ok(false),
        other => Err(Problem::Effect(other.to_owned()).expected(EXPECTED, format!("{other:?}"))),
    }
}

fn parse_principals(
    field: Choice<'_>,
    kind: PolicyKind<'_>,
    is_allow: bool,
) -> Result<Option<Principals>, PolicyError> {
    match (kind, field) {
        (PolicyKind::Identity | PolicyKind::Session, None) => Ok(None),
        (PolicyKind::Identity | PolicyKind::Session, Some((json, _))) => {
            Err(Problem::Prohibited("principal")
                .expected("no principal, because the policy applies to whoever has it", json))
        }
        (_, None) => {
            Err(Problem::Missing("Principal")
                .expected("the principal to whom the statement applies", "nothing"))
        }
        (_, Some((json, true))) if is_allow => {
            Err(Problem::AllowNotPrincipal.expected("Principal, or the effect Deny", json))
        }
        (_, Some((json, is_not))) => Principals::parse(json, is_not).map(Some),
    }
}

/// Parses `Action` or `NotAction`. Returns the entries (empty for `NotAction`) and the set of all actions to
/// which the statement applies.
fn parse_actions<'a>(
    field: Choice<'a>,
    kind: PolicyKind<'_>,
    is_allow: bool,
) -> Result<(Vec<ActionEntry<'a>>, ActionSet), PolicyError> {
    let Some((json, is_not)) = field else {
        return Err(Problem::Missing("Action").expected("Action or NotAction", "nothing"));
    };
    let mut entries = Vec::new();
    for text in json.as_texts("Action")? {
        let Some(actions) = find_actions(text, kind, is_allow && !is_not) else {
            let expected = match kind {
                PolicyKind::Bucket(_) => "an action for a bucket or for objects, such as s3:GetObject",
                PolicyKind::Trust => "an action such as sts:AssumeRole",
                PolicyKind::Identity | PolicyKind::Session => "an action such as s3:GetObject",
            };
            return Err(Problem::Action.expected(expected, format!("{text:?}")));
        };
        entries.push(ActionEntry { text, actions });
    }
    let mut named = entries.iter().fold(ActionSet::default(), |all, entry| all.union(&entry.actions));
    // A user who is barred from an IAM action must not be able to do the same through the admin API, so the
    // equivalent `admin:` actions are added. This applies to `Deny` with `Action` and to `Allow` with
    // `NotAction`. (`Deny` with `NotAction` does not bar the listed actions.)
    if is_not == is_allow {
        named = named.union(&named.iter().filter_map(Action::checked_instead).collect());
        if entries.iter().any(ActionEntry::names_status_of_keys) {
            named = named.union(&std::iter::once(Action::KMSKeyStatus).collect());
        }
        named = named.union(&named.iter().flat_map(Action::by_admin_api).copied().collect());
        if entries.iter().any(|entry| entry.text.eq_ignore_ascii_case("iam:*")) {
            named = named.union(&ActionSet::matching("admin", "*"));
        }
    }
    if is_not && !is_allow {
        // Exempt the deny-only actions too. Otherwise a `Deny` whose `NotAction` lists `s3:ListBucket` would
        // still deny HeadBucket.
        named = named.union(&Action::ONLY_DENIED.into_iter().collect());
    }
    Ok(if is_not { (Vec::new(), named.complement()) } else { (entries, named) })
}

/// Returns the actions that an entry such as `s3:Get*` matches, or `None` if it matches no action.
///
/// An identity or session policy has two exceptions, for which the result is the empty set:
/// - It may name an action of a service that is not in `COMPLETE_SERVICES`.
/// - It may grant any unknown action, because published policies often grant `s3:HeadObject`, which does not
///   exist at AWS either. Denying an unknown action of a complete service is still rejected, because the
///   denial would have no effect.
fn find_actions(text: &str, kind: PolicyKind<'_>, is_granted: bool) -> Option<ActionSet> {
    let (service, name) = if text == "*" { ("*", "*") } else { text.split_once(':')? };
    let matching = ActionSet::matching(service, name);
    let actions = match kind {
        PolicyKind::Identity | PolicyKind::Session => matching,
        PolicyKind::Trust => matching.intersection(&ActionSet::matching("sts", "*")),
        PolicyKind::Bucket(_) => {
            let creation: ActionSet = std::iter::once(Action::CreateBucket).collect();
            matching.without(&ActionSet::of_type(ResourceType::Account)).without(&creation)
        }
    };
    if !actions.is_empty() {
        return Some(actions);
    }
    let is_of_identity = matches!(kind, PolicyKind::Identity | PolicyKind::Session);
    let is_complete = COMPLETE_SERVICES.iter().any(|known| known.eq_ignore_ascii_case(service));
    let is_name = |text: &str, others: &str| {
        !text.is_empty()
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(char::from(byte)))
    };
    let is_ignored =
        is_of_identity && is_name(service, "-") && is_name(name, "*?") && (is_granted || !is_complete);
    is_ignored.then(ActionSet::default)
}

fn parse_resources(
    field: Choice<'_>,
    kind: PolicyKind<'_>,
    entries: &[ActionEntry<'_>],
    has_variables: bool,
) -> Result<Option<Resources>, PolicyError> {
    let Some((json, is_not)) = field else {
        // MinIO's administrator policies have no `Resource`, so the element is optional if no S3 action is
        // listed.
        let of_s3 = ActionSet::matching("s3", "*");
        let needs_none = |entry: &ActionEntry<'_>| entry.actions.intersection(&of_s3).is_empty();
        if kind == PolicyKind::Trust || (!entries.is_empty() && entries.iter().all(needs_none)) {
            return Ok(None);
        }
        return Err(Problem::Missing("Resource").expected("Resource or NotResource", "nothing"));
    };
    if kind == PolicyKind::Trust {
        return Err(Problem::Prohibited("resource").expected("no resource: it is the role", json));
    }
    let texts = json.as_texts("Resource")?;
    let resources = Resources::parse(&texts, is_not, has_variables)?;
    if let PolicyKind::Bucket(bucket) = kind {
        resources.check_bucket(&texts, bucket)?;
        let (has_bucket, has_objects) = resources.bucket_and_objects();
        let of_type = |is_named: bool, resource: ResourceType| {
            if is_named { ActionSet::of_type(resource) } else { ActionSet::default() }
        };
        let applying =
            of_type(has_objects, ResourceType::Object).union(&of_type(has_bucket, ResourceType::Bucket));
        if let Some(entry) = entries.iter().find(|entry| entry.actions.intersection(&applying).is_empty()) {
            let expected =
                "the ARN of the bucket for actions of buckets, and one with / for those of objects";
            return Err(
                Problem::NotApplicable.expected(expected, format!("only others for {:?}", entry.text))
            );
        }
    }
    Ok(Some(resources))
}

/// Rejects a bucket policy with a condition key that one of its actions does not support, as S3 does. Other
/// policies are not checked, because IAM does not check them.
fn check_conditions(
    conditions: Vec<Condition>,
    kind: PolicyKind<'_>,
    entries: &[ActionEntry<'_>],
) -> Result<Vec<Condition>, PolicyError> {
    if !matches!(kind, PolicyKind::Bucket(_)) {
        return Ok(conditions);
    }
    let mut checked = HashSet::new();
    for condition in &conditions {
        let key = &condition.key;
        if key.name == KeyName::Other {
            return Err(Problem::ConditionKey.expected("a key of aws: or s3:", format!("{:?}", key.detail)));
        }
        // Check each key name only once, because a statement can have thousands of actions and conditions on
        // hundreds of tags.
        if !checked.insert(key.name) {
            continue;
        }
        let Some(supporting) = key.name.supporting_actions() else { continue };
        let supports_key =
            |entry: &ActionEntry<'_>| supporting.iter().any(|action| entry.actions.contains(*action));
        if let Some(entry) = entries.iter().find(|entry| !supports_key(entry)) {
            let found = format!("{} with {:?}", key.name.text(), entry.text);
            return Err(Problem::ConditionNotApplicable.expected("keys that every action supports", found));
        }
    }
    Ok(conditions)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This would take minutes if each condition were compared with each action, or with each other condition.
    #[test]
    fn many_actions_and_conditions_take_no_quadratic_time() {
        let actions = vec![r#""*""#; 5000].join(",");
        let keys: Vec<_> = (0..100_000).map(|tag| format!(r#""s3:ExistingObjectTag/{tag}": true"#)).collect();
        let keys = keys.join(",");
        let text = format!(
            r#"{{"Effect": "Allow", "Principal": "*", "Action": [{actions}], "Resource": "arn:aws:s3:::b/*",
                "Condition": {{"Null": {{{keys}}}}}}}"#
        );
        let json = Json::Object(Json::parse_object(&text).unwrap());
        let statement = Statement::parse(&json, PolicyKind::Bucket("b"), true).unwrap();
        assert_eq!(statement.conditions.len(), 100_000);
    }
}
