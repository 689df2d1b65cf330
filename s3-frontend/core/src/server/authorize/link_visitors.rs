//! What the policies allow the visitors of a link, asked without a request of a visitor.
//!
//! What must hold: a link is called closed only if no visitor's request can succeed, whatever the visitor's
//! address, connection and browser are.

use super::Subject;
use super::link::permits_link;
use crate::protocol::s3::auth::SignatureScheme;
use crate::protocol::s3::error::{Code, S3Result};
use crate::server::access::bucket::BucketAccess;
use crate::server::call::{Call, CallState, Decided, NewValues, SignatureInfo, SignaturePlace};
use buckets_engine::api::{ListEntry, ListRequest, ObjectInfo};
use buckets_identity::{Caller, LinkScope};
use buckets_policy::{Action, ConditionKey, Senders, denies_all, openings};
use std::rc::Rc;

/// The number of objects whose access control lists are tried, to find one that a folder's link may read.
const TRIED_OBJECTS_MAX: usize = 1000;

/// What the visitors of a link may do.
pub struct Admission {
    /// Whether some visitor may open the link's URL, which is the file or the folder's page.
    pub may_open: bool,
    /// Whether some visitor may read the file, or some file in the folder.
    pub may_read: bool,
    /// Why a visitor with the sender's address and connection could not open the URL, or could read nothing.
    pub denial: Option<String>,
}

impl Call<'_> {
    /// Returns a call as if it had come through a link at the time `unix_ms`. `caller` is the link's confined
    /// creator. Each link needs its own `state`, which holds the budget for evaluating policies.
    pub fn through_link<'b>(&'b self, caller: Rc<Caller>, unix_ms: u64, state: &'b CallState) -> Call<'b> {
        let age_ms = caller.link.as_ref().map(|link| unix_ms.saturating_sub(link.created_unix_ms));
        let age_ms = age_ms.map(|age_ms| i64::try_from(age_ms).unwrap_or(i64::MAX));
        let signature = SignatureInfo { place: SignaturePlace::Query, scheme: SignatureScheme::Link, age_ms };
        let Call { shared, head, target, operation, resource, context, .. } = *self;
        let call = Call::new(shared, head, target, operation, resource, context, state);
        Call { caller: Some(caller), signature: Some(signature), ..call }
    }

    /// Returns what the visitors of the call's link may do. `object` is the file of a file's link, if it exists.
    pub async fn admission(&self, bucket: &BucketAccess, object: Option<&ObjectInfo>) -> S3Result<Admission> {
        let link = self.link().ok_or(Code::AccessDenied)?;
        if self.blocks_links(bucket) {
            let denial = Some("the bucket or its account blocks public access".to_owned());
            return Ok(Admission { may_open: false, may_read: false, denial });
        }
        let mut values = NewValues::default();
        if link.is_folder() {
            values.listed_key = Some(link.key.clone());
            values.simulated.extend(ConditionKey::parse("s3:delimiter").map(|key| (key, "/".to_owned())));
        }
        let found = object.map(|object| &object.headers);
        let call = Call { caller: self.caller.clone(), found, new_values: &values, ..*self };
        let subject = subject_in(link, &link.key);

        if call.is_link_closed_by_source(bucket).await? {
            let denial = Some(format!("{} is denied in the fork's source", Action::CreateLink));
            return Ok(Admission { may_open: false, may_read: false, denial });
        }
        let linking = call.decide_linking(bucket, subject).await?;
        let mut denial = None;
        if !permits_link(&linking, link.needs_grant) {
            let explained = Some(call.explain_denial(bucket, Action::CreateLink, &linking));
            let depends_on_visitor = if link.needs_grant {
                call.may_allow_some(bucket, Action::CreateLink, linking.decision.is_refused())
            } else {
                !call.ask(bucket, Action::CreateLink, Senders::Exact, None, denies_all)
            };
            if !depends_on_visitor {
                return Ok(Admission { may_open: false, may_read: false, denial: explained });
            }
            denial = explained;
        }
        let action = if link.is_folder() { Action::ListBucket } else { Action::GetObject };
        let opening = call.decide_on_one(bucket, action, subject).await?;
        let mut may_open = true;
        if !opening.decision.is_allowed() {
            denial = Some(call.explain_denial(bucket, action, &opening));
            may_open = call.may_allow_some(bucket, action, opening.decision.is_refused());
        }
        let may_read =
            if link.is_folder() { call.may_allow_some(bucket, Action::GetObject, true) } else { may_open };
        if !may_read && link.is_folder() {
            let reading = call.decide_on_one(bucket, Action::GetObject, subject).await?;
            denial = Some(call.explain_denial(bucket, Action::GetObject, &reading));
        }
        Ok(Admission { may_open, may_read, denial })
    }

    /// Fails if the folder of the call's link does not exist, or if only the access control lists of objects could
    /// let the link read, and none of the folder's first objects has such a list.
    pub async fn check_linked_folder(&self, bucket: &BucketAccess) -> S3Result<()> {
        let link = self.link().ok_or(Code::AccessDenied)?;
        let needs_acl = self.ask(bucket, Action::GetObject, Senders::Exact, None, openings).is_empty();
        let request = ListRequest {
            prefix: link.key.clone(),
            with_acls: needs_acl,
            with_metadata: needs_acl,
            max_keys: if needs_acl { TRIED_OBJECTS_MAX } else { 1 },
            ..ListRequest::default()
        };
        let listed = self.store_of(&bucket.info).list(&link.bucket, request).await?;
        if listed.entries.is_empty() && listed.next.is_none() && !link.key.is_empty() {
            let message = format!("The folder {}/{} does not exist.", link.bucket, link.key);
            return Err(Code::NoSuchKey.with_message(message));
        }
        if !needs_acl {
            return Ok(());
        }
        for entry in &listed.entries {
            let ListEntry::Object(object) = entry else { continue };
            let call = self.about(&object.headers);
            if call
                .decide(bucket, Action::GetObject, subject_in(link, &object.key))
                .await?
                .decision
                .is_allowed()
            {
                return Ok(());
            }
            self.env.yield_if_needed().await;
        }
        Err(Code::AccessDenied.with_message("The link would not work: you may read no file in this folder."))
    }

    /// Whether some request through the link may be allowed to read an object in `folder`.
    pub(in crate::server) fn may_read_in(&self, bucket: &BucketAccess, folder: &str) -> bool {
        let action = Action::GetObject;
        if bucket.has_acls() {
            !self.ask_about(bucket, folder, action, Senders::Exact, None, denies_all)
        } else {
            !self.ask_about(bucket, folder, action, Senders::Exact, None, openings).is_empty()
        }
    }

    /// Whether some request through the link may be allowed `action`. `may_acl_allow` is false if the access
    /// control list is known not to allow the action.
    fn may_allow_some(&self, bucket: &BucketAccess, action: Action, may_acl_allow: bool) -> bool {
        !self.ask(bucket, action, Senders::Exact, None, openings).is_empty()
            || (may_acl_allow
                && bucket.has_acls()
                && !self.ask(bucket, action, Senders::Exact, None, denies_all))
    }

    /// Describes a denial. The statement is not named if the link's creator and the bucket belong to different
    /// accounts, because the administrators of both accounts can list the link.
    fn explain_denial(&self, bucket: &BucketAccess, action: Action, decided: &Decided) -> String {
        let reason = decided.explain(self.caller.as_deref());
        match (
            self.is_of_owner(&bucket.info) && !decided.decision.is_allowed(),
            decided.decision.is_refused(),
        ) {
            (false, _) => format!("{action} is denied"),
            (true, true) => format!("{action} is denied by {reason}"),
            (true, false) => format!("{action} is denied, because {reason}"),
        }
    }
}

fn subject_in<'a>(link: &'a LinkScope, key: &'a str) -> Subject<'a> {
    Subject { bucket: &link.bucket, key, version: None, is_new: false }
}
