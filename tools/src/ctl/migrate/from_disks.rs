//! `bucketsctl migrate --from-disks`: finds the drives of MinIO, and refuses them if reading or freeing them is not safe.

use crate::ctl::CtlError;
use crate::ctl::target::variable;
use crate::text::escape::tell;
use buckets_minio_drives::{Drives, StaticKey};
use buckets_ring::endpoint::expand_pattern;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const KEY_VARIABLE: &str = "MINIO_KMS_SECRET_KEY";

/// The drives that these patterns name. `key_file` has MinIO's static key.
pub(super) fn open(patterns: &[String], key_file: Option<&Path>) -> Result<Drives, CtlError> {
    let mut paths = Vec::new();
    for pattern in patterns {
        if pattern.contains("://") {
            return Err(CtlError::Other(format!(
                "{pattern} is no folder; mount the drives of all nodes on this machine, and name their folders"
            )));
        }
        let expanded = expand_pattern(pattern).map_err(|error| CtlError::Other(error.to_string()))?;
        paths.extend(expanded.into_iter().map(PathBuf::from));
    }
    let drives =
        Drives::open(&paths, static_key(key_file)?).map_err(|error| CtlError::Other(error.to_string()))?;
    if let Some(process) = running_minio(&drives) {
        return Err(CtlError::Other(format!(
            "MinIO is running on these drives, as process {process}; stop it, or migrate from its URL"
        )));
    }
    drives
        .skipped()
        .iter()
        .for_each(|why| tell(format_args!("bucketsctl: {why}; it is taken for a missing drive")));
    let (found, expected) = (drives.roots().count(), drives.expected());
    if found < expected {
        tell(format_args!("bucketsctl: {found} of MinIO's {expected} drives were found"));
    }
    Ok(drives)
}

/// Fails if the drives do not show all keys, or not all of their versions.
pub(super) fn check_complete(drives: &Drives, is_freed: bool) -> Result<(), CtlError> {
    let gaps = drives.gaps().join(", and ");
    let why = match (gaps.is_empty(), is_freed) {
        (false, false) => format!(
            "{gaps}, so objects would be left out unnoticed; name all drives, or add --ignore-problems"
        ),
        (false, true) => format!("{gaps}; name all drives, or leave out --free-source"),
        (true, true) if !drives.has_majorities() => {
            "--free-source needs more than half of the drives of each set".to_owned()
        }
        (true, _) => return Ok(()),
    };
    Err(CtlError::Other(why))
}

fn static_key(file: Option<&Path>) -> Result<Option<StaticKey>, CtlError> {
    let (origin, text) = match (file, variable(KEY_VARIABLE).filter(|text| !text.is_empty())) {
        (Some(file), _) => {
            let name = file.display().to_string();
            let text =
                fs::read_to_string(file).map_err(|error| CtlError::Other(format!("{name}: {error}")))?;
            (name, text)
        }
        (None, Some(text)) => (KEY_VARIABLE.to_owned(), text),
        (None, None) => return Ok(None),
    };
    let invalid = || {
        CtlError::Other(format!("{origin} does not have the form NAME:KEY, with a key of 32 bytes in Base64"))
    };
    StaticKey::parse(&text).map(Some).ok_or_else(invalid)
}

/// The ID of a MinIO on this machine that was started with one of the drives. MinIO holds no lock that would tell.
fn running_minio(drives: &Drives) -> Option<String> {
    let identity = |folder: &Path| fs::metadata(folder).ok().map(|found| (found.dev(), found.ino()));
    let ours: Vec<_> = drives.roots().filter_map(identity).collect();
    let uses_ours = |process: &PathBuf| {
        folders_of_minio(process).iter().any(|folder| {
            // In a container, it has another root. That of another user cannot be seen.
            let base = process.join(if folder.starts_with('/') { "root" } else { "cwd" });
            let found = match base.exists() {
                true => identity(&base.join(folder.trim_start_matches('/'))),
                false => identity(Path::new(folder)),
            };
            found.is_some_and(|found| ours.contains(&found))
        })
    };
    let process = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()).find(uses_ours)?;
    Some(process.file_name()?.to_string_lossy().into_owned())
}

/// The words of its command line and of `MINIO_VOLUMES` as paths, if this folder of `/proc` is that of `minio server`.
fn folders_of_minio(process: &Path) -> Vec<String> {
    let words = |file: &str| -> Vec<String> {
        let text = fs::read(process.join(file)).unwrap_or_default();
        text.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect()
    };
    let mut arguments = words("cmdline");
    let is_minio = arguments
        .first()
        .and_then(|program| program.rsplit('/').next())
        .is_some_and(|name| name.starts_with("minio"));
    if !is_minio || !arguments.iter().any(|word| word == "server") {
        return Vec::new();
    }
    for volumes in words("environ").iter().filter_map(|variable| variable.strip_prefix("MINIO_VOLUMES=")) {
        arguments.extend(volumes.split_whitespace().map(str::to_owned));
    }
    let path = |word: &String| match word.split_once("://") {
        Some((_, rest)) => rest.find('/').map(|at| rest[at..].to_owned()),
        None => Some(word.clone()),
    };
    arguments
        .iter()
        .filter_map(path)
        .flat_map(|pattern| expand_pattern(&pattern).unwrap_or_default())
        .collect()
}
