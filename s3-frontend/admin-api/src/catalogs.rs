//! The Iceberg catalogs of buckets.

use serde::{Deserialize, Serialize};

/// GET: returns a [`CatalogUsage`] for each catalog that is not empty. POST, with `bucket`: takes a
/// [`CatalogRestore`] and returns a [`RestoredCatalog`].
pub const CATALOGS_PATH: &str = "/buckets/admin/v1/catalogs";
/// GET, with `bucket`: [`CatalogContents`].
pub const CONTENTS_PATH: &str = "/buckets/admin/v1/catalogs/contents";
/// GET, with `bucket` and `metadataFile`: [`TableDetails`].
pub const TABLE_PATH: &str = "/buckets/admin/v1/catalogs/table";
/// POST, with `bucket`: takes a [`CatalogDrop`] and returns [`DroppedNames`].
pub const DROP_PATH: &str = "/buckets/admin/v1/catalogs/drop";

/// The key of the object in which a bucket stores a copy of its catalog.
pub const COPY_KEY: &str = "_iceberg/catalog.json";
/// The size in bytes at which a catalog is full and accepts no new namespaces, tables or views.
pub const FULL_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CatalogUsage {
    pub bucket: String,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct CatalogContents {
    /// The tables and views whose metadata files the sender may read, ordered by name.
    pub tables: Vec<CatalogTable>,
    /// All namespaces, each as the list of its levels. Empty unless the sender may read all tables.
    pub namespaces: Vec<Vec<String>>,
}

/// A table or a view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct CatalogTable {
    pub namespace: Vec<String>,
    pub name: String,
    pub is_view: bool,
    /// The key of the table's folder, without a trailing slash.
    pub folder: String,
    /// The key of the table's current metadata file.
    pub metadata_file: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct TableDetails {
    pub format_version: u8,
    pub columns: Vec<TableColumn>,
    /// The snapshots of the table, newest first.
    pub snapshots: Vec<TableSnapshot>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct TableColumn {
    pub name: String,
    pub type_name: String,
    pub is_required: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct TableSnapshot {
    /// The snapshot id as a decimal string, because it can be too large for a JavaScript number.
    pub id: String,
    pub unix_ms: i64,
    pub operation: String,
    pub rows: Option<u64>,
    pub is_current: bool,
}

/// A request to restore the catalog of a bucket from a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct CatalogRestore {
    pub from: CopySource,
    /// Whether to replace an existing catalog that differs from the copy in its names or table states. If
    /// false, the restore is refused in that case.
    pub replaces: bool,
    /// Whether to leave out tables whose metadata files are missing or changed. If false, such tables cause
    /// the request to be refused.
    pub skips_damaged: bool,
}

/// The copy from which a catalog is restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CopySource {
    /// The current version of the object [`COPY_KEY`].
    #[default]
    Current,
    /// The object `COPY_KEY` in the snapshot with this name or version.
    Snapshot(String),
    /// The version of the object `COPY_KEY` with this id.
    Version(String),
    /// The catalog's text itself, taken from a backup.
    Text(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoredCatalog {
    pub namespaces: usize,
    /// The number of restored tables and views.
    pub tables: usize,
    /// False if the catalog was already identical to the copy.
    pub changed: bool,
    /// A sentence about each table that was left out.
    pub skipped: Vec<String>,
}

/// The names to drop from a catalog. No file of a table is deleted. A name is written either with dots
/// between its levels, or as a JSON list of its levels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CatalogDrop {
    /// A table or a view.
    Table(String),
    /// A namespace, with all names inside it.
    Namespace(String),
    /// The whole catalog.
    All,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DroppedNames {
    pub namespaces: usize,
    /// The number of dropped tables and views.
    pub tables: usize,
}
