//! The backup file, and the backup messages that `bucketsctl` and a node exchange. docs/formats/backup.md
//! describes the file and the messages.
//!
//! No type here implements `Debug`, because these types hold secrets.

use crate::admin::minio::encryption::{Algorithm, BodyKey, TextNonce, decrypt_minio_answer};
use crate::setting_list::Short;
use crate::sites::bucket_settings::short_field;
use buckets_admin_api::backup::RestoreOptions;
use buckets_engine::lifecycle::Lifecycle;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::replication::ReplicationRules;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The admin API path for export and restore. GET returns a [`Page`]. POST takes a [`Request`] and returns
/// an [`Answer`]. DELETE abandons a restore. Pages and requests are encrypted with the sender's secret key.
pub const PATH: &str = "/buckets/admin/v1/backup";
/// The query parameter that selects a page of the export. Its value is the previous page's [`Page::next`].
pub const FROM_PARAMETER: &str = "from";
/// The first bytes of every backup file.
pub const MAGIC: &[u8] = b"buckets backup\n";
const VERSION: u8 = 1;

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Backup {
    pub source: Source,
    pub records: Vec<Record>,
    pub buckets: Vec<Bucket>,
    /// Human-readable descriptions of what the deployment had but the backup does not contain.
    pub left_out: Vec<String>,
}

/// Identifies a backup uniquely.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    pub deployment: String,
    pub level: u16,
    pub unix_ms: u64,
}

/// An identity record in a backup. Its encrypted field is removed from `text`, and the decrypted value is in
/// `secret`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    pub name: String,
    pub text: String,
    pub secret: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Bucket {
    pub name: String,
    pub(super) owner: String,
    pub(super) location: String,
    /// The bucket's settings, in the format in which sites exchange them.
    pub(super) settings: BTreeMap<String, Value>,
    pub(super) replication: Option<ReplicationRules>,
    /// The seconds between snapshots, and how many are kept.
    pub(super) snapshot_schedule: Option<(u64, u16)>,
    pub gateway: Option<Gateway>,
}

impl Bucket {
    pub fn is_replicated(&self) -> bool {
        self.replication.is_some()
    }

    /// Whether the bucket has a default encryption.
    pub fn encrypts(&self) -> bool {
        self.settings.contains_key(short_field(Short::Encryption))
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Gateway {
    pub(super) address: String,
    pub(super) keys: String,
    pub(super) cache_bytes: u64,
    pub(super) cache_seconds: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Page {
    pub part: Backup,
    pub next: Option<String>,
}

/// How far a restore has progressed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Stage {
    Begun,
    /// The identities and buckets are restored, so the objects can be copied.
    Prepared,
    Finished,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    pub source: Source,
    /// The stage that this run of the restore command is meant to reach.
    pub goal: Stage,
    pub step: Step,
    /// The items that the operator wants as they are in the backup, although the deployment is in use. Each is
    /// the name of a record, or a [`bucket_item`].
    pub accepted: BTreeSet<String>,
}

/// Returns the name of a bucket in [`Request::accepted`] and [`Note::item`].
pub fn bucket_item(bucket: &str) -> String {
    format!("bucket/{bucket}")
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    /// The stage of the restore after the step.
    pub stage: Stage,
    /// Whether the deployment was in use when the restore began.
    pub is_in_use: bool,
    pub notes: Vec<Note>,
}

/// What a restore into a deployment in use has done about an item that was missing or differed.
#[derive(Serialize, Deserialize)]
pub struct Note {
    /// The name of a record, or a [`bucket_item`].
    pub item: String,
    pub fate: Fate,
    /// The fields or settings in which an existing item differed from the backup.
    pub differences: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Fate {
    /// The item was missing, and is now as in the backup.
    Restored,
    /// The item differed, and is now as in the backup, because the operator has named it.
    Reverted,
    /// The access key was missing, and is restored but disabled.
    Disabled,
    /// The item differs, and is unchanged.
    Kept,
    /// The item is missing, and is not restored, because it would take effect at once.
    LeftOut,
    /// The user or group is not restored, because it was renamed or another one has its name. The access keys
    /// of such a user are not restored either.
    Displaced,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    Begin { force: bool },
    Records(Vec<Record>),
    Bucket(Box<Bucket>),
    End,
}

/// The request to [`buckets_admin_api::backup::BUCKET_PATH`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketRequest {
    pub source: Source,
    pub bucket: Bucket,
    /// Whether to proceed even if the existing bucket's owner or access settings differ from the backup.
    pub force: bool,
    /// Set in the final request, to the id of the bucket that the first request created. It signals that the
    /// objects are restored, so the settings that were held back are applied.
    pub finishes: Option<String>,
    #[serde(default, skip_serializing_if = "RestoreOptions::is_default")]
    pub options: RestoreOptions,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreparedBucket {
    pub id: String,
    pub is_new: bool,
    /// Human-readable names of the settings in which the existing bucket differs from the backup.
    pub differing: Vec<String>,
    /// Whether the bucket has lifecycle rules, or will get them once its objects are restored.
    pub has_lifecycle: bool,
}

/// The request to [`buckets_admin_api::backup::EXPIRY_PATH`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ExpiryRequest {
    /// Asks which of `rules` would at once expire versions that the bucket has, from the key behind `after` on.
    Stored {
        rules: Lifecycle,
        after: Option<String>,
        /// Whether the rules are for the restore of a whole deployment, which may keep the bucket's own rules.
        is_of_deployment: bool,
    },
    /// Asks which rules of the bucket would at once expire versions that a restore is about to add.
    Incoming {
        /// The versions of each key, newest first.
        keys: Vec<(String, Vec<VersionFacts>)>,
        /// For a bucket that does not exist yet: the rules that it would get.
        rules_of_new_bucket: Option<Lifecycle>,
    },
    /// Disables the rules of the bucket that have these ids.
    Disable(BTreeSet<String>),
}

/// What lifecycle rules need to know about a version.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionFacts {
    pub modified_unix_ms: u64,
    pub size: u64,
    pub tagging: Option<String>,
    pub is_delete_marker: bool,
    pub is_null: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct ExpiryAnswer {
    /// The ids of the rules that were asked for.
    pub rules: BTreeSet<String>,
    /// If only a part of the bucket was examined: the value of `after` for the next request.
    pub next: Option<String>,
}

impl Backup {
    /// Whether the deployment or one of its buckets has a default encryption.
    pub fn encrypts(&self) -> bool {
        self.buckets.iter().any(Bucket::encrypts)
            || self.records.iter().any(|record| record.name == "default-encryption")
    }

    /// Encodes the backup as a file that is encrypted with `passphrase`. `salt` must be random, so that each
    /// derived key encrypts only one file and the nonce can be constant.
    pub fn encrypt(&self, passphrase: &str, salt: [u8; 32]) -> Vec<u8> {
        let body = BodyKey::derive(Algorithm::Argon2idAes, salt, passphrase)
            .encrypt(TextNonce::default(), &to_json(self));
        [MAGIC, &[VERSION], &(body.len() as u64).to_le_bytes(), digest(&SHA256, &body).as_ref(), &body]
            .concat()
    }

    /// Decrypts and parses a backup file. The length and checksum in the header are only used to distinguish
    /// a damaged file from a wrong passphrase.
    pub fn decrypt(file: &[u8], passphrase: &str) -> Result<Backup, &'static str> {
        const CUT: &str = "it is cut short";
        const NEWER: &str = "it was written by a later release";
        let rest = match file.strip_prefix(MAGIC) {
            Some(rest) => rest,
            None if MAGIC.starts_with(file) => return Err(CUT),
            None if file.starts_with(b"{") => {
                return Err("it is an export without secrets; use `bucketsctl apply`");
            }
            None if file.starts_with(b"PK") => {
                return Err("it is a zip file; `mc admin cluster` imports MinIO's archives");
            }
            None => {
                return Err(
                    "it is no backup of `bucketsctl export --passphrase-file`, or was altered by a text conversion",
                );
            }
        };
        let (version, rest) = rest.split_first().ok_or(CUT)?;
        if *version != VERSION {
            return Err(NEWER);
        }
        let (length, rest) = rest.split_first_chunk::<8>().ok_or(CUT)?;
        let (checksum, body) = rest.split_first_chunk::<32>().ok_or(CUT)?;
        let Some(text) = decrypt_minio_answer(body, passphrase) else {
            return Err(if digest(&SHA256, body).as_ref() == checksum {
                "the passphrase is wrong"
            } else if (body.len() as u64) < u64::from_le_bytes(*length) {
                CUT
            } else {
                "it is damaged"
            });
        };
        serde_json::from_slice(&text).map_err(|_| NEWER)
    }
}
