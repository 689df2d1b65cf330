//! The list of buckets, which may be incomplete while the root group has no majority.
//!
//! What must hold: a caller gets a plain list only if that list has all buckets. A caller that can work with
//! some of the buckets has to say so by name.

use super::store::Store;
use crate::api::{BucketInfo, ObjectError};
use std::sync::Arc;

/// The buckets that a node knows, sorted by name. A bucket may exist although it is not among them.
pub struct KnownBuckets {
    buckets: Vec<Arc<BucketInfo>>,
    is_partial: bool,
}

impl KnownBuckets {
    /// Returns the buckets, or fails with `Unavailable` if some may be missing.
    pub fn all(self) -> Result<Vec<Arc<BucketInfo>>, ObjectError> {
        if self.is_partial {
            let why = "the root group has no majority, so this node cannot know all buckets; `bucketsctl info` says why";
            return Err(ObjectError::Unavailable(why.into()));
        }
        Ok(self.buckets)
    }

    /// Returns the buckets even if some may be missing. The caller must conclude nothing from an absence.
    pub fn possibly_incomplete(self) -> Vec<Arc<BucketInfo>> {
        self.buckets
    }
}

impl Store {
    /// Returns all buckets, sorted by name. Fails with `Unavailable` if this node cannot know them all.
    pub async fn buckets(&self) -> Result<Vec<Arc<BucketInfo>>, ObjectError> {
        self.refresh().await?;
        self.known_buckets().all()
    }

    /// Fetches the newest buckets, identities and jobs that the root group can show.
    pub async fn refresh(&self) -> Result<(), ObjectError> {
        self.core.check_root()?;
        self.core.refresh_root().await
    }

    /// Returns the buckets that this node knows. Sends no requests.
    pub fn known_buckets(&self) -> KnownBuckets {
        let root = self.core.root.state.load();
        let buckets = root.buckets.values().map(|record| record.info.clone()).collect();
        KnownBuckets { buckets, is_partial: root.is_partial }
    }
}
