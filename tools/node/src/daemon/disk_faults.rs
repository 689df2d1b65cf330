//! `--disk-faults FILE`: injects faults into disks, for tests.
//!
//! The file is JSON with the faults of each directory. It is read again whenever it changes; a disk that is no longer in it has no faults:
//!
//! ```json
//! {"/mnt/disk1": {"flush_error_per_million": 1000000}, "/mnt/disk2": {"slow_factor": 100}}
//! ```

use buckets_env::DiskFaults;
use buckets_env::real::set_disk_faults;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
pub enum DiskFaultsError {
    #[error("the disk faults {} cannot be read: {error}", path.display())]
    Read { path: PathBuf, error: std::io::Error },
    #[error("the disk faults {} are not valid: {error}", path.display())]
    Syntax { path: PathBuf, error: serde_json::Error },
}

/// Injects the faults of the file, and starts a thread that applies every change of the file.
pub(crate) fn watch(path: PathBuf) -> Result<(), DiskFaultsError> {
    let mut seen = read(&path)?;
    set_disk_faults(parse(&path, &seen)?);
    tracing::warn!(file = %path.display(), "injecting disk faults from this file");
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(CHECK_INTERVAL);
            let Ok(text) = read(&path) else { continue };
            if text == seen {
                continue;
            }
            match parse(&path, &text) {
                Ok(faults) => {
                    set_disk_faults(faults);
                    // Logged only after the faults are injected, because tests wait for this line.
                    tracing::warn!(faults = text.trim(), "the injected disk faults have changed");
                }
                // The file may be half written. It is read again when it changes.
                Err(error) => tracing::warn!("{error}; the previous faults stay active"),
            }
            seen = text;
        }
    });
    Ok(())
}

fn read(path: &Path) -> Result<String, DiskFaultsError> {
    buckets_text::text_file::read(path)
        .map_err(|error| DiskFaultsError::Read { path: path.to_owned(), error })
}

fn parse(path: &Path, text: &str) -> Result<BTreeMap<PathBuf, DiskFaults>, DiskFaultsError> {
    serde_json::from_str(text).map_err(|error| DiskFaultsError::Syntax { path: path.to_owned(), error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_default_to_none_and_unknown_names_are_errors() {
        let path = Path::new("faults.json");
        let parsed = parse(
            path,
            r#"{"/d1": {"slow_factor": 100}, "/d2": {"read_error_per_million": 7, "flush_delay_ms": 5}}"#,
        )
        .unwrap();
        let slow = DiskFaults { slow_factor: 100, ..DiskFaults::default() };
        let unreadable = DiskFaults { read_error_per_million: 7, flush_delay_ms: 5, ..DiskFaults::default() };
        assert_eq!(parsed, BTreeMap::from([("/d1".into(), slow), ("/d2".into(), unreadable)]));
        let error = parse(path, r#"{"/d1": {"slow": 100}}"#).unwrap_err();
        assert!(error.to_string().contains("unknown field `slow`"), "{error}");
    }
}
