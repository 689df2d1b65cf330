//! Reads the master keys again while the node runs.
//!
//! What must hold: a reload yields the keys that a start would find, or fails.

use super::stored_keys::DataFolders;
use crate::config::NodeConfig;
use crate::keys::master_keys::{self, KeySource, MASTER_KEYS_FILE};
use crate::minio_cli::newest_master_key;
use buckets_engine::encryption::{KeysRead, MasterKeys, StoredKeys};
use buckets_engine::node::NodeOptions;
use buckets_ring::assembly::Assembly;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::mpsc::{self, TrySendError};

/// The number of reloads that may wait for a slow key command.
const WAITING_MAX: usize = 4;

/// Starts the thread that reads the master keys of `options` at each reload.
pub(super) fn start(config: &NodeConfig, assembly: &Assembly, options: &NodeOptions) -> io::Result<()> {
    let Some(given) = &options.master_keys else { return Ok(()) };
    // A pipe yields its keys only once.
    if matches!(&config.master_keys, Some(KeySource::File(path)) if !path.is_file()) {
        return Ok(());
    }
    let own_file = || KeySource::OnDisk(config.credentials_file.with_file_name(MASTER_KEYS_FILE));
    let reader = Reader {
        source: config.master_keys.clone().unwrap_or_else(own_file),
        folders: DataFolders::new(assembly),
        stored: options.stored_keys.clone(),
        serves_minio_volume: config.minio_volume.is_some(),
    };
    let (reloads, waiting) = mpsc::sync_channel::<KeysRead>(WAITING_MAX);
    let serve = move || waiting.into_iter().for_each(|done| done(reader.read()));
    std::thread::Builder::new().name("key-reload".to_owned()).spawn(serve)?;
    given.reload_from(move |done| {
        if let Err(TrySendError::Full(done) | TrySendError::Disconnected(done)) = reloads.try_send(done) {
            done(Err("earlier reloads have not finished".to_owned()));
        }
    });
    Ok(())
}

struct Reader {
    /// The source as the start found it.
    source: KeySource,
    folders: DataFolders,
    stored: StoredKeys,
    serves_minio_volume: bool,
}

impl Reader {
    fn read(&self) -> Result<MasterKeys, String> {
        let mut source = self.source.clone();
        if let KeySource::Minio { key, .. } = &mut source {
            let newest = newest_master_key().map_err(|error| error.to_string())?;
            if self.serves_minio_volume && newest.bytes != key.bytes {
                return Err("MINIO_KMS_SECRET_KEY also decrypts MinIO's data in the folders: put the former key back until that \
                            data is converted"
                    .to_owned());
            }
            *key = newest;
        }
        let keys = master_keys::read_source(&source).map_err(|error| error.to_string())?;
        let (file, keys_of_file) = match &source {
            KeySource::File(path) | KeySource::OnDisk(path) => (Some(path), Some(keys.clone())),
            KeySource::Minio { key, .. } => (key.file.as_ref(), MasterKeys::new(vec![*key.bytes])),
            KeySource::Environment | KeySource::Command(_) => (None, None),
        };
        if let Some((file, keys_of_file)) = file.zip(keys_of_file) {
            // Only a start finds out which keys the disks reveal, and compares the copies on the disks.
            if self.folders.contain(file) && !self.stored.includes(&keys_of_file) {
                return Err(format!(
                    "{} lies in a data folder, so only a restart takes a new key from it: keep the former key beside the new one",
                    file.display()
                ));
            }
            flush(file);
        }
        Ok(keys)
    }
}

/// Flushes a key file and its name, so that a power failure cannot bring back a key that has been dropped
/// since. Errors are ignored, because read-only file systems refuse to flush.
fn flush(file: &Path) {
    let Ok(file) = file.canonicalize() else { return };
    for path in file.ancestors().take(2) {
        let _ = File::open(path).and_then(|opened| opened.sync_all());
    }
}
