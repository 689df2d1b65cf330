//! The `Resource` and `NotResource` of statements.

use crate::action::Action;
use crate::arn::ArnPattern;
use crate::error::{PolicyError, Problem};
use crate::key::{ConditionKey, KeyName};
use crate::pattern::{Outline, Pattern, Syntax, any_match};
use crate::request::{Request, Resource, S3_ARN_START};
use crate::typed_name;

/// The parsed `Resource` or `NotResource` element of a statement.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Resources {
    is_not: bool,
    list: Box<[ResourcePattern]>,
}

#[derive(Clone, Debug, PartialEq)]
struct ResourcePattern {
    arn: ArnPattern,
    /// The whole ARN as a single pattern, in which wildcards also match colons. Set only if the ARN has
    /// wildcards before its last field.
    text: Option<Pattern>,
    /// Whether the pattern can match a bucket or an object.
    is_s3: bool,
}

/// The last 8 bytes of the prefix that all resources of a statement share, such as `team-17/` for
/// `photos/team-17/`. Comparing these bytes with a request's ARN rules out most statements of a long policy.
/// The default value rules out nothing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Fingerprint {
    /// The offset of `bytes` in the ARN.
    start: u32,
    bytes: [u8; 8],
}

impl Default for Fingerprint {
    fn default() -> Fingerprint {
        Fingerprint { start: 0, bytes: *b"arn:aws:" }
    }
}

impl Fingerprint {
    fn of_end(text: &[u8]) -> Option<Fingerprint> {
        let (before, bytes) = text.split_last_chunk::<8>()?;
        Some(Fingerprint { start: u32::try_from(before.len()).ok()?, bytes: *bytes })
    }

    /// Whether the statement can apply to the bucket or object with this ARN.
    pub(crate) fn may_match(&self, s3_arn: &[u8]) -> bool {
        let start = self.start as usize;
        s3_arn.get(start..start + self.bytes.len()) == Some(self.bytes.as_slice())
    }
}

/// A set of objects, buckets or IAM entities about which [`openings`](crate::openings()) asks.
pub(crate) struct Keys<'a> {
    /// The names, as in the last field of an ARN: `bucket`, `bucket/key` or `user/name`.
    pub(crate) scope: &'a Outline,
    pub(crate) request: &'a Request<'a>,
    /// The condition keys whose values `request` does not stand for.
    pub(crate) unknown: &'a [KeyName],
}

/// How many of some [`Keys`] a statement's resources include. `Part` is also the answer in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Overlap {
    Nothing,
    Part,
    All,
}

const IAM_ARN_START: &str = "arn:aws:iam::";
const S3_SCOPE: [&str; 5] = ["arn", "aws", "s3", "", ""];
/// Name prefixes of the S3 resources at AWS whose ARNs contain a region or an account, unlike those of
/// buckets and objects.
const OTHER_S3_RESOURCES: [&str; 5] =
    ["access-grants", "accesspoint", "async-request", "job/", "storage-lens"];

impl Resources {
    pub(crate) fn parse(texts: &[&str], is_not: bool, has_variables: bool) -> Result<Resources, PolicyError> {
        let parse = |text: &&str| {
            ResourcePattern::parse(text, has_variables).ok_or_else(|| {
                Problem::Resource
                    .expected("\"*\" or an ARN such as arn:aws:s3:::bucket/*", format!("{text:?}"))
            })
        };
        Ok(Resources { is_not, list: texts.iter().map(parse).collect::<Result<_, _>>()? })
    }

    /// Whether a statement with these resources applies to the resource of `request`. `s3_arn` is that
    /// resource's [`Resource::s3_arn`].
    ///
    /// Two doubtful cases never grant access: a `NotResource` with a variable that the request does not have,
    /// and a wildcard before the ARN's last field that would have to match a colon.
    pub(crate) fn contain(&self, s3_arn: Option<&[u8]>, request: &Request<'_>, is_denial: bool) -> bool {
        let match_denies = is_denial != self.is_not;
        let matches =
            |arn: Option<&[u8]>| any_match(&self.list, |pattern| pattern.matches(arn, request, match_denies));
        let mut of_snapshot =
            request.context.snapshot_names().iter().filter_map(|name| request.resource.arn_in(name));
        if match_denies && of_snapshot.any(|arn| matches(Some(arn.as_bytes())) == Some(true)) {
            return !self.is_not;
        }
        match matches(s3_arn) {
            Some(is_match) => is_match != self.is_not,
            None => self.is_not && is_denial,
        }
    }

    /// Whether the resources include at least one object whose ARN begins with `s3_arn`. Returns `true` when
    /// in doubt.
    pub(crate) fn have_some_below(&self, s3_arn: &[u8]) -> bool {
        let prefix = &s3_arn[S3_ARN_START.len()..];
        self.is_not || self.list.iter().any(|one| one.is_s3 && one.arn.resource().matches_some_with(prefix))
    }

    /// Whether the resources include all objects whose ARNs begin with `s3_arn`. Returns `false` when in
    /// doubt.
    pub(crate) fn have_all_below(&self, s3_arn: &[u8], request: &Request<'_>) -> bool {
        let prefix = &s3_arn[S3_ARN_START.len()..];
        let has_all =
            |one: &ResourcePattern| one.arn.resource().matches_all_with(prefix, request) == Some(true);
        !self.is_not && self.list.iter().any(|one| one.is_s3 && has_all(one))
    }

    /// Returns to how many of `keys` a statement with these resources applies.
    pub(crate) fn overlap(&self, keys: &Keys<'_>, is_denial: bool) -> Overlap {
        let match_denies = is_denial != self.is_not;
        let of_pattern = |pattern: &ResourcePattern| match pattern.overlap(keys) {
            Overlap::Nothing if match_denies && pattern.may_match_in_doubt(keys, self.is_not) => {
                Overlap::Part
            }
            overlap => overlap,
        };
        match self.list.iter().map(of_pattern).max().unwrap_or(Overlap::Nothing) {
            Overlap::Nothing if self.is_not => Overlap::All,
            Overlap::All if self.is_not => Overlap::Nothing,
            listed => listed,
        }
    }

    /// Returns outlines that together cover all of `keys` that the resources of an `Allow` include.
    pub(crate) fn scopes(&self, keys: &Keys<'_>) -> Vec<Outline> {
        if self.is_not {
            return vec![keys.scope.clone()];
        }
        let meeting = self.list.iter().filter(|pattern| pattern.overlap(keys) != Overlap::Nothing);
        meeting.filter_map(|pattern| pattern.arn.resource().outline(keys.request, keys.unknown)).collect()
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        if self.is_not || self.list.iter().any(|pattern| !pattern.is_s3 || pattern.text.is_some()) {
            return Fingerprint::default();
        }
        let starts = self.list.iter().map(|pattern| pattern.arn.resource().start().as_bytes());
        let common = starts.reduce(|one, other| {
            let len = one.iter().zip(other).take_while(|(byte, other_byte)| byte == other_byte).count();
            &one[..len]
        });
        let start = [S3_ARN_START.as_bytes(), common.unwrap_or_default()].concat();
        Fingerprint::of_end(&start).unwrap_or_default()
    }

    /// Whether `action` is an admin API action that may affect one of the listed IAM resources. Only
    /// `ImportIAM` and `ExportIAM` affect roles.
    pub(crate) fn concern_admin_api(&self, action: Action) -> bool {
        let has_roles = matches!(action, Action::ImportIAM | Action::ExportIAM);
        let is_concerned = |pattern: &ResourcePattern| {
            pattern.arn.scope()[2].fixed() == Some("iam")
                && (has_roles || !pattern.arn.resource().start().starts_with("role/"))
        };
        action.mirrors_iam() && self.list.iter().any(is_concerned)
    }

    /// Whether the element is a `NotResource`, which lists exceptions.
    pub(crate) fn is_not(&self) -> bool {
        self.is_not
    }

    /// Whether `self` and `other` are the same kind of element and have the same entries, in any order.
    pub(crate) fn is_same(&self, other: &Resources) -> bool {
        let has_all = |one: &Resources, of: &Resources| of.list.iter().all(|entry| one.list.contains(entry));
        self.is_not == other.is_not && has_all(self, other) && has_all(other, self)
    }

    /// Whether the element is a `Resource` in which every ARN names a specific service, such as S3, and so
    /// matches no resources of other services.
    pub(crate) fn name_services(&self) -> bool {
        !self.is_not && self.list.iter().all(|pattern| pattern.arn.scope()[2].fixed().is_some())
    }

    /// Whether any resource contains a policy variable for one of the condition keys in `names`.
    pub(crate) fn uses(&self, names: &[KeyName]) -> bool {
        self.list.iter().any(|pattern| pattern.arn.uses(names))
    }

    /// Returns the keys of the policy variables in the resources that have no default value.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &ConditionKey> {
        self.list.iter().flat_map(|pattern| pattern.arn.variables())
    }

    /// Returns the index of the first resource that seems to name a bucket, but has a region, an account or a
    /// partition other than `aws`. No bucket has such an ARN.
    pub(crate) fn find_misspelled_bucket(&self) -> Option<usize> {
        self.list.iter().position(|pattern| {
            let name = pattern.arn.resource().start();
            let is_other = name.is_empty() || OTHER_S3_RESOURCES.iter().any(|start| name.starts_with(start));
            pattern.arn.scope()[2].fixed() == Some("s3") && !pattern.is_s3 && !is_other
        })
    }

    /// Fails if any ARN in `texts` names something other than `bucket` or objects in `bucket`.
    pub(crate) fn check_bucket(&self, texts: &[&str], bucket: &str) -> Result<(), PolicyError> {
        for text in texts {
            let in_bucket = text.strip_prefix(S3_ARN_START).and_then(|name| name.strip_prefix(bucket));
            if !in_bucket.is_some_and(|key| key.is_empty() || key.starts_with('/')) {
                return Err(Problem::Resource
                    .expected("the policy's own bucket or objects in it", format!("{text:?}")));
            }
        }
        Ok(())
    }

    /// Returns whether the resources include the bucket itself, and whether they include objects. Valid only
    /// for a bucket policy, whose patterns all begin with the bucket name.
    pub(crate) fn bucket_and_objects(&self) -> (bool, bool) {
        let is_object = |pattern: &ResourcePattern| pattern.arn.resource().start().contains('/');
        (self.is_not || !self.list.iter().all(is_object), self.is_not || self.list.iter().any(is_object))
    }
}

impl ResourcePattern {
    fn parse(text: &str, has_variables: bool) -> Option<ResourcePattern> {
        let arn = ArnPattern::parse(text, has_variables)?;
        let scope = arn.scope();
        let is_valid =
            text == "*" || (scope[0].fixed().is_some() && scope[2].fixed().is_some_and(is_service));
        let is_s3 = scope.iter().zip(S3_SCOPE).all(|(pattern, field)| pattern.accepts(field));
        let has_early_variable = scope.iter().any(|field| field.has_variables());
        let has_early_wildcard = scope.iter().any(|field| field.fixed().is_none());
        let syntax = Syntax { has_wildcards: true, has_variables };
        let text = if has_early_wildcard { Some(Pattern::parse(text, syntax)?) } else { None };
        (is_valid && !has_early_variable).then_some(ResourcePattern { arn, text, is_s3 })
    }

    /// Whether one of the doubtful cases of [`Resources::contain`] may take access to some of `keys` away.
    fn may_match_in_doubt(&self, keys: &Keys<'_>, is_not: bool) -> bool {
        let Keys { scope, request, unknown } = *keys;
        let pattern = self.arn.resource();
        let lacks_variable = || pattern.outline(request, unknown).is_none();
        if is_not && self.is_s3 && pattern.matches_some_with(scope.start.as_bytes()) && lacks_variable() {
            return true;
        }
        let Some(text) = &self.text else { return false };
        if matches!(request.resource, Resource::Arn(_)) {
            return text.matches_some_with(IAM_ARN_START.as_bytes());
        }
        let arn = format!("{S3_ARN_START}{}", scope.start);
        if scope.rest.is_empty() && !text.uses(unknown) {
            text.matches(arn.as_bytes(), request) != Some(false)
        } else {
            text.matches_some_with(arn.as_bytes())
        }
    }

    /// Returns how many of `keys` the pattern matches, if wildcards before the ARN's last field match no colons.
    fn overlap(&self, keys: &Keys<'_>) -> Overlap {
        let Keys { scope, request, unknown } = *keys;
        let pattern = self.arn.resource();
        let is_of_iam = matches!(request.resource, Resource::Arn(_));
        let fields = self.arn.scope();
        let has_service = if is_of_iam {
            fields.iter().zip(IAM_ARN_START.split(':').take(4)).all(|(pattern, field)| pattern.accepts(field))
        } else {
            self.is_s3
        };
        if !has_service || !request.effort.step() {
            return Overlap::Nothing;
        }
        if !pattern.outline(request, unknown).is_some_and(|outline| outline.may_meet(scope)) {
            return Overlap::Nothing;
        }
        let start = scope.start.as_bytes();
        if pattern.uses(unknown) || (is_of_iam && !fields[4].accepts(request.resource_account)) {
            Overlap::Part
        } else if scope.rest.is_empty() {
            if pattern.matches(start, request) == Some(true) { Overlap::All } else { Overlap::Nothing }
        } else if pattern.matches_all_with(start, request) == Some(true) {
            Overlap::All
        } else {
            Overlap::Part
        }
    }

    /// Like [`ResourcePattern::matches_as_typed`], but if a match takes access away, the other spellings of
    /// `${ldap:username}` are tried too.
    fn matches(&self, s3_arn: Option<&[u8]>, request: &Request<'_>, match_denies: bool) -> Option<bool> {
        let matches = |request: &Request<'_>| self.matches_as_typed(s3_arn, request, match_denies);
        let is_match = matches(request)?;
        if is_match || !match_denies || !self.arn.resource().uses(&[KeyName::Other]) {
            return Some(is_match);
        }
        Some(typed_name::matches_some_spelling(request, |request| matches(request) == Some(true)))
    }

    /// Matches the pattern against the request's resource. `match_denies` is true if a match takes access
    /// away. Only in that case do wildcards before the last field of the ARN match colons (as they always do
    /// at AWS), and only in that case is one matching object enough for [`Resource::AllObjects`].
    fn matches_as_typed(
        &self,
        s3_arn: Option<&[u8]>,
        request: &Request<'_>,
        match_denies: bool,
    ) -> Option<bool> {
        let text = if match_denies { self.text.as_ref() } else { None };
        match (s3_arn, request.resource) {
            // In AWS's examples, the resource `arn:aws:s3:::*` also allows listing the buckets. However, it
            // must not allow changing the account's Block Public Access settings.
            (Some(_), _)
                if request.action == Action::PutAccountPublicAccessBlock
                    && !self.arn.scope()[4].accepts(request.resource_account) =>
            {
                Some(false)
            }
            (Some(arn), Resource::AllObjects(_)) => {
                let prefix = &arn[S3_ARN_START.len()..];
                match text {
                    Some(text) => Some(text.matches_some_with(arn)),
                    None if !self.is_s3 => Some(false),
                    None if match_denies => Some(self.arn.resource().matches_some_with(prefix)),
                    None => self.arn.resource().matches_all_with(prefix, request),
                }
            }
            (Some(arn), _) => match text {
                Some(text) => text.matches(arn, request),
                None if self.is_s3 => self.arn.resource().matches(&arn[S3_ARN_START.len()..], request),
                None => Some(false),
            },
            (None, Resource::Arn(arn)) => match text {
                Some(text) => text.matches(arn.as_bytes(), request),
                None => self.arn.matches(arn, request),
            },
            _ => Some(false),
        }
    }
}

fn is_service(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{Effort, Principal, S3_ARN_BYTES_MAX};
    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};

    proptest! {
        #[test]
        fn a_fingerprint_rules_out_nothing_that_matches(
            texts in vec(r"arn:(aws:s3:::b|\*:s3:::|aws:s3:\*)(/|a|b|\*|\?|\$\{aws:username\}){0,3}", 1..3),
            key in "[ab/]{0,2}",
            is_not in any::<bool>(),
            is_denial in any::<bool>(),
        ) {
            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            let Ok(resources) = Resources::parse(&texts, is_not, true) else { return Ok(()) };
            let request = Request {
                principal: Principal::Anonymous,
                action: Action::GetObject,
                resource: Resource::Object { bucket: "b", key: &key },
                resource_account: "111122223333",
                time_millis: 0,
                source_ip: None,
                is_tls: false,
                context: &(),
                effort: &Effort::default(),
            };
            let mut buffer = [0; S3_ARN_BYTES_MAX];
            let arn = request.resource.s3_arn(&mut buffer).unwrap();
            let is_contained = resources.contain(Some(arn), &request, is_denial);
            assert!(!is_contained || resources.fingerprint().may_match(arn));
        }
    }

    #[test]
    fn a_fingerprint_rules_out_other_folders() {
        let texts = ["arn:aws:s3:::photos/team-17/*.jpg", "arn:aws:s3:::photos/team-17/raw/*"];
        let fingerprint = Resources::parse(&texts, false, true).unwrap().fingerprint();
        assert!(fingerprint.may_match(b"arn:aws:s3:::photos/team-17/a.jpg"));
        assert!(!fingerprint.may_match(b"arn:aws:s3:::photos/team-18/a.jpg"));
        assert!(!fingerprint.may_match(b"arn:aws:s3:::photos"));
    }
}
