//! Covers the folders of listed objects on MinIO's drives with few globs, in the syntax of Go's
//! `filepath.Match`.
//!
//! A *path* is the folder of an object, relative to its bucket and with a trailing slash. All paths of a bucket
//! are sorted, and no path begins with another path.
//!
//! What must hold:
//! - Each path is matched by a glob.
//! - No glob matches a folder above a path, because a search below that folder would download the metadata of
//!   listed objects.
//! - No glob contains `**`. MinIO expands it by using the names that it has found as globs, and thereby
//!   silently misses everything below a name with a backslash.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};
use std::ops::{Range, RangeInclusive};

/// How many characters at the end of a name a glob describes. They tell `a.jpg` from a folder `a`.
const TAIL_CHARS_MAX: usize = 8;
/// A glob for several paths is split if it is longer than this, so that proxies accept the request.
const GLOB_BYTES_MAX: usize = 2000;

/// Consecutive paths of a bucket, and the path on either side of them.
pub(super) struct Batch<'p> {
    pub(super) before: Option<&'p str>,
    pub(super) paths: &'p [String],
    pub(super) after: Option<&'p str>,
}

/// A glob, with one element for each level of folders.
struct Glob(Vec<NameGlob>);

/// A glob for the name of a folder. `head` and `tail` have a range for each of the first and last characters.
struct NameGlob {
    head: Vec<RangeInclusive<char>>,
    /// Whether any characters may stand between `head` and `tail`.
    has_star: bool,
    /// The range of the last character comes first.
    tail: Vec<RangeInclusive<char>>,
}

impl Batch<'_> {
    /// Returns globs that match all paths of the batch. It begins with one glob for all paths of the same
    /// depth, and splits each glob that matches too much.
    pub(super) fn globs(&self) -> Vec<String> {
        let mut by_shape = BTreeMap::<(usize, bool), Vec<&str>>::new();
        for path in self.paths {
            // Folder objects are grouped apart, because only their suffix tells them from real folders.
            by_shape.entry((depth(path), path.ends_with("__XLDIR__/"))).or_default().push(path);
        }
        let mut groups: Vec<&[&str]> = by_shape.values().map(Vec::as_slice).collect();
        let mut globs = Vec::new();
        while let Some(group) = groups.pop() {
            let glob = Glob::covering(group);
            let text = glob.to_string();
            if group.len() == 1 || text.len() <= GLOB_BYTES_MAX && !self.may_match_folder(&glob, group[0]) {
                globs.push(text);
            } else {
                let (left, right) = group.split_at(best_cut(group, 1..group.len(), group.len() / 2));
                groups.extend([right, left]);
            }
        }
        globs
    }

    /// Returns whether `glob` may match a folder above a path. `member` is a path that `glob` matches.
    fn may_match_folder(&self, glob: &Glob, member: &str) -> bool {
        // The folders outside of the batch are unknown.
        if self.before.into_iter().chain(self.after).any(|path| glob.matches_start(path)) {
            return true;
        }
        let first = self.paths.partition_point(|path| path.as_str() < member && !glob.matches_start(path));
        let mut near = self.paths[first..].iter().take_while(|path| glob.matches_start(path));
        near.any(|path| depth(path) > glob.0.len() && glob.matches_folder_of(path))
    }
}

/// Returns the index in `range` before which `paths` are best divided: where two neighbours have the shortest
/// common prefix, and among those places the nearest to `preferred`. `range` must not begin at 0.
pub(super) fn best_cut(paths: &[impl AsRef<str>], range: Range<usize>, preferred: usize) -> usize {
    let cost =
        |at: &usize| (common_chars(paths[at - 1].as_ref(), paths[*at].as_ref()), at.abs_diff(preferred));
    range.min_by_key(cost).unwrap_or(preferred)
}

fn common_chars(one: &str, other: &str) -> usize {
    one.chars().zip(other.chars()).take_while(|(one, other)| one == other).count()
}

fn depth(path: &str) -> usize {
    path.matches('/').count()
}

impl Glob {
    /// Returns a glob that matches all of `paths`, which have the same depth.
    fn covering(paths: &[&str]) -> Glob {
        let mut rests: Vec<_> = paths.iter().map(|path| path.split('/')).collect();
        let level = |_| NameGlob::covering(&rests.iter_mut().filter_map(Iterator::next).collect::<Vec<_>>());
        Glob((0..depth(paths[0])).map(level).collect())
    }

    /// Returns whether the glob matches `path` up to and including the first character that the glob does not
    /// fix. The paths for which this is true are consecutive, and include all paths below a match of the glob.
    fn matches_start(&self, path: &str) -> bool {
        let mut chars = path.chars();
        for name in &self.0 {
            for range in &name.head {
                if !chars.next().is_some_and(|found| range.contains(&found)) {
                    return false;
                } else if range.start() != range.end() {
                    return true;
                }
            }
            if name.has_star {
                return true;
            } else if chars.next() != Some('/') {
                return false;
            }
        }
        true
    }

    /// Returns whether the glob matches `path` or a folder above it. `path` is at least as deep as the glob.
    fn matches_folder_of(&self, path: &str) -> bool {
        self.0.iter().zip(path.split('/')).all(|(glob, name)| glob.matches(name))
    }
}

impl NameGlob {
    fn covering(names: &[&str]) -> NameGlob {
        let lengths = || names.iter().map(|name| name.chars().count());
        let shortest = lengths().min().unwrap_or(0);
        let common = names.iter().map(|name| common_chars(name, names[0])).min().unwrap_or(0);
        let head_chars = shortest.min(common + 1);
        let tail_chars = (shortest - head_chars).min(TAIL_CHARS_MAX);
        NameGlob {
            head: ranges(names.iter().map(|name| name.chars().take(head_chars))),
            has_star: lengths().any(|length| length > head_chars + tail_chars),
            tail: ranges(names.iter().map(|name| name.chars().rev().take(tail_chars))),
        }
    }

    fn matches(&self, name: &str) -> bool {
        let mut chars = name.chars();
        self.head.iter().all(|range| chars.next().is_some_and(|found| range.contains(&found)))
            && self.tail.iter().all(|range| chars.next_back().is_some_and(|found| range.contains(&found)))
            && (self.has_star || chars.next().is_none())
    }
}

/// Returns, for each position, the range of the characters that `words` have at that position.
fn ranges(words: impl Iterator<Item = impl Iterator<Item = char>>) -> Vec<RangeInclusive<char>> {
    let mut ranges = Vec::<RangeInclusive<char>>::new();
    for (at, found) in words.flat_map(Iterator::enumerate) {
        match ranges.get_mut(at) {
            Some(range) => *range = found.min(*range.start())..=found.max(*range.end()),
            None => ranges.push(found..=found),
        }
    }
    ranges
}

impl Display for Glob {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for name in &self.0 {
            name.head.iter().try_for_each(|range| write_range(out, range))?;
            if name.has_star {
                out.write_char('*')?;
            }
            name.tail.iter().rev().try_for_each(|range| write_range(out, range))?;
            out.write_char('/')?;
        }
        Ok(())
    }
}

fn write_range(out: &mut fmt::Formatter<'_>, range: &RangeInclusive<char>) -> fmt::Result {
    let escape = |end: char| if "-]\\^".contains(end) { "\\" } else { "" };
    let first = *range.start();
    let last = *range.end();
    if first != last {
        write!(out, "[{}{first}-{}{last}]", escape(first), escape(last))
    } else if "*?[\\.".contains(first) {
        // Brackets keep `\*` and `*` from forming `**`, and two dots from forming `..`, which MinIO refused
        // until 2023.
        write!(out, "[{}{first}]", escape(first))
    } else {
        out.write_char(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn globs(
        before: Option<&str>,
        keys: impl IntoIterator<Item = impl Display>,
        after: Option<&str>,
    ) -> Vec<String> {
        let mut paths: Vec<String> = keys.into_iter().map(|key| format!("{key}/")).collect();
        paths.sort();
        let mut globs = Batch { before, paths: &paths, after }.globs();
        globs.sort();
        globs
    }

    #[test]
    fn a_glob_matches_no_folder_of_listed_objects() {
        assert_eq!(globs(None, ["a", "c"], None), ["[a-c]/"]);
        assert_eq!(globs(None, ["a", "b/x", "c"], None), ["a/", "b/x/", "c/"]);
        assert_eq!(globs(None, ["a1", "b/x", "c2"], None), ["[a-c][1-2]/", "b/x/"]);
    }

    #[test]
    fn a_glob_does_not_reach_beyond_its_batch() {
        assert_eq!(globs(Some("a/"), ["b1", "c1", "d1"], Some("e/")), ["[b-d]1/"]);
        assert_eq!(globs(Some("b0/x/"), ["b1", "c1", "d1"], Some("e/")), ["[c-d]1/", "b1/"]);
        assert_eq!(globs(None, ["b", "b1"], Some("b2/x/")), ["b/", "b1/"]);
    }

    #[test]
    fn special_characters_are_escaped() {
        assert_eq!(globs(None, [r"**?[]\..-"], None), [r"[*][*][?][[]][\\][.][.]-/"]);
        assert_eq!(globs(None, ["*", "*a"], None), ["[*]*/"]);
        assert_eq!(globs(None, ["-]", "^\\"], None), [r"[\--\^][\\-\]]/"]);
    }

    #[test]
    fn common_layouts_need_few_globs() {
        let layouts: [fn(u32) -> Vec<String>; 4] = [
            |n| vec![format!("logs/{n}.gz")],
            |n| vec![format!("blobs/{:02x}/{:x}/data", n % 256, n.wrapping_mul(2_654_435_761))],
            |n| vec![format!("img{n}.jpg"), format!("img{n}/small.jpg")],
            |n| vec![format!("{n}__XLDIR__"), format!("{n}/index.json"), format!("{n}/parts/{n}")],
        ];
        for layout in layouts {
            let globs = globs(None, (0..3000).flat_map(layout), None);
            assert!(globs.len() <= 3, "{globs:?}");
        }
    }
}
