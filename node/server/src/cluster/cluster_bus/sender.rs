//! The tasks that send the cluster bus's queues, one for each member.

use super::{
    MIN_CALL_BYTES, Scope, Tally,
    connection::{BusConnection, Destination},
    is_for_subscribers, next_call_bytes,
};
use crate::{context::NodeContext, pubsub::channels};
use predis_io::Pending;
use predis_proto::replica::{Note, RelayRequest, Topic};
use predis_resp::FOR_EVER;
use predis_shard::Kind;
use predis_types::{NodeId, Replica, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    sync::Notify,
    task::{AbortHandle, JoinSet},
    time::Instant,
};

/// How soon a [`Topic::Gap`] whose call has failed is sent again, unless another message takes it along earlier.
const GAP_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Maintains a queue and a sender task for every other member that is up and whose release supports the cluster bus.
/// Runs until Raft stops.
pub fn run(context: Arc<NodeContext>) -> Pending<'static, ()> {
    Box::pin(async move {
        let mut metadata = context.meta.watch();
        let mut tasks = JoinSet::new();
        let bus = &context.channels.bus;
        let mut senders = BTreeMap::<NodeId, AbortHandle>::new();
        bus.identity.get_or_init(|| context.identity);
        tasks.spawn(channels::repair_announcements(context.clone()));
        loop {
            let state = metadata.borrow_and_update().state.clone();
            let is_recipient = |node: NodeId| {
                node != context.node()
                    && state.node(node).is_some_and(|member| {
                        member.is_up() && member.metadata_version >= Kind::METADATA_VERSION
                    })
            };
            senders.retain(|node, sender| {
                let is_kept = is_recipient(*node);
                if !is_kept {
                    sender.abort();
                    bus.close_queue(*node);
                }
                is_kept
            });
            // A node with a later id has joined in metadata that has not arrived here yet.
            bus.forget_nodes(|node| node < state.next_node_id() && state.node(node).is_none());
            for node in state.nodes().keys().copied().filter(|node| is_recipient(*node)) {
                let scope = Scope::of_member(&state, context.node(), node);
                let wakeup = bus.open_queue(node, scope);
                senders
                    .entry(node)
                    .or_insert_with(|| tasks.spawn(send_to_member(context.clone(), node, wakeup)));
            }
            let peers: Vec<Replica> = senders
                .keys()
                .filter_map(|&node| Some(Replica { node, incarnation: state.node(node)?.incarnation }))
                .collect();
            if *bus.peers.borrow() != peers {
                if may_have_lost_messages(&bus.peers.borrow(), &peers) {
                    context.channels.report_gap();
                }
                bus.peers.send_replace(peers);
            }
            // Reap the aborted tasks.
            while tasks.try_join_next().is_some() {}
            if metadata.changed().await.is_err() {
                return;
            }
        }
    })
}

/// Returns true if a change of the peers may have lost messages for this node. A member that has stopped cannot report those that
/// were still in its queue. One that was cut off may have accepted more until it rejoined.
fn may_have_lost_messages(previous: &[Replica], current: &[Replica]) -> bool {
    let has_left = |peer: &Replica| !current.contains(peer);
    let has_rejoined = |peer: &Replica| peer.incarnation.0 > 1 && !previous.contains(peer);
    previous.iter().any(has_left) || current.iter().any(has_rejoined)
}

fn destination(context: &NodeContext, node: NodeId) -> Option<Destination> {
    let incarnation = context.meta.published().state.node(node)?.incarnation;
    Some(Destination {
        addr: context.meta.address(node)?,
        incarnation,
        generation: context.meta.generation(),
    })
}

/// Sends one member's queued messages until the task is aborted. Only one call is in flight, which keeps them in order.
async fn send_to_member(context: Arc<NodeContext>, node: NodeId, wakeup: Arc<Notify>) {
    let bus = &context.channels.bus;
    let meta = &context.meta;
    // Neither a burst nor a failure may affect Raft's connection.
    let usual_channels = meta.channels().separate_pool();
    // A stalled member does not complete a TLS handshake within the usual timeout.
    let patient_channels = meta.channels().separate_pool().connect_within(FOR_EVER);
    let mut connection = BusConnection::default();
    let mut has_failed = false;
    let mut remote_call_bytes = MIN_CALL_BYTES;
    let mut min_latency = Duration::MAX;
    let mut has_gap = false;
    loop {
        if std::mem::take(&mut has_gap) {
            let _ = tokio::time::timeout(GAP_RETRY_INTERVAL, wakeup.notified()).await;
        } else {
            wakeup.notified().await;
        }
        let Some(mut queue) = bus.take_call(node, remote_call_bytes) else { continue };
        let scope = queue.scope;
        // The messages of a failed call are lost, so it outlasts a stall. But queries must not wait that long again and again
        // for a member that stays unreachable.
        let (channels, timeout) = if scope == Scope::Region && !has_failed {
            (&patient_channels, context.stall_timeout())
        } else {
            (&usual_channels, queue.call_timeout(context.round_trip))
        };
        let take_args = |message: &mut Note| Note { args: std::mem::take(&mut message.args), ..*message };
        let messages: Vec<Note> =
            queue.messages.iter_mut().map(|queued| take_args(&mut queued.message)).collect();
        let concerns_subscribers = messages.iter().any(is_for_subscribers);
        let tally = Tally::of(&messages);
        let count = messages
            .iter()
            .filter(|message| message.topic() != Topic::Gap && !super::is_advisory(message))
            .count();
        let mut request = RelayRequest {
            cluster: context.topology.load().cluster.to_string(),
            notes: messages,
            ..RelayRequest::default()
        };
        if scope != Scope::Region {
            request.node = context.node().0;
            request.incarnation = context.identity.incarnation.0;
            request.sequence = bus.last_sent.fetch_add(1, Relaxed) + 1;
        }
        let sent_at = Instant::now();
        let result = match destination(&context, node) {
            Some(to) => connection.relay(channels, to, request, timeout).await.ok(),
            None => None,
        };
        bus.settle(node, tally);
        has_failed = result.is_none();
        match result {
            Some(response) => {
                let latency = sent_at.elapsed();
                min_latency = min_latency.min(latency);
                remote_call_bytes =
                    next_call_bytes(queue.size_bytes, latency, context.round_trip.max(min_latency));
                for (queued, reply) in queue.messages.into_iter().zip(response.answers) {
                    if let Some(reply_to) = queued.reply_to {
                        // The task that sent the query may have ended.
                        let _ = reply_to.send(reply);
                    }
                }
            }
            // The messages may have arrived, so a retry could deliver them twice.
            None => {
                bus.count_dropped(scope, count as u64);
                has_gap = concerns_subscribers;
                if has_gap && let Some(queue) = lock(&bus.queues).get_mut(&node) {
                    queue.insert_gap(0);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::Incarnation;

    #[test]
    fn a_member_that_leaves_or_rejoins_causes_a_gap_but_a_new_one_does_not() {
        let [first, second] =
            [1, 2].map(|number| Replica { node: NodeId(7), incarnation: Incarnation(number) });
        assert!(may_have_lost_messages(&[first], &[]));
        assert!(may_have_lost_messages(&[], &[second]));
        assert!(!may_have_lost_messages(&[], &[first]));
    }
}
