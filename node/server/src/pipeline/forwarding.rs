//! The commands of a batch that the proxy forwards.
//!
//! ```text
//! GET a  SET b  GET c  GET d      the batch executes a and c, and sets b and d aside for their primaries
//!                                 -> it waits at its barrier and for those nodes at once -> the replies are put in order
//! ```
//! The commands of one partition keep their order, and different partitions run concurrently. A command that the engine rejects, or
//! whose reply it suppresses, is forwarded in the same way. That hides switchovers and failovers from the client.

use super::{
    BatchEnd, BufferedReply, Pipeline, PlannedCommand, ReplySource, dispatch::Plan, routing::should_forward,
};
use crate::{
    connection::Connection,
    proxy::{self, Forwarder, NodeRun},
};
use predis_client::RoutedCommand;
use predis_engine::{Rejection, ReplyBuffer, Suppressed};
use predis_router::{Attempt, Topology, retriable};
use std::ops::ControlFlow::{self, Break, Continue};

/// The first metadata version whose members know [`predis_client::ORDERED_CONNECTION`].
const ORDERED_CONNECTION_VERSION: u32 = 7;

impl<'p> Pipeline<'p> {
    /// Returns true if a command has to be forwarded because an earlier one on its partition was.
    #[inline(always)]
    pub(super) fn is_unserved(&self, command: &PlannedCommand<'_>, topology: &Topology) -> bool {
        !self.unserved.is_empty()
            && self.unserved.contains(&command.partition)
            && !self.is_local_read(command, topology)
    }

    /// Returns true for a read that any replica in this region may serve. It waits neither for other commands nor for the lease.
    fn is_local_read(&self, command: &PlannedCommand<'_>, topology: &Topology) -> bool {
        self.connection.reads_from_replicas()
            && proxy::is_replica_read(command.spec)
            && !proxy::is_primary_near(&self.connection.server.context, topology, command.partition)
    }

    /// Sets the next request aside for its primary, and moves past it.
    pub(super) fn set_aside(
        &mut self,
        command: &PlannedCommand<'p>,
        topology: &Topology,
    ) -> ControlFlow<BatchEnd> {
        let &PlannedCommand { args, spec, slot, partition, .. } = command;
        // The script of a sharded tenant may use other partitions too, so it must not run concurrently with their commands.
        if spec.runs_script() && self.connection.session.colocated_partition().is_none() {
            return Break(BatchEnd::Other(Plan::Unbatched(spec, Some(slot))));
        }
        self.set_routed_aside(RoutedCommand { spec, args, partition }, topology)
    }

    /// Like [`Pipeline::set_aside`], for a command that is confined to its partition.
    pub(super) fn set_routed_aside(
        &mut self,
        command: RoutedCommand<'p>,
        topology: &Topology,
    ) -> ControlFlow<BatchEnd> {
        let RoutedCommand { spec, partition, .. } = command;
        let source = self.add_to_run(command, topology);
        let Connection { server, session, output, trace, .. } = &*self.connection;
        self.buffered.push(BufferedReply { spec, partition, start: output.bytes.len(), source });
        self.next += 1;
        // PREDIS.TRACE and CLIENT CACHING apply to one command only, and old members do not keep the order of several.
        let is_sent_alone = trace.is_some()
            || session.tracking_id().is_some()
            || server.context.engine.executor.metadata_version() < ORDERED_CONNECTION_VERSION;
        if is_sent_alone && self.next < self.end { Break(BatchEnd::Full) } else { Continue(()) }
    }

    fn add_to_run(&mut self, command: RoutedCommand<'p>, topology: &Topology) -> ReplySource {
        let primary = topology.primary(command.partition);
        let known = self.forwarded.iter().position(|run| run.primary == primary && run.is_pending());
        let index = known.unwrap_or_else(|| {
            self.forwarded.push(NodeRun::new(self.connection, primary, self.end - self.next, self.batch_us));
            self.forwarded.len() - 1
        });
        self.forwarded[index].push(command);
        ReplySource::Forwarded(index as u16)
    }

    /// Returns true if another node may serve a command that the engine has rejected.
    pub(super) fn forwards_after(
        &self,
        command: &PlannedCommand<'_>,
        rejection: Rejection,
        topology: &Topology,
    ) -> bool {
        match rejection {
            Rejection::Wait => self.is_local_read(command, topology),
            _ => should_forward(self.connection, rejection),
        }
    }

    /// Forwards the next request, which the engine has rejected, and all later ones on its partition.
    pub(super) fn forward_rejected(
        &mut self,
        command: &PlannedCommand<'p>,
        topology: &Topology,
    ) -> ControlFlow<BatchEnd> {
        self.unserved.push(command.partition);
        // The barrier has yet to decide whether the earlier commands on the partition have to be repeated first.
        if self.buffered.iter().any(|reply| reply.partition == command.partition && reply.is_executed()) {
            return Break(BatchEnd::Full);
        }
        self.set_aside(command, topology)
    }

    /// Forwards the commands whose replies the barrier has suppressed, as far as they are safe to repeat.
    pub(super) async fn retry_suppressed(&mut self, suppressed: &Suppressed) {
        let Connection { server, session, .. } = &*self.connection;
        let Ok(upstream) = server.proxy.upstream(session) else { return };
        let topology = server.context.topology.load_full();
        let requests = self.requests;
        let first_request = self.next - self.buffered.len();
        let retries = retriable(self.buffered.iter().enumerate().map(|(index, reply)| {
            let attempt = match reply.source {
                _ if reply.is_suppressed(suppressed) => Attempt::Unknown {
                    may_write: reply.spec.may_write(),
                    may_repeat: upstream.may_repeat(reply.spec, requests.get(first_request + index)),
                },
                ReplySource::Executed | ReplySource::Forwarded(_) => Attempt::Replied,
                // A script that was interrupted has an error too, and may have written.
                ReplySource::Rejected => {
                    Attempt::Unknown { may_write: reply.spec.may_write(), may_repeat: false }
                }
            };
            (reply.partition, attempt)
        }));
        for index in (0..retries.len()).filter(|index| retries[*index]) {
            let BufferedReply { spec, partition, .. } = self.buffered[index];
            let command = RoutedCommand { spec, args: requests.get(first_request + index), partition };
            self.buffered[index].source = self.add_to_run(command, &topology);
        }
        let (forwarder, runs, _) = self.forwarding_parts();
        forwarder.forward(runs).await;
    }

    /// Borrows what forwarding needs apart from the output buffer, which the batch completes meanwhile.
    pub(super) fn forwarding_parts(&mut self) -> (Forwarder<'_>, &mut [NodeRun<'p>], &mut ReplyBuffer) {
        let reads_from_replicas = self.connection.reads_from_replicas();
        let Connection { server, session, output, trace, .. } = &mut *self.connection;
        // The trace belongs to the first command of the batch.
        let trace = trace.filter(|_| self.buffered.len() == 1);
        let forwarder = Forwarder { server, session, trace, reads_from_replicas, owned: self.requests.owned };
        (forwarder, &mut self.forwarded, output)
    }
}
