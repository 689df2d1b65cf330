//! The Iceberg catalogs of buckets.

/// The key of the copy that a bucket has of its catalog.
pub const COPY_KEY: &str = "_iceberg/catalog.json";
