//! PUBLISH, SPUBLISH, PUBSUB, and subscribing. What they count is of this node, as in Redis Cluster; at the proxy endpoint, of all.

use super::Request;
use crate::cluster_bus::note;
use crate::{bus_handler::sum, channels::Source, error::Error, session::ListenerKind};
use bytes::Bytes;
use predis_proto::replica::{Note, Topic};
use predis_resp::{CommandId, Reply};
use std::collections::BTreeSet;

pub(super) async fn run(&Request { server, session, spec, args }: &Request<'_>) -> Result<Reply, Error> {
    use CommandId::*;
    let (topic, args) = match spec.id {
        Publish | Spublish => (Topic::Publish, &args[1..]),
        PubsubChannels | PubsubShardchannels if args.len() <= 3 => (Topic::Channels, &args[2..]),
        PubsubNumsub | PubsubShardnumsub => (Topic::Subscribers, &args[2..]),
        PubsubNumpat => (Topic::Patterns, &args[2..]),
        _ => return Err(Error::Syntax),
    };
    let note = Note {
        is_sharded: matches!(spec.id, Spublish | PubsubShardchannels | PubsubShardnumsub),
        ..note(session.tenant(), topic, args)
    };
    let (mut answers, relay) = (vec![server.hear(&note).await], &server.context.channels.relay);
    match (session.listener, topic) {
        (ListenerKind::Proxy, _) => answers.extend(relay.ask(&note).await),
        (_, Topic::Publish) if relay.is_behind() => drop(relay.ask(&note).await),
        (_, Topic::Publish) => relay.tell(&note),
        _ => {}
    }
    let names: BTreeSet<Bytes> = answers.iter().flat_map(|answer| &answer.texts).cloned().collect();
    Ok(match topic {
        Topic::Channels => Reply::Array(names.into_iter().map(Reply::Bulk).collect()),
        Topic::Patterns => Reply::Integer(names.len() as i64),
        Topic::Subscribers => Reply::Array(
            args.iter()
                .enumerate()
                .flat_map(|(at, name)| [Reply::Bulk(name.clone()), sum(&answers, at).into()])
                .collect(),
        ),
        _ => sum(&answers, 0).into(),
    })
}

/// Of what a command subscribes or unsubscribes, and whether it subscribes.
pub(crate) fn subscription(id: CommandId) -> Option<(Source, bool)> {
    use CommandId::*;
    let source = match id {
        Subscribe | Unsubscribe => Source::Channel,
        Psubscribe | Punsubscribe => Source::Pattern,
        Ssubscribe | Sunsubscribe => Source::Sharded,
        _ => return None,
    };
    Some((source, matches!(id, Subscribe | Psubscribe | Ssubscribe)))
}
