//! The services that a node offers besides the S3 operations: the admin APIs, STS and IAM, the Iceberg
//! catalog, batch jobs, notifications, replication and sites.
//!
//! What must hold: a plain read or write of an object runs none of this code. The `release` profile therefore
//! applies little optimization to this crate.

#![allow(missing_docs, reason = "names that say everything need no comment")]

mod admin;
mod batch;
mod catalog;
pub mod declared_format;
mod events;
#[cfg(feature = "fuzz")]
pub mod fuzz;
#[cfg(test)]
mod golden;
pub mod minio_format;
mod notification_targets;
mod remotes;
mod replication;
mod restored_settings;
mod root_proofs;
mod server;
pub mod setting_list;
mod sharing;
mod site_reports;
mod sites;
pub mod terminal_text;
mod usage_reports;
mod warehouse;

pub use admin::backup::format as backup_format;
pub use admin::minio::encrypted_body::LastResponseKey;
pub use admin::minio::encryption::{decrypt_minio_answer, encrypt_minio_request};
pub use admin::new_disks::decrypt_new_disk_settings;
pub use admin::verify::answer_verification;
pub use notification_targets::minio_keys::{MinioKeys, TargetKind};
pub use server::Server;

use admin::aws_query::{self, ReadingBodies};
use admin::{control, minio};
use buckets_engine::api::{BucketInfo, Usage, VersionId};
use buckets_engine::lifecycle::Lifecycle;
use buckets_s3_core::protocol::http::head::Method;
use buckets_s3_core::protocol::s3::error::{S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::MINIO_BUCKET;
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::logs::outcome::Outcome;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::{RequestContext, Response};
use buckets_s3_core::server::services::{self, PEER_KEY, Services, query};
use buckets_s3_core::server::socket::connection_table::TrackedConnection;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use sites::SiteState;
use std::any::Any;
use std::cell::RefCell;
use std::sync::Arc;

/// The state that the services keep for one server.
#[derive(Default)]
struct AllServices {
    /// Tracks the bodies of signed IAM, STS and catalog requests that are being read before their signatures
    /// can be verified. `sign_in_bodies` tracks the bodies of unsigned sign-in requests.
    query_bodies: ReadingBodies,
    sign_in_bodies: ReadingBodies,
    sites: SiteState,
    vended: catalog::Vended,
    imports: minio::cluster::Imports,
    last_response_key: RefCell<LastResponseKey>,
    late_copies: replication::removal::LateCopies,
}

impl AllServices {
    fn from_shared(shared: &Shared) -> &AllServices {
        let services: &dyn Any = &*shared.services;
        services
            .downcast_ref()
            .unwrap_or_else(|| unreachable!("only a server of `Server::new` calls this crate"))
    }
}

impl Services for AllServices {
    fn administer<'a>(
        &self,
        call: &'a Call<'_>,
        body: &'a mut RequestBody<'_>,
    ) -> LocalBoxFuture<'a, S3Result<Response>> {
        if call.operation == Operation::S3Control {
            Box::pin(control::perform(call, body))
        } else if call.bucket() == MINIO_BUCKET {
            Box::pin(minio::admin(call, body).map(Ok))
        } else if call.key() == PEER_KEY && call.head.method() == Method::Post {
            Box::pin(sites::serve(call, body))
        } else {
            Box::pin(admin::admin(call, body))
        }
    }

    fn refuse_minio_admin(&self, context: &RequestContext<'_>, error: S3Error, path: &str) -> Response {
        minio::refuse(context, error, path)
    }

    fn answer_query<'a: 'b, 'b>(
        &self,
        shared: &'a Shared,
        entry: &'a TrackedConnection,
        request: query::Request<'b>,
        body: &'b mut RequestBody<'_>,
    ) -> LocalBoxFuture<'b, Outcome<'a>> {
        Box::pin(aws_query::serve(shared, entry, request, body))
    }

    fn answer_catalog<'a: 'b, 'b>(
        &self,
        shared: &'a Shared,
        entry: &'a TrackedConnection,
        request: services::catalog::Request<'b>,
        body: &'b mut RequestBody<'_>,
    ) -> LocalBoxFuture<'b, Outcome<'a>> {
        Box::pin(catalog::serve(shared, entry, request, body))
    }

    fn change_replication_rules<'a>(
        &self,
        call: &'a Call<'_>,
        body: &'a mut RequestBody<'_>,
    ) -> LocalBoxFuture<'a, S3Result<Response>> {
        Box::pin(minio::change_replication_rules(call, body))
    }

    fn check_bucket_removal<'a>(&self, call: &'a Call<'_>) -> LocalBoxFuture<'a, S3Result<()>> {
        Box::pin(sites::check_removal(call, call.bucket()))
    }

    fn replication_status<'a>(&self, call: &'a Call<'_>) -> LocalBoxFuture<'a, S3Result<Response>> {
        Box::pin(minio::replication_status(call))
    }

    fn slow_hash(&self) -> buckets_s3_core::server::access::root_proofs::SlowHash {
        root_proofs::slow_hash
    }

    fn lowest_level(&self, shared: &Shared) -> u16 {
        sites::lowest_level(shared)
    }

    fn birth_of_bucket(&self, shared: &Shared, bucket: &BucketInfo) -> Option<String> {
        sites::birth::of_bucket(shared, bucket)
    }

    fn is_target_shared(&self, shared: &Shared, name: &str) -> Option<bool> {
        notification_targets::is_shared(shared, name)
    }

    fn target_of_rule(&self, shared: &Shared, arn: &str, stored_arn: Option<&str>) -> Option<String> {
        match stored_arn {
            Some(stored_arn) => notification_targets::names::of_stored_rule(shared, stored_arn),
            None => notification_targets::names::of_new_rule(shared, arn),
        }
    }

    fn fetch_from_site<'a>(
        &self,
        shared: &'a Shared,
        name: (&'a str, &'a str),
        version: Option<VersionId>,
    ) -> LocalBoxFuture<'a, S3Result<bool>> {
        Box::pin(sites::fetch(shared, name, version))
    }

    fn named_metrics<'a>(
        &self,
        shared: &'a Shared,
        buckets: Option<&'a [(Arc<BucketInfo>, Usage)]>,
    ) -> LocalBoxFuture<'a, String> {
        Box::pin(async move {
            remotes::metrics(&shared.store).await
                + &site_reports::metrics(shared).await
                + &admin::people::metrics(shared).await
                + &usage_reports::metrics(&shared.store, &shared.access, buckets).await
                + &warehouse::reports::metrics(&shared.store).await
        })
    }

    fn check_lifecycle<'a>(
        &self,
        call: &'a Call<'_>,
        rules: &'a Lifecycle,
    ) -> LocalBoxFuture<'a, S3Result<()>> {
        Box::pin(async { warehouse::check_lifecycle(call, &call.allowed_bucket()?.info, rules).await })
    }
}
