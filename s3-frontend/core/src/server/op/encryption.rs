//! The headers of server-side encryption.
//!
//! What must hold: a request that uses an SSE-C key to access an existing object fails if the object was
//! encrypted with a different key, or not encrypted at all.

use crate::protocol::http::head::Head;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::s3::boolean::parse_boolean;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_headers::{AES256, KMS, KMS_DSSE, kms_method};
use crate::protocol::s3::route::Operation;
use crate::server::access::bucket::BlockedEncryption;
use crate::server::call::Call;
use crate::server::op::anonymous;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_engine::api::{CustomerKey, Encryption, EncryptionScheme, ObjectError};
use buckets_ring::id::UploadId;
use std::collections::BTreeMap;

const METHOD: &str = "x-amz-server-side-encryption";
const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
/// The maximum length of a KMS key name. This limit and `CONTEXT_BYTES_MAX` are the same as in AWS KMS.
pub(super) const KMS_KEY_BYTES_MAX: usize = 2048;
const CONTEXT_BYTES_MAX: usize = 8192;
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// The names of the three SSE-C headers: the algorithm, the key, and the key's MD5.
type KeyHeaders = [&'static str; 3];
const CUSTOMER: KeyHeaders = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
const COPY_SOURCE_CUSTOMER: KeyHeaders = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];

/// Returns the encryption that the request specifies for a new object, or `None` if the bucket's default
/// applies.
pub(crate) fn for_new_object(call: &Call<'_>) -> S3Result<Option<Encryption>> {
    let encryption = read_encryption(call)?;
    match encryption {
        Some(Encryption::Customer(_)) => check_customer_keys_accepted(call)?,
        Some(Encryption::Kms { .. }) => anonymous::check_kms(call)?,
        _ => {}
    }
    Ok(encryption)
}

fn check_customer_keys_accepted(call: &Call<'_>) -> S3Result<()> {
    match call.allowed_bucket()?.blocked_encryption {
        Some(BlockedEncryption::CustomerKeys) => Err(Code::AccessDenied.with_message(
            "The bucket does not accept Server Side Encryption with Customer provided keys: see PutBucketEncryption.",
        )),
        Some(BlockedEncryption::Nothing) | None => Ok(()),
    }
}

fn read_encryption(call: &Call<'_>) -> S3Result<Option<Encryption>> {
    let key_id = call.head.header(KMS_KEY);
    let context = call.head.header(CONTEXT);
    if let Some(key_id) = key_id.filter(|key_id| key_id.len() > KMS_KEY_BYTES_MAX) {
        return Err(S3Error::invalid_argument("The name of the KMS key is too long", KMS_KEY, key_id));
    }
    let only_for_kms = key_id.map(|key_id| (KMS_KEY, key_id)).or(context.map(|context| (CONTEXT, context)));
    let managed = match (call.head.header(METHOD), only_for_kms) {
        (Some(AES256), None) => Some(Encryption::S3),
        (Some(method @ (KMS | KMS_DSSE)), _) => Some(Encryption::Kms {
            key_id: key_id.unwrap_or_default().to_owned(),
            context: context.map(read_context).transpose()?.unwrap_or_default(),
            bucket_key: call.head.header(BUCKET_KEY).and_then(parse_boolean),
            has_two_layers: method == KMS_DSSE,
        }),
        (None, None) => None,
        (Some(AES256) | None, Some((header, value))) => {
            let message = "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms";
            return Err(S3Error::invalid_argument(message, header, value));
        }
        (Some(other), _) => {
            let message = "The encryption method specified is not supported";
            return Err(S3Error::invalid_argument(message, METHOD, other));
        }
    };
    match (managed, customer_key(call)?) {
        (Some(_), Some(_)) => {
            let message = "Server Side Encryption with Customer provided key is incompatible with the encryption method specified";
            Err(S3Error::invalid_argument(message, METHOD, call.head.header(METHOD).unwrap_or_default()))
        }
        (managed, customer) => Ok(managed.or(customer.map(Encryption::Customer))),
    }
}

/// Decodes and validates an encryption context, and returns its JSON as the client wrote it.
fn read_context(encoded: &str) -> S3Result<String> {
    let json = BASE64.decode(encoded).ok().and_then(|json| String::from_utf8(json).ok());
    let is_valid = |json: &String| {
        json.len() <= CONTEXT_BYTES_MAX && serde_json::from_str::<BTreeMap<String, String>>(json).is_ok()
    };
    json.filter(is_valid).ok_or_else(|| {
        let message = "The header 'x-amz-server-side-encryption-context' shall be Base64-encoded UTF-8 string holding JSON which \
                       represents a string-string map";
        S3Error::invalid_argument(message, CONTEXT, encoded)
    })
}

/// Whether a response may include the checksums of an object with this encryption. With SSE-C, the request
/// must have the right key, because checksums would let somebody without the key confirm a guess of the
/// content.
pub(crate) fn shows_checksums(call: &Call<'_>, encryption: Option<&EncryptionScheme>) -> S3Result<bool> {
    let Some(EncryptionScheme::Customer { key_md5 }) = encryption else { return Ok(true) };
    Ok(customer_key(call)?.is_some_and(|key| key.md5 == *key_md5))
}

/// Fails if a request that continues a multipart upload specifies a different encryption than the upload was
/// created with. CompleteMultipartUpload also fails if the upload uses SSE-C and the bucket blocks SSE-C.
pub(crate) async fn check_of_upload(call: &Call<'_>, upload: UploadId) -> S3Result<()> {
    // For requests that upload a part, the engine compares the SSE-C key itself.
    let key = match call.operation {
        Operation::CompleteMultipartUpload | Operation::ListParts => customer_key(call)?,
        _ => None,
    };
    let keys_accepted = match call.operation {
        // Clients need not resend the SSE-C key to complete an upload, so the bucket's block on SSE-C is
        // checked even without a key.
        Operation::CompleteMultipartUpload => check_customer_keys_accepted(call),
        _ => Ok(()),
    };
    let method = call.header(METHOD);
    if method.is_none() && key.is_none() && keys_accepted.is_ok() {
        return Ok(());
    }
    let encryption = match call.store.upload_settings(call.bucket(), call.key(), upload).await {
        Ok(settings) => settings.encryption,
        // The upload may have been completed already, and this request may be a retry. The engine decides
        // later whether the request succeeds.
        Err(ObjectError::NoSuchUpload) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    if matches!(encryption, Some(EncryptionScheme::Customer { .. })) {
        keys_accepted?;
    }
    if key.is_some_and(|key| encryption != Some(EncryptionScheme::Customer { key_md5: key.md5 })) {
        return Err(ObjectError::WrongKey.into());
    }
    match (method, &encryption) {
        (None, _) | (Some(AES256), Some(EncryptionScheme::S3)) => Ok(()),
        (Some(method), Some(EncryptionScheme::Kms { key_id, has_two_layers, .. }))
            if method == kms_method(*has_two_layers)
                && call.header(KMS_KEY).is_none_or(|wanted| wanted == key_id) =>
        {
            Ok(())
        }
        (Some(method), _) => Err(method_not_supported(method)),
    }
}

/// Returns the encryption of a copy whose request specifies none. If the source uses SSE-S3 or SSE-KMS, the copy
/// is encrypted too, even if the target bucket has no default encryption.
pub(crate) fn for_copy_of(
    call: &Call<'_>,
    source: Option<&EncryptionScheme>,
) -> S3Result<Option<Encryption>> {
    if !matches!(source, Some(EncryptionScheme::S3 | EncryptionScheme::Kms { .. })) {
        return Ok(None);
    }
    let bucket = call.allowed_bucket()?;
    Ok(Some(bucket.info.settings.encryption.as_ref().map_or(Encryption::S3, Encryption::from)))
}

fn method_not_supported(method: &str) -> S3Error {
    let message = "x-amz-server-side-encryption header is not supported for this operation.";
    S3Error::invalid_argument(message, METHOD, method)
}

/// Returns the SSE-C key that the client sends for the object.
pub(crate) fn customer_key(call: &Call<'_>) -> S3Result<Option<CustomerKey>> {
    sent_key(call, CUSTOMER)
}

/// Returns the SSE-C key that the client sends for a part. Fails if there is a key and the bucket blocks
/// SSE-C. The check is repeated for each part, because the block may have been set after the upload was
/// created.
pub(crate) fn key_of_part(call: &Call<'_>) -> S3Result<Option<CustomerKey>> {
    let key = customer_key(call)?;
    if key.is_some() {
        check_customer_keys_accepted(call)?;
    }
    Ok(key)
}

/// Returns the SSE-C key that the client sends for the source of a copy.
pub(crate) fn copy_source_key(call: &Call<'_>) -> S3Result<Option<CustomerKey>> {
    sent_key(call, COPY_SOURCE_CUSTOMER)
}

fn sent_key(call: &Call<'_>, headers: KeyHeaders) -> S3Result<Option<CustomerKey>> {
    let key = read_key(call.head, headers)?;
    if key.is_some() && !call.context.is_encrypted && !call.options.accepts_sse_c_over_http {
        return Err(Code::InvalidRequest.with_message(
            "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.",
        ));
    }
    Ok(key)
}

fn read_key(head: &Head, headers: KeyHeaders) -> S3Result<Option<CustomerKey>> {
    // As at AWS, the error names `x-amz-server-side-encryption` regardless of which header is wrong, and
    // never shows a key.
    let wrong = |message: &'static str| S3Error::invalid_argument(message, METHOD, "null");
    let (algorithm, key, md5) = match headers.map(|name| head.header(name)) {
        [None, None, None] => return Ok(None),
        [Some(algorithm), Some(key), Some(md5)] => (algorithm, key, md5),
        [None, ..] => {
            return Err(wrong(
                "Requests specifying Server Side Encryption with Customer provided keys must provide a valid encryption algorithm.",
            ));
        }
        [_, None, _] => {
            return Err(wrong(
                "Requests specifying Server Side Encryption with Customer provided keys must provide an appropriate secret key.",
            ));
        }
        [.., None] => {
            return Err(wrong(
                "Requests specifying Server Side Encryption with Customer provided keys must provide the client calculated MD5 of the secret key.",
            ));
        }
    };
    if algorithm != AES256 {
        let error = Code::InvalidEncryptionAlgorithmError.with_detail("ArgumentName", METHOD);
        return Err(error.with_detail("ArgumentValue", algorithm));
    }
    let key = BASE64.decode(key).ok().and_then(|key| <[u8; 32]>::try_from(key).ok());
    let key = key.ok_or_else(|| wrong("The secret key was invalid for the specified algorithm."))?;
    let key = CustomerKey::new(key);
    if BASE64.decode(md5).ok().as_deref() != Some(&key.md5) {
        return Err(wrong("The calculated MD5 hash of the key did not match the hash that was provided."));
    }
    Ok(Some(key))
}

/// Fails if the request's SSE-C key does not fit the object: it is missing, wrong, or sent for an object
/// without SSE-C.
pub fn check_key(scheme: Option<&EncryptionScheme>, key: Option<&CustomerKey>) -> S3Result<()> {
    let message = match (scheme, key) {
        (Some(EncryptionScheme::Customer { .. }), None) => {
            "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to retrieve the object."
        }
        (Some(EncryptionScheme::Customer { key_md5 }), Some(key)) if *key_md5 != key.md5 => {
            return Err(Code::AccessDenied.with_message(
                "Requests specifying Server Side Encryption with Customer provided keys must provide the correct secret key.",
            ));
        }
        (Some(EncryptionScheme::Customer { .. }), Some(_)) | (_, None) => return Ok(()),
        (_, Some(_)) => "The encryption parameters are not applicable to this object.",
    };
    Err(Code::InvalidRequest.with_message(message))
}

/// Returns the SSE-C key of a read request. Fails if the request has `x-amz-server-side-encryption`, which is
/// not valid in a read.
pub(crate) fn key_for_read(call: &Call<'_>) -> S3Result<Option<CustomerKey>> {
    if let Some(method) = call.head.header(METHOD) {
        return Err(method_not_supported(method));
    }
    customer_key(call)
}

/// Adds the response headers that report how an object is encrypted.
pub(crate) fn add_headers(head: &mut ResponseHead, scheme: Option<&EncryptionScheme>) {
    match scheme {
        None => {}
        Some(EncryptionScheme::S3) => head.header(METHOD, AES256),
        Some(EncryptionScheme::Kms { key_id, bucket_key, has_two_layers, .. }) => {
            head.header(METHOD, kms_method(*has_two_layers));
            if *bucket_key {
                head.header(BUCKET_KEY, "true");
            }
            if !key_id.is_empty() {
                head.header(KMS_KEY, key_id);
            }
        }
        Some(EncryptionScheme::Customer { key_md5 }) => {
            head.header("x-amz-server-side-encryption-customer-algorithm", AES256);
            head.header("x-amz-server-side-encryption-customer-key-MD5", &BASE64.encode(key_md5));
        }
    }
}

/// Like [`add_headers`], but also adds the header with the encryption context. Used for the response to the
/// request that specified the encryption.
pub(crate) fn add_headers_of_new(head: &mut ResponseHead, scheme: Option<&EncryptionScheme>) {
    add_headers(head, scheme);
    if let Some(EncryptionScheme::Kms { context, .. }) = scheme
        && !context.is_empty()
    {
        head.header(CONTEXT, &BASE64.encode(context));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_clients_are_read_or_refused() {
        let good = CustomerKey::new(*b"0123456789abcdef0123456789abcdef");
        let key = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
        let md5 = BASE64.encode(good.md5);
        let read = |algorithm: &str, key: &str, md5: &str| {
            let mut lines = String::new();
            for (name, value) in CUSTOMER.into_iter().zip([algorithm, key, md5]) {
                if !value.is_empty() {
                    lines.push_str(&format!("{name}: {value}\r\n"));
                }
            }
            let mut head = Head::default();
            head.parse(format!("PUT /b/k HTTP/1.1\r\nHost: h\r\n{lines}\r\n").as_bytes()).unwrap();
            read_key(&head, CUSTOMER).map_err(|error| error.code)
        };
        assert_eq!(read("", "", ""), Ok(None));
        assert_eq!(read(AES256, key, &md5), Ok(Some(good)));
        assert_eq!(read("AES192", key, &md5), Err(Code::InvalidEncryptionAlgorithmError));
        for (algorithm, key, md5) in [
            ("", key, &*md5),
            (AES256, "", &md5),
            (AES256, key, ""),
            (AES256, key, "AAAA"),
            (AES256, "MDEy", &md5),
        ] {
            assert_eq!(read(algorithm, key, md5), Err(Code::InvalidArgument), "{algorithm} {key} {md5}");
        }
    }

    #[test]
    fn an_object_is_read_with_its_own_key_only() {
        let one = CustomerKey::new([1; 32]);
        let two = CustomerKey::new([2; 32]);
        let of_one = EncryptionScheme::Customer { key_md5: one.md5 };
        for (scheme, key, is_right) in [
            (None, None, true),
            (None, Some(&one), false),
            (Some(&EncryptionScheme::S3), None, true),
            (Some(&EncryptionScheme::S3), Some(&one), false),
            (Some(&of_one), Some(&one), true),
            (Some(&of_one), Some(&two), false),
            (Some(&of_one), None, false),
        ] {
            assert_eq!(check_key(scheme, key).is_ok(), is_right, "{scheme:?} {key:?}");
        }
    }
}
