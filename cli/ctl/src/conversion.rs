//! Runs a conversion of `predis_convert` on another thread, and shows its progress.

use crate::bar::Steps;
use anyhow::{Result, ensure};
use predis_convert::{OnProgress, Progress};
use std::sync::Arc;

/// Runs `work`, which `verb` describes. Dropping the future cancels it.
pub(crate) async fn run<T: Send + 'static>(
    verb: &'static str,
    quiet: bool,
    work: impl FnOnce(OnProgress<'_>) -> Result<T> + Send + 'static,
) -> Result<T> {
    let is_awaited = Arc::new(());
    let still_awaited = Arc::downgrade(&is_awaited);
    let task = tokio::task::spawn_blocking(move || {
        let mut steps = None;
        let result = work(&mut |Progress { position, size }| {
            ensure!(still_awaited.strong_count() > 0, "cancelled");
            let steps = steps.get_or_insert_with(|| Steps::new(size, "{bar:30} {percent}%, {msg}", quiet));
            steps.show(position, format!("{verb}, {} of {} MiB", position >> 20, size >> 20));
            Ok(())
        });
        steps.iter().for_each(Steps::end);
        result
    });
    task.await?
}
