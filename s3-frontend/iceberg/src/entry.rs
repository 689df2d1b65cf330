//! The catalog's entry for a table or a view.

use crate::error::Result;
use crate::file::{MetadataFile, sha256};
use crate::json::Object;
use crate::location;
use crate::metadata::Metadata;
use crate::name::Kind;
use crate::places::Places;
use crate::table::Table;
use crate::view::View;
use uuid::Uuid;

/// Where a table or a view is, and which metadata file is its current one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Whether the entry is a table or a view.
    pub kind: Kind,
    /// The key of the table's or view's location, without a trailing slash. It is never empty.
    pub folder: String,
    /// The key of the current metadata file.
    pub file: String,
    /// Whether the folder had no files when the table was staged or created.
    pub was_empty: bool,
    /// Whether the table writes files outside the warehouse's bucket.
    pub writes_elsewhere: bool,
    /// The SHA-256 of the metadata file's stored bytes, in hexadecimal.
    pub(crate) sha256: String,
    /// Whether the catalog chose the folder, so that the folder had no files before the table. `Entry::new`
    /// infers this from the folder's name, and callers clear it with `disown_folder` if the name is not
    /// sufficient proof.
    pub(crate) is_chosen: bool,
    /// The paths outside `folder` in which a table may have files. `None` if the paths are not recorded, and
    /// can only be learnt from the metadata file.
    pub(crate) other_paths: Option<Vec<String>>,
}

impl Entry {
    /// Validates a metadata file that was written outside the catalog and is stored at `key` in `bucket`, and
    /// returns an entry for it.
    pub fn of_file(kind: Kind, bucket: &str, key: &str, bytes: &[u8]) -> Result<Entry> {
        Entry::of_unpacked(kind, bucket, key, &MetadataFile::unpack(bytes.to_vec())?)
    }

    /// Like [`Entry::of_file`], for a file that is unpacked already.
    pub fn of_unpacked(kind: Kind, bucket: &str, key: &str, file: &MetadataFile) -> Result<Entry> {
        let fields = Object::parse_untrusted_file(&file.json)?;
        let mut metadata: Box<dyn Metadata> = match kind {
            Kind::Table => Box::new(Table::read(fields)?),
            Kind::View => Box::new(View::read(fields)?),
        };
        metadata.check()?;
        let common = metadata.common();
        let folder = location::folder(bucket, &common.location)?;
        Ok(Entry::new(kind, folder, common.uuid, key.to_owned(), file.sha256.clone()))
    }

    pub(crate) fn new(kind: Kind, folder: &str, uuid: Option<Uuid>, file: String, sha256: String) -> Entry {
        Entry {
            kind,
            folder: folder.to_owned(),
            file,
            was_empty: false,
            writes_elsewhere: false,
            sha256,
            // The client sends the folder of a staged table back in its commit, so only the folder's name
            // shows whether the catalog chose it.
            is_chosen: uuid.is_some_and(|uuid| location::is_named_after(folder, uuid)),
            other_paths: None,
        }
    }

    /// Whether `bytes` are the stored bytes of the entry's metadata file.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        self.sha256 == sha256(bytes)
    }

    /// Like [`Entry::matches`], for a file that is unpacked already.
    pub fn matches_unpacked(&self, file: &MetadataFile) -> bool {
        self.sha256 == file.sha256
    }

    /// Whether the catalog has chosen the folder.
    pub fn is_chosen(&self) -> bool {
        self.is_chosen
    }

    /// Whether the folder had no files before the table was created, so that a purge may delete the whole
    /// folder.
    pub fn owns_folder(&self) -> bool {
        self.is_chosen || self.was_empty
    }

    /// Marks the folder as not owned by the table, so that a purge cannot delete it.
    pub fn disown_folder(&mut self) {
        self.is_chosen = false;
        self.was_empty = false;
    }

    /// Whether [`Entry::paths`] is complete. This is always true for a view, which has no files other than
    /// its metadata.
    pub fn knows_paths(&self) -> bool {
        self.kind == Kind::View || self.other_paths.is_some()
    }

    /// Returns the keys of the folders in which the table may have files, starting with its current folder.
    /// An empty key means the whole bucket.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.folder).chain(self.other_paths.iter().flatten()).map(String::as_str)
    }

    /// Whether `path` is one of the table's paths, or lies inside one.
    pub fn covers(&self, path: &str) -> bool {
        self.paths().any(|own| location::contains(own, path))
    }

    /// Whether the table or view may have files in `folder`.
    pub fn uses(&self, folder: &str) -> bool {
        self.covers(folder)
            || self.paths().any(|own| location::contains(folder, own))
            || location::below(folder, &self.file).is_some()
    }

    /// Adds paths (folders in which the table may have files), and marks the table's list of paths as
    /// complete. Does nothing for a view.
    pub fn add_paths<'a>(&mut self, paths: impl IntoIterator<Item = &'a str>) {
        if self.kind == Kind::View {
            return;
        }
        self.other_paths.get_or_insert_default();
        for path in paths {
            if !self.covers(path) {
                let others = self.other_paths.get_or_insert_default();
                others.retain(|other| !location::contains(path, other));
                others.push(path.to_owned());
            }
        }
    }

    /// Adds all paths that the table's metadata file names.
    pub fn learn_paths(&mut self, places: &Places) {
        self.add_paths(places.paths());
        self.writes_elsewhere = places.writes_elsewhere;
    }

    /// Carries over the paths and the folder ownership from the entry before a commit. A table that has moved
    /// does not own its new folder.
    pub fn follow(&mut self, previous: &Entry) {
        self.add_paths(previous.paths());
        self.is_chosen = previous.is_chosen;
        self.was_empty = previous.was_empty;
        if self.folder != previous.folder {
            self.disown_folder();
        }
    }
}
