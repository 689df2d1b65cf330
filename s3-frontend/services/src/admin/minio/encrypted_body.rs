//! Request and response bodies that are encrypted with the sender's secret key.
//!
//! What must hold:
//! - An encryption key is derived only after the request's signature has been verified, because derivation
//!   costs memory and time.
//! - The key of a response is reused only for the same access key and secret key, and with a new nonce.
//!   Responses to two access keys never share a salt, which would show that their secret keys are equal.

use super::answer::{INVALID_ARGUMENT, MinioResult};
use super::audit;
use super::encryption::{Algorithm, BodyKey, EncryptedText, Salt, Undecryptable};
use crate::AllServices;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::auth::signing::sha256;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use std::cell::RefCell;

/// The key that one core has last derived for a response. A client that keeps listing users or access keys
/// would otherwise cost one run of Argon2id for each request.
#[derive(Default)]
pub(crate) struct LastResponseKey(RefCell<Option<ResponseKey>>);

struct ResponseKey {
    access_key: String,
    /// The SHA-256 of the secret key from which `key` was derived.
    secret_digest: Vec<u8>,
    key: Box<BodyKey>,
    /// The number of responses that `key` has encrypted, which is the nonce of the next response.
    uses: u64,
}

impl ResponseKey {
    fn encrypt(&mut self, text: &[u8]) -> Vec<u8> {
        let nonce = self.uses.to_le_bytes();
        self.uses += 1;
        self.key.encrypt(nonce, text)
    }
}

/// Reads and decrypts the body of a request. Also returns the derived key, which can be reused to encrypt the
/// response.
pub(super) async fn read(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> MinioResult<(Vec<u8>, Box<BodyKey>)> {
    let undecryptable = |_: Undecryptable| {
        INVALID_ARGUMENT.with_message("The body is not encrypted with the sender's secret key.")
    };
    let document = body.read_document(SMALL_XML_BYTES_MAX).await?;
    let text = EncryptedText::parse(&document).map_err(undecryptable)?;
    let (_, secret_key) = keys_of_sender(call)?;
    let key = derive_key(call, text.algorithm, text.salt, secret_key).await?;
    let text = key.decrypt(text).map_err(undecryptable)?;
    audit::note(call, &text);
    Ok((text, key))
}

/// Encrypts a response. If `key` is `None`, the response is encrypted with a key that is derived from the
/// sender's secret key and a random salt.
pub(super) async fn encrypt(call: &Call<'_>, key: Option<Box<BodyKey>>, text: &[u8]) -> MinioResult<Vec<u8>> {
    if let Some(key) = key {
        return Ok(key.encrypt(call.env.random_u64().to_le_bytes(), text));
    }
    let (access_key, secret_key) = keys_of_sender(call)?;
    let secret_digest = sha256(secret_key.as_bytes()).as_ref().to_vec();
    let last = &AllServices::from_shared(call.shared).last_response_key.0;
    if let Some(known) = last.borrow_mut().as_mut()
        && known.access_key == access_key
        && known.secret_digest == secret_digest
    {
        return Ok(known.encrypt(text));
    }
    let mut salt = Salt::default();
    let (first, second) = salt.split_at_mut(16);
    first.copy_from_slice(&call.env.random_id());
    second.copy_from_slice(&call.env.random_id());
    let key = derive_key(call, Algorithm::Argon2idAes, salt, secret_key).await?;
    let mut derived = ResponseKey { access_key, secret_digest, key, uses: 0 };
    let encrypted = derived.encrypt(text);
    *last.borrow_mut() = Some(derived);
    Ok(encrypted)
}

/// Returns the sender's access key and secret key. Fails if the secret key was replaced during the request.
fn keys_of_sender(call: &Call<'_>) -> MinioResult<(String, String)> {
    let Some(caller) = &call.caller else { return Err(S3Error::from(Code::AccessDenied).into()) };
    let token = call.header("x-amz-security-token");
    let (_, secret_key) = call.access.callers.find_again(caller, token, call.context.unix_ms)?;
    Ok((caller.access_key.clone(), secret_key))
}

async fn derive_key(
    call: &Call<'_>,
    algorithm: Algorithm,
    salt: Salt,
    secret_key: String,
) -> MinioResult<Box<BodyKey>> {
    let derived = call.store.compute(move || Box::new(BodyKey::derive(algorithm, salt, &secret_key))).await;
    Ok(derived.map_err(|_| S3Error::from(Code::SlowDown))?)
}
