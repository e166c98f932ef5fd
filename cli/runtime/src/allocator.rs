//! The global allocator, and a task that returns its free memory to the operating system. On its own, mimalloc does
//! that only while it is serving new allocations, and the heap for medium sizes never does.

mod burst;
mod free_list;
#[allow(unsafe_code, reason = "an allocator hands out raw memory")]
mod heap;

use crate::overhead::OverheadMeter;
use burst::Burst;
use heap::{Heap, Owners};
use libmimalloc_sys::{
    mi_collect, mi_option_get, mi_option_max_segment_reclaim, mi_option_set, mi_option_set_default,
    mi_option_t,
};
use predis_io::Pending;
use predis_status::Status;
use predis_types::lock;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};
use std::{
    cell::Cell,
    ffi::c_long,
    sync::{
        Arc, LazyLock, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{runtime::Handle, task::JoinSet, time::sleep};

/// Keys, and what is told of them, are many small pieces that come and go on all threads.
#[global_allocator]
static ALLOCATOR: Heap = Heap::new(&OWNERS);
static OWNERS: Owners = Owners::new();

/// The number of steps of [`Heap::release`] after which other tasks get a turn.
const RELEASE_STEPS_PER_YIELD: usize = 16;

/// How often all workers were asked to collect.
static ASKED: AtomicU64 = AtomicU64::new(0);

/// Keys must have shrunk by an eighth, and by so many bytes: collecting goes over all pages.
const SHRUNK_BYTES: u64 = 8 << 20;

/// How often it is looked what keys take.
const LOOK: Duration = Duration::from_millis(500);

/// It is collected until they have not shrunk for so many looks: what was flushed is freed in the background.
const CALM_LOOKS: u32 = 4;

/// Defragmenting empties one range of addresses in so many at a time, each as large as a huge page.
const PASSES: usize = 8;
const RANGE_BYTES: usize = 2 << 20;

/// From so many bytes of keys on huge pages pay: fewer misses in the processor's tables, for some MiB that are not used yet.
const HUGE_FROM_BYTES: u64 = 1 << 20;

/// With a smaller budget, those unused MiB matter more than the speed.
const HUGE_FROM_BUDGET_BYTES: u64 = 128 << 20;

/// How long mimalloc keeps free pages before it returns them to the system. With its default of 10 ms, nearly every value above
/// 16 MiB is received into fresh pages, and clearing those costs as much as receiving the value.
const PURGE_DELAY_MS: c_long = 1000;

/// The same delay for a process that handles no large values.
const SHORT_PURGE_DELAY_MS: c_long = 10;

/// The numbers of two options in `mimalloc.h`, for which its Rust bindings have no names.
const OPTION_PURGE_DELAY: mi_option_t = 15;
const OPTION_ARENA_PURGE_MULTIPLIER: mi_option_t = 24;

/// Configures mimalloc. Call it on the main thread, before that allocates much or starts other threads.
#[allow(unsafe_code, reason = "the allocator has no safe function for it")]
pub fn configure() {
    heap::deny_huge_pages_to_first_segments();
    // SAFETY: no other thread reads the options yet, and the allocator works with any value of these two.
    unsafe {
        mi_option_set_default(OPTION_PURGE_DELAY, PURGE_DELAY_MS);
        mi_option_set_default(OPTION_ARENA_PURGE_MULTIPLIER, 1);
    }
}

/// Makes mimalloc return free pages promptly, and turns huge pages off: those that are only partly used would add about 30 MB. It
/// is for a process that does not run [`tend`]. Call it before other threads start.
#[allow(unsafe_code, reason = "the allocator has no safe function for it")]
pub fn minimize_resident_memory() {
    begin_small();
    // SAFETY: no other thread reads the option yet, and the allocator works with any value of it.
    unsafe { mi_option_set_default(OPTION_PURGE_DELAY, SHORT_PURGE_DELAY_MS) }
}

/// Has the system give no huge pages, unless another node of the process has done so; whether it would have given some.
pub fn begin_small() -> bool {
    static BEGAN_SMALL: LazyLock<bool> = LazyLock::new(|| {
        transparent_huge_pages_are_disabled() == Ok(false) && disable_transparent_huge_pages(true).is_ok()
    });
    *BEGAN_SMALL
}

/// Enables the heap for medium sizes, and returns memory to the system whenever keys have shrunk or a burst of large values has
/// ended. Allows huge pages once the keys grow.
pub fn tend(status: Arc<Status>, began_small: bool) -> Pending<'static, ()> {
    Box::pin(async move {
        ALLOCATOR.enable();
        // Startup frees many temporary allocations, whose pages can be returned now.
        collect_everywhere().await;
        // From how many bytes of keys on huge pages are allowed again.
        let mut huge_from = began_small.then_some(HUGE_FROM_BYTES);
        // What keys took at most since memory was last collected, and since it was last defragmented.
        let (mut most, mut fullest) = (0, 0);
        let mut burst = Burst::default();
        let mut overhead = OverheadMeter::new(status.clone());
        loop {
            sleep(LOOK).await;
            if burst.has_ended(ALLOCATOR.take_large_freed_bytes()) {
                collect_everywhere().await;
            }
            if ALLOCATOR.has_surplus() {
                release_heap().await;
            }
            let mut used = status.used_bytes();
            overhead.poll(used);
            let is_small =
                status.tunables().memory_bytes().is_some_and(|bytes| bytes < HUGE_FROM_BUDGET_BYTES);
            if huge_from.take_if(|from| used >= *from && !is_small).is_some() {
                allow_huge_pages(true);
            }
            (most, fullest) = (used.max(most), used.max(fullest));
            if most - used <= SHRUNK_BYTES.max(most / 8) {
                continue;
            }
            used = collect_until_calm(&status).await;
            if used < fullest - fullest / 4 {
                defragment(&status).await;
                fullest = used;
                collect_until_calm(&status).await;
            }
            most = used;
            if began_small {
                // The system would fill up what is left to huge pages, and so take much of it again.
                allow_huge_pages(false);
                huge_from = Some(used + HUGE_FROM_BYTES.max(used / 8));
            }
        }
    })
}

/// Says whether the process may get further huge pages; those that it has stay.
fn allow_huge_pages(allowed: bool) {
    if let Err(error) = disable_transparent_huge_pages(!allowed) {
        tracing::warn!(%error, allowed, "cannot change the transparent huge page setting");
    }
}

/// Collects for as long as keys shrink, and a little longer; what they take then.
async fn collect_until_calm(status: &Status) -> u64 {
    let (mut used, mut calm) = (status.used_bytes(), 0);
    while calm < CALM_LOOKS {
        collect_everywhere().await;
        sleep(LOOK).await;
        let before = std::mem::replace(&mut used, status.used_bytes());
        calm = if used < before - before / 64 { 0 } else { calm + 1 };
    }
    used
}

/// Empties the pages that keys which went have left half used. A new thread has pages of its own and fills them one after the
/// other; the old ones are given back range by range, so that little is there twice.
async fn defragment(status: &Status) {
    let Some(shards) = status.running().map(|running| running.serving.engine.clone()) else { return };
    let (passed, mut passes) = tokio::sync::mpsc::channel(1);
    let copy = move || {
        // Several nodes may be in one process, which has one allocator.
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let _alone = lock(&ONE_AT_A_TIME);
        // The pages of a thread that has ended are as empty as the others, and would be taken over.
        let _fresh = OwnPagesOnly::begin();
        for pass in 0..PASSES {
            shards.memory.defragment(&|address| address / RANGE_BYTES % PASSES == pass);
            collect();
            if passed.blocking_send(()).is_err() {
                return;
            }
        }
    };
    if let Err(error) = std::thread::Builder::new().name("defragment".to_owned()).spawn(copy) {
        tracing::warn!(%error, "cannot start the memory defragmentation thread");
    }
    while passes.recv().await.is_some() {
        collect_everywhere().await;
    }
}

/// Has all workers collect: a thread collects its own pages alone. Each task keeps its thread for a moment, so that others take
/// the rest; a worker that gets none does it before it next sleeps.
async fn collect_everywhere() {
    ASKED.fetch_add(1, Relaxed);
    let tasks = (0..2 * Handle::current().metrics().num_workers()).map(|_| async {
        collect_if_asked();
        std::thread::sleep(Duration::from_micros(200));
    });
    tasks.collect::<JoinSet<()>>().join_all().await;
    release_heap().await;
}

/// Returns the free pages of the heap for medium sizes to the operating system.
async fn release_heap() {
    let mut steps = ALLOCATOR.release();
    while steps.nth(RELEASE_STEPS_PER_YIELD - 1).is_some() {
        tokio::task::yield_now().await;
    }
}

/// Gives back this thread's free pages, if that was asked for since it last did.
pub(crate) fn collect_if_asked() {
    thread_local! {
        static DONE: Cell<u64> = const { Cell::new(0) };
    }
    let asked = ASKED.load(Relaxed);
    if DONE.replace(asked) != asked {
        collect();
    }
}

/// While it lives no thread takes over the pages of threads that have ended; has the option's value before.
struct OwnPagesOnly(c_long);

#[allow(unsafe_code, reason = "the allocator has no safe function for it")]
impl OwnPagesOnly {
    fn begin() -> OwnPagesOnly {
        // SAFETY: an option is a word, and the allocator works with either value of this one.
        unsafe {
            let before = mi_option_get(mi_option_max_segment_reclaim);
            mi_option_set(mi_option_max_segment_reclaim, 0);
            OwnPagesOnly(before)
        }
    }
}

#[allow(unsafe_code, reason = "the allocator has no safe function for it")]
impl Drop for OwnPagesOnly {
    fn drop(&mut self) {
        // SAFETY: as above.
        unsafe { mi_option_set(mi_option_max_segment_reclaim, self.0) }
    }
}

#[allow(unsafe_code, reason = "the allocator has no safe function for it")]
fn collect() {
    // SAFETY: it takes no pointer, frees nothing that is in use, and may be called on any thread.
    unsafe { mi_collect(true) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(unsafe_code, reason = "the allocator has no safe function for it")]
    fn the_purge_options_have_their_documented_defaults() {
        // No neighbouring option has the default 10, so this fails if an update of mimalloc renumbers them.
        for option in [OPTION_PURGE_DELAY, OPTION_ARENA_PURGE_MULTIPLIER] {
            // SAFETY: it only reads a word.
            assert_eq!(unsafe { mi_option_get(option) }, 10, "option {option}");
        }
    }
}
