//! What a node says of itself besides its boot, and which group holds the partitions.

use crate::rollout::{Phase, Rollout};
use predis_meta::{Action, ClusterState, Member};
use predis_types::{NodeId, TokenDigest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The group of a node that names none.
pub const DEFAULT_GROUP: &str = "blue";

/// A node's entry is named by this and its id.
const PREFIX: &str = "labels-of-node-";

/// What a node says of itself before each boot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Labels {
    /// Its group.
    pub group: String,
    /// Where members reach its RESP port, if clients are told another address.
    pub inner_resp: Option<String>,
    /// The digest of the internal token with which it forwards commands to other members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal_token_digest: Option<String>,
    /// Where clients reach it in standalone mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_address: Option<ClientAddress>,
}

/// The address of a standalone node that is announced to Sentinel clients. A port of 0 is not open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientAddress {
    /// The host, or `None` if all members run on one machine and the node listens on several of its addresses.
    pub host: Option<String>,
    /// The port without TLS.
    pub port: u16,
    /// The port with TLS.
    pub tls_port: u16,
    /// The port for Sentinel's queries alone.
    pub sentinel_port: u16,
}

impl Default for Labels {
    fn default() -> Labels {
        Labels {
            group: DEFAULT_GROUP.to_owned(),
            inner_resp: None,
            internal_token_digest: None,
            client_address: None,
        }
    }
}

impl Labels {
    /// As agreed.
    pub fn of(state: &ClusterState, node: NodeId) -> Labels {
        let entry = state.config().get(&format!("{PREFIX}{node}"));
        entry.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the digests of the members' internal tokens.
    pub fn internal_tokens(state: &ClusterState) -> impl Iterator<Item = TokenDigest> {
        let digest = |node: &NodeId| TokenDigest::from_hex(&Labels::of(state, *node).internal_token_digest?);
        state.nodes().keys().filter_map(digest)
    }

    /// What makes these a node's; `None` if they are.
    pub fn announce(&self, state: &ClusterState, node: NodeId) -> Option<Action> {
        let value = serde_json::to_string(self).ok().filter(|_| *self != Labels::default());
        (*self != Labels::of(state, node))
            .then(|| state.plan_config_change(&format!("{PREFIX}{node}"), value))
    }

    /// What removes those of one node that is no member any more.
    pub fn clean_up(state: &ClusterState) -> Option<Action> {
        let mut nodes =
            state.config().keys().filter_map(|key| key.strip_prefix(PREFIX)?.parse().ok().map(NodeId));
        nodes
            .find(|node| state.node(*node).is_none())
            .and_then(|node| Labels::default().announce(state, node))
    }
}

/// The members of a group.
pub fn members_of<'s>(state: &'s ClusterState, group: &str) -> Vec<&'s Member> {
    state.nodes().values().filter(|member| Labels::of(state, member.id).group == group).collect()
}

/// Returns the number of in-sync replicas of each group that has any.
pub(crate) fn in_sync_counts(state: &ClusterState) -> BTreeMap<String, usize> {
    let mut by_node = BTreeMap::<NodeId, usize>::new();
    for replica in state.partitions().iter().flat_map(|partition| &partition.in_sync) {
        *by_node.entry(replica.node).or_default() += 1;
    }
    let mut by_group = BTreeMap::new();
    for (node, count) in by_node {
        *by_group.entry(Labels::of(state, node).group).or_default() += count;
    }
    by_group
}

/// Returns the group that should hold every partition: the one that the last rollout names, or else the one that has the most.
///
/// A group that has lost all its replicas to another does not get them back by itself, so a node that joins it takes nothing.
pub fn serving_group(state: &ClusterState) -> String {
    let in_sync = in_sync_counts(state);
    let named = match Rollout::of(state) {
        Some(last) if !last.is_over() && (last.can_return(state) || in_sync.is_empty()) => {
            return last.terms.from;
        }
        Some(last) if last.phase == Phase::Returned => Some(last.terms.from),
        Some(last) if last.phase == Phase::Done || last.moved(state) > 0 => Some(last.terms.to),
        Some(last) => Some(last.terms.from),
        None => None,
    };
    // While no replica at all is in sync, as after a restart of the whole cluster, no other group has taken over.
    let is_serving = |group: &String| {
        in_sync.contains_key(group) || in_sync.is_empty() && !members_of(state, group).is_empty()
    };
    named.filter(is_serving).unwrap_or_else(|| {
        let mut assigned = BTreeMap::<String, usize>::new();
        for node in state.nodes().keys() {
            *assigned.entry(Labels::of(state, *node).group).or_default() +=
                state.assigned_partitions(*node).count();
        }
        let largest =
            assigned.into_iter().rev().max_by_key(|(group, count)| (in_sync.contains_key(group), *count));
        largest.map(|(group, _)| group).unwrap_or_default()
    })
}
