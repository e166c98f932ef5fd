//! A single-threaded async runtime, for commands that make only a few calls.

use crate::failure::Failure;
use anyhow::Context;

/// A runtime on this thread alone.
pub fn local_runtime() -> Result<tokio::runtime::Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start").map_err(Failure::failed)
}

/// Runs a command's few calls on this thread.
pub fn block_on<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    Ok(local_runtime()?.block_on(work))
}
