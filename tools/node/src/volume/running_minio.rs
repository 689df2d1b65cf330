//! Determines whether a MinIO process on this machine uses the given drives. MinIO holds no lock that would
//! reveal this.
//!
//! What must hold: the folders of a MinIO process only count as known if its command line and environment
//! name all of them. A configuration file that MinIO read at startup proves nothing, because the file may
//! have changed since.

use buckets_ring::endpoint::expand_pattern;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

/// Environment variables that override the folders on MinIO's command line.
const FOLDER_VARIABLES: [&str; 3] = ["MINIO_ARGS", "MINIO_VOLUMES", "MINIO_ENDPOINTS"];
/// Environment variables that name a configuration file, which can override the folders on MinIO's command
/// line.
const FILE_VARIABLES: [&str; 2] = ["MINIO_CONFIG", "MINIO_CONFIG_ENV_FILE"];

/// Whether a MinIO uses one of the drives.
pub enum DriveUse {
    Unused,
    Used { process: String },
    Unknown { why: String },
}

/// The folders with which a MinIO process was started.
#[derive(Default)]
struct Folders {
    /// The paths from the process's command line and environment that may be its folders, with patterns
    /// expanded.
    named: Vec<String>,
    /// The reason why the process may use folders that are not in `named`, if there is one.
    doubt: Option<String>,
}

/// Searches all processes for a MinIO server that uses one of `drives`. `proc` is the mount point of procfs.
pub fn find<'a>(proc: &Path, drives: impl Iterator<Item = &'a Path>) -> DriveUse {
    let drives: Vec<_> = drives.filter_map(identity).collect();
    let entries = match fs::read_dir(proc) {
        Ok(entries) => entries,
        Err(error) => {
            return DriveUse::Unknown { why: format!("{} cannot be read ({error})", proc.display()) };
        }
    };
    let mut found = DriveUse::Unused;
    for entry in entries.flatten() {
        let path = entry.path();
        let Some(arguments) = arguments_of_minio(&path) else { continue };
        let process = entry.file_name().to_string_lossy().into_owned();
        let folders = folders_of(&path, arguments);
        if folders
            .named
            .iter()
            .filter_map(|folder| identity_for(&path, folder))
            .any(|one| drives.contains(&one))
        {
            return DriveUse::Used { process };
        }
        // The environment is also unreadable if the process has just exited, so check that the process still
        // exists before reporting a doubt.
        if let Some(doubt) = folders.doubt
            && arguments_of_minio(&path).is_some()
        {
            found = DriveUse::Unknown {
                why: format!("the folders of process {process} are not known, because {doubt}"),
            };
        }
    }
    found
}

/// The command line, if the process is `minio server`.
fn arguments_of_minio(process: &Path) -> Option<Vec<String>> {
    let arguments = words(&process.join("cmdline")).ok()?;
    let is_named = |path: &Path, name: &str| {
        path.file_name().is_some_and(|file| file.to_string_lossy().starts_with(name))
    };
    let program = fs::read_link(process.join("exe")).unwrap_or_default();
    let is_minio = is_named(Path::new(arguments.first()?), "minio") || is_named(&program, "minio");
    // An operator may have replaced the MinIO binary with a link to `bucketsd`. Such a process does not count
    // as MinIO.
    (is_minio && !is_named(&program, "bucketsd") && arguments.iter().any(|word| word == "server"))
        .then_some(arguments)
}

fn folders_of(process: &Path, mut arguments: Vec<String>) -> Folders {
    let mut folders = Folders::default();
    if arguments.iter().any(|word| matches!(word.split('=').next(), Some("--config" | "-config"))) {
        folders.doubt = Some("it was started with --config".to_owned());
    }
    let environment = words(&process.join("environ")).unwrap_or_else(|_| {
        folders.doubt = Some("this user cannot read its environment".to_owned());
        Vec::new()
    });
    for (name, value) in environment.iter().filter_map(|variable| variable.split_once('=')) {
        if FOLDER_VARIABLES.contains(&name) {
            arguments.extend(value.split_whitespace().map(str::to_owned));
        } else if FILE_VARIABLES.contains(&name) && !value.is_empty() {
            folders.doubt = Some(format!("it was started with {name}"));
        }
    }
    for word in arguments.iter().filter(|word| !word.is_empty() && !word.starts_with('-')) {
        let pattern = match word.split_once("://") {
            Some(("env" | "env+tls", _)) => {
                folders.doubt = Some("it gets its list of folders from a server".to_owned());
                continue;
            }
            Some((_, rest)) => rest.find('/').map_or("/", |at| &rest[at..]),
            None => word,
        };
        match expand_pattern(pattern) {
            Ok(expanded) => folders.named.extend(expanded),
            Err(_) => folders.doubt = Some(format!("the pattern {pattern} is not understood")),
        }
    }
    folders
}

fn words(file: &Path) -> io::Result<Vec<String>> {
    let bytes = fs::read(file)?;
    Ok(String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect())
}

/// Returns the device and inode of `folder`, resolving the path as `process` would.
fn identity_for(process: &Path, folder: &str) -> Option<(u64, u64)> {
    // A process in a container has a different root directory, so the path is resolved through procfs. For
    // another user's process that is not possible, and the path is used as it is.
    let base = process.join(if folder.starts_with('/') { "root" } else { "cwd" });
    if base.exists() {
        identity(&base.join(folder.trim_start_matches('/')))
    } else {
        identity(Path::new(folder))
    }
}

fn identity(folder: &Path) -> Option<(u64, u64)> {
    fs::metadata(folder).ok().map(|found| (found.dev(), found.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A real MinIO with unknown folders would make all tests beside it fail that free drives.
    #[test]
    fn drives_are_only_unused_if_all_folders_of_each_minio_are_known() {
        for (command, environment, expected) in [
            ("minio server /other --config-dir /etc", Some("MINIO_CONFIG_ENV_FILE="), "unused"),
            ("minio server", Some("MINIO_VOLUMES=/other"), "unused"),
            ("vault server --config file", None, "unused"),
            ("/bin/minio server http://n{1...2}/d{1...4}", Some(""), "used"),
            ("minio server /d2", None, "used"),
            ("minio server", Some("MINIO_VOLUMES=/d1 /d2"), "used"),
            ("minio server /other", Some("MINIO_ARGS=/d2"), "used"),
            ("minio server", Some("MINIO_ENDPOINTS=/d2"), "used"),
            ("minio server /other", Some("MINIO_CONFIG_ENV_FILE=file"), "unknown"),
            ("minio server", Some("MINIO_CONFIG=file"), "unknown"),
            ("minio server", Some("MINIO_ARGS=env://operator/tenant"), "unknown"),
            ("minio server --config file", Some(""), "unknown"),
            ("minio server -config=file", Some(""), "unknown"),
            ("minio server /d{1...", Some(""), "unknown"),
            ("minio server /other", None, "unknown"),
        ] {
            let proc = tempfile::tempdir().unwrap();
            let process = proc.path().join("7");
            let drive = process.join("root/d2");
            fs::create_dir_all(&drive).unwrap();
            fs::write(process.join("cmdline"), command.replace(' ', "\0")).unwrap();
            if let Some(environment) = environment {
                fs::write(process.join("environ"), environment).unwrap();
            }
            let found = match find(proc.path(), std::iter::once(drive.as_path())) {
                DriveUse::Unused => "unused",
                DriveUse::Used { .. } => "used",
                DriveUse::Unknown { .. } => "unknown",
            };
            assert_eq!(found, expected, "{command} {environment:?}");
        }
    }
}
