//! Ends the process when one of a node's threads panics.
//!
//! A panic in the middle of an operation leaves a shard with changes that its replicas and the append-only log lack. Tokio
//! would end only the task, and unwinding would release the partition to other clients. A panic hook runs before
//! unwinding, while the thread still has the partition to itself. Aborting there means that nothing can serve, save or log the
//! half-changed data, and it costs requests nothing. To the cluster, the panic is a crash.

use predis_types::planted::{self, Bug};
use std::{
    panic::{self, PanicHookInfo},
    process, thread,
    time::Duration,
};

/// How long reporting a panic may take. The log may be a pipe that nobody reads, or a file on a disk that hangs.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The name of the thread of a standalone node's built-in trainer.
pub const TRAINER_THREAD: &str = "predis-trainer";

/// The name of the threads of a standalone node's built-in console.
pub const CONSOLE_THREAD: &str = "predis-console";

/// The name prefixes of the threads of trainers and consoles that share a process with nodes. They never access a partition, so
/// their failure must not stop the cache. The console's database panics on damaged files, and the console recovers from that.
const AUXILIARY_THREADS: [&str; 6] =
    [TRAINER_THREAD, "model-search", CONSOLE_THREAD, "ops-store", "sled-io-", "log flusher"];

/// Tokio panics with this text if a task polls a timer while a stopping node drops its runtimes. That happens at an
/// `await`, where no lock is held, and amounts to the cancellation that the task was about to get anyway.
const RUNTIME_SHUTTING_DOWN: &str = "context was found, but it is being shutdown.";

/// Returns true if a panic on the current thread must end the process.
pub fn is_fatal(info: &PanicHookInfo<'_>) -> bool {
    let is_auxiliary = |name: &str| AUXILIARY_THREADS.iter().any(|prefix| name.starts_with(prefix));
    !thread::current().name().is_some_and(is_auxiliary)
        && !info.to_string().ends_with(RUNTIME_SHUTTING_DOWN)
        && !planted::active(Bug::PanicIgnored)
}

/// Makes every [fatal](is_fatal) panic abort the process. A program that runs nodes must call this before it boots one.
pub fn abort_on_panic() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if !is_fatal(info) {
            return print(info);
        }
        // This thread aborts the process if reporting blocks. If it cannot be started, the report is still worth that risk.
        let _ = thread::Builder::new().spawn(|| {
            thread::sleep(REPORT_TIMEOUT);
            process::abort();
        });
        print(info);
        // A daemon has no standard error, so the panic also goes to the log.
        tracing::error!(panic = info.to_string(), "aborting without saving, because of a bug in Predis");
        // Unlike `exit`, this runs no exit handlers, which could wait for the locks that this thread holds.
        process::abort();
    }));
}
