//! Executes a segment's commands on one partition in order, on this node or on another.

use super::{
    Upstream,
    local_reads::{LocalReader, ReplicaRead},
    replies::{Outcome, suppressed_error},
};
use crate::{Server, Session, error::Error};
use predis_access::Identity;
use predis_engine::{Caller, OwnedCommand, Rejection, ReplyBuffer};
use predis_resp::Reply;
use predis_types::{PartitionId, TraceParent};
use std::pin::pin;

/// The first metadata version whose members know [`predis_client::ORDERED_CONNECTION`].
const ORDERED_CONNECTION_VERSION: u32 = 7;

/// What the concurrent parts of one segment share.
pub(super) struct Router<'a> {
    pub(super) server: &'a Server,
    pub(super) session: &'a Session,
    pub(super) upstream: &'a Upstream,
    pub(super) identity: &'a Identity,
    pub(super) caller: Caller,
    pub(super) trace: Option<TraceParent>,
    pub(super) now_us: u64,
    pub(super) reads_from_replicas: bool,
    /// Whether each partition is timed by itself, so that a rollout's health gate does not blame it for the delay of another.
    pub(super) is_timed: bool,
}

impl Router<'_> {
    /// Executes commands on one partition. Returns their outcomes, and the nanoseconds that each took if they are timed. The
    /// first `charged` commands have been charged to the rate limit already.
    pub(super) async fn execute(
        &self,
        partition: PartitionId,
        commands: Vec<OwnedCommand>,
        charged: usize,
    ) -> (Vec<Outcome>, Option<u64>) {
        let outcomes = if self.reads_from_replicas {
            Box::pin(self.execute_with_replicas(partition, &commands)).await
        } else {
            self.execute_on_primary(partition, &commands, charged).await
        };
        let elapsed_us =
            self.is_timed.then(|| self.server.context.clock.mono_us().saturating_sub(self.now_us));
        (outcomes, elapsed_us.map(|elapsed_us| 1000 * elapsed_us / commands.len() as u64))
    }

    /// Executes the reads that this region's replicas can serve, and then the other commands in order on the primary.
    async fn execute_with_replicas(&self, partition: PartitionId, commands: &[OwnedCommand]) -> Vec<Outcome> {
        let reader =
            LocalReader { context: &self.server.context, upstream: self.upstream, caller: self.caller };
        let reads = with_trace(self.trace, reader.read(partition, commands)).await;
        let rest: Vec<OwnedCommand> = commands
            .iter()
            .zip(&reads)
            .filter(|(_, read)| read.is_none())
            .map(|(command, _)| command.clone())
            .collect();
        let mut from_primary = self.execute_on_primary(partition, &rest, 0).await.into_iter();
        let outcomes = commands.iter().zip(reads).filter_map(|(command, read)| match read {
            Some(ReplicaRead::Own(reply)) => Some(self.complete_own_read(command, reply)),
            Some(ReplicaRead::Peer(reply)) => Some(Outcome::forwarded(reply)),
            None => from_primary.next(),
        });
        outcomes.collect()
    }

    /// Charges a read from this node's replica to the rate limit, and encodes its reply. Charging it earlier would count a read
    /// twice that another node turns out to serve.
    fn complete_own_read(&self, command: &OwnedCommand, reply: Reply) -> Outcome {
        if let Err(exceeded) = self.identity.tenant_state.admit(self.now_us) {
            return Outcome::Rejected(Error::OverQuota(exceeded));
        }
        let protocol = self.caller.protocol;
        let mut encoded = ReplyBuffer::default();
        encoded.push(&command.spec.shape_for(&command.args, reply, protocol), protocol);
        Outcome::Local(Box::new(encoded))
    }

    /// Executes commands on one partition in order, on whichever node is its primary.
    async fn execute_on_primary(
        &self,
        partition: PartitionId,
        commands: &[OwnedCommand],
        charged: usize,
    ) -> Vec<Outcome> {
        let context = &self.server.context;
        let is_local = context.topology.load().primary(partition) == Some(context.node());
        // Scripts are only in a segment if the partition was on another node when they were planned.
        if is_local && !commands.iter().any(|command| command.spec.runs_script()) {
            self.execute_locally(partition, commands, charged).await
        } else {
            if commands.iter().any(|command| command.spec.may_write()) {
                self.server.record_forwarded_write(self.session, partition);
            }
            with_trace(self.trace, pin!(self.execute_upstream(commands))).await
        }
    }

    /// Returns true if all members keep the order of commands that are forwarded together.
    pub(super) fn may_pipeline(&self) -> bool {
        self.server.context.meta.published().state.metadata_version() >= ORDERED_CONNECTION_VERSION
    }

    /// Forwards commands on one partition to its primary.
    async fn execute_upstream(&self, commands: &[OwnedCommand]) -> Vec<Outcome> {
        self.server.cache_forwarded_scripts(self.caller.tenant, commands);
        if commands.len() > 1 && self.may_pipeline() {
            let has_script = commands.iter().any(|command| command.spec.runs_script());
            let args: Vec<Vec<&[u8]>> =
                commands.iter().map(|command| command.args.iter().map(AsRef::as_ref).collect()).collect();
            let replies = self.upstream.call_pipelined(&args, has_script).await;
            return replies.into_iter().map(Outcome::Forwarded).collect();
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for OwnedCommand { spec, args } in commands {
            let reply = if spec.runs_script() {
                self.upstream.call_script(args).await
            } else {
                self.upstream.call(args).await
            };
            outcomes.push(Outcome::forwarded(reply));
        }
        outcomes
    }

    /// Executes commands on this node's engine, and forwards those that it can no longer serve.
    async fn execute_locally(
        &self,
        partition: PartitionId,
        commands: &[OwnedCommand],
        charged: usize,
    ) -> Vec<Outcome> {
        // Only local commands are charged to the rate limit here. Other nodes charge the commands that they execute.
        let gate = &self.identity.tenant_state;
        let admitted =
            charged + commands[charged..].iter().take_while(|_| gate.admit(self.now_us).is_ok()).count();
        let (admitted, over_quota) = commands.split_at(admitted);
        let results = self.server.context.engine.executor.execute_all(self.caller, partition, admitted).await;
        let has_written = |(command, result): (&OwnedCommand, &Result<ReplyBuffer, Rejection>)| {
            command.spec.may_write() && result.as_ref().err().is_none_or(|rejection| rejection.was_executed())
        };
        let last_write = admitted.iter().zip(&results).rposition(has_written);
        if admitted.iter().any(|command| command.spec.may_write()) {
            self.session.record_writes(std::iter::once(partition));
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for (position, (command, result)) in admitted.iter().zip(results).enumerate() {
            // A later write may survive, and then a repeated command would run after it.
            let is_overtaken = last_write.is_some_and(|last| last > position);
            outcomes.push(match result {
                Ok(reply) => Outcome::Local(Box::new(reply)),
                Err(Rejection::NoReplicas) => Outcome::Rejected(Error::NoReplicas),
                Err(Rejection::Busy) => Outcome::Rejected(Error::Busy),
                Err(Rejection::OutOfMemory) => Outcome::Rejected(Error::OutOfMemory),
                Err(Rejection::ReadOnly(reason)) => Outcome::Rejected(Error::WritesDisabled(reason)),
                // The command was executed and its write may survive, so it is only forwarded if repeating it is harmless.
                Err(Rejection::Suppressed)
                    if is_overtaken || !self.upstream.may_repeat(command.spec, &command.args) =>
                {
                    Outcome::Rejected(suppressed_error(command.spec))
                }
                Err(Rejection::Interrupted) => Outcome::Rejected(Error::Unacknowledged),
                Err(_) => Outcome::forwarded(self.upstream.call(&command.args).await),
            });
        }
        outcomes
            .extend(over_quota.iter().map(|_| Outcome::Rejected(Error::OverQuota(gate.rate_limit_error()))));
        outcomes
    }
}

/// Runs upstream calls as part of the client's trace, if it has one.
pub(super) async fn with_trace<F: Future>(trace: Option<TraceParent>, calls: F) -> F::Output {
    match trace {
        Some(parent) => predis_client::traced(parent, calls).await,
        None => calls.await,
    }
}
