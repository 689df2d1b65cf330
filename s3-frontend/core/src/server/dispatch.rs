//! Handles a request whose head has been parsed. It decodes the target, selects the endpoint and route,
//! verifies the signature and the names, and performs the operation.

use super::admission::{LimitHolder, RequestPermit, pace, sender_of};
use super::authenticate::{authenticate, is_signed};
use super::authorize::permissions::depend_on_body;
use super::call::{Call, CallState};
use super::compressed_pages::{compress_answer, may_compress_answer};
use super::console::{self, sign_in};
use super::logs::outcome::Outcome;
use super::logs::{audit, refused_signatures};
use super::minio_options::MetricsAccess;
use super::op::{self, bucket_cors, snapshots};
use super::options::{Options, Serves};
use super::request_body::RequestBody;
use super::response::{RequestContext, Response, ResponseBody};
use super::services::query::{self, Service};
use super::services::{ADMIN_PREFIX, MINIO_ADMIN_PREFIX, MINIO_KMS_PREFIX, catalog, control};
use super::socket::connection_table::TrackedConnection;
use super::telemetry::audit_log::AuditLog;
use super::{
    Shared, default_cors, link, minio_errors, minio_spelling, plus_signs, quota, snapshot_names, website,
};
use crate::protocol::http::head::{Head, Method};
use crate::protocol::http::target::Target;
use crate::protocol::s3::auth::{metrics_token, prefixed, query_headers};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::{MINIO_BUCKET, RESERVED_BUCKET, Resource, bucket_of_host};
use crate::protocol::s3::object_headers::{MIGRATED_FROM, is_replica};
use crate::protocol::s3::request_headers;
use crate::protocol::s3::route::{Operation, route};
use buckets_engine::api::{BucketDocument, BucketInfo};
use buckets_identity::link::has_dot_segment;
use buckets_policy::Action;
use std::time::Duration;

/// How long a scrape of metrics waits for the usage of buckets, for example for a partition without a leader.
const USAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a request is addressed to.
enum Endpoint {
    Health,
    Ready,
    /// Metrics that need no token.
    Metrics,
    /// The web console.
    Console,
    /// A redirect to the web console, which is served at this URL on another port.
    ConsoleAt(String),
    /// A CORS preflight request that the server-wide list of origins allows.
    AllowedPreflight,
    /// Not served on this port.
    NotFound,
    /// An unsupported request to S3 Control, AWS's API for account-level operations.
    UnsupportedControl,
    /// Iceberg's catalog.
    Catalog,
    /// STS or IAM.
    Query(Service),
    /// An operation that goes through authentication, or a routing error that is reported only after
    /// authentication.
    S3(S3Result<Operation>),
}

/// Handles a request.
pub(super) async fn dispatch<'a>(
    shared: &'a Shared,
    entry: &'a TrackedConnection,
    head: &mut Head,
    decoded: &mut Target,
    context: &RequestContext<'_>,
    body: &mut RequestBody<'_>,
) -> Outcome<'a> {
    if let Some(prefix) = &shared.options.path_prefix
        && shared.options.bucket_of(head).is_none()
    {
        prefixed::remove_prefix(head, prefix.as_str());
    }
    let mut raw_target = head.target();
    if shared.options.serves == Serves::Websites {
        // A website ignores the query string, which is meant for the page's scripts.
        raw_target = raw_target.split(|byte| *byte == b'?').next().unwrap_or_default();
    }
    if let Err(error) = decoded.parse(raw_target) {
        // Parse the path alone, so that the logs can name the bucket and the key if only the query is
        // invalid.
        let path = raw_target.split(|byte| *byte == b'?').next().unwrap_or_default();
        if decoded.parse(path).is_err() && path.starts_with(link::PATH_START.as_bytes()) {
            // The request is answered as a wrong link, so that its secret reaches neither an error nor a log.
            let _ = decoded.parse(link::PATH_START.as_bytes());
        }
        if !link::is_requested(&shared.options, head, decoded) {
            return Outcome::invalid(
                S3Error::from(error).with_detail("URI", String::from_utf8_lossy(raw_target)),
            );
        }
    }
    if link::is_requested(&shared.options, head, decoded) {
        return Box::pin(serve_link(shared, entry, head, decoded, context, body)).await;
    }
    let target = &*decoded;
    if let Err(error) = settle_headers(shared, head, target) {
        return Outcome::invalid(error);
    }
    let head = &*head;
    // The host in an absolute-form target must equal the `Host` header, because signatures cover only the
    // header and the host may name the bucket.
    let is_other = |authority: &str| !authority.eq_ignore_ascii_case(head.header("host").unwrap_or_default());
    if target.authority().is_some_and(is_other) {
        let error = Code::BadRequest.with_message("The Host header is not the host of the request target.");
        return Outcome::invalid(error);
    }
    let host_bucket = shared.options.bucket_of(head);
    let resource = Resource::locate(host_bucket, target.path());
    if shared.options.serves == Serves::Websites {
        return Box::pin(website::serve(shared, entry, head, resource, context)).await;
    }
    if let Err(error) = shared.options.check_not_path_prefix(resource.bucket()) {
        return Outcome::invalid(error);
    }
    let endpoint = if default_cors::is_allowed_preflight(shared, head, resource.bucket()) {
        Endpoint::AllowedPreflight
    } else {
        endpoint_of(&shared.options, head, target, resource, host_bucket.is_some())
    };
    let (operation, result) = match endpoint {
        Endpoint::Health => (Operation::Health, Ok(plain_text(context, 200, "ok\n".to_owned()))),
        Endpoint::Ready => {
            let (status, text) = match shared.node_admin.ready() {
                Ok(()) => (200, "ready\n".to_owned()),
                Err(why) => (503, format!("{why}\n")),
            };
            (Operation::Health, Ok(plain_text(context, status, text)))
        }
        Endpoint::Metrics => {
            let text = Box::pin(metrics(shared, target.path())).await;
            (Operation::Metrics, Ok(plain_text(context, 200, text)))
        }
        Endpoint::Console => {
            let result = match &shared.options.console {
                Some(files) => match sign_in::serve(shared, head, target, context).await {
                    Some(response) => Ok(response),
                    None => {
                        console::serve(&**files, &shared.options.minio.console, head, target.path(), context)
                    }
                },
                None => Ok(plain_text(context, 404, "this node does not serve the console\n".to_owned())),
            };
            (Operation::Console, result)
        }
        Endpoint::ConsoleAt(url) => {
            let mut head = context.start_response(307);
            head.header("Location", &url);
            (Operation::Console, Ok(Response { head, body: ResponseBody::Empty }))
        }
        Endpoint::AllowedPreflight => {
            let head = context.start_response(204);
            (Operation::Preflight, Ok(Response { head, body: ResponseBody::NoContent }))
        }
        Endpoint::NotFound => {
            let text = "only /metrics is served here\n".to_owned();
            (Operation::Unknown, Ok(plain_text(context, 404, text)))
        }
        // After this error, Terraform falls back to the plain S3 API.
        Endpoint::UnsupportedControl => (Operation::S3Control, Err(Code::MethodNotAllowed.into())),
        Endpoint::Catalog => {
            let request = catalog::Request { head, target, context };
            return shared.services.answer_catalog(shared, entry, request, body).await;
        }
        Endpoint::Query(service) => {
            if let Err(error) = before_change(shared) {
                return Outcome::invalid(error);
            }
            let request = query::Request { service, head, target, context };
            return shared.services.answer_query(shared, entry, request, body).await;
        }
        Endpoint::S3(routed) => {
            // If routing failed, the request is rejected before its operation matters, so `Unknown` is used.
            let operation = *routed.as_ref().unwrap_or(&Operation::Unknown);
            let resource = if operation == Operation::S3Control { Resource::Service } else { resource };
            let outcome = {
                let state = CallState::default();
                let mut call = Call::new(shared, head, target, operation, resource, context, &state);
                serve_client(shared, entry, routed, &mut call, body).await
            };
            let Some(spaced) = plus_signs::second_reading(&shared.options, head, target, &outcome) else {
                return outcome;
            };
            let target = decoded;
            let request = SecondReading { head, target, spaced, context };
            return Box::pin(serve_second_reading(shared, entry, request, body, outcome)).await;
        }
    };
    Outcome { operation, result, permit: None, sender: None }
}

/// Serves a request through a link, as the S3 request of the link's creator that the link stands for.
async fn serve_link<'a>(
    shared: &'a Shared,
    entry: &'a TrackedConnection,
    head: &mut Head,
    target: &mut Target,
    context: &RequestContext<'_>,
    body: &mut RequestBody<'_>,
) -> Outcome<'a> {
    let link::Visit { operation, caller, signature, folder_url } =
        match link::open(shared, head, target, context.unix_ms) {
            Ok(visit) => visit,
            Err(error) => return link::refuse(context, head, error),
        };
    let head = &*head;
    let target = &*target;
    let resource = Resource::locate(None, target.path());
    let state = CallState::default();
    let mut call = Call::new(shared, head, target, operation, resource, context, &state);
    // The rewritten request is unsigned, so its authentication leaves this caller in place.
    (call.caller, call.signature) = (Some(caller.clone()), Some(signature));
    let mut outcome = serve_client(shared, entry, Ok(operation), &mut call, body).await;
    if let Some(url) = folder_url {
        call.caller = Some(caller);
        link::last_slash::redirect(&call, &url, &mut outcome.result).await;
    }
    link::finish(context, resource.key(), outcome)
}

/// A request whose path may mean spaces where it has plus signs.
struct SecondReading<'r> {
    head: &'r Head,
    /// The target that the logs name.
    target: &'r mut Target,
    spaced: Target,
    context: &'r RequestContext<'r>,
}

/// Serves a request again with spaces in place of the plus signs in its path. Returns the `first` outcome if
/// that reading fails in the same way.
async fn serve_second_reading<'a>(
    shared: &'a Shared,
    entry: &'a TrackedConnection,
    SecondReading { head, target, spaced, context }: SecondReading<'_>,
    body: &mut RequestBody<'_>,
    first: Outcome<'a>,
) -> Outcome<'a> {
    debug_assert!(first.permit.is_none(), "a connection has at most one permit");
    let second = {
        let resource = Resource::locate(shared.options.bucket_of(head), spaced.path());
        let state = CallState::default();
        let mut call = Call::new(shared, head, &spaced, first.operation, resource, context, &state);
        serve_client(shared, entry, Ok(first.operation), &mut call, body).await
    };
    if plus_signs::may_be_misread(head, &spaced, &second) {
        return first;
    }
    *target = spaced;
    second
}

/// Adds the headers given in the query, and removes the headers that count as absent. The headers do not
/// change after this.
fn settle_headers(shared: &Shared, head: &mut Head, target: &Target) -> S3Result<()> {
    let is_as_minio = shared.options.is_as_minio();
    // Remove blank headers first, because an unsigned blank header must not hide a signed value in the query.
    request_headers::ignore_blank(head, is_as_minio);
    if is_as_minio {
        minio_spelling::ignore_foreign_authorization(shared, head, target);
        minio_spelling::ignore_unsigned_grants(shared, head, target);
        minio_spelling::ignore_announced_checksum(head, target);
    }
    if !target.query_is_empty() {
        query_headers::add(head, target)?;
        request_headers::ignore_blank(head, is_as_minio);
    }
    // Accept signatures for the console's public host only if neither that host nor the `Host` header names a
    // bucket. Otherwise a signature for one object would be valid for another object.
    if let Some(host) = shared.options.minio.console.public_host()
        && shared.options.bucket_of(head).is_none()
        && bucket_of_host(host, &shared.options.domains).is_none()
    {
        head.set_public_host(host);
    }
    Ok(())
}

/// Determines which endpoint a request addresses. The node's own paths, such as `/health`, apply only to
/// unsigned requests. In signed requests they are bucket names.
fn endpoint_of(
    options: &Options,
    head: &Head,
    target: &Target,
    resource: Resource<'_>,
    is_bucket_of_host: bool,
) -> Endpoint {
    let serves = options.serves;
    if let Resource::Object { bucket: MINIO_BUCKET, key } = resource
        && !is_bucket_of_host
        && let Some(endpoint) = minio_endpoint(options, head.method(), key, target)
    {
        return endpoint;
    }
    let may_be_own_path = !is_bucket_of_host && matches!(head.method(), Method::Get | Method::Head);
    if may_be_own_path && target.path() == "/metrics" && metrics_token::is_sent(head) {
        return metrics_endpoint(options);
    }
    if may_be_own_path && !is_signed(head, target) {
        match target.path() {
            "/metrics" if serves != Serves::AllButMetrics => return metrics_endpoint(options),
            "/health" if serves != Serves::Metrics => return Endpoint::Health,
            "/ready" if serves != Serves::Metrics => return Endpoint::Ready,
            path if serves != Serves::Metrics
                && options.console.is_some()
                && options.minio.console.is_requested(head, path) =>
            {
                return Endpoint::Console;
            }
            path => {
                if let Some(url) = options.minio.console.redirect(head, path) {
                    return Endpoint::ConsoleAt(url);
                }
            }
        }
    }
    if serves == Serves::Metrics {
        return Endpoint::NotFound;
    }
    if let Resource::Service = resource
        && let Some(service) = Service::of_request(head, target)
    {
        return Endpoint::Query(service);
    }
    if control::is_control(head, target) {
        return if control::is_served(target.path()) {
            Endpoint::S3(Ok(Operation::S3Control))
        } else {
            Endpoint::UnsupportedControl
        };
    }
    match resource {
        Resource::Object { bucket: catalog::FIRST_PART, .. } if !is_bucket_of_host => Endpoint::Catalog,
        // The admin API is reachable only with path-style addressing, so that a proxy which blocks its path
        // cannot be bypassed by naming the bucket in the host.
        Resource::Object { bucket: RESERVED_BUCKET, key }
            if key.starts_with(ADMIN_PREFIX) && !is_bucket_of_host =>
        {
            admin_endpoint(key)
        }
        _ => {
            let is_copy = head.header_bytes("x-amz-copy-source").is_some();
            Endpoint::S3(route(head.method(), resource, target, is_copy))
        }
    }
}

/// Returns the endpoint for a path of an admin API. Proxies resolve `..` before they apply their rules, but forward
/// the path unchanged, so a path with `..` could pass a rule that blocks the admin API.
fn admin_endpoint(key: &str) -> Endpoint {
    if has_dot_segment(key) {
        let message = "A path of the admin API cannot contain the segments `.` and `..`.";
        return Endpoint::S3(Err(Code::InvalidRequest.with_message(message)));
    }
    Endpoint::S3(Ok(Operation::Admin))
}

/// Returns the endpoint for all paths of metrics. Metrics need a token, unless they have a port of their own
/// or the operator has made them public.
fn metrics_endpoint(options: &Options) -> Endpoint {
    if options.serves == Serves::Metrics || options.minio.metrics == MetricsAccess::Public {
        Endpoint::Metrics
    } else {
        Endpoint::S3(Ok(Operation::Metrics))
    }
}

/// Returns the endpoint for a path under `/minio/`. Such paths never name a bucket, so they also apply to
/// requests with credentials: Prometheus sends a token to MinIO.
fn minio_endpoint(options: &Options, method: Method, key: &str, target: &Target) -> Option<Endpoint> {
    let is_read = matches!(method, Method::Get | Method::Head);
    match key {
        "v2/metrics/cluster"
        | "v2/metrics/node"
        | "v2/metrics/bucket"
        | "v2/metrics/resource"
        | "prometheus/metrics"
            if is_read =>
        {
            Some(metrics_endpoint(options))
        }
        // MinIO's newer metrics paths: `/minio/metrics/v3` and everything below it. A path with `..` could
        // pass the rule of a proxy that blocks the metrics.
        _ if is_read && key.split('/').take(2).eq(["metrics", "v3"]) && !has_dot_segment(key) => {
            Some(metrics_endpoint(options))
        }
        _ if options.serves == Serves::Metrics => None,
        "health/live" if is_read => Some(Endpoint::Health),
        // With `maintenance=true`, the client queries whether this node can be stopped. That check is not
        // implemented, so the request is rejected: answering yes without the check would be dangerous.
        "health/cluster" if target.query("maintenance") == Some("true") => {
            Some(Endpoint::S3(Err(S3Error::not_implemented("maintenance=true; use `bucketsctl node drain`"))))
        }
        "health/ready" | "health/cluster" | "health/cluster/read" if is_read => Some(Endpoint::Ready),
        _ if key.starts_with(MINIO_ADMIN_PREFIX) || key.starts_with(MINIO_KMS_PREFIX) => {
            Some(admin_endpoint(key))
        }
        _ => None,
    }
}

/// Authenticates a request and serves it.
async fn serve_client<'a>(
    shared: &'a Shared,
    entry: &'a TrackedConnection,
    routed: S3Result<Operation>,
    call: &mut Call<'_>,
    body: &mut RequestBody<'_>,
) -> Outcome<'a> {
    let Call { head, operation, resource, context, .. } = *call;
    let mut permit = None;
    let mut sender = None;
    let mut result = match super::own_requests::refuse(call).and_then(|()| authenticate(call, body)) {
        Ok(()) => {
            let result = match admit(shared, entry, call).await {
                Ok(taken) => authorize_and_perform(routed, call, body, permit.insert(taken)).await,
                Err(error) => Err(error),
            };
            // Drop the permit of a failed anonymous request, as after a wrong signature, so that the client
            // cannot hold the connection with an unread body.
            if result.is_err() && call.caller.is_none() {
                permit = None;
            }
            sender = Some(audit::Sender::new(call.caller.take(), call.signature, call.notes));
            result.map_err(|error| call.with_names(error))
        }
        // MinIO's clients read errors as JSON.
        Err(error) if operation == Operation::Admin && resource.bucket() == MINIO_BUCKET => {
            Ok(shared.services.refuse_minio_admin(context, error, call.target.path()))
        }
        Err(error) => Err(error),
    };
    if let Err(error) = &mut result
        && error.code == Code::MethodNotAllowed
    {
        error.details.push(("Method", head.method_text().to_owned()));
    }
    result = result.map_err(|error| minio_errors::with_headers(call, minio_errors::translate(call, error)));
    if head.header_bytes("origin").is_some() {
        // If the request failed early, its bucket name may still be the name of a snapshot, so resolve it to
        // the real bucket.
        let bucket = snapshot_names::bucket_of(&shared.store, call.bucket());
        // Add CORS headers only for cached buckets, so that a request that failed authentication cannot make
        // this node look up an unknown bucket.
        if shared.store.cached_bucket(bucket).is_some() {
            Box::pin(bucket_cors::add_cors_headers(shared, head, bucket, &mut result)).await;
        }
    } else {
        bucket_cors::add_vary(shared, head, call.bucket(), &mut result);
    }
    Outcome { operation, result, permit, sender }
}

/// Acquires an admission permit for a request. If the request's sender is over the adaptive limit, the
/// request is delayed first.
async fn admit<'a>(
    shared: &'a Shared,
    entry: &'a TrackedConnection,
    call: &mut Call<'_>,
) -> S3Result<RequestPermit<'a>> {
    let client = call.context.client;
    if !shared.turns.has_one_sender() && call.operation.is_of_clients() {
        let sender = sender_of(shared, call.caller.as_deref(), client);
        if pace(shared, entry, sender).await {
            // Reload the caller, who may have lost a permission during the wait.
            let newest = call.with_newest_caller()?.caller;
            call.caller = newest;
        }
    }
    Ok(RequestPermit::acquire(shared, entry, call.caller.as_deref(), client)?.counted_as(call.operation))
}

fn before_change(shared: &Shared) -> S3Result<()> {
    shared.node_admin.before_change().map_err(|why| Code::ServiceUnavailable.with_message(why))
}

/// Authorizes an operation and performs it. Unsigned requests also take this path.
async fn authorize_and_perform(
    routed: S3Result<Operation>,
    call: &mut Call<'_>,
    body: &mut RequestBody<'_>,
    permit: &mut RequestPermit<'_>,
) -> S3Result<Response> {
    let operation = routed?;
    if !matches!(call.head.method(), Method::Get | Method::Head) && operation != Operation::Preflight {
        before_change(call.shared)?;
        // Replication and migration are rejected if this store acknowledges writes before flushing them. The
        // sender would assume that the copy is durable, and might delete the original.
        if is_replica(call.head) {
            call.store.check_flushed("replication")?;
        } else if call.head.header(MIGRATED_FROM).is_some() {
            call.store.check_flushed("a migration")?;
        }
    }
    if matches!(operation, Operation::Admin | Operation::S3Control) {
        return call.services.administer(call, body).await;
    }
    if operation == Operation::Metrics {
        if call.caller.is_none() {
            return Err(metrics_token::invalid());
        }
        call.check_admin(Action::Prometheus)?;
        call.check_deployment_admin()?;
        let text = Box::pin(metrics(call.shared, call.target.path())).await;
        return Ok(plain_text(call.context, 200, text));
    }
    if snapshots::may_be_named(call)
        && let Some(response) = Box::pin(snapshots::select(call)).await?
    {
        return Ok(response);
    }
    call.resource.check()?;
    if call.has_keys_of_minio() {
        Box::pin(call.read_keys_as_minio()).await?;
    }
    let call = &*call;
    if let Err(error) = call.authorize_head().await {
        // Even a denied HeadBucket reports the region, because SDKs use HeadBucket to find the region of
        // buckets in other accounts.
        let known = (operation == Operation::HeadBucket).then(|| call.store.cached_bucket(call.bucket()));
        return Err(match known.flatten() {
            Some(bucket) => error.with_header("x-amz-bucket-region", call.options.region_of(&bucket)),
            None => error,
        });
    }
    request_headers::check(call.head, operation)?;
    op::anonymous::check_operation(call)?;
    let has_limits = |bucket: &BucketInfo| bucket.document(BucketDocument::Limits).is_some();
    if call.look_at_bucket(has_limits) == Some(true) {
        let bucket = call.bucket_access(call.bucket()).await?;
        // Requests from outside the owner's account that can be authorized only after their body arrives are
        // limited separately. Otherwise anyone could exhaust the limits of a private bucket.
        let is_stranger = depend_on_body(operation) && !call.is_of_owner(&bucket.info);
        let holder = if is_stranger { LimitHolder::StrangersAt } else { LimitHolder::Bucket };
        permit.limit(holder(call.bucket()), &bucket.limits)?;
    }
    quota::check_quota(call, body.length()).await?;
    body.set_throttle(permit.throttle());
    let received = op::bucket_replication::received_copy(call, body.length());
    let mut result = match operation {
        Operation::PutBucketReplication | Operation::DeleteBucketReplication => {
            call.services.change_replication_rules(call, body).await
        }
        Operation::ListObjectsV2 if call.link().is_some() => Box::pin(link::page::of_folder(call)).await,
        _ => op::perform(call, body).await,
    };
    if let (Some((bucket, amount)), Ok(_)) = (received, &result) {
        call.store.count_replicated(bucket, buckets_engine::replication::Replicated::Received, amount);
    }
    if may_compress_answer(call)
        && let Ok(response) = result
    {
        result = Box::pin(compress_answer(call, response)).await;
    }
    if result.as_ref().is_err_and(|error| error.code == Code::SlowDown) {
        call.admission.note_overload(permit.sender());
    }
    // A caller who may not list the bucket gets `AccessDenied` instead of `NoSuchKey`. Copies are excluded,
    // because their missing key is the source, which may be in another bucket.
    let is_copy = matches!(operation, Operation::CopyObject | Operation::UploadPartCopy);
    if let Err(error) = &result
        && error.code == Code::NoSuchKey
        && !is_copy
        && let Err(denied) = Box::pin(call.may_know_keys()).await
    {
        result = Err(denied);
    }
    // Prefer the body's own error, which describes the problem more precisely than the engine's error.
    match body.failure() {
        Some(failure) if result.is_err() => {
            refused_signatures::log(&call.refused_signatures, call.env.now(), call.context.client, failure);
            Err(failure.clone())
        }
        _ => result,
    }
}

/// Returns the metrics of this node. On MinIO's metrics paths, MinIO's series are added.
async fn metrics(shared: &Shared, path: &str) -> String {
    let audit = shared.options.audit.as_ref().map_or_else(String::new, AuditLog::metrics);
    let metrics = shared.metrics.to_text() + &audit + &shared.node_admin.metrics().await;
    // Collecting the usage queries all partitions, so MinIO's series and the services share one result.
    let collected = shared.env.timeout(USAGE_TIMEOUT, Box::pin(shared.store.buckets_with_usage())).await;
    let buckets = collected.and_then(Result::ok);
    let of_minio = shared.node_admin.minio_metrics(path, buckets.as_deref()).await;
    metrics + &of_minio + &shared.services.named_metrics(shared, buckets.as_deref()).await
}

fn plain_text(context: &RequestContext<'_>, status: u16, text: String) -> Response {
    Response::document(context.start_response(status), "text/plain; version=0.0.4; charset=utf-8", text)
}
