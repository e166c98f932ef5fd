//! PUBLISH, SPUBLISH and PUBSUB, and the classification of the commands that subscribe and unsubscribe.
//!
//! Messages reach every node. As in Redis Cluster, the counts and channel names in replies cover only this node; on the
//! proxy listener they cover all nodes.

use super::Request;
use crate::cluster_bus::bus_message;
use crate::{bus_handler::sum_counts, channels::SubscriptionKind, error::Error, session::ListenerKind};
use bytes::Bytes;
use predis_proto::replica::{Note, Topic};
use predis_resp::{CommandId, Reply};
use std::collections::BTreeSet;

/// Executes PUBLISH, SPUBLISH or a PUBSUB subcommand.
pub(super) async fn run(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    use CommandId::*;
    let (topic, args) = match spec.id {
        Publish | Spublish => (Topic::Publish, &args[1..]),
        PubsubChannels | PubsubShardchannels if args.len() <= 3 => (Topic::Channels, &args[2..]),
        PubsubNumsub | PubsubShardnumsub => (Topic::Subscribers, &args[2..]),
        PubsubNumpat => (Topic::Patterns, &args[2..]),
        _ => return Err(Error::Syntax),
    };
    let message = Note {
        is_sharded: matches!(spec.id, Spublish | PubsubShardchannels | PubsubShardnumsub),
        ..bus_message(session.tenant(), topic, args)
    };
    let mut replies = vec![server.handle_bus_message(&message).await];
    let bus = &server.context.channels.bus;
    match (session.listener, topic) {
        (ListenerKind::Proxy, _) => replies.extend(bus.query(&message).await),
        // When the cluster bus is congested, wait for delivery. This slows the publisher down before messages have to
        // be dropped.
        (_, Topic::Publish) if bus.is_congested() => drop(bus.query(&message).await),
        (_, Topic::Publish) => bus.broadcast(&message),
        _ => {}
    }
    let names: BTreeSet<Bytes> = replies.iter().flat_map(|reply| &reply.texts).cloned().collect();
    Ok(match topic {
        Topic::Channels => Reply::Array(names.into_iter().map(Reply::Bulk).collect()),
        Topic::Patterns => Reply::Integer(names.len() as i64),
        Topic::Subscribers => Reply::Array(
            args.iter()
                .enumerate()
                .flat_map(|(index, name)| [Reply::Bulk(name.clone()), sum_counts(&replies, index).into()])
                .collect(),
        ),
        _ => sum_counts(&replies, 0).into(),
    })
}

/// If `id` is a subscribe or unsubscribe command, returns the kind of subscription and whether the command subscribes
/// (true) or unsubscribes (false).
pub(crate) fn subscription(id: CommandId) -> Option<(SubscriptionKind, bool)> {
    use CommandId::*;
    let source = match id {
        Subscribe | Unsubscribe => SubscriptionKind::Channel,
        Psubscribe | Punsubscribe => SubscriptionKind::Pattern,
        Ssubscribe | Sunsubscribe => SubscriptionKind::Sharded,
        _ => return None,
    };
    Some((source, matches!(id, Subscribe | Psubscribe | Ssubscribe)))
}
