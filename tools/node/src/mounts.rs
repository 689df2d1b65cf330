//! Recognizes the empty folder that a disk leaves behind while it is not mounted. If such a folder were
//! formatted, the node would serve an empty store, and the disk would hide the new objects when it returns.
//!
//! Invariants:
//! - Only a positive sign counts: `/etc/fstab`, a mount unit or the memory of earlier starts names the folder
//!   or one of its parents, and nothing is mounted there. A file that cannot be read gives no sign.
//! - A folder that is bound onto itself shows no other disk, so it counts as mounted only if the declaration
//!   asks for that very folder, as a bind mount or as a subvolume of btrfs.
//! - The memory is one file in the user's state directory. A node starts even if that file cannot be written.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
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

/// A path at which something should be mounted.
#[derive(Debug, Default, PartialEq)]
struct Declared {
    point: PathBuf,
    /// The device or folder to mount; empty if it is not known.
    what: PathBuf,
    /// The mount options, separated by commas.
    options: String,
}

impl Declared {
    /// Whether `point`, the real path of the mount point, shows the folder that the declaration names.
    fn is_visible(&self, point: &Path, mounts: &[Mount<'_>]) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
        let mut of_btrfs = mounts.iter().filter(|mount| mount.point == point && mount.is_whole_subvolume());
        self.options.split(',').any(|option| match option.split_once('=') {
            None if matches!(option, "bind" | "rbind") => {
                identity(&self.what).is_some_and(|what| Some(what) == identity(point))
            }
            Some(("subvol", path)) => of_btrfs.any(|mount| mount.root == Path::new("/").join(unescape(path))),
            Some(("subvolid", _)) => of_btrfs.any(|mount| mount.options.split(',').any(|one| one == option)),
            _ => false,
        })
    }
}

/// Returns the mount point at or above `folder` whose disk seems to be missing. `folder` need not exist.
pub fn missing_mount(folder: &Path) -> Option<MissingMount> {
    let info = read(Path::new(MOUNT_INFO))?;
    let mounts = parse_mounts(&info);
    let mounted = mount_points(&mounts);
    let folder = resolved(folder);
    let mut unmounted = expected_mounts().filter(|(declared, _)| !mounted.contains(&declared.point));
    let (declared, source) = unmounted.find(|(declared, _)| {
        let point = resolved(&declared.point);
        // The root is not listed as a mount point after a `chroot`.
        point.parent().is_some()
            && folder.starts_with(&point)
            && !mounted.contains(&point)
            && !declared.is_visible(&point, &mounts)
    })?;
    Some(MissingMount { point: declared.point, source })
}

/// Remembers the mount points on which the data folders of a starting node lie.
pub(crate) fn remember<'a>(folders: impl Iterator<Item = &'a Path>) {
    let (Some(file), Some(info)) = (memory_file(), read(Path::new(MOUNT_INFO))) else { return };
    let mounted = mount_points(&parse_mounts(&info));
    let point_of =
        |folder| resolved(folder).ancestors().find(|above| mounted.contains(*above)).map(Path::to_owned);
    let mut new: BTreeSet<PathBuf> = folders.filter_map(point_of).collect();
    let known = remembered(&read(&file).unwrap_or_default());
    // A file system that holds the memory itself, such as the root, is there whenever the memory can be read.
    new.retain(|point| {
        known.iter().all(|known| known.point != *point) && !resolved(&file).starts_with(point)
    });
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

/// Returns every path at which a file system should be mounted, whether it is or not, with the file that says so.
fn expected_mounts() -> impl Iterator<Item = (Declared, PathBuf)> {
    type Parser = fn(&str) -> Vec<Declared>;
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
        let declared = parse(&read(&source).unwrap_or_default()).into_iter();
        declared.filter(|one| one.point.is_absolute()).map(move |one| (one, source.clone()))
    })
}

fn in_fstab(text: &str) -> Vec<Declared> {
    let entry = |line: &str| {
        let mut fields = line.split_whitespace();
        let what = unescape(fields.next()?);
        let point = unescape(fields.next()?);
        Some(Declared { point, what, options: fields.nth(1).unwrap_or_default().to_owned() })
    };
    text.lines().filter(|line| !line.trim_start().starts_with('#')).filter_map(entry).collect()
}

fn in_unit(text: &str) -> Vec<Declared> {
    let setting = |wanted: &str| {
        let mut settings = text.lines().filter_map(|line| line.split_once('='));
        settings.rfind(|(name, _)| name.trim() == wanted).map_or("", |(_, value)| value.trim())
    };
    vec![Declared {
        point: setting("Where").into(),
        what: setting("What").into(),
        options: setting("Options").to_owned(),
    }]
}

fn remembered(text: &str) -> Vec<Declared> {
    text.lines().map(|line| Declared { point: unescape(line), ..Declared::default() }).collect()
}

/// A line of `/proc/self/mountinfo`.
struct Mount<'a> {
    id: &'a str,
    parent: &'a str,
    device: &'a str,
    /// The folder of the device's file system that is visible at `point`.
    root: PathBuf,
    point: PathBuf,
    /// The type of the file system.
    kind: &'a str,
    /// The options of the file system, separated by commas.
    options: &'a str,
}

impl Mount<'_> {
    /// Whether the mount shows a subvolume of btrfs from its top. A bound folder has the options of the subvolume
    /// in which the folder lies, so the options alone prove nothing.
    fn is_whole_subvolume(&self) -> bool {
        let subvolume = self.options.split(',').find_map(|option| option.strip_prefix("subvol="));
        self.kind == "btrfs" && subvolume.is_some_and(|path| unescape(path) == self.root)
    }
}

fn parse_mounts(info: &str) -> Vec<Mount<'_>> {
    let mut mounts = Vec::new();
    for line in info.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        if let [id, parent, device, root, point, .., kind, _, options] = fields[..] {
            let root = unescape(root);
            let point = unescape(point);
            mounts.push(Mount { id, parent, device, root, point, kind, options });
        }
    }
    mounts
}

/// Returns the mount points. Leaves out a folder that is only bound onto itself, as `ReadWritePaths` of systemd
/// does, because such a mount shows no other disk.
fn mount_points(mounts: &[Mount<'_>]) -> BTreeSet<PathBuf> {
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
        let expected = ["/", "/mnt/disk 1", "/mnt/disk3"].map(PathBuf::from);
        assert_eq!(mount_points(&parse_mounts(info)), expected.into());
    }

    #[test]
    fn a_nested_subvolume_is_mounted_only_if_it_is_the_declared_one() {
        let info = "1 1 0:30 /@ / rw shared:1 - btrfs /dev/sda2 rw,subvolid=256,subvol=/@\n\
                    2 1 0:30 /@/srv /srv rw shared:2 - btrfs /dev/sda2 rw,subvolid=260,subvol=/@/srv\n";
        let is_visible = |options: &str| {
            let declared = in_fstab(&format!("UUID=1 /srv btrfs {options} 0 0"));
            declared[0].is_visible(Path::new("/srv"), &parse_mounts(info))
        };
        assert!(["subvol=@/srv", "noatime,subvol=/@/srv", "subvolid=260"].into_iter().all(is_visible));
        assert!(!["defaults", "subvol=@data", "subvolid=26", "bind"].into_iter().any(is_visible));
    }

    #[test]
    fn a_folder_that_is_bound_onto_itself_is_no_subvolume() {
        let info = "1 1 0:30 /@ / rw - btrfs /dev/sda2 rw,subvolid=256,subvol=/@\n\
                    3 1 0:30 /@/data /data rw - btrfs /dev/sda2 rw,subvolid=256,subvol=/@\n";
        for options in ["subvolid=256,nofail", "subvol=@/data"] {
            let declared = in_fstab(&format!("UUID=other /data btrfs {options} 0 0"));
            assert!(!declared[0].is_visible(Path::new("/data"), &parse_mounts(info)), "{options}");
        }
    }

    #[test]
    fn each_kind_of_file_gives_its_mount_points() {
        let fstab = "# /dev/sdc /mnt/old xfs defaults\n\n  UUID=1\t/mnt/my\\040disk/ xfs nofail 0 0\n";
        let declared = |point: &str, what: &str, options: &str| {
            [Declared { point: point.into(), what: what.into(), options: options.to_owned() }]
        };
        assert_eq!(in_fstab(fstab), declared("/mnt/my disk", "UUID=1", "nofail"));
        let unit = "[Mount]\nWhat=/srv\n#Where=/old\nWhere = /mnt/a b\nOptions=bind\n";
        assert_eq!(in_unit(unit), declared("/mnt/a b", "/srv", "bind"));
        let odd = "/mnt/a\\040 b\nc";
        assert_eq!(remembered(&(escape(Path::new(odd)) + "\n")), declared(odd, "", ""));
    }
}
