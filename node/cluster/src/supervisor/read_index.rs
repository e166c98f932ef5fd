//! Batches ReadIndex rounds: all callers that arrive during one round share the next.
//!
//! A caller never gets the result of a round that began before its call, or a deposed leader could grant a lease (rule R3 in
//! `node/replica/src/lease/mod.rs`).

use predis_raft::MetaRaft;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// A handle to the task that confirms Raft leadership with ReadIndex rounds.
#[derive(Clone)]
pub(super) struct ReadIndexBatcher(mpsc::UnboundedSender<oneshot::Sender<bool>>);

impl ReadIndexBatcher {
    /// Spawns the task that runs ReadIndex rounds, one at a time. A round fails if it exceeds `timeout`.
    pub(super) fn start(meta: MetaRaft, timeout: Duration) -> ReadIndexBatcher {
        let (sender, mut waiting) = mpsc::unbounded_channel::<oneshot::Sender<bool>>();
        tokio::spawn(async move {
            while let Some(first) = waiting.recv().await {
                let mut callers = vec![first];
                while let Ok(caller) = waiting.try_recv() {
                    callers.push(caller);
                }
                let round = tokio::time::timeout(timeout, meta.confirm_leadership()).await;
                let confirmed = matches!(round, Ok(Ok(_)));
                for caller in callers {
                    // The caller may have been cancelled.
                    let _ = caller.send(confirmed);
                }
            }
        });
        ReadIndexBatcher(sender)
    }

    /// Returns true if a majority confirms this member's leadership in a round that begins after this call.
    pub(super) async fn confirm(&self) -> bool {
        let (sender, result) = oneshot::channel();
        self.0.send(sender).is_ok() && result.await.unwrap_or(false)
    }
}
