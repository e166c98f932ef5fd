//! Frees large amounts of memory outside the partition's lock.
//!
//! Freeing a collection with 100 million elements takes far longer than a command may hold the lock. A shard has no
//! threads, so it passes such memory to a function that the node provides.

/// Drops its argument, preferably on another thread.
pub type Reclaimer = fn(Box<dyn Send>);

/// Less memory than this is freed at once, which is cheaper than waking a thread.
const MIN_BYTES: u64 = 4 << 20;

/// Returns the reclaimer if memory of this size is worth passing to it.
pub(crate) fn for_size(reclaimer: Option<Reclaimer>, size_bytes: u64) -> Option<Reclaimer> {
    reclaimer.filter(|_| size_bytes >= MIN_BYTES)
}
