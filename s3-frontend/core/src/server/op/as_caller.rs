//! Internal requests that the node makes on behalf of a caller: for the files of a form or an archive, a
//! restored snapshot, or a batch job.
//!
//! What must hold:
//! - An internal request is authorized, and is subject to quotas, default encryption, locks, replication and
//!   events, as if the caller had sent it.
//! - An internal request is covered by an admission slot and by a line in the audit log. The slot and the
//!   line are either its own, or belong to the enclosing client request.

use crate::protocol::http::head::{Head, Method};
use crate::protocol::http::target::Target;
use crate::protocol::limits::LIST_KEYS_MAX;
use crate::protocol::s3::auth::SignatureScheme;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::Resource;
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::upload_id::format_upload_id;
use crate::server::Shared;
use crate::server::admission::{JobPermit, PartPermit};
use crate::server::call::{Call, CallState, NewValues, SignatureInfo, SignaturePlace};
use crate::server::logs::requester::requester;
use crate::server::logs::{access_log, audit};
use crate::server::op::checked_body::CheckedBody;
use crate::server::op::encryption::check_key as check_key_of_body;
use crate::server::op::put_object::new_object;
use crate::server::op::snapshots;
use crate::server::quota::check_quota;
use crate::server::response::RequestContext;
use buckets_engine::api::{
    BodySource, Created, Deletion, ListPage, ListRequest, ListUploadsRequest, ObjectInfo, PutOutcome,
    UploadsPage, WriteCondition,
};
use buckets_engine::object::get::ObjectReader;
use buckets_engine::timings::Timings;
use buckets_ring::id::{BucketId, UploadId};
use futures::future::poll_immediate;
use std::cell::Cell;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

/// An internal request on behalf of a caller, in the form in which a client would send it.
pub struct InnerRequest<'a> {
    operation: Operation,
    resource: Resource<'a>,
    head: Head,
    target: Target,
    values: NewValues,
    /// The size of the object that the request stores, if known.
    length: Option<u64>,
    is_dry_run: bool,
    /// Whether a bucket name of the form `BUCKET--snapshot-NAME` selects a snapshot.
    may_name_snapshot: bool,
}

impl<'a> InnerRequest<'a> {
    pub fn new(operation: Operation, resource: Resource<'a>) -> InnerRequest<'a> {
        let method = match operation {
            Operation::GetObject
            | Operation::ListObjectsV2
            | Operation::ListObjectVersions
            | Operation::ListMultipartUploads
            | Operation::ListParts => Method::Get,
            Operation::DeleteObject => Method::Delete,
            Operation::DeleteObjects => Method::Post,
            _ => Method::Put,
        };
        InnerRequest {
            operation,
            resource,
            head: Head::of_method(method),
            target: Target::default(),
            values: NewValues::default(),
            length: None,
            is_dry_run: false,
            may_name_snapshot: false,
        }
    }

    /// Creates a PutObject request.
    pub fn put(bucket: &'a str, key: &'a str, length: Option<u64>) -> InnerRequest<'a> {
        InnerRequest { length, ..InnerRequest::new(Operation::PutObject, Resource::Object { bucket, key }) }
    }

    /// Creates a listing request. The prefix is included because policies can have conditions on it.
    pub fn list(bucket: &'a str, prefix: &str, has_versions: bool) -> InnerRequest<'a> {
        let operation = if has_versions { Operation::ListObjectVersions } else { Operation::ListObjectsV2 };
        let target = Target::of_parameter("prefix", prefix);
        InnerRequest { target, ..InnerRequest::new(operation, Resource::Bucket(bucket)) }
    }

    /// Adds headers, whose names must be in lower case.
    pub fn with_headers(mut self, headers: &[(&str, &str)]) -> InnerRequest<'a> {
        for (name, value) in headers {
            self.head.add_header(name, value);
        }
        self
    }

    /// Adds all headers of `head`.
    pub(crate) fn with_head(mut self, head: &Head) -> InnerRequest<'a> {
        for (name, value) in head.headers() {
            self.head.add_header(name, &String::from_utf8_lossy(value));
        }
        self
    }

    /// Sets whether the request is a dry run, which the audit log treats as a read. The flag does not prevent
    /// changes: the code that performs a dry run must not make any.
    pub fn only_reading(self, is_dry_run: bool) -> InnerRequest<'a> {
        InnerRequest { is_dry_run, ..self }
    }

    /// Sets the values that a client would send in the body of this request, such as new tags, so that policy
    /// conditions can test them.
    pub fn with_values(self, values: NewValues) -> InnerRequest<'a> {
        InnerRequest { values, ..self }
    }
}

/// The user who started a job, and the connection that the user came from.
pub struct JobSender<'a> {
    id: &'a str,
    access_key: &'a str,
    token: &'a str,
    user_agent: String,
    client: Option<SocketAddr>,
    is_encrypted: bool,
    tls_version: Option<&'static str>,
    /// Returns whether a request of the job should keep waiting for an admission slot.
    goes_on: &'a dyn Fn() -> bool,
}

impl<'a> JobSender<'a> {
    /// Creates the sender of the job `id`, with the temporary credentials `access_key` and `token`.
    pub fn new(
        id: &'a str,
        access_key: &'a str,
        token: &'a str,
        user_agent: String,
        goes_on: &'a dyn Fn() -> bool,
    ) -> JobSender<'a> {
        JobSender {
            id,
            access_key,
            token,
            user_agent,
            client: None,
            is_encrypted: false,
            tls_version: None,
            goes_on,
        }
    }

    /// Adds the properties of the connection that policy conditions can refer to.
    pub fn connected(
        self,
        client: Option<SocketAddr>,
        is_encrypted: bool,
        tls_version: Option<&str>,
    ) -> Self {
        let tls_version = ["1.2", "1.3"].into_iter().find(|known| tls_version == Some(known));
        JobSender { client, is_encrypted, tls_version, ..self }
    }
}

#[derive(Clone, Copy)]
enum Origin<'a> {
    /// The internal request is part of the given client request, and shares that request's admission slot and
    /// audit log line.
    Part(&'a Call<'a>),
    /// The internal request is part of the given client request. It shares that request's admission slot, but
    /// gets its own log lines.
    LoggedPart(&'a Call<'a>),
    Job(&'a Shared, &'a JobSender<'a>),
}

/// Makes internal requests on behalf of a caller.
#[derive(Clone, Copy)]
pub struct AsCaller<'a> {
    origin: Origin<'a>,
    only: Option<BucketId>,
    is_limited: bool,
}

impl Call<'_> {
    /// Returns an `AsCaller` for internal requests that are part of this request. Unless they are
    /// [logged](AsCaller::logged), they must all name the same bucket.
    pub fn as_caller(&self) -> AsCaller<'_> {
        AsCaller { origin: Origin::Part(self), only: None, is_limited: false }
    }

    /// Stores the body of an authorized PutObject. The quotas are checked again at the end of the body, and
    /// so is the permission if the body took more than a second to arrive.
    pub(crate) async fn store_body(
        &self,
        created_by: Created,
        length: Option<u64>,
        body: &mut dyn BodySource,
    ) -> S3Result<PutOutcome> {
        let store = self.allowed_store()?;
        let request = new_object(self, created_by, length).await?;
        let mut body = CheckedBody::new(self, body);
        let stored = store.put(request, &mut body).await;
        stored.map_err(|error| body.error(error))
    }
}

impl<'a> AsCaller<'a> {
    /// Returns an `AsCaller` for work that outlasts the request that started it. Each internal request looks
    /// up the caller again, and waits for an admission slot.
    pub fn of_job(shared: &'a Shared, sender: &'a JobSender<'a>) -> AsCaller<'a> {
        AsCaller { origin: Origin::Job(shared, sender), only: None, is_limited: false }
    }

    /// Gives each request its own line in the audit log and in the access log.
    pub fn logged(self) -> AsCaller<'a> {
        match self.origin {
            Origin::Part(call) => AsCaller { origin: Origin::LoggedPart(call), ..self },
            Origin::LoggedPart(_) | Origin::Job(..) => self,
        }
    }

    /// Makes each part of a client request wait for the request limits of the caller and of the bucket.
    pub fn limited(self) -> AsCaller<'a> {
        AsCaller { is_limited: true, ..self }
    }

    /// Restricts the requests to the bucket with this id. A request fails with `NoSuchBucket` if the bucket
    /// name that it specifies belongs to another bucket.
    pub fn only(self, bucket: BucketId) -> AsCaller<'a> {
        AsCaller { only: Some(bucket), ..self }
    }

    /// Performs a PutObject. The names in `headers` must be in lower case.
    pub async fn put(
        &self,
        bucket: &str,
        key: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> S3Result<PutOutcome> {
        let length = Some(body.len() as u64);
        let put = async |call: &Call<'_>| {
            let request = new_object(call, Created::Put, length).await?;
            Ok(call.allowed_store()?.put(request, &mut &*body).await?)
        };
        self.request(InnerRequest::put(bucket, key, length).with_headers(headers), put).await
    }

    /// Performs a GetObject of the whole current version. Fails with `EntityTooLarge` if the object is larger
    /// than `bytes_max`.
    pub async fn get(&self, bucket: &str, key: &str, bytes_max: u64) -> S3Result<(ObjectInfo, Vec<u8>)> {
        let object = self.open(bucket, key).await?;
        Ok((object.info().clone(), read_whole(object, bytes_max).await?))
    }

    /// Starts a GetObject of the current version, and returns a reader for the body.
    pub async fn open(&self, bucket: &str, key: &str) -> S3Result<ObjectReader> {
        let open = async |call: &Call<'_>| {
            let opened = call.allowed_store()?.open(bucket, key, None).await;
            let object = opened.map_err(|error| error_of_object(key, None, error))?;
            call.authorize_found(object.info()).await?;
            check_key_of_body(object.info().encryption.as_ref(), None)?;
            Ok(object)
        };
        self.request(InnerRequest::new(Operation::GetObject, Resource::Object { bucket, key }), open).await
    }

    /// Returns one page of ListObjectsV2 or ListObjectVersions.
    pub async fn list(&self, bucket: &str, request: ListRequest) -> S3Result<ListPage> {
        let inner = InnerRequest::list(bucket, &request.prefix, request.versions);
        self.request(inner, async |call| Ok(call.allowed_store()?.list(bucket, request).await?)).await
    }

    /// Like [`AsCaller::list`], but `name` may also be the name of a snapshot. Also returns whether `name` is
    /// a snapshot. The request is always [logged](AsCaller::logged), so that its choice of the snapshot does
    /// not apply to the enclosing request.
    pub async fn list_bucket_or_snapshot(
        &self,
        name: &str,
        request: ListRequest,
    ) -> S3Result<(ListPage, bool)> {
        let inner = InnerRequest::list(name, &request.prefix, request.versions);
        let list = async |call: &Call<'_>| {
            let page = call.allowed_store()?.list(call.bucket(), request).await?;
            Ok((page, call.decisions.snapshot.get().is_some()))
        };
        self.logged().request(InnerRequest { may_name_snapshot: true, ..inner }, list).await
    }

    /// Returns one page of ListMultipartUploads.
    pub async fn list_uploads(&self, bucket: &str, request: ListUploadsRequest) -> S3Result<UploadsPage> {
        let target = Target::of_parameter("prefix", &request.prefix);
        let inner = InnerRequest::new(Operation::ListMultipartUploads, Resource::Bucket(bucket));
        let list = async |call: &Call<'_>| Ok(call.allowed_store()?.list_uploads(bucket, request).await?);
        self.request(InnerRequest { target, ..inner }, list).await
    }

    /// Performs ListParts, and returns the total size of the upload's parts.
    pub async fn upload_bytes(&self, bucket: &str, key: &str, upload: UploadId) -> S3Result<u64> {
        let target = Target::of_parameter("uploadId", &format_upload_id(upload));
        let inner = InnerRequest::new(Operation::ListParts, Resource::Object { bucket, key });
        let add_up = async |call: &Call<'_>| {
            let store = call.allowed_store()?;
            let mut bytes = 0;
            let mut next = Some(0);
            while let Some(after) = next {
                let page = store.list_parts(bucket, key, upload, after, LIST_KEYS_MAX as usize).await?;
                bytes += page.parts.iter().map(|part| part.size).sum::<u64>();
                next = page.next;
            }
            Ok(bytes)
        };
        self.request(InnerRequest { target, ..inner }, add_up).await
    }

    /// Performs a DeleteObject without a version id.
    pub async fn delete(&self, bucket: &str, key: &str) -> S3Result<()> {
        self.delete_if(bucket, key, WriteCondition::Always).await
    }

    /// Like [`AsCaller::delete`], but fails unless `condition` holds.
    pub async fn delete_if(&self, bucket: &str, key: &str, condition: WriteCondition) -> S3Result<()> {
        let delete = async |call: &Call<'_>| {
            let condition = condition.clone();
            let deletion = Deletion { key: key.to_owned(), condition, ..Deletion::default() };
            let deleted = call.allowed_store()?.delete_many(bucket, vec![deletion], requester(call)).await;
            Ok(deleted.into_iter().try_for_each(|deleted| deleted.map(drop))?)
        };
        self.request(InnerRequest::new(Operation::DeleteObject, Resource::Object { bucket, key }), delete)
            .await
    }

    /// Calls `perform` if the request is authorized and within the quotas. As with client requests, an
    /// operation whose permissions depend on its body has to call [`Call::authorize`] itself.
    pub async fn request<T>(
        &self,
        mut request: InnerRequest<'_>,
        perform: impl AsyncFnOnce(&Call<'_>) -> S3Result<T>,
    ) -> S3Result<T> {
        self.add_headers_of_sender(&mut request.head);
        let InnerRequest { operation, resource, head, target, values, length, is_dry_run, may_name_snapshot } =
            &request;
        let operation = *operation;
        let resource = *resource;
        let state = CallState::default();
        let buffer = Cell::default();
        state.notes.only_reads.set(is_dry_run.then_some(true));
        let (request_id, context, _permit);
        let call = match self.origin {
            Origin::Part(outer) => Call {
                caller: outer.caller.clone(),
                head,
                target,
                operation,
                resource,
                found: None,
                ..*outer
            },
            Origin::LoggedPart(outer) => Call {
                caller: outer.caller.clone(),
                signature: outer.signature,
                ..Call::new(outer.shared, head, target, operation, resource, outer.context, &state)
            },
            Origin::Job(shared, job) => {
                let find =
                    || shared.access.callers.find(job.access_key, Some(job.token), shared.env.unix_millis());
                let mut caller = find()?.0;
                let waiting_caller = caller.clone();
                let mut waiting =
                    pin!(JobPermit::wait(shared, &waiting_caller, resource.bucket(), job.goes_on));
                _permit = match poll_immediate(&mut waiting).await {
                    Some(permit) => permit?,
                    None => {
                        let permit = waiting.await?;
                        // The caller is looked up again, because it may have lost a permission during the wait.
                        caller = find()?.0;
                        permit
                    }
                };
                state.notes.job.replace(shared.options.audit.is_some().then(|| job.id.to_owned()));
                request_id = format!("{:016X}", shared.next_request_number());
                context = context_of_job(shared, job, &request_id, &buffer);
                let place = SignaturePlace::Header;
                let scheme = SignatureScheme::Version4;
                Call {
                    caller: Some(caller),
                    signature: Some(SignatureInfo { place, scheme, age_ms: Some(0) }),
                    ..Call::new(shared, head, target, operation, resource, &context, &state)
                }
            }
        };
        let mut call = Call { new_values: values, ..call };
        let started = call.env.now();
        // Boxed to keep the futures of all calling functions small.
        let result = Box::pin(async {
            if *may_name_snapshot && snapshots::may_be_named(&call) {
                Box::pin(snapshots::select(&mut call)).await?;
            }
            self.check(&call, *length).await?;
            // Only an authorized request is counted, so that a stranger cannot use up the limits of a bucket.
            let _part = if self.is_limited { Some(Box::pin(wait_for_limits(&call)).await?) } else { None };
            perform(&call).await
        })
        .await;
        if !matches!(self.origin, Origin::Part(_)) {
            log(&call, call.env.now().since(started), result.as_ref().err());
        }
        result
    }

    /// Adds the sender's headers, such as `User-Agent`, to an internal request, because policy conditions can
    /// refer to them.
    fn add_headers_of_sender(&self, head: &mut Head) {
        match self.origin {
            Origin::Part(outer) | Origin::LoggedPart(outer) => {
                for name in ["referer", "user-agent"] {
                    if let Some(value) = outer.header(name) {
                        head.add_header(name, value);
                    }
                }
            }
            Origin::Job(_, job) => {
                head.add_header("user-agent", &job.user_agent);
                head.add_header("x-amz-security-token", job.token);
            }
        }
        head.count_as_sent();
    }

    async fn check(&self, call: &Call<'_>, length: Option<u64>) -> S3Result<()> {
        call.resource.check()?;
        call.authorize_head().await?;
        if self.only.is_some_and(|only| call.look_at_bucket(|bucket| bucket.id) != Some(only)) {
            return Err(Code::NoSuchBucket.into());
        }
        check_quota(call, length).await
    }
}

async fn wait_for_limits(call: &Call<'_>) -> S3Result<PartPermit> {
    let caller = call.caller.as_deref().ok_or(Code::AccessDenied)?;
    let bucket = call.bucket_access(call.bucket()).await?;
    PartPermit::wait(call.shared, caller, call.bucket(), &bucket.limits).await
}

/// Reads the whole body of an object. Fails with `EntityTooLarge` if it is larger than `bytes_max`.
pub async fn read_whole(object: ObjectReader, bytes_max: u64) -> S3Result<Vec<u8>> {
    match object.info().size {
        size if size > bytes_max => Err(Code::EntityTooLarge
            .with_message(format!("The object has {size} bytes, and at most {bytes_max} can be read here."))),
        size => Ok(object.read(0..size).into_vec().await?),
    }
}

fn context_of_job<'a>(
    shared: &'a Shared,
    job: &JobSender<'_>,
    request_id: &'a str,
    buffer: &'a Cell<Vec<u8>>,
) -> RequestContext<'a> {
    let unix_ms = shared.env.unix_millis();
    RequestContext {
        request_id,
        host_id: &shared.host_id,
        unix_ms,
        date: shared.date(unix_ms),
        buffer,
        is_encrypted: job.is_encrypted,
        tls_version: job.tls_version,
        client: job.client,
        untrusted_proxy: None,
    }
}

/// Adds a finished request to the audit log and to the access log of its bucket.
fn log(call: &Call<'_>, took: Duration, error: Option<&S3Error>) {
    let logged_bucket = access_log::logged_bucket(call.shared, call.bucket());
    let ended = audit::Ended {
        head: call.head,
        target: call.target,
        context: call.context,
        resource: call.resource,
        operation: call.operation,
        sender: Some(&audit::Sender::new(call.caller.clone(), call.signature, call.notes)),
        took,
        timings: &Timings::default(),
        status: error.map_or(200, |error| error.code.status()),
        error,
        response_head: None,
        received_bytes: 0,
        sent_bytes: 0,
        cipher_suite: None,
    };
    audit::log(call.options.audit.as_ref(), None, &ended);
    if let Some(bucket) = logged_bucket {
        access_log::add(call.shared, &bucket, &ended);
    }
}
