//! Describes the ways that are settings of a bucket. They belong to the bucket, and outlive their creators, who
//! are not recorded.

use super::listing::Listing;
use crate::notification_targets::settings_of;
use crate::notification_targets::url::without_secrets;
use crate::replication::stored_targets::StoredTarget;
use crate::replication::target::configured_target;
use buckets_admin_api::{Way, WayKind};
use buckets_engine::api::{BucketDocument, BucketInfo};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::protocol::s3::notification::{NotificationRules, target_of};
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::op::bucket_notification::rules_in;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Whether `bucket` has the document in which a way of this kind would be stored. Loading the documents of all
/// buckets would evict the cached documents that requests need.
fn may_have(bucket: &BucketInfo, kind: WayKind) -> bool {
    let document = match kind {
        WayKind::BucketPolicy => BucketDocument::Policy,
        WayKind::Acl => BucketDocument::Ownership,
        WayKind::Website => BucketDocument::Website,
        WayKind::AccessLog => BucketDocument::Logging,
        WayKind::Replication | WayKind::Notification => return bucket.settings.notification.is_some(),
        WayKind::Key
        | WayKind::Session
        | WayKind::Link
        | WayKind::Role
        | WayKind::BatchJob
        | WayKind::Tier
        | WayKind::Site => return false,
    };
    bucket.document(document).is_some()
}

/// Returns a way into `bucket` that `aws s3api OPERATION` ends, with `flags` behind the name of the bucket.
fn setting(
    kind: WayKind,
    name: &str,
    bucket: &str,
    reaches: String,
    (operation, flags): (&str, &str),
) -> Way {
    let end_command = format!("aws s3api {operation} --bucket {bucket} {flags}").trim_end().to_owned();
    Way { bucket: Some(bucket.to_owned()), ..Way::new(kind, name, reaches, end_command) }
}

impl Listing<'_> {
    /// Returns the names of the scope's buckets that may have a way of this kind.
    pub(super) async fn buckets_with(&self, kind: WayKind) -> S3Result<Vec<String>> {
        let buckets = match &self.scope.bucket {
            Some(bucket) => vec![bucket.access.info.clone()],
            None => self.call.store.buckets().await?,
        };
        let found =
            buckets.iter().filter(|bucket| self.scope.covers_bucket(bucket) && may_have(bucket, kind));
        Ok(found.map(|bucket| bucket.name.clone()).collect())
    }

    /// Returns the bucket `name`, unless it has just been removed, or the sender does not administer it.
    async fn administered(&self, name: &str) -> S3Result<Option<Rc<BucketAccess>>> {
        if !self.call.is_admin_on(Action::GetPolicy, name).await? {
            self.note(format!("Buckets for which you are not allowed {} are left out.", Action::GetPolicy));
            return Ok(None);
        }
        match self.call.bucket_access(name).await {
            Err(error) if error.code == Code::NoSuchBucket => Ok(None),
            found => found.map(Some),
        }
    }

    pub(super) async fn bucket_policy(&self, name: &str) -> S3Result<Option<Way>> {
        let Some(bucket) = self.administered(name).await? else { return Ok(None) };
        Ok(bucket.policy.as_ref().map(|policy| {
            let is_public = policy.is_public();
            let who = if is_public { "strangers" } else { "those whom it names" };
            let reaches = format!("{who} can do what it allows");
            Way {
                is_public,
                ..setting(WayKind::BucketPolicy, "", name, reaches, ("delete-bucket-policy", ""))
            }
        }))
    }

    pub(super) async fn acls(&self, name: &str) -> S3Result<Option<Way>> {
        let Some(bucket) = self.administered(name).await? else { return Ok(None) };
        Ok(bucket.has_acls().then(|| {
            let reaches = "anybody to whom the list of the bucket or of an object gives access".to_owned();
            // ACLs can be switched off only while the bucket's own list grants nothing to others.
            let mut way = setting(WayKind::Acl, "", name, reaches, ("put-bucket-acl", "--acl private"));
            way.end_commands.push(format!(
                "aws s3api put-bucket-ownership-controls --bucket {name} --ownership-controls \
                 'Rules=[{{ObjectOwnership=BucketOwnerEnforced}}]'"
            ));
            way
        }))
    }

    pub(super) async fn website(&self, name: &str) -> S3Result<Option<Way>> {
        let reaches = "visitors can read what is open to anybody".to_owned();
        let way = setting(WayKind::Website, "", name, reaches, ("delete-bucket-website", ""));
        Ok(self.administered(name).await?.map(|_| way))
    }

    pub(super) async fn access_log(&self, name: &str) -> S3Result<Option<Way>> {
        let Some(bucket) = self.administered(name).await? else { return Ok(None) };
        Ok(bucket.log_target().map(|target| {
            let reaches = format!("the names of requested objects are written into the bucket {target}");
            setting(
                WayKind::AccessLog,
                "",
                name,
                reaches,
                ("put-bucket-logging", "--bucket-logging-status '{}'"),
            )
        }))
    }

    async fn rules(&self, name: &str) -> S3Result<NotificationRules> {
        if self.administered(name).await?.is_none() {
            return Ok(NotificationRules::default());
        }
        match rules_in(&self.call.store, name).await {
            Err(error) if error.code == Code::NoSuchBucket => Ok(NotificationRules::default()),
            found => Ok(found?.0),
        }
    }

    pub(super) async fn replication(&self, name: &str) -> S3Result<Vec<Way>> {
        let Some(rules) = self.rules(name).await?.replication else { return Ok(Vec::new()) };
        let may_see_addresses = self.may_in_deployment(Action::GetBucketTarget);
        let describe = |target: &str| {
            let configured = configured_target(self.call, target).map(|target| target.location());
            let location = configured.or_else(|| Some(StoredTarget::find(self.call, target)?.location));
            let address =
                if may_see_addresses { location.map(|location| format!(", {location}")) } else { None };
            let reaches = format!("objects are copied to the target {target}{}", address.unwrap_or_default());
            setting(WayKind::Replication, target, name, reaches, ("delete-bucket-replication", ""))
        };
        Ok(rules.targets().into_iter().map(describe).collect())
    }

    pub(super) async fn notifications(&self, name: &str) -> S3Result<Vec<Way>> {
        let rules = self.rules(name).await?.rules;
        let targets: BTreeSet<&str> =
            rules.iter().map(|rule| target_of(&rule.arn).unwrap_or(&rule.arn)).collect();
        let may_see_addresses = self.may_in_deployment(Action::ConfigUpdate);
        let describe = |target: &str| {
            let settings = if may_see_addresses { settings_of(self.call, target) } else { None };
            let address = settings.map(|settings| format!(", {}", without_secrets(&settings.address.url)));
            let reaches = format!(
                "the names of objects are sent to the target {target}{}",
                address.unwrap_or_default()
            );
            let end = ("put-bucket-notification-configuration", "--notification-configuration '{}'");
            setting(WayKind::Notification, target, name, reaches, end)
        };
        Ok(targets.into_iter().map(describe).collect())
    }
}
