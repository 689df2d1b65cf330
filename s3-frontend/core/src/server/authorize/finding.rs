//! How many of the requests in a question are allowed, and the rules for combining such findings.
//!
//! What must hold: a combination is `All` or `Nothing` only if that follows from its parts.

use buckets_admin_api::{AccessAnswer, AccessCase, AccessCheck};
use buckets_policy::Action;

/// The most cases that an answer lists.
pub(super) const CASES_MAX: usize = 16;

#[derive(Clone, Debug)]
pub enum Finding {
    /// Every request is allowed.
    All(AccessCase),
    /// Only requests within these cases may be allowed.
    Part(Vec<AccessCase>),
    /// No request is allowed, for this reason.
    Nothing(String),
}

impl Finding {
    /// Returns the finding that the requests for `resource` may be allowed within `limit`.
    pub fn part(resource: &str, by: &str, limit: &str) -> Finding {
        let limits = vec![limit.to_owned()];
        Finding::Part(vec![AccessCase { resource: resource.to_owned(), by: by.to_owned(), limits }])
    }

    fn cases(self) -> Vec<AccessCase> {
        match self {
            Finding::All(case) => vec![case],
            Finding::Part(cases) => cases,
            Finding::Nothing(_) => Vec::new(),
        }
    }

    /// Narrows the finding to the requests that `limit` describes.
    pub fn limited(self, limit: &str) -> Finding {
        if matches!(self, Finding::Nothing(_)) {
            return self;
        }
        let mut cases = self.cases();
        for case in cases.iter_mut().filter(|case| case.limits.iter().all(|known| known != limit)) {
            case.limits.push(limit.to_owned());
        }
        Finding::Part(cases)
    }

    /// Combines two ways in which the same requests can be allowed.
    pub fn or(self, other: Finding) -> Finding {
        match (self, other) {
            (all @ Finding::All(_), _) | (_, all @ Finding::All(_)) => all,
            (one, other) => one.joined(other),
        }
    }

    /// Combines the findings for two different sets of requests.
    pub(super) fn joined(self, other: Finding) -> Finding {
        match (self, other) {
            (same @ Finding::All(_), Finding::All(_)) | (same @ Finding::Nothing(_), Finding::Nothing(_)) => {
                same
            }
            (one, other) => {
                let mut cases = one.cases();
                for case in other.cases() {
                    if !cases.contains(&case) {
                        cases.push(case);
                    }
                }
                Finding::Part(cases)
            }
        }
    }

    /// Narrows the finding to the requests that are also allowed `action`, whose finding is `other`.
    pub(super) fn and(self, action: Action, other: &Finding) -> Finding {
        match (self, other) {
            (same @ Finding::Nothing(_), _) | (same, Finding::All(_)) => same,
            (_, Finding::Nothing(reason)) => Finding::Nothing(format!("it also needs {action}: {reason}")),
            (same, Finding::Part(_)) => same.limited(&format!("as far as {action} is allowed")),
        }
    }
}

impl From<Finding> for AccessCheck {
    fn from(finding: Finding) -> AccessCheck {
        let (answer, reason, mut cases) = match finding {
            Finding::All(case) => (AccessAnswer::Yes, case.by, Vec::new()),
            Finding::Nothing(reason) => (AccessAnswer::No, reason, Vec::new()),
            Finding::Part(cases) => {
                let reason = if cases.len() > CASES_MAX {
                    "some requests may be allowed, among them these"
                } else {
                    "only these requests may be allowed"
                };
                (AccessAnswer::Depends, reason.to_owned(), cases)
            }
        };
        cases.truncate(CASES_MAX);
        AccessCheck { answer, is_allowed: answer == AccessAnswer::Yes, reason, cases }
    }
}
