//! Names buckets in messages for operators, including the internal buckets that clients do not see.

use super::Core;
use crate::records::manifest::SHARED_PARTS;
use crate::stats::verified::{CATALOGS_NAME, PACKS_NAME, SHARED_PARTS_NAME};
use buckets_ring::id::BucketId;

impl Core {
    /// The name of a bucket, or its id if the bucket was deleted. Searches all buckets.
    pub(crate) fn bucket_name(&self, bucket: BucketId) -> String {
        let root = self.root.state.load();
        match root.buckets.iter().find(|(_, record)| record.info.id == bucket) {
            Some((name, _)) => name.clone(),
            None if bucket == BucketId::PACKS => PACKS_NAME.to_owned(),
            None if bucket == BucketId::CATALOGS => CATALOGS_NAME.to_owned(),
            None if [SHARED_PARTS, BucketId::CLASS_PARTS].contains(&bucket) => SHARED_PARTS_NAME.to_owned(),
            None => bucket.to_string(),
        }
    }
}
