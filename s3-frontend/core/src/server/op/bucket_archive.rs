//! `GET /BUCKET?archive=FORMAT&prefix=PREFIX`: many objects in one response, as a tar or zip file. An
//! extension; S3 has nothing like it.

use crate::protocol::http::target::{Slash, encode};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::server::access::bucket::BucketAccess;
use crate::server::authorize::Subject;
use crate::server::call::Call;
use crate::server::link::listing::Listing;
use crate::server::logs::audit::ObjectLines;
use crate::server::response::{Response, ResponseBody, StreamedBody};
use crate::server::streams::receiver::{CheckedObject, Receiver};
use crate::server::streams::tar::TarFile;
use crate::server::streams::zip::ZipStream;
use buckets_engine::api::{ListEntry, ListRequest, ObjectSummary};
use buckets_policy::Action;

/// The maximum number of objects in one tar file. All their keys stay in memory while the file is sent.
const TAR_OBJECTS_MAX: usize = 10_000;

pub(crate) async fn get_bucket_archive(call: &Call<'_>) -> S3Result<Response> {
    let format = call.query("archive").unwrap_or_default();
    if !matches!(format, "" | "tar" | "zip") {
        return Err(S3Error::invalid_argument("The formats are tar and zip.", "archive", format));
    }
    if !call.signs_all_parameters() {
        let message = "Archives need a signature of version 4, because version 2 does not sign the prefix.";
        return Err(Code::InvalidRequest.with_message(message));
    }
    let mut receiver = call.receiver(Some(call.allowed_bucket()?.info.clone()));
    if let Some(lines) = ObjectLines::of_reads(call) {
        receiver.audit_read =
            Some(Box::new(move |bucket, key, version| lines.add_read(bucket, key, version)));
    }
    // Boxed to keep the futures of other operations small.
    if format == "zip" { Box::pin(zip(call, receiver)).await } else { Box::pin(tar(call, receiver)).await }
}

async fn tar(call: &Call<'_>, receiver: Receiver) -> S3Result<Response> {
    let archive = TarFile::new(call.shared, receiver).ok_or(Code::SlowDown)?;
    let mut keys = Vec::new();
    for_each_readable(call, |object, checked| {
        if keys.len() == TAR_OBJECTS_MAX {
            let message = format!("There are more than {TAR_OBJECTS_MAX} objects: choose a longer prefix.");
            return Err(Code::InvalidRequest.with_message(message));
        }
        // `to_string` copies the key. `String::from` would retain the whole buffer that the key shares with
        // other keys.
        keys.push((object.key.to_string(), checked));
        Ok(())
    })
    .await?;
    let mut head = call.start_response(200);
    head.header("Content-Type", "application/x-tar");
    head.header("Content-Disposition", &format!("attachment; filename=\"{}.tar\"", call.bucket()));
    Ok(Response { head, body: ResponseBody::Streamed(StreamedBody::Tar(Box::new(archive.with_keys(keys)))) })
}

async fn zip(call: &Call<'_>, receiver: Receiver) -> S3Result<Response> {
    let is_dry_run = match call.query("dry-run") {
        None | Some("false") => false,
        Some("true") => true,
        Some(other) => {
            return Err(S3Error::invalid_argument("The values are true and false.", "dry-run", other));
        }
    };
    let prefix = call.query("prefix").unwrap_or_default();
    let mut archive = ZipStream::new(call.shared, receiver, call.allowed_store()?, prefix)?;
    for_each_readable(call, |object, checked| archive.add(call.shared, &object.key, object.size, checked))
        .await?;
    if is_dry_run {
        let mut response = call.empty(204);
        response.head.header("x-buckets-left-out", &archive.left_out_count().to_string());
        return Ok(response);
    }
    let mut head = call.start_response(200);
    head.header("Content-Type", "application/zip");
    let name = encode(archive.name(), Slash::Encode);
    head.header("Content-Disposition", &format!("attachment; filename*=UTF-8''{name}.zip"));
    Ok(Response { head, body: ResponseBody::Streamed(StreamedBody::Zip(Box::new(archive))) })
}

/// Calls `add` for each object below the request's prefix. Fails if the caller may not read one of the objects,
/// except that a link gets the objects that its pages show.
/// `add` gets a `CheckedObject` if the permission depended on the object's tags or ACL.
async fn for_each_readable(
    call: &Call<'_>,
    mut add: impl FnMut(&ObjectSummary, Option<CheckedObject>) -> S3Result<()>,
) -> S3Result<()> {
    let bucket = call.allowed_bucket()?;
    let depends_on_objects = call.depends_on_objects(&bucket);
    let prefix = call.query("prefix").unwrap_or_default();
    if call.link().is_some() {
        let mut listing = Listing::new(call, prefix, None)?;
        while let Some(object) = listing.next_object().await? {
            if !depends_on_objects {
                add(&object, None)?;
                continue;
            }
            match check_present(call, &bucket, &object.key).await {
                Ok(Some(checked)) => add(&object, Some(checked))?,
                Err(error) if error.code != Code::AccessDenied => return Err(error),
                // The object was deleted or closed after it was listed.
                Ok(None) | Err(_) => {}
            }
        }
        return Ok(());
    }
    let mut after = None;
    loop {
        let request =
            ListRequest { prefix: prefix.to_owned(), after, max_keys: 1000, ..ListRequest::default() };
        let page = call.allowed_store()?.list(call.bucket(), request).await?;
        for entry in page.entries {
            let ListEntry::Object(object) = entry else { continue };
            if !depends_on_objects {
                call.check(Action::GetObject, subject(call, &object.key)).await?;
                add(&object, None)?;
            } else if let Some(checked) = check_present(call, &bucket, &object.key).await? {
                add(&object, Some(checked))?;
            }
            call.env.yield_if_needed().await;
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Fails unless the caller may read the object `key` with its present tags and ACL. Returns `None` if the object
/// has been deleted.
async fn check_present(call: &Call<'_>, bucket: &BucketAccess, key: &str) -> S3Result<Option<CheckedObject>> {
    let Some(found) = call.existing_object(bucket, subject(call, key)).await? else { return Ok(None) };
    call.about(&found.headers).check(Action::GetObject, subject(call, key)).await?;
    Ok(Some(CheckedObject::from_info(&found)))
}

fn subject<'a>(call: &Call<'a>, key: &'a str) -> Subject<'a> {
    Subject { bucket: call.bucket(), key, version: None, is_new: false }
}
