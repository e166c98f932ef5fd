//! Steps for those who wait for them: a turn is taken for each, or for several, and they are answered once it is over.

use super::{
    barrier::Suppressed,
    batch::Batch,
    device_reads::DeviceReads,
    keyspace::{KeyspaceCommand, KeyspaceReply},
    request::{KeyCommand, OwnedCommand, Rejection, ReplyBuffer, WatchVersion},
    serve::Executor,
};
use crate::partitions::Caller;
use predis_shard::Request;
use predis_types::PartitionId;

impl Executor {
    /// Does some work on all of a tenant's keys in a partition.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn execute_on_keyspace(
        &self,
        caller: Caller,
        partition: PartitionId,
        work: KeyspaceCommand,
    ) -> Result<KeyspaceReply, Rejection> {
        self.once(caller, partition, |batch| batch.execute_on_keyspace(partition, &work)).await
    }

    /// Carries out commands on one partition, one after the other.
    pub async fn execute_all(
        &self,
        caller: Caller,
        partition: PartitionId,
        calls: &[OwnedCommand],
    ) -> Vec<Result<ReplyBuffer, Rejection>> {
        let done = self.attempts(caller, partition, calls.len(), |batch, index| {
            let OwnedCommand { spec, args: owned } = &calls[index];
            let args: Vec<&[u8]> = owned.iter().map(|arg| &arg[..]).collect();
            let request = Request { command: spec, args: &args, owned, hash: batch.hash_of(spec, &args) };
            let (mut replied, mut gaps) = (ReplyBuffer::default(), DeviceReads::default());
            let asked = KeyCommand {
                partition,
                request,
                tracked_reader: caller.tracked_reader,
                may_use_replica: false,
            };
            batch.execute(&asked, (&mut replied.bytes, &mut replied.long, &mut gaps))?;
            Ok((replied, gaps))
        });
        let mut filled = Vec::with_capacity(calls.len());
        for one in done.await {
            filled.push(match one {
                Ok((mut replied, gaps)) => {
                    let is_whole =
                        self.complete_device_reads(gaps, (&mut replied.bytes, &mut replied.long)).await;
                    is_whole.then_some(replied).ok_or(Rejection::Suppressed)
                }
                Err(refused) => Err(refused),
            });
        }
        filled
    }

    /// Watches keys of one partition.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn watch(
        &self,
        caller: Caller,
        partition: PartitionId,
        keys: &[&[u8]],
    ) -> Result<WatchVersion, Rejection> {
        self.once(caller, partition, |batch| batch.watch(partition, keys)).await
    }

    /// Makes one attempt, as [`NodeState::attempts`] does.
    pub(super) async fn once<R>(
        &self,
        caller: Caller,
        partition: PartitionId,
        mut attempt: impl FnMut(&mut Batch<'_>) -> Result<R, Rejection>,
    ) -> Result<R, Rejection> {
        let done = self.attempts(caller, partition, 1, |batch, _| attempt(batch)).await;
        done.into_iter().next().unwrap_or(Err(Rejection::TryAgain))
    }

    /// Makes so many attempts on a partition, in order. Waits while a hand-over holds one, and in the end until what was seen
    /// may be told. Once one has to be made elsewhere or again, so do all behind it: they may be on the same key.
    async fn attempts<R>(
        &self,
        caller: Caller,
        partition: PartitionId,
        count: usize,
        mut attempt: impl FnMut(&mut Batch<'_>, usize) -> Result<R, Rejection>,
    ) -> Vec<Result<R, Rejection>> {
        let since_us = self.partitions.clock.mono_us();
        let mut done: Vec<Result<R, Rejection>> = Vec::with_capacity(count);
        while done.len() < count {
            let begun = done.len();
            let (is_held, took_long, barrier) = {
                let mut batch = self.batch(caller, self.partitions.clock.mono_us());
                let mut is_held = false;
                while done.len() < count && !is_held && !batch.must_end() {
                    match attempt(&mut batch, done.len()) {
                        Err(Rejection::Wait) => is_held = true,
                        Err(Rejection::Interrupted) => done.push(Err(Rejection::Interrupted)),
                        Err(refused) if !refused.is_final() => done.resize_with(count, || Err(refused)),
                        other => done.push(other),
                    }
                }
                (is_held, batch.took_long(), batch.finish())
            };
            let refusal = barrier.refusal();
            if self.wait_for(barrier).await.0 != Suppressed::Nothing {
                let answered = done[begun..].iter_mut().filter(|one| one.is_ok());
                answered.for_each(|one| *one = Err(refusal));
                done.resize_with(count, || Err(Rejection::TryAgain));
            }
            if took_long {
                tokio::task::yield_now().await;
            }
            if is_held && let Err(refused) = self.wait_for_partition(partition, since_us).await {
                done.resize_with(count, || Err(refused));
            }
        }
        done
    }
}
