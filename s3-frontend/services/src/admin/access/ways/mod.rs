//! The one list of everything that gives access: for the deployment, an account, a user, a key or a bucket.
//! The reports of access, the messages of `bucketsctl` and the runbook for a stolen key all read this list.
//!
//! What must hold:
//! - The list is a view of the records that exist, and stores nothing.
//! - A way whose creator is not recorded is listed for every user and key that could have created it.
//! - The sender sees only what it could also list by other means. A note says what is left out.
//! - A page has a bounded size, and takes a bounded time.

mod listing;
mod of_buckets;
mod of_credentials;
mod of_deployment;
mod scope;

pub(super) use scope::Scope;

use crate::admin::AdminResult;
use buckets_admin_api::{FROM_PARAMETER, Way, WayKind, Ways};
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use listing::Listing;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

/// A page ends when it has this many ways, has examined this many records, or has taken this long.
const PAGE_WAYS_MAX: usize = 250;
const PAGE_EXAMINED_MAX: usize = 10_000;
const PAGE_TIME_MAX: Duration = Duration::from_secs(1);

/// The end of one page of the list.
pub(super) struct PageEnd {
    pub(super) notes: BTreeSet<String>,
    /// The `from` of the next page; `None` on the last page.
    pub(super) next: Option<String>,
}

/// The sorted names of the records, buckets or jobs that can hold ways of one kind.
type Names<'a> = Box<dyn Iterator<Item = String> + 'a>;

/// Answers a request for the list.
pub(in crate::admin) async fn answer(call: &Call<'_>) -> AdminResult<Ways> {
    let scope = Scope::of_request(call).await?;
    let named = call.query("kinds").unwrap_or_default().split(',').filter(|name| !name.is_empty());
    let kind_named = |name: &str| {
        let kind = WayKind::ALL.iter().copied().find(|kind| kind.name() == name);
        kind.ok_or_else(|| Code::InvalidRequest.with_message(format!("There is no kind {name}.")))
    };
    let kinds = named.map(kind_named).collect::<S3Result<Vec<_>>>()?;
    let is_wanted = |kind| kinds.is_empty() || kinds.contains(&kind);
    let from = call.query(FROM_PARAMETER).unwrap_or_default();
    let mut ways = Vec::new();
    let take = async |way| {
        ways.push(way);
        Ok(true)
    };
    let PageEnd { notes, next } = list(call, &scope, &is_wanted, from, take).await?;
    Ok(Ways { ways, notes: notes.into_iter().collect(), next })
}

/// Passes one page of the ways in `scope` to `take`, which returns whether it has room for more. `from` is empty
/// for the first page.
pub(super) async fn list(
    call: &Call<'_>,
    scope: &Scope,
    is_wanted: &dyn Fn(WayKind) -> bool,
    from: &str,
    mut take: impl AsyncFnMut(Way) -> S3Result<bool>,
) -> S3Result<PageEnd> {
    let (first_kind, first_name) = position(from)?;
    let records = call.access.callers.records();
    let listing =
        Listing { call, scope, records: &records, notes: RefCell::default(), holders: RefCell::default() };
    let started = call.env.now();
    let mut found = 0;
    let mut examined = 0;
    let mut has_room = true;
    for &kind in WayKind::ALL.iter().filter(|kind| **kind >= first_kind && is_wanted(**kind)) {
        let first = if kind == first_kind { first_name } else { "" };
        for name in listing.names(kind, first).await? {
            let is_late = examined > 0 && call.env.now().since(started) >= PAGE_TIME_MAX;
            if !has_room || is_late || found >= PAGE_WAYS_MAX || examined >= PAGE_EXAMINED_MAX {
                return Ok(PageEnd {
                    notes: listing.notes.take(),
                    next: Some(format!("{}/{name}", kind.name())),
                });
            }
            examined += 1;
            call.env.yield_if_needed().await;
            for way in listing.describe(kind, &name).await? {
                found += 1;
                has_room &= take(way).await?;
            }
        }
    }
    Ok(PageEnd { notes: listing.notes.take(), next: None })
}

/// Returns the kind and the name at which a page begins.
fn position(from: &str) -> S3Result<(WayKind, &str)> {
    if from.is_empty() {
        return Ok((WayKind::ALL[0], ""));
    }
    let (kind, name) = from.split_once('/').unwrap_or_default();
    let kind = WayKind::ALL.iter().find(|known| known.name() == kind);
    kind.map(|kind| (*kind, name)).ok_or_else(|| {
        Code::InvalidRequest
            .with_message(format!("{FROM_PARAMETER} must be the `next` of the previous page."))
    })
}

impl<'a> Listing<'a> {
    /// Returns the names that [`Listing::describe`] has to examine for `kind`, from the name `first` on.
    async fn names(&self, kind: WayKind, first: &str) -> S3Result<Names<'a>> {
        let mut names = match kind {
            WayKind::Key => return Ok(self.record_names("key/", first)),
            WayKind::Link => return Ok(self.record_names("link/", first)),
            WayKind::Role => return Ok(self.record_names("role/", first)),
            WayKind::BatchJob => self.call.store.jobs().keys().cloned().collect(),
            WayKind::Session | WayKind::Tier | WayKind::Site => vec![String::new()],
            WayKind::BucketPolicy
            | WayKind::Acl
            | WayKind::Website
            | WayKind::AccessLog
            | WayKind::Replication
            | WayKind::Notification => self.buckets_with(kind).await?,
        };
        names.retain(|name| name.as_str() >= first);
        names.sort_unstable();
        Ok(Box::new(names.into_iter()))
    }

    fn record_names(&self, prefix: &'static str, first: &str) -> Names<'a> {
        let from = self.records.range(format!("{prefix}{first}")..);
        Box::new(from.map_while(move |(name, _)| name.strip_prefix(prefix).map(str::to_owned)))
    }

    /// Returns the ways of one kind that belong to one of the [`Listing::names`].
    async fn describe(&self, kind: WayKind, name: &str) -> S3Result<Vec<Way>> {
        let one = match kind {
            WayKind::Key => self.key(name).await?,
            WayKind::Session => Some(self.sessions()),
            WayKind::Link => self.link(name).await?,
            WayKind::Role => self.role(name).await?,
            WayKind::BatchJob => self.job(name).await?,
            WayKind::BucketPolicy => self.bucket_policy(name).await?,
            WayKind::Acl => self.acls(name).await?,
            WayKind::Website => self.website(name).await?,
            WayKind::AccessLog => self.access_log(name).await?,
            WayKind::Replication => return self.replication(name).await,
            WayKind::Notification => return self.notifications(name).await,
            WayKind::Tier => return Ok(self.tiers().await),
            WayKind::Site => return Ok(self.sites()),
        };
        Ok(Vec::from_iter(one))
    }
}
