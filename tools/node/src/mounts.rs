//! Recognizes the empty folder that a disk leaves behind while it is not mounted. If such a folder were
//! formatted, the node would serve an empty store, and the disk would hide the new objects when it returns.
//!
//! Invariants:
//! - Only a positive sign counts: `/etc/fstab`, a mount unit or the memory of earlier starts names the folder
//!   or one of its parents, and nothing is mounted there. A file that cannot be read gives no sign.
//! - The memory is one file in the user's state directory. A node starts even if that file cannot be written.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

const MOUNT_INFO: &str = "/proc/self/mountinfo";
const FSTAB: &str = "/etc/fstab";
/// The folders with the administrator's mount units. The units of packages are left out, because many of
/// them, such as `tmp.mount`, are installed without being used.
const UNIT_FOLDERS: [&str; 2] = ["/etc/systemd/system", "/run/systemd/system"];
/// The characters that `/etc/fstab` and the kernel write as octal numbers. The backslash has to come last.
const ESCAPES: [(&str, &str); 4] = [(" ", "\\040"), ("\t", "\\011"), ("\n", "\\012"), ("\\", "\\134")];

/// A mount point at which nothing is mounted.
#[derive(Debug)]
pub struct MissingMount {
    point: PathBuf,
    /// The file that names the mount point.
    source: PathBuf,
}

impl fmt::Display for MissingMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let point = self.point.display();
        let source = self.source.display();
        write!(f, "{point} is not mounted, although {source} names it as a mount point")
    }
}

/// Returns the mount point at or above `folder` whose disk seems to be missing. `folder` need not exist.
pub fn missing_mount(folder: &Path) -> Option<MissingMount> {
    let mounted = mount_points(&read(Path::new(MOUNT_INFO))?);
    let folder = resolved(folder);
    let mut unmounted = expected_mounts().filter(|expected| !mounted.contains(&expected.point));
    unmounted.find(|expected| {
        let point = resolved(&expected.point);
        // The root is not listed as a mount point after a `chroot`.
        point.parent().is_some() && folder.starts_with(&point) && !mounted.contains(&point)
    })
}

/// Remembers the mount points on which the data folders of a starting node lie.
pub(crate) fn remember<'a>(folders: impl Iterator<Item = &'a Path>) {
    let (Some(file), Some(info)) = (memory_file(), read(Path::new(MOUNT_INFO))) else { return };
    let mounted = mount_points(&info);
    let point_of =
        |folder| resolved(folder).ancestors().find(|above| mounted.contains(*above)).map(Path::to_owned);
    let mut new: BTreeSet<PathBuf> = folders.filter_map(point_of).collect();
    let known = remembered(&read(&file).unwrap_or_default());
    // A file system that holds the memory itself, such as the root, is there whenever the memory can be read.
    new.retain(|point| !known.contains(point) && !resolved(&file).starts_with(point));
    if !new.is_empty()
        && let Err(error) = append(&file, &new)
    {
        tracing::debug!(%error, "the mount points of the data folders cannot be stored in {}", file.display());
    }
}

fn append(file: &Path, points: &BTreeSet<PathBuf>) -> io::Result<()> {
    let folder = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::create_dir_all(folder)?;
    let lines: String = points.iter().map(|point| escape(point) + "\n").collect();
    let mut opened = File::options().append(true).create(true).open(file)?;
    opened.write_all(lines.as_bytes())?;
    opened.sync_all()?;
    File::open(folder)?.sync_all()
}

/// Returns the path of the memory, or `None` if the user has neither a state directory nor a home directory.
fn memory_file() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let in_home = || absolute("HOME").filter(|home| home.is_dir()).map(|home| home.join(".local/state"));
    Some(absolute("XDG_STATE_HOME").or_else(in_home)?.join("buckets/mount-points"))
}

/// Returns every path at which a file system should be mounted, whether it is or not.
fn expected_mounts() -> impl Iterator<Item = MissingMount> {
    type Parser = fn(&str) -> Vec<PathBuf>;
    let mut files: Vec<(PathBuf, Parser)> = vec![(FSTAB.into(), in_fstab)];
    for entry in UNIT_FOLDERS.into_iter().flat_map(fs::read_dir).flatten().flatten() {
        if entry.path().extension().is_some_and(|extension| extension == "mount") {
            files.push((entry.path(), in_unit));
        }
    }
    if let Some(file) = memory_file() {
        files.push((file, remembered));
    }
    files.into_iter().flat_map(|(source, parse)| {
        let points =
            parse(&read(&source).unwrap_or_default()).into_iter().filter(|point| point.is_absolute());
        points.map(move |point| MissingMount { point, source: source.clone() })
    })
}

fn in_fstab(text: &str) -> Vec<PathBuf> {
    let entries = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries.filter_map(|line| line.split_whitespace().nth(1)).map(unescape).collect()
}

fn in_unit(text: &str) -> Vec<PathBuf> {
    let settings = text.lines().filter_map(|line| line.split_once('='));
    settings.filter(|(name, _)| name.trim() == "Where").map(|(_, point)| point.trim().into()).collect()
}

fn remembered(text: &str) -> Vec<PathBuf> {
    text.lines().map(unescape).collect()
}

/// Returns the mount points in the text of `/proc/self/mountinfo`. Leaves out a folder that is only bound onto
/// itself, as `ReadWritePaths` of systemd does, because such a mount shows no other disk.
fn mount_points(info: &str) -> BTreeSet<PathBuf> {
    struct Mount<'a> {
        id: &'a str,
        parent: &'a str,
        device: &'a str,
        /// The folder of the device's file system that is visible at `point`.
        root: PathBuf,
        point: PathBuf,
    }
    let mut mounts = Vec::new();
    for line in info.lines() {
        if let [id, parent, device, root, point, ..] = line.split(' ').collect::<Vec<_>>()[..] {
            mounts.push(Mount { id, parent, device, root: unescape(root), point: unescape(point) });
        }
    }
    let is_bound_onto_itself = |mount: &Mount<'_>| {
        let parent = mounts.iter().find(|other| other.id == mount.parent && other.id != mount.id);
        parent.is_some_and(|parent| {
            let hidden = mount.point.strip_prefix(&parent.point).map(|below| parent.root.join(below));
            parent.device == mount.device && hidden.is_ok_and(|hidden| hidden == mount.root)
        })
    };
    mounts.iter().filter(|mount| !is_bound_onto_itself(mount)).map(|mount| mount.point.clone()).collect()
}

/// Resolves the symbolic links in the part of `path` that exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolve = |above: &Path| {
        let mut real = fs::canonicalize(above).ok()?;
        real.extend(path.strip_prefix(above).ok()?);
        Some(real)
    };
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.clone())
}

fn read(file: &Path) -> Option<String> {
    fs::read(file).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

fn escape(path: &Path) -> String {
    let text = path.to_string_lossy().into_owned();
    ESCAPES.iter().rev().fold(text, |text, (plain, octal)| text.replace(plain, octal))
}

fn unescape(text: &str) -> PathBuf {
    ESCAPES.iter().fold(text.to_owned(), |text, (plain, octal)| text.replace(octal, plain)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_is_bound_onto_itself_is_no_mount_point() {
        let info = "1 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                    2 1 8:1 /mnt /mnt rw - ext4 /dev/sda1 rw\n\
                    3 2 8:16 / /mnt/disk\\0401 rw - xfs /dev/sdb rw\n\
                    4 3 8:16 / /mnt/disk\\0401 rw - xfs /dev/sdb rw\n\
                    5 2 8:1 /mnt/disk2 /mnt/disk2 rw - ext4 /dev/sda1 rw\n\
                    6 2 8:1 /srv/pool /mnt/disk3 rw - ext4 /dev/sda1 rw\n";
        assert_eq!(mount_points(info), ["/", "/mnt/disk 1", "/mnt/disk3"].map(PathBuf::from).into());
    }

    #[test]
    fn each_kind_of_file_gives_its_mount_points() {
        let fstab = "# /dev/sdc /mnt/old xfs defaults\n\n  UUID=1\t/mnt/my\\040disk/ xfs nofail 0 0\n";
        assert_eq!(in_fstab(fstab), [Path::new("/mnt/my disk")]);
        assert_eq!(
            in_unit("[Mount]\nWhat=/dev/sdb\n#Where=/old\nWhere = /mnt/a b\n"),
            [Path::new("/mnt/a b")]
        );
        let odd = Path::new("/mnt/a\\040 b\nc");
        assert_eq!(remembered(&(escape(odd) + "\n")), [odd]);
    }
}
