//! The free map: which units of chunk space are in use.
//!
//! What must hold: a unit is in use from its allocation to its release. The stored map marks a unit as in use
//! only if a row of the chunk table refers to that unit. Units of unfinished chunks, and of deleted chunks
//! that are still being read, are in use in memory but free in the stored map, so that they are free after a
//! crash.
//!
//! Pure: no I/O.

mod holes;
mod long_runs;
mod released;

pub(crate) use holes::{PIECE_UNITS, Pieces};

use crate::chunk_entry::Extent;
use crate::limits::{FREE_PAGE_UNITS, UNIT_BYTES};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

const PAGE_WORDS: usize = FREE_PAGE_UNITS as usize / 64;
const ROW_VERSION: u8 = 1;
const ALL_USED: u8 = 1;
const BITMAP: u8 = 2;
/// A search stops after this many free runs and takes the longest of them. The limit bounds the cost on a
/// fragmented disk, where allocating one block takes many searches.
const SEARCH_RUNS_MAX: usize = 1000;
/// Requests for up to this many units use a separate search cursor, so that they fill gaps instead of
/// splitting long free runs.
const SMALL_UNITS_MAX: u32 = 16;

/// One page of the free map, with one bit per unit: 1 means in use. The bits of units that do not exist yet
/// are 0.
///
/// Each page is allocated separately. The bitmap for 15 TB takes 458 MB, and a single vector would stall its
/// core whenever it is copied to grow.
#[derive(Clone)]
enum Page {
    Free,
    Used,
    Mixed(Box<[u64; PAGE_WORDS]>),
}

impl Page {
    fn words(&self) -> &[u64; PAGE_WORDS] {
        match self {
            Page::Free => &[0; PAGE_WORDS],
            Page::Used => &[u64::MAX; PAGE_WORDS],
            Page::Mixed(words) => words,
        }
    }

    /// Returns the page's bitmap for modification. After changing it, the caller must call
    /// [`FreeMap::set_free`].
    fn words_mut(&mut self) -> &mut [u64; PAGE_WORDS] {
        if !matches!(self, Page::Mixed(_)) {
            *self = Page::Mixed(Box::new(*self.words()));
        }
        let Page::Mixed(words) = self else { unreachable!("the page has a bitmap now") };
        words
    }
}

/// A bitmap of the units of chunk space that are in use.
pub(crate) struct FreeMap {
    pages: Vec<Page>,
    free_in_page: Vec<u16>,
    /// One bit per page, set if the page has free units. This speeds up searches on a nearly full disk, where
    /// few of a million pages have any.
    has_free: Vec<u64>,
    units: u64,
    free: u64,
    /// For each page with holes (ranges returned to the file system), a bitmap with one bit per piece of
    /// `PIECE_UNITS` units. A set bit marks a hole.
    holes: BTreeMap<u32, u64>,
    hole_units: u64,
    /// The peak number of units in use since the last call of [`FreeMap::take_peak`].
    peak_units: u64,
    /// The pages that are marked as changed, and have to be stored again.
    dirty: BTreeSet<u32>,
    small_cursor: u64,
    large_cursor: u64,
    /// One bit per page, clear if the page is known to have no entirely free piece of `PIECE_UNITS` units.
    /// Releases set the bit, and searches clear it.
    may_have_piece: Vec<u64>,
    /// For each page, one bit per piece of `PIECE_UNITS` units, set if units in that piece were released.
    /// `None` unless releases are tracked: see [`FreeMap::track_releases`].
    released: Option<BTreeMap<u32, u64>>,
}

impl FreeMap {
    pub(crate) fn new() -> FreeMap {
        FreeMap {
            pages: Vec::new(),
            free_in_page: Vec::new(),
            has_free: Vec::new(),
            units: 0,
            free: 0,
            holes: BTreeMap::new(),
            hole_units: 0,
            peak_units: 0,
            dirty: BTreeSet::new(),
            small_cursor: 0,
            large_cursor: 0,
            may_have_piece: Vec::new(),
            released: None,
        }
    }

    /// Number of units.
    pub(crate) fn units(&self) -> u64 {
        self.units
    }

    /// Number of pages.
    pub(crate) fn page_count(&self) -> u32 {
        self.pages.len() as u32
    }

    /// Number of free units.
    pub(crate) fn free(&self) -> u64 {
        self.free
    }

    /// Number of units that take space on the file system.
    pub(crate) fn allocated(&self) -> u64 {
        self.units - self.hole_units
    }

    /// Number of units that chunks use.
    pub(crate) fn used(&self) -> u64 {
        // Saturate, because after damage the units of a hole may have been counted as free.
        self.allocated().saturating_sub(self.free)
    }

    /// Returns the peak number of units that chunks have used since the last call.
    pub(crate) fn take_peak(&mut self) -> u64 {
        let used = self.used();
        std::mem::replace(&mut self.peak_units, used).max(used)
    }

    /// Grows the map to a total of `units` units. The added units are free.
    pub(crate) fn grow(&mut self, units: u64) {
        assert!(units >= self.units);
        let pages = units.div_ceil(u64::from(FREE_PAGE_UNITS)) as usize;
        self.pages.resize(pages, Page::Free);
        self.free_in_page.resize(pages, 0);
        self.has_free.resize(pages.div_ceil(64), 0);
        self.may_have_piece.resize(pages.div_ceil(64), 0);
        let mut unit = std::mem::replace(&mut self.units, units);
        while unit < units {
            let page = page_of(unit);
            let end = units.min(units_of_page(page).end());
            self.set_free(page, self.free_in(page) + (end - unit) as u32);
            unit = end;
        }
    }

    /// Number of free units of a page.
    fn free_in(&self, page: u32) -> u32 {
        self.free_in_page[page as usize].into()
    }

    /// Records that a page now has `free` free units. If the page is entirely free or entirely used, its
    /// bitmap is dropped.
    fn set_free(&mut self, page: u32, free: u32) {
        let at = page as usize;
        self.may_have_piece[at / 64] |= u64::from(free > self.free_in(page)) << (at % 64);
        self.free = self.free - u64::from(self.free_in(page)) + u64::from(free);
        self.free_in_page[at] = free as u16;
        self.has_free[at / 64] &= !(1 << (at % 64));
        self.has_free[at / 64] |= u64::from(free > 0) << (at % 64);
        if free == FREE_PAGE_UNITS {
            self.pages[at] = Page::Free;
        } else if free == 0 && units_of_page(page).end() <= self.units {
            self.pages[at] = Page::Used;
        }
    }

    /// Returns the bitmap word that contains the bit of `unit`. The unit must exist.
    fn word(&self, unit: u64) -> u64 {
        self.pages[page_of(unit) as usize].words()[word_of(unit)]
    }

    /// Marks `extent` as in use. Returns how many of its units were in use before or do not exist.
    pub(crate) fn take(&mut self, extent: Extent) -> u64 {
        u64::from(extent.units) - self.change(extent, true)
    }

    /// Marks `extent` as free. Returns how many of its units were free before or do not exist.
    pub(crate) fn release(&mut self, extent: Extent) -> u64 {
        u64::from(extent.units) - self.change(extent, false)
    }

    /// Marks all units of a page as in use.
    pub(crate) fn take_page(&mut self, page: u32) {
        let whole = units_of_page(page);
        if whole.end() <= self.units {
            self.set_free(page, 0);
        } else {
            self.take(whole);
        }
    }

    /// Marks the pages of `extent` as changed, so that they are stored.
    pub(crate) fn mark_dirty(&mut self, extent: Extent) {
        if extent.units == 0 || extent.end() > self.units {
            return;
        }
        let first = page_of(extent.start);
        let last = page_of(extent.end() - 1);
        self.dirty.extend(first..=last);
    }

    /// Returns the number of pages that are marked as changed, and have to be stored again.
    pub(crate) fn dirty_pages(&self) -> usize {
        self.dirty.len()
    }

    /// Returns whether a page differs from the same page in `before`, or was already dirty in `before`. The
    /// two maps must have the same number of units.
    pub(crate) fn has_changed_since(&self, page: u32, before: &FreeMap) -> bool {
        assert_eq!(self.units, before.units);
        self.pages[page as usize].words() != before.pages[page as usize].words()
            || before.dirty.contains(&page)
    }

    /// Marks a page as changed, so that it is stored.
    pub(crate) fn mark_page_dirty(&mut self, page: u32) {
        assert!(page < self.page_count());
        self.dirty.insert(page);
    }

    fn change(&mut self, extent: Extent, used: bool) -> u64 {
        let end = extent.end().min(self.units);
        let mut unit = extent.start;
        let mut changed = 0u64;
        while unit < end {
            let bit = unit % 64;
            let count = (64 - bit).min(end - unit);
            let mask = (u64::MAX >> (64 - count)) << bit;
            let flips = mask & if used { !self.word(unit) } else { self.word(unit) };
            if flips != 0 {
                let page = page_of(unit);
                let flipped = flips.count_ones();
                self.pages[page as usize].words_mut()[word_of(unit)] ^= flips;
                let free = self.free_in(page);
                self.set_free(page, if used { free - flipped } else { free + flipped });
                changed += u64::from(flipped);
                if let Some(released) = self.released.as_mut()
                    && !used
                {
                    *released.entry(page).or_default() |= 1 << word_of(unit);
                }
            }
            unit += count;
        }
        changed
    }

    /// Allocates `units` units. Takes as many as possible at position `goal`, and the rest as one free run if
    /// possible, otherwise as several. Returns `None` if too few units are free.
    pub(crate) fn allocate(&mut self, units: u32, goal: Option<u64>) -> Option<Vec<Extent>> {
        assert!(units > 0);
        if u64::from(units) > self.free {
            return None;
        }
        let mut taken = Vec::with_capacity(1);
        let mut left = units;
        if let Some(goal) = goal {
            let run = self.run_at(goal, units);
            if run.units > 0 {
                self.take(run);
                taken.push(run);
                left -= run.units;
            }
        }
        // If a search finds no run of the wanted length, later searches are unlikely to find a longer one, so
        // they settle for the length that was found.
        let mut enough = left;
        while left > 0 {
            let run = self.search(left, enough.min(left));
            assert!(run.units > 0, "free units are counted");
            enough = enough.min(run.units);
            self.take(run);
            taken.push(run);
            left -= run.units;
        }
        self.peak_units = self.peak_units.max(self.used());
        Some(taken)
    }

    /// Returns the first free run of at least `enough` units after the search cursor, or else the longest run
    /// that the bounded search finds. The result is truncated to `want` units.
    fn search(&mut self, want: u32, enough: u32) -> Extent {
        let small = want <= SMALL_UNITS_MAX;
        let start = if small { self.small_cursor } else { self.large_cursor };
        let start = if start < self.units { start } else { 0 };
        let mut longest = Extent { start: 0, units: 0 };
        let mut runs = 0;
        'search: for (mut unit, end) in [(start, self.units), (0, start)] {
            while let Some(free) = self.next_free(unit, end) {
                let run = self.run_at(free, want);
                if run.units > longest.units {
                    longest = run;
                }
                runs += 1;
                if longest.units >= enough || runs == SEARCH_RUNS_MAX {
                    break 'search;
                }
                unit = run.end();
            }
        }
        if small {
            self.small_cursor = longest.end();
        } else {
            self.large_cursor = longest.end();
        }
        longest
    }

    /// The first free unit in `[unit, end)`.
    fn next_free(&self, mut unit: u64, end: u64) -> Option<u64> {
        while unit < end {
            let page = first_bit(&self.has_free, page_of(unit).into(), true)? as u32;
            let whole = units_of_page(page);
            let words = self.pages[page as usize].words();
            if let Some(bit) = first_bit(words, unit.saturating_sub(whole.start), false) {
                return Some(whole.start + bit).filter(|free| *free < end);
            }
            unit = whole.end();
        }
        None
    }

    /// Returns the free run that starts at `unit`, truncated to `max` units. The run is empty if `unit` is in
    /// use.
    fn run_at(&self, unit: u64, max: u32) -> Extent {
        let end = self.units.min(unit.saturating_add(u64::from(max)));
        let mut at = unit;
        while at < end {
            let used = self.word(at) >> (at % 64);
            if used != 0 {
                at = end.min(at + u64::from(used.trailing_zeros()));
                break;
            }
            at = end.min((at / 64 + 1) * 64);
        }
        Extent { start: unit, units: at.saturating_sub(unit) as u32 }
    }

    /// Returns the new rows of all dirty pages, and marks the pages as clean. Units in `transient` are stored
    /// as free. A value of `None` means that the page is entirely free and needs no row.
    pub(crate) fn take_dirty_rows(
        &mut self,
        transient: impl Iterator<Item = Extent>,
    ) -> Vec<(u32, Option<Bytes>)> {
        let mut pages: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for page in std::mem::take(&mut self.dirty) {
            pages.insert(page, self.words_without_holes(page));
        }
        for extent in transient {
            for (&page, words) in pages.range_mut(page_of(extent.start)..=page_of(extent.end())) {
                let whole = units_of_page(page);
                for unit in extent.start.max(whole.start)..extent.end().min(whole.end()) {
                    let at = unit - whole.start;
                    words[(at / 64) as usize] &= !(1 << (at % 64));
                }
            }
        }
        pages.into_iter().map(|(page, words)| (page, encode_page(&words))).collect()
    }

    /// Marks the units that a stored row lists as in use, growing the map if necessary. Returns false if the
    /// row cannot be decoded.
    pub(crate) fn load_row(&mut self, page: u32, value: &[u8]) -> bool {
        let whole = units_of_page(page);
        let first = whole.start;
        match value {
            [ROW_VERSION, ALL_USED] => {
                self.grow(self.units.max(whole.end()));
                self.take_page(page);
                true
            }
            [ROW_VERSION, BITMAP, bits @ ..] if bits.len() == PAGE_WORDS * 8 => {
                let Some(last) = bits.iter().rposition(|&byte| byte != 0) else { return true };
                let end = first + last as u64 * 8 + 8 - u64::from(bits[last].leading_zeros());
                self.grow(self.units.max(end));
                let mut taken = 0;
                for (word, bytes) in self.pages[page as usize].words_mut().iter_mut().zip(bits.as_chunks().0)
                {
                    let stored = u64::from_le_bytes(*bytes);
                    taken += (stored & !*word).count_ones();
                    *word |= stored;
                }
                self.set_free(page, self.free_in(page) - taken);
                true
            }
            _ => false,
        }
    }

    /// Like [`FreeMap::load_row`], but never grows the map.
    pub(crate) fn take_row(&mut self, page: u32, value: &[u8]) -> bool {
        let mut stored = FreeMap::new();
        if !stored.load_row(0, value) {
            return false;
        }
        let first = units_of_page(page).start;
        let mut unit = 0;
        while unit < stored.units {
            let free = stored.next_free(unit, stored.units).unwrap_or(stored.units);
            self.take(Extent { start: first + unit, units: (free - unit) as u32 });
            unit = stored.run_at(free, FREE_PAGE_UNITS).end();
        }
        true
    }

    /// Returns whether every unit of `extent` exists and is free.
    pub(crate) fn is_free(&self, extent: Extent) -> bool {
        self.run_at(extent.start, extent.units) == extent
    }

    /// Returns whether every unit of `extent` exists and is in use.
    pub(crate) fn is_used(&self, extent: Extent) -> bool {
        extent.end() <= self.units
            && (extent.start..extent.end()).all(|unit| self.word(unit) >> (unit % 64) & 1 == 1)
    }
}

/// Size of `units` in bytes.
pub(crate) fn bytes_of(units: u64) -> u64 {
    units * UNIT_BYTES
}

fn page_of(unit: u64) -> u32 {
    (unit / u64::from(FREE_PAGE_UNITS)) as u32
}

/// Returns the index, within its page, of the bitmap word that contains the bit of `unit`.
fn word_of(unit: u64) -> usize {
    (unit / 64) as usize % PAGE_WORDS
}

fn units_of_page(page: u32) -> Extent {
    Extent { start: u64::from(page) * u64::from(FREE_PAGE_UNITS), units: FREE_PAGE_UNITS }
}

/// Returns the position of the first bit at or after `from` that equals `value`.
fn first_bit(words: &[u64], from: u64, value: bool) -> Option<u64> {
    let inverted = if value { 0 } else { u64::MAX };
    let mut mask = u64::MAX << (from % 64);
    for (at, word) in (from / 64..).zip(&words[(from / 64) as usize..]) {
        #[cfg(test)]
        tests::WORDS_SEARCHED.set(tests::WORDS_SEARCHED.get() + 1);
        let bits = (*word ^ inverted) & mask;
        if bits != 0 {
            return Some(at * 64 + u64::from(bits.trailing_zeros()));
        }
        mask = u64::MAX;
    }
    None
}

fn encode_page(words: &[u64]) -> Option<Bytes> {
    if words.iter().all(|&word| word == 0) {
        return None;
    }
    if words.iter().all(|&word| word == u64::MAX) {
        return Some(Bytes::from_static(&[ROW_VERSION, ALL_USED]));
    }
    let mut row = Vec::with_capacity(2 + PAGE_WORDS * 8);
    row.extend([ROW_VERSION, BITMAP]);
    row.extend(words.iter().flat_map(|word| word.to_le_bytes()));
    Some(Bytes::from(row))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local! {
        /// How many words [`first_bit`] has read.
        pub(super) static WORDS_SEARCHED: Cell<u64> = const { Cell::new(0) };
    }

    /// The pages of a disk of 3.4 TB.
    const PAGES: u64 = 200_000;

    fn used(map: &FreeMap) -> Vec<u64> {
        (0..map.units()).filter(|&unit| map.is_used(Extent { start: unit, units: 1 })).collect()
    }

    fn lcg(state: &mut u64) -> u64 {
        *state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        *state >> 33
    }

    #[test]
    fn every_unit_is_allocated_once() {
        for seed in 0..50 {
            let mut state = seed;
            let mut map = FreeMap::new();
            map.grow(10_000);
            let mut held: Vec<Extent> = Vec::new();
            let mut in_use = BTreeSet::new();
            for _ in 0..400 {
                if lcg(&mut state).is_multiple_of(3) && !held.is_empty() {
                    let extent = held.swap_remove(lcg(&mut state) as usize % held.len());
                    assert_eq!(map.release(extent), 0);
                    (extent.start..extent.end()).for_each(|unit| assert!(in_use.remove(&unit)));
                    continue;
                }
                let want = 1 + (lcg(&mut state) % 200) as u32;
                let goal = match held.last().map(Extent::end) {
                    Some(end) if lcg(&mut state).is_multiple_of(2) => Some(end),
                    _ => None,
                };
                match map.allocate(want, goal) {
                    Some(extents) => {
                        assert_eq!(extents.iter().map(|e| e.units).sum::<u32>(), want);
                        for extent in extents {
                            (extent.start..extent.end()).for_each(|unit| assert!(in_use.insert(unit)));
                            held.push(extent);
                        }
                    }
                    None => assert!(10_000 - in_use.len() < want as usize),
                }
                assert_eq!(map.free(), 10_000 - in_use.len() as u64);
            }
            let rest = map.free() as u32;
            if rest > 0 {
                assert!(map.allocate(rest, None).is_some());
            }
            assert_eq!(used(&map).len(), 10_000);
        }
    }

    fn bitmap_bytes(map: &FreeMap) -> usize {
        map.pages.iter().filter(|page| matches!(page, Page::Mixed(_))).count() * PAGE_WORDS * 8
    }

    #[test]
    fn only_pages_that_are_partly_used_have_a_bitmap() {
        let page = u64::from(FREE_PAGE_UNITS);
        let mut map = FreeMap::new();
        map.grow(3 * page + 100);
        assert_eq!(bitmap_bytes(&map), 0);
        // The last page is not complete, and gets free units when the map grows.
        (0..map.page_count()).for_each(|page| map.take_page(page));
        assert_eq!((map.free(), bitmap_bytes(&map)), (0, PAGE_WORDS * 8));
        map.grow(5 * page);
        let rest = Extent { start: 3 * page + 100, units: 2 * FREE_PAGE_UNITS - 100 };
        assert_eq!(map.allocate(rest.units, None).unwrap(), [rest]);
        assert_eq!(bitmap_bytes(&map), 0);
        let gap = Extent { start: page - 1, units: FREE_PAGE_UNITS + 2 };
        assert_eq!(map.release(gap), 0);
        assert_eq!(bitmap_bytes(&map), 2 * PAGE_WORDS * 8);
        assert_eq!(map.allocate(gap.units, None).unwrap(), [gap]);
        assert_eq!((used(&map).len() as u64, bitmap_bytes(&map)), (5 * page, 0));
    }

    #[test]
    fn a_goal_makes_chunks_contiguous() {
        let mut map = FreeMap::new();
        map.grow(5000);
        let first = map.allocate(100, None).unwrap();
        assert_eq!(first.len(), 1);
        let next = map.allocate(200, Some(first[0].end())).unwrap();
        assert_eq!(next, [Extent { start: first[0].end(), units: 200 }]);
    }

    #[test]
    fn a_search_on_a_fragmented_disk_is_short() {
        let mut map = FreeMap::new();
        map.grow(2 * u64::from(FREE_PAGE_UNITS));
        for start in (0..map.units()).step_by(2) {
            map.take(Extent { start, units: 1 });
        }
        // A long run, after so many short ones that it is not looked for.
        map.release(Extent { start: 3 * SEARCH_RUNS_MAX as u64, units: 300 });
        let taken = map.allocate(250, None).unwrap();
        assert_eq!(taken.len(), 250);
    }

    /// A full map with so many free units, each in another page.
    fn nearly_full(free_units: u64) -> FreeMap {
        let mut map = FreeMap::new();
        map.grow(PAGES * u64::from(FREE_PAGE_UNITS));
        (0..map.page_count()).for_each(|page| map.take_page(page));
        for number in 0..free_units {
            let page = number * (PAGES / free_units);
            map.release(Extent { start: page * u64::from(FREE_PAGE_UNITS) + 7, units: 1 });
        }
        map
    }

    /// How many words are searched to allocate so many units, each as a piece of its own.
    fn words_searched(mut map: FreeMap, units: u32) -> u64 {
        WORDS_SEARCHED.set(0);
        assert_eq!(map.allocate(units, None).unwrap().len(), units as usize);
        WORDS_SEARCHED.get()
    }

    #[test]
    fn searches_on_a_large_disk_skip_its_full_pages() {
        let words = words_searched(nearly_full(2), 2);
        // There is no run of two units, so the search passes all pages. Fewer words mean that it does so without being counted.
        assert!((PAGES / 64..PAGES / 16).contains(&words), "{words} words");
    }

    #[test]
    fn an_allocation_in_many_pieces_does_not_look_for_a_long_run_each_time() {
        let words = words_searched(nearly_full(8000), 4000);
        // One search for a long run reads about 70,000.
        assert!((4000..200_000).contains(&words), "{words} words");
    }

    #[test]
    fn stored_rows_have_no_transient_units() {
        let mut map = FreeMap::new();
        map.grow(3 * u64::from(FREE_PAGE_UNITS) - 100);
        let transient = Extent { start: 4000, units: 200 };
        let settled = Extent { start: 4200, units: 50 };
        let whole_page = Extent { start: 2 * u64::from(FREE_PAGE_UNITS), units: FREE_PAGE_UNITS - 100 };
        for extent in [settled, transient, whole_page] {
            assert_eq!(map.take(extent), 0);
            map.mark_dirty(extent);
        }
        let rows = map.take_dirty_rows([transient].into_iter());
        assert_eq!(rows.len(), 3);
        let mut loaded = FreeMap::new();
        for (page, value) in rows {
            assert!(value.is_none_or(|value| loaded.load_row(page, &value)));
        }
        assert_eq!(loaded.units(), whole_page.end());
        loaded.grow(map.units());
        assert_eq!(map.release(transient), 0);
        assert_eq!(used(&loaded), used(&map));
        assert_eq!(loaded.free(), map.free());
        assert!(map.take_dirty_rows(std::iter::empty()).is_empty());
        assert!(!loaded.load_row(0, b"\x01\x02short"));
    }

    #[test]
    fn a_new_map_is_stored_where_it_differs() {
        let page = u64::from(FREE_PAGE_UNITS);
        let map_of = |in_use: [u64; 2]| {
            let mut map = FreeMap::new();
            map.grow(5 * page);
            assert!(in_use.iter().all(|start| map.take(Extent { start: *start, units: 3 }) == 0));
            map
        };
        let mut before = map_of([7, 2 * page]);
        let mut now = map_of([7, 3 * page]);
        before.mark_dirty(Extent { start: page, units: 1 });
        for page in 0..now.page_count() {
            if now.has_changed_since(page, &before) {
                now.mark_page_dirty(page);
            }
        }
        let rows = now.take_dirty_rows(std::iter::empty());
        assert_eq!(
            rows.iter().map(|(page, row)| (*page, row.is_some())).collect::<Vec<_>>(),
            [(1, false), (2, false), (3, true)]
        );
    }

    #[test]
    fn double_allocation_and_double_release_are_counted() {
        let mut map = FreeMap::new();
        map.grow(100);
        assert_eq!(map.take(Extent { start: 10, units: 10 }), 0);
        assert_eq!(map.take(Extent { start: 15, units: 10 }), 5);
        assert_eq!(map.release(Extent { start: 0, units: 12 }), 10);
        assert_eq!(map.take(Extent { start: 95, units: 10 }), 5);
    }
}
