//! Finds the buckets, and the keys of a bucket in the order of their bytes.
//!
//! What must hold:
//! - A key is found if any drive has it. Where keys may be hidden, there is an error.
//! - Symbolic links are not followed.
//! - Memory holds the names in the folders above the current key.

use crate::drives::{Drives, SYSTEM};
use crate::key::{FOLDER_SUFFIX, FREED_META, META, OLD_META, is_absence};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// The keys below a folder. An error comes with the beginning of the keys that it concerns.
pub struct Keys<'d> {
    drives: &'d Drives,
    bucket: String,
    /// What is left to do, the next step last.
    steps: Vec<Step>,
}

struct Step {
    /// The key, or the beginning of all keys in the folder.
    key: String,
    kind: Kind,
    /// Below the bucket.
    folder: Rc<str>,
    /// The sets that have the folder.
    sets: Rc<[usize]>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Refusal(&'static str),
    Key,
    Folder,
}

impl Drives {
    /// The names of the buckets, and of folders that too few drives have to be one.
    pub fn buckets(&self) -> io::Result<(Vec<String>, Vec<String>)> {
        let (mut buckets, mut others) = (BTreeSet::new(), BTreeSet::new());
        for set in &self.sets {
            let mut counts = BTreeMap::<String, usize>::new();
            for drive in &set.drives {
                let failed = |error| io::Error::other(format!("{}: {error}", drive.root.display()));
                for entry in fs::read_dir(&drive.root).map_err(failed)? {
                    let entry = entry.map_err(failed)?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    if is_bucket_name(&name) && entry.path().is_dir() && !self.is_ours(&drive.root, &name) {
                        *counts.entry(name).or_default() += 1;
                    }
                }
            }
            let unknown = set.size - set.drives.iter().filter(|drive| !drive.is_healing).count();
            for (name, count) in counts {
                if set.is_covered_by(count + unknown) { &mut buckets } else { &mut others }.insert(name);
            }
        }
        let others = others.difference(&buckets).cloned().collect();
        Ok((buckets.into_iter().collect(), others))
    }

    /// Whether Buckets keeps its own data in this folder of a drive. A bucket of MinIO may have keys that look like it, but has settings.
    fn is_ours(&self, root: &Path, name: &str) -> bool {
        let has_settings = |root: &Path| root.join(format!("{SYSTEM}/buckets/{name}/.metadata.bin")).exists();
        root.join(name).join(".buckets.sys").exists() && !self.roots().any(has_settings)
    }

    /// `prefix` is empty, or ends with a slash.
    pub fn keys(&self, bucket: &str, prefix: &str) -> Keys<'_> {
        let sets = (0..self.sets.len()).collect();
        let first = Step { key: prefix.to_owned(), kind: Kind::Folder, folder: prefix.into(), sets };
        Keys { drives: self, bucket: bucket.to_owned(), steps: vec![first] }
    }
}

/// As lax as MinIO was at first.
fn is_bucket_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    name.len() >= 3
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(is_allowed)
}

impl Iterator for Keys<'_> {
    type Item = Result<String, (String, io::Error)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let step = self.steps.pop()?;
            match step.kind {
                Kind::Refusal(why) => return Some(Err((step.key, io::Error::other(why)))),
                Kind::Key if self.is_key(&step) => return Some(Ok(step.key)),
                Kind::Key => {}
                Kind::Folder => {
                    if let Err(error) = self.enter(&step) {
                        return Some(Err((step.key, error)));
                    }
                }
            }
        }
    }
}

impl Keys<'_> {
    /// A drive that fails here also fails when the folder is entered, and is counted there.
    fn is_key(&self, step: &Step) -> bool {
        let drives = || step.sets.iter().flat_map(|set| &self.drives.sets[*set].drives);
        let has = |name| {
            drives().any(|drive| drive.root.join(&self.bucket).join(&*step.folder).join(name).is_file())
        };
        [META, FREED_META, OLD_META].into_iter().any(has)
    }

    /// Adds steps for what is in a folder. Fails if too few drives can list it.
    fn enter(&mut self, step: &Step) -> io::Result<()> {
        let (mut children, mut result) = (BTreeMap::<_, Vec<usize>>::new(), Ok(()));
        // The sets that lack the folder need not be asked again.
        for &at in step.sets.iter() {
            let set = &self.drives.sets[at];
            let mut answers = set.drives.len();
            for drive in &set.drives {
                let listed = list(&drive.root.join(&self.bucket).join(&*step.folder), |child| {
                    let sets = children.entry(child).or_default();
                    sets.extend((sets.last() != Some(&at)).then_some(at));
                });
                if let Some(error) = listed.err().filter(|error| !is_absence(error)) {
                    answers -= 1;
                    result = if set.is_covered_by(answers) { result } else { Err(error) };
                }
            }
        }
        let before = self.steps.len();
        for ((name, refusal), sets) in children {
            let (path, sets) = (format!("{}{name}", step.key), Rc::<[usize]>::from(sets));
            let folder = Rc::<str>::from(path.as_str());
            let mut add =
                |key, kind| self.steps.push(Step { key, kind, folder: folder.clone(), sets: sets.clone() });
            if let Some(why) = refusal {
                add(path, Kind::Refusal(why));
                continue;
            }
            add(format!("{path}/"), Kind::Folder);
            add(
                path.strip_suffix(FOLDER_SUFFIX).map_or_else(|| path.clone(), |name| format!("{name}/")),
                Kind::Key,
            );
        }
        self.steps[before..].sort_by(|one, other| (&other.key, &other.kind).cmp(&(&one.key, &one.kind)));
        result
    }
}

/// `found` gets the name of each folder in this one, and the reason if it is not entered.
fn list(folder: &Path, mut found: impl FnMut((String, Option<&'static str>))) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (kind, name) = (entry.file_type()?, entry.file_name());
        let refusal = match name.to_str() {
            _ if kind.is_symlink() => Some("it is a symbolic link on a drive, and those are not followed"),
            _ if !kind.is_dir() => continue,
            None => Some("its name is not UTF-8"),
            Some(_) => None,
        };
        found((name.to_string_lossy().into_owned(), refusal));
    }
    Ok(())
}
