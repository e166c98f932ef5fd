//! PUBLISH, SPUBLISH and PUBSUB, and the classification of the commands that subscribe and unsubscribe.
//!
//! Messages reach every node, but PUBLISH does not wait for that. As in Redis Cluster, the counts and channel names in replies
//! cover only this node; on the proxy listener, in scripts and for the smart client they cover all nodes. They come from what the
//! other nodes have announced, except that PUBSUB on the proxy listener asks the nodes of its own region.

use super::Request;
use crate::cluster::cluster_bus::{Scope, bus_message};
use crate::{
    Server,
    clients::session::ListenerKind,
    cluster::bus_handler::sum_counts,
    error::Error,
    pubsub::channels::{Channels, SubscriptionKind},
};
use bytes::Bytes;
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_types::TenantId;
use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed};

/// Executes PUBLISH, SPUBLISH or a PUBSUB subcommand.
pub(super) async fn run(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    let message = to_message(session.tenant(), spec, args)?;
    let channels = &server.context.channels;
    let bus = &channels.bus;
    let is_smart_client = session.is_from_smart_client.load(Relaxed);
    if message.topic() == Topic::Publish {
        bus.wait_while_congested().await;
        let reply = server.handle_bus_message(&message).await;
        bus.broadcast(&message);
        let counts_all_nodes = session.listener == ListenerKind::Proxy || is_smart_client;
        let elsewhere = if counts_all_nodes { channels.remote.receiver_count(&message) } else { 0 };
        return Ok(Reply::Integer(sum_counts(&[reply], 0) + elsewhere as i64));
    }
    let mut others = Vec::new();
    if session.listener == ListenerKind::Proxy {
        others.extend(bus.query(&message, Scope::Region).await);
        others.extend(channels.remote.inspect(&message, |node| bus.is_beyond(Scope::Region, node)));
    } else if is_smart_client {
        others.extend(channels.remote.inspect(&message, |_| true));
    }
    Ok(inspect_with(channels, &message, others))
}

/// Executes PARTITION RESUBSCRIBE.
pub(super) fn resubscribe(request: &Request<'_>) -> Result<Reply, Error> {
    request.server.context.channels.resubscribe(request.session);
    Ok(Reply::ok())
}

/// Executes a PUBSUB subcommand for all nodes, from the subscriptions that they have announced to this one.
pub(crate) fn inspect_without_waiting(
    server: &Server,
    tenant: TenantId,
    spec: &CommandSpec,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let channels = &server.context.channels;
    let message = to_message(tenant, spec, args)?;
    Ok(inspect_with(channels, &message, channels.remote.inspect(&message, |_| true)))
}

/// Executes a PUBSUB subcommand on this node, and merges the result with the replies of other nodes.
fn inspect_with(channels: &Channels, message: &Note, mut replies: Vec<NoteAnswer>) -> Reply {
    // Patterns are listed only to count once those that several nodes have.
    if message.topic() == Topic::Patterns && replies.iter().all(|reply| reply.texts.is_empty()) {
        let count = channels.active_count(TenantId(message.tenant), SubscriptionKind::Pattern);
        return Reply::Integer(count as i64);
    }
    replies.push(channels.inspect(message));
    merge_replies(message, &replies)
}

/// Converts a command of this module to the cluster bus message that executes it on one node.
fn to_message(tenant: TenantId, spec: &CommandSpec, args: &[Bytes]) -> Result<Note, Error> {
    use CommandId::*;
    let (topic, args) = match spec.id {
        Publish | Spublish => (Topic::Publish, &args[1..]),
        PubsubChannels | PubsubShardchannels if args.len() <= 3 => (Topic::Channels, &args[2..]),
        PubsubNumsub | PubsubShardnumsub => (Topic::Subscribers, &args[2..]),
        PubsubNumpat => (Topic::Patterns, &args[2..]),
        _ => return Err(Error::Syntax),
    };
    let is_sharded = matches!(spec.id, Spublish | PubsubShardchannels | PubsubShardnumsub);
    Ok(Note { is_sharded, ..bus_message(tenant, topic, args) })
}

/// Merges the nodes' replies to `message` into the client's reply.
fn merge_replies(message: &Note, replies: &[NoteAnswer]) -> Reply {
    let names: BTreeSet<Bytes> = replies.iter().flat_map(|reply| &reply.texts).cloned().collect();
    match message.topic() {
        Topic::Channels => Reply::Array(names.into_iter().map(Reply::Bulk).collect()),
        Topic::Patterns => Reply::Integer(names.len() as i64),
        Topic::Subscribers => Reply::Array(
            message
                .args
                .iter()
                .enumerate()
                .flat_map(|(index, name)| [Reply::Bulk(name.clone()), sum_counts(replies, index).into()])
                .collect(),
        ),
        _ => sum_counts(replies, 0).into(),
    }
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
