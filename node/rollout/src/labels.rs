//! What a node says of itself besides its boot, and which group holds the partitions.

use crate::rollout::{Phase, Rollout};
use predis_meta::{Action, ClusterState, Member};
use predis_types::NodeId;
use serde::{Deserialize, Serialize};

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
    /// In standalone mode, the digest of the token with which it forwards commands to other members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal_token_digest: Option<String>,
}

impl Default for Labels {
    fn default() -> Labels {
        Labels { group: DEFAULT_GROUP.to_owned(), inner_resp: None, internal_token_digest: None }
    }
}

impl Labels {
    /// As agreed.
    pub fn of(state: &ClusterState, node: NodeId) -> Labels {
        let entry = state.config().get(&format!("{PREFIX}{node}"));
        entry.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// What makes these a node's; `None` if they are.
    pub fn announce(&self, state: &ClusterState, node: NodeId) -> Option<Action> {
        let value = serde_json::to_string(self).ok().filter(|_| *self != Labels::default());
        (*self != Labels::of(state, node)).then(|| crate::replace(state, format!("{PREFIX}{node}"), value))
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

/// The group that holds every partition: where the last rollout has left them, else the one with most seats.
pub fn serving_group(state: &ClusterState) -> String {
    let left = Rollout::of(state)
        .map(|last| if last.phase == Phase::Done { last.terms.to } else { last.terms.from });
    let largest = || {
        let mut seats = std::collections::BTreeMap::<String, usize>::new();
        state.nodes().keys().for_each(|node| {
            *seats.entry(Labels::of(state, *node).group).or_default() +=
                state.assigned_partitions(*node).count()
        });
        seats.into_iter().rev().max_by_key(|(_, seats)| *seats).map(|(group, _)| group).unwrap_or_default()
    };
    left.filter(|group| !members_of(state, group).is_empty()).unwrap_or_else(largest)
}
