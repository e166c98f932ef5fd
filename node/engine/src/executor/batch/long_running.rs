//! Operations that are expected to run long. They check the shard out of its partition and run without the lock, so that they
//! delay only the clients of that partition.

use super::{Batch, Outcome};
use crate::{
    executor::{Executor, KeyCommand, Rejection, ReplyBuffer, operation::Operation},
    partitions::{Caller, LockScope, LockTable, Waiters},
    threads::block_in_place,
};
use predis_shard::Context;
use predis_types::{Epoch, PartitionId};

/// Holds a batch, and ends its suspended operation when dropped, so that a cancelled task never leaves a partition occupied.
pub(in crate::executor) struct SuspendGuard<'a> {
    pub(in crate::executor) batch: Batch<'a>,
    pub(in crate::executor) partition: PartitionId,
}

impl Drop for SuspendGuard<'_> {
    fn drop(&mut self) {
        if self.batch.is_suspended() {
            let end = |operation: &mut Operation<'_>| {
                operation.commit();
                Ok(())
            };
            // This fails only if the replica is gone, and then there is nothing left to end.
            let _ = self.batch.run(self.partition, false, LockScope::nothing, end, || 0);
        }
    }
}

impl Executor {
    /// Occupies a partition as a long command does, until `duration` resolves. The simulator uses this to make a command take
    /// simulated time.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn occupy(
        &self,
        caller: Caller,
        partition: PartitionId,
        duration: impl Future<Output = ()>,
    ) -> Result<(), Rejection> {
        let mut guard =
            SuspendGuard { batch: self.batch(caller, self.partitions.clock.mono_us()), partition };
        guard.batch.check_out(partition, false, LockScope::nothing)?;
        duration.await;
        guard.batch.run(partition, false, LockScope::nothing, |_| Ok(()), || 0)
    }
}

impl Batch<'_> {
    /// Like [`Batch::execute`], for a command that is expected to run long.
    #[cold]
    pub(super) fn execute_unlocked(
        &mut self,
        command: &KeyCommand<'_>,
        replies: &mut ReplyBuffer,
    ) -> Result<(), Rejection> {
        let caller = Caller { tracked_reader: command.tracked_reader, ..self.caller };
        let start = replies.bytes.len();
        let execute = |operation: &mut Operation<'_>| {
            Outcome::Done(operation.admit_and_execute(&caller, &command.request, replies))
        };
        let result = self.run_unlocked(
            command.partition,
            command.writes(),
            || command.scope(),
            execute,
            || command.size_bytes(),
        );
        // The partition may have failed over while the command ran, after its reply was buffered.
        if result.is_err() {
            replies.truncate(start);
        }
        result
    }

    /// Like [`Batch::run_resumable`], but releases the partition's lock while `body` runs.
    pub(in crate::executor) fn run_unlocked<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        scope: impl FnOnce() -> LockScope,
        body: impl FnOnce(&mut Operation<'_>) -> Outcome<R>,
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Rejection> {
        let (epoch, rng) = self.check_out(id, writes, scope)?;
        let tenant = self.caller.tenant;
        let outcome = self.checkout.as_deref_mut().and_then(|checkout| {
            let mut operation = Operation {
                executor: self.executor,
                partition: id,
                epoch,
                cx: Context {
                    source: self.caller.source(),
                    ..self.now.context(tenant, rng, checkout.pools.get(tenant)?)
                },
                shard: &mut checkout.shard,
                effects: &mut self.effects,
                // Blocked clients are served when the shard is checked in again.
                waiters: &mut Waiters::default(),
                locks: &LockTable::default(),
            };
            Some(block_in_place(|| body(&mut operation)))
        });
        self.barrier.ran_long = true;
        // Resuming the operation checks the shard in, and replicates the effects that `body` left in the buffer.
        self.run_resumable(
            id,
            writes,
            LockScope::nothing,
            |_| outcome.unwrap_or(Outcome::Done(Err(Rejection::TryAgain))),
            size_bytes,
        )
    }

    /// Begins an operation, or resumes a paused script, and checks the shard out. Returns the epoch and a random seed.
    fn check_out(
        &mut self,
        id: PartitionId,
        writes: bool,
        scope: impl FnOnce() -> LockScope,
    ) -> Result<(Epoch, u64), Rejection> {
        let partitions = &self.executor.partitions;
        let mut locked = partitions.get(id).ok_or(Rejection::ClusterDown)?.lock();
        self.refresh_tenants();
        let epoch = match self.paused.clone() {
            None => self.begin(&locked, writes, scope)?,
            Some(script) => {
                let epoch = self.resume(&mut locked)?;
                // The script stays registered while its command runs, so that SCRIPT KILL can find it.
                locked.script = Some(script.clone());
                self.paused = Some(script);
                epoch
            }
        };
        // A replica may be assigned while the operation runs, so the effects are encoded even if there is none now.
        self.effects.draft.get_or_insert_default();
        let rng = locked.random();
        if let Some((replica, pool)) = locked.replica.as_mut().zip(self.tenants.pool(self.caller.tenant)) {
            // This moves the tenant's keys to its current eviction pool, which the checkout then takes along.
            replica.shard_and_context(self.caller.tenant, pool, self.now, rng);
        }
        self.checkout = locked.check_out(partitions.empty_shard(id), partitions.clock.mono_us());
        Ok((epoch, rng))
    }
}
