//! The allocator, and giving back to the system what it keeps: by itself it does so only while it is asked for more.

use mimalloc::MiMalloc;
use predis_node::Status;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};
use std::{sync::Arc, time::Duration};

/// Keys, and what is told of them, are many small pieces that come and go on all threads.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Keys must have shrunk by an eighth, and by so many bytes: collecting goes over all pages.
const SHRUNK_BYTES: u64 = 8 << 20;

/// For so many seconds afterwards it is collected: what was flushed is freed in the background.
const SECONDS: u32 = 4;

/// From so many bytes of keys on huge pages pay: fewer misses in the processor's tables, for some MiB that are not used yet.
const HUGE_FROM_BYTES: u64 = 1 << 20;

/// Has the system give no huge pages; whether it would have.
pub(crate) fn begin_small() -> bool {
    transparent_huge_pages_are_disabled() == Ok(false) && disable_transparent_huge_pages(true).is_ok()
}

/// Allows huge pages once the node has keys, and gives memory back whenever these have shrunk.
pub(crate) async fn tend(status: Arc<Status>, began_small: bool) {
    while began_small && status.used_bytes() < HUGE_FROM_BYTES {
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    if began_small && let Err(error) = disable_transparent_huge_pages(false) {
        tracing::warn!(%error, "huge pages cannot be allowed again");
    }
    let (mut most, mut owed) = (status.used_bytes(), 0);
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let used = status.used_bytes();
        most = used.max(most);
        if most - used > SHRUNK_BYTES.max(most / 8) {
            (most, owed) = (used, SECONDS);
        }
        if owed > 0 {
            owed -= 1;
            // A thread collects its own pages alone. Each task keeps its thread for a moment, so that others take the rest.
            for _ in 0..2 * tokio::runtime::Handle::current().metrics().num_workers() {
                tokio::spawn(async {
                    collect();
                    std::thread::sleep(Duration::from_micros(200));
                });
            }
        }
    }
}

#[allow(unsafe_code, reason = "the allocator has no safe function for it")]
fn collect() {
    // SAFETY: it takes no pointer, frees nothing that is in use, and may be called on any thread.
    unsafe { libmimalloc_sys::mi_collect(true) }
}
