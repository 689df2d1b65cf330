//! Puts an opening into words, with the elements of its statements as the policies have them.

use super::policies;
use buckets_admin_api::{Ability, AccessCase, AccessGrant};
use buckets_identity::{Caller, explain_anonymous};
use buckets_policy::{Decision, Document, Opening, PolicyRef, Reason, StatementRef};
use serde_json::Value;

/// An element of a statement is cut off after this many bytes.
const ELEMENT_BYTES_MAX: usize = 1 << 10;
const IN_DOUBT: &str = "policies that are too long to examine";
/// The elements that say which requests a denial applies to, each with the words that introduce it.
const DENIAL_ELEMENTS: [(&str, &str); 5] = [
    ("Resource", ""),
    ("NotResource", "all except "),
    ("Principal", "for "),
    ("NotPrincipal", "for all except "),
    ("Condition", "if "),
];
/// The usual spellings of a `Principal` that names everybody.
const EVERYBODY: [&str; 3] = [r#""*""#, r#"{"AWS":"*"}"#, r#"{"AWS":["*"]}"#];

/// Returns the grant for `case`, without its actions.
pub(super) fn grant_of(ability: Ability, AccessCase { resource, by, limits }: AccessCase) -> AccessGrant {
    AccessGrant { ability, resource, by, actions: Vec::new(), limits }
}

fn case_in_doubt(resource: String) -> AccessCase {
    AccessCase { resource, by: IN_DOUBT.to_owned(), limits: vec!["may be less".to_owned()] }
}

/// Describes the openings of one caller in one bucket.
pub(super) struct GrantTexts<'a> {
    caller: Option<&'a Caller>,
    bucket_policy: Option<&'a Document>,
    /// The `Statement` element of each policy that has been quoted.
    parsed: Vec<(PolicyRef, Value)>,
}

impl<'a> GrantTexts<'a> {
    pub(super) fn new(caller: Option<&'a Caller>, bucket_policy: Option<&'a Document>) -> GrantTexts<'a> {
        GrantTexts { caller, bucket_policy, parsed: Vec::new() }
    }

    /// Returns a grant, without its actions, that covers the bucket and all its objects.
    pub(super) fn in_doubt(ability: Ability, bucket: &str) -> AccessGrant {
        grant_of(ability, case_in_doubt(format!("{bucket}*")))
    }

    /// Describes `opening`. `acl` names the access control list that the opening comes from, if it comes from one.
    pub(super) fn case(&mut self, opening: &Opening, acl: Option<&str>) -> AccessCase {
        let mut limits = Vec::new();
        let by = match (opening.by, acl) {
            (Reason::TooManyWildcards, _) => return case_in_doubt(opening.resource.clone()),
            (_, Some(acl)) => acl.to_owned(),
            (Reason::RootUser, None) => "the root user".to_owned(),
            (Reason::Statement(at), None) => {
                if opening.has_condition {
                    limits.extend(self.element(at, "Condition").map(|text| format!("if {text}")));
                }
                if opening.is_for_some {
                    limits.extend(self.element(at, "Principal").map(|text| format!("only for {text}")));
                }
                limits.extend(self.element(at, "NotPrincipal").map(|text| format!("not for {text}")));
                limits.extend(self.element(at, "NotResource").map(|text| format!("except {text}")));
                self.explain(opening.by)
            }
            (by, None) => self.explain(by),
        };
        limits.extend(opening.exceptions.iter().map(|at| self.exception(*at)));
        if policies(self.caller, None).boundary.is_some() {
            limits.push("as far as the permissions boundary allows".to_owned());
        }
        AccessCase { resource: opening.resource.clone(), by, limits }
    }

    /// Describes a denial that may apply to some requests.
    pub(super) fn exception(&mut self, at: StatementRef) -> String {
        let mut text = format!("unless {} denies it:", self.explain(Reason::Statement(at)));
        for (name, words) in DENIAL_ELEMENTS {
            if let Some(element) = self.element(at, name)
                && !(name == "Principal" && EVERYBODY.contains(&element.as_str()))
            {
                text += &format!(" {words}{element}");
            }
        }
        text
    }

    fn explain(&self, by: Reason) -> String {
        let decision = Decision::Allowed { by };
        self.caller.map_or_else(|| explain_anonymous(&decision), |caller| caller.explain(&decision))
    }

    /// Returns the JSON of the element `name` of a statement, if the statement has that element.
    fn element(&mut self, at: StatementRef, name: &str) -> Option<String> {
        if !self.parsed.iter().any(|(policy, _)| *policy == at.policy) {
            let all = policies(self.caller, self.bucket_policy);
            let (_, document) = all.numbered().find(|(policy, _)| *policy == at.policy)?;
            let mut json: Value = serde_json::from_str(document.text()).ok()?;
            self.parsed.push((at.policy, json.get_mut("Statement")?.take()));
        }
        let (_, statements) = self.parsed.iter().find(|(policy, _)| *policy == at.policy)?;
        // A single statement need not be in a list.
        let statement = statements.get(at.number - 1).unwrap_or(statements);
        let mut text = statement.get(name)?.to_string();
        if text.len() > ELEMENT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(ELEMENT_BYTES_MAX));
            text += "...";
        }
        Some(text)
    }
}
