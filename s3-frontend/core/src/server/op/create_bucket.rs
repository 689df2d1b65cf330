//! CreateBucket.

use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::enables_object_lock;
use crate::protocol::s3::tags::Tags;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::server::access::bucket::Ownership;
use crate::server::authorize::permissions::{self, Feature};
use crate::server::call::{Call, NewValues};
use crate::server::op::{acl, fork_settings, snapshots};
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use crate::server::unfinished_buckets;
use buckets_engine::api::{AccountId, BucketDocument, NewBucket, ObjectError};
use buckets_identity::{Caller, account_record};
use bytes::Bytes;

pub(crate) async fn create_bucket(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let requested = call.header("x-amz-object-ownership");
    let ownership = requested.map(|name| {
        let invalid = || {
            S3Error::invalid_argument("Invalid x-amz-object-ownership header", "x-amz-object-ownership", name)
        };
        Ownership::from_name(name).ok_or_else(invalid)
    });
    let usual =
        if call.options.new_buckets_have_acls { Ownership::ObjectWriter } else { Ownership::default() };
    let ownership = ownership.transpose()?.unwrap_or(usual);
    let document = call.read_document(body, SMALL_XML_BYTES_MAX).await?;
    let Configuration { location, tags } = read_configuration(&document)?;
    // The server's own region is always accepted, because MinIO allows more characters in it than
    // `is_region_name` does.
    if !location.is_empty() && location != call.options.region && !is_region_name(&location) {
        return Err(Code::InvalidLocationConstraint.with_detail("LocationConstraint", location));
    }

    let call = &call.with_newest_caller()?;
    let mut tagging = tags.to_stored();
    let has = |feature: Feature| match feature {
        Feature::Tags => tagging.is_some(),
        // `private` is the default ACL of every bucket, so it needs no additional permission.
        Feature::Acl if call.header("x-amz-acl") == Some("private") => false,
        _ => feature.is_in(call),
    };
    let values =
        NewValues { location: Some(location.clone()), tags: Some(tags.clone()), ..NewValues::default() };
    for action in permissions::needed(call.operation, &has) {
        call.with_values(&values).check_in_account(action)?;
    }
    snapshots::check_new_name(call)?;
    let source = snapshots::fork_source(call).await?;
    let mut documents = Vec::new();
    if let Some((source, _)) = &source {
        tagging = fork_settings::tags(source, &tags)?.to_stored();
        documents = Box::pin(fork_settings::inherited(call, source)).await?;
        // A fork must not enable ACLs that are disabled in its source. Otherwise stored object ACLs that have
        // no effect in the source could make objects public.
        if !source.has_acls() && requested.is_some() && ownership != source.ownership {
            return Err(Code::InvalidRequest
                .with_message("A fork cannot begin with access control lists if its source has none."));
        }
    }
    let ownership = if requested.is_none() {
        source.as_ref().map_or(ownership, |(source, _)| source.ownership)
    } else {
        ownership
    };
    if ownership != Ownership::default() {
        documents.push((BucketDocument::Ownership, Bytes::from_static(ownership.name().as_bytes())));
    }
    let acl = acl::of_new_bucket(call, ownership)?;
    let name = call.bucket().to_owned();
    let has_lock = enables_object_lock(call.head);
    let has_settings =
        source.is_some() || requested.is_some() || acl.is_some() || tagging.is_some() || has_lock;
    if let Some(acl) = acl {
        if let Some((source, _)) = &source {
            acl::check_public(call, source, &acl)?;
        }
        documents.push((BucketDocument::Acl, acl.to_stored().into()));
    }
    if let Some(tagging) = tagging {
        documents.push((BucketDocument::Tagging, tagging.into()));
    }
    if let Some(user) = call.caller.as_deref().and_then(Caller::user_id) {
        documents.push((BucketDocument::Creator, Bytes::copy_from_slice(user.as_bytes())));
    } else if call.is_of_set_up() && call.header(unfinished_buckets::HEADER).is_some() {
        documents.push((BucketDocument::Creator, unfinished_buckets::CREATOR.into()));
    }
    let owner = call.account();
    // The bucket is only created if its account's record still exists. Otherwise the bucket could outlive an
    // account that is being removed concurrently.
    let needs_record = (owner != AccountId::DEFAULT).then(|| account_record(owner.as_str()));
    let bucket = NewBucket { name, location: location.clone(), owner, needs_record, has_lock, documents };
    let added = match source {
        Some((source, epoch)) => Box::pin(call.store.add_fork(bucket, &source.info, epoch)).await,
        None => call.store.add_bucket(bucket).await,
    };
    if let Err(error) = added {
        if error != ObjectError::BucketExists {
            return Err(error.into());
        }
        let known = call.store.cached_bucket(call.bucket()).filter(|known| known.owner == owner);
        let Some(known) = known else { return Err(Code::BucketAlreadyExists.into()) };
        // As on AWS, creating one's own bucket again succeeds in `us-east-1`, for programs that create their
        // bucket at every start. AWS would also reset the bucket's ACL. This server does not, so the request
        // succeeds only if the bucket has no ACL to reset. With `If-None-Match: *`, the client asks for a
        // new bucket only.
        let is_repeated = !has_settings
            && call.header("if-none-match") != Some("*")
            && !call.options.is_as_minio()
            && location == known.location
            && call.options.region_of(&known) == "us-east-1"
            && known.document(BucketDocument::Acl).is_none();
        if !is_repeated {
            return Err(error.into());
        }
    }
    let mut response = call.empty(200);
    response.head.header("Location", &format!("{}/{}", call.head.path_prefix(), call.bucket()));
    response.head.header("x-amz-bucket-arn", &format!("arn:aws:s3:::{}", call.bucket()));
    Ok(response)
}

/// Whether `name` has the syntax of a region name. Any region is accepted, because the bucket is stored on
/// this server regardless.
fn is_region_name(name: &str) -> bool {
    name.len() <= 32 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// The parsed body of a CreateBucket request.
#[derive(Debug, Default)]
pub(super) struct Configuration {
    /// The `LocationConstraint`, or an empty string if there is none.
    location: String,
    tags: Tags,
}

pub(super) fn read_configuration(document: &[u8]) -> S3Result<Configuration> {
    if document.iter().all(u8::is_ascii_whitespace) {
        return Ok(Configuration::default());
    }
    let mut location = String::new();
    let mut tags = Vec::new();
    let mut key = None;
    let mut value = None;
    let mut unsupported = None;
    reader::read(document, |path, text| {
        let Some(path) = path.strip_prefix("CreateBucketConfiguration") else { return Err(MalformedXml) };
        match path {
            "/LocationConstraint" => location = text.trim().to_owned(),
            "/Tags/Tag/Key" => key = Some(text.to_owned()),
            "/Tags/Tag/Value" => value = Some(text.to_owned()),
            "/Tags/Tag" => tags.push((key.take().ok_or(MalformedXml)?, value.take().ok_or(MalformedXml)?)),
            "" | "/Tags" => {}
            // Other elements, such as those for directory buckets, are not supported.
            other => unsupported = Some(other.trim_start_matches('/').to_owned()),
        }
        Ok(())
    })?;
    match unsupported {
        Some(what) => Err(S3Error::not_implemented(&what)),
        None => Ok(Configuration { location, tags: Tags::of_bucket(tags)? }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_and_tags_are_read_where_there_are_some() {
        let document = |inner: &str| {
            format!("<CreateBucketConfiguration xmlns='x'>{inner}</CreateBucketConfiguration>").into_bytes()
        };
        for (document, expected) in [
            (Vec::new(), Ok("")),
            (b" \n".to_vec(), Ok("")),
            (document(""), Ok("")),
            (document("<LocationConstraint>eu-west-1</LocationConstraint>"), Ok("eu-west-1")),
            (document("<LocationConstraint/>"), Ok("")),
            (document("<Tags><Tag><Key>a</Key><Value>1</Value></Tag></Tags>"), Ok("a=1")),
            (document("<Tags><Tag><Key>a</Key></Tag></Tags>"), Err(Code::MalformedXML)),
            (document("<Tags><Tag><Key>aws:a</Key><Value/></Tag></Tags>"), Err(Code::InvalidTag)),
            (document("<Bucket><Type>Directory</Type></Bucket>"), Err(Code::NotImplemented)),
            (b"<Other/>".to_vec(), Err(Code::MalformedXML)),
            (b"<CreateBucketConfiguration>".to_vec(), Err(Code::MalformedXML)),
        ] {
            let read = read_configuration(&document).map_err(|error| error.code);
            let read = read.map(|read| read.location + &read.tags.to_stored().unwrap_or_default());
            assert_eq!(read, expected.map(str::to_owned), "{document:?}");
        }
    }
}
