//! A global allocator that maps each large block separately, and caches a few freed blocks.
//!
//! The allocator of glibc keeps all its memory after a burst of work, however long it stays unused. Unmapping
//! every block would be slow, though: a fresh mapping costs a page fault for every 4 KiB, which is a fifth of
//! the time of a batch of appends.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering};

/// Smallest block that is mapped on its own.
const LARGE: usize = 128 << 10;
/// Largest block that is kept for reuse.
const CACHED_MAX: usize = 2 << 20;
/// Alignment that every mapping has.
const PAGE: usize = 4096;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Free blocks: four for each power of two from [`LARGE`] to [`CACHED_MAX`], so at most 15.5 MiB.
static CACHE: [[AtomicPtr<u8>; 4]; 5] = [const { [const { AtomicPtr::new(null_mut()) }; 4] }; 5];

struct Allocator;

fn is_large(size: usize, layout: Layout) -> bool {
    size >= LARGE && layout.align() <= PAGE
}

/// Length of the mapping for a large block. Pages that are never touched take no memory.
fn mapped(size: usize) -> usize {
    if size <= CACHED_MAX { size.next_power_of_two() } else { size }
}

/// Returns the cache slots for large blocks of this size. There are none above [`CACHED_MAX`].
fn slots(size: usize) -> &'static [AtomicPtr<u8>] {
    let class = CACHE.get((mapped(size) / LARGE).ilog2() as usize);
    class.filter(|_| size <= CACHED_MAX).map_or(&[], |slots| slots)
}

/// Maps fresh, zeroed memory.
fn map(size: usize) -> *mut u8 {
    let (access, kind) =
        (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: a new private mapping touches no other memory.
    block(unsafe { libc::mmap(null_mut(), mapped(size), access, kind, -1, 0) })
}

/// Returns null for a mapping that failed, as allocators do.
fn block(mapped: *mut libc::c_void) -> *mut u8 {
    if mapped == libc::MAP_FAILED { null_mut() } else { mapped.cast() }
}

// SAFETY: a block belongs to the system's allocator or is a mapping of its own, and its layout says
// which. A mapping has the length `mapped(size)`, and belongs to one caller or to one slot of the cache.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if !is_large(layout.size(), layout) {
            // SAFETY: the caller's promises are those that the system's allocator asks for.
            return unsafe { System.alloc(layout) };
        }
        let take = |slot: &AtomicPtr<u8>| slot.swap(null_mut(), Ordering::Acquire);
        let cached = slots(layout.size()).iter().map(take).find(|memory| !memory.is_null());
        cached.unwrap_or_else(|| map(layout.size()))
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_large(layout.size(), layout) {
            return map(layout.size());
        }
        // SAFETY: as in `alloc`.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        if !is_large(layout.size(), layout) {
            // SAFETY: as in `alloc`.
            return unsafe { System.dealloc(memory, layout) };
        }
        let put = |slot: &AtomicPtr<u8>| {
            slot.compare_exchange(null_mut(), memory, Ordering::Release, Ordering::Relaxed).is_ok()
        };
        if !slots(layout.size()).iter().any(put) {
            // SAFETY: this is a whole mapping of `alloc` or `realloc`, which nobody uses any more.
            unsafe { libc::munmap(memory.cast(), mapped(layout.size())) };
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let (old, new) = (mapped(layout.size()), mapped(size));
        match (is_large(layout.size(), layout), is_large(size, layout)) {
            (true, true) if old == new => memory,
            (true, true) if size > CACHED_MAX => {
                // SAFETY: this is a whole mapping of `alloc` or `realloc`.
                block(unsafe { libc::mremap(memory.cast(), old, new, libc::MREMAP_MAYMOVE) })
            }
            // SAFETY: as in `alloc`.
            (false, false) => unsafe { System.realloc(memory, layout, size) },
            // SAFETY: the block is copied to a new one. The alignment was valid before, and the
            // caller promises that the size is.
            _ => unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                if !moved.is_null() {
                    memory.copy_to_nonoverlapping(moved, layout.size().min(size));
                    self.dealloc(memory, layout);
                }
                moved
            },
        }
    }
}
