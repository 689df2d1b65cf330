//! `bucketsctl migrate --from-disks`: finds the drives of MinIO or a folder of plain files, and refuses them if
//! reading or freeing them is not safe.

use crate::ctl::CtlError;
use crate::ctl::target::variable;
use buckets_client::AdminClient;
use buckets_minio_drives::{Drives, StaticKey, has_plain_files, may_exist};
use buckets_ring::endpoint::expand_pattern;
use buckets_ring::format::FORMAT_FILE;
use buckets_ring::{Endpoint, FormatJson};
use buckets_tools_node::local_disks::system_dir;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::volume::Record;
use buckets_tools_node::volume::running_minio::{self, DriveUse};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const KEY_VARIABLE: &str = "MINIO_KMS_SECRET_KEY";

/// Opens the only folder in `folders` as the plain files of `bucket`. The folder's name is no pattern.
pub(super) fn open_plain(folders: &[String], bucket: &str) -> Result<Drives, CtlError> {
    let [folder] = folders else { return Err(CtlError::Other("--into takes only one folder".to_owned())) };
    Drives::open_plain(Path::new(folder), bucket)
        .map_err(|error| CtlError::Other(format!("{folder}: {error}")))
}

/// Names the data of Buckets that the walks over a folder of plain files have left out.
pub(super) fn tell_left_out(drives: &Drives) {
    for path in BTreeSet::from_iter(drives.take_left_out()) {
        tell(format_args!(
            "bucketsctl: {}: left out, because it belongs to a node of Buckets",
            path.display()
        ));
    }
}

/// Opens the MinIO drives that `patterns` expand to. `key_file` contains MinIO's static KMS key.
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
    let key = static_key(key_file)?;
    let drives = match &paths[..] {
        [volume] if has_plain_files(volume) => Drives::open_fs_mode(volume, key),
        [folder] if folder.is_dir() && !may_exist(&folder.join(".minio.sys")) => {
            return Err(CtlError::Other(format!(
                "no drive of MinIO was found: {} has no .minio.sys; check whether it is mounted, or, to copy plain files, add --into BUCKET",
                folder.display()
            )));
        }
        _ => Drives::open(&paths, key),
    };
    let drives = drives.map_err(|error| CtlError::Other(error.to_string()))?;
    drives
        .skipped()
        .iter()
        .for_each(|why| tell(format_args!("bucketsctl: {why}; it is taken for a missing drive")));
    let found = drives.roots().count();
    let expected = drives.expected();
    if found < expected {
        tell(format_args!("bucketsctl: {found} of MinIO's {expected} drives were found"));
    }
    Ok(drives)
}

/// Fails if a node serves the drives in place: copying would bring back deleted objects, and freeing would remove
/// bodies that the node still reads.
pub(super) fn check_not_served(drives: &Drives) -> Result<(), CtlError> {
    match drives.roots().find(|path| Record::is_served(path)) {
        Some(served) => Err(CtlError::Other(format!(
            "a node serves {} in place, so MinIO's files are outdated; migrate from that node's URL, or see `bucketsctl volume --help`",
            served.display()
        ))),
        None => Ok(()),
    }
}

/// Fails unless the server belongs to the deployment in `folders`. A server of another deployment lacks the
/// converted keys, so it would look as if clients had deleted all keys.
pub(in crate::ctl) fn check_server(folders: &[Endpoint], client: &AdminClient) -> Result<(), CtlError> {
    let format = |folder: &Endpoint| {
        FormatJson::parse(&std::fs::read(system_dir(folder).join(FORMAT_FILE)).ok()?).ok()
    };
    let format = folders
        .iter()
        .find_map(format)
        .ok_or_else(|| CtlError::Other("none of the folders is formatted".to_owned()))?;
    match client.info()?.deployment_id {
        found if found == format.deployment => Ok(()),
        found => Err(CtlError::OtherServer { found, expected: format.deployment }),
    }
}

/// What a command does about a MinIO process whose folders cannot be determined.
#[derive(Clone, Copy)]
pub(in crate::ctl) enum UnknownMinio {
    /// The command removes files from the drives, so no flag overrules the doubt.
    RefuseToFree,
    /// A copy would miss the writes of that process.
    RefuseToCopy,
    /// The operator has confirmed that MinIO is stopped, or the node watches the drives for MinIO's writes.
    Mention,
}

/// Fails if a MinIO process is using the drives.
pub(in crate::ctl) fn check_stopped(drives: &Drives, unknown: UnknownMinio) -> Result<(), CtlError> {
    check_unused(running_minio::find(Path::new("/proc"), drives.roots()), unknown)
}

fn check_unused(found: DriveUse, unknown: UnknownMinio) -> Result<(), CtlError> {
    match found {
        DriveUse::Used { process } => Err(CtlError::Other(format!(
            "MinIO is running on these drives, as process {process}; stop it, or migrate from its URL"
        ))),
        DriveUse::Unknown { why } => {
            let doubt = format!("MinIO may be running on these drives: {why}");
            match unknown {
                UnknownMinio::RefuseToFree => {
                    Err(CtlError::Other(format!("{doubt}; stop it, or leave out --free-source")))
                }
                UnknownMinio::RefuseToCopy => Err(CtlError::Other(format!(
                    "{doubt}; stop it, or add --source-is-stopped if that process uses other drives"
                ))),
                UnknownMinio::Mention => {
                    tell(format_args!("bucketsctl: {doubt}"));
                    Ok(())
                }
            }
        }
        _ => Ok(()),
    }
}

/// Fails if too many drives are missing to see all keys and all of their versions. If `is_freed` is true
/// (`--free-source`), more than half of the drives of each set must also be present, and the objects must
/// not be plain files.
pub(super) fn check_complete(drives: &Drives, is_freed: bool) -> Result<(), CtlError> {
    if is_freed && drives.has_files() {
        let why = "a volume in MinIO's FS mode is only read; leave out --free-source";
        return Err(CtlError::Other(why.to_owned()));
    }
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
            let text = buckets_text::text_file::read(file)
                .map_err(|error| CtlError::Other(format!("{name}: {error}")))?;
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The process is made up, because a real one would stop the migrations of all tests beside this one.
    #[test]
    fn a_minio_with_unknown_folders_stops_a_copy_until_the_operator_rules_it_out() {
        let check = |unknown| check_unused(DriveUse::Unknown { why: "process 7".to_owned() }, unknown);
        let refusal = |unknown| check(unknown).unwrap_err().to_string();
        assert!(refusal(UnknownMinio::RefuseToCopy).contains("add --source-is-stopped"));
        assert!(refusal(UnknownMinio::RefuseToFree).contains("leave out --free-source"));
        check(UnknownMinio::Mention).unwrap();
        check_unused(DriveUse::Used { process: "7".to_owned() }, UnknownMinio::Mention).unwrap_err();
    }
}
