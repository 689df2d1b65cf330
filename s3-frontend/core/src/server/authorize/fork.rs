//! The denials of links that a fork takes from the buckets whose objects it shows.
//!
//! A new fork gets a copy of the denials in its source's policy. That copy leaves out the policies of users, the
//! denials that the source gets later, and the denials that release 0.5.0 did not copy.
//!
//! What must hold: a statement that forbids links in a bucket, but not reading, also forbids these links in the
//! bucket's forks.

use super::Subject;
use crate::protocol::s3::error::S3Result;
use crate::server::access::bucket::BucketAccess;
use crate::server::call::{Call, Decided, NewValues};
use buckets_policy::{Action, Senders, denies_all};
use std::rc::Rc;

impl Call<'_> {
    /// Returns the source of `bucket`, the source of that source, and so on. Empty unless `bucket` is a fork.
    pub(super) async fn sources_of(&self, bucket: &BucketAccess) -> S3Result<Vec<Rc<BucketAccess>>> {
        let mut sources = Vec::new();
        let mut next = self.store.source_of(&bucket.info);
        while let Some((source, _)) = next {
            sources.push(self.bucket_access(&source.name).await?);
            next = self.store.source_of(&source);
        }
        Ok(sources)
    }

    /// Whether `bucket` is a fork, and one of its sources forbids the call's link for every visitor.
    pub(super) async fn is_link_closed_by_source(&self, bucket: &BucketAccess) -> S3Result<bool> {
        let values = NewValues { is_for_fork: true, ..NewValues::default() };
        let call = self.with_values(&values);
        let sources = self.sources_of(bucket).await?;
        Ok(sources
            .iter()
            .any(|source| call.ask(source, Action::CreateLink, Senders::Exact, None, denies_all)))
    }

    /// If `bucket` is a fork and links to `subject` are forbidden in one of its sources, returns that source and
    /// the denial.
    pub(super) async fn link_denial_in_source(
        &self,
        bucket: &BucketAccess,
        subject: Subject<'_>,
    ) -> S3Result<Option<(Rc<BucketAccess>, Decided)>> {
        let values = NewValues { is_for_fork: true, ..NewValues::default() };
        for source in self.sources_of(bucket).await? {
            let subject = Subject { bucket: &source.info.name, ..subject };
            let decided = self.with_values(&values).decide_linking(&source, subject).await?;
            if decided.decision.is_refused() {
                return Ok(Some((source, decided)));
            }
        }
        Ok(None)
    }
}
