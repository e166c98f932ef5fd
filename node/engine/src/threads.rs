//! Keeps the async runtime responsive while one of its threads does long, synchronous work.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work that blocks this thread. Another thread takes over the runtime's other tasks meanwhile, if there is one.
pub(crate) fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
