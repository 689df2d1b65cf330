//! Predicts which changes of a migration the server would reject, with the server's own checks.

use super::apply::{Action, root_of};
use super::xml;
use buckets_admin_api::{
    Definition, IdentityRequest, RemoteKind, Remotes, ReplicationTargetInfo, ServerState,
};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError};
use buckets_engine::api::INTELLIGENT_TIERING;
use buckets_identity::{IdentityError, check_access_key, check_name, check_new_policy, check_secret_key};
use buckets_policy::PolicyKind;
use buckets_ring::MemberState;
use buckets_s3::setting_checks::{self, Needed};
use std::collections::BTreeSet;
use std::sync::OnceLock;

/// What a run knows about its destination. Each fact is fetched on first use, and is `None` if the caller may not
/// read it. A change is not predicted to fail because of an unknown fact.
#[derive(Default)]
pub(super) struct Foresight {
    /// The buckets that the run creates if they are missing.
    buckets: BTreeSet<String>,
    state: OnceLock<Option<ServerState>>,
    remotes: OnceLock<Option<Remotes>>,
    replication_targets: OnceLock<Option<Vec<ReplicationTargetInfo>>>,
}

impl Foresight {
    pub(super) fn new(buckets: BTreeSet<String>) -> Foresight {
        Foresight { buckets, ..Foresight::default() }
    }

    /// Fails if `action` contains an invalid name, secret key, policy or setting, or names a storage class,
    /// replication target or bucket that the destination lacks. Missing permissions are not detected.
    pub(super) fn check(&self, client: &AdminClient, action: &Action) -> Result<(), AdminClientError> {
        let checked = match action {
            Action::Identity(request) | Action::Define(request) => {
                check_identity(request).map_err(|error| error.message)
            }
            Action::SetBucket { name, setting, value } if setting == "policy" => {
                check_new_policy(&value.to_string(), PolicyKind::Bucket(name)).map_err(|error| error.message)
            }
            Action::SetBucket { setting, value, .. } => {
                let is_as_minio = self.state(client).and_then(|state| state.is_as_minio).unwrap_or(true);
                let exists = |needed: Needed<'_>| self.exists(client, needed).unwrap_or(true);
                setting_checks::check(setting, &xml::to_xml(root_of(setting), value), is_as_minio, &exists)
            }
            _ => Ok(()),
        };
        checked.map_err(AdminClientError::Unsuitable)
    }

    fn state(&self, client: &AdminClient) -> Option<&ServerState> {
        self.state.get_or_init(|| client.state().ok()).as_ref()
    }

    fn exists(&self, client: &AdminClient, needed: Needed<'_>) -> Option<bool> {
        Some(match needed {
            Needed::StorageClass(class) => {
                let remotes = self.remotes.get_or_init(|| client.remotes().ok()).as_ref()?;
                let mut tiers = remotes.remotes.iter().filter(|remote| remote.kind == RemoteKind::Tier);
                let mut sets =
                    self.state(client)?.info.sets.iter().filter(|set| set.state == MemberState::Active);
                tiers.any(|tier| tier.name == class && !tier.is_being_emptied)
                    || sets.any(|set| set.class.as_deref() == Some(class))
                    || class == INTELLIGENT_TIERING && remotes.intelligent_tiering.is_some()
            }
            Needed::ReplicationTarget(name) => {
                let targets = self.replication_targets.get_or_init(|| client.replication_targets().ok());
                targets.as_ref()?.iter().any(|target| target.name == name)
            }
            Needed::Bucket(name) => {
                let location =
                    || client.send("GET", &format!("/{}", escape_path(name)), &[("location", "")], b"");
                self.buckets.contains(name)
                    || !matches!(location(), Err(AdminClientError::Refused { status: 404, .. }))
            }
        })
    }
}

fn check_identity(request: &IdentityRequest) -> Result<(), IdentityError> {
    match request {
        IdentityRequest::AddUser { name: Some(name), secret_key: Some(secret_key), .. } => {
            check_access_key(name)?;
            check_secret_key(secret_key)
        }
        IdentityRequest::AddKey {
            access_key: Some(access_key),
            secret_key: Some(secret_key),
            policy,
            ..
        } => {
            check_access_key(access_key)?;
            check_secret_key(secret_key)?;
            policy.iter().try_for_each(|policy| check_new_policy(policy, PolicyKind::Session))
        }
        IdentityRequest::Define { name, definition: Definition::Group(_), .. } => check_name("group", name),
        IdentityRequest::Define { name, definition: Definition::Policy(policy), .. } => {
            check_name("policy", name)?;
            check_new_policy(&policy.document.to_string(), PolicyKind::Identity)
        }
        _ => Ok(()),
    }
}
