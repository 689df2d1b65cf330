//! The values of policy condition keys for an S3 request.

use crate::protocol::date;
use crate::protocol::http::conditions::unquoted;
use crate::protocol::limits::LIST_KEYS_MAX;
use crate::protocol::s3::auth::SignatureScheme;
use crate::protocol::s3::lock_headers::{hold_name, mode_name};
use crate::protocol::s3::object_headers::{AES256, REDIRECT_LOCATION, header_of, kms_method, write_offset};
use crate::protocol::s3::request_headers::SNAPSHOT_VERSION;
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::tags::Tags;
use crate::server::call::{Call, SignaturePlace};
use crate::server::snapshot_names;
use buckets_engine::api::{
    BucketDocument, BucketInfo, EncryptionScheme, ObjectHeaders, STORAGE_CLASS, Snapshot, UploadSettings,
    VersionId,
};
use buckets_policy::{Action, ConditionKey, Context, KeyName, Value};
use std::cell::OnceCell;

/// The multipart upload that a request continues, completes, aborts or lists. The settings of the resulting
/// object were specified when the upload was created, and later requests cannot specify them again. A restore
/// from a snapshot also uses `Present`, with the settings of the restored object.
pub(crate) enum ContinuedUpload {
    None,
    Present(UploadSettings),
    /// The upload does not exist, usually because it was completed or aborted, so the request writes nothing.
    Ended,
}

/// The condition keys of a request.
pub(crate) struct RequestKeys<'a> {
    call: &'a Call<'a>,
    /// The tags of the object that the request is about, if they were read.
    existing_tags: Tags,
    /// See [`Context::hides_existing_tags`].
    hides_existing_tags: bool,
    /// The tags of the request's bucket, if they were read.
    bucket_tags: Option<&'a Tags>,
    has_abac: bool,
    version: Option<String>,
    tags_of_headers: OnceCell<Tags>,
    copy_source: OnceCell<Option<String>>,
    /// If the request addresses a snapshot, the bucket names under which clients can read that snapshot. See
    /// [`Context::snapshot_names`].
    snapshot_names: Vec<String>,
    snapshot_sources: OnceCell<Vec<String>>,
    upload: &'a ContinuedUpload,
    /// Whether the action being decided reads an object or its tags. Such decisions are made not only for
    /// GetObject, but also for archives, listings and copies.
    reads_object: bool,
    /// Whether the action being decided is `s3:PutObject`.
    puts_object: bool,
}

/// The maximum length of `User-Agent` and `Referer` in conditions. Longer values are truncated, because
/// matching them takes time.
const TEXT_BYTES_MAX: usize = 4 << 10;
const DAY_MS: u64 = 24 * 3600 * 1000;

/// Whether the condition key corresponds to an ACL header (`x-amz-acl` or `x-amz-grant-*`).
fn is_of_acl(name: KeyName) -> bool {
    matches!(
        name,
        KeyName::S3XAmzAcl
            | KeyName::S3XAmzGrantFullControl
            | KeyName::S3XAmzGrantRead
            | KeyName::S3XAmzGrantReadAcp
            | KeyName::S3XAmzGrantWrite
            | KeyName::S3XAmzGrantWriteAcp
    )
}

/// Whether the header or parameter behind the condition key `name` has any effect on this operation. A client
/// must not be able to satisfy a condition with a value that the server ignores.
fn has_effect(name: KeyName, call: &Call<'_>) -> bool {
    let operation = call.operation;
    let writes_object =
        matches!(operation, Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload);
    let lists_objects = matches!(
        operation,
        Operation::ListObjects | Operation::ListObjectsV2 | Operation::ListObjectVersions
    );
    // An append changes only the body of an object, so headers with settings for a new object have no effect.
    let is_append = || {
        operation == Operation::PutObject
            && (call.new_values.appends_to_empty || matches!(write_offset(call.head), Ok(Some(1..))))
    };
    match name {
        KeyName::S3CopySource | KeyName::S3XAmzMetadataDirective => {
            matches!(operation, Operation::CopyObject | Operation::UploadPartCopy)
        }
        // The zip file of a link is authorized folder by folder, like the link's pages.
        KeyName::S3Delimiter => {
            lists_objects || operation == Operation::ListMultipartUploads || call.link().is_some()
        }
        KeyName::S3MaxKeys => lists_objects,
        KeyName::S3AnnotationPrefix | KeyName::S3MaxAnnotationResults => {
            operation == Operation::ListObjectAnnotations
        }
        KeyName::S3Prefix => {
            lists_objects
                || matches!(
                    operation,
                    Operation::GetBucketArchive
                        | Operation::GetBucketChanges
                        | Operation::ListMultipartUploads
                        | Operation::ListenBucketNotification
                )
        }
        // DeleteObjects is excluded, because its conditions are in its body. UploadPart and UploadPartCopy
        // are included although they do not evaluate these headers. That is harmless, because nobody sees the
        // parts before the upload is completed.
        KeyName::S3IfMatch | KeyName::S3IfNoneMatch => {
            writes_object
                || matches!(
                    operation,
                    Operation::CompleteMultipartUpload
                        | Operation::DeleteObject
                        | Operation::RenameObject
                        | Operation::UploadPart
                        | Operation::UploadPartCopy
                )
        }
        // ACL headers apply to new objects, and also to buckets and existing objects.
        name if is_of_acl(name) => {
            (writes_object && !is_append())
                || matches!(
                    operation,
                    Operation::CreateBucket | Operation::PutBucketAcl | Operation::PutObjectAcl
                )
        }
        // Encryption headers also have an effect on an append, which fails if the object is encrypted
        // differently.
        KeyName::S3XAmzServerSideEncryption | KeyName::S3XAmzServerSideEncryptionAwsKmsKeyId => writes_object,
        // The SSE-C header has an effect on the operations below, which fail if the client's key differs from
        // the key of the object or upload.
        KeyName::S3XAmzServerSideEncryptionCustomerAlgorithm => {
            writes_object
                || matches!(
                    operation,
                    Operation::CompleteMultipartUpload
                        | Operation::GetObject
                        | Operation::GetObjectAttributes
                        | Operation::HeadObject
                        | Operation::ListParts
                        | Operation::RenameObject
                        | Operation::SelectObjectContent
                        | Operation::UploadPart
                        | Operation::UploadPartCopy
                )
        }
        name if KeyName::OF_NEW_OBJECT.contains(&name) => writes_object && !is_append(),
        _ => true,
    }
}

impl<'a> RequestKeys<'a> {
    /// `version` is the version that the decision applies to, or `None` for the current version. `object`
    /// contains the object's headers, if they are known.
    pub(crate) fn new(
        call: &'a Call<'a>,
        version: Option<VersionId>,
        object: Option<&ObjectHeaders>,
    ) -> RequestKeys<'a> {
        let existing_tags = object.map(Tags::of_object).unwrap_or_default();
        let version = version.map(|version| version.to_string());
        RequestKeys {
            call,
            existing_tags,
            hides_existing_tags: false,
            bucket_tags: None,
            has_abac: false,
            version,
            tags_of_headers: OnceCell::new(),
            copy_source: OnceCell::new(),
            snapshot_names: Vec::new(),
            snapshot_sources: OnceCell::new(),
            upload: &ContinuedUpload::None,
            reads_object: false,
            puts_object: false,
        }
    }

    pub(crate) fn for_action(self, action: Action) -> RequestKeys<'a> {
        let reads_object = matches!(
            action,
            Action::GetObject
                | Action::GetObjectTagging
                | Action::GetObjectVersion
                | Action::GetObjectVersionTagging
        );
        RequestKeys { reads_object, puts_object: action == Action::PutObject, ..self }
    }

    pub(crate) fn with_hidden_tags(self, hides_existing_tags: bool) -> RequestKeys<'a> {
        RequestKeys { hides_existing_tags, ..self }
    }

    pub(crate) fn of_upload(self, upload: &'a ContinuedUpload) -> RequestKeys<'a> {
        RequestKeys { upload, ..self }
    }

    pub(crate) fn in_bucket(self, bucket: &BucketInfo, tags: &'a Tags) -> RequestKeys<'a> {
        let name = bucket.name.as_str();
        let has_abac = !tags.is_empty() && bucket.document(BucketDocument::Abac).is_some();
        let names_of =
            |epoch| snapshot_names::names_of(&self.call.store, name, |_, snapshot| snapshot.epoch == epoch);
        let snapshot_names = self.call.decided_snapshot().map(names_of).unwrap_or_default();
        RequestKeys { bucket_tags: Some(tags), has_abac, snapshot_names, ..self }
    }

    /// Returns the header `name` for the condition key `of`, unless the operation ignores the header.
    fn header(&self, of: KeyName, name: &str) -> Option<&'a str> {
        let value = self.call.header(name)?;
        has_effect(of, self.call).then_some(value)
    }

    /// Returns the query parameter `name` for the condition key `of`, unless the operation ignores the
    /// parameter.
    fn parameter(&self, of: KeyName, name: &str) -> Option<&'a str> {
        let value = self.call.query(name)?;
        has_effect(of, self.call).then_some(value)
    }

    /// Returns the copy source normalized to `bucket/key`, however the client has written it.
    fn copy_source(&self) -> Option<&str> {
        let read = || {
            let path = self.call.copy_source()?.0;
            if !has_effect(KeyName::S3CopySource, self.call) {
                return None;
            }
            let of_snapshot = path.split_once('/').and_then(|(name, key)| {
                snapshot_names::split_name(&self.call.store, name)
                    .map(|(bucket, _)| format!("{bucket}/{key}"))
            });
            Some(of_snapshot.unwrap_or(path))
        };
        self.copy_source.get_or_init(read).as_deref()
    }

    /// If the request copies from a snapshot, returns the copy source spelled with each name of that
    /// snapshot. See [`Context::snapshot_sources`].
    fn sources_in_snapshot(&self) -> Option<Vec<String>> {
        let call = self.call;
        let store = &self.call.store;
        let (path, _) = call.copy_source()?;
        if !has_effect(KeyName::S3CopySource, call) {
            return None;
        }
        let (name, key) = path.split_once('/')?;
        let of_header = || Some((name, call.header(SNAPSHOT_VERSION)?));
        let (bucket, text) = snapshot_names::split_name(store, name).or_else(of_header)?;
        let is_named = |bucket: &BucketInfo, snapshot: &Snapshot| {
            let named = bucket.settings.sharing.as_ref().and_then(|sharing| sharing.snapshot_named(text));
            named.is_some_and(|named| named.epoch == snapshot.epoch)
        };
        let mut names = snapshot_names::names_of(store, bucket, is_named);
        // The name that the client sent is always included, because this node may not know the snapshot yet.
        names.push(format!("{bucket}{}{text}", snapshot_names::INFIX));
        Some(names.iter().map(|name| format!("{name}/{key}")).collect())
    }

    /// Returns the tags that the request sets on a bucket.
    fn new_bucket_tags(&self) -> Option<&Tags> {
        let is_for_bucket = matches!(
            self.call.operation,
            Operation::CreateBucket | Operation::PutBucketTagging | Operation::S3Control
        );
        if is_for_bucket { self.call.new_values.tags.as_ref() } else { None }
    }

    fn new_tags(&self) -> &Tags {
        // A copy inherits the tags of its source, unless the tagging directive is `REPLACE`.
        let takes_over = self.call.operation == Operation::CopyObject
            && self.call.header("x-amz-tagging-directive") != Some("REPLACE");
        let header = || match self.upload {
            ContinuedUpload::Present(upload) => Some(Tags::of_object(&upload.headers)),
            _ if takes_over => None,
            _ => {
                let text = self.header(KeyName::S3RequestObjectTag, "x-amz-tagging");
                text.and_then(|text| Tags::from_header(text).ok())
            }
        };
        let of_headers = || self.tags_of_headers.get_or_init(|| header().unwrap_or_default());
        self.call.new_values.tags.as_ref().unwrap_or_else(of_headers)
    }

    /// Returns when the retention that the request sets expires, in Unix milliseconds.
    fn retained_until(&self) -> Option<u64> {
        let header = || {
            let of = KeyName::S3ObjectLockRetainUntilDate;
            let until = self.header(of, "x-amz-object-lock-retain-until-date")?;
            u64::try_from(date::parse_iso8601_millis(until)?).ok()
        };
        let retention = match self.upload {
            ContinuedUpload::Present(upload) => {
                return upload.lock.retention.map(|retention| retention.until_unix_ms);
            }
            _ => self.call.new_values.retention,
        };
        retention.map(|retention| retention.until_unix_ms).or_else(header)
    }

    fn text(&self, key: &ConditionKey) -> Option<&str> {
        let text = self.whole_text(key)?;
        // Only `Referer` and `User-Agent` are truncated. Truncating another value, such as an `x-amz-grant-*`
        // header, could cut off a grant that a policy denies.
        if !matches!(key.name, KeyName::AwsReferer | KeyName::AwsUserAgent) {
            return Some(text);
        }
        Some(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
    }

    fn text_of_upload<'u>(&'u self, upload: &'u UploadSettings, key: &ConditionKey) -> Option<&'u str> {
        // As with CopyObject, the encryption that a copy gets because of its source does not count as requested.
        let requested = if upload.has_late_key { None } else { upload.encryption.as_ref() };
        match (key.name, requested) {
            (KeyName::S3RequestObjectTag, _) => self.new_tags().get(&key.detail),
            (KeyName::S3ObjectLockMode, _) => {
                upload.lock.retention.map(|retention| mode_name(retention.mode))
            }
            (KeyName::S3ObjectLockLegalHold, _) => upload.lock.legal_hold.map(hold_name),
            (KeyName::S3XAmzWebsiteRedirectLocation, _) => header_of(&upload.headers, REDIRECT_LOCATION),
            (KeyName::S3XAmzStorageClass, _) => header_of(&upload.headers, STORAGE_CLASS),
            (KeyName::S3XAmzServerSideEncryption, Some(EncryptionScheme::S3)) => Some(AES256),
            (KeyName::S3XAmzServerSideEncryption, Some(EncryptionScheme::Kms { has_two_layers, .. })) => {
                Some(kms_method(*has_two_layers))
            }
            (KeyName::S3XAmzServerSideEncryptionAwsKmsKeyId, Some(EncryptionScheme::Kms { key_id, .. })) => {
                Some(key_id.as_str()).filter(|key_id| !key_id.is_empty())
            }
            _ => None,
        }
    }

    fn whole_text(&self, key: &ConditionKey) -> Option<&str> {
        let call = self.call;
        if let ContinuedUpload::Present(upload) = self.upload
            && KeyName::OF_NEW_OBJECT.contains(&key.name)
        {
            return self.text_of_upload(upload, key);
        }
        match key.name {
            KeyName::AwsReferer => call.header("referer"),
            KeyName::AwsUserAgent => call.header("user-agent"),
            KeyName::AwsRequestedRegion => Some(&call.options.region),
            KeyName::AwsRequestTag => self.new_bucket_tags()?.get_in_any_case(&key.detail),
            KeyName::AwsResourceTag | KeyName::S3BucketTag if !self.has_abac => None,
            KeyName::AwsResourceTag | KeyName::S3BucketTag => self.bucket_tag(&key.detail),
            KeyName::S3AuthType => call.signature.map(|signature| match signature.place {
                SignaturePlace::Header => "REST-HEADER",
                SignaturePlace::Query => "REST-QUERY-STRING",
                SignaturePlace::Form => "POST",
            }),
            KeyName::S3TlsVersion => call.context.tls_version,
            KeyName::S3SignatureVersion => call.signature.map(|signature| signature.scheme.name()),
            KeyName::S3CopySource => self.copy_source(),
            KeyName::S3Delimiter => self.parameter(key.name, "delimiter"),
            KeyName::S3Prefix => {
                call.new_values.listed_key.as_deref().or_else(|| self.parameter(key.name, "prefix"))
            }
            KeyName::S3MaxKeys => self.parameter(key.name, "max-keys"),
            KeyName::S3AnnotationPrefix => self.parameter(key.name, "annotation-prefix"),
            KeyName::S3MaxAnnotationResults => self.parameter(key.name, "max-annotation-results"),
            KeyName::S3VersionId => self.version.as_deref(),
            KeyName::S3LocationConstraint => {
                self.call.new_values.location.as_deref().filter(|location| !location.is_empty())
            }
            KeyName::S3IfMatch if call.new_values.is_rename_source => {
                call.header("x-amz-rename-source-if-match")
            }
            KeyName::S3IfMatch => self.header(key.name, "if-match").filter(|etags| !etags.trim().is_empty()),
            // `s3:if-none-match` asserts that a write replaces nothing. So the key has no value for the
            // source of a rename, because the source is deleted. It also has no value if the header contains
            // an ETag instead of `*`.
            KeyName::S3IfNoneMatch if call.new_values.is_rename_source => None,
            KeyName::S3IfNoneMatch => {
                self.header(key.name, "if-none-match").filter(|etags| unquoted(etags) == "*")
            }
            KeyName::S3ExistingObjectTag => self.existing_tags.get(&key.detail),
            KeyName::S3RequestObjectTag => self.new_tags().get(&key.detail),
            KeyName::S3ObjectLockMode => match self.call.new_values.retention {
                Some(retention) => Some(mode_name(retention.mode)),
                None => self.header(key.name, "x-amz-object-lock-mode"),
            },
            KeyName::S3ObjectLockLegalHold => match self.call.new_values.legal_hold {
                Some(is_held) => Some(hold_name(is_held)),
                None => self.header(key.name, "x-amz-object-lock-legal-hold"),
            },
            // The source of a copy has its own SSE-C headers, so a decision about reading the source must not
            // use the headers of the target.
            KeyName::S3XAmzServerSideEncryptionCustomerAlgorithm
                if self.reads_object
                    && matches!(call.operation, Operation::CopyObject | Operation::UploadPartCopy) =>
            {
                call.header("x-amz-copy-source-server-side-encryption-customer-algorithm")
            }
            // `x-amz-content-sha256` counts only with a version 4 signature in the headers. In other requests
            // it need not be signed, or correct.
            KeyName::S3XAmzContentSha256 => {
                let is_signed_in_header = call.signature.is_some_and(|signature| {
                    signature.scheme == SignatureScheme::Version4 && signature.place == SignaturePlace::Header
                });
                if is_signed_in_header { call.header("x-amz-content-sha256") } else { None }
            }
            // All other `s3:x-amz-*` condition keys are named after their headers.
            name => name
                .text()
                .strip_prefix("s3:")
                .filter(|name| name.starts_with("x-amz-"))
                .and_then(|header| self.header(name, header)),
        }
    }
}

impl Context for RequestKeys<'_> {
    fn was_checked(&self, name: KeyName) -> bool {
        match self.upload {
            ContinuedUpload::None => false,
            ContinuedUpload::Present(_) if self.call.new_values.restored.is_some() => false,
            ContinuedUpload::Present(_) => is_of_acl(name) || name == KeyName::S3XAmzStorageClass,
            ContinuedUpload::Ended => KeyName::OF_NEW_OBJECT.contains(&name),
        }
    }

    fn is_fixed(&self, name: KeyName) -> bool {
        let is_of_link =
            self.call.signature.is_some_and(|signature| signature.scheme == SignatureScheme::Link);
        let values = self.call.new_values;
        match name {
            KeyName::S3ExistingObjectTag if self.call.found.is_some() => true,
            // The visitor of a link chooses only the connection, two headers, and a place below the linked folder.
            KeyName::AwsSourceIp
            | KeyName::AwsSecureTransport
            | KeyName::S3TlsVersion
            | KeyName::AwsReferer
            | KeyName::AwsUserAgent
            | KeyName::S3Prefix
            | KeyName::S3Delimiter
            | KeyName::S3MaxKeys
            | KeyName::S3ExistingObjectTag
                if is_of_link =>
            {
                false
            }
            KeyName::S3Prefix if values.listed_key.is_some() => true,
            _ => is_of_link || values.simulated.iter().any(|(key, _)| key.name == name),
        }
    }

    fn hides_existing_tags(&self) -> bool {
        self.hides_existing_tags
    }

    fn hides_bucket_tags(&self) -> bool {
        !self.has_abac && self.bucket_tags.is_some_and(|tags| !tags.is_empty())
    }

    fn bucket_tag(&self, key: &str) -> Option<&str> {
        self.bucket_tags?.get_in_any_case(key)
    }

    fn is_for_fork(&self) -> bool {
        self.call.new_values.is_for_fork
    }

    fn replaces(&self, key: &ConditionKey) -> bool {
        self.call.new_values.simulated.iter().any(|(known, _)| known.is_same(key))
    }

    fn snapshot_names(&self) -> &[String] {
        &self.snapshot_names
    }

    fn snapshot_sources(&self) -> &[String] {
        self.snapshot_sources.get_or_init(|| self.sources_in_snapshot().unwrap_or_default())
    }

    fn value(&self, key: &ConditionKey, nth: usize) -> Option<Value<'_>> {
        if self.replaces(key) {
            let mut values = self.call.new_values.simulated.iter().filter(|(known, _)| known.is_same(key));
            return values.nth(nth).map(|(_, value)| Value::Text(value));
        }
        // Decisions about reading an object ignore the condition keys of listings and writes. Otherwise a
        // listing, an archive or a copy could use these keys to satisfy a condition, and read an object that
        // GetObject could not.
        let is_of_listing = matches!(key.name, KeyName::S3Delimiter | KeyName::S3MaxKeys | KeyName::S3Prefix);
        let is_of_write = matches!(key.name, KeyName::S3IfMatch | KeyName::S3IfNoneMatch);
        if self.reads_object && (is_of_listing || is_of_write || KeyName::OF_NEW_OBJECT.contains(&key.name)) {
            return None;
        }
        match key.name {
            KeyName::S3RequestObjectTagKeys => return self.new_tags().keys().nth(nth).map(Value::Text),
            KeyName::AwsTagKeys => {
                let removed = self.call.new_values.removed_tags.get(nth).map(String::as_str);
                let added = self.new_bucket_tags().and_then(|tags| tags.keys().nth(nth));
                return added.or(removed).map(Value::Text);
            }
            _ => {}
        }
        if nth > 0 {
            return None;
        }
        let number = |number: u64| Some(Value::Number(i64::try_from(number).unwrap_or(i64::MAX)));
        match key.name {
            KeyName::S3SignatureAge => self.call.signature?.age_ms.map(Value::Number),
            // A listing without `max-keys` uses the default limit, so conditions see that value.
            KeyName::S3MaxKeys
                if has_effect(key.name, self.call)
                    && self.call.query("max-keys").is_none_or(str::is_empty) =>
            {
                number(u64::from(LIST_KEYS_MAX))
            }
            KeyName::S3ObjectLockRetainUntilDate => {
                Some(Value::Date(i64::try_from(self.retained_until()?).unwrap_or(i64::MAX)))
            }
            KeyName::S3ObjectLockRemainingRetentionDays => {
                number(self.retained_until()?.saturating_sub(self.call.context.unix_ms).div_ceil(DAY_MS))
            }
            KeyName::S3ObjectCreationOperation => {
                let is_of_part = matches!(
                    self.call.operation,
                    Operation::CreateMultipartUpload | Operation::UploadPart | Operation::UploadPartCopy
                );
                self.puts_object.then_some(Value::Flag(!is_of_part))
            }
            // Multi-factor authentication is not supported, so the value is never true.
            KeyName::AwsMultiFactorAuthPresent => {
                self.call.caller.as_ref()?.could_have_second_factor().then_some(Value::Flag(false))
            }
            KeyName::AwsTokenIssueTime => {
                let issued_unix_ms = self.call.caller.as_ref()?.issued_unix_ms?;
                i64::try_from(issued_unix_ms).ok().map(Value::Date)
            }
            _ => self.text(key).map(Value::Text),
        }
    }
}
