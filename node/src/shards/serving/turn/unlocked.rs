//! Operations that run long. They check the shard out of its partition, so that they hold neither its lock nor a worker.

use super::Turn;
use crate::planes::block_in_place;
use crate::shards::{
    partitions::{Caller, LongScript, Waiters},
    serving::{
        asked::{Asked, Refused},
        serve::Serving,
        step::{Output, Step},
    },
};
use predis_types::{Epoch, PartitionId};
use std::sync::Arc;

/// A turn that ends its operation when it is dropped, so that a cancelled task never leaves a partition occupied.
pub(in crate::shards::serving) struct Occupying<'a> {
    pub(in crate::shards::serving) turn: Turn<'a>,
    pub(in crate::shards::serving) partition: PartitionId,
}

impl Drop for Occupying<'_> {
    fn drop(&mut self) {
        if self.turn.is_suspended() {
            // It fails only where nothing is left to end.
            let _ = self.turn.serve(self.partition, false, |_| Ok(()), || 0);
        }
    }
}

impl Serving {
    /// Occupies a partition as a long command does, until `work` resolves. Simulated commands take their time this way.
    ///
    /// # Errors
    /// See [`Refused`].
    pub async fn occupy(
        &self,
        caller: Caller,
        partition: PartitionId,
        work: impl Future<Output = ()>,
    ) -> Result<(), Refused> {
        let mut occupying = Occupying { turn: self.turn(caller, self.partitions.clock.mono_us()), partition };
        occupying.turn.check_out(partition, false)?;
        work.await;
        occupying.turn.serve(partition, false, |_| Ok(()), || 0)
    }
}

impl Turn<'_> {
    /// [`Turn::command`] for a command that is expected to run long.
    #[cold]
    pub(super) fn long_command(
        &mut self,
        asked: &Asked<'_>,
        (bytes, long, gaps): Output<'_>,
    ) -> Result<(), Refused> {
        let caller = Caller { reader: asked.reader, ..self.caller };
        let (start, long_count) = (bytes.len(), long.len());
        let step = |step: &mut Step<'_>| {
            let is_admitted = step.admits(&asked.request);
            (
                is_admitted
                    .then(|| step.answer(&caller, &asked.request, (bytes, long, gaps)))
                    .ok_or(Refused::NoRoom),
                None,
            )
        };
        let done = self.serve_unlocked(asked.partition, asked.writes(), step, || asked.size_bytes());
        if done.is_err() {
            bytes.truncate(start);
            long.truncate(long_count);
            gaps.discard_from(start, long_count);
        }
        done
    }

    /// [`Turn::serve_on`], with the lock released while `work` runs.
    pub(in crate::shards::serving) fn serve_unlocked<R>(
        &mut self,
        id: PartitionId,
        writes: bool,
        work: impl FnOnce(&mut Step<'_>) -> (Result<R, Refused>, Option<Arc<LongScript>>),
        size_bytes: impl FnOnce() -> usize,
    ) -> Result<R, Refused> {
        let (epoch, rng) = self.check_out(id, writes)?;
        let tenant = self.caller.tenant;
        let outcome = self.checkout.as_deref_mut().and_then(|checkout| {
            let mut step = Step {
                serving: self.serving,
                partition: id,
                epoch,
                cx: self.now.context(tenant, rng, checkout.pools.get(tenant)?),
                shard: &mut checkout.shard,
                ledger: &mut self.ledger,
                // Blocked commands are served when the shard is back.
                waiters: &mut Waiters::default(),
            };
            Some(block_in_place(|| work(&mut step)))
        });
        self.rests.ran_long = true;
        self.serve_on(id, writes, |_| outcome.unwrap_or((Err(Refused::TryAgain), None)), size_bytes)
    }

    /// Begins an operation, or resumes a paused script, and checks the shard out. Returns the epoch and a random word.
    fn check_out(&mut self, id: PartitionId, writes: bool) -> Result<(Epoch, u64), Refused> {
        let partitions = &self.serving.partitions;
        let mut guarded = partitions.get(id).ok_or(Refused::ClusterDown)?.lock();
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
        self.ledger.draft.get_or_insert_default();
        let rng = guarded.random();
        if let Some((copy, pool)) = guarded.copy.as_mut().zip(self.table.pool(self.caller.tenant)) {
            copy.on(self.caller.tenant, pool, self.now, rng);
        }
        self.checkout = guarded.check_out(partitions.empty_shard(id), partitions.clock.mono_us());
        Ok((epoch, rng))
    }
}
