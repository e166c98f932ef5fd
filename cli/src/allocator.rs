//! The allocator, and giving back to the system what it keeps: by itself it does so only while it is asked for more.

use mimalloc::MiMalloc;
use predis_node::Status;
use std::{sync::Arc, time::Duration};

/// Keys, and what is told of them, are many small pieces that come and go on all threads.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Keys must have shrunk by an eighth, and by so many bytes: collecting goes over all pages.
const SHRUNK_BYTES: u64 = 8 << 20;

/// For so many seconds afterwards it is collected: what was flushed is freed in the background.
const SECONDS: u32 = 4;

/// Gives memory back whenever the node's keys have shrunk.
pub(crate) async fn give_back(status: Arc<Status>) {
    let (mut most, mut owed) = (0, 0);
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
