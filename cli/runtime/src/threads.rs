//! Builds the Tokio runtime of a node so that one long-running task cannot stall the others.
//!
//! The Tokio worker that polls sockets and timers also runs the task that became ready, and wakes another worker only
//! if there is more work. Until that task yields, nothing polls. Copying a large value can take half a second, which
//! would delay lease renewals, Raft messages and all other clients for as long. A watchdog therefore wakes another
//! worker periodically, and the runtime has at least two workers by default.

mod watch;

use anyhow::Context;
use std::{env, future::pending, sync::Arc, thread, time::Duration};
use tokio::runtime::{Builder, Runtime};
use watch::Watch;

/// Linux extends every sleep by this much.
const TIMER_SLACK: Duration = Duration::from_micros(50);

/// A sleep of zero would return at once.
const SHORTEST_SLEEP: Duration = Duration::from_nanos(1);

/// Starts threads of this name, which end with the runtime: one a core, but two at least, or as many as `TOKIO_WORKER_THREADS`
/// says.
pub fn start(name: &str) -> anyhow::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    let one_core = thread::available_parallelism().is_ok_and(|cores| cores.get() == 1);
    if one_core && env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(2);
    }
    let watch = Arc::new(Watch::new().context("cannot make a timer")?);
    let (parks, unparks) = (watch.clone(), watch.clone());
    builder.on_thread_unpark(move || unparks.woke());
    builder.on_thread_park(move || {
        crate::allocator::collect_if_asked();
        parks.sleeps();
        if let Some(delay) = predis_server::coalescing_delay() {
            thread::sleep(delay.saturating_sub(TIMER_SLACK).max(SHORTEST_SLEEP));
        }
    });
    let runtime = builder.thread_name(name).enable_all().build().context("cannot start threads")?;
    watch.begin(runtime.metrics().num_workers());
    let ends = EndsWatch(watch.clone());
    runtime.spawn(async move {
        let _ends = ends;
        pending::<()>().await;
    });
    let workers = runtime.handle().clone();
    let wake = move || {
        while watch.wait_for_long_work() {
            workers.spawn(async {});
        }
    };
    thread::Builder::new().name(format!("{name}-wake")).spawn(wake).context("cannot start threads")?;
    Ok(runtime)
}

/// Is dropped with the runtime.
struct EndsWatch(Arc<Watch>);

impl Drop for EndsWatch {
    fn drop(&mut self) {
        self.0.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn timers_go_on_while_a_task_keeps_its_thread() {
        let runtime = start("test").unwrap();
        let (rang, ringing) = mpsc::channel();
        // Both workers wait by now, and whoever is woken by the first timer keeps its thread until the second one.
        let keeps = runtime.spawn(async move {
            tokio::time::sleep(Duration::from_millis(50)).await;
            ringing.recv_timeout(Duration::from_secs(10))
        });
        runtime.spawn(async move {
            tokio::time::sleep(Duration::from_millis(100)).await;
            rang.send(())
        });
        runtime.block_on(keeps).unwrap().expect("nobody waited for the second timer");
    }
}
