//! Copies up a key of a bucket that is being migrated: imports the key's versions from the source server.
//! Identifiers call this "taking over".
//!
//! What must hold:
//! - Before a key is read, or a write depends on its contents, the key receives all its versions and then a
//!   whiteout row (`G`), which hides the source server's key. From then on, the source server is asked only
//!   for the bodies of these versions. So a deleted object never comes back.
//! - Only keys with a whiteout are mirrored to the source server, so a copy-up is invisible to clients.
//! - The whiteout records what was imported, so that the end of the migration can find what others have written
//!   to the source server since.
//! - Older versions are added first, and the current version is in the same batch as the whiteout. A repeated
//!   attempt skips the versions that already exist.
//! - A body from an earlier migration may still be kept for its copies. No new version may get the id of such
//!   a body, because the copies would then depend on the source server again.
//! - The source server may use one version id for several keys. So neither the cache nor garbage collection
//!   identifies a migrated body by that id alone.

use crate::api::{
    BucketSettings, DefaultEncryption, ETag, ETagKind, Encryption, Epoch, LABELLED_CLASSES, ObjectError,
    Order, RemoteEntry, RemoteListing, RemoteObject, RemoteRequest, RemoteVersion, STORAGE_CLASS, Versioning,
};
use crate::core::Core;
use crate::core::raft::groups::Lead;
use crate::core::remotes::{REQUEST_BYTES_MIN, Remote};
use crate::marks::{self, Mark};
use crate::net::message::Refusal;
use crate::net::message::results::KeyVersions;
use crate::partition::borrowing::new_loan;
use crate::partition::bucket::state_of;
use crate::partition::classes::{Location, lender_beside};
use crate::partition::proposal::Proposal;
use crate::partition::transition::{Cause, NewVersion, Transition};
use crate::partition::version::{KeyTransaction, KeyView, lend_new};
use crate::partition::{latch, lock_clock};
use crate::records::format_level::LEVEL_OF_BASELINES;
use crate::records::manifest::{
    Baseline, Body, ChunkOwner, Extent, Fingerprint, Manifest, RemoteForm, SealedKey, fingerprint_of,
};
use crate::records::remote::DEFAULT_ENCRYPTION_RECORD;
use crate::records::rows;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use md5::Digest;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The number of versions of one key that are fetched concurrently and added in one batch.
pub(super) const VERSIONS_AT_ONCE: usize = 16;
/// The size of the largest part that clients can upload, in bytes. It is used to estimate the part sizes of a
/// remote body.
const PART_BYTES_MAX: u64 = 5 << 30;

/// A version from the migration's source server, with the records that have to be written for it.
pub(super) struct Migrated {
    /// The version as the source server knows it.
    original: RemoteVersion,
    pub(super) fingerprint: Fingerprint,
    /// The ids that an earlier attempt may have given to this version.
    pub(super) ids: [ObjectId; 2],
    pub(super) manifest: Manifest,
    inline: Option<Bytes>,
    /// The record that points to the version's body on the source server.
    remote: Option<Manifest>,
}

/// Which id a version `null` gets. That version may have different bytes in each migration.
#[derive(Clone, Copy)]
pub(super) enum NullId {
    /// The id that is unique to this migration.
    OfMigration,
    /// A random id, for a version that may replace a version `null` of this migration.
    Random,
}

/// Serves [`crate::net::message::PartitionOp::TakeOver`]. If `is_written` is set, the key gets a whiteout
/// even if the source server does not have the key.
pub(in crate::partition) async fn take_over(
    core: &Rc<Core>,
    group: GroupId,
    (bucket, key): (BucketId, &str),
    mut listed: Vec<RemoteVersion>,
    is_written: bool,
) -> Result<KeyVersions, Refusal> {
    let lead = core.lead(group)?;
    let own = KeyView::new(core, group, &lead.view, bucket, key);
    let settings = state_of(core, &lead.view, group, bucket).await?.settings;
    let Some(origin) = settings.migration_source_with_keys() else { return Ok(KeyVersions::MayExist) };
    let _one_at_a_time = latch(core, group, rows::whiteout(bucket, key.as_bytes())).await?;
    if own.is_covered(Epoch::PRESENT).await? {
        return Ok(KeyVersions::MayExist);
    }
    let remote = core.remote(origin.remote).await?;
    if listed.is_empty() {
        listed = versions_there(core, &remote, key, settings.versioning, Vec::new()).await?;
    }
    let mut batches = listed.chunks(VERSIONS_AT_ONCE).rev().peekable();
    let mut baseline = Baseline::default();
    let mut originals = Vec::new();
    loop {
        let described = stream::iter(batches.next().unwrap_or_default().iter().rev())
            .map(|version| describe(own, &remote, &settings, version, NullId::OfMigration));
        let versions: Vec<Option<Migrated>> = described.buffered(VERSIONS_AT_ONCE).try_collect().await?;
        let versions: Vec<_> = versions.into_iter().flatten().collect();
        let is_last = batches.peek().is_none();
        if is_last && !originals.is_empty() && versions.is_empty() {
            // The newest versions have disappeared from the source. The older versions were already added as
            // noncurrent, so finishing would leave the key without a current version.
            return Err(remote
                .unavailable("versions were removed there while they were taken over; retry the request")
                .into());
        }
        originals.extend(versions.iter().map(|version| version.original.clone()));
        if is_last && originals.is_empty() && !is_written {
            // The source may lack the key because a client has written or deleted it here in the meantime,
            // and that change was mirrored. So the whiteout is checked again.
            core.confirm_leader(group, lead.term).await?;
            let is_covered = own.is_covered(Epoch::PRESENT).await?;
            return Ok(if is_covered { KeyVersions::MayExist } else { KeyVersions::Absent });
        }
        versions.iter().for_each(|version| baseline.push(version.fingerprint));
        if !add(own, &lead, &remote, versions, is_last.then_some(&baseline)).await? {
            return Ok(KeyVersions::MayExist);
        }
        if is_last {
            originals.reverse();
            let taken = RemoteEntry { text: key.to_owned(), object: None, versions: originals };
            remote.note_taken_over(core, vec![taken]).await;
            return Ok(KeyVersions::MayExist);
        }
    }
}

/// Returns the versions of a key on the source server, newest first. `unlisted` has the versions that were
/// found in another way, which count if the server does not list the key.
pub(super) async fn versions_there(
    core: &Rc<Core>,
    remote: &Remote,
    key: &str,
    versioning: Versioning,
    unlisted: Vec<RemoteVersion>,
) -> Result<Vec<RemoteVersion>, ObjectError> {
    let version = |id| vec![RemoteVersion { id, is_delete_marker: false, modified_unix_ms: 0 }];
    if versioning == Versioning::Off {
        return Ok(version(None));
    }
    let listing = RemoteListing {
        prefix: key.to_owned(),
        versions: true,
        is_one_key: true,
        max_keys: 1,
        ..RemoteListing::default()
    };
    let refused = match remote.list(core, listing).await {
        // MinIO rejects a listing with a prefix that is not valid for its own keys.
        Err(refused @ ObjectError::Conflict(_)) => Some(refused),
        listed => match listed?.0.into_iter().find(|entry| entry.text == key) {
            Some(entry) => return Ok(entry.versions),
            None => None,
        },
    };
    // Some servers omit objects from their listings, so the key is also requested directly.
    let describe =
        RemoteRequest::Describe { key: key.to_owned(), version: None, body_bytes_max: 0, is_migrated: false };
    let newest = unlisted.first();
    match remote.describe(core, describe).await {
        Ok(object)
            if newest
                .is_some_and(|newest| newest.id.as_deref() == object.version.as_deref().or(Some("null"))) =>
        {
            Ok(unlisted)
        }
        Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. })
            if newest.is_some_and(|newest| newest.is_delete_marker) =>
        {
            Ok(unlisted)
        }
        Ok(object) => refused
            .map_or_else(|| Ok(version(Some(object.version.unwrap_or_else(|| "null".to_owned())))), Err),
        Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Returns the two candidate ids for a version from the source server: the usual id, and an id that is unique
/// to this migration.
fn ids_for(KeyView { bucket, key, .. }: KeyView<'_>, remote: &Remote, id: &str) -> [ObjectId; 2] {
    let derived = || uuid::Uuid::new_v5(&bucket.0, format!("{id}\0{key}").as_bytes());
    let usual = uuid::Uuid::try_parse(id).ok().filter(|uuid| uuid.to_string() == id).unwrap_or_else(derived);
    [usual, uuid::Uuid::new_v5(&usual, &remote.id().0.to_le_bytes())].map(ObjectId)
}

/// Fetches the metadata of one version from the source server, and builds its records. Returns `None` if the
/// server does not have the version.
pub(super) async fn describe(
    own: KeyView<'_>,
    remote: &Remote,
    settings: &BucketSettings,
    listed: &RemoteVersion,
    null_id: NullId,
) -> Result<Option<Migrated>, Refusal> {
    let KeyView { core, key, .. } = own;
    let id = listed.id.as_deref().unwrap_or("null");
    let ids @ [usual, of_migration] = ids_for(own, remote, id);
    // Any version gets the id that is unique to this migration if a body is still kept under the usual id.
    let object = match (id, null_id) {
        ("null", NullId::Random) => ObjectId::from_random(core.env.random_id()),
        ("null", NullId::OfMigration) => of_migration,
        _ if own.kept(usual).await?.is_none() => usual,
        _ => {
            marks::reach(Mark::MigratedIdIsInUse);
            of_migration
        }
    };
    let marker =
        Manifest { is_null: id == "null", ..Manifest::delete_marker(object, listed.modified_unix_ms) };
    if listed.is_delete_marker {
        return Ok(Some(Migrated {
            original: listed.clone(),
            fingerprint: fingerprint_of(id, &marker, listed.modified_unix_ms),
            ids,
            manifest: marker,
            inline: None,
            remote: None,
        }));
    }
    let body_bytes_max = REQUEST_BYTES_MIN.min(core.map.inline_bytes_max as u64);
    let describe = RemoteRequest::Describe {
        key: key.to_owned(),
        version: listed.id.clone(),
        body_bytes_max,
        is_migrated: true,
    };
    let is_on_volume = remote.volume(core).is_some();
    let mut there = match remote.describe(core, describe).await {
        // A nonzero time means that the version came from a listing. Nothing may remove a version from a
        // source volume (a migration source on this node's file systems) before the version is copied up, so
        // its absence is an error.
        Err(ObjectError::NoSuchKey) if is_on_volume && listed.modified_unix_ms > 0 => {
            return Err(remote.unavailable("a version that was listed has disappeared").into());
        }
        Err(ObjectError::NoSuchKey | ObjectError::DeleteMarker { .. }) => return Ok(None),
        Err(ObjectError::Conflict(why) | ObjectError::Unsupported(why)) => {
            return Err(ObjectError::Unsupported(format!(
                "The object cannot be taken over from the former server: {why}"
            ))
            .into());
        }
        described => described?,
    };
    let is_known =
        |class: &str| LABELLED_CLASSES.contains(&class) || Location::of_class(core, class).is_some();
    there.headers.retain(|(name, value)| name != STORAGE_CLASS || is_known(value));
    let encryption = new_key(own, settings, &there, object).await?;
    let etag = ETag::of_token(&there.token);
    // The ETag is not used to verify a body from a volume, because the volume verifies its own bytes and its
    // ETags may come from other servers.
    let is_md5 = etag.kind == ETagKind::Md5 && !there.is_encrypted && !is_on_volume;
    let inline = match there.body.take().filter(|body| !body.is_empty() && encryption.is_none()) {
        Some(body) if is_on_volume => Some(body),
        Some(body) if is_md5 => (md5::Md5::digest(&body)[..] == etag.digest).then_some(body),
        // The ETag cannot confirm this body, so a second read has to.
        Some(body) => {
            let version = listed.id.clone();
            let token = Some(there.token.clone());
            let read = RemoteRequest::Read { key: key.to_owned(), version, token, range: 0..there.size };
            let again = remote.ask(core, read).await.and_then(|reply| remote.bytes_of(reply, there.size));
            again.ok().filter(|again| *again == body)
        }
        None => None,
    };
    let form = RemoteForm::Native {
        key: key.to_owned(),
        version: listed.id.clone(),
        token: there.token.clone(),
        has_md5: is_md5,
    };
    let has_remote_body = inline.is_none() && there.size > 0;
    let remote = has_remote_body.then(|| Manifest::of_remote(object, form, extents_of(&there, etag)));
    let manifest = Manifest {
        size: there.size,
        etag,
        // The time from the listing is preferred, because it has millisecond precision.
        modified_unix_ms: Some(listed.modified_unix_ms)
            .filter(|listed| *listed > 0)
            .unwrap_or(there.modified_unix_ms),
        headers: there.headers,
        lock: there.lock,
        encryption,
        body: Body::Inline,
        ..marker
    };
    Ok(Some(Migrated {
        original: RemoteVersion { modified_unix_ms: manifest.modified_unix_ms, ..listed.clone() },
        fingerprint: fingerprint_of(id, &manifest, there.modified_unix_ms),
        ids,
        manifest,
        inline: inline.map(|body| [object.as_bytes(), &body[..]].concat().into()),
        remote,
    }))
}

/// Creates the data key of a migrated version, if the version is to be encrypted in this deployment. With
/// SSE-KMS, the version keeps the id of its KMS key.
async fn new_key(
    KeyView { core, bucket, key, .. }: KeyView<'_>,
    settings: &BucketSettings,
    there: &RemoteObject,
    object: ObjectId,
) -> Result<Option<SealedKey>, ObjectError> {
    let owner = ChunkOwner::of_version(bucket, key, object);
    if there.kms_key_id.is_some() {
        let own = DefaultEncryption {
            kms_key_id: there.kms_key_id.clone(),
            ..settings.encryption.clone().unwrap_or_default()
        };
        match core.new_data_key(&Encryption::from(&own), &owner).await {
            Err(ObjectError::KeyRefused(why)) => {
                tracing::warn!(
                    key,
                    why,
                    "the KMS key of a migrated version is refused; the version gets the default encryption"
                );
            }
            made => return Ok(Some(made?.1)),
        }
    }
    let is_encrypted = there.is_encrypted
        || core.options.always_encrypts
        || core.root.state.load().identities.contains_key(DEFAULT_ENCRYPTION_RECORD);
    match settings.encryption.clone().or_else(|| is_encrypted.then(DefaultEncryption::default)) {
        Some(default) => Ok(Some(core.new_data_key(&Encryption::from(&default), &owner).await?.1)),
        None => Ok(None),
    }
}

/// Divides a remote body into the parts in which it was uploaded. If their sizes are unknown or impossible, the
/// body is divided evenly: into as many parts as its ETag indicates, or, if the ETag has no part count, into
/// enough parts for `PART_BYTES_MAX`.
fn extents_of(there: &RemoteObject, etag: ETag) -> Vec<Extent> {
    let sizes = &there.part_sizes;
    if sizes.len() == usize::from(etag.parts())
        && sizes.iter().all(|size| (1..=PART_BYTES_MAX).contains(size))
        && sizes.iter().sum::<u64>() == there.size
    {
        return sizes.iter().copied().map(Extent::plain).collect();
    }
    let count = match etag.parts() {
        0 => there.size.div_ceil(PART_BYTES_MAX),
        parts => u64::from(parts).min(there.size),
    };
    let each = there.size / count;
    (1..count).map(|_| each).chain([there.size - (count - 1) * each]).map(Extent::plain).collect()
}

/// Adds migrated versions to the key, oldest first. The last batch comes with the `baseline` of all batches.
/// Returns false if the key already has a whiteout, or the migration no longer copies up keys.
async fn add(
    own: KeyView<'_>,
    lead: &Lead,
    remote: &Remote,
    versions: Vec<Migrated>,
    baseline: Option<&Baseline>,
) -> Result<bool, Refusal> {
    let own = own.begin(lead).await?;
    let open = own.open_bucket().await?;
    if open.settings.migration_source_with_keys().is_none() || own.is_covered(Epoch::PRESENT).await? {
        return Ok(false);
    }
    let mut proposal = Proposal::default();
    let newest = own.newest_noncurrent(&BTreeSet::new()).await?;
    // A client may have written the key here just before the migration began. In that case no version from
    // the source is added.
    let has_own =
        own.current().await?.is_some() || newest.as_ref().is_some_and(|newest| !newest.order().is_migrated());
    let first =
        if open.settings.versioning == Versioning::Off { Order::FIRST } else { Order::FIRST_MIGRATED };
    let mut order = newest.map_or(first, |newest| newest.order().next());
    let mut added = Vec::with_capacity(versions.len());
    let mut has_newest = false;
    for version in versions {
        if has_own {
            break;
        }
        has_newest = false;
        let [usual, of_migration] = version.ids;
        if own.indexed_version(usual).await?.is_some() || own.indexed_version(of_migration).await?.is_some() {
            continue;
        }
        added.push(version.into_new(&own, &mut proposal, remote, order).await?);
        order = order.next();
        has_newest = baseline.is_some();
    }
    own.apply(&mut proposal, &open, Transition::add(added, has_newest, Cause::Migration)).await?;
    if let Some(baseline) = baseline {
        let baseline =
            if has_own { Baseline { changes: 1, ..Baseline::default() } } else { baseline.clone() };
        let has_level = own.core.map.topology().level >= LEVEL_OF_BASELINES;
        own.put_baseline(&mut proposal, has_level.then_some(baseline));
    }
    if !proposal.batch.is_empty() {
        own.commit(&mut proposal).await?;
    }
    Ok(true)
}

impl Migrated {
    /// Returns the version that the key gets at `order`, and adds the record of its remote body to `proposal`.
    pub(super) async fn into_new(
        self,
        own: &KeyTransaction<'_>,
        proposal: &mut Proposal,
        remote: &Remote,
        order: Order,
    ) -> Result<NewVersion, Refusal> {
        let Migrated { mut manifest, inline, remote: record, .. } = self;
        let KeyView { core, group, bucket, key, .. } = **own;
        own.check_nothing_kept(manifest.object).await?;
        let owner = ChunkOwner::of_version(bucket, key, manifest.object);
        if let Some(mut record) = record {
            let lender = lender_beside(core, remote.id().bucket(), &owner);
            let (id, loan, mut part) = new_loan(core, &lender, 0..manifest.size, &owner);
            let sizes: Vec<u64> =
                record.remote().iter().flat_map(|body| &body.extents).map(|extent| extent.size).collect();
            part.number = u16::from(manifest.etag.parts() > 0);
            if manifest.etag.parts() > 0 && sizes.len() > 1 {
                part.shown_sizes = sizes;
            }
            record.object = lender.version;
            lend_new(proposal, &lender, &record, &[(id, loan)]);
            manifest.body = Body::of_part(part);
            proposal.add_parts(manifest.parts(), || owner.clone());
        }
        if manifest.lock.retention.is_some() {
            lock_clock::put_clock(&mut proposal.batch, core, own.lead, group).await?;
        }
        manifest.set_order(order);
        Ok(NewVersion { manifest, inline })
    }
}
