//! PUBLISH and SPUBLISH in a batch. They are part of one only if a [primary orders them](crate::pubsub::ordering).

use super::{BatchEnd, Pipeline, PlannedCommand};
use predis_engine::{Batch, Rejection};
use predis_router::Topology;
use std::ops::ControlFlow::{self, Break, Continue};

impl<'p> Pipeline<'p> {
    /// Executes the next request, which publishes, and buffers its reply or sets it aside for the primary.
    #[inline(never)]
    pub(super) fn execute_publish(
        &mut self,
        batch: &mut Batch<'_>,
        command: &PlannedCommand<'p>,
        proxy_topology: Option<&Topology>,
        now_us: u64,
    ) -> ControlFlow<BatchEnd> {
        let &PlannedCommand { spec, partition, is_local, .. } = command;
        if let Some(topology) = proxy_topology
            && (!is_local || self.is_unserved(command, topology))
        {
            return self.set_aside(command, topology);
        }
        if self.connection.server.context.channels.bus.is_congested() {
            return if self.connection.session.may_block() {
                Break(BatchEnd::Congested)
            } else {
                self.handle_rejection(command, Rejection::WouldBlock, proxy_topology)
            };
        }
        if let Some(error) = self.over_quota(spec, self.connection.session.identity().as_deref(), now_us) {
            return Break(BatchEnd::OverQuota(spec, partition, error));
        }
        let reply = match batch.publish(partition, spec.id, &self.requests.to_owned(self.next)) {
            Ok(reply) => reply,
            Err(rejection) => return self.handle_rejection(command, rejection, proxy_topology),
        };
        let start = self.connection.output.bytes.len();
        self.connection.output.push(&reply, self.connection.session.protocol());
        self.complete_executed(command, start);
        Continue(())
    }
}
