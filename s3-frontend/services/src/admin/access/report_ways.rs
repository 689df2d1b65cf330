//! The end of a report: the ways that no policy of a bucket or an identity shows.
//!
//! What must hold: a report never contains a link's secret, and describes only links that its sender could also
//! list.

use super::Page;
use super::account_names::of_account;
use super::ways::{self, PageEnd, Scope};
use buckets_admin_api::{AccessEntry, AccessHolder, AccessLink, Way, WayKind};
use buckets_identity::get;
use buckets_identity::link::Link;
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::authorize::reach::SurveyedBucket;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::link_creator;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The start of a position among the ways. The position in the list of ways follows.
pub(super) const POSITION_START: &str = "ways/";

/// How a report shows the ways of one kind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    /// The report's entries already show what these ways allow, or the ways give strangers nothing.
    Not,
    /// As an entry with the grants of the link.
    AsLink,
    /// As a note, if strangers may be able to assume the role.
    AsPublicRole,
    /// As the list has it.
    AsWay,
}

fn shown(kind: WayKind, is_of_bucket: bool) -> Shown {
    match kind {
        WayKind::BucketPolicy | WayKind::Acl | WayKind::Website => Shown::Not,
        WayKind::Link => Shown::AsLink,
        WayKind::Role => Shown::AsPublicRole,
        // The keys are those that can have signed presigned URLs for the bucket.
        WayKind::Key | WayKind::BatchJob | WayKind::AccessLog if is_of_bucket => Shown::AsWay,
        WayKind::Key | WayKind::BatchJob | WayKind::AccessLog => Shown::Not,
        WayKind::Session | WayKind::Replication | WayKind::Notification | WayKind::Tier | WayKind::Site => {
            Shown::AsWay
        }
    }
}

/// Fills the rest of `page` with the open ways from the position `from` on. They lead into the bucket `only`, or
/// else into any bucket that the sender administers.
pub(super) async fn add(
    call: &Call<'_>,
    page: &mut Page,
    only: Option<SurveyedBucket>,
    from: &str,
) -> S3Result<()> {
    let is_of_bucket = only.is_some();
    let scope = only.map_or_else(|| Scope::of_sender(call), Scope::of_bucket);
    let mut buckets = BTreeMap::new();
    let is_wanted = |kind| shown(kind, is_of_bucket) != Shown::Not;
    let take = async |way: Way| {
        match shown(way.kind, is_of_bucket) {
            Shown::AsLink => add_link(call, page, &mut buckets, &way).await?,
            _ if !way.is_open() => {}
            Shown::Not => {}
            Shown::AsPublicRole if way.is_public => page.note(&note_of_public_role(call, &way)),
            Shown::AsPublicRole => {}
            Shown::AsWay => {
                page.bytes += to_json(&way).len();
                page.report.ways.push(way);
            }
        }
        // The list bounds the time itself.
        Ok(!page.is_full(Duration::ZERO))
    };
    let PageEnd { notes, next } = ways::list(call, &scope, &is_wanted, from, take).await?;
    notes.iter().for_each(|note| page.note(note));
    page.report.next = next.map(|next| format!("{POSITION_START}{next}"));
    Ok(())
}

fn note_of_public_role(call: &Call<'_>, role: &Way) -> String {
    let of_account = of_account(call, role.account.as_deref().unwrap_or_default());
    format!(
        "Strangers may be able to assume the role {}{of_account}, whose trust policy does not name whom it trusts.",
        role.name
    )
}

/// Adds the entry of a link, unless its creator may read nothing there. `buckets` remembers the results
/// of [`administered`].
async fn add_link(
    call: &Call<'_>,
    page: &mut Page,
    buckets: &mut BTreeMap<String, Option<SurveyedBucket>>,
    way: &Way,
) -> S3Result<()> {
    let name = way.name.as_str();
    let Some(link) = get::<Link>(&call.access.callers.records(), name) else { return Ok(()) };
    // A link that follows its file stays in the report while the file is missing, because the link serves the
    // next file of that name.
    if !way.is_open() && link.content.is_some() {
        return Ok(());
    }
    if !buckets.contains_key(&link.bucket) {
        let bucket = administered(call, page, &link.bucket).await?;
        buckets.insert(link.bucket.clone(), bucket);
    }
    let Some(Some(bucket)) = buckets.get(&link.bucket) else { return Ok(()) };
    page.examined += 1;
    let creator = match link_creator::load(call, name, &link, call.context.unix_ms) {
        Err(error) if error.code == Code::AccessDenied => return Ok(()),
        // The error for a link's visitors does not name its cause.
        Err(error) => return Err(call.store.check_seal().err().map_or(error, Into::into)),
        Ok(creator) => Rc::new(creator),
    };
    let grants = call.as_sent_by(Some(creator)).reach_by_link(bucket).await;
    if !grants.is_empty() {
        page.push(AccessEntry {
            bucket: link.bucket,
            is_website: false,
            kind: AccessHolder::Link,
            name: name.to_owned(),
            account_name: None,
            link: Some(AccessLink {
                key: link.key,
                creator: link.creator,
                expires_unix_ms: link.expires_unix_ms,
            }),
            grants,
        });
    }
    Ok(())
}

/// Returns the bucket `name`, unless it does not exist or the sender does not administer it.
async fn administered(call: &Call<'_>, page: &mut Page, name: &str) -> S3Result<Option<SurveyedBucket>> {
    if !call.is_admin_on(Action::GetPolicy, name).await? {
        return Ok(None);
    }
    page.examined += 1;
    match call.administered_bucket(Action::GetPolicy, name).await {
        Err(error) if error.code == Code::NoSuchBucket => Ok(None),
        found => Ok(Some(call.survey(found?))),
    }
}
