//! Multipart uploads. They stay open while other operations run.

use super::objects::{Source, some_encryption};
use crate::client::Request;
use crate::model::history::{Body, Encryption, Object};
use crate::model::reading::{plain_etag, with_key};
use crate::model::run::{Run, describe};
use crate::model::state::{Target, Upload};
use crate::model::writing::{body_of, with_attributes};
use std::collections::BTreeMap;

/// All parts of an object but the last have at least this size.
const PART_BYTES_MIN: usize = 5 << 20;

fn begin(run: &mut Run, target: &Target) -> Option<Upload> {
    let mut object = run.some_object(target.site);
    if run.random.one_in(6) {
        object.encryption = some_encryption(run);
    }
    let request = with_attributes(Request::new("POST", &format!("{}?uploads", target.path())), &object);
    let id = run.send(target.site, &request)?.element("UploadId")?;
    let key = target.key.clone();
    Some(Upload { site: target.site, key, id, object, parts: BTreeMap::new(), last_part_number: 0 })
}

/// Takes an open upload of the target's bucket and site out of the model.
fn take(run: &mut Run, target: &Target) -> Option<Upload> {
    let uploads = &run.state.bucket(target).uploads;
    let indexes = Vec::from_iter((0..uploads.len()).filter(|index| uploads[*index].site == target.site));
    let index = run.pick(&indexes)?;
    Some(run.state.bucket(target).uploads.remove(index))
}

fn path_of(target: &Target, upload: &Upload) -> String {
    format!("{}?uploadId={}", target.with_key(&upload.key).path(), upload.id)
}

/// Adds a part to an upload. `fill` puts `body` or its copy source into the request. `is_certain` is true if
/// the part's source can neither change nor be refused.
fn add_part(
    run: &mut Run,
    target: &Target,
    upload: &mut Upload,
    body: Body,
    is_certain: bool,
    fill: impl FnOnce(Request) -> Request,
) -> Option<()> {
    upload.last_part_number += 1 + run.random.below(2);
    let path = format!("{}&partNumber={}", path_of(target, upload), upload.last_part_number);
    let request = fill(with_key(Request::new("PUT", &path), upload.object.encryption));
    let reply = run.send(target.site, &request)?;
    let bucket = run.state.bucket(target);
    let may_be_refused = !is_certain || !bucket.known.includes(target.site) || bucket.was_removed;
    assert!(reply.status == 200 || may_be_refused, "{}", describe(&request, Some(&reply)));
    let etag = reply.header("etag").map(str::to_owned).or_else(|| reply.element("ETag"))?;
    upload.parts.insert(upload.last_part_number, (plain_etag(&etag), body));
    Some(())
}

fn send_part(run: &mut Run, target: &Target, upload: &mut Upload, body: Body) -> Option<()> {
    let bytes = body.0.to_vec();
    add_part(run, target, upload, body, true, |request| request.body(bytes))
}

/// Completes an upload with the parts in `numbers`.
fn complete_with(run: &mut Run, target: &Target, upload: Upload, numbers: &[u64]) -> Option<()> {
    let part = |number| {
        format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", upload.parts[number].0)
    };
    let list = format!(
        "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
        String::from_iter(numbers.iter().map(part))
    );
    let request =
        with_key(Request::new("POST", &path_of(target, &upload)).body(list), upload.object.encryption);
    let body = Vec::from_iter(numbers.iter().map(|number| &upload.parts[number].1.0[..])).concat();
    // The object keeps the attributes of the upload, although the tier or set of its storage class may have
    // been added after the upload began.
    let object = Object { body: Body(body.into()), ..upload.object };
    let mut write = run.write_of(&target.with_key(&upload.key), request, Some(object));
    write.has_uncertain_source = run.state.bucket(target).was_removed;
    run.perform(write).map(drop)
}

pub fn upload_part(run: &mut Run, target: &Target) -> Option<()> {
    let mut upload = take(run, target).or_else(|| begin(run, target))?;
    let body = run.some_body();
    let sent = send_part(run, target, &mut upload, body);
    run.state.bucket(target).uploads.push(upload);
    sent
}

/// Copies the target, or a range of it, to an upload in its bucket.
pub fn copy_part(run: &mut Run, target: &Target) -> Option<()> {
    let source = Source::for_target(run, target).filter(|source| !source.object.body.0.is_empty())?;
    let mut upload = take(run, target).or_else(|| begin(run, target))?;
    let whole = source.object.body.0.clone();
    let first = if run.random.one_in(4) { run.below(whole.len()) } else { 0 };
    let fill = |request| match first {
        0 => source.named_in(request),
        _ => source
            .named_in(request)
            .header("x-amz-copy-source-range", &format!("bytes={first}-{}", whole.len() - 1)),
    };
    // An upload with unencrypted parts refuses a source with SSE-S3, which a bucket's default may have caused.
    let may_be_encrypted = source.object.encryption == Encryption::Managed
        || run.state.bucket(target).has_had_default_encryption;
    let is_certain = source.is_certain && !(may_be_encrypted && upload.object.encryption == Encryption::None);
    let sent = add_part(run, target, &mut upload, Body(whole.slice(first..)), is_certain, fill);
    if source.object.encryption == Encryption::Managed && upload.object.encryption == Encryption::None {
        // A request that has failed may still have made the upload encrypted, so such an upload is left behind.
        sent?;
        upload.object.encryption = Encryption::Managed;
    }
    run.state.bucket(target).uploads.push(upload);
    sent
}

/// Completes an upload with only one of its parts, which frees the other parts.
pub fn complete(run: &mut Run, target: &Target) -> Option<()> {
    let upload = take(run, target)?;
    let number = run.pick(&Vec::from_iter(upload.parts.keys().copied()))?;
    complete_with(run, target, upload, &[number])
}

pub fn abort(run: &mut Run, target: &Target) -> Option<()> {
    let path = path_of(target, &take(run, target)?);
    run.send(target.site, &Request::new("DELETE", &path)).filter(|reply| reply.status == 204)?;
    run.get(target.site, &path).expect(404);
    Some(())
}

/// Uploads an object of two parts.
pub fn upload_large(run: &mut Run, target: &Target) -> Option<()> {
    let mut upload = begin(run, target)?;
    for body in [body_of(1, PART_BYTES_MIN), run.some_body()] {
        send_part(run, target, &mut upload, body)?;
    }
    let numbers = Vec::from_iter(upload.parts.keys().copied());
    complete_with(run, target, upload, &numbers)
}
