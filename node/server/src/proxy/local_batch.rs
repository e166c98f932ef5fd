//! Executes a segment's commands on this node's partitions as one batch, with prefetching and a single reply barrier.
//!
//! The batch ends at the first command that cannot run at once. That command and the later ones get no outcome here.

use super::{
    replies::{Outcome, suppressed_error},
    router::Router,
    segment::Entry,
};
use crate::{connection::buffers, error::Error};
use predis_client::RoutedCommand;
use predis_engine::{Batch, Caller, KeyCommand, PREFETCH_GROUP, ReplyBarrier, ReplyBuffer, Suppressed};
use predis_shard::{Request, Shard};
use smallvec::SmallVec;
use std::{collections::BTreeSet, ops::ControlFlow};

/// The batch ends once its replies have this size, because a buffer's limit for reads from the device is meant for one command.
const MAX_REPLY_BYTES: usize = 1 << 20;

/// A batch whose replies have not passed the reply barrier yet.
pub(super) struct LocalBatch {
    barrier: ReplyBarrier,
    /// Whether it may have kept its thread for long.
    has_ended_early: bool,
}

impl Router<'_> {
    /// Waits until the batch's replies are complete. Returns false if they must not be sent.
    pub(super) async fn release_batch(&self, batch: Option<LocalBatch>, replies: &mut ReplyBuffer) -> bool {
        let Some(LocalBatch { barrier, has_ended_early }) = batch else { return true };
        let executor = &self.server.context.engine.executor;
        let is_complete =
            !replies.has_device_reads() || Box::pin(executor.complete_device_reads(replies)).await;
        let release = match executor.try_release(&barrier) {
            Some(release) => release,
            None => Box::pin(executor.wait_for(barrier)).await,
        };
        if has_ended_early {
            tokio::task::yield_now().await;
        }
        is_complete && release.suppressed == Suppressed::Nothing
    }

    /// Executes local commands from the start of `segment`, and encodes their replies in `replies`.
    pub(super) fn run_batch(
        &self,
        segment: &mut [Entry<'_>],
        replies: &mut ReplyBuffer,
    ) -> Option<LocalBatch> {
        let context = &self.server.context;
        let topology = context.topology.load();
        let mut local: SmallVec<[&mut Entry<'_>; PREFETCH_GROUP]> = segment
            .iter_mut()
            .filter(|entry| topology.primary(entry.command.partition) == Some(context.node()))
            .take_while(|entry| !entry.command.spec.runs_script())
            .collect();
        if local.is_empty() {
            return None;
        }
        // A long command, or a wait for a commit, must overlap with the round trip to the other nodes.
        let caller = Caller { may_block: false, ..self.caller };
        let mut batch = context.engine.executor.batch(caller, context.clock.mono_us());
        if batch.waits_for_commits() {
            return None;
        }
        replies.bytes = buffers::acquire();
        let flow =
            local.chunks_mut(PREFETCH_GROUP).try_for_each(|group| self.run_group(&mut batch, group, replies));
        let writes = local.iter().filter(|entry| entry.is_batched() && entry.command.spec.may_write());
        self.session.record_writes(writes.map(|entry| entry.command.partition));
        Some(LocalBatch { barrier: batch.finish(), has_ended_early: flow.is_break() })
    }

    fn run_group(
        &self,
        batch: &mut Batch<'_>,
        group: &mut [&mut Entry<'_>],
        replies: &mut ReplyBuffer,
    ) -> ControlFlow<()> {
        let keys: SmallVec<[_; PREFETCH_GROUP]> = group
            .iter()
            .map(|Entry { command, .. }| (command.partition, batch.hash_of(command.spec, command.args)))
            .collect();
        batch.prefetch(keys.iter().copied());
        for (entry, (partition, hash)) in group.iter_mut().zip(keys) {
            if let Err(exceeded) = self.identity.tenant_state.admit(self.now_us) {
                entry.outcome = Some(Outcome::Rejected(Error::OverQuota(exceeded)));
                continue;
            }
            entry.is_charged = true;
            let RoutedCommand { spec, args, .. } = entry.command;
            let command = KeyCommand {
                partition,
                request: Request { command: spec, args, owned: &[], hash },
                tracked_reader: self.caller.tracked_reader,
                may_use_replica: false,
            };
            let start = replies.bytes.len();
            if batch.execute(&command, replies).is_err() {
                return ControlFlow::Break(());
            }
            entry.outcome = Some(Outcome::Batched(start..replies.bytes.len()));
            if batch.must_end() || Shard::takes_long(spec.id) || replies.size_from(0) >= MAX_REPLY_BYTES {
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    /// Withdraws the batch's replies. A command that is safe to repeat is left to be executed again, and the others get errors.
    #[cold]
    pub(super) fn suppress_batch(&self, segment: &mut [Entry<'_>]) {
        // A later write may survive, and then a repeated command would run after it.
        let mut written_later = BTreeSet::new();
        for entry in segment.iter_mut().rev().filter(|entry| entry.is_batched()) {
            let RoutedCommand { spec, args, partition } = entry.command;
            let may_repeat = !written_later.contains(&partition) && self.upstream.may_repeat(spec, args);
            entry.outcome = (!may_repeat).then(|| Outcome::Rejected(suppressed_error(spec)));
            if spec.may_write() {
                written_later.insert(partition);
            }
        }
    }
}
