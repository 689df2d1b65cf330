//! Compares a version from a backup with the key that is to receive it, and writes such a version as a new
//! current object.
//!
//! What must hold: a [`NewWrite`] succeeds only if no client has written or deleted the key since the
//! comparison.

use super::{Receiver, SiteVersion};
use crate::api::{
    BodySource, ObjectError, ObjectHeaders, ObjectInfo, ObjectLock, Order, VersionId, Versioning,
    WriteCondition,
};
use crate::net::message::results::{Entry, Merged};
use crate::net::message::{Refusal, site_op};
use crate::object::get::Purpose;
use crate::object::store::Store;
use crate::partition::restored;
use crate::records::format_level;
use crate::records::manifest::Manifest;
use buckets_ring::id::ObjectId;
use std::fmt;
use std::sync::Arc;

/// The newest version or delete marker that a key had when [`Receiver::key_state`] looked at the key.
pub struct KeyState(Option<Arc<Manifest>>);

impl KeyState {
    /// The metadata of the key's current object, if the key has one.
    pub fn current(&self) -> Option<ObjectInfo> {
        let current = self.0.as_ref().filter(|newest| !newest.is_delete_marker());
        current.map(|current| current.info(Versioning::Enabled))
    }
}

/// The place that a version from a backup has, or would get, among the versions of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The key has the version.
    Present {
        /// Whether the key has no later version or delete marker.
        is_newest: bool,
    },
    /// The key lacks the version, and can take it.
    Missing {
        /// Whether the key has no later version or delete marker.
        is_newest: bool,
    },
    /// The key lacks the version, and has other content in its place.
    Displaced,
}

/// Identifies the write of a version from a backup as a new current object. The write can take several
/// requests, which pass this value on as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewWrite {
    /// The id of the new version.
    id: ObjectId,
    /// The id of the newest version or delete marker that the key must still have.
    newest: Option<ObjectId>,
    /// The ETag of the current object that the key must still have. An append changes only the ETag.
    etag: Option<String>,
}

impl NewWrite {
    /// Parses the text that `Display` writes.
    pub fn parse(text: &str) -> Option<NewWrite> {
        let id = |text: &str| uuid::Uuid::try_parse(text).ok().map(ObjectId);
        let (new, rest) = text.split_once('.')?;
        let (newest, etag) = rest.split_once('.')?;
        Some(NewWrite {
            id: id(new)?,
            newest: if newest.is_empty() { None } else { Some(id(newest)?) },
            etag: (!etag.is_empty()).then(|| etag.to_owned()),
        })
    }

    fn condition(&self) -> WriteCondition {
        WriteCondition::IfNewest { etag: self.etag.clone(), newest: self.newest }
    }
}

impl fmt::Display for NewWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let newest = self.newest.map(|newest| newest.0.to_string()).unwrap_or_default();
        write!(f, "{}.{newest}.{}", self.id.0, self.etag.as_deref().unwrap_or_default())
    }
}

impl SiteVersion {
    /// Turns this version, or part of a version, into the new version of `write`. The new version has these
    /// `headers`, and no lock of its own.
    #[must_use]
    pub fn for_new_write(mut self, write: &NewWrite, headers: ObjectHeaders) -> SiteVersion {
        let manifest = &mut self.manifest;
        manifest.object = write.id;
        manifest.headers = headers;
        manifest.lock = ObjectLock::default();
        // The partition's leader decides the order, and whether the new version is the `null` version.
        manifest.set_order(Order::FIRST);
        manifest.is_null = false;
        self
    }
}

impl Store {
    /// Fails with `Conflict` while the format level allows no [`NewWrite`].
    pub fn check_restore_as_new(&self) -> Result<(), ObjectError> {
        format_level::RESTORE_AS_NEW.check(&self.core.map.topology())
    }
}

impl Receiver<'_> {
    /// Looks up the newest version or delete marker of the key. Fails with `InvalidBucketState` if the bucket
    /// takes no versions from a backup.
    pub async fn key_state(self) -> Result<KeyState, ObjectError> {
        restored::check_kind_of_bucket(&self.bucket.settings)?;
        let order = match self.find_version(None).await {
            Ok(current) => return Ok(KeyState(Some(current))),
            Err(ObjectError::NoSuchKey) => return Ok(KeyState(None)),
            Err(ObjectError::DeleteMarker { version, .. }) => version.order(),
            Err(error) => return Err(error),
        };
        let order = match order.filter(|order| *order != Order::UNKNOWN) {
            Some(order) => Some(order),
            None => {
                let op =
                    site_op::ListEntries { key: self.key.to_owned(), of_removals: false, from: u64::MAX };
                let listed = self.store.ask_about(self.bucket.id, self.key, op).await?;
                listed.entries.first().map(|(order, _)| Order::from(*order))
            }
        };
        Ok(KeyState(match order {
            Some(order) => self.at_order(order).await?,
            None => None,
        }))
    }

    /// Returns what a merge of `version` would find in a key with this `state`. Fails with
    /// `InvalidBucketState` if the bucket cannot store the version.
    pub async fn standing(self, state: &KeyState, version: &SiteVersion) -> Result<Standing, ObjectError> {
        let version = &version.manifest;
        restored::check_bucket(&self.bucket.settings, version)?;
        let Some(newest) = &state.0 else { return Ok(Standing::Missing { is_newest: true }) };
        let is_newest = newest.order() <= version.order();
        let in_its_place = if is_newest {
            (newest.order() == version.order()).then(|| newest.clone())
        } else {
            self.at_order(version.order()).await?
        };
        if let Some(present) = in_its_place {
            let is_same = restored::is_same_write(&present, version);
            return Ok(if is_same { Standing::Present { is_newest } } else { Standing::Displaced });
        }
        let has_other_null = version.is_null
            && match self.find_version(Some(VersionId::Null)).await {
                Ok(_) | Err(ObjectError::DeleteMarker { .. }) => true,
                Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion) => false,
                Err(error) => return Err(error),
            };
        if has_other_null || restored::would_hide(version, newest) {
            return Ok(Standing::Displaced);
        }
        Ok(Standing::Missing { is_newest })
    }

    /// Begins a write that replaces what the key has in `state`. Nothing is stored yet.
    pub fn new_write(self, state: &KeyState) -> NewWrite {
        NewWrite {
            id: ObjectId::from_random(self.store.core.env.random_id()),
            newest: state.0.as_ref().map(|newest| newest.object),
            etag: state.current().map(|current| current.etag),
        }
    }

    /// Like [`Receiver::described`], but writes `version`, which comes from [`SiteVersion::for_new_write`],
    /// as a new current object. Fails with `Conflict` if a client has changed the key.
    pub async fn write_described(
        self,
        write: &NewWrite,
        version: &SiteVersion,
    ) -> Result<Vec<u16>, ObjectError> {
        let parts = Some(version.part_sizes().collect());
        let op = self.write_op(write, self.manifest_of(version), parts)?;
        match self.store.ask_about(self.bucket.id, self.key, op).await? {
            Merged::Done => Ok(Vec::new()),
            Merged::Lacking(parts) => Ok(parts),
        }
    }

    /// Like [`Receiver::write_described`], for a version that has at most one part, together with its body.
    pub async fn write_whole(
        self,
        write: &NewWrite,
        version: &SiteVersion,
        body: &mut dyn BodySource,
    ) -> Result<(), ObjectError> {
        self.store.check_restore_as_new()?;
        let (manifest, inline, stored, owner) = self.store_whole(version, body).await?;
        let op = site_op::WriteRestored { inline, ..self.write_op(write, manifest, None)? };
        match self.commit(op, &stored, &owner).await {
            Err(Refusal::Object(ObjectError::PreconditionFailed)) => Ok(()),
            answer => Ok(answer.map(drop)?),
        }
    }

    fn write_op(
        self,
        write: &NewWrite,
        manifest: Manifest,
        parts: Option<Vec<u64>>,
    ) -> Result<site_op::WriteRestored, ObjectError> {
        self.store.check_restore_as_new()?;
        if manifest.is_delete_marker() {
            return Err(ObjectError::Unsupported("a restore writes no new delete markers".into()));
        }
        Ok(site_op::WriteRestored {
            key: self.key.to_owned(),
            manifest: Box::new(Manifest { modified_unix_ms: self.store.core.wall_unix_ms(), ..manifest }),
            inline: None,
            parts,
            condition: write.condition(),
        })
    }

    async fn find_version(self, id: Option<VersionId>) -> Result<Arc<Manifest>, ObjectError> {
        let store = self.store.only(self.bucket.id);
        Ok(store.find(&self.bucket.name, self.key, id, Purpose::Metadata).await?.manifest)
    }

    async fn at_order(self, order: Order) -> Result<Option<Arc<Manifest>>, ObjectError> {
        let op = site_op::GetEntry { key: self.key.to_owned(), place: order.get() };
        Ok(match self.store.ask_about(self.bucket.id, self.key, op).await? {
            Entry::Version(manifest) => Some(manifest),
            Entry::Removal(_) | Entry::Nothing => None,
        })
    }
}
