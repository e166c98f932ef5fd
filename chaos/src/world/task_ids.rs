//! Makes a run independent of the runs before it in the same process.
//!
//! Tokio numbers tasks by a counter of the process, and a runtime that is dropped drops its tasks in an order
//! that depends on those numbers modulo a few. A crashed host closes its connections in that order, and every
//! closing is a message with a latency of its own: so the numbers show in the trace. Each run therefore begins
//! at a number that is a multiple of [`ALIGNMENT`], and only one run is under way at a time.

use predis_types::lock;
use std::sync::{Mutex, MutexGuard};

/// A multiple of the number of shards in the task list of a single-threaded tokio runtime.
const ALIGNMENT: u64 = 64;

static RUN: Mutex<()> = Mutex::new(());

/// Waits for the current run to end, and aligns the task ids. Hold the guard for the whole run.
pub fn exclusive_run() -> MutexGuard<'static, ()> {
    // A run that panicked is over as well.
    let guard = lock(&RUN);
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.expect("a runtime without drivers needs nothing of the system");
    let next = || {
        let id = runtime.block_on(async { tokio::spawn(async { tokio::task::id() }).await });
        id.ok().and_then(|id| id.to_string().parse::<u64>().ok())
    };
    while next().is_some_and(|id| (id + 1) % ALIGNMENT != 0) {}
    guard
}
