//! Translates the conditions and policy variables that have a different meaning at MinIO.

use super::actions;
use super::fields::{Fields, is_allow};
use crate::action::Action;
use crate::error::{PolicyError, Problem};
use crate::key::{ConditionKey, KeyName};
use crate::operator::{Comparison, Operator, SetOperator};
use crate::pattern::{Pattern, Syntax};
use crate::request::ANONYMOUS;
use serde_json::{Value, json};

/// The `aws:` and `s3:` condition keys that MinIO supports.
const KEYS: [KeyName; 32] = [
    KeyName::AwsCurrentTime,
    KeyName::AwsEpochTime,
    KeyName::AwsGroups,
    KeyName::AwsPrincipalType,
    KeyName::AwsReferer,
    KeyName::AwsSecureTransport,
    KeyName::AwsSourceIp,
    KeyName::AwsUserAgent,
    KeyName::AwsUserId,
    KeyName::AwsUserName,
    KeyName::S3AuthType,
    KeyName::S3CopySource,
    KeyName::S3Delimiter,
    KeyName::S3ExistingObjectTag,
    KeyName::S3LocationConstraint,
    KeyName::S3MaxKeys,
    KeyName::S3ObjectLockLegalHold,
    KeyName::S3ObjectLockMode,
    KeyName::S3ObjectLockRemainingRetentionDays,
    KeyName::S3ObjectLockRetainUntilDate,
    KeyName::S3Prefix,
    KeyName::S3RequestObjectTag,
    KeyName::S3RequestObjectTagKeys,
    KeyName::S3SignatureAge,
    KeyName::S3SignatureVersion,
    KeyName::S3VersionId,
    KeyName::S3XAmzContentSha256,
    KeyName::S3XAmzMetadataDirective,
    KeyName::S3XAmzServerSideEncryption,
    KeyName::S3XAmzServerSideEncryptionAwsKmsKeyId,
    KeyName::S3XAmzServerSideEncryptionCustomerAlgorithm,
    KeyName::S3XAmzStorageClass,
];
/// Prefixes of the condition keys outside `aws:` and `s3:` that MinIO supports.
const SERVICES: [&str; 4] = ["jwt:", "ldap:", "sts:DurationSeconds", "svc:"];

/// Condition keys that MinIO treats as empty, rather than missing, when a request does not have them.
pub(super) const NEVER_MISSING: [KeyName; 3] =
    [KeyName::AwsReferer, KeyName::AwsUserAgent, KeyName::S3VersionId];

/// A single condition: one operator, one key and the values to compare with.
#[derive(Clone)]
pub(super) struct Term {
    pub(super) operator: Operator,
    /// The operator's name without the prefix `ForAnyValue:` or `ForAllValues:` and without the suffix
    /// `IfExists`.
    comparison: String,
    pub(super) name: KeyName,
    pub(super) key: String,
    values: Vec<Value>,
}

/// All conditions of one statement.
pub(super) struct Conditions(pub(super) Vec<Term>);

impl Conditions {
    /// Parses the conditions of `statement`. Returns `None` if any of them could not occur in a MinIO policy.
    pub(super) fn from_statement(statement: &Fields) -> Option<Conditions> {
        let mut terms = Vec::new();
        let Some(operators) = statement.get("Condition") else { return Some(Conditions(terms)) };
        for (operator, keys) in operators.as_object()? {
            for (key, values) in keys.as_object()? {
                terms.push(Term::new(operator, key, values.as_array()?.clone()).filter(Term::is_of_minio)?);
            }
        }
        Some(Conditions(terms))
    }

    pub(super) fn translate(&mut self) {
        let must_exist: Vec<Term> = self.0.iter_mut().filter_map(Term::translate).collect();
        self.0.extend(must_exist);
    }

    /// Adds a condition that only anonymous requests satisfy, because MinIO evaluates a bucket policy only
    /// for unsigned requests.
    pub(super) fn limit_to_anonymous(&mut self) {
        self.0.extend(Term::new("StringEquals", KeyName::AwsPrincipalAccount.text(), vec![ANONYMOUS.into()]));
    }

    pub(super) fn uses(&self, name: KeyName) -> bool {
        self.0.iter().any(|term| term.name == name)
    }

    /// Returns the conditions that remain to be evaluated for a request that has none of the keys in
    /// `missing`. Returns `None` if such a request cannot satisfy the conditions.
    pub(super) fn without(&self, missing: &[KeyName]) -> Option<Conditions> {
        let (decided, others): (Vec<_>, Vec<_>) =
            self.0.iter().cloned().partition(|term| missing.contains(&term.name));
        decided.iter().all(Term::holds_if_missing).then_some(Conditions(others))
    }

    /// Replaces the `Condition` element of `statement` with these conditions.
    pub(super) fn write(&self, statement: &mut Fields) -> Result<(), PolicyError> {
        let mut operators = Value::Null;
        for term in &self.0 {
            let set = match term.operator.set {
                Some(SetOperator::Any) => "ForAnyValue:",
                Some(SetOperator::All) => "ForAllValues:",
                None => "",
            };
            let if_exists = if term.operator.if_exists { "IfExists" } else { "" };
            let place = &mut operators[format!("{set}{}{if_exists}", term.comparison)][&term.key];
            if place.as_array().is_some_and(|other| *other != term.values) {
                let error = Problem::Duplicate(term.key.clone()).expected("each key once", &term.key);
                return Err(error.in_field("Condition"));
            }
            *place = term.values.clone().into();
        }
        match operators {
            Value::Null => statement.remove("Condition"),
            operators => statement.insert("Condition".to_owned(), operators),
        };
        Ok(())
    }
}

impl Term {
    fn new(operator: &str, key: &str, values: Vec<Value>) -> Option<Term> {
        let comparison = operator.rsplit(':').next()?.trim_end_matches("IfExists").to_owned();
        let operator = Operator::parse(operator)?;
        let name = ConditionKey::parse(key)?.name;
        Some(Term { operator, comparison, name, key: key.to_owned(), values })
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.values.iter().filter_map(Value::as_str)
    }

    fn is_of_minio(&self) -> bool {
        match self.name {
            KeyName::Other => SERVICES.iter().any(|start| self.key.starts_with(start)),
            // Values that begin with `AIDA` or `AROA` are AWS-style unique ids of users and roles, which
            // MinIO does not have.
            KeyName::AwsUserId => !self.texts().any(|id| id.starts_with("AIDA") || id.starts_with("AROA")),
            name => KEYS.contains(&name),
        }
    }

    /// Rewrites the condition from MinIO's semantics to those of AWS. Returns an additional `Null` condition
    /// if the condition must not hold when its key is missing.
    fn translate(&mut self) -> Option<Term> {
        if self.name == KeyName::AwsUserId {
            self.name = KeyName::AwsUserName;
            self.key = self.name.text().to_owned();
        }
        let must_exist = match self.operator.comparison {
            Comparison::Text { has_wildcards } => self.translate_texts(has_wildcards),
            Comparison::TextIgnoringCase => self.translate_texts(false),
            Comparison::Number(_) | Comparison::Date(_) => self.operator.is_not && !self.operator.if_exists,
            Comparison::Flag | Comparison::Missing => {
                for value in &mut self.values {
                    match value.as_str() {
                        Some("1" | "t" | "T") => *value = "true".into(),
                        Some("0" | "f" | "F") => *value = "false".into(),
                        _ => {}
                    }
                }
                false
            }
            Comparison::Binary | Comparison::Address | Comparison::Arn => false,
        };
        if must_exist { Term::new("Null", &self.key, vec!["false".into()]) } else { None }
    }

    /// Translates a string condition. Returns whether an additional condition must require that the key
    /// exists.
    fn translate_texts(&mut self, has_wildcards: bool) -> bool {
        for value in &mut self.values {
            if let Value::String(text) = value {
                *text = with_our_variables(text);
            }
        }
        if NEVER_MISSING.contains(&self.name) {
            let matches_empty =
                self.texts().any(|text| text.chars().all(|char| has_wildcards && char == '*'));
            self.operator.set = None;
            self.operator.if_exists |= matches_empty && !self.operator.is_not;
            return matches_empty && self.operator.is_not && !self.operator.if_exists;
        }
        // MinIO negates the combined result for all values, whereas AWS negates the result for each value. So
        // a negated operator swaps `ForAnyValue` and `ForAllValues`.
        self.operator.set = match (self.operator.set, self.operator.is_not) {
            (Some(SetOperator::Any), true) => Some(SetOperator::All),
            (Some(SetOperator::All), true) => Some(SetOperator::Any),
            (None, false) if self.name == KeyName::S3RequestObjectTagKeys => Some(SetOperator::Any),
            (set, _) => set,
        };
        false
    }

    /// Whether `statement` would allow more or deny less at MinIO because of this condition. That is the case
    /// if MinIO does not support the condition's operator, or sees different values for the key in some
    /// requests.
    pub(super) fn allows_more_at_minio(&self, statement: &Fields, is_of_bucket: bool) -> bool {
        let Operator { comparison, is_not, if_exists, .. } = self.operator;
        let is_allow = is_allow(statement);
        let may_lack = is_allow && is_not && self.texts().any(|text| may_lack_variable(text, is_of_bucket));
        if if_exists || comparison == Comparison::Arn || may_lack {
            return true;
        }
        let meant = actions::from_statement(statement);
        let is_null = comparison == Comparison::Missing;
        let holds_if_unseen = self.holds_if_missing() && !matches!(comparison, Comparison::Number(_));
        match self.name {
            // MinIO does not see the version ids in the body of a DeleteObjects request.
            KeyName::S3VersionId
                if meant.contains(Action::DeleteObjectVersion)
                    || !is_allow && meant.contains(Action::DeleteObject) =>
            {
                true
            }
            name if NEVER_MISSING.contains(&name) => is_null && self.holds_if_missing() != is_allow,
            // In Buckets, `aws:PrincipalType` is `User` for all keys and sessions of a user. MinIO reports
            // `AssumedRole` for service accounts and sessions.
            KeyName::AwsPrincipalType => !is_of_bucket,
            // MinIO sees neither the tags of a copy's source nor the default `max-keys` of a listing.
            KeyName::S3ExistingObjectTag | KeyName::S3MaxKeys => holds_if_unseen == is_allow,
            // MinIO compares the copy source exactly as the client spelled it.
            KeyName::S3CopySource => !is_null && holds_if_unseen == is_allow,
            // At MinIO, only presigned URLs have an `s3:signatureAge`. That is still enough for a condition
            // that denies old URLs.
            KeyName::S3SignatureAge => {
                holds_if_unseen == is_allow && !self.comparison.starts_with("NumericGreaterThan")
            }
            // For reads, MinIO treats the object's tags as the tags of the request.
            KeyName::S3RequestObjectTag | KeyName::S3RequestObjectTagKeys => {
                meant.contains(Action::GetObject) || meant.contains(Action::GetObjectTagging)
            }
            _ => false,
        }
    }

    fn holds_if_missing(&self) -> bool {
        let Operator { set, comparison, is_not, if_exists } = self.operator;
        match comparison {
            Comparison::Missing => self.values.iter().any(|value| *value == true || *value == "true"),
            _ => if_exists || set.map_or(is_not, |set| set == SetOperator::All),
        }
    }
}

/// Removes the condition that [`Conditions::limit_to_anonymous`] adds. Returns whether `statement` had that
/// condition.
pub(super) fn remove_limit_to_anonymous(statement: &mut Fields) -> bool {
    let key = KeyName::AwsPrincipalAccount.text();
    let Some(Value::Object(operators)) = statement.get_mut("Condition") else { return false };
    let Some(Value::Object(keys)) = operators.get_mut("StringEquals") else { return false };
    if keys.get(key) != Some(&json!([ANONYMOUS])) {
        return false;
    }
    keys.remove(key);
    if keys.is_empty() {
        operators.remove("StringEquals");
    }
    if operators.is_empty() {
        statement.remove("Condition");
    }
    true
}

/// Whether `text` contains a policy variable that some requests do not have. For such a request, a negated
/// condition or a `NotResource` with the variable grants no access in this server, whereas at MinIO it
/// excludes nothing.
pub(super) fn may_lack_variable(text: &str, is_of_bucket: bool) -> bool {
    text.split("${").skip(1).any(|rest| is_of_bucket || !rest.starts_with("aws:user"))
}

/// Rewrites the policy variables in `text` to keep their MinIO meaning. `${aws:userid}` becomes
/// `${aws:username}`, and a `${` that does not begin a valid variable is escaped as literal text.
pub(super) fn with_our_variables(text: &str) -> String {
    let text = text.replace("${aws:userid}", "${aws:username}");
    let mut parts = text.split("${");
    let mut translated = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let syntax = Syntax { has_wildcards: false, has_variables: true };
        let is_variable = Pattern::parse(&["${", part].concat(), syntax).is_some();
        translated.extend([if is_variable { "${" } else { "${$}{" }, part]);
    }
    translated
}
