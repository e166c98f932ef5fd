//! WAIT and WAITAOF for writes that the proxy has forwarded. Only a partition's primary knows which nodes have them, so the
//! proxy polls it. The smart client does the same with PARTITION ACKS.
//!
//! ```text
//! before a write is forwarded:   remember the partition and its epoch
//! WAIT --cluster bus--> primary: in this epoch, how many replicas have this change, or your latest? --> change, count
//! ```
//! The primary replies at once, because a message that waited would hold up all others on the bus.

use super::{Request, holders_of, is_log_enabled};
use crate::{
    Server, Session, cluster::cluster_bus::bus_message, commands::is_keyword, connection::Connection,
    error::Error,
};
use bytes::{Buf, BufMut, Bytes};
use futures_util::future::join_all;
use predis_client::wait::{Goal, Holders, LOG_DISABLED, Poller, Writes};
use predis_engine::{ChangePosition, OwnedCommand};
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::{Epoch, PartitionId, Sequence, key_slot};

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
            session.pending_writes().add_forwarded(partition, owner.write_epoch());
        }
    }

    /// Replies to [`Topic::Acknowledged`] or [`Topic::Synced`], with three counts for each argument.
    pub(crate) fn report_holders(&self, goal: Goal, args: &[Bytes]) -> Vec<u64> {
        self.count_holders(goal, args.iter().map(|arg| decode(arg)))
    }

    /// Returns three counts for each query, and speeds up the replication or the sync that is outstanding.
    fn count_holders(
        &self,
        goal: Goal,
        queries: impl Iterator<Item = Option<(PartitionId, Writes)>>,
    ) -> Vec<u64> {
        let engine = &self.context.engine;
        let count = |(partition, Writes { epoch, sequence }): (PartitionId, Writes)| {
            let sequence = sequence.or_else(|| Some(engine.replication.last_change(partition)?.sequence))?;
            let holders = holders_of(engine, goal, partition, ChangePosition { epoch, sequence })?;
            if !holders.has_primary {
                engine.log.request_sync();
            } else if goal == Goal::Synced && !holders.is_complete {
                engine.log.request_replica_syncs();
            }
            Some(holders.to_counts(sequence))
        };
        // Send pending changes now instead of waiting for more to accumulate.
        engine.replication.request_flush();
        queries.flat_map(|query| query.and_then(count).unwrap_or(Holders::MOVED_COUNTS)).collect()
    }
}

/// Executes `PARTITION ACKS REPLICATED|SYNCED [partition epoch sequence|*] ...`, which replies with three counts for each
/// partition. A node without a lease rejects it, so the smart client also uses it to check that a node is not cut off.
pub(crate) fn report_acks(request: &Request<'_>) -> Result<Reply, Error> {
    let goal = Goal::ALL.into_iter().find(|goal| is_keyword(&request.args[2], goal.keyword()));
    let (Some(goal), (queries, [])) = (goal, request.args[3..].as_chunks::<3>()) else {
        return Err(Error::Syntax);
    };
    let parse = |[partition, epoch, sequence]: &[Bytes; 3]| {
        let number = |arg: &Bytes| u64::try_from(parse_integer(arg)?).ok();
        let sequence = if sequence == "*" { None } else { Some(Sequence(number(sequence)?)) };
        let partition = PartitionId(number(partition)?.try_into().ok()?);
        Some((partition, Writes { epoch: Epoch(number(epoch)?), sequence }))
    };
    let queries: Vec<_> = queries.iter().map(parse).collect::<Option<_>>().ok_or(Error::NotAnInteger)?;
    if request.server.context.lease.is_lost() {
        return Err(Error::ClusterDown);
    }
    if goal == Goal::Synced && !is_log_enabled(request) {
        return Err(Error::Message(LOG_DISABLED));
    }
    let counts = request.server.count_holders(goal, queries.into_iter().map(Some));
    Ok(Reply::Array(counts.into_iter().map(|count| Reply::Integer(count as i64)).collect()))
}

/// Asks the partitions' primaries for their replicas' progress, if a poll is due. A primary that does not reply is asked again by
/// the next poll.
///
/// # Errors
/// A primary runs a release that does not know the query.
pub(super) async fn poll_primaries(
    request: &Request<'_>,
    goal: Goal,
    poller: &mut Poller,
) -> Result<(), Error> {
    if !poller.is_due() {
        return Ok(());
    }
    let server = request.server;
    let topic = match goal {
        Goal::Replicated => Topic::Acknowledged,
        Goal::Synced => Topic::Synced,
    };
    let queries = poller.queries(&server.context.topology.load());
    let polls = queries.into_iter().map(|(node, query)| async move {
        let args: Vec<Bytes> = query.iter().map(|(id, writes)| encode(*id, *writes)).collect();
        if node == server.context.node() {
            return Some((query, server.report_holders(goal, &args)));
        }
        let message = bus_message(request.session.tenant(), topic, &args);
        Some((query, server.context.channels.bus.query_member(node, &message).await?.counts))
    });
    for (query, counts) in join_all(polls).await.into_iter().flatten() {
        if !poller.record(&query, &counts) {
            return Err(Error::Message(match goal {
                Goal::Replicated => "WAIT cannot cover forwarded writes until all nodes are upgraded",
                Goal::Synced => "WAITAOF cannot cover forwarded writes until all nodes are upgraded",
            }));
        }
    }
    poller.schedule_next();
    Ok(())
}

/// Encodes one argument of a poll: the partition, the epoch and, if it is known, the sequence number.
fn encode(partition: PartitionId, writes: Writes) -> Bytes {
    let mut arg = Vec::new();
    arg.put_u16(partition.0);
    arg.put_u64(writes.epoch.0);
    if let Some(sequence) = writes.sequence {
        arg.put_u64(sequence.0);
    }
    arg.into()
}

fn decode(mut arg: &[u8]) -> Option<(PartitionId, Writes)> {
    let partition = PartitionId(arg.try_get_u16().ok()?);
    let epoch = Epoch(arg.try_get_u64().ok()?);
    Some((partition, Writes { epoch, sequence: arg.try_get_u64().ok().map(Sequence) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_argument_is_decoded_as_it_was_encoded_and_a_short_one_is_rejected() {
        for sequence in [None, Some(Sequence(0)), Some(Sequence(u64::MAX))] {
            let writes = Writes { epoch: Epoch(9), sequence };
            assert_eq!(decode(&encode(PartitionId(300), writes)), Some((PartitionId(300), writes)));
        }
        assert_eq!(decode(&[0; 9]), None);
    }
}
