//! Decides whether a node starts on folders with MinIO's data; see [`crate::volume`].
//!
//! Invariants:
//! - Only the first start of a single node can take them over, and only with the variable. A refusal here writes nothing.
//! - Afterwards the record in the folders decides, however the node is started.

use super::environment::Environment;
use super::error::ServerError;
use crate::local_disks;
use crate::volume::{ACCESS_SETTINGS, MINIO_DIR, Record, Volume, bytes_for_clients, last_write, paths_of};
use buckets_engine::api::REMOTES_MAX;
use buckets_engine::map::NodeMap;
use buckets_minio_drives::{Drives, StaticKey};
use buckets_ring::Endpoint;
use buckets_ring::assembly::Assembly;
use std::path::Path;
use std::sync::Arc;

const VARIABLE: &str = "BUCKETS_MINIO_VOLUME";
const KEY_VARIABLE: &str = "MINIO_KMS_SECRET_KEY";

/// What the first start does about MinIO's data in its folders.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MinioData {
    Refuse,
    Serve,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// The first folder with MinIO's data.
pub(super) fn find(folders: &[Endpoint]) -> Option<String> {
    let found = local_disks::ask_all(folders, |folder| Path::new(folder.path()).join(MINIO_DIR).exists());
    found.iter().position(|has_minio| *has_minio == Some(true)).map(|at| folders[at].path().to_owned())
}

/// Fails if the folders have data of MinIO that this start must not serve. `may_format`: whether it is the first start of a single node.
pub(super) fn check(
    folders: &[Endpoint],
    may_format: impl FnOnce() -> bool,
) -> Result<MinioData, ServerError> {
    let Some(folder) = find(folders) else { return Ok(MinioData::Refuse) };
    if !may_format() {
        return Record::find(folders).map(|_| MinioData::Serve).ok_or(ServerError::ForeignMinioData(folder));
    }
    let environment = Environment::load(&variable)?.with_presets(Path::new("/"))?;
    if environment.switch(VARIABLE)? != Some(true) {
        return Err(ServerError::MinioData(folder));
    }
    check_drives(folders, &environment, static_key()?).map_err(|why| {
        ServerError::setting(
            VARIABLE,
            format!("{why}. Nothing was changed; docs/reference/minio.md has other ways to migrate"),
        )
    })?;
    Ok(MinioData::Serve)
}

fn check_drives(
    folders: &[Endpoint],
    environment: &Environment<'_>,
    static_key: Option<StaticKey>,
) -> Result<(), String> {
    let drives = Drives::open(&paths_of(folders), static_key).map_err(|error| error.to_string())?;
    let expected = drives.expected();
    if expected > folders.len() || !drives.has_majorities() {
        let found = drives.roots().count();
        return Err(format!(
            "only {found} of MinIO's {expected} drives were found; name all folders of a single MinIO"
        ));
    }
    if let Some(gap) = drives.gaps().pop() {
        return Err(gap);
    }
    // The import reports settings that cannot be read.
    let configured = drives.configured().unwrap_or_default();
    for (setting, name) in ACCESS_SETTINGS {
        if configured.iter().any(|one| one == setting) && environment.peek(name).is_none() {
            return Err(format!(
                "MinIO limits access with `{setting}` of `mc admin config`, which is not imported; set {name}, and keep it set"
            ));
        }
    }
    for why in drives.skipped() {
        tracing::warn!("{why}; MinIO's other drives are read without it");
    }
    let (buckets, _) = drives.buckets().map_err(|error| error.to_string())?;
    if buckets.len() > REMOTES_MAX {
        return Err(format!(
            "MinIO has {} buckets, and at most {REMOTES_MAX} can be served in place",
            buckets.len()
        ));
    }
    buckets.iter().try_for_each(|bucket| drives.settings(bucket).map(drop).map_err(|error| error.to_string()))
}

/// Marks folders that were just formatted beside MinIO's data.
pub(super) fn record(folders: &[Endpoint]) -> Result<(), ServerError> {
    let record = Record { bytes_for_clients: bytes_for_clients(&paths_of(folders)), import: None };
    record.store(folders).map_err(ServerError::MinioVolume)
}

/// The volume, if the deployment began on one and its files are still there. Fails if MinIO has run on them since.
pub(crate) fn open_volume(
    folders: &[Endpoint],
    assembly: &Assembly,
    map: &Arc<NodeMap>,
) -> Result<Option<Arc<Volume>>, ServerError> {
    // The other folders may hang.
    let members: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    let Some(record) = find(&members).and_then(|_| Record::find(&members)) else { return Ok(None) };
    last_write::check(&paths_of(&members)).map_err(ServerError::MinioVolume)?;
    // A crash may have left some copies behind.
    if let Err(why) = record.store(&members) {
        tracing::warn!("{why}");
    }
    let volume = Volume::open(folders, record, static_key()?, map.clone());
    Ok(Some(Arc::new(volume.map_err(|error| ServerError::MinioVolume(error.to_string()))?)))
}

/// The key with which MinIO has encrypted objects and users, from its variables.
pub fn static_key() -> Result<Option<StaticKey>, ServerError> {
    let invalid =
        || ServerError::setting(KEY_VARIABLE, "it must have the form NAME:KEY, with 32 bytes in Base64");
    let text = Environment::load(&variable)?.with_presets(Path::new("/"))?.key(KEY_VARIABLE)?;
    text.map(|text| StaticKey::parse(&text).ok_or_else(invalid)).transpose()
}
