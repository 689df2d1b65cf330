//! The source of a copy and the conditions on it.

use crate::protocol::http::conditions::{ConditionResult, Conditions};
use crate::protocol::s3::error::{Cause, Code, S3Error, S3Result};
use crate::protocol::s3::names::{CopySourceSyntax, Resource, check_key, is_bucket_name, split_copy_source};
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::request_headers::SNAPSHOT_VERSION;
use crate::server::authorize::Subject;
use crate::server::call::{Call, parse_version};
use crate::server::op::{encryption, snapshots, write_condition};
use crate::server::snapshot_names;
use buckets_engine::api::{ObjectError, ObjectInfo, VersionId};
use buckets_engine::object::get::ObjectReader;
use buckets_engine::object::store::Store;
use buckets_policy::Action;
use serde_json::json;

/// The object that `x-amz-copy-source` names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CopySource {
    pub(crate) bucket: String,
    pub(crate) key: String,
    pub(crate) version: Option<VersionId>,
    /// The name or version of a snapshot of the bucket, if the source is read from a snapshot.
    snapshot: Option<String>,
}

impl CopySource {
    pub(crate) fn of_request(call: &Call<'_>) -> S3Result<CopySource> {
        let header = call.header("x-amz-copy-source").unwrap_or_default();
        let source = CopySource::parse(header, call.decisions.copy_source_syntax.get())?;
        snapshots::refuse_ambiguous_name(call, &source.bucket)?;
        let of_name = snapshot_names::split_name(&call.store, &source.bucket);
        let (bucket, snapshot) = match (of_name, snapshots::signed_header(call, SNAPSHOT_VERSION)?) {
            (None, None) => return Ok(source),
            (Some(named), None) => named,
            (None, Some(snapshot)) => (source.bucket.as_str(), snapshot),
            (Some(_), Some(snapshot)) => {
                let message = "The copy source names a snapshot already.";
                return Err(S3Error::invalid_argument(message, SNAPSHOT_VERSION, snapshot));
            }
        };
        call.note_details(|| json!({ "sourceSnapshot": snapshot }));
        Ok(CopySource { bucket: bucket.to_owned(), snapshot: Some(snapshot.to_owned()), ..source })
    }

    /// Parses `bucket/key`, percent-encoded, with or without a leading slash and a version.
    fn parse(header: &str, syntax: CopySourceSyntax) -> S3Result<CopySource> {
        let invalid = || {
            let message = "Copy Source must mention the source bucket and key: sourcebucket/sourcekey";
            S3Error::invalid_argument(message, "x-amz-copy-source", header)
        };
        let (path, version) = split_copy_source(header, syntax).ok_or_else(invalid)?;
        let (bucket, key) = path.split_once('/').ok_or_else(invalid)?;
        if key.is_empty() {
            return Err(invalid());
        }
        if !is_bucket_name(bucket) && !snapshot_names::may_be_name(bucket) {
            return Err(Code::InvalidBucketName.with_detail("BucketName", bucket));
        }
        check_key(key)?;
        let version = version.map(parse_version).transpose()?;
        Ok(CopySource { bucket: bucket.to_owned(), key: key.to_owned(), version, snapshot: None })
    }

    /// Opens the source, if the conditions on it are met.
    pub(crate) async fn open(&self, call: &Call<'_>) -> S3Result<ObjectReader> {
        let action = if self.version.is_some() { Action::GetObjectVersion } else { Action::GetObject };
        // The bucket's id is fixed before authorization, so that a bucket that is later created with this
        // name is never read.
        let bucket = call.bucket_access(&self.bucket).await?;
        let store = call.store.only(bucket.info.id);
        let of_snapshot = match &self.snapshot {
            Some(text) => Some(Box::pin(self.open_in_snapshot(store.clone(), text)).await),
            None => None,
        };
        match &of_snapshot {
            Some(Ok(object)) => Box::pin(self.check(call, action, object.info())).await?,
            Some(Err(error)) => Box::pin(self.check_missing(call, action, error)).await?,
            None => call.check(action, self.subject()).await?,
        }
        call.check_expected_owner("x-amz-source-expected-bucket-owner", &bucket)?;
        let opened = match of_snapshot {
            Some(opened) => opened,
            None => store.open_to_copy(&self.bucket, &self.key, self.version).await,
        };
        let is_deleted = matches!(opened, Err(ObjectError::DeleteMarker { .. })) && self.version.is_none();
        if is_deleted || matches!(opened, Err(ObjectError::NoSuchKey)) {
            // A caller that may not list the bucket must not find out which keys exist either.
            call.may_know_key(self.subject()).await?;
        }
        let object = opened.map_err(|error| {
            match error {
            ObjectError::DeleteMarker { .. } if self.version.is_some() => Code::InvalidRequest.with_message(
                "The source of a copy request may not specifically refer to a delete marker by version id.",
            ).caused_by(Cause::CopiedDeleteMarker),
            ObjectError::NoSuchBucket => Code::NoSuchBucket.with_detail("BucketName", &self.bucket),
            error => error_of_object(&self.key, self.version, error),
        }
        })?;
        call.check_found(action, self.subject(), object.info()).await?;
        let key = encryption::copy_source_key(call)?;
        encryption::check_key(object.info().encryption.as_ref(), key.as_ref())?;
        let object = match key {
            Some(key) => object.unlocked_by(key),
            None => object,
        };
        let info = object.info();
        for name in ["x-amz-copy-source-if-match", "x-amz-copy-source-if-none-match"] {
            // Called only to validate the header. The value is not used here.
            write_condition::header(call.head, name)?;
        }
        let conditions = Conditions::of_copy_source(call.head, call.context.unix_seconds());
        match conditions.evaluate(&info.etag, info.modified_unix_ms) {
            ConditionResult::Met => {
                call.audit_read(&self.bucket, &self.key, info.version);
                Ok(object)
            }
            // `NotModified` lets the client of a GET use its cached object. A copy has no such fallback, so
            // `NotModified` is a failure too.
            ConditionResult::NotModified(condition) | ConditionResult::Failed(condition) => {
                let name = format!("x-amz-copy-source-{condition}");
                Err(Code::PreconditionFailed.with_detail("Condition", name))
            }
        }
    }

    /// Fails with `AccessDenied` unless the caller may perform `action` on the opened source.
    pub(crate) async fn check(&self, call: &Call<'_>, action: Action, opened: &ObjectInfo) -> S3Result<()> {
        let call = call.about(&opened.headers);
        let Some(text) = &self.snapshot else { return call.check(action, self.subject()).await };
        let values = snapshots::about(&call, &self.bucket, text).await?;
        call.with_values(&values).check(action, self.subject()).await
    }

    /// Fails with `AccessDenied` unless the caller may know why the source could not be opened in its snapshot.
    async fn check_missing(&self, call: &Call<'_>, action: Action, error: &ObjectError) -> S3Result<()> {
        call.check(action, self.subject()).await?;
        if matches!(error, ObjectError::NoSuchSnapshot) {
            return Ok(());
        }
        let Some(text) = self.snapshot.as_ref() else {
            return Ok(());
        };
        let values = snapshots::about(call, &self.bucket, text).await?;
        let call = call.with_values(&values);
        call.check(action, self.subject()).await?;
        match error {
            ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. } => {
                call.may_know_key(self.subject()).await
            }
            _ => Ok(()),
        }
    }

    async fn open_in_snapshot(&self, store: Store, text: &str) -> Result<ObjectReader, ObjectError> {
        let epoch = store.snapshot_named(&self.bucket, text).await?.epoch;
        store.at(Some(epoch)).open_to_copy(&self.bucket, &self.key, self.version).await
    }

    /// Returns the source as the subject of permission checks.
    pub(crate) fn subject(&self) -> Subject<'_> {
        Subject { bucket: &self.bucket, key: &self.key, version: self.version, is_new: false }
    }

    /// Whether the source is the same object as the target `resource`. A source with a version id or in a
    /// snapshot counts as a different object.
    pub(crate) fn is(&self, resource: &Resource<'_>) -> bool {
        self.bucket == resource.bucket()
            && self.key == resource.key()
            && self.version.is_none()
            && self.snapshot.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_read_in_the_forms_that_clients_send() {
        for (header, expected) in [
            ("bucket/key", Ok(("bucket", "key"))),
            ("/bucket/key", Ok(("bucket", "key"))),
            ("/bucket/a%20b/c+d%2Be", Ok(("bucket", "a b/c d+e"))),
            ("bucket%2Fkey", Ok(("bucket", "key"))),
            ("bucket//key", Ok(("bucket", "/key"))),
            ("bucket/key?versionId=null", Ok(("bucket", "key"))),
            ("bucket/key%3FversionId=1", Ok(("bucket", "key?versionId=1"))),
            ("bucket/key?versionId=1", Err(Code::InvalidArgument)),
            ("bucket", Err(Code::InvalidArgument)),
            ("bucket/", Err(Code::InvalidArgument)),
            ("/", Err(Code::InvalidArgument)),
            ("", Err(Code::InvalidArgument)),
            ("bucket/%zz", Err(Code::InvalidArgument)),
            ("B/key", Err(Code::InvalidBucketName)),
        ] {
            let source = CopySource::parse(header, CopySourceSyntax::Aws).map_err(|error| error.code);
            let expected = expected.map(|(bucket, key): (&str, &str)| CopySource {
                bucket: bucket.to_owned(),
                key: key.to_owned(),
                version: header.ends_with("?versionId=null").then_some(VersionId::Null),
                snapshot: None,
            });
            assert_eq!(source, expected, "{header}");
        }
    }
}
