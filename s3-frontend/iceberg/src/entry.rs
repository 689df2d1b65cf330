//! What a catalog knows of a table or a view.

use crate::error::{Result, invalid};
use crate::json::Object;
use crate::location;
use crate::metadata::Metadata;
use crate::name::Kind;
use crate::table::Table;
use crate::view::View;
use ring::digest::{SHA256, digest};
use uuid::Uuid;

/// Where a table or a view is, and which metadata file is its current one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Whether it is a table or a view.
    pub kind: Kind,
    /// The key of its location, without a slash at the end. It is never empty.
    pub folder: String,
    /// The key of its metadata file.
    pub file: String,
    /// Of that file, in hexadecimal.
    pub(crate) sha256: String,
    /// Whether the catalog has chosen the folder, so that nothing else was in it.
    pub(crate) is_chosen: bool,
}

impl Entry {
    /// Checks a metadata file that somebody else has written, which has this key in this bucket.
    pub fn of_file(kind: Kind, bucket: &str, key: &str, bytes: &[u8]) -> Result<Entry> {
        if bytes.starts_with(&[0x1f, 0x8b]) {
            return Err(invalid("The metadata file is compressed. Register a decompressed copy of it."));
        }
        let file = Object::parse_untrusted_file(bytes)?;
        let mut metadata: Box<dyn Metadata> = match kind {
            Kind::Table => Box::new(Table::read(file)?),
            Kind::View => Box::new(View::read(file)?),
        };
        metadata.check()?;
        let common = metadata.common();
        Ok(Entry::new(kind, location::folder(bucket, &common.location)?, common.uuid, key.to_owned(), bytes))
    }

    pub(crate) fn new(kind: Kind, folder: &str, uuid: Option<Uuid>, file: String, bytes: &[u8]) -> Entry {
        // The folder of a staged table comes back in a commit, so only its name tells who chose it.
        let is_chosen = uuid.is_some_and(|uuid| folder.ends_with(&format!("-{}", uuid.simple())));
        Entry { kind, folder: folder.to_owned(), file, sha256: sha256(bytes), is_chosen }
    }

    /// Whether these are the bytes of its metadata file.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        self.sha256 == sha256(bytes)
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
