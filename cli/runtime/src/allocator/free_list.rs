//! The free address ranges of a heap: best fit, with adjacent ranges merged.
//!
//! This is arithmetic on addresses. It touches none of the memory that it describes, so free pages can be returned to the
//! operating system.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A free range, without its start.
#[derive(Clone, Debug)]
struct Free {
    end: usize,
    /// Covers every address of the range that has been used since it was last released. It may be empty.
    dirty: Range<usize>,
}

/// Free ranges, no two of which are adjacent.
#[derive(Debug)]
pub(super) struct FreeList {
    by_start: BTreeMap<usize, Free>,
    /// The size and the start of each range.
    by_size: BTreeSet<(usize, usize)>,
    dirty_bytes: usize,
}

/// Returns the smallest range that contains both.
fn hull(one: Range<usize>, other: Range<usize>) -> Range<usize> {
    match (one.is_empty(), other.is_empty()) {
        (true, _) => other,
        (_, true) => one,
        _ => one.start.min(other.start)..one.end.max(other.end),
    }
}

impl FreeList {
    pub(super) const fn new() -> FreeList {
        FreeList { by_start: BTreeMap::new(), by_size: BTreeSet::new(), dirty_bytes: 0 }
    }

    /// Returns the size of the largest range.
    pub(super) fn largest_bytes(&self) -> usize {
        self.by_size.last().map_or(0, |(size_bytes, _)| *size_bytes)
    }

    /// Returns an upper bound on the free memory that [`FreeList::release`] has not visited.
    pub(super) fn dirty_bytes(&self) -> usize {
        self.dirty_bytes
    }

    /// Takes `size_bytes` from the smallest range that is large enough, and returns their address.
    pub(super) fn take(&mut self, size_bytes: usize) -> Option<usize> {
        let (_, start) = *self.by_size.range((size_bytes, 0)..).next()?;
        let Free { end, dirty } = self.remove(start)?;
        let rest = start + size_bytes;
        if rest < end {
            self.insert(rest, Free { end, dirty: dirty.start.max(rest)..dirty.end });
        }
        Some(start)
    }

    /// Adds a free range, and merges it with adjacent free ranges.
    pub(super) fn put(&mut self, range: Range<usize>) {
        let mut start = range.start;
        let mut free = Free { end: range.end, dirty: range };
        if let Some(next) = self.remove(free.end) {
            free = Free { end: next.end, dirty: hull(free.dirty, next.dirty) };
        }
        if let Some((&previous_start, previous)) = self.by_start.range(..start).next_back()
            && previous.end == start
            && let Some(previous) = self.remove(previous_start)
        {
            start = previous_start;
            free.dirty = hull(free.dirty, previous.dirty);
        }
        self.insert(start, free);
    }

    /// Visits the first range that starts at or after `from`, and calls `release` with up to about `max_bytes` of its dirty,
    /// whole pages. Returns the address from which to continue, or `None` at the end.
    pub(super) fn release(
        &mut self,
        from: usize,
        page_bytes: usize,
        max_bytes: usize,
        release: impl FnOnce(Range<usize>),
    ) -> Option<usize> {
        let (&start, free) = self.by_start.range_mut(from..).next()?;
        if !free.dirty.is_empty() {
            let part = free.dirty.start..free.dirty.end.min(free.dirty.start + max_bytes);
            let round_down = |address: usize| address - address % page_bytes;
            let first = round_down(part.start).max(start.next_multiple_of(page_bytes));
            let end = part.end.next_multiple_of(page_bytes).min(round_down(free.end));
            if first < end {
                release(first..end);
            }
            free.dirty.start = part.end;
            self.dirty_bytes -= part.len();
        }
        Some(if free.dirty.is_empty() { free.end } else { start })
    }

    fn insert(&mut self, start: usize, free: Free) {
        self.dirty_bytes += free.dirty.len();
        self.by_size.insert((free.end - start, start));
        self.by_start.insert(start, free);
    }

    fn remove(&mut self, start: usize) -> Option<Free> {
        let free = self.by_start.remove(&start)?;
        self.by_size.remove(&(free.end - start, start));
        self.dirty_bytes -= free.dirty.len();
        Some(free)
    }
}

#[cfg(test)]
mod tests {
    use predis_types::{Rng, SplitMix64};

    use super::*;

    const PAGE: usize = 16;

    #[test]
    fn the_smallest_range_that_fits_is_used() {
        let mut list = FreeList::new();
        [0..50, 100..120, 200..230].into_iter().for_each(|range| list.put(range));
        assert_eq!([25, 5, 51, 20].map(|size| list.take(size)), [Some(200), Some(225), None, Some(100)]);
        assert_eq!((list.largest_bytes(), list.dirty_bytes()), (50, 50));
    }

    #[test]
    fn used_memory_is_never_taken_or_released_and_every_free_page_is_released() {
        const SIZE: usize = 4_096;
        let mut rng = SplitMix64::new(1);
        let mut list = FreeList::new();
        list.put(0..SIZE);
        let mut is_used = [false; SIZE];
        let mut is_resident = [false; SIZE / PAGE];
        let mut taken: Vec<Range<usize>> = Vec::new();
        for step in 0..20_000 {
            let size = 1 + rng.below(100) as usize;
            if rng.below(2) == 0 && !taken.is_empty() {
                let range = taken.swap_remove(rng.below(taken.len() as u64) as usize);
                is_used[range.clone()].fill(false);
                list.put(range);
            } else if let Some(start) = list.take(size) {
                assert!(!is_used[start..start + size].contains(&true));
                is_used[start..start + size].fill(true);
                is_resident[start / PAGE..(start + size).div_ceil(PAGE)].fill(true);
                taken.push(start..start + size);
            }
            if step % 50 == 0 {
                let mut next = Some(0);
                while let Some(from) = next {
                    next = list.release(from, PAGE, 3 * PAGE, |pages| {
                        assert!(pages.start % PAGE == 0 && pages.end % PAGE == 0);
                        is_resident[pages.start / PAGE..pages.end / PAGE].fill(false);
                    });
                }
                assert_eq!(list.dirty_bytes(), 0);
                assert!(is_used.chunks(PAGE).map(|page| page.contains(&true)).eq(is_resident));
            }
        }
        taken.into_iter().for_each(|range| list.put(range));
        assert_eq!(list.largest_bytes(), SIZE, "all ranges have been merged again");
    }
}
