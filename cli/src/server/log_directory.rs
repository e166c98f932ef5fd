//! Applies `append_log_dir`.

use crate::config::File;
use anyhow::{Context, Result};
use predis_io::{Directory, FileDirectory};
use predis_node::Io;
use std::sync::Arc;

/// Gives a node the configured directory for its append-only log.
pub(crate) async fn attach(io: &mut Io, file: &File) -> Result<()> {
    if let Some(path) = &file.append_log_dir {
        let directory = FileDirectory::new(std::path::absolute(path)?);
        // A wrong path should stop the start, rather than the writes on the day when the log is turned on.
        directory.lock().await.context("cannot use --append-log-dir")?;
        io.log_directory = Arc::new(directory);
    }
    Ok(())
}
