//! One S3 request as its operation sees it.

use super::Shared;
use super::access::bucket::BucketAccess;
use super::response::{RequestContext, Response, ResponseBody};
use super::socket::proxy::claims_https;
use super::streams::receiver::Receiver;
use super::unfinished_buckets;
use crate::protocol::date::{self, DateText};
use crate::protocol::http::head::Head;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::http::target::{Slash, Target, encode};
use crate::protocol::limits::{SIMULATED_KEY_BYTES_MAX, SIMULATED_VALUES_MAX};
use crate::protocol::s3::auth::SignatureScheme;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::{CopySourceSyntax, Resource, bucket_of_host, split_copy_source};
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::tags::Tags;
use crate::protocol::s3::xml::writer::XmlWriter;
use buckets_engine::api::{
    BucketDocument, BucketInfo, ObjectHeaders, Retention, SettingsChange, UploadSettings, VersionId,
};
use buckets_engine::object::store::Store;
use buckets_identity::Caller;
use buckets_policy::{ConditionKey, Decision, Effort};
use bytes::Bytes;
use serde_json::Value;
use std::borrow::Cow;
use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

/// Where the signature of a request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignaturePlace {
    Header,
    /// In the query of a presigned URL.
    Query,
    /// In the form fields of a browser upload.
    Form,
}

/// How a request was signed.
#[derive(Clone, Copy, Debug)]
pub struct SignatureInfo {
    pub place: SignaturePlace,
    pub scheme: SignatureScheme,
    /// The time since the request was signed. Only known for SigV4.
    pub age_ms: Option<i64>,
}

/// The state shared by all authorization decisions for one request.
#[derive(Default)]
pub struct Decisions {
    /// The bucket against which the request is authorized. It is remembered because another bucket may take
    /// its name while the request runs.
    pub(crate) bucket_seen: RefCell<Option<Rc<BucketAccess>>>,
    /// The remaining budget of wildcard matching steps for evaluating policies.
    pub(crate) effort: Effort,
    /// Whether authorization has read an object's tags or access control list on its own, separately from the
    /// operation. Another request can change the tags or the list, or replace the object, before the
    /// operation reads or modifies the object.
    pub(crate) depend_on_object: Cell<bool>,
    /// The epoch of the snapshot that the request reads.
    pub(crate) snapshot: Cell<Option<u64>>,
    /// How both the authorization checks and the operation decode `x-amz-copy-source`.
    pub(crate) copy_source_syntax: Cell<CopySourceSyntax>,
    /// The key that the request means, if that key has fewer slashes than the key in the path.
    pub(crate) meant_key: OnceCell<String>,
}

/// Information about a request that the audit log records in addition to its head and its response.
#[derive(Default)]
pub struct AuditNotes {
    /// The first authorization decision that denied something or, if there was no denial, the first decision.
    pub(crate) decided: Cell<Option<Decided>>,
    /// Details of what the request asked for, such as the keys to delete or the source of a rename.
    pub details: RefCell<Option<Value>>,
    /// Whether the logs treat the request as read-only. If this is `None`, the HTTP method determines it.
    pub only_reads: Cell<Option<bool>>,
    /// The sender and the key of a form upload, which are in its body instead of its head.
    pub(crate) form: RefCell<Option<FormSender>>,
    /// The id of the batch job that sends the request. It is only set if there is an audit log.
    pub(crate) job: RefCell<Option<String>>,
}

/// The signer of an upload form and the object key in the form. Also used for other requests whose effective
/// key differs from the key in their path.
pub(crate) struct FormSender {
    pub(crate) caller: Option<Rc<Caller>>,
    pub(crate) key: String,
}

/// An authorization decision, and what it was based on.
#[derive(Clone, Copy, Debug)]
pub struct Decided {
    pub decision: Decision,
    /// The basis of the decision, if that was not a policy of the caller or the bucket.
    pub grant: Option<Grant>,
}

/// A basis for an authorization decision other than the policies of the caller and the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    AccessControlList,
    /// The caller created the upload.
    Initiator,
    /// A role's trust policy, which specifies who may assume the role.
    TrustPolicy,
}

impl From<Decision> for Decided {
    fn from(decision: Decision) -> Decided {
        Decided { decision, grant: None }
    }
}

impl Decided {
    /// Describes in words what the decision for this caller was based on.
    pub fn explain(&self, caller: Option<&Caller>) -> Cow<'static, str> {
        match (self.grant, caller) {
            (Some(Grant::AccessControlList), _) => "the access control list".into(),
            (Some(Grant::Initiator), _) => "whoever creates an upload may see and abort it".into(),
            (Some(Grant::TrustPolicy), _) => "the trust policy of the role".into(),
            (None, Some(caller)) => caller.explain(&self.decision).into(),
            (None, None) => buckets_identity::explain_anonymous(&self.decision).into(),
        }
    }
}

/// Inputs to policy conditions that do not come from the request's head, such as values that its body sets.
/// If `tags`, `retention` or `legal_hold` is `None`, that value is taken from the headers.
#[derive(Default)]
pub struct NewValues {
    pub tags: Option<Tags>,
    /// The keys of the tags that the request removes.
    pub removed_tags: Vec<String>,
    pub retention: Option<Retention>,
    pub legal_hold: Option<bool>,
    /// The region of a new bucket.
    pub location: Option<String>,
    /// The value of `s3:prefix` when checking whether the caller may list a given key or prefix. It replaces
    /// the `prefix` parameter of the request.
    pub listed_key: Option<String>,
    /// Whether the request appends to an existing empty object. The write offset is 0 in that case, so it
    /// does not reveal the append.
    pub appends_to_empty: bool,
    /// Whether the decision concerns the source of a rename, which has its own conditional headers.
    pub is_rename_source: bool,
    /// The epoch of a snapshot, if the decision concerns an object that the request copies or restores from
    /// that snapshot.
    pub source_snapshot: Option<u64>,
    /// Whether the decision concerns a link in a fork, but names the fork's source.
    pub is_for_fork: bool,
    /// The settings of an object in a snapshot, if the request restores that object.
    pub restored: Option<UploadSettings>,
    /// The condition key values of a simulated request, which replace those of the request that runs the
    /// simulation. A key with several values has one entry per value.
    pub simulated: Vec<(ConditionKey, String)>,
}

impl NewValues {
    /// Adds a value of a condition key to a simulation.
    pub fn add_simulated(&mut self, key: &ConditionKey, value: &str) -> S3Result<()> {
        if self.simulated.len() >= SIMULATED_VALUES_MAX || key.detail.len() > SIMULATED_KEY_BYTES_MAX {
            return Err(Code::InvalidRequest.with_message(format!(
                "A simulation can have at most {SIMULATED_VALUES_MAX} values of condition keys, and the name of a key at most \
                 {SIMULATED_KEY_BYTES_MAX} bytes."
            )));
        }
        self.simulated.push((key.clone(), value.to_owned()));
        Ok(())
    }
}

/// The per-request state that a [`Call`] borrows. It starts out empty.
#[derive(Default)]
pub struct CallState {
    decisions: Decisions,
    new_values: NewValues,
    pub notes: AuditNotes,
}

/// A routed request, with its sender once the request has been authenticated. It dereferences to the server's
/// `Shared` state, such as the store.
pub struct Call<'a> {
    pub shared: &'a Shared,
    pub head: &'a Head,
    pub target: &'a Target,
    pub operation: Operation,
    pub resource: Resource<'a>,
    /// The sender of the request, or `None` if the request is unsigned.
    pub caller: Option<Rc<Caller>>,
    pub signature: Option<SignatureInfo>,
    pub decisions: &'a Decisions,
    pub new_values: &'a NewValues,
    /// The headers of the object that is being authorized, if the object has already been read.
    pub found: Option<&'a ObjectHeaders>,
    pub context: &'a RequestContext<'a>,
    pub notes: &'a AuditNotes,
}

impl Deref for Call<'_> {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        self.shared
    }
}

impl<'a> Call<'a> {
    /// Creates a call whose sender has not been identified yet.
    pub fn new(
        shared: &'a Shared,
        head: &'a Head,
        target: &'a Target,
        operation: Operation,
        resource: Resource<'a>,
        context: &'a RequestContext<'a>,
        CallState { decisions, new_values, notes }: &'a CallState,
    ) -> Call<'a> {
        Call {
            shared,
            head,
            target,
            operation,
            resource,
            caller: None,
            signature: None,
            decisions,
            new_values,
            found: None,
            context,
            notes,
        }
    }

    /// Records an authorization decision for the audit log. The first denial is kept, or else the first
    /// decision.
    pub fn note_decision(&self, decided: Decided) {
        let is_first = self
            .notes
            .decided
            .get()
            .is_none_or(|known| known.decision.is_allowed() && !decided.decision.is_allowed());
        if is_first {
            self.notes.decided.set(Some(decided));
        }
    }

    /// Records details of what the request asked for, if the audit log or the bucket's access log is enabled, or
    /// if somebody watches the live trace. The details must not contain secrets.
    pub fn note_details(&self, details: impl FnOnce() -> Value) {
        let is_logged = |bucket: &BucketInfo| bucket.document(BucketDocument::Logging).is_some();
        if self.options.audit.is_some()
            || self.options.trace.is_watched(self.context.unix_ms)
            || self.store.look_at_bucket(self.bucket(), is_logged) == Some(true)
        {
            self.notes.details.replace(Some(details()));
        }
    }

    pub fn bucket(&self) -> &'a str {
        self.resource.bucket()
    }

    pub fn key(&self) -> &'a str {
        self.resource.key()
    }

    pub fn header(&self, name: &str) -> Option<&'a str> {
        self.head.header(name)
    }

    pub fn query(&self, name: &str) -> Option<&'a str> {
        self.target.query(name)
    }

    /// Returns `false` if the request is signed with SigV2, whose signature does not cover all query
    /// parameters. Anyone who has a URL presigned with SigV2 can add or change the parameters that are not
    /// covered.
    pub(crate) fn signs_all_parameters(&self) -> bool {
        self.signature.is_none_or(|signature| signature.scheme != SignatureScheme::Version2)
    }

    /// Calls `look` with the bucket for which the request was authorized or, if there is none yet, with this
    /// node's cached bucket of that name.
    pub(crate) fn look_at_bucket<T>(&self, look: impl FnOnce(&BucketInfo) -> T) -> Option<T> {
        match &*self.decisions.bucket_seen.borrow() {
            Some(bucket) => Some(look(&bucket.info)),
            None => self.store.look_at_bucket(self.bucket(), look),
        }
    }

    /// Returns whether the caller may see which individual users acted in a bucket. Callers outside the
    /// owner's account may see what changed, but not the identities of users.
    pub(crate) fn may_know_people(&self, bucket: &BucketInfo) -> bool {
        self.is_of_owner(bucket)
    }

    /// Returns whether the caller belongs to the account that owns the bucket.
    pub(crate) fn is_of_owner(&self, bucket: &BucketInfo) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.identity.account == bucket.owner.as_str())
    }

    /// Whether the request is from `mc` or another program with one of MinIO's SDKs.
    pub(crate) fn is_from_sdk_of_minio(&self) -> bool {
        self.header("user-agent").is_some_and(|agent| agent.starts_with("MinIO ("))
    }

    /// Returns the sender's ARN for logs, or `anonymous` if the request is unsigned.
    pub fn caller_name(&self) -> &str {
        self.caller.as_ref().map_or("anonymous", |caller| caller.identity.arn.as_str())
    }

    /// The URL of an object in the bucket, with the host that the client used.
    pub(crate) fn object_url(&self, key: &str, slash: Slash) -> String {
        let host = self.header("host").unwrap_or_default();
        let is_https = self.context.is_encrypted || self.options.is_as_minio() && claims_https(self.head);
        let scheme = if is_https { "https" } else { "http" };
        let key = encode(key, slash);
        match bucket_of_host(host, &self.options.domains) {
            Some(_) => format!("{scheme}://{host}/{key}"),
            None => format!("{scheme}://{host}{}/{}/{key}", self.head.path_prefix(), self.bucket()),
        }
    }

    pub fn start_response(&self, status: u16) -> ResponseHead {
        self.context.start_response(status)
    }

    /// A response without a body.
    pub fn empty(&self, status: u16) -> Response {
        let body = if status == 204 { ResponseBody::NoContent } else { ResponseBody::Empty };
        Response { head: self.start_response(status), body }
    }

    pub fn document(&self, xml: XmlWriter) -> Response {
        self.document_with(self.start_response(200), xml)
    }

    /// Creates an XML response from a head that already has headers.
    pub(crate) fn document_with(&self, head: ResponseHead, xml: XmlWriter) -> Response {
        Response::document(head, "application/xml", xml.into_bytes())
    }

    /// Stores one of the bucket's configuration documents, or removes it if `text` is `None`.
    pub(crate) async fn set_document(&self, document: BucketDocument, text: Option<Bytes>) -> S3Result<()> {
        let bucket = self.allowed_bucket()?;
        if unfinished_buckets::decides_access(document) && !self.is_of_set_up() {
            Box::pin(unfinished_buckets::remove_mark(&self.store, &bucket.info)).await?;
        }
        Ok(self.store.set_document(&bucket.info, document, text).await?)
    }

    /// Returns whether this is one of the requests that the node sends to itself at start-up to apply its
    /// configured set-up.
    pub fn is_of_set_up(&self) -> bool {
        self.node_admin.serves_set_up() && self.caller.as_deref().is_some_and(Caller::is_unlimited_root)
    }

    /// Describes the receiver of a long-running response. `bucket` is the bucket that the response concerns,
    /// if any.
    pub fn receiver(&self, bucket: Option<Arc<BucketInfo>>) -> Receiver {
        let with_block = |bucket: Arc<BucketInfo>| {
            let block = self.access.callers.public_access_block(bucket.owner);
            (bucket, block)
        };
        Receiver {
            caller: self.caller.clone(),
            token: self.header("x-amz-security-token").map(str::to_owned),
            bucket: bucket.map(with_block),
            audit_read: None,
        }
    }

    /// Records that a client has explicitly disabled a feature that can never be enabled here, so that
    /// reading the setting reports it as disabled.
    pub(crate) async fn note_disabled(&self, document: BucketDocument) -> S3Result<()> {
        match self.allowed_bucket()?.info.document(document) {
            Some(_) => Ok(()),
            None => self.set_document(document, Some(Bytes::from_static(b"Disabled"))).await,
        }
    }

    /// Changes the settings of the bucket.
    pub(crate) async fn change_settings(&self, change: SettingsChange) -> S3Result<()> {
        Ok(self.store.change_settings(&self.allowed_bucket()?.info, change).await?)
    }

    /// Returns the bucket for which the request was authorized, with its documents as they were at that time.
    pub fn allowed_bucket(&self) -> S3Result<Rc<BucketAccess>> {
        self.decisions.bucket_seen.borrow().clone().ok_or_else(|| Code::AccessDenied.into())
    }

    /// Returns a store bound to the bucket for which the request was authorized. Reads and writes fail if
    /// another bucket has taken the name since.
    pub fn allowed_store(&self) -> S3Result<Store> {
        Ok(self.store_of(&self.allowed_bucket()?.info))
    }

    /// Returns a store bound to `bucket`, and to the snapshot that the request reads, if any.
    pub(crate) fn store_of(&self, bucket: &BucketInfo) -> Store {
        self.store.only(bucket.id).at(self.decisions.snapshot.get())
    }

    /// Adds the request's bucket, key, upload id or conditions to an error, as S3 does for some error codes.
    /// A detail that the error already has is kept.
    pub(crate) fn with_names(&self, error: S3Error) -> S3Error {
        let (name, value) = match error.code {
            Code::BucketAlreadyExists
            | Code::BucketAlreadyOwnedByYou
            | Code::BucketNotEmpty
            | Code::NoSuchBucket
            | Code::NoSuchBucketPolicy
            | Code::NoSuchCORSConfiguration
            | Code::NoSuchLifecycleConfiguration
            | Code::NoSuchPublicAccessBlockConfiguration
            | Code::NoSuchTagSet
            | Code::NoSuchWebsiteConfiguration
            | Code::ObjectLockConfigurationNotFoundError
            | Code::OwnershipControlsNotFoundError
            | Code::QuotaExceeded
            | Code::ReplicationConfigurationNotFoundError
            | Code::ServerSideEncryptionConfigurationNotFoundError => {
                ("BucketName", self.bucket().to_owned())
            }
            Code::NoSuchKey => ("Key", self.key().to_owned()),
            Code::NoSuchUpload | Code::InvalidPart | Code::InvalidPartOrder => {
                ("UploadId", self.query("uploadId").unwrap_or_default().to_owned())
            }
            Code::PreconditionFailed => match self.sent_conditions() {
                sent if sent.is_empty() => return error,
                sent => ("Condition", sent.join(", ")),
            },
            _ => return error,
        };
        if error.details.iter().any(|(known, _)| *known == name) {
            error
        } else {
            error.with_detail(name, value)
        }
    }

    /// Returns the names of the conditional headers in the request that apply to the object in its path.
    /// Conditions on the source of a copy are not included.
    fn sent_conditions(&self) -> Vec<&'static str> {
        const NAMES: [&str; 6] = [
            "If-Match",
            "If-None-Match",
            "If-Modified-Since",
            "If-Unmodified-Since",
            "x-amz-if-match-size",
            "x-amz-if-match-last-modified-time",
        ];
        NAMES.into_iter().filter(|name| self.header(&name.to_lowercase()).is_some()).collect()
    }

    /// Returns the requested version id, or `None` for the current version.
    pub(crate) fn version(&self) -> S3Result<Option<VersionId>> {
        self.version_text().map(parse_version).transpose()
    }

    /// Returns the `versionId` parameter as it was sent. In MinIO mode, an empty value counts as absent.
    pub(crate) fn version_text(&self) -> Option<&'a str> {
        self.query("versionId").filter(|text| !text.is_empty() || !self.options.is_as_minio())
    }

    /// The source of a copy as `bucket/key`, and its version.
    pub(crate) fn copy_source(&self) -> Option<(String, Option<&'a str>)> {
        split_copy_source(self.header("x-amz-copy-source")?, self.decisions.copy_source_syntax.get())
    }
}

pub(crate) fn parse_version(text: &str) -> S3Result<VersionId> {
    let message = if text.is_empty() {
        "Version id cannot be the empty string"
    } else {
        "Invalid version id specified"
    };
    VersionId::parse(text).ok_or_else(|| S3Error::invalid_argument(message, "versionId", text))
}

/// Formats a time in Unix milliseconds for the `Last-Modified` header.
pub(crate) fn last_modified(unix_ms: u64) -> DateText<29> {
    date::imf_fixdate(unix_ms / 1000)
}

/// Adds the `x-amz-version-id` header if there is a version.
pub(crate) fn version_header(head: &mut ResponseHead, version: Option<VersionId>) {
    if let Some(version) = version {
        head.header("x-amz-version-id", &version.to_string());
    }
}

/// Adds `x-amz-version-id` for a newly uploaded version. As on AWS, the header is omitted for the version
/// `null`, although a copy does report that version.
pub(crate) fn new_version_header(head: &mut ResponseHead, version: Option<VersionId>) {
    version_header(head, version.filter(|version| *version != VersionId::Null));
}
