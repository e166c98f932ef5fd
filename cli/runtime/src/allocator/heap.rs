//! The heap in which a node packs allocations of 3.5 KiB to 16 MiB: blocks of records, index segments, buffers and values.
//!
//! mimalloc rounds such sizes up by as much as a quarter, and memory that one thread has allocated is reused only by that
//! thread. It notices what other threads have freed only at every hundredth such allocation, so a thread that hands buffers of
//! 4 MiB to another one holds 400 MiB. Here sizes are rounded to a cache line, and any thread reuses any free range.
//!
//! ```text
//!   address --> owners --> one of 8 stripes, each with a lock:  regions of 64 MiB  [ used | free | used | untouched ]
//! ```
//! All threads prefer the first stripe, and use another one only while that is locked. The free lists allocate only small
//! tree nodes, which come from mimalloc, so the heap is never entered recursively.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{c_int, c_void};
use std::ops::Range;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};

#[cfg(not(feature = "asan"))]
use mimalloc::MiMalloc as Fallback;
use predis_types::lock;
// AddressSanitizer replaces the system's allocator, and cannot see into mimalloc.
#[cfg(feature = "asan")]
use std::alloc::System as Fallback;

use super::free_list::FreeList;

/// The sizes that are packed, and the unit to which they are rounded. `node/shard/src/cost.rs` charges values accordingly.
/// Above the maximum, mimalloc gives an allocation a segment of its own, whose pages any thread can return to the system.
const MIN_BYTES: usize = 3 * 1024 + 513;
const MAX_BYTES: usize = SEGMENT_BYTES / 2;
const UNIT_BYTES: usize = 64;

/// An allocation above this size is *large*: clearing or copying it is worth avoiding.
const LARGE_BYTES: usize = 1 << 20;

const STRIPES: usize = 8;

/// The size and the alignment of the address ranges that stripes get from the system. They are never unmapped.
const REGION_BYTES: usize = 64 << 20;

/// The number of regions in an address space of 48 bits.
const REGIONS: usize = (1 << 48) / REGION_BYTES;

/// The first stripe gets no huge pages for this many bytes, because a small node never needs more.
const SMALL_PAGES_BYTES: usize = 2 << 20;

/// The same for the other stripes. They grow only under contention, so the rest of a huge page would stay unused for long.
const OVERFLOW_SMALL_PAGES_BYTES: usize = 16 << 20;

/// One step of [`Heap::release`] returns at most about this much, so that it holds the lock only briefly.
const RELEASE_STEP_BYTES: usize = 2 << 20;

/// Free memory is worth releasing if it exceeds this many bytes, and this fraction of the memory in use.
const MIN_RELEASE_BYTES: usize = 1 << 20;
const RELEASE_SHARE: usize = 8;

/// mimalloc gives each thread an aligned segment of this size, one after the other.
const SEGMENT_BYTES: usize = 32 << 20;

/// About this many threads run on a small machine.
const SPARSE_SEGMENTS: usize = 12;

const MADV_DONTNEED: c_int = 4;
const MADV_HUGEPAGE: c_int = 14;
const MADV_NOHUGEPAGE: c_int = 15;

unsafe extern "C" {
    fn madvise(address: *mut c_void, size_bytes: usize, advice: c_int) -> c_int;
    safe fn getpagesize() -> c_int;
}

/// Tells AddressSanitizer that only the first `used_bytes` of a range of `size_bytes` may be accessed.
#[cfg(feature = "asan")]
fn annotate(address: usize, used_bytes: usize, size_bytes: usize) {
    unsafe extern "C" {
        safe fn __asan_poison_memory_region(address: usize, size_bytes: usize);
        safe fn __asan_unpoison_memory_region(address: usize, size_bytes: usize);
    }
    __asan_poison_memory_region(address, size_bytes);
    __asan_unpoison_memory_region(address, used_bytes);
}

#[cfg(not(feature = "asan"))]
fn annotate(_address: usize, _used_bytes: usize, _size_bytes: usize) {}

/// Denies huge pages to mimalloc's first segments. Call it on the main thread, before that allocates much.
///
/// Each of those segments holds the few small objects of one thread, so huge pages would be mostly empty.
pub(super) fn deny_huge_pages_to_first_segments() {
    let mut probe = Box::new(0u8);
    let first = ptr::from_mut(&mut *probe).map_addr(|address| address - address % SEGMENT_BYTES);
    // SAFETY: this advice changes no contents, whatever is mapped in the range.
    unsafe { madvise(first.cast(), SPARSE_SEGMENTS * SEGMENT_BYTES, MADV_NOHUGEPAGE) };
}

/// What a stripe's lock protects.
struct Ranges {
    free: FreeList,
    /// The part of the newest region that has never been used.
    untouched: Range<usize>,
    used_bytes: usize,
}

#[repr(align(128))]
struct Stripe {
    ranges: Mutex<Ranges>,
    /// The size of the largest free range, so that a search need not lock the stripe.
    largest_bytes: AtomicUsize,
}

impl Stripe {
    const fn new() -> Stripe {
        let ranges = Ranges { free: FreeList::new(), untouched: 0..0, used_bytes: 0 };
        Stripe { ranges: Mutex::new(ranges), largest_bytes: AtomicUsize::new(0) }
    }
}

/// For each region, one more than the index of the stripe that owns it, or 0. Only the pages that are written take memory.
pub(super) struct Owners([AtomicU8; REGIONS]);

impl Owners {
    pub(super) const fn new() -> Owners {
        Owners([const { AtomicU8::new(0) }; REGIONS])
    }
}

/// An allocator that packs medium sizes once it is enabled, and leaves everything else to mimalloc.
pub(super) struct Heap {
    is_enabled: AtomicBool,
    stripes: [Stripe; STRIPES],
    owners: &'static Owners,
    /// The total size of the large allocations that were freed since it was last taken.
    large_freed_bytes: AtomicUsize,
}

#[inline]
fn is_medium(size_bytes: usize) -> bool {
    (MIN_BYTES..=MAX_BYTES).contains(&size_bytes)
}

fn rounded(size_bytes: usize) -> usize {
    size_bytes.next_multiple_of(UNIT_BYTES)
}

impl Heap {
    /// Creates a disabled heap. No other heap may use the same `owners`.
    pub(super) const fn new(owners: &'static Owners) -> Heap {
        Heap {
            is_enabled: AtomicBool::new(false),
            stripes: [const { Stripe::new() }; STRIPES],
            owners,
            large_freed_bytes: AtomicUsize::new(0),
        }
    }

    /// Starts packing. Free memory is returned to the system only by [`Heap::release`], which the caller must then drive.
    pub(super) fn enable(&self) {
        self.is_enabled.store(true, Relaxed);
    }

    /// Returns true if so much memory is free that it is unlikely to be reused soon.
    pub(super) fn has_surplus(&self) -> bool {
        let (mut dirty_bytes, mut used_bytes) = (0, 0);
        for stripe in &self.stripes {
            let ranges = lock(&stripe.ranges);
            dirty_bytes += ranges.free.dirty_bytes();
            used_bytes += ranges.used_bytes;
        }
        dirty_bytes > MIN_RELEASE_BYTES.max(used_bytes / RELEASE_SHARE)
    }

    /// Returns the total size of the large allocations that have been freed since the last call.
    pub(super) fn take_large_freed_bytes(&self) -> u64 {
        self.large_freed_bytes.swap(0, Relaxed) as u64
    }

    /// Returns all free pages to the system. Each item of the iterator is one short step of that work.
    pub(super) fn release(&self) -> impl Iterator<Item = ()> {
        let page_bytes = getpagesize() as usize;
        self.stripes.iter().flat_map(move |stripe| {
            let step = move |from: &usize| {
                lock(&stripe.ranges).free.release(*from, page_bytes, RELEASE_STEP_BYTES, |pages| {
                    // SAFETY: these whole pages are within a free range, and the lock keeps them free. If the call fails,
                    // they merely stay resident.
                    unsafe {
                        madvise(ptr::with_exposed_provenance_mut(pages.start), pages.len(), MADV_DONTNEED)
                    };
                })
            };
            std::iter::successors(Some(0), step).map(drop)
        })
    }

    /// Returns the stripe that an allocation of `size_bytes` came from, or `None` if it came from mimalloc.
    #[inline]
    fn stripe_of(&self, pointer: *mut u8, size_bytes: usize) -> Option<&Stripe> {
        if !is_medium(size_bytes) {
            return None;
        }
        let owner = self.owners.0.get(pointer.addr() / REGION_BYTES)?.load(Relaxed);
        self.stripes.get(usize::from(owner).checked_sub(1)?)
    }

    /// Allocates from a stripe. Returns `None` if the layout is not one to pack, or the system grants no further region.
    #[inline]
    fn pack(&self, layout: Layout) -> Option<*mut u8> {
        if !is_medium(layout.size()) || layout.align() > UNIT_BYTES || !self.is_enabled.load(Relaxed) {
            return None;
        }
        let address = self.take(rounded(layout.size()))?;
        annotate(address, layout.size(), rounded(layout.size()));
        Some(ptr::with_exposed_provenance_mut(address))
    }

    /// Locks the stripe that should provide `size_bytes`, and returns it with its index.
    ///
    /// If only locked stripes have a free range that fits, this waits for one. Otherwise the heap would grow whenever a thread
    /// is preempted while it holds a lock.
    fn lock_stripe_for(&self, size_bytes: usize) -> (usize, MutexGuard<'_, Ranges>) {
        let fits = |index: &usize| self.stripes[*index].largest_bytes.load(Relaxed) >= size_bytes;
        let try_lock = |index: usize| Some((index, self.stripes[index].ranges.try_lock().ok()?));
        let wait_for = |index: usize| (index, lock(&self.stripes[index].ranges));
        match (0..STRIPES).find(fits) {
            Some(first) => {
                (first..STRIPES).filter(fits).find_map(try_lock).unwrap_or_else(|| wait_for(first))
            }
            None => (0..STRIPES).find_map(try_lock).unwrap_or_else(|| wait_for(0)),
        }
    }

    #[inline(never)]
    fn take(&self, size_bytes: usize) -> Option<usize> {
        let (index, mut ranges) = self.lock_stripe_for(size_bytes);
        let address = match ranges.free.take(size_bytes) {
            Some(address) => address,
            None => {
                if ranges.untouched.len() < size_bytes {
                    // The rest of the previous region has never been touched, so giving it up costs only addresses.
                    ranges.untouched = self.add_region(index, ranges.untouched.end == 0)?;
                }
                ranges.untouched.start += size_bytes;
                ranges.untouched.start - size_bytes
            }
        };
        ranges.used_bytes += size_bytes;
        self.stripes[index].largest_bytes.store(ranges.free.largest_bytes(), Relaxed);
        Some(address)
    }

    /// Gets a new region for the stripe with this index.
    #[cold]
    fn add_region(&self, index: usize, is_first: bool) -> Option<Range<usize>> {
        let layout = Layout::from_size_align(REGION_BYTES, REGION_BYTES).ok()?;
        // SAFETY: the layout's size is not zero.
        let region = ptr::NonNull::new(unsafe { System.alloc(layout) })?.as_ptr();
        let start = region.expose_provenance();
        let Some(owner) = self.owners.0.get(start / REGION_BYTES) else {
            // SAFETY: the region has just been allocated with this layout.
            unsafe { System.dealloc(region, layout) };
            return None;
        };
        // A thread that frees an allocation has synchronised with the thread that made it, so it sees this store.
        owner.store(index as u8 + 1, Relaxed);
        let skipped_bytes = match index {
            _ if !is_first => 0,
            0 => SMALL_PAGES_BYTES,
            _ => OVERFLOW_SMALL_PAGES_BYTES,
        };
        // SAFETY: the range is within the region, and this advice changes no contents.
        unsafe { madvise(region.add(skipped_bytes).cast(), REGION_BYTES - skipped_bytes, MADV_HUGEPAGE) };
        annotate(start, 0, REGION_BYTES);
        Some(start..start + REGION_BYTES)
    }

    #[inline(never)]
    fn put(stripe: &Stripe, address: usize, size_bytes: usize) {
        annotate(address, 0, size_bytes);
        let mut ranges = lock(&stripe.ranges);
        ranges.free.put(address..address + size_bytes);
        ranges.used_bytes -= size_bytes;
        stripe.largest_bytes.store(ranges.free.largest_bytes(), Relaxed);
    }
}

// SAFETY: a packed allocation is a range of a region that no other allocation overlaps, and it starts at a multiple of
// `UNIT_BYTES`, which satisfies its alignment. Every other call is passed to mimalloc unchanged. mimalloc's memory is never
// within a region, so `stripe_of` always finds the allocator that a pointer came from.
unsafe impl GlobalAlloc for Heap {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller upholds the same contract.
        self.pack(layout).unwrap_or_else(|| unsafe { Fallback.alloc(layout) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // Fresh pages from mimalloc need no clearing, so a large table takes memory only where it is written.
        let packed = if layout.size() > LARGE_BYTES { None } else { self.pack(layout) };
        // SAFETY: the caller upholds the same contract, and a packed allocation has at least the layout's size.
        unsafe {
            match packed {
                Some(pointer) => {
                    pointer.write_bytes(0, layout.size());
                    pointer
                }
                None => Fallback.alloc_zeroed(layout),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        if layout.size() > LARGE_BYTES {
            self.large_freed_bytes.fetch_add(layout.size(), Relaxed);
        }
        match self.stripe_of(pointer, layout.size()) {
            Some(stripe) => Heap::put(stripe, pointer.addr(), rounded(layout.size())),
            // SAFETY: the pointer came from mimalloc.
            None => unsafe { Fallback.dealloc(pointer, layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_bytes: usize) -> *mut u8 {
        let stripe = self.stripe_of(pointer, layout.size());
        let is_packed = stripe.is_some();
        if is_packed && is_medium(new_bytes) && rounded(new_bytes) == rounded(layout.size()) {
            annotate(pointer.addr(), new_bytes, rounded(new_bytes));
            return pointer;
        }
        if let Some(stripe) = stripe
            && (LARGE_BYTES..layout.size()).contains(&new_bytes)
        {
            Heap::put(
                stripe,
                pointer.addr() + rounded(new_bytes),
                rounded(layout.size()) - rounded(new_bytes),
            );
            annotate(pointer.addr(), new_bytes, rounded(new_bytes));
            return pointer;
        }
        let may_pack = is_medium(new_bytes) && self.is_enabled.load(Relaxed);
        // SAFETY: the caller guarantees that the new size makes a valid layout and that the old allocation is live. A new
        // allocation does not overlap it.
        unsafe {
            if !is_packed && !may_pack {
                return Fallback.realloc(pointer, layout, new_bytes);
            }
            let moved = self.alloc(Layout::from_size_align_unchecked(new_bytes, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(pointer, layout.size().min(new_bytes));
                self.dealloc(pointer, layout);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests;
