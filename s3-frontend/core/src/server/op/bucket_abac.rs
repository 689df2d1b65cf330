//! GetBucketAbac and PutBucketAbac, which control whether grants can refer to the tags of a bucket
//! (attribute-based access control). Denials can always refer to these tags.
//!
//! AWS refuses PutBucketTagging for a bucket with ABAC, and requires TagResource instead. Buckets accepts
//! both operations, and authorizes the changes of PutBucketTagging like those of TagResource and UntagResource.
//!
//! What must hold: disabling ABAC hides the bucket's tags from grants, so it is refused while that may widen a
//! grant in the bucket's policy or in a stored policy of the bucket's account, such as a grant for all buckets
//! except those with some tag.

use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::BucketDocument;
use buckets_identity::{AccessKey, Group, Policy, Record, Records, Role, User, get};
use buckets_policy::{Document, PolicyKind};
use bytes::Bytes;

/// The maximum number of policies that a refusal names.
const NAMED_MAX: usize = 10;

pub(crate) async fn get_bucket_abac(call: &Call<'_>) -> S3Result<Response> {
    let is_enabled = call.allowed_bucket()?.has_abac();
    let mut xml = XmlWriter::with_root("AbacStatus");
    xml.text("Status", if is_enabled { "Enabled" } else { "Disabled" });
    Ok(call.document(xml))
}

pub(crate) async fn put_bucket_abac(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let text = read_abac(&document)?.then(|| Bytes::from_static(b"Enabled"));
    if text.is_none() {
        Box::pin(check_nothing_is_lifted(call)).await?;
    }
    call.set_document(BucketDocument::Abac, text).await?;
    Ok(call.empty(200))
}

/// Fails if a policy may allow more once its grants no longer see the bucket's tags. The policies of other accounts
/// are not considered, so that no tenant can prevent the change of another tenant's bucket.
async fn check_nothing_is_lifted(call: &Call<'_>) -> S3Result<()> {
    // The bucket is loaded again, because its tags may have changed while the body arrived.
    let bucket = call.bucket_access(call.bucket()).await?;
    if !bucket.has_abac() || bucket.tags.is_empty() {
        return Ok(());
    }
    call.access.callers.check_loaded()?;
    let is_lifted =
        |policy: &Document| policy.may_allow_more_without_bucket_tags(|key| bucket.tags.get_in_any_case(key));
    let mut lifted = Vec::new();
    if bucket.policy.as_ref().is_some_and(is_lifted) {
        lifted.push("the bucket's policy".to_owned());
    }
    let records = call.access.callers.records();
    for (name, record) in records.iter() {
        call.env.yield_if_needed().await;
        if !may_name_bucket_tags(record) {
            continue;
        }
        for (what, text) in policies_in(&records, name, bucket.info.owner.as_str()).unwrap_or_default() {
            call.env.yield_if_needed().await;
            if Document::parse(&text, PolicyKind::Identity).is_ok_and(|policy| is_lifted(&policy)) {
                lifted.push(what);
            }
        }
        if lifted.len() >= NAMED_MAX {
            break;
        }
    }
    if lifted.is_empty() {
        return Ok(());
    }
    lifted.truncate(NAMED_MAX);
    Err(Code::InvalidRequest.with_message(format!(
        "Without ABAC, the Allow statements of these policies would no longer see the bucket's tags, and could allow \
         more: {}. First change these policies, or remove the tags that they test from the bucket.",
        lifted.join(", ")
    )))
}

/// A quick check that saves decoding most records. A policy may also spell a condition key with escapes.
fn may_name_bucket_tags(record: &[u8]) -> bool {
    let text = String::from_utf8_lossy(record).to_ascii_lowercase();
    ["resourcetag", "buckettag", "\\u00"].iter().any(|word| text.contains(word))
}

/// Returns a description and the text of each policy in the identity record `name`. Returns `None` unless the
/// record belongs to `account` and can contain policies.
fn policies_in(records: &Records, name: &str, account: &str) -> Option<Vec<(String, String)>> {
    let (kind, path) = name.split_once('/')?;
    if kind == AccessKey::KIND {
        let key = get::<AccessKey>(records, path).filter(|key| key.account == account)?;
        return Some(vec![(format!("the policy of access key {path}"), key.policy?)]);
    }
    let holder = path.strip_prefix(account)?.strip_prefix('/')?;
    let permissions = match kind {
        Policy::KIND => return Some(vec![(format!("policy {holder}"), get::<Policy>(records, path)?.text)]),
        User::KIND => get::<User>(records, path)?.permissions,
        Group::KIND => get::<Group>(records, path)?.permissions,
        Role::KIND => get::<Role>(records, path)?.permissions,
        _ => return None,
    };
    let described = |(policy, text)| (format!("policy {policy} of {kind} {holder}"), text);
    Some(permissions.inline.into_iter().map(described).collect())
}

/// Parses an `AbacStatus` document, and returns whether it enables ABAC.
pub(super) fn read_abac(document: &[u8]) -> S3Result<bool> {
    let mut is_enabled = None;
    reader::read(document, |path, text| {
        match (path, text.trim()) {
            ("AbacStatus/Status", "Enabled") => is_enabled = Some(true),
            ("AbacStatus/Status", "Disabled") => is_enabled = Some(false),
            ("AbacStatus", _) => {}
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    is_enabled.ok_or_else(|| S3Error::malformed_xml("AbacStatus needs a Status"))
}
