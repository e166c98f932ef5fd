//! Replies of a turn that are in the output already: counted, and taken back where they may not be given.

use super::{Few, Requests, elapsed_ns};
use crate::connection::Connection;
use crate::error::Error;
use predis_engine::{ReplyBarrier, Suppressed};
use predis_resp::{CommandSpec, Flag};
use predis_shard::Long;
use predis_types::PartitionId;

/// A command that has its reply in the output.
pub(super) struct Said {
    pub(super) spec: &'static CommandSpec,
    pub(super) partition: PartitionId,
    /// Where its reply begins.
    pub(super) start: usize,
    /// Whether it was carried out, and not refused.
    pub(super) executed: bool,
}

impl Connection {
    /// Waits until the replies of a turn are whole and may be given; see [`predis_engine::NodeContext::wait_for`].
    #[inline]
    pub(super) async fn withheld(&mut self, rests: ReplyBarrier) -> (Suppressed, u64) {
        let context = &self.server.context.engine.executor;
        if !self.gaps.is_empty()
            && !context
                .complete_device_reads(std::mem::take(&mut self.gaps), (&mut self.output, &mut self.long))
                .await
        {
            return (Suppressed::All, self.now_us());
        }
        context.wait_for(rests).await
    }

    /// Counts what was carried out of the requests before the next one, and takes back the replies that may not be given.
    pub(super) fn settle(
        &mut self,
        (requests, next): (&Requests<'_>, usize),
        said: &mut Few<Said>,
        withheld: &Suppressed,
        (since_us, now_us): (&mut u64, u64),
    ) {
        if said.is_empty() {
            return;
        }
        let executed = |said: &&Said| said.executed;
        let count = said.iter().filter(executed).count() as u64;
        if let Some(last) = said.iter().rfind(executed) {
            let nanos = elapsed_ns(since_us, now_us) / count.max(1);
            self.observe(said.len(), nanos * count / 1000, |at| {
                let one = said.get(at).filter(executed)?;
                Some((one.spec, requests.get(next - said.len() + at), &self.output[one.start..]))
            });
            self.trace = None;
            self.countdown.pass(said.len(), &self.server.collector, |at| {
                let (one, args) = (&said[at], requests.get(next - said.len() + at));
                if one.executed {
                    self.server.collect(
                        self.session.tenant(),
                        (one.spec, args),
                        &self.output[one.start..],
                        nanos,
                    );
                }
            });
            self.session.note_commands(last.spec.id, count);
            let writes = said.iter().filter(|said| said.executed && said.spec.flags.contains(Flag::Write));
            self.session.note_writes(writes.map(|said| said.partition));
            let alike =
                |one: &Said, other: &Said| one.spec.id == other.spec.id && one.executed == other.executed;
            for run in said.chunk_by(alike).filter(|run| run[0].executed) {
                self.count(run[0].spec.id, run.len() as u64, nanos);
            }
        }
        for said in said.iter().filter(executed) {
            self.note_error(said.spec, said.start);
        }
        if *withheld != Suppressed::Nothing {
            self.take_back(said, withheld);
        }
        said.clear();
    }

    /// Writes the output anew, without the replies that may not be given.
    fn take_back(&mut self, said: &[Said], withheld: &Suppressed) {
        let begin = said.first().map_or(self.output.len(), |said| said.start);
        let replies = self.output.split_off(begin);
        let mut long = std::mem::take(&mut self.long).into_iter().peekable();
        for (index, one) in said.iter().enumerate() {
            let end = said.get(index + 1).map_or(begin + replies.len(), |next| next.start);
            let between = std::iter::from_fn(|| long.next_if(|long| long.at < end));
            let is_withheld = one.executed
                && match withheld {
                    Suppressed::Nothing => false,
                    Suppressed::All => true,
                    Suppressed::Partitions(partitions) => partitions.contains(&one.partition),
                };
            if is_withheld {
                between.for_each(drop);
                // What only reads may be sent again, and clients do so by themselves.
                let wrote = one.spec.flags.contains(Flag::Write);
                let error = if wrote { Error::Unacknowledged } else { Error::ClusterDown };
                self.say_refusal(Some(one.spec), error);
            } else {
                let start = self.output.len();
                self.long.extend(between.map(|long| Long { at: long.at - one.start + start, ..long }));
                self.output.extend_from_slice(&replies[one.start - begin..end - begin]);
            }
        }
    }
}
