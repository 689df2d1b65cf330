//! Determines the versions of a key from the metadata on all drives.
//!
//! What must hold:
//! - An object version exists if the number of drives of a set that agree on it is at least its number of
//!   data shards. A delete marker exists if half of the drives of a set agree on it.
//! - A version on fewer drives is an error if the drives that cannot be read may have completed its write.
//!   Otherwise it is a leftover of a deletion or of a failed write, which [`Key::leftovers`] counts.
//! - A key may be in several pools. Among versions with the same ID, the newest one wins.

use crate::drives::{Drives, Set};
use crate::erasure::{Place, Shard};
use crate::files::{is_absence, is_file};
use crate::folder::path_of;
use crate::object::{Object, Store};
use crate::xl_meta::{self, Record};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use uuid::Uuid;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

pub(crate) const META: &str = "xl.meta";
/// The name to which `xl.meta` is renamed while its key is being removed.
pub(crate) const FREED_META: &str = "xl.meta.buckets-freed";
/// The metadata file that MinIO wrote instead of `xl.meta` until 2020.
pub(crate) const OLD_META: &str = "xl.json";

/// Takes the root of a drive and the folder of a key on that drive, and returns what [`read_meta`] returns.
type ReadMeta<'r> = &'r dyn Fn(&Path, &Path) -> Option<(bool, io::Result<Vec<u8>>)>;

/// The versions and files of one key, collected from all drives.
#[derive(Default)]
pub struct Key {
    /// The versions of the key, newest first.
    pub versions: Vec<Version>,
    /// The number of versions that exist on some drives, but that MinIO would not show.
    pub leftovers: usize,
    pub(crate) bucket: String,
    pub(crate) name: String,
    pub(crate) files: Vec<MetaFile>,
    /// The folder names of all bodies that the key's metadata on any drive refers to.
    pub(crate) body_folders: BTreeSet<Uuid>,
}

/// An object or a delete marker.
pub struct Version {
    /// A UUID, or `null`. Empty for a file, which cannot have versions.
    pub id: String,
    /// When the version was written, in nanoseconds since the Unix epoch.
    pub modified_unix_ns: i64,
    /// The object, or `None` for a delete marker.
    pub object: Option<Arc<Object>>,
}

/// The `xl.meta` of one drive.
#[derive(PartialEq)]
pub(crate) struct MetaFile {
    /// The folder of the key.
    pub(crate) folder: PathBuf,
    /// Whether the file has been renamed to [`FREED_META`].
    pub(crate) is_freed: bool,
    /// The hash of the file's content, or `None` if the file cannot be read.
    pub(crate) digest: Option<u128>,
}

/// One version (an upload or a delete marker), together with the drives of one set that store it.
struct Write {
    /// The record of this version on each drive that stores it, with the key's folder on that drive. Never
    /// empty.
    holders: Vec<(Record, PathBuf)>,
    /// The index of this version in the first `xl.meta` in which it was found. It breaks ties between
    /// versions with the same time.
    position: usize,
    set_size: usize,
    /// The number of drives of the set that may store this version, but are missing, still healing or
    /// unreadable.
    unknown: usize,
    /// How many of the `unknown` drives failed with a file system error. A later read of these drives may
    /// succeed.
    unread: usize,
}

impl Drives {
    /// Reads the metadata of a key from all drives. If no drive stores the key, the result has no versions.
    pub fn key(&self, bucket: &str, name: &str) -> io::Result<Key> {
        let bucket = self.stored_name(bucket);
        if let Some(tree) = &self.tree {
            return self.key_of_file(tree, bucket, name);
        }
        self.key_from(bucket, name, &|_, folder| read_meta(folder))
    }

    /// Like [`Drives::key`], but gets the metadata file of each drive from `read`.
    pub(crate) fn key_from(&self, bucket: &str, name: &str, read: ReadMeta<'_>) -> io::Result<Key> {
        let mut key = Key { bucket: bucket.to_owned(), name: name.to_owned(), ..Key::default() };
        let mut writes = Vec::new();
        let mut failure = None;
        for set in &self.sets {
            writes.extend(key.read_set(set, read, &mut failure)?);
        }
        let layouts = writes.iter().filter_map(|write| write.record().layout.as_ref());
        key.body_folders = layouts.map(|layout| layout.folder).collect();
        if key.is_partly_removed() {
            return Ok(key);
        }
        writes.sort_by_key(|write| {
            (
                Reverse(write.record().modified_unix_ns),
                write.agreed().is_none(),
                write.position,
                Reverse(write.holders.len()),
            )
        });
        let mut ids = BTreeSet::new();
        for write in writes {
            if ids.contains(&write.record().id) {
                continue;
            }
            match write.agreed() {
                Some(record) => {
                    ids.insert(record.id);
                    if record.is_purged() {
                        key.leftovers += 1;
                    } else {
                        key.versions.push(self.version(&key, record, &write))
                    }
                }
                None if write.may_be_acknowledged() => return Err(write.too_few(failure)),
                None => key.leftovers += 1,
            }
        }
        match failure {
            Some(error) if key.versions.is_empty() => Err(error),
            _ => Ok(key),
        }
    }

    fn version(&self, key: &Key, record: &Record, write: &Write) -> Version {
        let object = record.layout.as_ref().map(|layout| {
            let shard = |(held, folder): &(Record, PathBuf)| Shard {
                index: held.shard,
                place: Place::find(held.inline.as_ref(), folder, layout),
            };
            // A drive whose record does not confirm its shard index may store the wrong shard. Such drives
            // are only used if there are too few confirmed shards.
            let confirmed = write.holders.iter().filter(|(held, _)| held.is_shard_confirmed);
            let shards = if confirmed.clone().count() >= layout.data_shards {
                confirmed.map(shard).collect()
            } else {
                write.holders.iter().map(shard).collect()
            };
            let store = Store::Shards(layout.clone(), shards);
            let name = (key.bucket.as_str(), key.name.as_str());
            Arc::new(Object::new(name, record, layout.parts.clone(), store, self.static_key.as_ref()))
        });
        Version { id: record.name(), modified_unix_ns: record.modified_unix_ns, object }
    }
}

impl Key {
    /// Returns whether [`Drives::remove`] was interrupted after it had renamed the key's `xl.meta` on all
    /// drives. Such a key has no versions.
    pub fn is_partly_removed(&self) -> bool {
        !self.files.is_empty() && self.files.iter().all(|file| file.is_freed)
    }

    /// Returns a hash that distinguishes this version of the key from all other versions in the bucket. The
    /// hash is persisted, so it must not change in later releases.
    pub fn fingerprint(&self, version: &Version) -> u64 {
        xxh3_64(format!("{} {} {}", version.id, version.modified_unix_ns, self.name).as_bytes())
    }

    /// Returns the path of the key's folder on the drive at `root`.
    pub(crate) fn folder(&self, root: &Path) -> PathBuf {
        root.join(format!("{}/{}", self.bucket, path_of(&self.name)))
    }

    /// Reads the key's metadata from the drives of one set, and groups the records by version. If a file
    /// cannot be used, the reason is stored in `failure`.
    fn read_set(
        &mut self,
        set: &Set,
        read: ReadMeta<'_>,
        failure: &mut Option<io::Error>,
    ) -> io::Result<Vec<Write>> {
        let mut writes = BTreeMap::<(Uuid, i64), Vec<Write>>::new();
        let mut unknown = set.size - set.drives.len();
        let mut failed = 0;
        let mut unread = 0;
        for drive in &set.drives {
            let folder = self.folder(&drive.root);
            let Some((is_freed, content)) = read(&drive.root, &folder) else {
                unknown += usize::from(drive.is_healing);
                continue;
            };
            unread += usize::from(content.as_ref().is_err_and(|error| error.raw_os_error().is_some()));
            let digest = content.as_deref().ok().map(xxh3_128);
            self.files.push(MetaFile { folder: folder.clone(), is_freed, digest });
            let records = content
                .and_then(|content| xl_meta::parse(&content, drive.position))
                .unwrap_or_else(|error| {
                    (*failure, failed) = (Some(error), failed + usize::from(!is_freed));
                    unknown += 1;
                    Vec::new()
                });
            for (position, record) in records.into_iter().enumerate() {
                let similar = writes.entry((record.id, record.modified_unix_ns)).or_default();
                match similar.iter_mut().find(|write| write.record().is_same_write(&record)) {
                    Some(write) => write.holders.push((record, folder.clone())),
                    None => similar.push(Write {
                        holders: vec![(record, folder.clone())],
                        position,
                        set_size: set.size,
                        unknown: 0,
                        unread: 0,
                    }),
                }
            }
        }
        // Fail if too many drives are unreadable, because a version may then exist on none of the drives that
        // were read.
        if set.can_hide_in(unread) || failed > 0 && !set.is_covered_by(set.size - unknown) {
            return Err(failure.take().unwrap_or_else(|| ErrorKind::InvalidData.into()));
        }
        Ok(writes.into_values().flatten().map(|write| Write { unknown, unread, ..write }).collect())
    }
}

/// Reads a key's metadata file on one drive. Returns whether the file has been renamed to [`FREED_META`], and
/// its content. Returns `None` if the drive does not store the key.
fn read_meta(folder: &Path) -> Option<(bool, io::Result<Vec<u8>>)> {
    let read = |name| match fs::read(folder.join(name)) {
        // A directory with the name of the metadata file belongs to a longer key, so the file counts as
        // missing.
        Err(error) if is_absence(&error) || error.kind() == ErrorKind::IsADirectory => None,
        content => Some(content),
    };
    let old = || match is_file(&folder.join(OLD_META)) {
        Ok(is_there) => is_there.then(|| (false, Err(xl_meta::too_old()))),
        Err(error) => Some((false, Err(error))),
    };
    read(META).map(|content| (false, content)).or_else(|| Some((true, read(FREED_META)?))).or_else(old)
}

impl Write {
    fn record(&self) -> &Record {
        &self.holders[0].0
    }

    fn needed(&self) -> usize {
        self.record().layout.as_ref().map_or(self.set_size.div_ceil(2), |layout| layout.data_shards)
    }

    /// Returns the record on which enough drives agree, if there is one. Drives that disagree have missed a
    /// later change of the metadata, such as its tags or locks, but their shards are still valid.
    fn agreed(&self) -> Option<&Record> {
        let records = || self.holders.iter().map(|(record, _)| record);
        let agree = |one: &Record, other: &Record| {
            one.headers == other.headers
                && (one.is_tiered(), one.is_purged()) == (other.is_tiered(), other.is_purged())
        };
        records().find(|one| records().filter(|other| agree(one, other)).count() >= self.needed())
    }

    fn may_be_acknowledged(&self) -> bool {
        self.holders.len() + self.unread >= self.needed()
            || self.holders.len() + self.unknown >= self.needed().max(self.set_size / 2 + 1)
    }

    fn too_few(&self, failure: Option<io::Error>) -> io::Error {
        let id = self.record().name();
        let count = self.holders.len();
        let needed = self.needed();
        let cause = failure.map(|error| format!(" ({error})")).unwrap_or_default();
        io::Error::other(if count < needed {
            format!("{count} drives have its version {id}, and {needed} are needed{cause}")
        } else {
            format!("fewer than {needed} drives agree on the metadata of its version {id}{cause}")
        })
    }
}
