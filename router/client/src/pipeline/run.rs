//! Sends a run of commands to one node in a single round trip, and keeps each partition's order when some must be retried.
//!
//! ```text
//! sent      SET a   INCR b   GET a     GET b
//! replies   OK      MOVED    skipped   skipped      the node halts the connection at the first command that will be retried
//! then              INCR b                          alone, as an ordinary call, which follows redirects and waits for a failover
//! then                       GET a     GET b        together again, on a new connection
//! ```
//! [`retriable`] decides what is sent again. Each partition is retried by itself, because it may have moved to another node.

use crate::{
    call::{Call, Place},
    connection::{Broken, Connection, End, PendingReply},
    core::{Core, note},
    deadline::Deadline,
    error::{CallError, Setback},
    plan::partition_place,
    redirect::{Told, told},
    relayed::Relayed,
    routing::Routing,
    upstream::{Mode, Upstream},
};
use futures_util::future::join_all;
use predis_resp::Reply;
use predis_router::{Attempt, retriable};
use predis_types::PartitionId;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// A longer run is sent in parts of this many commands, so that other pipelines on its connection run in between.
const MAX_PART: usize = 4096;

/// A result, and the position of its command.
type Positioned = (usize, Result<Relayed, CallError>);

/// Consecutive non-blocking commands that each concern one partition.
pub(super) struct Run<'a> {
    core: &'a Core,
    /// The timeout of each command.
    limit: Duration,
    /// The commands that have no result yet, in order.
    pending: VecDeque<Pending<'a>>,
    results: Vec<Positioned>,
}

/// A command that has no result yet.
pub(super) struct Pending<'a> {
    pub(super) position: usize,
    pub(super) partition: PartitionId,
    /// Selects the connection if the command is sent alone.
    pub(super) lane: usize,
    pub(super) call: Call<'a>,
}

/// What became of a command that was sent.
enum Outcome {
    /// The command has its final reply.
    Replied(Relayed),
    /// The command was not executed.
    NotExecuted(Setback),
    /// The command may have been executed. `may_resend` is false if the kind of failure rules a retry out.
    Unknown { cause: Setback, may_resend: bool },
}

impl<'a> Run<'a> {
    pub(super) fn new(core: &'a Core, commands: Vec<Pending<'a>>, limit: Duration) -> Run<'a> {
        Run { core, limit, results: Vec::with_capacity(commands.len()), pending: commands.into() }
    }

    /// Executes commands whose partitions are expected to have the same primary, and returns their results in order.
    pub(super) async fn execute_on_node(mut self) -> Vec<Result<Relayed, CallError>> {
        let deadline = self.new_deadline();
        let has_succeeded = self.send_together(&deadline).await;
        if self.pending.is_empty() {
            return self.into_results();
        }
        Box::pin(self.execute_by_partition((!has_succeeded).then(|| deadline.earliest()))).await
    }

    /// Executes the commands of all partitions concurrently, and returns their results in order. `retry_by` is the deadline of an
    /// attempt that has already failed.
    pub(super) async fn execute_by_partition(
        mut self,
        retry_by: Option<Instant>,
    ) -> Vec<Result<Relayed, CallError>> {
        let mut partitions = BTreeMap::<PartitionId, Vec<Pending<'a>>>::new();
        for pending in self.pending.drain(..) {
            partitions.entry(pending.partition).or_default().push(pending);
        }
        let mut runs = Vec::with_capacity(partitions.len());
        for commands in partitions.into_values() {
            runs.push(Run::new(self.core, commands, self.limit).execute_in_order(retry_by));
        }
        self.results.extend(join_all(runs).await.into_iter().flatten());
        self.into_results()
    }

    fn into_results(mut self) -> Vec<Result<Relayed, CallError>> {
        self.results.sort_unstable_by_key(|(position, _)| *position);
        debug_assert!(
            self.results.iter().map(|(position, _)| *position).eq(0..self.results.len()),
            "every command has exactly one result"
        );
        self.results.into_iter().map(|(_, result)| result).collect()
    }

    fn new_deadline(&self) -> Deadline {
        Deadline::new(Instant::now(), self.limit, self.core.reach.is_proxy)
    }

    /// Executes the commands of a single partition.
    async fn execute_in_order(mut self, mut retry_by: Option<Instant>) -> Vec<Positioned> {
        let mut is_serving = retry_by.is_none();
        loop {
            let deadline = self.new_deadline();
            if is_serving && self.pending.len() > 1 && self.send_together(&deadline).await {
                continue;
            }
            // Whatever stopped the pipeline is left to an ordinary call. The others are only sent together again once such a
            // call has succeeded, because every failed attempt costs a connection.
            let Some(Pending { position, partition, lane, call }) = self.pending.pop_front() else { break };
            let ends_at = retry_by.take().unwrap_or_else(|| deadline.earliest());
            let limit = ends_at.saturating_duration_since(Instant::now());
            // A call without time would still be sent, and then have an unknown outcome.
            let result = if limit.is_zero() {
                Err(CallError::Deadline { limit: self.limit, last: None })
            } else {
                let place = Place::Partition { partition, lane };
                Box::pin(self.core.call(place, &call, limit)).await.map(Relayed::Decoded)
            };
            is_serving = result.is_ok();
            if let Err(failure) = &result {
                self.stop_after(failure);
            }
            self.results.push((position, result));
        }
        self.results
    }

    /// Fails the pending commands of an application, which must not take effect without an earlier one that has failed. A proxy
    /// continues instead, because its clients expect each command to be tried.
    fn stop_after(&mut self, failure: &CallError) {
        if self.core.reach.is_proxy {
            return;
        }
        for Pending { position, call, .. } in self.pending.drain(..) {
            let may_write = call.may_write();
            let error = match call.unknown_outcome.filter(|_| may_write) {
                Some(cause) => CallError::Ambiguous { cause: *cause },
                None => failure.skipped_after(),
            };
            self.results.push((position, Err(error)));
        }
    }

    /// Sends the first pending commands once, and returns true if all of them got their replies. Progress restarts the deadline.
    async fn send_together(&mut self, deadline: &Deadline) -> bool {
        let core = self.core;
        let routing = core.routing();
        let Some(upstream) = self.common_primary(&routing) else { return false };
        let is_ordered = self.needs_order();
        let sent = deadline.bound(pin!(self.send(&upstream, is_ordered))).await;
        let Some((connection, replies)) = sent.flatten() else { return false };

        // These are the commands from the first failure on.
        let mut unsettled = Vec::new();
        for mut reply in replies {
            let mut pending = self.pending.pop_front().expect("a pending command was sent");
            core.budget.deposit();
            let mut received = reply.try_relayed();
            if received.is_none() {
                received = deadline.bound(pin!(reply.relayed())).await;
                if matches!(received, Some(Ok(_))) {
                    deadline.restart();
                }
            }
            let outcome = match received {
                Some(Ok(plain @ Relayed::Plain(_))) => {
                    if unsettled.is_empty() {
                        upstream.succeeded();
                    }
                    Outcome::Replied(plain)
                }
                Some(Ok(Relayed::Decoded(reply))) => {
                    // The circuit breaker counts a run's failure only once.
                    if unsettled.is_empty() {
                        note(&upstream, &connection, &reply);
                    }
                    self.outcome_of_reply(&mut pending, &routing, &upstream, reply)
                }
                Some(Err(broken)) => self.outcome_of_break(&pending.call, &upstream, broken),
                None => Outcome::Unknown {
                    cause: Setback::Unanswered(self.limit),
                    may_resend: core.may_resend(&pending.call, End::GaveUp),
                },
            };
            if matches!(outcome, Outcome::Replied(_)) {
                core.record_write(&pending.call, pending.partition, &routing);
            } else if is_ordered {
                connection.retire();
            }
            match outcome {
                Outcome::Replied(reply) if unsettled.is_empty() => {
                    self.results.push((pending.position, Ok(reply)))
                }
                outcome => unsettled.push((pending, outcome)),
            }
        }
        if unsettled.is_empty() {
            return true;
        }
        self.settle(unsettled);
        false
    }

    /// Returns the node that is the primary for all pending commands, if there is one.
    fn common_primary(&self, routing: &Routing) -> Option<Arc<Upstream>> {
        let first = self.pending.front()?.partition;
        let upstream = routing.primary(first)?;
        let is_there = |partition| partition == first || routing.is_primary(partition, &upstream);
        self.next_part().all(|pending| is_there(pending.partition)).then_some(upstream)
    }

    fn next_part(&self) -> impl Iterator<Item = &Pending<'a>> {
        self.pending.iter().take(self.core.reach.settings.max_in_flight.clamp(1, MAX_PART))
    }

    /// Returns true if two commands share a partition. Only they need a connection that halts, and then has to be replaced.
    fn needs_order(&self) -> bool {
        let partitions = || self.pending.iter().map(|pending| pending.partition);
        partitions()
            .enumerate()
            .any(|(index, partition)| partitions().take(index).any(|earlier| earlier == partition))
    }

    async fn send(
        &self,
        upstream: &Arc<Upstream>,
        is_ordered: bool,
    ) -> Option<(Arc<Connection>, Vec<PendingReply>)> {
        let has_script = self.next_part().any(|pending| pending.call.runs_script);
        let mode = match (is_ordered, has_script) {
            (true, true) => Mode::ScriptPipeline,
            (true, false) => Mode::Pipeline,
            (false, true) => Mode::Script,
            (false, false) => Mode::Primary,
        };
        let is_quick = self.next_part().all(|pending| pending.call.is_quick());
        let due = Instant::now() + if is_quick { self.core.reach.silence_limit.get() } else { self.limit };
        let Pending { partition, call, .. } = self.pending.front()?;
        let connection = upstream.connection(mode, usize::from(partition.0)).await.ok()?;
        let replies = if self.pending.len() == 1 {
            // Only a single command can have a trace, or arguments that are sent without a copy.
            vec![connection.send((call.args, call.owned), due).await.ok()?]
        } else {
            let commands: Vec<&[&[u8]]> = self.next_part().map(|pending| pending.call.args).collect();
            connection.send_run(&commands, due).await.ok()?
        };
        Some((connection, replies))
    }

    /// Interprets a reply. If it says where the command has to go instead, the retry goes there at once.
    fn outcome_of_reply(
        &self,
        pending: &mut Pending<'_>,
        routing: &Routing,
        upstream: &Arc<Upstream>,
        reply: Reply,
    ) -> Outcome {
        let rejected = |line| Setback::Refused { addr: upstream.addr.clone(), line };
        match told(reply) {
            Told::Reply(reply) => Outcome::Replied(Relayed::Decoded(reply)),
            Told::Later { line, may_have_run: true } => {
                Outcome::Unknown { cause: rejected(line), may_resend: true }
            }
            Told::Later { line, .. } | Told::NoAuth(line) => Outcome::NotExecuted(rejected(line)),
            Told::Moved(addr) => {
                let place = partition_place(pending.partition);
                self.core.record_redirect(routing, place, upstream, Mode::Primary, &addr);
                Outcome::NotExecuted(rejected(format!("MOVED {addr}")))
            }
            Told::WouldBlock => {
                pending.call.runs_long = true;
                Outcome::NotExecuted(rejected(predis_resp::WOULD_BLOCK.to_owned()))
            }
        }
    }

    fn outcome_of_break(&self, call: &Call<'_>, upstream: &Upstream, broken: Broken) -> Outcome {
        let addr = upstream.addr.clone();
        let cause = if broken.end == End::Gone { Setback::Lost { addr } } else { Setback::Silent { addr } };
        if !broken.sent {
            return Outcome::NotExecuted(cause);
        }
        Outcome::Unknown { cause, may_resend: self.core.may_resend(call, broken.end) }
    }

    /// Records the results of commands that were sent, and puts back those that are to be retried.
    #[cold]
    fn settle(&mut self, sent: Vec<(Pending<'a>, Outcome)>) {
        let view = &self.core.routing().view;
        let retries = retriable(sent.iter().map(|(Pending { partition, call, .. }, outcome)| {
            let attempt = match outcome {
                Outcome::Replied(_) => Attempt::Replied,
                Outcome::NotExecuted(_) => Attempt::NotExecuted,
                Outcome::Unknown { may_resend, .. } => Attempt::Unknown {
                    may_write: call.may_write(),
                    may_repeat: *may_resend && view.may_repeat(call.spec, call.args),
                },
            };
            (*partition, attempt)
        }));
        let mut first_failure = None;
        for ((mut pending, outcome), is_retried) in sent.into_iter().zip(retries).rev() {
            if is_retried {
                if let Outcome::Unknown { cause, .. } = outcome {
                    pending.call.unknown_outcome = Some(Box::new(cause));
                }
                self.pending.push_front(pending);
                continue;
            }
            let result = match outcome {
                Outcome::Replied(reply) => Ok(reply),
                Outcome::Unknown { cause, .. } => Err(CallError::Ambiguous { cause }),
                Outcome::NotExecuted(cause) => Err(CallError::Server(format!("TRYAGAIN {cause}"))),
            };
            if let Some(error) = result.as_ref().err().filter(|error| error.is_delivery_failure()) {
                first_failure = Some(error.clone());
            }
            self.results.push((pending.position, result));
        }
        debug_assert!(self.keeps_order(), "no command is retried after a later one may have written");
        if let Some(failure) = first_failure {
            self.stop_after(&failure);
        }
    }

    /// Returns true if no pending command precedes a write on its partition whose outcome is unknown.
    fn keeps_order(&self) -> bool {
        let mut seen = BTreeSet::new();
        self.pending.iter().all(|Pending { partition, call, .. }| {
            seen.insert(*partition) || !(call.unknown_outcome.is_some() && call.may_write())
        })
    }
}
