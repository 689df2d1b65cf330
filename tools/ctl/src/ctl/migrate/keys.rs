//! Reads the listings of the source and the destination, and pairs their keys.
//!
//! What must hold:
//! - Only the destination is known to list its keys in byte order. SeaweedFS, for example, lists `a/b` before
//!   `a.txt`, repeats the last key of a page, and omits keys between pages of versions.
//! - A listing therefore never proves that a key is absent from the source. In a `Pair`, an empty `there` or
//!   a `here` of `None` means that the key's state on that side is unknown, not that the key is missing.
//! - Only a few pages of each side are held in memory.

use super::compare::Key;
use crate::ctl::listing::{Marker, Page, Version};
use std::collections::VecDeque;
use std::sync::mpsc::sync_channel;
use std::thread::Scope;

type Fetch<'f> = dyn FnMut(Option<&Marker>) -> Result<Page, String> + 'f;

/// Iterates over the keys of a bucket, fetching pages of its listing as needed.
pub(super) struct Keys<'f> {
    /// Gets the page after a marker.
    fetch: Box<Fetch<'f>>,
    /// The unconsumed entries of the most recently fetched page, sorted by key.
    listed: VecDeque<Version>,
    /// Versions that are held back because the next page may contain more versions of the same key.
    held_back: Vec<Version>,
    marker: Option<Marker>,
    is_last_page: bool,
}

impl<'f> Keys<'f> {
    pub(super) fn new(fetch: impl FnMut(Option<&Marker>) -> Result<Page, String> + 'f) -> Keys<'f> {
        let listed = VecDeque::new();
        let held_back = Vec::new();
        Keys { fetch: Box::new(fetch), listed, held_back, marker: None, is_last_page: false }
    }

    /// Like `new`, but a thread fetches the next page while the caller works on the present one.
    pub(super) fn fetched_ahead(
        scope: &'f Scope<'f, '_>,
        mut fetch: impl FnMut(Option<&Marker>) -> Result<Page, String> + Send + 'f,
    ) -> Keys<'f> {
        let (fetched, pages) = sync_channel(1);
        scope.spawn(move || {
            let mut marker = None;
            loop {
                let page = fetch(marker.as_ref());
                marker = page.as_ref().ok().and_then(|page| page.next.clone());
                if fetched.send(page).is_err() || marker.is_none() {
                    return;
                }
            }
        });
        Keys::new(move |_| pages.recv().map_err(|_| "the listing has ended early".to_owned())?)
    }

    /// Returns the next key without consuming it, or `None` at the end of the listing.
    pub(super) fn peek(&mut self) -> Result<Option<&str>, String> {
        while self.listed.is_empty() && !self.is_last_page {
            let Page { versions, next, .. } = (self.fetch)(self.marker.as_ref())?;
            let mut all = std::mem::take(&mut self.held_back);
            all.extend(versions);
            // Some servers list a page's delete markers after all of its objects, so both the last entry's
            // key and the marker's key may continue on the next page.
            let last = all.last().map(|version| version.key.clone());
            let goes_on = |version: &Version| {
                next.as_ref()
                    .is_some_and(|next| next.key == version.key || last.as_ref() == Some(&version.key))
            };
            let mut complete: Vec<Version>;
            (self.held_back, complete) = all.into_iter().partition(goes_on);
            complete.sort_by(|one, other| one.key.cmp(&other.key));
            (self.listed, self.is_last_page, self.marker) = (complete.into(), next.is_none(), next);
        }
        Ok(self.listed.front().map(|version| version.key.as_str()))
    }

    /// Consumes the next key and returns its versions, or `None` at the end of the listing.
    pub(super) fn next(&mut self) -> Result<Option<Key>, String> {
        let key = self.peek()?.map(str::to_owned);
        Ok(key.map(|key| Key::from_versions(self.take(&key))))
    }

    /// Removes and returns the listed versions of `key`. The result is empty unless `key` is the next key.
    fn take(&mut self, key: &str) -> Vec<Version> {
        let count = self.listed.iter().take_while(|version| version.key == key).count();
        self.listed.drain(..count).collect()
    }

    /// Consumes `key` and returns its versions. The listing must be sorted. Each smaller key is passed to
    /// `skipped`, and so are all remaining keys if `key` is `None`.
    pub(super) fn skip_to(
        &mut self,
        key: Option<&str>,
        mut skipped: impl FnMut(&str, Key),
    ) -> Result<Key, String> {
        while let Some(next) =
            self.peek()?.filter(|next| key.is_none_or(|key| *next < key)).map(str::to_owned)
        {
            skipped(&next, Key::from_versions(self.take(&next)));
        }
        Ok(Key::from_versions(key.map(|key| self.take(key)).unwrap_or_default()))
    }

    /// Searches the listing for `key` and returns its versions. If `is_sorted` is true, the search stops at
    /// the first greater key.
    pub(super) fn find(mut self, key: &str, is_sorted: bool) -> Result<Key, String> {
        while let Some(next) = self.peek()?.map(str::to_owned) {
            let versions = self.take(&next);
            if next == key {
                return Ok(Key::from_versions(versions));
            } else if is_sorted && next.as_str() > key {
                break;
            }
        }
        Ok(Key::default())
    }
}

/// One key's entries in the listings of the source and the destination.
pub(super) struct Pair {
    pub(super) key: String,
    /// The versions at this position of the source's listing. The source may list more versions of the key
    /// elsewhere.
    pub(super) there: Vec<Version>,
    /// The key's versions at the destination, or `None` if the destination's listing has already passed this
    /// key.
    pub(super) here: Option<Key>,
}

/// Merges the listings of the source and the destination by key.
pub(super) struct Pairs<'f> {
    source: Keys<'f>,
    destination: Keys<'f>,
    greatest_key: Option<String>,
}

impl<'f> Pairs<'f> {
    pub(super) fn new(source: Keys<'f>, destination: Keys<'f>) -> Pairs<'f> {
        Pairs { source, destination, greatest_key: None }
    }

    /// Returns the next key with its entries on both sides, or `None` when both listings are exhausted.
    pub(super) fn next(&mut self) -> Result<Option<Pair>, String> {
        let next = [self.source.peek()?, self.destination.peek()?];
        let Some(key) = next.into_iter().flatten().min().map(str::to_owned) else { return Ok(None) };
        let there = self.source.take(&key);
        if self.greatest_key.as_ref().is_some_and(|greatest| key <= *greatest) && !there.is_empty() {
            return Ok(Some(Pair { key, there, here: None }));
        }
        self.greatest_key = Some(key.clone());
        let here = Some(Key::from_versions(self.destination.take(&key)));
        Ok(Some(Pair { key, there, here }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pages of keys, separated by `|`.
    fn keys(pages: &'static str) -> Keys<'static> {
        Keys::new(move |after| {
            let at = after.map_or(0, |after| after.token.parse::<usize>().unwrap());
            let pages: Vec<&str> = pages.split('|').collect();
            let version = |key: &str| Version { key: key.to_owned(), size: Some(1), ..Version::default() };
            let next =
                (at + 1 < pages.len()).then(|| Marker { token: (at + 1).to_string(), ..Marker::default() });
            Ok(Page { versions: pages[at].split_whitespace().map(version).collect(), folders: vec![], next })
        })
    }

    /// Each key with the number of its versions at the source, and whether the destination has it.
    fn paired(source: &'static str, destination: &'static str) -> String {
        let mut pairs = Pairs::new(keys(source), keys(destination));
        let mut found = Vec::new();
        while let Some(Pair { key, there, here }) = pairs.next().unwrap() {
            let here = here.map_or("?", |here| if here.current().is_some() { "+" } else { "-" });
            found.push(format!("{key}:{}{here}", there.len()));
        }
        found.join(" ")
    }

    #[test]
    fn keys_are_paired_across_pages() {
        assert_eq!(paired("a a||a a/b|c", "a/b|b"), "a:3- a/b:1+ b:0+ c:1-");
    }

    #[test]
    fn a_key_that_comes_late_is_not_taken_for_missing_here() {
        assert_eq!(paired("a/b a.txt", "a.txt a/b"), "a.txt:1+ a/b:1+");
        assert_eq!(paired("a/b a/c|a/d|a.txt b", "a.txt a/b"), "a.txt:0+ a/b:1+ a/c:1- a.txt:1? a/d:1- b:1-");
    }

    #[test]
    fn one_key_is_found_in_any_order() {
        assert!(keys("a/b a/c|a").find("a", false).unwrap().current().is_some());
        assert!(keys("a/b a/c|a").find("b", false).unwrap().current().is_none());
    }
}
