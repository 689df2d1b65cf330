//! The operations of site replication, on the leader of a partition.

mod gather;
mod merge;
mod read;
pub(crate) mod restored;
mod write_restored;

use crate::api::{BACKUP_AS_SITE, Requester};
use crate::core::Core;
use crate::net::message::{Answer, ReadFrom, SiteOp, answer, site_op};
use crate::partition::proposal::Proposal;
use crate::partition::transition::NewVersion;
use crate::partition::version::KeyView;
use buckets_ring::id::{BucketId, GroupId};
use std::rc::Rc;

pub(in crate::partition) async fn serve(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    op: SiteOp,
    from: &ReadFrom,
) -> Answer {
    // A change from another site or from a backup is marked as replication, so that its events are not
    // replicated again.
    let of_site = |from| {
        let principal = if from == BACKUP_AS_SITE { "backup" } else { "site" };
        let requester =
            Requester { principal: principal.to_owned(), is_replication: true, ..Requester::default() };
        Proposal::requested_by(Some(Box::new(requester)))
    };
    answer! { match op: SiteOp in site_op {
        ListEntries { key, of_removals, from: first } => {
            let view = core.read_view(group, from).await?;
            read::list_entries(KeyView::new(core, group, &view, bucket, &key), of_removals, first.into()).await
        },
        GetEntry { key, place } => {
            let view = core.read_view(group, from).await?;
            read::entry(KeyView::new(core, group, &view, bucket, &key), place.into()).await
        },
        DigestKeys { after, until, max } => {
            let view = core.read_view(group, from).await?;
            read::digest_keys(KeyView::new(core, group, &view, bucket, &after), until.as_deref(), max).await
        },
        GetBacklog { site, is_of_all } => {
            read::backlog(core, group, site, (!is_of_all).then_some(bucket)).await
        },
        GetGathering { key, upload } => {
            let view = core.read_view(group, from).await?;
            gather::get(KeyView::new(core, group, &view, bucket, &key), upload).await
        },
        GatherPart { key, upload, record, part } => {
            core.check_space(group)?;
            let lead = core.lead(group)?;
            let key = KeyView::new(core, group, &lead.view, bucket, &key);
            gather::add(key, &lead, upload, *record, &part).await
        },
        Merge { key, from, manifest, inline, parts } => {
            core.check_space(group)?;
            let lead = core.lead(group)?;
            let key = KeyView::new(core, group, &lead.view, bucket, &key);
            let new = NewVersion { manifest: *manifest, inline };
            merge::version(key, &lead, from, new, parts.as_deref(), of_site(from)).await
        },
        WriteRestored { key, manifest, inline, parts, condition } => {
            core.check_space(group)?;
            let lead = core.lead(group)?;
            let key = KeyView::new(core, group, &lead.view, bucket, &key);
            let new = NewVersion { manifest: *manifest, inline };
            let requester = Requester { principal: "backup".to_owned(), ..Requester::default() };
            let proposal = Proposal::requested_by(Some(Box::new(requester)));
            Box::pin(write_restored::write(key, &lead, new, parts.as_deref(), &condition, proposal)).await
        },
        MergeRemoval { key, from, removed } => {
            let lead = core.lead(group)?;
            let key = KeyView::new(core, group, &lead.view, bucket, &key);
            merge::removal(key, &lead, from, removed, of_site(from)).await
        },
    } }
}
