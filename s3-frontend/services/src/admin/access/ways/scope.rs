//! Whose ways a list shows, and whether the sender may ask about them.

use crate::admin::{AdminResult, missing};
use buckets_engine::api::BucketInfo;
use buckets_identity::{AccessKey, Caller, DEFAULT_ACCOUNT, User, find_account, get, get_of_account};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::authorize::reach::SurveyedBucket;
use buckets_s3_core::server::call::Call;
use std::collections::BTreeSet;

/// The part of the deployment that a list covers.
pub(in crate::admin) struct Scope {
    /// The only account whose identities and buckets count. `None` means all accounts.
    account: Option<String>,
    /// If set, a way with a recorded creator counts only if this subject has made it.
    pub(super) subject: Option<Subject>,
    /// If set, only the ways that can lead into this bucket count.
    pub(super) bucket: Option<SurveyedBucket>,
}

/// A user or an access key.
pub(super) struct Subject {
    /// The [`Caller::link_owner`] of a user. `None` if the subject is a single key.
    owner: Option<String>,
    /// The single key, or all keys of the user.
    pub(super) keys: BTreeSet<String>,
}

impl Scope {
    /// Returns the scope of everything that the sender administers.
    pub(in crate::admin) fn of_sender(call: &Call<'_>) -> Scope {
        Scope::of_member(call.account().as_str(), None)
    }

    /// Returns the scope of a bucket that the sender administers.
    pub(in crate::admin) fn of_bucket(bucket: SurveyedBucket) -> Scope {
        Scope { account: Some(bucket.access.info.owner.to_string()), subject: None, bucket: Some(bucket) }
    }

    /// A member of the default account can act in all accounts, and any other member only in its own account.
    fn of_member(account: &str, subject: Option<Subject>) -> Scope {
        Scope { account: (account != DEFAULT_ACCOUNT).then(|| account.to_owned()), subject, bucket: None }
    }

    /// Returns the scope that the parameters of a request name. Everybody may ask about their own user and keys.
    pub(super) async fn of_request(call: &Call<'_>) -> AdminResult<Scope> {
        let Some(caller) = call.caller.as_deref() else {
            return Err(Code::AccessDenied.with_message("Sign the request.").into());
        };
        let [account, user, key, bucket] = ["account", "user", "key", "bucket"]
            .map(|name| call.query(name).filter(|value| !value.is_empty()));
        match (account, user, key, bucket) {
            (None, None, None, None) => {
                call.check_admin(Action::GetPolicy)?;
                Ok(Scope::of_sender(call))
            }
            (Some(_), None, None, None) => {
                call.check_admin(Action::GetPolicy)?;
                let account = account_named(call, account)?;
                call.check_admin_in(&account, Action::GetPolicy)?;
                Ok(Scope { account: Some(account), subject: None, bucket: None })
            }
            (_, Some(user), None, None) => Scope::of_user(call, caller, &account_named(call, account)?, user),
            (None, None, Some(key), None) => Scope::of_key(call, caller, key),
            (None, None, None, Some(bucket)) => {
                Ok(Scope::of_bucket(call.survey(call.administered_bucket(Action::GetPolicy, bucket).await?)))
            }
            _ => {
                let message = "Name an account, a user with its account, a key or a bucket, but not several.";
                Err(Code::InvalidRequest.with_message(message).into())
            }
        }
    }

    fn of_user(call: &Call<'_>, caller: &Caller, account: &str, name: &str) -> AdminResult<Scope> {
        // The list names all keys of the user, which a key or session with a policy of its own may not know.
        if caller.own_user() == Some(name) && caller.identity.account == account && !caller.is_limited() {
            call.refuse_if_denied(Action::ListServiceAccounts)?;
        } else {
            call.check_admin(Action::ListServiceAccounts)?;
            call.check_admin_in(account, Action::ListServiceAccounts)?;
        }
        let user = get_of_account::<User>(&call.access.callers.records(), account, name);
        let user = user.ok_or_else(|| missing(format!("There is no user {name}.")))?;
        let subject = Subject { owner: Some(format!("{account}/{}", user.id)), keys: user.keys };
        Ok(Scope::of_member(account, Some(subject)))
    }

    fn of_key(call: &Call<'_>, caller: &Caller, name: &str) -> AdminResult<Scope> {
        let key = get::<AccessKey>(&call.access.callers.records(), name);
        if key.as_ref().is_none_or(|key| key.owner() != caller.link_owner()) {
            call.check_admin(Action::ListServiceAccounts)?;
        }
        let is_root_key = call.options.root_key.load().access_key == name;
        let account = key.map(|key| key.account).or_else(|| is_root_key.then(|| DEFAULT_ACCOUNT.to_owned()));
        // A key of an account that the sender does not administer looks like a key that does not exist.
        let account = account.filter(|account| call.is_admin_in(account, Action::ListServiceAccounts));
        let account = account.ok_or_else(|| missing(format!("There is no access key {name}.")))?;
        Ok(Scope::of_member(&account, Some(Subject { owner: None, keys: [name.to_owned()].into() })))
    }

    pub(super) fn covers_account(&self, account: &str) -> bool {
        self.account.as_deref().is_none_or(|only| only == account)
    }

    pub(super) fn covers_bucket(&self, bucket: &BucketInfo) -> bool {
        self.covers_account(bucket.owner.as_str())
            && self.bucket_name().is_none_or(|only| only == bucket.name)
    }

    pub(super) fn bucket_name(&self) -> Option<&str> {
        self.bucket.as_ref().map(|bucket| bucket.access.info.name.as_str())
    }
}

impl Subject {
    /// Whether the subject is the user `owner`, or is or has the access key `key`.
    pub(super) fn is(&self, owner: Option<&str>, key: Option<&str>) -> bool {
        owner.is_some_and(|owner| self.owner.as_deref() == Some(owner))
            || key.is_some_and(|key| self.keys.contains(key))
    }

    /// Returns the access key, if the subject is a single key.
    pub(super) fn single_key(&self) -> Option<&str> {
        if self.owner.is_none() { self.keys.first().map(String::as_str) } else { None }
    }
}

/// Returns the id of the account `named`, or of the sender's account.
fn account_named(call: &Call<'_>, named: Option<&str>) -> AdminResult<String> {
    let own = call.account().to_string();
    let Some(named) = named else { return Ok(own) };
    let found = find_account(&call.access.callers.records(), named);
    // The permission is checked first, so that the error for an unknown account does not reveal which accounts
    // exist.
    if found.as_ref() != Some(&own) {
        call.check_deployment_admin()?;
    }
    found.ok_or_else(|| missing(format!("There is no account {named}.")))
}
