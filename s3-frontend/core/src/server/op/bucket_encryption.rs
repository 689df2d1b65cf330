//! GetBucketEncryption, PutBucketEncryption, DeleteBucketEncryption.

use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::boolean::parse_boolean;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::{AES256, KMS, KMS_DSSE, kms_method};
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::bucket::BlockedEncryption;
use crate::server::call::Call;
use crate::server::op::encryption::KMS_KEY_BYTES_MAX;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{BucketDocument, DefaultEncryption, SettingsChange};
use bytes::Bytes;

pub(crate) async fn get_bucket_encryption(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    let blocked = bucket.blocked_encryption;
    let encryption = call.store.default_encryption(&bucket.info.settings);
    if encryption.is_none() && blocked.is_none() {
        return Err(Code::ServerSideEncryptionConfigurationNotFoundError.into());
    }
    let mut xml = XmlWriter::with_root("ServerSideEncryptionConfiguration");
    xml.open("Rule");
    if let Some(DefaultEncryption { kms_key_id, bucket_key, has_two_layers }) = &encryption {
        xml.open("ApplyServerSideEncryptionByDefault");
        xml.text("SSEAlgorithm", if kms_key_id.is_some() { kms_method(*has_two_layers) } else { AES256 });
        if let Some(key_id) = kms_key_id.as_deref().filter(|key_id| !key_id.is_empty()) {
            xml.text("KMSMasterKeyID", key_id);
        }
        xml.close("ApplyServerSideEncryptionByDefault");
        xml.boolean("BucketKeyEnabled", *bucket_key);
    }
    if let Some(blocked) = blocked {
        xml.open("BlockedEncryptionTypes");
        xml.text("EncryptionType", blocked.name());
        xml.close("BlockedEncryptionTypes");
    }
    xml.close("Rule");
    Ok(call.document(xml))
}

pub(crate) async fn put_bucket_encryption(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    set_bucket_encryption(call, &call.read_xml(body, SMALL_XML_BYTES_MAX).await?).await
}

pub(super) async fn set_bucket_encryption(call: &Call<'_>, document: &[u8]) -> S3Result<Response> {
    let (encryption, blocked) = read_encryption(document)?;
    // As on AWS, a request without blocked encryption types leaves them unchanged, because the client may not
    // know about them.
    if blocked.is_some() {
        set_blocked(call, blocked).await?;
    }
    // A request that only blocks an encryption type leaves the default encryption unchanged. Removing the
    // default would cause new objects to be stored unencrypted.
    if encryption.is_some() {
        call.change_settings(SettingsChange::Encryption(encryption)).await?;
    }
    Ok(call.empty(200))
}

pub(crate) async fn delete_bucket_encryption(call: &Call<'_>) -> S3Result<Response> {
    set_blocked(call, None).await?;
    call.change_settings(SettingsChange::Encryption(None)).await?;
    Ok(call.empty(204))
}

async fn set_blocked(call: &Call<'_>, blocked: Option<BlockedEncryption>) -> S3Result<()> {
    if call.allowed_bucket()?.blocked_encryption != blocked {
        let text = blocked.map(|blocked| Bytes::from_static(blocked.name().as_bytes()));
        call.set_document(BucketDocument::BlockedEncryption, text).await?;
    }
    Ok(())
}

/// Parses an encryption configuration into the default encryption and the blocked encryption type. At least
/// one of the two is present.
pub(super) fn read_encryption(
    document: &[u8],
) -> S3Result<(Option<DefaultEncryption>, Option<BlockedEncryption>)> {
    let mut algorithm = None;
    let mut key_id = None;
    let mut bucket_key = None;
    let mut blocked = None;
    let mut has_rule = false;
    reader::read(document, |path, text| {
        let Some(path) = path.strip_prefix("ServerSideEncryptionConfiguration") else {
            return Err(MalformedXml);
        };
        match path {
            "/Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm" if algorithm.is_none() => {
                algorithm = Some(text.trim().to_owned())
            }
            "/Rule/ApplyServerSideEncryptionByDefault/KMSMasterKeyID" => {
                key_id = Some(text.trim().to_owned()).filter(|key_id| !key_id.is_empty())
            }
            "/Rule/BucketKeyEnabled" => bucket_key = Some(parse_boolean(text).ok_or(MalformedXml)?),
            "/Rule/BlockedEncryptionTypes/EncryptionType" if blocked.is_none() => {
                blocked = Some(text.trim().to_owned());
            }
            // As on AWS, the configuration may contain only one rule.
            "/Rule" if !has_rule => has_rule = true,
            "" | "/Rule/BlockedEncryptionTypes" | "/Rule/ApplyServerSideEncryptionByDefault" => {}
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    let blocked = match blocked {
        Some(name) => Some(
            BlockedEncryption::from_name(&name)
                .ok_or_else(|| S3Error::malformed_xml("EncryptionType must be SSE-C or NONE"))?,
        ),
        None => None,
    };
    // The length of the key id is limited, because it is stored with every object.
    if key_id.as_ref().is_some_and(|key_id| key_id.len() > KMS_KEY_BYTES_MAX) {
        return Err(Code::InvalidArgument.with_message("The name of the KMS key is too long"));
    }
    let kms_key_id = match (algorithm.as_deref(), key_id) {
        (Some(AES256), None) => None,
        (Some(KMS | KMS_DSSE), key_id) => Some(key_id.unwrap_or_default()),
        (Some(AES256), Some(_)) => {
            let message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms or aws:kms:dsse";
            let error = Code::InvalidArgument.with_message(message);
            return Err(error.with_detail("ArgumentName", "ApplyServerSideEncryptionByDefault"));
        }
        (None, None) if bucket_key.is_some() => None,
        (None, None) if blocked.is_some() => return Ok((None, blocked)),
        _ => return Err(S3Error::malformed_xml("SSEAlgorithm must be AES256, aws:kms or aws:kms:dsse")),
    };
    let bucket_key = bucket_key.unwrap_or_default();
    let has_two_layers = algorithm.as_deref() == Some(KMS_DSSE);
    Ok((Some(DefaultEncryption { kms_key_id, bucket_key, has_two_layers }), blocked))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configurations_are_read_or_refused() {
        let read = |algorithm: &str, more: &str| {
            let document = format!(
                "<ServerSideEncryptionConfiguration xmlns='x'><Rule><ApplyServerSideEncryptionByDefault>\
                 <SSEAlgorithm>{algorithm}</SSEAlgorithm>{more}</ApplyServerSideEncryptionByDefault></Rule>\
                 </ServerSideEncryptionConfiguration>"
            );
            let read = read_encryption(document.as_bytes());
            read.map(|(encryption, _)| encryption.unwrap().kms_key_id).map_err(|error| error.code)
        };
        assert_eq!(read("AES256", ""), Ok(None));
        assert_eq!(read("aws:kms", ""), Ok(Some(String::new())));
        assert_eq!(read("aws:kms:dsse", ""), Ok(Some(String::new())));
        assert_eq!(read("aws:kms", "<KMSMasterKeyID>k</KMSMasterKeyID>"), Ok(Some("k".to_owned())));
        assert_eq!(read("AES256", "<KMSMasterKeyID>k</KMSMasterKeyID>"), Err(Code::InvalidArgument));
        let long = format!("<KMSMasterKeyID>{}</KMSMasterKeyID>", "k".repeat(KMS_KEY_BYTES_MAX + 1));
        assert_eq!(read("aws:kms", &long), Err(Code::InvalidArgument));
        assert_eq!(read("DES", ""), Err(Code::MalformedXML));
        let after_default = "</ApplyServerSideEncryptionByDefault>";
        let blocked = |what: &str| {
            let document = format!(
                "<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes><EncryptionType>{what}</EncryptionType>\
                 </BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>"
            );
            read_encryption(document.as_bytes()).map_err(|error| error.code)
        };
        assert_eq!(blocked("NONE"), Ok((None, Some(BlockedEncryption::Nothing))));
        assert_eq!(blocked("SSE-C"), Ok((None, Some(BlockedEncryption::CustomerKeys))));
        assert_eq!(blocked("DES"), Err(Code::MalformedXML));
        let both = "SSE-C</EncryptionType><EncryptionType>NONE";
        assert_eq!(blocked(both), Err(Code::MalformedXML));
        for second in [
            "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>",
            "</Rule><Rule><ApplyServerSideEncryptionByDefault>",
        ] {
            let more = format!("{after_default}{second}");
            assert_eq!(read("AES256", &more), Err(Code::MalformedXML), "{second}");
        }
        assert_eq!(
            read_encryption(b"<ServerSideEncryptionConfiguration/>").unwrap_err().code,
            Code::MalformedXML
        );
    }
}
