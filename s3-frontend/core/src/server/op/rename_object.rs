//! RenameObject: moves an object to another key in its bucket.

use crate::protocol::http::conditions::{ConditionResult, Conditions, EtagList};
use crate::protocol::http::target::decode_key;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::check_key;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues};
use crate::server::local_headers::{NEW_CONTENT_TYPE, local_header};
use crate::server::logs::requester::requester;
use crate::server::op::{encryption, write_condition};
use crate::server::response::Response;
use buckets_engine::api::{ObjectError, ObjectInfo, RenameRequest, VersionId, Versioning, WriteCondition};
use buckets_policy::Action;
use serde_json::json;
use std::cell::Cell;

const SOURCE: &str = "x-amz-rename-source";
const TOKEN: &str = "x-amz-client-token";
const TOKEN_BYTES_MAX: usize = 64;

pub(crate) async fn rename_object(call: &Call<'_>) -> S3Result<Response> {
    let header = call.header(SOURCE).unwrap_or_default();
    let Source { key: from, other } = Source::parse(call.bucket(), header)?;
    let from = call.meant_key(call.bucket(), &from).await?.into_owned();
    call.note_details(|| json!({ "renameSource": from }));
    if from == call.key() {
        return Err(Code::InvalidRequest.with_message("The object already has this key."));
    }
    let source = Subject { bucket: call.bucket(), key: &from, version: None, is_new: false };
    check_source(call, source).await?;
    let depends_on_object = call.decisions.depend_on_object.get();
    let bucket = call.allowed_bucket()?;
    let mut allowed = None;
    if depends_on_object && let Some(found) = call.existing_object(&bucket, source).await? {
        check_source(&call.about(&found.headers), source).await?;
        allowed = Some(found.seen);
    }
    // `other` is a second key that an ambiguous `x-amz-rename-source` could mean. It is ignored if it equals
    // the target key, because no client means to rename an object to its own key. Also, a retried request
    // would find the renamed object under that key, and fail as ambiguous.
    if let Some(other) = other.filter(|other| other != call.key()) {
        let message = "The rename source could mean either of two objects. Use the form /BUCKET/KEY, which is never ambiguous.";
        let is_ambiguous = || S3Error::invalid_argument(message, SOURCE, header);
        // A caller that may not read the other object must not find out whether it exists either.
        let of_other = Subject { key: &other, ..source };
        call.check(Action::GetObject, of_other).await.map_err(|_| is_ambiguous())?;
        match call.store.head(call.bucket(), &other, None).await {
            Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => {}
            Err(error) => return Err(error.into()),
            Ok(_) => return Err(is_ambiguous()),
        }
    }
    call.check_repeated_removal(&from, |other| other == call.key()).await?;
    let customer_key = encryption::customer_key(call)?;
    let request = RenameRequest {
        bucket: call.bucket().to_owned(),
        from: from.clone(),
        to: call.key().to_owned(),
        condition: target_condition(call)?,
        customer_key: customer_key.clone(),
        token: token(call)?,
        requester: requester(call),
    };
    let conditions = source_conditions(call)?;
    let was_found = Cell::new(false);
    let check = |info: &ObjectInfo| {
        was_found.set(true);
        if depends_on_object && allowed != Some(info.seen) {
            // Another request has replaced the source since it was authorized, so `SlowDown` tells the client
            // to retry.
            return Err(Code::SlowDown.into());
        }
        encryption::check_key(info.encryption.as_ref(), customer_key.as_ref())?;
        evaluate(&conditions, info)
    };
    let content_type = local_header(call, NEW_CONTENT_TYPE);
    match call.allowed_store()?.rename_with_content_type(request, content_type, check).await {
        Err(error) if error.code == Code::InvalidBucketState => {
            Box::pin(check_no_version_is_replaced(call, &from)).await?;
            Err(error)
        }
        // Reports a missing source. `was_found` is checked because, once the source has been found,
        // `NoSuchKey` means that `If-Match` found no target object to replace.
        Err(error) if error.code == Code::NoSuchKey && !was_found.get() => {
            // A caller that may not list the bucket must not find out which keys exist either.
            call.may_know_key(source).await?;
            Err(error.with_detail("Key", from))
        }
        renamed => renamed.map(|()| call.empty(200)),
    }
}

/// Fails with `InvalidRequest` if a rename by copy and delete would destroy an old version. The console and
/// the SFTP server fall back to these two steps after `InvalidBucketState`. While versioning is suspended,
/// each step replaces the `null` version of its key, which may be a noncurrent version.
async fn check_no_version_is_replaced(call: &Call<'_>, from: &str) -> S3Result<()> {
    if call.bucket_access(call.bucket()).await?.info.settings.versioning != Versioning::Suspended {
        return Ok(());
    }
    let store = call.allowed_store()?;
    let find = async |key, version| match store.head(call.bucket(), key, version).await {
        Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
            Ok(None)
        }
        found => found.map(Some),
    };
    for (key, which) in [(from, "present"), (call.key(), "new")] {
        let current = find(key, None).await?;
        let is_current_null =
            current.is_some_and(|info| matches!(info.version, None | Some(VersionId::Null)));
        if !is_current_null && find(key, Some(VersionId::Null)).await?.is_some() {
            return Err(Code::InvalidRequest.with_message(format!(
                "Renaming would permanently replace another version, which the {which} key has as an old version. \
                 Switch on versioning for this bucket first."
            )));
        }
    }
    Ok(())
}

/// Checks that the caller may read and delete the source. Read access is required because, after the rename,
/// anyone who may read the new key can read the object.
async fn check_source(call: &Call<'_>, source: Subject<'_>) -> S3Result<()> {
    let values = NewValues { is_rename_source: true, ..NewValues::default() };
    let call = call.with_values(&values);
    call.check(Action::GetObject, source).await?;
    call.check(Action::DeleteObject, source).await
}

/// The object that `x-amz-rename-source` names.
#[derive(Debug, PartialEq, Eq)]
struct Source {
    key: String,
    /// The alternative key, if the header is ambiguous. If an object with this key exists, the client may
    /// have meant that object.
    other: Option<String>,
}

impl Source {
    /// Parses a percent-encoded `/BUCKET/KEY`, `BUCKET/KEY` or `KEY`. AWS documents the last two forms, so a
    /// value that begins with `BUCKET/` is ambiguous: it could also be a whole key.
    fn parse(bucket: &str, header: &str) -> S3Result<Source> {
        let invalid = || {
            let message = "The rename source must be the key of an object in the same bucket.";
            S3Error::invalid_argument(message, SOURCE, header)
        };
        let text = decode_key(header).map_err(|_| invalid())?;
        let in_bucket = |path: &str| Some(path.strip_prefix(bucket)?.strip_prefix('/')?.to_owned());
        let (key, other) = match (text.strip_prefix('/').and_then(in_bucket), in_bucket(&text)) {
            (Some(key), _) => (key, None),
            (None, Some(key)) => (key, Some(text)),
            (None, None) => (text, None),
        };
        if key.is_empty() {
            return Err(invalid());
        }
        check_key(&key)?;
        Ok(Source { key, other })
    }
}

fn token(call: &Call<'_>) -> S3Result<Option<String>> {
    let Some(token) = call.header(TOKEN) else { return Ok(None) };
    if (1..=TOKEN_BYTES_MAX).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic()) {
        Ok(Some(token.to_owned()))
    } else {
        Err(S3Error::invalid_argument("The client token is not valid.", TOKEN, token))
    }
}

/// Parses the date condition in the header `name`. Unlike a read, a rename refuses a date that cannot be
/// parsed, and does not ignore a date in the future.
fn date(call: &Call<'_>, name: &'static str) -> S3Result<Option<i64>> {
    write_condition::header(call.head, name)?.map(|text| write_condition::time(name, text)).transpose()
}

fn source_conditions<'a>(call: &Call<'a>) -> S3Result<Conditions<'a>> {
    Ok(Conditions {
        if_match: write_condition::header(call.head, "x-amz-rename-source-if-match")?.map(EtagList::parse),
        if_none_match: write_condition::header(call.head, "x-amz-rename-source-if-none-match")?
            .map(EtagList::parse),
        if_modified_since: date(call, "x-amz-rename-source-if-modified-since")?,
        if_unmodified_since: date(call, "x-amz-rename-source-if-unmodified-since")?,
    })
}

/// Returns the condition on the object that currently has the target key.
fn target_condition(call: &Call<'_>) -> S3Result<WriteCondition> {
    let of_etag = write_condition::on_etag(call.head)?;
    let after = date(call, "if-modified-since")?;
    let until = date(call, "if-unmodified-since")?;
    match of_etag {
        of_etag if after.is_none() && until.is_none() => Ok(of_etag),
        WriteCondition::Always => Ok(WriteCondition::IfModified { after, until }),
        _ => Err(S3Error::not_implemented("several conditions on a write")),
    }
}

fn evaluate(conditions: &Conditions<'_>, info: &ObjectInfo) -> S3Result<()> {
    match conditions.evaluate(&info.etag, info.modified_unix_ms) {
        ConditionResult::Met => Ok(()),
        ConditionResult::NotModified(condition) | ConditionResult::Failed(condition) => {
            Err(Code::PreconditionFailed.with_detail("Condition", condition))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_read_in_the_forms_that_clients_send() {
        for (header, expected) in [
            ("/photos/a%20b", Ok(("a b", None))),
            ("/photos/photos/a", Ok(("photos/a", None))),
            ("%2Fphotos%2Fa", Ok(("a", None))),
            ("photos/a", Ok(("a", Some("photos/a")))),
            ("photos%2Fa+c", Ok(("a+c", Some("photos/a+c")))),
            ("a%2Fb", Ok(("a/b", None))),
            ("photos", Ok(("photos", None))),
            ("/a", Ok(("/a", None))),
            ("photos2/a", Ok(("photos2/a", None))),
            ("", Err(Code::InvalidArgument)),
            ("/photos/", Err(Code::InvalidArgument)),
            ("%zz", Err(Code::InvalidArgument)),
        ] {
            let source = Source::parse("photos", header).map_err(|error| error.code);
            let expected = expected.map(|(key, other): (&str, Option<&str>)| Source {
                key: key.to_owned(),
                other: other.map(str::to_owned),
            });
            assert_eq!(source, expected, "{header}");
        }
    }
}
