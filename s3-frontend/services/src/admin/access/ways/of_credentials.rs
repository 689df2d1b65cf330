//! Describes the ways that act as an identity: access keys, sessions, links, roles and batch jobs.

use super::listing::{Listing, command};
use crate::admin::access::account_names::of_account;
use crate::admin::batch_jobs::bucket_names;
use crate::admin::links::state::{LinkStatus, status_of};
use crate::admin::links::{is_in_reach, key_of, shown_key};
use crate::batch::record::JobRecord;
use buckets_admin_api::{BatchAction, BatchState, LinkState, Way, WayKind};
use buckets_identity::link::Link;
use buckets_identity::sites::is_key_of_site;
use buckets_identity::{AccessKey, Caller, DEFAULT_ACCOUNT, Holder, Role, get, person};
use buckets_policy::{Action, PolicyKind, Resource, Senders};
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::server::authorize::reach::Wanted;
use buckets_s3_core::server::link_creator;
use std::rc::Rc;

impl Listing<'_> {
    pub(super) async fn key(&self, name: &str) -> S3Result<Option<Way>> {
        let call = self.call;
        let Some(key) = get::<AccessKey>(self.records, name) else { return Ok(None) };
        // The key of another site is part of the entry for that site.
        if !self.scope.covers_account(&key.account) || is_key_of_site(name, &key) {
            return Ok(None);
        }
        let action = Action::ListServiceAccounts;
        let is_own = call.caller.as_ref().is_some_and(|caller| {
            caller.link_owner() == key.owner()
                && !caller.is_limited()
                && !call.decide_by_identity(action, Resource::Account).is_refused()
        });
        if !is_own && !(self.may(action) && call.is_admin_in(&key.account, action)) {
            return self.leave_out("access keys", action);
        }
        let providers = call.access.callers.providers();
        let holder = self.holder(&key.account, || Ok(Caller::of_key(self.records, name, providers)?.0))?;
        let closed_because = match &holder {
            Err(_) if key.is_disabled => Some("the key is disabled".to_owned()),
            Err(error) => Some(error.to_string()),
            Ok(holder) => {
                let has_passed = |end: Option<u64>| end.is_some_and(|end| end <= call.context.unix_ms);
                let has_lapsed = has_passed(holder.lapses_unix_ms)
                    && call.store.topology().level >= person::LEVEL_OF_DEFAULT_LAPSE;
                (has_passed(holder.expires_unix_ms) || has_lapsed).then(|| "the key has expired".to_owned())
            }
        };
        if !self.reaches_bucket(holder.ok(), Senders::Exact).await {
            return Ok(None);
        }
        let owner = person::name_of_owner(self.records, &key).unwrap_or_else(|| "the root user".to_owned());
        let limit = if key.policy.is_some() { ", within the key's policy" } else { "" };
        let reaches = format!("its holder can do what {owner}{} may{limit}", of_account(call, &key.account));
        Ok(Some(Way {
            created_unix_ms: Some(key.created_unix_ms),
            closed_because,
            ends_with_subject: self
                .scope
                .subject
                .as_ref()
                .is_some_and(|subject| subject.is(None, Some(name))),
            account: Some(key.account),
            ..Way::new(WayKind::Key, name, reaches, command("bucketsctl key remove", name))
        }))
    }

    /// Whether `holder` can do anything in the scope's bucket. True if the scope is not a bucket.
    async fn reaches_bucket(&self, holder: Option<Rc<Caller>>, senders: Senders) -> bool {
        let Some(bucket) = &self.scope.bucket else { return true };
        holder.is_some() && !self.call.as_sent_by(holder).reach(bucket, senders, Wanted::All).await.is_empty()
    }

    pub(super) fn sessions(&self) -> Way {
        let subject = self.scope.subject.as_ref();
        let signers = match subject {
            Some(subject) if subject.keys.is_empty() => "no key is left that can have issued them".to_owned(),
            Some(subject) => {
                format!(
                    "these keys can have issued them: {}",
                    Vec::from_iter(subject.keys.iter().cloned()).join(", ")
                )
            }
            None if self.scope.bucket.is_some() => {
                "root's keys, each key that reaches the bucket, and each sign-in can have issued them"
                    .to_owned()
            }
            None => {
                "root's keys, each other key that works, and each sign-in can have issued them".to_owned()
            }
        };
        let key = subject.and_then(|subject| subject.single_key()).unwrap_or("ACCESS_KEY");
        let end_command = if self.call.options.root_key.load().access_key == key {
            "# see \"Change the root keys\" in docs/reference/credentials.md".to_owned()
        } else {
            command("bucketsctl key secret", key)
        };
        let reaches = format!("they are not stored, so they cannot be listed; {signers}");
        Way { ends_with_subject: subject.is_some(), ..Way::new(WayKind::Session, "", reaches, end_command) }
    }

    pub(super) async fn link(&self, name: &str) -> S3Result<Option<Way>> {
        let Listing { call, scope, .. } = *self;
        let Some(link) = get::<Link>(self.records, name) else { return Ok(None) };
        let is_covered = match scope.bucket_name() {
            Some(only) => only == link.bucket,
            None => {
                scope.subject.is_some()
                    || scope.covers_account(&link.account)
                    || link_creator::bucket_of(call, &link).is_some_and(|bucket| scope.covers_bucket(&bucket))
            }
        };
        if !is_covered || link.is_expired(call.context.unix_ms) {
            return Ok(None);
        }
        if let Some(subject) = &scope.subject
            && !subject.is(Some(&link.owner), key_of(call, name, &link).as_deref())
        {
            return Ok(None);
        }
        let LinkStatus { state, reason, .. } = status_of(call, name, &link).await;
        let closed_because = match state {
            LinkState::Works | LinkState::Unknown => None,
            LinkState::Suspended | LinkState::ContentChanged | LinkState::Ended => {
                Some(format!("{}: {}", state.name(), reason.unwrap_or_default()))
            }
        };
        let action = Action::ListServiceAccounts;
        let is_own = call.caller.as_ref().is_some_and(|caller| caller.manages_link(&link));
        if !is_own && !(self.may(action) && is_in_reach(call, &link, action)) {
            return if closed_because.is_some() { Ok(None) } else { self.leave_out("links", action) };
        }
        let creator_key = shown_key(call, name, &link);
        let reaches = format!("anybody with its URL can read {}/{}", link.bucket, link.key);
        Ok(Some(Way {
            bucket: Some(link.bucket),
            creator: Some(link.creator),
            creator_key,
            created_unix_ms: Some(link.created_unix_ms),
            closed_because,
            ends_with_subject: scope.subject.is_some(),
            ..Way::new(WayKind::Link, name, reaches, command("bucketsctl link revoke", name))
        }))
    }

    /// `path` is the role's account and name, separated by a slash.
    pub(super) async fn role(&self, path: &str) -> S3Result<Option<Way>> {
        let (account, name) = path.split_once('/').unwrap_or_default();
        if !self.scope.covers_account(account) {
            return Ok(None);
        }
        if !self.may(Action::GetPolicy) || !self.call.is_admin_in(account, Action::GetPolicy) {
            return self.leave_out("roles", Action::GetPolicy);
        }
        let Some(role) = get::<Role>(self.records, path) else { return Ok(None) };
        if self.scope.bucket.is_some() {
            let load = || Caller::of_holder(self.records, account, Holder::Role(name));
            if !self.reaches_bucket(self.holder(account, load)?.ok(), Senders::Sessions).await {
                return Ok(None);
            }
        }
        let is_public = role.trust.document(PolicyKind::Trust).is_ok_and(|trust| trust.is_public());
        let who =
            if is_public { "strangers may be able to" } else { "those whom its trust policy names can" };
        let reaches = format!("{who} do what the role{} may", of_account(self.call, account));
        let remove = match account {
            DEFAULT_ACCOUNT => "bucketsctl role remove".to_owned(),
            other => format!("bucketsctl role remove --account {other}"),
        };
        Ok(Some(Way {
            account: Some(account.to_owned()),
            created_unix_ms: Some(role.created_unix_ms),
            is_public,
            ..Way::new(WayKind::Role, name, reaches, command(&remove, name))
        }))
    }

    pub(super) async fn job(&self, id: &str) -> S3Result<Option<Way>> {
        let call = self.call;
        let Some(record) = call.store.jobs().get(id).and_then(|record| JobRecord::decode(record)) else {
            return Ok(None);
        };
        let JobRecord { shown: job, access_key, token, .. } = record;
        let is_covered = |name: &String| {
            call.store.cached_bucket(name).is_some_and(|bucket| self.scope.covers_bucket(&bucket))
        };
        // The job of a migration only fetches objects, and acts for nobody.
        let has_ended = matches!(job.state, BatchState::Done | BatchState::Cancelled);
        if has_ended
            || job.task.action == (BatchAction::Migrate {})
            || !bucket_names(&job.task).any(is_covered)
        {
            return Ok(None);
        }
        let creator_key = call.access.callers.session_key().and_then(|key| key.open(&token)?.parent_key);
        if self.scope.subject.as_ref().is_some_and(|subject| !subject.is(None, creator_key.as_deref())) {
            return Ok(None);
        }
        let mut may_list = self.may_in_deployment(Action::ListBatchJobs);
        for name in bucket_names(&job.task) {
            may_list = may_list && call.is_admin_on(Action::ListBatchJobs, name).await?;
        }
        if !may_list {
            return self.leave_out("batch jobs", Action::ListBatchJobs);
        }
        let closed_because = match call.access.callers.find(&access_key, Some(&token), call.context.unix_ms) {
            Err(error) if error.code.status() >= 500 => return Err(error),
            found => found.err().map(|_| "the key that started the job has ended".to_owned()),
        };
        let objects = &job.task.objects;
        let reaches = match &job.task.action {
            BatchAction::Copy { to } => format!("the job copies {objects} to {to}"),
            BatchAction::Move { to } => format!("the job moves {objects} to {to}"),
            BatchAction::Delete { .. } => format!("the job deletes {objects}"),
            BatchAction::Restore { .. } => format!("the job restores {objects}"),
            BatchAction::Replicate {} => format!("the job replicates {objects}"),
            BatchAction::Tag { .. } => format!("the job replaces the tags of {objects}"),
            BatchAction::Migrate {} => format!("the job fetches {objects}"),
        };
        Ok(Some(Way {
            bucket: Some(objects.bucket.clone()),
            creator: Some(job.started_by.clone()),
            creator_key,
            created_unix_ms: Some(job.started_unix_ms),
            closed_because,
            ends_with_subject: self.scope.subject.is_some(),
            ..Way::new(WayKind::BatchJob, &job.id, reaches, command("bucketsctl job cancel", &job.id))
        }))
    }
}
