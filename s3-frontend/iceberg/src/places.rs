//! The locations of a table's files, according to its metadata. Reading them builds no JSON tree, so it takes
//! little memory.

use crate::error::{Result, invalid};
use crate::limits::PATHS_OF_FILE_MAX;
use crate::location;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeSet;
use std::fmt;
use uuid::Uuid;

/// The locations of a table's files, according to a metadata file. A path is the key of a folder, and the
/// empty path means the whole bucket.
#[derive(Clone, Debug, Default)]
pub struct Places {
    /// The UUID of the table.
    pub uuid: Option<[u8; 16]>,
    /// The paths to which the table's properties direct new files.
    pub write_paths: Vec<String>,
    /// The folders that the table had when its snapshots and earlier metadata files were written. If there
    /// are too many, this is the single empty path, which means the whole bucket.
    pub former_paths: Vec<String>,
    /// Whether a property directs new files out of the warehouse's bucket.
    pub writes_elsewhere: bool,
    /// Whether the property `gc.enabled` is absent or true. A table disables the property if other tables
    /// share its data files.
    pub is_gc_enabled: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct File {
    table_uuid: Option<Uuid>,
    properties: Option<PathProperties>,
    snapshots: Option<Folders>,
    metadata_log: Option<Folders>,
}

#[derive(Default, Deserialize)]
struct PathProperties {
    #[serde(rename = "write.data.path")]
    data: Option<String>,
    #[serde(rename = "write.metadata.path")]
    metadata: Option<String>,
    /// An earlier name of `write.data.path`.
    #[serde(rename = "write.folder-storage.path")]
    folder_storage: Option<String>,
    /// An earlier name of `write.data.path`.
    #[serde(rename = "write.object-storage.path")]
    object_storage: Option<String>,
    #[serde(rename = "gc.enabled")]
    gc_enabled: Option<String>,
}

/// A snapshot, or an entry of the metadata log.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Item {
    manifest_list: Option<String>,
    metadata_file: Option<String>,
}

impl Item {
    /// The URL of the folder that the table had when the item was written.
    fn folder(&self) -> Option<&str> {
        if let Some(list) = &self.manifest_list {
            let (parent, _) = list.rsplit_once('/')?;
            return Some(parent.strip_suffix("/metadata").unwrap_or(parent));
        }
        // Derive the table's folder only from a parent folder named `metadata`, because a registered metadata
        // file in any other folder can lie among files that are unrelated to the table.
        self.metadata_file.as_ref()?.rsplit_once('/')?.0.strip_suffix("/metadata")
    }
}

/// The distinct folders of a list of items, as URLs. If the set has more than `PATHS_OF_FILE_MAX` folders,
/// further folders may have been left out.
#[derive(Default)]
struct Folders(BTreeSet<String>);

impl<'de> Visitor<'de> for Folders {
    type Value = Folders;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> std::result::Result<Folders, A::Error> {
        while let Some(item) = items.next_element::<Item>()? {
            if self.0.len() <= PATHS_OF_FILE_MAX {
                self.0.extend(item.folder().map(str::to_owned));
            }
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for Folders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Folders, D::Error> {
        deserializer.deserialize_seq(Folders::default())
    }
}

impl Places {
    /// Reads the JSON of a metadata file of the warehouse in this bucket.
    pub fn of(bucket: &str, json: &[u8]) -> Result<Places> {
        let file: File = serde_json::from_slice(json)
            .map_err(|error| invalid(format!("The metadata is not valid: {error}")))?;
        let PathProperties { data, metadata, folder_storage, object_storage, gc_enabled } =
            file.properties.unwrap_or_default();
        let mut places = Places {
            uuid: file.table_uuid.map(Uuid::into_bytes),
            is_gc_enabled: gc_enabled.is_none_or(|value| value.eq_ignore_ascii_case("true")),
            ..Places::default()
        };
        let urls = [data, metadata, folder_storage, object_storage].into_iter().flatten();
        for url in urls.filter(|url| !url.is_empty()) {
            match location::path(bucket, &url) {
                Some(path) => places.write_paths.push(path.to_owned()),
                None => places.writes_elsewhere = true,
            }
        }
        let lists = || file.snapshots.iter().chain(&file.metadata_log);
        if lists().any(|folders| folders.0.len() > PATHS_OF_FILE_MAX) {
            // Folders beyond `PATHS_OF_FILE_MAX` were not collected, and could be anywhere in the bucket. So
            // add the empty path, which means the whole bucket.
            places.former_paths.push(String::new());
            return Ok(places);
        }
        let urls = lists().flat_map(|folders| &folders.0);
        // Skip the empty path, because a table's location can never be the whole bucket.
        let paths = urls.filter_map(|url| location::path(bucket, url)).filter(|path| !path.is_empty());
        places.former_paths = paths.map(str::to_owned).collect();
        Ok(places)
    }

    /// The write paths and the former paths.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.write_paths.iter().chain(&self.former_paths).map(String::as_str)
    }

    /// Whether the name of `folder` shows that the catalog chose it for this table.
    pub fn was_given(&self, folder: &str) -> bool {
        self.uuid.is_some_and(|uuid| location::is_named_after(folder, Uuid::from_bytes(uuid)))
    }
}
