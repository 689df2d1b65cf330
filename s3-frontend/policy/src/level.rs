//! Keeps policies that release 0.5.0 cannot read out of a deployment whose upgrade is not finished.

use crate::action::ActionSet;
use crate::document::Document;
use crate::error::{PolicyError, Problem};
use crate::fork::items;
use crate::size::has_ordinary_size;
use crate::statement::PolicyKind;
use serde_json::Value;

/// The format level from which long translations and denials of [`NEW_ACTIONS`] can be stored.
const LEVEL: u16 = 13;

/// Patterns for the actions that release 0.5.0 does not know.
const NEW_ACTIONS: [(&str, &str); 13] = [
    ("admin", "ChangeMyPassword"),
    ("admin", "DeltaSharing*"),
    ("admin", "DistJobStatus"),
    ("admin", "KMSBackup"),
    ("admin", "KMSEnable"),
    ("admin", "KMSRestore"),
    ("admin", "ReadAlerts"),
    ("admin", "TablesReplication*"),
    ("sts", "GetCertificate"),
    ("sts", "GetScopedCredentials"),
    ("sts", "GetTrustBundles"),
    ("sts", "IssueWorkloadIdentityContext"),
    ("sts", "SetWebIdentityTokenScope"),
];

impl Document {
    /// Refuses the document if a node may be unable to read it. `level` is the lowest format level of all sites.
    pub fn check_level(&self, kind: PolicyKind<'_>, level: u16) -> Result<(), PolicyError> {
        if level >= LEVEL {
            return Ok(());
        }
        let expected = "a finished upgrade: when all nodes run this version, run `bucketsctl upgrade finish`, also at every other site";
        let refusal = |found: String| Err(Problem::NeedsLevel(LEVEL).expected(expected, found));
        if !has_ordinary_size(self.stored_text(), kind) {
            return refusal(format!("a policy of {} bytes", self.stored_text().len()));
        }
        let new = NEW_ACTIONS.iter().map(|(service, name)| ActionSet::matching(service, name));
        let new = new.fold(ActionSet::default(), |all, some| all.union(&some));
        let is_new = |entry: &&str| {
            let named = entry.split_once(':').map(|(service, name)| ActionSet::matching(service, name));
            named.is_some_and(|named| !named.is_empty() && named.without(&new).is_empty())
        };
        let mut policy: Value = serde_json::from_str(self.text()).unwrap_or_default();
        for statement in policy.get_mut("Statement").map(items).unwrap_or_default() {
            // Release 0.5.0 reads any name in the `Action` of a grant, except in a trust policy.
            let is_grant = statement["Effect"] == "Allow" && !self.is_trust;
            for field in if is_grant { &["NotAction"][..] } else { &["Action", "NotAction"] } {
                let entries = statement.get_mut(field).map(items).unwrap_or_default();
                if let Some(entry) = entries.iter().filter_map(Value::as_str).find(is_new) {
                    return refusal(format!("the action {entry:?}"));
                }
            }
        }
        Ok(())
    }
}
