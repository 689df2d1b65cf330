//! The admin API that reports who can reach what. [`Call::reach`] decides; this module only chooses whom to
//! ask about.
//!
//! What must hold:
//! - A report shows only buckets that its sender administers, and only identities of the bucket's account.
//!   Other accounts appear as the bucket's policy or access control list names them, and as the creators of links.
//! - A page has a bounded size, and takes a bounded time.

mod account_names;
mod report_ways;
pub(super) mod ways;

use super::AdminResult;
use buckets_admin_api::{AccessEntry, AccessGrant, AccessHolder, AccessReport, FROM_PARAMETER};
use buckets_engine::api::BucketDocument;
use buckets_identity::{
    Caller, DEFAULT_ACCOUNT, Group, Holder, Record, Records, Role, User, list_of_account_from, policies,
    policy_text,
};
use buckets_policy::{Action, Senders};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::authorize::reach::{SurveyedBucket, Wanted};
use buckets_s3_core::server::call::Call;
use std::rc::Rc;
use std::time::Duration;

/// A page ends when it has examined this many buckets or identities, has this many bytes, or has taken this long.
const PAGE_EXAMINED_MAX: usize = 250;
const PAGE_BYTES_MAX: usize = 512 << 10;
const PAGE_TIME_MAX: Duration = Duration::from_secs(1);

/// The kinds of holders that come before the links and other ways in the report of a bucket. A position among them is an index
/// into this list and a name.
const KINDS: [AccessHolder; 9] = [
    AccessHolder::Anybody,
    AccessHolder::AnyAccount,
    AccessHolder::Account,
    AccessHolder::Root,
    AccessHolder::Members,
    AccessHolder::User,
    AccessHolder::Group,
    AccessHolder::Role,
    AccessHolder::Policy,
];

/// A bucket without any of these documents is closed to strangers.
const OPENING_DOCUMENTS: [BucketDocument; 3] =
    [BucketDocument::Policy, BucketDocument::Ownership, BucketDocument::Website];

#[derive(Default)]
struct Page {
    report: AccessReport,
    examined: usize,
    bytes: usize,
}

impl Page {
    fn is_full(&self, elapsed: Duration) -> bool {
        self.examined >= PAGE_EXAMINED_MAX
            || self.bytes >= PAGE_BYTES_MAX
            || (self.examined > 0 && elapsed >= PAGE_TIME_MAX)
    }

    /// Adds an entry, unless it would say nothing.
    fn add(
        &mut self,
        call: &Call<'_>,
        bucket: &SurveyedBucket,
        kind: AccessHolder,
        name: &str,
        grants: Vec<AccessGrant>,
    ) {
        let is_website = kind == AccessHolder::Anybody && bucket.is_website();
        if is_website || !grants.is_empty() {
            let bucket = bucket.access.info.name.clone();
            let is_account =
                matches!(kind, AccessHolder::Account | AccessHolder::Root | AccessHolder::Members);
            let account_name = if is_account { account_names::name_of(call, name) } else { None };
            let name = name.to_owned();
            self.push(AccessEntry { bucket, is_website, kind, name, account_name, link: None, grants });
        }
    }

    fn push(&mut self, entry: AccessEntry) {
        self.bytes += to_json(&entry).len();
        self.report.entries.push(entry);
    }

    fn note(&mut self, note: &str) {
        if !self.report.notes.iter().any(|known| known == note) {
            self.report.notes.push(note.to_owned());
        }
    }
}

/// Returns the grants of unsigned requests, and the further grants of the accounts that `bucket` does not name.
async fn of_strangers(call: &Call<'_>, bucket: &SurveyedBucket, wanted: Wanted) -> [Vec<AccessGrant>; 2] {
    let anybody = call.as_sent_by(None).reach(bucket, Senders::Exact, wanted).await;
    let unnamed = Some(Rc::new(Caller::root("", "")));
    let mut any_account = call.as_sent_by(unnamed).reach(bucket, Senders::Account, wanted).await;
    remove_known(&mut any_account, &anybody);
    [anybody, any_account]
}

/// Removes the grants that are in `known`, which is sorted.
fn remove_known(grants: &mut Vec<AccessGrant>, known: &[AccessGrant]) {
    grants.retain(|grant| known.binary_search(grant).is_err());
}

/// Reports what strangers can reach in the buckets that the caller administers.
pub(super) async fn public(call: &Call<'_>) -> AdminResult<AccessReport> {
    call.check_admin(Action::GetPolicy)?;
    let started = call.env.now();
    let from = call.query(FROM_PARAMETER).unwrap_or_default();
    let mut page = Page::default();
    if let Some(from) = from.strip_prefix(report_ways::POSITION_START) {
        report_ways::add(call, &mut page, None, from).await?;
        return Ok(page.report);
    }
    let sees_all = call.check_deployment_admin().is_ok();
    let account = call.account();
    let mut buckets = call.store.buckets().await?;
    buckets.retain(|info| info.name.as_str() >= from && (sees_all || info.owner == account));
    buckets.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    for info in buckets {
        if !call.is_admin_on(Action::GetPolicy, &info.name).await? {
            page.note("Buckets for which you are not allowed admin:GetPolicy are left out.");
            continue;
        }
        if OPENING_DOCUMENTS.iter().all(|document| info.document(*document).is_none()) {
            continue;
        }
        if page.is_full(call.env.now().since(started)) {
            page.report.next = Some(info.name.clone());
            return Ok(page.report);
        }
        page.examined += 1;
        let bucket = match call.administered_bucket(Action::GetPolicy, &info.name).await {
            Err(error) if error.code == Code::NoSuchBucket => continue,
            found => call.survey(found?),
        };
        let [anybody, any_account] = of_strangers(call, &bucket, Wanted::Public).await;
        page.add(call, &bucket, AccessHolder::Anybody, "", anybody);
        page.add(call, &bucket, AccessHolder::AnyAccount, "", any_account);
    }
    report_ways::add(call, &mut page, None, "").await?;
    Ok(page.report)
}

/// Reports who can reach the bucket that the request names.
pub(super) async fn of_bucket(call: &Call<'_>) -> AdminResult<AccessReport> {
    let missing = || Code::InvalidRequest.with_message("The bucket is missing: add ?bucket=NAME.");
    let name = call.query("bucket").filter(|name| !name.is_empty()).ok_or_else(missing)?;
    let bucket = call.survey(call.administered_bucket(Action::GetPolicy, name).await?);
    let account = bucket.access.info.owner.as_str();
    for action in [Action::GetPolicy, Action::ListUsers, Action::ListGroups] {
        call.check_admin(action)?;
        call.check_admin_in(account, action)?;
    }
    let started = call.env.now();
    let mut page = Page::default();
    if let Some(from) =
        call.query(FROM_PARAMETER).and_then(|from| from.strip_prefix(report_ways::POSITION_START))
    {
        report_ways::add(call, &mut page, Some(bucket), from).await?;
        return Ok(page.report);
    }
    let (first_kind, first_name) = position(call)?;
    let records = call.access.callers.records();
    add_notes(&mut page, &bucket);
    let [anybody, any_account] = of_strangers(call, &bucket, Wanted::All).await;
    // The callers are kept, so that a policy which several of them have is parsed only once.
    let mut callers = Vec::new();
    for (index, kind) in KINDS.into_iter().enumerate().skip(first_kind) {
        let first = if index == first_kind { first_name } else { "" };
        for name in names(call, &records, &bucket, kind, first) {
            if page.is_full(call.env.now().since(started)) {
                page.report.next = Some(format!("{index}/{name}"));
                return Ok(page.report);
            }
            page.examined += 1;
            let grants = match kind {
                AccessHolder::Anybody => anybody.clone(),
                AccessHolder::AnyAccount => any_account.clone(),
                _ => {
                    call.env.yield_if_needed().await;
                    let Some(mut caller) = load(call, &records, account, kind, &name)? else { continue };
                    let (senders, wanted) = question(kind);
                    if matches!(senders, Senders::Members | Senders::Sessions) {
                        // A denial that names the stand-in would seem to apply to all senders. No principal can
                        // contain a wildcard.
                        caller.identity.arn.push('*');
                        caller.identity.id.push('*');
                    }
                    let caller = Rc::new(caller);
                    callers.push(caller.clone());
                    let mut grants = call.as_sent_by(Some(caller)).reach(&bucket, senders, wanted).await;
                    remove_known(&mut grants, &anybody);
                    if kind == AccessHolder::Account {
                        remove_known(&mut grants, &any_account);
                    }
                    grants
                }
            };
            page.add(call, &bucket, kind, &name, grants);
        }
    }
    report_ways::add(call, &mut page, Some(bucket), "").await?;
    Ok(page.report)
}

/// Returns the index into [`KINDS`] and the name at which the requested page begins.
fn position<'a>(call: &Call<'a>) -> S3Result<(usize, &'a str)> {
    let Some(from) = call.query(FROM_PARAMETER).filter(|from| !from.is_empty()) else { return Ok((0, "")) };
    let parsed = from.split_once('/').and_then(|(index, name)| Some((index.parse::<usize>().ok()?, name)));
    parsed.filter(|(index, _)| *index < KINDS.len()).ok_or_else(|| {
        Code::InvalidRequest
            .with_message(format!("{FROM_PARAMETER} must be the `next` of the previous page."))
    })
}

/// Notes the ways to the bucket's data that no policy of its account shows.
fn add_notes(page: &mut Page, bucket: &SurveyedBucket) {
    let info = &bucket.access.info;
    if info.owner.as_str() != DEFAULT_ACCOUNT {
        page.note("The administrators of the default account can give themselves access to every bucket.");
    }
    if info.document(BucketDocument::Lifecycle).is_some() {
        page.note("The bucket has lifecycle rules, which can destroy versions without a request.");
    }
    if info.settings.gateway().is_some() {
        page.note(
            "This is a gateway bucket. The report does not show who can reach the remote store directly.",
        );
    }
}

/// Returns the names of the holders of one kind in order, from `first` on. The list is complete, or longer
/// than a page.
fn names(
    call: &Call<'_>,
    records: &Records,
    bucket: &SurveyedBucket,
    kind: AccessHolder,
    first: &str,
) -> Vec<String> {
    fn stored<R: Record>(records: &Records, account: &str, first: &str) -> Vec<String> {
        let all = list_of_account_from::<R>(records, account, first);
        all.take(PAGE_EXAMINED_MAX + 1).map(|(name, _)| name.to_owned()).collect()
    }
    let account = bucket.access.info.owner.as_str();
    let mut names = match kind {
        AccessHolder::Anybody | AccessHolder::AnyAccount => vec![String::new()],
        AccessHolder::Account => call.named_accounts(bucket).into_iter().collect(),
        AccessHolder::Root | AccessHolder::Members => vec![account.to_owned()],
        AccessHolder::User => stored::<User>(records, account, first),
        AccessHolder::Group => stored::<Group>(records, account, first),
        AccessHolder::Role => stored::<Role>(records, account, first),
        AccessHolder::Policy if account == DEFAULT_ACCOUNT && has_providers(call) => {
            policies(records, account).into_iter().map(|(name, _)| name).collect()
        }
        AccessHolder::Policy | AccessHolder::Link => Vec::new(),
    };
    names.retain(|name| name.as_str() >= first);
    names.sort_unstable();
    names
}

/// Whether people may have signed in through an identity provider, whose claims can name any policy.
fn has_providers(call: &Call<'_>) -> bool {
    call.access.callers.providers().is_none_or(|providers| {
        providers.has_directory || !providers.openid.is_empty() || providers.accepts_other_sessions
    })
}

/// Returns the caller that stands for a holder, or `None` if all requests of the holder are refused, as those
/// of a disabled user are.
fn load(
    call: &Call<'_>,
    records: &Records,
    account: &str,
    kind: AccessHolder,
    name: &str,
) -> S3Result<Option<Caller>> {
    let holder = match kind {
        AccessHolder::Anybody | AccessHolder::AnyAccount | AccessHolder::Link => return Ok(None),
        AccessHolder::Account | AccessHolder::Root => return Ok(Some(Caller::root(name, ""))),
        AccessHolder::Members => return Ok(Some(Caller::somebody(account))),
        AccessHolder::Policy => {
            let mut caller = Caller::somebody(account);
            let text = policy_text(records, account, name).unwrap_or_default();
            return Ok(caller.add_policy(&text, &format!("policy {name}")).is_ok().then_some(caller));
        }
        AccessHolder::User => Holder::User(name),
        AccessHolder::Group => Holder::Group(name),
        AccessHolder::Role => Holder::Role(name),
    };
    Ok(call.access.callers.within_limit(account, || Caller::of_holder(records, account, holder))?.ok())
}

/// Returns for whom the caller of a holder stands, and which of its grants the holder's entry shows.
fn question(kind: AccessHolder) -> (Senders, Wanted) {
    match kind {
        AccessHolder::Anybody | AccessHolder::Root | AccessHolder::User | AccessHolder::Link => {
            (Senders::Exact, Wanted::All)
        }
        AccessHolder::AnyAccount | AccessHolder::Account => (Senders::Account, Wanted::All),
        AccessHolder::Members => (Senders::Members, Wanted::All),
        // What the bucket gives to these senders is in the entry for all members of the account.
        AccessHolder::Group | AccessHolder::Policy => (Senders::Members, Wanted::Own),
        AccessHolder::Role => (Senders::Sessions, Wanted::All),
    }
}
