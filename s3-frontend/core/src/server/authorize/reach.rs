//! What a caller can reach in a bucket, for the reports of `bucketsctl access`.
//!
//! What must hold:
//! - Every request that [`Call::authorize`] allows lies within a grant, if its sender is outside the bucket's
//!   account or it needs one of the [`ACTIONS`]. A new way to allow a request in `decide_on_one` or
//!   `decide_for_link` needs its counterpart here.
//! - No grant quotes a policy of another account than the bucket's.
//! - This module authorizes no request, and reads no object.

use super::acl_policy::AclPolicy;
use super::grant_text::{GrantTexts, grant_of};
use super::{RequestKeys, permissions, policies};
use crate::protocol::s3::route::Operation;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::Call;
use buckets_admin_api::{Ability, AccessGrant};
use buckets_engine::api::Versioning;
use buckets_policy::{
    Acls, Action, Document, Effort, Opening, Policies, PolicyRef, Reason, Request, Resource, ResourceType,
    Senders, denies_all, openings,
};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The actions that give each ability. Copies, renames, forks, snapshots, archives, batch jobs and replication
/// need one of these actions too.
const ACTIONS: [(Ability, &[Action]); 5] = [
    (Ability::Read, &[Action::GetObject, Action::GetObjectVersion]),
    (
        Ability::List,
        &[
            Action::ListBucket,
            Action::ListBucketVersions,
            Action::ListBucketMultipartUploads,
            Action::ListenBucketNotification,
        ],
    ),
    (
        Ability::Write,
        &[
            Action::PutObject,
            Action::DeleteObject,
            Action::PutObjectTagging,
            Action::DeleteObjectTagging,
            Action::PutObjectVersionTagging,
            Action::DeleteObjectVersionTagging,
        ],
    ),
    (
        Ability::Destroy,
        &[
            Action::DeleteObjectVersion,
            Action::PutLifecycleConfiguration,
            Action::PutBucketVersioning,
            Action::DeleteBucket,
            Action::ForceDeleteBucket,
            Action::ManageSnapshots,
        ],
    ),
    (
        Ability::Manage,
        &[
            Action::PutBucketPolicy,
            Action::DeleteBucketPolicy,
            Action::PutBucketAcl,
            Action::PutObjectAcl,
            Action::PutObjectVersionAcl,
            Action::PutBucketOwnershipControls,
            Action::PutBucketPublicAccessBlock,
        ],
    ),
];

/// The actions that also destroy data in a bucket that does not keep every version.
const REPLACING: [Action; 2] = [Action::PutObject, Action::DeleteObject];

/// What a link to a file can do, and what a link to a folder can do.
const OF_FILE_LINK: [(Ability, &[Action]); 1] = [(Ability::Read, &[Action::GetObject])];
const OF_FOLDER_LINK: [(Ability, &[Action]); 2] = [OF_FILE_LINK[0], (Ability::List, &[Action::ListBucket])];

/// The most text that describes one ability of one caller. Beyond that, the whole bucket is called open.
const ABILITY_BYTES_MAX: usize = 128 << 10;

/// Which grants of a caller are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    All,
    /// The grants of the caller's own policies.
    Own,
    /// The grants that name no account, user or role.
    Public,
}

/// A bucket whose access control lists are translated once for all callers.
pub struct SurveyedBucket {
    pub access: Rc<BucketAccess>,
    pub(super) acls: Vec<AclPolicy>,
}

impl SurveyedBucket {
    /// Whether the bucket is also served as a website.
    pub fn is_website(&self) -> bool {
        self.access.website.is_some()
    }
}

impl Call<'_> {
    /// Prepares a bucket for [`Call::reach`].
    pub fn survey(&self, access: Rc<BucketAccess>) -> SurveyedBucket {
        let acls = AclPolicy::all_of(&access, self.public_access_block(&access).ignore_public_acls);
        SurveyedBucket { access, acls }
    }

    /// Returns the other accounts that the policy or the access control list of a bucket names.
    pub fn named_accounts(&self, bucket: &SurveyedBucket) -> BTreeSet<String> {
        let documents = bucket.access.policy.iter().chain(bucket.acls.iter().map(|acl| &acl.document));
        let with_id =
            |named: &str| match self.access.callers.account_of_canonical_id(&named.to_ascii_lowercase()) {
                Some(id) => id.to_string(),
                None => named.to_owned(),
            };
        let mut accounts: BTreeSet<String> =
            documents.flat_map(Document::principal_accounts).map(with_id).collect();
        accounts.remove(bucket.access.info.owner.as_str());
        accounts
    }

    /// Returns what `senders`, for whom the caller stands, may be able to do in a bucket. The grants are sorted.
    pub async fn reach(&self, bucket: &SurveyedBucket, senders: Senders, wanted: Wanted) -> Vec<AccessGrant> {
        let others = if self.is_of_owner(&bucket.access.info) { Vec::new() } else { other_actions() };
        let mut abilities: Vec<(Ability, &[Action])> = ACTIONS.to_vec();
        abilities.push((Ability::Other, others.as_slice()));
        self.grants(bucket, &abilities, senders, wanted).await
    }

    /// Returns what visitors may be able to do through the caller's link into `bucket`. Without any grant, the
    /// link does not work.
    pub async fn reach_by_link(&self, bucket: &SurveyedBucket) -> Vec<AccessGrant> {
        let access = &*bucket.access;
        let Some(link) = self.link() else { return Vec::new() };
        // With ACLs, the creator's account may own objects, and needs no consent of the bucket to link those.
        let may_link = if link.needs_grant && !access.has_acls() {
            !self.wanted_openings(access, Action::CreateLink, Senders::Exact, None, Wanted::All).is_empty()
        } else {
            !self.ask(access, Action::CreateLink, Senders::Exact, None, denies_all)
        };
        if !may_link || self.blocks_links(access) {
            return Vec::new();
        }
        // If a source cannot be read, the link is reported as working.
        if self.is_link_closed_by_source(access).await.unwrap_or(false) {
            return Vec::new();
        }
        let (abilities, rest) =
            if link.is_folder() { (OF_FOLDER_LINK.as_slice(), "*") } else { (OF_FILE_LINK.as_slice(), "") };
        let mut grants = self.grants(bucket, abilities, Senders::Exact, Wanted::All).await;
        let target = format!("{}/{}", link.bucket, link.key);
        for grant in grants.iter_mut().filter(|grant| !grant.resource.starts_with(&target)) {
            grant.resource = format!("{target}{rest}");
        }
        grants.sort_unstable();
        grants.dedup();
        grants
    }

    /// Returns the sorted grants for the actions of `abilities`.
    async fn grants(
        &self,
        bucket: &SurveyedBucket,
        abilities: &[(Ability, &[Action])],
        senders: Senders,
        wanted: Wanted,
    ) -> Vec<AccessGrant> {
        let access = &*bucket.access;
        if self.is_restricted(access) {
            return Vec::new();
        }
        let reader = self.as_reader_of_versions().map(Rc::new);
        let call = self.as_sent_by(reader.or_else(|| self.caller.clone()));
        let mut texts = GrantTexts::new(call.caller.as_deref(), access.policy.as_ref());
        let settings = &access.info.settings;
        let keeps_versions = settings.versioning == Versioning::Enabled && settings.gateway().is_none();
        let mut all = Vec::new();
        for &(ability, actions) in abilities {
            let replacing: &[Action] =
                if ability == Ability::Destroy && !keeps_versions { &REPLACING } else { &[] };
            let mut grants = BTreeMap::<AccessGrant, Vec<String>>::new();
            let mut bytes = 0;
            'actions: for &action in actions.iter().chain(replacing) {
                for acl in std::iter::once(None).chain(bucket.acls.iter().map(Some)) {
                    self.env.yield_if_needed().await;
                    for opening in call.wanted_openings(access, action, senders, acl, wanted) {
                        let mut grant = grant_of(ability, texts.case(&opening, acl.map(AclPolicy::name)));
                        grant.limits.extend(acl.and_then(|acl| acl.limit(action)).map(str::to_owned));
                        bytes += text_bytes(&grant);
                        if bytes > ABILITY_BYTES_MAX {
                            let names = actions.iter().chain(replacing).map(Action::to_string).collect();
                            grants =
                                BTreeMap::from([(GrantTexts::in_doubt(ability, &access.info.name), names)]);
                            break 'actions;
                        }
                        grants.entry(grant).or_default().push(action.to_string());
                    }
                }
            }
            all.extend(grants.into_iter().map(|(grant, mut actions)| {
                actions.dedup();
                AccessGrant { actions, ..grant }
            }));
        }
        all.sort_unstable();
        all
    }

    /// Whether `acl` can give the caller anything.
    pub(super) fn may_use(&self, acl: &AclPolicy, bucket: &BucketAccess) -> bool {
        // A grant to the bucket's own account gives its users nothing that their policies do not.
        !acl.is_for_named || (self.caller.is_some() && !self.is_of_owner(&bucket.info))
    }

    fn wanted_openings(
        &self,
        bucket: &BucketAccess,
        action: Action,
        senders: Senders,
        acl: Option<&AclPolicy>,
        wanted: Wanted,
    ) -> Vec<Opening> {
        let is_for_owner = || action == Action::ManageSnapshots || permissions::is_action_for_owner(action);
        let needs_acls =
            matches!(action, Action::PutBucketAcl | Action::PutObjectAcl | Action::PutObjectVersionAcl);
        let is_of_owner = self.is_of_owner(&bucket.info);
        let is_blocked = acl
            .is_some_and(|acl| !self.may_use(acl, bucket) || (acl.is_for_named && wanted == Wanted::Public));
        if (!is_of_owner && is_for_owner()) || (needs_acls && !bucket.has_acls()) || is_blocked {
            return Vec::new();
        }
        let mut found = self.ask(bucket, action, senders, acl, openings);
        found.retain(|opening| match wanted {
            Wanted::All => true,
            Wanted::Own => !matches!(opening.by, Reason::Statement(at) if at.policy == PolicyRef::Resource),
            Wanted::Public => !opening.is_for_named,
        });
        if !is_of_owner {
            for opening in &mut found {
                opening.exceptions.retain(|at| at.policy == PolicyRef::Resource);
            }
        }
        found
    }

    /// Asks the policies a `question` about `action` on the whole bucket, or on what the caller's link leads to.
    pub(super) fn ask<T>(
        &self,
        bucket: &BucketAccess,
        action: Action,
        senders: Senders,
        acl: Option<&AclPolicy>,
        question: impl FnOnce(&Request<'_>, &Policies<'_>, Senders, Acls<'_>) -> T,
    ) -> T {
        self.ask_about(bucket, self.link().map_or("", |link| &link.key), action, senders, acl, question)
    }

    /// Asks the policies a `question` about `action` on the object or folder `key`, which is empty for the whole
    /// bucket.
    pub(super) fn ask_about<T>(
        &self,
        bucket: &BucketAccess,
        key: &str,
        action: Action,
        senders: Senders,
        acl: Option<&AclPolicy>,
        question: impl FnOnce(&Request<'_>, &Policies<'_>, Senders, Acls<'_>) -> T,
    ) -> T {
        let caller = self.caller.as_deref();
        let name = bucket.info.name.as_str();
        let resource = match action.resource_type() {
            ResourceType::Object => Resource::Object { bucket: name, key },
            _ => Resource::Bucket(name),
        };
        let keys = RequestKeys::new(self, None, self.found)
            .with_hidden_tags(bucket.info.settings.gateway().is_some())
            .in_bucket(&bucket.info, &bucket.tags);
        // A bucket policy has no say in admin actions.
        let is_admin = action.resource_type() == ResourceType::Account;
        let policy = if is_admin { None } else { bucket.policy.as_ref() };
        // The default account administers the buckets of other accounts like its own. As with access control
        // lists, conditions on the resource's account then count as unknown.
        let is_adopted = is_admin && !self.is_of_owner(&bucket.info) && self.check_deployment_admin().is_ok();
        let owner = if is_adopted { self.account() } else { bucket.info.owner };
        let effort = Effort::default();
        let request =
            Request { effort: &effort, ..self.request(caller, action, resource, owner.as_str(), &keys) };
        let acls = match acl {
            Some(acl) => Acls::Granting(&acl.document),
            None if bucket.has_acls() || is_adopted => Acls::Enabled,
            None => Acls::Disabled,
        };
        question(&request, &policies(caller, policy), senders, acls)
    }
}

/// Returns the actions besides the [`ACTIONS`] that a request of somebody outside a bucket's account can need.
fn other_actions() -> Vec<Action> {
    let is_open = |operation: &Operation| {
        *operation != Operation::CreateBucket && !permissions::is_for_owner(*operation)
    };
    let mut others = Vec::new();
    for action in Operation::ALL.iter().copied().filter(is_open).flat_map(permissions::needed_by_any) {
        if !others.contains(&action) && !ACTIONS.iter().any(|(_, actions)| actions.contains(&action)) {
            others.push(action);
        }
    }
    others
}

fn text_bytes(grant: &AccessGrant) -> usize {
    grant.resource.len() + grant.by.len() + grant.limits.iter().map(String::len).sum::<usize>()
}
