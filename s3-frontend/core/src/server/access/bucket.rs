//! Parses and caches the configuration documents of a bucket that govern access to it.

use super::acl::Acl;
use crate::protocol::limits::CACHED_BUCKETS_BYTES_MAX;
use crate::protocol::s3::cors::CorsRules;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::logging::Logging;
use crate::protocol::s3::tags::{BUCKET_TAGS_MAX, Tags};
use crate::protocol::s3::website::Website;
use crate::server::clock_cache::ClockCache;
use buckets_admin_api::{Compression, ETags, Quota};
use buckets_engine::api::{
    BucketDocument, BucketInfo, CompressionRules, DocumentId, ETagDigest, ObjectError,
};
use buckets_engine::object::store::Store;
use buckets_env::FairLock;
use buckets_identity::{PublicAccessBlock, RateLimits, ResourcePolicy};
use buckets_policy::{Document, PolicyKind};
use bytes::Bytes;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// Whether objects have access control lists, and who owns them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ownership {
    /// The bucket's owner owns all objects, and access control lists are disabled.
    #[default]
    BucketOwnerEnforced,
    /// The uploader owns an object, unless the upload gives the bucket's owner full control.
    BucketOwnerPreferred,
    /// The uploader owns an object.
    ObjectWriter,
    /// The bucket's ownership controls have been deleted. Behaves like `ObjectWriter`.
    NoControls,
}

impl Ownership {
    /// The ownership settings that clients can choose.
    const CHOICES: [Ownership; 3] =
        [Ownership::BucketOwnerEnforced, Ownership::BucketOwnerPreferred, Ownership::ObjectWriter];

    /// Returns the setting's name, as used in S3 and in the stored document.
    pub fn name(self) -> &'static str {
        match self {
            Ownership::BucketOwnerEnforced => "BucketOwnerEnforced",
            Ownership::BucketOwnerPreferred => "BucketOwnerPreferred",
            Ownership::ObjectWriter => "ObjectWriter",
            Ownership::NoControls => "NoControls",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Ownership> {
        Ownership::CHOICES.into_iter().find(|ownership| ownership.name() == name)
    }

    fn from_stored(name: &str) -> Option<Ownership> {
        if name == Ownership::NoControls.name() {
            return Some(Ownership::NoControls);
        }
        Ownership::from_name(name)
    }
}

/// The kind of encryption that a bucket forbids for new objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockedEncryption {
    Nothing,
    CustomerKeys,
}

impl BlockedEncryption {
    /// Returns the setting's name, as used in S3 and in the stored document.
    pub(crate) fn name(self) -> &'static str {
        match self {
            BlockedEncryption::Nothing => "NONE",
            BlockedEncryption::CustomerKeys => "SSE-C",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<BlockedEncryption> {
        [BlockedEncryption::Nothing, BlockedEncryption::CustomerKeys]
            .into_iter()
            .find(|one| one.name() == name)
    }
}

/// A bucket, and who may do what with it.
#[derive(Clone, Debug)]
pub struct BucketAccess {
    pub info: Arc<BucketInfo>,
    pub policy: Option<Document>,
    /// The bucket's ACL. `None` means the default, in which the owner has full control.
    pub(crate) acl: Option<Acl>,
    pub(crate) ownership: Ownership,
    /// The bucket's own public access block. The block of its account also applies.
    pub(crate) public_access_block: Option<PublicAccessBlock>,
    pub(crate) cors: Option<CorsRules>,
    /// The rate limits for all requests to the bucket combined.
    pub limits: RateLimits,
    pub quota: Quota,
    pub(crate) website: Option<Website>,
    /// The rules that select which new objects are compressed.
    pub compression: Option<Arc<CompressionRules>>,
    /// Whether objects and listings in responses of the S3 API may be compressed with gzip.
    pub gzip: bool,
    /// The digest from which the ETags of new objects are computed.
    pub etags: ETagDigest,
    pub(crate) logging: Option<Logging>,
    pub blocked_encryption: Option<BlockedEncryption>,
    /// The bucket's tags, which denials can test. Grants see the tags only if the bucket [has ABAC](Self::has_abac).
    pub(crate) tags: Tags,
}

impl BucketAccess {
    /// Returns the bucket to which this bucket's access log is written.
    pub fn log_target(&self) -> Option<&str> {
        self.logging.as_ref().map(|logging| logging.target.as_str())
    }

    /// Whether attribute-based access control is enabled, so that grants can test the bucket's tags.
    pub fn has_abac(&self) -> bool {
        self.info.document(BucketDocument::Abac).is_some()
    }

    /// Whether the `Tagging` document `xml` has all present tags of the bucket, with their values.
    pub fn keeps_tags(&self, xml: &[u8]) -> S3Result<bool> {
        let next = Tags::from_xml(xml, BUCKET_TAGS_MAX)?;
        Ok(self.tags.keys().all(|key| next.get(key) == self.tags.get(key)))
    }

    /// Returns whether access control lists are enabled for the bucket.
    pub fn has_acls(&self) -> bool {
        self.ownership != Ownership::BucketOwnerEnforced
    }
}

/// The documents that requests for objects need.
const DOCUMENTS: [BucketDocument; 13] = [
    BucketDocument::Policy,
    BucketDocument::Acl,
    BucketDocument::Ownership,
    BucketDocument::PublicAccessBlock,
    BucketDocument::Cors,
    BucketDocument::Limits,
    BucketDocument::Quota,
    BucketDocument::Website,
    BucketDocument::Compression,
    BucketDocument::ETags,
    BucketDocument::Logging,
    BucketDocument::BlockedEncryption,
    BucketDocument::Tagging,
];

/// Whether requests for objects need any document of the bucket.
fn needs_documents(info: &BucketInfo) -> bool {
    info.documents.iter().any(|(document, _)| DOCUMENTS.contains(document))
}

/// The size with which a bucket counts in the cache, in addition to the text of its documents.
const ENTRY_BYTES: usize = 1 << 10;

/// Buckets with their parsed documents, keyed by name.
type KnownBuckets = ClockCache<String, Rc<BucketAccess>, CACHED_BUCKETS_BYTES_MAX>;

/// A cache of the buckets that one core has used recently, with their parsed documents.
pub struct BucketAccessCache {
    store: Store,
    known: RefCell<KnownBuckets>,
    /// Held while documents are loaded, so that they are loaded only once however many requests wait for
    /// them.
    reading: FairLock,
    /// The default compression rules, for buckets without a setting of their own.
    compression: Option<Arc<CompressionRules>>,
}

impl BucketAccessCache {
    pub(super) fn new(store: Store, compression: Option<Arc<CompressionRules>>) -> BucketAccessCache {
        BucketAccessCache { store, known: RefCell::default(), reading: FairLock::default(), compression }
    }

    /// Returns a bucket with its parsed documents. Fails with `NoSuchBucket` if it does not exist.
    pub async fn get(&self, name: &str) -> Result<Rc<BucketAccess>, ObjectError> {
        let known = self.known.borrow().get(name).cloned();
        if let Some(known) = known
            && self.store.is_unchanged(&known.info).await?
        {
            return Ok(known);
        }
        let info = self.store.bucket(name).await?;
        if needs_documents(&info) {
            Box::pin(self.read(name)).await
        } else {
            let access = BucketAccess::without_documents(info, self.compression.clone());
            Ok(remember(&mut self.known.borrow_mut(), access, 0))
        }
    }

    fn find(&self, info: &Arc<BucketInfo>) -> Option<Rc<BucketAccess>> {
        self.known.borrow().get(&info.name).filter(|known| Arc::ptr_eq(&known.info, info)).cloned()
    }

    async fn read(&self, name: &str) -> Result<Rc<BucketAccess>, ObjectError> {
        let _one_at_a_time = self.reading.lock().await;
        loop {
            let info = self.store.bucket(name).await?;
            if let Some(known) = self.find(&info) {
                return Ok(known);
            }
            let mut access = BucketAccess::without_documents(info.clone(), self.compression.clone());
            let mut is_current = true;
            let mut text_bytes = 0;
            for (document, id) in &info.documents {
                if !DOCUMENTS.contains(document) {
                    continue;
                }
                // A document may have changed since `info` was read. Its id then does not match, and the loop
                // starts over.
                let text = self.store.document(name, *document).await?;
                match text.filter(|text| DocumentId::of(text) == *id) {
                    Some(text) => {
                        access.set(*document, &text).map_err(unreadable)?;
                        text_bytes += text.len();
                    }
                    None => is_current = false,
                }
            }
            if !is_current {
                self.store.env().yield_if_needed().await;
                continue;
            }
            return Ok(remember(&mut self.known.borrow_mut(), access, text_bytes));
        }
    }
}

/// Adds a bucket to the cache. `text_bytes` is the total length of the bucket's parsed documents. A bucket
/// without documents evicts no other bucket, because reloading documents costs requests.
fn remember(known: &mut KnownBuckets, access: BucketAccess, text_bytes: usize) -> Rc<BucketAccess> {
    let access = Rc::new(access);
    let name = &access.info.name;
    let bytes = ENTRY_BYTES + text_bytes;
    if needs_documents(&access.info) || known.has_room_for(bytes) || known.get(name.as_str()).is_some() {
        known.insert(name.clone(), access.clone(), bytes);
    }
    access
}

/// Converts the failure to parse a bucket's document into an internal error. Ignoring the document could
/// allow something that it forbids.
fn unreadable(error: S3Error) -> ObjectError {
    ObjectError::Internal(format!("this version cannot read a document of the bucket: {}", error.message))
}

impl BucketAccess {
    fn without_documents(info: Arc<BucketInfo>, compression: Option<Arc<CompressionRules>>) -> BucketAccess {
        BucketAccess {
            info,
            policy: None,
            acl: None,
            ownership: Ownership::default(),
            public_access_block: None,
            cors: None,
            limits: RateLimits::default(),
            quota: Quota::default(),
            website: None,
            compression,
            gzip: false,
            etags: ETagDigest::Md5,
            logging: None,
            blocked_encryption: None,
            tags: Tags::default(),
        }
    }

    fn set(&mut self, document: BucketDocument, text: &Bytes) -> S3Result<()> {
        let text = std::str::from_utf8(text).map_err(|_| Code::InternalError)?;
        let invalid = |error: serde_json::Error| Code::InternalError.with_message(error.to_string());
        match document {
            BucketDocument::Policy => {
                let stored: ResourcePolicy = serde_json::from_str(text).map_err(invalid)?;
                let policy = stored.document(PolicyKind::Bucket(&self.info.name));
                self.policy =
                    Some(policy.map_err(|error| Code::InternalError.with_message(error.to_string()))?);
            }
            BucketDocument::Acl => self.acl = Some(Acl::from_stored(text).ok_or(Code::InternalError)?),
            BucketDocument::Ownership => {
                self.ownership = Ownership::from_stored(text).ok_or(Code::InternalError)?;
            }
            BucketDocument::PublicAccessBlock => {
                self.public_access_block = Some(serde_json::from_str(text).map_err(invalid)?);
            }
            BucketDocument::Cors => self.cors = Some(serde_json::from_str(text).map_err(invalid)?),
            BucketDocument::Limits => self.limits = serde_json::from_str(text).map_err(invalid)?,
            BucketDocument::Quota => self.quota = serde_json::from_str(text).map_err(invalid)?,
            BucketDocument::Website => self.website = Some(serde_json::from_str(text).map_err(invalid)?),
            BucketDocument::Compression => {
                let Compression { suffixes, types, gzip } = serde_json::from_str(text).map_err(invalid)?;
                // A setting that configures only `gzip` leaves the node's default compression rules in force.
                if self.compression.is_none() || !suffixes.is_empty() || !types.is_empty() {
                    self.compression = Some(Arc::new(CompressionRules { suffixes, types }));
                }
                self.gzip = gzip;
            }
            BucketDocument::ETags => {
                self.etags = match serde_json::from_str(text).map_err(invalid)? {
                    ETags::Md5 => ETagDigest::Md5,
                    ETags::Crc64Nvme => ETagDigest::Crc64Nvme,
                };
            }
            BucketDocument::Logging => self.logging = Some(serde_json::from_str(text).map_err(invalid)?),
            BucketDocument::BlockedEncryption => {
                self.blocked_encryption =
                    Some(BlockedEncryption::from_name(text).ok_or(Code::InternalError)?);
            }
            BucketDocument::Tagging => self.tags = Tags::from_stored(text),
            BucketDocument::Lifecycle
            | BucketDocument::Notification
            | BucketDocument::MfaDelete
            | BucketDocument::Acceleration
            | BucketDocument::Abac
            | BucketDocument::Creator => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_engine::api::{AccountId, BucketSettings};
    use buckets_ring::id::BucketId;

    #[test]
    fn thousands_of_policies_stay_cached_and_buckets_without_documents_make_way() {
        let add = |known: &mut KnownBuckets, name: String, documents: &[(BucketDocument, DocumentId)]| {
            let info = BucketInfo {
                id: BucketId::from_bytes([7; 16]),
                name,
                created_unix_ms: 0,
                location: String::new(),
                owner: AccountId::default(),
                settings: BucketSettings::default(),
                documents: documents.to_vec(),
            };
            remember(known, BucketAccess::without_documents(Arc::new(info), None), 1024 * documents.len())
        };
        let policy = [(BucketDocument::Policy, DocumentId(1))];
        let mut known = KnownBuckets::default();
        for number in 0..3000 {
            add(&mut known, format!("policy-{number}"), &policy);
        }
        for number in 0..CACHED_BUCKETS_BYTES_MAX / ENTRY_BYTES {
            add(&mut known, number.to_string(), &[]);
        }
        assert!(!known.has_room_for(ENTRY_BYTES));
        assert!((0..3000).all(|number| known.get(format!("policy-{number}").as_str()).is_some()));
        // A bucket that has changed takes the place of its former state.
        let changed = add(&mut known, "7".to_owned(), &[]);
        assert!(Rc::ptr_eq(known.get("7").unwrap(), &changed));
        add(&mut known, "other".to_owned(), &policy);
        assert!(known.get("other").is_some() && known.get("0").is_none());
        assert!((0..3000).all(|number| known.get(format!("policy-{number}").as_str()).is_some()));
    }
}
