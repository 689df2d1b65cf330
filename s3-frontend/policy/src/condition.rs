//! The `Condition` of statements.

use crate::arn::ArnPattern;
use crate::error::{PolicyError, Problem};
use crate::json::Json;
use crate::key::{ConditionKey, KeyName};
use crate::network::Network;
use crate::operator::{Comparison, Operator, Order, SetOperator};
use crate::pattern::{Pattern, Syntax, any_match};
use crate::request::{ANONYMOUS, Request};
use crate::typed_name;
use crate::value::{Value, parse_date, parse_flag, parse_number};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::collections::HashSet;

/// Skipping this many values of a request's key costs as much as one step of a comparison.
const VALUES_PER_STEP: usize = 32;

/// One key under one operator. All conditions of a statement have to hold.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Condition {
    pub(crate) key: ConditionKey,
    set: Option<SetOperator>,
    pub(crate) is_not: bool,
    pub(crate) if_exists: bool,
    values: Values,
}

/// The policy's values for a condition, parsed into the type that the operator compares. One matching value
/// is enough.
#[derive(Clone, Debug, PartialEq)]
enum Values {
    Texts(Box<[Pattern]>),
    TextsIgnoringCase(Box<[Pattern]>),
    Numbers(Order, Box<[f64]>),
    Dates(Order, Box<[i64]>),
    Flags(Box<[bool]>),
    Binary(Box<[Vec<u8>]>),
    Addresses(Box<[Network]>),
    Arns(Box<[ArnPattern]>),
    Missing(Box<[bool]>),
}

impl Condition {
    /// Parses the value of a statement's `Condition` field into one `Condition` for each operator and key.
    pub(crate) fn parse_all(json: &Json, has_variables: bool) -> Result<Vec<Condition>, PolicyError> {
        let mut conditions = Vec::new();
        let mut operators: Vec<&str> = Vec::new();
        for (name, keys) in json.as_object()? {
            let operator = Operator::parse(name).ok_or_else(|| {
                Problem::Operator(name.clone())
                    .expected("an operator such as StringEquals", format!("{name:?}"))
            })?;
            if operators.contains(&name.as_str()) {
                return Err(Problem::Duplicate(name.clone()).expected("each operator once", name));
            }
            operators.push(name);
            let mut seen = HashSet::new();
            for (key, values) in keys.as_object()? {
                let condition = Condition::parse(operator, name, key, values, has_variables)?;
                if !seen.insert(condition.key.clone()) {
                    return Err(Problem::Duplicate(key.clone()).expected("each key once", key));
                }
                conditions.push(condition);
            }
        }
        Ok(conditions)
    }

    fn parse(
        operator: Operator,
        name: &str,
        key: &str,
        values: &Json,
        has_variables: bool,
    ) -> Result<Condition, PolicyError> {
        let Operator { set, comparison, is_not, if_exists } = operator;
        let key = ConditionKey::parse(key).ok_or_else(|| {
            Problem::ConditionKey.expected("a condition key such as aws:SourceIp", format!("{key:?}"))
        })?;
        let mut texts = Vec::new();
        for value in values.as_items("Condition")? {
            let text = match value {
                Json::Text(text) | Json::Number(text) => text.as_str(),
                Json::Flag(flag) => ["false", "true"][usize::from(*flag)],
                other => return Err(Problem::Syntax.expected("a text, a number, true or false", other)),
            };
            // Requests and policies may both write a slash before the bucket in a copy source. Requests are
            // compared without the slash, so strip it here too.
            let may_have_slash = key.name == KeyName::S3CopySource;
            texts.push(if may_have_slash { text.strip_prefix('/').unwrap_or(text) } else { text });
        }
        let wrong_value = || Problem::ConditionValue(name.to_owned());
        let patterns = |has_wildcards| {
            let syntax = Syntax { has_wildcards, has_variables };
            let expected = "a text whose variables name condition keys (a dollar sign itself is ${$})";
            parse_values(&texts, |text| Pattern::parse(text, syntax), wrong_value(), expected)
        };
        let flags = || parse_values(&texts, parse_flag, wrong_value(), "true or false");
        let values = match comparison {
            Comparison::Text { has_wildcards } => Values::Texts(patterns(has_wildcards)?),
            Comparison::TextIgnoringCase => Values::TextsIgnoringCase(patterns(false)?),
            Comparison::Number(order) => {
                Values::Numbers(order, parse_values(&texts, parse_number, wrong_value(), "a number")?)
            }
            Comparison::Date(order) => {
                let expected = "a date such as 2024-07-01T00:00:00Z, or Unix seconds";
                Values::Dates(order, parse_values(&texts, parse_date, wrong_value(), expected)?)
            }
            Comparison::Flag => Values::Flags(flags()?),
            Comparison::Missing => Values::Missing(flags()?),
            Comparison::Binary => {
                let decode = |text: &str| STANDARD.decode(text).ok();
                Values::Binary(parse_values(&texts, decode, wrong_value(), "Base64")?)
            }
            Comparison::Address => {
                let expected = "an address or a range such as 192.0.2.0/24";
                Values::Addresses(parse_values(&texts, Network::parse, Problem::IpAddress, expected)?)
            }
            Comparison::Arn => {
                let parse = |text: &str| ArnPattern::parse(text, has_variables);
                Values::Arns(parse_values(&texts, parse, wrong_value(), "an ARN")?)
            }
        };
        Ok(Condition { key, set, is_not, if_exists, values })
    }

    /// Whether the condition tests one of these condition keys, or refers to one in a variable.
    pub(crate) fn uses(&self, names: &[KeyName]) -> bool {
        names.contains(&self.key.name) || self.has_variable_of(names)
    }

    /// Whether a variable in the condition's values refers to one of these condition keys.
    pub(crate) fn has_variable_of(&self, names: &[KeyName]) -> bool {
        match &self.values {
            Values::Texts(texts) | Values::TextsIgnoringCase(texts) => {
                texts.iter().any(|text| text.uses(names))
            }
            Values::Arns(arns) => arns.iter().any(|arn| arn.uses(names)),
            _ => false,
        }
    }

    /// Returns the condition keys of the variables in the condition's values that have no default.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &ConditionKey> {
        let (texts, arns): (&[Pattern], &[ArnPattern]) = match &self.values {
            Values::Texts(texts) | Values::TextsIgnoringCase(texts) => (texts, &[]),
            Values::Arns(arns) => (&[], arns),
            _ => (&[], &[]),
        };
        texts.iter().flat_map(Pattern::variables).chain(arns.iter().flat_map(ArnPattern::variables))
    }

    /// Yields `Some` for each literal text that the condition compares exactly, and `None` for any other kind
    /// of value.
    pub(crate) fn texts(&self) -> impl Iterator<Item = Option<&str>> {
        let texts: &[Pattern] = if let Values::Texts(texts) = &self.values { texts } else { &[] };
        texts.iter().map(Pattern::fixed).chain(texts.is_empty().then_some(None))
    }

    /// Whether the condition is a membership test: it holds if at least one of the request's values matches
    /// or, if negated, if none matches.
    pub(crate) fn asks_for_membership(&self) -> bool {
        let about_others = if self.is_not { SetOperator::Any } else { SetOperator::All };
        self.set != Some(about_others) && !matches!(self.values, Values::Missing(_))
    }

    /// Whether the result `holds`, computed from the known values of a group key, would stay the same if the
    /// key had further values.
    pub(crate) fn is_final(&self, holds: bool) -> bool {
        matches!(self.values, Values::Missing(_))
            || holds == self.set.map_or(!self.is_not, |set| set == SetOperator::Any)
    }

    /// Whether a request that does not have the key satisfies the condition.
    pub(crate) fn holds_if_missing(&self) -> bool {
        match &self.values {
            Values::Missing(expected) => expected.contains(&true),
            _ => self.if_exists || self.set.map_or(self.is_not, |set| set == SetOperator::All),
        }
    }

    /// Whether the condition holds if its key has the single value `value`, or no value. Returns `None` if
    /// that depends on the request, or if the condition does not compare texts exactly or with wildcards.
    pub(crate) fn holds_for_text(&self, value: Option<&str>) -> Option<bool> {
        let Some(value) = value else { return Some(self.holds_if_missing()) };
        match &self.values {
            Values::Missing(expected) => Some(expected.contains(&false)),
            Values::Texts(patterns) if !patterns.iter().any(Pattern::has_variables) => {
                Some(patterns.iter().any(|pattern| pattern.accepts(value)) != self.is_not)
            }
            _ => None,
        }
    }

    /// Whether the request satisfies the condition. `is_denial` is true if the statement is a `Deny`. If a
    /// negated comparison depends on a variable that the request does not have, the result is `is_denial`,
    /// which is the safe choice.
    pub(crate) fn holds(&self, request: &Request<'_>, is_denial: bool) -> bool {
        if request.context.was_checked(self.key.name) {
            return !is_denial;
        }
        // Every request comes from some address. If the server does not know the client's address, a
        // condition on `aws:SourceIp` therefore holds in a denial and fails in a permission.
        if self.key.name == KeyName::AwsSourceIp && request.value(&self.key, 0).is_none() {
            return is_denial;
        }
        let matches = |source: &String| self.values.match_with(Value::Text(source), request) == Some(true);
        let match_denies = is_denial != self.is_not;
        if self.key.name == KeyName::S3CopySource
            && match_denies
            && request.context.snapshot_sources().iter().any(matches)
        {
            return !self.is_not;
        }
        self.holds_for(&self.key, request, is_denial)
    }

    /// Like [`Condition::holds`], but considers only the request's values of `key`.
    pub(crate) fn holds_for(&self, key: &ConditionKey, request: &Request<'_>, is_denial: bool) -> bool {
        let Some(first) = request.value(key, 0) else { return self.holds_if_missing() };
        if let Values::Missing(expected) = &self.values {
            return expected.contains(&false);
        }
        let match_denies = is_denial != self.is_not;
        let holds_for = |value| match self.values.match_with(value, request) {
            Some(false) if match_denies && self.matches_other_spelling(key, value, request) => !self.is_not,
            Some(is_match) => is_match != self.is_not,
            None => self.is_not && is_denial,
        };
        let further = (1..).map_while(|nth| {
            // Finding the nth value means counting from the first value, so the cost grows with `nth`.
            request.effort.spend(nth / VALUES_PER_STEP);
            let value = request.value(key, nth)?;
            request.effort.spend(self.values.uncounted_comparisons());
            (!request.effort.is_used_up()).then_some(value)
        });
        let mut values = std::iter::once(first).chain(further);
        // For a list of groups, one match is enough, regardless of the caller's other groups. In a denial
        // this also applies to other claims, because a token can have a list for any claim.
        let is_list = key.is_of_groups() || is_denial && key.name == KeyName::Other;
        let is_any_enough =
            self.set == Some(SetOperator::Any) || self.set.is_none() && !self.is_not && is_list;
        if is_any_enough { values.any(holds_for) } else { values.all(holds_for) }
    }

    /// Whether `value`, the request's value of `key`, would match the condition if the sender had spelled
    /// their LDAP user name differently at sign-in. See [`typed_name`].
    fn matches_other_spelling(&self, key: &ConditionKey, value: Value<'_>, request: &Request<'_>) -> bool {
        if !typed_name::is_user_name(key) {
            let matches = |request: &Request<'_>| self.values.match_with(value, request) == Some(true);
            return self.variables().any(typed_name::is_user_name)
                && typed_name::matches_some_spelling(request, matches);
        }
        let (Values::Texts(patterns) | Values::TextsIgnoringCase(patterns)) = &self.values else {
            return false;
        };
        typed_name::spellings(request).any(|name| {
            patterns
                .iter()
                .any(|pattern| pattern.matches_ignoring_case(name.as_bytes(), request) == Some(true))
        })
    }

    /// Whether S3 regards the condition as restricting access to specific requesters, which makes a bucket
    /// policy non-public. That requires fixed values for certain keys. The name of a KMS key does not
    /// qualify, because KMS keys have no policies in Buckets, so anybody can name one.
    pub(crate) fn limits_to_fixed_requesters(&self) -> bool {
        if self.is_not || self.if_exists || self.set == Some(SetOperator::All) {
            return false;
        }
        match self.key.name {
            KeyName::AwsSourceIp => {
                matches!(&self.values, Values::Addresses(ranges) if !ranges.iter().any(Network::is_public))
            }
            KeyName::S3DataAccessPointArn => match &self.values {
                // The name of the access point may be a wildcard, as long as the account is fixed.
                Values::Arns(arns) => {
                    arns.iter().all(|arn| arn.scope()[4].fixed().is_some_and(|id| !id.is_empty()))
                }
                Values::Texts(texts) => texts.iter().all(|text| text.start().split(':').nth(5).is_some()),
                _ => false,
            },
            KeyName::AwsPrincipalAccount
            | KeyName::AwsPrincipalArn
            | KeyName::AwsPrincipalOrgId
            | KeyName::AwsPrincipalServiceName
            | KeyName::AwsSourceAccount
            | KeyName::AwsSourceArn
            | KeyName::AwsSourceOwner
            | KeyName::AwsSourceVpc
            | KeyName::AwsSourceVpce
            | KeyName::AwsUserId
            | KeyName::S3DataAccessPointAccount => match &self.values {
                Values::Texts(texts) | Values::TextsIgnoringCase(texts) => {
                    let is_somebody = |text: &str| !text.eq_ignore_ascii_case(ANONYMOUS);
                    texts.iter().all(|text| text.fixed().is_some_and(is_somebody))
                }
                Values::Arns(arns) => {
                    let is_fixed = |arn: &ArnPattern| {
                        arn.scope().iter().chain([arn.resource()]).all(|field| field.fixed().is_some())
                    };
                    arns.iter().all(is_fixed)
                }
                _ => false,
            },
            _ => false,
        }
    }
}

fn parse_values<T>(
    texts: &[&str],
    parse: impl Fn(&str) -> Option<T>,
    problem: Problem,
    expected: &'static str,
) -> Result<Box<[T]>, PolicyError> {
    let mut values = Vec::with_capacity(texts.len());
    for text in texts {
        match parse(text) {
            Some(value) => values.push(value),
            None => return Err(problem.expected(expected, format!("{text:?}"))),
        }
    }
    Ok(values.into())
}

impl Values {
    /// Returns how many comparisons [`Values::match_with`] makes without charging them to the request's
    /// effort budget. Wildcard patterns charge their own steps.
    fn uncounted_comparisons(&self) -> usize {
        match self {
            Values::Texts(_) | Values::Arns(_) | Values::Missing(_) => 0,
            Values::TextsIgnoringCase(patterns) => patterns.len(),
            Values::Numbers(_, numbers) => numbers.len(),
            Values::Dates(_, dates) => dates.len(),
            Values::Flags(flags) => flags.len(),
            Values::Binary(texts) => texts.len(),
            Values::Addresses(ranges) => ranges.len(),
        }
    }

    /// Whether any of the policy's values matches `value`. Returns `None` if the result depends on a variable
    /// that the request does not have.
    fn match_with(&self, value: Value<'_>, request: &Request<'_>) -> Option<bool> {
        match self {
            Values::Texts(patterns) => {
                let text = value.text();
                any_match(patterns, |pattern| pattern.matches(text.as_bytes(), request))
            }
            Values::TextsIgnoringCase(patterns) => {
                let text = value.text();
                any_match(patterns, |pattern| pattern.equals_ignoring_case(&text, request))
            }
            Values::Arns(patterns) => {
                let text = value.text();
                any_match(patterns, |pattern| pattern.matches(&text, request))
            }
            Values::Numbers(order, numbers) => {
                let own = value.number();
                let holds =
                    |number| own.and_then(|own| own.partial_cmp(number)).is_some_and(|is| order.holds(is));
                Some(numbers.iter().any(holds))
            }
            Values::Dates(order, dates) => {
                let own = value.date();
                Some(dates.iter().any(|date| own.is_some_and(|own| order.holds(own.cmp(date)))))
            }
            Values::Flags(flags) => Some(value.flag().is_some_and(|own| flags.contains(&own))),
            Values::Binary(texts) => Some(texts.iter().any(|text| text == value.text().as_bytes())),
            Values::Addresses(ranges) => {
                let own = value.address();
                Some(ranges.iter().any(|range| own.is_some_and(|own| range.contains(own))))
            }
            Values::Missing(_) => Some(false),
        }
    }
}
