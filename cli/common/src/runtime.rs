//! A single-threaded async runtime, for commands that make only a few calls.

use crate::failure::Failure;
use anyhow::Context;

/// Creates a runtime that runs on the current thread.
pub fn local_runtime() -> Result<tokio::runtime::Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the async runtime").map_err(Failure::failed)
}

/// Runs `work` to completion on a new single-threaded runtime.
pub fn block_on<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    Ok(local_runtime()?.block_on(work))
}
