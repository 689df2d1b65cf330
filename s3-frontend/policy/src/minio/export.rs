//! Exports a stored policy as a policy for MinIO.
//!
//! What must hold: the export may lose a grant, but never a restriction. If MinIO would ignore a denial or a
//! condition, or interpret it differently, the export fails.

use super::actions::{self, OF_VERSIONS, meant_by};
use super::conditions::{Conditions, may_lack_variable, remove_limit_to_anonymous};
use super::fields::{Fields, Meaning, VERSION, is_allow, is_for_everybody, statements_of, texts};
use super::former::narrowed;
use super::known_actions::entries;
use super::originals::recover;
use super::resources::{has_inner_wildcard, matched_bucket};
use super::spelling;
use crate::action::{Action, ActionSet, ResourceType};
use crate::request::S3_ARN_START;
use crate::statement::PolicyKind;
use crate::translation_mark::is_translation;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const ALL_OF_S3: &str = "arn:aws:s3:::*";
/// The admin actions of MinIO that this server also refuses if a `Deny` names only the bucket that the
/// request concerns.
const ADMINISTRATION_OF_BUCKETS: [Action; 17] = [
    Action::CancelBatchJob,
    Action::ConfigUpdate,
    Action::DataUsageInfo,
    Action::DescribeBatchJob,
    Action::ExportBucketMetadata,
    Action::GetBucketQuota,
    Action::GetBucketTarget,
    Action::GetPolicy,
    Action::Heal,
    Action::ImportBucketMetadata,
    Action::ListBatchJobs,
    Action::ListTier,
    Action::ReplicationDiff,
    Action::SetBucketQuota,
    Action::SetBucketTarget,
    Action::SetTier,
    Action::StartBatchJob,
];

/// The result of [`export`].
#[derive(Clone, Debug, PartialEq)]
pub struct Exported {
    /// The exported policy, or `None` if no statement is left.
    pub document: Option<Value>,
    /// Whether the exported policy omits grants that MinIO cannot express.
    pub lacks_grants: bool,
}

/// Converts `stored` into a policy that allows at MinIO what `stored` allows here, or less. An error names
/// the restriction that MinIO cannot express.
pub fn export(stored: &str, kind: PolicyKind<'_>) -> Result<Exported, String> {
    let is_of_bucket = matches!(kind, PolicyKind::Bucket(_));
    // The original of a bucket policy would give strangers more at MinIO than its translation does here.
    let original = recover(stored, kind).filter(|(_, meaning)| *meaning != Meaning::Aws && !is_of_bucket);
    let is_for_minio = original.is_some();
    let text = original.map_or_else(|| narrowed(stored, kind), |(original, _)| original.into());
    let (_, policy) = spelling::read(&text).map_err(|error| error.to_string())?;
    let grants = statements_of(&policy).filter(|statement| is_allow(statement));
    let mut writer = Writer {
        is_for_minio,
        has_variables: is_translation(stored)
            || policy.get("Version").is_some_and(|version| version == VERSION),
        is_of_bucket,
        granted: grants
            .fold(ActionSet::default(), |all, statement| all.union(&actions::from_statement(statement))),
        statements: Vec::new(),
        lacks_grants: false,
    };
    for (index, statement) in statements_of(&policy).enumerate() {
        let mut statement = statement.clone();
        if writer.is_for_minio && statement.contains_key("NotAction") {
            actions::add_implied(&mut statement, Meaning::Minio);
        }
        let is_for_anonymous = is_for_everybody(&statement) && remove_limit_to_anonymous(&mut statement);
        writer.add(&statement, is_for_anonymous).map_err(|why| format!("statement {} {why}", index + 1))?;
    }
    let Writer { statements, lacks_grants, .. } = writer;
    let document = (!statements.is_empty()).then(|| json!({ "Version": VERSION, "Statement": statements }));
    Ok(Exported { document, lacks_grants })
}

struct Writer {
    /// Whether the statements being exported are the MinIO original that was recovered from a translated
    /// policy. Otherwise the statements follow the rules of AWS.
    is_for_minio: bool,
    has_variables: bool,
    is_of_bucket: bool,
    /// All actions that any statement of the policy allows.
    granted: ActionSet,
    statements: Vec<Value>,
    lacks_grants: bool,
}

impl Writer {
    /// `is_for_anonymous` is whether `statement` applies only to unsigned requests.
    fn add(&mut self, statement: &Fields, is_for_anonymous: bool) -> Result<(), String> {
        if self.is_of_bucket {
            if !is_allow(statement) && !is_for_anonymous {
                return Err(
                    "denies something to users, and MinIO applies a bucket policy only to unsigned requests"
                        .to_owned(),
                );
            }
            if !is_for_everybody(statement) {
                self.lacks_grants = true;
                return Ok(());
            }
        }
        let count = self.statements.len();
        self.add_for_s3(statement)?;
        if !self.is_of_bucket {
            self.add_for_administration(statement)?;
        }
        if self.statements.len() > count {
            self.check_conditions(statement)?;
            self.check_variables(statement)?;
        }
        if !self.is_of_bucket && !is_allow(statement) {
            self.deny_administration_of_resources(statement)?;
        }
        Ok(())
    }

    fn add_for_s3(&mut self, statement: &Fields) -> Result<(), String> {
        let meant = actions::from_statement(statement).intersection(&meant_by("s3:*"));
        if meant.is_empty() {
            return Ok(());
        }
        let is_not = statement.contains_key("NotResource");
        let field = if is_not { "NotResource" } else { "Resource" };
        let denies_everywhere = !is_allow(statement) && !statement.contains_key(field);
        let resources = s3_resources(&if denies_everywhere { vec!["*"] } else { texts(statement, field) })?;
        if resources.is_empty() {
            return if is_not { Err("has a NotResource without a bucket".to_owned()) } else { Ok(()) };
        }
        let on_objects = meant.intersection(&ActionSet::of_type(ResourceType::Object));
        let has_bucket_actions = on_objects != meant;
        // At MinIO, `NAME/*` and `NAME?` also match the bucket, and `*-logs` matches no bucket.
        let matches_more = |resource: &&str| {
            let adds_bucket = !self.is_for_minio
                && matched_bucket(resource).is_some_and(|bucket| !resources.contains(bucket));
            has_bucket_actions && (adds_bucket || ends_bucket_with_any_character(resource))
        };
        let matches_less = |resource: &&str| {
            has_bucket_actions
                && has_inner_wildcard(resource)
                && !resources.contains(format!("{resource}/*").as_str())
        };
        if is_allow(statement) && !is_not {
            let (of_objects, others): (Vec<&str>, Vec<&str>) =
                resources.iter().copied().partition(matches_more);
            self.lacks_grants |= of_objects.iter().copied().any(ends_bucket_with_any_character);
            for (actions, resources) in [(meant, others), (on_objects, of_objects)] {
                if !resources.is_empty() {
                    self.grant(statement, actions, &json!({ field: resources }))?;
                }
            }
            return Ok(());
        }
        let misread = if is_not && !is_allow(statement) {
            resources.iter().copied().find(matches_more)
        } else {
            resources.iter().copied().find(matches_less)
        };
        match misread {
            Some(resource) => Err(format!("has {resource}, which matches other buckets at MinIO")),
            None if is_allow(statement) => self.grant(statement, meant, &json!({ field: resources })),
            None => self.deny(statement, meant, json!({ field: resources })),
        }
    }

    /// Adds the MinIO statements that grant the actions in `meant`. At MinIO, actions on objects also cover
    /// old versions, unless a condition or a denial excludes them.
    fn grant(&mut self, statement: &Fields, mut meant: ActionSet, scope: &Value) -> Result<(), String> {
        let includes_versions = self.is_for_minio && statement.contains_key("Action");
        // Two grants can be wider at MinIO, and are then dropped. `s3:GetObjectVersion` also covers current
        // versions there. `s3:DeleteObject` needs an added denial of `s3:DeleteObjectVersion`, which a MinIO
        // bucket policy cannot have.
        let names_version = self.is_for_minio && texts(statement, "Action").contains(&"s3:GetObjectVersion");
        for (action, included, is_wider) in [
            (Action::GetObjectVersion, Action::GetObject, !names_version),
            (Action::DeleteObject, Action::DeleteObjectVersion, self.is_of_bucket),
        ] {
            if is_wider && meant.contains(action) && !meant.contains(included) {
                meant = meant.without(&ActionSet::from_iter([action]));
                self.lacks_grants = true;
            }
        }
        let lacks_versions = |(checked, version): &(Action, Action)| {
            (!includes_versions || *checked == Action::DeleteObject)
                && *checked != Action::ListBucket
                && meant.contains(*checked)
                && !meant.contains(*version)
        };
        let only_current: ActionSet =
            OF_VERSIONS.into_iter().filter(lacks_versions).map(|(checked, _)| checked).collect();
        self.push(statement, meant.without(&only_current), scope.clone())?;
        let mut limited = scope.clone();
        limited["Condition"] = statement.get("Condition").cloned().unwrap_or_default();
        if !only_current.is_empty()
            && limited["Condition"].to_string().to_ascii_lowercase().contains("s3:versionid")
        {
            return Err("has a condition on versions for an action without versions".to_owned());
        }
        limited["Condition"]["StringEquals"]["s3:versionid"] = json!([""]);
        self.push(statement, only_current, limited)?;
        // At MinIO, the `s3:versionid` condition does not see the version ids in the body of DeleteObjects,
        // so deleting versions is denied explicitly.
        if only_current.contains(Action::DeleteObject) {
            self.lacks_grants |= self.granted.contains(Action::DeleteObjectVersion);
            self.push(&denial(), meant_by("s3:DeleteObjectVersion"), scope.clone())?;
        }
        Ok(())
    }

    fn deny(&mut self, statement: &Fields, mut meant: ActionSet, mut scope: Value) -> Result<(), String> {
        for (checked, version) in OF_VERSIONS {
            let has_effect = checked == Action::GetObject
                && texts(statement, "Action").contains(&"s3:GetObjectVersion")
                || checked == Action::DeleteObject && !self.is_of_bucket;
            if meant.contains(version) && !meant.contains(checked) && !has_effect {
                return Err(format!("denies {version} without {checked}, which MinIO ignores"));
            }
        }
        if statement.contains_key("NotAction") {
            // At MinIO, an exception for `s3:GetObjectVersion` would also cover current versions, so that
            // action is denied too.
            if meant.contains(Action::GetObject) && !meant.contains(Action::GetObjectVersion) {
                meant = meant.union(&meant_by("s3:GetObjectVersion"));
                self.lacks_grants = true;
            }
            let (exceptions, _) = entries(meant_by("s3:*").without(&meant), &texts(statement, "NotAction"));
            if exceptions.is_empty() {
                return self.push(statement, meant_by("s3:*"), scope);
            }
            scope["NotAction"] = exceptions.into();
            self.complete(statement, scope);
            return Ok(());
        }
        if self.is_for_minio && meant.contains(Action::ListBucket) {
            meant = meant.union(&meant_by("s3:ListBucketVersions"));
        }
        self.push(statement, meant, scope)
    }

    /// Adds the `admin:`, `sts:` and `iam:` parts of `statement`. MinIO needs a separate statement for each
    /// service, and ignores the resources of admin statements.
    fn add_for_administration(&mut self, statement: &Fields) -> Result<(), String> {
        let written = texts(statement, "Action");
        let resources = texts(statement, "Resource");
        let named = written.iter().filter(|entry| **entry != "*");
        let mut meant = named.fold(ActionSet::default(), |all, entry| all.union(&meant_by(entry)));
        // An `Allow` with `NotAction` is exported without admin actions. In Buckets, an exception for `iam:`
        // actions also excludes the equivalent `admin:` actions, which MinIO would allow.
        let reaches_administration = if is_allow(statement) {
            resources.contains(&"*") && written.contains(&"*")
        } else {
            is_everything(&resources)
        };
        if reaches_administration {
            meant = meant.union(&actions::from_statement(statement).intersection(&meant_by("admin:*")));
        }
        if !is_allow(statement) {
            meant = meant.union(&meant.iter().filter_map(Action::checked_instead).collect());
        }
        let is_everywhere = !statement.contains_key("NotResource")
            && (is_everything(&resources) || self.is_for_minio && resources.contains(&"arn:aws:s3:::*/*"));
        for service in ["admin:*", "sts:*", "iam:*"] {
            let count = self.statements.len();
            self.push(statement, meant.intersection(&meant_by(service)), json!({}))?;
            if self.statements.len() > count && is_allow(statement) && !is_everywhere {
                return Err("limits administration to some resources, which MinIO ignores".to_owned());
            }
        }
        // Statements for MinIO's key management service have no effect here, and are exported unchanged.
        let is_of_kms = !written.is_empty() && written.iter().all(|entry| entry.starts_with("kms:"));
        if is_of_kms && resources.iter().all(|resource| resource.starts_with("arn:minio:")) {
            self.statements.push(statement.clone().into());
        }
        Ok(())
    }

    /// A `Deny` with the action `*` or with `NotAction` also denies admin actions on the buckets and users
    /// that it names. MinIO cannot limit such a denial to resources, so this function denies those admin
    /// actions everywhere.
    fn deny_administration_of_resources(&mut self, statement: &Fields) -> Result<(), String> {
        let resources = texts(statement, "Resource");
        let is_unnamed = statement.contains_key("NotAction") || texts(statement, "Action").contains(&"*");
        if !is_unnamed || is_everything(&resources) {
            return Ok(());
        }
        let has_buckets = s3_resources(&resources)?.iter().any(|resource| !resource.contains('/'));
        let has_identities = resources.iter().any(|resource| resource.split(':').nth(2) == Some("iam"));
        let is_reached = |action: &Action| {
            has_buckets && ADMINISTRATION_OF_BUCKETS.contains(action)
                || has_identities && action.mirrors_iam()
        };
        let denied: ActionSet = actions::from_statement(statement).iter().filter(is_reached).collect();
        self.lacks_grants |= !denied.is_empty();
        self.push(&denial(), denied, json!({}))
    }

    /// Adds a statement that consists of `actions`, the fields of `new`, and the `Sid`, `Effect` and
    /// `Condition` of `statement` unless `new` overrides them. An action that MinIO does not know is omitted
    /// from a grant, and is an error in a denial.
    fn push(&mut self, statement: &Fields, actions: ActionSet, mut new: Value) -> Result<(), String> {
        let (names, unknown) = entries(actions, &texts(statement, "Action"));
        match unknown.iter().next() {
            Some(action) if !is_allow(statement) => {
                return Err(format!("denies {action}, which MinIO does not know"));
            }
            Some(_) => self.lacks_grants = true,
            None => {}
        }
        if !names.is_empty() {
            new["Action"] = names.into();
            self.complete(statement, new);
        }
        Ok(())
    }

    fn complete(&mut self, statement: &Fields, mut new: Value) {
        for field in ["Sid", "Effect", "Condition"] {
            if let (Some(value), None) = (statement.get(field), new.get(field)) {
                new[field] = value.clone();
            }
        }
        if self.is_of_bucket {
            new["Principal"] = json!({ "AWS": ["*"] });
        }
        self.statements.push(new);
    }

    fn check_conditions(&self, statement: &Fields) -> Result<(), String> {
        let Some(written) = statement.get("Condition") else { return Ok(()) };
        let refusal =
            || format!("has the condition {written}, which MinIO does not support or interprets differently");
        let mut conditions = Conditions::from_statement(statement).ok_or_else(refusal)?;
        if conditions.0.iter().any(|term| term.allows_more_at_minio(statement, self.is_of_bucket)) {
            return Err(refusal());
        }
        let as_fields = |conditions: &Conditions| {
            let mut fields = Fields::new();
            conditions.write(&mut fields).ok().map(|()| fields)
        };
        let here = as_fields(&conditions);
        conditions.translate();
        if self.is_for_minio || as_fields(&conditions) == here { Ok(()) } else { Err(refusal()) }
    }

    fn check_variables(&self, statement: &Fields) -> Result<(), String> {
        let may_lack =
            |resource: &&str| is_allow(statement) && may_lack_variable(resource, self.is_of_bucket);
        if let Some(resource) = texts(statement, "NotResource").into_iter().find(may_lack) {
            return Err(format!(
                "has {resource} in NotResource, and MinIO allows everything to callers for whom that variable is not set"
            ));
        }
        let text = Value::Object(statement.clone()).to_string();
        let is_same = |name: &str| {
            name == "aws:username"
                || self.is_for_minio && matches!(name, "aws:userid" | "aws:groups")
                || (name.starts_with("jwt:") || name.starts_with("ldap:")) && !name.contains(',')
        };
        // MinIO substitutes only the user's first group for a groups variable, so a `Deny` with such a
        // variable would deny less there.
        let denies_less = |name: &str| !is_allow(statement) && name.ends_with(":groups");
        let mut names = text.split("${").skip(1).filter_map(|rest| rest.split('}').next());
        match names.find(|name| !self.has_variables || !is_same(name) || denies_less(name)) {
            Some(name) => Err(format!(
                "has the variable {name}, which MinIO does not support or interprets differently"
            )),
            None => Ok(()),
        }
    }
}

/// Returns the skeleton of an unconditional `Deny` statement.
fn denial() -> Fields {
    Fields::from_iter([("Effect".to_owned(), json!("Deny"))])
}

fn is_everything(resources: &[&str]) -> bool {
    resources.is_empty() || resources.contains(&"*") || resources.contains(&ALL_OF_S3)
}

/// Whether the bucket name in `resource` ends with the wildcard `?`, ignoring trailing `*`s. MinIO compares a
/// bucket as `NAME/`, so such a `?` matches the slash.
fn ends_bucket_with_any_character(resource: &str) -> bool {
    !resource.contains('/') && resource.trim_end_matches('*').ends_with('?')
}

/// Returns the resources in `written` that can match buckets and objects. Fails on a resource that MinIO
/// cannot read.
fn s3_resources<'a>(written: &[&'a str]) -> Result<BTreeSet<&'a str>, String> {
    let mut resources = BTreeSet::new();
    for resource in written {
        if *resource == "*" {
            resources.insert(ALL_OF_S3);
        } else if resource.starts_with(S3_ARN_START) {
            resources.insert(*resource);
        } else if resource
            .split(':')
            .nth(2)
            .is_none_or(|service| service == "s3" || service.contains(['*', '?']))
        {
            return Err(format!("has the resource {resource}, which MinIO cannot read"));
        }
    }
    Ok(resources)
}
