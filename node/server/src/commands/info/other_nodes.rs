//! The figures that INFO takes from other nodes, so that the proxy endpoint looks like a single server.
//!
//! Each primary of the tenant's partitions gets an INFO command at its cluster port, with the client's own credentials. Every
//! release understands that, so this also works during a rolling upgrade.

use super::{Request, learning::ESTIMATE_PREFIX};
use crate::commands::replication::followed_redis;
use crate::{clients::session::ListenerKind, error::Error};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_resp::Reply;
use predis_shard::Counters;
use predis_types::{Database, NodeId};
use std::{collections::BTreeSet, time::Duration};

/// How long INFO waits for another node, not including the allowance for round trips.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The figures of one line of the `keyspace` section.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DatabaseTotals {
    pub(super) keys: u64,
    pub(super) expiring: u64,
    /// The sum of the remaining times to live, in milliseconds.
    pub(super) ttl_sum_ms: u128,
}

/// The memory and the counters of a colocated tenant on the primary of its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PrimaryFigures {
    pub(super) used_bytes: u64,
    pub(super) counters: Counters,
}

/// What the other nodes have reported. It is empty at the cluster port.
#[derive(Debug, Default)]
pub(super) struct OtherNodes {
    /// The sum of their keys, indexed by database number.
    pub(super) databases: [DatabaseTotals; Database::COUNT],
    /// Set if the tenant is colocated on another node. These figures replace this node's own.
    pub(super) primary: Option<PrimaryFigures>,
    /// The names and values of that primary's estimate for `learned`. Only it sees the reads.
    pub(super) estimate: Vec<(String, String)>,
    /// The `replication` section of the primary, if the tenant follows a Redis and the primary is another node.
    pub(super) replication: Option<String>,
    /// The number of partitions whose keys are missing, because they have no primary or it did not reply. `None` if the
    /// requested sections only describe this node.
    pub(super) missing_partitions: Option<usize>,
}

impl OtherNodes {
    /// Asks the other primaries, if the client uses the proxy endpoint and one of the requested sections needs them.
    pub(super) async fn query(request: &Request<'_>, is_requested: impl Fn(&str) -> bool) -> OtherNodes {
        let mut others = OtherNodes::default();
        if is_requested("replication") && followed_redis(request).is_some() {
            others.replication = primary_info(request, &["replication"]).await;
        }
        let colocated = request.session.colocated_partition();
        let sections: &[&str] =
            if colocated.is_some() { &["keyspace", "memory", "stats", "learning"] } else { &["keyspace"] };
        if request.session.listener != ListenerKind::Proxy || !sections.iter().any(|name| is_requested(name))
        {
            return others;
        }

        let context = &request.server.context;
        let topology = context.topology.load_full();
        let partitions =
            topology.partitions.iter().filter(|id| colocated.is_none_or(|colocated| colocated == *id));
        let primaries: Vec<Option<NodeId>> = partitions
            .map(|id| topology.primary(id))
            .filter(|primary| *primary != Some(context.node()))
            .collect();
        let nodes: BTreeSet<NodeId> = primaries.iter().flatten().copied().collect();
        let queries: Vec<_> = nodes.iter().map(|node| query_node(request, *node, sections)).collect();
        let mut missing = primaries.len();
        for (node, text) in nodes.iter().zip(join_all(queries).await) {
            let Some(text) = text else { continue };
            missing -= primaries.iter().filter(|primary| **primary == Some(*node)).count();
            others.add_databases(&text);
            others.primary = colocated.map(|_| PrimaryFigures::parse(&text));
            let fields = text.lines().filter(|line| line.starts_with(ESTIMATE_PREFIX));
            let fields = fields.filter_map(|line| line.split_once(':'));
            others.estimate = fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        }
        others.missing_partitions = Some(missing);
        others
    }

    /// Adds the lines of one node's `keyspace` section, such as `db0:keys=3,expires=1,avg_ttl=500`.
    fn add_databases(&mut self, text: &str) {
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            let number = name.strip_prefix("db").and_then(|number| number.parse::<usize>().ok());
            let Some(totals) = number.and_then(|number| self.databases.get_mut(number)) else { continue };
            let figure = |name| find_number(value.split(','), name, '=');
            totals.keys += figure("keys");
            totals.expiring += figure("expires");
            totals.ttl_sum_ms += u128::from(figure("avg_ttl")) * u128::from(figure("expires"));
        }
    }
}

impl PrimaryFigures {
    fn parse(text: &str) -> PrimaryFigures {
        let field = |name| find_number(text.lines(), name, ':');
        let counters = Counters {
            hits: field("keyspace_hits"),
            misses: field("keyspace_misses"),
            expired: field("expired_keys"),
            evicted: field("evicted_keys"),
            ..Counters::default()
        };
        PrimaryFigures { used_bytes: field("used_memory"), counters }
    }
}

/// Sends CONFIG RESETSTAT on to the primary of a colocated tenant, if INFO takes its counters from there.
///
/// # Errors
/// The primary does not confirm the reset in time.
pub(crate) async fn reset_on_primary(request: &Request<'_>) -> Result<(), Error> {
    let Some(primary) = other_primary(request) else { return Ok(()) };
    match call_node(request, primary, vec!["CONFIG".into(), "RESETSTAT".into()]).await {
        Some(reply) if !reply.is_error() => Ok(()),
        _ => Err(Error::Message(
            "this node's statistics were reset, but the primary did not confirm its reset",
        )),
    }
}

/// Returns some sections of the INFO of a colocated tenant's primary, if the client uses the proxy endpoint and the primary is
/// another node that replies in time.
pub(crate) async fn primary_info(request: &Request<'_>, sections: &'static [&'static str]) -> Option<String> {
    query_node(request, other_primary(request)?, sections).await
}

fn other_primary(request: &Request<'_>) -> Option<NodeId> {
    let context = &request.server.context;
    let partition =
        request.session.colocated_partition().filter(|_| request.session.listener == ListenerKind::Proxy)?;
    context.topology.load().primary(partition).filter(|primary| *primary != context.node())
}

/// Returns another node's reply to a command, or `None` if there is none in time.
async fn call_node(request: &Request<'_>, node: NodeId, args: Vec<Bytes>) -> Option<Reply> {
    let upstream = request.server.proxy.upstream(request.session).ok()?;
    upstream.call_on(node, args, TIMEOUT + 4 * request.server.context.round_trip).await
}

/// Returns some sections of another node's INFO, or `None` if it does not reply in time.
async fn query_node(
    request: &Request<'_>,
    node: NodeId,
    sections: &'static [&'static str],
) -> Option<String> {
    let args = ["INFO"].iter().chain(sections).map(|word| (*word).into()).collect();
    match call_node(request, node, args).await? {
        Reply::Verbatim { text, .. } => Some(String::from_utf8_lossy(&text).into_owned()),
        _ => None,
    }
}

/// Returns the number that follows `name` and `separator` in one of `items`, or 0 if there is none.
fn find_number<'a>(mut items: impl Iterator<Item = &'a str>, name: &str, separator: char) -> u64 {
    items.find_map(|item| item.strip_prefix(name)?.strip_prefix(separator)?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_summed_and_times_to_live_are_weighted() {
        let mut others = OtherNodes::default();
        others.add_databases(
            "# Keyspace\r\ndb0:keys=5,expires=1,avg_ttl=100\r\ndb3:keys=2,expires=0,avg_ttl=0\r\n",
        );
        others.add_databases("db0:keys=4,expires=3,avg_ttl=500\r\ndb99:keys=1\r\ndbx:keys=1\r\n");
        assert_eq!(others.databases[0], DatabaseTotals { keys: 9, expiring: 4, ttl_sum_ms: 1600 });
        assert_eq!(others.databases.iter().map(|totals| totals.keys).sum::<u64>(), 11);
    }

    #[test]
    fn a_field_is_not_taken_for_one_whose_name_it_begins_with() {
        let figures = PrimaryFigures::parse("used_memory_rss:9\r\nused_memory:7\r\nkeyspace_hits:3\r\n");
        assert_eq!((figures.used_bytes, figures.counters.hits, figures.counters.misses), (7, 3, 0));
    }
}
