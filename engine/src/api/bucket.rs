//! Buckets and their settings.

use super::bucket_features::{BucketFeatures, FeatureChange};
use super::error::ObjectError;
use super::lock::BucketLock;
use super::remote::{BucketRemote, Gateway, MigrationSource};
use super::sites::BucketSites;
use super::snapshot::{Layer, Snapshots};
use super::{Epoch, ObjectHeaders};
use buckets_ring::id::BucketId;
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;

/// The content type that S3 returns for objects that were stored without one.
pub const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// A bucket as recorded by the root group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketInfo {
    /// The bucket's id. A bucket that is removed and created again gets a new id.
    pub id: BucketId,
    /// The bucket's name: 3 to 63 characters, checked by the front end.
    pub name: String,
    /// The creation time in Unix milliseconds.
    pub created_unix_ms: u64,
    /// The LocationConstraint with which the bucket was created, or an empty string.
    pub location: String,
    /// The account that owns the bucket.
    pub owner: AccountId,
    /// The settings that apply to the bucket's objects.
    pub settings: BucketSettings,
    /// The ids of the bucket's configuration documents, except the lifecycle and notification rules, whose
    /// ids are in `settings`. A document gets a new id when it changes.
    pub documents: Vec<(BucketDocument, DocumentId)>,
}

impl BucketInfo {
    /// Returns the id of a document, if the bucket has it. The ids of the lifecycle and notification rules
    /// are not found here, because they are in `settings`.
    pub fn document(&self, document: BucketDocument) -> Option<DocumentId> {
        self.documents.iter().find(|(kind, _)| *kind == document).map(|(_, id)| *id)
    }
}

/// The number and total size of the objects in a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total length of all bodies, as clients see them.
    pub bytes: u64,
    /// The total length of the parts of uploads in progress, which are not objects yet.
    pub upload_bytes: u64,
}

impl From<[u64; 4]> for Usage {
    fn from([objects, noncurrent_versions, bytes, upload_bytes]: [u64; 4]) -> Usage {
        Usage { objects, noncurrent_versions, bytes, upload_bytes }
    }
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.objects += other.objects;
        self.noncurrent_versions += other.noncurrent_versions;
        self.bytes += other.bytes;
        self.upload_bytes += other.upload_bytes;
    }
}

/// A bucket to be created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewBucket {
    /// The bucket's name.
    pub name: String,
    /// The bucket's LocationConstraint, or an empty string.
    pub location: String,
    /// The account that will own the bucket.
    pub owner: AccountId,
    /// The name of an identity record that must exist. This is the owning account's record, unless the owner
    /// is the default account.
    pub needs_record: Option<String>,
    /// Enables versioning and object lock.
    pub has_lock: bool,
    /// The bucket's initial configuration documents.
    pub documents: Vec<(BucketDocument, Bytes)>,
}

/// An account: 12 digits, as in ARNs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccountId([u8; 12]);

impl AccountId {
    /// The account that every deployment has.
    pub const DEFAULT: AccountId = AccountId([b'0'; 12]);

    /// Parses 12 digits.
    pub fn parse(text: &str) -> Option<AccountId> {
        let digits: [u8; 12] = text.as_bytes().try_into().ok()?;
        digits.iter().all(u8::is_ascii_digit).then_some(AccountId(digits))
    }

    /// The 12 digits.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl Default for AccountId {
    fn default() -> AccountId {
        AccountId::DEFAULT
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Settings of a bucket that apply to its objects. Each partition stores its own copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketSettings {
    /// See [`Versioning`].
    pub versioning: Versioning,
    /// Object lock, if enabled; it cannot be disabled.
    pub lock: Option<BucketLock>,
    /// Default encryption of bodies.
    pub encryption: Option<DefaultEncryption>,
    /// The id of the document with the lifecycle rules, if there are any.
    pub lifecycle: Option<DocumentId>,
    /// The id of the document with the notification and replication rules, if there are any.
    pub notification: Option<DocumentId>,
    /// The number of the bucket's change feed, if it has one. The number increases each time the feed is
    /// enabled.
    pub feed: Option<u64>,
    /// Rarely used features, such as snapshots. `None` if the bucket has never used any of them.
    pub sharing: Option<Arc<BucketFeatures>>,
}

impl BucketSettings {
    /// Returns the bucket's snapshots.
    pub(crate) fn snapshots(&self) -> Snapshots<'_> {
        self.sharing.as_deref().map(BucketFeatures::snapshots).unwrap_or_default()
    }

    /// Whether the bucket may use any of the [`BucketFeatures`].
    pub(crate) fn has_features(&self) -> bool {
        self.sharing.is_some()
    }

    /// Returns the bucket's current snapshot epoch.
    pub(crate) fn epoch(&self) -> Epoch {
        self.snapshots().epoch
    }

    /// See [`BucketFeatures::lower`]. Empty unless the bucket is a fork.
    pub fn lower(&self) -> &[Layer] {
        self.sharing.as_ref().map_or(&[], |sharing| &sharing.lower)
    }

    /// See [`BucketFeatures::remote`].
    pub fn remote(&self) -> Option<BucketRemote> {
        self.sharing.as_ref()?.remote
    }

    /// Returns the gateway settings if this is a gateway bucket.
    pub fn gateway(&self) -> Option<Gateway> {
        if let BucketRemote::Gateway(gateway) = self.remote()? { Some(gateway) } else { None }
    }

    /// Returns the server from which the bucket is being migrated, if any.
    pub fn migration_source(&self) -> Option<MigrationSource> {
        if let BucketRemote::Origin(source) = self.remote()? { Some(source) } else { None }
    }

    /// Returns the bucket's migration source, but only while the source may still have keys that have not
    /// been migrated.
    pub(crate) fn migration_source_with_keys(&self) -> Option<MigrationSource> {
        self.migration_source().filter(|source| !source.has_all_keys)
    }

    /// See [`BucketFeatures::sites`].
    pub fn sites(&self) -> Option<&BucketSites> {
        self.sharing.as_ref()?.sites.as_ref()
    }

    /// Fails with `refusal` if the bucket has snapshots. If all snapshots are incomplete, the caller is told
    /// to retry instead: incomplete snapshots cannot be listed or removed, and they complete or disappear
    /// within about a minute.
    pub fn check_has_no_snapshots(&self, refusal: ObjectError) -> Result<(), ObjectError> {
        match self.snapshots().all {
            [] => Ok(()),
            all if all.iter().any(|snapshot| snapshot.is_complete) => Err(refusal),
            _ => Err(ObjectError::OperationAborted),
        }
    }

    /// Whether the bucket can be replicated to other sites. That requires it to hold all its objects itself,
    /// so it must be neither a fork nor backed by a remote store.
    pub fn may_have_sites(&self) -> bool {
        self.lower().is_empty() && self.remote().is_none()
    }

    /// See [`BucketFeatures::deduplication`].
    pub fn deduplication(&self) -> Option<AccountId> {
        self.sharing.as_ref()?.deduplication
    }
}

/// Which new objects of a bucket are compressed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompressionRules {
    /// Objects whose keys end with one of these suffixes, such as `.log`, are compressed.
    pub suffixes: Vec<String>,
    /// Objects with one of these content types are compressed. `text/*` matches all types that begin with
    /// `text/`, and `*` matches all objects.
    pub types: Vec<String>,
}

impl CompressionRules {
    pub(crate) fn match_object(&self, key: &str, headers: &ObjectHeaders) -> bool {
        let content_type = headers.iter().find(|(name, _)| name == "content-type");
        let content_type = content_type.map_or(DEFAULT_CONTENT_TYPE, |(_, value)| value);
        // Ignore parameters such as the character set.
        let content_type = content_type.split(';').next().unwrap_or_default().trim();
        let has_type = |wanted: &String| match wanted.strip_suffix('*') {
            Some(start) => {
                content_type.get(..start.len()).is_some_and(|begins| begins.eq_ignore_ascii_case(start))
            }
            None => content_type.eq_ignore_ascii_case(wanted),
        };
        self.suffixes.iter().any(|suffix| key.ends_with(suffix)) || self.types.iter().any(has_type)
    }
}

/// The digest from which the ETags of new objects are computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ETagDigest {
    /// The MD5 of the body.
    #[default]
    Md5,
    /// CRC64NVME, which is computed anyway for most clients. If a client sends an MD5, that MD5 has to be
    /// verified, and becomes the ETag.
    Crc64Nvme,
}

/// The checksum of a document's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DocumentId(pub u64);

impl DocumentId {
    /// The id of this text.
    pub fn of(text: &[u8]) -> DocumentId {
        DocumentId(xxhash_rust::xxh3::xxh3_64(text))
    }
}

/// A setting of a bucket that is stored as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketDocument {
    /// The bucket's tags.
    Tagging,
    /// The bucket's lifecycle rules. They are changed together with the settings that refer to them: see
    /// [`SettingsChange::Lifecycle`].
    Lifecycle,
    /// The bucket policy.
    Policy,
    /// The bucket's access control list.
    Acl,
    /// Whether objects have access control lists, and who owns them.
    Ownership,
    /// The bucket's Block Public Access settings.
    PublicAccessBlock,
    /// The bucket's request limits.
    Limits,
    /// The CORS rules, which say which websites may send requests.
    Cors,
    /// The bucket's storage quota.
    Quota,
    /// The notification rules. Like the lifecycle rules, they are changed together with the settings that
    /// refer to them.
    Notification,
    /// The bucket's static website configuration.
    Website,
    /// Which new objects are compressed.
    Compression,
    /// The digest from which the ETags of new objects are computed.
    ETags,
    /// The destination of the bucket's access log.
    Logging,
    /// The encryption types that are blocked for new objects.
    BlockedEncryption,
    /// Not empty if a client has explicitly disabled MFA delete. The feature is never enabled, but the client
    /// expects to read its setting back.
    MfaDelete,
    /// Not empty if a client has explicitly disabled transfer acceleration. The feature is never enabled, but
    /// the client expects to read its setting back.
    Acceleration,
    /// Not empty if policies can use the bucket's tags in conditions (attribute-based access control).
    Abac,
    /// The unique id of the user who created the bucket. Absent if a root user created it. A bucket that a
    /// node's set-up has created has the value `set-up` until its settings have been applied.
    Creator,
}

impl BucketDocument {
    pub(crate) const ALL: [BucketDocument; 19] = [
        BucketDocument::Tagging,
        BucketDocument::Lifecycle,
        BucketDocument::Policy,
        BucketDocument::Acl,
        BucketDocument::Ownership,
        BucketDocument::PublicAccessBlock,
        BucketDocument::Limits,
        BucketDocument::Cors,
        BucketDocument::Quota,
        BucketDocument::Notification,
        BucketDocument::Website,
        BucketDocument::Compression,
        BucketDocument::ETags,
        BucketDocument::Logging,
        BucketDocument::BlockedEncryption,
        BucketDocument::MfaDelete,
        BucketDocument::Acceleration,
        BucketDocument::Abac,
        BucketDocument::Creator,
    ];

    /// Returns the number that identifies this kind of document in rows and wire messages.
    pub fn code(self) -> u8 {
        match self {
            BucketDocument::Tagging => 1,
            BucketDocument::Lifecycle => 2,
            BucketDocument::Policy => 3,
            BucketDocument::Acl => 4,
            BucketDocument::Ownership => 5,
            BucketDocument::PublicAccessBlock => 6,
            BucketDocument::Limits => 7,
            BucketDocument::Cors => 8,
            BucketDocument::Quota => 9,
            BucketDocument::Notification => 10,
            BucketDocument::Website => 11,
            BucketDocument::Compression => 12,
            BucketDocument::ETags => 13,
            BucketDocument::Logging => 14,
            BucketDocument::BlockedEncryption => 15,
            BucketDocument::MfaDelete => 16,
            BucketDocument::Acceleration => 17,
            BucketDocument::Abac => 18,
            BucketDocument::Creator => 19,
        }
    }

    /// The document with this code.
    pub fn of_code(code: u8) -> Option<BucketDocument> {
        BucketDocument::ALL.into_iter().find(|document| document.code() == code)
    }
}

/// The encryption that is applied to a body if its request specifies none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefaultEncryption {
    /// `None` selects `AES256`. `Some` selects `aws:kms` with this key id, where an empty id means the
    /// default key.
    pub kms_key_id: Option<String>,
    /// Whether the client enabled S3 Bucket Keys. The flag is only stored and returned, and has no effect on
    /// the encryption.
    pub bucket_key: bool,
    /// If `kms_key_id` is set, selects `aws:kms:dsse`. See
    /// [`EncryptionScheme::Kms`](super::EncryptionScheme::Kms).
    pub has_two_layers: bool,
}

/// The difference between the total length of the stored bodies and the total usage of all buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharedUsage {
    /// Bytes that objects and uploads only refer to, without storing a copy of their own.
    pub borrowed_bytes: u64,
    /// Bytes that are still stored only because other objects refer to them, or snapshots contain them.
    pub kept_bytes: u64,
}

impl SharedUsage {
    /// Returns the bytes actually stored for buckets whose usage is `used_bytes`, before compression and
    /// erasure coding.
    pub fn stored_bytes(&self, used_bytes: u64) -> u64 {
        used_bytes.saturating_add(self.kept_bytes).saturating_sub(self.borrowed_bytes)
    }
}

/// A change of one setting of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsChange {
    /// Sets the versioning state. In a bucket with object lock, which requires versioning, every state other
    /// than `Enabled` is rejected.
    Versioning(Versioning),
    /// Sets the object lock configuration. Rejected unless versioning is enabled.
    Lock(BucketLock),
    /// Sets the default encryption for bodies that are written from now on.
    Encryption(Option<DefaultEncryption>),
    /// The text of the lifecycle rules; `None` removes them.
    Lifecycle(Option<Bytes>),
    /// Sets the notification rules.
    Notification {
        /// The text of the notification rules; `None` removes them.
        rules: Option<Bytes>,
        /// Whether the bucket is to have a change feed. An existing feed continues.
        has_feed: bool,
        /// The id of the rules from which the new rules were derived. If the bucket's rules have changed
        /// since, the change is not applied.
        replaces: Option<DocumentId>,
    },
    /// Sets notification rules that also include replication rules. Rejected unless versioning is enabled.
    Replication {
        /// The text of all rules, including those for notifications.
        rules: Option<Bytes>,
        /// Whether the bucket is to have a change feed, as in [`SettingsChange::Notification`].
        has_feed: bool,
        /// The id of the rules from which the new rules were derived, as in [`SettingsChange::Notification`].
        replaces: Option<DocumentId>,
    },
    /// Suspends versioning as [`SettingsChange::Versioning`] does, after the caller has found that the bucket is not replicated.
    SuspendVersioning {
        /// The id of the rules that the caller checked. If the bucket's rules have changed since, the change
        /// is not applied.
        checked_rules: Option<DocumentId>,
    },
    /// Changes one of the `BucketFeatures`, such as snapshots or deduplication.
    Sharing(FeatureChange),
}

/// Whether a bucket keeps versions that were replaced or deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versioning {
    /// Versioning was never enabled: a key has at most one version, called `null`.
    #[default]
    Off,
    /// Every write creates a version.
    Enabled,
    /// Existing versions stay; a write replaces only the version `null`.
    Suspended,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_compressed_by_suffix_or_content_type() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let rules = CompressionRules {
            suffixes: texts(&[".log"]),
            types: texts(&["text/*", "application/json", "binary/octet-stream"]),
        };
        let matches = |rules: &CompressionRules, key, content_type: Option<&str>| {
            let headers = content_type.map(|value| ("content-type".to_owned(), value.to_owned()));
            rules.match_object(key, &headers.into_iter().collect())
        };
        for (key, content_type, expected) in [
            ("a.log", Some("image/png"), true),
            ("a.log.gz", Some("image/png"), false),
            ("a", Some("text/html; charset=utf-8"), true),
            ("a", Some("Application/JSON"), true),
            ("a", Some("application/jsonp"), false),
            ("a", Some("t"), false),
            ("a", None, true),
        ] {
            assert_eq!(matches(&rules, key, content_type), expected, "{key} {content_type:?}");
        }
        assert!(!matches(&CompressionRules::default(), "a.log", None));
        let all = CompressionRules { suffixes: Vec::new(), types: texts(&["*"]) };
        assert!(matches(&all, "a", Some("image/png")));
    }
}
