//! The operations for OwnershipControls and PublicAccessBlock, which control who owns the objects of a bucket
//! and which public access is blocked.

use crate::protocol::json::to_json;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::boolean::parse_boolean;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::acl::Acl;
use crate::server::access::bucket::Ownership;
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::BucketDocument;
use buckets_identity::PublicAccessBlock;
use bytes::Bytes;

pub(crate) async fn get_ownership_controls(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    if bucket.ownership == Ownership::NoControls {
        return Err(Code::OwnershipControlsNotFoundError.into());
    }
    let mut xml = XmlWriter::with_root("OwnershipControls");
    xml.open("Rule");
    xml.text("ObjectOwnership", bucket.ownership.name());
    xml.close("Rule");
    Ok(call.document(xml))
}

pub(crate) async fn put_ownership_controls(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    set_ownership(call, read_ownership(&document)?).await?;
    Ok(call.empty(200))
}

/// Handles DeleteBucketOwnershipControls. As at AWS, ACLs are enabled in a bucket without ownership controls.
pub(crate) async fn delete_ownership_controls(call: &Call<'_>) -> S3Result<Response> {
    set_ownership(call, Ownership::NoControls).await?;
    Ok(call.empty(204))
}

async fn set_ownership(call: &Call<'_>, ownership: Ownership) -> S3Result<()> {
    let bucket = call.allowed_bucket()?;
    let is_private = bucket.acl.as_ref().is_none_or(|acl| *acl == Acl::private(bucket.info.owner));
    if !is_private && !bucket.has_acls() {
        // A non-private ACL can be stored here if it was set concurrently with the disabling of ACLs. No
        // client can see or change that ACL, so it is deleted before ACLs are enabled again and it takes
        // effect.
        let hidden = bucket.info.document(BucketDocument::Acl);
        call.store.replace_document(&bucket.info, BucketDocument::Acl, hidden, None).await?;
    } else if !is_private && ownership == Ownership::BucketOwnerEnforced {
        return Err(Code::InvalidBucketAclWithObjectOwnership.into());
    }
    let has_acls = ownership != Ownership::BucketOwnerEnforced;
    let text = has_acls.then(|| Bytes::from_static(ownership.name().as_bytes()));
    call.set_document(BucketDocument::Ownership, text).await
}

pub(super) fn read_ownership(document: &[u8]) -> S3Result<Ownership> {
    let mut ownership = None;
    reader::read(document, |path, text| {
        match path {
            "OwnershipControls/Rule/ObjectOwnership" if ownership.is_none() => {
                ownership = Some(Ownership::from_name(text.trim()).ok_or(MalformedXml)?);
            }
            "OwnershipControls/Rule" | "OwnershipControls" => {}
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    ownership.ok_or_else(|| S3Error::malformed_xml("a Rule needs ObjectOwnership"))
}

const SETTINGS: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];

pub(crate) async fn get_public_access_block(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    let block = bucket.public_access_block.ok_or(Code::NoSuchPublicAccessBlockConfiguration)?;
    Ok(call.document(block_to_xml(block)))
}

/// Serializes Block Public Access settings as XML.
pub fn block_to_xml(block: PublicAccessBlock) -> XmlWriter {
    let mut xml = XmlWriter::with_root("PublicAccessBlockConfiguration");
    let values = [
        block.block_public_acls,
        block.ignore_public_acls,
        block.block_public_policy,
        block.restrict_public_buckets,
    ];
    for (name, value) in SETTINGS.into_iter().zip(values) {
        xml.boolean(name, value);
    }
    xml
}

pub(crate) async fn put_public_access_block(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let block = read_public_access_block(&document)?;
    call.set_document(BucketDocument::PublicAccessBlock, Some(to_json(&block).into())).await?;
    Ok(call.empty(200))
}

/// Parses a `PublicAccessBlockConfiguration` document. Omitted settings are off.
pub fn read_public_access_block(document: &[u8]) -> S3Result<PublicAccessBlock> {
    let mut block = PublicAccessBlock::default();
    reader::read(document, |path, text| {
        let (root, name) = path.split_once('/').unwrap_or((path, ""));
        let setting = match name {
            _ if root != "PublicAccessBlockConfiguration" => return Err(MalformedXml),
            "" => return Ok(()),
            "BlockPublicAcls" => &mut block.block_public_acls,
            "IgnorePublicAcls" => &mut block.ignore_public_acls,
            "BlockPublicPolicy" => &mut block.block_public_policy,
            "RestrictPublicBuckets" => &mut block.restrict_public_buckets,
            _ => return Err(MalformedXml),
        };
        *setting = parse_boolean(text).ok_or(MalformedXml)?;
        Ok(())
    })?;
    Ok(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_and_others_refused() {
        let block = |inner: &str| {
            let document =
                format!("<PublicAccessBlockConfiguration>{inner}</PublicAccessBlockConfiguration>");
            read_public_access_block(document.as_bytes()).map_err(|error| error.code)
        };
        let expected = PublicAccessBlock { ignore_public_acls: true, ..PublicAccessBlock::default() };
        let text = "<IgnorePublicAcls>TRUE</IgnorePublicAcls><BlockPublicAcls>false</BlockPublicAcls>";
        assert_eq!(block(text), Ok(expected));
        assert_eq!(block("<BlockAll>true</BlockAll>"), Err(Code::MalformedXML));
        assert_eq!(block("<BlockPublicAcls>yes</BlockPublicAcls>"), Err(Code::MalformedXML));

        let ownership = |inner: &str| {
            let document = format!("<OwnershipControls><Rule>{inner}</Rule></OwnershipControls>");
            read_ownership(document.as_bytes()).map_err(|error| error.code)
        };
        let text = "<ObjectOwnership>ObjectWriter</ObjectOwnership>";
        assert_eq!(ownership(text), Ok(Ownership::ObjectWriter));
        assert_eq!(ownership(&text.repeat(2)), Err(Code::MalformedXML));
        assert_eq!(ownership("<ObjectOwnership>Nobody</ObjectOwnership>"), Err(Code::MalformedXML));
        assert_eq!(ownership(""), Err(Code::MalformedXML));
    }
}
