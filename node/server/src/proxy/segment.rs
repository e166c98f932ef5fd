//! Executes a segment: consecutive commands on keys, in order within each partition and concurrently across partitions.
//!
//! ```text
//! on this node's partitions ----------------> one batch, as far as nothing has to wait
//! alone on a partition of another node -----> sent together, without an order
//! several on a partition of another node ---> sent as a pipeline
//! all others -------------------------------> copied, and executed partition by partition
//! ```

use super::{
    replies::{Finished, Outcome, reply_all},
    router::{Router, with_trace},
};
use crate::{
    connection::{Connection, buffers},
    error::Error,
    pipeline::Requests,
};
use futures_util::future::{join, join_all};
use predis_client::RoutedCommand;
use predis_engine::{OwnedCommand, ReplyBuffer};
use std::{io, pin::pin};

/// One command of a segment.
pub(super) struct Entry<'r> {
    /// The index of its request.
    pub(super) request: usize,
    pub(super) command: RoutedCommand<'r>,
    /// `None` until the command has been executed or rejected.
    pub(super) outcome: Option<Outcome>,
    /// How long it took, if that was measured apart from the other partitions.
    pub(super) nanos: Option<u64>,
    /// Whether it has been charged to the tenant's rate limit.
    pub(super) is_charged: bool,
}

impl<'r> Entry<'r> {
    pub(super) fn new(request: usize, command: RoutedCommand<'r>) -> Entry<'r> {
        Entry { request, command, outcome: None, nanos: None, is_charged: false }
    }

    pub(super) fn is_batched(&self) -> bool {
        matches!(self.outcome, Some(Outcome::Batched(_)))
    }

    fn is_pending(&self) -> bool {
        self.outcome.is_none()
    }
}

/// The positions of a segment's remaining commands, by how they are executed.
#[derive(Default)]
struct Groups {
    unordered: Vec<usize>,
    pipelines: Vec<Vec<usize>>,
    by_partition: Vec<Vec<usize>>,
}

/// Executes a segment, and buffers the replies in the order of the requests.
pub(super) async fn execute<'r>(
    connection: &mut Connection,
    requests: &'r Requests<'r>,
    mut segment: Vec<Entry<'r>>,
) -> io::Result<()> {
    if segment.is_empty() {
        return Ok(());
    }
    let identity = connection.session.identity().as_ref().cloned();
    let (Some(identity), Ok(upstream)) = (identity, connection.server.proxy.upstream(&connection.session))
    else {
        // The client lost its identity after these commands were planned.
        for _ in 0..segment.len() {
            connection.reject(None, Error::NotAuthenticated).await?;
        }
        return Ok(());
    };
    let router = Router {
        server: &connection.server,
        session: &connection.session,
        upstream: &upstream,
        identity: &identity,
        caller: connection.session.caller_as(Some(&identity)),
        trace: connection.trace,
        now_us: connection.started_us,
        reads_from_replicas: connection.reads_from_replicas(),
        is_timed: connection.counts_traffic(),
    };
    // Only a partition's own execution chooses replicas, is timed separately, and passes large arguments on without a copy.
    let may_combine = !router.reads_from_replicas && !router.is_timed && !requests.has_owned_args();
    let mut batched = ReplyBuffer::default();
    let batch = may_combine.then(|| router.run_batch(&mut segment, &mut batched)).flatten();
    // The batch's partitions continue only after its barrier, which decides whether its commands have to be repeated.
    let groups = router.group(&segment, may_combine, Entry::is_batched);
    let (is_released, ()) = {
        let released = pin!(router.release_batch(batch, &mut batched));
        let executed = pin!(router.execute_groups(requests, &mut segment, groups));
        join(released, executed).await
    };
    if !is_released {
        router.suppress_batch(&mut segment);
    }
    if segment.iter().any(Entry::is_pending) {
        let groups = router.group(&segment, may_combine, |_| false);
        Box::pin(router.execute_groups(requests, &mut segment, groups)).await;
    }

    let finish = |Entry { command, outcome, nanos, .. }| Finished {
        spec: command.spec,
        args: command.args,
        outcome: outcome.expect("every command is in a group"),
        partition: Some(command.partition),
        nanos,
    };
    let finished = segment.into_iter().map(finish).collect();
    reply_all(connection, finished, &batched).await?;
    buffers::release(batched.bytes);
    Ok(())
}

impl Router<'_> {
    /// Groups the pending commands, except on the partitions that have a command for which `blocks` is true.
    fn group<'r>(&self, segment: &[Entry<'r>], may_combine: bool, blocks: fn(&Entry<'r>) -> bool) -> Groups {
        let context = &self.server.context;
        let topology = context.topology.load();
        let partition_at = |position: &usize| segment[*position].command.partition;
        let mut remaining = Vec::with_capacity(segment.len());
        remaining.extend((0..segment.len()).filter(|at| segment[*at].is_pending() || blocks(&segment[*at])));
        remaining.sort_by_key(partition_at);
        let mut groups = Groups { unordered: Vec::with_capacity(remaining.len()), ..Groups::default() };
        for positions in remaining.chunk_by(|one, next| partition_at(one) == partition_at(next)) {
            if positions.iter().any(|position| blocks(&segment[*position])) {
                continue;
            }
            let first = &segment[positions[0]].command;
            let is_remote = topology.primary(first.partition) != Some(context.node());
            let has_script = positions.iter().any(|position| segment[*position].command.spec.runs_script());
            let may_borrow = may_combine && is_remote && !has_script;
            if may_borrow && positions.len() == 1 {
                groups.unordered.push(positions[0]);
            } else if may_borrow && self.may_pipeline() {
                groups.pipelines.push(positions.to_vec());
            } else {
                groups.by_partition.push(positions.to_vec());
            }
        }
        groups
    }

    async fn execute_groups(&self, requests: &Requests<'_>, segment: &mut [Entry<'_>], groups: Groups) {
        let forward = |position: &usize| {
            let command = segment[*position].command;
            if command.spec.may_write() {
                self.server.record_forwarded_write(self.session, command.partition);
            }
            command
        };
        let unordered: Vec<RoutedCommand<'_>> = groups.unordered.iter().map(forward).collect();
        let mut pipelines = Vec::with_capacity(groups.pipelines.len());
        for positions in &groups.pipelines {
            let args: Vec<Vec<&[u8]>> =
                positions.iter().map(|position| forward(position).args.to_vec()).collect();
            pipelines.push(Box::pin(async move { self.upstream.call_pipelined(&args, false).await }));
        }
        let mut partitions = Vec::with_capacity(groups.by_partition.len());
        for positions in &groups.by_partition {
            let owned = |position: &usize| {
                let Entry { request, command, .. } = &segment[*position];
                OwnedCommand { spec: command.spec, args: requests.to_owned(*request) }
            };
            let partition = segment[positions[0]].command.partition;
            let charged = positions.iter().take_while(|position| segment[**position].is_charged).count();
            partitions.push(Box::pin(self.execute(
                partition,
                positions.iter().map(owned).collect(),
                charged,
            )));
        }

        let forwarded = pin!(join(self.upstream.call_unordered(&unordered), join_all(pipelines)));
        let ((replies, pipelined), executed) =
            join(with_trace(self.trace, forwarded), join_all(partitions)).await;
        let pipelined = groups.pipelines.into_iter().flatten().zip(pipelined.into_iter().flatten());
        for (position, reply) in groups.unordered.into_iter().zip(replies).chain(pipelined) {
            segment[position].outcome = Some(Outcome::Forwarded(reply));
        }
        for (positions, (outcomes, nanos)) in groups.by_partition.into_iter().zip(executed) {
            for (position, outcome) in positions.into_iter().zip(outcomes) {
                segment[position].outcome = Some(outcome);
                segment[position].nanos = nanos;
            }
        }
    }
}
