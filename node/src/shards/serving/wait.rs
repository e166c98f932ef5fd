//! Steps for those who wait for them: a turn is taken for each, or for several, and they are answered once it is over.

use super::{
    asked::{Asked, Call, Refused, Replied, Version},
    gaps::Gaps,
    rests::Withheld,
    serve::Serving,
    turn::Turn,
    work::{Answer, Work},
};
use crate::shards::partitions::Caller;
use predis_shard::Request;
use predis_types::PartitionId;

impl Serving {
    /// Does some work on all of a tenant's keys in a partition.
    ///
    /// # Errors
    /// See [`Refused`].
    pub async fn ask(&self, caller: Caller, partition: PartitionId, work: Work) -> Result<Answer, Refused> {
        self.once(caller, partition, |turn| turn.work(partition, &work)).await
    }

    /// Carries out commands on one partition, one after the other.
    pub async fn commands(
        &self,
        caller: Caller,
        partition: PartitionId,
        calls: &[Call],
    ) -> Vec<Result<Replied, Refused>> {
        let done = self.attempts(caller, partition, calls.len(), |turn, index| {
            let Call { spec, args: owned } = &calls[index];
            let args: Vec<&[u8]> = owned.iter().map(|arg| &arg[..]).collect();
            let request = Request { command: spec, args: &args, owned, hash: turn.hash_of(spec, &args) };
            let (mut replied, mut gaps) = (Replied::default(), Gaps::default());
            let asked = Asked { partition, request, reader: caller.reader, from_copy: false };
            turn.command(&asked, (&mut replied.bytes, &mut replied.long, &mut gaps))?;
            Ok((replied, gaps))
        });
        let mut filled = Vec::with_capacity(calls.len());
        for one in done.await {
            filled.push(match one {
                Ok((mut replied, gaps)) => {
                    let is_whole = self.fill(gaps, (&mut replied.bytes, &mut replied.long)).await;
                    is_whole.then_some(replied).ok_or(Refused::Withheld)
                }
                Err(refused) => Err(refused),
            });
        }
        filled
    }

    /// Watches keys of one partition.
    ///
    /// # Errors
    /// See [`Refused`].
    pub async fn watch(
        &self,
        caller: Caller,
        partition: PartitionId,
        keys: &[&[u8]],
    ) -> Result<Version, Refused> {
        self.once(caller, partition, |turn| turn.watch(partition, keys)).await
    }

    /// Makes one attempt, as [`Serving::attempts`] does.
    pub(super) async fn once<R>(
        &self,
        caller: Caller,
        partition: PartitionId,
        mut attempt: impl FnMut(&mut Turn<'_>) -> Result<R, Refused>,
    ) -> Result<R, Refused> {
        let done = self.attempts(caller, partition, 1, |turn, _| attempt(turn)).await;
        done.into_iter().next().unwrap_or(Err(Refused::TryAgain))
    }

    /// Makes so many attempts on a partition, in order. Waits while a hand-over holds one, and in the end until what was seen
    /// may be told. Once one has to be made elsewhere or again, so do all behind it: they may be on the same key.
    async fn attempts<R>(
        &self,
        caller: Caller,
        partition: PartitionId,
        count: usize,
        mut attempt: impl FnMut(&mut Turn<'_>, usize) -> Result<R, Refused>,
    ) -> Vec<Result<R, Refused>> {
        let since_us = self.partitions.clock.mono_us();
        let mut done: Vec<Result<R, Refused>> = Vec::with_capacity(count);
        while done.len() < count {
            let begun = done.len();
            let (is_held, took_long, rests) = {
                let mut turn = self.turn(caller, self.partitions.clock.mono_us());
                let mut is_held = false;
                while done.len() < count && !is_held && !turn.is_over() {
                    match attempt(&mut turn, done.len()) {
                        Err(Refused::Held) => is_held = true,
                        Err(Refused::Interrupted) => done.push(Err(Refused::Interrupted)),
                        Err(refused) if !refused.is_final() => done.resize_with(count, || Err(refused)),
                        other => done.push(other),
                    }
                }
                (is_held, turn.took_long(), turn.end())
            };
            let refusal = rests.refusal();
            if self.withheld(rests).await.0 != Withheld::Nothing {
                let answered = done[begun..].iter_mut().filter(|one| one.is_ok());
                answered.for_each(|one| *one = Err(refusal));
                done.resize_with(count, || Err(Refused::TryAgain));
            }
            if took_long {
                tokio::task::yield_now().await;
            }
            if is_held && let Err(refused) = self.let_go(partition, since_us).await {
                done.resize_with(count, || Err(refused));
            }
        }
        done
    }
}
