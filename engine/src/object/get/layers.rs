//! Finds an object in a snapshot, or below a fork.

use super::Found;
use crate::api::{Layer, ObjectError, VersionId, Versioning};
use crate::net::message::LowerLayer;
use crate::object::store::Store;
use crate::partition::{find_in_layers, inherited_id};
use buckets_ring::id::BucketId;

impl Store {
    /// The layer that the partition of another node means by `Below`. This node may not know of a migration yet, but a bucket is a fork from
    /// its creation on.
    pub(super) fn lower_layer(&self, name: &str, bucket: BucketId) -> Result<LowerLayer, ObjectError> {
        let is_fork = !self.lower_of(name, bucket)?.is_empty();
        Ok(if is_fork { LowerLayer::ForkSource } else { LowerLayer::MigrationSource })
    }

    /// Finds a key in the snapshot of this store, or in the layers below a fork that has not covered it.
    pub(super) async fn find_below(
        &self,
        (name, bucket, versioning): (&str, BucketId, Versioning),
        key: &str,
        version: Option<VersionId>,
        body: bool,
    ) -> Result<Found, ObjectError> {
        let snapshot = self.epoch.map(|epoch| Layer { bucket, epoch });
        let layers: Vec<Layer> = snapshot.into_iter().chain(self.lower_of(name, bucket)?).collect();
        let missing = || if version.is_some() { ObjectError::NoSuchVersion } else { ObjectError::NoSuchKey };
        let (home, (manifest, small)) =
            find_in_layers(&self.core, &layers, key, body).await?.ok_or_else(missing)?;
        let inherited_as = (home != bucket).then(|| inherited_id(bucket, manifest.object));
        let is_it = match (version, inherited_as) {
            (None, _) | (Some(VersionId::Null), Some(_)) => true,
            (Some(VersionId::Null), None) => manifest.is_null,
            (Some(VersionId::Id { object, order }), Some(id)) => (object, order) == (id, 0),
            (Some(VersionId::Id { object, order }), None) => {
                (object, order) == (manifest.object, manifest.order)
            }
        };
        is_it
            .then_some(Found { bucket: home, versioning, manifest, small, kept_for: None, inherited_as })
            .ok_or_else(missing)
    }
}
