//! Keeps the async runtime responsive while one of its threads does long, synchronous work.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work that blocks this thread. Another thread takes over the runtime's other tasks meanwhile, if there is one.
pub(crate) fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Frees memory on a thread for blocking work, if the runtime has several threads. The simulator's has one.
pub(crate) fn free_in_background(memory: Box<dyn Send>) {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            runtime.spawn_blocking(move || drop(memory));
        }
        _ => drop(memory),
    }
}
