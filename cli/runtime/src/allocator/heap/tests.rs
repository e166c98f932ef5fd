//! Tests of heaps that are separate from the global one.

use std::thread;
use std::time::Duration;

use predis_types::{Rng, SplitMix64};

use super::*;

macro_rules! enabled_heap {
    () => {{
        static OWNERS: Owners = Owners::new();
        static HEAP: Heap = Heap::new(&OWNERS);
        HEAP.enable();
        &HEAP
    }};
}

/// An allocation that is filled with one byte.
struct Filled {
    heap: &'static Heap,
    address: usize,
    layout: Layout,
    byte: u8,
}

impl Filled {
    fn new(heap: &'static Heap, size_bytes: usize, align: usize, byte: u8) -> Filled {
        let layout = Layout::from_size_align(size_bytes, align).unwrap();
        // SAFETY: no test asks for zero bytes.
        let address = unsafe { heap.alloc_zeroed(layout) }.expose_provenance();
        assert!(address != 0 && address.is_multiple_of(align));
        let mut filled = Filled { heap, address, layout, byte };
        assert!(filled.bytes() == vec![0; size_bytes]);
        filled.bytes().fill(byte);
        filled
    }

    fn pointer(&self) -> *mut u8 {
        ptr::with_exposed_provenance_mut(self.address)
    }

    fn bytes(&mut self) -> &mut [u8] {
        // SAFETY: the allocation is live and initialised, and this value owns it.
        unsafe { std::slice::from_raw_parts_mut(self.pointer(), self.layout.size()) }
    }

    fn resize(&mut self, size_bytes: usize) {
        let kept_bytes = self.layout.size().min(size_bytes);
        // SAFETY: the allocation is live and has this layout. Only its new part is written.
        unsafe {
            self.address = self.heap.realloc(self.pointer(), self.layout, size_bytes).expose_provenance();
            self.pointer().add(kept_bytes).write_bytes(self.byte, size_bytes - kept_bytes);
        }
        self.layout = Layout::from_size_align(size_bytes, self.layout.align()).unwrap();
    }
}

impl Drop for Filled {
    fn drop(&mut self) {
        let expected = vec![self.byte; self.layout.size()];
        assert!(self.bytes() == expected, "the contents have changed");
        // SAFETY: the allocation is live and has this layout.
        unsafe { self.heap.dealloc(self.pointer(), self.layout) };
    }
}

/// Returns the memory that a heap with at most one region in each stripe has ever used.
fn touched_bytes(heap: &Heap) -> usize {
    heap.stripes.iter().map(|stripe| lock(&stripe.ranges).untouched.start % REGION_BYTES).sum()
}

#[test]
fn contents_survive_other_threads_resizing_and_releasing() {
    let heap = enabled_heap!();
    let shared = Mutex::new(Vec::new());
    let run = |seed| {
        let mut rng = SplitMix64::new(seed);
        let size = |rng: &mut SplitMix64| match rng.below(50) {
            0 => LARGE_BYTES - 2 + rng.below(5) as usize,
            1..15 => MIN_BYTES - 3 + rng.below(70) as usize,
            _ => 1 + rng.below(20_000) as usize,
        };
        for step in 0..1_500 {
            let filled = Filled::new(heap, size(&mut rng), 1 << rng.below(9), 1 + (step % 255) as u8);
            let mut all = lock(&shared);
            all.push(filled);
            if all.len() > 100 {
                let mut other = all.swap_remove(rng.below(100) as usize);
                drop(all);
                other.resize(size(&mut rng));
            }
            if step % 100 == 0 {
                heap.release().for_each(drop);
            }
        }
    };
    thread::scope(|scope| (0..4).for_each(|seed| drop(scope.spawn(move || run(seed)))));
    drop(shared);
    assert!(heap.stripes.iter().all(|stripe| lock(&stripe.ranges).used_bytes == 0));
}

#[test]
fn values_that_other_threads_replace_take_little_more_than_their_size() {
    for (heap, sizes) in [(enabled_heap!(), 4_500..4_501), (enabled_heap!(), 3_600..12_000)] {
        let mut rng = SplitMix64::new(1);
        let value = |rng: &mut SplitMix64| {
            Filled::new(heap, sizes.start + rng.below(sizes.len() as u64) as usize, 1, 7)
        };
        let mut values: Vec<Filled> = (0..2_000).map(|_| value(&mut rng)).collect();
        for _ in 0..4 {
            let replace = || (0..4_000).for_each(|_| values[rng.below(2_000) as usize] = value(&mut rng));
            thread::scope(|scope| drop(scope.spawn(replace)));
        }
        let size_bytes: usize = values.iter().map(|value| value.layout.size()).sum();
        let touched_bytes = touched_bytes(heap);
        assert!(
            (size_bytes..size_bytes * 108 / 100).contains(&touched_bytes),
            "{touched_bytes} for {size_bytes}"
        );
        assert!(!heap.has_surplus());
        values.truncate(1_000);
        assert!(heap.has_surplus());
        heap.release().for_each(drop);
        assert!(!heap.has_surplus());
    }
}

#[test]
fn a_locked_stripe_makes_the_heap_grow_only_if_nothing_is_free() {
    let heap = enabled_heap!();
    let address = Filled::new(heap, 8_192, 1, 7).address;
    let first_stripe = lock(&heap.stripes[0].ranges);
    let _larger = Filled::new(heap, 16_384, 1, 7);
    let waiter = thread::spawn(move || Filled::new(heap, 8_192, 1, 7));
    // The pause lets the thread meet the lock. The result is the same if it comes later.
    thread::sleep(Duration::from_millis(50));
    drop(first_stripe);
    assert_eq!(waiter.join().unwrap().address, address);
    assert_eq!(touched_bytes(heap), 8_192 + 16_384);
}

#[test]
fn large_buffers_that_another_thread_frees_are_reused_at_once() {
    let heap = enabled_heap!();
    for _ in 0..5 {
        let mut buffer = Filled::new(heap, 1, 1, 7);
        buffer.resize(MAX_BYTES + 1);
        buffer.resize(MAX_BYTES);
        let address = buffer.address;
        buffer.resize(LARGE_BYTES + 1);
        assert_eq!(buffer.address, address, "it shrinks in place");
        thread::spawn(move || drop(buffer)).join().unwrap();
    }
    assert_eq!(touched_bytes(heap), MAX_BYTES);
}

#[test]
fn a_heap_grows_by_regions_and_frees_what_mimalloc_allocated_before() {
    static OWNERS: Owners = Owners::new();
    static HEAP: Heap = Heap::new(&OWNERS);
    let early = Filled::new(&HEAP, 5_000, 8, 1);
    HEAP.enable();
    let values: Vec<Filled> = (0..70).map(|byte| Filled::new(&HEAP, LARGE_BYTES - 100, 8, byte)).collect();
    assert!(HEAP.stripe_of(early.pointer(), 5_000).is_none());
    assert!(values.iter().all(|value| HEAP.stripe_of(value.pointer(), LARGE_BYTES).is_some()));
    assert_ne!(values[0].address / REGION_BYTES, values[69].address / REGION_BYTES);
}
