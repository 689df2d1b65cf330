//! Aligned buffers for direct I/O.
//!
//! What must hold: address and capacity are multiples of [`ALIGNMENT`]. Every byte is initialised: a reused buffer has old bytes, never
//! uninitialised memory. A frozen buffer is immutable. Buffers are `Send`, so that a stripe filled on one core is written by another without a
//! copy. Each thread keeps a bounded pool of free buffers, so that frequent operations neither allocate nor zero memory.
#![expect(unsafe_code, reason = "aligned allocation has no safe interface in std")]

use crate::huge_pages::{HUGE_PAGES, PIECE_BYTES};
use bytes::BufMut;
use bytes::buf::UninitSlice;
use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::cell::RefCell;
use std::ops::{Deref, DerefMut, Range};
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Alignment of every address, offset and length of direct I/O, in bytes.
pub const ALIGNMENT: usize = 4096;

/// Limit on the free buffers that a thread keeps, in bytes.
static POOL_BYTES_MAX: AtomicUsize = AtomicUsize::new(16 << 20);
/// Pieces of huge pages leave 1/8 of a thread's pool to smaller buffers. A piece that the pool refuses goes to
/// a list that all threads share, but a smaller buffer is freed, and its successor has to be zeroed.
const SMALL_BUFFERS_SHARE: usize = 8;
/// Buffers larger than this are not kept in the pool.
const POOLED_BUFFER_BYTES_MAX: usize = 1 << 20;
const CLASSES: usize = (POOLED_BUFFER_BYTES_MAX / ALIGNMENT).trailing_zeros() as usize + 1;

/// Lowers two limits to `bytes`: the free buffers that each thread keeps, and the free buffers of each large
/// size that all threads share.
pub fn limit_free_buffers(bytes: usize) {
    POOL_BYTES_MAX.fetch_min(bytes, Ordering::Relaxed);
    HUGE_PAGES.limit_free(bytes);
}

#[derive(Default)]
struct Pool {
    free: [Vec<NonNull<u8>>; CLASSES],
    bytes: usize,
}

impl Drop for Pool {
    fn drop(&mut self) {
        for (class, list) in self.free.iter_mut().enumerate() {
            for pointer in list.drain(..) {
                // SAFETY: pooled memory was allocated with exactly this capacity and is owned by the pool.
                unsafe { free(pointer, ALIGNMENT << class) };
            }
        }
    }
}

thread_local! {
    static POOL: RefCell<Pool> = RefCell::new(Pool::default());
}

fn layout(capacity: usize) -> Layout {
    match Layout::from_size_align(capacity, ALIGNMENT) {
        Ok(layout) => layout,
        Err(_) => unreachable!("buffer capacities are far below isize::MAX"),
    }
}

/// Allocates `capacity` bytes of aligned, initialised memory.
fn allocate(capacity: usize) -> NonNull<u8> {
    if PIECE_BYTES.contains(&capacity) {
        return HUGE_PAGES.take(capacity);
    }
    let layout = layout(capacity);
    // SAFETY: the layout's size is at least one page.
    let raw = unsafe { alloc_zeroed(layout) };
    NonNull::new(raw).unwrap_or_else(|| handle_alloc_error(layout))
}

/// # Safety
/// `memory` is from [`allocate`], with the same capacity, and nothing uses it any more.
unsafe fn free(memory: NonNull<u8>, capacity: usize) {
    if PIECE_BYTES.contains(&capacity) {
        // SAFETY: guaranteed by the caller.
        unsafe { HUGE_PAGES.give_back(memory, capacity) };
    } else {
        // SAFETY: the caller guarantees that `memory` came from `allocate` with this capacity and is no
        // longer used.
        unsafe { dealloc(memory.as_ptr(), layout(capacity)) };
    }
}

/// Returns the capacity for `len` bytes. Up to the largest pooled buffer, the number of pages is rounded up
/// to a power of two. Above that, the size is rounded up to whole pages.
fn capacity_for(len: usize) -> usize {
    let pages = len.max(1).div_ceil(ALIGNMENT);
    if pages * ALIGNMENT <= POOLED_BUFFER_BYTES_MAX {
        pages.next_power_of_two() * ALIGNMENT
    } else {
        pages * ALIGNMENT
    }
}

fn class_of(capacity: usize) -> Option<usize> {
    (capacity <= POOLED_BUFFER_BYTES_MAX).then(|| (capacity / ALIGNMENT).trailing_zeros() as usize)
}

/// Returns the size up to which a buffer of `capacity` may fill a thread's pool, in bytes.
fn pool_bytes_max(capacity: usize) -> usize {
    let bytes = POOL_BYTES_MAX.load(Ordering::Relaxed);
    if PIECE_BYTES.contains(&capacity) { bytes - bytes / SMALL_BUFFERS_SHARE } else { bytes }
}

/// An owned, unique, aligned buffer.
pub struct AlignedBuf {
    pointer: NonNull<u8>,
    len: usize,
    capacity: usize,
}

// SAFETY: the buffer owns its memory exclusively; nothing in it is tied to a thread.
unsafe impl Send for AlignedBuf {}
// SAFETY: shared access only reads.
unsafe impl Sync for AlignedBuf {}

impl AlignedBuf {
    /// A buffer of `len` bytes with unspecified content.
    pub fn with_len(len: usize) -> AlignedBuf {
        let capacity = capacity_for(len);
        let pooled = class_of(capacity).and_then(|class| {
            POOL.try_with(|pool| {
                let mut pool = pool.borrow_mut();
                let pointer = pool.free[class].pop()?;
                pool.bytes -= capacity;
                Some(pointer)
            })
            .ok()
            .flatten()
        });
        AlignedBuf { pointer: pooled.unwrap_or_else(|| allocate(capacity)), len, capacity }
    }

    /// A buffer of `len` zero bytes.
    pub fn zeroed(len: usize) -> AlignedBuf {
        let mut buffer = AlignedBuf::with_len(len);
        buffer.fill(0);
        buffer
    }

    /// A copy of `data`, padded with zeroes to a whole number of pages.
    pub fn padded_copy(data: &[u8]) -> AlignedBuf {
        let mut buffer = AlignedBuf::with_len(data.len().next_multiple_of(ALIGNMENT));
        buffer[..data.len()].copy_from_slice(data);
        buffer[data.len()..].fill(0);
        buffer
    }

    /// The length up to which the buffer can grow without a new allocation.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Shortens the buffer, or lengthens it within its capacity (the new bytes have unspecified content).
    pub fn set_len(&mut self, len: usize) {
        assert!(len <= self.capacity);
        self.len = len;
    }

    /// Moves the content to a larger buffer if there is no space for `more` bytes.
    #[inline]
    fn reserve(&mut self, more: usize) {
        if more > self.capacity - self.len {
            self.grow(self.len + more);
        }
    }

    #[cold]
    fn grow(&mut self, need: usize) {
        let mut larger = AlignedBuf::with_len(need.max(self.capacity * 4));
        larger.set_len(self.len);
        larger.copy_from_slice(self);
        *self = larger;
    }

    /// Makes the buffer immutable and shared.
    pub fn freeze(self) -> AlignedBytes {
        let range = 0..self.len;
        AlignedBytes { buffer: Arc::new(self), range }
    }
}

impl Deref for AlignedBuf {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        // SAFETY: `pointer` is valid for `capacity >= len` initialised bytes owned by `self`.
        unsafe { std::slice::from_raw_parts(self.pointer.as_ptr(), self.len) }
    }
}

impl DerefMut for AlignedBuf {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: `pointer` is valid for `capacity >= len` initialised bytes owned by `self`, and `self` is
        // borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.pointer.as_ptr(), self.len) }
    }
}

// SAFETY: `chunk_mut` returns the bytes after `len`, and `advance_mut` checks the capacity.
unsafe impl BufMut for AlignedBuf {
    fn remaining_mut(&self) -> usize {
        isize::MAX as usize - self.len
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        self.set_len(self.len + count);
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.reserve(1);
        // SAFETY: `pointer` is valid for `capacity` bytes, and `self` is borrowed exclusively.
        unsafe {
            UninitSlice::from_raw_parts_mut(self.pointer.as_ptr().add(self.len), self.capacity - self.len)
        }
    }

    #[inline]
    fn put_slice(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        let start = self.len;
        self.len += bytes.len();
        self[start..].copy_from_slice(bytes);
    }
}

impl Drop for AlignedBuf {
    fn drop(&mut self) {
        let kept = class_of(self.capacity).is_some_and(|class| {
            POOL.try_with(|pool| {
                let mut pool = pool.borrow_mut();
                if pool.bytes + self.capacity > pool_bytes_max(self.capacity) {
                    return false;
                }
                pool.bytes += self.capacity;
                pool.free[class].push(self.pointer);
                true
            })
            .unwrap_or(false)
        });
        if !kept {
            // SAFETY: allocated in `with_len` with this capacity; ownership ends here.
            unsafe { free(self.pointer, self.capacity) };
        }
    }
}

impl std::fmt::Debug for AlignedBuf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AlignedBuf({} bytes)", self.len)
    }
}

/// A shared, immutable part of an aligned buffer.
#[derive(Clone)]
pub struct AlignedBytes {
    buffer: Arc<AlignedBuf>,
    range: Range<usize>,
}

impl AlignedBytes {
    /// Returns a subrange of these bytes that shares their memory. Panics if `range` is out of bounds.
    pub fn slice(&self, range: Range<usize>) -> AlignedBytes {
        assert!(range.start <= range.end && range.end <= self.len());
        let start = self.range.start + range.start;
        AlignedBytes { buffer: self.buffer.clone(), range: start..start + range.len() }
    }

    /// Returns the underlying buffer for reuse, or `None` if another reference to the buffer exists.
    pub fn try_into_buf(self) -> Option<AlignedBuf> {
        Arc::try_unwrap(self.buffer).ok()
    }

    /// The length of the whole buffer that these bytes keep in memory.
    pub fn buffer_len(&self) -> usize {
        self.buffer.len()
    }

    /// Returns this slice's proportional share of the buffer's allocated capacity, which may be larger than
    /// the buffer's content.
    pub fn memory_bytes(&self) -> usize {
        self.len() * self.buffer.capacity() / self.buffer.len().max(1)
    }

    /// Whether address and length are aligned for direct I/O.
    pub fn is_aligned(&self) -> bool {
        self.range.start.is_multiple_of(ALIGNMENT) && self.range.len().is_multiple_of(ALIGNMENT)
    }
}

impl Deref for AlignedBytes {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.buffer[self.range.clone()]
    }
}

impl AsRef<[u8]> for AlignedBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl std::fmt::Debug for AlignedBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AlignedBytes({} bytes)", self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_aligned_and_reused() {
        let buffer = AlignedBuf::with_len(5000);
        let address = buffer.as_ptr() as usize;
        assert_eq!(address % ALIGNMENT, 0);
        assert_eq!(buffer.capacity(), 8192);
        drop(buffer);
        assert_eq!(AlignedBuf::with_len(8192).as_ptr() as usize, address);
    }

    #[test]
    fn small_buffers_are_reused_after_many_large_buffers_were_freed() {
        let count = POOL_BYTES_MAX.load(Ordering::Relaxed) / POOLED_BUFFER_BYTES_MAX;
        drop((0..count).map(|_| AlignedBuf::with_len(POOLED_BUFFER_BYTES_MAX)).collect::<Vec<_>>());
        let mut small = AlignedBuf::with_len(64 << 10);
        small[100] = 7;
        drop(small);
        // A buffer from the allocator would be zeroed.
        assert_eq!(AlignedBuf::with_len(64 << 10)[100], 7);
    }

    #[test]
    fn slices_share_memory_and_the_last_handle_returns_the_buffer() {
        let mut buffer = AlignedBuf::zeroed(8192);
        buffer[4096] = 7;
        let whole = buffer.freeze();
        let part = whole.slice(4096..8192);
        assert!(part.is_aligned());
        assert_eq!(part[0], 7);
        assert!(whole.try_into_buf().is_none());
        assert!(part.try_into_buf().is_some());
    }
}
