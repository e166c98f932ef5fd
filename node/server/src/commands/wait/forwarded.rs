//! WAIT and WAITAOF for writes that the proxy has forwarded. Only a partition's primary knows which nodes have them, so the
//! proxy polls it.
//!
//! ```text
//! before a write is forwarded:   remember the partition and its epoch
//! WAIT --cluster bus--> primary: in this epoch, how many replicas have this change, or your latest? --> change, count
//! ```
//! The primary replies at once, because a message that waited would hold up all others on the bus.

use super::{Holders, Request, is_unconfirmed};
use crate::{
    Server, Session,
    cluster_bus::bus_message,
    connection::Connection,
    error::Error,
    session::pending_writes::{ForwardedWrites, Goal},
};
use bytes::{Buf, BufMut, Bytes};
use futures_util::future::join_all;
use predis_engine::{ChangePosition, OwnedCommand};
use predis_proto::replica::Topic;
use predis_resp::{CommandId, parse_integer};
use predis_types::{Epoch, NodeId, PartitionId, Sequence, key_slot};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The pause after each of the first polls, in milliseconds. The last one applies from then on. Replication usually takes about
/// as long as a poll, so the first polls follow each other at once.
const POLL_PAUSES_MS: [u64; 9] = [0, 0, 1, 1, 2, 4, 8, 16, 32];

/// The first of the three counts with which a primary replies for a partition. The others are the sequence number of the change
/// and the number of replicas that have it.
#[derive(Clone, Copy)]
enum Status {
    /// The node is not the partition's primary in that epoch.
    Moved = 0,
    /// Some replica lacks the change.
    Pending = 1,
    /// Every replica has the change.
    Complete = 2,
    /// The primary has not synced the change. Only [`Topic::Synced`] gets this reply.
    Unsynced = 3,
}

impl Connection {
    /// Records for WAIT the partitions that these commands may write to. Call it before the proxy forwards them.
    pub(crate) fn record_forwarded_writes(&self, commands: &[OwnedCommand]) {
        let partitions = self.server.context.engine.partitions.count();
        let record = |partition| self.server.record_forwarded_write(&self.session, partition);
        for OwnedCommand { spec, args } in commands.iter().filter(|command| command.spec.may_write()) {
            match (self.session.colocated_partition(), spec.id) {
                (Some(partition), _) => record(partition),
                (None, CommandId::Flushall | CommandId::Flushdb) => partitions.iter().for_each(record),
                (None, CommandId::PartitionFlush | CommandId::PartitionFlushdb) => {
                    let number = parse_integer(&args[2]).and_then(|number| u16::try_from(number).ok());
                    number.map(PartitionId).into_iter().for_each(record);
                }
                (None, _) => {
                    spec.keys_of(args)
                        .for_each(|index| record(partitions.partition_of(key_slot(&args[index]))));
                }
            }
        }
    }
}

impl Server {
    /// Records for WAIT that the proxy is about to forward a client's write to `partition`. The epoch has to be read before the
    /// write is sent, or a failover that loses the write could go unnoticed.
    pub(crate) fn record_forwarded_write(&self, session: &Session, partition: PartitionId) {
        if let Some(owner) = self.context.topology.load().owner(partition) {
            session.pending_writes().add_forwarded(partition, owner.epoch);
        }
    }

    /// Replies to [`Topic::Acknowledged`] or [`Topic::Synced`], with three counts for each argument.
    pub(crate) fn report_holders(&self, goal: Goal, args: &[Bytes]) -> Vec<u64> {
        let engine = &self.context.engine;
        let count = |arg: &Bytes| {
            let (partition, ForwardedWrites { epoch, sequence }) = decode(arg)?;
            let sequence = sequence.or_else(|| Some(engine.replication.last_change(partition)?.sequence))?;
            let holders = Holders::of(engine, goal, partition, ChangePosition { epoch, sequence })?;
            let status = if holders.is_complete {
                Status::Complete
            } else if holders.has_primary {
                if goal == Goal::Synced {
                    engine.log.request_replica_syncs();
                }
                Status::Pending
            } else {
                engine.log.request_sync();
                Status::Unsynced
            };
            Some([status as u64, sequence.0, holders.replicas as u64])
        };
        // Send pending changes now instead of waiting for more to accumulate.
        engine.replication.request_flush();
        args.iter().flat_map(|arg| count(arg).unwrap_or([Status::Moved as u64, 0, 0])).collect()
    }
}

/// What one wait knows about the forwarded writes in one partition.
struct Progress {
    writes: ForwardedWrites,
    /// `None` if the partition has changed its primary, so that the writes may be lost.
    holders: Option<Holders>,
}

/// The part of a wait that concerns forwarded writes.
pub(super) struct ForwardedWait<'a> {
    server: &'a Server,
    session: &'a Session,
    goal: Goal,
    partitions: BTreeMap<PartitionId, Progress>,
    polls: usize,
    next_poll_at: Instant,
}

impl<'a> ForwardedWait<'a> {
    /// Begins to wait until the `forwarded` writes have reached `goal`.
    pub(super) fn new(
        request: &Request<'a>,
        goal: Goal,
        forwarded: BTreeMap<PartitionId, ForwardedWrites>,
    ) -> ForwardedWait<'a> {
        let holders = Some(Holders::default());
        ForwardedWait {
            server: request.server,
            session: request.session,
            goal,
            partitions: forwarded
                .into_iter()
                .map(|(id, writes)| (id, Progress { writes, holders }))
                .collect(),
            polls: 0,
            next_poll_at: Instant::now(),
        }
    }

    /// Returns the nodes of each partition that are known to have the writes, or `None` for a partition that has moved.
    pub(super) fn holders(&self) -> impl Iterator<Item = Option<Holders>> {
        self.partitions.values().map(|progress| progress.holders)
    }

    /// Resolves when the next poll is due, and never if there are no forwarded writes.
    pub(super) async fn next_poll(&self) {
        if self.partitions.is_empty() {
            std::future::pending::<()>().await;
        }
        if Instant::now() < self.next_poll_at {
            tokio::time::sleep_until(self.next_poll_at).await;
        }
    }

    /// Asks the partitions' primaries for their replicas' progress, if a poll is due. A primary that does not reply is asked
    /// again by the next poll.
    ///
    /// # Errors
    /// A primary runs a release that does not know the question.
    pub(super) async fn poll_primaries(&mut self) -> Result<(), Error> {
        if self.partitions.is_empty() || Instant::now() < self.next_poll_at {
            return Ok(());
        }
        let server = self.server;
        let goal = self.goal;
        let topic = match goal {
            Goal::Replicated => Topic::Acknowledged,
            Goal::Synced => Topic::Synced,
        };
        let queries = self.by_primary().into_iter().map(|(node, partitions)| {
            let args: Vec<Bytes> =
                partitions.iter().map(|id| encode(*id, self.partitions[id].writes)).collect();
            let message = bus_message(self.session.tenant(), topic, &args);
            async move {
                if node == server.context.node() {
                    return Some((partitions, server.report_holders(goal, &message.args)));
                }
                Some((partitions, server.context.channels.bus.query_member(node, &message).await?.counts))
            }
        });
        let queries: Vec<_> = queries.collect();
        for (partitions, counts) in join_all(queries).await.into_iter().flatten() {
            if counts.len() != 3 * partitions.len() {
                return Err(Error::Message(match goal {
                    Goal::Replicated => "WAIT cannot cover forwarded writes until all nodes are upgraded",
                    Goal::Synced => "WAITAOF cannot cover forwarded writes until all nodes are upgraded",
                }));
            }
            for (id, counts) in partitions.iter().zip(counts.chunks_exact(3)) {
                let Some(progress) = self.partitions.get_mut(id) else { continue };
                progress.writes.sequence = Some(Sequence(counts[1]));
                progress.holders = (counts[0] != Status::Moved as u64).then_some(Holders {
                    has_primary: counts[0] != Status::Unsynced as u64,
                    replicas: counts[2] as usize,
                    is_complete: counts[0] == Status::Complete as u64,
                });
            }
        }
        let pause_ms = POLL_PAUSES_MS[self.polls.min(POLL_PAUSES_MS.len() - 1)];
        self.polls += 1;
        self.next_poll_at = Instant::now() + Duration::from_millis(pause_ms);
        Ok(())
    }

    /// Groups the partitions by their primary, and marks those that have moved.
    fn by_primary(&mut self) -> BTreeMap<NodeId, Vec<PartitionId>> {
        let topology = self.server.context.topology.load();
        let mut groups: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
        for (id, progress) in &mut self.partitions {
            let owner = topology.owner(*id).filter(|owner| owner.epoch == progress.writes.epoch);
            match owner.and_then(|owner| owner.primary) {
                Some(primary) => groups.entry(primary).or_default().push(*id),
                None => progress.holders = None,
            }
        }
        groups
    }

    /// Returns the writes that some node still lacks, for the next wait.
    pub(super) fn unconfirmed(&self) -> BTreeMap<PartitionId, ForwardedWrites> {
        let kept = self.partitions.iter().filter(|(_, progress)| is_unconfirmed(progress.holders));
        kept.map(|(id, progress)| (*id, progress.writes)).collect()
    }
}

/// Encodes one argument of a poll: the partition, the epoch and, if it is known, the sequence number.
fn encode(partition: PartitionId, writes: ForwardedWrites) -> Bytes {
    let mut arg = Vec::new();
    arg.put_u16(partition.0);
    arg.put_u64(writes.epoch.0);
    if let Some(sequence) = writes.sequence {
        arg.put_u64(sequence.0);
    }
    arg.into()
}

fn decode(mut arg: &[u8]) -> Option<(PartitionId, ForwardedWrites)> {
    let partition = PartitionId(arg.try_get_u16().ok()?);
    let epoch = Epoch(arg.try_get_u64().ok()?);
    Some((partition, ForwardedWrites { epoch, sequence: arg.try_get_u64().ok().map(Sequence) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_is_decoded_as_it_was_encoded_and_a_short_one_is_rejected() {
        for sequence in [None, Some(Sequence(0)), Some(Sequence(u64::MAX))] {
            let writes = ForwardedWrites { epoch: Epoch(9), sequence };
            assert_eq!(decode(&encode(PartitionId(300), writes)), Some((PartitionId(300), writes)));
        }
        assert_eq!(decode(&[0; 9]), None);
    }
}
