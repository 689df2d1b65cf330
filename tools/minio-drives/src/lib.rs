//! Reads the drives of a stopped MinIO, for `bucketsctl migrate --from-disks` and for a node that serves
//! these drives in place. [`RemoteDrives`] reads the metadata that a running MinIO sends from its drives.
//!
//! ```text
//! DRIVE/.minio.sys/format.json          the drive's place in a set of a pool
//! DRIVE/.minio.sys/...                  settings and users, stored as objects
//! DRIVE/BUCKET/KEY/xl.meta              all versions of the key, and the shards of small bodies
//! DRIVE/BUCKET/KEY/UUID/part.NUMBER     a shard of each block of a part
//! ```
//!
//! MinIO has processed each part of a body in this order: optional compression, optional encryption, and
//! erasure coding.
//!
//! [`Drives`] also reads a volume of MinIO's former FS mode, and a folder of plain files. There, each object
//! is one file, and has neither versions nor erasure coding.
//!
//! ```text
//! VOLUME/.minio.sys/...                          settings and users, stored as files
//! VOLUME/.minio.sys/buckets/BUCKET/KEY/fs.json   the metadata of the key
//! VOLUME/BUCKET/KEY                              the body
//! ```
//!
//! What must hold:
//! - Only [`Drives::remove`] changes the drives.
//! - Every byte of a shard that is returned has passed a checksum. Data that cannot be read results in an
//!   error, never in a guess.
//! - A file system error is never mistaken for a missing file.
//! - No error contains a secret.

mod blocks;
mod config;
mod drives;
mod encryption;
mod erasure;
mod file_keys;
mod file_tree;
mod files;
mod folder;
mod fs_json;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod inspection;
mod key;
mod object;
mod remote_drives;
mod removal;
mod s2;
mod stored_file;
mod strays;
mod support_archive;
mod system;
mod walk;
mod xl_meta;

pub use drives::Drives;
pub use encryption::StaticKey;
pub use files::may_exist;
pub use folder::path_of;
pub use inspection::has_plain_files;
pub use key::{Key, Version};
pub use object::{Body, Object};
pub use remote_drives::{MetadataFile, RemoteDrives};
pub use walk::{Keys, is_storable};
