//! `mc cp` and `mc mirror`: decides which local files are uploaded, and under which keys.
//!
//! What must hold: a folder is listed completely before its bucket is changed, so `--remove` never mistakes
//! an unreadable file for a missing one.

use super::alias::{is_remote, resolve};
use super::arguments::Arguments;
use super::remote::{Remote, tolerate};
use super::upload::{Uploader, unreadable};
use super::{bucket, refused};
use crate::ctl::CtlError;
use crate::ctl::listing::Version;
use buckets_tools_node::text::escape::tell;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

/// Local files, keyed by their path relative to a folder.
type Files = BTreeMap<String, PathBuf>;

pub(super) fn copy(arguments: &Arguments) -> Result<(), CtlError> {
    let Some((target, sources)) = arguments.operands.split_last() else {
        unreachable!("the operands were counted")
    };
    let mut files = Files::new();
    for source in sources {
        let path = local_path(arguments, source)?;
        match metadata(&path)? {
            found if found.is_file() => drop(files.insert(name_of(&path)?, path)),
            found if !found.is_dir() => {
                return Err(refused(format!("{source} is neither a file nor a folder")));
            }
            _ if !arguments.has("recursive") => {
                return Err(refused(format!("{source} is a folder; add --recursive")));
            }
            _ if source.ends_with('/') => drop(collect(&path, "", &mut files)?),
            _ => drop(collect(&path, &format!("{}/", name_of(&path)?), &mut files)?),
        }
    }
    if files.is_empty() {
        return Err(refused("there is no file to copy"));
    }
    let remote = resolve(arguments, target)?;
    if remote.bucket.is_empty() {
        return copy_to_buckets(arguments, &files, &remote);
    }
    let is_folder = (sources.len() == 1 && arguments.has("recursive")) || remote.is_folder()?;
    if sources.len() > 1 && !is_folder {
        return Err(refused(format!("several sources need a folder as their target; write {target}/")));
    }
    let mut uploader = Uploader::new(arguments, &remote)?;
    for (name, path) in &files {
        uploader.upload(path, &if is_folder { remote.folder() + name } else { remote.key.clone() })?;
    }
    Ok(())
}

/// Uploads files to a target that names no bucket. The first component of each file's relative path is used
/// as its bucket.
fn copy_to_buckets(arguments: &Arguments, files: &Files, server: &Remote) -> Result<(), CtlError> {
    for (name, path) in files {
        let (bucket, key) = name.split_once('/').unwrap_or_default();
        let remote = server.with_bucket(bucket).require_bucket()?;
        Uploader::new(arguments, &remote)?.upload(path, key)?;
    }
    Ok(())
}

pub(super) fn mirror(arguments: &Arguments) -> Result<(), CtlError> {
    let source = local_path(arguments, &arguments.operands[0])?;
    let remote = resolve(arguments, &arguments.operands[1])?;
    if !remote.bucket.is_empty() {
        return mirror_folder(arguments, &source, &remote);
    }
    if arguments.has("remove") || arguments.value("exclude").is_some() {
        return Err(refused("with --remove or --exclude, the mc of Buckets needs a bucket in the target"));
    }
    let folders = entries(&source)?;
    if let Some(file) = folders.iter().find(|path| !path.is_dir()) {
        return Err(refused(format!("{} is not a folder, so it cannot become a bucket", file.display())));
    }
    for folder in folders {
        let remote = remote.with_bucket(&name_of(&folder)?);
        tolerate(bucket::EXISTS, bucket::create(arguments, &remote))?;
        mirror_folder(arguments, &folder, &remote)?;
    }
    Ok(())
}

fn mirror_folder(arguments: &Arguments, source: &Path, remote: &Remote) -> Result<(), CtlError> {
    let mut uploader = Uploader::new(arguments, remote)?;
    let is_wanted = |name: &str| !arguments.values("exclude").any(|pattern| matches(pattern, name));
    let mut files = Files::new();
    let left_out = collect(source, "", &mut files)?;
    let folder = remote.folder();
    let mut objects = BTreeMap::<String, Version>::new();
    remote.for_each_page(&remote.listing(&folder), |page| {
        let named = |object: Version| Some((object.key.strip_prefix(&folder)?.to_owned(), object));
        objects.extend(page.versions.into_iter().filter_map(named));
    })?;
    for (name, path) in files.iter().filter(|(name, _)| is_wanted(name)) {
        match objects.remove(name) {
            Some(object) if is_current(&object, &metadata(path)?) => {}
            Some(object) if !arguments.has("overwrite") => {
                tell(format_args!(
                    "mc: `{}` differs from its file; to replace it, add --overwrite",
                    object.key
                ));
            }
            _ => uploader.upload(path, &format!("{folder}{name}"))?,
        }
    }
    if arguments.has("remove") {
        // Objects at or below a local entry that `collect` has skipped are kept, because the entry may be a
        // link to a file system that is not mounted.
        let is_unknown = |name: &str| left_out.iter().any(|entry| Path::new(name).starts_with(entry));
        objects.retain(|name, _| !name.is_empty() && is_wanted(name) && !is_unknown(name));
        let surplus: Vec<Version> = objects.into_values().collect();
        remote.delete(&surplus)?;
        for object in surplus {
            let target = format!("{}/{}/{}", remote.alias, remote.bucket, object.key);
            arguments.show(&[format!("Removed `{target}`.")], json!({ "target": target }));
        }
    }
    Ok(())
}

/// Returns whether an object has the same size as its file and is not older than the file. The comparison
/// allows for one millisecond of difference, because times in listings are only precise to a millisecond.
fn is_current(object: &Version, file: &Metadata) -> bool {
    match (object.last_modified.parse::<Timestamp>(), file.modified().map(Timestamp::try_from)) {
        (Ok(uploaded), Ok(Ok(modified))) => {
            object.size == Some(file.len())
                && modified.duration_since(uploaded) < SignedDuration::from_millis(1)
        }
        _ => false,
    }
}

fn local_path(arguments: &Arguments, source: &str) -> Result<PathBuf, CtlError> {
    if is_remote(arguments, source)? {
        return Err(refused(format!(
            "`{source}` begins with an alias, but the mc of Buckets copies only local files"
        )));
    }
    let path = Path::new(source);
    // A path such as `.` or `..` has no file name, so it is canonicalized to obtain the folder's real name.
    let absolute = if path.file_name().is_some() { std::path::absolute(path) } else { path.canonicalize() };
    absolute.map_err(|error| unreadable(path, &error))
}

fn metadata(path: &Path) -> Result<Metadata, CtlError> {
    fs::metadata(path).map_err(|error| unreadable(path, &error))
}

fn name_of(path: &Path) -> Result<String, CtlError> {
    let name = path.file_name().and_then(|name| name.to_str()).map(str::to_owned);
    name.ok_or_else(|| refused(format!("{} has no name in UTF-8", path.display())))
}

/// Lists the entries of a folder, except `lost+found`, which only root can read.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, CtlError> {
    let paths: io::Result<Vec<PathBuf>> =
        fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths = paths.map_err(|error| unreadable(folder, &error))?;
    paths.retain(|path| !path.ends_with("lost+found"));
    Ok(paths)
}

/// Adds all files below `folder` to `files`. Returns the names of the entries that are skipped: special
/// files, broken symbolic links, and symbolic links to folders. No link to a folder is followed, so the
/// maximum path length bounds the recursion.
fn collect(folder: &Path, prefix: &str, files: &mut Files) -> Result<Vec<String>, CtlError> {
    let mut left_out = Vec::new();
    for path in entries(folder)? {
        let name = format!("{prefix}{}", name_of(&path)?);
        match fs::metadata(&path) {
            Ok(found) if found.is_file() => drop(files.insert(name, path)),
            Ok(found) if found.is_dir() && !path.is_symlink() => {
                left_out.extend(collect(&path, &format!("{name}/"), files)?)
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(unreadable(&path, &error)),
            _ => {
                tell(format_args!(
                    "mc: {} is left out: it is neither a file nor a link to a file",
                    path.display()
                ));
                left_out.push(name);
            }
        }
    }
    Ok(left_out)
}

/// Matches `name` against a wildcard pattern. `*` matches any sequence of characters, including slashes, and
/// `?` matches one character.
fn matches(pattern: &str, name: &str) -> bool {
    let name: Vec<char> = name.chars().collect();
    // The lengths of all prefixes of `name` that match the pattern so far, in ascending order.
    let mut lengths = vec![0_usize];
    for wanted in pattern.chars() {
        let fits = |at: &&usize| name.get(**at).is_some_and(|found| wanted == '?' || wanted == *found);
        lengths = match (wanted, lengths.first()) {
            ('*', Some(&shortest)) => (shortest..=name.len()).collect(),
            _ => lengths.iter().filter(fits).map(|at| at + 1).collect(),
        };
    }
    lengths.contains(&name.len())
}
