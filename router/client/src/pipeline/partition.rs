//! Sends consecutive commands for one partition in a single round trip, and keeps their order when some must be retried.
//!
//! ```text
//! sent      SET a   INCR b   GET a     GET b
//! replies   OK      MOVED    skipped   skipped      the node halts the connection at the first command that will be retried
//! then              INCR b                          alone, as an ordinary call, which follows redirects and waits for a failover
//! then                       GET a     GET b        together again, on a new connection
//! ```
//! A command is never retried once a later one may have taken effect. So if the connection breaks, only the last write that
//! was sent and the reads after it can be repeated, under the rules for single calls. The outcome of the others is unknown.

use crate::{
    call::{Call, Place},
    connection::{Broken, End},
    core::{Core, note},
    deadline::Deadline,
    error::{CallError, Setback},
    plan::{Plan, plan},
    redirect::{Told, told},
    relayed::Relayed,
    routing::Routing,
    upstream::{Mode, Upstream},
};
use predis_resp::Reply;
use predis_types::PartitionId;
use std::{collections::VecDeque, pin::pin, time::Duration};
use tokio::time::Instant;

/// A longer pipeline is sent in parts of this many commands, so that other pipelines on its connection run in between.
const MAX_RUN: usize = 4096;

/// Commands for one partition that are executed in order.
pub(crate) struct Pipeline<'a> {
    core: &'a Core,
    partition: PartitionId,
    /// The timeout of each command.
    limit: Duration,
    /// The commands that have no result yet, in order.
    pending: VecDeque<Pending<'a>>,
    /// The results so far, by position.
    results: Vec<Option<Result<Relayed, CallError>>>,
}

struct Pending<'a> {
    position: usize,
    place: Place,
    call: Call<'a>,
}

/// What became of a command that was sent as part of a pipeline.
enum Outcome {
    /// The command has its final reply.
    Replied(Relayed),
    /// The command was not executed.
    NotExecuted(Setback),
    /// The command may have been executed.
    Unknown { cause: Setback, may_repeat: bool },
}

impl<'a> Pipeline<'a> {
    /// Returns the pipeline for these commands, or `None` unless all are non-blocking commands for the same partition.
    pub(crate) fn plan(
        core: &'a Core,
        commands: &'a [Vec<&'a [u8]>],
        limit: Duration,
    ) -> Option<Pipeline<'a>> {
        let routing = core.routing();
        let mut common = None;
        let mut calls = Vec::with_capacity(commands.len());
        for args in commands {
            let Ok(Plan::Whole(spec, place @ Place::Partition { partition, .. })) = plan(args, &routing.view)
            else {
                return None;
            };
            let call = Call::new(spec, args);
            if *common.get_or_insert(partition) != partition || call.timeout().is_some() {
                return None;
            }
            calls.push((place, call));
        }
        Some(Pipeline::new(core, common?, calls.into_iter(), limit))
    }

    /// Returns the pipeline for non-blocking calls that all concern `partition`.
    pub(super) fn new(
        core: &'a Core,
        partition: PartitionId,
        calls: impl Iterator<Item = (Place, Call<'a>)>,
        limit: Duration,
    ) -> Pipeline<'a> {
        let pending: VecDeque<_> =
            calls.enumerate().map(|(position, (place, call))| Pending { position, place, call }).collect();
        let results = pending.iter().map(|_| None).collect();
        Pipeline { core, partition, limit, pending, results }
    }

    /// Executes the commands, and returns their results in order.
    pub(crate) async fn execute(mut self) -> Vec<Result<Relayed, CallError>> {
        let mut is_serving = true;
        loop {
            let deadline = Deadline::new(Instant::now(), self.limit, self.core.reach.is_proxy);
            if is_serving
                && self.pending.len() > 1
                && let Some(outcomes) = self.send_together(&deadline).await
            {
                let is_replied = outcomes.iter().all(|outcome| matches!(outcome, Outcome::Replied(_)));
                self.settle(outcomes);
                if is_replied {
                    continue;
                }
                let mut errors = self.results.iter().flatten().filter_map(|result| result.as_ref().err());
                if let Some(failure) = errors.find(|error| error.is_delivery_failure()).cloned() {
                    self.stop_after(&failure);
                }
            }
            // Whatever stopped the pipeline is left to an ordinary call. The others are only sent together again once such a
            // call has succeeded, because every failed attempt costs a connection.
            let Some(Pending { position, place, call }) = self.pending.pop_front() else { break };
            let limit = deadline.earliest().saturating_duration_since(Instant::now());
            // A call without time would still be sent, and then have an unknown outcome.
            let result = if limit.is_zero() {
                Err(CallError::Deadline { limit: self.limit, last: None })
            } else {
                Box::pin(self.core.call(place, &call, limit)).await.map(Relayed::Decoded)
            };
            is_serving = result.is_ok();
            if let Err(failure) = &result {
                self.stop_after(failure);
            }
            self.results[position] = Some(result);
        }
        self.results.into_iter().flatten().collect()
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
            self.results[position] = Some(Err(error));
        }
    }

    /// Sends the first pending commands once, and returns their outcomes, or `None` if nothing could be sent. Each reply
    /// restarts the deadline.
    async fn send_together(&self, deadline: &Deadline) -> Option<Vec<Outcome>> {
        let routing = self.core.routing();
        let upstream = routing.primary(self.partition)?;
        let count = MAX_RUN.min(self.core.reach.settings.max_in_flight).max(1);
        let calls: Vec<&Call<'_>> = self.pending.iter().take(count).map(|pending| &pending.call).collect();
        let has_script = calls.iter().any(|call| call.spec.runs_script());
        let mode = if has_script { Mode::ScriptPipeline } else { Mode::Pipeline };
        let is_quick = calls.iter().all(|call| call.is_quick());
        let due = Instant::now() + if is_quick { self.core.reach.silence_limit.get() } else { self.limit };
        let commands: Vec<Vec<&[u8]>> = calls.iter().map(|call| call.args.to_vec()).collect();
        let send = async {
            let connection = upstream.connection(mode, usize::from(self.partition.0)).await.ok()?;
            let replies = connection.send_run(&commands, due).await.ok()?;
            Some((connection, replies))
        };
        let (connection, replies) = deadline.bound(pin!(send)).await??;

        let mut outcomes = Vec::with_capacity(replies.len());
        let mut has_failed = false;
        for (call, mut reply) in calls.into_iter().zip(replies) {
            self.core.budget.deposit();
            let reply = deadline.bound(pin!(reply.relayed())).await;
            let outcome = match reply.unwrap_or(Err(Broken { sent: true, end: End::GaveUp })) {
                Ok(plain @ Relayed::Plain(_)) => {
                    deadline.restart();
                    if !has_failed {
                        upstream.succeeded();
                    }
                    self.core.record_write(call, self.partition, &routing);
                    Outcome::Replied(plain)
                }
                Ok(Relayed::Decoded(reply)) => {
                    deadline.restart();
                    // The circuit breaker counts a pipeline's failure only once.
                    if !has_failed {
                        note(&upstream, &connection, &reply);
                    }
                    self.outcome_of_reply(call, &routing, &upstream, reply)
                }
                Err(broken) => self.outcome_of_break(call, &upstream, broken),
            };
            if !has_failed && !matches!(outcome, Outcome::Replied(_)) {
                has_failed = true;
                connection.retire();
            }
            outcomes.push(outcome);
        }
        Some(outcomes)
    }

    fn outcome_of_reply(
        &self,
        call: &Call<'_>,
        routing: &Routing,
        upstream: &Upstream,
        reply: Reply,
    ) -> Outcome {
        let rejected = |line| Setback::Refused { addr: upstream.addr.clone(), line };
        match told(reply) {
            Told::Reply(reply) => {
                self.core.record_write(call, self.partition, routing);
                Outcome::Replied(Relayed::Decoded(reply))
            }
            Told::Later { line, may_have_run: true } => {
                Outcome::Unknown { cause: rejected(line), may_repeat: self.is_idempotent(call) }
            }
            Told::Later { line, .. } | Told::NoAuth(line) => Outcome::NotExecuted(rejected(line)),
            Told::Moved(addr) => Outcome::NotExecuted(rejected(format!("MOVED {addr}"))),
            Told::WouldBlock => Outcome::NotExecuted(rejected(predis_resp::WOULD_BLOCK.to_owned())),
        }
    }

    fn outcome_of_break(&self, call: &Call<'_>, upstream: &Upstream, broken: Broken) -> Outcome {
        let addr = upstream.addr.clone();
        let cause = if broken.end == End::Gone { Setback::Lost { addr } } else { Setback::Silent { addr } };
        if !broken.sent {
            return Outcome::NotExecuted(cause);
        }
        Outcome::Unknown {
            cause,
            may_repeat: self.core.may_resend(call, broken.end) && self.is_idempotent(call),
        }
    }

    fn is_idempotent(&self, call: &Call<'_>) -> bool {
        self.core.routing().view.may_repeat(call.spec, call.args)
    }

    /// Records the results of the commands that were sent, and keeps those that are to be retried.
    fn settle(&mut self, outcomes: Vec<Outcome>) {
        let sent: Vec<Pending<'a>> = self.pending.drain(..outcomes.len()).collect();
        // The commands are visited from the last to the first, to know whether a later one may have taken effect.
        let mut is_overtaken = false;
        for (mut pending, outcome) in sent.into_iter().zip(outcomes).rev() {
            let overtakes = match outcome {
                Outcome::Replied(_) => true,
                Outcome::NotExecuted(_) => false,
                Outcome::Unknown { .. } => pending.call.may_write(),
            };
            let position = pending.position;
            match outcome {
                Outcome::NotExecuted(_) if !is_overtaken => self.pending.push_front(pending),
                Outcome::Unknown { cause, may_repeat: true } if !is_overtaken => {
                    pending.call.unknown_outcome = Some(Box::new(cause));
                    self.pending.push_front(pending);
                }
                Outcome::Replied(reply) => self.results[position] = Some(Ok(reply)),
                Outcome::Unknown { cause, .. } => {
                    self.results[position] = Some(Err(CallError::Ambiguous { cause }));
                }
                Outcome::NotExecuted(cause) => {
                    self.results[position] = Some(Err(CallError::Server(format!("TRYAGAIN {cause}"))));
                }
            }
            is_overtaken |= overtakes;
        }
    }
}
