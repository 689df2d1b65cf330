//! The parts of a multipart object, as clients see them.
//!
//! An object can have 10,000 parts, and most reads need none of them. So the list is built on its first use.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

/// A part of a completed multipart object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPart {
    /// The part's position in the object, starting at 1.
    pub number: u16,
    /// The part's size in bytes.
    pub size: u64,
    /// The part's checksum, if any. It uses the same algorithm as the object's checksum.
    pub checksum: Option<Vec<u8>>,
}

type BuildList = Box<dyn FnOnce() -> Vec<StoredPart> + Send>;

/// The parts of an object, in order. The first dereference builds the list, and clones share it. The default
/// is the empty list.
#[derive(Clone, Default)]
pub struct UploadedParts(Option<Arc<LazyLock<Vec<StoredPart>, BuildList>>>);

impl UploadedParts {
    /// Creates a list that calls `build` when the list is first used.
    pub fn lazy(build: impl FnOnce() -> Vec<StoredPart> + Send + 'static) -> UploadedParts {
        let build: BuildList = Box::new(build);
        UploadedParts(Some(Arc::new(LazyLock::new(build))))
    }
}

impl Deref for UploadedParts {
    type Target = [StoredPart];

    fn deref(&self) -> &[StoredPart] {
        match &self.0 {
            Some(list) => list.as_slice(),
            None => &[],
        }
    }
}

impl PartialEq for UploadedParts {
    fn eq(&self, other: &UploadedParts) -> bool {
        **self == **other
    }
}

impl Eq for UploadedParts {}

impl fmt::Debug for UploadedParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
