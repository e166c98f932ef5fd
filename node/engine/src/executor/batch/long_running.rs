//! Operations that run long. They check the shard out of its partition, so that they hold neither its lock nor a worker.

use super::Batch;
use crate::threads::block_in_place;
use crate::{
    executor::{
        operation::{Operation, Output},
        request::{KeyCommand, Rejection},
        serve::Executor,
    },
    partitions::{Caller, LongScript, Waiters},
};
use predis_types::{Epoch, PartitionId};
use std::sync::Arc;

/// A turn that ends its operation when it is dropped, so that a cancelled task never leaves a partition occupied.
pub(in crate::executor) struct Occupying<'a> {
    pub(in crate::executor) batch: Batch<'a>,
    pub(in crate::executor) partition: PartitionId,
}

impl Drop for Occupying<'_> {
    fn drop(&mut self) {
        if self.batch.is_suspended() {
            // It fails only where nothing is left to end.
            let _ = self.batch.run(self.partition, false, |_| Ok(()), || 0);
        }
    }
}

impl Executor {
    /// Occupies a partition as a long command does, until `work` resolves. Simulated commands take their time this way.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn occupy(
        &self,
        caller: Caller,
        partition: PartitionId,
        work: impl Future<Output = ()>,
    ) -> Result<(), Rejection> {
        let mut occupying =
            Occupying { batch: self.batch(caller, self.partitions.clock.mono_us()), partition };
        occupying.batch.check_out(partition, false)?;
        work.await;
        occupying.batch.run(partition, false, |_| Ok(()), || 0)
    }
}

impl Batch<'_> {
    /// [`Batch::execute`] for a command that is expected to run long.
    #[cold]
    pub(super) fn long_command(
        &mut self,
        asked: &KeyCommand<'_>,
        (bytes, long, gaps): Output<'_>,
    ) -> Result<(), Rejection> {
        let caller = Caller { tracked_reader: asked.tracked_reader, ..self.caller };
        let (start, long_count) = (bytes.len(), long.len());
        let operation = |operation: &mut Operation<'_>| {
            let is_admitted = operation.admits(&asked.request);
            (
                is_admitted
                    .then(|| operation.execute(&caller, &asked.request, (bytes, long, gaps)))
                    .ok_or(Rejection::OutOfMemory),
                None,
            )
        };
        let done = self.run_unlocked(asked.partition, asked.writes(), operation, || asked.size_bytes());
        if done.is_err() {
            bytes.truncate(start);
            long.truncate(long_count);
            gaps.discard_from(start, long_count);
        }
        done
    }

    /// [`Batch::run_resumable`], with the lock released while `work` runs.
    pub(in crate::executor) fn run_unlocked<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        work: impl FnOnce(&mut Operation<'_>) -> (Result<R, Rejection>, Option<Arc<LongScript>>),
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        let (epoch, rng) = self.check_out(id, writes)?;
        let tenant = self.caller.tenant;
        let outcome = self.checkout.as_deref_mut().and_then(|checkout| {
            let mut operation = Operation {
                executor: self.executor,
                partition: id,
                epoch,
                cx: self.now.context(tenant, rng, checkout.pools.get(tenant)?),
                shard: &mut checkout.shard,
                effects: &mut self.effects,
                // Blocked commands are served when the shard is back.
                waiters: &mut Waiters::default(),
            };
            Some(block_in_place(|| work(&mut operation)))
        });
        self.barrier.ran_long = true;
        self.run_resumable(id, writes, |_| outcome.unwrap_or((Err(Rejection::TryAgain), None)), size_bytes)
    }

    /// Begins an operation, or resumes a paused script, and checks the shard out. Returns the epoch and a random word.
    fn check_out(&mut self, id: PartitionId, writes: bool) -> Result<(Epoch, u64), Rejection> {
        let partitions = &self.executor.partitions;
        let mut guarded = partitions.get(id).ok_or(Rejection::ClusterDown)?.lock();
        self.look_up_anew();
        let epoch = match self.paused.clone() {
            None => self.begin(&guarded, writes)?,
            Some(script) => {
                let epoch = self.go_on(&mut guarded)?;
                (guarded.script, self.paused) = (Some(script.clone()), Some(script));
                epoch
            }
        };
        // A replica may be assigned while the operation runs.
        self.effects.draft.get_or_insert_default();
        let rng = guarded.random();
        if let Some((copy, pool)) = guarded.replica.as_mut().zip(self.table.pool(self.caller.tenant)) {
            copy.on(self.caller.tenant, pool, self.now, rng);
        }
        self.checkout = guarded.check_out(partitions.empty_shard(id), partitions.clock.mono_us());
        Ok((epoch, rng))
    }
}
