//! Whether the caller may perform one action, for `bucketsctl access check`. The answer covers all requests with
//! that action on an object, a folder or a bucket, with any values of the condition keys that the call does not
//! simulate.
//!
//! What must hold:
//! - The finding is `Nothing` only if [`Call::authorize`] allows none of these requests, and `All` only if it
//!   allows each. A new way to allow or deny a request needs its counterpart here.
//! - This module authorizes no request.

use super::acl_policy::AclPolicy;
use super::bucket_admin::ACTIONS_ON_BUCKETS;
use super::finding::{CASES_MAX, Finding};
use super::grant_text::GrantTexts;
use super::reach::SurveyedBucket;
use super::{RequestKeys, Subject, is_about_existing_object, permissions, policies};
use crate::protocol::s3::error::S3Result;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::{Call, Decided, NewValues};
use buckets_admin_api::AccessCase;
use buckets_identity::link::is_folder;
use buckets_policy::{
    Acls, Action, Bounds, Decision, Effort, Opening, Policies, Request, Resource, ResourceType, Senders,
    bounds, openings,
};
use std::rc::Rc;

/// The actions that are always decided with the tags and the ACL of the current object.
const ON_CURRENT_OBJECT: [Action; 5] = [
    Action::DeleteObjectTagging,
    Action::GetObject,
    Action::GetObjectAcl,
    Action::GetObjectAttributes,
    Action::GetObjectTagging,
];

/// The actions that users may perform on their own access keys without a grant.
const ON_OWN_KEYS: [Action; 9] = [
    Action::CreateServiceAccount,
    Action::ListServiceAccounts,
    Action::RemoveServiceAccount,
    Action::UpdateServiceAccount,
    Action::IamCreateAccessKey,
    Action::IamDeleteAccessKey,
    Action::IamGetAccessKeyLastUsed,
    Action::IamListAccessKeys,
    Action::IamUpdateAccessKey,
];

const BY_DEFAULT: &str = "the absence of a Deny";

/// An object or a folder in a bucket. An empty key stands for the whole bucket.
#[derive(Clone, Copy)]
struct Place<'a> {
    bucket: &'a SurveyedBucket,
    key: &'a str,
}

impl Place<'_> {
    /// Returns the pattern of the resources on which `action` is performed.
    fn pattern(&self, action: Action) -> String {
        let name = &self.bucket.access.info.name;
        match action.resource_type() {
            ResourceType::Object => {
                format!("{name}/{}{}", self.key, if is_folder(self.key) { "*" } else { "" })
            }
            _ => name.clone(),
        }
    }
}

/// What the policies say about the requests in question.
struct Surveyed {
    bounds: Bounds,
    openings: Vec<Opening>,
}

impl Surveyed {
    fn new(request: &Request<'_>, policies: &Policies<'_>, senders: Senders, acls: Acls<'_>) -> Surveyed {
        let bounds = bounds(request, policies, senders, acls);
        let is_open = bounds.best.is_allowed() && !bounds.worst.is_allowed();
        Surveyed {
            bounds,
            openings: if is_open { openings(request, policies, senders, acls) } else { Vec::new() },
        }
    }
}

impl Call<'_> {
    /// Finds out whether the caller may perform `action`, if no existing bucket has a say in that. `bucket` is the
    /// name of a bucket that the question names, and may be empty.
    pub fn find_in_account(&self, action: Action, bucket: &str) -> Finding {
        if action.resource_type() != ResourceType::Account && action != Action::CreateBucket {
            return Finding::part("*", "the policies for each bucket", "name a bucket to learn more");
        }
        let resource = match action.service() {
            "iam" | "sts" => Resource::Arn("*"),
            _ if action == Action::CreateBucket || ACTIONS_ON_BUCKETS.contains(&action) => {
                Resource::Bucket(bucket)
            }
            _ => Resource::Account,
        };
        let caller = self.caller.as_deref();
        let account = self.account();
        let keys = RequestKeys::new(self, None, None);
        let effort = Effort::default();
        let request =
            Request { effort: &effort, ..self.request(caller, action, resource, account.as_str(), &keys) };
        let surveyed = Surveyed::new(&request, &policies(caller, None), Senders::Exact, Acls::Disabled);
        let pattern = match resource {
            Resource::Bucket(name) if !name.is_empty() => name,
            _ => "*",
        };
        let granted = self.describe(&surveyed, pattern, None, None);
        let unless_denied =
            |limit| self.unless_denied(Finding::part("*", BY_DEFAULT, limit), &surveyed.bounds, None);
        match action {
            _ if action.service() == "sts" => {
                unless_denied("a role also needs its trust policy, and may need an Allow")
            }
            _ if caller.is_none() => granted,
            _ if ON_OWN_KEYS.contains(&action) => granted.or(unless_denied("only for the user's own keys")),
            Action::ListAllMyBuckets => {
                let limit = "only the buckets in which s3:ListBucket or s3:GetBucketLocation is allowed";
                let despite_denial = || Finding::part("*", "the rules of MinIO", limit);
                granted.or(if self.is_minio_compatible() { despite_denial() } else { unless_denied(limit) })
            }
            _ => granted,
        }
    }

    /// Finds out whether the caller may perform `action` on the object or folder `key`, as a client would write the
    /// key. An empty key stands for the whole bucket.
    pub async fn find_in_bucket(
        &self,
        action: Action,
        bucket: &SurveyedBucket,
        key: &str,
    ) -> S3Result<Finding> {
        let name = bucket.access.info.name.as_str();
        if action == Action::CreateLink {
            return self.find_linking(Place { bucket, key }).await;
        }
        if action.resource_type() != ResourceType::Object {
            return self.find(action, Place { bucket, key }).await;
        }
        if !is_folder(key) {
            return self.find(action, Place { bucket, key: &self.meant_key(name, key).await? }).await;
        }
        let as_written = self.find(action, Place { bucket, key }).await?;
        // The keys in a folder with extra slashes can also mean the objects of the folder without these slashes.
        Ok(match self.other_spelling(name, &format!("{key}*")) {
            Some(other) => {
                let key = other.strip_suffix('*').unwrap_or(&other);
                as_written.joined(self.find(action, Place { bucket, key }).await?)
            }
            None => as_written,
        })
    }

    /// Finds out whether `action` is allowed, either itself or as a part of another action.
    async fn find(&self, action: Action, place: Place<'_>) -> S3Result<Finding> {
        let instead = async |other: Action| {
            let found = self.find_granted(other, place).await?;
            S3Result::Ok(self.unless_denied_in(found, action, &place.bucket.access, place.key))
        };
        let (other, limit) = match action {
            // A policy can only deny these actions.
            Action::HeadBucket => return instead(Action::ListBucket).await,
            Action::DeleteBucketCors => return instead(Action::PutBucketCORS).await,
            Action::AbortMultipartUpload | Action::ListMultipartUploadParts if self.caller.is_some() => {
                (Action::PutObject, "only for the uploads that the user has begun")
            }
            Action::PutObjectTagging if self.is_minio_compatible() => {
                (Action::PutObject, "only in an upload")
            }
            Action::GetObjectTagging if self.is_minio_compatible() => (Action::GetObject, "only in a copy"),
            Action::GetObjectVersionTagging if self.is_minio_compatible() => {
                (Action::GetObjectVersion, "only in a copy")
            }
            _ => return self.find_with_readonly(action, place).await,
        };
        Ok(self.find_granted(action, place).await?.or(instead(other).await?.limited(limit)))
    }

    /// Like [`Call::find_granted`], with the meaning that the built-in policy `readonly` has in this mode.
    async fn find_with_readonly(&self, action: Action, place: Place<'_>) -> S3Result<Finding> {
        let granted = self.find_granted(action, place).await?;
        let reader = if action == Action::GetObjectVersion { self.as_reader_of_versions() } else { None };
        let Some(reader) = reader else { return Ok(granted) };
        let of_reader = self.as_sent_by(Some(Rc::new(reader))).find_in_all_objects(action, place);
        Ok(granted.or(of_reader.and(Action::GetObject, &self.find_in_all_objects(Action::GetObject, place))))
    }

    /// Finds out what the policies and access control lists allow. If the question is about one object that
    /// exists, the tags and the ACL of that object count.
    async fn find_granted(&self, action: Action, place: Place<'_>) -> S3Result<Finding> {
        self.env.yield_if_needed().await;
        let access = &*place.bucket.access;
        let subject = Subject { bucket: &access.info.name, key: place.key, version: None, is_new: false };
        if ON_CURRENT_OBJECT.contains(&action)
            && !is_folder(place.key)
            && self.depends_on_objects(access)
            && let Some(object) = self.existing_object(access, subject).await?
        {
            let call = self.about(&object.headers);
            if call.ask_about(access, place.key, action, Senders::Exact, None, bounds).depends_on_values {
                return Ok(call.find_in_all_objects(action, place));
            }
            let decided = call.decide_on_one(access, action, subject).await?;
            let by = decided.explain(self.caller.as_deref()).into_owned();
            return Ok(if decided.decision.is_allowed() {
                Finding::All(AccessCase { resource: place.pattern(action), by, limits: Vec::new() })
            } else {
                Finding::Nothing(by)
            });
        }
        Ok(self.find_in_all_objects(action, place))
    }

    /// Like [`Call::find_granted`], but for whichever owners and ACLs the objects may have.
    fn find_in_all_objects(&self, action: Action, place: Place<'_>) -> Finding {
        let access = &*place.bucket.access;
        let is_admin = action.resource_type() == ResourceType::Account;
        let is_of_owner = self.is_of_owner(&access.info);
        if !is_admin && self.is_restricted(access) {
            return Finding::Nothing(
                "RestrictPublicBuckets closes the bucket to all but its own account".to_owned(),
            );
        }
        if !is_of_owner && permissions::is_action_for_owner(action) {
            return Finding::Nothing("only the bucket's own account may do this".to_owned());
        }
        let is_listing = matches!(
            action,
            Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads
        );
        let listed_key = (is_listing && !place.key.is_empty()).then(|| place.key.to_owned());
        let values = NewValues { listed_key, ..self.simulated_values() };
        let call = self.with_values(&values);
        let by = |acl: Option<&AclPolicy>| {
            let surveyed = call.ask_about(access, place.key, action, Senders::Exact, acl, Surveyed::new);
            let found = self.describe(&surveyed, &place.pattern(action), Some(access), acl);
            match found {
                Finding::Part(_) if self.caller.is_some() && !is_of_owner && !is_admin => {
                    found.limited("as far as the user's own policies allow")
                }
                found => found,
            }
        };
        let mut found = by(None);
        if access.has_acls() && is_about_existing_object(action, false) {
            found = found.limited("only objects that the bucket's account owns");
        }
        for acl in place.bucket.acls.iter().filter(|acl| !is_admin && self.may_use(acl, access)) {
            found = found.or(acl.limit(action).into_iter().fold(by(Some(acl)), Finding::limited));
        }
        found
    }

    /// Finds out whether the caller may link the file, or the folder and everything in it.
    async fn find_linking(&self, place: Place<'_>) -> S3Result<Finding> {
        let access = &*place.bucket.access;
        if self.caller.is_none() {
            return Ok(Finding::Nothing("only a signed request can create a link".to_owned()));
        }
        if self.blocks_links(access) {
            return Ok(Finding::Nothing("the bucket or its account blocks public access".to_owned()));
        }
        let reading = self.find_granted(Action::GetObject, place).await?;
        let mut lasting =
            self.find_in_all_objects(Action::CreateLink, place).and(Action::GetObject, &reading);
        let listing = || self.find_in_all_objects(Action::ListBucket, Place { key: "", ..place });
        if is_folder(place.key) && !matches!(listing(), Finding::All(_)) {
            lasting = lasting.limited("a link to a folder as far as s3:ListBucket is allowed");
        }
        let for_week = self.unless_denied_in(reading, Action::CreateLink, access, place.key);
        let mut found = lasting.or(for_week.limited("only a link to a file, for up to seven days"));
        let values = NewValues { is_for_fork: true, ..self.simulated_values() };
        for source in self.sources_of(access).await? {
            let is_closed = matches!(found, Finding::Nothing(_));
            found = match self.with_values(&values).unless_denied_in(
                found,
                Action::CreateLink,
                &source,
                place.key,
            ) {
                Finding::Nothing(reason) if !is_closed => {
                    Finding::Nothing(format!("{reason}, for the fork's source {}", source.info.name))
                }
                found => found,
            };
        }
        Ok(found)
    }

    fn simulated_values(&self) -> NewValues {
        NewValues { simulated: self.new_values.simulated.clone(), ..NewValues::default() }
    }

    /// Narrows `found` to the requests for which `action` is not denied on `key`. No policy has to allow the action.
    fn unless_denied_in(&self, found: Finding, action: Action, bucket: &BucketAccess, key: &str) -> Finding {
        self.unless_denied(
            found,
            &self.ask_about(bucket, key, action, Senders::Exact, None, bounds),
            Some(bucket),
        )
    }

    /// Narrows `found` to the requests to which none of the denials within `bounds` applies.
    fn unless_denied(&self, found: Finding, bounds: &Bounds, bucket: Option<&BucketAccess>) -> Finding {
        if matches!(found, Finding::Nothing(_)) || !bounds.worst.is_refused() {
            return found;
        }
        if bounds.best.is_refused() {
            return Finding::Nothing(self.reason(bounds.best));
        }
        if bounds.exceptions.is_empty() {
            return found.limited(&format!("unless {}", self.reason(bounds.worst)));
        }
        let mut texts = self.texts(bucket);
        bounds.exceptions.iter().fold(found, |found, at| found.limited(&texts.exception(*at)))
    }

    /// Puts into words what the policies, or else `acl`, say about the resources `pattern`.
    fn describe(
        &self,
        surveyed: &Surveyed,
        pattern: &str,
        bucket: Option<&BucketAccess>,
        acl: Option<&AclPolicy>,
    ) -> Finding {
        let Surveyed { bounds: Bounds { best, worst, .. }, openings } = surveyed;
        let acl = acl.map(AclPolicy::name);
        if worst.is_allowed() {
            let by = acl.map_or_else(|| self.reason(*worst), str::to_owned);
            return Finding::All(AccessCase { resource: pattern.to_owned(), by, limits: Vec::new() });
        }
        if openings.is_empty() {
            // If `best` is a grant, denials cover each of the statements that allow something.
            return Finding::Nothing(self.reason(if best.is_allowed() { *worst } else { *best }));
        }
        let mut texts = self.texts(bucket);
        // One case more than an answer lists shows that the list is incomplete.
        Finding::Part(openings.iter().take(CASES_MAX + 1).map(|opening| texts.case(opening, acl)).collect())
    }

    fn texts<'t>(&'t self, bucket: Option<&'t BucketAccess>) -> GrantTexts<'t> {
        GrantTexts::new(self.caller.as_deref(), bucket.and_then(|bucket| bucket.policy.as_ref()))
    }

    fn reason(&self, decision: Decision) -> String {
        Decided::from(decision).explain(self.caller.as_deref()).into_owned()
    }
}
