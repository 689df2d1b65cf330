//! The interface to the services that a higher-level crate implements: the admin APIs, STS and IAM, Iceberg's
//! catalog, sites and replication.
//!
//! What must hold: the futures of [`Services`] are boxed. The code of a future is generated in the crate that
//! polls or boxes it. Boxing thus keeps the services' code out of this crate, which is compiled with more
//! optimization and takes longer to build.

pub mod catalog;
pub mod control;
pub mod query;

use super::Shared;
use super::call::Call;
use super::logs::outcome::Outcome;
use super::request_body::RequestBody;
use super::response::{RequestContext, Response};
use super::socket::connection_table::TrackedConnection;
use crate::protocol::s3::error::{S3Error, S3Result};
use buckets_engine::api::{BucketInfo, Usage, VersionId};
use buckets_engine::lifecycle::Lifecycle;
use futures::future::LocalBoxFuture;
use std::any::Any;
use std::sync::Arc;

/// The key prefix of the admin API, under the bucket name that is reserved for that API.
pub(crate) const ADMIN_PREFIX: &str = "admin/v1/";
/// The key to which other sites send their requests, under the reserved bucket name of the admin API.
pub const PEER_KEY: &str = "admin/v1/sites/peer";
/// The key for [`buckets_admin_api::backup::VERSION_PATH`], under the reserved bucket name of the admin API.
pub(crate) const RESTORED_VERSION_KEY: &str = "admin/v1/backup/version";
/// The key prefix of MinIO's admin API, under the bucket name that is reserved for MinIO's paths.
pub(crate) const MINIO_ADMIN_PREFIX: &str = "admin/";
/// The key prefix of MinIO's API for managing encryption keys.
pub const MINIO_KMS_PREFIX: &str = "kms/v1/";

/// The services of one server.
pub trait Services: Any {
    /// Authorizes and answers a request to an admin API or to S3 Control, or a request from another site.
    fn administer<'a>(
        &self,
        call: &'a Call<'_>,
        body: &'a mut RequestBody<'_>,
    ) -> LocalBoxFuture<'a, S3Result<Response>>;

    /// Builds the error response for a client of MinIO's admin API, which expects JSON.
    fn refuse_minio_admin(&self, context: &RequestContext<'_>, error: S3Error, path: &str) -> Response;

    /// Authenticates and answers a request to STS or IAM.
    fn answer_query<'a: 'b, 'b>(
        &self,
        shared: &'a Shared,
        entry: &'a TrackedConnection,
        request: query::Request<'b>,
        body: &'b mut RequestBody<'_>,
    ) -> LocalBoxFuture<'b, Outcome<'a>>;

    /// Authenticates and answers a request to Iceberg's catalog.
    fn answer_catalog<'a: 'b, 'b>(
        &self,
        _shared: &'a Shared,
        _entry: &'a TrackedConnection,
        _request: catalog::Request<'b>,
        _body: &'b mut RequestBody<'_>,
    ) -> LocalBoxFuture<'b, Outcome<'a>> {
        Box::pin(async { Outcome::invalid(S3Error::not_implemented("Iceberg's catalog")) })
    }

    /// Handles a PutBucketReplication or DeleteBucketReplication request that is already authorized.
    fn change_replication_rules<'a>(
        &self,
        call: &'a Call<'_>,
        body: &'a mut RequestBody<'_>,
    ) -> LocalBoxFuture<'a, S3Result<Response>>;

    /// Fails if the bucket of a DeleteBucket request must not be removed yet, because another site would
    /// bring the bucket back. The request is already authorized.
    fn check_bucket_removal<'a>(&self, _call: &'a Call<'_>) -> LocalBoxFuture<'a, S3Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Handles MinIO's requests for the progress of replication. The sender is already authorized to read the
    /// replication rules.
    fn replication_status<'a>(&self, _call: &'a Call<'_>) -> LocalBoxFuture<'a, S3Result<Response>> {
        Box::pin(async { Err(S3Error::not_implemented("the status of replication")) })
    }

    /// Returns the function that hardens the proofs of root's secret key.
    fn slow_hash(&self) -> super::access::root_proofs::SlowHash;

    /// Returns the creation stamp by which all sites know a bucket, or `None` if the bucket has no such stamp.
    fn birth_of_bucket(&self, _shared: &Shared, _bucket: &BucketInfo) -> Option<String> {
        None
    }

    /// Returns the lowest format level of this deployment and its other sites.
    fn lowest_level(&self, shared: &Shared) -> u16 {
        shared.store.topology().level
    }

    /// Whether all accounts may use the notification target `name`. Returns `None` if there is no such
    /// target.
    fn is_target_shared(&self, shared: &Shared, name: &str) -> Option<bool> {
        let targets = shared.options.event_targets.as_ref()?;
        targets.has(name).then(|| targets.is_shared(name))
    }

    /// Returns the name of the notification target that a client means by `arn`. If the bucket has a rule
    /// that was previously set with the same `arn`, `stored_arn` is the ARN stored in that rule.
    fn target_of_rule(&self, _shared: &Shared, arn: &str, stored_arn: Option<&str>) -> Option<String> {
        crate::protocol::s3::notification::target_of(stored_arn.unwrap_or(arn)).map(str::to_owned)
    }

    /// Requests the object with this bucket and key from the other sites. Returns whether a site has sent it.
    fn fetch_from_site<'a>(
        &self,
        shared: &'a Shared,
        name: (&'a str, &'a str),
        version: Option<VersionId>,
    ) -> LocalBoxFuture<'a, S3Result<bool>>;

    /// Returns the metrics that the services report, such as those of buckets, remote stores and sites, in
    /// Prometheus' text format. `buckets` has all buckets, or is `None` if their usage is not known.
    fn named_metrics<'a>(
        &self,
        shared: &'a Shared,
        buckets: Option<&'a [(Arc<BucketInfo>, Usage)]>,
    ) -> LocalBoxFuture<'a, String>;

    /// Fails if the lifecycle rules that an authorized request sets on its bucket would expire the files of
    /// an Iceberg table.
    fn check_lifecycle<'a>(
        &self,
        _call: &'a Call<'_>,
        _rules: &'a Lifecycle,
    ) -> LocalBoxFuture<'a, S3Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

/// Fetches a locally missing object from another site, if any site has it. Returns whether the read should be
/// retried.
pub(crate) async fn fetch_missing(call: &Call<'_>) -> S3Result<bool> {
    if call.store.look_at_bucket(call.bucket(), |bucket| bucket.settings.sites().is_some()) != Some(true) {
        return Ok(false);
    }
    let has_arrived =
        call.services.fetch_from_site(call, (call.bucket(), call.key()), call.version()?).await?;
    if has_arrived {
        // Changes to permissions may have arrived together with the object, after the request was first
        // authorized.
        Box::pin(call.authorize_again()).await?;
    }
    Ok(has_arrived)
}
