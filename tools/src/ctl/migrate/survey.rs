//! Finds out what has to be done with each key of a bucket.
//!
//! What must hold: what the listings leave open is asked of the servers key by key, before anything is copied, deleted or reported.

use super::compare::{Key, Step, plan};
use super::copy::Links;
use super::keys::{Keys, Pair, Pairs};
use super::{Job, Migration};
use crate::ctl::configuration::SourceBucket;
use crate::ctl::listing::{Listing, Page};
use buckets_client::{AdminClient, AdminClientError};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;

/// Which listings are compared.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Pass {
    /// Of all versions, if the bucket has some.
    Everything,
    /// Of the current objects, to find those that the listing of versions has left out.
    LeftOut,
}

impl<'a> Migration<'a> {
    /// Makes a job of each key that may need one.
    pub(super) fn compare<'b>(
        &self,
        bucket: &'b SourceBucket,
        pass: Pass,
        jobs: &SyncSender<Job<'b>>,
    ) -> Result<(), String> {
        let has_versions = bucket.has_versions() && pass == Pass::Everything;
        let listing = Listing { bucket: &bucket.name, has_versions, ..Listing::default() };
        let here = Listing { has_metadata: true, ..listing };
        let mut pairs = Pairs::new(self.keys(self.source, listing), self.keys(self.destination, here));
        while !self.is_stopped() {
            let Some(Pair { key, there, here }) = pairs.next()? else { break };
            // The newest version may be listed elsewhere.
            let is_whole =
                has_versions && there.iter().any(|version| version.is_latest) || !bucket.has_versions();
            let (is_listed, there) = (!there.is_empty(), Key::of(there));
            let job = match (pass, here) {
                (Pass::LeftOut, here) => {
                    if here.is_some_and(|here| here.has_current_of(&there)) || !is_listed {
                        continue;
                    }
                    let reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
                    if reported.contains(&format!("{}/{key}", bucket.name)) {
                        continue;
                    }
                    Job { bucket, pass, key, there, is_whole, here: None }
                }
                (Pass::Everything, Some(here))
                    if (is_whole || !is_listed) && plan(&there, &here, self.may_delete) == Ok(None) =>
                {
                    self.tally.keys.fetch_add(1, Ordering::Relaxed);
                    continue;
                }
                (Pass::Everything, here) => Job {
                    bucket,
                    pass,
                    key,
                    there,
                    is_whole: is_whole || !is_listed && !bucket.may_omit_versions(),
                    here,
                },
            };
            jobs.send(job).map_err(|_| "no thread copies objects any more".to_owned())?;
        }
        Ok(())
    }

    /// What has to be done with the key of a job, and the ETag of the object that the destination has; `None`: nothing.
    pub(super) fn examine(
        &self,
        links: &mut Links<'a>,
        Job { bucket, pass, key, mut there, is_whole, here }: Job<'_>,
        path: &str,
    ) -> Result<Option<(Step, Option<String>)>, String> {
        // If the source has it, it lists it later, and the key gets another job.
        if there.is_empty() && self.is_at_source(links, path).map_err(|error| error.to_string())? {
            return Ok(None);
        }
        let has_versions = bucket.has_versions();
        let listing = Listing {
            bucket: &bucket.name,
            prefix: &key,
            has_versions,
            is_shallow: true,
            has_metadata: false,
        };
        if !is_whole {
            // SeaweedFS lists no versions of an object that stands for a folder.
            there = Some(self.keys(self.source, listing).find(&key, false)?)
                .filter(|found| !found.is_empty())
                .unwrap_or(there);
        }
        let here = match here {
            Some(here) => here,
            None => {
                self.keys(self.destination, Listing { has_metadata: true, ..listing }).find(&key, true)?
            }
        };
        let step = plan(&there, &here, self.may_delete);
        self.tally.keys.fetch_add(u64::from(pass == Pass::Everything || step != Ok(None)), Ordering::Relaxed);
        Ok(step?.map(|step| (step, here.current().map(|current| current.etag.clone()))))
    }

    fn keys<'k>(&'k self, client: &'k AdminClient, listing: Listing<'k>) -> Keys<'k> {
        Keys::new(move |after| match self.retry(|| Page::fetch(client, &listing, after)) {
            // A dry run has not created the bucket at the destination.
            Err(AdminClientError::Refused { status: 404, .. }) if self.is_dry_run && listing.has_metadata => {
                Ok(Page { versions: Vec::new(), next: None })
            }
            fetched => fetched.map_err(|error| error.to_string()),
        })
    }
}
